//! Replays `_schemas` into the state, and appends to it. On shard 0.
//!
//! The shard never waits for the lock of the state: plain threads apply the records.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use bytes::Bytes;
use net::batch::{BatchError, Batches};
use net::builder::BatchBuilder;
use net::decompress::decompressed_max_bytes;
use net::records::DecompressedRecords;
use rt::{Instant, Semaphore};
use shards::config::{BrokerView, TopicConfig};
use shards::metadata::{GroupId, Topic};
use shards::shard::rpc::Wire;
use shards::Broker;

use super::{Append, Appended, Position, Read, APPEND, READ};
use crate::error::{Code, Error, Result};
use crate::records::{Entry, Record};
use crate::state::{Counts, State};
use crate::TOPIC;

/// For a leader. Reading on has no limit.
const TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// However short `delete.retention.ms` is, a node that follows does not start over.
const ABSENCE_MIN: Duration = Duration::from_secs(60);

pub(crate) type Shared = Arc<RwLock<State>>;

/// Tells other shards and threads about changes of the state, without its lock.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    changes: Arc<AtomicU64>,
    copy: Arc<AtomicU64>,
}

impl Progress {
    /// It rises after the state has changed.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(SeqCst)
    }

    /// It rises before the state is emptied to read the topic again.
    pub(crate) fn copy(&self) -> u64 {
        self.copy.load(SeqCst)
    }
}

pub(crate) struct Follower {
    pub state: Shared,
    pub progress: Progress,
    pub counts: Cell<Counts>,
    /// All that the state has is before this place.
    place: Cell<Option<Place>>,
    /// The state has all that was acknowledged before this time.
    synced: Cell<Option<Instant>>,
    /// The number of the last attempt to catch up, and of the last one that succeeded.
    attempts: Cell<(u64, u64)>,
    turn: Semaphore,
}

#[derive(Clone, Copy)]
pub(crate) struct Place {
    group: GroupId,
    position: Position,
}

impl Follower {
    /// A node has one.
    pub(crate) fn new(shard: &rt::Shard) -> Follower {
        let (state, progress) = (shard.common(Shared::default), shard.common(Progress::default));
        let (counts, place, synced, attempts) = Default::default();
        Follower { state, progress, counts, place, synced, attempts, turn: Semaphore::new(1) }
    }

    /// Reads all that was acknowledged before this call. None if the topic does not exist. It must run to its end.
    pub(crate) async fn catch_up(&self, broker: &Broker) -> Result<Option<Place>> {
        let (shard, (earlier, _)) = (broker.shard(), self.attempts.get());
        let mut until = shard.now() + TIMEOUT;
        let _turn = self.turn.acquire(1).await;
        while self.attempts.get().1 <= earlier {
            let (attempt, began) = (self.attempts.get().0 + 1, shard.now());
            if began >= until {
                return Err(unavailable(broker));
            }
            self.attempts.update(|(_, succeeded)| (attempt, succeeded));
            match self.read_on(broker).await? {
                Some(true) => {
                    self.attempts.set((attempt, attempt));
                    self.synced.set(Some(began));
                }
                Some(false) => until = shard.now() + TIMEOUT,
                None => shard.sleep(RETRY_PAUSE).await,
            }
        }
        Ok(self.place.get())
    }

    /// Whether it has reached the end. None if it has made no progress.
    async fn read_on(&self, broker: &Broker) -> Result<Option<bool>> {
        if broker.image().topic(TOPIC).is_none() {
            // Another node may have created it.
            let Ok(()) =
                broker.shard().timeout(TIMEOUT / 2, broker.await_committed_metadata()).await
            else {
                return Ok(None);
            };
        }
        let image = broker.image();
        let topic = image.topic(TOPIC);
        if broker.keeps_clients_out() || topic.is_some_and(|it| image.is_restoring(it)) {
            return Err(Code::Unavailable
                .because("The cluster is being restored, or waits for that. Try again."));
        }
        let Some(topic) = topic else { return self.start_over(broker).await.map(|()| Some(true)) };
        let group = topic.partitions[0].group;
        let known = self
            .place
            .get()
            .filter(|it| it.group == group && !self.may_miss_tombstones(broker, topic));
        let position = known.map(|it| it.position).unwrap_or_default();
        let Some(response) = READ.send(broker, group, &position).await else {
            return Ok(None);
        };
        let Read::Batches { term, end, batches } = response else {
            tracing::warn!("{TOPIC} lacks records that the schema registry has read, so it reads the topic again");
            return self.start_over(broker).await.map(|()| None);
        };
        if known.is_none() {
            self.start_over(broker).await?;
        }
        let batches = batches.to_bytes();
        let next = match batches.is_empty() {
            true => end,
            false => {
                let state = self.state.clone();
                let (next, counts) = broker
                    .shard()
                    .blocking(move || replay(&state, batches, position.next))
                    .await??;
                self.counts.set(counts);
                self.progress.changes.fetch_add(1, SeqCst);
                next
            }
        };
        self.place.set(Some(Place { group, position: Position { next, term } }));
        Ok((next >= end || next > position.next).then_some(next >= end))
    }

