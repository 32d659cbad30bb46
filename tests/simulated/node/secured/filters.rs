//! Responses contain only what their client may see, and denied parts of a request have no effect.

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::*;
use Operation::{Create, Describe, Read, Write};
use Resource::{Group, Topic};

use super::*;
use crate::node::talk;

/// Creates the topics `t` and `u`, and returns admin and alice.
async fn prepare(node: &Node) -> (Client, Client) {
    let mut admin = node.client("admin").await;
    for name in ["t", "u"] {
        admin.call(&creation(name, 1), 7).await.unwrap();
    }
    (admin, node.client("alice").await)
}

async fn metadata(client: &mut Client, name: Option<&'static str>, version: i16) -> Vec<String> {
    let asked =
        name.map(|it| vec![MetadataRequestTopic::default().with_name(Some(TopicName(it.into())))]);
    let response =
        client.call(&MetadataRequest::default().with_topics(asked), version).await.unwrap();
    response
        .topics
        .into_iter()
        .map(|it| format!("{} {}", it.name.unwrap().0, it.error_code))
        .collect()
}

#[test]
fn topics_are_hidden_and_not_created_without_permission() {
    run(
        |_| {},
        |node| async move {
            let (_, mut alice) = prepare(&node).await;
            node.set_acls([allow(Write, Topic, "t"), allow(Describe, Topic, "new")]).await;
            assert_eq!(metadata(&mut alice, None, 12).await, ["t 0"]);
            assert!(metadata(&mut node.connect(OPEN_PORT).await, None, 12).await.is_empty());
            assert_eq!(metadata(&mut alice, Some("u"), 0).await, ["u 29"]);
            assert_eq!(metadata(&mut alice, Some("new"), 12).await, ["new 29"]);
            assert!(node.broker.image().topic("new").is_none());
            let one = DescribeTopicPartitionsRequest::default().with_response_partition_limit(1);
            let page = alice.call(&one, 0).await.unwrap();
            assert_eq!(
                (page.topics[0].topic_authorized_operations, page.next_cursor),
                (1 << 4 | 1 << 8, None)
            );
            let idempotent = InitProducerIdRequest::default().with_transactional_id(None);
            assert_eq!(alice.call(&idempotent, 4).await.unwrap().error_code, 0);
            node.set_acls([allow(Create, Topic, "*"), allow(Describe, Topic, "new")]).await;
            assert_eq!(metadata(&mut alice, Some("new"), 12).await, ["new 0"]);
            let made = alice.call(&creation("v", 1), 7).await.unwrap().topics.remove(0);
            assert_eq!(
                (made.error_code, made.topic_config_error_code, made.configs),
                (0, 29, Some(vec![]))
            );
        },
    );
}

#[test]
fn denied_records_are_neither_written_nor_read_through_a_session() {
    run(
        |_| {},
        |node| async move {
            let (mut admin, mut alice) = prepare(&node).await;
            let records = batch(1).build().unwrap().bytes;
            node.set_acls([allow(Read, Topic, "t")]).await;
            let session = alice.call(&fetch().with_session_epoch(0), 12).await.unwrap().session_id;
            assert_eq!(talk::produce(&mut alice, records.clone()).await.error_code, 29);
            assert_eq!(talk::produce(&mut admin, records.clone()).await.base_offset, 0);
            let as_replica = alice.call(&fetch().with_replica_id(BrokerId(2)), 12).await.unwrap();
            assert_eq!(as_replica.responses[0].partitions[0].error_code, 29);
            node.set_acls([]).await;
            let next = FetchRequest::default().with_session_id(session).with_session_epoch(1);
            let read =
                alice.call(&next, 12).await.unwrap().responses.remove(0).partitions.remove(0);
            assert_eq!((read.error_code, read.records.unwrap_or_default().len()), (29, 0));
            let in_flight = talk::produce_request(0, 100, records).with_acks(0);
            assert!(node.shard.timeout(SECOND, alice.call(&in_flight, 9)).await.unwrap().is_err());
        },
    );
}

/// Writes a record, and returns the error code and the bytes that the waiting Fetch of alice gets.
async fn write_and_receive(admin: &mut Client, alice: &mut Client) -> (i16, usize) {
    assert_eq!(talk::produce(admin, batch(1).build().unwrap().bytes).await.error_code, 0);
    let mut response = alice.receive::<FetchRequest>(12).await.unwrap();
    let read = response.responses.remove(0).partitions.remove(0);
    (read.error_code, read.records.unwrap_or_default().len())
}

