//! The requests, responses and errors of a coordinator, independent of protocol versions. All of it
//! is `Send`, since a request may arrive on another shard than the group's.

use bytes::Bytes;

use thiserror::Error;
use uuid::Uuid;

use super::records::{OffsetValue, Record};
pub(crate) use crate::Now;

/// The ids of the topics that exist now, by name.
pub(crate) type TopicIds = dyn Fn(&str) -> Option<Uuid>;

/// Identifies a request that waits in the coordinator. The caller chooses it and uses each one
/// once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Why a group request fails. The handlers map it to Kafka's codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum GroupError {
    #[error("the group id is empty or too long")]
    InvalidGroupId,
    #[error("the session timeout lies outside the broker's limits")]
    InvalidSessionTimeout,
    #[error("the member is not part of the group")]
    UnknownMemberId,
    #[error("the group's members have another protocol type, or no protocol in common")]
    InconsistentGroupProtocol,
    #[error("the group is full")]
    GroupMaxSizeReached,
    #[error("the member must join again with the assigned id")]
    MemberIdRequired,
    #[error("the generation is not the current one")]
    IllegalGeneration,
    #[error("the group is rebalancing")]
    RebalanceInProgress,
    #[error("another member took over this group instance id")]
    FencedInstanceId,
    #[error("there is no such group")]
    GroupIdNotFound,
    #[error("the group has members")]
    NonEmptyGroup,
    #[error("members of the group are subscribed to this topic")]
    GroupSubscribedToTopic,
    #[error("the offset's metadata is too large")]
    OffsetMetadataTooLarge,
    #[error("there is no such topic")]
    UnknownTopic,
    /// The protocols and assignments of all members must fit into one record.
    #[error(
        "the group's members and assignments do not fit into a record of __consumer_offsets; raise \
         max.message.bytes of that topic, or let the members subscribe to fewer topics by name"
    )]
    GroupTooLarge,
    #[error(
        "the coordinator has reached groups_max_bytes; raise that setting, or wait until unused groups expire"
    )]
    NodeIsFull,
    /// The shard is not the leader of the group's partition.
    #[error("this is not the group's coordinator")]
    NotCoordinator,
    #[error("the group's state is being loaded")]
    CoordinatorLoadInProgress,
    /// The log accepts no records at the moment.
    #[error("the coordinator cannot write at the moment")]
    CoordinatorNotAvailable,
    #[error("the offsets do not fit into one batch of __consumer_offsets")]
    CommitTooLarge,
    #[error("a newer producer has the transactional id, or the transaction has timed out")]
    ProducerFenced,
    #[error("the transaction has ended")]
    NotInTransaction,
    /// The request is malformed.
    #[error("{0}")]
    InvalidRequest(&'static str),
    /// The group uses the classic protocol and cannot be converted.
    #[error("the group uses the classic protocol{0}")]
    ClassicGroup(&'static str),
    #[error(
        "the member's epoch is not the current one; it must give up its partitions and join again"
    )]
    FencedMemberEpoch,
    #[error("the member's epoch is not the current one")]
    StaleMemberEpoch,
    #[error("another member has this group instance id and has not left")]
    UnreleasedInstanceId,
    #[error("the assignor is not in group.consumer.assignors")]
    UnsupportedAssignor,
    #[error("the regular expression is not valid RE2, or is too large")]
    InvalidRegex,
    #[error("members of the consumer protocol must commit with version 9 or later")]
    CommitVersionTooOld,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Join {
    pub group: String,
    /// Empty if it has none yet.
    pub member_id: String,
    pub instance_id: Option<String>,
    pub protocol_type: String,
    /// Name and metadata, in order of preference.
    pub protocols: Vec<(String, Bytes)>,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub client_id: String,
    /// As Kafka shows it: `/127.0.0.1`.
    pub client_host: String,
    /// v4+: a member without id gets one and must join again with it (KIP-394).
    pub member_id_required: bool,
    /// v9+: a returning static leader may be told to skip the assignment (KIP-814).
    pub can_skip_assignment: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinResponse {
    pub error: Option<GroupError>,
    /// -1 with an error.
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub leader: String,
    pub skip_assignment: bool,
    pub member_id: String,
    /// For the leader; empty for others.
    pub members: Vec<JoinedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub metadata: Bytes,
}

impl JoinResponse {
    pub fn error(member_id: &str, error: GroupError) -> JoinResponse {
        JoinResponse {
            error: Some(error),
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: String::new(),
            skip_assignment: false,
            member_id: member_id.to_owned(),
            members: Vec::new(),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sync {
    pub group: String,
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
    /// v5+; checked if present.
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// Member id and assignment; ignored unless the leader sends it.
    pub assignments: Vec<(String, Bytes)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyncResponse {
    pub error: Option<GroupError>,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignment: Bytes,
}

impl SyncResponse {
    pub fn error(error: GroupError) -> SyncResponse {
        let assignment = Bytes::new();
        SyncResponse { error: Some(error), protocol_type: None, protocol: None, assignment }
    }
}

/// A request that only proves that a member is alive.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    pub group: String,
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
}

/// One member to leave; by instance id alone when `member_id` is empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leaving {
    pub member_id: String,
    pub instance_id: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commit {
    pub group: String,
    /// -1 from clients that manage partitions themselves.
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
    /// v2-v4 can set a retention for these offsets.
    pub retention_ms: Option<i64>,
    /// v9+: the client knows the consumer protocol, and an unknown group has an error of its own.
    pub knows_group_id_not_found: bool,
    pub offsets: Vec<CommittedOffset>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedOffset {
    pub topic: String,
    /// The topic that the client means, if it has sent its id.
    pub topic_id: Option<Uuid>,
    pub partition: i32,
    pub offset: i64,
    pub leader_epoch: i32,
    /// Null reads back as "".
    pub metadata: Option<String>,
}

/// Partitions of one topic, in the order asked (or ascending, when all were asked for).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchedTopic {
    pub topic: String,
    pub partitions: Vec<(i32, Option<OffsetValue>)>,
    /// The partitions of the topic for which an open transaction has an offset, ascending.
    pub unstable: Vec<i32>,
}

/// How many offsets of a log follow a committed one. Deleted records do not count, because nobody can read them.
pub fn lag(committed: i64, log: std::ops::Range<i64>) -> i64 {
    log.end.saturating_sub(committed.max(log.start)).max(0)
}

/// An offset that a group has committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    pub state: &'static str,
    pub protocol_type: String,
    /// Empty unless the group is stable; so is each member's metadata.
    pub protocol: String,
    pub members: Vec<DescribedMember>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    pub group: String,
    /// `classic` or `consumer`.
    pub kind: &'static str,
    pub protocol_type: String,
    pub state: &'static str,
}

/// A response to a waiting request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Join(Token, JoinResponse),
    Sync(Token, SyncResponse),
}

/// The results of events. The owner must append the records in this order, after all earlier ones.
/// The responses, and also the return value of the event, may be sent only when all records so far
/// are committed.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Output {
    pub records: Vec<Record>,
    pub responses: Vec<Response>,
}
