//! The inputs of the formation's driver, and the handle through which others send them. On shard 0.
//!
//! It decodes the requests of other nodes, and decides nothing.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use formation::Message;
use replication::{AskError, Handshake, Identity, LocalFuture, NodeUuid};
use rt::local::{channel, oneshot};
use shards::connections::operator_requests::OperatorRequest;
use shards::operator_requests::Outcome;
use shards::Broker;
use wal::NodeId;

use crate::census::Reading;
use crate::registration::Shown;

/// Takes the response to a request; none refuses it.
pub(super) type Asker = oneshot::Sender<Option<Bytes>>;

/// What the driver works on.
pub(crate) enum Input {
    Response(Message),
    /// Of another node.
    Request(Message, Asker, Shown),
    /// A member knows this node's id with another UUID.
    Taken,
    /// A member of a cluster calls this node.
    Member(NodeId),
    /// A listed node serves clients, and has no Raft port.
    StandsAlone(NodeId),
    /// A node is at this address; `None` for this one.
    Heard(String, Option<(NodeId, NodeUuid)>),
    /// A request to this address has failed.
    Failed(String, AskError),
    /// Gossip has responded at this address, and no Raft port.
    Gossips(String),
    /// DNS has responded, and the records say who forms the cluster.
    Read(Reading),
    /// A method has found nodes at these addresses, and at no others.
    Found(&'static str, BTreeSet<String>),
    /// A method finds nothing, for this reason.
    Missed(&'static str, String),
    /// The cluster has admitted this node. The sender is used when that is durable.
    Joined(Asker),
    /// Of an operator.
    OperatorRequest(OperatorRequest, oneshot::Sender<Outcome>),
    /// The metadata can be asked from now on.
    Serving(Broker),
}

/// Takes the requests of other nodes.
#[derive(Clone)]
pub(crate) struct Inbox {
    pub(super) inputs: channel::Sender<Input>,
    /// Whether this node belongs to a cluster.
    is_member: Rc<Cell<bool>>,
}

impl replication::Formation for Inbox {
    fn respond(
        &self,
        from: &Identity,
        handshake: Handshake,
        request: Bytes,
    ) -> LocalFuture<Option<Bytes>> {
        Box::pin(self.clone().put(from.node, request, handshake))
    }

    fn called_by_member(&self, from: &Identity) {
        let _ = self.inputs.send_now(Input::Member(from.node));
    }
}

impl Inbox {
    async fn put(self, from: NodeId, request: Bytes, handshake: Handshake) -> Option<Bytes> {
        let (retention, request) = crate::retention::unmarked(&request)?;
        let (met, request) = crate::demands::unmarked(request);
        let shown = Shown { met, handshake, retention };
        // A certificate may be bound to the id in the greeting.
        let message = Message::decode(request).ok();
        let message = message.filter(|it| it.from.node == from)?;
        let (sender, receiver) = rt::oneshot();
        self.inputs.send_now(Input::Request(message, sender, shown)).ok()?;
        receiver.await.ok()?
    }

    /// Remembers that the cluster has admitted this node; durable when this returns.
    pub(crate) async fn joined(&self) {
        let (sender, receiver) = rt::oneshot();
        let _ = self.inputs.send_now(Input::Joined(sender));
        let _ = receiver.await;
    }

    /// Nodes may be at these addresses, `HOST:PORT`, and at no others, as far as `method` has found. Messages name
    /// it. Somebody must respond at each of them before nodes that are not listed form a cluster.
    pub(crate) fn look_at(&self, method: &'static str, addresses: BTreeSet<String>) {
        let _ = self.inputs.send_now(Input::Found(method, addresses));
    }

    pub(crate) fn note_member(&self) {
        self.is_member.set(true);
    }

    /// Whether this node belongs to a cluster. Until then, nodes that were found must not be forgotten.
    pub(crate) fn is_member(&self) -> bool {
        self.is_member.get()
    }

    /// The method finds nothing, for this reason.
    pub(crate) fn look_in_vain(&self, method: &'static str, reason: String) {
        let _ = self.inputs.send_now(Input::Missed(method, reason));
    }

    pub(crate) fn send(&self, input: Input) {
        let _ = self.inputs.send_now(input);
    }

    /// From now on this node can have others admitted.
    pub(crate) fn serve(&self, broker: Broker) {
        let _ = self.inputs.send_now(Input::Serving(broker));
    }
}

/// On the other shards, where nobody asks.
struct Nobody;

impl replication::Formation for Nobody {
    fn respond(&self, _: &Identity, _: Handshake, _: Bytes) -> LocalFuture<Option<Bytes>> {
        Box::pin(std::future::ready(None))
    }
}

/// What waits for the driver.
pub(crate) type Inputs = channel::Receiver<Input>;

/// Requests that came before the driver runs wait in the second half.
pub(crate) fn inbox() -> (Inbox, Inputs) {
    let (sender, receiver) = channel::channel();
    (Inbox { inputs: sender, is_member: Rc::default() }, receiver)
}

/// The network's part of the same node, on any shard.
pub(crate) fn formation_handler(inbox: Option<&Inbox>) -> Rc<dyn replication::Formation> {
    match inbox {
        Some(inbox) => Rc::new(inbox.clone()),
        None => Rc::new(Nobody),
    }
}
