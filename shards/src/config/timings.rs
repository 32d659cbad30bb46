//! Everything that follows from the longest round trip between two nodes (`network.round_trip_ms`).
//!
//! The default of 1 ms gives the values for one datacentre. Nothing adapts to the round trip that nodes measure, so a
//! cluster behaves the same way every day. The tests in `tests/simulated/cluster/sites` show for each field what goes
//! wrong without it. Pure values, any shard.

use std::time::Duration;

/// The round trip within one datacentre.
pub const NEAR: Duration = Duration::from_millis(1);
/// The longest round trip for which the fixed time limits of RPCs between nodes leave room.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(200);
/// What one connection is to carry, whatever its round trip.
const CONNECTION_BYTES_PER_SECOND: u64 = 250_000_000;
/// A shorter election timeout is refused: a few retransmissions in a row would cause an election.
pub const ELECTION_MIN_ROUND_TRIPS: u32 = 10;

/// Times and sizes that depend on the distance between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timings {
    pub round_trip: Duration,
    /// How long gossip waits for a response before it asks other nodes to try.
    pub probe_wait: Duration,
    /// Between two probes. It leaves room for that wait and for two more round trips through another node.
    pub probe_period: Duration,
    /// How long gossip waits for the nodes at its configured addresses.
    pub response_wait: Duration,
    /// Unacknowledged append messages to one follower.
    pub messages_in_flight_max: usize,
    /// What a shard may have on its way to followers that were away, beyond the usual window, while clients write.
    pub catch_up_window_bytes: u64,
    /// The compacted batches that a replica is sent for each of its RPCs.
    pub chunk_bytes: u64,
    /// How long a request waits for the markers of its producer's previous transaction.
    pub markers_wait: Duration,
    /// A restore point of the backup does not wait for a commit whose markers take longer than this.
    pub snapshot_markers_wait: Duration,
}

impl Timings {
    pub fn for_round_trip(round_trip: Duration) -> Timings {
        let at_least = |ms, trips: u32| Duration::from_millis(ms).max(round_trip * trips);
        let bytes_in =
            |time: Duration, per_second: u64| time.as_millis() as u64 * per_second / 1000;
        let (ms, distance) = (round_trip.as_millis() as usize, round_trip.saturating_sub(NEAR));
        Timings {
            round_trip,
            probe_wait: at_least(70, 2),
            probe_period: at_least(200, 6),
            response_wait: at_least(50, 2),
            messages_in_flight_max: (4 * ms).max(32),
            catch_up_window_bytes: bytes_in(distance, 200_000_000),
            chunk_bytes: bytes_in(round_trip, 100_000_000)
                .clamp(log::CHUNK_BYTES, log::CHUNK_MAX_BYTES),
            markers_wait: at_least(100, 5),
            snapshot_markers_wait: at_least(400, 5),
        }
    }

    /// The default of `raft.election_timeout_ms`.
    pub fn election_timeout(&self) -> Duration {
        Duration::from_secs(1).max(self.round_trip * 20)
    }

    /// The size to which the kernel must let a socket's buffers grow. Half of it is the kernel's own overhead.
    pub fn socket_buffer_bytes(&self) -> u64 {
        2 * self.round_trip.as_millis() as u64 * CONNECTION_BYTES_PER_SECOND / 1000
    }
}

#[cfg(test)]
mod tests {
    use raft::driver::DriverOptions;

    use super::*;

    #[test]
    fn one_datacentre_has_the_defaults_of_every_part() {
        let (near, driver) = (Timings::for_round_trip(NEAR), DriverOptions::default());
        assert_eq!(near.messages_in_flight_max, driver.messages_in_flight_max);
        assert_eq!(near.catch_up_window_bytes, driver.catch_up_window_bytes);
        assert_eq!(near.chunk_bytes, 512 << 10);
        let times = [
            near.probe_wait,
            near.probe_period,
            near.response_wait,
            near.markers_wait,
            near.snapshot_markers_wait,
            near.election_timeout(),
        ];
        assert_eq!(times.map(|time| time.as_millis()), [70, 200, 50, 100, 400, 1000]);
    }
}
