//! Log compaction: keeps the last record of each key, by Kafka's rules (KIP-58, KIP-354, KIP-534).
//!
//! A *pass* reads the dirty part of the log into a map of keys (`key_map`) until that is full. Then
//! it copies the closed segments up to there without the records that `filter` removes (`writer`),
//! and replaces them (`swap`). Small neighbours become one segment. A pass may end after any swap.
//!
//! Each replica compacts its own log. A copy does not hold Raft entries any more, so the start of
//! the entries moves past it, and a replica that lacks such entries gets a snapshot (`successor`).
//! The caller runs one pass at a time for each shard.

mod filter;
mod key_map;
mod pace;
mod swap;
mod writer;

use std::io;

use net::batch::Batch;
use wal::Index;

use crate::map::ClosedFacts;
use crate::partition::{PartitionInner, PartitionLog};
use crate::read::{BatchStart, ReadError, SegmentWalk};
use crate::state::SegmentPart;
use crate::types::Offset;
use filter::Filter;
use key_map::KeyMap;

pub use filter::{AbortedTransaction, Transactions};
pub(crate) use pace::Pace;
pub use swap::Compacted;
pub(crate) use swap::{recover, swap, READERS_MAX};
pub(crate) use writer::SegmentWriter;

/// The free space is checked whenever this much was written.
const SPACE_STEP_BYTES: u64 = 8 << 20;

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
}

/// How far a pass may go, and what it may use.
#[derive(Debug, Clone, Copy)]
pub struct CompactionLimits {
    /// The last stable offset. Only segments that end at or below it are compacted.
    pub stable: Offset,
    /// Followers still need the entries after this one.
    pub replicated: Index,
    /// The memory for keys. Each takes 27 bytes.
    pub key_map_bytes: u64,
    /// The limit of reads and writes together.
    pub bytes_per_s: u64,
    /// A copy is given up if the disk has fewer free bytes.
    pub free_bytes_min: u64,
}

/// A closed segment that may be compacted.
type Source = (SegmentPart, ClosedFacts);

impl PartitionLog {
    /// How far this log is compacted.
    pub fn compacted(&self) -> Compacted {
        self.inner.state.borrow().compacted
    }

    /// Runs a pass if one is due, and returns whether it was. `transactions` is asked at its
    /// beginning. After an error the log is intact, unless the flusher reports the error too.
    pub async fn compact(
        &self,
        config: &CompactionConfig,
        limits: &CompactionLimits,
        transactions: &dyn Fn() -> Transactions,
    ) -> Result<bool, ReadError> {
        self.inner.request_roll();
        let sources = self.inner.sources(config, limits).await?;
        if !self.inner.is_due(config, &sources).await? {
            return Ok(false);
        }
        let (context, clean) = (&*self.inner.context, self.compacted().clean);
        let dirty = sources.iter().filter(|(part, _)| part.next_offset > clean);
        let records = dirty.map(|(part, _)| part.next_offset.0 - part.base_offset.0).sum::<i64>();
        let keys = KeyMap::new(records as u64, limits.key_map_bytes, context.shard.entropy());
        let now_ms = context.shard.wall_ms();
        let filter = Filter::new(keys, transactions(), clean, now_ms, config.delete_retention_ms);
        let pace = Pace::new(context, limits.bytes_per_s);
        let ended = Pass {
            log: &self.inner,
            filter,
            pace,
            free_bytes_min: limits.free_bytes_min,
            allowance: 0,
        }
        .run(&sources)
        .await;
        context.count(|stats| stats.compaction_passes += u64::from(ended.is_ok()));
        match ended {
            // Retention has removed a segment meanwhile.
            Err(_) if self.log_start() >= sources[0].0.next_offset => Ok(false),
            ended => ended.map(|()| true),
        }
    }
}

impl PartitionInner {
    /// The oldest segments, as far as a pass may replace them.
    async fn sources(
        &self,
        config: &CompactionConfig,
        limits: &CompactionLimits,
    ) -> Result<Vec<Source>, ReadError> {
        let (mut parts, clean) = {
            let state = self.state.borrow();
            if limits.replicated < state.entries_start {
                // A follower copies the segments as they are now.
                return Ok(Vec::new());
            }
            (state.parts(), state.compacted.clean)
        };
        let (start, end) = (self.state.borrow().log_start, limits.stable.min(self.settled.get()));
        parts.retain(|part| start < part.next_offset && part.next_offset <= end);
        let (now_ms, mut sources) = (self.context.shard.wall_ms(), Vec::new());
        for part in parts {
            let facts = self.closed_facts(part.base_offset).await?;
            let age_ms = now_ms.saturating_sub(facts.newest_ms()).max(0);
            let is_young = part.base_offset >= clean && age_ms < config.min_lag_ms;
            if is_young || facts.last_index > limits.replicated {
                break;
            }
            sources.push((part, facts));
        }
        Ok(sources)
    }

