//! Uploads the partitions of one shard, from their ends in the catalog to those of a cluster snapshot.
//!
//! A partition with much that is new writes remote segments (`remote_segments.rs`), and all others share packs. Only committed
//! batches are uploaded, and under new names, so an upload that no restore point takes leaves garbage at worst. If the store
//! fails, no further object is begun, and those that are finished count.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::time::Duration;

use backup::format::{PartitionState, Reference};
use backup::{Catalog, Chunk, Error, Object, PackBuilder, PartitionKey};
use bytes::Bytes;
use futures_util::{stream, StreamExt};
use log::{AbortedTransaction, Offset, PartitionLog, ReadError, ReadRequest};
use net::batch::BatchHeader;
use net::rewrite::{gap_batch, is_gap_batch};
use rt::{Instant, Mutation, Semaphore};
use wal::GroupId;

use super::cluster_snapshot::Note;
use super::scrub::LOSS;
use super::Bucket;
use crate::config::ObjectSizes;
use crate::partition::PartitionRef;
use crate::shard::Broker;

/// The partitions that are read, and the remote segments that are under way, at the same time.
const AT_ONCE: usize = 4;
const TIME_MIN: Duration = Duration::from_secs(2);
/// An object may take this long however short the interval is, or the latency of a distant store would keep it small.
const OBJECT_TIME_MIN: Duration = Duration::from_secs(10);
/// The epoch of a state whose packs have gap batches in place of records. No log has it, so the state counts as diverged, and
/// the records are uploaded once `backup.enable` allows it.
const GAP_BATCH_EPOCH: i32 = i32::MAX;

/// What the next restore point is to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub packs: Vec<Reference>,
    /// Only those that have changed.
    pub states: Vec<(GroupId, PartitionState)>,
    pub behind: Vec<Behind>,
}

/// A partition that the restore point does not have up to the cluster snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Behind {
    pub group: GroupId,
    /// An estimate of what is missing.
    pub bytes: u64,
    pub reason: String,
}

/// A restore point names only the first partition that is behind.
pub(crate) fn put_losses_first(behind: &mut [Behind]) {
    if let Some(at) = behind.iter().position(|it| it.reason.contains(LOSS)) {
        behind.swap(0, at);
    }
}

/// For how long an upload begins new objects.
pub(crate) fn time_limit(bucket: &Bucket) -> Duration {
    TIME_MIN.max(2 * bucket.options.interval)
}

pub(super) struct Upload<'a> {
    pub broker: &'a Broker,
    pub bucket: &'a Bucket,
    /// The number of the newest restore point.
    pub born: u64,
    /// The number and the time of the last consistent restore point.
    pub consistent: (u64, i64),
    snapshot_id: u64,
    pub until: Cell<Instant>,
    pub segments: Semaphore,
    pack: RefCell<PackBuilder>,
    /// Where each partition ended before its first run in that pack, and before its first one in a pack that has failed.
    in_pack: RefCell<Ends>,
    in_failed_packs: RefCell<Ends>,
    packs: RefCell<Vec<Reference>>,
    /// The first failure of the store.
    failure: RefCell<Option<Error>>,
}

/// The end offsets of partitions, each with the leader epoch of its last record.
type Ends = BTreeMap<PartitionKey, (i64, i32)>;

/// One partition in an upload.
pub(super) struct Job {
    pub partition: PartitionRef,
    pub log: PartitionLog,
    pub group: GroupId,
    key: PartitionKey,
    pub note: Note,
    /// At the beginning of the upload.
    local_log_start: i64,
    /// `backup.enable`, which holds for the whole upload.
    pub is_backed_up: bool,
    /// It changes only when the objects are under way that make it true.
    pub state: PartitionState,
    fault: Option<String>,
    /// What neither the bucket nor the disk has.
    pub loss: Option<String>,
}

pub(super) enum Failure {
    Store(Error),
    /// It concerns one partition.
    Local(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Store(error)
    }
}

