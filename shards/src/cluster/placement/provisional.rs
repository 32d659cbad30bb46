//! Says which new topics have only a provisional placement, and plans the reassignments that complete it.
//!
//! A placement is complete when each partition has the topic's full replication factor, in as many
//! racks as the cluster allows. `balancer/completion.rs` decides when to move. Pure; any shard.

use metadata::balancing::PlannedReassignment;
use metadata::{
    Assignment, Command, GroupId, Image, LinkStep, MorePartitions, NodeId, Partition, Provisional,
    Topic, TopicId, SAFE_DEFAULTS_LEVEL,
};

use super::planner::{exclusion, FILL_MAX};
use super::{Budget, Racks, Spread};
use crate::config::spare_replicas::{is_marked, SHOWN_REPLICAS};

/// The limits of one step. Its first reassignment may exceed the bytes.
#[derive(Clone, Copy)]
pub(crate) struct StepLimits {
    pub reassignments_max: usize,
    pub bytes_max: u64,
}

/// Has `creation` mark the topics whose new partitions are not placed completely. `full_factor` is the
/// replication factor that a topic is owed, or none if a user has chosen its factor or its replicas.
pub(crate) fn marked(
    image: &Image,
    creation: Command,
    full_factor: impl Fn(TopicId) -> Option<i16>,
) -> Command {
    if image.format_level() < SAFE_DEFAULTS_LEVEL {
        return creation;
    }
    let standard = Standard::of(image);
    let mark = |NewPartitions { topic, first_partition, placed }: NewPartitions<'_>| {
        // The earlier mark may have been removed by the time that the command is applied.
        let earlier = image.provisional().get(&topic).map_or(0, |mark| mark.replicas);
        let replicas = full_factor(topic)?.unsigned_abs().max(earlier);
        let is_complete = placed.iter().all(|nodes| standard.is_met(nodes, replicas));
        (!is_complete).then_some((topic, Provisional { replicas, first_partition }))
    };
    let marks = Vec::from_iter(new_partitions(&creation).into_iter().filter_map(mark));
    match marks.is_empty() {
        true => creation,
        false => Command::Provisional { marks, creation: Box::new(creation) },
    }
}

/// The command that adds these partitions. They have the factor of their topic, so only racks can be
/// missing, unless the topic is marked already.
pub(crate) fn more_partitions(image: &Image, topics: Vec<MorePartitions>) -> Command {
    marked(image, Command::CreatePartitions { topics }, |_| Some(1))
}

/// Whether a mark can be removed, or a reassignment would be planned if all nodes were up and had space.
pub(crate) fn has_work(image: &Image) -> bool {
    if image.provisional().is_empty() {
        return false;
    }
    let nodes = image.staying().map(|broker| broker.id);
    let able = Vec::from_iter(nodes.filter(|node| !image.balancing().cordoned.contains(node)));
    let limits = StepLimits { reassignments_max: 1, bytes_max: u64::MAX };
    completed(image).next().is_some() || !plan(image, &able, Budget::default(), limits).is_empty()
}

/// The marked topics that are placed completely, or will be when their reassignments have ended.
pub(crate) fn completed(image: &Image) -> impl Iterator<Item = &Topic> {
    let standard = Standard::of(image);
    let is_complete = move |it: &Marked<'_>| it.incomplete(&standard).next().is_none();
    Marked::all(image).filter(is_complete).map(|it| it.topic)
}

/// The partitions whose sizes [`plan`] needs.
pub(crate) fn incomplete_groups(image: &Image) -> Vec<GroupId> {
    let standard = Standard::of(image);
    let mut groups = Vec::new();
    for marked in Marked::all(image) {
        groups.extend(marked.incomplete(&standard).map(|(_, partition)| partition.group));
    }
    groups
}

