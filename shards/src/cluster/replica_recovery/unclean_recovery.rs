//! Lets partitions go on that have lost their majority: with the best replica that runs, or empty. Any shard.
//!
//! The metadata name the replica that stays, and give all others new ids. That replica makes itself the only voter,
//! and the new ones are filled as in any reassignment (`membership/reassignments.rs`). Records may be lost, so the callers
//! need an operator's consent, unless [`Stalled::may_lose`] is false.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use coordinators::TERMS_SKIPPED;
use metadata::{
    Command, Image, NodeId, Outcome, Replica, SubmitError, UncleanRecovery, REPLICA_RECOVERY_LEVEL,
};
use wal::{GroupId, Term};

use super::outcomes;
use crate::cluster::placement::{Budget, Spread};
use crate::shard::nodes::view::NodeView;
use crate::shard::replicas::replica_states::ReplicaStates;
pub(crate) use crate::shard::replicas::replica_states::{Condition, Report};
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::cluster::healing::revival";

/// An election takes less time. Only a partition that has no majority for so long counts as stalled.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(4);
const PAUSE: Duration = Duration::from_millis(250);
/// Partitions in one command, so that it is never too long.
const PARTITIONS_MAX: usize = 500;

/// A partition without a majority, and what is left of it.
#[derive(Clone, Debug)]
pub(crate) struct Stalled {
    pub topic: Arc<str>,
    pub number: i32,
    pub group: GroupId,
    began: u64,
    /// Each node that has a replica, with its report if it has responded.
    pub replicas: Vec<(NodeId, Option<Report>)>,
    /// The node whose replica stays; none if the partition begins empty.
    pub keep: Option<NodeId>,
    /// Whether acknowledged records may be on the other replicas only.
    pub may_lose: bool,
}

impl Stalled {
    /// What is left of a partition without the replica on a node.
    pub(super) fn of(
        image: &Image,
        states: &ReplicaStates,
        group: GroupId,
        without: Option<NodeId>,
    ) -> Option<Stalled> {
        let found = image.partition_by_group(group)?;
        let report = |node| states.report(group, node).filter(|_| Some(node) != without).cloned();
        let nodes = found.partition.replicas.iter().map(|replica| replica.node);
        let replicas: Vec<_> = nodes.map(|node| (node, report(node))).collect();
        let running = replicas.iter().filter_map(|(node, report)| Some((*node, report.as_ref()?)));
        let is_unfilled = |report: &Report| {
            let is_new = |it: &Replica| it.id == report.replica && found.partition.is_new(*it);
            (report.high_watermark, report.bytes) == (0, 0)
                && found.partition.replicas.iter().any(is_new)
        };
        let running =
            running.filter(|(_, it)| it.condition != Condition::Offline && !is_unfilled(it));
        // No other replica can be filled from a corrupt one.
        let best = running.clone().min_by_key(|(_, it)| (it.condition, Reverse(it.last_entry)));
        let is_behind = best.is_some_and(|(_, best)| {
            running.clone().any(|(_, it)| it.last_entry > best.last_entry)
        });
        // A majority has every acknowledged record. During a reassignment it is not known who has voted.
        let is_missing_majority = 2 * (replicas.len() - running.count()) > replicas.len();
        let is_corrupt = best.is_some_and(|(_, report)| report.condition != Condition::Intact);
        Some(Stalled {
            topic: found.topic.name.clone(),
            number: found.number,
            group,
            began: found.partition.reassignment_began(),
            keep: best.map(|(node, _)| node),
            may_lose: is_missing_majority
                || is_behind
                || is_corrupt
                || found.partition.reassignment.is_some(),
            replicas,
        })
    }

    /// The members that have not responded, other than one that is given up.
    pub(crate) fn silent(&self, image: &Image, without: Option<NodeId>) -> Vec<NodeId> {
        let silent =
            self.replicas.iter().filter(|(_, report)| report.is_none()).map(|(node, _)| *node);
        silent.filter(|node| Some(*node) != without && image.member(*node).is_some()).collect()
    }

