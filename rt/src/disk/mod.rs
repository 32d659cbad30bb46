//! The I/O scheduler: one queue for each disk, which all shards share.
//!
//! A caller states the [`Class`] of its work and its *debt*, and never sleeps. The debt is a number
//! from 0, for work that can wait, to 1, for work that clients are waiting for. `queue` turns it into a
//! share of the disk, `meter` measures the device, and `commits` decides when a frame may wait.
//! Commits take no lock. Nothing here waits for another disk.

mod commits;
mod frame_rate;
mod meter;
mod queue;

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;

use crate::shard::Backend;
use crate::{Buf, File, Instant, Mutation, Shard};
pub use commits::{Commit, Commits};
use frame_rate::FrameRate;
use meter::Meter;
use queue::Queue;

/// What an operation is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// Reads for consumers and followers.
    Read,
    /// Segment writes, and the WAL files that frames need next.
    Flush,
    /// Filling, compaction, the scrub, moves, further WAL files, and freeing large files.
    Maintenance,
    /// WAL frames and staged batches. They do not enter the queue; see [`Commits`].
    Commit,
}

impl Class {
    pub const ALL: [Class; 4] = [Class::Read, Class::Flush, Class::Maintenance, Class::Commit];
}

/// A class that enters the queue, and its debt.
///
/// Beside commits, work gets 1/32 of the time at a debt of 0, and twice as much with each 0.1. So
/// at 0.5 it has one short operation in flight all the time. Above that, its operations grow.
#[derive(Clone, Copy, Debug)]
pub struct Work {
    class: Class,
    debt: f64,
}

impl Work {
    pub const READ: Work = Work { class: Class::Read, debt: 0.0 };

    pub const fn flush(debt: f64) -> Work {
        Work { class: Class::Flush, debt: debt.clamp(0.0, 1.0) }
    }

    pub const fn maintenance(debt: f64) -> Work {
        Work { class: Class::Maintenance, debt: debt.clamp(0.0, 1.0) }
    }
}

/// What one class has done on a disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClassStats {
    pub bytes: u64,
    /// The time that its operations have waited for the scheduler.
    pub waited: Duration,
    /// The debt of its last operation, or 0 if that was long ago.
    pub debt: f64,
}

pub(crate) struct Device {
    /// The first file that was used on it.
    path: PathBuf,
    number: u64,
    pub(crate) meter: Meter,
    pub(crate) frame_rate: FrameRate,
    queue: Mutex<Queue>,
}

/// Disks by their device number.
pub(crate) type Devices = BTreeMap<u64, Arc<Device>>;

/// One shard's handle to the scheduler of a disk. Cheap to clone.
#[derive(Clone)]
pub struct Disk {
    shard: Shard,
    pub(crate) device: Arc<Device>,
}

/// A place in the queue, and then the permission for an operation. Dropping it ends either.
///
/// Do not wait for another turn, or for a lock whose holder may need one, while holding it.
pub struct Turn<'a> {
    disk: &'a Disk,
    class: Class,
    ticket: u64,
}

/// A commit in flight. However long it takes, other work yields to commits until this is dropped.
#[must_use]
pub struct Committing<'a>(&'a Disk);

impl Disk {
    /// The disk that holds this file.
    pub fn of(shard: &Shard, file: &File) -> Disk {
        let new = || {
            let (meter, frame_rate, queue) = Default::default();
            let (path, number) = (file.path().to_owned(), file.device());
            Arc::new(Device { path, number, meter, frame_rate, queue })
        };
        let shared = || Arc::clone(lock(&devices(shard)).entry(file.device()).or_insert_with(new));
        let device =
            Arc::clone(shard.0.devices.borrow_mut().entry(file.device()).or_insert_with(shared));
        Disk { shard: shard.clone(), device }
    }

    /// The disks that any shard has used.
    pub fn all(shard: &Shard) -> Vec<Disk> {
        let disk = |device: &Arc<Device>| Disk { shard: shard.clone(), device: Arc::clone(device) };
        lock(&devices(shard)).values().map(disk).collect()
    }

    /// How many bytes the next operation of this work should have: whole blocks, up to 1 MiB.
    pub fn step_bytes(&self, work: Work) -> usize {
        self.conditions(self.shard.now()).step_bytes(work) as usize
    }

