//! The table of all options, in the order of the reference.
//!
//! An entry is the whole declaration of a setting. Its closure stores the value where the code that uses
//! it reads it: in `config.broker` for the broker, and in another field of `config` for this process.

mod kept;
mod object_store;
mod operations;
mod schema_registry;
mod security;

use rt::IoBackend;
use shards::config::timings::{Timings, ROUND_TRIP_MAX};
use shards::config::{Acknowledge, Bootstrap, FlushMode};
use shards::nodes::RAFT_PORT;

use super::declare::{kafka, key};
use super::registry::{Default, Key, Section};
use super::value::Kind;

const BOOTSTRAP: [(&str, Bootstrap); 3] =
    [("false", Bootstrap::No), ("true", Bootstrap::Alone), ("manual", Bootstrap::Manual)];
const ACKNOWLEDGE: [(&str, Acknowledge); 2] =
    [("always", Acknowledge::Durable), ("relaxed", Acknowledge::Relaxed)];
const WAL_FLUSH: [(&str, FlushMode); 3] =
    [("auto", FlushMode::Probed), ("dsync", FlushMode::Dsync), ("fdatasync", FlushMode::Fdatasync)];
const IO_BACKEND: [(&str, Option<IoBackend>); 3] =
    [("auto", None), ("io_uring", Some(IoBackend::IoUring)), ("epoll", Some(IoBackend::Epoll))];

const MIB: i64 = 1 << 20;
const LONG: i64 = i64::MAX;
const INT: i64 = i32::MAX as i64;

/// Where nodes listen for gossip unless something else is set.
pub(crate) const GOSSIP_PORT: u16 = 7946;

/// Every option.
pub(crate) static KEYS: &[Key] = &ALL;

const PARTS: [&[Key]; 6] = [
    BROKER,
    kept::KEYS,
    security::KEYS,
    object_store::KEYS,
    operations::KEYS,
    schema_registry::KEYS,
];
static ALL: [Key; PARTS[0].len()
    + PARTS[1].len()
    + PARTS[2].len()
    + PARTS[3].len()
    + PARTS[4].len()
    + PARTS[5].len()] = joined(&PARTS);

const fn joined<const N: usize>(parts: &[&[Key]]) -> [Key; N] {
    let (mut all, mut place, mut part, mut within) = ([parts[0][0]; N], 0, 0, 0);
    while place < N {
        if within == parts[part].len() {
            (part, within) = (part + 1, 0);
        }
        all[place] = parts[part][within];
        (place, within) = (place + 1, within + 1);
    }
    all
}

