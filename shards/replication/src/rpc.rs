//! Requests to peers that have a response.
//!
//! A caller is told whether its request may have been executed: it was not if it never left this
//! node. The peer stops working on a request when the caller's time is over.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::local::oneshot;
use rt::{Semaphore, ShardId};
use wal::{shard_of, GroupId, NodeId};

use crate::config::{BULK_KINDS, BULK_MAX_BYTES, RPC_MAX_BYTES};
use crate::frame::{Kind, Request, Response, Status};
use crate::hello::Purpose;
use crate::link::Link;
use crate::network::{Inner, Network};
use crate::outbox::{QueuedFrame, Sender};

/// Which shard of a peer a request is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    Shard(ShardId),
    /// The shard that has this group there.
    Group(GroupId),
}

/// Why a request has no response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RpcTransportError {
    #[error("node {0} is not a peer of this node")]
    NoPeer(NodeId),
    /// The request has not left this node.
    #[error("node {0} cannot be reached")]
    Unreachable(NodeId),
    /// The request has not left this node, or was refused before it began.
    #[error("node {0} refuses this kind of request")]
    Refused(NodeId),
    #[error("the request has {0} bytes; the limit is {1}")]
    Long(usize, usize),
    /// The request may have been executed.
    #[error("the connection to node {0} was closed before the response arrived")]
    Lost(NodeId),
    /// The request may have been executed, unless `unsent`.
    #[error("node {node} did not respond within {timeout:?}")]
    Timeout { node: NodeId, timeout: Duration, unsent: bool },
    /// The request was executed, but its response is too long.
    #[error("the response of node {0} is too long")]
    LongResponse(NodeId),
}

impl RpcTransportError {
    /// The request was certainly not executed, and never will be.
    pub fn is_unsent(&self) -> bool {
        match self {
            RpcTransportError::Timeout { unsent, .. } => *unsent,
            RpcTransportError::Lost(_) | RpcTransportError::LongResponse(_) => false,
            _ => true,
        }
    }
}

/// The requests of one link.
pub(crate) struct PendingRpcs {
    waiting: RefCell<BTreeMap<u64, Waiting>>,
    slots: Semaphore,
}

struct Waiting {
    is_sent: bool,
    sender: oneshot::Sender<Outcome>,
}

enum Outcome {
    Response(Response),
    Unsent,
    Lost,
}

impl PendingRpcs {
    pub(crate) fn new(slots: u64) -> PendingRpcs {
        PendingRpcs { waiting: RefCell::default(), slots: Semaphore::new(slots) }
    }

    pub(crate) fn sent(&self, id: u64) {
        if let Some(waiting) = self.waiting.borrow_mut().get_mut(&id) {
            waiting.is_sent = true;
        }
    }

    pub(crate) fn on_response(&self, response: Response) {
        // If the response is too late, nobody waits for it.
        self.finish(response.id, Outcome::Response(response));
    }

    pub(crate) fn fail_unsent(&self, id: u64) {
        self.finish(id, Outcome::Unsent);
    }

    /// Fails all requests that were sent.
    pub(crate) fn fail_sent(&self) {
        let sent: Vec<u64> = {
            let waiting = self.waiting.borrow();
            waiting.iter().filter(|(_, rpc)| rpc.is_sent).map(|(id, _)| *id).collect()
        };
        for id in sent {
            self.finish(id, Outcome::Lost);
        }
    }

    fn finish(&self, id: u64, outcome: Outcome) {
        let waiting = self.waiting.borrow_mut().remove(&id);
        if let Some(waiting) = waiting {
            // A caller whose time is over does not wait any more.
            let _ = waiting.sender.send(outcome);
        }
    }
}

/// A request for which a caller waits. It is withdrawn when this is dropped.
struct Pending {
    link: Rc<Link>,
    id: u64,
}

impl Pending {
    /// True if the request had not been sent, and now never will be.
    fn withdraw(&self) -> bool {
        let waiting = self.link.rpcs.waiting.borrow_mut().remove(&self.id);
        let is_unsent = waiting.is_some_and(|rpc| !rpc.is_sent);
        if is_unsent {
            self.link.outbox().withdraw(Sender::Rpc(self.id));
        }
        is_unsent
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.withdraw();
    }
}

