//! The submission and completion queues of a shard's io_uring, and whether this host provides them.
//!
//! Knows entries and their numbers, but not the operations that they belong to. Some kernels count
//! the queues as locked memory, so they are shorter where that is scarce. Used only on its shard's
//! thread.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::time::Duration;

use io_uring::{cqueue, opcode, squeue, types, IoUring, Probe};

use crate::linux::Completion;

/// `IORING_ENTER_GETEVENTS`, which the crate does not export.
const ENTER_GETEVENTS: u32 = 1;
/// The most kernel threads that make a shard's syncs and other blocking calls. All disks share them,
/// and the kernel's own limit is four for each CPU, which one hanging disk would take. This is more
/// than a shard has in flight on a disk. A thread starts only while all others are blocked.
const WORKERS_MAX: u32 = 1024;

/// The lengths of the two queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Size {
    /// The maximum number of entries that one call submits. Further entries wait.
    entries: u32,
    /// The number of completions that the kernel can store without more memory.
    completions: u32,
}

impl Size {
    const USUAL: Size = Size { entries: 256, completions: 4096 };
    /// One page of 4 KiB for each queue.
    const SMALL: Size = Size { entries: 64, completions: 128 };
    /// More than the usual queues take.
    pub(super) const USUAL_BYTES: u64 = 128 << 10;

    /// The size with which this many shards stay within the limit of locked memory.
    pub(super) fn within(locked_max_bytes: u64, shards: u16) -> Size {
        match locked_max_bytes / u64::from(shards) {
            Size::USUAL_BYTES.. => Size::USUAL,
            _ => Size::SMALL,
        }
    }
}

pub(super) struct Queues {
    uring: RefCell<Option<IoUring>>,
    /// Entries that are not in the submission queue yet.
    queued: RefCell<VecDeque<squeue::Entry>>,
    pub(super) fd: RawFd,
    /// Linux 6.1 or newer. Older kernels only report readiness, and are woken by their eventfd.
    pub(super) is_recent: bool,
}

impl Queues {
    /// Creates queues for this thread. Fails with [`io::ErrorKind::Unsupported`] if the kernel's
    /// io_uring lacks a feature that shards need.
    pub(super) fn new(size: Size) -> io::Result<Queues> {
        let (uring, is_recent) = build(size).or_else(|error| match error.raw_os_error() {
            // Other processes of this user count towards the limit of locked memory too.
            Some(libc::ENOMEM) if size != Size::SMALL => build(Size::SMALL),
            _ => Err(error),
        })?;
        check_features(&uring)?;
        let (fd, uring) = (uring.as_raw_fd(), RefCell::new(Some(uring)));
        let queues = Queues { uring, queued: RefCell::default(), fd, is_recent };
        // A seccomp profile may allow the creation of a ring, but not its use.
        queues.enter(None)?;
        if let Some(uring) = &*queues.uring.borrow() {
            // Before Linux 5.15, the kernel's limit stays.
            let _ = uring.submitter().register_iowq_max_workers(&mut [WORKERS_MAX, 0]);
        }
        Ok(queues)
    }

    pub(super) fn push(&self, entry: squeue::Entry) {
        self.queued.borrow_mut().push_back(entry);
    }

    pub(super) fn push_first(&self, entry: squeue::Entry) {
        self.queued.borrow_mut().push_front(entry);
    }

    /// Fills the submission queue. Returns whether entries are left for which it had no space.
    ///
    /// # Safety
    /// The paths, buffers and descriptors of each entry must stay valid until its completion.
    pub(super) unsafe fn fill(&self) -> bool {
        let (mut uring, mut queued) = (self.uring.borrow_mut(), self.queued.borrow_mut());
        let Some(mut queue) = uring.as_mut().map(IoUring::submission) else { return false };
        // SAFETY: the caller's promise.
        while queued.front().is_some_and(|entry| unsafe { queue.push(entry) }.is_ok()) {
            queued.pop_front();
        }
        !queued.is_empty()
    }

