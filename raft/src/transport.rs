//! Frames between replicas: a Raft message, followed by the payloads of its entries.
//!
//! Owns: the byte layout, and every check that needs only the frame. A frame that passes these
//! checks has a form that raft-rs accepts without a panic; the group checks what depends on the
//! receiver's log. Assumes: the connection has proved the cluster and the node of the peer. Never
//! does: I/O, or an allocation whose size the peer has chosen. Pure, on any shard.
//!
//! Frame, little-endian:
//!
//! | position | bytes | field                                                         |
//! |----------|-------|---------------------------------------------------------------|
//! | 0        | 4     | length of what follows                                        |
//! | 4        | 4     | format: 1                                                     |
//! | 8        | 8     | group                                                         |
//! | 16       | 8     | id of the sending replica                                     |
//! | 24       | 8     | id of the receiving replica                                   |
//! | 32       | 4     | length of the message                                         |
//! | 36       | n     | message (`eraftpb.Message`)                                   |
//! | 36 + n   | m     | payloads, one after the other; lengths are in the descriptors |
//!
//! Group and replicas stand before the message so that a frame can be routed to its shard without
//! being decoded; they must agree with the message.

use bytes::{Buf as _, Bytes};
use prost::Message as _;
use raft_proto::eraftpb::{ConfChangeV2, Entry, EntryType, Message, MessageType};
use wal::{GroupId, ReplicaId};

use crate::entry::{self, Descriptor, EntryKind};
use crate::snapshot;
use crate::spares::{self, Spares};

const FORMAT: u32 = 1;
const HEADER_BYTES: usize = 36;

/// How many bytes of a frame are needed to know its length.
const LENGTH_BYTES: usize = 4;

/// A message that has been checked.
#[derive(Debug, Clone, PartialEq)]
pub struct Incoming {
    pub group: GroupId,
    pub message: Message,
    /// One per entry; empty for entries without payload.
    pub payloads: Vec<Bytes>,
}

/// The sender and receiver of a frame, read without decoding its message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    pub group: GroupId,
    pub from: ReplicaId,
    pub to: ReplicaId,
}

/// Why a frame is refused. The connection that brought it is closed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransportError {
    #[error("the frame ends after {0} bytes, before its declared end")]
    Short(usize),
    #[error("the frame has {0} bytes after its last payload")]
    Long(usize),
    #[error("the frame has format {0}; this version supports {FORMAT}")]
    Format(u32),
    #[error("the message cannot be decoded")]
    Message,
    /// The kind is used only within a node, or not at all by this program.
    #[error("messages of kind {0} are not accepted from peers")]
    Kind(i32),
    #[error("sender or receiver differ between frame and message")]
    Replica,
    /// No replica could install this snapshot.
    #[error("the snapshot's description is invalid")]
    Snapshot,
    /// The entry does not follow the one before it, has a lower term than that one, or carries data
    /// that is not a descriptor.
    #[error("entry {0} of the message is malformed")]
    Entry(usize),
}

/// Encodes a frame as slices for a vectored send; payload slices are not copied. `payloads` has
/// one list of slices per entry.
///
/// # Panics
/// If a payload's length is not the one in its entry's descriptor.
pub fn encode(group: GroupId, message: &Message, payloads: &[Vec<Bytes>]) -> Vec<Bytes> {
    assert_eq!(message.entries.len(), payloads.len(), "one payload per entry");
    for (entry, payload) in message.entries.iter().zip(payloads) {
        let length: usize = payload.iter().map(Bytes::len).sum();
        assert_eq!(Some(length), payload_length(entry).map(|length| length as usize));
    }
    let (mut head, slices) = (Vec::new(), payloads.iter().flatten());
    encode_head(group, message, slices.clone().map(Bytes::len).sum(), &mut head);
    std::iter::once(head.into()).chain(slices.cloned()).collect()
}

/// Appends a frame without its payloads, which must follow it.
///
/// # Panics
/// If `payload_bytes` is not the sum of the lengths in the descriptors.
pub fn encode_head(group: GroupId, message: &Message, payload_bytes: usize, out: &mut Vec<u8>) {
    assert_eq!(payload_bytes as u64, payloads_length(message), "each entry has its payload");
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    message.encode_raw(out);
    let head = &mut out[start..];
    let length = head.len() - LENGTH_BYTES + payload_bytes;
    let length = u32::try_from(length).expect("messages are split far below 4 GiB");
    for (at, number) in [(0, length), (4, FORMAT), (32, (head.len() - HEADER_BYTES) as u32)] {
        head[at..at + 4].copy_from_slice(&number.to_le_bytes());
    }
    for (at, number) in [(8, group.0), (16, message.from), (24, message.to)] {
        head[at..at + 8].copy_from_slice(&number.to_le_bytes());
    }
}

/// The length of a whole frame, from its first bytes.
pub fn frame_bytes(start: [u8; LENGTH_BYTES]) -> usize {
    LENGTH_BYTES + u32::from_le_bytes(start) as usize
}

/// Reads the route of a whole frame.
pub fn route(frame: &[u8]) -> Result<Route, TransportError> {
    let header: &[u8; HEADER_BYTES] = frame
        .get(..HEADER_BYTES)
        .and_then(|header| header.try_into().ok())
        .ok_or(TransportError::Short(frame.len()))?;
    let u32_at = |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| header[at + byte]));
    let u64_at = |at: usize| u64::from_le_bytes(std::array::from_fn(|byte| header[at + byte]));
    if u32_at(4) != FORMAT {
        return Err(TransportError::Format(u32_at(4)));
    }
    Ok(Route { group: GroupId(u64_at(8)), from: ReplicaId(u64_at(16)), to: ReplicaId(u64_at(24)) })
}

