//! The broker configurations that clients, tools and test suites ask for, of the 316 of Kafka 4.1.
//! Constant data.
//!
//! Each row is the only declaration of its configuration: DescribeConfigs and AlterConfigs, the
//! options of the configuration file that are Kafka's, their flags and the references use its type,
//! default, rule and documentation. A dynamic configuration without effect can be set and is then
//! described, as in Kafka; its row says why it has no effect.

use super::definition::{Definition, Effect, Rule, Type};
use Rule::{Any, AtLeast, Between, Fraction, OneOf};
use Type::{Boolean, Class, Double, Int, List, Long, Short, String};

/// A broker configuration and who may change it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BrokerKey {
    pub definition: Definition,
    pub mode: Mode,
    /// Keys whose values apply if this one is not set, in order; begins with the key itself.
    pub chain: &'static [&'static str],
}

/// How a broker configuration can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Read at the start only.
    ReadOnly,
    /// Kafka can change it at run time, but this broker reads it at the start: it is described as
    /// changeable, and changes are refused.
    Fixed,
    /// Can be changed at run time for one broker, but not for all together.
    PerBroker,
    /// Can be changed at run time for one broker or for all together.
    ClusterWide,
}

use Mode::{ClusterWide, Fixed, PerBroker, ReadOnly};

const THREADS: Effect = Effect::None("each CPU runs one shard, whatever the number of threads");
const COMPACTION: Effect = Effect::None("the cleaner chooses the size of its buffers itself");
const DURABLE: Effect =
    Effect::None("records are fsynced before they are acknowledged, except with write caching");
const TOPIC_ONLY: Effect =
    Effect::None("it is the default of a topic key that has no effect itself");
const TIERED: Effect =
    Effect::None("the options of the section object_store govern tiered storage");
