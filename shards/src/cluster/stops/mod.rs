//! Decides whether nodes may stop. Any shard of any node asks, and the controller decides on shard 0.
//!
//! A stop is refused if it would take availability that waiting would preserve (`risks.rs`), or while
//! another node has a grant. Grants are in the metadata, so they outlast the controller, which may be
//! the node that stops. While one lasts, the leaders keep the voters that the stop needs
//! (`reservation.rs`). Below their format level, the controller only checks. Nothing here stops a
//! node, or keeps it from stopping.

mod effects;
pub(crate) mod expiry;
pub mod own;
pub(crate) mod reservation;
mod risks;

use std::time::Duration;

use metadata::{Command, MetaError, NodeId, StopStep, SubmitError, META_GROUP, STOPS_LEVEL};
use replication::Place;
use rt::Semaphore;
use serde::{Deserialize, Serialize};
use serde_json::json;
use wal::Index;

use super::membership::decides;
use crate::shard::feature::Feature;
use crate::shard::health::named;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};
use risks::Risks;

/// A node that is not the controller rejects it.
pub(crate) const STOP: Rpc<StopRequest, StopDecision> = Rpc::binary(RpcId::AllowStop);
const TIMEOUT: Duration = Duration::from_secs(20);
/// Between the two checks of a decision. A new leader counts all followers as in sync at first.
const SECOND_CHECK_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StopRequest {
    /// One node, or those of one rack.
    pub nodes: Vec<i32>,
    pub force: bool,
    pub maintenance: bool,
    pub dry_run: bool,
    /// The node asks for itself, because it is being shut down.
    pub is_own: bool,
}

/// The response of `/cluster/allow-stop`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StopDecision {
    pub allowed: bool,
    pub nodes: Vec<i32>,
    /// Why the nodes should wait. A forced stop is allowed in spite of these.
    pub reasons: Vec<String>,
    /// What the stop interrupts whenever it happens.
    pub notes: Vec<String>,
    /// None if no grant was recorded.
    pub expires_in_ms: Option<u64>,
}

/// JSON, with the keys in the order of a `serde_json::Value`. [`Rpc::json`] would send that of the fields.
impl Wire for StopRequest {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(json!(self).to_string().as_bytes());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        serde_json::from_slice(&reader.rest()).map_err(|_| Malformed::Value)
    }
}

/// Likewise.
impl Wire for StopDecision {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(json!(self).to_string().as_bytes());
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        serde_json::from_slice(&reader.rest()).map_err(|_| Malformed::Value)
    }
}

/// Its permit is held from a grant until its confirmation.
pub(crate) struct Stops(Semaphore);

impl Stops {
    pub(crate) fn new() -> Stops {
        Stops(Semaphore::new(1))
    }
}

impl Feature for Stops {}

impl StopRequest {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().copied().map(NodeId).collect()
    }

    fn decision(&self, Risks { reasons, notes, .. }: Risks) -> StopDecision {
        let allowed = self.force || reasons.is_empty();
        StopDecision { allowed, nodes: self.nodes.clone(), reasons, notes, expires_in_ms: None }
    }

    fn refusal(&self, reason: String) -> StopDecision {
        StopDecision { nodes: self.nodes.clone(), reasons: vec![reason], ..StopDecision::default() }
    }
}

/// Fails only if asking again cannot help.
pub async fn ask(broker: &Broker, request: StopRequest) -> Result<StopDecision, MetaError> {
    let image = broker.image();
    if let Some(unknown) = request.nodes().into_iter().find(|node| image.broker(*node).is_none()) {
        return Err(MetaError::UnknownBroker(unknown));
    }
    if request.maintenance {
        image.require_level(STOPS_LEVEL, "maintenance mode")?;
    }
    Ok(broker.call(META_SHARD, |broker| async move { route(&broker, &request).await }).await)
}

/// Ends the grants and the maintenance of these nodes.
pub async fn resume(broker: &Broker, nodes: Vec<NodeId>) -> Result<(), SubmitError> {
    if broker.image().format_level() >= STOPS_LEVEL {
        broker.submit(Command::Stop(StopStep::Resume { nodes })).await?;
    }
    Ok(())
}

