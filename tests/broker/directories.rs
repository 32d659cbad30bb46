//! A node with several data directories.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;

use crate::budgets::{fetch_from, produce_to, start};
use crate::repair::files;
use crate::support::http::get;
use crate::support::wire::Wire;
use crate::support::{eventually, run, Broker};

const PARTITIONS: i32 = 9;

struct Node {
    broker: Broker,
    disks: tempfile::TempDir,
}

impl Node {
    /// A stopped node that began with one directory and now has three. Each partition has two records.
    fn stopped() -> Node {
        let (mut broker, mut wire) = start(&["--shards", "2"], PARTITIONS);
        // These stay in the write-ahead log.
        produce_to(&mut wire, PARTITIONS, 100);
        broker.kill();
        let mut node = Node { broker, disks: tempfile::tempdir().unwrap() };
        ["a", "b", "d"].iter().for_each(|name| fs::create_dir(node.disk(name)).unwrap());
        node.broker.restart_with(&["--shards", "2", "--more-data-dirs", &node.more(&["a", "b"])]);
        produce_to(&mut Wire::connect(node.broker.port()), PARTITIONS, 20_000);
        assert!(node.broker.terminate().success());
        node
    }

    fn disk(&self, name: &str) -> PathBuf {
        self.disks.path().join(name)
    }

    fn more(&self, names: &[&str]) -> String {
        let paths: Vec<_> =
            names.iter().map(|name| self.disk(name).display().to_string()).collect();
        paths.join(",")
    }

