//! The checks of a Produce request that need no partition state. They run on the shard of the connection.

use std::cell::RefCell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::rc::Rc;
use std::sync::Arc;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::ProduceRequest;
use metadata::{Image, Topic, TopicId};
use net::batch::{Batch, BatchHeader};
use net::produce::TOPIC_IDS_SINCE;
use net::retry_order::Sent;
use net::state_limits::StateLimits;
use net::{ConnectionContext, ErrorCode, Request};
use wal::GroupId;

use super::{Acks, Append, PartitionRequest, Terms, ADDS_PARTITIONS_SINCE};
use crate::api::authorization::Caller;
use crate::api::records::validate::Produced;
use crate::config::{Options, TopicConfig};
use crate::metrics::violations::Client;
use crate::partition::failed_batches::{Boundary, FailedBatches};
use crate::partition::refusals::{Refusal, Refusals};
use crate::partition::validation::{Effort, Refused, Stored, Workers};
use crate::shard::coordination::verification::Claim;
use crate::shard::disks::directories::DataDirectories;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::validators::{ValidatedTopic, Validators};

/// The most batches in a request. Each takes about 2 KB until it gets a response, however short it is.
const BATCHES_MAX: usize = 100_000;

/// How far the checks of one batch have come.
pub(super) enum Checked {
    /// No shard is asked.
    Refused(Refused),
    /// It goes to the shard of its partition.
    For(GroupId, PartitionRequest),
    /// Its validation may have to wait for a thread, or for the schema registry.
    Deferred(GroupId, Terms, Arc<str>, Arc<TopicConfig>, Option<Rc<ValidatedTopic>>),
}

/// What a topic demands of its batches.
struct Demands<'a> {
    topic: &'a Topic,
    config: Arc<TopicConfig>,
    schemas: Option<Rc<ValidatedTopic>>,
}

/// The parts of the connection's shard that the checks need. It only borrows them.
pub(super) struct Checker<'a> {
    pub metadata: &'a MetadataCache,
    pub directories: &'a DataDirectories,
    pub state_limits: &'a StateLimits,
    pub validators: &'a Validators,
    pub workers: &'a Workers,
    pub refusals: &'a Refusals,
}

/// The checks of one request.
pub(super) struct Checks {
    version: i16,
    now_ms: i64,
    pub effort: Effort,
    claim: Option<Claim>,
    pub context: Rc<ConnectionContext>,
}

impl Checks {
    pub(crate) fn new(
        options: &Options,
        request: &Request,
        body: &ProduceRequest,
        now_ms: i64,
    ) -> Checks {
        let adds = request.version >= ADDS_PARTITIONS_SINCE;
        let id = body.transactional_id.as_ref();
        let claim = id.map(|id| Claim { transactional_id: id.as_str().into(), adds });
        let mut effort = Effort::of_request(request.size_bytes as usize);
        effort.trusts_headers = !options.validate_compressed_batches;
        Checks { version: request.version, now_ms, effort, claim, context: request.context.clone() }
    }

