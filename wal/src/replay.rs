//! Replays a directory of log files: opens them, scans them, and builds the index. The intact parts of
//! corrupt frames are salvaged, so that as few replicas as possible are affected.
//!
//! It only reads; recovery ([`crate::recover`]) decides what to write. The layout change and the
//! offline reader use it too. A read error is returned and never counts as the end of the log.

use bytes::Bytes;
use rt::{Dir, DirEntry, File, FileOptions, Mutation, Shard};

use crate::builder::Builder;
use crate::error::WalError;
use crate::files::{self, NameKind};
use crate::format::{FileHeader, FrameHeader, HeaderError, Laxness, BLOCK_BYTES};
use crate::frame_scan::{LostFrames, Scan, ScannedFrame, Step, Stretch, Verdict};
use crate::index::LiveIndex;
use crate::progress::ReplayProgress;
use crate::reached::{self, Reached};
use crate::record::Corruption;
use crate::salvage::{Salvage, Salvaged};
use crate::types::{FileSequence, FrameNumber, Identity, Location, LOG_ITSELF};

/// The size of the reads when corrupt frames are salvaged.
const SALVAGE_BYTES: u64 = 16 << 20;
/// If the number of the first lost frame is unknown, this many frames before the last one are
/// searched.
const UNKNOWN_FRAMES_MAX: u64 = 64;

/// A log file in the directory.
#[derive(Clone)]
pub(crate) struct FoundFile {
    pub name: String,
    pub header: FileHeader,
    /// The actual size of the file. It differs from the header only if the file was truncated.
    pub length: u64,
    pub file: File,
}

/// A log file whose salt is unknown, so its frames cannot be verified.
pub(crate) struct Unreadable {
    pub name: String,
    /// The sequence number in its name.
    pub sequence: FileSequence,
    /// It seems to contain a first frame, so it was in use.
    pub used: bool,
    length: u64,
    file: File,
}

/// The files of the directory.
#[derive(Default)]
pub(crate) struct WalDirectory {
    /// In ascending order.
    pub files: Vec<FoundFile>,
    /// Log files whose header is corrupt and has no intact copy.
    pub unreadable: Vec<Unreadable>,
    pub spares: Vec<(String, u64)>,
    pub unfinished: Vec<String>,
    /// A frame that was durable, according to the file `reached`.
    pub reached: reached::DurableEnd,
}

impl WalDirectory {
    /// All sequence numbers in names and headers are lower.
    pub(crate) fn next_sequence(&self) -> FileSequence {
        let named = self.unreadable.iter().map(|file| file.sequence);
        let headers = self.files.iter().map(|file| file.header.sequence);
        named.chain(headers).max().unwrap_or_default().next()
    }
}

/// The result of a replay.
pub(crate) struct Replayed {
    pub index: LiveIndex<Bytes>,
    pub verdict: Verdict,
    pub records: u64,
    /// The last frame and the index of its file. It is the only frame that may not be durable.
    pub last_frame: Option<(usize, ScannedFrame)>,
}

impl Replayed {
    /// Why the log may have contained a replica that it does not know any more; until a start has
    /// handled that ([`crate::Wal::loss_is_settled`]).
    pub(crate) fn lost(&self) -> Option<Corruption> {
        let log = self.index.replica(LOG_ITSELF)?;
        log.fence.map(|(corruption, _)| corruption).or_else(|| log.corruption())
    }
}

