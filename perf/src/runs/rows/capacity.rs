//! What one core carries: the broker has one CPU, and the light load another.

use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use net::compress::Codec;
use rustix::thread::{sched_getaffinity, sched_setaffinity, CpuSet};

use super::{figure, Figure, Row, STORING};
use crate::error::PerfError;
use crate::load::light::{self, Shape};
use crate::load::topics;
use crate::process::{self, CpuClock};
use crate::runs::fio::{self, Pattern};
use crate::runs::lab::{run, Turn};
use crate::runs::metrics;
use crate::runs::record::Figures;
use crate::runs::stage::Setup;
use crate::runs::subject::{Brokers, Running, Subject};

/// The names of these rows begin with this.
pub(crate) const PREFIX: &str = "core-";
const TOPIC: &str = "capacity";
const MB: f64 = (1u64 << 20) as f64;
/// The load is sustained after this number of consecutive steps without a new maximum of unflushed bytes.
const CALM_STEPS: u32 = 8;
const STEP: Duration = Duration::from_millis(250);
/// The limits of the lead-in. A turn that reaches one is measured, but marked as not sustained.
const STEPS_MAX: u64 = 120;
const LEAD_IN_MAX_BYTES: u64 = 8 << 30;
/// The resolution of the kernel's CPU time.
const TICK: Duration = Duration::from_millis(10);
/// A rise of less than this is no new maximum.
const RISE_BYTES: f64 = 4.0 * MB;

const FIGURES: &[Figure] = &[
    figure("mb_s", "MB/s", 0),
    figure("requests_s", "requests/s", 0),
    figure("kernel_requests_s", "requests per kernel CPU-s", 0),
    figure("consumed_mb_s", "consumed MB/s", 0),
    figure("p50_ms", "p50 ms", 1),
    figure("p99_ms", "p99 ms", 1),
    figure("cpu_us_per_request", "broker CPU us/request", 3),
    figure("cpu_s_per_gb", "broker CPU-s/GB", 2),
    figure("written_per_byte", "written/payload", 2),
    figure("fio_mb_s", "fio MB/s", 0),
    figure("kept_mb_s", "fio, kept WAL files", 0),
    figure("staged_mb_s", "fio, staged runs", 0),
    figure("segment_read_mb_s", "fio, segment reads", 0),
    figure("kept_read_mb_s", "fio, kept WAL reads", 0),
    figure("broker_cores", "broker cores", 2),
    figure("client_cores", "client cores", 2),
    figure("is_sustained", "sustained", 0),
];

/// Batches of 16 KB, as Kafka's producer makes them by default.
const MANY: Shape = Shape {
    partitions: 16,
    producers: 16,
    in_flight: 5,
    records: 15,
    record_bytes: 1024,
    codec: Codec::None,
    has_consumers: false,
};

/// The disk's limit for a WAL with such frames, and for the two ways to write small batches only once.
/// A frame has `extent_kib` of one partition.
fn limits(frame: &'static str, extent_kib: u32, runs: Pattern) -> [(&'static str, Pattern); 5] {
    [
        ("fio_mb_s", Pattern::Frames(frame)),
        ("kept_mb_s", Pattern::KeptFrames(frame)),
        ("staged_mb_s", runs),
        ("segment_read_mb_s", Pattern::SegmentReads),
        ("kept_read_mb_s", Pattern::KeptReads(extent_kib)),
    ]
}

