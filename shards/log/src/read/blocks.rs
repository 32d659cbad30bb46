//! Reads a range of a segment's bytes, and verifies every batch that it touches.
//!
//! Filling copies blocks and then deletes their source, so a bad read would become permanent.
//! Belongs to one shard.

use std::io;

use bytes::Bytes;

use super::{ReadError, SegmentWalk};
use crate::partition::PartitionInner;
use crate::types::{Offset, Position};

/// Each read repeats the batch in which the last one has ended, so it covers several steps. A longer
/// one would delay requests while its chunks are joined.
const STEPS_PER_READ: u64 = 4;

pub(crate) struct VerifiedBytes<'a> {
    log: &'a PartitionInner,
    base: Offset,
    /// `None` after the last sealed batch.
    walk: Option<SegmentWalk<'a>>,
    /// The position of the next byte, and the rest of its batch.
    position: u64,
    rest: Bytes,
}

impl<'a> VerifiedBytes<'a> {
    pub(crate) async fn from(
        log: &'a PartitionInner,
        base: Offset,
        position: u64,
        debt: f64,
    ) -> Result<Self, ReadError> {
        let part = log.state.borrow().segment_at(base).filter(|part| part.base_offset == base);
        let mut walk = None;
        if let Some(part) = part {
            let (start, _) = log.locate(part, Position(position)).await?;
            walk = Some(SegmentWalk::maintaining(log, part, start, debt));
        }
        Ok(VerifiedBytes { log, base, walk, position, rest: Bytes::new() })
    }

    /// The next `length` bytes, which rounds must have written.
    pub(crate) async fn take(&mut self, length: usize) -> Result<Vec<u8>, ReadError> {
        let mut bytes = Vec::with_capacity(length);
        while bytes.len() < length {
            let missing = length - bytes.len();
            if self.rest.is_empty() {
                self.rest = self.next(missing, STEPS_PER_READ * length as u64).await?;
            }
            let part = self.rest.split_to(missing.min(self.rest.len()));
            self.position += part.len() as u64;
            bytes.extend_from_slice(&part);
        }
        Ok(bytes)
    }

    async fn next(&mut self, mut wanted: usize, read_bytes: u64) -> Result<Bytes, ReadError> {
        while let Some(walk) = &mut self.walk {
            let start = walk.at().position.0;
            match walk.head(read_bytes).await? {
                Some(head) if start + u64::from(head.length) <= self.position => walk.pass(&head),
                Some(head) => {
                    let skipped = (self.position - start) as usize;
                    let batch = walk.batch_and_more(&head, read_bytes).await;
                    if batch.is_ok() || head.next_offset() > self.log.state.borrow().log_start {
                        return Ok(batch?.slice(skipped..));
                    }
                    // Nothing reports a corrupt batch that is deleted, so no repair would come.
                    wanted = wanted.min(head.length as usize - skipped);
                    break;
                }
                None => self.walk = None,
            }
        }
        // This batch is deleted, or its end is not in the segment yet. Two reads must agree instead.
        let reader = self.log.context.files.reader(&self.log.identity, self.base).await?;
        let bytes = reader.read_whole(self.position, wanted).await?;
        if bytes.len() < wanted || bytes != reader.read_whole(self.position, wanted).await? {
            return Err(io::Error::other(
                "the end of the segment is truncated or reads differently each time",
            )
            .into());
        }
        Ok(bytes)
    }
}
