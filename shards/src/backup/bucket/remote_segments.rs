//! Writes the remote segments of a partition, and keeps compaction in step with them.
//!
//! A restore must not bring deleted keys back. So a tombstone gets its delete horizon only when a remote segment has
//! it. A *remote rewrite* later replaces the remote segments by the compacted log, oldest first, while compaction waits: no
//! tombstone leaves the bucket before the records that it deletes. A topic that was compacted is rewritten once more before
//! its records leave the disks. Compaction does not wait for a backup that is switched off, so a partition is uploaded
//! again after a pause in which it can have lost tombstones.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use backup::format::{Entry, Manifest, PartitionState};
use backup::{Error, SegmentBuilder};
use log::Offset;
use rt::{Instant, Mutation};
use wal::{GroupId, Term};

use super::upload::{self, Failure, Job, Upload};
use super::Bucket;
use crate::partition::Partition;
use crate::shard::feature::CompactionBounds;
use crate::shard::Broker;

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_shards::backup::bucket::sealing";

/// A compacted partition is rewritten when the bucket has twice its size, and after this many times `segment_upload_after` if the
/// bucket has more at all.
const REWRITE_AFTER_UPLOADS: u32 = 24;
/// One step of a remote rewrite replaces about this many remote segments.
const REWRITTEN_AT_ONCE: u64 = 4;
/// A remote rewrite or a cluster snapshot is given up after this time, and ten intervals, without progress.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Fewer intervals without a consistent restore point are no pause of the backup.
const PAUSE_INTERVALS: u32 = 3;

#[derive(Clone, Copy)]
pub(super) struct RemoteRewrite {
    term: Term,
    /// Remote segments that were born before this restore point are still to be replaced.
    began: u64,
    until: Instant,
}

/// Remote segments that were written, and what has stopped them early.
pub(super) struct Written {
    entries: Vec<Entry>,
    /// Of the last batch.
    epoch: i32,
    outcome: Result<(), Failure>,
}

impl Written {
    pub(crate) fn whole(self) -> Result<Vec<Entry>, Failure> {
        self.outcome.map(|()| self.entries)
    }
}

