//! The figures of the manual: which rows they need, and how one run of those becomes its tables and its plot.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::fs;
use std::path::Path;

use super::record::{self, Record, Spread};
use super::rows::{self, Row};
use super::subject::Subject::{
    self, Chronik, ChronikOther, ChronikRelaxed, Kafka, KafkaFlush, Null, NullDurable, NullTwice,
};
use super::table::shown;
use super::{curve, paired};
use crate::error::PerfError;

/// Each pair of these lines in the page gets the next table. The last pair gets all that are left.
const BEGIN: &str = "<!-- perf/run report writes from here -->\n";
const END: &str = "<!-- to here -->\n";
const LATER: &str = " This later run gave the results of ";

struct Line {
    row: &'static str,
    figure: &'static str,
    title: &'static str,
    /// Ours, then Kafka, and then the matching null brokers, as far as the line has them.
    subjects: &'static [Subject],
}

const fn line(
    row: &'static str,
    figure: &'static str,
    title: &'static str,
    subjects: &'static [Subject],
) -> Line {
    Line { row, figure, title, subjects }
}

const ALONE: &[Subject] = &[Chronik];
const BOTH: &[Subject] = &[Chronik, Kafka];
const DURABLE: &[Subject] = &[Chronik, Kafka, NullDurable];
const TWICE: &[Subject] = &[Chronik, Kafka, NullDurable, NullTwice];
const COLUMNS: [&str; 7] =
    ["Chronik", "Kafka", "ratio", "null broker", "ratio", "writing twice", "ratio"];

#[rustfmt::skip]
static TABLES: [&[Line]; 8] = [
    &[
        line("production", "mb_s", "three nodes at full speed, MiB/s", ALONE),
        line("production", "cpu_us_per_batch", "CPU time per batch, µs", ALONE),
        line("production", "written_per_byte", "bytes written per byte", ALONE),
        line("production", "paced_cpu_us_per_batch", "CPU time per batch at 10 MiB/s, µs", ALONE),
        line("production", "paced_p99_ms", "p99 at 10 MiB/s, ms", ALONE),
        line("production-16k", "mb_s", "three nodes with batches of 16 KB, MiB/s", ALONE),
        line("production-16k", "paced_p99_ms", "p99 at 30 MiB/s, ms", ALONE),
        line("production-one-node", "mb_s", "one node at full speed, MiB/s", BOTH),
        line("production-one-node", "cpu_us_per_batch", "CPU time per batch, µs", BOTH),
        line("production-one-node", "paced_p99_ms", "p99 at 10 MiB/s, ms", BOTH),
    ],
    &[
        line("one-partition", "mb_s", "one partition, MiB/s", TWICE),
        line("one-partition", "cpu_s_per_gb", "the broker's CPU-seconds per GiB", TWICE),
        line("six-partitions", "mb_s", "six partitions, MiB/s", TWICE),
        line("six-partitions", "cpu_s_per_gb", "the broker's CPU-seconds per GiB", TWICE),
        line("random-keys", "mb_s", "random keys on 100 partitions, MiB/s", TWICE),
        line("random-keys", "cpu_s_per_gb", "the broker's CPU-seconds per GiB", TWICE),
        line("both-fsync", "mb_s", "six partitions, Kafka with `flush.messages=1`, MiB/s", &[Chronik, KafkaFlush]),
    ],
    &[
        line("defaults", "mb_s", "default settings, MiB/s", DURABLE),
        line("defaults", "cpu_s_per_gb", "the broker's CPU-seconds per GiB", BOTH),
        line("defaults", "mb_s", "with `write.caching`, MiB/s", &[ChronikRelaxed, Kafka, Null]),
        line("small-records", "mb_s", "records of 100 B, MiB/s", DURABLE),
        line("hundred-partitions", "mb_s", "100 partitions, MiB/s", DURABLE),
        line("large-batches", "mb_s", "batches of 1 MB, MiB/s", BOTH),
        line("first-run", "mb_s", "the first run against a new node, MiB/s", BOTH),
    ],
    &[
        line("consumer", "mb_s", "MiB/s", BOTH),
        line("consumer", "cpu_s_per_gb", "the broker's CPU-seconds per GiB", BOTH),
    ],
    &[
        line("load-curve", "25_p99_ms", "p99 at a quarter, ms", BOTH),
        line("load-curve", "50_p99_ms", "p99 at half, ms", BOTH),
        line("load-curve", "75_p99_ms", "p99 at three quarters, ms", BOTH),
    ],
    &[
        line("replicated-defaults", "mb_s", "the producer tool, MiB/s", ALONE),
        line("fail-over", "gap_p50_ms", "median pause after `kill -9` of a leader, ms", ALONE),
    ],
    &[
        line("housekeeping", "disk_p99_ms", "fio on the quiet disk", ALONE),
        line("housekeeping", "copying_disk_p99_ms", "fio beside a second write of each byte", ALONE),
        line("housekeeping", "new_p99_ms", "a new node, whose cache grows", ALONE),
        line("housekeeping", "peak_p99_ms", "directly after a peak", ALONE),
        line("housekeeping", "deletion_p99_ms", "while the peak's topic is deleted", ALONE),
        line("housekeeping", "compaction_p99_ms", "beside compaction", ALONE),
        line("housekeeping", "scrub_p99_ms", "beside the scrub", ALONE),
    ],
    &[
        line("core-small-requests", "requests_s", "one record of 100 B in each request, requests/s", BOTH),
        line("core-one-producer", "mb_s", "one producer, MiB/s", BOTH),
        line("core-16-producers", "mb_s", "16 producers, MiB/s", BOTH),
        line("core-16-producers", "cpu_s_per_gb", "the broker's CPU-seconds per GiB", BOTH),
    ],
];

