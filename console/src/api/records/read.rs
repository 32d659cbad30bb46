//! Reads one page of records: waits for them, fetches in rounds, and stops at its limits.
//!
//! A waiting request looks at the ends of its partitions, and holds no Fetch open: that would
//! occupy a link between nodes. A partition that cannot be read keeps its place in the cursor.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};
use std::time::Duration;

use client::fetch;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::FetchRequest;
use net::batch::BatchHeader;
use net::text::counted;
use net::{ApiKey, ErrorCode};
use record_text::output::Fetched;
use record_text::unread::Unread;
use rt::Instant;
use serde_json::json;
use shards::metadata::{NodeId, Topic};

use super::decode::Decoding;
use super::lane::{lag_limit, Demand, Lane, Merge};
use super::pages::{self, Continuation, RANGE_PARAMETERS};
use super::scan::Scan;
use super::start::{Direction, Start};
use super::{check_partition, leader_of, LATEST};
use crate::api::Call;
use crate::error::{checked, Error, Result};
use crate::http::reply::Reply;
use crate::observe::polls;
use crate::observe::positions::{self, Asked, Position};

const LIMIT: i64 = 50;
const LIMIT_MAX: i64 = 1000;
const WAIT_MAX_MS: i64 = 10_000;
/// No round begins after this time. The newest records get more, because few callers continue them.
const READING_TIME: Duration = Duration::from_secs(1);
const NEWEST_TIME: Duration = Duration::from_secs(5);
/// The last round may decode for so much longer.
const OVERTIME: Duration = Duration::from_secs(1);
const TURN_TIMEOUT: Duration = Duration::from_secs(10);
/// Of one Fetch, and what a partition first gets of it if nothing is searched.
const FETCH_MAX_BYTES: usize = 2 << 20;
const PARTITION_BYTES: usize = 32 << 10;
/// What the windows of all lanes should hold together.
const WINDOWS_BYTES: usize = 4 << 20;
/// The batches that all lanes hold on to. Beyond that, a lane fetches its batch again.
const HELD_MAX_BYTES: usize = 24 << 20;

struct Reading {
    start: Start,
    is_committed_only: bool,
    scan: Scan,
    merge: Merge,
    lanes: Vec<Lane>,
    held_bytes: usize,
    /// The largest first batch of a Fetch so far.
    batch_max_bytes: usize,
    /// The readable offsets of each partition that has a lane.
    logs: BTreeMap<i32, Range<i64>>,
    /// The number of offsets that `max_lag` has passed.
    skipped: i64,
    /// At most two for each partition. None is dropped, because they tell of missing records.
    notes: BTreeSet<String>,
    failure: Option<Error>,
}

