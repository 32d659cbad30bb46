//! Zero-copy sends: the socket gets references to our pages, through `vmsplice` and a pipe.
//!
//! That takes a ninth of the CPU time of a copy. Unlike `MSG_ZEROCOPY`, it also works on loopback
//! and between containers, and needs no locked memory. The pages must not change afterwards, which
//! [`lend`] guarantees. After any error, the caller copies instead.

use std::cell::Cell;
use std::io::{self, PipeReader, PipeWriter};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::ptr::null_mut;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;

use crate::huge_pages::lend;

/// For fewer bytes, the further system calls cost more than the copy.
const RUN_MIN_BYTES: usize = 32 << 10;
/// An unprivileged user may have 64 MiB in all pipes.
const PIPE_BYTES: libc::c_int = 512 << 10;

static IS_ALLOWED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Always empty, so that no socket gets the bytes of another.
    static PIPE: Cell<Option<(PipeReader, PipeWriter)>> = const { Cell::new(None) };
}

/// Allows or forbids zero-copy sends from bulk buffers of 8 MiB. They start forbidden.
///
/// A peer that stops reading keeps whole huge pages allocated, even after their buffer is freed.
/// So the caller must watch the free memory. SIGPIPE must be ignored.
pub fn allow_zero_copy(is_allowed: bool) {
    IS_ALLOWED.store(is_allowed, Relaxed);
}

/// The indexes of the first parts that [`send`] can take. They are contiguous in memory.
pub(super) fn find_run(parts: &[Bytes]) -> Option<Range<usize>> {
    let mut start = 0;
    for run in parts.chunk_by(|left, right| left.as_ptr_range().end == right.as_ptr()) {
        if length(run) >= RUN_MIN_BYTES && IS_ALLOWED.load(Relaxed) && run.iter().all(lend) {
            return Some(start..start + run.len());
        }
        start += run.len();
    }
    None
}

/// Sends the beginning of a run to a non-blocking socket. With `has_more`, other bytes follow it.
pub(super) fn send(socket: RawFd, run: &[Bytes], has_more: bool) -> io::Result<usize> {
    let (reader, writer) = PIPE.take().map_or_else(new_pipe, Ok)?;
    let pages = libc::iovec { iov_base: run[0].as_ptr().cast_mut().cast(), iov_len: length(run) };
    let flags = libc::SPLICE_F_NONBLOCK;
    // SAFETY: with the writing end of a pipe, the kernel only reads the memory.
    let filled = match count(unsafe { libc::vmsplice(writer.as_raw_fd(), &pages, 1, flags) }) {
        Ok(filled) => filled,
        Err(error) => {
            PIPE.set(Some((reader, writer)));
            // The socket is not to blame, so its readiness must not change.
            return Err(io::Error::other(error));
        }
    };
    let flags =
        if has_more || filled < pages.iov_len { flags | libc::SPLICE_F_MORE } else { flags };
    // SAFETY: takes plain numbers and touches no memory of ours.
    let sent = count(unsafe {
        libc::splice(reader.as_raw_fd(), null_mut(), socket, null_mut(), filled, flags)
    })?;
    PIPE.set((sent == filled).then_some((reader, writer)));
    Ok(sent)
}

fn new_pipe() -> io::Result<(PipeReader, PipeWriter)> {
    let (reader, writer) = io::pipe()?;
    // SAFETY: takes plain numbers and touches no memory of ours.
    count(unsafe { libc::fcntl(writer.as_raw_fd(), libc::F_SETPIPE_SZ, PIPE_BYTES) } as isize)?;
    Ok((reader, writer))
}

fn length(parts: &[Bytes]) -> usize {
    parts.iter().map(Bytes::len).sum()
}

fn count(result: isize) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::net::{TcpListener, TcpStream};

    use super::*;
    use crate::Buf;

    fn filled(capacity: usize, byte: u8) -> Bytes {
        let mut buf = Buf::allocate_bulk(capacity);
        buf.set_len(capacity);
        buf.fill(byte);
        buf.freeze()
    }

    #[test]
    fn only_long_contiguous_parts_of_the_largest_blocks_are_lent() {
        allow_zero_copy(true);
        let block = filled(8 << 20, 1);
        let half = |at: usize| block.slice(at * RUN_MIN_BYTES / 2..(at + 1) * RUN_MIN_BYTES / 2);
        let parts = [filled(2 << 20, 1), filled(16 << 20, 1), half(1), half(3), half(4), half(6)];
        assert_eq!((find_run(&parts), find_run(&parts[..4])), (Some(3..5), None));
    }

    #[test]
    fn a_late_reader_gets_its_own_bytes_after_their_buffer_was_freed_or_reused() {
        allow_zero_copy(true);
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut reused = None;
        let stalled = [1, 2, 3].map(|byte| {
            let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            near.set_nonblocking(true).unwrap();
            // As the cache does, this takes the previous slab if it may.
            let mut slab = reused.take().unwrap_or_else(|| Buf::allocate_bulk(8 << 20));
            let mut part = slab.split_to(8 << 20);
            part.set_len(8 << 20);
            part.fill(byte);
            let parts = [part.freeze()];
            let mut sent = 0;
            let error = loop {
                match super::super::net::send_or_lend(near.as_raw_fd(), &parts) {
                    Ok(count) => sent += count,
                    Err(error) => break error,
                }
            };
            assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
            drop(parts);
            reused = slab.reclaim();
            (listener.accept().unwrap().0, vec![byte; sent])
        });
        for (mut far, sent) in stalled {
            let mut received = Vec::new();
            far.read_to_end(&mut received).unwrap();
            assert!(!sent.is_empty() && received == sent);
        }
    }
}
