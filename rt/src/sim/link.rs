//! One direction of a long link between two nodes: delay, jitter, loss and bandwidth.
//!
//! Fault model. All connections of the direction share its bandwidth, in the order of their writes. As with TCP's
//! congestion control, each keeps the link busy and adds a short queue, so a small write is not held up for long.
//! A lost write is sent again after a timeout that doubles with each further loss, and later writes wait behind it.
//! A lost datagram is gone. Slow start is not simulated. Pure: time and randomness are arguments.

use std::time::Duration;

/// Linux waits at least so long, and a round trip, before it sends a segment again.
const RETRANSMISSION_MIN_NS: u64 = 200_000_000;
/// How long the bytes of one connection queue for the link at most.
const QUEUE_NS: u64 = 20_000_000;
/// The smallest congestion window.
const WINDOW_MIN_BYTES: u64 = 4 << 10;

/// The properties of a link in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The mean delay of this direction.
    pub delay: Duration,
    /// Each delay differs from the mean by up to this share.
    pub jitter_percent: u8,
    /// The chance that a write or a datagram is lost. Less than a million.
    pub loss_per_million: u32,
    /// None: no limit.
    pub bytes_per_second: Option<u64>,
    /// What one connection carries in a round trip: the size of its socket buffers.
    pub window_bytes: usize,
}

impl Link {
    /// One direction of a link without jitter, loss or a limit of its bandwidth, between hosts with large buffers.
    pub fn with_round_trip(round_trip: Duration) -> Link {
        Link {
            delay: round_trip / 2,
            jitter_percent: 0,
            loss_per_million: 0,
            bytes_per_second: None,
            window_bytes: 32 << 20,
        }
    }

    pub(super) fn delay_ns(&self, rng: &mut fastrand::Rng) -> u64 {
        let mean = self.delay.as_nanos() as u64;
        let jitter = mean / 100 * u64::from(self.jitter_percent.min(100));
        rng.u64(mean - jitter..=mean + jitter)
    }

    pub(super) fn loses(&self, rng: &mut fastrand::Rng) -> bool {
        rng.u32(..1_000_000) < self.loss_per_million
    }

    /// How much later a write arrives because it was lost, perhaps several times.
    pub(super) fn retransmissions_ns(&self, rng: &mut fastrand::Rng) -> u64 {
        let timeout = RETRANSMISSION_MIN_NS + 2 * self.delay.as_nanos() as u64;
        (0..10).take_while(|_| self.loses(rng)).map(|losses| timeout << losses).sum()
    }

    /// The bytes of one connection that may be on their way or unread. Acknowledgements are not simulated, and would
    /// take the other half of the round trip, so this is half of the window.
    pub(super) fn flight_max_bytes(&self) -> usize {
        let time_ns = u128::from(QUEUE_NS) + self.delay.as_nanos();
        let fills = |rate: u64| (u128::from(rate) * time_ns / 1_000_000_000) as u64;
        let congestion = self.bytes_per_second.map_or(u64::MAX, fills).max(WINDOW_MIN_BYTES);
        congestion.min(self.window_bytes as u64 / 2) as usize
    }
}

/// A link and its traffic.
pub(super) struct BusyLink {
    pub(super) link: Link,
    /// When it has sent all that was written.
    free_at: u64,
}

impl BusyLink {
    pub(super) fn new(link: Link) -> BusyLink {
        BusyLink { link, free_at: 0 }
    }

    /// Sends bytes. Returns when they arrive unless they are lost.
    pub(super) fn carry(&mut self, bytes: usize, now: u64, rng: &mut fastrand::Rng) -> u64 {
        let takes = |rate: u64| bytes as u64 * 1_000_000_000 / rate.max(1);
        self.free_at = self.free_at.max(now) + self.link.bytes_per_second.map_or(0, takes);
        self.free_at + self.link.delay_ns(rng)
    }
}
