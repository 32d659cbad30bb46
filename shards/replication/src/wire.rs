//! The byte stream of a connection, and how whole messages are read from it and written to it.
//!
//! A TLS session moves to another shard with its socket. No other module of this crate uses a stream
//! directly. One task can read while another writes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use rt::{Shard, Stream};
use security::tls::{Detached, NodeTls, PortTls, Transport};
use security::Reloadable;

use crate::config::Config;
use crate::frame::{self, FrameError, Header, Kind, HEADER_BYTES};
use crate::hello::{HelloError, Message, BODY_MAX_BYTES, PREAMBLE_BYTES};

/// The buffer for one read.
const READ_BYTES: usize = 64 << 10;
/// A connection with long frames gets a buffer for several of them, so fewer frames cross its end and must be copied.
const BUSY_FRAMES: usize = 8;
const BUSY_READ_BYTES: usize = 256 << 10;

/// The first byte that a TLS client sends. No hello begins with it.
const TLS_HANDSHAKE: u8 = 0x16;
/// The fatal alert access_denied. Unlike a response to a hello, it tells an unauthenticated peer nothing about this node.
pub(crate) const TLS_IS_REQUIRED: &[u8] = &[0x15, 0x03, 0x03, 0x00, 0x02, 0x02, 0x31];

pub(crate) struct Wire(Transport);

/// A connection that is being moved to another shard.
pub(crate) struct Parked(Detached);

impl Wire {
    /// A connection that another node has opened, after the TLS handshake if there is one. The
    /// buffer has what was read of its hello.
    pub(crate) async fn accepted(stream: Stream, config: &Config) -> io::Result<(Wire, BytesMut)> {
        let mut first = BytesMut::new();
        let Some(files) = &config.tls else { return Ok((Wire(stream.into()), first)) };
        first.reserve(PREAMBLE_BYTES + BODY_MAX_BYTES);
        if stream.read_into(&mut first).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let tls = files.current();
        if first[0] != TLS_HANDSHAKE && tls.mode().accepts_plaintext() {
            return Ok((Wire(stream.into()), first));
        }
        if matches!(Message::Hello.length(&first), Ok(Some(_))) {
            // The refusal is logged here even if the other node has gone.
            let _ = stream.write_all(&mut vec![Bytes::from_static(TLS_IS_REQUIRED)]).await;
            return Err(io::Error::other(
                "it does not use TLS, which this node requires; either it lacks \
                 raft.ssl_keystore_location, or one of them has skipped a step of raft.ssl_mode",
            ));
        }
        let transport = Box::pin(tls.accept_after(stream, first)).await?;
        Ok((Wire(transport.watching(PortTls::OfNodes(files.clone()))), BytesMut::new()))
    }

    /// A connection that this node has opened, after the TLS handshake if there is one.
    pub(crate) async fn connected(
        stream: Stream,
        config: &Config,
        tests_tls: bool,
    ) -> io::Result<Wire> {
        let is_used =
            |it: &&Reloadable<NodeTls>| tests_tls || it.current().mode().connects_with_tls();
        let Some(files) = config.tls.as_ref().filter(is_used) else {
            return Ok(Wire(stream.into()));
        };
        let transport = Box::pin(files.current().connect(stream)).await?;
        Ok(Wire(transport.watching(PortTls::OfNodes(files.clone()))))
    }

    /// Whether the other side has shown the certificate of a node.
    pub(crate) fn has_tls(&self) -> bool {
        self.0.has_tls()
    }

