//! Prints the records of a Fetch answer as lines.
//!
//! It fetches nothing, and knows neither brokers nor the command line.

use std::io::{self, BufWriter, Write};

use kafka_protocol::messages::fetch_response::AbortedTransaction;
use net::batch::{BatchError, Batches};
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::{DecompressedRecords, Record};

/// How a record becomes a line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Format {
    pub separator: Option<String>,
    pub position: bool,
}

/// What a Fetch has returned of one partition.
pub struct Fetched {
    pub partition: i32,
    pub records: bytes::Bytes,
    pub aborted: Vec<AbortedTransaction>,
}

impl Format {
    /// Prints the records from `place` on, at most `left` of them, and advances both.
    pub fn print(
        &self,
        Fetched { partition, records, aborted }: Fetched,
        place: &mut Place,
        left: &mut Option<u64>,
        out: &mut dyn Write,
    ) -> Result<Result<(), Enough>, Problem> {
        let mut out = BufWriter::with_capacity(256 * 1024, out);
        let write = |record: &Record<'_>| self.write(&mut out, partition, record);
        let printed = print_batches(records, aborted, place, left, write);
        let flushed = out.flush();
        printed.and_then(|ended| flushed.map(|()| ended).map_err(Problem::Output))
    }

    /// Prints bytes unchanged, and `null` for null, like Kafka's own tool.
    fn write(&self, out: &mut impl Write, partition: i32, record: &Record<'_>) -> io::Result<()> {
        if self.position {
            write!(out, "{partition}\t{}\t{}\t", record.offset, record.timestamp)?;
        }
        if let Some(separator) = &self.separator {
            out.write_all(record.key.unwrap_or(b"null"))?;
            out.write_all(separator.as_bytes())?;
        }
        out.write_all(record.value.unwrap_or(b"null"))?;
        out.write_all(b"\n")
    }
}

/// The position of the command in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    pub next: i64,
    /// Where to stop, if anywhere.
    pub end: Option<i64>,
}

impl Place {
    pub fn is_done(&self) -> bool {
        self.end.is_some_and(|end| self.next >= end)
    }
}

/// Reading ends without a failure: the reader of the output has gone, or all records are printed.
pub struct Enough;

/// Why records were not printed.
#[derive(Debug, thiserror::Error)]
pub enum Problem {
    #[error("standard output: {0}")]
    Output(io::Error),
    #[error("a batch cannot be read: {0}")]
    Batch(#[from] BatchError),
    #[error("a record cannot be read: {0}")]
    Record(#[from] net::records::RecordError),
}

/// Prints the records from the given place on, and advances it. A fetch returns complete batches,
/// so it may begin with records before the place, and may end within a batch. Leaves out the
/// `aborted` transactions, each of which ends at the next marker of its producer.
fn print_batches(
    records: bytes::Bytes,
    mut aborted: Vec<AbortedTransaction>,
    place: &mut Place,
    left: &mut Option<u64>,
    mut print: impl FnMut(&Record<'_>) -> io::Result<()>,
) -> Result<Result<(), Enough>, Problem> {
    for batch in Batches::new(records) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(BatchError::Truncated) => break,
            Err(error) => return Err(error.into()),
        };
        batch.check_crc()?;
        let header = &batch.header;
        let has_batch = |it: &AbortedTransaction| {
            header.is_transactional()
                && *it.producer_id == header.producer_id
                && it.first_offset <= header.base_offset
        };
        if header.is_control() {
            aborted.retain(|it| !has_batch(it));
        } else if !aborted.iter().any(has_batch) {
            for record in &DecompressedRecords::new(&batch, DECOMPRESSED_MAX_BYTES)? {
                let record = record?;
                let wanted =
                    record.offset >= place.next && place.end.is_none_or(|end| record.offset < end);
                if !wanted {
                    continue;
                }
                print(&record).map_err(Problem::Output)?;
                place.next = record.offset + 1;
                if let Some(left) = left {
                    *left -= 1;
                    if *left == 0 {
                        return Ok(Err(Enough));
                    }
                }
            }
        }
        place.next = place.next.max(batch.header.next_offset());
    }
    Ok(Ok(()))
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use net::compress::Codec;

    use super::*;

    fn two_batches() -> bytes::Bytes {
        let batch = |base, codec| {
            let builder = BatchBuilder::new().base_offset(base).codec(codec);
            let builder = builder.record(7, Some(b"k"), Some(b"a")).record(8, None, Some(b"b"));
            builder.build().unwrap().bytes
        };
        let mut bytes = batch(10, Codec::None).to_vec();
        bytes.extend_from_slice(&batch(12, Codec::Zstd));
        bytes.into()
    }

    fn printed(place: &mut Place, left: &mut Option<u64>, bytes: bytes::Bytes) -> String {
        let format = Format { separator: Some("=".into()), position: true };
        let mut out = Vec::new();
        let write = |record: &Record<'_>| format.write(&mut out, 4, record);
        let _ = print_batches(bytes, Vec::new(), place, left, write).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn records_are_printed_from_the_start_offset_to_the_end() {
        let mut place = Place { next: 11, end: Some(13) };
        let lines = printed(&mut place, &mut None, two_batches());
        assert_eq!(lines, "4\t11\t8\tnull=b\n4\t12\t7\tk=a\n");
        assert!(place.is_done());
    }

    #[test]
    fn the_count_and_an_incomplete_batch_end_the_output() {
        let mut place = Place { next: 0, end: None };
        assert_eq!(printed(&mut place, &mut Some(1), two_batches()), "4\t10\t7\tk=a\n");
        assert_eq!(place.next, 11);
        let bytes = two_batches();
        let cut = bytes.slice(..bytes.len() - 1);
        let mut place = Place { next: 0, end: None };
        assert_eq!(printed(&mut place, &mut None, cut).lines().count(), 2);
        assert_eq!(place.next, 12);
    }
}
