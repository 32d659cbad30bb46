//! The steps that members of both protocols share in a consumer group: a new epoch, a new target
//! assignment, the way of a member to its target, and its removal. Part of the coordinator; pure.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::expressions::{EXPRESSIONS_MAX, TOO_MANY_EXPRESSIONS};
use super::group::{Consumer, ConsumerGroup};
use super::records::{ConsumerRecord, Holdings, Progress, Subscriber};
use super::{Partitions, TopicFilter, JOIN};
use crate::consumer_groups::alarms::AlarmKey;
use crate::consumer_groups::audiences::audiences;
use crate::consumer_groups::coordinator::Turn;
use crate::consumer_groups::group::duration;
use crate::consumer_groups::history::Why;
use crate::consumer_groups::records::Record;
use crate::consumer_groups::types::*;
use crate::journal::max_bytes;

impl Turn<'_> {
    pub(super) fn consumers(&self) -> &ConsumerGroup {
        self.group.consumers.as_ref().expect("the group uses the consumer protocol")
    }

    pub(super) fn consumers_mut(&mut self) -> &mut ConsumerGroup {
        self.group.consumers.as_mut().expect("the group uses the consumer protocol")
    }

    /// Changes the group, and writes the change to the log.
    pub(super) fn write(&mut self, record: ConsumerRecord) {
        self.out.records.push(Record::Consumer(self.group.id.to_string(), record.clone()));
        self.group.replay_consumer(record);
    }

    pub(super) fn setting(&self, name: &str, default: i32) -> i32 {
        self.catalog.setting(&self.group.id, name).unwrap_or(default)
    }

    /// Adds or changes a member, and brings the targets up to date. A static member takes over
    /// the partitions of the one that it `replaces`. Its regular expression matches only `visible` topics.
    pub(super) fn subscribe(
        &mut self,
        id: &str,
        replaces: Option<Rc<str>>,
        subscriber: Subscriber,
        visible: Option<TopicFilter>,
    ) -> Result<(), GroupError> {
        self.check_capacity(self.consumers(), id, replaces.as_deref(), &subscriber)?;
        let known = self
            .consumers()
            .members
            .get(replaces.as_deref().unwrap_or(id))
            .map(|it| &it.subscriber);
        let has_news = match known {
            Some(it) => (&it.topics, &it.regex) != (&subscriber.topics, &subscriber.regex),
            None => !subscriber.topics.is_empty() || !subscriber.regex.is_empty(),
        };
        let (is_known, mut has_new_assignor) = (known.is_some(), false);
        if known != Some(&subscriber) || replaces.is_some() {
            let record = ConsumerRecord::Subscriber(id.to_owned(), Some(subscriber));
            let before = self.consumers().assignor(&self.config.consumer.assignors);
            replaces.into_iter().for_each(|old| self.rename_consumer(&old, id));
            self.write(record);
            has_new_assignor = before != self.consumers().assignor(&self.config.consumer.assignors);
        }
        let (catalog, group) = (self.catalog, self.consumers_mut());
        group.resolve(catalog);
        let has_news = group.set_filter(id, visible) || has_news;
        if has_news || has_new_assignor {
            let change = if has_news { Why::SubscriptionChanged } else { Why::AssignorChanged };
            self.because(if is_known { change } else { Why::Joined }, Some(id));
        }
        self.refresh(has_news || has_new_assignor);
        // A member must not keep a topic that it has left until the next assignment is due.
        let is_urgent = has_news && is_known;
        let interval = self.setting(
            "consumer.assignment.interval.ms",
            self.config.consumer.assignment_interval_ms,
        );
        let group = self.consumers();
        let is_due =
            group.assigned_at.is_none_or(|last| self.now.mono >= last + duration(interval));
        if group.epoch > group.assignment_epoch && (is_due || is_urgent) {
            self.assign_targets();
        }
        Ok(())
    }

    /// Checks that `group` stays within its limits if a member subscribes like this.
    pub(super) fn check_capacity(
        &self,
        group: &ConsumerGroup,
        id: &str,
        replaces: Option<&str>,
        subscriber: &Subscriber,
    ) -> Result<(), GroupError> {
        let old_id = replaces.unwrap_or(id);
        let known = group.members.get(old_id).map(|it| &it.subscriber);
        if known == Some(subscriber) && replaces.is_none() {
            return Ok(());
        }
        if known.is_none() && group.size() >= self.config.consumer.max_size {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let record = ConsumerRecord::Subscriber(id.to_owned(), Some(subscriber.clone()));
        if max_bytes(&record.encode(&self.group.id)) > self.batch_max_bytes {
            return Err(GroupError::GroupTooLarge);
        }
        let (bytes, old_bytes) = (subscriber.size_bytes(id), known.map(|it| it.size_bytes(old_id)));
        // The limit may have been lowered. The members that are there can stay.
        let grows = old_bytes.is_none_or(|old| bytes > old);
        if grows && !self.may_keep(group.totals.size_bytes - old_bytes.unwrap_or(0) + bytes) {
            return Err(GroupError::GroupMaxSizeReached);
        }
        let (used, old) = (&group.totals.expressions, known.and_then(Subscriber::expression));
        let of_others = used.texts().filter(|it| used.count(it) > usize::from(old == Some(it)));
        match BTreeSet::from_iter(of_others.chain(subscriber.expression())).len() <= EXPRESSIONS_MAX
        {
            true => Ok(()),
            false => Err(GroupError::InvalidRequest(TOO_MANY_EXPRESSIONS)),
        }
    }

    fn rename_consumer(&mut self, old: &str, new: &str) {
        let Consumer { subscriber, target, progress, .. } = &self.consumers().members[old];
        let assigned = progress.assigned.keys().map(|partition| (*partition, JOIN)).collect();
        let progress = Progress { assigned, ..Progress::default() };
        let member = Consumer {
            subscriber: subscriber.clone(),
            target: target.clone(),
            progress,
            ..Consumer::default()
        };
        self.forget_consumer(old);
        member.records(new).into_iter().for_each(|record| self.write(record));
    }

    /// Begins a new group epoch if members or subscribed topics have changed.
    pub(super) fn refresh(&mut self, members_have_changed: bool) {
        let (catalog, group) = (self.catalog, self.consumers_mut());
        let hash = group.resolve(catalog);
        if members_have_changed || hash != group.topics_hash {
            let epoch = group.epoch.saturating_add(1);
            self.write(ConsumerRecord::Epoch(Some((epoch, hash))));
            if !members_have_changed {
                self.because(Why::TopicsChanged, None);
            }
        }
    }

    fn assign_targets(&mut self) {
        let group = self.consumers();
        let mut members: Vec<(&Rc<str>, &Consumer)> = group.members.iter().collect();
        // A static member keeps its place when it returns with another id.
        members.sort_by_key(|(_, it)| {
            (it.subscriber.instance_id.is_none(), &it.subscriber.instance_id)
        });
        let names =
            members.iter().map(|(_, it)| ((it.fingerprint, it.hidden()), group.names_of(it)));
        let audiences = audiences(names, &group.topics);
        let previous: Vec<&Partitions> = members.iter().map(|(_, member)| &member.target).collect();
        let targets = group.assignor(&self.config.consumer.assignors).assign(&audiences, &previous);
        let changed =
            members.iter().zip(targets).filter(|((_, member), target)| member.target != *target);
        let mut records: Vec<_> = changed
            .map(|((id, _), target)| ConsumerRecord::Target(id.to_string(), Some(target)))
            .collect();
        records.push(ConsumerRecord::AssignmentEpoch(Some(group.epoch)));
        records.into_iter().for_each(|record| self.write(record));
        self.consumers_mut().assigned_at = Some(self.now.mono);
    }

    /// Moves a member towards its target. `owned` is what it says that it owns. Returns whether its
    /// assignment has changed.
    pub(super) fn reconcile(&mut self, id: &str, owned: Option<&Partitions>) -> bool {
        let group = self.consumers();
        let Consumer { target, progress, .. } = &group.members[id];
        // Silence confirms nothing.
        let may_own =
            |some: &Holdings| some.keys().any(|it| owned.is_none_or(|owned| owned.contains(it)));
        if progress.is_stable_in(group.assignment_epoch) || may_own(&progress.revoking) {
            return false;
        }
        let (assigned, revoking) =
            progress.assigned.iter().partition(|(it, _)| target.contains(it));
        let mut next = Progress { assigned, revoking, waits: false, ..*progress };
        if !may_own(&next.revoking) {
            next.revoking.clear();
            if next.epoch != group.assignment_epoch {
                (next.previous_epoch, next.epoch) = (next.epoch, group.assignment_epoch);
            }
            let free = target
                .iter()
                .filter(|it| !group.held.contains_key(it) || progress.revoking.contains_key(it));
            next.assigned.extend(free.map(|partition| (*partition, group.assignment_epoch)));
            next.waits = next.assigned.len() < target.len();
        }
        let (has_changed, revokes) =
            (!next.assigned.keys().eq(progress.assigned.keys()), !next.revoking.is_empty());
        if next != *progress {
            self.write(ConsumerRecord::Progress(id.to_owned(), Some(next)));
            self.time_rebalance(id, revokes);
            self.note_progress();
        }
        has_changed
    }

    /// The member has sent something: its session timeout starts again.
    pub(super) fn prolong_session(&mut self, id: &str) {
        let usual_ms =
            self.setting("consumer.session.timeout.ms", self.config.consumer.session_timeout_ms);
        let Some(member) = self.group.consumers.as_mut().and_then(|it| it.members.get_mut(id))
        else {
            return;
        };
        let timeout_ms =
            member.subscriber.classic.as_ref().map_or(usual_ms, |it| it.session_timeout_ms);
        let key = || AlarmKey::Session(self.group.id.clone(), id.into());
        self.alarms.set(&mut member.session, self.now.mono + duration(timeout_ms), key);
    }

    /// Starts or stops the rebalance timeout of a member.
    pub(super) fn time_rebalance(&mut self, id: &str, runs: bool) {
        let Some(member) = self.group.consumers.as_mut().and_then(|it| it.members.get_mut(id))
        else {
            return;
        };
        let due = self.now.mono + duration(member.subscriber.rebalance_timeout_ms);
        match runs {
            true => self.alarms.set(&mut member.rebalance, due, || {
                AlarmKey::Rebalance(self.group.id.clone(), id.into())
            }),
            false => self.alarms.cancel(&mut member.rebalance),
        }
    }

    /// Starts the timers of all members, after the group was loaded or converted.
    pub(crate) fn resume_consumers(&mut self) {
        let Some(group) = &mut self.group.consumers else { return };
        group.resolve(self.catalog);
        let members =
            group.members.iter().map(|(id, it)| (id.clone(), !it.progress.revoking.is_empty()));
        for (id, revokes) in members.collect::<Vec<_>>() {
            self.prolong_session(&id);
            self.time_rebalance(&id, revokes);
        }
    }

    pub(crate) fn consumer_alarm(&mut self, id: &Rc<str>, key: AlarmKey) {
        let Some(member) = self.group.consumers.as_mut().and_then(|it| it.members.get_mut(id))
        else {
            return;
        };
        let (alarm, why) = if matches!(key, AlarmKey::Session(..)) {
            (&mut member.session, Why::SessionTimeout)
        } else {
            (&mut member.rebalance, Why::RebalanceTimeout)
        };
        if self.alarms.fire(alarm, self.now.mono, key) {
            self.remove_consumer(id, why);
        }
    }

    /// A member has left or has timed out. The group may use the classic protocol afterwards.
    pub(super) fn remove_consumer(&mut self, id: &str, why: Why) {
        self.because(why, Some(id));
        if self.group.consumers.is_none() || self.downgrade(Some(id)) {
            self.remove_member(id);
            return self.rebalance();
        }
        self.forget_consumer(id);
        self.refresh(true);
        if self.consumers().members.is_empty() {
            let epoch = self.consumers().epoch;
            self.write(ConsumerRecord::AssignmentEpoch(Some(epoch)));
            self.record_empty_time();
            self.note_progress();
        }
    }

    /// Removes all records of the consumer protocol, if the group has any.
    pub(crate) fn dissolve_consumers(&mut self) {
        let Some(group) = &self.group.consumers else { return };
        for id in group.members.keys().cloned().collect::<Vec<_>>() {
            self.forget_consumer(&id);
        }
        self.write(ConsumerRecord::AssignmentEpoch(None));
        self.write(ConsumerRecord::Epoch(None));
    }

    fn forget_consumer(&mut self, id: &str) {
        let Some(member) = self.group.consumers.as_mut().and_then(|it| it.members.get_mut(id))
        else {
            return;
        };
        self.alarms.cancel(&mut member.session);
        self.alarms.cancel(&mut member.rebalance);
        self.write(ConsumerRecord::Progress(id.to_owned(), None));
        self.write(ConsumerRecord::Target(id.to_owned(), None));
        self.write(ConsumerRecord::Subscriber(id.to_owned(), None));
    }
}
