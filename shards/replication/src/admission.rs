//! Decides whether a node may connect. Pure, on any shard.

use crate::hello::{Hello, Purpose, VERSION_MAX};
use crate::ids::Identity;
use crate::peers::Peer;
use crate::refusal::Refusal;

/// Checks a hello and returns the protocol version to use. `known` is the peer with the node's id;
/// `is_serving` is true once this shard's groups take part in the cluster. `demanded` is the lowest
/// version that this node accepts.
pub(crate) fn check_hello(
    hello: &Hello,
    own: &Identity,
    known: Option<&Peer>,
    is_serving: bool,
    demanded: u16,
) -> Result<u16, Refusal> {
    let other = &hello.identity;
    if hello.version_min > VERSION_MAX || hello.version_max < demanded {
        return Err(Refusal::Version);
    }
    if other.uuid == own.uuid {
        return Err(if other.node == own.node { Refusal::Myself } else { Refusal::Copied });
    }
    if other.cluster_name != own.cluster_name {
        return Err(Refusal::ClusterName);
    }
    if own.cluster.zip(other.cluster).is_some_and(|(ours, theirs)| ours != theirs) {
        return Err(Refusal::Cluster);
    }
    if other.node == own.node {
        return Err(Refusal::SameId);
    }
    if hello.meant.is_some_and(|meant| meant != own.node) {
        return Err(Refusal::Address);
    }
    let known_uuid = known.and_then(|peer| peer.uuid);
    // It may have been removed, and ask whether it was.
    let was_member = own.cluster.is_some() && own.cluster == other.cluster;
    let may_ask = was_member && hello.purpose == Purpose::Formation;
    if known_uuid.is_some_and(|uuid| uuid != other.uuid) && !may_ask {
        return Err(Refusal::Uuid);
    }
    if hello.purpose != Purpose::Formation {
        if !is_serving {
            return Err(Refusal::NotReady);
        }
        if own.cluster != other.cluster {
            return Err(Refusal::Cluster);
        }
        if known.is_none() {
            return Err(Refusal::NotMember);
        }
    }
    Ok(hello.version_max.min(VERSION_MAX))
}

#[cfg(test)]
mod tests {
    use wal::NodeId;

    use super::*;
    use crate::hello::VERSION_MIN;
    use crate::ids::{ClusterId, NodeUuid};

    fn identity(node: i32, uuid: u8, cluster: Option<u8>) -> Identity {
        Identity {
            node: NodeId(node),
            uuid: NodeUuid([uuid; 16]),
            cluster: cluster.map(|byte| ClusterId([byte; 16])),
            cluster_name: "test".to_owned(),
        }
    }

    fn hello(purpose: Purpose, identity: Identity) -> Hello {
        let (version_min, version_max) = (VERSION_MIN, VERSION_MAX);
        let (shards, source, target, target_shards) = (1, 0, 0, 0);
        let meant = Some(NodeId(1));
        Hello {
            version_min,
            version_max,
            purpose,
            shards,
            source,
            target,
            target_shards,
            identity,
            meant,
            incarnation: 1,
        }
    }

    #[test]
    fn every_wrong_node_is_refused_for_its_reason() {
        let own = identity(1, 1, Some(7));
        let peer = Peer { node: NodeId(2), uuid: Some(NodeUuid([2; 16])), address: String::new() };
        let good = hello(Purpose::Raft, identity(2, 2, Some(7)));
        let judged = |hello: &Hello| check_hello(hello, &own, Some(&peer), true, 1);
        assert_eq!(judged(&good), Ok(VERSION_MAX));
        type Change = fn(&mut Hello);
        let wrong: [(Change, Refusal); 9] = [
            (
                |hello| (hello.version_min, hello.version_max) = (VERSION_MAX + 1, u16::MAX),
                Refusal::Version,
            ),
            (|hello| hello.identity = identity(1, 1, Some(7)), Refusal::Myself),
            (|hello| hello.identity = identity(2, 1, Some(7)), Refusal::Copied),
            (|hello| hello.identity.cluster_name = "other".to_owned(), Refusal::ClusterName),
            (|hello| hello.identity = identity(2, 2, Some(8)), Refusal::Cluster),
            (|hello| hello.identity = identity(2, 2, None), Refusal::Cluster),
            (|hello| hello.meant = Some(NodeId(3)), Refusal::Address),
            (|hello| hello.identity = identity(1, 2, Some(7)), Refusal::SameId),
            (|hello| hello.identity = identity(2, 3, Some(7)), Refusal::Uuid),
        ];
        for (change, refusal) in wrong {
            let mut hello = good.clone();
            change(&mut hello);
            assert_eq!(judged(&hello), Err(refusal));
        }
        assert_eq!(check_hello(&good, &own, None, true, 1), Err(Refusal::NotMember));
        assert_eq!(check_hello(&good, &own, Some(&peer), false, 1), Err(Refusal::NotReady));
    }

    #[test]
    fn an_older_build_is_refused_once_the_level_is_raised() {
        let own = identity(1, 1, Some(7));
        let old = Hello { version_max: 1, ..hello(Purpose::Formation, identity(2, 2, None)) };
        assert_eq!(check_hello(&old, &own, None, true, 1), Ok(1));
        assert_eq!(check_hello(&old, &own, None, true, 2), Err(Refusal::Version));
        // It has not heard of the new level yet.
        let late = Hello { version_max: 2, ..old };
        assert_eq!(check_hello(&late, &own, None, true, 2), Ok(2));
    }

    #[test]
    fn before_there_is_a_cluster_nodes_may_ask() {
        let (fresh, member) = (identity(1, 1, None), identity(1, 1, Some(7)));
        for own in [&fresh, &member] {
            for cluster in [None, Some(7)] {
                let request = hello(Purpose::Formation, identity(3, 3, cluster));
                assert_eq!(check_hello(&request, own, None, false, 1), Ok(VERSION_MAX));
            }
        }
        let foreign = hello(Purpose::Formation, identity(3, 3, Some(8)));
        assert_eq!(check_hello(&foreign, &member, None, false, 1), Err(Refusal::Cluster));
        let wiped = Peer { node: NodeId(3), uuid: Some(NodeUuid([9; 16])), address: String::new() };
        let request = hello(Purpose::Formation, identity(3, 3, None));
        assert_eq!(check_hello(&request, &member, Some(&wiped), true, 1), Err(Refusal::Uuid));
        // It was removed, and another node has its id now.
        let request = hello(Purpose::Formation, identity(3, 3, Some(7)));
        assert_eq!(check_hello(&request, &member, Some(&wiped), true, 1), Ok(VERSION_MAX));
    }
}
