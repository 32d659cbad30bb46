//! The peers of this node, as one shard sees them.
//!
//! Each shard has its own view of the same list. A shard that learns something about a peer (its
//! address, its number of shards, that it is down) informs the others. The heartbeat connection to
//! a peer belongs to one shard: the node id modulo the number of shards.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use rt::{Instant, Notify, ShardId, Task};
use wal::NodeId;

use crate::handlers::{PeerChange, PeerEvent};
use crate::heartbeat::HeartbeatConnection;
use crate::hello::Purpose;
use crate::ids::NodeUuid;
use crate::link::Link;
use crate::network::Inner;

/// Another node, as the broker knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub node: NodeId,
    /// `None` if it is not known yet: then the first node with this id is accepted.
    pub uuid: Option<NodeUuid>,
    /// `HOST:PORT` of its Raft port. A name is resolved at every attempt.
    pub address: String,
}

/// Where a peer has responded, and how many shards it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reached {
    pub(crate) at: SocketAddr,
    pub(crate) shards: u16,
}

/// The shard that has the heartbeat connection to a node.
pub(crate) fn heartbeat_shard(node: NodeId, shards: u16) -> ShardId {
    ShardId((node.0.unsigned_abs() % u32::from(shards.max(1))) as u16)
}

/// When something last arrived from each peer, on any shard of this node.
#[derive(Clone, Default)]
pub(crate) struct HeardTimes(Arc<Mutex<BTreeMap<NodeId, HeardTime>>>);

/// In nanoseconds of the shards' common clock; 0 for never.
type HeardTime = Arc<AtomicU64>;

impl HeardTimes {
    fn of(&self, node: NodeId) -> HeardTime {
        let mut times = self.0.lock().unwrap_or_else(|poisoned| poisoned.into_inner());
        Arc::clone(times.entry(node).or_default())
    }
}

type Links = BTreeMap<(Purpose, u16), (Rc<Link>, Task<()>)>;

pub(crate) struct PeerView {
    peer: RefCell<Peer>,
    heard: HeardTime,
    reached: Cell<Option<Reached>>,
    /// From where it has opened its heartbeat connection last.
    pub(crate) caller: Cell<Option<IpAddr>>,
    last_change: Cell<Option<PeerChange>>,
    removed: Cell<bool>,
    /// Notified when any of the above changes.
    pub(crate) changed: Notify,
    links: RefCell<Links>,
    /// Only on the shard that has the heartbeat connection.
    pub(crate) heartbeat: Option<Rc<HeartbeatConnection>>,
    heartbeat_tasks: RefCell<Vec<Task<()>>>,
}

impl PeerView {
    pub(crate) fn node(&self) -> NodeId {
        self.peer.borrow().node
    }

    pub(crate) fn peer(&self) -> Peer {
        self.peer.borrow().clone()
    }

    /// The identity that the node at its address must have.
    pub(crate) fn identity(&self) -> (NodeId, Option<NodeUuid>) {
        let peer = self.peer.borrow();
        (peer.node, peer.uuid)
    }

    pub(crate) fn last_change(&self) -> Option<PeerChange> {
        self.last_change.get()
    }

    /// It is down or was removed.
    pub(crate) fn is_gone(&self) -> bool {
        self.removed.get() || self.last_change.get().is_some_and(PeerChange::is_dead)
    }

    /// Where the peer has responded, unless it is gone.
    pub(crate) fn reached_now(&self) -> Option<Reached> {
        self.reached.get().filter(|_| !self.is_gone())
    }

    /// Whether it connects from elsewhere than where it has responded last.
    pub(crate) fn has_moved(&self) -> bool {
        let reached = self.reached.get().map(|reached| reached.at.ip().to_canonical());
        self.caller.get().zip(reached).is_some_and(|(caller, reached)| caller != reached)
    }

    /// Waits until the peer has responded.
    pub(crate) async fn reached(&self) -> Reached {
        loop {
            let changed = self.changed.notified();
            if let Some(reached) = self.reached.get() {
                return reached;
            }
            changed.await;
        }
    }

    pub(crate) fn set_heard(&self, now: Instant) {
        self.heard.store(now.as_nanos(), Ordering::Relaxed);
    }

    pub(crate) fn last_heard(&self) -> Option<Instant> {
        let nanos = self.heard.load(Ordering::Relaxed);
        (nanos > 0).then_some(Instant::from_nanos(nanos))
    }

