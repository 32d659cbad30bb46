//! Every served API in every version, against what Apache Kafka requires for it.
//!
//! A request must pass with exactly these ACLs, and for a super user. For each of them, it must be
//! denied if the client has all other operations instead, if the ACL is for another name or user, and
//! if a DENY is added. Requests are generated from their definitions; all their names are `t`.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{BrokerId, RequestHeader};
use kafka_protocol::protocol::encode_request_header_into_buffer;
use net::registry::{self, Api};
use net::schema::sample::{sample, Palette};
use net::{ApiKey as K, RequestKind as Q, ResponseKind};
use Operation::*;
use Resource::{Cluster, Group, Topic, TransactionalId as Transaction};

use super::*;

type Need = (Operation, Resource);

/// Each list is one kind of request.
#[rustfmt::skip]
fn cases(api: K, version: i16) -> &'static [&'static [Need]] {
    match api {
        K::Produce => &[&[(Write, Topic)], &[(Write, Transaction), (Write, Topic)]],
        K::Fetch => &[&[(Read, Topic)]],
        K::Metadata | K::ListOffsets | K::OffsetForLeaderEpoch
        | K::DescribeTopicPartitions => &[&[(Describe, Topic)]],
        K::CreateTopics => &[&[(Create, Topic)], &[(Create, Cluster)]],
        K::DeleteTopics => &[&[(Delete, Topic)], &[(Delete, Cluster)]],
        K::CreatePartitions => &[&[(Alter, Topic)]],
        K::DeleteRecords => &[&[(Delete, Topic)]],
        K::DescribeProducers => &[&[(Read, Topic)]],
        K::OffsetCommit => &[&[(Read, Group), (Read, Topic)]],
        K::OffsetFetch => &[&[(Describe, Group), (Describe, Topic)]],
        K::OffsetDelete => &[&[(Delete, Group), (Read, Topic)]],
        K::FindCoordinator if version == 0 => &[&[(Describe, Group)]],
        K::FindCoordinator =>
            &[&[(Describe, Group)], &[(Describe, Transaction)], &[(ClusterAction, Cluster)]],
        K::JoinGroup | K::SyncGroup | K::LeaveGroup | K::Heartbeat => &[&[(Read, Group)]],
        K::ConsumerGroupHeartbeat | K::ShareGroupHeartbeat | K::StreamsGroupHeartbeat =>
            &[&[(Read, Group), (Describe, Topic)]],
        K::ShareFetch | K::AlterShareGroupOffsets => &[&[(Read, Group), (Read, Topic)]],
        // Topics are checked only within a session, as for ShareFetch.
        K::ShareAcknowledge => &[&[(Read, Group)]],
        K::DescribeShareGroupOffsets => &[&[(Describe, Group), (Describe, Topic)]],
        K::DeleteShareGroupOffsets => &[&[(Delete, Group), (Read, Topic)]],
        K::DescribeGroups | K::ConsumerGroupDescribe | K::ShareGroupDescribe => &[&[(Describe, Group)]],
        // The heartbeats before it have created the group.
        K::StreamsGroupDescribe => &[&[(Describe, Group), (Describe, Topic)]],
        K::DeleteGroups => &[&[(Delete, Group)]],
        K::InitProducerId => &[&[(Write, Transaction)], &[(IdempotentWrite, Cluster)]],
        K::AddPartitionsToTxn if version >= 4 => &[&[(ClusterAction, Cluster)]],
        K::AddPartitionsToTxn => &[&[(Write, Transaction), (Write, Topic)]],
        K::AddOffsetsToTxn => &[&[(Write, Transaction), (Read, Group)]],
        K::TxnOffsetCommit => &[&[(Write, Transaction), (Read, Group), (Read, Topic)]],
        K::EndTxn => &[&[(Write, Transaction)]],
        K::WriteTxnMarkers => &[&[(Alter, Cluster)], &[(ClusterAction, Cluster)]],
        K::DescribeTransactions => &[&[(Describe, Transaction)]],
        K::DescribeConfigs => &[&[(DescribeConfigs, Topic)], &[(DescribeConfigs, Group)],
            &[(DescribeConfigs, Cluster)]],
        K::AlterConfigs | K::IncrementalAlterConfigs =>
            &[&[(AlterConfigs, Topic)], &[(AlterConfigs, Group)], &[(AlterConfigs, Cluster)]],
        K::DescribeClientQuotas | K::ListConfigResources => &[&[(DescribeConfigs, Cluster)]],
        K::AlterClientQuotas => &[&[(AlterConfigs, Cluster)]],
        K::DescribeAcls | K::DescribeUserScramCredentials | K::DescribeLogDirs | K::DescribeQuorum
        | K::ListPartitionReassignments => &[&[(Describe, Cluster)]],
        K::CreateAcls | K::DeleteAcls | K::AlterUserScramCredentials | K::ElectLeaders
        | K::AlterPartitionReassignments | K::AlterReplicaLogDirs | K::UpdateFeatures
        | K::UnregisterBroker => &[&[(Alter, Cluster)]],
        // `filters.rs` and `tokens.rs` test the responses of lists and of tokens.
        K::ApiVersions | K::SaslHandshake | K::SaslAuthenticate | K::DescribeCluster
        | K::ListGroups | K::ListTransactions | K::CreateDelegationToken | K::RenewDelegationToken
        | K::ExpireDelegationToken | K::DescribeDelegationToken | K::GetTelemetrySubscriptions
        | K::PushTelemetry => &[&[]],
        _ => panic!("{api:?} is served: add what it needs here and in authorization/table.rs"),
    }
}

