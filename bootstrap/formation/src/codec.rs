//! Encodes and decodes messages and the file `founding`; `FORMAT.md` has the layout.
//!
//! Decoding trusts nothing: lengths are checked against the bytes left, lists are in ascending order
//! and so have at most 256 items, and a checksum covers every byte.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes, BytesMut};
use thiserror::Error;
use uuid::Uuid;
use wal::{FieldError, Fields, NodeId, ReplicaId};

use crate::cluster::{Cluster, ClusterRef, Member};
use crate::message::{Body, Message, Replaces, Sender};
use crate::peers::{id_byte, Address, Peer, PeerSet};
use crate::stored::{Ballot, Stored};

/// No message is longer. 256 members with the longest host names take 71,000 bytes.
pub(crate) const MESSAGE_BYTES_MAX: usize = 72 * 1024;
const MESSAGE_VERSION: u8 = 2;
const FILE_MAGIC: &[u8; 8] = b"CHRONFND";
const FILE_VERSION: u32 = 1;
const CRC_BYTES: usize = 4;

/// Why bytes are not a message, or not the file `founding`.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("{0} bytes exceed the longest message, {MESSAGE_BYTES_MAX} bytes")]
    Long(usize),
    #[error("it is not a file `founding`")]
    Magic,
    #[error(
        "it has version {found}, but this release supports version {known}: run the same release \
         on every node"
    )]
    Version { found: u32, known: u32 },
    #[error("its checksum is wrong: the data is damaged")]
    Checksum,
    #[error("invalid {what}: {found}")]
    Value { what: &'static str, found: u64 },
    #[error("the node ids are not in ascending order")]
    Order,
}

impl Message {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u8(MESSAGE_VERSION);
        out.put_u8(kind(&self.body));
        put_sender(&mut out, &self.from);
        out.put_u8(id_byte(self.to));
        put_body(&mut out, &self.body);
        seal(out)
    }

    pub fn decode(bytes: &[u8]) -> Result<Message, DecodeError> {
        if bytes.len() > MESSAGE_BYTES_MAX {
            return Err(DecodeError::Long(bytes.len()));
        }
        let version = *bytes.first().ok_or(FieldError::Short)?;
        check_version(version.into(), MESSAGE_VERSION.into())?;
        let mut fields = Fields::new(unseal(bytes)?);
        let (_, kind) = (fields.u8()?, fields.u8()?);
        let from = read_sender(&mut fields)?;
        let to = read_node(&mut fields)?;
        let body = read_body(&mut fields, kind)?;
        fields.end()?;
        Ok(Message { from, to, body })
    }
}

impl Stored {
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_slice(FILE_MAGIC);
        out.put_u32_le(FILE_VERSION);
        out.put_u8(id_byte(self.node));
        out.put_slice(self.uuid.as_bytes());
        put_set(&mut out, self.list);
        put_ballot(&mut out, self.promised);
        put_vote(&mut out, &self.accepted);
        put_uuids(&mut out, &self.known);
        put_option(&mut out, self.cluster.as_ref(), put_cluster);
        seal(out)
    }

    pub fn decode(bytes: &[u8]) -> Result<Stored, DecodeError> {
        let rest = bytes.strip_prefix(FILE_MAGIC).ok_or(DecodeError::Magic)?;
        check_version(Fields::new(rest).u32()?, FILE_VERSION)?;
        let mut fields = Fields::new(unseal(bytes)?);
        fields.bytes(FILE_MAGIC.len() + size_of::<u32>())?;
        let stored = Stored {
            node: read_node(&mut fields)?,
            uuid: read_uuid(&mut fields)?,
            list: read_set(&mut fields)?,
            promised: read_ballot(&mut fields)?,
            accepted: read_vote(&mut fields)?,
            known: read_uuids(&mut fields)?,
            cluster: fields.option(read_cluster)?,
        };
        fields.end()?;
        Ok(stored)
    }
}

fn check_version(found: u32, known: u32) -> Result<(), DecodeError> {
    match found == known {
        true => Ok(()),
        false => Err(DecodeError::Version { found, known }),
    }
}

fn seal(mut out: BytesMut) -> Bytes {
    let crc = crc32c::crc32c(&out);
    out.put_u32_le(crc);
    out.freeze()
}

/// The bytes without their checksum, which is right.
fn unseal(bytes: &[u8]) -> Result<&[u8], DecodeError> {
    let (body, crc) = bytes.split_last_chunk::<CRC_BYTES>().ok_or(FieldError::Short)?;
    match crc32c::crc32c(body) == u32::from_le_bytes(*crc) {
        true => Ok(body),
        false => Err(DecodeError::Checksum),
    }
}

