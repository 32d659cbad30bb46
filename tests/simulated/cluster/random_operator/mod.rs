//! An operator who does at random what the manual allows, while faults overlap each other and a
//! steady load, and who follows the advice that the nodes give.
//!
//! A seed chooses 1 to 7 nodes and a subset of the kinds in `kinds.rs`. Snapshots of the metadata,
//! compaction and retention happen all the time. `deletions.rs` checks every deletion, and
//! `service.rs` checks writes and health while the faults last. `drills.rs` checks automatic actions.
//! There must never be a second cluster. When the faults have ended, every replica must be in sync and have every acknowledged
//! record, and the workers of a share group must have finished each one. Each task of a
//! streams group must have one owner. Finally, `returned.rs` checks that nothing is still held.
//!
//! Some seeds check progress instead, with the run of `bystander.rs`.

mod accidents;
mod actions;
mod advice;
mod balancer;
mod bucket;
mod bucket_events;
mod bystander;
mod commands;
mod corruption;
mod deletions;
mod drills;
mod failed_disk;
mod faults;
mod flipped_memory;
mod intruders;
mod kinds;
mod memberships;
mod migration;
mod mutations;
mod neighbours;
mod retention;
mod returned;
mod service;
mod space;
mod stops;
mod work;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use rt::sim::Bucket;
use rt::Mutation;
use shards::config::Options;

use self::bystander::Trouble;
use self::deletions::Ledger;
use self::kinds::{draw, Kind};
use crate::cluster::clients::{self, TOPIC};
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::{discovering, joining, options, Cluster};
use crate::cluster::mirrors;
use crate::cluster::queues::Workers;
use crate::cluster::schemas::{with_registry, Book};
use crate::cluster::streams::Application;
use crate::cluster::validation::Inspection;
use crate::disk::said::{heard, Lines};
use crate::seeds::for_seeds;

/// A topic whose records are not checked.
const OTHER: &str = "other";
/// The topic to which `service.rs` writes.
const PROBE: &str = "probe";
const SECOND_DISK: &str = "/second";
/// One in so many seeds has the full load all the time, and a network that splits writes. Such a
/// seed costs several times as much as the others.
const HEAVY_EVERY: u64 = 11;
/// From seed `HEAVY_EVERY` on, each seed that is a multiple of this number runs with a bystander.
const BYSTANDER_EVERY: u64 = 3;
/// One in so many seeds has a share group with key ordering, a back-off and a delay.
const ORDERED_EVERY: u64 = 4;
const LINES_SHOWN_MAX: usize = 150;

/// How the cluster is formed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    /// The first three nodes list each other.
    List,
    FirstNode,
    /// Three of the nodes in the service records.
    Dns,
}

/// What the nodes are started with.
struct Settings {
    nodes: usize,
    way: Way,
    /// Nodes that are started with `join`, whatever they had at first.
    joins: BTreeSet<usize>,
    /// Of the nodes that have moved.
    hosts: BTreeMap<usize, String>,
    /// A node that was removed is started again with its data directory.
    are_pods: bool,
    has_second_disk: bool,
    /// The number of racks. With none, each node has a rack of its own.
    racks: Option<usize>,
    /// The nodes that start without their second disk, and those whose directory is at the root of a new one.
    offline: BTreeSet<usize>,
    replaced: BTreeSet<usize>,
    /// The node that bootstraps a cluster of its own.
    alone: Option<usize>,
    bucket: Option<Bucket>,
    has_link: bool,
    has_registry: bool,
    keeps_files: bool,
    retentions: retention::Retentions,
    /// Whether the drill with security settings follows the other events.
    is_secured_later: bool,
    security: BTreeMap<usize, Option<drills::forgotten_security::Security>>,
}

