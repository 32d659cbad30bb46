//! Metrics in Prometheus' text format: collects the counters of every shard and prints them.

pub(crate) mod activity;
pub mod clients;
mod distances;
mod expiry;
pub(crate) mod groups;
pub mod hardware;
mod health;
pub mod holdings;
pub(crate) mod io;
mod lags;
pub(crate) mod monitoring;
pub(crate) mod node;
pub(crate) mod partitions;
pub(crate) mod report;
pub(crate) mod scrape;
pub mod telemetry;
pub mod usage;
pub mod violations;

pub(crate) use crate::shard::samples::Kind;
pub use crate::shard::samples::{self, Labels, Samples};
