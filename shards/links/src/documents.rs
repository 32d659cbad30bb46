//! The JSON responses of `/links/*`, which `docs/reference/http.md` describes. Readers ignore unknown fields.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// `GET /links/status`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AllLinks {
    pub links: Vec<LinkStatus>,
    /// After a deletion: the problems that the link still had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LinkStatus {
    pub name: String,
    pub source_cluster_id: String,
    pub paused: bool,
    pub topic_filter: Filter,
    pub group_filter: Filter,
    /// For each node; 0 is no limit.
    pub bytes_per_second: u64,
    /// The first thing that an operator must look after.
    pub problem: Option<String>,
    pub mirrors: Vec<MirrorStatus>,
    /// Topics that match the filter, and have no mirror.
    pub skipped: Vec<Skipped>,
    pub groups: Vec<GroupStatus>,
    /// What the source has and this cluster lacks, perhaps on purpose.
    #[serde(default)]
    pub warnings: Vec<String>,
    #[serde(default)]
    pub syncs_acls: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Filter {
    pub include: String,
    pub exclude: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub topic: String,
    /// `adopting`, `refused`, `following`, `paused`, `stopped`, `diverged`, `promoting` or `promoted`.
    pub state: String,
    pub partitions: usize,
    /// Offsets that the source has and the mirror lacks, if both ends of every partition are known.
    pub lag: Option<i64>,
    /// The same with the source's ends at the last contact, however old that is.
    pub last_known_lag: Option<i64>,
    /// The mirror has all that the source had so long ago.
    pub lag_seconds: Option<i64>,
    pub may_lack_tombstones: bool,
    pub problem: Option<String>,
    /// The partitions that lag, have an open transaction, or have late writes in the source.
    pub details: Vec<PartitionStatus>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub partition: i32,
    /// Up to where it is copied.
    pub end: Option<i64>,
    /// The last one that was seen.
    pub source_end: Option<i64>,
    /// The first offset of each.
    pub open_transactions: Vec<i64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Skipped {
    pub topic: String,
    pub reason: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupStatus {
    pub group: String,
    /// `active` in the source, `behind` (an offset was lowered or is pending), `incomplete`, `can_move`,
    /// `moved`, `conflict` or `failed`.
    pub state: String,
    pub problem: Option<String>,
    /// When the source was asked for this state.
    pub checked_ms: i64,
    /// An offset or a configuration of the group that is not copied.
    pub missing: Option<String>,
    /// Those in which it has offsets, if they are known.
    #[serde(skip)]
    pub(crate) topics: BTreeSet<String>,
    /// In a conflict that an acknowledgement ends: the new value of its note.
    #[serde(skip)]
    pub(crate) acceptance: Option<crate::notes::Baseline>,
}

/// `POST /links/create`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Plan {
    pub source_cluster_id: String,
    /// The topics that become mirrors.
    pub topics: Vec<String>,
    /// The existing topics that become mirrors if their records agree with the source.
    pub adopted: Vec<String>,
    pub skipped: Vec<Skipped>,
    pub groups: Vec<String>,
    /// For all replicas of the new mirrors, without the source's tiered storage.
    pub needed_bytes: Option<u64>,
    pub free_bytes: Option<u64>,
    #[serde(default)]
    pub different_defaults: Vec<String>,
    #[serde(default)]
    pub syncs_acls: bool,
    pub warnings: Vec<String>,
}

/// `POST /links/promote`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Promotion {
    /// Why the request must be repeated. None when all of its topics take writes.
    pub waiting: Option<String>,
    /// Those that take writes.
    pub promoted: Vec<String>,
    /// By promoted topic: how the ACLs keep clients from writing.
    pub write_restrictions: Option<BTreeMap<String, String>>,
}
