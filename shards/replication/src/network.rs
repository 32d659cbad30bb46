//! [`Network`]: the connections between this node and others, as one shard has them.
//!
//! Owns the state that the modules of this crate share, the task that receives messages from other
//! shards, and the order of start and stop. The network and its handlers refer to each other; that
//! cycle is broken whenever the shard ends, by a stop, a crash or a panic.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use rt::{Instant, ListenOptions, Notify, Port, Semaphore, Shard, ShardId, Task};
use wal::{GroupId, NodeId, ReplicaId};

use crate::config::{Config, ONE_WAY_MAX_BYTES};
use crate::conflicts::Conflicts;
use crate::frame::{Kind, OneWayMessage};
use crate::handlers::{Formation, Handlers, PeerChange, RaftGroups};
use crate::handshakes::Handshakes;
use crate::hello::{is_name, VERSION_MAX, VERSION_MIN};
use crate::ids::{ClusterId, Identity};
use crate::inbound::InboundConnections;
use crate::incarnations::Incarnations;
use crate::peers::{HeardTimes, Peer, PeerView, Reached};
use crate::round_trips::{RoundTrip, RoundTrips};
use crate::shard_messages::{ShardMessage, ShardQueues};
use crate::stats::{Snapshot, Stats};
use crate::wire::Wire;

/// The [cost](ShardMessage::cost) of the messages from other shards after which other tasks run.
const COST_PER_TURN: usize = 1024;

/// The connections between this node and others, as one shard has them. Cheap to clone.
#[derive(Clone)]
pub struct Network {
    pub(crate) inner: Rc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) shard: Shard,
    pub(crate) config: Config,
    pub(crate) stats: Stats,
    pub(crate) formation: Rc<dyn Formation>,
    cluster: Cell<Option<ClusterId>>,
    /// See [`Network::expect_cluster`].
    pub(crate) expected: Cell<Option<ClusterId>>,
    /// The lowest protocol version that this node accepts.
    pub(crate) demanded: Cell<u16>,
    /// See [`Network::hear_successors`].
    pub(crate) hears_successors: Cell<bool>,
    member: RefCell<Option<Member>>,
    served: Notify,
    pub(crate) peers: RefCell<std::collections::BTreeMap<NodeId, Rc<PeerView>>>,
    pub(crate) heard_times: HeardTimes,
    pub(crate) incarnations: Incarnations,
    pub(crate) conflicts: Conflicts,
    pub(crate) round_trips: RoundTrips,
    pub(crate) inbound: InboundConnections,
    pub(crate) handshakes: Handshakes,
    pub(crate) shard_queues: Rc<ShardQueues>,
    /// Limits how many payloads are read back at the same time.
    pub(crate) reads: Semaphore,
    unreachable: RefCell<BTreeSet<(GroupId, ReplicaId)>>,
    lost: Notify,
    next_rpc: Cell<u64>,
    tasks: RefCell<Vec<Task<()>>>,
}

/// The groups and the broker of this shard, once the node belongs to a cluster.
#[derive(Clone)]
pub(crate) struct Member {
    pub(crate) raft: Rc<dyn RaftGroups>,
    pub(crate) handlers: Rc<dyn Handlers>,
}

impl Network {
    /// Listens on the Raft port. Until [`Network::serve`] is called, only formation requests are
    /// responded. Must be called once, on every shard of the node.
    ///
    /// # Panics
    /// If the shard has a network already, or the cluster's name is not valid ([`is_name`]).
    pub fn start(
        shard: &Shard,
        config: Config,
        formation: Rc<dyn Formation>,
    ) -> io::Result<Network> {
        assert!(is_name(&config.identity.cluster_name), "the configuration checks the name");
        let options = ListenOptions { reuse_port: true, ..ListenOptions::new(config.bind) };
        let listener = shard.listen_on_all(options, &config.more_addrs)?;
        let (shard_queues, port) = ShardQueues::join(shard);
        let inner = Rc::new(Inner {
            shard: shard.clone(),
            stats: Stats::default(),
            formation,
            cluster: Cell::new(config.identity.cluster),
            expected: Cell::new(None),
            demanded: Cell::new(VERSION_MIN),
            hears_successors: Cell::new(false),
            member: RefCell::default(),
            served: Notify::new(),
            peers: RefCell::default(),
            heard_times: shard.common(HeardTimes::default),
            incarnations: shard.common(|| Incarnations::new(shard)),
            conflicts: shard.common(Conflicts::default),
            round_trips: shard.common(RoundTrips::default),
            inbound: InboundConnections::default(),
            handshakes: Handshakes::default(),
            shard_queues: Rc::new(shard_queues),
            reads: Semaphore::new(config.limits.payload_reads_max),
            unreachable: RefCell::default(),
            lost: Notify::new(),
            next_rpc: Cell::new(0),
            tasks: RefCell::default(),
            config,
        });
        let mut tasks = vec![
            shard.spawn(receive(Ending(Rc::clone(&inner)), port)),
            shard.spawn(Rc::clone(&inner).accept(listener)),
            shard.spawn(Rc::clone(&inner).report_losses()),
        ];
        let pump = |id| shard.spawn(ShardQueues::pump(Rc::clone(&inner.shard_queues), ShardId(id)));
        tasks.extend((0..shard.count()).map(pump));
        inner.tasks.replace(tasks);
        Ok(Network { inner })
    }

