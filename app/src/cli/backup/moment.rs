//! The flag `--at` of the backup commands: a point in time that has passed, in milliseconds since 1970.

use clap::Arg;

use crate::input::moment::{self, NoMoment};

/// By how much this machine's clock may be behind the cluster's.
const CLOCK_ERROR_MS: i64 = 600_000;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Refusal {
    #[error(transparent)]
    Unreadable(#[from] NoMoment),
    #[error("that is in the future: check the date and the time zone")]
    Future,
    #[error(
        "a restore needs the time with its zone, because a wrong hour loses records: write \
         2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00, or how long ago it was: 90s, 15m, 2h"
    )]
    NoZone,
}

/// For a command that only reads. A time without a zone is in UTC.
pub(crate) fn flag(help: &str) -> Arg {
    described(help, "in UTC unless it has a time zone").value_parser(past)
}

/// For a restore.
pub(crate) fn flag_with_zone(help: &str) -> Arg {
    described(help, "with its time zone").value_parser(past_with_zone)
}

fn described(help: &str, zone: &str) -> Arg {
    let help =
        format!("{help}: 2026-03-01T14:30:00Z, {zone}, or a duration before now, such as 15m");
    Arg::new("at").long("at").value_name("TIME").allow_hyphen_values(true).help(help)
}

fn past(text: &str) -> Result<i64, Refusal> {
    let at_ms = moment::parse(text)?;
    match at_ms > moment::now_ms() + CLOCK_ERROR_MS {
        true => Err(Refusal::Future),
        false => Ok(at_ms),
    }
}

fn past_with_zone(text: &str) -> Result<i64, Refusal> {
    moment::parse(text)?;
    // Of all forms, only a date has a hyphen after its beginning.
    let is_date = text.trim().chars().skip(1).any(|it| it == '-');
    let time = text.split_once(':').map_or("", |(_, time)| time).to_ascii_uppercase();
    let has_zone = time.contains(['Z', '+', '-']) || time.contains("UTC");
    match is_date && !has_zone {
        true => Err(Refusal::NoZone),
        false => past(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_needs_a_zone_and_nothing_takes_the_future() {
        let forms = "2020-03-01T12:00:00Z|2020-03-01t12:00:00.000z|2020-03-01 07:00 -05:00|\
                     2020-03-01T13:00:00+01:00|2020-03-01 12:00:00 UTC|1583064000000";
        for form in forms.split('|') {
            assert_eq!(past_with_zone(form), Ok(1_583_064_000_000), "{form}");
        }
        for form in ["15m", "-15m", "2 hours ago"] {
            assert!(past_with_zone(form).is_ok(), "{form}");
        }
        for form in ["2020-03-01", " 2020-03-01 12:00", "2020-03-01T12:00:00.5"] {
            assert_eq!(past_with_zone(form), Err(Refusal::NoZone), "{form}");
            assert!(past(form).is_ok(), "{form}");
        }
        assert_eq!(past_with_zone("2999-03-01T12:00:00Z"), Err(Refusal::Future));
        assert!(matches!(past("15"), Err(Refusal::Unreadable(_))));
    }
}
