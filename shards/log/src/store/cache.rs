//! The cache of segment bytes, which takes the place of the page cache that direct I/O bypasses.
//!
//! A *chunk* is a range of one segment: the buffer of a write, or of a read. It is listed when its
//! read begins, so that all readers share that read. Callers cache only bytes that never change
//! in their file, and `Files` drops a file's chunks whenever it drops its handle for good.
//! Belongs to one shard; `slabs` has the memory and decides what is evicted.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use rt::{Buf, Notify, Shard, BLOCK_BYTES};

use super::files::{FileKey, Files};
use super::reader::{buffer_bytes, SegmentReader};
use super::slabs::{CacheBudget, Queue, Slab, Slabs};
use crate::types::{Offset, PartitionIdentity};

const LOAD_MIN_BYTES: u64 = 16 << 10;
const LOAD_MAX_BYTES: u64 = 1 << 20;
/// Chunks that were read ahead and are still unused take at most this part of the cache.
const AHEAD_DIVISOR: u64 = 4;
/// The number of chunks that are dropped between two chances for requests to run.
const DROPPED_AT_ONCE: usize = 128;
/// The maximum number of unused slabs that one call of `trim` returns to the kernel.
const FREED_AT_ONCE: usize = 16;

pub(crate) struct Cache {
    shard: Shard,
    pub budget: CacheBudget,
    /// By segment and first position. Neighbours may overlap.
    chunks: RefCell<BTreeMap<FileKey, BTreeMap<u64, Rc<Chunk>>>>,
    slabs: RefCell<Slabs>,
    ahead_bytes: Rc<Cell<u64>>,
    loaded_bytes: Cell<u64>,
}

struct Chunk {
    positions: Range<u64>,
    /// Unset while it is being read, and `None` if that has failed.
    bytes: OnceCell<Option<Bytes>>,
    loaded: Notify,
    slab: Rc<Slab>,
    /// The positions that a reader has found intact. They may reach into other chunks.
    verified: RefCell<Range<u64>>,
    /// It counts in `ahead_bytes`.
    is_ahead: Cell<bool>,
}

/// The chunks from which some bytes have come; none if they have bypassed the cache.
#[derive(Default)]
pub(crate) struct Origin(Vec<Rc<Chunk>>);

/// The part of a segment that never changes.
#[derive(Clone, Copy)]
pub(crate) struct Sealed<'a> {
    pub identity: &'a PartitionIdentity,
    pub base: Offset,
    pub end: u64,
}

impl Files {
    /// At least `need` bytes from a position on. What the cache lacks is read in chunks of about
    /// `want` bytes. `None` if a read fails, or ends early; the caller then asks the disk itself.
    pub(crate) async fn read_cached(
        &self,
        segment: Sealed<'_>,
        position: u64,
        need: usize,
        want: u64,
    ) -> Option<(Bytes, Origin)> {
        let key = self.cache_key(segment.identity, segment.base);
        let mut joined = BytesMut::new();
        let mut origin = Origin::default();
        while joined.len() < need {
            let at = position + joined.len() as u64;
            let missing = need - joined.len();
            let chunk = match self.cache.find(key, at) {
                Some(chunk) => chunk,
                None => self.load(segment, at, want.max(missing as u64), false).await?,
            };
            chunk.end_ahead(&self.cache.ahead_bytes);
            if chunk.bytes.get().is_none() {
                chunk.loaded.notified().await;
            }
            let Some(Some(bytes)) = chunk.bytes.get() else {
                self.cache.remove((key, chunk.positions.start), &chunk.slab);
                return None;
            };
            let bytes = bytes.slice((at - chunk.positions.start) as usize..);
            origin.0.push(chunk);
            if joined.is_empty() && bytes.len() >= need {
                return Some((bytes, origin));
            }
            joined.reserve(missing);
            joined.extend_from_slice(&bytes[..missing.min(bytes.len())]);
        }
        Some((joined.freeze(), origin))
    }

    /// Starts the reads for this request of `bytes` and for the next one. It does so only if the
    /// cache has their beginning, which shows that the caller continues an earlier read.
    pub(crate) async fn read_ahead(&self, segment: Sealed<'_>, position: u64, bytes: u64) {
        let key = self.cache_key(segment.identity, segment.base);
        let most = self.cache.budget.limit_bytes() / u64::from(self.cache.shard.count());
        let mut at = position;
        while at < segment.end.min(position + 2 * bytes) {
            let has_space = self.cache.ahead_bytes.get() + bytes <= most / AHEAD_DIVISOR;
            let chunk = match self.cache.find(key, at) {
                None if at > position && has_space => self.load(segment, at, bytes, true).await,
                found => found,
            };
            let Some(chunk) = chunk else { return };
            at = chunk.positions.end;
        }
    }

