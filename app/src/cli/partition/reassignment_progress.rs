//! Follows replicas that move: which are under way (KIP-455), and how much is copied.
//!
//! It only reads, so it repeats its requests at another broker when one fails.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::time::Duration;

use admin::replicas::{self, under_way, Reassignments};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::BrokerId;

use crate::cli::client::connect::Session;
use crate::cli::output::list;
use crate::cli::progress;
use crate::failure::{Exit, Failure};

/// Between two looks at the reassignments.
const INTERVAL: Duration = Duration::from_millis(250);
/// The wait is given up when no broker has responded for so long.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// How long a broker may show the old replicas after a reassignment has ended, or a spare replica that still leads.
const LAG_MAX: Duration = Duration::from_secs(20);

/// The nodes of each partition.
pub(crate) fn replicas(topic: &MetadataResponseTopic) -> BTreeMap<i32, Vec<i32>> {
    let nodes = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect();
    topic.partitions.iter().map(|it| (it.partition_index, nodes(&it.replica_nodes))).collect()
}

/// Waits until the reassignments have ended. If they are `exact`, it fails when one ends on other nodes. Otherwise it corrects
/// their `to`, because brokers do not tell exactly where a cancelled reassignment returns to.
pub(crate) async fn wait(
    session: &Session,
    topic: &str,
    reassignments: &mut Reassignments,
    exact: bool,
) -> Result<(), Failure> {
    let shard = session.shard().clone();
    let (mut heard_at, mut moved_at) = (shard.now(), shard.now());
    let mut measures = exact && std::io::stderr().is_terminal();
    loop {
        match look(session, topic, reassignments).await {
            Ok((0, now)) => {
                heard_at = shard.now();
                let astray = reassignments
                    .iter()
                    .find(|(number, it)| exact && now.get(number) != Some(&it.to));
                let Some((number, _)) = astray else {
                    for (number, it) in reassignments.iter_mut() {
                        it.to = now.get(number).cloned().unwrap_or_default();
                    }
                    return Ok(());
                };
                if shard.now().saturating_since(moved_at) > LAG_MAX {
                    let nodes = list(now.get(number).into_iter().flatten());
                    let message =
                        format!("partition {number} of topic `{topic}` has ended on nodes {nodes}");
                    return Err(Failure::new(Exit::Failed, message)
                        .hint("another command has cancelled or replaced the move, or a node lacks the disk space"));
                }
            }
            Ok((left, _)) => {
                measures =
                    measures && show_bytes(session, topic, reassignments, left).await.is_ok();
                if !measures {
                    progress::count(
                        "partitions",
                        reassignments.len().saturating_sub(left) as u64,
                        reassignments.len() as u64,
                    );
                }
                (heard_at, moved_at) = (shard.now(), shard.now());
            }
            Err(failure) if !failure.is_disconnect => return Err(failure),
            Err(failure) if shard.now().saturating_since(heard_at) > SILENCE_MAX => {
                return Err(failure.hint("the moves go on; the same command waits for them again"));
            }
            // If no broker can be reached, the next look fails too.
            Err(_) => drop(session.reconnect().await),
        }
        shard.sleep(INTERVAL).await;
    }
}

/// How many of the reassignments are under way, and the nodes of each partition.
async fn look(
    session: &Session,
    topic: &str,
    reassignments: &Reassignments,
) -> Result<(usize, BTreeMap<i32, Vec<i32>>), Failure> {
    let left = under_way(session, topic, reassignments.keys().copied()).await?.len();
    Ok((left, replicas(&session.topic(topic).await?)))
}

/// Shows how much the new replicas have of what the largest replica of their partition has.
async fn show_bytes(
    session: &Session,
    topic: &str,
    reassignments: &Reassignments,
    left: usize,
) -> Result<(), Failure> {
    let nodes: BTreeSet<i32> =
        reassignments.values().flat_map(|it| it.from.iter().chain(&it.to)).copied().collect();
    let mut sizes = BTreeMap::new();
    for node in nodes.iter().copied() {
        let found =
            replicas::sizes(session, node, topic, reassignments.keys().copied().collect()).await?;
        sizes.extend(found.into_iter().map(|(number, size)| ((number, node), size)));
    }
    let (mut done, mut all) = (0_u64, 0_u64);
    for (number, it) in reassignments {
        let size = |node: &i32| sizes.get(&(*number, *node)).copied().unwrap_or(0);
        let whole = nodes.iter().map(size).max().unwrap_or(0);
        for new in it.to.iter().filter(|node| !it.from.contains(node)) {
            (done, all) = (done.saturating_add(size(new)), all.saturating_add(whole));
        }
    }
    progress::bytes(&format!("{left} partition(s) to go"), done, all);
    Ok(())
}
