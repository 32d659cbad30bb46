//! Who loads a node: the usage of each user and client id, and the client software. On shard 0.
//!
//! It drains the shards' tables (`net::clients`) into one with at most `metrics.clients.max` names,
//! and sums the rest. A client replaces the lightest one if it is twice as heavy.
//!
//! Prometheus sees only what a counter gains between two scrapes. So the rest also counts what a client
//! has used before the first scrape of its series, and after the last one. All rates together are then right.

use std::cell::RefCell;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use net::clients::{Drained, Usage};
use rt::Instant;
use serde::{Deserialize, Serialize};

use super::monitoring::Monitoring;
use super::{Kind, Labels, Samples};
use crate::config::broker::parsed;
use crate::shard::rpc::{silence, Rpc, RpcId};
use crate::shard::Broker;

pub(super) const CLIENTS: Rpc<(), ClientLoads> = Rpc::json(RpcId::ClientLoads);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Rates cover the present period and the one before it.
const PERIOD: Duration = Duration::from_secs(10);
/// The name of the sum of all clients without a series.
const OTHER: &str = "(other)";
/// In the ranking, a request counts as this many bytes.
const REQUEST_BYTES: f64 = 1024.0;
/// The versions that are listed for one client.
const SOFTWARE_MAX: usize = 4;

/// `GET /cluster/clients`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ClientLoads {
    /// The heaviest comes first.
    pub clients: Vec<ClientLoad>,
    pub notes: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientLoad {
    pub user: String,
    pub client_id: String,
    pub software: BTreeSet<String>,
    pub connections: usize,
    pub bytes_in_per_second: f64,
    pub bytes_out_per_second: f64,
    pub requests_per_second: f64,
    pub errors_per_second: f64,
    pub throttled_seconds_per_second: f64,
}

impl ClientLoad {
    fn weight(&self) -> f64 {
        self.bytes_in_per_second
            + self.bytes_out_per_second
            + REQUEST_BYTES * self.requests_per_second
    }
}

/// The sums of all nodes. Any shard.
pub async fn of_cluster(broker: &Broker) -> ClientLoads {
    let mut sums = BTreeMap::<Names, ClientLoad>::new();
    let mut notes = Vec::new();
    for (node, loads) in CLIENTS.send_to_all(broker, &(), TIMEOUT).await {
        notes.extend(loads.is_none().then(|| silence(node)));
        for load in loads.unwrap_or_default().clients {
            let sum = sums.entry((load.user, load.client_id)).or_default();
            sum.software.extend(load.software);
            sum.connections += load.connections;
            sum.bytes_in_per_second += load.bytes_in_per_second;
            sum.bytes_out_per_second += load.bytes_out_per_second;
            sum.requests_per_second += load.requests_per_second;
            sum.errors_per_second += load.errors_per_second;
            sum.throttled_seconds_per_second += load.throttled_seconds_per_second;
        }
    }
    let named =
        sums.into_iter().map(|((user, client_id), sum)| ClientLoad { user, client_id, ..sum });
    let mut clients = Vec::from_iter(named);
    clients.sort_by(|left, right| right.weight().total_cmp(&left.weight()));
    ClientLoads { clients, notes }
}

pub(super) async fn of_node(broker: &Broker) -> ClientLoads {
    collect(broker).await;
    let monitoring = Monitoring::of(broker);
    let table = monitoring.clients.0.borrow();
    let loads = table.entries().map(|((user, client_id), entry)| ClientLoad {
        user: user.into(),
        client_id: client_id.into(),
        software: entry.software.clone(),
        ..entry.load(table.covered())
    });
    let active = loads.filter(|load| load.connections > 0 || load.weight() > 0.0);
    ClientLoads { clients: active.collect(), notes: Vec::new() }
}

