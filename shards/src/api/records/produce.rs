//! Produce (key 0), versions 3 to 13.
//!
//! KIP-98 (idempotence), KIP-467 (record errors), KIP-516 (topic ids, version 13), KIP-951
//! (current leader). Versions 0 to 2 are advertised for librdkafka's codec check, not served.
//!
//! What needs no partition state is checked here, on the connection's shard, in Kafka's order:
//! topic, form of the batch, CRC, sizes, counts, timestamps. Then the batches go to their shards;
//! the connection starts its next request when they are sent, so that requests overlap but keep
//! their order. Sequences and offsets are decided on the owning shard.
//!
//! Departures: Null records are answered with
//! INVALID_RECORD (Kafka never answers). A transactional batch that is malformed does not
//! add its partition to the transaction (KIP-890, version 12). A batch that would overtake the
//! retry of its producer's previous batch gets NOT_ENOUGH_REPLICAS once
//! (`partition/failed_batches.rs`).

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, TopicName};
use metadata::access::Rate;
use metadata::{Image, Topic, TopicId};
use net::batch::{Batch, BatchHeader};
use net::wire::{encode_produce, ProduceAnswer, ProducePartition, ProduceTopic, RefusedRecord};
use net::{Answer, ApiKey, ErrorCode, LocalFuture, Request};
use raft::driver::Follower;
use rt::local::oneshot;
use wal::{GroupId, Index};

use crate::api::authorization::Caller;
use crate::api::quotas;
use crate::api::records::current_leaders::CurrentLeaders;
use crate::api::records::validate::Produced;
use crate::api::scatter::{Ask, Scatter};
use crate::api::transactions::admission_code;
use crate::config::{Acknowledge, TopicConfig};
use crate::partition::backlog::{Begun, Place};
use crate::partition::failed_batches::Boundary;
use crate::partition::validation::{Effort, Refused, Stored};
use crate::partition::{confirm_leader, AppendError, Appended, Full, Outcome, PartitionRef, Wait};
use crate::shard::coordination::admission::{self, AdmissionError, Admitted, Claim};
use crate::shard::health::Operation;
use crate::shard::Broker;

/// From this version on topics are named by id.
const TOPIC_IDS_SINCE: i16 = 13;
/// From these versions on, clients know TRANSACTION_ABORTABLE, and do not send AddPartitionsToTxn.
const ABORTABLE_SINCE: i16 = 11;
const ADDS_PARTITIONS_SINCE: i16 = 12;

/// The most batches in a request. Each takes about 2 KB until it is answered, however short it is.
const BATCHES_MAX: usize = 100_000;
/// How often the leader looks whether more replicas than a majority have a batch.
const COPIES_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Acks {
    None,
    Leader,
    All,
}

/// The answer for one partition.
#[derive(Clone, Debug)]
struct PartitionAnswer {
    error: ErrorCode,
    base_offset: i64,
    log_append_time_ms: i64,
    log_start: i64,
    /// Boxed, because an answer is moved several times and seldom has one.
    explanation: Option<Box<Explanation>>,
}

#[derive(Clone, Debug, Default)]
struct Explanation {
    /// (place in the batch, message)
    record_errors: Vec<(i32, String)>,
    message: Option<String>,
}

impl PartitionAnswer {
    fn failed(error: ErrorCode, message: Option<String>) -> PartitionAnswer {
        PartitionAnswer {
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start: -1,
            explanation: message.map(|message| {
                Box::new(Explanation { message: Some(message), record_errors: Vec::new() })
            }),
        }
    }
}

/// The request to the owning shard for one partition.
#[derive(Clone)]
enum PartitionRequest {
    Append(Append),
    /// The batch is refused. The shard is asked only for the log start, which is part of the
    /// answer.
    Refuse(Refused),
}

/// The group of a partition and the request for its shard, or the answer if no shard is asked.
type Checked = Result<(GroupId, PartitionRequest), Refused>;

/// A batch for the shard that owns its partition.
#[derive(Clone)]
struct Append {
    batch: Batch,
    /// With LogAppendTime: the time that was stamped into the batch.
    log_append_time_ms: i64,
    terms: Terms,
    /// Set if the batch is transactional.
    claim: Option<Claim>,
    /// The producer's previous batch has failed on the shard of the connection.
    follows_failure: bool,
}

