//! The way out when corruption has taken partitions offline: finds what is left of them, and makes them
//! whole again without what is lost.
//!
//! For a stopped broker, whose data directory the caller has locked. [`Site::open`] and [`Site::inspect`]
//! read and change nothing; [`Site::repair`] does what the inspection says. A partition with several
//! voters is not repaired: its other replicas have the records. On one shard, for the logs of all.

mod alone;
mod entries;
mod metadata;
mod partition;
mod producers;
mod transactions;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use ::metadata::{Image, NodeId, Partition, Topic};
use log::{LogContext, PartitionIdentity};
use rt::{Dir, Shard, ShardId};
use wal::directories::Directories;
use wal::layout::{Layout, LayoutError};
use wal::repair::{StoppedLog, SurvivingReplica};
use wal::{shard_of, Owner, Wal, WalError, WalOptions};

use crate::shard::controller::offline::{self, Metadata, OfflineError};
use crate::shard::replicas::storage;

pub use self::metadata::MendedMetadata;
pub use alone::NodeInspection;
pub use partition::{CorruptPartition, Loss, Plan, Remedy};
pub use transactions::AbortedRecords;

const MISSING: &str = "its replica is missing from the write-ahead log";

/// Below the data directory: corrupt files that a repair has replaced, by its time, topic and partition.
pub const ASIDE_DIRECTORY: &str = "damaged";

/// Why a data directory cannot be repaired.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("data directory: {0}")]
    Directory(#[from] io::Error),
    #[error("write-ahead log: {0}")]
    Layout(#[from] LayoutError),
    #[error("write-ahead log: {0}")]
    Wal(#[from] WalError),
    #[error("segments: {0}")]
    Segments(String),
    /// Without the metadata nobody knows which partitions there are.
    #[error("{0}")]
    Metadata(String),
}

/// A partition that a start would leave offline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfflinePartition {
    pub topic: Arc<str>,
    pub partition: i32,
    pub reason: String,
}

/// What a repair has done besides its plans.
#[derive(Debug, Default)]
pub struct Repaired {
    /// The directory with the corrupt files, below the data directory that had them, if there are any.
    pub aside: Option<String>,
    /// By the replica that has them.
    pub aborted: BTreeMap<Owner, Vec<AbortedRecords>>,
}

/// How far a long part of the work is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Partitions that an inspection has looked at.
    pub inspected: usize,
    pub partitions: usize,
    /// Read from segments since the site was opened.
    pub read_bytes: u64,
}

/// The data directory of a stopped broker.
pub struct Site {
    shard: Shard,
    directories: Directories,
    layout: Layout,
    node: NodeId,
    /// By shard.
    logs: Vec<StoppedLog>,
    metadata: Metadata,
    /// The metadata is corrupt, and this is what is left of it.
    mended: Option<MendedMetadata>,
    context: Rc<LogContext>,
    inspected: Cell<usize>,
}

