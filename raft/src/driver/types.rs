//! The driver's plain types: settings, errors, and the status of a group. The units of settings are
//! in their names.

use wal::{Index, Owner, ReplicaId, Term};

use super::{Fence, JournalError};
use crate::REPLICAS_MAX;

/// Settings of a driver.
#[derive(Debug, Clone, Copy)]
pub struct DriverOptions {
    /// Ticks without a leader before a replica campaigns. The actual timeout is random, from one to
    /// two times this number.
    pub election_ticks: usize,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: usize,
    /// Ticks without an event after which a group quiesces: its replicas exchange no heartbeats until
    /// something happens. 0 if groups never quiesce. Otherwise the caller must watch the other nodes
    /// ([`super::Driver::wake_all`]).
    pub quiesce_ticks: usize,
    /// The maximum payload bytes of one append message. A single larger entry is allowed.
    pub message_max_bytes: u64,
    /// The maximum number of unacknowledged append messages to one follower.
    pub messages_in_flight_max: usize,
    /// The maximum payload bytes in flight to one follower. One message is always allowed.
    pub in_flight_max_bytes: u64,
    /// The maximum payload bytes in flight to all followers of all groups. One message to each
    /// follower is always allowed.
    pub shard_in_flight_max_bytes: u64,
    /// The maximum payload bytes that are being read from archives or in flight after it. Clients that
    /// begin to write wait behind them. One message is always allowed.
    pub archived_in_flight_max_bytes: u64,
    /// The archived bytes that may be in flight while clients write, in addition to those for near followers. 0 if
    /// all followers are near.
    pub catch_up_window_bytes: u64,
    /// How fast all shards of the node together send what followers have missed, beyond what clients write to
    /// those groups. 0 is no limit.
    pub catch_up_bytes_per_second: u64,
    /// The longest payload that a record of the log holds. Longer ones must be staged.
    pub entry_max_bytes: u64,
    /// The maximum payload bytes of a group's uncommitted entries. One entry is always allowed.
    pub uncommitted_max_bytes: u64,
    /// The maximum payload bytes of the uncommitted entries of all groups. One entry per group is
    /// allowed beyond it.
    pub shard_uncommitted_max_bytes: u64,
    /// While more than this is in memory, that entry must be short. Durable entries leave the memory
    /// when they take half of it. The entries that followers have received, and that wait for this
    /// node's disks, have the same limit.
    pub memory_max_bytes: u64,
    /// Set if the `crc` of each proposed data entry is the CRC-32C of its payload from this position
    /// on. Followers then verify it, and the log derives its own checksum from it.
    pub crc_from_bytes: Option<usize>,
}

impl Default for DriverOptions {
    fn default() -> Self {
        DriverOptions {
            election_ticks: 10,
            heartbeat_ticks: 2,
            quiesce_ticks: 0,
            message_max_bytes: 1 << 20,
            messages_in_flight_max: 32,
            in_flight_max_bytes: 32 << 20,
            shard_in_flight_max_bytes: 128 << 20,
            archived_in_flight_max_bytes: 8 << 20,
            catch_up_window_bytes: 0,
            catch_up_bytes_per_second: 0,
            entry_max_bytes: u64::from(u32::MAX),
            uncommitted_max_bytes: 64 << 20,
            shard_uncommitted_max_bytes: 256 << 20,
            memory_max_bytes: u64::MAX,
            crc_from_bytes: None,
        }
    }
}

/// Deliberate faults of the driver; see `rt::Mutation`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Broken {
    pub empty_ready_reported_early: bool,
    pub skip_vote_sync: bool,
    pub pointer_before_payload: bool,
    /// A follower acknowledges entries before they are durable.
    pub acknowledge_early: bool,
    /// The commit index is not written together with new entries.
    pub skip_commit_index: bool,
    /// Staged payloads are placed while a truncation is not durable.
    pub reuse_place_early: bool,
}