    /// Adds a result for each batch, in order, without waiting. `check_schemas` asks the registry's
    /// validator, and returns None if that would have to wait.
    pub(crate) fn run(
        &self,
        (checker, image): (&Checker<'_>, &Image),
        caller: Option<Caller>,
        body: &ProduceRequest,
        results: &mut Vec<Checked>,
        check_schemas: impl Fn(&Rc<ValidatedTopic>, &Batch) -> Option<Result<(), Refused>>,
    ) {
        let version = self.version;
        let terms = terms(body, version);
        let terms = caller.iter().try_for_each(|it| it.check_transaction(body)).and(terms);
        for topic in &body.topic_data {
            let allowed =
                caller.iter().try_for_each(|it| it.check_write(topic, version >= TOPIC_IDS_SINCE));
            let known = allowed.and(topic_of(image, topic, version));
            let demands = known.and_then(|topic| {
                let config = checker.metadata.topic_config(topic.id);
                let config = config.ok_or(ErrorCode::UnknownTopicOrPartition)?;
                Ok(Demands { topic, config, schemas: checker.validators.of(topic.id) })
            });
            results.extend(topic.partition_data.iter().map(|data| match (&terms, &demands) {
                (Err(error), _) | (_, Err(error)) => Checked::Refused(Refused::code(*error)),
                (Ok(terms), Ok(demands)) => {
                    self.check(checker, demands, data, *terms, &check_schemas)
                }
            }));
        }
    }

    fn check(
        &self,
        checker: &Checker<'_>,
        Demands { topic, config, schemas }: &Demands<'_>,
        data: &PartitionProduceData,
        terms: Terms,
        check_schemas: &impl Fn(&Rc<ValidatedTopic>, &Batch) -> Option<Result<(), Refused>>,
    ) -> Checked {
        let Some(located) = topic.partition(data.index) else {
            return Checked::Refused(Refused::code(ErrorCode::UnknownTopicOrPartition));
        };
        if checker.directories.is_full() {
            let message = "the broker's disk has reached disk_reserve_bytes".to_owned();
            self.sent(located.group, terms, data).iter().for_each(Sent::refused);
            return Checked::Refused(Refused::with_message(ErrorCode::KafkaStorageError, message));
        }
        self.note_producer(checker.state_limits, data);
        let produced = self.produced(&topic.name, config, data);
        let (group, name) = (located.group, &topic.name);
        let deferred =
            || Checked::Deferred(group, terms, name.clone(), config.clone(), schemas.clone());
        let must_yield = schemas.is_some() && checker.workers.is_turn_over();
        if must_yield || produced.needs_codec() {
            return deferred();
        }
        let (validated, mut verdict) = (produced.run(&self.effort), Ok(()));
        if let (Some(topic), Ok(stored)) = (schemas, &validated) {
            let Some(checked) = check_schemas(topic, &stored.batch) else { return deferred() };
            verdict = checked;
        }
        self.validated(checker.refusals, group, terms, data, (validated, verdict))
    }

    pub(crate) fn client<'a>(&'a self, id: &'a str) -> Client<'a> {
        Client { user: self.context.user(), id }
    }

    /// Tells the partition whose producer this is, if it may be new there, or if a limit may refuse it.
    fn note_producer(&self, state_limits: &StateLimits, data: &PartitionProduceData) {
        let StateLimits { producers, aborted, .. } = state_limits;
        let Some(holder) = self.context.holder(producers.holders()) else { return };
        let is_full = || [producers, aborted].iter().any(|it| it.used() >= it.max());
        let header =
            header_of(data).filter(|it| it.has_producer() && (it.base_sequence == 0 || is_full()));
        header.iter().for_each(|it| producers.holders().note_producer(it.producer_id, holder));
    }

    pub(crate) fn produced<'a>(
        &self,
        topic: &'a Arc<str>,
        config: &'a Arc<TopicConfig>,
        data: &'a PartitionProduceData,
    ) -> Produced<'a> {
        let (records, partition) = (data.records.as_ref(), (topic, data.index));
        Produced { records, config, partition, now_ms: self.now_ms, version: self.version }
    }

    fn sent(&self, group: GroupId, terms: Terms, data: &PartitionProduceData) -> Option<Sent> {
        let header = header_of(data).filter(|it| !it.has_producer() && terms.acks != Acks::None)?;
        Some(self.context.retry_order().sent(group.0, &header))
    }

    /// `verdict` is that of the schema rules.
    pub(crate) fn validated(
        &self,
        refusals: &Refusals,
        group: GroupId,
        terms: Terms,
        data: &PartitionProduceData,
        (mut result, verdict): (Result<Stored, Refused>, Result<(), Refused>),
    ) -> Checked {
        let cause = if verdict.is_err() { Refusal::SchemaRegistry } else { Refusal::Decompression };
        let mut violation = None;
        if let Err(refused) = verdict {
            let has_producer = result.as_ref().is_ok_and(|it| it.batch.header.has_producer());
            match has_producer && !refused.error.is_retriable() {
                true => violation = Some(Box::new(refused)),
                false => result = Err(refused),
            }
        }
        let sent = self.sent(group, terms, data);
        if let Err(Refused { error: ErrorCode::NotEnoughReplicas, message, .. }) = &mut result {
            *message = Some(refusals.note(cause, message.take().unwrap_or_default()));
            sent.iter().for_each(Sent::refused);
        }
        let what = match result {
            Ok(Stored { batch, log_append_time_ms }) => {
                let claim = self.claim.clone().filter(|_| batch.header.is_transactional());
                let append = Append {
                    batch,
                    log_append_time_ms,
                    terms,
                    must_yield: self.context.must_yield.clone(),
                    claim,
                    violation,
                    follows_failure: false,
                    sent,
                    timed_since: None,
                };
                PartitionRequest::Append(append)
            }
            Err(refused) if refused.hides_log_start => return Checked::Refused(refused),
            Err(refused) => PartitionRequest::Refuse(refused),
        };
        Checked::For(group, what)
    }
}

/// The batches of a request in their order, each with its topic.
pub(super) fn batches(
    body: &ProduceRequest,
) -> impl Iterator<Item = (&TopicProduceData, &PartitionProduceData)> {
    let topics = body.topic_data.iter();
    topics.flat_map(|topic| topic.partition_data.iter().map(move |data| (topic, data)))
}

/// The kind of acknowledgement, or why the whole request is refused.
fn terms(body: &ProduceRequest, version: i16) -> Result<Terms, ErrorCode> {
    let mut producers = batches(body).filter_map(|(_, data)| transactional_producer(data));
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
    Ok(Terms { acks, timeout: super::timeout(body), version })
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

/// Notes a batch that the checks have refused with a retriable error, and returns true then. An
/// append is marked if it follows such a batch.
pub(super) fn track_failures(
    failures: &RefCell<FailedBatches<u64>>,
    topic: &TopicProduceData,
    data: &PartitionProduceData,
    checked: &mut Checked,
) -> bool {
    let name = (&topic.name, topic.topic_id, data.index);
    let key = || BuildHasherDefault::<DefaultHasher>::default().hash_one(name);
    let mut failures = failures.borrow_mut();
    match checked {
        Checked::For(_, PartitionRequest::Append(append)) => {
            append.follows_failure =
                !failures.is_empty() && failures.take_previous(key(), &append.batch.header);
            false
        }
        Checked::Deferred(..) => unreachable!("the checks are complete"),
        Checked::For(_, PartitionRequest::Refuse(refused)) | Checked::Refused(refused) => {
            let header = header_of(data).filter(|_| refused.error.is_retriable());
            let end = header.and_then(|header| Boundary::after(&header));
            failures.note(key(), end);
            end.is_some()
        }
    }
}
