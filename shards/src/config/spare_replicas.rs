//! Spare replicas: the third replica of a topic with replication factor 2. Pure; any shard.
//!
//! A write needs a majority, and the majority of two replicas is both. So such a topic gets a third, ordinary replica, the
//! last of each assignment. Kafka's APIs leave it out, because tools that manage topics would try to remove it for ever.
//!
//! The topic configuration `spare.replica` records this. The broker's own value, `auto`, is not described, and survives a
//! request that replaces all configurations. The broker configuration `spare.replicas` says which topics get that value.

use std::collections::BTreeSet;

use metadata::{
    AlteredResource, Command, ConfigChange, ConfigResource, Configs, GroupId, Image, NodeId,
    Partition, Topic,
};

use super::broker;
use super::layers::BrokerView;

const TOPIC_KEY: &str = "spare.replica";
pub(crate) const BROKER_KEY: &str = "spare.replicas";
const AUTO: &str = "auto";

/// The replication factor that clients see. With the spare, there is one more replica.
pub(crate) const SHOWN_REPLICAS: usize = 2;

/// The topics of one command, which must fit into a WAL file.
const CHANGED_AT_ONCE: usize = 1000;

/// Whether the last of three replicas of this topic is a spare.
pub(crate) fn is_marked(configs: &Configs) -> bool {
    configs.get(TOPIC_KEY).is_some_and(|value| value != "false")
}

/// Records that a new topic has spares, unless its creator has said so.
pub(crate) fn mark(configs: &mut Configs) {
    configs.entry(TOPIC_KEY.to_owned()).or_insert_with(|| AUTO.to_owned());
}

/// Whether clients see this configuration of a topic. None if it does not concern spares.
pub(super) fn is_described(name: &str, value: Option<&str>) -> Option<bool> {
    (name == TOPIC_KEY).then(|| value.is_some_and(|value| value != AUTO))
}

/// Adds the broker's own mark to changes that replace all configurations. Clients do not see it, so
/// they cannot repeat it.
pub(super) fn preserve_mark(configs: &Configs, changes: &mut Vec<ConfigChange>) {
    let hidden = configs.get(TOPIC_KEY).filter(|value| *value == AUTO);
    if hidden.is_some() && changes.iter().all(|change| change.name != TOPIC_KEY) {
        changes.push(ConfigChange { name: TOPIC_KEY.to_owned(), value: hidden.cloned() });
    }
}

/// Whether the operator wants a topic to stay at two replicas.
pub(crate) fn is_refused(configs: &Configs, brokers: &BrokerView<'_>) -> bool {
    match configs.get(TOPIC_KEY).filter(|value| *value != AUTO) {
        Some(value) => value == "false",
        None => scope(brokers) == Some("none"),
    }
}

/// Whether the partitions of an existing topic get a spare if they have two replicas.
pub(crate) fn is_wanted(configs: &Configs, brokers: &BrokerView<'_>) -> bool {
    !is_refused(configs, brokers) && (is_marked(configs) || scope(brokers) == Some("all"))
}

fn scope<'a>(brokers: &BrokerView<'a>) -> Option<&'a str> {
    brokers.value(broker::definition(BROKER_KEY)?)
}

/// The command that marks these topics; none if there are none.
pub(crate) fn marking<'a>(topics: impl Iterator<Item = &'a Topic>) -> Option<Command> {
    setting(topics, Some(AUTO))
}

/// The command that shows the spares of these topics as ordinary replicas; none if they have none.
pub(crate) fn unmarking<'a>(topics: impl Iterator<Item = &'a Topic>) -> Option<Command> {
    setting(topics.filter(|topic| is_marked(&topic.configs)), None)
}

fn setting<'a>(topics: impl Iterator<Item = &'a Topic>, value: Option<&str>) -> Option<Command> {
    let altered = |id| AlteredResource {
        resource: ConfigResource::Topic(id),
        changes: vec![ConfigChange { name: TOPIC_KEY.to_owned(), value: value.map(str::to_owned) }],
        replace: false,
    };
    let ids = BTreeSet::from_iter(topics.map(|topic| topic.id));
    let resources = Vec::from_iter(ids.into_iter().take(CHANGED_AT_ONCE).map(altered));
    (!resources.is_empty()).then_some(Command::AlterConfigs { resources })
}

/// Whether a node has a spare replica. During a reassignment, it may be one of the first two before or afterwards.
pub(crate) fn is_spare(topic: &Topic, partition: &Partition, node: NodeId) -> bool {
    if !is_marked(&topic.configs) {
        return false;
    }
    let is_shown = |nodes: &[NodeId]| match nodes {
        [first, second, _] => node == *first || node == *second,
        all => all.contains(&node),
    };
    match &partition.reassignment {
        Some(reassignment) => !is_shown(&reassignment.from) && !is_shown(&reassignment.to),
        None => matches!(&partition.replicas[..], [_, _, last] if last.node == node),
    }
}

/// The same for the partition of a Raft group.
pub(crate) fn is_spare_of(image: &Image, group: GroupId, node: NodeId) -> bool {
    image.partition_by_group(group).is_some_and(|it| is_spare(it.topic, it.partition, node))
}

/// The replicas that clients see. A spare that is the leader takes the last place.
pub(crate) fn shown(topic: &Topic, partition: &Partition, leader: Option<NodeId>) -> Vec<NodeId> {
    let nodes = partition.replicas.iter().map(|replica| replica.node);
    let mut shown = Vec::from_iter(nodes.filter(|node| !is_spare(topic, partition, *node)));
    if let Some((last, leader)) = shown.last_mut().zip(leader)
        && is_spare(topic, partition, leader)
    {
        *last = leader;
    }
    shown
}

/// Limits a number of copies to what `min.insync.replicas` can demand of a group. As in Kafka, that
/// is the replication factor, to which a spare does not count.
pub(crate) fn demandable(image: &Image, group: GroupId, copies: usize) -> usize {
    let has_spare = image.partition_by_group(group).is_some_and(|found| {
        is_marked(&found.topic.configs) && found.partition.wanted().len() == SHOWN_REPLICAS + 1
    });
    match has_spare {
        true => copies.min(SHOWN_REPLICAS),
        false => copies,
    }
}