    /// Compaction removes a tombstone after `delete.retention.ms`.
    fn may_miss_tombstones(&self, broker: &Broker, topic: &Topic) -> bool {
        let retention_ms = config(broker, topic).compaction.delete_retention_ms;
        let absence_max = Duration::from_millis(retention_ms.max(0) as u64).max(ABSENCE_MIN);
        self.synced.get().is_some_and(|at| broker.shard().now().saturating_since(at) > absence_max)
    }

    async fn start_over(&self, broker: &Broker) -> Result<()> {
        self.synced.set(Some(broker.shard().now()));
        if self.place.take().is_some() {
            let state = self.state.clone();
            let forget =
                move || drop(state.write().unwrap_or_else(PoisonError::into_inner).start_over());
            self.progress.copy.fetch_add(1, SeqCst);
            broker.shard().blocking(forget).await?;
            self.progress.changes.fetch_add(1, SeqCst);
            self.counts.take();
        }
        Ok(())
    }
}

impl Place {
    /// Names this log. A restore, a link and a new topic of the same name each make another one.
    pub(crate) fn origin(self, broker: &Broker) -> String {
        if broker.shard().is_mutated(rt::Mutation::LostIdsReused) {
            return String::new();
        }
        format!("{}/{}", broker.image().cluster_id(), self.group.0)
    }

    /// Appends the records as one batch, if the log still ends here. If not, the leader keeps the next `turn` for this node.
    pub(crate) async fn append(
        self,
        broker: &Broker,
        records: &[Record],
        turn: Duration,
    ) -> Appended {
        let (mut batch, now_ms) = (BatchBuilder::new(), broker.shard().wall_ms());
        for (key, value) in records {
            batch = batch.record(now_ms, Some(key), value.as_deref());
        }
        let batch = match batch.build() {
            Ok(batch) => batch,
            Err(error) => return Appended::Refused(error.to_string()),
        };
        let request = Append {
            position: self.position,
            node: broker.node_id().0 as u32,
            turn_ms: turn.as_millis() as u32,
            batch,
        };
        APPEND.send(broker, self.group, &request).await.unwrap_or(Appended::Unknown)
    }
}

pub(crate) fn config(broker: &Broker, topic: &Topic) -> TopicConfig {
    TopicConfig::resolve(
        &topic.configs,
        &BrokerView::new(&broker.options().settings, &broker.image()),
    )
}

fn unavailable(broker: &Broker) -> Error {
    Code::Unavailable.because(format!(
        "Node {} cannot read {TOPIC}: it has no leader that responds. Try again.",
        broker.node_id()
    ))
}

/// Applies the records from an offset on, and returns the offset after the last batch.
fn replay(state: &Shared, batches: Bytes, mut next: i64) -> Result<(i64, Counts)> {
    let mut entries = Vec::new();
    for batch in Batches::new(batches) {
        let batch = match batch.and_then(|it| it.check_crc().map(|()| it)) {
            Ok(batch) => batch,
            Err(BatchError::Truncated) => break,
            Err(error) => {
                return Err(Code::Unavailable
                    .because(format!("{TOPIC} is corrupt at offset {next}: {error}.")))
            }
        };
        if batch.header.is_control() {
            entries.push(Entry::Gap);
        } else {
            let records = DecompressedRecords::new(&batch, decompressed_max_bytes(&batch));
            entries.extend(records.is_err().then_some(Entry::Skipped(0)));
            entries.extend(records.iter().flatten().filter_map(|record| match record {
                Ok(it) => (it.offset >= next).then(|| Entry::read(it.offset, it.key, it.value)),
                Err(_) => Some(Entry::Skipped(0)),
            }));
        }
        next = next.max(batch.header.next_offset());
    }
    let mut state = state.write().unwrap_or_else(PoisonError::into_inner);
    entries.into_iter().for_each(|entry| state.apply(entry));
    Ok((next, state.counts))
}
