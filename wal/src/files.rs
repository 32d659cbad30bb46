//! The files of the log: their names, how spare files are created, how a spare becomes a log file,
//! and how a log file is retired.
//!
//! A file named `*.wal` always has a durable header: a spare gets its header before its name, and a
//! retired file loses its name (durably) before its header changes. The header identifies the file,
//! not the name. Spares are filled with zeros once, so that later writes only overwrite allocated
//! blocks. Errors are returned; the caller decides whether the log has failed.

use std::io;

use rt::disk::{Disk, Work};
use rt::{Dir, File, FileOptions, Gate, Mutation, Shard};

use crate::format::FileHeader;
use crate::options::Flush;
use crate::types::FileSequence;

const LOG_SUFFIX: &str = ".wal";
const KEPT_SUFFIX: &str = ".kept.wal";
const SPARE_SUFFIX: &str = ".spare";
const UNWRITTEN_PREFIX: &str = "new-";
const UNFINISHED_SUFFIX: &str = ".tmp";
const DAMAGED_SUFFIX: &str = ".damaged";
/// How far the log is known to reach; see `reached.rs`.
pub(crate) const REACHED_FILE: &str = "reached";
const FILL_BYTES: u64 = 1 << 20;

/// What a name in the log's directory means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NameKind {
    Log,
    Spare,
    /// A file that is being created. The next start removes it.
    Unfinished,
    /// How far the log is known to reach.
    Reached,
    Other,
}

pub(crate) fn kind_of(name: &str) -> NameKind {
    if name.ends_with(LOG_SUFFIX) {
        NameKind::Log
    } else if name.ends_with(SPARE_SUFFIX) {
        NameKind::Spare
    } else if name.ends_with(UNFINISHED_SUFFIX) && !name.starts_with(REACHED_FILE) {
        NameKind::Unfinished
    } else if name == REACHED_FILE {
        NameKind::Reached
    } else {
        NameKind::Other
    }
}

pub(crate) fn log_name(sequence: FileSequence) -> String {
    format!("{:020}{LOG_SUFFIX}", sequence.0)
}

pub(crate) fn kept_name(sequence: FileSequence) -> String {
    format!("{:020}{KEPT_SUFFIX}", sequence.0)
}

/// Such a file must never become a spare; see `keep.rs`.
pub(crate) fn is_kept(name: &str) -> bool {
    name.ends_with(KEPT_SUFFIX)
}

/// The sequence number in a name. Only for messages about a file whose header is unreadable.
pub(crate) fn named_sequence(name: &str) -> Option<FileSequence> {
    name.strip_suffix(KEPT_SUFFIX).or(name.strip_suffix(LOG_SUFFIX))?.parse().ok().map(FileSequence)
}

pub(crate) fn spare_name(shard: &Shard) -> String {
    format!("{:016x}{SPARE_SUFFIX}", shard.random())
}

/// Whether a spare is from [`allocate_spare`].
pub(crate) fn is_unwritten(name: &str) -> bool {
    name.starts_with(UNWRITTEN_PREFIX)
}

pub(crate) fn damaged_name(name: &str) -> String {
    format!("{name}{DAMAGED_SUFFIX}")
}

/// A file of the log, open.
#[derive(Clone)]
pub(crate) struct LogFile {
    pub name: String,
    pub header: FileHeader,
    pub file: File,
    /// Readers hold it; recycling closes it.
    pub readers: Gate,
    /// Corruption was found in it, so it is renamed and kept instead of being recycled.
    pub corrupt: bool,
    /// The spare that takes the place of a kept file when that is retired.
    pub replacement: Option<String>,
    /// See [`crate::KeptFile::id`].
    pub kept_id: Option<u64>,
}

impl LogFile {
    pub(crate) fn new(name: String, header: FileHeader, file: File) -> LogFile {
        LogFile {
            name,
            header,
            file,
            readers: Gate::new(),
            corrupt: false,
            replacement: None,
            kept_id: None,
        }
    }
}

/// How log files are opened.
pub(crate) fn open_options(shard: &Shard, flush: Flush) -> FileOptions {
    let early = shard.is_mutated(Mutation::AcknowledgeBeforeSync);
    FileOptions { dsync: flush == Flush::Dsync && !early, ..FileOptions::READ_WRITE_DIRECT }
}

/// Creates a spare file filled with zeros; durable except for its name. `work` is asked before each chunk, with
/// the number of bytes that are missing. If it returns `None`, so does this function.
pub(crate) async fn make_spare(
    shard: &Shard,
    dir: &Dir,
    bytes: u64,
    work: impl Fn(u64) -> Option<Work>,
) -> io::Result<Option<String>> {
    new_spare(dir, spare_name(shard), async |name| fill(shard, dir, name, bytes, work).await).await
}

/// The same without writing. Each frame of its first use costs the file system a journal commit.
pub(crate) async fn allocate_spare(shard: &Shard, dir: &Dir, bytes: u64) -> io::Result<String> {
    let made = new_spare(dir, UNWRITTEN_PREFIX.to_owned() + &spare_name(shard), async |name| {
        let file = dir.create_file(name, FileOptions::READ_WRITE_DIRECT).await?;
        file.allocate(bytes).await?;
        file.sync().await.map(|()| true)
    });
    Ok(made.await?.expect("nothing stops an allocation"))
}

async fn new_spare(
    dir: &Dir,
    name: String,
    create: impl AsyncFnOnce(&str) -> io::Result<bool>,
) -> io::Result<Option<String>> {
    let unfinished = format!("{name}{UNFINISHED_SUFFIX}");
    match create(&unfinished).await {
        Ok(true) => {
            dir.rename(&unfinished, &name).await?;
            Ok(Some(name))
        }
        Ok(false) => Ok(None),
        Err(error) => {
            // Frees the space. If this fails, the next start removes the file.
            let _ = dir.unlink(&unfinished).await;
            Err(error)
        }
    }
}

/// False if the log was stopped before the end.
async fn fill(
    shard: &Shard,
    dir: &Dir,
    name: &str,
    bytes: u64,
    work: impl Fn(u64) -> Option<Work>,
) -> io::Result<bool> {
    let options = FileOptions { read: false, ..FileOptions::READ_WRITE_DIRECT };
    let file = dir.create_file(name, options).await?;
    let mut zeros = shard.buffer(FILL_BYTES.min(bytes) as usize);
    let disk = Disk::of(shard, &file);
    let mut position = 0;
    while position < bytes {
        let Some(work) = work(bytes - position) else { return Ok(false) };
        zeros.resize_zeroed(
            disk.step_bytes(work).min(zeros.capacity()).min((bytes - position) as usize),
        );
        zeros = disk.write(work, &file, zeros, position).await?;
        position += zeros.len() as u64;
    }
    file.sync().await?;
    file.close().await?;
    Ok(true)
}

/// Turns a spare into the log file that `header` describes. Its name is durable only when the
/// directory is synced. After an error, the file is still a spare.
pub(crate) async fn put_in_line(
    shard: &Shard,
    dir: &Dir,
    spare: &str,
    header: FileHeader,
    flush: Flush,
) -> io::Result<LogFile> {
    let file = dir.open_file(spare, open_options(shard, flush)).await?;
    // A frame that finds the disk full ends the process, whereas the caller can wait for space.
    file.reserve().await?;
    let encoded = header.encode();
    let mut block = shard.buffer(encoded.len());
    block.extend_from_slice(&encoded);
    file.write_at(block, 0).await?;
    file.sync().await?;
    let name = log_name(header.sequence);
    dir.rename(spare, &name).await?;
    Ok(LogFile::new(name, header, file))
}
