//! Reads the bucket slowly, to find objects that are missing or corrupt while the disks may still have their records.
//!
//! Each shard checks the remote segments of the partitions that it leads, and the controller checks the packs, the
//! metadata and the last restore points. One pass reads only heads, and a slower one reads everything. Nothing is changed here:
//! `repair.rs` and the driver upload again. `findings.rs` passes what remains lost on to the next leader.

use std::time::Duration;

use backup::format::{Entry, Manifest, Reference};
use backup::replay::Depth;
use backup::{history, verify, Error, Store};
use wal::GroupId;

use super::tiered_storage::read_back;
use super::Bucket;
use crate::cluster::membership::decides;
use crate::partition::PartitionRef;
use crate::shard::{Broker, META_SHARD};

/// In the reason of a restore point, this says that records are lost, which is reported without delay.
pub(crate) const LOSS: &str = "the bucket has lost";
/// A request counts as at least this much towards the rate.
const REQUEST_BYTES: u64 = 256 << 10;
/// The backup intervals between two passes over the heads, and between two checks of known faults.
const PASS_INTERVALS: u32 = 60;
const RECHECK_INTERVALS: u32 = 4;
/// Of each partition. Further ones are found once these are repaired or given up.
const FAULTS_MAX: usize = 256;

/// A remote segment that cannot be read.
#[derive(Clone)]
pub(super) struct Fault {
    /// None for the manifest, or one of its pages.
    pub segment: Option<Entry>,
    pub error: Error,
    /// An upload has found that the disk lacks its records too.
    pub is_final: bool,
    /// The manifest that an upload has replaced. The repair counts once a restore point has another one.
    pub repaired_in: Option<Reference>,
}

impl Fault {
    pub(crate) fn new(segment: Option<Entry>, error: Error) -> Fault {
        Fault { segment, error, is_final: false, repaired_in: None }
    }

    fn object(&self) -> Option<Reference> {
        self.segment.map(|it| it.object)
    }
}

/// Packs or the metadata that cannot be read. Without any, a restore point of the current chain cannot.
pub(crate) type SharedFaults = Vec<Reference>;

pub(crate) fn start(broker: &Broker, bucket: &Bucket) {
    let (shard, options) = (broker.shard(), &bucket.options);
    shard.spawn(recheck(broker.clone())).detach();
    shard.spawn(check_suspects(broker.clone())).detach();
    shard.spawn(super::findings::verify(broker.clone())).detach();
    if options.scrub_bytes_per_s > 0 {
        let pause = PASS_INTERVALS * options.interval;
        shard.spawn(follow(broker.clone(), Depth::Heads, pause)).detach();
        shard
            .spawn(follow(
                broker.clone(),
                Depth::Batches,
                pause.max(broker.metadata().config().backup_history),
            ))
            .detach();
    }
}

/// None if the segment is intact. An error means that the store cannot be asked now.
pub(super) async fn check(
    store: &Store,
    segment: Entry,
    depth: Depth,
) -> Result<Option<Fault>, Error> {
    let loss =
        loss_of(verify::object(store, &segment.object, segment.base..segment.end, depth).await)?;
    Ok(loss.map(|error| Fault::new(Some(segment), error)))
}

fn loss_of<T>(outcome: Result<T, Error>) -> Result<Option<Error>, Error> {
    match outcome {
        Err(error) if !error.is_loss() => Err(error),
        outcome => Ok(outcome.err()),
    }
}

async fn follow(broker: Broker, depth: Depth, pause: Duration) {
    let (Some(bucket), shard) = (broker.bucket(), broker.shard()) else { return };
    let (pass, mut wait) =
        (ScrubPass { broker: &broker, bucket, depth }, PASS_INTERVALS * bucket.options.interval);
    loop {
        shard.sleep(wait).await;
        wait = match pass.run().await {
            Ok(()) => pause,
            // The backup cycle reports an outage.
            Err(_) => PASS_INTERVALS * bucket.options.interval,
        };
    }
}

struct ScrubPass<'a> {
    broker: &'a Broker,
    bucket: &'a Bucket,
    depth: Depth,
}

