//! Three brokers on this machine, three replicas of everything.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::latency::percentiles;
use super::peak::{self, Load};
use super::{figure, idle, Figure};
use crate::error::PerfError;
use crate::load::failover::Stream;
use crate::load::topics;
use crate::runs::cluster::{Cluster, NODES};
use crate::runs::disk_floor;
use crate::runs::lab::{number, Turn};
use crate::runs::record::{Figures, Spread};
use crate::runs::subject::{Brokers, REST_AFTER_LOAD};

pub(crate) const THROUGHPUT_FIGURES: &[Figure] = &[
    figure("big_mb_s", "1 MB batches, MB/s", 0),
    figure("big_one_mb_s", "one replica", 0),
    figure("big_cpu_s_per_gb", "brokers CPU-s/GB", 2),
    figure("default_mb_s", "default batches, MB/s", 0),
    figure("default_one_mb_s", "one replica", 0),
    figure("default_cpu_s_per_gb", "brokers CPU-s/GB", 2),
];

pub(crate) const LATENCY_FIGURES: &[Figure] = &[
    figure("2k_p50_us", "2k/s p50 us", 0),
    figure("2k_p99_us", "p99", 0),
    figure("floor_p50_us", "the disk alone, p50", 0),
    figure("floor_p99_us", "p99", 0),
    figure("peak_per_s", "peak records/s", 0),
    figure("25_p50_us", "25% p50 us", 0),
    figure("25_p99_us", "p99", 0),
];

pub(crate) const PARTITION_FIGURES: &[Figure] = &[
    figure("create_1000_s", "1,000 partitions, s", 2),
    figure("idle_cpu_percent", "idle, % of a core", 1),
    figure("rss_mb", "RSS MB", 0),
];

pub(crate) const FAILOVER_FIGURES: &[Figure] = &[
    figure("kills", "kills", 0),
    figure("gap_p50_ms", "gap p50 ms", 0),
    figure("gap_p99_ms", "p99", 0),
    figure("gap_max_ms", "max", 0),
    figure("return_max_ms", "node returns: max", 0),
    figure("records", "records, all there once", 0),
];

const MB: f64 = (1u64 << 20) as f64;
const REPLICAS: i16 = NODES as i16;
const LARGE: Load = Load { records: 1_000_000, replicas: REPLICAS, ..peak::BIG };

/// Each load with three replicas and with one, on the same cluster.
pub(crate) fn throughput(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let cluster = turn.cluster()?;
    let mut figures = Figures::new();
    for (name, topic, replicas, load) in [
        ("big", "big", REPLICAS, LARGE),
        ("big_one", "big-one", 1, LARGE),
        ("default", "default", REPLICAS, peak::SHORT),
        ("default_one", "default-one", 1, peak::SHORT),
    ] {
        let load = Load { topic, replicas, ..load };
        let found = peak::measure_on(turn, &load, &*cluster)?;
        figures
            .extend(found.into_iter().map(|(figure, value)| (format!("{name}_{figure}"), value)));
        cluster.rest(Duration::from_secs(1))?;
    }
    Ok(figures)
}

pub(crate) fn defaults(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let cluster = turn.cluster()?;
    peak::measure_on(
        turn,
        &Load { records: 1_000_000, replicas: REPLICAS, ..peak::DEFAULTS },
        &*cluster,
    )
}

pub(crate) fn large_batches(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let cluster = turn.cluster()?;
    peak::measure_on(turn, &LARGE, &*cluster)
}

/// A fixed rate, then a quarter of what the load generator reaches.
pub(crate) fn latency(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let (records, interval) = (turn.scaled(20_000) as u32, Duration::from_micros(500));
    let floor = disk_floor::latencies(&turn.tools.work, records, interval);
    let floor = floor.map_err(PerfError::io("writing to the disk without a broker"))?;
    let cluster = turn.cluster()?;
    let (warm_up, duration) = (turn.scaled_seconds(3.0), turn.scaled_seconds(10.0));
    let common = ["--replicas", "3", "--warm-up", &*warm_up, "--duration", &*duration];
    let mut load =
        |rate: &str| turn.loadgen(&cluster.address(), &[&["--rate", rate], &common[..]].concat());
    let mut figures = Figures::new();
    for percent in [50, 99] {
        let latency = floor[floor.len() * percent / 100];
        figures.insert(format!("floor_p{percent}_us"), latency.as_micros() as f64);
    }
    percentiles(&mut figures, &load("2000")?, "produced", "2k_")?;
    let peak = number(&load("0")?, "/produced/records_per_s");
    let peak = peak.ok_or(PerfError::Malformed("loadgen"))?;
    figures.insert("peak_per_s".to_owned(), peak);
    percentiles(&mut figures, &load(&format!("{:.0}", peak / 4.0))?, "produced", "25_")?;
    Ok(figures)
}

