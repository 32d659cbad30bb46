//! Share groups (KIP-932): members share partitions, and acknowledge single records.
//!
//! The leader of a partition decides which member gets which record. The coordinator assigns partitions to members, and
//! stores each partition's [`Window`] for its leader. Part of the coordinator; pure.
//!
//! No member owns a partition, so assignments are not stored: a new coordinator computes them again.

mod assignor;
pub mod change_records;
pub mod changes;
mod group;
mod heartbeat;
pub mod notes;
pub mod records;
#[cfg(test)]
mod tests;
mod timers;
mod windows;

use std::collections::BTreeSet;
use std::ops::Range;

pub(super) use group::ShareGroup;

use super::consumer_protocol::{PartitionId, Partitions};

/// The type and the protocol of these groups in ListGroups.
pub const SHARE: &str = "share";
pub const ASSIGNOR: &str = "simple";
pub const MEMBER_ID_MAX_BYTES: usize = 36;

/// A ShareGroupHeartbeat, with the group's settings. `None` means that a field has not changed.
#[derive(Debug, Clone, Default)]
pub struct ShareHeartbeat {
    pub group: String,
    pub member_id: String,
    pub epoch: i32,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: Option<BTreeSet<String>>,
    pub session_timeout_ms: i32,
    pub assignment_interval_ms: i32,
    pub max_size: usize,
}

/// What is stored of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subscription {
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub topics: BTreeSet<String>,
    pub session_timeout_ms: i32,
}

#[derive(Debug, Clone)]
pub struct ShareDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub members: Vec<DescribedShareMember>,
}

#[derive(Debug, Clone)]
pub struct DescribedShareMember {
    pub member_id: String,
    pub epoch: i32,
    pub subscription: Subscription,
    pub assigned: Partitions,
}

/// A group's progress in one partition: from its first unfinished record to the last one that was delivered.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Window {
    /// `None` until the first fetch evaluates `share.auto.offset.reset`.
    pub start: Option<i64>,
    /// Consecutive offsets from the start on.
    pub runs: Vec<Run>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Run {
    /// At least 1.
    pub length: i64,
    pub state: RecordState,
    pub delivery_count: u8,
}

/// Acquisitions are not stored. The numbers are part of the record format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordState {
    Available = 0,
    /// Acknowledged or archived.
    Finished = 1,
    /// These two await their dead letter.
    Rejected = 2,
    Exhausted = 3,
}

/// A window, and what fences its writers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FencedWindow {
    /// The Raft term of the last partition leader that has loaded it.
    pub term: u64,
    /// Random, and replaced by each load and reset. A write needs it.
    pub token: u64,
    /// Counts the changes under this token.
    pub serial: u64,
    pub window: Window,
}

/// A window with its group and partition, as leaders and coordinators exchange it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedWindow {
    pub group: String,
    pub partition: PartitionId,
    pub fenced: FencedWindow,
}

/// Why a leader cannot load or store a window. The numbers are sent between nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WindowError {
    /// The group has no state for the partition.
    Missing = 1,
    /// A later leader has loaded the window, or it was reset.
    Fenced = 2,
}

impl Window {
    pub fn starting_at(start: i64) -> Window {
        Window { start: Some(start), runs: Vec::new() }
    }

    /// Each run with its offsets.
    pub fn ranges(&self) -> impl Iterator<Item = (Range<i64>, Run)> + '_ {
        self.runs.iter().scan(self.start.unwrap_or(0), |end, run| {
            *end += run.length;
            Some((*end - run.length..*end, *run))
        })
    }

    /// Appends a run, and joins it with an equal one.
    pub fn push(&mut self, run: Run) {
        match self.runs.last_mut() {
            Some(it) if (it.state, it.delivery_count) == (run.state, run.delivery_count) => {
                it.length += run.length
            }
            _ => self.runs.push(run),
        }
    }

    /// The offset at which a consumer group would have the same lag, if the log begins at `log_start`.
    pub fn progress(&self, log_start: i64) -> Option<i64> {
        let start = self.start?;
        let (mut from, mut progress) = (start, start.max(log_start));
        for run in &self.runs {
            if run.state == RecordState::Finished {
                progress += (from + run.length - from.max(log_start)).max(0);
            }
            from += run.length;
        }
        Some(progress)
    }

    pub(crate) fn has_dead_letters(&self) -> bool {
        self.runs
            .iter()
            .any(|run| matches!(run.state, RecordState::Rejected | RecordState::Exhausted))
    }

    /// Forgets all offsets from `end` on. Returns whether it had any.
    pub fn truncate(&mut self, end: i64) -> bool {
        let (before, mut from) = (self.clone(), self.start.unwrap_or(0));
        self.start = self.start.map(|start| start.min(end));
        self.runs.retain_mut(|run| {
            run.length = run.length.min(end - from);
            from += run.length.max(0);
            run.length > 0
        });
        *self != before
    }
}
