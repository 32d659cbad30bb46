//! The table of Kafka's settings, and its images' variables, that no option implements.
//!
//! A row says when such a setting would change membership, security or retention, and what to write instead. Then a
//! new node refuses to start. Otherwise the setting causes a warning. `outcomes.golden.txt` lists every name. Pure.

use super::jaas::checks_tokens;
use super::node::Node;
use crate::input::word;

pub(crate) struct Row {
    /// Separated by spaces. `*` stands for any text.
    names: &'static str,
    /// Whether ignoring this value on this node would change membership, security or retention.
    pub matters: fn(&str, &Node) -> bool,
    /// What takes its place. Empty for the names that are unknown.
    pub advice: &'static str,
}

const fn row(names: &'static str, matters: fn(&str, &Node) -> bool, advice: &'static str) -> Row {
    Row { names, matters, advice }
}

const fn harmless(names: &'static str, advice: &'static str) -> Row {
    row(names, |_, _| false, advice)
}

const USERS: &str = "the cluster stores its users, so remove it. Set initial_user and \
                     initial_password_file for the first one, and run `chronik-server user create` for the others";
const NO_JAVA: &str = "Java plug-ins cannot run here, so remove it";
const CLIENT_AUTH: &str =
    "replace it with listener.name.NAME.ssl.client.auth for each TLS listener";

/// Java options that restrict TLS.
const JAVA_TLS: [&str; 3] = ["jdk.tls.", "checkRevocation", "java.security.properties"];

