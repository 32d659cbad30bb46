//! Runs the balancer's plans step by step on the state machine, until they are empty.

use std::ops::Range;

use metadata::balancing::BalanceStep;
use metadata::{Command, NewTopic, State, TopicId};
use proptest::prelude::*;
use uuid::Uuid;

use super::super::rules::{FILL_MAX, NO_RETURN_MS};
use super::super::*;
use crate::cluster::placement::Racks;
use crate::shard::disks::headroom::Headroom;

const MIB: u64 = 1 << 20;

struct Cluster {
    state: State,
    settings: Settings,
    loads: BTreeMap<GroupId, Load>,
    /// The disks that have a limit.
    capacities: BTreeMap<NodeId, u64>,
    now_ms: i64,
}

impl Cluster {
    /// Nodes 0, 1, ... in these racks. The first three have all partitions, with these MiB and KiB/s.
    fn new(racks: &[u8], replicas: usize, loads: &[(u64, u32)]) -> Cluster {
        let mut state = State::new();
        for (id, rack) in (0..).zip(racks) {
            let node_uuid = Uuid::from_u128(id as u128);
            let rack = Some(rack.to_string());
            state
                .apply(
                    Command::RegisterBroker {
                        node: NodeId(id),
                        node_uuid,
                        endpoints: vec![],
                        rack,
                    },
                    0,
                )
                .unwrap();
        }
        let nodes = |first| (first..first + replicas).map(|node| NodeId(node as i32 % 3)).collect();
        let partitions = (0..loads.len()).map(nodes).collect();
        let topic =
            NewTopic { id: TopicId(Uuid::max()), name: "t".into(), partitions, configs: vec![] };
        state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
        let mut cluster = Cluster {
            state,
            settings: Settings::new(NodeId(0)),
            loads: BTreeMap::new(),
            capacities: BTreeMap::new(),
            now_ms: 0,
        };
        cluster.set(loads);
        cluster
    }

    fn set(&mut self, loads: &[(u64, u32)]) {
        for (partition, &(mib, kib)) in self.partitions().iter().zip(loads) {
            let load = Load { bytes: mib * MIB, bytes_per_second: f64::from(kib << 10) };
            self.loads.insert(partition.group, load);
        }
    }

    fn partitions(&self) -> Vec<Partition> {
        self.state.image().topic("t").unwrap().partitions.clone()
    }

    /// A node's replicas, bytes and leader traffic.
    fn of(&self, node: i32) -> [f64; 3] {
        let mut sums = [0.0; 3];
        for partition in self.partitions().iter().filter(|partition| partition.is_on(NodeId(node)))
        {
            let load = self.loads[&partition.group];
            sums[0] += 1.0;
            sums[1] += load.bytes as f64;
            sums[2] += f64::from(partition.replicas[0].node.0 == node) * load.bytes_per_second;
        }
        sums
    }

    fn balance(&mut self) -> Vec<PlannedReassignment> {
        let mut all = Vec::new();
        while let reassignments @ [_, ..] = &self.step(3)[..] {
            all.extend_from_slice(reassignments);
            assert!(all.len() < 10 * self.loads.len(), "the plans do not end");
        }
        all
    }

    /// Plans one step, and carries it out.
    fn step(&mut self, reassignments_max: usize) -> Vec<PlannedReassignment> {
        let headroom = |(node, capacity): (&NodeId, &u64)| {
            let held_bytes = self.of(node.0)[1] as u64;
            let spare_bytes = capacity.saturating_sub(held_bytes);
            (*node, Headroom { spare_bytes, least_spare_bytes: spare_bytes, held_bytes })
        };
        let budget = Budget {
            headrooms: self.capacities.iter().map(headroom).collect(),
            ..Budget::default()
        };
        let (image, settings) = (&self.state.image(), &self.settings);
        let mut able = Vec::from_iter(image.brokers().map(|node| node.id));
        able.retain(|node| !image.balancing().cordoned.contains(node));
        let facts = Facts { image, settings, loads: &self.loads, able: &able, full: &[], budget };
        let mode = Mode::Step { reassignments_max, bytes_max: u64::MAX, now_ms: self.now_ms };
        let reassignments = plan(facts, &Goal::OF_BALANCER, mode).unwrap().reassignments;
        self.now_ms += 1000;
        let begin = Command::Balance(BalanceStep::Begin { reassignments: reassignments.clone() });
        self.state.apply(begin, self.now_ms).unwrap();
        for partition in self.partitions() {
            let (group, began) = (partition.group, partition.reassignment_began());
            self.state.apply(Command::FinishReassignment { group, began }, 0).unwrap();
        }
        reassignments
    }

    /// The part of a node's disk that is used.
    fn fill(&self, node: NodeId) -> f64 {
        self.of(node.0)[1] / self.capacities[&node] as f64
    }

    /// The racks without which every partition still takes writes.
    fn survived(&self, minimum: usize) -> BTreeSet<String> {
        let image = self.state.image();
        let rack = |node| image.broker(node).unwrap().rack.clone().unwrap();
        let survives = |lost: &String| {
            self.partitions().iter().all(|partition| {
                let left = partition.replicas.iter().filter(|it| rack(it.node) != *lost);
                left.count() >= partition.needed_in_sync(minimum)
            })
        };
        image.brokers().map(|node| rack(node.id)).filter(survives).collect()
    }
}

fn loads(count: Range<usize>) -> impl Strategy<Value = Vec<(u64, u32)>> {
    prop::collection::vec((20..100u64, 50..200u32), count)
}