pub(crate) async fn read(call: Call) -> Result<Reply> {
    let (query, console, shard) = (&call.query, &call.console, call.console.shard());
    let (topic, scan) = (call.topic(ApiKey::Fetch, &call.name)?, Scan::of(query)?);
    let wait_ms = query.number("wait_ms", 0..=WAIT_MAX_MS)?.unwrap_or(0);
    let max_lag = query.number("max_lag", 1..=i64::MAX)?;
    let isolation = query.choice("isolation", &["read_committed", "read_uncommitted"])?;
    let mut reading = Reading {
        merge: Merge::of(query.number("limit", 1..=LIMIT_MAX)?.unwrap_or(LIMIT) as usize),
        start: Start::of(&call, topic, scan.searches()).await?,
        is_committed_only: isolation == "read_committed",
        scan,
        lanes: Vec::new(),
        held_bytes: 0,
        batch_max_bytes: 0,
        logs: BTreeMap::new(),
        skipped: 0,
        notes: BTreeSet::new(),
        failure: None,
    };
    reading.notes.extend(reading.start.notes.drain(..));
    reading.wait(&call, Duration::from_millis(wait_ms as u64)).await?;
    if reading.start.is_recreated {
        reading
            .note("The topic was deleted and created again, so it is read from its start.".into());
    }
    if let Some(max_lag) = max_lag {
        reading.skip_ahead(max_lag);
    }
    if !reading.is_hungry() {
        return Ok(reading.into_page()?.reply);
    }
    // If the limits end every request early, each partition is still the first one at times.
    let first = shard.random() as usize % reading.lanes.len();
    reading.lanes.rotate_left(first);
    reading.scan.decoding = Decoding::of(&call).await;
    let turn = shard.timeout(TURN_TIMEOUT, console.budgets.reads.acquire(1)).await;
    let _turn = turn.map_err(|_| Error::busy())?;
    let (topic, is_backwards) = (reading.start.topic.clone(), reading.lanes[0].is_backwards());
    let continuation = |offsets| Continuation {
        user: call.context.user().to_owned(),
        topic: topic.id,
        parameters: query.except(RANGE_PARAMETERS),
        is_backwards,
        offsets,
    };
    reading.resume(pages::take(console, &continuation(reading.start.offsets.clone())));
    let until = shard.now() + if reading.lists_newest() { NEWEST_TIME } else { READING_TIME };
    let _timer = reading.scan.decoding.as_ref().map(|it| it.end_at(shard, until + OVERTIME));
    while reading.is_hungry() && !reading.scan.is_exhausted() && shard.now() < until {
        let fetched = reading.fetch(&call, &topic).await;
        reading = console.aside(move || reading.digest(fetched)).await?;
    }
    let Page { reply, offsets, lanes } = console.aside(move || reading.into_page()).await??;
    pages::keep(console, continuation(offsets), lanes);
    Ok(reply)
}

/// A response, and where the next request in its direction begins.
struct Page {
    reply: Reply,
    offsets: BTreeMap<i32, i64>,
    lanes: Vec<Lane>,
}

impl Reading {
    fn resume(&mut self, previous: Vec<Lane>) {
        let mut previous = BTreeMap::from_iter(previous.into_iter().map(|it| (it.partition, it)));
        for lane in &mut self.lanes {
            previous.remove(&lane.partition).into_iter().for_each(|it| lane.resume(it));
            self.held_bytes += lane.held_bytes();
        }
        self.merge.take(&mut self.lanes, false);
    }

    fn is_hungry(&self) -> bool {
        self.merge.wanted() > 0 && self.lanes.iter().any(Lane::is_hungry)
    }

    /// Whether it must return as many of the newest records as it can, even out of order.
    fn lists_newest(&self) -> bool {
        self.start.direction == Direction::Newest && !self.scan.searches()
    }

    /// Opens the lanes, again and again until one has records or the time is over.
    async fn wait(&mut self, call: &Call, timeout: Duration) -> Result<()> {
        let until = call.console.shard().now() + timeout;
        while self.wait_in_topic(call, until).await?.is_continue() {
            self.start.follow(call.topic(ApiKey::Fetch, &call.name)?)?;
        }
        Ok(())
    }

    /// Asks to continue if the topic has changed meanwhile.
    async fn wait_in_topic(&mut self, call: &Call, until: Instant) -> Result<ControlFlow<()>> {
        let shard = call.console.shard();
        let numbers = Vec::from_iter(self.start.offsets.keys().copied());
        let groups = numbers.iter().map(|number| check_partition(&self.start.topic, *number));
        let asked = groups.map(|group| group.map(Asked::from)).collect::<Result<Vec<_>>>()?;
        let (mut found, mut failures) = positions::at_leaders(&call.console, &asked).await;
        loop {
            let opened = numbers
                .iter()
                .zip(&found)
                .filter_map(|(it, found)| Some(self.open(*it, (*found)?)));
            self.lanes = opened.collect();
            let failure =
                failures.into_iter().next().unwrap_or(ErrorCode::LeaderNotAvailable.into());
            let lacks_end = self.start.offsets.values().any(|offset| *offset == LATEST);
            // An end that is found later would pass the records in between.
            if lacks_end && self.start.direction == Direction::Forwards {
                return Err(failure);
            }
            if !self.is_hungry() && !lacks_end && shard.now() < until {
                // All records from now on are new, however many they are.
                (self.start.direction, self.start.is_progress) = (Direction::Forwards, true);
                (found, failures) = polls::next(&call.console, &asked, until).await;
                if self.start.is_outdated(call) {
                    return Ok(ControlFlow::Continue(()));
                }
                continue;
            }
            self.note_beyond(&found);
            if self.lanes.is_empty() {
                // The topic may have been deleted meanwhile.
                return call.topic(ApiKey::Fetch, &call.name).and(Err(failure));
            }
            let silent = numbers.iter().zip(&found).filter(|(_, it)| it.is_none());
            if let Some(partitions) = listed(silent.map(|(number, _)| *number)) {
                self.note(format!("Nothing can be read from {partitions}. {}", failure.message));
            }
            return Ok(ControlFlow::Break(()));
        }
    }

