//! For how long the replicas that should lead a group have been in sync, as its leader sees it. Pure.

use std::time::Duration;

use rt::Instant;
use wal::ReplicaId;

/// How long a replica must have been in sync at least before it takes over.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

/// Since when each replica has been in sync without a break.
#[derive(Default)]
pub(super) struct Settling(Vec<(ReplicaId, Instant)>);

impl Settling {
    /// Takes the replicas that are in sync now, each with the probation of its node. Returns those that have been in
    /// sync for long enough, in the same order.
    pub(crate) fn settled(
        &mut self,
        in_sync: impl Iterator<Item = (ReplicaId, Duration)>,
        now: Instant,
    ) -> Vec<ReplicaId> {
        let (before, mut settled) = (std::mem::take(&mut self.0), Vec::new());
        for (replica, probation) in in_sync {
            let since = before.iter().find(|it| it.0 == replica).map_or(now, |it| it.1);
            self.0.push((replica, since));
            if now.saturating_since(since) >= probation.max(SETTLED_AFTER) {
                settled.push(replica);
            }
        }
        settled
    }
}
