//! Committed offsets: commit, fetch and deletion. Part of the coordinator; pure.
//!
//! An offset belongs to a topic id. Clients see only offsets of topics that exist. So the deletion
//! of a topic does not have to wait for the coordinators: its offsets are never seen again, not
//! even by a later topic with the same name, and [`Coordinator::forget_deleted_topics`] removes
//! them when there is time and space for it.
//!
//! This requires that the topics that the owner passes to a coordinator never go back to an older
//! state, also if it takes over from another node ([`crate::journal::CoordinatorLog::topics_are_known`]). An offset
//! was committed for a topic that existed then; so if the topic does not exist now, it was deleted.

use std::rc::Rc;

use super::coordinator::{
    check_group_id, check_offsets_group_id, Coordinator, GroupsConfig, Turn, STRING_MAX_BYTES,
};
use super::group::{Group, State};
use super::memory::{offset_bytes, topic_bytes};
use super::records::{OffsetKey, OffsetValue, Record};
use super::types::*;
use uuid::Uuid;

impl Coordinator {
    /// The outcome for each offset, in order; or why the whole request was refused.
    pub(crate) fn commit(
        &mut self,
        now: Now,
        topics: &TopicIds,
        request: Commit,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        check_offsets_group_id(&request.group)?;
        self.reject_share_group(&request.group)?;
        self.check_capacity_for_commit(&request, false)?;
        if !self.groups.contains_key(request.group.as_str()) {
            if request.generation >= 0 {
                return Err(match request.knows_group_id_not_found {
                    true => GroupError::GroupIdNotFound,
                    false => GroupError::IllegalGeneration,
                });
            }
            self.group_or_new(&request.group);
        }
        let group = request.group.clone();
        let outcome =
            self.turn(&group, now).expect("the group was created above").commit(topics, request);
        self.drop_if_vacant(&group);
        self.members_are_unchanged(&group);
        outcome
    }

    /// The offsets of the requested partitions, or of all that have one. Unknown groups and topics
    /// that do not exist have none.
    pub(crate) fn fetch(
        &self,
        topics: &TopicIds,
        group: &str,
        asked: Option<&[(String, Vec<i32>)]>,
    ) -> Vec<FetchedTopic> {
        let found = self.groups.get(group);
        let unstable =
            |topic: &str| found.into_iter().flat_map(|group| group.pending_in(topic)).collect();
        match asked {
            Some(asked) => asked
                .iter()
                .map(|(topic, partitions)| {
                    let id = topics(topic);
                    let known = found.and_then(|group| group.offsets.get(topic));
                    let value = |p: &i32| {
                        known?.get(p).filter(|value| value.is_of(id)).map(OffsetValue::shown)
                    };
                    let pending = found.map(|it| &it.pending_offsets).filter(|it| !it.is_empty());
                    let is_pending =
                        |p: &i32| pending.is_some_and(|it| it.contains_key(&(topic.clone(), *p)));
                    let mut unstable =
                        Vec::from_iter(partitions.iter().copied().filter(is_pending));
                    unstable.sort_unstable();
                    let partitions = partitions.iter().map(|p| (*p, value(p))).collect();
                    FetchedTopic { topic: topic.clone(), partitions, unstable }
                })
                .collect(),
            None => found
                .into_iter()
                .flat_map(|group| &group.offsets)
                .map(|(topic, known)| {
                    let id = topics(topic);
                    let known = known.iter().filter(|(_, value)| value.is_of(id));
                    let partitions = known.map(|(p, value)| (*p, Some(value.shown()))).collect();
                    FetchedTopic { topic: topic.clone(), partitions, unstable: unstable(topic) }
                })
                .filter(|topic| !topic.partitions.is_empty())
                .collect(),
        }
    }

    /// OffsetDelete: one topic's outcome each, in order; or why nothing was done.
    pub(crate) fn delete_offsets(
        &mut self,
        now: Now,
        group: &str,
        topics: &[(String, Vec<i32>)],
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        check_group_id(group)?;
        self.reject_share_group(group)?;
        let mut turn = self.turn(group, now).ok_or(GroupError::GroupIdNotFound)?;
        if turn.group.state() != State::Empty && !turn.group.is_consumer_group() {
            return Err(GroupError::NonEmptyGroup);
        }
        let mut outcome = Vec::with_capacity(topics.len());
        for (topic, partitions) in topics {
            if turn.group.is_subscribed_to(topic) && !turn.group.is_empty() {
                outcome.push(Err(GroupError::GroupSubscribedToTopic));
                continue;
            }
            for partition in partitions {
                turn.forget_offset(topic, *partition);
            }
            outcome.push(Ok(()));
        }
        self.drop_if_vacant(group);
        Ok(outcome)
    }