pub(crate) async fn find(
    dir: &Dir,
    options: FileOptions,
    identity: Option<Identity>,
) -> Result<WalDirectory, WalError> {
    let mut found = WalDirectory::default();
    for entry in dir.list().await? {
        match files::kind_of(&entry.name) {
            _ if entry.is_dir => {}
            NameKind::Log => find_log(dir, options, identity, entry, &mut found).await?,
            NameKind::Spare => found.spares.push((entry.name, entry.len)),
            NameKind::Unfinished => found.unfinished.push(entry.name),
            NameKind::Reached => found.reached = reached::read(dir, options, identity).await?,
            NameKind::Other => {}
        }
    }
    restore_headers(&mut found);
    found.files.sort_by_key(|file| file.header.sequence);
    for pair in found.files.windows(2) {
        if pair[0].header.sequence == pair[1].header.sequence {
            let (first, second) = (pair[0].name.clone(), pair[1].name.clone());
            return Err(WalError::Duplicate { first, second });
        }
    }
    if !found.files.is_empty() || !found.unreadable.is_empty() {
        return Ok(found);
    }
    // A log with frames always has a file. Nothing is written, so the files can be put back.
    let directory = dir.path().to_owned();
    match found.reached {
        reached::DurableEnd::Says(Reached { frame, .. }) if frame > FrameNumber(0) => {
            Err(WalError::Lost { directory, reached: frame })
        }
        // The file is created atomically, so no interrupted first start leaves this.
        reached::DurableEnd::Corrupt => Err(WalError::Emptied { directory }),
        _ => Ok(found),
    }
}

async fn find_log(
    dir: &Dir,
    options: FileOptions,
    identity: Option<Identity>,
    entry: DirEntry,
    found: &mut WalDirectory,
) -> Result<(), WalError> {
    let DirEntry { name, len: length, .. } = entry;
    let file = dir.open_file(&name, options).await?;
    let block = file.read_at(0, BLOCK_BYTES as usize).await?;
    match FileHeader::decode(&block) {
        Ok(header) => {
            if let Some(expected) = identity.filter(|expected| *expected != header.identity) {
                return Err(WalError::Foreign { name, found: header.identity, expected });
            }
            found.files.push(FoundFile { name, header, length, file });
        }
        Err(HeaderError::Unreadable) => {
            let sequence = files::named_sequence(&name).unwrap_or_default();
            let first = file.read_at(BLOCK_BYTES, BLOCK_BYTES as usize).await?;
            let frame = FrameHeader::peek(&first);
            let used = frame.is_some_and(|f| (f.file, f.position) == (sequence, BLOCK_BYTES));
            found.unreadable.push(Unreadable { name, sequence, used, length, file });
        }
        Err(reason) => return Err(WalError::Header { name, reason }),
    }
    Ok(())
}

fn header_by_mark(reached: &reached::DurableEnd, unreadable: &Unreadable) -> Option<FileHeader> {
    let reached::DurableEnd::Says(Reached { identity, file: (sequence, salt, base), .. }) =
        *reached
    else {
        return None;
    };
    let file_bytes = unreadable.length;
    let header = FileHeader { identity, sequence, salt, file_bytes, base, before: None };
    (sequence == unreadable.sequence && sequence > FileSequence(0)).then_some(header)
}

/// The header of the next file contains a copy of a corrupt header; for the current file, `reached`
/// does.
fn restore_headers(found: &mut WalDirectory) {
    for unreadable in std::mem::take(&mut found.unreadable) {
        let next = unreadable.sequence.next();
        let next = found.files.iter().find(|file| file.header.sequence == next);
        let by_next = next.and_then(|next| next.header.of_file_before());
        match by_next.or_else(|| header_by_mark(&found.reached, &unreadable)) {
            Some(header) => {
                let Unreadable { name, length, file, .. } = unreadable;
                tracing::warn!("the header of log file {name} is damaged; a copy of it is used");
                found.files.push(FoundFile { name, header, length, file });
            }
            None => found.unreadable.push(unreadable),
        }
    }
}

/// The checks that a mutation of the simulator omits.
pub(crate) fn laxness(shard: &Shard) -> Laxness {
    Laxness {
        ignore_checksum: shard.is_mutated(Mutation::IgnoreChecksum),
        accept_stale: shard.is_mutated(Mutation::AcceptStaleBlock),
    }
}

/// What a scan passes to the caller.
pub(crate) enum Met {
    Frame(ScannedFrame),
    Lost(LostFrames, Salvaged),
}

