//! What the groups of a shard do when another node goes, comes or hangs.
//!
//! Active groups react at once, and so do all groups of a small shard. On a large one, a sweep
//! visits the idle groups a few at a time, and wakes only those that have something to do.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use metadata::{Image, NodeId, META_GROUP};
use raft::Groups;
use rt::{Notify, Shard};
use wal::{GroupId, ReplicaId};

use super::leaderships::campaign_ticks;
use crate::config::leader_racks::LeaderRacks;
use crate::shard::cluster_view::ClusterView;
use crate::shard::partition_table::PartitionTable;
use crate::shard::META_SHARD;

/// After this time the other nodes know too that a process has ended, and vote for another leader. Distant ones
/// learn it later, and are asked again.
const DETECTION_TIME: Duration = Duration::from_millis(25);
/// The groups of a small shard, and of one step of the sweep.
const GROUPS_AT_ONCE: usize = 256;
/// The sweep slows down while this many idle groups are awake. It never stops, since groups
/// without a majority never quiesce.
const AWAKE_MAX: usize = 4096;
const STEP_PAUSE: Duration = Duration::from_millis(5);
const SLOW_STEP_PAUSE: Duration = Duration::from_millis(50);

/// It goes round the groups of the shard.
#[derive(Default)]
pub(crate) struct Sweep {
    /// How often it has passed the end, and the last group that it has visited.
    place: Cell<(u64, GroupId)>,
    /// For each node that has changed, the place at which all groups have been visited since.
    ends: RefCell<BTreeMap<NodeId, (u64, GroupId)>>,
    begun: Notify,
}

/// Whatever a node has promised to quiesced groups is void. If it `is_down`, its leaders are replaced.
pub(crate) fn node_changed(
    shard: &Shard,
    groups: &Groups,
    table: &PartitionTable,
    cluster: &ClusterView,
    node: NodeId,
    is_down: bool,
) {
    let image = cluster.metadata.image();
    let mut visited = match table.count() {
        ..=GROUPS_AT_ONCE => table.groups(),
        _ => {
            let sweep = cluster.nodes.sweep();
            let (round, group) = sweep.place.get();
            sweep.ends.borrow_mut().insert(node, (round + 1, group));
            sweep.begun.notify_one();
            groups.active().into_iter().filter(|group| *group != META_GROUP).collect()
        }
    };
    visited.extend((shard.id() == META_SHARD).then_some(META_GROUP));
    let mut first = Vec::new();
    for group in visited {
        if may_be_on(&image, group, node) {
            groups.wake_group(group);
        }
        if is_down && leader(groups, cluster, group) == Some(node) {
            first.extend(replace_leader(groups, cluster, &image, group).then_some(group));
        } else if is_down {
            leave_minority(groups, cluster, group);
        }
    }
    let own_shard = shard.clone();
    let groups = groups.clone();
    let campaigning = async move {
        own_shard.sleep(DETECTION_TIME).await;
        first.into_iter().for_each(|group| groups.campaign(group));
    };
    shard.spawn(campaigning).detach();
}

/// Runs for as long as the shard lives.
pub(crate) async fn sweep(
    shard: Shard,
    groups: Groups,
    table: PartitionTable,
    cluster: Rc<ClusterView>,
) {
    let sweep = cluster.nodes.sweep();
    loop {
        while sweep.ends.borrow().is_empty() {
            sweep.begun.notified().await;
        }
        let is_overloaded = groups.idle_awake_count() > AWAKE_MAX;
        shard.sleep(if is_overloaded { SLOW_STEP_PAUSE } else { STEP_PAUSE }).await;
        let image = cluster.metadata.image();
        let (round, after) = sweep.place.get();
        let some = table.after(after, GROUPS_AT_ONCE);
        for node in Vec::from_iter(sweep.ends.borrow().keys().copied()) {
            some.iter().for_each(|(group, _)| visit(&groups, &cluster, &image, *group, node));
        }
        sweep.place.set(some.last().map_or((round + 1, META_GROUP), |(last, _)| (round, *last)));
        sweep.ends.borrow_mut().retain(|_, end| *end > sweep.place.get());
    }
}

/// A follower depends only on its leader. A leader can quiesce without a node that is down.
fn visit(groups: &Groups, cluster: &ClusterView, image: &Image, group: GroupId, node: NodeId) {
    if !may_be_on(image, group, node) {
        return;
    }
    // The image may not have the leader's replica yet, or not any more.
    let Some(leader) = leader(groups, cluster, group) else { return groups.wake_group(group) };
    let is_alive = cluster.nodes.is_alive(node);
    if is_alive && [node, cluster.nodes.own()].contains(&leader) {
        groups.wake_group(group);
    } else if leader == node {
        replace_leader(groups, cluster, image, group);
    } else if leader == cluster.nodes.own() {
        leave_minority(groups, cluster, group);
    }
}

/// Raft messages go only to the replicas in the image, so no quiesced group depends on any other.
fn may_be_on(image: &Image, group: GroupId, node: NodeId) -> bool {
    let found = image.partition_by_group(group);
    found.is_none_or(|found| found.partition.is_on(node) || found.partition.reassignment.is_some())
}

fn leader(groups: &Groups, cluster: &ClusterView, group: GroupId) -> Option<NodeId> {
    cluster.node_of(group, groups.status(group)?.leader?)
}

/// Elects another leader without waiting for the election timeout. The live replicas campaign one
/// after the other, the preferred one first, so that one of them wins. Returns whether this one is first.
fn replace_leader(groups: &Groups, cluster: &ClusterView, image: &Image, group: GroupId) -> bool {
    let mut nodes = match image.partition_by_group(group) {
        Some(found) => found.partition.replicas.iter().map(|replica| replica.node).collect(),
        None => cluster.nodes.voters(image),
    };
    let racks = LeaderRacks::of(image, group);
    nodes.sort_by_key(|node| (cluster.view_of(*node).wants_clients().is_err(), racks.rank(*node)));
    let before = nodes.into_iter().take_while(|node| *node != cluster.nodes.own());
    let before = before.filter(|node| cluster.nodes.is_alive(*node)).count();
    groups.campaign_after(group, campaign_ticks(before));
    before == 0
}

/// A leader here that reaches no majority any more steps down: what it takes cannot be committed,
/// and the others may have no leader as long as they hear this one.
fn leave_minority(groups: &Groups, cluster: &ClusterView, group: GroupId) {
    let leads = groups.status(group).is_some_and(|status| status.is_leader);
    let Some(membership) = groups.membership(group).filter(|_| leads) else { return };
    let nodes =
        membership.voters.iter().filter_map(|voter| cluster.node_of(group, ReplicaId(*voter)));
    if nodes.filter(|node| cluster.nodes.is_alive(*node)).count() <= membership.voters.len() / 2 {
        groups.step_down_for_successor(group);
    }
}
