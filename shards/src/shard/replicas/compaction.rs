//! The task that compacts the replicas of a shard, one after the other. `shards/log/src/compaction`
//! does the work; this decides how far it may go. If a replica's disk hangs, the task continues with the next replica.
//!
//! Before a compaction pass, each replica, leader or not, asks all others. It keeps the entries that a live
//! one lacks, and sets delete horizons only where all of them are compacted, dead ones included. The bucket counts
//! as one more (`backup/bucket/remote_segments.rs`).

use std::time::Duration;

use log::{Compacted, CompactionLimits, Offset, PartitionLog, ReadError};
use metadata::{NodeId, Replica};
use replication::Place;
use wal::{GroupId, Index, Owner};

use crate::partition::{Partition, PartitionRef};
use crate::shard::disks::backlog;
use crate::shard::disks::slow::unless_hanging;
use crate::shard::feature::{Archive, CompactionBounds};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::Broker;

/// A node on which that replica does not run rejects it.
pub(crate) const PROGRESS: Rpc<Owner, Progress> = Rpc::binary(RpcId::CompactionProgress);

/// The pause is taken in steps of this length at most, so that a change of it, or a lack of
/// space, has a prompt effect.
const PAUSE_STEP: Duration = Duration::from_secs(1);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const TIMEOUT: Duration = Duration::from_secs(1);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (shard, backlog) = (broker.shard(), &broker.stats().backlog);
    shard.spawn(backlog::measure_periodically(broker.clone())).detach();
    loop {
        let since = shard.now();
        let due = || since + broker.metadata().config().cleaner_backoff.max(PAUSE_MIN);
        while shard.now() < due() {
            shard.sleep_until(due().min(shard.now() + PAUSE_STEP)).await;
            if backlog.is_pressing.get() {
                break;
            }
        }
        backlog.is_compacting.set(true);
        while compact_all(&broker).await {}
        backlog.is_compacting.set(false);
    }
}

/// Returns whether there was anything to do.
async fn compact_all(broker: &Broker) -> bool {
    let (mut has_worked, mut failed, mut waiting) = (false, 0, Vec::new());
    for partition in broker.partition_table().partitions() {
        // A clock that is ahead would remove tombstones early.
        if !partition.borrow().config().cleanup.compact
            || broker.nodes().clock_ahead_ms(broker.shard()).is_some()
        {
            continue;
        }
        let identity = partition.borrow().identity().clone();
        let (topic, number) = (identity.topic, identity.partition);
        let files = *partition.borrow().log().identity();
        let attempt = attempt(broker.clone(), partition.clone());
        let Some(outcome) = unless_hanging(broker, &files, attempt).await else { continue };
        match outcome {
            Ok(Outcome { has_run, waits_for }) => {
                has_worked |= has_run;
                waiting.extend(waits_for.map(|node| (topic, number, node)));
            }
            Err(error) if partition.borrow().log().is_deleted(&error) => {}
            Err(error) => {
                failed += 1;
                tracing::error!("cannot compact {topic}-{number}: {error}");
                if matches!(error, ReadError::Corrupt { .. }) {
                    partition.borrow_mut().note_unreadable(&error);
                }
            }
        }
        partition.borrow_mut().forget_aborted();
        broker.shard().yield_now().await;
    }
    let (_, waited) = broker.stats().blocked_compactions();
    if let Some((topic, number, node)) = waiting.first().filter(|_| waited == 0) {
        tracing::warn!(
            "compaction waits for other replicas in {} partition(s); for example, {topic}-{number} \
             waits for node {node}. If that node is down, start it or remove it from the cluster",
            waiting.len()
        );
    }
    broker.stats().note_blocked_compactions(failed, waiting.len());
    has_worked
}

#[derive(Default)]
struct Outcome {
    has_run: bool,
    /// There is more to do, but the replica on this node lags or does not respond.
    waits_for: Option<NodeId>,
}

