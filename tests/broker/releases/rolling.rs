//! A cluster of an earlier release is upgraded node by node under load, for `tests/releases/upgrade`.
//!
//! All nodes then go back to the release, and forward again. If this build has a higher format level,
//! the raise must wait for all nodes. At the end, the newest release that lacks the level is refused.
//! A release before the last two is refused as a peer, so all its nodes must stop.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use shards::metadata::FORMAT_LEVEL;

use super::levels::{cluster_command, is_at, wait_for_highest_level};
use super::links::Source;
use super::nodes::Nodes;
use super::recording::given;
use super::setup::Setup;
use super::{contents, files_below, history, level_9};
use super::{queues, schemas, workload};
use crate::cluster::{judge, tell, Cluster, TOPIC};
use crate::load::Load;
use crate::support::{eventually, running, Broker, Host};

const PARTITIONS: usize = 6;

#[test]
#[ignore = "tests/releases/upgrade runs it"]
fn a_cluster_of_the_release_is_upgraded() {
    let (release, program) = given();
    let (setup, mut cluster) = (Setup::of(&release), Cluster::new());
    for node in 1..=3 {
        cluster.begin_at(node, running(&program), tempfile::tempdir().unwrap(), &setup.flags(node));
    }
    cluster.wait_until_ready();
    eventually("all are listed", || (1..=3).all(|node| cluster.brokers(node).len() == 3));
    let level = wait_for_highest_level(&mut cluster);
    match history::runs_beside(&release) {
        true => roll(cluster, &setup, &program, level < FORMAT_LEVEL),
        false => stop_all(cluster, &program, level),
    }
}

fn new() -> Host {
    Box::new(|_| {})
}

/// An operator tries node by node, goes back, and then stops all nodes. The clients keep running.
fn stop_all(mut cluster: Cluster, program: &Path, level: u16) {
    cluster.create_topic(TOPIC, PARTITIONS);
    let load = Load::start_slow(&cluster.addresses(), TOPIC);
    load.wait_for_group();
    let first = cluster.node(1);
    assert!(first.terminate().success());
    first.move_to(new());
    first.begin_again();
    first.wait_for_line("upgrade all nodes to 0.7.0 first, one at a time, or stop all nodes");
    load.wait_for_acknowledged(500);
    assert!(first.terminate().success());
    first.move_to(running(program));
    first.restart();
    load.wait_for_acknowledged(500);
    for node in 1..=3 {
        assert!(cluster.node(node).terminate().success());
        cluster.node(node).move_to(new());
    }
    cluster.begin(&[1, 2, 3]);
    cluster.wait_until_ready();
    load.wait_for_acknowledged(500);
    judge(&cluster, load);
    assert!((1..=3).all(|node| is_at(cluster.node(node), level)));
}

fn roll(mut cluster: Cluster, setup: &Setup, program: &Path, has_new_level: bool) {
    let old = || running(program);
    let source = Source::create(old());
    let nodes = Nodes::of_cluster(&cluster);
    workload::begin(&nodes);
    cluster.create_topic(TOPIC, PARTITIONS);
    let load = Load::start_slow(&cluster.addresses(), TOPIC);
    load.wait_for_group();
    let first = cluster.address(1);
    let silence = longest_silence(&load, || {
        replace(&mut cluster, &load, 1, new());
        let (is_done, said) = cluster_command(&first, &["upgrade"]);
        match has_new_level {
            true => assert!(!is_done && said.contains("node 2 runs version"), "{said}"),
            false => assert!(is_done && said.contains("already"), "{said}"),
        }
        replace(&mut cluster, &load, 2, new());
        // The old release must read what the new one writes and sends.
        workload::later_features(&nodes);
        workload::leader_racks(&nodes);
        workload::level_8(setup, &nodes, &source);
        replace(&mut cluster, &load, 3, new());
        level_9::store(&nodes);
        workload::alter(&nodes, 4, "", "wal.keep.files", "always");
        workload::end(&nodes);
        (1..=3).for_each(|node| replace(&mut cluster, &load, node, old()));
        (1..=3).for_each(|node| replace(&mut cluster, &load, node, new()));
        eventually("it is raised", || cluster_command(&first, &["upgrade"]).0);
        load.wait_for_acknowledged(500);
    });
    tell(&format!("the longest silence of a partition was {silence:?}"));
    judge(&cluster, load);
    let allowed = std::env::var("CHRONIK_SILENCE_SECONDS").map_or(1, |it| it.parse().unwrap());
    assert!(silence <= Duration::from_secs(allowed));
    let before = contents::all(setup, &nodes);
    eventually("all have the level", || {
        (1..=3).all(|node| is_at(cluster.node(node), FORMAT_LEVEL))
    });
    let node = cluster.node(3);
    node.terminate();
    assert_refused_by_older_release(node);
    node.move_to(if has_new_level { new() } else { old() });
    node.restart();
    contents::assert_same(&before, &contents::all(setup, &nodes), "after the start of the release");
    queues::go_on(&nodes);
    schemas::go_on(setup);
}

/// The release says why it does not start, and changes no file.
fn assert_refused_by_older_release(node: &mut Broker) {
    let build = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases/build");
    let built =
        Command::new(build).arg(history::newest_below(FORMAT_LEVEL).commit).output().unwrap();
    assert!(built.status.success(), "{built:?}");
    let data = node.data_dir();
    let checksums = || {
        let files = files_below(&data).into_iter().filter(|file| !file.ends_with("lock"));
        BTreeMap::from_iter(
            files.map(|file| (file.clone(), crc32c::crc32c(&std::fs::read(file).unwrap()))),
        )
    };
    let before = checksums();
    node.move_to(running(Path::new(String::from_utf8(built.stdout).unwrap().trim())));
    assert_eq!(node.try_restart().and_then(|ended| ended.code()), Some(4));
    node.wait_for_line("written by a newer version of Chronik");
    assert_eq!(checksums(), before);
}

/// Restarts a node with another binary, as the manual says.
fn replace(cluster: &mut Cluster, load: &Load, node: usize, host: Host) {
    let is_in_sync =
        |asked| cluster_command(&cluster.address(asked), &["status"]).1.contains("are in sync");
    eventually("all replicas are in sync", || (1..=3).all(is_in_sync));
    load.wait_for_acknowledged(2000);
    tell(&format!("node {node} gets the other release"));
    let node = cluster.node(node);
    assert!(node.terminate().success());
    node.move_to(host);
    node.restart();
}

/// The longest time for which some partition gets no acknowledgement while `work` runs.
fn longest_silence(load: &Load, work: impl FnOnce()) -> Duration {
    struct Ends<'a>(&'a AtomicBool);
    impl Drop for Ends<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }
    eventually("all partitions have records", || load.acknowledged_ends().len() == PARTITIONS);
    let has_ended = AtomicBool::new(false);
    let watch = || {
        let (mut seen, mut longest) = (BTreeMap::new(), Duration::ZERO);
        while !has_ended.load(Ordering::Relaxed) {
            for (partition, end) in load.acknowledged_ends() {
                let (known, since) = seen.entry(partition).or_insert((end, Instant::now()));
                longest = longest.max(since.elapsed());
                if *known != end {
                    (*known, *since) = (end, Instant::now());
                }
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        longest
    };
    std::thread::scope(|scope| {
        let watcher = scope.spawn(watch);
        let ends = Ends(&has_ended);
        work();
        drop(ends);
        watcher.join().unwrap()
    })
}
