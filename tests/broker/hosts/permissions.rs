//! Files that the broker may not access, as after a command that root has run on its data directory.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use super::run_on;
use crate::budgets::{fetch_from, metric, produce_to, start};
use crate::cluster::Cluster;
use crate::support::confined::obey_permissions;
use crate::support::eventually;
use crate::support::http::get;
use crate::support::wire::Wire;

/// The files below a directory whose names end like this, in order.
fn files(directory: &Path, ending: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let below = |path: PathBuf| if path.is_dir() { files(&path, ending) } else { vec![path] };
    let mut all = Vec::from_iter(paths.flat_map(below));
    all.retain(|path| path.to_str().unwrap().ends_with(ending));
    all.sort();
    all
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// Returns the words by which a message names the path and its owner.
fn deny(path: &Path) -> [String; 2] {
    set_mode(path, 0);
    [format!("{} has owner", path.display()), format!("uid {}", path.metadata().unwrap().uid())]
}

#[track_caller]
fn assert_names(text: &str, words: &[String; 2]) {
    assert!(words.iter().all(|it| text.contains(it)), "{words:?} are not in: {text}");
}

/// A closed segment is opened when it is read, and its directory at the start.
#[test]
fn a_replica_is_not_replaced_and_another_one_leads() {
    let mut cluster = Cluster::new();
    for node in 1..=3 {
        let flags = ["--log-segment-bytes", "1MiB"];
        cluster.begin_at(node, Box::new(obey_permissions), tempfile::tempdir().unwrap(), &flags);
    }
    cluster.wait_until_ready();
    cluster.create_topic("orders", 1);
    cluster.wait_for_partitions(1, "orders", |it| it.leader == it.replicas[0]);
    let node = cluster.partitions(1, "orders")[0].leader as usize;
    (0..3).for_each(|_| produce_to(&mut Wire::connect(cluster.port(node)), 1, 700_000));
    let (port, data) = (cluster.port(node), cluster.node(node).data_dir());
    for depth in [0, 1] {
        assert!(cluster.node(node).terminate().success());
        let segments = files(&data.join("topics"), ".log");
        let path = segments[0].ancestors().nth(depth).unwrap();
        let words = deny(path);
        cluster.node(node).restart();
        eventually("the node reports the file", || {
            fetch_from(&mut Wire::connect(port), 1, 1 << 20, 1 << 20);
            get(port, "/health").body.contains(&words[0])
        });
        cluster.wait_for_partitions(node, "orders", |it| it.leader > 0 && it.leader != node as i32);
        // Re-replication looks for work every two seconds.
        std::thread::sleep(std::time::Duration::from_secs(6));
        let log = cluster.node(node).log();
        assert_names(&log, &words);
        assert!(!log.contains("filled again") && !data.join("damaged").exists(), "{log}");
        set_mode(path, 0o700);
    }
}

#[test]
fn a_node_stops_at_its_metadata_and_does_not_rebuild_them() {
    let mut cluster = Cluster::new();
    let host = |it: &mut Command| obey_permissions(it.env("CHRONIK_RAFT_SNAPSHOT_THRESHOLD", "1"));
    cluster.begin_at(1, Box::new(host), tempfile::tempdir().unwrap(), &[]);
    cluster.begin(&[2, 3]);
    cluster.wait_until_ready();
    cluster.create_topic("orders", 1);
    let node = cluster.node(1);
    assert!(node.terminate().success());
    let snapshots = node.data_dir().join("meta");
    let words = deny(&snapshots);
    assert_eq!(node.try_restart().and_then(|it| it.code()), Some(4));
    node.wait_for_line("chown");
    assert_names(&node.log(), &words);
    set_mode(&snapshots, 0o700);
    node.restart();
}

#[test]
fn a_directory_does_not_go_offline() {
    let disk = tempfile::tempdir().unwrap();
    let arguments = ["--shards", "1", "--more-data-dirs", disk.path().to_str().unwrap()];
    let (mut broker, _) = start(&arguments, 4);
    broker.kill();
    broker.move_to(Box::new(obey_permissions));
    broker.restart();
    let topics = disk.path().join("topics");
    set_mode(&topics, 0o500);
    produce_to(&mut Wire::connect(broker.port()), 4, 20_000);
    broker.wait_for_line("hint: ");
    assert!(broker.log().contains(&format!("{} has owner", topics.display())));
    assert!(!broker.wait_for_end().success() && !broker.log().contains("restarts without"));
    set_mode(&topics, 0o700);
    broker.restart();
    let sizes = fetch_from(&mut Wire::connect(broker.port()), 4, 1 << 20, 1 << 20);
    assert!(sizes.iter().all(|bytes| *bytes > 20_000), "{sizes:?}");
}

/// Only its segment has a large batch, and no checkpoint names that segment yet.
#[test]
fn an_offline_repair_gives_up_no_record() {
    let (mut broker, mut wire) = start(&["--shards", "1"], 1);
    let data = broker.data_dir();
    (0..4).for_each(|_| produce_to(&mut wire, 1, 300_000));
    eventually("a batch bypasses the WAL", || {
        produce_to(&mut wire, 1, 300_000);
        metric(&broker, "chronik_staged_bytes_total") > 0.0
    });
    produce_to(&mut wire, 1, 300_000);
    broker.kill();
    let segment = files(&data.join("topics"), ".log").pop().unwrap();
    let words = deny(&segment);
    let repair = ["repair", "--yes", "--data-dir", data.to_str().unwrap()];
    let (code, said) = run_on(obey_permissions, &repair);
    assert_ne!(code, Some(0), "{said}");
    assert_names(&said, &words);
    set_mode(&segment, 0o600);
    broker.restart();
    assert!(fetch_from(&mut Wire::connect(broker.port()), 1, 2 << 20, 2 << 20)[0] > 1_200_000);
}
