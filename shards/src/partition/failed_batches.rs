//! Remembers which batches of idempotent producers have failed with a retriable error. Pure; any
//! shard.
//!
//! A producer has up to five batches in flight. If the first one fails, for example just before
//! this replica becomes the leader, the second one arrives before the retry of the first. By
//! Kafka's rules alone, the second one would do harm:
//!
//! - If the partition does not know the producer yet, it is appended. librdkafka concludes that the
//!   first batch is stored too, and reports its records as delivered.
//! - Otherwise it gets OUT_OF_ORDER_SEQUENCE_NUMBER. librdkafka raises its epoch for all
//!   partitions, and batches whose responses were lost are stored twice.
//!
//! So the [backlog](super::backlog) refuses the second batch with a retriable error too, and the
//! producer sends both again in their order. Each failure refuses the next batch only once. A
//! producer may have given up the first batch, and then it needs Kafka's response to go on.
//!
//! The first batch may also have gone to another node, whose failures this one cannot know. See
//! `Latecomers`.

use std::collections::BTreeSet;

use net::batch::BatchHeader;

use super::producers::sequence_after;

/// At least this many of the newest failures are remembered, and at most twice as many. They take
/// about 1 MB. Many are never asked for, because the producer has turned to another node.
const REMEMBERED_MIN: usize = 8192;

/// Batches overtake at the beginning of a term. After this many refusals, a leader follows Kafka's rules alone.
const LATECOMERS_MAX: usize = 256;

/// Where one batch of a producer ends and its next one begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Boundary {
    producer_id: i64,
    epoch: i16,
    /// The first sequence of the later batch.
    sequence: i32,
}

impl Boundary {
    /// None if the producer is not idempotent.
    pub(crate) fn before(batch: &BatchHeader) -> Option<Boundary> {
        let BatchHeader { producer_id, producer_epoch: epoch, base_sequence: sequence, .. } =
            *batch;
        batch.has_producer().then_some(Boundary { producer_id, epoch, sequence })
    }

    /// None if the producer is not idempotent.
    pub(crate) fn after(batch: &BatchHeader) -> Option<Boundary> {
        let sequence = sequence_after(batch.base_sequence, batch.record_count);
        Boundary::before(batch).map(|before| Boundary { sequence, ..before })
    }
}

/// The ends of failed batches. `P` identifies a partition.
pub(crate) struct FailedBatches<P> {
    newer: BTreeSet<(P, Boundary)>,
    /// These are forgotten when `newer` is full.
    older: BTreeSet<(P, Boundary)>,
}

impl<P> Default for FailedBatches<P> {
    fn default() -> Self {
        FailedBatches { newer: BTreeSet::new(), older: BTreeSet::new() }
    }
}

impl<P: Ord> FailedBatches<P> {
    pub(crate) fn is_empty(&self) -> bool {
        self.newer.is_empty() && self.older.is_empty()
    }

    /// The batch that ends at `end` has failed. Without a boundary, nothing is noted.
    pub(crate) fn note(&mut self, partition: P, end: Option<Boundary>) {
        let Some(end) = end else { return };
        if self.newer.len() == REMEMBERED_MIN {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert((partition, end));
    }

    /// Whether the batch right before this one has failed; that failure is then forgotten. Its
    /// retry may have succeeded in the meantime.
    pub(crate) fn take_previous(&mut self, partition: P, batch: &BatchHeader) -> bool {
        let Some(end) = Boundary::before(batch) else { return false };
        let failure = (partition, end);
        // Both sets may have it.
        self.newer.remove(&failure) | self.older.remove(&failure)
    }
}

/// The batches that a leader has refused in its term, because earlier ones were missing and may have gone to
/// an earlier leader.
///
/// Producers send to a new leader before they have repeated what failed at the old one. Besides the harm above,
/// the Java producer repeats an overtaken first batch until it expires. Clients repeat batches in order, so one
/// refusal is enough. A producer that the partition has forgotten loses one round trip.
#[derive(Default)]
pub(super) struct Latecomers(BTreeSet<Boundary>);

impl Latecomers {
    /// True only the first time that a batch arrives.
    pub(crate) fn refuse(&mut self, batch: &BatchHeader) -> bool {
        self.0.len() < LATECOMERS_MAX && Boundary::before(batch).is_some_and(|it| self.0.insert(it))
    }
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;

    use super::*;

    /// Of a batch with two records.
    fn header(producer: i64, epoch: i16, sequence: i32) -> BatchHeader {
        let builder = BatchBuilder::new().producer(producer, epoch, sequence);
        builder.record(0, None, None).record(0, None, None).build().expect("a batch").header
    }

    #[test]
    fn only_the_next_batch_finds_a_failure_and_only_once() {
        let mut failed = FailedBatches::default();
        failed.note('a', Boundary::after(&header(7, 3, i32::MAX)));
        for other in [header(8, 3, 1), header(7, 4, 1), header(7, 3, 0), header(7, 3, 2)] {
            assert!(!failed.take_previous('a', &other), "{other:?}");
        }
        assert!(!failed.take_previous('b', &header(7, 3, 1)));
        assert!(failed.take_previous('a', &header(7, 3, 1)));
        assert!(failed.is_empty());
    }

    #[test]
    fn batches_without_a_producer_are_not_noted() {
        let mut failed = FailedBatches::default();
        failed.note((), Boundary::after(&header(-1, -1, -1)));
        assert!(failed.is_empty());
    }

    #[test]
    fn no_latecomer_is_refused_twice_however_many_there_are() {
        let mut latecomers = Latecomers::default();
        let mut refused = || (0..1000).filter(|id| latecomers.refuse(&header(*id, 0, 1))).count();
        assert_eq!([refused(), refused()], [LATECOMERS_MAX, 0]);
    }

    #[test]
    fn only_the_newest_of_very_many_failures_are_remembered() {
        let (mut failed, least) = (FailedBatches::default(), REMEMBERED_MIN as i64);
        let twice = 3 * least - 1;
        for id in (0..=3 * least).chain([twice]) {
            failed.note((), Boundary::after(&header(id, 0, 0)));
        }
        assert!(!failed.take_previous((), &header(2 * least - 1, 0, 2)));
        assert!((2 * least..=3 * least).all(|id| failed.take_previous((), &header(id, 0, 2))));
        assert!(failed.is_empty());
    }
}
