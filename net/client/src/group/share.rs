//! A member of a share group, which accepts each record after its caller has processed it.
//!
//! It acquires no more records than the caller will process, because each delivery counts towards
//! the group's limit. A record whose acceptance fails is delivered again.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
};
use net::StrBytes;
use rt::{Either, Instant, Notify};
use uuid::Uuid;

use super::received::Received;
use super::{must_rejoin, Coordinator, RESPONSE_LIMIT};
use crate::in_flight::InFlight;
use crate::metadata::{grouped, named, Metadata, Partition};
use crate::{checked, text, Cluster, Error, BACKOFF, OUTAGE_LIMIT};

const WAIT_MS: i32 = 400;
/// While the leaders share the last records of a count, an idle one returns its part sooner.
const SHORT_WAIT_MS: i32 = 50;
const RECORDS_MAX: u64 = 500;
const RESPONSE_BYTES: i32 = 8 << 20;
const ACCEPT: i8 = 1;
/// The acquire mode that never exceeds the number of records (KIP-1206).
const RECORD_LIMIT: i8 = 1;

/// Processes a range of offsets in some batches, and returns the first offset that it has not
/// processed. It lowers the number of records that are still wanted; 0 ends the work.
pub type Process = Box<dyn Fn(&Partition, Bytes, Range<i64>, &Cell<u64>) -> i64>;

pub struct Worker {
    shared: Rc<Shared>,
    in_flight: InFlight<Result<(), Error>>,
    /// The most records that each broker's last request acquires.
    reserved: BTreeMap<i32, u64>,
}

/// What the requests in flight need.
struct Shared {
    metadata: Rc<Metadata>,
    coordinator: Coordinator,
    assigned: RefCell<BTreeSet<(Uuid, i32)>>,
    heartbeats: Heartbeats,
    member_id: StrBytes,
    process: Process,
    left: Cell<u64>,
}

#[derive(Default)]
struct Heartbeats {
    confirmed: Notify,
    /// One is in flight, or has failed.
    is_pending: Cell<bool>,
    /// Since the last one, the caller has blocked the thread for so long that one could time out.
    are_starved: Cell<bool>,
}

impl Worker {
    pub fn new(metadata: Rc<Metadata>, group: &str, records: u64, process: Process) -> Worker {
        let member_id = text(&Uuid::from_bytes(metadata.shard().entropy()).to_string());
        let left = Cell::new(records);
        let coordinator = Coordinator::new(&metadata, group);
        let (assigned, heartbeats) = Default::default();
        Worker {
            in_flight: InFlight::new(metadata.clone()),
            shared: Rc::new(Shared {
                metadata,
                coordinator,
                assigned,
                heartbeats,
                member_id,
                process,
                left,
            }),
            reserved: BTreeMap::new(),
        }
    }

    /// Works until it has all its records or must stop, and leaves the group.
    pub async fn run(mut self, must_stop: impl Fn() -> bool) -> Result<(), Error> {
        let shared = self.shared.clone();
        let (Either::Left(outcome) | Either::Right(outcome)) =
            rt::either(shared.send_heartbeats(), self.work(must_stop)).await;
        // The requests in flight may have acquired records, or be about to accept some.
        while self.reserved_records() > 0 {
            shared.metadata.expire();
            let _ = self.in_flight.next().await;
        }
        self.in_flight.requests.clear();
        let last_heartbeat = async || shared.heartbeat(&mut -1).await.map(drop);
        shared.coordinator.leave(last_heartbeat).await;
        outcome
    }

    async fn work(&mut self, must_stop: impl Fn() -> bool) -> Result<(), Error> {
        let mut failing_since = None;
        while self.shared.left.get() > 0 && !must_stop() {
            if !(self.shared.heartbeats.is_pending.get()
                && self.shared.heartbeats.are_starved.get())
            {
                self.start_requests();
            }
            let next =
                rt::either(self.in_flight.next(), self.shared.heartbeats.confirmed.notified());
            let Either::Left(next) = next.await else { continue };
            if let Some((_, result)) = next? {
                self.shared.tolerate(result, &mut failing_since)?;
            }
        }
        Ok(())
    }