/// What the producer waits for, for how long, and which error codes it knows.
#[derive(Clone, Copy)]
struct Terms {
    acks: Acks,
    timeout_ms: u32,
    /// Of the request.
    version: i16,
}

impl Terms {
    fn timeout(self) -> Duration {
        Duration::from_millis(self.timeout_ms.into())
    }
}

/// Sends the batches to their shards at its first poll, unless it has to wait for decompression.
pub fn handle(broker: Broker, request: Request, body: ProduceRequest) -> LocalFuture<Answer> {
    let throttle_time_ms =
        quotas::charge(&broker, &request, Rate::Produce, request.size_bytes as usize);
    Box::pin(async move {
        let is_unanswered = body.acks == 0;
        request.context.delays_next_request.set(true);
        let (scatter, names) = check_all(&broker, &request, body).await;
        let answers = scatter.send(&broker, append);
        request.context.delays_next_request.set(false);
        let told = answers.await;
        for one in &told {
            broker.stats().told(ApiKey::Produce, one.error.code());
        }
        if is_unanswered {
            return match told.iter().all(|told| told.error.is_none()) {
                true => Answer::None,
                false => Answer::Close { reason: "a produce with acks=0 failed" },
            };
        }
        answer(&broker, &request, throttle_time_ms, names, told)
    })
}

/// Checks the batches in order. Returns the requests for their shards, and the names for the answer.
async fn check_all(
    broker: &Broker,
    request: &Request,
    body: ProduceRequest,
) -> (Scatter<PartitionRequest, PartitionAnswer>, Vec<AskedTopic>) {
    let version = request.version;
    let adds = version >= ADDS_PARTITIONS_SINCE;
    let claim = body
        .transactional_id
        .as_ref()
        .map(|id| Claim { transactional_id: id.as_str().into(), adds });
    let caller = Caller::of(broker, request);
    let terms =
        caller.iter().try_for_each(|it| it.check_transaction(&body)).and(terms(&body, version));
    let (mut scatter, mut has_failure) = (Scatter::default(), false);
    let mut names = Vec::with_capacity(body.topic_data.len());
    let (image, now_ms) = (broker.image(), broker.shard().wall_ms());
    let mut effort = Effort::of_request(request.size_bytes as usize);
    effort.trusts_headers = !broker.options().validate_compressed_batches;
    for topic in &body.topic_data {
        let allowed =
            caller.iter().try_for_each(|it| it.check_write(topic, version >= TOPIC_IDS_SINCE));
        let known = allowed.and(topic_of(&image, topic, version));
        let config = known.as_ref().ok().and_then(|known| broker.topic_config(known.id));
        for partition in &topic.partition_data {
            let mut checked = match (terms, &known) {
                (Err(error), _) => Err(Refused::code(error)),
                (_, Err(error)) => Err(Refused::code(*error)),
                (Ok(terms), Ok(known)) => {
                    let limits = (terms, &mut effort);
                    check(broker, known, config.as_ref(), partition, now_ms, limits, &claim).await
                }
            };
            has_failure |= track_failures(broker, topic, partition, &mut checked);
            match checked {
                Ok((group, what)) => scatter.ask(broker, group, what),
                Err(refused) => scatter.answer(answer_of(refused, -1)),
            }
        }
        let indexes = topic.partition_data.iter().map(|partition| partition.index).collect();
        names.push((topic.name.clone(), topic.topic_id, indexes));
    }
    // The connection must not move away from the shard that remembers its failure.
    let other = scatter.only_shard().filter(|shard| *shard != broker.shard().id() && !has_failure);
    request.context.note_produce(other, request.size_bytes);
    (scatter, names)
}

/// The kind of acknowledgement, or why the whole request is refused.
fn terms(body: &ProduceRequest, version: i16) -> Result<Terms, ErrorCode> {
    let mut producers = body
        .topic_data
        .iter()
        .flat_map(|topic| &topic.partition_data)
        .filter_map(transactional_producer);
    match producers.next() {
        Some(_) if body.transactional_id.is_none() => {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed)
        }
        Some(first) if producers.any(|other| other != first) => {
            return Err(ErrorCode::InvalidProducerIdMapping)
        }
        _ => {}
    }
    if body.topic_data.iter().map(|topic| topic.partition_data.len()).sum::<usize>() > BATCHES_MAX {
        return Err(ErrorCode::InvalidRequest);
    }
    let acks = match body.acks {
        0 => Acks::None,
        1 => Acks::Leader,
        -1 => Acks::All,
        _ => return Err(ErrorCode::InvalidRequiredAcks),
    };
    Ok(Terms { acks, timeout_ms: u32::try_from(body.timeout_ms).unwrap_or(0), version })
}

