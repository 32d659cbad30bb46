//! Processes that claim to be a node of this cluster and are not, for the health report.
//!
//! A rejected process keeps trying, so a conflict is listed until nothing has been heard of it for a while. Shared
//! by all shards. It decides nothing.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rt::{Instant, Mutation};
use wal::NodeId;

use crate::ids::{ClusterId, Identity};
use crate::network::{Inner, Network};
use crate::refusal::Refusal;

/// The most conflicts that are listed at a time.
const CONFLICTS_MAX: usize = 256;

/// A process that this node has rejected, or that has rejected this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    pub kind: ConflictKind,
    /// The node id that the other process uses.
    pub node: NodeId,
    /// Where it was last seen.
    pub address: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConflictKind {
    /// It belongs to this other cluster, which has the same name.
    OtherCluster(ClusterId),
    /// It is a member that rejects this node, because another process with this node's identity was there first.
    Superseded,
    /// It has a copy of the data directory of a running member.
    Copy,
    /// It has the id of a running member, and another data directory.
    DuplicateId,
}

impl ConflictKind {
    /// A running node reconnects every second. A rejected one exits, and its supervisor waits before a restart.
    fn lifetime(self) -> Duration {
        match self {
            ConflictKind::OtherCluster(_) | ConflictKind::Superseded => Duration::from_secs(10),
            ConflictKind::Copy | ConflictKind::DuplicateId => Duration::from_secs(60),
        }
    }
}

/// The address of each conflict, and when it expires.
type Listed = BTreeMap<(ConflictKind, NodeId), (String, Instant)>;

#[derive(Clone, Default)]
pub(crate) struct Conflicts(Arc<Mutex<Listed>>);

impl Conflicts {
    fn note(&self, Conflict { kind, node, address }: Conflict, now: Instant) {
        let mut listed = self.current(now);
        if listed.len() < CONFLICTS_MAX || listed.contains_key(&(kind, node)) {
            listed.insert((kind, node), (address, now + kind.lifetime()));
        }
    }

    fn current(&self, now: Instant) -> MutexGuard<'_, Listed> {
        let mut listed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        listed.retain(|_, (_, expires)| *expires > now);
        listed
    }
}

impl Inner {
    /// Lists the conflict that a failed handshake shows, if any. `is_own` says that this node has rejected the other.
    pub(crate) fn note_refusal(
        &self,
        refusal: Refusal,
        is_own: bool,
        other: &Identity,
        address: String,
    ) {
        let own = self.identity();
        let kind = match (refusal, own.cluster.zip(other.cluster)) {
            (Refusal::Cluster, _) if self.shard.is_mutated(Mutation::SecondClusterUnnoticed) => {
                return
            }
            (Refusal::Cluster, Some((_, theirs))) => ConflictKind::OtherCluster(theirs),
            (Refusal::Copied, _) if other.uuid == own.uuid => {
                let conflict = Conflict { kind: ConflictKind::Copy, node: own.node, address };
                return self.conflicts.note(conflict, self.shard.now());
            }
            (Refusal::Copied, _) if is_own => ConflictKind::Copy,
            (Refusal::Copied, _) => ConflictKind::Superseded,
            _ => return,
        };
        self.conflicts.note(Conflict { kind, node: other.node, address }, self.shard.now());
    }
}

impl Network {
    /// The current conflicts of this node.
    pub fn conflicts(&self) -> Vec<Conflict> {
        let listed = self.inner.conflicts.current(self.inner.shard.now());
        let conflicts = listed.iter().map(|(&(kind, node), (address, _))| Conflict {
            kind,
            node,
            address: address.clone(),
        });
        conflicts.collect()
    }

    /// Lists a conflict that a handshake does not show.
    pub fn note_conflict(&self, conflict: Conflict) {
        self.inner.conflicts.note(conflict, self.inner.shard.now());
    }
}
