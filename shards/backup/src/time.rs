//! The times of points as text (RFC 3339). Pure.

use chrono::{DateTime, SecondsFormat};

/// In UTC and with milliseconds, so that the text selects the same point again.
pub fn format(wall_ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(wall_ms);
    time.map_or_else(
        || format!("{wall_ms} ms"),
        |it| it.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}

/// Milliseconds since 1970. The text must name its time zone.
pub fn parse(text: &str) -> Option<i64> {
    Some(DateTime::parse_from_rfc3339(text.trim()).ok()?.timestamp_millis())
}
