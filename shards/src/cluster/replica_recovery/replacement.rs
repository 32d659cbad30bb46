//! Gives up what a dead node had, so that a node with its id and an empty data directory can take its place. Any shard.
//!
//! That loses nothing if each of its partitions has a working majority without it. Otherwise an operator must accept
//! the loss. The successor gets new replicas, which vote when they have caught up.

use std::sync::Arc;
use std::time::Duration;

use metadata::{Command, Image, MetaError, NodeId, SubmitError, REPLICA_RECOVERY_LEVEL};
use net::audit::Origin;
use thiserror::Error;

use super::unclean_recovery::{self, Stalled};
use crate::cluster::membership::decommissioning::partitions_on;
use crate::shard::replicas::proof;
use crate::shard::replicas::source;
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::cluster::healing::replacement";

/// For so long a member must have been silent before the cluster gives it up by itself.
pub(crate) const SILENCE: Duration = crate::shard::nodes::view::DOWN_AFTER;
/// Partitions that a refusal describes; the others are counted.
const NAMED_MAX: usize = 20;
/// Replicas that verify their records at the same time to unblock a decommission.
const VERIFICATIONS_MAX: usize = 32;

/// Why a node is not given up.
#[derive(Debug, Error)]
pub enum ReplaceError {
    #[error(
        "{count} partition(s) have no majority without node {node}. Start it, or give it up with `chronik-server \
         cluster remove {node} --replace --accept-loss`, after which:\n  {}",
        named(.losses), count = .losses.len()
    )]
    Needed { node: NodeId, losses: Vec<String> },
    #[error("node {node} has been silent for {} of {} s", .silent.as_secs(), SILENCE.as_secs())]
    TooSoon { node: NodeId, silent: Duration },
    #[error(
        "{count} partition(s) have no majority without node {node}, such as one of topic {topic}, and none can be \
         recovered below format level {REPLICA_RECOVERY_LEVEL}. Start their nodes, or delete these topics"
    )]
    NeededForGood { node: NodeId, count: usize, topic: Arc<str> },
    #[error(
        "node {0} is running: without --replace its replicas are moved to other nodes first; --replace is for a node \
         that has lost its data"
    )]
    Running(NodeId),
    #[error("{count} partition(s) were recovered without node {node}, but the node is still a member: {error}")]
    Halfway { node: NodeId, count: usize, error: SubmitError },
    #[error(
        "node {0} is being removed, and a new node can join with its id once that is complete"
    )]
    Decommissioning(NodeId),
    #[error(
        "node {0} has already been replaced, and its replacement is still starting; if that has failed too, repeat the \
         command in {seconds} s",
        seconds = SILENCE.as_secs()
    )]
    Joining(NodeId),
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

fn named(losses: &[String]) -> String {
    let more = (losses.len() > NAMED_MAX).then(|| format!("and {} more", losses.len() - NAMED_MAX));
    losses.iter().take(NAMED_MAX).cloned().chain(more).collect::<Vec<_>>().join("\n  ")
}

/// For an operator. Returns what has happened to the partitions that needed the node.
pub(crate) async fn request_replacement(
    broker: &Broker,
    node: NodeId,
    accepts_loss: bool,
) -> Result<Vec<String>, ReplaceError> {
    if is_joining(broker, node) {
        return Err(ReplaceError::Joining(node));
    }
    give_up(broker, Origin::Request, node, accepts_loss, unclean_recovery::TIMEOUT).await
}

/// Whether a replacement has just been admitted and has not connected yet. Its silence does not show that it is dead.
fn is_joining(broker: &Broker, node: NodeId) -> bool {
    let heard = broker.nodes().network().and_then(|network| network.last_heard(node));
    let admitted = broker.nodes().departures().replaced_at(node);
    let is_recent =
        |at| heard < Some(at) && broker.nodes().awake(at, broker.shard().now()) < SILENCE;
    broker.image().member(node).is_some() && admitted.is_some_and(is_recent)
}

/// For a node that asks to take the place of a member.
pub async fn allow(broker: &Broker, node: NodeId) -> Result<(), ReplaceError> {
    if !broker.nodes().unreachable(&broker.image()).1 {
        let reason = "a majority of the voters must run, and reach each other".to_owned();
        return Err(SubmitError::Unavailable(reason).into());
    }
    let silent = broker.nodes().silent_for(node, broker.shard().now());
    if silent < SILENCE {
        return Err(ReplaceError::TooSoon { node, silent });
    }
    if broker.image().is_decommissioning(node) {
        unblock_decommission(broker, node).await?;
        return Err(ReplaceError::Decommissioning(node));
    }
    give_up(broker, Origin::Join, node, false, Duration::ZERO).await.map(drop)
}

