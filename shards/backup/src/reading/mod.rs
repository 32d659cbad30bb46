//! Reads remote segments for consumers: through manifest, page and head to a block. Belongs to one shard.
//!
//! All futures may be cancelled, and what they have begun goes on into the cache. So a fetch polls a read once, and
//! is never held up by the bucket.

mod cache;
mod lookup;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use log::AbortedTransaction;
use net::batch::Batch;
use rt::Instant;

use crate::format::{Block, Entry, FormatError, Kind, Manifest, Reference, SegmentHead};
use crate::{Catalog, Error, PartitionKey, Store};
use cache::Cache;

/// How far is read ahead of a consumer: at first, and at most. It doubles with each of its reads.
const AHEAD_BYTES: Range<u64> = 1 << 20..32 << 20;
/// A consumer counts as long as it reads this often.
const CONSUMER_KEPT: Duration = Duration::from_secs(5);
const CONSUMERS_MAX: usize = 4096;
/// Between two lines in the log about failed reads.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Cheap to clone.
#[derive(Clone)]
pub struct Reader(Rc<Inner>);

struct Inner {
    store: Store,
    catalog: RefCell<Option<Arc<Catalog>>>,
    manifests: Cache<Rc<Manifest>>,
    heads: Cache<Rc<SegmentHead>>,
    blocks: Cache<Bytes>,
    /// By the offset at which they go on: how far is read ahead, and when they have last read.
    consumers: RefCell<BTreeMap<(PartitionKey, i64), (u64, Instant)>>,
    /// When those that have left are forgotten next.
    tidy_at: Cell<Instant>,
    served_blocks: Cell<u64>,
    report_at: Cell<Instant>,
    /// An offset of each partition at which a consumer has met a missing or corrupt object.
    suspects: RefCell<BTreeMap<PartitionKey, i64>>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct ReaderStats {
    pub cache_bytes: u64,
    pub served_blocks: u64,
    pub loaded_blocks: u64,
}

#[derive(Debug, Default)]
pub struct Read {
    /// Whole batches, one in each.
    pub batches: Vec<Bytes>,
    pub aborted: Vec<AbortedTransaction>,
}

impl Reader {
    pub fn new(store: Store, cache_bytes: u64) -> Reader {
        let shard = store.shard().clone();
        Reader(Rc::new(Inner {
            store,
            catalog: RefCell::default(),
            manifests: Cache::new(&shard, cache_bytes / 16),
            heads: Cache::new(&shard, cache_bytes / 16),
            blocks: Cache::new(&shard, cache_bytes / 8 * 7),
            consumers: RefCell::default(),
            tidy_at: Cell::new(shard.now()),
            served_blocks: Cell::new(0),
            report_at: Cell::new(shard.now()),
            suspects: RefCell::default(),
        }))
    }

    pub fn store(&self) -> &Store {
        &self.0.store
    }

    /// The catalog by which records are found. It must be one of this cluster.
    pub fn catalog(&self) -> Option<Arc<Catalog>> {
        self.0.catalog.borrow().clone()
    }

    pub fn set_catalog(&self, catalog: Arc<Catalog>) {
        self.0.catalog.replace(Some(catalog));
    }

    pub fn stats(&self) -> ReaderStats {
        let Inner { manifests, heads, blocks, served_blocks, .. } = &*self.0;
        let cache_bytes = manifests.used_bytes() + heads.used_bytes() + blocks.used_bytes();
        ReaderStats {
            cache_bytes,
            served_blocks: served_blocks.get(),
            loaded_blocks: blocks.loads(),
        }
    }

    /// Whether a failure is to be logged now. Consumers ask again and again.
    pub fn may_report(&self) -> bool {
        let now = self.0.store.shard().now();
        let is_due = self.0.report_at.get() <= now;
        if is_due {
            self.0.report_at.set(now + REPORT_INTERVAL);
        }
        is_due
    }

    pub fn suspect(&self, key: PartitionKey, offset: i64) {
        self.0.suspects.borrow_mut().insert(key, offset);
    }

    pub fn take_suspects(&self) -> BTreeMap<PartitionKey, i64> {
        self.0.suspects.take()
    }

    /// Resolves when a read from this offset needs no request.
    pub async fn prepare(&self, key: PartitionKey, offset: i64) -> Result<(), Error> {
        let (entry, head) = self.locate(key, offset).await?;
        self.block(&entry.object, blocks_from(&head, offset).first().ok_or(Error::Gap)?)
            .await
            .map(drop)
    }

    /// Reads the batches that begin within `offsets` or contain their start, as far as one segment has them. It waits
    /// only for the first block.
    pub async fn read(
        &self,
        key: PartitionKey,
        offsets: Range<i64>,
        max_bytes: usize,
        at_least_one: bool,
    ) -> Result<Read, Error> {
        let (entry, head) = self.locate(key, offsets.start).await?;
        let (mut read, mut next, mut left) = (Read::default(), offsets.start, max_bytes);
        let end = offsets.end.min(entry.end);
        for block in blocks_from(&head, next).iter().take_while(|block| block.base < end) {
            let loading = self.batches(&entry.object, block);
            let batches = match read.batches.is_empty() {
                true => loading.await?,
                false => loading.now_or_never().and_then(Result::ok).unwrap_or_default(),
            };
            let before = next;
            for batch in batches.into_iter().skip_while(|it| it.header.next_offset() <= before) {
                let fits = batch.bytes.len() <= left || (at_least_one && read.batches.is_empty());
                if !fits || batch.header.base_offset >= end {
                    break;
                }
                (next, left) = (batch.header.next_offset(), left.saturating_sub(batch.bytes.len()));
                read.batches.push(batch.bytes);
            }
            if next > before {
                self.0.served_blocks.set(self.0.served_blocks.get() + 1);
                self.0.blocks.touch((entry.object.id, block.position), next >= block.end.min(end));
            }
            if next < block.end {
                break;
            }
        }
        let among =
            |it: &&AbortedTransaction| it.marker_offset >= offsets.start && it.first_offset < next;
        read.aborted = head.aborted.iter().filter(among).copied().collect();
        if next > offsets.start {
            let ahead_bytes = self.follow_consumer(key, offsets.start..next);
            self.0
                .store
                .shard()
                .spawn(self.clone().read_ahead(key, next..offsets.end, ahead_bytes))
                .detach();
        }
        Ok(read)
    }

