//! The state machine of `__meta`. It belongs to shard 0 and applies committed entries in order.
//!
//! [`State::apply`] is the only way to change it: pure, deterministic, all or nothing per item. It
//! checks what must always hold (uniqueness, existence, consistency). What a client may request,
//! and with which message it is refused, is decided by the handlers.
//!
//! Nodes of several builds apply the same commands. So the result depends on the state alone, never on
//! what a build supports, and the constants here are part of the format: a change needs a format level.

use std::collections::BTreeSet;
use std::sync::Arc;

use uuid::Uuid;

use super::command::{
    AlteredResource, Assignment, Command, ConfigResource, Endpoint, MorePartitions, NewTopic,
    Outcome,
};
use super::error::MetaError;
use super::ids::{GroupId, NodeId, ReplicaId, Term, TopicId, REPLICAS_MAX};
use super::image::{
    Broker, Configs, Image, Member, Partition, Reassignment, Replica, Topic, FEATURE_LEVEL,
};
use super::shard_choice::{Chosen, ShardChoice};

/// How many producer ids a node reserves at a time.
pub(crate) const PRODUCER_ID_BLOCK: i32 = 1000;

/// Groups below are not partitions: 0 is `__meta`.
const FIRST_GROUP: GroupId = GroupId(1);

/// Lower replica ids belong to the replicas of `__meta` on the initial members.
const FIRST_REPLICA: ReplicaId = ReplicaId(1 << 16);

/// The term with which the first groups begin, `__meta` included. Not 0, so that an empty replica
/// cannot be mistaken for one of a formed cluster.
pub const FIRST_TERM: Term = Term(5);

/// Each [`Command::ReserveEpochs`] reserves this many further terms, so that not every election
/// needs one.
const EPOCHS_AHEAD: u64 = 8;

/// New groups begin with this term at the latest, so that 2^30 elections are left before a leader
/// epoch does not fit into the protocol's 31 bits. Reaching it takes 130 million deletions, each
/// followed by a creation. After that, topics may repeat epochs, and some running consumers would
/// not notice that a topic was created again.
const FIRST_TERM_MAX: Term = Term(1 << 30);

/// More groups, replicas and blocks of producer ids than a log has space for commands that give them out.
const SKIPPED_NUMBERS: u64 = 1 << 32;

/// The complete state of `__meta`, and the image of it that is published.
///
/// `apply` is an event and changes the state; all else are getters. Invariants:
/// every group in the image < `next_group`; every replica in it < `next_replica`; neither ever falls.
///
/// # The first leader epoch of a topic
/// It is higher than every epoch that an earlier topic of that name had. librdkafka ignores
/// metadata with a lower epoch than it has seen under the same name, so a running consumer would
/// stay silent; with an equal epoch it would keep its position and skip records. The epoch is the
/// Raft term, which rises with elections that `__meta` does not see. Therefore:
/// 1. No client is shown an epoch above `image.epochs_max`: whoever leads in a later term has
///    [`Command::ReserveEpochs`] raise it first.
/// 2. A deletion raises `first_term` to `epochs_max`, which is at least every epoch that clients
///    have seen of the topic. A node that does not know of the deletion yet has an older image, and
///    shows no higher epoch.
/// 3. New groups begin with `first_term`, and their first leader is elected in a later term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct State {
    pub(super) image: Arc<Image>,
    pub(super) next_group: GroupId,
    pub(super) next_replica: ReplicaId,
    pub(super) next_producer_id: i64,
    /// The term that new groups begin with; never falls.
    pub(super) first_term: Term,
    pub(super) backup_mark: Option<Arc<crate::BackupMark>>,
}

impl Default for State {
    fn default() -> State {
        State::new()
    }
}

impl State {
    /// The state before the first command.
    pub fn new() -> State {
        State {
            image: Arc::new(Image { next_replica: FIRST_REPLICA, ..Image::empty() }),
            next_group: FIRST_GROUP,
            next_replica: FIRST_REPLICA,
            next_producer_id: 0,
            first_term: FIRST_TERM,
            backup_mark: None,
        }
    }

