//! The format level of a cluster: which formats its nodes may store and send.
//!
//! Level 0 is what release 26be897 knows. A node uses the formats of a level only when the cluster has
//! reached it, so builds can run side by side and be rolled back until an operator raises the level. It
//! never falls. Each change of a format takes the next level (CONTRIBUTING.md). Pure; any shard.

use super::balancing::BalanceStep;
use super::command::{Command, Outcome};
use super::error::MetaError;
use super::image::Image;
use super::policy::PolicyStep;
use super::state::State;

/// What each level enables, from level 1 on.
const ENABLED: [&str; 13] = [
    "The nodes refuse releases that cannot read their data. Later releases can then add formats safely.",
    "The cluster replaces lost disks and damaged replicas, recovers partitions without a majority, limits the rate \
     of moves, and notices nodes that were restored from a copy.",
    "At most five nodes vote on the metadata, and only three if racks demand it. The partitions of a new topic share \
     few shards, and a node can use several data directories.",
    "Topics can be restored from a bucket, and can keep their old records only there.",
    "The configuration leader.racks says in which racks leaders should be.",
    "The cluster remembers its last restore point, so it notices a copy of itself or a missing backup in its bucket. \
     Restore points pause transaction commits for a shorter time.",
    "Clients can use share groups and streams groups.",
    "Links can copy topics and committed offsets from other clusters.",
    "A node with a saturated disk can keep WAL files as data, and copy their records to segments later.",
    "The controller lets only one node or rack stop at a time, and can balance the cluster. Nodes have a \
     maintenance mode, and can be cordoned.",
    "A cluster of strict nodes admits no weaker one. ACLs can apply to groups of users, and topics can have rules \
     and be protected from deletion. Topics can validate records against their schemas, and share groups can keep \
     the order of keys and delay deliveries.",
    "Share groups store only what an acknowledgement changes. Their waits outlast a restart, and a busy key lets \
     others pass.",
    "The cluster stores its defaults for retention, so one node's settings delete nothing that the others keep. \
     Topics that are created with too few nodes or racks are completed later. A secured cluster admits no open \
     node. Restore points record what the scrub has found, and a cursor of the JSON API follows its topic. \
     Share groups keep all their waits.",
];

/// The level from which on the cluster recovers replicas.
pub const REPLICA_RECOVERY_LEVEL: u16 = 2;

/// The level from which on a cluster uses large machines and many nodes well.
pub const SCALING_LEVEL: u16 = 3;

/// The level from which on a cluster restores from a bucket, and tiers topics. A backup needs no level.
pub const BUCKET_LEVEL: u16 = 4;

/// The level from which on leaders follow `leader.racks`. An older node would transfer a leadership back.
pub const SITES_LEVEL: u16 = 5;

/// The level from which on the metadata has a [`crate::BackupMark`].
pub const OWNERSHIP_LEVEL: u16 = 6;

/// The level from which on `__consumer_offsets` has share groups. An older coordinator would skip their records.
pub const QUEUES_LEVEL: u16 = 7;

/// The level from which on the metadata has links. An older node would let clients write to a mirror.
pub const LINKS_LEVEL: u16 = 8;

/// The level from which on segments may have holes. An older node would take them for corruption.
pub const KEPT_FILES_LEVEL: u16 = 9;

/// The level from which on the metadata has [`crate::Stops`].
pub const STOPS_LEVEL: u16 = 10;

/// The level from which on the metadata has [`crate::balancing::Balancing`].
pub const BALANCING_LEVEL: u16 = 10;

/// The level from which on the metadata has a [`crate::policy::Policy`], and rules for topics. An older node
/// would also ignore schema validation, and the order and the delays of share groups.
pub const POLICY_LEVEL: u16 = 11;

/// The level from which on `__consumer_offsets` has the changes of share groups' windows. An older coordinator
/// would skip them, and deliver finished records again.
pub const WINDOW_CHANGES_LEVEL: u16 = 12;

/// The level from which on the metadata has the cluster's defaults for retention.
pub const SAFE_DEFAULTS_LEVEL: u16 = 13;

/// The highest format level that this build supports.
pub const FORMAT_LEVEL: u16 = ENABLED.len() as u16;

/// The levels above `from` up to `to`, each with what it enables.
pub fn enabled_between(from: u16, to: u16) -> impl Iterator<Item = (u16, &'static str)> {
    (1..).zip(ENABLED).filter(move |(level, _)| (from + 1..=to).contains(level))
}

