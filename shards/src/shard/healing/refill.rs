//! Has the damaged replicas of this shard give way to new ones, which are filled from the others.
//!
//! A refill deletes the damaged replica, which may hold the last good copy of some records. So the source must first
//! verify all its own records (`source.rs`). The source is the leader, or the other one of two replicas. A replica
//! with another history than its leader stays for an operator to look at.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{Command, Image, SubmitError};
use rt::Instant;
use wal::GroupId;

use super::revival::{self, Stalled};
use super::source;
use super::survey::{Condition, Report, Survey};
use crate::shard::leaders::leaderships::hand_over;
use crate::shard::Broker;

/// Between two looks.
const INTERVAL: Duration = Duration::from_secs(2);
/// Between two refills of a partition on this node: a bad disk must not keep the others copying.
const REPEAT_AFTER: Duration = Duration::from_secs(600);

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut refilled = BTreeMap::<GroupId, Instant>::new();
    loop {
        broker.shard().sleep(INTERVAL).await;
        let now = broker.shard().now();
        refilled.retain(|_, at| now.saturating_since(*at) < REPEAT_AFTER);
        let mut damaged = broker.partition_table().refillable();
        damaged.retain(|group| !refilled.contains_key(group));
        let image = broker.image();
        if damaged.is_empty() || !broker.refills() {
            continue;
        }
        let survey = Survey::of(&broker, &image, &damaged).await;
        let refill = async |group| (group, refill(&broker, &image, &survey, group).await);
        for (group, begun) in
            rt::join_all(damaged.into_iter().map(refill).collect::<Vec<_>>()).await
        {
            match begun {
                Ok(has_begun) => refilled.extend(has_begun.then_some((group, now))),
                Err(error) => {
                    tracing::debug!("the replica of {group} is not refilled yet: {error}")
                }
            }
        }
    }
}

/// Returns whether the refill has begun.
async fn refill(
    broker: &Broker,
    image: &Image,
    survey: &Survey,
    group: GroupId,
) -> Result<bool, SubmitError> {
    let own = broker.node_id();
    let report = survey.report(group, own).filter(|report| report.condition != Condition::Whole);
    let Some((found, report)) = image.partition_by_group(group).zip(report) else {
        return Ok(false);
    };
    let is_whole = |report: &Report| report.condition == Condition::Whole;
    let is_source = async |node| match survey.report(group, node).filter(|it| is_whole(it)) {
        Some(report) => source::is_verified(broker, group, (node, report.replica)).await,
        None => false,
    };
    let leader = survey.leader(group).filter(|_| survey.has_majority(group, Some(own)));
    if let Some((leader, _)) = leader {
        if leader == own {
            let heirs = survey.voters(group).map(|(_, it)| it).filter(|it| is_whole(it));
            let heir = heirs.max_by_key(|it| it.last_entry);
            heir.into_iter().for_each(|heir| hand_over(broker, group, heir.replica));
        }
        if !is_source(leader).await {
            return Ok(false);
        }
        let began = found.partition.move_began();
        broker.submit(Command::RenewReplica { group, replica: report.replica, began }).await?;
    } else {
        let left = Stalled::of(image, survey, group, Some(own));
        let Some(left) = left.filter(|it| it.replicas.len() == 2 && !it.may_lose) else {
            return Ok(false);
        };
        if !is_source(left.keep.unwrap_or(own)).await {
            return Ok(false);
        }
        revival::revive(broker, &[left]).await?;
    }
    broker.stats().count_refill();
    let (topic, partition) = (&*found.topic.name, found.number);
    tracing::warn!(
        topic,
        partition,
        "the damaged replica is filled again from the others; check the disk"
    );
    Ok(true)
}
