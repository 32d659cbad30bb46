//! Makes a segment intact again, as a closed one: what can be read of it, and placeholders for the rest.
//!
//! The new file is complete and durable before it takes the name of the old one, which has a second
//! name in another directory by then. So a crash at any moment leaves a segment with every batch that
//! could be read, and the repair can begin anew. The `.map` follows the segment: one that still speaks
//! of the old file is found by the next repair.

use std::io;
use std::ops::Range;

use rt::{Dir, File, FileOptions};
use wal::Index;

use super::kept::{self, Salvaged};
use super::placeholder::{placeholder, PLACEHOLDER_OFFSETS_MAX};
use super::scan::Stretch;
use super::term_of;
use crate::context::LogContext;
use crate::epochs::EpochList;
use crate::segment::map::{ClosedFacts, SegmentMap};
use crate::store::files::{existing, file_name, FileKind};
use crate::store::holes::holes_name;
use crate::store::reader::SegmentReader;
use crate::types::{LastBatch, Offset, PartitionIdentity, Position};

/// How much is written at once.
const WRITE_BYTES: usize = 1 << 20;
const WRITABLE: FileOptions = FileOptions { read: true, write: true, direct: false, dsync: false };

/// What was found of a segment, and how it is to be.
pub(super) struct FoundSegment {
    pub offsets: Range<Offset>,
    /// What can be read; of a segment that is missing or another's, nothing.
    pub stretches: Vec<Stretch>,
    /// The batches of `stretches` that only kept WAL files have.
    pub salvaged: Vec<Salvaged>,
    /// Bytes of the file; none if it is missing.
    pub file_bytes: Option<u64>,
    /// How many batches it had, if that is known.
    pub batches: Option<u32>,
    /// Its own `.map`, if that can be read.
    pub map: Option<SegmentMap>,
    /// Of its last entry: the `.map` of the next segment begins behind it.
    pub last_index: Index,
    /// What is wrong with it; nothing if it is only to be closed.
    pub fault: Option<String>,
}

/// What a repair of one partition works with.
pub(super) struct Workshop<'a> {
    pub context: &'a LogContext,
    pub identity: &'a PartitionIdentity,
    pub epochs: &'a EpochList,
    /// Where files that are replaced get a second name.
    pub aside: Option<&'a Dir>,
}

impl FoundSegment {
    /// The offsets whose records cannot be read.
    pub(crate) fn lost(&self) -> Vec<Range<Offset>> {
        let mut lost = Vec::new();
        let mut next = self.offsets.start;
        let end = self.offsets.end..self.offsets.end;
        for found in self.stretches.iter().map(|stretch| &stretch.offsets).chain([&end]) {
            if found.start > next {
                lost.push(next..found.start);
            }
            next = found.end;
        }
        lost
    }

    /// The index of the first entry, if nothing else tells it.
    pub(crate) fn first_index(&self) -> Index {
        let kept: u32 = self.stretches.iter().map(|stretch| stretch.batches).sum();
        let batches = self.batches.unwrap_or(kept + self.lost().len() as u32);
        let counted = Index(self.last_index.0.saturating_sub(u64::from(batches)) + 1);
        self.map.as_ref().map_or(counted, |map| map.first_index)
    }

    /// Every batch is there, from the first byte on.
    pub(crate) fn is_intact(&self) -> bool {
        matches!(&self.stretches[..], [all] if all.offsets == self.offsets && all.bytes.start == 0)
    }

