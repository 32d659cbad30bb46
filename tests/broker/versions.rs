//! Every version that the broker advertises is served: a plain request gets a response that decodes.
//!
//! The codec refuses to encode a field that a version lacks, and then the connection closes; only
//! asking for each version shows it.

use bytes::BytesMut;
use kafka_protocol::messages::*;
use requests::text;

use crate::clients::{consumer, producer};
use crate::support::wire::Wire;
use crate::support::{Broker, TIMEOUT};
use rdkafka::consumer::{CommitMode, Consumer};
use rdkafka::producer::{BaseRecord, Producer};
use std::time::{Duration, Instant};
use uuid::Uuid;

const TOPIC: &str = "asked";
const GROUP: &str = "asking";

fn topic() -> TopicName {
    TopicName(text(TOPIC))
}

fn group() -> GroupId {
    GroupId(text(GROUP))
}

#[test]
fn every_advertised_version_is_served() {
    let broker = Broker::start();
    populate(&broker);
    let mut wire = Wire::connect(broker.port());
    let software = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let advertised = wire.request(4, &software);
    assert!(advertised.api_keys.len() > 40, "{} APIs", advertised.api_keys.len());
    let all = wire.request(12, &MetadataRequest::default().with_topics(None));
    let known = all.topics.iter().find(|topic| topic.name == Some(self::topic()));
    let id = known.expect("the topic").topic_id;
    let mut problems = Vec::new();
    for api in &advertised.api_keys {
        let Some(&net::registry::Api { key, .. }) = net::registry::find(api.api_key) else {
            // A refused API reads only the header: a correlation id, no client id and no tagged fields.
            let rest = [0, 0, 0, 7, 0, 0, 0];
            wire.send_frame(
                &[&api.api_key.to_be_bytes()[..], &api.max_version.to_be_bytes(), &rest].concat(),
            );
            assert!(wire.receive().is_some(), "API {} gets no response", api.api_key);
            continue;
        };
        // Produce 0 to 2 are advertised for the codec check of librdkafka, and not served.
        let first = if key == ApiKey::Produce { 3 } else { api.min_version };
        for version in first..=api.max_version {
            if let Err(problem) = ask(&broker, key, version, id) {
                problems.push(format!("{key:?} version {version}: {problem}"));
            }
        }
    }
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}

