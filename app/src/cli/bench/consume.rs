//! The consume phase: reads once what the produce phase has written, as fast as the brokers return it.
//!
//! Counts records by the headers of their batches, and fails if one is missing. Uses no consumer
//! group. Each partition is read by one lane, which has one request in flight.

use std::cell::RefCell;
use std::ops::Range;
use std::time::Duration;

use net::batch::{BatchHeader, HEADER_BYTES};
use rt::{Instant, Shard};

use super::lane::{together, Lane};
use super::plan::Plan;
use super::produce::Written;
use super::throughput::{take_throttled, Clock, Limit, Throughput};
use crate::failure::{Exit, Failure};

/// How long after its time the phase waits for its first record. With acks=1, records are visible
/// only when the other replicas have caught up.
const FIRST_RECORD_LIMIT: Duration = Duration::from_secs(30);

pub(crate) async fn measure(
    shard: &Shard,
    lanes: &mut [Lane],
    plan: &Plan,
    mut written: Written,
) -> Result<Throughput, Failure> {
    let (clock, deadline) = (Clock::start(shard), shard.now() + plan.consume_time());
    let phase = Phase { shard, deadline, tally: RefCell::default() };
    together(lanes.iter_mut().map(|lane| {
        let own =
            lane.partitions.iter().filter_map(|number| written.remove_entry(number)).collect();
        phase.drain(lane, own)
    }))
    .await?;

    let ((elapsed, limit), tally) = (clock.stop(), phase.tally.into_inner());
    if tally.records == 0 {
        let message = "the broker returns none of the records that it has acknowledged";
        return Err(Failure::new(Exit::Failed, message).hint("check that all replicas are in sync"));
    }
    Ok(Throughput {
        records: tally.records,
        batch_bytes: tally.bytes,
        elapsed,
        is_exhausted: !tally.has_unread,
        is_throttled: take_throttled(lanes),
        client_limit: limit.or(Limit::of_window(lanes, tally.waited, tally.requests)),
    })
}

struct Phase<'a> {
    shard: &'a Shard,
    deadline: Instant,
    tally: RefCell<Tally>,
}

#[derive(Default)]
struct Tally {
    records: u64,
    bytes: u64,
    requests: u64,
    /// The sum of the times from request to response.
    waited: Duration,
    has_unread: bool,
}

impl Phase<'_> {
    async fn drain(&self, lane: &mut Lane, unread: Written) -> Result<(), Failure> {
        let mut unread = Vec::from_iter(unread);
        while !unread.is_empty() && self.has_time() {
            let sent = self.shard.now();
            let responses =
                lane.fetch(unread.iter().map(|(number, left)| (*number, left.start))).await?;
            let mut tally = self.tally.borrow_mut();
            tally.requests += 1;
            tally.waited += self.shard.now().saturating_since(sent);
            for data in responses {
                let place = unread.iter_mut().find(|(number, _)| *number == data.partition_index);
                if let Some((number, left)) = place {
                    tally.count(*number, &data.records.unwrap_or_default(), left)?;
                }
            }
            // The first partitions of a request can fill its response, so they go round-robin.
            unread.rotate_left(1);
            unread.retain(|(_, left)| !left.is_empty());
        }
        self.tally.borrow_mut().has_unread |= !unread.is_empty();
        Ok(())
    }

    fn has_time(&self) -> bool {
        let extra =
            if self.tally.borrow().records == 0 { FIRST_RECORD_LIMIT } else { Duration::ZERO };
        self.shard.now() < self.deadline + extra
    }
}

impl Tally {
    /// Counts the whole batches in `bytes`, and takes their offsets from `left`. A response may end
    /// within a batch.
    fn count(
        &mut self,
        partition: i32,
        mut bytes: &[u8],
        left: &mut Range<i64>,
    ) -> Result<(), Failure> {
        while bytes.len() >= HEADER_BYTES && !left.is_empty() {
            let wrong = |what: String| {
                let message = format!("partition {partition} at offset {}: {what}", left.start);
                Failure::new(Exit::Failed, message).hint("the broker's log may say why")
            };
            let header = BatchHeader::parse(bytes).map_err(|error| wrong(error.to_string()))?;
            let Some(rest) = bytes.get(header.size_bytes()..) else { break };
            if header.base_offset != left.start || header.record_count <= 0 {
                return Err(wrong("the broker does not return the acknowledged batch".into()));
            }
            self.records += header.record_count as u64;
            self.bytes += header.size_bytes() as u64;
            (left.start, bytes) = (header.next_offset(), rest);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;

    use super::*;

    #[test]
    fn only_whole_batches_count_and_a_gap_is_an_error() {
        let batch = |offset| {
            let builder = BatchBuilder::new().base_offset(offset).record(0, None, Some(b"value"));
            builder.build().unwrap().bytes
        };
        let (mut tally, mut left, two) = (Tally::default(), 7..10, [batch(7), batch(8)].concat());
        tally.count(0, &two[..two.len() - 1], &mut left).unwrap();
        assert_eq!((tally.records, left.clone()), (1, 8..10));
        assert!(tally.count(0, &batch(9), &mut left).is_err());
    }
}
