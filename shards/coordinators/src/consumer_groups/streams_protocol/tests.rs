//! No task is assigned twice, even if responses are lost or the coordinator fails over.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::streams_group_heartbeat_request as request;
use kafka_protocol::messages::streams_group_heartbeat_response::TaskIds;
use kafka_protocol::messages::GroupId;
use proptest::prelude::*;
use rt::Instant;
use uuid::Uuid;

use super::layout::Layout;
use super::topology::CopartitionGroup;
use super::*;
use crate::consumer_groups::consumer_protocol::{Catalog, JOIN, LEAVE};
use crate::consumer_groups::coordinator::{Coordinator, GroupsConfig};
use crate::consumer_groups::types::Now;

struct Counts(&'static [(&'static str, i32)]);

impl Catalog for Counts {
    fn topic(&self, name: &str) -> Option<(Uuid, i32)> {
        self.0.iter().find(|it| it.0 == name).map(|it| (Uuid::max(), it.1))
    }
    fn name(&self, _: Uuid) -> Option<String> {
        None
    }
    fn names(&self) -> Vec<String> {
        Vec::new()
    }
    fn version(&self) -> u64 {
        0
    }
    fn setting(&self, _: &str, _: &str) -> Option<i32> {
        None
    }
}

/// Subtopology 0 repartitions `in`. Subtopology 1 joins that with `table`, and has a store.
fn topology() -> Topology {
    let internal = |name: &str| vec![TopicInfo { name: name.into(), ..TopicInfo::default() }];
    let first = Subtopology {
        id: "0".into(),
        source_topics: vec!["in".into()],
        repartition_sink_topics: vec!["re".into()],
        ..Subtopology::default()
    };
    let joined = CopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..Default::default()
    };
    let second = Subtopology {
        id: "1".into(),
        source_topics: vec!["table".into()],
        repartition_source_topics: internal("re"),
        state_changelog_topics: internal("log"),
        copartition_groups: vec![joined],
        ..Subtopology::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

const READY: Counts = Counts(&[("in", 5), ("table", 3), ("re", 3), ("log", 3)]);

#[test]
fn a_topology_gets_tasks_only_when_all_its_topics_fit() {
    let of = |counts| Layout::of(&topology(), &Counts(counts)).unwrap();
    let code = |counts| of(counts).status.map(|it| it.status_code);
    assert_eq!(code(&[("in", 5)]), Some(status::MISSING_SOURCE_TOPICS));
    assert_eq!(
        code(&[("in", 5), ("table", 3), ("log", 2)]),
        Some(status::INCORRECTLY_PARTITIONED_TOPICS)
    );
    let missing =
        of(&[("in", 5), ("table", 3)]).missing.into_iter().map(|it| (it.name, it.partitions));
    assert_eq!(Vec::from_iter(missing), [("log".into(), 3), ("re".into(), 3)]);
    assert_eq!(of(READY.0).tasks, [5, 3]);

    let mut unjoined = topology();
    unjoined.subtopologies[1].copartition_groups.clear();
    assert_eq!(
        Layout::of(&unjoined, &Counts(&[("in", 5), ("table", 3)])).unwrap().counts["log"],
        5
    );
    assert!(Layout::of(&unjoined, &Counts(&[("in", 20_000), ("table", 3)])).is_err());
    unjoined.subtopologies[0].repartition_sink_topics.clear();
    assert!(Layout::of(&unjoined, &READY).is_err());
}

#[test]
fn a_foreign_key_join_gets_the_counts_of_kafka_and_accepts_those_of_the_classic_protocol() {
    let subtopology = |id: &str, sources: &[&str], input: &str, sinks: &[&str]| Subtopology {
        id: id.into(),
        source_topics: sources.iter().map(ToString::to_string).collect(),
        repartition_source_topics: vec![TopicInfo { name: input.into(), ..TopicInfo::default() }],
        repartition_sink_topics: sinks.iter().map(ToString::to_string).collect(),
        copartition_groups: match sources {
            [] => Vec::new(),
            _ => topology().subtopologies.remove(1).copartition_groups,
        },
        ..Subtopology::default()
    };
    let subtopologies = vec![
        subtopology("0", &["orders"], "response", &["registration", "sum"]),
        subtopology("1", &["customers"], "registration", &["response"]),
        subtopology("2", &[], "sum", &[]),
    ];
    let join = Topology { epoch: 0, subtopologies };
    let sum = |counts| Layout::of(&join, &Counts(counts)).unwrap().counts.get("sum").copied();
    assert_eq!(sum(&[("orders", 3), ("customers", 6)]), Some(3));
    assert_eq!(sum(&[("orders", 3), ("customers", 6), ("registration", 6)]), Some(3));
    assert_eq!(sum(&[("orders", 3), ("customers", 6), ("sum", 6)]), Some(6));
    assert_eq!(sum(&[("orders", 3), ("customers", 6), ("sum", 1)]), None);
    assert_eq!(sum(&[("orders", 3), ("customers", 6), ("response", 6)]), None);
}

#[derive(Clone, Default)]
struct Client {
    epoch: i32,
    /// Active and standby tasks: those that it runs, and those that it was last told to run.
    owned: [Vec<TaskIds>; 2],
    told: [Vec<TaskIds>; 2],
}

struct Harness {
    coordinator: Coordinator,
    /// Each key's last value, in the order of the log.
    compacted: Vec<(Bytes, Option<Bytes>)>,
    clients: BTreeMap<usize, Client>,
    now: Now,
    /// The topics that the sender of the last heartbeat was to create.
    missing_topics: Vec<TopicInfo>,
}

fn coordinator() -> Coordinator {
    Coordinator::new(GroupsConfig::default(), Box::new(|| [7; 16]), Rc::new(READY))
}

fn flat(ids: &[TaskIds]) -> impl Iterator<Item = (&str, i32)> {
    ids.iter()
        .flat_map(|it| it.partitions.iter().map(|number| (it.subtopology_id.as_str(), *number)))
}

impl Harness {
    fn new() -> Harness {
        let now = Now { mono: Instant::ZERO, wall_ms: 0 };
        Harness {
            coordinator: coordinator(),
            compacted: Vec::new(),
            clients: BTreeMap::new(),
            now,
            missing_topics: Vec::new(),
        }
    }

    /// Two members share a process.
    fn send(
        &mut self,
        number: usize,
        epoch: i32,
        topology: Topology,
    ) -> Result<StreamsGroupHeartbeatResponse, StreamsError> {
        let owned = self.clients.get(&number).map(|it| it.owned.clone()).unwrap_or_default();
        let reported = |it: TaskIds| {
            request::TaskIds::default()
                .with_subtopology_id(it.subtopology_id)
                .with_partitions(it.partitions)
        };
        let [active, standby] = owned.map(|all| all.into_iter().map(reported).collect());
        let request = StreamsGroupHeartbeatRequest::default()
            .with_group_id(GroupId("g".into()))
            .with_member_id(number.to_string().into())
            .with_member_epoch(epoch)
            .with_rebalance_timeout_ms(1_000_000)
            .with_process_id(Some((number / 2).to_string().into()))
            .with_active_tasks(Some(active))
            .with_standby_tasks(Some(standby))
            .with_warmup_tasks(Some(Vec::new()));
        let beat = StreamsHeartbeat {
            request,
            topology: (epoch == JOIN).then_some(topology),
            session_timeout_ms: 45_000,
            standby_replicas: 1,
            max_size: 9,
            ..Default::default()
        };
        let outcome = self.coordinator.streams_heartbeat(self.now, beat)?;
        self.missing_topics = outcome.missing_topics;
        Ok(outcome.response)
    }

    fn beat(&mut self, number: usize, is_lost: bool) {
        let epoch = self.clients.entry(number).or_default().epoch;
        let (response, client) =
            (self.send(number, epoch, topology()), self.clients.get_mut(&number).unwrap());
        match response {
            Ok(response) if !is_lost => {
                client.epoch = response.member_epoch;
                if let (Some(active), Some(standby)) =
                    (response.active_tasks, response.standby_tasks)
                {
                    // The worst case: it starts new tasks at once, and stops old ones later.
                    client.owned[0].extend(active.clone());
                    client.owned[1].extend(standby.clone());
                    client.told = [active, standby];
                }
            }
            Ok(_) => {}
            Err(_) => *client = Client::default(),
        }
    }

    fn fail_over(&mut self) {
        for (key, value) in self.coordinator.take_encoded() {
            self.compacted.retain(|it| it.0 != key);
            self.compacted.push((key, value));
        }
        self.coordinator = coordinator();
        for (key, value) in &self.compacted {
            self.coordinator.replay_encoded(key, value.as_deref()).unwrap();
        }
        self.coordinator.loaded(self.now);
    }

    /// Returns the numbers of active and of all tasks.
    fn check_exclusive(&self) -> (usize, usize) {
        let (mut active, mut in_process) = (BTreeMap::new(), BTreeMap::new());
        for (number, client) in &self.clients {
            for task in flat(&client.owned[0]) {
                assert_eq!(
                    active.entry(task).or_insert(number),
                    &number,
                    "{task:?} is active twice"
                );
            }
            for task in client.owned.iter().flat_map(|it| flat(it)) {
                assert_eq!(
                    in_process.entry((number / 2, task)).or_insert(number),
                    &number,
                    "{task:?} is twice in a process"
                );
            }
        }
        (active.len(), in_process.len())
    }

    fn settle(&mut self) {
        for number in Vec::from_iter(self.clients.keys().copied()).repeat(8) {
            self.beat(number, false);
            self.check_exclusive();
            self.clients.entry(number).and_modify(|it| it.owned = it.told.clone());
        }
    }
}

proptest! {
    #[test]
    fn no_task_is_held_twice_and_all_are_held_in_the_end(steps in prop::collection::vec((0..12, 0..5_usize), 0..120)) {
        let mut harness = Harness::new();
        for (action, number) in steps {
            match action {
                0 => harness.fail_over(),
                1 => drop((harness.send(number, LEAVE, topology()), harness.clients.remove(&number))),
                2 | 3 => harness.beat(number, true),
                4..=6 => drop(harness.clients.entry(number).and_modify(|it| it.owned = it.told.clone())),
                _ => harness.beat(number, false),
            }
            harness.check_exclusive();
        }
        harness.clients.entry(0).or_default();
        harness.settle();
        let processes = BTreeSet::from_iter(harness.clients.keys().map(|it| it / 2)).len();
        prop_assert_eq!(harness.check_exclusive(), (8, if processes > 1 { 11 } else { 8 }));
        let loads = BTreeSet::from_iter(harness.clients.values().map(|it| flat(&it.owned[0]).count()));
        prop_assert!(loads.last().unwrap() - loads.first().unwrap() <= 1);
        prop_assert_eq!(harness.coordinator.list()[0].state, "Stable");

        let actives = |harness: &Harness| Vec::from_iter(harness.clients.values().map(|it| it.owned[0].clone()));
        let before = actives(&harness);
        harness.fail_over();
        harness.settle();
        prop_assert_eq!(actives(&harness), before);
    }
}

#[test]
fn a_standby_takes_over_from_a_member_that_times_out() {
    let mut harness = Harness::new();
    harness.clients.extend([0, 2, 4].map(|number| (number, Client::default())));
    harness.settle();
    let gone = harness.clients.remove(&0).unwrap();
    let stateful = flat(&gone.owned[0]).find(|(id, _)| *id == "1").unwrap();
    let holder = |harness: &Harness, role: usize| {
        harness
            .clients
            .iter()
            .find(|(_, it)| flat(&it.owned[role]).any(|task| task == stateful))
            .map(|(number, _)| *number)
    };
    let standby = holder(&harness, 1);
    for _ in 0..2 {
        harness.now.mono = harness.now.mono + Duration::from_secs(30);
        harness.coordinator.tick(harness.now);
        harness.settle();
    }
    assert!(standby.is_some() && holder(&harness, 0) == standby);
}

#[test]
fn a_task_changes_its_role_in_place_despite_lost_responses_and_failovers() {
    let stateful = |ids: &Vec<TaskIds>| flat(ids).filter(|(id, _)| *id == "1").count();
    for has_failovers in [false, true] {
        let mut harness = Harness::new();
        harness.clients.entry(0).or_default();
        harness.settle();
        let step = |harness: &mut Harness| {
            harness.beat(0, true);
            if has_failovers && harness.clients.len() > 1 {
                harness.fail_over();
            }
            harness.beat(0, false);
            harness.check_exclusive();
            let client = harness.clients.get_mut(&0).unwrap();
            client.owned = client.told.clone();
            client.told.each_ref().map(stateful)
        };
        harness.beat(2, false);
        assert_eq!(step(&mut harness), [2, 1]);
        harness.settle();
        harness.send(2, LEAVE, topology()).unwrap();
        harness.clients.remove(&2);
        assert_eq!(step(&mut harness), [3, 0]);
    }
}

#[test]
fn a_member_creates_no_topics_of_another_members_topology() {
    let mut harness = Harness::new();
    let mut other = Topology { epoch: 1, ..topology() };
    other.subtopologies[1].state_changelog_topics[0].name = "foreign".into();
    harness.send(0, JOIN, other).unwrap();
    assert_eq!(harness.missing_topics.len(), 1);
    harness.send(1, JOIN, topology()).unwrap();
    assert_eq!(harness.missing_topics, []);
}

#[test]
fn only_an_empty_group_takes_another_topology() {
    let (mut harness, mut other) = (Harness::new(), topology());
    other.subtopologies.pop();
    harness.send(0, JOIN, Topology { epoch: 1, ..topology() }).unwrap();
    assert!(harness.send(1, JOIN, Topology { epoch: 2, ..other.clone() }).is_err());
    assert_eq!(
        harness.send(1, JOIN, other.clone()).unwrap().status.unwrap()[0].status_code,
        status::STALE_TOPOLOGY
    );
    [0, 1].into_iter().for_each(|number| drop(harness.send(number, LEAVE, topology()).unwrap()));
    assert_eq!(flat(&harness.send(0, JOIN, other).unwrap().active_tasks.unwrap()).count(), 5);
    harness.send(0, LEAVE, topology()).unwrap();
    harness.coordinator.delete_group(harness.now, "g").unwrap();
    harness.fail_over();
    assert!(
        harness.coordinator.list().is_empty()
            && harness.compacted.iter().all(|(_, value)| value.is_none())
    );
}