/// Why a proposal was refused. Nothing was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    #[error("no such group on this shard")]
    UnknownGroup,
    /// This replica does not lead, its new term is not durable yet, or it is transferring its
    /// leadership.
    #[error("not the leader")]
    NotLeader { leader: Option<ReplicaId> },
    /// This replica may have lost log entries and takes no part in its group.
    #[error("the replica is fenced")]
    Fenced,
    /// The disk does not respond. Another replica should lead soon: try again there.
    #[error("the disk of the write-ahead log does not respond")]
    Stalled,
    /// Try again when some of the proposed entries have been committed.
    #[error("the group has too many uncommitted bytes")]
    TooMuchUncommitted,
    /// The entry does not fit into a record of the log.
    #[error("the entry is too large")]
    TooLarge,
    /// The log has no space until checkpoints allow it to recycle files. Try again.
    #[error("the write-ahead log has no room for data")]
    LogFull,
    /// The payload does not fit into a record of the log, and the staging area has no space for it yet. Try again.
    #[error("the segment has no room for a long entry yet")]
    StagingFull,
    /// The group's disk has used up its part of the log. Try again.
    #[error("the group's disk has not written its earlier entries yet")]
    DiskBehind,
    /// The node is stopping and accepts no more proposals.
    #[error("the node is stopping")]
    Closed,
    /// The write-ahead log failed; the process is about to end.
    #[error("the write-ahead log failed")]
    LogFailed,
}

/// A step of a membership change: the new role of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MembershipStep {
    /// A learner receives all entries but does not count for majorities. Every added replica begins
    /// as one.
    Learner(ReplicaId),
    /// A voter. Only a learner that has caught up can become one.
    Voter(ReplicaId),
    Remove(ReplicaId),
}

/// Why a membership change was not proposed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// This leader or an earlier one has proposed a change that is not complete. Try again later.
    #[error("another membership change may be in progress")]
    UnderWay,
    /// Transfer the leadership first.
    #[error("the leader would no longer be a voter: transfer its leadership first")]
    LeaderLeaves,
    /// Add it as a learner, and try again when it has caught up.
    #[error("replica {0} lags too far behind to become a voter")]
    LagsBehind(ReplicaId),
    /// Split it into several changes.
    #[error("the membership change has too many steps")]
    TooManySteps,
    /// A larger membership would not fit into every log.
    #[error("the group would have more than {REPLICAS_MAX} replicas")]
    TooManyReplicas,
    /// No group can have this membership.
    #[error("the membership change is invalid: {0}")]
    Impossible(String),
}

/// Why a read cannot be served here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("no such group on this shard")]
    UnknownGroup,
    #[error("the replica is fenced")]
    Fenced,
    /// This replica does not lead, or has just lost its leadership.
    #[error("not the leader")]
    NotLeader { leader: Option<ReplicaId> },
    /// The node is stopping, or its log has failed.
    #[error("the node is stopping")]
    Closed,
}

/// Why a leadership was not transferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TransferError {
    #[error(transparent)]
    Refused(#[from] ProposeError),
    #[error("another transfer of the leadership is in progress")]
    UnderWay,
    /// The replica is a learner, is being removed, or does not belong to the group.
    #[error("replica {0} is not a voter")]
    NoVoter(ReplicaId),
    /// This replica still leads: the other one is unreachable or lags too far behind.
    #[error("the other replica did not take over within an election timeout")]
    TimedOut,
    #[error("replica {0} was elected")]
    AnotherLeads(ReplicaId),
}

/// The progress of another replica, as the leader knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Follower {
    pub replica: ReplicaId,
    pub is_voter: bool,
    /// All entries up to here are durable on it.
    pub matched: Index,
    /// The first entry that the leader will send next.
    pub next: Index,
    /// It knows that the entries up to here are committed, and has every membership change among
    /// them on disk.
    pub commit: Index,
    /// The leader has heard from it within the current election timeout.
    pub is_active: bool,
    /// It lacks entries that are no longer available to send.
    pub needs_snapshot: bool,
}

/// Why a group was not opened or created.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// This shard already has a replica of the group.
    #[error("{0} already exists on this shard")]
    Exists(Owner),
    /// The replica was removed from this node.
    #[error("{0} was removed from this node")]
    Removed(Owner),
    #[error("a group cannot have {0} replicas; the maximum is {REPLICAS_MAX}")]
    TooManyReplicas(usize),
    #[error(transparent)]
    Journal(#[from] JournalError),
}

/// How a group was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Opened {
    Running,
    Fenced(Fence),
}

/// The status of a group on this replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    pub replica: ReplicaId,
    pub term: Term,
    pub leader: Option<ReplicaId>,
    pub is_leader: bool,
    pub commit: Index,
    pub applied: Index,
    /// All entries up to here are durable on this replica.
    pub persisted: Index,
    /// The first entry that can be sent to other replicas.
    pub first_index: Index,
    pub last_index: Index,
    pub entries_in_memory: usize,
    pub uncommitted_bytes: u64,
    /// This replica leads, and the group can do without the replicas that it has removed: they may lose their
    /// data.
    pub needs_no_removed: bool,
    pub role: &'static str,
    /// Why the replica is fenced, if it is. The numbers above are then zero.
    pub fence: Option<Fence>,
}
