//! What an operator's repair does to the segments of a partition: the broker is stopped.
//!
//! [`LogInspection::take`] reads every batch, and changes nothing except that it completes an
//! interrupted segment swap. [`LogInspection::repair`] makes corrupt
//! segments intact, with placeholders for lost records ([`placeholder`]), and closes the one that was
//! being written where that is asked for; the caller then writes the checkpoint that it gives. On one
//! shard, with nobody else in the directory.

mod kept;
pub(crate) mod kept_index;
mod placeholder;
mod rewrite;
mod scan;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use net::batch::HEADER_BYTES;
use rt::{Dir, DirEntry, Shard};
use wal::{Index, Location, Owner, Term};

use crate::checkpoint::LogCheckpoint;
use crate::context::LogContext;
use crate::epochs::{EpochList, EpochStart};
use crate::flush::segment_flush::ProducerChanges;
use crate::flush::staged_batches::read_blocks;
use crate::partition::{OpenError, PartitionLog, Strays};
use crate::segment::batch::BatchHead;
use crate::segment::map::SegmentMap;
use crate::state::LogState;
use crate::state_file;
use crate::store::files::{file_name, parse_name, FileKind};
use crate::store::reader::SegmentReader;
use crate::types::{
    EntryReader, LastBatch, Local, LogOptions, Offset, PartitionIdentity, Position, SegmentConfig,
    StagedAt,
};
use rewrite::{FoundSegment, Workshop};
use scan::{begins_with, follow, scan, Expected};

pub use placeholder::{is_placeholder, may_hide_markers, placeholder, RESERVED_OFFSETS};

/// The segments of one partition, up to what its checkpoint says.
pub struct LogInspection {
    context: Rc<LogContext>,
    identity: PartitionIdentity,
    checkpoint: LogCheckpoint,
    epochs: EpochList,
    /// Closed segments that are corrupt, oldest first.
    corrupt: Vec<FoundSegment>,
    /// The segment that was being written, if any of it is sealed.
    active: Option<FoundSegment>,
    /// Why the partition cannot be opened from its checkpoint, if it is not for the segment that was
    /// being written.
    refusal: Option<String>,
    /// The chunks of the producer states; None if they and the epochs are lost.
    producers: Option<Vec<Bytes>>,
    /// Compaction may have replaced the segments below this offset.
    compacted_end: Offset,
}

/// A batch that stands in a segment behind all that the checkpoint speaks of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnsealedBatch {
    pub head: BatchHead,
    pub at: StagedAt,
}

impl LogContext {
    /// For a repair: nothing is read back from the write-ahead log.
    pub fn stopped(shard: &Shard, topics: Vec<Dir>) -> Rc<LogContext> {
        let options = LogOptions { open_files_max: 16, ..LogOptions::default() };
        LogContext::new(shard.clone(), topics, Rc::new(NoLog), options)
    }
}

struct NoLog;

impl EntryReader for NoLog {
    fn read_edges(
        &self,
        _: Owner,
        _: Index,
        _: Location,
    ) -> Local<'static, Result<(u32, Bytes), String>> {
        Box::pin(async { Err("the log is not open".to_owned()) })
    }

    fn read(&self, _: Owner, _: Index, _: Location) -> Local<'static, Result<Bytes, String>> {
        Box::pin(async { Err("the log is not open".to_owned()) })
    }
}

impl LogInspection {
    /// If compaction has replaced segments that were not closed at the time of `checkpoint`, a later
    /// checkpoint is lost, and this one does not describe the files. Then the result is that of
    /// [`LogInspection::without_checkpoint`], with the generation and the log start of this one. The
    /// checkpoint of a group's creation is empty.
    pub async fn if_outdated(
        context: &Rc<LogContext>,
        identity: &PartitionIdentity,
        checkpoint: &Bytes,
        index: Index,
    ) -> Result<Option<LogInspection>, OpenError> {
        let checkpoint = match checkpoint.is_empty() {
            true => without_segments(identity, index, Offset(0)),
            false => LogCheckpoint::decode(checkpoint, Some(identity))?,
        };
        let identity = &PartitionIdentity { generation: checkpoint.generation, ..*identity };
        crate::compaction::recover(context, identity, &checkpoint).await?;
        let end = checkpoint.active.as_ref().map_or(checkpoint.next_offset, |it| it.base_offset);
        for entry in context.files.list(identity).await? {
            let Some((base, FileKind::Map)) = parse_name(&entry.name) else { continue };
            let facts = read_map(context, identity, base).await?.ok().and_then(|map| map.closed);
            if facts.is_some_and(|facts| facts.last_index == Index(0) && facts.next_offset > end) {
                let start = checkpoint.log_start;
                let refusal = "the checkpoint that describes the compacted segments is lost";
                return Ok(Some(
                    LogInspection::guess(context, identity, index, start, refusal).await?,
                ));
            }
        }
        Ok(None)
    }

