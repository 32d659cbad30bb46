//! Reads segments only to find corruption, also where the cache has their batches. Belongs to one shard.

use net::batch::BatchHeader;

use super::{ReadError, SegmentWalk};
use crate::partition::{PartitionInner, PartitionLog};
use crate::segment::index::Seek;
use crate::state::SegmentPart;
use crate::types::Offset;

/// The scrub has a rate of its own, but a repair may wait for a verification.
const DEBT: f64 = 0.3;

impl PartitionLog {
    /// Whether both handles are of one log.
    pub fn is_same(&self, other: &PartitionLog) -> bool {
        std::rc::Rc::ptr_eq(&self.inner, &other.inner)
    }

    /// Verifies about `max_bytes` of the segments, from an offset or the log start on. Returns where to go on and how
    /// much was read, or `None` at the end of the segments.
    pub async fn verify(
        &self,
        from: Offset,
        max_bytes: u64,
    ) -> Result<Option<(Offset, u64)>, ReadError> {
        let (inner, _reading) = (&*self.inner, self.inner.readers.acquire(1).await);
        let from = from.max(self.log_start());
        if from >= inner.state.borrow().flushed.next_offset {
            return Ok(None);
        }
        let part = inner.state.borrow().segment_at(from).ok_or_else(|| inner.missing(from))?;
        let verified = inner.verify_part(part, from, max_bytes).await;
        match verified {
            _ if inner.removed.get() => Err(ReadError::Removed),
            // Retention has deleted the segment during the read.
            Err(_) if part.next_offset <= self.log_start() => Ok(Some((self.log_start(), 0))),
            verified => verified.map(Some),
        }
    }
}

impl PartitionInner {
    async fn verify_part(
        &self,
        part: SegmentPart,
        from: Offset,
        max_bytes: u64,
    ) -> Result<(Offset, u64), ReadError> {
        let (start, is_indexed) = self.locate(part, Seek::Offset(from)).await?;
        match SegmentWalk::maintaining(self, part, start, DEBT).verify(from, max_bytes).await {
            // The index may be what is corrupt.
            Err(error @ ReadError::Corrupt { .. }) if is_indexed => {
                let start = self.relocate(part, Seek::Offset(from), start).await?.ok_or(error)?;
                SegmentWalk::maintaining(self, part, start, DEBT).verify(from, max_bytes).await
            }
            done => done,
        }
    }
}

impl SegmentWalk<'_> {
    async fn verify(&mut self, from: Offset, max_bytes: u64) -> Result<(Offset, u64), ReadError> {
        let mut bytes = 0;
        while let Some(head) = self.head(max_bytes - bytes).await? {
            if head.next_offset() <= from {
                self.pass(&head);
                continue;
            }
            let batch = self.batch(&head).await?;
            if BatchHeader::parse(&batch).is_ok_and(|header| header.lacks_max_timestamp()) {
                self.inner.record_times.borrow_mut().understating.insert(self.part.base_offset);
            }
            bytes += batch.len() as u64;
            if bytes >= max_bytes {
                return Ok((head.next_offset(), bytes));
            }
        }
        Ok((self.part.next_offset, bytes))
    }
}
