//! The shard's reactor, which every produce and fetch uses.
//!
//! Owns all operations of a shard: opening, reading, writing and syncing files, the readiness of
//! sockets, reads that wait for them, and deferred writes to them. They reach the kernel in one of two
//! ways: through an io_uring of the shard's own ([`Queues`]), or through epoll and plain threads
//! ([`Epoll`]). Nothing above this file depends on the way.
//!
//! Shards do not use glommio's rings. Each time that glommio's thread sleeps and wakes, its loop makes
//! about five system calls and a memory barrier across all cores, which took a third of the broker's
//! time with 16 KiB batches. Here, one system call submits new operations, sleeps until a completion
//! or the next timer, and returns the completions.
//!
//! An operation owns its buffer and its file from submission to completion, even if its caller no
//! longer waits. Only a send borrows its bytes, from a [`Deferred`]. They stay in place, because no
//! task runs until all sends are complete.
//!
//! Used only on its shard's thread. The executor checks for completions; a task does so only to
//! cancel a read from a socket.

use std::cell::{Cell, RefCell};
use std::ffi::CString;
use std::io;
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use io_uring::{opcode, squeue, types};

use super::deferred::Deferred;
use super::disk_threads::Descriptor;
use super::interest::Interest;
use super::operations::{finish, outcome, FileHold, Op, Ops, Received};
use super::queues::{Queues, Size};
use super::wakeup::Wakeup;
use super::IoBackend;
use crate::epoll::Epoll;
use crate::linux::{clock, Completion};
use crate::local::oneshot::{oneshot, Receiver};
use crate::task::Remote;
use crate::Buf;

/// How often a task that has cancelled a read checks for its end, if nothing else completes.
const CANCEL_LOOK: Duration = Duration::from_millis(1);
/// The longest sleep that begins with sends. Their completions do not end it, so the shard may
/// learn only after this time that a socket was full.
const SEND_LOOK: Duration = Duration::from_millis(20);
/// Marks the removal of the poll that has the rest of the number.
const REMOVAL: u64 = 1 << 63;
/// Marks a wake-up that has failed. The rest of the number is a place in [`Reactor::wakeups`].
const FAILED_WAKE: u64 = 1 << 62;
/// The number of completions that no operation waits for.
const UNTRACKED: u64 = 1 << 61;

/// How operations reach the kernel.
enum Way {
    Uring(Queues),
    Epoll(Epoll),
}

pub(crate) struct Reactor {
    way: Way,
    ops: RefCell<Ops>,
    /// The number of operations on files that are not complete.
    busy: Cell<u64>,
    /// The disk of the shard's WAL, once it has one.
    pub(super) wal_device: Cell<Option<u64>>,
    pub(super) has_unsubmitted_commit: Cell<bool>,
    pub(super) pending_io: crate::PendingIo,
    /// All shards that this reactor has woken so far.
    wakeups: RefCell<Vec<(Arc<Wakeup>, Arc<Remote>)>>,
    /// Indexes into `wakeups`.
    unsubmitted_wakes: RefCell<Vec<usize>>,
    unsubmitted_sends: RefCell<Vec<Rc<Deferred>>>,
    /// The number of sends that are not complete. It is zero whenever a task runs.
    sending: Cell<usize>,
    /// When the oldest wake-up or send that is not submitted yet was asked for, in ticks.
    urgent_since: Cell<Option<u64>>,
    /// Kept to reuse its memory.
    completions: RefCell<Vec<Completion>>,
}