    /// Reads all segments that `checkpoint` relies on.
    pub async fn take(
        context: &Rc<LogContext>,
        identity: &PartitionIdentity,
        checkpoint: &Bytes,
    ) -> Result<LogInspection, OpenError> {
        let bytes = checkpoint;
        let checkpoint = LogCheckpoint::decode(bytes, Some(identity))?;
        let identity = &PartitionIdentity { generation: checkpoint.generation, ..*identity };
        let (epochs, producers) = match state_file::restore(context, identity, &checkpoint).await {
            Ok((epochs, producers)) => (epochs, Ok(producers)),
            Err(fault @ OpenError::StateFile { .. }) => {
                (checkpoint.epochs.clone(), Err(fault.to_string()))
            }
            Err(error) => return Err(error),
        };
        let mut inspection = LogInspection::new(context, identity, checkpoint, epochs, producers);
        inspection.look().await?;
        if !inspection.needs_checkpoint() {
            // Judged as a start would.
            let config = SegmentConfig::default();
            let opened = PartitionLog::open(context, *identity, config, bytes, &[]).await;
            inspection.refusal = opened.err().map(|refusal| refusal.to_string());
        }
        Ok(inspection)
    }

    /// Of a partition whose checkpoint is lost: what its segments tell is taken for one, which passes
    /// all entries up to `index` at least.
    pub async fn without_checkpoint(
        context: &Rc<LogContext>,
        identity: &PartitionIdentity,
        index: Index,
    ) -> io::Result<LogInspection> {
        LogInspection::guess(context, identity, index, Offset(0), "the checkpoint is lost").await
    }

    /// Of a partition that has never been flushed. Its first entry follows this one.
    pub fn of_new_log(
        context: &Rc<LogContext>,
        identity: &PartitionIdentity,
        index: Index,
        flushed_term: Term,
    ) -> LogInspection {
        let checkpoint =
            LogCheckpoint { flushed_term, ..without_segments(identity, index, Offset(0)) };
        LogInspection::new(context, identity, checkpoint, EpochList::new(), Ok(Vec::new()))
    }

    async fn guess(
        context: &Rc<LogContext>,
        identity: &PartitionIdentity,
        index: Index,
        log_start: Offset,
        refusal: &str,
    ) -> io::Result<LogInspection> {
        let (checkpoint, epochs) = (without_segments(identity, index, log_start), EpochList::new());
        let producers = Err(refusal.to_owned());
        let mut inspection = LogInspection::new(context, identity, checkpoint, epochs, producers);
        inspection.guess_checkpoint().await?;
        inspection.look().await?;
        inspection.checkpoint.flushed_term = term_of(inspection.epochs.last_epoch());
        Ok(inspection)
    }

    /// Before anything is read. An error in `producers` says why the state that a checkpoint has beside the
    /// segments is lost.
    fn new(
        context: &Rc<LogContext>,
        identity: &PartitionIdentity,
        checkpoint: LogCheckpoint,
        epochs: EpochList,
        producers: Result<Vec<Bytes>, String>,
    ) -> LogInspection {
        LogInspection {
            context: Rc::clone(context),
            identity: *identity,
            checkpoint,
            epochs,
            corrupt: Vec::new(),
            active: None,
            compacted_end: Offset(0),
            refusal: producers.as_ref().err().cloned(),
            producers: producers.ok(),
        }
    }