/// A partition that needs the lost disk for a majority cannot be reassigned. Of two voters, the other one has every
/// committed record, so it continues alone once it has verified them. Any other partition needs an operator, as it
/// does without a decommission.
async fn unblock_decommission(broker: &Broker, node: NodeId) -> Result<(), ReplaceError> {
    let image = broker.image();
    let stalled = stalled_without(broker, &image, node, Duration::ZERO).await?;
    let (lossless, others): (Vec<_>, Vec<_>) =
        stalled.into_iter().partition(|it| it.replicas.len() == 2 && !it.may_lose);
    let mut verified = Vec::new();
    for stalled in lossless.into_iter().take(VERIFICATIONS_MAX) {
        let Some(kept) = stalled.keep.zip(stalled.kept().map(|it| it.replica)) else { continue };
        let group = stalled.group;
        let verify = move |it: Broker| async move { source::is_verified(&it, group, kept).await };
        verified.extend(broker.call(broker.shard_of(group), verify).await.then_some(stalled));
    }
    unclean_recovery::recover(broker, &verified).await?;
    let losses: Vec<String> = others.iter().map(|it| describe(&image, node, it)).collect();
    match losses.is_empty() {
        true => Ok(()),
        false => Err(ReplaceError::Needed { node, losses }),
    }
}

/// The partitions that have no majority without a node. Fails if the node is running.
async fn stalled_without(
    broker: &Broker,
    image: &Image,
    node: NodeId,
    timeout: Duration,
) -> Result<Vec<Stalled>, ReplaceError> {
    let check_silent = || match broker.nodes().may_serve(&broker.image(), node) {
        true => Err(ReplaceError::Running(node)),
        false => Ok(()),
    };
    check_silent()?;
    let groups = partitions_on(image, node).map(|partition| partition.group).collect();
    let stalled = unclean_recovery::stalled(broker, groups, Some(node), timeout).await;
    // It may have been paused.
    check_silent()?;
    Ok(stalled)
}

/// What happens to a partition if a node is given up. A member that is only down may have more records than those
/// that respond.
fn describe(image: &Image, node: NodeId, stalled: &Stalled) -> String {
    match stalled.silent(image, Some(node)).first() {
        Some(other) => format!(
            "partition {} of topic {} waits until node {other} is started, or for `chronik-server partition recover`",
            stalled.number, stalled.topic
        ),
        None => stalled.outcome(),
    }
}

async fn give_up(
    broker: &Broker,
    origin: Origin,
    node: NodeId,
    accepts_loss: bool,
    timeout: Duration,
) -> Result<Vec<String>, ReplaceError> {
    let image = broker.image();
    let unknown = SubmitError::Refused(MetaError::UnknownBroker(node));
    let node_uuid = image.member(node).ok_or(unknown)?.uuid;
    let submit = |command| broker.submit_for(origin, command);
    let stalled = stalled_without(broker, &image, node, timeout).await?;
    if image.format_level() < REPLICA_RECOVERY_LEVEL {
        if let Some(first) = stalled.first().filter(|_| !accepts_loss) {
            return Err(ReplaceError::NeededForGood {
                node,
                count: stalled.len(),
                topic: first.topic.clone(),
            });
        }
        submit(Command::UnregisterBroker { node }).await?;
        return Ok(Vec::new());
    }
    let losses: Vec<String> = stalled.iter().map(|it| describe(&image, node, it)).collect();
    if !stalled.is_empty() && !accepts_loss {
        return Err(ReplaceError::Needed { node, losses });
    }
    let is_complete = |it: &Stalled| it.silent(&image, Some(node)).is_empty();
    let complete: Vec<Stalled> = stalled.into_iter().filter(is_complete).collect();
    unclean_recovery::recover(broker, &complete).await?;
    if !accepts_loss {
        let losses = proof::needing(broker, &image, node).await;
        if !losses.is_empty() {
            return Err(ReplaceError::Needed { node, losses });
        }
        if broker.nodes().may_serve(&broker.image(), node) {
            return Err(ReplaceError::Running(node));
        }
    }
    submit(Command::ReplaceNode { node, node_uuid }).await.map_err(|error| {
        match complete.len() {
            0 => error.into(),
            count => ReplaceError::Halfway { node, count, error },
        }
    })?;
    tracing::warn!(target: LOG_TARGET,
        "the data of node {node} is given up: the next node with this id gets its replicas"
    );
    Ok(losses)
}
