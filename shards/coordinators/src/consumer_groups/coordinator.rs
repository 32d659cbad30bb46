//! The coordinator of the groups of one partition of `__consumer_offsets`: a synchronous state
//! machine of both group protocols and of committed offsets. It belongs to the shard that
//! leads the partition.
//!
//! **Events** take the time as an argument and return their response: [`Coordinator::heartbeat`],
//! [`leave`](Coordinator::leave), [`commit`](Coordinator::commit), the deletions, and
//! [`tick`](Coordinator::tick), which the owner calls at the time
//! [`next_alarm`](Coordinator::next_alarm). [`join`](Coordinator::join) and
//! [`sync`](Coordinator::sync) may wait: they get their responses under their token. **Actions** are
//! collected: after every event the owner takes them with
//! [`take_output`](Coordinator::take_output). **Getters** change nothing.
//!
//! State changes when the event happens, before its records are in the log. So no response may be
//! sent before all records that were output until then are committed; and if an append fails, the
//! owner drops the coordinator and loads another from the log. Loading:
//! [`replay`](Coordinator::replay) each record, then [`loaded`](Coordinator::loaded) once. The
//! result has the same live records as the coordinator that wrote
//! the log.
//!
//! It reads no clock, draws no random number, and iterates in the order of ids or of joining.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use net::state_limits::StateLimit;
use rt::Instant;
use uuid::Uuid;

use super::alarms::{AlarmKey, Alarms};
use super::consumer_protocol::{Catalog, ConsumerConfig};
use super::group::Group;
use super::history::{History, Why};
use super::readers::Readers;
use super::records::{GroupValue, OffsetKey, Record, RecordError};
use super::share_protocol::change_records::ChangeRecord;
use super::share_protocol::records::ShareRecord;
use super::streams_protocol::records::StreamsRecord;
use super::types::*;
use crate::journal::{RawRecord, BATCH_OVERHEAD_BYTES};

/// The broker's settings for groups; with Kafka's names and defaults, except for the delay: 0 as in
/// the server.properties that Kafka ships.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupsConfig {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`
    pub initial_rebalance_delay: Duration,
    /// `group.max.size`
    pub max_size: usize,
    /// How long a new member may wait for its first response. Until then it has no id for heartbeats,
    /// so nobody can tell whether it still waits.
    pub new_member_timeout: Duration,
    /// `offset.metadata.max.bytes`, counted like Kafka in UTF-16 units.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub retention_check_interval: Duration,
    /// `group.consumer.*`
    pub consumer: ConsumerConfig,
}

impl Default for GroupsConfig {
    fn default() -> GroupsConfig {
        GroupsConfig {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay: Duration::ZERO,
            max_size: usize::MAX,
            new_member_timeout: Duration::from_secs(300),
            offset_metadata_max: 4096,
            offsets_retention_ms: 10_080 * 60_000,
            retention_check_interval: Duration::from_secs(600),
            consumer: ConsumerConfig::default(),
        }
    }
}

/// The longest string that a record can hold.
pub(super) const STRING_MAX_BYTES: usize = i16::MAX as usize;

/// The limit for the protocols and subscriptions that a group keeps of its members, as a multiple of
/// the largest record. Only one protocol of a classic member is stored; most have two or three.
const KEPT_RECORDS_MAX: usize = 8;

/// The maximum number of member ids per group that were assigned and are not used yet.
pub(super) const PENDING_MAX: usize = 10_000;

/// The most members in one LeaveGroup. Each may cost a search among all members.
const LEAVING_MAX: usize = 10_000;
/// Groups with longer names have no metrics, where each series repeats the name.
const SHOWN_NAME_MAX_BYTES: usize = 512;

/// Sixteen random bytes for a member id.
pub(crate) type UuidSource = Box<dyn FnMut() -> [u8; 16]>;

pub(crate) struct Coordinator {
    pub(super) config: GroupsConfig,
    pub(super) groups: BTreeMap<Rc<str>, Group>,
    pub(super) alarms: Alarms,
    pub(super) out: Output,
    /// Further records of the output, which are no [`Record`]s: those of share and streams groups,
    /// and of `expiry`.
    pub(super) encoded: Vec<RawRecord>,
    /// The keys of pending offsets, by producer id.
    pub(super) open_transactions: BTreeMap<i64, BTreeSet<OffsetKey>>,
    pub(super) catalog: Rc<dyn Catalog>,
    pub(super) state_limit: StateLimit,
    /// The user whose request is being handled.
    pub(super) actor: Option<net::holders::Holder>,
    /// The groups whose memory must be counted again, and whether their members may have changed.
    pub(super) touched: BTreeMap<Rc<str>, bool>,
    /// The groups without members and offsets, when they were last counted.
    pub(super) deserted: BTreeSet<Rc<str>>,
    pub(super) readers: Readers,
    pub(super) history: History,
    pub(super) new_uuid: UuidSource,
    pub(super) batch_max_bytes: usize,
}

