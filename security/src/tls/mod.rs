//! TLS 1.2 and 1.3: rustls over `rt` streams.
//!
//! Keys, random numbers and the time for checking certificates come from the operating system. So a
//! connection under TLS is never the same twice, in the simulator either.

mod anchors;
mod authority;
mod certificate_policies;
mod chain;
mod config;
mod constraints;
mod der;
mod expiry;
mod failure;
mod feed;
mod fields;
mod jks;
mod keystore;
mod nodes;
mod p521;
mod parts;
mod paths;
mod policy;
mod principal;
mod relaxed;
mod revocations;
mod server;
mod sha512;
mod stores;
mod stream;
mod truststore;
mod watch;

pub use authority::{Authority, Role};
pub use config::{Acceptor, ClientAuth, Trust};
pub use expiry::{Expiring, Expiry};
pub use failure::explain;
pub use keystore::Keystore;
pub use nodes::{name_of_cluster, name_of_node, NodeMode};
pub use nodes::{NodeTls, NODE_NAME};
pub use parts::{Doubt, Unread};
pub use policy::Policy;
#[cfg(test)]
pub(crate) use principal::written_subject;
pub use principal::PrincipalRules;
pub use revocations::Revocations;
pub use stores::StoreError;
pub use stream::{Detached, Transport};
pub use truststore::Authorities;
pub use watch::PortTls;

#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;