    /// Writes the segment anew, or only closes it, and then its `.map`.
    pub(crate) async fn mend(&self, workshop: &Workshop<'_>) -> io::Result<()> {
        let Workshop { context, identity, aside, .. } = workshop;
        let (dir, base) = (context.files.make_dir(identity).await?, self.offsets.start);
        let kinds = [FileKind::Segment, FileKind::Map];
        let mut contents = Contents::default();
        if self.file_bytes.is_some() {
            context.salvage_holes(identity, base).await?;
        }
        if !self.salvaged.is_empty() {
            let name = file_name(base, FileKind::Segment);
            let file = match self.file_bytes {
                Some(_) => dir.open_file(&name, WRITABLE).await?,
                None => dir.create_file(&name, WRITABLE).await?,
            };
            kept::restore(context, (identity, base), &file, &self.salvaged).await?;
            dir.sync().await?;
        }
        if let Some(aside) = aside.filter(|_| !self.is_intact()) {
            existing(dir.rename_into(&holes_name(base), aside, &holes_name(base)).await)?;
            aside.sync().await?;
        }
        context.files.remove_holes(identity, base).await?;
        if self.is_intact() {
            let stretch = &self.stretches[0];
            contents.add(stretch, 0);
            let file = dir.open_file(&file_name(base, FileKind::Segment), WRITABLE).await?;
            // Copying the holes may have padded the last block.
            file.set_len(contents.length).await?;
            file.sync().await?;
        } else {
            let unfinished = format!("{}.tmp", file_name(base, FileKind::Segment));
            contents = self.write_anew(workshop, &dir, &unfinished).await?;
            let aside = aside.expect("files that are replaced have a place to go to");
            for name in kinds.map(|kind| file_name(base, kind)) {
                match dir.link_into(&name, aside, &name).await {
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    linked => linked?,
                }
            }
            aside.sync().await?;
            dir.rename(&unfinished, &file_name(base, FileKind::Segment)).await?;
        }
        // A cache, and of the old file.
        match dir.unlink(&file_name(base, FileKind::Index)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => dir.sync().await?,
        }
        let map = self.closed_map(workshop, &contents);
        dir.replace(&file_name(base, FileKind::Map), &map.encode(identity)).await
    }

    fn closed_map(&self, workshop: &Workshop<'_>, contents: &Contents) -> SegmentMap {
        let term_at = |offset: Offset| term_of(workshop.epochs.epoch_at(offset));
        let facts = ClosedFacts {
            length: contents.length,
            next_offset: self.offsets.end,
            last_index: self.last_index,
            last_term: term_at(Offset(self.offsets.end.0 - 1)),
            batches: contents.batches,
            max_timestamp: contents.max_timestamp.map_or(-1, |(time, _)| time),
            max_timestamp_offset: contents.max_timestamp.map_or(self.offsets.start, |(_, at)| at),
            closed_ms: workshop.context.shard.wall_ms(),
            last: contents.last.expect("a segment has a batch"),
        };
        let first_crc = contents.first_crc.expect("a segment has a batch");
        match &self.map {
            Some(map) => {
                let closed_ms = map.closed.map_or(facts.closed_ms, |facts| facts.closed_ms);
                let closed = Some(ClosedFacts { closed_ms, ..facts });
                SegmentMap { first_crc, closed, ..map.clone() }
            }
            None => SegmentMap {
                base_offset: self.offsets.start,
                first_index: self.first_index(),
                first_term: term_at(self.offsets.start),
                first_crc,
                closed: Some(facts),
                bare: Vec::new(),
            },
        }
    }

    /// Writes a file with all that is left, and placeholders; durable when this returns.
    async fn write_anew(
        &self,
        workshop: &Workshop<'_>,
        dir: &Dir,
        name: &str,
    ) -> io::Result<Contents> {
        match dir.unlink(name).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let old = match self.stretches.is_empty() {
            true => None,
            false => Some(SegmentReader::open(dir, self.offsets.start).await?),
        };
        let file = dir.create_file(name, WRITABLE).await?;
        let mut writer = Writer { context: workshop.context, file, position: 0, held: Vec::new() };
        let (mut contents, mut epoch) = (Contents::default(), 0);
        let (lost, kept) = (self.lost(), &self.stretches);
        let mut counts = self.placeholders(&lost).into_iter();
        let mut lost = lost.into_iter().peekable();
        let (mut next, mut stretches) = (self.offsets.start, kept.iter());
        while next < self.offsets.end {
            if let Some(gap) = lost.next_if(|gap| gap.start == next) {
                for part in split(&gap, counts.next().unwrap_or(1)) {
                    epoch = workshop.epochs.epoch_at(part.start).unwrap_or(epoch);
                    let batch = placeholder(workshop.identity, &part, epoch);
                    contents.add_placeholder(&batch);
                    writer.write(&batch).await?;
                }
                next = gap.end;
            } else if let (Some(stretch), Some(old)) = (stretches.next(), &old) {
                contents.add(stretch, writer.end());
                writer.copy(old, stretch.bytes.clone()).await?;
                (next, epoch) = (stretch.offsets.end, stretch.last_epoch().unwrap_or(epoch));
            }
        }
        writer.flush().await?;
        writer.file.sync().await?;
        Ok(contents)
    }

