//! The RPCs with which the leader of `__meta` drives the backup, and with which any node learns how far a restore is.
//!
//! All of them go to shard 0, and a node without a bucket rejects them. `messages.rs` has their types.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use backup::Catalog;
use metadata::NodeId;
use replication::Place;
use wal::GroupId;

use super::cluster_snapshot::{self, Standing, Step};
use super::fill::Progress;
use super::messages::{
    StandingsResponse, UploadRequest, FOLLOW, HOLD, PROGRESS, STANDINGS, STEP, UPLOAD,
};
use super::upload::{self, Behind, Report};
use super::{hold, view, Bucket};
use crate::backup::last_restore_point::{self, LAST_RESTORE_POINT};
use crate::cluster::membership::decides;
use crate::shard::rpc::{Rpc, RpcHandler};
use crate::shard::{Broker, META_SHARD};

pub(crate) const HANDLERS: &[RpcHandler] = crate::rpcs! { broker;
    STEP, Meta, (snapshot_id, step) => step_here(&broker, snapshot_id, step).await;
    FOLLOW, Meta, failure => follow_here(&broker, failure).await;
    LAST_RESTORE_POINT, Meta, node => last_restore_point::respond(&broker, node).await;
    HOLD, Meta, (stage, stopping) => hold_here(&broker, stopping, stage).await;
    STANDINGS, Meta, snapshot_id => standings_here(&broker, snapshot_id).await;
    UPLOAD, Meta, request => Some(upload_here(&broker, started(&broker)?, request).await);
    PROGRESS, Meta, restore => progress_here(&broker, restore).await;
};

const TIMEOUT: Duration = Duration::from_secs(5);
/// For the requests that an upload has begun when its time is over.
const LAST_REQUESTS: Duration = Duration::from_secs(900);
/// How often a caller looks whether the node is still there.
const LIVENESS_CHECK: Duration = Duration::from_millis(200);
/// A response has space for this many states, and for the partitions that are behind then.
const STATES_MAX: usize = 100_000;
/// Of the partitions that are behind, only the first ones have a reason.
const REASONS_MAX: usize = 8;

/// The replicas of a node.
pub(crate) struct Standings {
    /// It has created no replica of this group or a later one.
    pub first_unknown: GroupId,
    pub replicas: BTreeMap<GroupId, Standing>,
}

/// Why a node has uploaded nothing.
pub(crate) enum NoUpload {
    Failed(String),
    OtherCatalog,
}

pub(crate) async fn step(broker: &Broker, node: NodeId, snapshot_id: u64, step: Step) -> bool {
    ask(broker, node, &STEP, &(snapshot_id, step), cluster_snapshot::PAUSE_MAX).await.is_some()
}

pub(crate) async fn follow(broker: &Broker, node: NodeId, failure: Option<&str>) {
    ask(broker, node, &FOLLOW, &failure.map(str::to_owned), TIMEOUT).await;
}

/// Tells all nodes how far the stop of these nodes is. Returns whether each has responded.
pub(crate) async fn hold(broker: &Broker, stopping: &[NodeId], stage: hold::Stage) -> bool {
    let request = (stage, stopping.to_vec());
    let nodes = live_nodes(broker).into_iter();
    let rpcs = nodes.map(|node| ask(broker, node, &HOLD, &request, cluster_snapshot::PAUSE_MAX));
    rt::join_all(rpcs).await.iter().all(Option::is_some)
}

pub(crate) async fn standings(
    broker: &Broker,
    node: NodeId,
    snapshot_id: u64,
) -> Option<Standings> {
    let StandingsResponse { first_unknown, replicas } =
        ask(broker, node, &STANDINGS, &snapshot_id, TIMEOUT).await?;
    Some(Standings { first_unknown, replicas: replicas.into_iter().collect() })
}

pub(crate) async fn upload(
    broker: &Broker,
    node: NodeId,
    (snapshot_id, catalog): (u64, &Catalog),
    groups: &[GroupId],
) -> Result<Report, NoUpload> {
    let request = UploadRequest {
        snapshot_id,
        number: catalog.number(),
        crc: catalog.crc,
        groups: groups.to_vec(),
    };
    let timeout = broker.bucket().map_or(TIMEOUT, upload::time_limit) + LAST_REQUESTS;
    let outcome = ask(broker, node, &UPLOAD, &request, timeout).await;
    outcome.unwrap_or_else(|| Err(NoUpload::Failed("it does not respond".to_owned())))
}

/// What all nodes that respond have done for a restore.
pub(crate) async fn progress(broker: &Broker, restore: u64) -> Progress {
    let asks =
        live_nodes(broker).into_iter().map(|node| ask(broker, node, &PROGRESS, &restore, TIMEOUT));
    let mut all = Progress::default();
    for progress in rt::join_all(asks).await.into_iter().flatten() {
        all.merge(progress);
    }
    all
}

/// This node is among them.
pub(crate) fn live_nodes(broker: &Broker) -> Vec<NodeId> {
    broker.image().brokers().map(|it| it.id).filter(|node| broker.nodes().is_alive(*node)).collect()
}

