//! Requests to an address, for nodes that do not belong to a cluster yet.
//!
//! Each request has its own connection: there are few of them, and until the cluster exists the
//! nodes have no other connections. The handshake identifies the node that responds.

use std::time::Duration;

use bytes::Bytes;

use crate::config::FORMATION_MAX_BYTES;
use crate::connection::max_bytes;
use crate::dial::{ConnectError, Destination};
use crate::frame::{Batch, FrameError, Kind, Request, Response, Status};
use crate::hello::Purpose;
use crate::ids::Identity;
use crate::network::Network;
use crate::refusal::Refusal;
use crate::stats::add;
use crate::wire::{Ended, Reader};

/// A response, and the node that sent it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reply {
    pub peer: Identity,
    pub body: Bytes,
}

/// Why a request has no response.
#[derive(Debug, thiserror::Error)]
pub enum AskError {
    /// It is this node's own address, which the list of peers contains too.
    #[error("the address is that of this node")]
    Myself,
    #[error("{0}")]
    Connect(ConnectError),
    /// The node has received the request and refuses it.
    #[error("the node refuses this request")]
    Refused,
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error("the connection was closed before the response arrived: {0}")]
    Lost(String),
}

impl AskError {
    /// Whether the handshake has shown that the address is the Raft port of a node.
    pub fn is_of_node(&self) -> bool {
        match self {
            AskError::Myself | AskError::Refused | AskError::Lost(_) => true,
            AskError::Connect(error) => matches!(error, ConnectError::Refused { .. }),
            AskError::Timeout(_) => false,
        }
    }
}

impl Network {
    /// Sends a request to the node at `HOST:PORT` and waits at most `timeout` for the response.
    ///
    /// # Panics
    /// If the request is longer than [`FORMATION_MAX_BYTES`].
    pub async fn ask(
        &self,
        address: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Reply, AskError> {
        assert!(request.len() <= FORMATION_MAX_BYTES, "a request of {} bytes", request.len());
        let asking = self.exchange(address, request, timeout);
        let asked = self.inner.shard.timeout(timeout, asking).await;
        asked.unwrap_or(Err(AskError::Timeout(timeout)))
    }

    async fn exchange(
        &self,
        address: &str,
        query: Bytes,
        timeout: Duration,
    ) -> Result<Reply, AskError> {
        let net = &self.inner;
        let (wire, reply) = match net.dial(address, 0, Destination::ANY_NODE).await {
            Ok(connected) => connected,
            Err(ConnectError::Refused { refusal: Refusal::Myself, .. }) => {
                return Err(AskError::Myself);
            }
            Err(error) => {
                add(&net.stats.failed, 1);
                return Err(AskError::Connect(error));
            }
        };
        add(&net.stats.connected, 1);
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let mut batch = Batch::default();
        let request = Request { id: 1, timeout_ms, kind: 0, body: query };
        batch.push(Kind::Request, &request.encode());
        net.stats.sent(Purpose::Formation, batch.frames(), batch.bytes());
        let lost = |ended: Ended| AskError::Lost(ended.to_string());
        let written = wire.write_all(&net.shard, &mut batch.take(), timeout).await;
        written.map_err(|error| lost(error.into()))?;
        let mut reader = Reader::new();
        let limit = |kind| max_bytes(&net.config.limits, Purpose::Formation, kind);
        let (kind, frame) = reader.next(&net.shard, &wire, timeout, limit).await.map_err(lost)?;
        let body = frame.body();
        net.stats.received(Purpose::Formation, body.len());
        let response = match kind {
            Kind::Response => Response::decode(body),
            _ => Err(FrameError::Misplaced(kind)),
        };
        match response.map_err(|error| lost(error.into()))? {
            Response { status: Status::Ok, body, .. } => Ok(Reply { peer: reply.identity, body }),
            Response { status: Status::Late, .. } => Err(AskError::Timeout(timeout)),
            Response { .. } => Err(AskError::Refused),
        }
    }
}