    /// Joins the cluster with this shard's groups: connects to peers and accepts their connections.
    /// Must be called on every shard as soon as its groups are open. The caller also has to call
    /// [`raft::Groups::set_outbound`].
    ///
    /// # Panics
    /// If the node belongs to another cluster.
    pub fn serve(&self, cluster: ClusterId, raft: Rc<dyn RaftGroups>, handlers: Rc<dyn Handlers>) {
        let before = self.inner.cluster.replace(Some(cluster));
        assert!(before.is_none_or(|before| before == cluster), "a node never changes its cluster");
        self.inner.member.replace(Some(Member { raft, handlers }));
        self.inner.served.notify_all();
    }

    /// From now on this shard refuses nodes that do not support this format level.
    ///
    /// # Panics
    /// If this build does not support it.
    pub fn demand_level(&self, level: u16) {
        assert!(level < VERSION_MAX, "each format level has a protocol version");
        self.inner.demanded.set(self.inner.demanded.get().max(level + 1));
    }

    /// From now on this shard refuses the members of any other cluster, although this node belongs to none yet.
    pub fn expect_cluster(&self, cluster: ClusterId) {
        self.inner.expected.set(Some(cluster));
    }

    /// From now on a node with a peer's id and another data directory may send requests: it may replace that peer.
    pub fn hear_successors(&self) {
        self.inner.hears_successors.set(true);
    }

    /// Replaces the list of peers: at once on this shard, a moment later on the others. Must always
    /// be called on the same shard, or an older list could replace a newer one. The list may
    /// contain this node.
    pub fn set_peers(&self, peers: Vec<Peer>) {
        self.inner.apply_peers(&peers);
        let peers = Arc::new(peers);
        let own = self.inner.shard.id();
        for other in (0..self.inner.shard.count()).map(ShardId).filter(|other| *other != own) {
            self.inner.shard_queues.send(other, ShardMessage::Peers(Arc::clone(&peers)));
        }
    }

    /// The other nodes that this shard knows, by id.
    pub fn peers(&self) -> Vec<NodeId> {
        self.inner.peers.borrow().keys().copied().collect()
    }

    /// Sends a one-way message to every shard of a peer. They use the heartbeat connection, stay in
    /// order, and may be lost.
    ///
    /// # Panics
    /// If the body is longer than [`ONE_WAY_MAX_BYTES`].
    pub fn send_one_way(&self, node: NodeId, kind: u16, body: Bytes) {
        assert!(body.len() <= ONE_WAY_MAX_BYTES, "a notice of {} bytes", body.len());
        self.inner.send_one_way(node, OneWayMessage { kind, body });
    }

    /// When something last arrived from a peer, on any shard of this node.
    pub fn last_heard(&self, node: NodeId) -> Option<Instant> {
        self.inner.peer(node)?.last_heard()
    }

    /// The round trips to the peers that are up, by id, as far as they have been connected for a second.
    pub fn round_trips(&self) -> Vec<(NodeId, RoundTrip)> {
        let up = self.peers().into_iter().filter(|node| self.is_up(*node));
        up.filter_map(|node| Some((node, self.inner.round_trips.of(node)?))).collect()
    }

    /// The address at which a peer has responded, unless it is down.
    pub fn address_of(&self, node: NodeId) -> Option<std::net::IpAddr> {
        Some(self.inner.peer(node)?.reached_now()?.at.ip().to_canonical())
    }

