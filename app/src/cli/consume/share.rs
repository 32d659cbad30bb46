//! `consume --share-group`: a worker that accepts each record after it has printed it.
//!
//! It asks for no more records than it will print, because each delivery counts towards the group's limit. A record whose
//! acceptance fails is delivered again, so it may be printed twice.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use client::Cluster;
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest,
    TopicName,
};
use lines::output::{Fetched, Place};
use net::schema::newer::FIRST_FIELD;
use net::{ErrorCode, StrBytes};
use rt::thread_channel::ThreadReceiver;
use rt::Instant;
use uuid::Uuid;

use super::job::Job;
use super::link::{by_connection, Link, Setback};
use super::sink::Sink;
use super::{named, Partition, Places};
use crate::cli::client::connect::{refused, text, Session};
use crate::cli::output;
use crate::failure::Failure;

const FETCH_WAIT_MS: i32 = 400;
const RECORDS_MAX: u64 = 500;
const FETCH_BYTES: i32 = 8 << 20;
const HEARTBEAT_LIMIT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(200);
/// How long the command waits for a coordinator or a leader.
const RETRY_LIMIT: Duration = Duration::from_secs(60);
const ACCEPT: i8 = 1;
/// The acquire mode that never exceeds the number of records (KIP-1206).
const RECORD_LIMIT: &[u8] = &[1];

/// Partitions by topic id.
type Assignment = Vec<(Uuid, Vec<i32>)>;

pub struct Worker {
    job: Job,
    session: Session,
    link: Link,
    sink: Sink,
    member_id: StrBytes,
    epoch: i32,
    next_heartbeat: Instant,
    assigned: Assignment,
    names: BTreeMap<Uuid, String>,
    /// The assigned partitions by leader; empty if they must be looked up.
    led: BTreeMap<i32, Assignment>,
    /// The number of records that are left to print.
    left: Option<u64>,
}

impl Worker {
    pub fn new(job: Job, sink: Sink, session: Session, link: Link) -> Worker {
        let member_id = text(&Uuid::from_bytes(session.shard().entropy()).to_string());
        let (left, next_heartbeat) = (job.count, session.shard().now());
        let (assigned, names, led) = Default::default();
        Worker {
            job,
            session,
            link,
            sink,
            member_id,
            epoch: 0,
            next_heartbeat,
            assigned,
            names,
            led,
            left,
        }
    }

    /// Works until the count is reached or `stop` gets a value, and leaves the group.
    pub async fn run(mut self, stop: &ThreadReceiver<()>) -> Result<(), Failure> {
        // A wrong name must not create the group.
        self.find_leaders().await?;
        let (shard, mut outcome) = (self.session.shard().clone(), Ok(()));
        let mut succeeded_at = shard.now();
        while self.left != Some(0) && stop.try_recv().is_none() {
            match self.round().await {
                Ok(()) => succeeded_at = shard.now(),
                Err(Setback::Passing(_)) if shard.now() < succeeded_at + RETRY_LIMIT => {
                    self.led.clear();
                    shard.sleep(PAUSE).await;
                }
                Err(Setback::Expelled | Setback::Rebalance) => self.epoch = 0,
                Err(Setback::Passing(failure) | Setback::Lasting(failure)) => {
                    outcome = Err(failure);
                    break;
                }
            }
        }
        if self.epoch > 0 {
            // Otherwise the group removes the member after its session timeout.
            let _ = self.link.ask(&self.heartbeat_request(-1), 1, HEARTBEAT_LIMIT).await;
        }
        outcome
    }

    async fn round(&mut self) -> Result<(), Setback> {
        if self.epoch == 0 || self.session.shard().now() >= self.next_heartbeat {
            self.heartbeat().await?;
        }
        if self.led.is_empty() {
            self.find_leaders().await.map_err(by_connection)?;
        }
        if self.led.is_empty() {
            self.session.shard().sleep(PAUSE).await;
        }
        let (led, mut outcome) = (self.led.clone(), Ok(()));
        for (leader, partitions) in &led {
            // A leader that fails must not keep the records of the others waiting.
            if self.left != Some(0) && !matches!(outcome, Err(Setback::Lasting(_))) {
                outcome = self
                    .work_at(*leader, partitions, FETCH_WAIT_MS / led.len() as i32)
                    .await
                    .and(outcome);
            }
        }
        outcome
    }