    /// The image to publish. Its version changes if and only if its contents change.
    pub fn image(&self) -> Arc<Image> {
        Arc::clone(&self.image)
    }

    /// Applies a committed command with the time in the entry.
    pub fn apply(&mut self, command: Command, now_ms: i64) -> Result<Outcome, MetaError> {
        self.apply_on(&ShardChoice::default(), command, now_ms)
    }

    fn apply_on(
        &mut self,
        choice: &ShardChoice,
        command: Command,
        now_ms: i64,
    ) -> Result<Outcome, MetaError> {
        match command {
            Command::OnShards { choice, command } => self.apply_on(&choice, *command, now_ms),
            Command::FormCluster { cluster_id, feature_level, members } => {
                self.form_cluster(cluster_id, feature_level, members)
            }
            Command::RegisterBroker { node, node_uuid, endpoints, rack } => {
                self.register(node, node_uuid, endpoints, rack, now_ms)
            }
            Command::UnregisterBroker { node } => self.unregister(node),
            Command::CreateTopics { topics } => Ok(each((0..).zip(topics), |(at, topic)| {
                self.create_topic(topic, choice.of_topic(at), now_ms)
            })),
            Command::DeleteTopics { topics } => Ok(each(topics, |id| self.delete_topic(id))),
            Command::CreatePartitions { topics } => Ok(each((0..).zip(topics), |(at, more)| {
                self.add_partitions(more, choice.of_topic(at))
            })),
            Command::AlterConfigs { resources } => Ok(each(resources, |r| self.alter_configs(r))),
            Command::AllocateProducerIds { node } => self.allocate_producer_ids(node),
            Command::SetFeatureLevel { level } => self.set_feature_level(level),
            Command::ReserveEpochs { term } => Ok(self.reserve_epochs(term)),
            Command::AdmitNode { node, node_uuid } => self.admit(node, node_uuid),
            Command::ReassignPartitions { partitions } => {
                Ok(each(partitions, |(group, to)| self.reassign_partition(group, to)))
            }
            Command::FinishReassignment { group, began } => self.finish_reassignment(group, began),
            Command::Decommission { node, step } => self.decommission(node, step),
            Command::KeepOnly { node, term, empty } => self.keep_only(node, term, &empty),
            Command::ChangeAccess { changes } => Ok(self.change_access(changes, now_ms)),
            Command::SetFormatLevel { level } => Ok(self.set_format_level(level)),
            Command::ReplaceNode { node, node_uuid } => self.replace_node(node, node_uuid),
            Command::RenewReplica { group, replica, began } => {
                self.renew_replica(group, replica, began)
            }
            Command::RecoverPartitions { term, partitions } => {
                Ok(each(partitions, |recovery| self.recover_partition(recovery, term)))
            }
            Command::StandBy { node, node_uuid, step } => self.stand_by(node, node_uuid, step),
            Command::LimitReassignments { bytes_per_second } => {
                Ok(self.limit_reassignments(bytes_per_second))
            }
            Command::Restore { step } => self.take_restore_step(step),
            Command::MarkBackup { mark } => Ok(self.mark_backup(mark)),
            Command::Link { step } => self.take_link_step(step, now_ms),
            Command::Stop(step) => Ok(self.take_stop_step(step)),
            Command::Balance(step) => Ok(self.take_balance_step(step, now_ms)),
            Command::Policy(step) => Ok(self.take_policy_step(step)),
            Command::Retention(step) => Ok(self.take_retention_step(&step)),
            Command::Provisional { marks, creation } => {
                self.create_provisional(marks, *creation, now_ms)
            }
        }
    }

    /// The image for writing, with the next version. Only for changes that will take effect.
    pub(super) fn change(&mut self) -> &mut Image {
        let image = Arc::make_mut(&mut self.image);
        image.version += 1;
        image.next_group = self.next_group;
        image.next_replica = self.next_replica;
        image
    }

