//! Quotas in virtual time: the throttle times, and the rates that clients get if they ignore them.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, ApiVersionsRequest, HeartbeatRequest, MetadataRequest,
};
use rt::sim::{DiskFaults, SimOptions, Simulation};

use super::*;
use crate::job::Job;
use crate::node::talk;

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
                let response = node.client("alice").await.call(&produce, 9).await.unwrap();
                assert_eq!((response.throttle_time_ms + 500) / 1000, seconds);
                assert_eq!(admin.call(&produce, 9).await.unwrap().throttle_time_ms, 0);
            }
            set(&mut admin, "user", "consumer_byte_rate", 1e4).await;
            let start = node.shard.now();
            for _ in 0..11 {
                admin.call(&fetch(), 12).await.unwrap();
            }
            // Ten responses of 60 kB are paid for, less the burst of ten seconds.
            assert_eq!(node.shard.now().saturating_since(start).as_secs(), 50);
            let response = node.client("admin").await.call(&fetch(), 12).await.unwrap();
            assert!(
                response.responses.is_empty() && response.throttle_time_ms > 0,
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
                let response =
                    node.client("admin").await.call(&creation(name, count), version).await.unwrap();
                assert_eq!(
                    (response.topics[0].error_code, (response.throttle_time_ms + 500) / 1000),
                    expected
                );
            }
            assert!(node.broker.image().topic("b").is_none());
        },
    );
}

/// Returns a client that may create or delete eleven partitions at once, and then one per second.
async fn with_mutation_rate(node: &Node) -> Client {
    let mut admin = node.client("admin").await;
    assert_eq!(set(&mut admin, "user", "controller_mutation_rate", 1.0).await, 0);
    admin
}

async fn create(client: &mut Client, request: CreateTopicsRequest) -> i16 {
    client.call(&request, 7).await.unwrap().topics[0].error_code
}

#[test]
fn partitions_count_if_their_request_times_out_but_not_if_it_is_refused() {
    // No change is durable within a millisecond.
    let disk = DiskFaults { write_ns: (2_000_000, 2_000_000), ..DiskFaults::default() };
    let sim = Simulation::new(1, SimOptions { disk, ..SimOptions::default() });
    let test =
        async |shard| mutate_in_a_hurry(start(shard, &Arc::new(options(|_| {}))).await).await;
    Job::start(&sim, "node", test).finish(&sim, talk::LIMIT);
}

async fn mutate_in_a_hurry(node: Node) {
    let mut admin = with_mutation_rate(&node).await;
    for (request, code) in [
        (creation("no name", 30), 17),
        (creation("a", 30).with_validate_only(true), 0),
        (creation("a", 30).with_timeout_ms(0), 7),
        (creation("a", 30).with_timeout_ms(1), 7),
        (creation("b", 1), 89),
    ] {
        assert_eq!(create(&mut admin, request).await, code);
    }
    node.shard.sleep(30 * SECOND).await;
    let deletion = requests::delete_topic("a", 1, 5);
    assert_eq!(admin.call(&deletion, 5).await.unwrap().responses[0].error_code, 7);
    assert_eq!(create(&mut admin, creation("b", 1)).await, 89);
}

#[test]
fn parallel_connections_do_not_multiply_the_mutation_rate() {
    run(
        |_| {},
        |node| async move {
            let mut clients = [with_mutation_rate(&node).await, node.client("admin").await];
            for (client, name) in clients.iter_mut().zip(["a", "b"]) {
                client.send(&creation(name, 30), 7).await.unwrap();
            }
            let mut codes = Vec::new();
            for client in &mut clients {
                let response = client.receive::<CreateTopicsRequest>(7).await.unwrap();
                codes.push(response.topics[0].error_code);
            }
            codes.sort_unstable();
            assert_eq!(codes, [0, 89]);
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
                    let response =
                        node.connect(PORT).await.call(&ApiVersionsRequest::default(), 0).await;
                    assert_eq!(response.is_ok(), is_served);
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
                        .call(&MetadataRequest::default(), 12)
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

#[test]
fn denied_requests_take_time_too() {
    run(
        |_| {},
        |node| async move {
            set(&mut node.client("admin").await, "user=alice", "request_percentage", 0.0001).await;
            let mut alice = node.client("alice").await;
            let response = alice.call(&HeartbeatRequest::default(), 4).await.unwrap();
            assert_eq!((response.error_code, response.throttle_time_ms), (30, 1000));
        },
    );
}

#[test]
fn an_unauthenticated_client_cannot_use_up_the_quota_of_a_client_id() {
    run(
        |_| {},
        |node| async move {
            let mut admin = node.client("admin").await;
            // Twenty requests at once.
            assert_eq!(set(&mut admin, "client-id=test", "request_percentage", 0.004).await, 0);
            for _ in 0..30 {
                node.connect(PORT).await.call(&ApiVersionsRequest::default(), 0).await.unwrap();
            }
            let response = admin.call(&MetadataRequest::default(), 12).await.unwrap();
            assert_eq!(response.throttle_time_ms, 0);
        },
    );
}
