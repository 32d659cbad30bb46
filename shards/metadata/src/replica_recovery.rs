//! How the metadata give up what is lost: disks, single replicas, and the majority of a partition. Also here: members
//! that stand by, and the rate of reassignments. Part of the state machine of `__meta`, from format level 2 on.
//!
//! The metadata do not know which replicas are healthy. The proposer has asked them, and names the state that it has
//! seen, so that two decisions about one partition cannot both take effect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use uuid::Uuid;
use wal::{FieldError, Fields};

use super::codec::{DecodeError, Writer};
use super::command::{read_assignment, write_assignment, Assignment, Outcome};
use super::error::MetaError;
use super::ids::{GroupId, NodeId, ReplicaId, Term};
use super::image::{Image, Partition, Replica, Topic};
use super::shard_choice::Chosen;
use super::state::State;

/// The plan for restarting a partition that has lost its majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncleanRecovery {
    pub group: GroupId,
    /// [`Partition::reassignment_began`], as the proposer has seen it.
    pub began: u64,
    /// The replica that stays. All others give way to new ones, which copy it.
    pub keep: Option<ReplicaId>,
    /// Where the partition begins empty, as a new group, if no replica stays.
    pub nodes: Assignment,
}

/// The replica that makes itself the only voter of a partition after an unclean recovery, in this term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ruler {
    pub replica: ReplicaId,
    pub term: Term,
}

/// See [`super::Command::StandBy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandByStep {
    /// Admits the node. It stands by unless replicas wait for its id.
    Admit = 1,
    /// From now on it is a member like all others.
    End = 2,
    /// It is no member any more. Changes nothing if it has a replica, or no longer stands by.
    Forget = 3,
}

/// The part of the image that format level 2 adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ReplicaRecovery {
    pub standing_by: BTreeSet<NodeId>,
    /// Until the reassignment that fills the other replicas is finished.
    pub rulers: BTreeMap<GroupId, Ruler>,
    pub reassignment_bytes_per_second: u64,
}

impl Image {
    /// The members that get no replica and no vote for now, by id.
    pub fn standing_by(&self) -> impl ExactSizeIterator<Item = NodeId> + '_ {
        self.replica_recovery.standing_by.iter().copied()
    }

    pub fn stands_by(&self, node: NodeId) -> bool {
        self.replica_recovery.standing_by.contains(&node)
    }

    pub fn ruler(&self, group: GroupId) -> Option<Ruler> {
        self.replica_recovery.rulers.get(&group).copied()
    }

    /// How fast all reassignments together may copy records.
    pub fn reassignment_bytes_per_second(&self) -> Option<u64> {
        Some(self.replica_recovery.reassignment_bytes_per_second).filter(|rate| *rate > 0)
    }

    /// Whether any partition has a replica on a node.
    pub fn has_replicas_on(&self, node: NodeId) -> bool {
        self.topics().flat_map(|topic| &topic.partitions).any(|partition| partition.is_on(node))
    }
}

impl Partition {
    /// The version of the image in which the reassignment under way began; 0 if there is none.
    pub fn reassignment_began(&self) -> u64 {
        self.reassignment.as_ref().map_or(0, |reassignment| reassignment.began)
    }
}

impl State {
    pub(super) fn replace_node(&mut self, node: NodeId, uuid: Uuid) -> Result<Outcome, MetaError> {
        let old = self.image();
        if old.member(node).is_none_or(|member| member.uuid != uuid) {
            return Err(MetaError::UnknownBroker(node));
        }
        let needs = |partition: &Partition| partition.replicas.iter().all(|it| it.node == node);
        if let Some(topic) = old.topics().find(|topic| topic.partitions.iter().any(needs)) {
            return Err(MetaError::BrokerInUse { node, topic: topic.name.to_string() });
        }
        self.renew_replicas_on(node);
        self.forget(node);
        Ok(Outcome::Done)
    }

    pub(super) fn renew_replica(
        &mut self,
        group: GroupId,
        replica: ReplicaId,
        began: u64,
    ) -> Result<Outcome, MetaError> {
        let (topic, number, mut partition) = self.unchanged(group, began, Some(replica))?;
        self.renew(&mut partition, |it| it.id == replica);
        self.put_partition(topic, number, partition);
        Ok(Outcome::Done)
    }

    pub(super) fn recover_partition(
        &mut self,
        recovery: UncleanRecovery,
        term: Term,
    ) -> Result<(), MetaError> {
        let UncleanRecovery { group, began, keep, nodes } = recovery;
        let (topic, number, mut partition) = self.unchanged(group, began, keep)?;
        if let Some(replica) = keep {
            self.renew(&mut partition, |it: &Replica| it.id != replica);
            self.put_partition(topic, number, partition);
            self.replica_recovery().rulers.insert(group, Ruler { replica, term });
            return Ok(());
        }
        self.check_assignments(&topic.name, std::slice::from_ref(&nodes))?;
        self.check_staying(nodes.iter())?;
        self.pass_epochs();
        let empty = self.place(&[nodes], Chosen::default()).remove(0);
        self.reserve_epochs(self.first_term.next());
        Arc::make_mut(&mut self.change().topics).remove(&topic);
        let mut topic = Topic::clone(&topic);
        topic.partitions[number as usize] = empty;
        Arc::make_mut(&mut self.change().topics).insert(Arc::new(topic));
        self.forget_ruler(group);
        Ok(())
    }

