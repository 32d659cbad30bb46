//! The directories of partitions. The old release keeps the files of a partition in its directory; today they
//! are in a directory of the replica within it.
//!
//! Segments and indexes get a second name there, so nothing is copied. Maps are written anew.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::time::Duration;

use rt::{Dir, FileOptions, Shard};
use shards::log::{BatchHead, LogCheckpoint, Offset, PartitionIdentity};
use shards::storage::DIRECTORY;
use wal::{Index, Owner};

use crate::checkpoint::{decode_log, Checkpoint};
use crate::error::{Cause, Malformed};
use crate::metadata::Metadata;
use crate::old_log::{Mark, OldLog};
use crate::{map, producers};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_migration::folders";

/// The partitions that are migrated at once, because each waits for several syncs.
const AT_ONCE: usize = 32;
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
const BATCH_HEADER_BYTES: usize = 61;

/// The directory at the end of a path, if it exists.
pub(crate) async fn existing(data: &Dir, path: &[&str]) -> io::Result<Option<Dir>> {
    let mut dir = data.clone();
    for name in path {
        dir = match dir.open_subdir(name).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
    }
    Ok(Some(dir))
}

/// Makes the new directory of every partition. Returns today's checkpoints of their replicas.
pub(crate) async fn convert_all(
    shard: &Shard,
    data: &Dir,
    logs: &[OldLog],
    metadata: &Metadata,
) -> Result<BTreeMap<Owner, Checkpoint>, Cause> {
    let (image, mut work, mut checkpoints) = (metadata.image(), Vec::new(), BTreeMap::new());
    for topic in image.topics() {
        for (number, partition) in (0..).zip(&topic.partitions) {
            let owner = Owner { group: partition.group, replica: partition.replicas[0].id };
            let log = &logs[usize::from(wal::shard_of(owner.group, logs.len() as u16).0)];
            let replica = log.replicas.get(&owner);
            if replica.is_none() && metadata.known.partition_by_group(owner.group).is_none() {
                // The old release has ended before it created the replica.
                checkpoints.insert(owner, Checkpoint::first());
                continue;
            }
            let identity = PartitionIdentity::new(*topic.id.0.as_bytes(), number, owner);
            let name = format!("the checkpoint of partition {number} of topic {}", topic.name);
            let mark = replica.and_then(|replica| replica.checkpoint.clone());
            work.push(convert(data.clone(), identity, mark, name));
        }
    }
    let converted = in_groups(shard, work, "are converted").await?;
    checkpoints.extend(converted.into_iter().flatten());
    Ok(checkpoints)
}

/// Runs the work of all partitions. No task is left when this returns, not even after an error.
async fn in_groups<T: 'static>(
    shard: &Shard,
    work: Vec<impl Future<Output = Result<T, Cause>> + 'static>,
    what: &str,
) -> Result<Vec<T>, Cause> {
    let (all, mut work, mut done) = (work.len(), work.into_iter(), Vec::new());
    let mut report_at = shard.now() + REPORT_INTERVAL;
    while done.len() < all {
        let tasks: Vec<_> = work.by_ref().take(AT_ONCE).map(|one| shard.spawn(one)).collect();
        let mut results = Vec::new();
        for task in tasks {
            results.push(task.await);
        }
        done.extend(results.into_iter().collect::<Result<Vec<T>, Cause>>()?);
        if shard.now() >= report_at || done.len() == all {
            report_at = shard.now() + REPORT_INTERVAL;
            tracing::info!(target: LOG_TARGET, "migration: {} of {all} partitions {what}", done.len());
        }
    }
    Ok(done)
}

/// A replica without a checkpoint has lost its log, and stays offline. A repair needs its files.
async fn convert(
    data: Dir,
    identity: PartitionIdentity,
    mark: Option<Mark>,
    name: String,
) -> Result<Option<(Owner, Checkpoint)>, Cause> {
    let malformed = |error: Malformed| Cause::Malformed(name.clone(), error);
    let path = [DIRECTORY, &identity.topic_directory(), &identity.partition_directory()];
    let mut first_indexes = BTreeMap::new();
    if let Some(old) = existing(&data, &path).await? {
        first_indexes =
            convert_files(&old, &old.make_subdir(&identity.replica_directory()).await?).await?;
    }
    let Some(mark) = mark else { return Ok(None) };
    let mut checkpoint = Checkpoint::decode(&mark).map_err(malformed)?;
    if checkpoint.application.is_empty() {
        return Ok(Some((identity.owner, checkpoint)));
    }
    let mut log = decode_log(&checkpoint.application).map_err(malformed)?;
    log.entries_start = entries_start(&log, &first_indexes);
    if let Some((name, bytes)) = producers::convert(&mut log, &identity).map_err(malformed)? {
        let mut dir = data.clone();
        for name in path.into_iter().chain([identity.replica_directory().as_str()]) {
            dir = dir.make_subdir(name).await?;
        }
        dir.replace(&name, &bytes).await?;
    }
    checkpoint.application = log.encode(&identity).into();
    Ok(Some((identity.owner, checkpoint)))
}

