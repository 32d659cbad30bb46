//! Memory in huge pages, for the buffers that carry records to the disk.
//!
//! For a direct write the kernel pins each page of the buffer and lists it for the device. With huge
//! pages there is one instead of hundreds. The heap stays in small pages, because the first byte
//! written to a huge page makes all of it resident: that would cost 30 to 50 MB.
//!
//! A block is half a page, one, or four. A few freed blocks are kept for reuse, behind a lock that
//! any thread takes once for each megabyte. Without transparent huge pages, blocks have small ones.
//!
//! The largest blocks can be [lent](lend) to sockets. The kernel does not report when it has
//! finished with their pages, so a lent block is unmapped when it is freed, and never reused.

use std::ptr::NonNull;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;

use crate::linux::clock;

const PAGE_BYTES: usize = 2 << 20;
const LARGEST_BYTES: usize = 4 * PAGE_BYTES;
const SIZES: [usize; 3] = [PAGE_BYTES / 2, PAGE_BYTES, LARGEST_BYTES];
/// Further free blocks of a size are returned to the kernel.
const KEPT_BLOCKS: usize = 8;
const KEPT_MAX_BYTES: usize = 16 << 20;
/// `PR_THP_DISABLE_EXCEPT_ADVISED` (Linux 6.18), which the crate libc does not have.
const EXCEPT_ADVISED: libc::c_ulong = 1 << 1;

/// The addresses of free blocks, for each of [`SIZES`].
static FREE: [Mutex<Vec<usize>>; SIZES.len()] = [const { Mutex::new(Vec::new()) }; SIZES.len()];

/// The addresses of the largest blocks in use, with the bit [`LENT`]. Blocks that are a multiple
/// of 1 TiB apart share an entry, and only the first of them can be lent.
static LENDABLE: [AtomicUsize; 1 << 17] = [const { AtomicUsize::new(0) }; 1 << 17];
const LENT: usize = 1;

/// Many kernels cannot preempt the clearing of a huge page. That is short, unless the host of a
/// virtual machine must provide the memory first.
const SLOW_PAGE: Duration = Duration::from_millis(1);
/// The host counts as slow once [`SLOW_BLOCKS`] has reached this.
const SLOW_BLOCKS_MIN: usize = 3;
/// Rises with each block whose huge pages were slow, and falls with each other one.
static SLOW_BLOCKS: AtomicUsize = AtomicUsize::new(0);

/// Allows transparent huge pages only for the blocks of this file. If an older kernel would use them
/// for all memory, they are disabled. Call this before threads start.
pub fn restrict_huge_pages() {
    let disable = |on: bool, flags: libc::c_ulong| {
        let (on, unused) = (libc::c_ulong::from(on), 0 as libc::c_ulong);
        // SAFETY: takes plain numbers and touches no memory of ours.
        unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, flags, unused, unused) == 0 }
    };
    if !disable(true, EXCEPT_ADVISED) {
        let mode = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
        // If the kernel refuses this too, the process only needs more memory.
        disable(!mode.is_ok_and(|mode| mode.contains("[madvise]")), 0);
    }
}

/// Memory that nothing else uses until this is dropped. It may contain earlier data.
pub(crate) struct Block {
    pub(crate) data: NonNull<u8>,
    /// A place in [`SIZES`].
    size: usize,
}

impl Block {
    /// `None` if `bytes` would not fill three quarters of a block, or the kernel has no memory.
    pub(crate) fn new(bytes: usize) -> Option<Block> {
        let size = SIZES.iter().position(|size| (size / 4 * 3..=*size).contains(&bytes))?;
        let kept = free(size).pop().and_then(|address| NonNull::new(address as *mut u8));
        let data = kept.or_else(|| map_aligned(SIZES[size].max(PAGE_BYTES)))?;
        if kept.is_none() && SIZES[size] < PAGE_BYTES {
            // SAFETY: the second half lies within the page.
            drop(Block { data: unsafe { data.add(SIZES[size]) }, size });
        }
        if SIZES[size] == LARGEST_BYTES {
            let address = data.addr().get();
            let _ = entry(address).compare_exchange(0, address, SeqCst, SeqCst);
        }
        Some(Block { data, size })
    }

    pub(crate) fn bytes(&self) -> usize {
        SIZES[self.size]
    }

    /// Chooses the size of the pages that `fault_in` gets, and measures how long huge ones take.
    pub(crate) fn prepare<T>(&self, is_latency_first: bool, fault_in: impl FnOnce() -> T) -> T {
        let slow_blocks = SLOW_BLOCKS.load(SeqCst);
        if is_latency_first && slow_blocks >= SLOW_BLOCKS_MIN {
            // SAFETY: the block is mapped, and this advice leaves its content alone.
            unsafe {
                libc::madvise(self.data.as_ptr().cast(), self.bytes(), libc::MADV_NOHUGEPAGE)
            };
            return fault_in();
        }
        let began = clock::thread_time();
        let result = fault_in();
        let per_page = (clock::thread_time() - began) / self.bytes().div_ceil(PAGE_BYTES) as u32;
        let change = if per_page > SLOW_PAGE { 1 } else { -1 };
        // Two threads may overwrite each other, which loses a sample.
        SLOW_BLOCKS
            .store(slow_blocks.saturating_add_signed(change).min(2 * SLOW_BLOCKS_MIN), SeqCst);
        result
    }

