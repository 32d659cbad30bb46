//! `GET /cluster/moves`: how far the replicas are that move or are re-replicated, and what they wait for.
//!
//! With `node=3`, only the partitions with a replica on that node count. Any shard.

use metadata::{AddressedPartition, Image, NodeId};
use net::{HttpRequest, HttpResponse, LocalFuture};
use serde_json::json;

use super::documents::{Reassignment, ReassignmentProgress, Reassignments};
use super::{json, parameters};
use crate::shard::replicas::replica_states::{Condition, ReplicaStates};
use crate::shard::Broker;

/// The most reassignments that the response lists. Waiting reassignments come first, and the totals include all reassignments.
const SHOWN_MAX: usize = 100;

pub(crate) async fn reassignments(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    match parse(request) {
        Ok(node) => json(200, &json!(of(broker, node).await)),
        Err(mistake) => HttpResponse::text(400, format!("{mistake}\n")),
    }
}

impl Reassignments {
    /// Those of all nodes.
    pub fn of(broker: &Broker) -> LocalFuture<Reassignments> {
        let broker = broker.clone();
        Box::pin(async move { of(&broker, None).await })
    }
}

async fn of(broker: &Broker, node: Option<NodeId>) -> Reassignments {
    let image = broker.image();
    let partitions = image.topics().flat_map(|topic| &topic.partitions);
    let meant =
        partitions.filter(|it| it.reassignment.is_some() && node.is_none_or(|node| it.is_on(node)));
    let groups: Vec<_> = meant.map(|partition| partition.group).collect();
    let states = ReplicaStates::of(broker, &image, &groups).await;
    let found = groups.iter().filter_map(|group| image.partition_by_group(*group));
    let mut all: Vec<ReassignmentProgress> =
        found.filter_map(|it| ReassignmentProgress::of(broker, &image, &states, it)).collect();
    all.sort_by_key(|it| it.waits_for.is_none());
    Reassignments {
        partitions: all.len(),
        bytes: all.iter().map(|it| it.plan.bytes).sum(),
        bytes_left: all.iter().map(|it| it.bytes_left).sum(),
        bytes_per_second_max: image.reassignment_bytes_per_second(),
        moves: all.into_iter().take(SHOWN_MAX).collect(),
    }
}

impl ReassignmentProgress {
    fn of(
        broker: &Broker,
        image: &Image,
        states: &ReplicaStates,
        of: AddressedPartition<'_>,
    ) -> Option<ReassignmentProgress> {
        let (group, reassignment) = (of.partition.group, of.partition.reassignment.as_ref()?);
        let [from, to] =
            [&reassignment.from, &reassignment.to].map(|all| all.iter().map(|it| it.0).collect());
        let topic = of.topic.name.to_string();
        let plan = |bytes| Reassignment { topic, partition: of.number, from, to, bytes };
        let Some((source, leader)) = states.leader(group) else {
            let advice = "a leader: start the nodes that have its replicas, or run `chronik-server partition recover`";
            let waits_for = Some(advice.to_owned());
            return Some(ReassignmentProgress { plan: plan(0), bytes_left: 0, waits_for });
        };
        let wanted = of.partition.wanted();
        let new = wanted.iter().filter(|it| !leader.live_voters.contains(&it.id)).map(|it| it.node);
        let lacks =
            |node| leader.bytes.saturating_sub(states.report(group, node).map_or(0, |it| it.bytes));
        let obstacle = |node: NodeId| match states.report(group, node) {
            _ if image.member(node).is_none() => {
                Some(format!("a node with the id {node}: start one"))
            }
            _ if !broker.nodes().is_alive(node) => {
                Some(format!("node {node}, which cannot be reached: start it"))
            }
            _ if broker.nodes().is_full(node) => Some(format!("space on the disk of node {node}")),
            Some(report) if !report.trouble.is_empty() => {
                Some(format!("node {node}: {}", report.trouble))
            }
            _ => None,
        };
        let corruption = (leader.condition != Condition::Intact).then(|| {
            format!("the damaged replica on node {source}: if no intact replica takes over, stop that node and run `chronik-server repair`")
        });
        // No replica is removed while those that stay are corrupt.
        let is_corrupt = |node: &NodeId| {
            states.report(group, *node).is_some_and(|it| it.condition != Condition::Intact)
        };
        let corrupt = wanted.iter().map(|it| it.node).filter(is_corrupt);
        let bytes_left = new.clone().map(lacks).sum();
        let grant = || {
            let mut holders = image.stops().grants.keys().filter(|_| bytes_left == 0);
            let node = holders.find(|node| of.partition.is_on(**node))?;
            Some(format!("the end of the grant of node {node}: restart that node, or run `chronik-server cluster resume {node}`"))
        };
        Some(ReassignmentProgress {
            plan: plan(leader.bytes * new.clone().count() as u64),
            bytes_left,
            waits_for: corruption.or_else(|| new.chain(corrupt).find_map(obstacle)).or_else(grant),
        })
    }
}

fn parse(request: &HttpRequest) -> Result<Option<NodeId>, String> {
    let node = |(name, value): (String, String)| match name.as_str() {
        "node" => parameters::number(&name, &value).map(NodeId),
        _ => Err(format!("`{name}` is unknown: the only parameter is node")),
    };
    Ok(parameters::of(request)?.into_iter().map(node).collect::<Result<Vec<_>, _>>()?.pop())
}
