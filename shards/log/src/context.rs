//! The state that all partition logs of a shard share: directory, memory budget, open files, the
//! partitions that need a flush round, and counters.
//!
//! Belongs to one shard. It contains no partition state, and only weak references to partitions.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::rc::{Rc, Weak};

use rt::{Dir, Instant, Mapped, Notify, Semaphore, Shard};

use super::partition::PartitionInner;
use super::types::{LogOptions, Offset, PartitionIdentity, Reader};
use crate::flush::backpressure::FlushBackpressure;
use crate::flush::keeping::Keeping;
use crate::flush::lanes::Lanes;
use crate::flush::schedule::RoundDebt;
use crate::flush::staged_batches::STAGED_IN_FLIGHT_BYTES;
use crate::flush::unflushed::Unflushed;
use crate::repair::kept_index::KeptIndex;
use crate::store::files::Files;
use crate::store::slabs::CacheBudget;
use crate::tail::{Tail, TAIL_MAX_BYTES};

/// The counters and gauges of one shard, for its metrics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LogStats {
    /// Finished flush rounds.
    pub rounds: u64,
    /// Bytes that rounds wrote to segments, indexes not counted.
    pub flushed_bytes: u64,
    /// Bytes of staged batches.
    pub staged_bytes: u64,
    /// Bytes handed to readers from memory.
    pub read_cache_bytes: u64,
    /// Bytes handed to readers from segment files.
    pub read_disk_bytes: u64,
    /// Reads refused because the data on disk is corrupt.
    pub corrupt_reads: u64,
    /// Flush rounds that found the disk full.
    pub full_disk_rounds: u64,
    /// Indexes rebuilt from their segments.
    pub index_rebuilds: u64,
    /// Bytes that compaction has read.
    pub compaction_read_bytes: u64,
    /// Bytes that compaction has written.
    pub compaction_written_bytes: u64,
    /// Finished compaction passes.
    pub compaction_passes: u64,
    /// Segment files opened.
    pub files_opened: u64,
    /// Gauge: segment files open.
    pub files_open: u64,
    /// Gauge: bytes of recent batches, of segment chunks and of indexes in memory.
    pub cache_bytes: u64,
    /// Gauge: bytes that rounds have to write.
    pub dirty_bytes: u64,
    /// Gauge: the last round could not write for lack of space.
    pub disk_full: bool,
}

/// Shared by all partition logs of a shard.
pub struct LogContext {
    pub(super) shard: Shard,
    pub(super) files: Files,
    pub(super) reader: Reader,
    pub(super) options: LogOptions,
    pub(super) stats: Cell<LogStats>,
    pub(super) corrupt_in_memory: Cell<u64>,
    pub(super) dirty: RefCell<DirtyList>,
    pub(super) flush_backpressure: Rc<FlushBackpressure>,
    /// Notified when a round may be due.
    pub(super) wakeup: Notify,
    /// One round, or one switch to another disk, at a time.
    pub(super) round: Semaphore,
    pub(super) lanes: Lanes,
    pub(super) unflushed: Unflushed,
    pub(super) round_debt: RoundDebt,
    pub(super) keeping: Cell<Option<Keeping>>,
    /// Held while a round copies the batches of a hole to the cache, which needs no disk.
    pub(super) caching: Semaphore,
    /// Segment writes in flight to each disk.
    writes: Vec<Semaphore>,
    /// The bytes of staged batches that are being written to each disk.
    staging: Vec<Semaphore>,
    /// When each of those writes began, oldest first.
    pub(super) staged_since: RefCell<VecDeque<Instant>>,
    /// Held while stored batches are decompressed on a thread, which bounds memory and threads.
    pub(super) decompression: Semaphore,
    /// Held by a scan for an index that no reader waits for, so that a start runs one at a time.
    pub(super) background_scan: Semaphore,
    /// The compaction passes and copies from other replicas that run now.
    pub(super) copies: Cell<u64>,
    pub(super) tail: RefCell<Tail>,
    /// An error after which the written data must not be used.
    fault: RefCell<Option<io::Error>>,
    /// The broker is stopping: writes do not wait for disk space any more.
    pub(super) closing: Cell<bool>,
    /// Only a repair sets it.
    pub(super) kept_index: OnceCell<KeptIndex>,
}

/// Partitions with whole blocks to write or segments to give up, in the order they became so.
#[derive(Default)]
pub(super) struct DirtyList {
    pub partitions: VecDeque<Weak<PartitionInner>>,
    pub bytes: u64,
    /// When the oldest of them became dirty.
    pub since: Option<Instant>,
    /// One of them has a segment to delete or close.
    pub is_prompt: bool,
}

