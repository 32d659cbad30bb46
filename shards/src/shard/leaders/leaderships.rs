//! What is special about leading a partition with several replicas. When it gets another leader, the node
//! shows that to clients, and the consumer groups in it move. While this node leads it, the replicas
//! that keep up are *in sync*: they are counted for `min.insync.replicas` and shown to clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{Image, NodeId, Replica, Topic, META_GROUP};
use raft::driver::Follower;
use wal::{GroupId, Owner, ReplicaId, Term};

use super::progress::Progress;
use crate::config::leader_racks::{preferred, LeaderRacks};
use crate::config::spare_replicas::{demandable, is_spare_of};
use crate::partition::PartitionRef;
use crate::shard::{Broker, META_SHARD};

/// After this time the other nodes know too that a process has ended, and vote for another leader. Distant ones
/// learn it later, and are asked again.
const NOTICE_TIME: Duration = Duration::from_millis(25);
/// Between two attempts to reserve the terms of new leaders. Some fail at once, for example while the disk hangs.
const RESERVATION_PAUSE: Duration = Duration::from_millis(50);
/// When the log names partitions that have lost their leader.
const TOLD_AFTER: Duration = Duration::from_secs(1);
/// Partitions that a line of the log names; the others are counted.
const NAMED_MAX: usize = 5;
/// Between the campaigns of two replicas of a group without a leader.
const CAMPAIGN_GAP_TICKS: usize = 2;
/// Partitions that one shard hands over between two looks at them, since each refuses appends meanwhile.
const MOVES_MAX: usize = 8;
/// The same for partitions in which nothing happens.
const IDLE_MOVES_MAX: usize = 128;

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
fn judge_isolated(broker: &Broker, partition: &PartitionRef) {
    let (image, group) = (broker.image(), group_of(partition));
    // Replicas that are being added do not vote yet.
    let Some(membership) = broker.groups().membership(group) else { return };
    let voters = membership.voters.iter().map(|voter| ReplicaId(*voter));
    let nodes: Vec<NodeId> =
        voters.filter_map(|voter| broker.nodes().node_of(&image, group, voter)).collect();
    match broker.nodes().others_may_elect(&nodes) {
        true => partition.borrow_mut().give_way(),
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
        replica(voter).map(|it| (broker.leads_last(it.node), racks.rank(it.node)))
    });
    if let Some(before) = voters.iter().position(|voter| *voter == owner.replica) {
        broker.groups().campaign_after(owner.group, campaign_ticks(before));
    }
}

/// A node has stopped or is silent. The groups that it led elect other leaders now, instead of waiting for
/// their election timeouts. The live replicas campaign one after the other, the preferred one first, so that one of them wins.
pub(crate) fn replace_leader(broker: &Broker, stopped: NodeId) {
    let image = broker.image();
    let is_led_by = |group: GroupId| {
        let leader = broker.groups().status(group).and_then(|status| status.leader);
        let node = leader.and_then(|leader| broker.node_of(group, leader));
        node == Some(stopped)
    };
    let mut first = Vec::new();
    let mut campaign = |group: GroupId, mut nodes: Vec<NodeId>| {
        let racks = LeaderRacks::of(&image, group);
        nodes.sort_by_key(|node| (broker.leads_last(*node), racks.rank(*node)));
        let before = nodes.into_iter().take_while(|node| *node != broker.node_id());
        let before = before.filter(|node| broker.nodes().is_alive(*node)).count();
        broker.groups().campaign_after(group, campaign_ticks(before));
        if before == 0 {
            first.push(group);
        }
    };
    for partition in broker.partition_table().partitions() {
        let group = group_of(&partition);
        let Some(located) = image.partition_by_group(group) else { continue };
        if is_led_by(group) {
            campaign(group, located.partition.replicas.iter().map(|it| it.node).collect());
        }
    }
    if broker.shard().id() == META_SHARD && is_led_by(META_GROUP) {
        campaign(META_GROUP, broker.nodes().voters(&image));
    }
    let (groups, shard) = (broker.groups().clone(), broker.shard().clone());
    let campaigning = async move {
        shard.sleep(NOTICE_TIME).await;
        first.into_iter().for_each(|group| groups.campaign(group));
    };
    broker.shard().spawn(campaigning).detach();
}

/// A node has stopped or is silent. Leaders here that reach no majority any more step down: what they take
/// cannot be committed, and the others may have no leader as long as they hear this one.
pub(crate) fn leave_minorities(broker: &Broker) {
    let is_alive = |group: GroupId, voter: &u64| {
        let node = broker.node_of(group, ReplicaId(*voter));
        node.is_some_and(|node| broker.nodes().is_alive(node))
    };
    let partitions = broker.partition_table().partitions();
    let metadata = (broker.shard().id() == META_SHARD).then_some(META_GROUP);
    for group in partitions.iter().map(group_of).chain(metadata) {
        let leads = broker.groups().status(group).is_some_and(|status| status.is_leader);
        let Some(membership) = broker.groups().membership(group).filter(|_| leads) else {
            continue;
        };
        let reached = membership.voters.iter().filter(|voter| is_alive(group, voter)).count();
        if reached <= membership.voters.len() / 2 {
            broker.groups().give_way(group);
        }
    }
}

