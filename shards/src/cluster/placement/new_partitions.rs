//! Selects the nodes for the replicas of new partitions. Pure functions, any shard.
//!
//! The leaders of each topic are spread evenly over the brokers, because its clients can use only
//! those. Ties go to the broker that leads least in all, and then least on the partition's shard,
//! assuming that all have as many shards as this one. `spread.rs` chooses the followers.
//! Brokers that are down count only if there are too few others, and nearly full ones are avoided likewise.
//! Cordoned ones get nothing.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{Assignment, GroupId, Image, NodeId, Partition};
use rt::ShardId;
use wal::shard_of;

use super::{Budget, Spread};
use crate::config::spare_replicas::SHOWN_REPLICAS;

/// The placer counts leaders by shard for this number of the newest partitions. The limit bounds the cost of a request.
pub(crate) const RECENT_PARTITIONS: usize = 4096;

#[derive(Debug, thiserror::Error)]
#[error(
    "Unable to replicate the partition {replicas} time(s): The target replication factor of \
     {replicas} cannot be reached because only {brokers} broker(s) are registered{cordons}."
)]
pub(crate) struct TooFewBrokers {
    replicas: i16,
    brokers: usize,
    cordons: &'static str,
}

/// Assigns the new partitions of one request.
pub(crate) struct Placer<'a> {
    brokers: Vec<NodeId>,
    are_alive: Vec<bool>,
    cordoned: &'a BTreeSet<NodeId>,
    /// How many partitions each broker is to lead, with those that this has assigned.
    leads: Vec<usize>,
    by_shard: ShardLeads,
    spread: Spread<'a>,
    /// The members of a cluster that can get replicas, also those that have not registered yet. None for a broker
    /// that stands alone.
    members: Option<usize>,
}

impl Placer<'_> {
    pub(crate) fn new<'a>(
        image: &'a Image,
        shards: u16,
        is_alive: &dyn Fn(NodeId) -> bool,
        is_avoided: &dyn Fn(NodeId) -> bool,
    ) -> Placer<'a> {
        let brokers: Vec<NodeId> = image.staying().map(|broker| broker.id).collect();
        let leads_of = |node| image.tally().leads.get(node).copied().unwrap_or_default();
        let leads = brokers.iter().map(leads_of).collect();
        let by_shard = ShardLeads::of(image, shards);
        let are_alive = brokers.iter().map(|broker| is_alive(*broker)).collect();
        let tight = brokers.iter().copied().filter(|broker| is_avoided(*broker));
        let spread = Spread::of(image, Budget::avoiding(tight));
        let stays = |node| !image.is_decommissioning(node) && !image.stands_by(node);
        let is_cluster = image.brokers().any(|broker| broker.raft_endpoint().is_some());
        let members = is_cluster.then(|| image.members().filter(|it| stays(it.node)).count());
        Placer {
            brokers,
            are_alive,
            cordoned: &image.balancing().cordoned,
            leads,
            by_shard,
            spread,
            members,
        }
    }

    /// The default number of replicas, or fewer until the cluster has enough nodes.
    pub(crate) fn possible(&self, default: i16) -> i16 {
        self.members.map_or(default, |members| default.min(members.max(1) as i16))
    }

    /// Assigns `partitions` new partitions to `replicas` brokers each, beside the topic's `existing` ones.
    pub(crate) fn place(
        &mut self,
        existing: &[Partition],
        partitions: usize,
        replicas: i16,
    ) -> Result<Vec<Assignment>, TooFewBrokers> {
        let Placer { brokers, are_alive, cordoned, leads, by_shard, spread, .. } = self;
        let wanted = usize::try_from(replicas).unwrap_or_default();
        let mut able =
            Vec::from_iter((0..brokers.len()).filter(|at| !cordoned.contains(&brokers[*at])));
        if wanted > able.len() || able.is_empty() {
            let cordons = if able.len() < brokers.len() { " and not cordoned" } else { "" };
            return Err(TooFewBrokers { replicas, brokers: able.len(), cordons });
        }
        let alive = able.iter().filter(|at| are_alive[**at]).count();
        able.retain(|at| are_alive[*at] || alive < wanted);
        let mut leaders = able.clone();
        leaders.retain(|at| !spread.budget.is_tight(None, brokers[*at]));
        let leaders = if leaders.len() < wanted.max(1) { &able } else { &leaders };
        let mut topic_leads = BTreeMap::<NodeId, usize>::new();
        let topic_replicas = spread.of_topic.insert(BTreeMap::new());
        for nodes in existing.iter().map(Partition::wanted_nodes) {
            *topic_leads.entry(nodes[0]).or_default() += 1;
            nodes.into_iter().for_each(|node| *topic_replicas.entry(node).or_default() += 1);
        }
        // All leaders first, so that the followers go where the leaders have left space.
        let lead = |_| {
            let rank = |at: &&usize| {
                let node = brokers[**at];
                (topic_leads.get(&node).copied(), leads[**at], by_shard.beside_next(node))
            };
            let first = *leaders.iter().min_by_key(rank).expect("there are brokers");
            leads[first] += 1;
            *topic_leads.entry(brokers[first]).or_default() += 1;
            by_shard.count(brokers[first]);
            spread.count(&[], brokers[first]);
            vec![brokers[first]]
        };
        let mut assignments: Vec<Assignment> = (0..partitions).map(lead).collect();
        let able: Vec<NodeId> = able.into_iter().map(|at| brokers[at]).collect();
        for nodes in &mut assignments {
            while nodes.len() < wanted {
                nodes
                    .push(spread.choose_for_empty(nodes, &able).expect("there are enough brokers"));
            }
            spread.order(nodes);
        }
        Ok(assignments)
    }

    /// Adds a spare replica to an assignment of two nodes. Returns whether it has.
    ///
    /// In a reassignment, the partition is on the nodes `present`, and `named` are the nodes to which
    /// the request assigns anything. A node that it does not name may be one that is being emptied.
    pub(crate) fn add_spare(
        &mut self,
        nodes: &mut Assignment,
        present: &[NodeId],
        named: &[NodeId],
    ) -> bool {
        if nodes.len() != SHOWN_REPLICAS {
            return false;
        }
        let is_reordered = nodes.iter().all(|node| present.contains(node));
        let rank = |(node, is_alive): (&NodeId, &bool)| {
            let is_spare = present.get(SHOWN_REPLICAS) == Some(node);
            // A spare that is down may be restarting, so it keeps its rack if no other copy moves.
            let is_unusable = !(*is_alive || is_spare && is_reordered);
            let safety = (
                is_unusable,
                self.spread.racks.beside(*node, nodes),
                !is_alive,
                !is_spare && self.spread.budget.is_tight(None, *node),
            );
            let cost = (!is_spare, !present.contains(node), !named.contains(node));
            ((safety, cost), *node)
        };
        let all = self.brokers.iter().zip(&self.are_alive);
        let all = all.filter(|(node, _)| !self.cordoned.contains(node) || present.contains(node));
        let ranked = all.filter(|(node, _)| !nodes.contains(node)).map(rank);
        let Some((best, _)) = ranked.clone().min() else { return false };
        let equals = Vec::from_iter(ranked.filter(|(rank, _)| *rank == best).map(|(_, node)| node));
        let spare = self.spread.choose_for_empty(nodes, &equals);
        nodes.extend(spare);
        true
    }
}

