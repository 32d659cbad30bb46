//! The cluster's bucket, a tiered topic, and what must hold for both when the faults have ended.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use backup::format::{Summary, HEADER_BYTES};
use backup::replay::Depth;
use backup::{history, verify, Store};
use bytes::Bytes;
use net::batch::Batch;
use net::builder::BatchBuilder;
use rt::sim::{Bucket, BucketFaults, SimOptions, Simulation};
use rt::Mutation;
use shards::config::{BucketOptions, ObjectSizes, Options};

use super::Operator;
use crate::cluster::bucket::keys_of_restore_point;
use crate::cluster::client::{fetch_request, produce_request, ClusterClient};
use crate::cluster::ground::{options, Cluster, LIMIT};

pub(super) const TIERED: &str = "tiered";
/// Each value begins with this.
pub(super) const SIGN: &str = "a tiered record";
const VALUE_BYTES: usize = 600;
/// The disks keep at least so many records.
pub(super) const LOCAL_RECORDS: i64 = 30;
const INTERVAL: Duration = Duration::from_secs(1);
/// So many seconds may a backup need to become whole, besides the time that its backlog takes at this rate.
const RECOVERY_SECONDS: u64 = 240;
const THROTTLED_BYTES_PER_S: u64 = 40_000;

/// The value at each acknowledged offset.
pub(super) type Acknowledged = Rc<RefCell<BTreeMap<i64, String>>>;

pub(super) fn with_bucket(options: Options, bucket: &Bucket) -> Options {
    let sizes = ObjectSizes {
        block_bytes: 4_000,
        object_bytes: 16_000,
        segment_upload_bytes: 8_000,
        segment_upload_after: Duration::from_secs(20),
        page_entries: 4,
    };
    let (history, usual) =
        (Some(Duration::from_secs(60)), BucketOptions::new(Arc::new(bucket.client())));
    options.with_bucket(Some(BucketOptions { interval: INTERVAL, history, sizes, ..usual }))
}

/// Writes one record, through whichever node leads.
pub(super) async fn write(client: &ClusterClient, acknowledged: &Acknowledged) {
    write_bytes(client, acknowledged, VALUE_BYTES, 1).await;
}

/// Asks the nodes from `first` on, and returns the one that has acknowledged.
async fn write_bytes(
    client: &ClusterClient,
    acknowledged: &Acknowledged,
    bytes: usize,
    first: usize,
) -> Option<usize> {
    let value = format!("{SIGN} {:.<bytes$}", client.shard.random());
    let batch = BatchBuilder::new().record(client.shard.wall_ms(), None, Some(value.as_bytes()));
    let request = produce_request(TIERED, 0, batch.build().expect("a batch").bytes);
    for node in (first..=client.addresses.len()).chain(1..first) {
        let asking = client.shard.timeout(INTERVAL, client.ask(node, &request, 9)).await;
        let Ok(Ok(response)) = asking else { continue };
        let outcome = &response.responses[0].partition_responses[0];
        if outcome.error_code == 0 {
            acknowledged.borrow_mut().insert(outcome.base_offset, value);
            return Some(node);
        }
    }
    None
}

/// Reads the tiered topic at each node in turn, until one has served every acknowledged record.
fn compare(cluster: &Cluster, acknowledged: &Acknowledged) -> Result<(), String> {
    let (missing, wrong) =
        (Rc::new(RefCell::new(acknowledged.borrow().clone())), Rc::new(RefCell::new(None)));
    let (left, found) = (missing.clone(), wrong.clone());
    let done = cluster.begin_client(move |client| {
        let (left, found) = (left.clone(), found.clone());
        async move {
            let (next, until) =
                (|| left.borrow().keys().next().copied(), client.shard.now() + LIMIT);
            let mut node = client.any_node();
            while let Some(offset) = next().filter(|_| client.shard.now() < until) {
                let response = client.ask(node, &fetch_request(TIERED, 0, offset), 11).await.ok();
                let records =
                    response.and_then(|mut it| it.responses.pop()?.partitions.pop()?.records);
                let mut records = records.unwrap_or_default();
                while let Ok(batch) = Batch::split_from(&mut records) {
                    let value = left.borrow_mut().remove(&batch.header.base_offset);
                    if value.is_some_and(|it| !String::from_utf8_lossy(&batch.bytes).contains(&it))
                    {
                        found.replace(Some(batch.header.base_offset));
                    }
                }
                if next() == Some(offset) {
                    node = client.any_node();
                    client.shard.sleep(INTERVAL / 10).await;
                }
            }
        }
    });
    cluster.sim.run_until(|_| done.get(), 2 * LIMIT);
    let first = missing.borrow().keys().next().copied();
    match (wrong.take(), first) {
        (Some(offset), _) => {
            Err(format!("FOREIGN: the tiered topic has another record at {offset}"))
        }
        (_, Some(offset)) => Err(format!("LOST: the tiered topic does not serve offset {offset}")),
        _ => Ok(()),
    }
}

/// A store with the same objects, and without faults.
fn copy_of(bucket: &Bucket) -> Bucket {
    let copy = Bucket::default();
    bucket.objects().into_iter().for_each(|(key, bytes)| copy.tamper(&key, Some(bytes)));
    copy
}

