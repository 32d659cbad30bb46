//! A run in which one client must be served promptly, whatever its neighbours do.
//!
//! Three nodes have small budgets and 1 to 16 shards. Node 1 leads the bystander's partition and
//! coordinates its group, and serves the neighbours too. Only node 3 is ever harmed, so the bystander
//! has a majority, and needs no failover. The neighbours of `neighbours.rs` run together. Each drill of
//! `space.rs` and `work.rs` then runs alone. At the end, `returned.rs` checks that nothing is still held.

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::protocol::Request;
use net::builder::BatchBuilder;
use requests::text;
use rt::sim::CrashKind;
use rt::Mutation;
use shards::config::Options;

use super::kinds::draw;
use super::returned;
use super::service::OUTAGE;
use crate::cluster::client::{
    commit_request, committed_request, fetch_request, produce_request, ClusterClient,
};
use crate::cluster::ground::{options, Cluster};
use crate::job::Job;

pub(super) const SECOND: Duration = Duration::from_secs(1);
/// The node that hangs, pauses and restarts.
pub(super) const VICTIM: usize = 3;
const TOPIC: &str = "bystander";
/// A frame of 16 KiB or less never waits for memory.
const BATCH_BYTES: usize = 20_000;
const WAL_FILE_BYTES: u64 = 256 << 10;
/// Each shard has at least four files, whatever this says.
const WAL_BUDGET_BYTES: u64 = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trouble {
    Throttled,
    SlowReaders,
    HangingFollower,
    Replay,
    Jobs,
    ShortRetention,
    PassingTopics,
    Changelog,
    RecoveredDisk,
    MovedReplica,
    Restart,
    CatchUp,
    SlowLines,
    RealClients,
}

impl Trouble {
    /// The drills that count reads precede those that leave holes to fill.
    pub const ALL: [Trouble; 14] = [
        Trouble::Throttled,
        Trouble::SlowReaders,
        Trouble::HangingFollower,
        Trouble::Replay,
        Trouble::Jobs,
        Trouble::ShortRetention,
        Trouble::PassingTopics,
        Trouble::SlowLines,
        Trouble::RealClients,
        Trouble::Restart,
        Trouble::CatchUp,
        Trouble::Changelog,
        Trouble::RecoveredDisk,
        Trouble::MovedReplica,
    ];

    /// About a third of all, or those that `CHRONIK_TROUBLES` names.
    pub fn of_seed(seed: u64) -> Vec<Trouble> {
        let all = Trouble::ALL.into_iter();
        let named = |name| all.clone().find(|it| format!("{it:?}") == name).expect("a trouble");
        match std::env::var("CHRONIK_TROUBLES") {
            Ok(names) => names.split(',').map(named).collect(),
            Err(_) => all.filter(|it| draw(seed, 200 + *it as u64, 3) == 0).collect(),
        }
    }
}

pub(super) struct Neighbourhood {
    pub cluster: Cluster,
    pub request_memory_bytes: usize,
    pub wal_budget_bytes: u64,
    /// The bystander, and then the neighbours. A client ends only to report a violation.
    clients: RefCell<Vec<Job<String>>>,
}

/// Returns the simulated time.
pub(super) fn run(
    seed: u64,
    troubles: &[Trouble],
    mutation: Option<Mutation>,
) -> Result<Duration, String> {
    let place = Neighbourhood::new(seed);
    mutation.inspect(|it| place.cluster.sim.mutate(*it));
    place.host_neighbours(troubles)?;
    for trouble in troubles {
        place.note(format!("{trouble:?}"));
        match trouble {
            Trouble::Changelog => place.changelog()?,
            Trouble::RecoveredDisk => place.recovered_disk()?,
            Trouble::MovedReplica => place.moved_replica()?,
            Trouble::Restart => place.restart()?,
            Trouble::CatchUp => place.catch_up()?,
            _ => {}
        }
        place.dismiss_neighbours()?;
    }
    returned::check(&place.cluster, &[1, 2, 3], &returned::STATE)?;
    Ok(place.cluster.sim.now() - rt::Instant::ZERO)
}

