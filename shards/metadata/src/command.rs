//! The changes that `__meta` can make, and their encoding in Raft entries. Plain values, any shard.
//!
//! Encoding of an entry (little-endian; `str` is a u32 length and UTF-8, `list` a u32 count and items,
//! `option` a byte 0 or 1 and the value):
//! ```text
//! version u8 (COMMAND_VERSION) | kind u8 | now_ms i64 | body by kind
//! 1 FormCluster       cluster_id [16], feature_level i16, list<member{node i32, uuid [16], replica u64}>
//! 2 RegisterBroker    node i32, node_uuid [16], list<endpoint{name str, host str, port u16}>, rack option<str>
//! 3 UnregisterBroker  node i32
//! 4 CreateTopics      list<topic{id [16], name str, list<partition: list<node i32>>, list<config{str, str}>}>
//! 5 DeleteTopics      list<id [16]>
//! 6 CreatePartitions  list<{topic [16], expected u32, list<partition: list<node i32>>}>
//! 7 AlterConfigs      list<{resource, replace u8, list<{name str, value option<str>}>}>
//!                     resource: 1 topic [16] | 2 broker i32 | 3 all brokers | 4 group str | 5 client metrics str
//! 8 AllocateProducerIds  node i32
//! 9 SetFeatureLevel   level i16
//! 10 ReserveEpochs    term u64
//! 11 AdmitNode        node i32, node_uuid [16]
//! 12 ReassignPartitions list<{group u64, list<node i32>}>; no node ends a reassignment and takes it back
//! 13 FinishReassignment group u64, began u64
//! 14 Decommission     node i32, step u8: 1 begin | 2 cancel | 3 finish
//! 15 KeepOnly         node i32, term u64, list<group u64>
//! 16 ChangeAccess     list<change>, see `access/codec.rs`
//! 17 SetFormatLevel   level u16                                                         from format level 1 on
//! 18 ReplaceNode      node i32, node_uuid [16]                                          from format level 2 on
//! 19 RenewReplica     group u64, replica u64, began u64
//! 20 RecoverPartitions term u64, list<{group u64, began u64, keep option<u64>, list<node i32>}>
//! 21 StandBy          node i32, node_uuid [16], step u8: 1 admit | 2 end | 3 forget
//! 22 LimitReassignments bytes_per_second u64
//! 23 OnShards         shards u16, list<list<shard u16>>, kind u8: 4 | 6, its body       from format level 3 on
//! 24 Restore          step, see `restore.rs`                                            from format level 4 on
//! 25 MarkBackup       mark, see `backup_mark.rs`                                        from format level 6 on
//! 26 Link              step, see `links.rs`                                              from format level 8 on
//! 27 Stop              step, see `stops.rs`                                              from format level 10 on
//! 28 Balance           step, see `balancing.rs`                                          from format level 10 on
//! 29 Policy            step, see `policy.rs`                                             from format level 11 on
//! 30 Retention         step, see `retention.rs`                                          from format level 13 on
//! 31 Provisional       see `provisional.rs`                                              from format level 13 on
//! ```
//! The bytes carry no checksum of their own: the WAL record around them does. An entry of a newer
//! version is refused: the node must be upgraded.

use bytes::Bytes;
use uuid::Uuid;
use wal::{FieldError, Fields};

use super::access;
use super::backup_mark::BackupMark;
use super::balancing::BalanceStep;
use super::codec::{read_level, DecodeError, Writer};
use super::error::MetaError;
use super::ids::{GroupId, NodeId, ReplicaId, Term, TopicId};
use super::image::Member;
use super::links::LinkStep;
use super::policy::PolicyStep;
use super::provisional::{self, Provisional};
use super::replica_recovery::{self, StandByStep, UncleanRecovery};
use super::restore::RestoreStep;
use super::retention::RetentionStep;
use super::shard_choice::ShardChoice;
use super::stops::StopStep;

/// The version this build writes and the newest it reads.
pub const COMMAND_VERSION: u8 = 1;

/// The nodes that hold one partition, preferred leader first.
pub type Assignment = Vec<NodeId>;

