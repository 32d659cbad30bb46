//! One node's part of a diagnosis: the requests that it is asked in turn, and its responses. On shard 0.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use coordinators::consumer_groups::OFFSETS_TOPIC;
use metadata::access::Resource;
use metadata::GroupId;
use rt::Yielder;
use serde::{Deserialize, Serialize};

use super::commands::entity_flags;
use super::documents::{Cause, GroupState, Subject};
use crate::api::authorization::review;
use crate::metrics::activity::{self, shortened, Fetched, GroupUse, Names, Rejected, Row};
use crate::shard::audit::access::quota_key;
use crate::shard::coordination::leader_rpc::home_of;
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::Broker;

pub(crate) const DIAGNOSIS: Rpc<Request, Part> = Rpc::json(RpcId::Diagnosis);
/// The same RPC as a distrusted sender gets it, whose request is not even read.
pub(crate) const REFUSED_DIAGNOSIS: Rpc<(), Refusal> = Rpc::binary(DIAGNOSIS.id);
/// In one diagnosis.
pub(super) const CLIENTS_MAX: usize = 100;

#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    /// The clients that match, and the group.
    Find(Subject),
    Read(Vec<Names>),
    /// The oldest open transactions of those of these Raft groups that the node leads.
    Partitions(Vec<u64>),
    /// The transactions of those of these producers that the node coordinates.
    Producers(BTreeSet<i64>),
}

/// Each request fills its own fields.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Part {
    /// The caller's connection is not trusted.
    pub is_refused: bool,
    pub since_ms: i64,
    pub has_dropped_rows: bool,
    pub found: Vec<Found>,
    /// Whether it knows if the group exists.
    pub is_coordinator: bool,
    pub group: Option<Group>,
    pub addresses: Vec<(IpAddr, Rejected)>,
    pub rows: Vec<Report>,
    pub led: usize,
    pub held: Vec<Held>,
    pub owners: Vec<Owner>,
}

