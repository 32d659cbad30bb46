//! Which reads from archives begin, for followers that were away. [`crate::catch_up`] says how many may.

use std::collections::BTreeSet;

use wal::GroupId;

use super::group::WantedEntries;
use super::{Driver, Fetch};
use crate::catch_up::{Backlog, Ration};

impl Driver {
    /// Begins as many archive reads as `ration` allows. After the first call there are no others.
    pub fn feed(&mut self, ration: Ration) {
        self.ration = ration;
        self.begin_fetches();
        self.ration = Ration::Nothing;
    }

    /// What followers lack that were away; `None` if there are none.
    pub fn backlog(&self) -> Option<Backlog> {
        let (is_reading, sent_bytes) = (self.fetching > 0, self.load.archived_bytes);
        let backlog = Backlog {
            waits: !self.wanted.is_empty(),
            is_reading,
            is_under_way: is_reading || sent_bytes > self.options.catch_up_window_bytes,
            written_bytes: self.written_behind_bytes,
            read_bytes: self.read_behind_bytes,
        };
        (backlog.waits || is_reading || sent_bytes > 0).then_some(backlog)
    }

    /// Sets whether clients wait until a follower of this group has caught up. Its reads are not rationed then.
    /// Returns whether that is new.
    pub fn hurry(&mut self, group: GroupId, clients_wait: bool) -> bool {
        if !clients_wait {
            return self.hurried.remove(&group);
        }
        let is_new = self.keys.contains_key(&group) && self.hurried.insert(group);
        if is_new {
            self.begin_fetches();
        }
        is_new
    }

    /// Gives these groups a shared budget of `bytes` for reads from their archives. All other groups have no limit.
    /// What they do not use until the next call is lost, and what they use beyond it is owed.
    pub fn limit_reads(&mut self, groups: BTreeSet<GroupId>, bytes: u64) {
        let owed = if groups.is_empty() { 0 } else { self.limited.1.min(0) };
        self.limited = (groups, owed.saturating_add_unsigned(bytes));
    }

    pub(super) fn count_read(&mut self, group: GroupId, bytes: u64) {
        self.read_behind_bytes += bytes;
        if self.is_limited(group) {
            self.limited.1 = self.limited.1.saturating_sub_unsigned(bytes);
        }
    }

    fn is_limited(&self, group: GroupId) -> bool {
        self.limited.0.contains(&group) && !self.hurried.contains(&group)
    }

    /// Starts archive reads as far as they are allowed. Followers for which clients wait come first. Then
    /// comes the one that lacks least, so that one after the other has everything, instead of all of them late.
    pub(super) fn begin_fetches(&mut self) {
        while self.ration != Ration::Nothing || !self.hurried.is_empty() {
            let rank = |(at, it): (usize, &WantedEntries)| {
                (!self.hurried.contains(&it.owner.group), it.lacking, at)
            };
            let may_read = |(_, it): &(usize, &WantedEntries)| {
                self.limited.1 > 0 || !self.is_limited(it.owner.group)
            };
            let first = self.wanted.iter().enumerate().filter(may_read).map(rank).min();
            let Some((is_rationed, _, next)) = first else { return };
            let ration = if is_rationed { self.ration } else { Ration::Unlimited };
            let Some(max_bytes) = self.next_fetch_bytes(ration) else { return };
            let WantedEntries { owner, from, .. } = self.wanted.swap_remove(next);
            let allowed = self.is_limited(owner.group).then_some(self.limited.1.unsigned_abs());
            let max_bytes = allowed.map_or(max_bytes, |allowed| allowed.min(max_bytes));
            let group = self.group(owner.group).filter(|group| group.owner() == owner);
            if let Some(entries) = group.and_then(|group| group.read_archived(from, max_bytes)) {
                if let Ration::One(_) = ration {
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
        match ration {
            Ration::Unlimited => {
                let busy_bytes = self.load.archived_bytes + self.fetching * message_bytes;
                let has_room = busy_bytes < self.options.archived_in_flight_max_bytes;
                (self.fetching == 0 || has_room).then_some(message_bytes)
            }
            Ration::One(bytes) => Some(bytes),
            Ration::Nothing => None,
        }
    }
}
