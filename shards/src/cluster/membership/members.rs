//! Puts into effect who belongs to the cluster. The image names the members, each with its replica of
//! `__meta`: every node connects to them and expects their UUIDs, and the leader of `__meta` adds their
//! replicas and removes those of others.
//!
//! A replica is added as a learner, which counts for nothing. `voters.rs` chooses the voters, and a chosen learner is
//! promoted when it has caught up. The second and third voters are promoted together, because two voters tolerate no failure.
//! A node that leaves loses its
//! vote before it loses its place in the image, since all connections end with that. No step
//! is remembered anywhere: each iteration compares the image with the group's membership and takes the next one. So
//! it does not matter which nodes fail in between, or who leads. On shard 0.

use std::cmp::Reverse;
use std::time::Duration;

use metadata::{Image, Member, NodeId, META_GROUP, SCALING_LEVEL};
use raft::driver::{Follower, MembershipError, MembershipStep};
use raft::eraftpb::ConfState;
use replication::{NodeUuid, Peer};
use wal::{Index, ReplicaId};

use super::decommissioning;
use super::voters::{self, Candidate, Standing, VOTERS_MAX};
use crate::cluster::placement::Racks;
use crate::cluster::replica_recovery::replacement::SILENCE;
use crate::cluster::stops::reservation::Reservation;
use crate::shard::leaders::leaderships::transfer_leadership;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_millis(100);
/// A voter gives its vote only to a learner that lacks at most this many entries.
const LAG_MAX_ENTRIES: u64 = 64;

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let Some(cluster) = broker.nodes().membership().cloned() else { return };
    let (mut peers, mut noted) = (Vec::new(), (false, Vec::new()));
    let mut reservation = Reservation::default();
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
        let now = broker.groups().membership(META_GROUP).unwrap_or_default();
        let has_only_vote = now.voters == [cluster.replica.0] && now.voters_outgoing.is_empty();
        let node_of = |voter: &u64| broker.cluster().node_of(META_GROUP, ReplicaId(*voter));
        let mut voters: Vec<NodeId> = now.voters.iter().filter_map(node_of).collect();
        voters.sort_unstable();
        if (noted.0, &noted.1) != (has_only_vote, &voters) {
            noted = (has_only_vote, voters.clone());
            let note = move |broker: Broker| {
                broker.nodes().note_decides_alone(has_only_vote);
                broker.nodes().note_voters(voters.clone());
                std::future::ready(())
            };
            broker.call_all(note).await;
        }
        reservation.prepare(&broker).await;
        take_step(&broker, &mut reservation);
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
fn take_step(broker: &Broker, reservation: &mut Reservation) {
    let (groups, controller) = (broker.groups(), broker.controller());
    let Some(status) = groups.status(META_GROUP).filter(|status| status.is_leader) else { return };
    let (image, membership) = (controller.image(), groups.membership(META_GROUP));
    // Older metadata would lack nodes that have been admitted, and their replicas would be removed.
    let Some(membership) = membership.filter(|_| controller.has_applied(status.applied)) else {
        return;
    };
    let followers = groups.followers(META_GROUP);
    let is_alive = |replica| {
        let node = broker.cluster().node_of(META_GROUP, replica);
        node.is_some_and(|node| broker.nodes().is_alive(node))
    };
    let candidates = candidates(broker, &image, &membership, &followers);
    // With an open Raft port, a node must be able to lead the metadata in order to change users and ACLs.
    let is_limited =
        image.format_level() >= SCALING_LEVEL && !broker.options().security.distrusts_peers();
    let wanted = match is_limited {
        true => voters::choose(&candidates, &Racks::of(&image)),
        false => candidates.iter().map(|it| it.replica).collect(),
    };
    let steps = member_step(&image, &membership, &is_alive).unwrap_or_else(|| {
        let voters_max = if is_limited { VOTERS_MAX } else { usize::MAX };
        vote_steps(&candidates, (&wanted, voters_max), (&membership, status.commit), &is_alive)
    });
    if steps.is_empty() || !reservation.permits(broker, META_GROUP, &steps) {
        return;
    }
    match groups.propose_membership(META_GROUP, &steps) {
        Ok(_) => steps.iter().for_each(|step| tell(broker, step, &membership)),
        Err(MembershipError::LeaderLeaves) => transfer_to_successor(broker, &followers),
        // An earlier change is under way, the replica lacks too much, or another node leads by now.
        Err(error) => tracing::debug!("the membership of __meta does not change yet: {error}"),
    }
}

