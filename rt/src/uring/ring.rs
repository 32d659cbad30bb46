//! The shard's own io_uring, which every produce and fetch uses.
//!
//! Owns one ring per shard and all operations in it: opening, reading, writing and syncing files,
//! the readiness of sockets, reads that wait for them, and deferred writes to them. Each time that
//! glommio's thread sleeps and wakes, its loop makes about five system calls and a memory barrier
//! across all cores. That took a third of the broker's time with 16 KiB batches
//! (perf/runs/2026-11-21-profile.md). Here, one system call submits new operations, sleeps until a
//! completion or the next timer, and returns the completions.
//!
//! An operation owns its buffer and its file from submission to completion, even if its caller no
//! longer waits. Only a send borrows its bytes, from a [`Deferred`]. They stay in place, because no
//! task runs until all sends are complete.
//!
//! Used only on its shard's thread. The executor checks for completions; a task does so only to
//! cancel a read from a socket.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::ffi::CString;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use io_uring::{cqueue, opcode, squeue, types, IoUring};

use super::bell::Bell;
use super::deferred::Deferred;
use super::interest::Interest;
use crate::buf::BLOCK_BYTES;
use crate::linux::clock;
use crate::local::oneshot::{oneshot, Receiver, Sender};
use crate::task::Remote;
use crate::Buf;

/// The maximum number of entries that one call submits. Further entries wait.
const ENTRIES: u32 = 256;
/// The number of completions that the kernel can store without more memory.
const COMPLETIONS: u32 = 4096;
/// `IORING_ENTER_GETEVENTS`, which the crate does not export.
const ENTER_GETEVENTS: u32 = 1;
/// `IORING_RECVSEND_POLL_FIRST`: the socket is known to be empty.
const POLL_FIRST: u16 = 1;
/// The most bytes that a read from a socket takes in the ring. No task runs while the kernel copies
/// them, and it does so for all sockets at once.
pub(super) const RECEIVE_MAX_BYTES: usize = 256 << 10;
/// How often a task that has cancelled a read checks for its end, if nothing else completes.
const CANCEL_LOOK: Duration = Duration::from_millis(1);
/// The longest sleep that begins with sends. Their completions do not end it, so the shard may
/// learn only after this time that a socket was full.
const SEND_LOOK: Duration = Duration::from_millis(20);
/// Marks the removal of the poll that has the rest of the number.
const REMOVAL: u64 = 1 << 63;
/// Marks a wake-up that has failed. The rest of the number is a place in [`Ring::bells`].
const FAILED_WAKE: u64 = 1 << 62;
/// The number of completions that no operation waits for.
const UNTRACKED: u64 = 1 << 61;
/// Only the owner may use a new file.
pub(super) const FILE_MODE: libc::mode_t = 0o600;
/// The most bytes of one read or write system call.
const TRANSFER_MAX_BYTES: usize = 1 << 30;

/// Keeps a file open while an operation uses it.
pub(super) type FileHold = Rc<dyn AsRawFd>;

enum Op {
    Open { path: CString, flags: i32, sender: Sender<io::Result<OwnedFd>> },
    Write { file: FileHold, buf: Buf, position: u64, done: usize, sender: WriteSender },
    Read { file: FileHold, buf: Buf, position: u64, most: usize, sender: ReadSender },
    Sync { file: FileHold, sender: Sender<io::Result<()>> },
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
struct Ops {
    slots: Vec<Option<Op>>,
    free: Vec<usize>,
}

impl Ops {
    fn insert(&mut self, op: Op) -> u64 {
        let key = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[key] = Some(op);
        key as u64
    }

    fn get(&self, key: u64) -> Option<&Op> {
        self.slots.get(key as usize)?.as_ref()
    }

