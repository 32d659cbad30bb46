//! Connections that other nodes have opened to this shard.
//!
//! A node has one connection per purpose and shard of its own. A new one replaces the old one,
//! which may be dead without this node having noticed. Messages that arrive go to the groups, to
//! the broker, or to the shard for which they are meant. Responses to appends are sent on the
//! connection that brought the appends, where no append of this node can delay them.
//!
//! A process opens all its connections with TLS, or all without. So where a node has one with TLS,
//! a plaintext connection in its name is stale or forged, and this shard keeps none.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use raft::eraftpb::Message;
use raft::transport;
use rt::{Notify, ShardId, Task};
use wal::{shard_of, GroupId, NodeId, ReplicaId};

use crate::admission::check_hello;
use crate::config::{BULK_MAX_BYTES, FORMATION_MAX_BYTES, RPC_MAX_BYTES};
use crate::connection::{Connection, Sink};
use crate::frame::{
    first_raft_bytes, FrameError, Kind, OneWayMessage, Request, Response, Status, Verified,
};
use crate::hello::{Hello, Purpose};
use crate::ids::Identity;
use crate::incarnations::Process;
use crate::liveness::Liveness;
use crate::network::Inner;
use crate::outbox::{Outbox, QueuedFrame, Sender};
use crate::peers::PeerView;
use crate::raft_frame::{self, RaftMessage};
use crate::refusal::Refusal;
use crate::shard_messages::ShardMessage;
use crate::stats::{add, Loss};
use crate::wire::Wire;

/// The maximum number of connections from nodes that do not belong to a cluster yet.
const INITIAL_MEMBERS_MAX: usize = 64;
/// Shorter payloads are verified faster by reading them than by the checksum of their frame.
const SUMMED_MIN_BYTES: usize = 2048;

/// What identifies a connection: purpose, node, and the node's shard. Formation requests have a
/// number in place of the shard, since their node ids are not verified.
type Key = (Purpose, NodeId, u64);

fn is_from((purpose, from, _): &Key, node: NodeId) -> bool {
    *from == node && *purpose != Purpose::Formation
}

#[derive(Default)]
pub(crate) struct InboundConnections {
    all: RefCell<BTreeMap<Key, InboundConnection>>,
    next: Cell<u64>,
}

struct InboundConnection {
    number: u64,
    /// The number of shards of the node.
    shards: u16,
    outbox: Rc<Outbox>,
    address: IpAddr,
    has_tls: bool,
    task: Task<()>,
}

impl InboundConnections {
    /// Closes all connections that a node has opened.
    pub(crate) fn close_from(&self, node: NodeId) {
        let mut all = self.all.borrow_mut();
        let (theirs, others): (BTreeMap<Key, InboundConnection>, _) =
            std::mem::take(&mut *all).into_iter().partition(|(key, _)| is_from(key, node));
        *all = others;
        drop(all);
        drop(theirs);
    }

    /// Whether the connections that a node has opened have TLS; none if there are none.
    fn have_tls(&self, node: NodeId) -> Option<bool> {
        let all = self.all.borrow();
        all.iter().find(|(key, _)| is_from(key, node)).map(|(_, connection)| connection.has_tls)
    }

    pub(crate) fn close_all(&self) {
        let all = std::mem::take(&mut *self.all.borrow_mut());
        drop(all);
    }

    /// The connection on which a node sends its appends of this group.
    fn of_group(&self, node: NodeId, group: GroupId) -> Option<Rc<Outbox>> {
        let all = self.all.borrow();
        let first = (Purpose::Raft, node, 0);
        let (_, any) = all.range(first..=(Purpose::Raft, node, u64::MAX)).next()?;
        let source = shard_of(group, any.shards);
        all.get(&(Purpose::Raft, node, u64::from(source.0)))
            .map(|connection| Rc::clone(&connection.outbox))
    }

    fn number(&self) -> u64 {
        self.next.set(self.next.get() + 1);
        self.next.get()
    }

    fn has_space(&self, purpose: Purpose, connections_max: usize) -> bool {
        let all = self.all.borrow();
        let initial_members = all.range((Purpose::Formation, NodeId(0), 0)..);
        let initial_members =
            initial_members.take_while(|((purpose, ..), _)| *purpose == Purpose::Formation);
        all.len() < connections_max
            && (purpose != Purpose::Formation || initial_members.count() < INITIAL_MEMBERS_MAX)
    }

