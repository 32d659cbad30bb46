//! The cluster's defaults that decide when data is deleted, and what each member asks for.
//! Part of the state machine of `__meta`, on shard 0.
//!
//! It knows no setting by name. A command carries the built-in defaults and the order of the
//! values, so every build applies it in the same way.
//!
//! ```text
//! value:    text str, option<rank i64>
//! wishes:   list<{name str, value, is set u8}>
//! step:     0 declare: node i32, wishes
//!           1 restore: list<{name str, value}>
//! snapshot: is complete u8, list<{name str, value}>, list<contested name str>, list<{node i32, wishes}>
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use wal::{FieldError, Fields};

use super::codec::{DecodeError, Writer};
use super::command::Outcome;
use super::ids::NodeId;
use super::image::Image;
use super::state::State;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// By the name of the broker configuration.
    values: BTreeMap<String, Value>,
    wishes: BTreeMap<NodeId, Wishes>,
    /// All members have declared their wishes once. Before that, a member applies its own defaults.
    is_complete: bool,
    /// The settings on which the members disagreed before the cluster stored them. Here a member's
    /// default counts as if it were set, so that an upgrade makes no member keep less.
    contested: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// In the canonical form of the configuration.
    pub text: String,
    /// A higher rank keeps more. A policy, which is a list of words, has none.
    pub rank: Option<i64>,
}

/// What one node would apply by itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    pub value: Value,
    /// Otherwise the value is the node's default.
    pub is_set: bool,
}

/// By the name of the broker configuration.
pub type Wishes = BTreeMap<String, Wish>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RetentionStep {
    /// A member states its wishes. Repeating that applies the rule to the present members.
    Declare { node: NodeId, wishes: Wishes },
    /// The values of the cluster whose backup is restored.
    Restore(BTreeMap<String, Value>),
}

impl Image {
    pub fn retention(&self) -> &Retention {
        &self.retention
    }

    /// What [`Image::retention`] becomes when this step is applied.
    pub fn retention_after(&self, step: &RetentionStep) -> Retention {
        let mut next = Retention::clone(&self.retention);
        match step {
            RetentionStep::Declare { node, wishes } if self.member(*node).is_some() => {
                next.declare(*node, wishes);
            }
            RetentionStep::Declare { .. } => return next,
            RetentionStep::Restore(values) => next.restore(values),
        }
        next.wishes.retain(|node, _| self.member(*node).is_some());
        // A member that has not declared its wishes may set a higher value.
        if next.wishes.len() == self.members().count() {
            next.settle(self.topics().any(|topic| !topic.is_internal()));
        }
        next
    }
}

impl Retention {
    pub fn values(&self) -> &BTreeMap<String, Value> {
        &self.values
    }

    pub fn wish(&self, node: NodeId, name: &str) -> Option<&Wish> {
        self.wishes.get(&node)?.get(name)
    }

    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    fn declare(&mut self, node: NodeId, wishes: &Wishes) {
        for (name, wish) in wishes {
            let stored = self.values.entry(name.clone()).or_insert_with(|| wish.value.clone());
            let raises = wish.is_set && wish.value.rank > stored.rank;
            if raises || !self.is_complete {
                *stored = stored.keeping_also(&wish.value);
            }
        }
        self.wishes.insert(node, wishes.clone());
    }

    fn restore(&mut self, values: &BTreeMap<String, Value>) {
        for (name, value) in values {
            if self.values.get(name).is_none_or(|stored| value.rank >= stored.rank) {
                self.values.insert(name.clone(), value.clone());
            }
        }
    }

    /// Applies the rule to each value. All members have declared their wishes.
    fn settle(&mut self, has_records: bool) {
        for (name, stored) in &mut self.values {
            let wishes = Vec::from_iter(self.wishes.values().filter_map(|it| it.get(name)));
            let usual = decide(stored, &wishes, has_records, |wish| wish.is_set);
            let was_kept = !self.is_complete && has_records;
            if was_kept || self.contested.contains(name) {
                *stored = decide(stored, &wishes, has_records, |_| true);
                self.contested.insert(name.clone());
            } else {
                *stored = usual.clone();
            }
            if *stored == usual {
                self.contested.remove(name);
            }
        }
        self.is_complete = true;
    }

