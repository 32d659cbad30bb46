//! Runs one step of load, with a thread for each core of the client.
//!
//! Requests are encoded once. In a paced step, latency counts from the time at which a batch was due,
//! so a stall shows in every batch that it delays. A thread has its own connections and results.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::Credentials;
use hdrhistogram::Histogram;
use rt::{Instant, Shard};

use super::series::Setup;
use crate::cli::bench::generator::{self, Response, Workload};
use crate::cli::bench::lane::{self, Lane, Route, Values};
use crate::cli::bench::throughput::take_throttled;
use crate::cli::client::connect::on_shard;
use crate::failure::Failure;

/// The threads connect in this time, and then begin together.
const LEAD_TIME: Duration = Duration::from_millis(100);
/// While responses take longer, a connection has fewer requests in flight. So the queue of a slow
/// disk or link stays short of the brokers' timeouts.
const SLOW: Duration = Duration::from_millis(200);
/// A thread counts as stopped, for example by a CPU quota, while its timer is later than this.
const STALL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Pacing {
    /// At full speed, with requests that the brokers discard.
    Discarded,
    Peak,
    BatchesPerSecond(f64),
}

#[derive(Clone, Copy)]
pub(crate) struct Step {
    pub pacing: Pacing,
    pub time: Duration,
    pub max_bytes: u64,
}

pub(crate) struct Outcome {
    /// Acknowledged, by partition.
    pub bytes: BTreeMap<i32, u64>,
    /// One value for each batch.
    pub latency_us: Histogram<u64>,
    pub began: std::time::Instant,
    pub ended: std::time::Instant,
    /// The CPU time of the threads, that with their waits for a CPU, and their stalls.
    pub cpu: Duration,
    pub busy: Duration,
    pub stalled: Duration,
    pub threads: usize,
    pub round_trip: Duration,
    pub is_throttled: bool,
    pub is_exhausted: bool,
    pub is_local: bool,
}

impl Outcome {
    pub(crate) fn seconds(&self) -> f64 {
        (self.ended - self.began).as_secs_f64().max(1e-6)
    }

    pub(crate) fn bytes_per_second(&self) -> f64 {
        self.bytes.values().sum::<u64>() as f64 / self.seconds()
    }

    pub(crate) fn batches_per_second(&self) -> f64 {
        self.latency_us.len() as f64 / self.seconds()
    }

    fn merge(mut self, other: Outcome) -> Outcome {
        other
            .bytes
            .into_iter()
            .for_each(|(partition, bytes)| *self.bytes.entry(partition).or_default() += bytes);
        self.latency_us += other.latency_us;
        Outcome {
            began: self.began.min(other.began),
            ended: self.ended.max(other.ended),
            cpu: self.cpu + other.cpu,
            busy: self.busy + other.busy,
            stalled: self.stalled + other.stalled,
            threads: self.threads + other.threads,
            round_trip: self.round_trip.min(other.round_trip),
            is_throttled: self.is_throttled || other.is_throttled,
            is_exhausted: self.is_exhausted || other.is_exhausted,
            ..self
        }
    }
}

/// `watch` is called again and again while all threads send.
pub(crate) fn run(
    setup: &Setup,
    credentials: &Arc<Credentials>,
    routes: &[Route],
    step: Step,
    mut watch: impl FnMut(),
) -> Result<Outcome, Failure> {
    let threads = setup.threads.min(routes.len());
    let start = std::time::Instant::now() + LEAD_TIME;
    let left_bytes = Arc::new(AtomicI64::new(step.max_bytes.try_into().unwrap_or(i64::MAX)));
    let spawn = |first: usize| {
        let (places, own): (Vec<usize>, Vec<Route>) =
            routes.iter().cloned().enumerate().skip(first).step_by(threads).unzip();
        let worker = Worker {
            setup: setup.clone(),
            step,
            lanes_in_all: routes.len(),
            left_bytes: left_bytes.clone(),
        };
        let credentials = credentials.clone();
        std::thread::spawn(move || {
            on_shard(async move |shard| {
                let lanes = lane::connect(&shard, &credentials, own).await?;
                worker.run(&shard, lanes, places, start).await
            })
        })
    };
    let running = Vec::from_iter((0..threads).map(spawn));
    let mut watch_at = start + LEAD_TIME;
    while !running.iter().any(|thread| thread.is_finished()) {
        if std::time::Instant::now() >= watch_at {
            watch();
            // A step may end early, at its limit of bytes.
            watch_at += (start.elapsed() / 4).max(LEAD_TIME);
        }
        std::thread::sleep(STALL);
    }
    let outcomes =
        Vec::from_iter(running.into_iter().map(|thread| thread.join().expect("no thread panics")));
    setup.check_running()?;
    let outcomes = outcomes.into_iter().collect::<Result<Vec<_>, _>>()?;
    Ok(outcomes.into_iter().reduce(Outcome::merge).expect("there is a connection"))
}

