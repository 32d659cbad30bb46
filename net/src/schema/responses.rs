//! The fields of every response, and a check of all counts before a client decodes one.
//!
//! A client may be pointed at anything, so it must not reserve memory for what a response only claims to have.
//! Adjacent fields of a fixed size are joined.

use bytes::{Buf, Bytes};
use kafka_protocol::messages::{ApiKey, ResponseKind};

use super::{array, bytes, fixed, fixed_array, maybe, string, strings, structure, Field, Walk};
use super::{ENDPOINT, INTERNAL_TOPIC, KEY_VALUE, TASKS, TASK_OFFSET};
use crate::reader::Malformed;
use crate::registry::Api;

/// The maximum number of elements of all arrays in one response: enough for the metadata of 500,000 partitions
/// with three replicas.
const ELEMENTS_MAX: u32 = 1 << 22;

#[rustfmt::skip]
static RESPONSES: &[(ApiKey, &[Field])] = &[
    (ApiKey::Produce, &[array(&[string().until(12), fixed(16).from(13), array(&[fixed(22),
        fixed(8).from(5), array(&[fixed(4), string()]).from(8), string().from(8),
        structure(&[fixed(8)]).from(10).tagged(0)])]), fixed(4), array(&[fixed(4), string(),
        fixed(4), string()]).from(10).tagged(0)]),
    (ApiKey::Fetch, &[fixed(4), fixed(6).from(7), array(&[string().until(12), fixed(16).from(13),
        array(&[fixed(22), fixed(8).from(5), structure(&[fixed(12)]).from(12).tagged(0),
        structure(&[fixed(8)]).from(12).tagged(1), structure(&[fixed(12)]).from(12).tagged(2),
        array(&[fixed(16)]), fixed(4).from(11), bytes()])]), array(&[fixed(4), string(), fixed(4),
        string()]).from(16).tagged(0)]),
    (ApiKey::ListOffsets, &[fixed(4).from(2), array(&[string(), array(&[fixed(22),
        fixed(4).from(4)])])]),
    (ApiKey::Metadata, &[fixed(4).from(3), array(&[fixed(4), string(), fixed(4), string().from(1)]),
        string().from(2), fixed(4).from(1), array(&[fixed(2), string(), fixed(16).from(10),
        fixed(1).from(1), array(&[fixed(10), fixed(4).from(7), fixed_array(4), fixed_array(4),
        fixed_array(4).from(5)]), fixed(4).from(8)]), fixed(4).from(8).until(10),
        fixed(2).from(13)]),
    (ApiKey::OffsetCommit, &[fixed(4).from(3), array(&[string().until(9), fixed(16).from(10),
        array(&[fixed(6)])])]),
    (ApiKey::OffsetFetch, &[fixed(4).from(3), array(&[string(), array(&[fixed(12), fixed(4).from(5),
        string(), fixed(2)])]).until(7), fixed(2).from(2).until(7), array(&[string(),
        array(&[string().until(9), fixed(16).from(10), array(&[fixed(16), string(), fixed(2)])]),
        fixed(2)]).from(8)]),
    (ApiKey::FindCoordinator, &[fixed(4).from(1), fixed(2).until(3), string().from(1).until(3),
        fixed(4).until(3), string().until(3), fixed(4).until(3), array(&[string(), fixed(4),
        string(), fixed(6), string()]).from(4)]),
    (ApiKey::JoinGroup, &[fixed(4).from(2), fixed(6), string().from(7), string(), string(),
        fixed(1).from(9), string(), array(&[string(), string().from(5), bytes()])]),
    (ApiKey::Heartbeat, &[fixed(4).from(1), fixed(2)]),
    (ApiKey::LeaveGroup, &[fixed(4).from(1), fixed(2), array(&[string(), string(),
        fixed(2)]).from(3)]),
    (ApiKey::SyncGroup, &[fixed(4).from(1), fixed(2), string().from(5), string().from(5), bytes()]),
    (ApiKey::DescribeGroups, &[fixed(4).from(1), array(&[fixed(2), string().from(6), string(),
        string(), string(), string(), array(&[string(), string().from(4), string(), string(),
        bytes(), bytes()]), fixed(4).from(3)])]),
    (ApiKey::ListGroups, &[fixed(4).from(1), fixed(2), array(&[string(), string(), string().from(4),
        string().from(5)])]),
    (ApiKey::SaslHandshake, &[fixed(2), strings()]),
    (ApiKey::ApiVersions, &[fixed(2), array(&[fixed(6)]), fixed(4).from(1), array(&[string(),
        fixed(4)]).from(3).tagged(0), fixed(8).from(3).tagged(1), array(&[string(),
        fixed(4)]).from(3).tagged(2), fixed(1).from(3).tagged(3)]),
    (ApiKey::CreateTopics, &[fixed(4), array(&[string(), fixed(16).from(7), fixed(2), string(),
        fixed(2).from(5).tagged(0), fixed(6).from(5), array(&[string(), string(),
        fixed(3)]).from(5)])]),
    (ApiKey::DeleteTopics, &[fixed(4), array(&[string(), fixed(16).from(6), fixed(2),
        string().from(5)])]),
    (ApiKey::DeleteRecords, &[fixed(4), array(&[string(), array(&[fixed(14)])])]),
    (ApiKey::InitProducerId, &[fixed(16), fixed(10).from(6)]),
    (ApiKey::OffsetForLeaderEpoch, &[fixed(4), array(&[string(), array(&[fixed(18)])])]),
    (ApiKey::AddPartitionsToTxn, &[fixed(4), fixed(2).from(4), array(&[string(), array(&[string(),
        array(&[fixed(6)])])]).from(4), array(&[string(), array(&[fixed(6)])]).until(3)]),
    (ApiKey::AddOffsetsToTxn, &[fixed(6)]),
    (ApiKey::EndTxn, &[fixed(6), fixed(10).from(5)]),
    (ApiKey::WriteTxnMarkers, &[array(&[fixed(8), array(&[string(), array(&[fixed(6)])])])]),
    (ApiKey::TxnOffsetCommit, &[fixed(4), array(&[string().until(5), fixed(16).from(6),
        array(&[fixed(6)])])]),
    (ApiKey::DescribeAcls, &[fixed(6), string(), array(&[fixed(1), string(), fixed(1),
        array(&[string(), string(), fixed(2)])])]),
    (ApiKey::CreateAcls, &[fixed(4), array(&[fixed(2), string()])]),
    (ApiKey::DeleteAcls, &[fixed(4), array(&[fixed(2), string(), array(&[fixed(2), string(),
        fixed(1), string(), fixed(1), string(), string(), fixed(2)])])]),
    (ApiKey::DescribeConfigs, &[fixed(4), array(&[fixed(2), string(), fixed(1), string(),
        array(&[string(), string(), fixed(3), array(&[string(), string(), fixed(1)]),
        fixed(1).from(3), string().from(3)])])]),
    (ApiKey::AlterConfigs, &[fixed(4), array(&[fixed(2), string(), fixed(1), string()])]),
    (ApiKey::AlterReplicaLogDirs, &[fixed(4), array(&[string(), array(&[fixed(6)])])]),
    (ApiKey::DescribeLogDirs, &[fixed(4), fixed(2).from(3), array(&[fixed(2), string(),
        array(&[string(), array(&[fixed(21)])]), fixed(16).from(4), fixed(1).from(5)])]),
    (ApiKey::SaslAuthenticate, &[fixed(2), string(), bytes(), fixed(8).from(1)]),
    (ApiKey::CreatePartitions, &[fixed(4), array(&[string(), fixed(2), string()])]),
    (ApiKey::CreateDelegationToken, &[fixed(2), string(), string(), string().from(3),
        string().from(3), fixed(24), string(), bytes(), fixed(4)]),
    (ApiKey::RenewDelegationToken, &[fixed(14)]),
    (ApiKey::ExpireDelegationToken, &[fixed(14)]),
    (ApiKey::DescribeDelegationToken, &[fixed(2), array(&[string(), string(), string().from(3),
        string().from(3), fixed(24), string(), bytes(), array(&[string(), string()])]), fixed(4)]),
    (ApiKey::DeleteGroups, &[fixed(4), array(&[string(), fixed(2), string().from(3)])]),
    (ApiKey::ElectLeaders, &[fixed(4), fixed(2).from(1), array(&[string(), array(&[fixed(6),
        string()])])]),
    (ApiKey::IncrementalAlterConfigs, &[fixed(4), array(&[fixed(2), string(), fixed(1),
        string()])]),
    (ApiKey::AlterPartitionReassignments, &[fixed(4), fixed(1).from(1), fixed(2), string(),
        array(&[string(), array(&[fixed(6), string()])])]),
    (ApiKey::ListPartitionReassignments, &[fixed(6), string(), array(&[string(), array(&[fixed(4),
        fixed_array(4), fixed_array(4), fixed_array(4)])])]),
    (ApiKey::OffsetDelete, &[fixed(6), array(&[string(), array(&[fixed(6)])])]),
    (ApiKey::DescribeClientQuotas, &[fixed(6), string(), array(&[array(&[string(), string()]),
        array(&[string(), fixed(8)])])]),
    (ApiKey::AlterClientQuotas, &[fixed(4), array(&[fixed(2), string(), array(&[string(),
        string()])])]),
    (ApiKey::DescribeUserScramCredentials, &[fixed(6), string(), array(&[string(), fixed(2),
        string(), array(&[fixed(5)])])]),
    (ApiKey::AlterUserScramCredentials, &[fixed(4), array(&[string(), fixed(2), string()])]),
    (ApiKey::DescribeQuorum, &[fixed(2), string().from(2), array(&[string(), array(&[fixed(6),
        string().from(2), fixed(16), array(&[fixed(4), fixed(16).from(2), fixed(8),
        fixed(16).from(1)]), array(&[fixed(4), fixed(16).from(2), fixed(8), fixed(16).from(1)])])]),
        array(&[fixed(4), array(&[string(), string(), fixed(2)])]).from(2)]),
    (ApiKey::UpdateFeatures, &[fixed(6), string(), array(&[string(), fixed(2),
        string()]).until(1)]),
    (ApiKey::DescribeCluster, &[fixed(6), string(), fixed(1).from(1), string(), fixed(4),
        array(&[fixed(4), string(), fixed(4), string(), fixed(1).from(2)]), fixed(4)]),
    (ApiKey::DescribeProducers, &[fixed(4), array(&[string(), array(&[fixed(6), string(),
        array(&[fixed(36)])])])]),
    (ApiKey::UnregisterBroker, &[fixed(6), string()]),
    (ApiKey::DescribeTransactions, &[fixed(4), array(&[fixed(2), string(), string(), fixed(22),
        array(&[string(), fixed_array(4)])])]),
    (ApiKey::ListTransactions, &[fixed(6), strings(), array(&[string(), fixed(8), string()])]),
    (ApiKey::ConsumerGroupHeartbeat, &[fixed(6), string(), string(), fixed(8),
        maybe(&[array(&[fixed(16), fixed_array(4)])])]),
    (ApiKey::ConsumerGroupDescribe, &[fixed(4), array(&[fixed(2), string(), string(), string(),
        fixed(8), string(), array(&[string(), string(), string(), fixed(4), string(), string(),
        strings(), string(), structure(&[array(&[fixed(16), string(), fixed_array(4)])]),
        structure(&[array(&[fixed(16), string(), fixed_array(4)])]), fixed(1).from(1)]),
        fixed(4)])]),
    (ApiKey::GetTelemetrySubscriptions, &[fixed(26), fixed_array(1), fixed(9), strings()]),
    (ApiKey::PushTelemetry, &[fixed(6)]),
    (ApiKey::ListConfigResources, &[fixed(6), array(&[string(), fixed(1).from(1)])]),
    (ApiKey::DescribeTopicPartitions, &[fixed(4), array(&[fixed(2), string(), fixed(17),
        array(&[fixed(14), fixed_array(4), fixed_array(4), fixed_array(4), fixed_array(4),
        fixed_array(4)]), fixed(4)]), maybe(&[string(), fixed(4)])]),
    (ApiKey::ShareGroupHeartbeat, &[fixed(6), string(), string(), fixed(8),
        maybe(&[array(&[fixed(16), fixed_array(4)])])]),
    (ApiKey::ShareGroupDescribe, &[fixed(4), array(&[fixed(2), string(), string(), string(),
        fixed(8), string(), array(&[string(), string(), fixed(4), string(), string(), strings(),
        structure(&[array(&[fixed(16), string(), fixed_array(4)])])]), fixed(4)])]),
    (ApiKey::ShareFetch, &[fixed(6), string(), fixed(4), array(&[fixed(16), array(&[fixed(6),
        string(), fixed(2), string(), structure(&[fixed(8)]), bytes(), array(&[fixed(18)])])]),
        array(&[fixed(4), string(), fixed(4), string()])]),
    (ApiKey::ShareAcknowledge, &[fixed(6), string(), fixed(4).from(2), array(&[fixed(16),
        array(&[fixed(6), string(), structure(&[fixed(8)])])]), array(&[fixed(4), string(),
        fixed(4), string()])]),
    (ApiKey::StreamsGroupHeartbeat, &[fixed(6), string(), string(), fixed(8), fixed(4).until(0),
        fixed(4), fixed(8).from(1), array(&[fixed(1), string()]), array(TASKS), array(TASKS),
        array(TASKS), fixed(1).from(1), fixed(4), array(&[structure(ENDPOINT),
        array(&[string(), fixed_array(4)]), array(&[string(), fixed_array(4)])])]),
    (ApiKey::StreamsGroupDescribe, &[fixed(4), array(&[fixed(2), string(), string(), string(),
        fixed(8), maybe(&[fixed(4), array(&[string(), strings(), strings(), array(INTERNAL_TOPIC),
        array(INTERNAL_TOPIC)])]), array(&[string(), fixed(4), string(), string(), string(),
        string(), fixed(4), string(), maybe(ENDPOINT), array(KEY_VALUE), array(TASK_OFFSET),
        array(TASK_OFFSET), structure(ASSIGNMENT), structure(ASSIGNMENT), fixed(1)]), fixed(4),
        maybe(&[array(&[string(), array(TOPOLOGY_NODE)]), array(&[structure(TOPOLOGY_NODE),
        structure(TOPOLOGY_NODE)])]).from(1), fixed(1).from(1), string().from(1)])]),
    (ApiKey::DescribeShareGroupOffsets, &[fixed(4), array(&[string(), array(&[string(), fixed(16),
        array(&[fixed(16), fixed(8).from(1), fixed(2), string()])]), fixed(2), string()])]),
    (ApiKey::AlterShareGroupOffsets, &[fixed(6), string(), array(&[string(), fixed(16),
        array(&[fixed(6), string()])])]),
    (ApiKey::DeleteShareGroupOffsets, &[fixed(6), string(), array(&[string(), fixed(18),
        string()])]),
];

const ASSIGNMENT: &[Field] = &[array(TASKS), array(TASKS), array(TASKS)];
const TOPOLOGY_NODE: &[Field] = &[string(), fixed(1), strings(), string(), strings(), strings()];

pub(super) fn fields(key: ApiKey) -> Option<&'static [Field]> {
    RESPONSES.iter().find(|(known, _)| *known == key).map(|(_, fields)| *fields)
}

/// Fails if a length or a count in a body does not fit into it, or if it has too many elements.
pub(crate) fn check(api: &Api, version: i16, body: &[u8]) -> Result<(), Malformed> {
    Walk::over(body, api, version, ELEMENTS_MAX).structure(fields(api.key).ok_or(Malformed)?)
}

/// Checks a body, and decodes it.
pub fn decode(api: &Api, version: i16, body: &mut Bytes) -> Result<ResponseKind, Malformed> {
    check(api, version, body.chunk())?;
    ResponseKind::decode(api.key, body, version).map_err(|_| Malformed)
}
