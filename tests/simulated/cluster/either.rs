//! Nodes that are told to join port 7946, which is for gossip unless a Raft port responds there.

use std::time::Duration;

use rt::sim::CrashKind;
use shards::config::{Bootstrap, DiscoveryOptions, GossipOptions, Method, Options};

use crate::cluster::ground::{joining, Cluster};
use crate::seeds::for_seeds;

/// A node with `--join` and port 7946 of these nodes; it only joins if it expects none.
fn told(node: usize, others: &[usize], expected: u16, raft_port: u16) -> Options {
    let mut options = joining(node, node);
    let cluster = options.cluster.as_mut().expect("a member");
    cluster.peers[0].raft_port = raft_port;
    cluster.join = others.iter().map(|other| format!("broker{other}:7946")).collect();
    let gossip =
        GossipOptions { bind: ([0; 4], 7946).into(), join: cluster.join.clone(), key: None };
    let method = Method::AddressesOrGossip { addresses: Vec::new(), gossip };
    cluster.discovery = Some(DiscoveryOptions { method, expected, forms_cluster: expected > 0 });
    options
}

/// The fourth node only joins. With odd seeds, 7946 is the Raft port of all.
#[test]
fn nodes_form_and_join_in_any_order_and_after_a_power_cut() {
    for_seeds(8, |seed| {
        let port = [9093, 7946][seed as usize % 2];
        let options = move |node, _| match node {
            4 => told(4, &[1], 0, port),
            _ => told(node, &[node % 3 + 1, (node + 1) % 3 + 1], 3, port),
        };
        let starts = [0, 1, 2, 3].map(|node| Duration::from_secs((node + seed / 2) % 4 * 3));
        let cluster = Cluster::with_options(seed, &starts, options);
        let last = cluster.sim.now() + starts[..3].iter().copied().max().expect("three");
        (1..=3).for_each(|node| cluster.await_start_of(node, 1));
        assert!(cluster.sim.now() - last <= Duration::from_secs(3));
        cluster.await_starts(1);
        (1..=4).for_each(|node| cluster.crash(node, CrashKind::PowerCut));
        for node in (1..=4).rev() {
            cluster.restart(node);
            cluster.sim.run_for(Duration::from_secs(1));
        }
        cluster.await_starts(2);
        cluster.id();
    });
}

/// Gossip finds the others while the first node still listens for a cluster that knows it.
#[test]
fn a_node_that_forms_a_cluster_alone_keeps_what_gossip_finds_meanwhile() {
    let options = |node, _| {
        if node > 1 {
            return told(node, &[1], 0, 9093);
        }
        let mut options = told(1, &[2, 3], 1, 9093);
        options.cluster.as_mut().expect("a member").bootstrap = Bootstrap::Alone;
        options
    };
    let cluster = Cluster::with_options(4, &[Duration::ZERO; 3], options);
    cluster.await_starts(1);
    cluster.id();
}

#[test]
fn nodes_that_expect_no_number_form_no_cluster() {
    let options = |node, _| told(node, &[1, 2, 3], 0, 9093);
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], options);
    cluster.sim.run_for(Duration::from_secs(40));
    assert!(!cluster.serves());
}

/// A cluster may be behind the address at which nothing responds.
#[test]
fn a_silent_address_keeps_the_gate_closed_and_is_named() {
    let options = |node, _| {
        let mut options = told(node, &[1, 2, 3, 9], 3, 9093);
        let limit = (node == 1).then_some(Duration::from_secs(20));
        options.cluster.as_mut().expect("a member").formation_limit = limit;
        options
    };
    let cluster = Cluster::with_options(2, &[Duration::ZERO; 3], options);
    let reason = cluster.await_refusal_of(1);
    assert!(reason.contains("neither gossip nor a Raft port responds at broker9:7946"), "{reason}");
    assert!(!reason.contains("broker2:7946") && !cluster.serves(), "{reason}");
}

#[test]
fn the_kafka_port_of_a_listed_peer_is_named() {
    let options = |node, nodes| {
        let mut options = crate::cluster::ground::options(node, nodes + 1);
        let cluster = options.cluster.as_mut().expect("a member");
        if node == 1 {
            (cluster.peers[1].kafka_port, cluster.peers[1].raft_port) = (9091, 9092);
            cluster.formation_limit = Some(Duration::from_secs(20));
        } else {
            cluster.name = "another".to_owned();
        }
        options
    };
    let reason = Cluster::with_options(3, &[Duration::ZERO; 2], options).await_refusal_of(1);
    assert!(reason.contains("broker2:9092 is the Kafka port"), "{reason}");
}