    fn leave(&self, key: Key, number: u64) {
        let mut all = self.all.borrow_mut();
        if all.get(&key).is_some_and(|connection| connection.number == number) {
            let connection = all.remove(&key);
            drop(all);
            // The current task is the one that serves it.
            connection.into_iter().for_each(|connection| connection.task.detach());
        }
    }
}

impl Inner {
    /// Accepts or refuses a connection for this shard, and serves it.
    pub(crate) fn receive_connection(self: &Rc<Inner>, wire: Wire, hello: Hello) {
        let (node, has_tls) = (hello.identity.node, wire.has_tls());
        let had_tls = self.inbound.have_tls(node).filter(|_| hello.purpose != Purpose::Formation);
        if had_tls == Some(true) && !has_tls {
            return self.refuse_plaintext(node, &wire);
        }
        let peer = self.peer(node);
        let may_succeed = hello.purpose == Purpose::Formation && self.hears_successors.get();
        let known = peer.as_ref().map(|peer| peer.peer()).filter(|_| !may_succeed);
        let (own, is_serving) = (self.identity(), self.member().is_some());
        let verdict = check_hello(&hello, &own, known.as_ref(), is_serving, self.demanded.get());
        let verdict = verdict.map_err(|refusal| self.unless_copy(refusal, hello.incarnation));
        let verdict = verdict.and_then(|version| {
            self.check_other(&hello.identity, hello.incarnation).map(|()| version)
        });
        let has_space = self.inbound.has_space(hello.purpose, self.config.limits.connections_max);
        let version = match verdict {
            Ok(version) if has_space => version,
            Ok(_) => return self.refuse(wire, &hello, Refusal::Busy),
            Err(refusal) => return self.refuse(wire, &hello, refusal),
        };
        if had_tls == Some(false) && has_tls {
            self.inbound.close_from(node);
        }
        let number = self.inbound.number();
        let source = match hello.purpose {
            Purpose::Formation => number,
            _ => u64::from(hello.source),
        };
        let key = (hello.purpose, node, source);
        let outbox = Rc::new(Outbox::new(self.config.limits.queue_max_bytes));
        let (shards, address) = (hello.shards, wire.peer_addr().ip());
        let serving =
            Rc::clone(self).serve(wire, hello, version, Rc::clone(&outbox), (key, number));
        let task = self.shard.spawn(serving);
        let connection = InboundConnection { number, shards, outbox, address, has_tls, task };
        let previous = self.inbound.all.borrow_mut().insert(key, connection);
        let is_replaced = previous.is_some() || had_tls == Some(!has_tls);
        if let Some(previous) = previous.filter(|previous| previous.address != address) {
            // This is logged once when a node moves to another address, and repeatedly if two nodes
            // run.
            let was = previous.address;
            self.warn_rarely("moved", || {
                format!(
                    "node {node} connects from {address} and was connected from {was}: if both are \
                     running, the data directory of one is a copy of the other's; stop one of them"
                )
            });
        }
        if let Some(peer) = peer.filter(|_| key.0 == Purpose::Heartbeat) {
            if is_replaced {
                // The node may have restarted before this one has noticed that it was gone.
                self.update_liveness(&peer, Liveness::closed);
            }
            self.called_from(&peer, address.to_canonical());
        }
    }

    fn refuse_plaintext(&self, node: NodeId, wire: &Wire) {
        self.stats.refused(Refusal::SameId);
        self.warn_rarely("plaintext", || {
            format!(
                "refused a plaintext connection from {} in the name of node {node}, which is \
                 connected with TLS",
                wire.peer_addr()
            )
        });
    }

