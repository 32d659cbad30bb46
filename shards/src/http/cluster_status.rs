//! `GET /cluster/status`: the cluster as this node sees it, as JSON for scripts.

use std::time::Duration;

use metadata::{Image, NodeId, META_GROUP};
use replication::RoundTrip;
use serde_json::{json, Value};

use super::leaving::Progress;
use crate::api::Admin;
use crate::cluster::membership::survival::{self, Links, RackLoss};
use crate::config::leader_racks;
use crate::shard::health::Health;
use crate::shard::nodes::distances;
use crate::shard::Broker;

/// How long the answer waits for a node to name its release.
const RELEASE_PATIENCE: Duration = Duration::from_millis(500);
/// The maximum number of warnings about unknown racks.
const UNKNOWN_RACKS_MAX: usize = 10;

/// How far a node is with leaving the cluster.
fn leaving(broker: &Broker, node: NodeId) -> Value {
    let Progress { partitions, blocked_by } = Progress::of(broker, node);
    json!({ "partitions": partitions, "blocked_by": blocked_by })
}

/// What the loss of each rack would do.
fn racks(broker: &Broker, image: &Image, links: &Links) -> Value {
    let rack = |loss: &RackLoss<'_>| {
        json!({
            "name": loss.rack,
            "nodes": loss.nodes.iter().map(|node| node.0).collect::<Value>(),
            "survives_loss": loss.is_survived(),
            "metadata_survives": loss.metadata_survives,
            "partitions_at_risk": loss.partitions_at_risk,
            "topics_at_risk": loss.topics_at_risk,
        })
    };
    let in_sync = |group| broker.leadership(group).in_sync;
    survival::losses(broker, image, links, in_sync).iter().map(rack).collect()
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

/// The whole answer.
pub async fn status(broker: &Broker) -> Value {
    let releases = broker.releases(alive(broker), RELEASE_PATIENCE).await;
    let links = Links::ask(broker).await;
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
        under_replicated += usize::from(found.in_sync.len() < partition.replicas.len());
        leads.extend(leader);
    }
    let led_by = |node: NodeId| leads.iter().filter(|leader| **leader == node).count();
    let (voters, measured) = (broker.nodes().voters(&image), distances::measured(broker));
    let nodes = image.brokers().map(|node| {
        let address = node.endpoints.first().map(|it| format!("{}:{}", it.host, it.port));
        json!({
            "id": node.id.0,
            "address": address,
            "joined": true,
            "reachable": broker.nodes().is_alive(node.id),
            "version": releases.get(&node.id).map(|it| &it.version),
            "format_level_max": releases.get(&node.id).map(|it| it.format_level_max),
            "leads": led_by(node.id),
            "rack": node.rack,
            "round_trip_ms": round_trip_ms(&measured, node.id),
            "stands_by": image.stands_by(node.id),
            "votes": voters.contains(&node.id),
            "leaving": image.is_leaving(node.id).then(|| leaving(broker, node.id)),
        })
    });
    // Nodes that are listed under [[peers]] and have never served.
    let listed = broker.nodes().membership().map(|it| it.peers.clone()).unwrap_or_default();
    let missing = listed.iter().filter(|peer| image.broker(peer.node).is_none()).map(|peer| {
        let id = peer.node.0;
        json!({ "id": id, "joined": false, "reachable": false, "leads": 0, "votes": false, "raft_address": peer.address })
    });
    let size = image.brokers().len();
    let nodes: Vec<Value> = nodes.chain(missing).collect();
    let reachable = nodes.iter().filter(|node| node["reachable"] == true).count();
    let voters_up = voters.iter().filter(|node| broker.nodes().is_alive(**node)).count();
    let controller =
        broker.leadership(META_GROUP).leader.filter(|node| broker.nodes().is_alive(*node));
    let mut status = json!({
        "cluster_id": image.cluster_id(),
        "node_id": broker.node_id().0,
        "controller_id": controller.map(|node| node.0),
        "format_level": image.format_level(),
        "size": size,
        "reachable": reachable,
        "has_quorum": voters_up > voters.len() / 2,
        "nodes": nodes,
        "racks": racks(broker, &image, &links),
        "warnings": warnings(broker, &image),
        "partitions": {
            "count": count,
            "without_leader": health.partitions.without_leader,
            "rejecting_writes": health.partitions.rejecting,
            "under_replicated": under_replicated,
        },
    });
    super::health::add_problems(&mut status, &problems);
    status
}
