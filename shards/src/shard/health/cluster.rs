//! The problems that every node detects from its own view: unreachable nodes, and partitions that
//! clients cannot use. Any shard.
//!
//! The view consists of the metadata, the connections to other nodes, and what the leaders have
//! announced. A node that is isolated therefore reports more partitions without a leader.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{GroupId, Image, NodeId, Partition, Topic};
use net::text::counted;

use super::{named, node, Kind, Problem, PARTITIONS_AT_ONCE};
use crate::config::spare_replicas::{demandable, is_refused, SHOWN_REPLICAS};
use crate::config::BrokerView;
use crate::shard::nodes::view::Reason;
use crate::shard::Broker;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionCounts {
    pub all: usize,
    pub without_leader: usize,
    /// They have a leader, but reject writes with acks=all.
    pub rejecting: usize,
    /// Those of them that this node leads, and those whose writes keep failing here.
    pub rejecting_here: usize,
}

/// The partitions that are unavailable for one reason.
#[derive(Default)]
struct Affected {
    count: usize,
    /// One of them, of a client's topic if there is any.
    example: String,
    is_example_internal: bool,
    /// The nodes whose replicas are missing.
    causes: BTreeSet<NodeId>,
}

/// `failing` are the partitions whose writes keep failing on this node.
pub(super) async fn check(
    broker: &Broker,
    failing: &BTreeMap<GroupId, String>,
) -> (Vec<Problem>, PartitionCounts) {
    let (image, mut counts) = (broker.image(), PartitionCounts::default());
    let mut affected =
        [Kind::NoLeader, Kind::TooFewInSync, Kind::ReplicaDisksFull, Kind::TopicRestoring]
            .map(|kind| (kind, Affected::default()));
    let mut yielder = rt::Yielder::new(broker.shard(), PARTITIONS_AT_ONCE);
    for topic in image.topics() {
        let minimum = broker
            .metadata()
            .topic_config(topic.id)
            .map_or(1, |it| it.min_insync_replicas as usize);
        for (number, partition) in topic.partitions.iter().enumerate() {
            let found = obstacle(broker, &image, partition, minimum);
            let is_leaderless = matches!(found, Some((Kind::NoLeader, _)));
            let rejects = found.is_some() && !is_leaderless;
            counts.all += 1;
            counts.without_leader += usize::from(is_leaderless);
            counts.rejecting += usize::from(rejects);
            let is_own = rejects && broker.cluster().led_in(partition.group).is_some();
            counts.rejecting_here += usize::from(is_own || failing.contains_key(&partition.group));
            let restoring = || image.is_restoring(topic).then_some((Kind::TopicRestoring, vec![]));
            if let Some((kind, causes)) = found.or_else(restoring) {
                let same = affected.iter_mut().filter(|(known, _)| *known == kind);
                same.for_each(|(_, all)| all.add(topic, number, &causes));
            }
            yielder.step().await;
        }
    }
    let mut problems = of_nodes(broker, &image);
    problems.extend(shared_address(broker, &image));
    problems.extend(of_replication_factors(broker, &image));
    problems.extend(inactive_denies(broker, &image));
    problems.extend(affected.iter().filter_map(|(kind, all)| all.problem(*kind)));
    (problems, counts)
}

