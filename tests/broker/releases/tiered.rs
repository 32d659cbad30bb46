//! A node with three data directories and a bucket, which format levels 3 and 4 have added.
//!
//! The archives `tiered-*` hold all four directories. Only the bucket has the old records of the
//! tiered topics. They leave the disks by size, never by age, so that the archives do not expire.

use std::path::Path;

use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use requests::text;
use serde_json::Value;
use tempfile::TempDir;

use super::levels::succeed;
use super::links::Source;
use super::nodes::{message, Nodes};
use super::setup::{as_strs, Setup};
use super::workload::{self, plain, send, SMALL_SEGMENTS};
use super::{contents, files_below, has_levels, has_links, queues, recorded, recording, schemas};
use super::{endings, has_policy, level_11, releases, unpack};
use crate::support::http::get;
use crate::support::{eventually, run, running, Broker, Host};

pub const DATA_DIRS: [&str; 3] = ["data", "second", "third"];
const TIERED: [&str; 2] = ["orders", "transactions"];
const TIERED_STORAGE: [(&str, &str); 3] =
    [SMALL_SEGMENTS, ("remote.storage.enable", "true"), ("local.retention.bytes", "1")];
/// The topic with `backup.enable=false`.
pub const EXCLUDED: &str = "excluded";
/// For ListOffsets (KIP-405).
const EARLIEST_LOCAL: i64 = -4;

#[test]
fn several_data_directories_and_a_bucket_open_intact_and_go_on() {
    for (release, name) in archives() {
        let setup = Setup::of(&release);
        let mut broker = open(Box::new(|_| {}), &setup, &name);
        let nodes = Nodes::of_broker(&broker);
        assert!(TIERED.iter().all(|topic| local_log_start(&nodes, topic) > 0));
        let before = without_epoch_ends(&recorded(&release, &name));
        let found = without_epoch_ends(&contents::all(&setup, &nodes));
        contents::assert_same(&before, &found, &format!("{release}/{name}"));
        // Enough for a remote segment, so that this build extends the manifest of the release.
        (0..3).for_each(|_| workload::roll_segments(&nodes, "orders"));
        wait_for_restore_point(&broker);
        broker.kill();
        broker.restart();
        let found = contents::all(&setup, &nodes);
        for batch in before.lines().filter(|line| line.starts_with("batch ")) {
            assert!(found.contains(batch), "{release}/{name}: lost {batch}");
        }
    }
}

#[test]
fn the_bucket_alone_restores_an_empty_node() {
    for (release, name) in archives() {
        let (unpacked, empty) = (unpack(&release, &name), empty_directories());
        let bucket = empty.path().join("bucket");
        std::fs::rename(unpacked.path().join("bucket"), &bucket).unwrap();
        let bucket = format!("--object-store-path={}", bucket.display());
        let verified = run(&["backup", "verify", "--deep", &bucket]);
        assert!(verified.status.success(), "{release}/{name}: {verified:?}");
        let setup = Setup::of(&release);
        let broker = start(Box::new(|_| {}), empty, &setup);
        // Without this flag, the node first watches for seconds whether the old cluster still runs.
        succeed(&broker.address(), &["backup", "restore", "--take-over"]);
        let (nodes, name) = (Nodes::of_broker(&broker), format!("{name}-restorable"));
        let found = contents::restorable(&setup, &nodes);
        contents::assert_same(&recorded(&release, &name), &found, &format!("{release}/{name}"));
        assert_eq!(contents::offset_at(&nodes, EXCLUDED, 0, -2), 1);
        assert_eq!(send(&nodes, EXCLUDED, 0, plain(2, 10)), 1);
        if has_links(&release) {
            queues::finish_jobs(&nodes);
            schemas::go_on(&setup);
            // A restored mirror is an ordinary topic.
            assert_eq!(send(&nodes, "mirrored", 0, plain(3, 10)), 5);
        }
    }
}

/// The end of a leader epoch that only the bucket has moves with the first local offset. The
/// checksums of the batches still cover their epochs.
fn without_epoch_ends(contents: &str) -> String {
    contents.split_inclusive('\n').filter(|line| !line.starts_with("epoch ")).collect()
}

/// The releases and the names of their archives.
fn archives() -> impl Iterator<Item = (String, String)> {
    let releases = releases().into_iter().filter(|release| has_levels(release));
    releases.flat_map(|it| endings().map(move |ending| (it.clone(), format!("tiered-{ending}"))))
}

/// Returns when the node has continued the backup of the release.
pub fn open(host: Host, setup: &Setup, name: &str) -> Broker {
    let broker = start(host, unpack(&setup.release, name), setup);
    wait_for_restore_point(&broker);
    broker
}

