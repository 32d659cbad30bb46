//! The metrics: the counters of every shard as metric families.
//!
//! Every shard counts for itself; a scrape asks all of them, each collects its counters in small
//! steps, and a separate thread merges and prints them. Dashboards depend on the names;
//! `tests/golden/metrics.txt` in the root of the repository pins them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinators::consumer_groups::types::{self, Committed};
use replication::Snapshot;

use crate::metrics::io::shard_labels;
use crate::metrics::monitoring::Monitoring;
use crate::metrics::node::Node;
use crate::metrics::partitions::{Partitions, PARTITIONS_AT_ONCE};
use crate::metrics::{clients, lags, Labels, Samples};
use crate::partition::Partition;
use crate::shard::{Broker, META_SHARD};

/// The counters of one shard.
struct Gathered {
    samples: Samples,
    /// Offsets that groups have committed; at most as many as may be shown.
    committed: Vec<Committed>,
    committed_in_all: usize,
    /// Log start offsets and high watermarks of this shard's replicas, by topic and number. A follower's is a little behind.
    ends: Ends,
}

type Ends = BTreeMap<Arc<str>, BTreeMap<i32, (i64, i64)>>;

/// The smallest unit that has series of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Detail {
    Partitions,
    Topics,
}

/// The whole text of a scrape.
pub(crate) async fn scrape(broker: &Broker) -> String {
    in_detail(broker, Detail::Partitions).await
}

pub(crate) async fn in_detail(broker: &Broker, detail: Detail) -> String {
    let shards =
        broker.call_all(move |broker| async move { one_shard(&broker, detail).await }).await;
    let monitored = async |broker: Broker| {
        let lags = Monitoring::of(&broker).lags.for_scrape(broker.shard()).await;
        (clients::samples(&broker).await, lags)
    };
    let (mut all, measured) = broker.call(META_SHARD, monitored).await;
    all.merge(super::expiry::gather(broker.shard(), broker.options()));
    let node = Node::gather(broker).await;
    let health = super::health::gather(broker).await;
    let lag_series_max = broker.options().consumer_lag_series_max;
    let print = move || {
        node.add_to(&mut all);
        all.merge(health);
        lag(&mut all, &shards, lag_series_max, detail);
        // Since the measurement, a group may have been deleted, or have moved to another node.
        let committed = shards.iter().flat_map(|shard| &shard.committed);
        let present = BTreeSet::from_iter(committed.map(|offset| (&offset.group, &offset.topic)));
        let current =
            measured.iter().filter(|((group, topic), _)| present.contains(&(group, topic)));
        current.for_each(|(names, lag)| lags::add(&mut all, names, lag));
        shards.into_iter().for_each(|shard| all.merge(shard.samples));
        all.text()
    };
    // This fails only when the process is about to end.
    broker.shard().blocking(print).await.unwrap_or_default()
}

async fn one_shard(broker: &Broker, detail: Detail) -> Gathered {
    let mut samples = Samples::default();
    shard(broker, &mut samples);
    crate::metrics::io::io(broker, &mut samples);
    replication(broker, &mut samples);
    broker.features().all().iter().for_each(|feature| feature.metrics(broker, &mut samples));
    let mut partitions = Partitions::begin(broker, &mut samples, detail);
    let mut ends = Ends::new();
    let (mut topics, mut oldest) = (BTreeMap::new(), None);
    for some in broker.partition_table().partitions().chunks(PARTITIONS_AT_ONCE) {
        for partition in some {
            let partition = partition.borrow();
            partitions.add(broker, &mut samples, &partition);
            oldest = oldest.max(partition.oldest_transaction_age());
            *topics.entry(partition.identity().topic.clone()).or_default() += traffic(&partition);
            let identity = partition.identity();
            let ends = ends.entry(identity.topic.clone()).or_default();
            ends.insert(identity.partition, (partition.log_start(), partition.high_watermark()));
        }
        broker.shard().yield_now().await;
    }
    partitions.end(&mut samples);
    let help = "Age of the oldest open transaction in the shard's partitions; 0 if there is none.";
    let age = oldest.unwrap_or_default().as_secs_f64();
    samples.gauge("chronik_oldest_transaction_age_seconds", help, &shard_labels(broker), age);
    for some in Vec::from_iter(topics).chunks(PARTITIONS_AT_ONCE) {
        some.iter().for_each(|(topic, traffic)| one_topic(&mut samples, topic, traffic));
        broker.shard().yield_now().await;
    }
    let (committed, committed_in_all) =
        broker.coordinators().committed(broker.options().consumer_lag_series_max);
    Gathered { samples, committed, committed_in_all, ends }
}

