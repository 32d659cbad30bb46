//! Metrics of the round trips between this node and the others. Collected on the shard that serves the scrape.

use std::time::Duration;

use metadata::NodeId;
use replication::RoundTrip;

use crate::metrics::{Labels, Samples};
use crate::shard::nodes::distances;
use crate::shard::Broker;

pub(crate) struct Distances {
    setting: Duration,
    measured: Vec<(NodeId, RoundTrip)>,
}

impl Distances {
    pub(crate) fn gather(broker: &Broker) -> Distances {
        Distances { setting: broker.timings().round_trip, measured: distances::measured(broker) }
    }

    pub(crate) fn add_to(&self, samples: &mut Samples) {
        let (name, help) = (
            "chronik_round_trip_setting_seconds",
            "Configured maximum round-trip time between nodes (network.round_trip_ms).",
        );
        samples.gauge(name, help, &Labels::none(), self.setting.as_secs_f64());
        let help = "Median of the last 50 round-trip times to a live peer.";
        for (node, RoundTrip { median, .. }) in &self.measured {
            let labels = Labels::of(&[("peer", &node.to_string())]);
            samples.gauge("chronik_peer_round_trip_seconds", help, &labels, median.as_secs_f64());
        }
    }
}
