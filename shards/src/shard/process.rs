//! What only the process around the broker knows: its log, its settings and its host.
//!
//! The program installs it once, before any shard exists. A simulated or embedded broker has none.

use std::sync::OnceLock;

use serde_json::Value;

static PROCESS: OnceLock<Box<dyn Process>> = OnceLock::new();

pub trait Process: Send + Sync {
    /// Each logger with its level, in Kafka's words.
    fn log_levels(&self) -> Vec<(String, &'static str)>;

    /// Makes all changes or none. A logger without a value returns to its configured level.
    fn change_log_levels(
        &self,
        changes: &[(&str, Option<&str>)],
        only_checks: bool,
    ) -> Result<(), String>;

    fn dropped_lines(&self) -> DroppedLines;

    /// Its part of a bug report, as an object without secrets. It may block.
    fn report(&self) -> Value;
}

/// The lines of the text log that have not reached standard error, since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DroppedLines {
    pub main: u64,
    /// Those of the target `audit`.
    pub audit: u64,
}

pub fn install(process: Box<dyn Process>) {
    let _ = PROCESS.set(process);
}

pub(crate) fn get() -> Option<&'static dyn Process> {
    PROCESS.get().map(|it| &**it)
}
