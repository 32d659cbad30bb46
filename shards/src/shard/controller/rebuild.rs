//! Replaces this node's corrupt replica of `__meta` with a snapshot from the controller. On shard 0.
//!
//! The replica keeps its id, although it may have forgotten votes and acknowledged entries. That is safe because it
//! does not run until the controller has committed a new entry, the *barrier*, without it, and then continues from a
//! snapshot that includes the barrier. The snapshot has every entry that was committed with its help. A candidate
//! that has one of its forgotten votes lacks the barrier, so the majority that has it will not elect that candidate.
//!
//! The corrupt records stay, fenced, until the snapshot is durable. The node's partitions are not affected.

use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use metadata::{Command, NodeId, META_GROUP};
use raft::driver::Opened;
use raft::{Installed, RaftHead, Terms};
use replication::Place;
use rt::Mutation;
use wal::{Corruption, HardState, Index, RecordRef, RecoveredReplica, ReplicaId, Term};

use super::snapshots::{fetch_from, Arrived};
use super::{Controller, End, MetaArchive};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::start_error::StartError;
use crate::shard::{Broker, META_SHARD};

/// The request names the corrupt replica. A follower rejects it.
pub(crate) const BARRIER: Rpc<ReplicaId, Barrier> = Rpc::binary(RpcId::MetadataBarrier);
const TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest pause between two attempts.
const PAUSE: Duration = Duration::from_millis(200);
/// Members contact a node that they miss every second. One that knows of none after this time has no source.
const ALONE_AFTER: Duration = Duration::from_secs(10);

/// The offer of a snapshot that includes the barrier. It is fetched in chunks, like any other.
pub(crate) struct Barrier {
    /// The last index that the replica has acknowledged to this controller.
    acknowledged: Index,
    snapshot_bytes: u64,
    head: RaftHead,
}

crate::wire_struct!(Barrier { acknowledged, snapshot_bytes, head });

/// As in a checkpoint. It must be the last field.
impl Wire for RaftHead {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(RaftHead::encode(self));
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (head, _) = raft::decode_checkpoint(&reader.rest()).map_err(|_| Malformed::Value)?;
        Ok(head)
    }
}

/// A replica of `__meta` that cannot run.
pub(crate) struct CorruptReplica {
    pub reason: String,
    /// As far as it is known.
    pub hard_state: HardState,
    /// The end of its log. A replica that has acknowledged later entries was restored from a copy.
    pub last_index: Index,
}

/// Whether a fenced replica is corrupt. If it was restored from a copy instead, so were the node's partitions.
pub(crate) fn is_disk_corruption(corruption: &Corruption) -> bool {
    !matches!(corruption, Corruption::Forgotten { .. } | Corruption::Diverged { .. })
}

/// Whether this node re-replicates its metadata instead of exiting.
pub(crate) fn is_enabled(shard: &rt::Shard, options: &crate::config::Options) -> bool {
    options.cluster.is_some()
        && options.replica_recovery.refill_replicas
        && !shard.is_mutated(Mutation::CorruptMetadataStopsNode)
}

impl Controller {
    /// Why this node's replica of the metadata does not run, while it is being replaced.
    pub(crate) fn corruption(&self) -> Option<String> {
        self.inner.borrow().corruption.clone()
    }
}

/// The write-ahead log has fenced the running replica.
pub(crate) fn fenced(broker: &Broker, corruption: &Corruption) {
    let controller = broker.controller();
    if !is_disk_corruption(corruption) || !is_enabled(broker.shard(), broker.options()) {
        let error = StartError::metadata_fenced(corruption, broker.nodes());
        return controller.end(End::Corrupt(error.to_string()));
    }
    // Without a status it is being replaced already.
    if let Some(status) = broker.groups().status(META_GROUP) {
        let hard_state = HardState { term: status.term, vote: ReplicaId(0), commit: status.commit };
        let (reason, last_index) = (corruption.to_string(), status.last_index);
        begin(broker, CorruptReplica { reason, hard_state, last_index });
    }
}

/// Closes the replica, and replaces it in the background.
pub(crate) fn begin(broker: &Broker, corrupt_replica: CorruptReplica) {
    tracing::error!(
        "this node's copy of the metadata is corrupt: {}; it is fetched again from the controller. Check the disk",
        corrupt_replica.reason
    );
    let controller = broker.controller();
    broker.groups().release(controller.owner);
    let mut inner = controller.inner.borrow_mut();
    (inner.corruption, inner.leading) = (Some(corrupt_replica.reason.clone()), false);
    inner.waiting.clear();
    broker.shard().spawn(rebuild(broker.clone(), corrupt_replica)).detach();
}

async fn rebuild(broker: Broker, corrupt_replica: CorruptReplica) {
    let Some(network) = broker.nodes().network() else { return };
    let (shard, controller) = (broker.shard(), broker.controller());
    let give_up = |reason: &str| {
        let error = StartError::metadata_corrupt(&reason, broker.nodes());
        controller.end(End::Corrupt(error.to_string()));
    };
    let alone_at = shard.now() + ALONE_AFTER;
    while shard.now() < alone_at || !network.peers().is_empty() {
        for node in network.peers().into_iter().filter(|node| network.is_up(*node)) {
            let Some((acknowledged, head, names)) = fetch(&broker, node).await else { continue };
            let last = corrupt_replica.last_index;
            if last < acknowledged {
                return stop_restored(&broker, Corruption::Forgotten { acknowledged, last }).await;
            }
            return match install(&broker, head, names, corrupt_replica.hard_state).await {
                Ok(()) => {
                    tracing::warn!("the corrupt metadata was replaced with that of node {node}")
                }
                Err(_) if broker.shutdown().has_begun() => {}
                Err(error) => {
                    give_up(&format!("{}, and cannot be replaced: {error}", corrupt_replica.reason))
                }
            };
        }
        // The controller keeps one such snapshot, so two nodes must not ask in step.
        shard.sleep(PAUSE * (1 + shard.random() % 4) as u32).await;
    }
    give_up(&corrupt_replica.reason);
}

