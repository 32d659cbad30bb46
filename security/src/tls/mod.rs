//! TLS 1.2 and 1.3: rustls over `rt` streams.
//!
//! Keys, random numbers and the time for checking certificates come from the operating system. So a
//! connection under TLS is never the same twice, in the simulator either.

mod authority;
mod chain;
mod config;
mod der;
mod failure;
mod feed;
mod jks;
mod nodes;
mod p521;
mod policy;
mod principal;
mod server;
mod stores;
mod stream;
mod version_one;

pub use authority::{Authority, Role};
pub use config::{Acceptor, Authorities, ClientAuth, Keystore, Trust};
pub use failure::explain;
#[doc(hidden)]
pub use nodes::{name_of_cluster, name_of_node, NodeMode};
pub use nodes::{NodeTls, NODE_NAME};
#[doc(hidden)]
pub use policy::Policy;
pub(crate) use principal::replacement_of_java;
pub use principal::PrincipalRules;
pub use stores::StoreError;
pub use stream::{Detached, Transport};

#[cfg(test)]
mod tests;
