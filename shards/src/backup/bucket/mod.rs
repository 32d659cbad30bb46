//! What a shard does with the bucket: it notes and uploads its partitions, tiers them, and fills them in a restore.
//!
//! The leader of `__meta` tells all nodes when (`crate::backup`), by the RPCs in `rpcs.rs`. Each node reads the restore points
//! itself, and gives the catalog to its shards (`view.rs`).

pub(crate) mod cluster_snapshot;
pub(crate) mod fill;
mod findings;
mod frozen;
pub(crate) mod hold;
mod messages;
mod offsets;
pub(crate) mod ownership;
pub(crate) mod remote_segments;
mod repair;
pub(crate) mod rpcs;
pub(crate) mod scrub;
pub(crate) mod tiered_storage;
pub(crate) mod upload;
mod upload_rate;
pub(crate) mod view;

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use backup::{Catalog, Reader, Store};
use rt::{Semaphore, Shard};
use wal::GroupId;

use crate::config::BucketOptions;
use crate::partition::Partition;
use crate::shard::feature::{Archive, CompactionBounds};
use crate::shard::pools::Pools;
use crate::shard::Broker;

/// The default, if the node has the memory.
const CACHE_BYTES_PER_SHARD: u64 = 64 << 20;
/// The objects that a shard builds or uploads at once, with their copies.
const UPLOADED_OBJECTS: u64 = 10;

/// One for each shard of a node that has an object store.
pub(crate) struct Bucket {
    pub options: BucketOptions,
    pub reader: Reader,
    /// The node has opened its partitions, so it can respond for them.
    pub is_started: Cell<bool>,
    /// For how long commits of transactions were held back in all.
    pub paused: Cell<Duration>,
    view: RefCell<view::View>,
    /// The catalog before the reader's. Unlike the newest restore point, its restore point cannot be missing unnoticed.
    confirmed: RefCell<Option<Arc<Catalog>>>,
    /// On shard 0: held while the view gets another catalog.
    following: Semaphore,
    snapshot: RefCell<Option<cluster_snapshot::ClusterSnapshot>>,
    /// Partitions whose local retention waits for a remote segment.
    awaiting_segment_upload: RefCell<BTreeSet<GroupId>>,
    remote_rewrites: RefCell<BTreeMap<GroupId, remote_segments::RemoteRewrite>>,
    /// The restore point at which the last remote rewrite of a partition has ended here, unless it was compacted since.
    rewritten_at: RefCell<BTreeMap<GroupId, u64>>,
    /// The number of compaction passes that run, and the partitions that they may be on.
    compacting: RefCell<(usize, BTreeSet<GroupId>)>,
    upload_at: upload_rate::UploadAt,
    /// The size at which an object is closed. It follows the speed of the link.
    object_bytes: Cell<u64>,
    /// The remote segments and manifests that are missing or corrupt, of the partitions that this shard leads.
    faults: RefCell<BTreeMap<GroupId, Vec<scrub::Fault>>>,
    /// The findings that the restore points have of those partitions.
    inherited: RefCell<BTreeMap<GroupId, findings::Inherited>>,
    /// On shard 0: the lost objects that no partition owns, until the next restore point does without them.
    pub shared_faults: RefCell<Option<scrub::SharedFaults>>,
    hold: RefCell<Option<hold::Hold>>,
    /// The nodes that have their last restore point, until they return. Shard 0 has that restore point once a node has gone.
    stopped: RefCell<BTreeMap<metadata::NodeId, Option<std::sync::Arc<backup::Catalog>>>>,
    /// On shard 0.
    pub last_restore_point: super::last_restore_point::Requests,
    progress: RefCell<fill::Progress>,
    /// On the leader of `__meta`: a restore, and why it cannot be led on.
    setback: RefCell<Option<(u64, String)>>,
}

impl Bucket {
    pub(crate) fn new(shard: &Shard, mut options: BucketOptions, pools: Pools) -> Bucket {
        let default_bytes = pools.transfer_bytes().min(CACHE_BYTES_PER_SHARD);
        let cache_bytes =
            options.cache_bytes.map_or(default_bytes, |all| all / u64::from(shard.count()));
        let sizes = &mut options.sizes;
        let object_bytes = (pools.transfer_bytes() / UPLOADED_OBJECTS).max(sizes.block_bytes);
        sizes.object_bytes = sizes.object_bytes.min(object_bytes);
        let store = Store::new(shard, options.objects.clone());
        store.limit_read_ahead(pools.cache_bytes());
        Bucket {
            reader: Reader::new(store, cache_bytes),
            object_bytes: Cell::new(upload::smallest_object(&options.sizes)),
            faults: RefCell::default(),
            inherited: RefCell::default(),
            shared_faults: RefCell::default(),
            hold: RefCell::default(),
            stopped: RefCell::default(),
            last_restore_point: Default::default(),
            upload_at: upload_rate::UploadAt::of(shard, options.interval),
            options,
            is_started: Cell::new(false),
            paused: Cell::default(),
            view: RefCell::new(view::View::new(shard.now())),
            confirmed: RefCell::default(),
            following: Semaphore::new(1),
            snapshot: RefCell::default(),
            awaiting_segment_upload: RefCell::default(),
            remote_rewrites: RefCell::default(),
            rewritten_at: RefCell::default(),
            compacting: RefCell::default(),
            progress: RefCell::default(),
            setback: RefCell::default(),
        }
    }

    pub(crate) fn store(&self) -> &Store {
        self.reader.store()
    }

    pub(crate) fn note_restore(&self, restore: u64, problem: Option<String>) {
        let before = self.setback.replace(problem.clone().map(|it| (restore, it)));
        if let Some(problem) = problem.filter(|_| before.is_none()) {
            tracing::warn!("the restore waits: {problem}");
        }
    }
}

impl Archive for Bucket {
    fn reader(&self) -> &Reader {
        &self.reader
    }

    fn keeps_clients_out(&self, broker: &Broker) -> bool {
        Bucket::keeps_clients_out(self, broker)
    }

    fn knows_stops(&self) -> bool {
        self.hold.borrow().is_some() || !self.stopped.borrow().is_empty()
    }

    fn is_held_for_stop(&self, broker: &Broker, partition: &metadata::Partition) -> bool {
        let leaves = |node| self.is_stopping(node) || self.stopped.borrow().contains_key(&node);
        partition.replicas.iter().any(|it| leaves(it.node))
            && hold::loses_majority(broker, partition, leaves)
    }

    fn note_commit_marker(&self, partition: &Partition) {
        if let Some(snapshot) = self.snapshot.borrow_mut().as_mut() {
            snapshot.note_records(partition);
            snapshot.marked.insert(partition.identity().owner.group);
        }
    }

    fn begin_compaction(&self, broker: &Broker, partition: &Partition) -> Option<CompactionBounds> {
        self.admit_compaction(broker, partition)
    }

    fn end_compaction(&self) {
        let (compaction_passes, groups) = &mut *self.compacting.borrow_mut();
        *compaction_passes -= 1;
        // A compaction pass on a hanging disk may outlast later ones, and this call does not say which has ended.
        if *compaction_passes == 0 {
            groups.clear();
        }
    }
}

impl Broker {
    /// None if the node has no object store.
    pub(super) fn bucket(&self) -> Option<&Bucket> {
        (self.archive()? as &dyn Any).downcast_ref()
    }
}
