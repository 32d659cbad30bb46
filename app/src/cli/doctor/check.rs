//! The result of one check of `doctor`: what was found, how bad it is, and what to change.

use serde_json::{json, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Ok,
    Warn,
    Fail,
}

impl Verdict {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Verdict::Ok => "ok",
            Verdict::Warn => "warn",
            Verdict::Fail => "FAIL",
        }
    }
}

/// One line of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Check {
    pub what: &'static str,
    pub verdict: Verdict,
    pub found: String,
    /// What to change; empty if there is nothing to change.
    pub change: String,
}

impl Check {
    pub(crate) fn ok(what: &'static str, found: impl Into<String>) -> Check {
        Check { what, verdict: Verdict::Ok, found: found.into(), change: String::new() }
    }

    pub(crate) fn bad(
        what: &'static str,
        verdict: Verdict,
        found: impl Into<String>,
        change: impl Into<String>,
    ) -> Check {
        Check { what, verdict, found: found.into(), change: change.into() }
    }

    pub(crate) fn json(&self) -> Value {
        // Scripts select checks by their released names.
        let name = match self.what {
            "data directory" => "data folder",
            "more directories" => "more folders",
            name => name,
        };
        json!({
            "check": name,
            "verdict": self.verdict.name().to_ascii_lowercase(),
            "found": self.found,
            "change": Some(&self.change).filter(|change| !change.is_empty()),
        })
    }
}
