//! Appends batches of another log to a partition, at the offsets that they had there. A restore and a link use it.
//!
//! Each step follows from the end of the log, so another leader continues where this one has stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use net::batch::Batch;
use net::builder::{BatchBuilder, Marker};
use net::rewrite::gap_batch;
use wal::{Index, Term};

use crate::partition::control::Control;
use crate::partition::producers::Expiry;
use crate::partition::remote_gap::remote_gap_batch;
use crate::partition::{AppendError, Outcome, Partition, PartitionRef};
use crate::shard::Broker;

/// While the log has no space.
const FULL_PAUSE: Duration = Duration::from_millis(5);

/// All steps fail with [`AppendError::NotLeader`] once the term or the import has ended.
///
/// The caller must have awaited [`Broker::await_committed_metadata`] in this term. Otherwise the import may have ended under
/// an earlier leader, and clients may have written since.
pub struct Import<'a> {
    pub broker: &'a Broker,
    pub partition: &'a PartitionRef,
    pub term: Term,
    /// Asked before each entry.
    pub goes_on: &'a dyn Fn(&Partition) -> bool,
    /// How long an entry waits for space in the log.
    pub timeout: Duration,
    /// From which offset on the batches of the other log are known to be validated.
    pub validated_from: Option<i64>,
    /// The records below this offset stay in the bucket. It is 0 if none do.
    pub remote_end: i64,
}

impl Import<'_> {
    pub fn log_end(&self) -> i64 {
        self.partition.borrow().log_end()
    }

    /// Appends a verified batch that begins at the end of the log, without the checks of its producer.
    pub async fn append(&self, batch: &Batch) -> Result<(), AppendError> {
        let append = |partition: &mut Partition| match partition.log_end() {
            _ if self.broker.directories().is_full() || partition.lacks_space() => {
                Err(AppendError::NoSpace)
            }
            end if end == batch.header.base_offset => {
                partition.verify_waited(batch)?;
                partition.append_restored(batch, self.validated_from).map(drop)
            }
            // Another import has come between.
            _ => Err(AppendError::NotLeader),
        };
        self.propose(append).await
    }

    /// Fills the offsets below this one with batches that have no records.
    pub async fn skip_to(&self, offset: i64) -> Result<(), AppendError> {
        while self.log_end() < offset {
            let next = self.log_end();
            let end = offset.min(next.saturating_add(i32::MAX.into()));
            let gap = match next < self.remote_end {
                true => remote_gap_batch(next..end.min(self.remote_end)),
                false => gap_batch(next..end, 0),
            };
            self.append(&gap).await?;
        }
        Ok(())
    }

    /// Appends markers for the transactions that are open, as far as there are offsets below `limit`.
    pub async fn abort_open(&self, limit: i64) -> Result<(), AppendError> {
        self.abort_open_except(&BTreeSet::new(), limit).await
    }

    /// The same, but the transactions of the producer ids in `spared` stay open.
    pub(crate) async fn abort_open_except(
        &self,
        spared: &BTreeSet<i64>,
        limit: i64,
    ) -> Result<(), AppendError> {
        self.committed().await?;
        let mut open = Vec::from_iter(self.partition.borrow().producers().active());
        open.retain(|it| it.txn_start_offset >= 0 && !spared.contains(&it.producer_id));
        for producer in open {
            if self.log_end() < limit {
                self.end_transaction(producer.producer_id, producer.epoch, Marker::Abort).await?;
            }
        }
        Ok(())
    }

    /// Appends a marker at an offset for which the other log has no record.
    pub async fn end_transaction(
        &self,
        id: i64,
        epoch: i16,
        marker: Marker,
    ) -> Result<(), AppendError> {
        let marker = BatchBuilder::marker(marker, id, epoch, 0, self.broker.shard().wall_ms());
        let mut marker = marker.expect("a marker has one short record");
        marker.header.place(self.log_end(), 0);
        self.append(&marker).await
    }

    /// Forgets the producers up to the first one with an open transaction. One that still runs may have other
    /// sequences and epochs by now.
    pub async fn forget_producers(&self) -> Result<(), AppendError> {
        if self.partition.borrow().producers().is_empty() {
            return Ok(());
        }
        let expiry = Expiry { leader_ms: self.broker.shard().wall_ms(), up_to: Index(u64::MAX) };
        self.control(Control::Expiry(expiry)).await
    }

    /// A full disk does not prevent it, since a new log start frees space.
    pub async fn control(&self, control: Control) -> Result<(), AppendError> {
        self.propose(|partition| partition.propose_control(control).map(drop)).await
    }

    /// Waits until all that the log has now is committed.
    pub async fn committed(&self) -> Result<(), AppendError> {
        let appended = self.partition.borrow_mut().wait_for_appended();
        let is_done = appended.await == Outcome::Done;
        let leads = self.partition.borrow().check_open() == Ok(self.term);
        (is_done && leads).then_some(()).ok_or(AppendError::NotLeader)
    }

    async fn propose(
        &self,
        propose: impl Fn(&mut Partition) -> Result<(), AppendError>,
    ) -> Result<(), AppendError> {
        let mut waited = Duration::ZERO;
        loop {
            let outcome = match &mut *self.partition.borrow_mut() {
                it if it.check_open() == Ok(self.term) && (self.goes_on)(it) => propose(it),
                _ => Err(AppendError::NotLeader),
            };
            match outcome {
                Err(AppendError::Full(_)) if waited < self.timeout => waited += FULL_PAUSE,
                outcome => return outcome,
            }
            self.broker.shard().sleep(FULL_PAUSE).await;
        }
    }
}