/// The first row that fits counts.
const ROWS: &[Row] = &[
    harmless("confluent.* cruise.control.*", "it belongs to another product"),
    row(
        "*listeners.file zookeeper.connect.file opts.file",
        |_, _| true,
        "variables are not read from files, so set the variable without _FILE",
    ),
    // Membership. `quorum` judges the settings that name other nodes.
    harmless("process.roles", "every node is a broker and a controller"),
    harmless(
        "controller.quorum.* zookeeper.* initial.controllers enable.kraft skip.kraft.* kraft.version",
        "nodes find each other through peers, join or discovery_srv",
    ),
    harmless("cluster.id kraft.cluster.id", "the cluster generates its own id, which cluster_id can pin afterwards"),
    harmless("broker.id.generation.* reserved.broker.*", "node_id sets the id, and a node that joins can get a free one"),
    row(
        "controller.listener.names inter.broker.listener.name security.inter.broker.protocol \
         control.plane.listener.name",
        |names, node| node.has_open_raft_port() && word::entries(names).any(|it| node.secures(it)),
        "nodes talk over the Raft port. Secure it with raft.ssl_keystore_location and \
         raft.ssl_truststore_location, or set raft.trusted_network=true if only nodes can reach it",
    ),
    harmless(
        "sasl.mechanism.* inter.broker.user* inter.broker.password* controller.user* controller.password* \
         broker.user broker.password early.start.listeners ssl.endpoint.* sasl.client.* sasl.login.* \
         sasl.oauthbearer.assertion.* sasl.oauthbearer.client.* sasl.oauthbearer.token.* \
         sasl.oauthbearer.scope sasl.oauthbearer.jwt.retriever.class sasl.oauthbearer.header.*",
        "nodes talk over the Raft port, which raft.ssl_keystore_location secures",
    ),
    // Authentication.
    row(
        "listener.name.*.oauthbearer.sasl.jaas.config",
        |line, node| node.has_sasl() && (checks_tokens(line, node) || defines_logins(line, node)),
        "its options are not read, so remove it. The sasl.oauthbearer settings name the issuer's keys, the \
         audience and the claims for the user and the groups. No other claim is checked",
    ),
    row("sasl.jaas.config", |line, node| node.has_sasl() && defines_logins(line, node), USERS),
    row("client.users* client.passwords*", |_, node| node.has_sasl(), USERS),
    row(
        "opts",
        |options, node| {
            (node.has_sasl() && options.contains("java.security.auth.login.config"))
                || (node.has_tls() && JAVA_TLS.iter().any(|it| options.contains(it)))
        },
        "Java options and JAAS files are not read, so remove it. With SASL, set initial_password_file \
         for the first user, and run `chronik-server user create` for the others. With Kerberos, set sasl_kerberos_keytab",
    ),
    harmless("sasl.kerberos.*", "the broker needs no ticket of its own"),
    row(
        "sasl.server.callback.handler.class sasl.oauthbearer.jwt.validator.class",
        |class, node| node.has_sasl() && (!is_of_kafka(class) || class.contains("Unsecured")),
        "Java plug-ins cannot run here, so remove it. Logins are checked against the users of \
         `chronik-server user create`, or against sasl.oauthbearer.jwks.endpoint.url",
    ),
    row(
        "sasl.oauthbearer.clock.skew.seconds",
        |seconds, node| node.has_sasl() && seconds != "30",
        "the tolerance is always 30 seconds, so remove it",
    ),
    harmless("sasl.oauthbearer.jwks.*", "the keys of the issuer are refreshed every minute"),
    harmless("sasl.oauthbearer.allow.unverified.issuer", "the issuer of a token is always verified"),
    harmless("sasl.oauthbearer.scope.claim.name", "ACLs, not scopes, authorize requests"),
    harmless("sasl.server.max.receive.size", "requests before authentication are limited to 12 KiB, or 64 KiB with OAuth or Kerberos"),
    row(
        "connection.failed.authentication.delay.ms",
        |millis, node| node.authenticates() && millis.parse().is_ok_and(|it: u64| it > 100),
        "the delay is always 100 ms, so remove it",
    ),
    row(
        "delegation.token.secret.key delegation.token.master.key",
        |_, node| !node.has("delegation_token_secret_key_file"),
        "save the key in a file, and name that in delegation_token_secret_key_file",
    ),
    row("delegation.token.expiry.time.ms", |it, _| it != "86400000", "a token must be renewed daily, so remove it"),
    row("delegation.token.max.lifetime.ms", |it, _| it != "604800000", "a token lasts 7 days at most, so remove it"),
    harmless("delegation.token.expiry.check.*", "a token is rejected as soon as it expires"),
    // Authorization.
    row(
        "authorizer.class.name",
        |_, _| true,
        "Java plug-ins cannot run here, so replace it with acls_enabled=true, and create its rules with \
         `chronik-server acl create`",
    ),
    row(
        "principal.builder.class",
        |class, _| !is_of_kafka(class),
        "Java plug-ins cannot run here, so remove it. ssl.principal.mapping.rules maps certificates to names",
    ),
    row("*.policy.class.name client.quota.callback.class", |_, _| true, NO_JAVA),
    row(
        "config.providers",
        |_, _| true,
        "placeholders are not resolved, so remove it and write the values, or use options such as \
         ssl_keystore_password_file",
    ),
    harmless("config.providers.* password.encoder.*", "secrets are read from the configuration, or from files that it names"),
    // TLS.
    row(
        "ssl.keystore.type ssl.truststore.type tls.type",
        |kind, node| node.has_tls() && !["JKS", "PKCS12", "PEM"].contains(&&*kind.to_uppercase()),
        "a PEM, PKCS#12 or JKS file is recognised by its content. Convert any other store, and remove it",
    ),
    row(
        "ssl.keystore.key ssl.keystore.certificate.chain ssl.truststore.certificates",
        |_, node| node.has_tls(),
        "move the PEM text into a file, and name that in ssl.keystore.location or ssl.truststore.location",
    ),
    row("ssl.engine.factory.class ssl.provider security.providers", |_, node| node.has_tls(), NO_JAVA),
    harmless("ssl.protocol ssl.*manager.algorithm ssl.secure.random.*", "listeners offer TLS 1.2 and 1.3 with safe ciphers"),
    harmless("ssl.allow.*", "a reload accepts any valid certificate"),
    row("tls.client.auth tls.*.client.auth", |mode, node| node.has_tls() && mode != "none", CLIENT_AUTH),
    row(
        "certificate.password* tls.truststore.file",
        |_, node| node.has_tls(),
        "replace it with ssl.keystore.location, ssl.truststore.location and their passwords",
    ),
    // Retention.
    row(
        "log.cleanup.policy",
        |_, _| true,
        "an empty policy is not supported; write log.cleanup.policy=delete, and log.retention.ms=-1 to keep all records",
    ),
    row("log.cleaner.enable", |it, _| !it.eq_ignore_ascii_case("true"), "compacted topics are always compacted, so remove it"),
    row(
        "log.local.retention.*",
        |limit, _| limit != "-2",
        "remove it, and set it for the cluster with `chronik-server broker config set`",
    ),
    row(
        "log.message.timestamp.difference.max.ms",
        |millis, _| millis != "9223372036854775807",
        "replace it with log.message.timestamp.before.max.ms and log.message.timestamp.after.max.ms",
    ),
    row(
        "remote.log.storage.system.enable",
        |it, node| it.eq_ignore_ascii_case("true") && !node.has("object_store.bucket") && !node.has("object_store.path"),
        "tiered storage needs object_store.backend, and object_store.bucket or object_store.path",
    ),
    harmless("remote.* log.remote.* rsm.* rlmm.* follower.fetch.*", "the object_store options configure tiered storage"),
    harmless("metadata.* internal.metadata.*", "the metadata is in data_dir, and raft.snapshot_threshold bounds its log"),
    harmless(
        "offsets.retention.check.* producer.id.expiration.check.* log.segment.delete.* log.initial.task.*",
        "the broker schedules the removal of expired data itself",
    ),
    // Everything else.
    harmless("*.threads *.threads.per.data.dir num.replica.fetchers", "each core runs one shard, and shards sets their number"),
    harmless("socket.send.buffer.bytes socket.receive.buffer.bytes", "the kernel sizes the buffers, by net.ipv4.tcp_wmem and tcp_rmem"),
    harmless("queued.max.*", "request_memory_bytes bounds the waiting requests"),
    harmless("max.connection*", "max_connections and max_connection_creation_rate apply to all listeners together"),
    harmless("*.min.isr offsets.commit.*", "a write to an internal topic needs a majority of its replicas"),
    harmless("log.flush.*", "every acknowledged record is on disk, except with write caching"),
    harmless("replica.lag.time.max.ms", "isr.max_lag_ms takes its place"),
    harmless("replica.* unclean.leader.*", "Raft replicates, and elects only a leader that has all committed records"),
    harmless("auto.leader.rebalance.enable leader.imbalance.*", "the cluster balances its leaders by itself"),
    harmless("controlled.shutdown.*", "a node always transfers its leaderships when it stops"),
    harmless("broker.heartbeat.* broker.session.*", "raft.heartbeat_interval_ms and raft.election_timeout_ms take its place"),
    harmless("initial.broker.registration.* server.max.startup.*", "bootstrap_timeout_ms limits the wait for the cluster"),
    harmless("inter.broker.protocol.version log.message.format.version unstable.*", "`chronik-server cluster upgrade` raises the format level"),
    harmless(
        "log.cleaner.* log.index.* log.preallocate log.roll.jitter.* compression.*.level",
        "`chronik-server broker config set` changes it, if the reference of Kafka configurations lists an effect",
    ),
    harmless("share.* group.share.*", "share groups are always on, and __consumer_offsets has their state"),
    harmless("group.* offsets.* transaction.* add.partitions.*", "this detail of the coordinators is not configurable"),
    harmless(
        "*.purgatory.* *quota.window.* socket.* controller.performance.* controller.socket.* request.timeout.ms \
         log.dir.failure.* log.message.downconversion.* max.decompressed.* max.request.* max.partition.* telemetry.*",
        "this detail of request handling is not configurable",
    ),
    harmless("jmx.* metric.* metrics.* kafka.metrics.* auto.include.jmx.*", "Prometheus reads the metrics from /metrics"),
    harmless("log4j.* tools.log4j.*", "log_filter sets what is logged"),
    harmless("heap.opts", "cache_memory_bytes and request_memory_bytes bound the memory"),
    harmless("jvm.* gc.* home version debug mounted.conf.dir", "there is no Java here"),
    harmless("bootstrap.servers bootstrap.server brokers", "commands take the brokers from CHRONIK_BOOTSTRAP_SERVER"),
    harmless(
        "security.protocol sasl.mechanism sasl.mechanisms sasl.username sasl.password ssl.ca.location client.listener.name",
        "it configures clients, and commands take such settings from CHRONIK_COMMAND_CONFIG",
    ),
    harmless("create.topics", "`chronik-server topic create` creates topics"),
    // Mistyped names, plug-ins, and later versions of Kafka.
    row("ssl.* tls.* sasl.* security.* listener* ldap.* *authoriz* *.acl* super.* *retention* *cleanup.polic*", |_, _| true, ""),
    harmless(
        "*.sasl.* *.ssl.* *.security.protocol",
        "its prefix is not listener.name.NAME, so it configures another component, such as a metrics reporter",
    ),
];

