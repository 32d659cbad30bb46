//! The rows: what is measured, on which brokers, and with which target.

mod backup;
mod capacity;
mod cluster;
mod cost;
mod endurance;
mod exactly_once;
mod housekeeping;
pub mod idle;
mod latency;
pub(super) mod load_curve;
mod peak;
mod production;
mod reading;
mod recovery;
mod remote;
mod replica_recovery;
mod secured;
mod sites;
mod steady;

use super::lab::Turn;
use super::record::Figures;
use super::stage::Setup;
use super::subject::Subject;
use crate::error::PerfError;

/// A figure of a row: its name in the raw results, and how a table shows it.
pub struct Figure {
    pub name: &'static str,
    pub title: &'static str,
    pub decimals: usize,
}

const fn figure(name: &'static str, title: &'static str, decimals: usize) -> Figure {
    Figure { name, title, decimals }
}

pub struct Row {
    pub name: &'static str,
    /// The row's number, by which scripts may ask for it.
    pub alias: Option<&'static str>,
    pub title: &'static str,
    /// What is run, in a few words.
    pub how: &'static str,
    /// "Kafka" is Apache Kafka with its defaults, so without fsync.
    pub target: &'static str,
    pub setup: Setup,
    pub subjects: &'static [Subject],
    pub figures: &'static [Figure],
    pub run: fn(&mut Turn<'_>) -> Result<Figures, PerfError>,
}

const EVERY: &[Subject] =
    &[Subject::Null, Subject::NullDurable, Subject::Chronik, Subject::Kafka, Subject::KafkaFlush];
const BETWEEN_FLOORS: &[Subject] =
    &[Subject::NullDurable, Subject::NullTwice, Subject::Chronik, Subject::Kafka];
const STORING: &[Subject] = &[Subject::Chronik, Subject::Kafka, Subject::KafkaFlush];
const BESIDE: &[Subject] = &[Subject::Chronik, Subject::Kafka];
const OURS: &[Subject] = &[Subject::Chronik];
const BOTH_WAYS: &[Subject] = &[Subject::Chronik, Subject::ChronikRelaxed];

pub static ROWS: &[Row] = &[
    capacity::SMALL_REQUESTS,
    capacity::ONE_PRODUCER,
    capacity::MANY_PRODUCERS,
    capacity::WIDE,
    capacity::LARGE_BATCHES,
    capacity::LZ4,
    capacity::ZSTD,
    capacity::TAIL,
    production::THREE_NODES,
    production::LARGER_BATCHES,
    production::ONE_NODE,
    Row {
        name: "small-records",
        alias: Some("P1"),
        title: "small records",
        how: "kafka-producer-perf-test, 100 B, 6 partitions, acks=1, batch 8196",
        target: ">= 1.1 x Kafka",
        setup: Setup::Node,
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::small,
    },
    Row {
        name: "defaults",
        alias: Some("P2"),
        title: "defaults, acks=all",
        how: "kafka-producer-perf-test, 1 KB, default batch and linger, 6 partitions",
        target: ">= 1.2 x Kafka at 0.45 of its CPU time; >= 1.5 x with write.caching",
        setup: Setup::Node,
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::defaults,
    },
    Row {
        name: "one-partition",
        alias: None,
        title: "the command as it is pasted",
        how: "kafka-producer-perf-test with its defaults and --payload-file, 1 KB, one partition",
        target: ">= 0.9 x null-durable at 1.8 x its CPU time",
        setup: Setup::Node,
        subjects: BETWEEN_FLOORS,
        figures: peak::FIGURES,
        run: peak::one_partition,
    },
    Row {
        name: "six-partitions",
        alias: None,
        title: "the same with six partitions",
        how: "as one-partition, with six partitions",
        target: ">= 0.9 x null-durable at 1.8 x its CPU time",
        setup: Setup::Node,
        subjects: BETWEEN_FLOORS,
        figures: peak::FIGURES,
        run: peak::six_partitions,
    },
    Row {
        name: "random-keys",
        alias: None,
        title: "random keys on 100 partitions",
        how: "as one-partition, with Kafka 4.4's --key-distribution random and 100 partitions",
        target: ">= 0.8 x null-durable",
        setup: Setup::Node,
        subjects: BETWEEN_FLOORS,
        figures: peak::FIGURES,
        run: peak::random_keys,
    },
    Row {
        name: "both-fsync",
        alias: None,
        title: "beside a Kafka that fsyncs",
        how: "as six-partitions, with a quarter of the records",
        target: "none",
        setup: Setup::Node,
        subjects: &[Subject::Chronik, Subject::KafkaFlush],
        figures: peak::FIGURES,
        run: peak::six_partitions_briefly,
    },
    Row {
        name: "hundred-partitions",
        alias: None,
        title: "defaults with 100 partitions",
        how: "as defaults, with consecutive records in different partitions, as with keys",
        target: ">= 1.2 x Kafka",
        setup: Setup::Node,
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::hundred_partitions,
    },
    Row {
        name: "first-run",
        alias: None,
        title: "the first run against a new node",
        how: "as defaults, with a new broker and a new JVM for the tool, and without a warm-up",
        target: ">= 1.1 x Kafka",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: peak::FIGURES,
        run: peak::first_run,
    },
    Row {
        name: "eight-shards",
        alias: None,
        title: "defaults with eight shards",
        how: "as defaults, with --shards 8, of which the topic uses three",
        target: "none",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: peak::FIGURES,
        run: peak::defaults_on_eight_shards,
    },
    Row {
        name: "busy-neighbour",
        alias: Some("P2b"),
        title: "defaults with a busy neighbour",
        how: "as defaults, while another thread takes one core and writes all over 8 MB",
        target: ">= 1.3 x Kafka",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: peak::FIGURES,
        run: peak::defaults_with_neighbour,
    },
    Row {
        name: "large-batches",
        alias: Some("P3"),
        title: "large batches, acks=all",
        how: "kafka-producer-perf-test, 1 KB from a file, batch 1 MB, linger 10, 6 partitions",
        target: ">= 1.3 x Kafka",
        setup: Setup::Node,
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::big,
    },
    Row {
        name: "three-producers",
        alias: Some("P3x3"),
        title: "large batches, three producers",
        how: "as large-batches, three processes at once, sum of their rates",
        target: ">= 0.8 of the null broker and 2 x Kafka",
        setup: Setup::Node,
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::big_by_three,
    },
    Row {
        name: "librdkafka",
        alias: Some("P4"),
        title: "native client peak",
        how: "librdkafka's producer, 1 KB, acks=-1, 6 partitions",
        target: ">= 70% of the disk's durable rate",
        setup: Setup::Node,
        subjects: EVERY,
        figures: peak::NATIVE_FIGURES,
        run: peak::native,
    },
    Row {
        name: "durability",
        alias: Some("P5"),
        title: "price of durability",
        how: "large-batches, and 10,000 records/s with linger 0, durable against flush=relaxed",
        target: "<= 10% less throughput than with flush=relaxed",
        setup: Setup::Node,
        subjects: BOTH_WAYS,
        figures: peak::DURABILITY_FIGURES,
        run: peak::durability,
    },
    Row {
        name: "latency",
        alias: Some("P6"),
        title: "produce latency at fixed rates",
        how: "loadgen, 1 KB, linger 0, acks=all, 6 partitions, from the intended send time",
        target: "p50 and p99 <= 1.5 x the durable null broker; p99 <= Kafka's",
        setup: Setup::Node,
        subjects: EVERY,
        figures: latency::FIGURES,
        run: latency::fixed_rates,
    },
    Row {
        name: "latency-under-load",
        alias: Some("P6b"),
        title: "produce latency at parts of the peak",
        how: "loadgen, 1 KB, linger 0, acks=all: its own peak first, then 25, 50 and 75% of it",
        target: "p99 <= Kafka's",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: latency::PART_FIGURES,
        run: latency::parts_of_peak,
    },
    housekeeping::ROW,
    load_curve::ROW,
    Row {
        name: "end-to-end",
        alias: Some("P7"),
        title: "end to end",
        how: "kafka-e2e-latency 10k x 1 KB, acks=all; loadgen 1,000 records/s with a tail consumer",
        target: "p99 <= Kafka's; p50 <= Kafka's plus one durable write",
        setup: Setup::Node,
        subjects: STORING,
        figures: latency::END_TO_END_FIGURES,
        run: latency::end_to_end,
    },
    Row {
        name: "many-producers",
        alias: Some("P8"),
        title: "many keyed producers",
        how:
            "loadgen, 20,000 records/s of 1 KB, keyed over 100 partitions, by 4 and by 50 producers",
        target: "50 producers within 10% of 4",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: steady::PRODUCER_FIGURES,
        run: steady::producers,
    },
    Row {
        name: "many-partitions",
        alias: Some("P9"),
        title: "active partitions",
        how: "loadgen, 20,000 records/s of 1 KB, keyed over 1, 100, 1,000 and 5,000 partitions",
        target: "<= 10% less throughput and <= 2 x the p99 of one partition",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: steady::PARTITION_FIGURES,
        run: steady::partitions,
    },
    Row {
        name: "slow-partitions",
        alias: None,
        title: "50,000 active partitions",
        how: "loadgen, 10,000 records/s of 1 KB, keyed over 6 partitions, then for three minutes over 50,000",
        target: "unflushed bytes do not grow; <= 2 x the p99 of 6 partitions",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: steady::SLOW_FIGURES,
        run: steady::slow_partitions,
    },
    Row {
        name: "idle",
        alias: Some("P10"),
        title: "idle",
        how: "CPU time and memory from /proc: empty, and with 10,000 partitions",
        target: "<= 25 MB when empty; <= 1% of a core, and 8 KiB for each partition",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: idle::FIGURES,
        run: idle::idle,
    },
    Row {
        name: "many-topics",
        alias: None,
        title: "one more topic",
        how: "CPU time from /proc for creating a topic among 100,000 with one partition each",
        target: "<= 0.1 of release 26be897",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: idle::TOPIC_FIGURES,
        run: idle::many_topics,
    },
    Row {
        name: "produce-cost",
        alias: Some("P11"),
        title: "cost of a produce",
        how: "loadgen, requests as in defaults: six batches of 16 KB, five in flight",
        target: "none",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: cost::FIGURES,
        run: cost::produce,
    },
    Row {
        name: "fetch-cost",
        alias: Some("P11b"),
        title: "cost of a produce and its fetch",
        how: "loadgen, one batch of 16 KB at a time, with a consumer at the tail",
        target: "none",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: cost::FIGURES,
        run: cost::produce_and_fetch,
    },
    Row {
        name: "follower-cost",
        alias: Some("P11c"),
        title: "cost of a follower's append",
        how: "loadgen, one batch of 16 KB at a time, three replicas; node 3 is counted",
        target: "none",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: cost::FIGURES,
        run: cost::follower,
    },
    Row {
        name: "tail-reads",
        alias: Some("P12"),
        title: "tail fan-out",
        how: "loadgen, 40,000 records/s of 1 KB in: the CPU time that 1 and 4 tail readers add; then 16 readers of \
              96 MB that were just written, at full speed",
        target: "at least Kafka's rate, with no more processor time",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: reading::FAN_OUT_FIGURES,
        run: reading::fan_out,
    },
    Row {
        name: "consumer",
        alias: None,
        title: "Apache's consumer",
        how: "kafka-consumer-perf-test reads 2 GB in batches of 16 KB that were just written to 6 partitions",
        target: "at least Kafka's rate, with no more processor time",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: reading::CONSUMER_FIGURES,
        run: reading::consumer,
    },
    Row {
        name: "cold-reads",
        alias: Some("P13"),
        title: "cold catch-up read",
        how: "8 GB, caches dropped; loadgen --from beginning against reading the files",
        target: ">= 90% of reading the files; a producer's p99 <= 1.2 x",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: reading::COLD_FIGURES,
        run: reading::cold,
    },
    Row {
        name: "backlog",
        alias: Some("P14"),
        title: "backlog drained under load",
        how: "loadgen, 40,000 records/s of 1 KB; a reader from the beginning after 5 minutes",
        target: "drains steadily at >= 2 x the produce rate",
        setup: Setup::Node,
        subjects: BESIDE,
        figures: reading::BACKLOG_FIGURES,
        run: reading::backlog,
    },
    Row {
        name: "retention",
        alias: Some("P15"),
        title: "soak into retention, short",
        how: "loadgen, 40,000 records/s of 1 KB, 16 MB segments, retention of 64 MB a partition",
        target: "last p99 <= 1.1 x first; constant memory",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: steady::SOAK_FIGURES,
        run: steady::soak,
    },
    Row {
        name: "write-amplification",
        alias: Some("P16"),
        title: "write amplification",
        how: "loadgen at 256 KiB and at 1 KB batches; bytes written (/proc) per byte of values",
        target: "<= 1.05 for batches >= 256 KiB, <= 2.2 for small ones at >= 25% of peak",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: steady::AMPLIFICATION_FIGURES,
        run: steady::amplification,
    },
    Row {
        name: "replicated",
        alias: Some("P18"),
        title: "three replicas on three nodes",
        how: "kafka-producer-perf-test, 1 KB, acks=all, 6 partitions; the same with one replica",
        target: "default batches >= 1.5 x release 0.2.0; processor time <= 3.2 x that of one replica",
        setup: Setup::Cluster,
        subjects: BESIDE,
        figures: cluster::THROUGHPUT_FIGURES,
        run: cluster::throughput,
    },
    Row {
        name: "replicated-defaults",
        alias: None,
        title: "default batches with three replicas",
        how: "as defaults, on three nodes",
        target: ">= 1.25 x release 0.4.0",
        setup: Setup::Cluster,
        subjects: BESIDE,
        figures: peak::FIGURES,
        run: cluster::defaults,
    },
    Row {
        name: "replicated-large-batches",
        alias: None,
        title: "large batches with three replicas",
        how: "the first load of replicated alone: 1 KB, batch 1 MB, acks=all, 6 partitions",
        target: ">= 2 x Kafka",
        setup: Setup::Cluster,
        subjects: BESIDE,
        figures: peak::FIGURES,
        run: cluster::large_batches,
    },
    Row {
        name: "replicated-latency",
        alias: Some("P18b"),
        title: "latency with three replicas",
        how: "loadgen, 1 KB, linger 0, acks=all, 6 partitions: 2,000 records/s, its own peak, a quarter of that",
        target: "p99 at 25% of the peak <= half that of release 0.2.0",
        setup: Setup::Cluster,
        subjects: BESIDE,
        figures: cluster::LATENCY_FIGURES,
        run: cluster::latency,
    },
    Row {
        name: "replicated-partitions",
        alias: Some("P18c"),
        title: "1,000 partitions with three replicas",
        how: "created by one request, until all leaders answer; then CPU time and memory of three idle nodes",
        target: "<= 1% of a core for each idle node",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: cluster::PARTITION_FIGURES,
        run: cluster::partitions,
    },
    Row {
        name: "long-load",
        alias: Some("P18d"),
        title: "ten minutes of full load",
        how: "loadgen, 4 producers at full speed, 1 KB, 6 partitions with three replicas and early retention",
        target: "no election",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: endurance::LOAD_FIGURES,
        run: endurance::full_load,
    },
    Row {
        name: "catch-up",
        alias: Some("P18e"),
        title: "a node returns after 10 GB",
        how: "loadgen at 2,000 records/s and at full speed in turns, before a node stops and while it catches up",
        target: ">= 80% of the throughput; p99 <= 1.2 x",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: endurance::RETURN_FIGURES,
        run: endurance::returning_node,
    },
    Row {
        name: "catch-up-partitions",
        alias: None,
        title: "a node returns to 10,000 lagging partitions",
        how: "each lacks three records of 5 KB; clients write 2,000 records/s to another topic",
        target: "in sync within 20 s",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: endurance::MANY_FIGURES,
        run: endurance::returning_to_many,
    },
    Row {
        name: "refill",
        alias: None,
        title: "a node that has lost 10 GB gets them again",
        how: "loadgen at full speed, and a stream of 200 records/s, before, meanwhile and afterwards",
        target: ">= 80% of the throughput; no partition silent for 1 s",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: replica_recovery::COPY_FIGURES,
        run: replica_recovery::rereplicate,
    },
    Row {
        name: "move",
        alias: None,
        title: "10 GB are copied to new replicas",
        how: "the same loads, while `cluster rebalance` raises two replicas to three",
        target: ">= 80% of the throughput; no partition silent for 1 s",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: replica_recovery::COPY_FIGURES,
        run: replica_recovery::reassign,
    },
    Row {
        name: "refill-empty",
        alias: None,
        title: "a node with 2,000 empty partitions loses its disk",
        how: "SIGKILL, and a start with an empty folder; the cluster replaces it by itself",
        target: "whole within 45 s of its start",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: replica_recovery::EMPTY_FIGURES,
        run: replica_recovery::rereplicate_empty,
    },
    Row {
        name: "fail-over",
        alias: Some("P19"),
        title: "fail-over",
        how: "SIGKILL of the busiest of three nodes under 1,000 records/s, 100 times (Kafka: 10); the gap is the \
              longest time in which one of 12 partitions acknowledged nothing",
        target: "gap p50 <= 100 ms, p99 <= 300 ms; nothing lost, doubled or out of order",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: cluster::FAILOVER_FIGURES,
        run: cluster::failover,
    },
    Row {
        name: "sites-latency",
        alias: None,
        title: "produce latency over three sites",
        how: "round trips of 30, 50 and 80 ms with reno, the leaders 30 ms from the next site; loadgen, 500 \
              records/s of 1 KB, acks=all, 6 partitions, by 100 producers and by one",
        target: "with 100 producers, p50 <= 5 ms and p99 <= 25 ms above the round trip",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: sites::LATENCY_FIGURES,
        run: sites::latency,
    },
    Row {
        name: "sites-loss",
        alias: None,
        title: "the site of the leaders is lost",
        how: "the links of sites-latency, 1,000 records/s; the site is cut off, returns, and gets SIGKILL; the gap \
              is the longest time in which one of 6 partitions acknowledged nothing",
        target: "gap <= 1 s after the kill and <= 3 s after the cut; nothing lost, doubled or out of order",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: sites::LOSS_FIGURES,
        run: sites::loss,
    },
    Row {
        name: "sites-catch-up",
        alias: None,
        title: "a site returns after 2 GB",
        how: "the site 80 ms from the leaders is cut off, and healed under 2,000 records/s of 1 KB; the links of \
              sites-latency, with and without their delays",
        target: "copies >= 80% as fast as without delay; p99 <= 1.2 x",
        setup: Setup::Fresh,
        subjects: BESIDE,
        figures: sites::CATCH_UP_FIGURES,
        run: sites::catch_up,
    },
    Row {
        name: "restart",
        alias: Some("P20"),
        title: "restart after SIGKILL",
        how: "10 GB in 6 partitions, SIGKILL, start; until the first acknowledged record",
        target: "<= 1 s for any amount of data",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: recovery::FIGURES,
        run: recovery::restart,
    },
    Row {
        name: "tls",
        alias: Some("P21"),
        title: "TLS and SCRAM",
        how: "large-batches without and with SASL_SSL",
        target: ">= 80% of plaintext",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: secured::TLS_FIGURES,
        run: secured::tls,
    },
    Row {
        name: "logins",
        alias: Some("P21b"),
        title: "a storm of logins",
        how: "2,000 records/s alone and beside 500 logins a second with TLS and SCRAM, evenly and in bursts of 50; medians of nine turns",
        target: "p99 less than doubled",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: secured::LOGIN_FIGURES,
        run: secured::logins,
    },
    Row {
        name: "transactions",
        alias: Some("P22"),
        title: "transactions",
        how: "defaults plain, and in transactions of 100 and 10 ms; then 3,000 transactions of six records",
        target: ">= 80% of plain; commit p99 <= 10 ms",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: exactly_once::TRANSACTION_FIGURES,
        run: exactly_once::transactions,
    },
    Row {
        name: "compaction",
        alias: Some("P22b"),
        title: "compaction",
        how: "one partition with 2 GB, of which 63% remain: alone, and beside 2,000 records/s",
        target: ">= 200 MB/s; a producer's p99 <= 1.2 x",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: exactly_once::COMPACTION_FIGURES,
        run: exactly_once::compaction,
    },
    Row {
        name: "backup-age",
        alias: None,
        title: "age of the last consistent point",
        how: "three nodes, 10,000 partitions at one record a second for a minute; then SIGKILL of each node",
        target: "p99 <= 10 s, and <= 20 s across a kill; <= 10 PUT/s; transactions pause <= 10 ms",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: backup::AGE_FIGURES,
        run: backup::age,
    },
    Row {
        name: "backup-produce",
        alias: None,
        title: "producing with a backup",
        how: "loadgen at 20,000 records/s and at full speed: without a bucket, with a folder, with S3, in an outage",
        target: "throughput and p99 within 10% of those without a bucket",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: backup::PRODUCE_FIGURES,
        run: backup::produce,
    },
    Row {
        name: "backup-uploads",
        alias: None,
        title: "bytes uploaded for each byte produced",
        how: "loadgen, 6 partitions at 1.2 MB/s each, and then at 0.2 MB/s",
        target: "<= 1.25 above 1 MB/s, and about 2 below",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: backup::UPLOAD_FIGURES,
        run: backup::uploads,
    },
    Row {
        name: "restore",
        alias: None,
        title: "restore of a cluster",
        how: "three empty nodes restore 1,000 partitions with 1 GB in packs, from a folder and from S3 with 50 ms",
        target: "serves within 60 s",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: backup::RESTORE_FIGURES,
        run: backup::restore,
    },
    Row {
        name: "remote-reads",
        alias: None,
        title: "reads from the bucket",
        how: "2 GB in a tiered partition, S3 with 50 ms: ten first records, one reader, 1,000 readers",
        target: "first record <= 300 ms; >= 100 MB/s for one reader; memory within the budget",
        setup: Setup::Fresh,
        subjects: OURS,
        figures: remote::FIGURES,
        run: remote::read,
    },
];

/// Earlier names of figures that are columns of other rows, and where they are.
pub static ELSEWHERE: &[(&str, &str)] =
    &[("P17", "memory is a column of large-batches, and of idle for an idle broker")];

impl Row {
    /// The row's name or alias, whichever `name` is, in its usual spelling.
    pub fn spelling(&self, name: &str) -> Option<&'static str> {
        [self.name].into_iter().chain(self.alias).find(|own| own.eq_ignore_ascii_case(name))
    }

