//! The rows: the scorecard's questions that one machine can answer.

mod cluster;
mod cost;
mod endurance;
mod exactly_once;
pub mod idle;
mod latency;
mod peak;
mod reading;
mod recovery;
mod secured;
mod steady;

use super::lab::Turn;
use super::record::Figures;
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
    pub title: &'static str,
    /// What is run, in a few words.
    pub how: &'static str,
    /// What the scorecard asks for.
    pub target: &'static str,
    pub subjects: &'static [Subject],
    pub figures: &'static [Figure],
    pub run: fn(&mut Turn<'_>) -> Result<Figures, PerfError>,
}

const EVERY: &[Subject] =
    &[Subject::Null, Subject::NullDurable, Subject::Chronik, Subject::Kafka, Subject::KafkaFlush];
const STORING: &[Subject] = &[Subject::Chronik, Subject::Kafka, Subject::KafkaFlush];
const BESIDE: &[Subject] = &[Subject::Chronik, Subject::Kafka];
const OURS: &[Subject] = &[Subject::Chronik];
const BOTH_WAYS: &[Subject] = &[Subject::Chronik, Subject::ChronikRelaxed];

pub static ROWS: &[Row] = &[
    Row {
        name: "P1",
        title: "small records",
        how: "kafka-producer-perf-test, 100 B, 6 partitions, acks=1, batch 8196",
        target: ">= 95% of the null broker, above Kafka",
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::small,
    },
    Row {
        name: "P2",
        title: "defaults, acks=all",
        how: "kafka-producer-perf-test, 1 KB, default batch and linger, 6 partitions",
        target: ">= 90% of the null broker, above Kafka without fsync; P11: <= 1.0 CPU-s/GB",
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::defaults,
    },
    Row {
        name: "P2b",
        title: "P2 with a busy neighbour",
        how: "as P2, while another thread takes one core and writes all over 8 MB",
        target: ">= 1.3 x Kafka without fsync",
        subjects: BESIDE,
        figures: peak::FIGURES,
        run: peak::defaults_with_neighbour,
    },
    Row {
        name: "P3",
        title: "big batches, acks=all",
        how: "kafka-producer-perf-test, 1 KB from a file, batch 1 MB, linger 10, 6 partitions",
        target: ">= 80% of the null broker; P11: <= 0.4 CPU-s/GB; P16: <= 1.05; P17: <= 256 MB",
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::big,
    },
    Row {
        name: "P3x3",
        title: "big batches, three producers",
        how: "as P3, three processes at once, sum of their rates",
        target: ">= 80% of the null broker",
        subjects: EVERY,
        figures: peak::FIGURES,
        run: peak::big_by_three,
    },
    Row {
        name: "P4",
        title: "native client peak",
        how: "librdkafka's producer, 1 KB, acks=-1, 6 partitions",
        target: ">= 1.0 GB/s on 2 cores, or >= 70% of the disk's durable rate",
        subjects: EVERY,
        figures: peak::NATIVE_FIGURES,
        run: peak::native,
    },
    Row {
        name: "P5",
        title: "price of durability",
        how: "P3, and 10,000 records/s with linger 0, durable against flush=relaxed",
        target: "<= 10% throughput, p50 + one flush",
        subjects: BOTH_WAYS,
        figures: peak::DURABILITY_FIGURES,
        run: peak::durability,
    },
    Row {
        name: "P6",
        title: "produce latency at fixed rates",
        how: "loadgen, 1 KB, linger 0, acks=all, 6 partitions, from the intended send time",
        target: "p50 <= 0.5, p99 <= 2, p99.9 <= 5 ms at 2k/s; p99 <= 8 ms at 20k/s",
        subjects: EVERY,
        figures: latency::FIGURES,
        run: latency::fixed_rates,
    },
    Row {
        name: "P6b",
        title: "produce latency at parts of the peak",
        how: "loadgen, 1 KB, linger 0, acks=all: its own peak first, then 25, 50 and 75% of it",
        target: "stated, no target",
        subjects: BESIDE,
        figures: latency::PART_FIGURES,
        run: latency::parts_of_peak,
    },
    Row {
        name: "P7",
        title: "end to end",
        how: "kafka-e2e-latency 10k x 1 KB, acks=all; loadgen 1,000 records/s with a tail consumer",
        target: "p50 <= 0.7, p99 <= 2 ms",
        subjects: STORING,
        figures: latency::END_TO_END_FIGURES,
        run: latency::end_to_end,
    },
    Row {
        name: "P8",
        title: "many keyed producers",
        how:
            "loadgen, 20,000 records/s of 1 KB, keyed over 100 partitions, by 4 and by 50 producers",
        target: "50 producers within 10% of 4",
        subjects: BESIDE,
        figures: steady::PRODUCER_FIGURES,
        run: steady::producers,
    },
    Row {
        name: "P9",
        title: "active partitions",
        how: "loadgen, 20,000 records/s of 1 KB, keyed over 1, 100, 1,000 and 5,000 partitions",
        target: "p99 x2 at most, throughput -10% at most",
        subjects: BESIDE,
        figures: steady::PARTITION_FIGURES,
        run: steady::partitions,
    },
    Row {
        name: "P10",
        title: "idle",
        how: "CPU time and memory from /proc: empty, and with 10,000 partitions",
        target: "<= 0.5% of a core, 1% more with partitions; <= 8 KiB each; 1,000 in <= 1 s",
        subjects: OURS,
        figures: idle::FIGURES,
        run: idle::idle,
    },
    Row {
        name: "P11",
        title: "cost of a produce",
        how: "loadgen, requests as in P2: six batches of 16 KB, five in flight",
        target: "half the instructions and system calls of commit b947cbf",
        subjects: OURS,
        figures: cost::FIGURES,
        run: cost::produce,
    },
    Row {
        name: "P11b",
        title: "cost of a produce and its fetch",
        how: "loadgen, one batch of 16 KB at a time, with a consumer at the tail",
        target: "stated, no target",
        subjects: OURS,
        figures: cost::FIGURES,
        run: cost::produce_and_fetch,
    },
    Row {
        name: "P11c",
        title: "cost of a follower's append",
        how: "loadgen, one batch of 16 KB at a time, three replicas; node 3 is counted",
        target: "stated, no target",
        subjects: OURS,
        figures: cost::FIGURES,
        run: cost::follower,
    },
    Row {
        name: "P12",
        title: "tail fan-out",
        how: "loadgen, 40,000 records/s of 1 KB in: the CPU time that 1 and 4 tail readers add; then 16 readers of \
              96 MB that were just written, at full speed",
        target: ">= 4 GB out per CPU-s",
        subjects: BESIDE,
        figures: reading::FAN_OUT_FIGURES,
        run: reading::fan_out,
    },
    Row {
        name: "P13",
        title: "cold catch-up read",
        how: "8 GB, caches dropped; loadgen --from beginning against reading the files",
        target: ">= 90% of sequential disk; producer p99 + 20% at most",
        subjects: BESIDE,
        figures: reading::COLD_FIGURES,
        run: reading::cold,
    },
    Row {
        name: "P14",
        title: "backlog drained under load",
        how: "loadgen, 40,000 records/s of 1 KB; a reader from the beginning after 5 minutes",
        target: "drains steadily at >= 2x the produce rate",
        subjects: BESIDE,
        figures: reading::BACKLOG_FIGURES,
        run: reading::backlog,
    },
    Row {
        name: "P15",
        title: "soak into retention, short",
        how: "loadgen, 40,000 records/s of 1 KB, 16 MB segments, retention of 64 MB a partition",
        target: "last p99 <= 1.1x first; memory flat",
        subjects: OURS,
        figures: steady::SOAK_FIGURES,
        run: steady::soak,
    },
    Row {
        name: "P16",
        title: "write amplification",
        how: "loadgen at 256 KiB and at 1 KB batches; bytes written (/proc) per byte of values",
        target: "<= 1.05 for batches >= 256 KiB, <= 2.2 for small ones at >= 25% of peak",
        subjects: BESIDE,
        figures: steady::AMPLIFICATION_FIGURES,
        run: steady::amplification,
    },
    Row {
        name: "P18",
        title: "three replicas on three nodes",
        how: "kafka-producer-perf-test, 1 KB, acks=all, 6 partitions; the same with one replica",
        target: ">= 1.5 x Kafka without fsync, >= half of one replica",
        subjects: BESIDE,
        figures: cluster::THROUGHPUT_FIGURES,
        run: cluster::throughput,
    },
    Row {
        name: "P18b",
        title: "latency with three replicas",
        how: "loadgen, 1 KB, linger 0, acks=all, 6 partitions: 2,000 records/s, its own peak, a quarter of that",
        target: "p99 <= 5 ms at 2k/s, <= 3 ms at 25%",
        subjects: BESIDE,
        figures: cluster::LATENCY_FIGURES,
        run: cluster::latency,
    },
    Row {
        name: "P18c",
        title: "1,000 partitions with three replicas",
        how: "created by one request, until all leaders answer; then CPU time and memory of three idle nodes",
        target: "created in <= 2 s; <= 2% of a core",
        subjects: BESIDE,
        figures: cluster::PARTITION_FIGURES,
        run: cluster::partitions,
    },
    Row {
        name: "P18d",
        title: "ten minutes of full load",
        how: "loadgen, 4 producers at full speed, 1 KB, 6 partitions with three replicas and early retention",
        target: "no election",
        subjects: OURS,
        figures: endurance::LOAD_FIGURES,
        run: endurance::full_load,
    },
    Row {
        name: "P18e",
        title: "a node returns after 10 GB",
        how: "loadgen at 2,000 records/s and at full speed in turns, before a node stops and while it catches up",
        target: ">= 80% of the throughput, p99 + 20% at most",
        subjects: OURS,
        figures: endurance::RETURN_FIGURES,
        run: endurance::returning_node,
    },
    Row {
        name: "P19",
        title: "fail-over",
        how: "SIGKILL of the busiest of three nodes under 1,000 records/s, 100 times (Kafka: 10); the gap is the \
              longest time in which one of 12 partitions acknowledged nothing",
        target: "gap p50 <= 300 ms, p99 <= 1 s; nothing lost, doubled or out of order",
        subjects: BESIDE,
        figures: cluster::FAILOVER_FIGURES,
        run: cluster::failover,
    },
    Row {
        name: "P20",
        title: "restart after SIGKILL",
        how: "10 GB in 6 partitions, SIGKILL, start; until the first acknowledged record",
        target: "<= 1 s, whatever the data's size",
        subjects: OURS,
        figures: recovery::FIGURES,
        run: recovery::restart,
    },
    Row {
        name: "P21",
        title: "TLS and SCRAM",
        how: "P3 without and with SASL_SSL",
        target: ">= 70% of plaintext",
        subjects: OURS,
        figures: secured::TLS_FIGURES,
        run: secured::tls,
    },
    Row {
        name: "P21b",
        title: "a storm of logins",
        how: "2,000 records/s alone and beside 500 logins a second with TLS and SCRAM, evenly and in bursts of 50; medians of nine turns",
        target: "p99 less than doubled",
        subjects: OURS,
        figures: secured::LOGIN_FIGURES,
        run: secured::logins,
    },
    Row {
        name: "P22",
        title: "transactions",
        how: "P2 plain, and in transactions of 100 and 10 ms; then 3,000 transactions of six records",
        target: "100 ms: >= 80% of plain; commit p99 <= 10 ms",
        subjects: OURS,
        figures: exactly_once::TRANSACTION_FIGURES,
        run: exactly_once::transactions,
    },
    Row {
        name: "P22b",
        title: "compaction",
        how: "one partition with 2 GB, of which 63% remain: alone, and beside 2,000 records/s",
        target: ">= 200 MB/s; producer p99 + 20% at most",
        subjects: OURS,
        figures: exactly_once::COMPACTION_FIGURES,
        run: exactly_once::compaction,
    },
];

