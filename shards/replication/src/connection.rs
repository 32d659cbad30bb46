//! An established connection, both directions at once, until it ends.
//!
//! The node that has opened it sends pings, and each side closes it if nothing arrives for a while.
//! So a peer that has lost power, or a link that is blocked in one direction, is noticed much earlier
//! than by TCP, which needs many minutes. One task serves a connection; it holds no borrow across
//! an await.

use std::time::Duration;

use bytes::Bytes;
use rt::{Either, Instant, Shard};

use crate::config::{
    Limits, BULK_MAX_BYTES, FORMATION_MAX_BYTES, ONE_WAY_MAX_BYTES, RPC_MAX_BYTES,
};
use crate::frame::{
    count_raft, Batch, FrameError, Kind, Verified, HEADER_BYTES, ONE_WAY_HEADER_BYTES,
    REQUEST_HEADER_BYTES,
};
use crate::hello::Purpose;
use crate::outbox::{Outbox, Sender};
use crate::stats::Stats;
use crate::wire::{Ended, Reader, Wire};

/// The bytes that are read before other tasks of the shard run.
const TURN_MAX_BYTES: usize = 512 << 10;
/// A short message counts as this many bytes.
const MESSAGE_MIN_BYTES: usize = 512;
/// The longest frame with Raft messages on a heartbeat connection.
pub(crate) const BEATS_MAX_BYTES: usize = 8 << 20;

/// Handles the frames that arrive on a connection.
pub(crate) trait Sink {
    /// Handles a frame of a kind that this connection may carry. An error closes the connection.
    fn take(&self, kind: Kind, body: Bytes) -> Result<(), FrameError>;

    /// The same for a frame of Raft messages.
    fn take_raft(&self, body: Bytes, _frame: &Verified) -> Result<(), FrameError> {
        self.take(Kind::Raft, body)
    }

    /// Something has arrived from the peer.
    fn heard(&self) {}

    /// The response to a ping that was sent at this time, as the peer claims.
    fn pong(&self, sent: Instant) {
        let _ = sent;
    }

    /// A frame of this sender was written.
    fn written(&self, sender: Sender) {
        let _ = sender;
    }
}

pub(crate) struct Connection<'a> {
    pub(crate) shard: &'a Shard,
    pub(crate) limits: &'a Limits,
    pub(crate) stats: &'a Stats,
    pub(crate) purpose: Purpose,
    /// This node has opened the connection.
    pub(crate) is_ours: bool,
    pub(crate) wire: &'a Wire,
    pub(crate) outbox: &'a Outbox,
}

impl Connection<'_> {
    /// Reads and writes until either side closes the connection.
    pub(crate) async fn run(&self, sink: &impl Sink) -> Ended {
        match rt::either(self.read(sink), self.write(sink)).await {
            Either::Left(ended) | Either::Right(ended) => ended,
        }
    }

    async fn read(&self, sink: &impl Sink) -> Ended {
        let (_, silence) = self.keepalive_times();
        let mut reader = Reader::new();
        let mut yielder = rt::Yielder::new(self.shard, TURN_MAX_BYTES);
        loop {
            let limit = |kind| max_bytes(self.limits, self.purpose, kind);
            let next = reader.next(self.shard, self.wire, silence, limit);
            let (kind, frame) = match next.await {
                Ok(frame) => frame,
                Err(ended) => return ended,
            };
            let body = frame.body();
            self.stats.received(self.purpose, HEADER_BYTES + body.len());
            let messages = if kind == Kind::Raft { count_raft(&body) } else { 1 };
            let cost_bytes = body.len().max((1 + messages) * MESSAGE_MIN_BYTES);
            sink.heard();
            let taken = match (kind, <[u8; 8]>::try_from(&body[..])) {
                (Kind::Ping, Ok(ping)) => {
                    self.outbox.respond_to_ping(ping);
                    Ok(())
                }
                (Kind::Pong, Ok(ping)) => {
                    sink.pong(Instant::from_nanos(u64::from_le_bytes(ping)));
                    Ok(())
                }
                (Kind::Ping | Kind::Pong, Err(_)) => Err(FrameError::Body(kind)),
                (Kind::Raft, _) => sink.take_raft(body, &frame),
                _ => sink.take(kind, body),
            };
            if let Err(error) = taken {
                return error.into();
            }
            yielder.steps(cost_bytes).await;
        }
    }

    async fn write(&self, sink: &impl Sink) -> Ended {
        let (ping_every, silence) = self.keepalive_times();
        let mut next_ping = if self.is_ours { self.shard.now() } else { Instant::FAR };
        let mut batch = Batch::default();
        self.wire.defer_short_writes();
        loop {
            let now = self.shard.now();
            if now >= next_ping {
                batch.push(Kind::Ping, &[Bytes::copy_from_slice(&now.as_nanos().to_le_bytes())]);
                next_ping = now + ping_every;
            }
            self.outbox
                .fill(&mut batch, self.limits.write_max_bytes, |sender| sink.written(sender));
            let (frames, bytes) = (batch.frames(), batch.bytes());
            if frames == 0 {
                rt::either(self.outbox.filled(), self.shard.sleep_until(next_ping)).await;
                continue;
            }
            let mut parts = batch.take();
            if let Err(error) = self.wire.write_all(self.shard, &mut parts, silence).await {
                return error.into();
            }
            self.stats.sent(self.purpose, frames, bytes);
        }
    }

    /// The interval of pings, and the silence after which the connection is closed. A peer that is declared
    /// silent may still hear this node, which then tells it that it leads no longer.
    fn keepalive_times(&self) -> (Duration, Duration) {
        match self.purpose {
            Purpose::Heartbeat => (self.limits.beat_every, self.limits.silent_after * 3 / 2),
            _ => (self.limits.ping_every, self.limits.idle_max),
        }
    }
}

/// The longest body of a frame of this kind on a connection of this purpose.
pub(crate) fn max_bytes(
    limits: &Limits,
    purpose: Purpose,
    kind: Kind,
) -> Result<usize, FrameError> {
    let with_header = |body_bytes| Ok(REQUEST_HEADER_BYTES + body_bytes);
    match (purpose, kind) {
        (_, Kind::Ping | Kind::Pong) => Ok(8),
        (Purpose::Raft, Kind::Raft) => Ok(limits.raft_frame_max_bytes),
        (Purpose::Heartbeat, Kind::Raft) => Ok(BEATS_MAX_BYTES),
        (Purpose::Heartbeat, Kind::Notice) => Ok(ONE_WAY_HEADER_BYTES + ONE_WAY_MAX_BYTES),
        (Purpose::Rpc, Kind::Request | Kind::Response) => with_header(RPC_MAX_BYTES),
        (Purpose::Bulk, Kind::Request | Kind::Response) => with_header(BULK_MAX_BYTES),
        (Purpose::Formation, Kind::Request | Kind::Response) => with_header(FORMATION_MAX_BYTES),
        _ => Err(FrameError::Misplaced(kind)),
    }
}
