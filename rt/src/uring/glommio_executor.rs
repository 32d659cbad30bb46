//! glommio's executor, inside which a shard runs on io_uring.
//!
//! glommio creates three rings and registers a buffer with each, all in locked memory, although the
//! shard uses only its own ring. It refuses to start with less than 512 KiB of locked memory, and
//! panics or logs a dump if the kernel refuses some of it. So it gets the smallest rings and buffers,
//! and a shard runs without it where even those might not fit.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use glommio::{LocalExecutor, LocalExecutorBuilder, Placement};
use io_uring::IoUring;

use crate::linux::limits;

/// The smallest buffer that glommio accepts.
const BUFFER_BYTES: usize = 64 << 10;
const RING_ENTRIES: usize = 16;
/// The locked memory that must be free: glommio's own minimum, and twice what it takes.
const SPACE_BYTES: usize = 512 << 10;

/// Creates an executor for this thread, if the limit of locked memory has space for it. Call this
/// after all shards have created their own rings, which need that memory more.
pub(super) fn create() -> Option<LocalExecutor> {
    // No other shard may take the space between the check and its use.
    static TURN: Mutex<()> = Mutex::new(());
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let builder = LocalExecutorBuilder::new(Placement::Unbound)
        .name("shard")
        .io_memory(BUFFER_BYTES)
        .ring_depth(RING_ENTRIES)
        .preempt_timer(Duration::from_secs(3600));
    has_space().then(|| builder.make().ok())?
}

fn has_space() -> bool {
    match limits::raise_locked_memory() {
        libc::RLIM_INFINITY => true,
        bytes => bytes >= SPACE_BYTES as u64 && can_lock(SPACE_BYTES),
    }
}

/// Tries it, because the limit is shared by all processes of the user.
fn can_lock(bytes: usize) -> bool {
    let mut memory = vec![0_u8; bytes];
    let Ok(ring) = IoUring::new(2) else { return false };
    let buffers = [libc::iovec { iov_base: memory.as_mut_ptr().cast(), iov_len: bytes }];
    // SAFETY: the memory outlives the ring, and no operation uses it.
    let registered = unsafe { ring.submitter().register_buffers(&buffers) };
    // Closing the ring would release the memory only some time later.
    registered.and_then(|()| ring.submitter().unregister_buffers()).is_ok()
}
