//! Reads records for a ShareFetch and acquires them, on the shard that leads their partitions.
//!
//! An offset counts as a gap only if a batch that was read passes over it, or has nothing to deliver. A read that returns
//! nothing, because it has failed or waits for the bucket, changes nothing.

use std::rc::Rc;

use bytes::Bytes;
use net::batch::{Batch, BatchHeader, Batches};
use net::wire::share::AcquiredRecords;
use net::ErrorCode;
use wal::GroupId;

use super::gaps::{self, Aborted};
use super::leases::{self, Lease};
use super::queue::Queue;
use super::window::{Holder, Piece, Wanted};
use super::{keys, Queues};
use crate::fetch::sessions::Ask;
use crate::fetch::{self, FetchedPartition, Item};
use crate::partition::confirm_leader;
use crate::shard::Broker;

/// The size of a read while the size of the records is unknown, and the least size of later ones.
const FIRST_READ_BYTES: usize = 1 << 20;
const READ_MIN_BYTES: usize = 16 << 10;
/// For one response from one queue.
const READS_MAX: usize = 8;

/// What a response still has room for.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub wanted: Wanted,
    pub bytes: usize,
    /// Whether it has no records yet. Its first batch may exceed `bytes` (KIP-74).
    pub is_empty: bool,
}

#[derive(Debug)]
pub struct Delivery {
    pub records: Vec<Bytes>,
    pub acquired: Vec<AcquiredRecords>,
}

/// The partitions that have records or an error, each by its index in the request.
pub type Deliveries = Vec<(usize, Result<Delivery, ErrorCode>)>;

impl Room {
    pub fn is_full(&self) -> bool {
        self.wanted.records <= 0 || self.bytes == 0
    }
}

/// Acquires records from one partition after the other, without waiting for any.
pub async fn acquire(
    broker: Broker,
    holder: Holder,
    partitions: Vec<(usize, GroupId)>,
    mut room: Room,
) -> (Deliveries, Room) {
    let (queues, mut deliveries) = (Queues::of(&broker), Deliveries::new());
    for (slot, partition) in partitions {
        if room.is_full() {
            break;
        }
        let delivered = match queues.open(&broker, &holder.group, partition) {
            Ok(queue) => deliver(&queue, &holder, &mut room).await,
            Err(error) => Err(error),
        };
        deliveries.extend(delivered.transpose().map(|it| (slot, it)));
    }
    (deliveries, room)
}

async fn deliver(
    queue: &Rc<Queue>,
    holder: &Holder,
    room: &mut Room,
) -> Result<Option<Delivery>, ErrorCode> {
    if queue.is_ordered {
        queue.note_member(holder);
        let read = keys::read_more(queue).await;
        if queue.next_offset()?.is_none() {
            return read.map(|()| None);
        }
        // A leader that was replaced could offer a record after later ones of its key have ended.
        if !confirm_leader(&queue.partition).await {
            return Ok(None);
        }
    }
    let _turn = queue.reading.acquire(1).await;
    let Some(from) = queue.next_offset()? else { return Ok(None) };
    let Some(count) = queue.next_isolated() else {
        return collect(queue, holder, from, room).await;
    };
    if !room.is_empty {
        return Ok(None);
    }
    let Some(lease) = Lease::take(queue, holder, from).await else { return Ok(None) };
    let delivery = read_and_acquire(queue, holder, (from, Some(count)), queue.share(), room).await;
    queue.broker.shard().spawn(lease.end()).detach();
    delivery
}

/// The available records of a sparse window may lie far apart. Several reads keep the first ones
/// from taking every response.
async fn collect(
    queue: &Rc<Queue>,
    holder: &Holder,
    from: i64,
    room: &mut Room,
) -> Result<Option<Delivery>, ErrorCode> {
    let (share, wanted) = (queue.share(), room.wanted.records);
    let Some(mut all) = read_and_acquire(queue, holder, (from, None), share, room).await? else {
        return Ok(None);
    };
    for _ in (1..READS_MAX).take_while(|_| queue.settings().rules.is_sparse()) {
        let left = share - (wanted - room.wanted.records);
        let end = all.records.last().and_then(|it| BatchHeader::parse(it).ok());
        let from = queue.next_offset().ok().flatten().filter(|from| {
            end.is_some_and(|it| it.next_offset() <= *from) && queue.next_isolated().is_none()
        });
        let Some(from) = from.filter(|_| left > 0 && !room.is_full()) else { break };
        // The next fetch reports an error.
        let Ok(Some(more)) = read_and_acquire(queue, holder, (from, None), left, room).await else {
            break;
        };
        all.records.extend(more.records);
        all.acquired.extend(more.acquired);
    }
    Ok(Some(all))
}