/// Scans the files. `each` gets every frame of the log in order, and the intact parts of lost
/// frames.
pub(crate) async fn scan(
    shard: &Shard,
    files: &[FoundFile],
    mut each: impl FnMut(Met),
) -> Result<Verdict, WalError> {
    let headers = files.iter().map(|file| file.header).collect();
    let mut scan = Scan::new(headers, laxness(shard));
    let progress = ReplayProgress::of(shard);
    progress.found(files.iter().map(|file| file.length).sum());
    loop {
        match scan.step() {
            Step::Read { file, position, length } => {
                let bytes = files[file].file.read_at(position, length as usize).await?;
                progress.read(length);
                scan.supply(file, position, bytes);
                shard.yield_now().await;
            }
            Step::Frame(frame) => each(Met::Frame(frame)),
            Step::Lost(lost) => {
                let salvaged = salvage(shard, files, &lost).await?;
                each(Met::Lost(lost, salvaged));
            }
            Step::Finished(verdict) => return Ok(verdict),
        }
    }
}

/// Salvages the records of lost frames.
async fn salvage(
    shard: &Shard,
    files: &[FoundFile],
    lost: &LostFrames,
) -> Result<Salvaged, WalError> {
    let mut salvaged = Salvaged::default();
    let last = lost.last.0;
    let first = lost.first.map_or(last.saturating_sub(UNKNOWN_FRAMES_MAX), |first| first.0);
    for stretch in &lost.stretches {
        let file = &files[stretch.file];
        let mut at = stretch.from;
        while at < stretch.to {
            // A record that begins in one read and ends in the next one counts as corrupt.
            let length = (stretch.to - at).min(SALVAGE_BYTES);
            let bytes = file.file.read_at(at, length as usize).await?;
            let numbers = first..=last;
            let chunk = (at, &bytes);
            Salvage::new(&file.header, laxness(shard), chunk, numbers, &mut salvaged).run();
            at += length;
            shard.yield_now().await;
        }
    }
    Ok(salvaged)
}

pub(crate) async fn replay(shard: &Shard, found: &WalDirectory) -> Result<Replayed, WalError> {
    let replayed = replay_from(shard, found, None).await?;
    let first = found.files.first().map(|file| file.header.sequence);
    match first.filter(|first| replayed.verdict.oldest_file < *first) {
        // The last frame states that the log needs older files.
        Some(first) => {
            let missing = Corruption::MissingFile { file: first.previous() };
            replay_from(shard, found, Some(missing)).await
        }
        None => Ok(replayed),
    }
}

async fn replay_from(
    shard: &Shard,
    found: &WalDirectory,
    beginning: Option<Corruption>,
) -> Result<Replayed, WalError> {
    let mut builder = Builder::default();
    if let Some(missing) = beginning {
        builder.index.lose_beginning(missing);
    }
    let mut verdict = scan(shard, &found.files, |met| builder.meet(met)).await?;
    builder.settle();
    verdict.corruption.extend(beginning);
    let used = found.unreadable.iter().filter(|file| file.used);
    verdict
        .corruption
        .extend(used.map(|file| Corruption::UnreadableHeader { file: file.sequence }));
    if let Some(lost) = lost_end(found, &verdict) {
        let salvaged = salvage(shard, &found.files, &lost).await?;
        verdict.corruption.push(lost.corruption);
        verdict.corrupt_files.push(verdict.end.0);
        for record in &salvaged.records {
            let file = |file: &FoundFile| file.header.sequence == record.location.file;
            verdict.corrupt_files.extend(found.files.iter().position(file));
        }
        verdict.last = lost.last;
        builder.meet(Met::Lost(lost, salvaged));
        builder.settle();
    }
    let last_file = verdict.frames.iter().rposition(|frames| *frames > 0);
    let last_frame = last_file.zip(builder.last);
    let (index, records) = (builder.index, builder.records);
    Ok(Replayed { index, verdict, records, last_frame })
}

