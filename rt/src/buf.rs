//! Aligned buffers for direct I/O, which become `Bytes` without a copy.
//!
//! Both backends use the same plain memory. It may be read, frozen and freed on any shard or
//! thread, so a batch that another shard is still sending keeps its frame's buffer in memory.
//! Buffers that were split from one another share an allocation, which is freed with the last one.

use std::alloc::{alloc, dealloc, handle_alloc_error, Layout};
use std::ops::{Deref, DerefMut};
use std::ptr::NonNull;
use std::sync::Arc;

use bytes::Bytes;

use crate::huge_pages::Block;

/// Alignment of memory, positions and lengths in direct I/O.
pub const BLOCK_BYTES: usize = 4096;
const FAULT_STEP_BYTES: usize = 8 * BLOCK_BYTES;

/// A buffer of fixed capacity, aligned to 4096 bytes.
pub struct Buf {
    memory: Arc<Memory>,
    /// No other buffer has a byte of `start..start + capacity`, which lies within `memory`.
    start: usize,
    capacity: usize,
    len: usize,
    /// `len <= initialised <= capacity`; bytes between were written before a `set_len`.
    initialised: usize,
}

impl Buf {
    /// Allocates an empty buffer. The capacity is rounded up to whole blocks, at least one.
    pub(crate) fn allocate(capacity: usize) -> Buf {
        Buf::with(capacity, |bytes| Memory::Heap(Aligned::new(bytes)))
    }

    /// The same, but in huge pages if it fills most of a [`Block`].
    pub(crate) fn allocate_bulk(capacity: usize) -> Buf {
        Buf::with(capacity, |bytes| match Block::new(bytes) {
            Some(block) => Memory::Huge(block),
            None => Memory::Heap(Aligned::new(bytes)),
        })
    }

