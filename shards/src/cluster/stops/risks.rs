//! Finds what the stop of some nodes would interrupt, and whether waiting could avoid that.
//!
//! The metadata quorum and each partition need a number of replicas. A stop must wait if they have
//! that number now, would lack it afterwards, and can tolerate the stop of a node when all is well.
//! Each check contacts the nodes again, and uses the ISR that each partition's leader has reported.
//! On shard 0.

use std::collections::BTreeSet;

use metadata::{Image, NodeId, Partition, META_GROUP};
use net::text::counted;

use crate::cluster::membership::survival::{needed, takes_records, Links};
use crate::config::spare_replicas::demandable;
use crate::shard::health::{leader_of, named, PARTITIONS_AT_ONCE};
use crate::shard::Broker;

#[derive(Default)]
pub(super) struct Risks {
    pub reasons: Vec<String>,
    pub notes: Vec<String>,
    /// None of the nodes is running, so they need no grant.
    pub are_down: bool,
}

/// What a stop does to one Raft group, the mildest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    Nothing,
    Unavoidable,
    /// It stays available only through nodes that clients may not find yet.
    Unresolvable,
    Avoidable,
}

/// The nodes of one group: `all` ⊇ `running` ⊇ `in_sync`.
struct Replicas {
    all: Vec<NodeId>,
    running: Vec<NodeId>,
    in_sync: Vec<NodeId>,
}

/// The partitions with one effect.
#[derive(Default)]
struct Affected {
    count: usize,
    example: String,
    /// Their nodes that are down or out of sync.
    missing: BTreeSet<NodeId>,
}

struct Check<'a> {
    broker: &'a Broker,
    image: &'a Image,
    /// The nodes that have just responded.
    reached: BTreeSet<NodeId>,
    /// The nodes that ask, and the others that have a grant.
    stopping: BTreeSet<NodeId>,
}

impl Risks {
    /// On the controller.
    pub async fn of(broker: &Broker, nodes: &[NodeId]) -> Risks {
        let links = Links::of_voters(broker).await;
        let image = &broker.image();
        let stopping = nodes.iter().chain(image.stops().grants.keys()).copied().collect();
        let check = Check { broker, image, reached: links.reached(), stopping };
        if !nodes.iter().any(|node| check.is_running(*node)) {
            let notes = vec![format!(
                "{} cannot be reached; ask again if that changes before the stop",
                named(nodes.iter().copied())
            )];
            return Risks { notes, are_down: true, ..Risks::default() };
        }
        let mut risks = Risks::default();
        let holders = named(image.stops().grants.keys().copied());
        if let Some(rival) = image.stops().rival(nodes) {
            risks.reasons.push(match broker.has_stale_name(rival) {
                true => format!("node {rival} has a new address, which clients may not resolve yet"),
                false => format!("node {rival} has been allowed to stop, and has not restarted and caught up yet"),
            });
            return risks;
        }
        if !holders.is_empty() {
            risks.notes.push(format!(
                "there already is a grant for {holders}, which somebody else may be using"
            ));
        }
        check.metadata(&links, &mut risks);
        check.partitions(&mut risks).await;
        risks
    }

    /// The stricter check that any node can make: all nodes are up, and all replicas are in sync.
    pub fn without_controller(broker: &Broker, nodes: &[NodeId]) -> Risks {
        let image = broker.image();
        let mut risks = Risks::default();
        if !nodes.iter().any(|node| broker.nodes().may_serve(&image, *node)) {
            return risks;
        }
        let is_absent =
            |node: &NodeId| !broker.nodes().is_alive(*node) || broker.is_draining(*node);
        let absent = named(image.brokers().map(|node| node.id).filter(is_absent));
        let is_short = |partition: &&Partition| {
            leader_of(broker, &image, partition.group)
                .is_none_or(|(_, in_sync)| in_sync.len() < partition.replicas.len())
        };
        let problem =
            match image.topics().flat_map(|topic| &topic.partitions).filter(is_short).count() {
                _ if !absent.is_empty() => format!("{absent} cannot be reached"),
                _ if nodes.len() > 1 => "several nodes would stop at once".to_owned(),
                0 => return risks,
                count => format!("replicas of {} are out of sync", counted(count, "partition")),
            };
        risks.reasons.push(format!("no controller can decide, and {problem}"));
        risks
    }
}

