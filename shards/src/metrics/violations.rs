//! Counts the records that violate their topic's schema rules or could not be checked, by topic and client.
//!
//! The shards of a node share one table, of which a valid batch touches only a counter. Clients choose their names,
//! so it shortens them and has a limited number of rows. It sums the other clients of each topic.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use metadata::TopicId;
use net::batch::Batch;
use rt::Shard;
use serde::{Deserialize, Serialize};

use super::{Labels, Samples};
use crate::shard::rpc::{silence, Rpc, RpcId};
use crate::shard::validators::{Findings, Totals, ValidatedTopic, Validators};
use crate::shard::Broker;

/// Both requests are a topic's name.
pub(super) const VIOLATIONS: Rpc<String, Vec<Violator>> = Rpc::json(RpcId::Violations);
pub(super) const TOTALS: Rpc<String, Totals> = Rpc::json(RpcId::ViolationTotals);
const TIMEOUT: Duration = Duration::from_secs(3);
/// The clients with a row of their own, for one topic and for all.
const TOPIC_CLIENTS_MAX: usize = 20;
const CLIENTS_MAX: usize = 1000;
const NAME_MAX_CHARS: usize = 128;
/// A row that has not changed for this long makes space.
const KEPT_MS: i64 = 24 * 3_600_000;
/// The name of the sum of all clients without a row.
const OTHER: &str = "(other)";

/// The violations of one topic on all nodes.
#[derive(Default)]
pub struct Violations {
    /// The one with the most violations comes first.
    pub clients: Vec<Violator>,
    /// Sentences about what is missing.
    pub notes: Vec<String>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Violator {
    pub user: String,
    pub client_id: String,
    pub invalid_records: u64,
    pub unchecked_records: u64,
    pub last_ms: i64,
    /// It can quote a record.
    pub last_reason: String,
}

/// Who has sent a batch.
#[derive(Clone, Copy)]
pub(crate) struct Client<'a> {
    pub user: &'a str,
    pub id: &'a str,
}

impl Client<'_> {
    pub(crate) fn names(self) -> Names {
        let shortened = |name: &str| name.chars().take(NAME_MAX_CHARS).collect();
        (shortened(self.user), shortened(self.id))
    }
}

/// The user and the client id.
type Names = (String, String);

#[derive(Default)]
struct Table {
    topics: BTreeMap<TopicId, BTreeMap<Names, Violator>>,
    /// Of all topics together.
    rows: usize,
    totals: BTreeMap<TopicId, Arc<Totals>>,
}

impl Table {
    fn row(&mut self, topic: TopicId, mut names: Names) -> &mut Violator {
        let rows = self.topics.entry(topic).or_default();
        let is_full = rows.len() >= TOPIC_CLIENTS_MAX || self.rows >= CLIENTS_MAX;
        if is_full && !rows.contains_key(&names) {
            names = (OTHER.to_owned(), OTHER.to_owned());
        }
        rows.entry(names).or_insert_with_key(|(user, client_id)| {
            self.rows += 1;
            Violator { user: user.clone(), client_id: client_id.clone(), ..Violator::default() }
        })
    }

    fn prune(&mut self, now_ms: i64, is_validated: impl Fn(TopicId) -> bool) {
        self.topics.retain(|topic, rows| {
            rows.retain(|_, row| now_ms - row.last_ms < KEPT_MS);
            is_validated(*topic) && !rows.is_empty()
        });
        // Another shard may know a new topic first.
        self.totals.retain(|topic, it| is_validated(*topic) || Arc::strong_count(it) > 1);
        self.rows = self.topics.values().map(BTreeMap::len).sum();
    }
}

fn with_table<T>(shard: &Shard, work: impl FnOnce(&mut Table) -> T) -> T {
    let table = shard.common(Arc::<Mutex<Table>>::default);
    let mut table = table.lock().unwrap_or_else(PoisonError::into_inner);
    work(&mut table)
}

fn prune(shard: &Shard, validators: &Validators, table: &mut Table) {
    table.prune(shard.wall_ms(), |topic| validators.of(topic).is_some());
}

/// `judged` is the result of the batch's check, or why there is none.
pub(crate) fn note(
    shard: &Shard,
    validators: &Validators,
    topic: &ValidatedTopic,
    client: Client<'_>,
    batch: &Batch,
    judged: &Result<Findings, String>,
) {
    let totals = topic.totals.get_or_init(|| {
        with_table(shard, |table| {
            // Without scrapes, the rows of deleted topics would otherwise stay.
            prune(shard, validators, table);
            table.totals.entry(topic.id).or_default().clone()
        })
    });
    totals.records.fetch_add(batch.header.record_count as u64, Relaxed);
    if let Ok(Findings { by_other_reading: count @ 1.., .. }) = judged {
        totals.by_other_reading.fetch_add(*count, Relaxed);
    }
    let (invalid, unchecked, reason) = match judged {
        Ok(Findings { count, unchecked, named, .. }) => match named.first() {
            Some((_, reason)) => (*count, *unchecked, reason),
            None => return,
        },
        Err(why) => (0, batch.header.record_count as u64, why),
    };
    let (names, now_ms) = (client.names(), shard.wall_ms());
    totals.unchecked.fetch_add(unchecked, Relaxed);
    with_table(shard, |table| {
        let row = table.row(topic.id, names);
        row.invalid_records += invalid;
        row.unchecked_records += unchecked;
        row.last_ms = now_ms;
        row.last_reason.clone_from(reason);
    });
}