pub(super) async fn samples(broker: &Broker) -> Samples {
    collect(broker).await;
    let monitoring = Monitoring::of(broker);
    let mut table = monitoring.clients.0.borrow_mut();
    table.note_scrape();
    let mut samples = Samples::default();
    for ((user, client_id), Entry { total, .. }) in table.entries() {
        let labels = Labels::of(&[("user", user), ("client_id", client_id)]);
        let mut counter = |name, help, value| samples.counter(name, help, &labels, value);
        counter(
            "chronik_client_requests_total",
            "Kafka requests, by user and client id.",
            total.requests,
        );
        let help = "Bytes of requests, by user and client id.";
        counter("chronik_client_bytes_in_total", help, total.received_bytes);
        let help = "Bytes of responses, by user and client id.";
        counter("chronik_client_bytes_out_total", help, total.sent_bytes);
        let help = "Errors in responses, by user and client id.";
        counter("chronik_client_errors_total", help, total.errors);
        let help = "Produced batches that were rejected for good, by user and client id.";
        counter("chronik_client_rejected_batches_total", help, total.rejected_batches);
        let help = "Time for which quotas have throttled connections, by user and client id.";
        let seconds = total.throttled.as_secs_f64();
        samples.add(
            "chronik_client_throttled_seconds_total",
            help,
            Kind::Counter,
            &labels,
            seconds,
        );
    }
    for ((name, version), connections) in &table.software {
        let labels = Labels::of(&[("software", name), ("version", version)]);
        let help = "Open connections, by the name and version of the client software.";
        samples.gauge("chronik_client_software_connections", help, &labels, *connections as f64);
    }
    samples
}

/// Runs for as long as the shard lives.
pub(super) async fn follow(broker: Broker) {
    loop {
        broker.shard().sleep(PERIOD).await;
        collect(&broker).await;
        Monitoring::of(&broker).clients.0.borrow_mut().begin_period();
    }
}

/// It has a task of its own, because a caller that leaves would lose what the shards have drained.
async fn collect(broker: &Broker) {
    let (done, is_done) = rt::oneshot();
    let own = broker.clone();
    let collecting = async move {
        let drained = own.call_all(async |broker: Broker| broker.network().clients.drain()).await;
        let max = parsed(&own.options().settings, &own.image(), "metrics.clients.max");
        let monitoring = Monitoring::of(&own);
        monitoring.clients.0.borrow_mut().add(drained, max.unwrap_or(0), own.shard().now());
        let _ = done.send(());
    };
    broker.shard().spawn(collecting).detach();
    let _ = is_done.await;
}

pub(super) struct Collector(RefCell<Table>);

impl Collector {
    pub(crate) fn new(now: Instant) -> Collector {
        let (named, other, software) = Default::default();
        Collector(RefCell::new(Table {
            named,
            other,
            software,
            periods: [now; 2],
            collected_at: now,
        }))
    }
}

/// A user and a client id, or the name and version of a software.
type Names = (String, String);

struct Table {
    named: BTreeMap<Names, Entry>,
    other: Entry,
    /// Open connections.
    software: Vec<(Names, usize)>,
    /// When the previous period and the present one began.
    periods: [Instant; 2],
    collected_at: Instant,
}

#[derive(Default)]
struct Entry {
    total: Usage,
    /// Since the last scrape.
    unscraped: Usage,
    was_scraped: bool,
    /// In the present period, and in that and the previous one.
    current: Usage,
    recent: Usage,
    connections: usize,
    software: BTreeSet<String>,
}

impl Entry {
    fn add(&mut self, usage: Usage, connections: usize) {
        [&mut self.total, &mut self.unscraped, &mut self.current, &mut self.recent]
            .into_iter()
            .for_each(|sum| *sum += usage);
        self.connections += connections;
    }

    fn load(&self, time: Duration) -> ClientLoad {
        let seconds = time.as_secs_f64().max(1.0);
        ClientLoad {
            connections: self.connections,
            bytes_in_per_second: self.recent.received_bytes as f64 / seconds,
            bytes_out_per_second: self.recent.sent_bytes as f64 / seconds,
            requests_per_second: self.recent.requests as f64 / seconds,
            errors_per_second: self.recent.errors as f64 / seconds,
            throttled_seconds_per_second: self.recent.throttled.as_secs_f64() / seconds,
            ..ClientLoad::default()
        }
    }
}

impl Table {
    fn entries(&self) -> impl Iterator<Item = ((&str, &str), &Entry)> {
        let named =
            self.named.iter().map(|((user, id), entry)| ((user.as_str(), id.as_str()), entry));
        named.chain([((OTHER, OTHER), &self.other)])
    }

    fn covered(&self) -> Duration {
        self.collected_at.saturating_since(self.periods[0])
    }