pub(super) fn newest_restore_point(bucket: &Bucket) -> Summary {
    let restore_points = bucket.objects().into_iter().filter(|(key, _)| key.starts_with("points/"));
    restore_points
        .rev()
        .find_map(|(_, bytes)| Some(Summary::decode(&bytes).ok()?.0))
        .unwrap_or_default()
}

/// Why a restore point cannot be restored intact.
fn corruption(bucket: &Bucket, restore_point: u64) -> Option<String> {
    let (sim, found) = (Simulation::new(0, SimOptions::default()), Rc::new(RefCell::new(None)));
    let (told, bucket) = (found.clone(), copy_of(bucket));
    sim.add_node("operator", 1, move |shard| {
        let (told, store) = (told.clone(), Store::new(&shard, Arc::new(bucket.clone())));
        async move {
            let corruption = async {
                verify::contents(
                    &store,
                    &history::load(&store, restore_point).await?,
                    Depth::Batches,
                    drop,
                )
                .await
            };
            told.replace(Some(corruption.await));
        }
    });
    sim.run_until(|_| found.borrow().is_some(), LIMIT);
    found.take().filter(|it| *it != Ok(Vec::new())).map(|it| format!("{it:.300?}"))
}

/// Flips the first bit after the head of an object.
pub(super) fn flipped(object: &Bytes) -> Bytes {
    let head_bytes = u32::from_le_bytes(object[8..12].try_into().unwrap()) as usize;
    let mut bytes = object.to_vec();
    bytes[(HEADER_BYTES + head_bytes).min(object.len() - 1)] ^= 1;
    bytes.into()
}

/// One empty node in another simulation that has this bucket, and that has tried a restore. Gives the response.
pub(super) fn restore_elsewhere(
    seed: u64,
    bucket: &Bucket,
    query: &str,
    mutation: Option<Mutation>,
) -> (Cluster, String) {
    let bucket = bucket.clone();
    let other = Cluster::with_network(seed, &[Duration::ZERO], false, move |node, nodes| {
        with_bucket(options(node, nodes), &bucket)
    });
    mutation.inspect(|it| other.sim.mutate(*it));
    other.await_starts(1);
    let (path, until) = (format!("/backup/restore?{query}"), other.sim.now() + LIMIT / 4);
    let response = Rc::new(RefCell::new(String::new()));
    let told = response.clone();
    let done = other.begin_client(move |client| {
        let (path, told) = (path.clone(), told.clone());
        async move {
            while client.shard.now() < until {
                told.replace(client.post(1, &path).await);
                if !told.borrow().starts_with("HTTP/1.1 503") {
                    break;
                }
                client.shard.sleep(INTERVAL / 4).await;
            }
        }
    });
    other.sim.run_until(|_| done.get(), LIMIT);
    (other, response.take())
}

impl Operator {
    pub(super) fn bucket(&self) -> Option<Bucket> {
        self.settings.borrow().bucket.clone()
    }

