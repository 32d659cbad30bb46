//! Takes the output of raft-rs: what must be written, sent and applied.
//!
//! It is read in place. A `Ready` would copy every entry twice, into lists of its own. raft-rs still
//! decides everything. The driver reports durable writes through the calls that a `Ready` would make.
//! So `RawNode::ready` and its relatives must never be called: they would return the committed entries
//! again. On the group's shard.

use std::ops::RangeInclusive;

use bytes::Bytes;
use raft_rs::eraftpb::EntryType;
use raft_rs::StateRole;
use wal::{HardState, Index, RecordRef, ReplicaId, Term};

use super::records::RecordNumber;
use super::{Group, Iteration, Pending, Recent};
use crate::driver::effects::Call;
use crate::driver::journal::JournalError;
use crate::driver::log::Slices;
use crate::entry::{self, Descriptor, EntryKind};

/// A write that the driver reports to raft-rs once `record` is durable.
pub(super) struct InFlight {
    record: RecordNumber,
    written: Written,
}

enum Written {
    /// A term or a vote, for which only messages wait.
    Vote,
    Snapshot {
        index: u64,
    },
    Entries {
        last: u64,
        term: u64,
    },
}

impl Group {
    /// Sending or applying can lead to further output.
    pub(super) fn drain(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        while self.has_output() {
            self.handle_output(iteration)?;
        }
        Ok(())
    }

    fn has_output(&self) -> bool {
        let raft = &self.raw.raft;
        !raft.msgs.is_empty()
            || !raft.raft_log.unstable.entries.is_empty()
            || !self.to_deliver().is_empty()
            || (raft.term, raft.vote) != (self.written.term.0, self.written.vote.0)
            || !raft.read_states.is_empty()
            || self.raw.snap().is_some()
    }

    /// The entries that are committed and durable here, and that the machine lacks. The checkpoint
    /// is ahead of the machine while a snapshot is written.
    pub(super) fn to_deliver(&self) -> RangeInclusive<u64> {
        let log = &self.raw.raft.raft_log;
        log.applied.max(self.log().checkpoint().0) + 1..=log.committed.min(log.persisted)
    }

    fn handle_output(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        let earlier = self.in_flight.len();
        self.write_vote(iteration)?;
        if let Some(snapshot) = self.raw.snap().cloned() {
            let (record, index) =
                (self.switch(&snapshot, iteration)?, snapshot.get_metadata().index);
            self.raw.raft.raft_log.stable_snap(index);
            self.in_flight.push(InFlight { record, written: Written::Snapshot { index } });
        }
        self.write_entries(iteration)?;
        if iteration.broken.empty_ready_reported_early && self.in_flight.len() == earlier {
            self.report_durable(self.records.last());
        }
        if !self.raw.raft.msgs.is_empty() {
            let record = self.in_flight.last().map(|newest| newest.record);
            self.send_messages(record.filter(|_| !iteration.broken.acknowledge_early), iteration);
        }
        let confirmed = std::mem::take(&mut self.raw.raft.read_states);
        self.reads_confirmed(confirmed);
        self.announce(iteration.effects);
        self.deliver(iteration)
    }

    /// Tells raft-rs of the writes up to this record. Returns whether there were any.
    pub(super) fn report_durable(&mut self, durable: RecordNumber) -> bool {
        let count = self.in_flight.partition_point(|it| it.record <= durable);
        let (mut snapshot, mut entry) = (None, None);
        for InFlight { written, .. } in self.in_flight.drain(..count) {
            match written {
                Written::Vote => {}
                Written::Snapshot { index } => (snapshot, entry) = (Some(index), None),
                Written::Entries { last, term } => entry = Some((last, term)),
            }
        }
        if let Some(index) = snapshot {
            self.raw.raft.on_persist_snap(index);
        }
        if let Some((last, term)) = entry {
            self.raw.raft.on_persist_entries(last, term);
        }
        count > 0
    }

    /// Writes term and vote if they changed, before entries of that term.
    fn write_vote(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        let raft = &self.raw.raft;
        let (term, vote) = (Term(raft.term), ReplicaId(raft.vote));
        if (term, vote) == (self.written.term, self.written.vote) {
            return Ok(());
        }
        // The commit index may include the new entries, which may be written to a later frame.
        let first = raft.raft_log.unstable.entries.first();
        let reach = first.map_or(self.log().last().0, |first| first.index - 1);
        let commit = Index(raft.raft_log.committed.min(reach)).max(self.written.commit);
        self.written = HardState { term, vote, commit };
        let record = RecordRef::HardState { owner: self.owner, state: self.written };
        let record = self.append(iteration, record)?;
        if !iteration.broken.skip_vote_sync {
            self.vote_record = Some(record);
            self.in_flight.push(InFlight { record, written: Written::Vote });
        }
        Ok(())
    }

