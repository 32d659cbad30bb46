//! Selects the nodes for the replicas of new partitions. Pure functions, any shard.
//!
//! Leaders are spread evenly over the brokers, counting those of all clients' topics, and then over each broker's
//! shards, assuming that all have as many as this one. `spread.rs` chooses the followers.
//! Brokers that are down count only if there are too few others, and nearly full ones are avoided likewise.

use std::collections::BTreeMap;

use metadata::{Assignment, GroupId, Image, NodeId};
use net::ErrorCode;
use rt::ShardId;
use wal::shard_of;

use crate::api::admin::Admin;
use crate::api::errors::Refusal;
use crate::cluster::membership::budget::Budget;
use crate::cluster::membership::spread::Spread;
use crate::config::spare_replicas::SHOWN_REPLICAS;

/// The placer counts leaders by shard for this number of the newest partitions. The limit bounds the cost of a request.
pub(super) const RECENT_PARTITIONS: usize = 4096;

/// Assigns the new partitions of one request.
pub(crate) struct Placer<'a> {
    brokers: Vec<NodeId>,
    are_alive: Vec<bool>,
    /// How many partitions each broker is to lead, with those that this has assigned.
    leads: Vec<usize>,
    by_shard: ShardLeads,
    spread: Spread<'a>,
    /// The members of a cluster that can get replicas, also those that have not registered yet. None for a broker
    /// that stands alone.
    members: Option<usize>,
}

impl Placer<'_> {
    pub fn new<'a>(image: &'a Image, admin: &impl Admin) -> Placer<'a> {
        let brokers: Vec<NodeId> = image.staying().map(|broker| broker.id).collect();
        let leads_of = |node| image.tally().leads.get(node).copied().unwrap_or_default();
        let leads = brokers.iter().map(leads_of).collect();
        let by_shard = ShardLeads::of(image, admin.shards());
        let are_alive = brokers.iter().map(|broker| admin.is_alive(*broker)).collect();
        let tight = brokers.iter().copied().filter(|broker| !admin.has_room(*broker));
        let spread = Spread::of(image, Budget::avoiding(tight));
        let stays = |node| !image.is_leaving(node) && !image.stands_by(node);
        let is_cluster = image.brokers().any(|broker| broker.raft_endpoint().is_some());
        let members = is_cluster.then(|| image.members().filter(|it| stays(it.node)).count());
        Placer { brokers, are_alive, leads, by_shard, spread, members }
    }

    /// The default number of replicas, or fewer until the cluster has enough nodes.
    pub fn possible(&self, default: i16) -> i16 {
        self.members.map_or(default, |members| default.min(members.max(1) as i16))
    }

    /// Assigns `partitions` new partitions to `replicas` brokers each.
    pub fn place(&mut self, partitions: usize, replicas: i16) -> Result<Vec<Assignment>, Refusal> {
        let Placer { brokers, are_alive, leads, by_shard, spread, .. } = self;
        let wanted = usize::try_from(replicas).unwrap_or_default();
        if wanted > brokers.len() || brokers.is_empty() {
            let message = format!(
                "Unable to replicate the partition {replicas} time(s): The target replication factor of \
                 {replicas} cannot be reached because only {} broker(s) are registered.",
                brokers.len()
            );
            return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
        }
        let alive = are_alive.iter().filter(|is_alive| **is_alive).count();
        let able: Vec<usize> =
            (0..brokers.len()).filter(|at| are_alive[*at] || alive < wanted).collect();
        let mut leaders = able.clone();
        leaders.retain(|at| !spread.budget.is_tight(None, brokers[*at]));
        let leaders = if leaders.len() < wanted.max(1) { &able } else { &leaders };
        // All leaders first, so that the followers go where the leaders have left room.
        let lead = |_| {
            let rank = |at: &&usize| (leads[**at], by_shard.beside_next(brokers[**at]));
            let first = *leaders.iter().min_by_key(rank).expect("there are brokers");
            leads[first] += 1;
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

    /// Adds a spare replica to an assignment of two nodes, on one of `preferred` if possible. Returns whether it has.
    pub fn add_spare(&mut self, nodes: &mut Assignment, preferred: &[NodeId]) -> bool {
        if nodes.len() != SHOWN_REPLICAS {
            return false;
        }
        let brokers = self.brokers.iter().zip(&self.are_alive);
        let alive =
            Vec::from_iter(brokers.filter(|(_, is_alive)| **is_alive).map(|(node, _)| *node));
        let is_usable =
            |node: &NodeId| alive.contains(node) && !self.spread.budget.is_tight(None, *node);
        let preferred = Vec::from_iter(preferred.iter().copied().filter(is_usable));
        let mut choices = [&preferred, &alive, &self.brokers].into_iter();
        let spare = choices.find_map(|able| self.spread.choose_for_empty(nodes, able));
        nodes.extend(spare);
        spare.is_some()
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

/// Checks the replicas that a client chose for one partition.
pub(super) fn check_manual(image: &Image, nodes: &[NodeId]) -> Result<(), Refusal> {
    let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    if nodes.is_empty() {
        return refuse(
            "The manual partition assignment includes an empty replica list.".to_owned(),
        );
    }
    let mut sorted = nodes.to_vec();
    sorted.sort_unstable();
    if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
        return refuse(format!(
            "The manual partition assignment includes the broker {} more than once.",
            twice[0]
        ));
    }
    if let Some(stranger) = sorted.iter().find(|node| image.broker(**node).is_none()) {
        return refuse(format!(
            "The manual partition assignment includes broker {stranger}, but no such broker is \
             registered."
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_shards_of_all_brokers_lead() {
        for (nodes, shards, partitions) in [(3, 6, 240), (4, 8, 240), (8, 32, 2048), (30, 32, 9600)]
        {
            let mut placer = Placer {
                brokers: (1..=nodes as i32).map(NodeId).collect(),
                are_alive: vec![true; nodes],
                leads: vec![0; nodes],
                by_shard: ShardLeads { shards: shards as u16, ..ShardLeads::default() },
                spread: Spread::default(),
                members: None,
            };
            let placed = placer.place(partitions, 1).unwrap_or_else(|_| panic!("there are enough"));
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
        let mut placer = Placer { brokers, are_alive, leads, by_shard, spread, members: None };
        let mut place = |replicas| {
            let placed = placer.place(3, replicas).unwrap_or_else(|_| panic!("there are enough"));
            placed.iter().map(|nodes| nodes.iter().map(|node| node.0).collect()).collect()
        };
        let placed: [Vec<Vec<i32>>; 3] = [place(1), place(2), place(3)];
        assert_eq!(placed[0], [[1], [3], [1]]);
        assert_eq!(placed[1], [[3, 1], [1, 3], [3, 1]]);
        // The one that is down has led least.
        assert_eq!(placed[2], [[2, 3, 1], [2, 1, 3], [2, 3, 1]]);
    }
}