#[test]
fn a_waiting_fetch_gets_no_records_after_its_permission_was_revoked() {
    run(
        |_| {},
        |node| async move {
            let (mut admin, mut alice) = prepare(&node).await;
            node.set_acls([allow(Read, Topic, "t")]).await;
            alice.send(&endless_fetch(), 12).await.unwrap();
            node.shard.sleep(SECOND).await;
            node.set_acls([]).await;
            assert_eq!(write_and_receive(&mut admin, &mut alice).await, (29, 0));
        },
    );
}

#[test]
fn a_waiting_fetch_ends_with_its_session_which_can_still_be_renewed() {
    run(
        |security| security.session_max = Some(20 * SECOND),
        |node| async move {
            let (_, mut alice) = prepare(&node).await;
            node.set_acls([allow(Read, Topic, "t")]).await;
            alice.send(&endless_fetch(), 12).await.unwrap();
            node.shard.sleep(20 * SECOND).await;
            let mut admin = node.client("admin").await;
            assert_eq!(write_and_receive(&mut admin, &mut alice).await, (0, 0));
            node.log_in(&mut alice, "alice").await.unwrap();
        },
    );
}

#[test]
fn a_client_without_acls_learns_which_ids_exist_and_that_it_may_do_nothing() {
    run(
        |_| {},
        |node| async move {
            let (_, mut alice) = prepare(&node).await;
            let known = node.broker.image().topic("t").unwrap().id.0;
            for (id, code) in [(known, 29), (uuid::Uuid::from_u128(7), 100)] {
                let mut request = fetch();
                (request.topics[0].topic, request.topics[0].topic_id) = (Default::default(), id);
                let response = alice.call(&request, 13).await.unwrap();
                assert_eq!(response.responses[0].partitions[0].error_code, code);
            }
            let asked =
                DescribeClusterRequest::default().with_include_cluster_authorized_operations(true);
            let response = alice.call(&asked, 1).await.unwrap();
            assert_eq!((response.error_code, response.cluster_authorized_operations), (0, 0));
        },
    );
}

#[test]
fn a_denial_of_writes_hides_no_topic_and_leaves_the_rest_of_a_prefix() {
    run(
        |_| {},
        |node| async move {
            let (_, mut alice) = prepare(&node).await;
            let idempotent = InitProducerIdRequest::default().with_transactional_id(None);
            let records = batch(1).build().unwrap().bytes;
            node.client("admin").await.call(&creation("tx", 1), 7).await.unwrap();
            let produce = requests::produce("tx", 0, records, 5000);
            for (denied, code) in [("tx", 0), ("*", 31)] {
                let mut denial = allow(Write, Topic, denied);
                (denial.grant.principal, denial.grant.allows) = ("User:*".into(), false);
                node.set_acls([Acl { is_prefix: true, ..allow(Write, Topic, "t") }, denial]).await;
                assert_eq!(talk::told(alice.call(&produce, 9).await.unwrap()).error_code, 29);
                assert_eq!(metadata(&mut alice, Some("tx"), 12).await, ["tx 0"]);
                assert_eq!(alice.call(&idempotent, 4).await.unwrap().error_code, code);
            }
        },
    );
}

#[test]
fn groups_and_their_offsets_are_hidden() {
    run(
        |_| {},
        |node| async move {
            let (mut admin, mut alice) = prepare(&node).await;
            admin.call(&FindCoordinatorRequest::default().with_key("g".into()), 3).await.unwrap();
            node.shard.sleep(SECOND).await;
            let id = |name: &'static str| GroupId(name.into());
            let topics = ["t", "u"].map(|name| {
                OffsetCommitRequestTopic::default()
                    .with_name(TopicName(name.into()))
                    .with_partitions(vec![Default::default()])
            });
            let commit = |group| {
                OffsetCommitRequest::default().with_group_id(id(group)).with_topics(topics.to_vec())
            };
            let all = OffsetFetchRequest::default().with_group_id(id("g")).with_topics(None);
            node.set_acls([allow(Read, Group, "g"), allow(Read, Topic, "t")]).await;
            alice.call(&commit("g"), 8).await.unwrap();
            assert_eq!(admin.call(&all, 7).await.unwrap().topics.len(), 1);
            for group in ["g", "h"] {
                admin.call(&commit(group), 8).await.unwrap();
            }
            let named = ["t", "u"].map(|name| {
                offset_fetch_request::OffsetFetchRequestTopic::default()
                    .with_name(TopicName(name.into()))
                    .with_partition_indexes(vec![0])
            });
            let response =
                alice.call(&all.clone().with_topics(Some(named.into())), 7).await.unwrap();
            let codes = response.topics.iter().map(|it| it.partitions[0].error_code);
            assert_eq!(Vec::from_iter(codes), [0, 29]);
            let group = OffsetFetchRequestGroup::default().with_group_id(id("g")).with_topics(None);
            let batched = OffsetFetchRequest::default().with_groups(vec![group]);
            for (mut client, seen) in [(admin, 2), (alice, 1)] {
                assert_eq!(client.call(&all, 7).await.unwrap().topics.len(), seen);
                assert_eq!(client.call(&batched, 8).await.unwrap().groups[0].topics.len(), seen);
                assert_eq!(
                    client.call(&ListGroupsRequest::default(), 4).await.unwrap().groups.len(),
                    seen
                );
            }
        },
    );
}

