//! The stored windows of a share group: what leaders of partitions and administrators do with them.
//!
//! Only the coordinator creates a window. So a leader's write that arrives after a deletion has no effect, and one that
//! arrives after a reset has the wrong token. Part of the coordinator; pure.

use uuid::Uuid;

use super::change_records::ChangeRecord;
use super::changes::{Change, NamedChange, StoredWindow};
use super::group::{window_bytes, ShareGroup};
use super::notes::Notes;
use super::records::ShareRecord;
use super::{FencedWindow, NamedWindow, Window, WindowError};
use crate::consumer_groups::consumer_protocol::PartitionId;
use crate::consumer_groups::coordinator::{Coordinator, Turn};
use crate::consumer_groups::copies::CopiedOffset;
use crate::consumer_groups::types::{GroupError, Now};

/// The token of a window that a link has copied. That of a reset is odd.
const COPIED: u64 = 2;
/// The low bits of a token that a load has given. In 0.3.0, those are odd too.
const LOADED: u64 = 0b100;
const KIND_MASK: u64 = 0b111;

const LETTERS_PENDING: &str =
    "The group still has dead letters to write. Try again, or unset errors.deadletterqueue.topic.name to drop them.";

impl Coordinator {
    /// The groups and partitions that have dead letters to write.
    #[cfg(test)]
    pub(crate) fn pending_dead_letters(&self) -> impl Iterator<Item = (String, PartitionId)> + '_ {
        let groups = self.groups.iter().filter_map(|(id, it)| Some((id, it.share_group.as_ref()?)));
        groups.flat_map(|(id, it)| {
            it.with_letters.iter().map(|partition| (id.to_string(), *partition))
        })
    }

    /// Those, and the ones in which records wait for a time. Their leaders must load them.
    pub(crate) fn windows_with_work(&self) -> impl Iterator<Item = (String, PartitionId)> + '_ {
        let groups = self.groups.iter().filter_map(|(id, it)| Some((id, it.share_group.as_ref()?)));
        groups.flat_map(|(id, it)| {
            it.with_letters.union(&it.running).map(|partition| (id.to_string(), *partition))
        })
    }

    /// The started windows of the groups with a delay, except those that the present leader follows.
    /// `term_of` gives that leader's term. A delay counts only from when a leader has seen the record.
    pub(crate) fn unfollowed_windows(
        &self,
        has_delay: &dyn Fn(&str) -> bool,
        term_of: &dyn Fn(PartitionId) -> Option<u64>,
    ) -> Vec<(String, PartitionId)> {
        let groups = self.groups.iter().filter_map(|(id, it)| Some((id, it.share_group.as_ref()?)));
        let mut unfollowed = Vec::new();
        for (id, group) in groups.filter(|(id, _)| has_delay(id)) {
            for (partition, window) in group.started_windows() {
                if window.delay_followed_in().is_none_or(|term| term_of(partition) != Some(term)) {
                    unfollowed.push((id.to_string(), partition));
                }
            }
        }
        unfollowed
    }

    /// A reset or a deletion in the topics that `is_affected` selects must not overtake dead letters that are
    /// being written. Those that wait for an operator to mend their topic do not prevent it.
    pub(crate) fn check_dead_letters(
        &self,
        group: &str,
        is_affected: impl Fn(Uuid) -> bool,
    ) -> Result<(), GroupError> {
        let found = self.find_share_group(group).ok().flatten().filter(|it| it.size() == 0);
        let mut topics = found.into_iter().flat_map(|it| &it.with_letters).map(|(topic, _)| *topic);
        let is_written = |source: String| self.catalog.takes_dead_letters(group, &source);
        let is_pending = topics
            .any(|topic| is_affected(topic) && self.catalog.name(topic).is_some_and(is_written));
        (!is_pending).then_some(()).ok_or(GroupError::InvalidRequest(LETTERS_PENDING))
    }

    /// Gives a window to the leader with the term in `asked`, and fences its earlier writers.
    ///
    /// If `asked` has a start, that is where the epoch in its `serial` ends in the log. The window
    /// of that epoch's leader is truncated there. That of another earlier leader is only returned,
    /// with its term, so that the caller can ask again.
    #[cfg(test)]
    pub(crate) fn load_window(
        &mut self,
        now: Now,
        asked: NamedWindow,
    ) -> Result<NamedWindow, WindowError> {
        self.load_with_notes(now, asked).map(|(loaded, _)| loaded)
    }

    pub(crate) fn load_with_notes(
        &mut self,
        now: Now,
        asked: NamedWindow,
    ) -> Result<(NamedWindow, Notes), WindowError> {
        let (mut stored, mut notes) = self.stored_window(&asked.group, asked.partition)?.to_full();
        let term = asked.fenced.term;
        if term < stored.term {
            return Err(WindowError::Fenced);
        }
        let is_of_leader = stored.serial > 0 || stored.token & KIND_MASK == LOADED;
        if let Some(end) = asked.fenced.window.start.filter(|_| is_of_leader && stored.term < term)
        {
            if asked.fenced.serial != stored.term {
                return Ok((NamedWindow { fenced: stored, ..asked }, Notes::default()));
            }
            stored.window.truncate(end);
            notes.truncate(end);
            notes.prune(&stored.window);
        } else if stored.term < term {
            // An unclean election may have given their offsets to other records.
            notes = Notes::default();
        }
        let keeps_all_waits = self.catalog.keeps_all_waits();
        if keeps_all_waits {
            notes.start_missing_timers(&stored.window);
        }
        notes.limit_timers(&stored.window, keeps_all_waits);
        let token = self.new_token() << KIND_MASK.count_ones() | LOADED;
        let fenced = FencedWindow { term, token, serial: 0, window: stored.window };
        self.on_window(now, &asked.group, |turn| {
            turn.write_window(asked.partition, fenced.clone(), notes.clone())
        });
        Ok((NamedWindow { fenced, ..asked }, notes))
    }

    /// A serial number that is not new only checks the token.
    pub(crate) fn store_window(&mut self, now: Now, new: NamedWindow) -> Result<(), WindowError> {
        let NamedWindow { group, partition, fenced } = new;
        let (_, token, serial) = self.stored_window(&group, partition)?.fences();
        if fenced.token != token {
            return Err(WindowError::Fenced);
        }
        if fenced.serial > serial {
            self.on_window(now, &group, |it| it.write_window(partition, fenced, Notes::default()));
        }
        Ok(())
    }

    /// The same for a change. Returns false if the state to which it applies was lost.
    pub(crate) fn store_change(&mut self, now: Now, new: NamedChange) -> Result<bool, WindowError> {
        let NamedChange { group, partition, change } = new;
        let stored = self.stored_window(&group, partition)?;
        let (_, token, serial) = stored.fences();
        if change.token != token {
            return Err(WindowError::Fenced);
        }
        if change.serial <= serial || change.base.is_some_and(|base| base != serial) {
            return Ok(change.serial <= serial);
        }
        if stored.has_space_for(&change) {
            let record = ChangeRecord { partition, number: stored.changes, change: Some(change) };
            self.on_window(now, &group, |turn| turn.write_change(record));
        } else {
            let mut changed = stored.clone();
            assert!(changed.apply(change), "its token and its base were checked above");
            let (fenced, mut notes) = changed.to_full();
            notes.limit_timers(&fenced.window, self.catalog.keeps_all_waits());
            self.on_window(now, &group, |turn| turn.write_window(partition, fenced, notes));
        }
        Ok(true)
    }

    /// All windows of a group, by topic id and partition.
    pub(crate) fn windows(&self, group: &str) -> Result<Vec<(PartitionId, Window)>, GroupError> {
        let windows = self.find_share_group(group)?.into_iter().flat_map(|it| &it.windows);
        Ok(windows.map(|(partition, it)| (*partition, it.window().into_owned())).collect())
    }

    /// See [`ShareGroup::started_windows`].
    pub(crate) fn started_windows(&self, group: &str) -> Vec<PartitionId> {
        let group = self.find_share_group(group).ok().flatten();
        group.into_iter().flat_map(ShareGroup::started_windows).map(|it| it.0).collect()
    }

    /// Replaces windows of a group without members, which is created if it is missing. Unknown partitions are skipped.
    pub(crate) fn reset_windows(
        &mut self,
        now: Now,
        group: &str,
        windows: Vec<(String, Vec<(i32, Window)>)>,
    ) -> Result<(), GroupError> {
        let token = self.new_token();
        self.replace_windows(now, group, windows, token)
    }

    /// As [`Coordinator::copy_offsets`], with the start offsets of a share group. A window stays a copy until a leader
    /// loads it or an administrator resets it.
    pub(crate) fn copy_windows(
        &mut self,
        now: Now,
        group: &str,
        copies: Vec<CopiedOffset>,
    ) -> Result<bool, GroupError> {
        let (known, mut taken, mut is_unused) =
            (self.find_empty_share_group(group)?, Vec::new(), true);
        for CopiedOffset { offset: new, replaces_before_ms } in copies {
            let old =
                known.zip(new.topic_id).and_then(|(it, id)| it.windows.get(&(id, new.partition)));
            let is_taken = match old.and_then(|old| Some((old.fences().1, old.window().start?))) {
                None => true,
                Some((COPIED, start)) => start != new.offset,
                Some((_, start)) if replaces_before_ms > 0 => start < new.offset,
                Some(_) => {
                    is_unused = false;
                    false
                }
            };
            taken.extend(
                is_taken.then(|| (new.topic, (new.partition, Window::starting_at(new.offset)))),
            );
        }
        if !taken.is_empty() {
            self.replace_windows(now, group, crate::by_topic(taken), COPIED)?;
        }
        Ok(is_unused)
    }

    fn replace_windows(
        &mut self,
        now: Now,
        group: &str,
        windows: Vec<(String, Vec<(i32, Window)>)>,
        token: u64,
    ) -> Result<(), GroupError> {
        let none = ShareGroup::default();
        let found = self.find_empty_share_group(group)?.unwrap_or(&none);
        let windows =
            windows.into_iter().filter_map(|(name, it)| Some((self.catalog.topic(&name)?, it)));
        let windows = Vec::from_iter(windows);
        self.check_dead_letters(group, |topic| windows.iter().any(|((id, _), _)| *id == topic))?;
        let new: usize =
            windows.iter().map(|(topic, _)| found.missing_windows(*topic).count()).sum();
        self.check_capacity(group, new * window_bytes(group))?;
        let epoch = found.epoch;
        self.group_or_new(group);
        let mut turn = self.turn(group, now).expect("the group was created above");
        turn.write_share(ShareRecord::Epoch(Some(epoch)));
        for ((id, count), windows) in windows {
            let is_known = turn.share_group().partitions_of(id).next().is_some();
            for (number, window) in windows.into_iter().filter(|(it, _)| (0..count).contains(it)) {
                turn.replace_window((id, number), window, token);
            }
            if !is_known {
                // They would otherwise count as partitions that were added later.
                turn.add_windows((id, count), Window::default());
            }
        }
        Ok(())
    }

    /// Deletes the windows of topics in a group without members. Returns for each topic whether it had any.
    pub(crate) fn delete_windows(
        &mut self,
        now: Now,
        group: &str,
        topics: &[Uuid],
    ) -> Result<Vec<bool>, GroupError> {
        self.find_empty_share_group(group)?;
        self.check_dead_letters(group, |topic| topics.contains(&topic))?;
        let mut turn = self.turn(group, now).ok_or(GroupError::GroupIdNotFound)?;
        Ok(topics.iter().map(|topic| turn.forget_windows(*topic)).collect())
    }

    fn find_empty_share_group(&self, group: &str) -> Result<Option<&ShareGroup>, GroupError> {
        match self.find_share_group(group)? {
            Some(found) if found.size() > 0 => Err(GroupError::NonEmptyGroup),
            found => Ok(found),
        }
    }

    fn stored_window(
        &self,
        group: &str,
        partition: PartitionId,
    ) -> Result<&StoredWindow, WindowError> {
        let group = self.find_share_group(group).ok().flatten();
        group.and_then(|it| it.windows.get(&partition)).ok_or(WindowError::Missing)
    }

    fn on_window(&mut self, now: Now, group: &str, write: impl FnOnce(&mut Turn<'_>)) {
        write(&mut self.turn(group, now).expect("the group has the window"));
        self.members_are_unchanged(group);
    }

    /// Never 0, which is the token of a window that no leader has loaded.
    fn new_token(&mut self) -> u64 {
        u128::from_be_bytes((self.new_uuid)()) as u64 | 1
    }
}

