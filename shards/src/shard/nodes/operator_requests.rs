//! What an operator can ask a node to do about its cluster. Cluster formation is no concern of this crate: it
//! implements [`OperatorRequestHandler`].

use net::LocalFuture;

/// What a request led to, or why it cannot be carried out and what to change.
pub type Outcome = Result<String, String>;

/// Takes an operator's requests. On shard 0.
pub trait OperatorRequestHandler {
    /// Form a cluster with the nodes that this one knows.
    fn init(&self) -> LocalFuture<Outcome>;

    /// Join the cluster of the node at this Raft address, or have that node join this one's.
    fn join(&self, address: String) -> LocalFuture<Outcome>;
}
