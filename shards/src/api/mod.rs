//! The handlers of Kafka's APIs, one file each. A handler checks a decoded request, sends it to the
//! shards that own the data, joins their responses, and maps errors to codes.
//!
//! Handlers have no state. What they need from the broker is defined by small traits ([`Admin`] for
//! metadata and administration), so that tests run them without a broker. Handlers run on the shard
//! of the connection.

pub mod admin;
pub(crate) mod administration;
pub mod audit;
mod authorization;
pub(crate) mod broker;
pub mod cluster;
pub mod configs;
pub mod diagnosis;
pub(crate) mod error_codes;
mod errors;
pub mod groups;
mod items;
mod names;
pub(crate) mod quotas;
pub mod records;
mod response_memory;
pub(crate) mod scatter;
pub mod security;
pub(crate) mod share;
mod software;
mod steps;
pub(crate) mod streams;
pub(crate) mod table;
pub mod topics;
pub mod transactions;

pub use admin::{Admin, Host, Leadership, Quorum, Voter};
pub(crate) use authorization::respond;
pub use authorization::{explain, ExplainRequest, Explanation};
pub use authorization::{visible_topics, Caller};

#[cfg(test)]
mod tests;
