//! Counts what the replicas of this node hold and carry, by topic.
//!
//! Each shard counts its own, and shard 0 adds them up. A rate is the difference of two counts.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use rt::{Instant, Yielder};
use shards::metadata::Topic;
use shards::partition::Partition;
use shards::Broker;

use super::{rate, reuse};
use crate::Console;

/// A transaction is reported when it has held a partition back for this long.
pub(crate) const HELD_MIN: Duration = Duration::from_secs(20);
/// Held partitions that a shard reports.
const TROUBLED_MAX: usize = 100;

#[derive(Clone, Copy, prost::Message)]
pub(crate) struct TopicFigures {
    /// See [`key_of`].
    #[prost(uint64, tag = 1)]
    pub key: u64,
    #[prost(uint64, tag = 2)]
    pub disk_bytes: u64,
    /// This and `records` count one replica of each partition.
    #[prost(uint64, tag = 3)]
    pub size_bytes: u64,
    #[prost(uint64, tag = 4)]
    pub records: u64,
    #[prost(double, tag = 5)]
    pub bytes_in_per_second: f64,
    #[prost(double, tag = 6)]
    pub bytes_out_per_second: f64,
    #[prost(double, tag = 7)]
    pub records_in_per_second: f64,
}

impl TopicFigures {
    pub(crate) fn add(&mut self, other: &TopicFigures) {
        self.disk_bytes += other.disk_bytes;
        self.size_bytes += other.size_bytes;
        self.records += other.records;
        self.bytes_in_per_second += other.bytes_in_per_second;
        self.bytes_out_per_second += other.bytes_out_per_second;
        self.records_in_per_second += other.records_in_per_second;
    }
}

/// The Raft group of its first partition, which no other topic ever has.
pub(crate) fn key_of(topic: &Topic) -> u64 {
    topic.partitions.first().map_or(0, |partition| partition.group.0)
}

/// The oldest open transaction of a partition.
#[derive(Clone, Copy, prost::Message)]
pub(crate) struct Held {
    #[prost(uint64, tag = 1)]
    pub group: u64,
    #[prost(int64, tag = 2)]
    pub producer_id: i64,
    #[prost(int64, tag = 3)]
    pub offset: i64,
    #[prost(int64, tag = 4)]
    pub age_ms: i64,
}

#[derive(Default)]
pub(crate) struct Counted {
    at: Option<Instant>,
    topics: BTreeMap<u64, Count>,
    pub held: Vec<Held>,
    pub is_disk_full: bool,
}

#[derive(Clone, Copy, Default)]
struct Count {
    figures: TopicFigures,
    bytes_in: u64,
    bytes_out: u64,
    records_in: u64,
}

impl Count {
    fn of(partition: &Partition, stands_for_all: bool) -> Count {
        let (disk_bytes, traffic) = (partition.log().size_bytes(), partition.traffic());
        let mut figures = TopicFigures { disk_bytes, ..TopicFigures::default() };
        if stands_for_all {
            figures.size_bytes = disk_bytes;
            figures.records = (partition.high_watermark() - partition.log_start()).max(0) as u64;
        }
        Count {
            figures,
            bytes_in: traffic.bytes_in.get(),
            bytes_out: traffic.bytes_out.get(),
            records_in: traffic.records_in.get(),
        }
    }

    fn add(&mut self, other: &Count) {
        self.figures.add(&other.figures);
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
    }
}

impl Counted {
    pub(crate) fn topics(&self) -> Vec<TopicFigures> {
        self.topics.iter().map(|(key, it)| TopicFigures { key: *key, ..it.figures }).collect()
    }
}

pub(crate) async fn counted(console: &Console) -> Rc<Counted> {
    let age_max = reuse(&console.broker.image());
    console.observed.replicas.or_else(console.shard(), age_max, count(console)).await
}

async fn count(console: &Console) -> Counted {
    let now = console.shard().now();
    let mut yielder = Yielder::in_background(console.shard());
    let mut all = Counted { at: Some(now), ..Counted::default() };
    for shard in console.broker.call_all(count_shard).await {
        all.held.extend(shard.held);
        all.is_disk_full |= shard.is_disk_full;
        for (key, count) in shard.topics {
            all.topics.entry(key).or_default().add(&count);
            yielder.step().await;
        }
    }
    let Some(earlier) = console.observed.replicas.last() else { return all };
    let elapsed = now.saturating_since(earlier.at.unwrap_or(now));
    for (key, count) in &mut all.topics {
        let before = earlier.topics.get(key).copied().unwrap_or_default();
        count.figures.bytes_in_per_second = rate(count.bytes_in, before.bytes_in, elapsed);
        count.figures.bytes_out_per_second = rate(count.bytes_out, before.bytes_out, elapsed);
        count.figures.records_in_per_second = rate(count.records_in, before.records_in, elapsed);
        yielder.step().await;
    }
    all
}

async fn count_shard(broker: Broker) -> Counted {
    let table = broker.partition_table();
    let image = broker.image();
    let mut yielder = Yielder::in_background(broker.shard());
    let mut all = Counted {
        is_disk_full: broker.directories().is_full() || table.storage().context().stats().disk_full,
        ..Counted::default()
    };
    for topic in image.topics() {
        for placed in &topic.partitions {
            let group = placed.group;
            yielder.step().await;
            let is_own = broker.shard_of(group) == broker.shard().id();
            let Some(partition) = is_own.then(|| table.partition(group)).flatten() else {
                continue;
            };
            let partition = partition.borrow();
            all.topics
                .entry(key_of(topic))
                .or_default()
                .add(&Count::of(&partition, stands_for_all(&broker, placed)));
            all.held.extend(held(&partition));
        }
    }
    all.held.sort_by_key(|it| -it.age_ms);
    all.held.truncate(TROUBLED_MAX);
    all
}

/// The leader does, or else the first live replica: without a leader, a topic must not look empty.
fn stands_for_all(broker: &Broker, placed: &shards::metadata::Partition) -> bool {
    let mut live =
        placed.replicas.iter().map(|it| it.node).filter(|it| broker.nodes().is_alive(*it));
    crate::nodes::leader(broker, placed.group).or_else(|| live.next()) == Some(broker.node_id())
}

fn held(partition: &Partition) -> Option<Held> {
    let age = partition.oldest_transaction_age().filter(|age| *age >= HELD_MIN)?;
    let offset = partition.producers().first_open_offset().filter(|_| partition.is_leader())?;
    let producer = partition.producers().active().find(|it| it.txn_start_offset == offset)?;
    let group = partition.identity().owner.group.0;
    Some(Held { group, producer_id: producer.producer_id, offset, age_ms: age.as_millis() as i64 })
}