#[test]
fn every_api_needs_exactly_what_kafka_requires() {
    run(
        |_| {},
        |node| async move {
            let mut clients = [node.client("admin").await, node.client("alice").await];
            let (mut creator, mut wrong) = (node.client("admin").await, Vec::new());
            for api in registry::advertised() {
                for version in api.served_min..=api.max {
                    for needs in cases(api.key, version) {
                        for (who, acls, expected) in trials(api.key, version, needs) {
                            if node.broker.image().topic("t").is_none() {
                                creator.call(&creation("t", 1), 7).await.unwrap();
                            }
                            node.set_acls(acls.clone()).await;
                            let before = node.broker.image();
                            let body =
                                request(api, version, needs, before.topic("t").unwrap().id.0);
                            let found = denial(&mut clients[who], api, version, body).await;
                            if found != expected
                                || (found.is_some() && node.broker.image() != before)
                            {
                                wrong.push(format!(
                                    "{:?} {version}: {found:?}, not {expected:?}, with {acls:?}",
                                    api.key
                                ));
                            }
                        }
                    }
                }
            }
            assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        },
    );
}

/// Who asks (0 is the super user), with which ACLs, and the code of the denial.
fn trials(api: K, version: i16, needs: &[Need]) -> Vec<(usize, Vec<Acl>, Option<i16>)> {
    let acl = |&(operation, resource): &Need| {
        allow(operation, resource, if resource == Cluster { "kafka-cluster" } else { "t" })
    };
    let mut trials = vec![(0, Vec::new(), None), (1, needs.iter().map(acl).collect(), None)];
    for need @ &(operation, resource) in needs {
        let code = match (api, resource) {
            (K::CreateTopics | K::DeleteTopics, _) | (_, Topic) => 29,
            (_, Group) => 30,
            (_, Cluster) => 31,
            _ => 53,
        };
        let is_enough = |other: Operation| match (other, operation) {
            (All, _)
            | (Read | Write | Delete | Alter, Describe)
            | (AlterConfigs, DescribeConfigs) => true,
            _ => other == operation || cases(api, version).contains(&&[(other, resource)][..]),
        };
        let others = (0..16).filter_map(Operation::from_code).filter(|other| !is_enough(*other));
        let others = others.map(|other| acl(&(other, resource))).collect();
        let [mut elsewhere, mut of_bob, mut denial] = [need; 3].map(acl);
        elsewhere.name.push('x');
        of_bob.grant.principal = "User:bob".into();
        denial.grant.allows = false;
        for mut acls in [Vec::new(), others, vec![elsewhere, of_bob], vec![acl(need), denial]] {
            acls.extend(needs.iter().filter(|other| *other != need).map(acl));
            trials.push((1, acls, Some(code)));
        }
    }
    trials
}

