//! Clusters with a bucket. A restore goes to a new simulation, which has nothing of the old one but the bucket.

mod ages;
mod disasters;
mod foreign_clusters;
mod long_history;
mod losses;
mod schemas;
mod slow_stores;
mod stops;
mod tiered_storage;
mod validated;

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use backup::format::{Quality, Summary};
use backup::replay::Depth;
use backup::verify::{self, Corruption};
use backup::{history, Store};
use rt::sim::{Bucket, BucketFaults, SimOptions, Simulation};
use rt::Mutation;
use shards::config::{BucketOptions, ObjectSizes};

use crate::cluster::client::ClusterClient;
use crate::cluster::exactly_once::busy_options;
use crate::cluster::faults::Stage;
use crate::cluster::ground::{Cluster, LIMIT};
use crate::cluster::history::History;
use crate::cluster::schemas::with_registry;
use crate::cluster::transactional::Record;
use crate::job::Job;

const INTERVAL: Duration = Duration::from_millis(500);
const LONG_HISTORY: Duration = Duration::from_secs(3600);
const SIZES: ObjectSizes = ObjectSizes {
    block_bytes: 1_000,
    object_bytes: 6_000,
    segment_upload_bytes: 3_000,
    segment_upload_after: Duration::from_secs(6),
    page_entries: 4,
};
const PAUSE: Duration = Duration::from_millis(200);

/// A cluster, and the client of the bucket that each of its nodes has.
struct Site {
    stage: Stage,
    bucket: Bucket,
    clients: Vec<Bucket>,
    plan: Plan,
    /// The nodes' default, from their next start on.
    cleanup_policy: Rc<Cell<&'static str>>,
}

#[derive(Clone, Copy)]
struct Plan {
    seed: u64,
    nodes: usize,
    interval: Duration,
    history: Duration,
    /// Otherwise the nodes apply the cluster's value.
    sets_history: bool,
    mutation: Option<Mutation>,
    /// The nodes' default.
    retention_ms: &'static str,
    has_registry: bool,
}

impl Plan {
    fn new(seed: u64, nodes: usize, mutation: Option<Mutation>) -> Plan {
        Plan {
            seed,
            nodes,
            interval: INTERVAL,
            history: LONG_HISTORY,
            sets_history: true,
            mutation,
            retention_ms: "-1",
            has_registry: false,
        }
    }

    /// Starts empty nodes, whose clocks show a time after the newest restore point.
    fn start(self, bucket: &Bucket) -> Site {
        let Plan {
            seed,
            nodes,
            interval,
            history,
            sets_history,
            mutation,
            retention_ms,
            has_registry,
        } = self;
        let clients: Vec<Bucket> = (0..nodes).map(|_| bucket.client()).collect();
        let objects = clients.clone();
        let cleanup_policy = Rc::new(Cell::new("delete"));
        let policy = cleanup_policy.clone();
        let options = move |node: usize, nodes: usize| {
            let defaults = BucketOptions::new(Arc::new(objects[node - 1].clone()));
            let bucket = BucketOptions {
                interval,
                history: sets_history.then_some(history),
                sizes: SIZES,
                scrub_bytes_per_s: 64 << 20,
                ..defaults
            };
            let mut options = busy_options(node, nodes, "3").with_bucket(Some(bucket));
            options.settings =
                options.settings.with("log.retention.check.interval.ms", "300").unwrap();
            options.settings = options.settings.with("log.retention.ms", retention_ms).unwrap();
            if policy.get() != "delete" {
                options.settings =
                    options.settings.with("log.cleanup.policy", policy.get()).unwrap();
            }
            if has_registry {
                with_registry(options)
            } else {
                options
            }
        };
        let cluster = Cluster::with_options(seed, &vec![Duration::ZERO; nodes], options);
        mutation.into_iter().for_each(|mutation| cluster.sim.mutate(mutation));
        let restore_points = restore_points(bucket);
        if let Some((first, last)) = restore_points.first().zip(restore_points.last()) {
            let later_ms = (last.time_ms - first.time_ms).abs() + 60_000;
            (1..=nodes).for_each(|node| cluster.sim.set_wall_clock(cluster.node(node), later_ms));
        }
        cluster.await_starts(1);
        let stage = Stage { cluster, nodes, history: History::new(0, 0) };
        Site { stage, bucket: bucket.clone(), clients, plan: self, cleanup_policy }
    }

