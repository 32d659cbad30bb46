//! What the broker may ask of this process: its log levels, and its part of a bug report.

use serde_json::{json, Value};

use crate::cli::{bug_report, doctor};
use crate::config::Resolved;
use crate::logging::{recent, Logging};

pub struct Process {
    pub logging: Logging,
    /// As at the start.
    pub resolved: Resolved,
}

impl shards::shard::process::Process for Process {
    fn log_levels(&self) -> Vec<(String, &'static str)> {
        self.logging.levels()
    }

    fn change_log_levels(
        &self,
        changes: &[(&str, Option<&str>)],
        only_checks: bool,
    ) -> Result<(), String> {
        self.logging.change(changes, only_checks)
    }

    fn report(&self) -> Value {
        let mut report = bug_report::of_settings(&self.resolved);
        report["doctor"] = doctor::findings(&self.resolved, false);
        report["log_levels"] = Value::from_iter(self.logging.levels());
        report["log"] = json!(recent::lines());
        report
    }
}
