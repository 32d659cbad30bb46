//! What a failed read of stored data means, for the log and for the layers above it.
//!
//! A shortage of memory or file descriptors says nothing about the data, and ends by itself. A denied
//! access says nothing about it either, and needs an operator. Every other error of the operating system means that the
//! data cannot be had from this disk, which is handled like a wrong checksum. But the error may end too, so the log
//! never fences a replica for it. On any shard.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::time::Duration;

use rt::{Mutation, Shard};

/// EINTR, EAGAIN, ENOMEM, EBUSY, ENFILE, EMFILE and ENOBUFS.
const TRANSIENT: [i32; 7] = [4, 11, 12, 16, 23, 24, 105];
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// The retries between two warnings.
const WARN_EVERY: u32 = 300;

/// Whether the same call is expected to succeed later.
pub fn is_transient(error: &io::Error) -> bool {
    rt::os_code(error).is_some_and(|code| TRANSIENT.contains(&code))
}

/// Whether this error of opening or reading a file counts as corruption. A missing file is the
/// caller's concern: it may have been deleted on purpose.
pub fn is_corruption(shard: &Shard, error: &io::Error) -> bool {
    let other = [ErrorKind::NotFound, ErrorKind::StorageFull, ErrorKind::QuotaExceeded];
    rt::os_code(error).is_some()
        && !is_transient(error)
        && error.kind() != ErrorKind::PermissionDenied
        && !other.contains(&error.kind())
        && !shard.is_mutated(Mutation::ReadErrorIsNotCorruption)
}

/// Whether a message reports EACCES or EPERM. The reasons for which a replica cannot be used are passed on as text.
pub fn is_denial(message: &str) -> bool {
    message.contains("(os error 13)") || message.contains("(os error 1)")
}

/// What to do about such an error.
pub const DENIAL_HINT: &str = "the data is not damaged, but the broker's user may not access it. Give the \
    data directory back to that user with `chown -R` and `chmod -R u+rwX`, and restart the broker. Run \
    `repair` and other commands on it as that user too";

/// Repeats a read for as long as its error is transient. For callers that give data up after any error.
pub async fn retry_transient<T, F: Future<Output = io::Result<T>>>(
    shard: &Shard,
    read: impl Fn() -> F,
) -> io::Result<T> {
    let mut retries = 0_u32;
    loop {
        match read().await {
            Err(error) if is_transient(&error) => {
                if retries.is_multiple_of(WARN_EVERY) {
                    tracing::warn!(
                        "a read is retried until the system has the resources for it: {error}"
                    );
                }
                retries = retries.wrapping_add(1);
                shard.sleep(RETRY_PAUSE).await;
            }
            done => return done,
        }
    }
}
