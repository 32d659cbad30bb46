//! One group: its members, its generation, its committed offsets, and the bookkeeping that keeps
//! them consistent. Data and small rules only; `rebalance`, `sync` and `offsets` handle events.
//! Pure; part of its coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use indexmap::IndexMap;

use net::state_limits::Share;

use super::alarms::Alarm;
use super::consumer_protocol::ConsumerGroup;
use super::expiry::EmptyTime;
use super::history::Trace;
use super::memory::Sizes;
use super::readers::Readers;
use super::records::{GroupValue, MemberValue, OffsetValue};
use super::share_protocol::{ShareGroup, SHARE};
use super::streams_protocol::{StreamsGroup, STREAMS};
use super::subscription;
use super::types::{GroupError, JoinedMember, Listing, Token};

/// The protocol type whose members subscribe to topics in a form that the broker can read.
pub(super) const CONSUMER: &str = "consumer";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    /// No members; there may be offsets.
    Empty,
    /// Members must join again, and the group waits for them.
    Preparing {
        /// Set when the group was empty before (`group.initial.rebalance.delay.ms`).
        initial: Option<InitialDelay>,
    },
    /// The members of the generation are known, and the group waits for the leader's assignment.
    Completing,
    Stable,
}

/// The delay of a first rebalance, prolonged by newcomers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct InitialDelay {
    pub(super) newcomer: bool,
    /// The delay running now.
    pub(super) delay: Duration,
    /// How much longer newcomers may prolong it.
    pub(super) remaining: Duration,
}

impl State {
    /// Kafka's name for it; a group that does not exist is "Dead".
    pub(super) fn name(self) -> &'static str {
        match self {
            State::Empty => "Empty",
            State::Preparing { .. } => "PreparingRebalance",
            State::Completing => "CompletingRebalance",
            State::Stable => "Stable",
        }
    }
}

#[derive(Debug)]
pub(super) struct Member {
    pub(super) instance_id: Option<String>,
    pub(super) client_id: String,
    pub(super) client_host: String,
    pub(super) rebalance_timeout: Duration,
    pub(super) session_timeout: Duration,
    pub(super) protocols: Vec<(String, Bytes)>,
    pub(super) assignment: Bytes,
    /// Its first join has had no response, so it has no id for heartbeats yet.
    pub(super) is_new: bool,
    /// It knows the generation and has not sent SyncGroup yet.
    pub(super) must_sync: bool,
    pub(super) session: Alarm,
    /// Waiting requests. Private: the group counts the joins.
    join: Option<Token>,
    sync: Option<Token>,
}

#[derive(Debug)]
pub(super) struct Group {
    pub(super) id: Rc<str>,
    state: State,
    /// Wall clock of the last change of state; -1 if unknown.
    pub(super) state_since_ms: i64,
    /// None: only keeps offsets.
    pub(super) protocol_type: Option<String>,
    pub(super) protocol: Option<String>,
    pub(super) generation: i32,
    /// A key of `members`; None exactly when there are none.
    pub(super) leader: Option<Rc<str>>,
    /// In order of joining.
    members: IndexMap<Rc<str>, Member>,
    /// Instance id to member id; the values are keys of `members`.
    statics: BTreeMap<String, Rc<str>>,
    /// How many members support a protocol.
    supported: BTreeMap<String, usize>,
    /// Names and metadata of the members' protocols.
    protocols_bytes: usize,
    /// Members with a waiting join: joins <= members.len().
    joins: usize,
    /// Member ids that were assigned and are not used yet (KIP-394). Disjoint from `members`.
    pub(super) pending: BTreeMap<Rc<str>, Alarm>,
    pub(super) join_alarm: Alarm,
    pub(super) sync_alarm: Alarm,
    /// Topics to which the members of this generation are subscribed; None if their subscriptions
    /// cannot be read.
    subscribed: Option<BTreeSet<String>>,
    /// Committed offsets; no topic without partitions.
    pub(super) offsets: BTreeMap<String, BTreeMap<i32, OffsetValue>>,
    /// Offsets of open transactions with their producer ids, in the order of the log; no empty list.
    pub(super) pending_offsets: BTreeMap<(String, i32), Vec<(i64, OffsetValue)>>,
    /// The members, if the group uses the consumer protocol. The classic state is then that of a new group.
    pub(super) consumers: Option<Box<ConsumerGroup>>,
    /// Set for a share group, which has none of the other state.
    pub(super) share_group: Option<Box<ShareGroup>>,
    /// The members of a streams group. The classic state is then that of a new group.
    pub(super) streams: Option<Box<StreamsGroup>>,
    /// The group's last record in the log.
    pub(super) stored: Option<GroupValue>,
    pub(super) empty_time: EmptyTime,
    pub(super) trace: Trace,
    pub(super) sizes: Sizes,
    pub(super) readers: Readers,
    /// None until it is counted.
    pub(super) share: Option<Share>,
}

