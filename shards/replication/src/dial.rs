//! Opens connections to other nodes: resolves the name, connects, and performs the handshake.
//!
//! Names are resolved at every attempt, since nodes move. An address does not identify a node: the
//! hello names the node that is meant, and the response must come from that node.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use rt::Instant;
use wal::NodeId;

use crate::config::Limits;
use crate::hello::{Hello, HelloError, Message, Purpose, Response, VERSION_MAX};
use crate::ids::{Identity, NodeUuid};
use crate::network::{Inner, Network};
use crate::peers::PeerView;
use crate::refusal::{too_old, InvalidHandshake, Refusal};
use crate::wire::{read_handshake, HandshakeError, Wire, TLS_IS_REQUIRED};

/// Why a connection to a node could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    #[error("{0:?} is not an address; write HOST:PORT")]
    Address(String),
    #[error("{address}: {error}")]
    Resolve { address: String, error: io::Error },
    #[error("{0}")]
    Connect(io::Error),
    #[error("{address} did not respond within {timeout:?}")]
    Timeout { address: SocketAddr, timeout: Duration },
    /// By the other node, or by this one if another node than the one that is meant has responded.
    #[error("{reason}")]
    Refused { refusal: Refusal, peer: Box<Identity>, reason: String },
    #[error("{address} is not the Raft port of a Chronik node: {cause}")]
    InvalidHandshake { address: SocketAddr, cause: InvalidHandshake },
    #[error("the connection to {address} was closed during the handshake: {error}")]
    Cut { address: SocketAddr, error: io::Error },
    #[error("the TLS handshake with {address} failed: {}", security::tls::explain(.error))]
    Tls { address: SocketAddr, error: io::Error },
}

impl ConnectError {
    /// The machine is up, but no process listens at the address.
    pub fn is_refused_by_machine(&self) -> bool {
        matches!(self, ConnectError::Connect(e) if e.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// It may resolve itself within a moment, as it does while nodes start.
    pub(crate) fn is_passing(&self) -> bool {
        match self {
            ConnectError::Refused { refusal, .. } => refusal.is_passing(),
            ConnectError::Address(_) | ConnectError::InvalidHandshake { .. } => false,
            _ => true,
        }
    }
}

/// What a connection is for, and which node and shard must accept it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Destination {
    pub(crate) purpose: Purpose,
    /// The shard, and how many shards the peer is believed to have; (0, 0) if the peer selects the
    /// shard.
    pub(crate) target: (u16, u16),
    /// The node that must respond; `None` if only the address is known.
    pub(crate) node: Option<(NodeId, Option<NodeUuid>)>,
    /// Use TLS even though this node still connects in plaintext.
    pub(crate) tests_tls: bool,
}

impl Destination {
    /// Whichever node is at an address, for a request.
    pub(crate) const ANY_NODE: Destination =
        Destination { purpose: Purpose::Formation, target: (0, 0), node: None, tests_tls: false };
}

impl Network {
    /// Connects to a peer with TLS, and closes that connection. It succeeds if each of the two
    /// nodes accepts the other's certificate. None if the node is no peer, or this one has no TLS.
    pub async fn test_tls(&self, node: NodeId) -> Option<Result<(), ConnectError>> {
        let peer = self.inner.peer(node).filter(|_| self.inner.config.tls.is_some())?;
        let node = Some(peer.identity());
        let destination = Destination { node, tests_tls: true, ..Destination::ANY_NODE };
        Some(self.inner.dial_peer(&peer, 0, destination).await.map(drop))
    }
}

impl Inner {
    /// Connects to a peer by its name, and otherwise where it has called from: after a node has moved,
    /// DNS gives its former address for a while.
    pub(crate) async fn dial_peer(
        &self,
        peer: &PeerView,
        attempt: usize,
        destination: Destination,
    ) -> Result<(Wire, Response), ConnectError> {
        let address = peer.peer().address;
        let port = split(&address)?.1;
        let caller = peer.caller.get().map(|host| SocketAddr::new(host, port));
        let moved_to = caller.filter(|_| peer.has_moved());
        if let Some(caller) = moved_to
            && let Ok(connected) = self.dial_one(caller, destination).await
        {
            return Ok(connected);
        }
        match (self.dial(&address, attempt, destination).await, caller) {
            (Err(error), Some(caller)) if moved_to.is_none() && error.is_passing() => {
                self.dial_one(caller, destination).await.map_err(|_| error)
            }
            (dialled, _) => dialled,
        }
    }