/// The entry before those of the oldest segment.
fn entries_start(log: &LogCheckpoint, first_indexes: &BTreeMap<Offset, Index>) -> Index {
    let oldest = first_indexes.range(..log.next_offset).next().map(|(_, first)| *first);
    let first = oldest.or(log.active.as_ref().map(|active| active.first_index));
    first.map_or(log.flushed_index, |first| first.previous().min(log.flushed_index))
}

/// Fills the new directory, durably. Returns the first entry of each segment whose map can be read.
async fn convert_files(old: &Dir, new: &Dir) -> io::Result<BTreeMap<Offset, Index>> {
    let mut first_indexes = BTreeMap::new();
    for entry in old.list().await?.into_iter().filter(|entry| !entry.is_dir) {
        let name = &entry.name;
        let Some((base, kind)) = segment_file(name) else { continue };
        if kind == "map" {
            let crc = first_crc(old, &format!("{base}.log")).await?;
            // A corrupt map is kept as it is, and is as corrupt for today's code.
            if let Ok((map, identity)) = map::decode(&old.read(name).await?, crc) {
                new.replace(name, &map.encode(&identity)).await?;
                first_indexes.insert(map.base_offset, map.first_index);
                continue;
            }
        }
        old.link_into(name, new, name).await?;
    }
    new.sync().await?;
    Ok(first_indexes)
}

/// The base offset and the kind in the name of a segment's file.
fn segment_file(name: &str) -> Option<(&str, &str)> {
    let (base, kind) = name.split_once('.')?;
    let is_base = base.len() == 20 && base.bytes().all(|byte| byte.is_ascii_digit());
    (is_base && ["log", "map", "index"].contains(&kind)).then_some((base, kind))
}

/// The checksum in the header of a segment's first batch; 0 if there is none.
async fn first_crc(dir: &Dir, name: &str) -> io::Result<u32> {
    let file = match dir.open_file(name, FileOptions::READ_DIRECT).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        opened => opened?,
    };
    let header = file.read_at(0, BATCH_HEADER_BYTES).await?;
    Ok(BatchHead::parse(&header).map_or(0, |head| head.crc))
}

/// Refuses directories of replicas that no migration has made. They may be the only copy of their records.
pub(crate) async fn require_old(data: &Dir) -> Result<(), Cause> {
    for partition in partitions(data).await? {
        if let Some(new) = partition.list().await?.iter().find(|entry| is_replica(entry)) {
            return Err(Cause::Mixed(partition.path().join(&new.name)));
        }
    }
    Ok(())
}

fn is_replica(entry: &rt::DirEntry) -> bool {
    let number = entry.name.split_once('-').map(|(replica, _)| replica.parse::<u64>());
    entry.is_dir && matches!(number, Some(Ok(_)))
}

/// One of the two layouts of a partition's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Which {
    Old,
    New,
}

/// Removes the files of one layout from all partitions, durably. A copy of a data directory that was made during a
/// migration may have segments in one layout only. Those are never removed.
pub(crate) async fn remove(shard: &Shard, data: &Dir, which: Which) -> Result<(), Cause> {
    let clear = move |partition: Dir| async move {
        let (replicas, old): (Vec<_>, Vec<_>) =
            partition.list().await?.into_iter().partition(is_replica);
        let old: Vec<String> = old.into_iter().filter(|it| !it.is_dir).map(|it| it.name).collect();
        let mut new = BTreeSet::new();
        for replica in &replicas {
            let files = partition.open_subdir(&replica.name).await?.list().await?;
            new.extend(files.into_iter().map(|file| file.name));
        }
        let is_segment = |name: &String| matches!(segment_file(name), Some((_, "log")));
        match which {
            Which::Old => {
                let is_temporary =
                    |name: &str| name.strip_suffix(".tmp").and_then(segment_file).is_some();
                let is_spare = |name: &&String| {
                    is_temporary(name) || segment_file(name).is_some() && new.contains(*name)
                };
                for name in old.iter().filter(is_spare) {
                    partition.unlink(name).await?;
                }
            }
            Which::New if new.iter().any(is_segment) && !old.iter().any(is_segment) => {
                return Err(Cause::OnlyCopy(partition.path().join(&replicas[0].name)));
            }
            Which::New => {
                for replica in &replicas {
                    partition.remove_subdir_all(&replica.name).await?;
                }
            }
        }
        Ok(partition.sync().await?)
    };
    let work = partitions(data).await?.into_iter().map(clear).collect();
    let what = match which {
        Which::Old => "have no old files any more",
        Which::New => "have no files of the failed attempt any more",
    };
    in_groups(shard, work, what).await.map(drop)
}

/// The directories of all partitions, also of deleted topics.
async fn partitions(data: &Dir) -> io::Result<Vec<Dir>> {
    let mut found = Vec::from_iter(existing(data, &[DIRECTORY]).await?);
    for _topics_then_partitions in 0..2 {
        for dir in std::mem::take(&mut found) {
            // A symbolic link to a directory is not listed as one.
            for entry in dir.list().await? {
                match dir.open_subdir(&entry.name).await {
                    Ok(directory) => found.push(directory),
                    Err(_) if !entry.is_dir => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }
    Ok(found)
}