    pub(crate) fn is_lent(&self) -> bool {
        let address = self.data.addr().get();
        entry(address).load(SeqCst) == address | LENT
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        let was_lent = replace_entry(self.data.addr().get(), 0).is_some_and(|it| it & LENT != 0);
        let mut free = free(self.size);
        if !was_lent && free.len() < KEPT_BLOCKS.min(KEPT_MAX_BYTES / SIZES[self.size]) {
            return free.push(self.data.as_ptr() as usize);
        }
        drop(free);
        // SAFETY: the block is mapped, and nothing refers to it any more.
        unsafe { libc::munmap(self.data.as_ptr().cast(), SIZES[self.size]) };
    }
}

/// If this returns true, the process never overwrites these bytes, even after they are dropped.
pub(crate) fn lend(bytes: &Bytes) -> bool {
    let block = bytes.as_ptr().addr() / LARGEST_BYTES * LARGEST_BYTES;
    // Empty bytes do not keep their block allocated, and 0 marks an unused entry.
    !bytes.is_empty() && block != 0 && replace_entry(block, block | LENT).is_some()
}

fn entry(block: usize) -> &'static AtomicUsize {
    &LENDABLE[block / LARGEST_BYTES % LENDABLE.len()]
}

/// Returns the old value, or `None` if the block at this address has no entry.
fn replace_entry(block: usize, new: usize) -> Option<usize> {
    (entry(block).load(SeqCst) & !LENT == block).then(|| entry(block).swap(new, SeqCst))
}

fn free(size: usize) -> MutexGuard<'static, Vec<usize>> {
    FREE[size].lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Maps twice the size, and keeps the part that is aligned to it.
fn map_aligned(bytes: usize) -> Option<NonNull<u8>> {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: the kernel chooses unused addresses. All later calls concern parts of that mapping,
    // and the page is as good if one of them fails.
    unsafe {
        let start = libc::mmap(std::ptr::null_mut(), 2 * bytes, access, kind, -1, 0);
        if start == libc::MAP_FAILED {
            return None;
        }
        let before = bytes - start as usize % bytes;
        let page = start.byte_add(before);
        libc::munmap(start, before);
        if before < bytes {
            libc::munmap(page.byte_add(bytes), bytes - before);
        }
        libc::madvise(page, bytes, libc::MADV_HUGEPAGE);
        NonNull::new(page.cast())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Buf;

    /// Whether the kernel has the advice against huge pages for this block.
    fn has_small_pages(block: &Block) -> bool {
        let maps = std::fs::read_to_string("/proc/self/smaps").unwrap();
        let is_own = |line: &str| {
            let mut ends = line.split(['-', ' ']).map(|end| usize::from_str_radix(end, 16).ok());
            Some((ends.next()??..ends.next()??).contains(&block.data.addr().get()))
        };
        let mut lines = maps.lines().skip_while(|line| is_own(line) != Some(true));
        lines.find(|line| line.starts_with("VmFlags:")).unwrap().contains(" nh")
    }

    #[test]
    fn slow_huge_pages_are_avoided_only_for_latency() {
        let block = Block { data: map_aligned(LARGEST_BYTES).unwrap(), size: 2 };
        let slow_faults = || {
            let end = clock::thread_time() + 8 * SLOW_PAGE;
            while clock::thread_time() < end {}
        };
        (0..SLOW_BLOCKS_MIN).for_each(|_| block.prepare(true, slow_faults));
        block.prepare(false, slow_faults);
        assert!(!has_small_pages(&block));
        block.prepare(true, slow_faults);
        let has_choice = std::path::Path::new("/sys/kernel/mm/transparent_hugepage").exists();
        assert_eq!(has_small_pages(&block), has_choice);
    }

    #[test]
    fn blocks_are_aligned_and_do_not_overlap_when_they_are_reused() {
        let filled = |number: u8| {
            let bytes = SIZES[usize::from(number % 2)];
            let mut buf = Buf::allocate_bulk(bytes);
            buf.set_len(bytes);
            assert_eq!((buf.as_ptr() as usize % bytes, buf[0], buf[bytes - 1]), (0, 0, 0));
            buf.fill(number);
            buf
        };
        for _ in 0..2 {
            let all: Vec<_> = (1..=3 * KEPT_BLOCKS as u8).map(filled).collect();
            for (buf, number) in all.iter().zip(1..) {
                assert_eq!((buf[0], buf[buf.len() - 1]), (number, number));
            }
        }
        assert!((0..SIZES.len()).all(|size| free(size).len() <= KEPT_BLOCKS));
        assert!(Block::new(PAGE_BYTES / 2 + 1).is_none() && Block::new(PAGE_BYTES + 1).is_none());
    }
}
