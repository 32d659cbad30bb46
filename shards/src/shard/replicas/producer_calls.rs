//! How a replica that takes over a snapshot gets the producers and the compacted batches of another one.
//! On the partition's shard of both nodes.
//!
//! ```text
//! question: group u64, replica that is asked u64, after index u64
//! answer:   up to index u64, is complete u8, a piece of the states (`partition/producers/snapshot.rs`);
//!           none if that replica does not run here
//! question: group u64, replica that is asked u64, swaps u64, offset i64, bytes to skip u64
//! answer:   bytes of batches (`PartitionLog::read_old`); none if that replica has compacted since,
//!           or cannot read them
//! ```
//! Numbers are little-endian.

use std::rc::Rc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use log::{CopyLimits, Local, Offset};
use replication::{Place, BULK_KINDS};
use wal::{FieldError, Fields, GroupId, Index, Owner, ReplicaId};

use crate::partition::log_archive::{ChangesRead, Replicas};
use crate::partition::producers::Changes;
use crate::partition::PartitionRef;
use crate::shard::leaders::leaderships;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::nodes::Nodes;
use crate::shard::Broker;

pub(crate) const PRODUCERS: u16 = BULK_KINDS + 1;
pub(crate) const BATCHES: u16 = BULK_KINDS + 2;
/// The longest piece of the states in an answer.
const PIECE_MAX_BYTES: usize = 1 << 20;
/// For a piece of the usual size.
const PATIENCE: Duration = Duration::from_secs(5);
/// A call waits for a throttle at most so often and so long.
const THROTTLED_PAUSES: u32 = 10;
const THROTTLED_PAUSE: Duration = Duration::from_millis(10);
/// Each piece reads at least one whole batch, so shorter ones would repeat more of that.
const THROTTLED_PIECE_MIN_BYTES: u64 = 32 << 10;

/// The replicas of this shard's partitions on other nodes. Partitions keep it, so it must not hold the
/// broker, which keeps the partitions.
pub(super) struct OtherReplicas {
    nodes: Nodes,
    metadata: Rc<MetadataCache>,
    shards: u64,
    disk_reserve_bytes: u64,
    /// Longer pieces get more time, so that a slow link is enough for them too.
    patience: Duration,
}

impl OtherReplicas {
    pub(crate) fn new(broker: &Broker) -> OtherReplicas {
        OtherReplicas {
            nodes: broker.nodes().clone(),
            metadata: broker.metadata().clone(),
            shards: broker.shard().count().into(),
            disk_reserve_bytes: broker.options().disk_reserve_bytes,
            patience: PATIENCE * broker.timings().piece_bytes.div_ceil(log::PIECE_BYTES) as u32,
        }
    }

    fn ask(&self, of: Owner, kind: u16, numbers: &[u64]) -> Local<'static, Result<Bytes, String>> {
        let node =
            self.metadata.with_image(|image| self.nodes.node_of(image, of.group, of.replica));
        let question = [of.group.0, of.replica.0]
            .iter()
            .chain(numbers)
            .flat_map(|it| it.to_le_bytes())
            .collect();
        let (nodes, patience) = (self.nodes.clone(), self.patience);
        Box::pin(async move {
            let node = node.ok_or_else(|| format!("no node is known to have {of}"))?;
            let network = nodes.network().ok_or("this node has no peers")?;
            network
                .call(node, Place::Group(of.group), kind, question, patience)
                .await
                .map_err(|error| error.to_string())
        })
    }
}

impl Replicas for OtherReplicas {
    fn copy_limits(&self) -> CopyLimits {
        let bytes_per_s = self.metadata.config().cleaner_bytes_per_s / self.shards;
        // With less than the reserve, the node would refuse the records of all partitions.
        CopyLimits { bytes_per_s, free_bytes_min: self.disk_reserve_bytes }
    }

    fn lack_space(&self, group: GroupId, voters: &dyn Fn() -> Vec<u64>) -> bool {
        let node = |voter| {
            self.metadata.with_image(|image| self.nodes.node_of(image, group, ReplicaId(voter)))
        };
        self.nodes.is_any_full() && {
            let nodes: Vec<_> = voters().into_iter().filter_map(node).collect();
            self.nodes.lack_space_among(&nodes, self.nodes.known_in_sync(group).as_deref())
        }
    }

