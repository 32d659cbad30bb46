//! Asks the leaders of partitions for their offsets at a time, or at an end of their logs.

use std::collections::BTreeMap;

use client::{by_leader, checked, text, with_retries, Cluster, Error, Leaders};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::ListOffsetsRequest;
use net::ErrorCode;

/// Kafka's numbers in place of a time.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub(crate) const EARLIEST_LOCAL: i64 = -4;

/// By partition. An offset is -1 where no record is as young as the time.
pub type Offsets = BTreeMap<i32, i64>;

/// The offsets of all these partitions. It follows changes of their leaders.
pub async fn of<C: Cluster>(
    cluster: &C,
    topic: &str,
    partitions: &[i32],
    timestamp: i64,
) -> Result<Offsets, C::Error> {
    let attempt = async || {
        let leaders = cluster.leaders(topic).await?;
        let wanted =
            partitions.iter().map(|number| (*number, leaders.get(number).copied().flatten()));
        let mut found = each(cluster, topic, &wanted.collect(), timestamp, false).await?;
        let offset = |number: &i32| {
            let what = format!("partition {number} of topic `{topic}`");
            let offset = found.remove(number).ok_or_else(|| Error::Missing(what.clone()))?;
            checked(&what, offset.err().unwrap_or(0), None)
                .map(|()| (*number, offset.unwrap_or(-1)))
        };
        Ok(partitions.iter().map(offset).collect::<Result<Offsets, Error>>()?)
    };
    with_retries(cluster, attempt).await
}

/// Asks once, and returns the offset or the error code of each partition. With `reads_committed`, a partition ends at
/// its last stable offset (KIP-98).
pub async fn each<C: Cluster>(
    cluster: &C,
    topic: &str,
    leaders: &Leaders,
    timestamp: i64,
    reads_committed: bool,
) -> Result<BTreeMap<i32, Result<i64, i16>>, C::Error> {
    let leaderless = leaders.iter().filter(|(_, leader)| leader.is_none());
    let mut found = BTreeMap::from_iter(
        leaderless.map(|(number, _)| (*number, Err(ErrorCode::LeaderNotAvailable.code()))),
    );
    let partition = |number| {
        ListOffsetsPartition::default().with_partition_index(number).with_timestamp(timestamp)
    };
    let asking = by_leader(leaders).into_iter().map(|(leader, numbers)| {
        let topic = ListOffsetsTopic::default()
            .with_name(text(topic))
            .with_partitions(numbers.into_iter().map(partition).collect());
        let request = ListOffsetsRequest::default()
            .with_isolation_level(reads_committed.into())
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        cluster.request(Some(leader), request)
    });
    for response in rt::join_all(asking).await {
        for it in response?.topics.iter().flat_map(|topic| &topic.partitions) {
            found.insert(
                it.partition_index,
                if it.error_code == 0 { Ok(it.offset) } else { Err(it.error_code) },
            );
        }
    }
    Ok(found)
}
