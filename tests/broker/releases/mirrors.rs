//! Mirrors that are compacted, transactional or diverged, and what a link notes from 0.4.0 on.
//!
//! The archive `mirrors` has the node with the link, and `mirrors-source` its source. The mirrors are
//! compared while the source is down, because the link would copy again what a build has lost.

use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use super::links::{link, status, wait_for_end, wait_for_states};
use super::nodes::Nodes;
use super::setup::{Setup, FLAGS, LATER_FLAGS};
use super::workload::{self, create, plain, send, COMPACTED};
use super::{contents, has_holes, has_links, links, recorded, recording, releases, unpack};
use crate::support::{eventually, output, running, Broker, Host};

const NAME: &str = "mirrors";
const SOURCE: &str = "mirrors-source";
const TRANSACTIONS: &str = "transactions";
/// These have committed offsets on both sides.
const GROUPS: [&str; 3] = ["moved", "continued", "conflicting"];
const LOSS: &str = "the source has deleted records before they were copied";

#[test]
fn mirrors_in_every_state_open_intact_and_go_on() {
    for release in releases().iter().filter(|release| has_links(release)) {
        let setup = Setup::of(release);
        let mut broker = start(Box::new(|_| {}), unpack(release, NAME), &setup.flags(1));
        let nodes = Nodes::of_broker(&broker);
        contents::assert_same(&recorded(release, NAME), &describe(&nodes), release);
        let source = start_source(Box::new(|_| {}), unpack(release, SOURCE));
        let from = Nodes::of_broker(&source);
        if has_holes(release) {
            assert!(problem(&nodes, "overtaken").contains(LOSS));
            assert_eq!(group(&nodes, "conflicting")["state"], "conflict");
            // Only the offsets that the release has noted show that this group has not just moved.
            commit(&from, "continued", 2);
        }
        connect(&setup, &source);

        // The new epoch aborts the open transaction, and the mirror learns that from the marker.
        workload::transact(&from, Some(true));
        let end = contents::offset_at(&from, TRANSACTIONS, 0, -1);
        wait_for_end(&nodes, TRANSACTIONS, end);
        let aborted = |nodes| contents::read(nodes, TRANSACTIONS, 0, 0, end).1;
        assert_eq!((aborted(&nodes).len(), aborted(&nodes)), (3, aborted(&from)));
        wait_for_end(&nodes, COMPACTED, send(&from, COMPACTED, 0, plain(1, 10)) + 1);
        assert_eq!(mirror(&nodes, "diverged")["state"], "diverged");

        if has_holes(release) {
            wait_for_group(&nodes, "continued", "conflict");
            wait_for_group(&nodes, "moved", "moved");
            assert_eq!(problem(&nodes, "late"), "", "its late write was acknowledged");
            assert!(problem(&nodes, "overtaken").contains(LOSS));
            link(&nodes, "acknowledge live");
            broker.kill();
            broker.restart();
            assert!(!problem(&nodes, "overtaken").contains(LOSS));
        }
    }
}

pub fn record(release: &str, program: &Path) {
    let setup = Setup::of(release);
    let mut source = start_source(running(program), tempfile::tempdir().unwrap());
    let mut broker = start(running(program), tempfile::tempdir().unwrap(), &setup.flags(1));
    let from = Nodes::of_broker(&source);
    let nodes = Nodes::of_broker(&broker);
    workload::compacted(&from);
    // Otherwise a link reports after a day that it may lack tombstones.
    workload::alter(&from, 2, COMPACTED, "delete.retention.ms", &i64::MAX.to_string());
    eventually("the source has gaps", || recording::is_compacted(&source.data_dir()));
    workload::transactions(&from);
    for topic in ["diverged", "late", "overtaken"] {
        create(&from, topic, 1, &[]);
        (0..5).for_each(|number| _ = send(&from, topic, 0, plain(number, 10)));
    }
    connect(&setup, &source);
    link(&nodes, if has_holes(release) { "create live --sync-acls" } else { "create live" });
    wait_for_states(&nodes, "following following following following following");
    commit(&nodes, "own", 1);
    diverge(&mut source, &nodes);
    if has_holes(release) {
        store_notes(&from, &nodes);
    }
    workload::transact(&from, None);
    for topic in [COMPACTED, TRANSACTIONS] {
        wait_for_end(&nodes, topic, contents::offset_at(&from, topic, 0, -1));
    }
    recording::end(&mut source, "stopped");
    recording::pack(release, SOURCE, &source);
    recording::store(release, NAME, &describe(&nodes));
    recording::end(&mut broker, "killed");
    recording::pack(release, NAME, &broker);
}

