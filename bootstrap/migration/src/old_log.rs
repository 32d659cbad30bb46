//! Reads a write-ahead log of format 1, and finds its live records.
//!
//! It only reads. It comes to the result of the old release's recovery, but it gives up where that one
//! would have found new corruption and fenced replicas. Fences that exist already are kept.

mod frames;
mod replica;

use std::collections::{btree_map, BTreeMap};
use std::io;

use bytes::Bytes;
use rt::{Dir, File, FileOptions, ShardId};
use wal::layout::{Layout, WAL_DIRECTORY};
use wal::{Identity, Owner};

use crate::error::Cause;
use frames::{FileHeader, Frames, BLOCK_BYTES};
pub(crate) use replica::{Entry, Mark, OldReplica};

/// The owner of a fence that says that unknown replicas may have been lost.
const LOG_ITSELF: Owner = Owner { group: wal::GroupId(0), replica: wal::ReplicaId(0) };
const REACHED: &str = "reached";

/// The format of a generation of logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Old,
    Later,
}

/// What the first intact header says; none if there is none.
pub(crate) async fn format_of(data: &Dir, layout: &Layout) -> io::Result<Option<Format>> {
    for shard in (0..layout.shards).map(ShardId) {
        let Some(dir) = directory(data, layout, shard).await? else { continue };
        let is_log = |name: &str| name.ends_with(".wal") || name == REACHED;
        for entry in dir.list().await?.iter().filter(|it| !it.is_dir && is_log(&it.name)) {
            // If it cannot be read, whoever opens the log says so.
            let Ok((_, block)) = first_block(&dir, &entry.name).await else { continue };
            if let Some(format) = frames::format_of(&block) {
                return Ok(Some(format));
            }
        }
    }
    Ok(None)
}

async fn directory(data: &Dir, layout: &Layout, shard: ShardId) -> io::Result<Option<Dir>> {
    let (generation, shard) = (layout.generation.to_string(), shard.0.to_string());
    crate::directories::existing(data, &[WAL_DIRECTORY, &generation, &shard]).await
}

async fn first_block(dir: &Dir, name: &str) -> io::Result<(File, Bytes)> {
    let file = dir.open_file(name, FileOptions::READ_DIRECT).await?;
    let block = file.read_at(0, BLOCK_BYTES as usize).await?;
    Ok((file, block))
}

/// The log of one shard.
pub(crate) struct OldLog {
    pub shard: ShardId,
    pub replicas: BTreeMap<Owner, OldReplica>,
    /// None if the shard has never opened a log.
    dir: Option<Dir>,
    /// By rising sequence.
    files: Vec<LogFile>,
}

struct LogFile {
    name: String,
    header: FileHeader,
    length: u64,
}

/// What is wrong with the log, and the sequence of the file in which it is.
type Faults = Vec<(u64, String)>;

impl OldLog {
    pub(crate) async fn read(data: &Dir, layout: &Layout, shard: ShardId) -> Result<OldLog, Cause> {
        let dir = directory(data, layout, shard).await?;
        let mut log = OldLog { shard, replicas: BTreeMap::new(), dir, files: Vec::new() };
        let Some(dir) = log.dir.clone() else { return Ok(log) };
        let mut faults = Faults::new();
        let reached = log.find_files(&dir, layout.identity(shard), &mut faults).await?;
        let last = log.replay(&dir, &mut faults).await?;
        if reached > last {
            faults.push((u64::MAX, format!("it ends at frame {last}, but had reached {reached}")));
        }
        // The start that opened such a file has handled the corruption before it.
        let handled = log.files.iter().rev().find(|file| file.header.is_after_corruption);
        let handled = handled.map_or(0, |file| file.header.sequence);
        let mut new = faults.into_iter().filter(|(file, _)| *file >= handled).map(|(_, what)| what);
        let is_unsettled = log.replicas.remove(&LOG_ITSELF).is_some_and(|it| it.fence.is_some());
        let unsettled = is_unsettled.then(|| "records are lost".to_owned());
        let gap = log
            .replicas
            .iter()
            .find(|(_, replica)| replica.fence.is_none() && !replica.is_intact());
        let gap = gap.map(|(owner, _)| format!("entries of {owner} are missing"));
        match new.next().or(unsettled).or(gap) {
            Some(what) => Err(Cause::log_corrupt(shard, what)),
            None => Ok(log),
        }
    }

