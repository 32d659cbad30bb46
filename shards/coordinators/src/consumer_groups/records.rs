//! Kafka's own record formats inside `__consumer_offsets`, so that existing tools can read the
//! topic: OffsetCommitKey v0-v1 and OffsetCommitValue v0-v4, GroupMetadataKey v2 and
//! GroupMetadataValue v0-v4. Both directions, from the published schemas; big-endian.
//!
//! Groups are written as v3, like Kafka 4.1 does, and commits as v4, the first version with tagged
//! fields: an offset belongs to a topic id, and Kafka's schema has tag 0 for it. Version 4 is read
//! by Kafka from 3.5 on, which skips tags that it does not know. If a client set a retention for
//! its offset, Kafka writes v1, which has no field for the topic id. This broker stores the
//! retention under a tag of its own instead.
//!
//! A key without a value is a tombstone. Decoding trusts nothing: hostile bytes give an error, and
//! nothing is allocated from a count that exceeds the bytes left. Keys of other kinds are reported;
//! `expiry`, `share_protocol` and `streams_protocol` read their own.

use bytes::Bytes;

use uuid::Uuid;

use super::consumer_protocol::records::ConsumerRecord;
pub use crate::journal::RawRecord;
pub use crate::wire::RecordError;
use crate::wire::{exactly, Reader, Writer};

/// What a record says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// `None` removes the offset.
    Offset(OffsetKey, Option<OffsetValue>),
    /// `None` removes the group.
    Group(String, Option<GroupValue>),
    /// A part of a group of the consumer protocol.
    Consumer(String, ConsumerRecord),
}

/// Whose offset: OffsetCommitKey.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OffsetKey {
    pub group: String,
    pub topic: String,
    pub partition: i32,
}

/// A committed offset: OffsetCommitValue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetValue {
    pub offset: i64,
    /// -1 if the client sent none.
    pub leader_epoch: i32,
    pub metadata: String,
    pub commit_timestamp: i64,
    /// Set when the client asked for a retention of its own (OffsetCommit v2-v4); else -1.
    pub expire_timestamp: i64,
    /// The topic whose offset it is: a later topic of the same name begins without. Nil in records
    /// of other programs: those belong to the current topic of that name.
    pub topic_id: Uuid,
}

/// A group's generation: GroupMetadataValue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupValue {
    /// Empty: the group only keeps offsets.
    pub protocol_type: String,
    pub generation: i32,
    pub protocol: Option<String>,
    pub leader: Option<String>,
    /// Wall clock of the last change of state, or -1.
    pub state_timestamp: i64,
    pub members: Vec<MemberValue>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberValue {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub subscription: Bytes,
    pub assignment: Bytes,
}

impl GroupValue {
    /// The length of the encoded value, without encoding it.
    pub(crate) fn size_bytes(&self) -> usize {
        let text = |text: &str| 2 + text.len();
        let nullable = |value: &Option<String>| value.as_deref().map_or(2, text);
        let member = |member: &MemberValue| {
            text(&member.member_id)
                + nullable(&member.instance_id)
                + text(&member.client_id)
                + text(&member.client_host)
                + 8
                + (4 + member.subscription.len())
                + (4 + member.assignment.len())
        };
        let head = text(&self.protocol_type) + nullable(&self.protocol) + nullable(&self.leader);
        let members: usize = self.members.iter().map(member).sum();
        2 + head + 4 + 8 + 4 + members
    }
}

const OFFSET_KEY_MAX: i16 = 1;
const GROUP_KEY: i16 = 2;
/// The first version of both values with compact lengths and tagged fields.
const FLEXIBLE: i16 = 4;

/// Of a commit: Kafka's `topicId`, 16 bytes.
const TOPIC_ID_TAG: u32 = 0;
/// Of a commit: the time at which it expires, an int64. Specific to this broker; Kafka numbers its
/// tags from 0.
const EXPIRE_TAG: u32 = 10_000;

impl Record {
    pub fn encode(&self) -> RawRecord {
        match self {
            Record::Offset(key, value) => {
                (encode_offset_key(key), value.as_ref().map(encode_offset_value))
            }
            Record::Consumer(group, record) => record.encode(group),
            Record::Group(group, value) => {
                let mut key = Writer::new();
                key.i16(GROUP_KEY);
                key.string(group);
                (key.finish(), value.as_ref().map(encode_group_value))
            }
        }
    }

    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Record, RecordError> {
        let mut reader = Reader::new(key);
        let kind = reader.i16("key version")?;
        match kind {
            0..=OFFSET_KEY_MAX => {
                let key = OffsetKey {
                    group: reader.string("group")?,
                    topic: reader.string("topic")?,
                    partition: reader.i32("partition")?,
                };
                reader.finish()?;
                Ok(Record::Offset(key, value.map(decode_offset_value).transpose()?))
            }
            GROUP_KEY => {
                let group = reader.string("group")?;
                reader.finish()?;
                Ok(Record::Group(group, value.map(decode_group_value).transpose()?))
            }
            kind => ConsumerRecord::decode(kind, reader, value)
                .map(|(group, record)| Record::Consumer(group, record)),
        }
    }
}

