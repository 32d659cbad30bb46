//! The basic types of the log: offsets, positions, committed entries and settings.
//!
//! `Offset` counts records of a partition, `Position` counts bytes of a segment, `wal::Index`
//! counts Raft entries; they are different types. Pure values; any shard.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use uuid::Uuid;
use wal::{Index, Location, Owner, ReplicaId, Term};

/// A Kafka record offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Offset(pub i64);

impl fmt::Display for Offset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A byte position in a segment file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Position(pub u64);

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A future that lives on its shard.
pub type Local<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// The partition to which a log belongs; part of each of its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionIdentity {
    /// UUID of the topic.
    pub topic: [u8; 16],
    /// Number of the partition within the topic.
    pub partition: i32,
    /// The Raft group and the replica placed here.
    pub owner: Owner,
    /// Which of the replica's directories holds its files: its checkpoint says so, and without one it is
    /// the first, 0. A log that takes the place of another has the next.
    pub generation: u32,
}

impl PartitionIdentity {
    /// A replica without a checkpoint.
    pub fn new(topic: [u8; 16], partition: i32, owner: Owner) -> PartitionIdentity {
        PartitionIdentity { topic, partition, owner, generation: 0 }
    }

    /// The replica whose directories have these names; which group it is in stands in none of them.
    pub fn of_directories(
        topic: &str,
        partition: &str,
        replica: &str,
    ) -> Option<PartitionIdentity> {
        let topic = *Uuid::parse_str(topic).ok()?.as_bytes();
        let partition = partition.parse().ok()?;
        let (replica, generation) = parse_replica_directory(replica)?;
        let owner = Owner { replica, ..Owner::default() };
        Some(PartitionIdentity { topic, partition, owner, generation })
    }

    /// Name of the topic's directory: the UUID in lower-case hexadecimal with hyphens.
    pub fn topic_directory(&self) -> String {
        let hex: String = self.topic.iter().map(|byte| format!("{byte:02x}")).collect();
        format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }

    /// Name of the partition's directory within the topic's.
    pub fn partition_directory(&self) -> String {
        self.partition.to_string()
    }

    /// Name of the replica's directory within the partition's: no replica meets the files of another,
    /// nor what a log that takes the place of its own is made of.
    pub fn replica_directory(&self) -> String {
        format!("{}-{}", self.owner.replica.0, self.generation)
    }

    /// Where its files are, from the directory of all topics on.
    pub(crate) fn path(&self) -> String {
        let (topic, partition) = (self.topic_directory(), self.partition_directory());
        format!("{topic}/{partition}/{}", self.replica_directory())
    }

    /// The generation of a directory in the partition's, if it is one of this replica.
    pub(super) fn generation_of(&self, name: &str) -> Option<u32> {
        let (replica, generation) = parse_replica_directory(name)?;
        (replica == self.owner.replica).then_some(generation)
    }
}

/// Replica and generation; `None` for any other name.
pub(crate) fn parse_replica_directory(name: &str) -> Option<(ReplicaId, u32)> {
    let (replica, generation) = name.split_once('-')?;
    let (replica, generation): (u64, u32) = (replica.parse().ok()?, generation.parse().ok()?);
    (format!("{replica}-{generation}") == name).then_some((ReplicaId(replica), generation))
}

/// A move to another data directory that was requested and is not finished.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DirectoryMove {
    /// The target's place among the data directories.
    pub disk: usize,
    /// The bytes of segments that the target has.
    pub copied_bytes: u64,
    /// The target has the records below this offset.
    pub copied_to: Offset,
}

/// Where the bytes of a committed batch are.
#[derive(Debug, Clone)]
pub enum Payload {
    /// In memory: a slice of the WAL frame that carried it. `location` is its place in the WAL, so
    /// that the memory can be freed before it is flushed; `None` keeps it in memory.
    Memory {
        /// The whole batch, with its offset and epoch.
        bytes: Bytes,
        /// Its place in the WAL.
        location: Option<Location>,
    },
    /// Only in the WAL, after a restart or if memory was short.
    Wal(Location),
}

/// A place in a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StagedAt {
    /// Base offset of the segment.
    pub segment: Offset,
    /// The position of the batch in it.
    pub position: Position,
}

/// A committed entry that carries records: exactly one Kafka batch.
#[derive(Debug, Clone)]
pub struct CommittedBatch {
    /// Raft index.
    pub index: Index,
    /// Raft term, stamped into the batch as its leader epoch.
    pub term: Term,
    /// Offset of the first record, stamped into the batch.
    pub base_offset: Offset,
    /// Number of offsets that the batch takes, at least 1.
    pub records: u32,
    /// Length in bytes.
    pub length: u32,
    /// Largest timestamp in milliseconds; -1 for none.
    pub max_timestamp: i64,
    /// The checksum in the batch's header.
    pub crc: u32,
    /// The bytes, or their place.
    pub payload: Payload,
    /// Whether it was staged: then its whole blocks are in the segment already, and the WAL has its
    /// edges.
    pub staged: Option<StagedAt>,
}

