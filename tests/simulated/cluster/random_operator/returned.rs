//! Checks at the end of a run that everything is returned.
//!
//! The faults must have ended. The clients are killed and the topics deleted. Then the nodes' metrics
//! must return to zero, and their disks must have no replica that the metadata does not assign to them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use client::spares::{self, Spare};
use kafka_protocol::messages::MetadataRequest;
use rt::sim::{CrashKind, NodeId};

use crate::cluster::ground::Cluster;

/// It covers the expiry of sessions and of the short-lived transactional ids.
const TIMEOUT_SECONDS: u64 = 180;
const INTERVAL: Duration = Duration::from_secs(5);
/// The beginnings of the series that are zero on an idle node.
const IDLE: [&str; 11] = [
    "chronik_request_memory_bytes",
    "chronik_io_debt",
    "chronik_io_backlog_bytes",
    "chronik_io_saturated",
    "chronik_wal_refusing",
    "chronik_wal_in_flight_seconds",
    "chronik_disk_full",
    "chronik_open_transactions",
    "chronik_compaction_blocked_bytes",
    "chronik_compaction_failed_partitions",
    "chronik_compaction_waiting_partitions",
];
/// The same if all state expires soon, or with its topic.
pub(super) const STATE: [&str; 5] = [
    "chronik_kept{limit=\"groups_max_bytes\"",
    "chronik_kept{limit=\"transactions_max_bytes\"",
    "chronik_kept{limit=\"producers_max\"",
    "chronik_kept{limit=\"aborted_transactions_max\"",
    "chronik_health_problems",
];

/// `nodes` are the members of the cluster. Every other machine is killed.
pub(super) fn check(cluster: &Cluster, nodes: &[usize], more: &[&str]) -> Result<(), String> {
    let members: Vec<NodeId> = nodes.iter().map(|node| cluster.node(*node)).collect();
    let machines = (0..=cluster.job(async |_| ()).node.0).map(NodeId);
    for machine in machines.filter(|it| !members.contains(it)) {
        cluster.sim.crash(machine, CrashKind::Kill);
    }
    // Deleting a topic would remove its forgotten replicas too.
    await_none(cluster, || unowned(cluster, nodes))?;
    let asked = nodes[0];
    cluster.ask(async move |client| loop {
        let topics = client.metadata(asked).await.topics.into_iter();
        let mut names = topics.filter_map(|it| it.name).filter(|it| !it.starts_with('_'));
        let Some(name) = names.next() else { break };
        client.call(asked, &requests::delete_topic(&name, 5_000, 5), 5).await;
        client.shard.sleep(Duration::from_millis(20)).await;
    });
    let series = [&IDLE[..], more].concat();
    await_none(cluster, || {
        let used = nodes.iter().flat_map(|node| in_use(cluster, *node, &series));
        let unnamed = nodes.iter().filter_map(|node| unnamed(cluster, *node));
        used.chain(unowned(cluster, nodes)).chain(unnamed).collect()
    })
}

pub(super) fn await_none(cluster: &Cluster, held: impl Fn() -> Vec<String>) -> Result<(), String> {
    for _ in 0..TIMEOUT_SECONDS / INTERVAL.as_secs() {
        if held().is_empty() {
            return Ok(());
        }
        cluster.sim.run_for(INTERVAL);
    }
    Err(format!("HELD: after {TIMEOUT_SECONDS} s: {:.1000}", held().join("; ")))
}

/// Those of these series that are not zero.
pub(super) fn in_use(cluster: &Cluster, node: usize, series: &[&str]) -> Vec<String> {
    let metrics = cluster.ask(async move |client| client.request(node, "GET", "/metrics").await);
    for name in series.iter().filter(|name| **name != "chronik_health_problems") {
        assert!(metrics.contains(name), "node {node} has no series {name}");
    }
    let lines = metrics.lines().filter(|line| series.iter().any(|name| line.starts_with(name)));
    lines.filter(|line| !line.ends_with(" 0")).map(|it| format!("node {node}: {it}")).collect()
}

/// The directories of replicas that have files, but whose partition is not on their node, or has another one there.
pub(super) fn unowned(cluster: &Cluster, nodes: &[usize]) -> Vec<String> {
    let all = MetadataRequest::default().with_topics(None);
    let (all, asked) = (all.with_unknown_tagged_field(spares::TAG, Bytes::new()), nodes[0]);
    let topics = cluster.ask(async move |client| client.call(asked, &all, 12).await.topics);
    let mut assigned = BTreeSet::new();
    for topic in &topics {
        for it in &topic.partitions {
            let directory = PathBuf::from(format!("{}/{}", topic.topic_id, it.partition_index));
            let spare = Spare::of(it).map(|spare| spare.node);
            let replicas = it.replica_nodes.iter().map(|node| node.0).chain(spare);
            assigned.extend(replicas.map(|node| (node as usize, directory.clone())));
        }
    }
    let mut found = Vec::new();
    for node in nodes {
        let files = cluster.disks(*node).into_iter().flat_map(|disk| disk.files());
        let replicas: BTreeSet<PathBuf> = files.filter_map(|file| replica_of(&file)).collect();
        for replica in replicas {
            let partition = replica.parent().expect("it has three parts").to_owned();
            if !assigned.remove(&(*node, partition)) {
                found.push(format!("node {node} has files in topics/{}", replica.display()));
            }
        }
    }
    found
}

/// `TOPIC/PARTITION/REPLICA`, unless the file is set aside for the operator.
fn replica_of(file: &Path) -> Option<PathBuf> {
    let below = ["/data/topics", "/second/data/topics", "/second/topics"];
    let rest = below.iter().find_map(|it| file.strip_prefix(it).ok())?;
    (rest.iter().count() > 3).then(|| rest.iter().take(3).collect())
}

/// The space of files that were removed, but are still open.
fn unnamed(cluster: &Cluster, node: usize) -> Option<String> {
    let bytes = cluster.disks(node).into_iter().map(|disk| {
        // A simulated disk frees closed files at its next change of a directory.
        assert!(disk.write_file("/probe", b"") && disk.remove_file("/probe"));
        let lengths = disk.files().into_iter().filter_map(|file| disk.file_len(file));
        let named = lengths.map(|len| len.next_multiple_of(rt::BLOCK_BYTES as u64)).sum();
        (disk.space().total_bytes - disk.space().available_bytes).saturating_sub(named)
    });
    // A node has up to two data directories, and probes each through one block without a name.
    let bytes = bytes.sum::<u64>().saturating_sub(2 * rt::BLOCK_BYTES as u64);
    (bytes > 0).then(|| format!("node {node} uses {bytes} bytes beyond its files"))
}
