//! Has the corrupt replicas of this shard give way to new ones, which are filled from the others.
//!
//! The corrupt replica may hold the last good copy of some records, and its vote may be needed. So a majority must
//! have the leader's entries without it (`replicas/proof.rs`), and the source must verify all its own records (`source.rs`).
//! The source is the leader, or the other one of two replicas. The old segments stay until the successor has caught up
//! (`replicas/set_aside.rs`). A replica with another history than its leader stays for an operator to look at.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Command, Image, NodeId, Replica, SubmitError};
use rt::{Instant, Mutation};
use wal::GroupId;

use super::unclean_recovery::{self, Stalled};
use crate::shard::leaders::leader_moves::LeaderMove;
use crate::shard::nodes::view::{NodeView, Reason, Service};
use crate::shard::replicas::replica_states::{Condition, Report};
use crate::shard::replicas::source;
use crate::shard::replicas::{proof::Copies, set_aside};
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::cluster::healing::refill";

/// Between two looks.
const INTERVAL: Duration = Duration::from_secs(2);
/// Between two re-replications of a partition on this node: a bad disk must not keep the others copying.
const REPEAT_AFTER: Duration = Duration::from_secs(600);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    broker.shard().spawn(set_aside::follow(broker.clone())).detach();
    let mut rereplicated = BTreeMap::<GroupId, Instant>::new();
    loop {
        broker.shard().sleep(INTERVAL).await;
        let mut corrupt = broker.partition_table().rereplicable().await;
        let now = broker.shard().now();
        rereplicated.retain(|_, at| now.saturating_since(*at) < REPEAT_AFTER);
        let may_replace = |group| {
            broker.rereplicates()
                && !rereplicated.contains_key(&group)
                && !broker.partition_table().is_denied(group)
        };
        // A corrupt leader gives way to an intact replica in any case.
        corrupt.retain(|group| may_replace(*group) || broker.cluster().led_in(*group).is_some());
        let image = broker.image();
        if corrupt.is_empty() {
            continue;
        }
        let copies = Copies::of(&broker, &image, &corrupt).await;
        let rereplicate = async |group| {
            (group, rereplicate(&broker, &image, &copies, group, may_replace(group)).await)
        };
        let outcomes = rt::join_all(corrupt.into_iter().map(rereplicate).collect::<Vec<_>>()).await;
        for (group, begun) in outcomes {
            match begun {
                Ok(has_begun) => rereplicated.extend(has_begun.then_some((group, now))),
                Err(error) => {
                    tracing::debug!(target: LOG_TARGET, "the replica of {group} is not refilled yet: {error}")
                }
            }
        }
    }
}

/// Returns whether the re-replication has begun.
async fn rereplicate(
    broker: &Broker,
    image: &Image,
    copies: &Copies,
    group: GroupId,
    may_replace: bool,
) -> Result<bool, SubmitError> {
    let (own, states) = (broker.node_id(), &copies.latest);
    let report = states.report(group, own).filter(|report| report.condition != Condition::Intact);
    let Some((found, report)) = image.partition_by_group(group).zip(report) else {
        return Ok(false);
    };
    let is_intact = |report: &Report| report.condition == Condition::Intact;
    let is_source = async |node| match states.report(group, node).filter(|it| is_intact(it)) {
        Some(report) => source::is_verified(broker, group, (node, report.replica)).await,
        None => false,
    };
    let leader = states.leader(group);
    let has_copies = has_copies(broker, copies, group, report);
    if leader.is_some_and(|(leader, _)| leader == own) {
        // While this replica has to stay, it must not become the leader again as the preferred one.
        if let Some((to, _)) = copies.intact(group).max_by_key(|(_, it)| it.last_entry) {
            let is_kept = !may_replace || !has_copies && found.partition.replicas.len() > 2;
            broker.move_leaders(&[LeaderMove { group, to, is_kept }], INTERVAL).await;
        }
        return Ok(false);
    }
    if !may_replace {
        return Ok(false);
    }
    if let Some((leader, _)) = leader.filter(|_| has_copies) {
        if !is_source(leader).await {
            return Ok(false);
        }
        let began = found.partition.reassignment_began();
        broker.submit(Command::RenewReplica { group, replica: report.replica, began }).await?;
    } else {
        let Some(mut left) = Stalled::of(image, states, group, Some(own)) else { return Ok(false) };
        // During a reassignment, only the leader of two voters is known to have every acknowledged
        // record, and only if no third replica is about to get a vote.
        let is_pair = |(_, it): &(NodeId, &Report)| {
            let votes = |replica: &Replica| it.live_voters.contains(&replica.id);
            it.voters == 2
                && (left.replicas.len() == 2
                    || it.live_voters.contains(&report.replica)
                        && found.partition.wanted().iter().all(votes))
        };
        match leader.filter(is_pair) {
            Some((leader, _)) => (left.keep, left.may_lose) = (Some(leader), false),
            None if left.replicas.len() == 2 && !left.may_lose => {}
            None => return Ok(false),
        }
        if left.kept().is_none_or(|kept| kept.high_watermark < report.high_watermark) {
            return Ok(false);
        }
        if !is_source(left.keep.unwrap_or(own)).await {
            return Ok(false);
        }
        unclean_recovery::recover(broker, &[left]).await?;
    }
    broker.stats().count_rereplication();
    let (topic, partition) = (&*found.topic.name, found.number);
    tracing::warn!(target: LOG_TARGET,
        topic,
        partition,
        "the damaged replica is filled again from the others; check the disk"
    );
    Ok(true)
}

/// Whether the other voters have all records, and can commit new ones without this replica.
fn has_copies(broker: &Broker, copies: &Copies, group: GroupId, report: &Report) -> bool {
    let own = broker.node_id();
    if broker.shard().is_mutated(Mutation::RereplicateWithoutCopies) {
        return copies.latest.has_majority(group, Some(own));
    }
    // A replica that still runs keeps the partition writable while another one cannot write, or stops.
    let is_offline = report.condition == Condition::Offline;
    let others = copies.holders(group).filter(|(node, _)| *node != own);
    let stays =
        |view: NodeView| view.counts_for(Service::Writes).is_ok() && !view.has(Reason::Grant);
    let others = others.filter(|(node, _)| is_offline || stays(broker.cluster().view_of(*node)));
    copies.is_majority(group, others.count())
}
