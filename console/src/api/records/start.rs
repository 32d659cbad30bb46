//! Where a read begins: the parameters `from`, `partitions`, `cursor` and `before`.
//!
//! A cursor has an offset for each partition. One whose leader was not reached yet still has
//! [`EARLIEST`] or [`LATEST`], so no partition drops out of a cursor. With [`LATEST`] the cursor is
//! refused: an end that is found later would pass the records in between. A backward read cannot
//! pass a record that way, so `before` may have it.

use std::collections::BTreeMap;

use admin::moment;
use admin::untimed::{self, Purpose};
use shards::metadata::Topic;

use super::{check_partition, leader_of, EARLIEST, LATEST};
use crate::api::groups::offsets::committed;
use crate::api::Call;
use crate::error::{Error, Result};

/// The cursor must fit into the address of a request.
const PARTITIONS_MAX: usize = 500;

pub struct Start {
    pub offsets: BTreeMap<i32, i64>,
    pub direction: Direction,
    /// The offsets are somebody's progress, so records that were deleted before them are worth a note.
    pub is_progress: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Forwards,
    /// Backwards from the ends.
    Newest,
    /// Backwards from the offsets.
    Before,
}

impl Start {
    pub async fn of(call: &Call, topic: &Topic, searches: bool) -> Result<Start> {
        let query = &call.query;
        let starts = ["from", "offset", "time", "time_ms", "group", "partitions"];
        for (name, direction, excluded) in [
            ("before", Direction::Before, &["cursor", "wait_ms", "max_lag"][..]),
            ("cursor", Direction::Forwards, &[]),
        ] {
            let Some(cursor) = query.text(name) else { continue };
            if let Some(other) = starts.iter().chain(excluded).find(|it| query.text(it).is_some()) {
                return Err(Error::invalid(format!("Give either {name} or {other}.")));
            }
            let offsets = parse_cursor(cursor, topic, direction)?;
            return Ok(Start { offsets, direction, is_progress: direction == Direction::Forwards });
        }
        let from = match query.text("from") {
            None if searches => "oldest",
            _ => query.choice("from", &["newest", "oldest", "end", "offset", "time", "group"])?,
        };
        let time = if query.text("time").is_some() { "time" } else { "time_ms" };
        for (way, name) in [("offset", "offset"), ("time", time), ("group", "group")] {
            if (from == way) != query.text(name).is_some() {
                return Err(Error::invalid(format!("Give from={way} and {name} together.")));
            }
        }
        let numbers = parse_range(query.text("partitions"), topic)?;
        let offsets = if let Some(time_ms) = time_ms(call)? {
            numbers.iter().try_for_each(|number| leader_of(call, topic, *number).map(drop))?;
            let ends = admin::offsets::of(&call.client, &topic.name, &numbers, LATEST).await?;
            let found =
                untimed::search(&call.client, &topic.name, &ends, time_ms, Purpose::Reading)
                    .await?;
            found.offsets.into_values().collect()
        } else if let Some(group) = query.text("group") {
            let own = committed(call, group).await?.remove(&*topic.name).unwrap_or_default();
            numbers.iter().map(|number| own.get(number).copied().unwrap_or(EARLIEST)).collect()
        } else {
            let end = if from == "oldest" { EARLIEST } else { LATEST };
            vec![query.number("offset", 0..=i64::MAX)?.unwrap_or(end); numbers.len()]
        };
        let offsets = numbers.into_iter().zip(offsets).collect();
        let direction = if from == "newest" { Direction::Newest } else { Direction::Forwards };
        Ok(Start { offsets, direction, is_progress: from == "group" })
    }
}

fn time_ms(call: &Call) -> Result<Option<i64>> {
    match (call.query.text("time"), call.query.number("time_ms", 0..=i64::MAX)?) {
        (Some(_), Some(_)) => Err(Error::invalid("Give either time or time_ms.")),
        (Some(text), None) => moment::at(text, call.console.shard().wall_ms())
            .map(Some)
            .map_err(|error| Error::invalid(format!("{error}."))),
        (None, time_ms) => Ok(time_ms),
    }
}

pub fn cursor(offsets: &BTreeMap<i32, i64>) -> String {
    Vec::from_iter(offsets.iter().map(|(number, offset)| format!("{number}:{offset}"))).join(",")
}

fn parse_cursor(text: &str, topic: &Topic, direction: Direction) -> Result<BTreeMap<i32, i64>> {
    let mistake = || {
        Error::invalid("A cursor has PARTITION:OFFSET once for each partition, such as 0:15,1:7.")
    };
    let mut offsets = BTreeMap::new();
    for pair in text.split(',') {
        let pair = pair.split_once(':').and_then(|(a, b)| a.parse().ok().zip(b.parse().ok()));
        let Some((number, offset @ EARLIEST..)) = pair else { return Err(mistake()) };
        check_partition(topic, number)?;
        if offset == LATEST && direction == Direction::Forwards {
            let text = format!(
                "The cursor lacks the end of partition {number}, and could skip records. \
                 Begin again with from=newest or from=end."
            );
            return Err(Error::new(409, "INCOMPLETE_CURSOR", text));
        }
        if offsets.insert(number, offset).is_some() {
            return Err(mistake());
        }
    }
    check_count(offsets.len()).map(|()| offsets)
}

fn parse_range(text: Option<&str>, topic: &Topic) -> Result<Vec<i32>> {
    let highest = topic.partitions.len() as i32 - 1;
    let (first, last) = match text.map(|text| text.split_once('-').unwrap_or((text, text))) {
        None => (0, highest),
        Some((first, last)) => {
            let range = first.trim().parse().ok().zip(last.trim().parse().ok());
            let mistake = || Error::invalid("partitions takes a number or a range, such as 0-499.");
            range.filter(|(first, last)| first <= last).ok_or_else(mistake)?
        }
    };
    check_partition(topic, first)?;
    let numbers = Vec::from_iter(first..=last.min(highest));
    check_count(numbers.len()).map(|()| numbers)
}

fn check_count(count: usize) -> Result<()> {
    let text = "A request reads at most 500 partitions. Choose some, such as partitions=0-499.";
    (count <= PARTITIONS_MAX).then_some(()).ok_or_else(|| Error::invalid(text))
}