    /// Whether the broker has a single shard and a CPU of its own.
    pub fn is_on_one_core(&self) -> bool {
        self.name.starts_with(capacity::PREFIX)
    }

    /// Whether each broker has a single shard, but shares all CPUs.
    pub(super) fn has_one_unpinned_shard(&self) -> bool {
        self.name.starts_with(production::PREFIX)
    }

    /// Variants of Chronik can be asked whatever Chronik is asked.
    pub fn suits(&self, subject: Subject) -> bool {
        self.subjects.contains(&subject)
            || Subject::VARIANTS.contains(&subject)
            || (subject == Subject::ChronikRelaxed && self.subjects.contains(&Subject::Null))
    }
}

/// The row of a name or alias, or why there is none.
pub fn row(name: &str) -> Result<&'static Row, PerfError> {
    if let Some(row) = ROWS.iter().find(|row| row.spelling(name).is_some()) {
        return Ok(row);
    }
    let elsewhere = ELSEWHERE.iter().find(|(other, _)| other.eq_ignore_ascii_case(name));
    Err(PerfError::Unfit(match elsewhere {
        Some((name, why)) => format!("{name} is no row of its own: {why}"),
        None => format!("no row {name}: `measure rows` lists them"),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_and_alias_leads_to_its_own_row() {
        for wanted in ROWS {
            for name in [wanted.name].into_iter().chain(wanted.alias) {
                assert!(std::ptr::eq(row(name).unwrap(), wanted), "{name}");
            }
        }
        for number in (1..=22).filter(|number| *number != 17) {
            assert!(row(&format!("P{number}")).is_ok(), "P{number}");
        }
        assert_eq!(row("p3X3").unwrap().name, "three-producers");
        let refusal = row("p17").err().unwrap().to_string();
        assert!(refusal.starts_with("P17 is no row of its own: memory is a column"), "{refusal}");
        assert_eq!(row("P99").err().unwrap().to_string(), "no row P99: `measure rows` lists them");
    }
}
