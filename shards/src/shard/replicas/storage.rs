//! Connects the partition logs of a shard to the write-ahead log, from which they read batches, to
//! the Raft driver, which stores their checkpoints, and to the record format, in which they search.
//!
//! The crate `log` knows none of these. There is one [`Storage`] per shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use log::{
    CheckpointSink, EntryReader, FlushError, FlushedCheckpoint, Flusher, Local, LogContext,
    LogOptions, Offset, ProducerChanges, RecordSearch, CHECKPOINT_MAX_BYTES,
    PRODUCERS_INLINE_BYTES,
};
use metadata::{Image, TopicId};
use net::batch::{Batch, TimestampType};
use net::decompress::decompressed_max_bytes;
use net::record_scan::scan;
use raft::driver::JournalError;
use raft::Groups;
use rt::{Dir, Shard};
use wal::ages::{Ages, RAISE_EVERY};
use wal::{GroupId, Index, Location, Owner, Pressure, Wal};

use super::keeping::Keeper;
use crate::config::Options;
use crate::partition::log_archive::changes;
use crate::partition::producers::CHUNK_MIN_BYTES;
use crate::partition::PartitionRef;
use crate::shard::disk_failure;
use crate::shard::pools::Pools;

pub use crate::partition::FIRST_INDEX;

/// The directory of the segments within the data directory.
pub const DIRECTORY: &str = wal::directories::TOPICS_DIRECTORY;
/// How often the free space in the write-ahead log is checked.
const PRESSURE_CHECK: Duration = Duration::from_millis(250);
/// The limits for the number of bytes that start a flush round.
const DIRTY_MIN_BYTES: u64 = 8 << 20;
const DIRTY_MAX_BYTES: u64 = 64 << 20;

// A checkpoint is never too long for a log, however small its files are, ...
const _: () = assert!(raft::HEAD_MAX_BYTES + CHECKPOINT_MAX_BYTES <= wal::BODY_ALWAYS_TAKEN_BYTES);
// ... and has space for at least one producer.
const _: () = assert!(CHUNK_MIN_BYTES <= PRODUCERS_INLINE_BYTES);

/// The partitions of a shard by group, shared by placement and checkpoints.
pub type Partitions = Rc<RefCell<BTreeMap<GroupId, PartitionRef>>>;

#[derive(Clone)]
pub struct Storage {
    /// The additional data directories, as the options list them.
    more: Rc<[Dir]>,
    /// On shard 0 of a node with several data directories.
    ages: Option<Rc<Ages>>,
    context: Rc<LogContext>,
    flusher: Flusher,
    pub(crate) keeper: Rc<Keeper>,
    partitions: Partitions,
}

impl Storage {
    /// Opens or creates the directory of segments, and starts the flush rounds.
    pub async fn open(
        shard: &Shard,
        data: &Dir,
        groups: &Groups,
        wal: &Wal,
        options: &Options,
    ) -> std::io::Result<Storage> {
        let (mut topics, mut more) = (vec![data.make_subdir(DIRECTORY).await?], Vec::new());
        for path in &options.more_data_dirs {
            let data = shard.open_dir(path).await?;
            topics.push(data.make_subdir(DIRECTORY).await?);
            more.push(data);
        }
        let reader = Rc::new(FromWal { wal: wal.clone() });
        let shares = u64::from(shard.count());
        let logged_max_bytes = raft::payload_max_bytes(wal.body_max_bytes()) as u32;
        let limits = LogOptions {
            cache_bytes: options.cache_bytes / shares,
            dirty_bytes: dirty_bytes(options, shares),
            unflushed_max_bytes: unflushed_max_bytes(options, shard.count()),
            staged_waiting_max_bytes: Pools::of(options, shard.count()).transfer_bytes()
                / options.more_data_dirs.len().max(1) as u64,
            staged_min_bytes: options.staged_min_bytes.min(logged_max_bytes),
            open_files_max: options.open_segments_max,
            ..LogOptions::default()
        };
        let context = LogContext::new(shard.clone(), topics, reader, limits);
        context.set_wal_dir(wal.dir().clone());
        let partitions = Partitions::default();
        let sink = Sink { groups: groups.clone(), partitions: partitions.clone() };
        let flusher = Flusher::new(&context, Rc::new(sink));
        shard.spawn(run(flusher.clone(), wal.clone())).detach();
        let keeper = Keeper::new(shard, &context, &partitions, options);
        let watching =
            watch(shard.clone(), wal.clone(), flusher.clone(), context.clone(), keeper.clone());
        shard.spawn(watching).detach();
        shard.spawn(apply_backpressure(context.clone(), wal.clone())).detach();
        let ages = (shard.id().0 == 0 && !more.is_empty())
            .then(|| Rc::new(Ages::of([data].into_iter().chain(&more).cloned().collect())));
        if let Some(ages) = &ages {
            shard.spawn(grow_older(shard.clone(), ages.clone())).detach();
        }
        Ok(Storage { more: more.into(), ages, context, flusher, keeper, partitions })
    }