    fn take(&mut self, key: u64) -> Option<Op> {
        let op = self.slots.get_mut(key as usize)?.take();
        if op.is_some() {
            self.free.push(key as usize);
        }
        op
    }
}

pub(crate) struct Ring {
    uring: RefCell<Option<IoUring>>,
    ops: RefCell<Ops>,
    /// Entries that are not in the submission queue yet.
    queued: RefCell<VecDeque<squeue::Entry>>,
    /// The number of operations on files that are not complete.
    busy: Cell<u64>,
    /// Linux 6.1 or newer. Older kernels only report readiness, and are woken by their eventfd.
    is_recent: bool,
    /// All shards that this ring has woken so far.
    bells: RefCell<Vec<(Arc<Bell>, Arc<Remote>)>>,
    /// Indexes into `bells`.
    unsubmitted_wakes: RefCell<Vec<usize>>,
    unsubmitted_sends: RefCell<Vec<Rc<Deferred>>>,
    /// The number of sends that are not complete. It is zero whenever a task runs.
    sending: Cell<usize>,
    /// When the oldest wake-up or send that is not submitted yet was asked for, in ticks.
    urgent_since: Cell<Option<u64>>,
    /// Kept to reuse its memory.
    completions: RefCell<Vec<Completion>>,
}

/// The number of an operation, its result and its flags.
type Completion = (u64, i32, u32);

impl Ring {
    /// Creates a ring for this thread. The bell ends its sleep from any thread.
    pub(super) fn new() -> io::Result<(Rc<Ring>, Arc<Bell>)> {
        let (uring, is_recent) = build()?;
        let bell = Arc::new(Bell::new(uring.as_raw_fd())?);
        let ring = Rc::new(Ring {
            uring: RefCell::new(Some(uring)),
            ops: RefCell::default(),
            queued: RefCell::default(),
            busy: Cell::new(0),
            is_recent,
            bells: RefCell::default(),
            unsubmitted_wakes: RefCell::default(),
            unsubmitted_sends: RefCell::default(),
            sending: Cell::new(0),
            urgent_since: Cell::new(None),
            completions: RefCell::default(),
        });
        // The event is never read. Each signal is a change, and a poll reports every change.
        let interest = Interest::bare(&ring, Rc::new(Arc::clone(&bell)), libc::POLLIN);
        ring.arm(&Rc::new(interest));
        Ok((ring, bell))
    }

    /// Whether operations on files are in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.busy.get() > 0
    }

    // Operations.

    /// Opens a file; `flags` are those of `open(2)`.
    pub(super) fn open(&self, path: CString, flags: i32) -> Receiver<io::Result<OwnedFd>> {
        let (sender, receiver) = oneshot();
        self.begin(Op::Open { path, flags: flags | libc::O_CLOEXEC, sender });
        receiver
    }

    /// Writes the whole buffer and returns it.
    pub(super) fn write(
        &self,
        file: FileHold,
        buf: Buf,
        position: u64,
    ) -> Receiver<io::Result<Buf>> {
        let (sender, receiver) = oneshot();
        if buf.is_empty() {
            let _ = sender.send(Ok(buf));
            return receiver;
        }
        self.begin(Op::Write { file, buf, position, done: 0, sender });
        receiver
    }

    /// Reads once, up to `most` bytes and at most up to the buffer's capacity, and appends them to
    /// the buffer.
    pub(super) fn read(
        &self,
        file: FileHold,
        buf: Buf,
        position: u64,
        most: usize,
    ) -> Receiver<io::Result<Buf>> {
        let (sender, receiver) = oneshot();
        let most = most.min(buf.capacity() - buf.len());
        self.begin(Op::Read { file, buf, position, most, sender });
        receiver
    }

    pub(super) fn sync(&self, file: FileHold) -> Receiver<io::Result<()>> {
        let (sender, receiver) = oneshot();
        self.begin(Op::Sync { file, sender });
        receiver
    }

    /// Whether [`Ring::receive`] and [`Ring::send_soon`] may be used.
    pub(super) fn can_receive_and_send(&self) -> bool {
        self.is_recent
    }

    /// Waits for bytes of an empty socket, and appends them to the buffer, up to its capacity. Also
    /// returns the number of the operation, for [`Ring::cancel_receive`].
    pub(super) fn receive(&self, socket: FileHold, buffer: BytesMut) -> (u64, Receiver<Received>) {
        let (sender, receiver) = oneshot();
        (self.submit(Op::Receive { socket, buffer, sender }), receiver)
    }

    /// Ends a read whose result was not taken yet, and returns that. It may have got bytes all the
    /// same. This blocks, but the kernel ends such a read at once.
    pub(super) fn cancel_receive(
        &self,
        key: u64,
        result: &mut Receiver<Received>,
    ) -> Option<Received> {
        if let Some(received) = result.try_recv() {
            return Some(received);
        }
        self.push(opcode::AsyncCancel::new(key).build().user_data(UNTRACKED));
        while self.uring.borrow().is_some() {
            self.sleep(CANCEL_LOOK);
            if let Some(received) = result.try_recv() {
                return Some(received);
            }
        }
        None
    }

