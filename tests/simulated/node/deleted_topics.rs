//! Topics that are deleted while the consumer groups that read them cannot be reached or written to,
//! by one node in a simulation.
//!
//! A deletion waits for no coordinator, and what a group has committed for a deleted topic is never an
//! offset of a later topic of that name.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::{FindCoordinatorRequest, OffsetFetchRequest};
use net::builder::BatchBuilder;
use net::client::Client;
use rt::sim::{CrashKind, DiskImage, NodeId, SimOptions, Simulation};
use rt::Shard;
use shards::lifecycle;

use crate::node::talk::{
    self, add_broker, begin_client, create, produce, run_client, LIMIT, TOPIC,
};

const GROUP: &str = "g";
const DISK_BYTES: u64 = 1 << 30;
/// More than the log keeps of a partition for want of a whole block.
const METADATA: usize = 4000;

/// A node with a small log, that stops in order when it is told to.
fn simulation(seed: u64) -> (Simulation, NodeId, SocketAddr, Rc<Cell<bool>>) {
    let options = SimOptions { disk_bytes: DISK_BYTES, ..SimOptions::default() };
    let (sim, stop) = (Simulation::new(seed, options), Rc::new(Cell::new(false)));
    let asked = stop.clone();
    let options = || {
        let mut options = talk::options(&[("offsets.topic.num.partitions", "1")]);
        options.wal_file_bytes = Some(128 << 10);
        options.wal_budget_bytes = 512 << 10;
        options
    };
    let (node, address) = add_broker(&sim, 1, options, async move |broker| {
        while !asked.get() {
            broker.shard().sleep(Duration::from_millis(10)).await;
        }
        lifecycle::stop(broker.clone(), Duration::from_secs(2)).await;
        asked.set(false);
    });
    (sim, node, address, stop)
}

/// Commits an offset of partition 0, with so much metadata, once there is a coordinator.
async fn commit(shard: &Shard, client: &mut Client, offset: i64, metadata: usize) {
    let find = FindCoordinatorRequest::default().with_key(GROUP.into());
    let request = requests::commit(GROUP, TOPIC, [(0, offset)], &"m".repeat(metadata));
    loop {
        client.call(&find, 3).await.expect("an answer");
        let response = client.call(&request, 8).await.expect("an answer");
        if response.topics[0].partitions[0].error_code == 0 {
            return;
        }
        shard.sleep(Duration::from_millis(20)).await;
    }
}

/// The committed offset of partition 0, -1 for none, once the coordinator has loaded.
async fn committed(shard: &Shard, client: &mut Client) -> i64 {
    let request = requests::offset_fetch(GROUP, TOPIC, 0, 6);
    loop {
        let response = client.call(&request, 6).await.expect("an answer");
        if response.error_code == 0 {
            return response.topics[0].partitions[0].committed_offset;
        }
        shard.sleep(Duration::from_millis(20)).await;
    }
}

/// The error code.
async fn delete(client: &mut Client) -> i16 {
    let request = requests::delete_topic(TOPIC, 5000, 5);
    client.call(&request, 5).await.expect("an answer").responses[0].error_code
}

/// The power goes at each boundary of a write between the request for a deletion and its response, and
/// for a while after it. Then there is another topic of that name, and its group begins anew.
#[test]
fn a_group_begins_anew_wherever_the_deletion_of_its_topic_was_interrupted() {
    let (sim, node, address, _) = simulation(1);
    run_client(&sim, address, async |shard, client| {
        create(client).await;
        commit(shard, client, 5, 0).await;
        assert_eq!(committed(shard, client).await, 5);
    });
    let deleted = begin_client(&sim, address, async |_, client| {
        assert_eq!(delete(client).await, 0);
    });
    let mut cuts: Vec<DiskImage> = vec![sim.disk(node).after(CrashKind::PowerCut, 0)];
    let (mut operations, mut later) = (sim.disk(node).operations(), 0);
    while later < 20 {
        assert!(sim.step(), "nothing happens any more");
        if sim.disk(node).operations() != operations {
            operations = sim.disk(node).operations();
            cuts.push(sim.disk(node).after(CrashKind::PowerCut, operations));
            later += u32::from(deleted.is_done());
        }
    }
    let mut deletions = 0;
    for (number, cut) in cuts.iter().enumerate() {
        let (sim, node, address, _) = self::simulation(100 + number as u64);
        sim.disk(node).replace(cut);
        deletions += run_client(&sim, address, async move |shard, client| {
            // 3: the deletion had taken place.
            let code = delete(client).await;
            assert!(code == 0 || code == 3, "{code}");
            create(client).await;
            assert_eq!(committed(shard, client).await, -1, "cut {number}");
            usize::from(code == 3)
        });
    }
    assert!(0 < deletions && deletions < cuts.len(), "{deletions} of {}", cuts.len());
}

