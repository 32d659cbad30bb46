//! What 0.5.0 is the first to store: a grant, maintenance mode, cordons and the balancer's state.
//!
//! In the archives `level-10-*`, node 2 has stopped with a grant and in maintenance mode, while the
//! balancer was moving a replica to it. Both last for as long as that node is down, whatever the
//! date. Node 3 is cordoned, and so is the second data directory of node 1.

use std::path::Path;

use serde_json::{json, Value};
use tempfile::TempDir;

use super::levels::{cluster_command, wait_for_highest_level};
use super::nodes::Nodes;
use super::setup::Setup;
use super::workload::{self, alter, create, create_with, plain, send};
use super::{contents, endings, files_below, has_grants, recorded, recording, releases, unpack};
use crate::cluster::growing::json;
use crate::cluster::Cluster;
use crate::support::{eventually, running, Host};

/// Both topics begin on node 1. A user has placed the second there, so the balancer leaves it alone.
const MOVED: &str = "moved";
const PINNED: &str = "pinned";
const PARTITIONS: i32 = 4;
const BATCHES: i64 = 8;
const CORDONED: &str = "cordoned.log.dirs";
const THROTTLE: &str = "auto.balance.bytes.per.second";
/// The metadata has the path of a cordoned directory, which must not depend on where it is unpacked.
const SECOND: &str = "/proc/self/cwd/second";

#[test]
fn a_grant_cordons_and_a_reassignment_of_the_balancer_open_intact_and_go_on() {
    for release in releases().iter().filter(|release| has_grants(release)) {
        for name in endings().map(|ending| format!("level-10-{ending}")) {
            let setup = Setup::of(release);
            let mut cluster = Cluster::new();
            let open = |cluster: &mut Cluster, node| {
                let directory = unpack(release, &format!("{name}-{node}"));
                begin(cluster, node, Box::new(|_| {}), directory, &setup);
            };
            [1, 3].into_iter().for_each(|node| open(&mut cluster, node));
            cluster.wait_for(&[1, 3]);
            let nodes = Nodes(vec![cluster.port(1), cluster.port(3)]);
            contents::assert_same(&recorded(release, &name), &describe(&nodes), &name);
            assert_eq!(marked_nodes(&nodes), json!([[2], [2], [3]]));
            open(&mut cluster, 2);
            cluster.wait_for(&[2]);
            finish_reassignment(&cluster);
            eventually("the grant ends", || marked_nodes(&nodes) == json!([[], [2], [3]]));
            eventually("node 2 is resumed", || {
                cluster_command(&nodes.address(), &["resume", "2"]).0
            });
            assert_pinned_topic_stays(&nodes);
            assert_cordoned_directory_stays_empty(&mut cluster);
        }
    }
}

fn finish_reassignment(cluster: &Cluster) {
    let nodes = Nodes::of_cluster(cluster);
    let partition = running_reassignments(&nodes)[0]["partition"].as_i64().unwrap() as i32;
    // The reassignment continues, and no other begins.
    alter(&nodes, 4, "", "auto.balance.enable", "false");
    alter(&nodes, 4, "", THROTTLE, "1000000000");
    eventually("the replica has moved", || {
        cluster.partitions(1, MOVED)[partition as usize].replicas == [2]
    });
    assert_eq!(contents::read(&nodes, MOVED, partition, 0, BATCHES).0.len() as i64, BATCHES);
    assert_eq!(send(&nodes, MOVED, partition, plain(1, 10)), BATCHES);
}

/// The other partitions of [`MOVED`] are too few to even out the replicas of nodes 1 and 2.
fn assert_pinned_topic_stays(nodes: &Nodes) {
    let mut plan = Value::Null;
    eventually("the balancer has a plan", || {
        let (_, said) =
            cluster_command(&nodes.address(), &["balancer", "--dry-run", "--output=json"]);
        plan = said.parse().unwrap_or_default();
        plan["state"] == "moving"
    });
    let is_reassigned =
        |topic| plan["moves"].as_array().unwrap().iter().any(|it| it["topic"] == topic);
    assert!(is_reassigned(MOVED) && !is_reassigned(PINNED), "{plan}");
}

fn assert_cordoned_directory_stays_empty(cluster: &mut Cluster) {
    let nodes = Nodes::of_cluster(cluster);
    create_with(&nodes, requests::placed_topic("new", PARTITIONS, &[1]));
    (0..PARTITIONS).for_each(|partition| _ = send(&nodes, "new", partition, plain(1, 200_000)));
    assert!(cluster.node(1).terminate().success());
    let found = files_below(&cluster.node(1).data_dir().with_file_name("second").join("topics"));
    assert!(found.is_empty(), "{found:?}");
}

