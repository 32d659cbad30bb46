//! `chronik-server inspect`: the contents of a stopped broker's data folder.
//!
//! Changes only the name in the lock file, which it locks while it reads, because the folder of a
//! running broker changes. `--force-read` reads it without the lock.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use rt::{Dir, Shard, ShardId};
use shards::log::{
    inspect_list, inspect_segment, inspect_state_files, BatchReport, LogCheckpoint,
    PartitionIdentity, SegmentReport, StateReport,
};
use shards::metadata::Image;
use shards::offline::metadata;
use shards::META_SHARD;
use wal::folders::Folders;
use wal::inspect::InspectOptions;
use wal::layout::{hyphens, Layout};
use wal::repair::StoppedLog;
use wal::{GroupId, ReplicaId};

use super::client::connect::on_shard;
use super::options;
use super::output::{list, print, Table};
use crate::failure::{Exit, Failure};
use crate::folder::DataFolder;

const PARTS: [&str; 4] = ["node", "metadata", "wal", "segments"];
/// The identity file of a node, which is text.
pub const NODE_FILE: &str = "node";

pub fn command() -> Command {
    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    let command =
        Command::new("inspect").about("Show the contents of a stopped broker's data folder").arg(
            Arg::new("part")
                .value_name("PART")
                .num_args(0..)
                .value_parser(PARTS)
                .help("What to show [default: everything]"),
        );
    options::with_folder(command)
        .arg(flag("frames", "Print each frame of the write-ahead log"))
        .arg(flag("records", "Print each record of the write-ahead log"))
        .arg(flag("batches", "Print each batch of the segments"))
        .arg(
            Arg::new("group")
                .long("group")
                .value_name("N")
                .value_parser(value_parser!(u64))
                .help("Only this Raft group of the write-ahead log; 0 is the metadata"),
        )
        .arg(flag(
            "force-read",
            "Read a folder that a broker is using; the output may be \
                                 inconsistent",
        ))
}

pub fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job::read(matches);
    let config = options::of_folder(matches)?;
    let (folder, more) = (config.data_dir, config.more_data_dirs);
    let _claim = match matches.get_flag("force-read") {
        true => None,
        false => Some(DataFolder::claim_all(&folder, &more).map_err(|failure| {
            failure.detail(
                "use --force-read to read it without the lock; the output may be inconsistent",
            )
        })?),
    };
    on_shard(move |shard| async move { job.show(&shard, &folder, &more).await })
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Job {
    parts: Vec<String>,
    wal: InspectOptions,
    batches: bool,
}

impl Job {
    fn read(matches: &ArgMatches) -> Job {
        let parts = matches.get_many::<String>("part").unwrap_or_default().cloned().collect();
        Job {
            parts,
            wal: InspectOptions {
                frames: matches.get_flag("frames"),
                records: matches.get_flag("records"),
                group: matches.get_one("group").copied().map(GroupId),
            },
            batches: matches.get_flag("batches"),
        }
    }

    async fn show(&self, shard: &Shard, folder: &Path, more: &[PathBuf]) -> Result<(), Failure> {
        let data =
            shard.open_dir(folder).await.map_err(|error| unreadable("data folder", error))?;
        let layout = Layout::load(&data).await.map_err(|error| unreadable("layout", error))?;
        if self.parts != ["node"] {
            super::old_folder::refuse(&data).await?;
        }
        let folders = async || {
            let found = Folders::find(shard, &data, more).await;
            found.map_err(|error| Failure::new(Exit::DataFolder, error.to_string()))
        };
        for part in PARTS {
            if !self.parts.is_empty() && !self.parts.iter().any(|wanted| wanted == part) {
                continue;
            }
            print(&format!("== {part}\n"));
            match part {
                "node" => show_node(&data, layout.as_ref()).await?,
                "metadata" => show_metadata(shard, &data, layout.as_ref()).await?,
                "wal" => self.show_wal(shard, &folders().await?, layout.as_ref()).await?,
                _ => self.show_segments(shard, &folders().await?, layout.as_ref()).await?,
            }
        }
        Ok(())
    }

