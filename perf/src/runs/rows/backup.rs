//! The backup: how old its last consistent restore point gets, what it costs, and how long a restore takes.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::endurance::produced;
use super::latency::percentiles;
use super::{figure, Figure};
use crate::connection::Connection;
use crate::error::PerfError;
use crate::load::topics::{self, End};
use crate::load::{self, Options};
use crate::runs::cluster::{Cluster, NODES};
use crate::runs::lab::{number, run, Turn};
use crate::runs::metrics;
use crate::runs::record::Figures;
use crate::runs::store::{Access, Behaviour, Directory, StandIn};
use crate::runs::subject::{Brokers, Running};
use crate::single::{now_ms, produce_until_acknowledged};

pub(crate) const AGE_FIGURES: &[Figure] = &[
    figure("partitions", "partitions", 0),
    figure("per_s", "records/s", 0),
    figure("cores", "cores of the brokers", 2),
    figure("age_p50_s", "age p50 s", 1),
    figure("age_p99_s", "p99", 1),
    figure("kill_max_s", "after a kill: max", 1),
    figure("return_max_s", "node returns: max", 1),
    figure("puts_per_s", "PUT/s", 1),
    figure("uploaded_ratio", "uploaded for each byte", 2),
    figure("pause_ms", "pause for each point, ms", 1),
];

pub(crate) const PRODUCE_FIGURES: &[Figure] = &[
    figure("off_mb_s", "off: MB/s", 0),
    figure("folder_mb_s", "folder", 0),
    figure("s3_mb_s", "S3", 0),
    figure("outage_mb_s", "outage", 0),
    figure("off_p99_us", "off: 20k/s p99 us", 0),
    figure("folder_p99_us", "folder", 0),
    figure("s3_p99_us", "S3", 0),
    figure("outage_p99_us", "outage", 0),
    figure("off_cpu_s_per_gb", "off: 20k/s CPU-s/GB", 2),
    figure("folder_cpu_s_per_gb", "folder", 2),
    figure("s3_cpu_s_per_gb", "S3", 2),
    figure("outage_cpu_s_per_gb", "outage", 2),
    figure("folder_age_s", "age after full load, s: folder", 1),
    figure("s3_age_s", "S3", 1),
];

pub(crate) const UPLOAD_FIGURES: &[Figure] =
    &[figure("busy_ratio", "1.2 MB/s a partition", 2), figure("slow_ratio", "0.2 MB/s", 2)];

pub(crate) const RESTORE_FIGURES: &[Figure] = &[
    figure("gb", "GB", 2),
    figure("folder_s", "from a folder: serves after, s", 1),
    figure("folder_cpu_s", "CPU-s", 1),
    figure("s3_s", "from S3 with 50 ms", 1),
    figure("s3_cpu_s", "CPU-s", 1),
];

/// The latency of a distant store.
pub(super) const DISTANT: Behaviour =
    Behaviour { delay: Duration::from_millis(50), is_down: false, forgets_records: false };
const UPLOADED: &str = "chronik_bucket_uploaded_bytes_total";
const SAMPLE_MS: i64 = 100;
const LIMIT: Duration = Duration::from_secs(180);

