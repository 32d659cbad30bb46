//! Confirms the leadership of many partitions with one call to each peer, which wakes no quiescent group.
//!
//! A leader that was paused or cut off may have been replaced without knowing it. Each call begins after the request
//! that it serves, so nothing relies on a lease. A partition that the calls do not confirm, as with peers of 0.7.0,
//! takes a round of its Raft group. On the shard of the partitions.
//!
//! ```text
//! call 75  request: a list of { group u64, its leader's replica u64, term u64 }
//!          response: for each, the replica u64 that follows this leader in this term on the asked node, or 0
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::NodeId;
use raft::driver::Claim;
use replication::Place;
use rt::Mutation;
use wal::{Fields, GroupId, ReplicaId, Term};

use crate::partition::confirm_leader;
use crate::shard::Broker;

pub(crate) const WITNESS: u16 = 75;
/// The most groups in a call. Each step of it then takes a fraction of a millisecond.
pub(crate) const GROUPS_MAX: usize = 1024;
/// Rounds of Raft groups for one request. More would count as an overload of the shard.
const ROUNDS_AT_ONCE: usize = 128;
/// Beyond three round trips. An isolated leader learns its fate only from the round that follows.
const PATIENCE: Duration = Duration::from_millis(200);

/// A group whose leader waits for a majority.
struct Doubt {
    group: GroupId,
    claim: Claim,
    witnesses: Vec<ReplicaId>,
}

/// For each of at most [`GROUPS_MAX`] groups, what [`confirm_leader`] returns for its partition.
pub(crate) async fn confirm(broker: &Broker, groups: &[GroupId]) -> Vec<bool> {
    let mut confirmed = by_calls(broker, groups).await;
    let open = Vec::from_iter((0..groups.len()).filter(|at| !confirmed[*at]));
    let by_round = async |at: &usize| match broker.partition(groups[*at]) {
        Some(partition) => confirm_leader(&partition).await,
        None => false,
    };
    for some in open.chunks(ROUNDS_AT_ONCE) {
        let outcomes = rt::join_all(some.iter().map(by_round)).await;
        some.iter().zip(outcomes).for_each(|(at, outcome)| confirmed[*at] = outcome);
    }
    confirmed
}

/// Returns as soon as each group has a majority, so a distant or paused node delays nothing.
async fn by_calls(broker: &Broker, groups: &[GroupId]) -> Vec<bool> {
    let doubt = |group: &GroupId| {
        broker.partition(*group).filter(|it| it.borrow().is_leader())?;
        Some(Doubt { group: *group, claim: broker.groups().claim(*group)?, witnesses: Vec::new() })
    };
    let is_confirmed = |it: &Doubt| {
        broker.groups().is_confirmed(it.group, it.claim, &it.witnesses)
            || broker.shard().is_mutated(Mutation::SkipWitnesses)
    };
    let mut doubts = Vec::from_iter(groups.iter().map(doubt));
    let (image, mut asked) = (broker.image(), BTreeMap::<NodeId, Vec<_>>::new());
    for (at, doubt) in doubts.iter().enumerate() {
        let Some(doubt) = doubt.as_ref().filter(|it| !is_confirmed(it)) else { continue };
        let located = image.partition_by_group(doubt.group);
        let nodes = located.iter().flat_map(|it| &it.partition.replicas).map(|it| it.node);
        for node in nodes.filter(|node| *node != broker.node_id()) {
            asked.entry(node).or_default().push((at, doubt.group, doubt.claim));
        }
    }
    let mut calls =
        FuturesUnordered::from_iter(asked.iter().map(|(node, it)| ask(broker, *node, it)));
    while !doubts.iter().flatten().all(is_confirmed)
        && let Some(witnesses) = calls.next().await
    {
        for (at, witness) in witnesses {
            doubts[at].iter_mut().for_each(|doubt| doubt.witnesses.push(witness));
        }
    }
    doubts.iter().map(|doubt| doubt.as_ref().is_some_and(is_confirmed)).collect()
}

/// The witnesses that a node has, each with the place of its group.
async fn ask(
    broker: &Broker,
    node: NodeId,
    claims: &[(usize, GroupId, Claim)],
) -> Vec<(usize, ReplicaId)> {
    let Some(network) = broker.nodes().network() else { return Vec::new() };
    let mut request = Vec::new();
    request.put_u32_le(claims.len() as u32);
    for (_, group, claim) in claims {
        [group.0, claim.leader.0, claim.term.0].into_iter().for_each(|it| request.put_u64_le(it));
    }
    let (place, patience) = (Place::Group(claims[0].1), PATIENCE + 3 * broker.timings().round_trip);
    let response = network.call(node, place, WITNESS, request.into(), patience).await;
    let response = response.unwrap_or_default();
    let replicas = response.as_chunks().0.iter().map(|it| ReplicaId(u64::from_le_bytes(*it)));
    claims.iter().map(|(at, ..)| *at).zip(replicas).filter(|(_, it)| it.0 != 0).collect()
}

pub(crate) async fn respond(broker: &Broker, body: &[u8]) -> Option<Bytes> {
    let claims = Fields::new(body).list(|it| {
        Ok::<_, wal::FieldError>((GroupId(it.u64()?), ReplicaId(it.u64()?), Term(it.u64()?)))
    });
    let claims = claims.ok().filter(|it| it.len() <= GROUPS_MAX)?;
    let (mut replicas, mut by_shard) = (vec![0; claims.len()], BTreeMap::<_, Vec<_>>::new());
    for (at, claim) in claims.into_iter().enumerate() {
        by_shard.entry(broker.shard_of(claim.0)).or_default().push((at, claim));
    }
    let calls = by_shard.into_iter().map(|(shard, claims)| {
        broker.call(shard, async move |broker| {
            let witness = |(at, (group, leader, term))| {
                Some((at, broker.groups().witness(group, leader, term)?))
            };
            Vec::from_iter(claims.into_iter().filter_map(witness))
        })
    });
    for (at, replica) in rt::join_all(calls).await.into_iter().flatten() {
        replicas[at] = replica.0;
    }
    Some(replicas.into_iter().flat_map(u64::to_le_bytes).collect())
}