    fn producers(&self, of: Owner, after: Index) -> ChangesRead {
        let answer = self.ask(of, PRODUCERS, &[after.0]);
        Box::pin(async move {
            decode(&answer.await?)
                .map_err(|error| format!("{of} gave a malformed response: {error}"))
        })
    }

    fn old_batches(
        &self,
        of: Owner,
        swaps: u64,
        from: Offset,
        skip: usize,
    ) -> Local<'static, Result<Bytes, String>> {
        self.ask(of, BATCHES, &[swaps, from.0 as u64, skip as u64])
    }
}

/// Answers another node.
pub(crate) async fn answer(broker: &Broker, kind: u16, question: &[u8]) -> Option<Bytes> {
    let mut fields = Fields::new(question);
    let mut number = || fields.u64().ok();
    let (partition, replica) = (broker.partition(GroupId(number()?))?, ReplicaId(number()?));
    if partition.borrow().identity().owner.replica != replica
        || partition.borrow().failure().is_some()
    {
        return None;
    }
    if kind == PRODUCERS {
        return Some(encode(
            &partition.borrow().producers().changes(Index(number()?), PIECE_MAX_BYTES),
        ));
    }
    let log = partition.borrow().log().clone();
    let (swaps, from, skip) = (number()?, Offset(number()? as i64), number()? as usize);
    let group = log.identity().owner.group;
    partition.borrow_mut().snapshot_asked_at = Some(broker.shard().now());
    let allowed = allowed_bytes(broker, group).await;
    let read = log.read_old(swaps, from, skip, allowed.min(broker.timings().piece_bytes)).await;
    let mut piece = read.unwrap_or_else(|error| {
        partition.borrow_mut().note_unreadable(&error);
        let_another_send(broker, &partition);
        None
    })?;
    piece.truncate(usize::try_from(allowed).unwrap_or(usize::MAX));
    broker.groups().charge_read_budgets(group, piece.len() as u64);
    Some(piece)
}

/// How long a piece the throttles allow. Waiting for them would hold one of the few calls that urgent
/// copies need too. So a follower soon gets a single byte, since none would mean the end, and asks again.
async fn allowed_bytes(broker: &Broker, group: GroupId) -> u64 {
    for _ in 0..THROTTLED_PAUSES {
        match broker.groups().read_budget(group) {
            0 => broker.shard().sleep(THROTTLED_PAUSE).await,
            bytes => return bytes.max(THROTTLED_PIECE_MIN_BYTES),
        }
    }
    1
}

/// Only a leader offers snapshots. If its batches cannot be read, a replica that is in sync takes over.
fn let_another_send(broker: &Broker, partition: &PartitionRef) {
    let group = partition.borrow().identity().owner.group;
    let in_sync = broker.nodes().in_sync(&broker.image(), group);
    let is_in_sync =
        |replica| broker.cluster().node_of(group, replica).is_some_and(|it| in_sync.contains(&it));
    let followers = broker.groups().followers(group).into_iter();
    let able = followers.filter(|it| it.is_voter && !it.needs_snapshot && is_in_sync(it.replica));
    let Some(heir) = able.max_by_key(|follower| follower.matched) else { return };
    if partition.borrow_mut().may_hand_over(broker.shard().now()) {
        leaderships::hand_over(broker, group, heir.replica);
    }
}

fn encode(changes: &Changes) -> Bytes {
    let mut out = BytesMut::with_capacity(9 + changes.bytes.len());
    out.put_u64_le(changes.up_to.0);
    out.put_u8(changes.complete.into());
    out.put_slice(&changes.bytes);
    out.freeze()
}

fn decode(answer: &[u8]) -> Result<Changes, FieldError> {
    let mut fields = Fields::new(answer);
    let (up_to, complete) = (Index(fields.u64()?), fields.u8()? != 0);
    let bytes = fields.bytes(fields.remaining())?.to_vec();
    Ok(Changes { bytes, up_to, complete })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_read_back() {
        let changes = Changes { bytes: vec![1, 2, 3], up_to: Index(77), complete: true };
        assert_eq!(decode(&encode(&changes)), Ok(changes.clone()));
        assert!(decode(&encode(&changes)[..8]).is_err());
    }
}
