//! The state of a group of the consumer protocol. Everything that is stored changes only by
//! [`Group::replay_consumer`], so a coordinator and its successor have the same state. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use rt::Instant;
use uuid::Uuid;

use super::expressions::{names_bytes, Matches, Visibility};
use super::records::{ConsumerRecord, Progress, Subscriber};
use super::totals::Totals;
use super::{Assignor, Catalog, ConsumerDescription, DescribedConsumer, PartitionId, Partitions};
use crate::consumer_groups::alarms::Alarm;
use crate::consumer_groups::audiences::fingerprint;
use crate::consumer_groups::coordinator::{check_group_id, Coordinator};
use crate::consumer_groups::group::Group;
use crate::consumer_groups::memory;
use crate::consumer_groups::types::*;

#[derive(Debug, Default)]
pub(crate) struct ConsumerGroup {
    /// Each member's epoch <= `assignment_epoch` <= `epoch`.
    pub(super) epoch: i32,
    pub(super) assignment_epoch: i32,
    /// Of the subscribed topics in this epoch.
    pub(super) topics_hash: i64,
    pub(super) members: BTreeMap<Rc<str>, Consumer>,
    pub(super) totals: Totals,
    /// How many members hold a partition. More than one only while a compacted log is replayed.
    pub(super) held: BTreeMap<PartitionId, u32>,
    /// The version of the catalog from which `topics` come, and their hash; `None` if they are outdated.
    resolved: Option<(u64, i64)>,
    /// The subscribed topics that exist. Hidden ones count, so that the next coordinator has the same hash.
    pub(super) topics: BTreeMap<String, (Uuid, i32)>,
    /// The topics of each regular expression.
    pub(super) matches: BTreeMap<String, Matches>,
    /// Whether what is derived from the catalog and the ACLs may have changed its size, which writes no record.
    pub(super) is_uncounted: bool,
    /// When the assignor ran last.
    pub(super) assigned_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Consumer {
    pub subscriber: Subscriber,
    /// Of its topics and its expression.
    pub fingerprint: u64,
    pub target: Partitions,
    pub progress: Progress,
    pub session: Alarm,
    pub rebalance: Alarm,
    /// `None` until its first heartbeat at this coordinator.
    pub visibility: Option<Visibility>,
}

impl Group {
    /// Applies a record. Compaction removes records one by one, so any of the earlier ones may be missing.
    pub(crate) fn replay_consumer(&mut self, record: ConsumerRecord) {
        if matches!(record, ConsumerRecord::Epoch(Some(_))) {
            self.empty_time.outdate();
        }
        match record {
            ConsumerRecord::Epoch(None) => self.consumers = None,
            record => self.consumers.get_or_insert_default().apply(record),
        }
    }
}

impl ConsumerGroup {
    pub(super) fn apply(&mut self, record: ConsumerRecord) {
        match record {
            ConsumerRecord::Epoch(epoch) => {
                (self.epoch, self.topics_hash) = epoch.unwrap_or_default()
            }
            ConsumerRecord::AssignmentEpoch(epoch) => self.assignment_epoch = epoch.unwrap_or(0),
            ConsumerRecord::Subscriber(id, Some(subscriber)) => {
                self.set_subscriber(&id, subscriber)
            }
            ConsumerRecord::Target(id, Some(target)) => self.change(&id, |it| it.target = target),
            ConsumerRecord::Progress(id, Some(progress)) => self.set_progress(&id, progress),
            ConsumerRecord::Target(id, None) if self.members.contains_key(id.as_str()) => {
                self.change(&id, |it| it.target.clear())
            }
            ConsumerRecord::Target(_, None) => {}
            ConsumerRecord::Subscriber(id, None) | ConsumerRecord::Progress(id, None) => {
                self.set_progress(&id, Progress::default());
                let member = self.members.remove(id.as_str()).expect("it has a progress");
                self.totals.derived_bytes -= member.derived_bytes();
                if self.totals.remove(&id, &member.subscriber) {
                    self.resolved = None;
                }
            }
        }
    }

    /// Changes anything but the subscriber of a member, which is added if it is missing.
    pub(super) fn change<T>(&mut self, id: &str, change: impl FnOnce(&mut Consumer) -> T) -> T {
        let member = self.members.entry(id.into()).or_insert_with(|| {
            self.totals.add(id, &Subscriber::default());
            Consumer::default()
        });
        self.totals.change(member, change)
    }