/// One change of the metadata. Every id and time in it was chosen by its proposer, so that applying
/// it is deterministic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// The first command of a cluster, with its initial members. Repeating it with the same id
    /// changes nothing.
    FormCluster { cluster_id: Uuid, feature_level: i16, members: Vec<Member> },
    /// Registers a broker with its addresses; sent at each start of a node.
    RegisterBroker { node: NodeId, node_uuid: Uuid, endpoints: Vec<Endpoint>, rack: Option<String> },
    /// Removes a node that holds no replicas of partitions from the cluster. Its id is free then.
    UnregisterBroker { node: NodeId },
    /// Creates topics. If one is refused, the others are still created.
    CreateTopics { topics: Vec<NewTopic> },
    /// Deletes topics by id, each independently.
    DeleteTopics { topics: Vec<TopicId> },
    /// Adds partitions to topics, each independently.
    CreatePartitions { topics: Vec<MorePartitions> },
    /// Changes configurations, each resource independently.
    AlterConfigs { resources: Vec<AlteredResource> },
    /// Reserves a block of `PRODUCER_ID_BLOCK` producer ids for a node.
    AllocateProducerIds { node: NodeId },
    /// Raises the feature level.
    SetFeatureLevel { level: i16 },
    /// Allows clients to see leader epochs up to this term. Must be sent before a leader of a
    /// higher term is shown to clients; see [`super::State`].
    ReserveEpochs { term: Term },
    /// Makes a node a member of the cluster, with a replica of `__meta` of its own. Repeating it for
    /// the same node changes nothing; another node with its id is refused.
    AdmitNode { node: NodeId, node_uuid: Uuid },
    /// Has the replicas of partitions moved to other nodes, each partition independently. Until a reassignment is
    /// finished, a partition has its old replicas and the new ones. No nodes: the reassignment under way is taken back.
    ReassignPartitions { partitions: Vec<(GroupId, Assignment)> },
    /// The Raft group of a partition has exactly the voters that the reassignment which began in this version of the
    /// image asked for. The other replicas cease to exist. It changes nothing if another reassignment has begun since.
    FinishReassignment { group: GroupId, began: u64 },
    /// A node leaves the cluster in order: first it gets no more replicas, and those that it has are moved.
    Decommission { node: NodeId, step: DecommissionStep },
    /// All other nodes are lost for good, and so is what they had. Partitions of which this node has nothing
    /// begin anew. Only a forced formation writes this. No client has seen a leader epoch above `term`.
    KeepOnly { node: NodeId, term: Term, empty: Vec<GroupId> },
    /// Changes users, ACLs and quotas, all at once.
    ChangeAccess { changes: Vec<access::Change> },
    /// Raises the format level. It is proposed only when all members support that level.
    SetFormatLevel { level: u16 },
    /// As [`Command::UnregisterBroker`], for a proposer that has asked the replicas what they can do without this
    /// node. It is refused only if the node has all replicas of a partition.
    ReplaceNode { node: NodeId, node_uuid: Uuid },
    /// A corrupt replica gives way to a new one on the same node. `began` is as in [`UncleanRecovery`].
    RenewReplica { group: GroupId, replica: ReplicaId, began: u64 },
    /// Partitions go on without their majority, each independently. No replica of them has reached `term`.
    RecoverPartitions { term: Term, partitions: Vec<UncleanRecovery> },
    /// A node is a member without replicas and without a vote.
    StandBy { node: NodeId, node_uuid: Uuid, step: StandByStep },
    /// Limits how fast all reassignments together copy records; 0 lifts the limit.
    LimitReassignments { bytes_per_second: u64 },
    /// A [`Command::CreateTopics`] or [`Command::CreatePartitions`] whose partitions begin on chosen shards.
    OnShards { choice: ShardChoice, command: Box<Command> },
    /// Begins a restore from the bucket, or takes it a step further.
    Restore { step: RestoreStep },
    /// Announces a restore point. It has no effect if another mark has come between.
    MarkBackup { mark: BackupMark },
    /// Changes a link to another cluster, or its mirrors.
    Link { step: LinkStep },
    /// Changes the grants to stop, or the nodes in maintenance.
    Stop(StopStep),
    /// Cordons a node, marks placements, or begins the balancer's reassignments.
    Balance(BalanceStep),
    /// Changes the security policy.
    Policy(PolicyStep),
    /// Changes the cluster's defaults for retention.
    Retention(RetentionStep),
    /// A command that creates topics, mirrors or partitions, and in the same step marks the topics whose
    /// placement is to be completed later.
    Provisional { marks: Vec<(TopicId, Provisional)>, creation: Box<Command> },
}

