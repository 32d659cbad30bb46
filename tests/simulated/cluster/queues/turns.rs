//! Checks that workers get the records of a key in order, and none before its wait has ended.
//!
//! A response can be late. So an acquisition counts as after an event only if its request was sent after it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kafka_protocol::messages::share_fetch_response::PartitionData;
use net::batch::Batches;
use net::records::DecompressedRecords;
use requests::share::{ACCEPT, RELEASE};
use rt::Instant;

use super::Place;

pub const BACKOFF_MS: u64 = 400;
pub const DELAY_MS: u64 = 300;

#[derive(Default)]
pub struct Turns {
    /// By partition and key: when each offset was first received.
    received: BTreeMap<(i32, Vec<u8>), BTreeMap<i64, Instant>>,
    /// When an acceptance was first sent.
    accepted: BTreeMap<Place, Instant>,
    /// When the last confirmed release was sent and confirmed.
    released: BTreeMap<Place, Range<Instant>>,
}

impl Turns {
    pub fn note_sent(&mut self, verdicts: &[Vec<(i64, i8)>], now: Instant) {
        for (partition, own) in (0..).zip(verdicts) {
            for (offset, _) in own.iter().filter(|it| it.1 == ACCEPT) {
                self.accepted.entry((partition, *offset)).or_insert(now);
            }
        }
    }

    /// `times` reaches from the request to the response.
    pub fn note_response(
        &mut self,
        found: &PartitionData,
        verdicts: &[(i64, i8)],
        times: Range<Instant>,
    ) -> Result<(), String> {
        let (partition, mut keys) = (found.partition_index, BTreeMap::new());
        for batch in Batches::new(found.records.clone().unwrap_or_default()).flatten() {
            for record in DecompressedRecords::new(&batch, 1 << 20).unwrap().iter().flatten() {
                keys.extend(record.key.map(|key| (record.offset, key.to_vec())));
            }
        }
        let mut acquired = BTreeMap::new();
        for offset in found.acquired_records.iter().flat_map(|it| it.first_offset..=it.last_offset)
        {
            let place = (partition, offset);
            let release = self.released.get(&place).filter(|it| it.end < times.start);
            if release.is_some_and(|it| times.end < it.start + Duration::from_millis(BACKOFF_MS)) {
                return Err(format!("EARLY: {place:?} returns during its back-off"));
            }
            let Some(key) = keys.remove(&offset) else { continue };
            let received = self.received.entry((partition, key.clone())).or_default();
            let later = received.range(offset + 1..).find(|(_, at)| **at < times.start);
            if let Some(other) = acquired.insert(key, offset).or(later.map(|it| *it.0)) {
                return Err(format!("DISORDERED: {place:?} is acquired with or after {other}"));
            }
            received.entry(offset).or_insert(times.end);
        }
        let released = verdicts.iter().filter(|it| it.1 == RELEASE);
        for (offset, _) in released.filter(|_| found.acknowledge_error_code == 0) {
            self.released.insert((partition, *offset), times.clone());
        }
        Ok(())
    }

    /// No record was received before the acceptance of its predecessor, unless that has ended in another way.
    pub fn check_acceptances(&self, is_needed: impl Fn(&Place) -> bool) -> Result<(), String> {
        assert!(!self.received.is_empty(), "records with keys were delivered");
        for ((partition, _), received) in &self.received {
            for (earlier, (offset, at)) in received.keys().zip(received.iter().skip(1)) {
                let place = (*partition, *earlier);
                if is_needed(&place) && self.accepted.get(&place).is_none_or(|it| it > at) {
                    return Err(format!(
                        "DISORDERED: {offset} is acquired while {place:?} is open"
                    ));
                }
            }
        }
        Ok(())
    }
}
