//! Rebuilds a repaired partition's producer states, if they are lost or if a replay would merge two
//! transactions across a gap (`transactions.rs`).
//!
//! Runs when the segments are intact and the log has all its entries again. Reads only.

use log::repair::LogInspection;
use log::PartitionIdentity;
use wal::{Index, Wal};

use super::entries::{Content, Entry, Restated};
use super::transactions::{AbortedRecords, Scan};
use super::{RepairError, Site};
use crate::partition::producers::ProducerStates;

/// The entries behind a replica's checkpoint, once it is repaired.
pub(super) struct MendedLog {
    batches: Vec<LoggedBatch>,
    last_index: Index,
}

struct LoggedBatch {
    index: Index,
    /// If it is a placeholder, it stands for the batch of this one entry.
    is_one_batch: bool,
}

/// What the new checkpoint says of a partition's producers.
pub(super) struct NewProducers {
    pub states: ProducerStates,
    pub aborted: Vec<AbortedRecords>,
}

impl MendedLog {
    /// `entries` have survived behind the checkpoint at `base`.
    pub(crate) fn of(base: Index, entries: &[Entry], restated: &[Restated]) -> MendedLog {
        let survivor = |index: Index| {
            let place = entries.binary_search_by_key(&index, |entry| entry.index).ok()?;
            Some(&entries[place]).filter(|entry| entry.offsets.is_some())
        };
        let has_batch =
            |it: &&Restated| matches!(it.content, Content::Placeholder(_) | Content::Found(_));
        let surviving = entries.iter().filter(|it| it.offsets.is_some()).map(|it| it.index);
        let mut indexes: Vec<Index> =
            surviving.chain(restated.iter().filter(has_batch).map(|it| it.index)).collect();
        indexes.sort_unstable();
        indexes.dedup();
        let batch = |index: Index| {
            let was_staged = survivor(index).is_some_and(|entry| entry.staged.is_some());
            LoggedBatch { index, is_one_batch: was_staged || survivor(index.next()).is_some() }
        };
        let last = entries.last().map(|it| it.index).max(restated.last().map(|it| it.index));
        MendedLog {
            batches: indexes.into_iter().map(batch).collect(),
            last_index: last.unwrap_or(base),
        }
    }
}

impl Site {
    /// None if those of the checkpoint can stay. No entry of `log` may be staged any more.
    pub(super) async fn new_producers(
        &self,
        segments: &LogInspection,
        log: &MendedLog,
        wal: &Wal,
    ) -> Result<Option<NewProducers>, RepairError> {
        let (flushed, _) = segments.flushed();
        let stored = match segments.producers() {
            Some([]) => Some(ProducerStates::new(flushed)),
            Some(chunks) => ProducerStates::restore(chunks).ok(),
            None => None,
        };
        let mut scan = stored.as_ref().map(Scan::after).unwrap_or_default();
        if stored.is_none() {
            segments.for_each_batch(|bytes| scan.take(bytes, false)).await?;
        }
        let of_segments = stored.is_none().then(|| scan.clone());
        let known = stored.map_or(flushed, |states| states.committed_index());
        self.scan_entries(&mut scan, &segments.identity(), (log, known), wal).await?;
        let (transactions, aborted) = scan.finish();
        // States that reflect the whole log are not changed by its replay. They know no idempotent
        // producers, so the replay is preferred where it is right.
        let states = match of_segments {
            _ if !aborted.is_empty() => {
                ProducerStates::of_transactions(log.last_index, &transactions)
            }
            Some(scan) => ProducerStates::of_transactions(flushed, &scan.finish().0),
            None => return Ok(None),
        };
        Ok(Some(NewProducers { states, aborted }))
    }

    /// Takes the batches of the entries after `known`.
    async fn scan_entries(
        &self,
        scan: &mut Scan,
        identity: &PartitionIdentity,
        (log, known): (&MendedLog, Index),
        wal: &Wal,
    ) -> Result<(), RepairError> {
        for (place, batch) in log.batches.iter().enumerate() {
            let next = log.batches.get(place + 1).map_or(log.last_index.next(), |it| it.index);
            if next <= known.next() {
                continue;
            }
            let bytes = self.logged(identity, wal, batch.index, false).await?;
            // A placeholder also stands for the lost entries up to the next batch.
            if batch.index > known || log::repair::is_placeholder(identity, &bytes) {
                scan.take(&bytes, batch.is_one_batch);
            }
        }
        Ok(())
    }
}
