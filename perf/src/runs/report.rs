//! The figures of the manual: which rows they need, and how one run of those becomes its tables and its plot.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use super::plot;
use super::record::{self, Record, Spread};
use super::rows::{self, Row};
use super::subject::Subject;
use super::table::shown;
use crate::error::PerfError;

/// The page's text between these lines is replaced.
const BEGIN: &str = "<!-- perf/run report writes from here -->\n";
const END: &str = "<!-- to here -->\n";

/// What a figure could reach at best.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limit {
    Unknown,
    /// Another figure of Chronik's turn, with its label.
    Own(&'static str, &'static str),
    /// The same figure of the broker that only writes each request once.
    DurableNull,
}

struct Line {
    row: &'static str,
    figure: &'static str,
    title: &'static str,
    limit: Limit,
}

const fn line(row: &'static str, figure: &'static str, title: &'static str, limit: Limit) -> Line {
    Line { row, figure, title, limit }
}

struct Table {
    title: &'static str,
    subjects: &'static [Subject],
    lines: &'static [Line],
}

const FIO: Limit = Limit::Own("fio_mb_s", "fio");
const KERNEL: Limit = Limit::Own("kernel_requests_s", "kernel");
const ALL: &[Subject] =
    &[Subject::Chronik, Subject::ChronikOther, Subject::Kafka, Subject::KafkaFlush];
const WITH_CACHING: &[Subject] = &[
    Subject::Chronik,
    Subject::ChronikRelaxed,
    Subject::ChronikOther,
    Subject::Kafka,
    Subject::KafkaFlush,
    Subject::Null,
];

#[rustfmt::skip]
static TABLES: [Table; 4] = [
    Table { title: "One core, light client", subjects: ALL, lines: &[
        line("core-small-requests", "requests_s", "one record of 100 B in each request, requests/s", KERNEL),
        line("core-one-producer", "mb_s", "one producer, batches of 16 KB, MB/s", FIO),
        line("core-16-producers", "mb_s", "16 producers and partitions, MB/s", FIO),
        line("core-500-producers", "mb_s", "500 producers and partitions, MB/s", FIO),
        line("core-large-batches", "mb_s", "batches of 1 MB, MB/s", FIO),
        line("core-lz4", "mb_s", "lz4, MB/s before compression", Limit::Unknown),
        line("core-zstd", "mb_s", "zstd, MB/s before compression", Limit::Unknown),
        line("core-tail", "consumed_mb_s", "16 consumers at the tail, MB/s", Limit::Unknown),
    ] },
    Table { title: "Two shared cores, Kafka's tools", subjects: WITH_CACHING, lines: &[
        line("small-records", "mb_s", "records of 100 B, acks=1, MB/s", Limit::DurableNull),
        line("defaults", "mb_s", "default batches, MB/s", Limit::DurableNull),
        line("large-batches", "mb_s", "batches of 1 MB, MB/s", Limit::DurableNull),
    ] },
    Table { title: "Three nodes on the same two cores", subjects: &[Subject::Chronik, Subject::ChronikOther], lines: &[
        line("replicated", "default_mb_s", "three replicas, default batches, MB/s", Limit::Unknown),
        line("replicated-latency", "25_p99_us", "p99 at a quarter of the peak, µs", Limit::Own("floor_p99_us", "disk")),
    ] },
    Table { title: "Failover and restart", subjects: &[Subject::Chronik], lines: &[
        line("fail-over", "gap_p50_ms", "median pause after `kill -9` of a leader, ms", Limit::Unknown),
        line("restart", "first_produce_ms", "first acknowledgement after `kill -9` and a start, ms", Limit::Unknown),
    ] },
];

/// The further figures of the rows on one core.
const DETAILS: [&str; 6] =
    ["p50_ms", "p99_ms", "cpu_s_per_gb", "written_per_byte", "broker_cores", "client_cores"];