fn header_of(data: &PartitionProduceData) -> Option<BatchHeader> {
    data.records.as_ref().and_then(|records| BatchHeader::parse(records).ok())
}

fn transactional_producer(data: &PartitionProduceData) -> Option<(i64, i16)> {
    header_of(data)
        .filter(BatchHeader::is_transactional)
        .map(|header| (header.producer_id, header.producer_epoch))
}

fn topic_of<'a>(
    image: &'a Image,
    topic: &TopicProduceData,
    version: i16,
) -> Result<&'a Arc<Topic>, ErrorCode> {
    let known = if version >= TOPIC_IDS_SINCE {
        image.topic_by_id(TopicId(topic.topic_id)).ok_or(ErrorCode::UnknownTopicId)?
    } else {
        image.topic(&topic.name.0).ok_or(ErrorCode::UnknownTopicOrPartition)?
    };
    // Clients may not write to internal topics.
    if known.is_internal() {
        return Err(ErrorCode::InvalidTopicException);
    }
    Ok(known)
}

/// The checks that need no partition state. Returns the request for the partition's shard: to
/// append the batch, or only to return the log start.
async fn check(
    broker: &Broker,
    topic: &Topic,
    config: Option<&Arc<TopicConfig>>,
    data: &PartitionProduceData,
    now_ms: i64,
    (terms, effort): (Terms, &mut Effort),
    claim: &Option<Claim>,
) -> Checked {
    let Some((located, config)) = topic.partition(data.index).zip(config) else {
        return Err(Refused::code(ErrorCode::UnknownTopicOrPartition));
    };
    if broker.is_disk_full() {
        let message = "the broker's disk has reached disk_reserve_bytes".to_owned();
        return Err(Refused::with_message(ErrorCode::KafkaStorageError, message));
    }
    let (records, partition) = (data.records.as_ref(), (&topic.name, data.index));
    let produced = Produced { records, config, partition, now_ms, version: terms.version };
    let what = match produced.validate(broker, effort).await {
        Ok(Stored { batch, log_append_time_ms }) => {
            let claim = claim.clone().filter(|_| batch.header.is_transactional());
            let append = Append { batch, log_append_time_ms, terms, claim, follows_failure: false };
            PartitionRequest::Append(append)
        }
        Err(refused) if refused.hides_log_start => return Err(refused),
        Err(refused) => PartitionRequest::Refuse(refused),
    };
    Ok((located.group, what))
}

/// Notes a batch that [`check`] has refused with a retriable error, and returns true then. An
/// append is marked if it follows such a batch.
fn track_failures(
    broker: &Broker,
    topic: &TopicProduceData,
    data: &PartitionProduceData,
    checked: &mut Checked,
) -> bool {
    let name = (&topic.name, topic.topic_id, data.index);
    let key = || BuildHasherDefault::<DefaultHasher>::default().hash_one(name);
    let mut failures = broker.early_failures().borrow_mut();
    match checked {
        Ok((_, PartitionRequest::Append(append))) => {
            append.follows_failure =
                !failures.is_empty() && failures.take_previous(key(), &append.batch.header);
            false
        }
        Ok((_, PartitionRequest::Refuse(refused))) | Err(refused) => {
            let header = header_of(data).filter(|_| refused.error.is_retriable());
            let end = header.and_then(|header| Boundary::after(&header));
            failures.note(key(), end);
            end.is_some()
        }
    }
}

fn answer_of(refused: Refused, log_start: i64) -> PartitionAnswer {
    let Refused { error, record_errors, message, .. } = refused;
    let explanation = Some(Box::new(Explanation { record_errors, message }));
    PartitionAnswer { explanation, log_start, ..PartitionAnswer::failed(error, None) }
}

