//! Where partitions begin and end, and the time of the record at an offset.
//!
//! Unlike ListOffsets, this does not have a majority confirm the leader, which would wake every
//! quiescent group that is monitored. So an end may be too low, but never too high.
//! Shard 0 asks, and the shard of each partition answers.
//!
//! ```text
//! call 61  request: AboutOffsets; response: Positions; both as protobuf messages
//! ```

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use log::{Offset, PartitionLog, ReadRequest};
use metadata::{GroupId, NodeId};
use net::batch::BatchHeader;
use prost::Message;
use replication::Place;
use rt::{Instant, Shard};

use super::pace::Pace;
use super::{Broker, META_SHARD};

pub(crate) const POSITIONS: u16 = 61;
const TIMEOUT: Duration = Duration::from_secs(2);
/// Offsets in one question, so that encoding it is a short step.
const ASKED_MAX: usize = 500;
/// What one shard spends on the times of one question.
const READING_TIME: Duration = Duration::from_millis(200);
const READ_MAX_BYTES: u64 = 4 << 20;
/// What a short read from a segment counts as.
const READ_MIN_BYTES: u64 = 64 << 10;
/// Markers of transactions that are passed on the way to a record.
const MARKERS_MAX: usize = 4;
const TIMES_MAX: usize = 20_000;

#[derive(Clone, Copy, prost::Message)]
pub struct Asked {
    #[prost(uint64, tag = 1)]
    pub group: u64,
    /// The offset whose age is wanted.
    #[prost(int64, optional, tag = 2)]
    pub offset: Option<i64>,
    /// Whether that is worth a read from a segment.
    #[prost(bool, tag = 3)]
    pub reads_disk: bool,
}

impl From<GroupId> for Asked {
    fn from(group: GroupId) -> Asked {
        Asked { group: group.0, ..Asked::default() }
    }
}

#[derive(Clone, Copy, prost::Message)]
pub struct Position {
    #[prost(bool, tag = 1)]
    exists: bool,
    #[prost(int64, tag = 2)]
    pub start: i64,
    #[prost(int64, tag = 3)]
    pub high_watermark: i64,
    #[prost(int64, tag = 4)]
    pub last_stable_offset: i64,
    #[prost(uint64, tag = 5)]
    pub size_bytes: u64,
    /// Of the first record from the asked offset on; 0 if there is none.
    #[prost(int64, optional, tag = 6)]
    pub age_ms: Option<i64>,
    /// What clients have produced to this replica and fetched from it since it was opened.
    #[prost(uint64, tag = 7)]
    pub traffic_bytes: u64,
}

impl Position {
    pub fn lag(&self, offset: i64) -> i64 {
        coordinators::consumer_groups::types::lag(offset, self.start..self.high_watermark)
    }
}

/// Asks the leaders. A partition without one, or on a node that does not respond, has no position.
pub(crate) async fn at_leaders(broker: &Broker, asked: &[Asked]) -> Vec<Option<Position>> {
    let ask = async |node, request: AboutOffsets| {
        let Some(network) = broker.nodes().network().filter(|_| node != broker.node_id()) else {
            return Ok(request.look_up(broker).await);
        };
        let body = request.encode_to_vec().into();
        let response = network.call(node, Place::Shard(META_SHARD), POSITIONS, body, TIMEOUT).await;
        Positions::decode(response.map_err(drop)?).map_err(drop)
    };
    let leader = |group| broker.leader_of(group).filter(|node| broker.nodes().is_alive(*node));
    gather(broker.shard(), asked, leader, ask).await.0
}

pub(crate) async fn respond(broker: &Broker, body: Bytes) -> Option<Bytes> {
    Some(AboutOffsets::decode(body).ok()?.look_up(broker).await.encode_to_vec().into())
}

/// The positions in the order of `asked`, and why some are missing.
pub async fn gather<E>(
    shard: &Shard,
    asked: &[Asked],
    node_of: impl Fn(GroupId) -> Option<NodeId>,
    ask_node: impl AsyncFn(NodeId, AboutOffsets) -> Result<Positions, E>,
) -> (Vec<Option<Position>>, Vec<E>) {
    let (mut slots, mut pace) = (BTreeMap::<NodeId, Vec<usize>>::new(), Pace::on(shard));
    for (slot, one) in asked.iter().enumerate() {
        node_of(GroupId(one.group))
            .into_iter()
            .for_each(|it| slots.entry(it).or_default().push(slot));
        pace.step().await;
    }
    let found = RefCell::new(vec![None; asked.len()]);
    let ask = async |(node, slots): (NodeId, Vec<usize>)| {
        for some in slots.chunks(ASKED_MAX) {
            let question = AboutOffsets { asked: some.iter().map(|slot| asked[*slot]).collect() };
            for (slot, it) in some.iter().zip(ask_node(node, question).await?.positions) {
                found.borrow_mut()[*slot] = it.exists.then_some(it);
            }
        }
        Ok(())
    };
    let outcomes = rt::join_all(slots.into_iter().map(ask)).await;
    (found.take(), outcomes.into_iter().filter_map(Result::err).collect())
}