/// The rows of the report, each with the subjects that it compares.
pub fn rows() -> impl Iterator<Item = (&'static Row, Vec<Subject>)> {
    TABLES.iter().flat_map(|table| {
        table.lines.iter().map(|line| {
            let limit = (line.limit == Limit::DurableNull).then_some(Subject::NullDurable);
            (line.row(), table.subjects.iter().copied().chain(limit).collect())
        })
    })
}

/// Replaces the figures in `page` with the results in `folder`, and draws the plot beside it.
pub fn write(folder: &Path, page: &Path) -> Result<(), PerfError> {
    let (records, picture) = (record::load(folder)?, page.with_extension("svg"));
    let failed = |path: &Path| PerfError::io(path.display().to_string());
    let text = fs::read_to_string(page).map_err(failed(page))?;
    let parts =
        text.split_once(BEGIN).and_then(|(head, rest)| Some((head, rest.split_once(END)?.1)));
    let (head, tail) = parts.ok_or_else(|| {
        PerfError::Unfit(format!("{} lacks the lines {BEGIN:?} and {END:?}", page.display()))
    })?;
    let name = picture.file_name().unwrap_or_default().display();
    let figures = figures(&records, &name.to_string())?;
    let panels = TABLES[0].lines.iter().map(|line| (line.row(), line.figure(), line.title));
    fs::write(&picture, plot::picture(TABLES[0].title, panels, &records))
        .map_err(failed(&picture))?;
    fs::write(page, [head, BEGIN, &figures, END, tail].concat()).map_err(failed(page))
}

fn figures(records: &[Record], picture: &str) -> Result<String, PerfError> {
    let origin = |it: &Record| (it.commit.clone(), it.machine.line(), it.scale.to_string());
    let first = records.first().map(origin);
    let only = first.filter(|first| records.iter().all(|it| origin(it) == *first));
    let (commit, machine, scale) = only.ok_or_else(|| {
        PerfError::Unfit("a report needs the results of one commit, machine and scale".to_owned())
    })?;
    let first_line = &TABLES[0].lines[0];
    let rounds = first_line.spread(records, Subject::Chronik).map_or(0, |it| it.count);
    let mut out = format!(
        "\nCommit {commit} on {machine}. Each figure is the median and the range of {rounds} turns at scale {scale}.\n\
         A figure with * was not sustained in at least one turn.\n\n![{}]({picture})\n",
        TABLES[0].title
    );
    for table in &TABLES {
        table.write(&mut out, records);
    }
    details(&mut out, records);
    Ok(out + "\n")
}

impl Table {
    fn write(&self, out: &mut String, records: &[Record]) {
        let has_limit = self.lines.iter().any(|line| line.limit != Limit::Unknown);
        let subjects = Vec::from_iter(self.subjects.iter().filter(|it| has_run(records, **it)));
        let titles = subjects.iter().map(|subject| subject.title());
        let titles = titles.chain(has_limit.then_some("limit"));
        head(out, self.title, &Vec::from_iter(["load"].into_iter().chain(titles)));
        for line in self.lines {
            let _ = write!(out, "| `{}` | {} |", line.row, line.title);
            for &subject in &subjects {
                let _ = write!(out, " {} |", line.cell(records, *subject));
            }
            if has_limit {
                let _ = write!(out, " {} |", line.limit(records));
            }
            out.push('\n');
        }
    }
}

fn has_run(records: &[Record], subject: Subject) -> bool {
    records.iter().any(|it| it.subject == subject.name())
}

fn head(out: &mut String, title: &str, columns: &[&str]) {
    let rules = "---|".repeat(columns.len());
    let _ = write!(out, "\n### {title}\n\n| row | {} |\n|---|{rules}\n", columns.join(" | "));
}

