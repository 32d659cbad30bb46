//! The two promises: what a release has stored opens intact, and what a script has used stays.
//!
//! `tests/releases/COMMIT` has data directories that the binary of that release has written, what it served from
//! them, and the names of its interface. `tests/releases/add` records them for the next release.

mod api;
mod contents;
mod history;
mod level_10;
mod level_11;
mod level_9;
mod levels;
mod links;
mod mirrors;
mod nodes;
mod offline;
mod outputs;
mod queues;
mod recording;
mod replica_recovery;
mod retention;
mod rolling;
mod schemas;
mod setup;
mod surface;
mod tiered;
mod workload;

use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

use crate::cluster::Cluster;
use crate::support::length::short_or_long;
use crate::support::{output, run, Broker};
use nodes::Nodes;
use setup::Setup;

/// The release before clusters.
const FIRST: &str = "444127c";
/// The release of format level 0.
const BEFORE_LEVELS: &str = "26be897";
/// The first release with format levels, a bucket, several data directories and `/api/v1`.
const WITH_LEVELS: &str = "71c90a5";
/// The first release with share groups, streams groups, links and a schema registry.
const WITH_LINKS: &str = "7519e5a";
/// The first release with holes in segments, spare replicas, write caching and the notes of links.
const WITH_HOLES: &str = "37d7be3";
/// The first release with grants to stop, maintenance mode, the balancer and cordons.
const WITH_GRANTS: &str = "0025e03";
/// The first release with strict clusters, groups of users, validated topics and ordered queues.
const WITH_POLICY: &str = "763679c";
/// The first release that stores the changes and the waits of share groups. Its archives `level-11-*` have them.
const WITH_WINDOW_CHANGES: &str = "e53c75e";
const ENDINGS: [&str; 2] = ["stopped", "killed"];

/// The endings that are opened. A killed node has both segments and a WAL to recover.
fn endings() -> impl Iterator<Item = &'static str> {
    ENDINGS.into_iter().skip(short_or_long(1, 0))
}

/// Whether this is [`WITH_LEVELS`] or a later release.
fn has_levels(release: &str) -> bool {
    ![FIRST, BEFORE_LEVELS].contains(&release)
}

/// Whether this is [`WITH_LINKS`] or a later release.
fn has_links(release: &str) -> bool {
    has_levels(release) && release != WITH_LEVELS
}

/// Whether this is [`WITH_HOLES`] or a later release.
fn has_holes(release: &str) -> bool {
    has_links(release) && release != WITH_LINKS
}

/// Whether this is [`WITH_GRANTS`] or a later release.
fn has_grants(release: &str) -> bool {
    has_holes(release) && release != WITH_HOLES
}

/// Whether this is [`WITH_POLICY`] or a later release.
fn has_policy(release: &str) -> bool {
    has_grants(release) && release != WITH_GRANTS
}

fn directory_of(release: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases").join(release)
}

fn releases() -> Vec<String> {
    let entries = directory_of("").read_dir().unwrap().map(Result::unwrap);
    let directories = entries.filter(|entry| entry.path().is_dir());
    let names: Vec<_> = directories.map(|entry| entry.file_name().into_string().unwrap()).collect();
    assert!([
        FIRST,
        BEFORE_LEVELS,
        WITH_LEVELS,
        WITH_LINKS,
        WITH_HOLES,
        WITH_GRANTS,
        WITH_POLICY,
        WITH_WINDOW_CHANGES
    ]
    .iter()
    .all(|known| names.iter().any(|name| name == known)));
    names
}

/// A new directory with the data directory of this archive.
fn unpack(release: &str, name: &str) -> TempDir {
    let directory = tempfile::Builder::new().prefix("chronik-test-").tempdir().unwrap();
    let archive = directory_of(release).join(format!("{name}.tar.gz"));
    let mut tar = Command::new("tar");
    let unpacked =
        output(tar.arg("--no-same-owner").arg("-xzf").arg(archive).arg("-C").arg(directory.path()));
    assert!(unpacked.status.success(), "{unpacked:?}");
    directory
}

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = directory.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn recorded(release: &str, name: &str) -> String {
    std::fs::read_to_string(directory_of(release).join(format!("{name}.txt"))).unwrap()
}

