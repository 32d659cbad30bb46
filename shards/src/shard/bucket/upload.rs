//! Uploads the partitions of one shard, from their ends in the catalog to those of a cut.
//!
//! A partition with much that is new writes remote segments (`sealing.rs`), and all others share packs. Only committed
//! batches are uploaded, and under new names, so an upload that no point takes leaves garbage at worst. If the store
//! fails, nothing of this upload counts.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use backup::format::{PartitionState, Reference};
use backup::{Catalog, Chunk, Error, PackBuilder, PartitionKey};
use bytes::Bytes;
use futures_util::{stream, StreamExt, TryStreamExt};
use log::{AbortedTransaction, Offset, PartitionLog, ReadError, ReadRequest};
use net::batch::BatchHeader;
use net::rewrite::{filler, is_filler};
use rt::{Instant, Semaphore};
use wal::GroupId;

use super::cut::Note;
use super::Bucket;
use crate::partition::PartitionRef;
use crate::shard::Broker;

/// The partitions that are read, and the remote segments that are under way, at the same time.
const AT_ONCE: usize = 4;
const TIME_MIN: Duration = Duration::from_secs(2);

/// What the next point is to say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Report {
    pub packs: Vec<Reference>,
    /// Only those that have changed.
    pub states: Vec<(GroupId, PartitionState)>,
    pub behind: Vec<Behind>,
}

/// A partition that the point does not have up to the cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Behind {
    pub group: GroupId,
    /// An estimate of what is missing.
    pub bytes: u64,
    pub reason: String,
}

/// For how long an upload begins new objects.
pub(crate) fn time_limit(bucket: &Bucket) -> Duration {
    TIME_MIN.max(2 * bucket.options.interval)
}

pub(super) struct Upload<'a> {
    pub broker: &'a Broker,
    pub bucket: &'a Bucket,
    /// The number of the newest point.
    pub born: u64,
    /// The number and the time of the last consistent point.
    pub consistent: (u64, i64),
    cut: u64,
    pub until: Cell<Instant>,
    pub segments: Semaphore,
    pack: RefCell<PackBuilder>,
    packs: RefCell<Vec<Reference>>,
}

/// One partition in an upload.
pub(super) struct Job {
    pub partition: PartitionRef,
    pub log: PartitionLog,
    pub group: GroupId,
    key: PartitionKey,
    pub note: Note,
    /// It changes only when the objects are under way that make it true.
    pub state: PartitionState,
    fault: Option<String>,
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
    cut: u64,
    catalog: &Catalog,
    groups: Vec<GroupId>,
) -> Result<Report, Error> {
    let (shard, mut report, mut jobs) = (broker.shard(), Report::default(), Vec::new());
    for group in groups {
        match broker.partition(group).zip(bucket.note(cut, group)) {
            Some((partition, note)) => jobs.push(Job::new(partition, note, catalog)),
            None => report.behind.push(Behind {
                group,
                bytes: 0,
                reason: "its replica has gone".to_owned(),
            }),
        }
    }
    // If the time is too short for all, it is not always the same ones that wait.
    let first = shard.random() as usize % jobs.len().max(1);
    jobs.rotate_left(first);
    let (until, segments) =
        (Cell::new(shard.now() + time_limit(bucket)), Semaphore::new(AT_ONCE as u64));
    let (pack, packs) = Default::default();
    let (born, summary) = (catalog.number(), &catalog.summary);
    let consistent = (summary.consistent, summary.consistent_ms);
    let upload = Upload { broker, bucket, born, consistent, cut, until, segments, pack, packs };
    let outcome = upload.all(&mut jobs).await;
    let has_lasted = bucket.cut.borrow_mut().take_if(|it| it.id == cut).is_some();
    outcome?;
    if !has_lasted {
        // Compaction was not held back any more.
        return Err(Error::Unavailable("another cycle has begun meanwhile".to_owned()));
    }
    for job in jobs {
        if catalog.partition(job.key) != Some(&job.state) {
            report.states.push((job.group, job.state));
        }
        report.behind.extend(job.behind());
    }
    Ok(Report { packs: upload.packs.take(), ..report })
}

