//! Implements for [`Broker`] what the handlers of metadata and administration need: metadata,
//! leaders, and addresses for clients.

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::consumer_protocol::TopicFilter;
use coordinators::consumer_groups::runtime::Coordinators;
use metadata::balancing::BalanceStep;
use metadata::sizes::Sizes;
use metadata::{
    Command, Image, NodeId, Outcome, SubmitError, TopicId, BALANCING_LEVEL, REPLICA_RECOVERY_LEVEL,
};
use net::audit::Origin;
use net::state_limits::{Claimant, Share, StateLimits};
use net::ConnectionContext;
use wal::GroupId;

use crate::api::admin::SUBMIT_TIMEOUT;
use crate::api::groups::find_coordinator::named_leader;
use crate::api::groups::Groups;
use crate::api::topics::packing::pack;
use crate::api::{Admin, Host, Leadership, Quorum};
use crate::cluster::replica_recovery::replacement::{self, ReplaceError};
use crate::cluster::replica_recovery::unclean_recovery;
use crate::config::{LeaderRacks, Settings};
use crate::shard::controller::quorum;
use crate::shard::disks::cordons;
use crate::shard::leaders::leader_moves::{LeaderMove, MoveError};
use crate::shard::{Broker, META_SHARD};

/// How long the creation of partitions, or the lookup of a coordinator, waits for leaders. A creation takes
/// this long only if most of a partition's replicas are down.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two looks at those leaders.
const ELECTION_CHECK: Duration = Duration::from_millis(2);
/// The same for a lookup. It is longer, because thousands of clients can ask at once.
const COORDINATOR_CHECK: Duration = Duration::from_millis(50);