#[test]
fn resources_without_acls_can_be_open_but_the_cluster_cannot() {
    run(
        |security| security.allows_without_acl = true,
        |node| async move {
            let (_, mut alice) = prepare(&node).await;
            node.set_acls([allow(Create, Topic, "u")]).await;
            assert_eq!(metadata(&mut alice, None, 12).await, ["t 0"]);
            assert_eq!(
                alice.call(&DescribeAclsRequest::default(), 3).await.unwrap().error_code,
                31
            );
        },
    );
}

#[test]
fn transactions_and_the_topics_of_a_pattern_are_hidden() {
    run(
        |_| {},
        |node| async move {
            let (mut admin, mut alice) = prepare(&node).await;
            for kind in [0, 1] {
                admin
                    .call(
                        &FindCoordinatorRequest::default().with_key("g".into()).with_key_type(kind),
                        3,
                    )
                    .await
                    .unwrap();
            }
            node.shard.sleep(SECOND).await;
            node.set_acls([
                allow(Write, Resource::TransactionalId, "a"),
                allow(Read, Group, "*"),
                allow(Read, Topic, "t"),
            ])
            .await;
            for id in ["a", "b"] {
                let init = requests::init_producer(Some(id), 1000);
                assert_eq!(admin.call(&init, 4).await.unwrap().error_code, 0);
            }
            for (client, group, seen) in [(&mut admin, "g", 2), (&mut alice, "h", 1)] {
                assert_eq!(
                    client
                        .call(&ListTransactionsRequest::default(), 0)
                        .await
                        .unwrap()
                        .transaction_states
                        .len(),
                    seen
                );
                let join = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(GroupId(group.into()))
                    .with_member_id("m".into())
                    .with_rebalance_timeout_ms(1000)
                    .with_subscribed_topic_regex(Some("[tu]".into()))
                    .with_topic_partitions(Some(Vec::new()));
                assert_eq!(
                    client.call(&join, 1).await.unwrap().assignment.unwrap().topic_partitions.len(),
                    seen
                );
            }
            let describe =
                ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId("g".into())]);
            assert_eq!(alice.call(&describe, 0).await.unwrap().groups[0].error_code, 29);
        },
    );
}

#[test]
fn configuring_dead_letters_requires_write_and_create() {
    run(
        |_| {},
        async |node| {
            let set = async |user, resource, key: &str, value| {
                let request =
                    requests::set_config(resource, &format!("errors.deadletterqueue.{key}"), value);
                node.client(user).await.call(&request, 1).await.unwrap().responses[0].error_code
            };
            let group = (32, "g");
            let mut acls = vec![allow(Operation::All, Resource::Group, "g")];
            node.set_acls(acls.clone()).await;
            assert_eq!(set("admin", (4, ""), "auto.create.topics.enable", "true").await, 0);
            assert_eq!(set("admin", group, "topic.name", "dlq.other").await, 0);
            assert_eq!(set("alice", group, "copy.record.enable", " TRUE").await, 29);
            for (operation, code) in
                [(Operation::Read, 29), (Operation::Write, 29), (Operation::Create, 0)]
            {
                acls.push(allow(operation, Resource::Topic, "dlq.own"));
                node.set_acls(acls.clone()).await;
                assert_eq!(set("alice", group, "topic.name", "dlq.own ").await, code);
            }
        },
    );
}