    fn form_cluster(
        &mut self,
        cluster_id: Uuid,
        feature_level: i16,
        members: Vec<Member>,
    ) -> Result<Outcome, MetaError> {
        if self.image.cluster_id == cluster_id {
            return Ok(Outcome::Done);
        }
        if self.image.is_formed() || cluster_id.is_nil() {
            return Err(MetaError::AlreadyFormed);
        }
        self.check_feature_level(feature_level)?;
        let image = self.change();
        image.cluster_id = cluster_id;
        image.feature_level = feature_level;
        image.members = Arc::new(members.into_iter().map(|member| (member.node, member)).collect());
        Ok(Outcome::Done)
    }

    pub(super) fn admit(&mut self, node: NodeId, uuid: Uuid) -> Result<Outcome, MetaError> {
        if !self.image.is_formed() {
            return Err(MetaError::NotFormed);
        }
        let member = self.image.member(node).map(|member| member.uuid);
        let broker = self.image.broker(node).map(|broker| broker.uuid);
        if member.or(broker).is_some_and(|known| known != uuid) {
            return Err(MetaError::BrokerIdTaken { node });
        }
        if member.is_none() {
            // An earlier node with this id may still have run after its removal, and have filled the replicas
            // that wait for this one. So each replica belongs to one disk.
            if broker.is_none() {
                self.renew_replicas_on(node);
            }
            let replica = self.next_replica;
            self.next_replica.0 += 1;
            let member = Member { node, uuid, replica };
            Arc::make_mut(&mut self.change().members).insert(node, member);
        }
        Ok(Outcome::Done)
    }

    fn check_feature_level(&self, asked: i16) -> Result<(), MetaError> {
        let current = self.image.feature_level;
        if asked < current {
            return Err(MetaError::FeatureLevel { asked, current, known: FEATURE_LEVEL });
        }
        Ok(())
    }

    fn set_feature_level(&mut self, level: i16) -> Result<Outcome, MetaError> {
        self.check_feature_level(level)?;
        if level != self.image.feature_level {
            self.change().feature_level = level;
        }
        Ok(Outcome::Done)
    }

    fn register(
        &mut self,
        node: NodeId,
        uuid: Uuid,
        endpoints: Vec<Endpoint>,
        rack: Option<String>,
        now_ms: i64,
    ) -> Result<Outcome, MetaError> {
        // A node that was removed while it started must not take its id back.
        if !self.image.members.is_empty() && self.image.member(node).is_none() {
            return Err(MetaError::NoMember(node));
        }
        if let Some(known) = self.image.broker(node) {
            if known.uuid != uuid {
                return Err(MetaError::BrokerIdTaken { node });
            }
            if known.endpoints == endpoints && known.rack == rack {
                return Ok(Outcome::Done);
            }
        }
        let broker = Broker { id: node, uuid, endpoints, rack, registered_ms: now_ms };
        Arc::make_mut(&mut self.change().brokers).insert(node, Arc::new(broker));
        Ok(Outcome::Done)
    }

    /// Removes a node. What it had is given up: each of its partitions has another replica there from now on,
    /// which is filled when a node with this id comes. So a majority of the replicas must be elsewhere.
    fn unregister(&mut self, node: NodeId) -> Result<Outcome, MetaError> {
        let old = self.image();
        if old.broker(node).is_none() && old.member(node).is_none() {
            return Err(MetaError::UnknownBroker(node));
        }
        let needs = |partition: &Partition| partition.is_on(node) && !partition.can_lose(node);
        if let Some(topic) = old.topics().find(|topic| topic.partitions.iter().any(needs)) {
            return Err(MetaError::BrokerInUse { node, topic: topic.name.to_string() });
        }
        self.renew_replicas_on(node);
        self.forget(node);
        Ok(Outcome::Done)
    }

    /// From now on another node can have this id.
    pub(super) fn forget(&mut self, node: NodeId) {
        let image = self.change();
        Arc::make_mut(&mut image.brokers).remove(&node);
        Arc::make_mut(&mut image.members).remove(&node);
        Arc::make_mut(&mut image.decommissioning).remove(&node);
        Arc::make_mut(&mut image.replica_recovery).standing_by.remove(&node);
        Arc::make_mut(&mut image.stops).forget(node);
        Arc::make_mut(&mut image.balancing).cordoned.remove(&node);
    }

