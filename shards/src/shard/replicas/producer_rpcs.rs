//! How a replica that takes over a snapshot gets the producers and the compacted batches of another one.
//! On the partition's shard of both nodes.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use log::{CopyLimits, Local, Offset};
use replication::Place;
use wal::{GroupId, Index, Owner, ReplicaId};

use crate::partition::log_archive::{ChangesRead, Replicas};
use crate::partition::producers::Changes;
use crate::partition::PartitionRef;
use crate::shard::leaders::leaderships;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::nodes::Nodes;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcError, RpcId, Wire};
use crate::shard::Broker;

/// The changes of the producer states after an index. A node on which that replica does not run rejects it.
pub(crate) const PRODUCERS: Rpc<(Owner, Index), Changes> = Rpc::binary(RpcId::ProducerStates);
/// What `PartitionLog::read_old` returns. A replica that has compacted since, or cannot read them, rejects it.
pub(crate) const BATCHES: Rpc<BatchesRequest, Bytes> = Rpc::binary(RpcId::CompactedBatches);
/// The longest chunk of the states in a response.
const CHUNK_MAX_BYTES: usize = 1 << 20;
/// For a chunk of the usual size.
const TIMEOUT: Duration = Duration::from_secs(5);
/// An RPC waits for a throttle at most so often and so long.
const THROTTLED_PAUSES: u32 = 10;
const THROTTLED_PAUSE: Duration = Duration::from_millis(10);
/// Each chunk reads at least one whole batch, so shorter ones would repeat more of that.
const THROTTLED_CHUNK_MIN_BYTES: u64 = 32 << 10;

pub(crate) struct BatchesRequest {
    of: Owner,
    segment_swaps: u64,
    from: Offset,
    skip_bytes: u64,
}

crate::wire_struct!(BatchesRequest { of, segment_swaps, from, skip_bytes });

/// The replicas of this shard's partitions on other nodes. Partitions keep it, so it must not hold the
/// broker, which keeps the partitions.
pub(super) struct OtherReplicas {
    nodes: Nodes,
    metadata: Rc<MetadataCache>,
    shards: u64,
    disk_reserve_bytes: u64,
    /// Longer chunks get more time, so that a slow link is enough for them too.
    timeout: Duration,
}

impl OtherReplicas {
    pub(crate) fn new(broker: &Broker) -> OtherReplicas {
        OtherReplicas {
            nodes: broker.nodes().clone(),
            metadata: broker.metadata().clone(),
            shards: broker.shard().count().into(),
            disk_reserve_bytes: broker.options().disk_reserve_bytes,
            timeout: TIMEOUT * broker.timings().chunk_bytes.div_ceil(log::CHUNK_BYTES) as u32,
        }
    }

    fn ask<Q, R>(
        &self,
        of: Owner,
        rpc: &'static Rpc<Q, R>,
        request: Q,
    ) -> Local<'static, Result<R, String>> {
        let node =
            self.metadata.with_image(|image| self.nodes.node_of(image, of.group, of.replica));
        let (nodes, timeout) = (self.nodes.clone(), self.timeout);
        Box::pin(async move {
            let node = node.ok_or_else(|| format!("no node is known to have {of}"))?;
            let network = nodes.network().ok_or("this node has no peers")?;
            let response = rpc.send(network, node, Place::Group(of.group), &request, timeout).await;
            response.map_err(|error| match error {
                RpcError::Transport(error) => error.to_string(),
                RpcError::Malformed(error) => format!("{of} gave a malformed response: {error}"),
            })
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
        self.ask(of, &PRODUCERS, (of, after))
    }

    fn old_batches(
        &self,
        of: Owner,
        segment_swaps: u64,
        from: Offset,
        skip: usize,
    ) -> Local<'static, Result<Bytes, String>> {
        self.ask(of, &BATCHES, BatchesRequest { of, segment_swaps, from, skip_bytes: skip as u64 })
    }
}

fn running(broker: &Broker, of: Owner) -> Option<PartitionRef> {
    broker.partition(of.group).filter(|partition| {
        let partition = partition.borrow();
        partition.identity().owner.replica == of.replica && partition.failure().is_none()
    })
}

/// Responds to another node.
pub(crate) fn read_producers(broker: &Broker, of: Owner, after: Index) -> Option<Changes> {
    Some(running(broker, of)?.borrow().producers().changes(after, CHUNK_MAX_BYTES))
}

/// Responds to another node.
pub(crate) async fn read_batches(broker: &Broker, request: BatchesRequest) -> Option<Bytes> {
    let BatchesRequest { of, segment_swaps, from, skip_bytes } = request;
    let skip = skip_bytes as usize;
    let partition = running(broker, of)?;
    let log = partition.borrow().log().clone();
    let group = log.identity().owner.group;
    partition.borrow_mut().snapshot_asked_at = Some(broker.shard().now());
    let allowed = allowed_bytes(broker, group).await;
    let read =
        log.read_old(segment_swaps, from, skip, allowed.min(broker.timings().chunk_bytes)).await;
    let mut chunk = read.unwrap_or_else(|error| {
        partition.borrow_mut().note_unreadable(&error);
        let_another_send(broker, &partition);
        None
    })?;
    chunk.truncate(usize::try_from(allowed).unwrap_or(usize::MAX));
    broker.groups().charge_read_budgets(group, chunk.len() as u64);
    Some(chunk)
}

/// How long a chunk the throttles allow. Waiting for them would hold one of the few RPCs that urgent
/// copies need too. So a follower soon gets a single byte, since none would mean the end, and asks again.
async fn allowed_bytes(broker: &Broker, group: GroupId) -> u64 {
    for _ in 0..THROTTLED_PAUSES {
        match broker.groups().read_budget(group) {
            0 => broker.shard().sleep(THROTTLED_PAUSE).await,
            bytes => return bytes.max(THROTTLED_CHUNK_MIN_BYTES),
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
    if partition.borrow_mut().may_transfer_leadership(broker.shard().now()) {
        leaderships::transfer_leadership(broker, group, heir.replica);
    }
}

/// `partition/producers/snapshot.rs` has the format of the states.
impl Wire for Changes {
    fn encode(&self, out: &mut Vec<u8>) {
        self.up_to.encode(out);
        self.complete.encode(out);
        out.extend_from_slice(&self.bytes);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Changes {
            up_to: reader.read()?,
            complete: reader.read::<u8>()? != 0,
            bytes: reader.rest().to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_read_back() {
        let changes = Changes { bytes: vec![1, 2, 3], up_to: Index(77), complete: true };
        assert_eq!(Changes::decode(&mut Reader::new(&changes.to_bytes())), Ok(changes.clone()));
        assert!(Changes::decode(&mut Reader::new(&changes.to_bytes().slice(..8))).is_err());
    }

    #[test]
    fn the_rpcs_keep_their_bytes() {
        let of = Owner { group: GroupId(7), replica: ReplicaId(2) };
        PRODUCERS
            .request
            .assert_bytes(&(of, Index(9)), "0700000000000000 0200000000000000 0900000000000000");
        let changes = Changes { bytes: vec![1, 2, 3], up_to: Index(77), complete: true };
        PRODUCERS.response.assert_bytes(&changes, "4d00000000000000 01 010203");
        let request = BatchesRequest { of, segment_swaps: 3, from: Offset(4), skip_bytes: 5 };
        BATCHES.request.assert_bytes(
            &request,
            "0700000000000000 0200000000000000 0300000000000000 0400000000000000 \
             0500000000000000",
        );
    }
}
