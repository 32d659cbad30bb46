//! Reads a partition's directory offline, for `chronik-server inspect`: every batch, all checks, and
//! the other files of each segment. Changes nothing.

use std::io;
use std::rc::Rc;

use net::batch::HEADER_BYTES;
use rt::Dir;
use wal::Index;

use super::codec::FormatError;
use super::state_file::StateChunks;
use super::types::{Offset, PartitionIdentity, Position};
use crate::read::segment_identity::{find_last, ForeignSegment};
use crate::segment::batch::{BatchFault, BatchHead};
use crate::segment::index::{IndexBlock, INDEX_BLOCK_BYTES};
use crate::segment::map::SegmentMap;
use crate::store::files::{file_name, parse_name, parse_state_name, FileKind};
use crate::store::holes::{parse_holes_name, Holes};
use crate::store::reader::SegmentReader;
use crate::store::spans::{KeptStats, Usage};

const READ_BYTES: usize = 1 << 20;

/// One batch of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchReport {
    /// Where it begins.
    pub position: Position,
    /// Its header.
    pub head: BatchHead,
    /// Its Raft index, when the `.map` can be read.
    pub index: Option<Index>,
    /// Its checksum holds.
    pub intact: bool,
}

/// One segment and the files beside it.
#[derive(Debug, Clone)]
pub struct SegmentReport {
    /// Its name.
    pub base_offset: Offset,
    /// Length of the `.log` file.
    pub file_bytes: u64,
    /// The end of what counts of an active segment, if the caller knows it. Behind it anything may stand.
    pub sealed: Option<Position>,
    /// Batches that form a chain from the start, and where that chain ends.
    pub batches: u64,
    /// End of the chain.
    pub end: Position,
    /// Offset after the chain.
    pub next_offset: Offset,
    /// Batches of the chain whose checksum does not hold.
    pub corrupt: u64,
    /// Why the chain ends, unless it ends with the file or with what is sealed.
    pub stop: Option<BatchFault>,
    /// The `.map`, or why it cannot be read or is of another partition.
    pub map: Result<SegmentMap, String>,
    /// The `.map` of a closed segment speaks of another one.
    pub foreign: Option<ForeignSegment>,
    /// Valid blocks and entries of the `.index`; the first block that is not valid.
    pub index_blocks: u32,
    /// Entries in those blocks.
    pub index_entries: u64,
    /// What is wrong with the first bad block.
    pub index_fault: Option<String>,
}

impl SegmentReport {
    /// The chain ends where the `.map` of a closed segment says, or where an active one is sealed, and
    /// nothing of it is corrupt or another segment's.
    pub fn is_intact(&self) -> bool {
        let closed = self.map.as_ref().ok().and_then(|map| map.closed);
        let ends_right = match (closed, self.sealed) {
            (Some(facts), _) => (facts.length, facts.next_offset) == (self.end.0, self.next_offset),
            (None, Some(sealed)) => sealed == self.end,
            (None, None) => false,
        };
        ends_right && self.corrupt == 0 && self.stop.is_none() && self.foreign.is_none()
    }
}

/// One state file.
#[derive(Debug, Clone)]
pub struct StateReport {
    /// Its name.
    pub name: String,
    /// Its length.
    pub file_bytes: u64,
    /// What the chunks hold that follow one another from the start.
    pub chunks: StateChunks,
    /// Where they end.
    pub end: u64,
    /// Why, unless they end with the file. Behind what a checkpoint counts on that is normal.
    pub stop: Option<FormatError>,
}

/// Writes a segment with the bytes of its holes. Those of a lost kept file are zeros.
pub async fn export_segment(dir: &Dir, name: &str, out: &mut impl io::Write) -> io::Result<()> {
    let Some((base, FileKind::Segment)) = parse_name(name) else {
        return Err(io::Error::other("expected a name such as 00000000000000000000.log"));
    };
    let (reader, mut outcome) = (SegmentReader::open(dir, base).await?, Ok(()));
    for position in (0..reader.size().await?).step_by(READ_BYTES) {
        let bytes = match reader.read_whole(position, READ_BYTES).await {
            Ok(bytes) => bytes,
            Err(error) => {
                outcome = Err(error);
                reader.read(position, READ_BYTES).await?
            }
        };
        out.write_all(&bytes)?;
    }
    out.flush().and(outcome)
}

/// The state files in a partition's directory, by name.
pub async fn inspect_state_files(
    dir: &Dir,
    identity: Option<&PartitionIdentity>,
) -> io::Result<Vec<StateReport>> {
    let mut reports = Vec::new();
    for entry in dir.list().await? {
        if parse_state_name(&entry.name).is_none() {
            continue;
        }
        let mut rest = dir.read(&entry.name).await?;
        let (file_bytes, mut chunks, mut stop) = (rest.len() as u64, StateChunks::default(), None);
        while !rest.is_empty() && stop.is_none() {
            stop = chunks.take(&mut rest, identity).err();
        }
        let end = file_bytes - rest.len() as u64;
        reports.push(StateReport { name: entry.name, file_bytes, chunks, end, stop });
    }
    Ok(reports)
}

/// Adds up what segments have in kept WAL files.
#[derive(Default)]
pub struct KeptTotals {
    usage: Rc<Usage>,
    holes: Vec<Rc<Holes>>,
}