    /// Where the segments begin and end, and an index above those of all their entries.
    async fn guess_checkpoint(&mut self) -> io::Result<()> {
        let listed = self.context.files.list(&self.identity).await?;
        let (mut last, mut index) = (None, self.checkpoint.flushed_index);
        for entry in &listed {
            let Some((base, FileKind::Segment)) = parse_name(&entry.name) else { continue };
            if let Ok(map) = read_map(&self.context, &self.identity, base).await? {
                index = index.max(map.closed.map_or(map.first_index, |facts| facts.last_index));
            } else if last.is_some() && self.end_of(base, entry.len).await?.is_none() {
                // Space for staged batches. The log has the records before it that no segment has.
                continue;
            }
            if last.is_none() {
                self.checkpoint.log_start = self.checkpoint.log_start.max(base);
            }
            last = Some((base, entry.len));
        }
        let Some((base, bytes)) = last else { return Ok(()) };
        self.checkpoint.next_offset = self.end_of(base, bytes).await?.unwrap_or(base);
        // Of the last segment nobody knows how many entries it had.
        self.checkpoint.flushed_index = Index(index.0 + bytes / HEADER_BYTES as u64);
        Ok(())
    }

    /// The offset after the last intact batch in a segment file of this length.
    async fn end_of(&self, base: Offset, bytes: u64) -> io::Result<Option<Offset>> {
        let (offsets, end) = (base..Offset(i64::MAX), Position(bytes));
        let (context, identity, epochs) = (&*self.context, &self.identity, &self.epochs);
        let file = context.files.reader(identity, base).await?;
        let found = scan(&file, &Expected { context, identity, offsets, end, epochs }).await?;
        Ok(found.last().map(|found| found.offsets.end))
    }

    /// What is wrong, in words.
    pub fn faults(&self) -> Vec<String> {
        let segments = self.corrupt.iter().chain(&self.active);
        let faults = segments.filter_map(|segment| {
            let fault = segment.fault.as_ref()?;
            Some(format!("segment {}: {fault}", segment.offsets.start))
        });
        faults.chain(self.refusal.clone()).collect()
    }

    /// Offsets whose records cannot be read, at or above the log start.
    pub fn lost(&self) -> Vec<Range<Offset>> {
        let start = self.checkpoint.log_start;
        let lost = self.corrupt.iter().chain(&self.active).flat_map(FoundSegment::lost);
        let lost = lost.map(|lost| lost.start.max(start)..lost.end);
        lost.filter(|lost| lost.start < lost.end).collect()
    }

    /// The partition cannot be opened from its checkpoint.
    pub fn needs_checkpoint(&self) -> bool {
        let active = self.active.as_ref();
        self.refusal.is_some() || active.is_some_and(|active| active.fault.is_some())
    }

    /// The first offset that may be read, and the one behind the last record in segments.
    pub fn offsets(&self) -> Range<Offset> {
        self.checkpoint.log_start..self.checkpoint.next_offset
    }

    /// With the generation that the checkpoint names.
    pub fn identity(&self) -> PartitionIdentity {
        self.identity
    }

    /// The last entry that is in segments, and its term.
    pub fn flushed(&self) -> (Index, Term) {
        (self.checkpoint.flushed_index, self.checkpoint.flushed_term)
    }

    /// Whether [`LogInspection::repair`] replaces files.
    pub fn replaces_files(&self, close: bool) -> bool {
        let active = self.active.iter().filter(|_| close);
        self.corrupt.iter().chain(active).any(|segment| !segment.is_intact())
    }

    /// Links the corrupt segments to the kept WAL files with their batches. Call it for all corrupt
    /// partitions before any is repaired, because a repair removes links that another may need.
    pub async fn link_kept(&self) -> io::Result<()> {
        let segments = self.corrupt.iter().chain(&self.active);
        for segment in segments.filter(|segment| !segment.salvaged.is_empty()) {
            kept::link(&self.context, (&self.identity, segment.offsets.start), &segment.salvaged)
                .await?;
        }
        Ok(())
    }

    /// The chunks of the checkpoint's producer states; None if they are lost.
    pub fn producers(&self) -> Option<&[Bytes]> {
        self.producers.as_deref()
    }

    /// Makes the corrupt segments intact; `aside` is where files that are replaced get a second name.
    /// With `close` the segment that was being written is closed, and [`LogInspection::checkpoint`] must follow:
    /// without it the partition cannot be opened any more.
    pub async fn repair(&self, aside: Option<&Dir>, close: bool) -> io::Result<()> {
        let (context, identity, epochs) = (&*self.context, &self.identity, &self.epochs);
        let workshop = Workshop { context, identity, epochs, aside };
        self.link_kept().await?;
        for segment in self.corrupt.iter().chain(self.active.iter().filter(|_| close)) {
            segment.mend(&workshop).await?;
        }
        Ok(())
    }