/// See [`Command::Decommission`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecommissionStep {
    /// From now on the node is being decommissioned.
    Begin = 1,
    /// It stays. Reassignments that would take a replica from it are taken back.
    Cancel = 2,
    /// It is no member any more, and its id is free. Changes nothing if it has a replica, or stays by now.
    Finish = 3,
}

/// Where a broker can be reached under one listener name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub name: String,
    pub host: String,
    pub port: u16,
}

/// A topic to be created, with the assignment of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    pub id: TopicId,
    pub name: String,
    pub partitions: Vec<Assignment>,
    pub configs: Vec<(String, String)>,
}

/// Partitions to be added to a topic that has `expected` of them now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MorePartitions {
    pub topic: TopicId,
    pub expected: u32,
    pub added: Vec<Assignment>,
}

/// The resource to which a configuration belongs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    Topic(TopicId),
    Broker(NodeId),
    AllBrokers,
    Group(String),
    ClientMetrics(String),
}

/// New value of one key; `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigChange {
    pub name: String,
    pub value: Option<String>,
}

/// Changes of one resource. With `replace` every key that is not named is removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlteredResource {
    pub resource: ConfigResource,
    pub replace: bool,
    pub changes: Vec<ConfigChange>,
}

/// The result of a command. Lists are in the order of the command's items.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done,
    /// CreateTopics, DeleteTopics, CreatePartitions, AlterConfigs, ReassignPartitions.
    Each(Vec<Result<(), MetaError>>),
    /// AllocateProducerIds: the block is `first .. first + count`.
    ProducerIds {
        first: i64,
        count: i32,
    },
}

impl Command {
    /// Encodes the command as a Raft entry's payload. `now_ms` is the proposer's wall clock; every
    /// replica applies the command with this time.
    pub fn encode(&self, now_ms: i64) -> Bytes {
        let mut entry = Writer::default();
        entry.u8(COMMAND_VERSION);
        entry.u8(self.kind());
        entry.i64(now_ms);
        self.encode_body(&mut entry);
        entry.finish()
    }

    /// Decodes an entry's payload into its time and command. Trailing bytes are an error.
    pub fn decode(bytes: &[u8]) -> Result<(i64, Command), DecodeError> {
        let mut entry = Fields::new(bytes);
        let version = entry.u8()?;
        if version != COMMAND_VERSION {
            return Err(DecodeError::Version {
                what: "metadata command",
                found: version.into(),
                known: COMMAND_VERSION.into(),
            });
        }
        let kind = entry.u8()?;
        let now_ms = entry.i64()?;
        let command = Command::decode_body(kind, &mut entry)?;
        entry.end()?;
        Ok((now_ms, command))
    }

    pub(super) fn kind(&self) -> u8 {
        match self {
            Command::FormCluster { .. } => 1,
            Command::RegisterBroker { .. } => 2,
            Command::UnregisterBroker { .. } => 3,
            Command::CreateTopics { .. } => 4,
            Command::DeleteTopics { .. } => 5,
            Command::CreatePartitions { .. } => 6,
            Command::AlterConfigs { .. } => 7,
            Command::AllocateProducerIds { .. } => 8,
            Command::SetFeatureLevel { .. } => 9,
            Command::ReserveEpochs { .. } => 10,
            Command::AdmitNode { .. } => 11,
            Command::ReassignPartitions { .. } => 12,
            Command::FinishReassignment { .. } => 13,
            Command::Decommission { .. } => 14,
            Command::KeepOnly { .. } => 15,
            Command::ChangeAccess { .. } => 16,
            Command::SetFormatLevel { .. } => 17,
            Command::ReplaceNode { .. } => 18,
            Command::RenewReplica { .. } => 19,
            Command::RecoverPartitions { .. } => 20,
            Command::StandBy { .. } => 21,
            Command::LimitReassignments { .. } => 22,
            Command::OnShards { .. } => 23,
            Command::Restore { .. } => 24,
            Command::MarkBackup { .. } => 25,
            Command::Link { .. } => 26,
            Command::Stop(_) => 27,
            Command::Balance(_) => 28,
            Command::Policy(_) => 29,
            Command::Retention(_) => 30,
            Command::Provisional { .. } => 31,
        }
    }

