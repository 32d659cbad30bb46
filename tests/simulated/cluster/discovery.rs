//! Nodes that find each other in the service records of DNS.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use rt::sim::{CrashKind, Simulation};
use shards::config::{DiscoveryOptions, Method, Options};

use crate::cluster::ground::{discovering, Cluster, LIMIT};
use crate::cluster::{check, write};
use crate::seeds::for_seeds;

const RECORDS: &str = "_chronik-raft._tcp.test.";
const ALL: [(&str, u16); 5] =
    [("broker1", 9093), ("broker2", 9093), ("broker3", 9093), ("broker4", 9093), ("broker5", 9093)];
const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
/// From the last record or start until all nodes serve.
const READY_LIMIT: Duration = Duration::from_secs(3);

fn seconds(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn publish(sim: &Simulation, records: &[(&str, u16)]) {
    sim.set_services(RECORDS, Ok(records));
}

/// The server fails for a minute and knows no records for half a minute. Then they appear one after the other,
/// while each node is started, or long after that. Nobody forms a cluster with a part of them.
#[test]
fn records_that_appear_late_lead_to_one_cluster() {
    for_seeds(6, |seed| {
        let order = ORDERS[seed as usize % 6];
        let mut starts = [Duration::ZERO; 3];
        if seed % 2 == 1 {
            (0..3).for_each(|place| starts[order[place]] = seconds(90 + 20 * place as u64));
        }
        let cluster = Cluster::with_options(seed, &starts, discovering);
        cluster.sim.set_services(RECORDS, Err("SERVFAIL"));
        cluster.sim.run_for(seconds(60));
        publish(&cluster.sim, &[]);
        cluster.sim.run_for(seconds(30));
        let mut records = Vec::new();
        for node in order {
            if !records.is_empty() {
                cluster.sim.run_for(seconds(20));
            }
            // Nodes without a record call the others. So all meet as soon as two have one.
            let have_met = records.len() == 2 && starts == [Duration::ZERO; 3];
            assert_eq!(cluster.serves(), have_met, "{records:?} are all that the nodes know");
            records.push(ALL[node]);
            publish(&cluster.sim, &records);
        }
        let complete = cluster.sim.now();
        cluster.await_starts(1);
        assert!(cluster.sim.now() - complete <= READY_LIMIT);
        cluster.id();
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
            write(&client, 1, 0..3).await;
        });
        for node in 1..=3 {
            cluster.crash(node, CrashKind::PowerCut);
        }
        // The members remember each other.
        cluster.sim.set_services(RECORDS, Err("SERVFAIL"));
        for node in 1..=3 {
            cluster.restart(node);
        }
        cluster.await_starts(2);
        cluster.client(|client| async move { check(&client, 3).await });
    });
}

/// The others have found the node at the port in its record, where it no longer listens.
#[test]
fn a_member_whose_raft_port_leaves_its_record_stays_connected() {
    for_seeds(4, |seed| {
        let has_moved = Rc::new(Cell::new(false));
        let is_seen = has_moved.clone();
        let cluster = Cluster::with_options(seed, &[Duration::ZERO; 3], move |node, nodes| {
            let mut options = discovering(node, nodes);
            options.cluster.as_mut().unwrap().peers[0].raft_port +=
                3 * u16::from(node == 1 && is_seen.get());
            options
        });
        publish(&cluster.sim, &ALL[..3]);
        cluster.await_starts(1);
        cluster.client(|client| async move {
            client.acquainted(3).await;
            assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        });
        cluster.crash(1, CrashKind::Kill);
        has_moved.set(true);
        cluster.restart(1);
        cluster.await_start_of(1, 2);
        cluster.sim.run_for(seconds(10));
        cluster.crash(3, CrashKind::Kill);
        cluster.client(|client| async move {
            client.leaders_but(1, "spread", 3).await;
            write(&client, 1, 0..3).await;
        });
    });
}

/// A record at which nobody responds may belong to a node that wants to form a cluster with others.
#[test]
fn a_record_without_a_node_keeps_the_gate_closed() {
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], discovering);
    publish(&cluster.sim, &[ALL[0], ALL[1], ALL[2], ("nobody", 9093)]);
    cluster.sim.run_for(seconds(20));
    assert!(!cluster.serves());
    publish(&cluster.sim, &ALL[..3]);
    cluster.await_starts(1);
    cluster.id();
}

