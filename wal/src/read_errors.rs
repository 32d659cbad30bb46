//! What a failed read of stored data means, for the log and for the layers above it.
//!
//! A shortage of memory or file descriptors says nothing about the data, and ends by itself. Every
//! other error of the operating system means that the data cannot be had from this disk, which is
//! handled like a wrong checksum. On any shard.

use std::future::Future;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rt::{File, Mutation, Shard};

use crate::format::BLOCK_BYTES;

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
        && !other.contains(&error.kind())
        && !shard.broken(Mutation::ReadErrorIsNoDamage)
}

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

/// The position of an unreadable block, and its error.
pub(crate) type BadBlock = (u64, io::Error);

/// Reads with zeros in place of unreadable blocks, which fail every checksum. Also returns the last of them.
pub(crate) async fn read_around(
    shard: &Shard,
    file: &File,
    position: u64,
    length: u64,
) -> io::Result<(Bytes, Option<BadBlock>)> {
    match retry_transient(shard, || file.read_at(position, length as usize)).await {
        Err(error) if is_corruption(shard, &error) => {}
        read => return Ok((read?, None)),
    }
    let (mut bytes, mut bad, end) = (BytesMut::new(), None, position + length);
    let mut at = position;
    while at < end {
        let step = (BLOCK_BYTES - at % BLOCK_BYTES).min(end - at) as usize;
        match retry_transient(shard, || file.read_at(at, step)).await {
            Err(error) if is_corruption(shard, &error) => {
                bytes.resize(bytes.len() + step, 0);
                bad = Some((at, error));
            }
            read => bytes.extend_from_slice(&read?),
        }
        at += step as u64;
    }
    if let Some((at, error)) = &bad {
        tracing::error!(
            "the write-ahead log is unreadable at byte {at} of a file; check the disk: {error}"
        );
    }
    Ok((bytes.freeze(), bad))
}
