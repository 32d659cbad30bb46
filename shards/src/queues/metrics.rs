//! The counters of the queues of one shard.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use hdrhistogram::Histogram;
use rt::Instant;

use super::queue::Queue;
use super::window::{Tally, Window};
use crate::shard::samples::{Labels, Samples};
use crate::shard::Broker;

const STORE_MAX_US: u64 = 60_000_000;
const WARNING_INTERVAL: Duration = Duration::from_secs(1);
const REPETITION_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct Counts {
    records: Cell<Tally>,
    dead_letters: Cell<u64>,
    dropped_letters: Cell<u64>,
    shortened_letters: Cell<u64>,
    /// The last warning, and its time.
    warned: RefCell<Option<(String, Instant)>>,
    store_us: RefCell<Histogram<u64>>,
}

impl Default for Counts {
    fn default() -> Counts {
        let (records, dead_letters, dropped_letters, shortened_letters, warned) =
            Default::default();
        let store_us =
            Histogram::new_with_bounds(1, STORE_MAX_US, 1).expect("constant, legal bounds");
        Counts {
            records,
            dead_letters,
            dropped_letters,
            shortened_letters,
            warned,
            store_us: store_us.into(),
        }
    }
}

impl Counts {
    pub(crate) fn add(&self, queue: &Queue, more: Tally) {
        if more.discarded > 0 {
            self.warn(queue, "a share group discards records at its delivery count limit: set errors.deadletterqueue.topic.name to keep them");
        }
        if more.deleted > 0 {
            self.warn(queue, "records or transaction markers were deleted before a share group had finished them: check its workers and the retention");
        }
        self.records.update(|it| Tally {
            acquired: it.acquired + more.acquired,
            accepted: it.accepted + more.accepted,
            released: it.released + more.released,
            rejected: it.rejected + more.rejected,
            expired: it.expired + more.expired,
            exhausted: it.exhausted + more.exhausted,
            discarded: it.discarded + more.discarded,
            deleted: it.deleted + more.deleted,
        });
    }

    pub(crate) fn stored(&self, took: Duration) {
        self.store_us.borrow_mut().saturating_record(took.as_micros() as u64);
    }

    pub(crate) fn wrote_dead_letters(&self, count: usize) {
        self.dead_letters.update(|it| it + count as u64);
    }

    pub(crate) fn shortened_dead_letter(&self, queue: &Queue, reason: &str) {
        self.shortened_letters.update(|it| it + 1);
        self.warn(queue, &format!("a dead letter of a share group lacks its record: {reason}"));
    }

    pub(crate) fn dropped_dead_letters(&self, queue: &Queue, count: usize) {
        self.dropped_letters.update(|it| it + count as u64);
        self.warn(queue, "a share group drops its waiting dead letters, because errors.deadletterqueue.topic.name was cleared");
    }

    pub(crate) fn warn(&self, queue: &Queue, message: &str) {
        let now = queue.broker.shard().now();
        let pause =
            |last: &str| if last == message { REPETITION_INTERVAL } else { WARNING_INTERVAL };
        if self.warned.borrow().as_ref().is_none_or(|(last, at)| now > *at + pause(last)) {
            self.warned.replace(Some((message.to_owned(), now)));
            let (group, topic) = (&*queue.group, queue.partition.borrow().identity().topic.clone());
            tracing::warn!(group, topic = &*topic, "{message}");
        }
    }

    pub(crate) fn add_to(&self, broker: &Broker, samples: &mut Samples, queues: &[Rc<Queue>]) {
        let (shard, records) = (broker.shard().id().to_string(), self.records.get());
        for (event, count) in [
            ("acquired", records.acquired),
            ("accepted", records.accepted),
            ("released", records.released),
            ("rejected", records.rejected),
            ("expired", records.expired),
            ("exhausted", records.exhausted),
            ("discarded", records.discarded),
            ("deleted", records.deleted),
        ] {
            let help = "Records of share groups, by event: acquired, accepted, released, rejected, expired (the lock), \
                        exhausted (the delivery count limit), discarded (exhausted without a dead-letter topic) or \
                        deleted (offsets that were unfinished when the log start passed them).";
            let labels = Labels::of(&[("shard", &shard), ("event", event)]);
            samples.counter("chronik_share_records_total", help, &labels, count);
        }
        let labels = &Labels::of(&[("shard", &shard)]);
        let help = "Records that share groups have written to dead-letter topics.";
        samples.counter("chronik_share_dead_letters_total", help, labels, self.dead_letters.get());
        let help =
            "Dead letters that were not written because their group's dead-letter topic was cleared.";
        samples.counter(
            "chronik_share_dead_letters_dropped_total",
            help,
            labels,
            self.dropped_letters.get(),
        );
        let help =
            "Dead letters that lack the copy of their record, which was too large or deleted.";
        let count = self.shortened_letters.get();
        samples.counter("chronik_share_dead_letters_shortened_total", help, labels, count);
        let help = "Dead letters that wait because their topic is missing or unsuitable, or accepts no writes.";
        let stalled = queues.iter().filter(|queue| queue.are_letters_stalled.get());
        let count: usize = stalled.filter_map(|queue| queue.look(Window::dead_letter_count)).sum();
        samples.gauge("chronik_share_dead_letters_waiting", help, labels, count as f64);
        let help =
            "Pairs of a share group and a partition whose delivery state the shard has loaded.";
        samples.gauge("chronik_share_partitions", help, labels, queues.len() as f64);
        let help = "Time to store acknowledgements at the group coordinator.";
        samples.latency("chronik_share_store_seconds", help, labels, &self.store_us.borrow());
    }
}

/// The gauges of the queues whose records can wait.
pub(super) fn add_waits(broker: &Broker, samples: &mut Samples, queues: &[Rc<Queue>]) {
    let waiting = queues.iter().filter_map(|queue| Some((queue, queue.waits()?)));
    for (queue, waits) in waiting.take(broker.options().consumer_lag_series_max as usize) {
        let identity = queue.partition.borrow().identity().clone();
        let (topic, number) = (&*identity.topic, identity.partition.to_string());
        let labels =
            &Labels::of(&[("group", &queue.group), ("topic", topic), ("partition", &number)]);
        let help = "Records of a share group that wait for their delay or a retry, or behind a \
                    record of their key that does.";
        samples.gauge("chronik_share_waiting_records", help, labels, waits.records as f64);
        let Some((offset, blocked)) = waits.stuck else { continue };
        let help = "The oldest record of an ordered share group that holds up others of its key, \
                    and does not wait for a retry.";
        samples.gauge("chronik_share_blocking_offset", help, labels, offset as f64);
        let help = "Records behind the one at chronik_share_blocking_offset.";
        samples.gauge("chronik_share_blocked_records", help, labels, blocked as f64);
    }
}
