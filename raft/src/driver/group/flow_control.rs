//! Limits the bytes that a group has in flight to its followers, and releases payloads from memory
//! that no follower will be sent soon.
//!
//! raft-rs limits only the number of messages in flight, each with up to `message_max_bytes` or one
//! larger entry. This module lowers that number for a follower whose unacknowledged bytes come near
//! their limit, or for all followers while the groups of the shard together exceed theirs. One
//! message per follower is always allowed, so every follower makes progress, and its response lets
//! the limit be computed again.

use raft_rs::{Progress, ProgressState};
use wal::Index;

use super::{Group, Iteration};
use crate::driver::DriverOptions;

/// A group can always have one entry of up to this size uncommitted, whatever the others hold.
pub(super) const SHORT_ENTRY_BYTES: u32 = 16 << 10;

/// The bytes that groups occupy in the memory and log of their shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Load {
    /// Payload bytes of entries that this replica has appended as leader and not applied.
    pub uncommitted_bytes: u64,
    /// Those of them that are no longer in memory.
    pub spilled_bytes: u64,
    /// Payload bytes of entries that are durable here and wait in memory for their commit.
    pub waiting_bytes: u64,
    /// Payload bytes of entries that this replica does not lead, and that wait for its disk.
    pub unpersisted_bytes: u64,
    /// Payload bytes that were sent and are not acknowledged.
    pub in_flight_bytes: u64,
    /// The part of them that was read from archives.
    pub archived_bytes: u64,
}

impl Load {
    /// Replaces the share of one group in this sum.
    pub(crate) fn replace(&mut self, old: Load, new: Load) {
        let exchange = |sum: &mut u64, old: u64, new: u64| *sum = *sum + new - old;
        exchange(&mut self.uncommitted_bytes, old.uncommitted_bytes, new.uncommitted_bytes);
        exchange(&mut self.spilled_bytes, old.spilled_bytes, new.spilled_bytes);
        exchange(&mut self.waiting_bytes, old.waiting_bytes, new.waiting_bytes);
        exchange(&mut self.unpersisted_bytes, old.unpersisted_bytes, new.unpersisted_bytes);
        exchange(&mut self.in_flight_bytes, old.in_flight_bytes, new.in_flight_bytes);
        exchange(&mut self.archived_bytes, old.archived_bytes, new.archived_bytes);
    }
}

impl Group {
    pub(crate) fn load(&self) -> Load {
        self.load
    }

    /// Computes the group's load and the limits of its followers. Returns whether raft-rs may have
    /// new messages.
    pub(super) fn apply_flow_control(&mut self, iteration: &mut Iteration<'_>) -> bool {
        let (is_leader, sends) = (self.is_leader(), self.is_leader() && !self.is_alone());
        let applied = Index(self.raw.raft.raft_log.applied);
        // Groups without a majority must not take the memory from the others.
        if iteration.load.waiting_bytes > iteration.options.memory_max_bytes / 2 {
            self.raw.mut_store().spill(applied);
        }
        let spilled = self.log().spilled().max(applied);
        let waiting_bytes = self.log().bytes_between(spilled, self.log().last_durable());
        let mut load = Load { waiting_bytes, ..Load::default() };
        if is_leader {
            load.uncommitted_bytes = self.uncommitted_bytes + self.pending_bytes;
            load.spilled_bytes = self.log().bytes_between(applied, spilled);
        } else {
            let persisted = Index(self.raw.raft.raft_log.persisted);
            load.unpersisted_bytes = self.log().bytes_between(persisted, self.log().last());
        }
        let (checkpoint, mut of_all) = (self.log().checkpoint(), Index(u64::MAX));
        let mut unneeded = applied;
        for (_, other) in sends.then(|| self.others()).into_iter().flatten() {
            load.in_flight_bytes += self.in_flight(other);
            load.archived_bytes += self.archived(other);
            of_all = of_all.min(Index(other.matched));
            // A follower that does not respond, or lacks older entries, must not keep payloads in memory
            // for as long as it is away: each is a slice of a frame, and keeps the memory that several
            // frames share. It is sent them from the log later.
            if other.state == ProgressState::Replicate && Index(other.next_idx) > checkpoint {
                unneeded = unneeded.min(Index(other.matched));
            }
        }
        iteration.load.replace(self.load, load);
        self.load = load;
        self.fetches.forget_read(of_all);
        self.raw.mut_store().release_up_to(unneeded);
        if !sends {
            return false;
        }
        let is_full = iteration.load.in_flight_bytes > iteration.options.shard_in_flight_max_bytes;
        let is_near = load.in_flight_bytes > iteration.options.in_flight_max_bytes / 2;
        (self.is_throttled || is_full || is_near) && self.set_windows(is_full, iteration.options)
    }

    fn set_windows(&mut self, is_full: bool, options: &DriverOptions) -> bool {
        let window = |(id, other)| (id, self.window(other, is_full, options));
        let windows: Vec<(u64, usize)> = self.others().map(window).collect();
        let max = options.messages_in_flight_max;
        self.is_throttled = windows.iter().any(|(_, window)| *window < max);
        let raft = &mut self.raw.raft;
        let mut opened = false;
        for (id, window) in windows {
            let Some(progress) = raft.mut_prs().get_mut(id) else { continue };
            let was_full = progress.ins.full();
            progress.ins.set_cap(window);
            if was_full && !progress.ins.full() {
                raft.send_append(id);
                opened = true;
            }
        }
        opened
    }

    /// How many messages may be in flight to a follower.
    fn window(&self, other: &Progress, is_full: bool, options: &DriverOptions) -> usize {
        let space_bytes = match is_full {
            true => 0,
            false => options.in_flight_max_bytes.saturating_sub(self.in_flight(other)),
        };
        let more = space_bytes.div_ceil(options.message_max_bytes) as usize;
        (other.ins.count() + more).clamp(1, options.messages_in_flight_max)
    }

    /// Payload bytes that were sent to a follower and are not acknowledged.
    fn in_flight(&self, other: &Progress) -> u64 {
        if other.state != ProgressState::Replicate {
            return 0;
        }
        let (matched, last) = (Index(other.matched), Index(other.next_idx).previous());
        self.log().bytes_between(matched, last) + self.archived(other)
    }

    /// Those of them that were read from the archive.
    fn archived(&self, other: &Progress) -> u64 {
        match other.state {
            ProgressState::Replicate => {
                let (matched, next) = (Index(other.matched), Index(other.next_idx));
                self.fetches.bytes_between(matched, next.previous())
            }
            _ => 0,
        }
    }
}
