//! The figures that Kafka's requests do not give: rates, lag in seconds, and their history.
//!
//! Each node watches itself, also while no console is open, so that the charts have a past. It only
//! reads counters, in small steps behind all other tasks, and wakes no quiesced Raft group. The node
//! that a console asks collects the reports of all nodes into a snapshot. On shard 0.

pub(crate) mod groups;
pub(crate) mod polls;
pub(crate) mod positions;
mod rebalances;
pub(crate) mod replicas;
pub(crate) mod report;
pub(crate) mod snapshot;
pub(crate) mod traffic;
mod uncommitted;

use std::future::Future;
use std::time::Duration;

use shards::metadata::Image;

use crate::cached::Cached;
use crate::http::reply::Reply;
use crate::Console;

/// How often replicas are counted while nobody asks, so that a first response has rates.
const UNASKED_INTERVAL: Duration = Duration::from_secs(30);
/// While nobody asks, each partition or offset that a round looks at lengthens the pause after it. This limits the
/// share of time that rounds take on a large cluster.
const UNASKED_PAUSE_PER_ITEM: Duration = Duration::from_millis(50);
const UNASKED_PAUSE_MAX: Duration = Duration::from_secs(300);
/// How long figures are reused at least, and at most.
const REUSE_MIN: Duration = Duration::from_secs(4);
const REUSE_MAX: Duration = Duration::from_secs(12);

#[derive(Default)]
pub(crate) struct Observed {
    traffic: traffic::Recorded,
    lags: groups::Lags,
    replicas: Cached<replicas::Counted>,
    reports: Cached<snapshot::Reports>,
    snapshot: Cached<snapshot::ClusterSnapshot>,
    pub chart: Cached<Reply>,
    pub clients: Cached<Reply>,
}

impl Observed {
    /// The next response must show a change that was made through this node.
    pub(crate) fn outdate(&self) {
        self.reports.outdate();
        self.snapshot.outdate();
    }
}

pub(crate) fn start(console: &Console) {
    until_stopped(console, traffic::record(console.clone()));
    until_stopped(console, groups::record(console.clone()));
    let own = console.clone();
    until_stopped(console, async move {
        loop {
            replicas::counted(&own).await;
            let pause = unasked_pause(partitions(&own.broker.image()));
            own.shard().sleep(pause.max(UNASKED_INTERVAL)).await;
        }
    });
}

/// How long a count of all partitions is reused. It takes processor time from clients, so the time
/// grows with their number: by a millisecond for each.
fn reuse(image: &Image) -> Duration {
    Duration::from_millis(partitions(image) as u64).clamp(REUSE_MIN, REUSE_MAX)
}

fn partitions(image: &Image) -> usize {
    image.topics().map(|topic| topic.partitions.len()).sum()
}

fn unasked_pause(items: usize) -> Duration {
    (UNASKED_PAUSE_PER_ITEM * items as u32).min(UNASKED_PAUSE_MAX)
}

fn until_stopped(console: &Console, task: impl Future<Output = ()> + 'static) {
    let broker = console.broker.clone();
    let running = async move {
        let _ = rt::either(task, broker.shutdown().begun()).await;
    };
    console.shard().spawn(running).detach();
}

/// Three decimals, which keep responses short.
pub(crate) fn rounded(number: f64) -> f64 {
    (number * 1e3).round() / 1e3
}

/// How fast a counter has grown.
fn rate(now: u64, before: u64, elapsed: Duration) -> f64 {
    now.saturating_sub(before) as f64 / elapsed.as_secs_f64().max(1e-3)
}
