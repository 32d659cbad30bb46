//! What transactions cost, how fast compaction is, and how much it disturbs a producer.

use std::thread;
use std::time::{Duration, Instant};

use net::builder::BatchBuilder;

use super::endurance::produced;
use super::peak::{measure_on, Load, DEFAULTS};
use super::{figure, Figure};
use crate::connection::Connection;
use crate::error::{accepted, PerfError};
use crate::load::topics;
use crate::runs::lab::Turn;
use crate::runs::metrics;
use crate::runs::record::{Figures, Spread};
use crate::runs::subject::{Brokers, Running};
use crate::single::now_ms;

pub(crate) const TRANSACTION_FIGURES: &[Figure] = &[
    figure("plain_mb_s", "plain MB/s", 0),
    figure("long_mb_s", "100 ms transactions", 0),
    figure("short_mb_s", "10 ms", 0),
    figure("commit_p50_us", "commit p50 us", 0),
    figure("commit_p99_us", "p99 us", 0),
    figure("whole_p99_us", "whole transaction p99 us", 0),
];

pub(crate) const COMPACTION_FIGURES: &[Figure] = &[
    figure("log_mb_s", "alone: MB/s of log", 0),
    figure("read_mb_s", "read", 0),
    figure("written_mb_s", "written", 0),
    figure("quiet_p99_us", "2k/s p99 us", 0),
    figure("beside_p99_us", "beside compaction", 0),
    figure("beside_read_mb_s", "which reads MB/s", 0),
];

const MB: f64 = (1 << 20) as f64;
const COMPACTION_LIMIT: Duration = Duration::from_secs(300);

pub(crate) fn transactions(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let broker = Running::settled(turn.subject, turn.tools, &[])?;
    let mut figures = Figures::new();
    for (topic, transaction_ms) in [("plain", None), ("long", Some(100)), ("short", Some(10))] {
        let measured = measure_on(turn, &Load { topic, transaction_ms, ..DEFAULTS }, &broker)?;
        figures.insert(format!("{topic}_mb_s"), measured["mb_s"]);
    }
    let (mut commits, mut wholes) = commit(&broker.address(), turn.scaled(3_000))?;
    let percentile = |times: &mut Vec<Duration>, percent: usize| {
        times.sort();
        times[times.len() * percent / 100].as_micros() as f64
    };
    figures.insert("commit_p50_us".to_owned(), percentile(&mut commits, 50));
    figures.insert("commit_p99_us".to_owned(), percentile(&mut commits, 99));
    figures.insert("whole_p99_us".to_owned(), percentile(&mut wholes, 99));
    Ok(figures)
}

/// Runs transactions with a record for each of six partitions. Returns the durations of EndTxn, and those
/// of the whole transactions, which also wait for the markers of the one before.
fn commit(broker: &str, count: u64) -> Result<(Vec<Duration>, Vec<Duration>), PerfError> {
    let (mut connection, name) = (Connection::open(broker)?, "timed");
    let known = connection.call(&requests::init_producer(Some(name), 60_000), 4)?;
    accepted("a producer id", known.error_code)?;
    let (mut id, mut epoch) = (known.producer_id, known.producer_epoch);
    let (mut commits, mut wholes) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let batch = BatchBuilder::new().producer(id.0, epoch, 0).transactional().record(
            now_ms(),
            None,
            Some(&[7; 1024]),
        );
        let batch = batch.build().expect("it has one short record").bytes;
        let produce = requests::produce_each("short", (0..6).map(|it| (it, batch.clone())), 10_000)
            .with_transactional_id(Some(requests::text(name)));
        let begin = Instant::now();
        loop {
            let responses = connection
                .call(&produce, 12)?
                .responses
                .into_iter()
                .flat_map(|topic| topic.partition_responses);
            let code = responses.map(|it| it.error_code).find(|code| *code != 0).unwrap_or(0);
            if code != net::ErrorCode::ConcurrentTransactions.code()
                || begin.elapsed().as_secs() > 10
            {
                break accepted("a transactional record", code)?;
            }
        }
        let end = requests::end_transaction((name, id, epoch), true);
        let asked = Instant::now();
        let ended = connection.call(&end, 5)?;
        commits.push(asked.elapsed());
        wholes.push(begin.elapsed());
        accepted("a commit", ended.error_code)?;
        (id, epoch) = (ended.producer_id, ended.producer_epoch);
    }
    Ok((commits, wholes))
}

