//! The requests that a [`crate::Cluster`] sends, and the versions in which their callers' fields mean the same.
//!
//! The console uses the highest one without asking, so the last two releases must serve it. Before an API
//! that a Kafka cluster may lack, callers ask [`crate::Cluster::serves`].

use std::ops::RangeInclusive;

use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

/// Within the broker, a request goes through the enums, whose codecs are compiled already.
pub trait Sent: Request + Into<RequestKind> {
    const API: ApiKey;
    const SENT_VERSIONS: RangeInclusive<i16>;

    fn response(response: ResponseKind) -> Option<Self::Response>;
}

macro_rules! sent {
    ($($api:ident $request:ident $versions:expr;)*) => {$(
        impl Sent for $request {
            const API: ApiKey = ApiKey::$api;
            const SENT_VERSIONS: RangeInclusive<i16> = $versions;

            fn response(response: ResponseKind) -> Option<Self::Response> {
                let ResponseKind::$api(response) = response else { return None };
                Some(response)
            }
        }
    )*};
}

sent! {
    Metadata MetadataRequest 10..=12;
    Produce ProduceRequest 13..=13;
    Fetch FetchRequest 13..=13;
    ListOffsets ListOffsetsRequest 4..=8;
    CreateTopics CreateTopicsRequest 5..=7;
    DeleteTopics DeleteTopicsRequest 6..=6;
    CreatePartitions CreatePartitionsRequest 1..=3;
    DeleteRecords DeleteRecordsRequest 1..=2;
    DescribeConfigs DescribeConfigsRequest 3..=4;
    IncrementalAlterConfigs IncrementalAlterConfigsRequest 0..=1;
    DescribeCluster DescribeClusterRequest 0..=2;
    ListConfigResources ListConfigResourcesRequest 1..=1;
    DescribeLogDirs DescribeLogDirsRequest 2..=4;
    AlterPartitionReassignments AlterPartitionReassignmentsRequest 0..=0;
    ListPartitionReassignments ListPartitionReassignmentsRequest 0..=0;
    FindCoordinator FindCoordinatorRequest 1..=3;
    JoinGroup JoinGroupRequest 7..=9;
    SyncGroup SyncGroupRequest 5..=5;
    Heartbeat HeartbeatRequest 4..=4;
    LeaveGroup LeaveGroupRequest 4..=5;
    ListGroups ListGroupsRequest 4..=5;
    DescribeGroups DescribeGroupsRequest 5..=6;
    ConsumerGroupDescribe ConsumerGroupDescribeRequest 0..=1;
    ShareGroupHeartbeat ShareGroupHeartbeatRequest 1..=1;
    ShareGroupDescribe ShareGroupDescribeRequest 1..=1;
    StreamsGroupDescribe StreamsGroupDescribeRequest 0..=0;
    ShareFetch ShareFetchRequest 2..=2;
    ShareAcknowledge ShareAcknowledgeRequest 1..=1;
    DescribeShareGroupOffsets DescribeShareGroupOffsetsRequest 0..=1;
    AlterShareGroupOffsets AlterShareGroupOffsetsRequest 0..=0;
    DeleteGroups DeleteGroupsRequest 1..=2;
    OffsetFetch OffsetFetchRequest 2..=7;
    OffsetCommit OffsetCommitRequest 5..=9;
    ListTransactions ListTransactionsRequest 0..=0;
    DescribeTransactions DescribeTransactionsRequest 0..=0;
    InitProducerId InitProducerIdRequest 2..=4;
    DescribeUserScramCredentials DescribeUserScramCredentialsRequest 0..=0;
    AlterUserScramCredentials AlterUserScramCredentialsRequest 0..=0;
    DescribeAcls DescribeAclsRequest 1..=3;
    CreateAcls CreateAclsRequest 1..=3;
    DeleteAcls DeleteAclsRequest 1..=3;
    DescribeClientQuotas DescribeClientQuotasRequest 0..=1;
    AlterClientQuotas AlterClientQuotasRequest 0..=1;
}