    /// The records that the requests in flight may acquire.
    fn reserved_records(&self) -> u64 {
        let routes = self.shared.metadata.routes.borrow();
        // A broker that has lost all leaderships may be paused, and can deliver nothing.
        let leads = |broker: &&i32| routes.values().any(|it| it.leader == Some(**broker));
        self.in_flight.requests.keys().filter(leads).map(|it| self.reserved[it]).sum()
    }

    fn start_requests(&mut self) {
        let Shared { metadata, left, assigned, .. } = &*self.shared;
        let assigned = assigned.borrow();
        let routes = metadata.routes.borrow();
        let own = routes.iter().filter(|(it, to)| assigned.contains(&(to.topic_id, it.1)));
        let own = own.filter_map(|(it, to)| Some((to.leader?, (to.topic_id, it.clone()))));
        let mut led = Vec::from_iter(grouped(own));
        if led.iter().map(|it| it.1.len()).sum::<usize>() < assigned.len() {
            metadata.expire();
        }
        // All leaders share the limit, so that a slow caller lets no acquisition lock expire.
        let records = (left.get().min(RECORDS_MAX) / led.len().max(1) as u64).max(1);
        let wait_ms =
            if left.get() < RECORDS_MAX && led.len() > 1 { SHORT_WAIT_MS } else { WAIT_MS };
        led.retain(|(leader, _)| !self.in_flight.requests.contains_key(leader));
        rotate(&mut led, metadata.shard().random());
        for (leader, mut partitions) in led {
            if self.reserved_records() + records > left.get() {
                break;
            }
            self.reserved.insert(leader, records);
            // A new session always begins with its first partition.
            rotate(&mut partitions, metadata.shard().random());
            let shared = self.shared.clone();
            self.in_flight.start(leader, async move {
                let result = shared.work_at(leader, &partitions, records as i32, wait_ms).await;
                if result.is_err() {
                    shared.metadata.expire();
                    shared.metadata.shard().sleep(BACKOFF).await;
                }
                result
            });
        }
    }
}

impl Shared {
    /// Ends only with an error.
    async fn send_heartbeats(&self) -> Result<(), Error> {
        let mut epoch = 0;
        let mut failing_since = None;
        loop {
            let result = self.heartbeat(&mut epoch).await;
            let pause = *result.as_ref().unwrap_or(&BACKOFF);
            if result.as_ref().is_err_and(must_rejoin) {
                epoch = 0;
            }
            self.tolerate(result.map(drop), &mut failing_since)?;
            self.metadata.shard().sleep(pause).await;
        }
    }

