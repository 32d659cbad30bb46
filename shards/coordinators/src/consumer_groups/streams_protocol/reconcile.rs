//! New epochs and targets of a streams group, the way of a member to its target, and its timers. Part of the
//! coordinator; pure.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::assignor::assign;
use super::group::StreamsGroup;
use super::layout::Layout;
use super::records::{Holding, Progress, StreamsRecord};
use super::{Role, StreamsHeartbeat, Task, Tasks};
use crate::consumer_groups::alarms::AlarmKey;
use crate::consumer_groups::coordinator::Turn;
use crate::consumer_groups::group::duration;
use crate::consumer_groups::history::Why;

const INTERVAL_DELAY: &str = "Assignment delayed due to the configured assignment interval.";

impl Turn<'_> {
    pub(super) fn raise_streams_epoch(&mut self) {
        let group = self.streams();
        let epoch = group.epoch.max(group.assignment_epoch).saturating_add(1);
        self.write_streams(StreamsRecord::Epoch(Some(epoch)));
    }

    pub(super) fn endpoints_have_changed(&mut self) {
        let [a, b, c, d, ..] = (self.new_uuid)();
        self.streams().endpoint_epoch = (i32::from_be_bytes([a, b, c, d]) & i32::MAX).max(1);
    }

    /// Runs the assignor if something has changed, unless it is delayed.
    pub(super) fn update_targets(&mut self, beat: &StreamsHeartbeat, layout: &Rc<Layout>) {
        let (version, now) = (self.catalog.version(), self.now.mono);
        let group = self.streams();
        let before = group.layout.replace((version, layout.clone()));
        let has_new_topics = before.is_none_or(|(_, it)| !Rc::ptr_eq(&it, layout) && it != *layout);
        let has_new_settings =
            group.standby_replicas.replace(beat.standby_replicas) != Some(beat.standby_replicas);
        if (has_new_topics || has_new_settings) && group.epoch == group.assignment_epoch {
            self.raise_streams_epoch();
            self.because(
                if has_new_topics { Why::TopicsChanged } else { Why::AssignorChanged },
                None,
            );
        }
        let group = self.streams();
        if group.epoch == group.assignment_epoch || group.delay.is_some_and(|(end, _)| now < end) {
            return;
        }
        let subtopologies = (0..).zip(&group.topology.subtopologies).zip(&layout.tasks);
        let tasks = subtopologies.flat_map(|((at, it), count)| {
            (0..*count).map(move |number| ((at, number), !it.state_changelog_topics.is_empty()))
        });
        let targets = assign(
            &Vec::from_iter(tasks),
            &Vec::from_iter(group.members.values()),
            beat.standby_replicas,
        );
        group.members.values_mut().zip(targets).for_each(|(member, target)| member.target = target);
        group.assignment_epoch = group.epoch;
        group.delay = Some((now + duration(beat.assignment_interval_ms), INTERVAL_DELAY));
    }

    /// Moves a member towards its target. `owned` is what it says that it owns. Returns whether its assignment has changed.
    pub(super) fn reconcile_tasks(&mut self, id: &str, owned: Option<&Tasks>) -> bool {
        let group = self.streams();
        let member = &group.members[id];
        let (progress, epoch) = (&member.progress, group.assignment_epoch);
        if member.is_reconciled(epoch) || progress.is_unconfirmed(owned) {
            return false;
        }
        let mut next = progress.reduced_to(&member.target);
        if !next.is_unconfirmed(owned) {
            next.revoking.clear();
            if next.epoch != epoch {
                (next.previous_epoch, next.epoch) = (next.epoch, epoch);
            }
            next.assigned.extend(group.free_tasks(id, &next));
            // An active task replaces the standby from which it is promoted.
            next.assigned.sort_by_key(|it| (it.task(), !it.is_active));
            next.assigned.dedup_by_key(|it| it.task());
        }
        let (has_changed, has_endpoint) =
            (next.assigned != progress.assigned, member.profile.endpoint.is_some());
        if next != *progress {
            self.write_streams(StreamsRecord::Progress(id.to_owned(), Some(next)));
            self.note_progress();
        }
        if has_changed && has_endpoint {
            self.endpoints_have_changed();
        }
        has_changed
    }

    /// Starts the session timeout again. The rebalance timeout runs while the member revokes.
    pub(super) fn time_streams_member(&mut self, id: &str, restarts_rebalance: bool) {
        let Some(member) = self.group.streams.as_mut().and_then(|it| it.members.get_mut(id)) else {
            return;
        };
        let (group, after) = (&self.group.id, |ms| self.now.mono + duration(ms));
        let due = after(member.profile.session_timeout_ms);
        self.alarms.set(&mut member.session, due, || AlarmKey::Session(group.clone(), id.into()));
        if member.progress.revoking.is_empty() {
            self.alarms.cancel(&mut member.rebalance);
        } else if restarts_rebalance || !member.rebalance.is_set() {
            let due = after(member.profile.rebalance_timeout_ms);
            self.alarms
                .set(&mut member.rebalance, due, || AlarmKey::Rebalance(group.clone(), id.into()));
        }
    }

    /// Starts the timers of a group that was loaded. Its first heartbeat begins a new epoch.
    pub(crate) fn resume_streams(&mut self) {
        let Some(group) = &mut self.group.streams else { return };
        let layout = Layout::of(&group.topology, self.catalog).ok();
        group.layout = layout.map(|it| (self.catalog.version(), Rc::new(it)));
        group.assignment_epoch = group.epoch;
        group.members.values_mut().for_each(|it| it.target = it.progress.tasks());
        let has_endpoints = group.members.values().any(|it| it.profile.endpoint.is_some());
        Vec::from_iter(group.members.keys().cloned())
            .iter()
            .for_each(|id| self.time_streams_member(id, true));
        if has_endpoints {
            self.endpoints_have_changed();
        }
    }

    pub(crate) fn streams_alarm(&mut self, id: &Rc<str>, key: AlarmKey) {
        let Some(member) = self.group.streams.as_mut().and_then(|it| it.members.get_mut(id)) else {
            return;
        };
        let (alarm, why) = match key {
            AlarmKey::Session(..) => (&mut member.session, Why::SessionTimeout),
            _ => (&mut member.rebalance, Why::RebalanceTimeout),
        };
        if self.alarms.fire(alarm, self.now.mono, key) {
            self.remove_streams_member(id, why);
        }
    }

    pub(super) fn remove_streams_member(&mut self, id: &str, why: Why) {
        self.because(why, Some(id));
        if self.streams().members[id].profile.endpoint.is_some() {
            self.endpoints_have_changed();
        }
        self.forget_streams_member(id);
        self.raise_streams_epoch();
        let group = self.streams();
        if group.members.is_empty() {
            (group.assignment_epoch, group.stopped_by, group.endpoint_epoch) =
                (group.epoch, None, 0);
            self.record_empty_time();
            self.note_progress();
        }
    }

    pub(super) fn forget_streams_member(&mut self, id: &str) {
        if let Some(member) = self.group.streams.as_mut().and_then(|it| it.members.get_mut(id)) {
            self.alarms.cancel(&mut member.session);
            self.alarms.cancel(&mut member.rebalance);
        }
        self.write_streams(StreamsRecord::Progress(id.to_owned(), None));
        self.write_streams(StreamsRecord::Profile(id.to_owned(), None));
    }
}