impl Group {
    pub(super) fn new(id: Rc<str>, readers: Readers) -> Group {
        Group {
            id,
            readers,
            state: State::Empty,
            state_since_ms: -1,
            protocol_type: None,
            protocol: None,
            generation: 0,
            leader: None,
            members: IndexMap::new(),
            statics: BTreeMap::new(),
            supported: BTreeMap::new(),
            protocols_bytes: 0,
            joins: 0,
            pending: BTreeMap::new(),
            join_alarm: Alarm::default(),
            sync_alarm: Alarm::default(),
            subscribed: None,
            offsets: BTreeMap::new(),
            pending_offsets: BTreeMap::new(),
            consumers: None,
            share_group: None,
            streams: None,
            stored: None,
            empty_time: EmptyTime::Unrecorded,
            trace: Trace::default(),
            sizes: Sizes::default(),
            share: None,
        }
    }

    /// Forgets the state of the classic protocol. The caller must have cancelled its alarms.
    pub(super) fn clear_classic(&mut self) {
        let old = std::mem::replace(self, Group::new(self.id.clone(), self.readers.clone()));
        (self.offsets, self.pending_offsets, self.consumers) =
            (old.offsets, old.pending_offsets, old.consumers);
        (self.share_group, self.streams) = (old.share_group, old.streams);
        (self.trace, self.sizes, self.share) = (old.trace, old.sizes, old.share);
        self.empty_time = old.empty_time;
    }

    pub(super) fn listing(&self) -> Listing {
        let (kind, protocol_type, state) = match (&self.consumers, &self.share_group, &self.streams)
        {
            (Some(consumers), ..) => (CONSUMER, CONSUMER.to_owned(), consumers.state()),
            (_, Some(group), _) => (SHARE, SHARE.to_owned(), group.state()),
            (.., Some(group)) => (STREAMS, STREAMS.to_owned(), group.state()),
            _ => ("classic", self.protocol_type.clone().unwrap_or_default(), self.state.name()),
        };
        Listing { group: self.id.to_string(), kind, protocol_type, state }
    }

    /// Whether the group has no members of any protocol.
    pub(super) fn is_empty(&self) -> bool {
        self.state == State::Empty && self.size() == 0
    }

    /// The number of members.
    pub(super) fn size(&self) -> usize {
        self.consumers.as_ref().map_or(self.members.len(), |consumers| consumers.size())
            + self.share_group.as_ref().map_or(0, |group| group.size())
            + self.streams.as_ref().map_or(0, |group| group.size())
    }

    pub(super) fn state(&self) -> State {
        self.state
    }

    pub(super) fn set_state(&mut self, state: State, wall_ms: i64) {
        self.state = state;
        self.state_since_ms = wall_ms;
    }

    /// Whether it can be removed without a record: it has no members, and the log has no record of
    /// it.
    pub(super) fn is_vacant(&self) -> bool {
        self.has_no_state() && self.empty_time == EmptyTime::Unrecorded
    }

    /// Whether nothing is left of it, except perhaps the time at which it became empty.
    pub(super) fn has_no_state(&self) -> bool {
        self.is_deserted()
            && self.stored.is_none()
            && self.consumers.is_none()
            && self.streams.is_none()
    }

    /// No members, none expected, no offsets. A share group never expires.
    pub(super) fn is_deserted(&self) -> bool {
        self.is_empty()
            && self.share_group.is_none()
            && self.pending.is_empty()
            && self.offsets.is_empty()
            && self.pending_offsets.is_empty()
    }

    pub(super) fn members(&self) -> &IndexMap<Rc<str>, Member> {
        &self.members
    }

    pub(super) fn subscribed_topics(&self) -> impl Iterator<Item = &String> {
        self.subscribed.iter().flatten()
    }

    pub(super) fn member_mut(&mut self, member_id: &str) -> Option<&mut Member> {
        self.members.get_mut(member_id)
    }

