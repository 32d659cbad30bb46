//! Sends batches to the leaders of a topic, and knows which ones they have stored.
//!
//! With acks=all the broker recognises a batch that is sent again (KIP-98), so a producer survives
//! the restart of a broker. Otherwise only a batch that the broker has rejected is sent again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};
use net::batch::sequence_after;
use net::builder::BatchBuilder;
use net::ErrorCode::{self, *};
use rt::Instant;
use Option::None;

use crate::error::refusal;
use crate::fetch::Topic;
use crate::metadata::{grouped, leaderless, named, Metadata};
use crate::session::RESPONSE_LIMIT;
use crate::{checked, text, Cluster, Error, Session, BACKOFF, OUTAGE_LIMIT};

pub const ACKS_ALL: i16 = -1;
/// These address a topic by name, so a producer continues with a topic that is created again.
const VERSIONS: RangeInclusive<i16> = 9..=12;
/// Of a request with several batches. A slow line or a quota would make a much longer one time out.
const REQUEST_BYTES: usize = 512 << 10;
/// Brokers close idle connections, by default after 10 minutes. Older ones than this are replaced.
const IDLE_LIMIT: Duration = Duration::from_secs(60);
/// How often a new topic's leaders and a producer id are requested.
const ATTEMPTS: u32 = 50;
/// A partition counts as offline if it has no leader after this number of attempts.
const SETTLED_ATTEMPTS: u32 = 10;
/// The producer reports why it retries once a batch has waited this long.
const SILENT_LIMIT: Duration = Duration::from_secs(3);

/// The end of the message with which a mirror rejects a batch.
const MIRROR_CAUSE: &str = "(cause: mirror)";
/// Retriable for any producer.
const REJECTED: [ErrorCode; 4] =
    [UnknownTopicOrPartition, LeaderNotAvailable, NotLeaderOrFollower, NotEnoughReplicas];
/// Retriable for an idempotent producer.
const IN_DOUBT: [ErrorCode; 3] = [RequestTimedOut, NetworkException, NotEnoughReplicasAfterAppend];
/// A leader may fail, or lose its leadership, after it has appended a batch.
const MAYBE_APPENDED: [ErrorCode; 3] = [UnknownServerError, KafkaStorageError, NotLeaderOrFollower];

/// At most one batch for each partition.
pub type Batches = BTreeMap<i32, Batch>;

/// A batch that is not acknowledged.
#[derive(Default)]
pub struct Batch {
    bytes: Bytes,
    pub records: i32,
    /// Its size before compression.
    pub plain_bytes: usize,
    /// It was sent, and no response has said that it was not stored.
    pub may_be_stored: bool,
    pub is_too_large: bool,
}

pub struct Producer {
    /// Of one topic.
    pub metadata: Rc<Metadata>,
    /// The number of acknowledged records.
    pub written: u64,
    /// Whether it retries while the topic is a mirror, as other clients do.
    pub awaits_promotion: bool,
    acks: i16,
    /// The producer id and epoch; only with acks=all.
    identity: Option<(i64, i16)>,
    sequences: BTreeMap<i32, i32>,
    /// Chooses the partition for records without a key.
    turn: usize,
    used_at: Instant,
}

pub fn request(topic: Topic<'_>, batches: Vec<(i32, Bytes)>, timeout_ms: i32) -> ProduceRequest {
    let partitions = batches.into_iter().map(|(number, bytes)| {
        PartitionProduceData::default().with_index(number).with_records(Some(bytes))
    });
    let data = TopicProduceData::default().with_name(text(topic.0)).with_topic_id(topic.1);
    let request = ProduceRequest::default().with_acks(ACKS_ALL).with_timeout_ms(timeout_ms);
    request.with_topic_data(vec![data.with_partition_data(partitions.collect())])
}

impl Batch {
    pub fn seal(builder: BatchBuilder) -> Result<Batch, String> {
        let records = builder.record_count();
        let plain_bytes = builder.size_bytes();
        let bytes = builder.build().map_err(|error| error.to_string())?.bytes;
        Ok(Batch { bytes, records, plain_bytes, ..Batch::default() })
    }
}

