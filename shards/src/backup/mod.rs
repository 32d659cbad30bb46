//! Backup and restore as work of the whole cluster. The leader of `__meta` drives both, on shard 0.
//!
//! `driver` writes a point for each `cycle`. `order` turns an operator's wish into a restore, and `restore` leads it to
//! its end; `losses` says what it will lack. `reclaim` takes a prefix back. What each shard does for them is in `shard/bucket`.

mod cycle;
mod driver;
mod liveness;
mod losses;
pub(crate) mod order;
pub(crate) mod reclaim;
pub(crate) mod restore;

use std::time::Duration;

use crate::shard::bucket::{fill, scrub, tiering, view};
use crate::shard::{Broker, META_SHARD};

const WATCH_INTERVAL: Duration = Duration::from_millis(100);
/// How soon a node asks again that does not know whether it may serve clients.
const URGENT_INTERVAL: Duration = Duration::from_secs(1);
/// Between two lines in the log about a problem that lasts.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Starts the tasks of this shard, if the node has a bucket. The node must have opened its partitions.
pub fn start(broker: &Broker) {
    let (Some(bucket), shard) = (broker.bucket(), broker.shard()) else { return };
    bucket.is_started.set(true);
    shard.spawn(fill::follow(broker.clone())).detach();
    shard.spawn(tiering::follow(broker.clone())).detach();
    scrub::start(broker, bucket);
    if shard.id() == META_SHARD {
        shard.spawn(liveness::show(broker.clone())).detach();
        shard.spawn(watch(broker.clone())).detach();
        shard.spawn(report(broker.clone())).detach();
        shard.spawn(driver::run(broker.clone())).detach();
        shard.spawn(restore::run(broker.clone())).detach();
    }
}

/// Reads the points when no cycle has made this node do so.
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
