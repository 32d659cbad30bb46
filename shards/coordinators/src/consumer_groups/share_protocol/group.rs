//! The state of a share group. What is stored changes only by [`Group::replay_share`] and
//! [`Group::replay_change`]. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use rt::Instant;
use uuid::Uuid;

use super::change_records::ChangeRecord;
use super::changes::StoredWindow;
use super::records::ShareRecord;
use super::{DescribedShareMember, ShareDescription, Subscription};
use crate::by_topic;
use crate::consumer_groups::alarms::Alarm;
use crate::consumer_groups::audiences::fingerprint;
use crate::consumer_groups::consumer_protocol::{Catalog, PartitionId, Partitions};
use crate::consumer_groups::coordinator::{check_group_id, Coordinator, Turn};
use crate::consumer_groups::group::Group;
use crate::consumer_groups::memory::{ITEM_BYTES, MEMBER_BYTES};
use crate::consumer_groups::tally::Tally;
use crate::consumer_groups::types::GroupError;

const WINDOW_BYTES: usize = 384;

#[derive(Debug, Default)]
pub(crate) struct ShareGroup {
    /// Rises whenever the assignor runs.
    pub(super) epoch: i32,
    pub(super) members: BTreeMap<Rc<str>, ShareMember>,
    /// The topics that they name.
    pub(super) subscribed: Tally,
    /// The sum of [`ShareMember::kept_bytes`].
    pub(super) members_bytes: usize,
    pub(super) windows: BTreeMap<PartitionId, StoredWindow>,
    /// How many keys of changes have no tombstone. They can outlast their window.
    pub(super) change_keys: BTreeMap<PartitionId, u32>,
    /// The windows in which records wait for a time.
    pub(super) running: BTreeSet<PartitionId>,
    /// The windows whose dead letters are not all written.
    pub(super) with_letters: BTreeSet<PartitionId>,
    /// An estimate of the memory of `windows`.
    pub(crate) windows_bytes: usize,
    /// The subscribed topics that exist, and the version of the catalog that has them.
    pub(super) topics: BTreeMap<String, (Uuid, i32)>,
    pub(super) catalog_version: Option<u64>,
    /// Whether the assignments are for the present members and topics.
    pub(super) is_assigned: bool,
    pub(super) assigned_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct ShareMember {
    pub subscription: Subscription,
    /// Of its topics.
    pub fingerprint: u64,
    pub assigned: Partitions,
    /// Whether a response has carried `assigned`.
    pub is_told: bool,
    /// Its epoch and the previous one; `None` until its first heartbeat at this coordinator.
    pub epochs: Option<[i32; 2]>,
    pub session: Alarm,
}

/// With the name of the group, which each record repeats.
pub(super) fn window_bytes(group: &str) -> usize {
    WINDOW_BYTES + group.len()
}

impl Subscription {
    pub(super) fn kept_bytes(&self) -> usize {
        let texts = self.topics.iter().chain(&self.rack).chain([&self.client_id]);
        2 * MEMBER_BYTES + texts.map(|text| 2 * (ITEM_BYTES + text.len())).sum::<usize>()
    }
}

impl ShareMember {
    fn kept_bytes(&self) -> usize {
        self.subscription.kept_bytes() + self.assigned.len() * ITEM_BYTES
    }
}

impl Group {
    /// Applies a record. Compaction removes records one by one, so any of the earlier ones may be missing.
    pub(crate) fn replay_share(&mut self, record: ShareRecord) {
        let is_tombstone =
            matches!(record, ShareRecord::Window(_, None) | ShareRecord::Member(_, None));
        if record == ShareRecord::Epoch(None) || is_tombstone && self.share_group.is_none() {
            self.share_group = None;
            return;
        }
        let group = self.share_group.get_or_insert_default();
        match record {
            ShareRecord::Epoch(epoch) => group.epoch = epoch.unwrap_or(0),
            ShareRecord::Member(id, subscription) => group.set_member(&id, subscription),
            ShareRecord::Window(partition, new) => {
                let bytes = |it: &StoredWindow| window_bytes(&self.id) + it.bytes();
                let has_letters = new.as_ref().is_some_and(|it| it.window.has_dead_letters());
                group.note_work(partition, has_letters, false);
                let new = new.map(StoredWindow::new);
                group.windows_bytes += new.as_ref().map_or(0, bytes);
                let old = match new {
                    Some(new) => group.windows.insert(partition, new),
                    None => group.windows.remove(&partition),
                };
                group.windows_bytes -= old.as_ref().map_or(0, bytes);
            }
        }
    }

