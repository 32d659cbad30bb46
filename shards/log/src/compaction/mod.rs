//! Log compaction: keeps the last record of each key, by Kafka's rules (KIP-58, KIP-354, KIP-534).
//!
//! A *compaction pass* reads the dirty part of the log into a map of keys (`key_map`) until that is full. Then
//! it copies the closed segments up to there without the records that `filter` removes (`writer`),
//! and replaces them (`segment_swap`). Small neighbours become one segment, and an earlier copy in which
//! nothing changes stays as it is. A compaction pass may end after any segment swap.
//!
//! Each replica compacts its own log. A copy does not hold Raft entries any more, so the start of
//! the entries moves past it, and a replica that lacks such entries gets a snapshot (`successor`).
//! The caller runs one pass at a time for each replica.

mod filter;
mod key_map;
mod segment_swap;
mod space;
mod steps;
mod throttle;
mod writer;

use std::io;
use std::sync::Arc;

use net::batch::Batch;
use net::rewrite::is_gap_batch;
use rt::disk::Work;
use wal::Index;

use crate::partition::{PartitionInner, PartitionLog};
use crate::read::{BatchStart, ReadError, SegmentWalk};
use crate::segment::map::ClosedFacts;
use crate::state::SegmentPart;
use crate::store::debt::Ledger;
use crate::store::reclaim;
use crate::types::Offset;
use filter::{Filter, Horizons};
use key_map::KeyMap;

pub use filter::{AbortedTransaction, Transactions};
pub use segment_swap::Compacted;
pub(crate) use segment_swap::{recover, swap_segments, READERS_MAX};
pub(crate) use space::Space;
pub(crate) use throttle::Throttle;
pub(crate) use writer::SegmentWriter;

/// A topic's settings of compaction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionConfig {
    /// `min.cleanable.dirty.ratio`.
    pub dirty_ratio: f64,
    /// `min.compaction.lag.ms`.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_lag_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
}

/// How far a compaction pass may go, and what it may use.
#[derive(Debug, Clone, Copy)]
pub struct CompactionLimits {
    /// The last stable offset. Only segments that end at or below it are compacted.
    pub stable: Offset,
    /// Other replicas still need the entries after this one.
    pub replicated: Index,
    /// All other replicas have compacted their logs below this offset.
    pub clean_elsewhere: Offset,
    /// What the slowest clock of the other replicas shows; `i64::MIN` if there is none.
    pub elsewhere_ms: i64,
    /// The memory for keys. Each takes 27 bytes.
    pub key_map_bytes: u64,
    /// The limit of reads and writes together.
    pub bytes_per_s: u64,
    /// A copy is given up if the disk has fewer free bytes.
    pub free_bytes_min: u64,
}

/// A closed segment that may be compacted.
type Source = (SegmentPart, ClosedFacts);

/// What a compaction pass has to do.
enum Due {
    /// It compacts the dirty part, and does the following too.
    Keys,
    /// It sets and applies delete horizons in the clean part. If it went further, it would leave new
    /// horizons for yet another pass, whatever the dirty ratio is.
    Horizons,
}

impl PartitionLog {
    /// How far this log is compacted.
    pub fn compacted(&self) -> Compacted {
        self.inner.state.borrow().compacted
    }

    /// The bytes of the dirty segments that make a compaction pass due, and those that would if the last stable
    /// offset or a move to another disk did not block them. It reads nothing, so it is an estimate.
    pub fn compaction_backlog(&self, config: &CompactionConfig, stable: Offset) -> [u64; 2] {
        let (state, now_ms) = (self.inner.state.borrow(), self.inner.context.shard.wall_ms());
        let is_moving = self.inner.compacting.available() == 0;
        let (mut clean, mut ready, mut blocked) = (0, 0, 0);
        for segment in state.closed.iter().filter(|it| it.next_offset > state.log_start) {
            let newest_ms = segment.facts.map(|it| it.times(segment.base_offset).latest_ms());
            let is_old = newest_ms.is_some_and(|ms| now_ms.saturating_sub(ms) >= config.min_lag_ms);
            *match segment.next_offset {
                end if end <= state.compacted.clean => &mut clean,
                _ if config.min_lag_ms > 0 && !is_old => break,
                end if end <= stable && !is_moving => &mut ready,
                _ => &mut blocked,
            } += segment.length;
        }
        let is_due = |dirty: u64| dirty as f64 > config.dirty_ratio * (clean + dirty) as f64;
        let due = |dirty| if is_due(dirty) { dirty } else { 0 };
        [due(ready), due(ready + blocked).saturating_sub(due(ready))]
    }

