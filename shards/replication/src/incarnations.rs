//! Tells the processes of one node apart, so that a copy of its data directory cannot take its place while it runs.
//!
//! Each process draws a random *incarnation* and sends it in every handshake. While one incarnation of a peer is up,
//! another one has to wait: it is either a restart, whose predecessor will fall silent, or a copy. It is a copy if
//! the first one responds to a ping that was sent after both existed. Shared by all shards.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rt::{Instant, Mutation, Shard};
use wal::NodeId;

use crate::handlers::PeerChange;
use crate::ids::{Identity, NodeUuid};
use crate::network::{Inner, Network};
use crate::refusal::Refusal;

/// Handshakes of a process that has just exited may still arrive for this long.
const GRACE: Duration = Duration::from_millis(500);

/// One run of a node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Process {
    node: NodeId,
    uuid: NodeUuid,
    incarnation: u64,
}

impl Process {
    pub(crate) fn new(identity: &Identity, incarnation: u64) -> Process {
        Process { node: identity.node, uuid: identity.uuid, incarnation }
    }
}

#[derive(Clone)]
pub(crate) struct Incarnations {
    /// Never 0, which stands for a release that sends none.
    pub(crate) own: u64,
    peers: Arc<Mutex<BTreeMap<NodeId, Current>>>,
}

/// The process from which the last heartbeat of a peer came.
struct Current {
    process: Process,
    /// When this node sent the latest ping to which the process has responded.
    pinged: Option<Instant>,
    /// Another incarnation, and when it first tried to connect.
    rival: Option<(u64, Instant)>,
}

impl Incarnations {
    pub(crate) fn new(shard: &Shard) -> Incarnations {
        let own = (u128::from_le_bytes(shard.entropy()) as u64).max(1);
        Incarnations { own, peers: Arc::default() }
    }

    /// A heartbeat has arrived. If it responds to a ping, `pinged` is when that was sent.
    pub(crate) fn heard(&self, process: Process, pinged: Option<Instant>) {
        let mut peers = self.peers();
        match peers.get_mut(&process.node).filter(|current| current.process == process) {
            Some(current) => current.pinged = current.pinged.max(pinged),
            None => drop(peers.insert(process.node, Current { process, pinged, rival: None })),
        }
    }

    fn check(&self, process: Process, now: Instant) -> Result<(), Refusal> {
        let mut peers = self.peers();
        let Some(current) = peers.get_mut(&process.node) else { return Ok(()) };
        if current.process.uuid != process.uuid || current.process == process {
            return Ok(());
        }
        current.rival.take_if(|(incarnation, _)| *incarnation != process.incarnation);
        let (_, since) = *current.rival.get_or_insert((process.incarnation, now));
        match current.pinged >= Some(since + GRACE) {
            true => Err(Refusal::Copied),
            false => Err(Refusal::NotReady),
        }
    }

    fn peers(&self) -> MutexGuard<'_, BTreeMap<NodeId, Current>> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    /// Rejects a process of an unexpected cluster, and one of a node that has another incarnation up.
    pub(crate) fn check_other(&self, other: &Identity, incarnation: u64) -> Result<(), Refusal> {
        if self.expected.get().zip(other.cluster).is_some_and(|(ours, theirs)| ours != theirs) {
            return Err(Refusal::Cluster);
        }
        let process = Process::new(other, incarnation);
        let change = self.peer(process.node).and_then(|peer| peer.last_change());
        match change == Some(PeerChange::Up) && !self.shard.is_mutated(Mutation::AdmitClone) {
            true => self.incarnations.check(process, self.shard.now()),
            false => Ok(()),
        }
    }

    /// A node that seems to have reached itself has reached a copy if the incarnations differ.
    pub(crate) fn unless_copy(&self, refusal: Refusal, incarnation: u64) -> Refusal {
        match refusal == Refusal::Myself && incarnation != self.incarnations.own {
            true => Refusal::Copied,
            false => refusal,
        }
    }
}

impl Network {
    /// Whether a peer has responded to a ping that was sent after `since`, which proves that it was running then.
    pub fn has_responded_since(&self, node: NodeId, since: Instant) -> bool {
        self.inner.incarnations.peers().get(&node).is_some_and(|it| it.pinged > Some(since))
    }
}
