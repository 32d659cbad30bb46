//! A fetch waits only for records and costs only what it returns, and no consumer slows another.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{FetchRequest, FetchResponse, OffsetCommitRequest};
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{SimOptions, Simulation};
use rt::Shard;
use shards::config::Options;
use shards::log::CacheBudget;
use shards::Broker;

use crate::node::talk::{self, add_broker, produce_request, told, PRODUCE_VERSION, TOPIC};

const PARTITIONS: i32 = 8;
const VERSION: i16 = 12;
const SOON: Duration = Duration::from_millis(100);
const MEMORY_BYTES: u64 = 4 << 20;

/// Runs a conversation with a broker of two shards, which it can also look at.
fn converse(body: impl AsyncFnOnce(&Shard, &mut Client, &[Broker]) + 'static) {
    let sim = Simulation::new(1, SimOptions::default());
    let started = Rc::new(RefCell::new(Vec::new()));
    let inside = started.clone();
    let options = || Options {
        request_memory_bytes: MEMORY_BYTES,
        cache_bytes: 1 << 20,
        partitions_per_shard: 1,
        ..talk::options(&[("num.partitions", "8")])
    };
    let keep = async move |broker: &Broker| inside.borrow_mut().push(broker.clone());
    let (_, address) = add_broker(&sim, 2, options, keep);
    talk::run_client(&sim, address, async move |shard, client| {
        talk::create(client).await;
        shard.sleep(Duration::from_secs(1)).await;
        body(shard, client, &started.take()).await;
    });
}

async fn another(shard: &Shard, client: &Client) -> Client {
    talk::connect(shard, client.stream().peer_addr()).await
}

/// Returns the length of the batch.
async fn produce(client: &mut Client, partition: i32, value: &[u8]) -> usize {
    let batch = BatchBuilder::new().record(0, None, Some(value)).build().unwrap().bytes;
    let request = produce_request(partition, 5000, batch.clone());
    assert_eq!(told(client.call(&request, PRODUCE_VERSION).await.unwrap()).error_code, 0);
    batch.len()
}

fn waiting(positions: impl IntoIterator<Item = (i32, i64)>, min_bytes: i32) -> FetchRequest {
    let topics = vec![requests::fetch_topic(TOPIC, positions, 1 << 20)];
    FetchRequest::default().with_topics(topics).with_max_wait_ms(30_000).with_min_bytes(min_bytes)
}

fn records(response: &FetchResponse) -> Vec<(i32, Bytes)> {
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    partitions.map(|it| (it.partition_index, it.records.clone().unwrap())).collect()
}

async fn lengths(shard: &Shard, client: &mut Client) -> Vec<(i32, usize)> {
    let response = shard.timeout(SOON, client.receive::<FetchRequest>(VERSION)).await;
    let records = records(&response.expect("the fetch still waits").unwrap());
    records.into_iter().map(|(partition, bytes)| (partition, bytes.len())).collect()
}

#[test]
fn a_consumer_that_is_behind_does_not_wait_for_min_bytes() {
    converse(async |shard, client, _| {
        let length = produce(client, 0, &[7; 600]).await;
        produce(client, 0, &[7; 600]).await;
        for min_bytes in [1000, 100_000] {
            let mut request = waiting([(0, 0)], min_bytes);
            request.topics[0].partitions[0].partition_max_bytes = 1000;
            client.send(&request, VERSION).await.unwrap();
            assert_eq!(lengths(shard, client).await, [(0, length)]);
        }
    });
}

#[test]
fn a_fetch_that_waits_for_min_bytes_reads_each_batch_once() {
    converse(async |shard, client, brokers| {
        let mut consumer = another(shard, client).await;
        let length = produce(client, 0, b"record").await;
        consumer.send(&waiting([(0, 0), (1, 0)], 40 * length as i32), VERSION).await.unwrap();
        for number in 1..40 {
            produce(client, number % 2, b"record").await;
        }
        assert_eq!(lengths(shard, &mut consumer).await, [(0, 20 * length), (1, 20 * length)]);
        let partitions = brokers.iter().flat_map(|it| it.partition_table().partitions());
        let read: u64 = partitions.map(|it| it.borrow().traffic().bytes_out.get()).sum();
        assert_eq!(read, 40 * length as u64);
    });
}

