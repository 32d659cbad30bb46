//! Idempotent producers that write small batches to many partitions, and a consumer at the tail.
//!
//! One thread serves all connections, so that the load leaves the CPUs to the brokers. It never
//! retries: an error code, such as that of a leader change, ends the load.

mod session;

use std::time::Duration;

use super::clock::{Clock, Schedule};
use super::driver::{Client, Driver, Next};
use super::encode::{check_produced, mixed, Batch, Encoder, KEY_BYTES};
use super::leaders::Leaders;
use super::period::{Period, Role, SILENCE_MAX, WAIT_MAX};
use super::topics;
use super::window::Window;
use crate::connection::Connection;
use crate::error::PerfError;
use crate::single::now_ms;
use session::Session;

/// The key and the value together.
pub(crate) const RECORD_BYTES: usize = 256;
const PRODUCERS: usize = 4;
/// The limit of each producer for each leader.
const IN_FLIGHT_MAX: usize = 5;
/// Each connection numbers its records in a range of this size, so that their keys differ.
const RECORDS_MAX: u64 = 1 << 40;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    pub partitions: usize,
    /// In each request, for as many random partitions of its leader.
    pub batches: usize,
    /// In each batch.
    pub records: usize,
}

impl Shape {
    /// The keys and values of a request.
    pub(crate) fn payload_bytes(&self) -> usize {
        self.batches * self.records * RECORD_BYTES
    }

    /// The batches of a request, with the headers of batches and records.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.batches * encoder().batch_size(self.records)
    }
}

pub(crate) struct Load {
    driver: Driver<Role<Producer, Session>>,
    consumed_records: u64,
}

impl Load {
    /// The topic must be empty. The load begins at full speed.
    pub(crate) fn open(leaders: &Leaders, topic: &str, shape: Shape) -> Result<Load, PerfError> {
        let leaders = leaders.by_address();
        if let Some((address, _)) = leaders.iter().find(|(_, led)| led.len() < shape.batches) {
            let message = format!("{address} leads fewer than {} partitions", shape.batches);
            return Err(PerfError::Unfit(message));
        }
        let mut connection = Connection::open(leaders[0].0)?;
        let topic_id = topics::topic_id(&mut connection, topic)?;
        let ids = (0..PRODUCERS).map(|_| topics::producer_id(&mut connection));
        let ids: Vec<_> = ids.collect::<Result<_, _>>()?;
        let mut driver = Driver::new(Clock::start())?;
        for (address, led) in &leaders {
            let session = Session::new(topic_id, led, std::array::from_fn(|nth| ids[nth].0));
            driver.connect(address, Role::Consumer(session))?;
        }
        let routes = ids.iter().flat_map(|id| leaders.iter().map(move |leader| (*id, leader)));
        for (number, (id, (address, led))) in (0..).zip(routes) {
            driver
                .connect(address, Role::Producer(Producer::new(topic, shape, led, id, number)))?;
        }
        Ok(Load { driver, consumed_records: 0 })
    }

    /// From now on, requests are due at this total rate, and their latency counts from then.
    pub(crate) fn set_rate(&mut self, requests_per_s: f64) {
        self.schedule(requests_per_s, None);
    }

    /// Runs the load for this long. The requests in flight count in the next period.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result<Period, PerfError> {
        let period = self.driver.run_for(time)?;
        self.consumed_records += period.consumed_records;
        Ok(period)
    }

    /// Stops the producers, and fails unless all their records are acknowledged and consumed.
    pub(crate) fn finish(mut self) -> Result<(), PerfError> {
        self.schedule(0.0, Some(0));
        let began_ns = self.driver.clock.now_ns();
        let sent_records: u64 = self.producers().map(|it| it.sent_records).sum();
        let mut last = Period::default();
        loop {
            let in_flight: usize = self.producers().map(|it| it.window.in_flight()).sum();
            let consumed_records = self.consumed_records + last.consumed_records;
            if in_flight == 0 && consumed_records == sent_records {
                return Ok(());
            }
            if Duration::from_nanos(self.driver.clock.now_ns() - began_ns) > SILENCE_MAX {
                return Err(PerfError::Late(format!(
                    "after {SILENCE_MAX:?}, the consumer has {consumed_records} of {sent_records} \
                     records, and {in_flight} Produce requests have no response"
                )));
            }
            self.driver.step(Some(WAIT_MAX), &mut last)?;
        }
    }

    fn schedule(&mut self, requests_per_s: f64, requests: Option<u64>) {
        let now_ns = self.driver.clock.now_ns();
        let count = self.producers().count();
        for client in self.driver.clients_mut() {
            if let Role::Producer(Producer { window, number, .. }) = client {
                let nth = *number as usize;
                window.reschedule(Schedule::share(now_ns, requests_per_s, requests, nth, count));
            }
        }
    }

    fn producers(&self) -> impl Iterator<Item = &Producer> {
        self.driver.clients().filter_map(|client| match client {
            Role::Producer(producer) => Some(producer),
            Role::Consumer(_) => None,
        })
    }
}

/// One producer's connection to one leader.
struct Producer {
    /// Among all such connections.
    number: u64,
    topic: [String; 1],
    shape: Shape,
    encoder: Encoder,
    /// The leader's partitions, each with its next sequence number.
    partitions: Vec<(i32, i32)>,
    random: u64,
    window: Window,
    sent_records: u64,
    request: Vec<u8>,
}

impl Producer {
    fn new(topic: &str, shape: Shape, led: &[usize], id: (i64, i16), number: u64) -> Producer {
        let mut encoder = encoder();
        (encoder.producer_id, encoder.producer_epoch) = id;
        Producer {
            number,
            topic: [topic.to_owned()],
            shape,
            encoder,
            partitions: led.iter().map(|partition| (*partition as i32, 0)).collect(),
            random: number,
            window: Window::new(IN_FLIGHT_MAX, Schedule::UNPACED),
            sent_records: 0,
            request: Vec::new(),
        }
    }

    /// A partial shuffle gives each batch another partition.
    fn encode(&mut self, due_ns: u64) {
        let first = self.number * RECORDS_MAX + self.sent_records;
        let count = (self.shape.batches * self.shape.records) as u64;
        self.sent_records += count;
        let records = Vec::from_iter(first..first + count);
        let batches = records.chunks(self.shape.records).enumerate().map(|(nth, records)| {
            let unused = &mut self.partitions[nth..];
            unused.swap(0, mixed(&mut self.random) as usize % unused.len());
            let (partition, base_sequence) = unused[0];
            unused[0].1 += records.len() as i32;
            Batch { topic: 0, partition, base_sequence, records }
        });
        let batches = Vec::from_iter(batches);
        self.encoder.request(&mut self.request, 0, &self.topic, &batches, now_ms(), |_| due_ns);
    }
}

impl Client for Producer {
    type Results = Period;

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError> {
        let Some(due_ns) = self.window.begin(now_ns) else { return Ok(self.window.wait(now_ns)) };
        self.encode(due_ns);
        Ok(Next::Send { copies: 1 })
    }

    fn request(&self) -> &[u8] {
        &self.request
    }

    fn receive(
        &mut self,
        response: &[u8],
        now_ns: u64,
        period: &mut Period,
    ) -> Result<(), PerfError> {
        self.window.end(now_ns, period)?;
        check_produced(response)
    }
}

fn encoder() -> Encoder {
    Encoder::new(-1, RECORD_BYTES - KEY_BYTES, u64::MAX)
}
