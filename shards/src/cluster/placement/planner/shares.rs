//! The goals of the balancer: headroom on every disk, then shares of the replicas, then of the traffic.
//!
//! Each node has a share of each quantity. The imbalance is the sum of the squared relative
//! deviations from those shares, and every move must lower it by a margin. So with a steady load,
//! plans end, and no state recurs. Among the moves between two nodes, the plan takes the one
//! whose quantities are most nearly in proportion to what the target lacks, which avoids copies that
//! others would have to correct. Pure; any thread.

use std::cmp::Ordering;

use metadata::NodeId;

use super::amounts::{Amounts, Quantity};
use super::rules::FILL_MAX;
use super::{Item, Kind, Node, Plan};

/// Deviations are relative to a node's share, or to these if that is less. So an idle cluster is balanced.
const SHARES_MIN: Amounts = Amounts {
    replicas: 1.0,
    internal_replicas: 1.0,
    bytes: (16 << 20) as f64,
    traffic: (100 << 10) as f64,
    leaders: 1.0,
};
/// Balancing begins when a node deviates by the first part, and then continues to the second. Without
/// that distance, each fluctuation would begin it again.
const TOLERANCE: f64 = 0.1;
const FINE_TOLERANCE: f64 = 0.05;
/// Two nodes must differ by this multiple of what moves. At 1, they would only change places; at 2,
/// a node with three large replicas would give none to a node with one.
const MARGIN: f64 = 1.25;
/// A leadership moves only if it has this part of a node's traffic.
const TRAFFIC_MIN: f64 = 0.0001;
/// Fits within this factor count as equal, so that leaders and topics can decide. With twice the excess,
/// more copies need a correction; with half, the leaders stay less even.
const SIMILAR_FIT: f64 = 1.034;
/// A disk is relieved from this fill on, even if the counts get worse. That is where a node stops
/// being preferred for new partitions.
const FILL_URGENT: f64 = 0.8;

/// Of two moves between the same nodes, the higher one is taken. The fields decide in this order.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Rank {
    fit: f64,
    for_leaders: Ordering,
    topic_surplus: i64,
}

impl Kind {
    /// The quantities that decide whether something moves.
    fn quantities(self) -> &'static [Quantity] {
        match self {
            Kind::Replica => &[Quantity::Replicas, Quantity::InternalReplicas, Quantity::Bytes],
            Kind::Leader => &[Quantity::Traffic],
        }
    }
}

impl Node {
    fn relative(&self, amounts: Amounts) -> Amounts {
        amounts.zip(self.share.zip(SHARES_MIN, f64::max), |amount, share| amount / share)
    }

    fn deviation(&self) -> Amounts {
        self.relative(self.has.zip(self.share, |has, share| has - share))
    }
}

