//! The one table of what each API needs: an operation for each type of resource that it touches.
//!
//! An API without a row is denied, even to super users. So is a type of resource that a row does not
//! name. The rules are those of Apache Kafka 4.1.

use metadata::access::Operation::{self, *};
use metadata::access::Resource::{self, Cluster, Group, Topic, TransactionalId};
use net::ApiKey as Api;

/// An API that takes the other permission of its row in place of the usual one.
pub(super) struct Substitute {
    pub api: Api,
    pub usual: (Operation, Resource),
    /// The cluster, or any one resource of this type.
    pub on: Resource,
    /// For `acl explain`.
    pub reason: &'static str,
}

pub(super) const SUBSTITUTES: [Substitute; 3] = [
    Substitute {
        api: Api::CreateTopics,
        usual: (Create, Topic),
        on: Cluster,
        reason:
            "Create on the cluster allows creating any topic, whatever the topic's own ACLs say",
    },
    Substitute {
        api: Api::DeleteTopics,
        usual: (Delete, Topic),
        on: Cluster,
        reason:
            "Delete on the cluster allows deleting any topic, whatever the topic's own ACLs say; \
                 deleting only records needs Delete on the topic",
    },
    Substitute {
        api: Api::InitProducerId,
        usual: (IdempotentWrite, Cluster),
        on: Topic,
        reason: "Write on any topic allows idempotent writes",
    },
];

#[rustfmt::skip]
pub(super) fn needs(api: Api) -> Option<&'static [(Operation, Resource)]> {
    Some(match api {
        Api::ApiVersions | Api::SaslHandshake | Api::SaslAuthenticate | Api::DescribeCluster => &[],
        // A client pushes only its own metrics.
        Api::GetTelemetrySubscriptions | Api::PushTelemetry => &[],
        // Their handlers decide by the owner of each token.
        Api::CreateDelegationToken | Api::RenewDelegationToken | Api::ExpireDelegationToken
        | Api::DescribeDelegationToken => &[],

        Api::Produce => &[(Write, Topic), (Write, TransactionalId)],
        // The cluster: for a client that calls itself a replica.
        Api::Fetch => &[(Read, Topic), (ClusterAction, Cluster)],
        // Metadata creates only topics that CreateTopics would create.
        Api::Metadata | Api::DescribeTopicPartitions | Api::ListOffsets
        | Api::OffsetForLeaderEpoch => &[(Describe, Topic)],
        Api::DescribeProducers => &[(Read, Topic)],
        Api::CreatePartitions => &[(Alter, Topic)],
        Api::DeleteRecords => &[(Delete, Topic)],

        // For these three, one of the two is enough.
        Api::CreateTopics => &[(Create, Topic), (Create, Cluster)],
        Api::DeleteTopics => &[(Delete, Topic), (Delete, Cluster)],
        Api::ListGroups => &[(Describe, Group), (Describe, Cluster)],

        Api::FindCoordinator =>
            &[(Describe, Group), (Describe, TransactionalId), (ClusterAction, Cluster)],
        Api::JoinGroup | Api::SyncGroup | Api::Heartbeat | Api::LeaveGroup => &[(Read, Group)],
        Api::ConsumerGroupHeartbeat | Api::StreamsGroupHeartbeat => &[(Read, Group), (Describe, Topic)],
        Api::DescribeGroups => &[(Describe, Group)],
        Api::ConsumerGroupDescribe | Api::StreamsGroupDescribe | Api::OffsetFetch => &[(Describe, Group), (Describe, Topic)],
        Api::DeleteGroups => &[(Delete, Group)],
        Api::OffsetCommit => &[(Read, Group), (Read, Topic)],
        Api::ShareGroupHeartbeat => &[(Read, Group), (Describe, Topic)],
        Api::ShareFetch | Api::ShareAcknowledge | Api::AlterShareGroupOffsets => &[(Read, Group), (Read, Topic)],
        Api::ShareGroupDescribe | Api::DescribeShareGroupOffsets => &[(Describe, Group), (Describe, Topic)],
        Api::OffsetDelete | Api::DeleteShareGroupOffsets => &[(Delete, Group), (Read, Topic)],

        // Without a transactional id: the cluster, or any topic.
        Api::InitProducerId =>
            &[(Write, TransactionalId), (IdempotentWrite, Cluster), (Write, Topic)],
        // Only the cluster from version 4 on, which is for brokers.
        Api::AddPartitionsToTxn =>
            &[(Write, TransactionalId), (Write, Topic), (ClusterAction, Cluster)],
        Api::AddOffsetsToTxn => &[(Write, TransactionalId), (Read, Group)],
        Api::TxnOffsetCommit => &[(Write, TransactionalId), (Read, Group), (Read, Topic)],
        Api::EndTxn => &[(Write, TransactionalId)],
        // One of the two is enough.
        Api::WriteTxnMarkers => &[(Alter, Cluster), (ClusterAction, Cluster)],
        Api::DescribeTransactions => &[(Describe, TransactionalId), (Describe, Topic)],
        Api::ListTransactions => &[(Describe, TransactionalId)],

        Api::DescribeConfigs =>
            &[(DescribeConfigs, Topic), (DescribeConfigs, Group), (DescribeConfigs, Cluster)],
        Api::AlterConfigs | Api::IncrementalAlterConfigs =>
            &[(AlterConfigs, Topic), (AlterConfigs, Group), (AlterConfigs, Cluster)],
        Api::DescribeClientQuotas | Api::ListConfigResources => &[(DescribeConfigs, Cluster)],
        Api::AlterClientQuotas => &[(AlterConfigs, Cluster)],
        Api::DescribeAcls | Api::DescribeUserScramCredentials | Api::DescribeLogDirs
        | Api::DescribeQuorum | Api::ListPartitionReassignments => &[(Describe, Cluster)],
        Api::CreateAcls | Api::DeleteAcls | Api::AlterUserScramCredentials | Api::ElectLeaders
        | Api::AlterPartitionReassignments | Api::AlterReplicaLogDirs | Api::UpdateFeatures
        | Api::UnregisterBroker => &[(Alter, Cluster)],
        _ => return None,
    })
}
