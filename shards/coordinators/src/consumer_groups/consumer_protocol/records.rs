//! Kafka's records of the consumer protocol in `__consumer_offsets`, from the published schemas: keys
//! of the kinds 3 and 5 to 8, values of version 0. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use uuid::Uuid;

use super::{PartitionId, Partitions};
use crate::consumer_groups::memory;
use crate::journal::RawRecord;
use crate::wire::{by_topic, exactly, Reader, RecordError, Writer};

const EPOCH: i16 = 3;
const SUBSCRIBER: i16 = 5;
const ASSIGNMENT_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const PROGRESS: i16 = 8;

/// What a record says of its group, or of the member with this id. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerRecord {
    /// The group epoch, and a hash of the subscribed topics.
    Epoch(Option<(i32, i64)>),
    Subscriber(String, Option<Subscriber>),
    AssignmentEpoch(Option<i32>),
    Target(String, Option<Partitions>),
    Progress(String, Option<Progress>),
}

/// What a member has said of itself: ConsumerGroupMemberMetadataValue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscriber {
    pub instance_id: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    /// Empty for none.
    pub regex: String,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<String>,
    /// Set if the member uses JoinGroup.
    pub classic: Option<Classic>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Classic {
    pub session_timeout_ms: i32,
    pub protocols: Vec<(String, Bytes)>,
}

/// Partitions, each with the member epoch in which the member got it (KIP-1251).
pub type Holdings = BTreeMap<PartitionId, i32>;

/// How far a member has come towards its target: ConsumerGroupCurrentMemberAssignmentValue.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Progress {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub assigned: Holdings,
    /// The member was told to give these up and has not confirmed it.
    pub revoking: Holdings,
    /// Other members still hold a part of its target.
    pub waits: bool,
}

/// Kafka's states of a member, besides 0 for a stable one.
const UNREVOKED: u8 = 1;
const UNRELEASED: u8 = 2;

/// What a member counts towards the size of its group, besides its strings.
const MEMBER_BYTES: usize = 128;

impl Subscriber {
    pub(super) fn expression(&self) -> Option<&String> {
        Some(&self.regex).filter(|it| !it.is_empty())
    }

    /// What the member with this id counts towards the size of its group.
    pub(super) fn size_bytes(&self, id: &str) -> usize {
        let optional = [&self.instance_id, &self.rack, &self.assignor].into_iter().flatten();
        let strings = [&self.client_id, &self.client_host, &self.regex].into_iter();
        let strings = strings.chain(optional).chain(&self.topics).map(String::len);
        let protocols = self.classic.iter().flat_map(|it| &it.protocols);
        let protocols = protocols.map(|(name, metadata)| name.len() + metadata.len());
        MEMBER_BYTES + id.len() + strings.chain(protocols).sum::<usize>()
    }

    /// An estimate of the member's memory, without its partitions.
    pub(super) fn kept_bytes(&self, id: &str) -> usize {
        let items = self.topics.len() + self.classic.as_ref().map_or(0, |it| it.protocols.len());
        // The first entries of a member's maps take space for eleven each.
        3 * memory::MEMBER_BYTES + self.size_bytes(id) + items * memory::ITEM_BYTES
    }
}

impl ConsumerRecord {
    pub(crate) fn encode(&self, group: &str) -> RawRecord {
        let (kind, member, value) = match self {
            Self::Epoch(it) => (
                EPOCH,
                None,
                Writer::value(it, |out, (epoch, hash)| {
                    out.i32(*epoch);
                    out.tagged(&[(0, &hash.to_be_bytes())]);
                }),
            ),
            Self::Subscriber(id, it) => (SUBSCRIBER, Some(id), Writer::value(it, write_subscriber)),
            Self::AssignmentEpoch(it) => (
                ASSIGNMENT_EPOCH,
                None,
                Writer::value(it, |out, epoch| {
                    out.i32(*epoch);
                    out.tagged(&[]);
                }),
            ),
            Self::Target(id, it) => (TARGET, Some(id), Writer::value(it, write_target)),
            Self::Progress(id, it) => (PROGRESS, Some(id), Writer::value(it, write_progress)),
        };
        let mut key = Writer::new();
        key.i16(kind);
        key.string(group);
        member.into_iter().for_each(|member| key.string(member));
        (key.finish(), value)
    }

    /// `key` stands after the kind. Returns the group with the record.
    pub(crate) fn decode(
        kind: i16,
        mut key: Reader<'_>,
        value: Option<&[u8]>,
    ) -> Result<(String, ConsumerRecord), RecordError> {
        if !matches!(kind, EPOCH | SUBSCRIBER..=PROGRESS) {
            return Err(RecordError::UnknownKey(kind));
        }
        let (group, value) = (key.string("group")?, (kind, value));
        let record = match kind {
            EPOCH => Self::Epoch(read(value, |reader| {
                let (epoch, hash) = (reader.i32("epoch")?, first_tag(reader)?.unwrap_or(&[0; 8]));
                Ok((epoch, i64::from_be_bytes(exactly(hash, "hash")?)))
            })?),
            SUBSCRIBER => Self::Subscriber(key.string("member")?, read(value, read_subscriber)?),
            ASSIGNMENT_EPOCH => Self::AssignmentEpoch(read(value, |reader| reader.i32("epoch"))?),
            TARGET => {
                let target = read(value, |reader| read_holdings(reader, 0))?;
                Self::Target(key.string("member")?, target.map(|it| it.into_keys().collect()))
            }
            _ => Self::Progress(key.string("member")?, read(value, read_progress)?),
        };
        key.finish()?;
        Ok((group, record))
    }
}

