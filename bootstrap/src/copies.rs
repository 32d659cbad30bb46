//! Keeps a copy of a member's data directory, such as a cloned machine, from taking the member's place. On shard 0.
//!
//! Before a member takes part in its cluster, it looks for another process with its identity: at the address that it
//! advertises, and at the one with which the directory last served clients. The other members reject a copy too
//! (`replication`). A copy is outdated as soon as the original writes, so its directory is marked and never starts again.
//! A node that has moved finds nobody at its former address, and starts as usual.

use std::time::Duration;

use bytes::Bytes;
use replication::{AskError, ConflictKind, ConnectError, Network, Refusal};
use rt::{Dir, Mutation, Shard};
use wal::NodeId;

use crate::formation_driver::FormationError;

/// Contains the Raft address with which this directory last served clients.
pub(crate) const ADDRESS_FILE: &str = "address";
/// Marks a copy, and says how it was recognised.
pub(crate) const COPY_FILE: &str = "copy";
/// Between two looks at the rejections.
const INTERVAL: Duration = Duration::from_millis(100);

/// Watches the start of a member.
pub(crate) struct CopyGuard {
    shard: Shard,
    data: Dir,
    node: NodeId,
    /// The Raft address that this node advertises.
    address: String,
}

impl CopyGuard {
    pub(crate) fn new(shard: &Shard, data: &Dir, node: NodeId, address: String) -> CopyGuard {
        CopyGuard { shard: shard.clone(), data: data.clone(), node, address }
    }

    /// Fails if the directory is a copy. `timeout` limits the wait for each address.
    pub(crate) async fn check(
        &self,
        network: &Network,
        timeout: Duration,
    ) -> Result<(), FormationError> {
        if self.shard.is_mutated(Mutation::AdmitClone) {
            return Ok(());
        }
        let former = self.read(ADDRESS_FILE).await?.filter(|former| *former != self.address);
        // The handshake shows all that matters. It also lets the original report a marked copy.
        let probe = async |address| (address, network.ask(address, Bytes::new(), timeout).await);
        let addresses = [&self.address].into_iter().chain(&former);
        let probes = rt::join_all(addresses.map(|it| probe(it.as_str())).collect::<Vec<_>>()).await;
        for (address, response) in probes {
            let Err(AskError::Connect(ConnectError::Refused { refusal, peer, .. })) = response
            else {
                continue;
            };
            if refusal == Refusal::Copied && peer.node == self.node {
                return Err(self
                    .mark(format!("another process with its identity was running at {address}"))
                    .await);
            }
        }
        match self.read(COPY_FILE).await? {
            Some(proof) => Err(FormationError::Copy { node: self.node, proof }),
            None => Ok(()),
        }
    }

    /// Resolves when a member rejects this node in favour of another process with its identity.
    pub(crate) async fn rejected(&self, network: &Network) -> FormationError {
        let member = loop {
            let conflicts = network.conflicts();
            match conflicts.iter().find(|it| it.kind == ConflictKind::Superseded) {
                Some(conflict) => break conflict.node,
                None => self.shard.sleep(INTERVAL).await,
            }
        };
        self.mark(format!(
            "node {member} was already connected to another process with its identity"
        ))
        .await
    }

    /// The node has registered, so copies from now on must look for it at its present address.
    pub(crate) async fn record_address(&self) {
        if self.read(ADDRESS_FILE).await.ok().flatten().as_ref() == Some(&self.address) {
            return;
        }
        // A full disk must not prevent the start.
        if let Err(error) = self.data.replace(ADDRESS_FILE, self.address.as_bytes()).await {
            tracing::warn!("cannot record this node's address in the data directory: {error}");
        }
    }

    async fn mark(&self, proof: String) -> FormationError {
        if let Err(error) = self.data.replace(COPY_FILE, proof.as_bytes()).await {
            tracing::warn!("cannot mark the data directory as a copy: {error}");
        }
        FormationError::Copy { node: self.node, proof }
    }

    async fn read(&self, file: &str) -> std::io::Result<Option<String>> {
        match self.data.exists(file).await? {
            true => Ok(Some(String::from_utf8_lossy(&self.data.read(file).await?).into_owned())),
            false => Ok(None),
        }
    }
}