fn details(out: &mut String, records: &[Record]) {
    let lines = TABLES[0].lines;
    let figures =
        Vec::from_iter(lines[0].row().figures.iter().filter(|it| DETAILS.contains(&it.name)));
    let mut title = "Latency and cost on one core".to_owned();
    if has_run(records, Subject::ChronikOther) {
        let _ = write!(title, " (in brackets: {})", Subject::ChronikOther.title());
    }
    head(out, &title, &Vec::from_iter(figures.iter().map(|it| it.title)));
    for line in lines {
        let _ = write!(out, "| `{}` |", line.row);
        for figure in &figures {
            let median = |subject: Subject| {
                let spread = record::spread(records, line.row, subject.name(), figure.name);
                spread.map(|it| format!("{:.*}", figure.decimals, it.median))
            };
            let other =
                median(Subject::ChronikOther).map_or(String::new(), |it| format!(" ({it})"));
            let _ = write!(out, " {}{other} |", median(Subject::Chronik).unwrap_or_default());
        }
        out.push('\n');
    }
}

impl Line {
    fn row(&self) -> &'static Row {
        rows::row(self.row).expect("a test looks up every line")
    }

    fn figure(&self) -> &'static rows::Figure {
        let found = self.row().figures.iter().find(|it| it.name == self.figure);
        found.expect("a test looks up every line")
    }

    fn spread(&self, records: &[Record], subject: Subject) -> Option<Spread> {
        record::spread(records, self.row, subject.name(), self.figure)
    }

    fn cell(&self, records: &[Record], subject: Subject) -> String {
        let sustained = record::spread(records, self.row, subject.name(), "is_sustained");
        let mark = if sustained.is_some_and(|it| it.min == 0.0) { " *" } else { "" };
        shown(self.spread(records, subject), self.figure().decimals) + mark
    }

    fn limit(&self, records: &[Record]) -> String {
        let (label, spread) = match self.limit {
            Limit::Unknown => ("", None),
            Limit::Own(figure, label) => {
                (label, record::spread(records, self.row, Subject::Chronik.name(), figure))
            }
            Limit::DurableNull => ("durable null", self.spread(records, Subject::NullDurable)),
        };
        spread.map_or(String::new(), |it| format!("{label}: {:.0}", it.median))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runs::machine::Machine;

    fn append(folder: &Path, subject: &str, commit: &str, figures: &[(&str, f64)]) {
        let record = Record {
            row: "core-16-producers".to_owned(),
            subject: subject.to_owned(),
            started_ms: 1,
            commit: commit.to_owned(),
            congestion: "cubic".to_owned(),
            scale: 1.0,
            machine: Machine::describe(folder),
            commands: Vec::new(),
            figures: figures.iter().map(|(name, value)| (name.to_string(), *value)).collect(),
        };
        record::append(folder, &record).unwrap();
    }

    #[test]
    fn the_manual_gets_the_figures_of_one_commit_and_keeps_its_text() {
        let manual = include_str!("../../../docs/performance.md");
        let folder = tempfile::tempdir().unwrap();
        let (folder, page) = (folder.path(), folder.path().join("page.md"));
        fs::write(&page, manual).unwrap();
        append(folder, "chronik", "abc", &[("mb_s", 200.0), ("fio_mb_s", 500.0), ("p50_ms", 5.0)]);
        append(folder, "kafka", "abc", &[("mb_s", 150.0), ("is_sustained", 0.0)]);
        write(folder, &page).unwrap();
        let text = fs::read_to_string(&page).unwrap();
        assert!(text.contains("partitions, MB/s | 200 | 150 * | fio: 500 |\n"), "{text}");
        assert!(text.contains("| `core-16-producers` | 5.0 |"), "{text}");
        assert!(text.starts_with(manual.split_once(BEGIN).unwrap().0));
        assert!(text.ends_with(manual.split_once(END).unwrap().1));
        assert!(fs::read_to_string(folder.join("page.svg")).unwrap().contains(">200</text>"));

        append(folder, "chronik", "def", &[("mb_s", 900.0)]);
        assert!(write(folder, &page).unwrap_err().to_string().contains("one commit"));
        assert_eq!(fs::read_to_string(&page).unwrap(), text);
    }

    #[test]
    fn every_limit_is_a_figure_of_its_row() {
        for line in TABLES.iter().flat_map(|table| table.lines) {
            if let Limit::Own(figure, _) = line.limit {
                assert!(line.row().figures.iter().any(|it| it.name == figure), "{figure}");
            }
        }
    }
}
