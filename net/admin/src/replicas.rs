//! The brokers of a cluster, the sizes of their replicas, and reassignments between them (KIP-455).

use std::collections::BTreeMap;

use client::{checked, text, Cluster, Error};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeClusterRequest, DescribeClusterResponse,
    DescribeLogDirsRequest, ListPartitionReassignmentsRequest,
};

/// The nodes of a partition before and after.
pub struct Reassignment {
    pub from: Vec<i32>,
    pub to: Vec<i32>,
}

/// By partition.
pub type Reassignments = BTreeMap<i32, Reassignment>;

/// Unlike Metadata, it lists a broker that has just gone only `with_fenced`, which needs Kafka 4.0.
pub async fn brokers<C: Cluster>(
    cluster: &C,
    with_fenced: bool,
) -> Result<DescribeClusterResponse, C::Error> {
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(with_fenced);
    let response = cluster.request(None, request).await?;
    checked("the cluster", response.error_code, response.error_message.as_ref())?;
    Ok(response)
}

/// The bytes of the replicas that a broker has of these partitions. It needs the permission Describe for the cluster.
pub async fn sizes<C: Cluster>(
    cluster: &C,
    broker: i32,
    topic: &str,
    partitions: Vec<i32>,
) -> Result<BTreeMap<i32, u64>, C::Error> {
    let mut all = sizes_of_topics(cluster, broker, vec![(topic, partitions)]).await?;
    Ok(all.remove(topic).unwrap_or_default())
}

/// By topic and partition.
pub(crate) type Sizes = BTreeMap<String, BTreeMap<i32, u64>>;

/// The same for several topics, with one request.
pub(crate) async fn sizes_of_topics<C: Cluster>(
    cluster: &C,
    broker: i32,
    topics: Vec<(&str, Vec<i32>)>,
) -> Result<Sizes, C::Error> {
    let asked = topics.into_iter().map(|(name, partitions)| {
        DescribableLogDirTopic::default().with_topic(text(name)).with_partitions(partitions)
    });
    let request = DescribeLogDirsRequest::default().with_topics(Some(asked.collect()));
    let directories = cluster.request(Some(broker), request).await?.results;
    let mut sizes = Sizes::new();
    for topic in directories.iter().flat_map(|it| &it.topics) {
        let replicas = topic.partitions.iter().filter(|it| !it.is_future_key);
        sizes.entry(topic.name.to_string()).or_default().extend(
            replicas.map(|it| (it.partition_index, u64::try_from(it.partition_size).unwrap_or(0))),
        );
    }
    Ok(sizes)
}

/// The same, and the broker's `disk_reserve_bytes` if it tells that too.
pub async fn free_and_reserved_bytes<C: Cluster>(
    cluster: &C,
    broker: i32,
) -> Option<(u64, Option<u64>)> {
    let request = DescribeLogDirsRequest::default()
        .with_topics(Some(Vec::new()))
        .with_unknown_tagged_field(client::RESERVE_TAG, Default::default());
    let response = cluster.request(Some(broker), request).await.ok()?;
    let free =
        response.results.iter().filter_map(|it| u64::try_from(it.usable_bytes).ok()).min()?;
    let reserve = response.unknown_tagged_fields.get(&client::RESERVE_TAG);
    Some((free, reserve.and_then(|it| it.first_chunk().copied()).map(u64::from_be_bytes)))
}

/// The reassignments of these partitions that have not ended.
pub async fn under_way<C: Cluster>(
    cluster: &C,
    topic: &str,
    partitions: impl Iterator<Item = i32>,
) -> Result<Reassignments, C::Error> {
    let asked = ListPartitionReassignmentsTopics::default()
        .with_name(text(topic))
        .with_partition_indexes(partitions.collect());
    let request = ListPartitionReassignmentsRequest::default()
        .with_timeout_ms(C::TIMEOUT_MS)
        .with_topics(Some(vec![asked]));
    let response = cluster.request(None, request).await?;
    checked(
        &format!("moves of topic `{topic}`"),
        response.error_code,
        response.error_message.as_ref(),
    )?;
    let reassignments = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| {
        let without = |these: &[BrokerId]| {
            it.replicas.iter().filter(|node| !these.contains(node)).map(|node| node.0).collect()
        };
        (
            it.partition_index,
            Reassignment { from: without(&it.adding_replicas), to: without(&it.removing_replicas) },
        )
    });
    Ok(reassignments.collect())
}

/// Gives these partitions the same nodes, or cancels their reassignments. Returns the outcome of each.
pub async fn reassign<C: Cluster>(
    cluster: &C,
    topic: &str,
    partitions: impl Iterator<Item = i32>,
    to: Option<&[i32]>,
) -> Result<Vec<(i32, Result<(), Error>)>, C::Error> {
    let replicas = to.map(|nodes| Vec::from_iter(nodes.iter().copied().map(BrokerId)));
    let partition = |number| {
        ReassignablePartition::default()
            .with_partition_index(number)
            .with_replicas(replicas.clone())
    };
    let asked = ReassignableTopic::default()
        .with_name(text(topic))
        .with_partitions(partitions.map(partition).collect());
    let request = AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(C::TIMEOUT_MS)
        .with_topics(vec![asked]);
    let response = cluster.request(None, request).await?;
    checked(
        &format!("topic `{topic}` was not changed"),
        response.error_code,
        response.error_message.as_ref(),
    )?;
    let outcomes = response.responses.iter().flat_map(|it| &it.partitions).map(|it| {
        let what = format!("partition {} of topic `{topic}` was not changed", it.partition_index);
        (it.partition_index, checked(&what, it.error_code, it.error_message.as_ref()))
    });
    Ok(outcomes.collect())
}
