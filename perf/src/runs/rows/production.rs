//! The production workload: keyed records on many partitions, and a consumer at the tail.
//!
//! A turn runs at full speed, and then at a fixed rate. Each node has one shard, and nothing is
//! pinned. The stage deletes the topic afterwards, which cancels its pending flushes and filling.

use std::time::Duration;

use super::{figure, Figure, Row, BESIDE, OURS};
use crate::error::PerfError;
use crate::load::keyed::{Load, Shape, RECORD_BYTES};
use crate::load::leaders::Leaders;
use crate::load::topics;
use crate::runs::cluster::NODES;
use crate::runs::lab::Turn;
use crate::runs::record::Figures;
use crate::runs::stage::Setup;
use crate::runs::subject::Brokers;

/// The names of these rows begin with this.
pub(crate) const PREFIX: &str = "production";
const TOPIC: &str = "production";
const MB: f64 = (1u64 << 20) as f64;

// The scale applies to these four amounts.
const LEAD_IN: Duration = Duration::from_secs(8);
/// A quarter of this fills the tail cache twice, however slow the host is.
const LEAD_IN_MIN_BYTES: u64 = 512 << 20;
const PEAK: Duration = Duration::from_secs(20);
/// At 10 MB/s, each quarter of this brings the 64 MiB of one flush round.
const PACED: Duration = Duration::from_millis(25_600);

const SMALL: Shape = Shape { partitions: 300, batches: 32, records: 4 };
const LARGE: Shape = Shape { partitions: 48, batches: 4, records: 60 };

const FIGURES: &[Figure] = &[
    figure("mb_s", "MB/s", 1),
    figure("consumed_mb_s", "consumed MB/s", 1),
    figure("cpu_us_per_batch", "CPU us/batch", 1),
    figure("p99_ms", "p99 ms", 1),
    figure("written_per_byte", "written/byte", 2),
    figure("broker_cores", "broker cores", 2),
    figure("client_cores", "client cores", 2),
    figure("paced_mb_s", "paced MB/s", 1),
    figure("paced_cpu_us_per_batch", "paced CPU us/batch", 1),
    figure("paced_p50_ms", "paced p50 ms", 1),
    figure("paced_p99_ms", "paced p99 ms", 1),
    figure("paced_written_per_byte", "paced written/byte", 2),
];

pub(crate) const THREE_NODES: Row = Row {
    name: "production",
    alias: None,
    title: "keyed records with three replicas",
    how: "4 idempotent producers and a consumer, 300 partitions, 32 batches of 1 KB in a request; \
          at full speed, then at 10 MB/s",
    target: "CPU time and paced p99 <= 0.5 x commit 0025e03; written/byte <= 4",
    setup: Setup::Cluster,
    subjects: OURS,
    figures: FIGURES,
    run: |turn| on_cluster(turn, SMALL, 10.0),
};
pub(crate) const LARGER_BATCHES: Row = Row {
    name: "production-16k",
    title: "keyed records with three replicas, in batches of 16 KB",
    how: "as production, with 48 partitions and 4 batches in a request; then at 30 MB/s",
    target: "paced p99 <= 0.25 x commit 0025e03",
    run: |turn| on_cluster(turn, LARGE, 30.0),
    ..THREE_NODES
};
pub(crate) const ONE_NODE: Row = Row {
    name: "production-one-node",
    title: "keyed records on one node",
    how: "as production, with one replica",
    target: ">= 2.2 x Kafka",
    setup: Setup::Node,
    subjects: BESIDE,
    run: on_node,
    ..THREE_NODES
};

fn on_cluster(turn: &mut Turn<'_>, shape: Shape, paced_mb_s: f64) -> Result<Figures, PerfError> {
    let cluster = turn.cluster()?;
    topics::create(&cluster.address(), &[TOPIC.to_owned()], shape.partitions, NODES as i16, &[])?;
    let leaders = cluster.wait_until_healthy(TOPIC, shape.partitions)?;
    drive(turn, &*cluster, &leaders, shape, paced_mb_s)
}

fn on_node(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let node = turn.node()?;
    let leaders = topics::create(&node.address(), &[TOPIC.to_owned()], SMALL.partitions, 1, &[])?;
    drive(turn, &*node, &leaders, SMALL, 10.0)
}

fn drive(
    turn: &mut Turn<'_>,
    brokers: &dyn Brokers,
    leaders: &Leaders,
    shape: Shape,
    paced_mb_s: f64,
) -> Result<Figures, PerfError> {
    turn.note("keyed load", &[format!("{shape:?} at full speed and at {paced_mb_s} MB/s")]);
    let [lead_in, peak, paced] = [LEAD_IN, PEAK, PACED].map(|time| time.mul_f64(turn.scale));
    let mut load = Load::open(leaders, TOPIC, shape)?;
    let mut requests = load.run_for(lead_in)?.latency_us.len();
    while requests < turn.scaled(LEAD_IN_MIN_BYTES) / shape.payload_bytes() as u64 {
        requests += load.run_for(lead_in / 8)?.latency_us.len();
    }
    let mut figures = measure(&mut load, brokers, shape, peak)?;

    load.set_rate(paced_mb_s * MB / shape.payload_bytes() as f64);
    load.run_for(lead_in)?;
    let paced = measure(&mut load, brokers, shape, paced)?;
    figures.extend(paced.into_iter().map(|(name, value)| (format!("paced_{name}"), value)));
    load.finish()?;
    Ok(figures)
}

fn measure(
    load: &mut Load,
    brokers: &dyn Brokers,
    shape: Shape,
    time: Duration,
) -> Result<Figures, PerfError> {
    let (before, period, after) = (brokers.usage()?, load.run_for(time)?, brokers.usage()?);
    let (seconds, requests) = (period.took.as_secs_f64(), period.latency_us.len() as f64);
    let cpu_s = (after.cpu - before.cpu).as_secs_f64();
    let written_bytes = (after.written_bytes - before.written_bytes) as f64;
    let mb = requests * shape.payload_bytes() as f64 / MB;
    let latency_ms = |quantile| period.latency_us.value_at_quantile(quantile) as f64 / 1e3;
    let figures = [
        ("mb_s", mb / seconds),
        ("consumed_mb_s", period.consumed_records as f64 * RECORD_BYTES as f64 / MB / seconds),
        ("cpu_us_per_batch", cpu_s * 1e6 / (requests * shape.batches as f64)),
        // Kafka warms up until this stops falling.
        ("cpu_s_per_gb", cpu_s / (mb / 1024.0)),
        ("p50_ms", latency_ms(0.5)),
        ("p99_ms", latency_ms(0.99)),
        ("written_per_byte", written_bytes / (requests * shape.stored_bytes() as f64)),
        ("broker_cores", cpu_s / seconds),
        ("client_cores", period.client_cpu.as_secs_f64() / seconds),
    ];
    Ok(figures.into_iter().map(|(name, value)| (name.to_owned(), value)).collect())
}
