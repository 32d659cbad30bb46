//! What one request costs the broker, in counts that depend little on the machine.
//!
//! Each row runs its load twice: at full speed for the kernel's counters and the processor time, and
//! under callgrind for instructions and allocations. All figures are divided by the Produce requests.

use super::{figure, Figure};
use crate::error::PerfError;
use crate::process;
use crate::runs::cluster::Cluster;
use crate::runs::counters;
use crate::runs::lab::{number, Tools, Turn};
use crate::runs::record::Figures;
use crate::runs::subject::{Brokers, Running};

pub(crate) const FIGURES: &[Figure] = &[
    figure("instructions", "instructions", 0),
    figure("allocations", "allocations", 0),
    figure("system_calls", "system calls", 2),
    figure("context_switches", "context switches", 2),
    figure("page_faults", "page faults", 2),
    figure("cpu_us", "CPU us", 0),
];

/// The records of 1 KB that fill a batch of Kafka's default size.
const BATCH_RECORDS: u64 = 15;

struct Load {
    /// A request has one batch for each of them.
    partitions: u64,
    /// Further flags of the load generator.
    flags: &'static str,
    start: fn(&Turn<'_>, &Tools) -> Result<Watched, PerfError>,
}

/// Brokers, and the process among them whose work is counted.
struct Watched {
    brokers: Box<dyn Brokers>,
    pid: u32,
}

pub(crate) fn produce(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    measure(turn, &Load { partitions: 6, flags: "", start: alone })
}

pub(crate) fn produce_and_fetch(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    measure(turn, &Load { partitions: 1, flags: "--in-flight 1 --consumers 1", start: alone })
}

/// Node 1 leads the first partition of a cluster, and waits for node 3 before it responds.
pub(crate) fn follower(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let flags = "--in-flight 1 --replicas 3 --config min.insync.replicas=3";
    measure(turn, &Load { partitions: 1, flags, start: last_of_three })
}

fn alone(turn: &Turn<'_>, tools: &Tools) -> Result<Watched, PerfError> {
    let broker = Running::settled(turn.subject, tools, &[])?;
    Ok(Watched { pid: broker.pid(), brokers: Box::new(broker) })
}

fn last_of_three(turn: &Turn<'_>, tools: &Tools) -> Result<Watched, PerfError> {
    let mut cluster = Cluster::settled_with(turn.subject, [turn.tools, turn.tools, tools], &[])?;
    Ok(Watched { pid: cluster.node(3).pid(), brokers: Box::new(cluster) })
}

fn measure(turn: &mut Turn<'_>, load: &Load) -> Result<Figures, PerfError> {
    let mut figures = at_full_speed(turn, load)?;
    figures.extend(under_callgrind(turn, load)?);
    Ok(figures)
}

fn at_full_speed(turn: &mut Turn<'_>, load: &Load) -> Result<Figures, PerfError> {
    let (watched, requests) = ((load.start)(turn, turn.tools)?, turn.scaled(10_000));
    send(turn, load, &watched, requests)?;
    let before = process::usage(watched.pid)?.cpu;
    let mut totals = counters::of_kernel(watched.pid, || send(turn, load, &watched, requests))?;
    let cpu = process::usage(watched.pid)?.cpu - before;
    totals.insert("cpu_us".to_owned(), cpu.as_secs_f64() * 1e6);
    Ok(per_request(totals, requests))
}

fn under_callgrind(turn: &mut Turn<'_>, load: &Load) -> Result<Figures, PerfError> {
    let tools = counters::with_callgrind(turn.tools);
    let (watched, requests) = ((load.start)(turn, &tools)?, turn.scaled(3_000));
    send(turn, load, &watched, requests)?;
    let totals =
        counters::of_callgrind(&tools, watched.pid, || send(turn, load, &watched, requests))?;
    Ok(per_request(totals, requests))
}

fn per_request(totals: Figures, requests: u64) -> Figures {
    totals.into_iter().map(|(name, total)| (name, total / requests as f64)).collect()
}

fn send(turn: &mut Turn<'_>, load: &Load, to: &Watched, requests: u64) -> Result<(), PerfError> {
    let Load { partitions, flags, .. } = load;
    let records = requests * partitions * BATCH_RECORDS;
    let flags = format!(
        "--topic cost --idempotent --warm-up 0 --duration 600 --partitions {partitions} \
         --records {records} {flags}"
    );
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let report = turn.loadgen(&to.brokers.address(), &flags)?;
    let is = |path, expected: u64| number(&report, path) == Some(expected as f64);
    match is("/produced/requests", requests) && is("/produced/records_total", records) {
        true => Ok(()),
        false => Err(to.brokers.fault(&format!("it did not take {requests} requests: {report}"))),
    }
}