    fn set_subscriber(&mut self, id: &str, subscriber: Subscriber) {
        let has_lost =
            self.members.get(id).is_some_and(|it| self.totals.remove(id, &it.subscriber));
        if self.totals.add(id, &subscriber) || has_lost {
            self.resolved = None;
        }
        let member = self.members.entry(id.into()).or_default();
        member.fingerprint = fingerprint((&subscriber.topics, &subscriber.regex));
        member.subscriber = subscriber;
    }

    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// An estimate of its memory.
    pub(crate) fn kept_bytes(&self) -> usize {
        let matches =
            self.matches.iter().map(|(text, it)| names_bytes(it.names.iter().chain([text])));
        // Its own maps take about as much as five members.
        self.totals.kept_bytes
            + self.totals.derived_bytes
            + matches.sum::<usize>()
            + names_bytes(self.topics.keys())
            + 5 * memory::MEMBER_BYTES
    }

    /// Kafka's name of the state.
    pub(crate) fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else if self.epoch > self.assignment_epoch {
            "Assigning"
        } else if self.is_stable() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(super) fn is_stable(&self) -> bool {
        self.members.values().all(|member| member.progress.is_stable_in(self.epoch))
    }

    /// The group epoch, if all members have reached it.
    pub(crate) fn stable_epoch(&self) -> Option<i32> {
        self.is_stable().then_some(self.epoch)
    }

    pub(crate) fn subscriber(&self, id: &str) -> Option<&Subscriber> {
        self.members.get(id).map(|member| &member.subscriber)
    }

    /// The subscribed topics that exist, as of the last assignment.
    pub(crate) fn topic_names(&self) -> impl Iterator<Item = &String> {
        self.topics.keys()
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        let is_match = |member: &Consumer| {
            let matches = self.matches.get(&member.subscriber.regex);
            matches.is_some_and(|it| it.names.contains(topic) && member.sees(topic))
        };
        self.totals.topics.count(topic) > 0
            || (!self.matches.is_empty() && self.members.values().any(is_match))
    }

    /// A member may commit with an older epoch for partitions that it has held since (KIP-1251).
    pub(crate) fn check_committer(
        &self,
        topics: &TopicIds,
        request: &Commit,
    ) -> Result<(), GroupError> {
        let member = self.member(&request.member_id, None)?;
        let (progress, is_classic) = (&member.progress, member.subscriber.classic.is_some());
        if !is_classic && !request.knows_group_id_not_found {
            return Err(GroupError::CommitVersionTooOld);
        }
        let has_held = |offset: &CommittedOffset| {
            let partition = (topics(&offset.topic).unwrap_or_default(), offset.partition);
            let since = progress.assigned.get(&partition).or(progress.revoking.get(&partition));
            since.is_some_and(|since| (*since..progress.epoch).contains(&request.generation))
        };
        match request.generation == progress.epoch || request.offsets.iter().all(has_held) {
            true => Ok(()),
            false => Err(member.stale()),
        }
    }

    /// The records that represent this state.
    #[cfg(test)]
    pub(crate) fn records(&self) -> Vec<ConsumerRecord> {
        let mut totals = Totals::default();
        for (id, member) in &self.members {
            totals.add(id, &member.subscriber);
            totals.derived_bytes += member.derived_bytes();
        }
        assert_eq!(totals, self.totals);
        let own = [
            ConsumerRecord::Epoch(Some((self.epoch, self.topics_hash))),
            ConsumerRecord::AssignmentEpoch(Some(self.assignment_epoch)),
        ];
        own.into_iter()
            .chain(self.members.iter().flat_map(|(id, member)| member.records(id)))
            .collect()
    }

    /// The member from which a request comes.
    pub(super) fn member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<&Consumer, GroupError> {
        let is_it = |it: &&Consumer| {
            instance_id.is_none() || it.subscriber.instance_id.as_deref() == instance_id
        };
        self.members.get(id).filter(is_it).ok_or_else(|| match self.static_member(instance_id) {
            Some(_) => GroupError::FencedInstanceId,
            None => GroupError::UnknownMemberId,
        })
    }

    pub(super) fn static_member(&self, instance_id: Option<&str>) -> Option<Rc<str>> {
        let first = (instance_id?.to_owned(), Rc::from(""));
        let (found, id) = self.totals.instances.range(&first..).next()?;
        (*found == first.0).then(|| id.clone())
    }

    /// The names to which a member subscribes, directly or by its regular expression.
    pub(super) fn names_of<'a>(&'a self, member: &'a Consumer) -> impl Iterator<Item = &'a String> {
        let Subscriber { topics, regex, .. } = &member.subscriber;
        let matches = std::iter::once(regex).filter_map(|it| self.matches.get(it));
        let matches = matches.flat_map(|it| it.names.difference(topics));
        topics.iter().chain(matches.filter(|name| member.sees(name)))
    }

