//! A restore point: its head is a short [`Summary`], and its body has the [`Changes`] of the catalog (FORMAT.md section 5).
//! Pure; any shard.

use bytes::{BufMut, Bytes};
use metadata::TopicId;
use uuid::Uuid;
use wal::{FieldError, Fields};

use super::{
    read_all, require, write_list, write_text, FormatError, Kind, Reference, HEADER_BYTES, VERSION,
    VERSION_OF_LEVEL_13,
};

/// A read of this length has the header and the summary of any restore point.
pub(crate) const SUMMARY_MAX_BYTES: u64 = 1024;
const REASON_MAX_BYTES: usize = 600;
/// The flags of a [`PartitionState`].
const HAS_MANIFEST: u8 = 1;
const HAS_CORRUPTION: u8 = 2;
const HAS_VALIDATION: u8 = 4;

/// Whether a restore point can be restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Quality {
    /// Some partitions may lack records, so transactions may be half applied.
    #[default]
    Inconsistent = 0,
    /// It has all that was acknowledged before its time, and of each committed transaction all or nothing.
    Consistent = 1,
    /// A cluster has taken the prefix, to restore the catalog that this restore point has.
    Claim = 2,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// From 1 on, without gaps.
    pub number: u64,
    /// The id of the cluster that owns the prefix, and the term of `__meta` in which it wrote this.
    pub cluster: String,
    pub term: u64,
    pub time_ms: i64,
    pub interval_ms: u32,
    pub quality: Quality,
    /// Why it is not consistent, and how much is missing.
    pub reason: String,
    pub behind_partitions: u32,
    pub behind_bytes: u64,
    /// The checksum of the restore point before it.
    pub previous_crc: u32,
    // The following are numbers of restore points up to this one; 0 stands for none.
    /// The last one that has the whole catalog.
    pub full: u64,
    /// The last consistent one, and its time.
    pub consistent: u64,
    pub consistent_ms: i64,
    /// The last claim.
    pub claim: u64,
    /// Restore points before this one may have lost objects. It is a full one.
    pub oldest: u64,
}

impl Summary {
    pub fn key(number: u64) -> String {
        format!("{}/{number:020}", Kind::RestorePoint.directory())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.full == self.number
    }

    /// The chunks of the restore point, and its checksum.
    pub fn encode(&self, changes: &Changes) -> (Vec<Bytes>, u32) {
        let (mut out, body) = (Vec::new(), changes.encode());
        let Summary { number, term, full, consistent, claim, oldest, behind_bytes, .. } = *self;
        [number, term, full, consistent, claim, oldest, behind_bytes]
            .into_iter()
            .for_each(|it| out.put_u64_le(it));
        out.put_i64_le(self.time_ms);
        out.put_i64_le(self.consistent_ms);
        let numbers =
            [self.interval_ms, self.behind_partitions, self.previous_crc, body.len() as u32];
        numbers.into_iter().chain([crc32c::crc32c(&body)]).for_each(|it| out.put_u32_le(it));
        out.put_u8(self.quality as u8);
        write_text(&mut out, &self.cluster);
        let cut = (0..=REASON_MAX_BYTES).rev().find_map(|length| self.reason.get(..length));
        write_text(&mut out, cut.unwrap_or_default());
        let mut states = changes.topics.iter().flat_map(|topic| &topic.partitions);
        let needs_level = states.any(|(_, it)| it.corrupt.is_some() || it.validated_from.is_some());
        let version = if needs_level { VERSION_OF_LEVEL_13 } else { VERSION };
        let (head, crc) = Kind::RestorePoint.seal_as(version, &out);
        assert!(head.len() as u64 <= SUMMARY_MAX_BYTES, "a summary has {} bytes", head.len());
        (vec![head, body.into()], crc)
    }

    /// From the first bytes of a restore point: its summary, and its whole length.
    pub fn decode(start: &[u8]) -> Result<(Summary, u64), FormatError> {
        let (summary, body, _) = Summary::open(start)?;
        Ok((summary, (body.position + body.bytes) as u64))
    }

    /// From a whole restore point: its summary, its changes and its checksum.
    pub fn decode_whole(restore_point: &[u8]) -> Result<(Summary, Changes, u32), FormatError> {
        let (summary, body, crc) = Summary::open(restore_point)?;
        let bytes = Fields::new(&restore_point[body.position..]).bytes(body.bytes)?;
        match crc32c::crc32c(bytes) == body.crc {
            true => Ok((summary, Changes::decode(bytes)?, crc)),
            false => Err(FormatError::Checksum),
        }
    }

