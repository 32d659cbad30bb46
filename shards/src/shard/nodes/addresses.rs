//! The addresses of members that have moved, until the metadata has them. On shard 0.
//!
//! Registering an address needs the metadata quorum, which cannot form if most voters have moved. So a node takes the
//! address that a member states in any message of `bootstrap`, and asks the nodes that it reaches about those that it
//! does not. One working address, such as that of `join`, then reconnects all members. Nothing is stored.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Image, NodeId};
use replication::{NodeUuid, Peer, Place};

use super::raft_address;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::{Broker, META_SHARD};

/// The members that the responding node reaches.
pub(crate) const ADDRESSES: Rpc<(), Vec<MemberAddress>> = Rpc::binary(RpcId::Addresses);
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct MemberAddress {
    node: NodeId,
    uuid: [u8; 16],
    /// Of its Raft port.
    address: String,
}

crate::wire_struct!(MemberAddress { node, uuid, address });

/// Each member's new address, and the registered one that it replaces. A new registration makes the entry obsolete.
#[derive(Default)]
pub(super) struct Addresses(RefCell<BTreeMap<NodeId, (Peer, String)>>);

impl Addresses {
    pub(crate) fn note(&self, image: &Image, peer: Peer) {
        let uuid = image.member(peer.node).map(|member| NodeUuid(member.uuid.into_bytes()));
        let Some(registered) = registered(image, peer.node).filter(|_| uuid == peer.uuid) else {
            return;
        };
        match peer.address == registered {
            true => self.0.borrow_mut().remove(&peer.node),
            false => self.0.borrow_mut().insert(peer.node, (peer, registered)),
        };
    }

    pub(crate) fn current(&self, image: &Image) -> Vec<Peer> {
        let mut all = self.0.borrow_mut();
        all.retain(|node, (_, replaced)| registered(image, *node).as_ref() == Some(replaced));
        all.values().map(|(peer, _)| peer.clone()).collect()
    }
}

fn registered(image: &Image, node: NodeId) -> Option<String> {
    let endpoint = image.broker(node)?.raft_endpoint()?;
    Some(raft_address(&endpoint.host, endpoint.port))
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (nodes, Some(network)) = (broker.nodes(), broker.nodes().network()) else { return };
    for turn in 0..usize::MAX {
        broker.shard().sleep(INTERVAL).await;
        let (up, down): (Vec<_>, Vec<_>) =
            network.peers().into_iter().partition(|node| network.is_up(*node));
        if up.is_empty() || down.is_empty() {
            continue;
        }
        let (asked, place) = (up[turn % up.len()], Place::Shard(META_SHARD));
        let Ok(members) = ADDRESSES.send(network, asked, place, &(), TIMEOUT).await else {
            continue;
        };
        let image = broker.controller().image();
        for MemberAddress { node, uuid, address } in members {
            if !nodes.is_alive(node) {
                nodes.note_address(&image, Peer { node, uuid: Some(NodeUuid(uuid)), address });
            }
        }
    }
}

/// Configured and discovered addresses are left out, because they may be valid only from this node.
pub(crate) fn respond(broker: &Broker) -> Vec<MemberAddress> {
    let (image, nodes) = (broker.controller().image(), broker.nodes());
    let moved = nodes.inner.addresses.current(&image);
    let address = |node| match moved.iter().find(|peer| peer.node == node) {
        Some(peer) => Some(peer.address.clone()),
        None => registered(&image, node),
    };
    let reached = image.members().filter(|member| nodes.is_alive(member.node));
    reached
        .filter_map(|it| {
            Some(MemberAddress {
                node: it.node,
                uuid: it.uuid.into_bytes(),
                address: address(it.node)?,
            })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let member = MemberAddress { node: NodeId(2), uuid: [0xab; 16], address: "a:1".to_owned() };
        ADDRESSES.response.assert_bytes(
            &vec![member],
            "01000000 02000000 abababababababababababababababab 03000000 613a31",
        );
    }
}