/// Those in trouble come first, and then the newest.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Found {
    pub is_calm: bool,
    pub last_ms: Reverse<i64>,
    pub names: Names,
    /// False if it has only looked for the group's coordinator, as tools do.
    pub belongs: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Group {
    pub state: GroupState,
    /// The Raft groups of the partitions in which it has offsets.
    pub partitions: Vec<u64>,
    pub pending_producers: Vec<i64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Report {
    pub names: Names,
    pub denials: Vec<Reviewed>,
    pub has_dropped_denials: bool,
    pub throttles: Vec<Delayed>,
    pub fetch: Option<Fetched>,
    /// By Raft group, the offset from which it fetches.
    pub reads: BTreeMap<u64, i64>,
    pub has_more_reads: bool,
    pub groups: BTreeMap<String, GroupUse>,
}

/// The operation and the resource have the codes of Kafka's protocol.
#[derive(Serialize, Deserialize)]
pub(crate) struct Reviewed {
    pub operation: i8,
    pub resource: i8,
    pub name: String,
    pub api: String,
    pub count: u64,
    pub last_ms: i64,
    pub cause: Cause,
    pub acls: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Delayed {
    pub quota: String,
    pub entity: String,
    pub limit: f64,
    pub last_ms: i64,
    pub delay_ms: i32,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Held {
    pub raft_group: u64,
    pub producer_id: i64,
    pub first_offset: i64,
    pub high_watermark: i64,
    pub age_ms: i64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Owner {
    pub producer_id: i64,
    pub transactional_id: String,
    pub age_ms: i64,
    pub timeout_ms: i32,
}

pub(crate) async fn respond(broker: &Broker, request: Request) -> Part {
    match request {
        Request::Find(subject) => find(broker, subject).await,
        Request::Read(clients) => read(broker, clients).await,
        Request::Partitions(groups) => partitions(broker, groups.into()).await,
        Request::Producers(producers) => owners(broker, Arc::new(producers)).await,
    }
}

/// For a plaintext connection, whose other end may be no node at all.
pub(crate) struct Refusal;

/// The sender reads it as a [`Part`].
impl Wire for Refusal {
    fn encode(&self, out: &mut Vec<u8>) {
        let part = Part { is_refused: true, ..Part::default() };
        serde_json::to_writer(out, &part).expect("an empty part is valid JSON");
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let part: Part = serde_json::from_slice(&reader.rest()).map_err(|_| Malformed::Value)?;
        part.is_refused.then_some(Refusal).ok_or(Malformed::Value)
    }
}

async fn find(broker: &Broker, subject: Subject) -> Part {
    let [user, group] = [&subject.user, &subject.group].map(|it| it.as_deref().map(shortened));
    let client_id = subject.client_id.as_deref().map(net::clients::shortened);
    let matching = |(names, row): (&Names, &Row)| {
        let has_names = user.as_ref().is_none_or(|it| *it == names.user)
            && client_id.is_none_or(|it| it == names.client_id);
        let belongs =
            has_names.then(|| group.as_ref().map_or(Some(true), |it| belongs(row, it)))??;
        let is_calm = row.denials.is_empty() && row.throttles.is_empty();
        Some(Found { is_calm, last_ms: Reverse(row.last_ms), names: names.clone(), belongs })
    };
    let mut part = activity::with_table(broker.shard(), |table| {
        table.expire(broker.shard().wall_ms());
        Part {
            since_ms: table.since_ms,
            has_dropped_rows: table.dropped_ms.is_some(),
            found: table.rows().iter().filter_map(matching).collect(),
            addresses: table.addresses.clone().into_iter().collect(),
            ..Part::default()
        }
    });
    part.found.sort();
    part.found.truncate(CLIENTS_MAX + 1);
    if let Some(id) = subject.group
        && let Some(group) = coordinated(broker, id).await
    {
        (part.is_coordinator, part.group) = (true, group);
    }
    part
}

/// None if the client has never named the group.
fn belongs(row: &Row, group: &str) -> Option<bool> {
    let was_denied =
        row.denials.iter().any(|it| it.resource == Resource::Group && it.name == group);
    was_denied.then_some(true).or(row.groups.get(group).map(is_member))
}

pub(super) fn is_member(group: &GroupUse) -> bool {
    group.heartbeat_ms.or(group.commit_ms).or(group.left_ms).is_some()
}

/// None unless this node knows whether the group exists.
async fn coordinated(broker: &Broker, id: String) -> Option<Option<Group>> {
    let image = broker.image();
    let Some((home, number)) = home_of(&image, OFFSETS_TOPIC, &id) else { return Some(None) };
    let found =
        broker.call(broker.shard_of(home), async move |it| it.coordinators().portrait(number, &id));
    let Some(found) = found.await.ok()? else { return Some(None) };
    let overview = found.overview;
    let partitions = overview.offsets.iter().flat_map(|(topic, offsets)| {
        let topic = image.topic(topic);
        offsets.iter().filter_map(move |(number, _)| Some(topic?.partition(*number)?.group.0))
    });
    Some(Some(Group {
        state: GroupState { state: overview.listing.state.to_owned(), members: overview.members },
        partitions: partitions.collect(),
        pending_producers: found.pending_producers,
    }))
}

async fn read(broker: &Broker, clients: Vec<Names>) -> Part {
    let mut rows = Vec::new();
    let mut yielder = Yielder::in_background(broker.shard());
    for names in clients.into_iter().take(CLIENTS_MAX) {
        let row = activity::with_table(broker.shard(), |table| table.rows().get(&names).cloned());
        rows.extend(row.map(|row| report(broker, names, row)));
        yielder.steps(activity::DENIALS_MAX).await;
    }
    Part { rows, ..Part::default() }
}

fn report(broker: &Broker, names: Names, row: Row) -> Report {
    let denials = row.denials.into_iter().map(|it| {
        let (cause, acls) = review(broker, &names, &it);
        let (operation, resource) = (it.operation as i8, it.resource as i8);
        let (api, count, last_ms) = (format!("{:?}", it.api), it.count, it.last_ms);
        Reviewed { operation, resource, name: it.name, api, count, last_ms, cause, acls }
    });
    let throttles = row.throttles.into_iter().map(|(rate, it)| Delayed {
        quota: quota_key(rate).to_owned(),
        entity: entity_flags(&it.entity),
        limit: it.limit,
        last_ms: it.last_ms,
        delay_ms: it.delay_ms,
    });
    Report {
        denials: denials.collect(),
        names,
        has_dropped_denials: row.has_dropped_denials,
        throttles: throttles.collect(),
        fetch: row.fetch,
        reads: row.reads.into_iter().map(|(group, read)| (group.0, read.offset)).collect(),
        has_more_reads: row.has_more_reads,
        groups: row.groups,
    }
}

async fn partitions(broker: &Broker, groups: Arc<[u64]>) -> Part {
    let of_shard = move |broker: Broker| {
        let groups = groups.clone();
        async move {
            let mut led = Vec::new();
            let mut yielder = Yielder::in_background(broker.shard());
            for group in groups.iter().map(|it| GroupId(*it)) {
                let partition = broker.partition(group).filter(|it| it.borrow().is_leader());
                led.extend(partition.map(|it| held(group, &it.borrow())));
                yielder.step().await;
            }
            led
        }
    };
    let led = Vec::from_iter(broker.call_all(of_shard).await.into_iter().flatten());
    Part { led: led.len(), held: led.into_iter().flatten().collect(), ..Part::default() }
}

fn held(group: GroupId, partition: &crate::partition::Partition) -> Option<Held> {
    let first_offset = partition.producers().first_open_offset()?;
    let producer = partition.producers().active().find(|it| it.txn_start_offset == first_offset)?;
    Some(Held {
        raft_group: group.0,
        producer_id: producer.producer_id,
        first_offset,
        high_watermark: partition.high_watermark(),
        age_ms: partition.oldest_transaction_age()?.as_millis() as i64,
    })
}

async fn owners(broker: &Broker, producers: Arc<BTreeSet<i64>>) -> Part {
    let of_shard = move |broker: Broker| {
        let now_ms = broker.shard().wall_ms();
        std::future::ready(broker.transactions().list(|id, it| {
            (producers.contains(&it.producer.id) && !it.partitions.is_empty()).then(|| Owner {
                producer_id: it.producer.id,
                transactional_id: shortened(id),
                age_ms: (now_ms - it.started_ms).max(0),
                timeout_ms: it.timeout_ms,
            })
        }))
    };
    let lists = broker.call_all(of_shard).await;
    Part { owners: lists.into_iter().flatten().flatten().collect(), ..Part::default() }
}
