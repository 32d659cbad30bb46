//! Metrics of the whole node: cluster, build, durability, disk, process.
//!
//! Collected on the shard that serves the scrape. The process's own figures have the names that
//! Prometheus client libraries give them.

use std::time::Duration;

use coordinators::transactions::Expired;
use net::state_limits::StateLimit;
use rt::{IoBackend, ProcessUsage, Space};

use crate::cluster::membership::racks;
use crate::config::Acknowledge;
use crate::metrics::distances::Distances;
use crate::metrics::{Kind, Labels, Samples};
use crate::shard::Broker;

/// A disk that hangs must not fail the scrape.
const SPACE_TIMEOUT: Duration = Duration::from_secs(1);

/// How many nodes of the cluster can be reached, this one included, and how many there are.
pub(crate) fn reachable(broker: &Broker) -> (usize, usize) {
    let image = broker.image();
    let members = image.brokers().len();
    let reachable = image.brokers().filter(|node| broker.nodes().is_alive(node.id)).count();
    (reachable, members)
}

pub(crate) struct Node {
    members: usize,
    reachable: usize,
    /// For each node that votes on the metadata: whether it can be reached.
    voters: Vec<bool>,
    stands_by: bool,
    topics: usize,
    reassigning: usize,
    in_too_few_racks: usize,
    distances: Distances,
    format_level: u16,
    acknowledge: Acknowledge,
    /// With the reason for it. A simulated node has none.
    io_backend: Option<(IoBackend, &'static str)>,
    disk_full: bool,
    /// Omitted if the file system does not report it.
    space: Option<Space>,
    usage: Option<ProcessUsage>,
    issuer_keys: Option<usize>,
    /// With how much of each is used.
    state_limits: Vec<(StateLimit, u64)>,
    expired_ids: Expired,
}

impl Node {
    pub(crate) async fn gather(broker: &Broker) -> Node {
        let (reachable, members) = reachable(broker);
        let (security, voters) =
            (&broker.options().security, broker.nodes().voters(&broker.image()));
        Node {
            members,
            issuer_keys: security.issuer_keys(),
            state_limits: state_limits(broker),
            expired_ids: broker.transactions().expired(),
            reachable,
            voters: voters.into_iter().map(|node| broker.nodes().is_alive(node)).collect(),
            stands_by: broker.image().stands_by(broker.node_id()),
            topics: broker.image().topics().len(),
            reassigning: broker.image().tally().reassigning.len(),
            in_too_few_racks: racks::concentrated(&broker.image()).count(),
            distances: Distances::gather(broker),
            format_level: broker.image().format_level(),
            acknowledge: broker.options().acknowledge,
            io_backend: broker
                .shard()
                .io_backend()
                .map(|it| (it, broker.options().io_backend_reason)),
            disk_full: broker.directories().is_full(),
            space: broker
                .shard()
                .timeout(SPACE_TIMEOUT, broker.directories().least_space())
                .await
                .ok()
                .and_then(Result::ok),
            usage: broker.shard().process_usage().await,
        }
    }

    pub(crate) fn add_to(&self, samples: &mut Samples) {
        let none = &Labels::none();
        let mut gauge = |name, help, value: f64| samples.gauge(name, help, none, value);
        gauge("cluster_size", "Number of cluster members.", self.members as f64);
        let reachable = self.reachable as f64;
        gauge("cluster_quorum_size", "Reachable cluster members, including this node.", reachable);
        gauge("chronik_voters", "Voters in the metadata quorum.", self.voters.len() as f64);
        let reachable = self.voters.iter().filter(|it| **it).count() as f64;
        gauge("chronik_voters_reachable", "Reachable voters in the metadata quorum.", reachable);
        gauge("chronik_topics", "Number of topics, including internal topics.", self.topics as f64);
        let help = "Partitions in the cluster that are being reassigned or re-replicated.";
        gauge("chronik_partitions_moving", help, self.reassigning as f64);
        let help = "Partitions in the cluster whose replicas could span more racks, or have a \
                    majority in one rack although three or more racks are available.";
        gauge("chronik_partitions_in_too_few_racks", help, self.in_too_few_racks as f64);
        let help = "1 if this node was decommissioned and has only restarted since, so that it can be deleted; otherwise 0.";
        gauge("chronik_node_stands_by", help, f64::from(u8::from(self.stands_by)));
        let help = "The cluster's format level, as seen by this node.";
        gauge("chronik_format_level", help, self.format_level.into());
        let help = "The highest format level that this node supports.";
        gauge("chronik_format_level_max", help, metadata::FORMAT_LEVEL.into());
        let help = "1 while produce requests are rejected because free disk space is below \
                    disk_reserve_bytes, otherwise 0.";
        gauge("chronik_disk_full", help, f64::from(u8::from(self.disk_full)));
        if let Some(count) = self.issuer_keys {
            gauge("chronik_oauth_keys", "OAuth signing keys (JWKS) loaded.", count as f64);
        }
        if let Some(space) = &self.space {
            let help = "File system size of the data directory with the least free space.";
            gauge("chronik_disk_size_bytes", help, space.total_bytes as f64);
            let help = "Available bytes in the data directory with the least free space.";
            gauge("chronik_disk_available_bytes", help, space.available_bytes as f64);
        }
        self.add_limits_to(samples);
        audit_log(samples);
        text_log(samples);
        let version = Labels::of(&[("version", env!("CARGO_PKG_VERSION"))]);
        samples.gauge("chronik_build_info", "Broker version, as a label; always 1.", &version, 1.0);
        let mode = match self.acknowledge {
            Acknowledge::Durable => "always",
            Acknowledge::Relaxed => "relaxed",
        };
        let help = "Produce acknowledgement mode, as a label: always (after fsync) or relaxed.";
        samples.gauge("chronik_flush_info", help, &Labels::of(&[("flush", mode)]), 1.0);
        if let Some((backend, reason)) = self.io_backend {
            let help = "I/O backend in use (io_uring or epoll) and the reason, as labels. \
                        `chronik-server doctor` explains how to enable io_uring.";
            let labels = Labels::of(&[("backend", backend.name()), ("reason", reason)]);
            samples.gauge("chronik_io_backend", help, &labels, 1.0);
        }
        self.distances.add_to(samples);
        if let Some(usage) = &self.usage {
            process(samples, usage);
        }
    }

