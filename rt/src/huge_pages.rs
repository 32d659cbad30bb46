//! Memory in huge pages, for the buffers that carry records to the disk.
//!
//! For a direct write the kernel pins each page of the buffer and lists it for the device. With huge
//! pages there is one instead of hundreds. The heap stays in small pages, because the first byte
//! written to a huge page makes all of it resident: that would cost 30 to 50 MB.
//!
//! A block is half a page, one, or four. A few freed blocks are kept for reuse, behind a lock that
//! any thread takes once for each megabyte. Without transparent huge pages, blocks have small ones.

use std::ptr::NonNull;
use std::sync::{Mutex, MutexGuard};

const PAGE_BYTES: usize = 2 << 20;
const SIZES: [usize; 3] = [PAGE_BYTES / 2, PAGE_BYTES, 4 * PAGE_BYTES];
/// Further free blocks of a size are returned to the kernel.
const KEPT_BLOCKS: usize = 8;
const KEPT_MAX_BYTES: usize = 16 << 20;
/// `PR_THP_DISABLE_EXCEPT_ADVISED` (Linux 6.18), which the crate libc does not have.
const EXCEPT_ADVISED: libc::c_ulong = 1 << 1;

/// The addresses of free blocks, for each of [`SIZES`].
static FREE: [Mutex<Vec<usize>>; SIZES.len()] = [const { Mutex::new(Vec::new()) }; SIZES.len()];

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
        let kept = free(size).pop();
        if let Some(address) = kept {
            return Some(Block { data: NonNull::new(address as *mut u8)?, size });
        }
        let page = map_pages(SIZES[size].max(PAGE_BYTES))?;
        if SIZES[size] < PAGE_BYTES {
            // SAFETY: the second half lies within the page.
            drop(Block { data: unsafe { page.add(SIZES[size]) }, size });
        }
        Some(Block { data: page, size })
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        let mut free = free(self.size);
        if free.len() < KEPT_BLOCKS.min(KEPT_MAX_BYTES / SIZES[self.size]) {
            return free.push(self.data.as_ptr() as usize);
        }
        drop(free);
        // SAFETY: the block is mapped, and nothing refers to it any more.
        unsafe { libc::munmap(self.data.as_ptr().cast(), SIZES[self.size]) };
    }
}

fn free(size: usize) -> MutexGuard<'static, Vec<usize>> {
    FREE[size].lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Maps a page more than `bytes`, and keeps the part that is aligned to pages.
fn map_pages(bytes: usize) -> Option<NonNull<u8>> {
    let access = libc::PROT_READ | libc::PROT_WRITE;
    let kind = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
    // SAFETY: the kernel chooses unused addresses. All later calls concern parts of that mapping,
    // and the page is as good if one of them fails.
    unsafe {
        let start = libc::mmap(std::ptr::null_mut(), bytes + PAGE_BYTES, access, kind, -1, 0);
        if start == libc::MAP_FAILED {
            return None;
        }
        let before = PAGE_BYTES - start as usize % PAGE_BYTES;
        let page = start.byte_add(before);
        libc::munmap(start, before);
        if before < PAGE_BYTES {
            libc::munmap(page.byte_add(bytes), PAGE_BYTES - before);
        }
        libc::madvise(page, bytes, libc::MADV_HUGEPAGE);
        NonNull::new(page.cast())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Buf;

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
