//! Compaction when replicas differ: one is slow, away, isolated, corrupt, or short of space.
//!
//! Each test has one compacted partition with a replica on every node. `exactly_once.rs` has the
//! tests with random faults.

mod backlog;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use net::builder::BatchBuilder;
use rt::sim::CrashKind;

use crate::cluster::client::produce_request;
use crate::cluster::ground::{options, Cluster};

const TABLE: &str = "table";
const FAILED: &str = "chronik_compaction_failed_partitions";
const WAITING: &str = "chronik_compaction_waiting_partitions";
/// Time for a flush round, some compaction passes, and `delete.retention.ms`.
const SETTLE: Duration = Duration::from_secs(9);
const VALUE_BYTES: usize = 4_000;

struct Table {
    cluster: Cluster,
    /// The node that leads if it can, and then the others.
    nodes: Vec<usize>,
    /// The cleaner of this node does not run after its next start.
    lazy: Rc<Cell<usize>>,
}

impl Table {
    fn new(nodes: usize) -> Table {
        let lazy = Rc::new(Cell::new(0));
        let is_lazy = lazy.clone();
        let cluster = Cluster::with_options(1, &vec![Duration::ZERO; nodes], move |node, nodes| {
            let mut options = options(node, nodes);
            for (name, value) in [
                ("log.cleanup.policy", "compact"),
                ("log.roll.ms", "500"),
                ("log.retention.check.interval.ms", "1000"),
                ("log.cleaner.backoff.ms", if is_lazy.get() == node { "3600000" } else { "300" }),
                ("log.cleaner.min.cleanable.ratio", "0"),
                ("log.cleaner.delete.retention.ms", "1000"),
            ] {
                options.settings = options.settings.with(name, value).unwrap();
            }
            options
        });
        cluster.await_starts(1);
        let mut table = Table { cluster, nodes: (1..=nodes).collect(), lazy };
        let leader = table.cluster.ask(async move |client| {
            client.acquainted(nodes).await;
            assert_eq!(client.create(1, TABLE, 1, nodes as i16).await, 0);
            client.leaders(1, TABLE).await;
            client.partitions(1, TABLE).await[0].replica_nodes[0].0 as usize
        });
        table.nodes.swap(0, leader - 1);
        table.await_in_sync();
        table
    }

    fn await_in_sync(&self) {
        let (asked, all) = (self.nodes[0], (1..=self.nodes.len() as i32).collect::<Vec<_>>());
        self.cluster.ask(async move |client| client.in_sync(asked, TABLE, &all).await);
    }

    /// Writes a record for each word, and a tombstone for one like `-key`. Then the record `end` closes
    /// their segment, and the cleaners have their time.
    fn write(&self, words: &str) {
        let (leader, words) = (self.nodes[0], format!("{words} end"));
        self.cluster.ask(async move |client| {
            for word in words.split(' ') {
                let value = (!word.starts_with('-')).then_some(&[b'v'; VALUE_BYTES][..]);
                let key = Some(word.trim_start_matches('-').as_bytes());
                if word == "end" {
                    client.shard.sleep(Duration::from_millis(600)).await;
                }
                let batch = BatchBuilder::new().record(client.shard.wall_ms(), key, value);
                let request = produce_request(TABLE, 0, batch.build().unwrap().bytes);
                let code = async || {
                    let response = client.call(leader, &request, 9).await;
                    response.responses[0].partition_responses[0].error_code
                };
                while code().await != 0 {
                    client.shard.sleep(Duration::from_millis(100)).await;
                }
            }
        });
        self.settle();
    }

    fn settle(&self) {
        self.cluster.sim.run_for(SETTLE);
    }

    /// The records of a replica in the form of [`Table::write`], without `end`.
    fn read(&self, node: usize) -> String {
        let read = self.cluster.ask(async move |client| {
            for start in 0..10 {
                // Retention may have deleted the first records.
                if let Some(read) = client.read_committed(node, TABLE, start).await {
                    return read;
                }
            }
            panic!("node {node} serves no records");
        });
        assert_eq!(read.next, read.high_watermark);
        let records = read.records.into_iter().filter(|(key, _)| key != "end");
        let words =
            records.map(|(key, value)| if value.is_some() { key } else { format!("-{key}") });
        words.collect::<Vec<_>>().join(" ")
    }

