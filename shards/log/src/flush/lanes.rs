//! Keeps a hanging disk from stalling the flush rounds of the others.
//!
//! With several disks, a round has a lane for each, which is a task. If its remaining lanes make no
//! progress, it ends without them. Later rounds defer the partitions of such a lane until that has
//! ended, so two lanes never work on one partition. One per shard.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::time::Duration;

use rt::{Notify, Permit};

use crate::context::LogContext;
use crate::partition::{PartitionInner, PartitionLog};
use crate::types::PartitionIdentity;

const HANGS_AFTER: Duration = Duration::from_millis(500);

/// A disk, or `None` for the partitions that still need their directory.
pub(super) type Lane = Option<usize>;

#[derive(Default)]
pub(crate) struct Lanes {
    running: RefCell<BTreeMap<Lane, Running>>,
    ended: Notify,
    pub(super) has_progressed: Cell<bool>,
}

struct Running {
    /// By topic and number, because a replica shares directories with its successors.
    members: BTreeSet<([u8; 16], i32)>,
    deferred: Vec<Weak<PartitionInner>>,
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
            let running = Running { members: members.collect(), deferred: Vec::new() };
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

    /// Waits until these lanes have ended or hang.
    pub(super) async fn await_lanes(&self, lanes: &[Lane]) {
        while lanes.iter().any(|it| self.lanes.running.borrow().contains_key(it)) {
            self.lanes.has_progressed.set(false);
            let ended = self.shard.timeout(HANGS_AFTER, self.lanes.ended.notified()).await;
            if ended.is_err() && !self.lanes.has_progressed.get() {
                return;
            }
        }
    }

    /// The bytes that wait in the WAL for hanging disks.
    pub(super) fn deferred_bytes(&self) -> u64 {
        let running = self.lanes.running.borrow();
        let deferred = running.values().flat_map(|it| &it.deferred).filter_map(Weak::upgrade);
        deferred.map(|it| it.state.borrow().writable_bytes()).sum()
    }
}

impl PartitionLog {
    /// Whether its disk hangs, and further records would take the WAL from other disks' partitions.
    pub fn is_stuck(&self) -> bool {
        let PartitionInner { context, state, is_deferred, .. } = &*self.inner;
        let share_bytes = || {
            let count: usize =
                context.lanes.running.borrow().values().map(|it| it.deferred.len()).sum();
            context.options.dirty_bytes / count.max(1) as u64
        };
        is_deferred.get()
            && (context.crowding.is_urgent() || state.borrow().writable_bytes() > share_bytes())
    }
}