    pub(super) fn write(&self, out: &mut Writer) {
        out.bool(self.is_complete);
        write_values(out, &self.values);
        out.list(&self.contested, |out, name| out.str(name));
        out.list(&self.wishes, |out, (node, wishes)| {
            out.i32(node.0);
            write_wishes(out, wishes);
        });
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<Retention, FieldError> {
        let member = |fields: &mut Fields<'_>| Ok((NodeId(fields.i32()?), read_wishes(fields)?));
        Ok(Retention {
            is_complete: fields.bool()?,
            values: read_values(fields)?,
            contested: BTreeSet::from_iter(fields.list(Fields::string)?),
            wishes: BTreeMap::from_iter(fields.list::<_, FieldError>(member)?),
        })
    }
}

/// The rule for one setting. `wishes` has one item for each member, and `counts` says which of them are set.
fn decide(
    stored: &Value,
    wishes: &[&Wish],
    has_records: bool,
    counts: impl Fn(&Wish) -> bool,
) -> Value {
    let set = Vec::from_iter(wishes.iter().filter(|it| counts(it)).map(|it| &it.value));
    let is_majority = 2 * set.len() > wishes.len();
    let decided = match set.iter().copied().max_by_key(|value| value.rank) {
        None if stored.rank.is_none() => stored,
        None => {
            let defaults = wishes.iter().map(|wish| &wish.value);
            defaults.chain([stored]).max_by_key(|value| value.rank).unwrap_or(stored)
        }
        // Another policy deletes other records, so one node of many cannot choose it.
        Some(policy) if policy.rank.is_none() => {
            let is_agreed = set.iter().all(|it| *it == policy) && (is_majority || !has_records);
            if is_agreed {
                policy
            } else {
                stored
            }
        }
        Some(highest) if highest.rank > stored.rank || is_majority => highest,
        Some(_) => stored,
    };
    decided.clone()
}

impl Value {
    /// The value that keeps what either of the two keeps. Of two policies, it has the common words.
    pub fn keeping_also(&self, other: &Value) -> Value {
        if self.rank.is_some() {
            return if other.rank > self.rank { other.clone() } else { self.clone() };
        }
        let is_common = |word: &&str| other.text.split(',').any(|it| it == *word);
        Value { text: Vec::from_iter(self.text.split(',').filter(is_common)).join(","), rank: None }
    }
}

impl RetentionStep {
    pub(super) fn write(&self, out: &mut Writer) {
        match self {
            RetentionStep::Declare { node, wishes } => {
                out.u8(0);
                out.i32(node.0);
                write_wishes(out, wishes);
            }
            RetentionStep::Restore(values) => {
                out.u8(1);
                write_values(out, values);
            }
        }
    }

    pub(super) fn read(fields: &mut Fields<'_>) -> Result<RetentionStep, DecodeError> {
        Ok(match fields.u8()? {
            0 => {
                RetentionStep::Declare { node: NodeId(fields.i32()?), wishes: read_wishes(fields)? }
            }
            1 => RetentionStep::Restore(read_values(fields)?),
            found => return Err(DecodeError::Kind { what: "step of the retention", found }),
        })
    }
}

impl State {
    pub(super) fn take_retention_step(&mut self, step: &RetentionStep) -> Outcome {
        let retention = self.image.retention_after(step);
        if retention != *self.image.retention {
            let image = self.change();
            image.retention = Arc::new(retention);
            // Shards resolve the configurations of all topics again.
            image.broker_configs_version = image.version;
        }
        Outcome::Done
    }
}

fn write_value(out: &mut Writer, name: &str, value: &Value) {
    out.str(name);
    out.str(&value.text);
    out.option(value.rank, Writer::i64);
}

fn read_value(fields: &mut Fields<'_>) -> Result<(String, Value), FieldError> {
    Ok((fields.string()?, Value { text: fields.string()?, rank: fields.option(Fields::i64)? }))
}

fn write_values(out: &mut Writer, values: &BTreeMap<String, Value>) {
    out.list(values, |out, (name, value)| write_value(out, name, value));
}

fn read_values(fields: &mut Fields<'_>) -> Result<BTreeMap<String, Value>, FieldError> {
    fields.list(read_value).map(BTreeMap::from_iter)
}

fn write_wishes(out: &mut Writer, wishes: &Wishes) {
    out.list(wishes, |out, (name, wish)| {
        write_value(out, name, &wish.value);
        out.bool(wish.is_set);
    });
}

fn read_wishes(fields: &mut Fields<'_>) -> Result<Wishes, FieldError> {
    let wish = |fields: &mut Fields<'_>| {
        let (name, value) = read_value(fields)?;
        Ok((name, Wish { value, is_set: fields.bool()? }))
    };
    fields.list(wish).map(BTreeMap::from_iter)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::{Command, Member, NewTopic, ReplicaId, TopicId, FEATURE_LEVEL};

    const DEFAULT: &str = "7";

    fn cluster(nodes: i32) -> State {
        let mut state = State::new();
        let member = |node: i32| Member {
            node: NodeId(node),
            uuid: Uuid::from_u128(node as u128),
            replica: ReplicaId(node as u64),
        };
        let members = (1..=nodes).map(member).collect();
        let cluster_id = Uuid::from_u128(99);
        state
            .apply(Command::FormCluster { cluster_id, feature_level: FEATURE_LEVEL, members }, 0)
            .unwrap();
        state
    }