    pub(super) fn encode_body(&self, w: &mut Writer) {
        match self {
            Command::FormCluster { cluster_id, feature_level, members } => {
                w.uuid(*cluster_id);
                w.i16(*feature_level);
                w.list(members, write_member);
            }
            Command::RegisterBroker { node, node_uuid, endpoints, rack } => {
                w.i32(node.0);
                w.uuid(*node_uuid);
                w.list(endpoints, write_endpoint);
                w.option(rack.as_deref(), Writer::str);
            }
            Command::UnregisterBroker { node } => w.i32(node.0),
            Command::CreateTopics { topics } => w.list(topics, write_new_topic),
            Command::DeleteTopics { topics } => w.list(topics, |w, id| w.uuid(id.0)),
            Command::CreatePartitions { topics } => w.list(topics, |w, t| {
                w.uuid(t.topic.0);
                w.u32(t.expected);
                w.list(&t.added, write_assignment);
            }),
            Command::AlterConfigs { resources } => w.list(resources, write_altered_resource),
            Command::AllocateProducerIds { node } => w.i32(node.0),
            Command::SetFeatureLevel { level } => w.i16(*level),
            Command::SetFormatLevel { level } => w.u16(*level),
            Command::ReserveEpochs { term } => w.u64(term.0),
            Command::AdmitNode { node, node_uuid } | Command::ReplaceNode { node, node_uuid } => {
                w.i32(node.0);
                w.uuid(*node_uuid);
            }
            Command::ReassignPartitions { partitions } => w.list(partitions, write_reassigned),
            Command::FinishReassignment { group, began } => {
                w.u64(group.0);
                w.u64(*began);
            }
            Command::Decommission { node, step } => {
                w.i32(node.0);
                w.u8(*step as u8);
            }
            Command::ChangeAccess { changes } => w.list(changes, access::codec::write_change),
            Command::KeepOnly { node, term, empty } => {
                w.i32(node.0);
                w.u64(term.0);
                w.list(empty, |w, group| w.u64(group.0));
            }
            Command::RenewReplica { group, replica, began } => {
                [group.0, replica.0, *began].into_iter().for_each(|number| w.u64(number));
            }
            Command::RecoverPartitions { term, partitions } => {
                w.u64(term.0);
                w.list(partitions, replica_recovery::write_unclean_recovery);
            }
            Command::StandBy { node, node_uuid, step } => {
                w.i32(node.0);
                w.uuid(*node_uuid);
                w.u8(*step as u8);
            }
            Command::LimitReassignments { bytes_per_second } => w.u64(*bytes_per_second),
            Command::OnShards { choice, command } => write_on_shards(w, choice, command),
            Command::Restore { step } => step.write(w),
            Command::MarkBackup { mark } => mark.write(w),
            Command::Link { step } => step.write(w),
            Command::Stop(step) => step.write(w),
            Command::Balance(step) => step.write(w),
            Command::Policy(step) => step.write(w),
            Command::Retention(step) => step.write(w),
            Command::Provisional { marks, creation } => provisional::write(w, marks, creation),
        }
    }