impl Check<'_> {
    /// A node that is only slow to respond may still be needed.
    fn is_running(&self, node: NodeId) -> bool {
        self.reached.contains(&node) || self.broker.nodes().is_alive(node)
    }

    /// Whether a node can be relied on while the others are away.
    fn is_reliable(&self, node: NodeId) -> bool {
        self.reached.contains(&node) && !self.broker.is_draining(node)
    }

    fn metadata(&self, links: &Links, risks: &mut Risks) {
        let Check { broker, image, stopping, .. } = self;
        let is_current = |node| {
            node == broker.node_id()
                || image
                    .member(node)
                    .is_some_and(|member| broker.groups().is_current(META_GROUP, member.replica))
        };
        let voters = Replicas::of(
            broker.nodes().voters(image),
            |_| true,
            |node| self.is_reliable(node) && is_current(node),
        );
        let voters_stop = voters.all.iter().any(|node| stopping.contains(node));
        match voters.effect(stopping, voters.all.len() / 2 + 1) {
            Effect::Unavoidable => risks.notes.push("the metadata quorum has fewer than three voters, so topics cannot be changed meanwhile".to_owned()),
            Effect::Avoidable => {
                let cause = cause(voters.missing(stopping));
                risks.reasons.push(format!("the metadata quorum would have no majority: {cause}"));
            }
            _ if voters_stop && !links.elect_without(&voters.all, stopping) => {
                risks.reasons.push("the other voters of the metadata do not reach each other".to_owned());
            }
            _ => {}
        }
    }

    async fn partitions(&self, risks: &mut Risks) {
        let mut affected: [Affected; 4] = Default::default();
        let all = self.image.topics().flat_map(|topic| {
            topic.partitions.iter().enumerate().map(move |numbered| (topic, numbered))
        });
        for (visited, (topic, (number, partition))) in (1..).zip(all) {
            let minimum =
                self.broker.topic_config(topic.id).map_or(1, |config| config.min_insync_replicas);
            let (effect, replicas) = self.partition(partition, minimum as usize);
            let same = &mut affected[effect as usize];
            if same.count == 0 {
                same.example = format!("partition {number} of topic {}", topic.name);
            }
            same.count += 1;
            same.missing.extend(replicas.missing(&self.stopping));
            if visited % PARTITIONS_AT_ONCE == 0 {
                self.broker.shard().yield_now().await;
            }
        }
        let [_, unavoidable, unresolvable, avoidable] = affected;
        let cause = cause(avoidable.missing.iter().copied());
        risks.reasons.extend(avoidable.would(&format!("reject writes: {cause}")));
        risks.reasons.extend(
            unresolvable.would("be led by a node whose new address clients may not resolve yet"),
        );
        risks.notes.extend(unavoidable.would("reject writes during any stop, because of the replication factor or min.insync.replicas"));
    }

    fn partition(&self, partition: &Partition, minimum: usize) -> (Effect, Replicas) {
        let Check { broker, image, stopping, .. } = self;
        let reported = leader_of(broker, image, partition.group)
            .map(|(_, in_sync)| in_sync)
            .unwrap_or_default();
        let replicas = Replicas::of(
            partition.replicas.iter().map(|replica| replica.node).collect(),
            |node| self.is_running(node) && !broker.nodes().is_offline(node, partition.group),
            |node| {
                reported.contains(&node) && self.is_reliable(node) && takes_records(broker, node)
            },
        );
        // A leader and reads need a majority, even if `min.insync.replicas` is out of reach.
        let effect_with =
            |minimum| replicas.effect(stopping, needed(partition, &reported, minimum));
        let effect = effect_with(0).max(effect_with(demandable(image, partition.group, minimum)));
        let mut resolvable =
            replicas.in_sync.iter().filter(|node| !broker.has_stale_name(**node)).peekable();
        match effect == Effect::Nothing
            && resolvable.peek().is_some()
            && replicas.in_sync.len() > 1
            && resolvable.all(|node| stopping.contains(node))
        {
            true => (Effect::Unresolvable, replicas),
            false => (effect, replicas),
        }
    }
}

impl Replicas {
    fn of(
        all: Vec<NodeId>,
        is_running: impl Fn(NodeId) -> bool,
        is_in_sync: impl Fn(NodeId) -> bool,
    ) -> Replicas {
        let running = Vec::from_iter(all.iter().copied().filter(|node| is_running(*node)));
        let in_sync = running.iter().copied().filter(|node| is_in_sync(*node)).collect();
        Replicas { all, running, in_sync }
    }

    fn effect(&self, stopping: &BTreeSet<NodeId>, needed: usize) -> Effect {
        let left = self.in_sync.iter().filter(|node| !stopping.contains(node)).count();
        let is_concerned = self.running.iter().any(|node| stopping.contains(node));
        // Running replicas that are out of sync are catching up, or are electing a leader.
        let is_lost_already = self.running.len() < needed;
        match left >= needed || !is_concerned || is_lost_already {
            true => Effect::Nothing,
            false if self.all.len() <= needed => Effect::Unavoidable,
            false => Effect::Avoidable,
        }
    }

    fn missing<'a>(&'a self, stopping: &'a BTreeSet<NodeId>) -> impl Iterator<Item = NodeId> + 'a {
        self.all
            .iter()
            .copied()
            .filter(|node| !self.in_sync.contains(node) && !stopping.contains(node))
    }
}

impl Affected {
    fn would(&self, effect: &str) -> Option<String> {
        let count = counted(self.count, "partition");
        (self.count > 0).then(|| format!("{count}, for example {}, would {effect}", self.example))
    }
}

fn cause(missing: impl Iterator<Item = NodeId>) -> String {
    match named(missing) {
        nodes if nodes.is_empty() => "stop these nodes one at a time".to_owned(),
        nodes => format!("wait for {nodes} to be up and in sync"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stop_waits_only_if_waiting_helps() {
        // Each letter is a replica that is in sync, lags or is down. Capitals stop.
        for (group, needed, expected) in [
            ("Sss", 2, Effect::Nothing),
            ("Ssd", 2, Effect::Avoidable),
            ("Ssl", 2, Effect::Avoidable),
            ("Lss", 2, Effect::Nothing),
            ("Dsl", 2, Effect::Nothing),
            ("Lll", 2, Effect::Avoidable),
            ("Sdd", 2, Effect::Nothing),
            ("SSs", 2, Effect::Avoidable),
            ("Ssssd", 3, Effect::Nothing),
            ("Ssssd", 4, Effect::Avoidable),
            ("S", 1, Effect::Unavoidable),
            ("Ss", 2, Effect::Unavoidable),
            ("Sss", 3, Effect::Unavoidable),
        ] {
            let is = |node: NodeId, letters: &str| letters.contains(&group[node.0 as usize..][..1]);
            let all = Vec::from_iter((0..group.len() as i32).map(NodeId));
            let stopping = all.iter().copied().filter(|node| is(*node, "SLD")).collect();
            let replicas = Replicas::of(all, |node| is(node, "sSlL"), |node| is(node, "sS"));
            assert_eq!(replicas.effect(&stopping, needed), expected, "{group}, {needed}");
        }
    }
}
