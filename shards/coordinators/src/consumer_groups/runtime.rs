//! The coordinators of one shard: the partitions of `__consumer_offsets` that it leads, and the
//! functions that handle requests to their groups. Each shard has one [`Coordinators`], created
//! before it opens partitions; clones share it.
//!
//! The broker calls [`Coordinators::lead`] when this shard becomes the leader of a partition, with
//! the partition's log as an [`CoordinatorLog`], and [`Coordinators::cease`] when it is not the leader
//! any more. A request gets a response only after all records that the coordinator wrote until then are
//! committed. So a client never sees state that could be lost, and offsets never go back. While a
//! partition is being loaded, requests to its groups get a response with
//! COORDINATOR_LOAD_IN_PROGRESS; when leadership is lost, with NOT_COORDINATOR. If the log refuses
//! a batch for any other reason, the coordinator is loaded again from the log.
//!
//! Only requests to its groups wait for a coordinator. Its log may be unreadable or full, and
//! changes of the metadata must not depend on that: [`Coordinators::named_topics_deleted`] only sends a
//! notification.

use std::cell::RefCell;
use std::future::{poll_fn, Future};
use std::pin::pin;
use std::rc::Rc;

use net::builder::Marker;
use net::holders::Holder;
use net::state_limits::StateLimits;
use rt::Shard;

use super::consumer_protocol::{Catalog, ConsumerDescription, ConsumerHeartbeat, ConsumerResponse};
use super::coordinator::{Coordinator, GroupsConfig};
use super::overview::{Overview, Portrait};
use super::types::*;
pub use crate::journal::{AppendError, Committing, CoordinatorLog};
use crate::led::{Absent, Led};
use crate::transactions::Producer;

mod load;
mod partition_groups;
mod share;
mod streams;
#[cfg(test)]
pub(crate) mod tests;

use partition_groups::PartitionGroups;

/// All coordinators of a shard.
#[derive(Clone)]
pub struct Coordinators {
    inner: Rc<Inner>,
}

struct Inner {
    shard: Shard,
    config: RefCell<GroupsConfig>,
    topics: Rc<TopicIds>,
    catalog: Rc<dyn Catalog>,
    led: Rc<Led<PartitionGroups>>,
}

impl From<Absent> for GroupError {
    fn from(absent: Absent) -> GroupError {
        match absent {
            Absent::NotLeader => GroupError::NotCoordinator,
            Absent::Loading => GroupError::CoordinatorLoadInProgress,
        }
    }
}

impl Coordinators {
    /// `catalog` shows this shard's metadata, which never goes back to an older state.
    pub fn new(shard: &Shard, config: GroupsConfig, catalog: Rc<dyn Catalog>) -> Coordinators {
        let known = catalog.clone();
        let topics = Rc::new(move |name: &str| known.topic(name).map(|(id, _)| id));
        let inner = Inner {
            shard: shard.clone(),
            config: RefCell::new(config),
            topics,
            catalog,
            led: Led::new(shard),
        };
        Coordinators { inner: Rc::new(inner) }
    }

    /// Replaces the settings of all groups.
    pub fn set_config(&self, config: GroupsConfig) {
        for groups in self.ready() {
            groups.set_config(config.clone());
        }
        *self.inner.config.borrow_mut() = config;
    }

    /// This shard has become the leader of `partition` and knows its high watermark, because an
    /// entry of its own term is committed. Reads the log in the background. A second call reads it
    /// again.
    pub fn lead(&self, partition: i32, log: Rc<dyn CoordinatorLog>) {
        let inner = self.inner.clone();
        self.inner.led.lead(partition, log, async move |journal| {
            let Inner { shard, config, topics, catalog, .. } = &*inner;
            let (entropy, first_config) = (shard.clone(), config.borrow().clone());
            let mut coordinator = Coordinator::new(
                first_config,
                Box::new(move || entropy.entropy()),
                catalog.clone(),
            );
            coordinator.count_in(StateLimits::of(shard).groups);
            load::load(shard, journal.log(), &mut coordinator).await?;
            let groups = PartitionGroups::start(shard, journal, topics.clone(), coordinator);
            groups.set_config(config.borrow().clone());
            Ok(groups)
        });
    }

    /// This shard is not the leader of `partition` any more, or the partition was deleted.
    pub fn cease(&self, partition: i32) {
        self.inner.led.cease(partition);
    }

    /// The partitions whose groups this shard coordinates, including those that are being loaded.
    pub fn partitions(&self) -> Vec<i32> {
        self.inner.led.partitions()
    }

    /// Whether the groups of `partition` are loaded.
    pub fn is_ready(&self, partition: i32) -> bool {
        self.groups_of(partition).is_ok()
    }