/// A topic with records, and a group that has committed.
fn populate(broker: &Broker) {
    let producer = producer(&broker.address(), &[("enable.idempotence", "true")]);
    for i in 0..10 {
        let value = i.to_string();
        let record = BaseRecord::<(), str>::to(TOPIC).payload(&value);
        producer.send(record).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    let consumer = consumer(&broker.address(), GROUP);
    consumer.subscribe(&[TOPIC]).unwrap();
    let deadline = Instant::now() + TIMEOUT;
    while !matches!(consumer.poll(Duration::from_millis(100)), Some(Ok(_))) {
        assert!(Instant::now() < deadline, "the group gets nothing");
    }
    consumer.commit_consumer_state(CommitMode::Sync).unwrap();
}

fn ask(broker: &Broker, key: ApiKey, version: i16, id: Uuid) -> Result<(), String> {
    let request = request(key, version, id).ok_or("no request is written for it here")?;
    let mut body = BytesMut::new();
    request.encode(&mut body, version).map_err(|error| format!("request: {error}"))?;
    let mut wire = Wire::connect(broker.port());
    let mut response = wire.call_with(key, version, &body).ok_or("closed")?;
    ResponseKind::decode(key, &mut response, version)
        .map_err(|error| format!("answer: {error}"))?;
    match response.is_empty() {
        true => Ok(()),
        false => Err(format!("{} bytes after the answer", response.len())),
    }
}

/// A plain request that a client could send in this version.
fn request(key: ApiKey, version: i16, id: Uuid) -> Option<RequestKind> {
    data(key, version, id).or_else(|| groups(key, version)).or_else(|| admin(key, version))
}

fn data(key: ApiKey, version: i16, id: Uuid) -> Option<RequestKind> {
    Some(match key {
        ApiKey::Produce => {
            let batch = crate::hostile::batch(&[b"one more"]);
            let mut request = requests::produce(TOPIC, 0, batch.into(), 5_000);
            if version >= 13 {
                request.topic_data[0].name = Default::default();
                request.topic_data[0].topic_id = id;
            }
            request.into()
        }
        ApiKey::Fetch => {
            let mut request = requests::fetch(TOPIC, 0, 0, 1 << 20);
            if version >= 13 {
                (request.topics[0].topic, request.topics[0].topic_id) = (Default::default(), id);
            }
            request.with_max_wait_ms(100).with_min_bytes(1).with_max_bytes(1 << 20).into()
        }
        ApiKey::ListOffsets => requests::list_offsets(TOPIC, &[0], -1).into(),
        ApiKey::Metadata => requests::metadata(&[TOPIC]).into(),
        ApiKey::ApiVersions => {
            let request = ApiVersionsRequest::default();
            RequestKind::ApiVersions(match version {
                3.. => request
                    .with_client_software_name(text("test"))
                    .with_client_software_version(text("1")),
                _ => request,
            })
        }
        ApiKey::InitProducerId => requests::init_producer(Some(""), 60_000).into(),
        ApiKey::OffsetForLeaderEpoch => {
            use offset_for_leader_epoch_request::*;
            let partition = OffsetForLeaderPartition::default().with_leader_epoch(1);
            let wanted = OffsetForLeaderTopic::default().with_topic(topic());
            let wanted = wanted.with_partitions(vec![partition]);
            let request = OffsetForLeaderEpochRequest::default().with_topics(vec![wanted]);
            RequestKind::OffsetForLeaderEpoch(match version {
                3.. => request.with_replica_id(BrokerId(-1)),
                _ => request,
            })
        }
        ApiKey::DeleteRecords => requests::delete_records(TOPIC, 0, 1, 5_000).into(),
        ApiKey::DescribeProducers => {
            let wanted = describe_producers_request::TopicRequest::default()
                .with_name(topic())
                .with_partition_indexes(vec![0]);
            let request = DescribeProducersRequest::default().with_topics(vec![wanted]);
            RequestKind::DescribeProducers(request)
        }
        _ => return None,
    })
}

fn groups(key: ApiKey, version: i16) -> Option<RequestKind> {
    let member = text("nobody");
    Some(match key {
        ApiKey::FindCoordinator => {
            let request = FindCoordinatorRequest::default();
            RequestKind::FindCoordinator(match version {
                4.. => request.with_coordinator_keys(vec![text(GROUP)]),
                _ => request.with_key(text(GROUP)),
            })
        }
        ApiKey::JoinGroup => {
            let rebalance_ms = if version >= 1 { 10_000 } else { -1 };
            requests::join_group(&format!("joined-{version}"), b"", 10_000, rebalance_ms).into()
        }
        ApiKey::SyncGroup => RequestKind::SyncGroup(
            SyncGroupRequest::default().with_group_id(group()).with_member_id(member),
        ),
        ApiKey::Heartbeat => RequestKind::Heartbeat(
            HeartbeatRequest::default().with_group_id(group()).with_member_id(member),
        ),
        ApiKey::LeaveGroup => {
            let request = LeaveGroupRequest::default().with_group_id(group());
            RequestKind::LeaveGroup(match version {
                3.. => {
                    use leave_group_request::MemberIdentity;
                    request.with_members(vec![MemberIdentity::default().with_member_id(member)])
                }
                _ => request.with_member_id(member),
            })
        }
        ApiKey::OffsetCommit => requests::commit("other", TOPIC, [(0, 3)], "").into(),
        ApiKey::OffsetFetch => requests::offset_fetch(GROUP, TOPIC, 0, version).into(),
        ApiKey::OffsetDelete => {
            use offset_delete_request::*;
            let wanted = OffsetDeleteRequestTopic::default()
                .with_name(topic())
                .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
            let request = OffsetDeleteRequest::default().with_group_id(GroupId(text("other")));
            RequestKind::OffsetDelete(request.with_topics(vec![wanted]))
        }
        ApiKey::DescribeGroups => RequestKind::DescribeGroups(
            DescribeGroupsRequest::default().with_groups(vec![group(), GroupId(text("unknown"))]),
        ),
        ApiKey::ConsumerGroupHeartbeat => RequestKind::ConsumerGroupHeartbeat(
            ConsumerGroupHeartbeatRequest::default().with_group_id(group()).with_member_id(member),
        ),
        ApiKey::ListGroups => RequestKind::ListGroups(ListGroupsRequest::default()),
        ApiKey::DeleteGroups => RequestKind::DeleteGroups(
            DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("unknown"))]),
        ),
        _ => return None,
    })
}

