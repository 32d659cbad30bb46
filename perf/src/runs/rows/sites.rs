//! One cluster over three sites: what a produce costs, the loss of a site, and its return.
//!
//! All leaders are in fra, which is 30 ms from ams and 80 ms from lon. Clients reach every site
//! without delay, so the figures are those of a client in the leader's site. The rows need root.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::latency::percentiles;
use super::{figure, Figure};
use crate::error::PerfError;
use crate::load::failover::Stream;
use crate::load::topics;
use crate::runs::lab::Turn;
use crate::runs::record::Figures;
use crate::runs::sites::{Sites, FRA, LON, NEAREST_MS};
use crate::runs::subject::Brokers;

pub(crate) const LATENCY_FIGURES: &[Figure] = &[
    figure("many_p50_ms", "100 producers, p50 ms above 30", 1),
    figure("many_p99_ms", "p99", 1),
    figure("one_p50_ms", "one producer, p50 ms above 30", 1),
    figure("one_p99_ms", "p99", 1),
];

pub(crate) const LOSS_FIGURES: &[Figure] = &[
    figure("killed_ms", "killed: gap ms", 0),
    figure("cut_ms", "cut off: gap ms", 0),
    figure("return_ms", "it returns: gap ms", 0),
    figure("records", "records, all there once", 0),
];

pub(crate) const CATCH_UP_FIGURES: &[Figure] = &[
    figure("missed_gb", "missed GB", 2),
    figure("far_in_sync_s", "80 ms: in sync after, s", 1),
    figure("far_copy_s", "of that copying", 1),
    figure("far_before_p99_ms", "p99 ms before", 1),
    figure("far_during_p99_ms", "meanwhile", 1),
    figure("near_in_sync_s", "no delay: in sync after, s", 1),
    figure("near_copy_s", "of that copying", 1),
    figure("near_before_p99_ms", "p99 ms before", 1),
    figure("near_during_p99_ms", "meanwhile", 1),
];

const NUMBERS: &str = "numbers";
const STORED: &str = "stored";
/// Of 1 KiB each.
const GAP_RECORDS: u64 = 2 << 20;
/// Longer than `replica.lag.time.max.ms`. If a follower returns sooner, Kafka's high watermark waits for it.
const KAFKA_AWAY_MIN: Duration = Duration::from_secs(31);
const CATCH_UP_LIMIT: Duration = Duration::from_secs(1_800);
const ASK_AGAIN: Duration = Duration::from_millis(50);
/// Brokers have removed the files of their topics when they have been quiet for so long.
const REST: Duration = Duration::from_millis(700);

/// Each of the many producers has its response before its next record is due, so no record waits in a
/// client. The one producer always has five requests in flight, and its records wait for a free place.
pub(crate) fn latency(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let sites = warm_sites(turn)?;
    sites.create_in_fra("load")?;
    let (warm_up, duration) = (turn.scaled_seconds(2.0), turn.scaled_seconds(10.0));
    let mut figures = Figures::new();
    for (name, producers) in [("many", "100"), ("one", "1")] {
        let flags = ["--topic", "load", "--producers", producers, "--rate", "500"];
        let flags = [&flags[..], &["--warm-up", &warm_up, "--duration", &duration]].concat();
        let mut found = Figures::new();
        percentiles(&mut found, &turn.loadgen(&sites.address(FRA), &flags)?, "produced", "")?;
        for percentile in ["p50", "p99"] {
            let above_ms = found[&format!("{percentile}_us")] / 1e3 - f64::from(NEAREST_MS);
            figures.insert(format!("{name}_{percentile}_ms"), above_ms);
        }
    }
    Ok(figures)
}

/// The site of the leaders is isolated, returns, and is killed. In this order no broker is cold.
pub(crate) fn loss(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let mut sites = warm_sites(turn)?;
    sites.create_in_fra(NUMBERS)?;
    turn.note("links", &["fra is cut off, healed and killed under 1,000 records/s"]);
    let stream = sites.stream(NUMBERS, 1_000.0, FRA)?;
    thread::sleep(Duration::from_secs(2));
    let isolated = span(&stream, || sites.isolate(FRA))?;
    let returned = span(&stream, || {
        sites.heal(FRA)?;
        sites.wait_until_fra_leads(NUMBERS)?;
        thread::sleep(Duration::from_secs(2));
        Ok(())
    })?;
    let killed = span(&stream, || sites.cluster.end(FRA, Signal::KILL))?;
    let acknowledged = stream.finish()?;
    let gap_ms = |(from_ns, until_ns)| acknowledged.silence(from_ns, until_ns).as_secs_f64() * 1e3;
    Ok(Figures::from([
        ("killed_ms".to_owned(), gap_ms(killed)),
        ("cut_ms".to_owned(), gap_ms(isolated)),
        ("return_ms".to_owned(), gap_ms(returned)),
        ("records".to_owned(), acknowledged.records() as f64),
    ]))
}

/// The same cluster catches up twice, first without delays and then with them.
pub(crate) fn catch_up(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let mut sites = warm_sites(turn)?;
    let records = turn.scaled(GAP_RECORDS);
    let mut figures =
        Figures::from([("missed_gb".to_owned(), records as f64 / f64::from(1 << 20))]);
    for (name, has_delays) in [("near", false), ("far", true)] {
        sites.set_delays(has_delays)?;
        let found = miss_and_return(turn, &mut sites, name, records)?;
        figures.extend(found.map(|(figure, value)| (format!("{name}_{figure}"), value)));
        clear(&sites)?;
    }
    Ok(figures)
}