    /// `found` has the position of each partition of the start.
    fn note_beyond(&mut self, found: &[Option<Position>]) {
        let beyond = self.start.offsets.iter().zip(found).filter_map(|((number, offset), it)| {
            it.filter(|it| *offset > it.high_watermark).map(|_| *number)
        });
        if let Some(partitions) = listed(beyond) {
            let effect = match self.start.direction {
                Direction::Before => "Nothing is read there. The offset -1 stands for the end.",
                _ => "New records before that offset are left out.",
            };
            self.note(format!("The offset lies beyond the end of {partitions}. {effect}"));
        }
    }

    fn open(&mut self, number: i32, position: Position) -> Lane {
        let Position { start, high_watermark, last_stable_offset, .. } = position;
        let end =
            if self.is_committed_only { last_stable_offset.max(start) } else { high_watermark };
        if end < high_watermark {
            self.note("An open transaction holds newer records back.".into());
        }
        let asked = self.start.offsets[&number];
        if self.start.is_progress && (0..start).contains(&asked) {
            let last = start - 1;
            self.note(format!("Offsets {asked} to {last} of partition {number} are deleted."));
        }
        // The high watermark of a new leader may be too low, so it never lowers an offset.
        let next = if asked == LATEST { end } else { asked.max(start) };
        self.start.offsets.insert(number, next);
        let is_held = self.start.direction == Direction::Before && next > high_watermark;
        let log = if is_held { next..next } else { start..end };
        self.logs.insert(number, log.clone());
        match self.start.direction {
            Direction::Forwards => Lane::forwards(number, next..end),
            Direction::Newest => Lane::backwards(number, log),
            Direction::Before => Lane::backwards(number, log.start..next.min(log.end)),
        }
    }

    /// Moves the forward lanes that lag most, until at most `max_lag` offsets are left to read.
    fn skip_ahead(&mut self, max_lag: i64) {
        let lag = |lane: &Lane| match lane.place.end {
            Some(end) if !lane.is_backwards() => (end - lane.place.next).max(0),
            _ => 0,
        };
        let Some(limit) = lag_limit(self.lanes.iter().map(lag).collect(), max_lag) else { return };
        for lane in &mut self.lanes {
            let excess = (lag(lane) - limit).max(0);
            lane.place.next += excess;
            self.skipped += excess;
            self.start.offsets.insert(lane.partition, lane.place.next);
        }
        self.note("Records arrived faster than they were read, so some were skipped.".into());
    }

