//! Moves records between the runs of a window and its waiting records.
//!
//! A parked record looks finished among the runs, and only [`Window::stored`] shows it as available.
//! Its key and its timer are stored as notes (`notebook.rs`). Without those, the next leader reads
//! the key from the log again, and starts the wait again. Pure.

use std::ops::Range;

use coordinators::consumer_groups::share_protocol::notes::Notes;
use coordinators::consumer_groups::share_protocol::RecordState::{Available, Finished};
use rt::Instant;

use super::notebook::Notebook;
use super::waiting::{Entry, Key, Waits, STUCK};
use super::{Rules, Run, Window};

/// With this many offsets, a window takes no more. That bounds the size of its stored form.
const SPAN_MAX: i64 = 1 << 30;

/// Versions of a window.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Versions {
    pub stored: u64,
    /// The one that will have the changes of the last event.
    pub next: u64,
}

/// The keys of all records in some offsets of the log.
#[derive(Debug)]
pub(crate) struct Keys {
    pub offsets: Range<i64>,
    /// Ascending.
    pub records: Vec<(i64, Option<Key>)>,
}

impl Window {
    /// Event: the window was loaded.
    pub(crate) fn resume(&mut self, notes: Notes, now: Instant, rules: Rules) {
        self.notebook = Notebook::new(notes, now);
        if !rules.is_sparse() && self.sum_of(Run::is_free) <= 2 * rules.window_limit {
            return self.notebook.forget_loaded();
        }
        for run in self.runs.iter_mut().filter(|run| run.is_free()) {
            self.waiting.park(run.offsets.clone(), run.delivery_count);
            run.finish();
        }
        self.loaded_end = self.waiting.end();
        self.tidy();
    }

    /// Must follow each event and each store. Returns whether there may be more records to deliver.
    pub(crate) fn settle(&mut self, now: Instant, versions: Versions, rules: Rules) -> bool {
        if !rules.is_sparse() && self.waiting.is_empty() {
            self.notebook.forget_loaded();
            return false;
        }
        for run in &mut self.runs {
            if std::mem::take(&mut run.must_wait) {
                let (key, at) = (run.key.take(), rules.retry_at(now, run.delivery_count));
                self.waiting.park(run.offsets.clone(), run.delivery_count);
                self.notebook.note_release(run.offsets.clone(), run.delivery_count, now);
                run.offsets.clone().for_each(|offset| self.waiting.schedule((offset, key), at));
                run.finish();
            } else if let Some(key) = run.key.take_if(|_| run.state != Available) {
                self.waiting.note_end(versions.next, key, run.offsets.start);
            }
        }
        while let Some((key, offset)) = self.waiting.take_stored_end(versions.stored) {
            self.follow(key, offset, now, rules);
        }
        self.schedule_loaded(now, rules);
        self.waiting.advance_time(now, now + rules.longest_backoff());
        if std::mem::take(&mut self.has_skipped) && rules.is_ordered {
            self.unstored_skip = Some(versions.next);
        }
        self.unstored_skip.take_if(|version| *version <= versions.stored);
        let has_refilled = self.unstored_skip.is_none() && self.refill(now, rules);
        self.forget_used_notes();
        self.tidy();
        let was_full = self.is_full(rules);
        if was_full && now >= self.swept_at + STUCK {
            self.swept_at = now;
            self.waiting.excuse_stuck(now);
        }
        has_refilled || was_full && !self.is_full(rules)
    }

    /// A record behind another one of its key needs its timer only when its turn comes.
    fn forget_used_notes(&mut self) {
        let has_loaded =
            |from| self.waiting.ranges(from).next().is_some_and(|it| it.0.start < self.loaded_end);
        match (has_loaded(self.start), has_loaded(self.read_end)) {
            (false, _) => self.notebook.forget_loaded(),
            (true, false) => self.notebook.forget_loaded_keys(),
            (true, true) => {}
        }
    }

    /// As many as the limit allows. An ordered record is scheduled when its key is known.
    fn schedule_loaded(&mut self, now: Instant, rules: Rules) {
        let remaining = rules.waiting_limit.saturating_sub(self.waiting.entries());
        let loaded = self.waiting.ranges(self.read_end).flat_map(|(offsets, _)| offsets);
        let loaded = loaded.take_while(|it| !rules.is_ordered && *it < self.loaded_end);
        for offset in Vec::from_iter(loaded.take(remaining)) {
            self.schedule((offset, None), now, rules);
            self.read_end = offset + 1;
        }
    }

    /// The first record of a key has ended for good, so it is the next one's turn.
    fn follow(&mut self, key: Key, offset: i64, now: Instant, rules: Rules) {
        if let Some(next) = self.waiting.unchain(key, offset, now) {
            self.schedule((next, Some(key)), now, rules);
        }
    }

    fn schedule(&mut self, entry: Entry, now: Instant, rules: Rules) {
        let count = self.waiting.count_of(entry.0).unwrap_or(0);
        let waited = self.notebook.waited(entry.0, count, now).unwrap_or_default();
        let rest = rules.wait_after(count).saturating_sub(waited);
        self.waiting.schedule(entry, (!rest.is_zero()).then(|| now + rest));
    }

