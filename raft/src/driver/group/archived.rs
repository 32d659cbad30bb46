//! Reads entries from a group's archive for the followers that lack them.
//!
//! raft-rs asks for such entries while it handles a follower's response. After the iteration, the driver
//! lets the archive read as many entries as fit into one message, and then raft-rs creates the
//! message. If a read fails, raft-rs asks again after the follower's next heartbeat response. If
//! retention has deleted the entries meanwhile, the follower is offered a snapshot.
//!
//! A group may have had more terms than its checkpoint names. After a restart, the entries of older
//! terms can be sent as soon as the archive has read their terms, which it does when a follower lacks
//! such entries.

use std::collections::BTreeMap;

use raft_rs::{GetEntriesContext, Progress};
use wal::{Index, Owner, ReplicaId, Term};

use super::{Group, Iteration};
use crate::driver::effects::{Effects, TermsFetch};
use crate::entry::MEMBERSHIP_MAX_BYTES;
use crate::{ArchiveRef, ArchivedEntry, EntriesRead, EntryKind, Wanted};

/// The maximum number of requests that wait for the same read. Followers whose request is dropped
/// cause a new one later.
const WAITING_MAX: usize = 64;
/// Of so many failed reads, one makes another replica lead. If none can read the entries, the group
/// must not change its leader all the time.
const FAILED_PER_LEADER: u32 = 64;

/// Entries of the archive that a follower lacks.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WantedEntries {
    pub owner: Owner,
    pub from: Index,
    /// How many more entries follow.
    pub lacking: u64,
}

#[derive(Default)]
pub(super) struct Fetches {
    /// Reads that are queued or in progress, by first index, with the contexts that raft-rs needs
    /// when the entries are here.
    under_way: BTreeMap<Index, Vec<GetEntriesContext>>,
    /// Payload bytes of completed reads whose entries some follower may not have yet, by last
    /// index.
    read: BTreeMap<Index, u64>,
    /// How many reads of entries have failed.
    failed: u32,
    /// The archive is reading terms.
    reads_terms: bool,
}

impl Fetches {
    /// Payload bytes of the entries after `after` up to `last`, as far as they were read from the
    /// archive.
    pub(crate) fn bytes_between(&self, after: Index, last: Index) -> u64 {
        if self.read.is_empty() || after >= last {
            return 0;
        }
        self.read.range(after.next()..=last).map(|(_, bytes)| bytes).sum()
    }

    /// Forgets reads up to `index`, because every follower has those entries.
    pub(crate) fn forget_read(&mut self, index: Index) {
        while self.read.first_key_value().is_some_and(|(last, _)| *last <= index) {
            self.read.pop_first();
        }
    }
}

impl Group {
    /// Sets where entries below the checkpoint can be read.
    pub(crate) fn set_archive(&mut self, archive: ArchiveRef) {
        self.raw.mut_store().set_archive(archive);
    }

    pub(crate) fn archive(&self) -> Option<&ArchiveRef> {
        self.log().archive()
    }

    /// Whether followers that were away are being sent entries from the archive.
    pub(crate) fn feeds_followers(&self) -> bool {
        self.load.archived_bytes > 0 || !self.fetches.under_way.is_empty()
    }

    /// Collects the requests of raft-rs for entries that are not in memory.
    pub(super) fn want_entries(&mut self, iteration: &mut Iteration<'_>) {
        let last = self.log().last();
        for (from, context) in self.raw.store().fetched().take_wanted() {
            let is_full = |id| {
                iteration.full_disks.is_some_and(|it| it.include(self.owner.group, ReplicaId(id)))
            };
            let asking = self.others().filter(|(_, other)| other.next_idx == from.0);
            // Such a follower would drop the entries. raft-rs asks again after each of its heartbeat responses.
            if asking.map(|(id, _)| is_full(id)).min() == Some(true) {
                continue;
            }
            let waiting = self.fetches.under_way.entry(from).or_default();
            if waiting.is_empty() {
                let lacking = last.0 - from.0;
                iteration.wanted.push(WantedEntries { owner: self.owner, from, lacking });
            }
            if waiting.len() < WAITING_MAX {
                waiting.push(context);
            }
        }
    }