    /// DeleteGroups: only a group without members can be deleted; its offsets go with it.
    pub(crate) fn delete_group(&mut self, now: Now, group: &str) -> Result<(), GroupError> {
        check_offsets_group_id(group)?;
        self.check_dead_letters(group, |_| true)?;
        let mut turn = self.turn(group, now).ok_or(GroupError::GroupIdNotFound)?;
        if !turn.group.is_empty() {
            return Err(GroupError::NonEmptyGroup);
        }
        turn.forget_all_offsets();
        turn.delete();
        self.groups.remove(group);
        Ok(())
    }

    /// Removes the offsets of topics that do not exist any more, in at most `at_most` groups after
    /// `group`. Returns the last of these groups, unless there are no more.
    #[cfg(test)]
    pub(crate) fn forget_deleted_topics(
        &mut self,
        now: Now,
        topics: &TopicIds,
        group: Option<&str>,
        at_most: usize,
    ) -> Option<Rc<str>> {
        let after = group.map_or(std::ops::Bound::Unbounded, std::ops::Bound::Excluded);
        let groups = self.groups.range::<str, _>((after, std::ops::Bound::Unbounded));
        let ids: Vec<Rc<str>> = groups.take(at_most).map(|(id, _)| id.clone()).collect();
        self.forget_deleted_in(now, topics, &ids);
        ids.last().filter(|_| ids.len() == at_most).cloned()
    }

    /// The same in these groups, as far as they still exist.
    pub(super) fn forget_deleted_in(&mut self, now: Now, topics: &TopicIds, ids: &[Rc<str>]) {
        for id in ids {
            let Some(mut turn) = self.turn(id, now) else { continue };
            for (topic, partition) in turn.group.offsets_of_deleted(topics) {
                turn.forget_offset(&topic, partition);
            }
            let catalog = turn.catalog;
            turn.forget_windows_where(|topic| catalog.name(topic).is_none());
            self.drop_if_vacant(id);
        }
    }
}

impl Turn<'_> {
    fn commit(
        &mut self,
        topics: &TopicIds,
        request: Commit,
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        self.group.check_committer(topics, &request)?;
        if self.group.state() == State::Completing {
            // It knows the new generation, so it must get its new assignment first.
            return Err(GroupError::RebalanceInProgress);
        }
        if matches!(self.group.state(), State::Stable | State::Preparing { .. }) {
            self.heard_from(&request.member_id.as_str().into());
        }
        let expire_timestamp = match request.retention_ms {
            Some(retention_ms) => self.now.wall_ms.saturating_add(retention_ms.max(0)).max(0),
            None => -1,
        };
        let mut outcome = Vec::with_capacity(request.offsets.len());
        for offset in request.offsets {
            let value = checked_offset(self.config, self.now, topics, &offset);
            outcome.push(value.map(|value| {
                self.remember_offset(
                    offset.topic,
                    offset.partition,
                    OffsetValue { expire_timestamp, ..value },
                )
            }));
        }
        Ok(outcome)
    }

    fn remember_offset(&mut self, topic: String, partition: i32, value: OffsetValue) {
        let key = OffsetKey { group: self.group.id.to_string(), topic: topic.clone(), partition };
        self.out.records.push(Record::Offset(key, Some(value.clone())));
        self.group.set_offset(topic, partition, value);
    }

    pub(super) fn forget_offset(&mut self, topic: &str, partition: i32) {
        if self.group.forget_offset(topic, partition) {
            let (group, topic) = (self.group.id.to_string(), topic.to_owned());
            self.out.records.push(Record::Offset(OffsetKey { group, topic, partition }, None));
        }
    }

    fn forget_all_offsets(&mut self) {
        let all = self.group.offsets.iter().flat_map(|(topic, known)| {
            known.keys().map(|partition| (topic.clone(), *partition)).collect::<Vec<_>>()
        });
        for (topic, partition) in
            all.chain(self.group.pending_offsets.keys().cloned()).collect::<Vec<_>>()
        {
            self.forget_offset(&topic, partition);
        }
    }

    /// Writes the tombstone of the group and cancels its alarms. The caller removes the group.
    pub(super) fn delete(&mut self) {
        self.dissolve_consumers();
        self.dissolve_share_group();
        self.dissolve_streams();
        self.forget_empty_time();
        if self.group.stored.take().is_some() {
            self.out.records.push(Record::Group(self.group.id.to_string(), None));
        }
        for alarm in std::mem::take(&mut self.group.pending).values_mut() {
            self.alarms.cancel(alarm);
        }
    }
}

/// The value to store for an offset of a request.
pub(super) fn checked_offset(
    config: &GroupsConfig,
    now: Now,
    topics: &TopicIds,
    offset: &CommittedOffset,
) -> Result<OffsetValue, GroupError> {
    let metadata = offset.metadata.clone().unwrap_or_default();
    if metadata.encode_utf16().count() > config.offset_metadata_max
        || metadata.len() > STRING_MAX_BYTES
    {
        return Err(GroupError::OffsetMetadataTooLarge);
    }
    let topic_id =
        topics(&offset.topic).filter(|id| offset.topic_id.is_none_or(|meant| meant == *id));
    Ok(OffsetValue {
        offset: offset.offset,
        leader_epoch: offset.leader_epoch,
        metadata,
        commit_timestamp: now.wall_ms,
        expire_timestamp: -1,
        topic_id: topic_id.ok_or(GroupError::UnknownTopic)?,
    })
}

