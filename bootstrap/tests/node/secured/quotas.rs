//! Quotas in virtual time: the throttle times, and the rates that clients get if they ignore them.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{AlterClientQuotasRequest, ApiVersionsRequest};

use super::*;
use crate::talk;

/// The entity is `TYPE`, for the default, or `TYPE=NAME`.
async fn set(client: &mut Client, entity: &'static str, key: &'static str, value: f64) -> i16 {
    let mut parts = entity.split('=').map(Into::into);
    let entity = EntityData::default()
        .with_entity_type(parts.next().unwrap())
        .with_entity_name(parts.next());
    let operation = OpData::default().with_key(key.into()).with_value(value);
    let entry = EntryData::default().with_entity(vec![entity]).with_ops(vec![operation]);
    client
        .call(&AlterClientQuotasRequest::default().with_entries(vec![entry]), 1)
        .await
        .unwrap()
        .entries[0]
        .error_code
}

#[test]
fn the_connections_of_a_user_share_the_most_specific_quota() {
    run(
        |security| security.has_acls = false,
        |node| async move {
            let mut admin = node.client("admin").await;
            talk::create(&mut admin).await;
            for (entity, rate) in [("user=alice", 1e4), ("user", 1e9), ("client-id=test", 1.0)] {
                assert_eq!(set(&mut admin, entity, "producer_byte_rate", rate).await, 0);
            }
            let produce = talk::produce_request(0, 5000, batch(60_000).build().unwrap().bytes);
            for seconds in [0, 2, 8, 14] {
                let answer = node.client("alice").await.call(&produce, 9).await.unwrap();
                assert_eq!((answer.throttle_time_ms + 500) / 1000, seconds);
                assert_eq!(admin.call(&produce, 9).await.unwrap().throttle_time_ms, 0);
            }
            set(&mut admin, "user", "consumer_byte_rate", 1e4).await;
            let start = node.shard.now();
            for _ in 0..11 {
                admin.call(&fetch(), 12).await.unwrap();
            }
            // Ten answers of 60 kB are paid for, less the burst of ten seconds.
            assert_eq!(node.shard.now().saturating_since(start).as_secs(), 50);
            let answer = node.client("admin").await.call(&fetch(), 12).await.unwrap();
            assert!(
                answer.responses.is_empty() && answer.throttle_time_ms > 0,
                "a new connection escapes"
            );
        },
    );
}

#[test]
fn too_many_new_partitions_are_refused_or_delayed() {
    run(
        |_| {},
        |node| async move {
            set(&mut node.client("admin").await, "user", "controller_mutation_rate", 1.0).await;
            for (name, count, version, expected) in
                [("a", 15, 7, (0, 0)), ("b", 2, 7, (89, 4)), ("c", 2, 5, (0, 6))]
            {
                let answer =
                    node.client("admin").await.call(&creation(name, count), version).await.unwrap();
                assert_eq!(
                    (answer.topics[0].error_code, (answer.throttle_time_ms + 500) / 1000),
                    expected
                );
            }
            assert!(node.broker.image().topic("b").is_none());
        },
    );
}

#[test]
fn an_address_opens_connections_at_its_rate() {
    run(
        |_| {},
        |node| async move {
            let mut admin = node.client("admin").await;
            for (entity, rate, code) in [
                ("user", 2.0, 42),
                ("ip=a", 2.0, 42),
                ("ip", 0.0, 42),
                ("ip", 1.5, 42),
                ("ip", 2.0, 0),
            ] {
                assert_eq!(set(&mut admin, entity, "connection_creation_rate", rate).await, code);
            }
            for _ in 0..2 {
                for is_served in [true, true, false, false] {
                    let answer =
                        node.connect(PORT).await.call(&ApiVersionsRequest::default(), 0).await;
                    assert_eq!(answer.is_ok(), is_served);
                }
                node.shard.sleep(SECOND).await;
            }
        },
    );
}

#[test]
fn requests_that_take_too_much_time_are_delayed_by_a_second_at_most() {
    run(
        |_| {},
        |node| async move {
            // Two requests a second and twenty at once, since handlers take no virtual time.
            for (percent, requests, throttle_ms) in
                [(0.004, 30, 400..=500), (0.0001, 3, 1000..=1000)]
            {
                let mut client = node.client("admin").await;
                assert_eq!(set(&mut client, "user", "request_percentage", percent).await, 0);
                let (start, mut last) = (node.shard.now(), 0);
                for _ in 0..requests {
                    last = client
                        .call(&kafka_protocol::messages::MetadataRequest::default(), 12)
                        .await
                        .unwrap()
                        .throttle_time_ms;
                }
                let seconds = node.shard.now().saturating_since(start).as_secs();
                assert!(
                    throttle_ms.contains(&last) && (2..=5).contains(&seconds),
                    "{last} ms, {seconds} s"
                );
            }
        },
    );
}
