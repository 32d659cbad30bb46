//! `leader.racks`: the racks in which the leaders of a topic should be, the best one first.
//!
//! Everything that chooses a leader asks here. The order follows from the metadata alone, so all nodes agree on it, and
//! none transfers a leadership back. That is why a single broker cannot have a value of its own. Pure; any shard.

use std::collections::BTreeMap;

use metadata::{ConfigResource, Configs, GroupId, Image, NodeId, Replica, Topic, SITES_LEVEL};

use super::definition::elements;
use super::error::ConfigError;

pub const KEY: &str = "leader.racks";
const RACKS_MAX: usize = 16;

/// The list that applies to a partition or to `__meta`. It may be empty.
#[derive(Clone, Copy)]
pub(crate) struct LeaderRacks<'a> {
    image: &'a Image,
    list: &'a str,
}

impl<'a> LeaderRacks<'a> {
    /// The list of the group's topic, or else the default of the cluster, which `__meta` has too.
    pub(crate) fn of(image: &'a Image, group: GroupId) -> LeaderRacks<'a> {
        LeaderRacks::of_topic(image, image.partition_by_group(group).map(|it| &**it.topic))
    }

    /// The same for a topic that the image may not have yet.
    pub(crate) fn of_topic(image: &'a Image, topic: Option<&'a Topic>) -> LeaderRacks<'a> {
        let own = topic.and_then(|topic| topic.configs.get(KEY));
        let list = own.or_else(|| image.configs(&ConfigResource::AllBrokers)?.get(KEY));
        // A restore may bring the configuration into a cluster with a lower level.
        let list = list.filter(|_| image.format_level() >= SITES_LEVEL);
        LeaderRacks { image, list: list.map_or("", String::as_str) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// The place of a node's rack in the list. All other nodes share the place after the last.
    pub(crate) fn rank(&self, node: NodeId) -> usize {
        let rack = || self.image.broker(node)?.rack.as_deref();
        let listed = self.list.split_terminator(',');
        listed.take_while(|name| Some(*name) != rack()).count()
    }

    /// Orders replicas by their racks, and then as they were.
    pub(crate) fn order(&self, mut replicas: Vec<Replica>) -> Vec<Replica> {
        replicas.sort_by_key(|replica| self.rank(replica.node));
        replicas
    }
}

/// The replicas that a partition is to have, in the order in which they should lead. Empty for other groups.
pub(crate) fn preferred(image: &Image, group: GroupId) -> Vec<Replica> {
    let wanted = image.partition_by_group(group).map(|it| it.partition.wanted());
    let mut replicas = LeaderRacks::of(image, group).order(wanted.unwrap_or_default());
    // While a spare leads, clients see other replicas than were assigned.
    replicas.sort_by_key(|it| super::spare_replicas::is_spare_of(image, group, it.node));
    replicas
}

/// The names in any list that are the rack of no node. Each has a topic with that list, or none for the cluster's.
pub(crate) fn unknown(image: &Image) -> BTreeMap<&str, Option<&str>> {
    let of_topics = image.topics().map(|topic| (&topic.configs, Some(&*topic.name)));
    let all = of_topics.chain(image.configs(&ConfigResource::AllBrokers).map(|it| (it, None)));
    let lists = all.filter_map(|(configs, topic)| Some((configs.get(KEY)?, topic)));
    let names =
        lists.flat_map(|(list, topic)| elements(list).into_iter().map(move |name| (name, topic)));
    let mut names: BTreeMap<_, _> = names.collect();
    names.retain(|name, _| image.brokers().all(|node| node.rack.as_deref() != Some(name)));
    names
}

/// Why these elements are no list of racks. A name need not be known: its nodes may join later.
pub(super) fn mistake(names: &[&str]) -> Option<String> {
    let is_repeated = |at: &usize| names[..*at].contains(&names[*at]);
    if names.len() > RACKS_MAX {
        return Some(format!("List at most {RACKS_MAX} racks"));
    }
    if names.contains(&"") {
        return Some(
            "A name is missing: separate the racks by single commas, as in fra,ams".to_owned(),
        );
    }
    (0..names.len()).find(is_repeated).map(|at| format!("List the rack {} only once", names[at]))
}

/// Refuses a new list below its format level.
pub(crate) fn check_level(
    configs: &Configs,
    before: &Configs,
    level: u16,
) -> Result<(), ConfigError> {
    let is_new = configs.get(KEY).is_some_and(|list| before.get(KEY) != Some(list));
    match is_new && level < SITES_LEVEL {
        true => Err(ConfigError::NeedsLevel { name: KEY, level: SITES_LEVEL }),
        false => Ok(()),
    }
}
