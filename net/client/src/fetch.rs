//! Fetches records, with one fetch session (KIP-227) for each leader. The caller keeps the offsets.
//!
//! A partition with a retriable error backs off alone, so it never delays another.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use net::ErrorCode;
use rt::Instant;
use uuid::Uuid;

use crate::error::refusal;
use crate::in_flight::InFlight;
use crate::metadata::{grouped, leaderless, named, Metadata, Offsets, Partition};
use crate::session::RESPONSE_LIMIT;
use crate::{text, Error, Session, BACKOFF, OUTAGE_LIMIT};

/// Kafka 3.0 has only version 12, which lacks topic ids.
const VERSIONS: RangeInclusive<i16> = 12..=13;
const WAIT_MS: i32 = 500;
const RESPONSE_BYTES: i32 = 8 << 20;
const PARTITION_BYTES: i32 = 1 << 20;
/// After this time an outage is reported, and a storage error counts as permanent.
const SILENT_LIMIT: Duration = Duration::from_secs(5);

/// Records, or an error that is not retriable.
pub type Responses = Vec<(Partition, PartitionData)>;
/// The name and the id of a topic.
pub type Topic<'a> = (&'a str, Uuid);
type Wanted = BTreeMap<Partition, (Uuid, FetchPartition)>;

pub struct Fetcher {
    metadata: Rc<Metadata>,
    pub reads_committed: bool,
    in_flight: InFlight<Result<FetchResponse, Error>>,
    sessions: BTreeMap<i32, FetchSession>,
    outages: BTreeMap<Partition, Outage>,
}

/// The partitions that one broker remembers.
#[derive(Default)]
pub struct FetchSession {
    /// 0 if the broker has created none.
    id: i32,
    epoch: i32,
    wanted: Wanted,
}

struct Outage {
    since: Instant,
    failed_at: Instant,
    is_permanent: bool,
}

/// A request without a session, which waits briefly for records. The broker fills its response
/// in this order.
pub fn request<'a>(
    partitions: impl IntoIterator<Item = (Topic<'a>, FetchPartition)>,
    max_bytes: i32,
    reads_committed: bool,
) -> FetchRequest {
    let partitions = Vec::from_iter(partitions);
    let topics = partitions.chunk_by(|left, right| left.0 == right.0).map(|same| {
        let (name, id) = same[0].0;
        let topic = FetchTopic::default().with_topic(text(name)).with_topic_id(id);
        topic.with_partitions(same.iter().map(|it| it.1.clone()).collect())
    });
    FetchRequest::default()
        .with_max_wait_ms(WAIT_MS)
        .with_min_bytes(1)
        .with_max_bytes(max_bytes)
        .with_isolation_level(reads_committed.into())
        .with_topics(topics.collect())
}

/// An older broker finds the topics by name, and responds without ids.
pub async fn send(
    session: &Session,
    leader: i32,
    request: &FetchRequest,
) -> Result<FetchResponse, Error> {
    session.send(Some(leader), request, VERSIONS, RESPONSE_LIMIT).await
}

pub fn partition(number: i32, offset: i64, max_bytes: i32) -> FetchPartition {
    let partition = FetchPartition::default().with_partition(number);
    partition.with_fetch_offset(offset).with_partition_max_bytes(max_bytes)
}

impl Fetcher {
    pub fn new(metadata: Rc<Metadata>, reads_committed: bool) -> Fetcher {
        let in_flight = InFlight::new(metadata.clone());
        let (sessions, outages) = Default::default();
        Fetcher { metadata, reads_committed, in_flight, sessions, outages }
    }

    /// What one leader has at these offsets, or nothing after a short time. Fails if a topic is
    /// deleted or replaced, or if all these partitions stay unavailable. The call may be dropped.
    pub async fn poll(&mut self, offsets: &Offsets) -> Result<Responses, Error> {
        self.metadata.topics.iter().try_for_each(|it| self.metadata.check_id(it))?;
        self.outages.retain(|partition, _| offsets.contains_key(partition));
        self.start_requests(offsets)?;
        let Some((leader, response)) = self.in_flight.next().await? else { return Ok(Vec::new()) };
        let mut session = self.sessions.remove(&leader).unwrap_or_default();
        // Another leader may have responded meanwhile, or the caller may have moved.
        let current = session.wanted.iter().filter(|(partition, (_, wanted))| {
            offsets.get(*partition) == Some(&wanted.fetch_offset)
        });
        let response = match response {
            Ok(response) if response.error_code == 0 => response,
            failed => {
                let error = failed.map_or_else(|it| it, |it| refusal("fetch", it.error_code));
                return self.back_off(current.map(|it| it.0), error, offsets).map(|()| Vec::new());
            }
        };
        let mut found = BTreeMap::new();
        for topic in response.responses {
            let key = |number| (topic.topic.to_string(), topic.topic_id, number);
            found.extend(topic.partitions.into_iter().map(|it| (key(it.partition_index), it)));
        }
        let mut responses = Responses::new();
        for (partition @ (name, number), (id, _)) in current {
            // A response has either names or ids, and omits partitions that have not changed.
            let keys = [(String::new(), *id, *number), (name.clone(), Uuid::nil(), *number)];
            let data = keys.iter().find_map(|key| found.remove(key)).unwrap_or_default();
            if ErrorCode::from_code(data.error_code).is_some_and(ErrorCode::is_retriable) {
                self.back_off([partition], refusal(named(partition), data.error_code), offsets)?;
                continue;
            }
            self.outages.remove(partition);
            if data.error_code != 0 || data.records.as_ref().is_some_and(|it| !it.is_empty()) {
                responses.push((partition.clone(), data));
            }
        }
        if response.session_id != 0 {
            session.advance(response.session_id);
            self.sessions.insert(leader, session);
        }
        Ok(responses)
    }

