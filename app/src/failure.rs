//! The failure of a command: a message for people and an exit code for scripts.
//!
//! `--help` documents the codes. Their meaning never changes.

use std::fmt;
use std::process::ExitCode;

/// Why the process ends. The discriminants are the exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// The command was valid and did not succeed, or the broker stopped because of an error.
    Failed = 1,
    /// The command line or the configuration is wrong.
    Usage = 2,
    /// This machine cannot run the broker with this configuration: io_uring, limits, a port in use.
    Machine = 3,
    /// The data directory cannot be used: in use, not writable, corrupt, of a newer format.
    DataDirectory = 4,
    /// No cluster was formed or joined in time.
    NoCluster = 5,
    /// `diff` has found that the cluster differs from the files.
    Drift = 6,
}

/// The table at the end of `--help`.
pub(crate) const EXIT_CODES: &str = "\
Exit codes:
    0  success, or a graceful shutdown on SIGTERM or SIGINT
    1  the command failed, or the broker exited with an error
    2  invalid usage or configuration
    3  the host cannot run the broker as configured (io_uring, resource limits, a port in use)
    4  the data directory is unusable (locked, not writable, corrupt, or in a newer format)
    5  the node did not bootstrap or join a cluster within bootstrap_timeout_ms
    6  `diff` has found changes
  134  abort: a bug, or a write that failed because the disk is faulty, read-only or full";

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// The message of a failure, details, and what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub exit: Exit,
    pub message: String,
    pub details: Vec<String>,
    pub hint: Option<String>,
    /// A connection was lost, or none could be made. Perhaps only one broker is down.
    pub is_disconnect: bool,
    /// The error in a broker's response.
    pub code: Option<net::ErrorCode>,
}

impl Failure {
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Failure {
        let (message, details) = (message.into(), Vec::new());
        Failure { exit, message, details, hint: None, is_disconnect: false, code: None }
    }

    /// A failure without a message, because the command has already printed everything.
    pub(crate) fn silent(exit: Exit) -> Failure {
        Failure::new(exit, "")
    }

    pub(crate) fn detail(mut self, detail: impl fmt::Display) -> Failure {
        self.details.push(detail.to_string());
        self
    }

    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hint = Some(hint.into());
        self
    }
}

/// A failure may quote a client, whose text must not look like a message of its own.
fn indented(text: &str) -> String {
    net::text::lines(text).replace('\n', "\n  ")
}

impl std::error::Error for Failure {}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.message.is_empty() {
            return Ok(());
        }
        writeln!(f, "error: {}", indented(&self.message))?;
        for detail in &self.details {
            writeln!(f, "  {}", indented(detail))?;
        }
        match &self.hint {
            Some(hint) => writeln!(f, "  hint: {}", indented(hint)),
            None => Ok(()),
        }
    }
}
