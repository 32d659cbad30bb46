//! Plans which replicas and leaderships move where, for `cluster rebalance` and for the balancer.
//!
//! The caller chooses [`Goal`]s and a [`Mode`]. All goals work on one model of the cluster, [`Plan`],
//! and `rules.rs` decides which reassignments any of them may make. `counts.rs` and `shares.rs` have the goals.
//! Pure; any thread.

mod amounts;
mod counts;
mod rules;
mod shares;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use metadata::balancing::PlannedReassignment;
use metadata::{Assignment, GroupId, Image, NodeId, Partition, Topic};
use net::text::counted;

use super::{Budget, Spread};
use crate::config::spare_replicas::{demandable, is_spare};
use crate::config::{BrokerView, LeaderRacks, Settings, TopicConfig};
use amounts::Amounts;
pub use rules::BENCH_PREFIX;
pub(crate) use rules::{exclusion, Exclusion, FILL_MAX};

/// What is known of the cluster.
pub(crate) struct Facts<'a> {
    pub image: &'a Image,
    pub settings: &'a Settings,
    /// A partition that is missing does not move.
    pub loads: &'a BTreeMap<GroupId, Load>,
    /// The nodes that replicas may move to and from. The others can only get leaderships.
    pub able: &'a [NodeId],
    /// The nodes that would be able if their disks were not full. Replicas may move from them.
    pub full: &'a [NodeId],
    pub budget: Budget,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub bytes: u64,
    /// Produced and fetched at its leader.
    pub bytes_per_second: f64,
}

/// Goals are pursued in the caller's order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    /// Raises each partition to at least this number of replicas.
    ReplicationFactor(usize),
    /// Each partition is in as many racks as it can be.
    Racks,
    /// Replicas leave disks that are nearly full, and then their numbers differ by at most one. It can
    /// be limited to filling empty nodes.
    ReplicaCounts { only_empty_nodes: bool },
    /// Replicas are exchanged until the nodes have about the same bytes.
    Bytes,
    /// The numbers of preferred leaders differ by at most one.
    LeaderCounts { only_of_moved: bool },
    /// Replicas leave disks that are nearly full.
    Relief,
    /// Each node is near its share of the replicas and their bytes.
    ReplicaShares,
    /// Each node is near its share of the leaders' traffic.
    TrafficShares,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// An operator has asked for the whole plan, and any topic may move.
    AtOnce,
    /// One step of many, which nobody watches. It moves a partition at most once, and has more rules.
    Step { reassignments_max: usize, bytes_max: u64, now_ms: i64 },
}

pub(crate) struct Planned {
    pub reassignments: Vec<PlannedReassignment>,
    /// The largest deviation from a share that is left after the reassignments, if it exceeds the tolerance.
    pub imbalance: Option<String>,
}

/// The replicas that an operator has asked for do not fit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the nodes have too little free disk space for the new replicas of {}; nothing was changed", counted(*.0, "partition"))]
pub(crate) struct NoSpace(usize);

/// The cluster as it will be after the reassignments that were planned so far.
struct Plan<'a> {
    mode: Mode,
    spread: Spread<'a>,
    /// Partitions with the same number are neighbours, so that a run of them has many topics.
    items: Vec<Item<'a>>,
    nodes: BTreeMap<NodeId, Node>,
    history: rules::History,
    rack_risks: rules::RackRisks<'a>,
    /// The places of the items that have moved, each with its reason.
    moved: Vec<(usize, String)>,
    copied_bytes: u64,
    /// The place after the item that was copied last.
    cursor: usize,
}

/// A partition, with the nodes that it is to be on.
struct Item<'a> {
    topic: &'a Topic,
    /// The place of its topic in the image.
    topic_place: usize,
    partition: &'a Partition,
    nodes: Assignment,
    /// The place of the spare in `nodes`.
    spare: Option<usize>,
    leader_racks: LeaderRacks<'a>,
    /// `min.insync.replicas`.
    minimum: usize,
    load: Load,
    can_move: bool,
}

#[derive(Default)]
struct Node {
    is_able: bool,
    may_give: bool,
    /// Places in the list of items.
    items: BTreeSet<usize>,
    /// How many of them are of each topic.
    by_topic: BTreeMap<usize, i64>,
    has: Amounts,
    share: Amounts,
    /// The bytes of replicas that its disks can hold; infinite if that is unknown.
    capacity: f64,
}

