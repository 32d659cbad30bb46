//! Packs the new partitions of a topic onto few shards. Pure functions, any shard.
//!
//! Each shard that a Produce reaches costs a wake-up and a durable write, which is more than the
//! work for the records of a usual request. So the partitions that one node leads are divided into
//! *packs* of at most `partitions_per_shard`, and each pack goes to the shard with the least load.
//! A topic that needs all shards anyway gets consecutive groups. A partition never changes its shard
//! while the number of shards stays the same.

use std::collections::BTreeMap;

use metadata::{
    is_internal, Assignment, Command, Image, LinkStep, NodeId, ShardChoice, SCALING_LEVEL,
};
use wal::shard_of;

use crate::cluster::placement::RECENT_PARTITIONS;

/// Returns a command that creates the same partitions on chosen shards. Other commands stay as they are.
pub(crate) fn pack(command: Command, image: &Image, shards: u16, pack_max: usize) -> Command {
    let has_choice = (2..=ShardChoice::SHARDS_MAX).contains(&shards) && pack_max > 1;
    if !has_choice || image.format_level() < SCALING_LEVEL {
        return command;
    }
    let topics: Vec<(&str, &[Assignment])> = match &command {
        Command::CreateTopics { topics } => {
            topics.iter().map(|topic| (&*topic.name, &*topic.partitions)).collect()
        }
        Command::CreatePartitions { topics } => {
            let name = |id| image.topic_by_id(id).map_or("", |topic| &*topic.name);
            topics.iter().map(|more| (name(more.topic), &*more.added)).collect()
        }
        Command::Link { step: LinkStep::Create { link, sources, creation } } => {
            let creation = Box::new(pack(Command::clone(creation), image, shards, pack_max));
            let (link, sources) = (link.clone(), sources.clone());
            return Command::Link { step: LinkStep::Create { link, sources, creation } };
        }
        Command::Provisional { marks, creation } => {
            let creation = Box::new(pack(Command::clone(creation), image, shards, pack_max));
            return Command::Provisional { marks: marks.clone(), creation };
        }
        _ => return command,
    };
    let mut loads = None;
    let choose = |(name, partitions): (&str, &[Assignment])| {
        let led = by_leader(partitions);
        let most = led.values().map(Vec::len).max().unwrap_or(0);
        // No request writes to several partitions of an internal topic.
        if is_internal(name) || most < 2 || most.div_ceil(pack_max) >= usize::from(shards) {
            return Vec::new();
        }
        loads.get_or_insert_with(|| Loads::of(image, shards)).choose(partitions, &led, pack_max)
    };
    let topics: Vec<Vec<u16>> = topics.into_iter().map(choose).collect();
    match topics.iter().all(Vec::is_empty) {
        true => command,
        false => {
            Command::OnShards { choice: ShardChoice { shards, topics }, command: Box::new(command) }
        }
    }
}

/// The places of the partitions that each node is to lead.
fn by_leader(partitions: &[Assignment]) -> BTreeMap<NodeId, Vec<usize>> {
    let mut led = BTreeMap::<_, Vec<_>>::new();
    for (place, nodes) in partitions.iter().enumerate() {
        if let Some(leader) = nodes.first() {
            led.entry(*leader).or_default().push(place);
        }
    }
    led
}

/// The partitions on each shard of each node.
struct Loads {
    shards: u16,
    loads: BTreeMap<(NodeId, u16), Load>,
}

#[derive(Clone, Copy, Default)]
struct Load {
    leads: usize,
    replicas: usize,
}

impl Loads {
    fn of(image: &Image, shards: u16) -> Loads {
        let mut all = Loads { shards, loads: BTreeMap::new() };
        for partition in image.newest_partitions().take(RECENT_PARTITIONS) {
            all.count(&partition.wanted_nodes(), shard_of(partition.group, shards).0);
        }
        all
    }

