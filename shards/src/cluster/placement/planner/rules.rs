//! Which reassignments a plan may make, whatever its goal: none leaves the cluster worse than it was.
//!
//! No reassignment puts a partition into fewer racks, ends a topic's tolerance of the loss of a rack, exceeds
//! the budget, or nearly fills a node in order to relieve one that has space. The balancer's steps also
//! keep `leader.racks`, keep disks below [`FILL_MAX`], and do not undo recent reassignments. Pure; any thread.

use std::collections::{BTreeMap, BTreeSet};

use metadata::balancing::{PlannedReassignment, TOPIC_KEY};
use metadata::{GroupId, Image, NodeId, Topic};

use super::{Item, Kind, Mode, Node, Plan};
use crate::cluster::placement::Racks;

/// The topics of `bench` exist for minutes, so nothing should move because of them.
pub const BENCH_PREFIX: &str = "chronik-bench-";
/// The balancer fills this part of a node's disks, unless the others are fuller. The rest is for growth
/// and for the replicas of a dead node. With less, nodes with small disks would carry less.
pub(crate) const FILL_MAX: f64 = 0.7;
/// Nothing returns to a node within this time, so a load that alternates causes one reassignment an hour.
pub(super) const NO_RETURN_MS: i64 = 3_600_000;
/// Balancing counts as continuing for this long after a reassignment, which spans the pause between two steps.
const CONTINUES_MS: i64 = 2 * 60_000;

/// Why the balancer leaves a topic alone. The text follows "the topic".
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Exclusion {
    #[error("was placed by hand")]
    Manual,
    #[error("has {TOPIC_KEY}=false")]
    Configured,
    #[error("belongs to a benchmark")]
    Benchmark,
}

pub(crate) fn exclusion(image: &Image, topic: &Topic) -> Option<Exclusion> {
    match image.balancing().includes(topic) {
        _ if topic.name.starts_with(BENCH_PREFIX) => Some(Exclusion::Benchmark),
        true => None,
        false if topic.configs.contains_key(TOPIC_KEY) => Some(Exclusion::Configured),
        false => Some(Exclusion::Manual),
    }
}

/// The balancer's recent reassignments.
#[derive(Default)]
pub(super) struct History {
    /// The replicas and leaderships that have left a node.
    left: BTreeSet<(Kind, GroupId, NodeId)>,
    pub continues: bool,
}

/// How many partitions the loss of a rack would stop: of all, and by topic of those that tolerate the
/// loss of a node. So a topic with one replica does not release the others from the rule.
#[derive(Default)]
pub(super) struct RackRisks<'a>(BTreeMap<(Option<usize>, &'a str), i64>);

impl History {
    pub(crate) fn of(image: &Image, mode: Mode) -> History {
        let Mode::Step { now_ms, .. } = mode else { return History::default() };
        let reassignments = || image.balancing().reassignments.iter();
        let since =
            |ms| reassignments().filter(move |begun| now_ms.saturating_sub(begun.time_ms) < ms);
        let left = since(NO_RETURN_MS).filter_map(|begun| departure(&begun.planned)).collect();
        History { left, continues: since(CONTINUES_MS).next().is_some() }
    }
}

/// What has left which node in a reassignment. A leader comes before the replica that succeeds it.
fn departure(planned: &PlannedReassignment) -> Option<(Kind, GroupId, NodeId)> {
    let (node, _) = planned.from.iter().zip(&planned.to).find(|(old, new)| old != new)?;
    let kind = if planned.target().is_some() { Kind::Replica } else { Kind::Leader };
    Some((kind, planned.group, *node))
}

impl<'a> RackRisks<'a> {
    pub(crate) fn count(&mut self, racks: &Racks<'a>, item: &Item<'_>, sign: i64) {
        let is_needed = |node: &&NodeId| racks.beside(**node, &item.nodes) > item.tolerated();
        // A rack counts once for each of its replicas, which matters to no comparison with zero.
        for rack in item.nodes.iter().filter(is_needed).filter_map(|node| racks.name(*node)) {
            *self.0.entry((None, rack)).or_default() += sign;
            if item.tolerated() > 0 {
                *self.0.entry((Some(item.topic_place), rack)).or_default() += sign;
            }
        }
    }

    fn is_survived(&self, topic_place: Option<usize>, rack: &'a str) -> bool {
        self.0.get(&(topic_place, rack)).is_none_or(|count| *count == 0)
    }
}

impl Item<'_> {
    /// How many of its replicas can fail without stopping writes.
    fn tolerated(&self) -> usize {
        let replicas = self.nodes.len();
        replicas - metadata::Partition::needed_of(replicas, self.minimum)
    }
}

impl Node {
    /// The part of its disks that is used after `bytes` more have arrived.
    pub(crate) fn fill(&self, bytes: u64) -> f64 {
        (self.has.bytes + bytes as f64) / self.capacity.max(1.0)
    }
}

impl Plan<'_> {
    pub(crate) fn allows(&self, kind: Kind, place: usize, from: NodeId, to: NodeId) -> bool {
        let item = &self.items[place];
        let at = item.nodes.iter().position(|node| *node == to);
        let is_possible = match kind {
            Kind::Leader => at.is_some() && at != item.spare,
            Kind::Replica => {
                at.is_none() && self.has_space(item, from, to) && self.keeps_racks(item, from, to)
            }
        };
        item.can_move
            && is_possible
            && (self.mode == Mode::AtOnce || self.suits_step(kind, item, from, to))
    }

    fn has_space(&self, item: &Item<'_>, from: NodeId, to: NodeId) -> bool {
        let (budget, group) = (&self.spread.budget, item.partition.group);
        budget.fits(group, to) && (!budget.is_tight(Some(group), to) || budget.is_tight(None, from))
    }

    fn keeps_racks(&self, item: &Item<'_>, from: NodeId, to: NodeId) -> bool {
        let racks = &self.spread.racks;
        let Some(rack) = racks.name(to).filter(|rack| Some(*rack) != racks.name(from)) else {
            return true;
        };
        let in_rack = racks.beside(to, &item.nodes);
        let is_protected = match item.tolerated() {
            // An operator who adds a rack and rebalances wants it to have such partitions too.
            0 => self.mode != Mode::AtOnce && self.rack_risks.is_survived(None, rack),
            _ => self.rack_risks.is_survived(Some(item.topic_place), rack),
        };
        in_rack < racks.beside(from, &item.nodes).max(1)
            && (in_rack < item.tolerated() || !is_protected)
    }

    fn suits_step(&self, kind: Kind, item: &Item<'_>, from: NodeId, to: NodeId) -> bool {
        let (giver, taker) = (self.nodes[&from].fill(0), self.nodes[&to].fill(item.load.bytes));
        let is_copy = kind == Kind::Replica;
        // A disk that is filling up outranks the ban. Nothing can swing, since the way back is banned too.
        let relieves = is_copy && giver > FILL_MAX && taker <= FILL_MAX;
        item.leader_racks.rank(to) <= item.leader_racks.rank(from)
            && (!is_copy || taker <= FILL_MAX || taker < giver)
            && (relieves || !self.history.left.contains(&(kind, item.partition.group, to)))
    }
}