/// One group during one event, with everything that the event may change.
pub(super) struct Turn<'a> {
    pub(super) group: &'a mut Group,
    pub(super) alarms: &'a mut Alarms,
    pub(super) out: &'a mut Output,
    pub(super) encoded: &'a mut Vec<RawRecord>,
    pub(super) history: &'a mut History,
    pub(super) config: &'a GroupsConfig,
    pub(super) new_uuid: &'a mut UuidSource,
    pub(super) catalog: &'a dyn Catalog,
    pub(super) now: Now,
    pub(super) batch_max_bytes: usize,
}

impl Coordinator {
    pub(crate) fn new(
        config: GroupsConfig,
        new_uuid: UuidSource,
        catalog: Rc<dyn Catalog>,
    ) -> Coordinator {
        let (groups, alarms, out) = (BTreeMap::new(), Alarms::default(), Output::default());
        Coordinator {
            config,
            groups,
            alarms,
            out,
            encoded: Vec::new(),
            open_transactions: BTreeMap::new(),
            catalog,
            new_uuid,
            batch_max_bytes: usize::MAX,
            state_limit: StateLimit::default(),
            actor: None,
            touched: BTreeMap::new(),
            deserted: BTreeSet::new(),
            readers: Readers::default(),
            history: History::default(),
        }
    }

    /// Sets the longest batch that may be written from now on. A group that does not fit cannot be
    /// stored, so requests that would make it too large are refused.
    pub(crate) fn set_batch_max_bytes(&mut self, max_bytes: usize) {
        self.batch_max_bytes = max_bytes;
    }

    /// Takes effect with the next event.
    pub(crate) fn set_config(&mut self, config: GroupsConfig) {
        self.config = config;
    }

    /// Applies a record of the log. To be called in the order of the log, before
    /// [`loaded`](Self::loaded).
    pub(crate) fn replay(&mut self, record: Record) {
        match record {
            Record::Offset(OffsetKey { group, topic, partition }, Some(mut value)) => {
                if value.topic_id.is_nil() {
                    // Release 444127c stored none. No later topic with this name may inherit the offset.
                    value.topic_id = self.catalog.first_topic(&topic).unwrap_or(Uuid::max());
                }
                self.group_or_new(&group).set_offset(topic, partition, value);
            }
            Record::Offset(OffsetKey { group, topic, partition }, None) => {
                if let Some(found) = self.groups.get_mut(group.as_str()) {
                    found.forget_offset(&topic, partition);
                }
                self.drop_if_vacant(&group);
            }
            Record::Group(group, Some(value)) => self.group_or_new(&group).restore(value),
            Record::Group(group, None) => {
                self.group_or_new(&group).clear_classic();
                self.drop_if_vacant(&group);
            }
            Record::Consumer(group, record) => {
                self.group_or_new(&group).replay_consumer(record);
                self.drop_if_vacant(&group);
            }
        }
    }

    /// The same for the records that are no [`Record`]s.
    pub(super) fn replay_encoded(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), RecordError> {
        match ShareRecord::decode(key, value) {
            Err(RecordError::UnknownKey(_)) => match StreamsRecord::decode(key, value) {
                Err(RecordError::UnknownKey(_)) => match ChangeRecord::decode(key, value) {
                    Err(RecordError::UnknownKey(_)) => self.replay_empty_time(key, value),
                    decoded => decoded.map(|(group, it)| self.replay_change(&group, it)),
                },
                decoded => decoded.map(|(group, it)| self.replay_streams(&group, it)),
            },
            decoded => decoded.map(|(group, it)| self.replay_share(&group, it)),
        }
    }