    /// Starts reading entries from the archive.
    pub(crate) fn read_archived(&self, from: Index, max_bytes: u64) -> Option<EntriesRead> {
        let last = self.log().checkpoint();
        let wanted = Wanted { from, last, max_bytes: max_bytes.min(self.message_max_bytes) };
        Some(self.log().archive()?.read(wanted))
    }

    /// The archive has read the entries from `from` on, or has failed to.
    pub(crate) fn fetched(&mut self, from: Index, response: Result<Vec<ArchivedEntry>, String>) {
        let Some(waiting) = self.fetches.under_way.remove(&from) else { return };
        match response.and_then(|entries| self.checked(from, entries)) {
            Ok(entries) => {
                let bytes = entries.iter().map(|entry| entry.payload.len() as u64).sum();
                self.fetches.read.extend(entries.last().map(|last| (last.index, bytes)));
                self.raw.mut_store().fetched_mut().keep(entries);
            }
            // Retention was faster than the read: raft-rs offers a snapshot instead.
            Err(reason) if self.log().archive().is_none_or(|archive| from <= archive.start()) => {
                tracing::debug!(owner = %self.owner, %from, reason, "a follower lacks deleted entries");
            }
            Err(reason) => {
                tracing::warn!(owner = %self.owner, %from, reason, "cannot read entries");
                return self.let_another_read();
            }
        }
        for context in waiting {
            self.raw.on_entries_fetched(context);
        }
    }

    /// Entries that the archive should have cannot be read here, so a disk may have corrupted them.
    /// Another replica that has everything takes over, and sends them.
    fn let_another_read(&mut self) {
        let committed = self.raw.raft.raft_log.committed;
        let has_all = |other: &Progress| other.recent_active && other.matched >= committed;
        if !self.others().any(|(_, other)| has_all(other)) {
            return;
        }
        if self.fetches.failed.is_multiple_of(FAILED_PER_LEADER) {
            self.transfer_to_most_advanced();
        }
        self.fetches.failed = self.fetches.failed.wrapping_add(1);
    }

    /// Lets the archive read the terms that a follower needs.
    pub(super) fn want_terms(&mut self, effects: &mut Effects) {
        let is_wanted = self.log().take_wants_terms() && !self.fetches.reads_terms;
        if let Some(archive) = self.log().archive().filter(|_| is_wanted) {
            effects.terms.push(TermsFetch { owner: self.owner, terms: archive.terms() });
            self.fetches.reads_terms = true;
        }
    }

    /// The archive has read the terms of its entries, or has failed to.
    pub(crate) fn terms_read(&mut self, response: Result<Vec<(Term, Index)>, String>) {
        self.fetches.reads_terms = false;
        let completed =
            response.and_then(|terms| match self.raw.mut_store().complete_terms(terms) {
                true => Ok(()),
                false => Err("they do not lead up to those of the checkpoint".to_owned()),
            });
        if let Err(reason) = completed {
            tracing::warn!(owner = %self.owner, reason, "cannot read the terms of old entries");
        }
    }

    /// Checks that the archive has returned the committed entries, because followers will append
    /// them.
    fn checked(
        &self,
        from: Index,
        entries: Vec<ArchivedEntry>,
    ) -> Result<Vec<ArchivedEntry>, String> {
        if entries.is_empty() {
            return Err("the archive has returned no entries".to_owned());
        }
        for (index, entry) in (from.0..).zip(&entries) {
            let whole = match entry.kind {
                EntryKind::Empty => entry.payload.is_empty(),
                EntryKind::Membership => entry.payload.len() <= MEMBERSHIP_MAX_BYTES,
                EntryKind::Data | EntryKind::Control(_) => {
                    entry.payload.len() == entry.descriptor.length as usize
                }
            };
            let expected = self.log().term_of(Index(index));
            if entry.index.0 != index || expected != Some(entry.term) || !whole {
                let ArchivedEntry { index: found, term, kind, .. } = entry;
                return Err(format!(
                    "expected entry {index}, got {found} of term {term}, {kind:?}, {} bytes",
                    entry.payload.len()
                ));
            }
        }
        Ok(entries)
    }
}
