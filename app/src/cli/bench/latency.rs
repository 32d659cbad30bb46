//! The latency phase: writes records at a steady rate, and times their acknowledgements.
//!
//! The schedule gives each record its lane and the time at which it is due. Latency counts from that
//! time and not from the sending, so a stall shows in every record that it delays. A lane has one
//! request in flight; the records that fall due meanwhile share its next batch.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use hdrhistogram::Histogram;
use rt::{Instant, Shard};

use super::generator::{self, Response, Workload};
use super::lane::{together, Lane, Values};
use super::plan::Plan;
use super::throughput::{take_throttled, Clock, Limit};
use crate::failure::{Exit, Failure};

/// Records that are not sent this long after the last one was due are given up.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(10);
/// The records of a larger batch are counted in this many groups, each with the latency of its oldest
/// record. That bounds the work for a batch, and overstates by at most 1/32 of the batch's latency.
const SAMPLES_MAX: u64 = 32;
const SECOND_NS: u128 = 1_000_000_000;

/// The figures of the phase.
pub(crate) struct Latency {
    /// Of the acknowledged records after the warm-up, in microseconds. It is not empty.
    pub histogram: Histogram<u64>,
    /// The first records do not count: they pay for new files and cold code.
    pub warm_up: Duration,
    /// From the end of the warm-up to the last acknowledgement.
    pub elapsed: Duration,
    /// Records that the broker was too slow for. Their latency is unknown.
    pub unsent_records: u64,
    /// The phase has ended much later than its schedule.
    pub is_behind: bool,
    pub written_bytes: u64,
    pub is_throttled: bool,
    pub client_limit: Option<Limit>,
}

pub(crate) async fn measure(
    shard: &Shard,
    lanes: &mut [Lane],
    plan: &Plan,
) -> Result<Latency, Failure> {
    let (values, (records, _)) = (Values::new(plan), plan.paced_records());
    let clock = Clock::start(shard);
    let schedule = Schedule { start: shard.now(), rate: plan.rate, records };
    let histogram = || Histogram::new(3).expect("three digits are a valid precision");
    let tally = Tally { latency: histogram(), lateness: histogram(), records: 0, bytes: 0 };
    let (stride, tally) = (lanes.len() as u64, RefCell::new(tally));
    let phase = Phase { shard, plan, values, schedule, stride, tally };
    together(lanes.iter_mut().zip(0..).map(|(lane, first)| {
        let batch = Batch { count: 0, bytes: 0, lateness: Duration::ZERO };
        let paced = Paced { phase: &phase, next: first, possible: schedule.start, batch };
        generator::run(shard, lane, paced)
    }))
    .await?;

    let (end, tally) = (shard.now(), phase.tally.into_inner());
    if tally.latency.is_empty() {
        let message = "the broker has acknowledged no record after the warm-up";
        return Err(Failure::new(Exit::Failed, message).hint("lower --rate"));
    }
    let measured_from = schedule.due(schedule.warm_up_records());
    let tolerance = ((schedule.due(records) - measured_from) / 10).max(Duration::from_millis(250));
    // The client is the limit if it causes half of the median or of the tail.
    let is_late = [0.5, 0.99].into_iter().any(|quantile| {
        2 * tally.lateness.value_at_quantile(quantile) > tally.latency.value_at_quantile(quantile)
    });
    Ok(Latency {
        warm_up: measured_from - schedule.start,
        elapsed: end.saturating_since(measured_from),
        unsent_records: records - tally.records,
        is_behind: tally.records < records || end > schedule.due(records) + tolerance,
        written_bytes: tally.bytes,
        is_throttled: take_throttled(lanes),
        client_limit: clock.stop().1.or(is_late.then_some(Limit::Late)),
        histogram: tally.latency,
    })
}

/// When records are due. They are numbered from 0.
#[derive(Clone, Copy)]
struct Schedule {
    start: Instant,
    rate: u64,
    records: u64,
}