    pub(super) fn member_ids(&self) -> Vec<Rc<str>> {
        self.members.keys().cloned().collect()
    }

    pub(super) fn is_leader(&self, member_id: &str) -> bool {
        self.leader.as_deref() == Some(member_id)
    }

    pub(super) fn static_member(&self, instance_id: &str) -> Option<Rc<str>> {
        self.statics.get(instance_id).cloned()
    }

    /// Checks that a request comes from a member. A fenced member gets that error before all
    /// others.
    pub(super) fn validate(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), GroupError> {
        if let Some(instance_id) = instance_id {
            match self.statics.get(instance_id) {
                None => return Err(GroupError::UnknownMemberId),
                Some(owner) if &**owner != member_id => return Err(GroupError::FencedInstanceId),
                Some(_) => {}
            }
        }
        match self.members.contains_key(member_id) {
            true => Ok(()),
            false => Err(GroupError::UnknownMemberId),
        }
    }

    /// Whether a member with these protocols can be in this group.
    pub(super) fn supports(&self, protocol_type: &str, protocols: &[(String, Bytes)]) -> bool {
        if self.members.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        let all = self.members.len();
        self.protocol_type.as_deref() == Some(protocol_type)
            && protocols.iter().any(|(name, _)| self.supported.get(name) == Some(&all))
    }

    /// Adds a member. The first one becomes the leader and determines the protocol type.
    pub(super) fn insert(&mut self, member_id: Rc<str>, protocol_type: &str, member: Member) {
        debug_assert!(member.join.is_none() && member.sync.is_none());
        self.pending.remove(&member_id);
        if self.members.is_empty() {
            self.protocol_type = Some(protocol_type.to_owned());
        }
        if let Some(instance_id) = &member.instance_id {
            self.statics.insert(instance_id.clone(), member_id.clone());
        }
        self.count_protocols(&member.protocols, true);
        self.leader.get_or_insert_with(|| member_id.clone());
        let before = self.members.insert(member_id, member);
        assert!(before.is_none(), "member ids are unique");
    }

    /// Removes a member. The caller must cancel its alarm and respond to its waiting requests.
    pub(super) fn remove(&mut self, member_id: &str) -> Option<Member> {
        let (_, id, member) = self.members.shift_remove_full(member_id)?;
        self.joins -= usize::from(member.join.is_some());
        self.count_protocols(&member.protocols, false);
        if let Some(instance_id) = &member.instance_id {
            self.statics.remove(instance_id);
        }
        if self.leader.as_ref() == Some(&id) {
            self.leader = self.members.keys().next().cloned();
        }
        Some(member)
    }

    /// A static member has returned with a new id: it keeps its place, assignment and leadership.
    /// Returns the requests that wait under the old id. The caller must have cancelled its alarm.
    pub(super) fn rename(&mut self, old: &str, new: Rc<str>) -> (Option<Token>, Option<Token>) {
        let (place, old, mut member) =
            self.members.shift_remove_full(old).expect("every static member is a member");
        let waiting = (member.join.take(), member.sync.take());
        self.joins -= usize::from(waiting.0.is_some());
        if let Some(instance_id) = &member.instance_id {
            self.statics.insert(instance_id.clone(), new.clone());
        }
        if self.leader.as_ref() == Some(&old) {
            self.leader = Some(new.clone());
        }
        self.members.shift_insert(place, new, member);
        waiting
    }

    pub(super) fn set_protocols(&mut self, member_id: &str, protocols: Vec<(String, Bytes)>) {
        let member = self.members.get_mut(member_id).expect("the caller has found the member");
        let before = std::mem::replace(&mut member.protocols, protocols.clone());
        self.count_protocols(&before, false);
        self.count_protocols(&protocols, true);
    }

    /// The size of all members' protocols if this member had these.
    pub(super) fn protocols_bytes_with(
        &self,
        member_id: &str,
        protocols: &[(String, Bytes)],
    ) -> usize {
        let before = self.members.get(member_id).map_or(0, |one| size_bytes(&one.protocols));
        self.protocols_bytes - before + size_bytes(protocols)
    }

