//! The heartbeat connection to one peer.
//!
//! It belongs to one shard and is opened again whenever it ends. All shards of this node send their
//! heartbeats and votes through it, so that appends never delay them. It also determines the peer's
//! address and number of shards, and whether the peer is up.

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::{Instant, Notify};
use wal::NodeId;

use crate::config::Limits;
use crate::connection::{Connection, Sink, BEATS_MAX_BYTES};
use crate::dial::{Backoff, ConnectError, Destination};
use crate::frame::{FrameError, Kind, OneWayMessage};
use crate::handlers::{PeerChange, PeerEvent};
use crate::hello::Purpose;
use crate::incarnations::Process;
use crate::liveness::Liveness;
use crate::network::Inner;
use crate::outbox::{Outbox, QueuedFrame, Sender};
use crate::peers::{heartbeat_shard, PeerView};
use crate::shard_messages::ShardMessage;
use crate::stats::{add, Loss};

/// A failure that may resolve itself is logged only if it lasts this long.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The same failure is logged again after this time.
const REMIND_EVERY: Duration = Duration::from_secs(60);

pub(crate) struct HeartbeatConnection {
    liveness: RefCell<Liveness>,
    outbox: Outbox,
    /// The peer has connected to this node or has another address, so a new attempt makes sense.
    is_back: Notify,
    /// The peer has connected from a new address, so an attempt to reach the old one is useless.
    has_moved: Notify,
}

impl HeartbeatConnection {
    pub(crate) fn new(now: Instant, limits: &Limits) -> HeartbeatConnection {
        HeartbeatConnection {
            liveness: RefCell::new(Liveness::new(now, limits.silent_after)),
            outbox: Outbox::new(BEATS_MAX_BYTES),
            is_back: Notify::new(),
            has_moved: Notify::new(),
        }
    }

    /// Keeps the connection open until the peer is removed.
    pub(crate) async fn keep_connected(
        self: Rc<HeartbeatConnection>,
        net: Rc<Inner>,
        peer: Rc<PeerView>,
    ) {
        net.serving().await;
        let mut pause = Backoff::new(&net.config.limits);
        let mut failures = FailureLog::default();
        for attempt in 0..usize::MAX {
            let destination = Destination {
                purpose: Purpose::Heartbeat,
                target: (0, 0),
                node: Some(peer.identity()),
                tests_tls: false,
            };
            let address = peer.peer().address;
            let dialling = net.dial_peer(&peer, attempt, destination);
            let rt::Either::Left(dialled) = rt::either(dialling, self.has_moved.notified()).await
            else {
                continue;
            };
            match dialled {
                Ok((wire, response)) => {
                    let (node, at, shards) = (peer.node(), wire.peer_addr(), response.shards);
                    add(&net.stats.connected, 1);
                    tracing::info!("connected to node {node} at {address} ({at})");
                    failures = FailureLog::default();
                    net.shard_queues.to_all(|| ShardMessage::Reached { node, at, shards });
                    let since = net.shard.now();
                    let connection = Connection {
                        shard: &net.shard,
                        limits: &net.config.limits,
                        stats: &net.stats,
                        purpose: Purpose::Heartbeat,
                        is_ours: true,
                        wire: &wire,
                        outbox: &self.outbox,
                    };
                    let open = net.stats.open();
                    let process = Process::new(&response.identity, response.incarnation);
                    let ended = connection.run(&PongSink { net: &net, peer: &peer, process }).await;
                    drop(open);
                    net.round_trips.forget(node);
                    tracing::info!("the connection to node {node} was closed: {ended}");
                    net.update_liveness(&peer, Liveness::closed);
                    pause.worked_for(net.shard.now() - since);
                }
                Err(error) => {
                    add(&net.stats.failed, 1);
                    match error.is_refused_by_machine() {
                        true => net.update_liveness(&peer, Liveness::refused),
                        false => net.update_liveness(&peer, Liveness::connect_failed),
                    }
                    failures.failed(net.shard.now(), peer.node(), &address, &error);
                }
            }
            // Old heartbeats are useless.
            self.outbox.clear().iter().for_each(|_| net.stats.dropped(Loss::Disconnected));
            let pausing = net.shard.sleep(pause.next(net.shard.random()));
            let unless_back = async {
                self.is_back.notified().await;
                net.shard.sleep(net.config.limits.redial_min).await;
            };
            rt::either(pausing, unless_back).await;
        }
    }

    /// Declares the peer silent if nothing arrives from it within the time limit.
    pub(crate) async fn notice_silence(
        self: Rc<HeartbeatConnection>,
        net: Rc<Inner>,
        peer: Rc<PeerView>,
    ) {
        net.serving().await;
        loop {
            let deadline = self.liveness.borrow().deadline();
            let now = net.shard.now();
            // A dead peer is still checked from time to time.
            let limits = &net.config.limits;
            let next = if deadline > now { deadline } else { now + limits.silent_after };
            net.shard.sleep_until(next).await;
            let now = net.shard.now();
            let was_still = now - next >= limits.beat_every;
            net.update_liveness(&peer, |liveness| liveness.look(now, was_still));
        }
    }
}

