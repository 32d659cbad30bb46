//! An operator who does at random what the manual allows, beside all faults of [`Stage`], and follows the advice
//! that the nodes give.
//!
//! `actions.rs` has what it does. Snapshots of the metadata, compaction and retention happen all the time. There must
//! never be a second cluster. Whenever the faults stop, every partition must get all its replicas in sync, and each of
//! them must have what its leader has. In the end they must all have every acknowledged record.

mod actions;
mod advice;
mod commands;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use shards::config::Options;

use crate::cluster::clients;
use crate::cluster::faults::{Stage, PARTITIONS};
use crate::cluster::ground::{discovering, joining, options, Cluster};
use crate::seeds::for_seeds;

const NODES: usize = 5;
/// A topic whose records are not checked.
const OTHER: &str = "other";
/// One in so many seeds has the full load all the time, and a network that splits writes. Such a
/// seed costs several times as much as the others.
const HEAVY_EVERY: u64 = 11;
const STEPS_SHOWN_MAX: usize = 80;

type Partitions = Vec<(String, MetadataResponsePartition)>;

/// How the cluster is founded.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// The first three nodes list each other.
    List,
    FirstNode,
    /// Three of the nodes in the service records.
    Dns,
}

/// What the nodes are started with.
struct Settings {
    way: Way,
    /// Nodes that are started with `join`, whatever they had at first.
    joins: BTreeSet<usize>,
    /// Of the nodes that have moved.
    hosts: BTreeMap<usize, String>,
    /// A node that was removed is started again with its data folder.
    are_pods: bool,
}

impl Settings {
    fn is_listed(&self, node: usize) -> bool {
        self.way == Way::List && node <= 3
    }

    fn of(&self, node: usize) -> Options {
        let joins = self.joins.contains(&node);
        let mut options = match self.way {
            Way::List if !joins => options(node, 3),
            Way::Dns if !joins => discovering(node, NODES),
            _ => joining(node, NODES),
        };
        let cluster = options.cluster.as_mut().expect("a cluster");
        if joins {
            cluster.join = (1..=NODES)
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
        options.replication.snapshot_threshold = 6;
        options.healing.rejoins = self.are_pods;
        options.partitions_per_shard = if self.are_pods { 1 } else { 2 };
        options
    }
}

struct Operator {
    stage: Stage,
    settings: Rc<RefCell<Settings>>,
    /// The node whose disk is lost and not replaced yet, how often it had started, and whether the operator leaves the
    /// replacement to the cluster.
    lost: Option<(usize, u32, bool)>,
    /// What it has done, for a run that fails.
    steps: Vec<String>,
}

impl Operator {
    fn new(seed: u64) -> Operator {
        let (way, first_joining) =
            [(Way::List, 4), (Way::FirstNode, 2), (Way::Dns, NODES + 1)][seed as usize % 3];
        let (joins, are_pods) = ((first_joining..=NODES).collect(), seed % 2 == 1);
        let settings =
            Rc::new(RefCell::new(Settings { way, joins, hosts: BTreeMap::new(), are_pods }));
        let told = settings.clone();
        let is_heavy = seed % HEAVY_EVERY == HEAVY_EVERY - 1;
        let cluster =
            Cluster::with_network(seed, &[Duration::ZERO; NODES], is_heavy, move |node, _| {
                told.borrow().of(node)
            });
        let hosts = ["broker1", "broker2", "broker3", "broker4", "broker5"];
        cluster.world.set_services("_chronik-raft._tcp.test.", Ok(&hosts.map(|host| (host, 9093))));
        let stage = Stage::on(cluster, NODES, 3);
        stage.history.borrow_mut().is_light = !is_heavy;
        stage.add_client(actions::churn);
        // The manual says so for a node that was started with `bootstrap`.
        settings.borrow_mut().joins.extend((way == Way::FirstNode).then_some(1));
        Operator { stage, settings, lost: None, steps: Vec::new() }
    }

    /// Returns the number of actions and faults.
    fn run(&mut self) -> Result<u64, String> {
        let mut events = 0;
        self.create_or_delete();
        for _ in 0..self.stage.below(3, 6) {
            for _ in 0..self.stage.below(1, 3) {
                self.act()?;
                events += 1;
            }
            self.stage.round()?;
            events += 1;
            self.follow_advice()?;
            self.stage.cluster.id();
        }
        self.calm()?;
        self.stage.settle()?;
        if self.stage.below(0, 4) == 0 {
            self.force_founding()?;
        }
        self.stage.cluster.id();
        self.stage
            .audit(async |client, history| clients::audit(client, history, PARTITIONS).await)?;
        Ok(events)
    }
}

#[test]
fn a_cluster_survives_its_operator() {
    let runs = for_seeds(HEAVY_EVERY, |seed| {
        let mut operator = Operator::new(seed);
        let events = operator.run().unwrap_or_else(|what| {
            operator.steps.truncate(STEPS_SHOWN_MAX);
            panic!("seed {seed}: {what}\nafter:\n{}", operator.steps.join("\n"));
        });
        (events, operator.stage.cluster.world.now() - rt::Instant::ZERO)
    });
    println!("{:>12} actions and faults", runs.iter().map(|run| run.0).sum::<u64>());
    println!("{:>12} simulated seconds", runs.iter().map(|run| run.1).sum::<Duration>().as_secs());
}