fn kind(body: &Body) -> u8 {
    match body {
        Body::Hello => 1,
        Body::Here { .. } => 2,
        Body::Prepare { .. } => 3,
        Body::Promise { .. } => 4,
        Body::Accept { .. } => 5,
        Body::Accepted { .. } => 6,
        Body::Behind { .. } => 7,
        Body::Formed { .. } => 8,
        Body::OtherUuid { .. } => 9,
        Body::Admit => 10,
        Body::Admitted { .. } => 11,
        Body::Removed => 12,
        Body::Invite { .. } => 13,
        Body::Apply { .. } => 14,
        Body::Waits { .. } => 15,
    }
}

fn put_body(out: &mut BytesMut, body: &Body) {
    match body {
        Body::Hello | Body::Admit | Body::Removed => {}
        Body::Here { asked } => out.put_u8(id_byte(*asked)),
        Body::Prepare { ballot, electorate } => {
            put_ballot(out, *ballot);
            put_uuids(out, electorate);
        }
        Body::Promise { ballot, accepted } => {
            put_ballot(out, *ballot);
            put_vote(out, accepted);
        }
        Body::Accept { ballot, cluster } => {
            put_ballot(out, *ballot);
            put_cluster(out, cluster);
        }
        Body::Accepted { ballot } | Body::Behind { promised: ballot } => put_ballot(out, *ballot),
        Body::Invite { cluster } => put_cluster(out, cluster),
        Body::Apply { replaces, stands_by } => {
            out.put_slice(&[*replaces as u8, (*stands_by).into()])
        }
        Body::Waits { reason } => {
            out.put_u32_le(reason.len() as u32);
            out.put_slice(reason.as_bytes());
        }
        Body::Formed { cluster, is_initial_member } => {
            out.put_u8((*is_initial_member).into());
            put_cluster(out, cluster);
        }
        Body::OtherUuid { node, known } => {
            out.put_u8(id_byte(*node));
            out.put_slice(known.as_bytes());
        }
        Body::Admitted { replica, members } => {
            out.put_u64_le(replica.0);
            out.put_u16_le(members.len() as u16);
            for Peer { node, address } in members {
                out.put_u8(id_byte(*node));
                put_address(out, address);
            }
        }
    }
}

fn put_sender(out: &mut BytesMut, sender: &Sender) {
    put_name(out, &sender.cluster_name);
    out.put_u8(id_byte(sender.node));
    out.put_slice(sender.uuid.as_bytes());
    put_address(out, &sender.address);
    put_set(out, sender.list);
    out.put_u16_le(sender.expected);
    put_option(out, sender.cluster.as_ref(), |out, cluster| {
        out.put_slice(cluster.id.as_bytes());
        out.put_u64_le(cluster.epoch);
    });
}

fn put_option<T>(out: &mut BytesMut, value: Option<T>, put: impl FnOnce(&mut BytesMut, T)) {
    out.put_u8(value.is_some().into());
    if let Some(value) = value {
        put(out, value);
    }
}

fn put_name(out: &mut BytesMut, name: &str) {
    out.put_u8(u8::try_from(name.len()).expect("the configuration was checked for long names"));
    out.put_slice(name.as_bytes());
}

fn put_set(out: &mut BytesMut, set: PeerSet) {
    set.words().into_iter().for_each(|word| out.put_u64_le(word));
}

fn put_ballot(out: &mut BytesMut, ballot: Ballot) {
    out.put_u64_le(ballot.round);
    out.put_u8(id_byte(ballot.node));
    out.put_slice(ballot.uuid.as_bytes());
}

fn put_vote(out: &mut BytesMut, vote: &Option<(Ballot, Cluster)>) {
    put_option(out, vote.as_ref(), |out, (ballot, cluster)| {
        put_ballot(out, *ballot);
        put_cluster(out, cluster);
    });
}

fn put_uuids(out: &mut BytesMut, uuids: &BTreeMap<NodeId, Uuid>) {
    out.put_u16_le(uuids.len() as u16);
    for (node, uuid) in uuids {
        out.put_u8(id_byte(*node));
        out.put_slice(uuid.as_bytes());
    }
}

fn put_cluster(out: &mut BytesMut, cluster: &Cluster) {
    out.put_slice(cluster.id.as_bytes());
    out.put_u64_le(cluster.epoch);
    out.put_u16_le(cluster.members.len() as u16);
    for Member { node, uuid, address } in &cluster.members {
        out.put_u8(id_byte(*node));
        out.put_slice(uuid.as_bytes());
        put_address(out, address);
    }
}

fn put_address(out: &mut BytesMut, address: &Address) {
    put_name(out, &address.host);
    out.put_u16_le(address.kafka_port);
    out.put_u16_le(address.raft_port);
}

fn read_node(fields: &mut Fields<'_>) -> Result<NodeId, FieldError> {
    fields.u8().map(|id| NodeId(id.into()))
}

fn read_uuid(fields: &mut Fields<'_>) -> Result<Uuid, FieldError> {
    fields.array().map(Uuid::from_bytes)
}

fn read_name(fields: &mut Fields<'_>) -> Result<String, FieldError> {
    let length = fields.u8()?;
    let text = std::str::from_utf8(fields.bytes(length.into())?);
    text.map(str::to_owned).map_err(|_| FieldError::Utf8)
}

