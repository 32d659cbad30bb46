//! The produce phase: writes full batches as fast as the brokers acknowledge them.
//!
//! All requests are encoded before the clock starts. A batch is taken from the limit of bytes before
//! it is sent, and counts when it is acknowledged. The phase waits for every response.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use rt::{Instant, Shard};

use super::generator::{self, Response, Workload};
use super::lane::{together, Lane, Values};
use super::plan::Plan;
use super::throughput::{take_throttled, Clock, Limit, Throughput};
use crate::failure::Failure;

/// A lane whose responses take longer has one request in flight. So the phase also ends on time with a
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
    let requests = generator::encode_all(lanes, |lane, partition| {
        lane.produce_request(partition, batch.clone(), plan.acks)
    })?;
    let batch_bytes = batch.len() as u64;
    let tally = RefCell::new(Tally { left: left_bytes / batch_bytes, ..Tally::default() });
    let (clock, deadline) = (Clock::start(shard), shard.now() + plan.produce_time());
    let phase = Phase { shard, requests, batch_records, deadline, tally };
    together(lanes.iter_mut().map(|lane| generator::run(shard, lane, &phase))).await?;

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
    /// The sum of the times from request to response.
    waited: Duration,
    written: Written,
}

/// Keeps a lane full until the time or the bytes are used up.
impl Workload for &Phase<'_> {
    /// The first batch of a lane needs no time, so that a stalled client still measures something.
    fn next_due(&mut self, sent: usize) -> Option<Instant> {
        let now = self.shard.now();
        let mut tally = self.tally.borrow_mut();
        let is_allowed = tally.left > 0 && (sent == 0 || now < self.deadline);
        tally.left -= u64::from(is_allowed);
        is_allowed.then_some(now)
    }

    fn request(&mut self, _: &Lane, partition: i32) -> Result<Bytes, Failure> {
        Ok(self.requests[&partition].clone())
    }

    fn count(&mut self, response: &Response) {
        let mut tally = self.tally.borrow_mut();
        tally.acknowledged += 1;
        tally.waited += response.waited();
        let offset = response.base_offset;
        let end = offset.saturating_add(self.batch_records as i64);
        let range = tally.written.entry(response.partition).or_insert(offset..end);
        *range = range.start.min(offset)..range.end.max(end);
    }

    fn next_window(&self, window: usize, waited: Duration, _: Duration) -> usize {
        if waited < SLOW {
            window + 1
        } else {
            1
        }
    }
}
