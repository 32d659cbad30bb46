//! The settings with which a broker starts. The server's table of settings (`app/src/config/keys.rs`)
//! writes into these fields; tests set them directly.
//!
//! Units come last in the names.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use metadata::NodeId;
use wal::{Flush, WalOptions};

use crate::config::{
    timings, BucketOptions, ConsoleUrl, KeptLimits, LinkSources, SecurityOptions, Settings, Timings,
};

/// How the write-ahead log makes a frame durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushMode {
    /// What the start-up probe found to be faster on this disk.
    Probed,
    /// Files opened with O_DSYNC: each write is durable when it completes.
    Dsync,
    /// A write, then fdatasync.
    Fdatasync,
}

/// When a produce request is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledge {
    /// When its records are durable on a majority of the replicas. The default.
    Durable,
    /// Before the fsync (`flush = relaxed`); with acks=all, when a majority has received its
    /// records. A crash may lose acknowledged records, but votes and commits are always durable.
    Relaxed,
}

/// How a node that lists nobody forms a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Bootstrap {
    /// Not at all.
    #[default]
    No,
    /// At once, unless a node at one of the addresses in `join` has a cluster, or does not respond.
    Alone,
    /// When an operator asks for it. The only one that a node with a list of peers can have too.
    Manual,
}

/// The cluster that a node is to belong to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterOptions {
    /// Keeps clusters apart whose nodes can reach each other.
    pub name: String,
    /// All initial members, this node included, the same list on each. A node that joins needs to
    /// list only itself.
    pub peers: Vec<PeerOptions>,
    /// Raft addresses, `HOST:PORT`, of nodes of a cluster that exists: this node joins it. It forms
    /// one only if `bootstrap` or `discovery` says so, and when all of them have responded.
    pub join: Vec<String>,
    pub bootstrap: Bootstrap,
    /// How this node finds initial members that it does not list.
    pub discovery: Option<DiscoveryOptions>,
    /// A node that belongs to no cluster after this time gives up.
    pub formation_limit: Option<Duration>,
}

/// How this node finds the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiscoveryOptions {
    pub method: Method,
    /// The number of initial members. With [`Method::Dns`], 0 stands for all nodes that the records name.
    pub expected: u16,
    /// Whether this node may be one of them. Otherwise it only joins.
    pub forms_cluster: bool,
}

/// Where the addresses of a cluster's nodes are found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    Dns {
        /// A domain with service records of its nodes' Raft ports, or the complete name of such records.
        srv: String,
        /// None: the servers of the system.
        server: Option<SocketAddr>,
    },
    Gossip(GossipOptions),
    /// These are the Raft addresses, `HOST:PORT`.
    Addresses(Vec<String>),
    /// As [`Method::Addresses`], but those that `gossip.join` repeats are gossip addresses unless a Raft port
    /// responds there. It may repeat addresses of [`ClusterOptions::join`] too.
    AddressesOrGossip {
        addresses: Vec<String>,
        gossip: GossipOptions,
    },
    /// A cloud or Kubernetes.
    Provider {
        /// `provider=NAME KEY=VALUE …`
        text: String,
        /// The variables of the process that say how to reach it, credentials included.
        environment: BTreeMap<String, String>,
    },
    /// The URL of a directory in a server for the discovery protocol of etcd.
    Enrolment(String),
}

/// Nodes tell each other where the others are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipOptions {
    /// UDP.
    pub bind: SocketAddr,
    /// Gossip addresses, `HOST:PORT`, of one node or more.
    pub join: Vec<String>,
    /// What all nodes of the cluster share, if they do.
    pub key: Option<String>,
}

/// A node of a cluster and where the others find it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerOptions {
    /// 0 to 255.
    pub node: NodeId,
    /// A name or an address, without a port.
    pub host: String,
    /// 0 if the list omits it. Each node knows its own.
    pub kafka_port: u16,
    pub raft_port: u16,
}

/// How the replicas of a group keep in touch, and which of them are in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicationOptions {
    /// After so long without a sign of their leader the others elect a new one.
    pub election_timeout: Duration,
    pub heartbeat_interval: Duration,
    /// Changes of the metadata between two snapshots of them.
    pub snapshot_threshold: u64,
    /// A replica is in sync if it had, at most so long ago, all that there was then.
    pub lag_max: Duration,
    /// And if it lacks no more entries than this.
    pub lag_max_entries: u64,
    /// How often the replicas of led partitions are looked at.
    pub lag_check_interval: Duration,
    /// How fast this node sends what other replicas have missed, beyond what clients write. 0 is no limit.
    pub catch_up_bytes_per_second: u64,
    pub timings: Timings,
}

impl Default for ReplicationOptions {
    fn default() -> Self {
        ReplicationOptions::for_round_trip(timings::NEAR)
    }
}