/// Runs on the shard that owns the partitions. First it appends all batches in order, then it
/// waits.
fn append(
    broker: Broker,
    asks: Vec<Ask<PartitionRequest>>,
) -> impl std::future::Future<Output = Vec<(usize, PartitionAnswer)>> {
    let at = broker.shard().now();
    let started: Vec<_> =
        asks.iter().map(|ask| (ask.slot, ask.group, start(&broker, ask))).collect();
    async move {
        let mut all = Vec::with_capacity(started.len());
        for (slot, group, started) in started {
            let mut told = match started {
                Ok(started) => finish(&broker, started, at).await,
                Err(told) => told,
            };
            // A leader that was replaced without knowing it lacks the producer's latest batches.
            if told.error == ErrorCode::OutOfOrderSequenceNumber
                && !still_leads(&broker, group).await
            {
                told = PartitionAnswer::failed(ErrorCode::NotLeaderOrFollower, None);
            }
            note_health(&broker, group, &told, at);
            all.push((slot, told));
        }
        all
    }
}

async fn still_leads(broker: &Broker, group: GroupId) -> bool {
    let Some(partition) = broker.partition(group) else { return false };
    Box::pin(confirm_leader(&partition)).await
}

/// Reports the failures of a leader that are not the client's fault. The health checks find a small
/// ISR, full disks and restores in the partition's state.
fn note_health(broker: &Broker, group: GroupId, answer: &PartitionAnswer, arrived: rt::Instant) {
    let (failures, operation) = (&broker.stats().failures, Operation::Produce(group));
    if answer.error.is_none() {
        return failures.succeeded(operation);
    }
    let now = broker.shard().now();
    let is_brokers_fault = match answer.error {
        ErrorCode::RequestTimedOut => now.saturating_since(arrived) >= Duration::from_secs(1),
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend => true,
        _ => false,
    };
    let seems_writable = |partition: PartitionRef| {
        let partition = partition.borrow();
        partition.is_leader() && partition.has_min_in_sync() && !partition.config().is_restoring
    };
    if is_brokers_fault && broker.partition(group).is_some_and(seems_writable) {
        let message = answer.explanation.as_ref().and_then(|it| it.message.as_deref());
        failures.failed(operation, arrived, now, message.unwrap_or(answer.error.name()));
    }
}

/// A batch whose order among all appends of its partition is fixed.
struct Started {
    partition: PartitionRef,
    stage: Stage,
    what: Facts,
}

/// What is still needed of an [`Append`] when the partition has its batch.
struct Facts {
    terms: Terms,
    log_append_time_ms: i64,
    is_transactional: bool,
    bytes: u32,
    records: u32,
    /// Where the producer's next batch begins.
    end: Option<Boundary>,
}

enum Stage {
    /// It may wait for the transaction coordinator.
    Admitting(oneshot::Receiver<Admitted>),
    /// It waits for room in the write-ahead log.
    Queued(Place),
    Appended(Appended, Wait),
}

fn start(broker: &Broker, ask: &Ask<PartitionRequest>) -> Result<Started, PartitionAnswer> {
    let Append { batch, log_append_time_ms, terms, claim, follows_failure } = match &ask.what {
        PartitionRequest::Append(append) => append,
        PartitionRequest::Refuse(refused) => {
            let log_start = partition_of(broker, ask.group)?.borrow().log_start();
            return Err(answer_of(refused.clone(), log_start));
        }
    };
    if *follows_failure {
        // This shard has not seen the previous batch, which ends where this one begins.
        broker.backlog().note_failure(ask.group, Boundary::before(&batch.header));
    }
    let end = Boundary::after(&batch.header);
    let partition = partition_for_append(broker, ask.group, terms.acks)
        .inspect_err(|_| broker.backlog().note_failure(ask.group, end))?;
    let what = Facts {
        terms: *terms,
        log_append_time_ms: *log_append_time_ms,
        is_transactional: claim.is_some(),
        bytes: batch.bytes.len() as u32,
        records: batch.header.record_count as u32,
        end,
    };
    let stage = match claim {
        Some(claim) => Stage::Admitting(admission::append(broker, &partition, claim, batch)),
        None => match broker.backlog().append(&partition, batch) {
            Ok(begun) => stage_of(broker, &partition, &what, begun),
            Err(error) => return Err(refused_by(&partition, &error)),
        },
    };
    Ok(Started { partition, stage, what })
}

