//! What one node tells the others about itself. On shard 0.
//!
//! No ACL has been applied to a report: the node that responds to a person filters it.

use shards::coordinators::transactions::Transaction;
use shards::Broker;

use super::groups::{self, Summary};
use super::replicas::{self, Held, TopicFigures, HELD_MIN};
use super::traffic::Point;
use crate::error::Result;
use crate::nodes::{Kind, NodeRequest};
use crate::Console;

/// Clients have used this share of a limit, as in the alert ChronikLimitNear.
const NEAR: f64 = 0.8;
/// The same for transactional ids, which stay at 90% for as long as old ones give way.
const NEAR_FOR_IDS: f64 = 0.95;

/// The tags 5 and 10 are reserved.
#[derive(Clone, prost::Message)]
pub(crate) struct Report {
    #[prost(string, tag = 1)]
    pub version: String,
    #[prost(uint64, optional, tag = 2)]
    pub disk_size_bytes: Option<u64>,
    #[prost(uint64, optional, tag = 3)]
    pub disk_available_bytes: Option<u64>,
    #[prost(bool, tag = 4)]
    pub is_disk_full: bool,
    #[prost(double, repeated, tag = 6)]
    pub shard_loads: Vec<f64>,
    #[prost(message, optional, tag = 7)]
    pub traffic: Option<Point>,
    #[prost(message, repeated, tag = 8)]
    pub topics: Vec<TopicFigures>,
    #[prost(message, repeated, tag = 9)]
    pub groups: Vec<Summary>,
    #[prost(message, repeated, tag = 11)]
    pub held: Vec<Held>,
    /// The settings whose limits are near.
    #[prost(string, repeated, tag = 12)]
    pub near_limits: Vec<String>,
    /// Why groups or their lag are missing.
    #[prost(string, repeated, tag = 13)]
    pub group_notes: Vec<String>,
    /// The old transactions that it coordinates. None if it was not asked, or still loads some.
    #[prost(message, optional, tag = 14)]
    pub transactions: Option<Transactions>,
}

#[derive(Clone, prost::Message)]
pub(crate) struct Transactions {
    #[prost(message, repeated, tag = 1)]
    pub open: Vec<Open>,
}

#[derive(Clone, Copy, prost::Message)]
pub(crate) struct Open {
    #[prost(int64, tag = 1)]
    pub producer_id: i64,
    #[prost(int64, tag = 2)]
    pub age_ms: i64,
    #[prost(int32, tag = 3)]
    pub timeout_ms: i32,
}

#[derive(Clone, prost::Message)]
pub(crate) struct AboutNode {
    /// Coordinators look through all their transactional ids for this, so it is asked only while
    /// a partition is held.
    #[prost(bool, tag = 1)]
    pub with_transactions: bool,
}

impl NodeRequest for AboutNode {
    const KIND: Kind = Kind::Node;
    type Response = Report;

    async fn respond(self, console: &Console) -> Result<Report> {
        let (broker, traffic) = (&console.broker, &console.observed.traffic);
        let counted = replicas::counted(console).await;
        let (groups, group_notes) = groups::summaries(console).await;
        // A disk that hangs must not hide the rest.
        let space =
            console.shard().timeout(Self::TIMEOUT / 3, broker.directories().least_space()).await;
        let space = space.ok().and_then(|space| space.ok());
        let transactions = if self.with_transactions { transactions(broker).await } else { None };
        let state_limits = broker.state_limits().all().into_iter();
        let of_ids = broker.state_limits().transactions.setting();
        let near = state_limits.filter(|it| {
            let share = if it.setting() == of_ids { NEAR_FOR_IDS } else { NEAR };
            it.used() as f64 > share * it.max() as f64
        });
        Ok(Report {
            version: shards::Release::own().version,
            disk_size_bytes: space.as_ref().map(|it| it.total_bytes),
            disk_available_bytes: space.as_ref().map(|it| it.available_bytes),
            is_disk_full: counted.is_disk_full,
            shard_loads: traffic.shard_loads.borrow().clone(),
            traffic: traffic.last(broker.node_id()),
            topics: counted.topics(),
            groups,
            held: counted.held.clone(),
            near_limits: near.map(|it| it.setting().to_owned()).collect(),
            group_notes,
            transactions,
        })
    }
}

async fn transactions(broker: &Broker) -> Option<Transactions> {
    let now_ms = broker.shard().wall_ms();
    let old = move |_: &str, it: &Transaction| {
        let age_ms = now_ms - it.started_ms;
        let is_old = !it.partitions.is_empty() && 2 * age_ms >= HELD_MIN.as_millis() as i64;
        is_old.then_some(Open { producer_id: it.producer.id, age_ms, timeout_ms: it.timeout_ms })
    };
    let of_shard = move |broker: Broker| std::future::ready(broker.transactions().list(old).ok());
    let shards: Option<Vec<Vec<Open>>> = broker.call_all(of_shard).await.into_iter().collect();
    Some(Transactions { open: shards?.concat() })
}