fn tell(broker: &Broker, step: &MembershipStep, before: &ConfState) {
    let node = |replica| broker.cluster().node_of(META_GROUP, replica).unwrap_or(broker.node_id());
    match *step {
        MembershipStep::Learner(replica) if before.voters.contains(&replica.0) => {
            tracing::info!(
                "Node {} gives up its vote, and only follows the metadata",
                node(replica)
            );
        }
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

/// The next removal or addition of a replica. `None` if there is none to make now: a removal may have to wait for other voters.
fn member_step(
    image: &Image,
    now: &ConfState,
    is_alive: &dyn Fn(ReplicaId) -> bool,
) -> Option<Vec<MembershipStep>> {
    if !image.is_formed() {
        return Some(Vec::new());
    }
    let staying = |member: &&Member| !decommissioning::is_done(image, member.node);
    let members: Vec<ReplicaId> =
        image.members().filter(staying).map(|member| member.replica).collect();
    let is_member = |replica: &u64| members.contains(&ReplicaId(*replica));
    let votes: Vec<u64> = now.voters.iter().copied().filter(is_member).collect();
    let surplus = now.voters.iter().chain(&now.learners).filter(|replica| !is_member(replica));
    // Dead replicas go first, because the votes of the live ones may be needed to remove them.
    if let Some(removed) = surplus.min_by_key(|replica| is_alive(ReplicaId(**replica))) {
        // Those that are left must be able to decide without it.
        let responding = votes.iter().filter(|replica| is_alive(ReplicaId(**replica))).count();
        if 2 * responding > votes.len() {
            return Some(vec![MembershipStep::Remove(ReplicaId(*removed))]);
        }
    }
    let is_known = |replica: &u64| now.voters.contains(replica) || now.learners.contains(replica);
    let has_space = image.format_level() >= SCALING_LEVEL
        || now.voters.len() + now.learners.len() < raft::REPLICAS_MAX;
    let new = members.iter().find(|replica| has_space && !is_known(&replica.0))?;
    Some(vec![MembershipStep::Learner(*new)])
}

/// The members that vote, and those that could.
fn candidates(
    broker: &Broker,
    image: &Image,
    now: &ConfState,
    followers: &[Follower],
) -> Vec<Candidate> {
    let (nodes, time) = (broker.nodes(), broker.shard().now());
    let candidate = |&Member { node, replica, .. }: &Member| {
        let standing = match now.voters.contains(&replica.0) {
            true if node == nodes.own() => Standing::Leads,
            true if nodes.silent_for(node, time) >= SILENCE => Standing::Absent,
            true => Standing::Votes,
            false if image.stands_by(node) || !nodes.is_alive(node) => return None,
            false => Standing::Follows(Reverse(
                followers.iter().find(|it| it.replica == replica)?.matched,
            )),
        };
        Some(Candidate { node, replica, standing })
    };
    image
        .members()
        .filter(|it| !decommissioning::is_done(image, it.node))
        .filter_map(candidate)
        .collect()
}

/// The next change of the voters towards `wanted`, made all at once; empty if there is none, or if it must wait.
fn vote_steps(
    candidates: &[Candidate],
    (wanted, voters_max): (&[ReplicaId], usize),
    (now, commit): (&ConfState, Index),
    is_alive: &dyn Fn(ReplicaId) -> bool,
) -> Vec<MembershipStep> {
    let (mut new, votes): (Vec<&Candidate>, Vec<&Candidate>) =
        candidates.iter().partition(|it| matches!(it.standing, Standing::Follows(_)));
    new.retain(|it| wanted.contains(&it.replica));
    new.sort_by_key(|it| it.standing);
    if !new.is_empty() && votes.len() < voters_max {
        // With two voters, the failure of either stops the cluster: one alone is better until there are three.
        let together = if votes.len() == 1 { 2 } else { 1 };
        let new = new.chunks_exact(together).next().unwrap_or_default();
        return new.iter().map(|it| MembershipStep::Voter(it.replica)).collect();
    }
    let surplus = votes.iter().filter(|it| !wanted.contains(&it.replica));
    let Some(old) = surplus.min_by_key(|it| is_alive(it.replica)) else { return Vec::new() };
    let nearly_all = Index(commit.0.saturating_sub(LAG_MAX_ENTRIES).max(1));
    let has_successor =
        new.first().is_none_or(|it| it.standing <= Standing::Follows(Reverse(nearly_all)));
    // A voter that leaves the cluster is no candidate, but still counts.
    let responding =
        now.voters.iter().filter(|it| **it != old.replica.0 && is_alive(ReplicaId(**it)));
    match has_successor && 2 * responding.count() > now.voters.len() - 1 {
        true => vec![MembershipStep::Learner(old.replica)],
        false => Vec::new(),
    }
}

/// This node was removed from the cluster and still leads: another one takes over, and removes it.
fn transfer_to_successor(broker: &Broker, followers: &[Follower]) {
    let able = followers.iter().filter(|follower| follower.is_voter && follower.is_active);
    if let Some(heir) = able.max_by_key(|follower| follower.matched) {
        transfer_leadership(broker, META_GROUP, heir.replica);
    }
}