fn admin(key: ApiKey, version: i16) -> Option<RequestKind> {
    let made = format!("made-{version}");
    Some(match key {
        ApiKey::CreateTopics => {
            requests::create_topics([requests::new_topic(&made, 1, 1, &[])], 5_000).into()
        }
        ApiKey::DeleteTopics => requests::delete_topic(&made, 5_000, version).into(),
        ApiKey::CreatePartitions => {
            let wanted = create_partitions_request::CreatePartitionsTopic::default()
                .with_name(topic())
                .with_count(2 + i32::from(version));
            let request = CreatePartitionsRequest::default().with_timeout_ms(5_000);
            RequestKind::CreatePartitions(request.with_topics(vec![wanted]))
        }
        ApiKey::DescribeConfigs => {
            let wanted = describe_configs_request::DescribeConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(text(TOPIC))
                .with_configuration_keys(None);
            let request = DescribeConfigsRequest::default().with_resources(vec![wanted]);
            RequestKind::DescribeConfigs(request.with_include_synonyms(true))
        }
        ApiKey::AlterConfigs => {
            use alter_configs_request::*;
            let change = AlterableConfig::default().with_name(text("retention.ms"));
            let wanted = AlterConfigsResource::default()
                .with_resource_type(2)
                .with_resource_name(text(TOPIC))
                .with_configs(vec![change.with_value(Some(text("1000000")))]);
            let request = AlterConfigsRequest::default().with_resources(vec![wanted]);
            RequestKind::AlterConfigs(request)
        }
        ApiKey::IncrementalAlterConfigs => {
            requests::set_config((2, TOPIC), "retention.ms", "2000000").into()
        }
        ApiKey::DescribeQuorum => {
            use describe_quorum_request::{PartitionData, TopicData};
            let wanted = TopicData::default()
                .with_topic_name(TopicName(text("__cluster_metadata")))
                .with_partitions(vec![PartitionData::default()]);
            RequestKind::DescribeQuorum(DescribeQuorumRequest::default().with_topics(vec![wanted]))
        }
        ApiKey::DescribeTopicPartitions => {
            use describe_topic_partitions_request::TopicRequest;
            let wanted = TopicRequest::default().with_name(topic());
            let request = DescribeTopicPartitionsRequest::default().with_topics(vec![wanted]);
            RequestKind::DescribeTopicPartitions(request)
        }
        ApiKey::DescribeLogDirs => {
            RequestKind::DescribeLogDirs(DescribeLogDirsRequest::default().with_topics(None))
        }
        ApiKey::AlterReplicaLogDirs => AlterReplicaLogDirsRequest::default().into(),
        ApiKey::UnregisterBroker => RequestKind::UnregisterBroker(
            UnregisterBrokerRequest::default().with_broker_id(BrokerId(99)),
        ),
        _ => return plain(key),
    })
}

/// What has the same response whatever is asked, or needs nothing to be asked for.
fn plain(key: ApiKey) -> Option<RequestKind> {
    macro_rules! defaults {
        ($($name:ident: $type:ident),* $(,)?) => {
            match key {
                $(ApiKey::$name => Some(RequestKind::$name($type::default())),)*
                _ => None,
            }
        };
    }
    defaults! {
        SaslHandshake: SaslHandshakeRequest,
        SaslAuthenticate: SaslAuthenticateRequest,
        DescribeCluster: DescribeClusterRequest,
        GetTelemetrySubscriptions: GetTelemetrySubscriptionsRequest,
        PushTelemetry: PushTelemetryRequest,
        ListConfigResources: ListConfigResourcesRequest,
        DescribeAcls: DescribeAclsRequest,
        CreateAcls: CreateAclsRequest,
        DeleteAcls: DeleteAclsRequest,
        CreateDelegationToken: CreateDelegationTokenRequest,
        RenewDelegationToken: RenewDelegationTokenRequest,
        ExpireDelegationToken: ExpireDelegationTokenRequest,
        DescribeDelegationToken: DescribeDelegationTokenRequest,
        ElectLeaders: ElectLeadersRequest,
        AlterPartitionReassignments: AlterPartitionReassignmentsRequest,
        ListPartitionReassignments: ListPartitionReassignmentsRequest,
        DescribeClientQuotas: DescribeClientQuotasRequest,
        AlterClientQuotas: AlterClientQuotasRequest,
        DescribeUserScramCredentials: DescribeUserScramCredentialsRequest,
        AlterUserScramCredentials: AlterUserScramCredentialsRequest,
        UpdateFeatures: UpdateFeaturesRequest,
        DescribeTransactions: DescribeTransactionsRequest,
        ListTransactions: ListTransactionsRequest,
        AddPartitionsToTxn: AddPartitionsToTxnRequest,
        AddOffsetsToTxn: AddOffsetsToTxnRequest,
        EndTxn: EndTxnRequest,
        WriteTxnMarkers: WriteTxnMarkersRequest,
        TxnOffsetCommit: TxnOffsetCommitRequest,
        ConsumerGroupDescribe: ConsumerGroupDescribeRequest,
        ShareGroupHeartbeat: ShareGroupHeartbeatRequest,
        ShareGroupDescribe: ShareGroupDescribeRequest,
        StreamsGroupHeartbeat: StreamsGroupHeartbeatRequest,
        StreamsGroupDescribe: StreamsGroupDescribeRequest,
        ShareFetch: ShareFetchRequest,
        ShareAcknowledge: ShareAcknowledgeRequest,
        DescribeShareGroupOffsets: DescribeShareGroupOffsetsRequest,
        AlterShareGroupOffsets: AlterShareGroupOffsetsRequest,
        DeleteShareGroupOffsets: DeleteShareGroupOffsetsRequest,
    }
}