/// Compacts a replica, unless a compaction pass that was left behind on a hanging disk still does.
async fn attempt(broker: Broker, partition: PartitionRef) -> Result<Outcome, ReadError> {
    let (backlog, group) = (&broker.stats().backlog, partition.borrow().identity().owner.group);
    if !backlog.running.borrow_mut().insert(group) {
        return Ok(Outcome::default());
    }
    let outcome = compact(&broker, &partition).await;
    backlog.running.borrow_mut().remove(&group);
    if outcome.is_err() {
        backlog.refused.borrow_mut().insert(group);
    }
    outcome
}

async fn compact(broker: &Broker, partition: &PartitionRef) -> Result<Outcome, ReadError> {
    let (log, config) = (partition.borrow().log().clone(), partition.borrow().config().compaction);
    let group = log.identity().owner.group;
    if broker.image().partition_by_group(group).is_some_and(|it| it.partition.replicas.len() > 1) {
        // The unfinished copy of a compacted log may be long.
        log.remove_leftovers().await?;
    }
    let stable = Offset(partition.borrow().last_stable_offset());
    let refused = &broker.stats().backlog.refused;
    if !log.wants_compaction(&config, stable).await? {
        refused.borrow_mut().remove(&group);
        return Ok(Outcome::default());
    }
    let others = ask_all(broker, &log).await.ok_or(ReadError::Removed)?;
    // This holds until the pass begins, which is when it asks for the transactions.
    refused.borrow_mut().insert(group);
    let of_node = [
        broker.metadata().config().cleaner_key_map_bytes,
        broker.metadata().config().cleaner_bytes_per_s,
    ];
    let ([key_map_bytes, bytes_per_s], _loan) = broker.inner.budgets.of_compaction(of_node);
    let Some(pass) = CompactionPass::begin(broker, &partition.borrow()) else {
        return Ok(Outcome::default());
    };
    let limits = CompactionLimits {
        stable: stable.min(pass.bounds.stable),
        replicated: others.replicated,
        clean_elsewhere: others.clean.min(pass.bounds.segments_end),
        elsewhere_ms: others.wall_ms.unwrap_or(i64::MIN),
        key_map_bytes,
        bytes_per_s,
        // Half of the reserve, since compaction is what frees a disk that is full of compacted topics.
        free_bytes_min: broker.options().disk_reserve_bytes / 2,
    };
    let transactions = || {
        refused.borrow_mut().remove(&group);
        partition.borrow().producers().for_compaction()
    };
    let has_run = log.compact(&config, &limits, &transactions).await?;
    let is_done = has_run && log.compacted().without_horizon == Compacted::NEVER.without_horizon;
    Ok(Outcome { has_run, waits_for: others.behind.filter(|_| !is_done) })
}

/// A compaction pass on one partition, and how far the backup lets it go.
struct CompactionPass<'a> {
    archive: Option<&'a dyn Archive>,
    bounds: CompactionBounds,
}

impl CompactionPass<'_> {
    /// None while the partition is restored or its remote segments are rewritten.
    fn begin<'a>(broker: &'a Broker, partition: &Partition) -> Option<CompactionPass<'a>> {
        if partition.config().is_restoring {
            return None;
        }
        let is_copied = partition.config().is_backed_up
            && &*partition.identity().topic != coordinators::transactions::TRANSACTIONS_TOPIC;
        // The remote part is never compacted.
        let (has_remote, all) = (partition.remote().is_some(), Offset(i64::MAX));
        let archive = broker.archive().filter(|_| is_copied || has_remote);
        let bounds = match archive {
            Some(archive) => archive.begin_compaction(broker, partition)?,
            None => CompactionBounds {
                stable: all,
                segments_end: if has_remote { Offset(0) } else { all },
            },
        };
        Some(CompactionPass { archive, bounds })
    }
}

impl Drop for CompactionPass<'_> {
    fn drop(&mut self) {
        self.archive.iter().for_each(|archive| archive.end_compaction());
    }
}

