//! The stored form of a window: all of it, or what has changed since the last store.
//!
//! Acquisitions are not stored, so the next leader offers such records with their previous count.
//! A parked record is stored as available, or as dead. Pure.

use std::ops::Range;

use coordinators::consumer_groups::share_protocol::changes::Change;
use coordinators::consumer_groups::share_protocol::{self as stored, RecordState};
use rt::Instant;

use super::Window;

impl Window {
    pub(crate) fn stored(&self) -> stored::Window {
        self.stored_in(self.start..self.end())
    }

    /// What has changed since the last call, whose result was stored with the serial number `base`.
    /// Without one, everything. The caller adds the token, the serial number and what it knows of the delay.
    pub(crate) fn take_change(&mut self, base: Option<u64>, now: Instant) -> Change {
        let (offsets, mut changed) = (self.start..self.end(), std::mem::take(&mut self.changed));
        if base.is_none() {
            changed = Vec::from([offsets.clone()]);
        }
        changed.sort_by_key(|it| it.start);
        changed.dedup_by(|next, range| {
            let is_joined = next.start <= range.end;
            range.end = if is_joined { range.end.max(next.end) } else { range.end };
            is_joined
        });
        let mut patches = Vec::new();
        for range in changed {
            let part = self.stored_in(range.start.max(offsets.start)..range.end);
            patches.extend(part.ranges().map(|(offsets, run)| (offsets.start, run)));
        }
        let has_dead_letters = !self.letters.is_empty();
        let notes = self.notebook.take(base.is_none(), now);
        Change { base, offsets, patches, has_dead_letters, notes, ..Change::default() }
    }

    /// For a cluster that stores neither changes nor notes.
    pub(crate) fn forget_change(&mut self) {
        self.changed = Vec::new();
        self.notebook.forget_unsent();
    }

    /// The parts of this range that may still be delivered.
    pub(crate) fn open_in(&self, offsets: Range<i64>) -> Vec<Range<i64>> {
        let known = self.stored_in(offsets.start.max(self.start)..offsets.end);
        let open = known.ranges().filter(|(_, run)| run.state == RecordState::Available);
        open.map(|(offsets, _)| offsets).chain(Some(self.end()..offsets.end)).collect()
    }

    /// The range must not begin before the start.
    pub(super) fn stored_in(&self, offsets: Range<i64>) -> stored::Window {
        let mut window = stored::Window::starting_at(offsets.start);
        let mut push = |length, state, delivery_count| {
            if length > 0 {
                window.push(stored::Run { length, state, delivery_count });
            }
        };
        let mut parked = self.parked_in(offsets.clone()).peekable();
        for run in self.runs_in(offsets.clone()) {
            let (mut from, end) =
                (run.offsets.start.max(offsets.start), run.offsets.end.min(offsets.end));
            while let Some((waiting, (state, count))) = parked.next_if(|(it, _)| it.start < end) {
                let is_inside = waiting.end <= run.offsets.end;
                assert!(run.state == RecordState::Finished && is_inside, "it is parked");
                push(waiting.start - from, run.state, 0);
                from = waiting.end.min(end);
                push(from - waiting.start, state, count);
            }
            push(end - from, run.state, run.delivery_count - u8::from(run.lock.is_some()));
        }
        window
    }

    /// The waiting and the dead records from the start of this range on, ascending, with their states
    /// and delivery counts. The last ones may reach beyond its end.
    pub(super) fn parked_in(
        &self,
        offsets: Range<i64>,
    ) -> impl Iterator<Item = (Range<i64>, (RecordState, u8))> + '_ {
        let waiting = self.waiting.ranges(offsets.start);
        let mut waiting =
            waiting.map(|(it, count)| (it, (RecordState::Available, count))).peekable();
        let mut dead = self.letters.starting_at(offsets.start).peekable();
        let merged = std::iter::from_fn(move || {
            let next_dead = dead.peek().map_or(i64::MAX, |(it, _)| it.start);
            waiting.next_if(|(it, _)| it.start < next_dead).or_else(|| dead.next())
        });
        merged.take_while(move |(it, _)| it.start < offsets.end)
    }
}