impl Settings {
    fn new(seed: u64, nodes: usize, kinds: &[Kind]) -> Settings {
        let ways = [(Way::List, 4), (Way::FirstNode, 2), (Way::Dns, nodes + 1)];
        let (way, first_joining) = ways[draw(seed, 1, if nodes < 3 { 2 } else { 3 }) as usize];
        Settings {
            nodes,
            way,
            joins: (first_joining..=nodes).collect(),
            hosts: BTreeMap::new(),
            are_pods: draw(seed, 2, 2) == 1,
            has_second_disk: kinds.contains(&Kind::SecondDisk),
            racks: kinds.contains(&Kind::Racks).then_some(3),
            offline: BTreeSet::new(),
            replaced: BTreeSet::new(),
            alone: None,
            bucket: kinds.contains(&Kind::Bucket).then(Bucket::default),
            has_link: kinds.contains(&Kind::Link) && nodes >= 3,
            // The clients of the schema registry cannot sign in.
            is_secured_later: draw(seed, 9, 4) == 0 && !kinds.contains(&Kind::Schemas),
            security: BTreeMap::new(),
            keeps_files: seed % 2 == 1,
            has_registry: kinds.contains(&Kind::Schemas),
            retentions: match kinds.contains(&Kind::ChangeSettings) {
                true => retention::first_retentions(seed, nodes),
                false => BTreeMap::new(),
            },
        }
    }

    fn is_listed(&self, node: usize) -> bool {
        self.way == Way::List && node <= 3
    }

    fn of(&self, node: usize) -> Options {
        if self.alone == Some(node) {
            let mut options = joining(node, self.nodes);
            options.cluster.as_mut().expect("a cluster").join.clear();
            // No client finds it.
            options.kafka_port += 100;
            return options;
        }
        let joins = self.joins.contains(&node);
        let mut options = match self.way {
            Way::List if !joins => options(node, self.nodes.min(3)),
            Way::Dns if !joins => discovering(node, self.nodes),
            _ => joining(node, self.nodes),
        };
        let cluster = options.cluster.as_mut().expect("a cluster");
        if joins {
            cluster.join = (1..=self.nodes)
                .filter(|other| *other != node)
                .map(|it| format!("broker{it}:9093"))
                .collect();
        }
        if let Some(host) = self.hosts.get(&node) {
            cluster.peers[0].host.clone_from(host);
            options.advertised_addr = Some(host.clone());
        }
        for key in ["log.cleaner.backoff.ms", "log.retention.check.interval.ms"] {
            options.settings = options.settings.with(key, "700").expect("a known setting");
        }
        if let Some(ms) = self.retentions.get(&node) {
            options.settings =
                options.settings.with("log.retention.ms", ms).expect("a known setting");
        }
        if self.keeps_files {
            options.settings =
                options.settings.with("wal.keep.files", "always").expect("a known setting");
        }
        if let Some(racks) = self.racks {
            options.settings = options
                .settings
                .with("broker.rack", &format!("rack{}", node % racks))
                .expect("a known setting");
        }
        let below = if self.replaced.contains(&node) { "" } else { "data" };
        let second = self.has_second_disk.then(|| [SECOND_DISK, below].iter().collect());
        match self.offline.contains(&node) {
            true => options.offline_data_dirs.extend(second),
            false => options.more_data_dirs.extend(second),
        }
        // Consumers must reach the segments.
        options.cache_bytes = 256 << 10;
        options.replication.snapshot_threshold = 6;
        options.replica_recovery.rejoins = self.are_pods;
        options.partitions_per_shard = if self.are_pods { 1 } else { 2 };
        if let Some(Some(security)) = self.security.get(&node) {
            security.apply(&mut options);
        }
        if self.has_link {
            options = mirrors::with_sources(options, vec![mirrors::OTHER.into()]);
        }
        if self.has_registry {
            options = with_registry(options);
        }
        match &self.bucket {
            Some(bucket) => bucket::with_bucket(options, bucket),
            None => options,
        }
    }
}

