//! Notices when another shard of this node hangs or this one is overloaded, and tells the other nodes.
//!
//! Quiesced groups rely on the connections between the nodes, and each of those belongs to one shard. If
//! another shard hangs, for example because memory cannot be read back from a disk, that shard leads nothing
//! any more while the connections look as before. So the shards watch each other.

use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::Duration;

use raft::Groups;
use rt::{Instant, Shard, ShardId};

use crate::shard::metadata_cache::MetadataCache;
use crate::shard::nodes::Nodes;
use crate::shard::rpc::{OneWay, OneWayId};

/// A shard of the sender does not run, so quiescent groups must find out for themselves who leads.
pub(crate) const HANGS: OneWay<()> = OneWay::new(OneWayId::ShardHangs);
/// A shard of the sender may send its heartbeats late, so election timeouts are to be longer.
pub(crate) const OVERLOADED: OneWay<()> = OneWay::new(OneWayId::Overloaded);

const INTERVAL: Duration = Duration::from_millis(250);
/// A shard hangs if it has not run for this time.
const LIMIT: Duration = Duration::from_secs(1);
/// An overload is announced again after this many intervals.
const OVERLOAD_ROUNDS: u64 = 4;

/// When each shard of the node has last run, in nanoseconds; 0 for one that has not started.
struct Watchdog(Vec<AtomicU64>);

impl Watchdog {
    fn beat(&self, shard: ShardId, now: Instant) {
        self.0[usize::from(shard.0)].store(now.as_nanos(), Ordering::Relaxed);
    }

    fn does_any_hang(&self, now: Instant) -> bool {
        self.0.iter().any(|last| {
            let last = last.load(Ordering::Relaxed);
            last > 0 && now.saturating_since(Instant::from_nanos(last)) > LIMIT
        })
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn watch(shard: Shard, groups: Groups, nodes: Nodes, metadata: Rc<MetadataCache>) {
    let Some(membership) = nodes.membership().cloned() else { return };
    let watchdog = shard
        .common(|| Arc::new(Watchdog((0..shard.count()).map(|_| AtomicU64::new(0)).collect())));
    let mut next_overload_round = 0;
    for round in 0..u64::MAX {
        watchdog.beat(shard.id(), shard.now());
        nodes.note_running(&metadata.image(), shard.now());
        shard.sleep(INTERVAL).await;
        if round >= next_overload_round && groups.take_overload() {
            next_overload_round = round + OVERLOAD_ROUNDS;
            OVERLOADED.broadcast(&membership.network, &());
        }
        if watchdog.does_any_hang(shard.now()) {
            // The others wake the groups that this node leads, and elect new leaders if nobody responds.
            HANGS.broadcast(&membership.network, &());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shard_that_has_run_can_hang() {
        let watchdog = Watchdog(vec![AtomicU64::new(0), AtomicU64::new(0)]);
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        assert!(!watchdog.does_any_hang(at(5000)));
        watchdog.beat(ShardId(1), at(5000));
        assert!(!watchdog.does_any_hang(at(6000)));
        assert!(watchdog.does_any_hang(at(6001)));
    }
}
