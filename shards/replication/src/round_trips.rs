//! The round trip to each peer, from the pings on its heartbeat connection.
//!
//! A ping carries the time at which it was sent, and its pong returns that. The shard that has the connection keeps
//! the latest times, and all shards can read their summary. They include the time that both nodes needed to look.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use wal::NodeId;

/// The pings of about five seconds.
const KEPT_MAX: usize = 50;
/// Fewer say little: the first ones are sent while a node is busy with its start.
const KEPT_MIN: usize = 10;

/// The latest round trips to a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoundTrip {
    pub median: Duration,
    /// It shows the distance, however busy the nodes are.
    pub shortest: Duration,
}

/// Shared by the shards of a node.
#[derive(Clone, Default)]
pub(crate) struct RoundTrips(Arc<Mutex<BTreeMap<NodeId, VecDeque<Duration>>>>);

impl RoundTrips {
    pub(crate) fn note(&self, node: NodeId, time: Duration) {
        let mut all = self.locked();
        let times = all.entry(node).or_default();
        if times.len() == KEPT_MAX {
            times.pop_front();
        }
        times.push_back(time);
    }

    /// The connection has ended. The next one may lead elsewhere.
    pub(crate) fn forget(&self, node: NodeId) {
        self.locked().remove(&node);
    }

    pub(crate) fn of(&self, node: NodeId) -> Option<RoundTrip> {
        let mut times = Vec::from(self.locked().get(&node)?.clone());
        times.sort_unstable();
        (times.len() >= KEPT_MIN)
            .then(|| RoundTrip { median: times[times.len() / 2], shortest: times[0] })
    }

    fn locked(&self) -> MutexGuard<'_, BTreeMap<NodeId, VecDeque<Duration>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