    fn count_protocols(&mut self, protocols: &[(String, Bytes)], more: bool) {
        match more {
            true => self.protocols_bytes += size_bytes(protocols),
            false => self.protocols_bytes -= size_bytes(protocols),
        }
        for (name, _) in protocols {
            let count = self.supported.entry(name.clone()).or_insert(0);
            if more {
                *count += 1;
            } else {
                *count -= 1;
                if *count == 0 {
                    self.supported.remove(name);
                }
            }
        }
    }

    /// Makes a member wait for the end of the join phase. Returns its previous waiting request.
    pub(super) fn await_join(&mut self, member_id: &str, token: Token) -> Option<Token> {
        let member = self.members.get_mut(member_id).expect("the caller has found the member");
        let before = member.join.replace(token);
        self.joins += usize::from(before.is_none());
        before
    }

    pub(super) fn end_join(&mut self, member_id: &str) -> Option<Token> {
        let token = self.members.get_mut(member_id)?.join.take();
        self.joins -= usize::from(token.is_some());
        token
    }

    pub(super) fn await_sync(&mut self, member_id: &str, token: Token) -> Option<Token> {
        self.members
            .get_mut(member_id)
            .expect("the caller has found the member")
            .sync
            .replace(token)
    }

    pub(super) fn end_sync(&mut self, member_id: &str) -> Option<Token> {
        self.members.get_mut(member_id)?.sync.take()
    }

    pub(super) fn waiting_joins(&self) -> usize {
        self.joins
    }

    pub(super) fn all_joined(&self) -> bool {
        self.joins == self.members.len() && self.pending.is_empty()
    }

    /// The longest rebalance timeout of all members; zero without members.
    pub(super) fn rebalance_timeout(&self) -> Duration {
        self.members.values().map(|member| member.rebalance_timeout).max().unwrap_or_default()
    }

    /// Selects a leader among the members that have joined; false if there is none.
    pub(super) fn elect_joined_leader(&mut self) -> bool {
        let joined = |member: &Member| member.join.is_some();
        if self.leader.as_ref().and_then(|id| self.members.get(id)).is_some_and(joined) {
            return true;
        }
        let first = self.members.iter().find(|(_, member)| joined(member));
        match first {
            Some((id, _)) => {
                self.leader = Some(id.clone());
                true
            }
            None => false,
        }
    }

    /// Each member votes for its first protocol that all members support. If there is a tie, the
    /// leader's preference decides.
    pub(super) fn elect_protocol(&self) -> Option<String> {
        let all = self.members.len();
        let is_common = |name: &str| self.supported.get(name) == Some(&all);
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            let favourite = member.protocols.iter().find(|(name, _)| is_common(name));
            if let Some((name, _)) = favourite {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        let leader = self.leader.as_ref().and_then(|id| self.members.get(id))?;
        let winner = leader.protocols.iter().find(|(name, _)| votes.get(&**name) == Some(&most));
        // The leader supports every common protocol.
        winner.map(|(name, _)| name.clone())
    }

    /// Begins the next generation, with the current members.
    pub(super) fn next_generation(&mut self, wall_ms: i64) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.protocol = self.elect_protocol();
        let state = if self.members.is_empty() { State::Empty } else { State::Completing };
        self.set_state(state, wall_ms);
        self.note_subscriptions();
    }

