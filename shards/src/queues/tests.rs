//! The window under random events, against a model with one entry for each offset. `tests/differential` compares single
//! steps with Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinators::consumer_groups::share_protocol::changes::{Change, NamedChange, StoredWindow};
use coordinators::consumer_groups::share_protocol::notes::{self, Notes, Timer};
use coordinators::consumer_groups::share_protocol::{
    self as stored, FencedWindow, NamedWindow, RecordState,
};
use proptest::prelude::*;
use rt::Instant;

use super::settings::WAITING_LIMIT;
use super::stores::RPC_BYTES;
use super::window::{Chunk, Holder, Key, Keys, Rules, Verdict, Versions, Wanted, Window};

const END: i64 = 400;
const SECOND: Duration = Duration::from_secs(1);
const PLAIN: Rules = Rules {
    delivery_limit: 4,
    window_limit: 25,
    has_dead_letters: true,
    passes_dead_letters: true,
    is_ordered: false,
    backoff: Duration::ZERO,
    backoff_max: Duration::from_secs(3),
    waiting_limit: 90,
    busy_limit: 45,
    due_end: i64::MAX,
};

fn key(offset: i64) -> Option<Key> {
    Key::new((offset * offset / 7 % 11) as u64)
}

fn records() -> impl Iterator<Item = i64> {
    log().into_iter().filter(|it| !it.is_gap).flat_map(|it| it.offsets)
}

fn holder(session: u64) -> Holder {
    Holder { group: "g".into(), member: session.to_string().into(), session }
}

/// Batches of 1 to 60 offsets, of which every fifth is a gap.
fn log() -> Vec<Chunk> {
    let ends = [3, 4, 14, 74, 80, 81, 82, 100, 160, 260, 261, 270, 300, 340, 370, END];
    let starts = [0].into_iter().chain(ends);
    starts
        .zip(ends)
        .enumerate()
        .map(|(at, (start, end))| Chunk { offsets: start..end, is_gap: at % 5 == 4 })
        .collect()
}

struct Model {
    window: Window,
    rules: Rules,
    now: Instant,
    versions: Versions,
    coordinator: StoredWindow,
    /// The serial number that it has, if the leader knows that.
    base: Option<u64>,
    /// The records that the stored window has as ended.
    stored_ends: BTreeSet<i64>,
    /// The earliest time of each released record's next delivery.
    retries: BTreeMap<i64, Instant>,
    held: BTreeMap<i64, u64>,
    counts: BTreeMap<i64, u8>,
    /// Accepted, or written as a dead letter.
    done: BTreeSet<i64>,
    log_start: i64,
}

impl Model {
    fn new(rules: Rules) -> Model {
        let (window, now, stored_ends, retries, held, counts, done) = Default::default();
        let versions = Versions { stored: 0, next: 1 };
        Model {
            window,
            rules,
            now,
            versions,
            coordinator: StoredWindow::new(FencedWindow::default()),
            base: None,
            stored_ends,
            retries,
            held,
            counts,
            done,
            log_start: 0,
        }
    }

    fn settle(&mut self) {
        self.window.settle(self.now, self.versions, self.rules);
        self.window.check(self.rules);
        self.versions.next += u64::from(self.window.take_changes().0);
    }

    /// A store whose response is lost.
    fn send(&mut self, does_arrive: bool) -> u64 {
        let serial = self.coordinator.to_full().0.serial + 1;
        let change = Change { serial, ..self.window.take_change(self.base.take(), self.now) };
        let sent = NamedChange { group: "g".to_owned(), partition: Default::default(), change };
        assert_eq!(NamedChange::decode_all(&sent.encode()).unwrap(), std::slice::from_ref(&sent));
        assert!(!does_arrive || self.coordinator.apply(sent.change));
        serial
    }

    fn store(&mut self) {
        self.base = Some(self.send(true));
        self.versions.stored = self.versions.next - 1;
        let stored = self.window.stored();
        assert_eq!(*self.coordinator.window(), stored);
        let mut end = stored.start.unwrap();
        self.stored_ends = (0..end).collect();
        for run in stored.runs {
            let is_ended = run.state != RecordState::Available;
            self.stored_ends.extend((end..end + run.length).filter(|_| is_ended));
            end += run.length;
        }
        self.settle();
    }

    fn check_turn(&self, offset: i64) {
        assert!(self.retries.get(&offset).is_none_or(|at| *at <= self.now), "{offset} is early");
        assert!(offset < self.rules.due_end, "{offset} is not due");
        let is_earlier = |it: &i64| *it < offset && key(*it).is_some() && key(*it) == key(offset);
        let open = records().filter(is_earlier).find(|it| !self.stored_ends.contains(it));
        assert!(!self.rules.is_ordered || open.is_none(), "{offset} passes {open:?}");
    }

    fn unlock(&mut self, is_meant: impl Fn(i64, u64) -> bool) {
        for (offset, _) in self.held.iter().filter(|(offset, it)| is_meant(**offset, **it)) {
            let wait = (self.rules.backoff * (1 << (self.counts[offset] - 1))).min(3 * SECOND);
            self.retries.insert(*offset, self.now + wait);
        }
        self.held.retain(|offset, it| !is_meant(*offset, *it));
    }