#[derive(Clone, prost::Message)]
pub struct AboutOffsets {
    #[prost(message, repeated, tag = 1)]
    asked: Vec<Asked>,
}

#[derive(Clone, prost::Message)]
pub struct Positions {
    #[prost(message, repeated, tag = 1)]
    positions: Vec<Position>,
}

impl AboutOffsets {
    pub async fn look_up(mut self, broker: &Broker) -> Positions {
        self.asked.truncate(ASKED_MAX);
        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        let mut positions = vec![Position::default(); self.asked.len()];
        for (slot, asked) in self.asked.into_iter().enumerate() {
            by_shard.entry(broker.shard_of(GroupId(asked.group))).or_default().push((slot, asked));
        }
        let calls = by_shard
            .into_iter()
            .map(|(shard, asked)| broker.call(shard, |broker| look_up(broker, asked)));
        for (slot, position) in rt::join_all(calls).await.into_iter().flatten() {
            positions[slot] = position;
        }
        Positions { positions }
    }
}

async fn look_up(broker: Broker, asked: Vec<(usize, Asked)>) -> Vec<(usize, Position)> {
    let (mut found, mut pace) = (Vec::new(), Pace::on(broker.shard()));
    let until = broker.shard().now() + READING_TIME;
    let mut reader = Reader { broker: &broker, until, read_bytes: 0 };
    for (slot, asked) in asked {
        pace.steps(2).await;
        let Some(partition) = broker.partition(GroupId(asked.group)) else { continue };
        let (mut position, log) = {
            let partition = partition.borrow();
            let position = Position {
                exists: true,
                start: partition.log_start(),
                high_watermark: partition.high_watermark(),
                last_stable_offset: partition.last_stable_offset(),
                size_bytes: if asked.offset.is_none() { partition.log().size_bytes() } else { 0 },
                age_ms: None,
                traffic_bytes: partition.traffic().bytes_in.get()
                    + partition.traffic().bytes_out.get(),
            };
            (position, partition.log().clone())
        };
        position.age_ms = reader.age_ms(&log, asked, position.high_watermark).await;
        found.push((slot, position));
    }
    found
}

/// What was found at offsets, by group and offset. So a group that stands still costs one read.
#[derive(Default)]
pub(super) struct Times(RefCell<BTreeMap<(u64, i64), Seen>>);

#[derive(Clone, Copy)]
enum Seen {
    Record { timestamp_ms: i64 },
    Marker { next: i64 },
    Unreadable,
}

struct Reader<'a> {
    broker: &'a Broker,
    until: Instant,
    read_bytes: u64,
}

impl Reader<'_> {
    /// Records that only the bucket has count as old as the first one on disk.
    async fn age_ms(&mut self, log: &PartitionLog, asked: Asked, end: i64) -> Option<i64> {
        let mut offset = asked.offset?.max(log.log_start().0);
        for _ in 0..=MARKERS_MAX {
            if offset >= end {
                return Some(0);
            }
            let known = self.broker.inner.times.0.borrow().get(&(asked.group, offset)).copied();
            let seen = match known {
                Some(seen) => seen,
                None => Box::pin(self.read(log, asked, offset, end)).await?,
            };
            match seen {
                Seen::Marker { next } => offset = next,
                Seen::Record { timestamp_ms: ..0 } | Seen::Unreadable => break,
                Seen::Record { timestamp_ms } => {
                    return Some((self.broker.shard().wall_ms() - timestamp_ms).max(0))
                }
            }
        }
        None
    }

    async fn read(
        &mut self,
        log: &PartitionLog,
        asked: Asked,
        offset: i64,
        end: i64,
    ) -> Option<Seen> {
        let (from, shard) = (Offset(offset), self.broker.shard());
        let is_recent = log.is_recent(from);
        let has_budget = asked.reads_disk && self.read_bytes < READ_MAX_BYTES;
        if !(is_recent || has_budget) || shard.now() >= self.until {
            return None;
        }
        let request = ReadRequest { from, up_to: Offset(end), max_bytes: 0, at_least_one: true };
        let answer = log.read(request).await.unwrap_or_default();
        let seen = match answer.batches.first().map(|batch| BatchHeader::parse(batch)) {
            Some(Ok(it)) if it.is_control() => Seen::Marker { next: it.next_offset() },
            Some(Ok(it)) => Seen::Record { timestamp_ms: it.effective_max_timestamp() },
            _ => Seen::Unreadable,
        };
        if !is_recent {
            self.read_bytes += answer.bytes.max(READ_MIN_BYTES);
            let mut times = self.broker.inner.times.0.borrow_mut();
            if times.len() >= TIMES_MAX {
                times.clear();
            }
            times.insert((asked.group, offset), seen);
        }
        Some(seen)
    }
}
