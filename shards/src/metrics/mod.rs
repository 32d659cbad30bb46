//! Metrics in Prometheus' text format: collects the counters of every shard and prints them.

#[doc(hidden)]
pub mod clients;
mod distances;
mod expiry;
pub(crate) mod groups;
#[doc(hidden)]
pub mod hardware;
mod health;
#[doc(hidden)]
pub mod holdings;
pub(crate) mod io;
mod lags;
pub(crate) mod monitoring;
pub(crate) mod node;
pub(crate) mod partitions;
pub(crate) mod report;
pub(crate) mod scrape;
#[doc(hidden)]
pub mod telemetry;
#[doc(hidden)]
pub mod usage;
#[doc(hidden)]
pub mod violations;

pub use crate::shard::samples::{self, Kind, Labels, Samples};
pub use scrape::scrape;