    /// All replicas on a node give way to new ones there.
    pub(super) fn renew_replicas_on(&mut self, node: NodeId) {
        let old = self.image();
        let is_on_it = |topic: &&Arc<Topic>| topic.partitions.iter().any(|one| one.is_on(node));
        for topic in old.topics().filter(is_on_it) {
            let mut topic = Topic::clone(topic);
            for partition in topic.partitions.iter_mut().filter(|one| one.is_on(node)) {
                self.renew(partition, |replica| replica.node == node);
            }
            Arc::make_mut(&mut self.change().topics).insert(Arc::new(topic));
        }
    }

    /// Replicas of a partition give way to new ones on the same nodes. It moves until these have everything.
    pub(super) fn renew(&mut self, partition: &mut Partition, is_lost: impl Fn(&Replica) -> bool) {
        let nodes: Assignment = partition.replicas.iter().map(|replica| replica.node).collect();
        for lost in partition.replicas.iter_mut().filter(|replica| is_lost(replica)) {
            lost.id = self.next_replica;
            self.next_replica.0 += 1;
        }
        let (from, to) = match partition.reassignment.take() {
            Some(reassignment) => (reassignment.from, reassignment.to),
            None => (nodes.clone(), nodes),
        };
        partition.reassignment = Some(Reassignment { began: self.image.version + 1, from, to });
    }

    fn create_topic(
        &mut self,
        new: NewTopic,
        chosen: Chosen<'_>,
        now_ms: i64,
    ) -> Result<(), MetaError> {
        self.check_new_name(&new.name)?;
        if self.image.topic_by_id(new.id).is_some() {
            return Err(MetaError::TopicIdInUse(new.id));
        }
        if new.partitions.is_empty() {
            return Err(MetaError::BadAssignment { name: new.name });
        }
        self.check_assignments(&new.name, &new.partitions)?;
        self.check_staying(new.partitions.iter().flatten())?;

        let partitions = self.place(&new.partitions, chosen);
        self.reserve_epochs(self.first_term.next());
        let image = self.change();
        let topic = Arc::new(Topic {
            id: new.id,
            name: new.name.into(),
            created_ms: now_ms,
            partitions,
            configs: Arc::new(new.configs.into_iter().collect()),
            configs_version: image.version,
        });
        Arc::make_mut(&mut image.topics).insert(topic);
        Ok(())
    }

    pub(super) fn check_new_name(&self, name: &str) -> Result<(), MetaError> {
        if self.image.topic(name).is_some() {
            return Err(MetaError::TopicExists { name: name.to_owned() });
        }
        if let Some(existing) = self.image.colliding_topic(name) {
            return Err(MetaError::TopicCollides {
                name: name.to_owned(),
                existing: existing.name.to_string(),
            });
        }
        Ok(())
    }

    pub(super) fn check_assignments(
        &self,
        name: &str,
        assignments: &[Assignment],
    ) -> Result<(), MetaError> {
        for nodes in assignments {
            let distinct: BTreeSet<NodeId> = nodes.iter().copied().collect();
            if nodes.is_empty() || distinct.len() != nodes.len() || nodes.len() > REPLICAS_MAX {
                return Err(MetaError::BadAssignment { name: name.to_owned() });
            }
            if let Some(unknown) = nodes.iter().find(|n| self.image.broker(**n).is_none()) {
                return Err(MetaError::UnknownBroker(*unknown));
            }
        }
        Ok(())
    }

    /// Allows clients to see leader epochs up to `term` and some higher ones, so that not every
    /// election needs this command.
    pub(super) fn reserve_epochs(&mut self, term: Term) -> Outcome {
        if term > self.image.epochs_max {
            self.change().epochs_max = Term(term.0.saturating_add(EPOCHS_AHEAD));
        }
        Outcome::Done
    }

