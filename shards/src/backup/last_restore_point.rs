//! The restore point that a node awaits before it stops, so that a restore has all that it has acknowledged.
//!
//! The node closes its clients' connections, and asks the controller for a cycle. No node knows whether the others will
//! stop too, so each one asks. The controller first holds the writes that no later restore point could copy
//! (`bucket/hold.rs`), and one consistent restore point serves them all. A stop never waits beyond its deadline.
//!
//! Releases before 0.8.0 reject that RPC, and the node then stops without a restore point.

use std::cell::{Cell, RefCell};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering::SeqCst};
use std::sync::Arc;
use std::time::Duration;

use metadata::{NodeId, META_GROUP};
use replication::{Place, RpcTransportError};
use rt::local::oneshot;
use rt::{Either, Instant};

use super::bucket::hold::{self, Stage};
use super::bucket::{rpcs, Bucket};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcError, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::backup::last_point";

/// The request names the stopping node.
pub(super) const LAST_RESTORE_POINT: Rpc<NodeId, Response> =
    Rpc::binary_with_exact_response(RpcId::LastRestorePoint);

/// These outlast an election and the loading of a coordinator, which make a restore point inconsistent.
const ATTEMPTS_MAX: u32 = 8;
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Longer than any stop.
const RPC_TIMEOUT: Duration = Duration::from_secs(10);
const LOOK_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Response {
    Written = 0,
    Failed = 1,
    NotController = 2,
}

impl Wire for Response {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.read::<u8>()? {
            0 => Response::Written,
            1 => Response::Failed,
            _ => Response::NotController,
        })
    }
}

/// Why a node stops without its restore point.
#[derive(Debug, thiserror::Error)]
enum NoRestorePoint {
    #[error("the metadata quorum has stopped")]
    NoQuorum,
    #[error("the controller has no object store, is starting, or runs an older release")]
    Refused,
    #[error("{ATTEMPTS_MAX} attempts have failed or were not consistent")]
    Failed,
    #[error("the time for a stop is over")]
    TimedOut,
}

/// What the shards of a stopping node tell each other.
#[derive(Default)]
struct Progress {
    /// The shards that acknowledge nothing any more.
    closed: AtomicU16,
    is_over: AtomicBool,
}

/// Returns on every shard when the restore point is written or given up. The shard must have closed its clients' connections, and
/// must keep its Raft groups running.
pub(crate) async fn await_restore_point(broker: &Broker, until: Instant) {
    let Some(bucket) = broker.bucket().filter(|it| it.is_started.get()) else { return };
    let shard = broker.shard();
    let progress = shard.common(Arc::<Progress>::default);
    hold::settle(broker).await;
    progress.closed.fetch_add(1, SeqCst);
    if shard.id() != META_SHARD {
        let _ = shard.timeout_at(until, wait_until(broker, || progress.is_over.load(SeqCst))).await;
        return;
    }
    // A cluster that waits for a restore has acknowledged nothing.
    if !bucket.keeps_clients_out(broker) {
        let writing = async {
            wait_until(broker, || progress.closed.load(SeqCst) >= shard.count()).await;
            obtain(broker, bucket).await
        };
        match shard.timeout_at(until, writing).await.unwrap_or(Err(NoRestorePoint::TimedOut)) {
            Ok(()) => {}
            // The node that has ended the quorum has asked for the restore point, and this one cannot have acknowledged more.
            Err(why @ NoRestorePoint::NoQuorum) if !can_commit_alone(broker) => {
                tracing::info!(target: LOG_TARGET, "no restore point is written: {why}")
            }
            Err(why) => tracing::warn!(target: LOG_TARGET,
                "a restore may lack the last records, because this node stops without a consistent restore point: {why}"
            ),
        }
    }
    bucket.last_restore_point.is_closed.set(true);
    progress.is_over.store(true, SeqCst);
}

/// Whether one of this node's partitions has a majority among the nodes that run.
fn can_commit_alone(broker: &Broker) -> bool {
    let image = broker.image();
    let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
    partitions.any(|it| it.is_on(broker.node_id()) && !hold::loses_majority(broker, it, |_| false))
}

async fn wait_until(broker: &Broker, holds: impl Fn() -> bool) {
    while !holds() {
        broker.shard().sleep(LOOK_INTERVAL).await;
    }
}

async fn obtain(broker: &Broker, bucket: &Bucket) -> Result<(), NoRestorePoint> {
    let nodes = broker.nodes();
    let has_restore_point = || bucket.has_last_restore_point(Some(broker.node_id()));
    let has_quorum = || nodes.network().is_none() || nodes.unreachable(&broker.image()).1;
    let asking = async {
        let mut failures = 0;
        while failures < ATTEMPTS_MAX {
            match ask(broker, bucket).await? {
                Response::Written => return Ok(()),
                Response::Failed => failures += 1,
                Response::NotController => {}
            }
            broker.shard().sleep(RETRY_PAUSE).await;
        }
        Err(NoRestorePoint::Failed)
    };
    match rt::either(wait_until(broker, || has_restore_point() || !has_quorum()), asking).await {
        Either::Left(()) => has_restore_point().then_some(()).ok_or(NoRestorePoint::NoQuorum),
        Either::Right(outcome) => outcome,
    }
}