struct Operator {
    stage: Stage,
    kinds: Vec<Kind>,
    settings: Rc<RefCell<Settings>>,
    ledger: Rc<RefCell<Ledger>>,
    /// The nodes that a fault affects, other than by being down.
    impaired: BTreeMap<usize, Kind>,
    /// The node whose disk is lost and not replaced yet, how often it had started, and whether the operator leaves the
    /// replacement to the cluster.
    lost: Option<(usize, u32, bool)>,
    mutation: Option<Mutation>,
    tiered: bucket::Acknowledged,
    /// The lost objects whose records the disks may lack, as they were.
    only_copies: BTreeMap<String, Bytes>,
    flipped_objects: BTreeSet<String>,
    /// What the cluster has written to the mount point while the bucket was unmounted.
    beneath_mount: Vec<(String, Bytes)>,
    migration: Option<migration::Migration>,
}

impl Operator {
    fn new(seed: u64, nodes: usize, kinds: Vec<Kind>, mutation: Option<Mutation>) -> Operator {
        let settings = Rc::new(RefCell::new(Settings::new(seed, nodes, &kinds)));
        let Settings { way, are_pods, .. } = *settings.borrow();
        tracing::warn!("{nodes} nodes, {way:?}, pods: {are_pods}, {kinds:?}");
        let (told, times) = (settings.clone(), vec![Duration::ZERO; nodes]);
        let is_heavy = seed % HEAVY_EVERY == HEAVY_EVERY - 1;
        let cluster =
            Cluster::with_network(seed, &times, is_heavy, move |node, _| told.borrow().of(node));
        mutation.into_iter().for_each(|it| cluster.sim.mutate(it));
        for node in (1..=nodes).filter(|_| kinds.contains(&Kind::SecondDisk)) {
            cluster.sim.disk_at(cluster.node(node), SECOND_DISK);
        }
        let hosts: Vec<String> = (1..=nodes).map(|node| format!("broker{node}")).collect();
        let services: Vec<_> = hosts.iter().map(|host| (host.as_str(), 9093)).collect();
        cluster.sim.set_services("_chronik-raft._tcp.test.", Ok(&services));
        let stage = Stage::on(cluster, nodes, nodes.min(3));
        stage.history.borrow_mut().is_light = !is_heavy;
        stage.history.borrow_mut().has_keys = !is_heavy && seed % ORDERED_EVERY == 1;
        let replicas = nodes.min(if kinds.contains(&Kind::Spares) { 2 } else { 3 });
        stage.cluster.client(move |client| async move {
            client.set(1, TOPIC, "segment.ms", "1500").await;
            assert_eq!(client.create(1, PROBE, 2, replicas as i16).await, 0);
        });
        stage.add_client(actions::churn);
        // The manual says so for a node that was started with `bootstrap`.
        if settings.borrow().way == Way::FirstNode && nodes > 1 {
            settings.borrow_mut().joins.insert(1);
        }
        let ledger = Ledger::watch(&stage);
        let (impaired, tiered, only_copies, flipped_objects) = Default::default();
        Operator {
            stage,
            kinds,
            settings,
            ledger,
            impaired,
            lost: None,
            mutation,
            tiered,
            only_copies,
            flipped_objects,
            beneath_mount: Vec::new(),
            migration: None,
        }
    }

