//! The levels that were changed at run time, on top of the configured filter. Pure.
//!
//! A logger is `root` or a target. No change makes the audit log quieter than it was configured.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::{level, TARGETS};

const ROOT: &str = "root";
const AUDIT: &str = "audit";
/// From quiet to verbose. Kafka writes them in upper case.
pub(crate) const ORDER: [&str; 6] = ["OFF", "ERROR", "WARN", "INFO", "DEBUG", "TRACE"];
/// The DNS library logs dozens of lines for each query, so the root level takes it no further than `info`.
const DNS_LIBRARY: &str = "hickory";
const INFO: usize = 3;
const CHANGED_MAX: usize = 100;
const NAME_MAX_BYTES: usize = 200;

#[derive(Clone, Default)]
pub(crate) struct Levels {
    pub configured: String,
    /// The position in [`ORDER`], and when it ends.
    changed: BTreeMap<String, (usize, Option<Instant>)>,
    /// The changes without an end, to which a logger returns.
    lasting: BTreeMap<String, usize>,
}

impl Levels {
    pub(crate) fn filter(&self) -> String {
        let mut directives = vec![self.configured.clone()];
        directives.extend(self.changed.iter().map(|(name, (level, _))| match name.as_str() {
            ROOT => ORDER[*level].to_owned(),
            _ => format!("{name}={}", ORDER[*level]),
        }));
        if !self.changed.is_empty() {
            directives.push(format!("{AUDIT}={}", ORDER[self.of(AUDIT)]));
        }
        directives.retain(|it| !it.is_empty());
        directives.join(",")
    }

    /// The directive with which this filter gives the DNS library the level that [`Levels::of`] reports.
    /// It must precede the filter, in which a later one for the same target wins.
    pub(super) fn limit_of_libraries(filter: &str) -> Option<String> {
        let levels = Levels { configured: filter.to_owned(), ..Levels::default() };
        let level = levels.of(DNS_LIBRARY);
        (level < levels.of(ROOT)).then(|| format!("{DNS_LIBRARY}={}", ORDER[level]))
    }

    pub(crate) fn all(&self) -> Vec<(String, &'static str)> {
        let known = TARGETS.split_whitespace().chain([ROOT, net::request_log::TARGET]);
        let named = self.directives().map(|it| it.0).filter(|it| is_logger(it));
        let names = known.chain(named).chain(self.changed.keys().map(String::as_str));
        BTreeMap::from_iter(names.map(|it| (it.to_owned(), ORDER[self.of(it)])))
            .into_iter()
            .collect()
    }

    /// A value is a level, or `LEVEL for MILLISECONDS`.
    pub(crate) fn change(
        &mut self,
        name: &str,
        value: Option<&str>,
        now: Instant,
    ) -> Result<(), String> {
        if !is_logger(name) {
            return Err(format!(
                "Logger {name:.200} does not exist! Describe the loggers to list them."
            ));
        }
        let Some(value) = value else {
            self.changed.remove(name);
            self.lasting.remove(name);
            return Ok(());
        };
        let (word, ms) = value.split_once(" for ").map_or((value, None), |it| (it.0, Some(it.1)));
        let duration =
            |ms: &str| ms.parse::<u32>().map(|it| now + Duration::from_millis(it.into()));
        let (Some(level), Ok(end)) = (position(word), ms.map(duration).transpose()) else {
            return Err(format!(
                "Cannot set the log level of {name} to {value:.50}. Use one of {ORDER:?}."
            ));
        };
        if name == AUDIT && level < self.configured_of(AUDIT).1 {
            return Err("Only log_filter can make the audit log quieter.".to_owned());
        }
        self.changed.insert(name.to_owned(), (level, end));
        self.lasting.extend(end.is_none().then(|| (name.to_owned(), level)));
        match self.changed.len() <= CHANGED_MAX {
            true => Ok(()),
            false => Err(format!("At most {CHANGED_MAX} loggers can have a changed level.")),
        }
    }

    /// Ends the changes whose time has come. Returns whether there were any.
    pub(crate) fn expire(&mut self, now: Instant) -> bool {
        let before = self.changed.len();
        self.changed.retain(|_, (_, end)| end.is_none_or(|it| it > now));
        let has_ended = self.changed.len() < before;
        for (name, level) in &self.lasting {
            self.changed.entry(name.clone()).or_insert((*level, None));
        }
        has_ended
    }

