//! The partitions of one shard: those that are available, and those that are offline.
//!
//! `placement.rs` updates it when the metadata changes; all others only look up partitions.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use metadata::{Image, NodeId};
use net::ErrorCode;
use raft::Groups;
use rt::{Notify, Shard};
use wal::{Corruption, GroupId, Owner, RecoveredReplica};

use super::storage::Storage;
use crate::partition::elections::Elections;
use crate::partition::PartitionRef;
use crate::shard::metadata_cache::MetadataCache;

/// A walk lets other tasks run after this many partitions.
const WALK_STEP: usize = 512;
/// With this pause, a periodic walk takes the same small share of a core on a shard of any size.
pub(crate) const SLOW_WALK: Duration = Duration::from_millis(100);

/// A partition of which some records cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionFault {
    pub topic: Arc<str>,
    pub partition: i32,
    /// Nothing of it is served.
    pub offline: bool,
    pub reason: String,
}

/// Shared by the broker's handle, `placement.rs` and the checkpoints.
#[derive(Clone)]
pub struct PartitionTable {
    pub(crate) inner: Rc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) shard: Shard,
    node: NodeId,
    metadata: Rc<MetadataCache>,
    pub(crate) groups: Groups,
    pub(crate) storage: Storage,
    /// Replicas that were recovered from the log. The first image takes them.
    pub(crate) recovered: RefCell<BTreeMap<Owner, RecoveredReplica>>,
    /// Records that the log has lost and that no earlier start has handled; the first image does.
    pub(crate) lost: Cell<Option<Corruption>>,
    pub(crate) offline: RefCell<BTreeMap<GroupId, String>>,
    /// Those of them that have another history than their leader.
    pub(super) diverged: RefCell<BTreeSet<GroupId>>,
    /// See [`PartitionTable::has_unknown_replicas`].
    pub(super) has_unknown_replicas: Cell<bool>,
    /// Whether the data directories may have files that `set_aside.rs` must look at.
    pub(super) has_set_aside: Cell<bool>,
    /// The directories of former replicas that `leftovers.rs` keeps, each with the reason.
    pub(crate) leftovers: RefCell<Vec<String>>,
    /// Notified by a partition that must be taken offline.
    pub(super) alarm: Notify,
    pub(crate) elections: Elections,
    /// Removed replicas whose files are gone, by the version of an image without them. Their
    /// tombstones are needed until the checkpoint of `__meta` includes that version.
    pub(super) buried: RefCell<Vec<(Owner, u64)>>,
}

impl PartitionTable {
    pub(crate) fn new(
        shard: &Shard,
        node: NodeId,
        metadata: Rc<MetadataCache>,
        groups: &Groups,
        storage: Storage,
        recovered: BTreeMap<Owner, RecoveredReplica>,
        lost: Option<Corruption>,
    ) -> PartitionTable {
        let inner = Inner {
            shard: shard.clone(),
            node,
            metadata,
            groups: groups.clone(),
            storage,
            recovered: RefCell::new(recovered),
            lost: Cell::new(lost),
            offline: RefCell::new(BTreeMap::new()),
            diverged: RefCell::default(),
            has_unknown_replicas: Cell::new(false),
            has_set_aside: Cell::new(true),
            leftovers: RefCell::default(),
            alarm: Notify::new(),
            elections: Elections::new(),
            buried: RefCell::default(),
        };
        PartitionTable { inner: Rc::new(inner) }
    }

    pub fn partition(&self, group: GroupId) -> Option<PartitionRef> {
        self.inner.storage.partitions().borrow().get(&group).cloned()
    }

    /// The same, or the error code if this shard cannot serve the group.
    pub(crate) fn find(&self, group: GroupId) -> Result<PartitionRef, ErrorCode> {
        self.partition(group).ok_or_else(|| self.absent(group))
    }

    /// All partitions of this shard, in order of their groups.
    pub fn partitions(&self) -> Vec<PartitionRef> {
        self.inner.storage.partitions().borrow().values().cloned().collect()
    }

    pub(crate) fn count(&self) -> usize {
        self.inner.storage.partitions().borrow().len()
    }

    /// The groups of [`Self::partitions`].
    pub(crate) fn groups(&self) -> Vec<GroupId> {
        self.inner.storage.partitions().borrow().keys().copied().collect()
    }

    /// The next `count` partitions after a group.
    pub(crate) fn after(&self, group: GroupId, count: usize) -> Vec<(GroupId, PartitionRef)> {
        let all = self.inner.storage.partitions().borrow();
        all.range(group.next()..)
            .take(count)
            .map(|(group, found)| (*group, found.clone()))
            .collect()
    }

