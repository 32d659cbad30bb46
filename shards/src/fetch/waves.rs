//! Shares the size limit of one Fetch among the shards, so that they read little more than is sent.
//!
//! The answer is filled in the order of the request. So only the first partitions, whose own limits
//! add up to that of the answer, read from segments. The others give what is in memory. If room is
//! left, the next ones that have records follow in a further *wave*. Pure; on the connection's shard.

use super::{FetchedPartition, Item};

pub(crate) struct Waves {
    /// The partitions that have not been allowed to read from segments yet, in order.
    rest: Vec<Item>,
    max_bytes: usize,
    count: u32,
}

impl Waves {
    /// Plans the first wave. None if the answer has room for all that its partitions may give.
    pub fn plan<'a>(
        items: impl Iterator<Item = &'a Item> + Clone,
        max_bytes: usize,
    ) -> Option<Waves> {
        if items.clone().map(Item::asked_bytes).sum::<usize>() <= max_bytes {
            return None;
        }
        let mut rest: Vec<Item> = items.copied().collect();
        rest.sort_unstable_by_key(|item| item.slot);
        rest.drain(..covering(&rest, max_bytes));
        Some(Waves { rest, max_bytes, count: 0 })
    }

    /// The first slot that is not in the first wave.
    pub fn first_spared(&self) -> usize {
        self.rest.first().map_or(usize::MAX, |item| item.slot)
    }

    /// The size at which the answer counts as full. The remaining room is not worth another wave.
    pub fn full_bytes(&self) -> usize {
        self.max_bytes - self.max_bytes / 16
    }

    /// The partitions to read next, and the room for them. `found` has the results so far, by slot.
    pub fn next(&mut self, found: &[Option<FetchedPartition>]) -> Option<(Vec<Item>, usize)> {
        self.rest.retain(|item| found[item.slot].as_ref().is_some_and(|it| is_unread(item, it)));
        let before = &found[..self.rest.first()?.slot];
        let bytes: usize = before.iter().flatten().map(FetchedPartition::bytes).sum();
        if bytes > 0 && bytes >= self.full_bytes() {
            return None;
        }
        let left = self.max_bytes - bytes;
        // Partitions that give little would otherwise need many waves.
        let hope = 2_usize.saturating_pow(self.count / 2);
        self.count += 1;
        let count = covering(&self.rest, left.saturating_mul(hope));
        Some((self.rest.drain(..count).collect(), left))
    }
}

/// The number of leading items whose limits add up to `bytes`. It is at least one, unless there are no items.
fn covering(items: &[Item], bytes: usize) -> usize {
    let mut sum = 0;
    let covers = |item: &Item| {
        sum += item.asked_bytes();
        sum >= bytes
    };
    items.iter().position(covers).map_or(items.len(), |last| last + 1)
}

fn is_unread(item: &Item, found: &FetchedPartition) -> bool {
    let has_more = found.error.is_none() && item.ask.fetch_offset < found.end_for(item);
    has_more && found.records.is_empty() && !found.ends_wait() && !found.is_loading
}