impl Schedule {
    fn due(&self, record: u64) -> Instant {
        let nanos = (u128::from(record) * SECOND_NS).div_ceil(self.rate.into());
        self.start + Duration::from_nanos(nanos as u64)
    }

    /// The last record that is due at that time.
    fn last_due(&self, now: Instant) -> u64 {
        let nanos = now.saturating_since(self.start).as_nanos();
        ((nanos * u128::from(self.rate) / SECOND_NS) as u64).min(self.records - 1)
    }

    fn warm_up_records(&self) -> u64 {
        self.records / 10
    }
}

struct Phase<'a> {
    shard: &'a Shard,
    plan: &'a Plan,
    values: Values,
    schedule: Schedule,
    /// The number of lanes: the distance between two records of one lane.
    stride: u64,
    tally: RefCell<Tally>,
}

struct Tally {
    latency: Histogram<u64>,
    /// For each request, how much later than possible the client had it ready, in microseconds.
    lateness: Histogram<u64>,
    /// All that is acknowledged, with the warm-up.
    records: u64,
    bytes: u64,
}

/// The records of one lane.
struct Paced<'a> {
    phase: &'a Phase<'a>,
    /// The first record that is not acknowledged.
    next: u64,
    /// The earliest time at which its request could have been ready.
    possible: Instant,
    batch: Batch,
}

/// The batch in flight, which begins with `next`.
struct Batch {
    count: u64,
    bytes: u64,
    lateness: Duration,
}

impl Workload for Paced<'_> {
    fn next_due(&mut self, _sent: usize) -> Option<Instant> {
        let Phase { shard, schedule, .. } = self.phase;
        let now = shard.now();
        let due = schedule.due(self.next);
        self.possible = due.max(now);
        let deadline = schedule.due(schedule.records) + CATCH_UP_LIMIT;
        (self.next < schedule.records && now < deadline).then_some(due)
    }

    fn request(&mut self, lane: &Lane, partition: i32) -> Result<Bytes, Failure> {
        let Phase { shard, plan, values, schedule, stride, .. } = self.phase;
        let due = schedule.last_due(shard.now()).saturating_sub(self.next) / stride + 1;
        let count = due.min(plan.batch_records());
        let batch = values.batch(count, shard.wall_ms())?;
        let bytes = batch.len() as u64;
        let request = lane.produce_request(partition, batch, plan.acks)?;
        self.batch = Batch { count, bytes, lateness: shard.now().saturating_since(self.possible) };
        Ok(request)
    }

    fn count(&mut self, response: &Response) {
        let Phase { schedule, stride, tally, .. } = self.phase;
        let Batch { count, bytes, lateness } = self.batch;
        let mut tally = tally.borrow_mut();
        tally.records += count;
        tally.bytes += bytes;
        let cold = schedule.warm_up_records().saturating_sub(self.next).div_ceil(*stride);
        if cold < count {
            record(&mut tally.lateness, lateness, 1);
        }
        let step = count.div_ceil(SAMPLES_MAX);
        for nth in (cold..count).step_by(step as usize) {
            let latency =
                response.received_at.saturating_since(schedule.due(self.next + nth * stride));
            record(&mut tally.latency, latency, step.min(count - nth));
        }
        self.next += count * stride;
    }

    fn next_window(&self, _: usize, _: Duration, _: Duration) -> usize {
        1
    }
}

fn record(histogram: &mut Histogram<u64>, time: Duration, count: u64) {
    histogram.record_n(time.as_micros() as u64, count).expect("the histogram grows as needed");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_is_due_at_its_time_and_not_before() {
        let schedule = Schedule { start: Instant::from_nanos(5), rate: 7, records: 100 };
        for record in 1..100 {
            assert_eq!(schedule.last_due(schedule.due(record)), record);
            assert_eq!(
                schedule.last_due(schedule.due(record) - Duration::from_nanos(1)),
                record - 1
            );
        }
        assert_eq!(schedule.last_due(schedule.due(1_000)), 99);
    }
}
