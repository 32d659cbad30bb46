//! Lets clients find the other nodes before this one closes their connections. Runs on every shard.
//!
//! After the leadership transfers, the node tells the others that it drains. Nobody sends clients or leaderships to it any
//! more, and a second later no node lists it in Metadata. It keeps responding, with leader hints, for another second.
//! Kafka has the same order, and KafkaJS depends on it: if a broker that closes its connection is still listed, the
//! producer sends empty requests from then on and reports success.

use std::time::Duration;

use raft::Groups;
use replication::Network;
use rt::Shard;

use super::shutdown_transfer::{transfer_all, transfer_before_stop};
use crate::shard::cluster_view::ClusterView;
use crate::shard::nodes::departures::STOPPED_LISTED_FOR;
use crate::shard::nodes::Nodes;
use crate::shard::partition_table::PartitionTable;
use crate::shard::rpc::{OneWay, OneWayId};
use crate::shard::META_SHARD;

/// The sender is about to stop. It repeats this until it has.
pub(crate) const DRAINING: OneWay<()> = OneWay::new(OneWayId::Draining);

/// The last Metadata responses that list this node have a second to arrive.
const DRAIN_TIME: Duration = STOPPED_LISTED_FOR.saturating_add(Duration::from_secs(1));
/// Between two announcements, and two looks at the other nodes.
const INTERVAL: Duration = Duration::from_millis(100);

/// Transfers the leaderships, and returns when the connections of clients may be closed. It does not wait if clients have
/// no other node to go to.
pub(crate) async fn drain(
    shard: &Shard,
    groups: &Groups,
    table: &PartitionTable,
    cluster: &ClusterView,
) {
    let Some(network) = cluster.nodes.network() else { return };
    transfer_before_stop(shard, groups, table, cluster).await;
    // Otherwise Metadata would show no leader for a moment.
    let successors = async {
        while cluster.nodes.last_leaders().awaits_any_successor(shard.now()) {
            shard.sleep(INTERVAL / 10).await;
        }
    };
    let _ = shard.timeout(STOPPED_LISTED_FOR, successors).await;
    shard.spawn(announce(shard.clone(), cluster.nodes.clone(), network.clone())).detach();
    let stays = |node| network.is_up(node) && !cluster.is_draining(node);
    let end = shard.now() + DRAIN_TIME;
    while shard.now() < end && network.peers().into_iter().any(stays) {
        // This node may have won an election since.
        let _ = shard.timeout_at(end, transfer_all(shard, groups, table, cluster)).await;
        shard.sleep(INTERVAL).await;
    }
}

/// Runs until the shard ends, because the other nodes still reach this one while it flushes.
async fn announce(shard: Shard, nodes: Nodes, network: Network) {
    loop {
        nodes.departures().note_draining(nodes.own(), shard.now());
        if shard.id() == META_SHARD {
            DRAINING.broadcast(&network, &());
        }
        shard.sleep(INTERVAL).await;
    }
}
