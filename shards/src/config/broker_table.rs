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
pub struct BrokerKey {
    pub definition: Definition,
    pub mode: Mode,
    /// Keys whose values apply if this one is not set, in order; begins with the key itself.
    pub chain: &'static [&'static str],
}

/// How a broker configuration can change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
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
const DURABLE: Effect = Effect::None(
    "every acknowledged record is durable already, which is stronger than any interval",
);
const TOPIC_ONLY: Effect =
    Effect::None("it is the default of a topic key that has no effect itself");
const THROTTLE: Effect = Effect::None("replication is not throttled");
const TIERED: Effect =
    Effect::None("the options of the section object_store govern tiered storage");
const GROUPS: Effect = Effect::None("share groups and streams groups are not supported");
const KERBEROS: Effect = Effect::None("Kerberos is not supported");
const MAX: Option<&str> = Some("9223372036854775807");
const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

/// By name.
#[rustfmt::skip]
pub static BROKER_KEYS: &[BrokerKey] = &[
    row("advertised.listeners", List, None, Any, ReadOnly, "The addresses at which clients connect."),
    row("authorizer.class.name", String, Some(""), Any, ReadOnly, "The class that decides what a client may do. Empty: every client may do everything."),
    row("auto.create.topics.enable", Boolean, Some("true"), Any, ReadOnly, "Whether a topic is created when a client first asks for it."),
    row("background.threads", Int, Some("10"), AtLeast(1), ClusterWide, "Threads for background work.").without(THREADS),
    row("broker.id", Int, Some("-1"), Any, ReadOnly, "This broker's id; the same as node.id."),
    row("broker.rack", String, None, Any, ReadOnly, "The rack of this broker. Replicas are distributed over racks."),
    row("compression.gzip.level", Int, Some("-1"), Rule::GzipLevel, ClusterWide, "Default of the topic's compression.gzip.level."),
    row("compression.lz4.level", Int, Some("9"), Between(1, 17), ClusterWide, "Default of the topic's compression.lz4.level."),
    row("compression.type", String, Some("producer"), OneOf(CODECS), ClusterWide, "The compression of stored batches, unless the topic has its own compression.type. `producer` keeps them as they were sent."),
    row("compression.zstd.level", Int, Some("3"), Between(-131_072, 22), ClusterWide, "Default of the topic's compression.zstd.level."),
    row("connections.max.idle.ms", Long, Some("600000"), AtLeast(1000), ReadOnly, "The time after which a connection without requests is closed."),
    row("default.replication.factor", Int, Some("1"), Between(1, 32_767), ReadOnly, "The number of replicas of new topics, unless the request names one."),
    row("delete.topic.enable", Boolean, Some("true"), Any, ReadOnly, "Whether topics can be deleted."),
    row("errors.deadletterqueue.auto.create.topics.enable", Boolean, Some("false"), Any, ClusterWide, "Whether the topics for dead letters of share groups are created automatically.").without(GROUPS),
    row("errors.deadletterqueue.topic.name.prefix", String, Some("dlq."), Any, ClusterWide, "How the names of topics for dead letters begin.").without(GROUPS),
    row("fetch.max.bytes", Int, Some("57671680"), AtLeast(1024), ReadOnly, "The largest answer to a fetch request, even if the client allows more."),
    row("follower.fetch.last.tiered.offset.enable", Boolean, Some("false"), Any, ClusterWide, "Whether a new replica skips the records in tiered storage.").without(TIERED),
    row("follower.replication.throttled.rate", Long, MAX, AtLeast(0), PerBroker, "Bytes a second that throttled followers may fetch.").without(THROTTLE),
    row("group.consumer.assignment.interval.ms", Int, Some("0"), Between(0, 15_000), ClusterWide, "The shortest time between two assignments of a group of the consumer protocol. Apache Kafka's own default is 1000."),
    row("group.consumer.assignors", List, Some("uniform,range"), OneOf(&["uniform", "range"]), ReadOnly, "The assignors that members of the consumer protocol (KIP-848) may choose. The first is the default."),
    row("group.consumer.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The time between two heartbeats of a member of the consumer protocol."),
    row("group.consumer.max.heartbeat.interval.ms", Int, Some("15000"), AtLeast(1), ReadOnly, "The highest consumer.heartbeat.interval.ms that can be set for a group."),
    row("group.consumer.max.session.timeout.ms", Int, Some("60000"), AtLeast(1), ReadOnly, "The highest consumer.session.timeout.ms that can be set for a group."),
    row("group.consumer.max.size", Int, Some("2147483647"), AtLeast(1), ReadOnly, "The largest number of members of a group of the consumer protocol."),
    row("group.consumer.migration.policy", String, Some("bidirectional"), OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]), ReadOnly, "Whether a group with members may change from the classic protocol to the consumer protocol (upgrade) and back (downgrade)."),
    row("group.consumer.min.heartbeat.interval.ms", Int, Some("5000"), AtLeast(1), ReadOnly, "The lowest consumer.heartbeat.interval.ms that can be set for a group."),
    row("group.consumer.min.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The lowest consumer.session.timeout.ms that can be set for a group."),
    row("group.consumer.session.timeout.ms", Int, Some("45000"), AtLeast(1), ReadOnly, "The silence after which a member of the consumer protocol is removed."),
    row("group.coordinator.cached.buffer.max.bytes", Int, Some("1048588"), AtLeast(524_288), ClusterWide, "The largest buffer that the group coordinator reuses.").without(Effect::None("the coordinator keeps no such buffer")),
    row("group.initial.rebalance.delay.ms", Int, Some("0"), AtLeast(0), ReadOnly, "How long an empty consumer group waits for more members before the first assignment. Apache Kafka's own default is 3000."),
    row("group.max.session.timeout.ms", Int, Some("1800000"), AtLeast(1), ReadOnly, "The longest session timeout that a consumer may ask for."),
    row("group.max.size", Int, Some("2147483647"), AtLeast(1), ReadOnly, "The largest number of members of one consumer group."),
    row("group.min.session.timeout.ms", Int, Some("6000"), AtLeast(1), ReadOnly, "The shortest session timeout that a consumer may ask for."),
    row("group.share.assignment.interval.ms", Int, Some("1000"), Between(0, 15_000), ClusterWide, "The shortest time between two assignments of a share group.").without(GROUPS),
    row("group.streams.assignment.interval.ms", Int, Some("1000"), Between(0, 15_000), ClusterWide, "The shortest time between two assignments of a streams group.").without(GROUPS),
    row("leader.racks", List, Some(""), Rule::Racks, ClusterWide, "Default of the topic's leader.racks, which also holds for internal topics and the metadata. It can only be set for all brokers together. Kafka has no such key."),
    row("leader.replication.throttled.rate", Long, MAX, AtLeast(0), PerBroker, "Bytes a second that leaders may send to throttled followers.").without(THROTTLE),
    row("listeners", List, Some("PLAINTEXT://:9092"), Any, Fixed, "The addresses on which this broker listens."),
    row("log.cleaner.backoff.ms", Long, Some("15000"), AtLeast(0), ClusterWide, "How long the cleaner pauses when there is nothing to clean."),
    row("log.cleaner.dedupe.buffer.size", Long, Some("134217728"), Any, ClusterWide, "Memory for the cleaner's map of keys, 27 bytes for each, divided among the shards. A log with more keys takes several passes."),
    row("log.cleaner.delete.retention.ms", Long, Some("86400000"), AtLeast(0), ClusterWide, "Default of delete.retention.ms."),
    row("log.cleaner.io.buffer.load.factor", Double, Some("0.9"), Any, ClusterWide, "How full the cleaner's map of keys may become.").without(COMPACTION),
    row("log.cleaner.io.buffer.size", Int, Some("524288"), AtLeast(0), ClusterWide, "Memory for the cleaner's reads and writes.").without(COMPACTION),
    row("log.cleaner.io.max.bytes.per.second", Double, None, Any, ClusterWide, "Limit of the cleaner's reads and writes."),
    row("log.cleaner.max.compaction.lag.ms", Long, MAX, AtLeast(1), ClusterWide, "Default of max.compaction.lag.ms."),
    row("log.cleaner.min.cleanable.ratio", Double, Some("0.5"), Fraction, ClusterWide, "Default of min.cleanable.dirty.ratio."),
    row("log.cleaner.min.compaction.lag.ms", Long, Some("0"), AtLeast(0), ClusterWide, "Default of min.compaction.lag.ms."),
    row("log.cleaner.threads", Int, Some("1"), AtLeast(0), ClusterWide, "Threads that clean compacted logs.").without(THREADS),
    row("log.cleanup.policy", List, Some("delete"), OneOf(&["compact", "delete"]), ClusterWide, "Default of cleanup.policy."),
    row("log.dir", String, Some("./data"), Any, ReadOnly, "The data folder, if log.dirs is not set."),
    row("log.dirs", List, None, Any, ReadOnly, "The data folders."),
    row("log.flush.interval.messages", Long, MAX, AtLeast(1), ClusterWide, "Default of flush.messages.").without(DURABLE),
    row("log.flush.interval.ms", Long, None, Any, ClusterWide, "Default of flush.ms.").without(DURABLE),
    row("log.index.interval.bytes", Int, Some("4096"), AtLeast(0), ClusterWide, "Default of index.interval.bytes."),
    row("log.index.size.max.bytes", Int, Some("10485760"), AtLeast(4), ClusterWide, "Default of segment.index.bytes.").without(TOPIC_ONLY),
    row("log.local.retention.bytes", Long, Some("-2"), AtLeast(-2), ClusterWide, "Default of local.retention.bytes."),
    row("log.local.retention.ms", Long, Some("-2"), AtLeast(-2), ClusterWide, "Default of local.retention.ms."),
    row("log.message.timestamp.after.max.ms", Long, Some("3600000"), AtLeast(0), ClusterWide, "Default of message.timestamp.after.max.ms."),
    row("log.message.timestamp.before.max.ms", Long, MAX, AtLeast(0), ClusterWide, "Default of message.timestamp.before.max.ms."),
    row("log.message.timestamp.type", String, Some("CreateTime"), OneOf(&["CreateTime", "LogAppendTime"]), ClusterWide, "The timestamp of records, unless the topic has its own message.timestamp.type: the producer's time, or the time of arrival."),
    row("log.preallocate", Boolean, Some("false"), Any, ClusterWide, "Default of preallocate.").without(TOPIC_ONLY),
    row("log.remote.copy.lag.bytes", Long, Some("-1"), AtLeast(-1), ClusterWide, "Default of the topic's remote.copy.lag.bytes.").without(TIERED),
    row("log.remote.copy.lag.ms", Long, Some("0"), AtLeast(-1), ClusterWide, "Default of the topic's remote.copy.lag.ms.").without(TIERED),
    row("log.retention.bytes", Long, Some("-1"), Any, ClusterWide, "How much of each partition is kept, unless the topic has its own retention.bytes. -1 sets no limit."),
    row("log.retention.check.interval.ms", Long, Some("300000"), AtLeast(1), ReadOnly, "How often the retention limits are applied."),
    row("log.retention.hours", Int, Some("168"), Any, ReadOnly, "Default of retention.ms, in hours, if neither log.retention.ms nor log.retention.minutes is set."),
    row("log.retention.minutes", Int, None, Any, ReadOnly, "Default of retention.ms, in minutes, if log.retention.ms is not set.").or(&["log.retention.minutes", "log.retention.hours"]),
    row("log.retention.ms", Long, None, Any, ClusterWide, "How long records are kept, unless the topic has its own retention.ms. -1 keeps them forever.").or(&["log.retention.ms", "log.retention.minutes", "log.retention.hours"]),
    row("log.roll.hours", Int, Some("168"), AtLeast(1), ReadOnly, "Default of segment.ms, in hours, if log.roll.ms is not set."),
    row("log.roll.jitter.hours", Int, Some("0"), AtLeast(0), ReadOnly, "Default of segment.jitter.ms, in hours, if log.roll.jitter.ms is not set."),
    row("log.roll.jitter.ms", Long, None, Any, ClusterWide, "Default of segment.jitter.ms.").or(&["log.roll.jitter.ms", "log.roll.jitter.hours"]),
    row("log.roll.ms", Long, None, AtLeast(1), ClusterWide, "The age at which a partition begins a new segment file, even if the old one is not full, unless the topic has its own segment.ms.").or(&["log.roll.ms", "log.roll.hours"]),
    row("log.segment.bytes", Int, Some("1073741824"), AtLeast(1_048_576), ClusterWide, "The size at which a partition begins a new segment file, unless the topic has its own segment.bytes."),
    row("log.segment.delete.delay.ms", Long, Some("60000"), AtLeast(0), ClusterWide, "Default of file.delete.delay.ms.").without(TOPIC_ONLY),
    row("max.connection.creation.rate", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The maximum number of new client connections per second; further ones wait."),
    row("max.connections", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The maximum number of client connections; further ones are closed. The limit of open files may allow fewer; the start screen shows how many."),
    row("max.connections.per.ip", Int, Some("2147483647"), AtLeast(0), ClusterWide, "The maximum number of client connections from one address; further ones are closed. By default, half of all connections that the limit of open files allows."),
    row("max.connections.per.ip.overrides", String, Some(""), Rule::AddressLimits, ClusterWide, "Limits for single addresses that override max.connections.per.ip, such as `10.0.0.7:500,::1:50`. Host names are not accepted."),
    row("max.decompressed.message.bytes", Int, Some("2147483639"), Between(1, 2_147_483_639), ClusterWide, "Default of the topic's max.decompressed.message.bytes.").without(TOPIC_ONLY),
    row("max.incremental.fetch.session.cache.slots", Int, Some("1000"), AtLeast(0), ReadOnly, "The maximum number of fetch sessions."),
    row("message.max.bytes", Int, Some("1048588"), AtLeast(0), ClusterWide, "The largest record batch, compressed, unless the topic has its own max.message.bytes."),
    row("min.insync.replicas", Int, Some("1"), AtLeast(1), ClusterWide, "How many replicas must be in sync for a write with acks=all. For topics with fewer replicas, all replicas must be in sync. Default of the topic's min.insync.replicas."),
    row("node.id", Int, None, AtLeast(0), ReadOnly, "This broker's id."),
    row("num.io.threads", Int, Some("8"), AtLeast(1), ClusterWide, "Threads that process requests.").without(THREADS),
    row("num.network.threads", Int, Some("3"), AtLeast(1), ClusterWide, "Threads that read and write sockets.").without(THREADS),
    row("num.partitions", Int, Some("1"), AtLeast(1), ReadOnly, "The number of partitions of new topics, unless the request names one."),
    row("num.recovery.threads.per.data.dir", Int, Some("2"), AtLeast(1), ClusterWide, "Threads that recover logs at the start.").without(THREADS),
    row("num.replica.fetchers", Int, Some("1"), Any, ClusterWide, "Threads that fetch from each other broker.").without(THREADS),
    row("offset.metadata.max.bytes", Int, Some("4096"), AtLeast(0), ReadOnly, "The longest text that a consumer may store with an offset."),
    row("offsets.retention.check.interval.ms", Long, Some("600000"), AtLeast(1), ReadOnly, "How often expired offsets are deleted."),
    row("offsets.retention.minutes", Int, Some("10080"), AtLeast(1), ReadOnly, "How long the offsets of a consumer group without members are kept."),
    row("offsets.topic.num.partitions", Int, Some("50"), Between(1, 10_000), ReadOnly, "The number of partitions of __consumer_offsets. It takes effect when the topic is created, at the first use of a consumer group, and must not change afterwards."),
    row("offsets.topic.replication.factor", Short, Some("1"), AtLeast(1), ReadOnly, "The number of replicas of __consumer_offsets. With fewer nodes it has fewer, and gets the others when nodes join."),
    row("principal.builder.class", Class, Some("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder"), Any, Fixed, "The class that assigns a principal to a connection. It names Kafka's own class, because some tools check it.").without(Effect::None("there is one way")),
    row("process.roles", List, Some("broker,controller"), OneOf(&["broker", "controller"]), ReadOnly, "The roles of this node. Every node is both broker and controller."),
    row("producer.id.expiration.ms", Int, Some("86400000"), AtLeast(1), ClusterWide, "How long a partition remembers an idempotent producer after its last batch."),
    row("remote.fetch.max.wait.ms", Int, Some("500"), AtLeast(1), ClusterWide, "How long a fetch waits for tiered storage.").without(TIERED),
    row("remote.list.offsets.request.timeout.ms", Long, Some("30000"), AtLeast(1), ClusterWide, "How long a search for an offset waits for tiered storage.").without(TIERED),
    row("remote.log.index.file.cache.total.size.bytes", Long, Some("1073741824"), AtLeast(1), ClusterWide, "Disk space for indexes from tiered storage.").without(TIERED),
    row("remote.log.manager.copier.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide, "Threads that copy segments to tiered storage.").without(TIERED),
    row("remote.log.manager.copy.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "Limit of the writes to tiered storage.").without(TIERED),
    row("remote.log.manager.expiration.thread.pool.size", Int, Some("10"), AtLeast(1), ClusterWide, "Threads that delete segments in tiered storage.").without(TIERED),
    row("remote.log.manager.fetch.max.bytes.per.second", Long, Some("9223372036854775807"), AtLeast(1), ClusterWide, "Limit of the reads from tiered storage.").without(TIERED),
    row("remote.log.manager.follower.thread.pool.size", Int, Some("2"), AtLeast(1), ClusterWide, "Threads with which followers learn what is in tiered storage.").without(TIERED),
    row("remote.log.reader.threads", Int, Some("10"), AtLeast(1), ClusterWide, "Threads that read from tiered storage.").without(TIERED),
    row("replica.lag.time.max.ms", Long, Some("30000"), Any, ReadOnly, "How long a replica may lag behind and still count as in sync."),
    row("request.timeout.ms", Int, Some("30000"), Any, ReadOnly, "How long this broker waits for the answer of another one."),
    row("sasl.kerberos.min.time.before.relogin", Long, Some("60000"), Any, PerBroker, "Time between two attempts to renew a Kerberos ticket.").without(KERBEROS),
    row("share.coordinator.cached.buffer.max.bytes", Int, Some("1048588"), AtLeast(524_288), ClusterWide, "The largest buffer that the share coordinator reuses.").without(GROUPS),
    row("socket.request.max.bytes", Int, Some("104857600"), AtLeast(1024), ReadOnly, "The largest request; a larger one closes its connection."),
    row("transaction.abort.timed.out.transaction.cleanup.interval.ms", Int, Some("1000"), AtLeast(1), ReadOnly, "How often transactions are checked for their timeout. Apache Kafka's own default is 10000."),
    row("transaction.max.timeout.ms", Int, Some("900000"), AtLeast(1), ReadOnly, "The longest timeout that a transactional producer may ask for."),
    row("transaction.partition.verification.enable", Boolean, Some("true"), Any, ClusterWide, "Whether a partition checks that it belongs to a transaction before it takes its records.").without(Effect::None("partitions always check that")),
    row("transaction.remove.expired.transaction.cleanup.interval.ms", Int, Some("3600000"), AtLeast(1), ReadOnly, "How often expired transactional ids are removed."),
    row("transaction.state.log.num.partitions", Int, Some("50"), AtLeast(1), ReadOnly, "The number of partitions of __transaction_state."),
    row("transaction.state.log.replication.factor", Short, Some("1"), AtLeast(1), ReadOnly, "The number of replicas of __transaction_state."),
    row("transactional.id.expiration.ms", Int, Some("604800000"), AtLeast(1), ReadOnly, "How long a transactional id is kept after its last transaction."),
    row("unclean.leader.election.enable", Boolean, Some("false"), Any, ClusterWide, "Default of the topic's unclean.leader.election.enable.").without(TOPIC_ONLY),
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
