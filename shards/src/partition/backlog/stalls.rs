//! Notices that a partition commits nothing while batches wait for it.
//!
//! The batches that wait report here a few times a second, so a partition that commits in time causes
//! no work. Lives on the shard of the partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use rt::Instant;
use wal::{GroupId, Index};

use super::Backlog;
use crate::partition::Partition;

/// The time without a commit after which a partition is stalled. With less, a hiccup of a busy disk
/// would give producers errors; with more, others would wait longer for request memory.
pub(crate) const STALL: Duration = Duration::from_secs(3);
const _: () = assert!(STALL.as_millis() < net::PRODUCE_LINGERS_AFTER.as_millis());

/// What a producer waits for. A partition whose follower hangs is stalled only for those with `All`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Acks {
    None,
    Leader,
    All,
}

pub(super) type Stalls = BTreeMap<(GroupId, Acks), Stall>;

/// A period in which batches have waited, and their partition has not advanced.
#[derive(Clone, Copy)]
pub(super) struct Stall {
    progress: (Index, u64),
    since: Instant,
    last_seen: Instant,
}

impl Stall {
    /// A stall that no batch has confirmed lately may be over, and only a new batch can tell.
    fn is_recent(&self, now: Instant) -> bool {
        now < self.last_seen + STALL
    }
}

impl Backlog {
    /// Event: a batch still waits, in this queue or for its commit.
    pub(crate) fn note_waiting(&self, partition: &Partition, acks: Acks, now: Instant) {
        let since = self.present_stall(partition, acks, now).map_or(now, |stall| stall.since);
        let stall = Stall { progress: self.progress(partition, acks), since, last_seen: now };
        if since == now && acks == Acks::Leader {
            // Such a stall can end without a commit, which alone would wake the queue.
            self.look_again();
        }
        let mut stalls = self.shared.stalls.borrow_mut();
        let is_new = stalls.insert((partition.identity.owner.group, acks), stall).is_none();
        if is_new && stalls.len().is_power_of_two() {
            stalls.retain(|_, stall| stall.is_recent(now));
        }
    }

    pub(crate) fn is_stalled(&self, partition: &Partition, acks: Acks, now: Instant) -> bool {
        let stall = self.present_stall(partition, acks, now);
        stall.is_some_and(|stall| stall.last_seen.saturating_since(stall.since) >= STALL)
    }

    /// Whether a batch would be appended behind others that are stuck. With write caching it waits for no disk.
    pub(super) fn would_stall(&self, partition: &Partition, acks: Acks) -> bool {
        self.shared.stalls.borrow().contains_key(&(partition.identity.owner.group, acks))
            && self.is_stalled(partition, acks, partition.groups.shard().now())
            && !partition.write_caching.is_on
            && match acks {
                Acks::None => false,
                Acks::Leader => persisted_if_behind(partition).is_some(),
                Acks::All => has_uncommitted(partition),
            }
    }

    fn present_stall(&self, partition: &Partition, acks: Acks, now: Instant) -> Option<Stall> {
        let stall = *self.shared.stalls.borrow().get(&(partition.identity.owner.group, acks))?;
        (stall.progress == self.progress(partition, acks) && stall.is_recent(now)).then_some(stall)
    }

    /// A partition with nothing to commit waits only for its turn, which nears while this queue advances.
    fn progress(&self, partition: &Partition, acks: Acks) -> (Index, u64) {
        let persisted = (acks == Acks::Leader).then(|| persisted_if_behind(partition)).flatten();
        let turns = if has_uncommitted(partition) { 0 } else { self.shared.appended_count.get() };
        (persisted.unwrap_or(partition.committed_index), turns)
    }
}

fn has_uncommitted(partition: &Partition) -> bool {
    partition.next_offset > partition.high_watermark()
}

/// The last entry on this replica's disk, if later ones wait for it.
fn persisted_if_behind(partition: &Partition) -> Option<Index> {
    let status = partition.groups.status(partition.identity.owner.group)?;
    (status.persisted < status.last_index).then_some(status.persisted)
}
