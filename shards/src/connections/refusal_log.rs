//! Logs the connections that one listener refuses, at a limited rate.
//!
//! Each line says how many refusals were not logged before it.

use std::fmt::Display;
use std::net::IpAddr;
use std::time::Duration;

use rt::{Instant, Rate, RateLimiter};

/// Refused connections are logged at most once in this time, because refused clients try again.
const REFUSAL_LINE_EVERY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct RefusalLog {
    limiter: RateLimiter,
    unsaid: u64,
}

impl RefusalLog {
    pub(super) fn refused(&mut self, peer: IpAddr, refusal: impl Display, now: Instant) {
        if !self.limiter.admits(now, Rate::once_in(REFUSAL_LINE_EVERY)) {
            self.unsaid += 1;
            return;
        }
        let unsaid = std::mem::take(&mut self.unsaid);
        match unsaid {
            0 => tracing::warn!(%peer, "connection refused: {refusal}"),
            _ => tracing::warn!(%peer, "connection refused: {refusal}; {unsaid} earlier ones were \
                                        not logged"),
        }
    }
}