    /// Submits the submission queue. With `wait`, it then sleeps until there are that many
    /// completions, or for that time.
    pub(super) fn enter(&self, wait: Option<(usize, Duration)>) -> io::Result<()> {
        let mut uring = self.uring.borrow_mut();
        let Some(uring) = uring.as_mut() else { return Ok(()) };
        let fresh = uring.submission().len();
        let entered = match wait {
            // SAFETY: no argument is passed; the ring's memory is mapped.
            None => unsafe {
                uring.submitter().enter::<libc::sigset_t>(fresh as u32, 0, ENTER_GETEVENTS, None)
            },
            Some((completions, wait)) => {
                let timeout = types::Timespec::from(wait);
                let arguments = types::SubmitArgs::new().timespec(&timeout);
                uring.submitter().submit_with_args(completions, &arguments)
            }
        };
        match entered {
            Ok(_) => Ok(()),
            Err(error) => match error.raw_os_error() {
                // The time has passed, a signal has arrived, or completions must be taken first.
                Some(libc::ETIME | libc::EINTR | libc::EBUSY | libc::EAGAIN) => Ok(()),
                _ => Err(error),
            },
        }
    }

    pub(super) fn has_completions(&self) -> bool {
        let mut uring = self.uring.borrow_mut();
        let Some(uring) = uring.as_mut() else { return false };
        !uring.completion().is_empty() || uring.submission().taskrun()
    }

    /// Appends the completions that there are now.
    pub(super) fn collect(&self, taken: &mut Vec<Completion>) {
        if let Some(uring) = self.uring.borrow_mut().as_mut() {
            let queue = uring.completion();
            taken.extend(queue.map(|it| (it.user_data(), it.result(), cqueue::more(it.flags()))));
        }
    }

    pub(super) fn is_open(&self) -> bool {
        self.uring.borrow().is_some()
    }

    pub(super) fn close(&self) {
        drop(self.uring.borrow_mut().take());
    }
}

/// Whether a shard could use io_uring now. The error is that of [`Queues::new`].
pub(crate) fn probe() -> io::Result<()> {
    Queues::new(Size::SMALL).map(drop)
}

/// Creates the ring with the newest flags that this kernel supports. They state that only one
/// thread submits, and let the kernel process completions when that thread asks for them instead of
/// interrupting it. Also returns whether it supports all of them.
fn build(size: Size) -> io::Result<(IoUring, bool)> {
    let mut newest = IoUring::builder();
    newest.setup_single_issuer().setup_defer_taskrun().setup_taskrun_flag();
    let mut newer = IoUring::builder();
    newer.setup_coop_taskrun().setup_taskrun_flag();
    let attempts = [(newest, true), (newer, false), (IoUring::builder(), false)];
    let skipped = if imitates_old_kernel() { attempts.len() - 1 } else { 0 };
    for (mut builder, is_newest) in attempts.into_iter().skip(skipped) {
        builder.setup_clamp().setup_cqsize(size.completions);
        match builder.build(size.entries) {
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            built => return built.map(|uring| (uring, is_newest)),
        }
    }
    Err(lacks("queues of a chosen length"))
}

/// With `RT_OLD_KERNEL=1`, a debug build uses only what Linux 5.13 has, so that tests reach that code.
fn imitates_old_kernel() -> bool {
    cfg!(debug_assertions) && std::env::var_os("RT_OLD_KERNEL").is_some_and(|value| value == "1")
}

/// Asks the ring, because distributions add features to kernels with old version numbers, and
/// sandboxes implement only a part of io_uring.
fn check_features(uring: &IoUring) -> io::Result<()> {
    let parameters = uring.params();
    if !parameters.is_feature_nodrop() || !parameters.is_feature_ext_arg() {
        return Err(lacks("waits with a time limit"));
    }
    // Multishot polls have no flag of their own. They came together with this feature.
    if !parameters.is_feature_resource_tagging() {
        return Err(lacks("multishot polls"));
    }
    let mut probe = Probe::new();
    uring.submitter().register_probe(&mut probe)?;
    let needed = [
        opcode::OpenAt::CODE,
        opcode::Read::CODE,
        opcode::Write::CODE,
        opcode::Fsync::CODE,
        opcode::PollAdd::CODE,
        opcode::PollRemove::CODE,
        opcode::Recv::CODE,
        opcode::Send::CODE,
    ];
    match needed.into_iter().find(|code| !probe.is_supported(*code)) {
        Some(code) => Err(lacks(&format!("operation {code}"))),
        None => Ok(()),
    }
}

fn lacks(feature: &str) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("this kernel's io_uring lacks {feature}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queues_are_short_where_locked_memory_is_scarce() {
        assert_eq!(Size::within(64 << 10, 1), Size::SMALL);
        assert_eq!(Size::within(8 << 20, 64), Size::USUAL);
        assert_eq!(Size::within(8 << 20, 65), Size::SMALL);
        let Size { entries, completions } = Size::USUAL;
        assert!(u64::from(entries * 68 + completions * 16) + 8192 < Size::USUAL_BYTES);
    }
}