    /// Waits until an operation of this size may begin. A sync or a truncation has no bytes.
    pub async fn turn(&self, work: Work, bytes: usize) -> Turn<'_> {
        let Disk { shard, device } = self;
        let starves =
            work.class == Class::Maintenance && shard.is_mutated(Mutation::StarveMaintenance);
        while starves && self.has_commits() {
            shard.sleep(Duration::from_millis(50)).await;
        }
        let ticket = lock(&device.queue).enter(shard.id(), work, bytes as u64, shard.now());
        let turn = Turn { disk: self, class: work.class, ticket };
        let mut is_new = true;
        let mut timer = None;
        std::future::poll_fn(|context| loop {
            let now = shard.now();
            let mut queue = lock(&device.queue);
            let wait =
                queue.admit(work.class, ticket, (now, self.conditions(now)), context.waker());
            // A new debt or a new head changes who is next.
            if std::mem::take(&mut is_new) || wait.is_none() {
                self.publish(queue, ticket, now);
            } else {
                drop(queue);
            }
            let Some(until) = wait else { return Poll::Ready(()) };
            std::task::ready!(Pin::new(timer.insert(shard.sleep_until(until))).poll(context));
        })
        .await;
        turn
    }

    /// As [`File::write_at`], in turn. The caller should size the buffer by [`Self::step_bytes`].
    pub async fn write(&self, work: Work, file: &File, buf: Buf, at: u64) -> io::Result<Buf> {
        let _turn = self.turn(work, buf.len()).await;
        let began = self.shard.now();
        let buf = file.write_at(buf, at).await?;
        self.device.meter.note_write(buf.len() as u64, self.shard.now() - began);
        Ok(buf)
    }

    /// As [`File::read_at`], in steps that take turns. `buf` must be empty, and its capacity must be
    /// that of the blocks with these bytes.
    pub async fn read(
        &self,
        work: Work,
        file: &File,
        buf: Buf,
        at: u64,
        length: usize,
    ) -> io::Result<Bytes> {
        let left = std::cell::Cell::new(buf.capacity());
        let next = async || {
            let bytes = self.step_bytes(work).min(left.get()).max(crate::BLOCK_BYTES);
            left.set(left.get().saturating_sub(bytes));
            (bytes, self.turn(work, bytes).await)
        };
        file.read_steps_into(buf, at, length, next).await
    }

    /// To be held while a frame or a staged batch is written and synced.
    pub fn begin_commit(&self) -> Committing<'_> {
        self.device.meter.begin_commit();
        if let Backend::Uring(host) = &self.shard.0.backend {
            host.hurry_commit();
        }
        Committing(self)
    }

    /// Reports a staged batch, for which a producer waits as for a frame.
    pub fn note_staged(&self, bytes: u64) {
        self.device.meter.note_staged(self.shard.now(), bytes);
    }

    /// Whether a commit is in flight on this disk, or was a moment ago.
    pub fn has_commits(&self) -> bool {
        self.conditions(self.shard.now()).has_commits
    }

    /// Whether writing each committed byte a second time would slow producers down.
    pub fn is_saturated(&self) -> bool {
        self.device.meter.is_saturated(self.shard.now())
    }

    /// The path of some file on this disk.
    pub fn path(&self) -> &std::path::Path {
        &self.device.path
    }

    pub fn stats(&self, class: Class) -> ClassStats {
        match class {
            Class::Commit => self.device.meter.commit_stats(self.shard.now()),
            queued => lock(&self.device.queue).stats(queued, self.shard.now()),
        }
    }

    fn conditions(&self, now: Instant) -> queue::Conditions {
        self.device.meter.conditions(now, self.device.frame_rate.is_limited(now))
    }

    /// The queue has changed: admits what may begin now, and tells the meter.
    fn publish(&self, mut queue: MutexGuard<'_, Queue>, own_ticket: u64, now: Instant) {
        let wakers = queue.dispatch((self.shard.id(), own_ticket), (now, self.conditions(now)));
        for class in queue::QUEUED {
            self.device.meter.note_use(class, queue.use_of(class));
        }
        drop(queue);
        wakers.into_iter().for_each(std::task::Waker::wake);
    }
}

impl Drop for Committing<'_> {
    fn drop(&mut self) {
        self.0.device.meter.end_commit(self.0.shard.now());
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let now = self.disk.shard.now();
        let mut queue = lock(&self.disk.device.queue);
        queue.leave(self.class, self.ticket, now);
        self.disk.publish(queue, self.ticket, now);
    }
}

fn devices(shard: &Shard) -> Arc<Mutex<Devices>> {
    shard.common(Arc::default)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
