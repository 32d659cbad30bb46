//! What 0.4.0 is the first to store: holes that refer to kept WAL files, spare replicas, and
//! `write.caching`. The archives `level-9-*` have a cluster whose holes are not filled.

use std::path::Path;

use super::levels::wait_for_highest_level;
use super::nodes::Nodes;
use super::setup::Setup;
use super::workload::{self, create, create_with, plain, send};
use super::{contents, endings, files_below, has_holes, recorded, recording, releases, unpack};
use crate::budgets::metric;
use crate::cluster::Cluster;
use crate::kept_files::assert_holes_are_readable;
use crate::support::{eventually, run, running, Broker};

const KEPT: &str = "kept";
const BATCHES: i64 = 150;
/// The value of `spare.replica` in each topic that has two replicas.
const PAIRS: [(&str, Option<&str>); 3] =
    [("spared", None), ("wanted", Some("true")), ("unspared", Some("false"))];

#[test]
fn holes_spares_and_cached_writes_open_intact_and_go_on() {
    for release in releases().iter().filter(|release| has_holes(release)) {
        for name in endings().map(|ending| format!("level-9-{ending}")) {
            let setup = Setup::of(release);
            let mut cluster = Cluster::new();
            for node in 1..=3 {
                let directory = unpack(release, &format!("{name}-{node}"));
                // Before the start, because a node at once fills holes that are older than a day.
                assert_holes_are_readable(&directory.path().join("data"), 0);
                cluster.begin_at(node, Box::new(|_| {}), directory, &flags(&setup, node));
            }
            cluster.wait_until_ready();
            let nodes = Nodes::of_cluster(&cluster);
            let expected = recorded(release, &name);
            let found = || contents::of(&nodes, false);
            contents::assert_same(&expected, &found(), &name);
            fill_holes(&mut cluster);
            contents::assert_same(&expected, &found(), "after filling");
            write_without_a_node(&mut cluster);
        }
    }
}

/// Each node's copy is verified, not only that of the leader.
fn fill_holes(cluster: &mut Cluster) {
    workload::alter(&Nodes::of_cluster(cluster), 4, "", "wal.keep.files", "never");
    for node in 1..=3 {
        let node = cluster.node(node);
        eventually("the holes are filled", || metric(node, "chronik_kept_wal_bytes") == 0.0);
    }
    workload::alter(&Nodes::of_cluster(cluster), 4, "", "wal.keep.files", "always");
    for node in 1..=3 {
        let node = cluster.node(node);
        assert!(node.terminate().success());
        assert!(!has_links_to_wal(node));
        let checked = run(&["repair", "--data-dir", node.data_dir().to_str().unwrap()]);
        assert_eq!(checked.stdout, b"no partition needs a repair\n", "{checked:?}");
        node.restart();
    }
}

/// Every node has one of the two shown replicas of some partition, so this needs the spares.
fn write_without_a_node(cluster: &mut Cluster) {
    assert!(cluster.node(3).terminate().success());
    let nodes = Nodes(vec![cluster.port(1), cluster.port(2)]);
    for topic in ["spared", "wanted", "cached"] {
        (0..3).for_each(|partition| assert_eq!(send(&nodes, topic, partition, plain(2, 10)), 1));
    }
    assert_eq!(send(&nodes, KEPT, 0, plain(2, 10)), BATCHES);
}

pub fn record(release: &str, program: &Path, ending: &str) {
    let setup = Setup::of(release);
    let name = format!("level-9-{ending}");
    let mut cluster = Cluster::new();
    for node in 1..=3 {
        let directory = tempfile::tempdir().unwrap();
        cluster.begin_at(node, running(program), directory, &flags(&setup, node));
    }
    cluster.wait_until_ready();
    eventually("all are listed", || (1..=3).all(|node| cluster.brokers(node).len() == 3));
    wait_for_highest_level(&mut cluster);
    let nodes = Nodes::of_cluster(&cluster);
    workload::alter(&nodes, 4, "", "wal.keep.files", "always");
    workload::create(&nodes, "orders", 3, &[]);
    workload::commit(&nodes, "simple", None, 1);
    // Two partitions share the kept files, and each has sealed segments and an active one.
    create(&nodes, KEPT, 2, &[("segment.bytes", "3000000")]);
    for number in 0..BATCHES {
        (0..2).for_each(|partition| _ = send(&nodes, KEPT, partition, plain(number, 50_000)));
    }
    workload::trim(&nodes, KEPT, 7);
    for node in 1..=3 {
        eventually("a WAL file is kept", || has_links_to_wal(cluster.node(node)));
    }
    store(&nodes);
    recording::store(release, &name, &contents::of(&nodes, false));
    (1..=3).for_each(|node| recording::end(cluster.node(node), ending));
    for node in 1..=3 {
        assert!(has_links_to_wal(cluster.node(node)));
        recording::pack(release, &format!("{name}-{node}"), cluster.node(node));
    }
}

/// Creates topics with spare replicas and with write caching in a cluster.
pub fn store(nodes: &Nodes) {
    for (topic, value) in PAIRS {
        let settings = Vec::from_iter(value.map(|value| ("spare.replica", value)));
        create_with(nodes, requests::new_topic(topic, 3, 2, &settings));
    }
    create(nodes, "cached", 3, &[("write.caching", "true")]);
    for topic in PAIRS.map(|(topic, _)| topic).into_iter().chain(["cached"]) {
        (0..3).for_each(|partition| _ = send(nodes, topic, partition, plain(1, 100)));
    }
}

/// Without the flag, a node could fill holes before it has read its dynamic configuration.
fn flags(setup: &Setup, node: usize) -> Vec<&str> {
    [setup.member_flags(node), vec!["--wal-keep-files=always"]].concat()
}

fn has_links_to_wal(broker: &Broker) -> bool {
    let files = files_below(&broker.data_dir().join("topics"));
    files.iter().any(|file| file.extension().is_some_and(|extension| extension == "kept"))
}
