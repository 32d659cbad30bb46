//! How far the replicas of one partition have come, as its leader sees it: which of them are in sync. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use raft::driver::Follower;
use rt::Instant;
use wal::{Index, ReplicaId, Term};

use super::settling::Settling;
use crate::config::ReplicationOptions;

pub(super) struct Progress {
    pub term: Term,
    /// What was committed at the first look in this term, and when that was.
    first: (Index, Instant),
    /// The end of the log when it was looked at last.
    end: Index,
    /// When that was.
    looked_at: Instant,
    /// When each replica had everything up to that end.
    complete: BTreeMap<ReplicaId, Instant>,
    settling: Settling,
    /// Whether the log had grown at the last look but one, and at the last.
    has_grown: [bool; 2],
}

impl Progress {
    /// At the beginning of a term the leader does not know how far the others are. They count as in sync
    /// until they show that they lag: otherwise it would refuse records although nobody has failed.
    pub(crate) fn new(
        term: Term,
        (commit, end): (Index, Index),
        followers: &[Follower],
        now: Instant,
    ) -> Progress {
        let complete = followers.iter().map(|follower| (follower.replica, now)).collect();
        Progress {
            term,
            first: (commit, now),
            end,
            looked_at: now,
            complete,
            settling: Settling::default(),
            has_grown: [false; 2],
        }
    }

    /// The first of these replicas that may take over ([`Settling::settled`]), and had everything at the last look. A partition
    /// takes no records while its next leader catches up.
    pub(crate) fn settled(
        &mut self,
        in_sync: impl Iterator<Item = (ReplicaId, Duration)>,
    ) -> Option<ReplicaId> {
        let now = self.looked_at;
        self.settling
            .settled(in_sync, now)
            .into_iter()
            .find(|it| self.complete.get(it) == Some(&now))
    }

    /// Whether a replica that had everything at the last look has just shown that its disk responds.
    pub(crate) fn is_busy(&self) -> bool {
        self.has_grown[0]
    }

    /// The replicas that are in sync now, out of `followers`. One that was not `usable`, however briefly, must
    /// get everything before it counts again.
    pub(crate) fn in_sync(
        &mut self,
        followers: &[Follower],
        usable: impl Fn(ReplicaId) -> bool,
        (end, now): (Index, Instant),
        limits: &ReplicationOptions,
    ) -> Vec<ReplicaId> {
        let mut found = Vec::new();
        for follower in followers {
            let is_left_behind = now > self.first.1 && follower.next <= self.first.0;
            if !usable(follower.replica) || is_left_behind {
                self.complete.remove(&follower.replica);
            } else if follower.matched >= self.end {
                self.complete.insert(follower.replica, now);
            }
            let since = self.complete.get(&follower.replica).map(|at| now.saturating_since(*at));
            let keeps_up = since.is_some_and(|since| since <= limits.lag_max)
                && end.0.saturating_sub(follower.matched.0) <= limits.lag_max_entries;
            if follower.is_voter && keeps_up {
                found.push(follower.replica);
            }
        }
        self.has_grown = [self.has_grown[1], end > self.end];
        (self.end, self.looked_at) = (end, now);
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn follower(matched: u64) -> Follower {
        Follower {
            replica: ReplicaId(2),
            is_voter: true,
            matched: Index(matched),
            next: Index(matched + 1),
            commit: Index(0),
            is_active: true,
            needs_snapshot: false,
        }
    }

    /// Whether a follower counts, from how far it is, whether it is usable, the end of the log and the second.
    fn judge() -> impl FnMut(u64, bool, u64, u64) -> bool {
        let limits = ReplicationOptions {
            lag_max: Duration::from_secs(2),
            lag_max_entries: 100,
            ..ReplicationOptions::default()
        };
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut progress = Progress::new(Term(6), (Index(50), Index(50)), &[follower(50)], at(10));
        move |matched, usable, end, now| {
            !progress
                .in_sync(&[follower(matched)], |_| usable, (Index(end), at(now)), &limits)
                .is_empty()
        }
    }

    #[test]
    fn a_replica_is_in_sync_within_both_limits() {
        let mut counts = judge();
        assert!(counts(50, true, 60, 10));
        assert!(counts(50, true, 60, 12), "it had everything two seconds ago");
        assert!(!counts(50, true, 60, 13), "it has had nothing new for too long");
        assert!(counts(60, true, 160, 13), "it has caught up");
        assert!(!counts(160, true, 261, 13), "it lacks too many entries");
    }

    #[test]
    fn a_replica_that_was_away_counts_when_it_has_caught_up() {
        let mut counts = judge();
        assert!(!counts(50, false, 60, 10));
        assert!(!counts(55, true, 60, 11));
        assert!(counts(60, true, 70, 11));
        let mut counts = judge();
        assert!(counts(20, true, 50, 10), "a new leader does not know it yet");
        assert!(!counts(30, true, 50, 11));
    }
}
