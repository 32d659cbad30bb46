//! Where the time of Produce and Fetch requests goes, on one shard.
//!
//! Timing every request would cost several readings of the clock, so a busy shard times a sample.
//! A timed request counts in every phase, even with no time. So the means of the phases add up.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use rt::{Instant, Shard};

/// The sampling interval, in requests. It is a prime, so that it follows no cycle of partitions.
const SAMPLE_EVERY: u32 = 1021;
/// A request is also timed if none was for this long.
const SAMPLE_AFTER: Duration = Duration::from_millis(100);
const TIME_MAX_US: u64 = 600_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timed {
    Produce,
    Fetch,
}

/// What a request waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Shard,
    Disk,
    Replicas,
    /// Records that nobody has produced yet.
    Records,
    Socket,
}

impl Phase {
    pub fn name(self) -> &'static str {
        ["shard", "disk", "replicas", "records", "socket"][self as usize]
    }
}

#[derive(Default)]
pub struct Phases {
    handlers: [Sampler; 2],
    sockets: [Sampler; 2],
    times_us: RefCell<BTreeMap<(Timed, Phase), Histogram<u64>>>,
}

impl Phases {
    /// Returns `now` if the handler is to time this request.
    pub fn sample(&self, api: Timed, now: Instant) -> Option<Instant> {
        self.handlers[api as usize].is_due(now).then_some(now)
    }

    /// The same for the time on the socket, which only the connection sees.
    pub(crate) fn samples_socket(&self, api: Timed, now: Instant) -> bool {
        self.sockets[api as usize].is_due(now)
    }

    pub(crate) fn record(&self, api: Timed, phase: Phase, time: Duration) {
        let new = || Histogram::new_with_bounds(1, TIME_MAX_US, 2).expect("constant, legal bounds");
        let mut all = self.times_us.borrow_mut();
        all.entry((api, phase)).or_insert_with(new).saturating_record(time.as_micros() as u64);
    }

    pub fn times_us(&self) -> BTreeMap<(Timed, Phase), Histogram<u64>> {
        self.times_us.borrow().clone()
    }
}

#[derive(Default)]
struct Sampler {
    skipped: Cell<u32>,
    due_at: Cell<Option<Instant>>,
}

impl Sampler {
    fn is_due(&self, now: Instant) -> bool {
        self.skipped.update(|count| count + 1);
        let is_due = self.skipped.get() >= SAMPLE_EVERY || self.due_at.get() <= Some(now);
        if is_due {
            self.skipped.set(0);
            self.due_at.set(Some(now + SAMPLE_AFTER));
        }
        is_due
    }
}

/// Divides the time of one request. It does nothing for a request that is not in the sample.
pub struct Stopwatch(Option<Box<(Instant, [Duration; 4])>>);

impl Stopwatch {
    pub fn since(start: Option<Instant>) -> Stopwatch {
        Stopwatch(start.map(|start| Box::new((start, Default::default()))))
    }

    pub fn is_running(&self) -> bool {
        self.0.is_some()
    }

    /// The time since the last call belongs to this phase, which is not [`Phase::Socket`].
    pub fn lap(&mut self, shard: &Shard, phase: Phase) {
        if let Some((last, spent)) = self.0.as_deref_mut() {
            let now = shard.now();
            spent[phase as usize] += now.saturating_since(std::mem::replace(last, now));
        }
    }

    pub fn stop(self, phases: &Phases, api: Timed) {
        let Some((_, spent)) = self.0.as_deref() else { return };
        let of_fetch = (api == Timed::Fetch).then_some(Phase::Records);
        for phase in [Phase::Shard, Phase::Disk, Phase::Replicas].into_iter().chain(of_fetch) {
            phases.record(api, phase, spent[phase as usize]);
        }
    }
}
