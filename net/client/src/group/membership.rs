//! The requests of a consumer group's member, in the classic protocol with eager rebalancing.
//!
//! [`super::Member`] decides when they are sent.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, OffsetCommitRequest,
    OffsetFetchRequest, SyncGroupRequest,
};
use net::{ErrorCode, StrBytes};
use rt::Instant;

use super::assignor::{self, Counts, PROTOCOL_TYPE, STRATEGIES};
use super::{must_rejoin, Coordinator, RESPONSE_LIMIT};
use crate::error::explained;
use crate::metadata::{grouped, Metadata, Offsets, Partition};
use crate::session::metadata_request;
use crate::{text, Error, BACKOFF, OUTAGE_LIMIT};

/// The default of Kafka's consumers.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// So long the group waits for this member while its output is blocked.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How often the leader looks for new partitions.
const METADATA_INTERVAL: Duration = Duration::from_secs(10);
/// The coordinator responds to a join when all members have joined. Java's may take five minutes.
const JOIN_LIMIT: Duration = Duration::from_secs(310);
/// How long the last commit is retried, while somebody waits for the member to end.
const LAST_RETRY_LIMIT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct Membership {
    coordinator: Rc<Coordinator>,
    metadata: Rc<Metadata>,
    /// Empty until the coordinator has given one.
    id: StrBytes,
    generation: i32,
    /// Until then, the partitions of the last join are its own.
    pub settled_until: Instant,
    pub uncommitted: Offsets,
    /// Only for the leader.
    watch: Option<Watch>,
}

/// The topics of all members, and the partitions that they had when they were shared out.
#[derive(Clone)]
struct Watch {
    topics: Vec<String>,
    counts: Counts,
    next_look: Instant,
}

impl Membership {
    pub(crate) fn new(metadata: Rc<Metadata>, group: &str) -> Membership {
        Membership {
            coordinator: Coordinator::new(&metadata, group).into(),
            metadata,
            id: StrBytes::default(),
            generation: -1,
            settled_until: Instant::ZERO,
            uncommitted: Offsets::new(),
            watch: None,
        }
    }

    pub(crate) async fn join(&mut self) -> Result<Vec<(Partition, Option<i64>)>, Error> {
        self.commit_before_revocation(OUTAGE_LIMIT).await?;
        loop {
            let Some(partitions) = self.insist(OUTAGE_LIMIT, Membership::rebalance).await? else {
                self.metadata.shard().sleep(BACKOFF).await;
                continue;
            };
            let ask = async |member: &mut Membership| member.committed(&partitions).await;
            let Some(offsets) = self.insist(OUTAGE_LIMIT, ask).await? else { continue };
            self.settled_until = self.metadata.shard().now() + SESSION_TIMEOUT;
            let with_offset = |partition| {
                let offset = offsets.get(&partition).copied();
                (partition, offset)
            };
            return Ok(partitions.into_iter().map(with_offset).collect());
        }
    }

    pub(crate) async fn leave(mut self) -> Result<(), Error> {
        let committed = self.commit_before_revocation(LAST_RETRY_LIMIT).await;
        if !self.id.is_empty() {
            let member = MemberIdentity::default().with_member_id(self.id.clone());
            let request = LeaveGroupRequest::default()
                .with_group_id(self.coordinator.group_id.clone())
                .with_members(vec![member]);
            let leave_group = async || {
                let response = self.coordinator.send(&request, RESPONSE_LIMIT).await?;
                self.coordinator.check(response.error_code)
            };
            self.coordinator.leave(leave_group).await;
        }
        committed
    }

    /// Commits, and sends a heartbeat.
    pub(crate) async fn beat(mut self) -> Result<Self, Error> {
        match self.commit_and_confirm().await {
            Err(error) if must_rejoin(&error) => self.settled_until = Instant::ZERO,
            Err(error) if !error.is_transient() => return Err(error),
            _ => {}
        }
        Ok(self)
    }

