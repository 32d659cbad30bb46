//! `measure compare`: runs one row on two binaries in alternating turns, and prints the verdicts.
//!
//! Each turn has new brokers and data directories. Otherwise an accident of one process, such as
//! the placement of its files, would recur in every round and pass for a property of its binary.
//! The binaries are only executed, never built or written.

use std::path::Path;
use std::time::SystemTime;
use std::{env, fs};

use chronik_perf::runs::lab::Tools;
use chronik_perf::runs::paired::Estimate;
use chronik_perf::runs::record::{self, Figures, Record};
use chronik_perf::runs::rows::{self, Figure, Row};
use chronik_perf::runs::stage::Setup;
use chronik_perf::runs::subject::Subject;
use chronik_perf::PerfError;
use clap::ArgMatches;
use rustix::fs::{access, Access};

use crate::session::Session;

/// Both binaries run as this subject, so the rows treat them alike and skip fio's measurements.
const RUNS_AS: Subject = Subject::ChronikOther;
/// The rows whose load comes from Kafka's tools.
const KAFKA_ROWS: [&str; 21] = [
    "small-records",
    "defaults",
    "one-partition",
    "six-partitions",
    "random-keys",
    "both-fsync",
    "hundred-partitions",
    "first-run",
    "load-curve",
    "replicated-defaults",
    "eight-shards",
    "busy-neighbour",
    "large-batches",
    "three-producers",
    "durability",
    "end-to-end",
    "consumer",
    "replicated",
    "replicated-large-batches",
    "tls",
    "transactions",
];
const WAL_BUDGET_VARIABLE: &str = "CHRONIK_WAL_BUDGET_BYTES";
const WAL_BUDGET_MIN_MIB: f64 = 64.0;
const WAL_BUDGET_DEFAULT_MIB: f64 = 1024.0;

/// One of the two binaries.
struct Side {
    name: &'static str,
    /// The subject under which its raw results are stored.
    subject: Subject,
    tools: Tools,
    modified: SystemTime,
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), PerfError> {
    let row = row(matches)?;
    let mut sides = [
        Side::new("A", Subject::Chronik, matches)?,
        Side::new("B", Subject::ChronikOther, matches)?,
    ];
    if uses_kafka(row) && sides[0].tools.kafka_lib.is_none() {
        return Err(PerfError::Unfit(format!(
            "{} needs Kafka's tools: use perf/run without --no-kafka, or pass --kafka-lib",
            row.name
        )));
    }
    if row.is_on_one_core() && env::var_os(WAL_BUDGET_VARIABLE).is_none() {
        // Preallocating the whole default budget would take longer than a short turn itself.
        let mib = WAL_BUDGET_DEFAULT_MIB * crate::scale(matches);
        let mib = mib.clamp(WAL_BUDGET_MIN_MIB, WAL_BUDGET_DEFAULT_MIB) as u64;
        for side in &mut sides {
            side.tools.server_prefix =
                vec!["env".to_owned(), format!("{WAL_BUDGET_VARIABLE}={}", mib << 20)];
        }
    }

    let mut session = Session::new(&sides[0].tools, matches)?;
    let mut rounds = Vec::new();
    for round in 1..=crate::rounds(matches) {
        let mut results = [Figures::new(), Figures::new()];
        for index in order(round) {
            let record = sides[index].turn(&mut session, row, round)?;
            if let Some(out) = crate::path(matches, "out") {
                record::append(out, &record)?;
            }
            results[index] = record.figures;
        }
        rounds.push(results);
    }

    println!("\n{}, scale {}, rounds: {}", row.name, crate::scale(matches), rounds.len());
    for side in &sides {
        println!("{}: {}", side.name, side.tools.server.display());
    }
    print!("\n{}", table(row.figures, &rounds));
    Ok(())
}

/// The row that the command line names, if two binaries can be compared on it.
pub(crate) fn row(matches: &ArgMatches) -> Result<&'static Row, PerfError> {
    let row = rows::row(matches.get_one::<String>("row").expect("it is required"))?;
    if row.subjects.contains(&Subject::ChronikRelaxed) {
        return Err(PerfError::Unfit(format!(
            "{} compares two flush modes, not two binaries: use large-batches or latency",
            row.name
        )));
    }
    Ok(row)
}

pub(crate) fn uses_kafka(row: &Row) -> bool {
    KAFKA_ROWS.contains(&row.name)
}

/// A B, B A, A B, …: in two rounds, a steady drift and the position cost both sides the same.
fn order(round: u32) -> [usize; 2] {
    if round % 2 == 1 {
        [0, 1]
    } else {
        [1, 0]
    }
}

impl Side {
    fn new(name: &'static str, subject: Subject, matches: &ArgMatches) -> Result<Side, PerfError> {
        let given = crate::path(matches, name).expect("it is required");
        let what = format!("binary {name}, {}", given.display());
        // A bare file name would be looked up in PATH.
        let server = given.canonicalize().map_err(PerfError::io(&what))?;
        if !server.is_file() || access(&server, Access::EXEC_OK).is_err() {
            return Err(PerfError::Unfit(format!(
                "{what}: not an executable file; name a chronik-server binary"
            )));
        }
        let modified = modified(&server)?;
        let other_server = Some(server.clone());
        let tools = Tools { server, other_server, ..crate::tools(matches)? };
        Ok(Side { name, subject, tools, modified })
    }

