//! The sizes of one shard's memory pools that have no setting, as parts of the node's memory.
//!
//! Each pool also has a usual size, which it keeps on a node with ample memory. None is reserved,
//! and most fill only while a disk, a follower or the object store is slow. The budgets that have a
//! setting follow the memory before the broker starts, where the configuration is resolved.

use raft::driver::DriverOptions;

use crate::config::Options;

/// With less, a partition could not keep a disk or a follower busy with batches of the usual 1 MB.
const POOL_MIN_BYTES: u64 = 4 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Pools {
    /// This shard's share of the node's memory.
    memory_bytes: u64,
}

impl Pools {
    pub(crate) fn of(options: &Options, shards: u16) -> Pools {
        Pools { memory_bytes: options.memory_bytes.unwrap_or(u64::MAX) / u64::from(shards) }
    }

    /// For each pool of records on their way to or from a follower, a link or the object store.
    pub fn transfer_bytes(self) -> u64 {
        self.part(16)
    }

    /// For each pool that only saves requests or reads.
    pub(crate) fn cache_bytes(self) -> u64 {
        self.part(32)
    }

    /// Limits the entries that wait for a disk or a follower. One group gets half of each pool.
    pub(crate) fn fit_driver(self, usual: DriverOptions) -> DriverOptions {
        let bytes = self.transfer_bytes();
        DriverOptions {
            uncommitted_max_bytes: usual.uncommitted_max_bytes.min(bytes / 2),
            shard_uncommitted_max_bytes: usual.shard_uncommitted_max_bytes.min(bytes),
            memory_max_bytes: 3 * bytes,
            in_flight_max_bytes: usual.in_flight_max_bytes.min(bytes / 2),
            shard_in_flight_max_bytes: usual.shard_in_flight_max_bytes.min(bytes),
            archived_in_flight_max_bytes: usual.archived_in_flight_max_bytes.min(bytes / 2),
            catch_up_window_bytes: usual.catch_up_window_bytes.min(bytes),
            ..usual
        }
    }

    fn part(self, divisor: u64) -> u64 {
        (self.memory_bytes / divisor).max(POOL_MIN_BYTES)
    }
}