impl Network {
    /// Sends a request to another node and waits at most `timeout` for the response.
    pub async fn send_rpc(
        &self,
        node: NodeId,
        place: Place,
        kind: u16,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RpcTransportError> {
        let send_rpc = async move |network: Network| {
            network.send_rpc_here(node, place, kind, body, timeout).await
        };
        match self.inner.relay_of_rpc(node, place) {
            Some(relay) => Box::pin(self.inner.send_rpc_on(relay, (node, timeout), send_rpc)).await,
            None => send_rpc(self.clone()).await,
        }
    }

    async fn send_rpc_here(
        &self,
        node: NodeId,
        place: Place,
        kind: u16,
        body: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, RpcTransportError> {
        let (purpose, max_bytes) = match kind {
            BULK_KINDS.. => (Purpose::Bulk, BULK_MAX_BYTES),
            _ => (Purpose::Rpc, RPC_MAX_BYTES),
        };
        if body.len() > max_bytes {
            return Err(RpcTransportError::Long(body.len(), max_bytes));
        }
        let net = &self.inner;
        let deadline = net.shard.now() + timeout;
        let link = match net.shard.timeout(timeout, net.rpc_link(node, place, purpose)).await {
            Ok(link) => link?,
            Err(rt::Elapsed) => {
                return Err(RpcTransportError::Timeout { node, timeout, unsent: true })
            }
        };
        let Ok(_slot) = net.shard.timeout_at(deadline, link.rpcs.slots.acquire(1)).await else {
            return Err(RpcTransportError::Timeout { node, timeout, unsent: true });
        };
        let id = net.next_rpc();
        let (sender, reply) = oneshot::oneshot();
        link.rpcs.waiting.borrow_mut().insert(id, Waiting { is_sent: false, sender });
        let pending = Pending { link: Rc::clone(&link), id };
        let left = deadline.saturating_since(net.shard.now());
        let timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        let request = Request { id, timeout_ms, kind, body }.encode();
        let frame = QueuedFrame::new(Kind::Request, request, Sender::Rpc(id));
        let exchange = async {
            link.outbox().push_when_space_is_free(frame).await;
            reply.await
        };
        match net.shard.timeout(left, exchange).await {
            Err(rt::Elapsed) => {
                let unsent = pending.withdraw();
                Err(RpcTransportError::Timeout { node, timeout, unsent })
            }
            Ok(Ok(Outcome::Response(response))) => match response.status {
                Status::Ok => Ok(response.body),
                Status::Refused => Err(RpcTransportError::Refused(node)),
                Status::Late => Err(RpcTransportError::Timeout { node, timeout, unsent: false }),
                Status::Long => Err(RpcTransportError::LongResponse(node)),
            },
            Ok(Ok(Outcome::Unsent)) => Err(RpcTransportError::Unreachable(node)),
            // The sender is dropped only together with the link, when the peer is removed.
            Ok(Ok(Outcome::Lost) | Err(oneshot::Canceled)) => Err(RpcTransportError::Lost(node)),
        }
    }
}

impl Inner {
    /// The link for requests to a shard or group, as soon as the peer's number of shards is known.
    async fn rpc_link(
        self: &Rc<Inner>,
        node: NodeId,
        place: Place,
        purpose: Purpose,
    ) -> Result<Rc<Link>, RpcTransportError> {
        let peer = self.peer(node).ok_or(RpcTransportError::NoPeer(node))?;
        loop {
            let changed = peer.changed.notified();
            if peer.is_gone() {
                return Err(RpcTransportError::Unreachable(node));
            }
            if let Some(reached) = peer.reached_now() {
                let shard = match place {
                    Place::Shard(shard) => shard,
                    Place::Group(group) => shard_of(group, reached.shards),
                };
                return Ok(peer.link(self, purpose, shard));
            }
            changed.await;
        }
    }
}