    fn open(start: &[u8]) -> Result<(Summary, Body, u32), FormatError> {
        let (head, crc) = Kind::RestorePoint.open(start)?;
        read_all(head, |fields| {
            let mut it = Summary::default();
            for number in
                [&mut it.number, &mut it.term, &mut it.full, &mut it.consistent, &mut it.claim]
            {
                *number = fields.u64()?;
            }
            (it.oldest, it.behind_bytes) = (fields.u64()?, fields.u64()?);
            (it.time_ms, it.consistent_ms) = (fields.i64()?, fields.i64()?);
            (it.interval_ms, it.behind_partitions, it.previous_crc) =
                (fields.u32()?, fields.u32()?, fields.u32()?);
            let body = Body {
                position: HEADER_BYTES + head.len(),
                bytes: fields.u32()? as usize,
                crc: fields.u32()?,
            };
            let qualities = [Quality::Inconsistent, Quality::Consistent, Quality::Claim];
            let quality = qualities.get(usize::from(fields.u8()?));
            it.quality = *quality.ok_or(FormatError::Contradiction("its quality is unknown"))?;
            (it.cluster, it.reason) = (fields.string()?, fields.string()?);
            let named = [it.full, it.consistent, it.claim, it.oldest];
            require(
                it.full > 0 && named.iter().all(|other| *other <= it.number),
                "it names a later point",
            )?;
            Ok((it, body, crc))
        })
    }
}

struct Body {
    position: usize,
    bytes: usize,
    crc: u32,
}

/// What the bucket has of a partition: `start <= segments_end <= end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The log start.
    pub start: i64,
    /// Remote segments hold the records below this offset, and packs those from here to `end`.
    pub segments_end: i64,
    pub end: i64,
    /// The leader epoch of the last record; -1 if it is not to be compared with a replica's.
    pub epoch: i32,
    pub manifest: Option<Reference>,
    /// The size of the two parts. Both are estimates.
    pub segments_bytes: u64,
    pub packed_bytes: u64,
    /// Packs that were born before this restore point have nothing that counts.
    pub packed_since: u64,
    /// The restore point after which its compacted records were last uploaded.
    pub rewritten_at: u64,
    /// These offsets include all remote segments that are known to be missing or corrupt (format level 13).
    pub corrupt: Option<Span>,
    /// The batches from this offset on were validated (format level 13).
    pub validated_from: Option<i64>,
}

/// Some offsets of a partition: `base < end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    pub base: i64,
    pub end: i64,
}

impl Span {
    /// None if there are no such offsets.
    pub fn new(base: i64, end: i64) -> Option<Span> {
        (base < end).then_some(Span { base, end })
    }

    /// The smallest span that includes both.
    pub fn hull(self, other: Span) -> Span {
        Span { base: self.base.min(other.base), end: self.end.max(other.end) }
    }

    /// The part of it that the remote segments of a partition have.
    pub fn within(self, state: &PartitionState) -> Option<Span> {
        Span::new(self.base.max(state.start), self.end.min(state.segments_end))
    }
}

impl PartitionState {
    /// A partition without records, whose next one gets this offset.
    pub fn empty(offset: i64) -> PartitionState {
        PartitionState {
            start: offset,
            segments_end: offset,
            end: offset,
            epoch: -1,
            ..PartitionState::default()
        }
    }

    /// Only its remote segments.
    pub fn without_packs(&self) -> PartitionState {
        PartitionState { end: self.segments_end, epoch: -1, packed_bytes: 0, ..*self }
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        [self.start, self.segments_end, self.end].into_iter().for_each(|it| out.put_i64_le(it));
        out.put_i32_le(self.epoch);
        let numbers =
            [self.segments_bytes, self.packed_bytes, self.packed_since, self.rewritten_at];
        numbers.into_iter().for_each(|it| out.put_u64_le(it));
        out.put_u8(
            self.manifest.map_or(0, |_| HAS_MANIFEST)
                | self.corrupt.map_or(0, |_| HAS_CORRUPTION)
                | self.validated_from.map_or(0, |_| HAS_VALIDATION),
        );
        self.manifest.iter().for_each(|it| it.write(out));
        if let Some(corrupt) = self.corrupt {
            out.put_i64_le(corrupt.base);
            out.put_i64_le(corrupt.end);
        }
        self.validated_from.into_iter().for_each(|it| out.put_i64_le(it));
    }