/// What can follow `listener.name.NAME.` and a mechanism.
const OF_LISTENER: [&str; 7] =
    ["ssl.", "sasl.", "security.", "principal.", "connection", "max.", "num."];

/// None for an unknown name that says nothing about membership, security or retention.
pub(crate) fn row_of(name: &str) -> Option<&'static Row> {
    let ends = name.match_indices('.').map(|(at, _)| &name[at + 1..]);
    let is_key = |end: &&str| OF_LISTENER.iter().any(|it| end.starts_with(it));
    let keys = Vec::from_iter(ends.filter(is_key).filter(|_| name.starts_with("listener.name.")));
    let fits_any = |pattern| fits(pattern, name) || keys.iter().any(|key| fits(pattern, key));
    ROWS.iter().find(|row| row.names.split(' ').any(fits_any))
}

fn fits(pattern: &str, name: &str) -> bool {
    let Some((start, more)) = pattern.split_once('*') else { return name == pattern };
    name.strip_prefix(start).is_some_and(|rest| {
        (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|end| fits(more, end))
    })
}

fn is_of_kafka(class: &str) -> bool {
    class.starts_with("org.apache.kafka.")
}

/// Whether a JAAS line admits clients that this node would not know. `username` is only the broker's own login.
fn defines_logins(line: &str, node: &Node) -> bool {
    let mut users = line.split(['=', ' ', '\t']).filter_map(|it| it.strip_prefix("user_"));
    // A Kerberos line that is skipped is the login of a client.
    let is_module = |it: &&str| it.ends_with("LoginModule") && !it.ends_with("Krb5LoginModule");
    let mut modules = line.split_whitespace().filter(is_module);
    users.any(|user| !node.creates_user(user)) || modules.any(|module| !is_of_kafka(module))
}
