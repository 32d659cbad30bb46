//! Plans which replicas move where, so that all nodes have their share. Pure; any shard.
//!
//! A replica moves only from a node with at least two more than its new one, so no move is wasted. Among those that
//! could, the one is taken that evens out the bytes best, and then the topics. The replicas of clients' topics are
//! balanced before those of internal ones. No move leaves a partition in fewer racks, exceeds the budget, or nearly
//! fills a node in order to relieve one that has room.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use metadata::{Assignment, GroupId, Image, NodeId};
use net::text::counted;

use super::budget::Budget;
use super::spread::{Racks, Spread};

/// The most replicas of a node that are compared for one move.
const CANDIDATES_MAX: usize = 128;
/// Sizes that differ by less are taken for equal.
const GRAIN_BYTES: u64 = 1 << 20;
/// Replicas are exchanged for their size while two nodes differ by more than this part of the larger one.
const TOLERANCE_DIVISOR: u64 = 10;
const EXCHANGES_MAX: usize = 200;

/// What an operator asks for. Without anything, nodes that have no replica of a client's topic get their share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Wish {
    /// All nodes get the same number of replicas and leaders, and about the same bytes.
    pub all_nodes: bool,
    /// Partitions with fewer replicas get so many.
    pub replicas: Option<usize>,
}

/// The replicas that an operator has asked for do not fit.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the nodes have too little free disk space for the new replicas of {}; nothing was changed", counted(*.0, "partition"))]
pub(crate) struct NoRoom(usize);

/// A partition, with the nodes that it is to be on.
struct Item {
    group: GroupId,
    topic: usize,
    is_internal: bool,
    before: Assignment,
    nodes: Assignment,
    bytes: u64,
    can_move: bool,
}

#[derive(Default)]
struct Load {
    /// Places in the list of items.
    items: BTreeSet<usize>,
    /// How many of them are of clients' topics.
    of_clients: usize,
    by_topic: BTreeMap<usize, i64>,
    bytes: u64,
}

struct Plan<'a> {
    items: Vec<Item>,
    loads: BTreeMap<NodeId, Load>,
    racks: Racks<'a>,
    budget: Budget,
    /// Where the search for candidates goes on.
    cursor: usize,
}

/// The partitions that change, each with all its nodes. `sizes` has the partitions that can move, and `able` are the
/// nodes that can take replicas.
pub(crate) fn plan(
    image: &Image,
    sizes: &BTreeMap<GroupId, u64>,
    able: &[NodeId],
    wish: Wish,
    budget: Budget,
) -> Result<Vec<(GroupId, Assignment)>, NoRoom> {
    let mut spread = Spread::of(image, budget);
    let items = items(image, sizes, able, wish, &mut spread);
    let is_short = |item: &&Item| item.can_move && item.nodes.len() < wish.replicas.unwrap_or(0);
    if let count @ 1.. = items.iter().filter(is_short).count() {
        return Err(NoRoom(count));
    }
    let mut plan = Plan::new(image, items, able, spread.budget);
    let is_empty = |node: &NodeId| wish.replicas.is_none() && plan.loads[node].of_clients == 0;
    let takers: Vec<NodeId> =
        able.iter().copied().filter(|node| wish.all_nodes || is_empty(node)).collect();
    plan.even_counts(&takers, |load| load.of_clients, |item| !item.is_internal);
    plan.even_counts(&takers, |load| load.items.len(), |item| item.is_internal);
    if wish.all_nodes {
        (0..EXCHANGES_MAX).try_for_each(|_| plan.exchange());
    }
    for is_internal in [false, true] {
        plan.even_leaders(is_internal, wish.all_nodes);
    }
    let changed = plan.items.into_iter().filter(|item| item.nodes != item.before);
    Ok(changed.map(|item| (item.group, item.nodes)).collect())
}

