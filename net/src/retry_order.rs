//! Keeps the batches of a producer without idempotence in order when one of them is refused.
//!
//! Such a producer may have many batches in flight. If the first one gets a retriable error and the
//! others are appended, its retry lands behind them. So the partition refuses the connection's later
//! batches too, until the refused ones have come again in their order.
//!
//! Nothing marks a retry, so it is recognised by its header. A client may also build other batches,
//! or never retry. The refusals therefore end as soon as the connection has run dry, which shows that
//! nothing is in flight any more. Until then the connection has one request in flight at a time, so no
//! batch is undecided when they end. The connection's shard and the shards of its partitions share
//! this state, and take its lock only after a refusal.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rt::Instant;

use crate::batch::BatchHeader;

/// After the broker has waited this long for the client's requests, those in flight have arrived. It
/// is the default `retry.backoff.ms`. With less, a distant or busy client loses its order; with more,
/// one that never retries loses more batches.
const QUIET: Duration = Duration::from_millis(100);
/// Ends the refusals of a client that neither retries nor pauses.
const REFUSING_MAX: Duration = Duration::from_secs(10);
/// The refused batches that a connection remembers, at 24 bytes each. Further ones are still refused
/// behind those, but their own retries are not awaited.
const REMEMBERED_MAX: usize = 1024;

/// The refused batches of one connection.
#[derive(Debug, Default)]
pub struct RetryOrder {
    /// Only the connection's shard changes it.
    sent_count: AtomicU64,
    /// Whether `awaited` has an entry.
    is_open: AtomicBool,
    is_abandoned: AtomicBool,
    awaited: Mutex<BTreeMap<u64, Awaited>>,
}

/// The retries that one partition waits for.
#[derive(Debug, Default)]
struct Awaited {
    /// Ordered by number, and never empty.
    batches: VecDeque<Mark>,
    /// When the connection's last Produce request got its response.
    responded_at: Option<Instant>,
    /// When the first request arrived after the refusal, or after the last retry.
    since: Option<Instant>,
    /// How long the broker has waited for requests in that time.
    quiet: Duration,
}

impl Awaited {
    fn note_retry(&mut self) {
        (self.since, self.quiet) = (None, Duration::ZERO);
    }
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    /// The place among the connection's batches, from 1.
    number: u64,
    base_timestamp: i64,
    crc: u32,
    records: i32,
}

impl Mark {
    /// librdkafka adds newer records to a batch that it sends again.
    fn repeats(&self, earlier: &Mark) -> bool {
        self.crc == earlier.crc
            || (self.base_timestamp == earlier.base_timestamp && self.records > earlier.records)
    }
}

impl RetryOrder {
    /// Numbers a batch. `header` is the one that the client has sent, and `partition` any id.
    pub fn sent(self: &Arc<Self>, partition: u64, header: &BatchHeader) -> Sent {
        let number = self.sent_count.load(Relaxed) + 1;
        self.sent_count.store(number, Relaxed);
        let BatchHeader { base_timestamp, crc, record_count: records, .. } = *header;
        Sent { order: self.clone(), partition, mark: Mark { number, base_timestamp, crc, records } }
    }

    /// Event: a request gets its response.
    pub fn responded(&self, now: impl FnOnce() -> Instant) {
        self.if_open(|all| {
            let now = now();
            all.values_mut().for_each(|awaited| awaited.responded_at = Some(now));
        });
    }

    pub(crate) fn awaits_retries(&self) -> bool {
        self.is_open.load(Relaxed)
    }

    /// Event: all requests have their responses, and the next one has begun to arrive, after a wait that
    /// began at `waited_since`. A client that has never pipelined its requests has nothing in flight.
    pub(crate) fn next_arrives(
        &self,
        waited_since: Option<Instant>,
        pipelines: bool,
        now: Instant,
    ) {
        self.if_open(|all| {
            all.retain(|_, awaited| {
                let idle_since =
                    waited_since.unwrap_or(now).max(awaited.responded_at.unwrap_or(now));
                awaited.quiet += now.saturating_since(idle_since);
                let refusing = now.saturating_since(*awaited.since.get_or_insert(now));
                pipelines && awaited.quiet < QUIET && refusing < REFUSING_MAX
            });
        });
    }

    /// Event: the client has closed the connection.
    pub(crate) fn client_has_left(&self) {
        self.is_abandoned.store(true, Relaxed);
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.is_abandoned.load(Relaxed)
    }

