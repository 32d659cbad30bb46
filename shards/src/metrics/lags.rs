//! The lag of the groups that this node coordinates, for each topic, in records and in seconds.
//!
//! Finding an age (`shard/lag`) may need another node and its disk, so a task measures it, and a
//! scrape shows the last round. What that round could not measure has no series. The task runs only
//! while somebody scrapes, so the first scrape after a pause waits for a round. On shard 0.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::types::Committed;
use rt::{Instant, Notify, Shard, Yielder};

use super::monitoring::Monitoring;
use super::{Labels, Samples};
use crate::shard::positions::{self, Asked};
use crate::shard::Broker;

/// The pause between two rounds grows with the offsets, which bounds their share of CPU time.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_PER_OFFSET: Duration = Duration::from_millis(2);
/// A round waits this long for new leaders and deferred ages. The other groups' values age meanwhile.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The rounds end after this time without a scrape. With longer intervals, Prometheus lets series go stale.
const UNASKED_MAX: Duration = Duration::from_secs(330);
/// How long the next scrape waits for their first one. Prometheus gives up after ten seconds.
const FIRST_ROUND_WAIT: Duration = Duration::from_secs(2);
/// So a partition that cannot be read does not keep the others out of that scrape.
const FIRST_ROUND_TIMEOUT: Duration = Duration::from_secs(1);

/// By group and topic.
pub(super) type Measured = BTreeMap<(String, String), Lag>;

#[derive(Default)]
pub(super) struct Lags {
    /// None while no rounds run, and during the first one.
    last: RefCell<Option<Arc<Measured>>>,
    scraped_at: Cell<Option<Instant>>,
    scraped: Notify,
    measured: Notify,
}

#[derive(Default)]
pub(super) struct Lag {
    records: i64,
    age_ms: i64,
    lacks_records: bool,
    partitions_without_age: u32,
}

impl Lags {
    pub(crate) async fn for_scrape(&self, shard: &Shard) -> Arc<Measured> {
        self.scraped_at.set(Some(shard.now()));
        if self.last.borrow().is_none() {
            let measured = self.measured.notified();
            self.scraped.notify_all();
            let _ = shard.timeout(FIRST_ROUND_WAIT, measured).await;
        }
        self.last.borrow().clone().unwrap_or_default()
    }

    async fn wait_for_interest(&self, shard: &Shard) {
        if self.scraped_at.get().is_none_or(|at| shard.now() > at + UNASKED_MAX) {
            self.last.take();
            self.scraped.notified().await;
        }
    }
}

/// Runs for as long as the shard lives.
pub(super) async fn follow(broker: Broker) {
    let lags = &Monitoring::of(&broker).lags;
    let max = broker.options().consumer_lag_series_max;
    while !broker.shutdown().has_begun() {
        lags.wait_for_interest(broker.shard()).await;
        let of_shard = move |it: Broker| async move { it.coordinators().committed(max + 1).0 };
        let mut all = broker.call_all(of_shard).await.into_iter().flatten();
        let mut offsets = Vec::from_iter(all.by_ref().take(max as usize));
        // A part of a topic's partitions would show too little lag.
        if let Some(omitted) = all.next() {
            offsets.retain(|it| (&it.group, &it.topic) != (&omitted.group, &omitted.topic));
        }
        drop(all);
        let pause = PAUSE_MIN + PAUSE_PER_OFFSET * offsets.len() as u32;
        let timeout = if lags.last.borrow().is_some() { TIMEOUT } else { FIRST_ROUND_TIMEOUT };
        let measured = measure(&broker, offsets, timeout).await;
        lags.last.replace(Some(Arc::new(measured)));
        lags.measured.notify_all();
        broker.shard().sleep(pause).await;
    }
}

async fn measure(broker: &Broker, offsets: Vec<Committed>, timeout: Duration) -> Measured {
    let image = broker.image();
    let mut yielder = Yielder::in_background(broker.shard());
    let (mut asked, mut known) = (Vec::new(), Vec::new());
    for committed in offsets.into_iter().filter(|committed| committed.offset >= 0) {
        let topic = image.topic(&committed.topic);
        if let Some(partition) = topic.and_then(|topic| topic.partition(committed.partition)) {
            asked.push(Asked::at(partition.group, committed.offset));
            known.push(committed);
        }
        yielder.step().await;
    }
    let ask = async |asked: Vec<Asked>| positions::at_leaders(broker, &asked).await;
    let found = positions::with_ages(broker.shard(), &asked, timeout, ask).await;
    let mut measured = Measured::new();
    for (Committed { group, topic, offset, .. }, position) in known.into_iter().zip(found) {
        let lag = measured.entry((group, topic)).or_default();
        lag.records = lag.records.saturating_add(position.map_or(0, |it| it.lag(offset)));
        lag.lacks_records |= position.is_none();
        match position.and_then(|it| it.age_ms) {
            Some(age_ms) => lag.age_ms = lag.age_ms.max(age_ms),
            None => lag.partitions_without_age += 1,
        }
        yielder.step().await;
    }
    measured
}

pub(super) fn add(samples: &mut Samples, (group, topic): &(String, String), lag: &Lag) {
    let labels = Labels::of(&[("group", group), ("topic", topic)]);
    if !lag.lacks_records {
        let help = "Consumer lag in records, summed over all partitions of the topic.";
        samples.gauge("chronik_consumer_topic_lag_records", help, &labels, lag.records as f64);
    }
    if lag.partitions_without_age == 0 {
        let help = "Age of the topic's oldest record that the group has not committed, by its \
                    timestamp; 0 if the group has caught up.";
        samples.gauge("chronik_consumer_lag_seconds", help, &labels, lag.age_ms as f64 / 1e3);
    }
    let help = "Partitions of the topic in which the group's lag in seconds is unknown.";
    let unknown = f64::from(lag.partitions_without_age);
    samples.gauge("chronik_consumer_lag_unknown_partitions", help, &labels, unknown);
}
