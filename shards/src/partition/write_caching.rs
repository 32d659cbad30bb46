//! Acknowledgements before the fsync: `write.caching` of a topic, or `flush = relaxed` of the node.
//!
//! They change only when the producer gets its response. The entry is written, replicated and
//! committed like any other, and consumers see it after that. On the partition's shard.

use std::time::Duration;

use metadata::Image;
use rt::{Mutation, Shard};
use wal::Index;

use super::{Outcome, Partition, PartitionRef, Wait};
use crate::config::{Acknowledge, WRITE_CACHING};

const COMMIT_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct WriteCaching {
    pub(super) is_on: bool,
    /// The version of the image from which `is_on` was read.
    image_version: Option<u64>,
    /// The last entry of this leadership that may have been acknowledged before its commit.
    acknowledged: Index,
}

impl Partition {
    /// Whether the next batch is acknowledged before its fsync.
    pub(crate) fn caches_writes(&mut self, image: &Image, default: Acknowledge) -> bool {
        let caching = &mut self.write_caching;
        if caching.image_version.replace(image.version()) != Some(image.version()) {
            let group = self.identity.owner.group;
            let topic = image.partition_by_group(group).map(|it| it.topic);
            caching.is_on = match topic.and_then(|it| it.configs.get(WRITE_CACHING)) {
                Some(value) => value.trim() == "true",
                None => default == Acknowledge::Relaxed,
            };
            self.groups.set_asks_for_receipts(group, caching.is_on);
        }
        caching.is_on
    }

    /// Waits until this leader has the entry in memory, or else a majority.
    pub(crate) fn wait_for_receipt(&mut self, index: Index, needs_majority: bool) -> Wait {
        self.write_caching.acknowledged = self.write_caching.acknowledged.max(index);
        if !needs_majority || self.groups.shard().is_mutated(Mutation::SkipReceipts) {
            return Wait::Over(Outcome::Done);
        }
        self.waiters.wait_for_receipt(index, self.received())
    }

    pub(super) fn received(&self) -> Index {
        let group = self.identity.owner.group;
        let received = self.check_open().ok().and_then(|term| self.groups.received(group, term));
        received.unwrap_or_default().max(self.committed_index)
    }
}

/// Waits until the high watermark covers the acknowledged writes so far. Returns false if the leadership
/// ends first, or the disks take too long.
pub(crate) async fn commit_cached_writes(shard: &Shard, partition: &PartitionRef) -> bool {
    let index =
        partition.borrow().write_caching.acknowledged.max(partition.borrow().overtaken.committed);
    let committed = partition.borrow_mut().wait_for_commit(index);
    matches!(shard.timeout(COMMIT_WAIT, committed).await, Ok(Outcome::Done))
}