/// The replica that is to lead a group in place of this node's: the preferred one, else one in a better rack, or any
/// if a disk here is full, or much slower than those of the others, or if this node is to lead last.
/// `in_sync` are the nodes that keep up.
fn successor(
    broker: &Broker,
    image: &Image,
    group: GroupId,
    in_sync: &[NodeId],
    progress: &mut Progress,
) -> Option<ReplicaId> {
    let (own, now, racks) = (broker.node_id(), broker.shard().now(), LeaderRacks::of(image, group));
    let (nodes, slow) = (broker.nodes(), broker.nodes().slow_disks());
    let has_space =
        |it: &&Replica| it.node != own && in_sync.contains(&it.node) && !nodes.is_full(it.node);
    let is_fast = |it: &&Replica| !slow.includes(it.node);
    let mut replicas = preferred(image, group);
    let first = *replicas.first()?;
    replicas.sort_by_key(|replica| broker.leads_last(replica.node));
    let is_willing =
        |replica: &&Replica| !broker.leads_last(replica.node) && !broker.is_draining(replica.node);
    let rank = |node| (is_spare_of(image, group, node), racks.rank(node));
    let is_better =
        |it: &&Replica| is_willing(it) && (it.id == first.id || rank(it.node) < rank(own));
    let able = || replicas.iter().filter(has_space);
    let better = able().filter(|it| is_fast(it) || slow.includes(own)).filter(is_better);
    let probation = |node| match racks.is_empty() {
        true => Duration::ZERO,
        false => broker.nodes().relapses().probation(node, now),
    };
    let settled = progress.settled(better.map(|it| (it.id, probation(it.node))));
    let others = replicas.iter().map(|it| it.node).filter(|it| *it != own && nodes.is_alive(*it));
    if nodes.is_full(own) || slow.stands_out(own, others) {
        // A partition takes no records while its next leader catches up.
        let is_current = |it: &&Replica| broker.groups().is_current(group, it.id);
        let is_lesser_evil = |it: &&Replica| {
            broker.is_disk_full() || slow.hangs_unlike(own, it.node) && is_current(it)
        };
        let sound = able().filter(is_fast).find(is_current);
        return sound.or_else(|| able().find(is_lesser_evil)).map(|it| it.id);
    }
    if broker.leads_last(own) {
        // A node with a slow disk would return the leadership at once.
        let mut heirs =
            able().filter(is_willing).filter(|heir| is_fast(heir) || slow.includes(own));
        return heirs.find(|heir| broker.groups().is_current(group, heir.id)).map(|heir| heir.id);
    }
    // Among equally busy disks, leaders return to their preferred replicas.
    let is_no_worse =
        |it: &&Replica| is_fast(it) || progress.is_busy() && slow.is_no_better(own, it.node);
    let successor = able().find(|it| Some(it.id) == settled).filter(is_no_worse)?;
    (!nodes.is_kept(group, now)).then_some(successor.id)
}

