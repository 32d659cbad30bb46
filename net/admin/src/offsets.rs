//! Asks the leaders of partitions for their offsets at a time, or at an end of their logs.

use std::collections::BTreeMap;

use client::{by_leader, checked, text, with_retries, Cluster, Error, Leaders};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::ListOffsetsRequest;
use net::ErrorCode;

/// Kafka's numbers in place of a time.
pub const LATEST: i64 = -1;
pub const EARLIEST: i64 = -2;
pub const EARLIEST_LOCAL: i64 = -4;

/// By partition. An offset is -1 where no record is as young as the time.
pub type Offsets = BTreeMap<i32, i64>;

/// The offset or the error code of each partition.
pub type Outcomes = BTreeMap<i32, Result<i64, i16>>;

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
        let mut found = each(cluster, topic, &wanted.collect(), timestamp).await?;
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

/// Asks once about one topic.
async fn each<C: Cluster>(
    cluster: &C,
    topic: &str,
    leaders: &Leaders,
    timestamp: i64,
) -> Result<Outcomes, C::Error> {
    let topics = BTreeMap::from([(topic.to_owned(), leaders.clone())]);
    Ok(of_topics(cluster, &topics, timestamp, false).await?.remove(topic).unwrap_or_default())
}

/// Asks once, with one request to each leader. The result has every topic. With `reads_committed`, a partition ends at its
/// last stable offset (KIP-98).
pub async fn of_topics<C: Cluster>(
    cluster: &C,
    topics: &BTreeMap<String, Leaders>,
    timestamp: i64,
    reads_committed: bool,
) -> Result<BTreeMap<String, Outcomes>, C::Error> {
    let partition = |number| {
        ListOffsetsPartition::default().with_partition_index(number).with_timestamp(timestamp)
    };
    let (mut found, mut asked) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for (name, leaders) in topics {
        let leaderless = leaders.iter().filter(|(_, leader)| leader.is_none());
        let failed = leaderless.map(|(it, _)| (*it, Err(ErrorCode::LeaderNotAvailable.code())));
        found.insert(name.clone(), Outcomes::from_iter(failed));
        for (leader, numbers) in by_leader(leaders) {
            let topic = ListOffsetsTopic::default()
                .with_name(text(name))
                .with_partitions(numbers.into_iter().map(partition).collect());
            asked.entry(leader).or_default().push(topic);
        }
    }
    let asking = asked.into_iter().map(|(leader, topics)| {
        let request = ListOffsetsRequest::default()
            .with_isolation_level(reads_committed.into())
            .with_replica_id((-1).into())
            .with_topics(topics);
        cluster.request(Some(leader), request)
    });
    for response in rt::join_all(asking).await {
        for topic in response?.topics {
            let Some(outcomes) = found.get_mut(topic.name.as_str()) else { continue };
            outcomes.extend(topic.partitions.iter().map(|it| match it.error_code {
                0 => (it.partition_index, Ok(it.offset)),
                code => (it.partition_index, Err(code)),
            }));
        }
    }
    Ok(found)
}

/// The first and the end offsets of these topics.
pub async fn bounds<C: Cluster>(
    cluster: &C,
    topics: &BTreeMap<String, Leaders>,
) -> Result<[BTreeMap<String, Outcomes>; 2], C::Error> {
    let firsts = of_topics(cluster, topics, EARLIEST, false).await?;
    Ok([firsts, of_topics(cluster, topics, LATEST, false).await?])
}
