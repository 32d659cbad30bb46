//! The result of a run, as text and as JSON.
//!
//! Pure. A phase that has not finished has no figures, and neither has a percentile for which there
//! are too few records. Rates count the values of records; a megabyte has 1,000,000 bytes.

use std::time::Duration;

use serde_json::{json, Value};

use super::latency::Latency;
use super::plan::Plan;
use super::plot::{self, grouped, rounded, size};
use super::throughput::{Limit, Throughput};
use crate::cli::output::Table;

/// Name, quantile, and the records without which it would only repeat the maximum.
const PERCENTILES: [(&str, f64, u64); 5] = [
    ("p50", 0.5, 2),
    ("p90", 0.9, 10),
    ("p99", 0.99, 100),
    ("p99.9", 0.999, 1_000),
    ("max", 1.0, 1),
];
/// A shorter produce phase may show only the caches of the broker and its disk.
const SUSTAINED: Duration = Duration::from_secs(10);

/// What was measured.
pub(crate) struct Setup {
    pub plan: Plan,
    pub topic: String,
    pub leaders: usize,
    pub replication_factor: usize,
    pub connections: usize,
    pub is_local: bool,
    /// The free space has lowered the limit of bytes.
    pub is_short_of_space: bool,
}

pub(crate) struct Report {
    setup: Setup,
    pub latency: Option<Latency>,
    pub produce: Option<Throughput>,
    pub consume: Option<Throughput>,
}

impl Report {
    pub(crate) fn new(setup: Setup) -> Report {
        Report { setup, latency: None, produce: None, consume: None }
    }

    pub(crate) fn text(&self) -> String {
        let Setup { plan, leaders, replication_factor, connections, .. } = &self.setup;
        let mut parts = vec![format!(
            "Topic:   partitions {}, replication factor {replication_factor}, leading brokers \
             {leaders}\nClient:  records of {} bytes, {} in a full batch, acks={}, connections \
             {connections}\n",
            plan.partitions,
            grouped(plan.record_bytes),
            grouped(plan.batch_records()),
            self.acks(),
        )];
        parts.extend(self.produce.map(|_| self.throughput_table().to_string()));
        parts.extend(self.latency.as_ref().map(|latency| self.latency_text(latency)));
        parts.push(self.notes().iter().map(|note| format!("note: {note}\n")).collect());
        parts.retain(|part| !part.is_empty());
        parts.join("\n")
    }

    fn throughput_table(&self) -> Table {
        let mut table = Table::new(&["THROUGHPUT", "MB/S", "RECORDS/S", "RECORDS", "SECONDS"]);
        for (name, phase) in self.throughputs() {
            let (records, bytes) = self.rates(phase);
            let (count, seconds) = (grouped(phase.records), rounded(phase.elapsed.as_secs_f64()));
            table.row([name.into(), rounded(bytes / 1e6), rounded(records), count, seconds]);
        }
        table
    }

    fn latency_text(&self, latency: &Latency) -> String {
        let figure = |(name, ms): (&str, Option<f64>)| Some(format!("{name} {} ms", rounded(ms?)));
        format!(
            "Produce latency at {} records/s ({} records, after a warm-up of {} s)\n{}\n\n{}",
            grouped(self.setup.plan.rate),
            grouped(latency.histogram.len()),
            rounded(latency.warm_up.as_secs_f64()),
            Vec::from_iter(percentiles(latency).into_iter().filter_map(figure)).join("   "),
            plot::draw(&plot::rows(&latency.histogram)),
        )
    }

    pub(crate) fn json(&self) -> Value {
        let Setup { plan, topic, leaders, replication_factor, connections, .. } = &self.setup;
        json!({
            "complete": self.consume.is_some(),
            "topic": topic,
            "partitions": plan.partitions,
            "replication_factor": replication_factor,
            "leaders": leaders,
            "connections": connections,
            "acks": plan.acks,
            "record_bytes": plan.record_bytes,
            "batch_records": plan.batch_records(),
            "max_bytes": plan.max_bytes,
            "latency": self.latency.as_ref().map(|latency| self.latency_json(latency)),
            "produce": self.produce.as_ref().map(|phase| self.throughput_json(phase)),
            "consume": self.consume.as_ref().map(|phase| self.throughput_json(phase)),
            "notes": self.notes(),
        })
    }

    fn throughput_json(&self, phase: &Throughput) -> Value {
        let (records, bytes) = self.rates(phase);
        json!({
            "records": phase.records,
            "batches_bytes": phase.batch_bytes,
            "elapsed_ms": millis(phase.elapsed),
            "records_per_second": (records * 1e3).round() / 1e3,
            "bytes_per_second": bytes.round() as u64,
            "ended_early": phase.is_exhausted,
            "throttled": phase.is_throttled,
            "client_limit": phase.client_limit.map(name_of),
        })
    }