    /// Removes the directories of topics that `image` does not have: a crash prevented their deletion.
    /// To be called only while no topic can be created.
    pub(crate) async fn sweep(&self, data: &Dir, image: &Image) -> std::io::Result<()> {
        let topics = data.open_subdir(DIRECTORY).await?;
        for entry in topics.list().await?.into_iter().filter(|entry| entry.is_dir) {
            let id = uuid::Uuid::parse_str(&entry.name).ok();
            if id.is_some_and(|id| image.topic_by_id(TopicId(id)).is_none()) {
                tracing::info!("removing the remaining files of the deleted topic {}", entry.name);
                topics.remove_subdir_all(&entry.name).await?;
            }
        }
        topics.sync().await
    }

    /// Makes copies of single data directories from before now recognisable.
    pub(crate) async fn raise_ages(&self) {
        if let Some(ages) = &self.ages {
            ages.raise().await;
        }
    }

    pub(crate) fn more_directories(&self) -> &[Dir] {
        &self.more
    }

    pub fn context(&self) -> &Rc<LogContext> {
        &self.context
    }

    pub fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    /// Flushes all committed data, for a stop.
    pub(crate) async fn flush_all(&self) -> Result<(), log::FlushError> {
        self.context.close();
        self.flusher.round().await.map(|_| ())
    }
}

/// The number of bytes that starts a flush round, with `shards` shards. It is well below the budget of the log, so that a round runs before the log is short of
/// space. It is at most half of the cache, so that the data of the round, and the data that arrives
/// during it, is still in memory; other data would have to be read back from the log, batch by
/// batch.
fn dirty_bytes(options: &Options, shards: u64) -> u64 {
    let (log, cache) = (options.wal_budget_bytes / shards, options.cache_bytes / shards);
    (cache / 2).max(DIRTY_MIN_BYTES).min(log / 8).min(DIRTY_MAX_BYTES)
}

/// What may wait in a shard's log for each disk but its own. A round frees the log only at its end,
/// so the disks hold up to twice that, which is half of the log.
fn unflushed_max_bytes(options: &Options, shards: u16) -> u64 {
    let other_disks = options.more_data_dirs.len().max(1) as u64;
    let of_log = options.shard_wal_bytes(shards) / 4 / other_disks;
    of_log.min(2 * dirty_bytes(options, shards.into()))
}

/// Runs flush rounds as long as the shard runs. After an error, data that is considered durable may
/// not be, so the process must end. If the log was stopped normally, the last round may fail, and
/// the next start repeats its work.
async fn run(flusher: Flusher, wal: Wal) {
    let Err(error) = flusher.run().await else { return };
    let in_order = wal.is_stopped() && wal.poisoned().is_none();
    if in_order && !matches!(error, FlushError::Poisoned(_)) {
        tracing::warn!("a flush round did not finish before the log was stopped: {error}");
        return;
    }
    let message = format!("cannot write segments: {error}");
    match error {
        FlushError::Poisoned(error) => disk_failure::stop(&message, &error),
        _ => disk_failure::stop_with_log(&message, &wal),
    }
}

/// Starts a flush round when the write-ahead log is short of space: at once when it begins a file
/// or refuses data, and repeatedly while that lasts. If rounds cannot free space any more, the log
/// is informed. The caches and the keeper share its timer.
async fn watch(
    shard: Shard,
    wal: Wal,
    flusher: Flusher,
    context: Rc<LogContext>,
    keeper: Rc<Keeper>,
) {
    let mut idle_since = None;
    loop {
        rt::either(wal.pressure_may_rise(), shard.sleep(PRESSURE_CHECK)).await;
        keeper.tick(&wal);
        let pressure = wal.pressure();
        if pressure != Pressure::None {
            flusher.wal_pressure();
        }
        // While data is refused, only recycling writes to the log. The data that was in flight must
        // first be durable and committed; a moment later it can be flushed.
        let now = shard.now();
        idle_since = match pressure == Pressure::Refusing && flusher.is_idle() {
            true => idle_since.or(Some((now, wal.newest()))),
            false => None,
        };
        let done = |(since, newest)| {
            now.saturating_since(since) >= PRESSURE_CHECK && wal.durable() >= newest
        };
        if idle_since.is_some_and(done) {
            wal.nothing_to_flush();
        }
        wal.trim_read_cache();
        context.trim_cache().await;
    }
}

