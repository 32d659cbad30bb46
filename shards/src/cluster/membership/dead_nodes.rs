//! Reassigns the replicas of a node that has been unreachable for `dead.node.reassignment.delay.ms`.
//!
//! The controller only starts ordinary reassignments (`reassignments.rs`), which remove a replica
//! after its successor has caught up. The node stays a member, and `members.rs` replaces its vote
//! on the metadata. Every node measures the absence itself, so a new controller keeps counting,
//! and one that has restarted counts from its start. Only replicas that fit are moved (`budget.rs`).
//! [`follow`] runs on shard 0.

use std::time::Duration;

use metadata::{Assignment, GroupId, Image, NodeId, Partition};
use net::text::counted;

use super::budget;
use super::decommissioning::partitions_on;
use crate::cluster::placement::{Budget, Racks, Spread};
use crate::config::dead_nodes::delay;
use crate::shard::controller::submission;
use crate::shard::health::{Kind, Problem};
use crate::shard::leaders::reach::reached_by;
use crate::shard::Broker;

const INTERVAL: Duration = Duration::from_secs(1);
/// After an outage of a rack or of several nodes, the last node to return gets this long, or the
/// delay if that is shorter.
const AFTER_OUTAGE: Duration = Duration::from_secs(300);

/// Why the replicas of a dead node stay on it.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("node {0} is unreachable too")]
    OtherNode(NodeId),
    #[error("its whole rack is unreachable")]
    WholeRack,
    #[error("it is needed for a majority of the replicas of {}, so adding nodes does not help", counted(*.0, "partition"))]
    NoMajority(usize),
    #[error("there is no free node in a suitable rack for {}", counted(*.0, "partition"))]
    NoTarget(usize),
    #[error("the other nodes have too little free disk space")]
    NoSpace,
}

/// The nodes as this one sees them.
struct View<'a> {
    image: &'a Image,
    racks: Racks<'a>,
    down: Vec<NodeId>,
    /// The nodes that can take replicas.
    able: Vec<NodeId>,
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (mut isolated_at, mut outage_at) = (broker.shard().now(), None);
    let mut immovable = None;
    loop {
        broker.shard().sleep(INTERVAL).await;
        let (image, now) = (broker.image(), broker.shard().now());
        let (down, has_majority) = broker.nodes().unreachable(&image);
        if !has_majority {
            // The silence of the others may be this node's fault.
            isolated_at = now;
        }
        let Some(delay) = delay(&broker.options().settings, &image) else { continue };
        if super::decides(&broker) {
            cancel_balancing(&broker, delay).await;
        }
        let (image, now) = (broker.image(), broker.shard().now());
        let Some(view) = View::of(&broker, &image, down) else { continue };
        // Finding that nothing can move takes a look at all partitions.
        let state = Some((image.version(), view.down.clone(), view.able.clone()));
        let Some(node) = (state != immovable).then(|| view.missed().next()).flatten() else {
            immovable = state;
            continue;
        };
        if view.outage(node).is_some() {
            outage_at = Some(now);
            continue;
        }
        let since = |at| broker.nodes().observed(at, now);
        let absence = broker.nodes().silent_for(node, now).min(since(isolated_at));
        let has_settled = outage_at.is_none_or(|at| since(at) >= delay.min(AFTER_OUTAGE));
        if absence >= delay && has_settled && has_majority && super::decides(&broker) {
            reassign(&broker, node).await;
        }
    }
}

/// Takes back the balancer's reassignments to nodes that have been silent for the delay. Another target would
/// get a copy that nobody needs now, and without the throttle.
async fn cancel_balancing(broker: &Broker, delay: Duration) {
    let (image, now) = (broker.image(), broker.shard().now());
    let is_dead = |node| broker.nodes().silent_for(node, now) >= delay.max(INTERVAL);
    let stuck = image.balancing().running(&image).filter(|it| it.targets().any(is_dead));
    let reassignments = Vec::from_iter(stuck.map(|planned| (planned.group, Assignment::new())));
    let count = counted(reassignments.len(), "reassignment");
    if !reassignments.is_empty() && submission::reassign(broker, reassignments).await.is_ok() {
        tracing::warn!(
            "cancelling {count} of the balancer: the target has been unreachable for longer than \
             dead.node.reassignment.delay.ms"
        );
    }
}

