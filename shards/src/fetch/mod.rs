//! Reads partitions for consumers, on the shard that owns them.
//!
//! A Fetch is split by owning shard (`api/records/fetch.rs`); each shard checks epochs and offsets, reads
//! whole batches, and can wait until one of the partitions has more data.

mod remote;
pub mod sessions;
pub(crate) mod waves;

use std::collections::BTreeMap;

use bytes::Bytes;
use log::{AbortedTransaction, Offset, PartitionLog, ReadError, ReadRequest, ReadResponse};
use metadata::NodeId;
use net::batch::{BatchHeader, Batches, HEADER_BYTES};
use net::rewrite::is_gap_batch;
use net::ErrorCode;
use rt::Either;
use wal::GroupId;

use crate::partition::remote_gap::remote_gap_end;
use crate::partition::{confirm_leader, Partition, PartitionRef};
use sessions::Ask;

/// How many reads a fetch makes in order to get past batches without records.
const EMPTY_READS_MAX: usize = 256;
/// The partitions of one fetch that a shard reads at the same time.
const CONCURRENT_READS_MAX: usize = 16;

/// Finds a partition of this shard by its group, or returns the error for one that is not
/// available.
pub type FindPartition<'a> = &'a dyn Fn(GroupId) -> Result<PartitionRef, ErrorCode>;

/// A request to read one partition.
#[derive(Clone, Copy, Debug)]
pub struct Item {
    /// The position of the partition in the whole request.
    pub slot: usize,
    pub group: GroupId,
    pub ask: Ask,
    /// True for read_committed consumers: they read up to the last stable offset instead of the
    /// high watermark.
    pub read_committed: bool,
    /// A replica that follows may respond too (KIP-392).
    pub from_follower: bool,
    /// The leader may have more than such a replica knows, for an unknown time.
    pub may_be_outdated: bool,
}

impl Item {
    /// The partition's own limit.
    pub(crate) fn asked_bytes(&self) -> usize {
        usize::try_from(self.ask.max_bytes).unwrap_or(0)
    }
}

/// The result of reading one partition.
#[derive(Clone, Debug)]
pub struct FetchedPartition {
    pub slot: usize,
    pub error: ErrorCode,
    /// -1 if there is an error; so are the two fields below.
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start: i64,
    /// (epoch, end offset) at which the client's log diverges from this one (KIP-595).
    pub diverging: Option<(i32, i64)>,
    /// A follower in the consumer's rack, from which it is to read instead (KIP-392).
    pub nearer: Option<NodeId>,
    /// Whole batches; each slice contains one or more.
    pub records: Vec<Bytes>,
    /// For read_committed consumers, which drop the records of these transactions.
    pub aborted: Vec<AbortedTransaction>,
    /// The records at the offset are on their way from the bucket.
    pub is_loading: bool,
}

