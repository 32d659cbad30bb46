//! APIs about topics and their partitions, one file each, and where new partitions are placed.

pub(crate) mod alter_partition_reassignments;
pub(crate) mod create_partitions;
pub mod create_topics;
pub(crate) mod delete_topics;
pub(crate) mod describe_topic_partitions;
pub(crate) mod elect_leaders;
pub(crate) mod listings;
pub mod metadata;
pub mod mirrors;
pub(crate) mod packing;
pub(crate) mod replica_assignment;

/// Creates a topic with its defaults, unless it exists. The error is for an operator.
pub async fn ensure(broker: &crate::Broker, name: &str) -> Result<(), String> {
    let outcome =
        create_topics::ensure(broker, net::audit::Origin::Cluster, &[name]).await.remove(0);
    outcome.map_err(|(code, message)| message.unwrap_or(code.name().to_owned()))
}
