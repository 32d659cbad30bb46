//! Reads a partition from its beginning, and compares it with what was acknowledged.

use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use net::batch::{Batch, BatchHeader, HEADER_BYTES};
use net::records::DecompressedRecords;

use super::{Shared, SILENCE_MAX};
use crate::connection::Connection;
use crate::error::{accepted, PerfError};

const FETCH_VERSION: i16 = 12;
const FETCH_BYTES_MAX: i32 = 8 << 20;
const ASK_AGAIN: Duration = Duration::from_millis(20);

/// An error unless the partition holds exactly the numbers below `records`, each once and in order.
pub(crate) fn check(shared: &Shared, partition: usize, records: u64) -> Result<(), PerfError> {
    let deadline = Instant::now() + SILENCE_MAX;
    let (mut offset, mut expected) = (0, 0);
    loop {
        let bytes = match fetch(shared, partition, offset) {
            Ok(bytes) if bytes.len() < HEADER_BYTES => break,
            Ok(bytes) => bytes,
            Err(_) if Instant::now() < deadline => {
                thread::sleep(ASK_AGAIN);
                continue;
            }
            Err(error) => return Err(error),
        };
        let fault = |text| PerfError::Unfit(format!("partition {partition}: {text}"));
        offset = numbers(bytes, |number| follow(&mut expected, number).map_err(fault))?;
    }
    if expected != records {
        let text = format!("it ends with {expected} records; {records} were acknowledged");
        return Err(PerfError::Unfit(format!("partition {partition}: {text}")));
    }
    Ok(())
}

/// Takes the next number of a partition.
fn follow(expected: &mut u64, number: u64) -> Result<(), String> {
    if number != *expected {
        let text = if number > *expected { "is lost or late" } else { "is there a second time" };
        return Err(format!("record {} {text}", number.min(*expected)));
    }
    *expected += 1;
    Ok(())
}

fn fetch(shared: &Shared, partition: usize, offset: i64) -> Result<Bytes, PerfError> {
    let leader = shared.routes.leader(partition, shared.clock.now_ns(), &shared.clock);
    let leader = leader.ok_or_else(|| PerfError::Late(format!("{partition} has no leader")))?;
    let request = requests::fetch(&shared.topic, partition as i32, offset, FETCH_BYTES_MAX);
    let request = request.with_max_wait_ms(100).with_min_bytes(1).with_max_bytes(FETCH_BYTES_MAX);
    let response = Connection::open(&leader)?.call(&request, FETCH_VERSION)?;
    let found = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
    let found = found.ok_or(PerfError::Malformed("Fetch"))?;
    accepted(format_args!("reading partition {partition}"), found.error_code)?;
    Ok(found.records.unwrap_or_default())
}

/// Gives out the number of each record in whole batches; returns the offset behind them.
fn numbers(
    mut bytes: Bytes,
    mut each: impl FnMut(u64) -> Result<(), PerfError>,
) -> Result<i64, PerfError> {
    let malformed = || PerfError::Malformed("Fetch");
    let mut next = None;
    while bytes.len() >= HEADER_BYTES {
        let header = BatchHeader::parse(&bytes).map_err(|_| malformed())?;
        if header.size_bytes() > bytes.len() {
            break;
        }
        next = Some(header.next_offset());
        let batch = Batch { bytes: bytes.split_to(header.size_bytes()), header };
        let records = DecompressedRecords::new(&batch, 0).map_err(|_| malformed())?;
        for record in records.iter() {
            let value = record.ok().and_then(|record| record.value?.first_chunk().copied());
            each(u64::from_be_bytes(value.ok_or_else(malformed)?))?;
        }
    }
    next.ok_or_else(malformed)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is wrong with a partition that holds these numbers.
    fn fault(numbers: &[u64]) -> Option<String> {
        let mut expected = 0;
        numbers.iter().find_map(|number| follow(&mut expected, *number).err())
    }

    #[test]
    fn lost_doubled_and_reordered_records_are_told() {
        assert_eq!(fault(&[0, 1, 2, 3]), None);
        assert_eq!(fault(&[0, 2, 3]).unwrap(), "record 1 is lost or late");
        assert_eq!(fault(&[0, 2, 1]).unwrap(), "record 1 is lost or late");
        assert_eq!(fault(&[0, 1, 1, 2]).unwrap(), "record 1 is there a second time");
    }
}