impl Admin for Broker {
    fn yielder(&self) -> Option<rt::Yielder<'_>> {
        Some(super::steps::yielder(self.shard()))
    }

    fn setting_that_uses(&self, topic: &str) -> Option<&'static str> {
        self.state_topics().into_iter().find(|it| it.name == topic)?.setting
    }

    async fn note_backlog(&self, group: &str) {
        crate::queues::rpcs::note_backlog(self, group).await
    }

    fn shards(&self) -> u16 {
        self.shard().count()
    }

    fn settings(&self) -> &Settings {
        &self.options().settings
    }

    fn admits_anonymous_super_users(&self) -> bool {
        let security = &self.options().security;
        security.admits_anonymous() && security.is_anonymous_unlimited()
    }

    fn has_acls(&self) -> bool {
        self.options().security.has_acls
    }

    fn is_super_user(&self, user: &str) -> bool {
        let mut all = self.options().security.super_users.iter();
        self.has_acls() && all.any(|it| it.strip_prefix("User:") == Some(user))
    }

    fn profile(&self) -> crate::config::Profile {
        *Broker::profile(self)
    }

    fn image(&self) -> Arc<Image> {
        Broker::image(self)
    }

    async fn submit(
        &self,
        origin: Origin,
        command: Command,
        timeout: Duration,
    ) -> Result<Outcome, SubmitError> {
        let (before, growing) = (self.image(), growing_topics(&command));
        let _reserved = reserve(self, &Sizes::added_by(&command, &before))?;
        let command = pack(command, &before, self.shards(), self.options().partitions_per_shard);
        let until = self.shard().now() + timeout;
        let submitting = Broker::submit_for(self, origin, command);
        let submitted = self.shard().timeout(timeout, submitting).await;
        let outcome = submitted.unwrap_or(Err(SubmitError::TimedOut))?;
        // The partitions exist, so the client must get its response even if no leader is elected.
        let time_limit = (until.saturating_since(self.shard().now()) / 2).min(ELECTION_TIMEOUT);
        let _ = self.shard().timeout(time_limit, first_leaders(self, &before, &growing)).await;
        // An operator who has cordoned this node expects the next request to avoid it.
        let until = self.shard().now() + time_limit;
        while !cordons::is_recorded(self.node_id(), self.metadata(), self.directories())
            && self.shard().now() < until
        {
            self.shard().sleep(ELECTION_CHECK).await;
        }
        Ok(outcome)
    }

    async fn mark_manual(&self, topics: Vec<TopicId>) -> Result<(), SubmitError> {
        let image = self.image();
        let new = BTreeSet::from_iter(topics)
            .into_iter()
            .filter(|topic| !image.balancing().manual.contains(topic));
        let topics = Vec::from_iter(new);
        if topics.is_empty() || image.format_level() < BALANCING_LEVEL {
            return Ok(());
        }
        let marking = self.submit(Command::Balance(BalanceStep::MarkManual { topics }));
        self.shard()
            .timeout(SUBMIT_TIMEOUT, marking)
            .await
            .unwrap_or(Err(SubmitError::TimedOut))
            .map(drop)
    }

    fn leadership(&self, group: GroupId) -> Leadership {
        self.cluster().leadership(group)
    }

    fn probable_leader(&self, group: GroupId) -> Option<NodeId> {
        let (image, nodes) = (self.image(), self.nodes());
        let has_majority = nodes.unreachable(&image).1;
        let located = image.partition_by_group(group).filter(|_| !has_majority)?;
        // The live replicas campaign in this order.
        let replicas = LeaderRacks::of(&image, group).order(located.partition.replicas.clone());
        replicas
            .iter()
            .map(|replica| replica.node)
            // The response must have the address of every leader that it names.
            .filter(|node| self.is_listed(*node))
            .find(|node| *node != self.node_id() && nodes.may_serve(&image, *node))
    }

    async fn move_leaders(
        &self,
        moves: &[LeaderMove],
        timeout: Duration,
    ) -> Vec<Result<(), MoveError>> {
        Broker::move_leaders(self, moves, timeout).await
    }

    async fn replace_node(&self, node: NodeId) -> Result<(), ReplaceError> {
        replacement::request_replacement(self, node, false).await.map(drop)
    }

    async fn elect_unclean(
        &self,
        mut groups: Vec<GroupId>,
    ) -> Result<(Vec<GroupId>, Vec<GroupId>), SubmitError> {
        let stalled =
            unclean_recovery::stalled(self, groups.clone(), None, unclean_recovery::TIMEOUT).await;
        if !stalled.is_empty() {
            self.image().require_level(REPLICA_RECOVERY_LEVEL, "an unclean election")?;
        }
        let all: BTreeSet<GroupId> = stalled.iter().map(|it| it.group).collect();
        groups.retain(|group| !all.contains(group));
        let (kept, lost): (Vec<_>, Vec<_>) = stalled.into_iter().partition(|it| it.keep.is_some());
        unclean_recovery::recover(self, &kept).await?;
        Ok((lost.iter().map(|it| it.group).collect(), groups))
    }

    async fn expect_topic(&self) {
        self.raise_level_for_first_topic().await;
    }

    async fn raise_format_level(&self, level: u16, only_check: bool) -> Result<(), SubmitError> {
        Broker::raise_format_level(self, Origin::Request, level, only_check).await
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.cluster().accepts_clients(node)
    }

    fn has_space(&self, node: NodeId) -> bool {
        self.nodes().has_space(node, crate::shard::disks::headroom::Margin::Preferred)
    }

    fn is_avoided(&self, node: NodeId) -> bool {
        !self.cluster().view_of(node).suits_new_partitions()
    }

    fn is_listed(&self, node: NodeId) -> bool {
        self.is_alive(node) || self.nodes().departures().is_shown(node, self.shard().now())
    }

    fn absence(&self, node: NodeId) -> Duration {
        self.nodes().silent_for(node, self.shard().now())
    }

    fn host(&self, broker: &metadata::Broker, context: &ConnectionContext) -> Option<Host> {
        Host::of(broker, context, self.options())
    }

    fn batch_max_bytes(&self) -> u64 {
        Broker::batch_max_bytes(self)
    }

    fn entropy(&self) -> [u8; 16] {
        self.shard().entropy()
    }

    async fn quorum(&self) -> Quorum {
        self.call(META_SHARD, |broker| async move { quorum::describe(&broker).await }).await
    }
}