fn encode_offset_key(key: &OffsetKey) -> Bytes {
    let mut out = Writer::new();
    out.i16(OFFSET_KEY_MAX);
    out.string(&key.group);
    out.string(&key.topic);
    out.i32(key.partition);
    out.finish()
}

fn encode_offset_value(value: &OffsetValue) -> Bytes {
    let mut out = Writer::new();
    out.i16(FLEXIBLE);
    out.i64(value.offset);
    out.i32(value.leader_epoch);
    out.compact_string(&value.metadata);
    out.i64(value.commit_timestamp);
    let expires = value.expire_timestamp.to_be_bytes();
    let mut tagged: Vec<(u32, &[u8])> = Vec::with_capacity(2);
    if !value.topic_id.is_nil() {
        tagged.push((TOPIC_ID_TAG, value.topic_id.as_bytes()));
    }
    if value.expire_timestamp >= 0 {
        tagged.push((EXPIRE_TAG, &expires));
    }
    out.tagged(&tagged);
    out.finish()
}

fn decode_offset_value(bytes: &[u8]) -> Result<OffsetValue, RecordError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16("value version")?;
    if !(0..=FLEXIBLE).contains(&version) {
        return Err(RecordError::UnknownValue { key: OFFSET_KEY_MAX, version });
    }
    let compact = version >= FLEXIBLE;
    reader.set_compact(compact);
    let mut value = OffsetValue {
        offset: reader.i64("offset")?,
        leader_epoch: if version >= 3 { reader.i32("leader epoch")? } else { -1 },
        metadata: reader.string("metadata")?,
        commit_timestamp: reader.i64("commit timestamp")?,
        // Any negative time is none.
        expire_timestamp: if version == 1 { reader.i64("expire timestamp")?.max(-1) } else { -1 },
        topic_id: Uuid::nil(),
    };
    if compact {
        reader.tagged(|tag, bytes| {
            match tag {
                TOPIC_ID_TAG => value.topic_id = Uuid::from_bytes(exactly(bytes, "topic id")?),
                EXPIRE_TAG => {
                    let time = i64::from_be_bytes(exactly(bytes, "expire timestamp")?);
                    value.expire_timestamp = time.max(-1);
                }
                _ => {}
            }
            Ok(())
        })?;
    }
    reader.finish()?;
    Ok(value)
}

fn encode_group_value(value: &GroupValue) -> Bytes {
    let mut out = Writer::new();
    out.i16(3);
    out.string(&value.protocol_type);
    out.i32(value.generation);
    out.nullable(value.protocol.as_deref());
    out.nullable(value.leader.as_deref());
    out.i64(value.state_timestamp);
    out.count(value.members.len());
    for member in &value.members {
        out.string(&member.member_id);
        out.nullable(member.instance_id.as_deref());
        out.string(&member.client_id);
        out.string(&member.client_host);
        out.i32(member.rebalance_timeout_ms);
        out.i32(member.session_timeout_ms);
        out.bytes(&member.subscription);
        out.bytes(&member.assignment);
    }
    out.finish()
}

fn decode_group_value(bytes: &[u8]) -> Result<GroupValue, RecordError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16("value version")?;
    if !(0..=FLEXIBLE).contains(&version) {
        return Err(RecordError::UnknownValue { key: GROUP_KEY, version });
    }
    let compact = version >= FLEXIBLE;
    reader.set_compact(compact);
    let mut value = GroupValue {
        protocol_type: reader.string("protocol type")?,
        generation: reader.i32("generation")?,
        protocol: reader.nullable("protocol")?,
        leader: reader.nullable("leader")?,
        state_timestamp: if version >= 2 { reader.i64("state timestamp")? } else { -1 },
        members: Vec::new(),
    };
    for _ in 0..reader.count("members")? {
        value.members.push(decode_member(&mut reader, version)?);
    }
    if compact {
        reader.skip_tags()?;
    }
    reader.finish()?;
    Ok(value)
}

fn decode_member(reader: &mut Reader<'_>, version: i16) -> Result<MemberValue, RecordError> {
    let member_id = reader.string("member id")?;
    let instance_id = if version >= 3 { reader.nullable("group instance id")? } else { None };
    let client_id = reader.string("client id")?;
    let client_host = reader.string("client host")?;
    let rebalance = if version >= 1 { Some(reader.i32("rebalance timeout")?) } else { None };
    let session_timeout_ms = reader.i32("session timeout")?;
    let member = MemberValue {
        member_id,
        instance_id,
        client_id,
        client_host,
        // Version 0 knew one timeout for both.
        rebalance_timeout_ms: rebalance.unwrap_or(session_timeout_ms),
        session_timeout_ms,
        subscription: reader.bytes("subscription")?,
        assignment: reader.bytes("assignment")?,
    };
    if version >= FLEXIBLE {
        reader.skip_tags()?;
    }
    Ok(member)
}

#[cfg(test)]
mod tests;