    async fn commit_and_confirm(&mut self) -> Result<(), Error> {
        // A commit that must be repeated does not hold up the heartbeat.
        let committed = self.commit().await;
        let request = HeartbeatRequest::default()
            .with_group_id(self.coordinator.group_id.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let response = self.coordinator.send(&request, RESPONSE_LIMIT).await?;
        self.coordinator.check(response.error_code)?;
        let now = self.metadata.shard().now();
        if now < self.settled_until {
            self.settled_until = now + SESSION_TIMEOUT;
        }
        if let Some(watch) = self.watch.as_mut().filter(|watch| now >= watch.next_look) {
            watch.next_look = now + METADATA_INTERVAL;
            if counts(&self.coordinator, &watch.topics).await? != watch.counts {
                self.settled_until = Instant::ZERO;
            }
        }
        committed
    }

    /// Commits before the partitions go to others.
    async fn commit_before_revocation(&mut self, limit: Duration) -> Result<(), Error> {
        if self.insist(limit, Membership::commit).await?.is_none() {
            self.uncommitted.clear();
            let group = self.coordinator.what();
            (self.metadata.warn)(&format!(
                "warning: {group} went on without this member, and will read its last records again"
            ));
        }
        Ok(())
    }

    /// Repeats a step while its failure may pass. None if the member must join again.
    async fn insist<T>(
        &mut self,
        limit: Duration,
        step: impl AsyncFn(&mut Membership) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        let (shard, mut deadline) = (self.metadata.shard().clone(), None);
        loop {
            match step(self).await {
                Ok(output) => return Ok(Some(output)),
                Err(error) if must_rejoin(&error) => {
                    if error.code() == Some(ErrorCode::UnknownMemberId) {
                        self.id = StrBytes::default();
                    }
                    return Ok(None);
                }
                Err(error) => {
                    let deadline = *deadline.get_or_insert(shard.now() + limit);
                    if !error.is_transient() || shard.now() >= deadline {
                        return Err(error);
                    }
                    shard.sleep(BACKOFF).await;
                }
            }
        }
    }

    /// Takes part in one rebalance, and returns this member's share.
    async fn rebalance(&mut self) -> Result<Vec<Partition>, Error> {
        let mut joined = self.ask_to_join().await?;
        if joined.error_code == ErrorCode::MemberIdRequired.code() {
            self.id = joined.member_id;
            joined = self.ask_to_join().await?;
        }
        self.coordinator.check(joined.error_code)?;
        (self.id, self.generation, self.watch) =
            (joined.member_id.clone(), joined.generation_id, None);
        let assignments = match joined.leader == self.id {
            true => self.share_out(&joined).await?,
            false => Vec::new(),
        };
        let request = SyncGroupRequest::default()
            .with_group_id(self.coordinator.group_id.clone())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_protocol_type(Some(text(PROTOCOL_TYPE)))
            .with_protocol_name(joined.protocol_name)
            .with_assignments(assignments);
        let response = self.coordinator.send(&request, JOIN_LIMIT).await?;
        self.coordinator.check(response.error_code)?;
        let share = assignor::read_assignment(&response.assignment).ok_or_else(|| {
            let message = "its leader has sent a malformed assignment";
            explained(self.coordinator.what(), ErrorCode::InvalidRequest, message)
        })?;
        Ok(share.into_iter().filter(|(topic, _)| self.metadata.topics.contains(topic)).collect())
    }

    async fn ask_to_join(&mut self) -> Result<JoinGroupResponse, Error> {
        let subscription = assignor::write_subscription(&self.metadata.topics);
        let offer = |name| {
            JoinGroupRequestProtocol::default()
                .with_name(text(name))
                .with_metadata(subscription.clone())
        };
        let request = JoinGroupRequest::default()
            .with_group_id(self.coordinator.group_id.clone())
            .with_session_timeout_ms(SESSION_TIMEOUT.as_millis() as i32)
            .with_rebalance_timeout_ms(REBALANCE_TIMEOUT.as_millis() as i32)
            .with_member_id(self.id.clone())
            .with_protocol_type(text(PROTOCOL_TYPE))
            .with_protocols(STRATEGIES.map(offer).into());
        self.coordinator.send(&request, JOIN_LIMIT).await
    }

    /// The leader's work. A member whose subscription is malformed gets nothing.
    async fn share_out(
        &mut self,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
        // In the order of Kafka's own assignors, so that static members keep their partitions.
        let mut members: Vec<_> = joined.members.iter().collect();
        members.sort_by_key(|it| {
            (it.group_instance_id.is_none(), &it.group_instance_id, &it.member_id)
        });
        let subscriptions: Vec<_> = members
            .iter()
            .map(|it| assignor::read_subscription(&it.metadata).unwrap_or_default())
            .collect();
        let topics =
            Vec::from_iter(subscriptions.iter().flatten().cloned().collect::<BTreeSet<_>>());
        let counts = counts(&self.coordinator, &topics).await?;
        let shares = assignor::assign(
            joined.protocol_name.as_deref().unwrap_or_default(),
            &subscriptions,
            &counts,
        );
        self.watch = Some(Watch {
            topics,
            counts,
            next_look: self.metadata.shard().now() + METADATA_INTERVAL,
        });
        let assignments = members.iter().zip(shares).map(|(member, share)| {
            SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(assignor::write_assignment(&share))
        });
        Ok(assignments.collect())
    }

    /// The offsets that the group has of these partitions.
    async fn committed(&mut self, partitions: &[Partition]) -> Result<Offsets, Error> {
        let wanted = |(name, numbers)| {
            OffsetFetchRequestTopic::default().with_name(text(name)).with_partition_indexes(numbers)
        };
        let topics = grouped(partitions.iter().map(|(topic, number)| (&**topic, *number)));
        let request = OffsetFetchRequest::default()
            .with_group_id(self.coordinator.group_id.clone())
            .with_topics(Some(topics.into_iter().map(wanted).collect()))
            .with_require_stable(true);
        let response = self.coordinator.send(&request, RESPONSE_LIMIT).await?;
        self.coordinator.check(response.error_code)?;
        let mut offsets = Offsets::new();
        for topic in response.topics {
            for partition in topic.partitions {
                self.coordinator.check(partition.error_code)?;
                if partition.committed_offset >= 0 {
                    offsets.insert(
                        (topic.name.to_string(), partition.partition_index),
                        partition.committed_offset,
                    );
                }
            }
        }
        Ok(offsets)
    }

    async fn commit(&mut self) -> Result<(), Error> {
        if self.uncommitted.is_empty() {
            return Ok(());
        }
        // A commit has no topic ids, so it would also reach a new topic of the same name.
        let request = metadata_request(Some(&self.metadata.topics), false);
        for topic in self.coordinator.send(&request, RESPONSE_LIMIT).await?.topics {
            let name = topic.name.unwrap_or_default().to_string();
            if topic.error_code == 0 && self.metadata.first_id(&name) != Some(topic.topic_id) {
                self.uncommitted.retain(|partition, _| partition.0 != name);
            }
        }
        let offsets = self.uncommitted.iter().map(|(partition, offset)| {
            let entry = OffsetCommitRequestPartition::default().with_partition_index(partition.1);
            (&*partition.0, entry.with_committed_offset(*offset))
        });
        let topic = |(name, partitions)| {
            OffsetCommitRequestTopic::default().with_name(text(name)).with_partitions(partitions)
        };
        let request = OffsetCommitRequest::default()
            .with_group_id(self.coordinator.group_id.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(grouped(offsets).into_iter().map(topic).collect());
        let response = self.coordinator.send(&request, RESPONSE_LIMIT).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.try_for_each(|partition| self.coordinator.check(partition.error_code))?;
        self.uncommitted.clear();
        Ok(())
    }
}

/// The number of partitions of those topics that exist and that this user may see.
async fn counts(coordinator: &Coordinator, topics: &[String]) -> Result<Counts, Error> {
    let request = metadata_request(Some(topics), false);
    let topics = coordinator.send(&request, RESPONSE_LIMIT).await?.topics;
    let known = topics.into_iter().filter(|topic| !topic.partitions.is_empty());
    Ok(known.filter_map(|it| Some((it.name?.to_string(), it.partitions.len() as i32))).collect())
}
