//! Limits the bytes that all shards together read from a disk at one time.
//!
//! A disk finishes the operations that it has begun, and an I/O scheduler may prefer reads. With
//! mq-deadline over virtio, a WAL write of 0.2 ms took 80 ms behind two reads of 2 MiB, and 0.6 ms
//! behind two of 128 KiB. Other disks need many reads in flight to reach their bandwidth. So each
//! disk has a window, which shrinks when reads delay WAL writes, and grows while they do not.
//!
//! A shard may always have one read in flight to a disk, so it never waits for another shard.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::disk_budget::DISKS;
use crate::{Buf, File, Notify, Semaphore, Shard, BLOCK_BYTES};

const WINDOW_MIN_BYTES: u64 = 256 << 10;
const WINDOW_MAX_BYTES: u64 = 4 << 20;
/// What the window gains with each write that is not delayed. It loses a quarter with the others.
const GROWTH_BYTES: u64 = 16 << 10;
/// A single read has half of the window, but no more than this.
const STEP_MAX_BYTES: u64 = 1 << 20;
/// A write is delayed if it takes this much more than twice its usual time.
const TOLERANCE_US: u64 = 1500;
/// For so long after an operation, the disk counts as being read or written.
const ACTIVE_MS: u64 = 200;

/// One shard's handle to the windows of all disks.
pub struct ReadWindow {
    shard: Shard,
    disks: Arc<[Disk]>,
    queues: RefCell<BTreeMap<u64, Rc<Queue>>>,
}

/// Updates of different shards may overwrite each other, which only loses a sample.
#[derive(Default)]
struct Disk {
    in_flight_bytes: AtomicU64,
    /// What the window has beyond its minimum.
    grown_bytes: AtomicU64,
    /// The moving average of WAL writes without concurrent reads.
    usual_write_us: AtomicU64,
    last_read_ms: AtomicI64,
    last_write_ms: AtomicI64,
}

/// The reads of one shard from one disk.
struct Queue {
    turn: Semaphore,
    in_flight: Cell<usize>,
    finished: Notify,
}

/// A read in flight.
struct Step<'a> {
    disk: &'a Disk,
    queue: &'a Queue,
    bytes: u64,
}

impl ReadWindow {
    pub fn of(shard: &Shard) -> ReadWindow {
        let disks = shard.common(|| (0..DISKS).map(|_| Disk::default()).collect());
        ReadWindow { shard: shard.clone(), disks, queues: RefCell::default() }
    }

    /// As [`File::read_at`], within the window. `buf` must be empty, and its capacity must be that
    /// of the blocks with these bytes.
    pub async fn read(&self, file: &File, buf: Buf, at: u64, length: usize) -> io::Result<Bytes> {
        let disk = self.disk(file);
        let queue = self.queues.borrow_mut().entry(file.device()).or_default().clone();
        let capacity = buf.capacity() as u64;
        let next = async || {
            let _turn = queue.turn.acquire(1).await;
            loop {
                let now_ms = self.shard.wall_ms();
                let window = disk.window_bytes(now_ms);
                let half = window / 2 / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
                let bytes = half.min(STEP_MAX_BYTES).min(capacity);
                let fits = disk.in_flight_bytes.load(Relaxed) + bytes <= window;
                if fits || queue.in_flight.get() == 0 {
                    disk.last_read_ms.store(now_ms, Relaxed);
                    disk.in_flight_bytes.fetch_add(bytes, Relaxed);
                    queue.in_flight.update(|count| count + 1);
                    return (bytes as usize, Step { disk, queue: &queue, bytes });
                }
                queue.finished.notified().await;
            }
        };
        file.read_steps_into(buf, at, length, next).await
    }

    /// Reports the time of a write and its fsync, for which clients have waited.
    pub fn note_write(&self, file: &File, took: Duration) {
        self.disk(file).note_write(self.shard.wall_ms(), took.as_micros() as u64);
    }

    fn disk(&self, file: &File) -> &Disk {
        &self.disks[file.device() as usize % DISKS]
    }
}

impl Disk {
    fn window_bytes(&self, now_ms: i64) -> u64 {
        match now_ms.abs_diff(self.last_write_ms.load(Relaxed)) <= ACTIVE_MS {
            true => WINDOW_MIN_BYTES + self.grown_bytes.load(Relaxed),
            false => WINDOW_MAX_BYTES,
        }
    }

    fn note_write(&self, now_ms: i64, took_us: u64) {
        self.last_write_ms.store(now_ms, Relaxed);
        let usual_us = self.usual_write_us.load(Relaxed);
        if now_ms.abs_diff(self.last_read_ms.load(Relaxed)) > ACTIVE_MS + took_us / 1000 {
            // One stall must not become the standard for all writes of a long scan.
            let sample_us = took_us.min(2 * usual_us + TOLERANCE_US);
            return self.usual_write_us.store((15 * usual_us + sample_us) / 16, Relaxed);
        }
        let window = match self.window_bytes(now_ms) {
            window if took_us > 2 * usual_us + TOLERANCE_US => window - window / 4,
            window => WINDOW_MAX_BYTES.min(window + GROWTH_BYTES),
        };
        self.grown_bytes.store(window.saturating_sub(WINDOW_MIN_BYTES), Relaxed);
    }
}

impl Default for Queue {
    fn default() -> Queue {
        Queue { turn: Semaphore::new(1), in_flight: Cell::new(0), finished: Notify::new() }
    }
}

impl Drop for Step<'_> {
    fn drop(&mut self) {
        self.disk.in_flight_bytes.fetch_sub(self.bytes, Relaxed);
        self.queue.in_flight.update(|count| count - 1);
        self.queue.finished.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_delay_that_reads_add_to_writes() {
        for usual_us in [100, 5000] {
            let disk = Disk::default();
            (0..100).for_each(|_| disk.note_write(1000, usual_us));
            disk.last_read_ms.store(2000, Relaxed);
            (0..300).for_each(|_| disk.note_write(2000, usual_us + 1000));
            assert_eq!(disk.window_bytes(2000), WINDOW_MAX_BYTES);
            (0..10).for_each(|_| disk.note_write(2000, usual_us + 10_000));
            assert_eq!(disk.window_bytes(2000), WINDOW_MIN_BYTES);
            assert_eq!(disk.window_bytes(3000), WINDOW_MAX_BYTES, "nobody writes");
        }
    }
}