    fn heartbeat_request(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(self.link.group_id())
            .with_member_id(self.member_id.clone())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(
                self.job.topics.iter().map(|it| text::<TopicName>(it)).collect(),
            ))
    }

    async fn heartbeat(&mut self) -> Result<(), Setback> {
        let response =
            self.link.ask(&self.heartbeat_request(self.epoch), 1, HEARTBEAT_LIMIT).await?;
        match ErrorCode::from_code(response.error_code) {
            Some(ErrorCode::FencedMemberEpoch) => return Err(Setback::Expelled),
            Some(ErrorCode::GroupIdNotFound) => {
                let failure = refused(
                    &self.link.what(),
                    response.error_code,
                    response.error_message.as_ref(),
                );
                return Err(Setback::Lasting(failure.hint(
                    "use another name, or remove that group with `chronik-server group delete`",
                )));
            }
            Some(ErrorCode::UnsupportedVersion) => {
                let failure = refused(
                    &self.link.what(),
                    response.error_code,
                    response.error_message.as_ref(),
                );
                return Err(Setback::Lasting(failure));
            }
            _ => self.link.check(response.error_code)?,
        }
        let interval = Duration::from_millis(response.heartbeat_interval_ms.max(0) as u64);
        (self.epoch, self.next_heartbeat) =
            (response.member_epoch, self.session.shard().now() + interval);
        if let Some(assignment) = response.assignment {
            self.assigned = assignment
                .topic_partitions
                .into_iter()
                .map(|it| (it.topic_id, it.partitions))
                .collect();
            self.led.clear();
        }
        Ok(())
    }

    async fn find_leaders(&mut self) -> Result<(), Failure> {
        for name in &self.job.topics {
            let topic = self.session.topic(name).await?;
            let assigned = self.assigned.iter().find(|(id, _)| *id == topic.topic_id);
            let mut leaders = client::leaders_of(&topic);
            leaders
                .retain(|number, _| assigned.is_some_and(|(_, numbers)| numbers.contains(number)));
            for (leader, numbers) in client::by_leader(&leaders) {
                self.led.entry(leader).or_default().push((topic.topic_id, numbers));
            }
            self.names.insert(topic.topic_id, name.clone());
        }
        Ok(())
    }

    /// Opens a session, prints what it delivers, and closes it. That releases the records that were not printed.
    async fn work_at(
        &mut self,
        leader: i32,
        partitions: &Assignment,
        wait_ms: i32,
    ) -> Result<(), Setback> {
        let response = self.fetch(leader, partitions, wait_ms).await.map_err(by_connection)?;
        check(&self.link.what(), response.error_code)?;
        let (mut topics, mut outcome) = (Vec::new(), Ok(()));
        for topic in response.responses {
            let name = self.names.get(&topic.topic_id).cloned().unwrap_or_default();
            let mut accepted = AcknowledgeTopic::default().with_topic_id(topic.topic_id);
            for data in topic.partitions {
                let (partition, mut printed) = ((name.clone(), data.partition_index), Vec::new());
                let checked = check(&named(&partition), data.error_code);
                outcome = self
                    .print(&partition, data, &mut printed)
                    .map_err(Setback::Lasting)
                    .and(outcome)
                    .and(checked);
                let batches = printed.into_iter().map(|it| {
                    AcknowledgementBatch::default()
                        .with_first_offset(it.start)
                        .with_last_offset(it.end - 1)
                        .with_acknowledge_types(vec![ACCEPT])
                });
                let partition = AcknowledgePartition::default().with_partition_index(partition.1);
                accepted.partitions.push(partition.with_acknowledgement_batches(batches.collect()));
            }
            topics.push(accepted);
        }
        let closing = self.close(leader, topics).await;
        outcome.and(closing)
    }

    async fn fetch(
        &self,
        leader: i32,
        partitions: &Assignment,
        wait_ms: i32,
    ) -> Result<ShareFetchResponse, Failure> {
        let topics = partitions.iter().map(|(id, numbers)| {
            let partitions =
                numbers.iter().map(|it| FetchPartition::default().with_partition_index(*it));
            FetchTopic::default().with_topic_id(*id).with_partitions(partitions.collect())
        });
        let mut topics = Vec::from_iter(topics);
        // A new session always begins with its first partition.
        let random = self.session.shard().random() as usize;
        topics.iter_mut().for_each(|it| rotate(&mut it.partitions, random));
        rotate(&mut topics, random >> 32);
        let records = self.left.unwrap_or(RECORDS_MAX).min(RECORDS_MAX) as i32;
        let request = ShareFetchRequest::default()
            .with_group_id(Some(self.link.group_id()))
            .with_member_id(Some(self.member_id.clone()))
            .with_max_wait_ms(wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_max_records(records)
            .with_batch_size(records)
            .with_topics(topics)
            .with_unknown_tagged_field(FIRST_FIELD, Bytes::from_static(RECORD_LIMIT));
        self.session.request(Some(leader), request).await
    }

    /// Adds the offsets that it has passed to `printed`, also if it fails.
    fn print(
        &mut self,
        partition: &Partition,
        data: PartitionData,
        printed: &mut Vec<Range<i64>>,
    ) -> Result<(), Failure> {
        for acquired in data.acquired_records {
            if self.left == Some(0) {
                break;
            }
            let place = Place {
                next: acquired.first_offset,
                end: Some(acquired.last_offset.saturating_add(1)),
            };
            let records = data.records.clone().unwrap_or_default();
            let (fetched, mut reached) =
                (Fetched { partition: partition.1, records, aborted: Vec::new() }, Places::new());
            let ended = self.sink.print(
                vec![(partition.clone(), place, Ok(fetched))],
                &mut reached,
                &mut self.left,
            );
            printed.extend(
                reached.get(partition).map(|it| place.next..it.next).filter(|it| !it.is_empty()),
            );
            if !matches!(ended, Ok(Ok(()))) {
                self.left = Some(0);
                return ended.map(drop);
            }
        }
        Ok(())
    }

    async fn close(&self, leader: i32, topics: Vec<AcknowledgeTopic>) -> Result<(), Setback> {
        let has_any = topics
            .iter()
            .flat_map(|it| &it.partitions)
            .any(|it| !it.acknowledgement_batches.is_empty());
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(self.link.group_id()))
            .with_member_id(Some(self.member_id.clone()))
            .with_share_session_epoch(-1)
            .with_topics(topics);
        let response = self.session.request(Some(leader), request).await;
        let is_confirmed = response.as_ref().is_ok_and(|it| {
            it.error_code == 0
                && it.responses.iter().flat_map(|it| &it.partitions).all(|it| it.error_code == 0)
        });
        if has_any && !is_confirmed {
            output::note("warning: the broker has not confirmed some printed records, so the group may deliver them again");
        }
        response.map(drop).map_err(by_connection)
    }
}

fn check(what: &str, code: i16) -> Result<(), Setback> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(error) if error.is_retriable() => Err(Setback::Passing(refused(what, code, None))),
        _ => Err(Setback::Lasting(refused(what, code, None))),
    }
}

fn rotate<T>(items: &mut [T], by: usize) {
    items.rotate_left(by % items.len().max(1));
}
