//! Runs single turns, prints their results, and returns them as records.
//!
//! The caller decides the order of the turns and which of them count.

use std::time::{Duration, Instant, UNIX_EPOCH};

use chronik_perf::runs::kernel_setting::KernelSetting;
use chronik_perf::runs::lab::{Tools, Turn};
use chronik_perf::runs::machine::{commit, Machine};
use chronik_perf::runs::record::Record;
use chronik_perf::runs::rows::Row;
use chronik_perf::runs::stage::{Setup, Stage};
use chronik_perf::runs::subject::Subject;
use chronik_perf::PerfError;
use clap::ArgMatches;

/// Kafka is not warm while a turn takes less than this part of its lowest processor time for each
/// GB so far.
const FALLING: f64 = 0.95;

/// What all runs of one call have in common.
pub(crate) struct Session<'a> {
    pub tools: &'a Tools,
    pub stage: Stage,
    pub scale: f64,
    machine: Machine,
    commit: String,
    congestion: KernelSetting,
}

impl<'a> Session<'a> {
    pub(crate) fn new(tools: &'a Tools, matches: &ArgMatches) -> Result<Session<'a>, PerfError> {
        let scale = crate::scale(matches);
        let warm_up = matches.get_one("warm-up").copied().unwrap_or((60.0 * scale) as u64);
        Ok(Session {
            tools,
            stage: Stage::new(Duration::from_secs(warm_up)),
            scale,
            machine: Machine::describe(&tools.work),
            commit: commit(),
            congestion: crate::steady()?,
        })
    }

    /// Gives the brokers that stay running a turn that does not count, and Kafka as many as it
    /// needs.
    pub(crate) fn warm_up(&mut self, row: &Row, subjects: &[Subject]) -> Result<(), PerfError> {
        self.stage.begin(row);
        if row.setup == Setup::Fresh {
            return Ok(());
        }
        self.stage.is_warming_up = true;
        // Kafka is first, so that it warms up with its producer.
        for &subject in subjects.iter().rev() {
            self.stage.prepare(subject, self.tools)?;
            let mut last_cost = f64::INFINITY;
            loop {
                let record = self.ask(row, subject, &format!("warm-up {subject}"))?;
                let cost = record.figures.get("cpu_s_per_gb").copied();
                let falling = cost.filter(|it| subject.is_kafka() && *it < FALLING * last_cost);
                if falling.is_none() && !self.stage.is_cold(subject) {
                    break;
                }
                last_cost = cost.map_or(last_cost, |it| it.min(last_cost));
            }
        }
        self.stage.is_warming_up = false;
        Ok(())
    }

    /// Runs a row on a subject once, and prints the result with a label.
    pub(crate) fn ask(
        &mut self,
        row: &Row,
        subject: Subject,
        label: &str,
    ) -> Result<Record, PerfError> {
        let Session { tools, scale, .. } = *self;
        let started_ms = UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as u64);
        let begin = Instant::now();
        let mut turn = Turn { tools, stage: &mut self.stage, subject, scale, commands: Vec::new() };
        let figures = (row.run)(&mut turn)?;
        let commands = turn.commands;
        self.stage.end_turn(subject, begin.elapsed())?;
        let shown: Vec<String> = row
            .figures
            .iter()
            .filter_map(|figure| {
                let value = figures.get(figure.name)?;
                Some(format!("{} {value:.*}", figure.title, figure.decimals))
            })
            .collect();
        println!("{} {label}: {}", row.name, shown.join(", "));
        Ok(Record {
            row: row.name.to_owned(),
            subject: subject.name().to_owned(),
            started_ms,
            commit: self.commit.clone(),
            congestion: self.congestion.in_force().to_owned(),
            scale,
            machine: self.machine.clone(),
            commands,
            figures,
        })
    }
}