    /// All records of the log were replayed: sessions begin, and groups with more members than
    /// `group.max.size` rebalance.
    pub(crate) fn loaded(&mut self, now: Now) {
        let ids: Vec<Rc<str>> = self.groups.keys().cloned().collect();
        for id in ids {
            let mut turn = self.turn(&id, now).expect("listed");
            turn.resume_consumers();
            turn.resume_share_group();
            turn.resume_streams();
            for member_id in turn.group.member_ids() {
                turn.heard_from(&member_id);
            }
            if turn.group.members().len() > turn.config.max_size {
                turn.because(Why::TooLarge, None);
                turn.rebalance();
            }
            if turn.group.has_no_state() {
                // An older release leaves this record behind when it deletes a group.
                turn.forget_empty_time();
                self.groups.remove(&id);
            }
        }
    }

    /// When the owner has to call [`tick`](Self::tick), if no other event comes before.
    pub(crate) fn next_alarm(&self) -> Option<Instant> {
        self.alarms.next()
    }

    /// Handles all alarms that are due.
    pub(crate) fn tick(&mut self, now: Now) {
        while let Some(key) = self.alarms.pop(now.mono) {
            let group = match &key {
                AlarmKey::Session(group, _)
                | AlarmKey::Rebalance(group, _)
                | AlarmKey::Join(group)
                | AlarmKey::Sync(group) => group.clone(),
            };
            if let Some(mut turn) = self.turn(&group, now) {
                turn.alarm(key);
            }
            self.drop_if_vacant(&group);
        }
    }

    /// Notes the reason that the client of the next event has given (KIP-800).
    pub(crate) fn explain(&mut self, reason: &str) {
        self.history.set_client_reason(Some(reason));
    }

    /// Returns the records to append and the responses to send since the last call.
    pub(crate) fn take_output(&mut self) -> Output {
        self.history.set_client_reason(None);
        self.count();
        std::mem::take(&mut self.out)
    }

    /// The records that follow those of [`take_output`](Self::take_output).
    pub(super) fn take_encoded(&mut self) -> Vec<RawRecord> {
        std::mem::take(&mut self.encoded)
    }