    /// Wakes another shard when new operations are submitted, if it still sleeps and has mail then.
    /// False if this kernel cannot.
    pub(super) fn send_wake(&self, bell: &Arc<Bell>, remote: &Arc<Remote>) -> bool {
        if !self.is_recent {
            return false;
        }
        let mut bells = self.bells.borrow_mut();
        let place =
            bells.iter().position(|(known, _)| Arc::ptr_eq(known, bell)).unwrap_or_else(|| {
                bells.push((Arc::clone(bell), Arc::clone(remote)));
                bells.len() - 1
            });
        if !self.unsubmitted_wakes.borrow().contains(&place) {
            self.unsubmitted_wakes.borrow_mut().push(place);
        }
        self.hurry();
        true
    }

    /// Sends the bytes that `deferred` has when new operations are submitted.
    pub(super) fn send_soon(&self, deferred: Rc<Deferred>) {
        self.unsubmitted_sends.borrow_mut().push(deferred);
        self.hurry();
    }

    fn hurry(&self) {
        self.urgent_since.update(|since| since.or_else(|| Some(clock::ticks())));
    }

    fn begin(&self, op: Op) {
        self.busy.set(self.busy.get() + 1);
        self.submit(op);
    }

    fn submit(&self, op: Op) -> u64 {
        let (key, entry) = self.register(op);
        self.push(entry);
        key
    }

    fn register(&self, mut op: Op) -> (u64, squeue::Entry) {
        // The entry's pointers stay valid when the operation moves, because paths and buffers are
        // on the heap.
        let entry = entry_of(&mut op);
        let key = self.ops.borrow_mut().insert(op);
        (key, entry.user_data(key))
    }

    fn push(&self, entry: squeue::Entry) {
        self.queued.borrow_mut().push_back(entry);
    }

    // The executor's side.

    /// Submits new operations and handles completions, without waiting.
    pub(super) fn turn(&self) {
        self.exchange(Wait::No);
    }

    /// When the oldest wake-up or send that is not submitted yet was asked for, in ticks.
    pub(super) fn urgent_since(&self) -> Option<u64> {
        self.urgent_since.get()
    }

    /// For a shard that ends: its last wake-ups may not be submitted, and it would not see them fail.
    pub(super) fn repeat_wakes(&self) {
        self.bells.borrow().iter().for_each(|(bell, _)| bell.write_event());
    }

    /// Whether there are completions now.
    pub(super) fn has_completions(&self) -> bool {
        let mut uring = self.uring.borrow_mut();
        let Some(uring) = uring.as_mut() else { return false };
        !uring.completion().is_empty() || uring.submission().taskrun()
    }

    /// Submits new operations and sleeps until one completes, but no longer than `wait`. Sends do
    /// not end the sleep, but limit it to [`SEND_LOOK`].
    pub(super) fn sleep(&self, wait: Duration) {
        self.exchange(Wait::Until(wait));
    }

    /// Closes the ring. No operation on a file may be in flight. Sockets that were kept open for
    /// their polls are closed.
    pub(super) fn close(&self) {
        drop(self.uring.borrow_mut().take());
        drop(self.unsubmitted_sends.take());
        let ops = std::mem::take(&mut *self.ops.borrow_mut());
        for op in ops.slots.into_iter().flatten() {
            // Its future was leaked instead of dropped, so the kernel may still write to the buffer.
            if let Op::Receive { buffer, .. } = op {
                std::mem::forget(buffer);
            }
        }
    }

    /// Submits all that is queued, and handles completions.
    fn exchange(&self, mut wait: Wait) {
        self.urgent_since.set(None);
        // These go first, because the kernel takes about 20 us to submit a write to a file.
        self.queue_wakes();
        self.queue_sends();
        while self.fill_submission_queue() {
            self.enter_and_process(Wait::No);
            // These completions may have woken tasks.
            wait = Wait::No;
        }
        self.enter_and_process(wait);
        // A send completes at once, unless the kernel was short of memory and did not take its entry.
        while self.sending.get() > 0 {
            self.enter_and_process(Wait::No);
        }
    }

