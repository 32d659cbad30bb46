//! The goals of `cluster rebalance`: exact counts with the fewest copies. Pure; any thread.
//!
//! Disks that are nearly full are relieved first, however few replicas they have. After that,
//! a replica moves only from a node with at least two more than its new one, so no move is wasted. Among those that
//! could, the one is taken that evens out the bytes best, and then the topics. The replicas of clients' topics are
//! balanced before those of internal ones.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use metadata::NodeId;

use super::{Kind, NoSpace, Node, Plan};

/// The most replicas of a node that are compared for one move. With all, planning would take quadratic time.
const CANDIDATES_MAX: usize = 128;
/// Sizes that differ by less are taken for equal.
const GRAIN_BYTES: u64 = 1 << 20;
/// Replicas are exchanged for their size while two nodes differ by more than this part of the larger one.
const TOLERANCE_DIVISOR: u64 = 10;
const EXCHANGES_MAX: usize = 200;

impl Node {
    /// Internal replicas fill up the total, so that is what counts for them.
    fn replicas(&self, is_internal: bool) -> usize {
        if is_internal {
            self.items.len()
        } else {
            self.has.replicas as usize
        }
    }

    fn bytes(&self) -> u64 {
        self.has.bytes as u64
    }
}

impl Plan<'_> {
    pub(crate) fn grow(&mut self, replicas: usize) -> Result<(), NoSpace> {
        let (able, mut short) = (Vec::from_iter(self.able().map(|(id, _)| id)), 0);
        for place in 0..self.items.len() {
            let item = &self.items[place];
            if item.can_move && item.nodes.len() < replicas {
                match self.spread.grown(item.partition, replicas, None, &able) {
                    Some(nodes) => self.assign(place, nodes, String::new()),
                    None => short += 1,
                }
            }
        }
        if short == 0 {
            Ok(())
        } else {
            Err(NoSpace(short))
        }
    }

    pub(crate) fn widen(&mut self) {
        let able = Vec::from_iter(self.able().map(|(id, _)| id));
        for place in 0..self.items.len() {
            let item = &self.items[place];
            let mut nodes = item.nodes.clone();
            if item.can_move && self.spread.widen(item.partition.group, &mut nodes, &able) {
                self.assign(place, nodes, String::new());
            }
        }
    }

    pub(crate) fn even_replica_counts(&mut self, only_empty_nodes: bool) {
        let takers = self.able().filter(|(_, node)| !only_empty_nodes || node.replicas(false) == 0);
        let takers = Vec::from_iter(takers.map(|(id, _)| id));
        self.relieve(&takers);
        for is_internal in [false, true] {
            self.fill_up(takers.clone(), is_internal);
        }
    }

    /// Moves replicas to `takers`, the one with the fewest first, while any node has two more.
    fn fill_up(&mut self, mut takers: Vec<NodeId>, is_internal: bool) {
        // The pairs of nodes between which the rules allow nothing. Finding that visits all replicas.
        let mut exhausted = BTreeSet::new();
        while let Some(to) =
            takers.iter().copied().min_by_key(|id| self.nodes[id].replicas(is_internal))
        {
            let fewest = self.nodes[&to].replicas(is_internal);
            let surplus = |node: &Node| node.replicas(is_internal).saturating_sub(fewest);
            let mut givers = Vec::from_iter(self.givers().filter(|(_, node)| surplus(node) > 1));
            givers.sort_by_key(|(_, node)| Reverse((surplus(node), node.bytes())));
            givers.retain(|(from, _)| !exhausted.contains(&(*from, to)));
            let choose = |(from, node)| {
                let place = self.nearest(from, to, surplus(node), is_internal);
                exhausted.extend(place.is_none().then_some((from, to)));
                Some((from, place?))
            };
            match givers.into_iter().find_map(choose) {
                Some((from, place)) => self.shift(place, from, to, String::new()),
                None => takers.retain(|node| *node != to),
            }
        }
    }

    /// The replica that goes from one node to another one, which has `surplus` fewer.
    fn nearest(
        &self,
        from: NodeId,
        to: NodeId,
        surplus: usize,
        is_internal: bool,
    ) -> Option<usize> {
        let (giver, taker) = (&self.nodes[&from], &self.nodes[&to]);
        let ideal = giver.bytes().saturating_sub(taker.bytes()) / surplus as u64;
        let all = giver.items.range(self.cursor..).chain(giver.items.range(..self.cursor)).copied();
        let meant = all.filter(|place| self.items[*place].topic.is_internal() == is_internal);
        let allowed = meant.filter(|place| self.allows(Kind::Replica, *place, from, to));
        allowed.take(CANDIDATES_MAX).min_by_key(|place| {
            let item = &self.items[*place];
            (
                item.load.bytes.abs_diff(ideal) / GRAIN_BYTES.max(ideal / 2),
                -self.topic_surplus(item, from, to),
            )
        })
    }

    pub(crate) fn even_bytes(&mut self) {
        (0..EXCHANGES_MAX).try_for_each(|_| self.exchange());
    }

    /// Exchanges a large replica of the fullest node for a small one of another node, if that evens them out.
    fn exchange(&mut self) -> Option<()> {
        let (full, giver) = self.able().max_by_key(|(_, node)| node.bytes())?;
        let mut others = Vec::from_iter(self.able());
        others.sort_by_key(|(_, node)| node.bytes());
        let tolerance = GRAIN_BYTES.max(giver.bytes() / TOLERANCE_DIVISOR);
        let (large, small, other) = others.into_iter().find_map(|(other, taker)| {
            let gap = Some(giver.bytes() - taker.bytes()).filter(|gap| *gap > tolerance)?;
            let bytes = |place: &usize| self.items[*place].load.bytes;
            let small = self.exchangeable(other, full).min_by_key(bytes)?;
            let gap_after =
                |place: &usize| gap.abs_diff(2 * bytes(place).saturating_sub(bytes(&small)));
            let large = self.exchangeable(full, other).min_by_key(gap_after)?;
            (gap_after(&large) + GRAIN_BYTES < gap).then_some((large, small, other))
        })?;
        self.shift(large, full, other, String::new());
        self.shift(small, other, full, String::new());
        Some(())
    }

    /// The replicas of clients' topics that could move from one node to another.
    fn exchangeable(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = usize> + '_ {
        let places = self.nodes[&from].items.iter().copied();
        let of_clients = places.filter(|place| !self.items[*place].topic.is_internal());
        of_clients.filter(move |place| self.allows(Kind::Replica, *place, from, to))
    }

    /// Gives partitions another first replica, on a node that is to lead at least two fewer. That copies nothing.
    pub(crate) fn even_leader_counts(&mut self, only_of_moved: bool) {
        for is_internal in [false, true] {
            let mut leads = BTreeMap::from_iter(self.able().map(|(id, _)| (id, 0)));
            let mut places = Vec::from_iter(0..self.items.len());
            places.retain(|place| self.items[*place].topic.is_internal() == is_internal);
            for place in &places {
                leads.entry(self.items[*place].nodes[0]).and_modify(|count| *count += 1);
            }
            places.retain(|place| {
                let item = &self.items[*place];
                item.can_move && (!only_of_moved || item.nodes != item.partition.wanted_nodes())
            });
            while places.iter().filter_map(|place| self.lead_elsewhere(*place, &mut leads)).count()
                > 0
            {}
        }
    }

    fn lead_elsewhere(&mut self, place: usize, leads: &mut BTreeMap<NodeId, usize>) -> Option<()> {
        let nodes = &self.items[place].nodes;
        let counted = nodes.iter().filter_map(|node| Some((*leads.get(node)?, *node)));
        let (fewest, to) = counted.min_by_key(|(count, _)| *count)?;
        *leads.get_mut(&nodes[0]).filter(|count| **count > fewest + 1)? -= 1;
        leads.insert(to, fewest + 1);
        self.shift(place, nodes[0], to, String::new());
        Some(())
    }
}