/// Uploads these partitions of this shard.
pub(super) async fn run(
    broker: &Broker,
    bucket: &Bucket,
    snapshot_id: u64,
    catalog: &Catalog,
    groups: Vec<GroupId>,
) -> Result<Report, Error> {
    let shard = broker.shard();
    let (mut jobs, mut report) = plan_jobs(broker, bucket, snapshot_id, catalog, groups).await;
    // If the time is too short for all, it is not always the same ones that wait.
    let first = shard.random() as usize % jobs.len().max(1);
    jobs.rotate_left(first);
    let (until, segments) =
        (Cell::new(shard.now() + time_limit(bucket)), Semaphore::new(AT_ONCE as u64));
    let (pack, in_pack, in_failed_packs, packs, failure) = Default::default();
    let (born, summary) = (catalog.number(), &catalog.summary);
    let consistent = (summary.consistent, summary.consistent_ms);
    let upload = Upload {
        broker,
        bucket,
        born,
        consistent,
        snapshot_id,
        until,
        segments,
        pack,
        in_pack,
        in_failed_packs,
        packs,
        failure,
    };
    bucket.snapshot.borrow_mut().iter_mut().for_each(|it| it.is_uploading |= it.id == snapshot_id);
    upload.all(&mut jobs).await;
    let has_lasted = bucket.snapshot.borrow_mut().take_if(|it| it.id == snapshot_id).is_some();
    let failure = upload.failure.take();
    if let Some(error) =
        failure.clone().filter(|_| shard.is_mutated(Mutation::FailureDiscardsUploads))
    {
        return Err(error);
    }
    if !has_lasted {
        // Compaction was not held back any more.
        return Err(Error::Unavailable("another cycle has begun meanwhile".to_owned()));
    }
    for mut job in jobs {
        if let Some((end, epoch)) = upload.in_failed_packs.borrow().get(&job.key).copied() {
            job.truncate(end, epoch);
        }
        job.keep_only_copies(catalog);
        let stored = catalog.partition(job.key).and_then(|it| it.corrupt);
        upload.store_findings(&mut job, stored);
        // After a fault, the bucket may have other batches than this log.
        let validated_from = job.partition.borrow().producers().validated_from();
        job.state.validated_from = validated_from.filter(|_| job.fault.is_none());
        job.fault =
            job.fault.or_else(|| Some(format!("an upload has failed: {}", failure.as_ref()?)));
        if catalog.partition(job.key) != Some(&job.state) {
            report.states.push((job.group, job.state));
        }
        report.behind.extend(job.behind());
    }
    Ok(Report { packs: upload.packs.take(), ..report })
}

/// The report has the partitions that cannot be uploaded now.
async fn plan_jobs(
    broker: &Broker,
    bucket: &Bucket,
    snapshot_id: u64,
    catalog: &Catalog,
    groups: Vec<GroupId>,
) -> (Vec<Job>, Report) {
    let (shard, mut report, mut jobs) = (broker.shard(), Report::default(), Vec::new());
    let noted = |group| broker.partition(group).zip(bucket.note(snapshot_id, group));
    // A note includes the acknowledged records that this leader's own disk still lacks.
    let applied_by = shard.now() + bucket.options.interval / 4;
    for (partition, note) in groups.iter().copied().filter_map(noted) {
        let applied = partition.borrow_mut().wait_for_data(note.end - 1);
        let _ = shard.timeout_at(applied_by, applied).await;
    }
    for group in groups {
        match noted(group).filter(|(it, note)| it.borrow().high_watermark() >= note.end) {
            Some((partition, note)) => jobs.push(Job::new(partition, note, catalog)),
            None => report.behind.push(Behind {
                group,
                bytes: 0,
                reason: "its replica has gone, or its disk stalls".to_owned(),
            }),
        }
    }
    (jobs, report)
}