    /// Numbers of groups and of members, for metrics.
    pub fn sizes(&self) -> (usize, usize) {
        self.ready().iter().map(|groups| groups.sizes()).fold((0, 0), |a, b| (a.0 + b.0, a.1 + b.1))
    }

    /// The first `at_most` committed offsets of this shard's groups, and how many there are in all.
    pub fn committed(&self, at_most: u32) -> (Vec<Committed>, usize) {
        let (mut first, mut in_all) = (Vec::new(), 0);
        for groups in self.ready() {
            let (committed, count) = groups.committed(at_most as usize - first.len());
            first.extend(committed);
            in_all += count;
        }
        (first, in_all)
    }

    /// See [`Coordinator::overviews`].
    pub fn overviews(
        &self,
        partition: i32,
        after: Option<&str>,
        count: usize,
        with_offsets: bool,
    ) -> Result<Vec<Overview>, GroupError> {
        Ok(self.groups_of(partition)?.look(|it| it.overviews(after, count, with_offsets)))
    }

    pub fn portrait(&self, partition: i32, group: &str) -> Result<Option<Portrait>, GroupError> {
        Ok(self.groups_of(partition)?.look(|it| it.portrait(group)))
    }

    /// Passes on a client's reason for the join or leave that follows without a wait.
    pub fn explain(&self, partition: i32, reason: Option<String>) {
        if let Some((groups, reason)) = self.groups_of(partition).ok().zip(reason) {
            groups.coordinator_mut().explain(&reason);
        }
    }

    /// Runs a request to a group of this partition. The memory that it needs counts for this user.
    pub async fn for_user<T>(
        &self,
        partition: i32,
        mut user: Option<Holder>,
        request: impl Future<Output = T>,
    ) -> T {
        let mut request = pin!(request);
        // A request changes its group before it first waits.
        poll_fn(|context| {
            let acting = user.take().and_then(|user| Some((user, self.groups_of(partition).ok()?)));
            let Some((user, groups)) = acting else { return request.as_mut().poll(context) };
            groups.set_actor(Some(user));
            let polled = request.as_mut().poll(context);
            groups.set_actor(None);
            polled
        })
        .await
    }

    pub async fn join(&self, partition: i32, request: Join) -> JoinResponse {
        let response = match self.groups_of(partition) {
            Ok(groups) => groups.join(request).await,
            Err(error) => Err(error),
        };
        response.unwrap_or_else(|error| JoinResponse::error("", error))
    }

    pub async fn sync(&self, partition: i32, request: Sync) -> SyncResponse {
        let group = request.group.clone();
        let response = match self.groups_of(partition) {
            Ok(groups) => groups.sync(request).await,
            Err(error) => Err(error),
        };
        let response = response.unwrap_or_else(SyncResponse::error);
        if let Some(error @ GroupError::GroupTooLarge) = response.error {
            tracing::warn!(group, "the assignment of a consumer group was refused: {error}");
        }
        response
    }

    pub async fn heartbeat(&self, partition: i32, request: Heartbeat) -> Result<(), GroupError> {
        let groups = self.groups_of(partition)?;
        groups.event(|coordinator, now| coordinator.heartbeat(now, &request)).await?
    }

    /// The outcome for each member, in order.
    pub async fn leave(
        &self,
        partition: i32,
        group: String,
        members: Vec<Leaving>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let groups = self.groups_of(partition)?;
        groups.event(|coordinator, now| coordinator.leave(now, &group, &members)).await?
    }

    /// The outcome for each offset, in order.
    pub async fn commit(
        &self,
        partition: i32,
        request: Commit,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let groups = self.groups_of(partition)?;
        if groups.journal.is_behind() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        let topics = &*self.inner.topics;
        groups.event(|coordinator, now| coordinator.commit(now, topics, request)).await?
    }

    /// See [`Coordinator::copy_offsets`].
    pub async fn copy_offsets(
        &self,
        partition: i32,
        (group, is_share): (String, bool),
        copies: Vec<super::copies::CopiedOffset>,
    ) -> Result<bool, GroupError> {
        let (groups, topics) = (self.groups_of(partition)?, &*self.inner.topics);
        if groups.journal.is_behind() {
            return Err(GroupError::CoordinatorNotAvailable);
        }
        let copy = |coordinator: &mut Coordinator, now| match is_share {
            true => coordinator.copy_windows(now, &group, copies),
            false => coordinator.copy_offsets(now, topics, group, copies),
        };
        groups.event(copy).await?
    }

    /// TxnOffsetCommit: the offsets count when the producer's transaction commits. The partition must
    /// have verified the producer. The outcome for each offset, in order.
    pub async fn commit_in_transaction(
        &self,
        partition: i32,
        producer: Producer,
        request: Commit,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let groups = self.groups_of(partition)?;
        let outcome = groups.append_offsets(producer, request);
        groups.confirmed(outcome).await
    }

