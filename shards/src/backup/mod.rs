//! Backup and restore as work of the whole cluster. The leader of `__meta` drives both, on shard 0.
//!
//! `driver` writes a restore point for each `cycle`, and a `last_restore_point` for a stop.
//! `restore_request` begins an operator's restore, and `restore` leads it to
//! its end; `losses` says what it will lack. `reclaim` takes a prefix back. What each shard does for them is in `bucket`.

mod bucket;
mod cycle;
pub mod documents;
mod driver;
mod http;
pub(crate) mod last_restore_point;
mod liveness;
mod losses;
mod metrics;
pub(crate) mod reclaim;
pub(crate) mod restore;
pub(crate) mod restore_request;
mod restored_users;

use std::time::Duration;

use self::bucket::{fill, scrub, tiered_storage, view, Bucket};
use crate::shard::feature::{Archive, Endpoint, Feature};
use crate::shard::health::{Kind, Problem};
use crate::shard::rpc::RpcHandler;
use crate::shard::samples::Samples;
use crate::shard::{Broker, META_SHARD};
pub use http::overview;

/// Why a restore cannot be planned yet. That ends by itself, with the restore points or with an error.
pub const STILL_LISTING: &str =
    "this node still lists the restore points, which can take minutes in a versioned bucket";

const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How soon a node asks again that does not know whether it may serve clients.
const URGENT_INTERVAL: Duration = Duration::from_secs(1);
/// Between two lines in the log about a problem that lasts.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Backup, restore and tiered storage. Without an object store, it only has its paths and its metrics.
pub struct Backup;

impl Feature for Backup {
    fn archive(&self, broker: &Broker) -> Option<Box<dyn Archive>> {
        Some(Box::new(Bucket::new(
            broker.shard(),
            broker.options().bucket.clone()?,
            broker.pools(),
        )))
    }

    fn start(&self, broker: &Broker) {
        start(broker);
    }

    #[inline(never)]
    fn rpcs(&self) -> &'static [RpcHandler] {
        bucket::rpcs::HANDLERS
    }

    #[inline(never)]
    fn endpoints(&self) -> &'static [Endpoint] {
        http::ROUTES
    }

    fn metrics(&self, broker: &Broker, samples: &mut Samples) {
        metrics::add(broker, samples);
    }

    fn problems(&self, broker: &Broker) -> Vec<Problem> {
        let (own, problem) = (broker.node_id(), broker.bucket().and_then(|it| it.problem(broker)));
        if broker.keeps_clients_out() {
            let waits =
                "the cluster serves no clients, because it waits for its bucket or a restore";
            return vec![Problem::new(
                Kind::AwaitingRestore,
                None,
                problem.unwrap_or(waits.into()),
            )];
        }
        let texts = problem.into_iter().map(|problem| format!("backup on node {own}: {problem}"));
        texts.map(|text| Problem::new(Kind::Backup, Some(own), text)).collect()
    }
}

/// Starts the tasks of this shard, if the node has a bucket. The node must have opened its partitions.
fn start(broker: &Broker) {
    let (Some(bucket), shard) = (broker.bucket(), broker.shard()) else { return };
    bucket.is_started.set(true);
    shard.spawn(fill::follow(broker.clone())).detach();
    shard.spawn(tiered_storage::follow(broker.clone())).detach();
    scrub::start(broker, bucket);
    if shard.id() == META_SHARD {
        shard.spawn(liveness::show(broker.clone())).detach();
        shard.spawn(watch(broker.clone())).detach();
        shard.spawn(report(broker.clone())).detach();
        shard.spawn(driver::run(broker.clone())).detach();
        shard.spawn(restore::run(broker.clone())).detach();
    }
}

/// Reads the restore points when no cycle has made this node do so.
async fn watch(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    let pause = || {
        if bucket.keeps_clients_out(&broker) {
            URGENT_INTERVAL
        } else {
            URGENT_INTERVAL + 2 * bucket.options.interval
        }
    };
    loop {
        // The view has the error.
        let _ = view::refresh(&broker, bucket, false).await;
        while broker.shard().now() < bucket.view().asked + pause() {
            broker.shard().sleep(WATCH_INTERVAL).await;
        }
    }
}

/// Logs when a problem begins and ends.
async fn report(broker: Broker) {
    let (Some(bucket), shard, mut last) = (broker.bucket(), broker.shard(), None) else { return };
    loop {
        shard.sleep(WATCH_INTERVAL * 5).await;
        match (bucket.problem(&broker), &last) {
            (Some(problem), Some((told, at)))
                if problem == *told || shard.now() < *at + REPORT_INTERVAL => {}
            (Some(problem), _) => {
                tracing::error!("{problem}");
                last = Some((problem, shard.now()));
            }
            (None, Some(_)) => {
                tracing::info!("the problem with {} is over", bucket.store().url());
                last = None;
            }
            (None, None) => {}
        }
    }
}
