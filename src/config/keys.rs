//! The table of all options, in the order of the reference.

mod kept;
mod object_store;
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
pub const GOSSIP_PORT: u16 = 7946;

/// Every option.
pub static KEYS: &[Key] = &ALL;

const PARTS: [&[Key]; 5] = [BROKER, kept::KEYS, security::KEYS, object_store::KEYS, OPERATIONS];
static ALL: [Key; PARTS[0].len()
    + PARTS[1].len()
    + PARTS[2].len()
    + PARTS[3].len()
    + PARTS[4].len()] = joined(&PARTS);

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
        "The broker's id, as clients see it. It is stored in the data folder at the first start; a \
         later start with another id is refused.",
        |config, value| config.node_id = value.number(),
    )
    .in_cluster(
        "the id of the peer whose address has the name of this machine; without a list, the pod's number + 1, the \
         number that the advertised name ends with, or the last byte of the node's address",
    ),
    key(
        Section::Node,
        "advertised_addr",
        Kind::Host,
        Default::Unset("clients get the address to which they connected"),
        "The host name or address at which clients connect. Set it when clients reach this broker \
         through a name, a proxy or a container's published port.",
        |config, value| config.advertised_addr = Some(value.text()),
    )
    .in_cluster(
        "the address of this node among the peers; without a list, the name of this machine",
    ),
    key(
        Section::Node,
        "advertised_port",
        Kind::Integer { min: 1, max: 65_535 },
        Default::Unset("the port that the broker listens on"),
        "The port at which clients connect.",
        |config, value| config.advertised_port = Some(value.number()),
    )
    .in_cluster("the port of this node among the peers"),
    Key { name: "rack", aliases: &["broker_rack"], ..kafka(Section::Node, "broker_rack") },
    key(
        Section::Node,
        "kafka_port",
        Kind::Integer { min: 0, max: 65_535 },
        Default::Is("9092"),
        "The port for Kafka clients, metrics and health. 0 selects a free port and prints it.",
        |config, value| config.kafka_port = value.number(),
    )
    .in_cluster("the port of this node among the peers"),
    key(
        Section::Node,
        "bind_addr",
        Kind::Address,
        Default::Is("0.0.0.0"),
        "The address to listen on. 0.0.0.0 means every address of this machine, IPv6 included.",
        |config, value| config.bind_addr = value.address(),
    ),
    key(
        Section::Node,
        "admin_port",
        Kind::Integer { min: 0, max: 65_535 },
        Default::Unset("there is no separate port for metrics and health"),
        "A separate port for metrics and health. 0 selects a free port and prints it.",
        |config, value| config.admin_port = Some(value.number()),
    ),
    key(
        Section::Node,
        "admin_addr",
        Kind::Address,
        Default::Unset("that of the Kafka port"),
        "The address of the admin port, such as 127.0.0.1 or one in a private network.",
        |config, value| config.admin_addr = Some(value.address()),
    ),
    key(
        Section::Node,
        "http_on_kafka_port",
        Kind::Bool,
        Default::Is("true"),
        "Whether the Kafka port answers HTTP requests for metrics, health and the console too.",
        |config, value| config.http_on_kafka_port = value.flag(),
    ),
    key(
        Section::Node,
        "console",
        Kind::Bool,
        Default::Is("true"),
        "Whether the ports that answer HTTP serve the console and its JSON interface, which can \
         read and write records. Set it alike on all nodes.",
        |config, value| config.console = value.flag(),
    ),
    key(
        Section::Node,
        "http_hosts",
        Kind::Hosts,
        Default::Unset("no other names"),
        "Other host names that HTTP requests may use. IP addresses, this machine's host name, \
         localhost and advertised_addr always work. Any other name is refused, because a web page \
         could send it from a browser in this network (DNS rebinding). Metrics and health answer \
         under any name unless this is set.",
        |config, value| {
            config.http_hosts = value.text().split(',').map(|host| host.trim().into()).collect();
        },
    ),
    key(
        Section::Node,
        "data_dir",
        Kind::Path,
        Default::Is("./data"),
        "The folder for all data of this broker. Only one process can use it at a time. \
         CHRONIK_DEFAULT_DATA_DIR replaces the default: the systemd unit sets it to /var/lib/chronik, and \
         the image to /data. A node whose records are in that folder stays there until they are moved.",
        |config, value| config.data_dir = value.text().into(),
    ),
    key(
        Section::Node,
        "more_data_dirs",
        Kind::Folders,
        Default::Unset("all data is in data_dir"),
        "Further data folders, each on a disk of its own. Logs and new partitions are spread over all folders. \
         They must exist. A folder can be added, and its path may change, but the node does not start without one that it has used.",
        |config, value| {
            config.more_data_dirs = value.text().split(',').map(|path| path.trim().into()).collect();
        },
    ),
    key(
        Section::Node,
        "shards",
        Kind::Integer { min: 1, max: 1_024 },
        Default::Unset("one per CPU that this process may use, at most its CPU quota rounded up"),
        "How many shards to run. Each shard is one thread with its own log and listener. The \
         number may change between starts.",
        |config, value| config.shards = Some(value.number()),
    ),
    key(
        Section::Node,
        "partitions_per_shard",
        Kind::Integer { min: 1, max: 1_024 },
        Default::Is("8"),
        "The most partitions of a new topic that share one shard of their leader. A request costs one disk \
         write for each shard that it reaches. With 1, they are spread over all shards: choose that if one \
         core cannot carry so many partitions. The node that is asked to create the topic decides.",
        |config, value| config.partitions_per_shard = value.number(),
    ),
    key(
        Section::Node,
        "io_backend",
        Kind::Choice(&["auto", "io_uring", "epoll"]),
        Default::Is("auto"),
        "How shards use sockets and files. `auto` takes io_uring where it works, and epoll elsewhere. \
         With `io_uring` the broker does not start without it. Both give the same durability.",
        |config, value| config.io_backend = value.word(&IO_BACKEND),
    ),
    key(
        Section::Cluster,
        "enabled",
        Kind::Bool,
        Default::Unset("true if there are peers, or a way to find them"),
        "Whether this node belongs to a cluster. With false it stands alone and ignores the peers.",
        |config, value| config.enabled = Some(value.flag()),
    ),
    key(
        Section::Cluster,
        "cluster_name",
        Kind::Text,
        Default::Is("chronik"),
        "The name of the cluster, the same on every node. Different names keep clusters apart whose \
         nodes can reach each other.",
        |config, value| config.cluster_name = value.text(),
    ),
    key(
        Section::Cluster,
        "peers",
        Kind::Peers,
        Default::Unset("this node stands alone"),
        "The nodes of the cluster, this one included; the list must be the same on every node. In \
         this file each node has a table: its id, its Kafka address, which clients get, and its port \
         for the other nodes, by default the Kafka port + 1.",
        |config, value| config.peers = value.peers(),
    ),
    key(
        Section::Cluster,
        "network.round_trip_ms",
        Kind::Millis { min: 1, max: ROUND_TRIP_MAX.as_millis() as i64 },
        Default::Is("1"),
        "The longest round trip between two nodes, the same on all of them. Set it if they are in several \
         datacentres: the timings of gossip, elections, transactions and catching up follow from it.",
        |config, value| config.replication.timings = Timings::for_round_trip(value.millis()),
    ),
    key(
        Section::Cluster,
        "replication.catch_up_bytes_per_s",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("0"),
        "How much this node sends in a second to replicas that catch up or move, beyond what clients write to their \
         partitions. 0 is no limit. Replicas for which clients wait are never limited.",
        |config, value| config.replication.catch_up_bytes_per_second = value.number(),
    ),
    key(
        Section::Cluster,
        "raft.election_timeout_ms",
        Kind::Millis { min: 50, max: 60_000 },
        Default::Is("1000"),
        "After so long without a sign of a partition's leader its replicas elect another one. With less than \
         1000, a busy machine may be taken for a dead one. A process that has ended is replaced at once. The \
         default grows to 20 times network.round_trip_ms, and less than 10 times that is refused.",
        |config, value| config.replication.election_timeout = value.millis(),
    ),
    key(
        Section::Cluster,
        "raft.heartbeat_interval_ms",
        Kind::Millis { min: 10, max: 10_000 },
        Default::Is("200"),
        "How often leaders give a sign. At most a third of raft.election_timeout_ms.",
        |config, value| config.replication.heartbeat_interval = value.millis(),
    ),
    key(
        Section::Cluster,
        "raft.snapshot_threshold",
        Kind::Integer { min: 1, max: 1_000_000 },
        Default::Is("512"),
        "Changes of the metadata between two snapshots of them. A start reads the changes after the last \
         snapshot one by one.",
        |config, value| config.replication.snapshot_threshold = value.number(),
    ),
    key(
        Section::Cluster,
        "isr.max_lag_ms",
        Kind::Millis { min: 100, max: INT },
        Default::Is("10000"),
        "A replica that has been behind its leader for longer is not in sync: it does not count for \
         min_insync_replicas.",
        |config, value| config.replication.lag_max = value.millis(),
    ),
    key(
        Section::Cluster,
        "isr.max_lag_entries",
        Kind::Integer { min: 1, max: LONG },
        Default::Is("10000"),
        "A replica that lacks more record batches than this is not in sync either.",
        |config, value| config.replication.lag_max_entries = value.number(),
    ),
    key(
        Section::Cluster,
        "isr.check_interval_ms",
        Kind::Millis { min: 10, max: 60_000 },
        Default::Is("500"),
        "How often leaders look which replicas are in sync. Not more than isr.max_lag_ms.",
        |config, value| config.replication.lag_check_interval = value.millis(),
    ),
    key(
        Section::Cluster,
        "heal.replace_nodes",
        Kind::Bool,
        Default::Is("true"),
        "A node with an empty data folder takes the place of the member with its id, once that has been silent for \
         30 seconds and no partition needs it. A pod that was removed joins again as a new node.",
        |config, value| config.healing.replace_nodes = value.flag(),
    ),
    key(
        Section::Cluster,
        "heal.refill_replicas",
        Kind::Bool,
        Default::Is("true"),
        "A damaged replica on this node is deleted and copied again, while the other replicas are healthy.",
        |config, value| config.healing.refill_replicas = value.flag(),
    ),
    key(
        Section::Cluster,
        "heal.scan_rate_bytes",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("4194304"),
        "How much of its segments this node reads in a second, in the background, to find damage. 0 switches that off.",
        |config, value| config.healing.scan_bytes_per_second = value.number(),
    ),
    key(
        Section::Cluster,
        "rack.repair",
        Kind::Bool,
        Default::Is("false"),
        "Replicas move to racks that have none of their partition, once those have been up for five minutes. This \
         also undoes assignments that you have chosen.",
        |config, value| config.healing.repair_racks = value.flag(),
    ),
    key(
        Section::Cluster,
        "bootstrap",
        Kind::Choice(&["false", "true", "manual"]),
        Default::Is("false"),
        "`true`: this node founds a cluster alone, without a list of peers, and others join it with \
         `join`. If `join` is set here too, all nodes at these addresses must answer first, and none may \
         have a cluster: then a node that has lost its data folder never founds a second one. `manual`: it \
         waits for `chronik-server cluster init` or `cluster join`, and founds with its peers if it has any. A \
         later start with the same data folder founds nothing.",
        |config, value| config.bootstrap = value.word(&BOOTSTRAP),
    ),
    key(
        Section::Cluster,
        "force_bootstrap",
        Kind::Bool,
        Default::Is("false"),
        "The last resort after most nodes of a cluster are lost for good: this one goes on alone with what it \
         has. It refuses if any other node answers, says what is lost, and asks for the id of the cluster on \
         the terminal.",
        |config, value| config.force_bootstrap = value.flag(),
    ),
    key(
        Section::Cluster,
        "join",
        Kind::Addresses(RAFT_PORT),
        Default::Unset("this node founds a cluster with its peers, or stands alone"),
        "The Raft addresses of one or more nodes of a cluster: this node joins it, and the other nodes \
         need no change. Port 7946 means gossip unless a Raft port answers there. Without bootstrap_expect this \
         node never founds a cluster. Leave it set for later starts. The flag can be repeated.",
        |config, value| config.join = value.text().split(',').map(str::to_owned).collect(),
    ),
    key(
        Section::Cluster,
        "discovery_srv",
        Kind::Host,
        Default::Unset("nodes are not looked for in DNS"),
        "A domain whose service records `_chronik-raft._tcp` (SRV) name the Raft port of each node. The \
         nodes found a cluster when bootstrap_expect of them have found each other, and later ones join \
         it. `_raft._tcp` is tried if there are no such records. A name that starts with an underscore is used as \
         it is.",
        |config, value| config.discovery_srv = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "dns_server",
        Kind::Socket(53),
        Default::Unset("the servers in /etc/resolv.conf"),
        "The server that knows the records of discovery_srv and the names in them, for example Consul on port \
         8600.",
        |config, value| config.dns_server = value.text().parse().ok(),
    ),
    key(
        Section::Cluster,
        "gossip.bind",
        Kind::Socket(GOSSIP_PORT),
        Default::Unset("0.0.0.0:7946 if gossip.join is set"),
        "Where this node listens for gossip (UDP): the nodes tell each other of all the others, and notice within \
         two seconds when one is gone.",
        |config, value| config.gossip_bind = value.text().parse().ok(),
    ),
    key(
        Section::Cluster,
        "gossip.join",
        Kind::Addresses(GOSSIP_PORT),
        Default::Unset("others must name this node"),
        "The gossip addresses of one or more nodes, best the same list on every node. As long as nobody has \
         answered at one of them, no cluster is founded.",
        |config, value| config.gossip_join = value.text().split(',').map(str::to_owned).collect(),
    ),
    key(
        Section::Cluster,
        "gossip.key",
        Kind::Secret,
        Default::Unset("gossip is not signed, and anybody who reaches its port can take part"),
        "What all nodes of the cluster share: gossip that was not signed with it has no effect. \
         It has no flag, which the process list would show.",
        |config, value| config.gossip_key = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "gossip.key_file",
        Kind::Path,
        Default::Unset("gossip.key applies"),
        "A file whose first line is the gossip key, of at least 16 characters.",
        |config, value| config.gossip_key_file = Some(value.text().into()),
    ),
    key(
        Section::Cluster,
        "retry_join",
        Kind::Search,
        Default::Unset("nodes are not looked for elsewhere"),
        "Where other nodes are: their Raft addresses, or a provider that knows them, `provider=aws tag_key=KEY \
         tag_value=VALUE` or `provider=k8s label_selector=LABEL=VALUE`. With bootstrap_expect so many nodes found a \
         cluster; without it this node only joins one. `true` keeps trying to `join`, which happens anyway. \
         Addresses are read as in `join`, and the flag can be repeated for them.",
        |config, value| config.retry_join = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "discovery",
        Kind::Text,
        Default::Unset("this node registers nowhere"),
        "For development: the URL of a new folder in a server for the discovery protocol of etcd. Its entry \
         `_config/size` says how many nodes found the cluster.",
        |config, value| config.discovery = Some(value.text()),
    ),
    key(
        Section::Cluster,
        "bootstrap_expect",
        Kind::Integer { min: 1, max: 255 },
        Default::Unset(
            "gossip.join requires it; with discovery_srv, all nodes of the records found the cluster, at least \
             three, once the records have been the same for their TTL and ten seconds",
        ),
        "How many nodes found the cluster, the same on every node. None is founded until all of them have \
         found each other.",
        |config, value| config.bootstrap_expect = Some(value.number()),
    ),
    Key {
        aliases: &["bootstrap_timeout"],
        ..key(
            Section::Cluster,
            "bootstrap_timeout_ms",
            Kind::Millis { min: 1, max: LONG },
            Default::Unset("it waits for as long as it takes"),
            "A node that belongs to no cluster after this time ends with exit code 5. The flag alone means 30s.",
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
    kafka(Section::Topics, "min_insync_replicas").in_cluster("more than half of replication_factor"),
    kafka(Section::Topics, "message_max_bytes"),
    kafka(Section::Topics, "compression_type"),
    kafka(Section::Topics, "log_message_timestamp_type"),
    kafka(Section::Topics, "log_segment_bytes"),
    kafka(Section::Topics, "log_roll_ms"),
    kafka(Section::Topics, "log_retention_ms"),
    kafka(Section::Topics, "log_retention_bytes"),
    kafka(Section::Topics, "log_retention_check_interval_ms"),
    kafka(Section::Topics, "log_cleaner_backoff_ms"),
    kafka(Section::Topics, "log_cleaner_dedupe_buffer_size"),
    key(
        Section::Durability,
        "flush",
        Kind::Choice(&["always", "relaxed"]),
        Default::Is("always"),
        "When a produce request is acknowledged. `always`: when its records are durable on disk. \
         `relaxed`: as soon as they are queued for the disk; a crash can lose them.",
        |config, value| config.acknowledge = value.word(&ACKNOWLEDGE),
    ),
    key(
        Section::Durability,
        "wal_sync",
        Kind::Choice(&["auto", "dsync", "fdatasync"]),
        Default::Is("auto"),
        "How the write-ahead log is made durable: O_DSYNC writes, or writes followed by fdatasync. \
         `auto` measures both and selects the faster.",
        |config, value| config.wal_flush = value.word(&WAL_FLUSH),
    ),
    key(
        Section::Durability,
        "wal_budget_bytes",
        Kind::Bytes { min: 64 * MIB, max: LONG },
        Default::Is("1073741824"),
        "The disk space of the write-ahead logs of all shards together. It is allocated in \
         advance, so that the log never runs out of space. With more than two shards the default is 512 MiB \
         for each, but at most a twentieth of the disk and a quarter of its free space.",
        |config, value| config.wal_budget_bytes = value.number(),
    ),
    key(
        Section::Durability,
        "staged_min_bytes",
        Kind::Bytes { min: 4_232, max: INT },
        Default::Is("131072"),
        "Batches of at least this size are written only once, directly to their segment. Smaller \
         ones are first written to the write-ahead log.",
        |config, value| config.staged_min_bytes = value.number(),
    ),
    key(
        Section::Durability,
        "disk_reserve_bytes",
        Kind::Bytes { min: 0, max: LONG },
        Default::Is("1073741824"),
        "If less disk space is free, writes are refused with a retriable error. Reads, deletions \
         and retention continue.",
        |config, value| config.disk_reserve_bytes = value.number(),
    ),
    kafka(Section::Groups, "group_min_session_timeout_ms"),
    kafka(Section::Groups, "group_max_session_timeout_ms"),
    kafka(Section::Groups, "group_initial_rebalance_delay_ms"),
    kafka(Section::Groups, "group_max_size"),
    kafka(Section::Groups, "offsets_topic_num_partitions"),
    kafka(Section::Groups, "offsets_topic_replication_factor").in_cluster("replication_factor"),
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
    kafka(Section::Transactions, "transaction_max_timeout_ms"),
    kafka(Section::Transactions, "transactional_id_expiration_ms"),
    kafka(Section::Transactions, "transaction_abort_timed_out_transaction_cleanup_interval_ms"),
    kafka(Section::Transactions, "transaction_remove_expired_transaction_cleanup_interval_ms"),
    kafka(Section::Transactions, "transaction_state_log_num_partitions"),
    kafka(Section::Transactions, "transaction_state_log_replication_factor").in_cluster("replication_factor"),
    key(
        Section::Limits,
        "cache_memory_bytes",
        Kind::Bytes { min: 16 * MIB, max: LONG },
        Default::Is("134217728"),
        "Memory of all shards together for recent records: those not yet in segment files, and \
         those cached for consumers. With more than two shards the default is 64 MiB for each, but at most an \
         eighth of the machine's memory. Under a memory limit it is at most an eighth of that limit.",
        |config, value| config.cache_memory_bytes = value.number(),
    ),
    key(
        Section::Limits,
        "request_memory_bytes",
        Kind::Bytes { min: 16 * MIB, max: LONG },
        Default::Is("536870912"),
        "Memory of all shards together for requests and their answers. When it is used up, the \
         broker stops reading from its clients until some is free. Under a memory limit the default is \
         at most a quarter of it.",
        |config, value| config.request_memory_bytes = value.number(),
    ),
    kafka(Section::Limits, "max_connections"),
    kafka(Section::Limits, "max_connections_per_ip"),
    Key {
        default: Default::Unset("no address has a limit of its own"),
        ..kafka(Section::Limits, "max_connections_per_ip_overrides")
    },
    kafka(Section::Limits, "max_connection_creation_rate"),
    kafka(Section::Limits, "connections_max_idle_ms"),
    kafka(Section::Limits, "socket_request_max_bytes"),
    kafka(Section::Limits, "fetch_max_bytes"),
    kafka(Section::Limits, "max_incremental_fetch_session_cache_slots"),
    kafka(Section::Limits, "producer_id_expiration_ms"),
];

const OPERATIONS: &[Key] = &[
    key(
        Section::Operations,
        "consumer_lag_series_max",
        Kind::Integer { min: 0, max: 1_000_000 },
        Default::Is("10000"),
        "The maximum number of consumer lag series in /metrics, one for each group and partition. \
         Further ones are only counted; 0 shows none.",
        |config, value| config.consumer_lag_series_max = value.number(),
    ),
    key(
        Section::Operations,
        "partition_series_max",
        Kind::Integer { min: 0, max: LONG },
        Default::Unset("all partitions have series"),
        "The maximum number of series of single partitions in /metrics; each partition has twelve. \
         The sums for the node always count all partitions.",
        |config, value| config.partition_series_max = Some(value.number()),
    ),
    key(
        Section::Operations,
        "kafka_environment",
        Kind::Bool,
        Default::Is("false"),
        "Whether the KAFKA_ variables of Kafka's container images take effect. They overrule the file, and \
         yield to CHRONIK_ variables and flags.",
        |config, value| config.kafka_environment = value.flag(),
    ),
    Key {
        environment: &["RUST_LOG"],
        ..key(
            Section::Operations,
            "log_filter",
            Kind::Text,
            Default::Is("info"),
            "The log level, or a list such as `info,chronik_wal=debug`. SIGHUP reloads it from the \
             configuration file.",
            |config, value| config.log_filter = value.text(),
        )
    },
];