    /// A partition that is as a proposer has seen it, with its topic and number.
    fn unchanged(
        &self,
        group: GroupId,
        began: u64,
        replica: Option<ReplicaId>,
    ) -> Result<(Arc<Topic>, i32, Partition), MetaError> {
        let found = self.image.partition_by_group(group).filter(|found| {
            let has = |id| found.partition.replicas.iter().any(|it| it.id == id);
            found.partition.reassignment_began() == began && replica.is_none_or(has)
        });
        let found = found.ok_or(MetaError::ReplicasChanged)?;
        Ok((Arc::clone(found.topic), found.number, found.partition.clone()))
    }

    pub(super) fn stand_by(
        &mut self,
        node: NodeId,
        uuid: Uuid,
        step: StandByStep,
    ) -> Result<Outcome, MetaError> {
        let is_member = self.image.member(node).is_some_and(|member| member.uuid == uuid);
        let (stands_by, is_used) = (self.image.stands_by(node), self.image.has_replicas_on(node));
        match step {
            StandByStep::Admit if !is_member => {
                self.admit(node, uuid)?;
                if !is_used {
                    self.replica_recovery().standing_by.insert(node);
                }
            }
            StandByStep::End if is_member && stands_by => {
                self.replica_recovery().standing_by.remove(&node);
            }
            StandByStep::Forget if is_member && stands_by && !is_used => self.forget(node),
            _ => {}
        }
        Ok(Outcome::Done)
    }

    pub(super) fn limit_reassignments(&mut self, bytes_per_second: u64) -> Outcome {
        if self.image.replica_recovery.reassignment_bytes_per_second != bytes_per_second {
            self.replica_recovery().reassignment_bytes_per_second = bytes_per_second;
        }
        Outcome::Done
    }

    pub(super) fn forget_ruler(&mut self, group: GroupId) {
        if self.image.ruler(group).is_some() {
            self.replica_recovery().rulers.remove(&group);
        }
    }

    fn replica_recovery(&mut self) -> &mut ReplicaRecovery {
        Arc::make_mut(&mut self.change().replica_recovery)
    }
}

impl ReplicaRecovery {
    pub(crate) fn write(&self, w: &mut Writer) {
        w.list(&self.standing_by, |w, node| w.i32(node.0));
        w.list(&self.rulers, |w, (group, Ruler { replica, term })| {
            [group.0, replica.0, term.0].into_iter().for_each(|number| w.u64(number));
        });
        w.u64(self.reassignment_bytes_per_second);
    }

    pub(crate) fn read(r: &mut Fields<'_>) -> Result<ReplicaRecovery, FieldError> {
        let standing_by = r.list(|r| r.i32().map(NodeId))?.into_iter().collect();
        let rulers = r.list(|r| {
            let (group, replica) = (GroupId(r.u64()?), ReplicaId(r.u64()?));
            Ok::<_, FieldError>((group, Ruler { replica, term: Term(r.u64()?) }))
        })?;
        let rulers = rulers.into_iter().collect();
        Ok(ReplicaRecovery { standing_by, rulers, reassignment_bytes_per_second: r.u64()? })
    }
}

pub(super) fn write_unclean_recovery(w: &mut Writer, recovery: &UncleanRecovery) {
    w.u64(recovery.group.0);
    w.u64(recovery.began);
    w.option(recovery.keep.as_ref(), |w, replica| w.u64(replica.0));
    write_assignment(w, &recovery.nodes);
}

pub(super) fn read_unclean_recovery(r: &mut Fields<'_>) -> Result<UncleanRecovery, FieldError> {
    Ok(UncleanRecovery {
        group: GroupId(r.u64()?),
        began: r.u64()?,
        keep: r.option(|r| r.u64().map(ReplicaId))?,
        nodes: read_assignment(r)?,
    })
}

