//! `GET /cluster/status`: the cluster as this node sees it, as JSON for scripts.

use std::time::Duration;

use metadata::{Image, NodeId, META_GROUP};
use replication::RoundTrip;
use serde_json::{json, Value};

use super::documents::{
    ClusterStatus, DecommissionProgress, Member, NodeStatus, PartitionCounts, Rack, Verbatim,
};
use crate::api::Admin;
use crate::cluster::balancer;
use crate::cluster::membership::survival::{self, RackLoss};
use crate::config::leader_racks;
use crate::shard::health::Health;
use crate::shard::nodes::links::Links;
use crate::shard::nodes::{distances, raft_address};
use crate::shard::Broker;

/// How long the response waits for a node to name its release.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);
/// The maximum number of warnings about unknown racks.
const UNKNOWN_RACKS_MAX: usize = 10;

/// What the loss of each rack would do.
fn racks(broker: &Broker, image: &Image, links: &Links) -> Vec<Verbatim<Rack>> {
    let rack = |loss: &RackLoss<'_>| Rack {
        name: loss.rack.to_owned(),
        nodes: loss.nodes.iter().map(|node| node.0).collect(),
        survives_loss: loss.is_survived(),
        metadata_survives: loss.metadata_survives,
        partitions_at_risk: loss.partitions_at_risk,
        topics_at_risk: loss.topics_at_risk.iter().map(|name| name.to_string()).collect(),
    };
    let in_sync = |group| broker.leadership(group).in_sync;
    survival::losses(broker, image, links, in_sync).iter().map(|it| rack(it).into()).collect()
}

/// Settings that do not fit the cluster, each with what to do.
pub fn warnings(broker: &Broker, image: &Image) -> Vec<String> {
    let unknown = leader_racks::unknown(image).into_iter().take(UNKNOWN_RACKS_MAX);
    let unknown = unknown.map(|(name, topic)| {
        let of = topic.map_or("the cluster".to_owned(), |topic| format!("topic {topic}"));
        format!("leader.racks of {of} names the rack {name:.100}, which no node has: correct it, or start a node with that --rack")
    });
    distances::advice(broker).into_iter().chain(without_rack(image)).chain(unknown).collect()
}

/// Such nodes would survive the loss of any rack, wherever they stand.
fn without_rack(image: &Image) -> Option<String> {
    let nodes = image.brokers().filter(|node| node.rack.is_none());
    let ids: Vec<String> = nodes.map(|node| node.id.to_string()).collect();
    (!ids.is_empty() && ids.len() < image.brokers().len()).then(|| {
        format!("these nodes have no rack, so each counts as a site of its own: {}; start them with --rack", ids.join(", "))
    })
}

/// The median round trip from this node to another one, in milliseconds.
fn round_trip_ms(measured: &[(NodeId, RoundTrip)], node: NodeId) -> Option<f64> {
    let (_, found) = measured.iter().find(|(peer, _)| *peer == node)?;
    Some(found.median.as_micros() as f64 / 1e3)
}

fn alive(broker: &Broker) -> Vec<NodeId> {
    broker.image().brokers().map(|it| it.id).filter(|it| broker.nodes().is_alive(*it)).collect()
}

/// The leader of the metadata, if it is reachable. A node that stands alone needs no election.
pub fn controller(broker: &Broker) -> Option<NodeId> {
    let alone = broker.nodes().network().is_none().then(|| broker.node_id());
    alone.or_else(|| broker.leadership(META_GROUP).leader.filter(|it| broker.nodes().is_alive(*it)))
}

/// Where Kafka clients reach a node. If this node advertises no host, it is the address that it listens on,
/// or else the host by which the caller has reached it.
pub fn address(broker: &Broker, node: &metadata::Broker, reached: Option<&str>) -> Option<String> {
    let endpoint = node.endpoints.first()?;
    let own = || {
        let bound = broker.options().listeners().first()?.bind.ip();
        (!bound.is_unspecified()).then(|| bound.to_string()).or(reached.map(str::to_owned))
    };
    let host = match endpoint.host.as_str() {
        "" if node.id == broker.node_id() => own()?,
        host => host.to_owned(),
    };
    (!host.is_empty()).then(|| raft_address(&host, endpoint.port))
}

