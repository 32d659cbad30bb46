//! Passes the scrub's findings from one leader of a partition to the next, through the restore points.
//!
//! Each upload stores a span of offsets that includes all faults which it leaves unrepaired. A later leader, also one of a
//! restored cluster, reads those offsets again. That gives it the faults, or proves that the objects are back. Until then
//! it keeps the span, so no restore point is consistent. On the leader's shard.

use backup::format::{Manifest, PartitionState, Span};
use backup::replay::Depth;
use backup::Error;
use metadata::SAFE_DEFAULTS_LEVEL;
use wal::{GroupId, Term};

use super::scrub::{self, Fault, LOSS};
use super::upload::{Job, Upload};
use super::Bucket;
use crate::shard::Broker;

/// The remote segments of one partition that are read in one backup interval.
const SEGMENTS_PER_STEP: usize = 32;

/// The stored findings of a partition, as its leader has taken them over.
#[derive(Clone, Copy)]
pub(super) struct Inherited {
    term: Term,
    /// What this leader has yet to read. It knows all faults outside it.
    unverified: Option<Span>,
}

impl Upload<'_> {
    /// Sets the corrupt offsets of a finished job. `stored` are those of the last restore point.
    pub(super) fn store_findings(&self, job: &mut Job, stored: Option<Span>) {
        if stored.is_none() && self.broker.image().format_level() < SAFE_DEFAULTS_LEVEL {
            return;
        }
        let term = job.note.term;
        let mut inherited = self.bucket.inherited.borrow_mut();
        // A replica forgets its faults when it stops leading, which may have happened during the upload.
        let is_leader = leads_in(self.broker, job.group, term);
        let unverified = match inherited.get(&job.group) {
            Some(known) if known.term == term && is_leader => known.unverified,
            _ => stored,
        };
        let unverified = unverified.and_then(|it| it.within(&job.state));
        let faults = self.bucket.faults.borrow();
        let faults = faults.get(&job.group).into_iter().flatten();
        let unrepaired = faults.filter_map(|fault| offsets_of(fault, &job.state));
        job.state.corrupt = unrepaired.chain(unverified).reduce(Span::hull);
        if job.state.corrupt.is_some() || stored.is_some() {
            inherited.insert(job.group, Inherited { term, unverified });
        } else {
            inherited.remove(&job.group);
        }
        if let Some(Span { base, end }) = job.state.corrupt {
            job.loss.get_or_insert_with(|| {
                format!(
                    "{LOSS} records between offsets {base} and {}, which are being checked",
                    end - 1
                )
            });
        }
    }
}

/// The offsets that a fault still affects in this state.
fn offsets_of(fault: &Fault, state: &PartitionState) -> Option<Span> {
    if state.manifest.is_none() || fault.repaired_in.is_some_and(|it| Some(it) != state.manifest) {
        return None;
    }
    let span = match fault.segment {
        Some(segment) => Span::new(segment.base, segment.end),
        // Every verification reads the whole manifest, and retention reaches this offset last.
        None => Span::new(state.segments_end - 1, state.segments_end),
    };
    span?.within(state)
}

fn leads_in(broker: &Broker, group: GroupId, term: Term) -> bool {
    broker.partition(group).is_some_and(|it| it.borrow().is_leader() && it.borrow().term() == term)
}

/// Reads the inherited offsets for as long as the shard lives.
pub(super) async fn verify(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    loop {
        broker.shard().sleep(bucket.options.interval).await;
        bucket.inherited.borrow_mut().retain(|group, it| leads_in(&broker, *group, it.term));
        let all = bucket.inherited.borrow().clone();
        for (group, Inherited { term, unverified }) in all {
            // One fault keeps the partition inconsistent, and a corrupt object is costly to read.
            let has_fault = bucket.faults.borrow().contains_key(&group);
            let Some(span) = unverified.filter(|_| !has_fault && bucket.is_sound()) else {
                continue;
            };
            // The backup cycle reports an outage.
            let Ok(rest) = step(&broker, bucket, group, span).await else { break };
            let mut inherited = bucket.inherited.borrow_mut();
            if let Some(known) = inherited.get_mut(&group).filter(|it| it.term == term) {
                known.unverified = rest;
            }
        }
    }
}

/// Reads the first remote segments of a span, up to a fault. Returns the offsets that remain.
async fn step(
    broker: &Broker,
    bucket: &Bucket,
    group: GroupId,
    span: Span,
) -> Result<Option<Span>, Error> {
    let state = broker.partition(group).and_then(|it| it.borrow().in_bucket());
    let Some(state) = state else { return Ok(Some(span)) };
    let store = bucket.store();
    let mut segments =
        match Manifest::segments_within(store, &state, state.start..state.segments_end).await {
            Err(error) if error.is_loss() => {
                bucket.note_fault(broker, group, Fault::new(None, error));
                return Ok(Some(span));
            }
            segments => segments?,
        };
    segments.retain(|it| it.base < span.end && span.base < it.end);
    for (count, segment) in segments.into_iter().enumerate() {
        let rest = Span::new(segment.base.max(span.base), span.end);
        if count == SEGMENTS_PER_STEP {
            return Ok(rest);
        }
        if let Some(fault) = scrub::check(store, segment, Depth::Batches).await? {
            bucket.note_fault(broker, group, fault);
            return Ok(rest);
        }
    }
    Ok(None)
}
