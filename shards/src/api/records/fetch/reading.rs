//! Reads the partitions of a Fetch on their shards, until the response has enough.
//!
//! Each record is read once: a fetch that waits adds only what is new in the partitions that have
//! changed. Waiting itself needs no message to any shard. On the connection's shard.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::FetchRequest;
use net::limits::{Charge, MemoryBudget};
use net::phases::{Phase, Stopwatch};
use net::{ErrorCode, Network};
use rt::Shard;

use super::owners::Owners;
use super::slots::{Slot, Slots};
use crate::fetch::waves::{covering, Waves};
use crate::fetch::{self, FetchedPartition, Item, Reach};

/// Requests that hold this much memory wait at most so long for records, and again for more memory.
const LONG_REQUEST_BYTES: usize = 16 << 10;
const LONG_REQUEST_WAIT: Duration = Duration::from_secs(20);
const LONGEST_REQUEST_BYTES: usize = 1 << 20;
/// What a read from memory reserves. It needs only lists of slices.
const LISTS_BYTES: usize = 32 << 10;

/// How much a request may return, and how long it waits.
pub(super) struct Limits {
    min_bytes: usize,
    max_bytes: usize,
    pub max_wait: Duration,
    /// What the request itself holds of the memory budget.
    own_bytes: usize,
}

impl Limits {
    pub(crate) fn of(body: &FetchRequest, broker_max_bytes: u32, own_bytes: usize) -> Limits {
        let unsigned = |n: i32| usize::try_from(n).unwrap_or(0);
        let max_bytes = unsigned(body.max_bytes).min(broker_max_bytes as usize);
        let max_wait = Duration::from_millis(unsigned(body.max_wait_ms) as u64);
        Limits {
            min_bytes: unsigned(body.min_bytes).min(max_bytes),
            max_bytes,
            max_wait: if own_bytes < LONG_REQUEST_BYTES {
                max_wait
            } else {
                max_wait.min(LONG_REQUEST_WAIT)
            },
            own_bytes,
        }
    }

    /// Reserves memory for records. A long request holds memory itself, so an unlimited wait could
    /// deadlock. If memory is short, the longest requests take up to their own size without
    /// waiting. Other long ones wait with a timeout.
    async fn reserve(&self, shard: &Shard, memory: &MemoryBudget) -> Option<Charge> {
        match self.own_bytes {
            ..LONG_REQUEST_BYTES => Some(memory.grant(self.max_bytes).await),
            own @ LONGEST_REQUEST_BYTES.. if memory.is_short() => {
                Some(memory.charge(self.max_bytes.min(own)))
            }
            _ => shard.timeout(LONG_REQUEST_WAIT, memory.grant(self.max_bytes)).await.ok(),
        }
    }
}

/// Reads until the response has `min_bytes`, can take no more, has an error, or the time is over.
/// Returns the memory of its records, or `None` if it has waited too long for that.
pub(super) async fn read_until_enough(
    shard: &Shard,
    network: &Network,
    owners: Owners<'_>,
    slots: &mut Slots<'_>,
    limits: &Limits,
    stopwatch: &mut Stopwatch,
) -> Option<Charge> {
    let deadline = shard.now() + limits.max_wait;
    let mut reading =
        Reading { shard, network, owners, limits, stopwatch, held: network.memory.charge(0) };
    let mut due = Vec::from_iter(0..slots.all.len());
    loop {
        reading.read(slots, &due).await?;
        let read = due.iter().map(|place| &slots.all[*place]);
        if reading.has_enough(read) || shard.now() >= deadline {
            return Some(reading.held);
        }
        due.iter().for_each(|place| unshare(&mut slots.all[*place]));
        let read = due.iter().map(|place| &slots.all[*place]);
        // These set no mark: they wait for the bucket, or their replica does not exist yet.
        let unwatched = Vec::from_iter(read.filter(|slot| {
            slot.item.is_some() && (slot.found.is_loading || !slot.found.error.is_none())
        }));
        let changed = rt::either(slots.watch.changed(), loaded(owners, &unwatched));
        let _ = shard.timeout_at(deadline, changed).await;
        let is_loading = unwatched.iter().any(|slot| slot.found.is_loading);
        reading.stopwatch.lap(shard, if is_loading { Phase::Disk } else { Phase::Records });
        unwatched.iter().for_each(|slot| slots.watch.mark(slot.index));
        // Fetches that hold records must not wait for each other's memory.
        let may_go_on = reading.held.bytes() == 0 || !network.memory.is_short();
        match may_go_on.then(|| slots.take_changed()).flatten() {
            Some(changed) => due = changed,
            None => return Some(reading.held),
        }
    }
}

struct Reading<'a> {
    shard: &'a Shard,
    network: &'a Network,
    owners: Owners<'a>,
    limits: &'a Limits,
    stopwatch: &'a mut Stopwatch,
    /// The bytes of all records so far.
    held: Charge,
}