struct Worker {
    setup: Setup,
    step: Step,
    lanes_in_all: usize,
    /// What all threads may still send.
    left_bytes: Arc<AtomicI64>,
}

/// The state that the lanes of one thread share.
struct Sending<'a> {
    worker: &'a Worker,
    shard: &'a Shard,
    requests: BTreeMap<i32, Bytes>,
    batch_bytes: u64,
    start: Instant,
    acknowledged: RefCell<(BTreeMap<i32, u64>, Histogram<u64>)>,
}

impl Worker {
    async fn run(
        &self,
        shard: &Shard,
        mut lanes: Vec<Lane>,
        places: Vec<usize>,
        start: std::time::Instant,
    ) -> Result<Outcome, Failure> {
        let plan = &self.setup.plan;
        let batch = Values::new(plan).batch(plan.batch_records(), shard.wall_ms())?;
        let requests = generator::encode_all(&lanes, |lane, partition| match self.step.pacing {
            Pacing::Discarded => lane.padded_request(batch.clone()),
            _ => lane.produce_request(partition, batch.clone(), plan.acks),
        })?;
        shard.sleep(start.saturating_duration_since(std::time::Instant::now())).await;
        let began = std::time::Instant::now();
        let cpu_before = shard.stats().cpu;
        let waited_before = shard.cpu_wait();
        let acknowledged =
            RefCell::new((BTreeMap::new(), Histogram::new(3).expect("a valid precision")));
        let sending = Sending {
            worker: self,
            shard,
            requests,
            batch_bytes: batch.len() as u64,
            start: shard.now(),
            acknowledged,
        };
        let mut stalled = Duration::ZERO;
        let watching = async {
            while self.setup.stopped_by.get().is_none() {
                let due = shard.now() + STALL / 4;
                shard.sleep_until(due).await;
                stalled += Some(shard.now().saturating_since(due))
                    .filter(|late| *late > STALL)
                    .unwrap_or_default();
            }
        };
        let filling =
            lane::together(lanes.iter_mut().zip(places).map(|(lane, place)| {
                generator::run(shard, lane, Share { sending: &sending, place })
            }));
        if let rt::Either::Left(Err(failure)) = rt::either(filling, watching).await {
            return Err(failure);
        }
        let (bytes, latency_us) = sending.acknowledged.into_inner();
        let cpu = shard.stats().cpu - cpu_before;
        Ok(Outcome {
            bytes,
            latency_us,
            began,
            ended: std::time::Instant::now(),
            cpu,
            busy: cpu + shard.cpu_wait().saturating_sub(waited_before),
            stalled,
            threads: 1,
            round_trip: lanes.iter().map(|lane| lane.round_trip).min().unwrap_or_default(),
            is_throttled: take_throttled(&mut lanes),
            is_exhausted: self.left_bytes.load(Ordering::Relaxed) < 0,
            is_local: lanes.iter().any(Lane::is_local),
        })
    }
}

/// One lane's part of a step.
struct Share<'a> {
    sending: &'a Sending<'a>,
    /// The lane's number among those of all threads.
    place: usize,
}

impl Workload for Share<'_> {
    fn next_due(&mut self, sent: usize) -> Option<Instant> {
        let &Sending { worker, shard, start, batch_bytes, .. } = self.sending;
        let Worker { step, lanes_in_all, left_bytes, .. } = worker;
        let now = shard.now();
        let due = match step.pacing {
            Pacing::BatchesPerSecond(rate) => {
                start + Duration::from_secs_f64((self.place + sent * lanes_in_all) as f64 / rate)
            }
            // Even a client that stalls measures something.
            _ if sent == 0 => start,
            _ => now,
        };
        let is_open = due < start + step.time && (sent == 0 || now < start + step.time * 5 / 4);
        let bytes = batch_bytes as i64;
        (is_open && left_bytes.fetch_sub(bytes, Ordering::Relaxed) >= bytes).then_some(due)
    }

    fn request(&mut self, _: &Lane, partition: i32) -> Result<Bytes, Failure> {
        Ok(self.sending.requests[&partition].clone())
    }

    fn count(&mut self, response: &Response) {
        let is_peak = self.sending.worker.step.pacing == Pacing::Peak;
        let since = if is_peak { response.sent_at } else { response.due };
        let (bytes, latency_us) = &mut *self.sending.acknowledged.borrow_mut();
        *bytes.entry(response.partition).or_default() += self.sending.batch_bytes;
        *latency_us += response.received_at.saturating_since(since).as_micros() as u64;
    }

    fn next_window(&self, window: usize, waited: Duration, round_trip: Duration) -> usize {
        if waited > SLOW + 2 * round_trip {
            window - 1
        } else {
            window + 1
        }
    }

    fn is_discarded(&self) -> bool {
        self.sending.worker.step.pacing == Pacing::Discarded
    }
}