/// The source returns to an earlier copy of its data, and gets other records than the mirror has.
fn diverge(source: &mut Broker, nodes: &Nodes) {
    let from = Nodes::of_broker(source);
    let data = source.data_dir();
    let copy = data.with_file_name("copy");
    assert!(source.terminate().success());
    assert!(output(Command::new("cp").arg("-a").args([&data, &copy])).status.success());
    source.restart();
    (0..3).for_each(|_| _ = send(&from, "diverged", 0, plain(7, 10)));
    wait_for_end(nodes, "diverged", 8);
    assert!(source.terminate().success());
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    source.restart();
    send(&from, "diverged", 0, plain(8, 10));
    wait_for_states(nodes, "following diverged following following following");
}

/// Leaves an acknowledged loss, an unacknowledged one, two moved groups and a conflict.
fn store_notes(from: &Nodes, nodes: &Nodes) {
    link(nodes, "promote live --topic=late");
    send(from, "late", 0, plain(9, 10));
    eventually("the late write is noticed", || problem(nodes, "late").contains("not copied"));
    link(nodes, "acknowledge live");

    link(nodes, "pause live");
    // A fetch that was under way may still copy one record.
    eventually("the link is paused", || {
        let offset = send(from, "overtaken", 0, plain(9, 10));
        offset > contents::offset_at(nodes, "overtaken", 0, -1) + 100
    });
    let end = contents::offset_at(from, "overtaken", 0, -1);
    workload::trim(from, "overtaken", end - 1);
    link(nodes, "resume live");
    wait_for_end(nodes, "overtaken", end);
    eventually("the loss is noted", || problem(nodes, "overtaken").contains(LOSS));

    for name in GROUPS {
        commit(from, name, 1);
        wait_for_group(nodes, name, "can_move");
        commit(nodes, name, 4);
        wait_for_group(nodes, name, "moved");
    }
    commit(from, "conflicting", 2);
    wait_for_group(nodes, "conflicting", "conflict");
    // The controller notes a conflict at its next check.
    let checked = group(nodes, "conflicting")["checked_ms"].clone();
    eventually("it is checked again", || group(nodes, "conflicting")["checked_ms"] != checked);
}

fn describe(nodes: &Nodes) -> String {
    let commits = GROUPS.iter().flat_map(|name| contents::commits(nodes, name));
    let lines = Vec::from_iter(links::contents(nodes).into_iter().chain(commits));
    contents::of(nodes, false) + &lines.join("\n") + "\n"
}

fn start(host: Host, parent: TempDir, flags: &[&str]) -> Broker {
    let mut broker = Broker::begin_at(host, parent, flags);
    broker.wait_until_ready();
    broker
}

fn start_source(host: Host, parent: TempDir) -> Broker {
    start(host, parent, &[&FLAGS[..], &LATER_FLAGS].concat())
}

fn connect(setup: &Setup, source: &Broker) {
    let properties = format!("bootstrap.servers={}\n", source.address());
    std::fs::write(setup.link_sources.path().join("live.properties"), properties).unwrap();
}

fn commit(nodes: &Nodes, group: &str, offset: i64) {
    workload::commit_with(nodes, &requests::commit(group, COMPACTED, [(0, offset)], ""));
}

fn find(nodes: &Nodes, list: &str, key: &str, name: &str) -> Value {
    let link = status(nodes).remove(0);
    let found = link[list].as_array().unwrap().iter().find(|entry| entry[key] == name);
    found.cloned().unwrap_or_default()
}

fn mirror(nodes: &Nodes, topic: &str) -> Value {
    find(nodes, "mirrors", "topic", topic)
}

fn problem(nodes: &Nodes, topic: &str) -> String {
    mirror(nodes, topic)["problem"].as_str().unwrap_or_default().to_owned()
}

fn group(nodes: &Nodes, name: &str) -> Value {
    find(nodes, "groups", "group", name)
}

fn wait_for_group(nodes: &Nodes, name: &str, state: &str) {
    eventually(&format!("{name} is {state}"), || group(nodes, name)["state"] == state);
}
