//! The fencing of windows, the assignor, and what a successor makes of a compacted log.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use rt::Instant;
use uuid::Uuid;

use super::changes::{Change, NamedChange};
use super::notes::{Notes, Timer};
use super::*;
use crate::consumer_groups::consumer_protocol::{Catalog, JOIN, LEAVE};
use crate::consumer_groups::coordinator::{Coordinator, GroupsConfig};
use crate::consumer_groups::tests::Topics;
use crate::consumer_groups::types::{GroupError, Now};
use crate::journal::RawRecord;

struct Harness {
    coordinator: Coordinator,
    topics: Topics,
    log: Vec<RawRecord>,
    now: Now,
}

impl Harness {
    fn new() -> Harness {
        let (topics, now) = (Topics::default(), Now { mono: Instant::ZERO, wall_ms: 0 });
        Harness { coordinator: coordinator(&topics, 0), topics, log: Vec::new(), now }
    }

    fn beat(&mut self, member: &str, epoch: i32) -> Result<(i32, Option<Partitions>), GroupError> {
        let request = ShareHeartbeat {
            group: "g".into(),
            member_id: member.into(),
            epoch,
            topics: (epoch == JOIN).then(|| ["t".to_owned()].into()),
            session_timeout_ms: 45_000,
            max_size: 200,
            ..ShareHeartbeat::default()
        };
        self.coordinator.share_heartbeat(self.now, request)
    }

    fn load(&mut self, term: u64) -> Result<NamedWindow, WindowError> {
        let partition = (self.topics.topic("t").unwrap().0, 0);
        let fenced = FencedWindow { term, ..FencedWindow::default() };
        self.coordinator.load_window(self.now, NamedWindow { group: "g".into(), partition, fenced })
    }

    fn store(&mut self, loaded: &NamedWindow, serial: u64, start: i64) -> Result<(), WindowError> {
        let fenced =
            FencedWindow { serial, window: Window::starting_at(start), ..loaded.fenced.clone() };
        self.coordinator.store_window(self.now, NamedWindow { fenced, ..loaded.clone() })
    }

    fn start(&self) -> Option<i64> {
        self.coordinator.windows("g").unwrap().first()?.1.start
    }

    /// Finishes one of 10,000 offsets.
    fn change(
        &mut self,
        loaded: &NamedWindow,
        serial: u64,
        offset: i64,
        notes: Notes,
    ) -> Result<bool, WindowError> {
        let patches =
            vec![(offset, Run { length: 1, state: RecordState::Finished, delivery_count: 0 })];
        let (token, base) = (loaded.fenced.token, Some(serial - 1));
        let change = Change {
            token,
            base,
            serial,
            offsets: 0..10_000,
            patches,
            has_dead_letters: false,
            notes,
        };
        let named = NamedChange { group: "g".into(), partition: loaded.partition, change };
        self.coordinator.store_change(self.now, named)
    }

    fn fail_over(&mut self) {
        self.fail_over_after_compacting(usize::MAX);
    }

    /// Compaction has removed the replaced records among the first `count`, and all their tombstones.
    fn fail_over_after_compacting(&mut self, count: usize) {
        self.log.extend(self.coordinator.take_encoded());
        let last =
            BTreeMap::from_iter(self.log.iter().zip(0..).map(|((key, _), at)| (key.clone(), at)));
        let mut places = 0..;
        self.log.retain(|(key, value)| {
            places.next().is_some_and(|at| at >= count || at == last[key] && value.is_some())
        });
        self.coordinator = coordinator(&self.topics, self.log.len() as u128 * 1000);
        for (key, value) in &self.log {
            self.coordinator.replay_encoded(key, value.as_deref()).unwrap();
        }
        self.coordinator.loaded(self.now);
    }
}

fn coordinator(topics: &Topics, mut random: u128) -> Coordinator {
    let random = move || {
        random += 2;
        random.to_be_bytes()
    };
    Coordinator::new(GroupsConfig::default(), Box::new(random), Rc::new(topics.clone()))
}

