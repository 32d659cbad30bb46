//! The delivery state of one share group in one partition: a state machine without I/O or clock.
//!
//! The window reaches from the first unfinished record to the last one that was delivered. It is a list of runs, so
//! neither a large batch nor a gap in the log costs memory for each offset. A delivery count never falls.
//!
//! Events change the window at once. Their caller must not confirm an acknowledgement before it has stored the window.

mod invariants;
mod notebook;
mod ranges;
mod settling;
mod stored;
mod waiting;

use std::collections::VecDeque;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::share_protocol::{self as protocol, RecordState};
use net::wire::share::AcquiredRecords;
use net::ErrorCode;
use rt::Instant;

use self::notebook::Notebook;
use self::ranges::Ranges;
pub(crate) use self::settling::{Keys, Versions};
pub(crate) use self::waiting::Key;
use self::waiting::Waiting;
pub(crate) use self::waiting::Waits;

/// A member's session at this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Holder {
    pub group: Arc<str>,
    pub member: Arc<str>,
    /// Unique on the node. The end of a session releases only its own records.
    pub session: u64,
}

/// The group's settings.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rules {
    pub delivery_limit: u8,
    /// No new record is delivered while the window has this many offsets. It never gets more than twice as many.
    /// A sparse window counts only the unfinished records that do not wait.
    pub window_limit: i64,
    pub has_dead_letters: bool,
    /// Whether a window that is not sparse may grow long behind records that await their dead letters.
    pub passes_dead_letters: bool,
    /// It does not change for a window.
    pub is_ordered: bool,
    /// The wait after the first delivery, or zero. It doubles with each further one.
    pub backoff: Duration,
    pub backoff_max: Duration,
    /// No new record joins the window while this many wait, also for their dead letters.
    pub waiting_limit: usize,
    /// Nor while this many wait behind keys that are not stuck.
    pub busy_limit: usize,
    /// The records from this offset on still wait for their first delivery.
    pub due_end: i64,
}

impl Rules {
    /// Whether later records may pass any number of unfinished ones.
    pub(crate) fn is_sparse(self) -> bool {
        self.is_ordered || !self.backoff.is_zero()
    }

    pub(crate) fn longest_backoff(self) -> Duration {
        self.wait_after(self.delivery_limit.saturating_sub(1))
    }

    /// The wait of a record that was delivered so often.
    fn wait_after(self, count: u8) -> Duration {
        let factor = count.checked_sub(1).map_or(0, |it| 2_u32.saturating_pow(it.into()));
        self.backoff.saturating_mul(factor).min(self.backoff.max(self.backoff_max))
    }

    fn retry_at(self, now: Instant, count: u8) -> Option<Instant> {
        Some(now + self.wait_after(count)).filter(|at| *at > now)
    }

    /// Whether records that were delivered so often get a response without others.
    fn isolates(self, count: u8) -> bool {
        count >= self.delivery_limit.div_ceil(2).max(1)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    Renew,
}

/// Those of one partition are ascending and disjoint.
pub(crate) type Acknowledgement = (Range<i64>, Verdict);

/// What a fetch still wants.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Wanted {
    pub records: i64,
    /// Whether acquisition stops at `records`, or at the end of that batch (KIP-1206).
    pub is_exact: bool,
    /// Acquired ranges are split at the first batch boundary after this many offsets.
    pub range_records: i64,
}

/// Consecutive records of a batch, or offsets that a read has shown to have nothing to deliver.
#[derive(Debug, Clone)]
pub(crate) struct Chunk {
    pub offsets: Range<i64>,
    pub is_gap: bool,
}

/// Numbers of offsets, for metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    pub acquired: u64,
    pub accepted: u64,
    pub released: u64,
    pub rejected: u64,
    pub expired: u64,
    pub exhausted: u64,
    /// Exhausted in a group without dead letters.
    pub discarded: u64,
    /// By retention, before they were finished.
    pub deleted: u64,
}

#[derive(Debug, PartialEq, Eq)]
struct Lock {
    holder: Holder,
    until: Instant,
}

#[derive(Debug, Clone)]
struct Run {
    offsets: Range<i64>,
    state: RecordState,
    delivery_count: u8,
    /// Set while the records are acquired. Their state is then `Available`.
    lock: Option<Rc<Lock>>,
    /// Of an ordered record, which is a run of its own until [`Window::settle`] has seen its end.
    key: Option<Key>,
    /// It was released, and [`Window::settle`] has yet to park it.
    must_wait: bool,
}

