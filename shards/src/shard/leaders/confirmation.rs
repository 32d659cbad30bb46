//! Confirms the leadership of many partitions with one RPC to each peer, which wakes no quiescent group.
//!
//! A leader that was paused or isolated may have been replaced without knowing it. Each RPC begins after the request
//! that it serves, so nothing relies on a lease. A partition that the RPCs do not confirm, as with peers of 0.7.0,
//! takes a round of its Raft group. On the shard of the partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use metadata::NodeId;
use raft::driver::Claim;
use replication::Place;
use rt::Mutation;
use wal::{GroupId, ReplicaId, Term};

use crate::partition::confirm_leader;
use crate::shard::rpc::{Rpc, RpcId, Uncounted};
use crate::shard::Broker;

/// For each group, the response has the replica on that node which follows this leader in this term, or 0.
pub(crate) const WITNESS: Rpc<Vec<Leadership>, Uncounted<ReplicaId>> =
    Rpc::binary(RpcId::ConfirmLeadership);
/// The most groups in an RPC. Each step of it then takes a fraction of a millisecond.
pub(crate) const GROUPS_MAX: usize = 1024;
/// Rounds of Raft groups for one request. More would count as an overload of the shard.
const ROUNDS_AT_ONCE: usize = 128;
/// Beyond three round trips. An isolated leader learns its fate only from the round that follows.
const TIMEOUT: Duration = Duration::from_millis(200);

pub(crate) struct Leadership {
    group: GroupId,
    leader: ReplicaId,
    term: Term,
}

crate::wire_struct!(Leadership { group, leader, term });

/// A group whose leader waits for a majority.
struct Doubt {
    group: GroupId,
    claim: Claim,
    witnesses: Vec<ReplicaId>,
}

/// For each of at most [`GROUPS_MAX`] groups, what [`confirm_leader`] returns for its partition.
pub(crate) async fn confirm(broker: &Broker, groups: &[GroupId]) -> Vec<bool> {
    let mut confirmed = by_rpcs(broker, groups).await;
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
async fn by_rpcs(broker: &Broker, groups: &[GroupId]) -> Vec<bool> {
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
    let mut rpcs =
        FuturesUnordered::from_iter(asked.iter().map(|(node, it)| ask(broker, *node, it)));
    while !doubts.iter().flatten().all(is_confirmed)
        && let Some(witnesses) = rpcs.next().await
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
    let request = claims
        .iter()
        .map(|&(_, group, Claim { leader, term, .. })| Leadership { group, leader, term })
        .collect();
    let (place, timeout) = (Place::Group(claims[0].1), TIMEOUT + 3 * broker.timings().round_trip);
    let response = WITNESS.send(network, node, place, &request, timeout).await;
    let Ok(Uncounted(replicas)) = response else { return Vec::new() };
    claims.iter().map(|(at, ..)| *at).zip(replicas).filter(|(_, it)| it.0 != 0).collect()
}

pub(crate) async fn respond(
    broker: &Broker,
    claims: Vec<Leadership>,
) -> Option<Uncounted<ReplicaId>> {
    if claims.len() > GROUPS_MAX {
        return None;
    }
    let (mut replicas, mut by_shard) =
        (vec![ReplicaId(0); claims.len()], BTreeMap::<_, Vec<_>>::new());
    for (at, claim) in claims.into_iter().enumerate() {
        by_shard.entry(broker.shard_of(claim.group)).or_default().push((at, claim));
    }
    let calls = by_shard.into_iter().map(|(shard, claims)| {
        broker.call(shard, async move |broker| {
            let witness = |(at, Leadership { group, leader, term })| {
                Some((at, broker.groups().witness(group, leader, term)?))
            };
            Vec::from_iter(claims.into_iter().filter_map(witness))
        })
    });
    for (at, replica) in rt::join_all(calls).await.into_iter().flatten() {
        replicas[at] = replica;
    }
    Some(Uncounted(replicas))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let claim = Leadership { group: GroupId(7), leader: ReplicaId(2), term: Term(3) };
        WITNESS.request.assert_bytes(
            &vec![claim],
            "01000000 0700000000000000 0200000000000000 0300000000000000",
        );
        WITNESS.response.assert_bytes(
            &Uncounted(vec![ReplicaId(4), ReplicaId(0)]),
            "0400000000000000 0000000000000000",
        );
    }
}
