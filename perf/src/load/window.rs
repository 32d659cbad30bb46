//! When the requests of one producer may begin, and when those in flight were due.
//!
//! The unit of its schedule is a request. Without a rate, a request is due as soon as there is space
//! for it. It does no I/O.

use std::collections::VecDeque;

use super::clock::Schedule;
use super::driver::Next;
use super::period::Period;
use crate::error::PerfError;

pub(crate) struct Window {
    schedule: Schedule,
    /// The requests of this schedule that have begun.
    begun: u64,
    /// Of the requests without a response: `due_ns.len() <= in_flight_max`.
    due_ns: VecDeque<u64>,
    in_flight_max: usize,
}

impl Window {
    pub(crate) fn new(in_flight_max: usize, schedule: Schedule) -> Window {
        Window { schedule, begun: 0, due_ns: VecDeque::new(), in_flight_max }
    }

    /// The requests in flight keep their due times.
    pub(crate) fn reschedule(&mut self, schedule: Schedule) {
        self.schedule = schedule;
        self.begun = 0;
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.due_ns.len()
    }

    /// Begins a request if one is due and has space, and returns when it was due.
    pub(crate) fn begin(&mut self, now_ns: u64) -> Option<u64> {
        let due_ns = self.next_due_ns(now_ns).filter(|due_ns| *due_ns <= now_ns)?;
        self.due_ns.push_back(due_ns);
        self.begun += 1;
        Some(due_ns)
    }

    /// What to wait for if no request can begin.
    pub(crate) fn wait(&self, now_ns: u64) -> Next {
        self.next_due_ns(now_ns).map_or(Next::WaitForResponse, Next::WaitUntil)
    }

    /// Ends the oldest request, and records its latency.
    pub(crate) fn end(&mut self, now_ns: u64, period: &mut Period) -> Result<(), PerfError> {
        let due_ns = self.due_ns.pop_front().ok_or(PerfError::Malformed("no request"))?;
        period.latency_us.saturating_record((now_ns - due_ns) / 1_000);
        Ok(())
    }

    fn next_due_ns(&self, now_ns: u64) -> Option<u64> {
        let Window { schedule, begun, .. } = self;
        let due_ns = if schedule.is_paced() { schedule.due_ns(*begun) } else { now_ns };
        (self.in_flight() < self.in_flight_max && *begun < schedule.records()).then_some(due_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_window_opens_with_a_response() {
        let mut window = Window::new(2, Schedule::UNPACED);
        assert_eq!([7, 8, 9].map(|now_ns| window.begin(now_ns)), [Some(7), Some(8), None]);
        assert_eq!(window.wait(9), Next::WaitForResponse);
        window.end(10, &mut Period::default()).unwrap();
        assert_eq!(window.begin(11), Some(11));
    }

    #[test]
    fn latency_counts_from_the_due_time() {
        let mut window = Window::new(1, Schedule::share(1_000, 1e6, None, 0, 1));
        assert_eq!((window.begin(0), window.wait(0)), (None, Next::WaitUntil(1_000)));
        assert_eq!(window.begin(50_000), Some(1_000));
        let mut period = Period::default();
        window.end(51_000, &mut period).unwrap();
        assert_eq!(period.latency_us.max(), 50);
        assert!(window.end(52_000, &mut period).is_err());
    }
}