impl Site {
    /// Reads the logs and the metadata of `node`; `None` if it has none yet.
    pub async fn open(
        shard: &Shard,
        directories: Directories,
        node: NodeId,
    ) -> Result<Option<Site>, RepairError> {
        let data = directories.first();
        let Some(layout) = Layout::load(data).await? else { return Ok(None) };
        layout.require_logs(&directories).await?;
        let mut logs = Vec::new();
        for number in (0..layout.shards).map(ShardId) {
            let dir = layout.wal_dir_in(&directories, number).await?;
            logs.push(StoppedLog::read(shard, &dir, layout.identity(number)).await?);
        }
        let mended = match metadata_fault(&logs) {
            Some(fault) => {
                Some(MendedMetadata::read(&directories, &logs, fault, shard.wall_ms()).await?)
            }
            None => None,
        };
        let metadata = match &mended {
            Some(mended) => Metadata::mended(mended.image(), mended.index()),
            None => {
                let dir = layout.wal_dir(data, crate::META_SHARD).await?;
                let Some(metadata) = offline::metadata(shard, data, &dir).await? else {
                    return Ok(None);
                };
                metadata
            }
        };
        let mut topics = Vec::new();
        for data in directories.of(&layout).map_err(LayoutError::from)? {
            match data.open_subdir(storage::DIRECTORY).await {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    let is_new = metadata.image.topics().len() == 0;
                    return if is_new { Ok(None) } else { Err(error.into()) };
                }
                opened => topics.push(opened?),
            }
        }
        let context = LogContext::stopped(shard, topics);
        let (shard, inspected) = (shard.clone(), Cell::default());
        Ok(Some(Site {
            shard,
            directories,
            layout,
            node,
            logs,
            metadata,
            mended,
            context,
            inspected,
        }))
    }

    /// What is left of the metadata, if it is corrupt: no broker starts before it is repaired.
    pub fn corrupt_metadata(&self) -> Option<&MendedMetadata> {
        self.mended.as_ref()
    }

    fn log_of(&self, owner: Owner) -> &StoppedLog {
        &self.logs[usize::from(shard_of(owner.group, self.layout.shards).0)]
    }

    /// Finds the partitions of this node that a start would leave offline, by topic and number. Reads the
    /// logs, and of the segments no more than a start does.
    pub async fn offline(&self) -> Result<Vec<OfflinePartition>, RepairError> {
        let mut offline = Vec::new();
        for topic in self.metadata.image.topics() {
            for (partition, placed) in (0..).zip(&topic.partitions) {
                let Some(identity) = self.identity(topic, partition, placed) else { continue };
                let owner = identity.owner;
                let reason = match self.log_of(owner).replicas.get(&owner) {
                    Some(known) => self.refusal(identity, known).await?,
                    None => self.was_created(owner).then(|| MISSING.to_owned()),
                };
                offline.extend(reason.map(|reason| {
                    let topic = topic.name.clone();
                    OfflinePartition { topic, partition, reason }
                }));
            }
        }
        Ok(offline)
    }

    /// This node's replica of a partition, if it has one.
    fn identity(
        &self,
        topic: &Topic,
        partition: i32,
        placed: &Partition,
    ) -> Option<PartitionIdentity> {
        let replica = placed.replica_on(self.node)?;
        let owner = Owner { group: placed.group, replica: replica.id };
        Some(PartitionIdentity::new(*topic.id.0.as_bytes(), partition, owner))
    }

    /// Finds the partitions of this node that are corrupt, by topic and number. Reads all that they
    /// have.
    pub async fn inspect(&self) -> Result<Vec<CorruptPartition>, RepairError> {
        let mut corrupt = Vec::new();
        let image: Arc<Image> = self.metadata.image.clone();
        self.inspected.set(0);
        for topic in image.topics() {
            for number in 0..topic.partitions.len() {
                corrupt.extend(self.look_at(topic, number).await?);
                self.inspected.set(self.inspected.get() + 1);
            }
        }
        Ok(corrupt)
    }

    /// For whoever waits for [`Site::inspect`] or [`Site::repair`].
    pub fn progress(&self) -> Progress {
        let topics = self.metadata.image.topics();
        Progress {
            inspected: self.inspected.get(),
            partitions: topics.map(|topic| topic.partitions.len()).sum(),
            read_bytes: self.context.stats().read_disk_bytes,
        }
    }

    async fn look_at(
        &self,
        topic: &Arc<Topic>,
        number: usize,
    ) -> Result<Option<CorruptPartition>, RepairError> {
        let (placed, partition) = (&topic.partitions[number], number as i32);
        let Some(identity) = self.identity(topic, partition, placed) else { return Ok(None) };
        let owner = identity.owner;
        let log = self.log_of(owner);
        let found = match log.replicas.get(&owner) {
            Some(known) => self.examine(identity, known).await?,
            // A start creates it.
            None if !self.was_created(owner) => None,
            None => {
                let found = self.examine(identity, &SurvivingReplica::default()).await?;
                found.map(|(mut faults, loss, remedy)| {
                    faults.insert(0, MISSING.to_owned());
                    (faults, loss, remedy)
                })
            }
        };
        let Some((faults, loss, remedy)) = found else { return Ok(None) };
        let is_voter =
            |id| log.replicas.get(&owner).is_some_and(|it| raft::driver::is_voter(id, &it.replica));
        // The others are still being filled from this one.
        let is_source =
            placed.replicas.iter().all(|it| is_voter(it.id) == (it.id == owner.replica));
        let remedy = match (placed.replicas.len(), remedy) {
            (1, remedy) => remedy,
            (_, Remedy::Repair(plan)) if is_source && plan.keeps_entries => Remedy::Repair(plan),
            (replicas, _) => Remedy::None(format!(
                "it has {replicas} replicas: start the broker, and the cluster fills this one again from a whole \
                 one. If there is none, reassign the partition to one of its nodes alone, and repair it there"
            )),
        };
        let topic = topic.name.clone();
        Ok(Some(CorruptPartition { topic, partition, owner, faults, loss, remedy }))
    }

    /// Whether a log that does not know a replica has lost it.
    fn was_created(&self, owner: Owner) -> bool {
        let known = self.metadata.known.partition_by_group(owner.group).is_some();
        known || self.log_of(owner).lost.is_some()
    }

    /// Repairs what can be repaired, the metadata first. `options` are those of each shard's log.
    pub async fn repair(
        &self,
        corrupt: &[CorruptPartition],
        options: WalOptions,
    ) -> Result<Repaired, RepairError> {
        let shard_of =
            |partition: &CorruptPartition| shard_of(partition.owner.group, self.layout.shards);
        let mut by_shard: BTreeMap<ShardId, Vec<&Plan>> = BTreeMap::new();
        for partition in corrupt {
            if let Remedy::Repair(plan) = &partition.remedy {
                by_shard.entry(shard_of(partition)).or_default().push(plan);
            }
        }
        if self.mended.is_some() {
            by_shard.entry(crate::META_SHARD).or_default();
        }
        for segments in by_shard.values().flatten().filter_map(|plan| plan.segments.as_ref()) {
            segments.link_kept().await?;
        }
        let aside = Aside::new(&self.directories, self.shard.wall_ms()).await?;
        let mut aborted = BTreeMap::new();
        for (number, plans) in by_shard {
            let metadata = self.mended.as_ref().filter(|_| number == crate::META_SHARD);
            let needs_log = metadata.is_some() || plans.iter().any(|plan| plan.needs_log());
            let wal = match needs_log {
                true => Some(self.open_log_for(&plans, number, options).await?),
                false => None,
            };
            let outcome = self.repair_all(metadata, &plans, wal.as_ref(), &aside).await;
            let is_whole = corrupt.iter().filter(|partition| shard_of(partition) == number).count()
                == plans.len();
            if let Some(wal) = wal {
                if outcome.is_ok() && is_whole {
                    // All partitions are in the log now.
                    wal.wait_durable(wal.loss_is_settled()?.frame).await?;
                }
                close_log(wal).await?;
            }
            aborted.extend(outcome?);
        }
        Ok(Repaired { aside: aside.used(), aborted })
    }

    /// A repair puts staged batches into the log, and they may be longer than its files.
    async fn open_log_for(
        &self,
        plans: &[&Plan],
        number: ShardId,
        options: WalOptions,
    ) -> Result<Wal, RepairError> {
        let wal = self.open_log(number, options).await?;
        match self.restated_lengths(plans, &wal).await {
            Ok(lengths) if lengths.iter().all(|it| *it <= wal.body_max_bytes()) => Ok(wal),
            lengths => {
                close_log(wal).await?;
                self.open_log(number, options.with_space_for(&lengths?)).await
            }
        }
    }

    async fn open_log(&self, number: ShardId, options: WalOptions) -> Result<Wal, RepairError> {
        let dir = self.layout.wal_dir_in(&self.directories, number).await?;
        let options = WalOptions { fill_ahead: false, ..options };
        let identity = self.layout.identity(number);
        let (wal, _) = Wal::open(&self.shard, dir, options, identity).await?;
        Ok(wal)
    }

    async fn repair_all(
        &self,
        metadata: Option<&MendedMetadata>,
        plans: &[&Plan],
        wal: Option<&Wal>,
        aside: &Aside,
    ) -> Result<Vec<(Owner, Vec<AbortedRecords>)>, RepairError> {
        if let (Some(metadata), Some(wal)) = (metadata, wal) {
            metadata.write(self.directories.first(), wal).await?;
        }
        let mut aborted = Vec::new();
        for plan in plans {
            // The files get a second name, which must be on their own disk.
            let data =
                &self.directories.all()[self.context.disk_of(plan.identity()).await?.unwrap_or(0)];
            let directory = match plan.replaces_files() {
                true => Some(aside.directory(data, plan.identity()).await?),
                false => None,
            };
            let records = self.carry_out(plan, wal, directory.as_ref()).await?;
            aborted.push((plan.identity().owner, records));
        }
        Ok(aborted)
    }

    /// How many shards the logs are of: each has its share of the budget.
    pub fn shards(&self) -> u16 {
        self.layout.shards
    }
}

