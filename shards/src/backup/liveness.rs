//! How the owner of a prefix shows that it is running, and how another cluster waits to see that. On shard 0.
//!
//! A restore point is a sign of life, but it waits for uploads and for its interval. So the controller writes a heartbeat whenever
//! no restore point has appeared for a while. Both sides measure durations only, so their clocks need not agree.

use std::time::Duration;

use backup::{heartbeat, Catalog};
use metadata::META_GROUP;

use super::restore_request::Refusal;
use crate::backup::bucket::ownership::Ownership;
use crate::backup::bucket::Bucket;
use crate::shard::Broker;

/// The limits of the time without a sign of life. It is 1.25 intervals.
const BEAT_MIN: Duration = Duration::from_secs(1);
const BEAT_MAX: Duration = Duration::from_secs(20);
/// A cluster that has given no sign for two intervals and this long counts as gone.
const QUIET: Duration = Duration::from_secs(2);
const QUIET_MAX: Duration = Duration::from_secs(60);

/// Runs for as long as shard 0 lives.
pub(super) async fn show(broker: Broker) {
    let (Some(bucket), shard) = (broker.bucket(), broker.shard()) else { return };
    let beat = bucket.options.interval.mul_f64(1.25).clamp(BEAT_MIN, BEAT_MAX);
    let mut last = None;
    loop {
        shard.sleep(BEAT_MIN / 4).await;
        let view = bucket.view();
        let owns =
            view.ownership == Ownership::Own && view.catalog.is_some_and(|it| it.number() > 0);
        let is_due = shard.now() >= last.map_or(view.since, |last| view.since.max(last)) + beat;
        // A controller whose shards still wait for the metadata is alive too.
        let leads = broker.groups().status(META_GROUP).is_some_and(|it| it.is_leader);
        if is_due && owns && leads && broker.controller().is_current() {
            last = Some(shard.now());
            // Each one runs by itself, so that a request without a response does not delay the next.
            let (store, own) = (bucket.store().clone(), shard.clone());
            shard
                .spawn(async move { drop(own.timeout(4 * beat, heartbeat::write(&store)).await) })
                .detach();
        }
    }
}

/// Refuses until the writer of `newest`, which was read just now, has been silent for long enough.
pub(super) fn require_silence(
    broker: &Broker,
    bucket: &Bucket,
    newest: &Catalog,
) -> Result<(), Refusal> {
    let (view, url, owner) = (bucket.view(), bucket.store().url(), &newest.summary.cluster);
    let interval = Duration::from_millis(newest.summary.interval_ms.into());
    let quiet = QUIET_MAX.min(QUIET + 2 * interval);
    match view.has_advanced {
        _ if broker.nodes().awake(view.since, broker.shard().now()) >= quiet => Ok(()),
        false => Err(Refusal::Later(format!(
            "this node watches for {} s whether cluster {owner} still runs",
            quiet.as_secs()
        ))),
        true => Err(Refusal::Never(format!(
            "cluster {owner} has written to {url} within the last {} s: stop it and try again, or end its backup with \
             --take-over. For a drill, restore a copy of the prefix",
            quiet.as_secs()
        ))),
    }
}