fn of_nodes(broker: &Broker, image: &Image) -> Vec<Problem> {
    let (nodes, own) = (broker.nodes(), broker.node_id());
    let ((down, has_majority), voters) = (nodes.unreachable(image), nodes.voters(image));
    let unreachable = |node: &NodeId| {
        Problem::new(Kind::NodeUnreachable, Some(*node), format!("node {node} cannot be reached"))
    };
    let mut problems: Vec<Problem> = down.iter().map(unreachable).collect();
    if !has_majority {
        let effect = match image
            .brokers()
            .any(|it| !voters.contains(&it.id) && !image.stands_by(it.id))
        {
            true => "the voters have no majority, so topics cannot be changed",
            false => {
                "the cluster has no majority, so topics cannot be changed and partitions may reject records"
            }
        };
        let text = format!("node {own} does not reach {}: {effect}", named(down));
        problems.push(Problem::new(Kind::NoMajority, None, text));
    }
    for node in &image.stops().maintenance {
        let text =
            format!("node {node} is in maintenance mode, and leads only if no other node can");
        problems.push(Problem::new(Kind::Maintenance, Some(*node), text));
    }
    let is_unknown = |node| image.member(node).is_none() && image.broker(node).is_none();
    for (node, count) in image.tally().wanted.iter().filter(|(node, _)| is_unknown(**node)) {
        let text = format!(
            "node {node} was unregistered, and is still assigned {}",
            counted(*count, "replica")
        );
        problems.push(Problem::new(Kind::ReplicasWithoutNode, Some(*node), text));
    }
    // The one-way messages tell this even if that node does not respond to the RPC.
    let is_full = |node: &NodeId| {
        *node != own && broker.cluster().view_of(*node).may_store() == Err(Reason::FullDisk)
    };
    problems.extend(image.brokers().map(|it| it.id).filter(is_full).map(node::disk_full));
    problems
}

/// Only running nodes count, because a replacement may have the address of a dead one.
fn shared_address(broker: &Broker, image: &Image) -> Option<Problem> {
    let runs = |node| broker.cluster().view_of(node).responds().is_ok();
    let mut owners = BTreeMap::<_, BTreeSet<NodeId>>::new();
    for node in image.brokers().filter(|it| runs(it.id)) {
        for it in node.endpoints.iter().filter(|it| !it.host.is_empty()) {
            owners.entry((&it.host, it.port)).or_default().insert(node.id);
        }
    }
    let ((host, port), nodes) = owners.into_iter().find(|(_, nodes)| nodes.len() > 1)?;
    let nodes = named(nodes);
    let text = format!("{nodes} advertise {host}:{port}, so clients cannot choose a leader there");
    Some(Problem::new(Kind::SharedAddress, None, text))
}

/// The topics that the failure of one node would stop, although the cluster has enough nodes to prevent that. One replica
/// of a client's topic is a deliberate choice, as in Kafka.
fn of_replication_factors(broker: &Broker, image: &Image) -> Vec<Problem> {
    if image.staying().count() <= SHOWN_REPLICAS {
        return Vec::new();
    }
    let view = BrokerView::new(&broker.options().settings, image);
    let has = |topic: &Topic, count: usize| {
        let wanted =
            |it: &Partition| it.reassignment.as_ref().map_or(it.replicas.len(), |it| it.to.len());
        topic.partitions.iter().any(|it| wanted(it) == count)
    };
    let problem = |kind, is_affected: &dyn Fn(&Topic) -> bool, effect: &str| {
        let mut topics = image.topics().filter(|it| is_affected(it));
        let example = &topics.next()?.name;
        let count = counted(1 + topics.count(), "topic");
        Some(Problem::new(kind, None, format!("in {count}, for example {example}, {effect}")))
    };
    let two = problem(
        Kind::TwoReplicas,
        &|it| has(it, SHOWN_REPLICAS) && !is_refused(&it.configs, &view),
        "partitions have two replicas and reject writes while either is down",
    );
    let one = problem(
        Kind::InternalTopicUnreplicated,
        &|it| it.is_internal() && has(it, 1),
        "committed offsets or transactions have one replica and are lost with its disk",
    );
    two.into_iter().chain(one).collect()
}

/// Kafka's tools and links can store a Deny for a group while ACLs for groups are off.
fn inactive_denies(broker: &Broker, image: &Image) -> Option<Problem> {
    const NAMED_MAX: usize = 3;
    let (acls, count) = image.access().acls.group_denies();
    if count == 0 || image.policy().matches_groups || !broker.options().security.has_acls {
        return None;
    }
    let named = Vec::from_iter(
        acls.take(NAMED_MAX).map(|it| format!("{:?}: {:.300}", it.resource, it.to_string())),
    );
    let text = format!(
        "ACLs for groups are off, so members are not bound by {}, such as {}",
        counted(count, "Deny ACL"),
        named.join("; ")
    );
    Some(Problem::new(Kind::InactiveDeny, None, text))
}

