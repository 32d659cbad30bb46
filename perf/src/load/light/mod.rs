//! A closed-loop load that costs the client almost nothing, so that the broker is the limit.
//!
//! One thread serves all connections. Each producer sends the same prebuilt request to one partition
//! again and again, and each consumer follows the end of one partition. Any error code ends the load.

mod requests;

use bytes::Bytes;
use net::compress::Codec;

use super::clock::{Clock, Schedule};
use super::driver::{Client, Driver, Next};
use super::period::{Period, Role};
use super::replay::Replay;
use crate::error::PerfError;

/// What is sent.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub partitions: usize,
    /// Producer `n` writes to partition `n` modulo their number, with `acks=all`.
    pub producers: usize,
    pub in_flight: usize,
    /// Of each request, which has one batch.
    pub records: usize,
    pub record_bytes: usize,
    pub codec: Codec,
    pub has_consumers: bool,
}

/// The topic must exist and be empty, and this broker must lead all its partitions.
pub(crate) fn open(
    broker: &str,
    topic: &str,
    shape: Shape,
) -> Result<Driver<Role<Replay, Tail>>, PerfError> {
    let batch = requests::batch(&shape)?;
    let mut driver = Driver::new(Clock::start())?;
    for producer in 0..shape.producers {
        let request = requests::produce(topic, producer % shape.partitions, &batch)?;
        let check = requests::check_acknowledgement;
        let replay = Replay::new(vec![request], shape.in_flight, Schedule::UNPACED, check);
        driver.connect(broker, Role::Producer(replay))?;
    }
    for partition in (0..shape.partitions).filter(|_| shape.has_consumers) {
        let tail = Tail { topic: topic.to_owned(), partition, offset: 0, in_flight: None };
        driver.connect(broker, Role::Consumer(tail))?;
    }
    Ok(driver)
}

/// The consumer of one partition.
pub(crate) struct Tail {
    topic: String,
    partition: usize,
    offset: i64,
    in_flight: Option<Bytes>,
}

impl Client for Tail {
    type Results = Period;

    fn poll(&mut self, _now_ns: u64) -> Result<Next, PerfError> {
        if self.in_flight.is_some() {
            return Ok(Next::WaitForResponse);
        }
        self.in_flight = Some(requests::fetch(&self.topic, self.partition, self.offset)?);
        Ok(Next::Send { copies: 1 })
    }

    fn request(&self) -> &[u8] {
        self.in_flight.as_deref().unwrap_or_default()
    }

    fn receive(&mut self, response: &[u8], _: u64, period: &mut Period) -> Result<(), PerfError> {
        self.in_flight.take().ok_or(PerfError::Malformed("no request"))?;
        let end = requests::fetched_to(response)?.unwrap_or(self.offset);
        period.consumed_records += (end - self.offset) as u64;
        self.offset = end;
        Ok(())
    }
}
