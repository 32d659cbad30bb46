//! Classic members in a group of the consumer protocol, during a migration (KIP-848).
//!
//! The coordinator acts as their leader. JoinGroup reports what a member owns and gets a response at once,
//! SyncGroup returns its assignment, and Heartbeat tells it to join again when it can make a step. Its
//! generation is its member epoch. Part of the coordinator; pure.

use bytes::Bytes;

use super::group::Consumer;
use super::records::{Classic, Subscriber};
use super::Partitions;
use crate::consumer_groups::coordinator::Turn;
use crate::consumer_groups::group::CONSUMER;
use crate::consumer_groups::history::Why;
use crate::consumer_groups::subscription::{self, NamedPartitions};
use crate::consumer_groups::types::*;
use crate::wire::by_topic;

impl Turn<'_> {
    pub(crate) fn join_consumers(&mut self, token: Token, request: Join) {
        let is_new = request.member_id.is_empty();
        let id = if is_new {
            self.new_member_id(&request).to_string()
        } else {
            request.member_id.clone()
        };
        let response = self.join_as(&id, request).unwrap_or_else(|error| {
            JoinResponse::error(
                if is_new && error != GroupError::MemberIdRequired { "" } else { &id },
                error,
            )
        });
        self.out.responses.push(Response::Join(token, response));
    }

    fn join_as(&mut self, id: &str, request: Join) -> Result<JoinResponse, GroupError> {
        let (group, instance_id) = (self.consumers(), request.instance_id.as_deref());
        let is_known = group.members.contains_key(id) || group.static_member(instance_id).is_some();
        if !is_known && group.size() >= self.config.consumer.max_size {
            return Err(GroupError::GroupMaxSizeReached);
        }
        if request.protocol_type != CONSUMER || self.common_protocol(&request.protocols).is_none() {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let replaces = match (request.member_id.is_empty(), instance_id) {
            (true, None) if request.member_id_required => return Err(GroupError::MemberIdRequired),
            (false, Some(_)) => group.member(id, instance_id).map(|_| None)?,
            _ => group.static_member(instance_id),
        };
        let mut protocol = request.protocols.first().map(|(name, _)| name.clone());
        let classic = Classic {
            session_timeout_ms: request.session_timeout_ms,
            protocols: request.protocols,
        };
        let (subscriber, owned) =
            self.read_subscription(classic).ok_or(GroupError::InconsistentGroupProtocol)?;
        let Join { instance_id, client_id, client_host, rebalance_timeout_ms, .. } = request;
        self.subscribe(
            id,
            replaces,
            Subscriber { instance_id, client_id, client_host, rebalance_timeout_ms, ..subscriber },
            None,
        )?;
        self.reconcile(id, Some(&owned));
        self.prolong_session(id);
        self.time_rebalance(id, true);
        let generation = self.consumers().members[id].progress.epoch;
        if self.consumers().is_stable() && self.downgrade(None) {
            protocol.clone_from(&self.group.protocol);
        }
        Ok(JoinResponse {
            error: None,
            generation,
            protocol_type: Some(CONSUMER.to_owned()),
            protocol,
            leader: String::new(),
            skip_assignment: false,
            member_id: id.to_owned(),
            members: Vec::new(),
        })
    }

    pub(crate) fn sync_consumer(&mut self, token: Token, request: &Sync) {
        let response = self.assignment_for(request);
        if response.is_ok() {
            self.prolong_session(&request.member_id);
            self.time_rebalance(&request.member_id, false);
        }
        self.out
            .responses
            .push(Response::Sync(token, response.unwrap_or_else(SyncResponse::error)));
    }

    fn assignment_for(&self, request: &Sync) -> Result<SyncResponse, GroupError> {
        let member =
            self.classic_member(&request.member_id, &request.instance_id, request.generation)?;
        let mut names =
            member.subscriber.classic.iter().flat_map(|it| &it.protocols).map(|(name, _)| name);
        if request.protocol_type.as_ref().is_some_and(|it| it != CONSUMER)
            || request.protocol.as_ref().is_some_and(|it| !names.any(|name| name == it))
        {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        if member.progress.epoch < self.consumers().assignment_epoch
            && member.progress.revoking.is_empty()
        {
            return Err(GroupError::RebalanceInProgress);
        }
        let (protocol_type, protocol) = (request.protocol_type.clone(), request.protocol.clone());
        Ok(SyncResponse {
            error: None,
            protocol_type,
            protocol,
            assignment: self.classic_assignment(member),
        })
    }

    pub(crate) fn classic_heartbeat(&mut self, request: &Heartbeat) -> Result<(), GroupError> {
        let id = &request.member_id;
        self.refresh(false);
        let member = self.classic_member(id, &request.instance_id, request.generation)?;
        let (group, progress, is_timed) =
            (self.consumers(), &member.progress, member.rebalance.is_set());
        let is_free = |partition| {
            progress.assigned.contains_key(partition) || !group.held.contains_key(partition)
        };
        let must_join = progress.epoch < group.epoch
            || !progress.revoking.is_empty()
            || (progress.waits && member.target.iter().all(is_free));
        self.prolong_session(id);
        if must_join && !is_timed {
            self.time_rebalance(id, true);
        }
        if must_join {
            Err(GroupError::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    /// LeaveGroup, with which administrators remove members of either protocol.
    pub(crate) fn remove_consumers(&mut self, members: &[Leaving]) -> Vec<Result<(), GroupError>> {
        let find = |Leaving { member_id, instance_id }: &Leaving| match member_id.as_str() {
            "" => self
                .consumers()
                .static_member(instance_id.as_deref())
                .ok_or(GroupError::UnknownMemberId),
            id => self.consumers().member(id, instance_id.as_deref()).map(|_| id.into()),
        };
        let found: Vec<_> = members.iter().map(find).collect();
        let why = |it: &Leaving| if it.member_id.is_empty() { Why::Removed } else { Why::Left };
        let found = found.into_iter().zip(members.iter().map(why));
        found.map(|(id, why)| id.map(|id| self.remove_consumer(&id, why))).collect()
    }

    fn classic_member(
        &self,
        id: &str,
        instance_id: &Option<String>,
        generation: i32,
    ) -> Result<&Consumer, GroupError> {
        let member = self.consumers().member(id, instance_id.as_deref())?;
        member.subscriber.classic.as_ref().ok_or(GroupError::UnknownMemberId)?;
        (member.progress.epoch == generation).then_some(member).ok_or(GroupError::IllegalGeneration)
    }

    /// The first of these protocols that all classic members support.
    pub(super) fn common_protocol(&self, protocols: &[(String, Bytes)]) -> Option<String> {
        let members =
            || self.consumers().members.values().filter_map(|it| it.subscriber.classic.as_ref());
        let is_common =
            |name: &&String| members().all(|it| it.protocols.iter().any(|(own, _)| own == *name));
        protocols.iter().map(|(name, _)| name).find(is_common).cloned()
    }

    /// What the first protocol of a member says of it, and the partitions that it owns.
    pub(super) fn read_subscription(&self, classic: Classic) -> Option<(Subscriber, Partitions)> {
        let (_, metadata) = classic.protocols.first()?;
        let topics = subscription::topics(metadata).ok()?.into_iter().collect();
        let (owned, rack) = subscription::owned_and_rack(metadata).ok()?;
        Some((
            Subscriber { topics, rack, classic: Some(classic), ..Subscriber::default() },
            self.by_id(owned),
        ))
    }

    pub(super) fn by_id(&self, named: NamedPartitions) -> Partitions {
        let known = named
            .into_iter()
            .filter_map(|(name, numbers)| Some((self.catalog.topic(&name)?, numbers)));
        let existing = known.flat_map(|((id, count), numbers)| {
            numbers
                .into_iter()
                .filter(move |number| (0..count).contains(number))
                .map(move |number| (id, number))
        });
        existing.collect()
    }

    pub(super) fn classic_assignment(&self, member: &Consumer) -> Bytes {
        let topics = by_topic(member.assigned()).into_iter();
        let protocol = member.subscriber.classic.as_ref().and_then(|it| it.protocols.first());
        subscription::assignment(
            protocol.map_or(&[][..], |(_, metadata)| &metadata[..]),
            &topics.filter_map(|(id, numbers)| Some((self.catalog.name(id)?, numbers))).collect(),
        )
    }
}
