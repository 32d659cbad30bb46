//! APIs of consumer groups, one file each, and what their handlers need from the broker.
//!
//! A group belongs to a partition of `__consumer_offsets`. Handlers translate a request into the
//! coordinator's types (with copies, because a slice would keep the connection's buffer in memory
//! as long as the group exists), send it to the shard that owns the partition, and encode the
//! response. They run on the shard of the connection.

pub(crate) mod consumer_group_describe;
pub(crate) mod consumer_group_heartbeat;
pub(crate) mod delete_groups;
pub(crate) mod describe_groups;
pub(crate) mod find_coordinator;
pub mod heartbeat;
pub(crate) mod join_group;
pub(crate) mod leave_group;
pub(crate) mod list_groups;
pub(crate) mod offset_commit;
pub(crate) mod offset_delete;
pub(crate) mod offset_fetch;
pub(crate) mod sync_group;

use std::future::Future;
use std::net::IpAddr;

use bytes::Bytes;
use coordinators::consumer_groups::consumer_protocol::TopicFilter;
use coordinators::consumer_groups::coordinator::check_group_id;
use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::GroupError;
use coordinators::consumer_groups::OFFSETS_TOPIC;
use kafka_protocol::protocol::StrBytes;
use metadata::GroupId;
use net::{ConnectionContext, ErrorCode};

use super::Admin;
use crate::shard::coordination::leader_rpc::home_of;

/// All operations on a group, as a number of flags: without an authorizer everybody has them.
pub(super) const GROUP_OPERATIONS: i32 = 3400;

/// The broker, as the handlers of consumer groups use it.
pub trait Groups: Admin {
    /// The topics that a client may describe; `None` for all.
    fn visible_topics(&self, context: &ConnectionContext) -> Option<TopicFilter>;

    /// The user for whom the groups of a client count.
    fn holder(&self, _: &ConnectionContext) -> Option<net::holders::Holder> {
        None
    }

    /// Waits briefly while a partition has no leader that clients can use, but can elect one.
    fn await_election(&self, _: GroupId) -> impl Future<Output = ()> {
        async {}
    }

    /// Runs `call` with the coordinators of the shard that owns the Raft group `partition`. The
    /// call has been sent when this returns. The coordinators check whether that shard leads the
    /// partition.
    fn on_coordinator<T, F, Fut>(&self, partition: GroupId, call: F) -> impl Future<Output = T>
    where
        T: Send + 'static,
        F: FnOnce(Coordinators) -> Fut + Send + 'static,
        Fut: Future<Output = T> + 'static;

    /// Runs `call` on every shard of this node; in order of shards.
    fn on_all_coordinators<T, F, Fut>(&self, call: F) -> impl Future<Output = Vec<T>>
    where
        T: Send + 'static,
        F: Fn(Coordinators) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = T> + 'static;
}

/// The partition of `__consumer_offsets` to which a group belongs: its Raft group and its number.
pub(super) fn home<G: Groups>(groups: &G, group: &str) -> Result<(GroupId, i32), GroupError> {
    // Without the topic there are no groups; FindCoordinator creates it.
    home_of(&groups.image(), OFFSETS_TOPIC, group).ok_or(GroupError::NotCoordinator)
}

/// The same for requests of members: the group's name is checked even if the topic does not exist.
pub(super) fn home_of_members<G: Groups>(
    groups: &G,
    group: &str,
) -> Result<(GroupId, i32), GroupError> {
    check_group_id(group)?;
    home(groups, group)
}

/// Whether a partition exists; offsets are kept for those only.
pub(super) fn exists(image: &metadata::Image, topic: &str, partition: i32) -> bool {
    let partitions = image.topic(topic).map_or(0, |topic| topic.partitions.len());
    usize::try_from(partition).is_ok_and(|partition| partition < partitions)
}

pub(super) fn code(error: GroupError) -> i16 {
    use GroupError as E;
    let code = match error {
        E::InvalidGroupId => ErrorCode::InvalidGroupId,
        E::InvalidSessionTimeout => ErrorCode::InvalidSessionTimeout,
        E::UnknownMemberId => ErrorCode::UnknownMemberId,
        E::InconsistentGroupProtocol => ErrorCode::InconsistentGroupProtocol,
        E::GroupMaxSizeReached => ErrorCode::GroupMaxSizeReached,
        E::MemberIdRequired => ErrorCode::MemberIdRequired,
        E::IllegalGeneration => ErrorCode::IllegalGeneration,
        E::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        E::FencedInstanceId => ErrorCode::FencedInstanceId,
        E::GroupIdNotFound | E::ClassicGroup(_) => ErrorCode::GroupIdNotFound,
        E::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        E::GroupSubscribedToTopic => ErrorCode::GroupSubscribedToTopic,
        E::OffsetMetadataTooLarge => ErrorCode::OffsetMetadataTooLarge,
        E::UnknownTopic => ErrorCode::UnknownTopicOrPartition,
        // Kafka's message; there is no specific error code.
        E::GroupTooLarge => ErrorCode::UnknownServerError,
        E::NodeIsFull => ErrorCode::PolicyViolation,
        E::CommitTooLarge => ErrorCode::InvalidCommitOffsetSize,
        E::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        E::NotInTransaction => ErrorCode::InvalidTxnState,
        E::InvalidRequest(_) => ErrorCode::InvalidRequest,
        E::FencedMemberEpoch => ErrorCode::FencedMemberEpoch,
        E::StaleMemberEpoch => ErrorCode::StaleMemberEpoch,
        E::UnreleasedInstanceId => ErrorCode::UnreleasedInstanceId,
        E::UnsupportedAssignor => ErrorCode::UnsupportedAssignor,
        E::InvalidRegex => ErrorCode::InvalidRegularExpression,
        E::CommitVersionTooOld => ErrorCode::UnsupportedVersion,
        E::NotCoordinator => ErrorCode::NotCoordinator,
        E::CoordinatorLoadInProgress => ErrorCode::CoordinatorLoadInProgress,
        E::CoordinatorNotAvailable => ErrorCode::CoordinatorNotAvailable,
    };
    code.code()
}

/// 0, or the error's code.
pub(super) fn code_of<T>(outcome: &Result<T, GroupError>) -> i16 {
    outcome.as_ref().err().map_or(0, |error| code(*error))
}

/// As Kafka shows a client's address: `/127.0.0.1`, and IPv6 without abbreviation.
pub(super) fn client_host(context: &ConnectionContext) -> String {
    match context.peer.ip().to_canonical() {
        IpAddr::V4(address) => format!("/{address}"),
        IpAddr::V6(address) => {
            let parts: Vec<String> =
                address.segments().iter().map(|part| format!("{part:x}")).collect();
            format!("/{}", parts.join(":"))
        }
    }
}

pub(super) fn owned(text: &StrBytes) -> String {
    text.as_str().to_owned()
}

pub(super) fn owned_option(text: &Option<StrBytes>) -> Option<String> {
    text.as_ref().map(owned)
}

pub(super) fn copied(bytes: &Bytes) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

pub(super) fn wire(text: String) -> StrBytes {
    StrBytes::from_string(text)
}

pub(super) fn wire_option(text: Option<String>) -> Option<StrBytes> {
    text.map(StrBytes::from_string)
}