    /// Returns the time until the next one.
    async fn heartbeat(&self, epoch: &mut i32) -> Result<Duration, Error> {
        let Shared { metadata, coordinator, member_id, .. } = self;
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(coordinator.group_id.clone())
            .with_member_id(member_id.clone())
            .with_member_epoch(*epoch)
            .with_subscribed_topic_names(Some(metadata.topics.iter().map(|it| text(it)).collect()));
        self.heartbeats.is_pending.set(true);
        let response = coordinator.send(&request, RESPONSE_LIMIT).await?;
        checked(&coordinator.what(), response.error_code, response.error_message.as_ref())
            .inspect_err(|_| coordinator.broker.set(None))?;
        *epoch = response.member_epoch;
        self.heartbeats.is_pending.set(false);
        self.heartbeats.are_starved.set(false);
        self.heartbeats.confirmed.notify_all();
        if let Some(assignment) = response.assignment {
            let mut assigned = self.assigned.borrow_mut();
            assigned.clear();
            for topic in assignment.topic_partitions {
                assigned.extend(topic.partitions.iter().map(|it| (topic.topic_id, *it)));
            }
        }
        Ok(Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64))
    }

    /// Ignores retriable errors until they have lasted too long.
    fn tolerate(
        &self,
        result: Result<(), Error>,
        since: &mut Option<Instant>,
    ) -> Result<(), Error> {
        let now = self.metadata.shard().now();
        let has_time = now < *since.get_or_insert(now) + OUTAGE_LIMIT;
        match result {
            Ok(()) => *since = None,
            Err(error) if must_rejoin(&error) || error.is_transient() && has_time => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Opens a share session, processes its records, and closes it, which releases the others.
    async fn work_at(
        &self,
        leader: i32,
        partitions: &[(Uuid, Partition)],
        records: i32,
        wait_ms: i32,
    ) -> Result<(), Error> {
        let partition = |number| FetchPartition::default().with_partition_index(number);
        let topics = grouped(partitions.iter().map(|(id, it)| (*id, partition(it.1)))).into_iter();
        let topic = |(id, all)| FetchTopic::default().with_topic_id(id).with_partitions(all);
        let mut topics = Vec::from_iter(topics.map(topic));
        rotate(&mut topics, self.metadata.shard().random());
        let request = ShareFetchRequest::default()
            .with_group_id(Some(self.coordinator.group_id.clone()))
            .with_member_id(Some(self.member_id.clone()))
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(RESPONSE_BYTES)
            .with_max_records(records)
            .with_batch_size(records)
            .with_topics(topics)
            .with_share_acquire_mode(RECORD_LIMIT);
        let response = self.metadata.session.request(Some(leader), request).await?;
        checked(&self.coordinator.what(), response.error_code, None)?;
        let mut topics = Vec::new();
        let mut errors = Vec::new();
        let began = self.metadata.shard().now();
        for topic in response.responses {
            let known = partitions.iter().find(|it| it.0 == topic.topic_id);
            let Some((id, (name, _))) = known else { continue };
            let accepted = topic.partitions.into_iter().map(|data| {
                let partition = (name.clone(), data.partition_index);
                errors.extend(checked(&named(&partition), data.error_code, None).err());
                self.process(&partition, data)
            });
            let topic = AcknowledgeTopic::default().with_topic_id(*id);
            topics.push(topic.with_partitions(accepted.collect()));
        }
        if self.metadata.shard().now() > began + BACKOFF {
            self.heartbeats.are_starved.set(true);
        }
        let mut accepted = topics.iter().flat_map(|it| &it.partitions);
        let has_any = accepted.any(|it| !it.acknowledgement_batches.is_empty());
        if !self.close(leader, topics).await && has_any {
            (self.metadata.warn)("warning: the broker has not confirmed some printed records, so the group may deliver them again");
        }
        // A backoff would delay the partitions that have records.
        errors.retain(|it| !has_any || !it.is_transient());
        errors.into_iter().min_by_key(Error::is_transient).map_or(Ok(()), Err)
    }

    fn process(&self, partition: &Partition, data: PartitionData) -> AcknowledgePartition {
        let mut received = Received::new(data.records.unwrap_or_default());
        let acquired = data.acquired_records.iter().take_while(|_| self.left.get() > 0);
        let batches = acquired.filter_map(|it| {
            let offsets = it.first_offset..it.last_offset.saturating_add(1);
            let records = received.batches_for(offsets.clone());
            let next = (self.process)(partition, records, offsets, &self.left);
            let batch = AcknowledgementBatch::default().with_acknowledge_types(vec![ACCEPT]);
            let batch = batch.with_first_offset(it.first_offset).with_last_offset(next - 1);
            (next > it.first_offset).then_some(batch)
        });
        let accepted = AcknowledgePartition::default().with_partition_index(partition.1);
        accepted.with_acknowledgement_batches(batches.collect())
    }

    /// Returns whether the leader has confirmed all acknowledgements.
    async fn close(&self, leader: i32, topics: Vec<AcknowledgeTopic>) -> bool {
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.coordinator.group_id.clone()))
            .with_member_id(Some(self.member_id.clone()))
            .with_share_session_epoch(-1)
            .with_topics(topics);
        self.metadata.session.request(Some(leader), request).await.is_ok_and(|response| {
            let mut partitions = response.responses.iter().flat_map(|it| &it.partitions);
            response.error_code == 0 && partitions.all(|it| it.error_code == 0)
        })
    }
}

fn rotate<T>(items: &mut [T], by: u64) {
    items.rotate_left(by as usize % items.len().max(1));
}
