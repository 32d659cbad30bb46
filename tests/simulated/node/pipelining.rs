//! Produce requests that overlap on one connection keep their order, their own results and their own time limits.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use net::builder::BatchBuilder;
use net::client::Client;
use net::compress::Codec;
use rt::sim::{DiskState, SimOptions, Simulation};
use rt::Shard;

use crate::node::talk::{
    self, add_broker, begin_client, create, produce_request, told, LIMIT, PRODUCE_VERSION, TOPIC,
};

const PARTITIONS: i32 = 4;

/// Runs a conversation with a broker. The broker's disk has the state in the cell.
fn converse(
    (seed, shards): (u64, u16),
    conversation: impl AsyncFn(&Shard, &mut Client, &Cell<DiskState>) + Copy + 'static,
) {
    let sim = Simulation::new(seed, SimOptions::default());
    let options = || talk::options(&[("num.partitions", "4")]);
    let (broker, address) = add_broker(&sim, shards, options, async |_| {});
    let disk = Rc::new(Cell::new(DiskState::Working));
    let wanted = disk.clone();
    let client = begin_client(&sim, address, async move |shard, client| {
        create(client).await;
        shard.sleep(Duration::from_secs(1)).await;
        conversation(shard, client, &disk).await;
    });
    let is_over = |sim: &Simulation| {
        if sim.disk(broker).state() != wanted.get() {
            sim.disk(broker).set_state(wanted.get());
        }
        !sim.is_running(client.node)
    };
    assert!(sim.run_until(is_over, LIMIT), "the conversation hangs");
}

fn batch(codec: Codec, value_bytes: usize) -> Bytes {
    let value = vec![7; value_bytes];
    BatchBuilder::new().codec(codec).record(0, None, Some(&value)).build().unwrap().bytes
}

/// Names and partitions, each with its error code and base offset.
type Outcome = Vec<(TopicName, Vec<(i32, i16, i64)>)>;

/// A random request, and the response that it must get after the earlier ones.
fn random_request(shard: &Shard, ends: &mut [i64]) -> (ProduceRequest, Outcome) {
    let below = |limit: i32| (shard.random() % limit as u64) as i32;
    let (mut request, mut outcome) = (produce_request(0, 5000, Bytes::new()), Outcome::new());
    request.topic_data.clear();
    for _ in 0..below(4) {
        let is_known = below(4) > 0;
        let name = TopicName(if is_known { TOPIC } else { "unknown" }.into());
        let (mut topic, mut results) =
            (TopicProduceData::default().with_name(name.clone()), vec![]);
        for _ in 0..below(4) {
            let index = below(PARTITIONS + 1);
            let records = match below(8) {
                0 => Bytes::new(),
                1 => batch(Codec::Lz4, 100),
                // This one is validated on a thread.
                2 => batch(Codec::Lz4, 300 << 10),
                _ => batch(Codec::None, 100),
            };
            results.push(match ends.get_mut(index as usize).filter(|_| is_known) {
                None => (index, 3, -1),
                Some(_) if records.is_empty() => (index, 87, -1),
                Some(end) => (index, 0, std::mem::replace(end, *end + 1)),
            });
            let data = PartitionProduceData::default().with_index(index);
            topic.partition_data.push(data.with_records(Some(records)));
        }
        request.topic_data.push(topic);
        outcome.push((name, results));
    }
    (request, outcome)
}

#[test]
fn each_batch_gets_its_own_result_in_the_order_of_arrival() {
    for shards in 1..=3 {
        converse((shards.into(), shards), async |shard, client, _| {
            let mut ends = [0; PARTITIONS as usize];
            for _ in 0..10 {
                let mut expected = Vec::new();
                for _ in 0..8 {
                    let (request, outcome) = random_request(shard, &mut ends);
                    client.send(&request, PRODUCE_VERSION).await.unwrap();
                    expected.push(outcome);
                }
                for outcome in expected {
                    let response = client.receive::<ProduceRequest>(PRODUCE_VERSION).await.unwrap();
                    let topics = response.responses.into_iter().map(|topic| {
                        let results = topic.partition_responses.iter();
                        (
                            topic.name,
                            results.map(|it| (it.index, it.error_code, it.base_offset)).collect(),
                        )
                    });
                    assert_eq!(topics.collect::<Outcome>(), outcome);
                }
            }
        });
    }
}

#[test]
fn a_request_ends_at_its_own_time_limit_whatever_the_earlier_ones_had() {
    for earlier_ms in [100, 30_000] {
        converse((1, 1), async move |shard, client, disk| {
            let request = |timeout_ms| produce_request(0, timeout_ms, batch(Codec::None, 100));
            let response = client.call(&request(earlier_ms), PRODUCE_VERSION).await.unwrap();
            assert_eq!(told(response).error_code, 0);
            disk.set(DiskState::WritesHang);
            let begin = shard.now();
            for timeout_ms in [300, 600] {
                client.send(&request(timeout_ms), PRODUCE_VERSION).await.unwrap();
            }
            for timeout_ms in [300, 600] {
                let response = client.receive::<ProduceRequest>(PRODUCE_VERSION).await.unwrap();
                let late_ms = (shard.now() - begin).as_millis() as i32 - timeout_ms;
                assert_eq!(told(response).error_code, 7);
                assert!((0..50).contains(&late_ms), "{late_ms} ms after its limit");
            }
        });
    }
}