/// Counts what a command adds until the image has it. Only these reservations are shares of the two state limits.
fn reserve(broker: &Broker, added: &Sizes) -> Result<Vec<Share>, SubmitError> {
    if added.bytes == 0 {
        return Ok(Vec::new());
    }
    let (StateLimits { metadata, partitions, .. }, sizes) =
        (broker.state_limits(), broker.metadata().sizes());
    let after = |(node, more): (&NodeId, &usize)| more + sizes.replicas.get(node).unwrap_or(&0);
    let fullest = added.replicas.iter().map(after).max().unwrap_or(0);
    for (state_limit, wanted) in [(partitions, fullest), (metadata, sizes.bytes + added.bytes)] {
        if !state_limit.admits(wanted, Claimant::New) {
            return Err(SubmitError::OverLimit {
                setting: state_limit.setting(),
                max: state_limit.max(),
            });
        }
    }
    let most = added.replicas.values().max().unwrap_or(&0);
    Ok(vec![partitions.share(*most), metadata.share(added.bytes)])
}

/// The topics that get new partitions from a command.
fn growing_topics(command: &Command) -> Vec<TopicId> {
    match command {
        Command::CreateTopics { topics } => topics.iter().map(|topic| topic.id).collect(),
        Command::CreatePartitions { topics } => topics.iter().map(|more| more.topic).collect(),
        Command::Provisional { creation, .. } => growing_topics(creation),
        _ => Vec::new(),
    }
}

/// Waits until this node shows a leader for each partition that these topics did not have `before`.
async fn first_leaders(broker: &Broker, before: &Image, topics: &[TopicId]) {
    let image = broker.image();
    let topics = topics.iter().filter_map(|topic| image.topic_by_id(*topic));
    let groups = topics.flat_map(|topic| &topic.partitions).map(|partition| partition.group);
    for group in groups.filter(|group| !before.has_given(*group)) {
        while broker.leadership(group).leader.is_none() {
            broker.shard().sleep(ELECTION_CHECK).await;
        }
    }
}

impl Groups for Broker {
    fn visible_topics(&self, context: &net::ConnectionContext) -> Option<TopicFilter> {
        super::authorization::visible_topics(self, context)
    }

    fn holder(&self, context: &ConnectionContext) -> Option<net::holders::Holder> {
        context.holder(self.state_limits().groups.holders()).cloned()
    }

    async fn await_election(&self, partition: GroupId) {
        // Later requests of the connection wait too, so a partition without a majority must not delay them.
        let can_elect = || {
            let image = self.image();
            image.partition_by_group(partition).is_some_and(|located| {
                let replicas = &located.partition.replicas;
                let live = replicas.iter().filter(|it| self.nodes().may_serve(&image, it.node));
                2 * live.count() > replicas.len()
            })
        };
        let (until, elections) = (self.shard().now() + ELECTION_TIMEOUT, self.awaited_elections());
        while named_leader(self, partition).is_none() {
            let (epoch, now) = (self.leadership(partition).epoch, self.shard().now());
            if !can_elect() || now >= until.min(elections.deadline(partition, epoch, now)) {
                return;
            }
            self.shard().sleep(COORDINATOR_CHECK).await;
        }
        elections.forget(partition);
    }

    fn on_coordinator<T, F, Fut>(&self, partition: GroupId, call: F) -> impl Future<Output = T>
    where
        T: Send + 'static,
        F: FnOnce(Coordinators) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        let owner = self.shard_of(partition);
        self.call(owner, move |broker| call(broker.coordinators().clone()))
    }

    async fn on_all_coordinators<T, F, Fut>(&self, call: F) -> Vec<T>
    where
        T: Send + 'static,
        F: Fn(Coordinators) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        self.call_all(move |broker| call(broker.coordinators().clone())).await
    }
}
