//! Copies of a few bytes that are cloned and soon dropped, such as the header of a batch.
//!
//! `Bytes::copy_from_slice` allocates, and so does the first clone of its result. Here many copies
//! share one allocation. Each of them keeps all of it in memory, so they must not be stored for long.

use std::cell::RefCell;

use bytes::{Bytes, BytesMut};

const SHARED_BYTES: usize = 1024;

thread_local! {
    static UNUSED: RefCell<BytesMut> = RefCell::default();
}

/// See the header of this file.
pub fn short_lived_copy(bytes: &[u8]) -> Bytes {
    UNUSED.with_borrow_mut(|unused| {
        if unused.capacity() < bytes.len() {
            *unused = BytesMut::with_capacity(SHARED_BYTES);
        }
        unused.extend_from_slice(bytes);
        unused.split().freeze()
    })
}