/// All partitions, with the replicas and racks that they lack. Those with the same number are neighbours.
fn items(
    image: &Image,
    sizes: &BTreeMap<GroupId, u64>,
    able: &[NodeId],
    wish: Wish,
    spread: &mut Spread<'_>,
) -> Vec<Item> {
    let mut items = Vec::new();
    for (place, topic) in image.topics().enumerate() {
        for (number, partition) in topic.partitions.iter().enumerate() {
            let before = partition.wanted_nodes();
            let (group, mut nodes, size) =
                (partition.group, before.clone(), sizes.get(&partition.group));
            let can_move = size.is_some() && partition.moving.is_none();
            while can_move && nodes.len() < wish.replicas.unwrap_or(0) {
                let Some(node) = spread.choose(group, &nodes, able) else { break };
                nodes.push(node);
            }
            if can_move && wish.all_nodes {
                spread.widen(group, &mut nodes, able);
            }
            let (bytes, is_internal) = (size.copied().unwrap_or(0), topic.is_internal());
            items.push((
                number,
                Item { group, topic: place, is_internal, before, nodes, bytes, can_move },
            ));
        }
    }
    items.sort_by_key(|(number, _)| *number);
    items.into_iter().map(|(_, item)| item).collect()
}

impl<'a> Plan<'a> {
    fn new(image: &'a Image, items: Vec<Item>, able: &[NodeId], budget: Budget) -> Plan<'a> {
        let loads = able.iter().map(|node| (*node, Load::default())).collect();
        let mut plan = Plan { items, loads, racks: Racks::of(image), budget, cursor: 0 };
        for (at, item) in plan.items.iter().enumerate() {
            for node in &item.nodes {
                plan.loads.get_mut(node).into_iter().for_each(|load| load.add(at, item));
            }
        }
        plan
    }

    /// Moves replicas to `takers`, the one with the fewest first, while any node has two more.
    fn even_counts(
        &mut self,
        takers: &[NodeId],
        count: fn(&Load) -> usize,
        is_meant: fn(&Item) -> bool,
    ) {
        let mut takers = takers.to_vec();
        while let Some(to) = takers.iter().copied().min_by_key(|node| count(&self.loads[node])) {
            let surplus =
                |node: &NodeId| count(&self.loads[node]).saturating_sub(count(&self.loads[&to]));
            let mut givers: Vec<NodeId> =
                self.loads.keys().copied().filter(|node| surplus(node) > 1).collect();
            givers.sort_by_key(|node| Reverse((surplus(node), self.loads[node].bytes)));
            let choose = |from| Some((from, self.choose(from, to, surplus(&from), is_meant)?));
            match givers.into_iter().find_map(choose) {
                Some((from, at)) => self.shift(at, from, to),
                None => takers.retain(|node| *node != to),
            }
        }
    }

    /// The replica that goes from one node to another one, which has `surplus` fewer.
    fn choose(
        &self,
        from: NodeId,
        to: NodeId,
        surplus: usize,
        is_meant: fn(&Item) -> bool,
    ) -> Option<usize> {
        let (giver, taker) = (&self.loads[&from], &self.loads[&to]);
        let ideal = giver.bytes.saturating_sub(taker.bytes) / surplus as u64;
        let all = giver.items.range(self.cursor..).chain(giver.items.range(..self.cursor)).copied();
        let fitting = all.filter(|at| is_meant(&self.items[*at]) && self.fits(*at, from, to));
        fitting.take(CANDIDATES_MAX).min_by_key(|at| {
            let item = &self.items[*at];
            let of_topic = |load: &Load| load.by_topic.get(&item.topic).copied().unwrap_or(0);
            (
                item.bytes.abs_diff(ideal) / GRAIN_BYTES.max(ideal / 2),
                of_topic(taker) - of_topic(giver),
            )
        })
    }

    fn fits(&self, at: usize, from: NodeId, to: NodeId) -> bool {
        let Item { group, nodes, can_move, .. } = &self.items[at];
        let staying = || nodes.iter().copied().filter(|node| *node != from).collect::<Vec<_>>();
        *can_move
            && !nodes.contains(&to)
            && self.budget.fits(*group, to)
            && (!self.budget.is_tight(Some(*group), to) || self.budget.is_tight(None, from))
            && (self.racks.is_empty()
                || self.racks.beside(to, &staying()) <= self.racks.beside(from, &staying()))
    }

    fn shift(&mut self, at: usize, from: NodeId, to: NodeId) {
        let item = &mut self.items[at];
        item.nodes.iter_mut().filter(|node| **node == from).for_each(|node| *node = to);
        self.budget.take(item.group, to);
        self.loads.entry(from).or_default().remove(at, item);
        self.loads.entry(to).or_default().add(at, item);
        self.cursor = at + 1;
    }

    /// The replicas of clients' topics that could move from one node to another.
    fn exchangeable(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = usize> + '_ {
        let items = self.loads[&from].items.iter().copied();
        items.filter(move |at| !self.items[*at].is_internal && self.fits(*at, from, to))
    }

    /// Exchanges a large replica of the fullest node for a small one of another node, if that evens them out.
    fn exchange(&mut self) -> Option<()> {
        let (&full, giver) = self.loads.iter().max_by_key(|(_, load)| load.bytes)?;
        let mut others: Vec<_> = self.loads.iter().collect();
        others.sort_by_key(|(_, load)| load.bytes);
        let tolerance = GRAIN_BYTES.max(giver.bytes / TOLERANCE_DIVISOR);
        let (large, small, other) = others.into_iter().find_map(|(&other, taker)| {
            let gap = Some(giver.bytes - taker.bytes).filter(|gap| *gap > tolerance)?;
            let bytes = |at: &usize| self.items[*at].bytes;
            let small = self.exchangeable(other, full).min_by_key(bytes)?;
            let gap_after = |at: &usize| gap.abs_diff(2 * bytes(at).saturating_sub(bytes(&small)));
            let large = self.exchangeable(full, other).min_by_key(gap_after)?;
            (gap_after(&large) + GRAIN_BYTES < gap).then_some((large, small, other))
        })?;
        self.shift(large, full, other);
        self.shift(small, other, full);
        Some(())
    }

    /// Gives partitions another first replica, on a node that is to lead at least two fewer. That copies nothing.
    fn even_leaders(&mut self, is_internal: bool, also_unchanged: bool) {
        let mut leads: BTreeMap<NodeId, usize> = self.loads.keys().map(|node| (*node, 0)).collect();
        let mut items: Vec<&mut Item> =
            self.items.iter_mut().filter(|it| it.is_internal == is_internal).collect();
        for item in &items {
            leads.entry(item.nodes[0]).and_modify(|count| *count += 1);
        }
        items.retain(|item| item.can_move && (also_unchanged || item.nodes != item.before));
        let mut lead_elsewhere = |item: &mut &mut Item| {
            let led = item
                .nodes
                .iter()
                .enumerate()
                .filter_map(|(at, node)| Some((*leads.get(node)?, at)));
            let (fewest, at) = led.min()?;
            *leads.get_mut(&item.nodes[0]).filter(|count| **count > fewest + 1)? -= 1;
            item.nodes.swap(0, at);
            leads.insert(item.nodes[0], fewest + 1)
        };
        while items.iter_mut().filter_map(&mut lead_elsewhere).count() > 0 {}
    }
}

impl Load {
    fn add(&mut self, at: usize, item: &Item) {
        self.items.insert(at);
        self.of_clients += usize::from(!item.is_internal);
        *self.by_topic.entry(item.topic).or_default() += 1;
        self.bytes += item.bytes;
    }