    /// Whether a compaction pass would be due if no other replica held it back. `stable` is the last stable offset.
    pub async fn wants_compaction(
        &self,
        config: &CompactionConfig,
        stable: Offset,
    ) -> Result<bool, ReadError> {
        let Some(_not_moving) = self.inner.compacting.try_acquire(1) else { return Ok(false) };
        self.inner.request_roll();
        let sources = self.sources(config, stable, Index(u64::MAX)).await?;
        Ok(self.inner.due(config, &sources, Offset(i64::MAX)).await?.is_some())
    }

    /// Runs a compaction pass if one is due, and returns whether it was. `transactions` is asked at its
    /// beginning. After an error the log is intact, unless the flusher reports the error too.
    pub async fn compact(
        &self,
        config: &CompactionConfig,
        limits: &CompactionLimits,
        transactions: &dyn Fn() -> Transactions,
    ) -> Result<bool, ReadError> {
        let Some(_not_moving) = self.inner.compacting.try_acquire(1) else { return Ok(false) };
        let sources = self.sources(config, limits.stable, limits.replicated).await?;
        let (context, clean) = (&*self.inner.context, self.compacted().clean);
        let dirty = match self.inner.due(config, &sources, limits.clean_elsewhere).await? {
            None => return Ok(false),
            Some(Due::Horizons) => &[][..],
            Some(Due::Keys) => &sources[sources.partition_point(|it| it.0.next_offset <= clean)..],
        };
        let records =
            dirty.iter().map(|(part, _)| part.next_offset.0 - part.base_offset.0).sum::<i64>();
        let keys = KeyMap::new(&context.shard, records as u64, limits.key_map_bytes).await;
        let horizons = Horizons {
            now_ms: context.shard.wall_ms(),
            delete_retention_ms: config.delete_retention_ms,
            clean_elsewhere: limits.clean_elsewhere,
            elsewhere_ms: limits.elsewhere_ms,
            timestamp_after_max_ms: config.timestamp_after_max_ms,
        };
        let filter = Filter::new(keys, transactions(), clean, horizons);
        let throttle = Throttle::new(context, limits.bytes_per_s);
        let ended = CompactionPass {
            log: &self.inner,
            filter,
            throttle,
            space: Space::new(&self.inner, limits.free_bytes_min),
            ledger: context.files.ledger(self.identity()),
        }
        .run(&sources, dirty)
        .await;
        context.count(|stats| stats.compaction_passes += u64::from(ended.is_ok()));
        match ended {
            // Retention has removed a segment meanwhile.
            Err(_) if self.log_start() >= sources[0].0.next_offset => Ok(false),
            ended => ended.map(|()| true),
        }
    }

    /// The oldest segments, as far as a compaction pass may replace them.
    async fn sources(
        &self,
        config: &CompactionConfig,
        stable: Offset,
        replicated: Index,
    ) -> Result<Vec<Source>, ReadError> {
        let (mut parts, clean) = {
            let state = self.inner.state.borrow();
            if replicated < state.entries_start {
                // Another replica may be copying the segments as they are now.
                return Ok(Vec::new());
            }
            (state.parts(), state.compacted.clean)
        };
        let (start, end) =
            (self.inner.state.borrow().log_start, stable.min(self.inner.settled.get()));
        parts.retain(|part| start < part.next_offset && part.next_offset <= end);
        let (now_ms, mut sources) = (self.inner.context.shard.wall_ms(), Vec::new());
        for part in parts {
            let facts = self.inner.closed_facts(part.base_offset).await?;
            let threshold_ms = now_ms.saturating_sub(config.min_lag_ms).saturating_add(1);
            let is_young = part.base_offset >= clean
                && config.min_lag_ms > 0
                && self.checked_newest_ms(&facts.times(part.base_offset), threshold_ms).await
                    >= threshold_ms;
            if is_young || facts.last_index > replicated {
                break;
            }
            sources.push((part, facts));
        }
        Ok(sources)
    }
}

