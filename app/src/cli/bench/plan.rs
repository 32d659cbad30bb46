//! The flags of `bench`, and how a run divides its time and its bytes among the phases.
//!
//! Pure. Everything that the flags alone can get wrong is refused here, before a topic exists.

use std::ops::RangeInclusive;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::batch::HEADER_BYTES;

use super::plot::size;
use crate::cli::client::connect::with_bootstrap;
use crate::cli::output::format_flag;
use crate::failure::{Exit, Failure};
use crate::input::amounts::{self, Unreadable};

/// The most that a record without key and headers takes beside its value: two lengths of four bytes,
/// an offset delta of three, and four fields of one.
const RECORD_OVERHEAD_BYTES: u64 = 15;
/// The client keeps one request for each partition in memory.
const REQUESTS_MAX_BYTES: u64 = 512 << 20;
/// Without `--rate`, large records are paced more slowly, so that their latency is not that of an
/// overloaded broker.
const DEFAULT_RATE: u64 = 1_000;
const DEFAULT_RATE_MAX_BYTES: u64 = 10_000_000;

const ABOUT: &str = "Benchmark a running Chronik or Apache Kafka cluster: produce latency at a \
                     fixed rate, then produce throughput, then fetch throughput. The load affects \
                     other clients of the cluster.\n\nThe command creates a temporary topic, \
                     chronik-bench-*, and deletes it on exit, even after an error or Ctrl-C. It \
                     requires the Create, Write, Read and Delete permissions on that topic. Only \
                     acknowledged records are counted. An incomplete run prints the results of \
                     its completed phases and exits with code 1.";

pub(crate) fn command() -> Command {
    with_bootstrap(Command::new("bench"))
        .about("Benchmark the throughput and latency of a running broker")
        .long_about(ABOUT)
        .args(flags())
        .arg(format_flag())
        .subcommand(super::capacity::command())
}

/// The flags that [`Plan::read`] reads.
pub(super) fn flags() -> Vec<Arg> {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let count = |range, allowed| within(amounts::integer, range, allowed);
    let bytes = |range, allowed| within(amounts::bytes, range, allowed);
    let seconds = |text: &str| amounts::millis(text, 1_000);
    vec![
        flag("duration", "TIME", "Total duration of all phases; the default unit is seconds")
            .default_value("60s")
            .value_parser(within(seconds, 1_000..=3_600_000, "1s to 1h")),
        flag(
            "max-bytes",
            "SIZE",
            "Maximum bytes to write to each replica, capped at a quarter of the free disk \
                 space above the brokers' reserve",
        )
        .default_value("2GiB")
        .value_parser(bytes(1 << 20..=1 << 40, "1MiB to 1TiB")),
        flag("record-size", "SIZE", "Size of each record's random value")
            .default_value("1000")
            .value_parser(bytes(1..=16 << 20, "1 to 16MiB")),
        flag("batch-size", "SIZE", "Maximum batch size; a larger record is sent alone")
            .default_value("256KiB")
            .value_parser(bytes(1..=16 << 20, "1 to 16MiB")),
        flag(
            "rate",
            "N",
            "Records per second in the latency phase [default: 1000, capped at 10 MB/s]",
        )
        .value_parser(count(1..=1_000_000, "1 to 1000000")),
        flag("partitions", "N", "Partition count of the benchmark topic")
            .short('p')
            .default_value("16")
            .value_parser(count(1..=1_000, "1 to 1000")),
        flag("replication-factor", "N", "The replication factor [default: the cluster's default]")
            .short('r')
            .value_parser(count(1..=100, "1 to 100")),
        flag("acks", "WHO", "Wait for all in-sync replicas (all), or for the leader (1)")
            .default_value("all")
            .allow_negative_numbers(true)
            .value_parser(acks),
        flag(
            "connections",
            "N",
            "Total number of broker connections; each leader gets at least one",
        )
        .default_value("16")
        .value_parser(count(1..=256, "1 to 256")),
        flag(
            "topic-config",
            "NAME=VALUE",
            "Set a configuration of the benchmark topic; can be repeated",
        )
        .action(ArgAction::Append)
        .value_parser(crate::cli::topic::settings::name_and_value),
    ]
}

/// Why the value of a flag is refused.
#[derive(Debug, thiserror::Error)]
enum Unfit {
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("expected {0}")]
    Expected(&'static str),
}

fn within(
    read: fn(&str) -> Result<i64, Unreadable>,
    range: RangeInclusive<u64>,
    allowed: &'static str,
) -> impl Fn(&str) -> Result<u64, Unfit> + Clone + Send + Sync {
    move |text| {
        let value = u64::try_from(read(text)?).ok();
        value.filter(|value| range.contains(value)).ok_or(Unfit::Expected(allowed))
    }
}

fn acks(text: &str) -> Result<i16, Unfit> {
    match text.trim().to_ascii_lowercase().as_str() {
        "all" | "-1" => Ok(-1),
        "1" => Ok(1),
        _ => Err(Unfit::Expected("all or 1, because only acknowledged records count")),
    }
}

/// What a run does.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub duration: Duration,
    /// The limit for all batches together, with their headers.
    pub max_bytes: u64,
    pub is_max_bytes_given: bool,
    pub record_bytes: u64,
    pub batch_bytes: u64,
    /// Records per second in the latency phase.
    pub rate: u64,
    pub partitions: usize,
    pub replication_factor: Option<i16>,
    pub acks: i16,
    pub connections: usize,
    pub topic_options: Vec<(String, String)>,
}