fn partition_of(broker: &Broker, group: GroupId) -> Result<PartitionRef, PartitionAnswer> {
    broker.partition(group).ok_or_else(|| PartitionAnswer::failed(broker.absent(group), None))
}

/// The partition, if it is here and has enough replicas for `acks`. All errors are retriable.
fn partition_for_append(
    broker: &Broker,
    group: GroupId,
    acks: Acks,
) -> Result<PartitionRef, PartitionAnswer> {
    let partition = partition_of(broker, group)?;
    if acks == Acks::All && !partition.borrow().has_min_in_sync() {
        let message = "fewer replicas are in sync than min.insync.replicas asks for";
        let refused =
            PartitionAnswer::failed(ErrorCode::NotEnoughReplicas, Some(message.to_owned()));
        return Err(PartitionAnswer { log_start: partition.borrow().log_start(), ..refused });
    }
    Ok(partition)
}

fn stage_of(broker: &Broker, partition: &PartitionRef, what: &Facts, begun: Begun) -> Stage {
    match begun {
        Begun::Waits(place) => Stage::Queued(place),
        Begun::Appended(appended) => {
            Stage::Appended(appended, note_appended(broker, partition, what, appended))
        }
    }
}

fn not_admitted(partition: &PartitionRef, error: AdmissionError, version: i16) -> PartitionAnswer {
    let code = match (&error, admission_code(&error, version >= ABORTABLE_SINCE)) {
        // Kafka finds an old epoch before it looks at the log, and tells no log start.
        (_, code @ ErrorCode::InvalidProducerEpoch) => code,
        (AdmissionError::Partition(error), _) => return refused_by(partition, error),
        (_, code @ ErrorCode::ConcurrentTransactions) if version >= ADDS_PARTITIONS_SINCE => code,
        // Every producer retries this code.
        _ if error.is_undecided() => ErrorCode::NotEnoughReplicas,
        (_, code) => code,
    };
    PartitionAnswer::failed(code, Some(error.to_string()))
}

fn refused_by(partition: &PartitionRef, error: &AppendError) -> PartitionAnswer {
    let log_start = partition.borrow().log_start();
    PartitionAnswer { log_start, ..PartitionAnswer::failed(error.code(), Some(error.to_string())) }
}

/// Counts an append, and returns what the request must wait for.
fn note_appended(
    broker: &Broker,
    partition: &PartitionRef,
    what: &Facts,
    appended: Appended,
) -> Wait {
    let mut state = partition.borrow_mut();
    if appended.duplicate_of_ms.is_none() {
        let (bytes, records) = (what.bytes.into(), what.records.into());
        state.traffic().appended(bytes, records);
        broker.stats().appended(bytes, records);
    }
    let acks = match broker.options().acknowledge {
        // If an acknowledged batch were lost, the rest of its transaction would still commit.
        _ if what.is_transactional => Acks::All,
        Acknowledge::Relaxed => Acks::None,
        _ => what.terms.acks,
    };
    match acks {
        Acks::None => Wait::Over(Outcome::Done),
        // The append waited in the queue, and this handler for another partition. Another leader may have
        // replaced the entry meanwhile.
        _ if !state.has_led_since(&appended) => Wait::Over(Outcome::LeadershipLost),
        Acks::Leader => state.wait_for_persist(appended.index),
        Acks::All => state.wait_for_commit(appended.index),
    }
}

