//! The window under random events, against a model with one entry for each offset. `tests/differential` compares single
//! steps with Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use rt::Instant;

use super::window::{Holder, Piece, Rules, Verdict, Wanted, Window};

const END: i64 = 400;
const RULES: Rules = Rules { delivery_limit: 4, window_limit: 25, has_dead_letters: true };

fn holder(session: u64) -> Holder {
    Holder { group: "g".into(), member: session.to_string().into(), session }
}

/// Batches of 1 to 60 offsets, of which every fifth is a gap.
fn log() -> Vec<Piece> {
    let ends = [3, 4, 14, 74, 80, 81, 82, 100, 160, 260, 261, 270, 300, 340, 370, END];
    let starts = [0].into_iter().chain(ends);
    starts
        .zip(ends)
        .enumerate()
        .map(|(at, (start, end))| Piece { offsets: start..end, is_gap: at % 5 == 4 })
        .collect()
}

#[derive(Default)]
struct Model {
    window: Window,
    held: BTreeMap<i64, u64>,
    counts: BTreeMap<i64, u8>,
    /// Accepted, or written as a dead letter.
    done: BTreeSet<i64>,
    log_start: i64,
}

impl Model {
    fn acquire(&mut self, session: u64, records: i64, is_exact: bool) -> usize {
        self.window.follow_log_start(self.log_start);
        let isolated = self.window.next_isolated(RULES);
        let Some(from) = self.window.next_offset(RULES) else { return 0 };
        let pieces = Vec::from_iter(log().into_iter().filter(|it| it.offsets.end > from));
        let (wanted, until) = (
            Wanted { records, is_exact, range_records: 5 },
            Instant::ZERO + Duration::from_secs(session),
        );
        let (acquired, mut count) =
            (self.window.acquire(&pieces, (&holder(session), until), (wanted, isolated), RULES), 0);
        for it in acquired {
            for offset in it.offsets {
                assert!(
                    offset >= self.log_start
                        && log().iter().any(|it| !it.is_gap && it.offsets.contains(&offset))
                );
                assert!(
                    !self.done.contains(&offset) && self.held.insert(offset, session).is_none(),
                    "{offset} returns"
                );
                assert_eq!(
                    self.counts.insert(offset, it.delivery_count).unwrap_or(0) + 1,
                    it.delivery_count
                );
                assert!(it.delivery_count <= RULES.delivery_limit);
                count += 1;
            }
        }
        assert!(!is_exact || count as i64 <= records);
        count
    }

    fn acknowledge(&mut self, session: u64, offsets: &[i64], verdict: Verdict) {
        let all = Vec::from_iter(offsets.iter().map(|it| (*it..it + 1, verdict)));
        let before = self.window.stored();
        let outcome = self.window.acknowledge(
            &holder(session),
            &all,
            Instant::ZERO + Duration::from_secs(session),
            RULES,
        );
        let floor = before.start.unwrap();
        assert_eq!(
            outcome.is_ok(),
            offsets.iter().all(|it| *it < floor || self.held.get(it) == Some(&session))
        );
        match outcome {
            Ok(()) if verdict != Verdict::Renew => self.held.retain(|it, _| !offsets.contains(it)),
            _ => assert_eq!(self.window.stored(), before),
        }
        self.done.extend(offsets.iter().filter(|_| outcome.is_ok() && verdict == Verdict::Accept));
    }

    fn write_letters(&mut self) {
        let letters = Vec::from_iter(self.window.dead_letters().map(|it| it.0));
        self.window.archive(letters.iter().copied());
        self.done.extend(letters);
    }

    fn step(&mut self, (kind, session, number): (u8, u64, u8)) {
        let own = self.held.iter().filter(|(_, it)| **it == session).map(|(offset, _)| *offset);
        let some = Vec::from_iter(own.step_by(1 + usize::from(number % 3)));
        match kind {
            0..=3 => drop(self.acquire(session, 1 + i64::from(number % 30), kind == 0)),
            4..=8 => {
                let verdicts = [
                    Verdict::Accept,
                    Verdict::Release,
                    Verdict::Release,
                    Verdict::Reject,
                    Verdict::Renew,
                ];
                self.acknowledge(session, &some, verdicts[usize::from(kind - 4)]);
            }
            9 => self.acknowledge(session, &[number.into()], Verdict::Accept),
            10 => {
                self.window.release(session, RULES);
                self.held.retain(|_, it| *it != session);
            }
            11 => {
                self.window.expire(Instant::ZERO + Duration::from_secs(session), RULES);
                self.held.retain(|_, it| *it > session);
            }
            12 => {
                let stored = self.window.stored();
                self.window = Window::new(stored.start.unwrap(), &stored.runs);
                self.window.follow_log_start(self.log_start);
                std::mem::take(&mut self.held)
                    .keys()
                    .for_each(|it| *self.counts.get_mut(it).unwrap() -= 1);
            }
            13 if number < 60 => {
                self.log_start += i64::from(number % 10);
                self.window.follow_log_start(self.log_start);
            }
            _ => self.write_letters(),
        }
        assert!(self.window.runs() <= 2 * RULES.window_limit as usize + 1);
    }
}

proptest! {
    #[test]
    fn no_record_is_lost_and_no_finished_one_returns(steps in prop::collection::vec((0..15u8, 1..4u64, any::<u8>()), 0..150)) {
        let mut model = Model::default();
        steps.into_iter().for_each(|step| model.step(step));
        model.step((11, 9, 0));
        for _ in 0..2 * END {
            model.write_letters();
            model.acquire(1, 10, false);
            model.acknowledge(1, &Vec::from_iter(model.held.keys().copied()), Verdict::Accept);
        }
        prop_assert_eq!(model.window.stored().start, Some(END));
        let mut records = log().into_iter().filter(|it| !it.is_gap).flat_map(|it| it.offsets);
        prop_assert!(records.all(|it| it < model.log_start || model.done.contains(&it)));
    }
}
