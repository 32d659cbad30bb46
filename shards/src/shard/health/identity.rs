//! The problems with this node's identity and metadata: second clusters, rejected nodes, and corruption.
//!
//! A node that is still starting reports them too, because they may be why it waits. On shard 0.

use replication::{Conflict, ConflictKind};

use super::{Kind, Problem};
use crate::shard::Broker;

pub fn identity_problems(broker: &Broker) -> Vec<Problem> {
    let own = broker.node_id();
    let conflicts = broker.nodes().network().map(|network| network.conflicts()).unwrap_or_default();
    let describe = |Conflict { kind, node, address }| {
        match kind {
        ConflictKind::OtherCluster(id) => (
            Kind::SecondCluster,
            format!("node {node} at {address} belongs to another cluster, {id}, than node {own}"),
        ),
        ConflictKind::Superseded => (
            Kind::NodeCloned,
            format!("node {node} rejects node {own}, because it is connected to a copy of node {own}"),
        ),
        ConflictKind::Copy => {
            (Kind::NodeRejected, format!("node {own} has rejected a copy of node {node} at {address}"))
        }
        ConflictKind::DuplicateId => (
            Kind::NodeRejected,
            format!("node {own} has rejected another machine at {address} that has the id of node {node}"),
        ),
    }
    };
    let corruption = broker.controller().corruption().map(|reason| {
        (Kind::MetadataCorrupt, format!("on node {own}, the metadata is corrupt: {reason}"))
    });
    let found = conflicts.into_iter().map(describe).chain(corruption);
    found.map(|(kind, text)| Problem::new(kind, Some(own), text)).collect()
}
