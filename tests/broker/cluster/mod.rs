//! Clusters of three real processes on this machine, with faults under load.
//!
//! A producer and a group of consumers (`load`) are judged as with a single broker: nothing that was
//! acknowledged is lost, doubled or out of order. Then every replica must have the same batches.
//! `cargo test` only kills one leader. `tests/broker/cluster/run.sh` runs everything else that a cluster must survive.

mod backup;
mod dead_nodes;
mod disk;
mod groups;
pub mod growing;
mod health;
mod links;
mod nodes;
mod operator;
mod pinned;
mod replicas;
mod stops;
mod verifiable;
mod write_caching;

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::load::Load;
use crate::support::{eventually, run};
pub use nodes::Cluster;
use nodes::Partition;
use verifiable::VerifiableProducer;

pub const TOPIC: &str = "faults";
/// How long a node that was replaced stays away.
const ABSENCE: Duration = Duration::from_secs(3);

/// Says on the terminal what happens, and when.
pub fn tell(what: &str) {
    static BEGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    eprintln!("{:6.1} s: {what}", BEGIN.elapsed().as_secs_f64());
}

/// Every replica has, byte for byte, what was acknowledged.
fn assert_equal_replicas(cluster: &Cluster, topic: &str, ends: &BTreeMap<i32, i64>) {
    for (partition, end) in ends {
        let first = replicas::read(cluster.port(1), topic, *partition, *end);
        for node in 2..=3 {
            let same = replicas::read(cluster.port(node), topic, *partition, *end) == first;
            assert!(same, "{topic}/{partition} differs on nodes 1 and {node}");
        }
    }
}

/// Reports producers that have raised their epoch, which is one cause of doubled records.
/// librdkafka raises it after OUT_OF_ORDER_SEQUENCE_NUMBER. The broker then cannot detect retries.
fn tell_raised_epochs(cluster: &Cluster, topic: &str, ends: &BTreeMap<i32, i64>) {
    for (partition, end) in ends {
        let records = replicas::read(cluster.port(1), topic, *partition, *end);
        if let Some(offset) = replicas::first_with_raised_epoch(records) {
            tell(&format!("a producer has a raised epoch from {partition}/{offset} on"));
        }
    }
}

#[test]
fn three_processes_are_one_cluster_and_place_topics_as_kafka_does() {
    let mut cluster = Cluster::start();
    for asked in 1..=3 {
        // Scripts wait for these lines.
        let node = cluster.node(asked);
        node.wait_for_line(&format!("Successfully registered broker {asked} in Raft metadata"));
        node.wait_for_line(&format!("Bootstrap complete for node {asked}"));
        eventually("a node lists all", || cluster.brokers(asked) == [1, 2, 3].into());
    }
    let formed_line = "Bootstrapped __meta partition with cluster [";
    assert!((1..=3).any(|node| cluster.node(node).log().contains(formed_line)));
    let created = run(&["topic", "create", "new", "--bootstrap-server", &cluster.addresses()]);
    assert_eq!(
        String::from_utf8_lossy(&created.stdout),
        "topic new created: 3 partitions, 3 replicas\n"
    );
    let expected = [[1, 2, 3], [2, 3, 1], [3, 1, 2]].map(|replicas| Partition {
        leader: replicas[0],
        replicas: replicas.to_vec(),
        in_sync: replicas.to_vec(),
    });
    // Whoever led meanwhile, because a node had to wait for its turn: the first replica gets its partition back.
    let is_led_by_first = |it: &Partition| it.leader == it.replicas[0];
    for asked in [2, 1, 3] {
        let is_complete = |it: &Partition| it.in_sync.len() == 3 && is_led_by_first(it);
        assert_eq!(cluster.wait_for_partitions(asked, "new", is_complete), expected);
    }
    // A replica that is late for a moment does not take over: then operators try again.
    let addresses = cluster.addresses();
    let operate = |arguments: &[&str], expected: &str| {
        let arguments = [&["cluster"], arguments, &["-b", &addresses]].concat();
        eventually(&arguments.join(" "), || {
            let done = run(&arguments);
            let text = String::from_utf8_lossy(&done.stdout).into_owned();
            done.status.success() && text.contains(expected)
        });
    };
    operate(&["transfer-leader", "--from", "2"], "");
    cluster.wait_for_partitions(3, "new", |partition| [1, 3].contains(&partition.leader));
    operate(&["rebalance"], "");
    cluster.wait_for_partitions(3, "new", is_led_by_first);
    operate(&["status"], "3 of 3 nodes up");
}

#[test]
fn nothing_acknowledged_is_lost_with_a_leader() {
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 12);
    let load = Load::start_slow(&cluster.addresses(), TOPIC);
    load.wait_for_group();
    kill_leader(&mut cluster, &load, 1);
    judge(&cluster, load);
}

