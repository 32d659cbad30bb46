//! Reads records for a ShareFetch and acquires them, on the shard that leads their partitions.
//!
//! An offset counts as a gap only if a batch that was read passes over it, or has nothing to deliver. A read that returns
//! nothing, because it has failed or waits for the bucket, changes nothing.

use std::rc::Rc;

use bytes::Bytes;
use net::batch::{Batch, BatchHeader};
use net::wire::share::AcquiredRecords;
use net::ErrorCode;
use wal::GroupId;

use super::gaps::{self, Aborted};
use super::leases::{self, Lease};
use super::queue::Queue;
use super::reads::{self, item};
use super::window::{Chunk, Holder, Wanted, Window};
use super::{keys, thinning, Queues};
use crate::fetch;
use crate::partition::confirm_leader;
use crate::shard::Broker;

/// For one response from one queue.
const READS_MAX: usize = 64;

/// What a response still has space for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResponseBudget {
    pub wanted: Wanted,
    pub bytes: usize,
    /// Whether it has no records yet. Its first batch may exceed `bytes` (KIP-74).
    pub is_empty: bool,
}

#[derive(Debug)]
pub(crate) struct Delivery {
    pub records: Vec<Bytes>,
    pub acquired: Vec<AcquiredRecords>,
    /// Whether records wait behind these, so that the member should return soon.
    pub has_followers: bool,
}

/// The partitions that have records or an error, each by its index in the request.
pub(crate) type Deliveries = Vec<(usize, Result<Delivery, ErrorCode>)>;

impl ResponseBudget {
    pub(crate) fn is_full(&self) -> bool {
        self.wanted.records <= 0 || self.bytes == 0
    }
}

/// Acquires records from one partition after the other, without waiting for any.
pub(crate) async fn acquire(
    broker: Broker,
    holder: Holder,
    partitions: Vec<(usize, GroupId)>,
    mut budget: ResponseBudget,
) -> (Deliveries, ResponseBudget) {
    let (queues, mut deliveries) = (Queues::of(&broker), Deliveries::new());
    for (slot, partition) in partitions {
        if budget.is_full() {
            break;
        }
        let delivered = match queues.open(&broker, &holder.group, partition) {
            Ok(queue) => deliver(&queue, &holder, &mut budget).await,
            Err(error) => Err(error),
        };
        deliveries.extend(delivered.transpose().map(|it| (slot, it)));
    }
    (deliveries, budget)
}

async fn deliver(
    queue: &Rc<Queue>,
    holder: &Holder,
    budget: &mut ResponseBudget,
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
        return collect(queue, holder, from, budget).await;
    };
    if !budget.is_empty {
        return Ok(None);
    }
    let Some(lease) = Lease::take(queue, holder, from).await else { return Ok(None) };
    let delivery =
        read_and_acquire(queue, holder, (from, Some(count)), queue.share(), budget).await;
    queue.broker.shard().spawn(lease.end()).detach();
    delivery
}

/// The available records of a sparse window may lie far apart. Several reads keep the first ones
/// from taking every response.
async fn collect(
    queue: &Rc<Queue>,
    holder: &Holder,
    from: i64,
    budget: &mut ResponseBudget,
) -> Result<Option<Delivery>, ErrorCode> {
    let (share, wanted) = (queue.share(), budget.wanted.records);
    let Some(mut all) = read_and_acquire(queue, holder, (from, None), share, budget).await? else {
        return Ok(None);
    };
    for _ in (1..READS_MAX).take_while(|_| queue.settings().rules.is_sparse()) {
        let left = share - (wanted - budget.wanted.records);
        let end = all.records.last().and_then(|it| BatchHeader::parse(it).ok());
        let from = end.and_then(|it| queue.next_offset_from(it.next_offset()));
        let Some(from) = from.filter(|_| left > 0 && !budget.is_full()) else { break };
        // The next fetch reports an error.
        let Ok(Some(more)) = read_and_acquire(queue, holder, (from, None), left, budget).await
        else {
            break;
        };
        all.records.extend(more.records);
        all.acquired.extend(more.acquired);
    }
    all.has_followers =
        queue.is_ordered && queue.look(|it| it.has_followers(holder.session)) == Some(true);
    Ok(Some(all))
}

