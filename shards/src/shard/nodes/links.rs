//! Which nodes reach each other, as they have just reported it. Pure; `leaders/reach.rs` asks them.
//!
//! Each node sends on connections of its own, so a link works only if neither end misses the other.

use std::collections::{BTreeMap, BTreeSet};

use metadata::NodeId;

use super::view::{NodeView, Reason};

/// The nodes that have responded, each with those that it reaches, itself included.
#[derive(Debug, Default)]
pub(crate) struct Links(pub BTreeMap<NodeId, BTreeSet<NodeId>>);

impl Links {
    /// Corrects this node's view of another one. `voters` are those of the metadata.
    pub(crate) fn refine(&self, node: NodeId, view: NodeView, voters: &[NodeId]) -> NodeView {
        let is_reached = self.0.values().any(|reached| reached.contains(&node));
        let witnesses = voters.iter().filter(|voter| self.0.contains_key(voter)).count();
        // A node that has just been isolated may not know it yet.
        let is_confirmed = !is_reached && 2 * witnesses > voters.len();
        view.with(Reason::Unreachable, !is_reached)
            .with(Reason::Stopped, view.has(Reason::Stopped) && !is_reached)
            .with(Reason::LongSilent, view.has(Reason::LongSilent) && is_confirmed)
    }

    /// Whether two nodes are known to reach each other.
    fn connects(&self, one: NodeId, other: NodeId) -> bool {
        let reports = [(one, other), (other, one)]
            .map(|(from, to)| self.0.get(&from).map(|reached| reached.contains(&to)));
        one == other || reports.contains(&Some(true)) && !reports.contains(&Some(false))
    }

    /// Whether `needed` of these nodes can work together. If not, and there are enough of them, it
    /// returns a link that is missing.
    ///
    /// A leader among them only has to reach the others. Without one, they must all reach each other,
    /// because Raft elects only a replica with the longest log, and that can be any of them.
    pub(crate) fn join(
        &self,
        nodes: &[NodeId],
        leader: Option<NodeId>,
        needed: usize,
    ) -> Result<(), Option<[NodeId; 2]>> {
        let peers = |node: NodeId, among: &[NodeId]| {
            among.iter().filter(|other| self.connects(node, **other)).count()
        };
        if leader.is_some_and(|leader| nodes.contains(&leader) && peers(leader, nodes) >= needed) {
            return Ok(());
        }
        // Leaving out the worst connected node first can miss a larger set, but never invents one.
        let (mut left, mut missing) = (nodes.to_vec(), None);
        while left.len() >= needed {
            let worst = left.iter().copied().min_by_key(|node| peers(*node, &left));
            let blocked_pair =
                |one| Some([one, *left.iter().find(|other| !self.connects(one, **other))?]);
            let Some([one, other]) = worst.and_then(blocked_pair) else { return Ok(()) };
            missing = Some([one.min(other), one.max(other)]);
            left.retain(|node| *node != one);
        }
        Err(missing)
    }
}

#[cfg(test)]
impl Links {
    /// Nodes 0, 1, ... reach each other, except that the first of each pair misses the second.
    pub(crate) fn without(count: i32, blocked: &[(i32, i32)]) -> Links {
        let reached =
            |from| (0..count).filter(|to| !blocked.contains(&(from, *to))).map(NodeId).collect();
        Links((0..count).map(|from| (NodeId(from), reached(from))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_fails_in_one_direction_prevents_an_election_but_not_a_leader() {
        let (links, nodes) = (Links::without(4, &[(2, 1)]), [0, 1, 2].map(NodeId));
        assert_eq!(links.join(&nodes, None, 3), Err(Some([NodeId(1), NodeId(2)])));
        assert_eq!(links.join(&nodes, Some(NodeId(0)), 3), Ok(()));
        assert_eq!(links.join(&nodes, None, 2), Ok(()));
        assert_eq!(links.join(&nodes, None, 4), Err(None));
    }

    #[test]
    fn silence_counts_only_if_a_majority_confirms_it() {
        let silent = NodeView::default().with(Reason::LongSilent, true);
        let is_down =
            |links: Links| links.refine(NodeId(2), silent, &[0, 1, 2].map(NodeId)).is_down();
        assert!(is_down(Links::without(2, &[])));
        assert!(!is_down(Links::without(1, &[])), "the observer is cut off");
        assert!(!is_down(Links::without(3, &[(0, 2), (2, 0)])), "another node reaches it");
    }
}