/// Has producers and leaders wait, as for a full log, while too many batches wait for a round.
async fn apply_backpressure(context: Rc<LogContext>, wal: Wal) {
    loop {
        context.backpressure_changes().await;
        wal.apply_backpressure(context.backpressure());
    }
}

/// Reads committed batches back from the log.
struct FromWal {
    wal: Wal,
}

impl EntryReader for FromWal {
    fn keep(&self, location: Location) -> Local<'_, std::io::Result<Option<wal::KeptFile>>> {
        Box::pin(self.wal.keep(location))
    }

    fn read(
        &self,
        owner: Owner,
        index: Index,
        _: Location,
    ) -> Local<'static, Result<Bytes, String>> {
        let wal = self.wal.clone();
        Box::pin(async move {
            let body = wal.read_entry(owner, index).await.map_err(|error| error.to_string())?;
            let body = body.ok_or_else(|| format!("entry {} is not in the log", index.0))?;
            Ok(raft::payload_of(&body))
        })
    }

    fn read_edges(
        &self,
        owner: Owner,
        index: Index,
        _: Location,
    ) -> Local<'static, Result<(u32, Bytes), String>> {
        let wal = self.wal.clone();
        Box::pin(async move {
            let body = wal.read_entry(owner, index).await.map_err(|error| error.to_string())?;
            let body = body.ok_or_else(|| format!("entry {} is not in the log", index.0))?;
            let (pointer, edges) = raft::edges_of(&body).ok_or("its pointer is too short")?;
            Ok((pointer.crc, edges))
        })
    }
}

/// Gives checkpoints to the group driver.
struct Sink {
    groups: Groups,
    partitions: Partitions,
}

impl Sink {
    /// A replica of this shard. A flush round may still have data of one whose place another one has taken.
    fn partition(&self, owner: Owner) -> Option<PartitionRef> {
        let partition = self.partitions.borrow().get(&owner.group).cloned();
        partition.filter(|partition| partition.borrow().identity().owner == owner)
    }
}

impl CheckpointSink for Sink {
    fn give_up(&self, owner: Owner, reason: String) {
        if self.groups.is_switching(owner.group) {
            // The batch is not needed any more, as the snapshot includes it.
            return;
        }
        if let Some(partition) = self.partition(owner) {
            partition.borrow_mut().fail(reason);
        }
    }

    fn producers(&self, owner: Owner, after: Index, bytes_max: usize) -> ProducerChanges {
        let Some(partition) = self.partition(owner) else {
            // The partition is being deleted, so its checkpoint is not needed.
            let (bytes, up_to) = (Bytes::new(), Index(u64::MAX));
            return ProducerChanges { bytes, up_to, complete: true, state_bytes: 0 };
        };
        let partition = partition.borrow();
        changes(partition.producers(), after, bytes_max)
    }

    fn checkpoint(
        &self,
        checkpoints: Vec<FlushedCheckpoint>,
    ) -> Local<'static, Result<Vec<Owner>, String>> {
        let groups = self.groups.clone();
        Box::pin(async move {
            let (mut last, mut refused) = (None, Vec::new());
            for FlushedCheckpoint { identity, index, term, bytes } in checkpoints {
                let replica = groups.status(identity.owner.group).map(|status| status.replica);
                if replica != Some(identity.owner.replica) {
                    // Another replica of the group has taken its place: the checkpoint is not that one's.
                    refused.push(identity.owner);
                    continue;
                }
                match groups.checkpoint(identity.owner.group, index, term, &bytes) {
                    Ok(Some(frame)) => last = Some(frame),
                    // The replica was removed, or begins anew. Its files are still needed until that
                    // is durable.
                    Ok(None) => refused.push(identity.owner),
                    Err(JournalError::Failed(reason)) => return Err(reason),
                    Err(error) => {
                        let (topic, partition) = (identity.topic_directory(), identity.partition);
                        tracing::error!(
                            "cannot write the checkpoint of partition {partition} of topic \
                             {topic}; its records stay in the write-ahead log: {error}"
                        );
                        refused.push(identity.owner);
                    }
                }
            }
            if let Some(frame) = last {
                groups.wait_durable(frame).await.map_err(|error| error.to_string())?;
            }
            Ok(refused)
        })
    }
}