/// Has another replica lead a group, if it is able to.
pub(crate) fn hand_over(broker: &Broker, group: GroupId, to: ReplicaId) {
    if broker.node_of(group, to).is_some_and(|node| broker.is_draining(node)) {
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

/// Finds out which replicas of the partitions that this shard leads are in sync, and returns each partition
/// to its preferred replica, for as long as the shard lives. So leaders are distributed over the nodes
/// again after a node was away.
pub(crate) async fn watch_replicas(broker: Broker) {
    let (mut known, mut seen) = (BTreeMap::new(), (0, Vec::new()));
    loop {
        broker.shard().sleep(broker.options().replication.lag_check_interval).await;
        let image = broker.image();
        // When a node goes or comes, its groups may wake and rest again between two looks.
        let alive = image.brokers().map(|it| it.id).filter(|node| broker.nodes().is_alive(*node));
        let now = (image.version(), alive.collect::<Vec<_>>());
        let is_new = std::mem::replace(&mut seen, now) != seen;
        let is_urgent = !broker.nodes().has_sound_disks(broker.node_id())
            || broker.leads_last(broker.node_id());
        let groups: BTreeSet<GroupId> = match is_new || is_urgent {
            true => broker.partition_table().partitions().iter().map(group_of).collect(),
            // Nothing has changed in a group that rests.
            false => broker.groups().awake().into_iter().chain(known.keys().copied()).collect(),
        };
        let (mut changed, mut moves, mut idle_moves) = (Vec::new(), 0, 0);
        for group in groups {
            let Some((nodes, to)) = look_at(&broker, &image, group, &mut known) else {
                known.remove(&group);
                continue;
            };
            let (moved, moved_max) = match broker.groups().rests(group) {
                true => (&mut idle_moves, IDLE_MOVES_MAX),
                false => (&mut moves, MOVES_MAX),
            };
            if let Some(to) = to.filter(|_| is_urgent || *moved < moved_max) {
                *moved += 1;
                hand_over(&broker, group, to);
            }
            let replicas = preferred(&image, group);
            let awaits = |it: &Replica| !nodes.contains(&it.node) && seen.1.contains(&it.node);
            let is_settled = replicas.first().is_some_and(|it| it.node == broker.node_id())
                && !replicas.iter().any(awaits);
            if is_settled && broker.groups().rests(group) {
                known.remove(&group);
            }
            if Some(&nodes) != broker.nodes().known_in_sync(group).as_ref() {
                changed.push((group, nodes));
            }
        }
        if !changed.is_empty() {
            let note = move |broker: Broker| {
                for (group, nodes) in &changed {
                    broker.nodes().note_in_sync(*group, nodes.clone());
                }
                broker.nodes().tell_news();
                std::future::ready(())
            };
            broker.call_all(note).await;
        }
    }
}

/// The nodes with in-sync replicas of a partition that this shard leads, and the replica that is to lead it
/// instead, if any. `None` if this shard does not lead it, or if it has one replica.
fn look_at(
    broker: &Broker,
    image: &Image,
    group: GroupId,
    known: &mut BTreeMap<GroupId, Progress>,
) -> Option<(Vec<NodeId>, Option<ReplicaId>)> {
    let partition = broker.partition(group)?;
    if partition.borrow().is_isolated() {
        // Other nodes may have come back.
        judge_isolated(broker, &partition);
    }
    if !partition.borrow().is_replicated() || !partition.borrow().is_leader() {
        // A new leader serves when it has committed an entry, and for that it may need a follower that lags.
        let is_elected = broker.groups().status(group).is_some_and(|status| status.is_leader);
        broker.groups().hurry(group, is_elected && !partition.borrow().is_leader());
        // Without a majority, it may still be shown as the leader.
        let mut nodes =
            broker.nodes().known_in_sync(group).filter(|_| partition.borrow().is_isolated())?;
        nodes.retain(|node| broker.nodes().is_alive(*node));
        known.remove(&group);
        return Some((nodes, None));
    }
    let (now, status) = (broker.shard().now(), broker.groups().status(group)?);
    let (term, end) = (status.term, status.last_index);
    let followers = broker.groups().followers(group);
    let node_of = |id| broker.nodes().node_of(image, group, id);
    let new = || {
        // The progress of a resting group is not kept. A replica that was missing then must catch up first.
        let before =
            broker.nodes().known_in_sync(group).filter(|_| broker.led_in(group) == Some(term));
        let was_in_sync =
            |id| before.as_ref().is_none_or(|all| node_of(id).is_some_and(|it| all.contains(&it)));
        let trusted: Vec<Follower> =
            followers.iter().copied().filter(|it| was_in_sync(it.replica)).collect();
        Progress::new(term, (status.commit, end), &trusted, now)
    };
    let progress = known.entry(group).or_insert_with(new);
    if progress.term != term {
        *progress = new();
    }
    let is_usable = |id| {
        node_of(id).is_some_and(|node| {
            broker.nodes().is_alive(node) && !broker.nodes().is_offline(node, group)
        })
    };
    let in_sync =
        progress.in_sync(&followers, is_usable, (end, now), &broker.options().replication);
    let others = in_sync.into_iter().filter_map(node_of);
    let mut nodes: Vec<NodeId> = others.chain([broker.node_id()]).collect();
    nodes.sort_unstable();
    nodes.dedup();
    // A replica that is being added has no vote yet, and cannot be in sync.
    let voters = followers.iter().filter(|follower| follower.is_voter).count() + 1;
    partition.borrow_mut().note_in_sync(nodes.len(), demandable(image, group, voters));
    let sound = nodes.iter().filter(|node| broker.nodes().has_sound_disks(**node)).count();
    let can_help = |it: &Follower| {
        let node = node_of(it.replica).filter(|node| it.is_voter && !nodes.contains(node));
        node.is_some_and(|node| broker.nodes().has_sound_disks(node))
    };
    let clients_wait = 2 * nodes.len() <= voters
        || !partition.borrow().has_min_in_sync()
        || (2 * sound <= voters && followers.iter().any(can_help));
    broker.groups().hurry(group, clients_wait);
    let to = successor(broker, image, group, &nodes, progress);
    Some((nodes, to))
}