/// `isolated` is the delivery count of the record at `from`, if that keeps failing.
async fn read_and_acquire(
    queue: &Rc<Queue>,
    holder: &Holder,
    (from, isolated): (i64, Option<u8>),
    share: i64,
    budget: &mut ResponseBudget,
) -> Result<Option<Delivery>, ErrorCode> {
    let (settings, mut wanted) = (queue.settings(), budget.wanted);
    wanted.records = wanted.records.min(share);
    wanted.is_exact |= queue.is_ordered;
    let records = wanted.records.min(settings.rules.window_limit) as usize;
    let (rules, mut batches) = (settings.rules, Vec::new());
    let unpacked =
        queue.queues.unpacked.find(queue.id, from).flatten().filter(|_| rules.is_sparse());
    let chunks = if let Some(unpacked) = &unpacked {
        let free = queue.look(|it| Vec::from_iter(it.free_in(unpacked.offsets(), rules)));
        thinning::chunks(unpacked, free.unwrap_or_default(), ResponseBudget { wanted, ..*budget })
    } else {
        let expected =
            |it: &Window| reads::expected_bytes(queue, it.free_in(from..i64::MAX, rules), records);
        let bytes = queue.look(expected).unwrap_or(0).min(budget.bytes);
        let (found, aborted) =
            reads::batches(queue, from, bytes, (budget.bytes, budget.is_empty)).await?;
        batches = found;
        chunks(queue, from, &batches, aborted, records).await?
    };
    if chunks.is_empty() {
        return Ok(None);
    }
    let until = queue.broker.shard().now() + settings.lock_duration;
    let acquired = queue.change(|window, it| {
        window.acquire(&chunks, (holder, until), (wanted, isolated), it.rules)
    });
    let Some(acquired) = acquired.filter(|it| !it.is_empty()) else { return Ok(None) };
    let mut records = Vec::new();
    if let Some(unpacked) = unpacked {
        records.push(thinning::copy(queue, &unpacked, &acquired)?);
    }
    for batch in batches {
        match thinning::within(&acquired, batch.header.base_offset..batch.header.next_offset()) {
            [] => {}
            own if rules.is_sparse() => records.push(thinning::thin(queue, batch, own).await?),
            _ => records.push(batch.bytes),
        }
    }
    let bytes = records.iter().map(Bytes::len).sum();
    queue.partition.borrow().traffic().read(bytes as u64);
    budget.wanted.records -=
        acquired.iter().map(|it| it.offsets.end - it.offsets.start).sum::<i64>();
    budget.bytes = budget.bytes.saturating_sub(bytes);
    budget.is_empty = false;
    if isolated.is_some() {
        budget.wanted.records = 0;
    }
    Ok(Some(Delivery { records, acquired, has_followers: false }))
}

async fn chunks(
    queue: &Queue,
    from: i64,
    batches: &[Batch],
    aborted: Aborted,
    wanted: usize,
) -> Result<Vec<Chunk>, ErrorCode> {
    if !batches.iter().any(|it| gaps::is_sparse(&it.header)) {
        return Ok(gaps::chunks(from, batches, &aborted, wanted));
    }
    let batches = batches.to_vec();
    let decoding =
        queue.broker.shard().blocking(move || gaps::chunks(from, &batches, &aborted, wanted));
    decoding.await.or(Err(ErrorCode::KafkaStorageError))
}

/// Waits until one of the partitions may have records for the group, or must be asked again for another reason.
pub(crate) async fn wait(broker: Broker, holder: Holder, partitions: Vec<(usize, GroupId)>) {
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
    let find = |group| broker.partition_table().find(group);
    match changes.is_empty() {
        true => std::future::pending().await,
        false => drop(rt::either(rt::first(changes), fetch::wait(&find, items)).await),
    }
}
