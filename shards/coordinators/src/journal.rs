//! How a coordinator writes to its partition of an internal topic, and reads it back.
//!
//! A coordinator changes its state first and then gives the records to its `Journal`. So no response
//! may be sent before all earlier records are committed, and if an append fails, the state is
//! dropped. Records that arrive while a batch is under way form the next one. The records of one
//! event stay in one batch if they fit. On the partition's shard.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use net::batch::{Batch, Batches};
use net::builder::{BatchBuilder, Marker};
use net::records::DecompressedRecords;
use net::LocalFuture;
use rt::{Notify, Shard};
use thiserror::Error;

/// The size at which a batch is written, and how much is read before other tasks run.
const BATCH_BYTES: usize = 256 << 10;
/// The maximum size of a batch with one record, without the record's key and value.
pub(crate) const BATCH_OVERHEAD_BYTES: usize = 128;
/// Requests that would add records are refused while more than this wait for the log.
const QUEUE_RECORDS_MAX: usize = 65_536;
/// The pause before another attempt to append to a busy log.
pub(crate) const BUSY_RETRY: Duration = Duration::from_millis(100);
/// The maximum decompressed size of a batch. This broker does not compress its own batches.
const DECOMPRESSED_MAX_BYTES: usize = 64 << 20;

/// A key, and its value or a tombstone.
pub type RawRecord = (Bytes, Option<Bytes>);
/// Resolves when a batch is committed.
pub type Committing = LocalFuture<Result<(), AppendError>>;

/// One partition of an internal topic, as its coordinator needs it.
pub trait CoordinatorLog {
    /// Resolves when this shard knows every topic that a record of the log names, or knows
    /// that it was deleted. Another node may have committed it with newer metadata.
    fn topics_are_known(&self) -> LocalFuture<()> {
        Box::pin(std::future::ready(()))
    }

    /// Appends a batch after all earlier ones. The log sets base offset and leader epoch.
    fn append(&self, batch: Batch) -> Result<Committing, AppendError>;

    /// Reads committed batches from the one that contains `offset`: about `max_bytes`, but at least
    /// one batch; nothing if there are no more. One `Bytes` may contain several batches.
    ///
    /// It first waits for the batches that are appended and not committed. They may be those of the
    /// coordinator that the reader replaces, and nothing else would tell the reader of them.
    fn read(&self, offset: i64, max_bytes: usize) -> LocalFuture<Result<Vec<Bytes>, String>>;

    /// Whether this replica still leads. If so, everything that any leader has committed before this call
    /// was given to it: a leader that was paused or isolated may have been replaced without knowing it.
    fn is_leader(&self) -> LocalFuture<bool>;

    /// How the transaction has ended that has this producer's batch at this offset; None if it is open.
    /// The partition knows that even if a repair has lost the marker.
    fn outcome(&self, _producer_id: i64, _offset: i64) -> Option<Marker> {
        None
    }

    /// The first offset that is not deleted.
    fn log_start(&self) -> i64;

    /// Whether the log seems to accept records now. Records that no client waits for are written
    /// only then, because in the queue they would delay all responses.
    fn has_space(&self) -> bool;

    /// Whether offsets may be deleted for their age: this node's clock agrees with those of others.
    fn trusts_clock(&self) -> bool {
        true
    }

    /// The longest batch that the log can store.
    fn batch_max_bytes(&self) -> usize;

    /// The longest batch that the operator allows: `max.message.bytes`.
    fn message_max_bytes(&self) -> usize;
}

/// Why an append failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    /// Nothing was appended, because there is no space on disk or in memory. It may be tried again.
    #[error("the log accepts no records at the moment: {0}")]
    Busy(String),
    /// Nothing was appended, and this batch will never be accepted.
    #[error("the log refuses the batch: {0}")]
    Refused(String),
    /// The batch is transactional, and a marker has replaced the epoch of its producer.
    #[error("the producer is fenced")]
    Fenced,
    /// The batch is transactional, and its transaction has ended.
    #[error("the partition is not part of the producer's transaction")]
    NotInTransaction,
    /// This replica is not the leader any more, or does not know whether the batch was appended.
    #[error("this node is not the partition's leader any more: {0}")]
    Lost(String),
}

pub(crate) struct Journal {
    shard: Shard,
    log: Rc<dyn CoordinatorLog>,
    queue: RefCell<Queue>,
    filled: Notify,
    ended: Cell<bool>,
}

/// `committed <= given`; both count records.
#[derive(Default)]
struct Queue {
    /// Records that are not appended yet, each with the size of its event if it is the first of it.
    records: VecDeque<(RawRecord, usize)>,
    /// Batches that are appended, with their numbers of records.
    appended: VecDeque<(Committing, u64)>,
    given: u64,
    committed: u64,
    /// What to do when `committed` reaches a number; ascending.
    actions: VecDeque<(u64, Box<dyn FnOnce()>)>,
}

impl Journal {
    pub(crate) fn new(shard: &Shard, log: Rc<dyn CoordinatorLog>) -> Journal {
        Journal {
            shard: shard.clone(),
            log,
            queue: RefCell::default(),
            filled: Notify::new(),
            ended: Cell::new(false),
        }
    }

    pub(crate) fn log(&self) -> &dyn CoordinatorLog {
        &*self.log
    }

    /// The longest batch that both the log and the operator allow.
    pub(crate) fn batch_max_bytes(&self) -> usize {
        self.log.batch_max_bytes().min(self.log.message_max_bytes())
    }

