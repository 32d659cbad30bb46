//! Logging: `tracing` writes to standard error, with colours only on a terminal. The filter can be
//! changed while the broker runs. Messages of crates that use `log` (glommio) appear in the same
//! output.

use std::io::IsTerminal;

use tracing::field::Field;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{fmt, reload, EnvFilter, Registry};

use crate::failure::{Exit, Failure};

/// Controls the filter of the running log.
#[derive(Clone)]
pub struct Logging {
    filter: reload::Handle<EnvFilter, Registry>,
}

impl Logging {
    /// Starts logging. Call this once, before any shard exists.
    pub fn start(filter: &str) -> Result<Logging, Failure> {
        let (filter, handle) = reload::Layer::new(parse(filter)?);
        let lines =
            fmt::layer().with_writer(std::io::stderr).with_ansi(std::io::stderr().is_terminal());
        let lines = lines.fmt_fields(fmt::format::debug_fn(write_field).delimited(" "));
        // `try_init` also installs the bridge from `log`.
        tracing_subscriber::registry()
            .with(filter)
            .with(lines)
            .try_init()
            .unwrap_or_else(|error| unreachable!("logging is started once: {error}"));
        Ok(Logging { filter: handle })
    }

    /// Changes the filter. An invalid filter leaves the old one in use.
    pub fn reload(&self, filter: &str) -> Result<(), Failure> {
        let parsed = parse(filter)?;
        self.filter
            .reload(parsed)
            .map_err(|error| Failure::new(Exit::Failed, format!("log filter: {error}")))
    }
}

/// Any field may contain the text of a client, so each one stays on its line.
fn write_field(
    out: &mut Writer<'_>,
    field: &Field,
    value: &dyn std::fmt::Debug,
) -> std::fmt::Result {
    let value = format!("{value:?}");
    match field.name() {
        "message" => out.write_str(&net::text::line(&value)),
        // The bridge from `log` adds these.
        name if name.starts_with("log.") => Ok(()),
        name => write!(out, "{name}={}", net::text::line(&value)),
    }
}

/// Refuses a filter that cannot be used.
pub fn check(filter: &str) -> Result<(), Failure> {
    parse(filter).map(drop)
}

/// Names that other programs have for our levels.
const LEVELS: [(&str, &str); 6] = [
    ("error", "error err severe fatal crit critical"),
    ("warn", "warn warning warnings"),
    ("info", "info information informational notice"),
    ("debug", "debug fine"),
    ("trace", "trace finer finest all"),
    ("off", "off none"),
];

/// How the targets begin of which the broker logs something.
const TARGETS: &str = "chronik_backup chronik_bootstrap chronik_cloud chronik_coordinators chronik_dns chronik_founding \
    chronik_gossip chronik_log chronik_metadata chronik_migration chronik_net chronik_raft chronik_registries \
    chronik_replication chronik_rt chronik_security chronik_server chronik_shards chronik_wal audit foca glommio h2 \
    hickory_net hickory_proto hickory_resolver hyper_util object_store raft reqwest rustls";

/// The filter with each level under our name for it.
pub fn with_known_levels(filter: &str) -> String {
    let directive = |directive: &str| {
        let (target, word) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        format!("{}{}", target.trim_start(), level(word.trim()).unwrap_or(word.trim()))
    };
    Vec::from_iter(filter.split(',').map(directive)).join(",")
}

/// A word of the filter that is neither a level nor the start of a target.
pub fn unknown_word(filter: &str) -> Option<&str> {
    let is_target = |word: &str| {
        TARGETS.split(' ').any(|it| it.starts_with(word.split("::").next().unwrap_or(word)))
    };
    let is_number = |word: &str| word.parse::<u8>().is_ok_and(|number| number <= 5);
    let is_known = |word: &str| {
        word.contains(['=', '[', ']'])
            || level(word).is_some()
            || is_number(word)
            || is_target(word)
    };
    filter.split(',').find(|word| !is_known(word))
}

fn level(word: &str) -> Option<&'static str> {
    let has = |names: &str| names.split(' ').any(|name| name.eq_ignore_ascii_case(word));
    LEVELS.iter().find(|(_, names)| has(names)).map(|(level, _)| *level)
}

/// glommio's reactor logs an error when a file cannot be polled. The runtime causes this on
/// purpose, once for each shard. A filter that mentions glommio replaces this one.
const QUIET: &str = "glommio::reactor=off";

fn parse(filter: &str) -> Result<EnvFilter, Failure> {
    let whole = match filter.contains("glommio") {
        true => filter.to_string(),
        false => format!("{QUIET},{filter}"),
    };
    EnvFilter::builder().parse(&whole).map_err(|error| {
        Failure::new(Exit::Usage, format!("log filter `{filter}`: {error}"))
            .hint("a level (error, warn, info, debug, trace), or a list: info,chronik_wal=debug")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_are_checked() {
        assert!(parse("info,chronik_wal=debug").is_ok());
        let failure = parse("info,chronik_wal=loud").unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        assert!(failure.to_string().contains("hint"), "{failure}");
    }
}
