//! Nodes that take the initial members from the service records of DNS, because nobody has counted them.

use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::{DiscoveryOptions, Method, Options};

use crate::cluster::ground::{discovering, Cluster};
use crate::seeds::for_seeds;

/// The TTL of simulated records, and ten seconds.
const STEADY: Duration = Duration::from_secs(15);
const READY_LIMIT: Duration = Duration::from_secs(3);

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Each node reads a domain of its own, as if it had its own cache.
fn counting(node: usize, nodes: usize) -> Options {
    reading(&format!("view{node}"), 0, discovering(node, nodes))
}

fn reading(domain: &str, expected: u16, mut options: Options) -> Options {
    let method = Method::Dns { srv: domain.to_owned(), server: None };
    let discovery = DiscoveryOptions { method, expected, forms_cluster: true };
    options.cluster.as_mut().expect("a member").discovery = Some(discovery);
    options
}

fn publish(cluster: &Cluster, name: &str, hosts: impl Iterator<Item = String>) {
    let hosts: Vec<_> = hosts.collect();
    let records: Vec<_> = hosts.iter().map(|host| (host.as_str(), 9093)).collect();
    cluster.sim.set_services(name, Ok(&records));
}

/// From now on `readers` see records of the nodes `named`.
fn show(cluster: &Cluster, readers: &[usize], named: &[usize]) {
    for reader in readers {
        let hosts = named.iter().map(|node| format!("broker{node}"));
        publish(cluster, &format!("_chronik-raft._tcp.view{reader}"), hosts);
    }
}

fn stays_unformed(cluster: &Cluster, time: Duration) {
    cluster.sim.run_for(time);
    assert!(!cluster.serves());
}

fn is_formed_when_steady(cluster: &Cluster) {
    stays_unformed(cluster, STEADY);
    let steady = cluster.sim.now();
    cluster.await_starts(1);
    assert!(cluster.sim.now() - steady <= READY_LIMIT);
    cluster.id();
}

const ALL: [usize; 6] = [1, 2, 3, 4, 5, 6];

#[test]
fn three_records_or_more_form_a_cluster_when_they_are_steady() {
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 4], counting);
    show(&cluster, &ALL, &[1, 2]);
    stays_unformed(&cluster, seconds(40));
    for named in [&[1, 2, 3][..], &[1, 2, 3, 4], &[1, 2, 3]] {
        show(&cluster, &ALL, named);
        stays_unformed(&cluster, seconds(12));
    }
    show(&cluster, &ALL, &[1, 2, 3, 4]);
    is_formed_when_steady(&cluster);
}

#[test]
fn a_silent_record_or_another_view_keeps_the_gate_closed() {
    let cluster = Cluster::with_options(2, &[Duration::ZERO; 4], counting);
    show(&cluster, &ALL, &[1, 2, 3, 4, 5]);
    stays_unformed(&cluster, seconds(30));
    show(&cluster, &[1, 2, 3], &[1, 2, 3]);
    show(&cluster, &[4], &[2, 3, 4]);
    stays_unformed(&cluster, seconds(30));
    // It has no record, and joins.
    show(&cluster, &[4], &[1, 2, 3]);
    cluster.await_starts(1);
    cluster.id();
}

#[test]
fn a_node_that_restarts_or_cannot_read_the_records_waits_anew() {
    let cluster = Cluster::with_options(3, &[Duration::ZERO; 3], counting);
    show(&cluster, &ALL, &[1, 2, 3]);
    stays_unformed(&cluster, seconds(12));
    cluster.crash(2, CrashKind::PowerCut);
    cluster.restart(2);
    stays_unformed(&cluster, seconds(8));
    cluster.sim.set_services("_chronik-raft._tcp.view3", Err("SERVFAIL"));
    stays_unformed(&cluster, seconds(20));
    show(&cluster, &[3], &[1, 2, 3]);
    is_formed_when_steady(&cluster);
}

