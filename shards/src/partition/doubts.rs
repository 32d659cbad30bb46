//! The open transactions of a leader that their coordinators must vouch for.
//!
//! A recovery may lose a transaction's marker, or its coordinator's records. The producer's next marker
//! would then complete it. Every recovery skips [`coordinators::TERMS_SKIPPED`] terms, so each leader
//! finds the transactions that were open across one without any stored state. Their producers wait until
//! `shard/coordination/lost_markers.rs` has settled the doubt.

use coordinators::follows_recovery;
use coordinators::transactions::outcomes::LogPosition;
use coordinators::transactions::Producer;
use log::{EpochStart, Offset};
use net::builder::Marker;
use wal::{Index, Owner, ReplicaId};

use super::producers::ProducerStates;
use super::{Partition, PartitionRef};

/// A transaction that may never get its own marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub producer: Producer,
    pub start: LogPosition,
    /// This log may have lost the marker. It takes no batch or marker of the producer meanwhile.
    pub may_lack_marker: bool,
    /// The marker that another replica had.
    pub learned: Option<Marker>,
}

/// Which batches another replica has committed.
pub(crate) struct CommittedLog {
    pub replica: ReplicaId,
    pub high_watermark: i64,
    pub epochs: Vec<EpochStart>,
}

/// A replica that a recovery gives up although it is ahead of this one.
pub(super) struct Donor {
    log: CommittedLog,
    /// They reflect at least that log.
    producers: ProducerStates,
}

impl Partition {
    /// Puts all open transactions in doubt. Those of a mirror or a restore have no coordinator here.
    pub(crate) fn doubt_open_transactions(&mut self) {
        if !self.is_leader() {
            return;
        }
        let donor = self.donor.take();
        if self.is_imported || self.producers.open_offsets().is_empty() {
            return;
        }
        let open = self.producers.active().filter_map(|it| self.doubt_about(it.producer_id));
        for doubt in Vec::from_iter(open) {
            let learned = donor.as_ref().and_then(|donor| donor.marker_of(doubt));
            self.transaction_state
                .doubts
                .entry(doubt.producer.id)
                .or_insert(Doubt { learned, ..doubt });
        }
    }

    /// Makes the producer wait until its open transaction is settled.
    pub(crate) fn note_missing_marker(&mut self, producer_id: i64) {
        if let Some(doubt) = self.doubt_about(producer_id) {
            self.transaction_state
                .doubts
                .insert(producer_id, Doubt { may_lack_marker: true, ..doubt });
        }
    }

    /// Empty unless this replica leads. A marker of the producer ends its doubt.
    pub(crate) fn doubts(&self) -> impl Iterator<Item = Doubt> + '_ {
        self.transaction_state
            .doubts
            .values()
            .copied()
            .filter(|_| self.is_leader() && !self.deleted)
    }

    pub(crate) fn has_doubt(&self, doubt: Doubt) -> bool {
        self.is_leader() && self.transaction_state.doubts.get(&doubt.producer.id) == Some(&doubt)
    }

    /// The coordinator will send the transaction's marker.
    pub(crate) fn dismiss(&mut self, doubt: Doubt) {
        self.transaction_state.doubts.remove(&doubt.producer.id);
    }

    pub(crate) fn may_lack_marker_of(&self, producer_id: i64) -> bool {
        self.transaction_state.doubts.get(&producer_id).is_some_and(|doubt| doubt.may_lack_marker)
    }

    /// The first batch of the producer's open transaction. Only a leader may ask.
    pub(crate) fn start_of_transaction(&self, producer_id: i64) -> Option<LogPosition> {
        let offset = self.producers.status(producer_id)?.open_since?;
        // The log knows the epochs of the committed batches that it still has.
        let kept = Offset(offset).max(self.log.log_start());
        let known = self.log.epoch_at(kept).filter(|_| kept < self.log.log_end());
        Some(LogPosition { leader_epoch: known.unwrap_or(self.leader_epoch()), offset })
    }

    fn doubt_about(&self, producer_id: i64) -> Option<Doubt> {
        let start = self.start_of_transaction(producer_id)?;
        let epoch = self.producers.status(producer_id)?.epoch;
        Some(Doubt {
            producer: Producer { id: producer_id, epoch },
            start,
            may_lack_marker: follows_recovery(start.leader_epoch, self.leader_epoch()),
            learned: None,
        })
    }
}

impl Donor {
    fn marker_of(&self, Doubt { producer, start, .. }: Doubt) -> Option<Marker> {
        // A leader epoch has one leader, so with an offset it names the same batch in every log.
        let epoch = self.log.epochs.iter().rfind(|it| it.start.0 <= start.offset)?.epoch;
        let known = self.producers.aborted_floor()..self.log.high_watermark;
        let has_start = epoch == start.leader_epoch && known.contains(&start.offset);
        self.producers.outcome(producer.id, start.offset).filter(|_| has_start)
    }
}

/// Fetches another replica's producer states, and keeps them until this one leads. Only then does it know which
/// transactions are open in its own log.
pub(crate) async fn learn_from(partition: &PartitionRef, log: CommittedLog) {
    let Some(successors) = partition.borrow().successors.clone() else { return };
    let owner = Owner { replica: log.replica, ..partition.borrow().identity.owner };
    if let Ok(producers) = successors.fetch_producers(owner, Index(0)).await {
        partition.borrow_mut().donor = Some(Box::new(Donor { log, producers }));
    }
}
