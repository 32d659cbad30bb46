//! What is special about leading a partition with several replicas. When it gets another leader, the node
//! shows that to clients, and the consumer groups in it move.

use std::time::Duration;

use metadata::{NodeId, Topic};
use wal::{GroupId, Owner, ReplicaId, Term};

use crate::config::leader_racks::LeaderRacks;
use crate::partition::PartitionRef;
use crate::shard::Broker;

/// Between two attempts to reserve the terms of new leaders. Some fail at once, for example while the disk hangs.
const RESERVATION_PAUSE: Duration = Duration::from_millis(50);
/// When the log names partitions that have lost their leader.
const TOLD_AFTER: Duration = Duration::from_secs(1);
/// Partitions that a line of the log names; the others are counted.
const NAMED_MAX: usize = 5;
/// Between the campaigns of two replicas of a group without a leader.
const CAMPAIGN_GAP_TICKS: usize = 2;
/// Nodes finish creating this many partitions at different times, so the gap is doubled.
const MANY_NEW: usize = 128;

/// Follows the elections of this shard's partitions, for as long as it lives.
pub(crate) async fn follow(broker: Broker) {
    loop {
        let changed = broker.partition_table().elections().next().await;
        let partitions = changed.into_iter().filter_map(|group| broker.partition(group));
        let (isolated, settled): (Vec<PartitionRef>, Vec<PartitionRef>) =
            partitions.partition(|partition| partition.borrow().is_isolated());
        if !isolated.is_empty() {
            broker.shard().spawn(tell_isolated(broker.clone(), isolated.clone())).detach();
        }
        for partition in isolated {
            broker.cease_coordinator(partition.borrow().identity());
            judge_isolated(&broker, &partition);
        }
        let (won, lost): (Vec<PartitionRef>, Vec<PartitionRef>) =
            settled.into_iter().partition(|partition| partition.borrow().is_leader());
        if !lost.is_empty() {
            let groups: Vec<GroupId> = lost.iter().map(group_of).collect();
            lost.into_iter()
                .for_each(|partition| broker.cease_coordinator(partition.borrow().identity()));
            broker.note_lost(groups).await;
        }
        if !won.is_empty() {
            broker.stats().won_elections(won.len());
            // They have committed an entry, so their throttles apply again (`in_sync.rs`).
            won.iter().for_each(|won| broker.groups().hurry(group_of(won), false));
            // A partition may have been lost and won again since the last look at it.
            won.iter().for_each(|won| broker.cease_coordinator(won.borrow().identity()));
            broker.shard().spawn(begin_to_lead(broker.clone(), won)).detach();
        }
    }
}

/// Shows new leaders to clients, and loads the consumer groups of their partitions. Their terms are reserved
/// before, however long that takes: meanwhile this node may win and lose others, and these too.
async fn begin_to_lead(broker: Broker, won: Vec<PartitionRef>) {
    let in_terms = won.into_iter().map(|partition| {
        let term = partition.borrow().term();
        (partition, term)
    });
    let mut won: Vec<(PartitionRef, Term)> = in_terms.collect();
    reserve_epochs(&broker, won.iter().map(|(_, term)| *term).max()).await;
    let still_leads = |(partition, term): &(PartitionRef, Term)| {
        partition.borrow().is_leader() && partition.borrow().term() == *term
    };
    // Whoever has lost one of them has noted that already, or will after this.
    won.retain(still_leads);
    if won.is_empty() {
        return;
    }
    broker.note_led(won.iter().map(|(won, term)| (group_of(won), *term)).collect()).await;
    won.retain(still_leads);
    won.into_iter().for_each(|(partition, _)| broker.lead_coordinator(partition));
}

async fn reserve_epochs(broker: &Broker, newest: Option<Term>) {
    let mut is_told = false;
    while let Err(error) = broker.reserve_epochs_up_to(newest).await {
        if !std::mem::replace(&mut is_told, true) {
            tracing::warn!("new leaders are not shown to clients yet: {error}");
        }
        broker.shard().sleep(RESERVATION_PAUSE).await;
    }
}

