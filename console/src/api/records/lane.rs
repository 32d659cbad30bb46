//! One partition during one read, and the merge of all of them by time. Pure.
//!
//! Forwards, a lane passes an offset only when its record is in the response or does not match. So
//! the next request neither skips nor repeats one. Backwards, it reads ever wider windows, because
//! compaction and aborted transactions leave offsets without records. It passes a window only when
//! all of it is scanned. The first window has one offset, so every request makes progress.

use std::collections::VecDeque;
use std::ops::Range;

use record_text::output::Place;
use record_text::unread::Unread;

/// Of the records of a response, unless it has only one. With its other fields, a response then fits
/// into the body of a request, so it can be written to a topic as it is.
pub(crate) const RESPONSE_MAX_BYTES: usize = (4 << 20) - (64 << 10);
const FIRST_WIDTH: i64 = 1;
const WIDTH_FACTOR: i64 = 4;
/// After a window that had records, and no match among them.
const SEARCH_WIDTH_FACTOR: i64 = 16;

/// A record that may go into the response.
pub(crate) struct Found {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub json: Vec<u8>,
    pub lacks_headers: bool,
}

/// The result of scanning some offsets of a lane.
#[derive(Default)]
pub(crate) struct Scanned {
    pub found: Vec<Found>,
    /// Of all records, whether they match or not.
    pub bytes: usize,
    /// The timestamp of the first of them.
    pub first_ms: Option<i64>,
}

/// How much a lane should find next.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    /// The response has space for so many more records.
    pub wanted: usize,
    /// Forwards: the lane's share of those.
    pub share: usize,
    /// Backwards: about how much a window should hold. An unfinished window is scanned in vain.
    pub window_bytes: usize,
}

pub(crate) struct Lane {
    pub partition: i32,
    /// What is left to scan: of the partition, or of the present window.
    pub place: Place,
    /// The last Fetch had no space for its next batch.
    pub is_starved: bool,
    pub fetches: usize,
    pub has_failed: bool,
    /// Forwards, the fetched batches from `place` on. Backwards, the earliest ones that were fetched.
    pub held: Option<Unread>,
    /// In the order in which the response takes them.
    ready: VecDeque<Found>,
    window: Option<Window>,
}

struct Window {
    /// The offsets before it.
    earlier: Range<i64>,
    width: i64,
    scanned: Scanned,
    /// The timestamp of the earliest record of the finished windows.
    reached_ms: Option<i64>,
}

impl Lane {
    pub(crate) fn forwards(partition: i32, offsets: Range<i64>) -> Lane {
        let (place, ready) =
            (Place { next: offsets.start, end: Some(offsets.end) }, VecDeque::new());
        Lane {
            partition,
            place,
            is_starved: false,
            fetches: 0,
            has_failed: false,
            held: None,
            ready,
            window: None,
        }
    }

    pub(crate) fn backwards(partition: i32, offsets: Range<i64>) -> Lane {
        let next = (offsets.end - FIRST_WIDTH).max(offsets.start);
        let window = Window {
            earlier: offsets.start..next,
            width: FIRST_WIDTH,
            scanned: Scanned::default(),
            reached_ms: None,
        };
        Lane { window: Some(window), ..Lane::forwards(partition, next..offsets.end) }
    }

    pub(crate) fn is_backwards(&self) -> bool {
        self.window.is_some()
    }

    /// Whether the merge must wait for a Fetch of this lane.
    pub(crate) fn is_hungry(&self) -> bool {
        self.ready.is_empty() && !self.place.is_done() && !self.has_failed
    }

    /// The held batches, if they have the next offset to scan.
    pub(crate) fn usable(&self) -> Option<&Unread> {
        let has_next =
            |it: &&Unread| it.open_offsets().is_some_and(|it| it.contains(&self.place.next));
        self.held.as_ref().filter(|it| !self.is_backwards() || has_next(it))
    }

    /// Whether it has anything that the next page could use.
    pub(crate) fn has_leftovers(&self) -> bool {
        self.held.is_some() || !(self.is_backwards() || self.ready.is_empty())
    }

    /// About the memory that it takes between two pages.
    pub(crate) fn kept_bytes(&self) -> usize {
        let ready = self.ready.iter().map(|it| size_of::<Found>() + it.json.len());
        size_of::<Lane>() + self.held_bytes() + ready.sum::<usize>()
    }

    pub(crate) fn held_bytes(&self) -> usize {
        self.held.as_ref().map_or(0, Unread::size_bytes)
    }

    /// Takes over from the lane of the previous page, which has ended where this one begins.
    pub(crate) fn resume(&mut self, previous: Lane) {
        if self.is_backwards() {
            self.held = previous.held;
        } else if !previous.has_failed && self.place.end >= Some(previous.place.next) {
            let place = Place { next: previous.place.next, ..self.place };
            *self = Lane { place, ..previous };
        }
    }

    /// Forwards: where the next request continues.
    pub(crate) fn next_offset(&self) -> i64 {
        self.ready.front().map_or(self.place.next, |found| found.offset)
    }

    /// Backwards: the next request continues before this offset.
    pub(crate) fn before_offset(&self) -> i64 {
        let unscanned_end = self.place.end.unwrap_or(self.place.next);
        self.ready.front().map_or(unscanned_end, |found| found.offset + 1)
    }