    fn start_requests(&mut self, offsets: &Offsets) -> Result<(), Error> {
        let now = self.metadata.shard().now();
        let mut led = BTreeMap::<i32, Wanted>::new();
        for (key, offset) in offsets {
            if self.outages.get(key).is_some_and(|it| now < it.failed_at + BACKOFF) {
                continue;
            }
            let route = self.metadata.routes.borrow().get(key).copied();
            match route.and_then(|it| it.leader).zip(route) {
                None => self.back_off([key], leaderless(key), offsets)?,
                Some((leader, _)) if self.in_flight.requests.contains_key(&leader) => {}
                Some((leader, route)) => {
                    let wanted = partition(key.1, *offset, PARTITION_BYTES);
                    let wanted = (route.topic_id, wanted.with_current_leader_epoch(route.epoch));
                    led.entry(leader).or_default().insert(key.clone(), wanted);
                }
            }
        }
        for (leader, wanted) in led {
            let request =
                self.sessions.entry(leader).or_default().next(wanted.into_iter().collect());
            let request = request.with_isolation_level(self.reads_committed.into());
            let metadata = self.metadata.clone();
            self.in_flight
                .start(leader, async move { send(&metadata.session, leader, &request).await });
        }
        Ok(())
    }

    /// Returns the error if it is not retriable, or if no partition is worth waiting for.
    fn back_off<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a Partition>,
        error: Error,
        offsets: &Offsets,
    ) -> Result<(), Error> {
        let now = self.metadata.shard().now();
        let is_storage = error.code() == Some(ErrorCode::KafkaStorageError);
        let limit = if is_storage { SILENT_LIMIT } else { OUTAGE_LIMIT };
        let mut is_due = false;
        for partition in partitions {
            let new = Outage { since: now, failed_at: now, is_permanent: false };
            let outage = self.outages.entry(partition.clone()).or_insert(new);
            is_due |= (outage.failed_at..now).contains(&(outage.since + SILENT_LIMIT));
            outage.failed_at = now;
            outage.is_permanent = now >= outage.since + limit;
        }
        let is_permanent = |it| self.outages.get(it).is_some_and(|it: &Outage| it.is_permanent);
        if !error.is_transient() || !offsets.is_empty() && offsets.keys().all(is_permanent) {
            return Err(error);
        }
        if is_due {
            (self.metadata.warn)(&format!("trying again: {error}"));
        }
        self.metadata.expire();
        Ok(())
    }
}

impl FetchSession {
    /// To be called with the session id of each response.
    pub fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        if id == 0 {
            self.restart();
        }
    }

    /// The next request replaces the session, and its response has all partitions.
    pub fn restart(&mut self) {
        self.epoch = 0;
        self.wanted.clear();
    }

    /// The request that lists the differences from the last one, in this order.
    pub fn next(&mut self, wanted: Vec<(Partition, (Uuid, FetchPartition))>) -> FetchRequest {
        let before = std::mem::replace(&mut self.wanted, wanted.iter().cloned().collect());
        let changed = wanted.iter().filter(|(key, it)| before.get(key) != Some(it));
        let changed = changed.map(|(key, (id, it))| ((&*key.0, *id), it.clone()));
        let gone = before.iter().filter(|(key, _)| !self.wanted.contains_key(*key));
        let gone = grouped(gone.map(|(key, (id, _))| ((&key.0, *id), key.1))).into_iter();
        let forgotten = gone.map(|((name, id), numbers)| {
            let topic = ForgottenTopic::default().with_topic(text(name));
            topic.with_topic_id(id).with_partitions(numbers)
        });
        request(changed, RESPONSE_BYTES, false)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_forgotten_topics_data(forgotten.collect())
    }
}
