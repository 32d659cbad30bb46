//! Watches the replicas of the partitions that this shard leads.
//!
//! Those that keep up are *in sync*: they count for `min.insync.replicas`, and clients see them.
//! Each partition returns to its preferred replica once that is in sync. A look skips the groups
//! that are quiesced, unless their topic or a node has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::{Image, NodeId, Replica};
use raft::driver::Follower;
use wal::{GroupId, ReplicaId};

use super::leaderships::{judge_isolated, transfer_leadership};
use super::progress::Progress;
use crate::config::leader_racks::{preferred, LeaderRacks};
use crate::config::spare_replicas::{demandable, is_spare_of};
use crate::shard::nodes::view::{NodeView, Reason};
use crate::shard::Broker;

/// Leaderships that one shard transfers in one look, since each refuses appends meanwhile.
const MOVES_MAX: usize = 8;
/// The same for partitions in which nothing happens.
const IDLE_MOVES_MAX: usize = 2048;
/// Other tasks run after this many groups.
const GROUPS_AT_ONCE: usize = 256;
/// The time that is left to the election after each transfer.
const MOVE_PAUSE: Duration = Duration::from_micros(300);

/// A replica that might lead, and its node.
type Heir = (Replica, NodeView);

#[derive(Default)]
struct Watch {
    /// The groups that need another look even if they are quiesced.
    known: BTreeMap<GroupId, Progress>,
    /// This node is to lead nothing.
    is_urgent: bool,
    /// The transfers that this look has begun.
    moves: usize,
    idle_moves: usize,
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut watch = Watch::default();
    let mut seen = (broker.image(), Vec::new());
    loop {
        broker.shard().sleep(broker.options().replication.lag_check_interval).await;
        let image = broker.image();
        let alive =
            image.brokers().map(|node| node.id).filter(|node| broker.nodes().is_alive(*node));
        let (old, were_alive) = std::mem::replace(&mut seen, (image.clone(), alive.collect()));
        let own = broker.cluster().view_of(broker.node_id());
        let is_urgent = !own.has_sound_disks() || own.wants_clients().is_err();
        watch = Watch { known: watch.known, is_urgent, ..Watch::default() };
        let mut groups = [broker.groups().awake(), broker.groups().take_quiesced()].concat();
        groups.extend(watch.known.keys());
        if is_urgent || were_alive != seen.1 || !image.has_same_nodes(&old) {
            groups.extend(broker.partition_table().groups());
        } else {
            for topic in
                image.topics_changed_since(&old).into_iter().filter_map(|change| change.new)
            {
                groups.extend(topic.partitions.iter().map(|partition| partition.group));
            }
        }
        groups.sort();
        groups.dedup();
        // Clients wait for these.
        let active = BTreeSet::from_iter(broker.groups().active());
        groups.sort_by_cached_key(|group| !active.contains(group));
        let mut pause = None;
        for some in groups.chunks(GROUPS_AT_ONCE) {
            if let Some(pause) = pause {
                broker.shard().yield_now().await;
                broker.shard().sleep(pause).await;
            }
            let before = watch.idle_moves;
            publish(&broker, watch.look(&broker, some)).await;
            pause = Some(MOVE_PAUSE * (watch.idle_moves - before) as u32);
        }
    }
}

impl Watch {
    /// Returns the groups whose in-sync replicas have changed.
    fn look(&mut self, broker: &Broker, groups: &[GroupId]) -> Vec<(GroupId, Vec<NodeId>)> {
        let image = broker.image();
        let mut changed = Vec::new();
        for &group in groups {
            let Some((nodes, to)) = look_at(broker, &image, group, &mut self.known) else {
                self.known.remove(&group);
                continue;
            };
            let is_quiesced = broker.groups().is_quiesced(group);
            let (moved, moved_max) = match is_quiesced {
                true => (&mut self.idle_moves, IDLE_MOVES_MAX),
                false => (&mut self.moves, MOVES_MAX),
            };
            if let Some(to) = to.filter(|_| self.is_urgent || *moved < moved_max) {
                *moved += 1;
                transfer_leadership(broker, group, to);
            }
            if is_quiesced && is_settled(broker, &image, group, &nodes) {
                self.known.remove(&group);
            }
            if Some(&nodes) != broker.nodes().known_in_sync(group).as_ref() {
                changed.push((group, nodes));
            }
        }
        changed
    }
}