    fn remove(&mut self, at: usize, item: &Item) {
        self.items.remove(&at);
        self.of_clients -= usize::from(!item.is_internal);
        *self.by_topic.entry(item.topic).or_default() -= 1;
        self.bytes -= item.bytes;
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Command, NewTopic, State, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::shard::disks::room::Room;

    const ALL: Wish = Wish { all_nodes: true, replicas: None };

    /// The nodes of each partition after the plan, and how many replicas it copies. Nodes 1, 2, ... are in `racks`.
    fn planned(
        racks: &[&str],
        partitions: &[(Vec<i32>, u64)],
        wish: Wish,
    ) -> (Vec<Vec<i32>>, usize) {
        planned_within(racks, partitions, wish, &[]).unwrap()
    }

    /// The same if some nodes are empty, and have only so many MiB.
    fn planned_within(
        racks: &[&str],
        partitions: &[(Vec<i32>, u64)],
        wish: Wish,
        spare: &[(i32, u64)],
    ) -> Result<(Vec<Vec<i32>>, usize), NoRoom> {
        let mut state = State::new();
        let able: Vec<NodeId> = (1..=racks.len() as i32).map(NodeId).collect();
        for (node, rack) in able.iter().copied().zip(racks) {
            let (node_uuid, rack) =
                (Uuid::from_u128(node.0 as u128), (!rack.is_empty()).then(|| rack.to_string()));
            state
                .apply(Command::RegisterBroker { node, node_uuid, endpoints: Vec::new(), rack }, 0)
                .unwrap();
        }
        let assigned = partitions
            .iter()
            .map(|(nodes, _)| nodes.iter().copied().map(NodeId).collect())
            .collect();
        let topic = NewTopic {
            id: TopicId(Uuid::from_u128(9)),
            name: "t".into(),
            partitions: assigned,
            configs: vec![],
        };
        state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
        let sizes: BTreeMap<_, _> = (1..)
            .map(GroupId)
            .zip(partitions.iter().map(|(_, mebibytes)| mebibytes << 20))
            .collect();
        let (mut after, mut copied): (Vec<Vec<i32>>, _) =
            (partitions.iter().map(|it| it.0.clone()).collect(), 0);
        let room = |bytes| Room { spare_bytes: bytes, least_spare_bytes: bytes, held_bytes: 0 };
        let rooms = spare.iter().map(|(node, mebibytes)| (NodeId(*node), room(mebibytes << 20)));
        let budget = Budget { rooms: rooms.collect(), sizes: sizes.clone() };
        for (group, nodes) in plan(&state.image(), &sizes, &able, wish, budget)? {
            let old = &mut after[group.0 as usize - 1];
            copied += nodes.iter().filter(|node| !old.contains(&node.0)).count();
            *old = nodes.iter().map(|node| node.0).collect();
        }
        Ok((after, copied))
    }

    fn on_three(partitions: i32) -> Vec<(Vec<i32>, u64)> {
        (0..partitions)
            .map(|first| ((first..first + 3).map(|it| it % 3 + 1).collect(), 10))
            .collect()
    }

    #[test]
    fn a_new_node_gets_its_share_of_replicas_and_leaders_with_the_fewest_moves() {
        let (after, copied) = planned(&[""; 4], &on_three(12), Wish::default());
        assert_eq!(copied, 9);
        for node in 1..=4 {
            assert_eq!(after.iter().filter(|nodes| nodes.contains(&node)).count(), 9, "{after:?}");
        }
        assert_eq!(after.iter().filter(|nodes| nodes[0] == 4).count(), 3, "{after:?}");
        let again: Vec<_> = after.into_iter().map(|nodes| (nodes, 10)).collect();
        assert_eq!(planned(&[""; 4], &again, ALL).1, 0);
    }

    #[test]
    fn only_the_wish_for_all_nodes_evens_out_counts_and_bytes() {
        let uneven = [(vec![1], 5), (vec![1], 5), (vec![1], 5), (vec![2], 5)];
        assert_eq!(planned(&[""; 2], &uneven, Wish::default()).1, 0);
        assert_eq!(planned(&[""; 2], &uneven, ALL).1, 1);
        let (after, copied) =
            planned(&[""; 2], &[(vec![1], 90), (vec![1], 80), (vec![2], 1), (vec![2], 2)], ALL);
        assert!(after[0] != after[1] && after[2] != after[3] && copied == 2, "{after:?}");
    }

    #[test]
    fn no_partition_ends_in_fewer_racks_than_it_can_have() {
        let (after, copied) = planned(&["a", "b", "c", "a"], &on_three(12), Wish::default());
        assert!(
            after.iter().all(|nodes| nodes.contains(&2) && nodes.contains(&3)) && copied == 6,
            "{after:?}"
        );
        let (after, _) = planned(&["a", "a", "b", "c"], &on_three(1), ALL);
        assert_eq!(after, [[1, 4, 3]]);
    }

    #[test]
    fn a_small_disk_gets_only_what_fits() {
        let copied = |partitions: &[_], wish, spare| {
            planned_within(&[""; 4], partitions, wish, &[(4, spare)]).map(|it| it.1)
        };
        assert_eq!(copied(&on_three(12), ALL, 56), Ok(4), "a fifth would nearly fill it");
        let four = Wish { all_nodes: false, replicas: Some(4) };
        assert_eq!(copied(&on_three(6), four, 67), Ok(6));
        assert_eq!(copied(&on_three(6), four, 65), Err(NoRoom(1)));
    }

    #[test]
    fn more_replicas_spread_the_leaders() {
        let (after, copied) =
            planned(&[""; 3], &vec![(vec![1], 1); 6], Wish { all_nodes: false, replicas: Some(3) });
        let leads = |node| after.iter().filter(|nodes| nodes[0] == node).count();
        assert_eq!((copied, [1, 2, 3].map(leads)), (12, [2; 3]));
    }
}