    /// Whether too many records wait for the log.
    pub(crate) fn is_behind(&self) -> bool {
        self.queue.borrow().records.len() > QUEUE_RECORDS_MAX
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.ended.get()
    }

    /// Nothing more is written, and the actions that wait are dropped.
    pub(crate) fn end(&self) {
        self.ended.set(true);
        self.queue.take();
        self.filled.notify_one();
    }

    /// Queues the records of one event.
    pub(crate) fn push(&self, records: Vec<RawRecord>) {
        if records.is_empty() || self.has_ended() {
            return;
        }
        let (mut queue, mut bytes) = (self.queue.borrow_mut(), records.iter().map(max_bytes).sum());
        queue.given += records.len() as u64;
        queue
            .records
            .extend(records.into_iter().map(|record| (record, std::mem::take(&mut bytes))));
        self.filled.notify_one();
    }

    /// Appends all queued records now, so that the caller can append a batch of its own after them.
    pub(crate) fn flush(&self) -> Result<(), AppendError> {
        if self.has_ended() {
            return Err(AppendError::Lost("its coordinator has ended".to_owned()));
        }
        let mut queue = self.queue.borrow_mut();
        while let Some(batch) = self.next_batch(&queue) {
            let count = batch.header.record_count as usize;
            queue.appended.push_back((self.log.append(batch)?, count as u64));
            queue.records.drain(..count);
        }
        Ok(())
    }

    /// The caller has appended a batch, directly after [`Journal::flush`].
    pub(crate) fn appended(&self, committing: Committing) {
        let mut queue = self.queue.borrow_mut();
        assert!(queue.records.is_empty(), "the log has the order of the events");
        queue.given += 1;
        queue.appended.push_back((committing, 1));
        self.filled.notify_one();
    }

    /// Runs `action` when all records so far are committed, or drops it if that never happens.
    pub(crate) fn then(&self, action: impl FnOnce() + 'static) {
        let (given, committed) = {
            let queue = self.queue.borrow();
            (queue.given, queue.committed)
        };
        if committed < given {
            self.queue.borrow_mut().actions.push_back((given, Box::new(action)));
        } else if !self.has_ended() {
            action();
        }
    }

    /// Waits until all records so far are committed; false if that is not known to happen.
    pub(crate) async fn committed(&self) -> bool {
        let (sender, receiver) = rt::oneshot();
        self.then(|| sender.send(()).unwrap_or_default());
        receiver.await.is_ok()
    }

    /// Writes the queue to the log, until that fails for good or the journal ends.
    pub(crate) async fn write(&self) -> AppendError {
        loop {
            let appended = self.queue.borrow_mut().appended.pop_front();
            let outcome = match appended {
                Some((committing, count)) => committing.await.map(|()| self.release(count)),
                None => self.flush(),
            };
            let is_idle = {
                let queue = self.queue.borrow();
                queue.committed == queue.given
            };
            match outcome {
                Ok(()) if is_idle => self.filled.notified().await,
                Ok(()) => {}
                Err(AppendError::Busy(why)) => {
                    tracing::warn!("records of a coordinator wait for the log: {why}");
                    self.shard.sleep(BUSY_RETRY).await;
                }
                Err(error) => return error,
            }
        }
    }

    fn release(&self, count: u64) {
        let due: Vec<_> = {
            let mut queue = self.queue.borrow_mut();
            queue.committed = queue.given.min(queue.committed + count);
            let due = queue.actions.partition_point(|(at, _)| *at <= queue.committed);
            queue.actions.drain(..due).collect()
        };
        due.into_iter().for_each(|(_, action)| action());
    }

    fn next_batch(&self, queue: &Queue) -> Option<Batch> {
        let (wall_ms, limit) = (self.shard.wall_ms(), self.log.batch_max_bytes());
        let mut builder = BatchBuilder::new();
        for (record, event_bytes) in &queue.records {
            let is_full = match event_bytes {
                0 => builder.size_bytes() + max_bytes(record) > limit,
                _ => builder.size_bytes() + event_bytes > limit.min(BATCH_BYTES),
            };
            if is_full && builder.record_count() > 0 {
                break;
            }
            builder.push(wall_ms, Some(&record.0), record.1.as_deref(), &[]);
        }
        builder.build().ok()
    }
}

/// The maximum size of a batch with this record.
pub(crate) fn max_bytes((key, value): &RawRecord) -> usize {
    key.len() + value.as_ref().map_or(0, Bytes::len) + BATCH_OVERHEAD_BYTES
}

/// Passes each committed record to `replay`, with its batch. An error means that the log could not be read.
pub(crate) async fn read_all(
    shard: &Shard,
    log: &dyn CoordinatorLog,
    mut replay: impl FnMut(&Batch, net::records::Record<'_>),
) -> Result<(), String> {
    let mut offset = log.log_start();
    loop {
        let (chunk, before) = (log.read(offset, BATCH_BYTES).await?, offset);
        for batch in chunk.into_iter().flat_map(Batches::new) {
            let batch = batch.map_err(|error| error.to_string())?;
            offset = offset.max(batch.header.next_offset());
            let unreadable = |error| format!("batch at {}: {error}", batch.header.base_offset);
            for record in
                &DecompressedRecords::new(&batch, DECOMPRESSED_MAX_BYTES).map_err(unreadable)?
            {
                replay(&batch, record.map_err(unreadable)?);
            }
        }
        if offset == before {
            return Ok(());
        }
        shard.yield_now().await;
    }
}