    /// Visits all partitions in steps, with this pause between two steps. Returns what it has found.
    pub(crate) async fn walk<T>(
        &self,
        pause: Duration,
        mut visit: impl FnMut(PartitionRef) -> Option<T>,
    ) -> Vec<T> {
        let mut found = Vec::new();
        let mut after = metadata::META_GROUP;
        loop {
            let some = self.after(after, WALK_STEP);
            let last = some.get(WALK_STEP - 1).map(|(group, _)| *group);
            found.extend(some.into_iter().filter_map(|(_, partition)| visit(partition)));
            let Some(last) = last else { return found };
            after = last;
            self.inner.shard.yield_now().await;
            self.inner.shard.sleep(pause).await;
        }
    }

    /// Changes of leaders among the partitions with several replicas.
    pub(crate) fn elections(&self) -> &Elections {
        &self.inner.elections
    }

    pub fn storage(&self) -> &Storage {
        &self.inner.storage
    }

    /// The error code for a group that is not available on this shard.
    pub(crate) fn absent(&self, group: GroupId) -> ErrorCode {
        let is_elsewhere = |image: &Image| {
            image.partition_by_group(group).is_some_and(|it| !it.partition.is_on(self.inner.node))
        };
        if self.inner.metadata.with_image(is_elsewhere) {
            return ErrorCode::NotLeaderOrFollower;
        }
        match self.inner.offline.borrow().contains_key(&group) {
            true => ErrorCode::KafkaStorageError,
            false => ErrorCode::UnknownTopicOrPartition,
        }
    }

    /// Groups of this shard that are offline, with the reason.
    pub(crate) fn offline(&self) -> BTreeMap<GroupId, String> {
        self.inner.offline.borrow().clone()
    }

    /// The groups whose replicas here are corrupt, and have nothing that the others could not give back.
    pub(crate) async fn rereplicable(&self) -> Vec<GroupId> {
        let corrupt = |partition: PartitionRef| {
            let mut partition = partition.borrow_mut();
            partition.note_failed_copy();
            partition.unreadable().map(|_| partition.identity().owner.group)
        };
        let mut unreadable = self.walk(SLOW_WALK, corrupt).await;
        // A replica may have been replaced during the walk.
        unreadable.retain(|group| self.partition(*group).and_then(corrupt).is_some());
        let (offline, diverged) = (self.inner.offline.borrow(), self.inner.diverged.borrow());
        let corrupted = offline.keys().chain(&unreadable);
        corrupted.filter(|group| !diverged.contains(group)).copied().collect()
    }

    /// Whether the trouble with a replica here is that the broker may not access its files.
    pub(crate) fn is_denied(&self, group: GroupId) -> bool {
        let unreadable = || Some(self.partition(group)?.borrow().unreadable()?.to_owned());
        let offline = self.inner.offline.borrow().get(&group).cloned();
        offline.or_else(unreadable).is_some_and(|reason| wal::read_errors::is_denial(&reason))
    }

    pub(super) fn note_corruption(&self, group: GroupId, corruption: &Corruption) {
        if matches!(corruption, Corruption::Diverged { .. }) {
            self.inner.diverged.borrow_mut().insert(group);
        }
    }

    /// The partitions of this shard that are not served whole, as far as anybody has tried to read them.
    pub(crate) fn faults(&self, image: &Image) -> Vec<PartitionFault> {
        let offline = self.inner.offline.borrow();
        let offline = offline.iter().filter_map(|(group, reason)| {
            let placed = image.partition_by_group(*group)?;
            let (topic, partition) = (placed.topic.name.clone(), placed.number);
            Some(PartitionFault { topic, partition, offline: true, reason: reason.clone() })
        });
        let partitions = self.partitions();
        let corrupt = partitions.iter().filter_map(|partition| {
            let partition = partition.borrow();
            let (identity, reason) = (partition.identity(), partition.unreadable()?.to_owned());
            let (topic, partition) = (identity.topic.clone(), identity.partition);
            Some(PartitionFault { topic, partition, offline: false, reason })
        });
        offline.chain(corrupt).collect()
    }

    /// The log has replicas that the metadata does not know yet. Until it does, files of unknown
    /// topics must not be deleted, since they may belong to these replicas.
    pub(crate) fn has_unknown_replicas(&self) -> bool {
        self.inner.has_unknown_replicas.get()
    }
}
