//! The metrics of [`Health`]. Prometheus scrapes every node, so they leave out what only other nodes
//! know. Collected on the shard that responds to the scrape.

use std::collections::BTreeMap;

use crate::metrics::{Labels, Samples};
use crate::shard::health::{Health, Kind};
use crate::shard::Broker;

pub(super) async fn gather(broker: &Broker) -> Samples {
    let (health, mut samples) = (Health::of(broker).await, Samples::default());
    let (none, partitions) = (Labels::none(), health.partitions);
    let help = "Partitions in the cluster without a live leader, as seen by this node.";
    samples.gauge(
        "chronik_partitions_without_leader",
        help,
        &none,
        partitions.without_leader as f64,
    );
    let help = "Partitions led by this node that reject acks=all: the ISR is too small, disks are \
                full, or writes keep failing.";
    samples.gauge(
        "chronik_partitions_refusing_writes",
        help,
        &none,
        partitions.rejecting_here as f64,
    );
    for kind in Kind::ALL {
        let mut by_node = BTreeMap::from([(None, 0.0)]);
        for problem in health.problems.iter().filter(|problem| problem.is(*kind)) {
            *by_node.entry(problem.node).or_default() += 1.0;
        }
        for (node, count) in by_node {
            let node = node.map_or(String::new(), |node| node.to_string());
            let severity = kind.severity().name();
            let labels =
                Labels::of(&[("kind", kind.name()), ("severity", severity), ("node", &node)]);
            let help = "Health problems that this node detects, by kind. The node label names the \
                        node that causes them, if there is exactly one.";
            samples.gauge("chronik_health_problems", help, &labels, count);
        }
    }
    samples
}