/// The runs are consecutive and begin at `start`. Between events, the first record is unfinished or parked.
#[derive(Debug, Default)]
pub(crate) struct Window {
    start: i64,
    runs: VecDeque<Run>,
    waiting: Waiting,
    /// The records that await their dead letters, with their states and delivery counts. They are
    /// parked like the waiting ones, so they count as no lock and no event visits them.
    letters: Ranges<(RecordState, u8)>,
    /// The parked records below this offset are scheduled, or behind another one of their key.
    read_end: i64,
    /// Where the parked records ended at the load.
    loaded_end: i64,
    /// When it has last looked for stuck keys.
    swept_at: Instant,
    /// Whether the last event has found records deleted.
    has_skipped: bool,
    /// The version that says so, until it is stored. Ordered records wait for it, because the next
    /// leader may still have the earlier records of their keys.
    unstored_skip: Option<u64>,
    /// Whether the stored form has changed since [`Window::take_changes`].
    is_changed: bool,
    /// The offsets whose stored form has changed since [`Window::take_change`].
    changed: Vec<Range<i64>>,
    pub notebook: Notebook,
    tally: Tally,
}

/// Ranges of failing records up to this length are only halved, as in Kafka.
const SHORT_RANGE: i64 = 8;
pub(crate) const RUN_BYTES: usize = size_of::<Run>();

impl Window {
    pub(crate) fn new(start: i64, runs: &[protocol::Run]) -> Window {
        let mut window = Window { start, ..Window::default() };
        for &protocol::Run { length, state, delivery_count } in runs {
            let offsets = window.end()..window.end() + length;
            window.runs.push_back(Run::new(offsets, state, delivery_count));
        }
        window.tidy();
        window
    }

    /// Whether the window must be stored, and what has happened to its records, since the last call.
    pub(crate) fn take_changes(&mut self) -> (bool, Tally) {
        (std::mem::take(&mut self.is_changed), std::mem::take(&mut self.tally))
    }

    pub(crate) fn start(&self) -> i64 {
        self.start
    }

    pub(crate) fn runs(&self) -> usize {
        self.runs.len()
    }

    /// An estimate of its memory.
    pub(crate) fn bytes(&self) -> usize {
        2 * self.runs() * RUN_BYTES
            + self.waiting.bytes()
            + self.letters.bytes()
            + self.notebook.bytes()
    }

    /// The lowest offset from `from` on that can be acquired once the log has it.
    pub(crate) fn next_offset(&self, from: i64, rules: Rules) -> Option<i64> {
        self.free_in(from..i64::MAX, rules).next().map(|offsets| offsets.start)
    }

