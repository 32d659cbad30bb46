//! The cluster's metadata, `__meta`: a versioned, deterministic state machine that is replicated by
//! Raft.
//!
//! Owns what every node must agree on: members, brokers, topics, partitions with their Raft group and
//! replica ids, configurations, producer id blocks, cluster id, feature level and format level. Leaders and
//! in-sync replicas are *not* part of it: nodes exchange those directly. On shard 0, [`State`]
//! applies committed [`Command`]s and produces immutable [`Image`]s, which are `Send` and are
//! published to every shard. Nothing here reads a clock, draws a random number or does I/O: time
//! and ids arrive in commands.

pub mod access;
mod backup_mark;
pub mod balancing;
mod changes;
mod codec;
mod command;
mod decommissioning;
mod error;
mod ids;
mod image;
mod level;
mod links;
pub mod policy;
mod provisional;
mod replica_recovery;
mod restore;
pub mod retention;
mod shard_choice;
pub mod sizes;
mod snapshot;
mod state;
mod stops;
mod tally;
mod topics;

pub use backup_mark::BackupMark;
pub use changes::TopicChange;
pub use codec::DecodeError;
pub use command::{
    AlteredResource, Assignment, Command, ConfigChange, ConfigResource, DecommissionStep, Endpoint,
    MorePartitions, NewTopic, Outcome, COMMAND_VERSION,
};
pub use error::{MetaError, SubmitError};
pub use ids::{base64url, GroupId, NodeId, ProducerIdBlock, ReplicaId, Term, TopicId};
pub use image::{
    is_internal, AddressedPartition, Broker, Configs, Image, Member, Partition, Reassignment,
    Replica, Topic, FEATURE_LEVEL, META_GROUP, META_OWNER, RAFT_ENDPOINT,
};
pub use level::{
    enabled_between, BALANCING_LEVEL, BUCKET_LEVEL, FORMAT_LEVEL, KEPT_FILES_LEVEL, LINKS_LEVEL,
    OWNERSHIP_LEVEL, POLICY_LEVEL, QUEUES_LEVEL, REPLICA_RECOVERY_LEVEL, SAFE_DEFAULTS_LEVEL,
    SCALING_LEVEL, SITES_LEVEL, STOPS_LEVEL, WINDOW_CHANGES_LEVEL,
};
pub use links::{Link, LinkStep, Links, Mirror, Stage, LINKED_PRODUCER_IDS};
pub use provisional::Provisional;
pub use replica_recovery::{Ruler, StandByStep, UncleanRecovery};
pub use restore::{Restore, RestoreStep, RestoredTopic};
pub use shard_choice::ShardChoice;
pub use state::{State, FIRST_TERM};
pub use stops::{StopGrant, StopStep, Stops};
pub use tally::Tally;

#[cfg(test)]
mod tests;