    /// The link to a shard of the peer, created if it does not exist.
    pub(crate) fn link(
        self: &Rc<PeerView>,
        net: &Rc<Inner>,
        purpose: Purpose,
        target: ShardId,
    ) -> Rc<Link> {
        let mut links = self.links.borrow_mut();
        let (link, _) = links.entry((purpose, target.0)).or_insert_with(|| {
            let link = Rc::new(Link::new(purpose, target.0, &net.config.limits));
            let running = Rc::clone(&link).run(Rc::clone(net), Rc::clone(self));
            let task = net.shard.spawn(running);
            (link, task)
        });
        Rc::clone(link)
    }

    /// Closes all connections that this shard has opened to the peer, except for heartbeats.
    fn unlink(&self, net: &Inner) {
        let links = std::mem::take(&mut *self.links.borrow_mut());
        for (link, task) in links.into_values() {
            drop(task);
            link.lose_all(net);
        }
    }

    fn remove(&self, net: &Inner) {
        self.removed.set(true);
        drop(self.heartbeat_tasks.take());
        self.unlink(net);
        self.changed.notify_all();
    }
}

impl Inner {
    pub(crate) fn peer(&self, node: NodeId) -> Option<Rc<PeerView>> {
        self.peers.borrow().get(&node).cloned()
    }

    /// Replaces the list of peers. Connections to peers that remain in it are kept, also if their UUIDs are
    /// known now or not any more: every shard must decide alike, and not every one is connected.
    pub(crate) fn apply_peers(self: &Rc<Inner>, list: &[Peer]) {
        let own = self.config.identity.node;
        let stays = |view: &PeerView| {
            let (node, uuid) = view.identity();
            let is_other = |peer: &Peer| peer.uuid.zip(uuid).is_some_and(|(new, old)| new != old);
            list.iter().any(|peer| peer.node == node && !is_other(peer))
        };
        let gone: Vec<Rc<PeerView>> = {
            let mut peers = self.peers.borrow_mut();
            let gone = peers.values().filter(|view| !stays(view)).cloned().collect();
            peers.retain(|_, view| stays(view));
            gone
        };
        for view in gone {
            view.remove(self);
            self.inbound.close_from(view.node());
        }
        for peer in list.iter().filter(|peer| peer.node != own) {
            match self.peer(peer.node) {
                Some(view) if view.peer() == *peer => {}
                Some(view) => {
                    view.peer.replace(peer.clone());
                    self.is_back(&view);
                }
                None => self.add_peer(peer.clone()),
            }
        }
    }

    fn add_peer(self: &Rc<Inner>, peer: Peer) {
        let node = peer.node;
        let is_heartbeat_shard = heartbeat_shard(node, self.shard.count()) == self.shard.id();
        let heartbeat = is_heartbeat_shard
            .then(|| Rc::new(HeartbeatConnection::new(self.shard.now(), &self.config.limits)));
        let view = Rc::new(PeerView {
            peer: RefCell::new(peer),
            heard: self.heard_times.of(node),
            reached: Cell::new(None),
            caller: Cell::new(None),
            last_change: Cell::new(None),
            removed: Cell::new(false),
            changed: Notify::new(),
            links: RefCell::default(),
            heartbeat: heartbeat.clone(),
            heartbeat_tasks: RefCell::default(),
        });
        self.peers.borrow_mut().insert(node, Rc::clone(&view));
        if let Some(heartbeat) = heartbeat {
            let connecting =
                Rc::clone(&heartbeat).keep_connected(Rc::clone(self), Rc::clone(&view));
            let listening = heartbeat.notice_silence(Rc::clone(self), Rc::clone(&view));
            let tasks = vec![self.shard.spawn(connecting), self.shard.spawn(listening)];
            view.heartbeat_tasks.replace(tasks);
        }
    }

    /// The heartbeat connection to the peer is open.
    pub(crate) fn peer_reached(&self, node: NodeId, reached: Reached) {
        let Some(view) = self.peer(node) else { return };
        let before = view.reached.replace(Some(reached));
        let is_elsewhere =
            |before: Reached| before.shards != reached.shards || before.at.ip() != reached.at.ip();
        if before.is_some_and(is_elsewhere) {
            // Its groups have moved to other shards, or the node to another host. The old one may have gone
            // without a word.
            view.unlink(self);
        }
        view.changed.notify_all();
    }

    /// The peer went up or down.
    pub(crate) fn peer_changed(&self, event: PeerEvent) {
        let Some(view) = self.peer(event.node) else { return };
        view.last_change.set(Some(event.change));
        if event.change.is_dead() {
            view.unlink(self);
        }
        view.changed.notify_all();
        if let Some(member) = self.member() {
            member.handlers.peer_changed(event);
        }
    }

    /// Closes the connections to all peers.
    pub(crate) fn remove_peers(&self) {
        let peers = std::mem::take(&mut *self.peers.borrow_mut());
        peers.into_values().for_each(|view| view.remove(self));
    }
}
