//! Asks the source how a transaction has ended whose marker a repair there may have lost.
//!
//! The source knows the outcome without the marker, and shows it to `read_committed` consumers. A mirror needs a
//! marker, or the producer's next one would complete the transaction.

use std::collections::BTreeMap;
use std::ops::Range;

use client::fetch;
use kafka_protocol::messages::fetch_response::PartitionData;
use net::batch::Batch;
use net::builder::Marker;

use super::batches;
use super::mirrored::Mirrored;
use crate::source::{refusal, Leader, Source, Trouble};

/// The first batch is returned even if it is longer.
const RESPONSE_BYTES: i32 = 1 << 20;

/// The search for the next markers ends after so many responses.
const SEARCHED_RESPONSES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Aborted,
    /// The source no longer has its records, so it counts as aborted.
    Unknown,
    Committed,
}

impl Outcome {
    pub(crate) fn marker(self) -> Marker {
        match self {
            Outcome::Committed => Marker::Commit,
            Outcome::Aborted | Outcome::Unknown => Marker::Abort,
        }
    }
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
    judge(&read((source, leader), mirrored, offsets.start, true).await?, producer_id, offsets)
}

/// The first marker of each of these producers from `offset` on, as far as a bounded search finds them.
pub(super) async fn next_markers(
    source: (&Source, Leader),
    mirrored: &Mirrored,
    producer_ids: &[i64],
    mut offset: i64,
) -> Result<BTreeMap<i64, Marker>, Trouble> {
    let mut found = BTreeMap::new();
    for _ in 0..SEARCHED_RESPONSES_MAX {
        let from = offset;
        let mut records = read(source, mirrored, from, false).await?.records.unwrap_or_default();
        while let Some(Ok(Batch { header, bytes })) = batches::next(&mut records) {
            let is_wanted =
                header.base_offset >= from && producer_ids.contains(&header.producer_id);
            if let Some((marker, _)) = Marker::read(&header, &bytes).filter(|_| is_wanted) {
                found.entry(header.producer_id).or_insert(marker);
            }
            offset = offset.max(header.next_offset());
        }
        if offset == from || found.len() == producer_ids.len() {
            break;
        }
    }
    Ok(found)
}

async fn read(
    (source, leader): (&Source, Leader),
    mirrored: &Mirrored,
    offset: i64,
    reads_committed: bool,
) -> Result<PartitionData, Trouble> {
    let partition = fetch::partition(mirrored.number, offset, RESPONSE_BYTES)
        .with_current_leader_epoch(leader.epoch);
    let topic = (&*mirrored.mirror.name, mirrored.mirror.source.0);
    let request =
        fetch::request([(topic, partition)], RESPONSE_BYTES, reads_committed).with_max_wait_ms(0);
    let session = source.session().map_err(Trouble::Passing)?;
    let response = fetch::send(&session, leader.broker, &request).await;
    let response = response.map_err(|error| Trouble::Passing(source.explain(&error)))?;
    match response.responses.into_iter().flat_map(|it| it.partitions).next() {
        Some(data) if data.error_code == 0 => Ok(data),
        data => {
            Err(Trouble::Passing(refusal(data.map_or(response.error_code, |it| it.error_code))))
        }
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
