//! Which reads from archives begin, for followers that were away. [`crate::catch_up`] says how many may.

use std::collections::BTreeSet;

use wal::{GroupId, ReplicaId};

use super::group::WantedEntries;
use super::{Driver, Fetch};
use crate::catch_up::{Backlog, Ration};

/// Concurrent reads within a window. More would only queue at the disk, and take memory.
const READS_MAX: u64 = 8;

/// What some groups may still read together. It is negative after a read that was larger.
pub(super) struct Budget {
    groups: BTreeSet<GroupId>,
    bytes: i64,
}

impl Driver {
    /// Begins as many archive reads as `ration` allows. After the first call there are no others.
    pub(crate) fn feed(&mut self, ration: Ration) {
        self.ration = ration;
        self.begin_fetches();
        self.ration = Ration::Nothing;
    }

    /// What followers lack that were away; `None` if there are none.
    pub(crate) fn backlog(&self) -> Option<Backlog> {
        let (is_reading, sent_bytes) = (self.fetching > 0, self.load.archived_bytes);
        let backlog = Backlog {
            is_reading,
            sent_bytes,
            written_bytes: self.written_behind_bytes,
            read_bytes: self.read_behind_bytes,
        };
        (!self.wanted.is_empty() || is_reading || sent_bytes > 0).then_some(backlog)
    }

    /// Sets whether clients wait until a follower of this group has caught up. Its reads are not rationed then.
    /// Returns whether that is new.
    pub(crate) fn hurry(&mut self, group: GroupId, clients_wait: bool) -> bool {
        if !clients_wait {
            return self.hurried.remove(&group);
        }
        let is_new = self.keys.contains_key(&group) && self.hurried.insert(group);
        if is_new {
            self.begin_fetches();
        }
        is_new
    }

    /// Gives these groups a shared budget of `bytes` for reads from their archives. What they do not use until the next
    /// call with this key is lost, and what they use beyond it is owed. A group reads only while all of its budgets have bytes left.
    pub(crate) fn limit_reads(&mut self, key: u32, groups: BTreeSet<GroupId>, bytes: u64) {
        let owed = self.budgets.remove(&key).map_or(0, |budget| budget.bytes.min(0));
        if !groups.is_empty() {
            self.budgets.insert(key, Budget { groups, bytes: owed.saturating_add_unsigned(bytes) });
        }
    }

    pub(crate) fn raise_read_budget(&mut self, key: u32, bytes: u64) {
        if let Some(budget) = self.budgets.get_mut(&key) {
            budget.bytes = budget.bytes.saturating_add_unsigned(bytes);
        }
    }

    /// From now on `is_full` says which replicas would drop records for lack of disk space. Nothing is read for
    /// them, unless clients wait for them. Can be set once.
    pub(crate) fn note_full_disks(
        &mut self,
        is_full: impl Fn(GroupId, ReplicaId) -> bool + 'static,
    ) {
        self.full_disks.set(is_full);
    }

    pub(super) fn count_read(&mut self, group: GroupId, bytes: u64) {
        self.read_behind_bytes += bytes;
        self.charge_budgets(group, bytes);
    }

    pub(crate) fn charge_budgets(&mut self, group: GroupId, bytes: u64) {
        if !self.hurried.contains(&group) {
            for budget in self.budgets.values_mut().filter(|it| it.groups.contains(&group)) {
                budget.bytes = budget.bytes.saturating_sub_unsigned(bytes);
            }
        }
    }

    /// What the budgets of a group let it read.
    pub(crate) fn allowed_bytes(&self, group: GroupId) -> u64 {
        let budgets = self.budgets.values().filter(|it| it.groups.contains(&group));
        let least = budgets.map(|it| it.bytes).min().filter(|_| !self.hurried.contains(&group));
        least.map_or(u64::MAX, |bytes| bytes.max(0).unsigned_abs())
    }

    /// Starts archive reads as far as they are allowed. Followers for which clients wait come first. Then
    /// comes the one that lacks least, so that one after the other has everything, instead of all of them late.
    pub(super) fn begin_fetches(&mut self) {
        while !self.wanted.is_empty() {
            let rationed_bytes = self.next_fetch_bytes(self.ration);
            let hurried_bytes =
                self.next_fetch_bytes(Ration::Unlimited).filter(|_| !self.hurried.is_empty());
            if rationed_bytes.or(hurried_bytes).is_none() {
                return;
            }
            let rank = |(at, it): (usize, &WantedEntries)| {
                (!self.hurried.contains(&it.owner.group), it.lacking, at)
            };
            let may_read =
                |(_, it): &(usize, &WantedEntries)| self.allowed_bytes(it.owner.group) > 0;
            let first = self.wanted.iter().enumerate().filter(may_read).map(rank).min();
            let Some((is_rationed, _, next)) = first else { return };
            let max_bytes =
                if is_rationed { rationed_bytes } else { hurried_bytes.or(rationed_bytes) };
            let Some(max_bytes) = max_bytes else { return };
            let WantedEntries { owner, from, .. } = self.wanted.swap_remove(next);
            let max_bytes = max_bytes.min(self.allowed_bytes(owner.group));
            let group = self.group(owner.group).filter(|group| group.owner() == owner);
            if let Some(entries) = group.and_then(|group| group.read_archived(from, max_bytes)) {
                if is_rationed && matches!(self.ration, Ration::One(_)) {
                    self.ration = Ration::Nothing;
                }
                self.fetching += 1;
                self.effects.fetches.push(Fetch { owner, from, entries });
            }
        }
    }

    /// The limit of another archive read; `None` if none may begin now.
    fn next_fetch_bytes(&self, ration: Ration) -> Option<u64> {
        let message_bytes = self.options.message_max_bytes;
        let busy_bytes = self.load.archived_bytes + self.fetching * message_bytes;
        match ration {
            Ration::Unlimited => {
                let has_space = busy_bytes < self.options.archived_in_flight_max_bytes;
                (self.fetching == 0 || has_space).then_some(message_bytes)
            }
            Ration::Window(bytes) => {
                (busy_bytes < bytes && self.fetching < READS_MAX).then_some(message_bytes)
            }
            Ration::One(bytes) => Some(bytes),
            Ration::Nothing => None,
        }
    }
}
