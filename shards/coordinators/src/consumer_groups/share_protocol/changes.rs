//! A window as its last full state and the changes since, from format level 12 on.
//!
//! A change has the states of the offsets that have changed, so its size does not depend on the
//! window's. It applies to exactly one serial number of one token. Once the changes are about as
//! large as the full state, the coordinator writes that again. Pure.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use super::notes::Notes;
use super::records::SHORT_RUNS_MAX;
use super::{FencedWindow, RecordState, Run, Window};
use crate::consumer_groups::consumer_protocol::PartitionId;

/// The size of a change's record without patches and notes.
const EMPTY_CHANGE_BYTES: usize = 80;
/// A larger change is stored as a full state, whose records have a bounded size.
const CHANGE_MAX_BYTES: usize = 64 << 10;
const PATCH_MEMORY_BYTES: usize = 24;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Change {
    pub token: u64,
    /// The serial number to which it applies. `None` if its patches cover the whole window.
    pub base: Option<u64>,
    pub serial: u64,
    /// The window's start and end. New offsets without a patch are available, and were never delivered.
    pub offsets: Range<i64>,
    /// Ascending and disjoint, each with its first offset.
    pub patches: Vec<(i64, Run)>,
    /// Whether the whole window has any.
    pub has_dead_letters: bool,
    /// The new ones. A change without a base repeats all arrivals.
    pub notes: Notes,
}

/// A change as a leader sends it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedChange {
    pub group: String,
    pub partition: PartitionId,
    pub change: Change,
}

/// What the records of one window add up to.
#[derive(Debug, Clone, Default)]
pub struct StoredWindow {
    /// The last full state, but with the present serial number.
    full: FencedWindow,
    /// The present start and end, if there are changes.
    offsets: Option<Range<i64>>,
    /// From each offset to the next: the new state and delivery count, if these have changed.
    patches: BTreeMap<i64, Option<(RecordState, u8)>>,
    notes: Notes,
    /// The bytes of changes that may follow before the next full state.
    space_bytes: usize,
    /// The records of changes since the full state.
    pub(super) changes: u32,
}

impl Change {
    /// The change that follows a full state, and has its notes.
    pub(super) fn of_notes(full: &FencedWindow, notes: Notes) -> Change {
        let (token, serial) = (full.token, full.serial);
        let has_dead_letters = full.window.has_dead_letters();
        Change { token, base: Some(serial), serial, has_dead_letters, notes, ..Change::default() }
    }

    fn stored_bytes(&self) -> usize {
        EMPTY_CHANGE_BYTES + 3 * self.patches.len() + self.notes.stored_bytes()
    }
}

impl StoredWindow {
    pub fn new(full: FencedWindow) -> StoredWindow {
        let runs = full.window.runs.len();
        let space_bytes = runs * if runs > SHORT_RUNS_MAX { 2 } else { 10 };
        StoredWindow { full, space_bytes, ..StoredWindow::default() }
    }

    /// The term, the token and the serial number.
    pub(super) fn fences(&self) -> (u64, u64, u64) {
        (self.full.term, self.full.token, self.full.serial)
    }

    pub(super) fn is_running(&self) -> bool {
        self.notes.is_running
    }

    pub(super) fn has_start(&self) -> bool {
        self.offsets.is_some() || self.full.window.start.is_some()
    }

    /// The term of the leader that has loaded it and has reported that it follows the delay.
    pub(super) fn delay_followed_in(&self) -> Option<u64> {
        (self.full.serial > 0 && self.notes.due_end.is_some()).then_some(self.full.term)
    }

    /// Whether the change is to be written as such, and not as a full state.
    pub(super) fn has_space_for(&self, change: &Change) -> bool {
        change.base.is_some() && change.stored_bytes() <= self.space_bytes.min(CHANGE_MAX_BYTES)
    }

    /// Returns false for a change of another state. Compaction leaves such changes in the log, but
    /// only before a later full state.
    pub fn apply(&mut self, change: Change) -> bool {
        if change.token != self.full.token || change.base.is_some_and(|it| it != self.full.serial) {
            return false;
        }
        if change.base.is_none() {
            self.notes.arrivals.clear();
        }
        if change.serial == self.full.serial {
            self.space_bytes += change.notes.stored_bytes();
        } else {
            self.space_bytes = self.space_bytes.saturating_sub(change.stored_bytes());
            (self.full.serial, self.offsets) = (change.serial, Some(change.offsets));
        }
        for (from, run) in change.patches {
            let end = from + run.length;
            let after = self.patches.range(..=end).next_back().and_then(|(_, it)| *it);
            while let Some((&inner, _)) = self.patches.range(from..end).next() {
                self.patches.remove(&inner);
            }
            self.patches.extend([(from, Some((run.state, run.delivery_count))), (end, after)]);
        }
        self.notes.add(change.notes);
        self.changes += 1;
        true
    }

    pub fn window(&self) -> Cow<'_, Window> {
        let Some(Range { start, end }) = self.offsets else {
            return Cow::Borrowed(&self.full.window);
        };
        let (mut window, mut from, mut patch) = (Window::starting_at(start), start, None);
        let (mut old, mut new) =
            (self.full.window.ranges().peekable(), self.patches.iter().peekable());
        while from < end {
            while let Some((_, next)) = new.next_if(|(offset, _)| **offset <= from) {
                patch = *next;
            }
            while old.next_if(|(offsets, _)| offsets.end <= from).is_some() {}
            let to = new.peek().map_or(end, |(offset, _)| end.min(**offset));
            let (to, (state, delivery_count)) = match (patch, old.peek()) {
                (Some(patch), _) => (to, patch),
                (None, Some((offsets, run))) => {
                    (to.min(offsets.end), (run.state, run.delivery_count))
                }
                (None, None) => (to, (RecordState::Available, 0)),
            };
            window.push(Run { length: to - from, state, delivery_count });
            from = to;
        }
        Cow::Owned(window)
    }

    /// The present state as a full one.
    pub fn to_full(&self) -> (FencedWindow, Notes) {
        let (window, mut notes) = (self.window().into_owned(), self.notes.clone());
        notes.prune(&window);
        (FencedWindow { window, ..self.full }, notes)
    }

    /// An estimate of its memory.
    pub(super) fn bytes(&self) -> usize {
        let runs = self.full.window.runs.len() * size_of::<Run>();
        runs + self.patches.len() * PATCH_MEMORY_BYTES + self.notes.bytes()
    }
}
