//! Since when this replica has known each open transaction. The timestamps of records are the client's, so they
//! cannot tell that. After a start, all transactions are as old as the process.

use std::collections::BTreeMap;
use std::time::Duration;

use rt::Instant;

use super::Partition;

/// By first offset. It may still have some that have ended.
#[derive(Default)]
pub(super) struct OpenSince(BTreeMap<i64, Instant>);

impl Partition {
    /// To be called when the producer states have changed.
    pub(super) fn note_open_transactions(&mut self) {
        let (open, since) = (self.producers.open_offsets(), &mut self.open_since.0);
        if since.len() > 2 * open.len() {
            since.retain(|offset, _| open.contains(offset));
        }
        let newer = since.last_key_value().map_or(i64::MIN, |(last, _)| last + 1);
        for offset in open.first().into_iter().chain(open.range(newer..)) {
            since.entry(*offset).or_insert_with(|| self.groups.shard().now());
        }
    }

    /// The age of the transaction that holds the last stable offset back.
    pub fn oldest_transaction_age(&self) -> Option<Duration> {
        let since = self.open_since.0.get(&self.producers.first_open_offset()?)?;
        Some(self.groups.shard().now().saturating_since(*since))
    }
}
