//! Asks the source how a transaction has ended whose marker a repair there may have lost.
//!
//! The source knows the outcome without the marker, and shows it to `read_committed` consumers. A mirror needs a
//! marker, or the producer's next one would complete the transaction.

use std::ops::Range;

use client::fetch;
use kafka_protocol::messages::fetch_response::PartitionData;

use super::batches;
use super::mirrored::Mirrored;
use crate::source::{refusal, Leader, Source, Trouble};

/// The first batch is returned even if it is longer.
const RESPONSE_BYTES: i32 = 1 << 20;

/// Aborts come first, because they need an offset most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Aborted,
    /// The source no longer has its records, so it counts as aborted.
    Unknown,
    Committed,
}

/// The outcome of the producer's transaction that is open in these offsets of the source.
pub(super) async fn ask(
    (source, leader): (&Source, Leader),
    mirrored: &Mirrored,
    producer_id: i64,
    offsets: Range<i64>,
) -> Result<Outcome, Trouble> {
    if offsets.is_empty() {
        return Ok(Outcome::Unknown);
    }
    let partition = fetch::partition(mirrored.number, offsets.start, RESPONSE_BYTES)
        .with_current_leader_epoch(leader.epoch);
    let topic = (&*mirrored.mirror.name, mirrored.mirror.source.0);
    let request = fetch::request([(topic, partition)], RESPONSE_BYTES, true).with_max_wait_ms(0);
    let response =
        fetch::send(&*source.session().map_err(Trouble::Passing)?, leader.broker, &request).await;
    let response = response.map_err(|error| Trouble::Passing(source.explain(&error)))?;
    let data = response.responses.first().and_then(|it| it.partitions.first());
    match data.ok_or(response.error_code).map(|data| (data.error_code, data)) {
        Ok((0, data)) => judge(data, producer_id, offsets),
        Ok((code, _)) | Err(code) => Err(Trouble::Passing(refusal(code))),
    }
}

fn judge(data: &PartitionData, producer_id: i64, offsets: Range<i64>) -> Result<Outcome, Trouble> {
    let mut records = data.records.clone().unwrap_or_default();
    if data.last_stable_offset <= offsets.start || records.is_empty() {
        let offset = offsets.start;
        return Err(Trouble::Passing(format!(
            "the source has not ended the transaction at offset {offset}"
        )));
    }
    let mut aborted = data.aborted_transactions.iter().flatten();
    if aborted.any(|it| it.producer_id.0 == producer_id && it.first_offset < offsets.end) {
        return Ok(Outcome::Aborted);
    }
    // Compaction removes aborted records, and then their entry in that list.
    let has_records = std::iter::from_fn(|| batches::next(&mut records)?.ok()).any(|batch| {
        let header = batch.header;
        header.producer_id == producer_id
            && header.record_count > 0
            && header.base_offset < offsets.end
    });
    Ok(if has_records { Outcome::Committed } else { Outcome::Unknown })
}
