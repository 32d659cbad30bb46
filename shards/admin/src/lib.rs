//! What operators do to a cluster through Kafka's protocol, and the rules for what they type.
//!
//! The command line and the console both call it, so they accept the same input and send the same requests. They
//! only differ in how they ask and what they print. Every operation works on any [`client::Cluster`].

pub mod acls;
pub mod amounts;
pub mod configs;
pub mod deletions;
pub mod groups;
pub mod moment;
pub mod names;
pub mod offsets;
pub mod quotas;
pub mod rates;
pub mod replicas;
pub mod reset;
pub mod settings;
pub mod share_groups;
mod streams_groups;
pub mod topics;
pub mod transactions;
#[doc(hidden)]
pub mod untimed;
pub mod users;

/// The result for the one item of a request.
fn only<T>(what: &str, results: Vec<T>) -> Result<T, client::Error> {
    results.into_iter().next().ok_or_else(|| client::Error::Missing(what.to_owned()))
}