pub fn record(release: &str, program: &Path, ending: &str, source: Option<&Source>) {
    let setup = Setup::of(release);
    let mut broker = start(running(program), empty_directories(), &setup);
    let (nodes, name) = (Nodes::of_broker(&broker), format!("tiered-{ending}"));
    wait_for_restore_point(&broker);
    workload::create(&nodes, "orders", 3, &TIERED_STORAGE);
    workload::records(&nodes, 0);
    workload::commit(&nodes, "simple", None, 1);
    workload::later_features(&nodes);
    workload::leader_racks(&nodes);
    workload::alter(&nodes, 4, "", "leader.racks", "fra,ams");
    TIERED_STORAGE
        .iter()
        .for_each(|(key, value)| workload::alter(&nodes, 2, "transactions", key, value));
    TIERED.iter().for_each(|topic| move_to_bucket(&nodes, topic));
    workload::trim(&nodes, "orders", 4);
    if has_policy(release) {
        level_11::store_groups(&broker.address());
    }
    if let Some(source) = source {
        workload::level_8(&setup, &nodes, source);
        workload::create(&nodes, "idle", 1, &[]);
        workload::snapshot_metadata(&nodes);
    }
    assert!(broker.terminate().success());
    broker.restart();
    workload::create(&nodes, EXCLUDED, 1, &[("backup.enable", "false")]);
    workload::create(&nodes, "deleted", 1, &[]);
    [EXCLUDED, "deleted"].iter().for_each(|topic| _ = send(&nodes, topic, 0, plain(1, 10)));
    wait_for_restore_point(&broker);
    workload::delete(&nodes, "deleted");
    // The copy shares remote segments with its source.
    succeed(&broker.address(), &["backup", "restore", "--topic=transactions", "--as=restored"]);
    // The bucket has these only in packs.
    (0..3).for_each(|number| _ = send(&nodes, "orders", number, plain(200, 100)));
    workload::commit(&nodes, "simple", None, 7);
    if has_links(release) {
        begin_move(&broker);
    }
    wait_for_restore_point(&broker);
    recording::store(release, &name, &contents::all(&setup, &nodes));
    recording::store(release, &format!("{name}-restorable"), &contents::restorable(&setup, &nodes));
    recording::end(&mut broker, ending);
    for directory in DATA_DIRS.map(|it| broker.data_dir().with_file_name(it)) {
        assert!(!files_below(&directory.join("topics")).is_empty(), "{directory:?} is unused");
    }
    recording::pack(release, &name, &broker);
}

pub fn empty_directories() -> TempDir {
    let parent = tempfile::tempdir().unwrap();
    for name in DATA_DIRS.into_iter().chain(["bucket"]) {
        std::fs::create_dir(parent.path().join(name)).unwrap();
    }
    parent
}

pub fn start(host: Host, parent: TempDir, setup: &Setup) -> Broker {
    let flags = flags(setup, parent.path());
    let mut broker = Broker::begin_at(host, parent, &as_strs(&flags));
    broker.wait_until_ready();
    broker
}

pub fn flags(setup: &Setup, parent: &Path) -> Vec<String> {
    let path = |name| parent.join(name).display().to_string();
    let more = format!("--more-data-dirs={},{}", path(DATA_DIRS[1]), path(DATA_DIRS[2]));
    let bucket = format!("--object-store-path={}", path("bucket"));
    let own = [&more, &bucket, "--object-store-interval-ms=100"];
    setup.member_flags(1).into_iter().chain(own).map(String::from).collect()
}

/// Moves the replicas of a topic to one data directory, so slowly that the archive has a copy that
/// is incomplete.
fn begin_move(broker: &Broker) {
    let nodes = Nodes::of_broker(broker);
    workload::create(&nodes, "moving", 3, &[SMALL_SEGMENTS]);
    for partition in 0..3 {
        (0..3).for_each(|number| _ = send(&nodes, "moving", partition, plain(number, 600_000)));
    }
    workload::alter(&nodes, 4, "1", "replica.alter.log.dirs.io.max.bytes.per.second", "1000");
    let target = broker.data_dir().with_file_name(DATA_DIRS[1]);
    let topic =
        message!(AlterReplicaLogDirTopic { name: text("moving"), partitions: vec![0, 1, 2] });
    let directory =
        message!(AlterReplicaLogDir { path: text(target.to_str().unwrap()), topics: vec![topic] });
    let request = message!(AlterReplicaLogDirsRequest { dirs: vec![directory] });
    nodes.ask(2, &request, |it| it.results[0].partitions[0].error_code);
    let is_copy = |file: &std::path::PathBuf| file.to_str().unwrap().contains(".future/");
    eventually("a copy has begun", || files_below(&target).iter().any(is_copy));
}

/// Produces to partition 0 until only the bucket has its present records.
fn move_to_bucket(nodes: &Nodes, topic: &str) {
    let end = contents::offset_at(nodes, topic, 0, -1);
    workload::roll_segments(nodes, topic);
    eventually("the records leave the disk", || local_log_start(nodes, topic) >= end);
}

fn local_log_start(nodes: &Nodes, topic: &str) -> i64 {
    contents::offset_at(nodes, topic, 0, EARLIEST_LOCAL)
}

/// Waits for a consistent restore point with everything that has been acknowledged.
pub fn wait_for_restore_point(broker: &Broker) {
    let number = |which: &str| {
        let status: Value = get(broker.port(), "/backup/status").body.parse().unwrap();
        status[which]["number"].as_u64()
    };
    eventually("the bucket has a restore point", || number("newest").is_some());
    // The next one may have begun already.
    let next = number("newest").map(|newest| newest + 1);
    eventually("a new restore point is consistent", || number("consistent") > next);
}
