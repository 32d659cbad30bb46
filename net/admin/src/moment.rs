//! Points in time, as people and other tools write them.
//!
//! A date or time without a zone is in UTC, as for Kafka's tools, so that a command means the same on every machine.

use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};

use super::amounts::{self, Unreadable};

/// Why a text is not a point in time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoMoment {
    #[error(
        "`{0}` is not a point in time; write 2026-03-01, 2026-03-01T14:30:00Z, \"2026-03-01 15:30 +01:00\", \
         milliseconds since 1970, or how long ago it was: 90s, 15m, 2h"
    )]
    Form(String),
    #[error(transparent)]
    Ambiguous(Unreadable),
}

/// Milliseconds since 1970. A length of time counts back from now.
pub fn at(text: &str, now_ms: i64) -> Result<i64, NoMoment> {
    let text = text.trim();
    let wrong = || NoMoment::Form(text.into());
    if text.eq_ignore_ascii_case("now") {
        return Ok(now_ms);
    }
    if let Ok(number) = text.strip_prefix('@').unwrap_or(text).parse::<i64>() {
        return match of_number(number) {
            ms @ (0 | 1_000_000_000_000..10_000_000_000_000) => Ok(ms),
            _ => Err(wrong()),
        };
    }
    if let Some(ms) = date(text) {
        return Some(ms).filter(|ms| *ms >= 0).ok_or_else(wrong);
    }
    let span = text.strip_suffix("ago").or(text.strip_prefix('-')).unwrap_or(text);
    match amounts::span_ms(span.trim()) {
        Ok(ago_ms) => Ok((now_ms - ago_ms).max(0)),
        Err(error) if error.is_ambiguous() => Err(NoMoment::Ambiguous(error)),
        Err(_) => Err(wrong()),
    }
}

/// Milliseconds since 1970, from those or from seconds. Those of the years 2001 to 2286 do not overlap.
pub fn of_number(number: i64) -> i64 {
    match number {
        1_000_000_000..10_000_000_000 => number * 1_000,
        _ => number,
    }
}

fn date(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase().replace("UTC", "Z").replacen('T', " ", 1);
    let with = |form: &str| {
        let zoned = DateTime::parse_from_str(&text, &format!("{form} %#z")).map(|it| it.to_utc());
        zoned.or_else(|_| NaiveDateTime::parse_from_str(&text, form).map(|it| it.and_utc())).ok()
    };
    let midnight =
        || Some(NaiveDate::parse_from_str(&text, "%F").ok()?.and_time(NaiveTime::MIN).and_utc());
    let time = with("%F %T%.f").or_else(|| with("%F %R")).or_else(midnight)?;
    Some(time.timestamp_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: i64 = 1_772_366_400_000;

    #[test]
    fn every_form_names_the_same_time() {
        let forms = "2026-03-01T12:00:00Z|2026-03-01T12:00:00.000|2026-03-01 12:00|2026-03-01 13:00 +01:00|\
                     2026-03-01t13:00:00+0100|2026-03-01 12:00:00 UTC|1772366400000|1772366400|@1772366400|2h|-2h|\
                     2 hours ago|PT2H";
        for form in forms.split('|') {
            assert_eq!(at(form, NOON + 7_200_000), Ok(NOON), "{form}");
        }
        assert_eq!(at("2026-03-01", 0), Ok(NOON - 43_200_000));
        assert_eq!(at("now", NOON), Ok(NOON));
    }

    #[test]
    fn what_could_mean_two_times_is_refused() {
        for wrong in ["", "5", "20260301", "03/01/2026", "26-03-01", "2026-02-30", "12:00", "6M"] {
            assert!(at(wrong, NOON).is_err(), "{wrong}");
        }
    }
}