impl Producer {
    /// Creates the topic if the broker allows it, and waits for the leaders of a new one.
    pub async fn open(metadata: Rc<Metadata>, acks: i16) -> Result<Producer, Error> {
        let turn = metadata.shard().random() as u32 as usize;
        let used_at = metadata.shard().now();
        let (written, identity, sequences) = Default::default();
        let mut producer = Producer {
            metadata,
            written,
            awaits_promotion: true,
            acks,
            identity,
            sequences,
            turn,
            used_at,
        };
        for attempt in 1.. {
            match producer.prepare(attempt < SETTLED_ATTEMPTS).await {
                Ok(()) => break,
                Err(it) if attempt < ATTEMPTS && it.code().is_some_and(ErrorCode::is_retriable) => {
                    producer.metadata.shard().sleep(BACKOFF).await
                }
                Err(error) => return Err(error),
            }
        }
        Ok(producer)
    }

    async fn prepare(&mut self, needs_all_leaders: bool) -> Result<(), Error> {
        self.metadata.refresh(true).await?;
        let leaders = self.metadata.leaders();
        let led = leaders.values().flatten().count();
        if led == 0 || needs_all_leaders && led < leaders.len() {
            let what = format!("topic `{}`", self.metadata.topics[0]);
            return Err(refusal(what, LeaderNotAvailable.code()));
        }
        if self.acks == ACKS_ALL {
            let request = InitProducerIdRequest::default().with_transactional_id(None);
            let response = self.metadata.session.request(None, request).await?;
            checked("a producer id", response.error_code, None)?;
            self.identity = Some((response.producer_id.0, response.producer_epoch));
        }
        Ok(())
    }

    /// The number of partitions, and the one that gets the next records without a key.
    pub async fn next_partition(&mut self) -> (usize, i32) {
        if self.metadata.shard().now() > self.used_at + IDLE_LIMIT {
            self.metadata.session.disconnect();
        }
        if self.metadata.is_expired() {
            // The known leaders may still work, even if the broker that is asked is paused.
            let metadata = self.metadata.clone();
            let shard = self.metadata.shard();
            let mut refresh = shard.spawn(async move { metadata.refresh(true).await });
            if shard.timeout(BACKOFF, &mut refresh).await.is_err() {
                refresh.detach();
            }
        }
        self.turn += 1;
        let leaders = self.metadata.leaders();
        let led = Vec::from_iter(leaders.iter().filter_map(|(number, it)| it.and(Some(*number))));
        (leaders.len(), led.get(self.turn % led.len().max(1)).copied().unwrap_or_default())
    }

