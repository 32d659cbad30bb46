//! The node's `layout` file, which names the current directories of the logs, and the change to another
//! number of shards or data directories.
//!
//! A generation is a directory in each data directory, and has one log per shard. The file names the current generation; all
//! others are removed. A change creates generation g + 1: every live record
//! of g is copied to the logs of g + 1, those are stopped and durable, then the layout file is
//! replaced by rename, then g is removed. After a crash at any point, either g or g + 1 is
//! complete. Runs on one shard before any group runs, one WAL at a time; the caller holds the data
//! directory's lock. FORMAT.md, "Layout file".

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use bytes::Bytes;
use rt::{Dir, FileOptions, Shard, ShardId};

use crate::directories::{Directories, DirectoryError};
use crate::error::{DiskError, WalError};
use crate::files::{self, LogFile, NameKind};
use crate::import::Import;
use crate::index::{log_bytes, Replica};
use crate::offline::{self, Substitute, Successor};
use crate::options::WalOptions;
use crate::read_cache::ReadCache;
use crate::record::Corruption;
use crate::recover::fence_parts;
use crate::recycle::{self, Live};
use crate::replay::{self, WalDirectory};
use crate::types::{FileSequence, Identity, Owner};

pub const LAYOUT_FILE: &str = "layout";
/// The directory of the logs within the data directory.
pub const WAL_DIRECTORY: &str = "wal";
const FIRST_WORDS: &str = "chronik layout ";
/// A node with one data directory writes version 1, which every release reads.
const VERSION: u32 = 2;

/// The contents of the layout file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// The node's UUID; created at the first start.
    pub node: [u8; 16],
    pub generation: u32,
    pub shards: u16,
    /// The number of data directories, and the checksum of the ids of the additional ones ([`crate::directories`]).
    pub directories: u16,
    pub directories_crc: u32,
}

/// Why a data directory's layout cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    #[error(
        "the file `layout` of the data directory is damaged ({0}), and without it the current log is \
         unknown; restore it from a backup of the same node"
    )]
    Corrupt(&'static str),
    #[error(
        "the data directory was written by another version of Chronik (its layout is {0}; this \
         version supports up to {VERSION}); start that version, or a newer one"
    )]
    Newer(u32),
    #[error(
        "the data directory has logs but no file `layout`, and without it the current ones are \
         unknown; restore it from a backup of the same node"
    )]
    Missing,
    #[error(
        "the file `layout` of the data directory names generation {named} of the logs, but the directory \
         contains generation {found}: the file is old, or belongs to another directory; restore it \
         from a backup of the same time (`wal/{found}/layout`, where it exists, is a copy)"
    )]
    Absent { named: u32, found: u32 },
    #[error(
        "the file `layout` of the data directory is old: it names generation {named} of the logs, \
         which generation {found} has replaced; copy `wal/{found}/layout` over it"
    )]
    Old { named: u32, found: u32 },
    #[error(
        "the log of shard {shard} is missing from the data directory (wal/{generation}/{shard}): put \
         it back, or restore the data directory from a backup"
    )]
    LogMissing { shard: u16, generation: u32 },
    /// A start determines which replicas have lost records, and writes that to the log.
    #[error(
        "the log of shard {shard} has lost records ({corruption}): start once with {shards} shards, as \
         before, and change the number afterwards"
    )]
    Lost { shard: u16, shards: u16, corruption: Corruption },
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    #[error("{0}")]
    Disk(#[from] DiskError),
    /// Reading the old generation or writing the new one failed.
    #[error("shard {shard} of generation {generation}: {error}")]
    Wal { shard: u16, generation: u32, error: WalError },
}

impl From<std::io::Error> for LayoutError {
    fn from(error: std::io::Error) -> LayoutError {
        LayoutError::Disk(error.into())
    }
}

impl Layout {
    /// The identity of one of its logs.
    pub fn identity(&self, shard: ShardId) -> Identity {
        Identity { node: self.node, shard, generation: self.generation }
    }

    /// The number of the data directory that has the log of a shard.
    pub fn directory_of(&self, shard: ShardId) -> usize {
        usize::from(shard.0 % self.directories)
    }

    /// Reads the layout of a data directory; `None` if there is none yet.
    pub async fn load(data: &Dir) -> Result<Option<Layout>, LayoutError> {
        if !data.exists(LAYOUT_FILE).await? {
            return match generations(data).await?.is_empty() {
                true => Ok(None),
                false => Err(LayoutError::Missing),
            };
        }
        let content = data.read(LAYOUT_FILE).await?;
        Layout::parse(&content).map(Some)
    }