/// Whether all replicas on live nodes are in sync, and none of them is to lead instead of this one.
fn is_settled(broker: &Broker, image: &Image, group: GroupId, in_sync: &[NodeId]) -> bool {
    let own = broker.node_id();
    let racks = LeaderRacks::of(image, group);
    let rank = |node| (is_spare_of(image, group, node), racks.rank(node));
    let nodes = preferred(image, group).into_iter().map(|replica| replica.node).enumerate();
    let mut others = nodes.filter(|(_, node)| *node != own && broker.nodes().is_alive(*node));
    others.all(|(place, node)| place > 0 && rank(node) >= rank(own) && in_sync.contains(&node))
}

async fn publish(broker: &Broker, changed: Vec<(GroupId, Vec<NodeId>)>) {
    if changed.is_empty() {
        return;
    }
    let note = move |broker: Broker| {
        for (group, nodes) in &changed {
            broker.nodes().note_in_sync(*group, nodes.clone());
        }
        broker.cluster().announce(changed.iter().map(|(group, _)| *group));
        std::future::ready(())
    };
    broker.call_all(note).await;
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
    let mut replicas = Vec::from_iter(
        preferred(image, group)
            .into_iter()
            .map(|replica| (replica, broker.cluster().view_of(replica.node))),
    );
    let (first, here) = (replicas.first()?.0, broker.cluster().view_of(own));
    replicas.sort_by_key(|(_, view)| view.wants_clients().is_err());
    let has_space = |(it, view): &Heir| {
        it.node != own && in_sync.contains(&it.node) && !view.has(Reason::FullDisk)
    };
    let able = || replicas.iter().copied().filter(has_space);
    let is_fast = |(_, view): &Heir| !view.has(Reason::SlowDisk);
    let is_current = |(it, _): &Heir| broker.groups().is_current(group, it.id);
    // A node with a slow disk would return the leadership at once.
    let is_willing = |heir @ (_, view): &Heir| {
        view.wants_clients().is_ok()
            && !view.has(Reason::ShuttingDown)
            && (is_fast(heir) || here.has(Reason::SlowDisk))
    };
    let rank = |node| (is_spare_of(image, group, node), racks.rank(node));
    let is_better = |(it, _): &Heir| it.id == first.id || rank(it.node) < rank(own);
    let probation = |node| match racks.is_empty() {
        true => Duration::ZERO,
        false => broker.nodes().flap_detector().probation(node, now),
    };
    let better = able().filter(is_willing).filter(is_better);
    let settled = progress.settled(better.map(|(it, _)| (it.id, probation(it.node))));
    let others = replicas.iter().map(|(it, _)| it.node);
    let others = others.filter(|node| *node != own && nodes.is_alive(*node));
    if here.has(Reason::FullDisk) || slow.stands_out(own, others) {
        // A partition takes no records while its next leader catches up.
        let is_lesser_evil = |heir: &Heir| {
            here.has(Reason::FullDisk) || slow.hangs_unlike(own, heir.0.node) && is_current(heir)
        };
        let sound = able().filter(is_fast).find(is_current);
        return sound.or_else(|| able().find(is_lesser_evil)).map(|(it, _)| it.id);
    }
    if here.wants_clients().is_err() {
        return able().filter(is_willing).find(is_current).map(|(it, _)| it.id);
    }
    // Among equally busy disks, leaders return to their preferred replicas.
    let is_no_worse =
        |heir: &Heir| is_fast(heir) || progress.is_busy() && slow.is_no_better(own, heir.0.node);
    let (successor, _) = able().find(|(it, _)| Some(it.id) == settled).filter(is_no_worse)?;
    (!nodes.is_kept(group, now)).then_some(successor.id)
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
        // The progress of a quiesced group is not kept. A replica that was missing then must catch up first.
        let before = broker
            .nodes()
            .known_in_sync(group)
            .filter(|_| broker.cluster().led_in(group) == Some(term));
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
    let sound =
        nodes.iter().filter(|node| broker.cluster().view_of(**node).has_sound_disks()).count();
    let can_help = |it: &Follower| {
        let node = node_of(it.replica).filter(|node| it.is_voter && !nodes.contains(node));
        node.is_some_and(|node| broker.cluster().view_of(node).has_sound_disks())
    };
    let clients_wait = 2 * nodes.len() <= voters
        || !partition.borrow().has_min_in_sync()
        || (2 * sound <= voters && followers.iter().any(can_help));
    broker.groups().hurry(group, clients_wait);
    let to = successor(broker, image, group, &nodes, progress);
    Some((nodes, to))
}
