//! Checks that a segment file belongs to its partition and position, before its first batch is
//! read.
//!
//! A `.log` file does not contain its partition, and the batches of another partition could pass
//! all checks of a reader: lengths, offsets, epochs, checksums. But batches of different partitions
//! have different checksums. So the checksum of a segment's last batch is stored elsewhere: in the
//! `.map` of a closed segment, in the group's checkpoint for the active one. A process checks each
//! segment once, which reads one map and one block; segments that it has closed itself need no
//! check.
//!
//! Corruption within the right segment is found by readers, batch by batch. Belongs to one shard.

use std::io;

use bytes::Bytes;
use net::batch::{checksum, HEADER_BYTES};
use thiserror::Error;
use wal::read_errors::is_corruption;

use super::{BatchStart, Corruption, ReadError};
use crate::codec::FormatError;
use crate::context::LogContext;
use crate::partition::{OpenError, PartitionInner};
use crate::segment::batch::BatchHead;
use crate::segment::map::{ClosedFacts, SegmentMap};
use crate::state::{ActiveSegment, SegmentPart};
use crate::store::files::{file_name, FileKind};
use crate::store::reader::SegmentReader;
use crate::types::{LastBatch, Offset, PartitionIdentity, Position};

/// A segment belongs elsewhere, or its end is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "it is not the segment that was written here: the last batch should have checksum {:08x} and \
     begin at {}, but there is {}",
    .expected.crc, .expected.position, describe(.found)
)]
pub struct ForeignSegment {
    /// The expected last batch.
    pub expected: LastBatch,
    /// The checksum in the header at this position, if there is a header.
    pub found: Option<u32>,
}

fn describe(found: &Option<u32>) -> String {
    match found {
        Some(crc) => format!("a batch with checksum {crc:08x}"),
        None => "no batch".to_owned(),
    }
}

/// Why the `.map` of a closed segment does not describe it.
pub(crate) enum MapFault {
    /// It is missing or corrupt.
    Unreadable(String),
    /// It is intact, but belongs to another segment.
    ForeignSegment(String),
}

impl MapFault {
    pub(crate) fn corruption(self) -> Corruption {
        let (MapFault::Unreadable(what) | MapFault::ForeignSegment(what)) = self;
        Corruption::Map(what)
    }
}

/// Looks for the last batch of a segment, which ends at `end`. A flipped bit in it does not count
/// as another batch: then either the checksum in the header or the data that it covers is still
/// right.
pub(crate) async fn find_last(
    file: &SegmentReader,
    expected: LastBatch,
    end: Position,
) -> io::Result<Result<(), ForeignSegment>> {
    let LastBatch { position, crc } = expected;
    let header = file.read(position.0, HEADER_BYTES).await?;
    let found = BatchHead::parse(&header).ok().map(|head| head.crc);
    if found == Some(crc) {
        return Ok(Ok(()));
    }
    let length = usize::try_from(end.0.saturating_sub(position.0)).unwrap_or_default();
    let batch = file.read(position.0, length).await?;
    let intact = batch.len() > HEADER_BYTES && checksum(&batch) == crc;
    Ok(if intact { Ok(()) } else { Err(ForeignSegment { expected, found }) })
}

/// Checks the active segment against the checkpoint.
pub(crate) async fn check_active(
    context: &LogContext,
    identity: &PartitionIdentity,
    active: &ActiveSegment,
) -> Result<(), OpenError> {
    let Some(last) = active.last else { return Ok(()) };
    let file = context.files.reader(identity, active.base_offset).await?;
    let found = find_last(&file, last, active.sealed).await?;
    let base_offset = active.base_offset;
    found.map_err(|foreign| OpenError::Segment { base_offset, what: foreign.to_string() })
}

impl PartitionInner {
    /// Must be called before a closed segment is read. A segment that contradicts its `.map` is
    /// always refused. If the `.map` or the last batch is unreadable, only the batches themselves are checked.
    pub(crate) async fn check_origin(&self, part: SegmentPart) -> Result<(), ReadError> {
        let facts = match self.state.borrow_mut().closed_segment(part.base_offset) {
            Some(segment) if segment.known => return Ok(()),
            segment => segment.and_then(|segment| segment.facts),
        };
        let start = BatchStart::first(part.base_offset);
        let opened = self.context.files.reader(&self.identity, part.base_offset).await;
        let file = opened.map_err(|error| self.failed_read(part, start, error))?;
        let map = match facts {
            Some(facts) => Ok(facts),
            None => match self.read_map(part.base_offset).await {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    Err(MapFault::Unreadable(error.to_string()))
                }
                read => read?.map(|(_, facts)| facts),
            },
        };
        match map {
            Ok(facts) => {
                let end = Position(facts.length.min(part.end.0));
                match find_last(&file, facts.last, end).await {
                    // The reader of that batch reports it.
                    Err(error) if is_corruption(&self.context.shard, &error) => {}
                    found => {
                        found?.map_err(|foreign| self.corruption_error(part, start, foreign))?
                    }
                }
            }
            Err(MapFault::Unreadable(_)) => {}
            Err(foreign) => return Err(self.corruption_error(part, start, foreign.corruption())),
        }
        if let Some(segment) = self.state.borrow_mut().closed_segment(part.base_offset) {
            segment.known = true;
        }
        Ok(())
    }

    /// A whole file of the segment with this base offset.
    pub(crate) async fn read_file(&self, base: Offset, kind: FileKind) -> io::Result<Bytes> {
        self.context.files.dir(&self.identity).await?.read(&file_name(base, kind)).await
    }

    /// The `.map` of a closed segment, from the disk.
    pub(crate) async fn read_map(
        &self,
        base: Offset,
    ) -> io::Result<Result<(SegmentMap, ClosedFacts), MapFault>> {
        let bytes = match self.read_file(base, FileKind::Map).await {
            Err(error) if is_corruption(&self.context.shard, &error) => {
                return Ok(Err(MapFault::Unreadable(error.to_string())));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Ok(Err(MapFault::Unreadable("missing".to_owned())));
            }
            read => read?,
        };
        Ok(match SegmentMap::decode(&bytes, Some(&self.identity)) {
            Err(error @ FormatError::OtherPartition) => {
                Err(MapFault::ForeignSegment(error.to_string()))
            }
            Err(error) => Err(MapFault::Unreadable(error.to_string())),
            Ok(map) if map.base_offset != base => {
                Err(MapFault::ForeignSegment(format!("it belongs to segment {}", map.base_offset)))
            }
            Ok(map) => match map.closed {
                Some(facts) => Ok((map, facts)),
                None => Err(MapFault::Unreadable("not that of a closed segment".to_owned())),
            },
        })
    }
}