    /// Loads the layout, or creates the first one, durably. Remains of an interrupted change are
    /// removed, but only if the layout matches the directories. The number of shards is that of the
    /// data directory. If it differs from `shards`, call [`Self::change`].
    /// If there are more than the layout has, call [`Self::change`].
    pub async fn open(
        shard: &Shard,
        directories: &Directories,
        shards: u16,
    ) -> Result<Layout, LayoutError> {
        let layout = match Layout::load(directories.first()).await? {
            Some(layout) => layout,
            None => {
                let node = uuid(shard.entropy());
                let layout =
                    Layout { node, generation: 1, shards, directories: 1, directories_crc: 0 };
                directories.first().replace(LAYOUT_FILE, layout.render().as_bytes()).await?;
                layout
            }
        };
        for data in directories.of(&layout)? {
            layout.check_generations(data).await?;
        }
        layout.replace_others(directories).await?;
        Ok(layout)
    }

    /// The directory of a generation is created before the file names it, and removed after a newer
    /// generation has replaced it.
    async fn check_generations(&self, data: &Dir) -> Result<(), LayoutError> {
        let (named, all) = (self.generation, generations(data).await?);
        for found in all.iter().copied().filter(|found| *found > named) {
            if generation_dir(data, found).await?.exists(LAYOUT_FILE).await? {
                return Err(LayoutError::Old { named, found });
            }
        }
        match all.last() {
            Some(found) if !all.contains(&named) => {
                Err(LayoutError::Absent { named, found: *found })
            }
            _ => Ok(()),
        }
    }

    /// Stores a copy of the layout file with the logs that it names, and then removes all other
    /// generations. So an old layout file that is restored later can be recognised.
    async fn replace_others(&self, directories: &Directories) -> Result<(), LayoutError> {
        for data in directories.of(self)? {
            // The first generation has no predecessor.
            if self.generation > 1 && generations(data).await?.contains(&self.generation) {
                let dir = generation_dir(data, self.generation).await?;
                if !dir.exists(LAYOUT_FILE).await? {
                    // A killed process may have replaced the layout file without making that durable.
                    directories.first().sync().await?;
                    dir.replace(LAYOUT_FILE, self.render().as_bytes()).await?;
                }
            }
        }
        for data in directories.of(self)?.iter().skip(1) {
            // The permission holds once.
            if data.exists(offline::REPLACE_FILE).await? {
                data.unlink(offline::REPLACE_FILE).await?;
                tracing::info!("{} is in use as a new data directory", data.path().display());
            }
        }
        remove_leftovers(directories, self.generation).await?;
        Ok(directories.remove_obsolete_substitutes().await?)
    }

    /// Whether a data directory has this generation.
    pub(crate) async fn is_in(&self, data: &Dir) -> std::io::Result<bool> {
        Ok(generations(data).await?.contains(&self.generation))
    }

    /// Checks that every shard has a log. Only for a node whose logs were all opened once; before
    /// that, some may not exist yet.
    pub async fn require_logs(&self, directories: &Directories) -> Result<(), LayoutError> {
        // The logs of a substitute are created by the start that settles it.
        if offline::is_unsettled(directories.first()).await? {
            return Ok(());
        }
        for shard in 0..self.shards {
            if !self.has_log(directories.of_log(self, ShardId(shard))?, shard).await? {
                return Err(LayoutError::LogMissing { shard, generation: self.generation });
            }
        }
        Ok(())
    }

    async fn has_log(&self, data: &Dir, shard: u16) -> Result<bool, LayoutError> {
        let mut dir = data.clone();
        for name in [WAL_DIRECTORY.to_owned(), self.generation.to_string(), shard.to_string()] {
            dir = match dir.open_subdir(&name).await {
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
                opened => opened?,
            };
        }
        // The log itself checks its files, because it knows how far it had come.
        let mut kinds = dir.list().await?.into_iter().map(|entry| files::kind_of(&entry.name));
        Ok(kinds.any(|kind| matches!(kind, NameKind::Log | NameKind::Reached)))
    }

    /// The directory of one shard's log; created if it does not exist.
    pub async fn wal_dir_in(
        &self,
        directories: &Directories,
        shard: ShardId,
    ) -> Result<Dir, LayoutError> {
        self.wal_dir(directories.of_log(self, shard)?, shard).await
    }

    /// The same, if `data` is the data directory with that log. The log of shard 0 is in the first one.
    pub async fn wal_dir(&self, data: &Dir, shard: ShardId) -> Result<Dir, LayoutError> {
        let mut dir = data.clone();
        let names = [WAL_DIRECTORY.to_owned(), self.generation.to_string(), shard.0.to_string()];
        for name in names {
            dir = dir.make_subdir(&name).await?;
        }
        Ok(dir)
    }

