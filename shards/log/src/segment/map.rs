//! The `.map` file beside a segment: which Raft entries it contains. FORMAT.md section 3.
//!
//! It is data, not a cache: with it, the Raft index of a batch is the segment's first index plus
//! the batch's ordinal plus the entries without records before it. Those it holds whole, so that a
//! replica which is served from segments gets every entry. Written whole and replaced
//! atomically; small, because entries without records are rare and short. Pure; any shard.

use bytes::Bytes;
use wal::{Fields, Index, Term};

use crate::codec::{preamble, seal, FormatError};
use crate::read::record_times::SegmentTimes;
use crate::types::{LastBatch, Offset, PartitionIdentity, Position, BARE_BODY_MAX_BYTES};

/// "CKMP", little endian.
const MAP_MAGIC: u32 = u32::from_le_bytes(*b"CKMP");
/// The only version that is read here. A start migrates the maps of earlier releases.
const MAP_VERSION: u16 = 4;
const FLAG_CLOSED: u16 = 1;
/// An entry without records, but for its body.
const BARE_FIXED_BYTES: usize = 26;

/// An entry without records: it has an index, but no offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BareEntry {
    /// Raft index.
    pub index: Index,
    /// Raft term.
    pub term: Term,
    /// The offset of the next record.
    pub offset: Offset,
    /// What it says; opaque here.
    pub body: Bytes,
}

/// The facts about a closed segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClosedFacts {
    /// Length of the segment file in bytes.
    pub length: u64,
    /// Offset after its last record.
    pub next_offset: Offset,
    /// Raft index of its last batch; 0 in a copy by compaction, which holds no entries.
    pub last_index: Index,
    /// Raft term of its last batch.
    pub last_term: Term,
    /// Number of batches.
    pub batches: u32,
    /// Largest timestamp; -1 when no batch has one.
    pub max_timestamp: i64,
    /// Base offset of the first batch that has it.
    pub max_timestamp_offset: Offset,
    /// Wall clock at the close, in milliseconds.
    pub closed_ms: i64,
    /// Its last batch.
    pub last: LastBatch,
}

impl ClosedFacts {
    pub(crate) fn times(&self, base_offset: Offset) -> SegmentTimes {
        let offsets = base_offset..self.next_offset;
        SegmentTimes { offsets, max_timestamp: self.max_timestamp, written_ms: self.closed_ms }
    }
}

/// The contents of a `.map` file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentMap {
    /// Offset of the first record of the segment.
    pub base_offset: Offset,
    /// Raft index of the first entry that belongs to the segment, with or without records.
    pub first_index: Index,
    /// Its term.
    pub first_term: Term,
    /// The checksum of its first batch, as in its header: it tells whose the file is when its end is
    /// missing.
    pub first_crc: u32,
    /// `None` for the active segment, which the group's checkpoint describes.
    pub closed: Option<ClosedFacts>,
    /// Entries without records, by ascending index.
    pub bare: Vec<BareEntry>,
}

impl SegmentMap {
    /// The Raft index of the batch with this ordinal (from 0) and base offset.
    pub(crate) fn index_of(&self, ordinal: u64, base_offset: Offset) -> Index {
        let before = self.bare.iter().filter(|entry| entry.offset <= base_offset).count();
        Index(self.first_index.0 + ordinal + before as u64)
    }