/// Rows of the scorecard that are not measured by a row of their own, and why.
pub static ELSEWHERE: &[(&str, &str)] =
    &[("P17", "memory is a column of P3, and of P10 for an idle broker")];

/// The row of a name, or why there is none.
pub fn row(name: &str) -> Result<&'static Row, PerfError> {
    let same = |other: &str| other.eq_ignore_ascii_case(name);
    if let Some(row) = ROWS.iter().find(|row| same(row.name)) {
        return Ok(row);
    }
    Err(PerfError::Unfit(match ELSEWHERE.iter().find(|(other, _)| same(other)) {
        Some((name, why)) => format!("{name} is no row of its own: {why}"),
        None => format!("no row {name}: `measure rows` lists them"),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_performance_row_of_the_scorecard_is_here_once_or_says_why_not() {
        let mut names: Vec<&str> = ROWS.iter().map(|row| row.name).collect();
        names.extend(ELSEWHERE.iter().map(|(name, _)| *name));
        for number in 1..=22 {
            let name = format!("P{number}");
            assert_eq!(names.iter().filter(|other| **other == name).count(), 1, "{name}");
        }
        assert_eq!(row("p3X3").unwrap().name, "P3x3");
        let refusal = row("p17").err().unwrap().to_string();
        assert!(refusal.starts_with("P17 is no row of its own: memory is a column"), "{refusal}");
        assert_eq!(row("P99").err().unwrap().to_string(), "no row P99: `measure rows` lists them");
    }
}
