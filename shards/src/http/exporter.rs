//! `GET /metrics/kafka-exporter`: the series of kafka_exporter, with its names, labels and meanings.
//!
//! They describe the whole cluster, so only the controller reports them, and the other nodes respond
//! without them. With `always=true`, any node reports. During a failover, a scrape waits for the new
//! controller, coordinators and leaders, so that it has no gap. It reads no disk. On shard 0.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinators::consumer_groups::share_protocol::SHARE;
use coordinators::consumer_groups::OFFSETS_TOPIC;
use metadata::{GroupId, Image, Partition, Topic, META_GROUP};
use net::{HttpRequest, HttpResponse};
use rt::{Instant, Yielder};

use super::{address, controller, metrics_text, parameters};
use crate::api::topics::metadata::PartitionStatus;
use crate::api::Admin;
use crate::metrics::groups::{self, Group};
use crate::metrics::monitoring::Monitoring;
use crate::metrics::{Labels, Samples};
use crate::shard::positions::{self, Position};
use crate::shard::{Broker, META_SHARD};

/// Half of Prometheus' default timeout.
const FAILOVER_WAIT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(1);
/// The pairs of a group and a partition in one scrape. Further groups show only their members.
const GROUP_PARTITIONS_MAX: usize = 250_000;

struct Cluster {
    image: Arc<Image>,
    /// Ids and addresses.
    brokers: Vec<(String, String)>,
    groups: Vec<Group>,
    has_all_groups: bool,
    positions: BTreeMap<GroupId, Position>,
    /// In the order of the image.
    statuses: Vec<PartitionStatus>,
}

pub(super) async fn scrape(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let (mut is_always, mut has_timestamps) = (false, false);
    let parsed = parameters::of(request).and_then(|given| {
        given.iter().try_for_each(|(name, value)| {
            let flag = match name.as_str() {
                "always" => &mut is_always,
                "timestamps" => &mut has_timestamps,
                _ => return Err("the parameters are always and timestamps".to_owned()),
            };
            parameters::flag(name, value).map(|value| *flag = value)
        })
    });
    if let Err(mistake) = parsed {
        return HttpResponse::text(400, format!("{mistake}\n"));
    }
    let host = request.host.clone();
    let text = broker.call(META_SHARD, async move |broker| {
        let until = broker.shard().now() + FAILOVER_WAIT;
        if !is_always && !is_reporter(&broker, until).await {
            return "# The controller reports these series. Add ?always=true to get them from this node.\n".to_owned();
        }
        let _turn = Monitoring::of(&broker).cluster_scrape.acquire(1).await;
        let cluster = Cluster::gather(&broker, host.as_deref(), until).await;
        let time_ms = has_timestamps.then(|| broker.shard().wall_ms());
        let print = move || with_timestamps(cluster.samples().text(), time_ms);
        broker.shard().blocking(print).await.unwrap_or_default()
    });
    metrics_text(text.await)
}

/// Prometheus ends a series when a target stops reporting it, even if another target has taken it over.
/// It does not if the samples have timestamps. The series of a broker must end when that is down.
fn with_timestamps(text: String, time_ms: Option<i64>) -> String {
    let Some(time_ms) = time_ms else { return text };
    let suffix = format!(" {time_ms}\n");
    let is_plain = |line: &str| line.starts_with('#') || line.starts_with("kafka_broker_info");
    text.lines().flat_map(|line| [line, if is_plain(line) { "\n" } else { &suffix }]).collect()
}

async fn is_reporter(broker: &Broker, until: Instant) -> bool {
    let nodes = broker.nodes();
    while nodes.network().is_some() {
        let image = broker.image();
        if !nodes.unreachable(&image).1 {
            // If the other nodes have stopped, one of the rest reports the outage. If they may only
            // be isolated, they may have a controller.
            let first = image.brokers().map(|node| node.id).find(|node| nodes.is_alive(*node));
            return first == Some(broker.node_id())
                && !nodes.others_may_elect(&nodes.voters(&image));
        }
        let leader = controller(broker);
        let is_own = leader == Some(broker.node_id());
        let is_confirmed = match is_own {
            true => {
                let confirming = broker.groups().read_index(META_GROUP);
                matches!(broker.shard().timeout(CONTROLLER_TIMEOUT, confirming).await, Ok(Ok(_)))
            }
            false => !broker.releases(Vec::from_iter(leader), CONTROLLER_TIMEOUT).await.is_empty(),
        };
        if is_confirmed || !pause(broker, until).await {
            return is_own;
        }
    }
    true
}

