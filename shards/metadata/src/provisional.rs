//! The topics whose placement is provisional, because nodes or racks were missing when it was chosen.
//! Part of the state machine of `__meta`, on shard 0.
//!
//! The command that creates the partitions sets the mark, so no crash leaves them without it. The
//! balancer completes the placement, and removes the mark. So does a user's choice of replicas: a topic
//! is never both manual and provisional.
//!
//! ```text
//! marks:    list<{topic id [16], replicas u16, first partition u32}>
//! command:  marks, kind u8: 4 | 6 | 23 | 26, its body
//! snapshot: marks, by topic id
//! ```

use imbl::OrdMap;
use wal::{FieldError, Fields};

use super::codec::{DecodeError, Writer};
use super::command::{read_topic_id, Command, Outcome};
use super::error::MetaError;
use super::ids::TopicId;
use super::image::Image;
use super::state::State;

/// What a topic is still owed: this many replicas, in as many racks as the cluster allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provisional {
    /// A partition that has more keeps them.
    pub replicas: u16,
    /// The partitions before this one are older than the mark, and stay where they are.
    pub first_partition: u32,
}

impl Image {
    /// Each of these topics exists.
    pub fn provisional(&self) -> &OrdMap<TopicId, Provisional> {
        &self.provisional
    }

    fn partition_count(&self, topic: TopicId) -> usize {
        self.topic_by_id(topic).map_or(0, |topic| topic.partitions.len())
    }
}

impl State {
    /// Marks only the topics for which `creation` succeeds.
    pub(super) fn create_provisional(
        &mut self,
        marks: Vec<(TopicId, Provisional)>,
        creation: Command,
        now_ms: i64,
    ) -> Result<Outcome, MetaError> {
        let before = Vec::from_iter(marks.iter().map(|(id, _)| self.image.partition_count(*id)));
        let outcome = self.apply(creation, now_ms)?;
        for ((topic, mut mark), before) in marks.into_iter().zip(before) {
            let has_grown = self.image.partition_count(topic) > before;
            if !has_grown || self.image.balancing.manual.contains(&topic) {
                continue;
            }
            if let Some(old) = self.image.provisional.get(&topic) {
                mark.replicas = mark.replicas.max(old.replicas);
                mark.first_partition = mark.first_partition.min(old.first_partition);
            }
            self.change().provisional.insert(topic, mark);
        }
        Ok(outcome)
    }

    /// A topic keeps its mark if it has got partitions that the proposer has not seen.
    pub(super) fn confirm_placement(&mut self, topic: TopicId, seen_partitions: u32) {
        if self.image.partition_count(topic) <= seen_partitions as usize {
            self.forget_provisional(topic);
        }
    }

    pub(super) fn forget_provisional(&mut self, topic: TopicId) {
        if self.image.provisional.contains_key(&topic) {
            self.change().provisional.remove(&topic);
        }
    }
}

pub(super) fn write(out: &mut Writer, marks: &[(TopicId, Provisional)], creation: &Command) {
    write_marks(out, marks);
    out.u8(creation.kind());
    creation.encode_body(out);
}

pub(super) fn read(fields: &mut Fields<'_>) -> Result<Command, DecodeError> {
    let marks = read_marks(fields)?;
    let creation = match fields.u8()? {
        kind @ (4 | 6 | 23 | 26) => Box::new(Command::decode_body(kind, fields)?),
        found => return Err(DecodeError::Kind { what: "provisional creation", found }),
    };
    Ok(Command::Provisional { marks, creation })
}

pub(super) fn write_marks(out: &mut Writer, marks: &[(TopicId, Provisional)]) {
    out.list(marks, |out, (topic, mark)| {
        out.uuid(topic.0);
        out.u16(mark.replicas);
        out.u32(mark.first_partition);
    });
}

pub(super) fn read_marks(
    fields: &mut Fields<'_>,
) -> Result<Vec<(TopicId, Provisional)>, FieldError> {
    fields.list(|fields| {
        let topic = read_topic_id(fields)?;
        Ok((topic, Provisional { replicas: fields.u16()?, first_partition: fields.u32()? }))
    })
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::balancing::BalanceStep;
    use crate::{Command, MorePartitions, NewTopic, NodeId, FORMAT_LEVEL};

    const TOPIC: TopicId = TopicId(Uuid::max());
    const MARK: Provisional = Provisional { replicas: 3, first_partition: 0 };

    fn creation(id: TopicId) -> Command {
        let partitions = vec![vec![NodeId(1)]];
        let topics = vec![NewTopic { id, name: "t".into(), partitions, configs: vec![] }];
        let creation = Box::new(Command::CreateTopics { topics });
        Command::Provisional { marks: vec![(id, MARK)], creation }
    }

    fn second_partition() -> Command {
        let more = MorePartitions { topic: TOPIC, expected: 1, added: vec![vec![NodeId(1)]] };
        let creation = Box::new(Command::CreatePartitions { topics: vec![more] });
        let marks = vec![(TOPIC, Provisional { replicas: 1, first_partition: 1 })];
        Command::Provisional { marks, creation }
    }

    /// The marks in a snapshot after the topic's creation and these commands.
    fn marks_after(commands: impl IntoIterator<Item = Command>) -> Vec<(TopicId, Provisional)> {
        let mut state = State::new();
        state.apply(Command::SetFormatLevel { level: FORMAT_LEVEL }, 0).unwrap();
        let registration = Command::RegisterBroker {
            node: NodeId(1),
            node_uuid: Uuid::max(),
            endpoints: vec![],
            rack: None,
        };
        state.apply(registration, 0).unwrap();
        for command in [creation(TOPIC)].into_iter().chain(commands) {
            assert_eq!(Command::decode(&command.encode(5)), Ok((5, command.clone())));
            state.apply(command, 5).unwrap();
        }
        let image = State::restore(&state.snapshot()).unwrap().image();
        image.provisional().iter().map(|(topic, mark)| (*topic, *mark)).collect()
    }

    #[test]
    fn a_refused_topic_gets_no_mark_and_added_partitions_weaken_none() {
        let same_name = creation(TopicId(Uuid::from_u128(7)));
        assert_eq!(marks_after([same_name, second_partition()]), [(TOPIC, MARK)]);
    }

    #[test]
    fn a_mark_ends_with_a_deletion_a_manual_placement_or_a_current_confirmation() {
        let manual = Command::Balance(BalanceStep::MarkManual { topics: vec![TOPIC] });
        let confirm = || Command::Balance(BalanceStep::Confirm { topics: vec![(TOPIC, 1)] });
        let deletion = Command::DeleteTopics { topics: vec![TOPIC] };
        assert_eq!(marks_after([deletion]), []);
        assert_eq!(marks_after([manual, second_partition()]), []);
        assert_eq!(marks_after([confirm()]), []);
        assert_eq!(marks_after([second_partition(), confirm()]), [(TOPIC, MARK)]);
    }
}