    /// The sum of all series of a metric.
    fn metric(&self, node: usize, name: &str) -> f64 {
        let text =
            self.cluster.ask(async move |client| client.request(node, "GET", "/metrics").await);
        let series = text.lines().filter(|line| line.starts_with(name));
        series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    /// Whether a node has files of a replica that began with a snapshot.
    fn has_copy(&self, node: usize) -> bool {
        self.cluster.disk(node).files().iter().any(|path| {
            let directory = path.parent().unwrap().to_string_lossy();
            directory.contains("/topics/") && !directory.ends_with("-0")
        })
    }
}

/// A consumer may read the deleted record from the replica that still has it, and continue on another.
#[test]
fn a_tombstone_stays_until_all_replicas_have_compacted() {
    let table = Table::new(3);
    let (leader, slow) = (table.nodes[0], table.nodes[1]);
    table.lazy.set(slow);
    table.cluster.crash(slow, CrashKind::Kill);
    table.cluster.revive(slow);
    table.write("a b -a");
    assert_eq!((table.read(slow), table.read(leader)), ("a b -a".into(), "b -a".into()));
    assert_eq!(table.metric(leader, WAITING), 0.0);

    table.cluster.crash(slow, CrashKind::Kill);
    table.cluster.crash(leader, CrashKind::PowerCut);
    table.cluster.revive(leader);
    table.settle();
    assert_eq!((table.read(leader), table.metric(leader, WAITING)), ("b -a".into(), 1.0));
    assert_eq!(table.metric(leader, "chronik_compaction_passes_total"), 0.0);

    table.lazy.set(0);
    table.cluster.revive(slow);
    table.settle();
    for node in 1..=3 {
        assert_eq!((table.read(node), table.metric(node, WAITING)), ("b".into(), 0.0));
    }
}

/// Otherwise nothing could be committed until that replica has copied the whole log.
#[test]
fn a_follower_keeps_the_entries_that_another_one_lacks() {
    let table = Table::new(3);
    let (leader, follower, behind) = (table.nodes[0], table.nodes[1], table.nodes[2]);
    table.cluster.block(leader, behind);
    table.cluster.block(behind, leader);
    table.write("a b a");
    assert_eq!((table.read(follower), table.metric(follower, WAITING)), ("a b a".into(), 1.0));
    table.cluster.crash(leader, CrashKind::Kill);
    table.settle();
    table.settle();
    assert_eq!((table.read(follower), table.read(behind)), ("b a".into(), "b a".into()));
    assert!(!table.has_copy(behind));
}

#[test]
fn compaction_continues_when_a_full_disk_has_space_again() {
    let table = Table::new(1);
    table.cluster.ask(async |client| client.set(1, TABLE, "cleanup.policy", "delete").await);
    table.write("a b a");
    let disk = table.cluster.disk(1);
    table.cluster.ask(async |client| client.set(1, TABLE, "cleanup.policy", "compact").await);
    let space = disk.space();
    disk.set_capacity(space.total_bytes - space.available_bytes + (64 << 10));
    table.settle();
    assert_eq!((table.read(1), table.metric(1, FAILED)), ("a b a".into(), 1.0));
    disk.set_capacity(space.total_bytes);
    table.settle();
    assert_eq!((table.read(1), table.metric(1, FAILED)), ("b a".into(), 0.0));
}

#[test]
fn retention_deletes_compacted_segments() {
    let table = Table::new(3);
    table
        .cluster
        .ask(async |client| client.set(1, TABLE, "cleanup.policy", "compact,delete").await);
    table.write("a b a -b c");
    (1..=3).for_each(|node| assert_eq!(table.read(node), "a c"));
    table.cluster.ask(async |client| client.set(1, TABLE, "retention.ms", "5000").await);
    table.settle();
    table.cluster.ask(async |client| client.set(1, TABLE, "retention.ms", "3600000").await);
    table.write("d e d -e");
    (1..=3).for_each(|node| assert_eq!(table.read(node), "d"));
}

#[test]
fn a_clock_that_was_behind_removes_no_tombstone_early() {
    let table = Table::new(3);
    let (wrong, sim) = (table.nodes[1], &table.cluster.sim);
    table.cluster.ask(async |client| client.set(1, TABLE, "delete.retention.ms", "600000").await);
    sim.set_wall_clock(table.cluster.node(wrong), -24 * 3_600_000);
    table.write("a b -a");
    sim.set_wall_clock(table.cluster.node(wrong), 0);
    table.settle();
    assert_eq!(table.read(wrong), "b -a");
}

#[test]
fn another_replica_sends_what_the_leader_cannot_read() {
    let table = Table::new(3);
    let (leader, away) = (table.nodes[0], table.nodes[1]);
    table.cluster.crash(away, CrashKind::Kill);
    table.write("a b a");
    let disk = table.cluster.disk(leader);
    let first = disk.files().into_iter().find(|path| path.ends_with("00000000000000000000.log"));
    assert!(disk.flip_bits(first.unwrap(), 1_000, 1));
    table.cluster.revive(away);
    table.settle();
    assert_eq!(table.metric(leader, "chronik_replicas_refilled_total"), 1.0);
    assert!(table.has_copy(away));
    assert_eq!(table.read(away), "b a");
}

/// It does not write into the reserve, and the others do not wait for it.
#[test]
fn a_replica_copies_the_log_only_if_its_disk_has_space() {
    let table = Table::new(3);
    let (leader, away) = (table.nodes[0], table.nodes[1]);
    table.cluster.crash(away, CrashKind::Kill);
    let keys = (0..240).map(|key| key.to_string()).collect::<Vec<_>>().join(" ");
    table.write(&keys);
    let (disk, reserve) = (table.cluster.disk(away), options(away, 3).disk_reserve_bytes);
    let space = disk.space();
    disk.set_capacity(space.total_bytes - space.available_bytes + reserve + (800 << 10));
    table.cluster.revive(away);
    table.write("a b a");
    assert_eq!(table.read(leader), format!("{keys} b a"));
    assert!(!table.has_copy(away));
    disk.set_capacity(space.total_bytes);
    table.settle();
    table.settle();
    assert_eq!(table.read(away), format!("{keys} b a"));
}
