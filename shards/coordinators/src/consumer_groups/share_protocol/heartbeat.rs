//! ShareGroupHeartbeat: how members join, stay, get their partitions and leave. Part of the coordinator; pure.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::assignor::assign;
use super::group::{window_bytes, ShareGroup};
use super::records::ShareRecord;
use super::{ShareHeartbeat, Subscription, Window, MEMBER_ID_MAX_BYTES};
use crate::consumer_groups::alarms::AlarmKey;
use crate::consumer_groups::audiences::audiences;
use crate::consumer_groups::consumer_protocol::{Partitions, JOIN, LEAVE};
use crate::consumer_groups::coordinator::{Coordinator, Turn};
use crate::consumer_groups::group::duration;
use crate::consumer_groups::history::Why;
use crate::consumer_groups::memory::ITEM_BYTES;
use crate::consumer_groups::types::{GroupError, Now};
use crate::journal::max_bytes;

impl Coordinator {
    /// Returns the member's epoch, and its partitions unless it knows them.
    pub(crate) fn share_heartbeat(
        &mut self,
        now: Now,
        request: ShareHeartbeat,
    ) -> Result<(i32, Option<Partitions>), GroupError> {
        check_form(&request)?;
        let (none, id) = (ShareGroup::default(), request.member_id.as_str());
        let group = self.find_share_group(&request.group)?.unwrap_or(&none);
        group.check_member(&request)?;
        let subscription = group.subscription_after(&request);
        let is_changed = request.epoch != LEAVE && group.subscription(id) != Some(&subscription);
        if is_changed {
            self.check_subscription(group, &request, &subscription)?;
        }
        self.group_or_new(&request.group);
        let mut turn = self.turn(&request.group, now).expect("the group was created above");
        let records = turn.encoded.len();
        if request.epoch == LEAVE {
            turn.remove_share_member(id, Why::Left);
            return Ok((LEAVE, None));
        }
        if is_changed {
            turn.subscribe_share_member(id, subscription);
        }
        turn.update_assignments(request.assignment_interval_ms);
        turn.prolong_share_session(id);
        let outcome = turn.share_group().reconcile(&request);
        if turn.encoded.len() == records {
            self.members_are_unchanged(&request.group);
        }
        Ok(outcome)
    }

    /// A heartbeat is rejected because the log is behind. The member is alive, so its session timeout starts again.
    pub(crate) fn share_heartbeat_refused(&mut self, now: Now, request: &ShareHeartbeat) {
        if let Some(mut turn) = self.turn(&request.group, now) {
            turn.prolong_share_session(&request.member_id);
        }
    }

    fn check_subscription(
        &self,
        group: &ShareGroup,
        request: &ShareHeartbeat,
        subscription: &Subscription,
    ) -> Result<(), GroupError> {
        let known = group.subscription(&request.member_id);
        if known.is_none() && group.size() >= request.max_size {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let record = ShareRecord::Member(request.member_id.clone(), Some(subscription.clone()));
        if max_bytes(&record.encode(&request.group)) > self.batch_max_bytes {
            return Err(GroupError::GroupTooLarge);
        }
        let topics = subscription.topics.iter().filter_map(|name| self.catalog.topic(name));
        let windows: usize = topics.map(|topic| group.missing_windows(topic).count()).sum();
        let bytes = subscription.kept_bytes() + windows * window_bytes(&request.group);
        self.check_capacity(
            &request.group,
            bytes.saturating_sub(known.map_or(0, |it| it.kept_bytes())),
        )
    }
}

/// The messages are Kafka's.
fn check_form(request: &ShareHeartbeat) -> Result<(), GroupError> {
    let is_blank = |text: &String| text.trim().is_empty();
    let has_topics = request.topics.as_ref().is_some_and(|topics| !topics.is_empty());
    let faults = [
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (request.member_id.len() > MEMBER_ID_MAX_BYTES, "MemberId can't be longer than 36 bytes."),
        (is_blank(&request.group), "GroupId can't be empty."),
        (request.rack.as_ref().is_some_and(is_blank), "RackId can't be empty."),
        (
            request.epoch == JOIN && !has_topics,
            "SubscribedTopicNames must be set in first request.",
        ),
        (request.epoch < LEAVE, "MemberEpoch is invalid."),
    ];
    let fault = faults.into_iter().find(|(is_so, _)| *is_so);
    fault.map_or(Ok(()), |(_, message)| Err(GroupError::InvalidRequest(message)))
}

impl ShareGroup {
    fn check_member(&self, request: &ShareHeartbeat) -> Result<(), GroupError> {
        if request.epoch == JOIN {
            return Ok(());
        }
        let member = self.members.get(request.member_id.as_str());
        let is_valid = match member.ok_or(GroupError::UnknownMemberId)?.epochs {
            Some(epochs) => epochs.contains(&request.epoch),
            None => request.epoch <= self.epoch,
        };
        (is_valid || request.epoch == LEAVE).then_some(()).ok_or(GroupError::FencedMemberEpoch)
    }

    fn subscription_after(&self, request: &ShareHeartbeat) -> Subscription {
        let known = self.subscription(&request.member_id).cloned().unwrap_or_default();
        Subscription {
            rack: request.rack.clone().or(known.rack),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            topics: request.topics.clone().unwrap_or(known.topics),
            session_timeout_ms: request.session_timeout_ms,
        }
    }

