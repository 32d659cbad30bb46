//! Appends a checked batch to its partition, and waits for the outcome. Runs on the shard that owns the partition.

use std::future::Future;
use std::pin::{pin, Pin};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::Arc;
use std::task::{ready, Context, Poll};
use std::time::Duration;

use metadata::Image;
use net::batch::Batch;
use net::phases::{Phase, Phases, Stopwatch, Timed};
use net::retry_order::Sent;
use net::ErrorCode;
use raft::driver::Follower;
use raft::Groups;
use rt::local::oneshot;
use rt::Shard;
use wal::{GroupId, Index};

use super::batch_wait::{BatchWait, Cause};
use super::{Acks, Append, PartitionRequest, PartitionResponse, Terms, ADDS_PARTITIONS_SINCE};
use crate::api::transactions::verification_error_code;
use crate::config::spare_replicas::demandable;
use crate::config::Acknowledge;
use crate::partition::backlog::{Backlog, Begun, Place};
use crate::partition::failed_batches::Boundary;
use crate::partition::refusals::Refusal;
use crate::partition::validation::Refused;
use crate::partition::{confirm_leader, AppendError, Appended, Full, Outcome, PartitionRef, Wait};
use crate::shard::coordination::verification::{Claim, VerificationError, VerifiedAppend};
use crate::shard::health::Operation;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::partition_table::PartitionTable;
use crate::shard::stats::Stats;

/// From this version on, clients know TRANSACTION_ABORTABLE.
const ABORTABLE_SINCE: i16 = 11;
/// How often the leader looks whether more replicas than a majority have a batch.
const COPIES_INTERVAL: Duration = Duration::from_millis(2);

/// The parts of the owning shard that an append needs. It only borrows them.
pub(super) struct Appender<'a> {
    pub shard: &'a Shard,
    pub table: &'a PartitionTable,
    pub backlog: &'a Backlog,
    pub groups: &'a Groups,
    pub metadata: &'a MetadataCache,
    pub stats: &'a Stats,
    pub phases: &'a Phases,
    /// For topics that do not configure write caching.
    pub acknowledge: Acknowledge,
}

/// The response for the result of a [`start`] at this time.
pub(super) async fn conclude(
    appender: &Appender<'_>,
    group: GroupId,
    started: Result<Started, PartitionResponse>,
    at: rt::Instant,
) -> PartitionResponse {
    let mut told = match started {
        Ok(started) => {
            let mut stopwatch = Stopwatch::since(started.timed_since);
            stopwatch.lap(appender.shard, Phase::Shard);
            let response = finish(appender, started, at, &mut stopwatch).await;
            stopwatch.lap(appender.shard, Phase::Replicas);
            stopwatch.stop(appender.phases, Timed::Produce);
            response
        }
        Err(told) => told,
    };
    // A leader that was replaced without knowing it lacks the producer's latest batches.
    if told.error == ErrorCode::OutOfOrderSequenceNumber
        && !still_leads(appender.table, group).await
    {
        told = PartitionResponse::failed(ErrorCode::NotLeaderOrFollower, None);
    }
    note_health(appender, group, &told, at);
    told
}

async fn still_leads(table: &PartitionTable, group: GroupId) -> bool {
    let Some(partition) = table.partition(group) else { return false };
    Box::pin(confirm_leader(&partition)).await
}

/// Reports the failures of a leader that are not the client's fault. The health checks find a small
/// ISR, full disks, restores and mirrors in the partition's state.
fn note_health(
    appender: &Appender<'_>,
    group: GroupId,
    response: &PartitionResponse,
    arrived: rt::Instant,
) {
    let (failures, operation) = (&appender.stats.failures, Operation::Produce(group));
    if response.error.is_none() {
        return failures.succeeded(operation);
    }
    let now = appender.shard.now();
    let is_brokers_fault = match response.error {
        ErrorCode::RequestTimedOut => now.saturating_since(arrived) >= Duration::from_secs(1),
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend => true,
        _ => false,
    };
    let seems_writable = |partition: PartitionRef| {
        let partition = partition.borrow();
        partition.is_leader() && partition.has_min_in_sync() && !partition.config().is_imported()
    };
    if is_brokers_fault && appender.table.partition(group).is_some_and(seems_writable) {
        let message = response.explanation.as_ref().and_then(|it| it.message.as_deref());
        failures.failed(operation, arrived, now, message.unwrap_or(response.error.name()));
    }
}

/// A batch whose order among all appends of its partition is fixed.
pub(super) struct Started {
    partition: PartitionRef,
    stage: Stage,
    what: Facts,
    timed_since: Option<rt::Instant>,
}

