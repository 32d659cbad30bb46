//! The response of `/security/diagnosis`, which the command line and the console show. Pure.
//!
//! Times are milliseconds since the epoch. A name that the viewer may not describe is null.

use serde::{Deserialize, Serialize};

/// Whose trouble is wanted. A client must match all parts that are given.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Subject {
    pub user: Option<String>,
    pub client_id: Option<String>,
    pub group: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Diagnosis {
    pub time_ms: i64,
    /// From this time on, all nodes that have responded know their clients.
    pub since_ms: i64,
    /// False if a node, a partition or a limit may hide a trouble. The notes say which.
    pub is_complete: bool,
    pub silent_nodes: Vec<i32>,
    /// None unless the subject is a group that its coordinator knows.
    pub group: Option<GroupState>,
    pub clients: Vec<Client>,
    pub denials: Vec<Denial>,
    pub throttles: Vec<Throttle>,
    pub transactions: Vec<OpenTransaction>,
    pub notes: Vec<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct GroupState {
    pub state: String,
    pub members: usize,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Who {
    pub user: String,
    pub client_id: String,
    pub host: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Client {
    #[serde(flatten)]
    pub who: Who,
    pub last_fetch_ms: Option<i64>,
    pub groups: Vec<Membership>,
}

#[derive(Serialize, Deserialize)]
pub struct Membership {
    pub group: Option<String>,
    pub last_heartbeat_ms: Option<i64>,
    pub last_commit_ms: Option<i64>,
    /// None if it has sent a heartbeat since.
    pub left_ms: Option<i64>,
    /// The client's own words.
    pub leave_reason: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct Denial {
    #[serde(flatten)]
    pub who: Who,
    pub operation: String,
    pub resource_type: String,
    pub resource_name: Option<String>,
    pub api: String,
    pub count: u64,
    pub last_ms: i64,
    pub cause: Cause,
    /// The Deny ACLs that match.
    pub acls: Vec<String>,
    /// Grants the missing permission. For a POSIX shell.
    pub command: Option<String>,
    pub advice: Option<String>,
}

/// What the present ACLs say about a request that was denied.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    MissingAllow,
    MatchingDeny,
    AllowedNow,
    /// A name was too long to keep.
    #[serde(other)]
    Unknown,
}

#[derive(Serialize, Deserialize)]
pub struct Throttle {
    #[serde(flatten)]
    pub who: Who,
    /// Kafka's name, such as `consumer_byte_rate`.
    pub quota: String,
    /// The flags with which `quota` commands name it.
    pub entity: String,
    /// For each node. None if the viewer may not describe quotas.
    pub limit: Option<f64>,
    pub nodes: Vec<i32>,
    pub last_ms: i64,
    /// The last delay. None for a connection that was rejected.
    pub delay_ms: Option<i32>,
    /// Whether the last delay lasts, or has just ended.
    pub is_current: bool,
}

#[derive(Serialize, Deserialize)]
pub struct OpenTransaction {
    pub producer_id: i64,
    /// Also None if its coordinator is not known.
    pub transactional_id: Option<String>,
    pub age_ms: Option<i64>,
    pub timeout_ms: Option<i32>,
    pub effect: Effect,
    pub topic: Option<String>,
    pub partition: Option<i32>,
    pub first_offset: Option<i64>,
    /// The offsets from there to the high watermark.
    pub held_offsets: Option<i64>,
    /// Aborts it.
    pub command: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Effect {
    /// The client reads with `read_committed`, and has reached the transaction.
    Blocks,
    /// It has offsets of the group, so a member that needs stable offsets cannot start.
    HoldsOffsets,
    /// The client reads with `read_committed`, and has earlier records left.
    Ahead,
    /// The group has an offset in the partition, and its isolation level is not known.
    #[serde(other)]
    Possible,
}