#[test]
fn only_the_last_loader_stores_and_never_an_older_state() {
    let mut harness = Harness::new();
    assert_eq!(harness.load(1), Err(WindowError::Missing));
    harness.beat("a", JOIN).unwrap();
    let old = harness.load(1).unwrap();
    assert_eq!([harness.store(&old, 2, 20), harness.store(&old, 1, 10)], [Ok(()), Ok(())]);
    harness.fail_over();
    assert_eq!((harness.store(&old, 2, 10), harness.start()), (Ok(()), Some(20)));
    let new = harness.load(2).unwrap();
    assert_eq!(new.fenced.window.start, Some(20));
    assert_eq!(
        (harness.store(&old, 3, 30), harness.load(1)),
        (Err(WindowError::Fenced), Err(WindowError::Fenced))
    );
    assert_eq!((harness.store(&new, 1, 25), harness.start()), (Ok(()), Some(25)));
}

#[test]
fn a_delayed_store_undoes_no_reset_and_no_deletion() {
    let mut harness = Harness::new();
    harness.beat("a", JOIN).unwrap();
    let loaded = harness.load(1).unwrap();
    let reset = |it: &mut Harness| {
        it.coordinator.reset_windows(
            it.now,
            "g",
            vec![("t".into(), vec![(0, Window::starting_at(7))])],
        )
    };
    assert_eq!(reset(&mut harness), Err(GroupError::NonEmptyGroup));
    harness.beat("a", LEAVE).unwrap();
    reset(&mut harness).unwrap();
    assert_eq!(
        (harness.store(&loaded, 1, 30), harness.start()),
        (Err(WindowError::Fenced), Some(7))
    );
    let loaded = harness.load(1).unwrap();
    harness.coordinator.delete_group(harness.now, "g").unwrap();
    harness.fail_over();
    assert!(harness.log.is_empty());
    assert_eq!(harness.store(&loaded, 1, 30), Err(WindowError::Missing));
    harness.beat("a", JOIN).unwrap();
    assert_eq!((harness.store(&loaded, 1, 30), harness.start()), (Err(WindowError::Fenced), None));
}

#[test]
fn changes_cost_the_same_in_any_window_and_survive_compaction_until_the_group_is_deleted() {
    let mut harness = Harness::new();
    harness.beat("a", JOIN).unwrap();
    let (loaded, mut bytes) = (harness.load(1).unwrap(), Vec::new());
    for serial in 1..=5000 {
        assert_eq!(
            harness.change(&loaded, serial, 2 * serial as i64 - 1, Notes::default()),
            Ok(true)
        );
        let records = harness.coordinator.take_encoded();
        bytes.push(
            records.iter().map(|(key, it)| key.len() + it.as_ref().map_or(0, Bytes::len)).sum(),
        );
        harness.log.extend(records);
        if serial % 211 == 0 {
            let before = harness.coordinator.windows("g");
            harness.fail_over_after_compacting(harness.log.len() * (serial as usize % 5) / 4);
            assert_eq!(harness.coordinator.windows("g"), before);
        }
    }
    let [early, late] =
        [&bytes[100..600], &bytes[4000..]].map(|it| it.iter().sum::<usize>() / it.len());
    assert!(late < 130 && late < early * 5 / 4, "{early} and {late} bytes for each change");
    assert_eq!(harness.coordinator.windows("g").unwrap()[0].1.progress(0), Some(5000));
    assert_eq!(harness.change(&loaded, 5002, 0, Notes::default()), Ok(false), "one is missing");
    assert_eq!(harness.change(&loaded, 5000, 0, Notes::default()), Ok(true), "it is a repetition");
    harness.fail_over();
    assert!((20..400).contains(&harness.log.len()), "{}", harness.log.len());
    harness.beat("a", LEAVE).unwrap();
    harness.coordinator.delete_group(harness.now, "g").unwrap();
    harness.fail_over();
    assert_eq!(harness.log, []);
}