    /// Ends a producer's transaction in this partition. `append` appends the marker, or returns `None`
    /// if there is nothing to append. The offsets are visible when this resolves.
    pub async fn end_transaction(
        &self,
        partition: i32,
        (producer_id, marker): (i64, Marker),
        append: impl FnOnce() -> Option<Committing>,
    ) -> Result<(), GroupError> {
        let groups = self.groups_of(partition)?;
        groups.journal.flush()?;
        let ending = |coordinator: &mut Coordinator, _| {
            if let Some(committing) = append() {
                groups.journal.appended(committing);
                coordinator.end_transaction(producer_id, marker);
            }
        };
        groups.event(ending).await
    }

    /// The offsets of the requested partitions, or of all that have one if `asked` is None. `member` is
    /// the id and epoch of a member of the consumer protocol.
    pub async fn fetch(
        &self,
        partition: i32,
        group: String,
        member: Option<(String, i32)>,
        asked: Option<Vec<(String, Vec<i32>)>>,
    ) -> Result<Vec<FetchedTopic>, GroupError> {
        let groups = self.inner.led.wait_for(partition).await?;
        if !groups.journal.log().is_leader().await {
            return Err(GroupError::NotCoordinator);
        }
        let fetching = |coordinator: &mut Coordinator, _| {
            coordinator.check_fetch(&group, member)?;
            Ok(coordinator.fetch(&*self.inner.topics, &group, asked.as_deref()))
        };
        groups.event(fetching).await?
    }

    pub async fn consumer_heartbeat(
        &self,
        partition: i32,
        request: ConsumerHeartbeat,
    ) -> Result<ConsumerResponse, GroupError> {
        let groups = self.groups_of(partition)?;
        if groups.journal.is_behind() {
            groups.event_now(|coordinator, now| coordinator.heartbeat_refused(now, &request));
            return Err(GroupError::CoordinatorNotAvailable);
        }
        let outcome =
            groups.event(|coordinator, now| coordinator.consumer_heartbeat(now, request)).await?;
        groups.confirmed(outcome).await
    }

    pub async fn describe_consumers(
        &self,
        partition: i32,
        group: String,
    ) -> Result<ConsumerDescription, GroupError> {
        self.groups_of(partition)?
            .event(|coordinator, _| coordinator.describe_consumers(&group))
            .await?
    }

    /// The outcome for each topic, in order.
    pub async fn delete_offsets(
        &self,
        partition: i32,
        group: String,
        topics: Vec<(String, Vec<i32>)>,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        let groups = self.groups_of(partition)?;
        groups.event(|coordinator, now| coordinator.delete_offsets(now, &group, &topics)).await?
    }

    pub async fn delete_group(&self, partition: i32, group: String) -> Result<(), GroupError> {
        let groups = self.groups_of(partition)?;
        groups.event(|coordinator, now| coordinator.delete_group(now, &group)).await?
    }

    pub async fn describe(
        &self,
        partition: i32,
        group: String,
    ) -> Result<Option<Description>, GroupError> {
        let groups = self.groups_of(partition)?;
        groups.event(|coordinator, _| coordinator.describe(&group)).await
    }

    /// All groups of this shard.
    pub async fn list(&self) -> Result<Vec<Listing>, GroupError> {
        let mut listed = Vec::new();
        for partition in self.partitions() {
            let groups = match self.groups_of(partition) {
                // Its leadership was lost in the meantime.
                Err(GroupError::NotCoordinator) => continue,
                other => other?,
            };
            listed.extend(groups.event(|coordinator, _| coordinator.list()).await?);
        }
        Ok(listed)
    }

    /// Topics were deleted from the metadata. Clients do not see their offsets any more; the groups
    /// of this shard remove them in the background, or after they have been loaded.
    #[cfg(test)]
    pub(crate) fn topics_deleted(&self) {
        self.ready().iter().for_each(|groups| groups.topics_deleted());
    }

    /// The same if these topics were deleted. Only the groups that have their offsets are searched.
    pub fn named_topics_deleted(&self, names: &[&str]) {
        self.ready().iter().for_each(|groups| groups.named_topics_deleted(names));
    }

    fn groups_of(&self, partition: i32) -> Result<Rc<PartitionGroups>, GroupError> {
        Ok(self.inner.led.find(partition)?)
    }

    fn ready(&self) -> Vec<Rc<PartitionGroups>> {
        self.inner.led.ready()
    }
}

impl From<AppendError> for GroupError {
    fn from(error: AppendError) -> GroupError {
        match error {
            AppendError::Busy(_) | AppendError::Refused(_) => GroupError::CoordinatorNotAvailable,
            AppendError::Lost(_) => GroupError::NotCoordinator,
            AppendError::Fenced => GroupError::ProducerFenced,
            AppendError::NotInTransaction => GroupError::NotInTransaction,
        }
    }
}