impl Plan<'_> {
    /// Gives all nodes equal shares, as far as their disks allow. One that is not able keeps its replicas.
    pub(crate) fn divide(&mut self) {
        let all = Amounts::total(self.nodes.values().map(|node| node.has));
        let Amounts { traffic, leaders, .. } = all.times(1.0 / self.nodes.len() as f64);
        for node in self.nodes.values_mut() {
            node.share = Amounts { traffic, leaders, ..node.has };
        }
        let mut able = Vec::from_iter(self.nodes.values_mut().filter(|node| node.is_able));
        able.sort_by(|left, right| left.capacity.total_cmp(&right.capacity));
        let (total, count) = (Amounts::total(able.iter().map(|node| node.has)), able.len());
        let fill = FILL_MAX.max(total.bytes / able.iter().map(|node| node.capacity).sum::<f64>());
        // The smallest disk comes first, and what it cannot take is divided among the rest.
        let mut undivided = 1.0;
        for (place, node) in able.into_iter().enumerate() {
            let even = undivided / (count - place) as f64;
            let part = f64::min(even, fill * node.capacity / total.bytes.max(1.0));
            undivided -= part;
            node.share = Amounts { traffic, leaders, ..total.times(part) };
        }
    }

    /// The largest deviation beyond the tolerance, as text.
    pub(crate) fn imbalance(&self) -> Option<String> {
        let quantities = [Kind::Replica, Kind::Leader].map(Kind::quantities).concat();
        let (deviation, text) = self.worst(self.nodes.keys().copied(), &quantities)?;
        (deviation > TOLERANCE).then_some(text)
    }

    pub(crate) fn relieve(&mut self, takers: &[NodeId]) {
        let mut fullest = Vec::from_iter(self.givers().map(|(id, node)| (node.fill(0), id)));
        fullest.sort_by(|left, right| right.0.total_cmp(&left.0));
        for (_, from) in fullest {
            while !self.is_complete() && self.nodes[&from].fill(0) > FILL_URGENT {
                let Some((place, to)) = self.relief(from, takers) else { break };
                let percent = 100.0 * self.nodes[&from].fill(0);
                self.shift(
                    place,
                    from,
                    to,
                    format!("node {from} has filled {percent:.0}% of its disk space"),
                );
            }
        }
    }

    /// The replica that comes nearest to what a node has too much, and the emptiest node that can take it.
    fn relief(&self, from: NodeId, takers: &[NodeId]) -> Option<(usize, NodeId)> {
        let giver = &self.nodes[&from];
        let excess = (giver.has.bytes - FILL_MAX * giver.capacity) as u64;
        let bytes = |place: usize| self.items[place].load.bytes;
        let mut places = Vec::from_iter(giver.items.iter().copied().filter(|it| bytes(*it) > 0));
        // By ratio, so that neither a huge replica nor a tiny one is preferred to a fitting one.
        places.sort_by_key(|place| bytes(*place).ilog2().abs_diff(excess.max(1).ilog2()));
        places.into_iter().find_map(|place| {
            let fills = takers.iter().map(|to| (self.nodes[to].fill(bytes(place)), *to));
            let is_allowed = |&(fill, to): &(f64, NodeId)| {
                fill <= FILL_MAX && self.allows(Kind::Replica, place, from, to)
            };
            let (_, to) =
                fills.filter(is_allowed).min_by(|left, right| left.0.total_cmp(&right.0))?;
            Some((place, to))
        })
    }

    pub(crate) fn approach_shares(&mut self, kind: Kind) {
        while !self.is_complete() && self.approach(kind).is_some() {}
    }

    /// Makes one move, between the two nodes that differ most among those that allow any.
    fn approach(&mut self, kind: Kind) -> Option<()> {
        let open = self.nodes.iter().filter(|(_, node)| node.is_able || kind == Kind::Leader);
        let deviations = Vec::from_iter(open.map(|(id, node)| (*id, node.deviation())));
        let mut pairs = Vec::new();
        for (from, over) in &deviations {
            for (to, under) in &deviations {
                if kind.quantities().iter().any(|it| self.needs_moving(over[*it], under[*it])) {
                    let gaps = over.zip(*under, |over, under| (over - under).max(0.0));
                    pairs.push((gaps.sum_of(kind.quantities()), *from, *to));
                }
            }
        }
        pairs.sort_by(|left, right| right.0.total_cmp(&left.0));
        let choose = |(_, from, to)| Some((from, to, self.choose(kind, from, to)?));
        let (from, to, (place, quantity)) = pairs.into_iter().find_map(choose)?;
        let (_, reason) = self.worst([from, to].into_iter(), &[quantity])?;
        self.shift(place, from, to, reason);
        Some(())
    }

    /// The largest deviation, and a description of it.
    fn worst(
        &self,
        ids: impl Iterator<Item = NodeId>,
        quantities: &[Quantity],
    ) -> Option<(f64, String)> {
        let of_node =
            |id| quantities.iter().map(move |it| (self.nodes[&id].deviation()[*it].abs(), id, *it));
        let (deviation, id, quantity) =
            ids.flat_map(of_node).max_by(|left, right| left.0.total_cmp(&right.0))?;
        let Node { has, share, .. } = &self.nodes[&id];
        let percent = 100.0 * has[quantity].abs() / share[quantity].max(0.01);
        Some((deviation, format!("node {id} has {percent:.0}% of its share of {quantity}")))
    }

    /// Whether one quantity should move from a node with the first deviation to one with the second.
    fn needs_moving(&self, over: f64, under: f64) -> bool {
        let tolerance = if self.history.continues { FINE_TOLERANCE } else { TOLERANCE };
        over - under > FINE_TOLERANCE && (over > tolerance || under < -tolerance)
    }

    /// The item that is to move between two nodes, and the quantity that this helps most.
    fn choose(&self, kind: Kind, from: NodeId, to: NodeId) -> Option<(usize, Quantity)> {
        let mut best = None;
        for place in self.nodes[&from].items.iter().copied().filter(|it| self.items[*it].can_move) {
            let Some((rank, quantity)) = self.rank(kind, &self.items[place], from, to) else {
                continue;
            };
            if best.is_none_or(|(best, _)| rank > best) && self.allows(kind, place, from, to) {
                best = Some((rank, (place, quantity)));
            }
        }
        best.map(|(_, chosen)| chosen)
    }

    /// None if the move does not help.
    fn rank(
        &self,
        kind: Kind,
        item: &Item<'_>,
        from: NodeId,
        to: NodeId,
    ) -> Option<(Rank, Quantity)> {
        let (nodes, quantities) = ([from, to].map(|id| &self.nodes[&id]), kind.quantities());
        let [over, under] = nodes.map(Node::deviation);
        let [given, taken] = nodes.map(|node| node.relative(item.on(from, kind)));
        // The imbalance changes by (over - given)² + (under + taken)² - over² - under², or `size - gain`.
        let (relieved, burdened) = (over.zip(given, |a, b| a * b), under.zip(taken, |a, b| a * b));
        let gain = relieved.zip(burdened, |relieved, burdened| 2.0 * (relieved - burdened));
        let size = given.zip(taken, |given, taken| given.powi(2) + taken.powi(2));
        let benefit = gain.zip(size, |gain, size| gain - MARGIN * size);
        let helps = |it: &Quantity| self.needs_moving(over[*it], under[*it]) && benefit[*it] > 0.0;
        let helped = quantities.iter().copied().filter(helps);
        let quantity = helped.max_by(|left, right| benefit[*left].total_cmp(&benefit[*right]))?;
        let rank = match kind {
            _ if benefit.sum_of(quantities) <= 0.0 => return None,
            Kind::Leader if given.traffic < TRAFFIC_MIN => return None,
            Kind::Leader => {
                Rank { fit: benefit.traffic, for_leaders: Ordering::Equal, topic_surplus: 0 }
            }
            Kind::Replica => {
                // The gain for each unit of length is highest if the move points where the deviations do.
                let fit = gain.sum_of(quantities) / size.sum_of(quantities).sqrt();
                let for_leaders = (benefit.traffic + benefit.leaders).partial_cmp(&0.0)?;
                let topic_surplus = self.topic_surplus(item, from, to);
                Rank { fit: fit.log(SIMILAR_FIT).round(), for_leaders, topic_surplus }
            }
        };
        Some((rank, quantity))
    }

    /// How many more replicas of an item's topic one node has than the other.
    pub(crate) fn topic_surplus(&self, item: &Item<'_>, from: NodeId, to: NodeId) -> i64 {
        let count = |id| self.nodes[&id].by_topic.get(&item.topic_place).copied().unwrap_or(0);
        count(from) - count(to)
    }
}