/// How many partitions each shard of each broker is to lead. A partition's shard follows from its group, and
/// new partitions get consecutive groups unless their shards are chosen (`packing.rs`).
#[derive(Default)]
struct ShardLeads {
    shards: u16,
    next_group: GroupId,
    leads: BTreeMap<(NodeId, ShardId), usize>,
}

impl ShardLeads {
    fn of(image: &Image, shards: u16) -> ShardLeads {
        let has_choice = shards > 1 && image.brokers().len() > 1;
        let mut leads = BTreeMap::new();
        for partition in
            image.newest_partitions().take(if has_choice { RECENT_PARTITIONS } else { 0 })
        {
            *leads
                .entry((partition.replicas[0].node, shard_of(partition.group, shards)))
                .or_default() += 1;
        }
        ShardLeads { shards, next_group: image.next_group(), leads }
    }

    /// How many a broker leads on the shard of the next group.
    fn beside_next(&self, node: NodeId) -> usize {
        self.leads.get(&(node, shard_of(self.next_group, self.shards))).copied().unwrap_or(0)
    }

    /// Notes the leader of the next group.
    fn count(&mut self, leader: NodeId) {
        *self.leads.entry((leader, shard_of(self.next_group, self.shards))).or_default() += 1;
        self.next_group = self.next_group.next();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shards_of_all_brokers_lead() {
        for (nodes, shards, partitions) in [(3, 6, 240), (4, 8, 240), (8, 32, 2048), (30, 32, 9600)]
        {
            let mut placer = Placer {
                cordoned: &BTreeSet::new(),
                brokers: (1..=nodes as i32).map(NodeId).collect(),
                are_alive: vec![true; nodes],
                leads: vec![0; nodes],
                by_shard: ShardLeads { shards: shards as u16, ..ShardLeads::default() },
                spread: Spread::default(),
                members: None,
            };
            let placed =
                placer.place(&[], partitions, 1).unwrap_or_else(|_| panic!("there are enough"));
            let mut leads = BTreeMap::<_, usize>::new();
            for (group, nodes) in placed.iter().enumerate() {
                *leads.entry((nodes[0], group % shards)).or_default() += 1;
            }
            assert_eq!(leads.len(), nodes * shards);
            let busiest = leads.values().max().unwrap();
            assert!(4 * busiest * nodes * shards <= 5 * partitions, "{nodes} nodes: {busiest}");
        }
    }

    #[test]
    fn brokers_that_are_down_get_replicas_only_if_they_are_needed() {
        let (brokers, spread) = ([1, 2, 3].map(NodeId).to_vec(), Spread::default());
        let are_alive = vec![true, false, true];
        let (leads, by_shard) = (vec![0; 3], ShardLeads::default());
        let mut placer = Placer {
            cordoned: &BTreeSet::new(),
            brokers,
            are_alive,
            leads,
            by_shard,
            spread,
            members: None,
        };
        let mut place = |replicas| {
            let placed =
                placer.place(&[], 3, replicas).unwrap_or_else(|_| panic!("there are enough"));
            placed.iter().map(|nodes| nodes.iter().map(|node| node.0).collect()).collect()
        };
        let placed: [Vec<Vec<i32>>; 3] = [place(1), place(2), place(3)];
        assert_eq!(placed[0], [[1], [3], [1]]);
        assert_eq!(placed[1], [[3, 1], [1, 3], [3, 1]]);
        // The one that is down has led least.
        assert_eq!(Vec::from_iter(placed[2].iter().map(|nodes| nodes[0])), [2, 1, 3]);
    }
}