    /// Looks up the subscribed topics if they may have changed, and returns their hash (FNV-1a).
    pub(super) fn resolve(&mut self, catalog: &dyn Catalog) -> i64 {
        let version = catalog.version();
        if let Some((_, hash)) = self.resolved.filter(|(known, _)| *known == version) {
            return hash;
        }
        self.is_uncounted = true;
        self.match_expressions(catalog);
        let named = self.totals.topics.texts();
        let names: BTreeSet<&String> =
            named.chain(self.matches.values().flat_map(|it| &it.names)).collect();
        self.topics = names
            .into_iter()
            .filter_map(|name| Some((name.clone(), catalog.topic(name)?)))
            .collect();
        let bytes = self
            .topics
            .values()
            .flat_map(|(id, count)| id.into_bytes().into_iter().chain(count.to_be_bytes()));
        let hash = bytes.fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| {
            (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
        }) as i64;
        self.resolved = Some((version, hash));
        hash
    }

    /// The one that most members name, or else the first of `offered`.
    pub(crate) fn assignor(&self, offered: &[Assignor]) -> Assignor {
        let votes = |assignor: &Assignor| self.totals.assignors.count(assignor.name());
        offered.iter().copied().rev().max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    fn set_progress(&mut self, id: &str, progress: Progress) {
        progress.held().for_each(|partition| *self.held.entry(*partition).or_default() += 1);
        let before = self.change(id, |it| std::mem::replace(&mut it.progress, progress));
        for partition in before.held() {
            let others = self.held.remove(partition).expect("it was counted") - 1;
            self.held.extend((others > 0).then_some((*partition, others)));
        }
    }
}

impl Consumer {
    pub(crate) fn records(&self, id: &str) -> [ConsumerRecord; 3] {
        [
            ConsumerRecord::Subscriber(id.to_owned(), Some(self.subscriber.clone())),
            ConsumerRecord::Target(id.to_owned(), Some(self.target.clone())),
            ConsumerRecord::Progress(id.to_owned(), Some(self.progress.clone())),
        ]
    }

    /// An estimate of its memory beside the subscriber.
    pub(super) fn derived_bytes(&self) -> usize {
        let partitions =
            self.target.len() + self.progress.assigned.len() + self.progress.revoking.len();
        partitions * memory::ITEM_BYTES + self.hidden_bytes()
    }

    pub(crate) fn assigned(&self) -> Partitions {
        self.progress.assigned.keys().copied().collect()
    }

    /// The error for a request with a wrong epoch.
    fn stale(&self) -> GroupError {
        match self.subscriber.classic {
            Some(_) => GroupError::IllegalGeneration,
            None => GroupError::StaleMemberEpoch,
        }
    }
}

impl Progress {
    pub(super) fn is_stable_in(&self, epoch: i32) -> bool {
        self.epoch == epoch && self.revoking.is_empty() && !self.waits
    }

    fn held(&self) -> impl Iterator<Item = &PartitionId> {
        self.assigned.keys().chain(self.revoking.keys())
    }
}

impl Coordinator {
    /// Checks the member id and epoch of an OffsetFetch.
    pub(crate) fn check_fetch(
        &self,
        group: &str,
        member: Option<(String, i32)>,
    ) -> Result<(), GroupError> {
        let consumers = self.groups.get(group).and_then(|group| group.consumers.as_ref());
        let Some((consumers, (id, epoch))) = consumers.zip(member) else { return Ok(()) };
        let member = consumers.member(&id, None)?;
        (member.progress.epoch == epoch).then_some(()).ok_or(member.stale())
    }

    pub(crate) fn describe_consumers(
        &self,
        group: &str,
    ) -> Result<ConsumerDescription, GroupError> {
        check_group_id(group)?;
        let group = self.groups.get(group).ok_or(GroupError::GroupIdNotFound)?;
        let group = group.consumers.as_ref().ok_or(GroupError::ClassicGroup(""))?;
        let members = group.members.iter().map(|(id, member)| DescribedConsumer {
            member_id: id.to_string(),
            epoch: member.progress.epoch,
            subscriber: member.subscriber.clone(),
            assigned: member.progress.held().copied().collect(),
            target: member.target.clone(),
        });
        Ok(ConsumerDescription {
            state: group.state(),
            epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor: group.assignor(&self.config.consumer.assignors),
            members: members.collect(),
        })
    }
}
