//! The addresses of initial members that were removed in order to be replaced. On shard 0.
//!
//! The replacement is started with the old node's settings, and with `bootstrap` these name no other node. It would
//! bootstrap a second cluster unless a member contacts it, although the metadata no longer has its address. A
//! decommissioned node is not contacted, because its machine may be meant for another cluster. Plain state.

use std::collections::BTreeMap;

use formation::Cluster;
use replication::Peer;
use shards::metadata::Image;
use shards::nodes::raft_address;
use wal::NodeId;

/// Where each initial member was when this process last saw it as a member that stays.
#[derive(Default)]
pub(crate) struct ReplacedInitialMembers(BTreeMap<NodeId, String>);

impl ReplacedInitialMembers {
    /// To be called often, because the decommission of an empty node is short.
    pub(crate) fn forget_decommissioning(&mut self, image: &Image) {
        self.0.retain(|node, _| !image.is_decommissioning(*node));
    }

    /// Returns the nodes to contact, with their addresses. `peers` are the current members.
    pub(crate) fn update(
        &mut self,
        cluster: &Cluster,
        image: &Image,
        peers: &[Peer],
    ) -> Vec<(NodeId, String)> {
        let stays = |node| image.member(node).is_some() && !image.is_decommissioning(node);
        for peer in peers.iter().filter(|it| cluster.uuid_of(it.node).is_some() && stays(it.node)) {
            self.0.insert(peer.node, peer.address.clone());
        }
        let removed = cluster.members.iter().filter(|it| image.member(it.node).is_none());
        let address = |initial_member: &formation::Member| {
            // After a restart of this node, only the replicas that wait for the replacement show that one is expected.
            let first =
                || raft_address(&initial_member.address.host, initial_member.address.raft_port);
            let is_awaited = image.tally().replicas.get(&initial_member.node) > Some(&0);
            let awaited = || is_awaited.then(first);
            Some((initial_member.node, self.0.get(&initial_member.node).cloned().or_else(awaited)?))
        };
        removed.filter_map(address).collect()
    }
}
