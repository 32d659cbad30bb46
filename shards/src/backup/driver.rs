//! Writes the restore points while this node leads `__meta`, and has the garbage collected.
//!
//! It writes nothing to a prefix that it does not own (`ownership.rs`), unless an operator has requested a restore of it.

use std::sync::Arc;
use std::time::Duration;

use backup::format::{Changes, Kind, PartitionState, Quality, Reference, Summary, TopicChanges};
use backup::{garbage_collection, history, Catalog, Error, Object, Store};
use metadata::{Image, Restore, State, META_GROUP};
use rt::{Instant, Task};

use super::cycle;
use super::last_restore_point::Served;
use crate::backup::bucket::ownership::{self, Mark, Ownership};
use crate::backup::bucket::{rpcs, view, Bucket};
use crate::cluster::membership::decides;
use crate::shard::Broker;

const LOOK_INTERVAL: Duration = Duration::from_millis(50);
/// A restore point that is not consistent is followed by the next one after this time, a few times in a row.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const QUICK_RETRIES: u32 = 10;
/// Garbage is collected six times within the history, but at least this often, and soon after a start.
const GC_INTERVAL: Duration = Duration::from_secs(4 * 3600);
const FIRST_GC_DELAY: Duration = Duration::from_secs(600);

struct Driver<'a> {
    broker: &'a Broker,
    bucket: &'a Bucket,
    /// The store was found to honour conditions.
    is_checked: bool,
    /// The last attempt has not ended with a restore point, so somebody else may have written one.
    is_in_doubt: bool,
    /// The metadata that were uploaded last, by the version of their image.
    metadata: Option<(u64, Reference)>,
    /// The restore point that the next one is to name as the oldest.
    oldest: Option<u64>,
    next_gc_at: Instant,
    gc_task: Option<Task<()>>,
    /// As of the beginning of the iteration.
    mark: Mark,
}

/// Runs for as long as shard 0 lives.
pub(super) async fn run(broker: Broker) {
    let (Some(bucket), shard) = (broker.bucket(), broker.shard()) else { return };
    let next_gc_at =
        shard.now() + FIRST_GC_DELAY.min(broker.metadata().config().backup_history / 6);
    let (broker, metadata, oldest, gc_task) = (&broker, None, None, None);
    let mut driver = Driver {
        broker,
        bucket,
        is_checked: false,
        is_in_doubt: true,
        metadata,
        oldest,
        next_gc_at,
        gc_task,
        mark: None,
    };
    let (mut due, mut failures, mut known) = (shard.now(), 0, None);
    while !bucket.last_restore_point.is_closed.get() {
        // Each step of a restore may need a restore point.
        let restore = broker.controller().image().restore().cloned();
        let mut served = Served::take(bucket);
        // A restore point after the last one would have its snapshot taken while nodes stop, and would not be consistent.
        let is_due =
            (shard.now() >= due || restore != known) && !bucket.has_last_restore_point(None);
        if !decides(broker) || (!is_due && served.is_empty()) {
            drop(served);
            driver.is_in_doubt |= !decides(broker);
            shard.sleep(LOOK_INTERVAL).await;
            continue;
        }
        let began = shard.now();
        served.hold_writes(broker).await;
        let outcome = driver.iterate().await;
        served.finish(broker, outcome == Ok(true)).await;
        failures = if outcome == Ok(true) { 0 } else { failures + 1 };
        let interval = bucket.options.interval;
        (due, known) = (
            began
                + if (1..=QUICK_RETRIES).contains(&failures) {
                    RETRY_PAUSE.min(interval)
                } else {
                    interval
                },
            restore,
        );
        // The next iteration reads what the other writer has written.
        let failure = outcome
            .err()
            .filter(|it| !matches!(it, Error::Taken(_)))
            .map(|error| error.to_string());
        view::note_cycle(broker, failure.clone()).await;
        for node in rpcs::live_nodes(broker).into_iter().filter(|node| *node != broker.node_id()) {
            let (broker, failure) = (broker.clone(), failure.clone());
            shard
                .spawn(async move { rpcs::follow(&broker, node, failure.as_deref()).await })
                .detach();
        }
    }
}

fn term(broker: &Broker) -> u64 {
    broker.groups().status(META_GROUP).map_or(0, |status| status.term.0)
}

/// Of a restore point that is not consistent.
pub(super) fn summary(broker: &Broker, bucket: &Bucket, before: &Catalog) -> Summary {
    Summary {
        cluster: broker.image().cluster_id(),
        term: term(broker),
        time_ms: broker.shard().wall_ms(),
        interval_ms: bucket.options.interval.as_millis() as u32,
        oldest: before.summary.oldest,
        ..Summary::default()
    }
}

