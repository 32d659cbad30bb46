//! Why `__meta` refuses a command. Handlers map these to Kafka's codes; any shard.

use super::ids::{GroupId, NodeId, TopicId, REPLICAS_MAX};

/// Why a command, or one item of it, is refused. A refused item changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetaError {
    /// A topic of this name exists (perhaps created by a command that was committed a moment before).
    #[error("Topic '{name}' already exists.")]
    TopicExists { name: String },
    /// The name differs from an existing one only in `.` and `_`, which metric names cannot tell apart.
    #[error("Topic '{name}' collides with existing topic: {existing}")]
    TopicCollides { name: String, existing: String },
    /// The topic id is in use; it has 122 random bits, so this is a bug or a replayed request.
    #[error("the topic id {0} is in use")]
    TopicIdInUse(TopicId),
    /// A topic without partitions, a partition without replicas or with too many, or a node twice
    /// among them.
    #[error(
        "the assignment of topic '{name}' is empty, names a broker twice, or names more than \
         {REPLICAS_MAX}"
    )]
    BadAssignment { name: String },
    /// The assignment names a broker that is not registered (any more).
    #[error("broker {0} is not registered")]
    UnknownBroker(NodeId),
    /// No topic has this id (any more).
    #[error("no topic has the id {0}")]
    UnknownTopic(TopicId),
    /// Another request has added partitions in the meantime.
    #[error("the topic now has {found} partition(s) instead of {expected}")]
    PartitionCountChanged { expected: u32, found: u32 },
    /// The node was removed from the cluster, or never belonged to it.
    #[error("node {0} is not a member of the cluster: to let it join again, move its data directory aside and start it with an empty one")]
    NoMember(NodeId),
    /// The broker id belongs to a node with another UUID: two nodes have the same id, or the data
    /// directory was deleted.
    #[error("broker id {node} is registered by another node")]
    BrokerIdTaken { node: NodeId },
    /// Without the replicas of this broker, a partition would have no majority.
    #[error("topic {topic} needs its replicas on broker {node}: move them to other brokers first")]
    BrokerInUse { node: NodeId, topic: String },
    /// The node is about to leave the cluster, so it gets no more replicas.
    #[error("broker {0} is leaving the cluster: choose another one, or cancel its removal")]
    Decommissioning(NodeId),
    /// The removal of a node can only be cancelled while it is under way.
    #[error("broker {0} is not being removed")]
    NotDecommissioning(NodeId),
    /// A cluster has at least one broker.
    #[error("broker {0} is the last one that stays: stop it instead, or add another one first")]
    LastBroker(NodeId),
    /// Without this broker there would be none for some replica.
    #[error(
        "topic {topic} has {replicas} replicas, and without broker {node} there are {left} brokers: add a \
         broker first, or {}reduce its replicas with `chronik-server partition move {topic} --all --to NODES --yes`. \
         If one of them is a spare, set spare.replica=false on the topic before that",
        lower_setting(topic)
    )]
    TooFewBrokers { node: NodeId, topic: String, replicas: usize, left: usize },
    /// Another decision about a partition was faster.
    #[error("the replicas of the partition have changed meanwhile: try again")]
    ReplicasChanged,
    /// The cluster already has another id.
    #[error("the cluster already exists")]
    AlreadyFormed,
    /// A node can only join a cluster that exists.
    #[error("the cluster is not founded yet")]
    NotFormed,
    /// The command needs a newer feature level than the cluster runs at, or would lower it.
    #[error("feature level {asked} is not possible, the cluster is at {current} and this broker knows up to {known}")]
    FeatureLevel { asked: i16, current: i16, known: i16 },
    /// The cluster has not reached the format level of a feature.
    #[error(
        "{feature} needs format level {needed}, and the cluster is at level {current}: upgrade all nodes, \
         and run `chronik-server cluster upgrade`"
    )]
    NeedsLevel { feature: &'static str, needed: u16, current: u16 },
    #[error("the cluster is at format level {current}, and a level is never lowered")]
    LevelFalls { current: u16 },
    /// A member does not support the format level.
    #[error(
        "node {node} runs version {version}, which supports format levels up to {known}, not {level}: install \
         a newer release on it first"
    )]
    TooOld { node: NodeId, version: String, known: u16, level: u16 },
    /// Nobody knows whether a member supports the format level.
    #[error(
        "node {0} does not respond, and every member must support a new format level: start it, or remove it \
         (`chronik-server cluster remove {0}`, with --replace if no other node can take its replicas)"
    )]
    NoResponse(NodeId),
    #[error("another restore is under way: wait until it has ended")]
    RestoreIsRunning,
    /// Only an empty cluster can be restored as a whole.
    #[error("this cluster has topics: restore one of them with --topic, or everything into a new cluster")]
    HasTopics,
    /// Why a change of a link is refused.
    #[error("{0}")]
    Link(&'static str),
    /// All producer ids (2^63) are used up.
    #[error("producer ids are exhausted")]
    ProducerIdsExhausted,
    /// No partition has this group. Used by lookups in other crates.
    #[error("no partition has the group {}", .0 .0)]
    UnknownGroup(GroupId),
}

/// Why a command has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The state machine refused the whole command.
    #[error(transparent)]
    Refused(#[from] MetaError),
    /// The timeout is over; the command may still take effect.
    #[error("the metadata change was not confirmed in time")]
    TimedOut,
    /// The command is longer than an entry of the metadata log can be; a retry cannot succeed.
    #[error("the request is too large for the metadata log; ask for fewer changes at a time")]
    TooLarge,
    /// A client wants more than the node that it has asked allows.
    #[error(
        "this would exceed {setting} = {max}; raise that setting, or make room with {}",
        deleting_commands(setting)
    )]
    OverLimit { setting: &'static str, max: u64 },
    /// This node cannot process metadata changes at the moment; clients try again.
    #[error("the metadata log is not available: {0}")]
    Unavailable(String),
}

fn deleting_commands(setting: &str) -> &'static str {
    match setting {
        "partitions_max" => "`chronik-server topic delete`",
        _ => "`chronik-server topic delete`, `acl delete`, `user delete` or `quota delete`",
    }
}

/// The controller adds replicas to an internal topic until it has as many as its setting says.
fn lower_setting(topic: &str) -> &'static str {
    match topic {
        "__consumer_offsets" => {
            "restart all nodes with a lower offsets_topic_replication_factor, and then "
        }
        "__transaction_state" => {
            "restart all nodes with a lower transaction_state_log_replication_factor, and then "
        }
        _ => "",
    }
}
