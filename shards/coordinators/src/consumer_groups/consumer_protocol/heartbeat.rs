//! ConsumerGroupHeartbeat: the one request with which members of the consumer protocol join, stay and
//! leave. Part of the coordinator; pure.

use std::rc::Rc;

use super::group::ConsumerGroup;
use super::records::{ConsumerRecord, Holdings, Progress, Subscriber};
use super::{ConsumerConfig, ConsumerHeartbeat, ConsumerResponse, AWAY, JOIN, LEAVE};
use crate::consumer_groups::coordinator::{Coordinator, Turn};
use crate::consumer_groups::history::Why;
use crate::consumer_groups::types::*;
use crate::pattern::Pattern;

impl Coordinator {
    pub(crate) fn consumer_heartbeat(
        &mut self,
        now: Now,
        request: ConsumerHeartbeat,
    ) -> Result<ConsumerResponse, GroupError> {
        check_form(&request, &self.config.consumer)?;
        if self.is_share_group(&request.group) || self.streams_size(&request.group).is_some() {
            return Err(GroupError::GroupIdNotFound);
        }
        self.check_expression(&request)?;
        self.check_capacity_for_heartbeat(&request)?;
        let (group, records) = (request.group.clone(), self.out.records.len());
        let outcome = self.take_heartbeat(now, request);
        let consumers = self.groups.get_mut(group.as_str()).and_then(|it| it.consumers.as_mut());
        let is_uncounted = consumers.is_some_and(|it| std::mem::take(&mut it.is_uncounted));
        if self.out.records.len() == records && !is_uncounted {
            self.members_are_unchanged(&group);
        }
        outcome
    }

    /// What a member is assigned is counted afterwards.
    fn check_capacity_for_heartbeat(&self, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let texts = [&request.instance_id, &request.rack, &request.regex];
        let says_more = request.topics.is_some() || texts.iter().any(|text| text.is_some());
        if request.epoch < JOIN || !says_more {
            return Ok(());
        }
        let (id, none) = (request.member_id.as_str(), ConsumerGroup::default());
        let consumers =
            self.groups.get(request.group.as_str()).and_then(|it| it.consumers.as_deref());
        let consumers = consumers.unwrap_or(&none);
        let before = consumers.members.get(id).map_or(0, |it| it.subscriber.kept_bytes(id));
        let bytes = consumers.subscriber_after(request).kept_bytes(id);
        self.check_capacity(&request.group, bytes.saturating_sub(before))
    }

    fn take_heartbeat(
        &mut self,
        now: Now,
        request: ConsumerHeartbeat,
    ) -> Result<ConsumerResponse, GroupError> {
        if request.epoch == JOIN {
            self.group_or_new(&request.group);
        }
        // GROUP_ID_NOT_FOUND would end a consumer that was suspended until its group had expired.
        let unknown = if request.epoch > JOIN {
            GroupError::UnknownMemberId
        } else {
            GroupError::GroupIdNotFound
        };
        let mut turn = self.turn(&request.group, now).ok_or(unknown)?;
        match (request.epoch, &turn.group.consumers) {
            (JOIN, None) => {
                let group = request.group.clone();
                turn.upgrade_for(request).inspect_err(|_| self.drop_if_vacant(&group))
            }
            (_, None) => Err(GroupError::ClassicGroup("")),
            (LEAVE | AWAY, _) => turn.depart(&request),
            _ => turn.stay(request),
        }
    }

    /// A heartbeat is refused because the log is behind. The member is alive, and can neither commit nor
    /// confirm a revocation, so its timeouts start again. Writes no record.
    pub(crate) fn heartbeat_refused(&mut self, now: Now, request: &ConsumerHeartbeat) {
        let (id, turn) = (request.member_id.as_str(), self.turn(&request.group, now));
        let Some(mut turn) = turn.filter(|it| it.group.consumers.is_some()) else { return };
        if request.epoch > JOIN && turn.consumers().check_member(request).is_ok() {
            let is_timed = turn.consumers().members[id].rebalance.is_set();
            turn.prolong_session(id);
            turn.time_rebalance(id, is_timed);
        }
    }

    /// An expression that the group already uses is not compiled again.
    fn check_expression(&self, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
        let Some(regex) = request.regex.as_ref().filter(|it| !it.is_empty()) else { return Ok(()) };
        let group = self.groups.get(request.group.as_str()).and_then(|it| it.consumers.as_ref());
        let is_known = group.is_some_and(|it| it.matches.contains_key(regex));
        (is_known || Pattern::of_topics(regex).is_some())
            .then_some(())
            .ok_or(GroupError::InvalidRegex)
    }
}

