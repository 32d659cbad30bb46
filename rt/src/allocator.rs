//! The allocator of the broker and of the measuring tools: mimalloc.
//!
//! The crate `mimalloc` asks for an alignment with every allocation, which more than doubles the
//! instructions of a small one. Nearly all allocations need no more alignment than every block has.

use std::alloc::{GlobalAlloc, Layout};

use libmimalloc_sys::{
    mi_free, mi_malloc, mi_malloc_aligned, mi_realloc, mi_realloc_aligned, mi_zalloc,
    mi_zalloc_aligned,
};

/// mimalloc aligns every block to a word at least.
const ALIGNED_BYTES: usize = size_of::<usize>();

/// For `#[global_allocator]`.
pub struct Allocator;

// SAFETY: mimalloc returns null or an unused block of the given size, aligned as it was asked for
// and to `ALIGNED_BYTES` at least. Any thread may free or resize a block.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: both take plain numbers, and an alignment is a power of two.
        unsafe {
            match layout.align() {
                ..=ALIGNED_BYTES => mi_malloc(layout.size()).cast(),
                alignment => mi_malloc_aligned(layout.size(), alignment).cast(),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as in `alloc`.
        unsafe {
            match layout.align() {
                ..=ALIGNED_BYTES => mi_zalloc(layout.size()).cast(),
                alignment => mi_zalloc_aligned(layout.size(), alignment).cast(),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        // SAFETY: the caller owns the block, and has it from this allocator.
        unsafe {
            match layout.align() {
                ..=ALIGNED_BYTES => mi_realloc(block.cast(), new_size).cast(),
                alignment => mi_realloc_aligned(block.cast(), new_size, alignment).cast(),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, _: Layout) {
        // SAFETY: as in `realloc`.
        unsafe { mi_free(block.cast()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_have_the_alignment_that_was_asked_for() {
        for alignment in (0..=12).map(|power| 1 << power) {
            for size in [1, 7, 8, 24, 100, 5000] {
                let layout = Layout::from_size_align(size, alignment).unwrap();
                let grown = Layout::from_size_align(3 * size, alignment).unwrap();
                // SAFETY: no size is zero, and each block is freed once, with its layout.
                unsafe {
                    let (plain, zeroed) = (Allocator.alloc(layout), Allocator.alloc_zeroed(layout));
                    assert_eq!((plain as usize | zeroed as usize) % alignment, 0);
                    let moved = Allocator.realloc(zeroed, layout, grown.size());
                    assert_eq!((moved as usize % alignment, *moved.add(size - 1)), (0, 0));
                    Allocator.dealloc(plain, layout);
                    Allocator.dealloc(moved, grown);
                }
            }
        }
    }
}
