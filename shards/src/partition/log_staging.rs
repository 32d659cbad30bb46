//! Connects a partition's log to its Raft group for staged batches, and translates between their
//! types.
//!
//! The Raft driver calls it while the partition may be borrowed by the caller that proposes, so it
//! uses only the log. Runs on the partition's shard.

use bytes::Bytes;
use log::{
    Offset, PartitionLog, Position, StagedAt, StagedBatch, StagedEntry, Upcoming, STAGED_HEAD_BYTES,
};
use raft::{Appending, Descriptor, PayloadRead, Staged, Staging, STAGED_HEAD_MIN_BYTES};
use wal::{Index, Location, Pointer, RecoveredReplica};

// The pointer record that recovery returns contains the header of the batch.
const _: () = assert!(STAGED_HEAD_BYTES == STAGED_HEAD_MIN_BYTES);
const _: () = assert!(STAGED_HEAD_BYTES >= net::batch::HEADER_BYTES);

pub(crate) struct LogStaging(pub PartitionLog);

impl Staging for LogStaging {
    fn min_bytes(&self) -> u32 {
        self.0.staged_min_bytes()
    }

    fn would_place(&self, entry: &Appending<'_>) -> bool {
        let before = |index| (entry.before)(index).map(|found| upcoming(index, &found));
        self.0.would_stage(&upcoming(entry.index, &entry.descriptor), &before)
    }

    fn place(&self, entry: &Appending<'_>, payload: &[Bytes]) -> Option<Staged> {
        let before = |index| (entry.before)(index).map(|found| upcoming(index, &found));
        let next = upcoming(entry.index, &entry.descriptor);
        let StagedBatch { at, crc, edges, bytes, durable } =
            self.0.stage(&next, &before, payload)?;
        let pointer = Pointer {
            segment: at.segment.0 as u64,
            position: at.position.0,
            length: next.length,
            crc,
        };
        Some(Staged { pointer, edges, bytes, durable })
    }

    fn truncated(&self, from: Index) {
        self.0.unstage(from);
    }

    fn read(&self, index: Index, location: Location, pointer: Pointer) -> PayloadRead {
        let (log, at) = (self.0.clone(), staged_at(&pointer));
        Box::pin(async move { log.read_staged(index, location, pointer.length, at).await })
    }

    fn is_rationed(&self) -> bool {
        self.0.has_several_disks()
    }

    fn has_space(&self, bytes: u64) -> bool {
        self.0.disk_has_space(bytes)
    }

    fn note_logged(&self, bytes: u64) {
        self.0.note_logged(bytes);
    }
}

fn upcoming(index: Index, descriptor: &Descriptor) -> Upcoming {
    Upcoming {
        index,
        base_offset: Offset(descriptor.base_offset),
        records: descriptor.records,
        length: descriptor.length,
        max_timestamp: descriptor.max_timestamp,
    }
}

/// The position in the segment to which a pointer refers.
pub(crate) fn staged_at(pointer: &Pointer) -> StagedAt {
    StagedAt { segment: Offset(pointer.segment as i64), position: Position(pointer.position) }
}

/// The entries of a recovered replica whose batches are staged.
pub fn staged_entries(replica: &RecoveredReplica) -> Vec<StagedEntry> {
    let entries = replica.entries.iter().filter_map(|entry| {
        let (pointer, descriptor) = raft::staged_entry(entry)?;
        Some(StagedEntry {
            index: entry.index,
            base_offset: Offset(descriptor.base_offset),
            length: descriptor.length,
            at: staged_at(&pointer),
            location: entry.location,
        })
    });
    entries.collect()
}