    fn with(capacity: usize, allocate: impl FnOnce(usize) -> Memory) -> Buf {
        let capacity = capacity.max(1).next_multiple_of(BLOCK_BYTES);
        Buf { memory: Arc::new(allocate(capacity)), start: 0, capacity, len: 0, initialised: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn capacity(&self) -> usize {
        self.capacity
    }

    /// Sets the length; bytes that become visible keep whatever was written there before, and are
    /// zero if nothing was.
    ///
    /// # Panics
    /// Beyond the capacity.
    pub fn set_len(&mut self, len: usize) {
        assert!(len <= self.capacity(), "length beyond the capacity");
        if len > self.initialised {
            let start = self.initialised;
            // SAFETY: start < len <= capacity, within our own memory.
            unsafe { self.data().add(start).write_bytes(0, len - start) };
            self.initialised = len;
        }
        self.len = len;
    }

    /// # Panics
    /// Beyond the capacity: a `Buf` never reallocates.
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        let end = self.len + bytes.len();
        assert!(end <= self.capacity(), "length beyond the capacity");
        // SAFETY: the range lies within our own memory, which `bytes` cannot overlap since
        // it is borrowed mutably.
        unsafe {
            let target = self.data().add(self.len);
            target.copy_from_nonoverlapping(bytes.as_ptr(), bytes.len());
        }
        self.len = end;
        self.initialised = self.initialised.max(end);
    }

    /// Sets the length; bytes that become visible are zero.
    ///
    /// # Panics
    /// Beyond the capacity.
    pub fn resize_zeroed(&mut self, len: usize) {
        // Bytes beyond the length count as never written.
        self.initialised = self.len;
        self.set_len(len);
    }

    /// Reduces the capacity to the blocks that have content. Returns the others as an empty buffer.
    pub fn split_off_unused(&mut self) -> Buf {
        let used = self.len.next_multiple_of(BLOCK_BYTES);
        let (start, capacity) = (self.start + used, self.capacity - used);
        (self.capacity, self.initialised) = (used, self.initialised.min(used));
        Buf { memory: Arc::clone(&self.memory), start, capacity, len: 0, initialised: 0 }
    }

    /// Takes the first blocks of an empty buffer, as many as `capacity` needs. Even a buffer
    /// without any keeps the allocation in memory.
    ///
    /// # Panics
    /// If it has content, or too little capacity.
    pub fn split_to(&mut self, capacity: usize) -> Buf {
        let capacity = capacity.next_multiple_of(BLOCK_BYTES);
        assert!(self.initialised == 0 && capacity <= self.capacity, "only unused blocks are split");
        let start = self.start;
        self.start += capacity;
        self.capacity -= capacity;
        Buf { memory: Arc::clone(&self.memory), start, capacity, len: 0, initialised: 0 }
    }

    /// Appends the buffer that was split off directly after this one, without a copy.
    ///
    /// # Panics
    /// If this buffer is not full, or `next` does not follow it in the same allocation.
    pub fn unsplit(&mut self, next: Buf) {
        let follows =
            Arc::ptr_eq(&self.memory, &next.memory) && self.start + self.capacity == next.start;
        assert!(follows && self.len == self.capacity, "only contiguous bytes are joined");
        self.capacity += next.capacity;
        self.initialised += next.initialised;
        self.len += next.len;
    }

    /// Whether the whole allocation may be overwritten: no other buffer or `Bytes` shares it, and no
    /// socket has ever got a reference to its pages.
    pub fn is_reclaimable(&mut self) -> bool {
        Arc::get_mut(&mut self.memory)
            .is_some_and(|memory| !matches!(memory, Memory::Huge(block) if block.is_lent()))
    }

    /// The whole allocation as an empty buffer, if it [may be overwritten](Self::is_reclaimable).
    pub fn reclaim(mut self) -> Option<Buf> {
        let capacity = match &*self.memory {
            Memory::Heap(heap) => heap.layout.size(),
            Memory::Huge(block) => block.bytes(),
        };
        self.is_reclaimable().then(|| Buf { start: 0, capacity, len: 0, initialised: 0, ..self })
    }

    /// Makes the kernel allocate the pages that were never written.
    pub fn faulted_in(self) -> Buf {
        self.faulted_in_steps(|| {})
    }

    /// The same for a thread that must not delay others on its CPU.
    ///
    /// If `is_latency_first`, it avoids huge pages on a host where each of them stalls a CPU.
    pub fn faulted_in_background(self, is_latency_first: bool) -> Buf {
        let memory = Arc::clone(&self.memory);
        let Memory::Huge(block) = &*memory else { return self.faulted_in() };
        // Even a thread of the lowest priority can keep its CPU until the next tick of the kernel.
        block.prepare(is_latency_first, || self.faulted_in_steps(std::thread::yield_now))
    }

    fn faulted_in_steps(self, between: fn()) -> Buf {
        for at in (self.initialised..self.capacity).step_by(BLOCK_BYTES) {
            // SAFETY: the byte lies within our own memory, and beyond the content.
            unsafe { self.data().add(at).write_volatile(0) };
            if at.is_multiple_of(FAULT_STEP_BYTES) {
                between();
            }
        }
        self
    }

    /// The content as `Bytes`, without a copy. They may be dropped on any shard or thread.
    pub fn freeze(self) -> Bytes {
        if self.is_empty() {
            return Bytes::new();
        }
        Bytes::from_owner(Frozen(self))
    }

    fn data(&self) -> *mut u8 {
        let (Memory::Heap(Aligned { data, .. }) | Memory::Huge(Block { data, .. })) = &*self.memory;
        // SAFETY: `start` is at most the size of the allocation.
        unsafe { data.as_ptr().add(self.start) }
    }

    /// Where the kernel writes the bytes that it reads: between the length and the capacity.
    pub(crate) fn end(&mut self) -> *mut u8 {
        // SAFETY: the length is at most the capacity.
        unsafe { self.data().add(self.len) }
    }

    /// Extends the length by bytes that were written at the end.
    ///
    /// # Safety
    /// `count` bytes were written through [`Buf::end`].
    pub(crate) unsafe fn assume_appended(&mut self, count: usize) {
        let len = self.len + count;
        assert!(len <= self.capacity(), "the kernel has written beyond the capacity");
        self.len = len;
        self.initialised = self.initialised.max(len);
    }
}

impl Deref for Buf {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        // SAFETY: `len <= initialised`, and the memory is owned by us.
        unsafe { std::slice::from_raw_parts(self.data(), self.len) }
    }
}

