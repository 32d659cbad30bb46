//! Replaces the remote segments that the bucket has lost, as far as the disk still has their records.
//!
//! What the disk lacks too stays in the manifest, because the object may be put back. No restore point is consistent until then,
//! or until the log start has passed it.

use backup::format::{Entry, Manifest, PartitionState};

use super::scrub::{Fault, LOSS};
use super::upload::{Failure, Job, Upload};

impl Upload<'_> {
    pub(crate) async fn repair(&self, job: &mut Job) -> Result<(), Failure> {
        let faults = self.bucket.faults.borrow().get(&job.group).cloned().unwrap_or_default();
        let (local, has_remote) = (job.log.log_start().0, job.log.remote_start().is_some());
        // Newer remote segments of a compacted log would lack the tombstones for the older ones.
        let is_compacted = job.log.compacted().clean.0 > local;
        let manifest = job.state.manifest;
        for fault in faults {
            let is_past = manifest.is_none()
                || fault.repaired_in.is_some_and(|it| Some(it) != manifest)
                || fault.segment.is_some_and(|it| it.end <= job.state.start);
            if is_past {
                self.bucket.forget_fault(job.group, &fault);
                continue;
            }
            let is_lost = match fault.segment {
                Some(_) if fault.is_final => true,
                Some(segment) if has_remote || !is_compacted => {
                    self.replace(job, segment).await.inspect_err(|_| {
                        job.loss = Some(format!(
                            "{LOSS} records that cannot be uploaded again yet ({})",
                            fault.error
                        ));
                    })?
                }
                None if has_remote => true,
                _ => {
                    job.state = PartitionState::empty(local);
                    false
                }
            };
            match is_lost {
                true => self.keep(job, &fault),
                false if job.state.manifest == manifest => {
                    self.bucket.forget_fault(job.group, &fault)
                }
                false => {
                    self.bucket.change_fault(job.group, &fault, |it| it.repaired_in = manifest)
                }
            }
        }
        Ok(())
    }

    /// Uploads the part of a segment that is on the disk. Returns whether an earlier part remains.
    async fn replace(&self, job: &mut Job, lost: Entry) -> Result<bool, Failure> {
        let mut manifest: Manifest = self.manifest(job, true).await?;
        let Some(at) = manifest.segments.iter().position(|it| it.object == lost.object) else {
            return Ok(false);
        };
        let (old, local) = (manifest.segments[at], job.log.log_start().0);
        let first = old.base.max(job.state.start);
        let rest = (first < local).then_some(Entry { end: local.min(old.end), ..old });
        if local < old.end {
            let new = self.write(job, first.max(local)..old.end, false).await.whole()?;
            manifest.segments.splice(at..=at, rest.into_iter().chain(new));
            self.save(job, manifest).await?;
        }
        Ok(rest.is_some())
    }

    fn keep(&self, job: &mut Job, fault: &Fault) {
        let local = job.log.log_start().0;
        let (base, end) = fault.segment.map_or((0, local), |it| (it.base, it.end.min(local)));
        self.bucket.change_fault(job.group, fault, |known| {
            known.is_final = true;
            known.segment.iter_mut().for_each(|it| it.end = end);
        });
        job.loss.get_or_insert(format!(
            "{LOSS} the only copy of offsets {} to {} ({}): put that object back, or give up the records below \
             offset {end} with DeleteRecords",
            base.max(job.state.start),
            end - 1,
            fault.error,
        ));
    }
}