    fn with_topic(mut state: State) -> State {
        let (node, node_uuid) = (NodeId(1), Uuid::from_u128(1));
        let broker = Command::RegisterBroker { node, node_uuid, endpoints: vec![], rack: None };
        state.apply(broker, 0).unwrap();
        let topic = NewTopic {
            id: TopicId(Uuid::from_u128(77)),
            name: "ledger".to_owned(),
            partitions: vec![vec![node]],
            configs: Default::default(),
        };
        state.apply(Command::CreateTopics { topics: vec![topic] }, 0).unwrap();
        assert_eq!(state.image().topics().len(), 1);
        state
    }

    fn value(text: &str) -> Value {
        Value { text: text.to_owned(), rank: text.parse().ok() }
    }

    /// Applies a step through the log and a snapshot, and returns the cluster's value.
    fn take(state: &mut State, step: RetentionStep) -> String {
        let entry = Command::Retention(step).encode(0);
        state.apply(Command::decode(&entry).unwrap().1, 0).unwrap();
        assert_eq!(State::restore(&state.snapshot()).as_ref(), Ok(&*state));
        state.image().retention().values()["key"].text.clone()
    }

    /// Nodes 1, 2 and so on declare these values. One in parentheses is a default.
    fn declare(state: &mut State, texts: &str) -> String {
        let mut decided = String::new();
        for (node, text) in (1..).zip(texts.split(' ')) {
            let wish = Wish {
                value: value(text.trim_matches(['(', ')'])),
                is_set: !text.starts_with('('),
            };
            let wishes = Wishes::from([("key".to_owned(), wish)]);
            decided = take(state, RetentionStep::Declare { node: NodeId(node), wishes });
        }
        decided
    }

    #[test]
    fn a_value_rises_at_once_and_falls_with_a_majority_that_nobody_contradicts() {
        let state = &mut cluster(3);
        assert_eq!(declare(state, "(7) (7) (7)"), DEFAULT);
        assert_eq!(declare(state, "30"), "30");
        assert_eq!(declare(state, "(7) (7) (7)"), "30");
        assert_eq!(declare(state, "1 (7) (7)"), "30");
        assert_eq!(declare(state, "(7) (7) 30"), "30");
        assert_eq!(declare(state, "1 2 30"), "30");
        assert_eq!(declare(state, "1 2 (7)"), "2");
        assert_eq!(declare(state, "1 (7) (7)"), "2");
        assert_eq!(declare(state, "(7) (7) (7)"), DEFAULT);
    }

    #[test]
    fn nothing_falls_while_a_member_has_not_declared_its_wishes() {
        let state = &mut cluster(3);
        assert_eq!(declare(state, "30 30 30"), "30");
        state
            .apply(Command::AdmitNode { node: NodeId(4), node_uuid: Uuid::from_u128(4) }, 0)
            .unwrap();
        assert_eq!(declare(state, "1 1 1"), "30");
        assert_eq!(declare(state, "1 1 1 (7)"), "1");
    }

    #[test]
    fn a_policy_changes_only_when_all_who_set_it_agree() {
        let state = &mut cluster(3);
        assert_eq!(declare(state, "compact compact (delete)"), "compact");
        assert_eq!(declare(state, "delete compact (delete)"), "compact");
        assert_eq!(declare(state, "compact compact (delete)"), "compact");
        assert_eq!(declare(state, "(delete) (delete) (delete)"), "compact");
        let state = &mut with_topic(state.clone());
        assert_eq!(declare(state, "delete"), "compact");
        assert_eq!(declare(state, "delete delete"), "delete");
    }

    #[test]
    fn an_upgrade_makes_no_member_keep_less() {
        assert_eq!(declare(&mut cluster(3), "1 1 (7)"), "1", "a new cluster has kept nothing");
        let state = &mut with_topic(cluster(3));
        assert_eq!(declare(state, "1 1 (7)"), DEFAULT);
        assert_eq!(declare(state, "1 1 (7)"), DEFAULT);
        assert_eq!(declare(state, "1 1 2"), "2");
        assert_eq!(declare(state, "1 1 (7)"), "1", "the usual rule applies once they have agreed");
        let state = &mut with_topic(cluster(2));
        assert_eq!(declare(state, "compact,delete (delete)"), "delete");
        assert_eq!(declare(&mut with_topic(cluster(2)), "compact (delete)"), "");
    }

    #[test]
    fn a_restore_brings_back_what_the_new_nodes_do_not_set() {
        let restore = |text| RetentionStep::Restore([("key".to_owned(), value(text))].into());
        for (wishes, old, expected) in [
            ("(7)", "30", "30"),
            ("(7)", "1", DEFAULT),
            ("3", "30", "3"),
            ("(delete)", "compact", "compact"),
        ] {
            let state = &mut cluster(1);
            declare(state, wishes);
            assert_eq!(take(state, restore(old)), expected, "{wishes} {old}");
        }
    }
}
