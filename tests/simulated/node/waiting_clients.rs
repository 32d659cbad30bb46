//! Clients that wait, for a quota, a partition, a disk or their own link, leave memory to the others.
//!
//! Each test fills a small budget with such clients, and measures another one in virtual time.

use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeConfigsRequest, MetadataRequest, ProduceRequest,
};
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{CrashKind, DiskFaults, DiskState, NodeId, SimOptions, Simulation};
use shards::config::Options;

use crate::job::Job;
use crate::node::talk::{self, begin_client, run_client, LIMIT, PRODUCE_VERSION, TOPIC};

const SECOND: Duration = Duration::from_secs(1);

struct Node {
    sim: Simulation,
    id: NodeId,
    address: SocketAddr,
    /// How many responses the producers of `flood` have had.
    responses: Rc<Cell<usize>>,
}

impl Node {
    /// Each shard has a WAL of four files of 128 KiB, and the topic has two partitions.
    fn start(shards: u16, change: fn(&mut Options)) -> Node {
        let sim = Simulation::new(3, SimOptions { net_fragment: false, ..SimOptions::default() });
        let options = move || {
            let mut options = talk::options(&[("num.partitions", "2")]);
            options.request_memory_bytes = 1 << 20;
            options.wal_file_bytes = Some(128 << 10);
            options.wal_budget_bytes = u64::from(shards) * (512 << 10);
            change(&mut options);
            options
        };
        let (id, address) = talk::add_broker(&sim, shards, options, async |_| {});
        sim.disk_at(id, "/disk2");
        run_client(&sim, address, async |_, client| talk::create(client).await);
        Node { sim, id, address, responses: Rc::default() }
    }

    /// Starts producers that keep five batches in flight, and returns the error codes of their responses.
    fn flood(&self, count: usize, batches: usize) -> Vec<Job<Vec<i16>>> {
        let (address, responses) = (self.address, self.responses.clone());
        let producer = async move |shard: rt::Shard| {
            let mut client = Client::connect(&shard, address, "flood").await.unwrap();
            let mut codes = Vec::new();
            for sent in 0..batches + 5 {
                if sent >= 5 {
                    codes.push(code(&mut client).await);
                    responses.update(|count| count + 1);
                }
                if sent < batches {
                    client.send(&produce(0, 40_000, 120_000), PRODUCE_VERSION).await.unwrap();
                }
            }
            codes
        };
        Vec::from_iter((0..count).map(|_| Job::start(&self.sim, "flood", producer.clone())))
    }

    /// The longest time that a request takes which needs memory, and nothing else.
    fn time_of_large_request(&self) -> Duration {
        run_client(&self.sim, self.address, async |shard, client| {
            let mut request = produce(0, 40_000, 1000);
            request.topic_data[0].name.0 = "unknown".into();
            let mut longest = Duration::ZERO;
            for _ in 0..20 {
                let began = shard.now();
                client.call(&request, PRODUCE_VERSION).await.unwrap();
                longest = longest.max(shard.now().saturating_since(began));
                shard.sleep(SECOND / 4).await;
            }
            longest
        })
    }
}

/// A batch without idempotence, whose value repeats one byte.
fn produce(fill: u8, bytes: usize, timeout_ms: i32) -> ProduceRequest {
    let batch = BatchBuilder::new().record(1000, None, Some(&vec![fill; bytes]));
    talk::produce_request(0, timeout_ms, batch.build().unwrap().bytes)
}

async fn code(client: &mut Client) -> i16 {
    requests::produced(&client.receive::<ProduceRequest>(PRODUCE_VERSION).await.unwrap()).0
}

#[test]
fn throttled_connections_hold_no_memory() {
    let node = Node::start(1, |_| {});
    run_client(&node.sim, node.address, async |_, client| {
        let entity = EntityData::default().with_entity_type("client-id".into());
        let limit = OpData::default().with_key("producer_byte_rate".into()).with_value(1e4);
        let entry = EntryData::default()
            .with_entity(vec![entity.with_entity_name(Some("flood".into()))])
            .with_ops(vec![limit]);
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        assert_eq!(client.call(&request, 1).await.unwrap().entries[0].error_code, 0);
    });
    node.flood(60, 100);
    node.sim.run_for(10 * SECOND);
    assert!(node.time_of_large_request() < SECOND);
}

