//! Public items of earlier releases that the broker no longer uses.
//!
//! They keep programs working that were written against those releases. New code never calls them.

use std::ops::Bound::{Excluded, Unbounded};

use super::coordinator::Coordinator;
use super::records::Record;

/// The approximate size of a record in a batch, without its key and value.
const RECORD_OVERHEAD_BYTES: usize = 16;

impl Coordinator {
    /// The live records of the groups after `group`: whole groups, until there are `enough` records.
    /// Also returns the last of these groups, unless the records ran out first.
    #[deprecated(note = "use `live_records`")]
    pub fn live_records_after(
        &self,
        group: Option<&str>,
        enough: usize,
    ) -> (Vec<Record>, Option<String>) {
        let mut records = Vec::new();
        let after = group.map_or(Unbounded, Excluded);
        for (id, group) in self.groups.range::<str, _>((after, Unbounded)) {
            records.extend(group.live_records());
            if records.len() >= enough {
                return (records, Some(id.to_string()));
            }
        }
        (records, None)
    }

    /// The approximate size of the live records in a log.
    #[deprecated(note = "use `live_records` and `Record::encode`")]
    pub fn live_bytes(&self) -> u64 {
        let size_bytes = |record: Record| {
            let (key, value) = record.encode();
            (key.len() + value.map_or(0, |value| value.len()) + RECORD_OVERHEAD_BYTES) as u64
        };
        self.live_records().map(size_bytes).sum()
    }
}