/// The nodes that are listed under `[[peers]]` and have never served.
fn not_joined(broker: &Broker, image: &Image) -> Vec<NodeStatus> {
    let listed = broker.nodes().membership().map(|it| it.peers.clone()).unwrap_or_default();
    let missing = listed.iter().filter(|peer| image.broker(peer.node).is_none()).map(|peer| {
        let (id, raft_address) = (peer.node.0, Some(peer.address.clone()));
        NodeStatus { id, raft_address, votes: Some(false), ..NodeStatus::default() }
    });
    missing.collect()
}

/// The whole response, for a caller that has reached this node by that host.
pub(crate) async fn status(broker: &Broker, reached: Option<&str>) -> Value {
    let balancer = broker.shard().spawn(balancer::status(broker.clone()));
    let releases = broker.releases(alive(broker), RELEASE_TIMEOUT).await;
    let links = survival::links(broker).await;
    let health = Health::of(broker).await;
    let problems = health.with_peers(broker).await;
    let image = broker.image();
    let (mut leads, mut under_replicated) = (Vec::new(), 0);
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let mut count = 0;
    for partition in partitions {
        let found = broker.leadership(partition.group);
        let leader = found.leader.filter(|node| broker.nodes().is_heard_of(*node));
        count += 1;
        let in_sync =
            found.in_sync.iter().filter(|node| !broker.cluster().is_draining(**node)).count();
        under_replicated += usize::from(in_sync < partition.replicas.len());
        leads.extend(leader);
    }
    let led_by = |node: NodeId| leads.iter().filter(|leader| **leader == node).count();
    let (voters, measured) = (broker.nodes().voters(&image), distances::measured(broker));
    let nodes = image.brokers().map(|node| NodeStatus {
        id: node.id.0,
        joined: true,
        reachable: broker.nodes().is_alive(node.id),
        leads: led_by(node.id),
        votes: Some(voters.contains(&node.id)),
        raft_address: None,
        member: Some(Member {
            address: address(broker, node, reached),
            version: releases.get(&node.id).map(|it| it.version.clone()),
            format_level_max: releases.get(&node.id).map(|it| it.format_level_max),
            rack: node.rack.clone(),
            round_trip_ms: round_trip_ms(&measured, node.id),
            stands_by: Some(image.stands_by(node.id)),
            maintenance: Some(image.stops().maintenance.contains(&node.id)),
            allowed_to_stop: Some(image.stops().grants.contains_key(&node.id)),
            cordoned: Some(image.balancing().cordoned.contains(&node.id)),
            leaving: image
                .is_decommissioning(node.id)
                .then(|| DecommissionProgress::of(broker, node.id).into()),
        }),
    });
    let nodes: Vec<NodeStatus> = nodes.chain(not_joined(broker, &image)).collect();
    let voters_up = voters.iter().filter(|node| broker.nodes().is_alive(**node)).count();
    let status = ClusterStatus {
        node_id: Some(broker.node_id().0),
        status: None,
        cluster_id: image.cluster_id(),
        controller_id: controller(broker).map(|node| node.0),
        format_level: Some(image.format_level()),
        size: image.brokers().len(),
        reachable: nodes.iter().filter(|node| node.reachable).count(),
        has_quorum: voters_up > voters.len() / 2,
        nodes,
        racks: Some(racks(broker, &image, &links)),
        warnings: Some(warnings(broker, &image)),
        problems: Some(problems.iter().map(|problem| problem.text.clone()).collect()),
        problem_details: Some(super::health::details(problems)),
        balancer: Some(balancer.await.into()),
        partitions: PartitionCounts {
            count,
            without_leader: health.partitions.without_leader,
            rejecting_writes: Some(health.partitions.rejecting),
            under_replicated,
        },
    };
    json!(status)
}
