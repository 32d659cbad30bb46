//! The part `segments` of `inspect`: reads every segment and state file below the data directories.
//!
//! It lists the replicas first, so that the progress bar knows how many bytes there are.

use bytes::Bytes;
use rt::{Dir, Shard, ShardId};
use shards::log::{
    inspect_list, inspect_segment, inspect_state_files, KeptTotals, LogCheckpoint,
    PartitionIdentity,
};
use wal::directories::Directories;
use wal::layout::Layout;
use wal::repair::StoppedLog;
use wal::ReplicaId;

use super::{log_directory, subdirectory, unreadable, Finding, Replica, View};
use crate::cli::progress;
use crate::failure::Failure;

/// The progress is shown again after so many bytes of batches.
const PROGRESS_STEP_BYTES: u64 = 1 << 20;

pub(crate) async fn read(
    shard: &Shard,
    all: &Directories,
    layout: Option<&Layout>,
    with_batches: bool,
    view: &mut dyn View,
) -> Result<(), Failure> {
    let checkpoints = Checkpoints::read(shard, all, layout).await?;
    let mut listed = Vec::new();
    for data in all.all() {
        if let Some(topics) = subdirectory(data, shards::storage::DIRECTORY).await? {
            let places = list(&topics).await?;
            listed.push((data, topics, places));
        }
    }
    let all_bytes = listed.iter().flat_map(|(.., places)| places).map(|it| it.bytes).sum();
    let kept = KeptTotals::default();
    let mut reader = Reader { checkpoints, kept, with_batches, view, all_bytes, done_bytes: 0 };
    let mut any = false;
    for (data, topics, places) in listed {
        if all.all().len() > 1 {
            reader.view.add(Finding::Directory(data.path()));
        }
        for Place { names: [topic, partition, name], .. } in places {
            let dir = open(&open(&open(&topics, &topic).await?, &partition).await?, &name).await?;
            any |= reader.read(&Replica { dir, topic, partition, name }).await?;
        }
    }
    reader.view.add(Finding::Kept(reader.kept.stats()));
    if !any {
        reader.view.add(Finding::Nothing);
    }
    Ok(())
}

/// A replica whose directory is not open: a node may have more replicas than this process may have files.
struct Place {
    /// Of the directories of its topic, its partition and itself.
    names: [String; 3],
    /// Of its segments.
    bytes: u64,
}

async fn list(topics: &Dir) -> Result<Vec<Place>, Failure> {
    let mut places = Vec::new();
    for topic in directories(topics).await? {
        let dir = open(topics, &topic).await?;
        for partition in directories(&dir).await? {
            let dir = open(&dir, &partition).await?;
            for name in directories(&dir).await? {
                let files = open(&dir, &name).await?.list().await.map_err(failed)?;
                let bytes =
                    files.iter().filter(|it| it.name.ends_with(".log")).map(|it| it.len).sum();
                places.push(Place { names: [topic.clone(), partition.clone(), name], bytes });
            }
        }
    }
    Ok(places)
}

struct Reader<'a> {
    checkpoints: Checkpoints,
    kept: KeptTotals,
    with_batches: bool,
    view: &'a mut dyn View,
    all_bytes: u64,
    /// Of the segments that have been read.
    done_bytes: u64,
}

impl Reader<'_> {
    /// Returns whether the replica has segments.
    async fn read(&mut self, replica: &Replica) -> Result<bool, Failure> {
        let Replica { dir, topic, partition, name } = replica;
        let identity = PartitionIdentity::of_directories(topic, partition, name);
        let checkpoint = identity.and_then(|identity| self.checkpoints.of(&identity));
        let active = checkpoint.as_ref().and_then(|checkpoint| checkpoint.active.as_ref());
        let segments = inspect_list(dir).await.map_err(failed)?;
        for base in &segments {
            self.view.add(Finding::SegmentBegins(replica, *base));
            let sealed = active.filter(|active| active.base_offset == *base).map(|it| it.sealed);
            let mut show_at = 0;
            let report = inspect_segment(dir, identity.as_ref(), *base, sealed, |batch| {
                if batch.position.0 >= show_at {
                    show_at = batch.position.0 + PROGRESS_STEP_BYTES;
                    let done = self.done_bytes + batch.position.0;
                    progress::bytes("reading segments", done, self.all_bytes);
                }
                if self.with_batches {
                    self.view.add(Finding::Batch(batch));
                }
            });
            let report = report.await.map_err(failed)?;
            self.kept.add(dir, *base).await.map_err(failed)?;
            self.done_bytes += report.file_bytes;
            self.view.add(Finding::Segment(replica, &report));
        }
        for file in inspect_state_files(dir, identity.as_ref()).await.map_err(failed)? {
            self.view.add(Finding::StateFile(replica, &file));
        }
        Ok(!segments.is_empty())
    }
}

/// What the write-ahead logs say of each replica's segments.
struct Checkpoints(Vec<(ReplicaId, Bytes)>);

impl Checkpoints {
    /// As far as they can be read: `inspect wal` shows what is wrong with them.
    async fn read(
        shard: &Shard,
        all: &Directories,
        layout: Option<&Layout>,
    ) -> Result<Checkpoints, Failure> {
        let mut found = Vec::new();
        let Some(layout) = layout else { return Ok(Checkpoints(found)) };
        for number in 0..layout.shards {
            let data = &all.all()[layout.directory_of(ShardId(number))];
            let Some(dir) = log_directory(data, layout, number).await? else { continue };
            let identity = layout.identity(ShardId(number));
            let Ok(log) = StoppedLog::read(shard, &dir, identity).await else { continue };
            found.extend(log.replicas.into_iter().filter_map(|(owner, known)| {
                let (_, _, body) = known.replica.checkpoint?;
                Some((owner.replica, raft::decode_checkpoint(&body).ok()?.1))
            }));
        }
        Ok(Checkpoints(found))
    }

    fn of(&self, identity: &PartitionIdentity) -> Option<LogCheckpoint> {
        let mut own = self.0.iter().filter(|(replica, _)| *replica == identity.owner.replica);
        let known = own.find_map(|(_, bytes)| LogCheckpoint::decode(bytes, Some(identity)).ok());
        known.filter(|checkpoint| checkpoint.generation == identity.generation)
    }
}

fn failed(error: std::io::Error) -> Failure {
    unreadable("segments", error)
}

async fn open(dir: &Dir, name: &str) -> Result<Dir, Failure> {
    dir.open_subdir(name).await.map_err(failed)
}

/// The directories within a directory, by name; numbers by value.
async fn directories(dir: &Dir) -> Result<Vec<String>, Failure> {
    let entries = dir.list().await.map_err(|error| unreadable("directory", error))?;
    let directories = entries.into_iter().filter(|entry| entry.is_dir);
    let mut names: Vec<String> = directories.map(|entry| entry.name).collect();
    names.sort_by_key(|name| (name.parse::<i64>().unwrap_or(i64::MAX), name.clone()));
    Ok(names)
}
