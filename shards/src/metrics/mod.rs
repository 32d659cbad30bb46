//! Metrics in Prometheus' text format: collects the counters of every shard and prints them.

mod distances;
mod health;
pub(crate) mod io;
pub(crate) mod node;
pub(crate) mod partitions;
pub(crate) mod scrape;

pub use crate::shard::samples::{self, Kind, Labels, Samples};
pub use scrape::scrape;