/// Waits for the outcome of an append that was started at this time.
async fn finish(broker: &Broker, started: Started, at: rt::Instant) -> PartitionAnswer {
    let Started { partition, mut stage, what } = started;
    let until = at + what.terms.timeout();
    let (appended, wait) = loop {
        let begun = match stage {
            Stage::Appended(appended, wait) => break (appended, wait),
            Stage::Admitting(admitted) => {
                admitted.await.unwrap_or(Err(AppendError::NotLeader.into()))
            }
            Stage::Queued(place) => {
                // Half of the request's time, so that the client still waits for the answer.
                let appended =
                    broker.shard().timeout_at(at + what.terms.timeout() / 2, place).await;
                appended
                    .unwrap_or(Err(AppendError::Full(Full::Log)))
                    .map(Begun::Appended)
                    .map_err(AdmissionError::from)
            }
        };
        match begun {
            Ok(begun) => stage = stage_of(broker, &partition, &what, begun),
            Err(error) => return not_admitted(&partition, error, what.terms.version),
        }
    };
    let error = match broker.shard().timeout_at(until, wait).await {
        Ok(Outcome::Done)
            if what.terms.acks == Acks::All
                && !has_enough_copies(broker, &partition, appended.index, until).await =>
        {
            ErrorCode::NotEnoughReplicasAfterAppend
        }
        Ok(Outcome::Done) => {
            return PartitionAnswer {
                base_offset: appended.base_offset,
                log_append_time_ms: appended.duplicate_of_ms.unwrap_or(what.log_append_time_ms),
                log_start: partition.borrow().log_start(),
                ..PartitionAnswer::failed(ErrorCode::None, None)
            };
        }
        Ok(Outcome::LeadershipLost) => ErrorCode::NotLeaderOrFollower,
        Ok(Outcome::MajorityLost) => ErrorCode::NotEnoughReplicasAfterAppend,
        Ok(Outcome::Deleted) => ErrorCode::UnknownTopicOrPartition,
        Err(_) => ErrorCode::RequestTimedOut,
    };
    // The batch was appended, but a new leader may remove it. Then its retry must come first.
    broker.backlog().note_failure(partition.borrow().identity().owner.group, what.end);
    PartitionAnswer::failed(error, None)
}

/// Waits until a committed entry is durable on as many replicas as `min.insync.replicas` asks for; a
/// majority has it already. False if that does not happen in time.
async fn has_enough_copies(
    broker: &Broker,
    partition: &PartitionRef,
    index: Index,
    until: rt::Instant,
) -> bool {
    let needed = partition.borrow().config().min_insync_replicas as usize;
    if needed <= 2 {
        // A group with several voters commits nothing that fewer than two have.
        return true;
    }
    let group = partition.borrow().identity().owner.group;
    loop {
        let Some(membership) = broker.groups().membership(group) else { return false };
        let needed = needed.min(membership.voters.len());
        let own = broker.groups().status(group).is_some_and(|status| status.persisted >= index);
        let followers = broker.groups().followers(group);
        let has_it = |it: &&Follower| it.is_voter && it.matched >= index;
        let have = followers.iter().filter(has_it).count();
        if have + usize::from(own) >= needed {
            return true;
        }
        if !partition.borrow().is_leader() || broker.shard().now() >= until {
            return false;
        }
        broker.shard().sleep(COPIES_INTERVAL).await;
    }
}

type AskedTopic = (TopicName, uuid::Uuid, Vec<i32>);

fn answer(
    broker: &Broker,
    request: &Request,
    throttle_time_ms: i32,
    topics: Vec<AskedTopic>,
    told: Vec<PartitionAnswer>,
) -> Answer {
    let (image, mut told) = (broker.image(), told.into_iter());
    let mut leaders = CurrentLeaders::new(broker, &request.context);
    let topics = topics.into_iter().map(|(name, id, indexes)| {
        let known = match id.is_nil() {
            true => image.topic(&name.0),
            false => image.topic_by_id(TopicId(id)),
        };
        let partitions = indexes.into_iter().zip(&mut told).map(|(index, told)| {
            let group = known.and_then(|topic| topic.partition(index)).map(|found| found.group);
            let current_leader = leaders.after(told.error, group);
            ProducePartition { current_leader, ..partition_answer(index, told) }
        });
        let partitions = partitions.collect();
        ProduceTopic { name: name.0, id, partitions }
    });
    let topics = topics.collect();
    let answer = ProduceAnswer { topics, throttle_time_ms, node_endpoints: leaders.endpoints() };
    Answer::Encoded(encode_produce(&answer, request.version))
}

fn partition_answer(index: i32, told: PartitionAnswer) -> ProducePartition {
    let Explanation { record_errors, message } = told.explanation.map(|it| *it).unwrap_or_default();
    let record_errors = record_errors
        .into_iter()
        .map(|(batch_index, message)| RefusedRecord { batch_index, message: Some(message) });
    ProducePartition {
        index,
        error: told.error,
        base_offset: told.base_offset,
        log_append_time_ms: told.log_append_time_ms,
        log_start_offset: told.log_start,
        record_errors: record_errors.collect(),
        error_message: message,
        current_leader: None,
    }
}