    fn latency_json(&self, latency: &Latency) -> Value {
        let row =
            |row: plot::Row| json!({"up_to_ms": row.up_to_us as f64 / 1e3, "records": row.records});
        let mut figures = json!({
            "target_records_per_second": self.setup.plan.rate,
            "records": latency.histogram.len(),
            "unsent_records": latency.unsent_records,
            "batches_bytes": latency.written_bytes,
            "warm_up_ms": millis(latency.warm_up),
            "elapsed_ms": millis(latency.elapsed),
            "kept_up": !latency.is_behind,
            "throttled": latency.is_throttled,
            "client_limit": latency.client_limit.map(name_of),
            "histogram": Vec::from_iter(plot::rows(&latency.histogram).into_iter().map(row)),
        });
        for (name, ms) in percentiles(latency) {
            figures[format!("{}_ms", name.replace('.', ""))] = json!(ms);
        }
        figures
    }

    /// What a reader must know to judge the figures.
    fn notes(&self) -> Vec<String> {
        let Setup { plan, is_local, is_short_of_space, .. } = &self.setup;
        let (mut notes, limit) = (Vec::new(), size(plan.max_bytes));
        let more = if *is_short_of_space { "more free disk space" } else { "a higher --max-bytes" };
        if let Some(latency) = &self.latency {
            notes.extend(of_phase("latency", latency.client_limit, latency.is_throttled));
            notes.extend(of_backlog(latency));
            if plan.paced_records().1 {
                notes.push(format!("The limit of {limit} has shortened the latency phase."));
            }
        }
        for (name, phase) in self.throughputs() {
            notes.extend(of_phase(name, phase.client_limit, phase.is_throttled));
        }
        if self.produce.is_some_and(|phase| phase.is_exhausted && phase.elapsed < SUSTAINED) {
            notes.push(format!(
                "The limit of {limit} has ended the produce phase; a sustained rate needs {more}."
            ));
        }
        if self.consume.is_some() {
            notes.push("The consumed records were new, and may have come from a cache.".into());
        }
        if *is_local {
            notes.push(
                "The broker seems to share this machine's processors with the client.".into(),
            );
        }
        notes
    }

    fn throughputs(&self) -> impl Iterator<Item = (&'static str, &Throughput)> {
        let phases = [("produce", &self.produce), ("consume", &self.consume)];
        phases.into_iter().filter_map(|(name, phase)| Some((name, phase.as_ref()?)))
    }

    /// Records and bytes per second.
    fn rates(&self, phase: &Throughput) -> (f64, f64) {
        let records = phase.records as f64 / phase.elapsed.as_secs_f64();
        (records, records * self.setup.plan.record_bytes as f64)
    }

    fn acks(&self) -> &'static str {
        match self.setup.plan.acks {
            1 => "1",
            _ => "all",
        }
    }
}

/// In milliseconds.
fn percentiles(latency: &Latency) -> [(&'static str, Option<f64>); PERCENTILES.len()] {
    PERCENTILES.map(|(name, quantile, needed)| {
        let micros = latency.histogram.value_at_quantile(quantile);
        (name, (latency.histogram.len() >= needed).then_some(micros as f64 / 1e3))
    })
}

fn of_phase(
    phase: &str,
    limit: Option<Limit>,
    is_throttled: bool,
) -> impl Iterator<Item = String> + use<> {
    let client = limit.map(|limit| {
        let reason = match limit {
            Limit::Processor => "its thread was always busy",
            Limit::Connections => "this distance needs more --connections and --partitions",
            Limit::Late => "it sent records late",
        };
        format!("The client was the limit in the {phase} phase: {reason}.")
    });
    let quota = is_throttled.then(|| format!("A quota has slowed down the {phase} phase."));
    client.into_iter().chain(quota)
}

fn of_backlog(latency: &Latency) -> Option<String> {
    let reached = rounded(latency.histogram.len() as f64 / latency.elapsed.as_secs_f64().max(1e-6));
    let unsent = match latency.unsent_records {
        0 => String::new(),
        count => format!(" {} records were never sent, so the true one is higher.", grouped(count)),
    };
    latency.is_behind.then(|| {
        format!("Only {reached} records/s were reached: the latency is that of a backlog.{unsent}")
    })
}

fn name_of(limit: Limit) -> &'static str {
    match limit {
        Limit::Processor => "processor",
        Limit::Connections => "connections",
        Limit::Late => "late",
    }
}

fn millis(time: Duration) -> f64 {
    time.as_micros() as f64 / 1e3
}
