//! The Raft port: accepts connections, reads the first message of the handshake, and hands the
//! connection to the shard that must serve it.
//!
//! Every shard accepts connections. The first message, the hello, must arrive within a time limit
//! and has a limited length. The number of unfinished handshakes is limited too: when there is one
//! more, the oldest is closed, so that many silent connections cannot keep out a node that speaks
//! at once. The shard that accepts reads the hello; the shard that is meant decides about it,
//! responds and serves.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rt::{AcceptedStream, Listener, Rate, RateLimiter, ShardId, Task};

use crate::hello::{Hello, Message, Purpose, Response, VERSION_MIN};
use crate::network::Inner;
use crate::peers::heartbeat_shard;
use crate::refusal::{too_old, InvalidHandshake, Refusal};
use crate::shard_messages::ShardMessage;
use crate::wire::{read_handshake, HandshakeError, Wire};

/// The pause after a failed accept, for example because too many files are open.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Warnings with the same reason are logged at most once in this time, since refused nodes try
/// again.
const WARN_EVERY: Duration = Duration::from_secs(10);
/// The time for sending the reason of a refusal.
const EXPLANATION_TIMEOUT: Duration = Duration::from_millis(500);

/// Connections whose hello has not arrived yet, oldest first, and what was last logged about
/// refusals.
#[derive(Default)]
pub(crate) struct Handshakes {
    pending: RefCell<BTreeMap<u64, (SocketAddr, Task<()>)>>,
    next: Cell<u64>,
    last_lines: RefCell<BTreeMap<&'static str, LastLine>>,
}

/// When a reason was last logged, and how often it was suppressed since then.
#[derive(Default)]
struct LastLine {
    limiter: RateLimiter,
    suppressed: u64,
}

impl Handshakes {
    pub(crate) fn close(&self) {
        let pending = std::mem::take(&mut *self.pending.borrow_mut());
        drop(pending);
    }

    fn leave(&self, id: u64) {
        let finished = self.pending.borrow_mut().remove(&id);
        if let Some((_, task)) = finished {
            task.detach();
        }
    }
}

