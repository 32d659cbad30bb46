//! The problems that only this node can detect: those of its disks, replicas, limits and requests.
//!
//! The checks read state that is in memory, and never wait for a disk. Any shard starts them, and
//! [`check_shard`] runs on every shard.

use std::collections::{BTreeMap, BTreeSet};

use metadata::{GroupId, NodeId};
use net::state_limits::StateLimits;
use net::text::counted;
use rt::ShardId;
use security::tls::Expiring;

use super::{Failures, Kind, Operation, Problem, PARTITIONS_AT_ONCE, SHARD_TIMEOUT};
use crate::shard::broker::absolute;
use crate::shard::replicas::partition_table::PartitionFault;
use crate::shard::{Broker, META_SHARD};

/// How many corrupt replicas get a problem of their own. One more problem counts the others.
const FAULTS_NAMED_MAX: usize = 10;

/// The findings of one shard, or of all.
#[derive(Default)]
pub(super) struct Findings {
    pub problems: Vec<Problem>,
    pub faults: Vec<PartitionFault>,
    /// The partitions led here whose writes keep failing, with the reason.
    pub failing: BTreeMap<GroupId, String>,
    unreadable: BTreeSet<GroupId>,
    /// The directories of former replicas that are kept, each with the reason.
    leftovers: Vec<String>,
    /// The partitions led here that reject new producers.
    blocked: BTreeSet<GroupId>,
    /// The followers that lack a batch because it arrives corrupt.
    refusing: BTreeSet<GroupId>,
    /// The replicas whose compaction has been blocked for too long.
    uncompacted: BTreeSet<GroupId>,
    lacks_bucket: bool,
}

pub(super) async fn check(broker: &Broker) -> Findings {
    let (own, mut all) = (broker.node_id(), Findings::default());
    let ask = |shard| {
        let call = broker.call(ShardId(shard), check_shard);
        broker.shard().timeout(SHARD_TIMEOUT, call)
    };
    let shards = rt::join_all((0..broker.shard().count()).map(ask).collect::<Vec<_>>()).await;
    for (shard, found) in shards.into_iter().enumerate() {
        match found {
            Ok(found) => all.merge(found),
            Err(_) => {
                let text = format!("shard {shard} of node {own} does not respond");
                all.report(broker, Kind::ShardUnresponsive, text);
            }
        }
    }
    if let Some(directory) = broker.nodes().slow_disks().own() {
        let text = format!("on node {own}, the disk of {directory} is slow or does not respond");
        all.report(broker, Kind::DiskSlow, text);
    }
    for directory in broker.options().offline_data_dirs.iter().map(|it| absolute(it)) {
        let text = format!("on node {own}, the data directory {directory} is offline");
        all.report(broker, Kind::DirectoryOffline, text);
    }
    all.report_faults(broker);
    all.report_compaction(broker);
    all.report_requests(broker);
    all.report_security(broker);
    if let Some(failure) = net::audit::status().failure {
        let text = format!("node {own} cannot write its audit log: {failure}");
        all.report(broker, Kind::AuditLog, text);
    }
    all.report_limits(broker);
    if all.lacks_bucket {
        let text = format!(
            "partitions have records that only a bucket has, but node {own} has no object store: \
             set it again"
        );
        all.report(broker, Kind::Backup, text);
    }
    all.problems.extend(broker.features().all().iter().flat_map(|it| it.problems(broker)));
    all
}

