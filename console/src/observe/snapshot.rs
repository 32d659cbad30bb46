//! The whole cluster as this node sees it: its metadata, joined with the reports of all nodes.
//!
//! All consoles of a node share one snapshot for a few seconds. A change of the metadata ends it at
//! once, so a new topic is in the next list. On shard 0.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use rt::Yielder;
use shards::api::Admin;
use shards::coordinators::transactions::TRANSACTIONS_TOPIC;
use shards::metadata::{Image, NodeId, Partition, Topic};
use shards::Broker;

use super::positions::{self, Asked};
use super::replicas::{key_of, Held, TopicFigures, HELD_MIN};
use super::report::{AboutNode, Open, Report};
use super::{reuse, REUSE_MIN};
use crate::cached::Cached;
use crate::error::Error;
use crate::{nodes, Console};

/// The maximum number of a node's lagging replicas that are compared with their leaders.
const COMPARED_MAX: usize = 2000;

#[derive(Default)]
pub(crate) struct Reports {
    pub by_node: BTreeMap<NodeId, Report>,
    pub failures: BTreeMap<NodeId, Error>,
}

pub(crate) struct ClusterSnapshot {
    pub image: Arc<Image>,
    pub reports: Rc<Reports>,
    /// By name.
    pub topics: Vec<TopicRow>,
    pub nodes: BTreeMap<NodeId, NodeRow>,
    pub partitions: Tally,
    /// Open transactions that no coordinator knows.
    pub orphans: Vec<Held>,
    /// The part of `/cluster` that is the same for all who may have it.
    pub overview: Cached<serde_json::Value>,
}

pub(crate) struct TopicRow {
    pub topic: Arc<Topic>,
    /// The link of which it is a mirror.
    pub link: Option<Arc<str>>,
    pub figures: TopicFigures,
    pub partitions: Tally,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Tally {
    pub all: usize,
    pub without_leader: usize,
    pub under_replicated: usize,
    pub reassigning: usize,
}

#[derive(Default)]
pub(crate) struct NodeRow {
    pub is_alive: bool,
    pub leaders: usize,
    pub replicas: usize,
    /// Replicas that a reassignment adds do not count. Those that are re-replicated do.
    pub behind: Vec<Asked>,
    pub records_behind: Option<i64>,
}

/// The note about a node that has not reported.
pub(crate) fn missing(error: &Error) -> String {
    format!("{} Its figures are missing.", error.message)
}

/// The live leader of a partition, and the live replicas that are in sync with it.
pub(crate) fn standing(broker: &Broker, partition: &Partition) -> (Option<NodeId>, Vec<NodeId>) {
    let mut led = broker.leadership(partition.group);
    let leader = led.leader.filter(|node| broker.nodes().is_heard_of(*node));
    led.in_sync.retain(|_| leader.is_some());
    (leader, led.in_sync)
}

impl Reports {
    async fn collect(console: &Console) -> Reports {
        let last = console.observed.reports.last().unwrap_or_default();
        let mut with_transactions = last.held().next().is_some();
        loop {
            let mut all = Reports::default();
            for (node, response) in nodes::ask_all(console, AboutNode { with_transactions }).await {
                match response {
                    Ok(report) => drop(all.by_node.insert(node, report)),
                    Err(error) => drop(all.failures.insert(node, error)),
                }
            }
            if with_transactions || all.held().next().is_none() {
                return all;
            }
            with_transactions = true;
        }
    }

    pub(crate) fn notes(&self) -> Vec<String> {
        self.failures.values().map(missing).collect()
    }

    fn held(&self) -> impl Iterator<Item = &Held> {
        self.by_node.values().flat_map(|report| &report.held)
    }

    /// In milliseconds, by producer id.
    pub(crate) fn transaction_ages(&self) -> BTreeMap<i64, i64> {
        self.old_transactions().map(|it| (it.producer_id, it.age_ms)).collect()
    }

    pub(crate) fn old_transactions(&self) -> impl Iterator<Item = &Open> {
        self.by_node.values().flat_map(|report| &report.transactions).flat_map(|it| &it.open)
    }
}

impl ClusterSnapshot {
    pub(crate) async fn of(console: &Console) -> Rc<ClusterSnapshot> {
        let (broker, cached) = (&console.broker, &console.observed.snapshot);
        if let Some(last) = cached.last() {
            if last.nodes.iter().any(|(node, it)| it.is_alive != broker.nodes().is_alive(*node)) {
                console.observed.outdate();
            } else if last.image.version() != broker.image().version() {
                cached.outdate();
            }
        }
        let calm = cached.last().filter(|last| last.is_calm());
        let age_max = calm.map_or(REUSE_MIN, |last| reuse(&last.image));
        cached.or_else(console.shard(), age_max, Box::pin(ClusterSnapshot::take(console))).await
    }

    /// Whether no repair is under way whose progress somebody would watch.
    fn is_calm(&self) -> bool {
        let Tally { under_replicated, reassigning, .. } = self.partitions;
        under_replicated == 0 && reassigning == 0 && self.reports.failures.is_empty()
    }

