//! Why a user, a client id or a group is in trouble: its denials, quotas, last fetches and blocking transactions.
//!
//! The node that is asked finds the subject's clients on all nodes, and reads what each node knows of them
//! (`metrics/activity.rs`). It then asks about their partitions, and about the producers that hold those back.
//! Whatever may hide a trouble gets a note, and makes the diagnosis incomplete. Any shard.

mod clients;
pub mod commands;
pub mod documents;
pub(crate) mod node;
pub(super) mod samples;
mod viewer;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use metadata::access::Resource;
use metadata::{GroupId, NodeId};
use net::text::counted;

use super::Caller;
use crate::metrics::activity::{Names, DENIALS_MAX, READS_MAX};
use crate::shard::rpc::silence;
use crate::shard::Broker;
use clients::Known;
use documents::{Cause, Diagnosis, Effect, OpenTransaction, Subject};
use node::{Found, Group, Held, Owner, Part, Request, CLIENTS_MAX, DIAGNOSIS};
use viewer::Viewer;

/// For each request. A node that misses one is not asked again.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Younger transactions are the normal work of a producer.
const HELD_MIN_MS: i64 = 1000;
const TRANSACTIONS_MAX: usize = 100;

/// Why there is no diagnosis.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("name a `user`, a `client_id` or a `group`")]
    NoSubject,
    #[error("the diagnosis of a group needs an ACL that allows Describe on that group")]
    GroupDenied,
}

/// `caller` has Describe on the cluster. Without one, nothing is hidden.
pub async fn diagnose(
    broker: &Broker,
    mut subject: Subject,
    caller: Option<&Caller>,
) -> Result<Diagnosis, Refusal> {
    let viewer = Viewer::new(caller);
    subject.user = subject.user.map(|it| it.strip_prefix("User:").unwrap_or(&it).to_owned());
    match &subject {
        Subject { user: None, client_id: None, group: None } => return Err(Refusal::NoSubject),
        Subject { group: Some(id), .. } if !viewer.sees(Resource::Group, id) => {
            return Err(Refusal::GroupDenied)
        }
        _ => {}
    }
    let nodes = broker.image().brokers().map(|it| it.id).collect();
    let result =
        Diagnosis { time_ms: broker.shard().wall_ms(), is_complete: true, ..Diagnosis::default() };
    Ok(Box::pin(Inquiry { broker, viewer, nodes, result }.run(subject)).await)
}

struct Inquiry<'a> {
    broker: &'a Broker,
    viewer: Viewer<'a>,
    /// Those that have responded so far.
    nodes: Vec<NodeId>,
    result: Diagnosis,
}