/// How far the other replicas of a partition are.
struct Others {
    /// The last entry that is committed on every replica that can catch up. The others will need a snapshot.
    replicated: Index,
    /// The lowest clean offset.
    clean: Offset,
    /// The slowest clock.
    wall_ms: Option<i64>,
    /// A node whose replica does not respond, or lacks entries that are in segments here.
    behind: Option<NodeId>,
}

/// The response of one replica. Of one that gives none, the worst is assumed.
#[derive(Default)]
pub(crate) struct Progress {
    committed: Index,
    clean: Offset,
    wall_ms: i64,
    /// It has no free space for the snapshot that it needs.
    lacks_space: bool,
}

impl Wire for Progress {
    fn encode(&self, out: &mut Vec<u8>) {
        self.committed.encode(out);
        self.clean.encode(out);
        self.wall_ms.encode(out);
        self.lacks_space.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Progress {
            committed: reader.read()?,
            clean: reader.read()?,
            wall_ms: reader.read()?,
            lacks_space: reader.read::<u8>()? == 1,
        })
    }
}

/// `None` if the partition is deleted.
async fn ask_all(broker: &Broker, log: &PartitionLog) -> Option<Others> {
    let (Owner { group, replica: own }, nodes) = (log.identity().owner, broker.nodes());
    let replicas = broker.image().partition_by_group(group)?.partition.replicas.to_vec();
    let (members, flushed) = (broker.groups().membership(group)?, log.flushed());
    let mut others = Others {
        replicated: Index(u64::MAX),
        clean: Offset(i64::MAX),
        wall_ms: None,
        behind: None,
    };
    for replica in replicas.iter().filter(|replica| replica.id != own) {
        let (node, id) = (replica.node, replica.id.0);
        let progress = ask(broker, group, replica).await.unwrap_or_default();
        // A replica gets no entries until a reassignment has added it to the group.
        let is_member = members.voters.contains(&id) || members.learners.contains(&id);
        let is_able = nodes.is_alive(node) && !nodes.is_full(node) && !progress.lacks_space;
        if is_member && is_able && !nodes.is_offline(node, group) {
            others.replicated = others.replicated.min(progress.committed);
        }
        others.clean = others.clean.min(progress.clean);
        others.wall_ms = Some(others.wall_ms.unwrap_or(i64::MAX).min(progress.wall_ms));
        others.behind = others.behind.or((progress.committed < flushed).then_some(node));
    }
    Some(others)
}

async fn ask(broker: &Broker, group: GroupId, replica: &Replica) -> Option<Progress> {
    let network = broker.nodes().network().filter(|network| network.is_up(replica.node))?;
    let owner = Owner { group, replica: replica.id };
    PROGRESS.send(network, replica.node, Place::Group(group), &owner, TIMEOUT).await.ok()
}

/// Responds to another node.
pub(crate) fn respond(broker: &Broker, Owner { group, replica }: Owner) -> Option<Progress> {
    let partition = broker.partition(group)?;
    let partition = partition.borrow();
    if partition.identity().owner.replica != replica || partition.failure().is_some() {
        return None;
    }
    let log = partition.log();
    let (committed, _) = log.last_entry();
    let clean = log.compacted().clean.max(log.log_start());
    let wall_ms = broker.shard().wall_ms();
    Some(Progress { committed, clean, wall_ms, lacks_space: log.lacks_space() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        PROGRESS.request.assert_bytes(
            &Owner { group: GroupId(7), replica: wal::ReplicaId(2) },
            "0700000000000000 0200000000000000",
        );
        let progress =
            Progress { committed: Index(9), clean: Offset(4), wall_ms: 5, lacks_space: true };
        PROGRESS
            .response
            .assert_bytes(&progress, "0900000000000000 0400000000000000 0500000000000000 01");
        assert!(
            !PROGRESS
                .response
                .read("0900000000000000 0400000000000000 0500000000000000 02")
                .unwrap()
                .lacks_space
        );
    }
}
