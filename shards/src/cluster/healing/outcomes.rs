//! Before a recovery gives up replicas that are ahead of the one that stays, that one learns from them how its
//! open transactions have ended. Such replicas are damaged, but their producer states are in memory.
//!
//! ```text
//! call 72  request: group u64, replica that is ahead u64; the response is empty
//! ```
//! Numbers are little-endian. Runs on the partition's shard of the node that stays. What it learns is not
//! stored: after a crash, only the coordinators are asked (`shard/coordination/lost_markers.rs`).

use std::time::Duration;

use bytes::Bytes;
use replication::Place;
use wal::{Fields, GroupId, ReplicaId};

use super::revival::{Condition, Stalled};
use crate::partition::doubts::learn_outcomes;
use crate::shard::Broker;

pub(crate) const LEARN: u16 = 72;
const PATIENCE: Duration = Duration::from_secs(5);

/// A failure does not hold up the recovery.
pub(super) async fn pass_on(broker: &Broker, stalled: &Stalled) {
    let Some((node, kept)) = stalled.keep.zip(stalled.kept()) else { return };
    let group = stalled.group;
    let reports = stalled.replicas.iter().filter_map(|(_, report)| report.as_ref());
    let running = reports.filter(|it| it.condition != Condition::Offline);
    let ahead = running.filter(|it| it.high_watermark > kept.high_watermark);
    let Some(best) = ahead.max_by_key(|it| it.high_watermark) else { return };
    let request = Bytes::from([group.0.to_le_bytes(), best.replica.0.to_le_bytes()].concat());
    match broker.nodes().network().filter(|_| node != broker.node_id()) {
        Some(network) => {
            _ = network.call(node, Place::Group(group), LEARN, request, PATIENCE).await
        }
        None => {
            let learning = async move |broker: Broker| respond(&broker, &request).await;
            broker.call(broker.shard_of(group), learning).await;
        }
    }
}

pub(crate) async fn respond(broker: &Broker, request: &[u8]) -> Option<Bytes> {
    let mut fields = Fields::new(request);
    let partition = broker.partition(GroupId(fields.u64().ok()?))?;
    learn_outcomes(&partition, ReplicaId(fields.u64().ok()?)).await;
    Some(Bytes::new())
}