    pub(super) fn note_subscriptions(&mut self) {
        self.subscribed = None;
        if self.protocol_type.as_deref() != Some(CONSUMER) {
            return;
        }
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            match subscription::topics(&member.metadata(self.protocol.as_deref())) {
                Ok(subscribed) => topics.extend(subscribed),
                Err(_) => return,
            }
        }
        self.subscribed = Some(topics);
    }

    /// A consumer group whose subscriptions cannot be read counts as reading everything.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        if let Some(consumers) = &self.consumers {
            return consumers.is_subscribed_to(topic);
        }
        if let Some(streams) = &self.streams {
            return streams.reads(topic);
        }
        match &self.subscribed {
            Some(topics) => topics.contains(topic),
            None => self.protocol_type.as_deref() == Some(CONSUMER),
        }
    }

    pub(super) fn knows_subscriptions(&self) -> bool {
        self.subscribed.is_some()
    }

    pub(super) fn is_consumer_group(&self) -> bool {
        self.protocol_type.as_deref() == Some(CONSUMER)
    }

    pub(super) fn joined_members(&self) -> Vec<JoinedMember> {
        let shown = |(id, member): (&Rc<str>, &Member)| JoinedMember {
            member_id: id.to_string(),
            instance_id: member.instance_id.clone(),
            metadata: member.metadata(self.protocol.as_deref()),
        };
        self.members.iter().map(shown).collect()
    }

    /// The group as its next record represents it.
    pub(super) fn value(&self) -> GroupValue {
        let members = self.members.iter().map(|(id, member)| MemberValue {
            member_id: id.to_string(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: millis(member.rebalance_timeout),
            session_timeout_ms: millis(member.session_timeout),
            subscription: member.metadata(self.protocol.as_deref()),
            assignment: member.assignment.clone(),
        });
        GroupValue {
            protocol_type: self.protocol_type.clone().unwrap_or_default(),
            generation: self.generation,
            protocol: self.protocol.clone(),
            leader: self.leader.as_ref().map(|id| id.to_string()),
            state_timestamp: self.state_since_ms,
            members: members.collect(),
        }
    }

    /// The same, if a member had another id and other protocols.
    pub(super) fn value_with(
        &self,
        old_id: &str,
        new_id: &str,
        protocols: &[(String, Bytes)],
    ) -> GroupValue {
        let mut value = self.value();
        if let Some(member) = value.members.iter_mut().find(|member| member.member_id == old_id) {
            new_id.clone_into(&mut member.member_id);
            member.subscription = metadata_of(protocols, self.protocol.as_deref());
        }
        value
    }

    /// Restores the group from a record of the log. The caller must start the sessions. If the
    /// leader in the record is not a member, the first member becomes the leader.
    pub(super) fn restore(&mut self, value: GroupValue) {
        self.members.clear();
        self.statics.clear();
        self.supported.clear();
        self.protocols_bytes = 0;
        self.leader = None;
        for member in &value.members {
            if self.members.contains_key(member.member_id.as_str()) {
                continue;
            }
            let protocol = value.protocol.clone().unwrap_or_default();
            let restored = Member::restored(member, protocol);
            self.insert(member.member_id.as_str().into(), &value.protocol_type, restored);
        }
        if let Some(leader) = value.leader.as_deref()
            && let Some((id, _)) = self.members.get_key_value(leader)
        {
            self.leader = Some(id.clone());
        }
        self.protocol_type = Some(value.protocol_type.clone()).filter(|name| !name.is_empty());
        self.protocol = value.protocol.clone();
        self.generation = value.generation;
        self.state_since_ms = value.state_timestamp;
        self.state = if self.members.is_empty() { State::Empty } else { State::Stable };
        self.note_subscriptions();
        self.stored = Some(value);
    }
}

impl Member {
    pub(super) fn new(
        instance_id: Option<String>,
        client: (String, String),
        timeouts: (Duration, Duration),
        protocols: Vec<(String, Bytes)>,
    ) -> Member {
        let (client_id, client_host) = client;
        let (rebalance_timeout, session_timeout) = timeouts;
        Member {
            instance_id,
            client_id,
            client_host,
            rebalance_timeout,
            session_timeout,
            protocols,
            assignment: Bytes::new(),
            is_new: true,
            must_sync: false,
            session: Alarm::default(),
            join: None,
            sync: None,
        }
    }

    fn restored(value: &MemberValue, protocol: String) -> Member {
        let mut member = Member::new(
            value.instance_id.clone(),
            (value.client_id.clone(), value.client_host.clone()),
            (duration(value.rebalance_timeout_ms), duration(value.session_timeout_ms)),
            vec![(protocol, value.subscription.clone())],
        );
        member.assignment = value.assignment.clone();
        member.is_new = false;
        member
    }

    pub(super) fn metadata(&self, protocol: Option<&str>) -> Bytes {
        metadata_of(&self.protocols, protocol)
    }

    /// The waiting requests of the member: join and sync.
    pub(super) fn waiting(&self) -> (Option<Token>, Option<Token>) {
        (self.join, self.sync)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.join.is_some() || self.sync.is_some()
    }
}

fn metadata_of(protocols: &[(String, Bytes)], protocol: Option<&str>) -> Bytes {
    let chosen = protocols.iter().find(|(name, _)| Some(name.as_str()) == protocol);
    chosen.map(|(_, metadata)| metadata.clone()).unwrap_or_default()
}

fn size_bytes(protocols: &[(String, Bytes)]) -> usize {
    protocols.iter().map(|(name, metadata)| name.len() + metadata.len()).sum()
}

/// Negative timeouts count as none.
pub(super) fn duration(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

pub(super) fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