    /// Whether a read of these positions would not wait for the disk.
    pub(crate) fn has_cached(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
        mut positions: Range<u64>,
    ) -> bool {
        let key = self.cache_key(identity, base);
        while !positions.is_empty() {
            let found = self.cache.find(key, positions.start);
            let Some(chunk) = found.filter(|it| it.bytes.get().is_some()) else { return false };
            positions.start = chunk.positions.end;
        }
        true
    }

    /// Keeps what was written from a [`Cache::buffer`], once these bytes can no longer change.
    pub(crate) fn keep_written(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
        at: u64,
        bytes: Bytes,
    ) {
        let Some(slab) = self.cache.slabs.borrow().holding(&bytes) else { return };
        let key = self.cache_key(identity, base);
        let chunk = self.cache.insert(key, at..at + bytes.len() as u64, slab);
        chunk.verified.replace(0..u64::MAX);
        chunk.bytes.get_or_init(|| Some(bytes));
    }

    /// See [`crate::PartitionLog::edit_cached`].
    pub(crate) fn edit_chunks(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
        edit: &dyn Fn(&mut [u8]),
    ) {
        let key = self.cache_key(identity, base);
        let chunks = self.cache.chunks.borrow().get(&key).cloned().unwrap_or_default();
        for chunk in chunks.into_values() {
            let Some(Some(bytes)) = chunk.bytes.get() else { continue };
            let mut copy = bytes.to_vec();
            edit(&mut copy);
            let edited = self.cache.insert(key, chunk.positions.clone(), chunk.slab.clone());
            edited.verified.replace(chunk.verified.borrow().clone());
            edited.bytes.get_or_init(|| Some(copy.into()));
        }
    }

    async fn load(
        &self,
        segment: Sealed<'_>,
        at: u64,
        want: u64,
        is_ahead: bool,
    ) -> Option<Rc<Chunk>> {
        // The caller keeps the file from being replaced, but only until it returns.
        let reader = self.reader(segment.identity, segment.base).await.ok()?;
        let key = self.cache_key(segment.identity, segment.base);
        let end = at + want.clamp(LOAD_MIN_BYTES, LOAD_MAX_BYTES);
        let end = segment.end.min(end - end % BLOCK_BYTES as u64);
        let found = self.cache.find(key, at);
        Some(found.unwrap_or_else(|| self.cache.begin_load(reader, key, at..end, is_ahead)))
    }
}

impl Cache {
    pub(super) fn new(shard: &Shard, budget: CacheBudget) -> Cache {
        Cache {
            shard: shard.clone(),
            slabs: Slabs::new(shard, budget.clone()).into(),
            budget,
            chunks: RefCell::default(),
            ahead_bytes: Rc::default(),
            loaded_bytes: Cell::default(),
        }
    }

    /// The memory that this shard has.
    pub(crate) fn bytes(&self) -> u64 {
        self.slabs.borrow().bytes()
    }

    /// All that it has read from the disks.
    pub(crate) fn loaded_bytes(&self) -> u64 {
        self.loaded_bytes.get()
    }

    /// An empty buffer for a write to a segment; see [`Files::keep_written`].
    pub(crate) fn buffer(&self, capacity: usize) -> Buf {
        self.allocate(Queue::Main, capacity).0
    }

    /// The same for bytes that nobody is expected to read, if they displace no others.
    pub(crate) fn spare_buffer(&self, capacity: usize) -> Option<Buf> {
        self.slabs.borrow_mut().allocate_spare(&self.shard, capacity, |slab| self.evict(slab))
    }

    /// Frees what other shards or the host need, and memory that has long been unused.
    pub(crate) async fn trim(&self) {
        self.slabs.borrow_mut().collect_empty();
        for _ in 0..FREED_AT_ONCE {
            if !self.slabs.borrow_mut().free_unused() {
                break;
            }
            self.shard.yield_until_idle().await;
        }
        while self.slabs.borrow_mut().free_excess(|slab| self.evict(slab)) {
            self.shard.yield_now().await;
        }
    }

    /// Drops the chunks of these segments, including those that are being read.
    pub(super) fn forget(&self, segments: RangeInclusive<FileKey>) {
        let mut chunks = self.chunks.borrow_mut();
        let keys = Vec::from_iter(chunks.range(segments).map(|(key, _)| *key));
        let removed = Vec::from_iter(keys.iter().filter_map(|key| chunks.remove(key)));
        let mut removed = removed.into_iter().flat_map(BTreeMap::into_values);
        let ahead_bytes = self.ahead_bytes.clone();
        let mut drop_some = move || {
            let step = removed.by_ref().take(DROPPED_AT_ONCE);
            step.inspect(|chunk| chunk.end_ahead(&ahead_bytes)).count() == DROPPED_AT_ONCE
        };
        // No reader finds them any more. Dropping those of a GB at once would stall the shard.
        if drop_some() {
            let shard = self.shard.clone();
            let drop_rest = async move {
                shard.yield_until_idle().await;
                while drop_some() {
                    shard.yield_until_idle().await;
                }
            };
            self.shard.spawn(drop_rest).detach();
        }
    }