    fn if_open<T>(&self, change: impl FnOnce(&mut BTreeMap<u64, Awaited>) -> T) -> Option<T> {
        self.is_open.load(Relaxed).then(|| self.change(change))
    }

    #[cold]
    fn change<T>(&self, change: impl FnOnce(&mut BTreeMap<u64, Awaited>) -> T) -> T {
        let mut all = self.awaited.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        let result = change(&mut all);
        self.is_open.store(!all.is_empty(), Relaxed);
        result
    }
}

/// A batch on its way to its partition.
#[derive(Clone, Debug)]
pub struct Sent {
    order: Arc<RetryOrder>,
    partition: u64,
    mark: Mark,
}

impl Sent {
    /// Whether it would be appended before the retry of an earlier batch.
    pub fn overtakes(&self) -> bool {
        let first = self.order.if_open(|all| Some(all.get(&self.partition)?.batches[0])).flatten();
        first.is_some_and(|first| first.number < self.mark.number && !self.mark.repeats(&first))
    }

    /// Whether its client has left without the response, and will probably send it again.
    #[doc(hidden)]
    pub fn is_abandoned(&self) -> bool {
        self.order.is_abandoned()
    }

    /// Event: it is in the log.
    pub fn appended(&self) {
        self.order.if_open(|all| {
            let Some(awaited) = all.get_mut(&self.partition) else { return };
            let first = awaited.batches[0];
            if first.number < self.mark.number {
                awaited.batches.pop_front();
                awaited.note_retry();
                // Once the client has cut one batch differently, its others cannot be recognised.
                if awaited.batches.is_empty() || first.crc != self.mark.crc {
                    all.remove(&self.partition);
                }
            }
        });
    }

    /// Event: it gets a retriable error, and was not appended.
    pub fn refused(&self) {
        self.order.change(|all| {
            if all.values().map(|it| it.batches.len()).sum::<usize>() >= REMEMBERED_MAX {
                return;
            }
            let awaited = all.entry(self.partition).or_default();
            let batches = &mut awaited.batches;
            match batches.iter().position(|earlier| self.mark.repeats(earlier)) {
                // A retry that fails again keeps the place of its first attempt.
                Some(0) => awaited.note_retry(),
                Some(_) => {}
                None => {
                    let place = batches.partition_point(|it| it.number < self.mark.number);
                    batches.insert(place, self.mark);
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::BatchBuilder;

    /// A batch for partition 7, with one record for each letter. All have the same timestamp.
    fn send(order: &Arc<RetryOrder>, letters: &str) -> Sent {
        let add = |batch: BatchBuilder, letter| batch.record(5, None, Some(&[letter]));
        order.sent(7, &letters.bytes().fold(BatchBuilder::new(), add).build().unwrap().header)
    }

    /// The batches that a partition with room takes.
    fn taken(order: &Arc<RetryOrder>, batches: &str) -> String {
        let take = |letters: &&str| {
            let sent = send(order, letters);
            let overtakes = sent.overtakes();
            if overtakes {
                sent.refused();
            } else {
                sent.appended();
            }
            !overtakes
        };
        Vec::from_iter(batches.split(' ').filter(take)).join(" ")
    }

    fn at(ms: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn batches_are_refused_until_the_earlier_ones_have_come_again() {
        let order = Arc::default();
        let (earlier, refused) = (send(&order, "0"), send(&order, "a"));
        refused.refused();
        assert!(!earlier.overtakes());
        earlier.appended();
        assert_eq!(taken(&order, "b c"), "");
        send(&order, "a").refused();
        assert_eq!(taken(&order, "b a b d c d e"), "a b c d e");
    }

    #[test]
    fn a_retry_with_more_records_is_recognised() {
        let order = Arc::default();
        send(&order, "a").refused();
        assert_eq!(taken(&order, "b c ab cd e"), "ab cd e");
    }

    #[test]
    fn the_refusals_end_when_nothing_can_be_in_flight() {
        // The start and the end of a wait for the next request, and whether the client pipelines.
        for (since, now, pipelines, expected) in [
            (Some(0), 1099, true, ""),
            (Some(0), 1100, true, "b"),
            (Some(0), 1001, false, "b"),
            (None, 5000, true, ""),
            (None, 11_000, true, "b"),
        ] {
            let order = Arc::default();
            send(&order, "a").refused();
            order.responded(|| at(1000));
            order.next_arrives(None, true, at(1000));
            order.next_arrives(since.map(at), pipelines, at(now));
            assert_eq!(taken(&order, "b"), expected, "{since:?} {now} {pipelines}");
        }
    }
}
