//! The figures of a throughput phase, and the test whether the client has limited them.
//!
//! The client is one thread. It is the limit if that thread never waits for the broker, or if its
//! requests spend their time on the network and not in the broker.

use std::time::Duration;

use rt::{Instant, Shard};

use super::lane::Lane;

/// From this share of the time on, the thread counts as always busy.
const BUSY_SHARE: f64 = 0.85;
/// A round trip below this is no distance.
const NEAR: Duration = Duration::from_millis(1);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Throughput {
    /// Acknowledged or received.
    pub records: u64,
    /// The batches of these records, with their headers.
    pub batch_bytes: u64,
    /// From the first request to the last response.
    pub elapsed: Duration,
    /// The phase has ended before its time: at the limit of bytes, or at the last record.
    pub is_exhausted: bool,
    pub is_throttled: bool,
    pub client_limit: Option<Limit>,
}

/// How the client has limited a figure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// Its thread ran or waited for a processor nearly all the time.
    Processor,
    /// It had too few requests in flight for the distance to the broker.
    Connections,
    /// It sent records later than they were due.
    Late,
}

impl Limit {
    /// [`Limit::Connections`], if a request took on average less than two round trips.
    pub(crate) fn of_window(lanes: &[Lane], waited: Duration, requests: u64) -> Option<Limit> {
        let round_trip = lanes.iter().map(|lane| lane.round_trip).min()?;
        let is_limit = waited.as_nanos() < 2 * round_trip.as_nanos() * u128::from(requests);
        (round_trip >= NEAR && is_limit).then_some(Limit::Connections)
    }
}

/// Whether a quota has delayed a request since the last call.
pub(crate) fn take_throttled(lanes: &mut [Lane]) -> bool {
    lanes.iter_mut().fold(false, |any, lane| any | std::mem::take(&mut lane.is_throttled))
}

/// Times a phase, and the work of the client in it.
pub(crate) struct Clock {
    shard: Shard,
    busy: Duration,
    begun: Instant,
}

impl Clock {
    pub(crate) fn start(shard: &Shard) -> Clock {
        Clock { shard: shard.clone(), busy: busy(shard), begun: shard.now() }
    }

    /// The time since the start, and [`Limit::Processor`] if that applies.
    pub(crate) fn stop(self) -> (Duration, Option<Limit>) {
        let elapsed = self.shard.now().saturating_since(self.begun).max(Duration::from_micros(1));
        let is_limit = busy(&self.shard).saturating_sub(self.busy) >= elapsed.mul_f64(BUSY_SHARE);
        (elapsed, is_limit.then_some(Limit::Processor))
    }
}

/// How long this thread has run, or waited for a processor where the kernel counts that.
fn busy(shard: &Shard) -> Duration {
    shard.stats().cpu + shard.cpu_wait()
}