    /// The parts of this range that can be acquired. New offsets must follow the window's end.
    pub(crate) fn free_in(
        &self,
        offsets: Range<i64>,
        rules: Rules,
    ) -> impl Iterator<Item = Range<i64>> + '_ {
        let Range { start, end } = offsets;
        let again =
            self.runs_in(offsets).filter(|run| run.is_free()).map(|run| run.offsets.clone());
        let new = Some(self.end()..end).into_iter();
        let all =
            again.chain(new.filter(move |it| it.start >= start && self.capacity_left(rules) > 0));
        all.map(move |it| it.start.max(start)..it.end.min(end)).filter(|it| !it.is_empty())
    }

    /// The delivery count of the record at [`Window::next_offset`], if that record is isolated.
    pub(crate) fn next_isolated(&self, rules: Rules) -> Option<u8> {
        let run = self.runs.iter().find(|run| run.is_free())?;
        rules.isolates(run.delivery_count).then_some(run.delivery_count)
    }

    pub(crate) fn is_locked(&self, offset: i64) -> bool {
        self.runs.iter().any(|run| run.offsets.contains(&offset) && run.lock.is_some())
    }

    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        self.runs.iter().filter_map(|run| Some(run.lock.as_ref()?.until)).min()
    }

    /// The offsets that await their dead letters, each with its state and delivery count.
    pub(crate) fn dead_letters(&self) -> impl Iterator<Item = (i64, RecordState, u8)> + '_ {
        let ranges = self.letters.starting_at(self.start);
        ranges.flat_map(|(offsets, (state, count))| offsets.map(move |it| (it, state, count)))
    }

    pub(crate) fn dead_letter_count(&self) -> usize {
        self.letters.len()
    }

    /// Event: a read from [`Window::next_offset`] has returned these consecutive chunks. With
    /// `isolated`, only records with that delivery count are acquired.
    pub(crate) fn acquire(
        &mut self,
        chunks: &[Chunk],
        (holder, until): (&Holder, Instant),
        (wanted, isolated): (Wanted, Option<u8>),
        rules: Rules,
    ) -> Vec<AcquiredRecords> {
        let lock = Rc::new(Lock { holder: holder.clone(), until });
        let mut taking = Taking { lock, wanted, rules, isolated, left: 0, acquired: Vec::new() };
        for chunk in chunks {
            // The window may have moved during the read.
            let offsets = chunk.offsets.start.max(self.start)..chunk.offsets.end;
            if offsets.start > self.end() || taking.wanted.records <= 0 && !chunk.is_gap {
                break;
            }
            match chunk.is_gap {
                _ if offsets.is_empty() => {}
                true => drop(self.skip(offsets)),
                false if self.take_batch(offsets, chunk, &mut taking) => {}
                false => break,
            }
        }
        self.tidy();
        taking.acquired
    }

    /// Returns whether the next batch may follow.
    fn take_batch(&mut self, offsets: Range<i64>, batch: &Chunk, taking: &mut Taking) -> bool {
        let mut from = offsets.start;
        while from < offsets.end {
            let Some((count, run)) =
                self.free_from(from, taking).filter(|it| it.1.start < offsets.end)
            else {
                return self.end() >= offsets.end;
            };
            let (first, batch_length) = (run.start, batch.offsets.end - batch.offsets.start);
            let most = taking.most(count, (run.end - first).max(batch_length));
            if most <= 0 {
                return false;
            }
            from = first + most.min(run.end.min(offsets.end) - first);
            self.extend_to(from);
            let at = self.split(first..from).start;
            let run = &mut self.runs[at];
            (run.lock, run.delivery_count) = (Some(taking.lock.clone()), count.saturating_add(1));
            self.tally.acquired += run.length() as u64;
            taking.note(run, first == batch.offsets.start);
        }
        true
    }

    /// The next offsets from `from` on that can be acquired, with their delivery count.
    fn free_from(&self, from: i64, taking: &Taking) -> Option<(u8, Range<i64>)> {
        if let Some(run) = self.runs_in(from..i64::MAX).find(|run| run.is_free()) {
            return Some((run.delivery_count, run.offsets.start.max(from)..run.offsets.end));
        }
        let (rules, remaining) = (taking.rules, self.capacity_left(taking.rules));
        let most = if taking.wanted.is_exact { remaining } else { remaining + rules.window_limit };
        (remaining > 0).then(|| (0, self.end()..(self.end() + most).min(rules.due_end)))
    }

    /// Event: a member has acknowledged records. All acknowledgements take effect, or none. `renewed` is the end of a
    /// renewed lock.
    pub(crate) fn acknowledge(
        &mut self,
        holder: &Holder,
        acknowledgements: &[Acknowledgement],
        renewed: Instant,
        rules: Rules,
    ) -> Result<(), ErrorCode> {
        let floor = self.start;
        let open =
            acknowledgements.iter().map(|(it, verdict)| (it.start.max(floor)..it.end, *verdict));
        let open = open.filter(|(offsets, _)| !offsets.is_empty());
        for (offsets, verdict) in open.clone() {
            if offsets.end > self.end() && !self.runs.is_empty() {
                return Err(ErrorCode::InvalidRequest);
            }
            let mut runs = self.runs_in(offsets);
            let is_held =
                |run: &Run| run.lock.as_ref().is_some_and(|it| it.holder.member == holder.member);
            // A client may report the gaps between its records, which are finished already.
            let is_gap = |run: &Run| verdict == Verdict::Gap && run.state == RecordState::Finished;
            if self.runs.is_empty() || !runs.all(|run| is_held(run) || is_gap(run)) {
                return Err(ErrorCode::InvalidRecordState);
            }
        }
        let renewed = Rc::new(Lock { holder: holder.clone(), until: renewed });
        for (offsets, verdict) in open {
            if verdict != Verdict::Renew {
                self.note_change(offsets.clone());
            }
            for at in self.split(offsets) {
                let (run, tally) = (&mut self.runs[at], &mut self.tally);
                let length = run.length() as u64;
                match verdict {
                    Verdict::Renew => run.lock = Some(renewed.clone()),
                    Verdict::Release => tally.released += run.release(rules, tally),
                    Verdict::Reject => run.give_up(RecordState::Rejected, rules),
                    Verdict::Accept | Verdict::Gap => run.finish(),
                }
                tally.accepted += if verdict == Verdict::Accept { length } else { 0 };
                tally.rejected += if verdict == Verdict::Reject { length } else { 0 };
            }
        }
        self.tidy();
        Ok(())
    }

    /// Event: a session has ended.
    pub(crate) fn release(&mut self, session: u64, rules: Rules) {
        self.tally.released += self.unlock(|lock| lock.holder.session == session, rules);
    }

    /// Event: time has passed.
    pub(crate) fn expire(&mut self, now: Instant, rules: Rules) {
        self.tally.expired += self.unlock(|lock| lock.until <= now, rules);
    }

    /// Event: the log begins at this offset. Members can still acknowledge what they hold below it,
    /// and dead letters are still written, without their records.
    pub(crate) fn follow_log_start(&mut self, log_start: i64) {
        if log_start > self.start {
            let deleted = self.skip(self.start..log_start);
            self.tally.deleted += deleted;
            if deleted > 0 {
                self.waiting.drop_below(log_start);
            }
            self.tidy();
        }
    }

    /// Event: these dead letters are written, or never will be.
    pub(crate) fn archive(&mut self, offsets: impl Iterator<Item = i64>) {
        for offset in offsets {
            if self.letters.remove(offset..offset + 1) > 0 {
                self.note_change(offset..offset + 1);
            }
        }
        self.tidy();
    }

    fn unlock(&mut self, is_over: impl Fn(&Lock) -> bool, rules: Rules) -> u64 {
        let mut count = 0;
        for run in self.runs.iter_mut().filter(|run| run.lock.as_deref().is_some_and(&is_over)) {
            count += run.release(rules, &mut self.tally);
            self.changed.push(run.offsets.clone());
        }
        self.is_changed |= count > 0;
        self.tidy();
        count
    }

    /// Finishes the offsets that no member holds, because the log lacks their records. Returns their number.
    fn skip(&mut self, offsets: Range<i64>) -> u64 {
        let offsets = offsets.start.max(self.start)..offsets.end;
        if offsets.is_empty() {
            return 0;
        }
        let parked = self.waiting.unpark(offsets.clone());
        if parked > 0 {
            self.note_change(offsets.clone());
        }
        let count = parked + self.finish_free(offsets);
        self.has_skipped |= count > 0;
        count
    }

    /// Returns the number of offsets.
    fn finish_free(&mut self, offsets: Range<i64>) -> u64 {
        let mut count = 0;
        self.extend_to(offsets.end);
        for at in self.split(offsets) {
            if self.runs[at].is_free() {
                count += self.runs[at].length() as u64;
                self.runs[at].finish();
                self.note_change(self.runs[at].offsets.clone());
            }
        }
        self.advance();
        count
    }

    fn note_change(&mut self, offsets: Range<i64>) {
        self.is_changed = true;
        match self.changed.last_mut() {
            Some(last) if last.end == offsets.start => last.end = offsets.end,
            _ => self.changed.push(offsets),
        }
    }

    /// The runs that have any of these offsets.
    fn runs_in(&self, offsets: Range<i64>) -> impl Iterator<Item = &Run> {
        let at = self.runs.partition_point(|run| run.offsets.end <= offsets.start);
        self.runs.range(at..).take_while(move |run| run.offsets.start < offsets.end)
    }

    fn end(&self) -> i64 {
        self.runs.back().map_or(self.start, |run| run.offsets.end)
    }

    fn extend_to(&mut self, end: i64) {
        let (offsets, state) = (self.end()..end, RecordState::Available);
        if !offsets.is_empty() {
            self.runs.push_back(Run::new(offsets, state, 0));
        }
    }

    /// Splits the runs at both ends of these offsets of the window, and returns the indexes of those in between.
    fn split(&mut self, offsets: Range<i64>) -> Range<usize> {
        let [first, end] = [offsets.start, offsets.end].map(|offset| {
            let at = self.runs.partition_point(|run| run.offsets.end <= offset);
            let Some(run) = self.runs.get_mut(at).filter(|run| run.offsets.start < offset) else {
                return at;
            };
            let rest = Run { offsets: offset..run.offsets.end, ..run.clone() };
            run.offsets.end = offset;
            self.runs.insert(at + 1, rest);
            at + 1
        });
        first..end
    }

    fn advance(&mut self) {
        let waiting = self.waiting.ranges(self.start).next().map_or(i64::MAX, |it| it.0.start);
        let dead = self.letters.starting_at(self.start).next().map_or(i64::MAX, |it| it.0.start);
        let parked = waiting.min(dead);
        while let Some(run) =
            self.runs.front_mut().filter(|run| !run.is_unfinished() && run.key.is_none())
        {
            self.start = run.offsets.end.min(parked);
            run.offsets.start = self.start;
            if !run.offsets.is_empty() {
                return;
            }
            self.runs.pop_front();
        }
    }

    /// Parks dead records, moves the start past finished ones, and joins equal runs.
    fn tidy(&mut self) {
        for run in self.runs.iter_mut().filter(|run| run.is_dead()) {
            self.letters.insert(run.offsets.clone(), (run.state, run.delivery_count));
            run.finish();
        }
        self.advance();
        let (mut runs, mut end) = (Vec::from(std::mem::take(&mut self.runs)), self.start);
        for run in &runs {
            assert!(run.offsets.start == end && run.offsets.end > end, "the runs are consecutive");
            end = run.offsets.end;
        }
        runs.dedup_by(|next, run| {
            let is_equal = (run.state, run.delivery_count, &run.lock, run.must_wait)
                == (next.state, next.delivery_count, &next.lock, next.must_wait)
                && run.key.or(next.key).is_none();
            run.offsets.end = if is_equal { next.offsets.end } else { run.offsets.end };
            is_equal
        });
        runs.shrink_to(2 * runs.len() + 8);
        self.runs = runs.into();
    }
}

