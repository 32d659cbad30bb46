//! Where a read begins: the parameters `from`, `partitions`, `cursor` and `before`.
//!
//! A cursor has an offset for each partition. One whose leader was not reached yet still has
//! [`EARLIEST`] or [`LATEST`], so no partition drops out of a cursor. With [`LATEST`] the cursor is
//! refused: an end that is found later would pass the records in between. A backward read cannot
//! pass a record that way, so `before` may have it.
//!
//! A cursor follows its topic: it reads added partitions, and a topic that was created again, from
//! their first records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use admin::moment;
use admin::untimed::{self, Purpose};
use net::ApiKey;
use shards::metadata::{Topic, SAFE_DEFAULTS_LEVEL};

use super::cursor::{self, Cursor, Scope};
use super::{as_notes, check_partition, leader_of, EARLIEST, LATEST};
use crate::api::groups::offsets::committed;
use crate::api::Call;
use crate::error::{Error, Result};

/// The cursor must fit into the address of a request.
const PARTITIONS_MAX: usize = 500;
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Start {
    pub topic: Arc<Topic>,
    pub offsets: BTreeMap<i32, i64>,
    pub direction: Direction,
    /// The offsets are somebody's progress, so records that were deleted before them are worth a note.
    pub is_progress: bool,
    /// The cursor was for an earlier topic of this name.
    pub is_recreated: bool,
    /// Where the offsets of a time may be too early.
    pub notes: Vec<String>,
    scope: Scope,
    /// Whether all nodes accept a cursor with a scope.
    writes_scope: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Forwards,
    /// Backwards from the ends.
    Newest,
    /// Backwards from the offsets.
    Before,
}

impl Start {
    pub(crate) async fn of(call: &Call, topic: Arc<Topic>, searches: bool) -> Result<Start> {
        let query = &call.query;
        let starts = ["from", "offset", "time", "time_ms", "group", "partitions"];
        for (name, direction, excluded) in [
            ("before", Direction::Before, &["cursor", "wait_ms", "max_lag"][..]),
            ("cursor", Direction::Forwards, &[]),
        ] {
            let Some(text) = query.text(name) else { continue };
            if let Some(other) = starts.iter().chain(excluded).find(|it| query.text(it).is_some()) {
                return Err(Error::invalid(format!("Give either {name} or {other}.")));
            }
            return Start::at_cursor(call, topic, cursor::parse(text)?, direction).await;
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
        let numbers = parse_range(query.text("partitions"), &topic)?;
        let mut notes = Vec::new();
        let offsets = if let Some(time_ms) = time_ms(call)? {
            numbers.iter().try_for_each(|number| leader_of(call, &topic, *number).map(drop))?;
            let ends = admin::offsets::of(&call.client, &topic.name, &numbers, LATEST).await?;
            let found =
                untimed::search(&call.client, &topic.name, &ends, time_ms, Purpose::Reading)
                    .await?;
            notes = as_notes(&found.warnings);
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
        Ok(Start {
            scope: Scope::new(topic.id, query.text("partitions").is_none()),
            topic,
            offsets,
            direction,
            is_progress: from == "group",
            is_recreated: false,
            notes,
            writes_scope: writes_scope(call),
        })
    }

    async fn at_cursor(
        call: &Call,
        mut topic: Arc<Topic>,
        Cursor { offsets, scope }: Cursor,
        direction: Direction,
    ) -> Result<Start> {
        check_count(offsets.len())?;
        let has_partitions = offsets.keys().all(|number| topic.partition(*number).is_some());
        if scope.is_some_and(|it| !it.is_of(topic.id) || !has_partitions) {
            // The node that has written the cursor may have newer metadata than this one.
            let committed = call.console.broker.await_committed_metadata();
            call.console.shard().timeout(METADATA_TIMEOUT, committed).await.map_err(|_| {
                Error::unavailable(
                    "This node cannot confirm that the topic has changed. Try again.",
                )
            })?;
            topic = call.topic(ApiKey::Fetch, &call.name)?;
        }
        let names_all = offsets.len() == topic.partitions.len();
        let mut start = Start {
            topic: topic.clone(),
            offsets,
            direction,
            is_progress: direction == Direction::Forwards,
            is_recreated: false,
            notes: Vec::new(),
            scope: scope.unwrap_or(Scope::new(topic.id, names_all)),
            writes_scope: writes_scope(call),
        };
        start.follow(topic)?;
        let open = start.offsets.iter().find(|(_, offset)| **offset == LATEST);
        if let Some((number, _)) = open.filter(|_| direction == Direction::Forwards) {
            let text = format!(
                "The cursor lacks the end of partition {number}, and could skip records. \
                 Begin again with from=newest or from=end."
            );
            return Err(Error::new(409, "INCOMPLETE_CURSOR", text));
        }
        Ok(start)
    }

    /// Whether the topic has gained partitions or was created again since this start has seen it.
    pub(crate) fn is_outdated(&self, call: &Call) -> bool {
        let image = call.console.broker.image();
        image.topic(&self.topic.name).is_some_and(|it| {
            it.id != self.topic.id || it.partitions.len() != self.topic.partitions.len()
        })
    }

    /// Fits the offsets to the present topic of their name.
    pub(crate) fn follow(&mut self, topic: Arc<Topic>) -> Result<()> {
        if !self.scope.is_of(topic.id) {
            if self.direction == Direction::Before {
                let text = "The topic was deleted and created again. Begin again with from=newest.";
                return Err(Error::new(409, "OUTDATED_CURSOR", text));
            }
            // If none of the chosen partitions is left, the check below says so.
            let exists = |number: &i32| topic.partition(*number).is_some();
            if self.offsets.keys().any(exists) {
                self.offsets.retain(|number, _| exists(number));
            }
            self.offsets.values_mut().for_each(|offset| *offset = 0);
            self.scope = Scope::new(topic.id, self.scope.has_all_partitions);
            self.is_recreated = true;
        }
        self.offsets.keys().try_for_each(|number| check_partition(&topic, *number).map(drop))?;
        if self.scope.has_all_partitions {
            if topic.partitions.len() > PARTITIONS_MAX {
                let text = "The topic now has more than 500 partitions, which one request cannot \
                            read. Remove the partition -1 from the cursor, and read the added \
                            partitions with from=oldest and partitions=FIRST-LAST.";
                return Err(Error::new(409, "INCOMPLETE_CURSOR", text));
            }
            for number in 0..topic.partitions.len() as i32 {
                self.offsets.entry(number).or_insert(0);
            }
        }
        self.topic = topic;
        Ok(())
    }

    /// The text of a cursor with these offsets.
    pub(crate) fn cursor(&self, offsets: &BTreeMap<i32, i64>) -> String {
        cursor::write(offsets, self.writes_scope.then_some(self.scope))
    }
}

fn writes_scope(call: &Call) -> bool {
    call.console.broker.image().format_level() >= SAFE_DEFAULTS_LEVEL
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
