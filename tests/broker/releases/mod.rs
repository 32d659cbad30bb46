//! The two promises: what a release has stored opens whole, and what a script has used stays.
//!
//! `tests/releases/COMMIT` has data folders that the binary of that release has written, what it served from
//! them, and the names of its interface. `tests/releases/add` records them for the next release.

mod api;
mod contents;
mod healing;
mod levels;
mod nodes;
mod recording;
mod rolling;
mod surface;
mod tiered;
mod workload;
mod yaml;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::support::length::short_or_long;
use crate::support::{output, run, Broker};
use nodes::Nodes;

/// Small logs, and nothing expires however old the folders get.
const FLAGS: [&str; 8] = [
    "--wal-budget-bytes=64MiB",
    "--offsets-topic-num-partitions=2",
    "--offsets-retention-minutes=2147483647",
    "--producer-id-expiration-ms=2147483647",
    "--group-initial-rebalance-delay-ms=0",
    "--log-retention-check-interval-ms=200",
    "--log-retention-ms=-1",
    "--shards=2",
];
/// For releases with clusters.
const LATER_FLAGS: [&str; 6] = [
    "--transaction-state-log-num-partitions=2",
    "--transactional-id-expiration-ms=2147483647",
    "--log-cleaner-backoff-ms=100",
    "--acls-enabled=true",
    "--super-users=User:ANONYMOUS",
    "--raft-snapshot-threshold=512",
];
/// The release before clusters.
const FIRST: &str = "444127c";
/// The release of format level 0.
const BEFORE_LEVELS: &str = "26be897";
/// The first release with format levels, a bucket, several data directories and `/api/v1`.
const WITH_LEVELS: &str = "71c90a5";
const ENDINGS: [&str; 2] = ["stopped", "killed"];

/// The endings that are opened. A killed node has both segments and a WAL to recover.
fn endings() -> impl Iterator<Item = &'static str> {
    ENDINGS.into_iter().skip(short_or_long(1, 0))
}

/// Whether this is [`WITH_LEVELS`] or a later release.
fn has_levels(release: &str) -> bool {
    ![FIRST, BEFORE_LEVELS].contains(&release)
}

/// As [`flags`], for a node that has a rack and admits new members.
fn member_flags(release: &str, node: usize) -> Vec<&'static str> {
    let rack = ["--rack=fra", "--rack=ams", "--rack=lon"][node - 1];
    let mut flags = flags(release);
    if has_levels(release) {
        flags.extend([rack, "--raft-trusted-network=true"]);
    }
    flags
}

fn flags(release: &str) -> Vec<&'static str> {
    let later = [&LATER_FLAGS[..], &["--admin-token-file", admin_token_file()]].concat();
    [&FLAGS[..], if release == FIRST { &[] } else { &later }].concat()
}

/// With ACLs, changes over HTTP need a token.
fn admin_token_file() -> &'static str {
    static PATH: LazyLock<String> = LazyLock::new(|| {
        let path = format!("{}/admin-token", env!("CARGO_TARGET_TMPDIR"));
        let file = tempfile::NamedTempFile::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        std::fs::write(&file, "the-token-of-these-tests\n").unwrap();
        file.persist(&path).unwrap();
        path
    });
    &PATH
}

fn folder_of(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases").join(release)
}

fn releases() -> Vec<String> {
    let entries = folder_of("").read_dir().unwrap().map(Result::unwrap);
    let folders = entries.filter(|entry| entry.path().is_dir());
    let names: Vec<_> = folders.map(|entry| entry.file_name().into_string().unwrap()).collect();
    assert!([FIRST, BEFORE_LEVELS, WITH_LEVELS]
        .iter()
        .all(|known| names.iter().any(|name| name == known)));
    names
}