/// The reassignments that are due, but blocked.
pub(crate) fn problems(broker: &Broker) -> Vec<Problem> {
    let image = broker.image();
    let (down, has_majority) = broker.nodes().unreachable(&image);
    let blocked = |node: NodeId| {
        let obstacle = obstacle(broker, &image, node)?;
        let text = format!("the replicas of node {node} are not reassigned: {obstacle}");
        Some(Problem::new(Kind::ReassignmentBlocked, Some(node), text))
    };
    down.into_iter().filter(|_| has_majority).filter_map(blocked).collect()
}

/// Why the replicas of an unreachable node are not reassigned although the delay has passed.
fn obstacle(broker: &Broker, image: &Image, node: NodeId) -> Option<Obstacle> {
    let delay = delay(&broker.options().settings, image)?;
    if broker.nodes().silent_for(node, broker.shard().now()) < delay || !has_replicas(image, node) {
        return None;
    }
    let view = View::of(broker, image, broker.nodes().unreachable(image).0)?;
    let no_space = broker.nodes().headrooms().unplaced(node, broker.shard().now());
    view.outage(node).or(no_space.map(|_| Obstacle::NoSpace)).or_else(|| view.stuck(node))
}

async fn reassign(broker: &Broker, node: NodeId) {
    let plan = |budget| {
        let image = broker.image();
        let view = View::of(broker, &image, broker.nodes().unreachable(&image).0);
        let due = view.filter(|view| view.down.contains(&node) && view.outage(node).is_none());
        due.map(|view| view.plan(node, budget)).unwrap_or_default()
    };
    if !budget::is_due(broker, node, plan) || !is_unreachable_for_all(broker, node).await {
        return;
    }
    // The node may have returned meanwhile, or an operator may have reassigned partitions.
    let partitions = budget::plan_off(broker, node, plan).await;
    if partitions.is_empty() || !super::decides(broker) {
        return;
    }
    let count = counted(partitions.len(), "replica");
    match submission::reassign(broker, partitions).await {
        Ok(_) => tracing::warn!(
            "node {node} has been unreachable for longer than dead.node.reassignment.delay.ms: \
             reassigning {count} to other nodes"
        ),
        Err(error) => {
            tracing::debug!("the replicas of node {node} are not reassigned yet: {error}")
        }
    }
}

/// Whether every reachable node confirms it, so that one broken link moves nothing.
async fn is_unreachable_for_all(broker: &Broker, node: NodeId) -> bool {
    let image = broker.image();
    let asked = image.brokers().map(|it| it.id).filter(|it| broker.nodes().is_alive(*it));
    let reached = rt::join_all(asked.map(|it| reached_by(broker, it)).collect::<Vec<_>>()).await;
    reached.iter().all(|reached| reached.as_ref().is_some_and(|all| !all.contains(&node)))
}

fn has_replicas(image: &Image, node: NodeId) -> bool {
    image.tally().wanted.contains_key(&node)
}

