//! Converts a group between the protocols while its members consume (KIP-848). The generation becomes
//! the epoch and the other way round, and the offsets stay. Part of the coordinator; pure.

use std::rc::Rc;

use super::group::Consumer;
use super::records::{Classic, ConsumerRecord, Progress, Subscriber};
use super::Partitions;
use crate::consumer_groups::coordinator::Turn;
use crate::consumer_groups::group::{millis, Member, State, CONSUMER};
use crate::consumer_groups::records::{GroupValue, MemberValue};
use crate::consumer_groups::subscription;
use crate::consumer_groups::types::*;
use crate::journal::max_bytes;

/// The epoch of a group before its first member. A member epoch of 0 would mean "join".
const FIRST_EPOCH: i32 = 1;

impl Turn<'_> {
    /// The records that the members of a classic or new group would have in the consumer protocol.
    pub(super) fn converted_members(&self) -> Result<Vec<ConsumerRecord>, GroupError> {
        let size = self.group.size();
        if size > 0 && (!self.config.consumer.upgrades || size > self.config.consumer.max_size) {
            return Err(GroupError::ClassicGroup(
                ", and group.consumer.migration.policy or max.size forbids an upgrade",
            ));
        }
        let members = self.group.members();
        let assigned = |it: &Member| Some(self.by_id(subscription::assigned(&it.assignment)?));
        let targets: Option<Vec<Partitions>> = members.values().map(assigned).collect();
        let records: Option<Vec<_>> = targets.and_then(|targets| {
            let mut taken = targets.iter().flatten().copied().collect();
            let all = members.iter().zip(targets);
            all.map(|((id, member), target)| self.converted(id, member, target, &mut taken))
                .collect()
        });
        let records =
            records.ok_or(GroupError::ClassicGroup(" with a custom assignor or protocol type"))?;
        Ok(records.into_iter().flatten().collect())
    }

    /// Makes a classic or new group one of the consumer protocol, with its converted `members`.
    pub(super) fn upgrade(&mut self, members: Vec<ConsumerRecord>) {
        let (epoch, was_stable) = (self.first_epoch(), self.group.state() == State::Stable);
        for id in self.group.member_ids() {
            let again = GroupError::RebalanceInProgress;
            self.out.responses.extend(
                self.group
                    .end_join(&id)
                    .map(|it| Response::Join(it, JoinResponse::error(&id, again))),
            );
            self.out.responses.extend(
                self.group.end_sync(&id).map(|it| Response::Sync(it, SyncResponse::error(again))),
            );
            self.remove_member(&id);
        }
        self.alarms.cancel(&mut self.group.join_alarm);
        self.alarms.cancel(&mut self.group.sync_alarm);
        self.delete();
        self.group.clear_classic();
        members.into_iter().for_each(|record| self.write(record));
        self.write(ConsumerRecord::AssignmentEpoch(Some(epoch)));
        // If a rebalance was under way, or a cooperative one lacks its second round, the wrong hash
        // causes a new assignment.
        let (catalog, group) = (self.catalog, self.consumers_mut());
        let is_settled =
            group.members.values().all(|it| was_stable && it.progress.revoking.is_empty());
        let hash = if is_settled { group.resolve(catalog) } else { 0 };
        self.write(ConsumerRecord::Epoch(Some((epoch, hash))));
        self.resume_consumers();
    }

    fn first_epoch(&self) -> i32 {
        match self.group.size() {
            0 => FIRST_EPOCH,
            _ => self.group.generation.max(FIRST_EPOCH),
        }
    }

    /// The records of a classic member that was assigned `target`; `None` if it is no ordinary
    /// consumer. It also holds what it says that it owns, unless that is `taken` by another member.
    fn converted(
        &self,
        id: &str,
        member: &Member,
        mut target: Partitions,
        taken: &mut Partitions,
    ) -> Option<[ConsumerRecord; 3]> {
        let classic = Classic {
            session_timeout_ms: millis(member.session_timeout),
            protocols: member.protocols.clone(),
        };
        let (subscriber, owned) =
            self.read_subscription(classic).filter(|_| self.group.is_consumer_group())?;
        let subscriber = Subscriber {
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            rebalance_timeout_ms: millis(member.rebalance_timeout),
            ..subscriber
        };
        // A cooperative member owns what its assignment lacks until it joins again.
        let mut surplus: Partitions = owned.into_iter().filter(|it| taken.insert(*it)).collect();
        // An interrupted rebalance has cleared the assignment, and has asked nobody to revoke.
        if member.assignment.is_empty() {
            target.append(&mut surplus);
        }
        let epoch = self.first_epoch();
        let [assigned, revoking] =
            [&target, &surplus].map(|some| some.iter().map(|it| (*it, epoch)).collect());
        let progress = Progress { epoch, previous_epoch: epoch, assigned, revoking, waits: false };
        let records = Consumer { subscriber, target, progress, ..Consumer::default() }.records(id);
        records
            .iter()
            .all(|it| max_bytes(&it.encode(&self.group.id)) <= self.batch_max_bytes)
            .then_some(records)
    }

    /// Makes the group a stable classic one, if all members but the `leaving` one are classic. That one
    /// is stored too and removed by the caller, so that the next coordinator would also rebalance.
    pub(super) fn downgrade(&mut self, leaving: Option<&str>) -> bool {
        let group = self.consumers();
        let staying = group.members.iter().filter(|(id, _)| Some(&***id) != leaving);
        let classic: Option<Vec<(Rc<str>, Classic)>> =
            staying.map(|(id, it)| Some((id.clone(), it.subscriber.classic.clone()?))).collect();
        let classic = classic.unwrap_or_default();
        let Some(protocol) =
            classic.first().and_then(|(_, first)| self.common_protocol(&first.protocols))
        else {
            return false;
        };
        let value = GroupValue {
            protocol_type: CONSUMER.to_owned(),
            generation: group.epoch,
            leader: Some(classic[0].0.to_string()),
            state_timestamp: self.now.wall_ms,
            members: group
                .members
                .iter()
                .map(|(id, member)| self.classic_value(id, member, &protocol))
                .collect(),
            protocol: Some(protocol),
        };
        if !self.config.consumer.downgrades
            || classic.len() > self.config.max_size
            || !self.fits(&value)
        {
            return false;
        }
        self.dissolve_consumers();
        self.group.restore(value);
        self.store();
        for (id, classic) in classic {
            self.group.set_protocols(&id, classic.protocols);
            self.heard_from(&id);
        }
        true
    }

    fn classic_value(&self, id: &str, member: &Consumer, protocol: &str) -> MemberValue {
        let Subscriber {
            instance_id, client_id, client_host, rebalance_timeout_ms, classic, ..
        } = member.subscriber.clone();
        let session_timeout_ms = classic.as_ref().map_or(0, |classic| classic.session_timeout_ms);
        let chosen =
            classic.into_iter().flat_map(|it| it.protocols).find(|(name, _)| name == protocol);
        MemberValue {
            member_id: id.to_owned(),
            instance_id,
            client_id,
            client_host,
            rebalance_timeout_ms,
            session_timeout_ms,
            subscription: chosen.unwrap_or_default().1,
            assignment: self.classic_assignment(member),
        }
    }
}
