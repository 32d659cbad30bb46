//! Partition logs: committed batches in memory and in segment files, and how they are read back.
//!
//! A `PartitionLog` receives committed batches and serves them from memory at once. A `Flusher` per
//! shard writes them to segment files in rounds; segments never change up to the sealed position in
//! a checkpoint. Long batches are written to their segments before they are committed
//! (`staged_batches`). FORMAT.md specifies the bytes on disk. Decisions are in synchronous code
//! (`state`, `positions`, `flush_plan`, `roll`, `retention`, the formats), I/O in async functions
//! over `rt` (`read`, `index_rebuild`, `lookup`, `segment_flush`; `repair` for a stopped broker). Everything belongs to one shard.
//! Nothing here uses Kafka's protocol, or Raft beyond index and term.

mod by_disk;
mod checkpoint;
mod codec;
mod compaction;
mod context;
mod corruption;
mod directory_move;
mod epochs;
mod flush;
mod inspect;
mod partition;
mod read;
pub mod repair;
mod retention;
mod segment;
mod starts;
mod state;
mod state_file;
mod store;
mod successor;
mod syncs;
mod tail;
mod types;

#[cfg(test)]
mod tests;

pub use checkpoint::{
    ActiveCheckpoint, LogCheckpoint, StateFile, CHECKPOINT_MAX_BYTES, EPOCHS_INLINE,
    PRODUCERS_INLINE_BYTES,
};
pub use codec::FormatError;
pub use compaction::{
    AbortedTransaction, Compacted, CompactionConfig, CompactionLimits, Transactions,
};
pub use context::{LogContext, LogStats};
pub use epochs::{EpochList, EpochStart};
pub use flush::keeping::Keeping;
pub use flush::segment_flush::{
    CheckpointSink, FlushError, FlushedCheckpoint, Flusher, ProducerChanges, RoundReport,
};
pub use flush::staged_batches::{StagedBatch, StagedEntry, STAGED_HEAD_BYTES};
pub use inspect::{
    export_segment, inspect_list, inspect_segment, inspect_state_files, BatchReport, KeptTotals,
    SegmentReport, StateReport,
};
pub use partition::{OpenError, OpenedLog, PartitionLog};
pub use read::entries::{EntriesError, EntryContent, StoredEntry};
pub use read::lookup::TimeHit;
pub use read::segment_identity::ForeignSegment;
pub use read::{Corruption, ReadError, ReadRequest, ReadResponse};
pub use retention::{new_log_start, RetentionConfig, SegmentView};
pub use segment::batch::{BatchFault, BatchHead};
pub use segment::batch_positions::Upcoming;
pub use segment::index::{
    encode_block, find_stored, IndexBlock, IndexEntry, Seek, INDEX_BLOCK_BYTES,
};
pub use segment::map::{BareEntry, ClosedFacts, SegmentMap};
pub use state_file::StateChunks;
pub use store::debt::{Account, Ledger, Owed};
pub use store::slabs::CacheBudget;
pub use store::spans::KeptStats;
pub use successor::{Beginning, CopyLimits, OldBatches, CHUNK_BYTES, CHUNK_MAX_BYTES};
pub use types::{
    CommittedBatch, DirectoryMove, EntryReader, LastBatch, Local, LogEntry, LogOptions, Offset,
    PartitionIdentity, Payload, Position, RecordSearch, SegmentConfig, StagedAt,
    BARE_BODY_MAX_BYTES,
};