const KERBEROS: Effect = Effect::None("the broker needs no ticket of its own");
const MAX: Option<&str> = Some("9223372036854775807");
const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/// By name.
#[rustfmt::skip]
pub(crate) static BROKER_KEYS: &[BrokerKey] = &[
    row("address.change.leader.delay.ms", Long, Some("60000"), Between(0, 600_000), ClusterWide, "For how long a node leads only if no other replica can, after its IP address has changed. Clients use its old address until their DNS caches expire. The default covers 30 seconds in CoreDNS and 30 in Java. Specific to Chronik."),
    row("advertised.listeners", List, None, Any, ReadOnly, "The listener addresses that the broker advertises to clients."),
    row("authorizer.class.name", String, Some(""), Any, ReadOnly, "The class name of the authorizer. Empty means that authorization is disabled."),
    row("auto.balance.bytes.per.second", Long, Some("33554432"), AtLeast(1024), ClusterWide, "The rate at which all of the balancer's reassignments together copy stored records. Give all nodes the same value. Specific to Chronik."),
    row("auto.balance.enable", Boolean, Some("false"), Any, ClusterWide, "Whether the controller balances replicas by count and disk use, and leaders by traffic. Give all nodes the same value. Specific to Chronik."),
    row("auto.create.topics.enable", Boolean, Some("true"), Any, ReadOnly, "Whether to create a topic automatically when a client first requests its metadata."),
    row("background.threads", Int, Some("10"), AtLeast(1), ClusterWide, "The number of threads for background tasks.").without(THREADS),
    row("broker.id", Int, Some("-1"), Any, ReadOnly, "The broker ID; a synonym of node.id."),
    row("broker.rack", String, None, Any, ReadOnly, "The broker's rack or availability zone, for rack awareness: the replicas of a partition are distributed across racks."),
    row("compression.gzip.level", Int, Some("-1"), Rule::GzipLevel, ClusterWide, "The default for the topic configuration compression.gzip.level."),
    row("compression.lz4.level", Int, Some("9"), Between(1, 17), ClusterWide, "The default for the topic configuration compression.lz4.level."),
    row("compression.type", String, Some("producer"), OneOf(CODECS), ClusterWide, "The default compression codec of stored batches; a topic's compression.type overrides it. `producer` retains the producer's codec."),
    row("compression.zstd.level", Int, Some("3"), Between(-131_072, 22), ClusterWide, "The default for the topic configuration compression.zstd.level."),
    row("connections.max.idle.ms", Long, Some("600000"), AtLeast(1000), ReadOnly, "The time after which the broker closes an idle connection."),
    row("cordoned.log.dirs", List, Some(""), Any, PerBroker, "The data directories that get no new replicas, as absolute paths, or * for all. A node whose directories are all cordoned gets none."),
    row("dead.node.reassignment.delay.ms", Long, Some("-1"), AtLeast(-1), ClusterWide, "How long a node can be unreachable before its replicas are reassigned to other nodes; -1 disables this. The default is 900000 in clusters created by release 0.3.0 or later. It can only be set cluster-wide. Specific to Chronik."),
    row("default.replication.factor", Int, Some("1"), Between(1, 32_767), ReadOnly, "The default replication factor of new topics."),
    row("delete.topic.enable", Boolean, Some("true"), Any, ReadOnly, "Whether topics can be deleted."),
    row("errors.deadletterqueue.auto.create.topics.enable", Boolean, Some("false"), Any, ClusterWide, "Whether to create the dead-letter topic of a share group when it is first needed."),
    row("errors.deadletterqueue.topic.name.prefix", String, Some("dlq."), Any, ClusterWide, "The prefix that the name of a dead-letter topic must have."),
    row("fetch.max.bytes", Int, Some("57671680"), AtLeast(1024), ReadOnly, "The maximum size of a fetch response, even if the client requests more."),
    row("follower.fetch.last.tiered.offset.enable", Boolean, Some("false"), Any, ClusterWide, "Whether a new replica skips the records in tiered storage.").without(TIERED),
    row("follower.replication.throttled.rate", Long, MAX, AtLeast(0), ClusterWide, "The maximum fetch rate of throttled followers, in bytes per second."),
    row("group.consumer.assignment.interval.ms", Int, Some("0"), Between(0, 15_000), ClusterWide, "The minimum interval between assignment updates of a group that uses the consumer protocol (KIP-848). Apache Kafka's default is 1000."),
    row("group.consumer.assignors", List, Some("uniform,range"), OneOf(&["uniform", "range"]), ReadOnly, "The server-side assignors available to groups that use the consumer protocol (KIP-848). The first is the default."),
    row("group.consumer.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The heartbeat interval of group members that use the consumer protocol (KIP-848)."),
    row("group.consumer.max.heartbeat.interval.ms", Int, Some("15000"), AtLeast(1), ReadOnly, "The maximum value of a group's consumer.heartbeat.interval.ms."),
    row("group.consumer.max.session.timeout.ms", Int, Some("60000"), AtLeast(1), ReadOnly, "The maximum value of a group's consumer.session.timeout.ms."),
    row("group.consumer.max.size", Int, Some("2147483647"), AtLeast(1), ReadOnly, "The maximum number of members in a group that uses the consumer protocol (KIP-848)."),
    row("group.consumer.migration.policy", String, Some("bidirectional"), OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]), ReadOnly, "Whether a non-empty group can migrate from the classic protocol to the consumer protocol (upgrade) and back (downgrade)."),
    row("group.consumer.min.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The minimum value of a group's consumer.heartbeat.interval.ms."),
    row("group.consumer.min.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The minimum value of a group's consumer.session.timeout.ms."),
    row("group.consumer.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The session timeout of the consumer protocol (KIP-848): a member that sends no heartbeat for this long is removed from its group."),
    row("group.coordinator.cached.buffer.max.bytes", Int, Some("1048588"), AtLeast(524_288), ClusterWide, "The maximum size of a buffer that the group coordinator caches for reuse.").without(Effect::None("the coordinator keeps no such buffer")),
    row("group.initial.rebalance.delay.ms", Int, Some("400"), AtLeast(0), ReadOnly, "How long the coordinator waits for more consumers to join an empty group before the first rebalance. Apache Kafka's default is 3000."),
    row("group.max.session.timeout.ms", Int, Some("1800000"), AtLeast(1), ReadOnly, "The maximum session timeout that a member of a classic group can request."),
    row("group.max.size", Int, Some("2147483647"), AtLeast(1), ReadOnly, "The maximum number of members in a classic consumer group."),
    row("group.min.session.timeout.ms", Int, Some("6000"), AtLeast(1), ReadOnly, "The minimum session timeout that a member of a classic group can request."),
    row("group.share.assignment.interval.ms", Int, Some("0"), Between(0, 15_000), ClusterWide, "The minimum interval between assignment updates of a share group. Apache Kafka's default is 1000."),
    row("group.share.assignors", List, Some("simple"), OneOf(&["simple"]), ReadOnly, "The assignor of share groups."),
    row("group.share.delivery.count.limit", Int, Some("5"), Between(2, 25), ReadOnly, "How often a share group delivers a record before it gives up."),
    row("group.share.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The heartbeat interval of a share group's members."),
    row("group.share.max.delivery.count.limit", Int, Some("10"), Between(2, 25), ReadOnly, "The maximum value of a group's share.delivery.count.limit."),
    row("group.share.max.heartbeat.interval.ms", Int, Some("15000"), AtLeast(1), ReadOnly, "The maximum value of a group's share.heartbeat.interval.ms."),
    row("group.share.max.partition.max.record.locks", Int, Some("4000"), Between(100, 10_000), ReadOnly, "The maximum value of a group's share.partition.max.record.locks."),
    row("group.share.max.record.lock.duration.ms", Int, Some("60000"), Between(1000, 3_600_000), ReadOnly, "The maximum value of a group's share.record.lock.duration.ms."),
    row("group.share.max.session.timeout.ms", Int, Some("60000"), AtLeast(1), ReadOnly, "The maximum value of a group's share.session.timeout.ms."),
    row("group.share.max.share.sessions", Int, Some("2000"), AtLeast(1), ReadOnly, "The maximum number of share sessions on a node."),
    row("group.share.max.size", Int, Some("200"), Between(1, 1000), ReadOnly, "The maximum number of members in a share group."),
    row("group.share.min.delivery.count.limit", Int, Some("2"), Between(2, 25), ReadOnly, "The minimum value of a group's share.delivery.count.limit."),
    row("group.share.min.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The minimum value of a group's share.heartbeat.interval.ms."),
    row("group.share.min.partition.max.record.locks", Int, Some("100"), Between(100, 10_000), ReadOnly, "The minimum value of a group's share.partition.max.record.locks."),
    row("group.share.min.record.lock.duration.ms", Int, Some("15000"), Between(1000, 3_600_000), ReadOnly, "The minimum value of a group's share.record.lock.duration.ms."),
    row("group.share.min.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The minimum value of a group's share.session.timeout.ms."),
    row("group.share.partition.max.record.locks", Int, Some("2000"), Between(100, 10_000), ReadOnly, "The maximum distance from a share group's first unfinished record in a partition to the last delivered one."),
    row("group.share.record.lock.duration.ms", Int, Some("30000"), Between(1000, 3_600_000), ReadOnly, "How long a member of a share group holds a record before it is delivered again."),
    row("group.share.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The time without a heartbeat after which a member is removed from its share group."),
    row("group.streams.assignment.interval.ms", Int, Some("1000"), Between(0, 15_000), ClusterWide, "The minimum interval between assignment updates of a streams group."),
    row("group.streams.assignors", List, Some("sticky"), OneOf(&["sticky"]), ReadOnly, "The assignor of streams groups."),
    row("group.streams.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The heartbeat interval of a streams group's members."),
    row("group.streams.initial.rebalance.delay.ms", Int, Some("3000"), AtLeast(0), ReadOnly, "How long an empty streams group waits for more members before it assigns tasks."),
    row("group.streams.max.heartbeat.interval.ms", Int, Some("15000"), AtLeast(1), ReadOnly, "The maximum value of a group's streams.heartbeat.interval.ms."),
    row("group.streams.max.session.timeout.ms", Int, Some("60000"), AtLeast(1), ReadOnly, "The maximum value of a group's streams.session.timeout.ms."),
    row("group.streams.max.size", Int, Some("2147483647"), AtLeast(1), ReadOnly, "The maximum number of members in a streams group."),
    row("group.streams.max.standby.replicas", Int, Some("2"), Between(0, 100), ReadOnly, "The maximum value of a group's streams.num.standby.replicas."),
    row("group.streams.min.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The minimum value of a group's streams.heartbeat.interval.ms."),
    row("group.streams.min.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The minimum value of a group's streams.session.timeout.ms."),
    row("group.streams.num.standby.replicas", Int, Some("0"), Between(0, 100), ReadOnly, "The number of standby replicas for each stateful task of a streams group."),
    row("group.streams.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The time without a heartbeat after which a member is removed from its streams group."),
    row("leader.racks", List, Some(""), Rule::Racks, ClusterWide, "The preferred racks for leaders: the default for the topic configuration leader.racks, which also applies to internal topics and the controller. It can only be set cluster-wide. Specific to Chronik."),
    row("leader.replication.throttled.rate", Long, MAX, AtLeast(0), ClusterWide, "The maximum rate at which leaders send to throttled followers, in bytes per second."),
    row("listeners", List, Some("PLAINTEXT://:9092"), Any, Fixed, "The addresses on which this broker listens."),
    row("log.cleaner.backoff.ms", Long, Some("15000"), AtLeast(0), ClusterWide, "How long the log cleaner sleeps when there are no logs to compact."),
    row("log.cleaner.dedupe.buffer.size", Long, Some("134217728"), Any, ClusterWide, "The total memory for the log cleaner's deduplication map, divided among the shards. Each key uses 27 bytes. A log whose keys do not fit is compacted in several passes."),
    row("log.cleaner.delete.retention.ms", Long, Some("86400000"), AtLeast(0), ClusterWide, "The default for the topic configuration delete.retention.ms."),
    row("log.cleaner.io.buffer.load.factor", Double, Some("0.9"), Any, ClusterWide, "The maximum load factor of the log cleaner's deduplication map.").without(COMPACTION),
    row("log.cleaner.io.buffer.size", Int, Some("524288"), AtLeast(0), ClusterWide, "The total memory for the log cleaner's I/O buffers.").without(COMPACTION),
    row("log.cleaner.io.max.bytes.per.second", Double, None, Any, ClusterWide, "The maximum rate of the log cleaner's reads and writes, in bytes per second."),
    row("log.cleaner.max.compaction.lag.ms", Long, MAX, AtLeast(1), ClusterWide, "The default for the topic configuration max.compaction.lag.ms."),
    row("log.cleaner.min.cleanable.ratio", Double, Some("0.5"), Fraction, ClusterWide, "The default for the topic configuration min.cleanable.dirty.ratio."),
    row("log.cleaner.min.compaction.lag.ms", Long, Some("0"), AtLeast(0), ClusterWide, "The default for the topic configuration min.compaction.lag.ms."),
    row("log.cleaner.threads", Int, Some("1"), AtLeast(0), ClusterWide, "The number of log cleaner threads.").without(THREADS),
    row("log.cleanup.policy", List, Some("delete"), OneOf(&["compact", "delete"]), ClusterWide, "The default for the topic configuration cleanup.policy."),
    row("log.dir", String, Some("./data"), Any, ReadOnly, "The data directory, if log.dirs is not set."),
    row("log.dirs", List, None, Any, ReadOnly, "The data directories."),
    row("log.flush.interval.messages", Long, MAX, AtLeast(1), ClusterWide, "The default for the topic configuration flush.messages.").without(DURABLE),
    row("log.flush.interval.ms", Long, None, Any, ClusterWide, "The default for the topic configuration flush.ms.").without(DURABLE),
    row("log.index.interval.bytes", Int, Some("4096"), AtLeast(0), ClusterWide, "The default for the topic configuration index.interval.bytes."),
    row("log.index.size.max.bytes", Int, Some("10485760"), AtLeast(4), ClusterWide, "The default for the topic configuration segment.index.bytes.").without(TOPIC_ONLY),
    row("log.local.retention.bytes", Long, Some("-2"), AtLeast(-2), ClusterWide, "The default for the topic configuration local.retention.bytes."),
    row("log.local.retention.ms", Long, Some("-2"), AtLeast(-2), ClusterWide, "The default for the topic configuration local.retention.ms."),
    row("log.message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0), ClusterWide, "The default for the topic configuration message.timestamp.after.max.ms."),
    row("log.message.timestamp.before.max.ms", Long, MAX, AtLeast(0), ClusterWide, "The default for the topic configuration message.timestamp.before.max.ms."),
    row("log.message.timestamp.type", String, Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide, "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime). A topic's message.timestamp.type overrides it."),
    row("log.preallocate", Boolean, Some("false"), Any, ClusterWide, "The default for the topic configuration preallocate.").without(TOPIC_ONLY),
    row("log.remote.copy.lag.bytes", Long, Some("-1"), AtLeast(-1), ClusterWide, "The default for the topic configuration remote.copy.lag.bytes.").without(TIERED),
    row("log.remote.copy.lag.ms", Long, Some("0"), AtLeast(-1), ClusterWide, "The default for the topic configuration remote.copy.lag.ms.").without(TIERED),
    row("log.retention.bytes", Long, Some("-1"), Any, ClusterWide, "The maximum size of a partition before old segments are deleted; -1 means unlimited. A topic's retention.bytes overrides it."),
    row("log.retention.check.interval.ms", Long, Some("300000"), AtLeast(1), ReadOnly, "The interval at which the broker checks for segments that exceed the retention limits."),
    row("log.retention.hours", Int, Some("168"), Any, ReadOnly, "The default for the topic configuration retention.ms, in hours, if neither log.retention.ms nor log.retention.minutes is set."),
    row("log.retention.minutes", Int, None, Any, ReadOnly, "The default for the topic configuration retention.ms, in minutes, if log.retention.ms is not set.").or(&["log.retention.minutes", "log.retention.hours"]),
    row("log.retention.ms", Long, None, Any, ClusterWide, "How long records are retained; -1 means unlimited. A topic's retention.ms overrides it.").or(&["log.retention.ms", "log.retention.minutes", "log.retention.hours"]),
    row("log.roll.hours", Int, Some("168"), AtLeast(1), ReadOnly, "The default for the topic configuration segment.ms, in hours, if log.roll.ms is not set."),
    row("log.roll.jitter.hours", Int, Some("0"), AtLeast(0), ReadOnly, "The default for the topic configuration segment.jitter.ms, in hours, if log.roll.jitter.ms is not set."),
    row("log.roll.jitter.ms", Long, None, Any, ClusterWide, "The default for the topic configuration segment.jitter.ms.").or(&["log.roll.jitter.ms", "log.roll.jitter.hours"]),
    row("log.roll.ms", Long, None, AtLeast(1), ClusterWide, "The age at which a segment is rolled even if it is not full. A topic's segment.ms overrides it.").or(&["log.roll.ms", "log.roll.hours"]),
    row("log.segment.bytes", Int, Some("1073741824"), AtLeast(1_048_576), ClusterWide, "The size at which a log rolls to a new segment. A topic's segment.bytes overrides it."),
    row("log.segment.delete.delay.ms", Long, Some("60000"), AtLeast(0), ClusterWide, "The default for the topic configuration file.delete.delay.ms.").without(TOPIC_ONLY),
    row("max.connection.creation.rate", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The maximum number of new client connections per second. Excess connections are delayed."),
    row("max.connections", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The maximum number of client connections. Excess connections are closed. The open file limit (RLIMIT_NOFILE) may allow fewer; the startup banner shows the effective limit."),
    row("max.connections.per.ip", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The maximum number of client connections per IP address. Excess connections are closed. The effective default is half of the connections that the open file limit allows."),
    row("max.connections.per.ip.overrides", String, Some(""), Rule::AddressLimits, ClusterWide, "Per-address overrides of max.connections.per.ip, such as `10.0.0.7:500,::1:50`. Host names are not accepted."),
    row("max.decompressed.message.bytes", Int, Some("2147483639"), Between(1, 2_147_483_639), ClusterWide, "The default for the topic configuration max.decompressed.message.bytes.").without(TOPIC_ONLY),
    row("max.incremental.fetch.session.cache.slots", Int, Some("1000"), AtLeast(0), ReadOnly, "The maximum number of cached incremental fetch sessions."),
    row("message.max.bytes", Int, Some("1048588"), AtLeast(0), ClusterWide, "The maximum size of a record batch after compression. A topic's max.message.bytes overrides it."),
    row("metrics.clients.max", Int, Some("200"), Between(0, 2_000), ClusterWide, "The maximum number of pairs of user and client id, and of client software versions, that a node's metrics name. The others are summed. Specific to Chronik."),
    row("min.insync.replicas", Int, Some("1"), AtLeast(1), ClusterWide, "The minimum number of in-sync replicas (ISR) for a write with acks=all, capped at the topic's replication factor. A topic's min.insync.replicas overrides it."),
    row("node.id", Int, None, AtLeast(0), ReadOnly, "The node ID, which is also the broker ID."),
    row("num.io.threads", Int, Some("8"), AtLeast(1), ClusterWide, "The number of request handler threads.").without(THREADS),
    row("num.network.threads", Int, Some("3"), AtLeast(1), ClusterWide, "The number of network threads.").without(THREADS),
    row("num.partitions", Int, Some("1"), AtLeast(1), ReadOnly, "The default number of partitions of new topics."),
    row("num.recovery.threads.per.data.dir", Int, Some("2"), AtLeast(1), ClusterWide, "The number of threads per data directory for log recovery on startup.").without(THREADS),
    row("num.replica.fetchers", Int, Some("1"), Any, ClusterWide, "The number of replica fetcher threads per source broker.").without(THREADS),
    row("offset.metadata.max.bytes", Int, Some("4096"), AtLeast(0), ReadOnly, "The maximum size of the metadata in an offset commit."),
    row("offsets.retention.check.interval.ms", Long, Some("600000"), AtLeast(1), ReadOnly, "The interval at which expired committed offsets are deleted."),
    row("offsets.retention.minutes", Int, Some("10080"), AtLeast(1), ReadOnly, "How long committed offsets are retained after a consumer group becomes empty."),
    row("offsets.topic.num.partitions", Int, Some("50"), Between(1, 10_000), ReadOnly, "The number of partitions of __consumer_offsets. It takes effect when the topic is created, at the first use of a consumer group, and must not change afterwards."),
    row("offsets.topic.replication.factor", Short, Some("1"), AtLeast(1), ReadOnly, "The replication factor of __consumer_offsets. If the cluster has too few nodes, the missing replicas are added as nodes join."),
    row("principal.builder.class", Class, Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"), Any, Fixed, "The class that builds the principal of a connection. Chronik reports Kafka's default class, because some tools check it.").without(Effect::None("there is one way")),
    row("process.roles", List, Some("broker,controller"), OneOf(&["broker", "controller"]), ReadOnly, "The roles of this node. Every node is both broker and controller."),
    row("producer.id.expiration.ms", Int, Some("86400000"), AtLeast(1), ClusterWide, "How long a partition retains the state of an idempotent producer after its last batch."),
    row("remote.fetch.max.wait.ms", Int, Some("500"), AtLeast(1), ClusterWide, "How long a fetch waits for tiered storage.").without(TIERED),
    row("remote.list.offsets.request.timeout.ms", Long, Some("30000"), AtLeast(1), ClusterWide, "The timeout of a ListOffsets request that reads from tiered storage.").without(TIERED),
    row("remote.log.index.file.cache.total.size.bytes", Long, Some("1073741824"), AtLeast(1), ClusterWide, "The disk space for caching index files from tiered storage.").without(TIERED),
    row("remote.log.manager.copier.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide, "The number of threads that upload segments to tiered storage.").without(TIERED),
    row("remote.log.manager.copy.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "The maximum upload rate to tiered storage, in bytes per second.").without(TIERED),
    row("remote.log.manager.expiration.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide, "The number of threads that delete expired segments from tiered storage.").without(TIERED),
    row("remote.log.manager.fetch.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "The maximum fetch rate from tiered storage, in bytes per second.").without(TIERED),
    row("remote.log.manager.follower.thread.pool.size", Int, Some("2"), AtLeast(1), ClusterWide, "The number of threads that followers use to track uploads to tiered storage.").without(TIERED),
    row("remote.log.reader.threads", Int, Some("10"), AtLeast(1), ClusterWide, "The number of threads that read from tiered storage.").without(TIERED),
    row("replica.alter.log.dirs.io.max.bytes.per.second", Long, MAX, AtLeast(0), ClusterWide, "The maximum rate at which replicas are copied between data directories, in bytes per second."),
    row("replica.lag.time.max.ms", Long, Some("30000"), Any, ReadOnly, "In Kafka, how long a follower can lag before it is removed from the ISR. Chronik only reports this value; use the setting isr.max_lag_ms instead."),
    row("request.timeout.ms", Int, Some("30000"), Any, ReadOnly, "In Kafka, how long a broker waits for a response from another broker. Chronik only reports this value."),
    row("sasl.kerberos.min.time.before.relogin", Long, Some("60000"), Any, PerBroker, "The interval between attempts to renew a Kerberos ticket.").without(KERBEROS),
    row("share.coordinator.cached.buffer.max.bytes", Int, Some("1048588"), AtLeast(524_288), ClusterWide, "The maximum size of a buffer that the share coordinator caches for reuse.").without(Effect::None("the group coordinator stores the state of share groups")),
    row("socket.request.max.bytes", Int, Some("104857600"), AtLeast(1024), ReadOnly, "The maximum size of a request. The broker closes a connection that sends a larger one."),
    row("spare.replicas", String, Some("new"), OneOf(&["new", "all", "none"]), ClusterWide, "Which topics with two replicas get a third one, so that they survive the failure of a node: new topics, all topics, or none. A topic's spare.replica overrides it. Specific to Chronik."),
    row("topic.max.partitions", Int, None, AtLeast(1), ClusterWide, "The maximum number of partitions that a request can give a topic. Internal topics and restores are exempt. Specific to Chronik."),
    row("topic.min.replication.factor", Short, None, AtLeast(1), ClusterWide, "The minimum replication factor that a request can give a partition. Internal topics and restores are exempt. Specific to Chronik."),
    row("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, Some("1000"), AtLeast(1), ReadOnly, "The interval at which timed-out transactions are aborted. Apache Kafka's default is 10000."),
    row("transaction.max.timeout.ms", Int, Some("900000"), AtLeast(1), ReadOnly, "The maximum transaction timeout that a producer can request."),
    row("transaction.partition.verification.enable", Boolean, Some("true"), Any, ClusterWide, "Whether to verify that a partition was added to a transaction before appending transactional records to it.").without(Effect::None("partitions always check that")),
    row("transaction.remove.expired.transaction.cleanup.interval.ms", Int, Some("3600000"), AtLeast(1), ReadOnly, "The interval at which expired transactional IDs are removed."),
    row("transaction.state.log.num.partitions", Int, Some("50"), AtLeast(1), ReadOnly, "The number of partitions of __transaction_state."),
    row("transaction.state.log.replication.factor", Short, Some("1"), AtLeast(1), ReadOnly, "The replication factor of __transaction_state."),
    row("transactional.id.expiration.ms", Int, Some("604800000"), AtLeast(1), ReadOnly, "How long a transactional ID is retained after its last transaction."),
    row("unclean.leader.election.enable", Boolean, Some("false"), Any, ClusterWide, "The default for the topic configuration unclean.leader.election.enable.").without(TOPIC_ONLY),
    row("wal.keep.files", String, Some("auto"), OneOf(&["auto", "always", "never"]), ClusterWide, "When records stay in WAL files instead of being copied to their segments: auto means while the disk is saturated, and always is for tests. With never, the broker also copies the records that it has kept. Specific to Chronik."),
];

const fn row(
    name: &'static str,
    kind: Type,
    default: Option<&'static str>,
    rule: Rule,
    mode: Mode,
    documentation: &'static str,
) -> BrokerKey {
    let effect = Effect::Full;
    let definition = Definition { name, kind, default, rule, effect, documentation };
    BrokerKey { definition, mode, chain: &[] }
}

impl BrokerKey {
    const fn without(mut self, effect: Effect) -> BrokerKey {
        self.definition.effect = effect;
        self
    }

    const fn or(mut self, chain: &'static [&'static str]) -> BrokerKey {
        self.chain = chain;
        self
    }
}