const fn row(
    (name, title): (&'static str, &'static str),
    how: &'static str,
    target: &'static str,
    run: fn(&mut Turn<'_>) -> Result<Figures, PerfError>,
) -> Row {
    Row {
        name,
        alias: None,
        title,
        how,
        target,
        setup: Setup::Node,
        subjects: STORING,
        figures: FIGURES,
        run,
    }
}

pub(crate) const SMALL_REQUESTS: Row = row(
    ("core-small-requests", "one core, one small record in each request"),
    "64 producers, 16 partitions, 100 B",
    ">= 3 x release 0.2.0",
    |turn| measure(turn, Shape { producers: 64, records: 1, record_bytes: 100, ..MANY }, &[]),
);
pub(crate) const ONE_PRODUCER: Row = row(
    ("core-one-producer", "one core, one producer"),
    "batches of 16 KB, 5 in flight",
    ">= Kafka",
    |turn| {
        measure(
            turn,
            Shape { partitions: 1, producers: 1, ..MANY },
            &limits("40k", 40, Pattern::StagedRuns("40k", 1)),
        )
    },
);
pub(crate) const MANY_PRODUCERS: Row = row(
    ("core-16-producers", "one core, 16 producers"),
    "16 partitions, batches of 16 KB, 5 in flight for each",
    ">= 1.6 x release 0.2.0 at half its CPU-s/GB; written/payload <= 1.2; p99 <= 4 x p50",
    |turn| measure(turn, MANY, &limits("600k", 76, Pattern::StagedRuns("76k", 16))),
);
pub(crate) const WIDE: Row = row(
    ("core-500-producers", "one core, 500 producers"),
    "500 partitions, batches of 16 KB, 1 in flight for each",
    "as core-16-producers",
    |turn| {
        measure(
            turn,
            Shape { partitions: 500, producers: 500, in_flight: 1, ..MANY },
            &limits("2M", 16, Pattern::StagedRuns("16k", 100)),
        )
    },
);
pub(crate) const LARGE_BATCHES: Row = row(
    ("core-large-batches", "one core, batches of 1 MB"),
    "4 producers and partitions, 5 in flight for each",
    ">= 0.9 of fio",
    |turn| {
        measure(
            turn,
            Shape { partitions: 4, producers: 4, records: 960, ..MANY },
            &[("fio_mb_s", Pattern::Bulk)],
        )
    },
);
pub(crate) const LZ4: Row = row(
    ("core-lz4", "one core, lz4"),
    "as core-16-producers, with 45 KB of JSON in each batch; MB/s before compression",
    ">= 2 x Kafka",
    |turn| measure(turn, Shape { codec: Codec::Lz4, records: 45, ..MANY }, &[]),
);
pub(crate) const ZSTD: Row =
    row(("core-zstd", "one core, zstd"), "as core-lz4", ">= 2 x Kafka", |turn| {
        measure(turn, Shape { codec: Codec::Zstd, records: 45, ..MANY }, &[])
    });
pub(crate) const TAIL: Row = row(
    ("core-tail", "one core, consumers at the tail"),
    "as core-16-producers, with a consumer for each partition",
    "the consumers keep up",
    |turn| measure(turn, Shape { has_consumers: true, ..MANY }, &[]),
);

fn measure(
    turn: &mut Turn<'_>,
    shape: Shape,
    limits: &[(&str, Pattern)],
) -> Result<Figures, PerfError> {
    let (broker, subject, scale) = (turn.node()?, turn.subject, turn.scale);
    let [client_cpu, broker_cpu] = two_cpus()?;
    let mut figures = Figures::new();
    for (name, pattern) in limits.iter().filter(|_| subject == Subject::Chronik) {
        figures.insert((*name).to_owned(), fio::rate(turn, *pattern)? / MB);
    }
    // A JVM compiles faster with all CPUs.
    if !turn.stage.is_cold(subject) {
        run(Command::new("taskset")
            .arg("-apc")
            .args([broker_cpu, broker.pid() as usize].map(|it| it.to_string())))?;
    }
    topics::create(&broker.address(), &[TOPIC.to_owned()], shape.partitions, 1, &[])?;
    turn.note("light load", &[format!("{shape:?}")]);
    figures.extend(on_cpu(client_cpu, || drive((&broker, subject), shape, scale))?);
    Ok(figures)
}

/// Runs a client, and the processes that it starts, on one CPU.
pub(super) fn on_cpu<T: Send>(
    cpu: usize,
    client: impl FnOnce() -> Result<T, PerfError> + Send,
) -> Result<T, PerfError> {
    let pinned = || {
        let mut cpus = CpuSet::new();
        cpus.set(cpu);
        sched_setaffinity(None, &cpus)
            .map_err(|it| PerfError::io("pinning the client")(it.into()))?;
        client()
    };
    thread::scope(|scope| scope.spawn(pinned).join()).expect("the client does not panic")
}

pub(super) fn two_cpus() -> Result<[usize; 2], PerfError> {
    let allowed =
        sched_getaffinity(None).map_err(|it| PerfError::io("the allowed CPUs")(it.into()))?;
    let mut cpus = (0..CpuSet::MAX_CPU).filter(|cpu| allowed.is_set(*cpu));
    let both = cpus.next().zip(cpus.next_back());
    both.map(Into::into).ok_or_else(|| PerfError::Unfit("this row needs two CPUs".to_owned()))
}

fn drive(
    (broker, subject): (&Running, Subject),
    shape: Shape,
    scale: f64,
) -> Result<Figures, PerfError> {
    let mut load = light::open(&broker.address(), TOPIC, shape)?;
    let request_bytes = (shape.records * shape.record_bytes) as u64;
    let (mut most, mut calm, mut steps, mut bytes) = (0.0, 0, 0, 0);
    while calm < CALM_STEPS
        && (steps as f64) < STEPS_MAX as f64 * scale
        && bytes < LEAD_IN_MAX_BYTES
    {
        bytes += load.run_for(STEP)?.latency_us.len() * request_bytes;
        let now = unflushed_bytes(broker, subject)?;
        (most, calm) = if now > most + RISE_BYTES { (now, 0) } else { (most, calm + 1) };
        steps += 1;
    }
    let (before, kernel_before) = (broker.usage()?, process::kernel_time(broker.pid())?);
    let cpu_before = CpuClock::read(broker.pid())?;
    let period = load.run_for(Duration::from_secs_f64(10.0 * scale))?;
    let cpu_s = CpuClock::read(broker.pid())?.since(&cpu_before).as_secs_f64();
    let kernel = (process::kernel_time(broker.pid())? - kernel_before).max(TICK);
    let (after, unflushed) = (broker.usage()?, unflushed_bytes(broker, subject)?);
    let (seconds, requests) = (period.took.as_secs_f64(), period.latency_us.len() as f64);
    let payload = requests * request_bytes as f64;
    let latency_ms = |quantile| period.latency_us.value_at_quantile(quantile) as f64 / 1e3;
    let is_sustained = calm == CALM_STEPS && unflushed <= most + RISE_BYTES + payload / 20.0;
    let consumed = period.consumed_records as f64 * shape.record_bytes as f64 / MB / seconds;
    let figures = [
        ("mb_s", payload / MB / seconds),
        ("requests_s", requests / seconds),
        ("kernel_requests_s", requests / kernel.as_secs_f64()),
        ("p50_ms", latency_ms(0.5)),
        ("p99_ms", latency_ms(0.99)),
        ("cpu_us_per_request", cpu_s * 1e6 / requests),
        ("cpu_s_per_gb", cpu_s / (payload / MB / 1024.0)),
        ("written_per_byte", (after.written_bytes - before.written_bytes) as f64 / payload),
        ("broker_cores", cpu_s / seconds),
        ("client_cores", period.client_cpu.as_secs_f64() / seconds),
        ("is_sustained", f64::from(u8::from(is_sustained))),
    ];
    let consumed = shape.has_consumers.then_some(("consumed_mb_s", consumed));
    Ok(figures.into_iter().chain(consumed).map(|(name, value)| (name.to_owned(), value)).collect())
}

/// What is acknowledged but not yet in a segment on the disk. Kafka leaves that to the page cache.
fn unflushed_bytes(broker: &Running, subject: Subject) -> Result<f64, PerfError> {
    if !subject.is_kafka() {
        return metrics::sum(&broker.address(), "chronik_dirty_bytes");
    }
    let text = fs::read_to_string("/proc/meminfo").map_err(PerfError::io("/proc/meminfo"))?;
    let lines =
        text.lines().filter(|line| line.starts_with("Dirty:") || line.starts_with("Writeback:"));
    let kilobytes: Option<f64> =
        lines.map(|line| line.split_whitespace().nth(1)?.parse::<f64>().ok()).sum();
    Ok(kilobytes.ok_or(PerfError::Malformed("/proc/meminfo"))? * 1024.0)
}