    fn enter_and_process(&self, wait: Wait) {
        self.enter(wait).unwrap_or_else(|error| fail(&error));
        self.process();
    }

    fn queue_wakes(&self) {
        for place in self.unsubmitted_wakes.borrow_mut().drain(..) {
            let (bell, remote) = &self.bells.borrow()[place];
            if remote.sleeps_on_mail() {
                let message = opcode::MsgRingData::new(types::Fd(bell.ring_fd), 0, UNTRACKED, None);
                let message = message.build().flags(squeue::Flags::SKIP_SUCCESS);
                self.queued.borrow_mut().push_front(message.user_data(FAILED_WAKE | place as u64));
            }
        }
    }

    fn queue_sends(&self) {
        for deferred in self.unsubmitted_sends.borrow_mut().drain(..).rev() {
            if deferred.leave_queue() {
                self.sending.update(|count| count + 1);
                let (_, entry) = self.register(Op::Send(deferred));
                self.queued.borrow_mut().push_front(entry);
            }
        }
    }

    /// Returns whether entries are left for which it had no room.
    fn fill_submission_queue(&self) -> bool {
        let (mut uring, mut queued) = (self.uring.borrow_mut(), self.queued.borrow_mut());
        let Some(mut queue) = uring.as_mut().map(IoUring::submission) else { return false };
        // SAFETY: paths, buffers and descriptors of an entry are kept by `ops` until its completion.
        while queued.front().is_some_and(|entry| unsafe { queue.push(entry) }.is_ok()) {
            queued.pop_front();
        }
        !queued.is_empty()
    }