impl Upload<'_> {
    /// Moves the end of the remote segments towards the last stable offset.
    pub(crate) async fn upload_segments(&self, job: &mut Job) -> Result<(), Failure> {
        let mut manifest = self.manifest(job, false).await?;
        let Written { entries, epoch, outcome } =
            self.write(job, job.state.segments_end..job.note.stable, true).await;
        let Some(segments_end) = entries.last().map(|entry| entry.end) else { return outcome };
        let bytes: u64 = entries.iter().map(|entry| entry.bytes).sum();
        manifest.segments.extend(entries);
        self.save(job, manifest).await?;
        let state = &mut job.state;
        (state.segments_end, state.packed_bytes) =
            (segments_end, state.packed_bytes.saturating_sub(bytes));
        if segments_end >= state.end {
            (state.end, state.epoch, state.packed_bytes) = (segments_end, epoch, 0);
        }
        outcome
    }

    /// What can wait: uploads as remote segments what has been in packs for long or is waited for, and rewrites remote segments.
    pub(crate) async fn tidy(&self, job: &mut Job) -> Result<(), Failure> {
        if !self.has_time() || !job.is_backed_up || job.state.end < job.note.end {
            return Ok(());
        }
        // Partitions that were created together do not upload their remote segments together.
        let share = 0.5 + (job.group.0.wrapping_mul(618) % 1000) as f64 / 1000.0;
        let is_old = self.age(job.state.packed_since)
            >= self.bucket.options.sizes.segment_upload_after.mul_f64(share);
        let is_awaited = self.bucket.awaiting_segment_upload.borrow_mut().remove(&job.group)
            || job.log.compacted().clean.0 > job.state.segments_end;
        if (is_old || is_awaited) && job.state.segments_end < job.note.stable {
            let uploaded = self.upload_segments(job).await;
            if uploaded.is_ok() && is_old && job.state.segments_end == job.note.stable {
                self.pack_again(job).await?;
            }
            uploaded?;
        }
        self.rewrite_remote_segments(job).await
    }

    /// A partition that always has an open transaction would otherwise keep all packs.
    async fn pack_again(&self, job: &mut Job) -> Result<(), Failure> {
        let before = job.state;
        job.state.end = before.segments_end;
        let outcome = self.pack_rest(job).await;
        if job.state.end < before.end {
            job.state = before;
        }
        outcome
    }

    async fn rewrite_remote_segments(&self, job: &mut Job) -> Result<(), Failure> {
        let Some(began) = self.continue_rewrite(job) else { return Ok(()) };
        let mut manifest = self.manifest(job, true).await?;
        let clean = job.log.compacted().clean.0;
        let is_due = |entry: &Entry| entry.object.born < began && entry.base < clean;
        while let Some(first) =
            manifest.segments.iter().position(is_due).filter(|_| self.has_time())
        {
            let (mut bytes, bytes_max) =
                (0, REWRITTEN_AT_ONCE * self.bucket.options.sizes.object_bytes);
            let belongs = |entry: &&Entry| {
                let has_space = bytes < bytes_max;
                bytes += entry.bytes;
                has_space && is_due(entry)
            };
            let count = manifest.segments[first..].iter().take_while(belongs).count();
            let offsets = manifest.segments[first].base.max(job.state.start)
                ..manifest.segments[first + count - 1].end;
            let entries = self.write(job, offsets, false).await.whole()?;
            if !self.bucket.remote_rewrites.borrow().contains_key(&job.group) {
                // It has taken so long that compaction has gone on.
                return Ok(());
            }
            manifest.segments.splice(first..first + count, entries);
        }
        let is_done = !manifest.segments.iter().any(is_due);
        self.save(job, manifest).await?;
        if is_done {
            self.bucket.remote_rewrites.borrow_mut().remove(&job.group);
            job.state.rewritten_at = self.born;
            self.bucket.rewritten_at.borrow_mut().insert(job.group, self.born);
        }
        Ok(())
    }

    /// Begins a remote rewrite if one is due. Returns the restore point at which the one that is under way has begun.
    fn continue_rewrite(&self, job: &Job) -> Option<u64> {
        let (state, mut remote_rewrites) = (&job.state, self.bucket.remote_rewrites.borrow_mut());
        let running =
            remote_rewrites.remove(&job.group).filter(|rewrite| rewrite.term == job.note.term);
        let config = job.partition.borrow().config().clone();
        let is_awaited =
            config.tiered_storage.is_enabled && !self.bucket.is_rewritten(job.group, state);
        let is_compacted =
            (config.cleanup.compact || is_awaited) && job.log.remote_start().is_none();
        let has_all = (state.start + 1..=state.segments_end).contains(&job.log.compacted().clean.0);
        if !is_compacted || !has_all || self.bucket.compacting.borrow().1.contains(&job.group) {
            return None;
        }
        let (local, is_late) = (
            job.log.size_bytes(),
            self.age(state.rewritten_at)
                >= self.bucket.options.sizes.segment_upload_after * REWRITE_AFTER_UPLOADS,
        );
        let is_due = is_awaited
            || state.segments_bytes > 2 * local
            || (is_late && state.segments_bytes + state.packed_bytes > local);
        let began = running.map(|rewrite| rewrite.began).or(is_due.then_some(self.born))?;
        let until = self.broker.shard().now() + self.bucket.timeout();
        remote_rewrites.insert(job.group, RemoteRewrite { term: job.note.term, began, until });
        Some(began)
    }

    /// Whether compaction can have removed tombstones that no remote segment has. It is true once for each pause.
    pub(crate) fn may_lack_tombstones(&self, job: &Job) -> bool {
        let (shard, (restore_point, time_ms)) = (self.broker.shard(), self.consistent);
        let kept_ms = job.partition.borrow().config().compaction.delete_retention_ms;
        let usual_ms = (PAUSE_INTERVALS * self.bucket.options.interval).as_millis() as i64;
        job.log.compacted().clean.0 > job.state.segments_end
            && job.state.rewritten_at < restore_point
            && shard.wall_ms().saturating_sub(time_ms) > kept_ms.max(usual_ms)
            && !shard.is_mutated(Mutation::TombstoneBeforeBackup)
    }

    /// Makes the local log start the end of all that the bucket has of a partition.
    pub(crate) async fn keep_below(&self, job: &mut Job, local: i64) -> Result<(), Failure> {
        let mut manifest = self.manifest(job, true).await?;
        manifest.segments.retain(|entry| entry.base < local);
        if let Some(last) = manifest.segments.last().filter(|last| last.end < local) {
            // While no restore point is consistent, the remote segments of the missing records are not garbage-collected.
            return Err(Failure::Local(format!(
                "this backup lacks its records from offset {} to {local}: if the prefix has changed, set the old one \
                 again. Otherwise restore them from an earlier point with --point, --topic and --as, and only then give \
                 up those below {local} with DeleteRecords",
                last.end
            )));
        }
        manifest.segments.iter_mut().for_each(|entry| entry.end = entry.end.min(local));
        let start = if manifest.segments.is_empty() { local } else { job.state.start };
        job.state = PartitionState { start, ..PartitionState::empty(local) };
        Ok(self.save(job, manifest).await?)
    }

    /// If the manifest is lost, the partition is uploaded again, unless the bucket has the only copy of some records.
    pub(crate) async fn manifest(&self, job: &mut Job, is_flat: bool) -> Result<Manifest, Failure> {
        let (store, state) = (self.bucket.store(), job.state);
        let load = async {
            let mut manifest = Manifest::load(store, &state).await?;
            if is_flat {
                manifest.flatten(store, state.start).await?;
            }
            Ok::<_, Error>(manifest)
        };
        match load.await {
            Err(error) if error.is_loss() && job.log.remote_start().is_some() => {
                Err(Failure::Local(format!(
                    "{error}: put that object back, or give up the records below offset {} with DeleteRecords",
                    job.log.log_start().0
                )))
            }
            Err(error) if error.is_loss() => {
                tracing::error!(
target: LOG_TARGET,
                    "{}: {error}; what the disks have of the partition is uploaded again",
                    job.name()
                );
                job.state = PartitionState::empty(job.log.log_start().0);
                Err(Failure::Local(error.to_string()))
            }
            loaded => Ok(loaded?),
        }
    }

    pub(crate) async fn save(&self, job: &mut Job, manifest: Manifest) -> Result<(), Error> {
        manifest
            .save(
                &self.bucket.store().persistent(),
                self.born,
                self.bucket.options.sizes.page_entries,
                &mut job.state,
            )
            .await
    }

    /// Uploads remote segments with these offsets, up to the first one that fails. If it `may_stop`, it does when the
    /// time is over.
    pub(crate) async fn write(
        &self,
        job: &Job,
        mut offsets: Range<i64>,
        may_stop: bool,
    ) -> Written {
        let (shard, mut uploads) = (self.broker.shard(), Vec::new());
        let mut written = Written { entries: Vec::new(), epoch: -1, outcome: Ok(()) };
        let (mut epoch, failed) = (-1, Rc::new(Cell::new(false)));
        while !offsets.is_empty() && written.outcome.is_ok() {
            let permit = self.segments.acquire(1).await;
            let has_time = self.has_time() && self.bucket.upload_at.get() < self.until.get();
            if failed.get() || (may_stop && !has_time) {
                break;
            }
            shard.sleep_until(self.bucket.upload_at.get()).await;
            let mut builder = SegmentBuilder::default();
            while !offsets.is_empty() && builder.bytes() < self.bucket.object_bytes.get() {
                match self.read(job, offsets.start, offsets.end).await {
                    Ok((chunk, aborted)) => {
                        (offsets.start, epoch) = (chunk.block.end, chunk.epoch);
                        builder.push(chunk, aborted);
                    }
                    Err(failure) => {
                        written.outcome = Err(failure);
                        break;
                    }
                }
            }
            let Some((object, entry)) = builder.finish(shard, self.born) else { break };
            self.pay(entry.bytes);
            let (sending, failed) = (upload::send(self.broker.clone(), object), failed.clone());
            let sent = async move {
                let (_permit, sent) = (permit, sending.await);
                failed.set(failed.get() || sent.is_err());
                sent
            };
            uploads.push((entry, epoch, shard.spawn(sent)));
        }
        for (entry, epoch, upload) in uploads {
            if let Err(error) = upload.await {
                written.outcome = Err(self.note_failure(error));
                break;
            }
            written.entries.push(entry);
            written.epoch = epoch;
        }
        written
    }

    /// The rate allows a burst of one interval.
    fn pay(&self, bytes: u64) {
        let (shard, options) = (self.broker.shard(), &self.bucket.options);
        let Some(rate) = options.upload_bytes_per_s else { return };
        let cost = Duration::from_secs_f64(bytes as f64 / rate as f64);
        self.bucket.upload_at.pay(shard.now(), cost);
    }

    /// About the time since a restore point.
    pub(crate) fn age(&self, restore_point: u64) -> Duration {
        self.bucket.options.interval
            * u32::try_from(self.born.saturating_sub(restore_point)).unwrap_or(u32::MAX)
    }
}