proptest! {
    #[test]
    fn a_fourth_node_gets_its_share_with_few_copies(loads in loads(48..100)) {
        let mut cluster = Cluster::new(&[0, 1, 2, 3], 3, &loads);
        let copies = cluster.balance().iter().filter_map(PlannedReassignment::target).count();
        prop_assert!(copies as f64 <= 1.2 * 0.75 * loads.len() as f64, "{copies} copies");
        let nodes = [0, 1, 2, 3].map(|node| cluster.of(node));
        for quantity in 0..3 {
            let mean = nodes.iter().map(|node| node[quantity]).sum::<f64>() / 4.0;
            prop_assert!(nodes.iter().all(|node| (node[quantity] / mean - 1.0).abs() <= 0.15), "{nodes:?}");
        }
    }

    #[test]
    fn nothing_returns_and_no_rack_is_lost_while_the_load_changes(
        racks in prop::collection::vec(0..4u8, 3..8),
        replicas in 1..4usize,
        loads in prop::collection::vec(prop::collection::vec((0..1000u64, 0..1000u32), 2..30), 3),
    ) {
        let mut cluster = Cluster::new(&racks, replicas, &loads[0]);
        let image = cluster.state.image();
        let racks = Racks::of(&image);
        let mut left = BTreeSet::new();
        for load in &loads {
            cluster.set(load);
            for planned @ PlannedReassignment { group, from, to, .. } in &cluster.balance() {
                prop_assert!(racks.count(to) >= racks.count(from));
                prop_assert!(racks.has_majority(from) || !racks.has_majority(to));
                let is_copy = planned.target().is_some();
                prop_assert!(!left.contains(&(is_copy, *group, planned.target().unwrap_or(to[0]))));
                left.insert((is_copy, *group, *from.iter().find(|node| !to.contains(node)).unwrap_or(&from[0])));
            }
        }
    }

    #[test]
    fn no_reassignment_leaves_the_cluster_worse(
        nodes in prop::collection::vec((0..3u8, 500..20_000u64), 4..8),
        replicas in 1..4usize,
        minimum in 1..4usize,
        bursts in prop::collection::vec(prop::collection::vec((0..600u64, 0..5000u32), 16), 3),
    ) {
        let (racks, disks): (Vec<u8>, Vec<u64>) = nodes.into_iter().unzip();
        let mut cluster = Cluster::new(&racks, replicas, &bursts[0]);
        cluster.settings = cluster.settings.with("min.insync.replicas", &minimum.to_string()).unwrap();
        cluster.capacities = (0..).map(NodeId).zip(disks.iter().map(|mib| mib * MIB)).collect();
        for burst in &bursts {
            cluster.set(burst);
            for step in 0.. {
                prop_assert!(step < 200, "the plans do not end");
                let survived = cluster.survived(minimum);
                let fills = BTreeMap::from_iter(cluster.capacities.keys().map(|it| (*it, cluster.fill(*it))));
                let Some(planned) = cluster.step(1).pop() else { break };
                // With as many different nodes, it tolerates as many losses of a node.
                prop_assert_eq!(BTreeSet::from_iter(&planned.to).len(), replicas);
                prop_assert!(cluster.survived(minimum).is_superset(&survived), "{planned:?}");
                if let Some(to) = planned.target().filter(|_| cluster.loads[&planned.group].bytes > 0) {
                    let from = planned.from.iter().find(|node| !planned.to.contains(node)).unwrap();
                    let limit = fills[from].clamp(FILL_MAX, 1.0 / 1.1);
                    prop_assert!(cluster.fill(to) <= limit, "{planned:?}");
                }
            }
        }
    }
}

#[test]
fn a_disk_that_fills_up_returns_replicas_in_spite_of_the_ban() {
    let mut cluster = Cluster::new(&[0, 1, 2, 3], 3, &[(100, 0); 20]);
    cluster.capacities.insert(NodeId(3), 2200 * MIB);
    cluster.balance();
    assert_eq!(cluster.of(3)[0], 15.0);
    cluster.set(&[(135, 0); 20]);
    cluster.balance();
    assert!(cluster.fill(NodeId(3)) < 0.75, "{:?}", cluster.of(3));
}

#[test]
fn a_small_disk_is_relieved_and_is_not_filled_again() {
    let mut cluster = Cluster::new(&[0, 1, 2], 1, &[(100, 0); 60]);
    assert_eq!(cluster.balance(), []);
    cluster.capacities.insert(NodeId(0), 2100 * MIB);
    cluster.balance();
    assert_eq!(cluster.of(0)[0], 15.0);
    cluster.now_ms += 2 * NO_RETURN_MS;
    assert_eq!(cluster.balance(), []);
}

#[test]
fn large_replicas_and_busy_leaders_are_spread_when_the_counts_are_even() {
    let skewed =
        |first, others| Vec::from_iter([first, others, others].into_iter().cycle().take(18));
    let mut cluster = Cluster::new(&[0, 1, 2], 1, &skewed((1000, 0), (0, 0)));
    cluster.balance();
    assert_eq!([1, 2].map(|node| cluster.of(node)), [cluster.of(0); 2]);
    let mut cluster = Cluster::new(&[0, 1, 2], 3, &skewed((1, 1000), (1, 0)));
    assert_eq!(cluster.balance().len(), 4);
    assert_eq!([1, 2].map(|node| cluster.of(node)), [cluster.of(0); 2]);
}

#[test]
fn manual_topics_and_cordoned_nodes_are_left_alone() {
    let manual = BalanceStep::MarkManual { topics: vec![TopicId(Uuid::max())] };
    for step in [manual, BalanceStep::Cordon { node: NodeId(3), is_cordoned: true }] {
        let mut cluster = Cluster::new(&[0, 1, 2, 3], 3, &[(100, 100); 12]);
        cluster.state.apply(Command::Balance(step), 0).unwrap();
        assert_eq!(cluster.balance(), []);
    }
}