impl Progress {
    /// Revokes what the target lacks. Kafka Streams closes a task that an assignment omits,
    /// and loses its in-memory stores. So a demoted task is a standby at once, and a standby stays
    /// until it is promoted.
    fn reduced_to(&self, target: &Tasks) -> Progress {
        let mut next = Progress { assigned: Vec::new(), revoking: Vec::new(), ..*self };
        for held in &self.assigned {
            match target.get(&held.task()) {
                None => next.revoking.push(held.clone()),
                Some(Role::Standby) if held.is_active => {
                    next.revoking.push(held.clone());
                    next.assigned.push(Holding { is_active: false, ..*held });
                }
                Some(_) => next.assigned.push(held.clone()),
            }
        }
        next
    }

    /// Whether the member may still run something that is revoked. Silence confirms nothing.
    fn is_unconfirmed(&self, owned: Option<&Tasks>) -> bool {
        let Some(owned) = owned else { return !self.revoking.is_empty() };
        let mut reported = self.revoking.iter().filter_map(|it| owned.get_key_value(&it.task()));
        reported.any(|(task, role)| !self.permits(*task, *role))
    }
}

impl StreamsGroup {
    /// The tasks of a member's target that it lacks and can have now. No other member of its process may hold the task,
    /// and for an active task no other member may hold it as active.
    fn free_tasks(&self, id: &str, next: &Progress) -> Vec<Holding> {
        let member = &self.members[id];
        let lacks = |task: &&Task| next.holding(**task).is_none_or(|it| !it.is_in(&member.target));
        let mut wanted = BTreeSet::from_iter(member.target.keys().filter(lacks));
        for (_, other) in self.members.iter().filter(|(other, _)| other.as_ref() != id) {
            if wanted.is_empty() {
                break;
            }
            let is_neighbour = other.profile.process_id == member.profile.process_id;
            for held in other.progress.held() {
                if is_neighbour || held.is_active && held.is_in(&member.target) {
                    wanted.remove(&held.task());
                }
            }
        }
        let holding = |task @ &(subtopology, partition)| Holding {
            subtopology,
            partition,
            is_active: member.target[task] == Role::Active,
            since: next.epoch,
        };
        wanted.into_iter().map(holding).collect()
    }
}