async fn close_log(wal: Wal) -> Result<(), RepairError> {
    wal.stop().await;
    wal.poisoned().map_or(Ok(()), |error| Err(error.into()))
}

/// What is wrong with the log of the metadata. Lost changes may have created topics, whose groups would be
/// given out once more.
fn metadata_fault(logs: &[StoppedLog]) -> Option<String> {
    match metadata::replica(&logs[0]) {
        Some((_, known)) => known.replica.corrupt.map(|corruption| corruption.to_string()),
        None => logs.iter().any(StoppedLog::has_replicas).then(|| "its log is missing".to_owned()),
    }
}

fn unreadable(error: &dyn std::fmt::Display) -> RepairError {
    RepairError::Metadata(format!("the metadata is damaged: {error}"))
}

impl From<OfflineError> for RepairError {
    fn from(error: OfflineError) -> RepairError {
        unreadable(&error)
    }
}

/// Where corrupt files go: a directory for each run, made when it is needed.
struct Aside {
    run: String,
    used: Cell<bool>,
}

impl Aside {
    async fn new(directories: &Directories, now_ms: i64) -> io::Result<Aside> {
        let mut run = time_name(now_ms);
        for data in directories.all() {
            if data.exists(ASIDE_DIRECTORY).await? {
                let all = data.open_subdir(ASIDE_DIRECTORY).await?;
                // Of a run that was interrupted in the same second.
                while all.exists(&run).await? {
                    run.push('+');
                }
            }
        }
        Ok(Aside { run, used: Cell::new(false) })
    }

