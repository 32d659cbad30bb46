//! `chronik-server inspect`: the contents of a stopped broker's data directory.
//!
//! Changes only the name in the lock file, which it locks while it reads, because the directory of a
//! running broker changes. `--force-read` reads it without the lock. The text can be larger than
//! the memory, so a view gets each finding as soon as it is read.

mod export;
mod json;
mod segments;
mod text;

use std::path::{Path, PathBuf};

use bootstrap::{Identity, IdentityError};
use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use rt::{Dir, Shard, ShardId};
use shards::log::{BatchReport, Offset, SegmentReport, StateReport};
use shards::offline::{metadata, Metadata};
use shards::META_SHARD;
use wal::directories::Directories;
use wal::inspect::InspectOptions;
use wal::layout::Layout;
use wal::GroupId;

use super::client::connect::on_shard;
use super::output::format_flag;
use super::{options, progress};
use crate::cli::report::Format;
use crate::directory::DataDirectory;
use crate::failure::{Exit, Failure};

const PARTS: [&str; 4] = ["node", "metadata", "wal", "segments"];
/// The identity file of a node, which is text.
pub(crate) const NODE_FILE: &str = "node";

pub(crate) fn command() -> Command {
    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    let command = Command::new("inspect")
        .about("Show the contents of a stopped broker's data directory")
        .arg(
            Arg::new("part")
                .value_name("PART")
                .num_args(0..)
                .value_parser(PARTS)
                .help("The part of the data directory to show [default: all]"),
        );
    options::with_directory(command)
        .arg(format_flag())
        .arg(flag("frames", "Print each frame of the write-ahead log"))
        .arg(flag("records", "Print each record of the write-ahead log"))
        .arg(flag("batches", "Print each record batch in the segments"))
        .arg(
            Arg::new("group")
                .long("group")
                .value_name("N")
                .value_parser(value_parser!(u64))
                .help("Filter the write-ahead log by Raft group; 0 is the metadata group"),
        )
        .arg(export::flag())
        .arg(flag(
            "force-read",
            "Read a data directory that a broker is using; the output may be inconsistent",
        ))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let paths = Vec::from_iter(matches.get_many::<PathBuf>(export::FLAG).unwrap_or_default());
    if let [source, target] = paths[..] {
        return export::run(source.clone(), target.clone());
    }
    let job = Job::read(matches);
    let config = options::of_directory(matches)?;
    let (directory, more) = (config.broker.data_dir, config.broker.more_data_dirs);
    let _claim = match matches.get_flag("force-read") {
        true => None,
        false => Some(DataDirectory::claim_all(&directory, &more).map_err(|failure| {
            failure.detail(
                "use --force-read to read it without the lock; the output may be inconsistent",
            )
        })?),
    };
    let format = Format::of(matches);
    on_shard(move |shard| async move {
        let mut view: Box<dyn View> = match format {
            Format::Text => Box::<text::Text>::default(),
            Format::Json => Box::<json::Json>::default(),
        };
        let read = job.run(&shard, &directory, &more, view.as_mut()).await;
        view.end(read.is_ok());
        read
    })
}