    /// Copies all live records to the logs of the next generation, with `shards` shards. `place`
    /// returns the new shard of each owner. Returns the new layout. `options` are for a shard of
    /// the new generation.
    /// The next generation uses [`Directories::next`].
    pub async fn change(
        &self,
        shard: &Shard,
        directories: &Directories,
        shards: u16,
        options: WalOptions,
        place: impl Fn(Owner) -> ShardId,
    ) -> Result<Layout, LayoutError> {
        directories.of(self)?;
        remove_leftovers(directories, self.generation).await?;
        // The new logs are written one after the other; the old ones are only read.
        let mut old = self.read_all(shard, directories).await?;
        for substitute in &directories.substitutes {
            add_successor(shard, substitute, &mut old).await?;
        }
        let next = Layout {
            generation: self.generation + 1,
            shards,
            directories: directories.all().len() as u16,
            directories_crc: directories.mark_new(shard, self).await?,
            node: self.node,
        };
        let directories = &directories.next();
        for data in directories.all().iter().skip(usize::from(shards)) {
            // It gets no log, but shows which generation is the current one.
            data.make_subdir(WAL_DIRECTORY)
                .await?
                .make_subdir(&next.generation.to_string())
                .await?;
        }
        let live: u64 = old.iter().map(OldWal::live_bytes).sum();
        // The new log may have smaller files.
        let longest = old.iter().map(|old| old.longest_bytes).max().unwrap_or_default();
        for target in 0..shards {
            let target = ShardId(target);
            let error =
                |error| LayoutError::Wal { shard: target.0, generation: next.generation, error };
            let dir = next.wal_dir_in(directories, target).await?;
            let opened = Import::open(shard, dir, options, next.identity(target), live, longest);
            let import = opened.await.map_err(error)?;
            let moved = move_to(&import, &old, |owner| place(owner) == target).await;
            let finished = import.finish().await;
            moved.and(finished).map_err(error)?;
        }
        next.switch(directories).await?;
        Ok(next)
    }

    /// Removes what exists of a later generation, and returns the layout of the next one. It does not
    /// count before [`Self::switch`].
    pub async fn begin_next(&self, data: &Dir, shards: u16) -> Result<Layout, LayoutError> {
        remove_leftovers(&data.into(), self.generation).await?;
        Ok(Layout { generation: self.generation + 1, shards, ..*self })
    }

    /// Makes this generation the current one, and removes the others. Its logs must be durable. After
    /// an error, either generation may be the current one.
    pub async fn switch(&self, directories: &Directories) -> Result<(), LayoutError> {
        directories.first().replace(LAYOUT_FILE, self.render().as_bytes()).await?;
        self.replace_others(directories).await
    }

    async fn read_all(
        &self,
        shard: &Shard,
        directories: &Directories,
    ) -> Result<Vec<OldWal>, LayoutError> {
        let mut old = Vec::new();
        for number in 0..self.shards {
            let dir = self.wal_dir_in(directories, ShardId(number)).await?;
            let identity = self.identity(ShardId(number));
            let read = read_old(shard, &dir, identity).await.map_err(|error| LayoutError::Wal {
                shard: number,
                generation: self.generation,
                error,
            })?;
            if let Some(corruption) = read.lost {
                return Err(LayoutError::Lost { shard: number, shards: self.shards, corruption });
            }
            old.push(read);
        }
        Ok(old)
    }

    pub(crate) fn render(&self) -> String {
        let Layout { node, generation, shards, directories, directories_crc } = self;
        let mut text = format!("{FIRST_WORDS}{}\n", if *directories > 1 { VERSION } else { 1 });
        let _ = write!(text, "node {}\ngeneration {generation}\nshards {shards}\n", hyphens(node));
        if *directories > 1 {
            let _ = write!(text, "folders {directories}\nfolders_crc {directories_crc:08x}\n");
        }
        let crc = crc32c::crc32c(text.as_bytes());
        let _ = writeln!(text, "crc {crc:08x}");
        text
    }

