//! A node asks whether it may stop itself, as the `preStop` hook of its pod has it do.
//!
//! A signal starts the request, and a health route reports the decision. So the hook needs no admin
//! token: a user who can signal the process can already kill it. Any shard.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metadata::NodeId;
use rt::Instant;

use super::StopRequest;
use crate::shard::Broker;

/// A request and its decision count for this long. The hook repeats its request more often.
const VALID_FOR: Duration = Duration::from_secs(10);
/// A node that keeps asking may stop after this time without a quorum. A stall of a node is shorter.
const QUORUM_AWAITED_FOR: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Requests {
    /// The time of the last decision about this node, and its reasons to wait.
    decision: Option<(Instant, Vec<String>)>,
    /// The first and the last of the consecutive requests that have found no quorum.
    without_quorum: Option<(Instant, Instant)>,
    /// On the controller: when each node has last asked for itself.
    asked_at: BTreeMap<NodeId, Instant>,
}

/// Asks for a grant, and logs the decision if it has changed.
pub async fn ask(broker: &Broker) {
    let request =
        StopRequest { nodes: vec![broker.node_id().0], is_own: true, ..StopRequest::default() };
    let reasons = match time_without_quorum(broker) {
        None => {
            super::ask(broker, request).await.map(|decision| decision.reasons).unwrap_or_default()
        }
        Some(time) if time < QUORUM_AWAITED_FOR => vec!["it has just lost the quorum".to_owned()],
        // Nobody can decide, and a restart may be what brings this node back.
        Some(_) => Vec::new(),
    };
    match reasons.join("; ") {
        _ if reasons == reasons_to_wait(broker) => {}
        text if text.is_empty() => tracing::info!("this node may stop"),
        text => tracing::warn!("this node should not stop yet: {text}"),
    }
    with_requests(broker, |requests| requests.decision = Some((broker.shard().now(), reasons)));
}

/// None if this node reaches a quorum.
fn time_without_quorum(broker: &Broker) -> Option<Duration> {
    let now = broker.shard().now();
    let has_quorum = broker.nodes().unreachable(&broker.image()).1;
    with_requests(broker, |Requests { without_quorum, .. }| {
        let recent = without_quorum.filter(|(_, last)| now < *last + VALID_FOR);
        *without_quorum = (!has_quorum).then(|| (recent.map_or(now, |(first, _)| first), now));
        without_quorum.map(|(first, _)| now - first)
    })
}

/// Empty if this node has just been allowed to stop.
pub(crate) fn reasons_to_wait(broker: &Broker) -> Vec<String> {
    match with_requests(broker, |requests| requests.decision.clone()) {
        Some((at, reasons)) if broker.shard().now() < at + VALID_FOR => reasons,
        _ => vec!["there is no recent decision; SIGUSR1 makes this node ask for one".to_owned()],
    }
}

/// Notes a request on the controller. Returns whether all running nodes have asked: the whole
/// cluster is then being shut down, and the last ones would wait in vain.
pub(super) fn completes_shutdown(broker: &Broker, nodes: &[NodeId]) -> bool {
    let now = broker.shard().now();
    let image = broker.image();
    let mut running = image
        .brokers()
        .map(|node| node.id)
        .filter(|node| !broker.cluster().view_of(*node).is_down());
    with_requests(broker, |Requests { asked_at, .. }| {
        let departures = broker.nodes().departures();
        asked_at
            .retain(|node, at| now < *at + VALID_FOR && !departures.has_returned_after(*node, *at));
        asked_at.extend(nodes.iter().map(|node| (*node, now)));
        running.all(|node| asked_at.contains_key(&node))
    })
}

fn with_requests<T>(broker: &Broker, access: impl FnOnce(&mut Requests) -> T) -> T {
    let shared = broker.shard().common(Arc::<Mutex<Requests>>::default);
    let mut requests = shared.lock().unwrap_or_else(PoisonError::into_inner);
    access(&mut requests)
}