/// Searches for records in batches.
pub(crate) struct Search;

impl RecordSearch for Search {
    fn first_at_or_after(
        &self,
        batch: &Bytes,
        timestamp: i64,
        from: Offset,
    ) -> Result<Option<(Offset, i64)>, String> {
        let batch = Batch::split_from(&mut batch.clone()).map_err(|error| error.to_string())?;
        let is_whole = batch.header.record_count - 1 == batch.header.last_offset_delta;
        if is_whole && batch.header.timestamp_type() == TimestampType::LogAppendTime {
            let hit = batch.header.max_timestamp >= timestamp;
            let offset = Offset(batch.header.base_offset.max(from.0));
            return Ok(hit.then_some((offset, batch.header.max_timestamp)));
        }
        let mut found = None;
        let scanned = scan(&batch, decompressed_max_bytes(&batch), |seen| {
            if seen.timestamp >= timestamp && seen.offset >= from.0 {
                found = Some((Offset(seen.offset), seen.timestamp));
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        scanned.map_err(|error| error.to_string())?;
        Ok(found)
    }
}

async fn grow_older(shard: Shard, ages: Rc<Ages>) {
    loop {
        shard.sleep(RAISE_EVERY).await;
        ages.raise().await;
    }
}

#[cfg(test)]
mod tests {
    use log::PartitionIdentity;
    use metadata::NodeId;
    use raft::{Committed, GroupsOptions, Leadership, Machine};
    use rt::ShardId;
    use wal::{Flush, ReplicaId, Term};

    use super::*;

    struct Nothing;

    impl Machine for Nothing {
        fn leadership(&mut self, _: Leadership) {}
        fn truncated(&mut self, _: Index) {}
        fn committed(&mut self, _: &mut Vec<Committed>) {}
        fn persisted(&mut self, _: Index) {}
    }

    /// A flush round of a replica that was moved away ends after the node has got another replica of the same
    /// partition. That one has none of its segments, and would lose its log.
    #[test]
    fn a_checkpoint_is_for_the_replica_that_was_flushed() {
        rt::sim::run(1, |shard| async move {
            let data = shard.create_dir("/data").await.expect("the folder");
            let options = Options::new(NodeId(1), "/data".into());
            let identity = wal::Identity { node: [1; 16], shard: ShardId(0), generation: 1 };
            let wal_options = options.wal_options(1, Flush::Fdatasync);
            let (wal, _) = Wal::open(&shard, data, wal_options, identity).await.expect("the log");
            let groups = Groups::new(&shard, wal, GroupsOptions::default());
            let (group, term) = (GroupId(7), Term(5));
            let owner = |replica| Owner { group, replica: ReplicaId(replica) };
            let machine = Rc::new(RefCell::new(Nothing));
            let voters = [ReplicaId(3)];
            groups.create(owner(3), &voters, Index(5), term, machine).expect("a group");
            groups.start();
            shard.sleep(Duration::from_secs(1)).await;
            let sink = Sink { groups, partitions: Partitions::default() };
            let flushed = |replica| FlushedCheckpoint {
                identity: PartitionIdentity::new([7; 16], 0, owner(replica)),
                index: Index(6),
                term: term.next(),
                bytes: Vec::new().into(),
            };
            assert_eq!(sink.checkpoint(vec![flushed(1)]).await, Ok(vec![owner(1)]));
            assert_eq!(sink.checkpoint(vec![flushed(3)]).await, Ok(vec![]));
        });
    }

    #[test]
    fn a_round_is_due_before_the_cache_is_full_or_the_log_under_pressure() {
        let with = |cache_bytes, wal_budget_bytes| {
            let defaults = Options::new(NodeId(1), "data".into());
            dirty_bytes(&Options { cache_bytes, wal_budget_bytes, ..defaults }, 2)
        };
        assert_eq!(with(128 << 20, 1 << 30), 32 << 20);
        assert_eq!(with(1 << 30, 8 << 30), DIRTY_MAX_BYTES);
        assert_eq!(with(1 << 30, 256 << 20), 16 << 20);
        assert_eq!(with(1 << 20, 1 << 30), DIRTY_MIN_BYTES);
        assert_eq!(with(1 << 20, 64 << 20), 4 << 20);
    }
}
