//! The immutable copy of the metadata that every shard uses.
//!
//! An [`Image`] is made on shard 0 after each change and shared as `Arc<Image>` with all shards; it
//! never changes afterwards, so a request that uses one image sees one consistent state.
//! Versions share their structure. The large maps are persistent trees, of which a change copies one
//! path, and each small one is an `Arc` that is cloned when it changes. Maps are ordered: lists and
//! encodings are the same on every node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;
use uuid::Uuid;
use wal::Owner;

use super::access::Access;
use super::balancing::Balancing;
use super::command::{Assignment, ConfigResource, Endpoint};
use super::ids::{base64url, GroupId, NodeId, ReplicaId, Term, TopicId};
use super::links::Links;
use super::policy::Policy;
use super::provisional::Provisional;
use super::replica_recovery::ReplicaRecovery;
use super::restore::Restore;
use super::retention::Retention;
use super::sizes;
use super::stops::Stops;
use super::tally::Tally;
use super::topics::{metric_name, Topics};

/// The Raft group of `__meta` itself. It is in no image.
pub const META_GROUP: GroupId = GroupId(0);
/// The replica of `__meta` on the node that formed the cluster.
pub const META_OWNER: Owner = Owner { group: META_GROUP, replica: ReplicaId(1) };

/// The newest feature level this build works at. Shown to clients as `metadata.version`:
/// 27 is Kafka 4.1.
pub const FEATURE_LEVEL: i16 = 27;

/// Names and values that were set on one resource, without defaults.
pub type Configs = BTreeMap<String, String>;

/// One state of the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub(super) version: u64,
    pub(super) cluster_id: Uuid,
    pub(super) feature_level: i16,
    pub(super) format_level: u16,
    /// Who belongs to the cluster.
    pub(super) members: Arc<BTreeMap<NodeId, Member>>,
    /// Those of them that are being removed.
    pub(super) decommissioning: Arc<BTreeSet<NodeId>>,
    pub(super) replica_recovery: Arc<ReplicaRecovery>,
    pub(super) restore: Option<Arc<Restore>>,
    pub(super) links: Arc<Links>,
    pub(super) stops: Arc<Stops>,
    pub(super) balancing: Arc<Balancing>,
    pub(super) provisional: OrdMap<TopicId, Provisional>,
    pub(super) policy: Arc<Policy>,
    pub(super) retention: Arc<Retention>,
    pub(super) brokers: Arc<BTreeMap<NodeId, Arc<Broker>>>,
    pub(super) topics: Arc<Topics>,
    pub(super) access: Arc<Access>,
    pub(super) configs: OrdMap<ConfigResource, Arc<Configs>>,
    /// Their memory, as [`crate::sizes`] estimates it.
    pub(super) configs_bytes: usize,
    /// Version of the image that last changed a broker's or all brokers' configuration, the retention or the restore.
    pub(super) broker_configs_version: u64,
    /// The group that the next new partition gets.
    pub(super) next_group: GroupId,
    /// The id that the next new replica gets.
    pub(super) next_replica: ReplicaId,
    /// Clients have seen no leader epoch above this one; see [`super::State`].
    pub(super) epochs_max: Term,
}

/// A node that belongs to the cluster. Node id and UUID identify it: a node that has lost its data
/// directory has another UUID, and is not the member whose id it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    pub uuid: Uuid,
    /// Its replica of `__meta`.
    pub replica: ReplicaId,
}

/// A registered broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub id: NodeId,
    pub uuid: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub rack: Option<String>,
    pub registered_ms: i64,
}

/// The name of the endpoint at which other nodes reach a broker. It comes after those for clients.
pub const RAFT_ENDPOINT: &str = "RAFT";

impl Broker {
    /// Where other nodes reach it; none if it stands alone.
    pub fn raft_endpoint(&self) -> Option<&Endpoint> {
        self.endpoint(RAFT_ENDPOINT)
    }

    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.name == listener)
    }
}

/// A topic with all its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub created_ms: i64,
    /// By partition number; never empty.
    pub partitions: Vec<Partition>,
    /// The configurations that were set on the topic.
    pub configs: Arc<Configs>,
    /// Version of the image that last changed `configs`, or whether the topic is a mirror.
    pub configs_version: u64,
}

/// One partition: its Raft group and who holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub group: GroupId,
    /// The term that every replica of the group begins with. Its first leader has a later one.
    pub first_term: Term,
    /// Preferred leader first; never empty.
    pub replicas: Vec<Replica>,
    /// The replicas with which the group began. Every replica that is added later begins with them as
    /// voters too, itself not among them, and learns from the log who votes now.
    pub first_voters: Vec<ReplicaId>,
    /// Set while replicas are moved to other nodes.
    pub reassignment: Option<Reassignment>,
}

/// A change of the nodes that hold a partition. `replicas` has both until it is finished.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    /// The version of the image in which it began.
    pub began: u64,
    pub from: Assignment,
    pub to: Assignment,
}

/// One placement of a partition on a node. The id is the Raft peer id and is given once: a replica
/// that leaves a node and returns is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replica {
    pub id: ReplicaId,
    pub node: NodeId,
}

