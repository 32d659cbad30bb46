//! What placement must remember: topics that were placed by hand, cordoned nodes, and the balancer's
//! recent moves. Part of the state machine of `__meta`, on shard 0.
//!
//! The controller plans. This guarantees that a plan overwrites no other reassignment, and lets the
//! next controller know which moves it must not undo.
//!
//! ```text
//! step:     0 mark as manual: list<topic id>
//!           1 cordon: node i32, cordoned u8
//!           2 begin: list<move>
//!           3 confirm: list<{topic id, partitions u32}>                    from format level 13 on
//! move:     group u64, list<node i32 before>, list<node i32 after>, reason str
//! snapshot: list<topic id>, list<node i32>, list<{move, version in which it began u64, time in ms i64}>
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
const REMEMBERED_MOVES_MAX: usize = 2048;
/// A topic is marked before it is created, so marks without a topic are kept up to this number.
const UNUSED_MARKS_MAX: usize = 20_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Balancing {
    pub manual: OrdSet<TopicId>,
    /// The nodes of which all data directories are cordoned.
    pub cordoned: BTreeSet<NodeId>,
    /// The oldest comes first.
    pub moves: Arc<Vec<BegunMove>>,
}

/// Replaces or adds replicas of a partition, or only chooses another preferred leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub group: GroupId,
    pub from: Assignment,
    pub to: Assignment,
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BegunMove {
    pub planned: PlannedMove,
    /// As in [`crate::Move`].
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
    /// Skips the moves that the metadata no longer allows.
    Begin {
        moves: Vec<PlannedMove>,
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

    /// The balancer's moves that have not ended, and that nobody has changed.
    pub fn running<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = &'a PlannedMove> {
        let is_running = |begun: &&BegunMove| {
            let found = image.partition_by_group(begun.planned.group);
            found.and_then(|found| Some(found.partition.moving.as_ref()?.began))
                == Some(begun.began)
        };
        // A step begins only when all earlier ones have ended, and its moves share their time.
        let last_ms = self.moves.last().map(|begun| begun.time_ms);
        let of_last_step =
            self.moves.iter().rev().take_while(move |begun| Some(begun.time_ms) == last_ms);
        of_last_step.filter(is_running).map(|begun| &begun.planned)
    }

    /// Whether one of those is the reassignment of this partition.
    pub fn is_moving(&self, image: &Image, group: GroupId) -> bool {
        self.running(image).any(|planned| planned.group == group)
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.list(&self.manual, |out, topic| out.uuid(topic.0));
        out.list(&self.cordoned, |out, node| out.i32(node.0));
        out.list(self.moves.iter(), |out, begun| {
            begun.planned.write(out);
            out.u64(begun.began);
            out.i64(begun.time_ms);
        });
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Balancing, FieldError> {
        let manual = fields.list(read_topic_id)?.into_iter().collect();
        let cordoned = BTreeSet::from_iter(read_assignment(fields)?);
        let moves = fields.list(|fields| {
            let planned = PlannedMove::read(fields)?;
            Ok::<_, FieldError>(BegunMove { planned, began: fields.u64()?, time_ms: fields.i64()? })
        })?;
        Ok(Balancing { manual, cordoned, moves: Arc::new(moves) })
    }
}

impl PlannedMove {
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

    fn read(fields: &mut Fields<'_>) -> Result<PlannedMove, FieldError> {
        Ok(PlannedMove {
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
            BalanceStep::Begin { moves } => {
                out.u8(2);
                out.list(moves, |out, planned| planned.write(out));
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
            2 => BalanceStep::Begin { moves: fields.list(PlannedMove::read)? },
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
                if !self.image.tally().moving.is_empty() || !self.image.stops.grants.is_empty() => {
            }
            BalanceStep::Begin { moves } => {
                let remembered = Arc::make_mut(&mut balancing.moves);
                remembered.extend(
                    moves.into_iter().filter_map(|planned| self.begin_move(planned, now_ms)),
                );
                remembered.drain(..remembered.len().saturating_sub(REMEMBERED_MOVES_MAX));
            }
        }
        self.change().balancing = Arc::new(balancing);
        Outcome::Done
    }

    fn begin_move(&mut self, planned: PlannedMove, time_ms: i64) -> Option<BegunMove> {
        let found = self.image.partition_by_group(planned.group)?;
        let is_allowed = self.image.balancing.includes(found.topic)
            && found.partition.moving.is_none()
            && found.partition.wanted_nodes() == planned.from
            && planned.targets().all(|node| !self.image.balancing.cordoned.contains(&node));
        is_allowed.then(|| self.move_replicas(planned.group, planned.to.clone()))?.ok()?;
        Some(BegunMove { planned, began: self.image.version, time_ms })
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{Command, NewTopic, FORMAT_LEVEL};

    const TOPIC: TopicId = TopicId(Uuid::max());

    /// Whether a move from node 1 to node 2 begins after this command.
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
        let planned = PlannedMove { group, from, to: vec![NodeId(2)], reason: "why".into() };
        for command in
            [earlier(group), Command::Balance(BalanceStep::Begin { moves: vec![planned] })]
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
        assert!(!begins_after(|group| Command::MoveReplicas {
            partitions: vec![(group, vec![NodeId(3)])]
        }));
    }
}
