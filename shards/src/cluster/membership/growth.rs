//! Gives internal topics the replicas that they could not have when the cluster was smaller.
//!
//! `__consumer_offsets` is created at its first use, perhaps while some nodes are missing. If it kept that
//! number of replicas, one failure could take the committed offsets away. So the leader of `__meta` adds
//! replicas on nodes that have joined since, as `kafka-reassign-partitions` would. The state topics of features
//! grow likewise, and topics with two replicas get the spare replicas that the operator has asked for. On shard 0.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::OFFSETS_TOPIC;
use metadata::{Assignment, GroupId, Image, NodeId, Topic};

use crate::cluster::placement::{Budget, Spread};
use crate::config::spare_replicas::{self, is_marked, marking, SHOWN_REPLICAS};
use crate::config::BrokerView;
use crate::shard::controller::submission;
use crate::shard::nodes::view::NodeView;
use crate::shard::Broker;

/// Between two looks at the image.
const INTERVAL: Duration = Duration::from_secs(1);
const TOPICS_AT_ONCE: usize = 1024;

/// The topics of an image that are internal or may lack spares, so that the others cost nothing.
struct Candidates {
    image: Arc<Image>,
    names: BTreeSet<Arc<str>>,
}

impl Candidates {
    async fn update(&mut self, broker: &Broker) {
        let mut old = std::mem::replace(&mut self.image, broker.image());
        if !self.image.has_same_nodes(&old) {
            // The defaults may be other ones.
            old = Arc::new(Image::empty());
            self.names.clear();
        }
        let view = BrokerView::new(&broker.options().settings, &self.image);
        let may_grow = |topic: &&Arc<Topic>| {
            let has_pair =
                topic.partitions.iter().any(|partition| partition.replicas.len() == SHOWN_REPLICAS);
            topic.is_internal() || has_pair && spare_replicas::is_wanted(&topic.configs, &view)
        };
        for some in self.image.topics_changed_since(&old).chunks(TOPICS_AT_ONCE) {
            for change in some {
                change.old.iter().for_each(|topic| _ = self.names.remove(&topic.name));
                self.names
                    .extend(change.new.iter().filter(may_grow).map(|topic| topic.name.clone()));
            }
            broker.shard().yield_now().await;
        }
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut candidates = Candidates { image: Arc::new(Image::empty()), names: BTreeSet::new() };
    loop {
        broker.shard().sleep(INTERVAL).await;
        candidates.update(&broker).await;
        grow(&broker, &candidates).await;
    }
}

/// Begins the reassignments that are due, if this node leads `__meta`; the partitions' leaders carry them out.
async fn grow(broker: &Broker, candidates: &Candidates) {
    if !super::decides(broker) {
        return;
    }
    let used = Vec::from_iter(
        broker.state_topics().iter().filter(|it| it.setting.is_some()).map(|it| it.name),
    );
    let replicas = |name: &str| {
        let name = if used.contains(&name) { OFFSETS_TOPIC } else { name };
        broker.metadata().config().internal_topic(name).map_or(0, |(_, replicas)| replicas as usize)
    };
    let image = broker.image();
    let view = BrokerView::new(&broker.options().settings, &image);
    // The mark would turn such a third replica into a spare, which `min.insync.replicas` does not count.
    let shows_three = |topic: &Topic| {
        !is_marked(&topic.configs)
            && topic
                .partitions
                .iter()
                .any(|partition| partition.wanted().len() == SHOWN_REPLICAS + 1)
    };
    // A topic that is owed three replicas gets them from the balancer, and shows them all.
    let owed =
        |topic: &Topic| image.provisional().get(&topic.id).map_or(0, |it| usize::from(it.replicas));
    let lacks_spares = |topic: &Topic| {
        spare_replicas::is_wanted(&topic.configs, &view)
            && !shows_three(topic)
            && replicas(&topic.name).max(owed(topic)) <= SHOWN_REPLICAS
            && topic
                .partitions
                .iter()
                .any(|it| it.reassignment.is_none() && it.replicas.len() == SHOWN_REPLICAS)
    };
    let names =
        BTreeSet::from_iter(candidates.names.iter().map(|name| &**name).chain(used.clone()));
    // The mark comes first, so that clients never see three replicas.
    let unmarked = names
        .iter()
        .filter_map(|name| image.topic(name))
        .filter(|it| !is_marked(&it.configs) && lacks_spares(it));
    if let Some(command) = marking(unmarked.map(|topic| &**topic)) {
        let _ = broker.submit(command).await;
        return;
    }
    let wanted = |topic: &Topic| match lacks_spares(topic) {
        true => SHOWN_REPLICAS + 1,
        false => replicas(&topic.name),
    };
    let plan = |budget| {
        let [working, able] =
            [NodeView::may_store, NodeView::may_receive].map(|it| broker.cluster().nodes_that(it));
        due(&broker.image(), &names, &wanted, (&working, &able), budget)
    };
    let groups: Vec<GroupId> = plan(Budget::default()).into_iter().map(|it| it.0).collect();
    if groups.is_empty() {
        return;
    }
    let partitions = plan(Budget::measure(broker, groups).await);
    if partitions.is_empty() {
        return;
    }
    let count = partitions.len();
    match submission::reassign(broker, partitions).await {
        Ok(_) => tracing::info!("{count} partitions get the replicas that their topics lack"),
        Err(error) => tracing::debug!("topics get no more replicas yet: {error}"),
    }
}

/// The partitions with fewer than `replicas`, although more of `able` could have one,
/// with all the nodes that they are to be on. Their leaders are spread over these.
fn due(
    image: &Image,
    names: &BTreeSet<&str>,
    replicas: &dyn Fn(&Topic) -> usize,
    (working, able): (&[NodeId], &[NodeId]),
    mut budget: Budget,
) -> Vec<(GroupId, Assignment)> {
    if image.decommissioning().len() > 0 {
        // Its replicas move first.
        return Vec::new();
    }
    let nodes: Vec<NodeId> = image.staying().map(|broker| broker.id).collect();
    let topics =
        names.iter().filter_map(|name| image.topic(name)).map(|topic| (topic, replicas(topic)));
    let topics = topics.filter(|(topic, replicas)| *replicas > 0 && !image.is_restoring(topic));
    let partitions = topics.flat_map(|(topic, replicas)| {
        topic.partitions.iter().enumerate().map(move |it| (it, replicas, is_marked(&topic.configs)))
    });
    let mut spread = None;
    let grown = partitions.filter_map(|((number, partition), replicas, has_spares)| {
        let all: Assignment = partition.replicas.iter().map(|replica| replica.node).collect();
        let free = able.iter().filter(|node| !all.contains(node)).count();
        let grown = replicas.min(all.len() + free);
        // With two replicas, the failure of either stops writes: one alone is better until there are three.
        let is_better = grown > all.len() && (grown == replicas || grown > 2);
        // A reassignment that waits for a lost node would stand in the way of the partition's recovery.
        let can_reassign =
            partition.reassignment.is_none() && all.iter().all(|node| working.contains(node));
        if !can_reassign || !is_better {
            return None;
        }
        let spread = spread.get_or_insert_with(|| Spread::of(image, std::mem::take(&mut budget)));
        // The spare must stay last.
        let leader = (!has_spares).then(|| nodes[number % nodes.len()]);
        Some((partition.group, spread.grown(partition, grown, leader, able)?))
    });
    grown.take(super::REASSIGNED_PARTITIONS_MAX).collect()
}
