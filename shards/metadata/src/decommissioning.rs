//! How a node is decommissioned. Part of the state machine of `__meta`, on shard 0.
//!
//! While it is being decommissioned it gets no more replicas. The leader of `__meta` has those that it has moved to other
//! nodes, and lets the node go when it has none. Also here: what is left if all nodes but one are lost.

use std::sync::Arc;

use super::command::{DecommissionStep, Outcome};
use super::error::MetaError;
use super::ids::{GroupId, NodeId, Term};
use super::image::{Image, Partition, Topic};
use super::shard_choice::Chosen;
use super::state::State;

impl State {
    pub(super) fn decommission(
        &mut self,
        node: NodeId,
        step: DecommissionStep,
    ) -> Result<Outcome, MetaError> {
        let is_decommissioning = self.image.is_decommissioning(node);
        match step {
            DecommissionStep::Begin if is_decommissioning => {}
            DecommissionStep::Begin => {
                check_decommission(&self.image, node)?;
                Arc::make_mut(&mut self.change().decommissioning).insert(node);
            }
            DecommissionStep::Cancel if !is_decommissioning => {
                return Err(MetaError::NotDecommissioning(node))
            }
            DecommissionStep::Cancel => {
                Arc::make_mut(&mut self.change().decommissioning).remove(&node);
                self.cancel_reassignments_from(node);
            }
            DecommissionStep::Finish => {
                if is_decommissioning && !self.image.has_replicas_on(node) {
                    self.forget(node);
                }
            }
        }
        Ok(Outcome::Done)
    }

    /// Every partition has one replica from now on, on this node.
    pub(super) fn keep_only(
        &mut self,
        node: NodeId,
        term: Term,
        empty: &[GroupId],
    ) -> Result<Outcome, MetaError> {
        let old = self.image();
        if old.broker(node).is_none() {
            return Err(MetaError::UnknownBroker(node));
        }
        // The other nodes may have known newer metadata, and used what they gave out.
        self.skip_numbers(term);
        let image = self.change();
        Arc::make_mut(&mut image.brokers).retain(|id, _| *id == node);
        Arc::make_mut(&mut image.members).retain(|id, _| *id == node);
        (image.decommissioning, image.replica_recovery, image.stops) = Default::default();
        Arc::make_mut(&mut image.balancing).cordoned.retain(|id| *id == node);
        for topic in old.topics() {
            let mut kept = Topic::clone(topic);
            for partition in &mut kept.partitions {
                match partition.replica_on(node).filter(|_| !empty.contains(&partition.group)) {
                    Some(replica) => {
                        (partition.replicas, partition.reassignment) = (vec![replica], None);
                    }
                    None => *partition = self.place(&[vec![node]], Chosen::default()).remove(0),
                }
            }
            Arc::make_mut(&mut self.change().topics).remove(topic);
            Arc::make_mut(&mut self.change().topics).insert(Arc::new(kept));
        }
        self.reserve_epochs(self.first_term.next());
        Ok(Outcome::Done)
    }

    fn cancel_reassignments_from(&mut self, node: NodeId) {
        let leaves = |partition: &&Partition| {
            let reassignment = partition.reassignment.as_ref();
            reassignment.is_some_and(|it| it.from.contains(&node) && !it.to.contains(&node))
        };
        let image = self.image();
        let partitions = image.topics().flat_map(|topic| &topic.partitions);
        for partition in partitions.filter(leaves) {
            // One of the other nodes may be gone; then the reassignment goes on.
            let _ = self.reassign_partition(partition.group, Vec::new());
        }
    }

    /// Refuses new replicas on nodes that are being decommissioned.
    pub(super) fn check_staying<'a>(
        &self,
        mut nodes: impl Iterator<Item = &'a NodeId>,
    ) -> Result<(), MetaError> {
        let decommissioning = nodes.find(|node| self.image.is_decommissioning(**node));
        decommissioning.map_or(Ok(()), |node| Err(MetaError::Decommissioning(*node)))
    }
}

/// Whether the other nodes can have all that this one has.
fn check_decommission(image: &Image, node: NodeId) -> Result<(), MetaError> {
    if image.broker(node).is_none() && image.member(node).is_none() {
        return Err(MetaError::UnknownBroker(node));
    }
    let left = image.staying().filter(|broker| broker.id != node).count();
    if left == 0 {
        return Err(MetaError::LastBroker(node));
    }
    for topic in image.topics() {
        let on_it = topic.partitions.iter().filter(|partition| partition.is_on(node));
        let replicas = on_it.map(|partition| partition.wanted().len()).max().unwrap_or_default();
        if replicas > left {
            let topic = topic.name.to_string();
            return Err(MetaError::TooFewBrokers { node, topic, replicas, left });
        }
    }
    Ok(())
}
