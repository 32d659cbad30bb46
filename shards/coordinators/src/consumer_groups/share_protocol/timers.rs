//! Keeps the timers of a window's notes disjoint and few.
//!
//! A timer says that the records in its range were released by its time, if they have its delivery
//! count. A later time is always true too, so timers are combined by taking the latest one. Pure.

use std::collections::BinaryHeap;

use super::notes::{Timer, TIMERS_MAX};

/// Fewer than this many of the oldest timers keep their exact times, because they have the most to
/// lose. Each of them can also split a run of others.
const EXACT: usize = TIMERS_MAX / 4;

/// Sorts them by delivery count and offset. Where they overlap, the latest time holds.
pub(super) fn disjoint(mut timers: Vec<Timer>) -> Vec<Timer> {
    timers.sort_by_key(|it| (it.delivery_count, it.offsets.start));
    let mut parts = Vec::new();
    for same in timers.chunk_by(|a, b| a.delivery_count == b.delivery_count) {
        let (mut rest, mut begun, mut from) = (same.iter().peekable(), BinaryHeap::new(), 0);
        loop {
            while let Some(timer) = rest.next_if(|it| it.offsets.start <= from) {
                begun.push((timer.since_ms, timer.offsets.end));
            }
            while begun.peek().is_some_and(|(_, end)| *end <= from) {
                begun.pop();
            }
            let ends = [begun.peek().map(|it| it.1), rest.peek().map(|it| it.offsets.start)];
            let Some(to) = ends.into_iter().flatten().min() else { break };
            let (delivery_count, offsets) = (same[0].delivery_count, from..to);
            parts.extend(begun.peek().map(|it| Timer { delivery_count, offsets, since_ms: it.0 }));
            from = to;
        }
    }
    join(&mut parts, |a, b| a.offsets.end == b.offsets.start && a.since_ms == b.since_ms);
    parts
}

/// Joins neighbours whose times lie in the same interval, which doubles until few enough are left.
/// The intervals are aligned, so doing this again and again does not move a time further.
///
/// The timers must be disjoint, and every released record must have one.
pub(super) fn coarsen(timers: &mut Vec<Timer>) {
    let mut times = Vec::from_iter(timers.iter().map(|it| it.since_ms));
    let exact_end = *times.select_nth_unstable(EXACT).1;
    for bits in 0..i64::BITS {
        join(timers, |a, b| {
            a.since_ms.min(b.since_ms) >= exact_end && a.since_ms >> bits == b.since_ms >> bits
        });
        if timers.len() <= TIMERS_MAX {
            return;
        }
    }
}

fn join(timers: &mut Vec<Timer>, is_near: impl Fn(&Timer, &Timer) -> bool) {
    timers.dedup_by(|next, timer| {
        let is_joined = timer.delivery_count == next.delivery_count && is_near(timer, next);
        if is_joined {
            timer.offsets.end = next.offsets.end;
            timer.since_ms = timer.since_ms.max(next.since_ms);
        }
        is_joined
    });
}

#[cfg(test)]
mod tests {
    use super::super::notes::Notes;
    use super::super::{RecordState, Run, Window};
    use super::*;

    const COUNT: i64 = 3 * TIMERS_MAX as i64;
    const CLOCK_MS: i64 = 100_000;

    fn window(delivery_count: impl Fn(i64) -> u8) -> Window {
        let finished = Run { length: 1, state: RecordState::Finished, delivery_count: 0 };
        let open = |at| Run {
            state: RecordState::Available,
            delivery_count: delivery_count(at),
            ..finished
        };
        Window { start: Some(0), runs: (0..COUNT).flat_map(|at| [open(at), finished]).collect() }
    }

    fn timer(at: i64, delivery_count: u8, since_ms: i64) -> Timer {
        Timer { delivery_count, offsets: 2 * at..2 * at + 1, since_ms }
    }

    fn store(notes: &mut Notes, window: &Window, may_join: bool) {
        notes.prune(window);
        notes.limit_timers(window, may_join);
        assert!(notes.timers.len() <= TIMERS_MAX);
    }

    #[test]
    fn too_many_timers_are_rounded_up_and_the_oldest_stay_exact() {
        for (step, loss_max) in [(1, 4), (7919, COUNT)] {
            let (window, since) = (window(|_| 1), |at| at * step % COUNT);
            let timers = (0..COUNT).map(|at| timer(at, 1, since(at))).collect();
            let mut notes = Notes { clock_ms: CLOCK_MS, timers, ..Notes::default() };
            store(&mut notes, &window, true);
            for at in 0..COUNT {
                let loss = CLOCK_MS - since(at) - notes.waited_ms(2 * at, 1).unwrap();
                let most = if since(at) < EXACT as i64 { 0 } else { loss_max };
                assert!((0..=most).contains(&loss), "{at} loses {loss} ms");
            }
            let before = notes.clone();
            notes.start_missing_timers(&window);
            store(&mut notes, &window, true);
            assert_eq!(notes, before);
        }
    }

    #[test]
    fn no_record_gets_the_earlier_time_of_its_neighbours() {
        // Record 7 has another count at first, and the timer of record 9 was dropped.
        let others = (0..COUNT).filter(|at| ![7, 9].contains(at));
        let timers = others.map(|at| timer(at, 2, 0)).collect();
        let mut notes = Notes { clock_ms: CLOCK_MS, timers, ..Notes::default() };
        store(&mut notes, &window(|at| if at == 7 { 1 } else { 2 }), true);
        notes.timers.push(timer(7, 2, CLOCK_MS - 5));
        store(&mut notes, &window(|_| 2), false);
        let waited = [6, 7, 8, 9, 10].map(|at| notes.waited_ms(2 * at, 2).unwrap());
        assert_eq!(waited, [CLOCK_MS, 5, CLOCK_MS, 0, CLOCK_MS]);
    }

    #[test]
    fn an_older_node_gets_no_timer_for_several_releases() {
        let timers = Vec::from_iter((0..COUNT).map(|at| timer(at, 1, at)));
        let mut notes = Notes { clock_ms: CLOCK_MS, timers: timers.clone(), ..Notes::default() };
        store(&mut notes, &window(|_| 1), false);
        assert_eq!(notes.timers, timers[..TIMERS_MAX]);
    }
}
