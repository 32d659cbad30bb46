//! The summary that the broker prints on standard output when it starts, and the log line for which
//! scripts wait.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use bootstrap::Ready;
use wal::Flush;

use crate::config::{Config, Sizing};
use crate::host::backend::Backend;
use crate::logging::{last_run, outlet};

const TO_SERVE_OTHERS: &str =
    "only this machine can connect; to serve others, set --advertised-addr \
    to its name, or --bind-addr 0.0.0.0 (README, \"Secure it\")";

/// The facts that are known before the broker starts. [`Ready`] contains the others.
#[derive(Clone, Debug)]
pub(crate) struct Screen {
    pub shards: u16,
    pub cpus: Vec<usize>,
    /// Each shard has one of the CPUs to itself.
    pub is_pinned: bool,
    pub sizing: Sizing,
    pub backend: Backend,
    pub data_dir: PathBuf,
    /// As configured, with the port that was bound.
    pub bind: SocketAddr,
    pub dual_stack: bool,
    /// `None`: clients get the address to which they connected.
    pub advertised: Option<String>,
    /// The maximum number of connections that the limit of open files allows.
    pub connections_max: u32,
    pub admin_connections_max: usize,
    pub relaxed: bool,
    /// `None`: there is no object store.
    pub backup: Option<String>,
    /// `None`: the node stands alone.
    pub raft_port: Option<u16>,
    /// The service records give the number of initial members.
    pub counts_records: bool,
    /// Empty unless `listeners` is set.
    pub listeners: String,
    /// With the Kafka ports that were bound.
    pub config: Config,
    /// Kafka clients must log in, or have ACLs.
    pub is_restricted: bool,
}

impl Screen {
    /// Prints the summary, and logs that the ports are open. Scripts wait for that line before they
    /// restore a backup, so a node that serves no clients logs it too, with the reason.
    pub(crate) fn show(&self, ready: &Ready, why_not_ready: Option<&str>) {
        last_run::note_ready();
        outlet::write_summary(self.text(ready));
        let advertised = self.advertised.as_deref().unwrap_or(
            "the address to which each client \
                                                               connected",
        );
        let limit = why_not_ready.map(|why| format!(", for administration only: {why}"));
        let limit = limit.unwrap_or_default();
        tracing::info!("Chronik server ready on {} (advertised: {advertised}){limit}", self.bind);
    }

    fn text(&self, ready: &Ready) -> String {
        let mut out = format!("chronik-server {}\n", env!("CARGO_PKG_VERSION"));
        let mut line = |name: &str, text: String| {
            let _ = writeln!(out, "  {name:<11} {text}");
        };
        let new = if ready.newly_formed { ", new" } else { "" };
        line("node", format!("{}, cluster {}{new}", ready.node_id, ready.cluster_id));
        if let Some(id) = &ready.id_to_pin {
            line("cluster id", format!("set cluster_id = \"{id}\" on every node, so that an empty disk never bootstraps a second cluster"));
        }
        line(
            "shards",
            format!("{}, {} ({})", self.shards, self.placement(), self.sizing.shards.text),
        );
        line("memory", self.sizing.memory.text.clone());
        line("I/O", self.backend.text());
        if let Some(way) = self.backend.way_to_io_uring() {
            line("io_uring", way.to_owned());
        }
        line("data", self.data_dir.display().to_string());
        line("durability", self.durability(ready));
        self.backup.iter().for_each(|backup| line("backup", backup.clone()));
        line("kafka", self.kafka_addresses());
        if self.config.is_local_by_default {
            line("network", TO_SERVE_OTHERS.to_owned());
        }
        if !self.listeners.is_empty() {
            line("listeners", self.listeners.clone());
        }
        if let Some(port) = self.raft_port {
            line(
                "raft",
                format!("{}, for the other nodes", SocketAddr::new(self.config.raft_ip(), port)),
            );
        }
        if self.counts_records {
            line("discovery", format!("DNS alone; {}", crate::config::EXPECT_ADVICE));
        }
        let told = self.advertised.clone();
        line("advertised", told.unwrap_or("the address to which each client connected".into()));
        let mut config = self.config.clone();
        config.broker.admin_port = ready.admin_port;
        config.broker.metrics_port = ready.metrics_port;
        config.schema_registry_port = ready.schema_registry_port;
        line("access", config.access());
        for (port, access) in config.access_by_port() {
            line(&format!("port {port}"), access);
        }
        line("connections", self.connection_limits(ready));
        let open = " (anybody may read it, and it names topics and groups)";
        let is_closed = config.security.profile.http_needs_user
            || config.security.http_needs_user() && !config.broker.http_on_kafka_port;
        let open = if self.is_restricted && !is_closed { open } else { "" };
        let metrics = ready.metrics_port.map(|port| self.local(config.metrics_ip(), port));
        let scheme = if config.security.metrics_stores().0.is_some() { "https" } else { "http" };
        let metrics = metrics.map(|address| format!("{scheme}://{address}/metrics"));
        line("metrics", metrics.unwrap_or(self.address(ready, &format!("/metrics{open}"))));
        line("console", self.console(ready));
        if let Some(port) = ready.schema_registry_port {
            let scheme = if config.security.admin_keystore.is_some() { "https" } else { "http" };
            line(
                "schemas",
                format!("{scheme}://{}", self.local(config.schema_registry_ip(), port)),
            );
        }
        out
    }

