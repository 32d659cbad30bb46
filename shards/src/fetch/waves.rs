//! Shares the size limit of one Fetch among the shards, so that they read little more than is sent.
//!
//! The response is filled in the order of the request. So only the first partitions, whose own limits
//! add up to that of the response, read from the cache. The others give what is in their tail. Those
//! that still have to give records follow in *waves*, which may use the disk, for as long as space is
//! left. Pure; on the connection's shard.

use super::{FetchedPartition, Item};

pub(crate) struct Waves {
    /// The partitions that have not been allowed to read from segments yet, in order.
    rest: Vec<Item>,
    max_bytes: usize,
    count: u32,
}

impl Waves {
    /// `found` has what the items have given from memory, by slot.
    pub(crate) fn new(items: &[Item], found: &[FetchedPartition], max_bytes: usize) -> Waves {
        let rest = items.iter().filter(|item| is_unread(item, &found[item.slot]));
        Waves { rest: rest.copied().collect(), max_bytes, count: 0 }
    }

    /// What all waves can give, apart from one longer batch. `None` if no wave is needed.
    pub(crate) fn most_bytes(&self, found: &[FetchedPartition]) -> Option<usize> {
        Some(self.remaining_bytes(found)?.min(self.rest.iter().map(Item::asked_bytes).sum()))
    }

    fn remaining_bytes(&self, found: &[FetchedPartition]) -> Option<usize> {
        let before = &found[..self.rest.first()?.slot];
        let bytes: usize = before.iter().map(FetchedPartition::bytes).sum();
        // Less than a sixteenth is not worth another wave.
        (bytes == 0 || bytes < self.max_bytes - self.max_bytes / 16).then(|| self.max_bytes - bytes)
    }

    /// The partitions to read next, and the space for them. `found` has the results so far.
    pub(crate) fn next(&mut self, found: &[FetchedPartition]) -> Option<(Vec<Item>, usize)> {
        let left = self.remaining_bytes(found)?;
        // Partitions that give little would otherwise need many waves.
        let hope = 2_usize.saturating_pow(self.count / 2);
        self.count += 1;
        let count = covering(&self.rest, left.saturating_mul(hope));
        Some((self.rest.drain(..count).collect(), left))
    }
}

/// The number of leading items whose limits add up to `bytes`. It is at least one, unless there are no items.
pub(crate) fn covering(items: &[Item], bytes: usize) -> usize {
    let mut sum = 0;
    let covers = |item: &Item| {
        sum += item.asked_bytes();
        sum >= bytes
    };
    items.iter().position(covers).map_or(items.len(), |last| last + 1)
}

fn is_unread(item: &Item, found: &FetchedPartition) -> bool {
    let has_more = found.error.is_none() && item.ask.fetch_offset < found.end_for(item);
    has_more && found.records.is_empty() && !found.ends_wait()
}