impl Plan {
    pub(crate) fn read(matches: &ArgMatches) -> Result<Plan, Failure> {
        // `bench report` has no rate.
        let given = |name| matches.try_get_one::<u64>(name).ok().flatten().copied();
        let number = |name| given(name).expect("the flag has a default");
        let record_bytes = number("record-size");
        let default_rate = (DEFAULT_RATE_MAX_BYTES / record_bytes).clamp(1, DEFAULT_RATE);
        let plan = Plan {
            duration: Duration::from_millis(number("duration")),
            max_bytes: number("max-bytes"),
            is_max_bytes_given: matches.value_source("max-bytes")
                != Some(ValueSource::DefaultValue),
            record_bytes,
            batch_bytes: number("batch-size"),
            rate: given("rate").unwrap_or(default_rate),
            partitions: number("partitions") as usize,
            replication_factor: given("replication-factor").map(|factor| factor as i16),
            acks: *matches.get_one("acks").expect("the flag has a default"),
            connections: number("connections") as usize,
            topic_options: matches.get_many("topic-config").unwrap_or_default().cloned().collect(),
        };
        plan.check().map(|()| plan)
    }

    pub(super) fn check(&self) -> Result<(), Failure> {
        if self.max_bytes < self.needed_bytes() {
            let message = format!("--max-bytes is less than four batches of {}", self.batch());
            return Err(Failure::new(Exit::Usage, message)
                .hint("raise it, or lower --batch-size or --record-size"));
        }
        let requests = self.partitions.max(self.connections) as u64;
        if requests * self.batch_bytes_of(self.batch_records()) > REQUESTS_MAX_BYTES {
            let (batch, limit) = (self.batch(), size(REQUESTS_MAX_BYTES));
            let message = format!("{requests} batches of {batch} need more than {limit} of memory");
            return Err(Failure::new(Exit::Usage, message)
                .hint("lower --partitions and --connections, or --batch-size and --record-size"));
        }
        Ok(())
    }

    /// Lowers the limit to a quarter of the space above the reserve, which is enough even if three
    /// replicas share a disk. Returns whether it has changed.
    pub(crate) fn fit_into(&mut self, free_bytes: Option<u64>) -> Result<bool, Failure> {
        let Some(free_bytes) = free_bytes.filter(|free| free / 4 < self.max_bytes) else {
            return Ok(false);
        };
        self.max_bytes = free_bytes / 4;
        if self.max_bytes < self.needed_bytes() {
            return Err(super::headroom::shortage(free_bytes));
        }
        Ok(true)
    }

    pub(crate) fn latency_time(&self) -> Duration {
        self.duration / 2
    }

    pub(crate) fn produce_time(&self) -> Duration {
        self.duration / 3
    }

    pub(crate) fn consume_time(&self) -> Duration {
        self.duration / 6
    }

    /// The records of the latency phase, and whether the limit has lowered their number. They take at
    /// most half of it, even if each gets a batch of its own.
    pub(crate) fn paced_records(&self) -> (u64, bool) {
        let wanted = (self.rate * self.latency_time().as_millis() as u64).div_ceil(1_000);
        let allowed = self.max_bytes / 2 / self.batch_bytes_of(1);
        (wanted.min(allowed), allowed < wanted)
    }

    /// The records of a full batch.
    pub(crate) fn batch_records(&self) -> u64 {
        let space = self.batch_bytes.saturating_sub(HEADER_BYTES as u64);
        (space / (self.record_bytes + RECORD_OVERHEAD_BYTES)).max(1)
    }

    /// The most that a batch of so many records takes.
    fn batch_bytes_of(&self, records: u64) -> u64 {
        HEADER_BYTES as u64 + records * (self.record_bytes + RECORD_OVERHEAD_BYTES)
    }

    /// With less, a phase might have nothing to measure.
    pub(super) fn needed_bytes(&self) -> u64 {
        4 * self.batch_bytes_of(self.batch_records())
    }

    fn batch(&self) -> String {
        size(self.batch_bytes_of(self.batch_records()))
    }
}

#[cfg(test)]
mod tests {
    use super::super::lane::Values;
    use super::*;

    fn plan(flags: &str) -> Plan {
        let words = ["bench"].into_iter().chain(flags.split_whitespace());
        Plan::read(&command().try_get_matches_from(words).unwrap()).unwrap()
    }

    #[test]
    fn no_batch_is_larger_than_planned() {
        for flags in ["--record-size 1", "--record-size 64", "--record-size 2MiB", ""] {
            let plan = plan(flags);
            for records in [1, plan.batch_records()] {
                let batch = Values::new(&plan).batch(records, 1 << 41).unwrap();
                assert!(batch.len() as u64 <= plan.batch_bytes_of(records), "{flags}");
            }
        }
    }

    #[test]
    fn the_limit_shortens_the_latency_phase_and_follows_the_free_space() {
        assert_eq!(plan("").paced_records(), (30_000, false));
        assert_eq!(plan("--max-bytes 1MiB").paced_records(), (487, true));
        assert_eq!(plan("--record-size 1MB").rate, 10);
        let mut plan = plan("");
        assert_eq!((plan.fit_into(None), plan.fit_into(Some(8 << 30))), (Ok(false), Ok(false)));
        assert_eq!((plan.fit_into(Some(4 << 30)), plan.max_bytes), (Ok(true), 1 << 30));
        assert!(plan.fit_into(Some(1 << 20)).is_err());
    }
}