impl ReplicationOptions {
    /// The defaults for nodes with at most this round trip between them.
    pub fn for_round_trip(round_trip: Duration) -> ReplicationOptions {
        let timings = Timings::for_round_trip(round_trip);
        ReplicationOptions {
            election_timeout: timings.election_timeout(),
            heartbeat_interval: Duration::from_millis(200),
            snapshot_threshold: 512,
            lag_max: Duration::from_secs(10),
            lag_max_entries: 10_000,
            lag_check_interval: Duration::from_millis(500),
            catch_up_bytes_per_second: 0,
            timings,
        }
    }
}

/// What a cluster mends without an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaRecoveryOptions {
    /// A node with an empty data directory takes the place of the member with its id.
    pub replace_nodes: bool,
    /// A corrupt replica is copied again from the others.
    pub refill_replicas: bool,
    /// How fast all shards together read their segments to find corruption; 0 if they do not.
    pub scan_bytes_per_second: u64,
    /// Replicas are moved to racks that have none of their partition.
    pub repair_racks: bool,
    /// After its removal, this node sets its data aside and joins as a new one. Pods are started again by themselves.
    pub rejoins: bool,
    /// Nobody has set this node's id, so it may take another one until it has voted or joined.
    pub may_change_id: bool,
}

impl Default for ReplicaRecoveryOptions {
    fn default() -> Self {
        ReplicaRecoveryOptions {
            replace_nodes: true,
            refill_replicas: true,
            scan_bytes_per_second: 4 << 20,
            repair_racks: false,
            rejoins: false,
            may_change_id: false,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Options {
    /// None for a node that stands alone.
    pub cluster: Option<ClusterOptions>,
    /// The only cluster that this node may belong to. With it, the node never bootstraps one.
    pub cluster_id: Option<replication::ClusterId>,
    pub replication: ReplicationOptions,
    pub replica_recovery: ReplicaRecoveryOptions,
    pub security: SecurityOptions,
    pub data_dir: PathBuf,
    /// Additional data directories, each on a disk of its own.
    pub more_data_dirs: Vec<PathBuf>,
    /// The additional data directories that are unusable. They are not among `more_data_dirs`.
    pub offline_data_dirs: Vec<PathBuf>,
    /// The most partitions of a new topic that one shard of a node leads, while there are shards without any.
    pub partitions_per_shard: usize,
    pub bind_addr: IpAddr,
    /// Each TCP port at `bind_addr` listens on these too.
    pub more_bind_addrs: Vec<IpAddr>,
    pub kafka_port: u16,
    /// A separate port for all of HTTP.
    pub admin_port: Option<u16>,
    /// None: `bind_addr`.
    pub admin_addr: Option<IpAddr>,
    /// The address of the Raft port. None: `bind_addr`.
    pub raft_addr: Option<IpAddr>,
    /// The connections of the admin port, without its reserve for probes.
    pub admin_connections_max: usize,
    /// A port for metrics and health checks only.
    pub metrics_port: Option<u16>,
    /// None: `bind_addr`.
    pub metrics_addr: Option<IpAddr>,
    /// Whether metrics and health are served on the Kafka port too.
    pub http_on_kafka_port: bool,
    /// Whether the ports that serve HTTP serve the console and `/api/v1`.
    pub console: bool,
    /// The console changes nothing, and the operators' changes need the admin token.
    pub console_read_only: bool,
    /// Where a reverse proxy publishes the console.
    pub console_url: Option<ConsoleUrl>,
    /// Host names that HTTP requests may use; IP addresses are always allowed.
    pub http_hosts: Vec<String>,
    /// Whether metrics and health need one of these names too.
    pub http_hosts_apply_to_all: bool,
    /// None: the address to which the client has connected.
    pub advertised_addr: Option<String>,
    /// None: the port that is bound.
    pub advertised_port: Option<u16>,
    /// The configurations that the operator set under Kafka's names, and the node id; the effective
    /// values are [`crate::config::BrokerConfig`].
    pub settings: Settings,
    pub wal_flush: FlushMode,
    pub acknowledge: Acknowledge,
    /// Whether Produce reads the records of every compressed batch.
    pub validate_compressed_batches: bool,
    /// For all shards together.
    pub wal_budget_bytes: u64,
    /// None: derived from the budget. Tests use smaller files, which are recycled sooner.
    pub wal_file_bytes: Option<u64>,
    /// For all shards together: recent records that are cached for consumers or not yet in
    /// segments.
    pub cache_bytes: u64,
    /// Batches of at least this size are written directly to their segment (`log::staged_batches`);
    /// smaller ones are first written to the write-ahead log, if they fit into it.
    pub staged_min_bytes: u32,
    /// For all shards together: requests and their responses. When it is used up, the broker stops
    /// reading from its connections.
    pub request_memory_bytes: u64,
    /// The memory of the host, or the limit of the control group if that is lower. The pools that
    /// have no setting follow it.
    pub memory_bytes: Option<u64>,
    pub kept: KeptLimits,
    /// The maximum number of connections that the limit of open files allows, independent of
    /// `max.connections`.
    pub connections_ceiling: u32,
    /// The maximum number of open segment files per shard.
    pub open_segments_max: usize,
    /// Produce requests are refused while the disk has less free space.
    pub disk_reserve_bytes: u64,
    /// The maximum number of consumer lag series in the metrics.
    pub consumer_lag_series_max: u32,
    /// The maximum number of series of single partitions in the metrics.
    pub partition_series_max: Option<u64>,
    /// Why the shards run on their I/O backend, as a word for the metrics.
    pub io_backend_reason: &'static str,
    /// None: nothing is backed up. Set by [`Options::with_bucket`].
    pub bucket: Option<BucketOptions>,
    /// For [`Method::Provider`] with AWS.
    pub aws_signer: Option<Arc<dyn rt::AwsSigner>>,
    /// None: this node cannot reach the source of any link.
    pub link_sources: Option<Arc<dyn LinkSources>>,
    /// None: this node serves no schema registry.
    pub schema_registry: Option<SchemaRegistryOptions>,
}

#[derive(Clone, Debug)]
pub struct SchemaRegistryOptions {
    pub address: std::net::SocketAddr,
    pub connections_max: usize,
    /// Whether callers need the admin token, if no listener authenticates.
    pub needs_admin_token: bool,
    /// What requests can make it keep.
    pub max_bytes: u64,
}

impl Default for Options {
    fn default() -> Self {
        Options::new(NodeId(1), PathBuf::new())
    }
}

impl Options {
    pub(crate) fn has_one_data_dir(&self) -> bool {
        self.more_data_dirs.is_empty() && self.offline_data_dirs.is_empty()
    }

    /// The settings of the write-ahead log of each of `shards` shards.
    pub fn wal_options(&self, shards: u16, flush: Flush) -> WalOptions {
        let shared = WalOptions { flush, ..WalOptions::for_shards(self.wal_budget_bytes, shards) };
        match self.wal_file_bytes {
            None => shared,
            Some(file_bytes) => WalOptions {
                file_bytes,
                first_file_bytes: file_bytes,
                budget_bytes: (self.wal_budget_bytes / u64::from(shards)).max(4 * file_bytes),
                frame_max_bytes: file_bytes / 2,
                ..shared
            },
        }
    }

    /// The size of one shard's write-ahead log. It has at least four files, so it can exceed its part of `wal_budget_bytes`.
    pub(crate) fn shard_wal_bytes(&self, shards: u16) -> u64 {
        self.wal_options(shards, Flush::Fdatasync).budget_bytes
    }

    /// The largest record batch that fits into the write-ahead log with `shards` shards.
    pub(crate) fn batch_max_bytes(&self, shards: u16) -> u64 {
        raft::payload_max_bytes(self.wal_options(shards, Flush::Fdatasync).body_max_bytes())
    }

    /// The defaults for a node in a test. The server replaces them with those that its settings declare.
    pub fn new(node: NodeId, data_dir: PathBuf) -> Options {
        Options {
            cluster: None,
            cluster_id: None,
            replication: ReplicationOptions::default(),
            replica_recovery: ReplicaRecoveryOptions::default(),
            security: SecurityOptions::default(),
            data_dir,
            more_data_dirs: Vec::new(),
            offline_data_dirs: Vec::new(),
            partitions_per_shard: 1,
            bind_addr: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            more_bind_addrs: Vec::new(),
            kafka_port: 9092,
            admin_port: None,
            admin_addr: None,
            raft_addr: None,
            admin_connections_max: 64,
            metrics_port: None,
            metrics_addr: None,
            http_on_kafka_port: true,
            console: false,
            console_read_only: false,
            console_url: None,
            http_hosts: vec!["localhost".to_owned()],
            http_hosts_apply_to_all: false,
            advertised_addr: None,
            advertised_port: None,
            settings: Settings::new(node),
            wal_flush: FlushMode::Probed,
            acknowledge: Acknowledge::Durable,
            validate_compressed_batches: true,
            wal_budget_bytes: 1 << 30,
            wal_file_bytes: None,
            cache_bytes: 128 << 20,
            staged_min_bytes: 128 << 10,
            request_memory_bytes: 512 << 20,
            memory_bytes: None,
            kept: KeptLimits::NONE,
            connections_ceiling: u32::MAX,
            open_segments_max: 512,
            disk_reserve_bytes: 1 << 30,
            consumer_lag_series_max: 10_000,
            partition_series_max: None,
            io_backend_reason: "configured",
            bucket: None,
            aws_signer: None,
            link_sources: None,
            schema_registry: None,
        }
    }
}
