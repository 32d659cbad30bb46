//! Moves replicas of the partitions that this shard leads to other nodes, as the metadata ask for.
//!
//! A new replica is added as a learner, which counts for nothing, and votes as soon as it has caught up.
//! If it takes the place of a dead one, that one leaves in the same step: the group would otherwise need
//! both of them for a moment, and could lose its majority for good. When all wanted replicas vote, the others
//! are removed, the leader last of all: it transfers its leadership first. When a majority has that on disk,
//! `__meta` is told, and only then do the removed replicas lose their files: until then, a crash could make
//! their votes necessary again. No voter is removed while the others may be corrupt (`replicas/proof.rs`),
//! or while a node with a grant to stop makes it necessary (`stops/reservation.rs`).
//!
//! No step is remembered anywhere: each iteration compares the image with the group's membership and takes the
//! next one. So it does not matter which nodes fail in between, or who leads.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use metadata::{Command, Image, Partition, Replica, Ruler};
use raft::driver::{Follower, MembershipStep, Status};
use raft::eraftpb::ConfState;
use wal::{GroupId, Owner, ReplicaId};

use crate::cluster::stops::reservation::Reservation;
use crate::cluster::throttle::Throttle;
use crate::shard::leaders::leaderships::transfer_leadership;
use crate::shard::replicas::proof;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_millis(100);
/// Partitions of one shard that get new replicas at the same time: producers and consumers come first.
const REASSIGNMENTS_MAX: usize = 8;
/// The same for partitions below this size, which take messages rather than bytes.
const SMALL_REASSIGNMENTS_MAX: usize = 64;
const SMALL_BYTES: u64 = 256 << 10;
/// Reassignments that a shard finishes in one iteration.
const FINISHED_MAX: usize = 64;

/// What a reassignment needs next.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Add(ReplicaId),
    /// A replica gets a vote, and one that does not respond leaves the group, if there is any.
    Promote(ReplicaId, Option<ReplicaId>),
    Remove(ReplicaId),
    /// This node's replica is to go: another one must lead.
    TransferLeadership(ReplicaId),
    Finish,
    /// A new replica has not responded yet.
    Wait,
}

/// The partitions of this shard that get a new replica now.
#[derive(Default)]
struct UnderWay {
    large: usize,
    small: usize,
    /// The partitions that may remove a voter, by the version in which their reassignment began.
    proven: BTreeSet<(GroupId, u64)>,
    /// Those that would do so next.
    unproven: Vec<GroupId>,
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker, throttle: Rc<RefCell<Throttle>>) {
    let (mut reassigning, mut version) = (Vec::new(), 0);
    let (mut proven, mut reservation) = (BTreeSet::new(), Reservation::default());
    loop {
        broker.shard().sleep(INTERVAL).await;
        reservation.prepare(&broker).await;
        let image = broker.image();
        if std::mem::replace(&mut version, image.version()) != image.version() {
            reassigning = image.tally().reassigning.iter().copied().collect();
        }
        if !reassigning.is_empty() {
            throttle.borrow_mut().cover(&broker);
        }
        let mut under_way = UnderWay { proven, ..UnderWay::default() };
        let done = reassigning
            .iter()
            .filter_map(|group| advance(&broker, &image, *group, &mut under_way, &mut reservation));
        let finishing: Vec<_> =
            done.take(FINISHED_MAX).map(|command| broker.submit(command)).collect();
        // All at once, so that they share the writes of `__meta`.
        for error in rt::join_all(finishing).await.into_iter().filter_map(Result::err) {
            tracing::debug!("a move is not finished yet: {error}");
        }
        let removable = proof::removable(&broker, &image, &under_way.unproven).await;
        let found = removable.into_iter().filter_map(|group| image.partition_by_group(group));
        proven = found.map(|it| (it.partition.group, it.partition.reassignment_began())).collect();
    }
}

