//! What an operator can order a node to do about its cluster. Cluster formation is no concern of this crate: it
//! implements [`Orders`].

use net::LocalFuture;

/// What an order led to, or why it cannot be carried out and what to change.
pub type Outcome = Result<String, String>;

/// Takes an operator's orders. On shard 0.
pub trait Orders {
    /// Form a cluster with the nodes that this one knows.
    fn init(&self) -> LocalFuture<Outcome>;

    /// Join the cluster of the node at this Raft address, or have that node join this one's.
    fn join(&self, address: String) -> LocalFuture<Outcome>;
}