#[test]
fn a_stalled_partition_gives_its_memory_to_others() {
    let node = Node::start(1, |_| {});
    node.sim.disk(node.id).set_state(DiskState::WritesHang);
    node.flood(60, 100);
    node.sim.run_for(5 * SECOND);
    assert!(node.time_of_large_request() < SECOND);
}

#[test]
fn a_stall_makes_no_producer_without_idempotence_repeat_a_stored_batch() {
    let node = Node::start(1, |options| options.wal_budget_bytes = 8 << 20);
    node.sim.disk(node.id).set_state(DiskState::WritesHang);
    let producers = node.flood(20, 5);
    node.sim.run_for(5 * SECOND);
    assert!(node.time_of_large_request() < SECOND);
    node.sim.disk(node.id).set_state(DiskState::Working);
    let codes = producers.into_iter().flat_map(|it| it.finish(&node.sim, LIMIT));
    let acknowledged = codes.filter(|code| *code == 0).count() as i64;
    let next = run_client(&node.sim, node.address, async |_, client| {
        requests::produced(&client.call(&produce(0, 1, 5000), PRODUCE_VERSION).await.unwrap())
    });
    assert!(acknowledged > 0);
    assert_eq!(next, (0, acknowledged), "no batch that got an error is in the log");
}

#[test]
fn a_slow_partition_gets_no_error_and_leaves_memory_to_others() {
    let node = Node::start(1, |_| {});
    let slow = (20_000_000, 20_000_000);
    node.sim.disk(node.id).set_faults(DiskFaults { write_ns: slow, ..DiskFaults::default() });
    let producers = node.flood(40, 14);
    // By then all requests are over that were read before their producer was known to be slow.
    assert!(node.sim.run_until(|_| node.responses.get() >= 8 * 40, 2 * LIMIT));
    let time = node.time_of_large_request();
    assert!(time < SECOND / 4, "{time:?}");
    assert!(node.responses.get() < 13 * 40, "the producers were still busy");
    for producer in producers {
        assert_eq!(producer.finish(&node.sim, LIMIT), [0; 14]);
    }
}

/// Each frame takes five seconds on its line. In the second case, the lines were fast until now.
#[test]
fn frames_that_trickle_in_leave_memory_to_others_and_all_arrive() {
    for was_fast in [false, true] {
        let node = Node::start(1, |options| {
            (options.request_memory_bytes, options.wal_budget_bytes) = (4 << 20, 64 << 20);
        });
        let far = async move |shard: &rt::Shard, client: &mut Client| {
            let request = produce(0, 100_000, 60_000);
            if was_fast {
                client.call(&request, PRODUCE_VERSION).await.unwrap();
            }
            shard.sleep(SECOND).await;
            for _ in 0..2 {
                let frame = client.encode(&request, PRODUCE_VERSION).unwrap();
                for chunk in frame.chunks(2000) {
                    client.send_bytes(frame.slice_ref(chunk)).await.unwrap();
                    shard.sleep(SECOND / 10).await;
                }
                client.receive_frame().await.unwrap();
            }
        };
        let site = Vec::from_iter((0..60).map(|_| begin_client(&node.sim, node.address, far)));
        node.sim.run_for(4 * SECOND);
        let time = node.time_of_large_request();
        // A frame counts as slow once it is 250 ms behind, and then keeps its turn for 20 ms.
        assert!(time < Duration::from_millis(250 + 20), "{time:?}");
        run_client(&node.sim, node.address, async |shard, client| {
            let frame = client.encode(&produce(0, 100_000, 5000), PRODUCE_VERSION).unwrap();
            let began = shard.now();
            for chunk in frame.chunks(20_000) {
                client.send_bytes(frame.slice_ref(chunk)).await.unwrap();
                shard.sleep(SECOND / 10).await;
            }
            client.receive_frame().await.unwrap();
            assert!(shard.now() < began + SECOND, "a frame of half a second waits for no slow one");
        });
        // One frame at a time would take ten minutes.
        assert!(node.sim.run_until(|_| site.iter().all(Job::is_done), 30 * SECOND));
    }
}