    /// The exit code and the text of a command on the stopped node.
    fn run(&self, command: &str, names: &[&str]) -> (Option<i32>, String) {
        let (data, more) = (self.broker.data_dir(), self.more(names));
        let mut words: Vec<&str> = command.split(' ').collect();
        words.extend(["--data-dir", data.to_str().unwrap()]);
        words.extend(["--more-data-dirs", &more].iter().filter(|_| !names.is_empty()));
        let output = run(&words);
        (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }

    /// Starts it, and returns how many partitions each directory has.
    fn serves_all(&mut self, names: &[&str], shards: &str) -> Vec<usize> {
        self.broker.restart_with(&["--shards", shards, "--more-data-dirs", &self.more(names)]);
        let mut wire = Wire::connect(self.broker.port());
        let sizes = fetch_from(&mut wire, PARTITIONS, 1 << 20, 50 << 20);
        assert!(sizes.iter().all(|bytes| *bytes > 20_200), "{sizes:?}");
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = wire.request(4, &request);
        self.broker.kill();
        response
            .results
            .iter()
            .map(|it| it.topics.iter().map(|it| it.partitions.len()).sum())
            .collect()
    }
}

fn first_in(directory: &Path) -> PathBuf {
    fs::read_dir(directory).unwrap().next().unwrap().unwrap().path()
}

#[test]
fn logs_and_partitions_are_spread_and_found_again_under_other_paths() {
    let mut node = Node::stopped();
    assert!(node.broker.data_dir().join("wal/2/0").is_dir() && node.disk("a/wal/2/1").is_dir());
    assert_eq!(node.serves_all(&["a", "b"], "2"), [3, 3, 3]);
    fs::rename(node.disk("a"), node.disk("c")).unwrap();
    let partition = first_in(&first_in(&node.disk("c/topics")));
    let moved = first_in(&node.disk("b/topics")).join(partition.file_name().unwrap());
    fs::rename(partition, moved).unwrap();
    assert_eq!(node.serves_all(&["b", "c"], "3"), [3, 4, 2]);
    assert_eq!(node.serves_all(&["c", "b", "d"], "1"), [3, 2, 4, 0]);
}

#[test]
fn new_partitions_join_their_wal_so_that_all_can_keep_its_files() {
    let disks = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [a, b] = disks.each_ref().map(|disk| disk.path().to_owned());
    let (listed, reordered) =
        (format!("{},{}", a.display(), b.display()), format!("{},{}", b.display(), a.display()));
    let flags = |more| ["--shards", "3", "--more-data-dirs", more, "--wal-keep-files", "always"];
    let (mut broker, _) = start(&flags(&listed), 12);
    broker.kill();
    // The WALs stay where they are.
    broker.restart_with(&flags(&reordered));
    produce_to(&mut Wire::connect(broker.port()), 12, 20_000);
    for (shard, directory) in [broker.data_dir(), a, b].into_iter().enumerate() {
        let links = || files(&directory.join("topics"), ".kept");
        eventually("four partitions have a hole", || links().len() == 4);
        let inode = |path: &PathBuf| fs::metadata(path).unwrap().ino();
        let mut wal = files(&directory.join("wal"), ".kept.wal");
        wal.retain(|file| file.parent().unwrap().ends_with(shard.to_string()));
        assert!(links().iter().all(|link| wal.iter().any(|file| inode(file) == inode(link))));
    }
}

#[test]
fn replicas_move_to_another_directory_while_the_broker_runs() {
    let mut node = Node::stopped();
    node.broker.restart_with(&["--shards", "2", "--more-data-dirs", &node.more(&["a", "b"])]);
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(crate::hostile::name("orders"))
        .with_partitions((0..PARTITIONS).collect());
    let path = StrBytes::from_string(node.more(&["b"]));
    let dir = AlterReplicaLogDir::default().with_path(path).with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    let response = Wire::connect(node.broker.port()).request(2, &request);
    assert!(response.results[0].partitions.iter().all(|it| it.error_code == 0), "{response:?}");
    for source in [node.broker.data_dir(), node.disk("a")] {
        let topic = first_in(&source.join("topics"));
        eventually("the source is empty", || fs::read_dir(&topic).unwrap().next().is_none());
    }
    node.broker.kill();
    assert_eq!(node.serves_all(&["a", "b"], "2"), [0, 0, 9]);
}

#[test]
fn nothing_runs_without_one_of_the_directories_or_with_that_of_another_node() {
    let (mut node, other) = (Node::stopped(), Node::stopped());
    fs::create_dir(node.disk("unmounted")).unwrap();
    fs::rename(other.disk("b"), node.disk("foreign")).unwrap();
    let cases: [(&[&str], i32, &str); 7] = [
        (&["a", "b", "typo"], 4, "there is no "),
        (&["a", "b", "a/topics"], 2, "lie in each other"),
        (&[], 4, "number 1 of the further ones is missing"),
        (&["a"], 4, "number 2 of the further ones is missing"),
        (&["a", "unmounted"], 4, "number 2 of the further ones is missing"),
        (&["a", "b", "foreign"], 4, "does not belong to the node"),
        (&["a", "b", "a/."], 2, "are the same directory"),
    ];
    for command in ["standalone --bind-addr 127.0.0.1 --kafka-port 0", "repair --yes", "inspect"] {
        for (names, code, reason) in cases {
            let (exit, text) = node.run(command, names);
            assert!(
                exit == Some(code) && text.contains(reason),
                "{command} {names:?}: {exit:?} {text}"
            );
        }
    }
    // The first disk is not mounted.
    let (data, away) = (node.broker.data_dir(), node.broker.data_dir().with_extension("away"));
    fs::rename(&data, &away).unwrap();
    let (exit, text) = node.run("standalone --bind-addr 127.0.0.1 --kafka-port 0", &["a", "b"]);
    assert!(exit == Some(4) && !data.join("layout").exists(), "{text}");
    fs::remove_dir_all(&data).unwrap();
    fs::rename(&away, &data).unwrap();
    assert_eq!(node.serves_all(&["a", "b"], "2"), [3, 3, 3]);
}

#[test]
fn the_process_goes_on_without_a_failed_directory_until_it_returns_or_is_replaced() {
    let mut node = Node::stopped();
    let more = node.more(&["a", "b"]);
    let arguments = ["--shards", "2", "--more-data-dirs", &more];
    let served = |node: &Node| {
        let sizes =
            fetch_from(&mut Wire::connect(node.broker.port()), PARTITIONS, 1 << 20, 50 << 20);
        sizes.into_iter().filter(|bytes| *bytes > 20_200).count()
    };
    let is_offline =
        |node: &Node| get(node.broker.port(), "/health").body.contains("directory_offline");
    node.broker.restart_with(&arguments);
    fs::rename(node.disk("b"), node.disk("away")).unwrap();
    node.broker.wait_until_ready();
    assert!(node.broker.log().contains("the broker restarts without the data directory"));
    assert!(is_offline(&node) && served(&node) == 6);
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response = Wire::connect(node.broker.port()).request(4, &request);
    assert_eq!(response.results.iter().map(|it| it.error_code).collect::<Vec<_>>(), [0, 0, 56]);
    node.broker.kill();
    assert!(node.run("repair --yes", &["a"]).1.contains("is offline"));

    assert!(node.run("doctor", &["a", "b"]).1.contains("the broker starts without it"));

    // A mount point without its disk replaces nothing.
    fs::create_dir(node.disk("b")).unwrap();
    node.broker.restart_with(&arguments);
    assert!(is_offline(&node));
    node.broker.kill();
    fs::rename(node.disk("away"), node.disk("b")).unwrap();
    node.broker.restart_with(&arguments);
    assert!(!is_offline(&node) && served(&node) == 9);
    node.broker.kill();

    fs::remove_dir_all(node.disk("b")).unwrap();
    node.broker
        .restart_with(&[&arguments[..], &["--offline-data-dirs", &node.more(&["b"])]].concat());
    assert!(is_offline(&node) && served(&node) == 6);
    node.broker.kill();
    fs::create_dir(node.disk("b")).unwrap();
    fs::write(node.disk("b/replace"), "").unwrap();
    node.broker.restart_with(&arguments);
    assert!(!is_offline(&node) && served(&node) == 6);
    node.broker.kill();
    assert!(!node.disk("b/replace").exists());
    assert_eq!(node.run("repair --yes", &["a", "b"]).0, Some(0));
}

#[test]
fn a_failed_write_costs_no_record_that_is_still_in_a_log() {
    let disk = tempfile::tempdir().unwrap();
    let arguments = ["--shards", "1", "--more-data-dirs", disk.path().to_str().unwrap()];
    let (mut broker, mut wire) = start(&arguments, PARTITIONS);
    produce_to(&mut wire, 1, 500_000);
    let topics = broker.data_dir().join("topics");
    eventually("the topic has a folder", || fs::read_dir(&topics).unwrap().next().is_some());
    let in_the_way = disk.path().join("topics").join(first_in(&topics).file_name().unwrap());
    fs::write(in_the_way, "").unwrap();
    produce_to(&mut wire, PARTITIONS, 5_000);
    broker.wait_until_ready();
    assert!(broker.log().contains("cannot write segments"), "{}", broker.log());
    let sizes = fetch_from(&mut Wire::connect(broker.port()), PARTITIONS, 1 << 20, 50 << 20);
    assert!(sizes.iter().all(|bytes| *bytes > 5_000), "{sizes:?}");
    assert!(broker.terminate().success());
}

/// A checkpoint names only the active segment, and there may be none.
#[test]
fn a_replica_with_only_closed_segments_waits_for_its_disk() {
    let mut node = Node::stopped();
    let more = node.more(&["a", "b"]);
    let arguments = ["--shards", "2", "--more-data-dirs", &more];
    let rolling = ["--log-roll-ms", "1", "--log-retention-check-interval-ms", "50"];
    node.broker.restart_with(&[&arguments[..], &rolling].concat());
    // Each closes a segment, and is too short for the next one to be written.
    produce_to(&mut Wire::connect(node.broker.port()), PARTITIONS, 10);
    eventually("all segments are closed", || {
        let text = get(node.broker.port(), "/metrics").body;
        text.lines().any(|it| it.starts_with("chronik_flush_rounds_total") && !it.ends_with(" 0"))
    });
    assert!(node.broker.terminate().success());
    node.broker
        .restart_with(&[&arguments[..], &["--offline-data-dirs", &node.more(&["b"])]].concat());
    assert_eq!(node.broker.log().matches("the file is missing").count(), 3);
    node.broker.kill();
    node.serves_all(&["a", "b"], "2");
}

/// A flush that is interrupted leaves a directory which no checkpoint names.
#[test]
fn directories_that_fail_in_turn_never_supersede_the_current_segments() {
    let (mut broker, mut wire) = start(&["--shards", "1"], PARTITIONS);
    produce_to(&mut wire, PARTITIONS, 100);
    let request = MetadataRequest::default().with_topics(None);
    let topic = wire.request(12, &request).topics[0].topic_id;
    broker.kill();
    let mut node = Node { broker, disks: tempfile::tempdir().unwrap() };
    ["a", "b"].iter().for_each(|name| fs::create_dir(node.disk(name)).unwrap());
    let more = node.more(&["a", "b"]);
    let arguments = ["--shards", "1", "--more-data-dirs", &more];
    node.broker.restart_with(&arguments);
    node.broker.kill();
    // The replica's id is not known here.
    for (partition, replica) in (0..PARTITIONS).flat_map(|it| (0..20).map(move |id| (it, id))) {
        fs::create_dir_all(node.disk(&format!("b/topics/{topic}/{partition}/{replica}-0")))
            .unwrap();
    }
    for offline in ["b", "a"] {
        node.broker.restart_with(
            &[&arguments[..], &["--offline-data-dirs", &node.more(&[offline])]].concat(),
        );
        produce_to(&mut Wire::connect(node.broker.port()), PARTITIONS, 10_100);
        assert!(node.broker.terminate().success());
    }
    node.serves_all(&["a", "b"], "1");
}

#[test]
fn an_older_copy_of_one_directory_is_refused() {
    let mut node = Node::stopped();
    let copy = std::process::Command::new("cp")
        .arg("-a")
        .args(["b", "old"].map(|it| node.disk(it)))
        .status();
    assert!(copy.unwrap().success());
    node.serves_all(&["a", "b"], "2");
    let (exit, text) = node.run("standalone --bind-addr 127.0.0.1 --kafka-port 0", &["a", "old"]);
    assert!(exit == Some(4) && text.contains("old is older than"), "{text}");
    assert_eq!(node.serves_all(&["a", "b"], "2"), [3, 3, 3]);
}

#[test]
fn a_directory_without_space_is_not_added_and_doctor_says_so() {
    let mut node = Node::stopped();
    for command in ["doctor", "standalone --bind-addr 127.0.0.1 --kafka-port 0"] {
        let (exit, text) =
            node.run(&format!("{command} --disk-reserve-bytes 9000TiB"), &["a", "b", "d"]);
        assert!(
            exit != Some(0) && text.contains("for its write-ahead logs and the reserve"),
            "{text}"
        );
    }
    assert_eq!(node.serves_all(&["a", "b"], "2"), [3, 3, 3]);
}

#[test]
fn a_file_names_the_directories_in_a_list_which_may_be_empty() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("chronik.toml");
    ["a", "b"].iter().for_each(|name| fs::create_dir(directory.path().join(name)).unwrap());
    for (value, is_valid) in [("[]", true), ("[\"a\", \"b\"]", true), ("[1, \"b\"]", false)] {
        fs::write(&file, format!("more_data_dirs = {value}\n")).unwrap();
        let check =
            "config check --config chronik.toml --wal-budget-bytes 64MiB --disk-reserve-bytes 0";
        let output = crate::support::chronik()
            .args(check.split(' '))
            .current_dir(&directory)
            .output()
            .unwrap();
        assert_eq!(output.status.success(), is_valid, "{value}: {output:?}");
        assert!(!String::from_utf8_lossy(&output.stdout).contains("list or date"));
    }
}

#[test]
fn corruption_on_an_additional_disk_is_found_and_repaired_there() {
    let node = Node::stopped();
    let replica = first_in(&first_in(&first_in(&node.disk("b/topics"))));
    let segment = replica.join("00000000000000000000.log");
    let mut bytes = fs::read(&segment).unwrap();
    bytes[100] ^= 1;
    fs::write(&segment, bytes).unwrap();
    assert!(node.run("inspect segments", &["a", "b"]).1.contains("DAMAGE"));
    let (exit, text) = node.run("repair --yes", &["b", "a"]);
    assert!(exit == Some(0) && text.contains(node.disk("b/damaged").to_str().unwrap()), "{text}");
    assert!(node.run("repair", &["a", "b"]).1.contains("no partition needs a repair"));
}
