//! Idempotent producers that write small batches to many partitions, and a consumer at the tail.
//!
//! One thread serves all connections, so that the load leaves the CPUs to the brokers. It never
//! retries: an error code, such as that of a leader change, ends the load.

mod link;
mod session;

use std::time::Duration;

use hdrhistogram::Histogram;
use rustix::event::{poll, PollFlags, Timespec};

use super::clock::{wake_on_time, Clock, Schedule};
use super::encode::{mixed, Batch, Encoder, KEY_BYTES};
use super::leaders::Leaders;
use super::{histogram, producer, topics};
use crate::connection::Connection;
use crate::error::{accepted, PerfError};
use crate::light::{thread_cpu, Period};
use crate::single::now_ms;
use link::Link;
use session::Session;

/// The key and the value together.
pub(crate) const RECORD_BYTES: usize = 256;
const PRODUCERS: usize = 4;
/// The limit of each producer for each leader.
const IN_FLIGHT_MAX: usize = 5;
const WAIT_MAX_NS: u64 = 10_000_000;
/// The longest wait for a period's first acknowledgement, and for the last records.
const PATIENCE: Duration = Duration::from_secs(60);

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
    topic: [String; 1],
    shape: Shape,
    clock: Clock,
    producers: Vec<Producer>,
    consumers: Vec<(Link, Session)>,
    sent_records: u64,
    consumed_records: u64,
}

impl Load {
    /// The topic must be empty. The load begins at full speed.
    pub(crate) fn open(leaders: &Leaders, topic: &str, shape: Shape) -> Result<Load, PerfError> {
        let leaders = leaders.by_address();
        let mut connection = Connection::open(leaders[0].0)?;
        let topic_id = topics::topic_id(&mut connection, topic)?;
        let ids = (0..PRODUCERS).map(|_| topics::producer_id(&mut connection));
        let ids: Vec<_> = ids.collect::<Result<_, _>>()?;
        let (mut producers, mut consumers) = (Vec::new(), Vec::new());
        for (address, led) in &leaders {
            if led.len() < shape.batches {
                let message = format!("{address} leads fewer than {} partitions", shape.batches);
                return Err(PerfError::Unfit(message));
            }
            let producer_ids = std::array::from_fn(|nth| ids[nth].0);
            consumers.push((Link::open(address)?, Session::new(topic_id, led, producer_ids)));
        }
        for id in ids {
            for (address, led) in &leaders {
                producers.push(Producer::open(address, led, id, producers.len() as u64)?);
            }
        }
        wake_on_time();
        let (topic, clock) = ([topic.to_owned()], Clock::start());
        Ok(Load { topic, shape, clock, producers, consumers, sent_records: 0, consumed_records: 0 })
    }

    /// From now on, requests are due at this total rate, and their latency counts from then.
    pub(crate) fn pace(&mut self, requests_per_s: f64) {
        self.schedule(requests_per_s, None);
    }

