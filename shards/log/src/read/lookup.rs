//! Finds offsets by time, and collects the facts about segments that retention needs.
//!
//! The caller's `RecordSearch` finds the record within a batch. If a batch header overstates its
//! largest timestamp, the search only reads one batch in vain; `record_times` covers headers that
//! understate it. Belongs to one shard.

use bytes::Bytes;

use super::record_times::SegmentTimes;
use super::{Corruption, ReadError, ReadRequest, SegmentWalk};
use crate::partition::{PartitionInner, PartitionLog};
use crate::retention::{new_log_start, RetentionConfig, SegmentView};
use crate::segment::batch::BatchHead;
use crate::segment::index::Seek;
use crate::state::{SegmentPart, Slices};
use crate::types::{Offset, Position, RecordSearch};

/// How far a scan of batch headers reads ahead.
const WALK_BYTES: u64 = 128 << 10;

/// A record found by time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeHit {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp.
    pub timestamp: i64,
    /// Leader epoch of its batch.
    pub epoch: i32,
}

impl PartitionLog {
    /// The first record with a timestamp of at least `timestamp`, at or above the log start and
    /// below `up_to`; `None` when there is none.
    pub async fn first_at_or_after(
        &self,
        timestamp: i64,
        up_to: Offset,
        search: &dyn RecordSearch,
    ) -> Result<Option<TimeHit>, ReadError> {
        let hit = self.first_by_headers(timestamp, up_to, search).await?;
        let up_to = hit.map_or(up_to, |hit| hit.offset);
        Ok(self.first_understated(timestamp, up_to, search).await?.or(hit))
    }

    /// The first record that has the largest timestamp of all, at or above the log start; `None`
    /// in an empty log.
    pub async fn max_timestamp(
        &self,
        search: &dyn RecordSearch,
    ) -> Result<Option<TimeHit>, ReadError> {
        let hit = self.newest_by_headers(search).await?;
        match self.newest_understated(hit.map_or(0, |hit| hit.timestamp)).await {
            Some(newest) => {
                Ok(self.first_at_or_after(newest, self.log_end(), search).await?.or(hit))
            }
            None => Ok(hit),
        }
    }

    async fn first_by_headers(
        &self,
        timestamp: i64,
        up_to: Offset,
        search: &dyn RecordSearch,
    ) -> Result<Option<TimeHit>, ReadError> {
        let _reading = self.inner.readers.acquire(1).await;
        let (log_start, parts) = self.inner.readable_parts();
        for part in parts {
            let newest = self.inner.newest_timestamp(part).await?;
            if newest.0 < timestamp {
                continue;
            }
            let query = Query { timestamp, from: log_start, up_to };
            if let Some(hit) = self.inner.find_in_segment(part, query, search).await? {
                return Ok(hit.filter(|hit| hit.offset < up_to));
            }
        }
        let mut from = self.inner.pending_start();
        while let Some(base) = self.inner.pending_at_or_after(from, timestamp) {
            if base >= up_to {
                break;
            }
            let batch = self.inner.one_batch(base).await?;
            let found = look_inside(&batch, timestamp, log_start, search)?;
            if found.is_some() {
                return Ok(found.filter(|hit| hit.offset < up_to));
            }
            from = parsed(&batch, base)?.next_offset();
        }
        Ok(None)
    }

    async fn newest_by_headers(
        &self,
        search: &dyn RecordSearch,
    ) -> Result<Option<TimeHit>, ReadError> {
        let _reading = self.inner.readers.acquire(1).await;
        let (log_start, parts) = self.inner.readable_parts();
        let mut best: Option<(i64, Offset)> = None;
        for part in parts {
            let (mut time, mut base) = self.inner.newest_timestamp(part).await?;
            if base < log_start {
                // That batch does not count, unless it reaches above the log start.
                let Some(found) = self.inner.newest_above(part, log_start).await? else { continue };
                (time, base) = found;
            }
            if best.is_none_or(|(most, _)| time > most) {
                best = Some((time, base));
            }
        }
        if let Some((time, base)) = self.inner.newest_pending(log_start)
            && best.is_none_or(|(most, _)| time > most)
        {
            best = Some((time, base));
        }
        let Some((time, base)) = best else { return Ok(None) };
        let batch = self.inner.one_batch(base).await?;
        let found = look_inside(&batch, time, log_start, search)?;
        match found {
            Some(hit) => Ok(Some(hit)),
            // The timestamp in the header is larger than those of the records.
            None => look_inside(&batch, i64::MIN, log_start, search),
        }
    }