fn shard(broker: &Broker, samples: &mut Samples) {
    let labels = &shard_labels(broker);
    let stats = broker.stats();
    let mut counter = |name, help, value| samples.counter(name, help, labels, value);
    counter(
        "chronik_bytes_in_total",
        "Record batch bytes appended to partitions.",
        stats.bytes_in(),
    );
    counter("chronik_records_in_total", "Records appended to partitions.", stats.records_in());
    counter("chronik_bytes_out_total", "Record batch bytes sent to consumers.", stats.bytes_out());
    let help = "Size of appended record batches, as received from producers.";
    samples.sizes("chronik_batch_bytes", help, labels, &stats.batch_bytes());
    let (groups, members) = broker.coordinators().sizes();
    let placement = broker.partition_table();
    let mut gauge = |name, help, value: usize| samples.gauge(name, help, labels, value as f64);
    let help = "Partition replicas hosted on the shard.";
    gauge("chronik_shard_partitions", help, placement.count());
    let help = "Partition replicas on the shard that are offline.";
    gauge("chronik_offline_partitions", help, placement.offline().len());
    let open = broker.transactions().list(|_, it| (!it.partitions.is_empty()).then_some(()));
    let help = "Transactions coordinated by the shard that are ongoing or await their markers.";
    gauge("chronik_open_transactions", help, open.map_or(0, |open| open.len()));
    let help = "Cached incremental fetch sessions.";
    gauge("chronik_fetch_sessions", help, broker.sessions().borrow().len());
    gauge("chronik_groups", "Consumer groups that the shard coordinates.", groups);
    gauge(
        "chronik_group_members",
        "Members of the consumer groups that the shard coordinates.",
        members,
    );
}

/// What the shard exchanges with other nodes. A node that stands alone has the same metrics, at 0.
fn replication(broker: &Broker, samples: &mut Samples) {
    let network = broker.nodes().network();
    let stats = network.map_or_else(Snapshot::of_nobody, |network| network.stats());
    let shard = broker.shard().id().to_string();
    let mut add = |name, help, label: Option<(&str, &str)>, value| {
        let labels = std::iter::once(("shard", shard.as_str())).chain(label);
        samples.counter(name, help, &Labels::of(&labels.collect::<Vec<_>>()), value);
    };
    let help = "Partition leader elections won by replicas on the shard.";
    add("chronik_raft_elections_won_total", help, None, broker.stats().elections_won());
    let help = "Corrupt replicas discarded for re-replication from other nodes.";
    add("chronik_replicas_refilled_total", help, None, broker.stats().rereplications());
    let help = "Times that a follower refused a corrupt record batch from its leader.";
    add("chronik_raft_refused_batches_total", help, None, broker.groups().refused_entries());
    let help = "Segment bytes verified by background scrubbing.";
    add("chronik_scan_bytes_total", help, None, broker.stats().scrubbed_bytes());
    for (purpose, traffic) in &stats.traffic {
        let label = Some(("purpose", *purpose));
        let help = "Bytes received from other nodes, by connection purpose.";
        add("chronik_raft_received_bytes_total", help, label, traffic.bytes_in);
        let help = "Bytes sent to other nodes, by connection purpose.";
        add("chronik_raft_sent_bytes_total", help, label, traffic.bytes_out);
    }
    for (reason, count) in &stats.messages_dropped {
        let help = "Inter-node messages dropped, by reason. Raft retransmits lost messages.";
        add("chronik_raft_messages_dropped_total", help, Some(("reason", *reason)), *count);
    }
    for (reason, count) in &stats.handshakes_refused {
        let help = "Inter-node connections rejected during the handshake, by reason.";
        add("chronik_raft_handshakes_refused_total", help, Some(("reason", *reason)), *count);
    }
    let help = "Failed connection attempts to other nodes.";
    add("chronik_raft_connections_failed_total", help, None, stats.connections_failed);
    let help = "Open connections to and from other nodes.";
    samples.gauge(
        "chronik_raft_connections",
        help,
        &shard_labels(broker),
        stats.connections_open as f64,
    );
}