impl KeptTotals {
    pub async fn add(&mut self, dir: &Dir, base_offset: Offset) -> io::Result<()> {
        self.holes.extend(Holes::load(dir, base_offset, &self.usage).await?);
        Ok(())
    }

    /// Adds all segments in a directory and in those below it.
    pub async fn add_all(&mut self, dir: &Dir) -> io::Result<()> {
        for entry in dir.list().await?.into_iter().filter(|entry| entry.is_dir) {
            match parse_holes_name(&entry.name) {
                Some(base_offset) => self.add(dir, base_offset).await?,
                None => Box::pin(self.add_all(&dir.open_subdir(&entry.name).await?)).await?,
            }
        }
        Ok(())
    }

    pub fn stats(&self) -> KeptStats {
        self.usage.stats()
    }
}

/// The segments in a partition's directory, oldest first.
pub async fn inspect_list(dir: &Dir) -> io::Result<Vec<Offset>> {
    let entries = dir.list().await?;
    let names = entries.iter().filter_map(|entry| parse_name(&entry.name));
    Ok(names.filter(|(_, kind)| *kind == FileKind::Segment).map(|(base, _)| base).collect())
}

/// Goes through one segment; `each` sees every batch of the chain. Its `.map` must be this
/// partition's, if that is known. `sealed`: where an active segment ends, according to its checkpoint.
pub async fn inspect_segment(
    dir: &Dir,
    identity: Option<&PartitionIdentity>,
    base_offset: Offset,
    sealed: Option<Position>,
    mut each: impl FnMut(&BatchReport),
) -> io::Result<SegmentReport> {
    let file = SegmentReader::open(dir, base_offset).await?;
    let file_bytes = file.size().await?;
    let map = read_map(dir, identity, base_offset).await?;
    let foreign = match map.as_ref().ok().and_then(|map| map.closed) {
        Some(facts) => {
            let end = Position(facts.length.min(file_bytes));
            find_last(&file, facts.last, end).await?.err()
        }
        None => None,
    };
    let (index_blocks, index_entries, index_fault) = read_index(dir, base_offset).await?;
    let mut report = SegmentReport {
        base_offset,
        file_bytes,
        sealed,
        batches: 0,
        end: Position(0),
        next_offset: base_offset,
        corrupt: 0,
        stop: None,
        map,
        foreign,
        index_blocks,
        index_entries,
        index_fault,
    };
    let mut chunk = bytes::Bytes::new();
    let bytes = sealed.map_or(file_bytes, |sealed| sealed.0);
    while report.end.0 < bytes {
        if chunk.len() < HEADER_BYTES {
            chunk = file.read(report.end.0, READ_BYTES).await?;
        }
        let head = match next_head(&chunk, report.next_offset) {
            Ok(head) if report.end.0 + u64::from(head.length) <= bytes => head,
            Ok(_) => {
                report.stop = Some(BatchFault::Short);
                break;
            }
            Err(fault) => {
                report.stop = Some(fault);
                break;
            }
        };
        let length = head.length as usize;
        if chunk.len() < length {
            chunk = file.read(report.end.0, length.max(READ_BYTES)).await?;
        }
        let batch = chunk.split_to(length.min(chunk.len()));
        let map = report.map.as_ref().ok();
        let seen = BatchReport {
            position: report.end,
            head,
            index: map.map(|map| map.index_of(report.batches, head.base_offset)),
            intact: head.verify_crc(&batch).is_ok(),
        };
        each(&seen);
        report.corrupt += u64::from(!seen.intact);
        report.batches += 1;
        report.end = Position(report.end.0 + length as u64);
        report.next_offset = head.next_offset();
    }
    Ok(report)
}

fn next_head(chunk: &[u8], expected: Offset) -> Result<BatchHead, BatchFault> {
    let head = BatchHead::parse(chunk)?;
    let (found, expected) = (head.base_offset.0, expected.0);
    if found == expected {
        Ok(head)
    } else {
        Err(BatchFault::BaseOffset { found, expected })
    }
}

async fn read_map(
    dir: &Dir,
    identity: Option<&PartitionIdentity>,
    base: Offset,
) -> io::Result<Result<SegmentMap, String>> {
    match dir.read(&file_name(base, FileKind::Map)).await {
        Ok(bytes) => Ok(SegmentMap::decode(&bytes, identity).map_err(|error| error.to_string())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Err("missing".to_owned())),
        Err(error) => Err(error),
    }
}

async fn read_index(dir: &Dir, base: Offset) -> io::Result<(u32, u64, Option<String>)> {
    let bytes = match dir.read(&file_name(base, FileKind::Index)).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok((0, 0, None)),
        read => read?,
    };
    let (mut blocks, mut entries) = (0, 0);
    for (number, bytes) in bytes.chunks(INDEX_BLOCK_BYTES).enumerate() {
        match IndexBlock::verify(bytes, base, number as u32) {
            Ok(block) => entries += block.entry_count() as u64,
            Err(error) => return Ok((blocks, entries, Some(format!("block {number}: {error}")))),
        }
        blocks += 1;
    }
    Ok((blocks, entries, None))
}