impl Goal {
    pub(crate) const OF_BALANCER: [Goal; 3] =
        [Goal::Relief, Goal::ReplicaShares, Goal::TrafficShares];

    /// Without options, `cluster rebalance` gives a share to the nodes that have no replica of a client's topic.
    pub(crate) fn of_rebalance(all_nodes: bool, replicas: Option<usize>) -> Vec<Goal> {
        let counts = Goal::ReplicaCounts { only_empty_nodes: !all_nodes };
        let goals = [
            replicas.map(Goal::ReplicationFactor),
            all_nodes.then_some(Goal::Racks),
            (all_nodes || replicas.is_none()).then_some(counts),
            all_nodes.then_some(Goal::Bytes),
            Some(Goal::LeaderCounts { only_of_moved: !all_nodes }),
        ];
        goals.into_iter().flatten().collect()
    }
}

pub(crate) fn plan(facts: Facts<'_>, goals: &[Goal], mode: Mode) -> Result<Planned, NoSpace> {
    let mut plan = Plan::new(facts, mode);
    for goal in goals {
        match *goal {
            Goal::ReplicationFactor(replicas) => plan.grow(replicas)?,
            Goal::Racks => plan.widen(),
            Goal::ReplicaCounts { only_empty_nodes } => plan.even_replica_counts(only_empty_nodes),
            Goal::Bytes => plan.even_bytes(),
            Goal::LeaderCounts { only_of_moved } => plan.even_leader_counts(only_of_moved),
            Goal::Relief => plan.relieve(&Vec::from_iter(plan.able().map(|(id, _)| id))),
            Goal::ReplicaShares => plan.approach_shares(Kind::Replica),
            Goal::TrafficShares => plan.approach_shares(Kind::Leader),
        }
    }
    let imbalance = plan.imbalance();
    if mode == Mode::AtOnce {
        plan.moved.sort_unstable();
        plan.moved.dedup_by_key(|(place, _)| *place);
    }
    let planned = |(place, reason): (usize, String)| {
        let Item { partition, nodes, .. } = &plan.items[place];
        let (group, from, to) = (partition.group, partition.wanted_nodes(), nodes.clone());
        (from != to).then_some(PlannedReassignment { group, from, to, reason })
    };
    Ok(Planned { reassignments: plan.moved.into_iter().filter_map(planned).collect(), imbalance })
}

/// What a reassignment takes from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Replica,
    Leader,
}

