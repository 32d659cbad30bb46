//! Keeps the batches of a producer without idempotence in order when one of them is refused.
//!
//! Such a producer may have many batches in flight. If the first one gets a retriable error and the
//! others are appended, its retry lands behind them. So the partition refuses the connection's later
//! batches too, until the refused ones have come again in their order.
//!
//! Nothing marks a retry, so it is recognised by its header. A client may also build other batches,
//! or never retry. The refusals therefore end as soon as the connection has run dry, which shows that
//! nothing is in flight any more.
//!
//! librdkafka fills a retry with all records that it has, and omits only those in flight. Such a
//! *merged* retry is in order only if the client had all refusals when it built the batch.
//!
//! The connection's shard and the shards of its partitions share this state, and take its lock only
//! after a refusal.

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
/// After this much of such waiting, the client has seen the last refusal. It must exceed a round
/// trip, and be well below the back-off, or each merged retry would be refused.
const SETTLED: Duration = Duration::from_millis(25);
/// A busy connection may never settle. A merged retry is accepted after this number of failed ones.
const DOUBTED_MAX: u32 = 4;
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
    /// The number of the batch that was refused last, which may be a retry.
    last_refused: u64,
    /// The client cannot retry the first batch before this one has its response.
    awaited_response: u64,
    /// The batches that have their responses.
    responded: u64,
    /// When the last response was sent while the client lacked a refusal.
    told_at: Option<Instant>,
    /// When the first request arrived after the refusal, or after the last retry.
    since: Option<Instant>,
    /// How long the broker has waited for requests in that time.
    quiet: Duration,
    /// How long it has waited for requests since the client got the last refusal.
    settling: Duration,
    failed_retries: u32,
    /// Whether the retry of the first batch waits for space.
    retry_waits: bool,
}

impl Awaited {
    fn note_retry(&mut self) {
        self.retry_waits = false;
        (self.since, self.quiet, self.awaited_response) = (None, Duration::ZERO, self.last_refused);
    }

    fn admits(&self, batch: &Mark) -> bool {
        let first = &self.batches[0];
        if batch.number < first.number || batch.crc == first.crc {
            true
        } else if batch.repeats(first) {
            self.settling >= SETTLED || self.failed_retries >= DOUBTED_MAX
        } else {
            self.quiet >= QUIET
        }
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
        let number = self.sent_count() + 1;
        self.sent_count.store(number, Relaxed);
        let BatchHeader { base_timestamp, crc, record_count: records, .. } = *header;
        Sent { order: self.clone(), partition, mark: Mark { number, base_timestamp, crc, records } }
    }

    pub fn sent_count(&self) -> u64 {
        self.sent_count.load(Relaxed)
    }

    /// Event: the first `count` batches have their responses.
    pub fn responded(&self, count: u64, now: impl FnOnce() -> Instant) {
        self.if_open(|all| {
            let now = now();
            for awaited in all.values_mut() {
                if std::mem::replace(&mut awaited.responded, count) < awaited.last_refused {
                    awaited.told_at = Some(now);
                }
            }
        });
    }

    /// Whether the client has not learnt yet that it must retry.
    pub(crate) fn has_untold(&self) -> bool {
        self.if_open(|all| all.values().any(|it| it.responded < it.awaited_response))
            .unwrap_or(false)
    }

    /// Event: the next request begins to arrive, after a wait that began at `waited_since`. A client
    /// that has never pipelined its requests has nothing in flight.
    pub(crate) fn next_arrives(
        &self,
        waited_since: Option<Instant>,
        pipelines: bool,
        now: impl FnOnce() -> Instant,
    ) {
        self.if_open(|all| {
            let now = now();
            all.retain(|_, awaited| {
                if awaited.responded < awaited.awaited_response {
                    return true;
                }
                let waited = now.saturating_since(
                    waited_since.unwrap_or(now).max(awaited.told_at.unwrap_or(now)),
                );
                awaited.quiet += waited;
                if awaited.responded >= awaited.last_refused {
                    awaited.settling += waited;
                }
                pipelines && now.saturating_since(*awaited.since.get_or_insert(now)) < REFUSING_MAX
            });
        });
    }

    /// Event: the broker has read nothing for a while, so a retry may be waiting.
    pub(crate) fn broker_was_slow(&self) {
        self.if_open(|all| all.values_mut().for_each(|it| it.since = None));
    }

    /// Event: the client has closed the connection.
    pub(crate) fn client_has_left(&self) {
        self.is_abandoned.store(true, Relaxed);
    }

    pub fn is_abandoned(&self) -> bool {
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
        let admits = self.order.if_open(|all| Some(all.get(&self.partition)?.admits(&self.mark)));
        admits.flatten() == Some(false)
    }

    /// Event: it is about to wait for space. False if it must be refused instead, because the retry of an
    /// earlier batch is not ahead of it. The client cannot send that retry in order before it knows.
    pub fn may_wait(&self) -> bool {
        let verdict = self.order.if_open(|all| {
            let awaited = all.get_mut(&self.partition)?;
            let is_admitted = awaited.admits(&self.mark);
            awaited.retry_waits |= is_admitted && awaited.batches[0].number < self.mark.number;
            Some(is_admitted || awaited.retry_waits)
        });
        verdict.flatten() != Some(false)
    }

    /// Whether its client has left without the response, and will probably send it again.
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
            let has_space = all.values().map(|it| it.batches.len()).sum::<usize>() < REMEMBERED_MAX;
            if !has_space && !all.contains_key(&self.partition) {
                return;
            }
            let awaited = all.entry(self.partition).or_default();
            let earlier = awaited.batches.iter().position(|earlier| self.mark.repeats(earlier));
            if awaited.quiet >= QUIET && earlier != Some(0) {
                // The client has given up the earlier batches.
                *awaited = Awaited::default();
            }
            awaited.last_refused = awaited.last_refused.max(self.mark.number);
            awaited.settling = Duration::ZERO;
            let place = awaited.batches.partition_point(|it| it.number < self.mark.number);
            match earlier {
                // A retry that fails again keeps the place of its first attempt.
                Some(0) => awaited.failed_retries += 1,
                _ if place == 0 => awaited.batches.push_front(self.mark),
                None if has_space => return awaited.batches.insert(place, self.mark),
                _ => return,
            }
            awaited.note_retry();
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

    /// The batches that a partition with space takes.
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
    fn a_retry_with_more_records_is_taken_once_the_client_has_all_refusals() {
        let order = Arc::default();
        send(&order, "a").refused();
        order.responded(1, || at(1000));
        assert_eq!(taken(&order, "b"), "");
        order.next_arrives(Some(at(1000)), true, || at(1100));
        assert_eq!(taken(&order, "ac"), "", "it lacks the batch in flight");
        assert!(order.has_untold());
        order.responded(3, || at(1100));
        order.next_arrives(Some(at(1100)), true, || at(1180));
        assert_eq!(taken(&order, "abc de f"), "abc de f");
    }

    #[test]
    fn a_connection_that_is_never_quiet_is_not_refused_for_ever() {
        let order = Arc::default();
        send(&order, "a").refused();
        assert_eq!(taken(&order, "ab abc abcd abcde abcdef g"), "abcdef g");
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
            order.next_arrives(Some(at(0)), false, || at(900));
            order.responded(1, || at(1000));
            order.next_arrives(None, true, || at(1000));
            order.next_arrives(since.map(at), pipelines, || at(now));
            assert_eq!(taken(&order, "b"), expected, "{since:?} {now} {pipelines}");
        }
    }
}
