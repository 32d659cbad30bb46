//! Reads the records of many partitions in order, for a restore or a check.
//!
//! First come the remote segments of each partition. Then each pack is read once for all partitions. Objects are read
//! ahead within a budget of memory.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures_util::{stream, Stream, StreamExt};
use net::batch::Batch;
use rt::{Permit, Semaphore};

use crate::format::{
    Block, Entry, FormatError, Manifest, PackHead, PartitionState, Reference, SegmentHead,
};
use crate::{Catalog, Error, PartitionKey, Store};

const AHEAD_OBJECTS: usize = 24;

/// What a partition has next.
pub enum Found {
    /// Batches without a gap. The first one may begin before the offset that was next.
    Batches(Vec<Batch>),
    /// Offsets whose records are lost, and why.
    Hole(Range<i64>, Error),
    /// With [`Depth::Heads`]: these offsets are in a block with this largest timestamp.
    Listed(Range<i64>, i64),
}

/// How much is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// No batches are read, so corruption within bodies is not found.
    Heads,
    Batches,
}

/// Gives `take` all that `catalog` has of the partitions, each from its offset on. If that returns false, the
/// partition is left out from then on. An error means that the store cannot be asked now.
pub async fn replay(
    store: &Store,
    catalog: &Catalog,
    from: &BTreeMap<PartitionKey, i64>,
    depth: Depth,
    take: impl AsyncFnMut(PartitionKey, Found) -> bool,
) -> Result<(), Error> {
    let cursor = |(key, from): (&PartitionKey, &i64)| {
        let state = *catalog.partition(*key)?;
        Some((*key, Cursor { next: state.start.max(*from), state }))
    };
    let mut replay =
        Replay { store, depth, take, cursors: from.iter().filter_map(cursor).collect() };
    replay.segments().await?;
    replay.packs(catalog).await
}

#[derive(Clone, Copy)]
struct Cursor {
    next: i64,
    state: PartitionState,
}

struct Replay<'a, F> {
    store: &'a Store,
    depth: Depth,
    take: F,
    cursors: BTreeMap<PartitionKey, Cursor>,
}

