//! Streams groups (KIP-1071): the coordinator assigns the tasks of a Kafka Streams application.
//!
//! Epochs, revocation and static members work as in [`super::consumer_protocol`]. A task is a partition number of a
//! subtopology. One member holds it as its active task, and others may hold it as a standby, but no process holds it
//! twice. Part of the coordinator; pure.
//!
//! What members hold is stored. Targets are not: a new coordinator computes them again from what members hold.
//! Departure from Kafka: a group without members takes a changed topology.

mod assignor;
mod describe;
mod group;
mod heartbeat;
mod layout;
mod reconcile;
pub(crate) mod records;
mod repartitions;
#[cfg(test)]
mod tests;
mod topology;
mod validation;

use std::collections::BTreeMap;

pub(super) use group::StreamsGroup;
use kafka_protocol::messages::streams_group_heartbeat_response::Status;
use kafka_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
pub use topology::{Subtopology, TopicInfo, Topology};

use super::types::GroupError;

/// The type and the protocol of these groups in ListGroups.
pub const STREAMS: &str = "streams";
pub const ASSIGNOR: &str = "sticky";
/// The limits of a topology. A topic counts each time it is named.
const SUBTOPOLOGIES_MAX: usize = 1000;
const TOPICS_MAX: usize = 10_000;
const TASKS_MAX: i64 = 20_000;

/// The codes of a status in a response.
pub mod status {
    pub(crate) const STALE_TOPOLOGY: i8 = 0;
    pub(crate) const MISSING_SOURCE_TOPICS: i8 = 1;
    pub(crate) const INCORRECTLY_PARTITIONED_TOPICS: i8 = 2;
    pub const MISSING_INTERNAL_TOPICS: i8 = 3;
    pub(crate) const SHUTDOWN_APPLICATION: i8 = 4;
    pub(crate) const ASSIGNMENT_DELAYED: i8 = 5;
}

/// The index of a subtopology in the group's topology, and a partition number.
type Task = (u16, i32);
type Tasks = BTreeMap<Task, Role>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Active,
    Standby,
}

/// A StreamsGroupHeartbeat, with its client and the group's settings.
#[derive(Clone, Debug, Default)]
pub struct StreamsHeartbeat {
    /// Without its topology.
    pub request: StreamsGroupHeartbeatRequest,
    pub topology: Option<Topology>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: i32,
    pub assignment_interval_ms: i32,
    pub initial_delay_ms: i32,
    pub standby_replicas: usize,
    pub max_size: usize,
}

#[derive(Debug, Default)]
pub struct StreamsOutcome {
    /// Without the fields that come from settings.
    pub response: StreamsGroupHeartbeatResponse,
    /// The internal topics that the caller should create.
    pub missing_topics: Vec<TopicInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamsError {
    Group(GroupError),
    InvalidTopology(String),
}

impl From<GroupError> for StreamsError {
    fn from(error: GroupError) -> StreamsError {
        StreamsError::Group(error)
    }
}

fn status_with(code: i8, detail: String) -> Status {
    Status::default().with_status_code(code).with_status_detail(detail.into())
}
