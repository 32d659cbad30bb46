//! Frames on an established connection: a header with length, kind and checksum, then the body.
//!
//! Owns the layout (FORMAT.md, "Frames") and every check that needs nothing but the bytes. A frame
//! that fails a check closes its connection: TCP does not lose bytes, so the peer or the network is
//! faulty. Pure, on any shard. Nothing is allocated from a number that was received.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

/// The bytes before a frame's body.
pub const HEADER_BYTES: usize = 12;
/// Parts of a frame up to this length are copied into one buffer, which is cheaper than one slice
/// for each in the vectored write.
const COPY_MAX_BYTES: usize = 1024;

/// What a frame carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Eight bytes that the pong returns.
    Ping = 1,
    Pong = 2,
    /// Messages between replicas, one after the other, as `raft::transport` encodes them.
    Raft = 3,
    /// A one-way message for every shard of the peer. Error messages show this name.
    Notice = 4,
    Request = 5,
    Response = 6,
}

impl Kind {
    fn of(code: u8) -> Option<Kind> {
        Some(match code {
            1 => Kind::Ping,
            2 => Kind::Pong,
            3 => Kind::Raft,
            4 => Kind::Notice,
            5 => Kind::Request,
            6 => Kind::Response,
            _ => return None,
        })
    }
}

/// Why a frame closes its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("a frame of unknown kind {0}")]
    Kind(u8),
    #[error("a frame of kind {0:?}, which this connection does not carry")]
    Misplaced(Kind),
    #[error("a frame of {length} bytes, but the limit is {max}")]
    Long { length: usize, max: usize },
    #[error("a frame with a wrong checksum")]
    Checksum,
    #[error("a malformed frame of kind {0:?}")]
    Body(Kind),
    #[error("more concurrent requests than allowed")]
    TooManyRequests,
}

/// The first bytes of a frame, decoded. The checksum is still to be verified.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub kind: Kind,
    pub length: usize,
}

impl Header {
    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Header, FrameError> {
        let kind = Kind::of(bytes[4]).ok_or(FrameError::Kind(bytes[4]))?;
        let length = u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize;
        Ok(Header { kind, length })
    }
}

/// Verifies the checksum of a whole frame.
pub fn verify(frame: &[u8]) -> Result<(), FrameError> {
    let (covered, body) = (frame.get(..8), frame.get(HEADER_BYTES..));
    let stated = frame.get(8..HEADER_BYTES).map(|mut stated| stated.get_u32_le());
    let computed = covered.zip(body).map(|(covered, body)| checksum(covered, body));
    if stated.is_none() || stated != computed {
        return Err(FrameError::Checksum);
    }
    Ok(())
}

fn checksum(covered: &[u8], body: &[u8]) -> u32 {
    rt::crc32c_append(rt::crc32c_append(0, covered), body)
}

/// A frame whose checksum has been verified.
pub(crate) struct Verified(pub(crate) Bytes);

impl Verified {
    pub(crate) fn body(&self) -> Bytes {
        self.0.slice(HEADER_BYTES..)
    }

    /// The CRC-32C of the last bytes of the body. It reads only those before them.
    pub(crate) fn tail_crc(&self, tail_bytes: usize) -> u32 {
        let before = checksum(&self.0[..8], &self.0[HEADER_BYTES..self.0.len() - tail_bytes]);
        rt::crc32c_join(before, (&self.0[8..]).get_u32_le(), tail_bytes)
    }
}

/// Frames that are sent with one vectored write.
#[derive(Default)]
pub struct Batch {
    /// Bytes that are not in `parts` yet.
    small: BytesMut,
    parts: Vec<Bytes>,
    bytes: usize,
    frames: u64,
}

impl Batch {
    /// Appends a frame. Long slices of its body are not copied.
    ///
    /// # Panics
    /// If the body has 4 GiB or more: every caller has a far lower limit.
    pub fn push(&mut self, kind: Kind, body: &[Bytes]) {
        let body_bytes: usize = body.iter().map(Bytes::len).sum();
        let length = u32::try_from(body_bytes).expect("frames are limited far below 4 GiB");
        let mut covered = [0; 8];
        covered[..4].copy_from_slice(&length.to_le_bytes());
        covered[4] = kind as u8;
        let crc = rt::crc32c_append(0, &covered);
        let crc = body.iter().fold(crc, |crc, part| rt::crc32c_append(crc, part));
        self.small.put_slice(&covered);
        self.small.put_u32_le(crc);
        for part in body {
            if part.len() <= COPY_MAX_BYTES {
                self.small.put_slice(part);
            } else {
                self.flush();
                self.parts.push(part.clone());
            }
        }
        self.bytes += HEADER_BYTES + body_bytes;
        self.frames += 1;
    }