/// A partition found by its group.
#[derive(Clone, Copy, Debug)]
pub struct AddressedPartition<'a> {
    pub topic: &'a Arc<Topic>,
    pub number: i32,
    pub partition: &'a Partition,
}

impl Image {
    /// The image of a cluster that is not formed yet.
    pub fn empty() -> Image {
        Image {
            version: 0,
            cluster_id: Uuid::nil(),
            feature_level: 0,
            format_level: 0,
            members: Arc::default(),
            decommissioning: Arc::default(),
            replica_recovery: Arc::default(),
            restore: None,
            links: Arc::default(),
            stops: Arc::default(),
            balancing: Arc::default(),
            provisional: OrdMap::new(),
            policy: Arc::default(),
            retention: Arc::default(),
            brokers: Arc::default(),
            topics: Arc::default(),
            access: Arc::default(),
            configs: OrdMap::new(),
            configs_bytes: 0,
            broker_configs_version: 0,
            next_group: META_GROUP.next(),
            next_replica: ReplicaId(0),
            epochs_max: Term(0),
        }
    }

    /// Grows by one with every command that changed the image.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Users, ACLs and quotas.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The same, to be kept without the rest of this image.
    pub fn shared_access(&self) -> Arc<Access> {
        self.access.clone()
    }

    pub fn is_formed(&self) -> bool {
        !self.cluster_id.is_nil()
    }

    /// The cluster id as clients see it: 22 characters of base64url.
    pub fn cluster_id(&self) -> String {
        base64url(self.cluster_id)
    }

    pub fn feature_level(&self) -> i16 {
        self.feature_level
    }

    /// The nodes that belong to the cluster, by id. A node that has never started may be among them.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Member> {
        self.members.values()
    }

    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.members.get(&node)
    }

    /// The nodes that are being removed, by id: their replicas move to others.
    pub fn decommissioning(&self) -> impl ExactSizeIterator<Item = NodeId> + '_ {
        self.decommissioning.iter().copied()
    }

    pub fn is_decommissioning(&self, node: NodeId) -> bool {
        self.decommissioning.contains(&node)
    }

    /// The brokers that can get replicas, by id.
    pub fn staying(&self) -> impl Iterator<Item = &Arc<Broker>> {
        self.brokers()
            .filter(|broker| !self.is_decommissioning(broker.id) && !self.stands_by(broker.id))
    }

    /// Registered brokers by id.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    pub fn broker(&self, node: NodeId) -> Option<&Arc<Broker>> {
        self.brokers.get(&node)
    }

    /// All topics by name.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.topics.by_name.values()
    }

    pub fn tally(&self) -> &Tally {
        &self.topics.tally
    }

    /// The group that the next new partition gets, unless another change comes first.
    pub fn next_group(&self) -> GroupId {
        self.next_group
    }

    /// The topics whose name is `first` or comes after it, by name.
    pub fn topics_from<'a>(
        &'a self,
        first: &str,
    ) -> impl Iterator<Item = &'a Arc<Topic>> + use<'a> {
        let bounds = (Bound::Included(first), Bound::Unbounded);
        self.topics.by_name.range::<_, str>(bounds).map(|(_, topic)| topic)
    }

    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.by_name.get(name)
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.by_id.get(&id)
    }

    /// The topic whose name differs from `name` in `.` and `_` only, if there is one.
    pub fn colliding_topic(&self, name: &str) -> Option<&Arc<Topic>> {
        let id = self.topics.metric_names.get(&metric_name(name)?)?;
        self.topic_by_id(*id).filter(|topic| &*topic.name != name)
    }

    /// Whether this group id was ever assigned. Only such a group can have been deleted; a group
    /// that this image does not know yet must not be touched.
    pub fn has_given(&self, group: GroupId) -> bool {
        group < self.next_group
    }

    /// The same of a replica.
    pub fn has_given_replica(&self, replica: ReplicaId) -> bool {
        replica < self.next_replica
    }

    /// The partition of a group; none once its topic is deleted.
    pub fn partition_by_group(&self, group: GroupId) -> Option<AddressedPartition<'_>> {
        let (first, range) = self.topics.groups.get_prev(&group)?;
        let within = u32::try_from(group.0 - first.0).ok().filter(|n| *n < range.count)?;
        let topic = &range.topic;
        let number = range.first_partition + within;
        let partition = topic.partitions.get(number as usize)?;
        Some(AddressedPartition { topic, number: i32::try_from(number).ok()?, partition })
    }

    /// The partitions of clients' topics, the newest first.
    pub fn newest_partitions(&self) -> impl Iterator<Item = &Partition> {
        let ranges = self.topics.groups.values().rev();
        let ranges = ranges.map(|range| (&range.topic, range));
        ranges.filter(|(topic, _)| !topic.is_internal()).flat_map(|(topic, range)| {
            topic.partitions[range.first_partition as usize..][..range.count as usize].iter().rev()
        })
    }

    /// What was set on a resource; `None` if nothing (or no such topic).
    pub fn configs(&self, resource: &ConfigResource) -> Option<&Arc<Configs>> {
        match resource {
            ConfigResource::Topic(id) => self.topic_by_id(*id).map(|topic| &topic.configs),
            other => self.configs.get(other),
        }
    }

    /// Brokers, groups and client metrics that have configurations, in order of kind and name.
    pub fn configured(&self) -> impl Iterator<Item = (&ConfigResource, &Arc<Configs>)> {
        self.configs.iter()
    }

    /// The subscriptions to client metrics, by name.
    pub fn client_metrics(&self) -> impl Iterator<Item = &Arc<Configs>> {
        let rest = self.configs.range(ConfigResource::ClientMetrics(String::new())..);
        rest.filter(|it| matches!(it.0, ConfigResource::ClientMetrics(_))).map(|it| it.1)
    }

    /// Version of the image that last changed the configuration of a broker or of all of them.
    /// Together with [`Topic::configs_version`] it shows a partition whether its configuration has
    /// changed.
    pub fn broker_configs_version(&self) -> u64 {
        self.broker_configs_version
    }

    /// The largest leader epoch that clients may be shown. Higher ones require a
    /// [`super::Command::ReserveEpochs`] first.
    pub fn epochs_max(&self) -> Term {
        self.epochs_max
    }

    /// Replaces the configurations of a resource that is no topic.
    pub(super) fn set_configs(&mut self, resource: ConfigResource, new: Configs) {
        if let Some(old) = self.configs.remove(&resource) {
            self.configs_bytes -= sizes::of_configured(&resource, &old);
        }
        if !new.is_empty() {
            self.configs_bytes += sizes::of_configured(&resource, &new);
            self.configs.insert(resource, Arc::new(new));
        }
    }
}

