//! Reads the keys of an ordered queue's next records, before any of them can be acquired.
//!
//! Only their hashes are kept. Batches are decompressed on a thread, never on the shard.

use std::hash::{DefaultHasher, Hasher};
use std::ops::Range;
use std::rc::Rc;

use net::batch::Batch;
use net::compress::DECOMPRESSED_MAX_BYTES;
use net::records::DecompressedRecords;
use net::ErrorCode;

use super::delivery;
use super::gaps::{has_jobs, Aborted};
use super::queue::Queue;
use super::window::{Key, Keys};

/// In one read. They bound the shard's time for it, and by how much it exceeds the limit on waiting records.
const READ_MAX_BYTES: usize = 1 << 20;
const RECORDS_MAX: usize = 2000;

/// Reads more keys if the members need them. The caller holds [`Queue::reading`].
pub(super) async fn read_more(queue: &Rc<Queue>) -> Result<(), ErrorCode> {
    let Some(Range { start: from, end }) = queue.next_unread() else { return Ok(()) };
    let records = RECORDS_MAX.min((end - from) as usize);
    let bytes = delivery::expected_bytes(queue, records).min(READ_MAX_BYTES);
    let (batches, aborted) = delivery::batches(queue, from, bytes, (usize::MAX, true)).await?;
    if batches.is_empty() {
        return Ok(());
    }
    let shard = queue.broker.shard();
    let keys = shard.blocking(move || keys(from, &batches, &aborted)).await;
    let keys = keys.or(Err(ErrorCode::KafkaStorageError))?;
    queue.change(|window, settings| window.admit(&keys, shard.now(), settings.rules));
    Ok(())
}

fn keys(from: i64, batches: &[Batch], aborted: &Aborted) -> Keys {
    let mut keys = Keys { offsets: from..from, records: Vec::new() };
    for batch in batches {
        let (header, wanted) = (&batch.header, RECORDS_MAX - keys.records.len());
        if has_jobs(header, aborted) {
            // The records of a batch that cannot be read are ordered among themselves.
            let offsets = header.base_offset.max(from)..header.next_offset();
            let unknown = || offsets.take(wanted).map(|it| (it, Some(Key::MIN))).collect();
            keys.records.extend(of_batch(batch, from, wanted).unwrap_or_else(unknown));
        }
        if let Some((last, _)) = keys.records.get(RECORDS_MAX - 1) {
            keys.offsets.end = last + 1;
            break;
        }
        keys.offsets.end = header.next_offset();
    }
    keys
}

fn of_batch(batch: &Batch, from: i64, wanted: usize) -> Option<Vec<(i64, Option<Key>)>> {
    let records = DecompressedRecords::new(batch, DECOMPRESSED_MAX_BYTES).ok()?;
    let records = records.iter().filter(|it| !it.as_ref().is_ok_and(|it| it.offset < from));
    records.take(wanted).map(|it| it.ok().map(|it| (it.offset, it.key.map(hash)))).collect()
}

fn hash(key: &[u8]) -> Key {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    Key::new(hasher.finish()).unwrap_or(Key::MIN)
}