impl<'a> View<'a> {
    /// None if no node with replicas is down.
    fn of(broker: &Broker, image: &'a Image, down: Vec<NodeId>) -> Option<View<'a>> {
        down.iter().find(|node| has_replicas(image, **node))?;
        let able = broker.cluster().nodes_that(|view| view.may_receive().and(view.can_lead()));
        Some(View { image, racks: Racks::of(image), down, able })
    }

    /// The unreachable nodes with replicas that could move. A node that died earlier does not count
    /// if its remaining partitions have no majority without it, or a replica on every node.
    fn missed(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.down.iter().copied().filter(|node| {
            let could_reassign = |it: &Partition| {
                let wanted = it.wanted_nodes();
                (wanted.len() > 2
                    || it.reassignment.is_some() && self.needs_reassignment(it, *node))
                    && wanted.contains(node)
                    && self.able.iter().any(|it| !wanted.contains(it))
            };
            has_replicas(self.image, *node) && partitions_on(self.image, *node).any(could_reassign)
        })
    }

    /// Such outages usually end, and copying would overload the remaining nodes.
    fn outage(&self, node: NodeId) -> Option<Obstacle> {
        let all: Vec<NodeId> = self.image.brokers().map(|it| it.id).collect();
        let in_rack = self.racks.beside(node, &all);
        if in_rack > 0 && self.racks.beside(node, &self.down) == in_rack {
            return Some(Obstacle::WholeRack);
        }
        self.missed().find(|other| *other != node).map(Obstacle::OtherNode)
    }

    /// Why some partitions stay on `node` although there is no outage.
    fn stuck(&self, node: NodeId) -> Option<Obstacle> {
        let staying = partitions_on(self.image, node).filter(|it| it.reassignment.is_none());
        let (movable, needing): (Vec<_>, Vec<_>) =
            staying.partition(|it| self.needs_reassignment(it, node));
        let without_target =
            movable.iter().filter(|it| self.racks.substitutes(it, node, &self.able).is_empty());
        match (needing.len(), without_target.count()) {
            (0, 0) => None,
            (0, count) => Some(Obstacle::NoTarget(count)),
            (count, _) => Some(Obstacle::NoMajority(count)),
        }
    }

    /// The next reassignments that take replicas off `node`.
    fn plan(&self, node: NodeId, budget: Budget) -> Vec<(GroupId, Assignment)> {
        let mut spread = Spread::of(self.image, budget);
        let replace = |partition: &Partition| {
            Some((partition.group, spread.without_dead(partition, node, &self.able)?))
        };
        let partitions =
            partitions_on(self.image, node).filter(|it| self.needs_reassignment(it, node));
        partitions.filter_map(replace).take(super::REASSIGNED_PARTITIONS_MAX).collect()
    }

    /// Whether a partition lacks a copy because of `node`, and has the majority to change its replicas.
    fn needs_reassignment(&self, partition: &Partition, node: NodeId) -> bool {
        let (new, old): (Vec<_>, Vec<_>) =
            partition.replicas.iter().copied().partition(|it| partition.is_new(*it));
        let copies = old.iter().filter(|it| !self.down.contains(&it.node)).count();
        // A running reassignment may be an operator's. It changes only if it waits for this node, and
        // the partition is short of copies meanwhile, or a decommission waits for it.
        let may_change = partition.reassignment.as_ref().is_none_or(|reassignment| {
            let is_target = reassignment.to.contains(&node) && new.iter().any(|it| it.node == node);
            is_target
                && (copies < reassignment.to.len()
                    || old.iter().any(|it| self.image.is_decommissioning(it.node)))
        });
        may_change && 2 * copies > old.len() && self.image.ruler(partition.group).is_none()
    }
}

#[cfg(test)]
mod tests {
    use metadata::{Command, NewTopic, State, TopicId};
    use uuid::Uuid;

    use super::*;

    fn nodes(ids: &[i32]) -> Vec<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    /// Nodes 1, 2, ... in these racks, where `-` is none, and a topic with these partitions.
    fn state(racks: &str, assignments: &[&[i32]]) -> State {
        let mut state = State::new();
        for (node, rack) in (1..).zip(racks.chars()) {
            let (node, node_uuid) = (NodeId(node), Uuid::from_u128(node as u128));
            let rack = (rack != '-').then(|| rack.to_string());
            let endpoints =
                vec![metadata::Endpoint { name: "A".into(), host: "a".into(), port: 1 }];
            state.apply(Command::RegisterBroker { node, node_uuid, endpoints, rack }, 0).unwrap();
        }
        let (id, name) = (TopicId(Uuid::from_u128(9)), "t".to_owned());
        let partitions = assignments.iter().map(|ids| nodes(ids)).collect();
        let topic = NewTopic { id, name, partitions, configs: Vec::new() };
        state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
        state
    }