async fn check_shard(broker: Broker) -> Findings {
    let (own, table, mut found) = (broker.node_id(), broker.partition_table(), Findings::default());
    if broker.directories().is_full() || table.storage().context().stats().disk_full {
        found.problems.push(disk_full(own));
    }
    if table.storage().context().corrupt_in_memory() > 0 {
        let text = format!("record batches have changed in the memory of node {own}");
        found.report(&broker, Kind::MemorySuspect, text);
    }
    let (shard, now) = (broker.shard(), broker.shard().now());
    let of_node = Failures::of_node(shard, |all| all.lasting(now));
    for (operation, reason) in broker.stats().failures.lasting(now).into_iter().chain(of_node) {
        match operation {
            Operation::Produce(group) if broker.cluster().led_in(group).is_some() => {
                found.failing.insert(group, reason);
            }
            Operation::Produce(_) => {}
            Operation::Fetch(group) => drop(found.unreadable.insert(group)),
            Operation::Connect => {
                let text = format!("node {own} rejects connections: {reason}");
                found.report(&broker, Kind::LimitReached, text);
            }
        }
    }
    if broker.shard().id() == META_SHARD {
        found.problems.extend(super::identity_problems(&broker));
    }
    found.leftovers = table.inner.leftovers.borrow().clone();
    found.uncompacted.extend(broker.stats().backlog.blocked.borrow().iter());
    found.faults = table.faults(&broker.image());
    for some in table.partitions().chunks(PARTITIONS_AT_ONCE) {
        for partition in some {
            let partition = partition.borrow();
            found.lacks_bucket |= broker.archive().is_none() && partition.remote().is_some();
            let group = partition.identity().owner.group;
            if partition.is_leader() && partition.producers().is_full() {
                found.blocked.insert(group);
            }
            found.refusing.extend(broker.groups().lacks_refused(group).then_some(group));
        }
        broker.shard().yield_now().await;
    }
    found
}

pub(super) fn disk_full(node: NodeId) -> Problem {
    let text = format!(
        "node {node} rejects records: the disk is full, or has less space than disk_reserve_bytes"
    );
    Problem::new(Kind::DiskFull, Some(node), text)
}

impl Findings {
    /// Adds a problem of this node.
    fn report(&mut self, broker: &Broker, kind: Kind, text: String) {
        self.problems.push(Problem::new(kind, Some(broker.node_id()), text));
    }

    /// A problem that several shards report counts once.
    fn merge(&mut self, mut other: Findings) {
        other.problems.retain(|problem| !self.problems.contains(problem));
        self.problems.extend(other.problems);
        self.faults.extend(other.faults);
        self.leftovers.extend(other.leftovers);
        self.failing.extend(other.failing);
        self.unreadable.extend(other.unreadable);
        self.blocked.extend(other.blocked);
        self.refusing.extend(other.refusing);
        self.uncompacted.extend(other.uncompacted);
        self.lacks_bucket |= other.lacks_bucket;
    }

    fn report_faults(&mut self, broker: &Broker) {
        let own = broker.node_id();
        self.faults.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        let describe = |fault: &PartitionFault| {
            let PartitionFault { topic, partition, offline, reason } = fault;
            let what = if *offline { "is offline" } else { "has records that cannot be read" };
            format!("on node {own}, partition {partition} of topic {topic} {what}: {reason:.1000}")
        };
        let mut texts = Vec::from_iter(self.faults.iter().take(FAULTS_NAMED_MAX).map(describe));
        if let more @ 1.. = self.faults.len().saturating_sub(FAULTS_NAMED_MAX) {
            texts.push(format!("on node {own}, {more} more partitions are damaged"));
        }
        texts.into_iter().for_each(|text| self.report(broker, Kind::ReplicaCorrupt, text));
        if let Some(which) = example(broker, self.refusing.iter()) {
            let text = format!(
                "node {own} cannot catch up, because leaders send it corrupt batches of {which}"
            );
            self.report(broker, Kind::BatchesRefused, text);
        }
        if let Some(first) = self.leftovers.first() {
            let count = counted(self.leftovers.len(), "former replica");
            let text = format!("node {own} keeps the files of {count}, for example in {first}");
            self.report(broker, Kind::LeftoverReplica, text);
        }
    }