    /// One Fetch at each leader of hungry lanes. Returns these lanes' places in `lanes`.
    async fn fetch(&mut self, call: &Call, topic: &Topic) -> Vec<(usize, Result<PartitionData>)> {
        // Only the first partition of a Fetch is sure to get a batch.
        self.lanes.sort_by_key(|lane| lane.fetches);
        let (mut by_leader, mut all) = (BTreeMap::<NodeId, Vec<usize>>::new(), Vec::new());
        let needs_fetch = |(_, lane): &(usize, &Lane)| lane.is_hungry() && lane.usable().is_none();
        for (at, lane) in self.lanes.iter().enumerate().filter(needs_fetch) {
            match leader_of(call, topic, lane.partition) {
                Ok(node) => by_leader.entry(node).or_default().push(at),
                Err(error) => all.push((at, Err(error))),
            }
        }
        let sending =
            by_leader.iter().map(|(node, lanes)| call.send_to(*node, self.request(topic, lanes)));
        for (lanes, response) in by_leader.values().zip(rt::join_all(sending).await) {
            match response.and_then(|it| checked(it.error_code, &None).map(|()| it.responses)) {
                Err(error) => all.extend(lanes.iter().map(|at| (*at, Err(error.clone())))),
                Ok(topics) => {
                    all.extend(topics.into_iter().flat_map(|it| it.partitions).filter_map(|data| {
                        let at = lanes
                            .iter()
                            .find(|at| self.lanes[**at].partition == data.partition_index)?;
                        Some((*at, checked(data.error_code, &None).map(|()| data)))
                    }))
                }
            }
        }
        all.sort_by_key(|(at, _)| *at);
        all
    }

    fn request(&self, topic: &Topic, lanes: &[usize]) -> FetchRequest {
        let partitions = lanes.iter().map(|at| &self.lanes[*at]).map(|lane| {
            let share = (FETCH_MAX_BYTES / lanes.len()).max(PARTITION_BYTES);
            let usual = match self.scan.searches() {
                true => share,
                false => share.min(PARTITION_BYTES << lane.fetches.min(6)),
            };
            let max_bytes = usual.max(usize::from(lane.is_starved) * self.batch_max_bytes * 3 / 2);
            (("", topic.id.0), fetch::partition(lane.partition, lane.place.next, max_bytes as i32))
        });
        fetch::request(partitions, FETCH_MAX_BYTES as i32, self.is_committed_only)
    }

    fn digest(mut self, fetched: Vec<(usize, Result<PartitionData>)>) -> Reading {
        let (wanted, lanes) = (self.merge.wanted(), self.lanes.len());
        let hungry = self.lanes.iter().filter(|lane| lane.is_hungry()).count();
        let window_bytes = (WINDOWS_BYTES / hungry.max(1)).max(PARTITION_BYTES);
        // A lane that holds its batch gets more records cheaply, so it takes few at a time.
        let held = Demand { wanted, share: wanted.div_ceil(lanes), window_bytes };
        let dropped = Demand { share: (4 * wanted).div_ceil(fetched.len().max(4)), ..held };
        for (at, data) in fetched {
            if self.scan.is_exhausted() {
                break;
            }
            let unread = data.map(|data| self.unread(at, data));
            self.feed(at, unread, [held, dropped]);
        }
        self.merge.take(&mut self.lanes, false);
        let can_go_on = |lane: &Lane| lane.is_hungry() && lane.usable().is_some();
        while let Some(at) = self.lanes.iter().position(can_go_on)
            && self.merge.wanted() > 0
            && !self.scan.is_exhausted()
        {
            let unread = self.lanes[at].usable().expect("it can go on").clone();
            self.feed(at, Ok(unread), [held, dropped]);
            self.merge.take(&mut self.lanes, false);
        }
        self
    }

    fn unread(&mut self, at: usize, data: PartitionData) -> Unread {
        let (lane, records) = (&mut self.lanes[at], data.records.unwrap_or_default());
        lane.is_starved |= records.is_empty();
        lane.fetches += usize::from(!records.is_empty());
        let first_bytes = BatchHeader::parse(&records).map_or(0, |it| it.size_bytes());
        self.batch_max_bytes = self.batch_max_bytes.max(first_bytes);
        let aborted = data.aborted_transactions.unwrap_or_default();
        Unread::in_broker(Fetched { partition: lane.partition, records, aborted })
    }