#[test]
fn a_session_that_continues_at_the_end_calls_no_other_shard_and_misses_nothing() {
    converse(async |shard, client, brokers| {
        let mut consumer = another(shard, client).await;
        let all = |offset| (0..PARTITIONS).map(move |it| (it, offset));
        let opening = waiting(all(0), 0).with_session_epoch(0);
        let session = consumer.call(&opening, VERSION).await.unwrap().session_id;
        let mut epochs = 1..;
        let mut fetch = async |offset| {
            let request = waiting(all(offset), 0).with_session_id(session);
            let request = request.with_session_epoch(epochs.next().unwrap());
            consumer.send(&request, VERSION).await.unwrap();
            lengths(shard, &mut consumer).await.len() as i32
        };
        let mut produce_to_all = async || {
            for partition in 0..PARTITIONS {
                produce(client, partition, b"record").await;
            }
        };
        let messages = || brokers.iter().map(Broker::messages_to_shards).sum::<u64>();
        produce_to_all().await;
        assert_eq!(fetch(0).await, PARTITIONS);
        let before = messages();
        assert_eq!((fetch(1).await, messages()), (0, before));
        // Records may arrive between a response and the next request, and a consumer may go back.
        produce_to_all().await;
        assert_eq!(fetch(1).await, PARTITIONS);
        produce_to_all().await;
        assert_eq!([fetch(2).await, fetch(2).await, fetch(3).await], [PARTITIONS, PARTITIONS, 0]);
    });
}

#[test]
fn a_session_misses_no_change_before_or_during_a_request() {
    converse(async |shard, client, _| {
        let mut consumer = another(shard, client).await;
        let opening = waiting((0..PARTITIONS).map(|it| (it, 0)), 0).with_session_epoch(0);
        let session = consumer.call(&opening, VERSION).await.unwrap().session_id;
        let mut epochs = 1..;
        let mut next = |moved: Option<(i32, i64)>, min_bytes| {
            waiting(moved, min_bytes)
                .with_session_id(session)
                .with_session_epoch(epochs.next().unwrap())
        };
        let mut offsets = [0; PARTITIONS as usize];
        let mut moved = None;
        for _ in 0..200 {
            let partition = (shard.random() % PARTITIONS as u64) as i32;
            let waits = shard.random().is_multiple_of(2);
            if waits {
                consumer.send(&next(moved, 1), VERSION).await.unwrap();
            }
            let length = produce(client, partition, b"record").await;
            if !waits {
                consumer.send(&next(moved, 0), VERSION).await.unwrap();
            }
            assert_eq!(lengths(shard, &mut consumer).await, [(partition, length)]);
            // A consumer that has not advanced gets the records again.
            consumer.send(&next(None, 1), VERSION).await.unwrap();
            assert_eq!(lengths(shard, &mut consumer).await, [(partition, length)]);
            offsets[partition as usize] += 1;
            moved = Some((partition, offsets[partition as usize]));
        }
        consumer.send(&next(moved, 1), VERSION).await.unwrap();
        client.call(&requests::delete_topic(TOPIC, 5000, 5), 5).await.unwrap();
        let response = consumer.receive::<FetchRequest>(VERSION).await.unwrap();
        let errors = response.responses[0].partitions.iter().filter(|it| it.error_code != 0);
        assert_eq!(errors.count(), PARTITIONS as usize);
    });
}

