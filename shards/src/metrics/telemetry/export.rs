//! Shows what clients have pushed: all series for Prometheus, and a summary for the console.
//!
//! The series have no type, because two clients may disagree about one.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde::{Deserialize, Serialize};

use super::otlp::PREFIX;
use super::table::Instance;
use super::{with_table, RPC_TIMEOUT, SUMMARIES};
use crate::metrics::monitoring::Monitoring;
use crate::metrics::{Labels, Samples};
use crate::shard::rpc::silence;
use crate::shard::{Broker, META_SHARD};

const SUMMARIES_MAX: usize = 200;

#[derive(Default, Serialize)]
pub struct Summaries {
    /// Those with the most failed and retried records come first.
    pub clients: Vec<Summary>,
    pub notes: Vec<String>,
}

/// All instances of one user and client id. A value is absent if none of them reports it.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    user: String,
    client_id: String,
    instances: usize,
    failed_records: Option<f64>,
    retried_records: Option<f64>,
    /// The highest share.
    buffer_used: Option<f64>,
    poll_interval_max_ms: Option<f64>,
    /// These four are also reported by librdkafka, which has none of those above.
    request_latency_max_ms: Option<f64>,
    queue_time_max_ms: Option<f64>,
    throttle_time_max_ms: Option<f64>,
    opened_connections: Option<f64>,
}

/// Any shard.
pub(crate) async fn scrape(broker: &Broker) -> String {
    let of_node = async |broker: Broker| {
        let _turn = Monitoring::of(&broker).cluster_scrape.acquire(1).await;
        let instances = instances(&broker);
        broker.shard().blocking(move || print(&instances)).await.unwrap_or_default()
    };
    broker.call(META_SHARD, of_node).await
}

fn print(instances: &[(String, Instance)]) -> String {
    let mut families = BTreeMap::<&str, String>::new();
    for (_, Instance { owner, series, .. }) in instances {
        for (name, labels, value) in series.iter() {
            let (owner, comma) = (owner.as_str(), if labels.is_empty() { "" } else { "," });
            let _ = writeln!(
                families.entry(name).or_default(),
                "{name}{{{owner}{comma}{labels}}} {value:?}"
            );
        }
    }
    families.into_values().collect()
}

/// Any shard.
pub async fn of_cluster(broker: &Broker) -> Summaries {
    let all = SUMMARIES.send_to_all(broker, &(), RPC_TIMEOUT).await;
    let notes = all.iter().filter(|it| it.1.is_none()).map(|it| silence(it.0)).collect();
    Summaries { clients: merged(all.into_iter().flat_map(|it| it.1).flatten()), notes }
}

pub(in crate::metrics) async fn of_node(broker: &Broker) -> Option<Vec<Summary>> {
    let instances = instances(broker);
    broker.shard().blocking(move || merged(instances.into_iter().map(summary))).await.ok()
}

pub(in crate::metrics) fn add_samples(broker: &Broker, samples: &mut Samples) {
    let (instances, dropped, refused) =
        with_table(broker, |it| (it.instances().count(), it.dropped, it.refused));
    let help = "Client instances whose own metrics this node exports.";
    samples.gauge("chronik_telemetry_instances", help, &Labels::none(), instances as f64);
    let help = "Series of clients that have exceeded a limit, counted for each push.";
    samples.counter("chronik_telemetry_dropped_series_total", help, &Labels::none(), dropped);
    let help = "Pushes of clients that were too early, too large, malformed or outdated.";
    samples.counter("chronik_telemetry_refused_pushes_total", help, &Labels::none(), refused);
}

fn instances(broker: &Broker) -> Vec<(String, Instance)> {
    with_table(broker, |table| {
        table.instances().map(|(user, it)| (user.to_owned(), it.clone())).collect()
    })
}

fn summary((user, instance): (String, Instance)) -> Summary {
    let value = |name: &str| {
        let mut own = instance.series.iter().take_while(|it| it.1.is_empty());
        own.find(|it| it.0.strip_prefix(PREFIX) == Some(name)).map(|it| it.2.clamp(0.0, 1e15))
    };
    let either = |names: [&str; 2]| names.into_iter().find_map(value);
    let buffer = value("producer_buffer_available_bytes").zip(value("producer_buffer_total_bytes"));
    Summary {
        user,
        instances: 1,
        failed_records: value("producer_record_error_total"),
        retried_records: value("producer_record_retry_total"),
        buffer_used: buffer.map(|(free, all)| (1.0 - free / all.max(1.0)).max(0.0)),
        poll_interval_max_ms: value("consumer_time_between_poll_max"),
        request_latency_max_ms: either([
            "producer_request_latency_max",
            "consumer_fetch_manager_fetch_latency_max",
        ]),
        queue_time_max_ms: value("producer_record_queue_time_max"),
        throttle_time_max_ms: either([
            "producer_produce_throttle_time_max",
            "consumer_fetch_manager_fetch_throttle_time_max",
        ]),
        opened_connections: either([
            "producer_connection_creation_total",
            "consumer_connection_creation_total",
        ]),
        client_id: instance.client_id.clone(),
    }
}

fn merged(all: impl Iterator<Item = Summary>) -> Vec<Summary> {
    let join = |one: &mut Option<f64>, other: Option<f64>, join: fn(f64, f64) -> f64| {
        *one = one.iter().copied().chain(other).reduce(join);
    };
    let mut sums = BTreeMap::new();
    for it in all {
        let names = Summary {
            user: it.user.clone(),
            client_id: it.client_id.clone(),
            ..Summary::default()
        };
        let sum = sums.entry((it.user, it.client_id)).or_insert(names);
        sum.instances += it.instances;
        join(&mut sum.failed_records, it.failed_records, |one, other| one + other);
        join(&mut sum.retried_records, it.retried_records, |one, other| one + other);
        join(&mut sum.buffer_used, it.buffer_used, f64::max);
        join(&mut sum.poll_interval_max_ms, it.poll_interval_max_ms, f64::max);
        join(&mut sum.request_latency_max_ms, it.request_latency_max_ms, f64::max);
        join(&mut sum.queue_time_max_ms, it.queue_time_max_ms, f64::max);
        join(&mut sum.throttle_time_max_ms, it.throttle_time_max_ms, f64::max);
        join(&mut sum.opened_connections, it.opened_connections, |one, other| one + other);
    }
    let mut sums = Vec::from_iter(sums.into_values());
    let trouble =
        |it: &Summary| [it.failed_records, it.retried_records].map(|it| it.unwrap_or(0.0) as u64);
    sums.sort_by_key(|it| std::cmp::Reverse(trouble(it)));
    sums.truncate(SUMMARIES_MAX);
    sums
}