/// Two topics are filled, and then compacted: one alone, and one beside a producer.
pub(crate) fn compaction(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let broker = Running::settled(turn.subject, turn.tools, &["--log-cleaner-backoff-ms", "20"])?;
    let (address, records) = (broker.address(), turn.scaled(2 << 20));
    let segments = [("segment.bytes".to_owned(), (records * 32).max(1 << 20).to_string())];
    for topic in ["alone", "beside"] {
        topics::create(&address, &[topic.to_owned()], 1, 1, &segments)?;
        let fill = format!("--topic {topic} --partitions 1 --batch-size 100000 --warm-up 0 --duration 600 --records {records} --keys {records}");
        turn.loadgen(&address, &fill.split(' ').collect::<Vec<_>>())?;
    }
    let counted = |name: &str| metrics::sum(&address, &format!("chronik_compaction_{name}_total"));
    let begin = start_compaction(&address, "alone")?;
    while counted("passes")? == 0.0 {
        if begin.elapsed() > COMPACTION_LIMIT {
            return Err(PerfError::Late(format!("no compaction within {COMPACTION_LIMIT:?}")));
        }
        thread::sleep(Duration::from_millis(50));
    }
    let (seconds, read) = (begin.elapsed().as_secs_f64(), counted("read_bytes")?);
    let mut figures = Figures::from([
        // A compaction pass reads the log twice: for its keys, and to copy it.
        ("log_mb_s".to_owned(), read / 2.0 / MB / seconds),
        ("read_mb_s".to_owned(), read / MB / seconds),
        ("written_mb_s".to_owned(), counted("written_bytes")? / MB / seconds),
        ("quiet_p99_us".to_owned(), produce_p99_us(turn, &address, &|| Ok(false))?),
    ]);
    let (read, passes) = (counted("read_bytes")?, counted("passes")?);
    let begin = start_compaction(&address, "beside")?;
    let is_running = || Ok(counted("passes")? == passes && begin.elapsed() < COMPACTION_LIMIT);
    figures.insert("beside_p99_us".to_owned(), produce_p99_us(turn, &address, &is_running)?);
    figures.insert(
        "beside_read_mb_s".to_owned(),
        (counted("read_bytes")? - read) / MB / begin.elapsed().as_secs_f64(),
    );
    Ok(figures)
}

/// The median of five short loads, and of more for as long as `more` says so.
fn produce_p99_us(
    turn: &mut Turn<'_>,
    broker: &str,
    more: &dyn Fn() -> Result<bool, PerfError>,
) -> Result<f64, PerfError> {
    let mut all = Vec::new();
    while all.len() < 5 || more()? {
        all.push(one_p99_us(turn, broker)?);
    }
    Ok(Spread::of(all).expect("there are samples").median)
}

/// The p99 of 2,000 records a second in one short load.
pub(super) fn one_p99_us(turn: &mut Turn<'_>, broker: &str) -> Result<f64, PerfError> {
    let duration = turn.scaled_seconds(4.0);
    let flags = ["--topic", "load", "--rate", "2000", "--warm-up", "0.1", "--duration", &duration];
    produced(&turn.loadgen(broker, &flags)?, "latency/p99_us")
}

pub(super) fn start_compaction(broker: &str, topic: &'static str) -> Result<Instant, PerfError> {
    let request =
        requests::set_config((requests::TOPIC_RESOURCE, topic), "cleanup.policy", "compact");
    let begin = Instant::now();
    let responses = Connection::open(broker)?.call(&request, 1)?.responses;
    responses
        .iter()
        .try_for_each(|response| accepted("cleanup.policy=compact", response.error_code))?;
    Ok(begin)
}
