//! The commits of one shard's WAL: when the next frame may begin, and whether they saturate the disk.
//!
//! A frame waits only if the disk is out of operations (`frame_rate`), or if the flush is owed its
//! share. Saturation alone delays none. One frame is in flight at a time.

use std::time::Duration;

use super::{Class, Disk};
use crate::shard::Backend;
use crate::Instant;

/// The longest pause after a frame, as a multiple of the time of its write and in absolute terms.
const PAUSE_FACTOR_MAX: f64 = 8.0;
const PAUSE_MAX: Duration = Duration::from_millis(50);
const SAMPLE: Duration = Duration::from_millis(250);
/// A sample ends early once it has this many bytes and this age, so that little of a burst is copied.
const SAMPLE_BYTES: u64 = 16 << 20;
const SAMPLE_MIN: Duration = Duration::from_millis(50);
/// The disk is saturated if commits alone take this part of its bandwidth, ...
const BANDWIDTH: f64 = 0.35;
/// ... or if a shard idles for this part of the time while its frames are *late*. That reveals a
/// volume whose limit is far below the speed of its bursts.
const LATE_FRAMES: f64 = 0.25;
/// A frame is late after this multiple of the shortest one, and this time for the file system's
/// journal and for a CPU. So the delay that keeping files adds cannot prove that they must be kept.
const LATE_FACTOR: u32 = 3;
const LATE_AFTER: Duration = Duration::from_millis(1);
/// It stays saturated down to this part of either limit, because keeping files relieves it.
const HYSTERESIS: f64 = 0.8;

/// A frame that has just become durable.
pub struct Commit {
    pub bytes: u64,
    pub took: Duration,
    /// The part of the WAL that waits for the flush, if further frames would take the disk from it.
    pub debt: f64,
}

/// Call [`Commits::wait`] before each frame until it allows it, and [`Commits::done`] afterwards.
pub struct Commits {
    disk: Disk,
    /// The place of the next frame in the disk's rate.
    turn: Option<Instant>,
    pause_until: Instant,
    /// When the next frame first asked.
    asked: Option<Instant>,
    /// The time of the fastest frame so far.
    shortest: Duration,
    sample: Sample,
}

#[derive(Default)]
struct Sample {
    began: Instant,
    committed_bytes: u64,
    own_bytes: u64,
    /// The time for which the shard had run, or waited for a CPU, at the beginning.
    busy: Duration,
    late: Duration,
    /// Whether the sample before it exceeded a limit.
    follows_load: bool,
}

impl Commits {
    pub fn new(disk: Disk) -> Commits {
        if let Backend::Uring(host) = &disk.shard.0.backend {
            host.note_wal_device(disk.device.number);
        }
        let (turn, pause_until, asked, sample) = Default::default();
        Commits { disk, turn, pause_until, asked, shortest: Duration::MAX, sample }
    }

    /// The time until which a frame of this size must wait, if any.
    pub fn wait(&mut self, now: Instant, bytes: u64) -> Option<Instant> {
        self.asked.get_or_insert(now);
        match self.pause_until > now {
            true => Some(self.pause_until),
            false => self.disk.device.frame_rate.wait(now, bytes, &mut self.turn),
        }
    }

    pub fn done(&mut self, now: Instant, Commit { bytes, took, debt }: Commit) {
        self.disk.device.frame_rate.note(now, bytes, took);
        self.disk.device.meter.note_commit(now, bytes, took);
        let waited = self.asked.take().map_or(Duration::ZERO, |asked| now - took - asked);
        self.disk.device.meter.note_commit_wait(waited, debt);
        // From half on, the flush gets more of the disk the less space is left. Otherwise the WAL
        // would fill, and stop all producers until a whole round has ended.
        let factor = (0.5 / (1.0 - debt) - 1.0).clamp(0.0, PAUSE_FACTOR_MAX);
        self.pause_until = now + took.mul_f64(factor).min(PAUSE_MAX);
        self.shortest = self.shortest.min(took);
        self.sample.late += took.saturating_sub(self.shortest * LATE_FACTOR + LATE_AFTER);
        self.sample.own_bytes += bytes;
        let length = if self.sample.own_bytes < SAMPLE_BYTES { SAMPLE } else { SAMPLE_MIN };
        if now >= self.sample.began + length {
            self.end_sample(now);
        }
    }

    /// The same. Returns whether the disk has become saturated with this frame.
    pub fn done_and_saturates(&mut self, now: Instant, commit: Commit) -> bool {
        let was_saturated = self.disk.device.meter.is_saturated(now);
        self.done(now, commit);
        !was_saturated && self.disk.device.meter.is_saturated(now)
    }

    fn end_sample(&mut self, now: Instant) {
        let meter = &self.disk.device.meter;
        let length = now - self.sample.began;
        let committed_bytes = self.disk.stats(Class::Commit).bytes;
        let rate = (committed_bytes - self.sample.committed_bytes) as f64 / length.as_secs_f64();
        let by_bandwidth =
            meter.bytes_per_second().map_or(0.0, |most| rate / most as f64 / BANDWIDTH);
        let busy = self.disk.shard.stats().cpu + self.disk.shard.cpu_wait();
        let idle = length.saturating_sub(busy.saturating_sub(self.sample.busy));
        let by_time = self.sample.late.min(idle).div_duration_f64(length) / LATE_FRAMES;
        let limit = if meter.is_saturated(now) { HYSTERESIS } else { 1.0 };
        let is_loaded = by_bandwidth.max(by_time) >= limit;
        // One stall of the disk fills a sample too.
        if is_loaded && self.sample.follows_load {
            meter.note_saturation(now + 4 * SAMPLE);
        }
        self.sample = Sample {
            began: now,
            committed_bytes,
            busy,
            follows_load: is_loaded,
            ..Sample::default()
        };
    }
}