/// The counters of a topic's partitions.
#[derive(Clone, Copy, Default)]
struct Traffic {
    bytes_in: u64,
    records_in: u64,
    bytes_out: u64,
    size_bytes: u64,
}

impl std::ops::AddAssign for Traffic {
    fn add_assign(&mut self, other: Traffic) {
        self.bytes_in += other.bytes_in;
        self.records_in += other.records_in;
        self.bytes_out += other.bytes_out;
        self.size_bytes += other.size_bytes;
    }
}

fn traffic(partition: &Partition) -> Traffic {
    let counted = partition.traffic();
    Traffic {
        bytes_in: counted.bytes_in.get(),
        records_in: counted.records_in.get(),
        bytes_out: counted.bytes_out.get(),
        size_bytes: partition.log().size_bytes(),
    }
}

fn one_topic(samples: &mut Samples, topic: &str, traffic: &Traffic) {
    let labels = Labels::of(&[("topic", topic)]);
    let mut counter = |name, help, value| samples.counter(name, help, &labels, value);
    let help = "Record batch bytes appended, by topic.";
    counter("chronik_topic_bytes_in_total", help, traffic.bytes_in);
    counter("chronik_topic_records_in_total", "Records appended, by topic.", traffic.records_in);
    let help = "Record batch bytes fetched by consumers, by topic.";
    counter("chronik_topic_bytes_out_total", help, traffic.bytes_out);
    let help = "Size of the record batches in this node's replicas, by topic.";
    samples.gauge("chronik_topic_size_bytes", help, &labels, traffic.size_bytes as f64);
}

/// The committed offsets of the groups that this node coordinates, and their lag. The offsets of a group come from one
/// shard and the ends of its partitions from all shards, so they are combined here. Only other nodes know the
/// ends of partitions without a replica here.
fn lag(samples: &mut Samples, shards: &[Gathered], series_max: u32, detail: Detail) {
    let mut ends = BTreeMap::new();
    for (topic, of_shard) in shards.iter().flat_map(|shard| &shard.ends) {
        let of_topic: &mut BTreeMap<i32, (i64, i64)> = ends.entry(topic.as_ref()).or_default();
        of_topic.extend(of_shard);
    }
    let shown = shards.iter().flat_map(|shard| &shard.committed).take(series_max as usize);
    let count = shown.clone().count();
    for committed in shown.filter(|_| detail == Detail::Partitions) {
        let labels = Labels::of(&[
            ("group", &committed.group),
            ("topic", &committed.topic),
            ("partition", &committed.partition.to_string()),
        ]);
        let help = "Committed offset of the consumer group for the partition.";
        let offset = committed.offset as f64;
        samples.gauge("chronik_consumer_committed_offset", help, &labels, offset);
        let end = ends.get(committed.topic.as_str()).and_then(|of| of.get(&committed.partition));
        let Some(&(start, end)) = end else { continue };
        let help = "Consumer lag: the partition's high watermark minus the group's committed \
                    offset, or minus its log start offset if that is higher. Reported only if the coordinator's node hosts a replica.";
        let behind = types::lag(committed.offset, start..end);
        samples.gauge("chronik_consumer_lag_records", help, &labels, behind as f64);
    }
    let all: usize = shards.iter().map(|shard| shard.committed_in_all).sum();
    let help = "Consumer lag series omitted because of consumer_lag_series_max.";
    let omitted = (all - count) as f64;
    samples.gauge("chronik_consumer_lag_omitted_series", help, &Labels::none(), omitted);
}
