//! Where partitions begin and end, and the lag in seconds at an offset (`lag`).
//!
//! Unlike ListOffsets, this does not have a majority confirm the leader, which would wake every
//! quiescent group that is monitored. So an end may be too low, but never too high.
//! Shard 0 asks, and the shard of each partition responds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use metadata::{GroupId, NodeId};
use replication::Place;
use rt::{Shard, Yielder};

use super::lag::reader::{NoAge, Reader};
use super::rpc::{Rpc, RpcId};
use super::{Broker, META_SHARD};

pub(crate) const POSITIONS: Rpc<AboutOffsets, Positions> = Rpc::protobuf(RpcId::Positions);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Offsets in one request, so that encoding it is a short step.
const ASKED_MAX: usize = 500;
/// The pause before deferred ages are asked for again. It doubles, so that one load from the bucket
/// ends soon, and many reads leave the disks to consumers.
const RETRY_PAUSES: Range<Duration> = Duration::from_millis(25)..Duration::from_secs(1);

/// Tag 3 is reserved.
#[derive(Clone, Copy, prost::Message)]
pub struct Asked {
    #[prost(uint64, tag = 1)]
    pub group: u64,
    /// The offset whose age is wanted.
    #[prost(int64, optional, tag = 2)]
    pub offset: Option<i64>,
}

impl Asked {
    /// Also asks for the age at a committed offset, unless that is negative.
    pub fn at(group: GroupId, offset: i64) -> Asked {
        Asked { group: group.0, offset: (offset >= 0).then_some(offset) }
    }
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
    /// The age is missing, but another request may get it.
    #[prost(bool, tag = 8)]
    is_deferred: bool,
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
        POSITIONS.send(network, node, Place::Shard(META_SHARD), &request, TIMEOUT).await
    };
    let leader =
        |group| broker.cluster().leader_of(group).filter(|node| broker.nodes().is_alive(*node));
    gather(broker.shard(), asked, leader, ask).await.0
}

/// Asks again for missing positions and deferred ages, for about as long as `timeout`.
pub async fn with_ages(
    shard: &Shard,
    asked: &[Asked],
    timeout: Duration,
    ask: impl AsyncFn(Vec<Asked>) -> Vec<Option<Position>>,
) -> Vec<Option<Position>> {
    let (until, mut pause) = (shard.now() + timeout, RETRY_PAUSES.start);
    let (mut found, mut open) = (vec![None; asked.len()], Vec::from_iter(0..asked.len()));
    // The leaders' budgets may not suffice for all, so each RPC begins elsewhere.
    open.rotate_left(shard.wall_ms().unsigned_abs() as usize % asked.len().max(1));
    loop {
        let positions = ask(open.iter().map(|slot| asked[*slot]).collect()).await;
        open.iter().zip(positions).for_each(|(slot, position)| found[*slot] = position);
        open.retain(|slot| found[*slot].is_none_or(|it: Position| it.is_deferred));
        if open.is_empty() || shard.now() + pause > until {
            return found;
        }
        shard.sleep(pause).await;
        pause = RETRY_PAUSES.end.min(2 * pause);
    }
}

/// The positions in the order of `asked`, and why some are missing.
pub async fn gather<E>(
    shard: &Shard,
    asked: &[Asked],
    node_of: impl Fn(GroupId) -> Option<NodeId>,
    ask_node: impl AsyncFn(NodeId, AboutOffsets) -> Result<Positions, E>,
) -> (Vec<Option<Position>>, Vec<E>) {
    let mut slots = BTreeMap::<NodeId, Vec<usize>>::new();
    let mut yielder = Yielder::in_background(shard);
    for (slot, one) in asked.iter().enumerate() {
        node_of(GroupId(one.group))
            .into_iter()
            .for_each(|it| slots.entry(it).or_default().push(slot));
        yielder.step().await;
    }
    let found = RefCell::new(vec![None; asked.len()]);
    let ask = async |(node, slots): (NodeId, Vec<usize>)| {
        for some in slots.chunks(ASKED_MAX) {
            let request = AboutOffsets { asked: some.iter().map(|slot| asked[*slot]).collect() };
            for (slot, it) in some.iter().zip(ask_node(node, request).await?.positions) {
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
    let mut found = Vec::new();
    let mut yielder = Yielder::in_background(broker.shard());
    let mut reader = Reader::new(&broker);
    for (slot, asked) in asked {
        yielder.steps(2).await;
        let Some(partition) = broker.partition(GroupId(asked.group)) else { continue };
        let age = match asked.offset {
            Some(offset) => reader.age_ms(&partition, offset).await,
            None => Err(NoAge::Unknown),
        };
        let partition = partition.borrow();
        let position = Position {
            exists: true,
            start: partition.log_start(),
            high_watermark: partition.high_watermark(),
            last_stable_offset: partition.last_stable_offset(),
            size_bytes: if asked.offset.is_none() { partition.log().size_bytes() } else { 0 },
            age_ms: age.ok(),
            traffic_bytes: partition.traffic().bytes_in.get() + partition.traffic().bytes_out.get(),
            is_deferred: age == Err(NoAge::Deferred),
        };
        found.push((slot, position));
    }
    found
}
