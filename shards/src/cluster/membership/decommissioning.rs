//! Moves all replicas away from nodes that are being decommissioned, and lets each go when it has none.
//!
//! The leader of `__meta` gives each partition another node in place of the decommissioning one; the partition's leader
//! carries that out (`reassignments.rs`). No step is remembered anywhere but in the metadata, so it does not
//! matter which nodes fail in between, or who asked for it. The spare replicas of a node that was
//! emptied and unregistered with Kafka's tools move in the same way. On shard 0.

use std::time::Duration;

use metadata::{
    Assignment, Command, DecommissionStep, GroupId, Image, NodeId, Partition, META_GROUP,
};
use raft::eraftpb::ConfState;

use super::budget;
use crate::cluster::placement::{Budget, Spread};
use crate::config::spare_replicas::is_spare_of;
use crate::shard::controller::submission;
pub(crate) use crate::shard::replicas::proof::partitions_on;
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::cluster::membership::draining";

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_millis(500);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    loop {
        broker.shard().sleep(INTERVAL).await;
        if !super::decides(&broker) {
            continue;
        }
        let image = broker.image();
        let retired = image.tally().wanted.keys().copied().filter(|node| is_retired(&image, *node));
        for node in image.decommissioning().chain(retired) {
            decommission(&broker, node).await;
        }
    }
}

/// Whether a node is unregistered and has only spares left. With other replicas, it awaits a
/// replacement, which gets the spares too.
fn is_retired(image: &Image, node: NodeId) -> bool {
    let is_spare = |partition: &Partition| is_spare_of(image, partition.group, node);
    image.member(node).is_none()
        && image.broker(node).is_none()
        && partitions_on(image, node).all(is_spare)
}

/// Whether a node that is being decommissioned has no replicas any more, except of `__meta`.
pub(crate) fn is_done(image: &Image, node: NodeId) -> bool {
    image.is_decommissioning(node) && partitions_on(image, node).next().is_none()
}

/// Whether a node has a replica of `__meta`, as far as the leader knows. `members.rs` removes it.
fn is_in_metadata(broker: &Broker, image: &Image, node: NodeId) -> bool {
    let (replica, now) = (image.member(node), broker.groups().membership(META_GROUP));
    let is_in = |replica: u64, now: &ConfState| {
        let mut replicas = now.voters.iter().chain(&now.voters_outgoing).chain(&now.learners);
        replicas.any(|it| *it == replica)
    };
    replica.zip(now).is_some_and(|(member, now)| is_in(member.replica.0, &now))
}

async fn decommission(broker: &Broker, node: NodeId) {
    let image = broker.image();
    let is_empty = is_done(&image, node);
    if is_empty && is_in_metadata(broker, &image, node) {
        return;
    }
    let outcome = if is_empty {
        broker.submit(Command::Decommission { node, step: DecommissionStep::Finish }).await
    } else {
        let plan = |budget| {
            let image = broker.image();
            let is_gone = image.is_decommissioning(node) || is_retired(&image, node);
            let may_reassign = |group| is_gone && !needs_dead_node(broker, &image, group, node);
            replacements(&image, node, &able(broker, &image), budget, &may_reassign)
        };
        if !budget::is_due(broker, node, plan) {
            return;
        }
        let partitions = budget::plan_off(broker, node, plan).await;
        if partitions.is_empty() {
            return;
        }
        submission::reassign(broker, partitions).await
    };
    match outcome {
        Ok(_) if is_empty && broker.image().member(node).is_none() => {
            tracing::info!(target: LOG_TARGET, "Node {node} has no replicas any more and has left the cluster");
        }
        Ok(_) => {}
        Err(error) => {
            tracing::debug!(target: LOG_TARGET, "node {node} does not leave yet: {error}")
        }
    }
}

/// Whether a partition has two voters, of which this node is down. A reassignment could not proceed, and would only
/// hide that the other replica has every committed record (`replica_recovery/replacement.rs`).
fn needs_dead_node(broker: &Broker, image: &Image, group: GroupId, node: NodeId) -> bool {
    let is_pair = |it: &Partition| it.replicas.len() == 2 && it.reassignment.is_none();
    !broker.nodes().is_heard_of(node)
        && image.partition_by_group(group).is_some_and(|it| is_pair(it.partition))
}

/// The partitions that are to leave `node` and do not yet, each with all the nodes that it is to be on.
fn replacements(
    image: &Image,
    node: NodeId,
    able: &[NodeId],
    budget: Budget,
    may_reassign: &dyn Fn(GroupId) -> bool,
) -> Vec<(GroupId, Assignment)> {
    let mut spread = Spread::of(image, budget);
    let replace =
        |partition: &Partition| Some((partition.group, spread.replaced(partition, node, able)?));
    let movable = partitions_on(image, node).filter(|it| may_reassign(it.group));
    movable.filter_map(replace).take(super::REASSIGNED_PARTITIONS_MAX).collect()
}

/// The nodes that can take replicas now.
fn able(broker: &Broker, image: &Image) -> Vec<NodeId> {
    let staying = image.staying().map(|node| node.id);
    staying.filter(|node| broker.cluster().view_of(*node).may_receive().is_ok()).collect()
}

#[cfg(test)]
mod tests {
    use metadata::{Endpoint, NewTopic, State, TopicId};
    use uuid::Uuid;

    use super::*;

    fn nodes(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Nodes 1 to 5 in racks a, b, c, a, b; a topic whose partitions are on these nodes.
    fn state(assignments: &[&[i32]]) -> State {
        let mut state = State::new();
        for (node, rack) in (1..).zip(["a", "b", "c", "a", "b"]) {
            let endpoints = vec![Endpoint { name: "A".into(), host: "a".into(), port: 1 }];
            let (node, node_uuid) = (NodeId(node), Uuid::from_u128(node as u128));
            let rack = Some(rack.to_owned());
            let command = Command::RegisterBroker { node, node_uuid, endpoints, rack };
            state.apply(command, 0).unwrap();
        }
        let (id, name) = (TopicId(Uuid::from_u128(9)), "t".to_owned());
        let partitions = assignments.iter().map(|ids| nodes(ids)).collect();
        let topic = NewTopic { id, name, partitions, configs: Vec::new() };
        state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
        state
    }

    #[test]
    fn replicas_go_to_another_rack_and_to_who_has_least() {
        let mut state = state(&[&[1, 2, 3], &[3, 1, 2], &[2, 3], &[5, 4]]);
        state
            .apply(Command::Decommission { node: NodeId(1), step: DecommissionStep::Begin }, 0)
            .unwrap();
        let reassignments = |image: &Image, able: &[i32]| -> Vec<Vec<NodeId>> {
            let reassignments =
                replacements(image, NodeId(1), &nodes(able), Budget::default(), &|_| true);
            reassignments.into_iter().map(|(_, to)| to).collect()
        };
        let image = state.image();
        // Rack a is free without node 1.
        assert_eq!(reassignments(&image, &[2, 3, 4, 5]), [nodes(&[4, 2, 3]), nodes(&[3, 4, 2])]);
        assert_eq!(reassignments(&image, &[2, 3, 5]), [nodes(&[5, 2, 3]), nodes(&[3, 5, 2])]);
        assert!(reassignments(&image, &[2, 3]).is_empty());
        // What is under way is not begun again.
        let partitions =
            replacements(&image, NodeId(1), &nodes(&[4]), Budget::default(), &|_| true);
        state.apply(Command::ReassignPartitions { partitions }, 0).unwrap();
        assert!(reassignments(&state.image(), &[2, 3, 4, 5]).is_empty());
    }
}