/// A minute of steady load. Then each node is killed once, so the one that writes the restore points is among them.
pub(crate) fn age(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let bucket = Directory::new(turn.tools)?;
    let mut cluster = Cluster::settled(turn, &bucket.access(turn.tools).flags())?;
    let (addresses, partitions) = (cluster.addresses(), turn.scaled(1_000) as usize);
    let load = Options {
        broker: cluster.address(),
        topic: "slow".to_owned(),
        topics: 10,
        partitions,
        replicas: NODES as i16,
        rate: 10.0 * partitions as f64,
        batch_bytes: 1_200,
        in_flight: 1,
        warm_up: Duration::ZERO,
        ..Options::default()
    };
    turn.note("loadgen", &["one record of 1 KB a second for each partition; kill -9 of each node"]);
    // The first records create the files.
    load::run(&Options { duration: Duration::from_secs(15), ..load.clone() })?;
    let stop = AtomicBool::new(false);
    let (ages, measured) = thread::scope(|scope| {
        let ages = scope.spawn(|| watch_age(&addresses, &stop));
        let begin_ms = now_ms();
        let measured = steady(&cluster, &bucket, &load)
            .and_then(|figures| Ok((figures, begin_ms..now_ms(), kill_each(&mut cluster, &load)?)));
        stop.store(true, Ordering::Relaxed);
        (ages.join().expect("it does not panic"), measured)
    });
    let (mut figures, span, kills) = measured?;
    let within = |from_ms: i64, until_ms: i64, percent: usize| {
        let ages = ages.iter().filter(|(at_ms, _)| (from_ms..until_ms).contains(at_ms));
        let mut ages: Vec<i64> = ages.map(|(_, age_ms)| *age_ms).collect();
        ages.sort_unstable();
        ages[(ages.len() * percent).div_ceil(100) - 1] as f64 / 1e3
    };
    let oldest = |nth: usize| kills.iter().map(move |at| within(at[nth], at[nth + 1], 100));
    figures.insert("age_p50_s".to_owned(), within(span.start, span.end, 50));
    figures.insert("age_p99_s".to_owned(), within(span.start, span.end, 99));
    figures.insert("kill_max_s".to_owned(), oldest(0).fold(0.0, f64::max));
    figures.insert("return_max_s".to_owned(), oldest(1).fold(0.0, f64::max));
    Ok(figures)
}

fn steady(cluster: &Cluster, bucket: &Directory, load: &Options) -> Result<Figures, PerfError> {
    let counters = || -> Result<[f64; 5], PerfError> {
        let sum = |name| -> Result<f64, PerfError> {
            cluster.addresses().iter().map(|node| metrics::sum(node, name)).sum()
        };
        let paused = sum("chronik_backup_pause_seconds_total{shard=\"0\"")?;
        let cpu = cluster.usage()?.cpu.as_secs_f64();
        Ok([bucket.objects() as f64, sum(UPLOADED)?, paused, sum("chronik_backup_point")?, cpu])
    };
    let (before, begin) = (counters()?, Instant::now());
    let report = load::run(&Options { duration: Duration::from_secs(60), ..load.clone() })?;
    let (after, seconds) = (counters()?, begin.elapsed().as_secs_f64());
    let [puts, uploaded, paused, restore_points, cpu] =
        std::array::from_fn(|at| after[at] - before[at]);
    let flow = report.produced.expect("the load has a producer");
    Ok(Figures::from([
        ("partitions".to_owned(), load.rate),
        ("per_s".to_owned(), flow.records_per_s),
        ("cores".to_owned(), cpu / seconds),
        ("puts_per_s".to_owned(), puts / seconds),
        ("uploaded_ratio".to_owned(), uploaded / (flow.records_total as f64 * 1_024.0)),
        ("pause_ms".to_owned(), paused * 1e3 / restore_points.max(1.0)),
    ]))
}

/// For each node: when it was killed, when it was started, and when it was back. Both spans end with a consistent
/// restore point, so they contain the highest age.
fn kill_each(cluster: &mut Cluster, load: &Options) -> Result<Vec<[i64; 3]>, PerfError> {
    let mut kills = Vec::new();
    for node in 1..=NODES as i32 {
        let other = cluster.addresses().remove(node as usize % NODES);
        // Short loads, because the load generator does not follow a leader that moves.
        let short =
            Options { broker: other.clone(), duration: Duration::from_secs(2), ..load.clone() };
        let stop = AtomicBool::new(false);
        kills.push(thread::scope(|scope| {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    if load::run(&short).is_err() {
                        thread::sleep(Duration::from_millis(100));
                    }
                }
            });
            let times = kill(cluster, node, &other, load);
            stop.store(true, Ordering::Relaxed);
            times
        })?);
    }
    Ok(kills)
}