/// Compares everything that the nodes serve with what the release has served.
fn assert_intact(setup: &Setup, nodes: &Nodes, name: &str) {
    let release = &setup.release;
    let found = contents::all(setup, nodes);
    contents::assert_same(&recorded(release, name), &found, &format!("{release}/{name}"));
}

fn open_node(setup: &Setup, name: &str) -> Broker {
    let directory = unpack(&setup.release, name);
    let mut broker = Broker::begin_at(Box::new(|_| {}), directory, &setup.flags(1));
    broker.wait_until_ready();
    broker
}

fn open_cluster(setup: &Setup, name: &str) -> Cluster {
    let mut cluster = Cluster::new();
    for node in 1..=3 {
        let directory = unpack(&setup.release, &format!("{name}-{node}"));
        cluster.begin_at(node, Box::new(|_| {}), directory, &setup.member_flags(node));
    }
    cluster.wait_until_ready();
    cluster
}

#[test]
fn a_node_of_every_release_opens_intact_and_goes_on() {
    for (release, ending) in
        releases().iter().flat_map(|it| endings().map(move |ending| (it, ending)))
    {
        let name = format!("node-{ending}");
        let setup = Setup::of(release);
        let mut broker = open_node(&setup, &name);
        let nodes = Nodes::of_broker(&broker);
        assert_eq!(broker.log().contains("migration: done"), release == FIRST, "{}", broker.log());
        assert_intact(&setup, &nodes, &name);
        broker.kill();
        broker.restart();
        assert_intact(&setup, &nodes, &name);
        workload::go_on(&nodes, &recorded(release, &name));
        workload::go_on_with_level_8(&setup, &nodes);
        let before = contents::all(&setup, &nodes);
        broker.terminate();
        let checked = run(&["repair", "--data-dir", broker.data_dir().to_str().unwrap()]);
        assert_eq!(checked.stdout, b"no partition needs a repair\n", "{checked:?}");
        broker.restart();
        contents::assert_same(&before, &contents::all(&setup, &nodes), &name);
    }
}

/// This is the upgrade by a stop of all nodes, which raises no format level.
#[test]
fn a_cluster_of_every_release_opens_intact_and_goes_on() {
    let releases = releases();
    for release in releases.iter().filter(|release| *release != FIRST) {
        for name in endings().map(|ending| format!("cluster-{ending}")) {
            let setup = Setup::of(release);
            let stored = history::stored_level(release, &format!("{name}-1"));
            let mut cluster = open_cluster(&setup, &name);
            let nodes = Nodes::of_cluster(&cluster);
            assert_intact(&setup, &nodes, &name);
            workload::go_on(&nodes, &recorded(release, &name));
            // A link needs seconds to find its source. The short variant waits for one node only.
            if short_or_long(false, true) {
                workload::go_on_with_level_8(&setup, &nodes);
            }
            assert!((1..=3).all(|node| levels::is_at(cluster.node(node), stored)), "{release}");
        }
    }
}

#[test]
fn only_a_start_migrates_and_the_tools_say_so() {
    let directory = unpack(FIRST, "node-killed");
    let data = directory.path().join("data");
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
        let port = crate::cluster::growing::reserve_pair().to_string();
        let (code, text) = said(&["standalone", "--kafka-port", &port, refused]);
        assert_eq!(code, Some(4), "{text}");
    }
    let used = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let admin = format!("--admin-port={}", used.local_addr().unwrap().port());
    let (code, text) = said(&["standalone", "--kafka-port=0", &admin]);
    assert!(code == Some(3) && text.contains("admin_port"), "{text}");
    assert_eq!(std::fs::read(data.join("layout")).unwrap(), layout);
}