    pub(super) fn enable_tiered_storage(&self) -> Result<(), String> {
        let replicas = self.stage.nodes.min(3) as i16;
        self.stage.cluster.client(move |client| async move {
            client
                .shows(
                    1,
                    "/cluster/status",
                    &format!(r#""format_level":{}"#, shards::metadata::FORMAT_LEVEL),
                )
                .await;
            assert_eq!(client.create(1, TIERED, 1, replicas).await, 0);
            let local_bytes = (2 * LOCAL_RECORDS as usize * VALUE_BYTES).to_string();
            for (key, value) in [
                ("retention.ms", "-1"),
                ("segment.ms", "1000"),
                ("local.retention.bytes", &local_bytes),
                ("remote.storage.enable", "true"),
            ] {
                client.set(1, TIERED, key, value).await;
            }
        });
        let acknowledged = self.tiered.clone();
        self.stage.add_client(move |client, history| {
            let acknowledged = acknowledged.clone();
            async move {
                while !history.borrow().finish {
                    write(&client, &acknowledged).await;
                    client.pause_between_requests(&history, Duration::from_millis(60)).await;
                }
            }
        });
        self.stage.run_for(3_000, 9_000)
    }

    /// A cluster serves its own records even before it has its prefix back. Then its backup becomes whole, within the
    /// limits of a real store, and a restore has all records or says that it has not.
    pub(super) fn check_bucket(&mut self) -> Result<(), String> {
        let Some(bucket) = self.bucket() else { return Ok(()) };
        for (key, bytes) in std::mem::take(&mut self.only_copies) {
            bucket.tamper(&key, Some(bytes));
        }
        if !self.beneath_mount.is_empty() {
            // Without its last restore points, a restarted node cannot tell its own objects from a copy's.
            let status = self.http("GET", "/backup/status".to_owned());
            self.copy_hidden_objects(&bucket, &status);
        }
        compare(&self.stage.cluster, &self.tiered)?;
        if self.kinds.contains(&super::Kind::StoreTrouble) {
            self.build_backlog(&bucket)?;
        }
        self.await_intact_backup(&bucket)?;
        bucket.set_faults(BucketFaults::default());
        compare(&self.stage.cluster, &self.tiered)?;
        self.check_restore(&bucket)
    }

    /// Copies the objects beneath the mount if the status asks for that, and returns whether it did.
    fn copy_hidden_objects(&mut self, bucket: &Bucket, status: &str) -> bool {
        let reports = ["lacks the restore points", "has lost the only copy"];
        let is_asked =
            reports.iter().any(|text| status.contains(text)) && !self.beneath_mount.is_empty();
        if is_asked {
            self.note("the objects beneath the mount are copied to the bucket");
            let present = bucket.objects();
            let absent = self.beneath_mount.drain(..).filter(|it| !present.contains_key(&it.0));
            absent.for_each(|(key, bytes)| bucket.tamper(&key, Some(bytes)));
        }
        is_asked
    }

    fn build_backlog(&self, bucket: &Bucket) -> Result<(), String> {
        bucket.set_faults(BucketFaults { refusals: 1000, ..BucketFaults::default() });
        let acknowledged = self.tiered.clone();
        self.stage.cluster.ask(async move |client| {
            // Each node that is dead for good costs a timeout.
            let mut leader = 1;
            for _ in 0..60 {
                leader = write_bytes(&client, &acknowledged, 12_000, leader).await.unwrap_or(1);
            }
        });
        let throttle = Some((5 * THROTTLED_BYTES_PER_S, Duration::from_secs(5)));
        bucket.set_faults(BucketFaults {
            throttle,
            page_names: 20,
            limits_names: true,
            ..BucketFaults::default()
        });
        Ok(())
    }

    fn await_intact_backup(&mut self, bucket: &Bucket) -> Result<(), String> {
        let (mut first, mut status, mut lack) =
            (newest_restore_point(bucket).number + 2, String::new(), None);
        let (mut seconds, mut backlog_bytes) = (0, 0);
        // The scrub must find a lost object first, and a node with two shards checks one a second.
        let has_losses = self.kinds.contains(&super::Kind::LostObject);
        let segments = bucket.objects().keys().filter(|it| it.starts_with("segments/")).count();
        let scrub_seconds = if has_losses { segments as u64 } else { 0 };
        // A throttled store also refuses retries and restore points, so at least half of its rate must be useful.
        while seconds < RECOVERY_SECONDS + scrub_seconds + 2 * backlog_bytes / THROTTLED_BYTES_PER_S
        {
            self.stage.run_for(4_000, 4_000)?;
            seconds += 4;
            backlog_bytes = backlog_bytes.max(newest_restore_point(bucket).behind_bytes);
            status = self.http("GET", "/backup/status".to_owned());
            if !self.copy_hidden_objects(bucket, &status) && status.contains("backup reclaim") {
                self.post("/backup/reclaim".to_owned());
                first = newest_restore_point(bucket).number + 1;
            }
            let restore_point = newest_restore_point(bucket).consistent;
            if restore_point >= first && status.contains(r#""problem":null"#) {
                lack = corruption(bucket, restore_point);
                if lack.is_none() {
                    return Ok(());
                }
            }
        }
        Err(match lack {
            Some(lack) => format!("UNHEALED: the last consistent point lacks {lack}"),
            None => format!(
                "BACKLOG: no point becomes consistent: {}",
                status.lines().last().unwrap_or_default()
            ),
        })
    }

    fn check_restore(&mut self, bucket: &Bucket) -> Result<(), String> {
        let is_corrupt =
            self.kinds.contains(&super::Kind::LostObject) && self.stage.below(0, 1) == 0;
        let keys = keys_of_restore_point(newest_restore_point(bucket).number + 1);
        if is_corrupt {
            let acknowledged = self.tiered.clone();
            self.stage.cluster.ask(async move |client| {
                for _ in 0..15 {
                    write(&client, &acknowledged).await;
                    client.shard.sleep(INTERVAL).await;
                }
            });
            self.await_intact_backup(bucket)?;
        }
        let copy = copy_of(bucket);
        let objects = copy.objects();
        for key in keys.iter().filter(|_| is_corrupt) {
            copy.tamper(key, objects.get(key).map(flipped));
        }
        let is_tiered = |(key, bytes): &(&String, &Bytes)| {
            key.starts_with("segments/") && String::from_utf8_lossy(bytes).contains(SIGN)
        };
        if is_corrupt && self.stage.below(0, 1) == 0 {
            objects.iter().find(is_tiered).into_iter().for_each(|(key, _)| copy.tamper(key, None));
        }
        let seed = self.stage.cluster.sim.random();
        let (restored, response) = restore_elsewhere(seed, &copy, "take_over=true", self.mutation);
        match response.lines().last().unwrap_or_default() {
            _ if response.starts_with("HTTP/1.1 200") => compare(&restored, &self.tiered)
                .map_err(|what| format!("SILENT: after a restore: {}", what.to_lowercase())),
            refusal if is_corrupt && refusal.contains("--accept-loss") => Ok(()),
            refusal => Err(format!("UNRESTORED: {refusal}")),
        }
    }
}
