//! Handles the events of a partition's Raft group: leadership, durability, commits, truncation.
//!
//! The Raft driver calls these functions. They change state and wake waiting requests; they never
//! wait, propose, or call the driver.

use log::{CommittedBatch, LogEntry, Offset};
use raft::{Committed, EntryKind, Installed, Machine, Payload};
use rt::Mutation;
use wal::Index;

use super::append::producer_of;
use super::control::Control;
use super::failed_batches::Latecomers;
use super::log_archive::Successor;
use super::log_staging::staged_at;

use super::{Leadership, Partition, FIRST_INDEX};

/// An offset at which a control entry lets the partition or its log begin.
enum Start {
    Log(i64),
    Local(i64),
}

impl Machine for Partition {
    fn leadership(&mut self, change: raft::Leadership) {
        if self.failure.is_some() {
            return;
        }
        self.waiters.watchers.notify();
        let led = self.leads();
        let (term, had_term) = (change.term, self.term());
        self.in_sync = None;
        self.expect_readers(change.is_leader);
        (self.write_caching, self.overtaken.committed) = Default::default();
        if term != had_term {
            self.transaction_state = Default::default();
        }
        let is_successor = change.first_index.is_some_and(|first| first > FIRST_INDEX.next());
        self.latecomers = (is_successor && self.is_replicated()).then(Latecomers::default);
        self.leadership = match self.leadership {
            _ if change.is_leader => match change.first_index {
                Some(first_index) => Leadership::Elected { term, first_index },
                None => Leadership::Follower { term },
            },
            Leadership::Leader { .. } | Leadership::Isolated { .. }
                if change.leader.is_none() && term == had_term =>
            {
                Leadership::Isolated { term }
            }
            _ => Leadership::Follower { term },
        };
        if change.first_index.is_some_and(|first| first <= self.producers.committed_index()) {
            // Only a forced formation elects a replica that lacks committed entries. Its producers came
            // with a snapshot and reflect those entries, whose indexes are now used again.
            self.producers = self.producers.reset(self.committed_index, self.high_watermark());
            self.log.replace_producers();
            self.log.set_validated_from(None);
        }
        if led && !change.is_leader {
            // Waiting requests of an isolated leader are ended by whoever knows the other nodes.
            if !self.is_isolated() {
                self.waiters.leadership_lost();
            }
            self.note_election();
        }
        self.note_own_term();
    }

    fn truncated(&mut self, from: Index) {
        if self.groups.is_mutated(Mutation::SkipTruncation) {
            return;
        }
        // After a switch, the producers reflect committed entries that this replica still has to get.
        let undecided = self.producers.committed_index().next();
        self.producers.truncated(from.max(undecided));
        self.waiters.truncated(from);
        self.overtaken = Default::default();
        self.next_offset = self.log.log_end().0;
    }

    fn persisted(&mut self, index: Index) {
        self.waiters.persisted(index);
    }

    fn got_receipt(&mut self) {
        self.waiters.received(self.received());
        self.note_commits_elsewhere();
    }

    fn committed(&mut self, entries: &mut Vec<Committed>) {
        let Some(last) = entries.last().map(|entry| entry.index) else { return };
        if self.failure.is_some() {
            return;
        }
        assert!(last > self.committed_index, "the commit index never goes back");
        self.log.prefetch();
        let mut starts = Vec::new();
        for entry in &*entries {
            match self.account_for(entry) {
                Ok(start) => starts.extend(start),
                // Skipping the entry would make this replica differ from the others.
                Err(what) => return self.fail(format!("entry {} of its log: {what}", entry.index)),
            }
        }
        self.log.commit(entries.drain(..).map(log_entry));
        // After a restart, the records to which they refer may be among these entries.
        for start in starts {
            match start {
                Start::Log(offset) => self.log.set_log_start(Offset(offset)),
                Start::Local(offset) => self.log.set_local_log_start(Offset(offset)),
            }
            self.forget_aborted();
        }
        self.next_offset = self.next_offset.max(self.log.log_end().0);
        self.committed_index = last;
        self.producers.committed(last);
        self.note_open_transactions();
        self.count_producers();
        if let Some(successors) = &self.successors {
            successors.discard_up_to(last);
        }
        self.note_own_term();
        self.waiters.committed(last);
        self.waiters.data_up_to(self.high_watermark());
        self.waiters.stable_up_to(self.last_stable_offset());
    }

