//! The metrics of partitions: sums for the node, and series for each partition up to `partition_series_max`.
//!
//! The shards share that limit equally, and each shows its oldest partitions. So the same ones are shown
//! in every scrape. `__meta` is always shown. Corruption and open transactions are shown for some more
//! partitions, because their alerts name them.

use metadata::META_GROUP;
use wal::GroupId;

use crate::config::spare_replicas::demandable;
use crate::metrics::scrape::Detail;
use crate::metrics::{Labels, Samples};
use crate::partition::Partition;
use crate::shard::{Broker, META_SHARD};

/// How many partitions are collected before other tasks of the shard run.
pub(super) const PARTITIONS_AT_ONCE: usize = 64;
/// The series of a partition without an open transaction.
const SERIES_EACH: u64 = 12;
/// The most partitions of a shard whose corruption or old transaction is shown beyond the limit.
const TROUBLED_MAX: usize = 100;
/// Beyond the limit, a transaction is shown when it is this old.
const OLD_TRANSACTION_SECONDS: u64 = 60;

/// The partitions of one shard that a scrape has seen so far.
#[derive(Default)]
pub(super) struct Partitions {
    /// For how many more there are series.
    remaining: u64,
    omitted: usize,
    troubled: usize,
    led: usize,
    under_replicated: usize,
    corrupt: usize,
}

impl Partitions {
    /// Adds `__meta` and the partitions that are offline.
    pub(crate) fn begin(broker: &Broker, samples: &mut Samples, detail: Detail) -> Partitions {
        let (shard, shards) = (broker.shard().id().0, u64::from(broker.shard().count()));
        let share = |series: u64| (series / SERIES_EACH + u64::from(shard)) / shards;
        let remaining = match detail {
            Detail::Partitions => broker.options().partition_series_max.map_or(u64::MAX, share),
            Detail::Topics => 0,
        };
        let mut all = Partitions { remaining, ..Partitions::default() };
        if broker.shard().id() == META_SHARD {
            let labels = Labels::of(&[("topic", "__meta"), ("partition", "0")]);
            // It has a replica on each node.
            let (reachable, nodes) = super::node::reachable(broker);
            let is_enough = reachable > nodes / 2;
            let in_sync = InSync { replicas: reachable, assigned: nodes, is_enough };
            group(broker, samples, META_GROUP, &labels, in_sync);
        }
        for fault in broker.partition_table().faults(&broker.image()).iter().filter(|f| f.offline) {
            all.corrupt += 1;
            if all.remaining > 0 || all.shows_trouble() {
                corrupt(samples, &labels_of(&fault.topic, fault.partition), true);
            }
        }
        all
    }

    pub(crate) fn add(&mut self, broker: &Broker, samples: &mut Samples, partition: &Partition) {
        let (identity, in_sync) = (partition.identity(), InSync::of(broker, partition));
        // A leader without a majority still serves reads, as long as there can be no other.
        if partition.is_leader() || partition.is_isolated() {
            self.led += 1;
            self.under_replicated += usize::from(in_sync.replicas < in_sync.assigned);
        }
        let is_corrupt = partition.unreadable().is_some();
        self.corrupt += usize::from(is_corrupt);
        let age = partition.oldest_transaction_age();
        let is_shown = self.remaining > 0;
        self.remaining = self.remaining.saturating_sub(1);
        self.omitted += usize::from(!is_shown);
        let is_troubled =
            is_corrupt || age.is_some_and(|it| it.as_secs() >= OLD_TRANSACTION_SECONDS);
        if !(is_shown || is_troubled && self.shows_trouble()) {
            return;
        }
        let labels = labels_of(&identity.topic, identity.partition);
        if is_shown {
            group(broker, samples, identity.owner.group, &labels, in_sync);
            offsets(samples, &labels, partition);
        }
        if let Some(age) = age {
            let help = "Age of the partition's oldest open transaction; absent if there is none.";
            samples.gauge(
                "chronik_partition_transaction_age_seconds",
                help,
                &labels,
                age.as_secs_f64(),
            );
        }
        corrupt(samples, &labels, is_corrupt);
    }

    fn shows_trouble(&mut self) -> bool {
        self.troubled += 1;
        self.troubled <= TROUBLED_MAX
    }