    pub(super) fn decode_body(kind: u8, r: &mut Fields<'_>) -> Result<Command, DecodeError> {
        Ok(match kind {
            1 => Command::FormCluster {
                cluster_id: Uuid::from_bytes(r.array()?),
                feature_level: r.i16()?,
                members: r.list(read_member)?,
            },
            2 => Command::RegisterBroker {
                node: NodeId(r.i32()?),
                node_uuid: Uuid::from_bytes(r.array()?),
                endpoints: r.list(read_endpoint)?,
                rack: r.option(Fields::string)?,
            },
            3 => Command::UnregisterBroker { node: NodeId(r.i32()?) },
            4 => Command::CreateTopics { topics: r.list(read_new_topic)? },
            5 => Command::DeleteTopics { topics: r.list(read_topic_id)? },
            6 => Command::CreatePartitions { topics: r.list(read_more_partitions)? },
            7 => Command::AlterConfigs { resources: r.list(read_altered_resource)? },
            8 => Command::AllocateProducerIds { node: NodeId(r.i32()?) },
            9 => Command::SetFeatureLevel { level: r.i16()? },
            10 => Command::ReserveEpochs { term: Term(r.u64()?) },
            11 => Command::AdmitNode {
                node: NodeId(r.i32()?),
                node_uuid: Uuid::from_bytes(r.array()?),
            },
            12 => Command::ReassignPartitions { partitions: r.list(read_reassigned)? },
            13 => Command::FinishReassignment { group: GroupId(r.u64()?), began: r.u64()? },
            14 => {
                Command::Decommission { node: NodeId(r.i32()?), step: read_decommission_step(r)? }
            }
            15 => Command::KeepOnly {
                node: NodeId(r.i32()?),
                term: Term(r.u64()?),
                empty: r.list(|r| r.u64().map(GroupId))?,
            },
            16 => Command::ChangeAccess { changes: r.list(access::codec::read_change)? },
            17 => Command::SetFormatLevel { level: read_level(r)? },
            18 => Command::ReplaceNode {
                node: NodeId(r.i32()?),
                node_uuid: Uuid::from_bytes(r.array()?),
            },
            19 => Command::RenewReplica {
                group: GroupId(r.u64()?),
                replica: ReplicaId(r.u64()?),
                began: r.u64()?,
            },
            20 => Command::RecoverPartitions {
                term: Term(r.u64()?),
                partitions: r.list(replica_recovery::read_unclean_recovery)?,
            },
            21 => Command::StandBy {
                node: NodeId(r.i32()?),
                node_uuid: Uuid::from_bytes(r.array()?),
                step: replica_recovery::read_step(r)?,
            },
            22 => Command::LimitReassignments { bytes_per_second: r.u64()? },
            23 => read_on_shards(r)?,
            24 => Command::Restore { step: RestoreStep::read(r)? },
            25 => Command::MarkBackup { mark: BackupMark::read(r)? },
            26 => Command::Link { step: LinkStep::read(r)? },
            27 => Command::Stop(StopStep::read(r)?),
            28 => Command::Balance(BalanceStep::read(r)?),
            29 => Command::Policy(PolicyStep::read(r)?),
            30 => Command::Retention(RetentionStep::read(r)?),
            31 => provisional::read(r)?,
            other => return Err(DecodeError::Kind { what: "metadata command", found: other }),
        })
    }
}

fn write_on_shards(w: &mut Writer, choice: &ShardChoice, command: &Command) {
    choice.write(w);
    w.u8(command.kind());
    command.encode_body(w);
}

fn read_on_shards(r: &mut Fields<'_>) -> Result<Command, DecodeError> {
    let choice = ShardChoice::read(r)?;
    let command = match r.u8()? {
        kind @ (4 | 6) => Box::new(Command::decode_body(kind, r)?),
        other => return Err(DecodeError::Kind { what: "command for chosen shards", found: other }),
    };
    Ok(Command::OnShards { choice, command })
}

fn read_decommission_step(r: &mut Fields<'_>) -> Result<DecommissionStep, DecodeError> {
    Ok(match r.u8()? {
        1 => DecommissionStep::Begin,
        2 => DecommissionStep::Cancel,
        3 => DecommissionStep::Finish,
        other => return Err(DecodeError::Kind { what: "step of a removal", found: other }),
    })
}

fn write_new_topic(w: &mut Writer, topic: &NewTopic) {
    w.uuid(topic.id.0);
    w.str(&topic.name);
    w.list(&topic.partitions, write_assignment);
    w.list(&topic.configs, |w, (name, value)| {
        w.str(name);
        w.str(value);
    });
}

fn read_new_topic(r: &mut Fields<'_>) -> Result<NewTopic, DecodeError> {
    Ok(NewTopic {
        id: read_topic_id(r)?,
        name: r.string()?,
        partitions: r.list(read_assignment)?,
        configs: r.list(read_config)?,
    })
}

