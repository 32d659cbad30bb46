//! Estimates the memory of each group, and refuses requests for which the node has no space. Part of the coordinator.
//!
//! Offsets are counted as they change. Members are counted again after each event that may have changed them.

use net::state_limits::{Claimant, StateLimit};

use super::coordinator::Coordinator;
use super::group::{Group, Member};
use super::readers::ANY_TOPIC;
use super::records::OffsetValue;
use super::types::{Commit, GroupError, Join, Now, Sync};

const GROUP_BYTES: usize = 640;
/// A map takes space for eleven entries at once.
const FIRST_OFFSET_BYTES: usize = 640;
const TOPIC_BYTES: usize = 960;
const OFFSET_BYTES: usize = 160;
const PENDING_OFFSET_BYTES: usize = 1024;
pub(super) const MEMBER_BYTES: usize = 1024;
/// For a protocol, a topic or a partition of a member, besides its name.
pub(super) const ITEM_BYTES: usize = 96;
/// With the longest name.
const PENDING_MEMBER_BYTES: usize = 1280;
/// Each record of a commit repeats the name of its group.
const NAME_COPIES_MAX_BYTES: usize = 16 << 20;
/// The most groups that give way in one event, which adds at most one. More would delay its response.
const EVICTION_STEP_GROUPS: usize = 256;

/// The parts of a group's memory that are not looked at after every event.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    pub offsets: usize,
    members: usize,
}

/// With the name of the group, which its records repeat when they are written or deleted.
pub(super) fn offset_bytes(group: &str, value: &OffsetValue) -> usize {
    OFFSET_BYTES + group.len() + value.metadata.len()
}

pub(super) fn topic_bytes(topic: &str) -> usize {
    TOPIC_BYTES + topic.len()
}

fn pending_bytes(group: &str, topic: &str, metadata_bytes: usize) -> usize {
    PENDING_OFFSET_BYTES + group.len() + 2 * topic.len() + metadata_bytes
}

