//! The memory of frames.
//!
//! Callers cache slices of durable frames, so a frame must not keep much more memory than its
//! length. But its length is not known when it is begun. So consecutive frames share an allocation:
//! each one gives back the blocks that it has not used, and the next one begins there. Short frames
//! are copied instead. Most of them are not cached, and would only fill the allocation. An
//! allocation is freed with the last slice of any of its frames.
//!
//! Allocations have one size, so that the allocator can use each of them again. With sizes that
//! followed the load, the broker needed twice the memory. Recent allocations are reused here, because a
//! deleted topic frees many at once, and the kernel would clear new pages on the shard. One per shard.

use std::collections::VecDeque;
use std::time::Duration;

use rt::{Buf, Instant, Shard};

/// A frame is begun only where this fraction of an allocation is left, because it would soon be full.
const SPACE_MIN_DIVISOR: usize = 16;
/// A frame is begun only where this many bytes are left. This matters if allocations are small.
const SPACE_MIN_BYTES: usize = 16 << 10;
/// Frames up to this length are copied.
const SHORT_BYTES: usize = 12 << 10;
/// The shard keeps an allocation for reuse until this time after its first frame.
const RECENT_TIME: Duration = Duration::from_secs(20);
/// The maximum number of allocations that it keeps.
const RECENT_MAX: usize = 128;

pub(crate) struct FrameBuffers {
    allocation_bytes: usize,
    unused: Option<Buf>,
    was_used: bool,
    /// An empty part of each recent allocation, and when it expires. The oldest is first.
    recent: VecDeque<(Buf, Instant)>,
}

impl FrameBuffers {
    pub(crate) fn new(allocation_bytes: usize) -> FrameBuffers {
        FrameBuffers { allocation_bytes, unused: None, was_used: false, recent: VecDeque::new() }
    }

    /// An empty buffer with at least this capacity.
    pub(crate) fn take(&mut self, shard: &Shard, bytes: usize) -> Buf {
        let least = bytes.max(self.allocation_bytes / SPACE_MIN_DIVISOR).max(SPACE_MIN_BYTES);
        let is_first = !std::mem::replace(&mut self.was_used, true);
        match self.unused.take() {
            Some(unused) if unused.capacity() >= least => unused,
            // An idle shard writes only short frames, and needs no huge page for them.
            None if is_first => shard.buffer(least),
            _ if least > self.allocation_bytes => shard.bulk_buffer(least),
            _ => self.allocate(shard),
        }
    }

    fn allocate(&mut self, shard: &Shard) -> Buf {
        let free = self.recent.iter_mut().position(|(buf, _)| buf.is_reclaimable());
        let reused = free.and_then(|at| self.recent.remove(at)?.0.reclaim());
        let mut buf = reused.unwrap_or_else(|| shard.bulk_buffer(self.allocation_bytes));
        if self.recent.len() == RECENT_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back((buf.split_to(0), shard.now() + RECENT_TIME));
        buf
    }

    /// Gives up the allocations that are no longer recent. Returns when the last one will expire.
    pub(crate) fn expire(&mut self, now: Instant) -> Option<Instant> {
        while self.recent.pop_front_if(|(_, until)| *until <= now).is_some() {}
        self.recent.back().map(|(_, until)| *until)
    }

    /// The frame in `buf` is complete: leaves it only the blocks that it needs.
    pub(crate) fn trim(&mut self, shard: &Shard, buf: &mut Buf) {
        let mut unused = if buf.len() > SHORT_BYTES {
            buf.split_off_unused()
        } else {
            let mut copy = shard.buffer(buf.len());
            copy.extend_from_slice(buf);
            std::mem::replace(buf, copy)
        };
        unused.set_len(0);
        self.unused = Some(unused);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_freed_allocation_is_reused_until_it_expires() {
        rt::sim::run(1, |shard| async move {
            let mut buffers = FrameBuffers::new(64 << 10);
            let [cached, freed] = [(); 2].map(|()| buffers.allocate(&shard));
            let address = freed.as_ptr();
            assert_ne!(cached.as_ptr(), address);
            drop(freed);
            assert_eq!(buffers.allocate(&shard).as_ptr(), address);
            assert_eq!(buffers.recent.len(), 2);
            let until = buffers.expire(shard.now()).unwrap();
            assert_eq!(buffers.expire(until), None);
        });
    }
}
