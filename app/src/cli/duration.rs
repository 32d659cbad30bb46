//! The parser of every flag that takes a duration, with the syntax of the configuration.
//!
//! A flag only chooses what a number without a unit means. Pure.

use std::time::Duration;

use crate::input::amounts::{self, Unreadable};

/// For a flag whose bare number counts seconds.
pub(crate) fn seconds(text: &str) -> Result<Duration, Unreadable> {
    // Scripts write a huge number for "no limit", which would overflow as milliseconds.
    text.parse().map(Duration::from_secs).or_else(|_| parse(text, 1_000))
}

/// For a flag that has no obvious unit, and so rejects a bare number other than 0.
pub(crate) fn with_unit(text: &str) -> Result<Duration, Unreadable> {
    amounts::span_ms(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// A bare number counts in units of `bare_ms`.
pub(crate) fn parse(text: &str, bare_ms: i64) -> Result<Duration, Unreadable> {
    let ms = u64::try_from(amounts::millis(text, bare_ms)?);
    ms.map(Duration::from_millis).map_err(|_| Unreadable::Time(text.into()))
}

#[cfg(test)]
mod tests {
    use clap::{Arg, Command};

    use super::*;

    /// A flag with one of these words in its name or in that of its value takes a duration.
    const SIGNS: &str = "ms secs seconds minutes hours days time duration timeout wait interval \
                         delay period age ttl";

    fn flags(command: &Command) -> Vec<&Arg> {
        command.get_arguments().chain(command.get_subcommands().flat_map(flags)).collect()
    }

    fn accepts(flag: &Arg, text: &str) -> bool {
        // The configuration parses its own flags, with the code for variables and the file.
        if let Some(key) = crate::config::KEYS.iter().find(|key| flag.get_id() == key.name) {
            return key.kind.parse(text).is_ok();
        }
        let alone = Arg::new("value").value_parser(flag.get_value_parser().clone());
        Command::new("test").arg(alone).try_get_matches_from(["test", text]).is_ok()
    }

    #[test]
    fn every_duration_of_every_command_accepts_a_unit() {
        let (program, mut checked) = (crate::cli::command(), Vec::new());
        for flag in flags(&program) {
            let Some([value, ..]) = flag.get_value_names() else { continue };
            let name = format!("{}-{value}", flag.get_id()).to_lowercase();
            if name.split(['-', '_', '.']).any(|word| SIGNS.split(' ').any(|it| it == word)) {
                // The ranges differ, and a TIME can also be a point in time.
                let samples = ["50ms", "10s", "1m", "2d", "2020-03-01T14:30:00Z"];
                assert!(samples.iter().any(|text| accepts(flag, text)), "{name} takes no unit");
                checked.push(flag.get_id().as_str());
            }
        }
        assert!(["wait", "days", "log_retention_ms"].iter().all(|it| checked.contains(it)));
    }

    #[test]
    fn a_bare_number_keeps_its_meaning() {
        assert_eq!(seconds("600"), seconds("10m"));
        assert_eq!(seconds(&u64::MAX.to_string()), Ok(Duration::from_secs(u64::MAX)));
        assert!(seconds("-1").is_err() && with_unit("600").is_err());
    }
}