impl FetchedPartition {
    pub(crate) fn failed(slot: usize, error: ErrorCode) -> FetchedPartition {
        FetchedPartition {
            slot,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start: -1,
            diverging: None,
            nearer: None,
            records: Vec::new(),
            aborted: Vec::new(),
            is_loading: false,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }

    /// The offset up to which the consumer of `item` can read.
    pub(crate) fn end_for(&self, item: &Item) -> i64 {
        if item.read_committed {
            self.last_stable_offset
        } else {
            self.high_watermark
        }
    }

    /// Whether no records may follow; see [`end_at_lost_marker`].
    pub(crate) fn has_lost_marker(&self) -> bool {
        let last = self.records.last().filter(|_| !self.aborted.is_empty());
        last.is_some_and(|last| lost_marker_end(last, &by_marker(&self.aborted)).is_some())
    }

    /// The offset after the last record.
    pub(crate) fn next_offset(&self) -> Option<i64> {
        let last = Batches::new(self.records.last()?.clone()).last()?;
        Some(last.ok()?.header.next_offset())
    }

    /// A client that waits for data must get this response now, because it has to react to it.
    pub(crate) fn ends_wait(&self) -> bool {
        self.diverging.is_some()
            || self.nearer.is_some()
            || !matches!(self.error, ErrorCode::None | ErrorCode::UnknownTopicOrPartition)
    }
}

/// Reads `items` in order, up to `max_bytes` in total. The first one that has data returns at least
/// one batch, even if it is larger (KIP-74).
pub async fn read(
    find: FindPartition<'_>,
    items: Vec<Item>,
    max_bytes: usize,
) -> Vec<FetchedPartition> {
    read_in_turn(find, &items, max_bytes, &|_| Reach::Disk).await
}

/// From where a read may take its records. Each includes those before it.
#[derive(Clone, Copy)]
pub(crate) enum Reach {
    Tail,
    Cache,
    Disk,
}

impl Reach {
    fn includes(self, log: &PartitionLog, from: Offset, max_bytes: usize) -> bool {
        match self {
            Reach::Tail => log.is_in_memory(from),
            Reach::Cache => log.is_cached(from, max_bytes as u64),
            Reach::Disk => true,
        }
    }
}

/// As [`read`], but a partition gives nothing if its records are beyond its reach.
pub(crate) async fn read_in_turn(
    find: FindPartition<'_>,
    items: &[Item],
    max_bytes: usize,
    reach: &dyn Fn(&Item) -> Reach,
) -> Vec<FetchedPartition> {
    let mut left = max_bytes;
    let mut empty = true;
    let mut found = Vec::with_capacity(items.len());
    for item in items {
        let one = read_partition(find, item, left, empty, (reach(item), true)).await;
        left = left.saturating_sub(one.bytes());
        empty &= one.records.is_empty();
        found.push(one);
    }
    found
}

/// As [`read`], for partitions that have records on disk. As many as have space are read at once.
pub(crate) async fn read_together(
    find: FindPartition<'_>,
    mut items: &[Item],
    max_bytes: usize,
) -> Vec<FetchedPartition> {
    let mut bytes = 0;
    let mut found = Vec::with_capacity(items.len());
    while !items.is_empty() {
        let left = max_bytes.saturating_sub(bytes);
        let mut asked = 0;
        let fitting = items.iter().take(CONCURRENT_READS_MAX).take_while(|item| {
            asked += item.asked_bytes();
            asked <= left
        });
        let now;
        (now, items) = items.split_at(fitting.count().max(1));
        let read = |(at, item)| {
            read_partition(find, item, left, bytes == 0 && at == 0, (Reach::Disk, true))
        };
        for one in rt::join_all(now.iter().enumerate().map(read)).await {
            bytes += one.bytes();
            found.push(one);
        }
    }
    found
}

/// As [`read`], for records that are not sent as they are read. The caller counts what it sends.
pub(crate) async fn read_uncounted(
    find: FindPartition<'_>,
    item: &Item,
    max_bytes: usize,
) -> FetchedPartition {
    read_partition(find, item, max_bytes, true, (Reach::Disk, false)).await
}

async fn read_partition(
    find: FindPartition<'_>,
    item: &Item,
    left: usize,
    at_least_one: bool,
    (reach, is_counted): (Reach, bool),
) -> FetchedPartition {
    let partition = match find(item.group) {
        Ok(partition) => partition,
        Err(error) => return FetchedPartition::failed(item.slot, error),
    };
    let mut checked = check(&partition.borrow(), item);
    if partition.borrow().is_leader() && is_denied(&checked) {
        // Another leader may have committed those records while this one was paused or isolated. The consumer
        // would go on elsewhere, and miss records or read them again.
        if !confirm_leader(&partition).await {
            return FetchedPartition::failed(item.slot, ErrorCode::NotLeaderOrFollower);
        }
        checked = check(&partition.borrow(), item);
    }
    let (mut found, up_to) = match checked {
        Ok(checked) => checked,
        Err(found) => return found,
    };
    let max_bytes = left.min(item.asked_bytes());
    if found.diverging.is_some() || item.ask.fetch_offset >= up_to {
        return found;
    }
    let (log, from) = (partition.borrow().log().clone(), Offset(item.ask.fetch_offset));
    if !reach.includes(&log, from, max_bytes) || (max_bytes == 0 && !at_least_one) {
        return found;
    }
    let request =
        ReadRequest { from, up_to: Offset(up_to), max_bytes: max_bytes as u64, at_least_one };
    let Some(read) = read_unless_hanging(&log, request, reach).await else {
        return FetchedPartition::failed(item.slot, ErrorCode::KafkaStorageError);
    };
    match read {
        // Only the bucket has the records, or retention has removed them meanwhile, and the list of the aborted ones too.
        _ if request.from < log.log_start() && (read.is_err() || item.read_committed) => {
            found = remote::read(&partition.borrow(), item, request, found);
        }
        Ok(response) if let Some(end) = remote_gap_end(&response.batches) => {
            partition.borrow_mut().pass_remote_gap(end);
            return FetchedPartition::failed(item.slot, ErrorCode::ReplicaNotAvailable);
        }
        Ok(response) => {
            found.records = without_inner_gap_batches(response.batches);
            if item.read_committed && !found.records.is_empty() {
                found.aborted =
                    partition.borrow().aborted_between(request.from.0, response.next_offset.0);
                end_at_lost_marker(&mut found.records, &found.aborted);
            }
        }
        Err(ReadError::OutOfRange { .. }) => {
            return FetchedPartition::failed(item.slot, ErrorCode::OffsetOutOfRange)
        }
        Err(error) => {
            partition.borrow_mut().note_unreadable(&error);
            return FetchedPartition::failed(item.slot, ErrorCode::KafkaStorageError);
        }
    }
    if is_counted && !found.records.is_empty() {
        partition.borrow().traffic().read(found.bytes() as u64);
    }
    found
}

/// Only a gap batch at the end tells the consumer something: where to continue.
fn without_inner_gap_batches(mut batches: Vec<Bytes>) -> Vec<Bytes> {
    let last = batches.pop();
    batches.retain(|batch| !is_gap_batch(batch));
    batches.extend(last);
    batches
}

/// All disks share the memory for reads of segments, so none of those waits for a disk that hangs.
async fn read_unless_hanging(
    log: &PartitionLog,
    request: ReadRequest,
    reach: Reach,
) -> Option<Result<ReadResponse, ReadError>> {
    let reading = read_records(log, request);
    if !matches!(reach, Reach::Disk) {
        return Some(reading.await);
    }
    match rt::either(reading, log.disk_hangs()).await {
        Either::Left(read) => Some(read),
        Either::Right(()) => None,
    }
}

/// Reads the log. A batch that compaction has emptied does not count as the one batch that must be returned: some
/// clients would ask for the same offset for ever.
async fn read_records(log: &PartitionLog, request: ReadRequest) -> Result<ReadResponse, ReadError> {
    let is_empty = |batch: &Bytes| {
        batch.len() == HEADER_BYTES && BatchHeader::parse(batch).is_ok_and(|it| !it.is_control())
    };
    let mut response = log.read_joined(request).await?;
    for _ in 0..EMPTY_READS_MAX {
        let goes_on = request.at_least_one
            && response.next_offset < request.up_to
            && remote_gap_end(&response.batches).is_none();
        if !goes_on || response.batches.is_empty() || !response.batches.iter().all(is_empty) {
            break;
        }
        // An error is reported when the consumer gets there.
        let Ok(next) = log.read(ReadRequest { from: response.next_offset, ..request }).await else {
            break;
        };
        response = next;
    }
    Ok(response)
}

/// The batches of a response that has dropped them. They are committed, so it does not matter who
/// leads by now. The connection checks that they have not changed.
pub(crate) async fn read_again(
    partition: &PartitionRef,
    mut offset: i64,
    mut bytes: usize,
) -> Option<Vec<Bytes>> {
    let mut found = FetchedPartition::failed(0, ErrorCode::None);
    while bytes > 0 {
        let remote = partition.borrow().remote().filter(|it| it.offsets.contains(&offset));
        let log = partition.borrow().log().clone();
        let slices = match remote {
            Some(it) => {
                it.reader()
                    .ok()?
                    .read(it.key, offset..it.offsets.end, bytes, true)
                    .await
                    .ok()?
                    .batches
            }
            None => {
                let request = ReadRequest {
                    from: Offset(offset),
                    up_to: log.log_end(),
                    max_bytes: bytes as u64,
                    at_least_one: true,
                };
                log.read_joined(request).await.ok()?.batches
            }
        };
        bytes = bytes.checked_sub(slices.iter().map(Bytes::len).sum())?;
        found.records.extend(slices);
        offset = found.next_offset().filter(|next| *next > offset)?;
    }
    Some(found.records)
}

/// What a read begins with and where it must end, or the response if nothing is read.
type Checked = Result<(FetchedPartition, i64), FetchedPartition>;

/// Whether the consumer is told that this log does not have what it has read.
fn is_denied(checked: &Checked) -> bool {
    match checked {
        Ok((found, _)) => found.diverging.is_some(),
        Err(found) => found.error == ErrorCode::OffsetOutOfRange,
    }
}

/// The checks before reading, in Kafka's order.
fn check(partition: &Partition, item: &Item) -> Checked {
    let failed = |error| Err(FetchedPartition::failed(item.slot, error));
    if partition.is_deleted() {
        return failed(ErrorCode::UnknownTopicOrPartition);
    }
    match epoch_error(partition, item.ask.current_leader_epoch) {
        _ if partition.config().is_restoring => return failed(ErrorCode::ReplicaNotAvailable),
        Some(ErrorCode::NotLeaderOrFollower) if item.from_follower => {}
        Some(error) => return failed(error),
        None => {}
    }
    let offset = item.ask.fetch_offset;
    let high_watermark = partition.high_watermark();
    let last_stable_offset = partition.last_stable_offset();
    let reported = partition.reported_ends();
    let mut found = FetchedPartition {
        high_watermark: reported.0,
        last_stable_offset: reported.1,
        log_start: partition.log_start(),
        ..FetchedPartition::failed(item.slot, ErrorCode::None)
    };
    if !partition.is_leader() && offset > high_watermark {
        // Other leaders may have committed more than this replica knows, and consumers may have read
        // it. It must not deny those offsets: clients would jump to another one.
        return match partition.leads() {
            true => Ok((found, high_watermark)),
            false => failed(ErrorCode::NotLeaderOrFollower),
        };
    }
    let is_behind = item.may_be_outdated || reported.0 > high_watermark;
    if is_behind && !partition.leads() && offset == high_watermark {
        // An empty response would say that the consumer has read everything.
        return failed(ErrorCode::NotLeaderOrFollower);
    }
    if item.ask.last_fetched_epoch >= 0 {
        let (epoch, end) = partition.end_of_epoch(item.ask.last_fetched_epoch);
        if epoch < 0 {
            return failed(ErrorCode::OffsetOutOfRange);
        }
        if epoch < item.ask.last_fetched_epoch || end < offset {
            found.diverging = Some((epoch, end));
            return Ok((found, high_watermark));
        }
    }
    if offset < partition.log_start() || offset > partition.log_end() {
        return failed(ErrorCode::OffsetOutOfRange);
    }
    let up_to = if item.read_committed { last_stable_offset } else { high_watermark };
    Ok((found, up_to))
}

/// The error if the client has another leader epoch than this replica (KIP-320), or if this replica
/// is not the leader.
pub(crate) fn epoch_error(partition: &Partition, current_leader_epoch: i32) -> Option<ErrorCode> {
    if current_leader_epoch >= 0 {
        let epoch = partition.leader_epoch();
        if current_leader_epoch < epoch {
            return Some(ErrorCode::FencedLeaderEpoch);
        }
        if current_leader_epoch > epoch {
            return Some(ErrorCode::UnknownLeaderEpoch);
        }
    }
    let is_restoring = partition.config().is_restoring.then_some(ErrorCode::ReplicaNotAvailable);
    (!partition.leads()).then_some(ErrorCode::NotLeaderOrFollower).or(is_restoring)
}

/// Waits until one of `items` has more data, or needs a response for another reason.
pub(crate) async fn wait(find: FindPartition<'_>, items: Vec<Item>) {
    let (mut waits, mut loads) = (Vec::with_capacity(items.len()), Vec::new());
    for item in &items {
        let Ok(partition) = find(item.group) else { continue };
        let offset = item.ask.fetch_offset;
        if let Some(remote) = partition.borrow().remote().filter(|it| it.offsets.contains(&offset))
        {
            loads.push(Box::pin(remote::wait(remote, offset)));
            continue;
        }
        let wait =
            if item.read_committed { Partition::wait_for_stable } else { Partition::wait_for_data };
        waits.push(wait(&mut partition.borrow_mut(), item.ask.fetch_offset));
    }
    match (waits.is_empty(), loads.is_empty()) {
        // None of the partitions can get more data, so only the request's time limit ends the wait.
        (true, true) => std::future::pending().await,
        (false, true) => drop(rt::first(waits).await),
        (true, false) => rt::first(loads).await,
        (false, false) => drop(rt::either(rt::first(waits), rt::first(loads)).await),
    }
}

/// Cuts `records` to the whole batches that fit into `max_bytes`; with `at_least_one` the first
/// batch stays whatever its size.
pub(crate) fn fit(records: &mut Vec<Bytes>, max_bytes: usize, at_least_one: bool) {
    let mut left = max_bytes;
    let mut kept = 0;
    for slice in records.iter_mut() {
        if slice.len() > left {
            let first = kept == 0 && at_least_one;
            let end = whole_batches(slice, left, first);
            slice.truncate(end);
            kept += usize::from(end > 0);
            break;
        }
        left -= slice.len();
        kept += 1;
    }
    records.truncate(kept);
}

/// Length of the longest run of whole batches at the start of `slice` within `max_bytes`.
fn whole_batches(slice: &[u8], max_bytes: usize, at_least_one: bool) -> usize {
    let mut end = 0;
    while let Some(length) = batch_length(&slice[end..]) {
        let next = end + length;
        let forced = end == 0 && at_least_one;
        if next > slice.len() || (next > max_bytes && !forced) {
            break;
        }
        end = next;
    }
    end
}

/// The length of the batch at the start of `bytes`, from its header.
fn batch_length(bytes: &[u8]) -> Option<usize> {
    let header = BatchHeader::parse(bytes).ok()?;
    Some(header.size_bytes())
}

/// A consumer drops an aborted producer's batches up to its marker, or to the end of the response. So the
/// response ends with the batch that stands where a repair has lost that marker.
fn end_at_lost_marker(slices: &mut Vec<Bytes>, aborted: &[AbortedTransaction]) {
    if aborted.is_empty() {
        return;
    }
    let markers = by_marker(aborted);
    let mut places = slices.iter().enumerate();
    if let Some((place, end)) =
        places.find_map(|(at, it)| Some((at, lost_marker_end(it, &markers)?)))
    {
        slices.truncate(place + 1);
        slices[place].truncate(end);
    }
}

/// Producer ids by the offset of their abort markers.
fn by_marker(aborted: &[AbortedTransaction]) -> BTreeMap<i64, i64> {
    aborted.iter().map(|it| (it.marker_offset, it.producer_id)).collect()
}

/// The position after the first batch of a slice that has the offset of a marker, and is not that marker.
fn lost_marker_end(slice: &[u8], markers: &BTreeMap<i64, i64>) -> Option<usize> {
    let mut end = 0;
    loop {
        let header = BatchHeader::parse(slice.get(end..)?).ok()?;
        end += header.size_bytes();
        let mut within = markers.range(header.base_offset..);
        let is_lost = within.next().is_some_and(|(offset, producer_id)| {
            *offset < header.next_offset()
                && !(header.is_control() && header.producer_id == *producer_id)
        });
        if is_lost {
            return Some(end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use net::builder::BatchBuilder;

    fn batch(offset: i64) -> Bytes {
        let builder = BatchBuilder::new().base_offset(offset);
        builder.record(0, None, Some(b"0123456789")).build().expect("a batch").bytes
    }

    #[test]
    fn only_whole_batches_fit() {
        let one = batch(0).len();
        let both = Bytes::from([batch(0), batch(1)].concat());
        let cut = |max_bytes, at_least_one| {
            let mut records = vec![both.clone(), batch(2)];
            fit(&mut records, max_bytes, at_least_one);
            records.iter().map(Bytes::len).sum::<usize>() / one
        };
        assert_eq!(cut(3 * one, false), 3);
        assert_eq!(cut(3 * one - 1, false), 2);
        assert_eq!(cut(2 * one - 1, false), 1);
        assert_eq!(cut(one - 1, false), 0);
        assert_eq!(cut(0, true), 1, "the first non-empty partition makes progress");
        assert_eq!(cut(one, true), 1);
    }
}
