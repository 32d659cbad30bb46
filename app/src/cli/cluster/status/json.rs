//! The status of a cluster as JSON: the fields of `GET /cluster/status`, and what the text shows besides.
//!
//! What only HTTP tells is null if no broker serves HTTP.

use serde_json::{json, Value};

use super::{Node, Partition, State, Status};

pub(crate) fn of(status: &Status) -> Value {
    let partitions = || status.partitions.iter();
    let lacking = partitions().filter(|it| it.leader.is_none() || it.is_under_replicated());
    json!({
        "cluster_id": status.cluster_id,
        "node_id": status.http.node_id,
        "controller_id": status.controller().filter(|id| *id >= 0),
        "format_level": status.http.format_level,
        "size": status.members().count(),
        "reachable": status.members().filter(|node| node.is_up()).count(),
        "has_quorum": status.has_quorum(),
        "nodes": status.nodes.iter().map(node).collect::<Value>(),
        "racks": status.http.racks,
        "warnings": status.http.warnings,
        "problems": status.http.problems,
        "problem_details": status.http.problem_details,
        "partitions": {
            "count": partitions().count(),
            "without_leader": partitions().filter(|it| it.leader.is_none()).count(),
            "rejecting_writes": status.http.partitions.rejecting_writes,
            "under_replicated": status.under_replicated(),
        },
        "lacking": lacking.map(partition).collect::<Value>(),
        "balancer": status.http.balancer,
        "moves": status.moves,
    })
}

fn node(node: &Node) -> Value {
    let (has_joined, http) = (node.state != State::NotAMember, &node.http);
    json!({
        "id": node.id,
        "address": has_joined.then_some(&node.address),
        "raft_address": node.raft_address,
        "state": node.state.name(),
        "joined": has_joined,
        "reachable": node.is_up(),
        "leads": node.leads,
        "replicas": node.replicas,
        "in_sync": node.in_sync,
        "rack": http.rack,
        "round_trip_ms": http.round_trip_ms,
        "stands_by": http.stands_by,
        "maintenance": http.maintenance,
        "allowed_to_stop": http.allowed_to_stop,
        "cordoned": http.cordoned,
        "votes": node.votes,
        "leaving": http.leaving,
        "version": http.version,
        "format_level_max": http.format_level_max,
    })
}

fn partition(Partition { topic, number, leader, replicas, in_sync }: &Partition) -> Value {
    json!({
        "topic": topic,
        "partition": number,
        "leader": leader,
        "replicas": replicas,
        "in_sync": in_sync,
    })
}