pub fn record(release: &str, program: &Path, ending: &str) {
    let setup = Setup::of(release);
    let name = format!("level-10-{ending}");
    let mut cluster = Cluster::new();
    for node in 1..=3 {
        let directory = tempfile::tempdir().unwrap();
        if node == 1 {
            std::fs::create_dir(directory.path().join("second")).unwrap();
        }
        begin(&mut cluster, node, running(program), directory, &setup);
    }
    cluster.wait_until_ready();
    eventually("all are listed", || (1..=3).all(|node| cluster.brokers(node).len() == 3));
    wait_for_highest_level(&mut cluster);
    let nodes = Nodes::of_cluster(&cluster);
    store_imbalance(&nodes);
    alter(&nodes, 4, "", THROTTLE, "1024");
    alter(&nodes, 4, "", "auto.balance.enable", "true");
    eventually("a move has begun", || !running_reassignments(&nodes).is_empty());
    eventually("node 2 may stop", || {
        cluster_command(&nodes.address(), &["allow-stop", "2", "--maintenance"]).0
    });
    recording::end(cluster.node(2), ending);
    let nodes = Nodes(vec![cluster.port(1), cluster.port(3)]);
    // One cluster keeps these commands in its log, and the other their results in a snapshot.
    if ending == "stopped" {
        workload::snapshot_metadata(&nodes);
    }
    assert_eq!(marked_nodes(&nodes), json!([[2], [2], [3]]));
    assert_eq!(running_reassignments(&nodes)[0]["to"], json!([2]));
    recording::store(release, &name, &describe(&nodes));
    [1, 3].into_iter().for_each(|node| recording::end(cluster.node(node), ending));
    (1..=3)
        .for_each(|node| recording::pack(release, &format!("{name}-{node}"), cluster.node(node)));
}

/// Puts two topics on node 1, and leaves only node 2 to take their replicas.
fn store_imbalance(nodes: &Nodes) {
    let cordon = |node: usize, list| {
        alter(&Nodes(vec![nodes.0[node - 1]]), 4, &node.to_string(), CORDONED, list)
    };
    let wait_for_cordons = |expected: Value| {
        let knows = |port: &u16| marked_nodes(&Nodes(vec![*port]))[2] == expected;
        eventually("all know the cordons", || nodes.0.iter().all(knows));
    };
    cordon(1, SECOND);
    create(nodes, "orders", 3, &[]);
    create(nodes, "idle", 1, &[]);
    workload::commit(nodes, "simple", None, 1);
    cordon(2, "*");
    cordon(3, "*");
    wait_for_cordons(json!([2, 3]));
    create_with(nodes, requests::new_topic(MOVED, PARTITIONS, 1, &[]));
    create_with(nodes, requests::placed_topic(PINNED, 3 * PARTITIONS, &[1]));
    for partition in 0..PARTITIONS {
        (0..BATCHES).for_each(|number| _ = send(nodes, MOVED, partition, plain(number, 100_000)));
    }
    cordon(2, "");
    wait_for_cordons(json!([3]));
}

/// Starts a node in its directory, so that it finds [`SECOND`].
fn begin(cluster: &mut Cluster, node: usize, host: Host, dir: TempDir, setup: &Setup) {
    let directory = dir.path().to_owned();
    let host: Host = Box::new(move |command| {
        host(command);
        command.current_dir(&directory);
    });
    let mut flags = setup.flags(node);
    if node == 1 {
        flags.extend(["--more-data-dirs", SECOND]);
    }
    flags.push("--raft-trusted-network=true");
    cluster.begin_at(node, host, dir, &flags);
}

fn describe(nodes: &Nodes) -> String {
    let mut text = contents::of(nodes, false);
    for found in running_reassignments(nodes) {
        let [topic, partition, from, to] =
            ["topic", "partition", "from", "to"].map(|it| &found[it]);
        text += &format!("move {topic} {partition} {from} {to}\n");
    }
    text
}

fn running_reassignments(nodes: &Nodes) -> Vec<Value> {
    json(nodes.0[0], "/cluster/balancer")["moves"].as_array().cloned().unwrap_or_default()
}

/// The nodes with a grant, those in maintenance mode, and the cordoned ones.
fn marked_nodes(nodes: &Nodes) -> Value {
    let status = json(nodes.0[0], "/cluster/status");
    let marked = |mark: &str| {
        let all = status["nodes"].as_array().into_iter().flatten();
        Value::from_iter(all.filter(|node| node[mark] == true).map(|node| node["id"].clone()))
    };
    Value::from_iter(["allowed_to_stop", "maintenance", "cordoned"].map(marked))
}
