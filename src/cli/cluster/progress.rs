//! Shows how far the replicas are that move (`GET /cluster/moves`): a bar with bytes and time left, and what waits.
//!
//! It goes to standard error. A terminal gets one line that is drawn again, and anything else a line for each change.

use std::io::{IsTerminal, Write as _};
use std::time::Duration;

use rt::{Instant, Shard};
use serde_json::Value;

use crate::cli::client::http;
use crate::cli::output::plain;

const WIDTH: u64 = 30;
/// Moves that wait and are named.
const NAMED_MAX: usize = 5;

/// The answer of the first broker that gives one. Older releases do not.
pub async fn ask(shard: &Shard, brokers: &[String], query: &str) -> Option<Value> {
    for broker in brokers {
        if let Ok(moves) =
            http::json_of_any(shard, broker, "GET", &format!("/cluster/moves{query}")).await
        {
            if moves["partitions"].is_u64() {
                return Some(moves);
            }
        }
    }
    None
}

/// The moves that wait, a line for each.
pub fn waiting(moves: &Value) -> String {
    let waiting =
        moves["moves"].as_array().into_iter().flatten().filter(|it| it["waits_for"].is_string());
    let line = |it: &Value| {
        let [topic, partition, reason] =
            ["topic", "partition", "waits_for"].map(|name| plain(&it[name]));
        format!("  partition {partition} of topic {topic} waits for {reason}\n")
    };
    waiting.take(NAMED_MAX).map(line).collect()
}

pub fn bytes(count: u64) -> String {
    let units = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, size)| count >= *size) {
        Some((unit, size)) => format!("{:.1} {unit}", count as f64 / size as f64),
        None => format!("{count} B"),
    }
}

#[derive(Default)]
pub struct Bar {
    /// The most bytes that were left, and when.
    most: Option<(u64, Instant)>,
    shown: String,
    waiting: String,
    /// A terminal shows it without a line end.
    is_open: bool,
}

impl Bar {
    pub fn show(&mut self, moves: &Value, now: Instant) {
        let left = moves["bytes_left"].as_u64().unwrap_or_default();
        let (all, since) = self.most.filter(|(most, _)| *most >= left).unwrap_or((left, now));
        self.most = Some((all, since));
        let waiting = waiting(moves);
        if waiting != self.waiting {
            self.end();
            let _ = write!(std::io::stderr(), "{waiting}");
            self.waiting = waiting;
        }
        self.draw((all - left, all), &plain(&moves["partitions"]), now.saturating_since(since));
    }

    /// Shows that so many bytes of all have taken this long.
    pub fn draw(&mut self, (bytes, all): (u64, u64), partitions: &str, took: Duration) {
        let done = format!("{}, {partitions} partitions to go", bar(bytes, all));
        let line = format!("{done}{}", time_left(bytes, all - bytes, took));
        self.is_open = std::io::stderr().is_terminal();
        let _ = match self.is_open {
            true => write!(std::io::stderr(), "\r\x1b[K{line}"),
            false if done != self.shown => writeln!(std::io::stderr(), "{line}"),
            false => Ok(()),
        };
        self.shown = done;
    }

    /// To be called before anything else is printed.
    pub fn end(&mut self) {
        if std::mem::take(&mut self.is_open) {
            let _ = writeln!(std::io::stderr());
        }
    }
}

fn bar(done: u64, all: u64) -> String {
    let filled = (done * WIDTH).checked_div(all).unwrap_or(WIDTH) as usize;
    format!(
        "[{}{}] {} of {}",
        "#".repeat(filled),
        ".".repeat(WIDTH as usize - filled),
        bytes(done),
        bytes(all)
    )
}

fn time_left(done: u64, left: u64, took: Duration) -> String {
    if done == 0 || left == 0 {
        return String::new();
    }
    match (took.as_secs_f64() * left as f64 / done as f64).ceil() as u64 {
        seconds @ ..120 => format!(", about {seconds} s left"),
        seconds => format!(", about {} min left", seconds.div_ceil(60)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_shows_bytes_and_the_time_at_the_speed_so_far() {
        assert_eq!(bar(1 << 30, 3 << 30), "[##########....................] 1.0 GiB of 3.0 GiB");
        assert!(bar(0, 0).ends_with("#] 0 B of 0 B"));
        assert_eq!(time_left(10, 20, Duration::from_secs(5)), ", about 10 s left");
        assert_eq!(time_left(1, 100, Duration::from_secs(6)), ", about 10 min left");
        assert_eq!(time_left(0, 20, Duration::from_secs(5)), "");
    }
}
