//! Finds records by time in remote segments, and tells retention of them. Pages, segments and blocks whose largest
//! timestamp rules them out are not read.

use std::ops::Range;

use log::{Offset, RecordSearch, SegmentView, TimeHit};
use net::record_scan::max_timestamp;

use super::Reader;
use crate::format::{Entry, Kind};
use crate::{Error, PartitionKey};

impl Reader {
    /// The first record within `offsets` whose timestamp is at least this one.
    pub async fn first_at_or_after(
        &self,
        key: PartitionKey,
        offsets: Range<i64>,
        timestamp: i64,
        search: &dyn RecordSearch,
    ) -> Result<Option<TimeHit>, Error> {
        let manifest = self.whole_manifest(key, &offsets).await?;
        let may_have = |entry: &Entry| {
            entry.max_timestamp >= timestamp && overlaps(entry.base..entry.end, &offsets)
        };
        for outer in manifest.iter().filter(|it| may_have(it)) {
            for entry in self.segments_of(outer).await?.iter().filter(|it| may_have(it)) {
                let within = offsets.start..offsets.end.min(entry.end);
                let head = self.head(&entry.object).await?;
                let blocks = head.blocks.iter().filter(|it| overlaps(it.base..it.end, &within));
                for block in blocks.filter(|block| block.max_timestamp >= timestamp) {
                    let batches = self.batches(&entry.object, block).await?;
                    for batch in batches.iter().filter(|it| max_timestamp(it) >= timestamp) {
                        let found =
                            search.first_at_or_after(&batch.bytes, timestamp, Offset(within.start));
                        let found = found
                            .map_err(Error::Refused)?
                            .filter(|(offset, _)| offset.0 < within.end);
                        if let Some((offset, timestamp)) = found {
                            return Ok(Some(TimeHit {
                                offset,
                                timestamp,
                                epoch: batch.header.partition_leader_epoch,
                            }));
                        }
                    }
                    self.0.blocks.touch((entry.object.id, block.position), true);
                }
            }
        }
        Ok(None)
    }

    /// The largest timestamp of the batches that reach into `offsets`.
    pub async fn max_timestamp(
        &self,
        key: PartitionKey,
        offsets: Range<i64>,
    ) -> Result<Option<i64>, Error> {
        let is_inside = |base, end| offsets.start <= base && end <= offsets.end;
        let (mut open, mut newest) = (self.whole_manifest(key, &offsets).await?, None);
        while let Some(entry) = open.pop() {
            if !overlaps(entry.base..entry.end, &offsets) {
                continue;
            } else if entry.object.kind == Kind::Manifest && !is_inside(entry.base, entry.end) {
                open.extend(self.segments_of(&entry).await?);
                continue;
            } else if is_inside(entry.base, entry.end) {
                newest = newest.max(Some(entry.max_timestamp));
                continue;
            }
            for block in self
                .head(&entry.object)
                .await?
                .blocks
                .iter()
                .filter(|it| overlaps(it.base..it.end, &offsets))
            {
                if is_inside(block.base, block.end) {
                    newest = newest.max(Some(block.max_timestamp));
                    continue;
                }
                let batches = self.batches(&entry.object, block).await?;
                let inside = batches.iter().filter(|it| {
                    overlaps(it.header.base_offset..it.header.next_offset(), &offsets)
                });
                newest = newest.max(inside.map(max_timestamp).max());
            }
        }
        Ok(newest)
    }

    /// The remote segments within `offsets`. Of the pages only the first is opened, and each other one counts as a
    /// single segment: retention gets to it when the ones before it are gone.
    pub async fn views(
        &self,
        key: PartitionKey,
        offsets: Range<i64>,
    ) -> Result<Vec<SegmentView>, Error> {
        let mut entries = self.whole_manifest(key, &offsets).await?;
        entries.retain(|entry| overlaps(entry.base..entry.end, &offsets));
        if let Some(first) = entries.first().copied() {
            entries.splice(..1, self.segments_of(&first).await?);
        }
        let view = |entry: &Entry| {
            let (base, end) = (entry.base.max(offsets.start), entry.end.min(offsets.end));
            let share = (end - base) as f64 / (entry.end - entry.base) as f64;
            let bytes = ((entry.bytes as f64 * share) as u64).max(1);
            SegmentView {
                base_offset: Offset(base),
                next_offset: Offset(end),
                bytes,
                newest_ms: entry.newest_ms,
            }
        };
        Ok(entries
            .iter()
            .filter(|entry| overlaps(entry.base..entry.end, &offsets))
            .map(view)
            .collect())
    }

    /// The pages and segments of a partition whose catalog reaches from the first of these offsets to the last.
    async fn whole_manifest(
        &self,
        key: PartitionKey,
        offsets: &Range<i64>,
    ) -> Result<Vec<Entry>, Error> {
        self.manifest_of(key, offsets.end - 1).await?;
        Ok(self.manifest_of(key, offsets.start).await?.entries().copied().collect())
    }

    async fn segments_of(&self, entry: &Entry) -> Result<Vec<Entry>, Error> {
        match entry.object.kind {
            Kind::Manifest => Ok(self.manifest(&entry.object).await?.segments.clone()),
            _ => Ok(vec![*entry]),
        }
    }
}

fn overlaps(one: Range<i64>, other: &Range<i64>) -> bool {
    one.start < other.end && other.start < one.end
}
