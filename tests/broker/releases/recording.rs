//! Records a release for `tests/releases/add`: its binary writes the data directories that later ones must open.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::levels::wait_for_highest_level;
use super::links::Source;
use super::nodes::Nodes;
use super::setup::Setup;
use super::{
    contents, directory_of, files_below, has_levels, has_links, offline, replica_recovery,
};
use super::{has_grants, has_holes, has_policy, level_10, level_11, level_9};
use super::{mirrors, surface, tiered, workload, ENDINGS, FIRST};
use crate::cluster::Cluster;
use crate::support::{eventually, output, running, Broker};

/// The release that a script has built, and its binary.
pub fn given() -> (String, PathBuf) {
    let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    (variable("CHRONIK_TEST_RELEASE"), variable("CHRONIK_TEST_BINARY").into())
}

#[test]
#[ignore = "tests/releases/add runs it"]
fn record() {
    let (release, program) = given();
    std::fs::create_dir_all(directory_of(&release)).unwrap();
    // An archive that exists is evidence, and is never recorded again.
    let lacks = |name: &str| !directory_of(&release).join(format!("{name}.txt")).exists();
    if lacks("surface") {
        record_basics(&release, &program);
    }
    if has_links(&release) && lacks("mirrors") {
        mirrors::record(&release, &program);
    }
    for ending in ENDINGS {
        if has_holes(&release) && lacks(&format!("level-9-{ending}")) {
            level_9::record(&release, &program, ending);
        }
        if has_grants(&release) && lacks(&format!("level-10-{ending}")) {
            level_10::record(&release, &program, ending);
        }
        if has_policy(&release) && lacks(&format!("level-11-{ending}")) {
            level_11::record(&release, &program, ending);
        }
    }
}

fn record_basics(release: &str, program: &Path) {
    let mut surface = BTreeSet::new();
    let source = has_links(release).then(|| Source::create(running(program)));
    for ending in ENDINGS {
        if has_levels(release) {
            tiered::record(release, program, ending, source.as_ref());
        }
        surface.extend(record_node(release, program, ending, source.as_ref()));
        if release != FIRST {
            surface.extend(record_cluster(release, program, ending, source.as_ref()));
        }
    }
    if let Some(source) = source {
        source.archive(release);
        offline::record(release, program);
    }
    if has_levels(release) {
        surface.extend(surface::of_tiered_archive(release, program));
    }
    store(release, "surface", &surface.into_iter().map(|line| line + "\n").collect::<String>());
}

fn record_node(
    release: &str,
    program: &Path,
    ending: &str,
    source: Option<&Source>,
) -> BTreeSet<String> {
    let setup = Setup::of(release);
    let mut broker = Broker::begin(running(program), &std::env::temp_dir(), &setup.flags(1));
    broker.wait_until_ready();
    let nodes = Nodes::of_broker(&broker);
    workload::begin(&nodes);
    // More epochs than a checkpoint holds.
    for number in 0..70 {
        workload::after_a_restart(&nodes, number);
        broker.terminate();
        broker.restart();
    }
    let mut surface = surface::of_program(program, broker.port());
    if release != FIRST {
        workload::later_features(&nodes);
        eventually("a topic is compacted", || is_compacted(&broker.data_dir().join("topics")));
    }
    if let Some(source) = source {
        workload::level_8(&setup, &nodes, source);
        workload::snapshot_metadata(&nodes);
    }
    workload::end(&nodes);
    let name = format!("node-{ending}");
    store(release, &name, &contents::all(&setup, &nodes));
    // What a node reports of its links varies. The tiered archive gives these names.
    if source.is_none() {
        surface.extend(surface::of_node(broker.port()));
    }
    end(&mut broker, ending);
    pack(release, &name, &broker);
    surface
}

fn record_cluster(
    release: &str,
    program: &Path,
    ending: &str,
    source: Option<&Source>,
) -> BTreeSet<String> {
    let setup = Setup::of(release);
    let mut cluster = Cluster::new();
    for node in 1..=3 {
        cluster.begin_at(
            node,
            running(program),
            tempfile::tempdir().unwrap(),
            &setup.member_flags(node),
        );
    }
    cluster.wait_until_ready();
    eventually("all are listed", || (1..=3).all(|node| cluster.brokers(node).len() == 3));
    wait_for_highest_level(&mut cluster);
    let nodes = Nodes::of_cluster(&cluster);
    workload::begin(&nodes);
    for node in 1..=3 {
        cluster.node(node).terminate();
        cluster.node(node).restart();
        workload::after_a_restart(&nodes, node as i64);
    }
    workload::later_features(&nodes);
    eventually("a topic is compacted", || is_compacted(&cluster.node(1).data_dir().join("topics")));
    if has_levels(release) {
        workload::leader_racks(&nodes);
        replica_recovery::break_and_recover(&mut cluster, &setup, program);
        source.into_iter().for_each(|source| workload::level_8(&setup, &nodes, source));
        // One cluster keeps these commands in its log, and the other their results in a snapshot.
        if ending == "stopped" {
            workload::snapshot_metadata(&nodes);
        }
    }
    workload::end(&nodes);
    let name = format!("cluster-{ending}");
    store(release, &name, &contents::all(&setup, &nodes));
    let metrics =
        surface::of_node(cluster.port(1)).into_iter().filter(|line| line.starts_with("metric"));
    let metrics = metrics.collect();
    (1..=3).for_each(|node| end(cluster.node(node), ending));
    (1..=3).for_each(|node| pack(release, &format!("{name}-{node}"), cluster.node(node)));
    metrics
}

pub fn is_compacted(directory: &Path) -> bool {
    files_below(directory).iter().any(|file| file.ends_with("compaction"))
}

pub fn end(broker: &mut Broker, ending: &str) {
    match ending {
        "killed" => broker.kill(),
        _ => assert!(broker.terminate().success()),
    }
}

pub fn store(release: &str, name: &str, text: &str) {
    std::fs::write(directory_of(release).join(format!("{name}.txt")), text).unwrap();
}

/// The file `lock` names this machine, and means nothing.
pub fn pack(release: &str, name: &str, broker: &Broker) {
    let mut tar = Command::new("tar");
    tar.args([
        "--exclude=lock",
        "--owner=0",
        "--group=0",
        "--numeric-owner",
        "--sort=name",
        "-I",
        "gzip -9",
        "-cf",
    ]);
    tar.arg(directory_of(release).join(format!("{name}.tar.gz")));
    let parent = broker.data_dir().parent().unwrap().to_owned();
    let directories = parent.read_dir().unwrap().map(|entry| entry.unwrap().file_name());
    let packed = output(tar.arg("-C").arg(&parent).args(directories.collect::<BTreeSet<_>>()));
    assert!(packed.status.success(), "{packed:?}");
}