/// All lists have two items, and all numbers are 2, unless the kind of request depends on them.
fn request(api: &Api, version: i16, needs: &[Need], topic: uuid::Uuid) -> Bytes {
    let first = needs.first().map(|(_, resource)| *resource);
    let is_transactional = first == Some(Transaction);
    let records =
        if is_transactional { batch(1).producer(1, 0, 0).transactional() } else { batch(1) };
    let palette = Palette { strings: &["t"], blobs: &[&records.build().unwrap().bytes] };
    let mut bytes = sample(api, version, &[2], &palette).unwrap().to_vec();
    while let Some(at) = bytes.windows(16).position(|it| it == 2u128.to_be_bytes()) {
        bytes[at..at + 16].copy_from_slice(topic.as_bytes());
    }
    let bytes = Bytes::from(bytes);
    if api.key == K::ShareFetch {
        let opening = requests::share::fetch(("t", "t", 0), topic, &[(0, &[])]).with_max_wait_ms(0);
        return net::client::encode_frame(&Default::default(), 0, &opening, version)
            .unwrap()
            .slice(15..);
    }
    let mut body = Q::decode(api.key, &mut bytes.clone(), version).unwrap();
    let (config_type, key_type) = match first {
        Some(Group) => (32, 0),
        Some(Cluster) => (4, 2),
        _ => (2, 1),
    };
    match &mut body {
        Q::Produce(q) => q.acks = 1,
        Q::Fetch(q) => {
            (q.replica_id, q.replica_state) = (BrokerId(-1), Default::default());
            (q.isolation_level, q.session_id, q.session_epoch) = (0, 0, -1);
        }
        Q::Metadata(q) if version < 12 => {
            q.topics.iter_mut().flatten().for_each(|it| it.topic_id = uuid::Uuid::nil())
        }
        Q::DeleteTopics(q) => {
            q.timeout_ms = 5000;
            q.topic_names.pop();
            q.topics.pop();
            q.topics.iter_mut().for_each(|it| it.name = None);
        }
        Q::StreamsGroupHeartbeat(q) => {
            *q = requests::streams::join("t", "t", "t");
            q.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics.clear();
        }
        Q::FindCoordinator(q) => q.key_type = key_type,
        Q::InitProducerId(q) if !is_transactional => q.transactional_id = None,
        Q::DescribeConfigs(q) => {
            q.resources.iter_mut().for_each(|it| it.resource_type = config_type)
        }
        Q::AlterConfigs(q) => q.resources.iter_mut().for_each(|it| it.resource_type = config_type),
        Q::IncrementalAlterConfigs(q) => {
            q.resources.iter_mut().for_each(|it| it.resource_type = config_type)
        }
        _ => return bytes,
    }
    let mut encoded = BytesMut::new();
    body.encode(&mut encoded, version).unwrap();
    encoded.freeze()
}

/// Sends a request, and looks for a denial anywhere in its response.
async fn denial(client: &mut Client, api: &Api, version: i16, body: Bytes) -> Option<i16> {
    let header = RequestHeader::default()
        .with_request_api_key(api.key as i16)
        .with_request_api_version(version);
    let mut frame = BytesMut::new();
    encode_request_header_into_buffer(&mut frame, &header).unwrap();
    frame.put(body);
    client
        .send_bytes([&(frame.len() as u32).to_be_bytes()[..], &frame].concat().into())
        .await
        .unwrap();
    let response =
        client.receive_frame().await.unwrap_or_else(|error| panic!("{api:?} {version}: {error}"));
    let response = response.slice(4 + api.response_header_version(version) as usize..);
    let decoded = ResponseKind::decode(api.key, &mut response.clone(), version).unwrap();
    [29, 30, 31, 53].into_iter().find(|code| match &decoded {
        // These versions have no place for the code.
        ResponseKind::DescribeLogDirs(dirs) if version < 3 => {
            *code == 31 && dirs.results.is_empty()
        }
        message => format!("{message:#?}").contains(&format!("error_code: {code},")),
    })
}