    /// Decodes the contents of [`LAYOUT_FILE`].
    pub fn parse(content: &[u8]) -> Result<Layout, LayoutError> {
        let corrupt = LayoutError::Corrupt;
        let text = std::str::from_utf8(content).map_err(|_| corrupt("it is not text"))?;
        // Another version may compute the checksum differently, so the version is checked first.
        let first = text.lines().next().and_then(|line| line.strip_prefix(FIRST_WORDS));
        let version: u32 =
            first.and_then(|version| version.parse().ok()).ok_or(corrupt("version"))?;
        if !(1..=VERSION).contains(&version) {
            return Err(LayoutError::Newer(version));
        }
        let (body, crc) = text.rsplit_once("crc ").ok_or(corrupt("it has no checksum"))?;
        let crc = u32::from_str_radix(crc.trim_end(), 16).map_err(|_| corrupt("bad checksum"))?;
        if crc != crc32c::crc32c(body.as_bytes()) {
            return Err(corrupt("its checksum is wrong"));
        }
        let mut lines = body.lines().skip(1);
        let mut field = |name: &'static str| {
            let line = lines.next().and_then(|line| line.strip_prefix(name));
            line.and_then(|rest| rest.strip_prefix(' ')).ok_or(corrupt(name))
        };
        let node = from_hyphens(field("node")?).ok_or(corrupt("node"))?;
        let generation = field("generation")?.parse().map_err(|_| corrupt("generation"))?;
        let shards = field("shards")?.parse().map_err(|_| corrupt("shards"))?;
        if shards == 0 {
            return Err(corrupt("shards"));
        }
        if version == 1 {
            return Ok(Layout { node, generation, shards, directories: 1, directories_crc: 0 });
        }
        let directories =
            field("folders")?.parse().ok().filter(|it| *it > 1).ok_or(corrupt("folders"))?;
        let directories_crc =
            u32::from_str_radix(field("folders_crc")?, 16).map_err(|_| corrupt("folders"))?;
        Ok(Layout { node, generation, shards, directories, directories_crc })
    }
}

/// A log of the old generation, which is only read.
struct OldWal {
    files: BTreeMap<FileSequence, LogFile>,
    replicas: BTreeMap<Owner, Replica<Bytes>>,
    longest_bytes: u64,
    /// Lost records that no start has handled yet.
    lost: Option<Corruption>,
}

impl OldWal {
    fn live_bytes(&self) -> u64 {
        let records = self.replicas.iter().flat_map(|(owner, old)| recycle::live_of(*owner, old));
        records.map(|live| log_bytes(live.location)).sum()
    }
}

/// Removes what an interrupted change has left in the successor of a substitute. If that is the original, its
/// replicas are added to the `old` logs: they have taken part in nothing meanwhile, as if their node had been down.
async fn add_successor(
    shard: &Shard,
    substitute: &Substitute,
    old: &mut Vec<OldWal>,
) -> Result<(), LayoutError> {
    let left = substitute.left;
    let Some(Successor::Original(data) | Successor::Replacement(data)) = &substitute.successor
    else {
        return Ok(());
    };
    remove_leftovers(&data.into(), left.generation).await?;
    let is_its = |id: &ShardId| left.directory_of(*id) == usize::from(substitute.number);
    for id in
        (0..left.shards).map(ShardId).filter(|id| is_its(id) && substitute.original().is_some())
    {
        let refuse = |reason: String| DirectoryError::CannotReturn(data.path().to_owned(), reason);
        if !left.has_log(data, id.0).await? {
            return Err(refuse(format!("the log of shard {id} is missing")).into());
        }
        let read = read_old(shard, &left.wal_dir(data, id).await?, left.identity(id)).await;
        let mut returned = read.map_err(|error| refuse(error.to_string()))?;
        // Replicas that it has lost altogether were fenced when it went offline, and corrupt ones are when they move.
        for current in old.iter_mut() {
            current.replicas.retain(|owner, replica| {
                let is_placeholder = replica.tombstone.is_none()
                    && matches!(replica.fence, Some((Corruption::DirectoryOffline, _)));
                if !is_placeholder {
                    returned.replicas.remove(owner);
                }
                !returned.replicas.contains_key(owner)
            });
        }
        old.push(returned);
    }
    Ok(())
}

async fn read_old(shard: &Shard, dir: &Dir, identity: Identity) -> Result<OldWal, WalError> {
    let found: WalDirectory = replay::find(dir, FileOptions::READ_DIRECT, Some(identity)).await?;
    let replayed = replay::replay(shard, &found).await?;
    let files = found.files.into_iter().map(|file| {
        let sequence = file.header.sequence;
        (sequence, LogFile::new(file.name, file.header, file.file))
    });
    Ok(OldWal {
        files: files.collect(),
        replicas: replayed.index.replicas().into_iter().map(|it| (*it.0, it.1.clone())).collect(),
        longest_bytes: replayed.index.longest_bytes(),
        lost: replayed.lost(),
    })
}