    fn acquire(&mut self, session: u64, records: i64, is_exact: bool) -> usize {
        self.window.follow_log_start(self.log_start);
        self.settle();
        let unread = self.window.next_unread(5, self.rules).map(|it| it.start);
        if let Some(from) = unread.filter(|it| *it < END) {
            let offsets = from..END.min(from + 2 * records);
            let found = self::records().filter(|it| offsets.contains(it));
            let read = Keys { records: found.map(|it| (it, key(it))).collect(), offsets };
            let keys = self.window.noted_keys(from, records as usize).unwrap_or(read);
            assert!(keys.records.iter().all(|(offset, it)| *it == key(*offset)));
            self.window.admit(&keys, self.now, self.rules);
            self.settle();
        }
        let isolated = self.window.next_isolated(self.rules);
        let Some(from) = self.window.next_offset(0, self.rules) else { return 0 };
        let chunks = Vec::from_iter(log().into_iter().filter(|it| it.offsets.end > from));
        let (wanted, until) = (
            Wanted { records, is_exact, range_records: 5 },
            Instant::ZERO + Duration::from_secs(session),
        );
        let (acquired, mut count) = (
            self.window.acquire(&chunks, (&holder(session), until), (wanted, isolated), self.rules),
            0,
        );
        for it in acquired {
            for offset in it.offsets {
                assert!(
                    offset >= self.log_start
                        && log().iter().any(|it| !it.is_gap && it.offsets.contains(&offset))
                );
                assert!(
                    !self.done.contains(&offset) && self.held.insert(offset, session).is_none(),
                    "{offset} returns"
                );
                assert_eq!(
                    self.counts.insert(offset, it.delivery_count).unwrap_or(0) + 1,
                    it.delivery_count
                );
                assert!(it.delivery_count <= self.rules.delivery_limit);
                self.check_turn(offset);
                count += 1;
            }
        }
        assert!(!is_exact || count as i64 <= records);
        count
    }

    fn acknowledge(&mut self, session: u64, offsets: &[i64], verdict: Verdict) {
        let all = Vec::from_iter(offsets.iter().map(|it| (*it..it + 1, verdict)));
        let before = self.window.stored();
        let outcome = self.window.acknowledge(
            &holder(session),
            &all,
            Instant::ZERO + Duration::from_secs(session),
            self.rules,
        );
        let floor = before.start.unwrap();
        assert_eq!(
            outcome.is_ok(),
            offsets.iter().all(|it| *it < floor || self.held.get(it) == Some(&session))
        );
        match outcome {
            Ok(()) if verdict != Verdict::Renew => self.unlock(|it, _| offsets.contains(&it)),
            _ => assert_eq!(self.window.stored(), before),
        }
        self.done.extend(offsets.iter().filter(|_| outcome.is_ok() && verdict == Verdict::Accept));
    }

    fn write_letters(&mut self) {
        let letters = Vec::from_iter(self.window.dead_letters().map(|it| it.0));
        self.window.archive(letters.iter().copied());
        self.done.extend(letters);
    }

    fn step(&mut self, (kind, session, number): (u8, u64, u8)) {
        let own = self.held.iter().filter(|(_, it)| **it == session).map(|(offset, _)| *offset);
        let some = Vec::from_iter(own.step_by(1 + usize::from(number % 3)));
        match kind {
            0..=3 => drop(self.acquire(session, 1 + i64::from(number % 30), kind == 0)),
            4..=8 => {
                let verdicts = [
                    Verdict::Accept,
                    Verdict::Release,
                    Verdict::Release,
                    Verdict::Reject,
                    Verdict::Renew,
                ];
                self.acknowledge(session, &some, verdicts[usize::from(kind - 4)]);
            }
            9 => self.acknowledge(session, &[number.into()], Verdict::Accept),
            10 => {
                self.window.release(session, self.rules);
                self.unlock(|_, it| it == session);
            }
            11 => {
                self.window.expire(Instant::ZERO + Duration::from_secs(session), self.rules);
                self.unlock(|_, it| it <= session);
            }
            12 => {
                self.store();
                let (FencedWindow { window: stored, .. }, notes) = self.coordinator.to_full();
                self.window = Window::new(stored.start.unwrap(), &stored.runs);
                let notes = if number % 4 > 0 {
                    notes
                } else {
                    Notes { clock_ms: notes.clock_ms, ..Notes::default() }
                };
                self.window.resume(notes, self.now, self.rules);
                self.settle();
                assert_eq!(self.window.stored(), stored);
                self.window.follow_log_start(self.log_start);
                std::mem::take(&mut self.held)
                    .keys()
                    .for_each(|it| *self.counts.get_mut(it).unwrap() -= 1);
            }
            13 if number < 60 => {
                self.log_start += i64::from(number % 10);
                self.window.follow_log_start(self.log_start);
            }
            15 | 16 if number < 50 => drop(self.send(kind == 15)),
            15 | 16 => self.store(),
            17 => self.now = self.now + SECOND * u32::from(number) / 100,
            18 => self.rules.due_end = self.rules.due_end.saturating_add(number.into()),
            _ => self.write_letters(),
        }
        self.settle();
        let per_record = if self.rules.is_sparse() { 4 } else { 2 };
        assert!(self.window.runs() <= per_record * self.rules.window_limit as usize + 1);
    }
}

