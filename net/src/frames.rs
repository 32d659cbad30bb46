//! Divides the byte stream of a connection into request frames.
//!
//! Owns the read buffer. A frame is a 32-bit length followed by that many bytes. Key and version
//! are at its start, and are checked before the rest is read. A length field alone never determines
//! how much memory is allocated: the buffer grows with the bytes that arrive, and with the size of
//! earlier frames of the connection. Frames are slices of the buffer, never copies. Reads stop just
//! after the present frame, so that a large frame is not copied when the next one begins.
//!
//! A frame that trickles in keeps its memory for long. It therefore returns what it has reserved in
//! advance, and continues only within the memory of slow producers.

use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};

use crate::header::{self, HeaderError};
use crate::limits::{ArrivalSpeed, Charge, Network};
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
/// Frames above this wait for space in the shard's memory budget.
pub(crate) const LARGE_FRAME_BYTES: usize = 16 * 1024;
/// A large frame trickles once it is this far behind a steady speed that completes it in [`PROMPT_FRAME`].
/// With less, one retransmission would put a fast client behind the slow ones; with more, those would
/// take much of the prompt producers' reserve.
const TRICKLES_AFTER: Duration = Duration::from_millis(250);
const PROMPT_FRAME: Duration = Duration::from_secs(1);
/// After a wait for memory, a frame has this time to read the bytes that are in its socket.
const CATCH_UP: Duration = Duration::from_millis(20);
/// The space that a trickling frame keeps, so that it asks for more only if more bytes have arrived.
const TRICKLE_SPARE_BYTES: usize = 1024;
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
    /// Of the present large frame. It begins at the speed of the last one, because a slow line may
    /// pass the first bytes of each frame in a burst.
    speed: ArrivalSpeed,
    /// How long the present frame has waited for memory, and when it last did.
    memory_wait: Duration,
    resumed: rt::Instant,
    /// The size of the last frame, unless it trickled. The next one is expected to be similar.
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
            speed: ArrivalSpeed::Prompt,
            memory_wait: Duration::ZERO,
            resumed: rt::Instant::ZERO,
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

    /// The length that the frame claims which has [begun](Self::first_bytes).
    pub(crate) fn next_length(&self) -> usize {
        (&self.buffer[..LENGTH_BYTES]).get_u32() as usize
    }

    /// Sets whether the next frames count for a slow producer.
    pub(crate) fn set_slow(&mut self, is_slow: bool) {
        self.charge.set_slow(is_slow || self.speed == ArrivalSpeed::Trickle);
    }

    /// Keeps only the bytes that have arrived, and lets the next read be short. For a long wait.
    pub(crate) fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
        self.is_shrunk = true;
        // As in `wait_for_frame`, the smallest buffers are not counted.
        let is_small = self.buffer.len() <= READ_MIN_BYTES + LOOK_AHEAD_BYTES;
        self.charge.set(if is_small { 0 } else { self.buffer.len() });
        // Otherwise slow producers could wait for each other's buffers.
        self.charge.set_slow(false);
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
    /// once, except one that needs a response: then the whole frame is read first.
    pub(crate) async fn next(
        &mut self,
        idleness: &impl Idleness,
    ) -> Result<(Bytes, Charge), Ended> {
        let mut started = self.begin(idleness).await?;
        self.memory_wait = Duration::ZERO;
        let length = (&self.buffer[..LENGTH_BYTES]).get_i32();
        let max = match self.expected {
            Expected::Request => self.network.limits.frame_max_bytes,
            Expected::Login | Expected::BareToken => self.login_max_bytes,
        };
        // GSSAPI has an empty token.
        if length < 0 || (length == 0 && self.expected != Expected::BareToken) {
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
        self.receive_time =
            started.map_or(Duration::ZERO, |at| self.shard.now().saturating_since(at));
        if whole > LARGE_FRAME_BYTES && self.receive_time < PROMPT_FRAME {
            self.speed = ArrivalSpeed::Prompt;
        }
        self.last_frame_bytes = if self.speed == ArrivalSpeed::Prompt { whole } else { 0 };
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
        let mut timeout = SHRINK_AFTER.min(idle_max);
        loop {
            if self.buffer.capacity() < reserve.min(enough) + LOOK_AHEAD_BYTES {
                self.buffer.reserve(reserve + LOOK_AHEAD_BYTES);
            }
            // The smallest buffers are not counted, because the number of connections is limited.
            self.charge.set(if reserve > READ_MIN_BYTES { reserve } else { 0 });
            let read = self.stream.read_into(&mut self.buffer);
            match self.shard.timeout(timeout, read).await {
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
            timeout = idle_max - waited;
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
        while self.buffer.len() < want {
            let started = started.get_or_insert_with(|| self.shard.now());
            if self.charge.bytes() <= self.buffer.len() {
                *started = *started + self.await_space(whole, idleness).await;
                self.charge.set(self.buffer.len() + self.growth_bytes(whole));
            }
            self.grow(whole);
            self.read_some(*started, whole).await?;
        }
        Ok(())
    }

    /// Waits until the frame may take more memory, and returns how long that took.
    async fn await_space(&mut self, whole: usize, idleness: &impl Idleness) -> Duration {
        let Network { memory, stats, .. } = &self.network;
        let is_modest = || whole <= self.network.fair_share_bytes() && !memory.is_short();
        if whole <= LARGE_FRAME_BYTES || memory.has_space(self.speed) || is_modest() {
            return Duration::ZERO;
        }
        let (speed, since) = (self.speed, self.shard.now());
        // No prompt frame may wait for the overdraft while its holder waits for an earlier request.
        let may_overdraw = || speed == ArrivalSpeed::Trickle || idleness.is_idle();
        memory.wait_for_space(&mut self.charge, speed, may_overdraw).await;
        self.resumed = self.shard.now();
        let waited = self.resumed.saturating_since(since);
        self.memory_wait += waited;
        add(&stats.memory_waits, u64::from(!waited.is_zero()));
        waited
    }

    /// Waits for bytes as long as the client has time left, and reads them. It may also return without
    /// any, when the frame begins to trickle.
    async fn read_some(&mut self, started: rt::Instant, whole: usize) -> Result<(), Ended> {
        let is_large = whole > LARGE_FRAME_BYTES;
        loop {
            let now = self.shard.now();
            let waited = now.saturating_since(started);
            let mut timeout = self.timeout(waited)?.min(self.network.limits.stall_when_short);
            if is_large && self.speed == ArrivalSpeed::Prompt {
                let left = self.prompt_time_left(now, waited, whole);
                if left.is_zero() {
                    self.begin_trickle();
                    return Ok(());
                }
                timeout = timeout.min(left);
            }
            let read = self.stream.read_into(&mut self.buffer);
            match self.shard.timeout(timeout, read).await {
                Ok(Ok(0)) => return Err(Ended::CutFrame),
                Ok(Ok(bytes)) => {
                    add(&self.network.stats.bytes_in, bytes as u64);
                    return Ok(());
                }
                Ok(Err(error)) => return Err(Ended::Io(error)),
                Err(rt::Elapsed)
                    if is_large
                        && self.speed == ArrivalSpeed::Trickle
                        && self.network.memory.is_wanted() =>
                {
                    return Err(Ended::Stalled);
                }
                Err(rt::Elapsed) => {}
            }
        }
    }

    /// The time until the frame counts as trickling, if no more bytes arrive.
    fn prompt_time_left(&self, now: rt::Instant, waited: Duration, whole: usize) -> Duration {
        let have = self.buffer.len();
        let allowed = TRICKLES_AFTER + PROMPT_FRAME.mul_f32(have as f32 / whole as f32);
        let left = allowed.saturating_sub(waited);
        if have >= FIRST_GROWTH_BYTES {
            return left;
        }
        // The socket's buffer had space, so the client could send while the frame waited for memory. That
        // wait therefore counts. Otherwise each queued slow frame would keep the overdraft for 250 ms or more.
        let to_catch_up = CATCH_UP.saturating_sub(now.saturating_since(self.resumed));
        left.saturating_sub(self.memory_wait).max(to_catch_up.min(left))
    }

    #[cold]
    fn begin_trickle(&mut self) {
        let have = self.buffer.len();
        self.speed = ArrivalSpeed::Trickle;
        self.set_slow(true);
        // A longer buffer has reserved about as much as it holds, and its copy would delay the shard.
        if have < READ_AHEAD_MAX_BYTES && self.expected == Expected::Request {
            let arrived = std::mem::take(&mut self.buffer);
            self.buffer = BytesMut::with_capacity(have + TRICKLE_SPARE_BYTES);
            self.buffer.extend_from_slice(&arrived);
            self.charge.set(have + TRICKLE_SPARE_BYTES);
        }
        // If longer frames returned it too, one after the other could exceed the budget without limit.
        if have <= FIRST_GROWTH_BYTES {
            self.charge.return_overdraft();
        }
    }

    /// The rest of the frame, but at most the size of the last frame, the bytes that have arrived, or
    /// a small buffer.
    fn growth_bytes(&self, whole: usize) -> usize {
        let have = self.buffer.len();
        let expected = match self.speed {
            ArrivalSpeed::Prompt => self.last_frame_bytes,
            ArrivalSpeed::Trickle if self.network.memory.has_plenty(whole) => 0,
            // Frames that all grew in small steps would all wait before any of them is complete.
            ArrivalSpeed::Trickle => READ_AHEAD_MAX_BYTES,
        };
        whole.saturating_sub(have).clamp(1, expected.max(have).max(FIRST_GROWTH_BYTES))
    }

    /// Gives the buffer the space that is charged for this frame.
    fn grow(&mut self, whole: usize) {
        let have = self.buffer.len();
        let wanted = self.charge.bytes().min(whole) - have;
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
    }

    /// Takes a buffer for the longest frame of an unauthenticated client. Reserving could double the present one,
    /// and after a shorter read TLS would keep its own copy of the frame.
    fn grow_for_login(&mut self) {
        let mut buffer = BytesMut::with_capacity(LENGTH_BYTES + self.login_max_bytes as usize);
        buffer.extend_from_slice(&self.buffer);
        self.buffer = buffer;
    }

    /// The time that is left for a frame: its grace period, and more for every byte that has
    /// arrived.
    fn timeout(&self, waited: Duration) -> Result<Duration, Ended> {
        let limits = &self.network.limits;
        let earned = self.buffer.len() as u64 / u64::from(limits.frame_bytes_per_s.max(1));
        let allowed = limits.frame_grace + Duration::from_secs(earned);
        allowed.checked_sub(waited).filter(|left| !left.is_zero()).ok_or(Ended::Slow)
    }
}