    /// Whether a peer is up, as far as this shard knows.
    pub fn is_up(&self, node: NodeId) -> bool {
        let change = self.inner.peer(node).and_then(|peer| peer.last_change());
        matches!(change, Some(PeerChange::Up | PeerChange::Closed))
    }

    /// Whether it is certain that a peer's process does not run: nothing listens on its Raft port.
    pub fn is_stopped(&self, node: NodeId) -> bool {
        let change = self.inner.peer(node).and_then(|peer| peer.last_change());
        change == Some(PeerChange::Refused)
    }

    pub fn stats(&self) -> Snapshot {
        self.inner.stats.snapshot()
    }

    /// Closes the port and all connections of this shard; peers notice it at once.
    pub fn stop(&self) {
        self.inner.end();
    }
}

impl Inner {
    pub(crate) fn identity(&self) -> Identity {
        Identity { cluster: self.cluster.get(), ..self.config.identity.clone() }
    }

    pub(crate) fn member(&self) -> Option<Member> {
        self.member.borrow().clone()
    }

    /// Waits until [`Network::serve`] is called.
    pub(crate) async fn serving(&self) {
        loop {
            let served = self.served.notified();
            if self.member.borrow().is_some() {
                return;
            }
            served.await;
        }
    }

    pub(crate) fn next_rpc(&self) -> u64 {
        self.next_rpc.set(self.next_rpc.get() + 1);
        self.next_rpc.get()
    }

    /// Informs the groups that messages to a replica were lost. A task does so later, because the
    /// groups may be the caller.
    pub(crate) fn report_unreachable(&self, group: GroupId, replica: ReplicaId) {
        self.unreachable.borrow_mut().insert((group, replica));
        self.lost.notify_one();
    }

    async fn report_losses(self: Rc<Inner>) {
        loop {
            self.lost.notified().await;
            let lost = std::mem::take(&mut *self.unreachable.borrow_mut());
            let Some(member) = self.member() else { continue };
            for (group, replica) in lost {
                member.raft.report_unreachable(group, replica);
            }
        }
    }

    /// A message from another shard of this node, or from this one.
    fn take_shard_message(self: &Rc<Inner>, message: ShardMessage) {
        match message {
            ShardMessage::Rpc(start) => start(self),
            ShardMessage::Response { node, group, message } => {
                self.send_response(node, group, &message)
            }
            ShardMessage::Connection(connection) => {
                let (parked, hello) = *connection;
                self.receive_connection(Wire::unpark(&self.shard, parked), hello);
            }
            ShardMessage::Beats { node, messages } => self.post(node, Kind::Raft, vec![messages]),
            ShardMessage::SendOneWay { node, one_way } => {
                self.post(node, Kind::Notice, one_way.encode())
            }
            ShardMessage::Raft { from, messages } => {
                for mut message in messages {
                    // Malformed messages are counted. The connection cannot be closed here: it
                    // belongs to another shard.
                    let _ = self.step(from, &mut message, None);
                }
            }
            ShardMessage::OneWayReceived { from, one_way } => {
                if let Some(member) = self.member() {
                    member.handlers.handle_one_way(from, one_way.kind, &one_way.body);
                }
            }
            ShardMessage::Peers(list) => self.apply_peers(&list),
            ShardMessage::Reached { node, at, shards } => {
                self.peer_reached(node, Reached { at, shards })
            }
            ShardMessage::Changed(event) => self.peer_changed(event),
        }
    }

    fn end(&self) {
        // Dropping a handler may call the network, so nothing may be borrowed here.
        let tasks = self.tasks.take();
        drop(tasks);
        self.handshakes.close();
        self.inbound.close_all();
        self.remove_peers();
        let member = self.member.take();
        drop(member);
    }
}

async fn receive(ending: Ending, port: Port<ShardMessage>) {
    let Ending(inner) = &ending;
    let mut yielder = rt::Yielder::new(&inner.shard, COST_PER_TURN);
    loop {
        let (_, message) = port.recv().await;
        let cost = message.cost();
        inner.take_shard_message(message);
        yielder.steps(cost).await;
    }
}

/// Ends the network when the shard drops its tasks.
struct Ending(Rc<Inner>);

impl Drop for Ending {
    fn drop(&mut self) {
        self.0.end();
    }
}