    fn add_limits_to(&self, samples: &mut Samples) {
        for (state_limit, used) in &self.state_limits {
            let labels = &Labels::of(&[("limit", state_limit.setting())]);
            let help = "Usage of a limit on broker state, in the unit of the setting in the limit \
                        label.";
            samples.gauge("chronik_kept", help, labels, *used as f64);
            samples.gauge(
                "chronik_kept_max",
                "Configured limit on broker state: the value of the setting in the limit label.",
                labels,
                state_limit.max() as f64,
            );
            let help = "Client operations rejected by a limit on broker state, by setting.";
            samples.counter("chronik_kept_refusals_total", help, labels, state_limit.refusals());
        }
        let (none, Expired { early, young }) = (&Labels::none(), self.expired_ids);
        let help = "Idle transactional ids that expired early because of transactions_max_bytes.";
        samples.counter("chronik_transactional_ids_expired_early_total", help, none, early);
        let help = "Transactional ids that expired early, less than an hour after their last use.";
        samples.counter("chronik_transactional_ids_expired_young_total", help, none, young);
    }
}

fn state_limits(broker: &Broker) -> Vec<(StateLimit, u64)> {
    let (all, sizes) = (broker.state_limits(), broker.metadata().sizes());
    let used = |state_limit: &StateLimit| match state_limit.setting() {
        it if it == all.metadata.setting() => sizes.bytes as u64,
        it if it == all.partitions.setting() => {
            *sizes.replicas.get(&broker.node_id()).unwrap_or(&0) as u64
        }
        _ => state_limit.used(),
    };
    all.all().map(|state_limit| (state_limit.clone(), used(state_limit))).into()
}

fn text_log(samples: &mut Samples) {
    let dropped = crate::shard::process::get().map(|it| it.dropped_lines()).unwrap_or_default();
    let help = "Lines of the text log that were dropped, because standard error did not accept them. `log` is `main` or `audit`.";
    for (log, count) in [("main", dropped.main), ("audit", dropped.audit)] {
        let labels = Labels::of(&[("log", log)]);
        samples.counter("chronik_log_lines_dropped_total", help, &labels, count);
    }
}

fn audit_log(samples: &mut Samples) {
    let net::audit::Status { failure, dropped } = net::audit::status();
    let help = "1 while the audit log in JSON cannot be opened or written, or hangs; otherwise 0.";
    let fails = f64::from(u8::from(failure.is_some()));
    samples.gauge("chronik_audit_log_failing", help, &Labels::none(), fails);
    for (kind, count) in net::audit::Kind::ALL.into_iter().zip(dropped) {
        let help =
            "Audit events that were not written, because of a flood or a failure of the log.";
        let labels = Labels::of(&[("event", kind.name())]);
        samples.counter("chronik_audit_events_dropped_total", help, &labels, count);
    }
}

fn process(samples: &mut Samples, usage: &ProcessUsage) {
    let none = &Labels::none();
    let (name, help) = ("process_cpu_seconds_total", "Total CPU time of the broker process.");
    samples.add(name, help, Kind::Counter, none, usage.cpu.as_secs_f64());
    let mut gauge = |name, help, value: f64| samples.gauge(name, help, none, value);
    gauge(
        "process_resident_memory_bytes",
        "Resident memory size in bytes.",
        usage.resident_bytes as f64,
    );
    gauge(
        "process_virtual_memory_bytes",
        "Virtual memory size in bytes.",
        usage.virtual_bytes as f64,
    );
    gauge("process_open_fds", "Open file descriptors.", usage.open_fds as f64);
    gauge("process_max_fds", "Maximum number of open file descriptors.", usage.max_fds as f64);
    gauge("process_threads", "Number of OS threads in the process.", usage.threads as f64);
    let help = "Start time of the process, in seconds since the Unix epoch.";
    gauge("process_start_time_seconds", help, usage.start_ms as f64 / 1e3);
}