fn kill(
    cluster: &mut Cluster,
    node: i32,
    other: &str,
    load: &Options,
) -> Result<[i64; 3], PerfError> {
    // Shortly before the next restore point is due, when the last one is oldest.
    thread::sleep(Duration::from_secs(4));
    let killed_ms = now_ms();
    cluster.end(node, Signal::KILL)?;
    wait_for_restore_point(other)?;
    let started_ms = now_ms();
    cluster.begin_again(node)?;
    for topic in load.topic_names() {
        cluster.wait_until_healthy(&topic, load.partitions)?;
    }
    wait_for_restore_point(other)?;
    Ok([killed_ms, started_ms, now_ms()])
}

/// The age of the last consistent restore point that any node knows, for every tenth of a second. A slow response makes it older.
fn watch_age(nodes: &[String], stop: &AtomicBool) -> Vec<(i64, i64)> {
    let newest = || nodes.iter().filter_map(|node| consistent_ms(node)).max().unwrap_or(0);
    let (mut ages, mut at_ms, mut point_ms) = (Vec::new(), now_ms(), newest());
    while !stop.load(Ordering::Relaxed) {
        thread::sleep(Duration::from_millis(SAMPLE_MS as u64));
        let found_ms = newest();
        while at_ms <= now_ms() {
            ages.push((at_ms, at_ms - point_ms));
            at_ms += SAMPLE_MS;
        }
        point_ms = point_ms.max(found_ms);
    }
    ages
}

fn consistent_ms(broker: &str) -> Option<i64> {
    let response = metrics::get(broker, "/backup/status").ok()?;
    let status = serde_json::from_str(response.split_once("\r\n\r\n")?.1).ok()?;
    number(&status, "/consistent/time_ms").map(|ms| ms as i64)
}

/// Waits until the bucket has everything that was acknowledged so far.
fn wait_for_restore_point(broker: &str) -> Result<(), PerfError> {
    let since_ms = now_ms();
    wait_until("a consistent point", || Ok(consistent_ms(broker).is_some_and(|ms| ms > since_ms)))
}