    /// The checkpoint of the repaired and closed segments. `producers` replace the stored ones, in the form of
    /// `CheckpointSink::producers`.
    ///
    /// # Panics
    /// If the stored producers are lost, and no others are given.
    pub async fn checkpoint(
        &self,
        producers: Option<&dyn Fn(Index, usize) -> ProducerChanges>,
    ) -> io::Result<Bytes> {
        assert!(producers.is_some() || self.producers.is_some(), "a checkpoint has producers");
        // A placeholder is not the entry that was there: none is read back from segments.
        let entries_start = self.checkpoint.flushed_index;
        let mut checkpoint =
            LogCheckpoint { active: None, entries_start, ..self.checkpoint.clone() };
        if let Some(producers) = producers {
            let now_ms = self.context.shard.wall_ms();
            let mut state = LogState::restore(&checkpoint, self.epochs.clone(), now_ms);
            state.state_file = None;
            let (flushed, strays) = (state.flushed, Strays::These(Vec::new()));
            let config = SegmentConfig::default();
            let log = PartitionLog::with(&self.context, self.identity, config, state, strays);
            let kept = state_file::keep(&log.inner, producers, flushed).await?;
            (checkpoint.state_file, checkpoint.epochs, checkpoint.producers) =
                (kept.file, kept.epochs, kept.producers);
        }
        Ok(checkpoint.encode(&self.identity).into())
    }

    /// Reads all segments again, which must be intact and closed. `each` is given the first bytes of every
    /// batch, which are enough for a marker.
    pub async fn for_each_batch(&self, mut each: impl FnMut(&[u8])) -> io::Result<()> {
        let files = &self.context.files;
        for (offsets, _) in
            self.closed(&files.list(&self.identity).await?, self.checkpoint.next_offset)
        {
            // The file may have been replaced.
            files.forget_segment(&self.identity, offsets.start);
            let file = files.reader(&self.identity, offsets.start).await?;
            follow(&self.context, &file, (0, offsets.start), 0, |_, _, bytes| each(bytes)).await?;
        }
        Ok(())
    }

    async fn look(&mut self) -> io::Result<()> {
        let compacted =
            crate::compaction::recover(&self.context, &self.identity, &self.checkpoint).await?;
        self.compacted_end = compacted.entries_start.1;
        let listed = self.context.files.list(&self.identity).await?;
        let flushed = self.checkpoint.next_offset;
        let active = self.checkpoint.active.as_ref().filter(|active| active.sealed.0 > 0);
        let end = active.map_or(flushed, |active| active.base_offset);
        if active.is_some() {
            self.active = Some(self.look_at_active(&listed).await?);
        }
        let mut last_index = match &self.active {
            Some(active) => active.first_index().previous(),
            None => self.checkpoint.flushed_index,
        };
        // From the newest to the oldest, as each tells where the one before it ends.
        let mut segments = self.closed(&listed, end);
        let known = self.epochs.entries().iter().map(|entry| (entry.epoch, entry.start));
        let mut starts: BTreeMap<i32, Offset> = known.collect();
        let mut learn = |found: &FoundSegment| {
            for EpochStart { epoch, start } in found.stretches.iter().flat_map(|s| &s.epochs) {
                starts.entry(*epoch).and_modify(|at| *at = (*at).min(*start)).or_insert(*start);
            }
        };
        self.active.iter().for_each(&mut learn);
        while let Some((offsets, file_bytes)) = segments.pop() {
            for found in self.look_at_closed(offsets, file_bytes).await? {
                learn(&found);
                let found = FoundSegment { last_index, ..found };
                last_index = found.first_index().previous();
                if found.fault.is_some() {
                    self.corrupt.push(found);
                }
            }
        }
        self.corrupt.reverse();
        if self.producers.is_none() {
            let starts = starts.into_iter().map(|(epoch, start)| EpochStart { epoch, start });
            self.epochs = EpochList::from_history(starts).unwrap_or_default();
        }
        Ok(())
    }

