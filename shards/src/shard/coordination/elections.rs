//! Limits how long the lookups of a coordinator wait for one election.
//!
//! A lookup delays the later requests of its connection. If a partition cannot elect a leader, for example because its
//! disks are offline, a client would otherwise send lookups faster than they end, and starve its own fetches.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use rt::Instant;
use wal::GroupId;

/// Enough for the three lookups of a librdkafka transaction, and for its back-offs between them.
const TIMEOUT: Duration = Duration::from_secs(7);

/// For partitions of `__consumer_offsets` without a leader: the last leader's epoch, and when lookups stop waiting.
#[derive(Default)]
pub(crate) struct AwaitedElections(RefCell<BTreeMap<GroupId, (i32, Instant)>>);

impl AwaitedElections {
    /// Until when lookups may wait for the successor of the leader of this epoch.
    pub(crate) fn deadline(&self, partition: GroupId, epoch: i32, now: Instant) -> Instant {
        let mut all = self.0.borrow_mut();
        let awaited = all.get(&partition).copied().filter(|(known, _)| *known == epoch);
        let awaited = awaited.unwrap_or((epoch, now + TIMEOUT));
        all.insert(partition, awaited);
        awaited.1
    }

    /// The partition has a leader, which may be the same as before.
    pub(crate) fn forget(&self, partition: GroupId) {
        self.0.borrow_mut().remove(&partition);
    }
}