impl PartitionInner {
    async fn due(
        &self,
        config: &CompactionConfig,
        sources: &[Source],
        clean_elsewhere: Offset,
    ) -> Result<Option<Due>, ReadError> {
        let (compacted, now_ms) = (self.state.borrow().compacted, self.context.shard.wall_ms());
        if sources.last().is_none_or(|(last, _)| last.next_offset < compacted.clean) {
            return Ok(None);
        }
        let clean = sources.partition_point(|(part, _)| part.next_offset <= compacted.clean);
        let bytes = |sources: &[Source]| sources.iter().map(|(part, _)| part.end.0).sum::<u64>();
        let ratio = bytes(&sources[clean..]) as f64 / bytes(sources) as f64;
        if ratio > config.dirty_ratio {
            return Ok(Some(Due::Keys));
        }
        if let Some((part, _)) = sources.get(clean).filter(|_| config.max_lag_ms < i64::MAX) {
            let first = self.walk(*part, 0.5).await?.head(0).await?;
            if first.is_some_and(|it| now_ms.saturating_sub(it.max_timestamp) > config.max_lag_ms) {
                return Ok(Some(Due::Keys));
            }
        }
        let is_due = compacted.horizon_ms <= now_ms || compacted.without_horizon < clean_elsewhere;
        // Retention may have removed the clean part.
        Ok((is_due && sources[0].0.base_offset < compacted.clean).then_some(Due::Horizons))
    }

    async fn walk(&self, part: SegmentPart, debt: f64) -> Result<SegmentWalk<'_>, ReadError> {
        self.check_origin(part).await?;
        Ok(SegmentWalk::maintaining(self, part, BatchStart::first(part.base_offset), debt))
    }
}

/// The scheduler cuts each read into steps.
const READ_BYTES: u64 = 2 << 20;

struct CompactionPass<'a> {
    log: &'a PartitionInner,
    filter: Filter,
    throttle: Throttle<'a>,
    space: Space<'a>,
    ledger: &'a Arc<Ledger>,
}