    /// The segments below `end` that are still read, with the lengths of their files; none for one
    /// that is missing.
    fn closed(&self, listed: &[DirEntry], end: Offset) -> Vec<(Range<Offset>, Option<u64>)> {
        let log_start = self.checkpoint.log_start;
        let mut named: BTreeMap<Offset, Option<u64>> = BTreeMap::new();
        for entry in listed {
            match parse_name(&entry.name).filter(|(base, _)| *base < end) {
                Some((base, FileKind::Segment)) => named.insert(base, Some(entry.len)),
                // The last file of a segment to go is the other one.
                Some((base, FileKind::Map)) => Some(*named.entry(base).or_default()),
                _ => None,
            };
        }
        let named: Vec<(Offset, Option<u64>)> = named.into_iter().collect();
        let next = |place: usize| named.get(place + 1).map_or(end, |(next, _)| *next);
        let found = named.iter().enumerate();
        let found = found.map(|(place, (base, len))| (*base..next(place), *len));
        let mut found: Vec<_> = found.filter(|(offsets, _)| offsets.end > log_start).collect();
        let first = found.first().map_or(end, |(offsets, _)| offsets.start);
        if first > log_start {
            found.insert(0, (log_start..first, None));
        }
        found
    }

    /// A closed segment; two if one behind it is missing, which comes first.
    async fn look_at_closed(
        &self,
        offsets: Range<Offset>,
        file_bytes: Option<u64>,
    ) -> io::Result<Vec<FoundSegment>> {
        let missing = |offsets: Range<Offset>| FoundSegment {
            offsets,
            stretches: Vec::new(),
            salvaged: Vec::new(),
            file_bytes: None,
            batches: None,
            map: None,
            last_index: Index(0),
            fault: Some("the file is missing".to_owned()),
        };
        let map = read_map(&self.context, &self.identity, offsets.start).await?;
        let facts = map.as_ref().ok().and_then(|map| map.closed);
        let within = |next: &Offset| *next > offsets.start && *next <= offsets.end;
        let next = facts.map(|facts| facts.next_offset).filter(within).unwrap_or(offsets.end);
        let known = Ends::new(map.as_ref().ok(), facts.map(|facts| facts.last));
        let batches = facts.map(|facts| facts.batches);
        let mut found = FoundSegment { file_bytes, batches, ..missing(offsets.start..next) };
        found.map = map.clone().ok();
        if let Some(length) = file_bytes {
            found.fault = self.read_batches(&mut found, Position(length), known).await?;
            let of_map = || match (&map, facts) {
                (Err(fault), _) => Some(format!("map: {fault}")),
                (_, None) => Some("map: not that of a closed segment".to_owned()),
                (_, Some(facts)) if facts.length != length => {
                    Some(format!("{length} bytes where {} were written", facts.length))
                }
                _ => None,
            };
            found.fault = found.fault.or_else(of_map);
        }
        if file_bytes.is_none() {
            self.salvage(&mut found).await?;
        }
        let mut behind = (next < offsets.end).then(|| missing(next..offsets.end));
        if let Some(behind) = &mut behind {
            self.salvage(behind).await?;
        }
        Ok(behind.into_iter().chain([found]).collect())
    }

    async fn look_at_active(&self, listed: &[DirEntry]) -> io::Result<FoundSegment> {
        let active = self.checkpoint.active.as_ref().expect("it was asked for");
        let name = file_name(active.base_offset, FileKind::Segment);
        let file_bytes = listed.iter().find(|entry| entry.name == name).map(|entry| entry.len);
        let map = read_map(&self.context, &self.identity, active.base_offset).await?;
        let map = map.and_then(|map| match map.first_index == active.first_index {
            true => Ok(map),
            false => Err("is another segment's".to_owned()),
        });
        let mut found = FoundSegment {
            offsets: active.base_offset..self.checkpoint.next_offset,
            stretches: Vec::new(),
            salvaged: Vec::new(),
            file_bytes,
            batches: Some(active.batches),
            map: None,
            last_index: self.checkpoint.flushed_index,
            fault: Some("the file is missing".to_owned()),
        };
        if let Some(length) = file_bytes {
            let known = Ends::new(map.as_ref().ok(), active.last);
            found.fault = self.read_batches(&mut found, active.sealed, known).await?;
            if found.fault.is_none() && length < active.written.0 {
                found.fault = Some(format!("{length} bytes where {} were sealed", active.written));
            }
        } else {
            self.salvage(&mut found).await?;
        }
        if let (None, Err(fault)) = (&found.fault, &map) {
            found.fault = Some(format!("map: {fault}"));
        }
        found.map = map.ok().map(|mut map| {
            // What no checkpoint covers means nothing.
            map.bare.retain(|entry| entry.index < self.checkpoint.flushed_index);
            map.closed = None;
            map
        });
        Ok(found)
    }