    /// Takes what a scan has found up to `place`.
    pub(crate) fn add(&mut self, scanned: Scanned, demand: Demand) {
        let Some(window) = &mut self.window else { return self.ready.extend(scanned.found) };
        window.scanned.found.extend(scanned.found);
        window.scanned.bytes += scanned.bytes;
        window.scanned.first_ms = window.scanned.first_ms.or(scanned.first_ms);
        if !self.place.is_done() {
            return;
        }
        let Scanned { found, bytes, first_ms } = std::mem::take(&mut window.scanned);
        let factor = match demand.wanted.checked_div(found.len()) {
            Some(factor) => (factor as i64).clamp(1, WIDTH_FACTOR),
            None if bytes > 0 => SEARCH_WIDTH_FACTOR,
            None => WIDTH_FACTOR,
        };
        let fitting = window.width.saturating_mul(demand.window_bytes as i64) / bytes.max(1) as i64;
        window.width = window.width.saturating_mul(factor).min(fitting).max(1);
        window.reached_ms = first_ms.or(window.reached_ms);
        self.ready.extend(found.into_iter().rev());
        let next = window.earlier.end.saturating_sub(window.width).max(window.earlier.start);
        self.place = Place { next, end: Some(window.earlier.end) };
        window.earlier.end = next;
    }

    /// Whether it may still find a record that the response should take before one of this time.
    fn may_precede(&self, timestamp_ms: i64) -> bool {
        let reached_ms = self.window.as_ref().and_then(|window| window.reached_ms);
        self.is_hungry() && reached_ms.is_none_or(|reached_ms| reached_ms > timestamp_ms)
    }
}

/// How many offsets each partition may keep so that their lags add up to at most `total_max`, or to
/// one each. None if they already do.
pub(crate) fn lag_limit(mut lags: Vec<i64>, total_max: i64) -> Option<i64> {
    lags.sort_unstable();
    let mut remaining = total_max;
    for (index, lag) in lags.iter().enumerate() {
        let share = (remaining / (lags.len() - index) as i64).max(1);
        if *lag > share {
            return Some(share);
        }
        remaining -= lag;
    }
    None
}

/// The records of a response.
pub(crate) struct Merge {
    pub records: Vec<Found>,
    limit: usize,
    bytes: usize,
}

impl Merge {
    pub(crate) fn of(limit: usize) -> Merge {
        Merge { records: Vec::new(), limit, bytes: 0 }
    }

    /// For how many more records it has space.
    pub(crate) fn wanted(&self) -> usize {
        if self.bytes < RESPONSE_MAX_BYTES {
            self.limit - self.records.len()
        } else {
            0
        }
    }

    /// Takes records in the order of their times. If `is_final`, it waits for no lane.
    pub(crate) fn take(&mut self, lanes: &mut [Lane], is_final: bool) {
        while self.wanted() > 0 {
            let fronts =
                lanes.iter().enumerate().filter_map(|(at, lane)| Some((at, lane.ready.front()?)));
            let first = fronts.min_by_key(|(at, found)| match lanes[*at].is_backwards() {
                true => found.timestamp_ms.saturating_neg(),
                false => found.timestamp_ms,
            });
            let Some((at, found)) = first else { return };
            if !is_final && lanes.iter().any(|lane| lane.may_precede(found.timestamp_ms)) {
                return;
            }
            self.bytes += found.json.len();
            if self.bytes <= RESPONSE_MAX_BYTES || self.records.is_empty() {
                self.records.extend(lanes[at].ready.pop_front());
            }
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
                    json: Vec::new(),
                    lacks_headers: false,
                };
                let (bytes, first_ms) = (some.len(), some.first().copied());
                let found = some.into_iter().map(found).collect();
                let demand = Demand { wanted: merge.wanted(), share: 3, window_bytes: 100 };
                lane.add(Scanned { found, bytes, first_ms }, demand);
            }
            merge.take(lanes, false);
        }
        merge.records.into_iter().map(|it| it.offset).collect()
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
    fn backward_pages_neither_skip_nor_repeat_a_record_across_gaps() {
        let all = Vec::from_iter((3..90).map(|it| it * it * it));
        let logs = [true, false]
            .map(|side| Vec::from_iter(all.iter().copied().filter(|it| (it % 5 < 2) == side)));
        for limit in [1, 4, 100] {
            let (mut before, mut found) = ([1_000_000; 2], Vec::new());
            for _ in 0..100 {
                let mut lanes = before.map(|end| Lane::backwards(0, 9..end));
                found.extend(merged(&logs, &mut lanes, limit));
                before = lanes.map(|lane| lane.before_offset());
            }
            found.reverse();
            assert_eq!((&found, before), (&all, [9, 9]));
        }
    }

    #[test]
    fn only_the_partitions_with_the_most_lag_skip_ahead() {
        assert_eq!(lag_limit(vec![900, 0, 10, 500], 100), Some(45));
        assert_eq!(lag_limit(vec![90, 0, 10], 100), None);
        assert_eq!(lag_limit(vec![5, 5, 5], 1), Some(1));
    }

    #[test]
    fn the_newest_records_are_found_across_wide_gaps() {
        let logs = [vec![1, 5, 999_999], vec![2, 3, 4, 70_000]];
        let mut lanes = [0, 1].map(|number| Lane::backwards(number, 0..1_000_000));
        assert_eq!(merged(&logs, &mut lanes, 5), [999_999, 70_000, 5, 4, 3]);
        assert!(lanes.iter().all(|lane| lane.fetches < 20));
    }
}