impl DerefMut for Buf {
    fn deref_mut(&mut self) -> &mut [u8] {
        // SAFETY: as in `deref`; a buffer that is being written is owned by its operation.
        unsafe { std::slice::from_raw_parts_mut(self.data(), self.len) }
    }
}

impl std::fmt::Debug for Buf {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Buf {{ len: {}, capacity: {} }}", self.len, self.capacity())
    }
}

struct Frozen(Buf);

impl AsRef<[u8]> for Frozen {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

enum Memory {
    Heap(Aligned),
    Huge(Block),
}

/// Heap memory aligned to 4096 bytes. It is not initialised.
struct Aligned {
    data: NonNull<u8>,
    layout: Layout,
}

impl Aligned {
    fn new(size: usize) -> Aligned {
        let layout = match Layout::from_size_align(size, BLOCK_BYTES) {
            Ok(layout) if size > 0 => layout,
            _ => unreachable!("a buffer has a sane, non-zero size"),
        };
        // SAFETY: the layout has a non-zero size.
        let data = unsafe { alloc(layout) };
        match NonNull::new(data) {
            Some(data) => Aligned { data, layout },
            None => handle_alloc_error(layout),
        }
    }
}

// SAFETY: plain memory, which any thread may free.
unsafe impl Send for Memory {}
// SAFETY: each byte belongs to one `Buf`, and is written only through a unique reference to it.
unsafe impl Sync for Memory {}

impl Drop for Aligned {
    fn drop(&mut self) {
        // SAFETY: allocated with this layout, freed once.
        unsafe { dealloc(self.data.as_ptr(), self.layout) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_were_never_written_are_zero() {
        let mut buf = Buf::allocate(1);
        assert_eq!((buf.capacity(), buf.len()), (BLOCK_BYTES, 0));
        buf.extend_from_slice(b"abcd");
        buf.set_len(2);
        buf.set_len(6);
        assert_eq!(&buf[..], b"abcd\0\0");
        buf.set_len(1);
        buf.resize_zeroed(4);
        assert_eq!(&buf[..], b"a\0\0\0");
    }

    #[test]
    fn parts_are_joined_in_place() {
        let mut rest = Buf::allocate(3 * BLOCK_BYTES);
        let mut joined = rest.split_to(0);
        for content in [&[1; BLOCK_BYTES][..], &[2, 3]] {
            let mut part = rest.split_to(content.len());
            part.extend_from_slice(content);
            joined.unsplit(part);
        }
        joined.set_len(BLOCK_BYTES + 3);
        assert_eq!(joined[BLOCK_BYTES - 1..], [1, 2, 3, 0]);
    }

    #[test]
    fn split_buffers_are_aligned_and_independent() {
        let mut first = Buf::allocate(3 * BLOCK_BYTES);
        first.extend_from_slice(&[1; BLOCK_BYTES + 1]);
        let mut second = first.split_off_unused();
        assert_eq!((first.capacity(), second.capacity()), (2 * BLOCK_BYTES, BLOCK_BYTES));
        assert_eq!(second.as_ptr() as usize % BLOCK_BYTES, 0);
        second.extend_from_slice(&[2; BLOCK_BYTES]);
        first.resize_zeroed(2 * BLOCK_BYTES);
        assert_eq!(first[BLOCK_BYTES..][..2], [1, 0]);
        drop(first);
        assert_eq!(second.split_off_unused().capacity(), 0);
        assert_eq!(second[..], [2; BLOCK_BYTES]);
    }

    #[test]
    fn memory_is_reclaimed_only_from_its_last_user() {
        for is_shared in [true, false] {
            let mut slab = Buf::allocate(3 * BLOCK_BYTES);
            let mut part = slab.split_to(1);
            part.extend_from_slice(b"read later");
            let _reader = is_shared.then(move || part.freeze());
            let capacity = slab.reclaim().map(|whole| whole.capacity());
            assert_eq!(capacity, (!is_shared).then_some(3 * BLOCK_BYTES));
        }
    }

    #[test]
    fn frozen_bytes_can_be_used_on_any_thread() {
        let mut buf = Buf::allocate(BLOCK_BYTES);
        buf.extend_from_slice(b"payload");
        let bytes = buf.freeze().slice(3..);
        let length = std::thread::spawn(move || bytes.len()).join();
        assert_eq!(length.ok(), Some(4));
    }
}
