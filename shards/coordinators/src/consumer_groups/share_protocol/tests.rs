//! The fencing of windows, the assignor, and what a successor makes of a compacted log.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use proptest::prelude::*;
use rt::Instant;
use uuid::Uuid;

use super::records::ShareRecord;
use super::*;
use crate::consumer_groups::consumer_protocol::{Catalog, JOIN, LEAVE};
use crate::consumer_groups::coordinator::{Coordinator, GroupsConfig};
use crate::consumer_groups::tests::Topics;
use crate::consumer_groups::types::{GroupError, Now};

struct World {
    coordinator: Coordinator,
    topics: Topics,
    compacted: BTreeMap<Bytes, Option<Bytes>>,
    now: Now,
}

impl World {
    fn new() -> World {
        let (topics, now) = (Topics::default(), Now { mono: Instant::ZERO, wall_ms: 0 });
        World { coordinator: coordinator(&topics, 0), topics, compacted: BTreeMap::new(), now }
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

    fn fail_over(&mut self) {
        self.compacted.extend(self.coordinator.take_encoded());
        self.coordinator = coordinator(&self.topics, self.compacted.len() as u128 * 1000);
        for (key, value) in self.compacted.iter().filter(|(_, value)| value.is_some()) {
            let (group, record) = ShareRecord::decode(key, value.as_deref()).unwrap();
            self.coordinator.replay_share(&group, record);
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
    let mut world = World::new();
    assert_eq!(world.load(1), Err(WindowError::Missing));
    world.beat("a", JOIN).unwrap();
    let old = world.load(1).unwrap();
    assert_eq!([world.store(&old, 2, 20), world.store(&old, 1, 10)], [Ok(()), Ok(())]);
    world.fail_over();
    assert_eq!((world.store(&old, 2, 10), world.start()), (Ok(()), Some(20)));
    let new = world.load(2).unwrap();
    assert_eq!(new.fenced.window.start, Some(20));
    assert_eq!(
        (world.store(&old, 3, 30), world.load(1)),
        (Err(WindowError::Fenced), Err(WindowError::Fenced))
    );
    assert_eq!((world.store(&new, 1, 25), world.start()), (Ok(()), Some(25)));
}

#[test]
fn a_delayed_store_undoes_no_reset_and_no_deletion() {
    let mut world = World::new();
    world.beat("a", JOIN).unwrap();
    let loaded = world.load(1).unwrap();
    let reset = |it: &mut World| {
        it.coordinator.reset_windows(
            it.now,
            "g",
            vec![("t".into(), vec![(0, Window::starting_at(7))])],
        )
    };
    assert_eq!(reset(&mut world), Err(GroupError::NonEmptyGroup));
    world.beat("a", LEAVE).unwrap();
    reset(&mut world).unwrap();
    assert_eq!((world.store(&loaded, 1, 30), world.start()), (Err(WindowError::Fenced), Some(7)));
    let loaded = world.load(1).unwrap();
    world.coordinator.delete_group(world.now, "g").unwrap();
    world.fail_over();
    assert!(world.compacted.values().all(Option::is_none));
    assert_eq!(world.store(&loaded, 1, 30), Err(WindowError::Missing));
    world.beat("a", JOIN).unwrap();
    assert_eq!((world.store(&loaded, 1, 30), world.start()), (Err(WindowError::Fenced), None));
}

#[test]
fn members_outlast_their_coordinator_until_their_sessions_end() {
    let mut world = World::new();
    let (epoch, assigned) = world.beat("a", JOIN).unwrap();
    assert_eq!((assigned.map(|it| it.len()), world.beat("a", epoch)), (Some(7), Ok((epoch, None))));
    world.fail_over();
    assert_eq!(world.beat("a", epoch).unwrap().1.map(|it| it.len()), Some(7));
    world.now.mono = world.now.mono + Duration::from_secs(46);
    world.coordinator.tick(world.now);
    world.coordinator.expire_offsets(world.now);
    assert_eq!(world.beat("a", epoch), Err(GroupError::UnknownMemberId));
    assert_eq!(world.coordinator.windows("g").unwrap().len(), 7);
    world.topics.delete("t");
    world.coordinator.forget_deleted_topics(world.now, &*world.topics.ids(), None, 10);
    assert_eq!(world.coordinator.windows("g"), Ok(Vec::new()));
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
    }
}

#[test]
fn pending_dead_letters_are_listed_and_prevent_a_reset_and_a_deletion() {
    let mut world = World::new();
    world.beat("a", JOIN).unwrap();
    let (mut loaded, now) = (world.load(1).unwrap(), world.now);
    let rejected = Run { length: 1, state: RecordState::Rejected, delivery_count: 1 };
    (loaded.fenced.serial, loaded.fenced.window) =
        (1, Window { start: Some(0), runs: vec![rejected] });
    world.coordinator.store_window(now, loaded.clone()).unwrap();
    world.beat("a", LEAVE).unwrap();
    world.fail_over();
    assert!(world.coordinator.pending_dead_letters().eq([("g".to_owned(), loaded.partition)]));
    assert!(world
        .coordinator
        .reset_windows(now, "g", vec![("t".into(), vec![(0, Window::starting_at(5))])])
        .is_err());
    assert!(world.coordinator.delete_windows(now, "g", &[loaded.partition.0]).is_err());
    assert!(world.coordinator.delete_group(now, "g").is_err());
    world.store(&loaded, 2, 1).unwrap();
    assert_eq!(world.coordinator.delete_group(now, "g"), Ok(()));
}
