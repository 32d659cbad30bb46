//! Keeps a slow or hanging disk from stalling the flush rounds of the others.
//!
//! With several disks, a round has a lane for each, which is a task. If its remaining lanes make no
//! progress, or last long although it must hurry, it ends without them. Later rounds defer the partitions of such a lane until that has
//! ended, so two lanes never work on one partition. One per shard.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use rt::{Instant, Notify, Permit};

use crate::context::LogContext;
use crate::partition::{PartitionInner, PartitionLog};
use crate::types::PartitionIdentity;

/// The times without progress after which rounds go on without a lane, and after which it hangs.
/// While others need a round or space in the WAL, they count from the beginning of the lane.
const LEFT_AFTER: Duration = Duration::from_millis(500);
const HANGS_AFTER: Duration = Duration::from_secs(3);
/// The WAL may exceed its budget while slow disks lack at most this multiple of `dirty_bytes`.
const DEFERRED_ROUNDS_MAX: u64 = 16;

/// A disk, or `None` for the partitions that still need their directory.
pub(super) type Lane = Option<usize>;

#[derive(Default)]
pub(crate) struct Lanes {
    running: RefCell<BTreeMap<Lane, Running>>,
    ended: Notify,
}

struct Running {
    /// By topic and number, because a replica shares directories with its successors.
    members: BTreeSet<([u8; 16], i32)>,
    deferred: Vec<Weak<PartitionInner>>,
    began: Instant,
    progressed: Instant,
}

impl Lanes {
    pub(super) fn is_running(&self, lane: Lane) -> bool {
        self.running.borrow().contains_key(&lane)
    }
}

impl LogContext {
    /// Waits until no round can touch a partition's files. None does while the permit is held.
    pub(crate) async fn between_rounds(&self, identity: &PartitionIdentity) -> Permit {
        loop {
            let permit = self.round.acquire(1).await;
            if self.running_lane(identity).is_none() {
                return permit;
            }
            drop(permit);
            self.lanes.ended.notified().await;
        }
    }

    /// The lane that has this partition or its disk.
    pub(super) fn running_lane(&self, identity: &PartitionIdentity) -> Option<Lane> {
        let has_it = |(lane, running): &(&Lane, &Running)| {
            running.members.contains(&(identity.topic, identity.partition))
                || **lane == self.files.disk(identity)
        };
        self.lanes.running.borrow().iter().find(has_it).map(|it| *it.0)
    }

    /// Divides a round's partitions, except for those that must wait for an earlier lane.
    pub(super) fn begin_lanes(
        &self,
        partitions: Vec<Rc<PartitionInner>>,
    ) -> BTreeMap<Lane, Vec<Rc<PartitionInner>>> {
        let mut lanes = BTreeMap::<_, Vec<_>>::new();
        for partition in partitions {
            let earlier = self.running_lane(&partition.identity);
            let mut running = self.lanes.running.borrow_mut();
            match earlier.and_then(|lane| running.get_mut(&lane)) {
                Some(earlier) => {
                    partition.is_deferred.set(true);
                    earlier.deferred.push(Rc::downgrade(&partition));
                }
                None => {
                    lanes.entry(self.files.disk(&partition.identity)).or_default().push(partition)
                }
            }
        }
        self.unflushed.retain(|lane| self.lanes.is_running(*lane));
        for (lane, partitions) in &lanes {
            self.unflushed.add(*lane, partitions.iter().map(|it| it.unflushed_bytes()).sum());
            let members = partitions.iter().map(|it| (it.identity.topic, it.identity.partition));
            let running = Running {
                members: members.collect(),
                deferred: Vec::new(),
                began: self.shard.now(),
                progressed: self.shard.now(),
            };
            self.lanes.running.borrow_mut().insert(*lane, running);
        }
        lanes
    }

    pub(super) fn end_lane(&self, lane: Lane) {
        let running = self.lanes.running.borrow_mut().remove(&lane).expect("it has begun");
        // Tasks that wait for this lane to end must wake before the flusher begins the next.
        self.lanes.ended.notify_all();
        for partition in running.deferred.iter().filter_map(Weak::upgrade) {
            partition.is_deferred.set(false);
            partition.note_dirty();
            // The lane may have found its disk.
            let next = self.lane_of(&partition.identity);
            if next != lane {
                self.unflushed.add(next, partition.unflushed_bytes());
            }
        }
        if self.has_disk_for_round() {
            self.wakeup.notify_one();
        }
    }

    pub(super) async fn await_all_lanes(&self) {
        while !self.lanes.running.borrow().is_empty() {
            self.lanes.ended.notified().await;
        }
    }

    pub(super) fn note_progress(&self, identity: &PartitionIdentity, written_bytes: u64) {
        if let Some(lane) = self.running_lane(identity) {
            self.unflushed.subtract(lane, written_bytes);
            let mut running = self.lanes.running.borrow_mut();
            running.entry(lane).and_modify(|it| it.progressed = self.shard.now());
        }
    }

    /// Waits until these lanes have ended, or must be left behind.
    pub(super) async fn await_lanes(&self, lanes: &[Lane]) {
        let limit = |lane| {
            let must_hurry = self.present_debt() >= 1.0 || self.has_disk_for_round();
            let running = self.lanes.running.borrow();
            let Running { began, progressed, .. } = running.get(lane)?;
            Some(*if must_hurry { began } else { progressed } + LEFT_AFTER)
        };
        while let Some(until) = lanes.iter().filter_map(limit).find(|it| *it > self.shard.now()) {
            let _ = self.shard.timeout_at(until, self.lanes.ended.notified()).await;
        }
    }

    pub(super) fn lane_hangs(&self, lane: Lane) -> bool {
        let running = self.lanes.running.borrow();
        running.get(&lane).is_some_and(|it| self.shard.now() >= it.progressed + HANGS_AFTER)
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.lanes.running.borrow().values().any(|it| !it.deferred.is_empty())
    }

    /// Whether the WAL must wait for lanes, instead of making space around their records.
    pub(super) fn needs_lanes(&self) -> bool {
        let running = self.lanes.running.borrow();
        let deferred = running.values().flat_map(|it| &it.deferred).filter_map(Weak::upgrade);
        let bytes: u64 = deferred.map(|it| it.state.borrow().writable_bytes()).sum();
        // Copying records within the WAL would only take time from a lane on the same disk.
        let is_late = |(lane, running): (&Lane, &Running)| {
            let since = if self.is_home(*lane) { running.progressed } else { running.began };
            self.shard.now() >= since + HANGS_AFTER
        };
        bytes / DEFERRED_ROUNDS_MAX > self.options.dirty_bytes || !running.iter().all(is_late)
    }
}

impl PartitionLog {
    /// Resolves when its disk has completed nothing for seconds. It always takes a moment, in which a disk that
    /// only takes no writes can complete a read.
    pub async fn disk_hangs(&self) {
        let PartitionInner { context, identity, .. } = &*self.inner;
        loop {
            context.shard.sleep(HANGS_AFTER / 10).await;
            if context.files.disks.is_silent(context.known_disk(identity)) {
                return;
            }
        }
    }
}