    fn enter(&self, wait: Wait) -> io::Result<()> {
        let mut uring = self.uring.borrow_mut();
        let Some(uring) = uring.as_mut() else { return Ok(()) };
        let fresh = uring.submission().len();
        let entered = match wait {
            // SAFETY: no argument is passed; the ring's memory is mapped.
            Wait::No => unsafe {
                uring.submitter().enter::<libc::sigset_t>(fresh as u32, 0, ENTER_GETEVENTS, None)
            },
            Wait::Until(wait) => {
                let sends = self.sending.get();
                let wait = if sends > 0 { wait.min(SEND_LOOK) } else { wait };
                let timeout = types::Timespec::from(wait);
                let arguments = types::SubmitArgs::new().timespec(&timeout);
                uring.submitter().submit_with_args(sends + 1, &arguments)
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

    /// Takes completions from the ring. They are handled when the ring is not borrowed.
    fn collect(&self) -> Vec<Completion> {
        let mut taken = std::mem::take(&mut *self.completions.borrow_mut());
        taken.clear();
        if let Some(uring) = self.uring.borrow_mut().as_mut() {
            let queue = uring.completion();
            taken.extend(queue.map(|entry| (entry.user_data(), entry.result(), entry.flags())));
        }
        taken
    }

    fn process(&self) {
        let taken = self.collect();
        for &(key, result, flags) in &taken {
            let number = key & !(REMOVAL | FAILED_WAKE | UNTRACKED);
            match key - number {
                0 => self.complete(key, result, cqueue::more(flags)),
                // The kernel was about to report an event, so the poll goes on.
                REMOVAL if result == -libc::EALREADY => self.disarm_again(number),
                FAILED_WAKE => self.bells.borrow()[number as usize].0.write_event(),
                _ => {}
            }
        }
        *self.completions.borrow_mut() = taken;
    }

    fn complete(&self, key: u64, result: i32, more: bool) {
        let polled = match self.ops.borrow().get(key) {
            Some(Op::Poll(interest)) => Some(Rc::clone(interest)),
            Some(_) => None,
            None => return,
        };
        if let Some(interest) = polled {
            return self.reported(key, &interest, result, more);
        }
        let op = self.ops.borrow_mut().take(key);
        match op {
            Some(Op::Receive { mut buffer, sender, .. }) => {
                let count = outcome(result);
                // SAFETY: the kernel has written this many bytes of the spare capacity.
                unsafe { buffer.set_len(buffer.len() + count.as_ref().unwrap_or(&0)) };
                drop(sender.send((buffer, count)));
            }
            Some(Op::Send(deferred)) => {
                self.sending.update(|count| count - 1);
                deferred.sent(outcome(result).unwrap_or(0));
            }
            op => match op.and_then(|op| finish(op, result)) {
                Some(unfinished) => drop(self.submit(unfinished)),
                None => self.busy.set(self.busy.get() - 1),
            },
        }
    }

    /// The kernel may end a poll at any time, for example for lack of memory. It is then started
    /// again.
    fn reported(&self, key: u64, interest: &Rc<Interest>, result: i32, more: bool) {
        if !more {
            let ended = self.ops.borrow_mut().take(key);
            drop(ended);
            interest.armed.set(None);
        }
        if interest.dropped.get() {
            return;
        }
        interest.changed(result);
        if !more && result >= 0 {
            self.arm(interest);
        }
    }

    // Readiness.

    pub(super) fn arm(&self, interest: &Rc<Interest>) {
        let key = self.ops.borrow_mut().insert(Op::Poll(Rc::clone(interest)));
        interest.armed.set(Some(key));
        self.push(poll_entry(interest).user_data(key));
    }

    pub(super) fn disarm(&self, key: u64) {
        self.push(opcode::PollRemove::new(key).build().user_data(key | REMOVAL));
    }

    /// The same, unless the poll has ended since and another operation has its number.
    fn disarm_again(&self, key: u64) {
        let ops = self.ops.borrow();
        if matches!(ops.get(key), Some(Op::Poll(interest)) if interest.dropped.get()) {
            self.disarm(key);
        }
    }
}

enum Wait {
    No,
    Until(Duration),
}

/// Creates the ring with the newest flags that this kernel supports. They state that only one
/// thread submits, and let the kernel process completions when that thread asks for them instead of
/// interrupting it. Also returns whether it supports all of them.
fn build() -> io::Result<(IoUring, bool)> {
    let mut newest = IoUring::builder();
    newest.setup_single_issuer().setup_defer_taskrun().setup_taskrun_flag();
    let mut newer = IoUring::builder();
    newer.setup_coop_taskrun().setup_taskrun_flag();
    let mut last = Err(io::Error::from(io::ErrorKind::Unsupported));
    for (mut builder, is_newest) in [(newest, true), (newer, false), (IoUring::builder(), false)] {
        builder.setup_clamp().setup_cqsize(COMPLETIONS);
        last = builder.build(ENTRIES).map(|uring| (uring, is_newest));
        if !last.as_ref().is_err_and(|error| error.raw_os_error() == Some(libc::EINVAL)) {
            break;
        }
    }
    last
}

/// Without its ring, a shard cannot know what is durable, so the process stops.
fn fail(error: &io::Error) -> ! {
    panic!("io_uring_enter: {error}");
}

fn entry_of(op: &mut Op) -> squeue::Entry {
    match op {
        Op::Open { path, flags, .. } => {
            opcode::OpenAt::new(types::Fd(libc::AT_FDCWD), path.as_ptr())
                .flags(*flags)
                .mode(FILE_MODE)
                .build()
        }
        Op::Write { file, buf, position, done, .. } => {
            let rest = &buf[*done..];
            let length = rest.len().min(TRANSFER_MAX_BYTES) as u32;
            opcode::Write::new(types::Fd(file.as_raw_fd()), rest.as_ptr(), length)
                .offset(*position + *done as u64)
                .build()
        }
        Op::Read { file, buf, position, most, .. } => {
            let length = (*most).min(TRANSFER_MAX_BYTES) as u32;
            opcode::Read::new(types::Fd(file.as_raw_fd()), buf.end(), length)
                .offset(*position)
                .build()
        }
        Op::Sync { file, .. } => opcode::Fsync::new(types::Fd(file.as_raw_fd()))
            .flags(types::FsyncFlags::DATASYNC)
            .build(),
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
        Op::Poll(interest) => poll_entry(interest),
    }
}

/// Reports every change until it is removed (Linux 5.13).
fn poll_entry(interest: &Interest) -> squeue::Entry {
    let fd = types::Fd(interest.fd.as_raw_fd());
    opcode::PollAdd::new(fd, interest.mask).multi(true).build()
}

fn outcome(result: i32) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}

/// Sends the result to the caller, or returns the operation if it must continue.
fn finish(op: Op, result: i32) -> Option<Op> {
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