    /// Returns when the nodes serve clients, and have the format level for a bucket.
    fn form(self) -> Site {
        let site = self.start(&Bucket::default());
        site.ask(move |client| async move { client.acquainted(self.nodes).await });
        site.wait(3);
        site
    }
}

impl Site {
    /// Runs a client to its end, and gives its result.
    #[track_caller]
    fn ask<T: 'static, F>(&self, body: impl FnOnce(ClusterClient) -> F + 'static) -> T
    where
        F: std::future::Future<Output = T> + 'static,
    {
        let cluster = &self.stage.cluster;
        cluster.job(async move |client| body(client).await).finish(&cluster.sim, 2 * LIMIT)
    }

    fn lose_restore_point(&self, number: u64) {
        keys_of_restore_point(number).iter().for_each(|key| self.bucket.tamper(key, None));
    }

    fn wait(&self, seconds: u64) {
        self.stage.cluster.sim.run_for(Duration::from_secs(seconds));
    }

    fn set_isolated(&self, is_isolated: bool) {
        self.clients.iter().for_each(|client| client.set_isolated(is_isolated));
    }

    /// One of the troubles that a store has, or none.
    fn trouble_bucket(&self) {
        let (stage, mut faults) = (&self.stage, BucketFaults::default());
        self.heal_bucket();
        match stage.below(0, 6) {
            0 => self.set_isolated(true),
            1 => self.clients[stage.any_node() - 1].set_isolated(true),
            2 => faults.has_expired_credentials = true,
            3 => faults.latency = Duration::from_millis(stage.below(20, 400)),
            4..=5 => {
                let chance = || stage.below(0, 150);
                (faults.refusals, faults.lost_responses) = (chance(), chance());
                (faults.late_writes, faults.bad_reads) = (chance(), chance());
            }
            _ => {}
        }
        self.bucket.set_faults(faults);
    }

    fn heal_bucket(&self) {
        self.set_isolated(false);
        self.bucket.set_faults(BucketFaults::default());
    }

    /// Waits for a consistent restore point that has all which was acknowledged so far.
    fn await_backup(&self) -> Result<(), String> {
        let first = newest(&self.bucket) + 2;
        for _ in 0..240 {
            self.stage.cluster.sim.run_for(INTERVAL);
            if restore_points(&self.bucket).last().is_some_and(|it| it.consistent >= first) {
                return Ok(());
            }
        }
        Err(format!("STUCK: the backup ends with {:?}", restore_points(&self.bucket).last()))
    }

    /// Empty nodes with a copy of the bucket.
    fn successor(&self) -> Site {
        let copy = Bucket::default();
        self.bucket.objects().into_iter().for_each(|(key, bytes)| copy.tamper(&key, Some(bytes)));
        Plan { seed: self.stage.cluster.sim.random(), ..self.plan }.start(&copy)
    }

    /// Requests a restore through node 1. The error is the whole response.
    fn request_restore(&self, parameters: &str) -> Result<(), String> {
        self.post(format!("/backup/restore?{parameters}")).map(drop)
    }

    /// Repeats a request while it may succeed later. Gives the whole response.
    fn post(&self, path: String) -> Result<String, String> {
        self.ask(move |client| async move {
            loop {
                match client.post(1, &path).await {
                    response if response.starts_with("HTTP/1.1 200") => return Ok(response),
                    response if response.starts_with("HTTP/1.1 503") => {}
                    response => return Err(response),
                }
                client.shard.sleep(PAUSE).await;
            }
        })
    }

    fn await_restore(&self) {
        self.ask(|client| async move {
            for node in 1..=client.addresses.len() {
                client.shows(node, "/backup/status", r#""serves_clients":true"#).await;
                client.shows(node, "/backup/status", r#""restore":null"#).await;
            }
        });
    }

    /// The cluster on other machines, as of a restore point.
    fn restored(&self, restore_point: u64) -> Result<Site, String> {
        let site = self.successor();
        site.request_restore(&format!("point={restore_point}&take_over=true"))?;
        site.await_restore();
        Ok(site)
    }

    /// The same as of now.
    fn restored_whole(&self) -> Result<Site, String> {
        self.await_backup()?;
        self.restored(restore_points(&self.bucket).last().expect("there are points").consistent)
    }
}

/// All restore points that the bucket has, oldest first.
pub fn restore_points(bucket: &Bucket) -> Vec<Summary> {
    let objects = bucket.objects().into_iter().filter(|(key, _)| key.starts_with("points/"));
    objects.map(|(_, bytes)| Summary::decode(&bytes).expect("a point").0).collect()
}

/// The keys of a restore point and of its copy.
pub fn keys_of_restore_point(number: u64) -> [String; 2] {
    [Summary::key(number), format!("point-copies/{number:020}")]
}

fn newest(bucket: &Bucket) -> u64 {
    restore_points(bucket).last().map_or(0, |restore_point| restore_point.number)
}

/// The restore points that can be restored.
fn consistent_restore_points(bucket: &Bucket) -> Vec<u64> {
    let restore_points = restore_points(bucket);
    let oldest = restore_points.last().map_or(0, |restore_point| restore_point.oldest);
    let usable =
        restore_points.iter().filter(|it| it.quality == Quality::Consistent && it.number >= oldest);
    usable.map(|restore_point| restore_point.number).collect()
}

/// What `backup verify` finds in the history, and in its oldest and its newest restore point.
fn corruption(bucket: &Bucket) -> Vec<Corruption> {
    let (sim, bucket) = (Simulation::new(0, SimOptions::default()), bucket.client());
    let check = Job::start(&sim, "operator", async move |shard| {
        let store = Store::new(&shard, Arc::new(bucket));
        let newest = history::newest(&store, None).await.unwrap();
        let oldest = history::load(&store, newest.summary.oldest.max(1)).await.unwrap();
        let mut corruption = verify::chain(&store, &newest.summary).await.unwrap();
        for catalog in [&oldest, &*newest] {
            corruption
                .extend(verify::contents(&store, catalog, Depth::Batches, drop).await.unwrap());
        }
        corruption
    });
    check.finish(&sim, LIMIT)
}

fn require_intact(bucket: &Bucket) -> Result<(), String> {
    corruption(bucket).first().map_or(Ok(()), |corruption| Err(format!("DAMAGED: {corruption:?}")))
}

impl ClusterClient {
    /// The committed records of partition 0 with their offsets, as one replica serves them.
    async fn whole_topic(&self, node: usize, topic: &str) -> Vec<(i64, Record)> {
        let (mut next, mut all) = (self.listed_offset(topic, -2).await, Vec::new());
        while next < self.listed_offset(topic, -1).await {
            match self.read_committed(node, topic, next).await.filter(|read| read.next > next) {
                Some(read) => {
                    next = read.next;
                    all.extend(read.offsets.into_iter().zip(read.records));
                }
                None => self.shard.sleep(PAUSE).await,
            }
        }
        all
    }

    /// ListOffsets for partition 0: -1 is the end, -2 the start, and -4 the start of the local part.
    async fn listed_offset(&self, topic: &str, timestamp: i64) -> i64 {
        let request = requests::list_offsets(topic, &[0], timestamp);
        loop {
            let leader = self.leaders(1, topic).await[0];
            let found = self.call(leader, &request, 8).await.topics.remove(0).partitions.remove(0);
            if found.error_code == 0 {
                return found.offset;
            }
            self.shard.sleep(PAUSE).await;
        }
    }

    async fn delete_topic(&self, topic: &str) {
        let response = self.call(1, &requests::delete_topic(topic, 10_000, 4), 4).await;
        assert_eq!(response.responses[0].error_code, 0);
    }
}