/// The group keeps each name once more.
fn protocols_bytes(protocols: &[(String, bytes::Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| 2 * (ITEM_BYTES + name.len()) + metadata.len()).sum()
}

/// The group's last record has the names once more.
fn member_bytes(client_id: &str, instance_id: &Option<String>) -> usize {
    2 * MEMBER_BYTES + 3 * (client_id.len() + instance_id.as_ref().map_or(0, String::len))
}

impl Group {
    fn members_bytes(&self) -> usize {
        let member = |it: &Member| {
            member_bytes(&it.client_id, &it.instance_id)
                + protocols_bytes(&it.protocols)
                + it.assignment.len()
        };
        let subscribed = self.subscribed_topics().map(|topic| ITEM_BYTES + topic.len());
        let pending = self.pending_offsets.iter().flat_map(|((topic, _), values)| {
            values.iter().map(|(_, value)| pending_bytes(&self.id, topic, value.metadata.len()))
        });
        self.members().values().map(member).chain(subscribed).chain(pending).sum::<usize>()
            + self.stored.as_ref().map_or(0, |stored| stored.size_bytes())
            + self.consumers.as_ref().map_or(0, |consumers| consumers.kept_bytes())
            + self.share_group.as_ref().map_or(0, |group| group.members_bytes())
            + self.streams.as_ref().map_or(0, |group| group.kept_bytes())
            + self.pending.len() * PENDING_MEMBER_BYTES
    }
}

impl Coordinator {
    /// Counts the groups in this state limit. To be called before the first event.
    pub(crate) fn count_in(&mut self, state_limit: StateLimit) {
        self.state_limit = state_limit;
    }

    /// The event has changed no member of this group.
    pub(super) fn members_are_unchanged(&mut self, group: &str) {
        self.touched.get_mut(group).into_iter().for_each(|has_changed| *has_changed = false);
    }

    /// Brings the shares of the groups up to date that events have touched.
    pub(super) fn count(&mut self) {
        while let Some((id, have_members_changed)) = self.touched.pop_first() {
            let Some(group) = self.groups.get_mut(&id) else {
                self.readers.set(ANY_TOPIC, &id, false);
                self.deserted.remove(&id);
                continue;
            };
            match group.is_deserted() {
                true => self.deserted.insert(id.clone()),
                false => self.deserted.remove(&id),
            };
            if group.share_group.is_some() {
                self.readers.set(ANY_TOPIC, &id, true);
            }
            if have_members_changed {
                group.sizes.members = group.members_bytes();
            }
            let first = if group.offsets.is_empty() { 0 } else { FIRST_OFFSET_BYTES };
            let windows = group.share_group.as_ref().map_or(0, |it| it.windows_bytes);
            let parts = first + windows + group.sizes.offsets + group.sizes.members;
            let bytes = GROUP_BYTES + id.len() + parts;
            let share = group.share.get_or_insert_with(|| self.state_limit.share(0));
            self.actor.iter().for_each(|actor| share.adopt(actor));
            share.set(bytes);
        }
    }

    /// Near the limit, removes groups without members and offsets before their next retention check.
    pub(super) fn evict_empty_groups(&mut self, now: Now) {
        self.count();
        for _ in 0..EVICTION_STEP_GROUPS {
            if !self.state_limit.is_nearly_full() {
                return;
            }
            let Some(id) = self.deserted.pop_first() else { return };
            if let Some(mut turn) = self.turn(&id, now).filter(|it| it.group.is_deserted()) {
                turn.delete();
                self.groups.remove(&id);
            }
        }
    }

    pub(super) fn check_capacity(&self, group: &str, more: usize) -> Result<(), GroupError> {
        let known = self.groups.get(group);
        let holder = self.actor.as_ref().or_else(|| known?.share.as_ref()?.holder());
        let is_admitted = match known {
            Some(_) => self.state_limit.admits_for(more, Claimant::Known, holder),
            None => {
                self.state_limit.admits_for(GROUP_BYTES + group.len() + more, Claimant::New, holder)
            }
        };
        is_admitted.then_some(()).ok_or(GroupError::NodeIsFull)
    }

    pub(super) fn check_capacity_for_join(&self, request: &Join) -> Result<(), GroupError> {
        let member = self.groups.get(request.group.as_str()).and_then(|group| {
            let by_instance = request.instance_id.as_deref().and_then(|id| group.static_member(id));
            group.members().get(by_instance.as_deref().unwrap_or(&request.member_id))
        });
        let bytes = member_bytes(&request.client_id, &request.instance_id)
            + protocols_bytes(&request.protocols);
        let before = member.map_or(0, |it| {
            member_bytes(&it.client_id, &it.instance_id) + protocols_bytes(&it.protocols)
        });
        self.check_capacity(&request.group, bytes.saturating_sub(before))
    }

    pub(super) fn check_capacity_for_sync(&self, request: &Sync) -> Result<(), GroupError> {
        let Some(group) = self.groups.get(request.group.as_str()) else { return Ok(()) };
        let stored = group.stored.iter().filter(|_| !request.assignments.is_empty());
        let before: usize = stored.flat_map(|it| &it.members).map(|it| it.assignment.len()).sum();
        let bytes: usize = request.assignments.iter().map(|(_, assignment)| assignment.len()).sum();
        self.check_capacity(&request.group, bytes.saturating_sub(before))
    }

    /// A commit that only moves offsets needs no space. That of a transaction does, until it ends.
    pub(super) fn check_capacity_for_commit(
        &self,
        request: &Commit,
        is_pending: bool,
    ) -> Result<(), GroupError> {
        let id = request.group.as_str();
        if request.offsets.len() * id.len() > NAME_COPIES_MAX_BYTES {
            return Err(GroupError::CommitTooLarge);
        }
        let (group, mut previous, mut more) = (self.groups.get(id), None, 0);
        for offset in &request.offsets {
            let metadata = offset.metadata.as_ref().map_or(0, String::len);
            let of_topic = group.and_then(|group| group.offsets.get(&offset.topic));
            if previous.replace(&offset.topic) != Some(&offset.topic) && of_topic.is_none() {
                more += topic_bytes(&offset.topic);
            }
            more += match of_topic.and_then(|known| known.get(&offset.partition)) {
                _ if is_pending => pending_bytes(id, &offset.topic, metadata),
                Some(known) => metadata.saturating_sub(known.metadata.len()),
                None => OFFSET_BYTES + id.len() + metadata,
            };
        }
        self.check_capacity(id, more)
    }
}