    /// Returns the number of actions and faults, and of promotions.
    fn run(&mut self) -> Result<(u64, u64), String> {
        let (mut events, workers) = (0, Workers::start(&self.stage));
        let application = Application::start(&self.stage);
        self.create_or_delete();
        if self.settings.borrow().has_link {
            self.begin_migration();
        }
        let schemas = self.settings.borrow().has_registry.then(|| Book::start(&self.stage, 1_500));
        let inspection = schemas.as_ref().map(|_| Inspection::start(&self.stage, 1_000));
        self.stage.run_for(2_000, 4_000)?;
        if self.bucket().is_some() {
            self.enable_tiered_storage()?;
        }
        let mut memberships = memberships::Memberships::default();
        for _ in 0..self.stage.below(3, 6) {
            for _ in 0..self.stage.below(2, 5) {
                events += self.disturb()?;
            }
            self.change_membership(&mut memberships);
            if self.stage.below(0, 2) == 0 {
                self.check_service()?;
            }
            self.stage.run_for(50, 4_000)?;
            let is_long = self.kinds.contains(&Kind::LongFaults);
            if self.stage.below(0, 5) < if is_long { 1 } else { 4 } {
                self.heal();
            }
            self.follow_advice()?;
            self.stage.restart_stopped();
            self.stage.cluster.id();
        }
        self.calm()?;
        events += self.drill()?;
        if self.settings.borrow().is_secured_later {
            self.forget_security()?;
        }
        self.stage.settle()?;
        self.check_memberships(&memberships)?;
        workers.drain(&self.stage)?;
        application.finish(&self.stage)?;
        schemas.map(|book| book.finish(&self.stage)).transpose()?;
        inspection.map(|it| it.finish(&self.stage)).transpose()?;
        let promotions = self.end_migration()?;
        if self.kinds.contains(&Kind::ForceBootstrap) && self.stage.below(0, 1) == 0 {
            self.force_formation()?;
        }
        if self.kinds.contains(&Kind::ChangeSettings) {
            self.check_retention()?;
        }
        self.stage.cluster.id();
        self.stage
            .audit(async |client, history| clients::audit(client, history, PARTITIONS).await)?;
        self.check_bucket()?;
        // A mutation must be revealed by its own violation.
        if let Some(view) = self.view().filter(|_| self.mutation.is_none()) {
            let mut members = self.healthy();
            members.retain(|node| view.members.contains(node));
            // A node whose clock is ahead compacts nothing, and rightly reports that.
            self.stage.align_clocks();
            returned::check(&self.stage.cluster, &members, &[])?;
        }
        Ok((events, promotions))
    }

    /// One action or one fault, in addition to the active faults. Returns how many there were.
    fn disturb(&mut self) -> Result<u64, String> {
        self.stage.run_for(20, 900)?;
        self.disturb_migration();
        if let Some(bucket) = self.bucket().filter(|_| self.stage.below(0, 3) == 0) {
            let chosen = self.kinds.iter().copied().filter(|it| kinds::BUCKET_EVENTS.contains(it));
            let Some(kind) = self.pick(&chosen.collect::<Vec<_>>()) else { return Ok(0) };
            return self.disturb_bucket(kind, &bucket).map(|()| 1);
        }
        let is_action = self.stage.below(0, 2) > 0;
        let some: &[Kind] = if is_action { &kinds::ACTIONS } else { &kinds::FAULTS };
        let chosen: Vec<Kind> = self.kinds.iter().copied().filter(|it| some.contains(it)).collect();
        let Some(kind) = self.pick(&chosen) else { return Ok(0) };
        let node = self.any_node();
        match is_action {
            true => self.act(kind, node)?,
            false => self.inject(kind, node)?,
        }
        Ok(1)
    }

    fn pick<T: Clone>(&self, all: &[T]) -> Option<T> {
        let last = all.len().checked_sub(1)?;
        Some(all[self.stage.below(0, last as u64) as usize].clone())
    }

    /// The nodes that are not dead for good.
    fn nodes(&self) -> Vec<usize> {
        (1..=self.stage.nodes).filter(|node| !self.stage.cluster.is_dead(*node)).collect()
    }

    fn any_node(&self) -> usize {
        self.pick(&self.nodes()).expect("a majority lives")
    }

    fn note(&self, step: impl std::fmt::Display) {
        note(&self.stage.cluster, step);
    }
}

/// Adds a step to the log of the brokers, for a run that fails.
fn note(cluster: &Cluster, step: impl std::fmt::Display) {
    let time = cluster.sim.now() - rt::Instant::ZERO;
    tracing::warn!("== {:.1} s: {step}", time.as_secs_f64());
}

/// What [`run`] counts.
const COUNTS: [&str; 8] = [
    "actions and faults",
    "corruptions",
    "of them in kept WAL files",
    "losses",
    "checked deletions",
    "promotions",
    "runs with a bystander",
    "simulated seconds",
];

