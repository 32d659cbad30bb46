//! Keeps a hanging disk from stalling the flush rounds of the others.
//!
//! With several disks, a round has a lane for each, which is a task. If its remaining lanes make no
//! progress, it ends without them. Later rounds defer the partitions of such a lane until that has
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
const LEFT_AFTER: Duration = Duration::from_millis(500);
const HANGS_AFTER: Duration = Duration::from_secs(3);
/// The WAL may exceed its budget while a hanging disk lacks at most this multiple of `dirty_bytes`.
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
    progressed: Instant,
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
    fn running_lane(&self, identity: &PartitionIdentity) -> Option<Lane> {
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
        for (lane, partitions) in &lanes {
            let members = partitions.iter().map(|it| (it.identity.topic, it.identity.partition));
            let running = Running {
                members: members.collect(),
                deferred: Vec::new(),
                progressed: self.shard.now(),
            };
            self.lanes.running.borrow_mut().insert(*lane, running);
        }
        lanes
    }

    pub(super) fn end_lane(&self, lane: Lane) {
        let running = self.lanes.running.borrow_mut().remove(&lane).expect("it has begun");
        for partition in running.deferred.iter().filter_map(Weak::upgrade) {
            partition.is_deferred.set(false);
            partition.note_dirty();
        }
        self.lanes.ended.notify_all();
    }

    pub(super) async fn await_all_lanes(&self) {
        while !self.lanes.running.borrow().is_empty() {
            self.lanes.ended.notified().await;
        }
    }

    pub(super) fn note_progress(&self, identity: &PartitionIdentity) {
        if let Some(lane) = self.running_lane(identity) {
            let mut running = self.lanes.running.borrow_mut();
            running.entry(lane).and_modify(|it| it.progressed = self.shard.now());
        }
    }

    /// Waits until these lanes have ended, or make no progress.
    pub(super) async fn await_lanes(&self, lanes: &[Lane]) {
        let limit = |lane| Some(self.lanes.running.borrow().get(lane)?.progressed + LEFT_AFTER);
        while let Some(until) = lanes.iter().filter_map(limit).find(|it| *it > self.shard.now()) {
            let _ = self.shard.timeout_at(until, self.lanes.ended.notified()).await;
        }
    }

    fn hangs(&self, lane: &Running) -> bool {
        self.shard.now() >= lane.progressed + HANGS_AFTER
    }

    pub(super) fn has_deferred(&self) -> bool {
        self.lanes.running.borrow().values().any(|it| !it.deferred.is_empty())
    }

    /// Whether the WAL must wait for lanes, instead of making room around their records.
    pub(super) fn needs_lanes(&self) -> bool {
        let running = self.lanes.running.borrow();
        let deferred = running.values().flat_map(|it| &it.deferred).filter_map(Weak::upgrade);
        let bytes: u64 = deferred.map(|it| it.state.borrow().writable_bytes()).sum();
        bytes / DEFERRED_ROUNDS_MAX > self.options.dirty_bytes
            || !running.values().all(|it| self.hangs(it))
    }
}

impl PartitionLog {
    /// Resolves when its disk has completed nothing for seconds. It always takes a moment, in which a disk that
    /// only takes no writes can complete a read.
    #[doc(hidden)]
    pub async fn disk_hangs(&self) {
        let PartitionInner { context, identity, .. } = &*self.inner;
        loop {
            context.shard.sleep(HANGS_AFTER / 10).await;
            if context.files.disks.is_silent(context.known_disk(identity)) {
                return;
            }
        }
    }

    /// Whether its disk hangs, and further records would take the WAL from other disks' partitions.
    pub fn is_stuck(&self) -> bool {
        let PartitionInner { context, state, is_deferred, identity, .. } = &*self.inner;
        is_deferred.get()
            && context.running_lane(identity).is_some_and(|lane| {
                let lane = &context.lanes.running.borrow()[&lane];
                let share_bytes = context.options.dirty_bytes / lane.deferred.len().max(1) as u64;
                // A lane also stands still on a busy disk. One with a move can wait for any disk.
                context.hangs(lane)
                    && (0..context.files.disks.count()).any(|disk| context.disk_hangs(disk))
                    && (context.crowding.is_urgent()
                        || state.borrow().writable_bytes() > share_bytes)
            })
    }
}
