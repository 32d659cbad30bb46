//! Compares the round trips that this node measures with `network.round_trip_ms`, and says what to set. On shard 0.
//!
//! A node measures only its own links. Two others may be up to twice as far from each other as from this one.

use std::time::Duration;

use metadata::NodeId;
use replication::RoundTrip;
use rt::{Rate, RateLimiter};

use crate::config::timings::{NEAR, ROUND_TRIP_MAX};
use crate::shard::Broker;

/// Between two looks. The log names what two of them in a row have found.
const INTERVAL: Duration = Duration::from_secs(5);
const REMINDERS: Rate = Rate::once_in(Duration::from_secs(3600));
/// A busy node responds late, but not every time. A peer that has once responded within this time is near.
const NEAR_MAX: Duration = Duration::from_millis(2);

/// The round trips to the peers that are up.
pub(crate) fn measured(broker: &Broker) -> Vec<(NodeId, RoundTrip)> {
    broker.nodes().network().map(|network| network.round_trips()).unwrap_or_default()
}

/// What to do about a setting that does not fit what this node measures. None if it fits.
pub(crate) fn advice(broker: &Broker) -> Option<String> {
    let peers = broker.nodes().network()?.peers().len();
    judge(broker.timings().round_trip, &measured(broker), peers)
}

/// Runs for as long as the shard lives.
pub(crate) async fn watch(broker: Broker) {
    let mut was_unfit = false;
    let reminders = RateLimiter::default();
    loop {
        broker.shard().sleep(INTERVAL).await;
        let (advice, now) = (advice(&broker), broker.shard().now());
        let lasts = std::mem::replace(&mut was_unfit, advice.is_some());
        if let Some(advice) = advice.filter(|_| lasts && reminders.admits(now, REMINDERS)) {
            tracing::warn!("{advice}");
        }
    }
}

fn judge(setting: Duration, measured: &[(NodeId, RoundTrip)], peers: usize) -> Option<String> {
    let distant = measured.iter().filter(|(_, it)| it.shortest > NEAR_MAX);
    let farthest = distant.max_by_key(|(_, it)| it.median).map(|(node, it)| (*node, it.median));
    let set_ms = setting.as_millis();
    match farthest {
        Some((node, longest)) if longest > setting + setting / 10 + NEAR => {
            let (ms, max_ms) = (longest.as_millis(), ROUND_TRIP_MAX.as_millis());
            let remedy = match ms.next_multiple_of(10) {
                enough if enough <= max_ms => format!(
                    "set network.round_trip_ms to {enough} on every node, or to the highest value that another node names"
                ),
                _ => format!("a cluster supports at most {max_ms} ms, so find out why the link is slow"),
            };
            Some(format!(
                "the round trip from this node to node {node} is {ms} ms, but network.round_trip_ms is {set_ms}: {remedy}"
            ))
        }
        _ if peers == 0 || measured.len() < peers => None,
        _ => {
            let longest = farthest.map_or(NEAR, |(_, longest)| longest);
            // Below 50 ms the setting does not lengthen the election timeout.
            (setting > 4 * longest && set_ms > 50).then(|| {
                let (ms, enough) = (longest.as_millis(), 2 * longest.as_millis());
                format!(
                    "no round trip from this node is above {ms} ms, but network.round_trip_ms is {set_ms}, so failures are \
                     noticed later than they could be: {enough} is enough"
                )
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The shortest and the median round trip to each of two peers, as far as they are measured.
    fn said(setting_ms: u64, times_ms: &[(u64, u64)]) -> String {
        let ms = Duration::from_millis;
        let trip = |&(shortest, median)| RoundTrip { shortest: ms(shortest), median: ms(median) };
        let measured: Vec<_> = (2..).map(NodeId).zip(times_ms.iter().map(trip)).collect();
        judge(ms(setting_ms), &measured, 2).unwrap_or_default()
    }

    #[test]
    fn a_setting_that_does_not_fit_gets_advice() {
        let low = said(1, &[(30, 31), (70, 74)]);
        assert!(low.contains("node 3 is 74 ms") && low.contains("round_trip_ms to 80 on"), "{low}");
        assert!(said(200, &[(290, 300)]).contains("at most 200 ms"));
        assert!(said(150, &[(5, 6), (9, 10)]).ends_with("20 is enough"));
    }

    #[test]
    fn busy_or_missing_peers_cause_no_advice() {
        assert_eq!(said(1, &[(0, 40), (1, 9)]), "");
        assert_eq!(said(80, &[(30, 30), (80, 83)]), "");
        assert_eq!(said(80, &[(30, 30), (50, 50)]), "", "the two others may be 80 ms apart");
        assert_eq!(said(80, &[(1, 1)]), "", "the distant one is down");
    }
}