impl LogContext {
    /// `topics` has the directory of topics of each data directory, which all shards share.
    pub fn new(shard: Shard, topics: Vec<Dir>, reader: Reader, options: LogOptions) -> Rc<Self> {
        let tail_bytes = options.cache_bytes.min(TAIL_MAX_BYTES);
        // Reads of segments need some chunks even if the tail takes the whole budget.
        let chunk_bytes = (options.cache_bytes - tail_bytes).max(tail_bytes / 4);
        let budget =
            shard.common(|| CacheBudget::new(chunk_bytes.saturating_mul(shard.count().into())));
        let tail = Tail::new(tail_bytes, budget.clone(), shard.count().into()).into();
        let files =
            Files::new(&shard, topics, options.open_files_max, options.cache_bytes / 4, budget);
        let writes = (0..files.disks.count())
            .map(|_| Semaphore::new(options.writes_in_flight.max(1)))
            .collect();
        let staging =
            (0..files.disks.count()).map(|_| Semaphore::new(STAGED_IN_FLIGHT_BYTES)).collect();
        Rc::new(LogContext {
            shard,
            files,
            reader,
            flush_backpressure: FlushBackpressure::new(options.cache_bytes),
            options,
            stats: Cell::default(),
            corrupt_in_memory: Cell::new(0),
            dirty: RefCell::default(),
            wakeup: Notify::new(),
            round: Semaphore::new(1),
            lanes: Lanes::default(),
            unflushed: Unflushed::default(),
            round_debt: RoundDebt::default(),
            keeping: Cell::default(),
            caching: Semaphore::new(1),
            writes,
            staging,
            staged_since: RefCell::default(),
            decompression: Semaphore::new(1),
            background_scan: Semaphore::new(1),
            copies: Cell::new(0),
            tail,
            fault: RefCell::default(),
            kept_index: OnceCell::new(),
            closing: Cell::new(false),
        })
    }

    /// Lets kept files be freed in steps, which needs a sync of the WAL's directory.
    pub fn set_wal_dir(&self, dir: Dir) {
        self.files.disks.set_home(&dir);
        self.files.reclaim.wal_dir.replace(Some(dir));
    }

    /// For a replica that may have a directory on a disk that is offline. If it needs a new one, it gets it on the first disk.
    pub fn pin_to_first_disk(&self, owner: wal::Owner) {
        self.files.disks.pinned.borrow_mut().insert(owner);
    }

    pub(crate) fn may_be_on_offline_disk(&self, owner: wal::Owner) -> bool {
        self.files.disks.pinned.borrow().contains(&owner)
    }

    /// The place in the list of [`Self::new`] of the directory that has a partition. `None` if it has no files yet.
    pub async fn disk_of(&self, identity: &PartitionIdentity) -> io::Result<Option<usize>> {
        Ok(self.files.disks.find(identity).await?.map(|home| home.disk))
    }

    /// Keeps new replicas off these disks.
    pub fn cordon(&self, disks: std::collections::BTreeSet<usize>) {
        self.files.disks.cordoned.replace(disks);
    }

    /// The free space of the fullest disk; 0 if it is unknown.
    pub async fn available_bytes(&self) -> u64 {
        self.files.available_bytes().await
    }

    /// The broker is stopping: writes that wait for disk space fail.
    pub fn close(&self) {
        self.closing.set(true);
    }

    /// The age of the oldest write of a staged batch. Its producer waits for it as for a frame of the WAL.
    pub fn staged_in_flight(&self) -> Option<std::time::Duration> {
        self.staged_since.borrow().front().map(|since| self.shard.now().saturating_since(*since))
    }

    /// The counters now.
    pub fn stats(&self) -> LogStats {
        LogStats {
            files_opened: self.files.opened(),
            files_open: self.files.open() as u64,
            cache_bytes: self.tail.borrow().bytes()
                + self.files.index_bytes()
                + self.files.cache.bytes(),
            dirty_bytes: self.dirty.borrow().bytes,
            ..self.stats.get()
        }
    }

    /// This shard's even share of the node's present limit for [`LogStats::cache_bytes`].
    pub fn cache_limit_bytes(&self) -> u64 {
        self.tail.borrow().base_bytes
            + self.files.cache.budget.limit_bytes() / u64::from(self.shard.count())
    }

    /// The bytes that the cache has read from the disks, including read-ahead.
    pub fn cache_loaded_bytes(&self) -> u64 {
        self.files.cache.loaded_bytes()
    }

    /// Frees cached bytes that other shards or the host need. To be called a few times a second.
    pub async fn trim_cache(&self) {
        while self.tail.borrow_mut().follow_budget() {
            self.shrink();
            self.shard.yield_now().await;
        }
        self.files.cache.trim().await;
    }

    pub(super) fn writes(&self, identity: &PartitionIdentity) -> &Semaphore {
        &self.writes[self.known_disk(identity)]
    }

    pub(super) fn staging(&self, identity: &PartitionIdentity) -> &Semaphore {
        &self.staging[self.known_disk(identity)]
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut LogStats)) {
        let mut stats = self.stats.get();
        change(&mut stats);
        self.stats.set(stats);
    }

    /// Records a failed write: the flusher returns it, and the process must stop.
    pub(super) fn fail(&self, error: io::Error) {
        self.fault.borrow_mut().get_or_insert(error);
        self.wakeup.notify_one();
    }

    pub(super) fn take_fault(&self) -> Option<io::Error> {
        self.fault.borrow_mut().take()
    }

    /// The index of a closed segment; `None` if its file is missing or unreadable. An index can be
    /// rebuilt from its segment, so a bad sector is not an error. No partition may be borrowed.
    pub(super) async fn index(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> Option<Rc<Mapped>> {
        if let Some(index) = self.files.index(identity, base) {
            return Some(index);
        }
        let loaded = self.files.load_index(identity, base).await;
        self.shrink();
        loaded.unwrap_or_else(|error| {
            tracing::warn!("an index is unreadable and will be rebuilt from its segment: {error}");
            None
        })
    }

    /// Removes the oldest batches until the cache is within its budget. No partition may be
    /// borrowed.
    pub(super) fn shrink(&self) {
        let index_bytes = self.files.index_bytes().min(TAIL_MAX_BYTES / 4);
        // A round that keeps WAL files needs no batch.
        self.tail.borrow_mut().shrink(index_bytes, self.keeping.get().is_none());
    }
}
