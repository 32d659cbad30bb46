//! Gives leaderships to other nodes before this one stops, so that clients wait for no election.
//!
//! A replica in sync takes over: one in the best of `leader.racks`, and of those the one that lacks the least.
//! What nobody takes within the limit stays, and its group elects a leader when this node is gone.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::Arc;
use std::time::Duration;

use metadata::META_GROUP;
use raft::driver::Follower;
use raft::Groups;
use rt::Shard;
use wal::{GroupId, ReplicaId};

use crate::config::spare_replicas::is_spare_of;
use crate::config::LeaderRacks;
use crate::shard::cluster_view::ClusterView;
use crate::shard::partition_table::PartitionTable;
use crate::shard::META_SHARD;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::shard::leaders::hand_over";

/// For the transfers of all groups together; each needs a few round trips.
const LIMIT: Duration = Duration::from_millis(1500);
/// Between two attempts for the groups that this shard still leads, and two looks at the other shards.
const PAUSE: Duration = Duration::from_millis(20);
/// The groups that are transferred at the same time, if this node leads them.
const GROUPS_AT_ONCE: usize = 1024;

/// Shards of this node that have given away what they can.
#[derive(Clone, Default)]
struct Finished(Arc<AtomicU16>);

/// Returns when no shard of this node leads a group that another node could lead, or after the limit.
/// Until then all shards keep their connections, since heartbeats of one go through another.
pub(super) async fn transfer_before_stop(
    shard: &Shard,
    groups: &Groups,
    table: &PartitionTable,
    cluster: &ClusterView,
) {
    let finished = shard.common(Finished::default);
    let started = shard.now();
    let _ = shard.timeout(LIMIT, transfer_all(shard, groups, table, cluster)).await;
    let left = heirs(groups, cluster, &candidates(shard, groups, table)).len();
    if left > 0 {
        tracing::warn!(target: LOG_TARGET, "{left} partition(s) found no other leader in time; they elect one now");
    }
    finished.0.fetch_add(1, Ordering::SeqCst);
    let all = async {
        while finished.0.load(Ordering::SeqCst) < shard.count() {
            shard.sleep(PAUSE).await;
        }
    };
    let rest = LIMIT.saturating_sub(shard.now().saturating_since(started));
    let _ = shard.timeout(rest, all).await;
}

/// Returns when this shard leads no group that another node could lead.
pub(super) async fn transfer_all(
    shard: &Shard,
    groups: &Groups,
    table: &PartitionTable,
    cluster: &ClusterView,
) {
    loop {
        let mut is_done = true;
        for some in candidates(shard, groups, table).chunks(GROUPS_AT_ONCE) {
            let transfers = heirs(groups, cluster, some).into_iter().map(|(group, heir)| {
                let groups = groups.clone();
                async move { groups.transfer_leader(group, heir).await }
            });
            // A transfer that failed is tried again, perhaps with another heir.
            is_done &= rt::join_all(transfers.collect::<Vec<_>>()).await.is_empty();
            shard.yield_now().await;
        }
        if is_done {
            return;
        }
        shard.sleep(PAUSE).await;
    }
}

/// All groups of this shard. Those for which clients may wait come first.
fn candidates(shard: &Shard, groups: &Groups, table: &PartitionTable) -> Vec<GroupId> {
    let active = std::collections::BTreeSet::from_iter(groups.active());
    let mut partitions = table.groups();
    partitions.sort_by_cached_key(|group| !active.contains(group));
    let metadata = (shard.id() == META_SHARD).then_some(META_GROUP);
    metadata.into_iter().chain(partitions).collect()
}

/// Those of the groups that this node leads, with the replica that should lead them next.
fn heirs(
    groups: &Groups,
    cluster: &ClusterView,
    candidates: &[GroupId],
) -> Vec<(GroupId, ReplicaId)> {
    let image = cluster.metadata.image();
    let heir = |group: GroupId| {
        let leads = groups.status(group).is_some_and(|status| status.is_leader);
        let followers = if leads { groups.followers(group) } else { Vec::new() };
        let racks = LeaderRacks::of(&image, group);
        let order = |follower: &Follower| {
            let node = cluster.nodes.node_of(&image, group, follower.replica)?;
            let view = cluster.view_of(node);
            view.stays().ok().filter(|()| follower.is_voter && follower.is_active)?;
            let is_current = groups.is_current(group, follower.replica);
            // One that lags has the last rank, wherever it is: nobody could write while it catches up.
            let rank = if is_current && !racks.is_empty() { racks.rank(node) } else { usize::MAX };
            let is_sound = is_current && view.has_sound_disks();
            // A spare leads only if it must, because clients then see other replicas.
            let is_shown = is_sound && !is_spare_of(&image, group, node);
            let is_willing = view.wants_clients().is_ok();
            Some((
                (is_sound, is_willing, Reverse(rank), is_shown, follower.matched),
                follower.replica,
            ))
        };
        let (_, heir) = followers.iter().filter_map(order).max_by_key(|(order, _)| *order)?;
        Some((group, heir))
    };
    candidates.iter().copied().filter_map(heir).collect()
}