    fn kafka_addresses(&self) -> String {
        let more =
            self.config.broker.more_bind_addrs.iter().map(|ip| (*ip, self.bind.port()).into());
        let all = Vec::from_iter([self.bind].into_iter().chain(more).map(|it| it.to_string()));
        all.join(", ") + if self.dual_stack { " (IPv4 and IPv6)" } else { "" }
    }

    fn connection_limits(&self, ready: &Ready) -> String {
        let mut limits = format!("at most {} (limit of open files)", self.connections_max);
        if ready.admin_port.is_some() {
            limits += &format!(", and {} on the admin port", self.admin_connections_max);
        }
        limits
    }

    fn console(&self, ready: &Ready) -> String {
        if !self.config.broker.console {
            return "off".into();
        }
        let proxy = self.config.console_url();
        let proxy = proxy.map(|url| format!(", and {}{}/ through a proxy", url.origin, url.path));
        let mode = if self.config.broker.console_read_only { " (read-only)" } else { "" };
        self.address(ready, &format!("/{}{mode}", proxy.unwrap_or_default()))
    }

    fn placement(&self) -> String {
        if !self.is_pinned {
            return format!("sharing {} CPUs unbound", self.cpus.len());
        }
        let cpus: Vec<_> =
            self.cpus.iter().take(self.shards.into()).map(usize::to_string).collect();
        format!("on CPU {}", cpus.join(", "))
    }

    fn durability(&self, ready: &Ready) -> String {
        let acknowledged = match self.relaxed {
            false => "always: writes are acknowledged when they are on disk",
            true => "relaxed: writes are acknowledged BEFORE they are on disk",
        };
        let way = match ready.flush {
            Flush::Dsync => "O_DSYNC",
            Flush::Fdatasync => "fdatasync",
        };
        match ready.flush_cost.is_empty() {
            true => format!("{acknowledged} ({way})"),
            false => format!("{acknowledged} ({way}, {})", ready.flush_cost),
        }
    }

    /// Where a path is served, or why there is no HTTP.
    fn address(&self, ready: &Ready, path: &str) -> String {
        let kafka = self.config.broker.http_on_kafka_port.then_some(self.bind.port());
        let has_admin_tls = self.config.security.admin_keystore.is_some();
        let admin = ready.admin_port.map(|port| (self.config.admin_ip(), port, has_admin_tls));
        match admin.or(kafka.map(|port| (self.bind.ip(), port, false))) {
            Some((ip, port, has_tls)) => {
                let scheme = if has_tls { "https" } else { "http" };
                format!("{scheme}://{}{path}", self.local(ip, port))
            }
            None if !self.listeners.is_empty() => "off: set admin_port".into(),
            None => "off: http_on_kafka_port is false and admin_port is not set".into(),
        }
    }

    /// Where this machine itself reaches a port.
    fn local(&self, ip: IpAddr, port: u16) -> String {
        match ip.is_unspecified() || self.config.is_local_by_default && ip == self.bind.ip() {
            true => format!("localhost:{port}"),
            false => SocketAddr::new(ip, port).to_string(),
        }
    }
}