impl Neighbourhood {
    fn new(seed: u64) -> Neighbourhood {
        let shards = [1, 1, 2, 2, 3, 4, 8, 16][draw(seed, 4, 8) as usize];
        let request_memory_bytes = (4 << 20) << draw(seed, 5, 2);
        tracing::warn!("{shards} shards, {request_memory_bytes} bytes of request memory");
        let cluster = Cluster::with_network(seed, &[SECOND; 3], false, move |node, nodes| {
            with_small_budgets(options(node, nodes), request_memory_bytes as u64)
        });
        for node in 1..=3 {
            cluster.crash(node, CrashKind::Kill);
            cluster.sim.set_shards(cluster.node(node), shards);
            cluster.restart(node);
        }
        cluster.await_starts(1);
        cluster.ask(async |client| client.acquainted(3).await);
        let wal_budget_bytes = WAL_BUDGET_BYTES.max(u64::from(shards) * 4 * WAL_FILE_BYTES);
        let clients = RefCell::default();
        let place = Neighbourhood { cluster, request_memory_bytes, wal_budget_bytes, clients };
        place.create(TOPIC, 1, &[1, 2, 3], &[]);
        let group = place.cluster.ask(async |client| {
            let mut group = TOPIC.to_owned();
            while client.coordinator(1, &group).await != 1 {
                group.push('x');
            }
            group
        });
        place.add_client(async move |client| stand_by(&client, &group).await);
        place
    }

    /// Creates a topic without a spare replica, and waits until the first node leads it.
    pub fn create(&self, name: &'static str, count: i32, nodes: &[i32], configs: &[(&str, &str)]) {
        let configs = [configs, &[("spare.replica", "false")]].concat();
        let configs = requests::new_topic(name, -1, -1, &configs).configs;
        let topic = requests::placed_topic(name, count, nodes).with_configs(configs);
        let leader = nodes[0] as usize;
        self.cluster.ask(async move |client| {
            let response = client.call(1, &requests::create_topics([topic], 30_000), 5).await;
            assert_eq!(response.topics[0].error_code, 0, "{response:?}");
            while client.leaders(leader, name).await != vec![leader; count as usize] {
                client.shard.sleep(SECOND / 10).await;
            }
        });
    }

    /// Writes batches of this size to partition 0, one after the other.
    pub fn fill(&self, node: usize, topic: &'static str, batches: usize, bytes: usize) {
        self.cluster.ask(async move |client| {
            let request = produce_request(topic, 0, batch(&client, bytes));
            for _ in 0..batches {
                assert_eq!(requests::produced(&client.call(node, &request, 9).await).0, 0);
            }
        });
    }

    /// The client runs until it is dismissed, or finds a violation.
    pub fn add_client(
        &self,
        body: impl AsyncFnOnce(ClusterClient) -> Result<(), String> + 'static,
    ) {
        self.clients.borrow_mut().push(self.cluster.job(async |client| match body(client).await {
            Ok(()) => std::future::pending().await,
            Err(violation) => violation,
        }));
    }

    /// Writes a batch of this size to partition 0 ten times a second, and ignores errors.
    pub fn add_steady_producer(&self, node: usize, topic: &'static str, bytes: usize) {
        self.add_client(async move |client| loop {
            let pause = client.shard.sleep(SECOND / 10);
            let _ = client.ask(node, &produce_request(topic, 0, batch(&client, bytes)), 9).await;
            pause.await;
        });
    }

    pub fn dismiss_neighbours(&self) -> Result<(), String> {
        self.run_for(Duration::ZERO)?;
        for job in self.clients.borrow_mut().drain(1..) {
            self.cluster.sim.crash(job.node, CrashKind::Kill);
        }
        Ok(())
    }

    pub fn run_for(&self, time: Duration) -> Result<(), String> {
        let (sim, mut clients) = (&self.cluster.sim, self.clients.borrow_mut());
        sim.run_for(time);
        let ended = clients.iter().position(Job::is_done);
        ended.and_then(|at| clients.remove(at).take()).map_or(Ok(()), Err)
    }

    /// Runs `check` twice a second, for so long.
    pub fn watch(
        &self,
        time: Duration,
        check: impl Fn() -> Result<(), String>,
    ) -> Result<(), String> {
        (0..2 * time.as_secs()).try_for_each(|_| self.run_for(SECOND / 2).and_then(|()| check()))
    }

