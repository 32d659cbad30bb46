//! Throughput, latency and load over time. On shard 0.
//!
//! All nodes take their points at the same times of the wall clock, so that these can be added.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use hdrhistogram::Histogram;
use net::ApiKey;
use rt::{Instant, Yielder};
use shards::metadata::NodeId;
use shards::Broker;

use super::{rate, rounded};
use crate::error::Result;
use crate::nodes::{self, Kind, NodeRequest};
use crate::Console;

pub(crate) const INTERVAL_MS: i64 = 3000;
const HISTORY_MS: i64 = 15 * 60_000;

#[derive(Default)]
pub(crate) struct Recorded {
    /// By node, oldest first. Those of other nodes stay here, so a node's past outlives it.
    points: RefCell<BTreeMap<NodeId, VecDeque<Point>>>,
    pub(super) shard_loads: RefCell<Vec<f64>>,
}

#[derive(Clone, Copy, prost::Message, serde::Serialize)]
pub(crate) struct Point {
    #[prost(int64, tag = 1)]
    pub time_ms: i64,
    #[prost(double, tag = 2)]
    pub bytes_in_per_second: f64,
    #[prost(double, tag = 3)]
    pub bytes_out_per_second: f64,
    #[prost(double, tag = 4)]
    pub records_in_per_second: f64,
    #[prost(double, optional, tag = 5)]
    pub produce_p50_ms: Option<f64>,
    #[prost(double, optional, tag = 6)]
    pub produce_p99_ms: Option<f64>,
}

impl Recorded {
    pub(super) fn last(&self, node: NodeId) -> Option<Point> {
        self.points.borrow().get(&node)?.back().copied()
    }

    fn add(&self, node: NodeId, point: Point) {
        let mut all = self.points.borrow_mut();
        let points = all.entry(node).or_default();
        // The clock may have been set back.
        points.truncate(points.partition_point(|it| it.time_ms < point.time_ms));
        points.drain(..points.partition_point(|it| it.time_ms <= point.time_ms - HISTORY_MS));
        points.push_back(point);
    }
}

/// The sums of all nodes, and why some are missing.
pub(crate) async fn of_cluster(console: &Console) -> (Vec<Point>, Vec<String>) {
    let (recorded, image) = (&console.observed.traffic, console.broker.image());
    let now_ms = console.shard().wall_ms();
    let ask = async |node| {
        let after_ms = recorded.last(node).map_or(0, |it| it.time_ms.min(now_ms));
        (node, nodes::ask(console, node, AboutTraffic { after_ms }).await)
    };
    let (mut notes, mut complete_ms) = (Vec::new(), now_ms);
    for (node, response) in rt::join_all(Vec::from_iter(image.brokers().map(|it| ask(it.id)))).await
    {
        match response {
            Ok(response) => {
                response.points.into_iter().for_each(|point| recorded.add(node, point));
                complete_ms = complete_ms.min(recorded.last(node).map_or(now_ms, |it| it.time_ms));
            }
            Err(error) => notes.push(super::snapshot::missing(&error)),
        }
    }
    // A node whose clock is far behind must not hold the chart back.
    let shown = now_ms - HISTORY_MS..=complete_ms.max(now_ms - 3 * INTERVAL_MS);
    recorded.points.borrow_mut().retain(|node, _| image.broker(*node).is_some());
    let all = Vec::from_iter(recorded.points.borrow().values().flatten().copied());
    let mut sums = BTreeMap::<i64, Point>::new();
    let mut yielder = Yielder::in_background(console.shard());
    for point in all.into_iter().filter(|it| shown.contains(&it.time_ms)) {
        sums.entry(point.time_ms).and_modify(|sum| sum.add(&point)).or_insert(point);
        yielder.step().await;
    }
    (sums.into_values().collect(), notes)
}

impl Point {
    fn add(&mut self, other: &Point) {
        let slower = |a: Option<f64>, b| a.into_iter().chain(b).reduce(f64::max);
        self.bytes_in_per_second += other.bytes_in_per_second;
        self.bytes_out_per_second += other.bytes_out_per_second;
        self.records_in_per_second =
            rounded(self.records_in_per_second + other.records_in_per_second);
        self.produce_p50_ms = slower(self.produce_p50_ms, other.produce_p50_ms);
        self.produce_p99_ms = slower(self.produce_p99_ms, other.produce_p99_ms);
    }
}

