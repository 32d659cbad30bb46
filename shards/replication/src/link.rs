//! A link to one shard of a peer: a connection that is opened when there is something to send, and
//! opened again after it was closed.
//!
//! There is one link per purpose and pair of shards. Messages that are queued when a connection
//! fails are lost, and their senders are informed: Raft sends them again, a caller gets an error.
//! An append whose payload must be read back from the log delays later appends of its own group
//! only.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use bytes::Bytes;
use raft::driver::{Outgoing, OutgoingPayload};
use wal::{GroupId, ReplicaId};

use crate::config::Limits;
use crate::connection::{Connection, Sink};
use crate::dial::{Backoff, ConnectError, Destination};
use crate::frame::{FrameError, Kind, Response};
use crate::hello::Purpose;
use crate::network::Inner;
use crate::outbox::{Outbox, Sender};
use crate::peers::PeerView;
use crate::raft_frame::{self, RaftMessage};
use crate::rpc::PendingRpcs;
use crate::stats::{add, Loss};
use crate::wire::Wire;

/// The position of the payload's length in the descriptor of an entry (raft/FORMAT.md).
const LENGTH_AT: std::ops::Range<usize> = 24..28;
/// Concurrent reads of one append's payloads. Each entry takes a read, while a single write stores many of them, so
/// with one read at a time a follower would hardly gain on small batches.
const READS_PER_APPEND: usize = 16;

pub(crate) struct Link {
    purpose: Purpose,
    target: u16,
    outbox: Outbox,
    pub(crate) rpcs: PendingRpcs,
    /// Appends of groups whose oldest append waits for its payload. A group has an entry here as
    /// long as a task reads its payloads, so that appends stay in order.
    held: RefCell<BTreeMap<GroupId, VecDeque<HeldAppend>>>,
    /// Incremented when all queued messages are lost. Payloads that were being read belong to an
    /// older epoch and are discarded.
    epoch: Cell<u64>,
}

struct HeldAppend {
    outgoing: Outgoing,
    /// The space that is reserved for it in the outbox.
    bytes: usize,
}

impl Link {
    pub(crate) fn new(purpose: Purpose, target: u16, limits: &Limits) -> Link {
        let slots = match purpose {
            Purpose::Bulk => limits.bulk_rpcs_max,
            _ => limits.rpcs_max,
        };
        Link {
            purpose,
            target,
            outbox: Outbox::new(limits.queue_max_bytes),
            rpcs: PendingRpcs::new(slots),
            held: RefCell::default(),
            epoch: Cell::new(0),
        }
    }

    pub(crate) fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Keeps the connection open until the peer is removed.
    pub(crate) async fn run(self: Rc<Link>, net: Rc<Inner>, peer: Rc<PeerView>) {
        let mut pause = Backoff::new(&net.config.limits);
        loop {
            self.outbox.filled().await;
            if self.outbox.is_empty() {
                continue;
            }
            match self.connect(&net, &peer).await {
                Ok(wire) => {
                    let since = net.shard.now();
                    let connection = Connection {
                        shard: &net.shard,
                        limits: &net.config.limits,
                        stats: &net.stats,
                        purpose: self.purpose,
                        is_ours: true,
                        wire: &wire,
                        outbox: &self.outbox,
                    };
                    let open = net.stats.open();
                    let responses = ResponseSink { net: &net, link: &self, peer: &peer };
                    let ended = connection.run(&responses).await;
                    drop(open);
                    tracing::debug!(peer = %peer.node(), purpose = self.purpose.name(), "{ended}");
                    pause.worked_for(net.shard.now() - since);
                }
                Err(error) => {
                    add(&net.stats.failed, 1);
                    tracing::debug!(peer = %peer.node(), purpose = self.purpose.name(), "{error}");
                }
            }
            self.lose_all(&net);
            net.shard.sleep(pause.next(net.shard.random())).await;
        }
    }

    /// Connects to the address that the heartbeat connection has verified.
    async fn connect(&self, net: &Inner, peer: &PeerView) -> Result<Wire, ConnectError> {
        let reached = peer.reached().await;
        let destination = Destination {
            purpose: self.purpose,
            target: (self.target, reached.shards),
            node: Some(peer.identity()),
            tests_tls: false,
        };
        let (wire, _) = net.dial_one(reached.at, destination).await?;
        add(&net.stats.connected, 1);
        Ok(wire)
    }

    /// Drops all messages that are queued or in flight, and informs their senders.
    pub(crate) fn lose_all(&self, net: &Inner) {
        self.epoch.set(self.epoch.get() + 1);
        let held = std::mem::take(&mut *self.held.borrow_mut());
        for held in held.into_values().flatten() {
            self.outbox.release(held.bytes);
            net.lost_append(&held.outgoing, Loss::Disconnected);
        }
        for sender in self.outbox.clear() {
            match sender {
                Sender::Nobody => net.stats.dropped(Loss::Disconnected),
                Sender::Replica(group, replica) => {
                    net.stats.dropped(Loss::Disconnected);
                    net.report_unreachable(group, replica);
                }
                Sender::Rpc(id) => self.rpcs.fail_unsent(id),
            }
        }
        self.rpcs.fail_sent();
    }