impl CompactionPass<'_> {
    async fn run(&mut self, sources: &[Source], dirty: &[Source]) -> Result<(), ReadError> {
        self.map_keys(dirty).await?;
        let mapped = sources.partition_point(|(part, _)| part.base_offset < self.filter.end());
        let mut rest = &sources[..mapped];
        while !rest.is_empty() {
            let neighbours;
            (neighbours, rest) = rest.split_at(self.mergeable(rest));
            let (facts, mut segment) = (neighbours[neighbours.len() - 1].1, None);
            if !self.is_unchanged(neighbours).await? {
                let mut writer = SegmentWriter::new(self.log, self.debt());
                let copied = self.copy(neighbours, &mut writer).await;
                segment = Some(writer.finish(copied, facts.closed_ms).await?);
            }
            let mut next = self.log.state.borrow().compacted;
            next.clean = next.clean.max(self.filter.end().min(facts.next_offset));
            // The old values stand for the segments that this pass has not seen yet.
            let unseen = if rest.is_empty() { Compacted::NEVER } else { next };
            next.horizon_ms = self.filter.first_horizon_ms().min(unseen.horizon_ms);
            next.without_horizon = self.filter.without_horizon().min(unseen.without_horizon);
            next.entries_start = next.entries_start.max((facts.last_index, facts.next_offset));
            match segment {
                Some(segment) => {
                    let replaced = self.open(neighbours).await;
                    swap_segments(self.log, segment, next).await?;
                    // Only now, because a power cut could have brought a shortened file back.
                    for file in replaced {
                        reclaim::shorten(&self.log.context.shard, self.ledger, &file).await;
                    }
                }
                // Only the horizons differ. If a restart forgets that, the next pass is early.
                None => self.log.state.borrow_mut().compacted = next,
            }
        }
        Ok(())
    }

    fn debt(&self) -> f64 {
        self.ledger.compaction_debt(self.throttle.lateness())
    }

    /// Opens some of the files that a segment swap will replace, so that it does not free them at once.
    async fn open(&self, sources: &[Source]) -> Vec<rt::File> {
        let mut files = Vec::new();
        for (part, _) in sources.iter().take(reclaim::FILES_MAX as usize) {
            files
                .extend(self.log.context.files.segment(&self.log.identity, part.base_offset).await);
        }
        files
    }

    /// Whether this is one clean copy, which this pass would only write again. It reads up to the
    /// first change.
    async fn is_unchanged(&mut self, sources: &[Source]) -> Result<bool, ReadError> {
        let [(part, facts)] = sources else { return Ok(false) };
        if facts.last_index > Index(0) || part.next_offset > self.log.state.borrow().compacted.clean
        {
            return Ok(false);
        }
        let (mut walk, unfinished) =
            (self.log.walk(*part, self.debt()).await?, self.filter.unfinished());
        while let Some(batch) = self.next(&mut walk).await? {
            let is_same = match self.filter.apply(&batch, &mut self.throttle.steps).await {
                // A copy differs in its number of records, its horizon or its largest timestamp.
                Some(kept) => kept.header == batch.header,
                None => is_gap_batch(&batch.bytes),
            };
            if !is_same {
                self.filter.rewind(unfinished);
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn map_keys(&mut self, dirty: &[Source]) -> Result<(), ReadError> {
        for (part, _) in dirty {
            let mut walk = self.log.walk(*part, self.debt()).await?;
            while let Some(batch) = self.next(&mut walk).await? {
                if !self.filter.map(&batch, &mut self.throttle.steps).await {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// How many of the first segments fit into one.
    fn mergeable(&self, sources: &[Source]) -> usize {
        let (base, mut bytes) = (sources[0].0.base_offset, 0);
        let fitting = sources.iter().take_while(|(part, _)| {
            bytes += part.end.0;
            self.log.fits_segment(base..part.next_offset, bytes)
        });
        fitting.count().max(1)
    }

    async fn copy(
        &mut self,
        sources: &[Source],
        writer: &mut SegmentWriter<'_>,
    ) -> Result<(), ReadError> {
        for (part, _) in sources {
            let mut walk = self.log.walk(*part, self.debt()).await?;
            while let Some(batch) = self.next(&mut walk).await? {
                let Some(kept) = self.filter.apply(&batch, &mut self.throttle.steps).await else {
                    writer.skip(&batch.header).await?;
                    continue;
                };
                let bytes = kept.bytes.len() as u64;
                if !self.space.take(bytes).await {
                    let text = "the disk has no room for the copy of a segment; free some space";
                    return Err(io::Error::new(io::ErrorKind::StorageFull, text).into());
                }
                writer.work = Work::maintenance(self.debt());
                writer.append(&kept).await?;
                self.log.context.count(|stats| stats.compaction_written_bytes += bytes);
                self.throttle.after(bytes).await;
            }
        }
        Ok(())
    }

    async fn next(&mut self, walk: &mut SegmentWalk<'_>) -> Result<Option<Batch>, ReadError> {
        if self.log.removed.get() || self.log.context.closing.get() {
            return Err(ReadError::Removed);
        }
        let debt = self.debt();
        (walk.work, self.throttle.steps.debt) = (Work::maintenance(debt), debt);
        let Some(head) = walk.head(READ_BYTES).await? else { return Ok(None) };
        // The walk verifies the checksum of the whole batch at once.
        self.throttle.steps.before(head.length as usize).await;
        let mut bytes = walk.batch_and_more(&head, READ_BYTES).await?;
        self.log.context.count(|stats| stats.compaction_read_bytes += u64::from(head.length));
        self.ledger.note_compaction_read(head.length.into());
        self.throttle.after(head.length.into()).await;
        Ok(Some(Batch::split_from(&mut bytes).expect("the walk has verified it")))
    }
}