/// Shows findings, which come in the order of the text.
trait View {
    fn add(&mut self, finding: Finding<'_>);

    /// The last call, also after a failure.
    fn end(&mut self, is_complete: bool);
}

enum Finding<'a> {
    /// One of [`PARTS`] begins.
    Part(&'static str),
    /// The part, or the log of the shard, does not exist yet.
    Nothing,
    Node(&'a Node<'a>),
    Metadata(&'a Metadata),
    /// The write-ahead log of this shard begins.
    Wal(u16),
    WalLine(&'a str),
    /// The segments of one of several data directories begin.
    Directory(&'a Path),
    /// It follows all segments.
    Kept(shards::log::KeptStats),
    SegmentBegins(&'a Replica, Offset),
    Batch(&'a BatchReport),
    /// It follows its batches.
    Segment(&'a Replica, &'a SegmentReport),
    StateFile(&'a Replica, &'a StateReport),
}

struct Node<'a> {
    layout: Option<&'a Layout>,
    /// The text of [`NODE_FILE`], and what it means.
    file: Option<String>,
    identity: Result<Option<Identity>, IdentityError>,
}

/// The directory of a replica, and the names on the way to it.
struct Replica {
    dir: Dir,
    topic: String,
    partition: String,
    name: String,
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

    async fn run(
        &self,
        shard: &Shard,
        directory: &Path,
        more: &[PathBuf],
        view: &mut dyn View,
    ) -> Result<(), Failure> {
        let data =
            shard.open_dir(directory).await.map_err(|error| unreadable("data directory", error))?;
        let layout = Layout::load(&data).await.map_err(|error| unreadable("layout", error))?;
        if self.parts != ["node"] {
            super::old_directory::refuse(&data).await?;
        }
        let directories = async || {
            let found = Directories::find(shard, &data, more).await;
            found.map_err(|error| Failure::new(Exit::DataDirectory, error.to_string()))
        };
        for part in PARTS {
            if !self.parts.is_empty() && !self.parts.iter().any(|wanted| wanted == part) {
                continue;
            }
            view.add(Finding::Part(part));
            progress::waiting(&format!("reading the part `{part}`"));
            let layout = layout.as_ref();
            match part {
                "node" => read_node(&data, layout, view).await?,
                "metadata" => match read_metadata(shard, &data, layout).await? {
                    Some(found) => view.add(Finding::Metadata(&found)),
                    None => view.add(Finding::Nothing),
                },
                "wal" => self.read_wal(shard, &directories().await?, layout, view).await?,
                _ => {
                    segments::read(shard, &directories().await?, layout, self.batches, view).await?
                }
            }
        }
        Ok(())
    }

    async fn read_wal(
        &self,
        shard: &Shard,
        all: &Directories,
        layout: Option<&Layout>,
        view: &mut dyn View,
    ) -> Result<(), Failure> {
        let Some(layout) = layout else {
            view.add(Finding::Nothing);
            return Ok(());
        };
        for number in 0..layout.shards {
            view.add(Finding::Wal(number));
            progress::count("write-ahead logs read", number.into(), layout.shards.into());
            let data = &all.all()[layout.directory_of(ShardId(number))];
            let Some(dir) = log_directory(data, layout, number).await? else {
                view.add(Finding::Nothing);
                continue;
            };
            let read = wal::inspect::inspect(shard, &dir, self.wal, |line| {
                view.add(Finding::WalLine(line))
            });
            let what = format!("write-ahead log of shard {number}");
            read.await.map_err(|error| unreadable(&what, error))?;
        }
        Ok(())
    }
}

fn unreadable(what: &str, error: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::DataDirectory, format!("{what}: {error}"))
        .hint("is this the data directory of a broker of this version, and readable by this user?")
}

async fn subdirectory(dir: &Dir, name: &str) -> Result<Option<Dir>, Failure> {
    match dir.open_subdir(name).await {
        Ok(found) => Ok(Some(found)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unreadable(name, error)),
    }
}

async fn read_node(
    data: &Dir,
    layout: Option<&Layout>,
    view: &mut dyn View,
) -> Result<(), Failure> {
    let failed = |error| unreadable(NODE_FILE, error);
    let file = match data.exists(NODE_FILE).await.map_err(failed)? {
        true => Some(String::from_utf8_lossy(&data.read(NODE_FILE).await.map_err(failed)?).into()),
        false => None,
    };
    view.add(Finding::Node(&Node { layout, file, identity: Identity::load(data).await }));
    Ok(())
}

/// The metadata as the broker would find it when it starts: the valid snapshot, and the log after
/// it.
async fn read_metadata(
    shard: &Shard,
    data: &Dir,
    layout: Option<&Layout>,
) -> Result<Option<Metadata>, Failure> {
    let Some(layout) = layout else { return Ok(None) };
    let Some(log) = log_directory(data, layout, META_SHARD.0).await? else { return Ok(None) };
    metadata(shard, data, &log).await.map_err(|error| unreadable("metadata", error))
}

/// The directory of one shard's log in the current generation.
async fn log_directory(data: &Dir, layout: &Layout, shard: u16) -> Result<Option<Dir>, Failure> {
    let Some(wal) = subdirectory(data, "wal").await? else { return Ok(None) };
    let generation = layout.generation.to_string();
    let Some(generation) = subdirectory(&wal, &generation).await? else { return Ok(None) };
    subdirectory(&generation, &shard.to_string()).await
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
}
