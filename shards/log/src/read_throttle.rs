//! Limits reads of segments, so that they do not delay the write-ahead logs.
//!
//! A disk finishes operations that it has begun, and an I/O scheduler may prefer reads to writes.
//! Behind reads of 2 MiB by two threads, a log write of 4 KiB took 80 ms on a disk that does it in
//! 0.2 ms when left alone (mq-deadline over virtio); behind two
//! reads of 512 KiB 2 ms, of 128 KiB 0.6 ms, at about the same bytes a second. So a shard reads
//! segments in steps, one at a time. The steps are shorter while records are committed anywhere on
//! the node; otherwise they are longer, to save system calls. The readers of a shard alternate
//! after each step. The idle I/O class would help only with that scheduler.
//!
//! One per shard; the time of the last commit is shared by all shards of the node, as the disk is.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::Arc;

use bytes::Bytes;
use rt::{File, Semaphore, Shard};

use super::types::Position;

/// The size of a step while no records are committed.
const STEP_BYTES: usize = 512 << 10;
/// The size of a step while records are committed.
const SHORT_STEP_BYTES: usize = 128 << 10;
/// How long a commit counts.
const BUSY_FOR_MS: u64 = 200;

/// The wall-clock time of the last commit. If the clock jumps, some steps are longer than
/// necessary.
#[derive(Clone)]
struct LastCommit(Arc<AtomicI64>);

pub(super) struct ReadThrottle {
    shard: Shard,
    last_commit: LastCommit,
    /// Allows one step at a time.
    turn: Semaphore,
    /// Held while stored batches are decompressed on a thread, which bounds memory and threads.
    pub decompression: Semaphore,
}

impl ReadThrottle {
    pub fn new(shard: &Shard) -> ReadThrottle {
        let last_commit = shard.common(|| LastCommit(Arc::new(AtomicI64::new(i64::MIN))));
        let (turn, decompression) = (Semaphore::new(1), Semaphore::new(1));
        ReadThrottle { shard: shard.clone(), last_commit, turn, decompression }
    }

    /// A record was committed on this shard.
    pub fn committed(&self, now_ms: i64) {
        // Written only if it has changed, so that shards do not compete for the cache line.
        if self.last_commit.0.load(Ordering::Relaxed) != now_ms {
            self.last_commit.0.store(now_ms, Ordering::Relaxed);
        }
    }

    /// Reads from a segment; fewer bytes only at its end.
    pub async fn read(&self, file: &File, position: Position, length: usize) -> io::Result<Bytes> {
        let next = async || {
            let turn = self.turn.acquire(1).await;
            (self.step_bytes(), turn)
        };
        file.read_in_steps(position.0, length, next).await
    }

    /// Whether records are being committed on this node.
    pub fn is_busy(&self) -> bool {
        self.shard.wall_ms().abs_diff(self.last_commit.0.load(Ordering::Relaxed)) <= BUSY_FOR_MS
    }

    fn step_bytes(&self) -> usize {
        match self.is_busy() {
            true => SHORT_STEP_BYTES,
            false => STEP_BYTES,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_short_while_any_shard_commits() {
        rt::sim::run(1, |shard| async move {
            let (here, there) = (ReadThrottle::new(&shard), ReadThrottle::new(&shard));
            assert_eq!(here.step_bytes(), STEP_BYTES, "nothing was ever committed");
            there.committed(shard.wall_ms());
            assert_eq!(here.step_bytes(), SHORT_STEP_BYTES);
            shard.sleep(std::time::Duration::from_millis(BUSY_FOR_MS + 1)).await;
            assert_eq!(here.step_bytes(), STEP_BYTES);
        });
    }
}