    fn find(&self, key: FileKey, position: u64) -> Option<Rc<Chunk>> {
        let chunks = self.chunks.borrow();
        let (_, chunk) = chunks.get(&key)?.range(..=position).next_back()?;
        (position < chunk.positions.end).then(|| chunk.clone())
    }

    fn begin_load(
        &self,
        reader: SegmentReader,
        key: FileKey,
        Range { start, end }: Range<u64>,
        is_ahead: bool,
    ) -> Rc<Chunk> {
        let next = self
            .chunks
            .borrow()
            .get(&key)
            .and_then(|chunks| Some(*chunks.range(start..end).next()?.0));
        let end = next.unwrap_or(end);
        let length = (end - start) as usize;
        let (buf, slab) = self.allocate(Queue::Probation, buffer_bytes(start, length));
        self.loaded_bytes.update(|bytes| bytes + buf.capacity() as u64);
        let chunk = self.insert(key, start..end, slab);
        if is_ahead {
            chunk.is_ahead.set(true);
            self.ahead_bytes.update(|bytes| bytes + end - start);
        }
        let loading = chunk.clone();
        // It has a task of its own, because the reader that has caused it may leave.
        let load = async move {
            let read = reader.read_into(Some(buf), start, length).await;
            loading.bytes.get_or_init(|| read.ok().filter(|bytes| bytes.len() == length));
            loading.loaded.notify_all();
        };
        self.shard.spawn(load).detach();
        chunk
    }

    fn allocate(&self, queue: Queue, capacity: usize) -> (Buf, Rc<Slab>) {
        self.slabs.borrow_mut().allocate(&self.shard, queue, capacity, |slab| self.evict(slab))
    }

    fn insert(&self, key: FileKey, positions: Range<u64>, slab: Rc<Slab>) -> Rc<Chunk> {
        let start = positions.start;
        slab.keys.borrow_mut().push((key, start));
        let (bytes, loaded, verified, is_ahead) = Default::default();
        let chunk = Rc::new(Chunk { positions, bytes, loaded, slab, verified, is_ahead });
        if let Some(replaced) =
            self.chunks.borrow_mut().entry(key).or_default().insert(start, chunk.clone())
        {
            replaced.end_ahead(&self.ahead_bytes);
        }
        chunk
    }

    fn evict(&self, slab: &Rc<Slab>) {
        slab.keys.take().into_iter().for_each(|key| self.remove(key, slab));
    }

    /// Removes a chunk of this slab. Another one may have taken its place.
    fn remove(&self, (key, position): (FileKey, u64), slab: &Rc<Slab>) {
        let mut segments = self.chunks.borrow_mut();
        let Some(chunks) = segments.get_mut(&key) else { return };
        if let Some(chunk) = chunks.get(&position).filter(|it| Rc::ptr_eq(&it.slab, slab)) {
            chunk.end_ahead(&self.ahead_bytes);
            chunks.remove(&position);
        }
        if chunks.is_empty() {
            segments.remove(&key);
        }
    }
}

impl Chunk {
    fn end_ahead(&self, ahead_bytes: &Cell<u64>) {
        if self.is_ahead.take() {
            ahead_bytes.update(|bytes| bytes - (self.positions.end - self.positions.start));
        }
    }
}

impl Origin {
    #[cfg(test)]
    pub(crate) fn is_shared(&self) -> bool {
        self.0.iter().any(|chunk| Rc::strong_count(chunk) > 1)
    }

    /// Whether this process has written these bytes, or a reader has found them intact.
    pub(crate) fn is_verified(&self, positions: &Range<u64>) -> bool {
        let covers = |chunk: &Rc<Chunk>| {
            let verified = chunk.verified.borrow();
            verified.start <= positions.start && positions.end <= verified.end
        };
        !self.0.is_empty() && self.0.iter().all(covers)
    }

    /// These bytes are intact, and go to a reader.
    pub(crate) fn serve(&self, &Range { start, end }: &Range<u64>) {
        for chunk in &self.0 {
            let own = end.min(chunk.positions.end).saturating_sub(start.max(chunk.positions.start));
            chunk.slab.served_bytes.update(|bytes| bytes + own);
            chunk.verified.replace_with(|known| match known.start <= end && start <= known.end {
                true => known.start.min(start)..known.end.max(end),
                false => start..end,
            });
        }
    }
}