    async fn is_due(
        &self,
        config: &CompactionConfig,
        sources: &[Source],
    ) -> Result<bool, ReadError> {
        let (compacted, now_ms) = (self.state.borrow().compacted, self.context.shard.wall_ms());
        if sources.last().is_none_or(|(last, _)| last.next_offset < compacted.clean) {
            return Ok(false);
        }
        let clean = sources.partition_point(|(part, _)| part.next_offset <= compacted.clean);
        let bytes = |sources: &[Source]| sources.iter().map(|(part, _)| part.end.0).sum::<u64>();
        let ratio = bytes(&sources[clean..]) as f64 / bytes(sources) as f64;
        if ratio > config.dirty_ratio || compacted.horizon_ms <= now_ms {
            return Ok(true);
        }
        let Some((part, _)) = sources.get(clean).filter(|_| config.max_lag_ms < i64::MAX) else {
            return Ok(false);
        };
        let first = self.walk(*part).await?.head(0).await?;
        Ok(first.is_some_and(|it| now_ms.saturating_sub(it.max_timestamp) > config.max_lag_ms))
    }

    async fn walk(&self, part: SegmentPart) -> Result<SegmentWalk<'_>, ReadError> {
        self.check_origin(part).await?;
        Ok(SegmentWalk::new(self, part, BatchStart::first(part.base_offset)))
    }
}

struct Pass<'a> {
    log: &'a PartitionInner,
    filter: Filter,
    pace: Pace<'a>,
    free_bytes_min: u64,
    /// How many bytes may be written before the free space is checked again.
    allowance: u64,
}

impl Pass<'_> {
    async fn run(&mut self, sources: &[Source]) -> Result<(), ReadError> {
        self.map_keys(sources).await?;
        let mapped = sources.partition_point(|(part, _)| part.base_offset < self.filter.end());
        let mut rest = &sources[..mapped];
        while !rest.is_empty() {
            let neighbours;
            (neighbours, rest) = rest.split_at(self.mergeable(rest));
            let (mut writer, facts) =
                (SegmentWriter::new(self.log), neighbours[neighbours.len() - 1].1);
            let copied = self.copy(neighbours, &mut writer).await;
            let segment = writer.finish(copied, facts.closed_ms).await?;
            let mut next = self.log.state.borrow().compacted;
            next.clean = next.clean.max(self.filter.end().min(facts.next_offset));
            next.horizon_ms = match rest.is_empty() {
                true => self.filter.first_horizon_ms(),
                false => self.filter.first_horizon_ms().min(next.horizon_ms),
            };
            next.entries_start = next.entries_start.max((facts.last_index, facts.next_offset));
            swap(self.log, segment, next).await?;
        }
        Ok(())
    }

    async fn map_keys(&mut self, sources: &[Source]) -> Result<(), ReadError> {
        let clean = self.filter.end();
        for (part, _) in sources.iter().filter(|(part, _)| part.next_offset > clean) {
            let mut walk = self.log.walk(*part).await?;
            while let Some(batch) = self.next(&mut walk).await? {
                if !self.filter.map(&batch) {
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
            let mut walk = self.log.walk(*part).await?;
            while let Some(batch) = self.next(&mut walk).await? {
                let Some(kept) = self.filter.apply(&batch) else {
                    writer.skip(&batch.header).await?;
                    continue;
                };
                let bytes = kept.bytes.len() as u64;
                self.check_space(bytes).await?;
                writer.append(&kept).await?;
                self.log.context.count(|stats| stats.compaction_written_bytes += bytes);
                self.pace.after(bytes).await;
            }
        }
        Ok(())
    }

    async fn check_space(&mut self, bytes: u64) -> io::Result<()> {
        if self.allowance < bytes {
            let available = self.log.context.files.available_bytes().await;
            self.allowance =
                available.saturating_sub(self.free_bytes_min).min(bytes + SPACE_STEP_BYTES);
        }
        let full = || {
            io::Error::new(
                io::ErrorKind::StorageFull,
                "the disk has no room for the copy of a segment; free some space",
            )
        };
        self.allowance = self.allowance.checked_sub(bytes).ok_or_else(full)?;
        Ok(())
    }

    async fn next(&mut self, walk: &mut SegmentWalk<'_>) -> Result<Option<Batch>, ReadError> {
        if self.log.removed.get() || self.log.context.closing.get() {
            return Err(ReadError::Removed);
        }
        let Some(head) = walk.head(self.pace.step_bytes()).await? else { return Ok(None) };
        let mut bytes = walk.batch_and_more(&head, self.pace.step_bytes()).await?;
        self.log.context.count(|stats| stats.compaction_read_bytes += u64::from(head.length));
        self.pace.after(head.length.into()).await;
        Ok(Some(Batch::split_from(&mut bytes).expect("the walk has verified it")))
    }
}