impl Started {
    pub(crate) fn is_timed(&self) -> bool {
        self.timed_since.is_some()
    }

    /// The response of an append that succeeds with a single wait. `None` if it needs [`conclude`], which
    /// also applies the time limit.
    pub(crate) fn poll_success(
        &mut self,
        stats: &Stats,
        group: GroupId,
        context: &mut Context<'_>,
    ) -> Poll<Option<PartitionResponse>> {
        let Stage::Appended(appended, wait) = &mut self.stage else { return Poll::Ready(None) };
        let outcome = ready!(Pin::new(&mut *wait).poll(context));
        *wait = Wait::Over(outcome);
        if outcome != Outcome::Done || copies_to_await(&self.partition, &self.what).is_some() {
            return Poll::Ready(None);
        }
        stats.failures.succeeded(Operation::Produce(group));
        Poll::Ready(Some(success(&self.partition, &self.what, *appended)))
    }
}

/// What is still needed of an [`Append`] when the partition has its batch.
struct Facts {
    terms: Terms,
    must_yield: Arc<AtomicBool>,
    log_append_time_ms: i64,
    is_transactional: bool,
    is_cached: bool,
    bytes: u32,
    records: u32,
    /// Where the producer's next batch begins.
    end: Option<Boundary>,
}

enum Stage {
    /// It may wait for the transaction coordinator.
    Verifying(oneshot::Receiver<VerifiedAppend>),
    /// It waits for space in the write-ahead log.
    Queued(Place, Option<Sent>),
    Appended(Appended, Wait),
}

/// Fixes the order of a batch among the appends of its partition, or refuses it. A transactional batch goes to
/// `verify`, which asks its coordinator.
pub(super) fn start(
    appender: &Appender<'_>,
    group: GroupId,
    request: &PartitionRequest,
    verify: impl FnOnce(&PartitionRef, &Claim, &Batch) -> oneshot::Receiver<VerifiedAppend>,
) -> Result<Started, PartitionResponse> {
    let append @ Append { batch, log_append_time_ms, terms, claim, follows_failure, sent, .. } =
        match request {
            PartitionRequest::Append(append) => append,
            PartitionRequest::Refuse(refused) => {
                let log_start = partition_of(appender.table, group)?.borrow().log_start();
                return Err(PartitionResponse::refused(refused.clone(), log_start));
            }
        };
    if *follows_failure {
        // This shard has not seen the previous batch, which ends where this one begins.
        appender.backlog.note_failure(group, Boundary::before(&batch.header));
    }
    let end = Boundary::after(&batch.header);
    let partition = partition_for_append(appender, group, append).inspect_err(|_| {
        appender.backlog.note_failure(group, end);
        sent.iter().for_each(Sent::refused);
    })?;
    let caches_writes =
        |image: &Image| partition.borrow_mut().caches_writes(image, appender.acknowledge);
    let what = Facts {
        terms: *terms,
        must_yield: append.must_yield.clone(),
        log_append_time_ms: *log_append_time_ms,
        is_transactional: claim.is_some(),
        is_cached: appender.metadata.with_image(caches_writes),
        bytes: batch.bytes.len() as u32,
        records: batch.header.record_count as u32,
        end,
    };
    let stage = match (&append.violation, claim) {
        (Some(refused), _) => stage_of(
            appender.stats,
            &partition,
            &what,
            Begun::Appended(repeated(appender.stats, &partition, batch, refused)?),
        ),
        (None, Some(claim)) => Stage::Verifying(verify(&partition, claim, batch)),
        (None, None) => {
            match appender.backlog.append_sent(&partition, batch, sent.as_ref(), terms.acks) {
                Ok(Begun::Waits(place)) => Stage::Queued(place, sent.clone()),
                Ok(begun) => stage_of(appender.stats, &partition, &what, begun),
                Err(error) => return Err(refused_by(appender.stats, &partition, &error)),
            }
        }
    };
    Ok(Started { partition, stage, what, timed_since: append.timed_since })
}

/// A producer that saw the retry of a stored batch refused would store its later batches twice.
fn repeated(
    stats: &Stats,
    partition: &PartitionRef,
    batch: &Batch,
    refused: &Refused,
) -> Result<Appended, PartitionResponse> {
    let earlier = partition.borrow_mut().earlier_append(batch);
    let earlier = earlier.map_err(|error| refused_by(stats, partition, &error))?;
    earlier
        .ok_or_else(|| PartitionResponse::refused(refused.clone(), partition.borrow().log_start()))
}

fn partition_of(table: &PartitionTable, group: GroupId) -> Result<PartitionRef, PartitionResponse> {
    table.find(group).map_err(|error| PartitionResponse::failed(error, None))
}

