//! One partition during one read, and the merge of all of them by time. Pure.
//!
//! Forwards, a lane passes an offset only when its record is in the answer or does not match. So
//! the next request neither skips nor repeats one. Backwards, it reads ever wider windows, because
//! compaction and aborted transactions leave offsets without records.

use std::collections::VecDeque;
use std::ops::Range;

use lines::output::Place;

/// The answer takes no more records when it has this size.
pub const ANSWER_MAX_BYTES: usize = 4 << 20;
const FIRST_WIDTH: i64 = 1;
const WIDTH_FACTOR: i64 = 4;

/// A record that may go into the answer.
pub struct Found {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub json: Vec<u8>,
}

pub struct Lane {
    pub partition: i32,
    /// What is left to scan: of the partition, or of the present window.
    pub place: Place,
    /// The last Fetch had no room for its next batch.
    pub is_starved: bool,
    pub fetches: usize,
    pub has_failed: bool,
    /// In the order in which the answer takes them.
    ready: VecDeque<Found>,
    window: Option<Window>,
}

struct Window {
    /// The offsets before it.
    earlier: Range<i64>,
    width: i64,
    found: Vec<Found>,
}

impl Lane {
    pub fn forwards(partition: i32, offsets: Range<i64>) -> Lane {
        let (place, ready) =
            (Place { next: offsets.start, end: Some(offsets.end) }, VecDeque::new());
        Lane {
            partition,
            place,
            is_starved: false,
            fetches: 0,
            has_failed: false,
            ready,
            window: None,
        }
    }

    pub fn backwards(partition: i32, offsets: Range<i64>) -> Lane {
        let mut lane = Lane::forwards(partition, offsets.end..offsets.end);
        lane.window = Some(Window { earlier: offsets, width: FIRST_WIDTH, found: Vec::new() });
        lane.add(Vec::new(), 1);
        lane
    }

    pub fn is_backwards(&self) -> bool {
        self.window.is_some()
    }

    /// Whether the merge must wait for a Fetch of this lane.
    pub fn is_hungry(&self) -> bool {
        self.ready.is_empty() && !self.place.is_done() && !self.has_failed
    }

    /// Forwards: where the next request continues.
    pub fn next_offset(&self) -> i64 {
        self.ready.front().map_or(self.place.next, |found| found.offset)
    }

    /// Takes what a scan has found up to `place`. The answer has room for `wanted` more records.
    pub fn add(&mut self, found: Vec<Found>, wanted: usize) {
        let Some(window) = &mut self.window else { return self.ready.extend(found) };
        window.found.extend(found);
        if !self.place.is_done() {
            return;
        }
        if !window.found.is_empty() {
            let wanted = (wanted / window.found.len()).max(1) as i64;
            window.width =
                window.width.min((window.width / WIDTH_FACTOR).max(1).saturating_mul(wanted));
        }
        self.ready.extend(window.found.drain(..).rev());
        let next = window.earlier.end.saturating_sub(window.width).max(window.earlier.start);
        self.place = Place { next, end: Some(window.earlier.end) };
        (window.earlier.end, window.width) = (next, window.width.saturating_mul(WIDTH_FACTOR));
    }
}

/// The records of an answer.
pub struct Merge {
    pub records: Vec<Vec<u8>>,
    limit: usize,
    bytes: usize,
}

impl Merge {
    pub fn of(limit: usize) -> Merge {
        Merge { records: Vec::new(), limit, bytes: 0 }
    }

    /// For how many more records it has room.
    pub fn wanted(&self) -> usize {
        if self.bytes < ANSWER_MAX_BYTES {
            self.limit - self.records.len()
        } else {
            0
        }
    }

    /// Takes records in the order of their times. If `is_final`, it waits for no lane.
    pub fn take(&mut self, lanes: &mut [Lane], is_final: bool) {
        while self.wanted() > 0 && (is_final || !lanes.iter().any(Lane::is_hungry)) {
            let filled = lanes.iter_mut().filter(|lane| !lane.ready.is_empty());
            let first = filled.min_by_key(|lane| {
                let time = lane.ready[0].timestamp_ms;
                if lane.is_backwards() {
                    time.saturating_neg()
                } else {
                    time
                }
            });
            let Some(found) = first.and_then(|lane| lane.ready.pop_front()) else { return };
            self.bytes += found.json.len();
            self.records.push(found.json);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each log has the offsets of its records, which are their times too. A Fetch brings three.
    fn merged(logs: &[Vec<i64>], lanes: &mut [Lane], limit: usize) -> Vec<i64> {
        let mut merge = Merge::of(limit);
        while merge.wanted() > 0 && lanes.iter().any(Lane::is_hungry) {
            for (lane, log) in lanes.iter_mut().zip(logs).filter(|(lane, _)| lane.is_hungry()) {
                let left = lane.place.next..lane.place.end.unwrap();
                let some =
                    Vec::from_iter(log.iter().copied().filter(|it| left.contains(it)).take(3));
                lane.place.next = some.get(2).map_or(left.end, |last| last + 1);
                lane.fetches += 1;
                let found = |offset: i64| Found {
                    offset,
                    timestamp_ms: offset,
                    json: offset.to_le_bytes().into(),
                };
                lane.add(some.into_iter().map(found).collect(), merge.wanted());
            }
            merge.take(lanes, false);
        }
        merge.records.into_iter().map(|it| i64::from_le_bytes(it.try_into().unwrap())).collect()
    }

    #[test]
    fn pages_neither_skip_nor_repeat_a_record() {
        let logs =
            [true, false].map(|side| Vec::from_iter((0..100).filter(|it| (it % 7 < 2) == side)));
        let (mut cursor, mut all) = ([0, 0], Vec::new());
        for _ in 0..30 {
            let mut lanes = cursor.map(|next| Lane::forwards(0, next..100));
            all.extend(merged(&logs, &mut lanes, 4));
            cursor = lanes.map(|lane| lane.next_offset());
        }
        assert_eq!((all, cursor), (Vec::from_iter(0..100), [100, 100]));
    }

    #[test]
    fn the_newest_records_are_found_across_wide_gaps() {
        let logs = [vec![1, 5, 999_999], vec![2, 3, 4, 70_000]];
        let mut lanes = [0, 1].map(|number| Lane::backwards(number, 0..1_000_000));
        assert_eq!(merged(&logs, &mut lanes, 5), [999_999, 70_000, 5, 4, 3]);
        assert!(lanes.iter().all(|lane| lane.fetches < 20));
    }
}