impl<F: AsyncFnMut(PartitionKey, Found) -> bool> Replay<'_, F> {
    async fn segments(&mut self) -> Result<(), Error> {
        let store = self.store;
        let in_segments = self.cursors.iter().filter(|(_, it)| it.next < it.state.segments_end);
        let in_segments: Vec<_> = in_segments.map(|(key, cursor)| (*key, *cursor)).collect();
        let entries = |(key, cursor): (PartitionKey, Cursor)| async move {
            (key, entries(store, cursor).await)
        };
        let manifests: Vec<_> =
            stream::iter(in_segments.clone()).map(entries).buffered(AHEAD_OBJECTS).collect().await;
        let mut wanted = Vec::new();
        for (key, entries) in manifests {
            match entries {
                Ok(entries) => {
                    wanted.extend(entries.into_iter().map(|entry| ((key, entry), entry.object)))
                }
                Err(error) if error.is_loss() => {
                    self.hole(key, self.cursors[&key].state.segments_end, &error).await
                }
                Err(error) => return Err(error),
            }
        }
        let mut objects =
            std::pin::pin!(read_ahead(store, wanted, self.depth, SegmentHead::decode));
        while let Some(((key, entry), read, _permit)) = objects.next().await {
            self.hole(key, entry.base, &Error::Gap).await;
            match read {
                Ok((head, body)) => {
                    for block in head.blocks.iter().filter(|block| block.base < entry.end) {
                        self.block(key, (&entry.object, &body), block, entry.end).await?;
                    }
                }
                Err(error) if error.is_loss() => self.hole(key, entry.end, &error).await,
                Err(error) => return Err(error),
            }
            if self.cursors.is_empty() {
                break;
            }
        }
        for (key, cursor) in in_segments {
            self.hole(key, cursor.state.segments_end, &Error::Gap).await;
        }
        Ok(())
    }

    async fn packs(&mut self, catalog: &Catalog) -> Result<(), Error> {
        self.cursors.retain(|_, cursor| cursor.next < cursor.state.end);
        let since = self.cursors.values().map(|it| it.state.packed_since).min().unwrap_or(u64::MAX);
        let wanted =
            catalog.packs.iter().filter(|pack| pack.born >= since).map(|pack| (*pack, *pack));
        let mut objects =
            std::pin::pin!(read_ahead(self.store, wanted.collect(), self.depth, PackHead::decode));
        let mut lost: Option<(u64, Error)> = None;
        while let Some((pack, read, _permit)) =
            objects.next().await.filter(|_| !self.cursors.is_empty())
        {
            let (head, body) = match read {
                Ok(read) => read,
                Err(error) if error.is_loss() => {
                    lost = Some((pack.born, error));
                    continue;
                }
                Err(error) => return Err(error),
            };
            for run in head.runs {
                let cursor = self.cursors.get(&run.partition);
                let Some(Cursor { state, .. }) =
                    cursor.filter(|it| it.state.packed_since <= pack.born).copied()
                else {
                    continue;
                };
                // Otherwise a run that comes too early is passed: its records were packed once more.
                if let Some((_, error)) =
                    lost.as_ref().filter(|(born, _)| *born >= state.packed_since)
                {
                    self.hole(run.partition, run.block.base.min(state.end), error).await;
                }
                self.block(run.partition, (&pack, &body), &run.block, state.end).await?;
            }
        }
        let error = lost.map_or(Error::Gap, |(_, error)| error);
        for (key, cursor) in self.cursors.clone() {
            self.hole(key, cursor.state.end, &error).await;
        }
        Ok(())
    }

    /// Passes a block on up to the offset `limit`, if it has the next record of its partition.
    async fn block(
        &mut self,
        key: PartitionKey,
        (object, body): (&Reference, &Bytes),
        block: &Block,
        limit: i64,
    ) -> Result<(), Error> {
        let end = block.end.min(limit);
        let Some(cursor) = self.cursors.get(&key).filter(|it| (block.base..end).contains(&it.next))
        else {
            return Ok(());
        };
        let next = cursor.next;
        if self.depth == Depth::Heads {
            self.pass(key, end, Found::Listed(next..end, block.max_timestamp)).await;
            return Ok(());
        }
        let bytes = self.store.block_of(object, body, block).await;
        match bytes.and_then(|bytes| {
            block.batches(bytes).map_err(|fault| Error::of_format(&object.key(), fault))
        }) {
            Ok(mut batches) => {
                batches.retain(|it| it.header.next_offset() > next && it.header.base_offset < end);
                self.pass(key, end, Found::Batches(batches)).await;
            }
            Err(error) if error.is_loss() => self.hole(key, end, &error).await,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Reports what a partition still lacks below an offset.
    async fn hole(&mut self, key: PartitionKey, end: i64, error: &Error) {
        if let Some(next) = self.cursors.get(&key).map(|it| it.next).filter(|next| *next < end) {
            self.pass(key, end, Found::Hole(next..end, error.clone())).await;
        }
    }

    async fn pass(&mut self, key: PartitionKey, end: i64, found: Found) {
        if (self.take)(key, found).await {
            self.cursors.entry(key).and_modify(|cursor| cursor.next = end);
        } else {
            self.cursors.remove(&key);
        }
        self.store.shard().yield_now().await;
    }
}

async fn entries(store: &Store, Cursor { next, state }: Cursor) -> Result<Vec<Entry>, Error> {
    Manifest::segments_within(store, &state, next..state.segments_end).await
}

/// Heads and bodies in the order of the objects. Their memory counts until the permit is dropped.
fn read_ahead<K: 'static, T: 'static>(
    store: &Store,
    objects: Vec<(K, Reference)>,
    depth: Depth,
    decode: fn(&[u8]) -> Result<T, FormatError>,
) -> impl Stream<Item = (K, Result<(T, Bytes), Error>, Permit)> + '_ {
    let ahead_bytes = store.ahead_bytes();
    let memory = Semaphore::new(ahead_bytes);
    // In order, so that the object that is needed next never waits for later ones.
    let reserve = move |(label, object): (K, Reference)| {
        let bytes = if depth == Depth::Heads { object.body().start } else { object.body().end };
        let memory = memory.clone();
        async move { (label, object, memory.acquire(bytes.min(ahead_bytes)).await) }
    };
    let start = move |(label, object, permit): (K, Reference, Permit)| {
        let own = store.clone();
        store.shard().spawn(async move {
            let read = match depth {
                Depth::Heads => own.head(&object, decode).await.map(|head| (head, Bytes::new())),
                Depth::Batches => own.whole(&object, decode).await,
            };
            (label, read, permit)
        })
    };
    stream::iter(objects).then(reserve).map(start).buffered(AHEAD_OBJECTS)
}