    pub fn read(fields: &mut Fields<'_>) -> Result<PartitionState, FormatError> {
        let (start, segments_end, end, epoch) =
            (fields.i64()?, fields.i64()?, fields.i64()?, fields.i32()?);
        require(
            0 <= start && start <= segments_end && segments_end <= end,
            "the offsets of a partition do not rise",
        )?;
        let (segments_bytes, packed_bytes) = (fields.u64()?, fields.u64()?);
        let (packed_since, rewritten_at) = (fields.u64()?, fields.u64()?);
        let flags = fields.u8()?;
        let known = HAS_MANIFEST | HAS_CORRUPTION | HAS_VALIDATION;
        require(flags & !known == 0, "a partition has unknown flags")?;
        let manifest = match flags & HAS_MANIFEST {
            0 => None,
            _ => Some(Reference::read(Kind::Manifest, fields)?),
        };
        let corrupt = match flags & HAS_CORRUPTION {
            0 => None,
            _ => Some(Span { base: fields.i64()?, end: fields.i64()? }),
        };
        require(corrupt.is_none_or(|it| it.base < it.end), "the damaged offsets do not rise")?;
        let validated_from = (flags & HAS_VALIDATION != 0).then(|| fields.i64()).transpose()?;
        Ok(PartitionState {
            start,
            segments_end,
            end,
            epoch,
            manifest,
            segments_bytes,
            packed_bytes,
            packed_since,
            rewritten_at,
            corrupt,
            validated_from,
        })
    }
}

/// The partitions of a topic that are new or have changed, by number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicChanges {
    pub id: TopicId,
    pub name: String,
    pub partitions: Vec<(u32, PartitionState)>,
}

/// A topic that is gone, and the last restore point that has it. Release 0.2.0 named the last consistent one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deleted {
    pub name: String,
    pub point: u64,
    pub time_ms: i64,
}

/// What a restore point changes. A full restore point changes an empty catalog.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub metadata: Option<Reference>,
    /// In the order in which they are to be read.
    pub packs: Vec<Reference>,
    pub topics: Vec<TopicChanges>,
    pub removed: Vec<TopicId>,
    pub deleted: Vec<Deleted>,
    /// Restore points that have brought objects of earlier ones back into use, for a restore.
    pub adoptions: Vec<u64>,
}

impl Changes {
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_optional(&mut out, self.metadata);
        write_list(&mut out, &self.packs, Reference::write);
        write_list(&mut out, &self.topics, |topic, out| {
            out.put_slice(topic.id.0.as_bytes());
            write_text(out, &topic.name);
            write_list(out, &topic.partitions, |(number, state), out| {
                out.put_u32_le(*number);
                state.write(out);
            });
        });
        write_list(&mut out, &self.removed, |id, out| out.put_slice(id.0.as_bytes()));
        write_list(&mut out, &self.deleted, |it, out| {
            write_text(out, &it.name);
            out.put_u64_le(it.point);
            out.put_i64_le(it.time_ms);
        });
        write_list(&mut out, &self.adoptions, |number, out| out.put_u64_le(*number));
        out
    }

    pub fn decode(body: &[u8]) -> Result<Changes, FormatError> {
        let id = |fields: &mut Fields<'_>| {
            Ok::<_, FieldError>(TopicId(Uuid::from_bytes(fields.array()?)))
        };
        let partition = |fields: &mut Fields<'_>| {
            Ok::<_, FormatError>((fields.u32()?, PartitionState::read(fields)?))
        };
        let topic = |fields: &mut Fields<'_>| {
            let (id, name) = (id(fields)?, fields.string()?);
            Ok::<_, FormatError>(TopicChanges { id, name, partitions: fields.list(partition)? })
        };
        let deleted = |fields: &mut Fields<'_>| {
            Ok::<_, FieldError>(Deleted {
                name: fields.string()?,
                point: fields.u64()?,
                time_ms: fields.i64()?,
            })
        };
        read_all(body, |fields| {
            Ok(Changes {
                metadata: fields.option(|fields| Reference::read(Kind::Metadata, fields))?,
                packs: fields.list(|fields| Reference::read(Kind::Pack, fields))?,
                topics: fields.list(topic)?,
                removed: fields.list(id)?,
                deleted: fields.list(deleted)?,
                adoptions: fields.list(Fields::u64)?,
            })
        })
    }
}

fn write_optional(out: &mut Vec<u8>, reference: Option<Reference>) {
    out.put_u8(reference.is_some().into());
    reference.iter().for_each(|it| it.write(out));
}
