//! The latency from producer to consumer at rising load.
//!
//! All brokers get the same loads: parts of the rate that Kafka reaches with its producer tool, or
//! that the first broker reaches if Kafka is not among them. The turns of the warm-up measure that
//! rate. Each load is long enough for the kernel to write Kafka's dirty pages.

use std::time::Duration;

use super::latency::percentiles;
use super::{figure, peak, Row, BESIDE};
use crate::error::PerfError;
use crate::load::topics;
use crate::runs::disk_floor;
use crate::runs::lab::Turn;
use crate::runs::record::Figures;
use crate::runs::stage::Setup;
use crate::runs::subject::Brokers;

pub(crate) const PERCENTS: [u32; 3] = [25, 50, 75];

pub(crate) const ROW: Row = Row {
    name: "load-curve",
    alias: None,
    title: "latency from producer to consumer at rising load",
    how: "loadgen, 1 KB in batches of 16 KB, one consumer; two minutes each at 25, 50 and 75% of \
          Kafka's rate in kafka-producer-perf-test",
    target: "p99 and p99.9 <= Kafka's, from 50% on",
    setup: Setup::Node,
    subjects: BESIDE,
    figures: &[
        figure("mb_s", "100% is MB/s", 0),
        figure("25_p50_ms", "25% p50 ms", 1),
        figure("25_p99_ms", "p99", 1),
        figure("25_p999_ms", "p99.9", 1),
        figure("50_p50_ms", "50% p50 ms", 1),
        figure("50_p99_ms", "p99", 1),
        figure("50_p999_ms", "p99.9", 1),
        figure("75_p50_ms", "75% p50 ms", 1),
        figure("75_p99_ms", "p99", 1),
        figure("75_p999_ms", "p99.9", 1),
    ],
    run,
};

fn run(turn: &mut Turn<'_>) -> Result<Figures, PerfError> {
    let broker = turn.node()?;
    let known = turn.stage.peak_mb_s.filter(|_| !turn.stage.is_warming_up);
    let Some(peak_mb_s) = known else {
        // Kafka must also compile its code for Fetch.
        consume(turn, &broker.address(), 50.0, 10.0)?;
        let found = peak::measure_on(turn, &peak::SHORT, &*broker)?;
        if turn.subject.is_kafka() || turn.stage.peak_mb_s.is_none() {
            turn.stage.peak_mb_s = Some(found["mb_s"]);
        }
        return Ok(found);
    };
    let mut figures = Figures::from([("mb_s".to_owned(), peak_mb_s)]);
    for percent in PERCENTS {
        disk_floor::wait_until_quiet(turn)?;
        let mb_s = peak_mb_s * f64::from(percent) / 100.0;
        for (name, micros) in consume(turn, &broker.address(), mb_s, 120.0)? {
            figures.insert(format!("{percent}_{}", name.replace("_us", "_ms")), micros / 1e3);
        }
        topics::delete_all(&broker.address())?;
        broker.rest(Duration::from_secs(2))?;
        rustix::fs::sync();
    }
    Ok(figures)
}

fn consume(
    turn: &mut Turn<'_>,
    broker: &str,
    mb_s: f64,
    seconds: f64,
) -> Result<Figures, PerfError> {
    let duration = turn.scaled_seconds(seconds);
    let flags = format!(
        "--rate {:.0} --linger-ms 5 --consumers 1 --warm-up 1 --duration {duration}",
        mb_s * 1024.0
    );
    let report = turn.loadgen(broker, &Vec::from_iter(flags.split(' ')))?;
    let mut figures = Figures::new();
    percentiles(&mut figures, &report, "consumed", "")?;
    Ok(figures)
}