    /// Fails if the other side's certificate is bound to another node id than this one.
    pub(crate) fn check_id(&self, config: &Config, node: wal::NodeId) -> io::Result<()> {
        let bound = config.tls.as_ref().map(|tls| tls.current().bound_ids(&self.0));
        match bound.as_deref() {
            Some(ids @ [id, ..]) if !ids.contains(&node.0) => Err(io::Error::other(format!(
                "it says that it is node {node}, but its certificate is bound to node {id}; give it \
                 the certificate of its node_id"
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) fn park(self) -> io::Result<Parked> {
        self.0.detach().map(Parked)
    }

    pub(crate) fn unpark(shard: &Shard, parked: Parked) -> Wire {
        Wire(Transport::adopt(shard, parked.0))
    }

    pub(crate) fn peer_addr(&self) -> SocketAddr {
        self.0.socket().peer_addr()
    }

    pub(crate) async fn read_into(&self, buffer: &mut BytesMut) -> io::Result<usize> {
        match self.0.read_into(buffer).await {
            // Nodes do not announce the end of a TLS session: frames show whether they are complete.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(0),
            read => read,
        }
    }

    /// For a connection that may lose its last messages; see [`Stream::defer_short_writes`].
    pub(crate) fn defer_short_writes(&self) {
        self.0.socket().defer_short_writes();
    }

    /// Writes all parts. Fails if the peer accepts nothing for the duration `timeout`.
    pub(crate) async fn write_all(
        &self,
        shard: &Shard,
        parts: &mut Vec<Bytes>,
        timeout: Duration,
    ) -> io::Result<()> {
        let Wire(stream) = self;
        let mut left = usize::MAX;
        loop {
            if let Ok(written) = shard.timeout(timeout, stream.write_all(parts)).await {
                return written;
            }
            let left_now = parts.iter().map(Bytes::len).sum();
            if left_now >= left {
                return Err(io::ErrorKind::TimedOut.into());
            }
            left = left_now;
        }
    }
}

/// Why a connection was closed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    /// Between two frames.
    #[error("the peer closed it")]
    Closed,
    #[error("it was closed within a frame")]
    Cut,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("nothing arrived for {0:?}")]
    Silent(Duration),
    #[error("the peer sent {0}")]
    Frame(#[from] FrameError),
}

/// Reads frames. The buffer grows with the bytes that have arrived, never from a length that was
/// received.
pub(crate) struct Reader {
    buffer: BytesMut,
    /// The length of the longest frame so far: memory is allocated in advance for one as long.
    longest_bytes: usize,
}

impl Reader {
    pub(crate) fn new() -> Reader {
        Reader { buffer: BytesMut::new(), longest_bytes: 0 }
    }

    /// Reads the next frame. `max_bytes` returns the limit for a body of this kind, or refuses the
    /// kind.
    pub(crate) async fn next(
        &mut self,
        shard: &Shard,
        wire: &Wire,
        silence: Duration,
        max_bytes: impl Fn(Kind) -> Result<usize, FrameError>,
    ) -> Result<(Kind, frame::Verified), Ended> {
        loop {
            let wanted = match self.buffer.first_chunk::<HEADER_BYTES>() {
                None => HEADER_BYTES,
                Some(bytes) => {
                    let Header { kind, length } = Header::decode(bytes)?;
                    let max = max_bytes(kind)?;
                    if length > max {
                        return Err(FrameError::Long { length, max }.into());
                    }
                    let whole = HEADER_BYTES + length;
                    if self.buffer.len() >= whole {
                        self.longest_bytes = self.longest_bytes.max(whole);
                        let frame = self.buffer.split_to(whole).freeze();
                        frame::verify(&frame)?;
                        return Ok((kind, frame::Verified(frame)));
                    }
                    whole
                }
            };
            self.grow(wanted);
            match shard.timeout(silence, wire.read_into(&mut self.buffer)).await {
                Ok(Ok(0)) if self.buffer.is_empty() => return Err(Ended::Closed),
                Ok(Ok(0)) => return Err(Ended::Cut),
                Ok(Ok(_)) => {}
                Ok(Err(error)) => return Err(error.into()),
                Err(rt::Elapsed) => return Err(Ended::Silent(silence)),
            }
        }
    }

    /// Reserves memory for the rest of a frame, up to the length of the longest frame so far.
    fn grow(&mut self, whole: usize) {
        let have = self.buffer.len();
        let missing = whole.saturating_sub(have);
        let space = missing.min(self.longest_bytes.max(READ_BYTES).max(have)).max(1);
        if self.buffer.capacity() - have < space {
            let busy_bytes = self.longest_bytes.saturating_mul(BUSY_FRAMES);
            self.buffer.reserve(space.max(busy_bytes.clamp(READ_BYTES, BUSY_READ_BYTES)));
        }
    }
}

/// Reads a message of the handshake. Nothing may follow it, since the other side must wait for a
/// response. On failure, `buffer` contains the bytes that have arrived.
pub(crate) async fn read_handshake(
    wire: &Wire,
    message: Message,
    buffer: &mut BytesMut,
) -> Result<(), HandshakeError> {
    buffer.reserve(PREAMBLE_BYTES + BODY_MAX_BYTES);
    loop {
        match message.length(buffer)? {
            Some(length) if buffer.len() == length => return Ok(()),
            Some(length) if buffer.len() > length => return Err(HelloError::Malformed.into()),
            _ => {}
        }
        if wire.read_into(buffer).await? == 0 {
            return Err(HandshakeError::Closed);
        }
    }
}

/// Why a message of the handshake could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error(transparent)]
    Hello(#[from] HelloError),
    #[error("the connection was closed during the handshake")]
    Closed,
    #[error(transparent)]
    Io(#[from] io::Error),
}