impl Upload<'_> {
    async fn all(&self, jobs: &mut [Job]) {
        self.each(jobs, async |job| self.align(job).await).await;
        self.each(jobs, async |job| self.repair(job).await).await;
        self.each(jobs, async |job| self.copy(job).await).await;
        self.until.set(self.broker.shard().now() + self.bucket.options.interval / 4);
        self.each(jobs, async |job| self.tidy(job).await).await;
        self.flush().await;
    }

    /// Work that fails in the store is undone for its partition alone.
    async fn each(&self, jobs: &mut [Job], work: impl AsyncFn(&mut Job) -> Result<(), Failure>) {
        let one = async |(place, job): (usize, &mut Job)| {
            if place % 64 == 0 {
                self.broker.shard().yield_now().await;
            }
            let before = job.state;
            match work(job).await {
                Err(Failure::Store(error)) => {
                    (job.state, job.fault) = (before, Some(error.to_string()));
                    self.note_failure(error);
                }
                Err(Failure::Local(fault)) => job.fault = Some(fault),
                Ok(()) => {}
            }
        };
        let sound = jobs.iter_mut().filter(|job| job.fault.is_none());
        stream::iter(sound.enumerate()).map(&one).buffer_unordered(AT_ONCE).collect().await
    }

    pub(crate) fn has_time(&self) -> bool {
        self.broker.shard().now() < self.until.get()
            && self.bucket.has_snapshot(self.snapshot_id)
            && self.failure.borrow().is_none()
    }

    /// No further object is begun.
    pub(crate) fn note_failure(&self, error: Error) -> Failure {
        Failure::Local(self.failure.borrow_mut().get_or_insert(error).to_string())
    }

    /// Uploads what is new.
    async fn copy(&self, job: &mut Job) -> Result<(), Failure> {
        let (from, end) = (job.state.end, job.note.end);
        if !job.is_backed_up {
            self.pack_gap_batches(job).await;
            return Ok(());
        }
        if from >= end || !self.has_time() {
            return Ok(());
        }
        let (first, _) = self.read(job, from, end).await?;
        let new_bytes =
            f64::from(first.block.bytes) * (end - from) as f64 / (first.block.end - from) as f64;
        let is_much = job.state.packed_bytes as f64 + new_bytes
            >= self.bucket.options.sizes.segment_upload_bytes as f64;
        if is_much && job.state.segments_end < job.note.stable {
            self.upload_segments(job).await?;
            if job.state.segments_end < job.note.stable {
                return Ok(());
            }
        } else {
            self.pack(job, &first).await;
        }
        self.pack_rest(job).await
    }

    /// Gives up what the partition does not have any more.
    async fn align(&self, job: &mut Job) -> Result<(), Failure> {
        let (start, local, diverges) = {
            let it = job.partition.borrow();
            (it.log_start(), it.local_log_start(), it.diverges_from(&job.state))
        };
        if diverges && job.is_backed_up && job.state.epoch != GAP_BATCH_EPOCH {
            tracing::warn!(
                "{}: the bucket has records that the partition has lost, so it is uploaded again",
                job.name()
            );
        }
        let is_stale = start == local && self.may_lack_tombstones(job);
        if start < local {
            let has_wrong =
                if job.is_backed_up { diverges } else { job.state.segments_end > local };
            if has_wrong || job.state.segments_end < local {
                self.keep_below(job, local).await?;
            }
        } else if !job.is_backed_up {
            job.state = PartitionState::empty(job.note.end);
        } else if diverges || is_stale || start < job.state.start {
            job.state = PartitionState::empty(start);
        }
        let state = &mut job.state;
        if state.end <= start {
            *state = PartitionState::empty(start);
        } else if state.segments_end <= start {
            (state.segments_end, state.manifest, state.segments_bytes) = (start, None, 0);
        }
        state.start = state.start.max(start);
        if is_stale {
            state.rewritten_at = self.born;
        }
        Ok(())
    }

    /// Lets a restore keep the offsets of an excluded partition whose older records only the bucket has.
    async fn pack_gap_batches(&self, job: &mut Job) {
        let (state, end) = (job.state, job.note.end);
        // The catalog keeps all packs from the oldest one that a partition needs.
        let is_recent =
            self.age(state.packed_since) < self.bucket.options.sizes.segment_upload_after;
        if state.end == end && state.epoch == GAP_BATCH_EPOCH && is_recent {
            return;
        }
        job.state = state.without_packs();
        while job.state.end < end {
            let offsets = job.state.end..end.min(job.state.end + i64::from(i32::MAX));
            let batch = gap_batch(offsets, job.note.term.0 as i32).bytes;
            let mut chunk = Chunk::of(&[batch]).expect("there is a batch");
            chunk.epoch = GAP_BATCH_EPOCH;
            self.pack(job, &chunk).await;
        }
    }

    pub(crate) async fn pack_rest(&self, job: &mut Job) -> Result<(), Failure> {
        while job.state.end < job.note.end && self.has_time() {
            let (chunk, _) = self.read(job, job.state.end, job.note.end).await?;
            self.pack(job, &chunk).await;
        }
        Ok(())
    }

    async fn pack(&self, job: &mut Job, chunk: &Chunk) {
        let state = &mut job.state;
        if state.segments_end == state.end {
            (state.packed_since, state.packed_bytes) = (self.born, 0);
        }
        self.in_pack.borrow_mut().entry(job.key).or_insert((state.end, state.epoch));
        (state.end, state.epoch) = (chunk.block.end, chunk.epoch);
        state.packed_bytes += u64::from(chunk.block.bytes);
        self.pack.borrow_mut().push(job.key, chunk);
        if self.pack.borrow().bytes() >= self.bucket.object_bytes.get() {
            self.flush().await;
        }
    }

    async fn flush(&self) {
        let Some(pack) = self.pack.take().finish(self.broker.shard(), self.born) else { return };
        let (reference, ends) = (pack.reference, self.in_pack.take());
        self.packs.borrow_mut().push(reference);
        if let Err(error) = send(self.broker.clone(), pack).await {
            self.note_failure(error);
            self.packs.borrow_mut().retain(|it| *it != reference);
            for (key, end) in ends {
                self.in_failed_packs
                    .borrow_mut()
                    .entry(key)
                    .and_modify(|it| *it = end.min(*it))
                    .or_insert(end);
            }
        }
    }

    /// The next block from `from` on, which is below `end`, and the aborted transactions in it.
    pub(crate) async fn read(
        &self,
        job: &Job,
        from: i64,
        end: i64,
    ) -> Result<(Chunk, Vec<AbortedTransaction>), Failure> {
        let max_bytes = self.bucket.options.sizes.block_bytes;
        let request =
            ReadRequest { from: Offset(from), up_to: Offset(end), max_bytes, at_least_one: true };
        let mut read = job.log.read(request).await;
        if read.as_ref().is_ok_and(|it| it.batches.is_empty()) {
            read = job
                .log
                .read(ReadRequest { up_to: job.log.log_end(), max_bytes: 0, ..request })
                .await;
        }
        let mut batches = read.map_err(|error| job.unreadable(&error))?.batches;
        // Retention and compaction make the partition forget aborted transactions, so nothing may come in between.
        let is_gone = Offset(from) < job.log.log_start();
        let Some(first) = batches.first_mut().filter(|_| !is_gone) else {
            return Err(Failure::Local(
                "retention has deleted records during the upload".to_owned(),
            ));
        };
        // The log start may lie within a batch.
        let lowest = if from == job.state.start { 0 } else { from };
        *first = clipped(first, lowest, end)?;
        let chunk = Chunk::of(&batches).expect("there is a batch");
        let aborted = job.partition.borrow().aborted_between(from, chunk.block.end);
        if chunk.block.bytes >= 64 << 10 {
            self.broker.shard().yield_now().await;
        }
        Ok((chunk, aborted))
    }
}