#[test]
fn notes_reach_the_next_leader_for_the_open_records_that_its_log_has() {
    let mut harness = Harness::new();
    harness.beat("a", JOIN).unwrap();
    let mut asked = harness.load(1).unwrap();
    let timer = |offsets| Timer { delivery_count: 0, offsets, since_ms: 40 };
    let notes = |due_end, last, timers, keys| {
        let (due_end, arrivals) = (Some(due_end), vec![(70, last)]);
        Notes { clock_ms: 100, is_running: true, due_end, arrivals, timers, keys }
    };
    let sent =
        notes(20, 90, vec![timer(1..2), timer(10..60)], vec![(0, 7), (1, 7), (2, 0), (50, 8)]);
    assert_eq!(harness.change(&asked, 1, 1, sent), Ok(true));
    harness.fail_over();
    assert!(harness.coordinator.windows_with_work().eq([("g".to_owned(), asked.partition)]));
    asked.fenced = FencedWindow { term: 2, token: 0, serial: 1, window: Window::starting_at(50) };
    let (loaded, found) = harness.coordinator.load_with_notes(harness.now, asked).unwrap();
    assert_eq!(found, notes(20, 50, vec![timer(10..50)], vec![(0, 7), (2, 0)]));
    assert_eq!([9, 10, 50].map(|offset| found.waited_ms(offset, 0)), [None, Some(60), None]);
    assert_eq!(Notes::decode_with_window(&found.encode_with(&loaded)), Ok((loaded, found)));
}

#[test]
fn a_reset_keeps_the_arrivals_unless_another_leader_may_have_other_records() {
    for (term, due_end) in [(1, Some(20)), (2, None)] {
        let mut harness = Harness::new();
        harness.beat("a", JOIN).unwrap();
        let (mut asked, now) = (harness.load(1).unwrap(), harness.now);
        let unfollowed = |harness: &Harness, term| {
            harness.coordinator.unfollowed_windows(&|_| true, &|_| Some(term)).len()
        };
        assert_eq!(unfollowed(&harness, 1), 0, "no load may decide where a group starts");
        harness.change(&asked, 1, 1, Notes { due_end: Some(20), ..Notes::default() }).unwrap();
        assert_eq!([1, 2].map(|term| unfollowed(&harness, term)), [0, 1]);
        harness.beat("a", LEAVE).unwrap();
        let windows = vec![("t".into(), vec![(0, Window::starting_at(5))])];
        harness.coordinator.reset_windows(now, "g", windows).unwrap();
        harness.fail_over();
        assert_eq!(unfollowed(&harness, 1), 1);
        asked.fenced = FencedWindow { term, ..FencedWindow::default() };
        assert_eq!(harness.coordinator.load_with_notes(now, asked).unwrap().1.due_end, due_end);
    }
}

#[test]
fn a_restored_back_off_starts_without_a_worker_and_only_once() {
    let mut harness = Harness::new();
    let released = Run { length: 1, state: RecordState::Available, delivery_count: 1 };
    let windows = vec![("t".into(), vec![(0, Window { start: Some(0), runs: vec![released] })])];
    harness.coordinator.reset_windows(harness.now, "g", windows).unwrap();
    assert_eq!(harness.coordinator.windows_with_work().count(), 1);
    let mut asked = harness.load(1).unwrap();
    harness.change(&asked, 1, 1, Notes { clock_ms: 100, ..Notes::default() }).unwrap();
    harness.fail_over();
    asked.fenced = FencedWindow { term: 2, token: 0, serial: 1, window: Window::starting_at(50) };
    let (_, notes) = harness.coordinator.load_with_notes(harness.now, asked).unwrap();
    assert_eq!(notes.waited_ms(0, 1), Some(100));
}

#[test]
fn members_outlast_their_coordinator_until_their_sessions_end() {
    let mut harness = Harness::new();
    let (epoch, assigned) = harness.beat("a", JOIN).unwrap();
    assert_eq!(
        (assigned.map(|it| it.len()), harness.beat("a", epoch)),
        (Some(7), Ok((epoch, None)))
    );
    harness.fail_over();
    assert_eq!(harness.beat("a", epoch).unwrap().1.map(|it| it.len()), Some(7));
    harness.now.mono = harness.now.mono + Duration::from_secs(46);
    harness.coordinator.tick(harness.now);
    harness.coordinator.expire_offsets(harness.now);
    assert_eq!(harness.beat("a", epoch), Err(GroupError::UnknownMemberId));
    assert_eq!(harness.coordinator.windows("g").unwrap().len(), 7);
    harness.topics.delete("t");
    harness.coordinator.forget_deleted_topics(harness.now, &*harness.topics.ids(), None, 10);
    assert_eq!(harness.coordinator.windows("g"), Ok(Vec::new()));
}