/// Decodes and checks a whole frame. Payloads are slices of it.
pub fn decode(frame: &Bytes) -> Result<Incoming, TransportError> {
    let mut rest = frame.clone();
    let incoming = decode_first(&mut rest)?;
    rest.is_empty().then_some(incoming).ok_or(TransportError::Long(rest.len()))
}

/// The same for the first of several frames, which it removes.
pub fn decode_first(frames: &mut Bytes) -> Result<Incoming, TransportError> {
    let Route { group, from, to } = route(frames)?;
    let length_at =
        |at: usize| u32::from_le_bytes(std::array::from_fn(|byte| frames[at + byte])) as usize;
    let (declared, message_bytes) = (length_at(0) + LENGTH_BYTES, length_at(32));
    if declared > frames.len() {
        return Err(TransportError::Short(frames.len()));
    }
    let short = || TransportError::Short(declared);
    let mut left = declared.checked_sub(HEADER_BYTES + message_bytes).ok_or_else(short)?;
    frames.advance(HEADER_BYTES);
    let mut incoming = Incoming { group, message: Message::default(), payloads: Vec::new() };
    let Incoming { message, payloads, .. } = &mut incoming;
    message.merge(frames.take(message_bytes)).map_err(|_| TransportError::Message)?;
    check_message(message)?;
    if (message.from, message.to) != (from.0, to.0) || from.0 == 0 || to.0 == 0 {
        return Err(TransportError::Replica);
    }
    if !message.entries.is_empty() {
        *payloads = spares::PAYLOADS.with(Spares::take);
    }
    for (at, entry) in message.entries.iter().enumerate() {
        let length = payload_length(entry).ok_or(TransportError::Entry(at))? as usize;
        left = left.checked_sub(length).ok_or_else(short)?;
        payloads.push(frames.split_to(length));
    }
    if left > 0 {
        return Err(TransportError::Long(left));
    }
    Ok(incoming)
}

pub(crate) fn payloads_length(message: &Message) -> u64 {
    message.entries.iter().filter_map(payload_length).map(u64::from).sum()
}

/// Splits an append whose payloads are together larger than `max_bytes` into several messages, each
/// with at least one entry. Returns other messages unchanged.
pub(crate) fn split_append(mut message: Message, max_bytes: u64) -> Vec<Message> {
    let length = |entry: &Entry| u64::from(payload_length(entry).unwrap_or(0));
    let mut parts = Vec::new();
    let mut sum_bytes = 0;
    for entry in std::mem::take(&mut message.entries) {
        sum_bytes += length(&entry);
        if sum_bytes > max_bytes && !message.entries.is_empty() {
            let last = &message.entries[message.entries.len() - 1];
            let (index, log_term) = (last.index, last.term);
            let next = Message { entries: Vec::new(), index, log_term, ..message.clone() };
            parts.push(std::mem::replace(&mut message, next));
            sum_bytes = length(&entry);
        }
        message.entries.push(entry);
    }
    parts.push(message);
    parts
}

fn check_message(message: &Message) -> Result<(), TransportError> {
    let kind = MessageType::try_from(message.msg_type);
    let carries_snapshot = matches!(kind, Ok(MessageType::MsgSnapshot));
    let carries_entries = match kind {
        Ok(MessageType::MsgAppend) => true,
        Ok(
            MessageType::MsgSnapshot
            | MessageType::MsgAppendResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestPreVoteResponse
            | MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgTimeoutNow,
        ) => false,
        _ => return Err(TransportError::Kind(message.msg_type)),
    };
    if !carries_entries && !message.entries.is_empty() {
        return Err(TransportError::Entry(0));
    }
    // raft-rs uses term 0 for messages that a replica sends to itself.
    if message.term == 0 || message.snapshot.is_some() != carries_snapshot {
        return Err(TransportError::Kind(message.msg_type));
    }
    if message.snapshot.as_ref().is_some_and(|snapshot| !snapshot::is_valid(snapshot)) {
        return Err(TransportError::Snapshot);
    }
    let (mut index, mut term) = (message.index, message.log_term);
    for (at, entry) in message.entries.iter().enumerate() {
        let follows = index.checked_add(1) == Some(entry.index) && entry.term >= term;
        if !follows || entry.term > message.term || !entry.context.is_empty() {
            return Err(TransportError::Entry(at));
        }
        (index, term) = (entry.index, entry.term);
    }
    Ok(())
}

/// The length of the payload that travels beside an entry; `None` if the entry is malformed.
fn payload_length(entry: &Entry) -> Option<u32> {
    match EntryType::try_from(entry.entry_type).ok()? {
        EntryType::EntryConfChange => None,
        EntryType::EntryConfChangeV2 => {
            let whole = entry.data.len() <= entry::MEMBERSHIP_MAX_BYTES;
            (whole && ConfChangeV2::decode(entry.data.clone()).is_ok()).then_some(0)
        }
        EntryType::EntryNormal if entry.data.is_empty() => Some(0),
        EntryType::EntryNormal if entry.data.len() != entry::DESCRIPTOR_BYTES => None,
        EntryType::EntryNormal => match entry::decode(&entry.data)? {
            (EntryKind::Data | EntryKind::Control(_), descriptor) => Some(descriptor.length),
            (EntryKind::Empty, Descriptor { length: 0, crc: 1.., .. }) => Some(0),
            (EntryKind::Empty | EntryKind::Membership, _) => None,
        },
    }
}