/// The partition, if it is here, has enough replicas, and may be waited for. All errors are retriable.
fn partition_for_append(
    appender: &Appender<'_>,
    group: GroupId,
    append: &Append,
) -> Result<PartitionRef, PartitionResponse> {
    let partition = partition_of(appender.table, group)?;
    rt::prefetch(&*partition);
    partition.borrow().log().prefetch();
    let (acks, state) = (append.terms.acks, partition.borrow());
    if acks == Acks::All && !state.has_min_in_sync() {
        let reason = "fewer replicas are in sync than min.insync.replicas asks for";
        let message = appender.stats.refusals.note(Refusal::MinInSync, reason);
        let refused = PartitionResponse::failed(ErrorCode::NotEnoughReplicas, Some(message));
        return Err(PartitionResponse { log_start: state.log_start(), ..refused });
    }
    // A new batch would only add to those that must give way.
    if append.must_yield.load(Relaxed)
        && appender.backlog.is_stalled(&state, acks, appender.shard.now())
    {
        return Err(refused_by(appender.stats, &partition, &AppendError::Full(Full::Backlog)));
    }
    drop(state);
    Ok(partition)
}

fn stage_of(stats: &Stats, partition: &PartitionRef, what: &Facts, begun: Begun) -> Stage {
    match begun {
        Begun::Waits(place) => Stage::Queued(place, None),
        Begun::Appended(appended) => {
            Stage::Appended(appended, note_appended(stats, partition, what, appended))
        }
    }
}

fn not_verified(
    stats: &Stats,
    partition: &PartitionRef,
    error: VerificationError,
    Terms { version, .. }: Terms,
) -> PartitionResponse {
    let code = match (&error, verification_error_code(&error, version >= ABORTABLE_SINCE)) {
        // Kafka finds an old epoch before it looks at the log, and tells no log start.
        (_, code @ ErrorCode::InvalidProducerEpoch) => code,
        (VerificationError::Partition(error), _) => return refused_by(stats, partition, error),
        (_, code @ ErrorCode::ConcurrentTransactions) if version >= ADDS_PARTITIONS_SINCE => code,
        // Every producer retries this code.
        _ if error.is_undecided() => {
            let message = stats.refusals.note(Refusal::Coordinator, &error);
            return PartitionResponse::failed(ErrorCode::NotEnoughReplicas, Some(message));
        }
        (_, code) => code,
    };
    PartitionResponse::failed(code, Some(error.to_string()))
}

fn refused_by(stats: &Stats, partition: &PartitionRef, error: &AppendError) -> PartitionResponse {
    let message = match Refusal::of(error) {
        Some(cause) => stats.refusals.note(cause, error),
        None => error.to_string(),
    };
    let log_start = partition.borrow().log_start();
    PartitionResponse { log_start, ..PartitionResponse::failed(error.code(), Some(message)) }
}

/// Counts an append, and returns what the request must wait for.
fn note_appended(
    stats: &Stats,
    partition: &PartitionRef,
    what: &Facts,
    appended: Appended,
) -> Wait {
    let mut state = partition.borrow_mut();
    if appended.duplicate_of_ms.is_none() {
        let (bytes, records) = (what.bytes.into(), what.records.into());
        state.traffic().appended(bytes, records);
        stats.appended(bytes, records);
    }
    match what.terms.acks {
        Acks::None if !what.is_transactional => Wait::Over(Outcome::Done),
        // The append waited in the queue, and this handler for another partition. Another leader may have
        // replaced the entry meanwhile.
        _ if !state.has_led_since(&appended) => Wait::Over(Outcome::LeadershipLost),
        // If an acknowledged batch were lost, the rest of its transaction would still commit.
        _ if what.is_transactional => state.wait_for_commit(appended.index),
        acks if what.is_cached => state.wait_for_receipt(appended.index, acks == Acks::All),
        Acks::Leader => state.wait_for_persist(appended.index),
        _ => state.wait_for_majority(appended.index),
    }
}

