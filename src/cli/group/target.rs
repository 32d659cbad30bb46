//! Where `group reset-offsets` sets a group: the flags that say it, and the offset that follows from them.
//!
//! The flags have the names of kafka-consumer-groups. As there, every result is clamped to the log.

use clap::{Arg, ArgGroup, ArgMatches, Command};

use crate::cli::topic::flags::{switch, within};
use crate::input::amounts;
use crate::input::moment::{self, NoMoment};

/// The flags whose value is a `Target`.
const WITH_VALUE: [&str; 5] = ["to", "to-offset", "to-datetime", "by-duration", "shift-by"];

/// The offset at which a group will continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Earliest,
    Latest,
    Offset(i64),
    Timestamp(i64),
    /// So many offsets after the committed one.
    Shift(i64),
}

/// Why a text is not a value of `--to`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum NoTarget {
    #[error(
        "expected earliest, latest, an offset, @MILLISECONDS or a time such as 2026-03-01T14:30Z"
    )]
    Form,
    #[error(transparent)]
    Ambiguous(NoMoment),
}

/// Adds the flags, of which exactly one must be given.
pub fn with_flags(command: Command) -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let ago = |ms: i64| Target::Timestamp((moment::now_ms() - ms).max(0));
    let flags = [
        flag(
            "to",
            "WHERE",
            "earliest, latest, an offset, a time, or @MS: the first record at or after that time",
        )
        .long_help(
            "The position to reset to: earliest; latest; an offset, clamped to the available \
             range; @MS, the first record with a timestamp of at least MS milliseconds since the \
             Unix epoch; or a time as for --to-datetime.",
        )
        .value_parser(Target::parse),
        switch("to-earliest", "Reset to the earliest offset"),
        switch("to-latest", "Reset to the latest offset"),
        flag("to-offset", "OFFSET", "Reset to this offset, clamped to the available range")
            .value_parser(|text: &str| within(0..=i64::MAX)(text).map(Target::Offset)),
        flag(
            "to-datetime",
            "TIME",
            "Reset to the first record at or after this time, such as 2026-03-01T14:30; UTC by \
             default",
        )
        .value_parser(|text: &str| moment::parse(text).map(Target::Timestamp)),
        flag(
            "by-duration",
            "DURATION",
            "Reset to the first record within this duration before now, such as 90m, 2d or PT1H",
        )
        .value_parser(move |text: &str| amounts::span_ms(text).map(ago)),
        flag("shift-by", "N", "Shift the committed offset by N, which can be negative")
            .allow_hyphen_values(true)
            .value_parser(|text: &str| amounts::integer(text).map(Target::Shift)),
    ];
    let group = ArgGroup::new("target").args(flags.iter().map(|flag| flag.get_id().clone()));
    command.args(flags).group(group.required(true))
}

impl Target {
    pub fn read(matches: &ArgMatches) -> Target {
        let end = if matches.get_flag("to-earliest") { Target::Earliest } else { Target::Latest };
        WITH_VALUE.iter().find_map(|flag| matches.get_one(flag).copied()).unwrap_or(end)
    }

    fn parse(text: &str) -> Result<Target, NoTarget> {
        let text = text.trim();
        let number = |digits| within(0..=i64::MAX)(digits).map_err(|_| NoTarget::Form);
        if let Some(milliseconds) = text.strip_prefix('@') {
            return number(milliseconds).map(Target::Timestamp);
        }
        match text.to_ascii_lowercase().as_str() {
            "earliest" => Ok(Target::Earliest),
            "latest" => Ok(Target::Latest),
            _ if amounts::integer(text).is_ok() => number(text).map(Target::Offset),
            _ => moment::parse(text).map(Target::Timestamp).map_err(|error| match error {
                NoMoment::Ambiguous(_) => NoTarget::Ambiguous(error),
                _ => NoTarget::Form,
            }),
        }
    }

    /// The offset between the ends of a log. `known` is the offset of the timestamp, or the committed one for a
    /// shift, which has no result without it.
    pub fn resolve(self, first: i64, next: i64, known: Option<i64>) -> Option<i64> {
        let known = known.filter(|offset| *offset >= 0);
        let clamped = |offset: i64| offset.clamp(first, next.max(first));
        Some(match self {
            Target::Earliest => first,
            Target::Latest => next,
            Target::Offset(offset) => clamped(offset),
            Target::Timestamp(_) => known.unwrap_or(next),
            Target::Shift(by) => clamped(known?.saturating_add(by)),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_read_and_stay_within_the_log() {
        let resolved = |text, known| Target::parse(text).unwrap().resolve(5, 9, known).unwrap();
        assert_eq!(
            ["earliest", "LATEST", "7", "2", "12"].map(|it| resolved(it, None)),
            [5, 9, 7, 5, 9]
        );
        assert_eq!(Target::parse("@1700000000"), Ok(Target::Timestamp(1_700_000_000)));
        assert_eq!(Target::parse("1970-01-02"), Ok(Target::Timestamp(86_400_000)));
        // No record is that recent, so the group waits for the next one.
        assert_eq!([6, -1].map(|found| resolved("@1", Some(found))), [6, 9]);
        for wrong in ["-1", "@", "@-3", "first", "", "6M"] {
            assert!(Target::parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_shift_needs_an_offset_and_stays_within_the_log() {
        let shifted = |by, from| Target::Shift(by).resolve(5, 9, from);
        assert_eq!(
            [-1, 1, i64::MIN, i64::MAX].map(|by| shifted(by, Some(7))),
            [6, 8, 5, 9].map(Some)
        );
        assert_eq!([None, Some(-1)].map(|from| shifted(1, from)), [None, None]);
    }
}