/// The rows of the report, each with the subjects that it compares.
pub fn rows() -> impl Iterator<Item = (&'static Row, Vec<Subject>)> {
    let by_row =
        TABLES.iter().flat_map(|lines| lines.chunk_by(|left, right| left.row == right.row));
    by_row.map(|lines| {
        let subjects = lines.iter().flat_map(|line| line.subjects).chain(&[ChronikOther]);
        (lines[0].row(), Vec::from_iter(BTreeSet::from_iter(subjects.copied())))
    })
}

/// The rounds and the scale of a row in a report. Rows that need their full size get fewer rounds.
pub fn effort(row: &Row, rounds: u32, scale: f64) -> (u32, f64) {
    match row.name {
        "load-curve" | "housekeeping" => (rounds.div_ceil(4), (4.0 * scale).min(1.0)),
        _ => (rounds, scale),
    }
}

/// Replaces the figures in `page` with the results in `directory`, and draws the plot beside it.
/// Rows without results keep their figures.
pub fn write(directory: &Path, page: &Path) -> Result<(), PerfError> {
    let (records, picture) = (record::load(directory)?, page.with_extension("svg"));
    let failed = |path: &Path| PerfError::io(path.display().to_string());
    let text = fs::read_to_string(page).map_err(failed(page))?;
    let unmarked =
        || PerfError::Unfit(format!("{} lacks the lines {BEGIN:?} and {END:?}", page.display()));
    let origins = origins(&records, &text)?;
    let mut tables = TABLES.iter().map(|lines| table(lines, &records, &text)).chain([origins]);
    let (head, marked) = text.split_once(BEGIN).ok_or_else(unmarked)?;
    let mut places = marked.split(BEGIN).peekable();
    let mut out = head.to_owned();
    while let Some(place) = places.next() {
        let count = if places.peek().is_some() { 1 } else { usize::MAX };
        let results = String::from_iter(tables.by_ref().take(count));
        out.extend([BEGIN, &results, "\n", END, place.split_once(END).ok_or_else(unmarked)?.1]);
    }
    if has_row(&records, rows::load_curve::ROW.name) {
        fs::write(&picture, curve::picture(&records)).map_err(failed(&picture))?;
    }
    fs::write(page, out).map_err(failed(page))
}

fn has_row(records: &[Record], row: &str) -> bool {
    records.iter().any(|record| record.row == row)
}

/// The origin of the results. If they lack rows, it names its own, and follows the page's earlier
/// origins that still apply.
fn origins(records: &[Record], page: &str) -> Result<String, PerfError> {
    let origin = origin(records)?;
    let (new, kept): (Vec<_>, Vec<_>) =
        rows().map(|(row, _)| row.name).partition(|row| has_row(records, row));
    if new.is_empty() {
        return Err(PerfError::Unfit("the results include no row of the report".to_owned()));
    }
    if kept.is_empty() {
        return Ok(origin);
    }
    let applies = |line: &&str| match line.split_once(LATER) {
        Some((_, names)) => names.split('`').any(|name| kept.contains(&name)),
        None => line.starts_with("Commit "),
    };
    let place = page.rsplit(BEGIN).next().and_then(|rest| rest.split(END).next());
    let earlier = place.unwrap_or_default().lines().filter(applies);
    let earlier = String::from_iter(earlier.flat_map(|line| ["\n", line, "\n"]));
    Ok(format!("{earlier}{}{LATER}`{}`.\n", origin.trim_end(), new.join("`, `")))
}

fn origin(records: &[Record]) -> Result<String, PerfError> {
    let origin =
        |record: &Record| format!("\nCommit {} on {}.\n", record.commit, record.machine.line());
    let is_alike = |pair: &[Record]| {
        origin(&pair[0]) == origin(&pair[1])
            && (pair[0].row != pair[1].row || pair[0].scale == pair[1].scale)
    };
    records.first().filter(|_| records.windows(2).all(is_alike)).map(origin).ok_or_else(|| {
        PerfError::Unfit(
            "a report needs the results of one commit and machine, and one scale for each row"
                .to_owned(),
        )
    })
}