/// Why a partition rejects writes with acks=all, and the nodes that cause it.
fn obstacle(
    broker: &Broker,
    image: &Image,
    partition: &Partition,
    min_in_sync: usize,
) -> Option<(Kind, Vec<NodeId>)> {
    let (nodes, group) = (broker.nodes(), partition.group);
    let replicas = || partition.replicas.iter().map(|replica| replica.node);
    let is_usable = |node: &NodeId| nodes.is_heard_of(*node) && !nodes.is_offline(*node, group);
    let Some((leader, mut in_sync)) = leader_of(broker, image, group) else {
        let can_elect = replicas().filter(is_usable).count() >= partition.needed_in_sync(1);
        let missing = replicas().filter(|node| !can_elect && !is_usable(node));
        return Some((Kind::NoLeader, missing.collect()));
    };
    in_sync.retain(is_usable);
    // After an unclean election, the surviving replica is the only voter.
    let is_recovering = image.ruler(group).is_some();
    if !is_recovering
        && in_sync.len() < partition.needed_in_sync(demandable(image, group, min_in_sync))
    {
        let missing = replicas().filter(|node| !in_sync.contains(node));
        return Some((Kind::TooFewInSync, missing.collect()));
    }
    let is_full = |node: &NodeId| nodes.is_full(*node);
    let lacks_space =
        is_full(&leader) || !is_recovering && nodes.lack_space(|| replicas().collect());
    lacks_space.then(|| (Kind::ReplicaDisksFull, replicas().filter(is_full).collect()))
}

/// The leader to which this node sends clients, and its in-sync replicas.
pub(crate) fn leader_of(
    broker: &Broker,
    image: &Image,
    group: GroupId,
) -> Option<(NodeId, Vec<NodeId>)> {
    let nodes = broker.nodes();
    if broker.cluster().led_in(group).is_some() {
        return Some((broker.node_id(), nodes.in_sync(image, group)));
    }
    let leader = nodes.leader_of(group)?;
    let is_shown = leader.term <= image.epochs_max() && nodes.is_heard_of(leader.node);
    (is_shown && !nodes.is_offline(leader.node, group)).then_some((leader.node, leader.in_sync))
}

impl Affected {
    fn add(&mut self, topic: &Topic, number: usize, causes: &[NodeId]) {
        if self.count == 0 || self.is_example_internal && !topic.is_internal() {
            self.example = format!("partition {number} of topic {}", topic.name);
            self.is_example_internal = topic.is_internal();
        }
        self.count += 1;
        self.causes.extend(causes);
    }

    fn problem(&self, kind: Kind) -> Option<Problem> {
        let nodes = named(self.causes.iter().copied());
        let (effect, cause) = match kind {
            _ if self.count == 0 => return None,
            Kind::NoLeader if nodes.is_empty() => ("reads and writes", "no leader".to_owned()),
            Kind::NoLeader => (
                "reads and writes",
                format!("no leader, and fewer replicas than they need without {nodes}"),
            ),
            Kind::TooFewInSync => {
                ("writes", format!("fewer replicas than they need are in sync without {nodes}"))
            }
            Kind::ReplicaDisksFull => ("writes", format!("no disk space on {nodes}")),
            _ => ("reads and writes", "a restore from the object store is running".to_owned()),
        };
        let (count, example) = (counted(self.count, "partition"), &self.example);
        let text = format!("{effect} are rejected for {count}, for example {example}: {cause}");
        Some(Problem::new(
            kind,
            self.causes.first().copied().filter(|_| self.causes.len() == 1),
            text,
        ))
    }
}
