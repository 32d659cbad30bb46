//! Keeps the number of connections between two nodes linear in their shards.
//!
//! - Any shard may send an RPC about any group. Each shard of the peer is reached through one shard here.
//! - Appends need a connection for each pair of shards with common groups, which is the least
//!   common multiple of both counts. If that is large, each shard sends all its appends to one
//!   shard of the peer, which passes them on and returns their responses.

use std::future::Future;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::{thread_channel, ShardId};
use wal::{shard_of, GroupId, NodeId};

use crate::network::{Inner, Network};
use crate::rpc::{Place, RpcTransportError};
use crate::shard_messages::ShardMessage;

/// Up to this many connections for each shard of the larger node are better than another hop.
const DIRECT_MAX: u16 = 4;

fn needs_relay(ours: u16, theirs: u16) -> bool {
    let larger = u32::from(ours.max(theirs));
    !(1..=DIRECT_MAX.into())
        .any(|times: u32| (times * larger).is_multiple_of(ours.min(theirs).into()))
}

impl Inner {
    /// The shard of a peer with `theirs` shards to which this one sends the appends of a group.
    pub(crate) fn target_of_appends(&self, group: GroupId, theirs: u16) -> ShardId {
        match needs_relay(self.shard.count(), theirs) {
            true => ShardId(self.shard.id().0 % theirs),
            false => shard_of(group, theirs),
        }
    }

    /// The other shard of this node that relays a peer's appends of a group, if there is one.
    pub(crate) fn relay_of_appends(&self, node: NodeId, group: GroupId) -> Option<ShardId> {
        let theirs = self.peer(node)?.reached_now()?.shards;
        self.partner(group, theirs).filter(|_| needs_relay(self.shard.count(), theirs))
    }

    /// The other shard of this node that sends an RPC, if there is one.
    pub(crate) fn relay_of_rpc(&self, node: NodeId, place: Place) -> Option<ShardId> {
        let Place::Group(group) = place else { return None };
        let theirs = self.peer(node)?.reached_now()?.shards;
        self.partner(group, theirs).filter(|_| theirs.min(self.shard.count()) > DIRECT_MAX)
    }

    fn partner(&self, group: GroupId, theirs: u16) -> Option<ShardId> {
        let partner = ShardId(shard_of(group, theirs).0 % self.shard.count());
        (partner != self.shard.id()).then_some(partner)
    }

    /// Sends an RPC on the shard `relay`. Dropping the future withdraws it there too.
    pub(crate) async fn send_rpc_on<
        F: Future<Output = Result<Bytes, RpcTransportError>> + 'static,
    >(
        &self,
        relay: ShardId,
        (node, timeout): (NodeId, Duration),
        send_rpc: impl FnOnce(Network) -> F + Send + 'static,
    ) -> Result<Bytes, RpcTransportError> {
        let (sender, response) = thread_channel::oneshot();
        let (_waiting, abandoned) = thread_channel::oneshot::<()>();
        let start = move |net: &Rc<Inner>| {
            let send_rpc = send_rpc(Network { inner: Rc::clone(net) });
            let relaying = async move {
                if let rt::Either::Right(result) = rt::either(abandoned.recv(), send_rpc).await {
                    // The caller may have gone just now.
                    let _ = sender.send(result);
                }
            };
            net.shard.spawn(relaying).detach();
        };
        self.shard_queues.send(relay, ShardMessage::Rpc(Box::new(start)));
        let result = self.shard.timeout(timeout, response.recv()).await;
        result.ok().flatten().unwrap_or(Err(RpcTransportError::Timeout {
            node,
            timeout,
            unsent: false,
        }))
    }
}
