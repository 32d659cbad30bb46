//! The topic configurations of Kafka, `auto.balance`, `backup.enable`, `delete.protection.enable`, `leader.racks`, `spare.replica`, `write.caching`
//! and those of schema validation. Constant data.

use super::definition::{Definition, Effect, Rule, Type};

/// A topic configuration and where its default comes from when the topic does not set it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TopicKey {
    pub definition: Definition,
    /// The broker keys whose values are the default, in the order in which they apply. If empty,
    /// only the table's default applies.
    pub synonyms: &'static [Synonymous],
}

/// A broker key, and the factor from its unit to that of the topic key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Synonymous {
    pub name: &'static str,
    pub factor: i64,
}

const fn same(name: &'static str) -> Synonymous {
    Synonymous { name, factor: 1 }
}
const fn minutes(name: &'static str) -> Synonymous {
    Synonymous { name, factor: 60_000 }
}
const fn hours(name: &'static str) -> Synonymous {
    Synonymous { name, factor: 3_600_000 }
}

const DURABLE: Effect =
    Effect::None("records are fsynced before they are acknowledged, except with `write.caching` or `flush = relaxed`");
const TIERED: Effect = Effect::None("the backup uploads records to the object store continuously");
const FILES: Effect = Effect::None("the broker manages segment and index files itself");

const MAX: Option<&str> = Some("9223372036854775807");

/// Confluent's values are Java classes, and Redpanda's their simple names.
const STRATEGIES: Rule = Rule::OneOf(&[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
]);
const TOPIC_NAME: Option<&str> = Some("io.confluent.kafka.serializers.subject.TopicNameStrategy");

