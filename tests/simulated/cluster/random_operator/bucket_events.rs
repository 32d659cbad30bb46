//! What happens to the bucket: faults of the store, lost objects, other writers, and changes of its place.

use std::time::Duration;

use backup::format::{Kind as ObjectKind, SegmentHead};
use rt::sim::{Bucket, BucketFaults, CrashKind};

use super::bucket::{flipped, restore_elsewhere, write, Acknowledged, LOCAL_RECORDS, SIGN};
use super::kinds::Kind;
use super::{Operator, SECOND_DISK};
use crate::cluster::ground::Cluster;

impl Operator {
    pub(super) fn disturb_bucket(&mut self, kind: Kind, bucket: &Bucket) -> Result<(), String> {
        self.note(format!("{kind:?}"));
        match kind {
            Kind::StoreTrouble => self.trouble_store(bucket),
            Kind::LostObject => self.lose_object(bucket),
            Kind::CopiedCluster => self.copy_cluster(bucket)?,
            Kind::Takeover => {
                let seed = self.stage.cluster.sim.random();
                let (staging, _) = restore_elsewhere(
                    seed,
                    bucket,
                    "take_over=true&accept_loss=true",
                    self.mutation,
                );
                write_for_a_while(&staging);
            }
            Kind::MovedPrefix => self.move_prefix(bucket)?,
            Kind::UnmountedBucket => self.unmount(bucket)?,
            _ => unreachable!("{kind:?} does not concern the bucket"),
        }
        if self.stage.below(0, 2) == 0 {
            self.restart_all();
        }
        Ok(())
    }

    /// A node that runs knows more than its disk and the bucket say.
    fn restart_all(&self) {
        self.note("all nodes restart");
        self.nodes().into_iter().for_each(|node| self.stage.cluster.crash(node, CrashKind::Kill));
        self.stage.restart_stopped();
    }

    fn trouble_store(&self, bucket: &Bucket) {
        let (stage, mut faults) = (&self.stage, BucketFaults::default());
        let chance = || stage.below(0, 120);
        match stage.below(0, 5) {
            0 => faults.stalls = [20, 1000][stage.below(0, 1) as usize],
            1 => faults.has_expired_credentials = true,
            2 => faults.upload_bytes_per_s = stage.below(1_000, 40_000),
            3 => {
                faults.throttle =
                    Some((stage.below(10_000, 100_000), Duration::from_secs(stage.below(1, 12))))
            }
            _ => {
                (faults.refusals, faults.lost_responses) = (chance(), chance());
                (faults.late_writes, faults.bad_reads) = (chance(), chance());
            }
        }
        (faults.page_names, faults.limits_names) =
            (stage.below(0, 20) as usize, stage.below(0, 1) == 0);
        self.note(format!("{faults:?}"));
        bucket.set_faults(faults);
    }

    /// An object is deleted or corrupted. It is put back in the end only if the disks may lack its records.
    fn lose_object(&mut self, bucket: &Bucket) {
        let objects = bucket.objects();
        let is_tiered = |key: &str| {
            key.starts_with("segments/") && String::from_utf8_lossy(&objects[key]).contains(SIGN)
        };
        let directory = ["segments/", "packs/", "metadata/", "points/", "tiered", "tiered"]
            [self.stage.below(0, 5) as usize];
        let keys = objects
            .keys()
            .filter(|key| key.starts_with(directory) || (directory == "tiered" && is_tiered(key)));
        let Some(key) = self.pick(&keys.rev().take(2).collect::<Vec<_>>()) else { return };
        let head =
            ObjectKind::Segment.open(&objects[key]).and_then(|(head, _)| SegmentHead::decode(head));
        let end = self.tiered.borrow().keys().last().copied().unwrap_or_default();
        let is_on_disk = head.is_ok_and(|head| head.blocks[0].base > end - LOCAL_RECORDS);
        if is_tiered(key) && !is_on_disk {
            self.only_copies.entry(key.clone()).or_insert(objects[key].clone());
        }
        // A second flip would put it right.
        let is_deleted = self.stage.below(0, 1) == 0 || !self.flipped_objects.insert(key.clone());
        self.note(format!("{key} is lost; deleted: {is_deleted}, on the disks: {is_on_disk}"));
        bucket.tamper(key, (!is_deleted).then(|| flipped(&objects[key])));
    }

