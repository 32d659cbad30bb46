//! The operations in a shard's reactor: what each one owns, what it asks of the kernel, and what its
//! result means.
//!
//! The rules for short and interrupted transfers are here, so they are the same with io_uring and
//! with epoll. Used only on its shard's thread.

use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::rc::Rc;

use bytes::BytesMut;
use io_uring::{opcode, squeue, types};

use super::deferred::Deferred;
use super::disk_threads::Descriptor;
use super::interest::Interest;
use crate::buf::BLOCK_BYTES;
use crate::linux::file_call::{FileCall, FILE_MODE};
use crate::local::oneshot::Sender;
use crate::Buf;

/// `IORING_RECVSEND_POLL_FIRST`: the socket is known to be empty.
const POLL_FIRST: u16 = 1;
/// The most bytes that a read from a socket takes in the ring. No task runs while the kernel copies
/// them, and it does so for all sockets at once.
pub(super) const RECEIVE_MAX_BYTES: usize = 256 << 10;
/// The most bytes of one read or write system call.
const TRANSFER_MAX_BYTES: usize = 1 << 30;

/// Keeps a socket or an event open while an operation uses it.
pub(super) type FileHold = Rc<dyn AsRawFd>;

pub(super) enum Op {
    Open { device: u64, path: CString, flags: i32, sender: Sender<io::Result<OwnedFd>> },
    Write { file: Rc<Descriptor>, buf: Buf, position: u64, done: usize, sender: WriteSender },
    Read { file: Rc<Descriptor>, buf: Buf, position: u64, most: usize, sender: ReadSender },
    Sync { file: Rc<Descriptor>, sender: Sender<io::Result<()>> },
    Receive { socket: FileHold, buffer: BytesMut, sender: Sender<Received> },
    Send(Rc<Deferred>),
    Poll(Rc<Interest>),
}

/// The buffer of a read from a socket, and the number of bytes that it has gained.
pub(super) type Received = (BytesMut, io::Result<usize>);

type WriteSender = Sender<io::Result<Buf>>;
type ReadSender = Sender<io::Result<Buf>>;

/// Operations by number. Numbers are reused.
#[derive(Default)]
pub(super) struct Ops {
    slots: Vec<Option<Op>>,
    free: Vec<usize>,
}

impl Ops {
    pub(super) fn insert(&mut self, op: Op) -> u64 {
        let key = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[key] = Some(op);
        key as u64
    }

    pub(super) fn get(&self, key: u64) -> Option<&Op> {
        self.slots.get(key as usize)?.as_ref()
    }

    pub(super) fn take(&mut self, key: u64) -> Option<Op> {
        let op = self.slots.get_mut(key as usize)?.take();
        if op.is_some() {
            self.free.push(key as usize);
        }
        op
    }

    pub(super) fn into_all(self) -> impl Iterator<Item = Op> {
        self.slots.into_iter().flatten()
    }
}

impl Op {
    /// The disk of an operation on a file; `None` for one on a socket.
    pub(super) fn device(&self) -> Option<u64> {
        match self {
            Op::Open { device, .. } => Some(*device),
            Op::Write { file, .. } | Op::Read { file, .. } | Op::Sync { file, .. } => {
                Some(file.device)
            }
            Op::Receive { .. } | Op::Send(_) | Op::Poll(_) => None,
        }
    }

    /// The next system call of an operation on a file; `None` for one on a socket.
    pub(super) fn file_call(&mut self) -> Option<FileCall> {
        Some(match self {
            Op::Open { path, flags, .. } => FileCall::Open { path: path.as_ptr(), flags: *flags },
            Op::Write { file, buf, position, done, .. } => {
                let (rest, position) = (&buf[*done..], *position + *done as u64);
                let length = rest.len().min(TRANSFER_MAX_BYTES) as u32;
                FileCall::Write { fd: file.as_raw_fd(), from: rest.as_ptr(), length, position }
            }
            Op::Read { file, buf, position, most, .. } => {
                let (length, position) = ((*most).min(TRANSFER_MAX_BYTES) as u32, *position);
                FileCall::Read { fd: file.as_raw_fd(), into: buf.end(), length, position }
            }
            Op::Sync { file, .. } => FileCall::Sync { fd: file.as_raw_fd() },
            Op::Receive { .. } | Op::Send(_) | Op::Poll(_) => return None,
        })
    }

