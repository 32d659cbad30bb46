//! Divides the byte stream of a connection into request frames.
//!
//! Owns the read buffer. A frame is a 32-bit length followed by that many bytes. Key and version
//! are at its start, and are checked before the rest is read. A length field alone never determines
//! how much memory is allocated: the buffer grows with the bytes that arrive, and with the size of
//! earlier frames of the connection. Frames are slices of the buffer, never copies. Reads stop just
//! after the present frame, so that a large frame is not copied when the next one begins.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};

use crate::header::{self, HeaderError};
use crate::limits::{Charge, Network};
use crate::moving::Departure;
use crate::stats::add;
use crate::tls::Transport;
use crate::unserved::Unserved;

/// Why a connection has no next frame.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Ended {
    /// The client has closed the connection between two frames, which is normal.
    #[error("the client closed the connection")]
    Eof,
    #[error("the client closed the connection inside a frame")]
    CutFrame,
    #[error("cannot read: {0}")]
    Io(#[from] std::io::Error),
    #[error("invalid frame length {0}")]
    BadLength(i32),
    #[error("{0}")]
    Header(HeaderError),
    #[error("a request body cannot be decoded")]
    BadBody,
    #[error("idle for too long")]
    Idle,
    #[error("a frame arrived too slowly")]
    Slow,
    #[error("a large frame stopped arriving while memory was short")]
    Stalled,
    #[error("closed by the broker: {0}")]
    Stopped(&'static str),
    #[error("it moves to another shard")]
    Moves(Box<Departure>),
}

/// Bytes of a length field.
const LENGTH_BYTES: usize = 4;
/// The buffer for the first read of a connection.
const READ_MIN_BYTES: usize = 16 * 1024;
/// The largest buffer that is reserved in the expectation that the next frame is as large as the
/// last one.
const READ_AHEAD_MAX_BYTES: usize = 2 * 1024 * 1024;
/// A read asks for so many bytes beyond the expected frame. If they come, they tell the length of
/// the next frame; if not, the socket is known to be empty. Either saves a system call.
const LOOK_AHEAD_BYTES: usize = 64;
/// The next read reuses the buffer if its free space holds this number of frames of the last frame's size.
const SHARING_FRAMES: usize = 16;
/// Frames above this wait for room in the shard's memory budget.
const LARGE_FRAME_BYTES: usize = 16 * 1024;
/// The buffer that a connection gets at least for a large frame.
const FIRST_GROWTH_BYTES: usize = 64 * 1024;
/// The buffer that a waiting connection keeps after [`SHRINK_AFTER`].
const IDLE_BUFFER_BYTES: usize = 1024;
const SHRINK_AFTER: Duration = Duration::from_secs(5);
/// The longest frame before authentication.
const LOGIN_FRAME_MAX_BYTES: u32 = 12 * 1024;
/// The same for the frame with an OAuth token, which may list hundreds of groups.
const BEARER_FRAME_MAX_BYTES: u32 = 64 * 1024;

const _: () = assert!(READ_MIN_BYTES <= LARGE_FRAME_BYTES);
const _: () = assert!(FIRST_GROWTH_BYTES <= READ_AHEAD_MAX_BYTES);

pub(crate) struct FrameReader {
    shard: rt::Shard,
    stream: Transport,
    network: Network,
    buffer: BytesMut,
    /// The memory of the buffer, including what is reserved for the present frame.
    charge: Charge,
    /// The size of the last frame. The next one is expected to be similar.
    last_frame_bytes: usize,
    /// Whether the next wait for a frame reserves only a small buffer, whatever the last frame's size.
    is_shrunk: bool,
    /// How long the rest of the last frame took after its first bytes.
    pub(crate) receive_time: Duration,
    /// When the wait for the next frame began. None if it was in the buffer already.
    pub(crate) waited_since: Option<rt::Instant>,
    pub(crate) expected: Expected,
    /// The longest frame if no request is expected.
    login_max_bytes: u32,
}

/// What the next frame may be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expected {
    Request,
    /// A short request of a client that has not authenticated.
    Login,
    /// A SASL token without a header, as short as those.
    BareToken,
}

/// Whether a wait for the first byte of a frame may end the connection.
pub(crate) trait Idleness {
    /// Whether no request is in flight.
    fn is_idle(&self) -> bool;
}

impl FrameReader {
    pub(crate) fn new(shard: &rt::Shard, stream: &Transport, network: &Network) -> FrameReader {
        FrameReader {
            shard: shard.clone(),
            stream: stream.clone(),
            network: network.clone(),
            buffer: BytesMut::new(),
            charge: network.memory.charge_for_requests(),
            last_frame_bytes: 0,
            is_shrunk: false,
            receive_time: Duration::ZERO,
            waited_since: Some(shard.now()),
            expected: Expected::Request,
            login_max_bytes: LOGIN_FRAME_MAX_BYTES,
        }
    }

    /// Sets whether the next frame may carry an OAuth token.
    pub(crate) fn expect_bearer_token(&mut self, is_expected: bool) {
        self.login_max_bytes =
            if is_expected { BEARER_FRAME_MAX_BYTES } else { LOGIN_FRAME_MAX_BYTES };
        if is_expected {
            self.stream.raise_limit(BEARER_FRAME_MAX_BYTES as usize);
        }
    }

