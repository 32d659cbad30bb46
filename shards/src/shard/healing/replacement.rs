//! Gives up what a dead node had, so that a node with its id and an empty data folder can take its place. Any shard.
//!
//! That loses nothing if each of its partitions has a working majority without it. Otherwise an operator must accept
//! the loss. The successor gets new replicas, which vote when they have caught up.

use std::sync::Arc;
use std::time::Duration;

use metadata::{Command, MetaError, NodeId, SubmitError, HEALING_LEVEL};
use thiserror::Error;

use super::revival::{self, Stalled};
use crate::shard::membership::draining::partitions_on;
use crate::shard::replicas::proof;
use crate::shard::Broker;

/// For so long a member must have been silent before the cluster gives it up by itself.
pub const SILENCE: Duration = Duration::from_secs(30);
/// Partitions that a refusal describes; the others are counted.
const NAMED_MAX: usize = 20;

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
         recovered below format level {HEALING_LEVEL}. Start their nodes, or delete these topics"
    )]
    NeededForGood { node: NodeId, count: usize, topic: Arc<str> },
    #[error(
        "node {0} is running: without --replace its replicas are moved to other nodes first; --replace is for a node \
         that has lost its data"
    )]
    Running(NodeId),
    #[error("{count} partition(s) were recovered without node {node}, but the node is still a member: {error}")]
    Halfway { node: NodeId, count: usize, error: SubmitError },
    #[error("node {0} is being removed")]
    Leaving(NodeId),
    #[error(transparent)]
    Submit(#[from] SubmitError),
}

fn named(losses: &[String]) -> String {
    let more = (losses.len() > NAMED_MAX).then(|| format!("and {} more", losses.len() - NAMED_MAX));
    losses.iter().take(NAMED_MAX).cloned().chain(more).collect::<Vec<_>>().join("\n  ")
}

/// For an operator. Returns what has happened to the partitions that needed the node.
pub async fn order(
    broker: &Broker,
    node: NodeId,
    accepts_loss: bool,
) -> Result<Vec<String>, ReplaceError> {
    give_up(broker, node, accepts_loss, revival::PATIENCE).await
}

/// For a node that asks to take the place of a member.
pub async fn allow(broker: &Broker, node: NodeId) -> Result<(), ReplaceError> {
    let silent = broker.nodes().silent_for(node, broker.shard().now());
    if silent < SILENCE {
        return Err(ReplaceError::TooSoon { node, silent });
    }
    if broker.image().is_leaving(node) {
        return Err(ReplaceError::Leaving(node));
    }
    give_up(broker, node, false, Duration::ZERO).await.map(drop)
}

async fn give_up(
    broker: &Broker,
    node: NodeId,
    accepts_loss: bool,
    patience: Duration,
) -> Result<Vec<String>, ReplaceError> {
    let image = broker.image();
    let unknown = SubmitError::Refused(MetaError::UnknownBroker(node));
    let node_uuid = image.member(node).ok_or(unknown)?.uuid;
    let check_silent = || match broker.nodes().may_serve(&broker.image(), node) {
        true => Err(ReplaceError::Running(node)),
        false => Ok(()),
    };
    check_silent()?;
    let groups = partitions_on(&image, node).map(|partition| partition.group).collect();
    // Among older releases, only the metadata decide.
    let stalled = revival::stalled(broker, groups, Some(node), patience).await.unwrap_or_default();
    // It may have been paused.
    check_silent()?;
    if image.format_level() < HEALING_LEVEL {
        if let Some(first) = stalled.first().filter(|_| !accepts_loss) {
            return Err(ReplaceError::NeededForGood {
                node,
                count: stalled.len(),
                topic: first.topic.clone(),
            });
        }
        broker.submit(Command::UnregisterBroker { node }).await?;
        return Ok(Vec::new());
    }
    // A member that is only down may have more records than those that answer.
    let waits_for = |it: &Stalled| it.silent(&image, Some(node)).first().copied();
    let describe = |it: &Stalled| {
        match waits_for(it) {
        Some(other) => format!(
            "partition {} of topic {} waits until node {other} is started, or for `chronik-server partition recover`",
            it.number, it.topic
        ),
        None => it.outcome(),
    }
    };
    let losses: Vec<String> = stalled.iter().map(describe).collect();
    if !stalled.is_empty() && !accepts_loss {
        return Err(ReplaceError::Needed { node, losses });
    }
    let complete: Vec<Stalled> = stalled.into_iter().filter(|it| waits_for(it).is_none()).collect();
    revival::revive(broker, &complete).await?;
    if !accepts_loss {
        let losses = proof::needing(broker, &image, node).await;
        if !losses.is_empty() {
            return Err(ReplaceError::Needed { node, losses });
        }
        if broker.nodes().may_serve(&broker.image(), node) {
            return Err(ReplaceError::Running(node));
        }
    }
    broker.submit(Command::ReplaceNode { node, node_uuid }).await.map_err(
        |error| match complete.len() {
            0 => error.into(),
            count => ReplaceError::Halfway { node, count, error },
        },
    )?;
    tracing::warn!(
        "the data of node {node} is given up: the next node with this id gets its replicas"
    );
    Ok(losses)
}