    async fn serve(
        self: Rc<Inner>,
        wire: Wire,
        hello: Hello,
        version: u16,
        outbox: Rc<Outbox>,
        (key, number): (Key, u64),
    ) {
        let _open = self.stats.open();
        add(&self.stats.accepted, 1);
        let limits = &self.config.limits;
        let mut response = vec![self.respond(Ok(version))];
        if wire.write_all(&self.shard, &mut response, limits.handshake).await.is_ok() {
            let purpose = hello.purpose;
            let peer = self.peer(hello.identity.node);
            let connection = Connection {
                shard: &self.shard,
                limits,
                stats: &self.stats,
                purpose,
                is_ours: false,
                wire: &wire,
                outbox: &outbox,
            };
            let sink = InboundSink {
                net: &self,
                purpose,
                has_tls: wire.has_tls(),
                version,
                process: Process::new(&hello.identity, hello.incarnation),
                from: Rc::new(hello.identity),
                peer: peer.as_deref(),
                outbox: &outbox,
                running: Rc::default(),
                ended: Notify::new(),
            };
            let ended = connection.run(&sink).await;
            tracing::debug!(peer = %key.1, purpose = purpose.name(), "{ended}");
            if let Some(peer) = peer.as_ref().filter(|_| purpose == Purpose::Heartbeat) {
                self.update_liveness(peer, Liveness::closed);
            }
        }
        self.inbound.leave(key, number);
    }

    /// Handles Raft messages of a peer for groups of this shard. An error closes the connection.
    pub(crate) fn receive_raft(&self, from: NodeId, mut body: Bytes) -> Result<(), FrameError> {
        while !body.is_empty() {
            self.step(from, &mut body, None)?;
        }
        Ok(())
    }

    /// Removes the first of these messages, and passes it to its group. `frame` ends with them.
    pub(crate) fn step(
        &self,
        from: NodeId,
        messages: &mut Bytes,
        frame: Option<&Verified>,
    ) -> Result<(), FrameError> {
        let Ok(incoming) = transport::decode_first(messages) else {
            self.stats.dropped(Loss::Malformed);
            return Err(FrameError::Body(Kind::Raft));
        };
        let Some(member) = self.member() else { return Ok(()) };
        let sender = ReplicaId(incoming.message.from);
        match member.handlers.node_of(incoming.group, sender) {
            Some(node) if node != from => {
                // A replica never moves, so the message claims to come from another node's replica.
                self.stats.dropped(Loss::Malformed);
                return Err(FrameError::Body(Kind::Raft));
            }
            Some(_) => {}
            None => member.handlers.heard_of(from, incoming.group, sender),
        }
        let payload_bytes = incoming.payloads.iter().map(Bytes::len).sum();
        let is_summed = |it: &&Verified| {
            messages.is_empty() && payload_bytes >= SUMMED_MIN_BYTES.max(it.0.len() * 3 / 4)
        };
        let payloads_crc = frame.filter(is_summed).map(|frame| frame.tail_crc(payload_bytes));
        member.raft.receive(incoming, payloads_crc);
        Ok(())
    }

    /// Sends the response to an append on the connection that brought the append.
    pub(crate) fn send_response(&self, node: NodeId, group: GroupId, message: &Message) {
        let Some(outbox) = self.inbound.of_group(node, group) else {
            let response =
                ShardMessage::Response { node, group, message: Box::new(message.clone()) };
            let relay = self.relay_of_appends(node, group);
            if !relay.is_some_and(|relay| self.shard_queues.send(relay, response)) {
                self.stats.dropped(Loss::Disconnected);
            }
            return;
        };
        let bytes = raft_frame::size_bytes(message, 0);
        match outbox.admit(bytes) {
            true => outbox.join_raft(
                RaftMessage { group, message, payloads: &[] },
                bytes,
                Sender::Nobody,
            ),
            false => self.stats.dropped(Loss::QueueFull),
        }
    }
}

/// Handles what arrives on a connection.
struct InboundSink<'a> {
    net: &'a Rc<Inner>,
    purpose: Purpose,
    has_tls: bool,
    version: u16,
    from: Rc<Identity>,
    process: Process,
    peer: Option<&'a PeerView>,
    outbox: &'a Rc<Outbox>,
    /// Requests that are being handled.
    running: Rc<Cell<u64>>,
    /// Notified when this is dropped.
    ended: Notify,
}