    /// The bytes of the file.
    pub fn encode(&self, identity: &PartitionIdentity) -> Vec<u8> {
        assert!(follow(&self.bare), "entries follow one another");
        let bare_bytes = self.bare.iter().map(|entry| BARE_FIXED_BYTES + entry.body.len());
        let mut out = Vec::with_capacity(176 + bare_bytes.sum::<usize>());
        out.extend_from_slice(&MAP_MAGIC.to_le_bytes());
        out.extend_from_slice(&MAP_VERSION.to_le_bytes());
        let flags = if self.closed.is_some() { FLAG_CLOSED } else { 0 };
        out.extend_from_slice(&flags.to_le_bytes());
        out.extend_from_slice(&identity.topic);
        out.extend_from_slice(&identity.partition.to_le_bytes());
        out.extend_from_slice(&self.base_offset.0.to_le_bytes());
        out.extend_from_slice(&self.first_index.0.to_le_bytes());
        out.extend_from_slice(&self.first_term.0.to_le_bytes());
        out.extend_from_slice(&self.first_crc.to_le_bytes());
        if let Some(facts) = &self.closed {
            out.extend_from_slice(&facts.length.to_le_bytes());
            out.extend_from_slice(&facts.next_offset.0.to_le_bytes());
            out.extend_from_slice(&facts.last_index.0.to_le_bytes());
            out.extend_from_slice(&facts.last_term.0.to_le_bytes());
            out.extend_from_slice(&facts.batches.to_le_bytes());
            out.extend_from_slice(&facts.max_timestamp.to_le_bytes());
            out.extend_from_slice(&facts.max_timestamp_offset.0.to_le_bytes());
            out.extend_from_slice(&facts.closed_ms.to_le_bytes());
            out.extend_from_slice(&facts.last.position.0.to_le_bytes());
            out.extend_from_slice(&facts.last.crc.to_le_bytes());
        }
        out.extend_from_slice(&(self.bare.len() as u32).to_le_bytes());
        for entry in &self.bare {
            out.extend_from_slice(&entry.index.0.to_le_bytes());
            out.extend_from_slice(&entry.term.0.to_le_bytes());
            out.extend_from_slice(&entry.offset.0.to_le_bytes());
            assert!(entry.body.len() <= BARE_BODY_MAX_BYTES, "body of entry {}", entry.index);
            out.extend_from_slice(&(entry.body.len() as u16).to_le_bytes());
            out.extend_from_slice(&entry.body);
        }
        seal(&mut out);
        out
    }

    /// Decodes a file. If `partition` is given, it must be that of the file.
    pub fn decode(
        bytes: &[u8],
        identity: Option<&PartitionIdentity>,
    ) -> Result<SegmentMap, FormatError> {
        let (flags, mut fields) = preamble(bytes, MAP_MAGIC, MAP_VERSION, identity)?;
        let base_offset = Offset(fields.i64()?);
        let first_index = Index(fields.u64()?);
        let first_term = Term(fields.u64()?);
        let first_crc = fields.u32()?;
        let closed = if flags & FLAG_CLOSED != 0 { Some(closed_facts(&mut fields)?) } else { None };
        let count = fields.count(BARE_FIXED_BYTES)?;
        let mut bare = Vec::with_capacity(count);
        for _ in 0..count {
            bare.push(bare_entry(&mut fields)?);
        }
        if !follow(&bare) {
            return Err(FormatError::Inconsistent("order of the entries without records"));
        }
        fields.end()?;
        Ok(SegmentMap { base_offset, first_index, first_term, first_crc, closed, bare })
    }
}

/// Whether each of these entries can stand behind the one before it.
fn follow(entries: &[BareEntry]) -> bool {
    entries.windows(2).all(|pair| {
        pair[0].index < pair[1].index
            && pair[0].term <= pair[1].term
            && pair[0].offset <= pair[1].offset
    })
}

fn bare_entry(fields: &mut Fields<'_>) -> Result<BareEntry, FormatError> {
    let (index, term) = (Index(fields.u64()?), Term(fields.u64()?));
    let offset = Offset(fields.i64()?);
    let length = usize::from(fields.u16()?);
    if length > BARE_BODY_MAX_BYTES {
        return Err(FormatError::Inconsistent("length of an entry without records"));
    }
    Ok(BareEntry { index, term, offset, body: Bytes::copy_from_slice(fields.bytes(length)?) })
}

