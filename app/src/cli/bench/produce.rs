//! The produce phase: writes full batches as fast as the brokers acknowledge them.
//!
//! All requests are encoded before the clock starts. A batch is taken from the limit of bytes before
//! it is sent, and counts when it is acknowledged. The phase waits for every answer.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use rt::{Instant, Shard};

use super::lane::{together, Lane, Values};
use super::plan::Plan;
use super::throughput::{take_throttled, Clock, Limit, Throughput};
use crate::failure::Failure;

/// As for Kafka's producers.
pub(super) const IN_FLIGHT_MAX: usize = 5;
/// A lane whose answers take longer has one request in flight. So the phase also ends on time with a
/// slow network or a quota.
const SLOW: Duration = Duration::from_secs(1);

/// The offsets that the phase has written in each partition.
pub(crate) type Written = BTreeMap<i32, Range<i64>>;

pub(crate) async fn measure(
    shard: &Shard,
    lanes: &mut [Lane],
    plan: &Plan,
    left_bytes: u64,
) -> Result<(Throughput, Written), Failure> {
    let batch_records = plan.batch_records();
    let batch = Values::new(plan).batch(batch_records, shard.wall_ms())?;
    let mut requests = BTreeMap::new();
    for lane in lanes.iter() {
        for partition in &lane.partitions {
            requests
                .insert(*partition, lane.produce_request(*partition, batch.clone(), plan.acks)?);
        }
    }
    let batch_bytes = batch.len() as u64;
    let tally = RefCell::new(Tally { left: left_bytes / batch_bytes, ..Tally::default() });
    let (clock, deadline) = (Clock::start(shard), shard.now() + plan.produce_time());
    let phase = Phase { shard, requests, batch_records, deadline, tally };
    together(lanes.iter_mut().map(|lane| phase.fill(lane))).await?;

    let ((elapsed, limit), tally) = (clock.stop(), phase.tally.into_inner());
    let throughput = Throughput {
        records: tally.acknowledged * batch_records,
        batch_bytes: tally.acknowledged * batch_bytes,
        elapsed,
        is_exhausted: tally.left == 0,
        is_throttled: take_throttled(lanes),
        client_limit: limit.or(Limit::of_window(lanes, tally.waited, tally.acknowledged)),
    };
    Ok((throughput, tally.written))
}

struct Phase<'a> {
    shard: &'a Shard,
    /// One for each partition.
    requests: BTreeMap<i32, Bytes>,
    batch_records: u64,
    deadline: Instant,
    tally: RefCell<Tally>,
}

#[derive(Default)]
struct Tally {
    /// Batches that may still be sent.
    left: u64,
    acknowledged: u64,
    /// The sum of the times from request to answer.
    waited: Duration,
    written: Written,
}

impl Phase<'_> {
    /// Keeps a lane full until the time or the bytes are used up.
    async fn fill(&self, lane: &mut Lane) -> Result<(), Failure> {
        let (mut in_flight, mut window, mut turn) = (VecDeque::new(), 1, 0);
        loop {
            while in_flight.len() < window && self.take_batch(turn == 0) {
                let partition = lane.partitions[turn % lane.partitions.len()];
                in_flight.push_back((partition, self.shard.now()));
                lane.send(self.requests[&partition].clone()).await?;
                turn += 1;
            }
            let Some((partition, sent)) = in_flight.pop_front() else { return Ok(()) };
            let offset = lane.acknowledged(partition).await?;
            let waited = self.shard.now().saturating_since(sent);
            window = if waited < SLOW { (window + 1).min(IN_FLIGHT_MAX) } else { 1 };
            self.count(partition, offset, waited);
        }
    }

    /// The first batch of a lane needs no time, so that a stalled client still measures something.
    fn take_batch(&self, is_first: bool) -> bool {
        let mut tally = self.tally.borrow_mut();
        let is_allowed = tally.left > 0 && (is_first || self.shard.now() < self.deadline);
        tally.left -= u64::from(is_allowed);
        is_allowed
    }

    fn count(&self, partition: i32, offset: i64, waited: Duration) {
        let mut tally = self.tally.borrow_mut();
        tally.acknowledged += 1;
        tally.waited += waited;
        let end = offset.saturating_add(self.batch_records as i64);
        let range = tally.written.entry(partition).or_insert(offset..end);
        *range = range.start.min(offset)..range.end.max(end);
    }
}