async fn move_to(
    import: &Import,
    old: &[OldWal],
    here: impl Fn(Owner) -> bool,
) -> Result<(), WalError> {
    for source in old {
        let bytes = source.files.values().map(|file| file.header.file_bytes).sum();
        let cache = ReadCache::new(import.shard(), bytes);
        for (owner, replica) in source.replicas.iter().filter(|(owner, _)| here(**owner)) {
            for live in recycle::live_of(*owner, replica) {
                move_record(import, source, &cache, live).await?;
            }
            if let (Some(corruption), None, None) =
                (replica.corruption(), replica.fence, replica.tombstone)
            {
                import.put(&fence_parts(*owner, corruption.encode())).await?;
            }
        }
    }
    Ok(())
}

async fn move_record(
    import: &Import,
    source: &OldWal,
    cache: &ReadCache,
    live: Live,
) -> Result<(), WalError> {
    let body = match live.has_own_body() {
        true => Bytes::new(),
        false => {
            let file = source.files.get(&live.location.file);
            let file = file.ok_or(WalError::Gone(live.location))?;
            cache.read_body(&file.file, live.location).await?
        }
    };
    import.put(&live.parts(&[&body])).await
}

/// The generations whose directories exist.
async fn generations(data: &Dir) -> std::io::Result<BTreeSet<u32>> {
    if !data.exists(WAL_DIRECTORY).await? {
        return Ok(BTreeSet::new());
    }
    let entries = data.open_subdir(WAL_DIRECTORY).await?.list().await?;
    Ok(entries.iter().filter_map(|entry| entry.name.parse().ok()).collect())
}

async fn generation_dir(data: &Dir, generation: u32) -> Result<Dir, LayoutError> {
    let logs = data.open_subdir(WAL_DIRECTORY).await?;
    Ok(logs.open_subdir(&generation.to_string()).await?)
}

async fn remove_leftovers(directories: &Directories, keep: u32) -> Result<(), LayoutError> {
    for data in directories.all() {
        for generation in generations(data).await?.into_iter().filter(|found| *found != keep) {
            let dir = data.open_subdir(WAL_DIRECTORY).await?;
            dir.remove_subdir_all(&generation.to_string()).await?;
            dir.sync().await?;
        }
    }
    Ok(())
}

/// A random UUID (RFC 9562, version 4).
fn uuid(mut bytes: [u8; 16]) -> [u8; 16] {
    bytes[6] = (bytes[6] & 0x0f) | 0x40;
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    bytes
}

/// A UUID as text.
pub fn hyphens(uuid: &[u8; 16]) -> String {
    let mut text = String::with_capacity(36);
    for (place, byte) in uuid.iter().enumerate() {
        if matches!(place, 4 | 6 | 8 | 10) {
            text.push('-');
        }
        let _ = write!(text, "{byte:02x}");
    }
    text
}

pub(crate) fn from_hyphens(text: &str) -> Option<[u8; 16]> {
    let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b'-').collect();
    let mut uuid = [0; 16];
    if digits.len() != 32 {
        return None;
    }
    for (byte, pair) in uuid.iter_mut().zip(digits.chunks(2)) {
        *byte = u8::from_str_radix(std::str::from_utf8(pair).ok()?, 16).ok()?;
    }
    Some(uuid)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAYOUT: Layout = Layout {
        node: *b"0123456789abcdef",
        generation: 3,
        shards: 8,
        directories: 1,
        directories_crc: 0,
    };

    /// The layout file of version 1: it may never change.
    #[test]
    fn golden_text() {
        assert_eq!(
            LAYOUT.render(),
            "chronik layout 1\nnode 30313233-3435-3637-3839-616263646566\ngeneration 3\n\
             shards 8\ncrc a4bdf385\n"
        );
    }

    #[test]
    fn a_changed_byte_is_seen() {
        let text = LAYOUT.render().into_bytes();
        assert!(matches!(Layout::parse(&text), Ok(LAYOUT)));
        for place in 0..text.len() - 1 {
            let mut broken = text.clone();
            broken[place] ^= 1;
            assert!(Layout::parse(&broken).is_err(), "byte {place}");
            assert!(Layout::parse(&text[..place]).is_err(), "cut at {place}");
        }
    }

    #[test]
    fn a_newer_layout_is_named() {
        let body = "chronik layout 3\nanything\n";
        let text = format!("{body}crc {:08x}\n", crc32c::crc32c(body.as_bytes()));
        assert!(matches!(Layout::parse(text.as_bytes()), Err(LayoutError::Newer(3))));
    }
}