    pub(crate) fn next_end(&self) -> Option<Instant> {
        self.changed.values().filter_map(|it| it.1).min()
    }

    /// The longest target that matches decides, and a change wins over an equal one of the filter.
    fn of(&self, name: &str) -> usize {
        let configured = self.configured_of(name);
        let changed =
            self.changed.iter().map(|(it, (level, _))| (if it == ROOT { "" } else { it }, *level));
        let matching = changed.filter(|it| name.starts_with(it.0) && it.0.len() >= configured.0);
        let deciding = matching.map(|it| (it.0.len(), it.1)).max_by_key(|it| it.0);
        let (target_bytes, level) = deciding.unwrap_or(configured);
        if target_bytes == 0 && name.starts_with(DNS_LIBRARY) {
            return level.min(INFO);
        }
        level.max(if name == AUDIT { configured.1 } else { 0 })
    }

    /// The length of the directive's target, and its level.
    fn configured_of(&self, name: &str) -> (usize, usize) {
        let matching = self
            .directives()
            .filter(|it| it.0.is_empty() || name != ROOT && name.starts_with(it.0));
        matching.map(|it| (it.0.len(), it.1)).max_by_key(|it| it.0).unwrap_or_default()
    }

    fn directives(&self) -> impl Iterator<Item = (&str, usize)> {
        self.configured.split(',').filter(|it| !it.is_empty()).map(|it| match it.rsplit_once('=') {
            Some((target, word)) => (target, position(word).unwrap_or(ORDER.len() - 1)),
            None => position(it).map_or((it, ORDER.len() - 1), |level| ("", level)),
        })
    }
}

fn position(word: &str) -> Option<usize> {
    let numbered = word.parse().ok().filter(|it| *it < ORDER.len());
    numbered.or_else(|| {
        ORDER.iter().position(|it| level(word).is_some_and(|own| it.eq_ignore_ascii_case(own)))
    })
}

fn is_logger(name: &str) -> bool {
    let target = name.split("::").next().unwrap_or(name);
    let is_module = target != AUDIT && TARGETS.split_whitespace().any(|it| it == target);
    let is_plain = name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_:".contains(&it));
    [ROOT, AUDIT].contains(&name) || (is_module && is_plain && name.len() <= NAME_MAX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_level_takes_the_dns_library_no_further_than_info() {
        let limits = ["warn", "info", "debug", "info,TRACE", "debug,hickory=debug"]
            .map(Levels::limit_of_libraries);
        let info = Some("hickory=INFO");
        assert_eq!(limits.each_ref().map(Option::as_deref), [None, None, info, info, None]);
    }

    #[test]
    fn changes_lie_over_the_filter_and_spare_the_audit_log() {
        let mut levels = Levels { configured: "info,chronik_wal=warn".into(), ..Levels::default() };
        let now = Instant::now();
        levels.change("root", Some("FATAL"), now).unwrap();
        levels.change("chronik_log::flush", Some("debug for 1000"), now).unwrap();
        let names = ["root", "audit", "chronik_wal", "chronik_log", "chronik_log::flush"];
        assert_eq!(
            names.map(|it| ORDER[levels.of(it)]),
            ["ERROR", "INFO", "WARN", "ERROR", "DEBUG"]
        );
        assert_eq!(
            levels.filter(),
            "info,chronik_wal=warn,chronik_log::flush=DEBUG,ERROR,audit=INFO"
        );
        let wrong =
            [("audit", "WARN"), ("au", "OFF"), ("chronik_wal::a,audit", "OFF"), ("root", "loud")];
        for (name, value) in wrong {
            assert!(levels.change(name, Some(value), now).is_err(), "{name}");
        }
        levels.change("root", Some("trace for 1000"), now).unwrap();
        assert!(!levels.expire(now) && levels.expire(levels.next_end().unwrap()));
        assert_eq!(ORDER[levels.of("root")], "ERROR");
        levels.change("root", None, now).unwrap();
        assert_eq!(levels.filter(), levels.configured);
    }
}