    /// The same for a change. Tombstones come in descending order.
    fn replay_change(&mut self, ChangeRecord { partition, number, change }: ChangeRecord) {
        if change.is_none() && self.share_group.is_none() {
            return;
        }
        let group = self.share_group.get_or_insert_default();
        let keys = group.change_keys.remove(&partition).unwrap_or(0);
        let keys = if change.is_some() { keys.max(number + 1) } else { keys.min(number) };
        group.change_keys.extend((keys > 0).then_some((partition, keys)));
        let Some((change, window)) = change.zip(group.windows.get_mut(&partition)) else { return };
        let (has_letters, before) = (change.has_dead_letters, window.bytes());
        if window.apply(change) {
            group.windows_bytes = group.windows_bytes + window.bytes() - before;
            let is_running = window.is_running();
            group.note_work(partition, has_letters, is_running);
        }
    }
}

impl ShareGroup {
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    pub(crate) fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    pub(crate) fn epoch(&self) -> i32 {
        self.epoch
    }

    pub(crate) fn subscription(&self, id: &str) -> Option<&Subscription> {
        self.members.get(id).map(|member| &member.subscription)
    }

    pub(crate) fn members_bytes(&self) -> usize {
        MEMBER_BYTES + self.members_bytes
    }

    fn set_member(&mut self, id: &str, subscription: Option<Subscription>) {
        let old = self.members.remove(id);
        let mut has_other_topics = subscription.iter().any(|it| self.subscribed.add(&it.topics));
        if let Some(old) = &old {
            has_other_topics |= self.subscribed.remove(&old.subscription.topics);
            self.members_bytes -= old.kept_bytes();
        }
        if let Some(subscription) = subscription {
            let fingerprint = fingerprint(&subscription.topics);
            let member = ShareMember { subscription, fingerprint, ..old.unwrap_or_default() };
            self.members_bytes += member.kept_bytes();
            self.members.insert(id.into(), member);
        }
        if has_other_topics {
            self.catalog_version = None;
        }
    }

    /// For each partition that has a start offset, the committed offset that would give the same lag.
    pub(crate) fn progress(&self, catalog: &dyn Catalog) -> Vec<(String, Vec<(i32, i64)>)> {
        let windows = self.windows.iter();
        let all = windows
            .filter_map(|((id, number), it)| Some((*id, (*number, it.window().progress(0)?))));
        by_topic(all).into_iter().filter_map(|(id, it)| Some((catalog.name(id)?, it))).collect()
    }

    fn note_work(&mut self, partition: PartitionId, has_letters: bool, is_running: bool) {
        for (set, has) in [(&mut self.with_letters, has_letters), (&mut self.running, is_running)] {
            match has {
                true => set.insert(partition),
                false => set.remove(&partition),
            };
        }
    }

    pub(super) fn partitions_of(&self, topic: Uuid) -> impl Iterator<Item = PartitionId> + '_ {
        self.windows.range((topic, i32::MIN)..=(topic, i32::MAX)).map(|(partition, _)| *partition)
    }
}

impl Turn<'_> {
    pub(super) fn share_group(&mut self) -> &mut ShareGroup {
        self.group.share_group.as_mut().expect("it is a share group")
    }

    /// Changes the group, and writes the change to the log.
    pub(super) fn write_share(&mut self, record: ShareRecord) {
        self.encoded.push(record.encode_as(&self.group.id, self.catalog.may_pack_windows()));
        self.group.replay_share(record);
    }

    pub(super) fn write_change(&mut self, record: ChangeRecord) {
        self.encoded.push(record.encode(&self.group.id));
        self.group.replay_change(record);
    }
}

impl Coordinator {
    pub(crate) fn replay_share(&mut self, group: &str, record: ShareRecord) {
        self.group_or_new(group).replay_share(record);
        self.drop_if_vacant(group);
    }

    pub(crate) fn replay_change(&mut self, group: &str, record: ChangeRecord) {
        self.group_or_new(group).replay_change(record);
        self.drop_if_vacant(group);
    }

    /// `None` if the name is free. A group of another type is an error.
    pub(super) fn find_share_group(&self, group: &str) -> Result<Option<&ShareGroup>, GroupError> {
        check_group_id(group)?;
        let found = self.groups.get(group);
        found.map(|it| it.share_group.as_deref().ok_or(GroupError::GroupIdNotFound)).transpose()
    }

    pub(crate) fn describe_share_group(&self, group: &str) -> Result<ShareDescription, GroupError> {
        let group = self.find_share_group(group)?.ok_or(GroupError::GroupIdNotFound)?;
        let members = group.members.iter().map(|(id, member)| DescribedShareMember {
            member_id: id.to_string(),
            epoch: member.epochs.map_or(group.epoch, |[epoch, _]| epoch),
            subscription: member.subscription.clone(),
            assigned: member.assigned.clone(),
        });
        Ok(ShareDescription {
            state: group.state(),
            epoch: group.epoch,
            members: members.collect(),
        })
    }
}