#[test]
fn a_slow_reader_delays_no_other_large_response() {
    let node = Node::start(1, |options| options.request_memory_bytes = 2 << 20);
    let names = Vec::from_iter((0..600).map(|number| format!("topic-{number}")));
    let topics = Vec::from_iter(names.iter().map(|name| requests::new_topic(name, 1, 1, &[])));
    run_client(&node.sim, node.address, async |_, client| {
        for some in topics.chunks(50) {
            client.call(&requests::create_topics(some.to_vec(), 60_000), 5).await.unwrap();
        }
        drop(topics);
    });
    let reader = begin_client(&node.sim, node.address, async |shard, client| {
        let topic = DescribeConfigsResource::default().with_resource_type(2);
        let all = names.into_iter().map(|name| topic.clone().with_resource_name(name.into()));
        let all = all.map(|it| it.with_configuration_keys(None));
        let request = DescribeConfigsRequest::default().with_resources(all.collect());
        client.send(&request.with_include_synonyms(true), 2).await.unwrap();
        shard.sleep(8 * SECOND).await;
        client.receive_frame().await.unwrap().len()
    });
    node.sim.run_for(SECOND);
    run_client(&node.sim, node.address, async |shard, client| {
        let began = shard.now();
        client.call(&MetadataRequest::default().with_topics(None), 9).await.unwrap();
        assert!(shard.now() < began + SECOND);
    });
    assert!(reader.finish(&node.sim, LIMIT) > 512 << 10, "it exceeds the budget for responses");
}

#[test]
fn reads_of_a_hanging_disk_leave_memory_to_those_of_another() {
    let node = Node::start(1, |options| options.more_data_dirs = vec!["/disk2".into()]);
    run_client(&node.sim, node.address, async |shard, client| {
        for partition in [0, 1].repeat(10) {
            let mut request = produce(0, 40_000, 5000);
            request.topic_data[0].partition_data[0].index = partition;
            client.call(&request, PRODUCE_VERSION).await.unwrap();
        }
        shard.sleep(30 * SECOND).await;
    });
    node.sim.crash(node.id, CrashKind::Kill);
    node.sim.restart(node.id);
    node.sim.run_for(5 * SECOND);
    node.sim.disk_at(node.id, "/disk2").set_state(DiskState::Hangs);
    let fetch = |partition| {
        begin_client(&node.sim, node.address, async move |_, client| {
            let request = requests::fetch(TOPIC, partition, 0, 1 << 20);
            let found = client.call(&request, 12).await.unwrap().responses[0].partitions.remove(0);
            (found.error_code, found.records.is_some_and(|it| !it.is_empty()))
        })
    };
    let stuck = Vec::from_iter([1; 8].map(fetch));
    node.sim.run_for(SECOND);
    assert_eq!(fetch(0).finish(&node.sim, 5 * SECOND), (0, true));
    for job in stuck {
        assert_eq!(job.finish(&node.sim, SECOND), (56, false), "KAFKA_STORAGE_ERROR");
    }
}

#[test]
fn batches_in_flight_do_not_overtake_a_refused_one_without_idempotence() {
    for shards in [1, 2] {
        let node = Node::start(shards, |options| options.request_memory_bytes = 64 << 20);
        node.sim.disk(node.id).set_state(DiskState::WritesHang);
        // These fill the WAL.
        node.flood(5, 5);
        node.sim.run_for(SECOND / 10);
        let producer = begin_client(&node.sim, node.address, async |_, client| {
            for (fill, timeout_ms) in [(1, 400), (2, 60_000), (3, 60_000)] {
                client.send(&produce(fill, 40_000, timeout_ms), PRODUCE_VERSION).await.unwrap();
            }
            let mut codes = Vec::new();
            for fill in [1, 2, 3] {
                codes.push(code(client).await);
                // The retries, in their order.
                client.send(&produce(fill, 40_000, 60_000), PRODUCE_VERSION).await.unwrap();
            }
            for _ in 0..3 {
                codes.push(code(client).await);
            }
            codes
        });
        node.sim.run_for(SECOND / 2);
        node.sim.disk(node.id).set_state(DiskState::Working);
        assert_eq!(producer.finish(&node.sim, LIMIT), [19, 19, 19, 0, 0, 0], "{shards} shards");
    }
}