pub(crate) fn partitions(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let cluster = Cluster::settled(turn, &[])?;
    let begin = Instant::now();
    topics::create(&cluster.address(), &["thousand".to_owned()], 1_000, REPLICAS, &[])?;
    let create_s = begin.elapsed().as_secs_f64();
    cluster.wait_until_healthy("thousand", 1_000)?;
    cluster.rest(REST_AFTER_LOAD)?;
    let watched = Duration::from_secs_f64((20.0 * turn.scale).max(1.0));
    Ok(Figures::from([
        ("create_1000_s".to_owned(), create_s),
        ("idle_cpu_percent".to_owned(), idle::cpu_percent(&cluster, watched)?),
        ("rss_mb".to_owned(), cluster.usage()?.rss_bytes as f64 / MB),
    ]))
}

/// Kills the node that leads most partitions, again and again, under 1,000 records a second.
pub(crate) fn failover(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    const TOPIC: &str = "numbers";
    const PARTITIONS: usize = 12;
    let mut cluster = Cluster::settled(turn, &[])?;
    // Kafka is silent for 10 s and more each time.
    let kills = turn.scaled(if turn.subject.is_kafka() { 10 } else { 100 });
    topics::create(&cluster.address(), &[TOPIC.to_owned()], PARTITIONS, REPLICAS, &[])?;
    turn.note("kill", &["-9", "the busiest of three nodes under 1,000 records/s, in turns"]);
    let stream = Stream::start(cluster.addresses(), TOPIC, PARTITIONS, 1_000.0)?;
    thread::sleep(Duration::from_secs(2));
    let mut spans = Vec::new();
    for _ in 0..kills {
        let leaders = cluster.wait_until_healthy(TOPIC, PARTITIONS)?;
        stream.wait_for_all()?;
        thread::sleep(Duration::from_millis(200));
        let node = leaders.busiest().expect("a whole cluster has brokers");
        let killed_ns = stream.now_ns();
        cluster.end(node, Signal::KILL)?;
        stream.wait_for_all()?;
        spans.push((killed_ns, stream.now_ns()));
        cluster.begin_again(node)?;
    }
    cluster.wait_until_healthy(TOPIC, PARTITIONS)?;
    stream.wait_for_all()?;
    let end_ns = stream.now_ns();
    let acknowledged = stream.finish()?;
    let silence_ms =
        |(from_ns, until_ns)| acknowledged.silence(from_ns, until_ns).as_secs_f64() * 1e3;
    let mut gaps: Vec<f64> = spans.iter().copied().map(silence_ms).collect();
    let ends = spans.iter().skip(1).map(|(killed_ns, _)| *killed_ns).chain([end_ns]);
    let returns = spans.iter().zip(ends).map(|((_, again_ns), end_ns)| (*again_ns, end_ns));
    let return_max_ms = returns.map(silence_ms).fold(0.0, f64::max);
    gaps.sort_by(f64::total_cmp);
    let p99_ms = gaps[(gaps.len() * 99).div_ceil(100) - 1];
    let gap = Spread::of(gaps).expect("at least one kill");
    Ok(Figures::from([
        ("kills".to_owned(), kills as f64),
        ("gap_p50_ms".to_owned(), gap.median),
        ("gap_p99_ms".to_owned(), p99_ms),
        ("gap_max_ms".to_owned(), gap.max),
        ("return_max_ms".to_owned(), return_max_ms),
        ("records".to_owned(), acknowledged.records() as f64),
    ]))
}