pub(super) fn wait_until(
    what: &str,
    mut is_so: impl FnMut() -> Result<bool, PerfError>,
) -> Result<(), PerfError> {
    let deadline = Instant::now() + LIMIT;
    while !is_so()? {
        if Instant::now() > deadline {
            return Err(PerfError::Late(format!("waited for {what} for {LIMIT:?}")));
        }
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// A new broker for each kind of bucket. The loads last whole intervals of the backup.
pub(crate) fn produce(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let mut figures = Figures::new();
    for kind in ["off", "folder", "s3", "outage"] {
        let forgetful = Behaviour { forgets_records: true, ..Behaviour::default() };
        let (directory, store) = (Directory::new(turn.tools)?, StandIn::start(forgetful)?);
        let access = match kind {
            "off" => Access::none(turn.tools),
            "folder" => directory.access(turn.tools),
            _ => store.access(turn.tools),
        };
        let broker = Running::settled(turn.subject, &access.tools, &access.flags())?;
        let address = broker.address();
        topics::create(&address, &["load".to_owned()], 6, 1, &[])?;
        store.behave(Behaviour { is_down: kind == "outage", ..forgetful });
        let (pid, duration) = (broker.pid().to_string(), turn.scaled_seconds(10.0));
        let flags = ["--topic", "load", "--broker-pid", &pid, "--duration", &duration, "--warm-up"];
        let paced = turn.loadgen(&address, &[&flags[..], &["4", "--rate", "20000"]].concat())?;
        percentiles(&mut figures, &paced, "produced", &format!("{kind}_"))?;
        let cost = number(&paced, "/broker/cpu_s_per_gb_in");
        figures.extend(cost.map(|cost| (format!("{kind}_cpu_s_per_gb"), cost)));
        let full = turn.loadgen(&address, &[&flags[..], &["3"]].concat())?;
        figures.insert(format!("{kind}_mb_s"), produced(&full, "mb_per_s")?);
        let age_s = metrics::sum(&address, "chronik_backup_age_seconds")?;
        figures.insert(format!("{kind}_age_s"), age_s);
        drop((broker, directory));
        rustix::fs::sync();
    }
    Ok(figures)
}

/// The slow partitions go through packs, and reach the size of a remote segment about every 20 seconds.
pub(crate) fn uploads(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let bucket = Directory::new(turn.tools)?;
    let broker = Running::settled(turn.subject, turn.tools, &bucket.access(turn.tools).flags())?;
    let (address, mut figures) = (broker.address(), Figures::new());
    for (topic, rate, seconds) in [("busy", "7400", 30.0), ("slow", "1230", 120.0)] {
        let (before, duration) = (metrics::sum(&address, UPLOADED)?, turn.scaled_seconds(seconds));
        let flags = format!(
            "--topic {topic} --rate {rate} --linger-ms 5 --warm-up 0 --duration {duration}"
        );
        let report = turn.loadgen(&address, &flags.split(' ').collect::<Vec<_>>())?;
        wait_for_restore_point(&address)?;
        let uploaded = metrics::sum(&address, UPLOADED)? - before;
        let ratio = uploaded / (produced(&report, "records_total")? * 1_024.0);
        figures.insert(format!("{topic}_ratio"), ratio);
    }
    Ok(figures)
}

pub(crate) fn restore(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let (directory, store) = (Directory::new(turn.tools)?, StandIn::start(DISTANT)?);
    let mut figures = Figures::new();
    for (kind, access) in
        [("folder", directory.access(turn.tools)), ("s3", store.access(turn.tools))]
    {
        let (records, seconds, cpu) = restore_from(turn, &access)?;
        figures.insert("gb".to_owned(), records as f64 / f64::from(1 << 20));
        figures.insert(format!("{kind}_s"), seconds);
        figures.insert(format!("{kind}_cpu_s"), cpu.as_secs_f64());
    }
    Ok(figures)
}

/// Each partition has 1 MB, so all records are in packs, and come to the disks of all three nodes. The time is that
/// from the start of the empty nodes until all replicas are in sync and a record is acknowledged.
fn restore_from(turn: &mut Turn<'_>, access: &Access) -> Result<(i64, f64, Duration), PerfError> {
    const TOPIC: &str = "restored";
    const PARTITIONS: usize = 1_000;
    let stored = |cluster: &Cluster| -> Result<i64, PerfError> {
        let mut sum = 0;
        for (leader, led) in cluster.wait_until_healthy(TOPIC, PARTITIONS)?.by_address() {
            let led: Vec<i32> = led.into_iter().map(|index| index as i32).collect();
            let ends = topics::offsets_of(&mut Connection::open(leader)?, TOPIC, &led, End::Latest);
            sum += ends?.iter().sum::<i64>();
        }
        Ok(sum)
    };
    let old = Cluster::settled_with(turn.subject, [&access.tools; NODES], &access.flags())?;
    let flags = format!(
        "--topic {TOPIC} --partitions {PARTITIONS} --replicas 3 --warm-up 0 --duration 3600 --records {}",
        turn.scaled(1 << 20)
    );
    turn.loadgen(&old.address(), &flags.split(' ').collect::<Vec<_>>())?;
    let records = stored(&old)?;
    wait_for_restore_point(&old.address())?;
    drop(old);
    rustix::fs::sync();
    let begin = Instant::now();
    let new = Cluster::begun(turn.subject, [&access.tools; NODES], &access.flags())?;
    wait_until("the new cluster", || Ok(consistent_ms(&new.address()).is_some()))?;
    // Without --take-over, the restore would wait to see whether the old cluster still writes.
    let words = ["backup", "restore", "--take-over", "-b", &new.address()];
    turn.note("chronik-server", &words[..3]);
    run(Command::new(turn.tools.server_of(turn.subject)?).args(words))?;
    let restored = stored(&new)?;
    if restored != records {
        return Err(new.fault(&format!("it has {restored} of {records} records")));
    }
    let leaders = new.wait_until_healthy(TOPIC, PARTITIONS)?;
    produce_until_acknowledged(leaders.address(0).expect("it is whole"), TOPIC, begin + LIMIT)?;
    Ok((records, begin.elapsed().as_secs_f64(), new.usage()?.cpu))
}