    /// Queues an append behind all earlier ones of its group; drops it if there is no space.
    pub(crate) fn append(self: &Rc<Link>, net: &Rc<Inner>, outgoing: Outgoing) {
        let group = outgoing.from.group;
        let bytes = size_bytes(&outgoing);
        if !self.outbox.admit(bytes) {
            return net.lost_append(&outgoing, Loss::QueueFull);
        }
        let held = HeldAppend { outgoing, bytes };
        if let Some(waiting) = self.held.borrow_mut().get_mut(&group) {
            return waiting.push_back(held);
        }
        if held.is_complete() {
            return self.join(held);
        }
        self.held.borrow_mut().insert(group, VecDeque::from([held]));
        let reading = Rc::clone(self).read_back(Rc::clone(net), group, self.epoch.get());
        net.shard.spawn(reading).detach();
    }

    /// Queues an append, unless it would overtake an earlier one of its group or there is no space.
    pub(crate) fn append_at_once(&self, append: RaftMessage<'_>) -> bool {
        let bytes = raft_frame::size_bytes(append.message, append.payload_bytes());
        let is_queued = !self.held.borrow().contains_key(&append.group) && self.outbox.admit(bytes);
        if is_queued {
            self.queue(append, bytes);
        }
        is_queued
    }

    fn join(&self, HeldAppend { outgoing, bytes }: HeldAppend) {
        let payloads = &Vec::from_iter(outgoing.payloads.iter().flat_map(slices));
        self.queue(
            RaftMessage { group: outgoing.from.group, message: &outgoing.message, payloads },
            bytes,
        );
    }

    fn queue(&self, append: RaftMessage<'_>, bytes: usize) {
        let sender = Sender::Replica(append.group, ReplicaId(append.message.to));
        self.outbox.join_raft(append, bytes, sender);
    }

    /// Reads the payloads that the appends of a group need, one after the other, until no append
    /// waits.
    async fn read_back(self: Rc<Link>, net: Rc<Inner>, group: GroupId, epoch: u64) {
        loop {
            let next = {
                let mut held = self.held.borrow_mut();
                let Some(waiting) = held.get_mut(&group).filter(|_| self.epoch.get() == epoch)
                else {
                    return;
                };
                match waiting.pop_front() {
                    Some(next) => next,
                    None => {
                        held.remove(&group);
                        return;
                    }
                }
            };
            if next.is_complete() {
                self.join(next);
                continue;
            }
            let HeldAppend { mut outgoing, bytes } = next;
            let is_read = net.read_payloads(&mut outgoing).await;
            if self.epoch.get() != epoch {
                self.outbox.release(bytes);
                return net.lost_append(&outgoing, Loss::Disconnected);
            }
            if is_read {
                self.join(HeldAppend { outgoing, bytes });
            } else {
                self.outbox.release(bytes);
                net.lost_append(&outgoing, Loss::NoPayload);
            }
        }
    }
}

impl HeldAppend {
    fn is_complete(&self) -> bool {
        let is_here = |payload: &OutgoingPayload| matches!(payload, OutgoingPayload::Memory(_));
        self.outgoing.payloads.iter().all(is_here)
    }
}

fn slices(payload: &OutgoingPayload) -> &[Bytes] {
    match payload {
        OutgoingPayload::Memory(slices) => slices,
        _ => unreachable!("payloads that were not in memory have been read back"),
    }
}

/// The approximate memory of a message with all its payloads.
fn size_bytes(outgoing: &Outgoing) -> usize {
    let payloads = outgoing.message.entries.iter().zip(&outgoing.payloads);
    let payload_bytes = payloads.map(|(entry, payload)| match payload {
        OutgoingPayload::Memory(slices) => slices.iter().map(Bytes::len).sum(),
        _ => {
            let length = entry.data.get(LENGTH_AT).and_then(|length| length.try_into().ok());
            length.map_or(0, u32::from_le_bytes) as usize
        }
    });
    raft_frame::size_bytes(&outgoing.message, payload_bytes.sum())
}

impl Inner {
    /// Reads the payloads that are not in memory; false if one of them cannot be read.
    async fn read_payloads(&self, outgoing: &mut Outgoing) -> bool {
        let Some(member) = self.member() else { return false };
        let owner = outgoing.from;
        let _turn = self.reads.acquire(1).await;
        let read = async |payload: &mut OutgoingPayload| {
            let OutgoingPayload::Wal(index, term) = *payload else { return true };
            let bytes = member.raft.read_payload(owner, index, term).await;
            bytes.map(|bytes| *payload = OutgoingPayload::Memory(vec![bytes])).is_some()
        };
        for payloads in outgoing.payloads.chunks_mut(READS_PER_APPEND) {
            if rt::join_all(payloads.iter_mut().map(&read)).await.contains(&false) {
                return false;
            }
        }
        true
    }

    pub(crate) fn lost_append(&self, outgoing: &Outgoing, why: Loss) {
        self.stats.dropped(why);
        self.report_unreachable(outgoing.from.group, ReplicaId(outgoing.message.to));
    }
}

/// Receives what comes back on a connection that this node has opened.
struct ResponseSink<'a> {
    net: &'a Rc<Inner>,
    link: &'a Link,
    peer: &'a PeerView,
}

impl Sink for ResponseSink<'_> {
    fn take(&self, kind: Kind, body: Bytes) -> Result<(), FrameError> {
        match kind {
            Kind::Raft => self.net.receive_raft(self.peer.node(), body),
            Kind::Response => {
                self.link.rpcs.on_response(Response::decode(body)?);
                Ok(())
            }
            _ => Err(FrameError::Misplaced(kind)),
        }
    }

    fn written(&self, sender: Sender) {
        if let Sender::Rpc(id) = sender {
            self.link.rpcs.sent(id);
        }
    }
}