/// `isolated` is the delivery count of the record at `from`, if that keeps failing.
async fn read_and_acquire(
    queue: &Rc<Queue>,
    holder: &Holder,
    (from, isolated): (i64, Option<u8>),
    share: i64,
    room: &mut Room,
) -> Result<Option<Delivery>, ErrorCode> {
    let (settings, mut wanted) = (queue.settings(), room.wanted);
    wanted.records = wanted.records.min(share);
    wanted.is_exact |= queue.is_ordered;
    let records = wanted.records.min(settings.rules.window_limit) as usize;
    let bytes = expected_bytes(queue, records).min(room.bytes);
    let (batches, aborted) = batches(queue, from, bytes, (room.bytes, room.is_empty)).await?;
    if batches.is_empty() {
        return Ok(None);
    }
    let pieces = pieces(queue, from, &batches, aborted, records).await?;
    let until = queue.broker.shard().now() + settings.lock_duration;
    let acquired = queue.change(|window, it| {
        window.acquire(&pieces, (holder, until), (wanted, isolated), it.rules)
    });
    let Some(acquired) = acquired.filter(|it| !it.is_empty()) else { return Ok(None) };
    let has_acquired = |batch: &Batch| {
        let at = acquired.partition_point(|it| it.offsets.end <= batch.header.base_offset);
        acquired.get(at).is_some_and(|it| it.offsets.start < batch.header.next_offset())
    };
    let records = Vec::from_iter(batches.into_iter().filter(has_acquired).map(|it| it.bytes));
    room.wanted.records -= acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
    room.bytes = room.bytes.saturating_sub(records.iter().map(Bytes::len).sum());
    room.is_empty = false;
    if isolated.is_some() {
        room.wanted.records = 0;
    }
    Ok(Some(Delivery { records, acquired }))
}

pub(super) fn expected_bytes(queue: &Queue, records: usize) -> usize {
    match queue.record_bytes.get() {
        0 => FIRST_READ_BYTES,
        each => each * (records + records / 8) + READ_MIN_BYTES,
    }
}

/// Reads about `bytes` at the group's isolation level, and cuts them as [`fetch::fit`] does.
pub(super) async fn batches(
    queue: &Queue,
    from: i64,
    bytes: usize,
    (max_bytes, at_least_one): (usize, bool),
) -> Result<(Vec<Batch>, Aborted), ErrorCode> {
    let mut found = read(queue, item(queue, from, queue.settings().reads_committed), bytes).await;
    match found.error {
        // Retention has overtaken the read.
        ErrorCode::OffsetOutOfRange => return Ok(Default::default()),
        error => error.is_none().then_some(()).ok_or(error)?,
    }
    fetch::fit(&mut found.records, max_bytes, at_least_one);
    let batches =
        found.records.iter().cloned().flat_map(Batches::new).collect::<Result<Vec<_>, _>>();
    let batches = batches.or(Err(ErrorCode::KafkaStorageError))?;
    if let Some((first, last)) = batches.first().zip(batches.last()) {
        let offsets = (last.header.next_offset() - first.header.base_offset).max(1) as usize;
        queue.record_bytes.set(found.bytes().div_ceil(offsets));
    }
    let aborted = found.aborted.iter();
    Ok((batches, aborted.map(|it| ((it.producer_id, it.first_offset), it.marker_offset)).collect()))
}

/// Returns at least one batch, if there is any.
pub(super) async fn read(queue: &Queue, item: Item, max_bytes: usize) -> FetchedPartition {
    let network = queue.broker.network();
    let log = queue.partition.borrow().log().clone();
    let from = log::Offset(item.ask.fetch_offset);
    let reserved = match log.is_cached(from, max_bytes as u64) || from >= log.log_end() {
        true => None,
        false => Some((network.admit_disk_read(max_bytes).await, network.memory.charge(max_bytes))),
    };
    let find = |group| queue.broker.find_partition(group);
    let reading = fetch::read(&find, vec![item], max_bytes);
    let found = network.hold_briefly(queue.broker.shard(), max_bytes, || drop(reserved), reading);
    found.await.pop().expect("each item has a result")
}

pub(super) fn item(queue: &Queue, fetch_offset: i64, read_committed: bool) -> Item {
    let ask =
        Ask { fetch_offset, current_leader_epoch: -1, last_fetched_epoch: -1, max_bytes: i32::MAX };
    let group = queue.raft_group();
    Item { slot: 0, group, ask, read_committed, from_follower: false, may_be_outdated: false }
}

async fn pieces(
    queue: &Queue,
    from: i64,
    batches: &[Batch],
    aborted: Aborted,
    wanted: usize,
) -> Result<Vec<Piece>, ErrorCode> {
    if !batches.iter().any(|it| gaps::is_sparse(&it.header)) {
        return Ok(gaps::pieces(from, batches, &aborted, wanted));
    }
    let batches = batches.to_vec();
    let decoding =
        queue.broker.shard().blocking(move || gaps::pieces(from, &batches, &aborted, wanted));
    decoding.await.or(Err(ErrorCode::KafkaStorageError))
}

/// Waits until one of the partitions may have records for the group, or must be asked again for another reason.
pub async fn wait(broker: Broker, holder: Holder, partitions: Vec<(usize, GroupId)>) {
    let (queues, mut changes, mut items) = (Queues::of(&broker), Vec::new(), Vec::new());
    for (_, partition) in partitions {
        let queue = match queues.open(&broker, &holder.group, partition) {
            Ok(queue) => queue,
            Err(ErrorCode::UnknownTopicOrPartition) => continue,
            Err(_) => return,
        };
        let is_isolated = queue.next_isolated().is_some();
        match queue.next_offset() {
            Ok(Some(_)) if is_isolated => return broker.shard().sleep(leases::RETRY).await,
            Ok(from) => {
                let from = from.or_else(|| Some(queue.next_unread()?.start));
                items.extend(from.map(|it| item(&queue, it, queue.settings().reads_committed)))
            }
            Err(ErrorCode::UnknownTopicOrPartition) => {}
            Err(_) => return,
        }
        changes.push(queue.changed.notified());
    }
    let find = |group| broker.find_partition(group);
    match changes.is_empty() {
        true => std::future::pending().await,
        false => drop(rt::either(rt::first(changes), fetch::wait(&find, items)).await),
    }
}
