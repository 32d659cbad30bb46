//! What placement must remember: topics that were placed by hand, cordoned nodes, and the balancer's
//! recent reassignments. Part of the state machine of `__meta`, on shard 0.
//!
//! The controller plans. This guarantees that a plan overwrites no other reassignment, and lets the
//! next controller know which reassignments it must not undo.
//!
//! ```text
//! step:     0 mark as manual: list<topic id>
//!           1 cordon: node i32, cordoned u8
//!           2 begin: list<reassignment>
//!           3 confirm: list<{topic id, partitions u32}>                    from format level 13 on
//! reassignment: group u64, list<node i32 before>, list<node i32 after>, reason str
//! snapshot: list<topic id>, list<node i32>, list<{reassignment, version in which it began u64, time in ms i64}>
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdSet;
use wal::{FieldError, Fields};

use super::codec::{DecodeError, Writer};
use super::command::{read_assignment, read_topic_id, write_assignment, Assignment, Outcome};
use super::ids::{GroupId, NodeId, TopicId};
use super::image::{Image, Topic};
use super::state::State;

/// The topic configuration by which a user overrides whether the balancer may move a topic.
pub const TOPIC_KEY: &str = "auto.balance";
const REMEMBERED_REASSIGNMENTS_MAX: usize = 2048;
/// A topic is marked before it is created, so marks without a topic are kept up to this number.
const UNUSED_MARKS_MAX: usize = 20_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Balancing {
    pub manual: OrdSet<TopicId>,
    /// The nodes of which all data directories are cordoned.
    pub cordoned: BTreeSet<NodeId>,
    /// The oldest comes first.
    pub reassignments: Arc<Vec<BegunReassignment>>,
}

/// Replaces or adds replicas of a partition, or only chooses another preferred leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedReassignment {
    pub group: GroupId,
    pub from: Assignment,
    pub to: Assignment,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BegunReassignment {
    pub planned: PlannedReassignment,
    /// As in [`crate::Reassignment`].
    pub began: u64,
    pub time_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalanceStep {
    MarkManual {
        topics: Vec<TopicId>,
    },
    Cordon {
        node: NodeId,
        is_cordoned: bool,
    },
    /// Skips the reassignments that the metadata no longer allows.
    Begin {
        reassignments: Vec<PlannedReassignment>,
    },
    /// The placement of these topics is no longer provisional. Each comes with its number of partitions.
    Confirm {
        topics: Vec<(TopicId, u32)>,
    },
}

impl Image {
    pub fn balancing(&self) -> &Balancing {
        &self.balancing
    }
}

impl Balancing {
    /// Whether the balancer may move the replicas and leaders of a topic.
    pub fn includes(&self, topic: &Topic) -> bool {
        let chosen = topic.configs.get(TOPIC_KEY);
        chosen.map_or_else(|| !self.manual.contains(&topic.id), |value| value == "true")
    }

    /// The balancer's reassignments that have not ended, and that nobody has changed.
    pub fn running<'a>(
        &'a self,
        image: &'a Image,
    ) -> impl Iterator<Item = &'a PlannedReassignment> {
        let is_running = |begun: &&BegunReassignment| {
            let found = image.partition_by_group(begun.planned.group);
            found.and_then(|found| Some(found.partition.reassignment.as_ref()?.began))
                == Some(begun.began)
        };
        // A step begins only when all earlier ones have ended, and its reassignments share their time.
        let last_ms = self.reassignments.last().map(|begun| begun.time_ms);
        let of_last_step =
            self.reassignments.iter().rev().take_while(move |begun| Some(begun.time_ms) == last_ms);
        of_last_step.filter(is_running).map(|begun| &begun.planned)
    }

    /// Whether one of those is the reassignment of this partition.
    pub fn is_reassigning(&self, image: &Image, group: GroupId) -> bool {
        self.running(image).any(|planned| planned.group == group)
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.list(&self.manual, |out, topic| out.uuid(topic.0));
        out.list(&self.cordoned, |out, node| out.i32(node.0));
        out.list(self.reassignments.iter(), |out, begun| {
            begun.planned.write(out);
            out.u64(begun.began);
            out.i64(begun.time_ms);
        });
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Balancing, FieldError> {
        let manual = fields.list(read_topic_id)?.into_iter().collect();
        let cordoned = BTreeSet::from_iter(read_assignment(fields)?);
        let reassignments = fields.list(|fields| {
            let planned = PlannedReassignment::read(fields)?;
            Ok::<_, FieldError>(BegunReassignment {
                planned,
                began: fields.u64()?,
                time_ms: fields.i64()?,
            })
        })?;
        Ok(Balancing { manual, cordoned, reassignments: Arc::new(reassignments) })
    }
}

impl PlannedReassignment {
    /// The first node that gets a copy, if any does.
    pub fn target(&self) -> Option<NodeId> {
        self.targets().next()
    }