/// So many leaders are killed as `CHRONIK_CLUSTER_ROUNDS` says, and then everything else happens that a cluster must
/// survive.
#[test]
#[ignore = "it takes a minute or two: run tests/broker/cluster/run.sh"]
fn nothing_acknowledged_is_lost_under_any_fault() {
    let rounds = std::env::var("CHRONIK_CLUSTER_ROUNDS").ok().and_then(|text| text.parse().ok());
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 12);
    let load = Load::start_slow(&cluster.addresses(), TOPIC);
    let other = VerifiableProducer::start(&cluster, "verified");
    load.wait_for_group();
    for round in 0..rounds.unwrap_or(3) {
        kill_leader(&mut cluster, &load, 1 + round % 3);
    }
    pause_leader(&mut cluster, &load);
    isolate_leader(&mut cluster, &load);
    block_one_link(&cluster, &load);
    restart_in_turn(&mut cluster, &load);
    kill_all(&mut cluster, &load);
    judge(&cluster, load);
    other.assert_sound();
}

/// Ends the load. What was acknowledged is there, and the same on every replica.
pub fn judge(cluster: &Cluster, load: Load) {
    load.wait_for_acknowledged(500);
    cluster.wait_until_in_sync(TOPIC);
    tell("all replicas are in sync; the load ends");
    let outcome = load.finish();
    tell_raised_epochs(cluster, TOPIC, &outcome.ends);
    outcome.assert_sound();
    assert_equal_replicas(cluster, TOPIC, &outcome.ends);
    tell("the replicas are equal");
}

/// SIGKILL of the node that leads most, as `asked` shows it.
fn kill_leader(cluster: &mut Cluster, load: &Load, asked: usize) {
    cluster.wait_until_in_sync(TOPIC);
    let dead = cluster.busiest(asked, TOPIC);
    load.wait_for_acknowledged(500);
    tell(&format!("node {dead} is killed"));
    cluster.node(dead).kill();
    wait_for_others(cluster, dead);
    load.wait_for_acknowledged(500);
    cluster.node(dead).restart();
}

/// Waits until other nodes lead all partitions, while one node is away.
fn wait_for_others(cluster: &Cluster, away: usize) {
    let replaced = |it: &Partition| it.leader > 0 && it.leader != away as i32;
    cluster.wait_for_partitions(away % 3 + 1, TOPIC, replaced);
    tell(&format!("others lead the partitions of node {away}"));
}

/// SIGSTOP for longer than an election takes: the old leader does not know that it was replaced.
fn pause_leader(cluster: &mut Cluster, load: &Load) {
    cluster.wait_until_in_sync(TOPIC);
    let paused = cluster.busiest(1, TOPIC);
    tell(&format!("node {paused} is paused"));
    cluster.node(paused).signal(Signal::STOP);
    wait_for_others(cluster, paused);
    thread::sleep(ABSENCE);
    cluster.node(paused).signal(Signal::CONT);
    load.wait_for_acknowledged(500);
}

/// The others elect new leaders, and the node must not serve what it took meanwhile.
fn isolate_leader(cluster: &mut Cluster, load: &Load) {
    cluster.wait_until_in_sync(TOPIC);
    let isolated = cluster.busiest(1, TOPIC);
    tell(&format!("node {isolated} is cut off"));
    cluster.links.isolate(isolated);
    wait_for_others(cluster, isolated);
    thread::sleep(ABSENCE);
    load.wait_for_acknowledged(500);
    cluster.links.heal();
    load.wait_for_acknowledged(500);
}

/// Two nodes do not reach each other. Each is still a majority with the third, so records are acknowledged.
fn block_one_link(cluster: &Cluster, load: &Load) {
    cluster.wait_until_in_sync(TOPIC);
    tell("the link between nodes 1 and 2 is cut");
    cluster.links.block(1, 2);
    thread::sleep(ABSENCE);
    cluster.wait_for_partitions(3, TOPIC, |it| {
        it.leader > 0 && it.in_sync.len() == 2 || it.leader == 3
    });
    load.wait_for_acknowledged(500);
    cluster.links.heal();
    load.wait_for_acknowledged(500);
}

/// An upgrade: every node stops in order and starts again, one after the other.
fn restart_in_turn(cluster: &mut Cluster, load: &Load) {
    for node in 1..=3 {
        cluster.wait_until_in_sync(TOPIC);
        load.wait_for_acknowledged(500);
        tell(&format!("node {node} is restarted"));
        assert_eq!(cluster.node(node).terminate().code(), Some(0));
        cluster.node(node).restart();
    }
}

/// All nodes are killed, and two of them go on before the third is back.
fn kill_all(cluster: &mut Cluster, load: &Load) {
    load.wait_for_acknowledged(1000);
    tell("all nodes are killed");
    for node in 1..=3 {
        cluster.node(node).kill();
    }
    cluster.begin(&[3, 2]);
    cluster.wait_for(&[2, 3]);
    load.wait_for_acknowledged(1000);
    cluster.node(1).restart();
}
