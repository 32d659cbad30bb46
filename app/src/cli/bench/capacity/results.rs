//! What `bench report` has found. Its JSON is this, field by field, so the names are an interface.
//!
//! The text and the HTML page show the same tables, which are made here. Pure.

use std::collections::BTreeMap;

use serde::Serialize;
use shards::metrics::hardware::Hardware;

use super::load::Outcome;
use super::series::Setup;
use crate::cli::bench::plan::Plan;
use crate::cli::bench::plot::{rounded, size};

/// The megabyte of Kafka's tools.
pub(crate) const MIB: f64 = (1 << 20) as f64;

#[derive(Default, Serialize)]
pub(crate) struct Results {
    pub complete: bool,
    pub record_bytes: u64,
    pub batch_bytes: u64,
    pub partitions: usize,
    pub connections: usize,
    pub acks: i16,
    pub client_threads: usize,
    pub hardware: Hardware,
    pub series: Vec<Series>,
    pub notes: Vec<String>,
}

#[derive(Serialize)]
pub(crate) struct Series {
    pub cluster: String,
    pub replication_factor: usize,
    pub peak: Point,
    /// Below the peak.
    pub points: Vec<Point>,
    /// The busiest of each kind at the peak.
    pub resources: Vec<Resource>,
    /// The mean time of a Produce request in each phase, at the peak.
    pub waits_ms: BTreeMap<String, f64>,
    pub bottleneck: Bottleneck,
    pub commands: [String; 2],
}

#[derive(Serialize)]
pub(crate) struct Point {
    /// The part of the peak that was offered.
    pub load: f64,
    pub seconds: f64,
    /// Of the records' values.
    pub bytes_per_second: f64,
    pub records_per_second: f64,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Client,
    OneShard,
    AllShards,
    Disk,
    Network,
    Quota,
    Unknown,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Resource {
    pub kind: Kind,
    pub name: String,
    /// The part of its limit that was used.
    pub share: f64,
    /// The part of `share` in which threads only waited for a CPU.
    #[serde(skip)]
    pub waiting: f64,
    pub usage: String,
}

#[derive(Debug, Serialize)]
pub(crate) struct Bottleneck {
    pub kind: Kind,
    pub evidence: String,
    pub advice: &'static str,
}

/// Headings and rows.
pub(crate) type Grid = (&'static [&'static str], Vec<Vec<String>>);

impl Results {
    pub(crate) fn of(Setup { plan, threads, .. }: &Setup) -> Results {
        let &Plan { record_bytes, batch_bytes, partitions, connections, acks, .. } = plan;
        Results {
            record_bytes,
            batch_bytes,
            partitions,
            connections,
            acks,
            client_threads: *threads,
            ..Results::default()
        }
    }

    pub(crate) fn note_if(&mut self, applies: bool, note: &str) {
        if applies && !self.notes.iter().any(|known| known == note) {
            self.notes.push(note.to_owned());
        }
    }

    pub(crate) fn all_notes(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().chain(&self.hardware.notes)
    }

    pub(crate) fn workload(&self) -> String {
        format!(
            "Records of {} in batches of {}, acks={}, {}, {}, {}.",
            size(self.record_bytes),
            size(self.batch_bytes),
            if self.acks == 1 { "1" } else { "all" },
            net::text::counted(self.partitions, "partition"),
            net::text::counted(self.connections, "connection"),
            net::text::counted(self.client_threads, "client thread"),
        )
    }

    pub(crate) fn summary(&self) -> Grid {
        let rows = self.series.iter().map(|series| {
            let at_half = series.points.iter().find(|point| point.load == 0.5);
            let p99 = at_half.map_or("-".to_owned(), |point| rounded(point.p99_ms));
            vec![
                series.cluster.clone(),
                series.replication_factor.to_string(),
                mib(series.peak.bytes_per_second),
                p99,
                series.bottleneck.kind.name().into(),
            ]
        });
        (&["Cluster", "Replicas", "Peak MiB/s", "p99 ms at half", "Bottleneck"], rows.collect())
    }

    /// Each with its title.
    pub(crate) fn hardware_tables(&self) -> impl Iterator<Item = (&'static str, Grid)> + use<> {
        let disks = self.hardware.disks.iter().map(|disk| {
            vec![
                disk.node.to_string(),
                disk.directory.clone(),
                rounded(disk.p50_ms),
                rounded(disk.p99_ms),
                mib(disk.bytes_per_second),
            ]
        });
        let links = self.hardware.links.iter().map(|link| {
            vec![
                link.from.to_string(),
                link.to.to_string(),
                rounded(link.round_trip_ms),
                mib(link.bytes_per_second),
            ]
        });
        let tables: [(_, Grid); 2] = [
            (
                "Disks: durable writes, on all at once",
                (&["Node", "Directory", "p50 ms", "p99 ms", "MiB/s"], disks.collect()),
            ),
            (
                "Network between the nodes",
                (&["From", "To", "Round trip ms", "MiB/s"], links.collect()),
            ),
        ];
        tables.into_iter().filter(|(_, (_, rows))| !rows.is_empty())
    }
}

impl Series {
    pub(crate) fn title(&self) -> String {
        format!("{} with {}", self.cluster, net::text::counted(self.replication_factor, "replica"))
    }

    pub(crate) fn curve(&self) -> impl Iterator<Item = &Point> + Clone {
        self.points.iter().chain([&self.peak])
    }

    pub(crate) fn latencies(&self) -> Grid {
        let rows = self.curve().map(|point| {
            let load = if point.load < 1.0 { percent(point.load) } else { "peak".to_owned() };
            let numbers = [
                point.bytes_per_second / MIB,
                point.records_per_second,
                point.p50_ms,
                point.p99_ms,
                point.p999_ms,
                point.seconds,
            ];
            [load].into_iter().chain(numbers.map(rounded)).collect()
        });
        (&["Load", "MiB/s", "Records/s", "p50 ms", "p99 ms", "p99.9 ms", "Seconds"], rows.collect())
    }

    /// A sentence, unless the cluster has not reported the phases.
    pub(crate) fn waits(&self) -> Option<String> {
        let waits = Vec::from_iter(
            self.waits_ms.iter().map(|(phase, ms)| format!("{ms:.1} ms for the {phase}")),
        );
        (!waits.is_empty()).then(|| format!("On average, a request waited {}.", waits.join(", ")))
    }
}

impl Point {
    pub(crate) fn of(load: f64, outcome: &Outcome, plan: &Plan) -> Point {
        let records_per_second = outcome.batches_per_second() * plan.batch_records() as f64;
        let [p50_ms, p99_ms, p999_ms] = [0.5, 0.99, 0.999]
            .map(|quantile| outcome.latency_us.value_at_quantile(quantile) as f64 / 1e3);
        let bytes_per_second = records_per_second * plan.record_bytes as f64;
        Point {
            load,
            seconds: outcome.seconds(),
            bytes_per_second,
            records_per_second,
            p50_ms,
            p99_ms,
            p999_ms,
        }
    }
}

impl Kind {
    pub(crate) fn name(self) -> &'static str {
        ["the client", "one shard", "all shards", "a disk", "the network", "a quota", "unknown"]
            [self as usize]
    }
}

pub(crate) fn mib(bytes: f64) -> String {
    rounded(bytes / MIB)
}

pub(crate) fn percent(share: f64) -> String {
    format!("{:.0}%", 100.0 * share)
}
