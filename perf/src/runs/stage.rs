//! The brokers and clients that stay running between turns, so that they are measured warm.
//!
//! A JVM is slow until it has compiled its code, and Chronik's write-ahead log reuses its files only
//! after some load. So a subject keeps its processes for as long as consecutive rows need the same
//! [`Setup`]. After each turn its topics are deleted and the disk is synced: otherwise the next
//! subject would pay for these writes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::cluster::{Cluster, NODES};
use super::java_producer::JavaProducer;
use super::kafka::ProducerResult;
use super::lab::Tools;
use super::rows::Row;
use super::subject::{Brokers, Running, Subject};
use crate::error::PerfError;
use crate::load::topics;

/// A broker has removed the files of its topics when it has been quiet for so long.
const REST_AFTER_TURN: Duration = Duration::from_millis(700);
const ONE_SHARD: &[&str] = &["--shards", "1"];

/// The brokers on which a row runs.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Setup {
    /// Each turn starts its own, because it needs other settings, kills them, or measures a start.
    #[default]
    Fresh,
    /// One broker for each subject, which stays running.
    Node,
    /// One cluster for each subject, which stays running.
    Cluster,
}

#[derive(Default)]
pub struct Stage {
    /// How long a JVM must have worked before it is measured.
    warm_up: Duration,
    setup: Setup,
    is_on_one_core: bool,
    has_one_unpinned_shard: bool,
    nodes: BTreeMap<Subject, Arc<Running>>,
    clusters: BTreeMap<Subject, Arc<Cluster>>,
    /// The duration of the turns that the running brokers of each subject have had.
    worked: BTreeMap<Subject, Duration>,
    producers: Vec<JavaProducer>,
    /// Whether the current turn does not count.
    pub is_warming_up: bool,
    /// The rate of which the loads of the row `load-curve` are parts.
    pub(super) peak_mb_s: Option<f64>,
}

impl Stage {
    pub fn new(warm_up: Duration) -> Stage {
        Stage { warm_up, ..Stage::default() }
    }

    /// How long a JVM must have worked before it is measured.
    pub(crate) fn warm_up(&self) -> Duration {
        self.warm_up
    }

    /// Stops the brokers that the next row does not use.
    pub fn begin_row(&mut self, setup: Setup) {
        if setup != self.setup {
            self.nodes.clear();
            self.clusters.clear();
            self.worked.clear();
            self.setup = setup;
        }
    }

    /// The same, for a row that pins its brokers or does not.
    fn use_one_core(&mut self, is_on_one_core: bool) {
        if std::mem::replace(&mut self.is_on_one_core, is_on_one_core) != is_on_one_core {
            self.nodes.clear();
            self.worked.clear();
        }
    }

    /// The same, for everything in which the brokers of rows differ.
    pub fn begin(&mut self, row: &Row) {
        if self.has_one_unpinned_shard != row.has_one_unpinned_shard() {
            self.has_one_unpinned_shard = row.has_one_unpinned_shard();
            self.begin_row(Setup::Fresh);
        }
        self.begin_row(row.setup);
        self.use_one_core(row.is_on_one_core());
    }

    /// Starts the brokers that a subject keeps for this row, unless they run.
    pub fn prepare(&mut self, subject: Subject, tools: &Tools) -> Result<(), PerfError> {
        match self.setup {
            Setup::Fresh => Ok(()),
            Setup::Node => self.node(subject, tools).map(drop),
            Setup::Cluster => self.cluster(subject, tools).map(drop),
        }
    }

    pub(crate) fn node(
        &mut self,
        subject: Subject,
        tools: &Tools,
    ) -> Result<Arc<Running>, PerfError> {
        assert_eq!(self.setup, Setup::Node, "the row must name its setup");
        if let Some(node) = self.nodes.get(&subject) {
            return Ok(node.clone());
        }
        let has_one_shard = self.is_on_one_core || self.has_one_unpinned_shard;
        let flags = if has_one_shard { ONE_SHARD } else { &[] };
        let node = Arc::new(Running::settled(subject, tools, flags)?);
        self.nodes.insert(subject, node.clone());
        Ok(node)
    }

    pub(crate) fn cluster(
        &mut self,
        subject: Subject,
        tools: &Tools,
    ) -> Result<Arc<Cluster>, PerfError> {
        assert_eq!(self.setup, Setup::Cluster, "the row must name its setup");
        if let Some(cluster) = self.clusters.get(&subject) {
            return Ok(cluster.clone());
        }
        let flags = if self.has_one_unpinned_shard { ONE_SHARD } else { &[] };
        let cluster = Arc::new(Cluster::settled_with(subject, [tools; NODES], flags)?);
        self.clusters.insert(subject, cluster.clone());
        Ok(cluster)
    }

    /// Runs `kafka-producer-perf-test` in so many processes at once.
    pub(crate) fn produce(
        &mut self,
        tools: &Tools,
        arguments: &[String],
        processes: usize,
    ) -> Result<Vec<ProducerResult>, PerfError> {
        while self.producers.len() < processes {
            self.producers.push(JavaProducer::start(tools)?);
        }
        let producers = &mut self.producers[..processes];
        producers.iter_mut().try_for_each(|producer| producer.begin(arguments))?;
        producers.iter_mut().map(JavaProducer::finish).collect()
    }

    /// Runs `kafka-consumer-perf-test` in the JVM of the first producer, and returns its MB/s.
    pub(crate) fn consume(
        &mut self,
        tools: &Tools,
        arguments: &[String],
    ) -> Result<f64, PerfError> {
        if self.producers.is_empty() {
            self.producers.push(JavaProducer::start(tools)?);
        }
        self.producers[0].consume(arguments)
    }

    pub(crate) fn are_producers_warm(&self, processes: usize) -> bool {
        self.producers.iter().take(processes).all(|producer| producer.worked() >= self.warm_up)
    }

    /// Whether a subject needs more turns that do not count, after the first one of a row.
    pub fn is_cold(&self, subject: Subject) -> bool {
        subject.is_kafka() && self.worked.get(&subject).is_none_or(|worked| *worked < self.warm_up)
    }

    /// Deletes the topics of a turn that `took` so long, and waits until the disk is at rest.
    pub fn end_turn(&mut self, subject: Subject, took: Duration) -> Result<(), PerfError> {
        *self.worked.entry(subject).or_default() += took;
        let node = self.nodes.get(&subject).map(|node| &**node as &dyn Brokers);
        let cluster = self.clusters.get(&subject).map(|cluster| &**cluster as &dyn Brokers);
        let has_records =
            !matches!(subject, Subject::Null | Subject::NullDurable | Subject::NullTwice);
        if let Some(brokers) = node.or(cluster).filter(|_| has_records) {
            topics::delete_all(&brokers.address())?;
            brokers.rest(REST_AFTER_TURN)?;
        }
        rustix::fs::sync();
        Ok(())
    }
}
