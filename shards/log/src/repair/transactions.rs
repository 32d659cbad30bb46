//! Finds the open and the aborted transactions in the batches of a log whose producer state is lost.
//!
//! Without them, aborted records would count as committed, and compaction would remove the values
//! that they hide. Pure.

use std::collections::BTreeMap;

use net::batch::BatchHeader;
use net::builder::Marker;

use crate::AbortedTransaction;

/// The transactions of a log that are not committed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Uncommitted {
    /// In the order of their markers.
    pub aborted: Vec<AbortedTransaction>,
    /// By producer id: its epoch and the first offset.
    pub open: BTreeMap<i64, (i16, i64)>,
}

impl Uncommitted {
    /// Takes the next batch. Only a marker needs more `bytes` than its header.
    pub(super) fn take(&mut self, bytes: &[u8]) {
        let Some(header) = BatchHeader::parse(bytes).ok().filter(BatchHeader::is_transactional)
        else {
            return;
        };
        let (producer_id, offset) = (header.producer_id, header.base_offset);
        match Marker::read(&header, bytes) {
            Some((marker, _)) => {
                let ended = self.open.remove(&producer_id).filter(|_| marker == Marker::Abort);
                self.aborted.extend(ended.map(|(_, first_offset)| AbortedTransaction {
                    producer_id,
                    first_offset,
                    marker_offset: offset,
                }));
            }
            // Compaction may have kept an empty batch, and removed its marker.
            None if header.record_count == 0 => {}
            None => {
                self.open.entry(producer_id).or_insert((header.producer_epoch, offset));
            }
        }
    }
}