    pub(crate) fn topic(&self, name: &str) -> Option<&TopicRow> {
        self.topics.get(self.topics.binary_search_by(|row| (*row.topic.name).cmp(name)).ok()?)
    }

    async fn take(console: &Console) -> ClusterSnapshot {
        let (broker, shard) = (&console.broker, console.shard());
        let reports =
            console.observed.reports.or_else(shard, REUSE_MIN, Reports::collect(console)).await;
        let image = broker.image();
        let mut yielder = Yielder::in_background(shard);
        let row = |node| NodeRow { is_alive: broker.nodes().is_alive(node), ..NodeRow::default() };
        let mut snapshot = ClusterSnapshot {
            nodes: image.brokers().map(|it| (it.id, row(it.id))).collect(),
            orphans: orphans(console, &reports).await,
            overview: Cached::default(),
            image: image.clone(),
            reports: reports.clone(),
            topics: Vec::with_capacity(image.topics().len()),
            partitions: Tally::default(),
        };
        for topic in image.topics() {
            let (mut figures, mut partitions) = (TopicFigures::default(), Tally::default());
            for Report { topics, .. } in reports.by_node.values() {
                let found = topics.binary_search_by_key(&key_of(topic), |it| it.key);
                found.into_iter().for_each(|at| figures.add(&topics[at]));
            }
            for partition in &topic.partitions {
                partitions.add(snapshot.count(broker, partition));
                yielder.step().await;
            }
            snapshot.partitions.add(partitions);
            let link = image.mirror(topic.id).map(|mirror| mirror.link.clone());
            snapshot.topics.push(TopicRow { topic: topic.clone(), link, figures, partitions });
        }
        for (node, row) in snapshot.nodes.iter_mut().filter(|it| reports.by_node.contains_key(it.0))
        {
            row.records_behind = records_behind(console, *node, &row.behind).await;
        }
        snapshot
    }

    fn count(&mut self, broker: &Broker, partition: &Partition) -> Tally {
        let ((leader, in_sync), mut lacks_replica) = (standing(broker, partition), false);
        for replica in &partition.replicas {
            let is_added =
                partition.reassignment.as_ref().is_some_and(|it| !it.from.contains(&replica.node));
            let is_behind = leader.is_some() && !in_sync.contains(&replica.node) && !is_added;
            lacks_replica |= is_behind;
            let Some(row) = self.nodes.get_mut(&replica.node) else { continue };
            row.replicas += 1;
            row.leaders += usize::from(leader == Some(replica.node));
            row.behind.extend(is_behind.then(|| Asked::from(partition.group)));
        }
        let before_reassignment =
            partition.reassignment.as_ref().map_or(0, |it| it.from.len().min(it.to.len()));
        Tally {
            all: 1,
            without_leader: leader.is_none().into(),
            under_replicated: (leader.is_none()
                || lacks_replica
                || in_sync.len() < before_reassignment)
                .into(),
            reassigning: partition.reassignment.is_some().into(),
        }
    }
}

impl Tally {
    fn add(&mut self, other: Tally) {
        self.all += other.all;
        self.without_leader += other.without_leader;
        self.under_replicated += other.under_replicated;
        self.reassigning += other.reassigning;
    }
}

async fn records_behind(console: &Console, node: NodeId, behind: &[Asked]) -> Option<i64> {
    let behind = &behind[..behind.len().min(COMPARED_MAX)];
    let (led, _) = positions::at_leaders(console, behind).await;
    let (own, failures) = positions::at(console, behind, |_| Some(node)).await;
    let pairs = led.into_iter().zip(own);
    let lags = pairs.filter_map(|(led, own)| Some(led?.lag(own.map_or(0, |it| it.high_watermark))));
    failures.is_empty().then(|| lags.sum())
}

/// Aborting a live transaction by hand would split it. So all coordinators must have responded, and
/// the partition must still be held afterwards.
async fn orphans(console: &Console, reports: &Reports) -> Vec<Held> {
    let (broker, image) = (&console.broker, console.broker.image());
    let has_responded = |partition: &Partition| {
        let report = nodes::leader(broker, partition.group).and_then(|it| reports.by_node.get(&it));
        report.is_some_and(|report| report.transactions.is_some())
    };
    if !image.topic(TRANSACTIONS_TOPIC).iter().flat_map(|it| &it.partitions).all(has_responded) {
        return Vec::new();
    }
    let known = reports.transaction_ages();
    // A much younger transaction of the same producer is another one.
    let slack_ms = HELD_MIN.as_millis() as i64;
    let is_unknown =
        |it: &Held| known.get(&it.producer_id).is_none_or(|age| age + slack_ms < it.age_ms);
    let suspects = Vec::from_iter(reports.held().copied().filter(is_unknown));
    let asked = suspects.iter().map(|it| Asked { group: it.group, ..Asked::default() });
    let (found, _) = positions::at_leaders(console, &Vec::from_iter(asked)).await;
    let still_held = suspects.into_iter().zip(found).filter_map(|(held, now)| {
        now.filter(|now| now.last_stable_offset <= held.offset.max(now.start)).map(|_| held)
    });
    still_held.collect()
}
