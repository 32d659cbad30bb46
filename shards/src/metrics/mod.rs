//! Metrics in Prometheus' text format: collects the counters of every shard and prints them.

mod backup;
mod distances;
mod health;
pub(crate) mod io;
pub(crate) mod node;
pub(crate) mod partitions;
pub mod samples;
pub(crate) mod scrape;

pub use samples::{Kind, Labels, Samples};
pub use scrape::scrape;