impl<'a> Plan<'a> {
    fn new(facts: Facts<'a>, mode: Mode) -> Plan<'a> {
        let items = items(&facts, mode);
        let Facts { image, loads, able, full, mut budget, .. } = facts;
        budget.sizes.extend(loads.iter().map(|(group, load)| (*group, load.bytes)));
        let ids = image.staying().map(|node| node.id).chain(able.iter().copied());
        let node = |id| {
            let is_able = able.contains(&id);
            (id, Node { is_able, may_give: is_able || full.contains(&id), ..Node::default() })
        };
        let mut plan = Plan {
            mode,
            spread: Spread::of(image, budget),
            items,
            nodes: ids.map(node).collect(),
            history: rules::History::of(image, mode),
            rack_risks: rules::RackRisks::default(),
            moved: Vec::new(),
            copied_bytes: 0,
            cursor: 0,
        };
        (0..plan.items.len()).for_each(|place| plan.count(place, 1));
        for (id, node) in &mut plan.nodes {
            let headroom = plan.spread.budget.headrooms.get(id);
            node.capacity =
                headroom.map_or(f64::INFINITY, |it| node.has.bytes + it.spare_bytes as f64);
        }
        plan.divide();
        plan
    }

    fn able(&self) -> impl Iterator<Item = (NodeId, &Node)> + Clone {
        self.nodes.iter().filter(|(_, node)| node.is_able).map(|(id, node)| (*id, node))
    }

    fn givers(&self) -> impl Iterator<Item = (NodeId, &Node)> {
        self.nodes.iter().filter(|(_, node)| node.may_give).map(|(id, node)| (*id, node))
    }

    fn is_complete(&self) -> bool {
        match self.mode {
            Mode::AtOnce => false,
            Mode::Step { reassignments_max, bytes_max, .. } => {
                self.moved.len() >= reassignments_max || self.copied_bytes >= bytes_max
            }
        }
    }

    /// Each of the two nodes takes the place of the other one, so the spare stays the last replica.
    /// That copies the replica, unless `to` has one already.
    fn shift(&mut self, place: usize, from: NodeId, to: NodeId, reason: String) {
        let item = &self.items[place];
        if !item.nodes.contains(&to) {
            self.spread.budget.take(item.partition.group, to);
            self.copied_bytes += item.load.bytes;
            self.cursor = place + 1;
        }
        let exchange = |&node: &NodeId| match node {
            _ if node == from => to,
            _ if node == to => from,
            _ => node,
        };
        self.assign(place, item.nodes.iter().map(exchange).collect(), reason);
    }

    fn assign(&mut self, place: usize, nodes: Assignment, reason: String) {
        assert!(self.items[place].can_move, "a goal moves a partition that must stay");
        self.count(place, -1);
        self.items[place].nodes = nodes;
        self.items[place].can_move = self.mode == Mode::AtOnce;
        self.count(place, 1);
        self.moved.push((place, reason));
    }

    /// Adds an item to its nodes and racks, or with a `sign` of -1 takes it from them.
    fn count(&mut self, place: usize, sign: i64) {
        let item = &self.items[place];
        for id in &item.nodes {
            let Some(node) = self.nodes.get_mut(id) else { continue };
            let is_change =
                if sign > 0 { node.items.insert(place) } else { node.items.remove(&place) };
            assert!(is_change, "a node has one replica of a partition");
            *node.by_topic.entry(item.topic_place).or_default() += sign;
            node.has = node.has.zip(item.on(*id, Kind::Replica), |has, it| has + sign as f64 * it);
        }
        self.rack_risks.count(&self.spread.racks, item, sign);
    }
}

fn items<'a>(facts: &Facts<'a>, mode: Mode) -> Vec<Item<'a>> {
    let (image, mut items) = (facts.image, Vec::new());
    let brokers = BrokerView::new(facts.settings, image);
    for (topic_place, topic) in image.topics().enumerate() {
        let exclusion = exclusion(image, topic).filter(|_| mode != Mode::AtOnce);
        if exclusion == Some(Exclusion::Benchmark) {
            continue;
        }
        let minimum = TopicConfig::min_insync_replicas(&topic.configs, &brokers);
        for (number, partition) in topic.partitions.iter().enumerate() {
            let (nodes, load) = (partition.wanted_nodes(), facts.loads.get(&partition.group));
            let item = Item {
                topic,
                topic_place,
                partition,
                spare: nodes.iter().position(|node| is_spare(topic, partition, *node)),
                nodes,
                leader_racks: LeaderRacks::of_topic(image, Some(topic)),
                minimum: demandable(image, partition.group, minimum),
                load: load.copied().unwrap_or_default(),
                can_move: load.is_some() && partition.reassignment.is_none() && exclusion.is_none(),
            };
            items.push((number, item));
        }
    }
    items.sort_by_key(|(number, _)| *number);
    items.into_iter().map(|(_, item)| item).collect()
}

impl Item<'_> {
    /// The preferred one.
    fn leader(&self) -> NodeId {
        let rank = |(at, node): &(usize, &NodeId)| {
            (Some(*at) == self.spare, self.leader_racks.rank(**node))
        };
        *self.nodes.iter().enumerate().min_by_key(rank).expect("a partition has a replica").1
    }

    /// What its replica adds to a node, or only its leadership.
    fn on(&self, node: NodeId, kind: Kind) -> Amounts {
        let stores = f64::from(kind == Kind::Replica);
        let leads = f64::from(node == self.leader());
        let internal = f64::from(self.topic.is_internal());
        Amounts {
            replicas: stores * (1.0 - internal),
            internal_replicas: stores * internal,
            bytes: stores * self.load.bytes as f64,
            traffic: leads * self.load.bytes_per_second,
            leaders: leads,
        }
    }
}
