//! A connection that moves to the shard of its partition keeps its order, its TLS and its login.

use std::ops::Range;

use kafka_protocol::messages::ProduceRequest;
use security::tls::{ClientAuth, Transport, Trust, NODE_NAME};

use super::certificates::{acceptor, authority, trusted};
use super::*;
use crate::node::talk::{produce_request, told, PRODUCE_VERSION};

/// Writes the records with these offsets, two requests at a time.
async fn write(client: &mut Client, partition: i32, offsets: Range<i64>) {
    let request = produce_request(partition, 5000, batch(10).build().unwrap().bytes);
    for first in offsets.step_by(2) {
        for _ in 0..2 {
            client.send(&request, PRODUCE_VERSION).await.unwrap();
        }
        for offset in [first, first + 1] {
            let told = told(client.receive::<ProduceRequest>(PRODUCE_VERSION).await.unwrap());
            assert_eq!((told.error_code, told.base_offset), (0, offset));
        }
    }
}

/// How many connections have moved, and how many are open.
async fn counts(node: &Node) -> (u64, u64) {
    let of_shard = |broker: shards::Broker| async move { broker.network().stats.snapshot() };
    let all = node.broker.call_all(of_shard).await;
    all.iter().fold((0, 0), |sum, it| (sum.0 + it.connections_moved, sum.1 + it.connections_open))
}

#[test]
fn a_connection_follows_its_partition_and_stays_the_same_client() {
    let ours = authority();
    let tls = acceptor(&ours, |_| ClientAuth::None);
    let adjust = |security: &mut SecurityOptions| {
        security.listeners[0].tls = Some(tls);
        security.session_max = Some(100 * SECOND);
    };
    run_on_shards(2, adjust, |node| async move {
        let trust = Trust::new(&trusted(&ours), None).unwrap();
        let socket = node.shard.connect(([127, 0, 0, 1], PORT).into()).await.unwrap();
        let transport = Transport::connect(socket, NODE_NAME, &trust).await.unwrap();
        let mut client = Client::over(transport, "moving");
        node.log_in(&mut client, "alice").await.unwrap();
        let allowed =
            [Operation::Create, Operation::Write].map(|it| allow(it, Resource::Topic, "t"));
        node.set_acls(allowed).await;
        assert_eq!(client.call(&creation("t", 2), 7).await.unwrap().topics[0].error_code, 0);
        write(&mut client, 0, 0..300).await;
        let (before, _) = counts(&node).await;
        write(&mut client, 1, 0..600).await;
        assert_eq!(counts(&node).await, (before + 1, 1));
        assert_eq!(client.call(&creation("u", 1), 7).await.unwrap().topics[0].error_code, 29);

        assert_eq!(node.log_in(&mut client, "alice").await.unwrap(), 100_000);
        let end = node.shard.now() + 100 * SECOND;
        write(&mut client, 0, 300..600).await;
        assert_eq!(counts(&node).await, (before + 2, 1));

        client.call(&fetch(), 12).await.unwrap();
        write(&mut client, 1, 600..900).await;
        assert_eq!(counts(&node).await, (before + 2, 1), "a consumer stays with its session");
        node.shard.sleep_until(end).await;
        assert!(client.call(&fetch(), 12).await.is_err(), "its session has expired");
    });
}