    /// The records that represent this state, without share and streams groups, ordered by group id: compaction must keep them. State
    /// that exists only in memory is not part of it.
    #[cfg(test)]
    pub(crate) fn live_records(&self) -> impl Iterator<Item = Record> + '_ {
        self.groups.values().flat_map(Group::live_records)
    }

    pub(crate) fn join(&mut self, now: Now, token: Token, request: Join) {
        if let Err(error) = self.check_join(&request) {
            let response = JoinResponse::error(&request.member_id, error);
            return self.out.responses.push(Response::Join(token, response));
        }
        let is_unknown = request.member_id.is_empty();
        if !is_unknown && !self.groups.contains_key(request.group.as_str()) {
            let response = JoinResponse::error(&request.member_id, GroupError::UnknownMemberId);
            return self.out.responses.push(Response::Join(token, response));
        }
        let id = request.group.clone();
        self.group_or_new(&id);
        let mut turn = self.turn(&id, now).expect("the group was created above");
        turn.dissolve_streams();
        turn.join(token, request);
        self.drop_if_vacant(&id);
    }

    fn check_join(&self, request: &Join) -> Result<(), GroupError> {
        let limits = self.config.min_session_timeout_ms..=self.config.max_session_timeout_ms;
        check_group_and_session(request, limits)?;
        let instance_bytes = request.instance_id.as_ref().map_or(0, String::len);
        let longest = request.protocols.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        // The member id contains the instance id, and all of them must fit into a record.
        let fits = instance_bytes.max(longest).max(request.protocol_type.len())
            <= STRING_MAX_BYTES - super::rebalance::MEMBER_ID_SUFFIX_BYTES;
        let has_streams_members = self.streams_size(&request.group).is_some_and(|size| size > 0);
        let is_possible = fits && !self.is_share_group(&request.group) && !has_streams_members;
        is_possible.then_some(()).ok_or(GroupError::InconsistentGroupProtocol)?;
        self.check_capacity_for_join(request)
    }

    pub(crate) fn sync(&mut self, now: Now, token: Token, request: Sync) {
        let error = match check_group_id(&request.group)
            .and_then(|()| self.check_capacity_for_sync(&request))
        {
            Err(error) => error,
            Ok(()) => match self.turn(&request.group, now) {
                Some(mut turn) if turn.group.consumers.is_some() => {
                    return turn.sync_consumer(token, &request)
                }
                Some(mut turn) => return turn.sync(token, request),
                None => GroupError::UnknownMemberId,
            },
        };
        self.out.responses.push(Response::Sync(token, SyncResponse::error(error)));
    }

    pub(crate) fn heartbeat(&mut self, now: Now, request: &Heartbeat) -> Result<(), GroupError> {
        check_group_id(&request.group)?;
        let mut turn = self.turn(&request.group, now).ok_or(GroupError::UnknownMemberId)?;
        let outcome = match turn.group.consumers {
            Some(_) => turn.classic_heartbeat(request),
            None => turn.heartbeat(request),
        };
        self.members_are_unchanged(&request.group);
        outcome
    }

    /// The outcome for each member, in order.
    pub(crate) fn leave(
        &mut self,
        now: Now,
        group: &str,
        members: &[Leaving],
    ) -> Result<Vec<Result<(), GroupError>>, GroupError> {
        check_group_id(group)?;
        if members.len() > LEAVING_MAX {
            return Err(GroupError::InvalidRequest("A request can remove at most 10,000 members."));
        }
        let Some(mut turn) = self.turn(group, now) else {
            return Ok(vec![Err(GroupError::UnknownMemberId); members.len()]);
        };
        let outcome = match turn.group.consumers {
            Some(_) => turn.remove_consumers(members),
            None => turn.leave(members),
        };
        self.drop_if_vacant(group);
        Ok(outcome)
    }

    /// A group as DescribeGroups shows it; None: there is no such classic group.
    pub(crate) fn describe(&self, group: &str) -> Option<Description> {
        let is_classic = |it: &&Group| {
            it.consumers.is_none() && it.share_group.is_none() && it.streams.is_none()
        };
        self.groups.get(group).filter(is_classic).map(Group::description)
    }

    pub(super) fn is_share_group(&self, group: &str) -> bool {
        self.groups.get(group).is_some_and(|it| it.share_group.is_some())
    }

    /// The number of members, if it is a streams group.
    pub(super) fn streams_size(&self, group: &str) -> Option<usize> {
        Some(self.groups.get(group)?.streams.as_ref()?.size())
    }

    /// For the requests about committed offsets, which a share group does not have.
    pub(super) fn reject_share_group(&self, group: &str) -> Result<(), GroupError> {
        (!self.is_share_group(group)).then_some(()).ok_or(GroupError::GroupIdNotFound)
    }

    /// All groups by id; those that only keep offsets too.
    pub(crate) fn list(&self) -> Vec<Listing> {
        self.groups.values().map(Group::listing).collect()
    }

    /// How many groups and how many members there are, for metrics.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.groups.len(), self.groups.values().map(Group::size).sum())
    }

    /// The first `at_most` committed offsets in order of group, topic and partition, and how many
    /// there are in all; for metrics.
    pub(crate) fn committed(&self, at_most: usize) -> (Vec<Committed>, usize) {
        let shown = self.groups.iter().filter(|(group, _)| group.len() <= SHOWN_NAME_MAX_BYTES);
        let all = shown.flat_map(|(group, state)| {
            state.offsets.iter().flat_map(move |(topic, known)| {
                known.iter().map(move |(partition, value)| (group, topic, *partition, value.offset))
            })
        });
        let committed = |(group, topic, partition, offset): (&Rc<str>, &String, i32, i64)| {
            Committed { group: group.to_string(), topic: topic.clone(), partition, offset }
        };
        let mut first: Vec<_> = all.take(at_most).map(committed).collect();
        let in_all = self.groups.values().flat_map(|group| group.offsets.values());
        let mut in_all = in_all.map(BTreeMap::len).sum();
        for (id, group) in &self.groups {
            for (topic, offsets) in
                group.share_group.iter().flat_map(|it| it.progress(&*self.catalog))
            {
                in_all += offsets.len();
                let remaining =
                    if id.len() <= SHOWN_NAME_MAX_BYTES { at_most - first.len() } else { 0 };
                let shown = offsets.into_iter().take(remaining);
                first.extend(
                    shown.map(|(partition, offset)| committed((id, &topic, partition, offset))),
                );
            }
        }
        (first, in_all)
    }

    pub(super) fn turn(&mut self, group: &str, now: Now) -> Option<Turn<'_>> {
        let group = self.groups.get_mut(group)?;
        self.touched.insert(group.id.clone(), true);
        Some(Turn {
            group,
            alarms: &mut self.alarms,
            out: &mut self.out,
            encoded: &mut self.encoded,
            history: &mut self.history,
            config: &self.config,
            new_uuid: &mut self.new_uuid,
            catalog: &*self.catalog,
            now,
            batch_max_bytes: self.batch_max_bytes,
        })
    }

    pub(super) fn group_or_new(&mut self, group: &str) -> &mut Group {
        let id: Rc<str> = group.into();
        self.groups.entry(id.clone()).or_insert_with(|| Group::new(id, self.readers.clone()))
    }

    /// Removes a group that has no members and was never written to the log.
    pub(super) fn drop_if_vacant(&mut self, group: &str) {
        if self.groups.get(group).is_some_and(Group::is_vacant) {
            self.groups.remove(group);
        }
    }
}