    /// Reads what there is; returns what is wrong. `known`: what the segment should begin and end with.
    async fn read_batches(
        &self,
        found: &mut FoundSegment,
        end: Position,
        known: Ends,
    ) -> io::Result<Option<String>> {
        let (context, identity, epochs) = (&*self.context, &self.identity, &self.epochs);
        let offsets = found.offsets.clone();
        let expected = Expected { context, identity, offsets: offsets.clone(), end, epochs };
        let file = context.files.reader(identity, offsets.start).await?;
        found.stretches = scan(&file, &expected).await?;
        let names_us = found.stretches.iter().any(|stretch| stretch.has_placeholders);
        let end = found.stretches.last().filter(|stretch| stretch.offsets.end == offsets.end);
        let is_foreign = match (end, known.last_crc) {
            (Some(end), Some(crc)) => end.last.crc != crc,
            // Its end is missing, or nobody knows it.
            _ => !known.may_begin(context, &file).await?,
        };
        if is_foreign && !names_us {
            found.stretches.clear();
            return Ok(Some("another segment stands in its place".to_owned()));
        }
        let count = |found: &FoundSegment| -> i64 {
            found.lost().iter().map(|lost| lost.end.0 - lost.start.0).sum()
        };
        let records = count(found);
        self.salvage(found).await?;
        let outlook = match records - count(found) {
            0 => String::new(),
            intact => format!(", but {intact} of them are intact in kept WAL files"),
        };
        Ok((records > 0).then(|| format!("{records} records cannot be read{outlook}")))
    }

    async fn salvage(&self, found: &mut FoundSegment) -> io::Result<()> {
        let (context, identity, epochs) = (&*self.context, &self.identity, &self.epochs);
        let (offsets, end) = (found.offsets.clone(), Position(u64::MAX));
        let expected = Expected { context, identity, offsets, end, epochs };
        // The state of compaction may be lost too, so the segment needs evidence of its own. A copy
        // has no last index and no holes, and is never the active segment.
        let base = found.offsets.start;
        let facts = found.map.as_ref().and_then(|map| map.closed);
        let has_evidence = facts.is_some_and(|facts| facts.last_index > Index(0))
            || self.checkpoint.active.as_ref().is_some_and(|active| active.base_offset == base)
            || context.files.holes(identity, base).await?.is_some();
        let is_original = has_evidence && base >= self.compacted_end;
        found.salvaged = kept::salvage(&expected, &mut found.stretches, is_original).await?;
        Ok(())
    }
}

/// A checkpoint that passes the entries up to `index`, and names no segment.
fn without_segments(
    identity: &PartitionIdentity,
    index: Index,
    log_start: Offset,
) -> LogCheckpoint {
    LogCheckpoint {
        generation: identity.generation,
        entries_start: index,
        flushed_index: index,
        flushed_term: Term(0),
        next_offset: Offset(0),
        log_start,
        remote_start: None,
        active: None,
        state_file: None,
        epochs: EpochList::new(),
        producers: Bytes::new(),
    }
}

/// What is known of a segment's first and last batch besides the segment: batches of other partitions
/// have other checksums.
#[derive(Debug, Clone, Copy)]
struct Ends {
    first_crc: Option<u32>,
    last_crc: Option<u32>,
}

impl Ends {
    fn new(map: Option<&SegmentMap>, last: Option<LastBatch>) -> Ends {
        Ends { first_crc: map.map(|map| map.first_crc), last_crc: last.map(|last| last.crc) }
    }

    /// Whether the file may be the segment, as far as its first batch tells.
    async fn may_begin(&self, context: &LogContext, file: &SegmentReader) -> io::Result<bool> {
        match self.first_crc {
            Some(crc) => Ok(begins_with(context, file, crc).await?.unwrap_or(true)),
            None => Ok(true),
        }
    }
}