    pub(super) fn kept(&self) -> Option<&Report> {
        self.replicas.iter().find(|(node, _)| Some(*node) == self.keep)?.1.as_ref()
    }

    /// What an unclean recovery does to the partition, for operators.
    pub(crate) fn outcome(&self) -> String {
        let name = format!("partition {} of topic {}", self.number, self.topic);
        match self.keep.zip(self.kept()) {
            None => format!("{name} begins empty, and all its records are lost"),
            Some((node, report)) if report.condition != Condition::Intact => format!(
                "{name} continues from the damaged replica on node {node}, which needs `chronik-server repair`; its \
                 unreadable records are lost, and those from offset {} on may be",
                report.high_watermark
            ),
            Some((node, report)) if self.may_lose => format!(
                "{name} continues from the replica on node {node}, and records from offset {} on may be lost",
                report.high_watermark
            ),
            Some((node, _)) => {
                format!("{name} continues from the replica on node {node}, which has every acknowledged record (acks=all)")
            }
        }
    }
}

/// The partitions among `groups` that have no majority without a node, after `timeout` at the latest.
pub(crate) async fn stalled(
    broker: &Broker,
    mut groups: Vec<GroupId>,
    without: Option<NodeId>,
    timeout: Duration,
) -> Vec<Stalled> {
    let since = broker.shard().now();
    loop {
        let image = broker.image();
        let states = ReplicaStates::of(broker, &image, &groups).await;
        groups.retain(|group| !states.has_majority(*group, without));
        if groups.is_empty() || broker.nodes().awake(since, broker.shard().now()) >= timeout {
            let left = |group| Stalled::of(&image, &states, group, without);
            return groups.into_iter().filter_map(left).collect();
        }
        broker.shard().sleep(PAUSE).await;
    }
}

/// Has the partitions go on as [`Stalled::outcome`] says. After an error some of them may do so.
pub(crate) async fn recover(broker: &Broker, stalled: &[Stalled]) -> Result<(), SubmitError> {
    for some in stalled.chunks(PARTITIONS_MAX) {
        let image = broker.image();
        image.require_level(REPLICA_RECOVERY_LEVEL, "the recovery of a partition")?;
        rt::join_all(Vec::from_iter(some.iter().map(|it| outcomes::pass_on(broker, it)))).await;
        let able = broker.cluster().nodes_that(NodeView::may_store);
        let tight = able.iter().filter(|node| {
            let view = broker.cluster().view_of(**node);
            !view.suits_new_partitions() || view.may_receive().is_err()
        });
        let mut spread = Spread::of(&image, Budget::avoiding(tight.copied()));
        let unclean_recovery = |it: &Stalled| {
            let (group, began, keep) = (it.group, it.began, it.kept().map(|report| report.replica));
            let nodes = if keep.is_none() {
                let found = image.partition_by_group(group);
                found.map(|found| spread.emptied(found.partition, &able)).unwrap_or_default()
            } else {
                Vec::new()
            };
            UncleanRecovery { group, began, keep, nodes }
        };
        let partitions = some.iter().map(unclean_recovery).collect();
        let reports =
            some.iter().flat_map(|it| &it.replicas).filter_map(|(_, report)| report.as_ref());
        let term = reports.map(|report| report.term).fold(image.epochs_max(), Term::max);
        let command = Command::RecoverPartitions { term: Term(term.0 + TERMS_SKIPPED), partitions };
        let Outcome::Each(results) = broker.submit(command).await? else { continue };
        for (stalled, _) in some.iter().zip(&results).filter(|(_, result)| result.is_ok()) {
            tracing::warn!(target: LOG_TARGET, "{}", stalled.outcome());
        }
        results.into_iter().collect::<Result<(), _>>()?;
    }
    Ok(())
}
