//! The heads of remote segments, packs, manifests and metadata (FORMAT.md sections 2 to 4). Pure; any shard.

use bytes::{BufMut, Bytes};
use log::AbortedTransaction;
use metadata::TopicId;
use net::batch::{Batch, Batches};
use uuid::Uuid;
use wal::Fields;

use super::{read_all, require, write_list, FormatError, Kind, Reference};
use crate::PartitionKey;

/// Whole batches of one partition, without a gap, under one checksum. Unlike that of a batch, it covers base offsets
/// and leader epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// The offsets of its batches: `base < end`.
    pub base: i64,
    pub end: i64,
    pub max_timestamp: i64,
    /// In the body. It is not stored: blocks follow one another.
    pub position: u64,
    pub bytes: u32,
    pub crc: u32,
}

impl Block {
    pub fn matches(&self, bytes: &[u8]) -> bool {
        bytes.len() == self.bytes as usize && crc32c::crc32c(bytes) == self.crc
    }

    /// The batches in its bytes, which must have its offsets.
    pub fn batches(&self, bytes: Bytes) -> Result<Vec<Batch>, FormatError> {
        let (mut next, mut batches) = (self.base, Vec::new());
        for batch in Batches::new(bytes) {
            let batch =
                batch.map_err(|_| FormatError::Contradiction("a block holds no record batches"))?;
            let (base, offsets) =
                (batch.header.base_offset, i64::from(batch.header.last_offset_delta) + 1);
            require(
                base == next && (1..=self.end - base).contains(&offsets),
                "the offsets of a block are wrong",
            )?;
            next += offsets;
            batches.push(batch);
        }
        require(next == self.end, "a block ends early")?;
        Ok(batches)
    }

    fn write(&self, out: &mut Vec<u8>) {
        [self.base, self.end, self.max_timestamp].into_iter().for_each(|it| out.put_i64_le(it));
        out.put_u32_le(self.bytes);
        out.put_u32_le(self.crc);
    }

    /// `position` moves behind it.
    fn read(fields: &mut Fields<'_>, position: &mut u64) -> Result<Block, FormatError> {
        let (base, end, max_timestamp) = (fields.i64()?, fields.i64()?, fields.i64()?);
        let block = Block {
            base,
            end,
            max_timestamp,
            position: *position,
            bytes: fields.u32()?,
            crc: fields.u32()?,
        };
        *position += u64::from(block.bytes);
        require(0 <= base && base < end && block.bytes > 0, "a block is empty")?;
        Ok(block)
    }
}

/// A remote segment ends at or below the last stable offset, so its list of aborted transactions is complete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentHead {
    /// Without gaps.
    pub blocks: Vec<Block>,
    /// Those that have records in it, by first offset.
    pub aborted: Vec<AbortedTransaction>,
}

impl SegmentHead {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_list(&mut out, &self.blocks, Block::write);
        write_list(&mut out, &self.aborted, |it, out| {
            [it.producer_id, it.first_offset, it.marker_offset]
                .into_iter()
                .for_each(|it| out.put_i64_le(it));
        });
        out
    }

    pub fn decode(head: &[u8]) -> Result<SegmentHead, FormatError> {
        read_all(head, |fields| {
            let mut position = 0;
            let blocks = fields.list(|fields| Block::read(fields, &mut position))?;
            require(
                blocks.windows(2).all(|pair| pair[0].end == pair[1].base),
                "its blocks have a gap",
            )?;
            let aborted = fields.list(|fields| {
                let (producer_id, first_offset, marker_offset) =
                    (fields.i64()?, fields.i64()?, fields.i64()?);
                Ok::<_, FormatError>(AbortedTransaction {
                    producer_id,
                    first_offset,
                    marker_offset,
                })
            })?;
            Ok(SegmentHead { blocks, aborted })
        })
    }
}

/// A block in a pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    pub partition: PartitionKey,
    pub block: Block,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackHead {
    pub runs: Vec<Run>,
}

impl PackHead {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_list(&mut out, &self.runs, |Run { partition: (topic, number), block }, out| {
            out.put_slice(topic.0.as_bytes());
            out.put_i32_le(*number);
            block.write(out);
        });
        out
    }

    pub fn decode(head: &[u8]) -> Result<PackHead, FormatError> {
        let mut position = 0;
        let run = |fields: &mut Fields<'_>| {
            let partition = (TopicId(Uuid::from_bytes(fields.array()?)), fields.i32()?);
            Ok(Run { partition, block: Block::read(fields, &mut position)? })
        };
        Ok(PackHead { runs: read_all(head, |fields| fields.list(run))? })
    }
}

/// A remote segment in a manifest, or a page of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The offsets that count: `base < end`. The object may have later ones.
    pub base: i64,
    pub end: i64,
    /// Of batches.
    pub bytes: u64,
    pub max_timestamp: i64,
    /// For retention: the same, or the time of the upload if the records have none.
    pub newest_ms: i64,
    pub object: Reference,
}

impl Entry {
    fn write(&self, out: &mut Vec<u8>) {
        let numbers = [self.base, self.end, self.bytes as i64, self.max_timestamp, self.newest_ms];
        numbers.into_iter().for_each(|it| out.put_i64_le(it));
        self.object.write(out);
    }

    fn read(kind: Kind, fields: &mut Fields<'_>) -> Result<Entry, FormatError> {
        let (base, end, bytes) = (fields.i64()?, fields.i64()?, fields.u64()?);
        let (max_timestamp, newest_ms) = (fields.i64()?, fields.i64()?);
        require(0 <= base && base < end, "an entry is empty")?;
        Ok(Entry {
            base,
            end,
            bytes,
            max_timestamp,
            newest_ms,
            object: Reference::read(kind, fields)?,
        })
    }
}

/// The remote segments of a partition, by offset. Objects that end at or below the partition's start may be gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Manifests with the older segments. They have no pages themselves.
    pub pages: Vec<Entry>,
    pub segments: Vec<Entry>,
}

impl Manifest {
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.pages.iter().chain(&self.segments)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        write_list(&mut out, &self.pages, Entry::write);
        write_list(&mut out, &self.segments, Entry::write);
        out
    }

    pub fn decode(head: &[u8]) -> Result<Manifest, FormatError> {
        let manifest = read_all(head, |fields| {
            let pages = fields.list(|fields| Entry::read(Kind::Manifest, fields))?;
            Ok(Manifest {
                pages,
                segments: fields.list(|fields| Entry::read(Kind::Segment, fields))?,
            })
        })?;
        let rises = manifest
            .entries()
            .zip(manifest.entries().skip(1))
            .all(|(one, next)| one.end <= next.base);
        require(rises, "its entries overlap")?;
        Ok(manifest)
    }
}

/// The head of metadata is their snapshot, and there is no body.
pub struct MetadataHead(pub metadata::State);

impl MetadataHead {
    pub fn decode(head: &[u8]) -> Result<MetadataHead, FormatError> {
        use metadata::DecodeError;
        metadata::State::restore(head).map(MetadataHead).map_err(|error| match error {
            DecodeError::Version { found, .. } => FormatError::Version(found as u16),
            DecodeError::Level(level) => FormatError::Version(level),
            _ => FormatError::Contradiction("it holds no snapshot of the metadata"),
        })
    }
}
