//! How much headroom each node has for more replicas, as far as one shard knows.
//!
//! `space.rs` measures this node, and the health messages bring the others' results. A node that has
//! reported none has headroom until its disk is full. Margins are fractions of a node's replicas, not of its disk:
//! replicas grow with their size, and a large disk may be shared with other programs.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use metadata::NodeId;
use rt::Instant;

use crate::shard::rpc::{OneWay, OneWayId};
use crate::shard::Broker;

/// The controller has found no space for the replicas that must leave this node.
pub(crate) const UNPLACED: OneWay<NodeId> = OneWay::new(OneWayId::UnplacedReplicas);
/// The controller repeats that message more often, for as long as it is true.
const UNPLACED_FOR: Duration = Duration::from_secs(15);
/// A node gets no replicas for this long after a reassignment to it was cancelled. The time doubles with each
/// cancellation, because a quota can leave less headroom than the file system reports.
const BACKOFF: Duration = Duration::from_secs(10);
const BACKOFF_DOUBLINGS_MAX: u32 = 8;
const BACKOFF_FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

/// The spare space that a node must keep, as a divisor of the size of its replicas.
#[derive(Clone, Copy)]
pub(crate) enum Margin {
    /// With less, other nodes are preferred.
    Preferred = 4,
    /// With less, the cluster plans no copy to the node.
    Planned = 10,
    /// With less, a copy is cancelled, even an operator's.
    Least = 50,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Headroom {
    /// The free space above the reserve that new replicas can use, of all data directories together.
    pub spare_bytes: u64,
    /// The same of the fullest one that gets replicas. A replica cannot span directories.
    pub least_spare_bytes: u64,
    /// The size of the node's replicas.
    pub held_bytes: u64,
}

impl Headroom {
    pub(crate) const NONE: Headroom =
        Headroom { spare_bytes: 0, least_spare_bytes: 0, held_bytes: 0 };

    /// The headroom that is left after `bytes` more have arrived.
    pub(crate) fn after(self, bytes: u64) -> Headroom {
        let spare_bytes = self.spare_bytes.saturating_sub(bytes);
        Headroom { spare_bytes, held_bytes: self.held_bytes.saturating_add(bytes), ..self }
    }

    pub(crate) fn keeps(self, margin: Margin) -> bool {
        self.spare_bytes > self.held_bytes / margin as u64
    }
}

crate::wire_struct!(Headroom { spare_bytes, least_spare_bytes, held_bytes });

#[derive(Default)]
pub(crate) struct Headrooms {
    known: RefCell<BTreeMap<NodeId, Headroom>>,
    /// When the controller last found no headroom for the replicas that must leave a node.
    unplaced: RefCell<BTreeMap<NodeId, Instant>>,
    /// Until when a node gets no replicas, and how often that time has doubled. On shard 0 of the controller.
    backoffs: RefCell<BTreeMap<NodeId, (Instant, u32)>>,
}

impl Headrooms {
    /// What a node, which may be this one, has reported last.
    pub(crate) fn of(&self, node: NodeId) -> Option<Headroom> {
        self.known.borrow().get(&node).copied()
    }

    pub(crate) fn note(&self, node: NodeId, headroom: Option<Headroom>) {
        match headroom {
            Some(headroom) => self.known.borrow_mut().insert(node, headroom),
            None => self.known.borrow_mut().remove(&node),
        };
    }

    /// How long ago the controller found no headroom for the replicas that must leave a node, if that is still current.
    pub(crate) fn unplaced(&self, node: NodeId, now: Instant) -> Option<Duration> {
        Some(now.saturating_since(*self.unplaced.borrow().get(&node)?))
            .filter(|age| *age < UNPLACED_FOR)
    }

    pub(crate) fn back_off(&self, node: NodeId, now: Instant) {
        let mut backoffs = self.backoffs.borrow_mut();
        let recent = backoffs.get(&node).filter(|it| now < it.0 + BACKOFF_FORGOTTEN_AFTER);
        let doublings = recent.map_or(0, |it| BACKOFF_DOUBLINGS_MAX.min(it.1 + 1));
        backoffs.insert(node, (now + BACKOFF * (1 << doublings), doublings));
    }

    pub(crate) fn is_backing_off(&self, node: NodeId, now: Instant) -> bool {
        self.backoffs.borrow().get(&node).is_some_and(|(until, _)| now < *until)
    }
}

/// Tells all nodes, so that each can explain why the replicas of `node` stay.
pub(crate) async fn announce_unplaced(broker: &Broker, node: NodeId) {
    if let Some(network) = broker.nodes().network() {
        UNPLACED.broadcast(network, &node);
    }
    let note = move |broker: Broker| {
        note_unplaced(&broker, node);
        std::future::ready(())
    };
    broker.call_all(note).await;
}

pub(crate) fn note_unplaced(broker: &Broker, node: NodeId) {
    if broker.image().member(node).is_some() {
        broker.nodes().headrooms().unplaced.borrow_mut().insert(node, broker.shard().now());
    }
}