    async fn show_wal(
        &self,
        shard: &Shard,
        all: &Folders,
        layout: Option<&Layout>,
    ) -> Result<(), Failure> {
        let Some(layout) = layout else { return nothing() };
        for number in 0..layout.shards {
            print(&format!("shard {number}\n"));
            let data = &all.all()[layout.folder_of(ShardId(number))];
            let Some(dir) = log_folder(data, layout, number).await? else {
                nothing()?;
                continue;
            };
            let shown = wal::inspect::inspect(shard, &dir, self.wal, |line| {
                print(&format!("  {line}\n"));
            });
            let what = format!("write-ahead log of shard {number}");
            shown.await.map_err(|error| unreadable(&what, error))?;
        }
        Ok(())
    }

    async fn show_segments(
        &self,
        shard: &Shard,
        all: &Folders,
        layout: Option<&Layout>,
    ) -> Result<(), Failure> {
        let checkpoints = Checkpoints::read(shard, all, layout).await?;
        let mut any = false;
        for data in all.all() {
            let Some(topics) = subfolder(data, shards::storage::FOLDER).await? else { continue };
            if all.all().len() > 1 {
                print(&format!("data folder {}\n", data.path().display()));
            }
            any |= self.show_topics(&topics, &checkpoints).await?;
        }
        match any {
            true => Ok(()),
            false => nothing(),
        }
    }

    /// Returns whether a replica in this folder has segments.
    async fn show_topics(&self, topics: &Dir, checkpoints: &Checkpoints) -> Result<bool, Failure> {
        let failed = |error| unreadable("segments", error);
        let mut any = false;
        for topic in folders(topics).await? {
            let dir = topics.open_subdir(&topic).await.map_err(failed)?;
            for number in folders(&dir).await? {
                let dir = dir.open_subdir(&number).await.map_err(failed)?;
                for replica in folders(&dir).await? {
                    let identity = PartitionIdentity::of_folders(&topic, &number, &replica);
                    let dir = dir.open_subdir(&replica).await.map_err(failed)?;
                    let place = format!("topic {topic} partition {number} replica {replica}");
                    let checkpoint = identity.and_then(|identity| checkpoints.of(&identity));
                    let about = (identity.as_ref(), checkpoint);
                    any |= self.show_replica(&dir, about, &place).await?;
                }
            }
        }
        Ok(any)
    }

