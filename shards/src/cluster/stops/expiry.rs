//! Ends the grants to stop: that of this node when it is back, and on the controller those that
//! have expired.
//!
//! Every node measures the age of a grant from when it has first seen it. So a change of the
//! controller can make a grant last longer, but never shorter. On shard 0.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Command, NodeId, StopStep};
use rt::Instant;

use crate::cluster::membership::decides;
use crate::shard::nodes::view::Reason;
use crate::shard::Broker;

pub(super) const GRANTED_FOR: Duration = Duration::from_secs(600);
const INTERVAL: Duration = Duration::from_secs(1);
/// In this time after its start, a node learns whether its address has changed.
const BACK_AFTER: Duration = Duration::from_secs(3);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    if broker.controller().ready().await.is_err() {
        return;
    }
    // A later grant is for the next stop of this node.
    let version_at_start = broker.controller().image().version();
    let mut first_seen = BTreeMap::<(NodeId, u64), Instant>::new();
    loop {
        broker.shard().sleep(INTERVAL).await;
        let now = broker.shard().now();
        let image = broker.image();
        let grants = image.stops().grants.iter().map(|(node, grant)| (*node, grant.version));
        first_seen = grants.map(|grant| (grant, *first_seen.get(&grant).unwrap_or(&now))).collect();
        for (&(node, version), &since) in &first_seen {
            let is_back = node == broker.node_id()
                && version <= version_at_start
                && now + INTERVAL >= since + BACK_AFTER
                && broker.nodes().has_synced()
                && !broker.cluster().view_of(node).has(Reason::NewAddress);
            if is_back || now >= since + GRANTED_FOR && decides(&broker) {
                // The next round repeats it if it fails.
                let _ = broker.submit(Command::Stop(StopStep::Expire { node, version })).await;
            }
        }
    }
}