    /// Returns how far to read ahead of the consumer that has read these offsets.
    fn follow_consumer(&self, key: PartitionKey, read: Range<i64>) -> u64 {
        let (mut consumers, now) = (self.0.consumers.borrow_mut(), self.0.store.shard().now());
        if self.0.tidy_at.get() <= now {
            self.0.tidy_at.set(now + CONSUMER_KEPT);
            consumers.retain(|_, (_, last)| *last + CONSUMER_KEPT > now);
        }
        let known = consumers.remove(&(key, read.start));
        let ahead_bytes =
            known.map_or(AHEAD_BYTES.start, |(bytes, _)| AHEAD_BYTES.end.min(2 * bytes));
        if consumers.len() < CONSUMERS_MAX {
            consumers.insert((key, read.end), (ahead_bytes, now));
        }
        // Half of the cache is left for what consumers ask for now.
        ahead_bytes.min(self.0.blocks.budget_bytes() / 2 / consumers.len() as u64)
    }

    /// Failures are reported when a consumer gets there.
    async fn read_ahead(
        self,
        key: PartitionKey,
        mut offsets: Range<i64>,
        mut left: u64,
    ) -> Option<()> {
        while !offsets.is_empty() {
            let (entry, head) = self.locate(key, offsets.start).await.ok()?;
            for block in blocks_from(&head, offsets.start)
                .iter()
                .take_while(|block| block.base < offsets.end)
            {
                left = left.checked_sub(block.bytes.into())?;
                let part = (entry.object.id, block.position);
                self.0
                    .blocks
                    .start(part, block.bytes.into(), || self.load(entry.object, *block))
                    .then_some(())?;
            }
            offsets.start = entry.end;
        }
        Some(())
    }

    /// The segment with this offset.
    async fn locate(
        &self,
        key: PartitionKey,
        offset: i64,
    ) -> Result<(Entry, Rc<SegmentHead>), Error> {
        let covering = |entries: &[Entry]| {
            entries
                .get(entries.partition_point(|it| it.end <= offset))
                .filter(|it| it.base <= offset)
                .copied()
        };
        let manifest = self.manifest_of(key, offset).await?;
        let entry = match covering(&manifest.pages) {
            Some(page) => covering(&self.manifest(&page.object).await?.segments),
            None => covering(&manifest.segments),
        };
        let entry = entry.ok_or(Error::Gap)?;
        Ok((entry, self.head(&entry.object).await?))
    }

    /// The manifest of a partition that has this offset in a remote segment.
    async fn manifest_of(&self, key: PartitionKey, offset: i64) -> Result<Rc<Manifest>, Error> {
        let unknown = || Error::Unavailable("this node has not read the catalog yet".to_owned());
        let state = self.0.catalog.borrow().as_ref().ok_or_else(unknown)?.partition(key).copied();
        let object = state
            .filter(|it| (it.start..it.segments_end).contains(&offset))
            .and_then(|it| it.manifest);
        self.manifest(&object.ok_or(Error::Gap)?).await
    }

    async fn manifest(&self, object: &Reference) -> Result<Rc<Manifest>, Error> {
        debug_assert_eq!(object.kind, Kind::Manifest);
        self.cached_head(&self.0.manifests, *object, Manifest::decode).await
    }

    async fn head(&self, object: &Reference) -> Result<Rc<SegmentHead>, Error> {
        self.cached_head(&self.0.heads, *object, SegmentHead::decode).await
    }

    async fn cached_head<T: 'static>(
        &self,
        cache: &Cache<Rc<T>>,
        object: Reference,
        decode: fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<Rc<T>, Error> {
        let load = || {
            let store = self.0.store.clone();
            async move { store.head(&object, decode).await.map(Rc::new) }
        };
        // Decoded, it is a little longer.
        let head = cache.get((object.id, 0), u64::from(object.head_bytes) * 3 / 2, load).await?;
        cache.touch((object.id, 0), true);
        Ok(head)
    }

    async fn batches(&self, object: &Reference, block: &Block) -> Result<Vec<Batch>, Error> {
        block
            .batches(self.block(object, block).await?)
            .map_err(|fault| Error::of_format(&object.key(), fault))
    }

    async fn block(&self, object: &Reference, block: &Block) -> Result<Bytes, Error> {
        self.0
            .blocks
            .get((object.id, block.position), block.bytes.into(), || self.load(*object, *block))
            .await
    }

    fn load(
        &self,
        object: Reference,
        block: Block,
    ) -> impl std::future::Future<Output = Result<Bytes, Error>> + use<> {
        let store = self.0.store.clone();
        async move { store.block(&object, &block).await }
    }
}

/// The block with this offset, and the later ones.
fn blocks_from(head: &SegmentHead, offset: i64) -> &[Block] {
    &head.blocks[head.blocks.partition_point(|block| block.end <= offset)..]
}
