//! A cluster under a long load, and while a node catches up.
//!
//! Both rows write many gigabytes. `long-load` deletes them as it goes; `catch-up` needs 40 GB of
//! free space.

use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::Value;

use super::{figure, Figure};
use crate::error::PerfError;
use crate::load::failover::Stream;
use crate::load::topics;
use crate::runs::cluster::Cluster;
use crate::runs::lab::{number, Turn};
use crate::runs::metrics;
use crate::runs::record::{Figures, Spread};
use crate::runs::subject::Brokers;

pub(crate) const LOAD_FIGURES: &[Figure] = &[
    figure("seconds", "seconds", 0),
    figure("mb_s", "MB/s", 0),
    figure("max_ms", "slowest request, ms", 0),
    figure("elections", "elections", 0),
];

pub(crate) const RETURN_FIGURES: &[Figure] = &[
    figure("missed_gb", "missed GB", 1),
    figure("before_mb_s", "MB/s before", 0),
    figure("during_mb_s", "while it catches up", 0),
    figure("before_p99_us", "2k/s p99 us before", 0),
    figure("during_p99_us", "while it catches up", 0),
    figure("caught_up_s", "in sync after, s", 0),
];

pub(crate) const MANY_FIGURES: &[Figure] = &[
    figure("partitions", "partitions", 0),
    figure("caught_up_s", "in sync after, s", 1),
    figure("during_p99_ms", "2k/s p99 ms meanwhile", 1),
];

pub(super) const PARTITIONS: usize = 6;
/// How often each of the two loads of `catch-up` runs, before the node stops and after its return.
const SAMPLES: usize = 4;
const LOADS_MAX: usize = 40;

/// Four producers send all that the cluster takes, for ten minutes.
pub(crate) fn full_load(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let cluster = Cluster::settled(turn, &["--log-retention-check-interval-ms", "1000"])?;
    let configs = [("segment.bytes", "134217728"), ("retention.bytes", "268435456")];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    topics::create(&cluster.address(), &["load".to_owned()], PARTITIONS, 3, &configs)?;
    cluster.wait_until_healthy("load", PARTITIONS)?;
    let elections = || -> Result<f64, PerfError> {
        let won = |node: &String| metrics::sum(node, "chronik_raft_elections_won_total");
        cluster.addresses().iter().map(won).sum()
    };
    let before = elections()?;
    let duration = turn.scaled_seconds(600.0);
    let flags = ["--topic", "load", "--producers", "4", "--duration", &duration];
    let report = turn.loadgen(&cluster.address(), &flags)?;
    Ok(Figures::from([
        ("seconds".to_owned(), produced(&report, "seconds")?),
        ("mb_s".to_owned(), produced(&report, "mb_per_s")?),
        ("max_ms".to_owned(), produced(&report, "latency/max_us")? / 1e3),
        ("elections".to_owned(), elections()? - before),
    ]))
}

/// Node 3 misses 10 GB, and returns while a producer writes.
pub(crate) fn returning_node(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let mut cluster = Cluster::settled(turn, &[])?;
    topics::create(&cluster.address(), &["load".to_owned()], PARTITIONS, 3, &[])?;
    let mut figures = sample(turn, &cluster, "before")?;
    cluster.end(3, Signal::KILL)?;
    // The load generator must find the new leaders.
    std::thread::sleep(Duration::from_secs(2));
    figures.insert("missed_gb".to_owned(), fill(turn, &cluster, "load")?);
    let begin = Instant::now();
    cluster.begin_again(3)?;
    figures.extend(sample(turn, &cluster, "during")?);
    cluster.wait_until_healthy("load", PARTITIONS)?;
    figures.insert("caught_up_s".to_owned(), begin.elapsed().as_secs_f64());
    Ok(figures)
}

/// Node 3 misses 15 KB in each of 10,000 partitions, and returns while clients write to another topic. The time
/// includes its startup.
pub(crate) fn returning_to_many(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let mut cluster = Cluster::settled(turn, &[])?;
    let partitions = turn.scaled(10_000) as usize;
    for (topic, count) in [("numbers", PARTITIONS), ("many", partitions)] {
        topics::create(&cluster.address(), &[topic.to_owned()], count, 3, &[])?;
        cluster.wait_until_healthy(topic, count)?;
    }
    cluster.end(3, Signal::KILL)?;
    // The load generator must find the new leaders.
    std::thread::sleep(Duration::from_secs(5));
    let flags = format!(
        "--topic many --partitions {partitions} --record-size 5000 --batch-size 6000 --warm-up 0 --duration 600 \
         --records {}",
        3 * partitions
    );
    turn.loadgen(&cluster.address(), &flags.split(' ').collect::<Vec<_>>())?;
    // The leaders flush the records, so they must read them from segments.
    std::thread::sleep(Duration::from_secs(30));
    let stream = Stream::start(cluster.addresses(), "numbers", PARTITIONS, 2_000.0)?;
    let begin_ns = stream.now_ns();
    cluster.begin_again(3)?;
    cluster.wait_until_healthy("many", partitions)?;
    let end_ns = stream.now_ns();
    stream.wait_for_backlog()?;
    Ok(Figures::from([
        ("partitions".to_owned(), partitions as f64),
        ("caught_up_s".to_owned(), (end_ns - begin_ns) as f64 / 1e9),
        ("during_p99_ms".to_owned(), stream.finish()?.p99(begin_ns, end_ns).as_secs_f64() * 1e3),
    ]))
}

/// Writes 10 GB, and returns how many it has become.
pub(super) fn fill(turn: &mut Turn<'_>, cluster: &Cluster, topic: &str) -> Result<f64, PerfError> {
    let (wanted, mut written) = (turn.scaled(10 << 20), 0.0);
    // In several loads, since the records for a leader that has moved are refused.
    for _ in 0..LOADS_MAX {
        let records = wanted.saturating_sub(written as u64).min(wanted / 8 + 1);
        if records == 0 {
            break;
        }
        let flags = format!(
            "--topic {topic} --batch-size 1000000 --warm-up 0 --duration 3600 --records {records}"
        );
        written += produced(
            &turn.loadgen(&cluster.address(), &flags.split(' ').collect::<Vec<_>>())?,
            "records_total",
        )?;
    }
    Ok(written / f64::from(1 << 20))
}

/// Runs a light and a full load in turns, and returns their medians. Each load is short, because
/// the load generator does not follow a leader that moves.
fn sample(turn: &mut Turn<'_>, cluster: &Cluster, when: &str) -> Result<Figures, PerfError> {
    let duration = turn.scaled_seconds(3.0);
    let (mut latencies, mut rates) = (Vec::new(), Vec::new());
    for _ in 0..SAMPLES {
        let mut load = |rate: &str| {
            let flags = ["--topic", "load", "--rate", rate, "--warm-up", "1", "--duration"];
            turn.loadgen(&cluster.address(), &[&flags[..], &[&duration]].concat())
        };
        latencies.push(produced(&load("2000")?, "latency/p99_us")?);
        rates.push(produced(&load("0")?, "mb_per_s")?);
    }
    let median = |values| Spread::of(values).expect("there are samples").median;
    Ok(Figures::from([
        (format!("{when}_p99_us"), median(latencies)),
        (format!("{when}_mb_s"), median(rates)),
    ]))
}

pub(super) fn produced(report: &Value, name: &str) -> Result<f64, PerfError> {
    number(report, &format!("/produced/{name}")).ok_or(PerfError::Malformed("loadgen"))
}