    /// The new log start according to the retention settings, or `None` if it does not change. The
    /// leader proposes it as a control entry; nothing changes here.
    pub async fn retention(&self, config: &RetentionConfig) -> Result<Option<Offset>, ReadError> {
        if !config.delete || (config.retention_ms < 0 && config.retention_bytes < 0) {
            return Ok(None);
        }
        let now_ms = self.inner.context.shard.wall_ms();
        let views = self.checked_segment_views(config, now_ms).await?;
        let start = new_log_start(config, &views, self.log_start(), now_ms);
        Ok(start.map(|start| start.min(self.log_end())))
    }

    /// The same, but no segment is expired at `now_ms` only because a header says so.
    pub async fn checked_segment_views(
        &self,
        config: &RetentionConfig,
        now_ms: i64,
    ) -> Result<Vec<SegmentView>, ReadError> {
        let threshold_ms = now_ms.saturating_sub(config.retention_ms);
        let (mut views, mut may_expire) = (Vec::new(), config.retention_ms >= 0);
        for (view, times) in self.segment_times(Offset(i64::MAX)).await? {
            let newest_ms = match may_expire {
                true => self.checked_newest_ms(&times, threshold_ms).await,
                // Retention stops at the first segment that it keeps, so these are not worth a read.
                false => times.latest_ms(),
            };
            may_expire &= newest_ms < threshold_ms;
            views.push(SegmentView { newest_ms, ..view });
        }
        Ok(views)
    }

    /// The segments that end above the log start and begin below `up_to`.
    pub(super) async fn segment_times(
        &self,
        up_to: Offset,
    ) -> Result<Vec<(SegmentView, SegmentTimes)>, ReadError> {
        let _reading = self.inner.readers.acquire(1).await;
        let mut segments = Vec::new();
        // The active segment must follow the closed ones, whatever rolls while their maps are read.
        let ((_, parts), active) = (self.inner.readable_parts(), self.inner.active_times());
        for part in parts.into_iter().filter(|part| part.closed && part.base_offset < up_to) {
            let facts = self.inner.closed_facts(part.base_offset).await?;
            segments.push((part.end.0, facts.times(part.base_offset)));
        }
        segments.extend(active.filter(|(_, times)| times.offsets.start < up_to));
        let view = |(bytes, times): (u64, SegmentTimes)| {
            let (base_offset, next_offset) = (times.offsets.start, times.offsets.end);
            (SegmentView { base_offset, next_offset, bytes, newest_ms: times.newest_ms() }, times)
        };
        Ok(segments.into_iter().map(view).collect())
    }
}

#[derive(Clone, Copy)]
struct Query {
    timestamp: i64,
    from: Offset,
    up_to: Offset,
}

impl PartitionInner {
    /// The log start, and the segments that end above it.
    fn readable_parts(&self) -> (Offset, Vec<SegmentPart>) {
        let state = self.state.borrow();
        let log_start = state.log_start;
        let parts = state.parts();
        (log_start, parts.into_iter().filter(|part| part.next_offset > log_start).collect())
    }

    fn pending_start(&self) -> Offset {
        self.state.borrow().flushed.next_offset
    }

    /// Largest timestamp of a segment's sealed batches, and the batch that has it.
    async fn newest_timestamp(&self, part: SegmentPart) -> Result<(i64, Offset), ReadError> {
        if !part.closed {
            let state = self.state.borrow();
            let active = state.active.as_ref().filter(|a| a.base_offset == part.base_offset);
            if let Some(active) = active {
                return Ok((active.cursor.max_timestamp, active.cursor.max_timestamp_offset));
            }
        }
        let facts = self.closed_facts(part.base_offset).await?;
        Ok((facts.max_timestamp, facts.max_timestamp_offset))
    }

    /// As `newest_timestamp`, of the batches that reach above `log_start`.
    async fn newest_above(
        &self,
        part: SegmentPart,
        log_start: Offset,
    ) -> Result<Option<(i64, Offset)>, ReadError> {
        let (start, _) = self.locate(part, Seek::Offset(log_start)).await?;
        let mut walk = SegmentWalk::new(self, part, start);
        let mut best: Option<(i64, Offset)> = None;
        while let Some(head) = walk.head(WALK_BYTES).await? {
            let newer = best.is_none_or(|(most, _)| head.max_timestamp > most);
            if head.next_offset() > log_start && newer {
                best = Some((head.max_timestamp, head.base_offset));
            }
            walk.pass(&head);
        }
        Ok(best)
    }