const BROKER: &[Key] = &[
    key(
        Section::Node,
        "node_id",
        Kind::Integer { min: 0, max: 255 },
        Default::Is("1"),
        "The node ID, which clients see as the broker ID. The node stores it in the data \
         directory on first startup, and fails to start with a different ID afterwards.",
        |config, value| config.node_id = value.number(),
    )
    .in_cluster(
        "the ID of the peer whose address matches this host's name; without a peer list, the pod \
         ordinal + 1, the numeric suffix of the advertised name, or the last byte of the node's \
         IP address",
    ),
    key(
        Section::Node,
        "advertised_addr",
        Kind::Host,
        Default::Unset("the local address that the client connected to"),
        "The host name or IP address that the broker advertises to clients. Set it when clients \
         connect through a DNS name, a proxy or a container's published port.",
        |config, value| config.broker.advertised_addr = Some(value.text()),
    )
    .in_cluster("this node's address in the peer list; without a peer list, the host name"),
    key(
        Section::Node,
        "advertised_port",
        Kind::Integer { min: 1, max: 65_535 },
        Default::Unset("the port that the broker listens on"),
        "The port that the broker advertises to clients.",
        |config, value| config.broker.advertised_port = Some(value.number()),
    )
    .in_cluster("this node's port in the peer list"),
    Key { name: "rack", aliases: &["broker_rack"], ..kafka(Section::Node, "broker_rack") },
    key(
        Section::Node,
        "kafka_port",
        Kind::Integer { min: 0, max: 65_535 },
        Default::Is("9092"),
        "The port of the Kafka listener, which by default also serves HTTP. 0 selects a free port \
         and prints it.",
        |config, value| config.broker.kafka_port = value.number(),
    )
    .in_cluster("this node's port in the peer list"),
    key(
        Section::Node,
        "bind_addr",
        Kind::Address,
        Default::Unset("127.0.0.1 and ::1, or 0.0.0.0 if the node advertises another host"),
        "The IP address to listen on. 0.0.0.0 binds all interfaces, including IPv6. \
         CHRONIK_DEFAULT_BIND_ADDR overrides the default, and the container image sets it to \
         0.0.0.0.",
        |config, value| config.broker.bind_addr = value.address(),
    )
    .in_cluster("0.0.0.0, unless the settings name addresses of nodes and all of them are loopback"),
    key(
        Section::Node,
        "admin_port",
        Kind::Integer { min: 0, max: 65_535 },
        Default::Unset("no admin listener"),
        "The port of a separate HTTP admin listener. It serves metrics, health checks, the \
         cluster administration endpoints and, unless `console` is false, the web console and its \
         JSON API, which can read and write records. 0 selects a free port and prints it.",
        |config, value| config.broker.admin_port = Some(value.number()),
    ),
    key(
        Section::Node,
        "admin_addr",
        Kind::Address,
        Default::Unset("the bind address of the Kafka listener"),
        "The IP address that the admin listener binds, such as 127.0.0.1 or a private address.",
        |config, value| config.broker.admin_addr = Some(value.address()),
    ),
    key(
        Section::Node,
        "metrics_port",
        Kind::Integer { min: 0, max: 65_535 },
        Default::Unset("no metrics listener"),
        "The port of an HTTP listener that serves only metrics and health checks. Use it for \
         Prometheus and probes. 0 selects a free port and prints it.",
        |config, value| config.broker.metrics_port = Some(value.number()),
    ),
    key(
        Section::Node,
        "metrics_addr",
        Kind::Address,
        Default::Unset("the bind address of the Kafka listener"),
        "The IP address that the metrics listener binds.",
        |config, value| config.broker.metrics_addr = Some(value.address()),
    ),
    key(
        Section::Node,
        "http_on_kafka_port",
        Kind::Bool,
        Default::Is("true"),
        "Whether the Kafka port also serves HTTP: metrics, health checks, the cluster \
         administration endpoints and the web console.",
        |config, value| config.broker.http_on_kafka_port = value.flag(),
    ),
    key(
        Section::Node,
        "console",
        Kind::Bool,
        Default::Is("true"),
        "Whether the HTTP ports serve the web console and its JSON API, which can read and write \
         records. Use the same value on all nodes.",
        |config, value| config.broker.console = value.flag(),
    ),
    key(
        Section::Node,
        "console_read_only",
        Kind::Bool,
        Default::Is("false"),
        "Whether this node's web console and JSON API reject every change, including produced \
         records. The cluster administration endpoints then require admin_token_file. Kafka \
         clients are not affected.",
        |config, value| config.broker.console_read_only = value.flag(),
    ),
    key(
        Section::Node,
        "console_url",
        Kind::Text,
        Default::Unset("no reverse proxy"),
        "The URL under which a reverse proxy publishes the web console, such as \
         https://ops.example.com/kafka/. The node accepts its host name and origin, and serves \
         the console and its JSON API under its path as well.",
        |config, value| config.console_url = Some(value.text()),
    ),
    key(
        Section::Node,
        "link_sources_dir",
        Kind::Path,
        Default::Unset("no link can reach its source"),
        "The directory with a client properties file NAME.properties for each link, which has the \
         bootstrap servers and the credentials of its source cluster. Every node needs the files.",
        |config, value| config.link_sources_dir = Some(value.text().into()),
    ),
    key(
        Section::Node,
        "http_hosts",
        Kind::Hosts,
        Default::Unset("no additional host names"),
        "Additional host names to accept in the Host header of HTTP requests. IP addresses, this \
         machine's host name, localhost, advertised names and the host of console_url are always \
         accepted. Other names are rejected to prevent DNS rebinding attacks. The metrics and health endpoints accept any \
         name unless this is set.",
        |config, value| {
            config.http_hosts = value.text().split(',').map(|host| host.trim().into()).collect();
        },
    ),
    key(
        Section::Node,
        "data_dir",
        Kind::Path,
        Default::Is("./data"),
        "The broker's data directory. Only one process can use it at a time. \
         CHRONIK_DEFAULT_DATA_DIR overrides the default: the systemd unit sets it to \
         /var/lib/chronik, and the container image to /data. A node that has data in that default \
         directory keeps using it until you move the data.",
        |config, value| config.broker.data_dir = value.text().into(),
    ),
    key(
        Section::Node,
        "more_data_dirs",
        Kind::Directories,
        Default::Unset("all data is in data_dir"),
        "Additional data directories, one per disk (JBOD). Write-ahead logs and new partitions \
         are distributed across all data directories. The directories must exist. You can add a \
         directory or change its path, but the node fails to start if a directory that it has \
         used is missing. A node keeps running if the disk of one of them fails.",
        |config, value| {
            config.broker.more_data_dirs =
                value.text().split(',').map(|path| path.trim().into()).collect();
        },
    ),
    key(
        Section::Node,
        "offline_data_dirs",
        Kind::Directories,
        Default::Unset("none"),
        "Entries of more_data_dirs that the node starts without, because their disks have \
         failed. Their replicas are offline until they are re-replicated or the directory returns.",
        |config, value| {
            config.broker.offline_data_dirs =
                value.text().split(',').map(|path| path.trim().into()).collect();
        },
    ),
    key(
        Section::Node,
        "shards",
        Kind::Integer { min: 1, max: 1_024 },
        Default::Unset("one per available CPU, capped by the CPU quota, the memory and the disk"),
        "The number of shards. Each shard is a thread with its own write-ahead log and listening \
         socket. The number can change across restarts.",
        |config, value| config.shards = Some(value.number()),
    ),
    key(
        Section::Node,
        "partitions_per_shard",
        Kind::Integer { min: 1, max: 1_024 },
        Default::Is("8"),
        "The maximum number of a new topic's partitions that are grouped on one shard of their \
         leader. A produce request costs one disk write per shard that it touches. 1 distributes \
         the partitions across all shards; use it if a single core is the bottleneck. The default \
         is 5 with three shards, 4 with four, and 1 with more shards or with several data \
         directories. The value on the node that receives the topic creation request applies.",
        |config, value| config.broker.partitions_per_shard = value.number(),
    ),
    key(
        Section::Node,
        "io_backend",
        Kind::Choice(&["auto", "io_uring", "epoll"]),
        Default::Is("auto"),
        "The I/O backend for sockets and files. `auto` uses io_uring if it is available and falls \
         back to epoll. With `io_uring`, startup fails if io_uring is unavailable. Both backends \
         give the same durability guarantees.",
        |config, value| config.io_backend = value.word(&IO_BACKEND),
    ),
    key(
        Section::Cluster,
        "enabled",
        Kind::Bool,
        Default::Unset("true if peers or a discovery method are configured"),
        "Whether cluster mode is enabled. If false, the broker runs as a single node and ignores \
         the peer list.",
        |config, value| config.enabled = Some(value.flag()),
    ),
    key(
        Section::Cluster,
        "cluster_name",
        Kind::Text,
        Default::Is("chronik"),
        "The cluster name, which must be the same on all nodes. Use different names to separate \
         clusters that share a network.",
        |config, value| config.cluster_name = value.text(),
    ),
    key(
        Section::Cluster,
        "cluster_id",
        Kind::Text,
        Default::Unset("a node with an empty data directory may bootstrap a cluster"),
        "The ID of the existing cluster that this node belongs to, as printed at startup. The node \
         then never bootstraps a cluster, even with an empty data directory, and never joins \
         another one. Set it on every node after the first start.",
        |config, value| config.cluster_id = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "peers",
        Kind::Peers,
        Default::Unset("no static peer list"),
        "The static list of cluster nodes, including this one; it must be the same on all nodes. \
         In the configuration file, each node is a table with its ID, its advertised Kafka \
         address and its Raft port, which defaults to the Kafka port + 1. The form \
         ID@HOST::RAFT_PORT leaves the Kafka address to each node's own settings.",
        |config, value| config.peers = value.peers(),
    ),
    key(
        Section::Cluster,
        "network.round_trip_ms",
        Kind::Millis { min: 1, max: ROUND_TRIP_MAX.as_millis() as i64 },
        Default::Is("1"),
        "The maximum round-trip time (RTT) between any two nodes. Set it to the same value on all \
         nodes if the cluster spans datacentres: the timings of gossip, elections, transactions \
         and replica catch-up are derived from it.",
        |config, value| config.broker.replication.timings = Timings::for_round_trip(value.millis()),
    ),
    key(
        Section::Cluster,
        "replication.catch_up_bytes_per_s",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("0"),
        "The replication throttle: the bytes per second that this node sends to replicas that are \
         catching up or being reassigned, on top of the produce traffic of their partitions. 0 \
         means unlimited. Replicas that clients are waiting for are never throttled.",
        |config, value| config.broker.replication.catch_up_bytes_per_second = value.number(),
    ),
    key(
        Section::Cluster,
        "raft.election_timeout_ms",
        Kind::Millis { min: 50, max: 60_000 },
        Default::Is("1000"),
        "The Raft election timeout: how long followers wait without hearing from the leader \
         before they elect a new one. Values below 1000 can cause spurious elections on a busy \
         host. If the leader's process exits, failover starts immediately. The default rises to \
         20 times network.round_trip_ms, and a value below 10 times the round-trip time is \
         rejected.",
        |config, value| config.broker.replication.election_timeout = value.millis(),
    ),
    key(
        Section::Cluster,
        "raft.heartbeat_interval_ms",
        Kind::Millis { min: 10, max: 10_000 },
        Default::Is("200"),
        "The Raft heartbeat interval. It must not exceed a third of raft.election_timeout_ms.",
        |config, value| config.broker.replication.heartbeat_interval = value.millis(),
    ),
    key(
        Section::Cluster,
        "raft.snapshot_threshold",
        Kind::Integer { min: 1, max: 1_000_000 },
        Default::Is("512"),
        "The number of metadata log entries between Raft snapshots. On startup, a node replays \
         the entries after the latest snapshot.",
        |config, value| config.broker.replication.snapshot_threshold = value.number(),
    ),
    kafka(Section::Cluster, "address_change_leader_delay_ms"),
    key(
        Section::Cluster,
        "isr.max_lag_ms",
        Kind::Millis { min: 100, max: INT },
        Default::Is("10000"),
        "How long a follower can lag behind the leader before it is removed from the in-sync \
         replica set (ISR). Only replicas in the ISR count towards min_insync_replicas.",
        |config, value| config.broker.replication.lag_max = value.millis(),
    ),
    key(
        Section::Cluster,
        "isr.max_lag_entries",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("10000"),
        "How many record batches a follower can lag behind the leader before it is removed from \
         the in-sync replica set (ISR).",
        |config, value| config.broker.replication.lag_max_entries = value.number(),
    ),
    key(
        Section::Cluster,
        "isr.check_interval_ms",
        Kind::Millis { min: 10, max: 60_000 },
        Default::Is("500"),
        "The interval at which leaders update the in-sync replica set (ISR). It must not exceed \
         isr.max_lag_ms.",
        |config, value| config.broker.replication.lag_check_interval = value.millis(),
    ),
    key(
        Section::Cluster,
        "heal.replace_nodes",
        Kind::Bool,
        Default::Is("true"),
        "Whether a node with an empty data directory automatically replaces the member with the \
         same ID, once that member has been unreachable for 30 seconds and no partition depends \
         on it. A decommissioned pod rejoins as a new node.",
        |config, value| config.broker.replica_recovery.replace_nodes = value.flag(),
    ),
    key(
        Section::Cluster,
        "heal.refill_replicas",
        Kind::Bool,
        Default::Is("true"),
        "Whether this node automatically deletes and re-replicates a corrupt replica, provided \
         that the partition's other replicas are healthy.",
        |config, value| config.broker.replica_recovery.refill_replicas = value.flag(),
    ),
    key(
        Section::Cluster,
        "heal.scan_rate_bytes",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("4194304"),
        "The rate, in bytes per second, at which this node scrubs its segments in the background \
         to detect corruption. 0 disables scrubbing.",
        |config, value| config.broker.replica_recovery.scan_bytes_per_second = value.number(),
    ),
    key(
        Section::Cluster,
        "rack.repair",
        Kind::Bool,
        Default::Is("false"),
        "Whether to restore rack-aware placement automatically, by reassigning replicas to racks \
         that have no replica of the partition. A target node must have been up for five minutes. \
         This also overrides manual assignments.",
        |config, value| config.broker.replica_recovery.repair_racks = value.flag(),
    ),
    key(
        Section::Cluster,
        "bootstrap",
        Kind::Choice(&["false", "true", "manual"]),
        Default::Is("false"),
        "How this node bootstraps a new cluster. `true`: it bootstraps a single-node cluster \
         without a peer list, and other nodes use `join`. If `join` is also set on this node, all \
         nodes at those addresses must first respond that they belong to no cluster, so that a \
         node that has lost its data directory cannot bootstrap a second one. `manual`: it waits \
         for `chronik-server cluster init` or `cluster join`, and bootstraps together with its \
         peers, if any. A restart with the same data directory never bootstraps again.",
        |config, value| config.bootstrap = value.word(&BOOTSTRAP),
    ),
    key(
        Section::Cluster,
        "force_bootstrap",
        Kind::Bool,
        Default::Is("false"),
        "Force this node to continue as a single-node cluster with its local data. This is the \
         last resort after the permanent loss of quorum. The node reports what will be lost and \
         prompts for the cluster ID on the terminal. It fails if any other node responds.",
        |config, value| config.force_bootstrap = value.flag(),
    ),
    key(
        Section::Cluster,
        "join",
        Kind::Addresses(RAFT_PORT),
        Default::Unset("the node bootstraps a cluster with its peers, or runs as a single node"),
        "The Raft addresses of one or more members of the cluster to join. Existing members need \
         no configuration change. Port 7946 selects gossip, unless a Raft listener responds \
         there. Joining never bootstraps a cluster unless bootstrap_expect is set. Keep this set \
         across restarts. The flag can be repeated.",
        |config, value| config.join = value.text().split(',').map(str::to_owned).collect(),
    ),
    key(
        Section::Cluster,
        "discovery_srv",
        Kind::Host,
        Default::Unset("DNS discovery is disabled"),
        "The domain for DNS discovery, whose `_chronik-raft._tcp` SRV records give the Raft \
         address of each node. The cluster bootstraps once bootstrap_expect nodes have discovered \
         each other, and later nodes join it. If there are no such records, `_raft._tcp` is \
         tried. A name that starts with an underscore is queried unchanged.",
        |config, value| config.discovery_srv = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "dns_server",
        Kind::Socket(53),
        Default::Unset("the servers in /etc/resolv.conf"),
        "The DNS server that resolves the SRV records of discovery_srv and their targets, for \
         example Consul on port 8600.",
        |config, value| config.dns_server = value.text().parse().ok(),
    ),
    key(
        Section::Cluster,
        "gossip.bind",
        Kind::Socket(GOSSIP_PORT),
        Default::Unset("port 7946 at bind_addr, if gossip.join is set"),
        "The UDP address on which this node listens for gossip. Nodes use gossip to discover each \
         other and to detect a failed node, within two seconds with the default \
         network.round_trip_ms.",
        |config, value| config.gossip_bind = value.text().parse().ok(),
    ),
    key(
        Section::Cluster,
        "gossip.join",
        Kind::Addresses(GOSSIP_PORT),
        Default::Unset("other nodes must use this node as a seed"),
        "The gossip addresses of one or more seed nodes, preferably the same list on all nodes. \
         The cluster does not bootstrap while one of these addresses has not responded.",
        |config, value| config.gossip_join = value.text().split(',').map(str::to_owned).collect(),
    ),
    key(
        Section::Cluster,
        "gossip.key",
        Kind::Secret,
        Default::Unset(
            "gossip is unauthenticated, and any host that can reach the port can participate",
        ),
        "The shared secret that authenticates gossip messages. Messages that are not signed with \
         it are ignored. This setting has no flag, because flags are visible in the process list.",
        |config, value| config.gossip_key = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "gossip.key_file",
        Kind::Path,
        Default::Unset("gossip.key applies"),
        "A file whose first line is the shared secret for gossip. The secret must have at least \
         16 characters.",
        |config, value| config.gossip_key_file = Some(value.text().into()),
    ),
    key(
        Section::Cluster,
        "retry_join",
        Kind::Search,
        Default::Unset("no additional addresses or discovery provider"),
        "The Raft addresses of other nodes, or a discovery provider: `provider=aws tag_key=KEY \
         tag_value=VALUE` or `provider=k8s label_selector=LABEL=VALUE`. With bootstrap_expect, \
         that many nodes bootstrap a cluster; without it, this node only joins an existing one. \
         `true` is accepted but redundant, because `join` always retries. Addresses are \
         interpreted as in `join`, and the flag can be repeated for them.",
        |config, value| config.retry_join = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "discovery",
        Kind::Text,
        Default::Unset("etcd discovery is disabled"),
        "The URL of a new directory on an etcd discovery service, for development only. Its \
         `_config/size` key gives the number of nodes that bootstrap the cluster.",
        |config, value| config.discovery = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "bootstrap_expect",
        Kind::Integer { min: 1, max: 255 },
        Default::Unset(
            "required with gossip.join; with discovery_srv, all nodes in the SRV records (at \
             least three) bootstrap the cluster once the records have been stable for their TTL \
             and ten seconds",
        ),
        "The number of nodes that bootstrap the cluster, which must be the same on all nodes. \
         Bootstrap waits until that many nodes have discovered each other.",
        |config, value| config.bootstrap_expect = Some(value.number()),
    ),
    Key {
        aliases: &["bootstrap_timeout"],
        ..key(
            Section::Cluster,
            "bootstrap_timeout_ms",
            Kind::Millis { min: 1, max: LONG },
            Default::Unset("the node waits indefinitely"),
            "How long the node waits to bootstrap or join a cluster before it exits with code 5. \
             The flag without a value means 30s.",
            |config, value| config.bootstrap_timeout_ms = Some(value.number()),
        )
    },
    kafka(Section::Topics, "auto_create_topics_enable"),
    kafka(Section::Topics, "delete_topic_enable"),
    kafka(Section::Topics, "num_partitions"),
    Key {
        name: "replication_factor",
        aliases: &["default_replication_factor"],
        ..kafka(Section::Topics, "default_replication_factor")
            .in_cluster("3, or the number of peers if there are fewer")
    },
    kafka(Section::Topics, "min_insync_replicas").in_cluster("a majority of replication_factor"),
    kafka(Section::Topics, "spare_replicas"),
    kafka(Section::Topics, "message_max_bytes"),
    kafka(Section::Topics, "compression_type"),
    kafka(Section::Topics, "log_message_timestamp_type"),
    kafka(Section::Topics, "log_message_timestamp_before_max_ms"),
    kafka(Section::Topics, "log_message_timestamp_after_max_ms"),
    kafka(Section::Topics, "log_segment_bytes"),
    kafka(Section::Topics, "log_roll_ms"),
    kafka(Section::Topics, "log_retention_ms"),
    kafka(Section::Topics, "log_retention_bytes"),
    kafka(Section::Topics, "log_retention_check_interval_ms"),
    kafka(Section::Topics, "log_cleanup_policy"),
    kafka(Section::Topics, "log_cleaner_delete_retention_ms"),
    kafka(Section::Topics, "log_cleaner_min_compaction_lag_ms"),
    kafka(Section::Topics, "log_cleaner_max_compaction_lag_ms"),
    kafka(Section::Topics, "log_cleaner_min_cleanable_ratio"),
    kafka(Section::Topics, "log_cleaner_backoff_ms"),
    kafka(Section::Topics, "log_cleaner_dedupe_buffer_size"),
    key(
        Section::Topics,
        "validate_compressed_batches",
        Kind::Bool,
        Default::Is("true"),
        "Whether the broker decompresses every produced batch to validate its records, as Kafka \
         does. `false` saves that CPU time by trusting plausible batch headers, but a faulty \
         producer can then store records that consumers cannot read.",
        |config, value| config.broker.validate_compressed_batches = value.flag(),
    ),
    key(
        Section::Durability,
        "flush",
        Kind::Choice(&["always", "relaxed"]),
        Default::Is("always"),
        "When the broker acknowledges a produce request: after or before fsync. `always`: after \
         the records are durable on disk. `relaxed`: when they are in memory, with acks=all on a \
         majority of the replicas, so a crash can lose acknowledged records. A topic's \
         write.caching overrides it.",
        |config, value| config.broker.acknowledge = value.word(&ACKNOWLEDGE),
    ),
    key(
        Section::Durability,
        "wal_sync",
        Kind::Choice(&["auto", "dsync", "fdatasync"]),
        Default::Is("auto"),
        "The fsync method of the write-ahead log (WAL): O_DSYNC writes, or writes followed by \
         fdatasync. `auto` benchmarks both, and selects O_DSYNC unless it takes 1.5 times \
         as long.",
        |config, value| config.broker.wal_flush = value.word(&WAL_FLUSH),
    ),
    key(
        Section::Durability,
        "wal_budget_bytes",
        Kind::Bytes { min: 64 * MIB, max: LONG },
        Default::Is("1073741824"),
        "The total disk space for the write-ahead logs (WAL) of all shards. It is preallocated, \
         so WAL writes do not depend on free disk space. With more than two shards, the default \
         is 512 MiB per shard, capped at 5% of the disk and 25% of its free space. Each shard takes \
         at least 16 MiB.",
        |config, value| config.broker.wal_budget_bytes = value.number(),
    ),
    kafka(Section::Durability, "wal_keep_files"),
    key(
        Section::Durability,
        "staged_min_bytes",
        Kind::Bytes { min: 4_232, max: INT },
        Default::Is("131072"),
        "The minimum size of a record batch that is written only once, directly to its segment. \
         Smaller batches are written to the write-ahead log first.",
        |config, value| config.broker.staged_min_bytes = value.number(),
    ),
    key(
        Section::Durability,
        "disk_reserve_bytes",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("1073741824"),
        "The free disk space below which the broker rejects produce requests with a retriable \
         error. Fetches, deletions and retention continue.",
        |config, value| config.broker.disk_reserve_bytes = value.number(),
    ),
    kafka(Section::Groups, "group_min_session_timeout_ms"),
    kafka(Section::Groups, "group_max_session_timeout_ms"),
    kafka(Section::Groups, "group_initial_rebalance_delay_ms"),
    kafka(Section::Groups, "group_max_size"),
    kafka(Section::Groups, "offsets_topic_num_partitions"),
    kafka(Section::Groups, "offsets_topic_replication_factor").in_cluster("at least 3"),
    kafka(Section::Groups, "offsets_retention_minutes"),
    kafka(Section::Groups, "offset_metadata_max_bytes"),
    kafka(Section::Groups, "group_consumer_assignors"),
    kafka(Section::Groups, "group_consumer_assignment_interval_ms"),
    kafka(Section::Groups, "group_consumer_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_consumer_min_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_consumer_max_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_consumer_session_timeout_ms"),
    kafka(Section::Groups, "group_consumer_min_session_timeout_ms"),
    kafka(Section::Groups, "group_consumer_max_session_timeout_ms"),
    kafka(Section::Groups, "group_consumer_max_size"),
    kafka(Section::Groups, "group_consumer_migration_policy"),
    kafka(Section::Groups, "group_share_assignment_interval_ms"),
    kafka(Section::Groups, "group_share_assignors"),
    kafka(Section::Groups, "group_share_delivery_count_limit"),
    kafka(Section::Groups, "group_share_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_share_max_delivery_count_limit"),
    kafka(Section::Groups, "group_share_max_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_share_max_partition_max_record_locks"),
    kafka(Section::Groups, "group_share_max_record_lock_duration_ms"),
    kafka(Section::Groups, "group_share_max_session_timeout_ms"),
    kafka(Section::Groups, "group_share_max_share_sessions"),
    kafka(Section::Groups, "group_share_max_size"),
    kafka(Section::Groups, "group_share_min_delivery_count_limit"),
    kafka(Section::Groups, "group_share_min_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_share_min_partition_max_record_locks"),
    kafka(Section::Groups, "group_share_min_record_lock_duration_ms"),
    kafka(Section::Groups, "group_share_min_session_timeout_ms"),
    kafka(Section::Groups, "group_share_partition_max_record_locks"),
    kafka(Section::Groups, "group_share_record_lock_duration_ms"),
    kafka(Section::Groups, "group_share_session_timeout_ms"),
    kafka(Section::Groups, "group_streams_assignment_interval_ms"),
    kafka(Section::Groups, "group_streams_assignors"),
    kafka(Section::Groups, "group_streams_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_streams_initial_rebalance_delay_ms"),
    kafka(Section::Groups, "group_streams_max_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_streams_max_session_timeout_ms"),
    kafka(Section::Groups, "group_streams_max_size"),
    kafka(Section::Groups, "group_streams_max_standby_replicas"),
    kafka(Section::Groups, "group_streams_min_heartbeat_interval_ms"),
    kafka(Section::Groups, "group_streams_min_session_timeout_ms"),
    kafka(Section::Groups, "group_streams_num_standby_replicas"),
    kafka(Section::Groups, "group_streams_session_timeout_ms"),
    kafka(Section::Groups, "errors_deadletterqueue_auto_create_topics_enable"),
    kafka(Section::Groups, "errors_deadletterqueue_topic_name_prefix"),
    kafka(Section::Transactions, "transaction_max_timeout_ms"),
    kafka(Section::Transactions, "transactional_id_expiration_ms"),
    kafka(Section::Transactions, "transaction_abort_timed_out_transaction_cleanup_interval_ms"),
    kafka(Section::Transactions, "transaction_remove_expired_transaction_cleanup_interval_ms"),
    kafka(Section::Transactions, "transaction_state_log_num_partitions"),
    kafka(Section::Transactions, "transaction_state_log_replication_factor")
        .in_cluster("at least 3"),
    key(
        Section::Limits,
        "cache_memory_bytes",
        Kind::Bytes { min: 16 * MIB, max: LONG },
        Default::Is("134217728"),
        "The total memory, across all shards, for records that are not yet flushed to segments or \
         are cached for consumers. By default, the cache grows to a third of the host's memory or \
         of the cgroup memory limit, and shrinks under memory pressure. The value shown applies if \
         neither is known. A value that you set does not shrink.",
        |config, value| config.cache_memory_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "request_memory_bytes",
        Kind::Bytes { min: 16 * MIB, max: LONG },
        Default::Is("536870912"),
        "The total memory, across all shards, for in-flight requests and responses. When it is \
         exhausted, the broker applies backpressure: it stops reading from clients until memory \
         is released. The default is capped at a quarter of the memory. With more than eight \
         shards, it grows to 64 MiB per shard, up to an eighth of the memory.",
        |config, value| config.broker.request_memory_bytes = value.number(),
    ),
    kafka(Section::Limits, "max_connections"),
    kafka(Section::Limits, "max_connections_per_ip"),
    Key {
        default: Default::Unset("no overrides"),
        ..kafka(Section::Limits, "max_connections_per_ip_overrides")
    },
    kafka(Section::Limits, "max_connection_creation_rate"),
    kafka(Section::Limits, "connections_max_idle_ms"),
    kafka(Section::Limits, "socket_request_max_bytes"),
    kafka(Section::Limits, "fetch_max_bytes"),
    kafka(Section::Limits, "max_incremental_fetch_session_cache_slots"),
    kafka(Section::Limits, "producer_id_expiration_ms"),
];
