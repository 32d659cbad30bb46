//! The lag of the groups that this node coordinates, for each topic, in records and in seconds.
//!
//! The lag in seconds is the age of the first record that a group has not committed. Finding it may
//! need another node and its disk, so a task measures it, and a scrape shows the last result. The
//! leaders limit their reads. An age that a round could not read keeps its last value. On shard 0.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::types::Committed;

use super::monitoring::Monitoring;
use super::{Labels, Samples};
use crate::shard::pace::Pace;
use crate::shard::positions::{self, Asked};
use crate::shard::Broker;

/// The pause between two rounds grows with the offsets, which bounds their share of CPU time.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_PER_OFFSET: Duration = Duration::from_millis(2);

/// By group and topic, and then by partition.
pub(super) type Measured = BTreeMap<(String, String), BTreeMap<i32, Lag>>;

#[derive(Default)]
pub(super) struct Lags(RefCell<Arc<Measured>>);

/// None stands for unknown.
#[derive(Clone, Copy, Default)]
pub(super) struct Lag {
    records: Option<i64>,
    age_ms: Option<i64>,
}

impl Lags {
    pub fn last(&self) -> Arc<Measured> {
        self.0.borrow().clone()
    }
}

/// Runs for as long as the shard lives.
pub(super) async fn follow(broker: Broker) {
    let monitoring = Monitoring::of(&broker);
    let max = broker.options().consumer_lag_series_max;
    while !broker.is_stopping() {
        let of_shard = move |broker: Broker| async move { broker.coordinators().committed(max).0 };
        let offsets = Vec::from_iter(
            broker.call_all(of_shard).await.into_iter().flatten().take(max as usize),
        );
        let pause = PAUSE_MIN + PAUSE_PER_OFFSET * offsets.len() as u32;
        let measured = measure(&broker, offsets, &monitoring.lags.last()).await;
        monitoring.lags.0.replace(Arc::new(measured));
        broker.shard().sleep(pause).await;
    }
}

async fn measure(broker: &Broker, mut offsets: Vec<Committed>, last: &Measured) -> Measured {
    let image = broker.image();
    let mut pace = Pace::on(broker.shard());
    // The leaders' reads may not suffice for all, so each round begins elsewhere.
    let first = broker.shard().wall_ms().unsigned_abs() as usize % offsets.len().max(1);
    offsets.rotate_left(first);
    let mut asked = Vec::new();
    let mut known = Vec::new();
    for committed in offsets.into_iter().filter(|committed| committed.offset >= 0) {
        let topic = image.topic(&committed.topic);
        if let Some(partition) = topic.and_then(|topic| topic.partition(committed.partition)) {
            asked.push(Asked {
                offset: Some(committed.offset),
                reads_disk: true,
                ..partition.group.into()
            });
            known.push(committed);
        }
        pace.step().await;
    }
    let mut measured = Measured::new();
    for (committed, position) in known.into_iter().zip(positions::at_leaders(broker, &asked).await)
    {
        let Committed { group, topic, partition, offset } = committed;
        let key = (group, topic);
        let before =
            last.get(&key).and_then(|lags| lags.get(&partition)).copied().unwrap_or_default();
        let lag = position.map_or(before, |position| Lag {
            records: Some(position.lag(offset)),
            age_ms: position.age_ms.or(before.age_ms.filter(|age_ms| *age_ms > 0)),
        });
        measured.entry(key).or_default().insert(partition, lag);
        pace.step().await;
    }
    measured
}

pub(super) fn add(
    samples: &mut Samples,
    (group, topic): &(String, String),
    lags: &BTreeMap<i32, Lag>,
) {
    let labels = Labels::of(&[("group", group), ("topic", topic)]);
    if let Some(records) = lags.values().filter_map(|lag| lag.records).reduce(i64::saturating_add) {
        let help = "Consumer lag in records, summed over all partitions of the topic.";
        samples.gauge("chronik_consumer_topic_lag_records", help, &labels, records as f64);
    }
    // A group must not seem to have caught up while an age is unknown.
    let is_complete = lags.values().all(|lag| lag.age_ms.is_some());
    let oldest_ms = lags.values().filter_map(|lag| lag.age_ms).max();
    if let Some(age_ms) = oldest_ms.filter(|age_ms| *age_ms > 0 || is_complete) {
        let help = "Age of the topic's oldest record that the group has not committed, by its \
                    timestamp; 0 if the group has caught up.";
        samples.gauge("chronik_consumer_lag_seconds", help, &labels, age_ms as f64 / 1e3);
    }
}