    fn installed(&mut self, installed: Installed) {
        if self.failure.is_some() {
            return;
        }
        let Installed { index, application, .. } = installed;
        let successors = self.successors.clone().expect("its archive has answered");
        let successor = successors.take(&application).expect("its archive has prepared it");
        let Successor { log, producers } = successor;
        std::mem::replace(&mut self.log, log).abandon();
        self.expect_readers(false);

        self.producers = producers;
        self.overtaken = Default::default();
        self.next_offset = self.log.log_end().0;
        self.committed_index = index;
        self.use_log(successors);
        self.waiters.watchers.notify();
    }
}

impl Partition {
    /// A follower counts as unread until a consumer fetches from it. A new coordinator reads its whole log.
    fn expect_readers(&self, is_leader: bool) {
        self.log.set_unread(!is_leader && self.is_replicated() && !self.identity.is_internal());
    }

    /// Updates the producer states from the entry. Batches that this replica did not append itself
    /// are included: those after a restart, and those of a follower. Returns the new start, if
    /// the entry sets one.
    fn account_for(&mut self, entry: &Committed) -> Result<Option<Start>, String> {
        match entry.kind {
            EntryKind::Data => self.account_for_batch(entry).map(|()| None),
            EntryKind::Control(_) => match Control::decode(prefix(&entry.payload)) {
                Ok(Control::LogStart(offset)) => Ok(Some(Start::Log(offset))),
                Ok(Control::LocalLogStart(offset)) => Ok(Some(Start::Local(offset))),
                // The expiry is applied in order, between the batches before and after it.
                Ok(Control::Expiry(expiry)) => {
                    self.producers.expired(entry.index, expiry);
                    Ok(None)
                }
                Ok(Control::ValidatedFrom(offset)) => {
                    self.producers.validated(entry.index, offset);
                    self.log.set_validated_from(self.producers.validated_from().map(Offset));
                    Ok(None)
                }
                Err(unknown) => Err(format!("{unknown}; a newer version of Chronik wrote it")),
            },
            _ => Ok(None),
        }
    }

    fn account_for_batch(&mut self, entry: &Committed) -> Result<(), String> {
        let header = net::batch::BatchHeader::parse(prefix(&entry.payload))
            .map_err(|error| format!("it holds no record batch: {error}"))?;
        // The log compares the header with the descriptor whenever it reads or flushes the batch.
        if let Some(info) = producer_of(&header, prefix(&entry.payload)) {
            let base_offset = entry.descriptor.base_offset;
            self.producers.appended_committed(
                &info,
                base_offset,
                entry.index,
                header.max_timestamp,
            );
        }
        Ok(())
    }

    /// A leader knows the high watermark once an entry of its own term is committed.
    fn note_own_term(&mut self) {
        if let Leadership::Elected { term, first_index } = self.leadership {
            let serves_early = self.groups.is_mutated(Mutation::ServeBeforeCommit);
            if first_index <= self.committed_index || serves_early {
                self.leadership = Leadership::Leader { term };
                self.leads_since = self.groups.shard().now();
                self.doubt_open_transactions();
                self.waiters.leads();
                self.note_election();
            }
        }
    }

    pub(super) fn note_election(&self) {
        if let Some(elections) = &self.elections {
            elections.note(self.identity.owner.group);
        }
    }
}

/// The first bytes of a payload, enough for a batch header or a control entry.
fn prefix(payload: &Payload) -> &[u8] {
    match payload {
        Payload::Bytes(bytes) => bytes,
        Payload::Wal { prefix } => prefix,
    }
}

/// A committed entry in the form of the partition's log.
fn log_entry(entry: Committed) -> LogEntry {
    let Committed { index, term, kind, descriptor, payload, pointer, location } = entry;
    if kind != EntryKind::Data {
        // Whole, also after a restart: the payload of a control entry has a known length, and
        // that of a membership change is bounded where it is proposed.
        let body = raft::body_of(kind, &descriptor, prefix(&payload));
        return LogEntry::Bare { index, term, body };
    }
    let payload = match payload {
        Payload::Bytes(bytes) => log::Payload::Memory { bytes, location: Some(location) },
        Payload::Wal { .. } => log::Payload::Wal(location),
    };
    LogEntry::Batch(CommittedBatch {
        index,
        term,
        base_offset: Offset(descriptor.base_offset),
        records: descriptor.records,
        length: descriptor.length,
        max_timestamp: descriptor.max_timestamp,
        crc: descriptor.crc,
        payload,
        staged: pointer.as_ref().map(staged_at),
    })
}