    /// Writes the new entries, and then the commit index if it has changed. A changed commit index alone
    /// does not justify a frame. A replica without others needs no commit index: it finds its
    /// committed entries again when it is elected after a restart.
    fn write_entries(&mut self, iteration: &mut Iteration<'_>) -> Result<(), JournalError> {
        let entries = &self.raw.raft.raft_log.unstable.entries;
        let Some((last, term)) = entries.last().map(|it| (it.index, it.term)) else {
            return Ok(());
        };
        let (first, count) = (Index(entries[0].index), entries.len());
        if first <= self.log().last() {
            self.truncate(first, iteration)?;
        }
        for at in 0..count {
            self.write_entry(at, iteration)?;
        }
        assert_eq!(self.log().last().0, last, "the log has every entry that raft-rs drops");
        self.raw.raft.raft_log.stable_entries(last, term);
        if !self.is_alone() {
            self.write_commit(Index(last), iteration)?;
        }
        let (record, written) = (self.records.last(), Written::Entries { last, term });
        self.in_flight.push(InFlight { record, written });
        Ok(())
    }

    /// Removes the entries from `first` on from the log.
    pub(super) fn truncate(
        &mut self,
        first: Index,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let term = Term(self.raw.raft.term);
        let truncate = RecordRef::Truncate { owner: self.owner, from: first, term };
        let number = self.append(iteration, truncate)?;
        if let Some(staging) = &self.staging {
            staging.truncated(first);
            self.truncation = (!iteration.broken.reuse_place_early).then_some(number);
        }
        self.uncommitted_bytes -= self.raw.mut_store().truncate(first);
        self.persisted = self.persisted.min(first.previous());
        iteration.effects.calls.push((self.machine.clone(), Call::Truncated(first)));
        Ok(())
    }

    /// Writes the commit index if it has changed, limited to `reach`.
    fn write_commit(
        &mut self,
        reach: Index,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let commit = Index(self.raw.raft.raft_log.committed).min(reach);
        if commit > self.written.commit && !iteration.broken.skip_commit_index {
            self.written.commit = commit;
            self.queue_state(self.written, iteration)?;
        }
        Ok(())
    }

    fn write_entry(
        &mut self,
        at: usize,
        iteration: &mut Iteration<'_>,
    ) -> Result<(), JournalError> {
        let entry = &self.raw.raft.raft_log.unstable.entries[at];
        let (index, term) = (Index(entry.index), Term(entry.term));
        let (kind, mut descriptor, slices) = self.take_apart(at);
        let length_bytes: usize = slices.iter().map(Bytes::len).sum();
        assert_eq!(length_bytes, descriptor.length as usize, "payload of entry {index}");
        if kind == EntryKind::Membership {
            self.write_commit(index.previous(), iteration)?;
        }
        self.is_active |= kind != EntryKind::Empty;
        let staged = self.stage(index, kind, descriptor, &slices);
        if let Some(staging) =
            self.rationed().filter(|_| kind == EntryKind::Data && staged.is_none())
        {
            staging.note_logged(descriptor.length.into());
        }
        let leads = self.raw.raft.state == StateRole::Leader && term.0 == self.raw.raft.term;
        if leads && self.led.0 != term.0 {
            self.led = (term.0, index);
            if iteration.uses_term_nonces && kind == EntryKind::Empty {
                descriptor.crc = ((iteration.random)() as u32).max(1);
            }
            // It does not know yet which of its entries are committed.
            self.recent = Recent::since(index.0 - 1);
        }
        self.uncommitted_bytes += u64::from(descriptor.length);
        let pointer = staged.as_ref().map(|staged| (staged.pointer, staged.bytes.clone()));
        self.raw.mut_store().push(term, kind, descriptor, slices, pointer);
        self.queue_entry(index, staged, iteration)
    }

    /// The kind, descriptor and payload of one of the new entries.
    fn take_apart(&mut self, at: usize) -> (EntryKind, Descriptor, Slices) {
        let entry = &self.raw.raft.raft_log.unstable.entries[at];
        if entry.entry_type() != EntryType::EntryNormal {
            let length = entry.data.len() as u32;
            let slices = [entry.data.clone(), Bytes::new()];
            return (EntryKind::Membership, Descriptor { length, ..Descriptor::default() }, slices);
        }
        if entry.data.is_empty() {
            // A leader's first entry.
            return (EntryKind::Empty, Descriptor::default(), Slices::default());
        }
        let (kind, descriptor) = entry::decode(&entry.data)
            .expect("descriptors are our own or checked by the transport");
        let payload = self.take_pending(entry.index, entry.term);
        (kind, descriptor, payload.unwrap_or_default())
    }

    fn take_pending(&mut self, index: u64, term: u64) -> Option<Slices> {
        // raft-rs returns entries in the order in which it got them. Entries that it has replaced
        // meanwhile may still precede them here.
        let matches = |pending: &Pending| (pending.index, pending.term) == (index, term);
        let at = self.pending.iter().position(matches)?;
        self.pending.remove(at).map(|pending| pending.payload)
    }
}