/// Uploads a remote segment or a pack. Objects begin small, and grow as far as the link has proved to carry them, so that
/// restore points are written on a slow link too.
pub(super) async fn send(broker: Broker, object: Object) -> Result<(), Error> {
    let (bucket, shard) =
        (broker.bucket().expect("only a node with a bucket uploads"), broker.shard());
    let (began, bytes) = (shard.now(), object.reference.body().end);
    let outcome = bucket.store().upload(object).await;
    let (took, sizes) = (shard.now().saturating_since(began), bucket.options.sizes);
    let (limit, smallest) = (OBJECT_TIME_MIN.max(time_limit(bucket)), smallest_object(&sizes));
    let size = match bucket.object_bytes.get() {
        size if took > limit => size.min(bytes / 2),
        // A short object may have passed in a burst, and any may have had the link to itself.
        size if outcome.is_ok() && bytes >= smallest => {
            size.max((bytes as f64 * limit.div_duration_f64(took) / AT_ONCE as f64) as u64)
        }
        size => size,
    };
    bucket.object_bytes.set(size.max(smallest).min(sizes.object_bytes));
    outcome.map(drop)
}

/// The size at which one block closes an object.
pub(super) fn smallest_object(sizes: &ObjectSizes) -> u64 {
    sizes.block_bytes.div_ceil(2)
}