    async fn directory(&self, data: &Dir, identity: &PartitionIdentity) -> io::Result<Dir> {
        self.used.set(true);
        let mut dir = data.clone();
        let names = [identity.topic_directory(), identity.partition_directory()];
        for name in [ASIDE_DIRECTORY, &self.run].into_iter().chain(names.iter().map(String::as_str))
        {
            dir = dir.make_subdir(name).await?;
        }
        Ok(dir)
    }

    fn used(&self) -> Option<String> {
        self.used.get().then(|| format!("{ASIDE_DIRECTORY}/{}", self.run))
    }
}

/// A time as the name of a directory, such as `2026-12-17T22-05-09Z`.
fn time_name(ms: i64) -> String {
    let (mut day, second) = (ms.div_euclid(86_400_000), ms.rem_euclid(86_400_000) / 1000);
    let is_leap = |year: i64| year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    let mut year = 1970;
    while day >= 365 + i64::from(is_leap(year)) {
        day -= 365 + i64::from(is_leap(year));
        year += 1;
    }
    let february = 28 + i64::from(is_leap(year));
    let mut month = 1;
    for days in [31, february, 31, 30, 31, 30, 31, 31, 30, 31, 30] {
        if day < days {
            break;
        }
        day -= days;
        month += 1;
    }
    let (hour, minute, second) = (second / 3600, second / 60 % 60, second % 60);
    format!("{year:04}-{month:02}-{:02}T{hour:02}-{minute:02}-{second:02}Z", day + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_a_name_that_sorts() {
        assert_eq!(time_name(0), "1970-01-01T00-00-00Z");
        assert_eq!(time_name(951_827_696_789), "2000-02-29T12-34-56Z");
        assert_eq!(time_name(1_797_545_109_000), "2026-12-17T22-05-09Z");
    }
}
