//! The open transactions of a leader that their coordinators must vouch for.
//!
//! A recovery may lose a transaction's marker, or its coordinator's records. The producer's next marker
//! would then complete it. Every recovery skips [`coordinators::TERMS_SKIPPED`] terms, so each leader
//! finds the transactions that were open across one without any stored state. Their producers wait until
//! `shard/coordination/lost_markers.rs` has settled the doubt.

use std::collections::BTreeMap;

use coordinators::follows_recovery;
use coordinators::transactions::outcomes::LogPosition;
use coordinators::transactions::Producer;
use log::Offset;
use net::builder::Marker;
use wal::{Owner, ReplicaId};

use super::{Partition, PartitionRef};

/// The markers that a replica has had before a recovery gave it up, by their transactions' first offsets.
pub(super) type Learned = BTreeMap<i64, Marker>;

/// A transaction that may never get its own marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Doubt {
    pub producer: Producer,
    pub start: LogPosition,
    /// This log may have lost the marker. It takes no batch or marker of the producer meanwhile.
    pub may_lack_marker: bool,
}

impl Partition {
    /// Puts all open transactions in doubt. Those of a mirror or a restore have no coordinator here.
    pub(crate) fn doubt_open_transactions(&mut self) {
        if !self.is_leader() || self.is_imported || self.producers.open_offsets().is_empty() {
            return;
        }
        let open = self.producers.active().filter_map(|it| self.doubt_about(it.producer_id));
        for doubt in Vec::from_iter(open) {
            self.admissions.doubts.entry(doubt.producer.id).or_insert(doubt);
        }
    }

    /// Makes the producer wait until its open transaction is settled.
    pub(crate) fn note_missing_marker(&mut self, producer_id: i64) {
        if let Some(doubt) = self.doubt_about(producer_id) {
            self.admissions.doubts.insert(producer_id, Doubt { may_lack_marker: true, ..doubt });
        }
    }

    /// Empty unless this replica leads. A marker of the producer ends its doubt.
    pub(crate) fn doubts(&self) -> impl Iterator<Item = Doubt> + '_ {
        self.admissions.doubts.values().copied().filter(|_| self.is_leader() && !self.deleted)
    }

    pub(crate) fn has_doubt(&self, doubt: Doubt) -> bool {
        self.is_leader() && self.admissions.doubts.get(&doubt.producer.id) == Some(&doubt)
    }

    /// The coordinator will send the transaction's marker.
    pub(crate) fn dismiss(&mut self, doubt: Doubt) {
        self.admissions.doubts.remove(&doubt.producer.id);
    }

    pub(crate) fn learned_marker(&self, doubt: Doubt) -> Option<Marker> {
        self.learned.get(&doubt.start.offset).copied()
    }

    pub(crate) fn may_lack_marker_of(&self, producer_id: i64) -> bool {
        self.admissions.doubts.get(&producer_id).is_some_and(|doubt| doubt.may_lack_marker)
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
        })
    }
}

/// Asks a replica that has committed more than this one how the open transactions have ended. Their first
/// batches are committed here, so their offsets name the same transactions there.
pub(crate) async fn learn_outcomes(partition: &PartitionRef, replica: ReplicaId) {
    let (successors, owner, committed, open) = {
        let own = partition.borrow();
        let offsets = own.producers.open_offsets();
        let open = own.producers.active().filter(|it| offsets.contains(&it.txn_start_offset));
        let owner = Owner { replica, ..own.identity.owner };
        (own.successors.clone(), owner, own.producers.committed_index(), Vec::from_iter(open))
    };
    let Some(successors) = successors.filter(|_| !open.is_empty()) else { return };
    let Ok(other) = successors.fetch_producers(owner, committed).await else { return };
    let remembered = open.iter().filter(|it| it.txn_start_offset >= other.aborted_floor());
    let ended = remembered.filter_map(|it| {
        Some((it.txn_start_offset, other.outcome(it.producer_id, it.txn_start_offset)?))
    });
    partition.borrow_mut().learned = ended.collect();
}
