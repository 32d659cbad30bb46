//! A model of the core on which a shard runs.
//!
//! Without one, all shards share a core on which a poll takes about a microsecond. With one, a poll
//! occupies only its own shard, for the time of what it does. Its effects are visible at its start.
//! As in the real executor, a shard notices completions, timers and other shards only between slices.

use std::cell::Cell;
use std::time::Duration;

/// That of `uring::executor`.
const SLICE_NS: u64 = 300_000;

/// The CPU time of what the runtime does for a shard.
#[derive(Debug, Clone, Copy, Default)]
pub struct CpuModel {
    /// With the calls on files and sockets that it makes, but without their bytes.
    pub poll: Duration,
    /// Going to sleep, and being woken.
    pub wake_up: Duration,
    /// Each MiB that a file or socket transfers, with the copies and checksums that come with it.
    pub mebibyte: Duration,
}

/// What the shards of a node have done since they got their model.
#[derive(Debug, Clone, Copy, Default)]
pub struct CpuUse {
    pub time: Duration,
    pub polls: u64,
    pub wake_ups: u64,
    pub bytes: u64,
}

/// Times are in nanoseconds.
pub(super) struct Cpu {
    model: CpuModel,
    /// The total time of the work that only the shard's program can count.
    own_work: Box<dyn Fn() -> Duration>,
    own_work_seen: Cell<Duration>,
    used: Cell<CpuUse>,
    busy_until: Cell<u64>,
    slice_ends: Cell<u64>,
}

impl Cpu {
    pub(crate) fn new(model: CpuModel, own_work: Box<dyn Fn() -> Duration>) -> Cpu {
        let (used, busy_until, slice_ends) = Default::default();
        Cpu { model, own_work_seen: own_work().into(), own_work, used, busy_until, slice_ends }
    }

    pub(crate) fn used(&self) -> CpuUse {
        self.used.get()
    }

    pub(crate) fn busy_until(&self) -> u64 {
        self.busy_until.get()
    }

    /// Begins a turn. Returns false if the shard has slept, so that waking takes this turn.
    pub(crate) fn is_awake(&self, now: u64) -> bool {
        let has_slept = self.busy_until.replace(now) < now;
        if has_slept {
            self.spend(self.model.wake_up, |used| used.wake_ups += 1);
        }
        !has_slept
    }

    /// Whether the shard looks for new work before its next poll.
    pub(crate) fn begins_slice(&self, now: u64, has_tasks: bool) -> bool {
        let begins = !has_tasks || now >= self.slice_ends.get();
        if begins {
            self.slice_ends.set(now + SLICE_NS);
        }
        begins
    }

    pub(crate) fn note_transfer(&self, bytes: u64) {
        let time = self.model.mebibyte.mul_f64(bytes as f64 / f64::from(1 << 20));
        self.spend(time, |used| used.bytes += bytes);
    }

    pub(crate) fn note_poll(&self) {
        let total = (self.own_work)();
        let own_work = total - self.own_work_seen.replace(total);
        // Time must pass while a task yields in a loop.
        self.spend(self.model.poll.max(Duration::from_nanos(1)) + own_work, |used| used.polls += 1);
    }

    fn spend(&self, time: Duration, count: impl FnOnce(&mut CpuUse)) {
        let mut used = self.used.get();
        used.time += time;
        count(&mut used);
        self.used.set(used);
        self.busy_until.update(|until| until + time.as_nanos() as u64);
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;
    use crate::sim::{SimOptions, Simulation};

    #[test]
    fn each_shard_has_its_own_core_and_notices_timers_between_slices() {
        let sim = Simulation::new(1, SimOptions::default());
        let latest = Rc::new(Cell::new(Duration::ZERO));
        let seen = latest.clone();
        let node = sim.add_node("node", 4, move |shard| {
            let (busy, seen) = (shard.clone(), seen.clone());
            async move {
                let _work = shard.spawn(async move {
                    loop {
                        busy.yield_now().await;
                    }
                });
                loop {
                    let due = shard.now() + Duration::from_micros(100);
                    shard.sleep_until(due).await;
                    seen.update(|latest| latest.max(shard.now() - due));
                }
            }
        });
        let model = CpuModel { poll: Duration::from_micros(10), ..CpuModel::default() };
        sim.set_cpu(node, model, |_| Duration::ZERO);
        sim.run_for(Duration::from_millis(10));
        assert!((3990..4010).contains(&sim.cpu_use(node).polls), "{:?}", sim.cpu_use(node));
        assert!((180..320).contains(&latest.get().as_micros()), "{latest:?}");
    }
}
