//! What holds for a window after each [`Window::settle`].
//!
//! The check visits every record, so only tests and the simulator run it. Pure.

use coordinators::consumer_groups::share_protocol::RecordState::{Available, Finished};

use super::{Rules, Window};

impl Window {
    /// # Panics
    /// If an invariant is broken.
    pub(crate) fn check(&self, rules: Rules) {
        let mut end = self.start;
        for run in &self.runs {
            assert!(run.offsets.start == end && run.length() > 0, "the runs are consecutive");
            assert!(!run.must_wait && !run.is_dead(), "a released or dead record is parked");
            assert!(run.lock.is_none() || run.state == Available && run.delivery_count > 0);
            assert!(run.key.is_none() || run.state == Available && run.length() == 1);
            assert!(run.state != Finished || run.delivery_count == 0);
            end = run.offsets.end;
        }
        let first = self.stored_in(self.start..self.start + 1);
        assert!(first.runs.iter().all(|run| run.state != Finished), "the first record is open");

        let delivered = self.runs.iter().filter_map(|run| Some((run.key?, run.offsets.start)));
        let scheduled = self.waiting.check(delivered.collect());
        self.letters.check();
        let mut parked_end = self.start;
        for (offsets, _) in self.parked_in(i64::MIN..i64::MAX) {
            let mut runs = self.runs_in(offsets.clone());
            let is_inside = parked_end <= offsets.start && offsets.end <= end;
            assert!(is_inside && runs.all(|run| run.state == Finished), "it is only parked, once");
            parked_end = offsets.end;
        }
        for (offsets, _) in self.waiting.ranges(i64::MIN) {
            let unread_end = if rules.is_ordered { end } else { self.loaded_end };
            let mut known = offsets.filter(|it| !(self.read_end..unread_end).contains(it));
            assert!(
                known.all(|it| scheduled.binary_search(&it).is_ok()),
                "a parked record gets its turn"
            );
        }
    }
}