impl Driver<'_> {
    /// Returns whether the next iteration can wait for a whole interval.
    async fn iterate(&mut self) -> Result<bool, Error> {
        let (broker, store) = (self.broker, self.bucket.store());
        let is_in_doubt = std::mem::replace(&mut self.is_in_doubt, true);
        // Before the restore points are read, so that they include all that this mark knows to be written.
        let Some(state) = cycle::committed_state(broker).await else { return Ok(false) };
        self.mark = state.backup_mark().cloned();
        let is_last = |it: &Arc<Catalog>| {
            self.mark.as_ref().is_none_or(|mark| ownership::place(mark, it) == Some(0))
        };
        let view = self.bucket.view();
        let (catalog, ownership) = match view.catalog.filter(|it| !is_in_doubt && is_last(it)) {
            Some(catalog) => (catalog, view.ownership),
            None => view::refresh(broker, self.bucket, false).await?,
        };
        let whole = state.image().restore().filter(|it| it.topic.is_none()).cloned();
        let is_own = ownership == Ownership::Own;
        let may_write = match whole {
            // Once the prefix is claimed, the backup waits for the end of the restore.
            Some(_) => ownership == Ownership::Foreign || (is_own && catalog.number() == 0),
            None => is_own,
        };
        if !may_write {
            self.gc_task = self.gc_task.take().filter(|_| is_own);
            return Ok(true);
        }
        if is_own && self.mark.is_none() && catalog.summary.term > term(broker) {
            return Err(Error::Refused(
                "a later state of this cluster has written there, so its data directories seem to be old copies: restore \
                 the backup onto empty ones, or set another object_store.prefix"
                    .to_owned(),
            ));
        }
        if !self.is_checked {
            store.check_conditions().await?;
            self.is_checked = true;
        }
        let faults = self.bucket.shared_faults.borrow().clone();
        let next = match &whole {
            Some(restore) => self.claim(&catalog, restore).await?,
            // All nodes must see the same catalog before they upload.
            None if catalog.is_broken() => {
                let reason = "the backup begins".to_owned();
                let summary = Summary { reason, ..summary(broker, self.bucket, &catalog) };
                self.append(&catalog, (summary, Changes::default()), true).await?
            }
            None if faults.iter().flatten().any(|it| catalog.packs.contains(it)) => {
                self.metadata = None;
                self.give_up_packs(&catalog, faults.as_deref().unwrap_or_default()).await?
            }
            None => match self.cycle(&catalog, faults.is_some()).await? {
                Some(next) => next,
                None => return Ok(false),
            },
        };
        self.bucket.shared_faults.borrow_mut().take_if(|now| faults.as_ref() == Some(now));
        let next = Arc::new(next);
        view::publish(broker, self.bucket, next.clone()).await;
        self.is_in_doubt = false;
        // The old cluster's history applies only once the restore has brought back its settings.
        if whole.is_none() {
            self.collect_garbage(&catalog, &next).await;
        }
        Ok(next.summary.quality != Quality::Inconsistent)
    }

    async fn append(
        &self,
        before: &Catalog,
        restore_point: (Summary, Changes),
        wants_full: bool,
    ) -> Result<Catalog, Error> {
        let store = self.store_for(&restore_point.1);
        ownership::append(self.broker, (&store, &self.mark), before, restore_point, wants_full)
            .await
    }

    /// Uploads count only with their restore point, so that is not given up soon.
    fn store_for(&self, changes: &Changes) -> Store {
        let store = self.bucket.store();
        if changes.topics.is_empty() {
            store.clone()
        } else {
            store.persistent()
        }
    }

    /// Has the leaders upload again what may be in lost packs.
    async fn give_up_packs(&self, catalog: &Catalog, lost: &[Reference]) -> Result<Catalog, Error> {
        let born = lost.iter().filter(|it| it.kind == Kind::Pack).map(|it| it.born).max();
        let mut changes = Changes { topics: catalog.as_changes().topics, ..Changes::default() };
        for (_, state) in changes.topics.iter_mut().flat_map(|it| &mut it.partitions) {
            if state.segments_end < state.end && Some(state.packed_since) <= born {
                *state = state.without_packs();
            }
        }
        let reason = "a pack is lost, and its records are uploaded again".to_owned();
        let summary = Summary { reason, ..summary(self.broker, self.bucket, catalog) };
        self.append(catalog, (summary, changes), true).await
    }

    /// After corruption, the restore point relies neither on earlier restore points nor on the metadata that they have.
    async fn cycle(
        &mut self,
        catalog: &Catalog,
        is_after_corruption: bool,
    ) -> Result<Option<Catalog>, Error> {
        let mut summary = summary(self.broker, self.bucket, catalog);
        self.metadata = self.metadata.filter(|_| !is_after_corruption);
        let Some(mut cycle) = cycle::run(self.broker, catalog).await else { return Ok(None) };
        let (image, now) = (cycle.state.image(), self.broker.controller().image());
        self.adopt(catalog, (&image, &now), &mut cycle.changes).await;
        let metadata =
            self.upload_metadata(&self.store_for(&cycle.changes), catalog, cycle.state).await?;
        cycle.changes.metadata = Some(metadata);
        match cycle.behind.first() {
            Some(first) => summary.reason.clone_from(&first.reason),
            None => summary.quality = Quality::Consistent,
        }
        summary.behind_partitions = cycle.behind.len() as u32;
        summary.behind_bytes = cycle.behind.iter().map(|it| it.bytes).sum();
        // A restore reads its restore point until it ends.
        let oldest =
            self.oldest.take().filter(|it| now.restore().is_none() && *it <= catalog.number());
        summary.oldest = summary.oldest.max(oldest.unwrap_or(0));
        self.append(catalog, (summary, cycle.changes), cycle.wants_full || is_after_corruption)
            .await
            .map(Some)
    }

    async fn upload_metadata(
        &mut self,
        store: &Store,
        catalog: &Catalog,
        state: State,
    ) -> Result<Reference, Error> {
        let (shard, version) = (self.broker.shard(), state.image().version());
        if let Some((_, known)) =
            self.metadata.filter(|(of, it)| *of == version && catalog.metadata == Some(*it))
        {
            return Ok(known);
        }
        let snapshot = shard.blocking(move || state.snapshot()).await;
        let snapshot = snapshot.map_err(|error| Error::Unavailable(error.to_string()))?;
        let object = Object::new(shard, Kind::Metadata, catalog.number(), &snapshot, Vec::new());
        Ok(self.metadata.insert((version, store.upload(object).await?)).1)
    }

    /// Lets the topic of a restore share the remote segments of its source. Its other records are uploaded again.
    async fn adopt(
        &self,
        catalog: &Catalog,
        (image, now): (&Image, &Image),
        changes: &mut Changes,
    ) {
        let Some((restore, topic)) = image.restore().and_then(|it| Some((it, it.topic.as_ref()?)))
        else {
            return;
        };
        let is_due = now.topic_by_id(topic.id).is_some() && !catalog.topics.contains_key(&topic.id);
        if !is_due || restore.point < catalog.summary.oldest {
            return;
        }
        // The backup goes on without it, and those who fill the topic report the same error.
        let loaded = history::load_despite_corruption(self.bucket.store(), restore.point).await;
        let Ok((source, _)) = loaded else { return };
        let states = source.topics.get(&topic.source).into_iter().flat_map(|it| &it.partitions);
        let partitions = (0..).zip(states.map(PartitionState::without_packs)).collect();
        changes.topics.push(TopicChanges { id: topic.id, name: topic.name.clone(), partitions });
        changes.adoptions.push(catalog.number() + 1);
    }

    /// Takes the prefix with the catalog that is to be restored. That fences the old cluster.
    async fn claim(&self, catalog: &Catalog, restore: &Restore) -> Result<Catalog, Error> {
        let why_not = match () {
            () if catalog.summary.claim > restore.newest => {
                Some("another cluster restores it by now")
            }
            () if !(catalog.summary.oldest..=catalog.number()).contains(&restore.point) => {
                Some("its point is gone")
            }
            () => None,
        };
        if let Some(why) = why_not {
            return Err(Error::Refused(format!(
                "this restore cannot go on, because {why}: restore into new data directories, and keep these until that has succeeded"
            )));
        }
        let (source, _) =
            history::load_despite_corruption(self.bucket.store(), restore.point).await?;
        let mut changes = source.as_changes();
        // The restored replicas have other epochs.
        changes
            .topics
            .iter_mut()
            .flat_map(|it| &mut it.partitions)
            .for_each(|(_, state)| state.epoch = -1);
        changes.deleted.clone_from(&catalog.deleted);
        changes.adoptions =
            catalog.adoptions.iter().copied().chain([catalog.number() + 1]).collect();
        let reason = format!("point {} is being restored", restore.point);
        let summary = Summary {
            quality: Quality::Claim,
            reason,
            ..summary(self.broker, self.bucket, catalog)
        };
        self.append(catalog, (summary, changes), true).await
    }

    /// Begins a garbage collection if `next` names a new oldest restore point, or else finds one if that is due.
    async fn collect_garbage(&mut self, before: &Catalog, next: &Arc<Catalog>) {
        let (shard, store, history) = (
            self.broker.shard(),
            self.bucket.store().clone(),
            self.broker.metadata().config().backup_history,
        );
        if next.summary.oldest > before.summary.oldest {
            let next = next.clone();
            self.gc_task = Some(shard.spawn(async move {
                match garbage_collection::collect_garbage(&store, &next).await {
                    Ok(count) => {
                        tracing::info!("{count} objects that the history does not need are deleted")
                    }
                    Err(error) => tracing::warn!(
                        "old objects stay in the bucket until the next collection: {error}"
                    ),
                }
            }));
        } else if self.next_gc_at <= shard.now()
            && self.broker.nodes().clock_ahead_ms(shard).is_none()
        {
            self.next_gc_at = shard.now() + GC_INTERVAL.min(history / 6);
            if self.gc_task.as_ref().is_none_or(Task::is_finished) {
                let oldest = garbage_collection::horizon(&store, &next.summary, history).await;
                self.oldest = oldest
                    .inspect_err(|error| tracing::warn!("the history cannot be shortened: {error}"))
                    .unwrap_or(None);
            }
        }
    }
}
