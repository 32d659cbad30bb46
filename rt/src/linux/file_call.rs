//! One system call on a file, as io_uring or a plain thread makes it for a shard.
//!
//! A call owns nothing. The operation that it belongs to keeps the path, the buffer and the
//! descriptor until the call is complete.

use std::ffi::c_char;
use std::io;
use std::os::fd::RawFd;

/// Only the owner may use a new file.
pub(crate) const FILE_MODE: libc::mode_t = 0o600;

#[derive(Clone, Copy)]
pub(crate) enum FileCall {
    /// `flags` are those of `open(2)`.
    Open {
        path: *const c_char,
        flags: i32,
    },
    Write {
        fd: RawFd,
        from: *const u8,
        length: u32,
        position: u64,
    },
    Read {
        fd: RawFd,
        into: *mut u8,
        length: u32,
        position: u64,
    },
    /// `fdatasync(2)`.
    Sync {
        fd: RawFd,
    },
}

// SAFETY: only `make` follows the pointers, and its caller promises that nothing else uses them.
unsafe impl Send for FileCall {}

impl FileCall {
    /// Makes the call and blocks until it is complete. Returns what io_uring would: the result, or
    /// the negative error code.
    ///
    /// # Safety
    /// Path, buffer and descriptor must stay valid, and nothing else may use the buffer, until this
    /// returns.
    pub(crate) unsafe fn make(self) -> i32 {
        // SAFETY: the caller's promise. The kernel refuses a position that has become negative.
        let result = unsafe {
            match self {
                FileCall::Open { path, flags } => libc::open(path, flags, FILE_MODE) as isize,
                FileCall::Write { fd, from, length, position } => {
                    libc::pwrite(fd, from.cast(), length as usize, position as libc::off_t)
                }
                FileCall::Read { fd, into, length, position } => {
                    libc::pread(fd, into.cast(), length as usize, position as libc::off_t)
                }
                FileCall::Sync { fd } => libc::fdatasync(fd) as isize,
            }
        };
        match result {
            // Linux transfers less than 2 GiB in one call.
            0.. => result as i32,
            _ => -io::Error::last_os_error().raw_os_error().unwrap_or(libc::EIO),
        }
    }
}
