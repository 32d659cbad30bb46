//! How a node learns how far the log of `__meta` is committed, so that it serves no old metadata.
//!
//! The leader responds only with the consent of a majority.

use std::time::Duration;

use metadata::META_GROUP;
use raft::driver::ReadError;
use replication::Place;
use wal::Index;

use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::{Broker, META_SHARD};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::shard::controller::decided";

/// A node that does not lead `__meta` rejects it.
pub(crate) const COMMIT_INDEX: Rpc<(), Index> = Rpc::binary(RpcId::CommitIndex);

/// Between two attempts to learn how far the log is committed, and the time for one.
const CATCH_UP_PAUSE: Duration = Duration::from_millis(20);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a node that cannot serve says why.
const REPORT_INTERVAL: Duration = Duration::from_secs(30);

/// Finds out how far the metadata was committed when this node started, if it follows: until it has applied
/// that much, its metadata may be old. On shard 0 only.
pub(crate) async fn catch_up(broker: Broker) {
    let controller = broker.controller();
    let mut report_at = broker.shard().now() + REPORT_INTERVAL;
    while !controller.is_current() {
        if let Some(index) = request_commit_index(&broker).await {
            return controller.note_commit_index(index);
        }
        if broker.shard().now() >= report_at {
            report_at = broker.shard().now() + REPORT_INTERVAL;
            tracing::warn!(target: LOG_TARGET,
                "this node waits for a leader of the metadata: a majority of the cluster's nodes must run"
            );
        }
        broker.shard().sleep(CATCH_UP_PAUSE).await;
    }
}

/// Resolves when this shard serves all metadata that were committed on any node before this call.
pub(crate) async fn await_committed_metadata(broker: &Broker) {
    if broker.nodes().network().is_none() {
        return;
    }
    let version = broker.call(META_SHARD, |broker| async move {
        let index = loop {
            match request_commit_index(&broker).await {
                Some(index) => break index,
                None => broker.shard().sleep(CATCH_UP_PAUSE).await,
            }
        };
        while !broker.controller().has_applied(index) {
            broker.shard().sleep(CATCH_UP_PAUSE).await;
        }
        broker.controller().image().version()
    });
    let version = version.await;
    while broker.image().version() < version {
        broker.shard().sleep(CATCH_UP_PAUSE).await;
    }
}

impl Broker {
    /// Resolves when this shard serves all metadata that were committed on any node before this call.
    pub async fn await_committed_metadata(&self) {
        await_committed_metadata(self).await;
    }
}

async fn request_commit_index(broker: &Broker) -> Option<Index> {
    let leader = match broker.groups().read_index(META_GROUP).await {
        Ok(index) => return Some(index),
        Err(ReadError::NotLeader { leader }) => leader?,
        Err(_) => return None,
    };
    let node = broker.cluster().node_of(META_GROUP, leader)?;
    let place = Place::Shard(META_SHARD);
    let network = broker.nodes().network()?;
    COMMIT_INDEX.send(network, node, place, &(), CATCH_UP_TIMEOUT).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        COMMIT_INDEX.response.assert_bytes(&Index(7), "0700000000000000");
    }
}