impl Reactor {
    /// Creates a reactor for this thread. The wakeup ends its sleep from any thread.
    pub(super) fn new(backend: IoBackend, size: Size) -> io::Result<(Rc<Reactor>, Arc<Wakeup>)> {
        let (way, wakeup) = match backend {
            IoBackend::IoUring => {
                let queues = Queues::new(size)?;
                let wakeup = Arc::new(Wakeup::new(queues.fd)?);
                (Way::Uring(queues), wakeup)
            }
            IoBackend::Epoll => {
                let wakeup = Arc::new(Wakeup::new(-1)?);
                let notifier = Arc::clone(&wakeup);
                (Way::Epoll(Epoll::new(Arc::new(move || notifier.write_event()))?), wakeup)
            }
        };
        let reactor = Rc::new(Reactor {
            way,
            ops: RefCell::default(),
            busy: Cell::new(0),
            wal_device: Cell::new(None),
            has_unsubmitted_commit: Cell::new(false),
            pending_io: crate::PendingIo::default(),
            wakeups: RefCell::default(),
            unsubmitted_wakes: RefCell::default(),
            unsubmitted_sends: RefCell::default(),
            sending: Cell::new(0),
            urgent_since: Cell::new(None),
            completions: RefCell::default(),
        });
        // The event is never read. Each signal is a change, and a poll reports every change.
        let interest =
            Rc::new(Interest::bare(&reactor, Rc::new(Arc::clone(&wakeup)), libc::POLLIN));
        reactor.try_arm(&interest)?;
        Ok((reactor, wakeup))
    }

    pub(super) fn backend(&self) -> IoBackend {
        match self.way {
            Way::Uring(_) => IoBackend::IoUring,
            Way::Epoll(_) => IoBackend::Epoll,
        }
    }

    /// Whether operations on files are in flight.
    pub(super) fn is_busy(&self) -> bool {
        self.busy.get() > 0
    }

    // Operations.

    /// Opens a file; `flags` are those of `open(2)`.
    pub(super) fn open(
        &self,
        device: u64,
        path: CString,
        flags: i32,
    ) -> Receiver<io::Result<OwnedFd>> {
        let (sender, receiver) = oneshot();
        self.begin(Op::Open { device, path, flags: flags | libc::O_CLOEXEC, sender });
        receiver
    }

    /// Writes the whole buffer and returns it.
    pub(super) fn write(
        &self,
        file: Rc<Descriptor>,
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
        file: Rc<Descriptor>,
        buf: Buf,
        position: u64,
        most: usize,
    ) -> Receiver<io::Result<Buf>> {
        let (sender, receiver) = oneshot();
        let most = most.min(buf.capacity() - buf.len());
        self.begin(Op::Read { file, buf, position, most, sender });
        receiver
    }

    pub(super) fn sync(&self, file: Rc<Descriptor>) -> Receiver<io::Result<()>> {
        let (sender, receiver) = oneshot();
        self.begin(Op::Sync { file, sender });
        receiver
    }

    /// Whether [`Reactor::receive`] and [`Reactor::send_soon`] may be used.
    pub(super) fn can_receive_and_send(&self) -> bool {
        self.recent().is_some()
    }

    /// The queues, if they belong to Linux 6.1 or newer. Otherwise the kernel only reports readiness,
    /// and shards are woken by their eventfd.
    fn recent(&self) -> Option<&Queues> {
        match &self.way {
            Way::Uring(queues) if queues.is_recent => Some(queues),
            _ => None,
        }
    }