    pub fn note(&self, step: impl std::fmt::Display) {
        super::note(&self.cluster, step);
    }
}

fn with_small_budgets(mut options: Options, request_memory_bytes: u64) -> Options {
    for (key, value) in [
        ("log.cleaner.backoff.ms", "700"),
        ("log.retention.check.interval.ms", "700"),
        ("offsets.retention.check.interval.ms", "5000"),
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", "3"),
        // Longer than the neighbours run, so only the limit expires an id meanwhile.
        ("transactional.id.expiration.ms", "60000"),
        ("transaction.remove.expired.transaction.cleanup.interval.ms", "5000"),
    ] {
        options.settings = options.settings.with(key, value).expect("a known setting");
    }
    options.request_memory_bytes = request_memory_bytes;
    options.cache_bytes = 256 << 10;
    options.wal_file_bytes = Some(WAL_FILE_BYTES);
    options.wal_budget_bytes = WAL_BUDGET_BYTES;
    options.staged_min_bytes = 64 << 10;
    options.kept.transactions_bytes = 96 << 10;
    options.kept.producers = 300;
    options.replication.snapshot_threshold = 2;
    // Its reads would count as those of a drill.
    options.replica_recovery.scan_bytes_per_second = 0;
    options
}

/// One record of this size.
pub(super) fn batch(client: &ClusterClient, bytes: usize) -> Bytes {
    let value = vec![b'x'; bytes];
    let batch = BatchBuilder::new().record(client.shard.wall_ms(), None, Some(&value));
    batch.build().expect("a batch").bytes
}

pub(super) fn describe_configs(topics: impl IntoIterator<Item = String>) -> DescribeConfigsRequest {
    let topic = DescribeConfigsResource::default().with_resource_type(requests::TOPIC_RESOURCE);
    let topics = topics.into_iter().map(|name| topic.clone().with_resource_name(text(&name)));
    DescribeConfigsRequest::default().with_resources(topics.collect())
}

/// Each request takes a new connection, so the bystander meets the neighbours on every shard.
async fn stand_by(client: &ClusterClient, group: &str) -> Result<(), String> {
    // Its response could be large, so it needs the memory of responses.
    let describe = describe_configs((0..9).map(|number| format!("{TOPIC}{number}")));
    loop {
        let produce = produce_request(TOPIC, 0, batch(client, BATCH_BYTES));
        let written = promptly(client, &produce, 9, |it| requests::produced(it).0 == 0).await?;
        let offset = requests::produced(&written).1;
        promptly(client, &fetch_request(TOPIC, 0, offset), 11, |it| {
            it.responses[0].partitions[0].records.as_ref().is_some_and(|it| !it.is_empty())
        })
        .await?;
        let commit = commit_request(group, TOPIC, offset);
        promptly(client, &commit, 7, |it| it.topics[0].partitions[0].error_code == 0).await?;
        let committed = committed_request(group, TOPIC);
        promptly(client, &committed, 7, |it| requests::committed(it, 7) == (0, offset)).await?;
        promptly(client, &requests::metadata(&[TOPIC]), 12, |it| it.topics[0].error_code == 0)
            .await?;
        promptly(client, &describe, 2, |it| !it.results.is_empty()).await?;
        client.shard.sleep(SECOND / 2).await;
    }
}

/// Sends a request to one node after the other until it succeeds, because a slow disk makes node 1 transfer its leaderships.
async fn promptly<R: Request>(
    client: &ClusterClient,
    request: &R,
    version: i16,
    has_succeeded: impl Fn(&R::Response) -> bool,
) -> Result<R::Response, String>
where
    R::Response: std::fmt::Debug,
{
    let began = client.shard.now();
    for node in (1..=3).cycle() {
        match client.ask(node, request, version).await {
            Ok(response) if has_succeeded(&response) => return Ok(response),
            last if client.shard.now() - began >= OUTAGE => {
                let (name, since) = (std::any::type_name::<R>(), began - rt::Instant::ZERO);
                let name = name.rsplit(':').next().unwrap_or_default();
                return Err(format!("STALLED: the bystander's {name} at {since:.1?}: {last:?}"));
            }
            _ => client.shard.sleep(SECOND / 20).await,
        }
    }
    unreachable!("the cycle is endless")
}