impl Image {
    pub fn format_level(&self) -> u16 {
        self.format_level
    }

    /// Refuses a feature whose formats belong to a level that the cluster has not reached.
    pub fn require_level(&self, needed: u16, feature: &'static str) -> Result<(), MetaError> {
        match needed <= self.format_level {
            true => Ok(()),
            false => Err(MetaError::NeedsLevel { feature, needed, current: self.format_level }),
        }
    }
}

impl Command {
    /// The level from which on every node knows this command, and applies it in the same way.
    pub fn format_level(&self) -> u16 {
        match self {
            Command::SetFormatLevel { level } => *level,
            Command::ReplaceNode { .. }
            | Command::RenewReplica { .. }
            | Command::RecoverPartitions { .. }
            | Command::StandBy { .. }
            | Command::LimitReassignments { .. } => REPLICA_RECOVERY_LEVEL,
            Command::OnShards { .. } => SCALING_LEVEL,
            Command::Restore { .. } => BUCKET_LEVEL,
            Command::MarkBackup { .. } => OWNERSHIP_LEVEL,
            Command::Link { .. } => LINKS_LEVEL,
            Command::Provisional { .. }
            | Command::Retention(_)
            | Command::Balance(BalanceStep::Confirm { .. })
            | Command::Policy(PolicyStep::Protect(_)) => SAFE_DEFAULTS_LEVEL,
            Command::Stop(_) => STOPS_LEVEL,
            Command::Balance(_) => BALANCING_LEVEL,
            Command::Policy(_) => POLICY_LEVEL,
            Command::FormCluster { .. }
            | Command::RegisterBroker { .. }
            | Command::UnregisterBroker { .. }
            | Command::CreateTopics { .. }
            | Command::DeleteTopics { .. }
            | Command::CreatePartitions { .. }
            | Command::AlterConfigs { .. }
            | Command::AllocateProducerIds { .. }
            | Command::SetFeatureLevel { .. }
            | Command::ReserveEpochs { .. }
            | Command::AdmitNode { .. }
            | Command::ReassignPartitions { .. }
            | Command::FinishReassignment { .. }
            | Command::Decommission { .. }
            | Command::KeepOnly { .. }
            | Command::ChangeAccess { .. } => 0,
        }
    }
}

impl State {
    pub(super) fn set_format_level(&mut self, level: u16) -> Outcome {
        if level > self.image.format_level {
            self.change().format_level = level;
        }
        Outcome::Done
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DecodeError;

    fn version_of(snapshot: &[u8]) -> u32 {
        u32::from_le_bytes(snapshot[8..12].try_into().unwrap())
    }

    #[test]
    fn the_level_changes_the_snapshot_only_once_it_is_raised() {
        let mut state = State::new();
        assert_eq!(version_of(&state.snapshot()), 2);
        let refusal = state.image().require_level(1, "tiering").unwrap_err().to_string();
        assert!(refusal.starts_with("tiering needs format level 1"), "{refusal}");
        assert!(refusal.contains("chronik-server cluster upgrade"), "{refusal}");
        state.apply(Command::SetFormatLevel { level: 1 }, 0).unwrap();
        assert_eq!(state.image().require_level(1, "tiering"), Ok(()));
        assert_eq!(version_of(&state.snapshot()), 4);
        assert_eq!(State::restore(&state.snapshot()), Ok(state.clone()));
        state.apply(Command::SetFormatLevel { level: 0 }, 0).unwrap();
        assert_eq!(state.image().format_level(), 1);
        state.apply(Command::SetFormatLevel { level: FORMAT_LEVEL }, 0).unwrap();
        assert_eq!(
            version_of(&state.snapshot()),
            5,
            "only a restore or a backup needs a later one"
        );
    }

    #[test]
    fn a_level_of_a_newer_build_is_not_applied_or_restored() {
        let bytes = Command::SetFormatLevel { level: 1 }.encode(2);
        assert_eq!(&bytes[..], [1, 17, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0]);
        let newer = Command::SetFormatLevel { level: FORMAT_LEVEL + 1 };
        assert!(matches!(Command::decode(&newer.encode(0)), Err(DecodeError::Level(_))));
        let mut state = State::new();
        state.apply(newer, 0).unwrap();
        assert!(matches!(State::restore(&state.snapshot()), Err(DecodeError::Level(_))));
    }
}