/// The `.map` of a segment, or why there is none.
async fn read_map(
    context: &LogContext,
    identity: &PartitionIdentity,
    base: Offset,
) -> io::Result<Result<SegmentMap, String>> {
    let dir = context.files.dir(identity).await;
    let read = match dir {
        Ok(dir) => dir.read(&file_name(base, FileKind::Map)).await,
        Err(error) => Err(error),
    };
    let bytes = match read {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok(Err("missing".to_owned()));
        }
        read => read?,
    };
    Ok(match SegmentMap::decode(&bytes, Some(identity)) {
        Ok(map) if map.base_offset == base => Ok(map),
        Ok(map) => Err(format!("belongs to segment {}", map.base_offset)),
        Err(error) => Err(error.to_string()),
    })
}

/// The term under which batches of this epoch were written.
pub fn term_of(epoch: Option<i32>) -> Term {
    Term(epoch.map_or(0, |epoch| u64::from(epoch.unsigned_abs())))
}

/// The batches of a partition that stand in segments behind its checkpoint, as far as they follow one
/// another: a checkpoint that is lost had passed them, or a round had written them before a crash.
pub async fn unsealed_batches(
    context: &LogContext,
    identity: &PartitionIdentity,
    checkpoint: Option<&Bytes>,
) -> Result<Vec<UnsealedBatch>, OpenError> {
    let checkpoint =
        checkpoint.map(|bytes| LogCheckpoint::decode(bytes, Some(identity))).transpose()?;
    let generation = checkpoint.as_ref().map_or(identity.generation, |known| known.generation);
    let identity = &PartitionIdentity { generation, ..*identity };
    let active = checkpoint.as_ref().and_then(|checkpoint| checkpoint.active.as_ref());
    let mut next = checkpoint.as_ref().map_or(Offset(0), |checkpoint| checkpoint.next_offset);
    let mut place = active.map(|active| (active.base_offset, active.sealed.0));
    let epochs = checkpoint.as_ref().map(|checkpoint| &checkpoint.epochs);
    let mut epoch = epochs.and_then(EpochList::last_epoch).unwrap_or(0);
    let listed = context.files.list(identity).await?;
    let is_there = |base: Offset| {
        let name = file_name(base, FileKind::Segment);
        listed.iter().any(|entry| entry.name == name)
    };
    let mut found: Vec<UnsealedBatch> = Vec::new();
    loop {
        let (segment, position) = place.take().unwrap_or((next, 0));
        if !is_there(segment) {
            return Ok(found);
        }
        let file = context.files.reader(identity, segment).await?;
        let map = read_map(context, identity, segment).await?;
        if !Ends::new(map.as_ref().ok(), None).may_begin(context, &file).await? {
            return Ok(found);
        }
        let each = |position, head: &BatchHead, _: &[u8]| {
            let at = StagedAt { segment, position: Position(position) };
            found.push(UnsealedBatch { head: *head, at });
        };
        let end = follow(context, &file, (position, next), epoch, each).await?;
        if end == next && segment == next {
            return Ok(found);
        }
        next = end;
        epoch = found.last().map_or(epoch, |last| last.head.epoch);
    }
}

/// The bytes of such a batch.
pub async fn read_unsealed(
    context: &LogContext,
    identity: &PartitionIdentity,
    batch: &UnsealedBatch,
) -> Result<Bytes, String> {
    let file = context.files.reader(identity, batch.at.segment).await;
    let file = file.map_err(|error| error.to_string())?;
    let bytes = file.read(batch.at.position.0, batch.head.length as usize).await;
    let bytes = bytes.map_err(|error| error.to_string())?;
    batch.head.verify_crc(&bytes).map_err(|fault| fault.to_string())?;
    Ok(bytes)
}

/// A staged batch, from its segment and the edges that stand beside its pointer.
pub async fn read_staged(
    context: &LogContext,
    identity: &PartitionIdentity,
    place: (StagedAt, u32),
    crc: u32,
    edges: &Bytes,
) -> Result<Bytes, String> {
    read_blocks(context, identity, place, crc, edges).await.map_err(|error| error.to_string())
}