    /// The shard of each partition.
    fn choose(
        &mut self,
        partitions: &[Assignment],
        led: &BTreeMap<NodeId, Vec<usize>>,
        pack_max: usize,
    ) -> Vec<u16> {
        let mut chosen = vec![0; partitions.len()];
        for (leader, places) in led {
            // Shard 0 comes last, because it has the metadata too.
            let mut free: Vec<u16> = (1..self.shards).chain([0]).collect();
            let packs = places.len().div_ceil(pack_max);
            for first in 0..packs {
                let pack =
                    || places[first..].iter().step_by(packs).map(|at| (*at, &partitions[*at]));
                let rank = |shard: u16| {
                    let nodes = pack().flat_map(|(_, nodes)| nodes);
                    let replicas: usize = nodes.map(|node| self.load(*node, shard).replicas).sum();
                    (self.load(*leader, shard).leads, replicas)
                };
                let best = (0..free.len()).min_by_key(|at| rank(free[*at]));
                let shard = free.remove(best.expect("there are more shards than packs"));
                for (place, nodes) in pack() {
                    chosen[place] = shard;
                    self.count(nodes, shard);
                }
            }
        }
        chosen
    }

    fn load(&self, node: NodeId, shard: u16) -> Load {
        self.loads.get(&(node, shard)).copied().unwrap_or_default()
    }

    fn count(&mut self, nodes: &[NodeId], shard: u16) {
        for (place, node) in nodes.iter().enumerate() {
            let load = self.loads.entry((*node, shard)).or_default();
            load.leads += usize::from(place == 0);
            load.replicas += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use metadata::{NewTopic, State, TopicId};
    use uuid::Uuid;

    use super::*;

    fn cluster(nodes: i32, level: u16) -> State {
        let mut state = State::new();
        for node in (0..nodes).map(NodeId) {
            let (node_uuid, endpoints) = (Uuid::nil(), Vec::new());
            state
                .apply(Command::RegisterBroker { node, node_uuid, endpoints, rack: None }, 0)
                .unwrap();
        }
        state.apply(Command::SetFormatLevel { level }, 0).unwrap();
        state
    }

    /// Creates a topic on 8 shards, through the bytes of its command. Returns how many partitions each leader has on
    /// each shard.
    fn create(state: &mut State, count: i32) -> BTreeMap<(i32, u16), usize> {
        let image = state.image();
        let (nodes, number) = (image.brokers().len() as i32, image.topics().len());
        let partitions = (0..count).map(|at| vec![NodeId(at % nodes)]).collect();
        let (id, name) = (TopicId(Uuid::from_u128(number as u128)), format!("t{number}"));
        let topics = vec![NewTopic { id, name, partitions, configs: Vec::new() }];
        let bytes = pack(Command::CreateTopics { topics }, &image, 8, 8).encode(0);
        state.apply(Command::decode(&bytes).unwrap().1, 0).unwrap();
        assert_eq!(State::restore(&state.snapshot()).as_ref(), Ok(&*state));
        let (image, mut led) = (state.image(), BTreeMap::new());
        for (number, partition) in (0..).zip(&image.topic_by_id(id).unwrap().partitions) {
            assert_eq!(image.partition_by_group(partition.group).unwrap().number, number);
            *led.entry((partition.replicas[0].node.0, shard_of(partition.group, 8).0))
                .or_default() += 1;
        }
        led
    }

    #[test]
    fn small_topics_go_round_robin_to_the_shards_and_large_ones_get_several() {
        let mut state = cluster(1, SCALING_LEVEL);
        for shard in [1, 2, 3, 4, 5, 6, 7, 0] {
            assert_eq!(create(&mut state, 6), [((0, shard), 6)].into());
        }
        assert_eq!(create(&mut state, 20), [((0, 1), 7), ((0, 2), 7), ((0, 3), 6)].into());
        assert_eq!(create(&mut state, 64).into_values().collect::<Vec<_>>(), [8; 8]);
    }

    #[test]
    fn each_leader_packs_its_own_partitions() {
        let led = create(&mut cluster(4, SCALING_LEVEL), 64);
        assert_eq!(led.into_values().collect::<Vec<_>>(), [8; 8]);
    }

    #[test]
    fn nothing_is_packed_below_the_format_level() {
        assert_eq!(create(&mut cluster(1, SCALING_LEVEL - 1), 6).len(), 6);
    }
}