    fn report_compaction(&mut self, broker: &Broker) {
        let own = broker.node_id();
        if let Some(which) = example(broker, self.uncompacted.iter()) {
            let text = format!("on node {own}, compaction is blocked in {which}");
            self.report(broker, Kind::CompactionBlocked, text);
        }
        let slowed = broker.stats().backlog.slowing.slowed(broker.shard());
        if let Some(which) = example(broker, slowed.iter()) {
            let text = format!(
                "compaction cannot keep up and the disk would soon be full, so node {own} slows down \
                 the producers of {which}"
            );
            self.report(broker, Kind::ProducersSlowed, text);
        }
    }

    fn report_requests(&mut self, broker: &Broker) {
        let own = broker.node_id();
        if let Some(which) = example(broker, self.failing.keys()) {
            let reason = self.failing.values().next().cloned().unwrap_or_default();
            let text = format!("writes to node {own} keep failing for {which}: {reason}");
            self.report(broker, Kind::WritesFail, text);
        }
        if let Some(which) = example(broker, self.unreadable.iter()) {
            let text = format!("reads from node {own} keep failing for {which}");
            self.report(broker, Kind::ReadsFail, text);
        }
        if let Some(which) = example(broker, self.blocked.iter()) {
            let text = format!(
                "node {own} rejects new producers because of an old open transaction in {which}"
            );
            self.report(broker, Kind::TransactionBlocksProducers, text);
        }
    }

    fn report_security(&mut self, broker: &Broker) {
        let (own, security) = (broker.node_id(), &broker.options().security);
        if security.issuer_keys() == Some(0) {
            let text = format!(
                "node {own} rejects all OAuth tokens: sasl_oauthbearer_jwks_endpoint_url has given \
                 no keys yet"
            );
            self.report(broker, Kind::NoOauthKeys, text);
        }
        self.report_expiries(broker);
    }

    fn report_expiries(&mut self, broker: &Broker) {
        let (own, security) = (broker.node_id(), &broker.options().security);
        let ports = security.tls_ports();
        let now_s = u64::try_from(broker.shard().wall_ms() / 1000).unwrap_or(0);
        if ports.iter().any(|(_, it)| it.keystore.expires_s < now_s) {
            let text = format!("a TLS certificate of node {own} has expired");
            self.report(broker, Kind::CertificateExpired, text);
        }
        let loaded = crate::shard::expiries::of_node(broker.shard(), broker.options());
        let all = loaded.iter().flat_map(|(_, it)| it.iter());
        let due = Vec::from_iter(all.filter(|it| it.is_due(now_s)));
        // One of each sort, so that an old authority hides no certificate. The metrics have all.
        for (what, kind) in [
            (Expiring::Certificate, Kind::CertificateExpiring),
            (Expiring::Authority, Kind::CertificateExpiring),
            (Expiring::RevocationList, Kind::RevocationListDue),
        ] {
            let of_sort = due.iter().filter(|it| it.what == what);
            if let Some(first) = of_sort.min_by_key(|it| it.expires_s) {
                self.report(broker, kind, format!("on node {own}, {}", first.describe(now_s)));
            }
        }
    }

    fn report_limits(&mut self, broker: &Broker) {
        let StateLimits { groups, transactions, producers, aborted, .. } = broker.state_limits();
        for limit in [groups, transactions, producers, aborted] {
            // A limit in bytes rejects clients before it is reached exactly.
            if limit.refusals() > 0 && limit.used() >= limit.max() - limit.max() / 50 {
                let (own, setting) = (broker.node_id(), limit.setting());
                let text = format!("node {own} rejects new clients: it has reached {setting}");
                self.report(broker, Kind::LimitReached, text);
            }
        }
    }
}

/// Counts the partitions and names the first. None if there is none, or if it has been deleted.
fn example<'a>(
    broker: &Broker,
    mut groups: impl ExactSizeIterator<Item = &'a GroupId>,
) -> Option<String> {
    let (count, image) = (counted(groups.len(), "partition"), broker.image());
    let first = image.partition_by_group(*groups.next()?)?;
    Some(format!("{count}, for example partition {} of topic {}", first.number, first.topic.name))
}