    /// Starts new brokers, warms them up, measures them once, and stops them.
    fn turn<'a>(
        &'a self,
        session: &mut Session<'a>,
        row: &Row,
        round: u32,
    ) -> Result<Record, PerfError> {
        session.tools = &self.tools;
        session.stage.begin(row);
        // The other rows begin each turn with a warm-up of their own, or measure a new broker.
        if row.setup != Setup::Fresh && !row.is_on_one_core() {
            session.ask(row, RUNS_AS, &format!("warm-up {}", self.name))?;
        }
        let record = session.ask(row, RUNS_AS, &format!("round {round} {}", self.name))?;
        session.stage.begin_row(Setup::Fresh);
        // With online discard, freeing the data directory would stall the next turn.
        rustix::fs::sync();

        if modified(&self.tools.server)? != self.modified {
            return Err(PerfError::Unfit(format!(
                "{} changed during the comparison: compare a copy, or wait for the build",
                self.tools.server.display()
            )));
        }
        Ok(Record { subject: self.subject.name().to_owned(), ..record })
    }
}

fn modified(file: &Path) -> Result<SystemTime, PerfError> {
    let time = fs::metadata(file).and_then(|metadata| metadata.modified());
    time.map_err(PerfError::io(file.display().to_string()))
}

fn table(figures: &[Figure], rounds: &[[Figures; 2]]) -> String {
    let mut lines = vec![["", "A", "B", "B/A", "95% interval", "B is"].map(str::to_owned)];
    lines.extend(figures.iter().filter_map(|figure| cells(figure, rounds)));
    let [w0, w1, w2, w3, w4] = std::array::from_fn(|column| {
        lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0)
    });
    let mut text = String::new();
    for [title, a, b, change, interval, verdict] in &lines {
        text +=
            &format!("{title:w0$}  {a:>w1$}  {b:>w2$}  {change:>w3$}  {interval:w4$}  {verdict}\n");
    }
    text
}

/// A figure's line of the table, unless no turn has reported it.
fn cells(figure: &Figure, rounds: &[[Figures; 2]]) -> Option<[String; 6]> {
    if !rounds.iter().flatten().any(|results| results.contains_key(figure.name)) {
        return None;
    }
    let value = |results: &Figures| results.get(figure.name).copied().filter(|it| it.is_finite());
    let pairs: Vec<[f64; 2]> =
        rounds.iter().filter_map(|[a, b]| Some([value(a)?, value(b)?])).collect();
    let Some(estimate) = Estimate::of(&pairs) else {
        return Some(
            [figure.title, "", "", "", "", "unknown: no round has both"].map(str::to_owned),
        );
    };

    // A mean of whole numbers, such as 0 and 1, needs decimals.
    let decimals = if estimate.is_ratio { figure.decimals } else { figure.decimals.max(2) };
    let shown = |change: f64| match estimate.is_ratio {
        true => format!("{change:.3}"),
        false => format!("{change:+.decimals$}"),
    };
    let interval = estimate.interval.map(|bounds| bounds.map(shown).join(" to "));
    let mut verdict = estimate.verdict.to_string();
    if pairs.len() < rounds.len() {
        verdict += &format!(" (only {} of {} rounds)", pairs.len(), rounds.len());
    }
    Some([
        figure.title.to_owned(),
        format!("{:.decimals$}", estimate.a),
        format!("{:.decimals$}", estimate.b),
        format!("{}{}", if estimate.is_ratio { "" } else { "B-A " }, shown(estimate.change)),
        interval.unwrap_or_default(),
        verdict,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_side_is_first_in_every_other_round() {
        assert_eq!([1, 2, 3, 4].map(order).concat(), [0, 1, 1, 0, 0, 1, 1, 0]);
    }

    #[test]
    fn the_rows_that_name_kafkas_tools_get_them() {
        for name in KAFKA_ROWS {
            assert_eq!(rows::row(name).unwrap().name, name);
        }
        for row in rows::ROWS.iter().filter(|row| row.how.contains("kafka-")) {
            assert!(uses_kafka(row), "{}", row.name);
        }
    }

    #[test]
    fn the_table_marks_zero_and_missing_results() {
        let figures = ["rate", "zero", "partial", "one-sided", "absent"].map(|name| Figure {
            name,
            title: name,
            decimals: 0,
        });
        let turn = |values: &[f64]| -> Figures {
            figures.iter().zip(values).map(|(it, value)| (it.name.to_owned(), *value)).collect()
        };
        let rounds = [
            [turn(&[100.0, 0.0, 5.0, 1.0]), turn(&[200.0, 0.0, 6.0])],
            [turn(&[100.0, 0.0, 5.0, 1.0]), turn(&[202.0, 1.0, f64::NAN])],
        ];
        let expected = [
            "              A     B        B/A  95% interval    B is",
            "rate        100   201      2.010  1.887 to 2.141  higher",
            "zero       0.00  0.50  B-A +0.50  -5.85 to +6.85  within the noise",
            "partial       5     6      1.200                  too few rounds (only 1 of 2 rounds)",
            "one-sided                                         unknown: no round has both",
        ];
        assert_eq!(Vec::from_iter(table(&figures, &rounds).lines()), expected);
    }
}
