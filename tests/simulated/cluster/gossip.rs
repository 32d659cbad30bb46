//! Nodes that find each other by gossip.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use ::gossip::{Gossip, Member};
use rt::sim::CrashKind;
use rt::Shard;
use shards::config::{DiscoveryOptions, GossipOptions, Method, Options};
use uuid::Uuid;

use crate::cluster::ground::{joining, Cluster};
use crate::cluster::{check, write};

const READY_LIMIT: Duration = Duration::from_secs(3);

/// A cluster of three nodes that share a key; each is told these nodes.
fn gossiping(told: &'static [usize]) -> impl Fn(usize, usize) -> Options + Clone {
    with_key(told, Some("a key that all nodes have"))
}

fn with_key(
    told: &'static [usize],
    key: Option<&'static str>,
) -> impl Fn(usize, usize) -> Options + Clone {
    move |node, nodes| {
        let mut options = joining(node, nodes);
        options.cluster.iter_mut().for_each(|cluster| cluster.join.clear());
        let gossip = GossipOptions {
            bind: ([0; 4], 7946).into(),
            join: told.iter().map(|node| format!("broker{node}:7946")).collect(),
            key: key.map(str::to_owned),
        };
        let discovery =
            DiscoveryOptions { method: Method::Gossip(gossip), expected: 3, forms_cluster: true };
        options.cluster.iter_mut().for_each(|it| it.discovery = Some(discovery.clone()));
        options
    }
}

#[test]
fn nodes_that_are_told_one_of_them_form_a_cluster() {
    let late = Duration::from_secs(10);
    let times = [Duration::ZERO, Duration::ZERO, late, late * 2];
    let cluster = Cluster::with_options(1, &times, gossiping(&[1]));
    let third_start = cluster.sim.now() + late;
    cluster.sim.run_for(late);
    assert!(!cluster.serves(), "two of three are not enough");
    (1..=3).for_each(|node| cluster.await_start_of(node, 1));
    assert!(cluster.sim.now() - third_start <= READY_LIMIT);
    cluster.await_starts(1);
    cluster.id();
    cluster.client(|client| async move {
        client.acquainted(4).await;
        assert_eq!(client.create(4, "spread", 3, 3).await, 0);
        write(&client, 4, 0..3).await;
    });
    // The one that everybody was told stays away.
    (1..=4).for_each(|node| cluster.crash(node, CrashKind::PowerCut));
    (2..=4).for_each(|node| cluster.restart(node));
    (2..=4).for_each(|node| cluster.await_start_of(node, 2));
    cluster.revive(1);
    cluster.id();
    cluster.client(|client| async move { check(&client, 3).await });
}

/// Each half has as many nodes as are to form a cluster.
#[test]
fn two_halves_of_a_partitioned_network_form_no_cluster() {
    for partitioned_ms in [0, 300, 2_000] {
        let starts = [Duration::from_millis(100); 6];
        let cluster = Cluster::with_options(partitioned_ms, &starts, gossiping(&[1, 4]));
        cluster.sim.run_for(Duration::from_millis(partitioned_ms));
        for (one, other) in (1..=3).flat_map(|one| (4..=6).map(move |other| (one, other))) {
            cluster.block(one, other);
            cluster.block(other, one);
        }
        cluster.sim.run_for(Duration::from_secs(20));
        cluster.sim.heal_all();
        cluster.await_starts(1);
        cluster.id();
    }
}

#[test]
fn a_node_that_moves_before_there_is_a_cluster_keeps_nobody_waiting() {
    let place = Rc::new(Cell::new("former"));
    let now = place.clone();
    let moving = move |node: usize, nodes| {
        let mut options = gossiping(&[1])(node, nodes);
        if let (2, Some(cluster)) = (node, &mut options.cluster) {
            options.advertised_addr = Some(now.get().to_owned());
            cluster.peers[0].host = now.get().to_owned();
        }
        options
    };
    let late = Duration::from_secs(10);
    let cluster = Cluster::with_options(1, &[Duration::ZERO, Duration::ZERO, late], moving);
    cluster.sim.set_name("former", Some(cluster.node(2)));
    cluster.sim.run_for(late / 2);
    cluster.crash(2, CrashKind::Kill);
    cluster.sim.set_name("former", None);
    cluster.sim.set_name("latter", Some(cluster.node(2)));
    place.set("latter");
    cluster.restart(2);
    cluster.await_starts(1);
    cluster.id();
}

/// Without a key anybody can name nodes that do not exist.
#[test]
fn invented_nodes_keep_nobody_from_joining() {
    let late = Duration::from_secs(20);
    let times = [Duration::ZERO, Duration::ZERO, Duration::ZERO, late];
    let cluster = Cluster::with_options(1, &times, with_key(&[1], None));
    let begun = cluster.sim.now();
    (1..=3).for_each(|node| cluster.await_start_of(node, 1));
    cluster.sim.add_node("stranger", 1, invent);
    cluster.sim.run_until(|sim| sim.now() - begun >= late, late);
    cluster.await_start_of(4, 1);
    assert!(cluster.sim.now() - begun - late <= READY_LIMIT);
}

async fn invent(shard: Shard) {
    let socket = shard.datagrams(([0; 4], 7946).into()).expect("a free port");
    let target = shard.resolve("broker1", 7946).await.expect("its name")[0];
    loop {
        for number in 0..250 {
            let (node, uuid) = (wal::NodeId(number), Uuid::from_u128(1000 + number as u128));
            let (generation, host) = (shard.wall_ms() as u64, format!("10.9.9.{number}"));
            let own = Member::new(node, uuid, generation, host, [7946, 9093]);
            for (_, datagram) in Gossip::new(own, None, "test", 1).call(target, shard.now()).send {
                socket.send_to(&datagram, target).expect("the node is there");
            }
        }
        shard.sleep(Duration::from_secs(5)).await;
    }
}