/// Takes the next step of a reassignment, if that is up to this shard. Returns the command that finishes it, once it is done.
fn advance(
    broker: &Broker,
    image: &Image,
    group: GroupId,
    under_way: &mut UnderWay,
    reservation: &mut Reservation,
) -> Option<Command> {
    let (here, groups) = (broker.partition(group)?, broker.groups());
    here.borrow_mut().note_failed_copy();
    if let Some(Ruler { replica, term }) = image.ruler(group) {
        groups.rule_alone(Owner { group, replica }, term);
    }
    let status = groups.status(group).filter(|_| here.borrow().is_leader())?;
    // Its leadership from before the unclean recovery must not take the reassignment for done.
    let is_recovered = image.ruler(group).is_none_or(|ruler| status.term > ruler.term);
    let partition = image.partition_by_group(group).filter(|_| is_recovered)?.partition;
    let (membership, followers) = (groups.membership(group)?, groups.followers(group));
    let (count, count_max) = match here.borrow().log().size_bytes() < SMALL_BYTES {
        true => (&mut under_way.small, SMALL_REASSIGNMENTS_MAX),
        false => (&mut under_way.large, REASSIGNMENTS_MAX),
    };
    // A learner takes no place if its node has failed, or if it only waits for its vote.
    let copies =
        |it: &Follower| !it.is_voter && it.is_active && !groups.is_current(group, it.replica);
    *count += usize::from(followers.iter().any(copies));
    let own = partition.replica_on(broker.node_id()).map(|replica| replica.id);
    let is_alive = |replica: &Replica| broker.nodes().is_alive(replica.node);
    let step = next_step(partition, own, &membership, &followers, &status, is_alive);
    let has_records = |id: ReplicaId| {
        membership.voters.contains(&id.0) && partition.replicas.iter().any(|it| it.id == id)
    };
    let needs_proof = matches!(step, Step::TransferLeadership(_))
        || matches!(step, Step::Remove(id) if has_records(id));
    if needs_proof && !under_way.proven.contains(&(group, partition.reassignment_began())) {
        under_way.unproven.push(group);
        return None;
    }
    let steps = match step {
        Step::Add(_) if *count >= count_max => return None,
        Step::Add(id) => {
            *count += 1;
            vec![MembershipStep::Learner(id)]
        }
        Step::Promote(id, None) => vec![MembershipStep::Voter(id)],
        Step::Promote(id, Some(dead)) => {
            vec![MembershipStep::Voter(id), MembershipStep::Remove(dead)]
        }
        Step::Remove(id) => vec![MembershipStep::Remove(id)],
        Step::TransferLeadership(to) => {
            transfer_leadership(broker, group, to);
            return None;
        }
        Step::Finish => {
            return Some(Command::FinishReassignment {
                group,
                began: partition.reassignment_began(),
            })
        }
        Step::Wait => return None,
    };
    if !reservation.permits(broker, group, &steps) {
        return None;
    }
    // An earlier change may be under way, or the replica lacks too much still.
    if let Err(error) = groups.propose_membership(group, &steps) {
        tracing::debug!("the replicas of {group} do not change yet: {error}");
    }
    None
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
        let is_given_up = |id: &ReplicaId| partition.replicas.iter().all(|it| it.id != *id);
        let dead = surplus.iter().copied().find(|id| !is_active(id) || is_given_up(id));
        let caught_up = wanted.iter().find(is_learner);
        return caught_up.map_or(Step::Wait, |id| Step::Promote(*id, dead));
    }
    // The replicas that go may have what the new ones lack: a majority of those that stay must have all that
    // is committed, and respond.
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
        None => wanted.iter().find(has_all).map_or(Step::Wait, |id| Step::TransferLeadership(*id)),
    }
}

#[cfg(test)]
mod tests {
    use metadata::{NodeId, Reassignment};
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
            reassignment: Some(Reassignment {
                began: 9,
                from: [1, 2, 3].map(NodeId).to_vec(),
                to: [4, 1, 3].map(NodeId).to_vec(),
            }),
        }
    }

    fn step(own: u64, voters: &[u64], learners: &[u64]) -> Step {
        step_while(own, voters, learners, &[], &[])
    }

    /// `behind` lack a committed entry, and `dead` do not respond.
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
        assert_eq!(step(2, &[1, 2, 3, 4], &[]), Step::TransferLeadership(ReplicaId(4)));
        assert_eq!(step(1, &[1, 3, 4], &[]), Step::Finish);
        // Only replicas 1 and 2 have the last record.
        assert_eq!(step_while(1, &[1, 2, 3, 4], &[], &[3, 4], &[]), Step::Wait);
        assert_eq!(step_while(1, &[1, 3, 4], &[], &[3, 4], &[]), Step::Wait);
        // The next leader must not lag.
        assert_eq!(
            step_while(2, &[1, 2, 3, 4], &[], &[4], &[]),
            Step::TransferLeadership(ReplicaId(1))
        );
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