pub(super) fn read_step(r: &mut Fields<'_>) -> Result<StandByStep, DecodeError> {
    Ok(match r.u8()? {
        1 => StandByStep::Admit,
        2 => StandByStep::End,
        3 => StandByStep::Forget,
        other => return Err(DecodeError::Kind { what: "step of standing by", found: other }),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Command, NewTopic, TopicId, REPLICA_RECOVERY_LEVEL};

    fn uuid(node: i32) -> Uuid {
        Uuid::from_u128(node as u128)
    }

    /// Applies a command as it is read back, and checks that a snapshot keeps the result.
    fn apply(state: &mut State, command: Command) -> Result<Outcome, MetaError> {
        assert_eq!(Command::decode(&command.encode(0)), Ok((0, command.clone())));
        let outcome = state.apply(command, 0);
        assert_eq!(State::restore(&state.snapshot()).as_ref(), Ok(&*state));
        outcome
    }

    /// Group 1 is on nodes 1, 2 and 3, and group 2 on node 3.
    fn state() -> State {
        let mut state = State::new();
        let found =
            Command::FormCluster { cluster_id: uuid(9), feature_level: 1, members: Vec::new() };
        apply(&mut state, found).unwrap();
        apply(&mut state, Command::SetFormatLevel { level: REPLICA_RECOVERY_LEVEL }).unwrap();
        for (node, node_uuid) in (1..=3).map(|id| (NodeId(id), uuid(id))) {
            apply(&mut state, Command::AdmitNode { node, node_uuid }).unwrap();
            let (endpoints, rack) = (Vec::new(), None);
            apply(&mut state, Command::RegisterBroker { node, node_uuid, endpoints, rack })
                .unwrap();
        }
        let partitions = vec![[1, 2, 3].map(NodeId).to_vec(), vec![NodeId(3)]];
        let topic =
            NewTopic { id: TopicId(uuid(8)), name: "t".into(), partitions, configs: vec![] };
        apply(&mut state, Command::CreateTopics { topics: vec![topic] }).unwrap();
        state
    }

    fn partition(state: &State, number: usize) -> Partition {
        state.image().topic("t").unwrap().partitions[number].clone()
    }

    #[test]
    fn of_two_decisions_about_a_partition_only_the_first_holds() {
        let mut state = state();
        let Partition { group, replicas, .. } = partition(&state, 0);
        let renew = |at: usize| Command::RenewReplica { group, replica: replicas[at].id, began: 0 };
        apply(&mut state, renew(0)).unwrap();
        assert_eq!(apply(&mut state, renew(1)), Err(MetaError::ReplicasChanged));
        assert_eq!(partition(&state, 0).replicas[1..], replicas[1..]);
        assert_ne!(partition(&state, 0).replicas[0], replicas[0]);

        let (began, keep) = (partition(&state, 0).reassignment_began(), Some(replicas[2].id));
        let partitions = vec![UncleanRecovery { group, began, keep, nodes: Vec::new() }; 2];
        let outcome = apply(&mut state, Command::RecoverPartitions { term: Term(99), partitions });
        assert_eq!(outcome, Ok(Outcome::Each(vec![Ok(()), Err(MetaError::ReplicasChanged)])));
        assert_eq!(state.image().ruler(group).map(|it| it.replica), keep);
        let began = partition(&state, 0).reassignment_began();
        apply(&mut state, Command::FinishReassignment { group, began }).unwrap();
        assert_eq!(state.image().ruler(group), None);
    }

    #[test]
    fn a_node_is_replaced_once_its_only_replicas_have_begun_elsewhere() {
        let (mut state, replace) =
            (state(), Command::ReplaceNode { node: NodeId(3), node_uuid: uuid(3) });
        assert!(matches!(apply(&mut state, replace.clone()), Err(MetaError::BrokerInUse { .. })));
        let (old, seen) = (partition(&state, 1), state.image().epochs_max());
        let partitions = vec![UncleanRecovery {
            group: old.group,
            began: 0,
            keep: None,
            nodes: vec![NodeId(1)],
        }];
        apply(&mut state, Command::RecoverPartitions { term: Term(99), partitions }).unwrap();
        assert!(state.image().partition_by_group(old.group).is_none());
        assert!(partition(&state, 1).first_term >= seen, "clients ignore lower epochs");
        apply(&mut state, replace.clone()).unwrap();
        apply(&mut state, Command::AdmitNode { node: NodeId(3), node_uuid: uuid(7) }).unwrap();
        assert_eq!(apply(&mut state, replace), Err(MetaError::UnknownBroker(NodeId(3))));
    }

    #[test]
    fn only_a_node_that_stands_by_is_forgotten() {
        let mut state = state();
        let mut step = |id, step| {
            apply(&mut state, Command::StandBy { node: NodeId(id), node_uuid: uuid(id), step })
                .unwrap();
            (state.image().member(NodeId(id)).is_some(), state.image().stands_by(NodeId(id)))
        };
        assert_eq!(step(4, StandByStep::Admit), (true, true));
        assert_eq!(step(4, StandByStep::Forget), (false, false));
        assert_eq!(step(4, StandByStep::Admit), (true, true));
        assert_eq!(step(4, StandByStep::End), (true, false));
        assert_eq!(step(4, StandByStep::Admit), (true, false), "the question is repeated");
        assert_eq!(step(4, StandByStep::Forget), (true, false));
    }
}