fn closed_facts(fields: &mut Fields<'_>) -> Result<ClosedFacts, FormatError> {
    let facts = ClosedFacts {
        length: fields.u64()?,
        next_offset: Offset(fields.i64()?),
        last_index: Index(fields.u64()?),
        last_term: Term(fields.u64()?),
        batches: fields.u32()?,
        max_timestamp: fields.i64()?,
        max_timestamp_offset: Offset(fields.i64()?),
        closed_ms: fields.i64()?,
        last: LastBatch { position: Position(fields.u64()?), crc: fields.u32()? },
    };
    if facts.last.position.0 >= facts.length {
        return Err(FormatError::Inconsistent("place of the last batch"));
    }
    Ok(facts)
}

#[cfg(test)]
mod tests {
    use wal::FieldError;

    use super::*;

    fn identity() -> PartitionIdentity {
        PartitionIdentity::new([7; 16], 3, wal::Owner::default())
    }

    fn map() -> SegmentMap {
        let bare = |index, term, offset, body| BareEntry {
            index: Index(index),
            term: Term(term),
            offset: Offset(offset),
            body: Bytes::copy_from_slice(body),
        };
        SegmentMap {
            base_offset: Offset(100),
            first_index: Index(50),
            first_term: Term(6),
            first_crc: 0x0102_0304,
            closed: None,
            bare: vec![bare(50, 6, 100, b"a log start"), bare(53, 7, 120, b"")],
        }
    }

    #[test]
    fn a_map_is_read_back_open_and_closed() {
        let open = map();
        assert_eq!(SegmentMap::decode(&open.encode(&identity()), Some(&identity())), Ok(open));
        let closed = SegmentMap {
            closed: Some(ClosedFacts {
                length: 12345,
                next_offset: Offset(130),
                last_index: Index(55),
                last_term: Term(7),
                batches: 4,
                max_timestamp: -1,
                max_timestamp_offset: Offset(0),
                closed_ms: 99,
                last: LastBatch { position: Position(12000), crc: 0x1234_5678 },
            }),
            ..map()
        };
        assert_eq!(SegmentMap::decode(&closed.encode(&identity()), None), Ok(closed));
    }

    #[test]
    fn indexes_count_the_entries_without_records() {
        let map = map();
        assert_eq!(map.index_of(0, Offset(100)), Index(51));
        assert_eq!(map.index_of(1, Offset(110)), Index(52));
        assert_eq!(map.index_of(2, Offset(120)), Index(54));
    }

    #[test]
    fn a_body_that_no_entry_has_is_refused() {
        let mut bytes = map().encode(&identity());
        bytes.truncate(bytes.len() - 4);
        // The last body's length, of an entry without one.
        let at = bytes.len() - 2;
        bytes[at..].copy_from_slice(&(BARE_BODY_MAX_BYTES as u16 + 1).to_le_bytes());
        bytes.resize(bytes.len() + BARE_BODY_MAX_BYTES + 1, 0);
        seal(&mut bytes);
        let refused = FormatError::Inconsistent("length of an entry without records");
        assert_eq!(SegmentMap::decode(&bytes, None), Err(refused));
    }

    #[test]
    fn entries_that_do_not_follow_one_another_are_refused() {
        let mut bytes = map().encode(&identity());
        bytes.truncate(bytes.len() - 4);
        // The last entry's index: now that of the first.
        let at = bytes.len() - BARE_FIXED_BYTES;
        bytes[at] = 50;
        seal(&mut bytes);
        let refused = FormatError::Inconsistent("order of the entries without records");
        assert_eq!(SegmentMap::decode(&bytes, None), Err(refused));
    }

    #[test]
    fn any_flipped_bit_and_another_partition_are_refused() {
        let bytes = map().encode(&identity());
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 4;
            assert!(SegmentMap::decode(&bad, None).is_err(), "byte {at}");
        }
        let other = PartitionIdentity { partition: 4, ..identity() };
        assert_eq!(SegmentMap::decode(&bytes, Some(&other)), Err(FormatError::OtherPartition));
        assert_eq!(SegmentMap::decode(&bytes[..3], None), Err(FieldError::Short.into()));
    }
}