impl Upload<'_> {
    async fn all(&self, jobs: &mut [Job]) -> Result<(), Error> {
        self.each(jobs, async |job| self.copy(job).await).await?;
        self.until.set(self.broker.shard().now() + self.bucket.options.interval / 4);
        self.each(jobs, async |job| self.tidy(job).await).await?;
        self.flush().await
    }

    async fn each(
        &self,
        jobs: &mut [Job],
        work: impl AsyncFn(&mut Job) -> Result<(), Failure>,
    ) -> Result<(), Error> {
        let one = async |(place, job): (usize, &mut Job)| {
            if place % 64 == 0 {
                self.broker.shard().yield_now().await;
            }
            match work(job).await {
                Err(Failure::Store(error)) => return Err(error),
                Err(Failure::Local(fault)) => job.fault = Some(fault),
                Ok(()) => {}
            }
            Ok(())
        };
        let sound = jobs.iter_mut().filter(|job| job.fault.is_none());
        stream::iter(sound.enumerate()).map(&one).buffer_unordered(AT_ONCE).try_collect().await
    }

    pub fn has_time(&self) -> bool {
        self.broker.shard().now() < self.until.get() && self.bucket.has_cut(self.cut)
    }

    /// Uploads what is new.
    async fn copy(&self, job: &mut Job) -> Result<(), Failure> {
        self.align(job).await?;
        let (from, end) = (job.state.end, job.note.end);
        if from >= end || !self.has_time() {
            return Ok(());
        }
        let (first, _) = self.read(job, from, end).await?;
        let new_bytes =
            f64::from(first.block.bytes) * (end - from) as f64 / (first.block.end - from) as f64;
        let is_much = job.state.packed_bytes as f64 + new_bytes
            >= self.bucket.options.sizes.seal_bytes as f64;
        if is_much && job.state.sealed < job.note.stable {
            self.seal(job).await?;
            if job.state.sealed < job.note.stable {
                return Ok(());
            }
        } else {
            self.pack(job, &first).await?;
        }
        self.pack_rest(job).await
    }

    /// Gives up what the partition does not have any more.
    async fn align(&self, job: &mut Job) -> Result<(), Failure> {
        let (start, local, diverges, is_backed_up) = {
            let it = job.partition.borrow();
            (
                it.log_start(),
                it.local_start(),
                it.diverges_from(&job.state),
                it.config().is_backed_up,
            )
        };
        if diverges && is_backed_up {
            tracing::warn!(
                "{}: the bucket has records that the partition has lost, so it is uploaded again",
                job.name()
            );
        }
        let is_stale = start == local && self.may_lack_tombstones(job);
        if start < local {
            if diverges || job.state.sealed < local {
                self.keep_below(job, local).await?;
            }
        } else if !is_backed_up {
            job.state = PartitionState::empty(job.note.end);
        } else if diverges || is_stale || start < job.state.start {
            job.state = PartitionState::empty(start);
        }
        let state = &mut job.state;
        if state.end <= start {
            *state = PartitionState::empty(start);
        } else if state.sealed <= start {
            (state.sealed, state.manifest, state.sealed_bytes) = (start, None, 0);
        }
        state.start = state.start.max(start);
        if is_stale {
            state.swept = self.born;
        }
        Ok(())
    }

    pub async fn pack_rest(&self, job: &mut Job) -> Result<(), Failure> {
        while job.state.end < job.note.end && self.has_time() {
            let (chunk, _) = self.read(job, job.state.end, job.note.end).await?;
            self.pack(job, &chunk).await?;
        }
        Ok(())
    }

    async fn pack(&self, job: &mut Job, chunk: &Chunk) -> Result<(), Error> {
        let state = &mut job.state;
        if state.sealed == state.end {
            (state.packed_since, state.packed_bytes) = (self.born, 0);
        }
        (state.end, state.epoch) = (chunk.block.end, chunk.epoch);
        state.packed_bytes += u64::from(chunk.block.bytes);
        self.pack.borrow_mut().push(job.key, chunk);
        if self.pack.borrow().bytes() >= self.bucket.options.sizes.object_bytes {
            self.flush().await?;
        }
        Ok(())
    }

    async fn flush(&self) -> Result<(), Error> {
        let Some(pack) = self.pack.take().finish(self.broker.shard(), self.born) else {
            return Ok(());
        };
        self.packs.borrow_mut().push(pack.reference);
        self.bucket.store().upload(pack).await.map(drop)
    }

    /// The next block from `from` on, which is below `end`, and the aborted transactions in it.
    pub async fn read(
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

/// A batch within these offsets. Each replica has its own fillers and placeholders, which may reach beyond them.
fn clipped(batch: &Bytes, lowest: i64, end: i64) -> Result<Bytes, Failure> {
    let header = BatchHeader::parse(batch).map_err(|error| Failure::Local(error.to_string()))?;
    let offsets = header.base_offset.max(lowest)..header.next_offset().min(end);
    if offsets == (header.base_offset..header.next_offset()) {
        Ok(batch.clone())
    } else if is_filler(batch) || (header.is_control() && !header.has_producer()) {
        Ok(filler(offsets, header.partition_leader_epoch).bytes)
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
        Job { partition, group: log.identity().owner.group, log, key, note, state, fault: None }
    }

    pub fn name(&self) -> String {
        format!("{}-{}", self.partition.borrow().identity().topic, self.key.1)
    }

    fn unreadable(&self, error: &ReadError) -> Failure {
        self.partition.borrow_mut().note_unreadable(error);
        Failure::Local(error.to_string())
    }

    fn behind(self) -> Option<Behind> {
        let (missing, start) =
            (self.note.end - self.state.end, self.partition.borrow().log_start());
        let has_gap =
            self.log.remote_start().is_some() && self.state.sealed < self.log.log_start().0;
        let reason = if missing > 0 || has_gap {
            self.fault.unwrap_or_else(|| "its upload is behind".to_owned())
        } else if self.log.remote_start().is_some() && start < self.state.start {
            format!(
                "this backup lacks its records below offset {}: set the bucket and the prefix that have them, or give \
                 them up with DeleteRecords",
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
