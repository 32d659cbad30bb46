//! Clusters with mutual TLS between their nodes, and with several listeners.

use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use net::client::Client;
use rt::sim::CrashKind;
use security::tls::{Authorities, Authority, Keystore, NodeTls, Role, NODE_NAME};
use security::Reloadable;
use shards::config::{ListenerOptions, Options};

use crate::cluster::ground::{options, Cluster};

#[test]
fn records_are_replicated_over_mutual_tls() {
    let authority = Authority::generate(std::time::UNIX_EPOCH.elapsed().unwrap()).unwrap();
    let own = Keystore::parse(authority.issue(Role::Node, 1).unwrap().as_bytes()).unwrap();
    let trusted = Authorities::parse(authority.certificate_pem().unwrap().as_bytes()).unwrap();
    let tls = Reloadable::new(
        NodeTls::new(own, trusted, &[NODE_NAME.into()], &Default::default()).unwrap(),
    );
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], move |node, nodes| {
        let mut options = options(node, nodes);
        options.security.node_tls = Some(tls.clone());
        options
    });
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 3, 3).await, 0);
        crate::cluster::write(&client, 1, 0..2).await;
    });
    cluster.crash(1, CrashKind::Kill);
    cluster.client(|client| async move {
        client.leaders_but(2, "spread", 1).await;
        crate::cluster::write(&client, 2, 2..3).await;
        // It is longer than all that a peer may send before it has authenticated.
        let leader = client.leaders(2, "spread").await[0];
        assert_eq!(client.produce(leader, "spread", 0, &"x".repeat(40_000)).await, (0, 3));
    });
    cluster.revive(1);
    cluster.client(|client| async move { client.in_sync(2, "spread", &[1, 2, 3]).await });
}

const OTHER_PORT: u16 = 9094;

/// The first two nodes have a second listener.
fn with_other_listener(node: usize, nodes: usize) -> Options {
    let mut options = options(node, nodes);
    let first = options.listeners().remove(0);
    let other = ListenerOptions {
        name: "OTHER".into(),
        bind: (first.bind.ip(), OTHER_PORT).into(),
        advertised_port: OTHER_PORT,
        ..first.clone()
    };
    options.security.listeners = if node < 3 { vec![first, other] } else { vec![first] };
    options
}

#[test]
fn a_node_without_the_listener_is_left_out_and_its_partitions_have_no_leader() {
    let cluster = Cluster::with_options(1, &[Duration::ZERO; 3], with_other_listener);
    cluster.await_starts(1);
    cluster.client(|client| async move {
        client.acquainted(3).await;
        assert_eq!(client.create(1, "spread", 3, 1).await, 0);
        let leaders = client.leaders(1, "spread").await;
        let address = (client.addresses[0], OTHER_PORT).into();
        let mut other = Client::connect(&client.shard, address, "test").await.unwrap();
        for (version, code) in [(5, 5), (6, 72)] {
            let all = MetadataRequest::default().with_topics(None);
            let response = other.call(&all, version).await.unwrap();
            let brokers = response.brokers.iter().map(|it| (it.node_id.0, it.port as u16));
            assert_eq!(Vec::from_iter(brokers), [(1, OTHER_PORT), (2, OTHER_PORT)]);
            let codes = response.topics[0].partitions.iter().map(|it| it.error_code);
            let expected = leaders.iter().map(|leader| if *leader == 3 { code } else { 0 });
            assert!(leaders.contains(&3) && codes.eq(expected), "{response:?}");
        }
    });
}