    fn note_scrape(&mut self) {
        for entry in self.named.values_mut() {
            let unscraped = std::mem::take(&mut entry.unscraped);
            if !std::mem::replace(&mut entry.was_scraped, true) {
                self.other.total += unscraped;
            }
        }
    }

    fn begin_period(&mut self) {
        self.periods = [self.periods[1], self.collected_at];
        for entry in self.named.values_mut().chain([&mut self.other]) {
            entry.recent = std::mem::take(&mut entry.current);
        }
    }

    fn add(&mut self, drained: Vec<Drained>, max: usize, now: Instant) {
        let elapsed = now.saturating_since(std::mem::replace(&mut self.collected_at, now));
        self.named.values_mut().chain([&mut self.other]).for_each(|entry| entry.connections = 0);
        drained.iter().for_each(|shard| self.other.add(shard.unnamed, 0));
        let mut new = BTreeMap::<Names, Entry>::new();
        let mut software = BTreeMap::<Names, usize>::new();
        for (names, usage, connections) in drained.into_iter().flat_map(|shard| shard.named) {
            let key = (names.user, names.client_id);
            let entry = self.named.get_mut(&key).unwrap_or_else(|| new.entry(key).or_default());
            if let Some((name, version)) = &names.software {
                // The versions of closed connections are shown only until there is another one.
                entry.software.retain(|_| entry.connections > 0);
                entry.software.extend(
                    (entry.software.len() < SOFTWARE_MAX).then(|| format!("{name} {version}")),
                );
            }
            entry.add(usage, connections);
            let unknown = || ("unknown".into(), "unknown".into());
            *software.entry(names.software.unwrap_or_else(unknown)).or_default() += connections;
        }
        self.admit(new, elapsed, max);
        self.software = software.into_iter().filter(|(_, connections)| *connections > 0).collect();
        self.software.sort_by_key(|(_, connections)| Reverse(*connections));
        let rest =
            self.software.drain(max.min(self.software.len())..).map(|(_, count)| count).sum();
        self.software.push(((OTHER.into(), OTHER.into()), rest));
    }

    /// Keeps the `max` heaviest of the named clients and the `new` ones, whose usage covers `elapsed`.
    fn admit(&mut self, new: BTreeMap<Names, Entry>, elapsed: Duration, max: usize) {
        let covered = self.covered();
        let old = std::mem::take(&mut self.named).into_iter();
        let old = old.map(|client| (2.0 * client.1.load(covered).weight(), false, client));
        let new = new.into_iter().map(|client| (client.1.load(elapsed).weight(), true, client));
        let mut ranked = Vec::from_iter(old.chain(new));
        ranked.sort_by(|left, right| right.0.total_cmp(&left.0));
        for (_, is_new, (names, entry)) in ranked {
            match self.named.len() < max {
                true => _ = self.named.insert(names, entry),
                false if is_new => self.other.add(entry.total, entry.connections),
                false => {
                    self.other.total += entry.unscraped;
                    self.other.connections += entry.connections;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use net::clients::ClientNames;

    use super::*;

    #[test]
    fn a_heavy_client_gets_a_series_in_a_full_table_and_the_rest_is_summed() {
        let mut table = Collector::new(Instant::ZERO).0.into_inner();
        let mut add = |period: u32, clients: &[(&str, u64)]| {
            let named = clients.iter().map(|&(id, requests)| {
                let names = ClientNames { client_id: id.into(), ..ClientNames::default() };
                (names, Usage { requests, ..Usage::default() }, 1)
            });
            let drained = Drained { named: named.collect(), unnamed: Usage::default() };
            table.add(vec![drained], 2, Instant::ZERO + PERIOD * period);
            table.begin_period();
            table.note_scrape();
            let shown =
                table.entries().map(|((_, id), entry)| format!("{id}={}", entry.total.requests));
            shown.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(add(1, &[("a", 20), ("b", 10), ("c", 5)]), "a=20 b=10 (other)=35");
        assert_eq!(add(2, &[("a", 20), ("b", 10), ("c", 15)]), "a=40 b=20 (other)=50");
        assert_eq!(add(3, &[("a", 20), ("b", 1), ("c", 900)]), "a=60 c=900 (other)=951");
    }
}