impl Inner {
    /// Something has arrived from the peer on a heartbeat connection.
    pub(crate) fn heard(&self, peer: &PeerView, process: Process) {
        self.incarnations.heard(process, None);
        let now = self.shard.now();
        peer.set_heard(now);
        self.update_liveness(peer, |liveness| liveness.heard(now));
    }

    /// Applies an event to the liveness of a peer, and informs every shard if its state changes.
    pub(crate) fn update_liveness(
        &self,
        peer: &PeerView,
        event: impl FnOnce(&mut Liveness) -> Option<PeerChange>,
    ) {
        let Some(heartbeat) = &peer.heartbeat else { return };
        let change = event(&mut heartbeat.liveness.borrow_mut());
        let Some(change) = change else { return };
        let node = peer.node();
        match change {
            PeerChange::Refused => tracing::warn!("node {node} is down: it refuses connections"),
            PeerChange::Silent => tracing::warn!(
                "node {node} is considered down: nothing arrives \
                                                  from it"
            ),
            PeerChange::Up | PeerChange::Closed => tracing::debug!("node {node}: {change:?}"),
        }
        self.shard_queues.to_all(|| ShardMessage::Changed(PeerEvent { node, change }));
    }

    /// The peer has opened its heartbeat connection from this address.
    pub(crate) fn called_from(&self, peer: &PeerView, address: IpAddr) {
        let before = peer.caller.replace(Some(address));
        if let Some(heartbeat) = &peer.heartbeat
            && before != Some(address)
            && peer.has_moved()
        {
            heartbeat.has_moved.notify_one();
        }
        self.is_back(peer);
    }

    /// The peer may be reachable again.
    pub(crate) fn is_back(&self, peer: &PeerView) {
        if let Some(heartbeat) = &peer.heartbeat {
            heartbeat.is_back.notify_one();
        }
    }

    /// Sends heartbeats and votes to a node, through the shard that has its heartbeat connection.
    pub(crate) fn send_beats(&self, node: NodeId, messages: Bytes) {
        let shard = heartbeat_shard(node, self.shard.count());
        if shard == self.shard.id() {
            self.post(node, Kind::Raft, vec![messages]);
        } else if !self.shard_queues.send(shard, ShardMessage::Beats { node, messages }) {
            self.stats.dropped(Loss::QueueFull);
        }
    }

    pub(crate) fn send_one_way(&self, node: NodeId, one_way: OneWayMessage) {
        let shard = heartbeat_shard(node, self.shard.count());
        if !self.shard_queues.send(shard, ShardMessage::SendOneWay { node, one_way }) {
            self.stats.dropped(Loss::QueueFull);
        }
    }

    /// Queues a frame for a heartbeat connection of this shard.
    pub(crate) fn post(&self, node: NodeId, kind: Kind, body: Vec<Bytes>) {
        let peer = self.peer(node);
        let Some(heartbeat) = peer.as_ref().and_then(|peer| peer.heartbeat.as_ref()) else {
            return self.stats.dropped(Loss::NoRoute);
        };
        if heartbeat.outbox.push(QueuedFrame::new(kind, body, Sender::Nobody)).is_err() {
            self.stats.dropped(Loss::QueueFull);
        }
    }
}

/// Receives what comes back on a heartbeat connection that this node has opened: only pongs.
struct PongSink<'a> {
    net: &'a Inner,
    peer: &'a PeerView,
    process: Process,
}

impl Sink for PongSink<'_> {
    fn take(&self, kind: Kind, _: Bytes) -> Result<(), FrameError> {
        Err(FrameError::Misplaced(kind))
    }

    fn heard(&self) {
        self.net.heard(self.peer, self.process);
    }

    fn pong(&self, sent: Instant) {
        self.net.incarnations.heard(self.process, Some(sent));
        self.net.round_trips.note(self.peer.node(), self.net.shard.now().saturating_since(sent));
    }
}

/// Logs failed attempts to connect: each reason once, and again after [`REMIND_EVERY`].
#[derive(Default)]
struct FailureLog {
    since: Option<Instant>,
    last: Option<(Instant, String)>,
}

impl FailureLog {
    fn failed(&mut self, now: Instant, node: NodeId, address: &str, error: &ConnectError) {
        let since = *self.since.get_or_insert(now);
        if error.is_passing() && now - since < TIMEOUT {
            return;
        }
        let reason = error.to_string();
        let is_known = self
            .last
            .as_ref()
            .is_some_and(|(at, last)| *last == reason && now.saturating_since(*at) < REMIND_EVERY);
        if !is_known {
            tracing::warn!("cannot connect to node {node} at {address}: {reason}");
            self.last = Some((now, reason));
        }
    }
}