    /// For a repair, after the last commands may have been lost: what they may have given out is never
    /// given out again. No client has seen a leader epoch above `term`.
    pub fn skip_numbers(&mut self, term: Term) {
        self.next_group.0 += SKIPPED_NUMBERS;
        self.next_replica.0 += SKIPPED_NUMBERS;
        self.next_producer_id += SKIPPED_NUMBERS as i64 * i64::from(PRODUCER_ID_BLOCK);
        self.change();
        self.reserve_epochs(term);
        // Topics may have been deleted, too.
        self.first_term = self.first_term.max(self.image.epochs_max.min(FIRST_TERM_MAX));
    }

    /// For a migration of metadata that had no terms: every group has begun with [`FIRST_TERM`], and no
    /// client has seen a leader epoch above `term`.
    pub fn assume_first_terms(&mut self, term: Term) {
        for topic in self.image().topics() {
            let mut topic = Topic::clone(topic);
            topic.partitions.iter_mut().for_each(|partition| partition.first_term = FIRST_TERM);
            Arc::make_mut(&mut self.change().topics).insert(Arc::new(topic));
        }
        self.reserve_epochs(term);
        // Topics may have been deleted.
        self.first_term = self.first_term.max(term.min(FIRST_TERM_MAX));
    }

    /// Gives each new partition the next group on its shard, and each of its replicas the next replica id.
    /// Neither is ever reused, not even after a deletion, because old log records contain them.
    pub(super) fn place(
        &mut self,
        assignments: &[Assignment],
        chosen: Chosen<'_>,
    ) -> Vec<Partition> {
        let place_one = |(place, nodes): (usize, &Assignment)| {
            let group = chosen.group(place, self.next_group);
            self.next_group = group.next();
            let replicas = nodes.iter().map(|node| {
                let id = self.next_replica;
                self.next_replica.0 += 1;
                Replica { id, node: *node }
            });
            let replicas: Vec<Replica> = replicas.collect();
            let first_voters = replicas.iter().map(|replica| replica.id).collect();
            let first_term = self.first_term;
            Partition { group, first_term, replicas, first_voters, reassignment: None }
        };
        assignments.iter().enumerate().map(place_one).collect()
    }

    pub(super) fn delete_topic(&mut self, id: TopicId) -> Result<(), MetaError> {
        let topic = self.image.topic_by_id(id).ok_or(MetaError::UnknownTopic(id))?.clone();
        Arc::make_mut(&mut self.change().topics).remove(&topic);
        topic.partitions.iter().for_each(|partition| self.forget_ruler(partition.group));
        self.end_restore_of(id);
        self.forget_mirror(id);
        self.forget_provisional(id);
        self.pass_epochs();
        Ok(())
    }

    /// New groups get higher leader epochs than clients have seen.
    pub(super) fn pass_epochs(&mut self) {
        self.first_term = self.first_term.max(self.image.epochs_max.min(FIRST_TERM_MAX));
    }

    fn add_partitions(
        &mut self,
        more: MorePartitions,
        chosen: Chosen<'_>,
    ) -> Result<(), MetaError> {
        let topic =
            self.image.topic_by_id(more.topic).ok_or(MetaError::UnknownTopic(more.topic))?.clone();
        let found = topic.partitions.len() as u32;
        if found != more.expected {
            return Err(MetaError::PartitionCountChanged { expected: more.expected, found });
        }
        self.check_assignments(&topic.name, &more.added)?;
        self.check_staying(more.added.iter().flatten())?;
        if more.added.is_empty() {
            return Ok(());
        }
        let added = self.place(&more.added, chosen);
        self.reserve_epochs(self.first_term.next());
        let mut topic = Topic::clone(&topic);
        topic.partitions.extend(added);
        Arc::make_mut(&mut self.change().topics).insert(Arc::new(topic));
        Ok(())
    }

