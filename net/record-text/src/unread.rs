//! Goes through the records of a Fetch response, in as many steps as the caller likes.
//!
//! Each batch is verified and decompressed once. A response has complete batches, so it may begin with records before
//! the reader's place, and may end within a batch. Aborted transactions are left out; each ends at the next marker of its
//! producer. Pure.

use std::ops::Range;

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::AbortedTransaction;
use net::batch::{Batch, BatchError};
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::decompress::decompressed_max_bytes;
use net::records::{DecompressedRecords, Record};

use crate::output::{Enough, Fetched, Period, Place, Problem};

#[derive(Clone)]
pub struct Unread {
    /// The batch that is being read, and the size that it has when decompressed.
    open: Option<(DecompressedRecords, usize)>,
    /// The batches after it, and all that were fetched.
    rest: Bytes,
    all: Bytes,
    aborted: Vec<AbortedTransaction>,
    max_bytes: fn(&Batch) -> usize,
}

impl Unread {
    /// With the broker's limit of decompression. It copies the batches, so it can be kept without the rest of their buffer.
    pub fn in_broker(fetched: Fetched) -> Unread {
        let records = Bytes::copy_from_slice(&fetched.records);
        Unread::new(Fetched { records, ..fetched }, decompressed_max_bytes)
    }

    /// With the limit of decompression that all commands have.
    pub fn in_client(fetched: Fetched) -> Unread {
        Unread::new(fetched, |_| DECOMPRESSED_MAX_BYTES)
    }

    fn new(Fetched { records, aborted, .. }: Fetched, max_bytes: fn(&Batch) -> usize) -> Unread {
        Unread { open: None, rest: records.clone(), all: records, aborted, max_bytes }
    }

    /// All that were fetched.
    pub fn batches(&self) -> Bytes {
        self.all.clone()
    }

    /// About the memory that it takes.
    pub fn size_bytes(&self) -> usize {
        self.all.len() + self.open.as_ref().map_or(0, |(_, bytes)| *bytes)
    }

    /// Those of the batch that is being read. None at the end, and before [`Unread::open`].
    pub fn open_offsets(&self) -> Option<Range<i64>> {
        self.open.as_ref().map(|(records, _)| records.offsets())
    }

    /// Opens the next batch with records to read, unless one is open, and advances `place` over those before it.
    pub fn open(&mut self, place: &mut Place) -> Result<(), Problem> {
        while self.open.is_none() && !self.rest.is_empty() && !place.is_done() {
            let batch = match Batch::split_from(&mut self.rest) {
                Err(BatchError::Truncated) => break,
                batch => batch?,
            };
            batch.check_crc()?;
            let header = &batch.header;
            let has_batch = |it: &AbortedTransaction| {
                header.is_transactional()
                    && *it.producer_id == header.producer_id
                    && it.first_offset <= header.base_offset
            };
            if header.is_control() {
                self.aborted.retain(|it| !has_batch(it));
            } else if !self.aborted.iter().any(has_batch) {
                let records = DecompressedRecords::new(&batch, (self.max_bytes)(&batch))?;
                let size_bytes = records.size_bytes();
                self.open = Some((records, size_bytes));
                break;
            }
            pass(place, header.next_offset());
        }
        Ok(())
    }

    /// Gives the records from `place` on to `take`, and advances it up to the one that is refused.
    pub fn visit(
        &mut self,
        place: &mut Place,
        take: &mut dyn FnMut(&Record<'_>) -> Result<(), Enough>,
    ) -> Result<(), Problem> {
        self.each(Period::default(), place, &mut None, |record| Ok(take(record).map(|()| true)))
            .map(drop)
    }

    /// The same for at most `left` records of a period. Only those count for which `take` returns true.
    pub(crate) fn each(
        &mut self,
        period: Period,
        place: &mut Place,
        left: &mut Option<u64>,
        mut take: impl FnMut(&Record<'_>) -> Result<Result<bool, Enough>, Problem>,
    ) -> Result<Result<(), Enough>, Problem> {
        loop {
            self.open(place)?;
            let Some((records, _)) = &mut self.open else { return Ok(Ok(())) };
            records.skip_to(place.next);
            for record in &*records {
                let record = record?;
                if place.end.is_some_and(|end| record.offset >= end) {
                    break;
                }
                if period.until_ms.is_some_and(|until_ms| record.timestamp >= until_ms) {
                    place.end = Some(record.offset);
                    break;
                }
                if period.from_ms.is_some_and(|from_ms| (0..from_ms).contains(&record.timestamp)) {
                    continue;
                }
                let Ok(is_taken) = take(&record)? else { return Ok(Err(Enough)) };
                place.next = record.offset + 1;
                if let (Some(left), true) = (&mut *left, is_taken) {
                    *left -= 1;
                    if *left == 0 {
                        return Ok(Err(Enough));
                    }
                }
            }
            pass(place, records.offsets().end);
            self.open = None;
        }
    }
}

/// A group commits the place, so it must not pass the records behind its end.
fn pass(place: &mut Place, batch_end: i64) {
    place.next = place.next.max(batch_end.min(place.end.unwrap_or(i64::MAX)));
}
