//! Finds what the stop of some nodes would interrupt, and puts that into words.
//!
//! Each check asks all nodes whom they reach, and uses the ISR that each partition's leader has
//! reported. `effects.rs` judges the metadata quorum and each partition. On shard 0.

use std::collections::BTreeSet;

use metadata::{Image, NodeId, Partition, Topic, META_GROUP};
use net::text::counted;
use wal::{GroupId, Index};

use super::effects::{Cause, Cluster, Effect, Group};
use super::StopRequest;
use crate::cluster::membership::survival::likely_voters;
use crate::config::spare_replicas::demandable;
use crate::shard::health::{leader_of, named, PARTITIONS_AT_ONCE};
use crate::shard::leaders::reach::links_of;
use crate::shard::nodes::view::{NodeView, Reason, Service};
use crate::shard::replicas::replica_states::ReplicaStates;
use crate::shard::Broker;

/// The causes that a reason names.
const CAUSES_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Risks {
    pub reasons: Vec<String>,
    pub notes: Vec<String>,
    /// None of the nodes is running, so they need no grant.
    pub are_down: bool,
}

/// The partitions with one effect.
#[derive(Default)]
struct Affected {
    count: usize,
    example: String,
}

impl Risks {
    /// On the controller. Only nodes count that have stored the metadata up to `stored`.
    pub(crate) async fn of(broker: &Broker, request: &StopRequest, stored: Index) -> Risks {
        let nodes = &request.nodes();
        // Many nodes may wait for their turn, and each would have all links tested every second.
        if !request.force
            && nodes.iter().any(|node| !broker.cluster().view_of(*node).is_down())
            && let Some(risks) = Risks::of_rival(broker, nodes)
        {
            return risks;
        }
        let cluster = observe(broker, nodes, stored).await;
        let image = &broker.image();
        if let Some(risks) = Risks::if_down(nodes, |node| cluster.view(node).is_down()) {
            return risks;
        }
        let mut risks = Risks::of_rival(broker, nodes).unwrap_or_default();
        risks.add_metadata(broker, image, &cluster);
        risks.add_partitions(broker, image, &cluster).await;
        risks
    }

    /// On any node. None if any of the nodes may be running, as it sees them or another node does.
    pub(crate) async fn if_down_for_all(broker: &Broker, nodes: &[NodeId]) -> Option<Risks> {
        Risks::if_down(nodes, |node| broker.cluster().view_of(node).is_down())?;
        let links = links_of(broker, broker.cluster().nodes_that(NodeView::responds)).await;
        let voters = broker.nodes().voters(&broker.image());
        Risks::if_down(nodes, |node| {
            links.refine(node, broker.cluster().view_of(node), &voters).is_down()
        })
    }

    fn if_down(nodes: &[NodeId], is_down: impl Fn(NodeId) -> bool) -> Option<Risks> {
        let named = named(nodes.iter().copied());
        let verb = if nodes.len() == 1 { "is" } else { "are" };
        let notes = vec![format!("{named} {verb} down; ask again if that changes before the stop")];
        let are_down = nodes.iter().all(|node| is_down(*node));
        are_down.then(|| Risks { notes, are_down, ..Risks::default() })
    }

    /// The stricter check that any node can make: all nodes are up, and all replicas are in sync.
    pub(crate) fn without_controller(broker: &Broker, nodes: &[NodeId]) -> Risks {
        let image = broker.image();
        let fault = image.brokers().find_map(|node| {
            let reason = broker.cluster().view_of(node.id).counts_for(Service::Reads).err()?;
            Some(format!("node {} {reason}", node.id))
        });
        let is_short = |partition: &&Partition| {
            leader_of(broker, &image, partition.group)
                .is_none_or(|(_, in_sync)| in_sync.len() < partition.replicas.len())
        };
        let short = image.topics().flat_map(|topic| &topic.partitions).filter(is_short).count();
        let problem = match (fault, short) {
            (Some(fault), _) => fault,
            _ if nodes.len() > 1 => "several nodes would stop at once".to_owned(),
            (None, 0) => return Risks::default(),
            (None, count) => format!("replicas of {} are out of sync", counted(count, "partition")),
        };
        Risks::because(format!("no controller can decide, and {problem}"))
    }

    fn because(reason: String) -> Risks {
        Risks { reasons: vec![reason], ..Risks::default() }
    }

    fn of_rival(broker: &Broker, nodes: &[NodeId]) -> Option<Risks> {
        let rival = broker.image().stops().rival(nodes)?;
        Some(Risks::because(match broker.cluster().view_of(rival).has(Reason::NewAddress) {
            true => format!("node {rival} {}", Reason::NewAddress),
            false => {
                format!("node {rival} {}, and has not restarted and caught up yet", Reason::Grant)
            }
        }))
    }

    fn add_metadata(&mut self, broker: &Broker, image: &Image, cluster: &Cluster) {
        let voters = broker.nodes().voters(image);
        let quorum = Group {
            in_sync: voters.clone(),
            offline: Vec::new(),
            leader: Some(broker.node_id()),
            voters: voters.len(),
            usual_voters: voters.len(),
            minimum: 1,
            nodes: voters,
        };
        match cluster.effect(&quorum) {
            Effect::Unavoidable => self.notes.push(
                "the metadata quorum has fewer than three voters, so topics cannot be changed meanwhile"
                    .to_owned(),
            ),
            Effect::Avoidable(causes) => {
                let advice = advice(&causes);
                self.reasons.push(format!("the metadata quorum would have no majority: {advice}"));
            }
            // Clients do not look for the controller.
            Effect::Nothing | Effect::Unresolvable => {}
        }
    }