/// Starts the subject's cluster and puts it under load. The links have no delay meanwhile, because a JVM
/// compiles what it has run often, and at 30 ms a follower fetches only 33 times a second.
fn warm_sites(turn: &mut Turn<'_>) -> Result<Sites, PerfError> {
    let mut sites = Sites::settled(turn, &[])?;
    let warm_up_s = turn.stage.warm_up().as_secs_f64();
    let warm_up_s = if turn.subject.is_kafka() { warm_up_s } else { warm_up_s / 10.0 };
    let duration = warm_up_s.max(0.2).to_string();
    sites.set_delays(false)?;
    let flags = "--replicas 3 --producers 4 --rate 10000 --warm-up 0 --duration";
    let flags: Vec<&str> = flags.split(' ').chain([&*duration]).collect();
    turn.loadgen(&sites.address(FRA), &flags)?;
    sites.set_delays(true)?;
    clear(&sites)?;
    Ok(sites)
}

/// Deletes all topics, and waits until the disk is at rest.
fn clear(sites: &Sites) -> Result<(), PerfError> {
    topics::delete_all(&sites.address(FRA))?;
    sites.cluster.rest(REST)?;
    rustix::fs::sync();
    Ok(())
}

/// The time from before an event until every partition has acknowledged a later record.
fn span(
    stream: &Stream,
    event: impl FnOnce() -> Result<(), PerfError>,
) -> Result<(u64, u64), PerfError> {
    let from_ns = stream.now_ns();
    event()?;
    stream.wait_for_all()?;
    Ok((from_ns, stream.now_ns()))
}

/// Isolates lon while the others get `records` records, and heals it under 2,000 records a second.
fn miss_and_return(
    turn: &mut Turn<'_>,
    sites: &mut Sites,
    name: &str,
    records: u64,
) -> Result<[(&'static str, f64); 4], PerfError> {
    let topics = [NUMBERS, STORED].map(|topic| format!("{topic}-{name}"));
    let [numbers, stored] = &topics;
    topics.iter().try_for_each(|topic| sites.create_in_fra(topic))?;
    let stream = sites.stream(numbers, 2_000.0, LON)?;
    thread::sleep(Duration::from_secs(1));
    let watched = Duration::from_secs_f64((8.0 * turn.scale).max(1.0));
    let before_ns = stream.now_ns();
    thread::sleep(watched);
    let watched_ns = stream.now_ns();
    stream.wait_for_backlog()?;
    sites.isolate(LON)?;
    let isolated = Instant::now();
    sites.wait_until("lon is out of sync", || Ok(sites.shown_by(FRA, stored)?.all_lack(LON)))?;
    sites.fill(turn, FRA, stored, records)?;
    // Otherwise Kafka's dirty pages would be written during the measurement.
    rustix::fs::sync();
    thread::sleep(Duration::from_secs(2));
    if turn.subject.is_kafka() {
        thread::sleep(KAFKA_AWAY_MIN.saturating_sub(isolated.elapsed()));
    }
    stream.wait_for_backlog()?;
    let healed_ns = stream.now_ns();
    sites.heal(LON)?;
    let copying_ns = wait_until_in_sync(sites, &stream, &topics, records << 10)?;
    let in_sync_ns = stream.now_ns();
    stream.wait_for_backlog()?;
    let acknowledged = stream.finish()?;
    let p99_ms = |from_ns, until_ns| acknowledged.p99(from_ns, until_ns).as_secs_f64() * 1e3;
    Ok([
        ("in_sync_s", (in_sync_ns - healed_ns) as f64 / 1e9),
        ("copy_s", (in_sync_ns - copying_ns) as f64 / 1e9),
        ("before_p99_ms", p99_ms(before_ns, watched_ns)),
        ("during_p99_ms", p99_ms(copying_ns, in_sync_ns)),
    ])
}

/// Waits until lon has got as many bytes as it has missed, and is shown in sync. Returns when the copying
/// began. Before that the nodes wait for their timers to connect again, which is a matter of chance.
fn wait_until_in_sync(
    sites: &mut Sites,
    stream: &Stream,
    topics: &[String],
    missed_bytes: u64,
) -> Result<u64, PerfError> {
    /// More than the messages of nodes that have nothing to copy.
    const BEGUN_BYTES: u64 = 1 << 20;
    let (earlier_bytes, begin_ns) = (sites.received_bytes(LON)?, stream.now_ns());
    let mut copying_ns = begin_ns;
    while stream.now_ns() - begin_ns < CATCH_UP_LIMIT.as_nanos() as u64 {
        let received_bytes = sites.received_bytes(LON)? - earlier_bytes;
        if received_bytes < BEGUN_BYTES {
            copying_ns = stream.now_ns();
        }
        let is_healthy =
            |topic: &String| sites.shown_by(FRA, topic).is_ok_and(|it| it.are_healthy());
        if received_bytes >= missed_bytes && topics.iter().all(is_healthy) {
            return Ok(copying_ns);
        }
        thread::sleep(ASK_AGAIN);
    }
    Err(sites.cluster.fault(&format!("lon is not in sync after {CATCH_UP_LIMIT:?}")))
}