impl OffsetValue {
    /// Whether the offset belongs to the topic that has this name now.
    pub(super) fn is_of(&self, topic: Option<Uuid>) -> bool {
        topic == Some(self.topic_id)
    }
}

impl Group {
    /// Checks who commits. While the group has no members, that is a client without a generation
    /// (an administrator, or a consumer that assigns its partitions itself). Otherwise it must be a
    /// member of the current generation.
    pub(super) fn check_committer(
        &self,
        topics: &TopicIds,
        request: &Commit,
    ) -> Result<(), GroupError> {
        if request.generation < 0 && self.is_empty() {
            return Ok(());
        }
        if let Some(consumers) = &self.consumers {
            return consumers.check_committer(topics, request);
        }
        if let Some(streams) = &self.streams {
            return streams.check_committer(request);
        }
        self.validate(&request.member_id, request.instance_id.as_deref())?;
        (request.generation == self.generation).then_some(()).ok_or(GroupError::IllegalGeneration)
    }

    pub(super) fn set_offset(&mut self, topic: String, partition: i32, value: OffsetValue) {
        let key = (topic, partition);
        self.pending_offsets.remove(&key);
        if !self.offsets.contains_key(&key.0) {
            self.sizes.offsets += topic_bytes(&key.0);
            self.readers.set(&key.0, &self.id, true);
        }
        self.sizes.offsets += offset_bytes(&self.id, &value);
        let before = self.offsets.entry(key.0).or_default().insert(partition, value);
        self.sizes.offsets -= before.map_or(0, |before| offset_bytes(&self.id, &before));
    }

    /// The partitions of a topic that have pending offsets.
    fn pending_in(&self, topic: &str) -> impl Iterator<Item = i32> + use<'_> {
        let all = (topic.to_owned(), i32::MIN)..=(topic.to_owned(), i32::MAX);
        self.pending_offsets.range(all).map(|((_, partition), _)| *partition)
    }

    fn offsets_of_deleted(&self, topics: &TopicIds) -> Vec<(String, i32)> {
        let mut found = Vec::new();
        for (topic, known) in &self.offsets {
            let id = topics(topic);
            let deleted = known.iter().filter(|(_, value)| !value.is_of(id));
            found.extend(deleted.map(|(partition, _)| (topic.clone(), *partition)));
        }
        // A tombstone would drop the pending offset of a new topic with this name.
        found.retain(|key| !self.pending_offsets.contains_key(key));
        found
    }

    /// Removes an offset; false if there was none.
    pub(super) fn forget_offset(&mut self, topic: &str, partition: i32) -> bool {
        let was_pending = self.pending_offsets.remove(&(topic.to_owned(), partition)).is_some();
        let Some(known) = self.offsets.get_mut(topic) else { return was_pending };
        let before = known.remove(&partition);
        self.sizes.offsets -= before.as_ref().map_or(0, |before| offset_bytes(&self.id, before));
        if known.is_empty() {
            self.offsets.remove(topic);
            self.readers.set(topic, &self.id, false);
            self.sizes.offsets -= topic_bytes(topic);
        }
        before.is_some() || was_pending
    }

    /// The group's own record, then its offsets.
    #[cfg(test)]
    pub(super) fn live_records(&self) -> impl Iterator<Item = Record> + '_ {
        let own = self.stored.clone().map(|value| Record::Group(self.id.to_string(), Some(value)));
        let offsets = self.offsets.iter().flat_map(move |(topic, known)| {
            known.iter().map(move |(partition, value)| {
                let (group, topic) = (self.id.to_string(), topic.clone());
                let key = OffsetKey { group, topic, partition: *partition };
                Record::Offset(key, Some(value.clone()))
            })
        });
        let consumers = self.consumers.iter().flat_map(|consumers| consumers.records());
        let consumers = consumers.map(|record| Record::Consumer(self.id.to_string(), record));
        own.into_iter().chain(consumers).chain(offsets)
    }

    pub(super) fn description(&self) -> Description {
        let is_stable = self.state() == State::Stable;
        let protocol = self.protocol.as_deref().filter(|_| is_stable);
        let members = self.members().iter().map(|(id, member)| DescribedMember {
            member_id: id.to_string(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: member.metadata(protocol),
            assignment: member.assignment.clone(),
        });
        Description {
            state: self.state().name(),
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            protocol: protocol.unwrap_or_default().to_owned(),
            members: members.collect(),
        }
    }
}
