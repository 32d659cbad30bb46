//! Reads the batches for the ages of one request, from memory, segments and the bucket.
//!
//! A request reads for a limited time, one read at once. A longer search is *deferred*, and the next
//! request continues it. So a group that stands still costs one search, however many markers and
//! aborted records follow its offset. It never waits for the bucket. On the shard of the partitions.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use log::{AbortedTransaction, Offset, ReadRequest};
use metadata::GroupId;
use net::batch::Batches;
use rt::{Instant, Yielder};

use super::Search;
use crate::partition::{PartitionRef, Remote};
use crate::shard::Broker;

/// No read begins after the first time, and none takes more than the second. Their sum must stay
/// below the timeout of the RPC. With more, monitoring would take more of a disk from consumers.
const READING_TIME: Duration = Duration::from_millis(200);
const READ_TIMEOUT: Duration = Duration::from_secs(1);
/// What a search reads at once after its first batch.
const STEP_BYTES: u64 = 64 << 10;
/// The same in the bucket, which reads ahead to the end of the offsets that it is asked for.
const STEP_OFFSETS: i64 = 1024;
/// The loads from the bucket that a request begins, and how long each is pursued. With more, they would
/// evict each other from the cache before they are asked for again.
const LOADS_MAX: usize = 16;
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// Of each generation of [`Searches`].
const SEARCHES_MAX: usize = 20_000;

/// Searches that have begun: the recent ones, and the generation before them.
#[derive(Default)]
pub(crate) struct Searches(RefCell<[BTreeMap<Key, Search>; 2]>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    group: GroupId,
    from: i64,
    /// Compaction and an unclean recovery change what follows an offset.
    segment_swaps: u64,
    leader_epoch: i32,
}

impl Searches {
    fn take(&self, key: Key) -> Option<Search> {
        self.0.borrow_mut().iter_mut().find_map(|generation| generation.remove(&key))
    }

    fn keep(&self, key: Key, search: Search) {
        let [recent, older] = &mut *self.0.borrow_mut();
        if recent.len() >= SEARCHES_MAX {
            *older = std::mem::take(recent);
        }
        recent.insert(key, search);
    }
}

/// Why there is no age.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum NoAge {
    Deferred,
    Unknown,
}

type Read = Result<(Vec<Bytes>, Vec<AbortedTransaction>), NoAge>;

pub(crate) struct Reader<'a> {
    broker: &'a Broker,
    yielder: Yielder<'a>,
    until: Instant,
    loads: usize,
}

impl Reader<'_> {
    pub(crate) fn new(broker: &Broker) -> Reader<'_> {
        let shard = broker.shard();
        Reader {
            broker,
            yielder: Yielder::in_background(shard),
            until: shard.now() + READING_TIME,
            loads: 0,
        }
    }

    pub(crate) async fn age_ms(
        &mut self,
        partition: &PartitionRef,
        committed: i64,
    ) -> Result<i64, NoAge> {
        let (key, stable, end) = {
            let it = partition.borrow();
            let key = Key {
                group: it.identity().owner.group,
                from: committed.max(it.log_start()),
                segment_swaps: it.log().compacted().segment_swaps,
                leader_epoch: it.leader_epoch(),
            };
            (key, it.last_stable_offset(), it.high_watermark())
        };
        if key.from >= end {
            return Ok(0);
        }
        let (shard, searches) = (self.broker.shard(), &self.broker.inner.searches);
        let mut search = searches.take(key).unwrap_or(Search::starting_at(key.from));
        let mut outcome = Ok(());
        while outcome.is_ok() && !search.is_over(end) {
            let max_bytes = if search.offset == key.from { 0 } else { STEP_BYTES };
            let (from, up_to) = (Offset(search.offset), Offset(end));
            let request = ReadRequest { from, up_to, max_bytes, at_least_one: true };
            outcome = Box::pin(self.advance(&mut search, partition, request)).await;
        }
        // A transaction that was open may yet be aborted.
        let record = search.record.filter(|it| it.transaction.is_none() || search.offset < stable);
        searches.keep(key, Search { record, ..search });
        outcome.and(search.age_ms(end, shard.wall_ms()).ok_or(NoAge::Unknown))
    }

    async fn advance(
        &mut self,
        search: &mut Search,
        partition: &PartitionRef,
        request: ReadRequest,
    ) -> Result<(), NoAge> {
        if self.broker.shard().now() >= self.until {
            return Err(NoAge::Deferred);
        }
        let remote = partition.borrow().remote().filter(|it| it.offsets.contains(&search.offset));
        let (slices, aborted) = match remote {
            Some(remote) => self.read_remote(&remote, request)?,
            None => self.read_local(partition, request).await?,
        };
        let batches =
            Vec::from_iter(slices.into_iter().flat_map(Batches::new).map_while(Result::ok));
        // Scanning a batch of the usual size takes about as long as this many steps of other loops.
        self.yielder.steps(8 + batches.len()).await;
        search.pass(self.broker.shard(), batches, aborted).await;
        search.is_over(request.from.0 + 1).then_some(()).ok_or(NoAge::Unknown)
    }

    async fn read_local(&self, partition: &PartitionRef, request: ReadRequest) -> Read {
        let log = partition.borrow().log().clone();
        let context = self.broker.partition_table().storage().context();
        // It would use up the time of the partitions on other disks.
        if !log.is_in_memory(request.from) && context.disk_hangs(context.known_disk(log.identity()))
        {
            return Err(NoAge::Unknown);
        }
        let segment_swaps = log.compacted().segment_swaps;
        let read = self.broker.shard().timeout(READ_TIMEOUT, log.read(request)).await;
        // Retention and compaction also forget which of their records were aborted.
        if request.from < log.log_start() || segment_swaps != log.compacted().segment_swaps {
            return Err(NoAge::Deferred);
        }
        let response = read.map_err(|_| NoAge::Deferred)?.map_err(|_| NoAge::Unknown)?;
        let aborted = partition.borrow().aborted_between(request.from.0, response.next_offset.0);
        Ok((response.batches, aborted))
    }

    fn read_remote(&mut self, remote: &Remote, request: ReadRequest) -> Read {
        let (reader, key) = (remote.reader().map_err(|_| NoAge::Unknown)?.clone(), remote.key);
        let (from, count) = (request.from.0, if request.max_bytes == 0 { 1 } else { STEP_OFFSETS });
        let offsets = from..remote.offsets.end.min(from + count);
        // Even one poll begins a load.
        if self.loads == LOADS_MAX {
            return Err(NoAge::Deferred);
        }
        let polled = reader.read(key, offsets, request.max_bytes as usize, true).now_or_never();
        let Some(read) = polled else {
            self.loads += 1;
            let shard = self.broker.shard().clone();
            let load =
                async move { _ = shard.timeout(LOAD_TIMEOUT, reader.prepare(key, from)).await };
            self.broker.shard().spawn(load).detach();
            return Err(NoAge::Deferred);
        };
        read.map(|read| (read.batches, read.aborted)).map_err(|_| NoAge::Unknown)
    }
}