    /// The second demand applies if there is no space to hold the batches.
    fn feed(&mut self, at: usize, unread: Result<Unread>, [held, dropped]: [Demand; 2]) {
        let lane = &mut self.lanes[at];
        self.held_bytes -= lane.held_bytes();
        let mut outcome = unread.and_then(|unread| self.scan.feed(lane, unread, held));
        if self.held_bytes + lane.held_bytes() > HELD_MAX_BYTES {
            if let Some(unread) = lane.held.take().filter(|_| !lane.is_backwards()) {
                outcome = outcome.and_then(|()| self.scan.feed(lane, unread, dropped));
            }
            lane.held = None;
        }
        self.held_bytes += lane.held_bytes();
        if let Err(error) = outcome {
            lane.has_failed = true;
            let partition = lane.partition;
            self.note(format!("Partition {partition} cannot be read. {}", error.message));
            self.failure = Some(error);
        }
    }

    fn into_page(mut self) -> Result<Page> {
        self.finish_merge();
        // Without any progress, a caller that just asks again would spin.
        let has_progress = self.scan.records > 0 || !self.merge.records.is_empty();
        if let Some(failure) = self.failure.take().filter(|_| !has_progress) {
            return Err(failure);
        }
        if self.merge.records.iter().any(|it| it.lacks_headers) {
            self.note("Some headers are left out: they are malformed, or exceed a limit.".into());
        }
        let (mut before, mut remaining, mut remaining_before) = (self.start.offsets.clone(), 0, 0);
        for lane in &self.lanes {
            let (log, start) = (&self.logs[&lane.partition], self.start.offsets[&lane.partition]);
            let (first, next) = match lane.is_backwards() {
                true => (lane.before_offset(), start),
                false => (start.min(log.end), lane.next_offset()),
            };
            before.insert(lane.partition, first);
            self.start.offsets.insert(lane.partition, next);
            remaining += (log.end - next).max(0);
            remaining_before += (first - log.start).max(0);
        }
        let rest = json!({
            "cursor": self.start.cursor(&self.start.offsets),
            "remaining": remaining,
            "before": self.start.cursor(&before),
            "remaining_before": remaining_before,
            "skipped": self.skipped,
            "scanned_records": self.scan.records,
            "scanned_bytes": self.scan.bytes,
            "notes": self.notes,
        });
        // The records are JSON already, and become the first field.
        let rest = rest.to_string();
        let mut chunks = vec![&b"{\"records\":["[..]];
        chunks.extend(self.merge.records.iter().flat_map(|it| [&b","[..], &it.json]).skip(1));
        chunks.extend([&b"],"[..], &rest.as_bytes()[1..], b"\n"]);
        let reply = Reply::of("application/json", chunks.concat().into());
        let is_forwards = self.start.direction == Direction::Forwards;
        let offsets = if is_forwards { self.start.offsets } else { before };
        Ok(Page { reply, offsets, lanes: self.lanes })
    }

    /// Takes the records that wait for other lanes, or leaves them to the next request. Afterwards
    /// the oldest record is first.
    fn finish_merge(&mut self) {
        if self.start.direction == Direction::Forwards {
            return self.merge.take(&mut self.lanes, true);
        }
        let has_moved = |lane: &Lane| lane.before_offset() < self.start.offsets[&lane.partition];
        if self.lists_newest() || !self.lanes.iter().any(has_moved) {
            let (is_cut_short, in_order) = (self.is_hungry(), self.merge.records.len());
            self.merge.take(&mut self.lanes, true);
            if is_cut_short && (self.lists_newest() || self.merge.records.len() > in_order) {
                self.note(
                    "Some of the newest records may be missing. They follow on the next pages."
                        .into(),
                );
            }
        }
        self.merge.records.reverse();
    }

    fn note(&mut self, text: String) {
        self.notes.insert(text);
    }
}

/// Names the first of some partitions, and counts the others.
fn listed(mut numbers: impl Iterator<Item = i32>) -> Option<String> {
    let first = numbers.next()?;
    Some(match numbers.count() {
        0 => format!("partition {first}"),
        others => format!("partition {first} and {}", counted(others, "other")),
    })
}