    /// Runs the load for this long. The requests in flight count in the next period.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result<Period, PerfError> {
        let (began_ns, cpu, consumed) = (self.clock.now_ns(), thread_cpu(), self.consumed_records);
        let (mut took, mut latency_us) = (Duration::ZERO, histogram());
        while took < time || latency_us.is_empty() {
            self.step(&mut latency_us)?;
            took = Duration::from_nanos(self.clock.now_ns() - began_ns);
            if latency_us.is_empty() && took > PATIENCE {
                return Err(PerfError::Late(format!("no acknowledgement within {PATIENCE:?}")));
            }
        }
        let consumed_records = self.consumed_records - consumed;
        Ok(Period { took, client_cpu: thread_cpu() - cpu, latency_us, consumed_records })
    }

    /// Stops the producers, and fails unless all their records are acknowledged and consumed.
    pub(crate) fn finish(mut self) -> Result<(), PerfError> {
        self.schedule(0.0, Some(0));
        let (began_ns, mut ignored) = (self.clock.now_ns(), histogram());
        loop {
            let in_flight: usize = self.producers.iter().map(|it| it.link.in_flight()).sum();
            let Load { sent_records, consumed_records, .. } = self;
            if in_flight == 0 && consumed_records == sent_records {
                return Ok(());
            }
            if Duration::from_nanos(self.clock.now_ns() - began_ns) > PATIENCE {
                return Err(PerfError::Late(format!(
                    "after {PATIENCE:?}, the consumer has {consumed_records} of {sent_records} \
                     records, and {in_flight} Produce requests have no response"
                )));
            }
            self.step(&mut ignored)?;
        }
    }

    fn schedule(&mut self, requests_per_s: f64, requests: Option<u64>) {
        let (now_ns, count) = (self.clock.now_ns(), self.producers.len());
        for (nth, producer) in self.producers.iter_mut().enumerate() {
            producer.schedule = Schedule::share(now_ns, requests_per_s, requests, nth, count);
            producer.begun = 0;
        }
    }

    /// Sends what is due, waits for a socket or the next due time, and takes the responses.
    fn step(&mut self, latency_us: &mut Histogram<u64>) -> Result<(), PerfError> {
        let wait_ns = self.send()?.saturating_sub(self.clock.now_ns());
        let links = self.producers.iter().map(|it| &it.link);
        let links = links.chain(self.consumers.iter().map(|(link, _)| link));
        let mut sockets = Vec::from_iter(links.map(Link::interest));
        poll(&mut sockets, Some(&Timespec { tv_sec: 0, tv_nsec: wait_ns as _ }))
            .map_err(|error| PerfError::io("poll")(error.into()))?;
        let readable = sockets.iter().map(|it| it.revents().intersects(!PollFlags::OUT));
        let mut readable = Vec::from_iter(readable).into_iter();

        for (producer, _) in self.producers.iter_mut().zip(&mut readable).filter(|it| it.1) {
            producer.link.receive(|body, due_ns| {
                latency_us.saturating_record((self.clock.now_ns() - due_ns) / 1_000);
                accepted("Produce", producer::first_error(body)?)
            })?;
        }
        for ((link, session), _) in self.consumers.iter_mut().zip(readable).filter(|it| it.1) {
            link.receive(|body, _| session.check(body).map(|new| self.consumed_records += new))?;
        }
        Ok(())
    }

    /// Returns the time at which it must be called again.
    fn send(&mut self) -> Result<u64, PerfError> {
        let now_ns = self.clock.now_ns();
        for (link, session) in &mut self.consumers {
            if link.in_flight() == 0 {
                link.begin(now_ns).extend_from_slice(&session.request()?);
            }
            link.flush()?;
        }
        let mut wake_ns = now_ns + WAIT_MAX_NS;
        for producer in &mut self.producers {
            while producer.link.flush()? {
                let Some(due_ns) = producer.next_due_ns(now_ns) else { break };
                if due_ns > now_ns {
                    wake_ns = wake_ns.min(due_ns);
                    break;
                }
                let first = self.sent_records;
                self.sent_records += (self.shape.batches * self.shape.records) as u64;
                let records = Vec::from_iter(first..self.sent_records);
                producer.begin(&self.topic, records.chunks(self.shape.records), due_ns);
            }
        }
        Ok(wake_ns)
    }
}

/// One producer's connection to one leader.
struct Producer {
    link: Link,
    encoder: Encoder,
    /// The leader's partitions, each with its next sequence number.
    partitions: Vec<(i32, i32)>,
    random: u64,
    /// Its unit is a request, and `begun` of them have been encoded.
    schedule: Schedule,
    begun: u64,
}

impl Producer {
    fn open(leader: &str, led: &[usize], id: (i64, i16), seed: u64) -> Result<Producer, PerfError> {
        let mut encoder = encoder();
        (encoder.producer_id, encoder.producer_epoch) = id;
        Ok(Producer {
            link: Link::open(leader)?,
            encoder,
            partitions: led.iter().map(|partition| (*partition as i32, 0)).collect(),
            random: seed,
            schedule: Schedule::share(0, 0.0, None, 0, 1),
            begun: 0,
        })
    }

    /// `None` while no further request may begin.
    fn next_due_ns(&self, now_ns: u64) -> Option<u64> {
        let Producer { link, schedule, begun, .. } = self;
        let due_ns = if schedule.is_paced() { schedule.due_ns(*begun) } else { now_ns };
        (link.in_flight() < IN_FLIGHT_MAX && *begun < schedule.records()).then_some(due_ns)
    }

    /// Encodes a request. A partial shuffle gives each batch another partition.
    fn begin<'a>(
        &mut self,
        topic: &[String],
        batches: impl Iterator<Item = &'a [u64]>,
        due_ns: u64,
    ) {
        let batches = Vec::from_iter(batches.enumerate().map(|(nth, records)| {
            let unused = &mut self.partitions[nth..];
            unused.swap(0, mixed(&mut self.random) as usize % unused.len());
            let (partition, base_sequence) = unused[0];
            unused[0].1 += records.len() as i32;
            Batch { topic: 0, partition, base_sequence, records }
        }));
        self.encoder.request(self.link.begin(due_ns), 0, topic, &batches, now_ms(), |_| due_ns);
        self.begun += 1;
    }
}

fn encoder() -> Encoder {
    Encoder::new(-1, RECORD_BYTES - KEY_BYTES, u64::MAX)
}