impl Turn<'_> {
    fn alarm(&mut self, key: AlarmKey) {
        let now = self.now.mono;
        match &key {
            AlarmKey::Session(_, id) | AlarmKey::Rebalance(_, id)
                if self.group.streams.is_some() =>
            {
                self.streams_alarm(id, key.clone())
            }
            AlarmKey::Rebalance(_, member_id) => self.consumer_alarm(member_id, key.clone()),
            AlarmKey::Session(_, member_id) if self.group.consumers.is_some() => {
                self.consumer_alarm(member_id, key.clone())
            }
            AlarmKey::Session(_, member_id) if self.group.share_group.is_some() => {
                self.share_alarm(member_id, key.clone())
            }
            AlarmKey::Session(_, member_id) => {
                let member_id = member_id.clone();
                let pending = self.group.pending.get_mut(&member_id);
                let alarm = match pending {
                    Some(alarm) => Some(alarm),
                    None => self.group.member_mut(&member_id).map(|member| &mut member.session),
                };
                if alarm.is_some_and(|alarm| self.alarms.fire(alarm, now, key)) {
                    self.session_ended(&member_id);
                }
            }
            AlarmKey::Join(_) => {
                if self.alarms.fire(&mut self.group.join_alarm, now, key) {
                    self.join_time_is_up();
                }
            }
            AlarmKey::Sync(_) => {
                if self.alarms.fire(&mut self.group.sync_alarm, now, key) {
                    self.sync_time_is_up();
                }
            }
        }
    }

    /// The member has sent something: its session timeout starts again.
    pub(super) fn heard_from(&mut self, member_id: &Rc<str>) {
        let Some(member) = self.group.members().get(member_id) else { return };
        let due = self.now.mono + member.session_timeout;
        self.set_session(member_id, due);
    }

    pub(super) fn set_session(&mut self, member_id: &Rc<str>, due: Instant) {
        let group_id = self.group.id.clone();
        let member = self.group.member_mut(member_id).expect("the caller found it");
        let key = || AlarmKey::Session(group_id, member_id.clone());
        self.alarms.set(&mut member.session, due, key);
    }

    /// Whether the group can be written with such a value.
    pub(super) fn fits(&self, value: &GroupValue) -> bool {
        let record_bytes = self.group.id.len() + value.size_bytes();
        record_bytes.saturating_add(BATCH_OVERHEAD_BYTES) <= self.batch_max_bytes
    }

    /// Whether the group may keep this many bytes of its members' protocols and subscriptions.
    pub(super) fn may_keep(&self, bytes: usize) -> bool {
        bytes <= self.batch_max_bytes.saturating_mul(KEPT_RECORDS_MAX)
    }

    /// Writes the group to the log. The caller has checked that it fits, or that it has no members.
    pub(super) fn store(&mut self) {
        let value = self.group.value();
        self.out.records.push(Record::Group(self.group.id.to_string(), Some(value.clone())));
        self.group.stored = Some(value);
    }
}

/// Checks that do not depend on the group.
pub fn check_group_and_session(
    request: &Join,
    limits_ms: RangeInclusive<i32>,
) -> Result<(), GroupError> {
    check_group_id(&request.group)?;
    match limits_ms.contains(&request.session_timeout_ms) {
        true => Ok(()),
        false => Err(GroupError::InvalidSessionTimeout),
    }
}

/// The id of a group that can have members: not empty, and short enough for a record.
pub fn check_group_id(group: &str) -> Result<(), GroupError> {
    match group.is_empty() {
        true => Err(GroupError::InvalidGroupId),
        false => check_offsets_group_id(group),
    }
}

/// The id of a group that only stores offsets may be empty. Java consumers up to 2.1 use that id if none is set.
pub fn check_offsets_group_id(group: &str) -> Result<(), GroupError> {
    match group.len() > STRING_MAX_BYTES {
        true => Err(GroupError::InvalidGroupId),
        false => Ok(()),
    }
}