/// The fourth node is started with the others, and the fifth finds a cluster although it has no record yet.
#[test]
fn nodes_that_are_not_expected_join() {
    let times = [0, 0, 0, 0, 20].map(seconds);
    let cluster = Cluster::with_options(2, &times, discovering);
    publish(&cluster.sim, &ALL[..4]);
    cluster.await_starts(1);
    cluster.id();
    cluster.client(|client| async move { client.acquainted(5).await });
}

/// A StatefulSet has five pods while those that form the cluster have no address yet.
#[test]
fn pods_that_are_added_form_no_cluster() {
    let pods = |node, nodes| {
        let mut options = discovering(node, nodes);
        let discovery = discovery_of(&mut options);
        (discovery.expected, discovery.forms_cluster) = (2, node <= 2);
        options
    };
    let cluster = Cluster::with_options(3, &[0, 20, 0, 0, 0].map(seconds), pods);
    publish(&cluster.sim, &ALL[2..]);
    cluster.sim.run_for(seconds(20));
    publish(&cluster.sim, &ALL);
    assert!(!cluster.serves());
    cluster.await_starts(1);
    cluster.id();
    cluster.client(|client| async move { client.acquainted(5).await });
}

/// All names change: first while the nodes restart one after the other and the former names still work, then
/// when all restart at once and only DNS knows the new ones.
#[test]
fn a_domain_is_renamed() {
    let domain = Rc::new(Cell::new(0));
    let now = domain.clone();
    let named = move |node: usize, nodes| {
        let mut options = discovering(node, nodes);
        let host = host(node, now.get());
        options.advertised_addr = Some(host.clone());
        if let Some(cluster) = &mut options.cluster {
            cluster.peers[0].host = host;
        }
        let srv = format!("domain{}", now.get());
        discovery_of(&mut options).method = Method::Dns { srv, server: None };
        options
    };
    let cluster = Cluster::with_options(4, &[Duration::ZERO; 3], named);
    let publish = |domain| {
        let hosts = [1, 2, 3].map(|node| host(node, domain));
        let records = hosts.each_ref().map(|host| (host.as_str(), 9093));
        cluster.sim.set_services(&format!("_chronik-raft._tcp.domain{domain}."), Ok(&records));
        (1..=3).for_each(|node| {
            let place = Some(cluster.node(node));
            cluster.sim.set_name(&host(node, domain), place);
        });
    };
    publish(0);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        write(&client, 1, 0..3).await;
    });
    publish(1);
    domain.set(1);
    for node in 1..=3 {
        cluster.stop(node);
        cluster.revive(node);
    }
    domain.set(2);
    for node in 1..=3 {
        cluster.crash(node, CrashKind::Kill);
        cluster.sim.set_name(&host(node, 0), None);
        cluster.sim.set_name(&host(node, 1), None);
    }
    publish(2);
    (1..=3).for_each(|node| cluster.restart(node));
    cluster.await_starts(3);
    cluster.id();
    cluster.client(|client| async move { check(&client, 3).await });
}

fn host(node: usize, domain: usize) -> String {
    format!("broker{node}.domain{domain}")
}

fn discovery_of(options: &mut Options) -> &mut DiscoveryOptions {
    let cluster = options.cluster.as_mut().expect("it is a member");
    cluster.discovery.as_mut().expect("it looks for the others")
}

#[test]
fn a_node_gives_up_if_that_is_wanted() {
    let short_timeout = |node, nodes| {
        let mut options = discovering(node, nodes);
        options.cluster.as_mut().expect("a member").formation_limit = Some(LIMIT / 2);
        options
    };
    let cluster = Cluster::with_options(5, &[Duration::ZERO], short_timeout);
    publish(&cluster.sim, &ALL[..2]);
    let reason = cluster.await_refusal_of(1);
    assert!(cluster.sim.now() >= rt::Instant::from_nanos(0) + LIMIT / 2);
    for part in ["belongs to no cluster after 30s", "no node responds at broker2:9093"] {
        assert!(reason.contains(part), "{reason}");
    }
}