    fn flush(&mut self) {
        if !self.small.is_empty() {
            self.parts.push(self.small.split().freeze());
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn frames(&self) -> u64 {
        self.frames
    }

    /// Returns the slices to write, and empties the batch.
    pub fn take(&mut self) -> Vec<Bytes> {
        self.flush();
        (self.bytes, self.frames) = (0, 0);
        std::mem::take(&mut self.parts)
    }
}

/// Splits the body of a frame into the messages between replicas that it holds.
pub fn split_raft(mut body: Bytes) -> Result<Vec<Bytes>, FrameError> {
    let mut messages = Vec::new();
    while !body.is_empty() {
        messages.push(body.split_to(first_raft_bytes(&body)?));
    }
    Ok(messages)
}

/// The length of the first of them.
pub(crate) fn first_raft_bytes(body: &[u8]) -> Result<usize, FrameError> {
    let length = body.first_chunk().map(|start| raft::transport::frame_bytes(*start));
    length.filter(|length| *length <= body.len()).ok_or(FrameError::Body(Kind::Raft))
}

pub(crate) fn count_raft(mut body: &[u8]) -> usize {
    std::iter::from_fn(|| body.split_off(..first_raft_bytes(body).ok()?)).count()
}

/// A request on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    pub id: u64,
    /// How long the caller still waits.
    pub timeout_ms: u32,
    pub kind: u16,
    pub body: Bytes,
}

/// The bytes of a request before its body.
pub(crate) const REQUEST_HEADER_BYTES: usize = 16;

impl Request {
    pub(crate) fn encode(self) -> Vec<Bytes> {
        let mut head = BytesMut::with_capacity(REQUEST_HEADER_BYTES);
        head.put_u64_le(self.id);
        head.put_u32_le(self.timeout_ms);
        head.put_u16_le(self.kind);
        head.put_u16_le(0);
        vec![head.freeze(), self.body]
    }

    pub(crate) fn decode(mut frame: Bytes) -> Result<Request, FrameError> {
        if frame.len() < REQUEST_HEADER_BYTES {
            return Err(FrameError::Body(Kind::Request));
        }
        let (id, timeout_ms, kind) = (frame.get_u64_le(), frame.get_u32_le(), frame.get_u16_le());
        frame.advance(2);
        Ok(Request { id, timeout_ms, kind, body: frame })
    }
}

/// How a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Ok = 0,
    /// The receiver does not know this kind of request, or refuses it.
    Refused = 1,
    /// The caller's time was over before the response was ready.
    Late = 2,
    /// The response exceeds the limit.
    Long = 3,
}

/// A response on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub id: u64,
    pub status: Status,
    pub body: Bytes,
}

/// The bytes of a response before its body.
const RESPONSE_HEADER_BYTES: usize = 12;

impl Response {
    pub(crate) fn encode(self) -> Vec<Bytes> {
        let mut head = BytesMut::with_capacity(RESPONSE_HEADER_BYTES);
        head.put_u64_le(self.id);
        head.put_u32_le(self.status as u32);
        vec![head.freeze(), self.body]
    }

    pub(crate) fn decode(mut frame: Bytes) -> Result<Response, FrameError> {
        if frame.len() < RESPONSE_HEADER_BYTES {
            return Err(FrameError::Body(Kind::Response));
        }
        let id = frame.get_u64_le();
        let status = match frame.get_u32_le() {
            0 => Status::Ok,
            1 => Status::Refused,
            2 => Status::Late,
            3 => Status::Long,
            _ => return Err(FrameError::Body(Kind::Response)),
        };
        Ok(Response { id, status, body: frame })
    }
}

/// A one-way message on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OneWayMessage {
    pub kind: u16,
    pub body: Bytes,
}

/// The bytes of a one-way message before its body.
pub(crate) const ONE_WAY_HEADER_BYTES: usize = 4;

impl OneWayMessage {
    pub(crate) fn encode(self) -> Vec<Bytes> {
        let mut head = BytesMut::with_capacity(ONE_WAY_HEADER_BYTES);
        head.put_u16_le(self.kind);
        head.put_u16_le(0);
        vec![head.freeze(), self.body]
    }

    pub(crate) fn decode(mut frame: Bytes) -> Result<OneWayMessage, FrameError> {
        if frame.len() < ONE_WAY_HEADER_BYTES {
            return Err(FrameError::Body(Kind::Notice));
        }
        let kind = frame.get_u16_le();
        frame.advance(2);
        Ok(OneWayMessage { kind, body: frame })
    }
}

#[cfg(test)]
mod tests;
