//! Consumer groups: who is a member, who reads what, and how far they have read.
//!
//! A group belongs to one partition of `__consumer_offsets` ([`partition_of`]), and its state lives
//! on the shard that leads that partition, in a [`coordinator::Coordinator`]: a pure state machine.
//! [`records`] owns the bytes of the topic, [`runtime`] what lies between the two: loading, requests
//! and timers. Members use the classic protocol (`rebalance`, `sync`), [`consumer_protocol`],
//! [`share_protocol`] or [`streams_protocol`].

mod alarms;
mod audiences;
pub mod consumer_protocol;
pub mod coordinator;
pub mod copies;
mod expiry;
mod group;
pub mod history;
mod memory;
mod offsets;
pub mod overview;
mod pending_offsets;
mod readers;
mod rebalance;
pub mod records;
pub mod runtime;
pub mod share_protocol;
pub mod streams_protocol;
pub mod subscription;
mod sync;
mod tally;
#[cfg(test)]
mod tests;
pub mod types;

pub use crate::partition_of;

/// The topic that keeps groups and their offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
