//! A producer that sends prebuilt requests round-robin, again and again.
//!
//! It encodes nothing, so it costs the client almost nothing. It does no I/O, so `perf/hosts` also
//! runs it in the simulator.

use bytes::Bytes;

use super::clock::Schedule;
use super::driver::{Client, Next};
use super::period::Period;
use super::window::Window;
use crate::error::PerfError;

/// Fails unless a response reports success.
pub type Check = fn(&[u8]) -> Result<(), PerfError>;

pub struct Replay {
    /// Whole frames; never empty.
    requests: Vec<Bytes>,
    window: Window,
    check: Check,
    /// The index of the request that is being written.
    current: usize,
    /// The requests that have begun, and that `poll` has not announced yet.
    queued: usize,
}

impl Replay {
    /// The unit of the schedule is a request.
    pub fn new(
        requests: Vec<Bytes>,
        in_flight_max: usize,
        schedule: Schedule,
        check: Check,
    ) -> Replay {
        let window = Window::new(in_flight_max, schedule);
        Replay { current: requests.len() - 1, requests, window, check, queued: 0 }
    }

    /// The same as [`Client::request`], for a caller that keeps it.
    pub fn frame(&self) -> &Bytes {
        &self.requests[self.current]
    }

    pub fn in_flight(&self) -> usize {
        self.window.in_flight()
    }

    fn begin_all(&mut self, now_ns: u64) {
        while self.window.begin(now_ns).is_some() {
            self.queued += 1;
        }
    }
}

impl Client for Replay {
    type Results = Period;

    fn poll(&mut self, now_ns: u64) -> Result<Next, PerfError> {
        self.begin_all(now_ns);
        if self.queued == 0 {
            return Ok(self.window.wait(now_ns));
        }
        let copies = if self.requests.len() == 1 { self.queued } else { 1 };
        self.queued -= copies;
        self.current = (self.current + 1) % self.requests.len();
        Ok(Next::Send { copies })
    }

    fn request(&self) -> &[u8] {
        self.frame()
    }

    fn receive(
        &mut self,
        response: &[u8],
        now_ns: u64,
        period: &mut Period,
    ) -> Result<(), PerfError> {
        (self.check)(response)?;
        self.window.end(now_ns, period)?;
        // The next request begins now, so its latency includes the wait for a full socket.
        self.begin_all(now_ns);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_request_fills_the_window_at_once_and_several_go_round_robin() {
        let replay = |frames: &[&'static str]| {
            let requests = frames.iter().copied().map(Bytes::from).collect();
            Replay::new(requests, 3, Schedule::UNPACED, |_| Ok(()))
        };
        assert_eq!(replay(&["a"]).poll(0).unwrap(), Next::Send { copies: 3 });
        let mut several = replay(&["a", "b"]);
        for expected in [b"a", b"b", b"a"] {
            assert_eq!(several.poll(0).unwrap(), Next::Send { copies: 1 });
            assert_eq!(several.request(), expected);
        }
        assert_eq!(several.poll(0).unwrap(), Next::WaitForResponse);
    }
}
