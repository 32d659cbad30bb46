//! A steady stream of numbered records that goes on whatever happens to the brokers, and the proof
//! that each of them is in the log once and in order.
//!
//! Every partition has a producer of its own, with one request under way: it sends the same batch
//! with the same sequence until that is acknowledged. So at the end a partition holds 0, 1, 2, …
//! without a gap. The producers look for a new leader every 10 ms, and not every 100 as Kafka's own:
//! what is measured is the cluster, not the client.

mod log;
mod routes;
mod writer;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::connection::Connection;
use crate::error::PerfError;
use crate::load::clock::Clock;
use crate::load::topics;
use routes::Routes;
use writer::{Writer, Written};

/// The longest that a partition may acknowledge nothing.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(60);

/// What the producers share.
struct Shared {
    topic: String,
    clock: Clock,
    /// Records per second, over all partitions.
    rate: f64,
    routes: Routes,
    /// By partition: when its last acknowledged batch was sent.
    reached_ns: Vec<AtomicU64>,
    /// By partition: when the first record is due that is not acknowledged.
    next_due_ns: Vec<AtomicU64>,
    stop: AtomicBool,
}

/// The producers of a topic, running.
pub(crate) struct Stream {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<Result<Written, PerfError>>>,
}

impl Stream {
    /// Begins to write into a topic that exists.
    pub(crate) fn start(
        brokers: Vec<String>,
        topic: &str,
        partitions: usize,
        rate: f64,
    ) -> Result<Stream, PerfError> {
        let mut connection = Connection::open(&brokers[0])?;
        let ids: Vec<(i64, i16)> = (0..partitions)
            .map(|_| topics::producer_id(&mut connection))
            .collect::<Result<_, _>>()?;
        let shared = Arc::new(Shared {
            topic: topic.to_owned(),
            clock: Clock::start(),
            rate,
            routes: Routes::new(brokers, topic, partitions),
            reached_ns: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            next_due_ns: (0..partitions).map(|_| AtomicU64::new(0)).collect(),
            stop: AtomicBool::new(false),
        });
        let writer = |(partition, id)| {
            let writer = Writer::new(shared.clone(), partition, id);
            thread::spawn(move || writer.run())
        };
        let writers = ids.into_iter().enumerate().map(writer).collect();
        Ok(Stream { shared, writers })
    }

    pub(crate) fn now_ns(&self) -> u64 {
        self.shared.clock.now_ns()
    }

    /// Waits until every partition has acknowledged a record that was sent from now on.
    pub(crate) fn wait_for_all(&self) -> Result<(), PerfError> {
        self.wait_until_now(&self.shared.reached_ns)
    }

    /// Waits until every record is acknowledged that is due by now.
    pub(crate) fn wait_for_backlog(&self) -> Result<(), PerfError> {
        self.wait_until_now(&self.shared.next_due_ns)
    }

    /// Waits until the time of each partition has reached that of this call.
    fn wait_until_now(&self, times_ns: &[AtomicU64]) -> Result<(), PerfError> {
        let (since_ns, deadline) = (self.now_ns(), Instant::now() + SILENCE_MAX);
        let is_new = |reached: &AtomicU64| reached.load(Ordering::Acquire) >= since_ns;
        while !times_ns.iter().all(is_new) {
            if Instant::now() > deadline || self.writers.iter().any(JoinHandle::is_finished) {
                let silent = times_ns.iter().filter(|it| !is_new(it)).count();
                let text = format!("{silent} partitions acknowledge nothing");
                return Err(PerfError::Late(text));
            }
            thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    /// Ends the producers when all that they have sent is acknowledged, and reads the partitions.
    pub(crate) fn finish(mut self) -> Result<Acknowledged, PerfError> {
        self.shared.stop.store(true, Ordering::Release);
        let mut written = Vec::new();
        for writer in self.writers.drain(..) {
            written.push(writer.join().expect("a producer does not panic")?);
        }
        for (partition, written) in written.iter().enumerate() {
            log::check(&self.shared, partition, written.records)?;
        }
        Ok(Acknowledged { written })
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
    }
}

/// What all producers saw.
pub(crate) struct Acknowledged {
    written: Vec<Written>,
}

impl Acknowledged {
    pub(crate) fn records(&self) -> u64 {
        self.written.iter().map(|written| written.records).sum()
    }

    /// The longest time in which a partition acknowledged nothing, of those that ended in a span.
    pub(crate) fn silence(&self, from_ns: u64, until_ns: u64) -> Duration {
        let silences = self.written.iter().flat_map(|written| {
            let times = written.acknowledged_ns.windows(2).map(|pair| (pair[0], pair[1]));
            times.filter(|(_, next)| *next > from_ns && *next <= until_ns)
        });
        Duration::from_nanos(silences.map(|(last, next)| next - last).max().unwrap_or_default())
    }

    /// The 99th percentile of the time from due to acknowledged, of the records that were due in a span.
    pub(crate) fn p99(&self, from_ns: u64, until_ns: u64) -> Duration {
        let all = self.written.iter().flat_map(|written| &written.waits_ns);
        let within = all.filter(|(due_ns, _)| (from_ns..until_ns).contains(due_ns));
        let mut waits_ns: Vec<u64> = within.map(|(due, end)| end.saturating_sub(*due)).collect();
        waits_ns.sort_unstable();
        Duration::from_nanos(waits_ns.get(waits_ns.len() * 99 / 100).copied().unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_silence_counts_where_it_ends() {
        let written = |acknowledged_ns: &[u64]| Written {
            records: acknowledged_ns.len() as u64,
            acknowledged_ns: acknowledged_ns.to_vec(),
            ..Written::default()
        };
        let all = Acknowledged { written: vec![written(&[0, 10, 60, 70]), written(&[5, 30, 65])] };
        let silence = |from_ns, until_ns| all.silence(from_ns, until_ns).as_nanos();
        assert_eq!((silence(20, 25), silence(20, 60), silence(60, 70)), (0, 50, 35));
        assert_eq!(all.records(), 7);
    }

    #[test]
    fn a_wait_counts_where_its_record_was_due() {
        let waits_ns = (0..400).map(|due_ns| (due_ns, 2 * due_ns)).collect();
        let all = Acknowledged { written: vec![Written { waits_ns, ..Written::default() }] };
        assert_eq!((all.p99(0, 200).as_nanos(), all.p99(200, 400).as_nanos()), (198, 398));
    }
}
