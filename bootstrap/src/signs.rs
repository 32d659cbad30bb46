//! Signs of a cluster that the formation protocol does not see. They keep an empty node from forming another one.
//!
//! A node that has lost its data directory looks like a new one, and so do all initial members if they lose theirs
//! together. But the other members of their cluster still call them, and refuse their requests. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use replication::ClusterId;
use rt::Instant;
use wal::NodeId;

/// A new node listens for so long before it votes. Members call a lost one twice as often.
const LISTEN_TIME: Duration = Duration::from_secs(1);
/// A sign counts for so long. A member that runs repeats it sooner, even if it is paused for a moment.
const MEMORY: Duration = Duration::from_secs(10);

pub(crate) struct Signs {
    until: Instant,
    /// The latest sign, as a sentence for operators.
    latest: Option<String>,
    /// Listed nodes that have served clients without a Raft port, and have not responded at one since.
    alone: BTreeSet<NodeId>,
    /// The setting `cluster_id`, by which the operator says that the cluster exists.
    pinned: Option<ClusterId>,
}

impl Signs {
    /// A node that has voted before has listened before.
    pub(crate) fn new(now: Instant, listens: bool, pinned: Option<ClusterId>) -> Signs {
        Signs {
            until: if listens { now + LISTEN_TIME } else { now },
            latest: None,
            alone: BTreeSet::new(),
            pinned,
        }
    }

    pub(crate) fn called_by(&mut self, member: NodeId, now: Instant) {
        self.note(format!("node {member} belongs to a cluster that knows this node"), now);
    }

    /// A member knows this node's id with another data directory, or demands a newer release.
    pub(crate) fn refused(&mut self, now: Instant) {
        self.note("a member of a cluster refuses this node".to_owned(), now);
    }

    pub(crate) fn stands_alone(&mut self, node: NodeId) {
        self.alone.insert(node);
    }

    pub(crate) fn on_response(&mut self, node: NodeId) {
        self.alone.remove(&node);
    }

    fn note(&mut self, sign: String, now: Instant) {
        (self.until, self.latest) = (now + MEMORY, Some(sign));
    }

    pub(crate) fn bar_formation(&self, now: Instant) -> bool {
        now < self.until || !self.alone.is_empty() || self.is_pinned()
    }

    pub(crate) fn is_pinned(&self) -> bool {
        self.pinned.is_some()
    }

    /// What to add to the reason for which the node waits.
    pub(crate) fn summary(&self, now: Instant) -> Option<String> {
        if let Some(id) = self.pinned {
            return Some(format!(
                "\n  cluster_id is {id}, so this node only joins that cluster: check that its disk is mounted, that \
                 the other nodes run, and that they print the same id at startup. To bootstrap a new cluster, remove \
                 cluster_id"
            ));
        }
        if let Some(node) = self.alone.first() {
            return Some(format!(
                "\n  node {node} has served clients on its own, so this node founds no other cluster: start node \
                 {node} with the same [[peers]], and this one joins it"
            ));
        }
        let latest = self.latest.as_ref().filter(|_| self.bar_formation(now));
        latest.map(|sign| {
            format!(
                "\n  {sign}, so this node founds no other one: start it with `join`, or stop that cluster if it is given up"
            )
        })
    }
}