impl Run {
    fn new(offsets: Range<i64>, state: RecordState, delivery_count: u8) -> Run {
        Run { offsets, state, delivery_count, lock: None, key: None, must_wait: false }
    }

    fn length(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    fn is_free(&self) -> bool {
        self.state == RecordState::Available && self.lock.is_none()
    }

    fn is_unfinished(&self) -> bool {
        self.state != RecordState::Finished
    }

    fn is_dead(&self) -> bool {
        matches!(self.state, RecordState::Rejected | RecordState::Exhausted)
    }

    fn finish(&mut self) {
        (self.state, self.delivery_count, self.lock) = (RecordState::Finished, 0, None);
    }

    fn give_up(&mut self, state: RecordState, rules: Rules) {
        match rules.has_dead_letters {
            true => (self.state, self.lock) = (state, None),
            false => self.finish(),
        }
    }

    /// Returns its length.
    fn release(&mut self, rules: Rules, tally: &mut Tally) -> u64 {
        let length = self.length() as u64;
        self.lock = None;
        if self.delivery_count >= rules.delivery_limit {
            tally.exhausted += length;
            tally.discarded += if rules.has_dead_letters { 0 } else { length };
            self.give_up(RecordState::Exhausted, rules);
        }
        self.must_wait = self.is_free() && !rules.backoff.is_zero();
        length
    }
}

/// One acquisition.
struct Taking {
    lock: Rc<Lock>,
    wanted: Wanted,
    rules: Rules,
    /// For failing records: their delivery count, and how many more may follow.
    isolated: Option<u8>,
    left: i64,
    acquired: Vec<AcquiredRecords>,
}

impl Taking {
    /// The most records with this delivery count that may be added. Records that keep failing are delivered without
    /// others, and half of `size` with each attempt, so that one bad record does not exhaust its neighbours.
    fn most(&mut self, count: u8, size: i64) -> i64 {
        if self.acquired.is_empty() {
            let halvings = 1 + count.saturating_sub(self.rules.delivery_limit.div_ceil(2));
            let part = (size >> halvings).max(1);
            self.left = match self.rules.delivery_limit.saturating_sub(count) {
                0 | 1 => 1,
                // This takes the fewest responses for both attempts together.
                2 => part.min(size.isqrt().max(SHORT_RANGE)),
                _ => part,
            };
        }
        let most = match self.isolated {
            Some(isolated) if isolated == count => self.left,
            None if !self.rules.isolates(count) => i64::MAX,
            _ => 0,
        };
        if self.wanted.is_exact {
            most.min(self.wanted.records)
        } else {
            most
        }
    }

    fn note(&mut self, run: &Run, begins_batch: bool) {
        let Run { offsets, delivery_count, .. } = run.clone();
        self.wanted.records -= run.length();
        self.left -= run.length();
        let may_split = begins_batch && !self.wanted.is_exact;
        let continues = |last: &&mut AcquiredRecords| {
            (last.offsets.end, last.delivery_count) == (offsets.start, delivery_count)
                && !(may_split && offsets.start - last.offsets.start >= self.wanted.range_records)
        };
        match self.acquired.last_mut().filter(continues) {
            Some(last) => last.offsets.end = offsets.end,
            None => self.acquired.push(AcquiredRecords { offsets, delivery_count }),
        }
    }
}
