//! The addresses of members that have moved, until the metadata has them. On shard 0.
//!
//! Registering an address needs the metadata quorum, which cannot form if most voters have moved. So a node takes the
//! address that a member states in any message of `bootstrap`, and asks the nodes that it reaches about those that it
//! does not. One working address, such as that of `join`, then reconnects all members. Nothing is stored.
//!
//! ```text
//! call 55  request:  empty
//!          response: list of { node i32, uuid 16 bytes, Raft address str }, the members that the asked node reaches
//! ```
//! Numbers are little-endian.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::{BufMut, Bytes};
use metadata::{Image, NodeId};
use replication::{NodeUuid, Peer, Place};
use wal::{FieldError, Fields};

use super::raft_address;
use crate::shard::{Broker, META_SHARD};

pub(crate) const ADDRESSES: u16 = 55;
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(1);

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
        let Ok(response) = network.call(asked, place, ADDRESSES, Bytes::new(), TIMEOUT).await
        else {
            continue;
        };
        let (image, peers) = (broker.controller().image(), decode(&response).unwrap_or_default());
        for peer in peers.into_iter().filter(|peer| !nodes.is_alive(peer.node)) {
            nodes.note_address(&image, peer);
        }
    }
}

/// Configured and discovered addresses are left out, because they may be valid only from this node.
pub(crate) fn respond(broker: &Broker) -> Bytes {
    let (image, nodes) = (broker.controller().image(), broker.nodes());
    let moved = nodes.inner.addresses.current(&image);
    let address = |node| match moved.iter().find(|peer| peer.node == node) {
        Some(peer) => Some(peer.address.clone()),
        None => registered(&image, node),
    };
    let reached = image.members().filter(|member| nodes.is_alive(member.node));
    let reached: Vec<_> = reached.filter_map(|it| Some((it, address(it.node)?))).collect();
    let mut out = (reached.len() as u32).to_le_bytes().to_vec();
    for (member, address) in reached {
        out.put_i32_le(member.node.0);
        out.put_slice(member.uuid.as_bytes());
        out.put_u32_le(address.len() as u32);
        out.put_slice(address.as_bytes());
    }
    out.into()
}

fn decode(response: &[u8]) -> Result<Vec<Peer>, FieldError> {
    Fields::new(response).list(|fields| {
        let (node, uuid) = (NodeId(fields.i32()?), Some(NodeUuid(fields.array()?)));
        Ok(Peer { node, uuid, address: fields.string()? })
    })
}
