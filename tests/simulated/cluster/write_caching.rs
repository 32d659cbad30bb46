//! With `write.caching`, acks=all waits until a majority has received a batch. Only a node that
//! crashes before its fsync, and then takes part in the next election, can lose it.

use std::time::Duration;

use rt::sim::{assert_revealed, DiskFaults};
use rt::Mutation;
use shards::config::Acknowledge;

use crate::cluster::clients::{self, TOPIC};
use crate::cluster::elections::with_records;
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::Cluster;
use crate::seeds::for_seeds;

const FSYNC: Duration = Duration::from_millis(40);

fn slow_down_disks(cluster: &Cluster, nodes: usize) {
    let faults = || DiskFaults { slow_by_ns: FSYNC.as_nanos() as u64, ..DiskFaults::default() };
    (1..=nodes).for_each(|node| cluster.disk(node).set_faults(faults()));
}

#[test]
fn a_cached_write_waits_for_no_disk_and_the_end_offset_includes_it() {
    let cluster = with_records(1, 1);
    slow_down_disks(&cluster, 3);
    cluster.client(|client| async move {
        for (offset, is_cached) in (1..).zip([true, false, true]) {
            client.set(1, "spread", "write.caching", &is_cached.to_string()).await;
            let began = client.shard.now();
            assert_eq!(client.produce(1, "spread", 0, "soon").await, (0, offset));
            assert_eq!(client.shard.now() < began + FSYNC, is_cached);
            let response = client.call(1, &requests::fetch("spread", 0, 0, 1000), 12).await;
            let visible = response.responses[0].partitions[0].high_watermark;
            assert_eq!(visible, offset + i64::from(!is_cached), "consumers wait for the commit");
            assert_eq!(client.end(1, "spread", 0).await, (0, offset + 1));
        }
    });
}

#[test]
fn a_durable_write_needs_the_disks_of_a_majority_but_not_the_leaders() {
    let cluster = with_records(1, 1);
    for stalled in 1..=2 {
        let slow_by_ns = 5 * FSYNC.as_nanos() as u64;
        cluster.disk(stalled).set_faults(DiskFaults { slow_by_ns, ..DiskFaults::default() });
        cluster.client(move |client| async move {
            let (began, offset) = (client.shard.now(), stalled as i64);
            assert_eq!(client.produce(1, "spread", 0, "durable").await, (0, offset));
            assert_eq!(client.shard.now() < began + FSYNC, stalled == 1);
            let response = client.call(1, &requests::fetch("spread", 0, 0, 1000), 12).await;
            let found = &response.responses[0].partitions[0];
            assert_eq!([found.high_watermark, found.last_stable_offset], [offset + 1; 2]);
            assert_eq!(client.end(1, "spread", 0).await, (0, offset + 1));
        });
    }
}

#[test]
fn a_stalled_leader_that_is_replaced_never_shows_an_end_below_its_acknowledgements() {
    let cluster = with_records(1, 1);
    cluster.disk(1).set_state(rt::sim::DiskState::WritesHang);
    cluster.client(|client| async move {
        assert_eq!(client.produce(1, "spread", 0, "durable").await, (0, 1));
        for _ in 0..60 {
            let response = client.call(1, &requests::fetch("spread", 0, 0, 1000), 11).await;
            let found = &response.responses[0].partitions[0];
            assert!(found.error_code != 0 || found.high_watermark == 2, "{found:?}");
            client.shard.sleep(FSYNC).await;
        }
    });
}

/// A minority crashes, and returns after the others have elected their leaders.
fn crash_for_long(stage: &Stage) -> Result<(), String> {
    stage.cluster.crash(stage.any_node(), stage.kind());
    stage.heal();
    stage.run_for(20_000, 20_000)
}

fn reassign(stage: &Stage) {
    let first = stage.any_node();
    let nodes = [0, 1, 2].map(|step| ((first + step) % stage.nodes + 1) as i32);
    let partition = stage.below(1, PARTITIONS as u64) as i32 - 1;
    stage.cluster.begin_client(move |client| async move {
        client.try_assign(first, TOPIC, partition, &nodes).await;
    });
}

fn run(seed: u64, mutation: Option<Mutation>) -> Result<(), String> {
    let (nodes, replicas) = [(3, 3), (5, 3), (5, 5)][seed as usize % 3];
    let cluster = Cluster::tuned(seed, &vec![Duration::ZERO; nodes], |options| {
        options.acknowledge = Acknowledge::Relaxed;
    });
    mutation.inspect(|it| cluster.sim.mutate(*it));
    let stage = Stage::on(cluster, nodes, replicas);
    for _ in 0..stage.below(4, 8) {
        slow_down_disks(&stage.cluster, nodes);
        stage.run_for(20, 900)?;
        match stage.below(0, 8) {
            0 => crash_for_long(&stage)?,
            1 => {
                stage.heal();
                stage.cluster.stop(stage.any_node());
            }
            2 => stage.cluster.sim.pause(stage.cluster.node(stage.any_node())),
            3 => stage.cluster.isolate(stage.any_node()),
            4 => stage.block_links(),
            5 => stage.flap()?,
            6 => stage.slow_disk(),
            7 => stage.fill(&stage.cluster.disk(stage.any_node())),
            _ => reassign(&stage),
        }
        stage.restart_stopped();
        stage.run_for(50, 4_000)?;
        if stage.below(0, 1) == 0 {
            stage.heal();
        }
    }
    stage.settle()?;
    // The audit reads each replica, so the reassignments must have ended.
    stage.run_for(10_000, 10_000)?;
    stage.audit(async |client, history| clients::audit(client, history, PARTITIONS).await)
}

#[test]
fn cached_writes_survive_all_other_faults() {
    for_seeds(3, |seed| run(seed, None).unwrap_or_else(|what| panic!("seed {seed}: {what}")));
}

#[test]
fn a_leader_that_skips_the_receipts_is_caught() {
    let mutation = Mutation::SkipReceipts;
    let signs = ["LOST", "WENTBACK", "DIVERGED"];
    assert_revealed(mutation, 20, &signs, |seed| run(seed, Some(mutation)));
}