    /// Waits for bytes of an empty socket, and appends them to the buffer, up to its capacity. Also
    /// returns the number of the operation, for [`Reactor::cancel_receive`].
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
        let queues = self.recent()?;
        queues.push(opcode::AsyncCancel::new(key).build().user_data(UNTRACKED));
        while queues.is_open() {
            self.sleep(CANCEL_LOOK);
            if let Some(received) = result.try_recv() {
                return Some(received);
            }
        }
        None
    }

    /// Wakes another shard when new operations are submitted, if it still sleeps and has mail then.
    /// False if this kernel cannot.
    pub(super) fn send_wake(&self, wakeup: &Arc<Wakeup>, remote: &Arc<Remote>) -> bool {
        if self.recent().is_none() {
            return false;
        }
        let mut wakeups = self.wakeups.borrow_mut();
        let place =
            wakeups.iter().position(|(known, _)| Arc::ptr_eq(known, wakeup)).unwrap_or_else(|| {
                wakeups.push((Arc::clone(wakeup), Arc::clone(remote)));
                wakeups.len() - 1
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

    fn submit(&self, mut op: Op) -> u64 {
        match &self.way {
            Way::Uring(queues) => {
                let (key, entry) = self.register(op);
                queues.push(entry);
                key
            }
            Way::Epoll(epoll) => {
                let on_file = op.device().zip(op.file_call());
                let (device, call) = on_file.expect("sockets only report their readiness to epoll");
                let key = self.ops.borrow_mut().insert(op);
                // SAFETY: `ops` keeps the operation until its completion, and its path and buffer
                // are on the heap. A shard ends only when no call on a file is in flight.
                unsafe { epoll.files.start(key, device, call) };
                key
            }
        }
    }

    fn register(&self, mut op: Op) -> (u64, squeue::Entry) {
        // The entry's pointers stay valid when the operation moves, because paths and buffers are
        // on the heap.
        let mut entry = op.entry();
        // The kernel begins a read or write on the calling thread, and ext4 may wait there for its
        // journal, to update the file's times. So those of other disks begin on a kernel worker. The
        // WAL's disk is spared that thread switch until it is slow: a blocked shard would seem dead.
        let may_block = |(device, wal)| device != wal || self.pending_io.has_queued();
        if op.device().zip(self.wal_device.get()).is_some_and(may_block) {
            entry = entry.flags(squeue::Flags::ASYNC);
        }
        let key = self.ops.borrow_mut().insert(op);
        (key, entry.user_data(key))
    }

    // The executor's side.

    /// Submits new operations and handles completions, without waiting.
    pub(super) fn turn(&self) {
        self.exchange(None);
    }

    /// When the oldest wake-up or send that is not submitted yet was asked for, in ticks.
    pub(super) fn urgent_since(&self) -> Option<u64> {
        self.urgent_since.get()
    }

    /// For a shard that ends: its last wake-ups may not be submitted, and it would not see them fail.
    pub(super) fn repeat_wakes(&self) {
        self.wakeups.borrow().iter().for_each(|(wakeup, _)| wakeup.write_event());
    }

    /// Whether completions are known to be there, without a system call.
    pub(super) fn has_completions(&self) -> bool {
        match &self.way {
            Way::Uring(queues) => queues.has_completions(),
            Way::Epoll(epoll) => epoll.files.has_completions(),
        }
    }

    /// Submits new operations and sleeps until one completes, but no longer than `wait`. Sends do
    /// not end the sleep, but limit it to [`SEND_LOOK`].
    pub(super) fn sleep(&self, wait: Duration) {
        self.exchange(Some(wait));
    }

    /// Closes the reactor. No operation on a file may be in flight. Sockets that were kept open for
    /// their polls are closed.
    pub(super) fn close(&self) {
        if let Way::Uring(queues) = &self.way {
            queues.close();
        }
        drop(self.unsubmitted_sends.take());
        let ops = std::mem::take(&mut *self.ops.borrow_mut());
        for op in ops.into_all() {
            // Its future was leaked instead of dropped, so the kernel may still write to the buffer.
            if let Op::Receive { buffer, .. } = op {
                std::mem::forget(buffer);
            }
        }
    }

    /// Submits all that is queued, and handles completions. With `wait`, it first waits for one.
    fn exchange(&self, wait: Option<Duration>) {
        match &self.way {
            Way::Uring(queues) => self.exchange_with(queues, wait),
            Way::Epoll(epoll) => self.process(|taken| {
                wait.map_or(Ok(()), |wait| epoll.wait(wait))?;
                epoll.collect(taken)
            }),
        }
    }

    fn exchange_with(&self, queues: &Queues, mut wait: Option<Duration>) {
        self.urgent_since.set(None);
        self.has_unsubmitted_commit.set(false);
        // These go first, because the kernel takes about 20 us to submit a write to a file.
        self.queue_wakes(queues);
        self.queue_sends(queues);
        // SAFETY: paths, buffers and descriptors of an entry are kept by `ops` until its completion.
        while unsafe { queues.fill() } {
            self.enter_and_process(queues, None);
            // These completions may have woken tasks.
            wait = None;
        }
        self.enter_and_process(queues, wait);
        // A send completes at once, unless the kernel was short of memory and did not take its entry.
        while self.sending.get() > 0 {
            self.enter_and_process(queues, None);
        }
    }

    fn enter_and_process(&self, queues: &Queues, wait: Option<Duration>) {
        let sends = self.sending.get();
        let wait = wait.map(|wait| (sends + 1, if sends > 0 { wait.min(SEND_LOOK) } else { wait }));
        self.process(|taken| queues.enter(wait).map(|()| queues.collect(taken)));
    }

    fn queue_wakes(&self, queues: &Queues) {
        for place in self.unsubmitted_wakes.borrow_mut().drain(..) {
            let (wakeup, remote) = &self.wakeups.borrow()[place];
            if remote.sleeps_on_mail() {
                let message =
                    opcode::MsgRingData::new(types::Fd(wakeup.ring_fd), 0, UNTRACKED, None);
                let message = message.build().flags(squeue::Flags::SKIP_SUCCESS);
                queues.push_first(message.user_data(FAILED_WAKE | place as u64));
            }
        }
    }

    fn queue_sends(&self, queues: &Queues) {
        for deferred in self.unsubmitted_sends.borrow_mut().drain(..).rev() {
            if deferred.leave_queue() {
                self.sending.update(|count| count + 1);
                let (_, entry) = self.register(Op::Send(deferred));
                queues.push_first(entry);
            }
        }
    }

    /// Handles the completions that `collect` appends, when the queues are no longer borrowed.
    fn process(&self, collect: impl FnOnce(&mut Vec<Completion>) -> io::Result<()>) {
        let mut taken = std::mem::take(&mut *self.completions.borrow_mut());
        taken.clear();
        collect(&mut taken).unwrap_or_else(|error| fail(&error));
        for &(key, result, more) in &taken {
            let number = key & !(REMOVAL | FAILED_WAKE | UNTRACKED);
            match key - number {
                0 => self.complete(key, result, more),
                // The kernel was about to report an event, so the poll goes on.
                REMOVAL if result == -libc::EALREADY => self.disarm_again(number),
                FAILED_WAKE => self.wakeups.borrow()[number as usize].0.write_event(),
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
        if let Err(error) = self.try_arm(interest) {
            interest.changed(-error.raw_os_error().unwrap_or(libc::EIO));
        }
    }

    /// Only epoll can fail here. io_uring reports a failure as the poll's completion.
    fn try_arm(&self, interest: &Rc<Interest>) -> io::Result<()> {
        let poll = Op::Poll(Rc::clone(interest));
        let key = match &self.way {
            Way::Uring(_) => self.submit(poll),
            Way::Epoll(epoll) => {
                let key = self.ops.borrow_mut().insert(poll);
                let watched = epoll.sockets.watch(interest.fd.as_raw_fd(), interest.mask, key);
                watched.inspect_err(|_| drop(self.ops.borrow_mut().take(key)))?;
                key
            }
        };
        interest.armed.set(Some(key));
        Ok(())
    }

    pub(super) fn disarm(&self, key: u64) {
        match &self.way {
            Way::Uring(queues) => {
                queues.push(opcode::PollRemove::new(key).build().user_data(key | REMOVAL));
            }
            Way::Epoll(epoll) => {
                let poll = self.ops.borrow_mut().take(key);
                if let Some(Op::Poll(interest)) = poll {
                    epoll.sockets.unwatch(interest.fd.as_raw_fd(), key);
                    interest.armed.set(None);
                }
            }
        }
    }

    /// The same, unless the poll has ended since and another operation has its number.
    fn disarm_again(&self, key: u64) {
        let ops = self.ops.borrow();
        if matches!(ops.get(key), Some(Op::Poll(interest)) if interest.dropped.get()) {
            self.disarm(key);
        }
    }
}

/// Without its reactor, a shard cannot know what is durable, so the process stops.
fn fail(error: &io::Error) -> ! {
    panic!("the shard cannot wait for the kernel: {error}");
}
