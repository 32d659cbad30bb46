//! The old `.map` of a segment, version 2.
//!
//! It lacks the checksum of the first batch, which the caller reads from the segment, and the bodies of
//! entries without records. Those become empty entries: all that they did was to move the log start, and
//! the checkpoint has it. Pure.

use raft::{Descriptor, EntryKind};
use shards::log::{
    BareEntry, ClosedFacts, LastBatch, Offset, PartitionIdentity, Position, SegmentMap,
};
use wal::{FieldError, Fields, Index, Owner, Term};

use crate::error::{unseal, Malformed};

/// Decodes a map, and the partition that it names.
pub(crate) fn decode(
    bytes: &[u8],
    first_crc: u32,
) -> Result<(SegmentMap, PartitionIdentity), Malformed> {
    let mut fields = Fields::new(unseal(bytes, b"CKMP\x02\x00")?);
    let flags = fields.u16()?;
    let identity = PartitionIdentity::new(fields.array()?, fields.i32()?, Owner::default());
    let empty = raft::body_of(EntryKind::Empty, &Descriptor::default(), &[]);
    let bare = |fields: &mut Fields<'_>| {
        let (index, term) = (Index(fields.u64()?), Term(fields.u64()?));
        Ok::<_, FieldError>(BareEntry {
            index,
            term,
            offset: Offset(fields.i64()?),
            body: empty.clone(),
        })
    };
    let map = SegmentMap {
        base_offset: Offset(fields.i64()?),
        first_index: Index(fields.u64()?),
        first_term: Term(fields.u64()?),
        first_crc,
        closed: (flags & 1 != 0).then(|| closed(&mut fields)).transpose()?,
        bare: fields.list(bare)?,
    };
    fields.end()?;
    Ok((map, identity))
}

fn closed(fields: &mut Fields<'_>) -> Result<ClosedFacts, FieldError> {
    Ok(ClosedFacts {
        length: fields.u64()?,
        next_offset: Offset(fields.i64()?),
        last_index: Index(fields.u64()?),
        last_term: Term(fields.u64()?),
        batches: fields.u32()?,
        max_timestamp: fields.i64()?,
        max_timestamp_offset: Offset(fields.i64()?),
        closed_ms: fields.i64()?,
        last: LastBatch { position: Position(fields.u64()?), crc: fields.u32()? },
    })
}