fn read_address(fields: &mut Fields<'_>) -> Result<Address, FieldError> {
    Ok(Address { host: read_name(fields)?, kafka_port: fields.u16()?, raft_port: fields.u16()? })
}

fn read_peer(fields: &mut Fields<'_>, node: NodeId) -> Result<Peer, FieldError> {
    Ok(Peer { node, address: read_address(fields)? })
}

fn read_set(fields: &mut Fields<'_>) -> Result<PeerSet, FieldError> {
    Ok(PeerSet::from_words([fields.u64()?, fields.u64()?, fields.u64()?, fields.u64()?]))
}

fn read_ballot(fields: &mut Fields<'_>) -> Result<Ballot, DecodeError> {
    let (round, node, uuid) = (fields.u64()?, read_node(fields)?, read_uuid(fields)?);
    match round <= Ballot::ROUND_MAX {
        true => Ok(Ballot { round, node, uuid }),
        false => Err(DecodeError::Value { what: "ballot round", found: round }),
    }
}

fn read_vote(fields: &mut Fields<'_>) -> Result<Option<(Ballot, Cluster)>, DecodeError> {
    fields.option(|fields| Ok((read_ballot(fields)?, read_cluster(fields)?)))
}

/// Items behind their number, with ascending node ids: never more than 256.
fn read_nodes<T>(
    fields: &mut Fields<'_>,
    mut read: impl FnMut(&mut Fields<'_>, NodeId) -> Result<T, FieldError>,
) -> Result<Vec<T>, DecodeError> {
    let (mut last, mut items) = (None, Vec::new());
    for _ in 0..fields.u16()? {
        let node = read_node(fields)?;
        if last >= Some(node) {
            return Err(DecodeError::Order);
        }
        last = Some(node);
        items.push(read(fields, node)?);
    }
    Ok(items)
}

fn read_uuids(fields: &mut Fields<'_>) -> Result<BTreeMap<NodeId, Uuid>, DecodeError> {
    let pairs = read_nodes(fields, |fields, node| Ok((node, read_uuid(fields)?)))?;
    Ok(pairs.into_iter().collect())
}

fn read_cluster(fields: &mut Fields<'_>) -> Result<Cluster, DecodeError> {
    let (id, epoch) = (read_uuid(fields)?, fields.u64()?);
    let members = read_nodes(fields, |fields, node| {
        Ok(Member { node, uuid: read_uuid(fields)?, address: read_address(fields)? })
    })?;
    match members.is_empty() {
        true => Err(DecodeError::Value { what: "number of founding members", found: 0 }),
        false => Ok(Cluster { id, epoch, members }),
    }
}

fn read_sender(fields: &mut Fields<'_>) -> Result<Sender, FieldError> {
    Ok(Sender {
        cluster_name: read_name(fields)?,
        node: read_node(fields)?,
        uuid: read_uuid(fields)?,
        address: read_address(fields)?,
        list: read_set(fields)?,
        expected: fields.u16()?,
        cluster: fields.option::<_, FieldError>(|fields| {
            Ok(ClusterRef { id: read_uuid(fields)?, epoch: fields.u64()? })
        })?,
    })
}

fn read_body(fields: &mut Fields<'_>, kind: u8) -> Result<Body, DecodeError> {
    Ok(match kind {
        1 => Body::Hello,
        2 => Body::Here { asked: read_node(fields)? },
        3 => Body::Prepare { ballot: read_ballot(fields)?, electorate: read_uuids(fields)? },
        4 => Body::Promise { ballot: read_ballot(fields)?, accepted: read_vote(fields)? },
        5 => Body::Accept { ballot: read_ballot(fields)?, cluster: read_cluster(fields)? },
        6 => Body::Accepted { ballot: read_ballot(fields)? },
        7 => Body::Behind { promised: read_ballot(fields)? },
        8 => {
            let is_initial_member = fields.bool()?;
            Body::Formed { cluster: read_cluster(fields)?, is_initial_member }
        }
        9 => Body::OtherUuid { node: read_node(fields)?, known: read_uuid(fields)? },
        10 => Body::Admit,
        11 => {
            let replica = ReplicaId(fields.u64()?);
            Body::Admitted { replica, members: read_nodes(fields, read_peer)? }
        }
        12 => Body::Removed,
        13 => Body::Invite { cluster: read_cluster(fields)? },
        14 => {
            let replaces = match fields.u8()? {
                0 => Replaces::Nobody,
                1 => Replaces::AtSameAddress,
                2 => Replaces::Anywhere,
                found => {
                    return Err(DecodeError::Value { what: "wish to replace", found: found.into() })
                }
            };
            Body::Apply { replaces, stands_by: fields.bool()? }
        }
        15 => Body::Waits { reason: fields.string()? },
        _ => return Err(DecodeError::Value { what: "message kind", found: kind.into() }),
    })
}
