//! Plans the balancer's next moves: first replicas, by count and bytes, and then leaders, by traffic.
//!
//! Each node has a share of each quantity. The imbalance is the sum of the squared relative
//! deviations from those shares, and every move must lower it by a margin. So with a steady load,
//! plans end, and no state recurs. If the load changes, the recent moves keep a replica or leadership
//! from returning to a node that it has left. Among the moves between two nodes, the plan takes the one
//! whose quantities are most nearly in proportion to what the target lacks, which avoids copies that
//! others would have to correct. Pure; any thread.

use std::array::from_fn;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use metadata::balancing::PlannedMove;
use metadata::{Assignment, GroupId, Image, NodeId, Partition, Topic};

use super::{Budget, Racks};
use crate::config::spare_replicas::is_spare;
use crate::config::LeaderRacks;

/// The replicas of clients' topics, those of internal topics, their bytes, the leaders' bytes per
/// second, and the leaders.
type Quantities = [f64; 5];
const BYTES: usize = 2;
const TRAFFIC: usize = 3;
const NAMES: [&str; 4] =
    ["replicas", "replicas of internal topics", "stored bytes", "leader traffic"];
/// Deviations are relative to a node's share, or to these if that is less.
const SHARES_MIN: Quantities = [1.0, 1.0, (16 << 20) as f64, (100 << 10) as f64, 1.0];

/// Balancing begins when a node deviates by the first part, and then continues to the second.
const TOLERANCE: f64 = 0.1;
const FINE_TOLERANCE: f64 = 0.05;
/// It counts as continuing for this long after a move.
const CONTINUES_MS: i64 = 2 * 60_000;
/// Nothing returns to a node within this time.
const NO_RETURN_MS: i64 = 3_600_000;
/// Two nodes must differ by this multiple of what moves. At 1, they would only change places.
const MARGIN: f64 = 1.25;
/// A node's share is at most this part of its disks, unless the whole cluster is fuller.
const FILL_MAX: f64 = 0.7;
/// A leadership moves only if it has this part of a node's traffic.
const TRAFFIC_MIN: f64 = 0.0001;
/// The topics of `bench` exist for minutes, so nothing should move because of them.
pub const BENCH_PREFIX: &str = "chronik-bench-";

/// What the controller has measured of a partition. One that is missing does not move.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub bytes: u64,
    /// Produced and fetched at its leader.
    pub bytes_per_second: f64,
}

/// Yields moves until none helps, with at most one for each partition.
pub(crate) struct Plan<'a> {
    image: &'a Image,
    racks: Racks<'a>,
    budget: Budget,
    items: Vec<Item<'a>>,
    nodes: BTreeMap<NodeId, Node>,
    /// The replicas and leaderships that have recently left a node.
    left: BTreeSet<(Stage, GroupId, NodeId)>,
    tolerance: f64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Replicas,
    Leaders,
}

struct Item<'a> {
    topic: &'a Topic,
    partition: &'a Partition,
    leader: NodeId,
    load: Load,
    can_move: bool,
}

#[derive(Default)]
struct Node {
    /// Places in the list of items.
    items: Vec<usize>,
    has: Quantities,
    share: Quantities,
}

impl Stage {
    /// The quantities that decide whether something moves.
    fn quantities(self) -> Range<usize> {
        match self {
            Stage::Replicas => 0..TRAFFIC,
            Stage::Leaders => TRAFFIC..TRAFFIC + 1,
        }
    }
}

impl Item<'_> {
    /// What the partition adds to a node that has a replica. For `Leaders`, only its leadership.
    fn on(&self, node: NodeId, stage: Stage) -> Quantities {
        let stores = f64::from(stage == Stage::Replicas);
        let leads = f64::from(node == self.leader);
        let internal = f64::from(self.topic.is_internal());
        [
            stores * (1.0 - internal),
            stores * internal,
            stores * self.load.bytes as f64,
            leads * self.load.bytes_per_second,
            leads,
        ]
    }
}

