//! Moves records between the runs of a window and its waiting records.
//!
//! A parked record looks finished among the runs, and only [`Window::stored`] shows it as available.
//! Neither keys nor timers are stored: the next leader reads the keys from the log again, and
//! starts each wait anew. Pure.

use std::ops::Range;
use std::time::Duration;

use coordinators::consumer_groups::share_protocol::RecordState::{Available, Finished};
use rt::Instant;

use super::waiting::{Entry, Key, Waits};
use super::{Rules, Run, Window};

/// With this many offsets, a window takes no more. That bounds the size of its stored form.
const SPAN_MAX: i64 = 1 << 30;
/// A first record that is unfinished for so long counts as stuck.
const STUCK: Duration = Duration::from_secs(1);

/// Versions of a window.
#[derive(Debug, Clone, Copy)]
pub struct Versions {
    pub stored: u64,
    /// The one that will have the changes of the last event.
    pub next: u64,
}

/// The keys of all records in some offsets of the log.
#[derive(Debug)]
pub struct Keys {
    pub offsets: Range<i64>,
    /// Ascending.
    pub records: Vec<(i64, Option<Key>)>,
}

impl Window {
    /// Event: the window was loaded.
    pub fn resume(&mut self, now: Instant, rules: Rules) {
        self.start_since = (self.start, now);
        if !rules.is_sparse() && self.sum_of(Run::is_free) <= 2 * rules.window_limit {
            return;
        }
        for run in self.runs.iter_mut().filter(|run| run.is_free()) {
            self.waiting.park(run.offsets.clone(), run.delivery_count);
            run.finish();
        }
        (self.loaded_end, self.backlog) = (self.end(), self.waiting.len());
        self.tidy();
    }

    /// Must follow each event and each store. Returns whether there may be more records to deliver.
    pub fn settle(&mut self, now: Instant, versions: Versions, rules: Rules) -> bool {
        if !rules.is_sparse() && self.waiting.is_empty() {
            return false;
        }
        for run in &mut self.runs {
            if std::mem::take(&mut run.must_wait) {
                let (key, at) = (run.key.take(), rules.retry_at(now, run.delivery_count));
                self.waiting.park(run.offsets.clone(), run.delivery_count);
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
        self.tidy();
        let was_full = self.is_full(rules);
        self.adjust_backlog(now);
        has_refilled || was_full && !self.is_full(rules)
    }

    /// As many as the limit allows. An ordered record is scheduled when its key is known.
    fn schedule_loaded(&mut self, now: Instant, rules: Rules) {
        let room = rules.waiting_limit.saturating_sub(self.waiting.entries());
        let loaded = self.waiting.ranges(self.read_end).flat_map(|(offsets, _)| offsets);
        let loaded = loaded.take_while(|it| !rules.is_ordered && *it < self.loaded_end);
        for offset in Vec::from_iter(loaded.take(room)) {
            self.schedule((offset, None), now, rules);
            self.read_end = offset + 1;
        }
    }

    /// Each acknowledgement stores the whole window. So it grows to the limit only behind a stuck record or a retry,
    /// and not behind a busy key, which that would slow down further. It keeps its size until that key catches up.
    fn adjust_backlog(&mut self, now: Instant) {
        if self.start != self.start_since.0 || self.runs.is_empty() {
            self.start_since = (self.start, now);
        }
        let is_stuck = now >= self.start_since.1 + STUCK || self.next_retry().is_some();
        let waiting = self.waiting.len();
        self.backlog = if is_stuck { waiting } else { self.backlog.min(waiting) };
    }

    fn usual_waiting(rules: Rules) -> usize {
        match rules.is_ordered {
            true => 2 * rules.window_limit as usize,
            false => rules.waiting_limit,
        }
    }

    /// The first record of a key has ended for good, so it is the next one's turn.
    fn follow(&mut self, key: Key, offset: i64, now: Instant, rules: Rules) {
        if let Some(next) = self.waiting.unchain(key, offset) {
            self.schedule((next, Some(key)), now, rules);
        }
    }

    fn schedule(&mut self, entry: Entry, now: Instant, rules: Rules) {
        let count = self.waiting.count_of(entry.0).unwrap_or(0);
        self.waiting.schedule(entry, rules.retry_at(now, count));
    }

    fn refill(&mut self, now: Instant, rules: Rules) -> bool {
        let room = rules.window_limit - self.sum_of(Run::is_unfinished);
        let mut added = 0;
        while added < room {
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
    pub(super) fn room(&self, rules: Rules) -> i64 {
        match rules.is_sparse() {
            _ if self.end() >= rules.due_end => 0,
            false => rules.window_limit - (self.end() - self.start),
            true if rules.is_ordered || self.is_full(rules) => 0,
            true => rules.window_limit - self.sum_of(Run::is_unfinished),
        }
    }

    fn is_full(&self, rules: Rules) -> bool {
        let limit = rules.waiting_limit.min(self.backlog + Window::usual_waiting(rules));
        self.waiting.len() >= limit || self.end() - self.start >= SPAN_MAX
    }

    /// The offsets from whose start keys are to be read, if an ordered window has fewer available records than `wanted`.
    pub fn next_unread(&self, wanted: usize, rules: Rules) -> Option<Range<i64>> {
        let has_room = self.waiting.entries() < rules.waiting_limit;
        if !rules.is_ordered || !has_room || self.unstored_skip.is_some() {
            return None;
        }
        let available = self.sum_of(Run::is_free) as usize + self.waiting.ready();
        let from = self.waiting.ranges(self.read_end).next().map_or(self.end(), |it| it.0.start);
        let end = if self.is_full(rules) { self.end() } else { self.end().max(rules.due_end) };
        (available < wanted && from < end).then_some(from..end)
    }

    /// Event: a read from [`Window::next_unread`] has found these keys.
    pub fn admit(&mut self, keys: &Keys, now: Instant, rules: Rules) {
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
            let is_open = self.waiting.count_of(offset).is_some();
            if is_open && key.is_none_or(|key| self.waiting.chain(key, offset)) {
                self.schedule((offset, key), now, rules);
            }
        }
        self.skip(from..end);
        self.read_end = end;
        self.tidy();
    }

    /// The most records that one of so many members gets at once. If each of the others holds as
    /// many, about half of the keys stay free, so no member waits for the slowest one.
    pub fn share(&self, members: usize) -> i64 {
        let records = self.sum_of(|run| run.state == Available) as usize;
        records.div_ceil(2 * members.max(1) - 1) as i64
    }

    pub fn next_retry(&self) -> Option<Instant> {
        self.waiting.next_timer()
    }

    /// `log_end` is the high watermark.
    pub fn waits(&self, log_end: i64, rules: Rules) -> Waits {
        let waits = self.waiting.waits();
        let delayed = (log_end - self.end().max(rules.due_end)).max(0);
        Waits { records: waits.records + delayed, ..waits }
    }

    fn sum_of(&self, is_meant: impl Fn(&Run) -> bool) -> i64 {
        self.runs.iter().filter(|run| is_meant(run)).map(Run::length).sum()
    }
}