    /// A member may have missed a response if its epoch is old, or if it sends all fields.
    fn reconcile(&mut self, request: &ShareHeartbeat) -> (i32, Option<Partitions>) {
        let member = self.members.get_mut(request.member_id.as_str()).expect("it was checked");
        let has_missed = member.epochs.is_none_or(|[epoch, _]| epoch != request.epoch);
        let knows = member.is_told && !has_missed && request.topics.is_none();
        if member.epochs.is_none_or(|[epoch, _]| epoch != self.epoch) {
            member.epochs = Some([self.epoch, request.epoch]);
        }
        member.is_told = true;
        (self.epoch, (!knows).then(|| member.assigned.clone()))
    }
}

impl Turn<'_> {
    fn subscribe_share_member(&mut self, id: &str, subscription: Subscription) {
        let known = self.group.share_group.as_ref().and_then(|it| it.subscription(id));
        let why = match known {
            None => Some(Why::Joined),
            Some(it) => (it.topics != subscription.topics).then_some(Why::SubscriptionChanged),
        };
        self.write_share(ShareRecord::Member(id.to_owned(), Some(subscription)));
        let Some(why) = why else { return };
        self.because(why, Some(id));
        let group = self.share_group();
        group.is_assigned = false;
        if why == Why::SubscriptionChanged {
            // A member must not keep a topic that it has left until the next assignment is due.
            group.assigned_at = None;
        }
    }

    fn remove_share_member(&mut self, id: &str, why: Why) {
        self.because(why, Some(id));
        let group = self.group.share_group.as_mut().expect("it is a share group");
        group.members.get_mut(id).into_iter().for_each(|it| self.alarms.cancel(&mut it.session));
        group.is_assigned = false;
        self.write_share(ShareRecord::Member(id.to_owned(), None));
        if self.share_group().members.is_empty() {
            self.update_assignments(0);
        }
    }

    /// Runs the assignor if members or topics have changed, unless it has run within the interval.
    fn update_assignments(&mut self, interval_ms: i32) {
        let (catalog, now) = (self.catalog, self.now.mono);
        let group = self.share_group();
        if group.catalog_version.replace(catalog.version()) != Some(catalog.version()) {
            let mut topics = BTreeMap::new();
            for name in group.subscribed.texts() {
                topics.extend(catalog.topic(name).map(|topic| (name.clone(), topic)));
            }
            if std::mem::replace(&mut group.topics, topics) != group.topics && group.is_assigned {
                group.is_assigned = false;
                self.because(Why::TopicsChanged, None);
            }
        }
        let group = self.share_group();
        if group.is_assigned || group.assigned_at.is_some_and(|at| now < at + duration(interval_ms))
        {
            return;
        }
        (group.is_assigned, group.assigned_at) = (true, Some(now));
        group.assign();
        let (epoch, topics) = (group.epoch.saturating_add(1), group.topics.clone());
        self.write_share(ShareRecord::Epoch(Some(epoch)));
        for topic in topics.into_values() {
            // All records of a partition that was added are new to the group.
            let is_known = self.share_group().partitions_of(topic.0).next().is_some();
            self.add_windows(topic, Window { start: is_known.then_some(0), runs: Vec::new() });
        }
        self.note_progress();
    }

    fn prolong_share_session(&mut self, id: &str) {
        let member = self.group.share_group.as_mut().and_then(|it| it.members.get_mut(id));
        let Some(member) = member else { return };
        let due = self.now.mono + duration(member.subscription.session_timeout_ms);
        let key = || AlarmKey::Session(self.group.id.clone(), id.into());
        self.alarms.set(&mut member.session, due, key);
    }

    /// Starts the sessions of a group that was loaded, and assigns its partitions.
    pub(crate) fn resume_share_group(&mut self) {
        let Some(group) = self.group.share_group.as_ref().filter(|it| it.size() > 0) else {
            return;
        };
        Vec::from_iter(group.members.keys().cloned())
            .iter()
            .for_each(|id| self.prolong_share_session(id));
        self.update_assignments(0);
    }

    pub(crate) fn share_alarm(&mut self, id: &Rc<str>, key: AlarmKey) {
        let member = self.group.share_group.as_mut().and_then(|it| it.members.get_mut(id));
        if member.is_some_and(|it| self.alarms.fire(&mut it.session, self.now.mono, key)) {
            self.remove_share_member(id, Why::SessionTimeout);
        }
    }
}

impl ShareGroup {
    fn assign(&mut self) {
        let names = self.members.values().map(|it| (it.fingerprint, it.subscription.topics.iter()));
        let partitions = |(id, count)| (0..count).map(move |number| (id, number));
        let subscribed = audiences(names, &self.topics)
            .into_iter()
            .map(|(members, topics)| (members, topics.into_iter().flat_map(partitions).collect()));
        let subscribed = BTreeMap::from_iter(subscribed);
        let targets =
            assign(&subscribed, &Vec::from_iter(self.members.values().map(|it| &it.assigned)));
        for (member, target) in self.members.values_mut().zip(targets) {
            member.is_told &= member.assigned == target;
            self.members_bytes += target.len() * ITEM_BYTES;
            self.members_bytes -= member.assigned.len() * ITEM_BYTES;
            member.assigned = target;
        }
    }
}