/// A new folder with the data folder of this archive.
fn unpack(release: &str, name: &str) -> TempDir {
    let folder = tempfile::Builder::new().prefix("chronik-test-").tempdir().unwrap();
    let archive = folder_of(release).join(format!("{name}.tar.gz"));
    let mut tar = Command::new("tar");
    let unpacked =
        output(tar.arg("--no-same-owner").arg("-xzf").arg(archive).arg("-C").arg(folder.path()));
    assert!(unpacked.status.success(), "{unpacked:?}");
    folder
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn recorded(release: &str, name: &str) -> String {
    std::fs::read_to_string(folder_of(release).join(format!("{name}.txt"))).unwrap()
}

/// Compares everything that the nodes serve with what the release has served.
fn assert_whole(nodes: &Nodes, release: &str, name: &str) {
    let found = contents::of(nodes, release != FIRST);
    contents::assert_same(&recorded(release, name), &found, &format!("{release}/{name}"));
}

fn open_node(release: &str, name: &str) -> Broker {
    let mut broker = Broker::begin_at(Box::new(|_| {}), unpack(release, name), &flags(release));
    broker.wait_until_ready();
    broker
}

fn open_cluster(release: &str, name: &str) -> Cluster {
    let mut cluster = Cluster::new();
    for node in 1..=3 {
        let folder = unpack(release, &format!("{name}-{node}"));
        cluster.begin_at(node, Box::new(|_| {}), folder, &member_flags(release, node));
    }
    cluster.wait_until_ready();
    cluster
}

#[test]
fn a_node_of_every_release_opens_whole_and_goes_on() {
    for (release, ending) in
        releases().iter().flat_map(|it| endings().map(move |ending| (it, ending)))
    {
        let name = format!("node-{ending}");
        let mut broker = open_node(release, &name);
        let nodes = Nodes::of_broker(&broker);
        assert_eq!(broker.log().contains("migration: done"), release == FIRST, "{}", broker.log());
        assert_whole(&nodes, release, &name);
        broker.kill();
        broker.restart();
        assert_whole(&nodes, release, &name);
        workload::go_on(&nodes, &recorded(release, &name));
        let before = contents::of(&nodes, release != FIRST);
        broker.terminate();
        let checked = run(&["repair", "--data-dir", broker.data_dir().to_str().unwrap()]);
        assert_eq!(checked.stdout, b"no partition needs a repair\n", "{checked:?}");
        broker.restart();
        contents::assert_same(&before, &contents::of(&nodes, release != FIRST), &name);
    }
}

#[test]
fn a_cluster_of_every_release_opens_whole_and_goes_on() {
    let releases = releases();
    for release in releases.iter().filter(|release| *release != FIRST) {
        for name in endings().map(|ending| format!("cluster-{ending}")) {
            let cluster = open_cluster(release, &name);
            let nodes = Nodes::of_cluster(&cluster);
            assert_whole(&nodes, release, &name);
            workload::go_on(&nodes, &recorded(release, &name));
        }
    }
}

#[test]
fn only_a_start_migrates_and_the_tools_say_so() {
    let folder = unpack(FIRST, "node-killed");
    let data = folder.path().join("data");
    let layout = std::fs::read(data.join("layout")).unwrap();
    let said = |arguments: &[&str]| {
        let ended = run(&[arguments, &["--data-dir", data.to_str().unwrap()]].concat());
        (ended.status.code(), String::from_utf8([ended.stdout, ended.stderr].concat()).unwrap())
    };
    let (_, doctor) = said(&["doctor"]);
    assert!(
        doctor.contains("the next start migrates it") && !doctor.contains("repair"),
        "{doctor}"
    );
    for command in ["repair", "inspect"] {
        let (code, text) = said(&[command]);
        assert!(code == Some(4) && text.contains("start the broker once"), "{text}");
    }
    for refused in ["--node-id=7", "--join=127.0.0.1:1"] {
        let port = crate::support::ports::reserve().to_string();
        let (code, text) = said(&["standalone", "--kafka-port", &port, refused]);
        assert_eq!(code, Some(4), "{text}");
    }
    let used = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = format!("--admin-port={}", used.local_addr().unwrap().port());
    let (code, text) = said(&["standalone", "--kafka-port=0", &admin]);
    assert!(code == Some(3) && text.contains("admin_port"), "{text}");
    assert_eq!(std::fs::read(data.join("layout")).unwrap(), layout);
}
