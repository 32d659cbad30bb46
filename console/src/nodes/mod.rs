//! What the consoles of two nodes ask each other, from shard 0 to shard 0.
//!
//! Two RPCs carry all kinds of requests, each as a [`Tagged`] message.
//! A node whose console is off refuses these RPCs, and an older release those that it lacks. Then
//! responses say what they lack, so no format level is needed. Fields may be added, but never changed.

pub(crate) mod abort;
pub(crate) mod execute;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use replication::{Place, RpcTransportError};
use rt::Semaphore;
use shards::api::Admin;
use shards::metadata::{GroupId, NodeId};
use shards::shard::rpc::{Malformed, Reader, Rpc, RpcError, RpcId, Wire};
use shards::{Broker, META_SHARD};

use crate::access::AboutSession;
use crate::error::{Error, Result};
use crate::observe::{groups::AboutGroup, positions::AboutOffsets};
use crate::observe::{report::AboutNode, traffic::AboutTraffic};
use crate::Console;

/// For short messages, and for long ones.
pub(crate) const CONSOLE: Rpc<Tagged, Tagged> = Rpc::binary(RpcId::Console);
pub(crate) const CONSOLE_BULK: Rpc<Tagged, Tagged> = Rpc::binary(RpcId::ConsoleBulk);

/// RPCs to one node at a time. Most slots of a link stay free for replicas and transactions.
const RPCS_MAX: u64 = 64;
const BULK_RPCS_MAX: u64 = 4;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Node = 1,
    Traffic = 2,
    Offsets = 3,
    Group = 4,
    Session = 5,
    Kafka = 6,
    Abort = 7,
}

pub(crate) trait NodeRequest: Message + Default {
    const KIND: Kind;
    const TIMEOUT: Duration = Duration::from_secs(3);
    type Response: Message + Default;

    /// Whether it or its response may be too long for an ordinary RPC.
    fn is_bulky(&self) -> bool {
        true
    }

    async fn respond(self, console: &Console) -> Result<Self::Response>;
}

/// By node, and whether they are for [`CONSOLE_BULK`].
#[derive(Default)]
pub(crate) struct Slots(RefCell<BTreeMap<(NodeId, bool), Rc<Semaphore>>>);

/// The node that leads a partition, unless it is down.
pub(crate) fn leader(broker: &Broker, group: GroupId) -> Option<NodeId> {
    broker.leadership(group).leader.filter(|node| broker.nodes().is_heard_of(*node))
}

/// Asks a node, which may be this one.
pub(crate) async fn ask<Q: NodeRequest>(
    console: &Console,
    node: NodeId,
    request: Q,
) -> Result<Q::Response> {
    if node == console.broker.node_id() {
        return Box::pin(request.respond(console)).await;
    }
    if !is_public(Q::KIND as u8) && console.broker.options().security.is_distrusted() {
        return Err(unprotected());
    }
    let body = Tagged::new(Q::KIND as u8, &request);
    let response = send_rpc(console, node, body, request.is_bulky(), Q::TIMEOUT).await?;
    let decoded = match response.tag() {
        Some(0) => response.message().map(Ok),
        _ => response.message().map(Err),
    };
    decoded.unwrap_or_else(|| Err(Error::malformed_response()))
}

/// Asks all nodes at once.
pub(crate) async fn ask_all<Q: NodeRequest + Clone>(
    console: &Console,
    request: Q,
) -> Vec<(NodeId, Result<Q::Response>)> {
    let image = console.broker.image();
    let one = async |node| (node, ask(console, node, request.clone()).await);
    rt::join_all(image.brokers().map(|it| one(it.id)).collect::<Vec<_>>()).await
}

async fn send_rpc(
    console: &Console,
    node: NodeId,
    body: Tagged,
    is_bulky: bool,
    timeout: Duration,
) -> Result<Tagged> {
    let nodes = console.broker.nodes();
    let network = nodes.network().filter(|_| nodes.is_alive(node));
    let network = network.ok_or_else(|| failure(node, RpcTransportError::Unreachable(node)))?;
    let (rpc, max) = if is_bulky { (CONSOLE_BULK, BULK_RPCS_MAX) } else { (CONSOLE, RPCS_MAX) };
    let new = || Rc::new(Semaphore::new(max));
    let slots = console.slots.0.borrow_mut().entry((node, is_bulky)).or_insert_with(new).clone();
    let slot = console.shard().timeout(timeout, slots.acquire(1)).await;
    let _slot = slot.map_err(|_| Error::busy())?;
    let response = rpc.send(network, node, Place::Shard(META_SHARD), &body, timeout).await;
    response.map_err(|error| match error {
        RpcError::Transport(error) => failure(node, error),
        RpcError::Malformed(_) => Error::malformed_response(),
    })
}