    /// Gives the next batch of a partition, whose earlier ones must be acknowledged or rejected.
    pub fn builders(&self) -> impl Fn(i32) -> BatchBuilder + Sync + '_ {
        let Producer { identity, sequences, .. } = self;
        move |number| {
            let Some((id, epoch)) = *identity else { return BatchBuilder::new() };
            BatchBuilder::new().producer(id, epoch, sequences.get(&number).copied().unwrap_or(0))
        }
    }

    /// Sends batches, and removes those that are acknowledged. It succeeds if none is left.
    pub async fn send(&mut self, batches: &mut Batches) -> Result<(), Error> {
        let shard = self.metadata.shard().clone();
        self.used_at = shard.now();
        let mut is_reported = false;
        loop {
            let errors = self.send_once(batches).await.into_iter();
            let Some(error) = errors.min_by_key(|it| self.may_retry(it)) else {
                self.used_at = shard.now();
                match batches.is_empty() {
                    true => return Ok(()),
                    false => continue,
                }
            };
            let waited = shard.now().saturating_since(self.used_at);
            if !self.may_retry(&error) || waited >= OUTAGE_LIMIT {
                return Err(error);
            }
            if !is_reported && waited >= SILENT_LIMIT {
                (self.metadata.warn)(&format!("trying again: {error}"));
                is_reported = true;
            }
            shard.sleep(BACKOFF).await;
            self.metadata.expire();
            // The next attempt shows any problem.
            let _ = self.metadata.refresh(true).await;
        }
    }

    fn may_retry(&self, error: &Error) -> bool {
        let is_mirror =
            matches!(error, Error::Refused { message: Some(it), .. } if it.ends_with(MIRROR_CAUSE));
        if is_mirror && !self.awaits_promotion {
            return false;
        }
        let is_in = |codes: &[ErrorCode]| error.code().is_some_and(|it| codes.contains(&it));
        let is_in_doubt = error.is_disconnect() || is_in(&IN_DOUBT);
        let is_moved = matches!(error, Error::UnknownBroker(_));
        is_moved || is_in(&REJECTED) || is_in_doubt && self.identity.is_some()
    }

    /// Sends one request to each leader.
    async fn send_once(&mut self, batches: &mut Batches) -> Vec<Error> {
        let leaders = self.metadata.leaders();
        let mut led = grouped(batches.keys().map(|it| (leaders.get(it).copied().flatten(), *it)));
        for numbers in led.values_mut() {
            let mut bytes = 0;
            let is_beyond = |number: &i32| {
                bytes += batches[number].bytes.len();
                bytes > REQUEST_BYTES
            };
            let fitting = numbers.iter().position(is_beyond).unwrap_or(numbers.len());
            numbers.truncate(fitting.max(1));
        }
        let sending = led.iter().map(|(leader, numbers)| self.send_to(*leader, numbers, batches));
        let mut errors = Vec::new();
        for (numbers, response) in led.values().zip(rt::join_all(sending).await) {
            for (index, number) in numbers.iter().enumerate() {
                let batch = batches.get_mut(number).expect("it was sent");
                match response.as_ref().and_then(|it| it[index].as_ref()) {
                    Ok(()) => {
                        self.written += batch.records as u64;
                        let next = self.sequences.entry(*number).or_default();
                        *next = sequence_after(*next, batch.records);
                        batches.remove(number);
                    }
                    Err(Error::Unreachable { .. } | Error::UnknownBroker(_)) => {}
                    Err(error) => {
                        let code = error.code().unwrap_or(UnknownServerError);
                        batch.is_too_large = matches!(code, MessageTooLarge | RecordListTooLarge);
                        batch.may_be_stored |= [IN_DOUBT, MAYBE_APPENDED].concat().contains(&code);
                        // Then an earlier attempt was too large as well.
                        batch.may_be_stored &= !batch.is_too_large;
                    }
                }
            }
            let results = response.unwrap_or_else(|error| vec![Err(error)]);
            errors.extend(results.into_iter().filter_map(Result::err));
        }
        errors
    }

    /// Returns a result for each of these partitions.
    async fn send_to(
        &self,
        leader: Option<i32>,
        numbers: &[i32],
        batches: &Batches,
    ) -> Result<Vec<Result<(), Error>>, Error> {
        let Metadata { session, topics, .. } = &*self.metadata;
        leader.ok_or_else(|| leaderless(&(topics[0].clone(), numbers[0])))?;
        let data = numbers.iter().map(|it| (*it, batches[it].bytes.clone())).collect();
        let request = request((&topics[0], Default::default()), data, <Session>::TIMEOUT_MS);
        let request = request.with_acks(self.acks);
        if self.acks == 0 {
            session.send_without_response(leader, &request, VERSIONS).await?;
            return Ok(numbers.iter().map(|_| Ok(())).collect());
        }
        let response = session.send(leader, &request, VERSIONS, RESPONSE_LIMIT).await?;
        let found = response.responses.iter().flat_map(|it| &it.partition_responses);
        let result = |number: &i32| {
            let what = named(&(topics[0].clone(), *number));
            let own = found.clone().find(|it| it.index == *number);
            let own = own.ok_or_else(|| Error::Missing(what.clone()))?;
            checked(&what, own.error_code, own.error_message.as_ref())
        };
        Ok(numbers.iter().map(result).collect())
    }
}
