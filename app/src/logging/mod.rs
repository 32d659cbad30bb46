//! Logging: `tracing` writes to standard error, with colours only on a terminal. The filter can be
//! changed while the broker runs. Messages of crates that use `log` (glommio) appear in the same
//! output.

pub(crate) mod last_run;
pub(crate) mod levels;
pub(crate) mod outlet;
pub(crate) mod recent;

use std::io::IsTerminal;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Once, PoisonError};
use std::time::{Duration, Instant};

use tracing::field::Field;
use tracing::{Level, Metadata};
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{fmt, reload, EnvFilter, Registry};

use crate::failure::{Exit, Failure};
use levels::Levels;

/// Controls the filter of the running log.
#[derive(Clone)]
pub(crate) struct Logging {
    filter: reload::Handle<EnvFilter, Registry>,
    /// With a signal for the thread that ends changes.
    levels: Arc<(Mutex<Levels>, Condvar)>,
}

impl Logging {
    /// Starts logging. Call this once, before any shard exists.
    pub(crate) fn start(filter: &str) -> Result<Logging, Failure> {
        let mut levels = Levels::default();
        levels.configured = filter.to_owned();
        let (filter, handle) = reload::Layer::new(parse(filter)?);
        let lines =
            fmt::layer().with_writer(recent::Writers).with_ansi(std::io::stderr().is_terminal());
        let lines = lines.fmt_fields(fmt::format::debug_fn(write_field).delimited(" "));
        // `try_init` also installs the bridge from `log`.
        tracing_subscriber::registry()
            .with(filter)
            .with(filter_fn(is_harmless))
            .with(lines)
            .try_init()
            .unwrap_or_else(|error| unreachable!("logging is started once: {error}"));
        Ok(Logging { filter: handle, levels: Arc::new((levels.into(), Condvar::new())) })
    }

    /// Changes the configured filter. An invalid filter leaves the old one in use.
    pub(crate) fn reload(&self, filter: &str) -> Result<(), Failure> {
        check(filter)?;
        let mut levels = self.locked();
        levels.configured = filter.to_owned();
        self.apply(&levels)
    }

    pub(crate) fn levels(&self) -> Vec<(String, &'static str)> {
        self.locked().all()
    }

    /// Makes all changes or none.
    pub(crate) fn change(
        &self,
        changes: &[(&str, Option<&str>)],
        only_checks: bool,
    ) -> Result<(), String> {
        static TIMER: Once = Once::new();
        let mut levels = self.locked();
        let mut changed = levels.clone();
        changes.iter().try_for_each(|(name, it)| changed.change(name, *it, Instant::now()))?;
        if !only_checks {
            self.apply(&changed).map_err(|failure| failure.message)?;
            *levels = changed;
            let (own, thread) =
                (self.clone(), std::thread::Builder::new().name("log-levels".into()));
            TIMER.call_once(|| {
                let failure = thread.spawn(move || own.end_changes()).err();
                failure.iter().for_each(|it| tracing::warn!("changed log levels cannot end: {it}"));
            });
            self.levels.1.notify_one();
        }
        Ok(())
    }

    fn end_changes(&self) {
        let mut levels = self.locked();
        loop {
            if levels.expire(Instant::now()) && self.apply(&levels).is_ok() {
                tracing::info!("a changed log level has ended; the filter is {}", levels.filter());
            }
            let left = levels.next_end().map(|it| it.saturating_duration_since(Instant::now()));
            let woken = self.levels.1.wait_timeout(levels, left.unwrap_or(Duration::MAX));
            levels = woken.unwrap_or_else(PoisonError::into_inner).0;
        }
    }

    fn apply(&self, levels: &Levels) -> Result<(), Failure> {
        self.filter
            .reload(parse(&levels.filter())?)
            .map_err(|error| Failure::new(Exit::Failed, format!("log filter: {error}")))
    }

    fn locked(&self) -> MutexGuard<'_, Levels> {
        self.levels.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Below `info`, the libraries for HTTP and TLS can print headers, keys and payloads.
fn is_harmless(event: &Metadata<'_>) -> bool {
    let known = ["chronik", "audit", "foca", "glommio", "hickory"];
    *event.level() <= Level::INFO || known.iter().any(|it| event.target().starts_with(it))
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
pub(crate) fn check(filter: &str) -> Result<(), Failure> {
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
    chronik_console chronik_gossip chronik_links chronik_log chronik_metadata chronik_migration chronik_net chronik_raft chronik_registries \
    chronik_registry chronik_replication chronik_rt chronik_security chronik_server chronik_shards chronik_wal audit foca glommio h2 \
    hickory_net hickory_proto hickory_resolver hyper_util object_store raft reqwest rustls";

/// The filter with each level under our name for it.
pub(crate) fn with_known_levels(filter: &str) -> String {
    let directive = |directive: &str| {
        let (target, word) = directive.split_at(directive.rfind('=').map_or(0, |at| at + 1));
        format!("{}{}", target.trim_start(), level(word.trim()).unwrap_or(word.trim()))
    };
    Vec::from_iter(filter.split(',').map(directive)).join(",")
}

/// A word of the filter that is neither a level nor the start of a target.
pub(crate) fn unknown_word(filter: &str) -> Option<&str> {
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
    let quiet = (!filter.contains("glommio")).then_some(QUIET);
    let limit = Levels::limit_of_libraries(filter);
    let directives = [quiet, limit.as_deref(), Some(filter)];
    let whole = Vec::from_iter(directives.into_iter().flatten()).join(",");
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