/// A batch within these offsets. Each replica has its own gap batches and placeholders, which may reach beyond them.
fn clipped(batch: &Bytes, lowest: i64, end: i64) -> Result<Bytes, Failure> {
    let header = BatchHeader::parse(batch).map_err(|error| Failure::Local(error.to_string()))?;
    let offsets = header.base_offset.max(lowest)..header.next_offset().min(end);
    if offsets == (header.base_offset..header.next_offset()) {
        Ok(batch.clone())
    } else if is_gap_batch(batch) || (header.is_control() && !header.has_producer()) {
        Ok(gap_batch(offsets, header.partition_leader_epoch).bytes)
    } else {
        Err(Failure::Local(format!(
            "the bucket has other batches than the log at offset {}",
            header.base_offset
        )))
    }
}

impl Job {
    fn new(partition: PartitionRef, note: Note, catalog: &Catalog) -> Job {
        let (log, key) = (partition.borrow().log().clone(), partition.borrow().key());
        let state = catalog.partition(key).copied().unwrap_or(PartitionState::empty(0));
        let is_backed_up = partition.borrow().config().is_backed_up;
        Job {
            partition,
            is_backed_up,
            local_log_start: log.log_start().0,
            group: log.identity().owner.group,
            log,
            key,
            note,
            state,
            fault: None,
            loss: None,
        }
    }

    pub(crate) fn name(&self) -> String {
        format!("{}-{}", self.partition.borrow().identity().topic, self.key.1)
    }

    fn unreadable(&self, error: &ReadError) -> Failure {
        self.partition.borrow_mut().note_unreadable(error);
        Failure::Local(error.to_string())
    }

    /// A job may drop remote segments whose records are on the disk. It is undone if local retention
    /// has relied on them meanwhile. Otherwise local retention waits for the next restore point.
    fn keep_only_copies(&mut self, catalog: &Catalog) {
        let mut partition = self.partition.borrow_mut();
        let pending = &mut partition.pending_deletions;
        if std::mem::replace(&mut pending.upload_term, self.note.term) != self.note.term {
            // The next restore point may still be the one with the previous leader's upload.
            pending.point = catalog.number() + 1;
        }
        let Some(old) = catalog.partition(self.key) else { return };
        let needed_start = old.start.max(partition.log_start());
        if self.state.segments_end >= old.segments_end && self.state.start <= needed_start {
            return;
        }
        let has_moved = partition.remote().is_some_and(|it| it.offsets.end > self.local_log_start);
        let pending = &mut partition.pending_deletions;
        if has_moved || pending.local_log_start > (self.note.term, self.local_log_start) {
            self.state = *old;
            self.loss.get_or_insert("local retention has overtaken its upload".to_owned());
        } else {
            pending.point = catalog.number() + 1;
        }
    }

    /// Gives up the packed records from this offset on.
    fn truncate(&mut self, end: i64, epoch: i32) {
        if end <= self.state.segments_end && self.state.segments_end < self.state.end {
            self.state = self.state.without_packs();
        } else if (self.state.segments_end..self.state.end).contains(&end) {
            (self.state.end, self.state.epoch) = (end, epoch);
        }
    }

    fn behind(self) -> Option<Behind> {
        let (missing, start) =
            (self.note.end - self.state.end, self.partition.borrow().log_start());
        let has_gap =
            self.log.remote_start().is_some() && self.state.segments_end < self.log.log_start().0;
        let reason = if let Some(loss) = self.loss {
            loss
        } else if missing > 0 || has_gap {
            self.fault.unwrap_or_else(|| "its upload is behind".to_owned())
        } else if self.log.remote_start().is_some() && start < self.state.start {
            format!(
                "this backup lacks its records below offset {}: set the bucket and the prefix that have them, or \
                 restore them from an earlier point with --point, --topic and --as. Only then give them up with \
                 DeleteRecords",
                self.state.start
            )
        } else {
            return None;
        };
        let kept = (self.log.log_end().0 - self.log.log_start().0).max(1);
        let bytes = self.log.size_bytes() as f64 * missing.clamp(0, kept) as f64 / kept as f64;
        Some(Behind { group: self.group, bytes: bytes as u64, reason })
    }
}
