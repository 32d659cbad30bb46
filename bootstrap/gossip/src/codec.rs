//! Encodes what foca tells other nodes; `FORMAT.md` has the layout.
//!
//! The receiver of a datagram is given by its UUID and its generation. A node that joins knows addresses only, so it writes
//! a nil UUID, and every receiver takes that for its own.
//!
//! foca accepts any number of nodes, so the codec limits how many a sender can name.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::{Buf, BufMut};
use foca::{Header, Message, State};
use thiserror::Error;
use uuid::Uuid;
use wal::{FieldError, Fields, NodeId};

use crate::member::Member;

/// The shortest update: a node with a name of one letter, its incarnation and its state.
pub(crate) const UPDATE_BYTES_MIN: usize = 37;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum CodecError {
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("invalid {what}: {found}")]
    Value { what: &'static str, found: u8 },
    #[error("the host name is not printable")]
    Host,
    #[error("its sender calls itself another node than its frame does")]
    Sender,
    #[error("the datagram is full")]
    Full,
}

/// What the next datagram may contain.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    /// Who has sent it.
    pub sender: Uuid,
    /// If there are too many nodes already: these, and no others are accepted.
    pub known: Option<BTreeSet<Uuid>>,
}

/// Knows the node that it decodes for.
pub(crate) struct Codec {
    own: Uuid,
    limits: Rc<RefCell<Limits>>,
    /// The sender of the datagram that is decoded, as it describes itself.
    source: Option<foca::Member<Member>>,
}

impl Codec {
    /// `limits` must be set before each datagram is decoded.
    pub(crate) fn new(own: Uuid, limits: Rc<RefCell<Limits>>) -> Codec {
        Codec { own, limits, source: None }
    }

    fn accepts(&self, node: Uuid) -> bool {
        let limits = self.limits.borrow();
        node == self.own || limits.known.as_ref().is_none_or(|known| known.contains(&node))
    }
}

impl foca::Codec<Member> for Codec {
    type Error = CodecError;

    fn encode_header(
        &mut self,
        header: &Header<Member>,
        target: impl BufMut,
    ) -> Result<(), CodecError> {
        let mut out = Vec::new();
        put_member(&mut out, &header.src);
        out.put_u16_le(header.src_incarnation);
        out.put_slice(header.dst.uuid.as_bytes());
        out.put_u64_le(header.dst.generation);
        put_message(&mut out, &header.message);
        put_all(&out, target)
    }

    fn decode_header(&mut self, mut source: impl Buf) -> Result<Header<Member>, CodecError> {
        let mut fields = Fields::new(source.chunk());
        let src = read_member(&mut fields)?;
        if src.uuid != self.limits.borrow().sender {
            return Err(CodecError::Sender);
        }
        let src_incarnation = fields.u16()?;
        self.source = Some(foca::Member::new(src.clone(), src_incarnation, State::Alive));
        let mut dst = Member::anyone(String::new(), 0);
        let uuid = Uuid::from_bytes(fields.array()?);
        dst.uuid = if uuid.is_nil() { self.own } else { uuid };
        dst.generation = fields.u64()?;
        let message = read_message(&mut fields)?;
        source.advance(source.remaining() - fields.remaining());
        Ok(Header { src, src_incarnation, dst, message })
    }

    fn encode_member(
        &mut self,
        member: &foca::Member<Member>,
        target: impl BufMut,
    ) -> Result<(), CodecError> {
        let mut out = Vec::new();
        put_member(&mut out, member.id());
        out.put_u16_le(member.incarnation());
        out.put_u8(match member.state() {
            State::Alive => 0,
            State::Suspect => 1,
            State::Down => 2,
        });
        put_all(&out, target)
    }

    fn decode_member(&mut self, mut source: impl Buf) -> Result<foca::Member<Member>, CodecError> {
        let mut fields = Fields::new(source.chunk());
        let (id, incarnation) = (read_member(&mut fields)?, fields.u16()?);
        let state = match fields.u8()? {
            0 => State::Alive,
            1 => State::Suspect,
            2 => State::Down,
            found => return Err(CodecError::Value { what: "state", found }),
        };
        source.advance(source.remaining() - fields.remaining());
        match &self.source {
            // The rest of the datagram counts, so this becomes something that foca knows already.
            Some(sender) if !self.accepts(id.uuid) => Ok(sender.clone()),
            _ => Ok(foca::Member::new(id, incarnation, state)),
        }
    }
}

fn put_all(bytes: &[u8], mut target: impl BufMut) -> Result<(), CodecError> {
    if bytes.len() > target.remaining_mut() {
        return Err(CodecError::Full);
    }
    target.put_slice(bytes);
    Ok(())
}

fn put_member(out: &mut Vec<u8>, member: &Member) {
    out.put_i32_le(member.node.0);
    out.put_slice(member.uuid.as_bytes());
    out.put_u64_le(member.generation);
    out.put_u16_le(member.gossip_port);
    out.put_u16_le(member.raft_port);
    let length = u8::try_from(member.host.len()).expect("the settings limit it");
    out.put_u8(length);
    out.put_slice(member.host.as_bytes());
}

fn read_member(fields: &mut Fields<'_>) -> Result<Member, CodecError> {
    let node = NodeId(fields.i32()?);
    let (uuid, generation) = (Uuid::from_bytes(fields.array()?), fields.u64()?);
    let ports = [fields.u16()?, fields.u16()?];
    let length = fields.u8()?;
    let host = fields.bytes(length.into())?;
    if host.is_empty() || !host.iter().all(u8::is_ascii_graphic) {
        return Err(CodecError::Host);
    }
    let host = String::from_utf8_lossy(host).into_owned();
    Ok(Member::new(node, uuid, generation, host, ports))
}

fn put_message(out: &mut Vec<u8>, message: &Message<Member>) {
    let (kind, third, number) = match message {
        Message::Ping(number) => (0, None, *number),
        Message::Ack(number) => (1, None, *number),
        Message::PingReq { target, probe_number } => (2, Some(target), *probe_number),
        Message::IndirectPing { origin, probe_number } => (3, Some(origin), *probe_number),
        Message::IndirectAck { target, probe_number } => (4, Some(target), *probe_number),
        Message::ForwardedAck { origin, probe_number } => (5, Some(origin), *probe_number),
        Message::Announce => (6, None, 0),
        Message::Feed => (7, None, 0),
        Message::Gossip => (8, None, 0),
        Message::Broadcast => (9, None, 0),
        Message::TurnUndead => (10, None, 0),
    };
    out.put_u8(kind);
    out.put_u8(number);
    third.into_iter().for_each(|member| put_member(out, member));
}

fn read_message(fields: &mut Fields<'_>) -> Result<Message<Member>, CodecError> {
    let (kind, probe_number) = (fields.u8()?, fields.u8()?);
    Ok(match kind {
        0 => Message::Ping(probe_number),
        1 => Message::Ack(probe_number),
        2 => Message::PingReq { target: read_member(fields)?, probe_number },
        3 => Message::IndirectPing { origin: read_member(fields)?, probe_number },
        4 => Message::IndirectAck { target: read_member(fields)?, probe_number },
        5 => Message::ForwardedAck { origin: read_member(fields)?, probe_number },
        6 => Message::Announce,
        7 => Message::Feed,
        8 => Message::Gossip,
        9 => Message::Broadcast,
        10 => Message::TurnUndead,
        found => return Err(CodecError::Value { what: "message", found }),
    })
}