/// Waits for the outcome of an append that was started at this time.
async fn finish(
    appender: &Appender<'_>,
    started: Started,
    at: rt::Instant,
    stopwatch: &mut Stopwatch,
) -> PartitionResponse {
    let Started { partition, mut stage, what, .. } = started;
    let (until, own) = (at + what.terms.timeout, Cause::Partition(&partition));
    let group = partition.borrow().identity().owner.group;
    let mut batch_wait = BatchWait::new(appender, &what.must_yield, what.terms.acks, at);
    let (appended, mut wait) = loop {
        let begun = match stage {
            Stage::Appended(appended, wait) => break (appended, wait),
            Stage::Verifying(verified) => {
                let verified = batch_wait.wait(Cause::Other, rt::Instant::FAR, verified).await;
                stopwatch.lap(appender.shard, Phase::Replicas);
                match verified {
                    Some(verified) => verified.unwrap_or(Err(AppendError::NotLeader.into())),
                    None => Err(AppendError::Full(Full::Backlog).into()),
                }
            }
            Stage::Queued(place, sent) => {
                // A refusal costs some producers their order, or the batch. So it comes as late as it
                // can while the client still waits for the response.
                let appended = batch_wait.wait(own, at + what.terms.timeout * 9 / 10, place).await;
                stopwatch.lap(appender.shard, Phase::Disk);
                let appended = appended.unwrap_or_else(|| {
                    sent.iter().for_each(Sent::refused);
                    let obstacle = appender.backlog.obstacle(group);
                    let full = if batch_wait.gives_way { Full::Backlog } else { obstacle };
                    Err(AppendError::Full(full))
                });
                appended.map(Begun::Appended).map_err(VerificationError::from)
            }
        };
        match begun {
            Ok(begun) => stage = stage_of(appender.stats, &partition, &what, begun),
            Err(error) => return not_verified(appender.stats, &partition, error, what.terms),
        }
    };
    batch_wait.appended(what.end.is_some());
    if stopwatch.is_running() && !what.is_cached {
        // The outcome comes first if the followers' disks are faster than this one.
        let persisted = partition.borrow_mut().wait_for_persist(appended.index);
        let first = batch_wait.wait(own, until, pin!(rt::either(persisted, &mut wait))).await;
        if let Some(rt::Either::Right(outcome)) = first {
            wait = Wait::Over(outcome);
        }
        stopwatch.lap(appender.shard, Phase::Disk);
    }
    let error = match batch_wait.wait(own, until, wait).await {
        Some(Outcome::Done) => {
            let Some(needed) = copies_to_await(&partition, &what) else {
                return success(&partition, &what, appended);
            };
            let copied = pin!(has_copies(appender, &partition, appended.index, needed));
            if batch_wait.wait(Cause::Other, until, copied).await == Some(true) {
                return success(&partition, &what, appended);
            }
            ErrorCode::NotEnoughReplicasAfterAppend
        }
        Some(Outcome::LeadershipLost) => ErrorCode::NotLeaderOrFollower,
        Some(Outcome::MajorityLost) => ErrorCode::NotEnoughReplicasAfterAppend,
        Some(Outcome::Deleted) => ErrorCode::UnknownTopicOrPartition,
        None => ErrorCode::RequestTimedOut,
    };
    // The batch was appended, but a new leader may remove it. Then its retry must come first.
    appender.backlog.note_failure(group, what.end);
    PartitionResponse::failed(error, None)
}

fn success(partition: &PartitionRef, what: &Facts, appended: Appended) -> PartitionResponse {
    partition.borrow_mut().note_acknowledged(&appended, what.records);
    PartitionResponse {
        base_offset: appended.base_offset,
        log_append_time_ms: appended.duplicate_of_ms.unwrap_or(what.log_append_time_ms),
        log_start: partition.borrow().log_start(),
        ..PartitionResponse::failed(ErrorCode::None, None)
    }
}

/// The copies that `min.insync.replicas` asks for, if a commit does not prove them. A group with
/// several voters commits nothing that fewer than two have.
fn copies_to_await(partition: &PartitionRef, what: &Facts) -> Option<usize> {
    let needed = partition.borrow().config().min_insync_replicas as usize;
    (what.terms.acks == Acks::All && needed > 2).then_some(needed)
}

/// Waits until a committed entry is durable on `needed` replicas. Returns false if this replica stops leading,
/// or too few are in sync: a longer wait would hold up the connection's later responses until the client drops it.
async fn has_copies(
    appender: &Appender<'_>,
    partition: &PartitionRef,
    index: Index,
    needed: usize,
) -> bool {
    let group = partition.borrow().identity().owner.group;
    let needed = demandable(&appender.metadata.image(), group, needed);
    loop {
        let Some(membership) = appender.groups.membership(group) else { return false };
        let needed = needed.min(membership.voters.len());
        let own = appender.groups.status(group).is_some_and(|status| status.persisted >= index);
        let followers = appender.groups.followers(group);
        let has_it = |it: &&Follower| it.is_voter && it.matched >= index;
        let have = followers.iter().filter(has_it).count();
        if have + usize::from(own) >= needed {
            return true;
        }
        if !partition.borrow().is_leader() || !partition.borrow().has_min_in_sync() {
            return false;
        }
        appender.shard.sleep(COPIES_INTERVAL).await;
    }
}
