//! When an empty frame confirms the last frame with records.
//!
//! Any later frame does that. So a shard whose records arrive steadily waits for its next frame
//! instead of writing an empty one in each gap, which would double its writes. Pure.

use std::time::Duration;

use rt::Instant;

const DELAY_MIN: Duration = Duration::from_millis(10);
const DELAY_MAX: Duration = Duration::from_millis(100);
/// Of random gaps, one in fifty is longer than this multiple of their mean.
const GAPS: u32 = 4;

pub(crate) struct Confirming {
    last_frame: Instant,
    mean_gap: Duration,
}

impl Confirming {
    pub(crate) fn new() -> Confirming {
        Confirming { last_frame: Instant::ZERO, mean_gap: DELAY_MAX }
    }

    /// A frame with records has become durable.
    pub(crate) fn note_frame(&mut self, now: Instant) {
        let gap = now - std::mem::replace(&mut self.last_frame, now);
        self.mean_gap = (self.mean_gap * 7 + gap.min(DELAY_MAX * 2)) / 8;
    }

    pub(crate) fn due(&self) -> Instant {
        let is_steady = self.mean_gap < DELAY_MAX / 2;
        let wait = if is_steady { self.mean_gap * GAPS } else { Duration::ZERO };
        self.last_frame + wait.clamp(DELAY_MIN, DELAY_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_steady_trickle_is_confirmed_later() {
        let delay_ms = |gap_ms| {
            let (mut confirming, mut now) = (Confirming::new(), Instant::ZERO);
            for _ in 0..100 {
                now = now + Duration::from_millis(gap_ms);
                confirming.note_frame(now);
            }
            (confirming.due() - now).as_millis()
        };
        assert_eq!([1, 16, 40, 60, 5000].map(delay_ms), [10, 64, 100, 10, 10]);
    }
}