/// Takes this node's points.
pub(super) async fn record(console: Console) {
    let (shard, recorded) = (console.shard(), &console.observed.traffic);
    let mut before = Totals::of(&console.broker).await;
    loop {
        let time_ms = (shard.wall_ms() + 3 * INTERVAL_MS / 2) / INTERVAL_MS * INTERVAL_MS;
        let pause_ms = (time_ms - shard.wall_ms()).clamp(0, 2 * INTERVAL_MS);
        shard.sleep(Duration::from_millis(pause_ms as u64)).await;
        let now = Totals::of(&console.broker).await;
        let elapsed = now.at.saturating_since(before.at);
        let loads = now.cpu_us.iter().zip(&before.cpu_us);
        let loads = loads.map(|(now, before)| rounded(rate(*now, *before, elapsed) / 1e6).min(1.0));
        recorded.shard_loads.replace(loads.collect());
        recorded.add(console.broker.node_id(), now.since(&before, time_ms));
        before = now;
    }
}

/// The counters of all shards since the start.
struct Totals {
    at: Instant,
    bytes_in: u64,
    bytes_out: u64,
    records_in: u64,
    cpu_us: Vec<u64>,
    produce_us: Option<Histogram<u64>>,
}

impl Totals {
    async fn of(broker: &Broker) -> Totals {
        let of_shard = async |broker: Broker| Totals {
            at: broker.shard().now(),
            bytes_in: broker.stats().bytes_in(),
            bytes_out: broker.stats().bytes_out(),
            records_in: broker.stats().records_in(),
            cpu_us: vec![broker.shard().stats().cpu.as_micros() as u64],
            produce_us: broker.network().stats.latency_us(ApiKey::Produce),
        };
        let shards = broker.call_all(of_shard).await.into_iter();
        shards.reduce(Totals::with).expect("there is a shard")
    }

    fn with(mut self, other: Totals) -> Totals {
        self.bytes_in += other.bytes_in;
        self.bytes_out += other.bytes_out;
        self.records_in += other.records_in;
        self.cpu_us.extend(other.cpu_us);
        self.produce_us = self.produce_us.into_iter().chain(other.produce_us).reduce(|a, b| a + b);
        self
    }

    fn since(&self, before: &Totals, time_ms: i64) -> Point {
        let elapsed = self.at.saturating_since(before.at);
        let recent = match (&self.produce_us, &before.produce_us) {
            (Some(now), Some(before)) if now.len() == before.len() => None,
            (Some(now), Some(before)) => {
                let mut recent = now.clone();
                recent.subtract(before).ok().map(|()| recent)
            }
            (now, _) => now.clone(),
        };
        let quantile_ms =
            |quantile| Some(recent.as_ref()?.value_at_quantile(quantile) as f64 / 1e3);
        Point {
            time_ms,
            bytes_in_per_second: rate(self.bytes_in, before.bytes_in, elapsed).round(),
            bytes_out_per_second: rate(self.bytes_out, before.bytes_out, elapsed).round(),
            records_in_per_second: rounded(rate(self.records_in, before.records_in, elapsed)),
            produce_p50_ms: quantile_ms(0.5),
            produce_p99_ms: quantile_ms(0.99),
        }
    }
}

#[derive(Clone, prost::Message)]
pub(crate) struct AboutTraffic {
    #[prost(int64, tag = 1)]
    after_ms: i64,
}

#[derive(Clone, prost::Message)]
pub(crate) struct Points {
    #[prost(message, repeated, tag = 1)]
    points: Vec<Point>,
}

impl NodeRequest for AboutTraffic {
    const KIND: Kind = Kind::Traffic;
    type Response = Points;

    fn is_bulky(&self) -> bool {
        false
    }

    async fn respond(self, console: &Console) -> Result<Points> {
        let all = console.observed.traffic.points.borrow();
        let own = all.get(&console.broker.node_id()).into_iter().flatten();
        Ok(Points { points: own.filter(|it| it.time_ms > self.after_ms).copied().collect() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_history_is_bounded_and_survives_a_clock_that_goes_back() {
        let (recorded, node) = (Recorded::default(), NodeId(1));
        let add = |slot: i64| {
            recorded.add(node, Point { time_ms: slot * INTERVAL_MS, ..Point::default() });
            recorded.points.borrow()[&node].len()
        };
        assert_eq!((0..1000).map(add).max(), Some(300));
        assert_eq!(add(900), 201);
        assert_eq!(recorded.last(node).map(|it| it.time_ms), Some(900 * INTERVAL_MS));
    }
}
