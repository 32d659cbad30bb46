//! What the broker may ask of this process: its log levels, its dropped lines, and its part of a bug report.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{json, Value};
use shards::shard::process::DroppedLines;

use crate::cli::{bug_report, doctor};
use crate::config::Resolved;
use crate::logging::{last_run, outlet, recent, Logging};

const DOCTOR_TIMEOUT: Duration = Duration::from_secs(2);
const KILLED: &str = "The log from before its crash: the previous process was killed, or could not save it. \
                      Attach the end of `journalctl -u chronik`, `docker logs` or `kubectl logs --previous`.";

pub(crate) struct Process {
    pub logging: Logging,
    /// As at the start.
    pub resolved: Arc<Resolved>,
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

    fn dropped_lines(&self) -> DroppedLines {
        outlet::dropped()
    }

    fn report(&self) -> Value {
        let mut report = bug_report::of_settings(&self.resolved);
        // A hanging disk keeps the thread, so there is only one.
        static IS_EXAMINING: AtomicBool = AtomicBool::new(false);
        let resolved = self.resolved.clone();
        let examine = move || {
            let findings = doctor::findings(&resolved, false);
            IS_EXAMINING.store(false, SeqCst);
            findings
        };
        let is_free = !IS_EXAMINING.swap(true, SeqCst);
        let mut missing = Vec::new();
        match is_free.then(|| bug_report::in_time(DOCTOR_TIMEOUT, examine)).flatten() {
            Some(findings) => report["doctor"] = findings,
            None => missing.push("The findings of doctor: a disk does not respond."),
        }
        match last_run::previous() {
            Some([]) => missing.push(KILLED),
            Some(lines) => report["last_run"] = json!({ "log": lines }),
            None => {}
        }
        report["missing"] = json!(missing);
        report["log_levels"] = Value::from_iter(self.logging.levels());
        report["log"] = json!(recent::lines());
        report
    }
}