/// The next reassignments, to nodes of `able`. A partition gets further replicas only if all of them fit,
/// because two replicas would stop with either node.
pub(crate) fn plan(
    image: &Image,
    able: &[NodeId],
    budget: Budget,
    limits: StepLimits,
) -> Vec<PlannedReassignment> {
    let standard = Standard::of(image);
    let mut spread = Spread::of(image, budget);
    let mut reassignments = Vec::new();
    let mut step_bytes = 0_u64;
    for marked in Marked::all(image).filter(|it| exclusion(image, it.topic).is_none()) {
        let settled = marked.incomplete(&standard).filter(|(_, it)| it.reassignment.is_none());
        for (number, partition) in settled {
            let Some(planned) = marked.next_reassignment(number, partition, able, &mut spread)
            else {
                continue;
            };
            let bytes = spread.budget.sizes.get(&partition.group).copied().unwrap_or(0);
            step_bytes = step_bytes.saturating_add(bytes * planned.targets().count() as u64);
            if step_bytes > limits.bytes_max && !reassignments.is_empty() {
                return reassignments;
            }
            reassignments.push(planned);
            if reassignments.len() == limits.reassignments_max {
                return reassignments;
            }
        }
    }
    reassignments
}

/// What a complete placement is in this cluster.
struct Standard<'a> {
    racks: Racks<'a>,
    rack_count: usize,
}

impl Standard<'_> {
    fn of(image: &Image) -> Standard<'_> {
        let racks = Racks::of(image);
        // A member that has not registered yet may be in any rack, so it counts as a further one.
        let members = image.members().map(|member| member.node);
        let unknown = members.filter(|node| image.broker(*node).is_none());
        let nodes = Vec::from_iter(image.staying().map(|broker| broker.id).chain(unknown));
        Standard { rack_count: racks.count(&nodes), racks }
    }

    fn is_met(&self, nodes: &[NodeId], replicas: u16) -> bool {
        nodes.len() >= usize::from(replicas) && !self.racks.is_concentrated(nodes, self.rack_count)
    }
}

struct Marked<'a> {
    topic: &'a Topic,
    mark: Provisional,
}

impl<'a> Marked<'a> {
    fn all(image: &'a Image) -> impl Iterator<Item = Marked<'a>> {
        let marks = image.provisional().iter();
        marks.filter_map(|(id, mark)| Some(Marked { topic: image.topic_by_id(*id)?, mark: *mark }))
    }

    /// With their numbers.
    fn incomplete(&self, standard: &Standard<'_>) -> impl Iterator<Item = (usize, &'a Partition)> {
        let Provisional { replicas, first_partition } = self.mark;
        let marked = self.topic.partitions.iter().enumerate().skip(first_partition as usize);
        marked.filter(move |(_, partition)| !standard.is_met(&partition.wanted_nodes(), replicas))
    }

    fn next_reassignment(
        &self,
        number: usize,
        partition: &Partition,
        able: &[NodeId],
        spread: &mut Spread<'_>,
    ) -> Option<PlannedReassignment> {
        let group = partition.group;
        let from = partition.wanted_nodes();
        let has_space = |node: &NodeId| spread.budget.stays_within(FILL_MAX, group, *node);
        let free = able.iter().copied().filter(|node| !from.contains(node));
        let free = Vec::from_iter(free.filter(has_space));
        let replicas = usize::from(self.mark.replicas);
        if from.len() < replicas && replicas <= from.len() + free.len() {
            // Otherwise the seed would lead all partitions. A spare must stay last.
            let has_spare = is_marked(&self.topic.configs) && replicas > SHOWN_REPLICAS;
            let turn = self.topic.partitions[0].group.0 as usize + number;
            let leader = (!has_spare).then(|| able[turn % able.len()]);
            let to = spread.grown(partition, replicas, leader, &free)?;
            let reason = "the topic was created with too few nodes".to_owned();
            return Some(PlannedReassignment { group, from, to, reason });
        }
        let mut to = from.clone();
        spread.widen(group, &mut to, &free).then(|| {
            let reason = "the partition was created while a rack was missing".to_owned();
            PlannedReassignment { group, from, to, reason }
        })
    }
}

/// What a command adds to one topic.
struct NewPartitions<'a> {
    topic: TopicId,
    first_partition: u32,
    placed: &'a [Assignment],
}

fn new_partitions(creation: &Command) -> Vec<NewPartitions<'_>> {
    match creation {
        Command::CreateTopics { topics } => Vec::from_iter(topics.iter().map(|new| {
            NewPartitions { topic: new.id, first_partition: 0, placed: &new.partitions }
        })),
        Command::CreatePartitions { topics } => Vec::from_iter(topics.iter().map(|more| {
            NewPartitions { topic: more.topic, first_partition: more.expected, placed: &more.added }
        })),
        Command::Link { step: LinkStep::Create { creation, .. } } => new_partitions(creation),
        _ => unreachable!("only a creation of partitions is marked"),
    }
}