    /// Connects to the first address of a name that accepts the connection. `attempt` rotates the
    /// order, so that an address that never responds is not always the first one.
    pub(crate) async fn dial(
        &self,
        address: &str,
        attempt: usize,
        destination: Destination,
    ) -> Result<(Wire, Response), ConnectError> {
        let (host, port) = split(address)?;
        let located = |error| ConnectError::Resolve { address: address.to_owned(), error };
        let addresses = self.shard.resolve(host, port).await.map_err(located)?;
        let mut last = located(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
        for nth in 0..addresses.len() {
            match self.dial_one(addresses[(attempt + nth) % addresses.len()], destination).await {
                Ok(connected) => return Ok(connected),
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    /// Connects to an address and performs the handshake.
    pub(crate) async fn dial_one(
        &self,
        address: SocketAddr,
        destination: Destination,
    ) -> Result<(Wire, Response), ConnectError> {
        let (shard, limits) = (&self.shard, &self.config.limits);
        let timeout = limits.connect;
        let stream = match shard.timeout(timeout, shard.connect(address)).await {
            Ok(connected) => connected.map_err(ConnectError::Connect)?,
            Err(rt::Elapsed) => return Err(ConnectError::Timeout { address, timeout }),
        };
        let timeout = limits.handshake;
        let securing = Wire::connected(stream, &self.config, destination.tests_tls);
        let wire = match shard.timeout(timeout, securing).await {
            Ok(wire) => wire.map_err(|error| ConnectError::Tls { address, error })?,
            Err(rt::Elapsed) => return Err(ConnectError::Timeout { address, timeout }),
        };
        let deadline = shard.now() + limits.handshake;
        let response = self.greet(&wire, address, deadline, destination).await?;
        let bound = wire.check_id(&self.config, response.identity.node);
        bound.map_err(|error| ConnectError::Tls { address, error })?;
        self.verify(&response, address, destination)?;
        Ok((wire, response))
    }

    async fn greet(
        &self,
        wire: &Wire,
        address: SocketAddr,
        deadline: Instant,
        destination: Destination,
    ) -> Result<Response, ConnectError> {
        let hello = Hello {
            version_min: self.demanded.get(),
            version_max: VERSION_MAX,
            purpose: destination.purpose,
            shards: self.shard.count(),
            source: self.shard.id().0,
            target: destination.target.0,
            target_shards: destination.target.1,
            identity: self.identity(),
            meant: destination.node.map(|(node, _)| node),
            incarnation: self.incarnations.own,
        };
        let mut buffer = BytesMut::new();
        let exchange = async {
            wire.write_all(&self.shard, &mut vec![hello.encode()], self.config.limits.handshake)
                .await?;
            read_handshake(wire, Message::Response, &mut buffer).await
        };
        let timeout = deadline.saturating_since(self.shard.now());
        let cut = |error| ConnectError::Cut { address, error };
        let invalid_handshake = |cause| ConnectError::InvalidHandshake { address, cause };
        match self.shard.timeout(timeout, exchange).await {
            Err(rt::Elapsed) => return Err(ConnectError::Timeout { address, timeout }),
            Ok(Err(_)) if buffer == TLS_IS_REQUIRED => {
                let error = io::Error::other(
                    "it requires TLS, and this node connects in plaintext; either this node lacks \
                     raft.ssl_keystore_location, or one of them has skipped a step of raft.ssl_mode",
                );
                return Err(ConnectError::Tls { address, error });
            }
            Ok(Err(HandshakeError::Io(error))) => return Err(cut(error)),
            Ok(Err(HandshakeError::Closed)) if buffer.is_empty() => {
                return Err(invalid_handshake(InvalidHandshake::Silent));
            }
            Ok(Err(HandshakeError::Closed)) => {
                return Err(invalid_handshake(InvalidHandshake::of(&buffer)))
            }
            Ok(Err(HandshakeError::Hello(error))) => return Err(invalid_handshake(error.into())),
            Ok(Ok(())) => {}
        }
        Response::decode(&buffer).map_err(|error| invalid_handshake(error.into()))
    }

    /// Checks that the node that responds accepts the connection and is the one that is meant.
    fn verify(
        &self,
        response: &Response,
        address: SocketAddr,
        destination: Destination,
    ) -> Result<(), ConnectError> {
        let refusal = match (response.verdict, destination.node) {
            (Err(refusal), _) => self.unless_copy(refusal, response.incarnation),
            (Ok(_), Some((node, _))) if node != response.identity.node => Refusal::Address,
            (Ok(_), Some((_, Some(uuid)))) if uuid != response.identity.uuid => Refusal::Uuid,
            (Ok(_), _) => match self.check_other(&response.identity, response.incarnation) {
                Ok(()) => return Ok(()),
                Err(refusal) => refusal,
            },
        };
        self.note_refusal(
            refusal,
            response.verdict.is_ok(),
            &response.identity,
            address.to_string(),
        );
        let own = self.identity();
        let reason = match response.verdict {
            Err(Refusal::Version) => {
                too_old(response.identity.node, response.demanded, self.demanded.get())
            }
            Err(_) => refusal.received(&own, &response.identity),
            Ok(_) if matches!(refusal, Refusal::Address | Refusal::NotReady) => {
                refusal.received(&own, &response.identity)
            }
            Ok(_) => refusal.given(&own, &response.identity),
        };
        Err(ConnectError::Refused { refusal, peer: Box::new(response.identity.clone()), reason })
    }
}

/// The host and the port of `HOST:PORT`.
pub(crate) fn split(address: &str) -> Result<(&str, u16), ConnectError> {
    let invalid = || ConnectError::Address(address.to_owned());
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let host = host.strip_prefix('[').and_then(|h| h.strip_suffix(']')).unwrap_or(host);
    Ok((host, port.parse().map_err(|_| invalid())?))
}

/// Pauses between attempts. Each is twice as long as the previous one, minus a random part of up to
/// half of it, so that nodes do not all reconnect at the same moment.
pub(crate) struct Backoff {
    next: Duration,
    min: Duration,
    max: Duration,
}

impl Backoff {
    pub(crate) fn new(limits: &Limits) -> Backoff {
        let (min, max) = (limits.redial_min, limits.redial_max);
        Backoff { next: min, min, max }
    }

    pub(crate) fn next(&mut self, random: u64) -> Duration {
        let longest = self.next;
        self.next = (longest * 2).min(self.max);
        longest.mul_f64(1.0 - (random % 512) as f64 / 1024.0)
    }

    /// A connection was closed after this time. One that is closed at once counts like a failed
    /// attempt.
    pub(crate) fn worked_for(&mut self, duration: Duration) {
        if duration >= self.max {
            self.next = self.min;
        }
    }
}

impl From<HelloError> for InvalidHandshake {
    fn from(error: HelloError) -> InvalidHandshake {
        match error {
            HelloError::InvalidHandshake(cause) => cause,
            HelloError::Malformed => InvalidHandshake::Corrupt,
        }
    }
}