    /// How many placeholders each gap gets: as many as there were batches, where that is known, so that
    /// the Raft indexes of the others stay what they were.
    fn placeholders(&self, lost: &[Range<Offset>]) -> Vec<u64> {
        let kept: u32 = self.stretches.iter().map(|stretch| stretch.batches).sum();
        let missing = u64::from(self.batches.unwrap_or(0).saturating_sub(kept));
        let mut left = missing.saturating_sub(lost.len() as u64);
        let count = |gap: &Range<Offset>| {
            let remaining = (gap.end.0 - gap.start.0) as u64;
            let more = left.min(remaining - 1);
            left -= more;
            1 + more
        };
        lost.iter().map(count).collect()
    }
}

/// Parts of one gap, `count` of them if that is enough: the last takes most of the offsets.
fn split(gap: &Range<Offset>, count: u64) -> Vec<Range<Offset>> {
    let mut parts = Vec::new();
    let mut next = gap.start.0;
    while next < gap.end.0 {
        let is_last = parts.len() as u64 + 1 >= count;
        let most = if is_last { PLACEHOLDER_OFFSETS_MAX } else { 1 };
        let end = gap.end.0.min(next + most);
        parts.push(Offset(next)..Offset(end));
        next = end;
    }
    parts
}

/// What a segment holds, for its `.map`.
#[derive(Debug, Default)]
struct Contents {
    length: u64,
    batches: u32,
    max_timestamp: Option<(i64, Offset)>,
    first_crc: Option<u32>,
    last: Option<LastBatch>,
}

impl Contents {
    fn add(&mut self, stretch: &Stretch, at: u64) {
        let position = Position(at + stretch.last.position.0 - stretch.bytes.start);
        self.first_crc.get_or_insert(stretch.first_crc);
        self.last = Some(LastBatch { position, crc: stretch.last.crc });
        self.batches += stretch.batches;
        self.length = at + stretch.bytes.end - stretch.bytes.start;
        let later = stretch.max_timestamp;
        if self.max_timestamp.is_none_or(|(time, _)| later.0 > time) {
            self.max_timestamp = Some(later);
        }
    }

    fn add_placeholder(&mut self, batch: &[u8]) {
        let crc = crate::segment::batch::BatchHead::parse(batch).expect("it is a batch").crc;
        self.first_crc.get_or_insert(crc);
        self.last = Some(LastBatch { position: Position(self.length), crc });
        self.batches += 1;
        self.length += batch.len() as u64;
    }
}

/// Writes a file from its beginning, in large chunks.
struct Writer<'a> {
    context: &'a LogContext,
    file: File,
    position: u64,
    held: Vec<u8>,
}

impl Writer<'_> {
    fn end(&self) -> u64 {
        self.position + self.held.len() as u64
    }

    async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.held.extend_from_slice(bytes);
        match self.held.len() >= WRITE_BYTES {
            true => self.flush().await,
            false => Ok(()),
        }
    }

    async fn flush(&mut self) -> io::Result<()> {
        if self.held.is_empty() {
            return Ok(());
        }
        let mut buf = self.context.shard.buffer(self.held.len());
        buf.extend_from_slice(&self.held);
        self.file.write_at(buf, self.position).await?;
        self.position += self.held.len() as u64;
        self.held.clear();
        Ok(())
    }

    async fn copy(&mut self, from: &SegmentReader, bytes: Range<u64>) -> io::Result<()> {
        let mut at = bytes.start;
        while at < bytes.end {
            let length = (bytes.end - at).min(WRITE_BYTES as u64) as usize;
            let chunk = from.read(at, length).await?;
            if chunk.len() != length {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "a segment was cut"));
            }
            self.context.count(|stats| stats.read_disk_bytes += length as u64);
            self.write(&chunk).await?;
            at += length as u64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_is_split_into_as_many_parts_as_there_were_batches() {
        let offsets = |parts: Vec<Range<Offset>>| -> Vec<(i64, i64)> {
            parts.into_iter().map(|part| (part.start.0, part.end.0)).collect()
        };
        let gap = Offset(10)..Offset(20);
        assert_eq!(offsets(split(&gap, 1)), [(10, 20)]);
        assert_eq!(offsets(split(&gap, 3)), [(10, 11), (11, 12), (12, 20)]);
        assert_eq!(offsets(split(&(Offset(1)..Offset(3)), 2)), [(1, 2), (2, 3)]);
        let long = Offset(0)..Offset(PLACEHOLDER_OFFSETS_MAX + 5);
        assert_eq!(split(&long, 1).len(), 2);
    }
}
