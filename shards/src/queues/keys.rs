//! Reads the keys of an ordered queue's next records, before any of them can be acquired.
//!
//! Only their hashes are kept, and those that an earlier leader has stored need no read.
//! Batches are decompressed chunk by chunk, on a thread.

use std::ops::{ControlFlow, Range};
use std::rc::Rc;
use std::sync::Arc;

use net::batch::Batch;
use net::compress::CompressError;
use net::decompress::SCANNED_MAX_BYTES;
use net::record_scan::scan_keys;
use net::records::RecordError;
use net::ErrorCode;

use super::gaps::{has_jobs, Aborted};
use super::queue::Queue;
use super::reads;
use super::window::{Key, Keys};

/// In one read. They bound the shard's time for it, and by how much it exceeds the limit on waiting records.
const READ_MAX_BYTES: usize = 1 << 20;
const RECORDS_MAX: usize = 2000;
/// For one fetch, if the records of a loaded window lie far apart.
const READS_MAX: usize = 16;
/// A read with a batch that decompresses to more times its size may take seconds. A shard has only one such at a time.
const USUAL_RATIO: usize = 64;

/// Reads more keys if the members need them.
pub(super) async fn read_more(queue: &Rc<Queue>) -> Result<(), ErrorCode> {
    let _turn = queue.reading.acquire(1).await;
    let mut left = RECORDS_MAX;
    for _ in 0..READS_MAX {
        let Some(unread) = queue.next_unread().filter(|_| left > 0) else { break };
        let noted = queue.look(|it| it.noted_keys(unread.start, RECORDS_MAX)).flatten();
        let Some(found) = (if noted.is_some() { noted } else { read(queue, unread).await? }) else {
            break;
        };
        left = left.saturating_sub(found.records.len());
        queue.change(|window, it| window.admit(&found, queue.broker.shard().now(), it.rules));
    }
    Ok(())
}

async fn read(
    queue: &Queue,
    Range { start: from, end }: Range<i64>,
) -> Result<Option<Keys>, ErrorCode> {
    if from >= queue.partition.borrow().high_watermark() {
        return Ok(None);
    }
    let records = RECORDS_MAX.min((end - from) as usize);
    let bytes = queue.look(|it| reads::expected_bytes(queue, it.unread(from), records));
    let bytes = bytes.unwrap_or(0).min(READ_MAX_BYTES);
    let read = Arc::new(reads::batches(queue, from, bytes, (usize::MAX, true)).await?);
    if read.0.is_empty() {
        return Ok(None);
    }
    let shard = queue.broker.shard();
    let attempt = |ratio| {
        let read = read.clone();
        shard.blocking(move || keys(from, &read.0, &read.1, ratio))
    };
    let mut found = attempt(USUAL_RATIO).await;
    if let Ok(None) = found {
        let _turn = queue.broker.validation_workers().huge.acquire(1).await;
        found = attempt(usize::MAX).await;
    }
    found.ok().flatten().map(Some).ok_or(ErrorCode::KafkaStorageError)
}

/// `None` if a batch decompresses to more than `ratio` times its size.
fn keys(from: i64, batches: &[Batch], aborted: &Aborted, ratio: usize) -> Option<Keys> {
    let (mut records, mut end) = (Vec::new(), from);
    for batch in batches {
        let limit = batch.bytes.len().saturating_mul(ratio).min(SCANNED_MAX_BYTES);
        let see = |offset, hash: Option<u64>| {
            if offset >= end {
                records.push((offset, hash.map(|it| Key::new(it).unwrap_or(Key::MIN))));
                end = offset + 1;
            }
            match records.len() {
                RECORDS_MAX => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        };
        match has_jobs(&batch.header, aborted).then(|| scan_keys(batch, limit, see)) {
            None | Some(Ok(())) => {}
            Some(Err(RecordError::Compress(CompressError::TooLarge { .. })))
                if limit < SCANNED_MAX_BYTES =>
            {
                return None
            }
            // No worker can read the rest either. It is delivered singly, until it is exhausted.
            Some(Err(_)) => {
                let rest = end.max(batch.header.base_offset)..batch.header.next_offset();
                let remaining = RECORDS_MAX - records.len();
                records.extend(rest.take(remaining).map(|it| (it, Some(Key::MIN))));
            }
        }
        if let Some((last, _)) = records.get(RECORDS_MAX - 1) {
            return Some(Keys { offsets: from..last + 1, records });
        }
        end = batch.header.next_offset();
    }
    Some(Keys { offsets: from..end, records })
}

#[cfg(test)]
mod tests {
    use net::builder::BatchBuilder;
    use net::compress::Codec;

    use super::*;

    #[test]
    fn a_key_has_one_hash_in_any_batch() {
        let (long, padding) = (vec![7; 100_000], vec![0; 3 << 20]);
        let batch = |codec, padding: &[u8]| {
            let builder = BatchBuilder::new().codec(codec).record(0, None, Some(padding));
            let builder = builder.record(0, Some(&long), None).record(0, Some(b""), None);
            [builder.build().unwrap()]
        };
        let found = |codec, padding, ratio| {
            keys(0, &batch(codec, padding), &Aborted::new(), ratio).map(|it| it.records)
        };
        let plain = found(Codec::None, b"", USUAL_RATIO).unwrap();
        assert!(matches!(plain[..], [(0, None), (1, Some(a)), (2, Some(b))] if a != b));
        assert_eq!(plain[2].1, Key::new(0xcbf2_9ce4_8422_2325), "hashes are stored");
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert_eq!(found(codec, &padding, usize::MAX).as_ref(), Some(&plain));
            assert_eq!(found(codec, b"a", usize::MAX).as_ref(), Some(&plain));
        }
        assert_eq!(found(Codec::Zstd, &padding, USUAL_RATIO), None);
    }
}
