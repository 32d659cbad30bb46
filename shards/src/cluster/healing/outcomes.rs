//! Before a recovery gives up a replica that is ahead of the one that stays, that one learns from it how its
//! open transactions have ended. Such a replica is damaged, but its producer states are in memory.
//!
//! ```text
//! call 72  request:  group u64
//!          response: replica u64, high watermark i64, list<{leader epoch i32, its first offset i64}>
//! call 73  request:  group u64, and that response; the response is empty
//! ```
//! Numbers are little-endian. Both run on the partition's shard. What is learned is not stored: after a
//! crash, only the coordinators are asked (`shard/coordination/lost_markers.rs`).

use std::time::Duration;

use bytes::{BufMut, Bytes};
use log::{EpochStart, Offset};
use metadata::NodeId;
use replication::Place;
use wal::{FieldError, Fields, GroupId, ReplicaId};

use super::revival::{Condition, Stalled};
use crate::partition::doubts::{learn_from, CommittedLog};
use crate::shard::Broker;

pub(crate) const DESCRIBE: u16 = 72;
pub(crate) const LEARN: u16 = 73;
const PATIENCE: Duration = Duration::from_secs(5);
/// Only the last leader epochs are described, so that they fit into a call.
const EPOCHS_MAX: usize = 1_000;

/// None after a failure, which must not hold up the recovery.
pub(super) async fn pass_on(broker: &Broker, stalled: &Stalled) -> Option<()> {
    let kept = stalled.kept()?;
    let reports = stalled.replicas.iter().filter_map(|(node, it)| Some((*node, it.as_ref()?)));
    let running = reports.filter(|(_, it)| it.condition != Condition::Offline);
    let ahead = running.filter(|(_, it)| it.last_entry > kept.last_entry);
    let (donor, _) = ahead.max_by_key(|(_, it)| it.high_watermark)?;
    let described = call(broker, donor, stalled.group, DESCRIBE, &[]).await?;
    call(broker, stalled.keep?, stalled.group, LEARN, &described).await.map(drop)
}

async fn call(
    broker: &Broker,
    node: NodeId,
    group: GroupId,
    kind: u16,
    fields: &[u8],
) -> Option<Bytes> {
    let request = Bytes::from([&group.0.to_le_bytes()[..], fields].concat());
    match broker.nodes().network().filter(|_| node != broker.node_id()) {
        Some(network) => {
            network.call(node, Place::Group(group), kind, request, PATIENCE).await.ok()
        }
        None => {
            let responding = async move |broker: Broker| {
                (broker.features().call(kind)?.respond)(broker.clone(), request).await
            };
            broker.call(broker.shard_of(group), responding).await
        }
    }
}

pub(crate) fn describe(broker: &Broker, request: &[u8]) -> Option<Bytes> {
    let partition = broker.partition(GroupId(Fields::new(request).u64().ok()?))?;
    let partition = partition.borrow();
    let epochs = partition.log().epochs();
    let epochs = &epochs[epochs.len().saturating_sub(EPOCHS_MAX)..];
    let mut out = partition.identity().owner.replica.0.to_le_bytes().to_vec();
    out.put_i64_le(partition.high_watermark());
    out.put_u32_le(epochs.len() as u32);
    for EpochStart { epoch, start } in epochs {
        out.put_i32_le(*epoch);
        out.put_i64_le(start.0);
    }
    Some(out.into())
}

pub(crate) async fn learn(broker: &Broker, request: &[u8]) -> Option<Bytes> {
    let mut fields = Fields::new(request);
    let partition = broker.partition(GroupId(fields.u64().ok()?))?;
    learn_from(&partition, read_description(fields).ok()?).await;
    Some(Bytes::new())
}

fn read_description(mut fields: Fields<'_>) -> Result<CommittedLog, FieldError> {
    Ok(CommittedLog {
        replica: ReplicaId(fields.u64()?),
        high_watermark: fields.i64()?,
        epochs: fields.list(|fields| {
            Ok::<_, FieldError>(EpochStart { epoch: fields.i32()?, start: Offset(fields.i64()?) })
        })?,
    })
}
