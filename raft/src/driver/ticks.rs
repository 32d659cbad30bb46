//! Ticks the groups of a shard, with a limit on the work that this causes on all their nodes.
//!
//! Heartbeats and elections cost CPU time, and a lack of it must not cause more of them. So:
//! - Each step has a budget. If a slot of the wheel needs more, time passes more slowly for its groups.
//! - Groups that have had entries since they last quiesced have a wheel and a budget of their own.
//!   Thousands of idle groups that a restart has woken do not delay them.
//! - On an overloaded shard, idle groups quiesce again sooner.
//! - While any node is overloaded, election timeouts are longer, unless the leader's node is down.

use std::collections::{BTreeSet, VecDeque};

use wal::GroupId;

use super::wheel::{Wheel, TICK_SLOTS};
use super::{group_at, Driver};

/// The budget of one step for each wheel, and what a tick costs that has no effect, sends
/// heartbeats, or begins an election.
const BUDGET: usize = 1536;
const SILENT_COST: usize = 1;
const HEARTBEAT_COST: usize = 8;
const CAMPAIGN_COST: usize = 32;
/// A shard is overloaded if more groups than this need ticks.
const OVERLOAD_GROUPS: usize = 1024;
/// Up to this many groups, heartbeats and elections are too cheap to keep an overload going.
pub(crate) const FEW_GROUPS: usize = 128;
/// The factor by which a timeout grows in an overload. It applies twice to idle groups.
const TIMEOUT_FACTOR: u8 = 4;

#[derive(Default)]
pub(super) struct Ticks {
    /// For idle groups, and for active ones.
    lanes: [Lane; 2],
    /// See [`Driver::take_quiesced`].
    quiesced: BTreeSet<usize>,
    /// See [`Driver::set_extended_timeouts`].
    extends_timeouts: bool,
    suspects_leaders: bool,
}

#[derive(Default)]
struct Lane {
    wheel: Wheel,
    /// The groups of the last slot for which the budget did not suffice.
    due: VecDeque<usize>,
}

impl Ticks {
    pub(crate) fn remove(&mut self, key: usize) {
        self.lanes.iter_mut().for_each(|lane| lane.wheel.remove(key));
    }
}

impl Driver {
    /// Advances the wheel by one slot. Call it [`super::TICK_SLOTS`] times per tick interval while
    /// [`Driver::is_ticking`].
    pub fn tick(&mut self) {
        for lane in [1, 0] {
            let Lane { wheel, due } = &mut self.ticks.lanes[lane];
            if due.is_empty() {
                *due = wheel.advance().into();
            }
            let mut spent = 0;
            while spent < BUDGET {
                let Some(key) = self.ticks.lanes[lane].due.pop_front() else { break };
                spent += self.tick_group(key);
            }
        }
    }

    /// Returns the cost.
    fn tick_group(&mut self, key: usize) -> usize {
        let extends_timeouts = self.ticks.extends_timeouts || self.is_overloaded();
        let has_many_idle = self.idle_awake_count() > FEW_GROUPS;
        let group = group_at(&mut self.members, key).filter(|group| group.lane.is_some());
        // A replica whose disk does not respond must not campaign: it could not lead.
        let Some(group) = group.filter(|group| !self.is_stalled || group.is_leader()) else {
            return SILENT_COST;
        };
        if extends_timeouts && !self.is_stalled {
            let factor = |applies: bool| if applies { TIMEOUT_FACTOR } else { 1 };
            let with_leader = factor(!group.is_active) * factor(!self.ticks.suspects_leaders);
            // The last few elections may have split votes, and clients may wait for them.
            group.extend_timeouts(with_leader, factor(!group.is_active && has_many_idle));
        }
        if !group.tick(&mut self.random) {
            return SILENT_COST;
        }
        let cost = if group.is_leader() { HEARTBEAT_COST } else { CAMPAIGN_COST };
        self.queue(key);
        cost
    }

    pub(super) fn place_in_wheel(&mut self, key: usize) {
        let Some(group) = group_at(&mut self.members, key) else { return };
        if group.is_quiesced() {
            group.is_active = false;
            group.release_memory();
        }
        let lane = group.needs_ticks().then_some(u8::from(group.is_active));
        if std::mem::replace(&mut group.lane, lane) == lane {
            return;
        }
        self.ticks.remove(key);
        match lane {
            Some(lane) => self.ticks.lanes[usize::from(lane)].wheel.insert(key),
            None => self
                .ticks
                .quiesced
                .extend((group.is_quiesced() && group.is_leader()).then_some(key)),
        }
    }

    /// How many slots of the wheel are to be turned together, since all but the last are empty.
    pub(crate) fn slots_to_tick(&self) -> usize {
        let slots = |lane: &Lane| if lane.due.is_empty() { lane.wheel.slots_to_next() } else { 1 };
        self.ticks.lanes.iter().map(slots).fold(TICK_SLOTS, usize::min)
    }

    /// Whether any group needs ticks, or the caller must watch for the end of a stall.
    pub fn is_ticking(&self) -> bool {
        self.ticks.lanes.iter().any(|lane| !lane.wheel.is_empty()) || self.is_stalled
    }

    pub(crate) fn awake_count(&self) -> usize {
        self.ticks.lanes.iter().map(|lane| lane.wheel.len()).sum()
    }

    pub(crate) fn idle_awake_count(&self) -> usize {
        self.ticks.lanes[0].wheel.len()
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        self.awake_count() > OVERLOAD_GROUPS
    }

    /// Sets whether heartbeats may be late although this shard is not overloaded, and whether
    /// some leaders are known to have failed although their nodes are up.
    pub(crate) fn set_extended_timeouts(&mut self, extends_timeouts: bool, suspects_leaders: bool) {
        self.ticks.suspects_leaders = suspects_leaders;
        self.ticks.extends_timeouts = extends_timeouts;
    }

    /// The groups that need ticks. In all others that have several replicas, nothing has happened for a
    /// while.
    pub(crate) fn awake(&self) -> Vec<GroupId> {
        self.groups_at(self.ticks.lanes.iter().flat_map(|lane| lane.wheel.members()))
    }

    /// Those of them that have had entries since they last quiesced.
    pub(crate) fn active(&self) -> Vec<GroupId> {
        self.groups_at(self.ticks.lanes[1].wheel.members())
    }

    /// The groups whose leaders here have quiesced since the last call.
    pub(crate) fn take_quiesced(&mut self) -> Vec<GroupId> {
        let keys = std::mem::take(&mut self.ticks.quiesced);
        self.groups_at(keys.into_iter())
    }

    fn groups_at(&self, keys: impl Iterator<Item = usize>) -> Vec<GroupId> {
        keys.filter_map(|key| Some(self.member(key)?.owner().group)).collect()
    }
}
