//! The old state of a partition's idempotent producers, version 1.
//!
//! Epochs, sequence numbers and the last batches are kept. The times of last use are not: today the
//! leader's clock decides when a producer expires, and that begins anew. Pure.

use bytes::Bytes;
use shards::log::{EpochList, LogCheckpoint, PartitionIdentity, StateChunks};
use shards::log::{EPOCHS_INLINE, PRODUCERS_INLINE_BYTES};
use shards::partition::producers::{BatchInfo, Kind, ProducerStates};
use wal::{FieldError, Fields, Index};

use crate::error::{unseal, Malformed};

/// The most bytes of producers in one chunk of a state file.
const CHUNK_BYTES: usize = 256 << 10;

/// Gives a checkpoint today's form of its producers. Returns the name and the bytes of a state file, if
/// its producers or epochs are too many for a checkpoint.
pub(crate) fn convert(
    checkpoint: &mut LogCheckpoint,
    identity: &PartitionIdentity,
) -> Result<Option<(String, Vec<u8>)>, Malformed> {
    let states = decode(&checkpoint.producers)?;
    let all = states.changes(Index(0), PRODUCERS_INLINE_BYTES);
    if all.complete && checkpoint.epochs.entries().len() <= EPOCHS_INLINE {
        checkpoint.producers = all.bytes.into();
        return Ok(None);
    }
    let epochs = std::mem::replace(&mut checkpoint.epochs, EpochList::new()).entries().to_vec();
    let (mut chunks, mut up_to) = (StateChunks { epochs, producers: Vec::new() }, Index(0));
    loop {
        let changes = states.changes(up_to, CHUNK_BYTES);
        chunks.producers.push(Bytes::from(changes.bytes));
        up_to = changes.up_to;
        if changes.complete {
            break;
        }
    }
    let (file, name, bytes) = chunks.as_file(identity, 1, up_to);
    checkpoint.state_file = Some(file);
    checkpoint.producers = states.changes(up_to, PRODUCERS_INLINE_BYTES).bytes.into();
    Ok(Some((name, bytes)))
}

struct Batch {
    info: BatchInfo,
    base_offset: i64,
    max_timestamp: i64,
    index: Index,
}

/// Replays the remembered batches in the order of the log.
fn decode(bytes: &[u8]) -> Result<ProducerStates, Malformed> {
    let mut fields = Fields::new(unseal(bytes, b"CKPS\x01\x00\x00\x00")?);
    let (committed, _log_time_ms) = (Index(fields.u64()?), fields.i64()?);
    let mut batches: Vec<Batch> = fields.list(producer)?.into_iter().flatten().collect();
    fields.end()?;
    batches.sort_by_key(|batch| batch.index);
    if batches.last().is_some_and(|last| last.index > committed) {
        return Err(Malformed::Other("it has a batch that is not committed"));
    }
    let mut states = ProducerStates::new(Index(0));
    for Batch { info, base_offset, max_timestamp, index } in batches {
        states.appended(&info, base_offset, index, max_timestamp);
    }
    states.committed(committed);
    Ok(states)
}

fn producer(fields: &mut Fields<'_>) -> Result<Vec<Batch>, FieldError> {
    let (producer_id, epoch, _last_use_ms) = (fields.i64()?, fields.i16()?, fields.i64()?);
    let batch = |fields: &mut Fields<'_>| {
        let (first_sequence, last_sequence) = (fields.i32()?, fields.i32()?);
        let info =
            BatchInfo { producer_id, epoch, first_sequence, last_sequence, kind: Kind::Plain };
        let (base_offset, max_timestamp) = (fields.i64()?, fields.i64()?);
        Ok(Batch { info, base_offset, max_timestamp, index: Index(fields.u64()?) })
    };
    (0..fields.u8()?).map(|_| batch(fields)).collect()
}
