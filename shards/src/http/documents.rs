//! The JSON responses of `/cluster/*` and `/admin/*`; `backup::documents` has those of `/backup/*`.
//!
//! Handlers build them, and the command line reads them from nodes of any release. So unknown fields
//! are ignored, and missing ones get their default; use an `Option` where that would be a wrong value.
//! Only the first field of a type is required: it tells our response from other JSON, such as the
//! error of a proxy. Print them through `json!`, which sorts the keys. `docs/reference/http.md`
//! describes the fields.

use std::ops::Deref;

use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

macro_rules! documents {
    ($($(#[$about:meta])* struct $name:ident {
        $(#[$first_about:meta])* $first:ident: $first_type:ty,
        $($(#[$field_about:meta])* $field:ident: $type:ty,)*
    })*) => {$(
        $(#[$about])*
        #[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
        pub struct $name {
            $(#[$first_about])* pub $first: $first_type,
            $($(#[$field_about])* #[serde(default)] pub $field: $type,)*
        }
    )*};
}
pub(crate) use documents;

documents! {
    /// `GET /cluster/status`.
    struct ClusterStatus {
        node_id: Option<i32>,
        /// Only a node that does not serve yet sends it, with no more than `node_id` and `problems`.
        #[serde(skip_serializing_if = "Option::is_none")]
        status: Option<String>,
        cluster_id: String,
        controller_id: Option<i32>,
        format_level: Option<u16>,
        size: usize,
        reachable: usize,
        has_quorum: bool,
        nodes: Vec<NodeStatus>,
        racks: Option<Vec<Verbatim<Rack>>>,
        warnings: Option<Vec<String>>,
        problems: Option<Vec<String>>,
        problem_details: Option<Vec<Verbatim<ProblemDetail>>>,
        partitions: PartitionCounts,
        balancer: Option<Verbatim<crate::cluster::balancer::BalancerStatus>>,
    }

    /// A node that has joined has `member`, and any other has `raft_address`.
    struct NodeStatus {
        id: i32,
        joined: bool,
        reachable: bool,
        leads: usize,
        votes: Option<bool>,
        #[serde(skip_serializing_if = "Option::is_none")]
        raft_address: Option<String>,
        #[serde(flatten)]
        member: Option<Member>,
    }

    struct Member {
        address: Option<String>,
        version: Option<String>,
        format_level_max: Option<u16>,
        rack: Option<String>,
        round_trip_ms: Option<f64>,
        stands_by: Option<bool>,
        maintenance: Option<bool>,
        allowed_to_stop: Option<bool>,
        cordoned: Option<bool>,
        leaving: Option<Verbatim<DecommissionProgress>>,
    }

    /// The partitions that still have a replica on a node, and what must change before it can leave.
    struct DecommissionProgress {
        partitions: usize,
        blocked_by: Vec<String>,
    }

    struct Rack {
        name: String,
        nodes: Vec<i32>,
        survives_loss: bool,
        metadata_survives: bool,
        partitions_at_risk: usize,
        topics_at_risk: Vec<String>,
    }

    struct ProblemDetail {
        kind: String,
        severity: String,
        node_id: Option<i32>,
        text: String,
        remedy: String,
    }

    struct PartitionCounts {
        count: usize,
        without_leader: usize,
        rejecting_writes: Option<usize>,
        under_replicated: usize,
    }

    /// `GET /cluster/moves`. The list is limited and begins with reassignments that wait; totals include all.
    struct Reassignments {
        partitions: usize,
        bytes: u64,
        bytes_left: u64,
        bytes_per_second_max: Option<u64>,
        moves: Vec<ReassignmentProgress>,
    }

    struct ReassignmentProgress {
        #[serde(flatten)]
        plan: Reassignment,
        bytes_left: u64,
        waits_for: Option<String>,
    }

    /// `bytes` is what all new replicas need together.
    struct Reassignment {
        topic: String,
        partition: i32,
        from: Vec<i32>,
        to: Vec<i32>,
        bytes: u64,
    }

    /// `POST /cluster/remove` with `action=replace`.
    struct Replacement {
        node: i32,
        removed: bool,
        losses: Vec<String>,
    }

    /// `POST /cluster/remove` with another action.
    struct Decommission {
        node: i32,
        leaving: bool,
    }

    /// `POST /cluster/resume`.
    struct Resumed {
        resumed: Vec<i32>,
    }

    /// `POST /cluster/upgrade`.
    struct Upgrade {
        to: u16,
        from: u16,
        enables: Vec<Level>,
        dry_run: bool,
    }

    struct Level {
        level: u16,
        text: String,
    }

    /// `POST /admin/transfer-leader`.
    struct Transfers {
        failed: Vec<Verbatim<FailedTransfer>>,
        moved: Vec<Verbatim<Transfer>>,
    }

    struct Transfer {
        topic: String,
        partition: i32,
        from: Option<i32>,
        to: i32,
    }

    struct FailedTransfer {
        topic: String,
        partition: i32,
        leader: Option<i32>,
        reason: String,
    }

    /// `POST /admin/rebalance`.
    struct Rebalance {
        #[serde(flatten)]
        leaders: Transfers,
        replicas: Vec<Verbatim<Reassignment>>,
        /// The topics of the plan that the balancer would leave alone.
        excluded_from_balancer: crate::cluster::balancer::ExcludedTopics,
    }

    /// `POST /admin/rebalance` with `action=cancel`.
    struct Cancellation {
        cancelled: usize,
    }

    /// `POST /admin/recover-partition`.
    struct Recovery {
        partitions: Vec<StalledPartition>,
        confirm: String,
        recovered: bool,
    }

    struct StalledPartition {
        topic: String,
        partition: i32,
        replicas: Vec<StalledReplica>,
        keep: Option<i32>,
        may_lose_records: bool,
        outcome: String,
    }

    struct StalledReplica {
        node: i32,
        state: String,
        high_watermark: Option<i64>,
        leader_epoch: Option<u64>,
        bytes: Option<u64>,
        trouble: Option<String>,
    }
}

/// A document that is printed exactly as it was received, whichever fields the node's release has.
#[derive(Clone, Debug, Default)]
pub struct Verbatim<T> {
    fields: T,
    received: Option<Value>,
}

impl<T> From<T> for Verbatim<T> {
    fn from(fields: T) -> Self {
        Verbatim { fields, received: None }
    }
}

impl<T> Deref for Verbatim<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.fields
    }
}

impl<T: Serialize> Serialize for Verbatim<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.received {
            Some(received) => received.serialize(serializer),
            None => self.fields.serialize(serializer),
        }
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Verbatim<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let received = Value::deserialize(deserializer)?;
        let fields = T::deserialize(&received).map_err(D::Error::custom)?;
        Ok(Verbatim { fields, received: Some(received) })
    }
}
