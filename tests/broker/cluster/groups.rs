//! Thousands of consumer groups whose coordinator is killed. Whoever is asked for their offsets before it knows them
//! says so; "no offset" would make consumers begin anew.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::thread;
use std::time::Instant;

use kafka_protocol::messages::FindCoordinatorRequest;
use kafka_protocol::protocol::StrBytes;

use super::nodes::Cluster;
use super::tell;
use crate::support::wire::Wire;
use crate::support::TIMEOUT;

/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
const RETRIABLE: [i16; 3] = [14, 15, 16];
const GROUPS: usize = 5_000;
const TOPIC: &str = "read";
/// Connections that commit at the same time. Each commit waits until a majority has it on disk.
const COMMITTING: usize = 32;
/// Connections to each node that ask for offsets at the same time.
const ASKING: usize = 4;

/// Groups whose offsets nobody has told yet, and how often nodes gave each error code.
struct Asked {
    missing: BTreeSet<usize>,
    codes: BTreeMap<i16, usize>,
}

fn group(number: usize) -> StrBytes {
    StrBytes::from_string(format!("group {number}"))
}

fn offset(number: usize) -> i64 {
    1_000 + number as i64
}

/// Each group commits an offset of its own, and then the node that coordinates most groups is killed.
#[test]
#[ignore = "it takes half a minute: run tests/broker/cluster/run.sh"]
fn thousands_of_groups_outlive_their_coordinator() {
    let mut cluster = Cluster::start();
    cluster.create_topic(TOPIC, 1);
    let homes = commit_all(&cluster);
    tell(&format!("{GROUPS} groups have committed an offset"));
    let coordinated = |node: &usize| homes.iter().filter(|home| *home == node).count();
    let dead = (1..=3).max_by_key(coordinated).unwrap();
    cluster.node(dead).kill();
    tell(&format!("node {dead} is killed, which coordinates {} of them", coordinated(&dead)));
    let asked = Mutex::new(Asked { missing: (0..GROUPS).collect(), codes: BTreeMap::new() });
    thread::scope(|scope| {
        for node in (1..=3).filter(|node| *node != dead) {
            for first in 0..ASKING {
                let (port, asked) = (cluster.port(node), &asked);
                scope.spawn(move || poll(port, first, asked));
            }
        }
    });
    let codes = asked.into_inner().unwrap().codes;
    tell(&format!("all offsets are told; answers by error code: {codes:?}"));
}

/// Commits the offset of each group; gives the nodes that have taken them.
fn commit_all(cluster: &Cluster) -> Vec<usize> {
    let ports = [1, 2, 3].map(|node| cluster.port(node));
    thread::scope(|scope| {
        let share = |first: usize| (first..GROUPS).step_by(COMMITTING).collect();
        let commit = |first| scope.spawn(move || commit_some(ports, share(first)));
        let threads: Vec<_> = (0..COMMITTING).map(commit).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

fn commit_some(ports: [u16; 3], mut left: Vec<usize>) -> Vec<usize> {
    let mut wires = ports.map(Wire::connect);
    let (mut homes, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
    while !left.is_empty() {
        assert!(Instant::now() < deadline, "nobody takes the offsets of {} groups", left.len());
        let keys = left.iter().map(|number| group(*number)).collect();
        let asked = FindCoordinatorRequest::default().with_coordinator_keys(keys);
        let found = wires[0].request(4, &asked);
        let mut coordinators = found.coordinators.iter();
        left.retain(|number| {
            let found = coordinators.next().map_or(-1, |found| found.node_id.0);
            let Ok(node @ 1..) = usize::try_from(found) else { return true };
            let is_taken = commit(&mut wires[node - 1], *number) == 0;
            homes.extend(is_taken.then_some(node));
            !is_taken
        });
    }
    homes
}

/// Commits the offset of a group; gives the error code.
fn commit(wire: &mut Wire, number: usize) -> i16 {
    let request = requests::commit(&group(number), TOPIC, [(0, offset(number))], "");
    let response = wire.request(7, &request);
    response.topics[0].partitions[0].error_code
}

/// Asks one node for a share of the groups of which nobody has told the offset yet, in all versions, without a pause.
fn poll(port: u16, first: usize, asked: &Mutex<Asked>) {
    let (mut wire, deadline) = (Wire::connect(port), Instant::now() + TIMEOUT);
    loop {
        let is_own = |number: &usize| number % ASKING == first;
        let missing = asked.lock().unwrap().missing.iter().copied().filter(is_own).collect();
        let missing: Vec<usize> = missing;
        if missing.is_empty() {
            return;
        }
        assert!(Instant::now() < deadline, "nobody knows the offsets of {} groups", missing.len());
        for number in missing {
            let version = 1 + (number % 9) as i16;
            let (code, found) = committed(&mut wire, number, version);
            let mut asked = asked.lock().unwrap();
            *asked.codes.entry(code).or_default() += 1;
            if code == 0 {
                assert_eq!(found, offset(number), "group {number}, version {version}, port {port}");
                asked.missing.remove(&number);
            } else {
                let is_retriable = RETRIABLE.contains(&code);
                assert!(is_retriable, "group {number}, version {version}: error {code}");
            }
        }
    }
}

/// Error code and offset of a group.
fn committed(wire: &mut Wire, number: usize, version: i16) -> (i16, i64) {
    let request = requests::offset_fetch(&group(number), TOPIC, 0, version);
    requests::committed(&wire.request(version, &request), version)
}