#[test]
fn consumers_that_do_not_read_hold_no_memory_and_later_get_their_records_or_none() {
    converse(async |shard, client, brokers| {
        for number in 0..200 {
            produce(client, number % 2, &[number as u8; 5000]).await;
        }
        let request = waiting([(0, 0), (1, 0)], 1);
        let expected = records(&client.call(&request, VERSION).await.unwrap());
        let mut busy = Vec::new();
        for _ in 0..30 {
            let mut consumer = another(shard, client).await;
            consumer.send(&request, VERSION).await.unwrap();
            busy.push(consumer);
        }
        shard.sleep(Duration::from_secs(30)).await;
        let used: usize = brokers.iter().map(|it| it.network().memory.used_bytes()).sum();
        assert!(used as u64 <= MEMORY_BYTES / 4, "{used} bytes are used");
        let length = produce(client, 2, b"live").await;
        client.send(&waiting([(2, 0)], 1), VERSION).await.unwrap();
        assert_eq!(lengths(shard, client).await, [(2, length)]);
        for consumer in &mut busy[1..] {
            assert!(records(&consumer.receive::<FetchRequest>(VERSION).await.unwrap()) == expected);
        }
        client.call(&requests::delete_records(TOPIC, 1, 100, 5000), 2).await.unwrap();
        assert!(busy[0].receive::<FetchRequest>(VERSION).await.is_err());
    });
}

#[test]
fn commits_of_one_connection_share_their_fsyncs_and_keep_their_order() {
    converse(async |shard, client, brokers| {
        let frames = || brokers.iter().map(|it| it.wal().stats().frames).sum::<u64>();
        for group in ["a", "b", "c", "d"] {
            let commit = |offset| requests::commit(group, TOPIC, [(0, offset)], "");
            let find = kafka_protocol::messages::FindCoordinatorRequest::default();
            client.call(&find.with_key(group.into()), 3).await.unwrap();
            shard.sleep(Duration::from_secs(1)).await;
            let before = frames();
            for offset in (1..=200).rev() {
                client.send(&commit(offset), 8).await.unwrap();
            }
            for _ in 0..200 {
                let response = client.receive::<OffsetCommitRequest>(8).await.unwrap();
                assert_eq!(response.topics[0].partitions[0].error_code, 0);
            }
            assert!(frames() - before < 50, "{} frames", frames() - before);
            let response = client.call(&requests::offset_fetch(group, TOPIC, 0, 7), 7).await;
            assert_eq!(requests::committed(&response.unwrap(), 7), (0, 1));
        }
    });
}

#[test]
fn commits_of_many_connections_wait_instead_of_overfilling_the_coordinator() {
    converse(async |shard, client, _| {
        let find = kafka_protocol::messages::FindCoordinatorRequest::default();
        client.call(&find.with_key("g".into()), 3).await.unwrap();
        client.call(&requests::create_partitions(TOPIC, 100, 5000), 2).await.unwrap();
        shard.sleep(Duration::from_secs(1)).await;
        let commit = requests::commit("g", TOPIC, (0..100).map(|it| (it, 1)), "");
        let mut members = rt::join_all((0..24).map(|_| another(shard, client))).await;
        for member in &mut members {
            for _ in 0..40 {
                member.send(&commit, 5).await.unwrap();
            }
        }
        for member in &mut members {
            for _ in 0..40 {
                let response = member.receive::<OffsetCommitRequest>(5).await.unwrap();
                assert_eq!(response.topics[0].partitions[0].error_code, 0);
            }
        }
    });
}

#[test]
fn cached_records_do_not_wait_for_the_disk_reads_of_others() {
    converse(async |shard, client, brokers| {
        for broker in brokers {
            broker.shard().common(|| CacheBudget::new(0)).set_limit_bytes(64 << 20);
        }
        let mut length = 0;
        for _ in 0..100 {
            length += produce(client, 0, &[7; 10_000]).await;
        }
        shard.sleep(Duration::from_secs(20)).await;
        let all = brokers.iter().map(|it| it.network().admit_disk_read(usize::MAX));
        let _others = rt::join_all(all).await;
        client.send(&waiting([(0, 0)], 1), VERSION).await.unwrap();
        assert_eq!(lengths(shard, client).await, [(0, length)]);
    });
}
