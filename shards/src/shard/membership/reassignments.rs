//! Moves replicas of the partitions that this shard leads to other nodes, as the metadata ask for.
//!
//! A new replica is added as a learner, which counts for nothing, and votes as soon as it has caught up.
//! If it takes the place of a dead one, that one leaves in the same step: the group would otherwise need
//! both of them for a moment, and could lose its majority for good. When all wanted replicas vote, the others
//! are removed, the leader last of all: it hands its leadership over first. When a majority has that on disk,
//! `__meta` is told, and only then do the removed replicas lose their files: until then, a crash could make
//! their votes necessary again.
//!
//! No step is remembered anywhere: each turn compares the image with the group's membership and takes the
//! next one. So it does not matter which nodes fail in between, or who leads.

use std::time::Duration;

use metadata::{Command, Image, Partition, Replica};
use raft::driver::{Follower, MembershipStep, Status};
use raft::eraftpb::ConfState;
use wal::{GroupId, ReplicaId};

use crate::shard::leaders::leaderships::hand_over;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_millis(100);
/// Partitions of one shard that get new replicas at the same time: producers and consumers come first.
const MOVES_MAX: usize = 8;

/// What a move needs next.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Add(ReplicaId),
    /// A replica gets a vote, and one that does not answer leaves the group, if there is any.
    Promote(ReplicaId, Option<ReplicaId>),
    Remove(ReplicaId),
    /// This node's replica is to go: another one must lead.
    HandOver(ReplicaId),
    Finish,
    /// A new replica has not answered yet.
    Wait,
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut moving = Vec::new();
    let mut version = 0;
    loop {
        broker.shard().sleep(INTERVAL).await;
        let (image, mut under_way) = (broker.image(), 0);
        if std::mem::replace(&mut version, image.version()) != image.version() {
            moving = groups_that_move(&image);
        }
        for group in moving.iter().copied() {
            if !broker.partition(group).is_some_and(|partition| partition.borrow().is_leader()) {
                continue;
            }
            let Some(located) = image.partition_by_group(group) else { continue };
            let partition = located.partition;
            let Some(membership) = broker.groups().membership(group) else { continue };
            let own = partition.replica_on(broker.node_id()).map(|replica| replica.id);
            let followers = broker.groups().followers(group);
            let Some(status) = broker.groups().status(group) else { continue };
            // A learner whose node has failed takes no place.
            under_way += usize::from(followers.iter().any(|it| !it.is_voter && it.is_active));
            let is_alive = |replica: &Replica| broker.nodes().is_alive(replica.node);
            let steps = match next_step(partition, own, &membership, &followers, &status, is_alive)
            {
                Step::Add(_) if under_way >= MOVES_MAX => continue,
                Step::Add(id) => {
                    under_way += 1;
                    vec![MembershipStep::Learner(id)]
                }
                Step::Promote(id, None) => vec![MembershipStep::Voter(id)],
                Step::Promote(id, Some(dead)) => {
                    vec![MembershipStep::Voter(id), MembershipStep::Remove(dead)]
                }
                Step::Remove(id) => vec![MembershipStep::Remove(id)],
                Step::HandOver(to) => {
                    hand_over(&broker, group, to);
                    continue;
                }
                Step::Finish => {
                    finish(&broker, group, partition).await;
                    continue;
                }
                Step::Wait => continue,
            };
            // An earlier change may be under way, or the replica lacks too much still.
            if let Err(error) = broker.groups().propose_membership(group, &steps) {
                tracing::debug!("the replicas of {group} do not change yet: {error}");
            }
        }
    }
}

fn groups_that_move(image: &Image) -> Vec<GroupId> {
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let moving = partitions.filter(|partition| partition.moving.is_some());
    moving.map(|partition| partition.group).collect()
}

fn next_step(
    partition: &Partition,
    own: Option<ReplicaId>,
    now: &ConfState,
    followers: &[Follower],
    status: &Status,
    is_alive: impl Fn(&Replica) -> bool,
) -> Step {
    let replicas = partition.wanted();
    let wanted: Vec<ReplicaId> = replicas.iter().map(|replica| replica.id).collect();
    let is_active = |id: &ReplicaId| {
        Some(*id) == own || followers.iter().any(|it| it.replica == *id && it.is_active)
    };
    let all = now.voters.iter().chain(&now.learners).map(|id| ReplicaId(*id));
    let surplus: Vec<ReplicaId> = all.filter(|id| !wanted.contains(id)).collect();

    let is_new = |id: &ReplicaId| !now.voters.contains(&id.0);
    let is_missing = |it: &&Replica| is_new(&it.id) && !now.learners.contains(&it.id.0);
    if let Some(missing) = replicas.iter().filter(is_missing).find(|it| is_alive(it)) {
        return Step::Add(missing.id);
    }
    if wanted.iter().any(is_new) {
        let is_learner = |id: &&ReplicaId| now.learners.contains(&id.0) && is_active(id);
        let dead = surplus.iter().copied().find(|id| !is_active(id));
        let caught_up = wanted.iter().find(is_learner);
        return caught_up.map_or(Step::Wait, |id| Step::Promote(*id, dead));
    }
    // The replicas that go may have what the new ones lack: a majority of those that stay must have all that
    // is committed, and answer.
    let has_all = |id: &&ReplicaId| match Some(**id) == own {
        true => status.persisted >= status.commit,
        false => followers
            .iter()
            .any(|it| it.replica == **id && it.is_active && it.matched >= status.commit),
    };
    if wanted.iter().filter(has_all).count() <= wanted.len() / 2 {
        return Step::Wait;
    }
    // Dead replicas go first, because the votes of the live ones may be needed to remove them.
    let is_up = |id: &ReplicaId| partition.replicas.iter().any(|it| it.id == *id && is_alive(it));
    let others = surplus.iter().filter(|id| Some(**id) != own);
    match others.min_by_key(|id| (is_up(id), is_active(id))) {
        Some(id) => Step::Remove(*id),
        None if surplus.is_empty() && status.needs_no_removed => Step::Finish,
        None if surplus.is_empty() => Step::Wait,
        // One that lags would have to catch up first, and nobody could write meanwhile.
        None => wanted.iter().find(has_all).map_or(Step::Wait, |id| Step::HandOver(*id)),
    }
}