/// Returns false if there is no time for another attempt.
async fn pause(broker: &Broker, until: Instant) -> bool {
    broker.shard().sleep(RETRY_PAUSE).await;
    broker.shard().now() < until
}

/// Whether a leader can be expected.
fn has_majority(broker: &Broker, partition: &Partition) -> bool {
    let alive = partition.replicas.iter().filter(|replica| broker.nodes().is_alive(replica.node));
    2 * alive.count() > partition.replicas.len()
        && broker.metadata().with_image(|image| image.partition_by_group(partition.group).is_some())
}

impl Cluster {
    async fn gather(broker: &Broker, host: Option<&str>, until: Instant) -> Cluster {
        let image = broker.image();
        let mut yielder = Yielder::in_background(broker.shard());
        let coordinated = async |(number, partition): (i32, &Partition)| loop {
            let found = groups::of_partition(broker, number, partition.group).await;
            if found.is_some() || !has_majority(broker, partition) || !pause(broker, until).await {
                return found;
            }
        };
        // The offsets are read before the ends of the partitions, so that no lag is negative.
        let homes = image.topic(OFFSETS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        let groups = rt::join_all((0..).zip(homes).map(coordinated)).await;
        let mut positions = BTreeMap::new();
        let mut missing = Vec::from_iter(image.topics().flat_map(|topic| &topic.partitions));
        loop {
            let asked = Vec::from_iter(missing.iter().map(|partition| partition.group.into()));
            let found = positions::at_leaders(broker, &asked).await;
            for (partition, position) in std::mem::take(&mut missing).into_iter().zip(found) {
                match position {
                    Some(position) => _ = positions.insert(partition.group, position),
                    None => missing.extend(has_majority(broker, partition).then_some(partition)),
                }
                yielder.step().await;
            }
            if missing.is_empty() || !pause(broker, until).await {
                break;
            }
        }
        let mut statuses = Vec::new();
        for (topic, _, partition) in partitions(&image) {
            statuses.push(PartitionStatus::of(broker, topic, partition));
            yielder.step().await;
        }
        let alive = image.brokers().filter(|node| broker.is_alive(node.id));
        Cluster {
            brokers: alive
                .map(|node| (node.id.to_string(), address(broker, node, host).unwrap_or_default()))
                .collect(),
            has_all_groups: groups.iter().all(Option::is_some),
            groups: groups
                .into_iter()
                .flatten()
                .flatten()
                .filter(|group| group.kind != SHARE)
                .collect(),
            image: image.clone(),
            positions,
            statuses,
        }
    }

    fn samples(&self) -> Samples {
        let mut samples = Samples::default();
        samples.gauge(
            "kafka_brokers",
            "Brokers that are up.",
            &Labels::none(),
            self.brokers.len() as f64,
        );
        for (id, address) in &self.brokers {
            let labels = Labels::of(&[("address", address), ("id", id)]);
            samples.gauge("kafka_broker_info", "1 for each broker that is up.", &labels, 1.0);
        }
        for topic in self.image.topics() {
            let labels = Labels::of(&[("topic", &topic.name)]);
            samples.gauge(
                "kafka_topic_partitions",
                "Partitions of the topic.",
                &labels,
                topic.partitions.len() as f64,
            );
        }
        for ((topic, number, partition), status) in partitions(&self.image).zip(&self.statuses) {
            let labels = Labels::of(&[("partition", &number.to_string()), ("topic", &topic.name)]);
            add_partition(&mut samples, &labels, status, self.positions.get(&partition.group));
        }
        let mut pairs = 0;
        for group in &self.groups {
            let labels = Labels::of(&[("consumergroup", &group.id)]);
            samples.gauge(
                "kafka_consumergroup_members",
                "Members of the group.",
                &labels,
                group.members as f64,
            );
            for (name, offsets) in &group.offsets {
                let Some(topic) = self.image.topic(name) else { continue };
                pairs += topic.partitions.len();
                if pairs <= GROUP_PARTITIONS_MAX && offsets.iter().any(|(_, offset)| *offset != -1)
                {
                    self.add_offsets(
                        &mut samples,
                        &group.id,
                        topic,
                        offsets.iter().copied().collect(),
                    );
                }
            }
        }
        let is_complete = self.has_all_groups
            && pairs <= GROUP_PARTITIONS_MAX
            && self.positions.len() == self.statuses.len();
        let help = "1 if this response has the offsets of all partitions and groups, otherwise 0.";
        samples.gauge("chronik_exporter_complete", help, &Labels::none(), f64::from(is_complete));
        samples
    }

    /// As in the exporter, a partition without a commit has the offset and the lag -1. Only the sum
    /// of the offsets includes that.
    fn add_offsets(
        &self,
        samples: &mut Samples,
        group: &str,
        topic: &Topic,
        offsets: BTreeMap<i32, i64>,
    ) {
        let sums = Labels::of(&[("consumergroup", group), ("topic", &topic.name)]);
        for (number, partition) in (0..).zip(&topic.partitions) {
            let labels = Labels::of(&[
                ("consumergroup", group),
                ("partition", &number.to_string()),
                ("topic", &topic.name),
            ]);
            let offset = offsets.get(&number).copied().unwrap_or(-1);
            let help = "Committed offset of the group; -1 if it has none.";
            samples.gauge("kafka_consumergroup_current_offset", help, &labels, offset as f64);
            let help = "Committed offsets of the group, summed over the topic.";
            samples.gauge("kafka_consumergroup_current_offset_sum", help, &sums, offset as f64);
            let end = self.positions.get(&partition.group).map(|position| position.high_watermark);
            let lag = end.filter(|_| offset != -1).map(|end| end.saturating_sub(offset));
            if end.is_some() {
                let help = "High watermark minus the committed offset; -1 if there is none.";
                samples.gauge("kafka_consumergroup_lag", help, &labels, lag.unwrap_or(-1) as f64);
            }
            let help = "Lag of the group, summed over the topic.";
            samples.gauge("kafka_consumergroup_lag_sum", help, &sums, lag.unwrap_or(0) as f64);
        }
    }
}

fn partitions(image: &Image) -> impl Iterator<Item = (&Topic, i32, &Partition)> {
    image.topics().flat_map(|topic| {
        (0..).zip(&topic.partitions).map(move |(number, partition)| (&**topic, number, partition))
    })
}

fn add_partition(
    samples: &mut Samples,
    labels: &Labels,
    status: &PartitionStatus,
    position: Option<&Position>,
) {
    let mut gauge = |name, help, value: i64| samples.gauge(name, help, labels, value as f64);
    let PartitionStatus { leader, replicas, in_sync, .. } = status;
    if leader.0 >= 0 {
        gauge("kafka_topic_partition_leader", "Broker id of the leader.", leader.0.into());
    }
    if let Some(position) = position {
        gauge("kafka_topic_partition_current_offset", "High watermark.", position.high_watermark);
        gauge("kafka_topic_partition_oldest_offset", "Log start offset.", position.start);
    }
    gauge("kafka_topic_partition_replicas", "Assigned replicas.", replicas.len() as i64);
    gauge("kafka_topic_partition_in_sync_replica", "In-sync replicas.", in_sync.len() as i64);
    let is_preferred = replicas.first().is_some_and(|first| first.0 == leader.0);
    let help = "1 if the first replica leads, otherwise 0.";
    gauge("kafka_topic_partition_leader_is_preferred", help, is_preferred.into());
    let help = "1 if a replica is not in sync, otherwise 0.";
    gauge(
        "kafka_topic_partition_under_replicated_partition",
        help,
        (in_sync.len() < replicas.len()).into(),
    );
}