impl Reading<'_> {
    fn has_enough<'a>(&self, mut read: impl Iterator<Item = &'a Slot>) -> bool {
        let has_records = self.held.bytes() > 0;
        // Waiting would only slow down a consumer that is behind.
        let has_more = |slot: &Slot| {
            let is_behind = |rest: Item| rest.ask.fetch_offset < slot.found.end_for(&rest);
            (!slot.found.is_loading && rest_of(slot).is_some_and(is_behind))
                || slot.found.has_lost_marker()
        };
        self.held.bytes() >= self.limits.min_bytes
            || (has_records && self.network.memory.is_tight())
            || read.any(|slot| slot.found.ends_wait() || (has_records && has_more(slot)))
    }

    /// Adds the new records of these slots, as far as the shard's request memory allows.
    async fn read(&mut self, slots: &mut Slots<'_>, due: &[usize]) -> Option<()> {
        let rests = due.iter().filter_map(|place| Some((*place, rest_of(&slots.all[*place])?)));
        let (places, items): (Vec<usize>, Vec<Item>) =
            rests.enumerate().map(|(slot, (place, item))| (place, Item { slot, ..item })).unzip();
        if items.is_empty() {
            return Some(());
        }
        let mut memory = self.limits.reserve(self.shard, &self.network.memory).await?;
        let mut remaining_bytes =
            memory.bytes().min(self.limits.max_bytes.saturating_sub(self.held.bytes()));
        memory.set(remaining_bytes.min(LISTS_BYTES));
        let mut found = vec![FetchedPartition::failed(0, ErrorCode::None); items.len()];
        let first = covering(&items, remaining_bytes);
        let reach = move |item: &Item| if item.slot < first { Reach::Cache } else { Reach::Tail };
        let index_of = |item: &Item| slots.all[places[item.slot]].index;
        for call in self.owners.read_memory(&items, &slots.watch, index_of, remaining_bytes, reach)
        {
            store(&mut found, call.await);
        }
        self.stopwatch.lap(self.shard, Phase::Shard);
        self.read_segments(&items, &mut found, remaining_bytes, memory).await;
        self.stopwatch.lap(self.shard, Phase::Disk);
        for ((place, item), mut found) in places.into_iter().zip(items).zip(found) {
            // Each shard may have read a first batch beyond the limits. Only one of them may stay.
            fetch::fit(
                &mut found.records,
                remaining_bytes.min(item.asked_bytes()),
                self.held.bytes() == 0,
            );
            remaining_bytes = remaining_bytes.saturating_sub(found.bytes());
            let slot = &mut slots.all[place];
            let others = self.held.bytes() - slot.bytes;
            append(slot, found);
            self.held.set(others + slot.bytes);
        }
        Some(())
    }

    /// Reads the partitions whose records were not in memory.
    async fn read_segments(
        &self,
        items: &[Item],
        found: &mut [FetchedPartition],
        remaining_bytes: usize,
        mut memory: Charge,
    ) {
        let network = self.network;
        let mut waves =
            Waves::new(items, found, remaining_bytes.min(network.disk_read_max_bytes()));
        let Some(bytes) = waves.most_bytes(found) else { return };
        memory.set(found.iter().map(FetchedPartition::bytes).sum());
        // It must not wait for memory in its turn, because the fetches behind it hold some.
        let turn = network.admit_disk_read(bytes).await;
        memory.set(memory.bytes() + bytes);
        let reading = async {
            while let Some((items, left)) = waves.next(found) {
                let calls = self.owners.read_segments(&items, left);
                rt::join_all(calls).await.into_iter().for_each(|read| store(found, read));
            }
        };
        network.hold_briefly(self.shard, memory.bytes(), || drop((turn, memory)), reading).await;
    }
}

/// The request for what follows the records of a slot.
fn rest_of(slot: &Slot) -> Option<Item> {
    let mut item = slot.item?;
    if let Some(offset) = slot.found.next_offset() {
        item.ask.fetch_offset = offset;
        item.ask.last_fetched_epoch = -1;
        item.ask.max_bytes = item.asked_bytes().saturating_sub(slot.bytes) as i32;
    }
    Some(item)
}

/// An error replaces the earlier records, which the consumer then asks for again.
fn append(slot: &mut Slot, mut new: FetchedPartition) {
    let kept_bytes = if new.error.is_none() { slot.bytes } else { 0 };
    slot.bytes = kept_bytes + new.bytes();
    if kept_bytes > 0 {
        let old = &mut slot.found;
        new.aborted.retain(|it| !old.aborted.contains(it));
        old.aborted.append(&mut new.aborted);
        old.records.append(&mut new.records);
        new.aborted = std::mem::take(&mut old.aborted);
        new.records = std::mem::take(&mut old.records);
    }
    slot.found = new;
}

/// Copies the new records of a fetch that waits. A slice would keep its whole WAL frame in memory.
fn unshare(slot: &mut Slot) {
    for slice in slot.found.records.iter_mut().skip(slot.copied) {
        *slice = Bytes::copy_from_slice(slice);
    }
    slot.copied = slot.found.records.len();
}

fn store(found: &mut [FetchedPartition], read: Vec<FetchedPartition>) {
    for one in read {
        let slot = one.slot;
        found[slot] = one;
    }
}

/// Resolves when the records of one of these slots have arrived from the bucket.
async fn loaded(owners: Owners<'_>, slots: &[&Slot]) {
    let loading = slots.iter().filter(|slot| slot.found.is_loading);
    let items = Vec::from_iter(loading.filter_map(|slot| rest_of(slot)));
    let calls = owners.wait_for_bucket(&items);
    match calls.is_empty() {
        true => std::future::pending().await,
        false => rt::first(calls).await,
    }
}
