//! Fills the holes of segments from their kept WAL files, the oldest files first.
//!
//! A span's link is deleted only after its blocks are durable in the segment. Until then readers
//! use the link, so a torn write harms nobody. Only verified batches are copied, so a corrupt span
//! keeps its link until a repair. Belongs to one shard, which runs one step at a time.

use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use rt::disk::{Disk, Work};
use rt::{File, Mutation};
use wal::read_errors::is_corruption;

use crate::checkpoint::BLOCK;
use crate::context::LogContext;
use crate::partition::{PartitionInner, PartitionLog};
use crate::read::blocks::VerifiedBytes;
use crate::read::ReadError;
use crate::store::holes::Holes;
use crate::store::spans::Span;
use crate::syncs::is_full;
use crate::types::{Offset, PartitionIdentity};

/// A repair copies in chunks of this size.
const CHUNK_BYTES: u64 = 512 << 10;
/// Several files in a step share its syncs, but none is freed before it ends.
const FILES_PER_STEP: usize = 4;
/// Filling with at most this debt stops when the shard keeps WAL files again.
const YIELDING_DEBT_MAX: f64 = 0.5;
/// Below that debt, longer writes are split while producers write. Their copies would take fresh
/// memory, whose page faults stop the shard for milliseconds in a virtual machine.
const YIELDING_WRITE_BYTES: usize = 128 << 10;
/// A step that is not urgent starts no further segment after this time.
const STEP_MAX: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

impl LogContext {
    /// Fills the holes that these logs have in their oldest kept files. Returns whether it has
    /// filled any. With a debt up to 0.5, it ends when keeping resumes.
    pub async fn fill_holes(&self, logs: &[PartitionLog], debt: f64) -> bool {
        let mut due = Vec::new();
        for log in logs.iter().map(|it| &it.inner).filter(|it| it.compacting.available() > 0) {
            for holes in self.files.all_holes(&log.identity) {
                let first = holes.first().filter(|it| it.positions.end <= log.written(holes.base));
                let first = first.filter(|_| holes.retry_at.get() <= self.shard.now());
                due.extend(first.map(|it| (it.file_id, log, holes)));
            }
        }
        let Some(oldest) = due.iter().map(|it| it.0).min() else { return false };
        // A slow step must be short, because the caller checks the free space between steps.
        let is_short =
            debt > YIELDING_DEBT_MAX || (debt < YIELDING_DEBT_MAX && self.files.has_commits());
        let newest =
            self.files.usage.id_after(oldest, if is_short { 0 } else { FILES_PER_STEP - 1 });
        let mut has_filled = false;
        let deadline = self.shard.now() + STEP_MAX;
        for (_, log, holes) in due.into_iter().filter(|it| it.0 <= newest) {
            let gives_way = self.keeping.get().is_some() || self.shard.now() > deadline;
            if self.closing.get() || (debt <= YIELDING_DEBT_MAX && gives_way) {
                break;
            }
            match log.fill(&holes, newest, debt).await {
                Ok(is_done) => has_filled |= is_done,
                Err(_) if log.written(holes.base) == 0 => {}
                // Compaction has replaced the segment, so the read has met another file.
                Err(_) if !self.files.are_current(&log.identity, &holes) => {}
                Err(error) => {
                    tracing::warn!("records stay in kept WAL files for now: {error}");
                    if is_full(&error) {
                        // Only finishing the oldest file frees space, so no other may go first.
                        self.shard.sleep(RETRY_PAUSE).await;
                        return false;
                    }
                    holes.retry_at.set(self.shard.now() + RETRY_PAUSE);
                }
            }
        }
        has_filled
    }

    /// False if the disk has failed a write, which stops the broker.
    fn survives(&self, written: io::Result<()>) -> io::Result<bool> {
        match written {
            Err(error) if is_corruption(&self.shard, &error) => {
                self.fail(error);
                Ok(false)
            }
            written => written.map(|()| true),
        }
    }

    /// Writes whole blocks, except for a first or last one that a released span has made durable.
    async fn write_blocks(
        &self,
        holes: &Holes,
        file: &File,
        position: u64,
        bytes: &[u8],
        work: Work,
    ) -> io::Result<()> {
        let (own, block) = (self.files.reader_of(file.clone()).for_work(work), BLOCK as usize);
        // Equal bytes alone could be those of a write whose sync has failed.
        let is_durable = async |at: usize| {
            let start = position + at as u64;
            !holes.covers(start..start + BLOCK)
                && own.read(start, block).await.is_ok_and(|it| it == bytes[at..at + block])
        };
        let mut new = 0..bytes.len();
        if is_durable(0).await {
            new.start = block;
        }
        if is_durable(new.end - block).await {
            new.end -= block;
        }
        if !new.is_empty() {
            let mut buf = self.shard.buffer(new.len());
            buf.extend_from_slice(&bytes[new.clone()]);
            Disk::of(&self.shard, file).write(work, file, buf, position + new.start as u64).await?;
        }
        Ok(())
    }

