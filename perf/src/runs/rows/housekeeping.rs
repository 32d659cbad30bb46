//! The produce p99 at 30 MB/s beside each kind of background work, and the disk's own p99.
//!
//! One broker with one shard has a CPU and the disk to itself. The load has another CPU. A turn
//! fails if the scrub or compaction did not run beside the load.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::capacity::{on_cpu, two_cpus};
use super::exactly_once::start_compaction;
use super::latency::percentiles;
use super::{figure, Row, OURS};
use crate::connection::Connection;
use crate::error::{accepted, PerfError};
use crate::runs::lab::{Tools, Turn};
use crate::runs::record::{Figures, Spread};
use crate::runs::stage::Setup;
use crate::runs::subject::{Brokers, Running, REST_AFTER_START};
use crate::runs::{disk_floor, fio, metrics};

pub(crate) const ROW: Row = Row {
    name: "housekeeping",
    alias: None,
    title: "produce p99 beside background work",
    how: "one core, 2,000 batches of 15 KB a second: on a new node, after a peak of 10 GB, and beside \
          the scrub, the deletion of those 10 GB, and compaction",
    target: "<= 4 x the quiet disk's p99, and <= 1.5 x that beside background work",
    setup: Setup::Fresh,
    subjects: OURS,
    figures: &[
        figure("disk_p99_ms", "quiet disk, p99 ms", 2),
        figure("copying_disk_p99_ms", "disk with a second write", 2),
        figure("new_p99_ms", "new node", 2),
        figure("kept_mb", "its kept MB", 0),
        figure("peak_p99_ms", "after a peak", 2),
        figure("scrub_p99_ms", "scrub", 2),
        figure("deletion_p99_ms", "deletion", 2),
        figure("compaction_p99_ms", "compaction", 2),
    ],
    run,
};

const STEADY: &str = "--topic steady --producers 1 --in-flight 30 --rate 2000 --record-size 15360";
const START_LIMIT: Duration = Duration::from_secs(120);

fn run(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    disk_floor::wait_until_quiet(turn)?;
    let mut figures = Figures::from([
        ("disk_p99_ms".to_owned(), fio::commit_p99_ms(turn, false)?),
        ("copying_disk_p99_ms".to_owned(), fio::commit_p99_ms(turn, true)?),
    ]);
    let [client_cpu, broker_cpu] = two_cpus()?;
    let server_prefix = ["taskset", "-c", &broker_cpu.to_string()].map(str::to_owned).to_vec();
    let tools = Tools { server_prefix, ..turn.tools.clone() };
    let flags = ["--shards", "1", "--log-cleaner-backoff-ms", "100"];
    let mut broker = Running::settled(turn.subject, &tools, &flags)?;
    let results = on_cpu(client_cpu, || measure(turn, &mut broker))?;
    figures.extend(results.into_iter().map(|(name, value)| (name.to_owned(), value)));
    Ok(figures)
}

fn measure(
    turn: &mut Turn<'_>,
    broker: &mut Running,
) -> Result<Vec<(&'static str, f64)>, PerfError> {
    let address = broker.address();
    // The scrub begins 15 seconds after a start, and must find records then.
    broker.restart(Signal::TERM)?;
    broker.wait_until_ready()?;
    // A new process gets the memory for its WAL frames once.
    fill(turn, &address, STEADY, 10_000)?;
    let mut results = vec![("new_p99_ms", p99_ms(turn, &address)?)];
    results
        .push(("kept_mb", metrics::sum(&address, "chronik_kept_wal_bytes")? / f64::from(1 << 20)));
    results.push(("scrub_p99_ms", beside(turn, broker, "chronik_scan_bytes_total")?));

    let keys = turn.scaled(1 << 20).max(1 << 17);
    let keyed = "--topic keyed --partitions 1 --batch-size 500000 --config segment.bytes=33554432";
    fill(turn, &address, &format!("{keyed} --keys {keys}"), keys)?;
    broker.rest(REST_AFTER_START)?;
    start_compaction(&address, "keyed")?;
    results
        .push(("compaction_p99_ms", beside(turn, broker, "chronik_compaction_read_bytes_total")?));
    delete(&address, "keyed")?;

    fill(turn, &address, "--topic peak --producers 4", turn.scaled(10 << 20))?;
    results.push(("peak_p99_ms", p99_ms(turn, &address)?));
    delete(&address, "peak")?;
    results.push(("deletion_p99_ms", p99_ms(turn, &address)?));
    Ok(results)
}

fn fill(turn: &mut Turn<'_>, broker: &str, flags: &str, records: u64) -> Result<(), PerfError> {
    let flags = format!("{flags} --records {records} --warm-up 0 --duration 1800");
    turn.loadgen(broker, &Vec::from_iter(flags.split(' '))).map(drop)
}

fn delete(broker: &str, topic: &str) -> Result<(), PerfError> {
    let deleted = Connection::open(broker)?.call(&requests::delete_topic(topic, 60_000, 5), 5)?;
    deleted.responses.iter().try_for_each(|topic| accepted("deleting a topic", topic.error_code))
}

/// The p99 beside the work that this counter shows.
fn beside(turn: &mut Turn<'_>, broker: &Running, counter: &str) -> Result<f64, PerfError> {
    let count = || metrics::sum(&broker.address(), counter);
    let began = Instant::now();
    while count()? == 0.0 && began.elapsed() < START_LIMIT {
        thread::sleep(Duration::from_millis(20));
    }
    let before = count()?;
    let p99_ms = p99_ms(turn, &broker.address())?;
    match count()? > before {
        true => Ok(p99_ms),
        false => Err(broker.fault(&format!("{counter} did not grow beside the load"))),
    }
}

/// The median p99 of three periods.
fn p99_ms(turn: &mut Turn<'_>, broker: &str) -> Result<f64, PerfError> {
    let flags = format!("{STEADY} --warm-up 0 --duration {}", turn.scaled_seconds(3.0));
    let mut periods = Vec::new();
    for _ in 0..3 {
        let report = turn.loadgen(broker, &Vec::from_iter(flags.split(' ')))?;
        let mut period = Figures::new();
        percentiles(&mut period, &report, "produced", "")?;
        periods.push(period["p99_us"] / 1e3);
    }
    Ok(Spread::of(periods).expect("there are three").median)
}