    /// Reads the headers. Returns the frame that the log is known to have reached.
    async fn find_files(
        &mut self,
        dir: &Dir,
        identity: Identity,
        faults: &mut Faults,
    ) -> Result<u64, Cause> {
        let mut reached = 0;
        for entry in dir.list().await?.into_iter().filter(|entry| !entry.is_dir) {
            if entry.name == REACHED {
                reached = frames::reached(&first_block(dir, REACHED).await?.1).unwrap_or(0);
            }
            let Some(number) = entry.name.strip_suffix(".wal") else { continue };
            let (file, block) = first_block(dir, &entry.name).await?;
            match FileHeader::decode(&block) {
                Some(header) if header.identity == identity => {
                    self.files.push(LogFile { name: entry.name, header, length: entry.len });
                }
                None if frames::format_of(&block).is_none() => {
                    let what = format!("the header of {} cannot be read", entry.name);
                    faults.push((number.parse().unwrap_or(0), what));
                }
                _ => return Err(Cause::Mixed(file.path().to_owned())),
            }
        }
        self.files.sort_by_key(|file| file.header.sequence);
        for pair in self.files.windows(2) {
            let (before, after) = (pair[0].header.sequence, pair[1].header.sequence);
            if before == after {
                return Err(Cause::Mixed(dir.path().join(&pair[1].name)));
            }
            if before + 1 != after {
                faults.push((before + 1, format!("file {} is missing", before + 1)));
            }
        }
        Ok(reached)
    }

    /// Applies the records of all frames that count. Returns the number of the last frame.
    async fn replay(&mut self, dir: &Dir, faults: &mut Faults) -> Result<u64, Cause> {
        let Some(first) = self.files.first().map(|file| file.header) else { return Ok(0) };
        // `ends_in` is the file in which the next frame is looked for first.
        let (mut last, mut ends_in) = (first.base, first.sequence);
        let (mut oldest_needed, mut is_stopped) = (1, false);
        let lost = |last: u64| format!("frame {} cannot be read", last + 1);
        for (place, LogFile { name, header, .. }) in self.files.iter().enumerate() {
            if let Some(base) = header.base {
                faults
                    .extend((base > last.unwrap_or(0)).then(|| (ends_in, lost(last.unwrap_or(0)))));
                (last, ends_in) = (last.max(Some(base)), header.sequence);
            }
            if header.is_after_corruption {
                self.replicas.entry(LOG_ITSELF).or_default();
                self.replicas.values_mut().for_each(OldReplica::fence_for_earlier_corruption);
            }
            // A later start has declared the frames above its base void.
            let void_above = self.files[place + 1..].iter().find_map(|later| later.header.base);
            let file = dir.open_file(name, FileOptions::READ_DIRECT).await?;
            let mut frames = Frames::new(file, *header);
            while let Some(frame) = frames.next().await? {
                if void_above.is_some_and(|base| frame.number > base) || Some(frame.number) <= last
                {
                    continue;
                }
                let gap = last.filter(|last| last + 1 != frame.number);
                faults.extend(gap.map(|last| (ends_in, lost(last))));
                (last, ends_in) = (Some(frame.number), header.sequence);
                (oldest_needed, is_stopped) = (frame.oldest_file, frame.is_stop);
                for record in frame.records {
                    self.replicas.entry(record.owner).or_default().apply(place, record);
                }
            }
        }
        if oldest_needed < first.sequence {
            faults.push((first.sequence - 1, format!("file {} is missing", first.sequence - 1)));
        }
        let at_end =
            self.files.iter().filter(|file| !is_stopped && file.header.sequence >= ends_in);
        let cut = at_end.filter(|file| file.length < file.header.file_bytes);
        faults
            .extend(cut.map(|file| (file.header.sequence, format!("{} is cut short", file.name))));
        Ok(last.unwrap_or(0))
    }

    /// Reads the bodies of entries.
    pub(crate) fn bodies(&self) -> Bodies<'_> {
        Bodies { log: self, open: BTreeMap::new() }
    }
}

/// Keeps the files of one log open.
pub(crate) struct Bodies<'a> {
    log: &'a OldLog,
    open: BTreeMap<usize, File>,
}

impl Bodies<'_> {
    pub(crate) async fn read(&mut self, entry: &Entry) -> Result<Bytes, Cause> {
        let dir = self.log.dir.as_ref().expect("a log with entries has a folder");
        let name = &self.log.files[entry.file].name;
        let file = match self.open.entry(entry.file) {
            btree_map::Entry::Occupied(open) => open.into_mut(),
            // Through the page cache, because there may be millions of short bodies.
            btree_map::Entry::Vacant(place) => {
                place.insert(dir.open_file(name, FileOptions::READ).await?)
            }
        };
        let body = file.read_at(entry.position, entry.length).await?;
        if body.len() != entry.length || crc32c::crc32c(&body) != entry.crc {
            let what = format!("{name} has changed at position {}", entry.position);
            return Err(Cause::log_corrupt(self.log.shard, what));
        }
        Ok(body)
    }
}