/// The sums of all nodes. Any shard.
pub async fn of_cluster(broker: &Broker, topic: &str) -> Violations {
    let (mut sums, mut notes) = (BTreeMap::<Names, Violator>::new(), Vec::new());
    for (node, rows) in VIOLATIONS.send_to_all(broker, &topic.to_owned(), TIMEOUT).await {
        notes.extend(rows.is_none().then(|| silence(node)));
        for row in rows.into_iter().flatten() {
            let sum = sums.entry((row.user.clone(), row.client_id.clone())).or_default();
            let invalid_records = sum.invalid_records + row.invalid_records;
            let unchecked_records = sum.unchecked_records + row.unchecked_records;
            let newer = if row.last_ms >= sum.last_ms { row } else { std::mem::take(sum) };
            *sum = Violator { invalid_records, unchecked_records, ..newer };
        }
    }
    let mut clients = Vec::from_iter(sums.into_values());
    clients.sort_by_key(|it| std::cmp::Reverse(it.invalid_records));
    Violations { clients, notes }
}

/// The records of the topic that all nodes were to check, and the unchecked ones. Any shard.
pub async fn totals_of_cluster(broker: &Broker, topic: &str) -> (u64, u64) {
    let all = TOTALS.send_to_all(broker, &topic.to_owned(), TIMEOUT).await;
    all.into_iter().filter_map(|(_, totals)| totals).fold((0, 0), |sums, it| {
        (sums.0 + it.records.into_inner(), sums.1 + it.unchecked.into_inner())
    })
}

pub(super) fn totals_of_node(broker: &Broker, topic: &str) -> Totals {
    let id = broker.image().topic(topic).map(|it| it.id);
    let totals =
        with_table(broker.shard(), |table| table.totals.get(&id?).cloned()).unwrap_or_default();
    let [records, unchecked] =
        [&totals.records, &totals.unchecked].map(|it| it.load(Relaxed).into());
    Totals { records, unchecked, ..Totals::default() }
}

pub(super) fn of_node(broker: &Broker, topic: &str) -> Vec<Violator> {
    let id = broker.image().topic(topic).map(|it| it.id);
    with_table(broker.shard(), |table| {
        prune(broker.shard(), broker.validators(), table);
        let rows = id.and_then(|id| table.topics.get(&id));
        rows.into_iter().flat_map(BTreeMap::values).cloned().collect()
    })
}

pub(super) fn add_samples(broker: &Broker, samples: &mut Samples) {
    let (topics, totals) = with_table(broker.shard(), |table| {
        prune(broker.shard(), broker.validators(), table);
        (table.topics.clone(), table.totals.clone())
    });
    for (topic, totals) in totals {
        let Some(topic) = broker.validators().of(topic) else { continue };
        let help = "Produced records that were to be checked against their schema.";
        let (labels, records) =
            (Labels::of(&[("topic", &topic.name)]), totals.records.load(Relaxed));
        samples.counter("chronik_schema_records_total", help, &labels, records);
        let help = "Produced records that only another reading of their JSON schema admits.";
        let records = totals.by_other_reading.load(Relaxed);
        samples.counter("chronik_schema_other_reading_records_total", help, &labels, records);
    }
    for (topic, rows) in topics {
        let Some(topic) = broker.validators().of(topic) else { continue };
        for row in rows.values() {
            let Violator { user, client_id, .. } = row;
            let labels =
                &Labels::of(&[("topic", &topic.name), ("user", user), ("client_id", client_id)]);
            let help = "Produced records that violate their topic's schema rules.";
            let name = "chronik_schema_invalid_records_total";
            samples.counter(name, help, labels, row.invalid_records);
            let help = "Produced records that could not be checked against their schema.";
            let name = "chronik_schema_unchecked_records_total";
            samples.counter(name, help, labels, row.unchecked_records);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(number: u128) -> TopicId {
        TopicId(uuid::Uuid::from_u128(number))
    }

    #[test]
    fn clients_beyond_the_limits_are_summed_until_rows_make_space() {
        let mut table = Table::default();
        for (number, client) in (0..60).flat_map(|number| (0..30).map(move |it| (number, it))) {
            table.row(topic(number), (String::new(), client.to_string())).invalid_records += 1;
        }
        let all = || table.topics.values().flat_map(BTreeMap::values);
        assert_eq!(all().map(|it| it.invalid_records).sum::<u64>(), 60 * 30);
        assert!(all().filter(|it| it.user != OTHER).count() <= CLIENTS_MAX);
        assert_eq!(table.topics[&topic(0)].len(), TOPIC_CLIENTS_MAX + 1);
        assert_eq!(table.topics[&topic(59)].len(), 1);
        table.prune(0, |it| it == topic(59));
        assert_eq!(table.row(topic(59), ("new".into(), String::new())).user, "new");
        table.prune(KEPT_MS, |_| true);
        assert_eq!((table.rows, table.topics.len()), (0, 0));
    }
}
