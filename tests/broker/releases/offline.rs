//! A node that runs without one of its three data directories.
//!
//! The archive `offline` has the missing directory too, and the substitute for its logs. The node
//! has a bucket and no link, which gives its metadata snapshot a format of its own.

use std::path::Path;

use super::nodes::Nodes;
use super::setup::{as_strs, Setup};
use super::tiered::{self, DATA_DIRS};
use super::workload::{self, create, plain, send};
use super::{contents, has_links, recorded, recording, releases, unpack};
use crate::support::http::get;
use crate::support::{running, Broker};

const NAME: &str = "offline";
const PARTITIONS: i32 = 6;

#[test]
fn a_node_opens_without_an_offline_directory_and_is_intact_when_that_returns() {
    for release in releases().iter().filter(|release| has_links(release)) {
        let setup = Setup::of(release);
        let parent = unpack(release, NAME);
        let without = flags_without_second(&setup, parent.path());
        let mut broker = Broker::begin_at(Box::new(|_| {}), parent, &as_strs(&without));
        broker.wait_until_ready();
        let nodes = Nodes::of_broker(&broker);
        assert!(get(broker.port(), "/health").body.contains("\"offline\":true"));
        for partition in 0..PARTITIONS {
            assert_eq!(contents::read(&nodes, "meanwhile", partition, 0, 1).0.len(), 1);
        }
        broker.kill();
        bring_back(&mut broker, &without);
        contents::assert_same(&recorded(release, NAME), &contents::of(&nodes, false), release);
    }
}

pub fn record(release: &str, program: &Path) {
    let setup = Setup::of(release);
    let mut broker = tiered::start(running(program), tiered::empty_directories(), &setup);
    let nodes = Nodes::of_broker(&broker);
    let fill = |topic| {
        create(&nodes, topic, PARTITIONS, &[]);
        (0..PARTITIONS).for_each(|it| _ = send(&nodes, topic, it, plain(it.into(), 100)));
    };
    tiered::wait_for_restore_point(&broker);
    fill("orders");
    assert!(broker.terminate().success());
    broker.restart();
    fill("logged");
    workload::commit(&nodes, "simple", None, 1);
    create(&nodes, "idle", 1, &[]);
    workload::snapshot_metadata(&nodes);
    broker.kill();
    let without = flags_without_second(&setup, broker.data_dir().parent().unwrap());
    broker.restart_with(&as_strs(&without));
    fill("meanwhile");
    broker.kill();
    recording::pack(release, NAME, &broker);
    bring_back(&mut broker, &without);
    recording::store(release, NAME, &contents::of(&nodes, false));
}

/// The last flag takes the directory offline that has the log of shard 1.
fn flags_without_second(setup: &Setup, parent: &Path) -> Vec<String> {
    let mut flags = tiered::flags(setup, parent);
    flags.push(format!("--offline-data-dirs={}", parent.join(DATA_DIRS[1]).display()));
    flags
}

fn bring_back(broker: &mut Broker, without: &[String]) {
    broker.restart_with(&as_strs(&without[..without.len() - 1]));
}