fn table(lines: &[Line], records: &[Record], page: &str) -> String {
    let subjects = lines.iter().map(|line| line.subjects.len()).fold(1, usize::max);
    let columns = &COLUMNS[..2 * subjects - 1];
    let rules = "---|".repeat(columns.len() + 3);
    let mut out = format!("\n| | {} | row | rounds |\n|{rules}\n", columns.join(" | "));
    for line in lines {
        let (title, row) = (format!("| {} |", line.title), format!("| `{}` |", line.row));
        let earlier = page.lines().find(|it| it.starts_with(&title) && it.contains(&row));
        if let Some(earlier) = earlier.filter(|_| !has_row(records, line.row)) {
            out.extend([earlier, "\n"]);
            continue;
        }
        let mut cells = line.cells(records);
        cells.resize(columns.len(), String::new());
        let rounds = line.spread(records, line.subjects[0]).map_or(0, |spread| spread.count);
        let _ =
            writeln!(out, "| {} | {} | `{}` | {rounds} |", line.title, cells.join(" | "), line.row);
    }
    out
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

    fn cells(&self, records: &[Record]) -> Vec<String> {
        let ours = self.subjects[0];
        let mut cells = vec![self.cell(records, ours)];
        for &theirs in &self.subjects[1..] {
            let ratio = paired::ratio(records, (self.row, self.figure), [ours, theirs]);
            cells.extend([self.cell(records, theirs), ratio.unwrap_or_default()]);
        }
        cells
    }

    fn cell(&self, records: &[Record], subject: Subject) -> String {
        let sustained = record::spread(records, self.row, subject.name(), "is_sustained");
        let mark = if sustained.is_some_and(|it| it.min == 0.0) { " *" } else { "" };
        let decimals = self.figure().decimals;
        match self.spread(records, subject) {
            // The interval of the ratio takes the place of the range.
            Some(spread) if self.subjects.len() > 1 => {
                format!("{:.decimals$}{mark}", spread.median)
            }
            spread => shown(spread, decimals),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runs::machine::Machine;

    fn append(
        directory: &Path,
        (row, subject): (&str, &str),
        commit: &str,
        figures: &[(&str, f64)],
    ) {
        let record = Record {
            row: row.to_owned(),
            subject: subject.to_owned(),
            started_ms: 1,
            commit: commit.to_owned(),
            congestion: "cubic".to_owned(),
            scale: 1.0,
            machine: Machine::describe(directory),
            commands: Vec::new(),
            figures: figures.iter().map(|(name, value)| (name.to_string(), *value)).collect(),
        };
        record::append(directory, &record).unwrap();
    }

    #[test]
    fn rows_without_results_keep_their_figures_and_their_origin() {
        let directory = tempfile::tempdir().unwrap();
        let page = directory.path().join("page.md");
        fs::write(&page, [BEGIN, "Commit a on a host.\n", END].concat()).unwrap();
        for (commit, row, mb_s) in
            [("b", "defaults", 11.0), ("c", "consumer", 22.0), ("d", "consumer", 33.0)]
        {
            let results = directory.path().join(commit);
            append(&results, (row, "chronik"), commit, &[("mb_s", mb_s)]);
            write(&results, &page).unwrap();
        }
        let text = fs::read_to_string(&page).unwrap();
        assert_eq!(["| 11 |", "| 22 |", "| 33 |"].map(|it| text.contains(it)), [true, false, true]);
        let commits = text.lines().filter_map(|line| line.strip_prefix("Commit ")?.get(..1));
        assert_eq!(String::from_iter(commits), "abd");
        assert!(!page.with_extension("svg").exists());
    }

    #[test]
    fn the_manual_gets_the_figures_of_one_commit_and_keeps_its_text() {
        let manual = include_str!("../../../docs/performance.md");
        let directory = tempfile::tempdir().unwrap();
        let (directory, page) = (directory.path(), directory.path().join("page.md"));
        fs::write(&page, manual).unwrap();
        for (ours, theirs) in [(200.0, 100.0), (202.0, 100.0)] {
            append(directory, ("core-16-producers", "chronik"), "abc", &[("mb_s", ours)]);
            append(
                directory,
                ("core-16-producers", "kafka"),
                "abc",
                &[("mb_s", theirs), ("is_sustained", 0.0)],
            );
        }
        append(
            directory,
            ("load-curve", "kafka"),
            "abc",
            &[("25_p50_ms", 1.0), ("50_p50_ms", 10.0)],
        );
        write(directory, &page).unwrap();
        let text = fs::read_to_string(&page).unwrap();
        assert!(
            text.contains("| 201 | 100 * | 2.01 (1.89 to 2.14) | `core-16-producers` | 2 |\n"),
            "{text}"
        );
        assert_eq!(text.matches(BEGIN).count(), TABLES.len() + 1);
        assert!(text.starts_with(manual.split_once(BEGIN).unwrap().0));
        assert!(text.ends_with(manual.rsplit_once(END).unwrap().1));
        assert!(fs::read_to_string(directory.join("page.svg"))
            .unwrap()
            .contains("85.0,290.0 170.0,180.0"));

        append(directory, ("defaults", "chronik"), "def", &[("mb_s", 900.0)]);
        assert!(write(directory, &page).unwrap_err().to_string().contains("one commit"));
        assert_eq!(fs::read_to_string(&page).unwrap(), text);
    }
}