proptest! {
    #[test]
    fn no_record_is_lost_or_early_and_no_finished_one_returns(
        steps in prop::collection::vec((0..19u8, 1..4u64, any::<u8>()), 0..200),
        (is_ordered, seconds, due_end) in (any::<bool>(), 0..2u32, prop::sample::select(&[0, i64::MAX][..])),
    ) {
        let mut model = Model::new(Rules { is_ordered, backoff: SECOND * seconds, due_end, ..PLAIN });
        steps.into_iter().for_each(|step| model.step(step));
        model.step((11, 9, 0));
        model.rules.due_end = i64::MAX;
        for _ in 0..2 * END {
            if model.window.stored().start == Some(END) {
                break;
            }
            [14, 15, 17, 1].into_iter().for_each(|kind| model.step((kind, 1, 99)));
            model.acknowledge(1, &Vec::from_iter(model.held.keys().copied()), Verdict::Accept);
            model.settle();
        }
        model.store();
        prop_assert_eq!((model.window.stored().start, model.window.bytes()), (Some(END), 0));
        prop_assert!(records().all(|it| it < model.log_start || model.done.contains(&it)));
    }
}

#[test]
fn dead_letters_hold_no_lock_and_no_key_until_too_many_wait() {
    for (is_ordered, backoff) in [(false, Duration::ZERO), (false, SECOND), (true, Duration::ZERO)]
    {
        let rules = Rules { is_ordered, backoff, busy_limit: PLAIN.waiting_limit, ..PLAIN };
        let mut model = Model::new(rules);
        let reject_all = |model: &mut Model| {
            for _ in 0..END {
                model.acquire(1, 5, true);
                model.acknowledge(1, &Vec::from_iter(model.held.keys().copied()), Verdict::Reject);
                model.settle();
                model.store();
            }
            model.counts.len()
        };
        let rejected = reject_all(&mut model);
        assert!((rules.waiting_limit..rules.waiting_limit + 10).contains(&rejected), "{rejected}");

        let next_leader = (12, 1, 1);
        model.step(next_leader);
        assert_eq!(reject_all(&mut model), rejected);
        assert!(model.window.dead_letters().map(|it| it.0).eq(model.counts.keys().copied()));
        model.write_letters();
        assert!(reject_all(&mut model) >= rejected + rules.waiting_limit);
    }
}

#[test]
fn the_longest_window_fits_into_an_rpc() {
    let run = |length, state, delivery_count| stored::Run { length, state, delivery_count };
    let pair = [run(1, RecordState::Available, 24), run(7_669, RecordState::Finished, 0)];
    let window = stored::Window { start: Some(0), runs: pair.repeat(WAITING_LIMIT + 20_000) };
    let fenced = FencedWindow { window, ..FencedWindow::default() };
    let named = NamedWindow { group: "g".repeat(32_767), partition: Default::default(), fenced };
    assert!(named.encode().len() + RPC_BYTES < replication::RPC_MAX_BYTES - 1024);
    assert_eq!(NamedWindow::decode_all(&named.encode()).unwrap(), [named]);
}

#[test]
fn the_longest_notes_fit_into_a_record() {
    let offsets =
        (0..WAITING_LIMIT as i64 + 20_000).map(|it| (1 << 50) + it * 7_670 + it % 3 * 600);
    let timer = |at: i64| Timer { delivery_count: 24, offsets: at..at + 1, since_ms: 1 << 40 };
    let notes = Notes {
        timers: offsets.clone().step_by(17).take(notes::TIMERS_MAX).map(timer).collect(),
        keys: offsets.zip((0..notes::DIFFERENT_KEYS_MAX as u64).cycle()).collect(),
        ..Notes::default()
    };
    let change = Change { notes, ..Change::default() };
    let named = NamedChange { group: "g".repeat(32_767), partition: Default::default(), change };
    assert!(named.encode().len() < 1_000_000);
}

#[test]
fn a_window_is_packed_only_if_all_nodes_can_read_that() {
    let run =
        |at| stored::Run { length: 1, state: RecordState::Available, delivery_count: at as u8 };
    let window = stored::Window { start: Some(0), runs: (0..20_001).map(run).collect() };
    let fenced = FencedWindow { window, ..FencedWindow::default() };
    let named = NamedWindow { group: "g".to_owned(), partition: Default::default(), fenced };
    let [plain, packed] = [false, true].map(|may_pack| named.encode_as(may_pack));
    assert_eq!((plain.len() / 20_001, packed.len() / 20_001), (10, 1));
    assert_eq!(NamedWindow::decode_all(&[plain, packed].concat()).unwrap(), [named.clone(), named]);
}