    /// Waits for the first four bytes of the connection. They stay in the buffer.
    pub(crate) async fn first_bytes(&mut self, idleness: &impl Idleness) -> Result<[u8; 4], Ended> {
        self.begin(idleness).await?;
        let mut first = [0; 4];
        first.copy_from_slice(&self.buffer[..4]);
        Ok(first)
    }

    /// Whether the frame that has [begun](Self::first_bytes) needs room in the memory budget.
    pub(crate) fn next_is_large(&self) -> bool {
        (&self.buffer[..LENGTH_BYTES]).get_u32() as usize > LARGE_FRAME_BYTES - LENGTH_BYTES
    }

    /// Sets whether the next frames count for a slow producer.
    pub(crate) fn set_slow(&mut self, is_slow: bool) {
        self.charge.set_slow(is_slow);
    }

    /// Keeps only the bytes that have arrived, and lets the next read be short. For a long wait.
    pub(crate) fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
        self.is_shrunk = true;
        // As in `wait_for_frame`, the smallest buffers are not counted.
        let is_small = self.buffer.len() <= READ_MIN_BYTES + LOOK_AHEAD_BYTES;
        self.charge.set(if is_small { 0 } else { self.buffer.len() });
        // Otherwise slow producers could wait for each other's buffers.
        self.set_slow(false);
    }

    /// The bytes that were read and do not belong to a frame yet.
    pub(crate) fn take_buffer(&mut self) -> BytesMut {
        std::mem::take(&mut self.buffer)
    }

    /// Begins with the bytes that another reader of the connection has left.
    pub(crate) fn with_buffer(self, buffer: BytesMut) -> FrameReader {
        FrameReader { buffer, ..self }
    }

    /// The next frame, without its length field, and its charge. Header errors are returned at
    /// once, except one that needs an answer: then the whole frame is read first.
    pub(crate) async fn next(
        &mut self,
        idleness: &impl Idleness,
    ) -> Result<(Bytes, Charge), Ended> {
        let mut started = self.begin(idleness).await?;
        let length = (&self.buffer[..LENGTH_BYTES]).get_i32();
        let max = match self.expected {
            Expected::Request => self.network.limits.frame_max_bytes,
            Expected::Login | Expected::BareToken => self.login_max_bytes,
        };
        if length <= 0 {
            return Err(Ended::BadLength(length));
        }
        if length as u32 > max {
            return Err(Ended::BadLength(length));
        }
        let whole = LENGTH_BYTES + length as usize;
        let peeked_end = whole.min(LENGTH_BYTES + header::PEEK_BYTES);
        self.fill(peeked_end, whole, &mut started, idleness).await?;
        let peeked = &self.buffer[LENGTH_BYTES..peeked_end];
        match header::peek(peeked) {
            Ok(_) | Err(HeaderError::UnknownApiVersions { .. } | HeaderError::Refused { .. }) => {}
            Err(_) if self.expected == Expected::BareToken => {}
            Err(error) => {
                let arrived = &self.buffer[LENGTH_BYTES..whole.min(self.buffer.len())];
                let unserved = Unserved::of(arrived).filter(|_| error != HeaderError::Malformed);
                unserved.inspect(|it| it.log(&self.shard, self.stream.socket().peer_addr()));
                return Err(Ended::Header(error));
            }
        }
        self.fill(whole, whole, &mut started, idleness).await?;
        self.last_frame_bytes = whole;
        self.receive_time =
            started.map_or(Duration::ZERO, |at| self.shard.now().saturating_since(at));
        self.buffer.advance(LENGTH_BYTES);
        let frame = self.buffer.split_to(length as usize).freeze();
        self.charge.set(whole + self.buffer.len());
        let charge = self.charge.split(whole);
        Ok((frame, charge))
    }

    /// Waits for the length field of the next frame. Returns the time at which its first byte was
    /// there, if it had to wait for the others.
    async fn begin(&mut self, idleness: &impl Idleness) -> Result<Option<rt::Instant>, Ended> {
        if self.buffer.is_empty() {
            self.wait_for_frame(idleness).await?;
        }
        let mut started = None;
        self.fill(LENGTH_BYTES, LENGTH_BYTES, &mut started, idleness).await?;
        Ok(started)
    }

    async fn wait_for_frame(&mut self, idleness: &impl Idleness) -> Result<(), Ended> {
        let idle_max = self.network.limits.idle;
        let ready = self.last_frame_bytes.clamp(READ_MIN_BYTES, READ_AHEAD_MAX_BYTES);
        let mut since = self.shard.now();
        self.waited_since = Some(since);
        let mut reserve = match self.network.memory.has_plenty(ready) {
            _ if self.expected != Expected::Request => IDLE_BUFFER_BYTES,
            _ if std::mem::take(&mut self.is_shrunk) => READ_MIN_BYTES,
            true => ready,
            false => READ_MIN_BYTES,
        };
        let enough = (SHARING_FRAMES * self.last_frame_bytes).max(READ_MIN_BYTES / 4);
        let mut patience = SHRINK_AFTER.min(idle_max);
        loop {
            if self.buffer.capacity() < reserve.min(enough) + LOOK_AHEAD_BYTES {
                self.buffer.reserve(reserve + LOOK_AHEAD_BYTES);
            }
            // The smallest buffers are not counted, because the number of connections is limited.
            self.charge.set(if reserve > READ_MIN_BYTES { reserve } else { 0 });
            let read = self.stream.read_into(&mut self.buffer);
            match self.shard.timeout(patience, read).await {
                Ok(Ok(0)) => return Err(Ended::Eof),
                Ok(Ok(bytes)) => {
                    add(&self.network.stats.bytes_in, bytes as u64);
                    return Ok(());
                }
                Ok(Err(error)) => return Err(Ended::Io(error)),
                Err(rt::Elapsed) => {}
            }
            let now = self.shard.now();
            if !idleness.is_idle() {
                since = now;
            }
            let waited = now.saturating_since(since);
            if waited >= idle_max {
                return Err(Ended::Idle);
            }
            // The buffer of a connection without traffic is released.
            self.buffer = BytesMut::new();
            reserve = IDLE_BUFFER_BYTES;
            patience = idle_max - waited;
        }
    }

    /// Reads until `want` bytes are in the buffer. They belong to a frame of `whole` bytes that
    /// began at `started`, or now. That time is increased by the time for which the frame has to wait
    /// for memory, because that is not the client's fault.
    async fn fill(
        &mut self,
        want: usize,
        whole: usize,
        started: &mut Option<rt::Instant>,
        idleness: &impl Idleness,
    ) -> Result<(), Ended> {
        let is_large = whole > LARGE_FRAME_BYTES;
        while self.buffer.len() < want {
            let started = started.get_or_insert_with(|| self.shard.now());
            if is_large && self.network.memory.is_short() {
                let since = self.shard.now();
                self.network.memory.room_for(&mut self.charge, || idleness.is_idle()).await;
                let waited = self.shard.now().saturating_since(since);
                add(&self.network.stats.memory_waits, u64::from(!waited.is_zero()));
                *started = *started + waited;
            }
            self.grow(whole);
            self.read_some(*started, is_large).await?;
        }
        Ok(())
    }

    /// Waits for bytes as long as the client has time left, and reads them.
    async fn read_some(&mut self, started: rt::Instant, is_large: bool) -> Result<(), Ended> {
        let short = self.network.limits.stall_when_short;
        loop {
            let patience = self.patience(started)?;
            let read = self.stream.read_into(&mut self.buffer);
            match self.shard.timeout(patience.min(short), read).await {
                Ok(Ok(0)) => return Err(Ended::CutFrame),
                Ok(Ok(bytes)) => {
                    add(&self.network.stats.bytes_in, bytes as u64);
                    return Ok(());
                }
                Ok(Err(error)) => return Err(Ended::Io(error)),
                Err(rt::Elapsed) if is_large && self.network.memory.is_short() => {
                    return Err(Ended::Stalled);
                }
                Err(rt::Elapsed) => {}
            }
        }
    }

    /// Reserves memory for the rest of the frame, but at most the size of the last frame, twice the
    /// bytes that have arrived, or a small buffer.
    fn grow(&mut self, whole: usize) {
        let have = self.buffer.len();
        let missing = whole.saturating_sub(have).max(1);
        let trusted = self.last_frame_bytes.max(have).max(FIRST_GROWTH_BYTES);
        let wanted = missing.min(trusted);
        if self.buffer.capacity() - have < wanted {
            match self.expected {
                Expected::Request => self.buffer.reserve(wanted + LOOK_AHEAD_BYTES),
                Expected::Login | Expected::BareToken => self.grow_for_login(),
            }
            // A buffer that has doubled would take much of the next frame, which may have to wait.
            if whole > LARGE_FRAME_BYTES && self.buffer.capacity() > whole + READ_MIN_BYTES {
                drop(self.buffer.split_off(whole + LOOK_AHEAD_BYTES));
            }
        }
        self.charge.set(have + wanted);
    }

    /// Takes a buffer for the longest frame of a stranger. Reserving could double the present one,
    /// and after a shorter read TLS would keep its own copy of the frame.
    fn grow_for_login(&mut self) {
        let mut buffer = BytesMut::with_capacity(LENGTH_BYTES + self.login_max_bytes as usize);
        buffer.extend_from_slice(&self.buffer);
        self.buffer = buffer;
    }

    /// The time that is left for a frame: its grace period, and more for every byte that has
    /// arrived.
    fn patience(&self, started: rt::Instant) -> Result<Duration, Ended> {
        let limits = &self.network.limits;
        let earned = self.buffer.len() as u64 / u64::from(limits.frame_bytes_per_s.max(1));
        let allowed = limits.frame_grace + Duration::from_secs(earned);
        let waited = self.shard.now().saturating_since(started);
        allowed.checked_sub(waited).filter(|left| !left.is_zero()).ok_or(Ended::Slow)
    }
}
