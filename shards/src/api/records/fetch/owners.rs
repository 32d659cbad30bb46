//! The calls of a Fetch to the shards that own its partitions.
//!
//! Each method makes one call to each shard that owns any of its items, in the order of the shards. The
//! methods run on the connection's shard, and their closures on the owning shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use rt::ShardId;

use crate::fetch::{self, FetchedPartition, Item, Reach};
use crate::partition::watch::Watch;
use crate::shard::replicas::follower_reads;
use crate::shard::router::CallFuture;
use crate::shard::Broker;

/// Reaches partitions on any shard, and no other part of the broker.
#[derive(Clone, Copy)]
pub(super) struct Owners<'a> {
    broker: &'a Broker,
}

impl<'a> Owners<'a> {
    pub(crate) fn of(broker: &'a Broker) -> Owners<'a> {
        Owners { broker }
    }

    /// Subscribes the watch to each partition under `index_of` its item, and reads what is in memory.
    pub(crate) fn read_memory(
        self,
        items: &[Item],
        watch: &Arc<Watch>,
        index_of: impl Fn(&Item) -> usize,
        max_bytes: usize,
        reach: impl Fn(&Item) -> Reach + Copy + Send + 'static,
    ) -> Vec<CallFuture<Broker, Vec<FetchedPartition>>> {
        let calls = self.by_shard(items).map(|(shard, items)| {
            let indexes = Vec::from_iter(items.iter().map(&index_of));
            let watch = watch.clone();
            self.broker.call(shard, move |broker| async move {
                let table = broker.partition_table();
                for (item, index) in items.iter().zip(indexes) {
                    let Some(partition) = table.partition(item.group) else { continue };
                    rt::prefetch(&*partition);
                    partition.borrow().log().prefetch();
                    partition.borrow_mut().subscribe(&watch, index);
                    follower_reads::note(
                        broker.shard(),
                        broker.follower_reads(),
                        &partition.borrow(),
                    );
                }
                fetch::read_in_turn(&|group| table.find(group), &items, max_bytes, &reach).await
            })
        });
        calls.collect()
    }

    /// Reads the items concurrently from their segments. The iterator makes the calls.
    pub(crate) fn read_segments(
        self,
        items: &[Item],
        max_bytes: usize,
    ) -> impl Iterator<Item = CallFuture<Broker, Vec<FetchedPartition>>> {
        self.by_shard(items).map(move |(shard, items)| {
            self.broker.call(shard, move |broker| async move {
                let table = broker.partition_table();
                fetch::read_together(&|group| table.find(group), &items, max_bytes).await
            })
        })
    }

    /// Each call resolves when the records of one of its items have arrived from the bucket.
    pub(crate) fn wait_for_bucket(self, items: &[Item]) -> Vec<CallFuture<Broker, ()>> {
        let calls = self.by_shard(items).map(|(shard, items)| {
            self.broker.call(shard, move |broker| async move {
                fetch::wait(&|group| broker.partition_table().find(group), items).await
            })
        });
        calls.collect()
    }

    fn by_shard(self, items: &[Item]) -> impl Iterator<Item = (ShardId, Vec<Item>)> + use<> {
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        for item in items {
            shards.entry(self.broker.shard_of(item.group)).or_default().push(*item);
        }
        shards.into_iter()
    }
}