    /// For a repair: durably copies all blocks of a segment's holes that can be read.
    pub(crate) async fn salvage_holes(
        &self,
        identity: &PartitionIdentity,
        base: Offset,
    ) -> io::Result<()> {
        let Some(holes) = self.files.holes(identity, base).await? else { return Ok(()) };
        let file = self.files.segment(identity, base).await?;
        let reader = self.files.reader(identity, base).await?;
        let mut left = Vec::from_iter(runs(&holes.spans(0, |_| true)).flat_map(chunks));
        while let Some(Range { start, end }) = left.pop() {
            match reader.read(start, (end - start) as usize).await {
                Ok(bytes) if bytes.is_empty() => {}
                Ok(bytes) => {
                    let mut bytes = bytes.to_vec();
                    bytes.resize(bytes.len().next_multiple_of(BLOCK as usize), 0);
                    self.write_blocks(&holes, &file, start, &bytes, Work::maintenance(1.0)).await?;
                }
                Err(error) if !is_corruption(&self.shard, &error) => return Err(error),
                Err(_) if end - start == BLOCK => {}
                Err(_) => {
                    left.extend((start..end).step_by(BLOCK as usize).map(|at| at..at + BLOCK))
                }
            }
        }
        file.sync().await
    }
}

impl PartitionInner {
    /// The end of what rounds have finished writing to a segment; 0 if the log no longer has it.
    fn written(&self, base: Offset) -> u64 {
        let mut state = self.state.borrow_mut();
        match &state.active {
            _ if self.removed.get() => 0,
            Some(active) if active.base_offset == base => active.written.0,
            _ => state.closed_segment(base).map_or(0, |it| it.length),
        }
    }

    /// False if the segment is being moved or has been replaced, keeping resumes, or the broker must stop.
    async fn fill(&self, holes: &Rc<Holes>, newest_id: u64, debt: f64) -> io::Result<bool> {
        let PartitionInner { context, identity, .. } = self;
        let LogContext { files, shard, .. } = &**context;
        let Some(no_move) = self.compacting.try_acquire(1) else { return Ok(false) };
        let is_current = || files.are_current(identity, holes) && !self.removed.get();
        let file = {
            // Compaction must not give the name to another file meanwhile.
            let _turn = self.files_turn.acquire(1).await;
            if !is_current() {
                return Ok(false);
            }
            files.segment(identity, holes.base).await?
        };
        let written = self.written(holes.base);
        let spans = holes.spans(0, |it| it.file_id <= newest_id && it.positions.end <= written);
        let since = self.syncs.now();
        let (disk, work) = (Disk::of(shard, &file), Work::maintenance(debt));
        let unreadable =
            |error: ReadError| io::Error::other(format!("{}: {error}", file.path().display()));
        for run in runs(&spans) {
            assert!(
                run.end <= written.next_multiple_of(BLOCK),
                "only a round writes beyond its end"
            );
            let mut source =
                VerifiedBytes::from(self, holes.base, run.start, debt).await.map_err(unreadable)?;
            let mut start = run.start;
            while start < run.end {
                let mut length = disk.step_bytes(work).min((run.end - start) as usize);
                if debt < YIELDING_DEBT_MAX && files.has_commits() {
                    length = length.min(YIELDING_WRITE_BYTES);
                }
                let bytes = source.take(length).await.map_err(unreadable)?;
                let gives_way = debt <= YIELDING_DEBT_MAX && context.keeping.get().is_some();
                if !is_current() || context.closing.get() || gives_way {
                    return Ok(false);
                }
                if !context
                    .survives(context.write_blocks(holes, &file, start, &bytes, work).await)?
                {
                    return Ok(false);
                }
                start += length as u64;
            }
        }
        if !shard.is_mutated(Mutation::ReleaseBeforeSync) {
            let _turn = disk.turn(work, 0).await;
            match self.syncs.sync(&file, since).await {
                Err(error) if !is_full(&error) => {
                    context.fail(error);
                    return Ok(false);
                }
                synced => synced?,
            }
        }
        let turn = self.files_turn.acquire(1).await;
        if !is_current() || !context.survives(files.release(identity, holes, &spans).await)? {
            return Ok(false);
        }
        drop((turn, no_move));
        Ok(true)
    }
}

/// The blocks that these spans touch.
fn runs(spans: &[Span]) -> impl Iterator<Item = Range<u64>> + '_ {
    spans.chunk_by(|left, right| left.positions.end == right.positions.start).map(|run| {
        run[0].positions.start / BLOCK * BLOCK
            ..run[run.len() - 1].positions.end.next_multiple_of(BLOCK)
    })
}

fn chunks(Range { start, end }: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    (start..end).step_by(CHUNK_BYTES as usize).map(move |at| at..end.min(at + CHUNK_BYTES))
}