    /// Only the completion of a provisional placement has more than one.
    pub fn targets(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    fn write(&self, out: &mut Writer) {
        out.u64(self.group.0);
        write_assignment(out, &self.from);
        write_assignment(out, &self.to);
        out.str(&self.reason);
    }

    fn read(fields: &mut Fields<'_>) -> Result<PlannedReassignment, FieldError> {
        Ok(PlannedReassignment {
            group: GroupId(fields.u64()?),
            from: read_assignment(fields)?,
            to: read_assignment(fields)?,
            reason: fields.string()?,
        })
    }
}

impl BalanceStep {
    pub(super) fn write(&self, out: &mut Writer) {
        match self {
            BalanceStep::MarkManual { topics } => {
                out.u8(0);
                out.list(topics, |out, topic| out.uuid(topic.0));
            }
            BalanceStep::Cordon { node, is_cordoned } => {
                out.u8(1);
                out.i32(node.0);
                out.bool(*is_cordoned);
            }
            BalanceStep::Begin { reassignments } => {
                out.u8(2);
                out.list(reassignments, |out, planned| planned.write(out));
            }
            BalanceStep::Confirm { topics } => {
                out.u8(3);
                out.list(topics, |out, (topic, partitions)| {
                    out.uuid(topic.0);
                    out.u32(*partitions);
                });
            }
        }
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<BalanceStep, DecodeError> {
        Ok(match fields.u8()? {
            0 => BalanceStep::MarkManual { topics: fields.list(read_topic_id)? },
            1 => BalanceStep::Cordon { node: NodeId(fields.i32()?), is_cordoned: fields.bool()? },
            2 => BalanceStep::Begin { reassignments: fields.list(PlannedReassignment::read)? },
            3 => BalanceStep::Confirm {
                topics: fields.list(|it| Ok::<_, FieldError>((read_topic_id(it)?, it.u32()?)))?,
            },
            found => return Err(DecodeError::Kind { what: "step of the balancer", found }),
        })
    }
}

impl State {
    pub(super) fn take_balance_step(&mut self, step: BalanceStep, now_ms: i64) -> Outcome {
        let mut balancing = Balancing::clone(&self.image.balancing);
        match step {
            BalanceStep::MarkManual { topics } => {
                if balancing.manual.len() > self.image.topics().len() + UNUSED_MARKS_MAX {
                    let exists = |topic: &TopicId| self.image.topic_by_id(*topic).is_some();
                    balancing.manual = balancing.manual.into_iter().filter(exists).collect();
                }
                topics.iter().for_each(|topic| self.forget_provisional(*topic));
                balancing.manual.extend(topics);
            }
            BalanceStep::Confirm { topics } => {
                for (topic, partitions) in topics {
                    self.confirm_placement(topic, partitions);
                }
            }
            BalanceStep::Cordon { node, is_cordoned } => {
                match is_cordoned && self.image.broker(node).is_some() {
                    true => balancing.cordoned.insert(node),
                    false => balancing.cordoned.remove(&node),
                };
            }
            BalanceStep::Begin { .. }
                if !self.image.tally().reassigning.is_empty()
                    || !self.image.stops.grants.is_empty() => {}
            BalanceStep::Begin { reassignments } => {
                let remembered = Arc::make_mut(&mut balancing.reassignments);
                remembered.extend(
                    reassignments
                        .into_iter()
                        .filter_map(|planned| self.begin_reassignment(planned, now_ms)),
                );
                remembered.drain(..remembered.len().saturating_sub(REMEMBERED_REASSIGNMENTS_MAX));
            }
        }
        self.change().balancing = Arc::new(balancing);
        Outcome::Done
    }

    fn begin_reassignment(
        &mut self,
        planned: PlannedReassignment,
        time_ms: i64,
    ) -> Option<BegunReassignment> {
        let found = self.image.partition_by_group(planned.group)?;
        let is_allowed = self.image.balancing.includes(found.topic)
            && found.partition.reassignment.is_none()
            && found.partition.wanted_nodes() == planned.from
            && planned.targets().all(|node| !self.image.balancing.cordoned.contains(&node));
        is_allowed.then(|| self.reassign_partition(planned.group, planned.to.clone()))?.ok()?;
        Some(BegunReassignment { planned, began: self.image.version, time_ms })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{Command, NewTopic, FORMAT_LEVEL};

    const TOPIC: TopicId = TopicId(Uuid::max());

    /// Whether a reassignment from node 1 to node 2 begins after this command.
    fn begins_after(earlier: impl Fn(GroupId) -> Command) -> bool {
        let mut state = State::new();
        state.apply(Command::SetFormatLevel { level: FORMAT_LEVEL }, 0).unwrap();
        for node in [1, 2, 3].map(NodeId) {
            let node_uuid = Uuid::from_u128(node.0 as u128);
            state
                .apply(
                    Command::RegisterBroker { node, node_uuid, endpoints: vec![], rack: None },
                    0,
                )
                .unwrap();
        }
        let from = vec![NodeId(1)];
        let topic = NewTopic {
            id: TOPIC,
            name: "t".into(),
            partitions: vec![from.clone()],
            configs: vec![],
        };
        state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
        let group = state.image().topic("t").unwrap().partitions[0].group;
        let planned =
            PlannedReassignment { group, from, to: vec![NodeId(2)], reason: "why".into() };
        for command in
            [earlier(group), Command::Balance(BalanceStep::Begin { reassignments: vec![planned] })]
        {
            assert_eq!(Command::decode(&command.encode(5)), Ok((5, command.clone())));
            state.apply(command, 5).unwrap();
        }
        let image = State::restore(&state.snapshot()).unwrap().image();
        assert_eq!(image.balancing(), state.image().balancing());
        image.balancing().running(&image).count() == 1
    }

    #[test]
    fn a_plan_yields_to_what_an_operator_has_done_meanwhile() {
        let cordon =
            |node| Command::Balance(BalanceStep::Cordon { node: NodeId(node), is_cordoned: true });
        assert!(begins_after(|_| cordon(3)));
        assert!(!begins_after(|_| cordon(2)));
        assert!(!begins_after(|_| Command::Balance(BalanceStep::MarkManual {
            topics: vec![TOPIC]
        })));
        assert!(!begins_after(|group| Command::ReassignPartitions {
            partitions: vec![(group, vec![NodeId(3)])]
        }));
    }
}