    /// Copies of all disks start in another simulation, at once or as the disks of a moment ago.
    fn copy_cluster(&mut self, bucket: &Bucket) -> Result<(), String> {
        let (cluster, nodes) = (&self.stage.cluster, self.stage.nodes);
        let images = |node| {
            Vec::from_iter(cluster.disks(node).iter().map(|it| it.after(CrashKind::Kill, 0)))
        };
        let images: Vec<_> = (1..=nodes).map(images).collect();
        let mut known = bucket.objects();
        // One restore point may have been under way.
        let mut has_new_restore_points = || {
            let before = std::mem::replace(&mut known, bucket.objects());
            known
                .keys()
                .filter(|key| key.starts_with("points/") && !before.contains_key(*key))
                .count()
                > 1
        };
        self.stage.run_for(0, 8_000 * self.stage.below(0, 1))?;
        let is_stale = has_new_restore_points();
        let (settings, times) = (self.settings.clone(), vec![Duration::ZERO; nodes]);
        let copy = Cluster::with_network(cluster.sim.random(), &times, false, move |node, _| {
            settings.borrow().of(node)
        });
        self.mutation.inspect(|it| copy.sim.mutate(*it));
        for (node, images) in (1..).zip(images) {
            let id = copy.node(node);
            copy.sim.disk(id).replace(&images[0]);
            images
                .get(1)
                .into_iter()
                .for_each(|image| copy.sim.disk_at(id, SECOND_DISK).replace(image));
            self.settings
                .borrow()
                .hosts
                .get(&node)
                .into_iter()
                .for_each(|host| copy.sim.set_name(host, Some(id)));
            if cluster.is_dead(node) {
                copy.crash(node, CrashKind::Kill);
            }
        }
        write_for_a_while(&copy);
        match is_stale && has_new_restore_points() {
            true => Err("FOREIGN: an old copy of the cluster writes to its backup".to_owned()),
            false => Ok(()),
        }
    }

    /// The nodes get an empty prefix, and the objects are copied there only later.
    fn move_prefix(&mut self, old: &Bucket) -> Result<(), String> {
        let new = Bucket::with_prefix(&self.stage.cluster.sim.random().to_string());
        self.settings.borrow_mut().bucket = Some(new.clone());
        self.restart_all();
        self.stage.run_for(3_000, 12_000)?;
        let there = new.objects();
        let missing = old.objects().into_iter().filter(|(key, _)| !there.contains_key(key));
        missing.for_each(|(key, bytes)| new.tamper(&key, Some(bytes)));
        Ok(())
    }

    /// The mount hides whatever was written to the mount point.
    fn unmount(&mut self, bucket: &Bucket) -> Result<(), String> {
        let hide = || {
            bucket
                .objects()
                .into_iter()
                .inspect(|(key, _)| bucket.tamper(key, None))
                .collect::<Vec<_>>()
        };
        let objects = hide();
        if self.stage.below(0, 1) == 0 {
            self.restart_all();
        }
        self.stage.run_for(500, 12_000)?;
        self.beneath_mount.extend(hide());
        objects.into_iter().for_each(|(key, bytes)| bucket.tamper(&key, Some(bytes)));
        Ok(())
    }
}

/// Another cluster gets its own records for the tiered topic. The first one stands still meanwhile.
fn write_for_a_while(other: &Cluster) {
    other.begin_client(|client| async move {
        loop {
            write(&client, &Acknowledged::default()).await;
            client.shard.sleep(Duration::from_millis(50)).await;
        }
    });
    other.sim.run_for(Duration::from_secs(9));
}