/// DNS that checks health shows each half only itself.
#[test]
fn two_halves_of_a_partitioned_network_form_no_cluster_when_their_records_shrink() {
    let cluster = Cluster::with_options(4, &[Duration::ZERO; 6], counting);
    show(&cluster, &ALL, &ALL);
    stays_unformed(&cluster, seconds(5));
    for (one, other) in (1..=3).flat_map(|one| (4..=6).map(move |other| (one, other))) {
        cluster.block(one, other);
        cluster.block(other, one);
    }
    ALL.chunks(3).for_each(|half| show(&cluster, half, half));
    stays_unformed(&cluster, seconds(30));
    cluster.sim.heal_all();
    stays_unformed(&cluster, seconds(30));
    show(&cluster, &ALL, &ALL);
    is_formed_when_steady(&cluster);
}

/// A node loses power at some write of the formation, and the records grow meanwhile.
#[test]
fn a_crash_in_the_formation_and_new_records_lead_to_one_cluster() {
    for_seeds(9, |seed| {
        let cluster = Cluster::with_options(seed, &[Duration::ZERO; 4], counting);
        show(&cluster, &ALL, &[1, 2, 3]);
        stays_unformed(&cluster, seconds(12));
        let node = 1 + seed as usize % 3;
        let operation = cluster.disk(node).operations() + 1 + seed / 3 % 8 * 5;
        cluster.sim.crash_at_disk_operation(cluster.node(node), operation, CrashKind::PowerCut);
        assert!(cluster.sim.run_until(|_| !cluster.is_running(node), STEADY));
        show(&cluster, &ALL, &[1, 2, 3, 4]);
        cluster.restart(node);
        cluster.await_starts(1);
        cluster.id();
    });
}

/// The new nodes would be enough for a cluster, and the members are down when they start.
#[test]
fn nodes_that_are_added_to_the_records_join() {
    let cluster = Cluster::with_options(5, &[0, 0, 0, 30, 30, 30].map(seconds), counting);
    show(&cluster, &ALL, &[1, 2, 3]);
    cluster.sim.run_for(seconds(25));
    let id = cluster.id();
    (1..=3).for_each(|node| cluster.crash(node, CrashKind::Kill));
    show(&cluster, &ALL, &ALL);
    cluster.sim.run_for(seconds(40));
    (1..=3).for_each(|node| cluster.restart(node));
    cluster.await_starts(1);
    assert_eq!(cluster.id(), id);
}

#[test]
fn nodes_with_and_without_an_expected_number_form_a_cluster_together_under_the_port_name_raft() {
    let mixed =
        |node, nodes| reading("test", if node == 2 { 0 } else { 3 }, discovering(node, nodes));
    let cluster = Cluster::with_options(6, &[Duration::ZERO; 3], mixed);
    cluster.sim.set_services("_chronik-raft._tcp.test", Err("REFUSED"));
    publish(&cluster, "_raft._tcp.test", (1..=3).map(|node| format!("broker{node}")));
    is_formed_when_steady(&cluster);
}

#[test]
fn the_port_name_chronik_raft_comes_first() {
    let cluster = Cluster::with_options(7, &[Duration::ZERO; 3], counting);
    publish(&cluster, "_raft._tcp.view1", ["elsewhere".to_owned()].into_iter());
    cluster.sim.run_for(seconds(5));
    show(&cluster, &ALL, &[1, 2, 3]);
    is_formed_when_steady(&cluster);
}

/// A StatefulSet has six pods while the first three have no address.
#[test]
fn pods_that_are_added_form_no_cluster() {
    let pod = |node: usize| format!("chronik-{}.chronik.svc", node + 2);
    let pods = move |node, _| {
        let mut options = reading("chronik.svc", 0, discovering(node + 3, 6));
        options.cluster.as_mut().expect("a member").peers[0].host = pod(node);
        options
    };
    let cluster = Cluster::with_options(8, &[Duration::ZERO; 3], pods);
    (1..=3).for_each(|node| cluster.sim.set_name(&pod(node), Some(cluster.node(node))));
    publish(&cluster, "_chronik-raft._tcp.chronik.svc", (1..=3).map(pod));
    stays_unformed(&cluster, seconds(40));
}