    /// Begins to move the replicas of a partition. A node that has one keeps it, also if an earlier reassignment
    /// was about to take it away.
    pub(super) fn reassign_partition(
        &mut self,
        group: GroupId,
        to: Assignment,
    ) -> Result<(), MetaError> {
        let found = self.image.partition_by_group(group).ok_or(MetaError::UnknownGroup(group))?;
        let (topic, number) = (Arc::clone(found.topic), found.number);
        let mut partition = found.partition.clone();
        let now: Assignment = partition.replicas.iter().map(|replica| replica.node).collect();
        if partition.reassignment.is_none() && to == now {
            return Ok(());
        }
        let from = partition.reassignment.take().map_or(now, |reassignment| reassignment.from);
        let to = if to.is_empty() { from.clone() } else { to };
        self.check_assignments(&topic.name, std::slice::from_ref(&to))?;
        self.check_staying(to.iter().filter(|node| !partition.is_on(**node)))?;
        for node in &to {
            if !partition.is_on(*node) {
                partition.replicas.push(Replica { id: self.next_replica, node: *node });
                self.next_replica.0 += 1;
            }
        }
        partition.reassignment = Some(Reassignment { began: self.image.version + 1, from, to });
        self.put_partition(topic, number, partition);
        Ok(())
    }

    fn finish_reassignment(&mut self, group: GroupId, began: u64) -> Result<Outcome, MetaError> {
        let found = self.image.partition_by_group(group).ok_or(MetaError::UnknownGroup(group))?;
        let (topic, number) = (Arc::clone(found.topic), found.number);
        let mut partition = found.partition.clone();
        // Another reassignment may have begun since the leader looked.
        if partition.reassignment.as_ref().is_some_and(|reassignment| reassignment.began == began) {
            partition.replicas = partition.wanted();
            partition.reassignment = None;
            self.put_partition(topic, number, partition);
            self.forget_ruler(group);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn put_partition(&mut self, topic: Arc<Topic>, number: i32, partition: Partition) {
        let id = topic.id;
        // Otherwise each partition of a command would copy the whole topic.
        drop(topic);
        Arc::make_mut(&mut self.change().topics).put_partition(id, number as usize, partition);
    }

    fn alter_configs(&mut self, altered: AlteredResource) -> Result<(), MetaError> {
        let old = match (&altered.resource, self.image.configs(&altered.resource)) {
            (ConfigResource::Topic(id), None) => return Err(MetaError::UnknownTopic(*id)),
            (_, configs) => configs.cloned().unwrap_or_default(),
        };
        let mut new = if altered.replace { Configs::new() } else { Configs::clone(&old) };
        for change in altered.changes {
            match change.value {
                Some(value) => new.insert(change.name, value),
                None => new.remove(&change.name),
            };
        }
        if new != *old {
            self.put_configs(altered.resource, new);
        }
        Ok(())
    }

    fn put_configs(&mut self, resource: ConfigResource, new: Configs) {
        let image = self.change();
        let version = image.version;
        if let ConfigResource::Topic(id) = resource {
            if let Some(topic) = image.topics.by_id.get(&id) {
                let mut topic = Topic::clone(topic);
                topic.configs = Arc::new(new);
                topic.configs_version = version;
                Arc::make_mut(&mut image.topics).insert(Arc::new(topic));
            }
            return;
        }
        if matches!(resource, ConfigResource::Broker(_) | ConfigResource::AllBrokers) {
            image.broker_configs_version = version;
        }
        image.set_configs(resource, new);
    }

    fn allocate_producer_ids(&mut self, node: NodeId) -> Result<Outcome, MetaError> {
        if self.image.broker(node).is_none() {
            return Err(MetaError::UnknownBroker(node));
        }
        let first = self.next_producer_id;
        let next =
            first.checked_add(PRODUCER_ID_BLOCK.into()).ok_or(MetaError::ProducerIdsExhausted)?;
        self.next_producer_id = next;
        Ok(Outcome::ProducerIds { first, count: PRODUCER_ID_BLOCK })
    }
}

fn each<T>(
    items: impl IntoIterator<Item = T>,
    apply: impl FnMut(T) -> Result<(), MetaError>,
) -> Outcome {
    Outcome::Each(items.into_iter().map(apply).collect())
}