/// Frames may be missing at the end of the log: the file `reached` names a later one, or the file
/// for the next frame is missing. At least one frame number is skipped then, so that later replays
/// notice the loss too.
fn lost_end(found: &WalDirectory, verdict: &Verdict) -> Option<LostFrames> {
    let last = verdict.last;
    let reached = found.reached.frame().filter(|reached| *reached > last);
    let gone = match found.reached.frame() {
        Some(_) if verdict.stopped => None,
        Some(_) => lost_place(found, verdict.end),
        // Only `reached` can show that no start has followed a stop.
        None => lost_place(found, verdict.end).or_else(|| emptied_file(found, verdict)),
    };
    let by_end = reached.map(|reached| Corruption::LostEnd { last, reached });
    let corruption = gone.or(by_end)?;
    // New frames must follow all that a header knows of.
    let known = found.files.iter().filter_map(|file| file.header.base).fold(last, Ord::max);
    let stretch = |(file, of): (usize, &FoundFile)| Stretch {
        file,
        from: if file == verdict.end.0 { verdict.end.1 } else { BLOCK_BYTES },
        to: of.length / BLOCK_BYTES * BLOCK_BYTES,
    };
    let stretches = found.files.iter().enumerate().skip(verdict.end.0).map(stretch);
    let file = found.files.get(verdict.end.0).map(|file| file.header.sequence);
    let place = Location { file: file.unwrap_or_default(), position: verdict.end.1, length: 0 };
    Some(LostFrames {
        place,
        first: Some(last.next()),
        last: reached.unwrap_or(known.next()),
        stretches: stretches.filter(|part| part.from < part.to).collect(),
        corruption,
    })
}

/// A file after the last frame that may have been in use. Only `reached` could prove that it was
/// merely prepared, so this is for a log without a readable one.
fn emptied_file(found: &WalDirectory, verdict: &Verdict) -> Option<Corruption> {
    let last_used = verdict.frames.iter().rposition(|frames| *frames > 0);
    let last_sequence = last_used.map(|place| found.files[place].header.sequence);
    if let Some(file) = found.unreadable.iter().find(|file| Some(file.sequence) > last_sequence) {
        return Some(Corruption::UnreadableHeader { file: file.sequence });
    }
    // A file that a start has begun has a base, and takes that start's first frame.
    let mut later = found.files.iter().skip(last_used.map_or(0, |place| place + 1));
    let emptied = later.find(|file| last_used.is_none() || file.header.base.is_some())?;
    Some(Corruption::TruncatedFile { file: emptied.header.sequence })
}

/// Why the next frame may have been in a place that cannot be read: the file is truncated or
/// missing, or its header is corrupt.
fn lost_place(found: &WalDirectory, end: (usize, u64)) -> Option<Corruption> {
    let last = found.files.get(end.0).map(|file| file.header.sequence).unwrap_or_default();
    for (place, file) in found.files.iter().enumerate().skip(end.0) {
        let next = if place == end.0 { end.1 } else { BLOCK_BYTES } + BLOCK_BYTES;
        if file.length < next && next <= file.header.file_bytes {
            return Some(Corruption::TruncatedFile { file: file.header.sequence });
        }
    }
    // A file that has lost its first frame cannot show whether it had one.
    let used =
        |file: &&Unreadable| (file.used || file.length < 2 * BLOCK_BYTES) && file.sequence > last;
    if let Some(file) = found.unreadable.iter().find(used) {
        return Some(Corruption::UnreadableHeader { file: file.sequence });
    }
    // Files are prepared one after the other, each durably.
    let there = found.files.iter().map(|file| file.header.sequence);
    let there: Vec<_> = there.chain(found.unreadable.iter().map(|file| file.sequence)).collect();
    let newest = there.iter().max().copied().unwrap_or_default();
    let mut behind = (last.0 + 1..newest.0).map(FileSequence);
    behind.find(|file| !there.contains(file)).map(|file| Corruption::MissingFile { file })
}
