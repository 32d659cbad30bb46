//! The way of a metadata change: to the leader of `__meta`, wherever that is, and back to the node that
//! was asked, once that node serves the outcome. On shard 0.

use std::time::Duration;

use bytes::Bytes;
use metadata::{Outcome, SubmitError, META_GROUP};
use raft::driver::ProposeError;

use super::node_requests::{propose_at, Unplaced};
use super::Broker;

/// For how long a leader is looked for. It is only this long when a majority of the nodes is gone.
const LEADER_LIMIT: Duration = Duration::from_secs(10);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// For how long the leader is given to carry the command out.
const LEADER_PATIENCE: Duration = Duration::from_secs(30);

pub(super) async fn submit(broker: &Broker, command: Bytes) -> Result<Outcome, SubmitError> {
    let (controller, shard, nodes) = (broker.controller(), broker.shard(), broker.nodes());
    let until = shard.now() + LEADER_LIMIT;
    loop {
        let leader = match controller.propose(&command) {
            Ok(placed) => return controller.outcome(placed).await,
            Err(ProposeError::TooLarge) => return Err(SubmitError::TooLarge),
            Err(ProposeError::NotLeader { leader }) if nodes.network().is_some() => leader,
            Err(error) => return Err(SubmitError::Unavailable(error.to_string())),
        };
        let node = leader.and_then(|id| broker.node_of(META_GROUP, id));
        if let Some(node) = node.filter(|node| *node != broker.node_id()) {
            match propose_at(broker, node, command.clone(), LEADER_PATIENCE).await {
                Ok(placed) => return controller.outcome(placed).await,
                Err(Unplaced::Failed(error)) => return Err(error),
                Err(Unplaced::NotLeader) => {}
            }
        }
        if shard.now() >= until {
            let reason = "this node cannot reach its leader; a majority of the nodes must run, \
                          and reach each other";
            return Err(SubmitError::Unavailable(reason.to_owned()));
        }
        shard.sleep(PAUSE).await;
    }
}