async fn ask<Q, R>(
    broker: &Broker,
    node: NodeId,
    rpc: &Rpc<Q, R>,
    request: &Q,
    timeout: Duration,
) -> Option<R> {
    if node == broker.node_id() {
        return rpc.send_to_self(broker, META_SHARD, request).await;
    }
    let sending =
        rpc.send(broker.nodes().network()?, node, Place::Shard(META_SHARD), request, timeout);
    let gone = async {
        while broker.nodes().is_alive(node) {
            broker.shard().sleep(LIVENESS_CHECK).await;
        }
    };
    match rt::either(sending, gone).await {
        rt::Either::Left(response) => response.ok(),
        rt::Either::Right(()) => None,
    }
}

fn started(broker: &Broker) -> Option<&Bucket> {
    broker.bucket().filter(|it| it.is_started.get())
}

async fn step_here(broker: &Broker, id: u64, step: Step) -> Option<()> {
    started(broker)?;
    let take = move |broker: Broker| async move {
        let bucket = broker.bucket()?;
        let is_taken = cluster_snapshot::take(&broker, bucket, id, step).await;
        if step == Step::Resume {
            hold::keep_commits_paused(&broker, bucket).await;
        }
        Some(is_taken)
    };
    broker.call_all(take).await.iter().all(|it| *it == Some(true)).then_some(())
}

async fn follow_here(broker: &Broker, failure: Option<String>) -> Option<()> {
    let bucket = started(broker)?;
    view::note_cycle(broker, failure).await;
    // The view has the error.
    let _ = view::refresh(broker, bucket, false).await;
    Some(())
}

async fn hold_here(broker: &Broker, stopping: Vec<NodeId>, stage: hold::Stage) -> Option<()> {
    started(broker)?;
    let of_shard = move |broker: Broker| {
        let stopping = stopping.clone();
        async move {
            if let Some(bucket) = broker.bucket() {
                hold::take(&broker, bucket, stopping, stage).await;
            }
        }
    };
    broker.call_all(of_shard).await;
    Some(())
}

async fn standings_here(broker: &Broker, snapshot_id: u64) -> Option<StandingsResponse> {
    started(broker)?;
    let of_shard = move |broker: Broker| async move {
        // Before the replicas are listed: a shard opens them before it uses their image.
        let first_unknown = broker.image().next_group();
        Some((
            first_unknown,
            cluster_snapshot::standings(&broker, broker.bucket()?, snapshot_id).await,
        ))
    };
    let (firsts, replicas): (Vec<_>, Vec<_>) =
        broker.call_all(of_shard).await.into_iter().collect::<Option<_>>()?;
    Some(StandingsResponse {
        first_unknown: firsts.into_iter().max()?,
        replicas: replicas.concat(),
    })
}

async fn upload_here(
    broker: &Broker,
    bucket: &Bucket,
    UploadRequest { snapshot_id, number, crc, groups }: UploadRequest,
) -> Result<Report, NoUpload> {
    let is_meant = |catalog: &Arc<Catalog>| (catalog.number(), catalog.crc) == (number, crc);
    let failed = |error: backup::Error| NoUpload::Failed(error.to_string());
    let mut catalog = bucket.view().catalog.filter(is_meant);
    for anew in [false, true] {
        if catalog.is_none() {
            let (newest, _) = view::refresh(broker, bucket, anew).await.map_err(failed)?;
            catalog = Some(newest).filter(is_meant);
        }
    }
    let (catalog, groups): (_, Arc<[GroupId]>) =
        (catalog.ok_or(NoUpload::OtherCatalog)?, groups.into());
    let of_shard = move |broker: Broker| {
        let own = groups
            .iter()
            .copied()
            .filter(|group| broker.shard_of(*group) == broker.shard().id())
            .collect();
        let catalog = catalog.clone();
        async move {
            upload::run(
                &broker,
                broker.bucket().expect("all shards have one"),
                snapshot_id,
                &catalog,
                own,
            )
            .await
        }
    };
    let mut all = Report::default();
    for report in broker.call_all(of_shard).await {
        let report = report.map_err(failed)?;
        all.packs.extend(report.packs);
        all.states.extend(report.states);
        all.behind.extend(report.behind);
    }
    let surplus = all.states.split_off(all.states.len().min(STATES_MAX)).into_iter();
    let reason = format!("more than {STATES_MAX} partitions of its leader have changed");
    all.behind.extend(surplus.map(|(group, _)| Behind { group, bytes: 0, reason: reason.clone() }));
    upload::put_losses_first(&mut all.behind);
    all.behind.iter_mut().skip(REASONS_MAX).for_each(|behind| behind.reason.clear());
    Ok(all)
}

async fn progress_here(broker: &Broker, restore: u64) -> Option<Progress> {
    started(broker)?;
    let of_shard =
        move |broker: Broker| async move { Some(broker.bucket()?.progress.borrow().clone()) };
    let mut all = Progress::default();
    let shards = broker.call_all(of_shard).await.into_iter().flatten();
    shards.filter(|it| it.restore == restore).for_each(|progress| all.merge(progress));
    let setback =
        broker.bucket().and_then(|it| it.setback.borrow().clone()).filter(|(id, _)| *id == restore);
    all.problem = all.problem.or(setback.filter(|_| decides(broker)).map(|(_, problem)| problem));
    Some(all)
}