impl Node {
    fn relative(&self, amounts: Quantities) -> Quantities {
        from_fn(|at| amounts[at] / self.share[at].max(SHARES_MIN[at]))
    }

    fn deviation(&self) -> Quantities {
        self.relative(from_fn(|at| self.has[at] - self.share[at]))
    }

    fn add(&mut self, amounts: Quantities, sign: f64) {
        self.has = from_fn(|at| self.has[at] + sign * amounts[at]);
    }
}

impl<'a> Plan<'a> {
    pub fn new(
        image: &'a Image,
        loads: &BTreeMap<GroupId, Load>,
        mut budget: Budget,
        now_ms: i64,
    ) -> Plan<'a> {
        budget.sizes = loads.iter().map(|(group, load)| (*group, load.bytes)).collect();
        let mut nodes = BTreeMap::from_iter(image.staying().map(|node| (node.id, Node::default())));
        let mut items = Vec::new();
        for topic in image.topics().filter(|topic| !topic.name.starts_with(BENCH_PREFIX)) {
            let racks = LeaderRacks::of_topic(image, Some(topic));
            for partition in &topic.partitions {
                let replicas = partition.wanted_nodes();
                let rank = |node: &NodeId| (is_spare(topic, partition, *node), racks.rank(*node));
                let leader =
                    replicas.iter().copied().min_by_key(rank).expect("a partition has a replica");
                let load = loads.get(&partition.group).copied();
                let can_move = load.is_some()
                    && partition.moving.is_none()
                    && image.balancing().includes(topic);
                let item =
                    Item { topic, partition, leader, load: load.unwrap_or_default(), can_move };
                for id in replicas {
                    let Some(node) = nodes.get_mut(&id) else { continue };
                    node.items.push(items.len());
                    node.add(item.on(id, Stage::Replicas), 1.0);
                }
                items.push(item);
            }
        }
        let since = |ms| {
            image
                .balancing()
                .moves
                .iter()
                .filter(move |begun| now_ms.saturating_sub(begun.time_ms) < ms)
        };
        let left = since(NO_RETURN_MS).flat_map(|begun| departures(&begun.planned)).collect();
        let tolerance =
            if since(CONTINUES_MS).next().is_some() { FINE_TOLERANCE } else { TOLERANCE };
        let mut plan =
            Plan { image, racks: Racks::of(image), budget, items, nodes, left, tolerance };
        plan.divide();
        plan
    }

    /// The largest deviation beyond the tolerance, as text.
    pub fn imbalance(&self) -> Option<String> {
        let (deviation, node, quantity) = self.worst(self.nodes.keys().copied(), 0..TRAFFIC + 1)?;
        (deviation > TOLERANCE).then(|| self.describe(node, quantity))
    }

    /// Gives all nodes equal shares, as far as their disks allow. A cordoned one keeps its replicas.
    fn divide(&mut self) {
        let sum =
            |nodes: &[&mut Node], at: usize| nodes.iter().map(|node| node.has[at]).sum::<f64>();
        let mut all = Vec::from_iter(self.nodes.values_mut());
        let mean: Quantities = from_fn(|at| sum(&all, at) / all.len() as f64);
        for node in &mut all {
            node.share = from_fn(|at| if at < TRAFFIC { node.has[at] } else { mean[at] });
        }
        let open =
            self.nodes.iter_mut().filter(|(id, _)| !self.image.balancing().cordoned.contains(id));
        let spare_bytes =
            |id| self.budget.rooms.get(id).map_or(f64::INFINITY, |room| room.spare_bytes as f64);
        let mut open =
            Vec::from_iter(open.map(|(id, node)| (node.has[BYTES] + spare_bytes(id), node)));
        open.sort_by(|left, right| left.0.total_cmp(&right.0));
        let (capacities, open): (Vec<f64>, Vec<_>) = open.into_iter().unzip();
        let total: Quantities = from_fn(|at| sum(&open, at));
        let fill = FILL_MAX.max(total[BYTES] / capacities.iter().sum::<f64>());
        // The smallest disk comes first, and what it cannot take is divided among the rest.
        let mut undivided = 1.0;
        for (place, node) in open.into_iter().enumerate() {
            let even = undivided / (capacities.len() - place) as f64;
            let part = f64::min(even, fill * capacities[place] / total[BYTES].max(1.0));
            undivided -= part;
            (0..TRAFFIC).for_each(|at| node.share[at] = part * total[at]);
        }
    }

    fn worst(
        &self,
        nodes: impl Iterator<Item = NodeId>,
        quantities: Range<usize>,
    ) -> Option<(f64, NodeId, usize)> {
        let of_node =
            |id| quantities.clone().map(move |at| (self.nodes[&id].deviation()[at].abs(), id, at));
        nodes.flat_map(of_node).max_by(|left, right| left.0.total_cmp(&right.0))
    }

    fn describe(&self, id: NodeId, quantity: usize) -> String {
        let Node { has, share, .. } = &self.nodes[&id];
        let percent = 100.0 * has[quantity].abs() / share[quantity].max(0.01);
        format!("node {id} has {percent:.0}% of its share of {}", NAMES[quantity])
    }

    fn next_of(&mut self, stage: Stage) -> Option<PlannedMove> {
        let is_open =
            |id: &NodeId| stage == Stage::Leaders || !self.image.balancing().cordoned.contains(id);
        let ids = Vec::from_iter(self.nodes.keys().copied().filter(is_open));
        let mut pairs = Vec::new();
        for (&from, &to) in ids.iter().flat_map(|from| ids.iter().map(move |to| (from, to))) {
            let [over, under] = [from, to].map(|id| self.nodes[&id].deviation());
            if stage.quantities().any(|at| self.needs_moving(over[at], under[at])) {
                let gap: f64 = stage.quantities().map(|at| (over[at] - under[at]).max(0.0)).sum();
                pairs.push((gap, from, to));
            }
        }
        pairs.sort_by(|left, right| right.0.total_cmp(&left.0));
        let (from, to, (place, quantity)) = pairs
            .into_iter()
            .find_map(|(_, from, to)| Some((from, to, self.choose(stage, from, to)?)))?;
        let (_, cause, _) = self.worst([from, to].into_iter(), quantity..quantity + 1)?;
        let reason = self.describe(cause, quantity);
        let item = &mut self.items[place];
        item.can_move = false;
        self.nodes.get_mut(&from)?.add(item.on(from, stage), -1.0);
        self.nodes.get_mut(&to)?.add(item.on(from, stage), 1.0);
        let group = item.partition.group;
        if stage == Stage::Replicas {
            self.budget.take(group, to);
        }
        let before = item.partition.wanted_nodes();
        Some(PlannedMove { group, to: exchanged(&before, from, to), from: before, reason })
    }

    /// Whether one quantity should move from a node with the first deviation to one with the second.
    fn needs_moving(&self, over: f64, under: f64) -> bool {
        over - under > FINE_TOLERANCE && (over > self.tolerance || under < -self.tolerance)
    }

    /// The item that is to move between two nodes, and the quantity that this helps most.
    fn choose(&self, stage: Stage, from: NodeId, to: NodeId) -> Option<(usize, usize)> {
        let [giver, taker] = [from, to].map(|id| &self.nodes[&id]);
        let [over, under] = [giver, taker].map(Node::deviation);
        let mut surplus = BTreeMap::<_, i64>::new();
        for (node, sign) in [(giver, 1), (taker, -1)] {
            node.items
                .iter()
                .for_each(|place| *surplus.entry(self.items[*place].topic.id).or_default() += sign);
        }
        let mut best = None;
        for (place, item) in giver
            .items
            .iter()
            .map(|place| (*place, &self.items[*place]))
            .filter(|(_, item)| item.can_move)
        {
            let [given, taken] = [giver, taker].map(|node| node.relative(item.on(from, stage)));
            // The move changes the imbalance by the sum of `size - gain`.
            let gain: Quantities =
                from_fn(|at| 2.0 * (over[at] * given[at] - under[at] * taken[at]));
            let size: Quantities = from_fn(|at| given[at].powi(2) + taken[at].powi(2));
            let benefit = |at: usize| gain[at] - MARGIN * size[at];
            let needed = stage
                .quantities()
                .filter(|at| self.needs_moving(over[*at], under[*at]) && benefit(*at) > 0.0);
            let Some(quantity) =
                needed.max_by(|left, right| benefit(*left).total_cmp(&benefit(*right)))
            else {
                continue;
            };
            if stage.quantities().map(benefit).sum::<f64>() <= 0.0 {
                continue;
            }
            let rank = match stage {
                Stage::Leaders if given[TRAFFIC] < TRAFFIC_MIN => continue,
                Stage::Leaders => (benefit(TRAFFIC), 0.0, 0),
                Stage::Replicas => {
                    let fit = gain[..TRAFFIC].iter().sum::<f64>()
                        / size[..TRAFFIC].iter().sum::<f64>().sqrt();
                    // Among fits within a few percent, leaders and then topics decide.
                    let of_leaders = benefit(TRAFFIC) + benefit(TRAFFIC + 1);
                    (
                        (30.0 * fit.ln()).round(),
                        f64::from(of_leaders > 0.0) - f64::from(of_leaders < 0.0),
                        surplus[&item.topic.id],
                    )
                }
            };
            if best.is_none_or(|(best, _)| rank > best) && self.allows(stage, item, from, to) {
                best = Some((rank, (place, quantity)));
            }
        }
        best.map(|(_, chosen)| chosen)
    }

    fn allows(&self, stage: Stage, item: &Item<'_>, from: NodeId, to: NodeId) -> bool {
        let Item { topic, partition, .. } = item;
        let group = partition.group;
        let leader_racks = LeaderRacks::of_topic(self.image, Some(topic));
        if self.left.contains(&(stage, group, to))
            || leader_racks.rank(to) > leader_racks.rank(from)
        {
            return false;
        }
        if stage == Stage::Leaders {
            return partition.is_on(to) && !is_spare(topic, partition, to);
        }
        let mut staying = partition.wanted_nodes();
        staying.retain(|node| *node != from);
        !partition.is_on(to)
            && self.racks.beside(to, &staying) <= self.racks.beside(from, &staying)
            && self.budget.fits(group, to)
            && (!self.budget.is_tight(Some(group), to) || self.budget.is_tight(None, from))
    }
}

impl Iterator for Plan<'_> {
    type Item = PlannedMove;

    fn next(&mut self) -> Option<PlannedMove> {
        self.next_of(Stage::Replicas).or_else(|| self.next_of(Stage::Leaders))
    }
}

/// Each of the two nodes takes the place of the other one, so the spare stays the last replica.
fn exchanged(nodes: &[NodeId], from: NodeId, to: NodeId) -> Assignment {
    let exchange = |&node: &NodeId| match node {
        _ if node == from => to,
        _ if node == to => from,
        _ => node,
    };
    nodes.iter().map(exchange).collect()
}

/// What has left which node in a move. A leader comes before the replica that succeeds it.
fn departures(planned: &PlannedMove) -> Option<(Stage, GroupId, NodeId)> {
    let (node, _) = planned.from.iter().zip(&planned.to).find(|(old, new)| old != new)?;
    let stage = if planned.target().is_some() { Stage::Replicas } else { Stage::Leaders };
    Some((stage, planned.group, *node))
}

#[cfg(test)]
mod tests;