    async fn find_in_segment(
        &self,
        part: SegmentPart,
        query: Query,
        search: &dyn RecordSearch,
    ) -> Result<Option<Option<TimeHit>>, ReadError> {
        let (by_time, _) = self.locate(part, Seek::Time(query.timestamp)).await?;
        let (by_start, _) = self.locate(part, Seek::Offset(query.from)).await?;
        let start = if by_time.offset > by_start.offset { by_time } else { by_start };
        let mut walk = SegmentWalk::new(self, part, start);
        while let Some(head) = walk.head(WALK_BYTES).await? {
            if head.base_offset >= query.up_to {
                return Ok(Some(None));
            }
            if head.max_timestamp < query.timestamp || head.next_offset() <= query.from {
                walk.pass(&head);
                continue;
            }
            let batch = walk.batch(&head).await?;
            let hit = look_inside(&batch, query.timestamp, query.from, search)?;
            if hit.is_some() {
                return Ok(Some(hit));
            }
        }
        Ok(None)
    }

    /// Base offset of the first batch that is not in a segment yet, from `from` on, whose largest
    /// timestamp is at least `timestamp`.
    fn pending_at_or_after(&self, from: Offset, timestamp: i64) -> Option<Offset> {
        let state = self.state.borrow();
        let log_start = state.log_start;
        let mut pending = state.pending().filter(|batch| {
            batch.base_offset >= from
                && batch.next_offset() > log_start
                && batch.max_timestamp >= timestamp
        });
        pending.next().map(|batch| batch.base_offset)
    }

    fn newest_pending(&self, log_start: Offset) -> Option<(i64, Offset)> {
        let state = self.state.borrow();
        let mut best: Option<(i64, Offset)> = None;
        for batch in state.pending().filter(|batch| batch.next_offset() > log_start) {
            if best.is_none_or(|(most, _)| batch.max_timestamp > most) {
                best = Some((batch.max_timestamp, batch.base_offset));
            }
        }
        best
    }

    /// The batch with this base offset, also when it begins below the log start.
    async fn one_batch(&self, base: Offset) -> Result<Bytes, ReadError> {
        let up_to = self.state.borrow().next_offset;
        let request = ReadRequest { from: base, up_to, max_bytes: 0, at_least_one: true };
        let response = self.read_from(request, Slices::Batches).await?;
        response.batches.into_iter().next().ok_or(ReadError::Corrupt {
            base_offset: base,
            position: Position(0),
            offset: base,
            fault: Corruption::Missing,
        })
    }

    /// The bytes and times of the active segment with all batches that are not flushed yet.
    fn active_times(&self) -> Option<(u64, SegmentTimes)> {
        let state = self.state.borrow();
        let first = state.pending().next().map(|batch| batch.base_offset);
        let sealed = state.active.as_ref().filter(|active| active.sealed.0 > 0);
        let base_offset = sealed.map(|active| active.base_offset).or(first)?;
        let pending_bytes: u64 = state.pending().map(|batch| u64::from(batch.length)).sum();
        let pending_newest = state.pending().map(|batch| batch.max_timestamp).max();
        let max_timestamp =
            sealed.map_or(-1, |a| a.cursor.max_timestamp).max(pending_newest.unwrap_or(-1));
        let (offsets, written_ms) = (base_offset..state.next_offset, state.last_commit_ms);
        let bytes = sealed.map_or(0, |active| active.sealed.0) + pending_bytes;
        Some((bytes, SegmentTimes { offsets, max_timestamp, written_ms }))
    }
}

fn parsed(batch: &Bytes, offset: Offset) -> Result<BatchHead, ReadError> {
    BatchHead::parse(batch).map_err(|fault| ReadError::Search { offset, what: fault.to_string() })
}

pub(super) fn look_inside(
    batch: &Bytes,
    timestamp: i64,
    from: Offset,
    search: &dyn RecordSearch,
) -> Result<Option<TimeHit>, ReadError> {
    let head = parsed(batch, from)?;
    let found = search
        .first_at_or_after(batch, timestamp, from)
        .map_err(|what| ReadError::Search { offset: head.base_offset, what })?;
    Ok(found.map(|(offset, timestamp)| TimeHit { offset, timestamp, epoch: head.epoch }))
}