async fn ask(broker: &Broker, bucket: &Bucket) -> Result<Response, NoRestorePoint> {
    let own = broker.node_id();
    let leader = broker.groups().status(META_GROUP).and_then(|status| status.leader);
    let controller =
        leader.and_then(|id| broker.cluster().node_of(META_GROUP, id)).filter(|it| *it != own);
    let Some((controller, network)) = controller.zip(broker.nodes().network()) else {
        return Ok(request(bucket, own).await);
    };
    match LAST_RESTORE_POINT
        .send(network, controller, Place::Shard(META_SHARD), &own, RPC_TIMEOUT)
        .await
    {
        Ok(response) => Ok(response),
        Err(RpcError::Transport(RpcTransportError::Refused(_))) => Err(NoRestorePoint::Refused),
        Err(_) => Ok(Response::NotController),
    }
}

pub(super) async fn respond(broker: &Broker, node: NodeId) -> Option<Response> {
    let bucket = broker.bucket().filter(|it| it.is_started.get())?;
    // A request that outlived its node would hold that node's partitions after a restart.
    let has_gone = wait_until(broker, || !broker.nodes().is_alive(node));
    match rt::either(request(bucket, node), has_gone).await {
        Either::Left(response) => Some(response),
        Either::Right(()) => Some(Response::Failed),
    }
}

async fn request(bucket: &Bucket, node: NodeId) -> Response {
    if bucket.last_restore_point.is_closed.get() {
        return Response::NotController;
    }
    let (sender, receiver) = rt::oneshot();
    {
        let mut waiting = bucket.last_restore_point.waiting.borrow_mut();
        waiting.retain(|it| !it.sender.is_closed());
        waiting.push(Request { node, sender });
    }
    receiver.await.unwrap_or(Response::NotController)
}

/// The stopping nodes that wait for this node's driver.
#[derive(Default)]
pub(crate) struct Requests {
    waiting: RefCell<Vec<Request>>,
    /// This node stops, and needs its driver no longer.
    pub(super) is_closed: Cell<bool>,
}

struct Request {
    node: NodeId,
    sender: oneshot::Sender<Response>,
}

/// The requests that the next restore point serves. Dropping it tells their nodes to look for the controller again.
pub(super) struct Served {
    requests: Vec<Request>,
    /// The stopping nodes for which writes are held, and what a consistent restore point then means.
    held_for: Option<(Vec<NodeId>, Stage)>,
}

impl Served {
    /// Takes the waiting requests, and responds to those that need no further restore point.
    pub(crate) fn take(bucket: &Bucket) -> Served {
        let mut requests = bucket.last_restore_point.waiting.take();
        requests.retain(|it| !it.sender.is_closed());
        for request in requests.extract_if(.., |it| bucket.has_last_restore_point(Some(it.node))) {
            let _ = request.sender.send(Response::Written);
        }
        Served { requests, held_for: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    /// To be called before the cluster snapshot.
    pub(crate) async fn hold_writes(&mut self, broker: &Broker) {
        if self.is_empty() {
            return;
        }
        let has_asked = |node| self.requests.iter().any(|it| it.node == node);
        let (stopping, staying): (Vec<NodeId>, Vec<NodeId>) = rpcs::live_nodes(broker)
            .into_iter()
            .partition(|node| has_asked(*node) || broker.cluster().is_draining(*node));
        let voters = broker.nodes().voters(&broker.image());
        let keeps_quorum =
            2 * voters.iter().filter(|node| staying.contains(node)).count() > voters.len();
        let begin = if keeps_quorum { Stage::Begins } else { Stage::BeginsWithoutQuorum };
        let end = match rpcs::hold(broker, &stopping, begin).await {
            true => Stage::HasFinalRestorePoint,
            false => Stage::HasRestorePoint,
        };
        self.held_for = Some((stopping, end));
    }

    pub(crate) async fn finish(self, broker: &Broker, is_consistent: bool) {
        if let Some((stopping, stage)) = self.held_for.filter(|_| is_consistent) {
            // Before any node stops, because the others cannot ask afterwards.
            rpcs::hold(broker, &stopping, stage).await;
        }
        let response = if is_consistent { Response::Written } else { Response::Failed };
        for request in self.requests {
            let _ = request.sender.send(response);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        LAST_RESTORE_POINT.request.assert_bytes(&NodeId(2), "02000000");
        LAST_RESTORE_POINT.response.assert_bytes(&Response::Written, "00");
        LAST_RESTORE_POINT.response.assert_bytes(&Response::Failed, "01");
        LAST_RESTORE_POINT.response.assert_bytes(&Response::NotController, "02");
        assert!(LAST_RESTORE_POINT.response.read("00 00").is_err());
    }
}