impl Sink for InboundSink<'_> {
    fn take(&self, kind: Kind, body: Bytes) -> Result<(), FrameError> {
        let from = self.from.node;
        match kind {
            Kind::Notice => {
                let one_way = OneWayMessage::decode(body)?;
                self.net
                    .shard_queues
                    .to_all(|| ShardMessage::OneWayReceived { from, one_way: one_way.clone() });
                Ok(())
            }
            Kind::Request => self.request(Request::decode(body)?),
            _ => Err(FrameError::Misplaced(kind)),
        }
    }

    fn take_raft(&self, body: Bytes, frame: &Verified) -> Result<(), FrameError> {
        self.distribute(body, frame)
    }

    fn heard(&self) {
        if let Some(peer) = self.peer.filter(|_| self.purpose == Purpose::Heartbeat) {
            self.net.heard(peer, self.process);
        }
    }
}

impl Drop for InboundSink<'_> {
    fn drop(&mut self) {
        self.ended.notify_all();
    }
}

impl InboundSink<'_> {
    /// Passes Raft messages to the shards that have their groups.
    fn distribute(&self, mut body: Bytes, frame: &Verified) -> Result<(), FrameError> {
        let (here, shards) = (self.net.shard.id(), self.net.shard.count());
        let from = self.from.node;
        let mut elsewhere: BTreeMap<ShardId, Vec<Bytes>> = BTreeMap::new();
        while !body.is_empty() {
            let route = transport::route(&body).map_err(|_| FrameError::Body(Kind::Raft))?;
            let shard = shard_of(route.group, shards);
            if shard == here {
                self.net.step(from, &mut body, Some(frame))?;
            } else {
                elsewhere.entry(shard).or_default().push(body.split_to(first_raft_bytes(&body)?));
            }
        }
        for (shard, messages) in elsewhere {
            if !self.net.shard_queues.send(shard, ShardMessage::Raft { from, messages }) {
                self.net.stats.dropped(Loss::QueueFull);
            }
        }
        Ok(())
    }

    /// Starts a task in which the broker responds to a request.
    fn request(&self, request: Request) -> Result<(), FrameError> {
        let limits = &self.net.config.limits;
        let (rpcs_max, response_max_bytes) = match self.purpose {
            Purpose::Bulk => (limits.bulk_rpcs_max, BULK_MAX_BYTES),
            Purpose::Formation => (1, FORMATION_MAX_BYTES),
            _ => (limits.rpcs_max, RPC_MAX_BYTES),
        };
        // The peer respects the limit, but it may give up an RPC before this node does.
        if self.running.get() >= 2 * rpcs_max {
            return Err(FrameError::TooManyRequests);
        }
        let Request { id, timeout_ms, kind, body } = request;
        let (formation, from) = (&self.net.formation, &self.from);
        let responding = match (self.purpose, self.net.member()) {
            (Purpose::Formation, _) => {
                let handshake =
                    crate::Handshake { has_tls: self.has_tls, format_level_max: self.version - 1 };
                formation.respond(from, handshake, body)
            }
            (_, Some(member)) if self.has_tls => {
                member.handlers.handle_rpc_over_tls(from.node, kind, body)
            }
            (_, Some(member)) => member.handlers.handle_rpc(from.node, kind, body),
            (_, None) => Box::pin(std::future::ready(None)),
        };
        let timeout = Duration::from_millis(timeout_ms.into());
        let (shard, outbox) = (self.net.shard.clone(), Rc::clone(self.outbox));
        let running = Running::new(&self.running);
        let reply = async move {
            let (status, body) = match shard.timeout(timeout, responding).await {
                Ok(Some(body)) if body.len() <= response_max_bytes => (Status::Ok, body),
                Ok(Some(_)) => (Status::Long, Bytes::new()),
                Ok(None) => (Status::Refused, Bytes::new()),
                Err(rt::Elapsed) => (Status::Late, Bytes::new()),
            };
            let response = Response { id, status, body }.encode();
            outbox
                .push_when_space_is_free(QueuedFrame::new(Kind::Response, response, Sender::Nobody))
                .await;
            drop(running);
        };
        self.spawn(reply);
        Ok(())
    }

    /// Runs a task until the connection ends.
    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let ended = self.ended.notified();
        let bounded = async move {
            rt::either(task, ended).await;
        };
        self.net.shard.spawn(bounded).detach();
    }
}

/// Counts a request until it is dropped.
struct Running(Rc<Cell<u64>>);

impl Running {
    fn new(count: &Rc<Cell<u64>>) -> Running {
        count.set(count.get() + 1);
        Running(Rc::clone(count))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}