async fn finish(broker: &Broker, group: GroupId, partition: &Partition) {
    let Some(began) = partition.moving.as_ref().map(|moving| moving.began) else { return };
    if let Err(error) = broker.submit(Command::FinishMove { group, began }).await {
        tracing::debug!("the move of {group} is not finished yet: {error}");
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Move, NodeId};
    use wal::{Index, Term};

    use super::*;

    /// Replicas 1, 2, 3 are on the nodes of the same numbers, and 2 is to give way to 4.
    fn partition() -> Partition {
        let replica = |id: i32| Replica { id: ReplicaId(id as u64), node: NodeId(id) };
        Partition {
            group: GroupId(7),
            first_term: Term(5),
            replicas: [1, 2, 3, 4].map(replica).to_vec(),
            first_voters: [1, 2, 3].map(ReplicaId).to_vec(),
            moving: Some(Move {
                began: 9,
                from: [1, 2, 3].map(NodeId).to_vec(),
                to: [4, 1, 3].map(NodeId).to_vec(),
            }),
        }
    }

    fn step(own: u64, voters: &[u64], learners: &[u64]) -> Step {
        step_while(own, voters, learners, &[], &[])
    }

    /// `behind` lack a committed entry, and `dead` do not answer.
    fn step_while(
        own: u64,
        voters: &[u64],
        learners: &[u64],
        behind: &[u64],
        dead: &[u64],
    ) -> Step {
        let now = ConfState {
            voters: voters.to_vec(),
            learners: learners.to_vec(),
            ..ConfState::default()
        };
        let follower = |id: &u64| Follower {
            replica: ReplicaId(*id),
            is_voter: voters.contains(id),
            matched: Index(if behind.contains(id) { 8 } else { 9 }),
            next: Index(1),
            commit: Index(0),
            is_active: !dead.contains(id),
            needs_snapshot: false,
        };
        let others = voters.iter().chain(learners).filter(|id| **id != own);
        let followers: Vec<Follower> = others.map(follower).collect();
        let status = Status {
            replica: ReplicaId(own),
            term: Term(6),
            leader: Some(ReplicaId(own)),
            is_leader: true,
            commit: Index(9),
            applied: Index(9),
            persisted: Index(9),
            first_index: Index(1),
            last_index: Index(9),
            entries_in_memory: 0,
            uncommitted_bytes: 0,
            needs_no_removed: !voters.contains(&2),
            role: "leader",
            fence: None,
        };
        let is_alive = |replica: &Replica| !dead.contains(&replica.id.0);
        next_step(&partition(), Some(ReplicaId(own)), &now, &followers, &status, is_alive)
    }

    #[test]
    fn a_replica_is_added_before_another_one_goes() {
        assert_eq!(step(1, &[1, 2, 3], &[]), Step::Add(ReplicaId(4)));
        assert_eq!(step(1, &[1, 2, 3], &[4]), Step::Promote(ReplicaId(4), None));
        assert_eq!(step(1, &[1, 2, 3, 4], &[]), Step::Remove(ReplicaId(2)));
        assert_eq!(step(2, &[1, 2, 3, 4], &[]), Step::HandOver(ReplicaId(4)));
        assert_eq!(step(1, &[1, 3, 4], &[]), Step::Finish);
        // Only replicas 1 and 2 have the last record.
        assert_eq!(step_while(1, &[1, 2, 3, 4], &[], &[3, 4], &[]), Step::Wait);
        assert_eq!(step_while(1, &[1, 3, 4], &[], &[3, 4], &[]), Step::Wait);
        // The next leader must not lag.
        assert_eq!(step_while(2, &[1, 2, 3, 4], &[], &[4], &[]), Step::HandOver(ReplicaId(1)));
    }

    #[test]
    fn a_dead_replica_leaves_when_its_successor_gets_a_vote() {
        let dead =
            |voters: &[u64], learners: &[u64], id| step_while(1, voters, learners, &[], &[id]);
        assert_eq!(dead(&[1, 2, 3], &[4], 2), Step::Promote(ReplicaId(4), Some(ReplicaId(2))));
        assert_eq!(dead(&[1, 2, 3], &[], 4), Step::Wait, "nobody waits for a dead node's replica");
        assert_eq!(dead(&[1, 2, 3], &[4], 4), Step::Wait);
    }
}
