//! What `network.round_trip_ms` means for the election timeout: its default, and its lowest value.

use shards::config::timings::{Timings, ELECTION_MIN_ROUND_TRIPS};
use shards::config::ReplicationOptions;

use super::{Origin, Resolver, Value};

const ROUND_TRIP: &str = "network.round_trip_ms";
const ELECTION: &str = "raft.election_timeout_ms";

impl Resolver {
    pub(super) fn derive_from_round_trip(&mut self) {
        let Some((value, _)) = self.chosen.get(ROUND_TRIP) else { return };
        let timeout = Timings::for_round_trip(value.millis()).election_timeout();
        if timeout != ReplicationOptions::default().election_timeout {
            let value = Value::Integer(timeout.as_millis() as i64);
            self.chosen.entry(ELECTION).or_insert((value, Origin::RoundTrip));
        }
    }
}

pub(super) fn contradiction(options: &ReplicationOptions) -> Option<String> {
    let (round_trip, timeout) = (options.timings.round_trip, options.election_timeout);
    let lowest = round_trip * ELECTION_MIN_ROUND_TRIPS;
    (timeout < lowest).then(|| {
        format!(
            "{ELECTION} is {}, and {ROUND_TRIP} is {}: a few lost packets would cause an election\n  hint: remove \
             {ELECTION}, or set it to {} or more",
            timeout.as_millis(),
            round_trip.as_millis(),
            lowest.as_millis()
        )
    })
}