fn run(
    seed: u64,
    nodes: usize,
    kinds: Vec<Kind>,
    mutation: Option<Mutation>,
) -> Result<[u64; 8], String> {
    with_log(|| {
        let mut operator = Operator::new(seed, nodes, kinds, mutation);
        let ((events, promotions), ledger) = (operator.run()?, operator.ledger.borrow());
        let time = operator.stage.cluster.sim.now() - rt::Instant::ZERO;
        Ok([
            events,
            ledger.flaws.len() as u64 - ledger.kept_flaws,
            ledger.kept_flaws,
            ledger.losses,
            ledger.deletions.get(),
            promotions,
            0,
            time.as_secs(),
        ])
    })
}

fn run_bystander(seed: u64, troubles: &[Trouble]) -> Result<[u64; 8], String> {
    let time = with_log(|| bystander::run(seed, troubles, None))?;
    Ok([0, 0, 0, 0, 0, 0, 1, time.as_secs()])
}

/// Adds the steps and the brokers' warnings to a violation.
fn with_log<T>(body: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let lines = Lines::default();
    heard(&lines, body).map_err(|what: String| {
        let mut seen = BTreeSet::new();
        let lines = lines.take().into_iter().filter(|line| seen.insert(line.clone()));
        let shown: Vec<_> = lines.take(LINES_SHOWN_MAX).map(|it| format!("{it:.400}")).collect();
        format!("{what}\nafter:\n{}", shown.join("\n"))
    })
}

#[test]
fn a_cluster_survives_its_operator() {
    let named = |name| Mutation::ALL.iter().copied().find(|it| format!("{it:?}") == name);
    let mutation = std::env::var("CHRONIK_MUTATION").ok().map(|it| named(it).expect("a mutation"));
    let is_directed = mutation.is_some() || std::env::var("CHRONIK_KINDS").is_ok();
    let runs = for_seeds(HEAVY_EVERY, |seed| {
        let nodes = [1, 2, 3, 3, 3, 3, 4, 4, 5, 5, 6, 7][draw(seed, 0, 12) as usize];
        match seed >= HEAVY_EVERY && seed % BYSTANDER_EVERY == 0 && !is_directed {
            true => run_bystander(seed, &Trouble::of_seed(seed)),
            false => run(seed, nodes, kinds::of_seed(seed), mutation),
        }
        .unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
    for (place, name) in COUNTS.iter().enumerate() {
        println!("{:>12} {name}", runs.iter().map(|run| run[place]).sum::<u64>());
    }
}

#[test]
fn a_bystander_is_served_beside_its_neighbours() {
    for_seeds(3, |seed| {
        run_bystander(seed, &Trouble::of_seed(seed))
            .unwrap_or_else(|what| panic!("seed {seed}: {what}"))
    });
}

/// A follower may install a snapshot while its slow disk delays a segment swap.
#[test]
fn a_node_survives_the_removal_of_a_log_that_it_is_compacting() {
    for seed in 10..13 {
        let outcome = run(seed, 3, vec![Kind::SlowDisk], Some(Mutation::IgnoreSlowDisk));
        // The mutation also lets a node lead on a slow disk, and report no problem.
        let is_expected = |what: &str| what.starts_with("UNSERVED") || what.starts_with("UNTRUE");
        let violation = outcome.err().filter(|what| !is_expected(what));
        assert_eq!(violation, None, "seed {seed}");
    }
}

/// In this seed, the bucket is unmounted while a slow disk delays the first move of the local log start.
#[test]
fn an_upload_keeps_the_remote_segments_on_which_local_retention_relies() {
    let seed = 3_184_551_216;
    let mut kinds = kinds::of_seed(seed);
    // These would change its course.
    kinds.retain(|kind| {
        ![Kind::Racks, Kind::Maintenance, Kind::FlippedMemory, Kind::ChangeSettings].contains(kind)
    });
    run(seed, 1, kinds, None).unwrap_or_else(|what| panic!("{what}"));
}