    /// The new assignments for the first node of `down`.
    fn decide(state: &State, down: &[i32]) -> Result<Vec<Assignment>, Obstacle> {
        let (image, down) = (state.image(), nodes(down));
        let able = image.brokers().map(|it| it.id).filter(|it| !down.contains(it)).collect();
        let (node, view) = (down[0], View { image: &image, racks: Racks::of(&image), down, able });
        view.outage(node).map_or_else(
            || Ok(view.plan(node, Budget::default()).into_iter().map(|it| it.1).collect()),
            Err,
        )
    }

    #[test]
    fn replicas_move_within_the_rack_rules_and_not_during_an_outage() {
        let state = state("abcab", &[&[1, 2, 3], &[4, 5, 3]]);
        assert_eq!(decide(&state, &[1]), Ok(vec![nodes(&[2, 3, 4])]));
        assert_eq!(decide(&state, &[3]), Err(Obstacle::WholeRack));
        assert_eq!(decide(&state, &[1, 4]), Err(Obstacle::WholeRack));
        assert_eq!(decide(&state, &[1, 5]), Err(Obstacle::OtherNode(NodeId(5))));
        // The other node in the rack of node 1 has a replica already.
        let state = self::state("aabb", &[&[1, 2, 3]]);
        assert_eq!(decide(&state, &[1]), Ok(vec![nodes(&[2, 3, 4])]));
        // The only free node would give rack b a majority.
        let state = self::state("aabbcb", &[&[1, 2, 3, 4, 5]]);
        assert_eq!(decide(&state, &[1]), Ok(vec![]));
    }

    #[test]
    fn replicas_that_cannot_move_stay_and_block_no_others() {
        let state = state("-----", &[&[1], &[1, 2], &[1, 2, 3, 4, 5], &[2, 3, 4]]);
        assert_eq!(decide(&state, &[1]), Ok(vec![]));
        assert_eq!(decide(&state, &[2, 1]), Ok(vec![nodes(&[3, 4, 5])]));
    }

    #[test]
    fn a_missing_majority_is_told_from_a_missing_node() {
        let stuck = |assignment: &[i32]| {
            let image = state("----", &[assignment]).image();
            let (down, able) = (nodes(&[1]), nodes(&[2, 3, 4]));
            let view = View { image: &image, racks: Racks::of(&image), down, able };
            view.stuck(NodeId(1))
        };
        assert_eq!(stuck(&[1]), Some(Obstacle::NoMajority(1)));
        assert_eq!(stuck(&[1, 2]), Some(Obstacle::NoMajority(1)));
        assert_eq!(stuck(&[1, 2, 3]), None);
        assert_eq!(stuck(&[1, 2, 3, 4]), Some(Obstacle::NoTarget(1)));
    }

    #[test]
    fn a_decommission_does_not_wait_for_a_dead_target() {
        let mut state = state("---", &[&[1]]);
        let group = state.image().topic("t").unwrap().partitions[0].group;
        state
            .apply(
                Command::Decommission { node: NodeId(1), step: metadata::DecommissionStep::Begin },
                0,
            )
            .unwrap();
        state
            .apply(Command::ReassignPartitions { partitions: vec![(group, nodes(&[2]))] }, 0)
            .unwrap();
        let (image, down, able) = (state.image(), nodes(&[2]), nodes(&[3]));
        let view = View { image: &image, racks: Racks::of(&image), down, able };
        assert_eq!(view.missed().next(), Some(NodeId(2)));
        assert_eq!(view.plan(NodeId(2), Budget::default()), [(group, nodes(&[3]))]);
    }

    #[test]
    fn a_reassignment_changes_only_if_the_partition_waits_for_a_missing_copy() {
        let mut state = state("-----", &[&[1, 2, 3]]);
        let group = state.image().topic("t").unwrap().partitions[0].group;
        state
            .apply(Command::ReassignPartitions { partitions: vec![(group, nodes(&[2, 3, 4]))] }, 0)
            .unwrap();
        for down in [1, 2, 4] {
            assert_eq!(decide(&state, &[down]), Ok(vec![]), "node {down}");
        }
        assert_eq!(decide(&state, &[4, 1]), Ok(vec![nodes(&[2, 3, 5])]));
    }
}