impl Inner {
    pub(crate) async fn accept(self: Rc<Inner>, listener: Listener) {
        loop {
            match listener.accept().await {
                Ok(accepted) => self.clone().begin_handshake(accepted),
                Err(error) => {
                    tracing::warn!("cannot accept a connection to the Raft port: {error}");
                    self.shard.sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn begin_handshake(self: Rc<Inner>, accepted: AcceptedStream) {
        let id = self.handshakes.next.get();
        self.handshakes.next.set(id + 1);
        let oldest = {
            let mut pending = self.handshakes.pending.borrow_mut();
            let is_full = pending.len() >= self.config.limits.handshakes_max;
            if is_full {
                pending.pop_first()
            } else {
                None
            }
        };
        if let Some((_, (address, task))) = oldest {
            drop(task);
            self.report_invalid_handshake(address, InvalidHandshake::TooManyHandshakes);
        }
        let address = accepted.peer_addr();
        let handshake = Rc::clone(&self).read_hello(id, accepted);
        let task = self.shard.spawn(handshake);
        self.handshakes.pending.borrow_mut().insert(id, (address, task));
    }

    /// Reads a hello and hands the connection over.
    async fn read_hello(self: Rc<Inner>, id: u64, accepted: AcceptedStream) {
        let Some((wire, mut buffer)) = self.secure(accepted).await else {
            return self.handshakes.leave(id);
        };
        let reading = read_handshake(&wire, Message::Hello, &mut buffer);
        let read = self.shard.timeout(self.config.limits.handshake, reading).await;
        let hello = match read {
            Ok(Ok(())) => Hello::decode(&buffer).map_err(InvalidHandshake::from),
            Ok(Err(HandshakeError::Hello(error))) => Err(error.into()),
            Ok(Err(_)) if buffer.is_empty() => Err(InvalidHandshake::Silent),
            Ok(Err(_)) => Err(InvalidHandshake::Cut),
            Err(rt::Elapsed) => Err(match InvalidHandshake::of(&buffer) {
                InvalidHandshake::Unknown => InvalidHandshake::Slow,
                known => known,
            }),
        };
        match hello {
            Ok(hello) => match wire.check_id(&self.config, hello.identity.node) {
                Ok(()) => self.hand_over(wire, hello),
                Err(error) => self.report_certificate(wire.peer_addr(), &error),
            },
            Err(cause) => {
                self.report_invalid_handshake(wire.peer_addr(), cause);
                self.explain_refusal(&wire, cause).await;
            }
        }
        self.handshakes.leave(id);
    }

    /// Performs the TLS handshake, if there is one, and logs why it fails.
    async fn secure(&self, accepted: AcceptedStream) -> Option<(Wire, BytesMut)> {
        let peer = accepted.peer_addr();
        let accepting = Wire::accepted(self.shard.adopt(accepted), &self.config);
        match self.shard.timeout(self.config.limits.handshake, accepting).await {
            Ok(Ok(secured)) => return Some(secured),
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::Other => {
                self.report_certificate(peer, &error)
            }
            Ok(Err(_)) => self.report_invalid_handshake(peer, InvalidHandshake::Silent),
            Err(rt::Elapsed) => self.report_invalid_handshake(peer, InvalidHandshake::Slow),
        }
        None
    }

    fn report_certificate(&self, peer: SocketAddr, error: &std::io::Error) {
        self.stats.count_invalid_handshake(InvalidHandshake::Unknown);
        let reason = security::tls::explain(error);
        self.warn_rarely("certificate", || {
            format!("refused a connection from {peer} to the Raft port: {reason}")
        });
    }

    /// Hands the connection to the shard that must serve it.
    fn hand_over(self: &Rc<Inner>, wire: Wire, hello: Hello) {
        let (here, shards) = (self.shard.id(), self.shard.count());
        let (own, other) = (self.identity(), &hello.identity);
        let is_member = other.cluster.is_some() && other.cluster_name == own.cluster_name;
        // A request may be an invitation, unless it is refused unread. Other connections are for a node that belonged
        // to their cluster.
        let may_invite = hello.purpose == Purpose::Formation && hello.version_max >= VERSION_MIN;
        if is_member && own.cluster.is_none() && !may_invite {
            // The shard that is meant may not have started yet.
            self.formation.called_by_member(other);
        }
        let target = match hello.purpose {
            Purpose::Formation => ShardId(0),
            Purpose::Heartbeat => heartbeat_shard(hello.identity.node, shards),
            _ if hello.target_shards == shards && hello.target < shards => ShardId(hello.target),
            _ => return self.refuse(wire, &hello, Refusal::Shards),
        };
        if target == here {
            return self.receive_connection(wire, hello);
        }
        let peer = wire.peer_addr();
        match wire.park() {
            Ok(parked) => {
                self.shard_queues.send(target, ShardMessage::Connection(Box::new((parked, hello))));
            }
            // The process has no file descriptor left.
            Err(error) => tracing::warn!("the connection from {peer} was closed: {error}"),
        }
    }

    /// The response to a hello.
    pub(crate) fn respond(&self, verdict: Result<u16, Refusal>) -> Bytes {
        let demanded = if verdict == Err(Refusal::Version) { self.demanded.get() } else { 0 };
        let (shards, incarnation) = (self.shard.count(), self.incarnations.own);
        Response { verdict, demanded, shards, identity: self.identity(), incarnation }.encode()
    }

    /// Refuses a node and sends it the reason.
    pub(crate) fn refuse(self: &Rc<Inner>, wire: Wire, hello: &Hello, refusal: Refusal) {
        self.stats.refused(refusal);
        let (node, peer) = (hello.identity.node, wire.peer_addr());
        self.note_refusal(refusal, true, &hello.identity, peer.ip().to_canonical().to_string());
        // A node connects to itself because the list of peers contains it. Temporary refusals are
        // logged by the node that is refused.
        if refusal != Refusal::Myself && !refusal.is_passing() {
            let reason = match refusal {
                Refusal::Version => too_old(node, hello.version_min, self.demanded.get()),
                _ => refusal.given(&self.identity(), &hello.identity),
            };
            self.warn_rarely(refusal.name(), || format!("refused node {node} at {peer}: {reason}"));
        }
        let net = Rc::clone(self);
        let responding = async move {
            let mut parts = vec![net.respond(Err(refusal))];
            // The node may have closed the connection.
            let _ = wire.write_all(&net.shard, &mut parts, EXPLANATION_TIMEOUT).await;
        };
        self.shard.spawn(responding).detach();
    }

    fn report_invalid_handshake(&self, peer: SocketAddr, cause: InvalidHandshake) {
        self.stats.count_invalid_handshake(cause);
        // Port checks, for example of a load balancer, are not worth a warning.
        if cause != InvalidHandshake::Silent {
            let name = cause.name();
            self.warn_rarely(name, || {
                format!("refused a connection from {peer} to the Raft port: {cause}")
            });
        }
    }

    /// Sends the reason if the protocol of the other side has a message for it.
    async fn explain_refusal(&self, wire: &Wire, cause: InvalidHandshake) {
        let explanation = cause.explanation();
        if explanation.is_empty() {
            return;
        }
        let sending = async {
            let mut parts = vec![Bytes::from_static(explanation)];
            wire.write_all(&self.shard, &mut parts, EXPLANATION_TIMEOUT).await?;
            // Closing a connection with unread bytes resets it, and the other side would lose the
            // message.
            let mut ignored = BytesMut::new();
            while wire.read_into(&mut ignored).await? > 0 {
                ignored.clear();
            }
            std::io::Result::Ok(())
        };
        // It does not matter whether the message arrives.
        let _ = self.shard.timeout(EXPLANATION_TIMEOUT, sending).await;
    }

    /// Logs a warning unless one with the same reason was logged a moment ago.
    pub(crate) fn warn_rarely(&self, kind: &'static str, line: impl FnOnce() -> String) {
        let now = self.shard.now();
        let mut last_lines = self.handshakes.last_lines.borrow_mut();
        let last = last_lines.entry(kind).or_default();
        if !last.limiter.admits(now, Rate::once_in(WARN_EVERY)) {
            last.suppressed += 1;
            return;
        }
        let suppressed = std::mem::take(&mut last.suppressed);
        match suppressed {
            0 => tracing::warn!("{}", line()),
            _ => tracing::warn!(
                "{}; {suppressed} more like this since the last such message",
                line()
            ),
        }
    }
}