impl ShareGroup {
    /// `topic` is an id and a number of partitions.
    pub(super) fn missing_windows(
        &self,
        topic: (Uuid, i32),
    ) -> impl Iterator<Item = PartitionId> + '_ {
        let partitions = (0..topic.1).map(move |number| (topic.0, number));
        partitions.filter(|partition| !self.windows.contains_key(partition))
    }

    /// The windows with a start offset of the group's own. A load would end a link's copy.
    fn started_windows(&self) -> impl Iterator<Item = (PartitionId, &StoredWindow)> {
        let started =
            self.windows.iter().filter(|(_, it)| it.fences().1 != COPIED && it.has_start());
        started.map(|(partition, window)| (*partition, window))
    }

    fn topic_after(&self, topic: Option<Uuid>) -> Option<Uuid> {
        let from = topic.map_or((Uuid::nil(), i32::MIN), |topic| (topic, i32::MAX));
        self.windows.range(from..).next().map(|((id, _), _)| *id)
    }
}

impl Turn<'_> {
    /// Gives this window to each partition of the topic that has none.
    pub(super) fn add_windows(&mut self, topic: (Uuid, i32), window: Window) {
        let fenced = FencedWindow { window, ..FencedWindow::default() };
        for partition in Vec::from_iter(self.share_group().missing_windows(topic)) {
            self.write_window(partition, fenced.clone(), Notes::default());
        }
    }

    /// A reset does not start the delay again. The released records of a restored window wait
    /// from now on, so its leader is asked to load it.
    fn replace_window(&mut self, partition: PartitionId, window: Window, token: u64) {
        let has_notes = token != COPIED && self.catalog.keeps_all_waits();
        let old = self.share_group().windows.get(&partition);
        let (term, mut notes) = (old.map_or(0, |it| it.fences().0), Notes::default());
        if has_notes {
            notes = old.map_or(notes, |it| it.to_full().1.of_arrivals());
            notes.start_missing_timers(&window);
            notes.limit_timers(&window, true);
            notes.is_running = !notes.timers.is_empty();
        }
        self.warn_of_dead_letters(partition);
        self.write_window(partition, FencedWindow { term, token, serial: 0, window }, notes);
    }

    /// Writes a full state. The next changes reuse the keys of the last ones.
    fn write_window(&mut self, partition: PartitionId, fenced: FencedWindow, notes: Notes) {
        let used = self.share_group().windows.get(&partition).map_or(0, |it| it.changes);
        let change = (!notes.is_empty()).then(|| Change::of_notes(&fenced, notes));
        self.write_share(ShareRecord::Window(partition, Some(fenced)));
        self.forget_changes(partition, used);
        if change.is_some() {
            self.write_change(ChangeRecord { partition, number: 0, change });
        }
    }

    /// Follows the record that makes these changes obsolete, because a crash can cut an event short.
    fn forget_changes(&mut self, partition: PartitionId, from: u32) {
        let keys = self.share_group().change_keys.get(&partition).copied().unwrap_or(0);
        for number in (from..keys).rev() {
            self.write_change(ChangeRecord { partition, number, change: None });
        }
    }

    /// The window is about to be replaced or deleted.
    fn warn_of_dead_letters(&mut self, partition: PartitionId) {
        if self.share_group().with_letters.contains(&partition) {
            tracing::warn!(
                group = &*self.group.id,
                topic = self.catalog.name(partition.0),
                partition = partition.1,
                "a reset or a deletion drops the waiting dead letters of a share group"
            );
        }
    }

    fn forget_windows(&mut self, topic: Uuid) -> bool {
        let partitions = Vec::from_iter(self.share_group().partitions_of(topic));
        for partition in &partitions {
            self.warn_of_dead_letters(*partition);
            self.write_share(ShareRecord::Window(*partition, None));
            self.forget_changes(*partition, 0);
        }
        !partitions.is_empty()
    }

    /// Deletes the windows of the topics that `is_gone` selects, if this is a share group.
    pub(crate) fn forget_windows_where(&mut self, is_gone: impl Fn(Uuid) -> bool) {
        let mut last = None;
        while let Some(topic) = self.group.share_group.as_ref().and_then(|it| it.topic_after(last))
        {
            if is_gone(topic) {
                self.forget_windows(topic);
            }
            last = Some(topic);
        }
    }

    /// Removes all records of a share group without members.
    pub(crate) fn dissolve_share_group(&mut self) {
        if self.group.share_group.is_some() {
            self.forget_windows_where(|_| true);
            while let Some((&partition, _)) = self.share_group().change_keys.first_key_value() {
                self.forget_changes(partition, 0);
            }
            self.write_share(ShareRecord::Epoch(None));
        }
    }
}
