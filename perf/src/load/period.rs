//! Runs producers and consumers on one thread, for one period at a time.
//!
//! The connections stay open between periods, so a row can read the broker's counters there. The
//! requests in flight count in the next period.

use std::time::Duration;

use hdrhistogram::Histogram;
use rustix::time::{clock_gettime, ClockId};

use super::driver::{Client, Driver, Next};
use crate::error::PerfError;

/// The longest wait for a period's first acknowledgement.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(60);
/// An idle period ends at most this late.
pub(super) const WAIT_MAX: Duration = Duration::from_millis(10);

/// What happened in a period.
pub struct Period {
    pub(crate) took: Duration,
    pub(crate) client_cpu: Duration,
    /// Acknowledged Produce requests, and their latencies.
    pub(crate) latency_us: Histogram<u64>,
    pub(crate) consumed_records: u64,
}

impl Default for Period {
    fn default() -> Period {
        Period {
            took: Duration::ZERO,
            client_cpu: Duration::ZERO,
            latency_us: super::histogram(),
            consumed_records: 0,
        }
    }
}

impl<C: Client<Results = Period>> Driver<C> {
    /// Runs for this long, and at least until one request is acknowledged.
    pub(crate) fn run_for(&mut self, time: Duration) -> Result<Period, PerfError> {
        let began_ns = self.clock.now_ns();
        let cpu_before = thread_cpu();
        let mut period = Period::default();
        while period.took < time || period.latency_us.is_empty() {
            self.step(Some(WAIT_MAX), &mut period)?;
            period.took = Duration::from_nanos(self.clock.now_ns() - began_ns);
            if period.latency_us.is_empty() && period.took > SILENCE_MAX {
                return Err(PerfError::Late(format!("no acknowledgement within {SILENCE_MAX:?}")));
            }
        }
        period.client_cpu = thread_cpu() - cpu_before;
        Ok(period)
    }
}

fn thread_cpu() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().expect("a time that is not negative")
}

/// Lets one driver have both kinds of clients.
pub(crate) enum Role<P, C> {
    Producer(P),
    Consumer(C),
}

impl<P: Client<Results = Period>, C: Client<Results = Period>> Client for Role<P, C> {
    type Results = Period;

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError> {
        match self {
            Role::Producer(producer) => producer.poll(now_ns),
            Role::Consumer(consumer) => consumer.poll(now_ns),
        }
    }

    fn request(&self) -> &[u8] {
        match self {
            Role::Producer(producer) => producer.request(),
            Role::Consumer(consumer) => consumer.request(),
        }
    }

    fn receive(
        &mut self,
        response: &[u8],
        now_ns: u64,
        period: &mut Period,
    ) -> Result<(), PerfError> {
        match self {
            Role::Producer(producer) => producer.receive(response, now_ns, period),
            Role::Consumer(consumer) => consumer.receive(response, now_ns, period),
        }
    }
}
