//! Shows how far the replicas are that move (`GET /cluster/moves`), and what they wait for.
//!
//! A terminal gets the bar of `cli::progress`. Any other standard error gets a plain line now and then, so that the
//! log of a job shows that it is alive.

use std::io::IsTerminal;
use std::time::Duration;

use rt::{Instant, Shard};
use shards::http::documents::{self, Verbatim};

use crate::cli::client::http;
use crate::cli::output::{note, plain};
use crate::cli::progress;

/// Before the first plain line, and between two.
const LINE_INTERVAL: Duration = Duration::from_secs(10);
/// Reassignments that wait and are named.
const NAMED_MAX: usize = 5;

/// The response of the first broker that gives one.
pub(crate) async fn ask(
    shard: &Shard,
    brokers: &[String],
    query: &str,
) -> Option<Verbatim<documents::Reassignments>> {
    for broker in brokers {
        if let Some(reassignments) =
            http::read(shard, broker, &format!("/cluster/moves{query}")).await
        {
            return Some(reassignments);
        }
    }
    None
}

/// The reassignments that wait, a line for each.
pub(crate) fn waiting(reassignments: &documents::Reassignments) -> String {
    let lines = reassignments.moves.iter().filter_map(|it| {
        let (topic, reason) = (plain(&it.plan.topic), plain(it.waits_for.as_ref()?));
        Some(format!("  partition {} of topic {topic} waits for {reason}\n", it.plan.partition))
    });
    lines.take(NAMED_MAX).collect()
}

pub(crate) fn bytes(count: u64) -> String {
    let units = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];
    match units.into_iter().find(|(_, size)| count >= *size) {
        Some((unit, size)) => format!("{:.1} {unit}", count as f64 / size as f64),
        None => format!("{count} B"),
    }
}

/// Follows the reassignments through the responses of [`ask`].
#[derive(Default)]
pub(crate) struct ReassignmentBar {
    /// The most bytes that were left.
    all_bytes: u64,
    waiting: String,
    meter: Meter,
}

impl ReassignmentBar {
    pub(crate) fn show(&mut self, reassignments: &documents::Reassignments, now: Instant) {
        let left = reassignments.bytes_left;
        self.all_bytes = self.all_bytes.max(left);
        let waiting = waiting(reassignments);
        if waiting != self.waiting {
            waiting.lines().for_each(note);
            self.waiting = waiting;
        }
        self.meter.copied(self.all_bytes - left, self.all_bytes, reassignments.partitions, now);
    }
}

/// The progress of work that may take hours.
#[derive(Default)]
pub(crate) struct Meter {
    /// When the last line was written, or the work began.
    since: Option<Instant>,
}

impl Meter {
    /// Shows how many bytes of all are copied, and how many partitions are not complete.
    pub(crate) fn copied(&mut self, done: u64, all: u64, partitions: usize, now: Instant) {
        let remark = format!("{partitions} partitions to go");
        match all {
            0 => progress::waiting(&remark),
            // A terminal of 80 columns has no room for more.
            _ => progress::bytes(&format!("{partitions} partitions"), done, all),
        }
        self.log(&format!("{} of {}, {remark}", bytes(done), bytes(all)), now);
    }

    /// Writes the line that stands for the bar where there is no terminal, if it is due.
    pub(crate) fn log(&mut self, line: &str, now: Instant) {
        if now.saturating_since(*self.since.get_or_insert(now)) >= LINE_INTERVAL {
            self.since = Some(now);
            if !std::io::stderr().is_terminal() {
                note(line);
            }
        }
    }
}
