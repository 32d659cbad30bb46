//! Where `group reset-offsets` sets a group: the flags that say it.
//!
//! The flags have the names of kafka-consumer-groups.

use admin::reset::Target;
use clap::{Arg, ArgGroup, ArgMatches, Command};

use crate::cli::output::note;
use crate::cli::topic::flags::{switch, within};
use crate::input::amounts;
use crate::input::moment::{self, NoMoment};

/// The flags whose value is a `Target`.
const WITH_VALUE: [&str; 5] = ["to", "to-offset", "to-datetime", "by-duration", "shift-by"];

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
pub(crate) fn with_flags(command: Command) -> Command {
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
             Unix epoch, or seconds if MS has ten digits; or a time as for --to-datetime.",
        )
        .value_parser(parse),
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

pub(crate) fn read(matches: &ArgMatches) -> Target {
    let end = if matches.get_flag("to-earliest") { Target::Earliest } else { Target::Latest };
    let target = WITH_VALUE.iter().find_map(|flag| matches.get_one(flag).copied()).unwrap_or(end);
    // Scripts may pass any number after `@`, so a date or microseconds there cannot be rejected.
    if let Target::Timestamp(ms @ (1..1_000_000_000_000 | 10_000_000_000_000..)) = target {
        note(&format!("warning: {ms} milliseconds since 1970 is before 2001 or after 2286"));
    }
    target
}

fn parse(text: &str) -> Result<Target, NoTarget> {
    let text = text.trim();
    let number = |digits| within(0..=i64::MAX)(digits).map_err(|_| NoTarget::Form);
    if let Some(time) = text.strip_prefix('@') {
        return number(time).map(admin::moment::of_number).map(Target::Timestamp);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_are_read_in_every_form() {
        assert_eq!(
            ["earliest", "LATEST", "7"].map(parse),
            [Target::Earliest, Target::Latest, Target::Offset(7)].map(Ok)
        );
        for time in ["@1700000000", "@1700000000000", "2023-11-14T22:13:20Z"] {
            assert_eq!(parse(time), Ok(Target::Timestamp(1_700_000_000_000)));
        }
        for wrong in ["-1", "@", "@-3", "first", "", "6M"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
