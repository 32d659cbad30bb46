//! Why the balancer must begin no reassignment now: a fault, an upgrade, or the work of an operator.
//!
//! Each result is a sentence for `cluster status`, without a capital or a full stop. On shard 0.

use std::time::Duration;

use metadata::BALANCING_LEVEL;
use rt::Yielder;

use crate::shard::controller::levels::Release;
use crate::shard::health::{Health, Kind, Severity};
use crate::shard::Broker;

const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// The warnings that are faults of a node. All critical problems are obstacles too.
const FAULTS: [Kind; 3] =
    [Kind::NodeUnresponsive, Kind::DirectoryOffline, Kind::ReplicasWithoutNode];

/// What this node knows without asking others or visiting partitions.
pub(super) fn quick(broker: &Broker) -> Option<String> {
    let image = broker.image();
    if image.format_level() < BALANCING_LEVEL {
        return Some(format!("it needs format level {BALANCING_LEVEL}: upgrade all nodes, and run `chronik-server cluster upgrade`"));
    }
    for node in image.brokers().map(|node| node.id).filter(|node| !image.stands_by(*node)) {
        if let Err(reason) = broker.cluster().view_of(node).is_settled() {
            return Some(format!("node {node} {reason}"));
        }
    }
    if image.restore().is_some() {
        return Some("a restore is running".to_owned());
    }
    let has_others = image.tally().reassigning.len() > image.balancing().running(&image).count();
    has_others.then(|| "other reassignments are running".to_owned())
}

pub(super) async fn thorough(broker: &Broker) -> Option<String> {
    if let Some(obstacle) = quick(broker) {
        return Some(obstacle);
    }
    let image = broker.image();
    let nodes = Vec::from_iter(image.staying().map(|node| node.id));
    let releases = broker.releases(nodes.clone(), RELEASE_TIMEOUT).await;
    for node in nodes {
        match releases.get(&node) {
            None => return Some(format!("node {node} has not reported its release")),
            Some(release) if *release != Release::own() => {
                return Some(format!("node {node} runs another release"));
            }
            Some(_) => {}
        }
    }
    let mut problems = Health::of(broker).await.with_peers(broker).await.into_iter();
    let fault = problems.find(|problem| {
        problem.severity == Severity::Critical || FAULTS.iter().any(|kind| problem.is(*kind))
    });
    if let Some(fault) = fault {
        return Some(fault.text);
    }
    let mut yielder = Yielder::in_background(broker.shard());
    for topic in image.topics() {
        for (number, partition) in topic.partitions.iter().enumerate() {
            let mut replicas = partition.replicas.iter();
            let in_sync = broker.cluster().in_sync(&image, partition.group);
            if partition.reassignment.is_none()
                && replicas.any(|replica| !in_sync.contains(&replica.node))
            {
                return Some(format!(
                    "partition {number} of topic {} is under-replicated",
                    topic.name
                ));
            }
            yielder.step().await;
        }
    }
    quick(broker)
}