impl Inquiry<'_> {
    async fn run(mut self, subject: Subject) -> Diagnosis {
        let (mut found, mut group, mut rejected) = (Vec::new(), None, Vec::new());
        for (node, part) in self.ask(Request::Find(subject.clone())).await {
            self.result.since_ms = self.result.since_ms.max(part.since_ms);
            if part.has_dropped_rows {
                self.lacks(format!("Node {node} has seen too many clients, and has dropped some."));
            }
            found.extend(part.found);
            group = group.or(part.is_coordinator.then_some(part.group));
            rejected.extend(part.addresses.into_iter().map(|(address, it)| (node, address, it)));
        }
        if subject.group.is_some() && group.is_none() {
            self.lacks("The group's coordinator has not responded, so its state is not known.");
        }
        let (group, clients) = (group.flatten(), self.read(found).await);
        clients.iter().for_each(|it| it.add_to(&mut self.result, &rejected, &self.viewer));
        self.result.denials.sort_by_key(|it| (it.cause == Cause::AllowedNow, Reverse(it.last_ms)));
        self.result.throttles.sort_by_key(|it| (!it.is_current, Reverse(it.last_ms)));
        self.find_transactions(&clients, group.as_ref()).await;
        self.result.group = group.map(|it| it.state);
        if rejected.iter().any(|it| clients.iter().all(|client| client.names.host != it.1)) {
            self.lacks(
                "connection_creation_rate has rejected connections from other addresses, whose \
                 users and client ids are not known. The nodes' logs name these addresses.",
            );
        }
        self.add_notes(&subject, &clients);
        self.result
    }

    /// The responses, with the ids of their nodes.
    async fn ask(&mut self, request: Request) -> Vec<(i32, Part)> {
        let (broker, request) = (self.broker, &request);
        let one =
            async |node| (node, DIAGNOSIS.send_if_alive(broker, node, request, TIMEOUT).await);
        let asked = Vec::from_iter(self.nodes.drain(..).map(one));
        let mut parts = Vec::new();
        for (node, part) in rt::join_all(asked).await {
            let note = match part {
                Some(part @ Part { is_refused: false, .. }) => {
                    self.nodes.push(node);
                    parts.push((node.0, part));
                    continue;
                }
                Some(_) => format!(
                    "Node {node} tells other nodes about its clients only over TLS. Ask it \
                     directly, or give all nodes raft.ssl_keystore_location."
                ),
                None => silence(node),
            };
            self.result.silent_nodes.push(node.0);
            self.lacks(note);
        }
        parts
    }

    fn lacks(&mut self, note: impl Into<String>) {
        self.result.is_complete = false;
        self.result.notes.push(note.into());
    }

    async fn read(&mut self, mut found: Vec<Found>) -> Vec<Known> {
        found.sort();
        let belonging =
            BTreeSet::from_iter(found.iter().filter(|it| it.belongs).map(|it| &it.names));
        let mut seen = BTreeSet::new();
        let mut wanted: Vec<Names> =
            found.iter().filter(|it| seen.insert(&it.names)).map(|it| it.names.clone()).collect();
        if wanted.len() > CLIENTS_MAX {
            wanted.truncate(CLIENTS_MAX);
            self.lacks(format!(
                "More than {CLIENTS_MAX} clients match. Name a client id, a user or a group as well."
            ));
        }
        let new = |names: &Names| Known { names: names.clone(), reports: Vec::new() };
        let mut clients = Vec::from_iter(wanted.iter().map(new));
        for (node, part) in self.ask(Request::Read(wanted)).await {
            for report in part.rows {
                let client = clients.iter_mut().find(|it| it.names == report.names);
                client.into_iter().zip([report]).for_each(|(it, row)| it.reports.push((node, row)));
            }
        }
        // A consumer that may not describe its topic looks for the coordinator, but never joins.
        let lacks_topic = |client: &Known| {
            let mut denials = client.reports().flat_map(|it| &it.denials);
            denials.any(|it| it.resource == Resource::Topic as i8)
        };
        clients.retain(|it| belonging.contains(&it.names) || lacks_topic(it));
        clients.sort_by(|left, right| left.names.cmp(&right.names));
        clients
    }

    async fn find_transactions(&mut self, clients: &[Known], group: Option<&Group>) {
        // The highest offset that a client fetches with `read_committed`, by Raft group.
        let mut offsets = BTreeMap::<u64, Option<i64>>::new();
        let reports = || clients.iter().flat_map(Known::reports);
        let levels =
            Vec::from_iter(reports().filter_map(|it| it.fetch).map(|it| it.read_committed));
        if levels.is_empty() || levels.iter().any(|it| *it != Some(false)) {
            offsets.extend(group.iter().flat_map(|it| &it.partitions).map(|it| (*it, None)));
        }
        for (partition, offset) in reports().flat_map(|it| &it.reads) {
            let known = offsets.entry(*partition).or_default();
            *known = Some(*offset).max(*known);
        }
        let image = self.broker.image();
        offsets.retain(|partition, _| image.partition_by_group(GroupId(*partition)).is_some());
        let held = self.held(offsets.keys().copied().collect()).await;
        let pending = group.map_or(&[][..], |it| &it.pending_producers);
        let producers = held.iter().map(|it| it.producer_id).chain(pending.iter().copied());
        let owners = self.owners(producers.collect()).await;
        let mut all = Vec::from_iter(pending.iter().map(|it| self.transaction(*it, &owners)));
        all.retain(|it| it.age_ms.is_none_or(|ms| ms >= HELD_MIN_MS));
        for it in held {
            let Some(at) = image.partition_by_group(GroupId(it.raft_group)) else { continue };
            let (topic, open) = (
                self.viewer.name(Resource::Topic, &at.topic.name),
                self.transaction(it.producer_id, &owners),
            );
            all.push(OpenTransaction {
                age_ms: open.age_ms.max(Some(it.age_ms)),
                effect: match offsets.get(&it.raft_group) {
                    Some(Some(offset)) if *offset >= it.first_offset => Effect::Blocks,
                    Some(Some(_)) => Effect::Ahead,
                    _ => Effect::Possible,
                },
                partition: topic.as_ref().map(|_| at.number),
                first_offset: topic.as_ref().map(|_| it.first_offset),
                held_offsets: topic.as_ref().map(|_| (it.high_watermark - it.first_offset).max(0)),
                topic,
                ..open
            });
        }
        all.sort_by_key(|it| (it.effect, Reverse(it.age_ms)));
        if all.len() > TRANSACTIONS_MAX {
            all.truncate(TRANSACTIONS_MAX);
            self.lacks(format!("Only the first {TRANSACTIONS_MAX} open transactions are listed."));
        }
        self.result.transactions = all;
    }

    async fn held(&mut self, partitions: Vec<u64>) -> Vec<Held> {
        let count = partitions.len();
        if count == 0 {
            return Vec::new();
        }
        let parts = self.ask(Request::Partitions(partitions)).await;
        if let missing @ 1.. = count.saturating_sub(parts.iter().map(|(_, it)| it.led).sum()) {
            let missing = counted(missing, "partition");
            self.lacks(format!("No leader has responded about the transactions in {missing}."));
        }
        let held = parts.into_iter().flat_map(|(_, it)| it.held);
        held.filter(|it| it.age_ms >= HELD_MIN_MS).collect()
    }

    async fn owners(&mut self, producers: BTreeSet<i64>) -> Vec<Owner> {
        if producers.is_empty() {
            return Vec::new();
        }
        let parts = self.ask(Request::Producers(producers)).await;
        parts.into_iter().flat_map(|(_, it)| it.owners).collect()
    }

    /// As it is shown if it holds offsets of the group.
    fn transaction(&self, producer_id: i64, owners: &[Owner]) -> OpenTransaction {
        let owner = owners.iter().find(|it| it.producer_id == producer_id);
        let id =
            owner.and_then(|it| self.viewer.name(Resource::TransactionalId, &it.transactional_id));
        OpenTransaction {
            producer_id,
            command: id.as_deref().and_then(commands::abort),
            transactional_id: id,
            age_ms: owner.map(|it| it.age_ms),
            timeout_ms: owner.map(|it| it.timeout_ms),
            effect: Effect::HoldsOffsets,
            topic: None,
            partition: None,
            first_offset: None,
            held_offsets: None,
        }
    }

    fn add_notes(&mut self, subject: &Subject, clients: &[Known]) {
        let reports = || clients.iter().flat_map(Known::reports);
        if reports().any(|it| it.has_dropped_denials) {
            self.lacks(format!(
                "A node keeps only the last {DENIALS_MAX} kinds of denial of a client."
            ));
        }
        if reports().any(|it| it.has_more_reads) {
            self.lacks(format!(
                "A node keeps only {READS_MAX} of the partitions that a client reads."
            ));
        }
        let is_shared = |it: &Known| it.groups().len() > 1;
        if subject.group.is_some() && clients.iter().any(is_shared) {
            self.result.notes.push(
                "A client has the same user, client id and address in several groups, so its \
                 fetches, denials and quotas may be those of another group. Give each its own client id."
                    .into(),
            );
        }
        if subject.group.is_none()
            && reports().any(|it| it.fetch.is_some_and(|it| it.read_committed.is_none()))
        {
            self.lacks("Name the share group to see the transactions that may block it.");
        }
        if clients.is_empty() {
            self.lacks(
                "No such client is known. Nodes note only clients that fetch, use a group, or are \
                 denied or throttled. One that cannot connect or log in appears only in their logs.",
            );
        }
    }
}