#[test]
fn the_lag_leaves_out_finished_and_deleted_records() {
    let run = |length, state| Run { length, state, delivery_count: 0 };
    let runs = vec![
        run(2, RecordState::Available),
        run(4, RecordState::Finished),
        run(1, RecordState::Rejected),
    ];
    let mut window = Window { start: Some(10), runs };
    assert_eq!(
        [0, 11, 13, 20].map(|log_start| window.progress(log_start)),
        [14, 15, 16, 20].map(Some)
    );
    assert!(!window.truncate(17) && window.truncate(13));
    assert_eq!(window.runs, [run(2, RecordState::Available), run(1, RecordState::Finished)]);
    assert!(window.truncate(4) && window == Window::starting_at(4));
}

proptest! {
    #[test]
    fn every_member_and_partition_is_assigned(count in 1..12i32, sizes in prop::collection::vec(1..20usize, 1..8)) {
        let partitions = Vec::from_iter((0..count).map(|number| (Uuid::nil(), number)));
        let mut targets = Vec::new();
        for members in sizes {
            targets.resize(members, Partitions::new());
            let subscribed = BTreeMap::from([(Vec::from_iter(0..members), partitions.clone())]);
            targets = assignor::assign(&subscribed, &Vec::from_iter(&targets));
            for partition in &partitions {
                let sharers = targets.iter().filter(|it| it.contains(partition)).count();
                prop_assert_eq!(sharers, members.div_ceil(partitions.len()));
            }
            let loads = Vec::from_iter(targets.iter().map(Partitions::len));
            let (least, most) = (*loads.iter().min().unwrap(), *loads.iter().max().unwrap());
            prop_assert!(least >= 1 && most - least <= 1, "{loads:?}");
            prop_assert_eq!(&assignor::assign(&subscribed, &Vec::from_iter(&targets)), &targets);
        }
    }

    #[test]
    fn any_bytes_decode_or_fail(bytes in prop::collection::vec(prop_oneof![Just(0u8), any::<u8>()], 0..90)) {
        for named in NamedWindow::decode_all(&bytes).unwrap_or_default() {
            named.fenced.window.progress(0);
            prop_assert_eq!(NamedWindow::decode_all(&named.encode()), Ok(vec![named]));
        }
        for named in NamedChange::decode_all(&[&[0; 38], &bytes[..]].concat()).unwrap_or_default() {
            let mut window = changes::StoredWindow::default();
            window.apply(Change { serial: 1, ..named.change.clone() });
            window.to_full().0.window.progress(0);
            prop_assert_eq!(NamedChange::decode_all(&named.encode()), Ok(vec![named]));
        }
    }
}

#[test]
fn pending_dead_letters_are_listed_and_prevent_a_reset_and_a_deletion() {
    let mut harness = Harness::new();
    harness.beat("a", JOIN).unwrap();
    let (mut loaded, now) = (harness.load(1).unwrap(), harness.now);
    let rejected = Run { length: 1, state: RecordState::Rejected, delivery_count: 1 };
    (loaded.fenced.serial, loaded.fenced.window) =
        (1, Window { start: Some(0), runs: vec![rejected] });
    harness.coordinator.store_window(now, loaded.clone()).unwrap();
    harness.beat("a", LEAVE).unwrap();
    harness.fail_over();
    assert!(harness.coordinator.pending_dead_letters().eq([("g".to_owned(), loaded.partition)]));
    assert!(harness
        .coordinator
        .reset_windows(now, "g", vec![("t".into(), vec![(0, Window::starting_at(5))])])
        .is_err());
    assert!(harness.coordinator.delete_windows(now, "g", &[loaded.partition.0]).is_err());
    assert!(harness.coordinator.delete_group(now, "g").is_err());
    harness.store(&loaded, 2, 1).unwrap();
    assert_eq!(harness.coordinator.delete_group(now, "g"), Ok(()));
}