    /// The operation's next entry for io_uring.
    pub(super) fn entry(&mut self) -> squeue::Entry {
        match self {
            Op::Receive { socket, buffer, .. } => {
                let spare = buffer.spare_capacity_mut();
                let length = spare.len().min(RECEIVE_MAX_BYTES) as u32;
                opcode::Recv::new(types::Fd(socket.as_raw_fd()), spare.as_mut_ptr().cast(), length)
                    .ioprio(POLL_FIRST)
                    .build()
            }
            Op::Send(deferred) => {
                let bytes = deferred.bytes();
                opcode::Send::new(types::Fd(deferred.fd()), bytes.as_ptr(), bytes.len() as u32)
                    .flags(libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL)
                    .build()
            }
            // Reports every change until it is removed (Linux 5.13).
            Op::Poll(interest) => {
                let fd = types::Fd(interest.fd.as_raw_fd());
                opcode::PollAdd::new(fd, interest.mask).multi(true).build()
            }
            on_file => file_entry(on_file.file_call().expect("all others are on files")),
        }
    }
}

fn file_entry(call: FileCall) -> squeue::Entry {
    match call {
        FileCall::Open { path, flags } => opcode::OpenAt::new(types::Fd(libc::AT_FDCWD), path)
            .flags(flags)
            .mode(FILE_MODE)
            .build(),
        FileCall::Write { fd, from, length, position } => {
            opcode::Write::new(types::Fd(fd), from, length).offset(position).build()
        }
        FileCall::Read { fd, into, length, position } => {
            opcode::Read::new(types::Fd(fd), into, length).offset(position).build()
        }
        FileCall::Sync { fd } => {
            opcode::Fsync::new(types::Fd(fd)).flags(types::FsyncFlags::DATASYNC).build()
        }
    }
}

pub(super) fn outcome(result: i32) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}

/// Sends the result to the caller, or returns the operation if it must continue.
pub(super) fn finish(op: Op, result: i32) -> Option<Op> {
    if matches!(-result, libc::EINTR | libc::EAGAIN) {
        return Some(op);
    }
    // Results are dropped if the caller no longer waits.
    match (op, outcome(result)) {
        (Op::Open { sender, .. }, outcome) => {
            // SAFETY: a descriptor that was made for this operation; nobody else knows it.
            let open = |_| unsafe { OwnedFd::from_raw_fd(result) };
            drop(sender.send(outcome.map(open)));
        }
        (Op::Write { sender, .. } | Op::Read { sender, .. }, Err(error)) => {
            drop(sender.send(Err(error)));
        }
        (Op::Write { file, buf, position, done, sender }, Ok(written)) => {
            let reached = done + written;
            // A short write, for example on a nearly full disk. The rest is written from the last
            // whole block on.
            let next =
                if reached < buf.len() { reached / BLOCK_BYTES * BLOCK_BYTES } else { reached };
            if next == buf.len() {
                drop(sender.send(Ok(buf)));
            } else if next == done {
                drop(sender.send(Err(io::Error::from_raw_os_error(libc::ENOSPC))));
            } else {
                return Some(Op::Write { file, buf, position, done: next, sender });
            }
        }
        (Op::Read { mut buf, sender, .. }, Ok(read)) => {
            // SAFETY: the kernel has written so many bytes behind the buffer's length.
            unsafe { buf.assume_appended(read) };
            drop(sender.send(Ok(buf)));
        }
        (Op::Sync { sender, .. }, outcome) => drop(sender.send(outcome.map(drop))),
        (Op::Receive { .. } | Op::Send(_) | Op::Poll(_), _) => {}
    }
    None
}