fn read_more_partitions(r: &mut Fields<'_>) -> Result<MorePartitions, DecodeError> {
    let (topic, expected) = (read_topic_id(r)?, r.u32()?);
    Ok(MorePartitions { topic, expected, added: r.list(read_assignment)? })
}

fn write_altered_resource(w: &mut Writer, altered: &AlteredResource) {
    write_resource(w, &altered.resource);
    w.bool(altered.replace);
    w.list(&altered.changes, |w, change| {
        w.str(&change.name);
        w.option(change.value.as_deref(), Writer::str);
    });
}

fn read_altered_resource(r: &mut Fields<'_>) -> Result<AlteredResource, DecodeError> {
    let (resource, replace) = (read_resource(r)?, r.bool()?);
    Ok(AlteredResource { resource, replace, changes: r.list(read_change)? })
}

fn read_change(r: &mut Fields<'_>) -> Result<ConfigChange, FieldError> {
    Ok(ConfigChange { name: r.string()?, value: r.option(Fields::string)? })
}

/// Name and value.
pub(super) fn read_config(r: &mut Fields<'_>) -> Result<(String, String), FieldError> {
    Ok((r.string()?, r.string()?))
}

pub(super) fn read_topic_id(r: &mut Fields<'_>) -> Result<TopicId, FieldError> {
    Ok(TopicId(Uuid::from_bytes(r.array()?)))
}

pub(super) fn write_endpoint(w: &mut Writer, e: &Endpoint) {
    w.str(&e.name);
    w.str(&e.host);
    w.u16(e.port);
}

pub(super) fn read_endpoint(r: &mut Fields<'_>) -> Result<Endpoint, FieldError> {
    Ok(Endpoint { name: r.string()?, host: r.string()?, port: r.u16()? })
}

pub(super) fn write_member(w: &mut Writer, member: &Member) {
    w.i32(member.node.0);
    w.uuid(member.uuid);
    w.u64(member.replica.0);
}

pub(super) fn read_member(r: &mut Fields<'_>) -> Result<Member, FieldError> {
    Ok(Member {
        node: NodeId(r.i32()?),
        uuid: Uuid::from_bytes(r.array()?),
        replica: ReplicaId(r.u64()?),
    })
}

fn write_reassigned(w: &mut Writer, (group, nodes): &(GroupId, Assignment)) {
    w.u64(group.0);
    write_assignment(w, nodes);
}

fn read_reassigned(r: &mut Fields<'_>) -> Result<(GroupId, Assignment), FieldError> {
    Ok((GroupId(r.u64()?), read_assignment(r)?))
}

pub(super) fn write_assignment(w: &mut Writer, nodes: &Assignment) {
    w.list(nodes, |w, node| w.i32(node.0));
}

pub(super) fn read_assignment(r: &mut Fields<'_>) -> Result<Assignment, FieldError> {
    r.list(|r| Ok(NodeId(r.i32()?)))
}

pub(super) fn write_resource(w: &mut Writer, resource: &ConfigResource) {
    match resource {
        ConfigResource::Topic(id) => {
            w.u8(1);
            w.uuid(id.0);
        }
        ConfigResource::Broker(node) => {
            w.u8(2);
            w.i32(node.0);
        }
        ConfigResource::AllBrokers => w.u8(3),
        ConfigResource::Group(name) => {
            w.u8(4);
            w.str(name);
        }
        ConfigResource::ClientMetrics(name) => {
            w.u8(5);
            w.str(name);
        }
    }
}

pub(super) fn read_resource(r: &mut Fields<'_>) -> Result<ConfigResource, DecodeError> {
    Ok(match r.u8()? {
        1 => ConfigResource::Topic(read_topic_id(r)?),
        2 => ConfigResource::Broker(NodeId(r.i32()?)),
        3 => ConfigResource::AllBrokers,
        4 => ConfigResource::Group(r.string()?),
        5 => ConfigResource::ClientMetrics(r.string()?),
        other => return Err(DecodeError::Kind { what: "configuration resource", found: other }),
    })
}