    /// Returns whether the replica has segments.
    async fn show_replica(
        &self,
        dir: &Dir,
        (identity, checkpoint): (Option<&PartitionIdentity>, Option<LogCheckpoint>),
        place: &str,
    ) -> Result<bool, Failure> {
        let failed = |error| unreadable("segments", error);
        let segments = inspect_list(dir).await.map_err(failed)?;
        for base in &segments {
            print(&format!("{place} segment {base}\n"));
            let active = checkpoint.as_ref().and_then(|checkpoint| checkpoint.active.as_ref());
            let sealed = active.filter(|active| active.base_offset == *base).map(|a| a.sealed);
            let report = inspect_segment(dir, identity, *base, sealed, |batch| {
                if self.batches {
                    print(&format!("  {}\n", describe_batch(batch)));
                }
            });
            print(&describe_segment(&report.await.map_err(failed)?));
        }
        for file in inspect_state_files(dir, identity).await.map_err(failed)? {
            print(&format!("{place} file {}\n", file.name));
            print(&describe_state(&file));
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
        all: &Folders,
        layout: Option<&Layout>,
    ) -> Result<Checkpoints, Failure> {
        let mut found = Vec::new();
        let Some(layout) = layout else { return Ok(Checkpoints(found)) };
        for number in 0..layout.shards {
            let data = &all.all()[layout.folder_of(ShardId(number))];
            let Some(dir) = log_folder(data, layout, number).await? else { continue };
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

fn unreadable(what: &str, error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::DataFolder, format!("{what}: {error}"))
        .hint("is this the data folder of a broker of this version, and readable by this user?")
}

fn nothing() -> Result<(), Failure> {
    print("nothing yet\n");
    Ok(())
}

async fn subfolder(dir: &Dir, name: &str) -> Result<Option<Dir>, Failure> {
    match dir.open_subdir(name).await {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unreadable(name, error)),
    }
}

/// The folders within a folder, by name; numbers by value.
async fn folders(dir: &Dir) -> Result<Vec<String>, Failure> {
    let entries = dir.list().await.map_err(|error| unreadable("folder", error))?;
    let folders = entries.into_iter().filter(|entry| entry.is_dir);
    let mut names: Vec<String> = folders.map(|entry| entry.name).collect();
    names.sort_by_key(|name| (name.parse::<i64>().unwrap_or(i64::MAX), name.clone()));
    Ok(names)
}

async fn show_node(data: &Dir, layout: Option<&Layout>) -> Result<(), Failure> {
    match layout {
        Some(layout) => print(&format!(
            "layout: node {}, generation {}, {} shards\n",
            hyphens(&layout.node),
            layout.generation,
            layout.shards
        )),
        None => print("layout: nothing yet\n"),
    }
    let failed = |error| unreadable(NODE_FILE, error);
    if !data.exists(NODE_FILE).await.map_err(failed)? {
        return nothing();
    }
    let text = data.read(NODE_FILE).await.map_err(failed)?;
    print(&String::from_utf8_lossy(&text));
    Ok(())
}

/// The metadata as the broker would find it when it starts: the valid snapshot, and the log after
/// it.
async fn show_metadata(shard: &Shard, data: &Dir, layout: Option<&Layout>) -> Result<(), Failure> {
    let log = match layout {
        Some(layout) => log_folder(data, layout, META_SHARD.0).await?,
        None => None,
    };
    let Some(log) = log else { return nothing() };
    let failed = |error| unreadable("metadata", error);
    let Some(found) = metadata(shard, data, &log).await.map_err(failed)? else { return nothing() };
    let snapshot = found.snapshot.as_deref().unwrap_or("no snapshot");
    let (index, commands) = (found.index, found.commands);
    print(&format!("{snapshot}, {commands} commands of the log after it, up to index {index}\n"));
    if let Some(damage) = &found.damage {
        print(&format!("DAMAGE: {damage}\n"));
    }
    print(&describe_image(&found.image));
    Ok(())
}

/// The folder of one shard's log in the current generation.
async fn log_folder(data: &Dir, layout: &Layout, shard: u16) -> Result<Option<Dir>, Failure> {
    let Some(wal) = subfolder(data, "wal").await? else { return Ok(None) };
    let generation = layout.generation.to_string();
    let Some(generation) = subfolder(&wal, &generation).await? else { return Ok(None) };
    subfolder(&generation, &shard.to_string()).await
}

fn describe_image(image: &Image) -> String {
    let mut out = format!(
        "  version {}, cluster {}, feature level {}\n",
        image.version(),
        image.cluster_id(),
        image.feature_level()
    );
    for broker in image.brokers() {
        let places = broker
            .endpoints
            .iter()
            .map(|endpoint| format!("{}://{}:{}", endpoint.name, endpoint.host, endpoint.port));
        out += &format!("  broker {} {} at {}\n", broker.id, broker.uuid, list(places));
    }
    for (resource, configs) in image.configured() {
        for (name, value) in configs.iter() {
            out += &format!("  {resource:?}: {name} = {value}\n");
        }
    }
    let mut table = Table::new(&["TOPIC", "ID", "PARTITION", "GROUP", "REPLICAS"]);
    for topic in image.topics() {
        for (name, value) in topic.configs.iter() {
            out += &format!("  topic {}: {name} = {value}\n", topic.name);
        }
        for (number, partition) in topic.partitions.iter().enumerate() {
            table.row([
                topic.name.to_string(),
                hyphens(topic.id.0.as_bytes()),
                number.to_string(),
                partition.group.to_string(),
                list(partition.replicas.iter().map(|replica| replica.node)),
            ]);
        }
    }
    out + &table.to_string()
}

fn describe_batch(batch: &BatchReport) -> String {
    let head = &batch.head;
    let index = batch.index.map_or(String::new(), |index| format!(" index {index}"));
    let damaged = if batch.intact { "" } else { " DAMAGED" };
    format!(
        "batch at {} offsets {} to {} epoch {}{index}, {} bytes, crc {:08x}{damaged}",
        batch.position,
        head.base_offset,
        head.next_offset().0 - 1,
        head.epoch,
        head.length,
        head.crc,
    )
}

fn describe_segment(report: &SegmentReport) -> String {
    let mut out = format!(
        "  {} batches up to offset {}, {} of {} bytes, index of {} entries\n",
        report.batches, report.next_offset, report.end, report.file_bytes, report.index_entries
    );
    let closed = match &report.map {
        Ok(map) if map.closed.is_some() => match report.is_whole() {
            true => "closed and whole".to_owned(),
            false => "closed, and NOT whole".to_owned(),
        },
        Ok(_) => match (report.sealed, report.is_whole()) {
            (None, _) => "being written; no checkpoint names it yet".to_owned(),
            (Some(sealed), true) => format!("being written, and whole up to {sealed}"),
            (Some(sealed), false) => format!("being written, and NOT whole up to {sealed}"),
        },
        Err(reason) => format!("its map is not readable: {reason}"),
    };
    out += &format!("  {closed}\n");
    if let Some(foreign) = &report.foreign {
        out += &format!("  DAMAGE: {foreign}\n");
    }
    if report.damaged > 0 {
        out += &format!("  DAMAGE: the checksum of {} batches is wrong\n", report.damaged);
    }
    let is_open = matches!(&report.map, Ok(map) if map.closed.is_none());
    match &report.stop {
        // Anything may stand behind the batches.
        Some(_) if is_open && report.sealed.is_none() => {}
        Some(stop) => out += &format!("  the batches end early: {stop}\n"),
        None => {}
    }
    if let Some(fault) = &report.index_fault {
        out += &format!("  DAMAGE: index: {fault}\n");
    }
    out
}

fn describe_state(file: &StateReport) -> String {
    let producers_bytes: usize = file.chunks.producers.iter().map(|piece| piece.len()).sum();
    let mut out = format!(
        "  {} epochs and {producers_bytes} bytes about producers, {} of {} bytes\n",
        file.chunks.epochs.len(),
        file.end,
        file.file_bytes
    );
    if let Some(stop) = &file.stop {
        out += &format!("  it ends early, as after a crash: {stop}\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_and_details_are_named() {
        let read = |arguments: &[&str]| {
            let arguments = std::iter::once("inspect").chain(arguments.iter().copied());
            command().try_get_matches_from(arguments).map(|matches| Job::read(&matches))
        };
        assert!(read(&[]).unwrap().parts.is_empty());
        let asked = read(&["wal", "node", "--records", "--group", "0"]).unwrap();
        assert_eq!(asked.parts, ["wal", "node"]);
        assert_eq!((asked.wal.records, asked.wal.group), (true, Some(GroupId(0))));
        assert!(read(&["segment"]).is_err());
    }

    #[test]
    fn an_empty_image_reads_as_such() {
        assert_eq!(
            describe_image(&Image::empty()),
            "  version 0, cluster AAAAAAAAAAAAAAAAAAAAAA, feature level 0\nTOPIC  ID  PARTITION  \
             GROUP  REPLICAS\n"
        );
    }
}
