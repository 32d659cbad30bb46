//! The times of restore points as text (RFC 3339). Pure.

use chrono::{DateTime, SecondsFormat};

/// In UTC and with milliseconds, so that the text selects the same restore point again.
pub fn format(wall_ms: i64) -> String {
    let time = DateTime::from_timestamp_millis(wall_ms);
    time.map_or_else(
        || format!("{wall_ms} ms"),
        |it| it.to_rfc3339_opts(SecondsFormat::Millis, true),
    )
}
