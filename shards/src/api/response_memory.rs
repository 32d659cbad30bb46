//! Makes requests take turns whose responses may be far larger than they are.
//!
//! Handlers show each thing once, so one response is bounded by what the node keeps. Here the responses of all connections
//! of a shard are bounded together: a request waits while their budget is used up, and reserves what its response can
//! take at most. The connection counts the response from then on. Small responses never wait. A handler that itself waits,
//! as for a coordinator, a disk or the controller, moves its reservation to the node's pool for lingering requests.

use net::{LocalFuture, Request, RequestKind, Response};

use crate::shard::Broker;

/// A socket takes this much without waiting.
const SMALL_BYTES: usize = 128 << 10;
/// An offset with the longest usual metadata, a described resource, and a partition in Metadata.
const OFFSET_BYTES: usize = 4_200;
const RESOURCE_BYTES: usize = 16 << 10;
const PARTITION_BYTES: usize = 256;
const PRODUCER_BYTES: usize = 128;

pub(super) fn reserve(
    broker: Broker,
    request: Request,
    handle: impl FnOnce(Broker, Request) -> LocalFuture<Response> + 'static,
) -> LocalFuture<Response> {
    let bytes = estimate(&broker, &request);
    if bytes <= SMALL_BYTES {
        return handle(broker, request);
    }
    Box::pin(async move {
        let mut reserved = broker.network().responses.grant(bytes).await;
        // Once as a message, and once encoded.
        reserved.set(2 * bytes);
        let responding = handle(broker.clone(), request);
        broker
            .network()
            .hold_briefly(broker.shard(), 2 * bytes, || drop(reserved), responding)
            .await
    })
}

fn estimate(broker: &Broker, request: &Request) -> usize {
    use RequestKind as Q;
    let kept = broker.state_limits();
    let groups = || kept.groups.used() as usize;
    let metadata = || broker.metadata().sizes().bytes;
    // Without a list, a request asks for all offsets.
    let offsets =
        |count: Option<usize>| count.map_or(groups(), |it| groups().min(it * OFFSET_BYTES));
    match &request.body {
        Q::Metadata(q) => match q.topics.as_ref().filter(|topics| !topics.is_empty()) {
            None if q.topics.is_none() || request.version == 0 => metadata(),
            None => 0,
            Some(topics) => {
                let image = broker.image();
                let found = topics.iter().filter_map(|it| match &it.name {
                    Some(name) if it.topic_id.is_nil() => image.topic(name),
                    _ => image.topic_by_id(metadata::TopicId(it.topic_id)),
                });
                found.map(|topic| topic.partitions.len() * PARTITION_BYTES).sum()
            }
        },
        Q::DescribeConfigs(q) => q.resources.len() * RESOURCE_BYTES,
        Q::OffsetFetch(q) if q.groups.is_empty() => offsets(
            q.topics.as_ref().map(|all| all.iter().map(|it| it.partition_indexes.len()).sum()),
        ),
        Q::OffsetFetch(q) => {
            let lists = q.groups.iter().map(|group| group.topics.as_ref());
            offsets(
                lists
                    .map(|all| {
                        Some(all?.iter().map(|it| it.partition_indexes.len()).sum::<usize>())
                    })
                    .sum(),
            )
        }
        Q::ListGroups(_)
        | Q::DescribeGroups(_)
        | Q::ConsumerGroupDescribe(_)
        | Q::ShareGroupDescribe(_)
        | Q::StreamsGroupDescribe(_)
        | Q::DescribeShareGroupOffsets(_) => groups(),
        Q::ListTransactions(_) | Q::DescribeTransactions(_) => kept.transactions.used() as usize,
        Q::DescribeProducers(_) => kept.producers.used() as usize * PRODUCER_BYTES,
        Q::DescribeTopicPartitions(_)
        | Q::DescribeLogDirs(_)
        | Q::ListConfigResources(_)
        | Q::ListPartitionReassignments(_)
        | Q::ElectLeaders(_)
        | Q::DescribeAcls(_)
        | Q::DeleteAcls(_)
        | Q::DescribeClientQuotas(_)
        | Q::DescribeUserScramCredentials(_)
        | Q::DescribeDelegationToken(_) => metadata(),
        _ => 0,
    }
}
