//! What takes the place of each of Kafka's settings that has no effect here.

/// Names, separated by spaces, and what to say of them. `*` stands for any start or end. The first row that fits counts.
const ROWS: &[(&str, &str)] = &[
    ("process.roles", "every node is a broker and a controller"),
    (
        "controller.quorum.* zookeeper.* initial.controllers kraft.cluster.id enable.kraft",
        "nodes find each other through peers, join or discovery_srv",
    ),
    (
        "controller.listener.names inter.broker.listener.name security.inter.broker.protocol sasl.mechanism.* \
         control.plane.* early.start.listeners",
        "nodes talk over the Raft port, which raft.ssl_keystore_location secures",
    ),
    ("cluster.id", "the cluster makes its own id, and cluster_id pins it afterwards"),
    ("*.threads *.threads.per.data.dir num.replica.fetchers", "each core runs one shard, and shards sets their number"),
    ("socket.send.buffer.bytes socket.receive.buffer.bytes", "the kernel sizes the buffers, by net.ipv4.tcp_wmem and tcp_rmem"),
    ("queued.max.*", "request_memory_bytes bounds the waiting requests"),
    ("*.min.isr", "a write to an internal topic needs a majority of its replicas"),
    ("log.flush.*", "every acknowledged record is on disk, unless flush is relaxed"),
    ("replica.lag.time.max.ms", "isr.max_lag_ms takes its place"),
    ("replica.* unclean.leader.election.enable", "Raft replicates, and elects only a leader that has all committed records"),
    ("auto.leader.rebalance.enable leader.imbalance.*", "the cluster balances its leaders by itself"),
    ("controlled.shutdown.*", "a node always hands its leaderships over when it stops"),
    ("broker.heartbeat.* broker.session.*", "raft.heartbeat_interval_ms and raft.election_timeout_ms take its place"),
    ("inter.broker.protocol.version log.message.format.version", "`chronik-server cluster upgrade` raises the format level"),
    ("metadata.log.*", "the metadata is in data_dir"),
    ("remote.log.* rsm.* rlmm.*", "object_store.backend names the bucket"),
    ("log.cleanup.policy", "topics delete old records unless they have cleanup.policy=compact, so set that on each topic"),
    ("log.cleaner.* log.index.* log.message.* log.local.* log.preallocate log.roll.jitter.* log.segment.delete.*", "set it on each topic, with `chronik-server topic alter --config`"),
    ("*.jaas.config client.users client.passwords", "initial_password_file makes the first user, and `chronik-server user create` the others"),
    ("ssl.*.type", "the type of a PEM or PKCS#12 file is recognised by its content"),
    ("ssl.*.filename ssl.*.credentials listener.name.*", "ssl_keystore_location, ssl_keystore_password_file and sasl_enabled_mechanisms hold for all listeners"),
    ("ssl.protocol ssl.enabled.protocols ssl.cipher.suites ssl.endpoint.*", "listeners offer TLS 1.2 and 1.3 with safe ciphers"),
    ("delegation.token.secret.key", "delegation_token_secret_key_file takes its place"),
    ("principal.builder.class", "ssl_principal_mapping_rules makes names of certificates"),
    ("share.* group.share.*", "share groups are always on, and __consumer_offsets has their state"),
    ("jmx.* metric.* metrics.* kafka.metrics.*", "Prometheus reads the metrics from /metrics"),
    ("log4j.* tools.log4j.*", "log_filter sets what is logged"),
    ("heap.opts", "cache_memory_bytes and request_memory_bytes bound the memory"),
    ("opts jvm.* gc.* home version debug", "there is no Java here"),
    ("bootstrap.servers bootstrap.server brokers", "commands take the brokers from CHRONIK_BOOTSTRAP_SERVER"),
    ("create.topics", "`chronik-server topic create` creates topics"),
    ("confluent.*", "it belongs to another product"),
];

pub fn of(name: &str) -> Option<&'static str> {
    let fits = |pattern: &str| match pattern.split_once('*') {
        Some((start, end)) => name.starts_with(start) && name.ends_with(end),
        None => name == pattern,
    };
    ROWS.iter().find(|(patterns, _)| patterns.split(' ').any(fits)).map(|(_, advice)| *advice)
}