fn write_subscriber(out: &mut Writer, member: &Subscriber) {
    out.compact_nullable(member.instance_id.as_deref());
    out.compact_nullable(member.rack.as_deref());
    out.compact_string(&member.client_id);
    out.compact_string(&member.client_host);
    out.compact_array(member.topics.iter(), |out, topic| out.compact_string(topic));
    out.compact_string(&member.regex);
    out.i32(member.rebalance_timeout_ms);
    out.compact_nullable(member.assignor.as_deref());
    let mut tag = Writer::new();
    tag.raw(&[member.classic.is_some().into()]);
    if let Some(classic) = &member.classic {
        tag.i32(classic.session_timeout_ms);
        tag.compact_array(classic.protocols.iter(), |out, (name, metadata)| {
            out.compact_string(name);
            out.compact_array(metadata.chunks(1), Writer::raw);
            out.tagged(&[]);
        });
        tag.tagged(&[]);
    }
    out.tagged(&[(0, &tag.finish())]);
}

fn write_target(out: &mut Writer, target: &Partitions) {
    out.compact_array(by_topic(target.iter().copied()).into_iter(), |out, (topic, numbers)| {
        out.raw(topic.as_bytes());
        out.compact_array(numbers.into_iter(), Writer::i32);
        out.tagged(&[]);
    });
    out.tagged(&[]);
}

fn write_progress(out: &mut Writer, progress: &Progress) {
    out.i32(progress.epoch);
    out.i32(progress.previous_epoch);
    let is_revoking = !progress.revoking.is_empty();
    out.raw(&[if progress.waits {
        UNRELEASED
    } else if is_revoking {
        UNREVOKED
    } else {
        0
    }]);
    for holdings in [&progress.assigned, &progress.revoking] {
        let topics =
            by_topic(holdings.iter().map(|((topic, number), epoch)| (topic, (*number, *epoch))));
        out.compact_array(topics.into_iter(), |out, (topic, held)| {
            let mut epochs = Writer::new();
            epochs.compact_array(held.iter().map(|(_, epoch)| *epoch), Writer::i32);
            out.raw(topic.as_bytes());
            out.compact_array(held.iter().map(|(number, _)| *number), Writer::i32);
            out.tagged(&[(0, &epochs.finish())]);
        });
    }
    out.tagged(&[]);
}

fn read<T>(
    (key, value): (i16, Option<&[u8]>),
    fields: impl FnOnce(&mut Reader<'_>) -> Result<T, RecordError>,
) -> Result<Option<T>, RecordError> {
    Reader::value(key, value, |reader| {
        reader.set_compact(true);
        fields(reader)
    })
}

fn compact(bytes: &[u8]) -> Reader<'_> {
    let mut reader = Reader::new(bytes);
    reader.set_compact(true);
    reader
}

/// Reads the tagged fields of a structure, and returns the one with tag 0.
fn first_tag<'a>(reader: &mut Reader<'a>) -> Result<Option<&'a [u8]>, RecordError> {
    let mut first = None;
    reader.tagged(|tag, bytes| {
        first = first.or((tag == 0).then_some(bytes));
        Ok(())
    })?;
    Ok(first)
}

fn read_subscriber(reader: &mut Reader<'_>) -> Result<Subscriber, RecordError> {
    Ok(Subscriber {
        instance_id: reader.nullable("instance id")?,
        rack: reader.nullable("rack")?,
        client_id: reader.string("client id")?,
        client_host: reader.string("client host")?,
        topics: reader.array("topics", |reader| reader.string("topic"))?.into_iter().collect(),
        regex: reader.nullable("regex")?.unwrap_or_default(),
        rebalance_timeout_ms: reader.i32("rebalance timeout")?,
        assignor: reader.nullable("assignor")?,
        classic: match first_tag(reader)? {
            Some([1, classic @ ..]) => Some(read_classic(&mut compact(classic))?),
            _ => None,
        },
    })
}

fn read_classic(reader: &mut Reader<'_>) -> Result<Classic, RecordError> {
    let session_timeout_ms = reader.i32("session timeout")?;
    let protocols = reader.array("protocols", |reader| {
        let protocol = (reader.string("protocol")?, reader.bytes("metadata")?);
        reader.skip_tags().map(|()| protocol)
    })?;
    Ok(Classic { session_timeout_ms, protocols })
}

fn read_progress(reader: &mut Reader<'_>) -> Result<Progress, RecordError> {
    let (epoch, previous_epoch) = (reader.i32("epoch")?, reader.i32("previous epoch")?);
    let waits = reader.raw("state")? == [UNRELEASED];
    let (assigned, revoking) = (read_holdings(reader, epoch)?, read_holdings(reader, epoch)?);
    Ok(Progress { epoch, previous_epoch, assigned, revoking, waits })
}

/// Partitions without an epoch of their own get this one.
fn read_holdings(reader: &mut Reader<'_>, epoch: i32) -> Result<Holdings, RecordError> {
    let numbers =
        |reader: &mut Reader<'_>| reader.array("partitions", |reader| reader.i32("partition"));
    let topics = reader.array("topics", |reader| {
        let topic = Uuid::from_bytes(reader.raw("topic id")?);
        let partitions = numbers(reader)?.into_iter().map(move |number| (topic, number));
        let epochs = first_tag(reader)?.map(|tag| numbers(&mut compact(tag))).transpose()?;
        Ok(partitions.zip(epochs.into_iter().flatten().chain(std::iter::repeat(epoch))))
    })?;
    Ok(topics.into_iter().flatten().collect())
}