async fn route(broker: &Broker, request: &StopRequest) -> StopDecision {
    let Some(network) = broker.nodes().network() else {
        if request.maintenance {
            return request.refusal("maintenance mode needs another node to lead".to_owned());
        }
        let notes = vec!["this is the only node, so clients wait until it is back".to_owned()];
        return request.decision(Risks { notes, ..Risks::default() });
    };
    if decides(broker) {
        return decide(broker, request).await;
    }
    let image = broker.image();
    let leader = broker.groups().status(META_GROUP).and_then(|status| status.leader);
    let leader = leader.and_then(|replica| broker.cluster().node_of(META_GROUP, replica));
    if let Some(leader) = leader.filter(|leader| *leader != broker.node_id())
        && let Ok(decision) =
            STOP.send(network, leader, Place::Shard(META_SHARD), request, TIMEOUT).await
    {
        return decision;
    }
    // During an election, two nodes would each find the cluster healthy, and both would stop.
    let awaits_controller = !request.force && broker.nodes().unreachable(&image).1;
    match Risks::if_down_for_all(broker, &request.nodes()).await {
        Some(risks) if !request.maintenance => request.decision(risks),
        _ if awaits_controller || request.maintenance => {
            request.refusal("no controller responds".to_owned())
        }
        _ => request.decision(Risks::without_controller(broker, &request.nodes())),
    }
}

pub(crate) async fn respond(broker: &Broker, request: &StopRequest) -> Option<StopDecision> {
    if !decides(broker) {
        return None;
    }
    Some(decide(broker, request).await)
}

/// Checks twice, and gives the grant in between. So the second check covers every change of voters that
/// was made before the leaders knew of the grant, and a disk that hangs fails to store it.
async fn decide(broker: &Broker, request: &StopRequest) -> StopDecision {
    let nodes = request.nodes();
    let before = broker.image();
    let is_forced = |node| before.stops().grants.get(node).is_some_and(|grant| grant.is_forced);
    // This is how an operator's override reaches a pod that is waiting.
    if request.is_own && (nodes.iter().all(is_forced) || own::completes_shutdown(broker, &nodes)) {
        return request.decision(Risks::default());
    }
    let mut risks = Risks::of(broker, request, Index::default()).await;
    let goes_on = !risks.are_down && (request.force || risks.reasons.is_empty());
    // A request must not take the unconfirmed grant of another for one that is in use.
    let turns = broker.feature::<Stops>().expect("every shard has the feature");
    let _turn = if goes_on && !request.dry_run { Some(turns.0.acquire(1).await) } else { None };
    let holders = Vec::from_iter(broker.image().stops().grants.keys().copied());
    let mut version = None;
    if goes_on && !request.dry_run && before.format_level() >= STOPS_LEVEL {
        match grant(broker, request).await {
            Ok(granted) => version = Some(granted),
            Err(error) => return request.refusal(error.to_string()),
        }
    }
    if goes_on && risks.reasons.is_empty() {
        let stored = broker.groups().status(META_GROUP).map(|status| status.commit);
        broker.shard().sleep(SECOND_CHECK_AFTER).await;
        risks = Risks::of(broker, request, stored.unwrap_or_default()).await;
    }
    if !risks.are_down && risks.reasons.is_empty() && !holders.is_empty() {
        let holders = named(holders.iter().copied());
        risks.notes.push(format!(
            "there already is a grant for {holders}, which somebody else may be using"
        ));
    }
    let mut decision = request.decision(risks);
    let submit = |step| broker.submit(Command::Stop(step));
    if !decision.allowed {
        // An earlier grant may be in use. One that cannot be withdrawn expires.
        let new = nodes.iter().filter(|node| !holders.contains(node));
        for step in new.filter_map(|&node| Some(StopStep::Expire { node, version: version? })) {
            let _ = submit(step).await;
        }
        return decision;
    }
    decision.expires_in_ms = version.map(|_| expiry::GRANTED_FOR.as_millis() as u64);
    if request.maintenance
        && !request.dry_run
        && let Err(error) = submit(StopStep::BeginMaintenance { nodes }).await
    {
        return request.refusal(error.to_string());
    }
    decision
}

#[derive(Debug, thiserror::Error)]
enum GrantError {
    #[error(transparent)]
    Submit(#[from] SubmitError),
    #[error("another node has just been allowed to stop")]
    Overtaken,
}

/// Returns the version of the grant.
async fn grant(broker: &Broker, request: &StopRequest) -> Result<u64, GrantError> {
    let before = broker.image().version();
    let step = StopStep::Grant { nodes: request.nodes(), is_forced: request.force };
    broker.submit(Command::Stop(step)).await?;
    let after = broker.image();
    let version = |node| after.stops().grants.get(&node).map(|grant| grant.version);
    let oldest = request.nodes().into_iter().map(version).min().flatten();
    oldest.filter(|version| *version > before).ok_or(GrantError::Overtaken)
}