impl ScrubPass<'_> {
    async fn run(&self) -> Result<(), Error> {
        if self.broker.shard().id() == META_SHARD && decides(self.broker) {
            self.shared_objects().await?;
        }
        for partition in self.rotated(self.broker.partition_table().partitions()) {
            self.partition(&partition).await?;
        }
        Ok(())
    }

    /// A pass begins at a random place, so that restarts do not keep it from the end.
    fn rotated<T>(&self, mut all: Vec<T>) -> Vec<T> {
        let first = self.broker.shard().random() as usize % all.len().max(1);
        all.rotate_left(first);
        all
    }

    /// Waits until the rate allows this read. The two passes of all shards share it equally.
    async fn pay(&self, object: &Reference) -> Result<(), Error> {
        let bytes = if self.depth == Depth::Heads { 0 } else { object.body().end };
        let shares = 2 * u64::from(self.broker.shard().count());
        let seconds = (bytes.max(REQUEST_BYTES) * shares) as f64
            / self.bucket.options.scrub_bytes_per_s as f64;
        self.broker.shard().sleep(Duration::from_secs_f64(seconds)).await;
        self.bucket.is_sound().then_some(()).ok_or(Error::Unavailable(String::new()))
    }

    async fn partition(&self, partition: &PartitionRef) -> Result<(), Error> {
        let state = || Some(partition.borrow()).filter(|it| it.is_leader())?.in_bucket();
        let Some(manifest) = state().and_then(|it| it.manifest) else { return Ok(()) };
        self.pay(&Reference { body_bytes: 0, ..manifest }).await?;
        let Some(first) = state() else { return Ok(()) };
        let (store, group) = (self.bucket.store(), partition.borrow().identity().owner.group);
        let note = |fault| self.bucket.note_fault(self.broker, group, fault);
        let segments =
            match Manifest::segments_within(store, &first, first.start..first.segments_end).await {
                Err(error) if error.is_loss() => {
                    note(Fault::new(None, error));
                    return Ok(());
                }
                segments => segments?,
            };
        for segment in self.rotated(segments) {
            if state().is_some_and(|now| now.start < segment.end) {
                self.pay(&segment.object).await?;
                check(store, segment, self.depth).await?.into_iter().for_each(note);
            }
        }
        Ok(())
    }

    async fn shared_objects(&self) -> Result<(), Error> {
        let current = || self.bucket.reader.catalog().filter(|it| it.number() > 0);
        let (store, Some(catalog)) = (self.bucket.store(), current()) else { return Ok(()) };
        let report = |error: Error, object: Option<Reference>| {
            tracing::error!("{error}; the next restore point does without it");
            self.bucket.shared_faults.borrow_mut().get_or_insert_default().extend(object);
        };
        if let Some(error) = loss_of(history::load(store, catalog.number()).await)? {
            report(error, None);
        }
        for object in catalog.metadata.iter().copied().chain(self.rotated(catalog.packs.clone())) {
            if current()
                .is_some_and(|now| now.metadata == Some(object) || now.packs.contains(&object))
            {
                self.pay(&object).await?;
                let loss = loss_of(verify::object(store, &object, 0..i64::MAX, self.depth).await)?;
                loss.into_iter().for_each(|error| report(error, Some(object)));
            }
        }
        Ok(())
    }
}

/// Checks at once what consumers could not read.
async fn check_suspects(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    loop {
        broker.shard().sleep(bucket.options.interval).await;
        for ((topic, number), offset) in bucket.reader.take_suspects() {
            let image = broker.image();
            let found = image.topic_by_id(topic).and_then(|it| it.partition(number));
            let Some(group) = found.map(|it| it.group) else { continue };
            let is_known = bucket.faults.borrow().contains_key(&group);
            let partition = broker.partition(group).filter(|it| it.borrow().is_leader());
            let state = partition.and_then(|it| it.borrow().in_bucket());
            if let Some(state) = state.filter(|_| !is_known && bucket.is_sound()) {
                let faults =
                    read_back(bucket, &state, offset..offset + 1).await.unwrap_or_default().1;
                faults.into_iter().for_each(|fault| bucket.note_fault(&broker, group, fault));
            }
        }
    }
}

/// Forgets the faults of objects that were put back, and of partitions that this shard no longer leads.
async fn recheck(broker: Broker) {
    let Some(bucket) = broker.bucket() else { return };
    loop {
        broker.shard().sleep(RECHECK_INTERVALS * bucket.options.interval).await;
        let all = bucket.faults.borrow().clone();
        for (group, faults) in all {
            let partition = broker.partition(group).filter(|it| it.borrow().is_leader());
            let state = partition.and_then(|it| it.borrow().in_bucket());
            for fault in faults {
                let is_gone = match (state, fault.segment) {
                    (None, _) => true,
                    (Some(it), Some(segment)) => {
                        let segment = Entry { base: segment.base.max(it.start), ..segment };
                        matches!(check(bucket.store(), segment, Depth::Batches).await, Ok(None))
                    }
                    (Some(it), None) => {
                        Manifest::segments_within(bucket.store(), &it, it.start..it.segments_end)
                            .await
                            .is_ok()
                    }
                };
                if !is_gone {
                    // One fault keeps the partition inconsistent, and a corrupt object is costly to read.
                    break;
                }
                bucket.forget_fault(group, &fault);
            }
        }
    }
}

impl Bucket {
    pub(super) fn note_fault(&self, broker: &Broker, group: GroupId, fault: Fault) {
        let mut all = self.faults.borrow_mut();
        let known = all.entry(group).or_default();
        if known.len() < FAULTS_MAX && known.iter().all(|it| it.object() != fault.object()) {
            if let Some(found) = broker.image().partition_by_group(group) {
                let (topic, partition) = (&*found.topic.name, found.number);
                tracing::error!(
                    topic,
                    partition,
                    "{}; what the disk has of it is uploaded again",
                    fault.error
                );
            }
            known.push(fault);
        }
    }

    pub(super) fn change_fault(
        &self,
        group: GroupId,
        fault: &Fault,
        change: impl FnOnce(&mut Fault),
    ) {
        let mut all = self.faults.borrow_mut();
        let mut known = all.get_mut(&group).into_iter().flatten();
        known.find(|it| it.object() == fault.object()).map(change);
    }

    pub(super) fn forget_fault(&self, group: GroupId, fault: &Fault) {
        let mut all = self.faults.borrow_mut();
        all.get_mut(&group)
            .into_iter()
            .for_each(|it| it.retain(|it| it.object() != fault.object()));
        all.retain(|_, faults| !faults.is_empty());
    }
}