    async fn add_partitions(&mut self, broker: &Broker, image: &Image, cluster: &Cluster) {
        let is_concerned = |partition: &Partition| {
            partition.replicas.iter().any(|replica| cluster.stopping.contains(&replica.node))
        };
        let mut reassigning = Vec::from_iter(image.tally().reassigning.iter().copied());
        reassigning.retain(|it| {
            image.partition_by_group(*it).is_some_and(|it| is_concerned(it.partition))
        });
        let states = ReplicaStates::of(broker, image, &reassigning).await;
        let [mut unavoidable, mut unresolvable, mut avoidable] = <[Affected; 3]>::default();
        let mut causes = BTreeSet::new();
        let all = image.topics().flat_map(|topic| {
            topic.partitions.iter().enumerate().map(move |numbered| (topic, numbered))
        });
        let mut yielder = rt::Yielder::new(broker.shard(), PARTITIONS_AT_ONCE);
        for (topic, (number, partition)) in all {
            yielder.step().await;
            if !is_concerned(partition) {
                continue;
            }
            match cluster.effect(&group_of(broker, image, partition, &states)) {
                Effect::Nothing => {}
                Effect::Unavoidable => unavoidable.add(topic, number),
                Effect::Unresolvable => unresolvable.add(topic, number),
                Effect::Avoidable(more) => {
                    avoidable.add(topic, number);
                    causes.extend(more);
                }
            }
        }
        self.reasons.extend(avoidable.would(&format!("reject writes: {}", advice(&causes))));
        self.reasons.extend(
            unresolvable.would("be led by a node whose new address clients may not resolve yet"),
        );
        self.notes.extend(unavoidable.would("reject writes during any stop, because of the replication factor or min.insync.replicas"));
    }
}

/// Contacts all nodes, so a fault counts before anybody has noticed it.
async fn observe(broker: &Broker, nodes: &[NodeId], stored: Index) -> Cluster {
    let all = Vec::from_iter(broker.image().brokers().map(|node| node.id));
    let links = links_of(broker, all.clone()).await;
    let (image, groups) = (broker.image(), broker.groups());
    let (voters, followers) = (broker.nodes().voters(&image), groups.followers(META_GROUP));
    let is_current = |node: &NodeId| match image.member(*node) {
        _ if *node == broker.node_id() => {
            groups.status(META_GROUP).is_some_and(|status| status.persisted >= stored)
        }
        Some(member) => {
            groups.is_current(META_GROUP, member.replica)
                && followers.iter().any(|it| it.replica == member.replica && it.matched >= stored)
        }
        None => false,
    };
    let view =
        |node: &NodeId| (*node, links.refine(*node, broker.cluster().view_of(*node), &voters));
    Cluster {
        views: all.iter().map(view).collect(),
        outdated: all.iter().copied().filter(|node| !is_current(node)).collect(),
        stopping: nodes.iter().chain(image.stops().grants.keys()).copied().collect(),
        links,
    }
}

/// `states` covers the partition if it is being moved.
fn group_of(
    broker: &Broker,
    image: &Image,
    partition: &Partition,
    states: &ReplicaStates,
) -> Group {
    let group = partition.group;
    let (leader, in_sync) = leader_of(broker, image, group).unzip();
    let mut in_sync = in_sync.unwrap_or_default();
    let mut voters = likely_voters(partition, &in_sync);
    if let Some((_, report)) = states.leader(group) {
        voters = report.voters;
        in_sync.retain(|node| {
            partition.replica_on(*node).is_some_and(|it| report.live_voters.contains(&it.id))
        });
    }
    let all = partition.replicas.iter().map(|replica| replica.node);
    let (offline, nodes) = all.partition(|node| broker.nodes().is_offline(*node, group));
    let usual_voters =
        partition.reassignment.as_ref().map_or(voters, |it| it.from.len().max(it.to.len()));
    let minimum = minimum_of(broker, image, group);
    Group { nodes, offline, in_sync, leader, voters, usual_voters, minimum }
}

/// The `min.insync.replicas` that a group has to meet.
pub(super) fn minimum_of(broker: &Broker, image: &Image, group: GroupId) -> usize {
    let config =
        image.partition_by_group(group).and_then(|it| broker.metadata().topic_config(it.topic.id));
    demandable(image, group, config.map_or(1, |it| it.min_insync_replicas as usize))
}

impl Affected {
    fn add(&mut self, topic: &Topic, number: usize) {
        if self.count == 0 {
            self.example = format!("partition {number} of topic {}", topic.name);
        }
        self.count += 1;
    }

    fn would(&self, effect: &str) -> Option<String> {
        let count = counted(self.count, "partition");
        (self.count > 0).then(|| format!("{count}, for example {}, would {effect}", self.example))
    }
}

fn advice(causes: &BTreeSet<Cause>) -> String {
    let first = Vec::from_iter(causes.iter().take(CAUSES_MAX).map(Cause::to_string));
    match first.is_empty() {
        true => "stop these nodes one at a time".to_owned(),
        false => format!("wait for {}", first.join(", and for ")),
    }
}