/// By name.
pub(crate) static TOPIC_KEYS: [TopicKey; 53] = [
    row("auto.balance", Type::String, None, Rule::OneOf(&["true", "false"]), &[],
        "Whether the balancer may move the topic's replicas and leaders. By default it may, unless a user has assigned replicas of the topic. Specific to Chronik."),
    row("backup.enable", Type::Boolean, Some("true"), Rule::Any, &[],
        "Whether the topic's records are backed up to the object store. If false, a restore creates an empty topic that continues at the same offsets. Specific to Chronik."),
    row("cleanup.policy", Type::List, Some("delete"), Rule::OneOf(&["compact", "delete"]), &[same("log.cleanup.policy")],
        "The log cleanup policy: 'delete' removes segments by age and size, and 'compact' retains the latest record for each key. A comma-separated list enables both; an empty list retains all records."),
    row("compression.gzip.level", Type::Int, Some("-1"), Rule::GzipLevel, &[same("compression.gzip.level")],
        "The compression level if the broker compresses this topic's records with gzip; -1 selects the codec's default."),
    row("compression.lz4.level", Type::Int, Some("9"), Rule::Between(1, 17), &[same("compression.lz4.level")],
        "The compression level if the broker compresses this topic's records with lz4; 9 selects its fast mode, as in Kafka."),
    row("compression.type", Type::String, Some("producer"), Rule::OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), &[same("compression.type")],
        "The compression codec of stored batches. 'producer' retains the producer's codec; with any other value, the broker recompresses batches that use a different codec."),
    row("compression.zstd.level", Type::Int, Some("3"), Rule::Between(-131_072, 22), &[same("compression.zstd.level")],
        "The compression level if the broker compresses this topic's records with zstd."),
    row("confluent.key.schema.validation", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether each key that is not null must name a schema of its subject in the built-in schema registry. As in Confluent Platform."),
    row("confluent.key.subject.name.strategy", Type::String, TOPIC_NAME, STRATEGIES, &[],
        "The subject in which the schema of a key must be registered: TOPIC-key, the record's full name, or TOPIC-NAME. As in Confluent Platform."),
    row("confluent.value.schema.validation", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether each value that is not null must name a schema of its subject in the built-in schema registry. As in Confluent Platform."),
    row("confluent.value.subject.name.strategy", Type::String, TOPIC_NAME, STRATEGIES, &[],
        "The subject in which the schema of a value must be registered: TOPIC-value, the record's full name, or TOPIC-NAME. As in Confluent Platform."),
    row("delete.protection.enable", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether requests to delete the topic are refused. Specific to Chronik."),
    row("delete.retention.ms", Type::Long, Some("86400000"), Rule::AtLeast(0), &[same("log.cleaner.delete.retention.ms")],
        "How long a compacted topic retains tombstones."),
    row("errors.deadletterqueue.group.enable", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether share groups can use this topic as a dead-letter queue."),
    row("file.delete.delay.ms", Type::Long, Some("60000"), Rule::AtLeast(0), &[same("log.segment.delete.delay.ms")],
        "The delay before a file that was removed from the log is deleted from the file system.").without(FILES),
    row("flush.messages", Type::Long, MAX, Rule::AtLeast(1), &[same("log.flush.interval.messages")],
        "The number of records between fsyncs of the log.").without(DURABLE),
    row("flush.ms", Type::Long, MAX, Rule::AtLeast(0), &[same("log.flush.interval.ms")],
        "The maximum time between fsyncs of the log.").without(DURABLE),
    row("follower.replication.throttled.replicas", Type::List, Some(""), Rule::ThrottledReplicas, &[],
        "The replicas to throttle on the follower side: a list of 'partition:broker' pairs, or '*' for all."),
    row("index.interval.bytes", Type::Int, Some("4096"), Rule::AtLeast(0), &[same("log.index.interval.bytes")],
        "The number of log bytes between offset index entries."),
    row("leader.racks", Type::List, Some(""), Rule::Racks, &[same("leader.racks")],
        "The preferred racks for partition leaders, in order of priority. If none has an in-sync replica, a replica in another rack leads. Specific to Chronik."),
    row("leader.replication.throttled.replicas", Type::List, Some(""), Rule::ThrottledReplicas, &[],
        "The replicas to throttle on the leader side: a list of 'partition:broker' pairs, or '*' for all."),
    row("local.retention.bytes", Type::Long, Some("-2"), Rule::AtLeast(-2), &[same("log.local.retention.bytes")],
        "With tiered storage, the bytes per partition to retain on local disk; -2 uses retention.bytes."),
    row("local.retention.ms", Type::Long, Some("-2"), Rule::AtLeast(-2), &[same("log.local.retention.ms")],
        "With tiered storage, how long to retain records on local disk; -2 uses retention.ms."),
    row("max.compaction.lag.ms", Type::Long, MAX, Rule::AtLeast(1), &[same("log.cleaner.max.compaction.lag.ms")],
        "The maximum time that a record remains ineligible for compaction."),
    row("max.decompressed.message.bytes", Type::Int, Some("2147483639"), Rule::Between(1, 2_147_483_639), &[same("max.decompressed.message.bytes")],
        "The maximum size of a record after decompression.")
        .without(Effect::None("the broker has fixed limits for a whole decompressed batch")),
    row("max.message.bytes", Type::Int, Some("1048588"), Rule::AtLeast(0), &[same("message.max.bytes")],
        "The maximum size of a record batch after compression, including its 12-byte offset and length prefix."),
    row("message.timestamp.after.max.ms", Type::Long, Some("3600000"), Rule::AtLeast(0), &[same("log.message.timestamp.after.max.ms")],
        "How far a record's timestamp can be ahead of the broker's clock. Applies only to CreateTime."),
    row("message.timestamp.before.max.ms", Type::Long, MAX, Rule::AtLeast(0), &[same("log.message.timestamp.before.max.ms")],
        "How far a record's timestamp can be behind the broker's clock. Applies only to CreateTime."),
    row("message.timestamp.type", Type::String, Some("CreateTime"), Rule::OneOf(&["CreateTime", "LogAppendTime"]), &[same("log.message.timestamp.type")],
        "Whether record timestamps are set by the producer (CreateTime) or by the broker (LogAppendTime)."),
    row("min.cleanable.dirty.ratio", Type::Double, Some("0.5"), Rule::Fraction, &[same("log.cleaner.min.cleanable.ratio")],
        "The minimum uncompacted (dirty) fraction of a log that makes it eligible for compaction."),
    row("min.compaction.lag.ms", Type::Long, Some("0"), Rule::AtLeast(0), &[same("log.cleaner.min.compaction.lag.ms")],
        "The minimum time that a record remains uncompacted."),
    row("min.insync.replicas", Type::Int, Some("1"), Rule::AtLeast(1), &[same("min.insync.replicas")],
        "The minimum number of in-sync replicas (ISR) for a write with acks=all, capped at the replication factor."),
    row("preallocate", Type::Boolean, Some("false"), Rule::Any, &[same("log.preallocate")],
        "Whether to preallocate new segment files.").without(FILES),
    row("redpanda.key.schema.id.validation", Type::Boolean, Some("false"), Rule::Any, &[],
        "Redpanda's name for confluent.key.schema.validation."),
    row("redpanda.key.subject.name.strategy", Type::String, Some("TopicNameStrategy"), STRATEGIES, &[],
        "Redpanda's name for confluent.key.subject.name.strategy."),
    row("redpanda.value.schema.id.validation", Type::Boolean, Some("false"), Rule::Any, &[],
        "Redpanda's name for confluent.value.schema.validation."),
    row("redpanda.value.subject.name.strategy", Type::String, Some("TopicNameStrategy"), STRATEGIES, &[],
        "Redpanda's name for confluent.value.subject.name.strategy."),
    row("remote.copy.lag.bytes", Type::Long, Some("-1"), Rule::AtLeast(-1), &[same("log.remote.copy.lag.bytes")],
        "The bytes that must be appended after a segment before it is uploaded to tiered storage.").without(TIERED),
    row("remote.copy.lag.ms", Type::Long, Some("0"), Rule::AtLeast(-1), &[same("log.remote.copy.lag.ms")],
        "The age at which a segment is uploaded to tiered storage.").without(TIERED),
    row("remote.log.copy.disable", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether to stop offloading to tiered storage, so that new records remain on local disk. The backup continues."),
    row("remote.log.delete.on.disable", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether to delete remote data when tiered storage is disabled for the topic."),
    row("remote.storage.enable", Type::Boolean, Some("false"), Rule::Any, &[],
        "Whether tiered storage is enabled: records beyond the local retention limits are stored only in the object store, which must be configured."),
    row("retention.bytes", Type::Long, Some("-1"), Rule::Any, &[same("log.retention.bytes")],
        "The maximum size of a partition before old segments are deleted; a negative value means unlimited."),
    row("retention.ms", Type::Long, Some("604800000"), Rule::AtLeast(-1), &[same("log.retention.ms"), minutes("log.retention.minutes"), hours("log.retention.hours")],
        "How long records are retained before they can be deleted; -1 means unlimited."),
    row("schema.validation.level", Type::String, Some("id"), Rule::OneOf(&["id", "contents"]), &[],
        "What schema validation checks: only the id that a key or value names, or also that its contents match that schema. Specific to Chronik."),
    row("schema.validation.mode", Type::String, Some("enforce"), Rule::OneOf(&["enforce", "count"]), &[],
        "Whether schema validation rejects a batch with an invalid record, or stores it and only counts the violations. Specific to Chronik."),
    row("segment.bytes", Type::Int, Some("1073741824"), Rule::AtLeast(1_048_576), &[same("log.segment.bytes")],
        "The size at which the log rolls to a new segment. Retention deletes whole segments."),
    row("segment.index.bytes", Type::Int, Some("10485760"), Rule::AtLeast(4), &[same("log.index.size.max.bytes")],
        "The maximum size of a segment's offset index.").without(FILES),
    row("segment.jitter.ms", Type::Long, Some("0"), Rule::AtLeast(0), &[same("log.roll.jitter.ms"), hours("log.roll.jitter.hours")],
        "The maximum random jitter subtracted from segment.ms, so that segments do not all roll at once."),
    row("segment.ms", Type::Long, Some("604800000"), Rule::AtLeast(1), &[same("log.roll.ms"), hours("log.roll.hours")],
        "The age at which a segment is rolled even if it is not full."),
    row("spare.replica", Type::String, None, Rule::OneOf(&["true", "false", "auto"]), &[],
        "Whether partitions with two replicas get a third one, which Kafka's APIs do not show, so that they survive the failure of a node. It overrides the broker's spare.replicas. The broker itself sets auto. Specific to Chronik."),
    row("unclean.leader.election.enable", Type::Boolean, Some("false"), Rule::Any, &[same("unclean.leader.election.enable")],
        "Whether an out-of-sync replica can be elected leader, at the risk of data loss.")
        .without(Effect::None("Raft never elects a replica that lacks committed records")),
    row(WRITE_CACHING, Type::String, None, Rule::OneOf(&["true", "false"]), &[],
        "Whether a batch is acknowledged before its fsync; with acks=all, once a majority has received it. A crash can then lose it. It overrides the broker's flush setting. As in Redpanda."),
];

pub(crate) const WRITE_CACHING: &str = "write.caching";

const fn row(
    name: &'static str,
    kind: Type,
    default: Option<&'static str>,
    rule: Rule,
    synonyms: &'static [Synonymous],
    documentation: &'static str,
) -> TopicKey {
    let effect = Effect::Full;
    let definition = Definition { name, kind, default, rule, effect, documentation };
    TopicKey { definition, synonyms }
}

impl TopicKey {
    const fn without(mut self, effect: Effect) -> TopicKey {
        self.definition.effect = effect;
        self
    }
}
