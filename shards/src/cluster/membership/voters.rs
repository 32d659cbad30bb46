//! Chooses the nodes that vote on the metadata. The others follow it as learners. Pure; any shard.
//!
//! There are at most five voters. With three racks or more, the loss of any rack leaves a majority of
//! them, even if that means fewer voters, as long as those that run survive one more failure. A voter keeps its vote unless that rule needs another one,
//! or it has been silent for long and a live node can take its place. So the choice does not change
//! once it is in effect.

use std::cmp::Reverse;

use metadata::NodeId;
use wal::{Index, ReplicaId};

use crate::cluster::placement::Racks;

pub(super) const VOTERS_MAX: usize = 5;

/// A voter, or a live learner that may become one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidate {
    pub node: NodeId,
    pub replica: ReplicaId,
    pub standing: Standing,
}

/// Of two candidates in equally full racks, the lower one is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Standing {
    Leads,
    Votes,
    /// With the end of its log.
    Follows(Reverse<Index>),
    /// A voter that has been silent for long.
    Absent,
}

/// The replicas that are to vote.
pub(super) fn choose(candidates: &[Candidate], racks: &Racks<'_>) -> Vec<ReplicaId> {
    let survives_rack = |count: usize| {
        Some(fill(candidates, racks, count, (count - 1) / 2)).filter(|it| it.len() == count)
    };
    let survives_failure = |chosen: &Vec<ReplicaId>| {
        let running = candidates.iter().filter(|it| it.standing != Standing::Absent);
        running.filter(|it| chosen.contains(&it.replica)).count() > chosen.len() / 2 + 1
    };
    let chosen = (3..=VOTERS_MAX).rev().find_map(survives_rack).filter(survives_failure);
    chosen.unwrap_or_else(|| fill(candidates, racks, VOTERS_MAX, VOTERS_MAX))
}

/// Chooses up to `count` candidates, and at most `rack_max` of one rack.
fn fill(
    candidates: &[Candidate],
    racks: &Racks<'_>,
    count: usize,
    rack_max: usize,
) -> Vec<ReplicaId> {
    let (mut nodes, mut replicas) = (Vec::new(), Vec::new());
    while nodes.len() < count {
        let beside = |it: &Candidate| racks.beside(it.node, &nodes);
        let free =
            candidates.iter().filter(|it| !nodes.contains(&it.node) && beside(it) < rack_max);
        let rank =
            |it: &&Candidate| (it.standing == Standing::Absent, beside(it), it.standing, it.node);
        let Some(best) = free.min_by_key(rank) else { break };
        nodes.push(best.node);
        replicas.push(best.replica);
    }
    replicas
}

#[cfg(test)]
mod tests {
    use metadata::{Command, State};
    use uuid::Uuid;

    use super::*;

    /// One character for each node from 0 on. Racks: a letter, or `-` for none. Standings: `L`eads, `v`otes, `f`ollows,
    /// `a`bsent.
    fn chosen(racks: &str, standings: &str) -> Vec<u64> {
        let (mut state, mut candidates) = (State::new(), Vec::new());
        for (id, (rack, standing)) in (0..).zip(racks.chars().zip(standings.chars())) {
            let (node, rack) = (NodeId(id), (rack != '-').then(|| rack.to_string()));
            let (node_uuid, endpoints) = (Uuid::nil(), Vec::new());
            state.apply(Command::RegisterBroker { node, node_uuid, endpoints, rack }, 0).unwrap();
            let standing = match standing {
                'L' => Standing::Leads,
                'v' => Standing::Votes,
                'f' => Standing::Follows(Reverse(Index(9))),
                _ => Standing::Absent,
            };
            candidates.push(Candidate { node, replica: ReplicaId(id as u64), standing });
        }
        let image = state.image();
        let mut chosen: Vec<u64> =
            choose(&candidates, &Racks::of(&image)).iter().map(|it| it.0).collect();
        chosen.sort_unstable();
        chosen
    }

    #[test]
    fn small_clusters_vote_as_a_whole_and_large_ones_keep_their_voters() {
        assert_eq!(chosen("--", "Lf"), [0, 1]);
        assert_eq!(chosen("----", "Lvva"), [0, 1, 2, 3]);
        assert_eq!(chosen("-------", "vvvvvvL"), [0, 1, 2, 3, 6]);
        assert_eq!(chosen("-------", "ffvvLvv"), [2, 3, 4, 5, 6]);
        assert_eq!(chosen("-------", "ffavLvv"), [0, 3, 4, 5, 6]);
    }

    #[test]
    fn no_rack_holds_half_of_the_votes_if_there_are_three() {
        assert_eq!(chosen("aaaaabbc", "vvvvLfff"), [0, 4, 5, 6, 7]);
        assert_eq!(chosen("aaabc", "vLvvv"), [1, 3, 4]);
        assert_eq!(chosen("aabc", "vLvv"), [1, 2, 3]);
        assert_eq!(chosen("aaaaabb", "Lvvvvff"), [0, 1, 2, 5, 6]);
    }

    #[test]
    fn the_votes_of_a_lost_rack_give_no_other_one_a_majority() {
        assert_eq!(chosen("aabbbccc", "aaLvfvff"), [0, 2, 3, 5, 6]);
    }

    #[test]
    fn racks_do_not_keep_the_cluster_one_failure_from_its_end() {
        assert_eq!(chosen("aaaaabc", "Lffffva"), [0, 1, 2, 3, 5]);
    }
}
