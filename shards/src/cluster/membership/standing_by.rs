//! Members that stand by: pods that were removed, and were started again before they were deleted. On shard 0.
//!
//! Such a node has no replica and no vote. The leader of `__meta` makes it an ordinary member when an operator gives
//! it a replica, and forgets it when it goes away without one.

use std::time::Duration;

use metadata::{Command, NodeId, StandByStep, SubmitError};

use crate::cluster::replica_recovery::replacement::SILENCE;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    loop {
        broker.shard().sleep(INTERVAL).await;
        let image = broker.image();
        for node in image.standing_by().filter(|_| super::decides(&broker)) {
            let step = match broker.nodes().silent_for(node, broker.shard().now()) >= SILENCE {
                _ if image.has_replicas_on(node) => StandByStep::End,
                true => StandByStep::Forget,
                false => continue,
            };
            match take(&broker, node, step).await {
                Ok(()) if broker.image().member(node).is_none() => {
                    tracing::info!(
                        "Node {node} has gone without ever having a replica, and is forgotten"
                    );
                }
                Ok(()) => {}
                Err(error) => tracing::debug!("node {node} still stands by: {error}"),
            }
        }
    }
}

pub(crate) async fn take(
    broker: &Broker,
    node: NodeId,
    step: StandByStep,
) -> Result<(), SubmitError> {
    let Some(node_uuid) = broker.image().member(node).map(|member| member.uuid) else {
        return Ok(());
    };
    broker.submit(Command::StandBy { node, node_uuid, step }).await.map(drop)
}
