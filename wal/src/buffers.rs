//! The memory of frames.
//!
//! Callers cache slices of durable frames, so a frame must not keep much more memory than its
//! length. But its length is not known when it is begun. So consecutive frames share an allocation:
//! each one gives back the blocks that it has not used, and the next one begins there. Short frames
//! are copied instead. Most of them are not cached, and would only fill the allocation. An
//! allocation is freed with the last slice of any of its frames.
//!
//! Allocations have one size, so that the allocator can use each of them again. With sizes that
//! followed the load, the broker needed twice the memory. One per shard.

use rt::{Buf, Shard};

/// A frame is begun only where this fraction of an allocation is left, because it would soon be full.
const ROOM_MIN_DIVISOR: usize = 16;
/// A frame is begun only where this many bytes are left. This matters if allocations are small.
const ROOM_MIN_BYTES: usize = 16 << 10;
/// Frames up to this length are copied.
const SHORT_BYTES: usize = 12 << 10;

pub(crate) struct FrameBuffers {
    allocation_bytes: usize,
    unused: Option<Buf>,
    was_used: bool,
}

impl FrameBuffers {
    pub(crate) fn new(allocation_bytes: usize) -> FrameBuffers {
        FrameBuffers { allocation_bytes, unused: None, was_used: false }
    }

    /// An empty buffer with at least this capacity.
    pub(crate) fn take(&mut self, shard: &Shard, bytes: usize) -> Buf {
        let least = bytes.max(self.allocation_bytes / ROOM_MIN_DIVISOR).max(ROOM_MIN_BYTES);
        let is_first = !std::mem::replace(&mut self.was_used, true);
        match self.unused.take() {
            Some(unused) if unused.capacity() >= least => unused,
            // An idle shard writes only short frames, and needs no huge page for them.
            None if is_first => shard.buffer(least),
            _ => shard.bulk_buffer(self.allocation_bytes.max(least)),
        }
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