    /// Adds the sums. They have no labels, so those of all shards add up.
    pub(crate) fn end(self, samples: &mut Samples) {
        let none = Labels::none();
        let mut gauge = |name, help, value: usize| samples.gauge(name, help, &none, value as f64);
        gauge("chronik_partitions_led", "Partitions that this node leads.", self.led);
        let help = "Under-replicated partitions led by this node: a replica is not in the ISR.";
        gauge("chronik_partitions_under_replicated", help, self.under_replicated);
        let help = "Replicas on this node that are offline or contain unreadable records.";
        gauge("chronik_partitions_damaged", help, self.corrupt);
        let help = "Partitions whose series are omitted because of partition_series_max.";
        gauge("chronik_partitions_without_series", help, self.omitted);
    }
}

fn labels_of(topic: &str, partition: i32) -> Labels {
    Labels::of(&[("topic", topic), ("partition", &partition.to_string())])
}

fn offsets(samples: &mut Samples, labels: &Labels, partition: &Partition) {
    let mut gauge = |name, help, value: f64| samples.gauge(name, help, labels, value);
    let help = "Log start offset: the earliest retained offset of the partition.";
    gauge("chronik_partition_log_start_offset", help, partition.log_start() as f64);
    let help = "High watermark: the offset after the partition's last committed record.";
    gauge("chronik_partition_high_watermark", help, partition.high_watermark() as f64);
    let help = "Size of the record batches in the partition's log.";
    gauge("chronik_partition_size_bytes", help, partition.log().size_bytes() as f64);
}

fn corrupt(samples: &mut Samples, labels: &Labels, is_corrupt: bool) {
    let help = "1 if this replica is offline or contains unreadable records, otherwise 0.";
    samples.gauge("chronik_partition_damaged", help, labels, f64::from(u8::from(is_corrupt)));
}

/// The replicas of a group that are in sync, as its leader says.
#[derive(Clone, Copy)]
struct InSync {
    replicas: usize,
    /// How many there should be.
    assigned: usize,
    /// For a write with acks=all.
    is_enough: bool,
}

impl InSync {
    fn of(broker: &Broker, partition: &Partition) -> InSync {
        let (nodes, group) = (broker.nodes(), partition.identity().owner.group);
        let leader = || nodes.leader_of(group).filter(|leader| nodes.is_alive(leader.node));
        let mut in_sync = match partition.is_leader() || partition.is_isolated() {
            true => nodes.in_sync(&broker.image(), group),
            // None without a leader: nothing is accepted then.
            false => leader().map(|leader| leader.in_sync).unwrap_or_default(),
        };
        in_sync.retain(|node| nodes.is_alive(*node));
        let image = broker.image();
        let replicas = image.partition_by_group(group).map_or(1, |it| it.partition.replicas.len());
        let minimum = demandable(&image, group, partition.config().min_insync_replicas as usize);
        let placed = image.partition_by_group(group).filter(|_| image.ruler(group).is_none());
        let needed = placed.map_or(1, |it| it.partition.needed_in_sync(minimum));
        InSync { replicas: in_sync.len(), assigned: replicas, is_enough: in_sync.len() >= needed }
    }
}

/// The metrics of Raft groups. The order of labels (topic, then partition) must not change, because
/// operators' scripts match the text.
fn group(broker: &Broker, samples: &mut Samples, group: GroupId, labels: &Labels, in_sync: InSync) {
    let Some(status) = broker.groups().status(group) else { return };
    let leads = f64::from(u8::from(status.is_leader));
    let mut gauge = |name, help, value: f64| samples.gauge(name, help, labels, value);
    gauge("raft_leader", "1 if this node is the partition's Raft leader, otherwise 0.", leads);
    gauge("raft_is_leader", "1 if this node is the partition's Raft leader, otherwise 0.", leads);
    gauge("raft_term", "Current Raft term of the partition.", status.term.0 as f64);
    gauge(
        "raft_commit_index",
        "Index of the last committed Raft log entry.",
        status.commit.0 as f64,
    );
    gauge(
        "raft_applied_index",
        "Index of the last applied Raft log entry.",
        status.applied.0 as f64,
    );
    gauge(
        "partition_isr_size",
        "Number of in-sync replicas (ISR) of the partition.",
        in_sync.replicas as f64,
    );
    gauge(
        "chronik_partition_replicas",
        "Number of replicas assigned to the partition.",
        in_sync.assigned as f64,
    );
    let is_enough = f64::from(u8::from(in_sync.is_enough));
    gauge(
        "partition_has_min_isr",
        "1 if the partition's ISR is large enough to accept acks=all, otherwise 0.",
        is_enough,
    );
}
