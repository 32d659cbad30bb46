//! One rate for the short WAL frames of all shards on a disk.
//!
//! A volume with an IOPS limit serves a burst, and then stalls until its next period. Shards that
//! write each request at once would spend their time in these stalls. So after repeated stalls,
//! frames take turns at a little less than the rate that the disk has achieved, and each batches
//! more records. The rate then rises until the stalls return. Without stalls, no frame waits.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::Instant;

/// A frame of this size is limited by bandwidth. It never waits, and its time shows no stall.
const LONG_BYTES: u64 = 256 << 10;
/// Limiters count in periods of 10 ms or more, however fast their disk is.
const STALL: Duration = Duration::from_millis(6);
const WINDOW_NS: u64 = 400_000_000;
/// A window counts only with this many stalls, and this many frames for each. With fewer frames,
/// the disk is just slow.
const STALLS_MIN: u64 = 3;
const BURST_MIN_FRAMES: u64 = 16;
/// The part of the time in stalls that begins a limit after two windows, and the one that renews it.
const BEGIN_PERCENT: u64 = 25;
const RENEW_PERCENT: u64 = 6;
const LIFETIME_NS: u64 = 20_000_000_000;
const WAIT_MAX_NS: u64 = 50_000_000;

/// Times are in nanoseconds. Updates of different shards may interleave, which only shifts a sample.
#[derive(Default)]
pub(crate) struct FrameRate {
    frames: AtomicU64,
    window_began: AtomicU64,
    frames_before: AtomicU64,
    stalls: AtomicU64,
    stalled: AtomicU64,
    stall_ended: AtomicU64,
    last_percent: AtomicU64,
    limited_until: AtomicU64,
    /// The time between two turns.
    spacing: AtomicU64,
    /// Stalls that need more than this have another cause, so the limit ends.
    spacing_max: AtomicU64,
    next_turn: AtomicU64,
}

impl FrameRate {
    /// The time until which a frame must wait, if any. `turn` holds its place between calls.
    pub(crate) fn wait(
        &self,
        now: Instant,
        bytes: u64,
        turn: &mut Option<Instant>,
    ) -> Option<Instant> {
        let due = *turn.get_or_insert_with(|| Instant::from_nanos(self.take_turn(now.as_nanos())));
        *turn = (due > now && bytes < LONG_BYTES).then_some(due);
        *turn
    }

    /// Reports a frame that has just become durable.
    pub(crate) fn note(&self, now: Instant, bytes: u64, took: Duration) {
        let stall = (bytes < LONG_BYTES && took >= STALL).then_some(took.as_nanos() as u64);
        self.count(now.as_nanos(), stall);
    }

    pub(crate) fn is_limited(&self, now: Instant) -> bool {
        now.as_nanos() < self.limited_until.load(Relaxed)
    }

    fn take_turn(&self, now: u64) -> u64 {
        if now >= self.limited_until.load(Relaxed) {
            return now;
        }
        let own = |next: u64| next.clamp(now, now + WAIT_MAX_NS);
        let advance = |next| Some(own(next) + self.spacing.load(Relaxed));
        self.next_turn.try_update(Relaxed, Relaxed, advance).map_or(now, own)
    }

    fn count(&self, now: u64, stall: Option<u64>) {
        let frames = self.frames.fetch_add(1, Relaxed) + 1;
        // One stall delays the frames of all shards.
        if let Some(took) = stall.filter(|took| self.stall_ended.load(Relaxed) + took <= now) {
            self.stall_ended.store(now, Relaxed);
            self.stalls.fetch_add(1, Relaxed);
            self.stalled.fetch_add(took, Relaxed);
        }
        let began = self.window_began.load(Relaxed);
        if now >= began + WINDOW_NS
            && self.window_began.compare_exchange(began, now, Relaxed, Relaxed).is_ok()
        {
            let frames = frames.saturating_sub(self.frames_before.swap(frames, Relaxed));
            self.end_window(now, now - began, frames);
        }
    }

    fn end_window(&self, now: u64, length: u64, frames: u64) {
        let (stalls, stalled) = (self.stalls.swap(0, Relaxed), self.stalled.swap(0, Relaxed));
        let counts = stalls >= STALLS_MIN && frames >= stalls * BURST_MIN_FRAMES;
        let percent = if counts { 100 * stalled / length } else { 0 };
        let lasting_percent = self.last_percent.swap(percent, Relaxed).min(percent);
        let spacing = length / frames.max(1) * 8 / 7;
        match now < self.limited_until.load(Relaxed) {
            false if lasting_percent >= BEGIN_PERCENT => {
                self.spacing_max.store(spacing * 3 / 2, Relaxed)
            }
            true if percent >= RENEW_PERCENT => {}
            _ => return self.spacing.store(self.spacing.load(Relaxed) * 49 / 50, Relaxed),
        }
        let helps = spacing <= self.spacing_max.load(Relaxed);
        self.spacing.store(spacing, Relaxed);
        self.limited_until.store(if helps { now + LIFETIME_NS } else { 0 }, Relaxed);
        self.last_percent.store(0, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    /// The sorted times of one writer's frames in a minute. `delay` gets the start of each.
    fn write(mut delay: impl FnMut(u64) -> u64) -> Vec<u64> {
        let (disk, mut now, mut times) = (FrameRate::default(), 0, Vec::new());
        while now < 60_000 * MS {
            let began = disk.take_turn(now);
            let took = MS / 10 + delay(began);
            times.push(began + took - now);
            now = began + took;
            disk.count(now, (took >= STALL.as_nanos() as u64).then_some(took));
        }
        times.sort();
        times
    }

    #[test]
    fn frames_stay_near_a_limit_and_avoid_its_long_stalls() {
        let mut used = [0; 700];
        let times = write(|now| {
            let period = (now / (100 * MS)..).find(|it| used[*it as usize] < 150).unwrap();
            used[period as usize] += 1;
            (period * 100 * MS).saturating_sub(now)
        });
        assert!(times.len() > 82_000, "{}", times.len());
        assert!(times[times.len() - 15] < 15 * MS, "without the budget, 600 frames take 85 ms");
    }

    #[test]
    fn stalls_with_another_cause_cost_few_frames() {
        let stall_every = |ms| write(|now| (20 * MS).saturating_sub(now % (ms * MS))).len();
        assert_eq!(stall_every(100), 480_000);
        assert_eq!(write(|_| 10 * MS).len(), 5_941);
        assert!(stall_every(50) > 360_000 * 4 / 5, "{}", stall_every(50));
    }
}
