//! What a group's configuration means for its queues.
//!
//! Pure; any shard.

use std::time::Duration;

use metadata::WINDOW_CHANGES_LEVEL;
use net::state_limits::{Claimant, StateLimit};

use super::window::{Rules, RUN_BYTES};
use crate::config::group_settings::{GroupSettings, BACKOFF, BACKOFF_MAX, DELAY};

/// The window limit while `groups_max_bytes` is used up.
const SHORT_WINDOW_LIMIT: i64 = 100;
/// The records that may wait in one queue, also for their dead letters. With the 20,000 that may be
/// locked, the stored window then has at most 700 KB, and fits into an RPC.
pub(super) const WAITING_LIMIT: usize = 120_000;

#[derive(Clone, Copy)]
pub(super) struct Settings {
    pub rules: Rules,
    pub lock_duration: Duration,
    pub delay_ms: i64,
    pub reads_committed: bool,
    pub allows_renewal: bool,
    /// Whether the cluster stores the changes of windows, and notes about their records.
    pub has_notes: bool,
}

impl Settings {
    pub(crate) fn of(config: GroupSettings<'_>, format_level: u16) -> Settings {
        let duration = |name| Duration::from_millis(config.number(name) as u64);
        let rules = Rules {
            delivery_limit: config.number("share.delivery.count.limit") as u8,
            window_limit: config.number("share.partition.max.record.locks").into(),
            has_dead_letters: config.dead_letter_topic().is_some(),
            passes_dead_letters: format_level >= WINDOW_CHANGES_LEVEL,
            is_ordered: config.orders_keys(),
            backoff: duration(BACKOFF),
            backoff_max: duration(BACKOFF_MAX),
            waiting_limit: WAITING_LIMIT,
            busy_limit: WAITING_LIMIT / 2,
            due_end: i64::MAX,
        };
        Settings {
            rules,
            lock_duration: config.lock_duration(),
            delay_ms: config.number(DELAY).into(),
            reads_committed: config.reads_committed(),
            allows_renewal: config.allows_renewal(),
            has_notes: format_level >= WINDOW_CHANGES_LEVEL,
        }
    }

    /// Waiting records leave half of the memory for groups to other state, and those behind
    /// busy keys three quarters.
    pub(crate) fn limit_to(&mut self, memory: &StateLimit) {
        if !memory.admits(RUN_BYTES, Claimant::Known) {
            self.rules.window_limit = SHORT_WINDOW_LIMIT;
        }
        // A busy key would get slower if each of its turns stored a longer window.
        if !self.has_notes || memory.used() > memory.max() / 4 {
            self.rules.busy_limit = 2 * self.rules.window_limit as usize;
        }
        if memory.used() > memory.max() / 2 {
            self.rules.waiting_limit = self.rules.window_limit as usize;
        }
    }

    /// Whether records can wait for a time or for their key.
    pub(crate) fn has_waits(&self) -> bool {
        self.rules.is_sparse() || self.delay_ms > 0
    }
}