/// The messages are Kafka's.
fn check_form(request: &ConsumerHeartbeat, config: &ConsumerConfig) -> Result<(), GroupError> {
    let is_blank = |text: &String| text.trim().is_empty();
    let joins = request.epoch == JOIN;
    let faults = [
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (is_blank(&request.group), "GroupId can't be empty."),
        (request.instance_id.as_ref().is_some_and(is_blank), "InstanceId can't be empty."),
        (request.rack.as_ref().is_some_and(is_blank), "RackId can't be empty."),
        (
            joins && request.rebalance_timeout_ms.is_none(),
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            joins && request.owned.as_ref().is_none_or(|owned| !owned.is_empty()),
            "TopicPartitions must be empty when (re-)joining.",
        ),
        (
            joins && request.topics.is_none() && request.regex.is_none(),
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
             (re-)joining.",
        ),
        (request.epoch == AWAY && request.instance_id.is_none(), "InstanceId can't be null."),
        (request.epoch < AWAY, "MemberEpoch is invalid."),
    ];
    if let Some((_, message)) = faults.into_iter().find(|(is_so, _)| *is_so) {
        return Err(GroupError::InvalidRequest(message));
    }
    if request
        .assignor
        .as_ref()
        .is_some_and(|name| config.assignors.iter().all(|it| it.name() != name))
    {
        return Err(GroupError::UnsupportedAssignor);
    }
    Ok(())
}

impl Turn<'_> {
    /// The first member of this protocol joins a classic or new group. If it is refused, the group
    /// stays as it is.
    fn upgrade_for(&mut self, request: ConsumerHeartbeat) -> Result<ConsumerResponse, GroupError> {
        let members = self.converted_members()?;
        let mut upgraded = ConsumerGroup::default();
        members.iter().cloned().for_each(|record| upgraded.apply(record));
        let (replaces, subscriber) =
            (upgraded.check_member(&request)?, upgraded.subscriber_after(&request));
        self.check_capacity(&upgraded, &request.member_id, replaces.as_deref(), &subscriber)?;
        self.upgrade(members);
        self.stay(request)
    }

    fn stay(&mut self, request: ConsumerHeartbeat) -> Result<ConsumerResponse, GroupError> {
        let (replaces, id) = (self.consumers().check_member(&request)?, request.member_id.as_str());
        // Clients send all fields after an error, when they may have missed a response.
        let is_full = request.rebalance_timeout_ms.is_some()
            && request.owned.is_some()
            && (request.topics.is_some() || request.regex.is_some());
        let subscriber = self.consumers().subscriber_after(&request);
        self.subscribe(id, replaces, subscriber, request.visible)?;
        let has_changed = self.reconcile(id, request.owned.as_ref());
        self.prolong_session(id);
        let member = &self.consumers().members[id];
        Ok(ConsumerResponse {
            epoch: member.progress.epoch,
            heartbeat_interval_ms: self.setting(
                "consumer.heartbeat.interval.ms",
                self.config.consumer.heartbeat_interval_ms,
            ),
            assignment: (has_changed || is_full).then(|| member.assigned()),
        })
    }

    fn depart(&mut self, request: &ConsumerHeartbeat) -> Result<ConsumerResponse, GroupError> {
        let id = &request.member_id;
        let member = self.consumers().member(id, request.instance_id.as_deref())?;
        if request.epoch == AWAY {
            let progress =
                Progress { epoch: AWAY, revoking: Holdings::new(), ..member.progress.clone() };
            self.write(ConsumerRecord::Progress(id.clone(), Some(progress)));
            self.time_rebalance(id, false);
        } else {
            self.remove_consumer(id, Why::Left);
        }
        Ok(ConsumerResponse { epoch: request.epoch, heartbeat_interval_ms: 0, assignment: None })
    }
}

impl ConsumerGroup {
    /// Checks the id and the epoch. Returns the static member that this one replaces.
    fn check_member(&self, request: &ConsumerHeartbeat) -> Result<Option<Rc<str>>, GroupError> {
        let instance_id = request.instance_id.as_deref();
        if request.epoch == JOIN {
            let other = self.static_member(instance_id).filter(|id| **id != request.member_id);
            let Some(owner) = other.as_ref().map(|id| &self.members[id]) else { return Ok(None) };
            let is_free = owner.progress.epoch == AWAY || owner.subscriber.classic.is_some();
            let is_new = !self.members.contains_key(request.member_id.as_str());
            return (is_free && is_new).then_some(other).ok_or(GroupError::UnreleasedInstanceId);
        }
        let progress = &self.member(&request.member_id, instance_id)?.progress;
        let owns_no_more = || {
            request
                .owned
                .as_ref()
                .is_some_and(|owned| owned.iter().all(|it| progress.assigned.contains_key(it)))
        };
        let has_missed_response =
            request.epoch == progress.previous_epoch && request.epoch < progress.epoch;
        (request.epoch == progress.epoch || has_missed_response && owns_no_more())
            .then_some(None)
            .ok_or(GroupError::FencedMemberEpoch)
    }

    /// What a member has said of itself, including this heartbeat.
    fn subscriber_after(&self, request: &ConsumerHeartbeat) -> Subscriber {
        let known = self.members.get(request.member_id.as_str()).filter(|_| request.epoch != JOIN);
        let known = known.map(|member| member.subscriber.clone()).unwrap_or_default();
        Subscriber {
            instance_id: request.instance_id.clone().or(known.instance_id),
            rack: request.rack.clone().or(known.rack),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            topics: request.topics.clone().unwrap_or(known.topics),
            regex: request.regex.clone().unwrap_or(known.regex),
            rebalance_timeout_ms: request
                .rebalance_timeout_ms
                .unwrap_or(known.rebalance_timeout_ms),
            assignor: request.assignor.clone().or(known.assignor),
            classic: None,
        }
    }
}