fn failure(node: NodeId, error: RpcTransportError) -> Error {
    let text = match error {
        RpcTransportError::Refused(_) => {
            format!("Node {node} is starting, runs an older release, or has its console off.")
        }
        RpcTransportError::Long(..) | RpcTransportError::LongResponse(_) => {
            format!("Nodes pass at most 16 MiB to each other at once. Ask node {node} directly.")
        }
        RpcTransportError::NoPeer(_) | RpcTransportError::Unreachable(_) => {
            format!("Node {node} cannot be reached.")
        }
        RpcTransportError::Lost(_) | RpcTransportError::Timeout { .. } => {
            format!("Node {node} has not responded.")
        }
    };
    Error { is_uncertain: !error.is_unsent(), ..Error::unavailable(text) }
}

/// On an unprotected Raft port, anybody could claim to act for a user. So it carries only figures
/// such as `/metrics` shows to everybody.
fn is_public(kind: u8) -> bool {
    [Kind::Node, Kind::Traffic, Kind::Offsets].iter().any(|public| *public as u8 == kind)
}

fn unprotected() -> Error {
    let text = "Another node has this, and the Raft port is not protected. Give all nodes \
                raft.ssl_keystore_location, or raft.trusted_network behind a firewall.";
    Error::new(409, "UNPROTECTED_RAFT_PORT", text)
}

/// Responds to a node that has proved less than clients must.
pub(crate) async fn respond_to_distrusted(console: Console, request: Tagged) -> Option<Tagged> {
    match is_public(request.tag()?) {
        true => respond(console, request).await,
        false => Some(Tagged::new(1, &unprotected())),
    }
}

/// Responds to another node. None refuses the request.
pub(crate) async fn respond(console: Console, request: Tagged) -> Option<Tagged> {
    let kind = request.tag()?;
    macro_rules! one_of {
        ($($request:ty),*) => {$(
            if kind == <$request>::KIND as u8 {
                return respond_as::<$request>(&console, request).await;
            }
        )*};
    }
    one_of!(
        AboutNode,
        AboutTraffic,
        AboutOffsets,
        AboutGroup,
        AboutSession,
        execute::Execute,
        abort::Abort
    );
    None
}

async fn respond_as<Q: NodeRequest>(console: &Console, request: Tagged) -> Option<Tagged> {
    let response = request.message::<Q>()?.respond(console).await;
    Some(response.map_or_else(|error| Tagged::new(1, &error), |response| Tagged::new(0, &response)))
}

/// A tag u8, then a Protocol Buffers message. The tag of a request is its [`Kind`]. That of a response is 0, or 1 if
/// the message is an [`Error`].
pub(crate) struct Tagged(Bytes);

impl Tagged {
    fn new(tag: u8, message: &impl Message) -> Tagged {
        let mut bytes = vec![tag];
        message.encode(&mut bytes).expect("a vector grows");
        Tagged(bytes.into())
    }

    fn tag(&self) -> Option<u8> {
        self.0.first().copied()
    }

    fn message<M: Message + Default>(self) -> Option<M> {
        M::decode(self.0.slice(self.0.len().min(1)..)).ok()
    }
}

impl Wire for Tagged {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }

    fn decode(reader: &mut Reader<'_>) -> std::result::Result<Self, Malformed> {
        Ok(Tagged(reader.rest()))
    }

    fn to_bytes(&self) -> Bytes {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_follows_its_tag() {
        let error = Error { status: 7, ..Error::default() };
        let tagged = Tagged::new(1, &error);
        assert_eq!(tagged.to_bytes()[..], [1, 0x08, 7]);
        assert_eq!(tagged.tag(), Some(1));
        assert_eq!(tagged.message(), Some(error));
        assert_eq!(Tagged(Bytes::new()).tag(), None);
    }
}