#[test]
fn a_topic_is_deleted_while_the_groups_cannot_be_read() {
    let (sim, node, address, stop) = simulation(2);
    run_client(&sim, address, async |shard, client| {
        create(client).await;
        for offset in 0..5 {
            commit(shard, client, offset, METADATA).await;
        }
    });
    stop.set(true);
    assert!(sim.run_until(|_| !stop.get(), LIMIT), "the node does not stop");
    sim.crash(node, CrashKind::Kill);
    let segments = sim.disk(node).files().into_iter().filter(|path| {
        path.starts_with("/data/topics") && path.extension().is_some_and(|suffix| suffix == "log")
    });
    let segments: Vec<PathBuf> = segments.collect();
    assert_eq!(segments.len(), 1, "only the groups have written anything: {segments:?}");
    assert!(sim.disk(node).flip_bits(&segments[0], METADATA as u64 + 1000, 1));
    sim.restart(node);
    run_client(&sim, address, async |_, client| {
        assert_eq!(delete(client).await, 0);
        create(client).await;
    });
    // It is the corruption that this is about.
    let request =
        OffsetFetchRequest::default().with_group_id(requests::text(GROUP)).with_topics(None);
    let response = run_client(&sim, address, async move |_, client| client.call(&request, 6).await);
    assert_eq!(response.expect("an answer").error_code, 14, "COORDINATOR_LOAD_IN_PROGRESS");
}

/// Nothing leaves the log while the disk is full, so it takes no data, of groups neither. The deletion of
/// a topic is what makes space.
#[test]
fn a_full_disk_is_freed_by_the_deletion_of_a_topic() {
    let (sim, node, address, _) = simulation(3);
    let produce_one = |bytes: usize| {
        let value = vec![7; bytes];
        BatchBuilder::new().record(1_000, None, Some(&value)).build().expect("a batch").bytes
    };
    run_client(&sim, address, async move |shard, client| {
        create(client).await;
        for _ in 0..60 {
            assert_eq!(produce(client, produce_one(32_000)).await.error_code, 0);
        }
        commit(shard, client, 5, 0).await;
    });
    let space = sim.disk(node).space();
    sim.disk(node).set_capacity(space.total_bytes - space.available_bytes);
    run_client(&sim, address, async move |_, client| {
        // Down to less than what removes an offset.
        for bytes in [32_000, 1_000, 1] {
            let refused = loop {
                match produce(client, produce_one(bytes)).await.error_code {
                    0 => {}
                    code => break code,
                }
            };
            assert_eq!(refused, 19, "NOT_ENOUGH_REPLICAS");
        }
    });
    let before = sim.disk(node).space().available_bytes;
    run_client(&sim, address, async |_, client| {
        assert_eq!(delete(client).await, 0);
    });
    let freed = |sim: &Simulation| sim.disk(node).space().available_bytes > before + 1_000_000;
    assert!(sim.run_until(freed, LIMIT), "the files stay");
    run_client(&sim, address, async move |shard, client| {
        create(client).await;
        while produce(client, produce_one(32_000)).await.error_code != 0 {}
        commit(shard, client, 1, 0).await;
        assert_eq!(committed(shard, client).await, 1);
    });
}