impl CommittedBatch {
    /// The offset after the last record.
    pub(crate) fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0 + i64::from(self.records))
    }
}

/// The last sealed batch of a segment. Its checksum is also stored elsewhere, to identify the
/// segment: batches of two partitions may agree in everything else that a reader checks, but not in
/// their checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LastBatch {
    /// Where it begins.
    pub position: Position,
    /// Its own checksum.
    pub crc: u32,
}

/// The longest body of an entry without records: what recovery keeps of every entry in memory, so
/// that the whole of it is known after a restart as well.
pub const BARE_BODY_MAX_BYTES: usize = wal::PREFIX_BYTES;

/// A committed entry, in Raft order.
#[derive(Debug, Clone)]
pub enum LogEntry {
    /// It carries a batch.
    Batch(CommittedBatch),
    /// It has no records: it has an index, but no offset.
    Bare {
        /// Raft index.
        index: Index,
        /// Raft term.
        term: Term,
        /// What it says, at most [`BARE_BODY_MAX_BYTES`]; opaque here.
        body: Bytes,
    },
}

/// Reads entries from the WAL.
pub trait EntryReader {
    /// As `read`, for an entry whose batch is staged: the checksum of the batch, and its edges.
    fn read_edges(
        &self,
        owner: Owner,
        index: Index,
        location: Location,
    ) -> Local<'static, Result<(u32, Bytes), String>>;

    /// The whole batch of `owner` at `index`. `location` is its place when it was committed; it may
    /// have been relocated since.
    fn read(
        &self,
        owner: Owner,
        index: Index,
        location: Location,
    ) -> Local<'static, Result<Bytes, String>>;

    /// See [`wal::Wal::keep`]. By default no file can be kept.
    fn keep(&self, _location: Location) -> Local<'_, std::io::Result<Option<wal::KeptFile>>> {
        Box::pin(async { Ok(None) })
    }
}

/// Finds a record in a batch, which may require decompression.
pub trait RecordSearch {
    /// The first record of `batch` with a timestamp of at least `timestamp` and an offset of at
    /// least `from`: its offset and timestamp. `None` when there is none; an error says why the
    /// records cannot be read.
    fn first_at_or_after(
        &self,
        batch: &Bytes,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<(Offset, i64)>, String>;
}

/// The settings of segments in a topic's configuration, with Kafka's names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SegmentConfig {
    /// `segment.bytes`.
    pub segment_bytes: u64,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`; an index entry counts as the 8 bytes it has in Kafka.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u64,
}

impl Default for SegmentConfig {
    fn default() -> Self {
        SegmentConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
        }
    }
}

/// Limits of one shard's logs.
#[derive(Debug, Clone)]
pub struct LogOptions {
    /// The memory for cached batches and for indexes of closed segments, which use at most a
    /// quarter of it.
    pub cache_bytes: u64,
    /// Segment files open at once.
    pub open_files_max: usize,
    /// A round starts at the latest when there is this much data to write.
    pub dirty_bytes: u64,
    /// What may wait in the WAL for each disk other than that of the WAL.
    pub unflushed_max_bytes: u64,
    /// The staged batches that may wait in memory for each of those disks.
    pub staged_waiting_max_bytes: u64,
    /// A round starts when the oldest data is this old, or later if hundreds of partitions have some.
    pub dirty_age: std::time::Duration,
    /// The maximum number of concurrent segment writes, so that writes of the WAL are not delayed.
    pub writes_in_flight: u64,
    /// Largest single write.
    pub write_bytes: usize,
    /// The maximum number of batches in one step of a round.
    pub step_batches: usize,
    /// Batches of at least this size are staged: written directly to their segment, not to the WAL.
    pub staged_min_bytes: u32,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions {
            cache_bytes: 128 << 20,
            open_files_max: 512,
            dirty_bytes: 64 << 20,
            unflushed_max_bytes: 128 << 20,
            staged_waiting_max_bytes: u64::MAX,
            dirty_age: std::time::Duration::from_secs(5),
            writes_in_flight: 4,
            write_bytes: 1 << 20,
            step_batches: 512,
            staged_min_bytes: 128 << 10,
        }
    }
}

/// The dependencies of a log, which its owner provides.
pub(super) type Reader = Rc<dyn EntryReader>;

/// The inputs of a plan besides the state.
pub(super) struct PlanInput<'a> {
    pub config: &'a SegmentConfig,
    /// For a mirror: the end of its last known batch. See [`crate::PartitionLog::set_mirror`].
    pub mirror_end: Option<Offset>,
    pub now_ms: i64,
    /// For the jitter of new segments.
    pub random: u64,
}
