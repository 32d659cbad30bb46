//! Before a recovery gives up a replica that is ahead of the one that stays, that one learns from it how its
//! open transactions have ended. Such a replica is corrupt, but its producer states are in memory.
//!
//! Both RPCs run on the partition's shard. What is learned is not stored: after a crash, only the
//! coordinators are asked (`shard/coordination/lost_markers.rs`).

use std::time::Duration;

use bytes::Bytes;
use log::EpochStart;
use metadata::NodeId;
use replication::Place;
use wal::GroupId;

use super::unclean_recovery::{Condition, Stalled};
use crate::partition::doubts::{learn_from, CommittedLog};
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::Broker;

pub(crate) const DESCRIBE: Rpc<GroupId, Description> = Rpc::binary(RpcId::DescribeCommittedLog);
pub(crate) const LEARN: Rpc<(GroupId, Description), ()> = Rpc::binary(RpcId::LearnCommittedLog);
const TIMEOUT: Duration = Duration::from_secs(5);
/// Only the last leader epochs are described, so that they fit into an RPC.
const EPOCHS_MAX: usize = 1_000;

pub(crate) struct Description {
    log: CommittedLog,
    /// The fields of a later release, which the controller passes on as they are.
    unknown_fields: Bytes,
}

crate::wire_struct!(Description { log, unknown_fields });
crate::wire_struct!(CommittedLog { replica, high_watermark, epochs });
crate::wire_struct!(EpochStart { epoch, start });

/// None after a failure, which must not hold up the recovery.
pub(super) async fn pass_on(broker: &Broker, stalled: &Stalled) -> Option<()> {
    let kept = stalled.kept()?;
    let reports = stalled.replicas.iter().filter_map(|(node, it)| Some((*node, it.as_ref()?)));
    let running = reports.filter(|(_, it)| it.condition != Condition::Offline);
    let ahead = running.filter(|(_, it)| it.last_entry > kept.last_entry);
    let (donor, _) = ahead.max_by_key(|(_, it)| it.high_watermark)?;
    let group = stalled.group;
    let description = send(broker, donor, group, &DESCRIBE, &group).await?;
    send(broker, stalled.keep?, group, &LEARN, &(group, description)).await
}

async fn send<Q, R>(
    broker: &Broker,
    node: NodeId,
    group: GroupId,
    rpc: &Rpc<Q, R>,
    request: &Q,
) -> Option<R> {
    match broker.nodes().network().filter(|_| node != broker.node_id()) {
        Some(network) => rpc.send(network, node, Place::Group(group), request, TIMEOUT).await.ok(),
        None => rpc.send_to_self(broker, broker.shard_of(group), request).await,
    }
}

pub(crate) fn describe(broker: &Broker, group: GroupId) -> Option<Description> {
    let partition = broker.partition(group)?;
    let partition = partition.borrow();
    let epochs = partition.log().epochs();
    let log = CommittedLog {
        replica: partition.identity().owner.replica,
        high_watermark: partition.high_watermark(),
        epochs: epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].to_vec(),
    };
    Some(Description { log, unknown_fields: Bytes::new() })
}

pub(crate) async fn learn(broker: &Broker, group: GroupId, description: Description) -> Option<()> {
    learn_from(&broker.partition(group)?, description.log).await;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpcs_keep_their_bytes() {
        let epochs = vec![EpochStart { epoch: 3, start: log::Offset(4) }];
        let log = CommittedLog { replica: wal::ReplicaId(2), high_watermark: 9, epochs };
        let description = Description { log, unknown_fields: Bytes::new() };
        DESCRIBE.request.assert_bytes(&GroupId(7), "0700000000000000");
        DESCRIBE.response.assert_bytes(
            &description,
            "0200000000000000 0900000000000000 01000000 03000000 0400000000000000",
        );
        let longer =
            DESCRIBE.response.read("0200000000000000 0900000000000000 00000000 ff").unwrap();
        LEARN.request.assert_bytes(
            &(GroupId(7), longer),
            "0700000000000000 0200000000000000 0900000000000000 00000000 ff",
        );
    }
}