    fn refill(&mut self, now: Instant, rules: Rules) -> bool {
        let remaining = rules.window_limit - self.sum_of(Run::is_unfinished);
        let mut added = 0;
        while added < remaining {
            let Some((offset, key)) = self.waiting.take_ready() else { break };
            let Some(count) = self.waiting.count_of(offset) else {
                key.inspect(|key| self.follow(*key, offset, now, rules));
                continue;
            };
            self.waiting.unpark(offset..offset + 1);
            let at = self.split(offset..offset + 1).start;
            assert_eq!(self.runs[at].state, Finished, "a parked record is in no other state");
            self.runs[at] = Run { key, ..Run::new(offset..offset + 1, Available, count) };
            added += 1;
        }
        added > 0
    }

    /// How many more new offsets the window may take.
    pub(super) fn capacity_left(&self, rules: Rules) -> i64 {
        match rules.is_sparse() {
            _ if self.end() >= rules.due_end => 0,
            _ if rules.is_ordered || self.is_full(rules) => 0,
            true => rules.window_limit - self.sum_of(Run::is_unfinished),
            false if rules.passes_dead_letters => {
                rules.window_limit - (self.end() - self.first_open())
            }
            false => rules.window_limit - (self.end() - self.start),
        }
    }

    /// The first record that a member may still finish, or the end.
    fn first_open(&self) -> i64 {
        let run = self.runs.iter().find(|run| run.is_unfinished()).map(|run| run.offsets.start);
        let waiting = self.waiting.ranges(self.start).next().map(|(offsets, _)| offsets.start);
        run.into_iter().chain(waiting).min().unwrap_or(self.end())
    }

    fn is_full(&self, rules: Rules) -> bool {
        let is_busy = rules.is_ordered && self.waiting.busy() >= rules.busy_limit;
        let parked = self.waiting.len() + self.letters.len();
        is_busy || parked >= rules.waiting_limit || self.end() - self.start >= SPAN_MAX
    }

    /// The offsets from whose start keys are to be read, if an ordered window has fewer available records than `wanted`.
    pub(crate) fn next_unread(&self, wanted: usize, rules: Rules) -> Option<Range<i64>> {
        let has_space = self.waiting.entries() < rules.waiting_limit;
        if !rules.is_ordered || !has_space || self.unstored_skip.is_some() {
            return None;
        }
        let available = self.sum_of(Run::is_free) as usize + self.waiting.ready();
        let from = self.waiting.ranges(self.read_end).next().map_or(self.end(), |it| it.0.start);
        let end = if self.is_full(rules) { self.end() } else { self.end().max(rules.due_end) };
        (available < wanted && from < end).then_some(from..end)
    }

    /// The offsets from `from` on whose keys are not known yet.
    pub(crate) fn unread(&self, from: i64) -> impl Iterator<Item = Range<i64>> + '_ {
        self.waiting.ranges(from).map(|it| it.0).chain(Some(self.end()..i64::MAX))
    }

    /// The keys that an earlier leader has noted for the records at [`Window::next_unread`].
    pub(crate) fn noted_keys(&self, from: i64, most: usize) -> Option<Keys> {
        let parked = self.waiting.ranges(from).flat_map(|(offsets, _)| offsets).take(most);
        let records =
            Vec::from_iter(parked.map_while(|it| Some((it, self.notebook.loaded_key(it)?))));
        Some(Keys { offsets: from..records.last()?.0 + 1, records })
    }

    /// Event: a read from [`Window::next_unread`] has found these keys.
    pub(crate) fn admit(&mut self, keys: &Keys, now: Instant, rules: Rules) {
        let Range { start: mut from, mut end } = keys.offsets;
        assert!(from <= self.end(), "no offset is left out");
        for &(offset, key) in &keys.records {
            if offset >= self.end().max(rules.due_end) {
                end = offset;
                break;
            }
            self.skip(std::mem::replace(&mut from, offset + 1)..offset);
            if offset == self.end() {
                self.runs.push_back(Run::new(offset..offset + 1, Finished, 0));
                self.waiting.park(offset..offset + 1, 0);
            }
            if self.waiting.count_of(offset).is_none() {
                continue;
            }
            self.notebook.note_key(offset, key);
            if key
                .is_none_or(|key| self.waiting.chain((key, offset), offset < self.loaded_end, now))
            {
                self.schedule((offset, key), now, rules);
            }
        }
        self.skip(from..end);
        self.read_end = end;
        self.tidy();
    }

    /// The most records that one of so many members gets at once. If each of the others holds as
    /// many, about half of the keys stay free, so no member waits for the slowest one.
    pub(crate) fn share(&self, members: usize) -> i64 {
        let records = self.sum_of(|run| run.state == Available) as usize;
        records.div_ceil(2 * members.max(1) - 1) as i64
    }

    /// Whether other records wait behind one that this session holds.
    pub(crate) fn has_followers(&self, session: u64) -> bool {
        let is_held = |run: &&Run| run.lock.as_ref().is_some_and(|it| it.holder.session == session);
        self.runs
            .iter()
            .filter(is_held)
            .filter_map(|run| run.key)
            .any(|it| self.waiting.has_line(it))
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(crate) fn next_retry(&self) -> Option<Instant> {
        self.waiting.next_timer()
    }

    /// `log_end` is the high watermark.
    pub(crate) fn waits(&self, log_end: i64, rules: Rules) -> Waits {
        let waits = self.waiting.waits();
        let delayed = (log_end - self.end().max(rules.due_end)).max(0);
        Waits { records: waits.records + delayed, ..waits }
    }

    fn sum_of(&self, is_meant: impl Fn(&Run) -> bool) -> i64 {
        self.runs.iter().filter(|run| is_meant(run)).map(Run::length).sum()
    }
}