/// The data directory is a copy, so its partitions have forgotten records too. The fence stops every later start.
async fn stop_restored(broker: &Broker, corruption: Corruption) {
    let (controller, error) =
        (broker.controller(), StartError::metadata_fenced(&corruption, broker.nodes()));
    if let Ok(fence) = broker.wal().fence(controller.owner, corruption) {
        // A log that fails stops the node too.
        let _ = broker.wal().wait_durable(fence.frame).await;
    }
    controller.end(End::Corrupt(error.to_string()));
}

/// Stores a snapshot of `node`, if that is the controller. Returns what this replica has acknowledged to it, and the two
/// parts of the checkpoint that names the snapshot.
async fn fetch(broker: &Broker, node: NodeId) -> Option<(Index, RaftHead, Bytes)> {
    let (network, place) = (broker.nodes().network()?, Place::Shard(META_SHARD));
    let replica = broker.controller().owner.replica;
    let Barrier { acknowledged, snapshot_bytes, head } =
        BARRIER.send(network, node, place, &replica, TIMEOUT).await.ok()?;
    let (index, mut arrived) = (head.hard_state.commit, Arrived::default());
    let stored = async {
        fetch_from(broker, node, (index, snapshot_bytes), &mut arrived).await?;
        let kept = broker
            .controller()
            .keep(broker.directories().first(), index, arrived.into_bytes())
            .await;
        kept.map_err(|error| error.to_string())
    };
    let stored = stored.await.map_err(|error| tracing::warn!("cannot fetch the metadata: {error}"));
    Some((acknowledged, head, stored.ok()?))
}

/// Replaces the replica's records with a checkpoint, and runs it. After a crash in between it is still fenced.
async fn install(
    broker: &Broker,
    head: RaftHead,
    names: Bytes,
    old: HardState,
) -> Result<(), Box<dyn std::error::Error>> {
    let (controller, groups, wal) = (broker.controller(), broker.groups(), broker.wal());
    let (owner, HardState { term, commit: index, .. }) = (controller.owner, head.hard_state);
    if index <= old.commit {
        return Err(
            "the controller lacks committed entries, so other nodes were restored from a copy"
                .into(),
        );
    }
    let body = Bytes::from([&head.encode()[..], &names].concat());
    let hard_state = HardState { term: term.max(old.term), ..head.hard_state };
    wal.fence(owner, Corruption::UnderRepair)?;
    wal.append(RecordRef::Checkpoint { owner, index, term, body: &[&body] })?;
    wal.append(RecordRef::Truncate { owner, from: index.next(), term })?;
    let accepted = wal.accept_corruption(owner, hard_state.term)?;
    wal.wait_durable(accepted.frame).await?;
    controller.inner.borrow_mut().switch(Installed { index, term, application: names });
    controller.changed.notify_one();
    let checkpoint = Some((index, term, body));
    let replica = RecoveredReplica { hard_state, checkpoint, ..RecoveredReplica::default() };
    if let Opened::Fenced(fence) = groups.open(owner, &replica, controller.machine())? {
        return Err(fence.into());
    }
    groups.set_archive(META_GROUP, Rc::new(MetaArchive(broker.clone())));
    groups.tell_commits(META_GROUP);
    controller.inner.borrow_mut().corruption = None;
    Ok(())
}

/// Commits a barrier, and offers a snapshot that includes it.
pub(crate) async fn respond(broker: &Broker, replica: ReplicaId) -> Option<Barrier> {
    let (controller, groups) = (broker.controller(), broker.groups());
    let follower = groups.followers(META_GROUP).into_iter().find(|it| it.replica == replica);
    let acknowledged = follower.map_or(Index(0), |follower| follower.matched);
    // Every release knows this command, and it changes nothing.
    let barrier = Command::ReserveEpochs { term: Term(0) }.encode(broker.shard().wall_ms());
    controller.outcome(controller.propose(&barrier).ok()?).await.ok()?;
    // The state and the membership must be those of the same entry.
    while controller.inner.borrow().applied.0 != groups.status(META_GROUP)?.applied {
        broker.shard().sleep(Duration::from_millis(1)).await;
    }
    let mut inner = controller.inner.borrow_mut();
    let ((index, term), snapshot) = (inner.applied, inner.state.snapshot());
    let head = RaftHead {
        hard_state: HardState { term, vote: ReplicaId(0), commit: index },
        membership_index: index,
        membership: groups.membership(META_GROUP)?,
        terms: Terms::since(index, term),
    };
    let snapshot_bytes = snapshot.len() as u64;
    inner.previous_snapshot = (index, snapshot);
    Some(Barrier { acknowledged, snapshot_bytes, head })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        BARRIER.request.assert_bytes(&ReplicaId(2), "0200000000000000");
        let head = RaftHead {
            hard_state: HardState { term: Term(3), vote: ReplicaId(0), commit: Index(9) },
            membership_index: Index(9),
            membership: Default::default(),
            terms: Terms::since(Index(9), Term(3)),
        };
        let checkpoint = data_encoding::HEXLOWER.encode(&head.encode());
        let barrier = Barrier { acknowledged: Index(7), snapshot_bytes: 100, head };
        BARRIER
            .response
            .assert_bytes(&barrier, &format!("0700000000000000 6400000000000000 {checkpoint}"));
    }
}
