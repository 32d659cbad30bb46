//! Entries below a group's checkpoint, read from the archive for the followers that lack them.
//!
//! When raft-rs asks for entries that are not in memory, it leaves a context
//! ([`Fetched::take_wanted`]). Once the entries have been read, `RawNode::on_entries_fetched` is
//! called with that context. The entries are kept until the messages that carry them have left the
//! group. Pure.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::Bytes;
use raft_rs::eraftpb::Entry;
use raft_rs::GetEntriesContext;
use wal::Index;

use super::log::{data, raft_entry};
use crate::ArchivedEntry;

#[derive(Default)]
pub(crate) struct Fetched {
    entries: BTreeMap<Index, ArchivedEntry>,
    /// Requests of raft-rs for entries that are not here. `RefCell`, because raft-rs reads through
    /// a shared reference.
    wanted: RefCell<Vec<(Index, GetEntriesContext)>>,
}

impl Fetched {
    /// The entries from `from` on that are here, up to `max_bytes` of payloads but at least one. If
    /// there are none, returns `None` and notes the request.
    pub(crate) fn entries(
        &self,
        from: Index,
        max_bytes: u64,
        context: GetEntriesContext,
    ) -> Option<Vec<Entry>> {
        let mut sum_bytes = 0;
        let mut found = Vec::new();
        for (expected, (index, entry)) in (from.0..).zip(self.entries.range(from..)) {
            sum_bytes += u64::from(entry.descriptor.length);
            if index.0 != expected || (sum_bytes > max_bytes && !found.is_empty()) {
                break;
            }
            let data = data(entry.kind, &entry.descriptor, || entry.payload.clone());
            found.push(raft_entry(*index, entry.term, entry.kind, data));
        }
        if found.is_empty() {
            self.wanted.borrow_mut().push((from, context));
            return None;
        }
        Some(found)
    }

    pub(crate) fn payload(&self, index: Index) -> Option<&Bytes> {
        self.entries.get(&index).map(|entry| &entry.payload)
    }

    pub(crate) fn is_wanted(&self) -> bool {
        !self.wanted.borrow().is_empty()
    }

    /// Takes the requests for missing entries that were noted since the last call.
    pub(crate) fn take_wanted(&self) -> Vec<(Index, GetEntriesContext)> {
        self.wanted.take()
    }

    pub(crate) fn keep(&mut self, entries: Vec<ArchivedEntry>) {
        self.entries.extend(entries.into_iter().map(|entry| (entry.index, entry)));
    }

    /// Drops all entries. Only when the messages that carry them have left.
    pub(crate) fn forget(&mut self) {
        self.entries.clear();
    }
}
