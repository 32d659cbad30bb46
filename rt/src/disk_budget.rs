//! One limit for the background writes of all shards to a disk.
//!
//! A durable write waits for all earlier writes to the same disk. Each shard paces its own
//! background work, but many shards together could still fill the disk's queue. So they count their
//! bytes in flight together, and a write waits while the disk has its share. Shards cannot wake each
//! other here, so a waiting write looks again after a short sleep.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use crate::{Buf, File, Shard};

/// What an NVMe disk writes in about half a millisecond.
const IN_FLIGHT_MAX_BYTES: u64 = 1 << 20;
/// A shorter write costs the disk as much as one of this size.
const WRITE_MIN_BYTES: u64 = 64 << 10;
/// The time between two looks at the budget, and their number after which a write goes ahead anyway.
const LOOK_AGAIN: Duration = Duration::from_micros(500);
const LOOKS_MAX: u32 = 40;
/// Disks whose device numbers are equal modulo this prime share a budget.
pub(crate) const DISKS: usize = 251;

/// The bytes in flight to each disk. A handle for one shard.
#[derive(Clone)]
pub struct DiskBudget {
    shard: Shard,
    in_flight: InFlight,
}

#[derive(Clone)]
struct InFlight(Arc<[AtomicU64; DISKS]>);

/// Returns its bytes when it is dropped.
struct Share<'a>(&'a AtomicU64, u64);

impl DiskBudget {
    pub fn of(shard: &Shard) -> DiskBudget {
        let in_flight = shard.common(|| InFlight(Arc::new([const { AtomicU64::new(0) }; DISKS])));
        DiskBudget { shard: shard.clone(), in_flight }
    }

    /// As [`File::write_at`], within the budget of the file's disk. An urgent write counts, but does not wait.
    pub async fn write(
        &self,
        file: &File,
        buf: Buf,
        position: u64,
        is_urgent: bool,
    ) -> io::Result<Buf> {
        let in_flight = &self.in_flight.0[file.device() as usize % DISKS];
        let bytes = WRITE_MIN_BYTES.max(buf.len() as u64);
        for _ in 0..if is_urgent { 0 } else { LOOKS_MAX } {
            let now = in_flight.load(Ordering::Relaxed);
            if now == 0 || now + bytes <= IN_FLIGHT_MAX_BYTES {
                break;
            }
            self.shard.sleep(LOOK_AGAIN).await;
        }
        in_flight.fetch_add(bytes, Ordering::Relaxed);
        let _share = Share(in_flight, bytes);
        file.write_at(buf, position).await
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}
