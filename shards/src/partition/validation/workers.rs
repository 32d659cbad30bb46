//! The means of one shard to decompress produced batches without delaying its other tasks.
//!
//! Small batches are decompressed on the shard, which yields after a number of bytes. Larger ones go
//! to threads for blocking work, one batch at a time in each queue, which bounds memory and threads.

use std::cell::Cell;

use rt::{Semaphore, Shard};

/// The shard decompresses about this much before its other tasks run.
const TURN_BYTES: u64 = 512 << 10;

pub(crate) struct Workers {
    /// Decompressed on the shard since it last yielded. All tasks share it, unlike an [`rt::Yielder`].
    turn_bytes: Cell<u64>,
    /// The queue for batches that decompress to a usual size.
    pub usual: Semaphore,
    /// The queue for all others, which may take seconds each. Producers use only that of shard 0.
    pub huge: Semaphore,
}

impl Default for Workers {
    fn default() -> Workers {
        Workers { turn_bytes: Cell::new(0), usual: Semaphore::new(1), huge: Semaphore::new(1) }
    }
}

impl Workers {
    /// Counts what the shard has decompressed, and yields if its turn is over.
    pub(crate) async fn count_and_yield(&self, shard: &Shard, bytes: u64) {
        self.count(bytes);
        if self.is_turn_over() {
            self.turn_bytes.set(0);
            shard.yield_now().await;
        }
    }

    pub(crate) fn count(&self, bytes: u64) {
        self.turn_bytes.update(|before| before + bytes);
    }

    /// If so, further work must wait for [`Workers::count_and_yield`].
    pub(crate) fn is_turn_over(&self) -> bool {
        self.turn_bytes.get() >= TURN_BYTES
    }
}
