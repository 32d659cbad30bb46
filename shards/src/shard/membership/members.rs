//! Puts into effect who belongs to the cluster. The image names the members, each with its replica of
//! `__meta`: every node connects to them and expects their UUIDs, and the leader of `__meta` makes voters of
//! their replicas and removes those of others.
//!
//! A replica is added as a learner, which counts for nothing, and votes as soon as it has caught up. Only the
//! second node waits for a third one: two voters need each other for every change. A node that leaves loses its
//! vote before it loses its place in the image, since all connections end with that. No step
//! is remembered anywhere: each turn compares the image with the group's membership and takes the next one. So
//! it does not matter which nodes fail in between, or who leads. On shard 0.

use std::cmp::Reverse;
use std::time::Duration;

use metadata::{Image, Member, META_GROUP};
use raft::driver::{Follower, MembershipError, MembershipStep};
use raft::eraftpb::ConfState;
use replication::{NodeUuid, Peer};
use wal::ReplicaId;

use super::draining;
use crate::shard::leaders::leaderships::hand_over;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_millis(100);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let Some(cluster) = broker.nodes().membership().cloned() else { return };
    let (mut peers, mut decides_alone) = (Vec::new(), false);
    loop {
        broker.shard().sleep(INTERVAL).await;
        let image = broker.image();
        let status = broker.groups().status(META_GROUP);
        let has_leader = status.is_some_and(|status| status.leader.is_some());
        let known = broker.nodes().peers(&broker.controller().image()).into_iter();
        let known: Vec<Peer> = known.map(|peer| with_uuid(peer, &image, has_leader)).collect();
        if peers != known {
            cluster.network.set_peers(known.clone());
            peers = known;
        }
        let membership = broker.groups().membership(META_GROUP);
        let has_only_vote = membership
            .is_some_and(|now| now.voters == [cluster.replica.0] && now.voters_outgoing.is_empty());
        if std::mem::replace(&mut decides_alone, has_only_vote) != has_only_vote {
            let note = move |broker: Broker| {
                broker.nodes().note_decides_alone(has_only_vote);
                std::future::ready(())
            };
            broker.call_all(note).await;
        }
        take_step(&broker);
    }
}

/// The peer as the metadata know it: another node with its id is refused. Without a leader they may be old,
/// and the other node may be the one that leads now: then whoever has the id is heard.
fn with_uuid(peer: Peer, image: &Image, has_leader: bool) -> Peer {
    let member = image.member(peer.node).filter(|_| has_leader);
    let uuid = member.map(|member| NodeUuid(member.uuid.into_bytes()));
    Peer { uuid, ..peer }
}

/// Changes the membership of `__meta` if this node leads it and the members are not exactly those that the
/// metadata name.
fn take_step(broker: &Broker) {
    let (groups, controller) = (broker.groups(), broker.controller());
    let Some(status) = groups.status(META_GROUP).filter(|status| status.is_leader) else { return };
    let (image, membership) = (controller.image(), groups.membership(META_GROUP));
    // Older metadata would lack nodes that have been admitted, and their replicas would be removed.
    let Some(membership) = membership.filter(|_| controller.has_applied(status.applied)) else {
        return;
    };
    let followers = groups.followers(META_GROUP);
    let is_alive = |replica| {
        let node = broker.node_of(META_GROUP, replica);
        node.is_some_and(|node| broker.nodes().is_alive(node))
    };
    let steps = next_steps(&image, &membership, &followers, &is_alive);
    if steps.is_empty() {
        return;
    }
    match groups.propose_membership(META_GROUP, &steps) {
        Ok(_) => steps.iter().for_each(|step| tell(broker, step)),
        Err(MembershipError::LeaderLeaves) => give_way(broker, &followers),
        // An earlier change is under way, the replica lacks too much, or another node leads by now.
        Err(error) => tracing::debug!("the membership of __meta does not change yet: {error}"),
    }
}

fn tell(broker: &Broker, step: &MembershipStep) {
    let node = |replica| broker.node_of(META_GROUP, replica).unwrap_or(broker.node_id());
    match *step {
        MembershipStep::Learner(replica) => {
            tracing::info!("Node {} joins: it is sent the metadata", node(replica));
        }
        MembershipStep::Voter(replica) => {
            tracing::info!("Node {} has the metadata and becomes a voter of __meta", node(replica));
        }
        MembershipStep::Remove(replica) => {
            tracing::info!("Replica {replica} of __meta is removed with its node");
        }
    }
}

/// The changes that are made next, all at once; none if the members are those that the metadata name.
fn next_steps(
    image: &Image,
    now: &ConfState,
    followers: &[Follower],
    is_alive: &dyn Fn(ReplicaId) -> bool,
) -> Vec<MembershipStep> {
    if !image.is_founded() {
        return Vec::new();
    }
    let staying = |member: &&Member| !draining::is_done(image, member.node);
    let members: Vec<ReplicaId> =
        image.members().filter(staying).map(|member| member.replica).collect();
    let is_member = |replica: &u64| members.contains(&ReplicaId(*replica));
    let votes: Vec<u64> = now.voters.iter().copied().filter(is_member).collect();
    let surplus = now.voters.iter().chain(&now.learners).filter(|replica| !is_member(replica));
    // Dead replicas go first, because the votes of the live ones may be needed to remove them.
    if let Some(removed) = surplus.min_by_key(|replica| is_alive(ReplicaId(**replica))) {
        // Those that are left must be able to decide without it.
        let answering = votes.iter().filter(|replica| is_alive(ReplicaId(**replica))).count();
        if 2 * answering > votes.len() {
            return vec![MembershipStep::Remove(ReplicaId(*removed))];
        }
        if !votes.is_empty() {
            return Vec::new();
        }
    }
    let is_known = |replica: &u64| now.voters.contains(replica) || now.learners.contains(replica);
    if let Some(new) = members.iter().find(|replica| !is_known(&replica.0)) {
        return vec![MembershipStep::Learner(*new)];
    }
    let able = |follower: &&Follower| {
        let mut standing_by = image.standing_by().filter_map(|node| image.member(node));
        !follower.is_voter
            && is_alive(follower.replica)
            && is_member(&follower.replica.0)
            && standing_by.all(|member| member.replica != follower.replica)
    };
    let mut able: Vec<&Follower> = followers.iter().filter(able).collect();
    able.sort_by_key(|follower| Reverse(follower.matched));
    // With two voters, the failure of either stops the cluster: one alone is better until there are three.
    let together = if votes.len() == 1 { 2 } else { 1 };
    let new = able.chunks_exact(together).next().unwrap_or_default();
    new.iter().map(|follower| MembershipStep::Voter(follower.replica)).collect()
}

/// This node was removed from the cluster and still leads: another one takes over, and removes it.
fn give_way(broker: &Broker, followers: &[Follower]) {
    let able = followers.iter().filter(|follower| follower.is_voter && follower.is_active);
    if let Some(heir) = able.max_by_key(|follower| follower.matched) {
        hand_over(broker, META_GROUP, heir.replica);
    }
}