/// Says which partitions have no leader since this node lost them. After a transfer they have one at once.
async fn tell_isolated(broker: Broker, partitions: Vec<PartitionRef>) {
    broker.shard().sleep(TOLD_AFTER).await;
    let has_leader = |partition: &PartitionRef| {
        let status = broker.groups().status(group_of(partition));
        status.is_none_or(|status| status.leader.is_some())
    };
    let name = |partition: &PartitionRef| {
        let partition = partition.borrow();
        format!("{}-{}", partition.identity().topic, partition.identity().partition)
    };
    let left = partitions.iter().filter(|partition| !has_leader(partition));
    let names: Vec<String> = left.map(name).collect();
    if names.is_empty() {
        return;
    }
    let more = names.len().saturating_sub(NAMED_MAX);
    let more = if more > 0 { format!(" and {more} more") } else { String::new() };
    tracing::warn!(
        "a majority of the replicas does not respond: this node takes no more records for {}{more}",
        names[..names.len().min(NAMED_MAX)].join(", ")
    );
}

/// Decides what clients are told of a leader that has lost contact with a majority. If so many other nodes
/// are stopped that there can be no other leader, it refuses appends, and its records can still be read.
/// Otherwise it stops being shown as the leader, so that clients look for the new one.
pub(super) fn judge_isolated(broker: &Broker, partition: &PartitionRef) {
    let (image, group) = (broker.image(), group_of(partition));
    // Replicas that are being added do not vote yet.
    let Some(membership) = broker.groups().membership(group) else { return };
    let voters = membership.voters.iter().map(|voter| ReplicaId(*voter));
    let nodes: Vec<NodeId> =
        voters.filter_map(|voter| broker.nodes().node_of(&image, group, voter)).collect();
    match broker.nodes().others_may_elect(&nodes) {
        true => partition.borrow_mut().become_follower(),
        false => partition.borrow_mut().refuse_appends(),
    }
}

fn group_of(partition: &PartitionRef) -> GroupId {
    partition.borrow().identity().owner.group
}

/// When a replica of a group without a leader campaigns, if so many others are to try before it.
pub(crate) fn campaign_ticks(before: usize) -> usize {
    1 + CAMPAIGN_GAP_TICKS * before
}

/// Has the replica of a new partition campaign after those that are preferred to it. Without `leader.racks` the first
/// replica leads if it can, so leaders are distributed as replicas are.
pub(crate) fn campaign_in_turn(broker: &Broker, (topic, number): (&Topic, i32), owner: Owner) {
    let (image, partition) = (broker.image(), &topic.partitions[number as usize]);
    let (racks, mut voters) =
        (LeaderRacks::of_topic(&image, Some(topic)), partition.first_voters.clone());
    let replica = |voter: &ReplicaId| partition.replicas.iter().find(|it| it.id == *voter);
    voters.sort_by_key(|voter| {
        replica(voter).map(|it| {
            (broker.cluster().view_of(it.node).wants_clients().is_err(), racks.rank(it.node))
        })
    });
    if let Some(before) = voters.iter().position(|voter| *voter == owner.replica) {
        let gaps = if broker.groups().idle_awake_count() > MANY_NEW { 2 * before } else { before };
        broker.groups().campaign_after(owner.group, campaign_ticks(gaps));
    }
}

/// Has another replica lead a group, if it is able to.
pub(crate) fn transfer_leadership(broker: &Broker, group: GroupId, to: ReplicaId) {
    if broker.cluster().node_of(group, to).is_some_and(|node| broker.cluster().is_draining(node)) {
        return;
    }
    let groups = broker.groups().clone();
    let moving = async move {
        if let Err(error) = groups.transfer_leader(group, to).await {
            tracing::debug!("group {group} keeps its leader: {error}");
        }
    };
    broker.shard().spawn(moving).detach();
}