impl Topic {
    /// The partition of a number from the wire, which may be negative.
    pub fn partition(&self, number: i32) -> Option<&Partition> {
        self.partitions.get(usize::try_from(number).ok()?)
    }

    /// The number of replicas that partitions of this topic were created with.
    pub fn replication_factor(&self) -> i16 {
        let replicas = self.partitions.first().map_or(0, |p| p.wanted().len());
        i16::try_from(replicas).unwrap_or(i16::MAX)
    }

    /// Topics that the broker itself writes; clients may read them but not produce to them.
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }
}

/// Whether topics of this name belong to the broker.
pub fn is_internal(name: &str) -> bool {
    matches!(name, "__consumer_offsets" | "__transaction_state" | "__share_group_state")
}

impl Partition {
    /// The replicas that the partition is to keep, in order: all of them unless they are being moved.
    pub fn wanted(&self) -> Vec<Replica> {
        let Some(reassignment) = &self.reassignment else { return self.replicas.clone() };
        reassignment.to.iter().filter_map(|node| self.replica_on(*node)).collect()
    }

    pub fn replica_on(&self, node: NodeId) -> Option<Replica> {
        self.replicas.iter().copied().find(|r| r.node == node)
    }

    pub fn is_on(&self, node: NodeId) -> bool {
        self.replica_on(node).is_some()
    }

    /// The nodes of [`Partition::wanted`], in the same order.
    pub fn wanted_nodes(&self) -> Assignment {
        self.wanted().iter().map(|replica| replica.node).collect()
    }

    /// How many replicas must be in sync for a write with acks=all, if the topic asks for `minimum`. Nothing is
    /// committed without a majority, and new replicas have no vote yet.
    pub fn needed_in_sync(&self, minimum: usize) -> usize {
        let voters = self
            .reassignment
            .as_ref()
            .map_or(self.replicas.len(), |it| it.from.len().min(it.to.len()));
        Partition::needed_of(voters, minimum)
    }

    /// The same for any number of voters.
    pub fn needed_of(voters: usize, minimum: usize) -> usize {
        minimum.min(voters).max(voters / 2 + 1)
    }

    /// Whether the reassignment that is under way has added this replica, or fills it in place of a lost one.
    pub fn is_new(&self, replica: Replica) -> bool {
        self.reassignment.as_ref().is_some_and(|reassignment| {
            let is_rereplication = reassignment.from == reassignment.to
                && reassignment.to.len() == self.replicas.len();
            let is_newest = self.replicas.iter().all(|other| other.id <= replica.id);
            !reassignment.from.contains(&replica.node) || is_rereplication && is_newest
        })
    }

    /// Whether the partition has a majority without its replica on a node. While it moves, replicas that are
    /// listed may be empty, or removed already; so it can then lose only the one that is being filled, if all
    /// others are as they were.
    pub(crate) fn can_lose(&self, node: NodeId) -> bool {
        let others = self.replicas.iter().filter(|replica| replica.node != node);
        let newest = self.replicas.iter().max_by_key(|replica| replica.id);
        let fills_only = |reassignment: &Reassignment| {
            reassignment.from == reassignment.to
                && reassignment.to.len() == self.replicas.len()
                && newest.is_some_and(|replica| replica.node == node)
        };
        others.count() > self.replicas.len() / 2
            && self.reassignment.as_ref().is_none_or(fills_only)
    }
}