impl Bucket {
    /// None while the remote segments of the partition are rewritten.
    pub(super) fn admit_compaction(
        &self,
        broker: &Broker,
        partition: &Partition,
    ) -> Option<CompactionBounds> {
        let (group, all) = (partition.identity().owner.group, Offset(i64::MAX));
        self.remote_rewrites.borrow_mut().retain(|_, rewrite| broker.shard().now() < rewrite.until);
        if self.remote_rewrites.borrow().contains_key(&group) {
            return None;
        }
        let (compaction_passes, groups) = &mut *self.compacting.borrow_mut();
        *compaction_passes += 1;
        groups.insert(group);
        self.rewritten_at.borrow_mut().remove(&group);
        // No upload follows a cluster snapshot whose driver has gone.
        let is_stale = |began: Instant| began + self.timeout() < broker.shard().now();
        self.snapshot
            .borrow_mut()
            .take_if(|snapshot| !snapshot.is_uploading && is_stale(snapshot.began));
        let noted = self
            .snapshot
            .borrow()
            .as_ref()
            .and_then(|snapshot| snapshot.notes.get(&group).map(|note| Offset(note.stable)));
        let segments_end = match partition.in_bucket().filter(|_| partition.remote().is_none()) {
            _ if broker.shard().is_mutated(Mutation::TombstoneBeforeBackup) => all,
            state => Offset(state.map_or(0, |state| state.segments_end)),
        };
        Some(CompactionBounds { stable: noted.unwrap_or(all), segments_end })
    }

    /// For how long compaction waits for a remote rewrite or an upload that makes no progress.
    fn timeout(&self) -> Duration {
        REWRITE_TIMEOUT + 10 * self.options.interval
    }

    /// Whether these remote segments are known to have nothing that compaction has removed.
    pub(super) fn is_rewritten(&self, group: GroupId, state: &PartitionState) -> bool {
        self.rewritten_at.borrow().get(&group) == Some(&state.rewritten_at)
    }

    /// Has the next upload write a remote segment of this partition, however short.
    pub(super) fn request_segment_upload(&self, group: GroupId) {
        self.awaiting_segment_upload.borrow_mut().insert(group);
    }
}
