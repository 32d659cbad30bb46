//! What a node learns of those that it does not hear, through the leader of `__meta`. On shard 0.
//!
//! If only the link between two nodes is blocked, each still leads partitions. Clients that ask the other one must be sent
//! there, because some of them ask nobody else. `reach.rs` sees to it that the leader of `__meta` hears both.
//! Such a node also gets replicas of new topics, and cannot be replaced or unregistered. Raft does not use this.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use metadata::{NodeId, META_GROUP};
use replication::{Place, RPC_MAX_BYTES};
use wal::{GroupId, Term};

use crate::shard::nodes::RemoteLeader;
use crate::shard::rpc::{Rpc, RpcId};
use crate::shard::{Broker, META_SHARD};

/// The response has those of the requested nodes that the responding one hears.
pub(crate) const RELAY_LEADERS: Rpc<Vec<NodeId>, Heard> = Rpc::binary(RpcId::RelayLeaders);

/// Between two requests while nodes are silent.
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(1);

/// Nodes that are up, each with what it leads.
type Heard = Vec<(NodeId, Vec<Led>)>;

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let mut had_heard = false;
    loop {
        broker.shard().sleep(INTERVAL).await;
        let heard = Arc::new(ask(&broker).await.unwrap_or_default());
        if !std::mem::replace(&mut had_heard, !heard.is_empty()) && heard.is_empty() {
            continue;
        }
        let noting = move |broker: Broker| {
            note(&broker, &heard);
            std::future::ready(())
        };
        broker.call_all(noting).await;
    }
}

async fn ask(broker: &Broker) -> Option<Heard> {
    let (nodes, network) = (broker.nodes(), broker.nodes().network()?);
    let mut silent = network.peers();
    silent.retain(|node| !network.is_up(*node) && !network.is_stopped(*node));
    let asked = nodes.leader_of(META_GROUP)?.node;
    if silent.is_empty() || !network.is_up(asked) {
        return None;
    }
    RELAY_LEADERS.send(network, asked, Place::Shard(META_SHARD), &silent, TIMEOUT).await.ok()
}

fn note(broker: &Broker, heard: &Heard) {
    broker.nodes().note_heard_of(heard.iter().map(|(node, _)| *node).collect());
    for (node, led) in heard {
        for (group, term, in_sync) in led {
            broker.nodes().note_leader(
                *group,
                RemoteLeader { node: *node, term: *term, in_sync: in_sync.clone() },
            );
        }
    }
}

/// Responds to another node. Nodes whose leaders do not fit into the response are left out.
pub(crate) fn respond(broker: &Broker, asked: Vec<NodeId>) -> Option<Heard> {
    let network = broker.nodes().network()?;
    let mut heard = Heard::new();
    // The response begins with the number of nodes.
    let mut response_bytes = size_of::<u32>();
    for node in BTreeSet::from_iter(asked).into_iter().filter(|node| network.is_up(*node)) {
        let led = broker.nodes().led_by(node).into_iter();
        let led = Vec::from_iter(led.map(|(group, it)| (group, it.term, it.in_sync)));
        let with_node = response_bytes + entry_bytes(&led);
        if with_node <= RPC_MAX_BYTES {
            response_bytes = with_node;
            heard.push((node, led));
        }
    }
    Some(heard)
}

/// The encoded length of a node's entry in [`Heard`].
fn entry_bytes(led: &[Led]) -> usize {
    8 + led.iter().map(|(_, _, in_sync)| 20 + 4 * in_sync.len()).sum::<usize>()
}

/// A group that a node leads, its term, and the nodes with in-sync replicas.
pub(crate) type Led = (GroupId, Term, Vec<NodeId>);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::rpc::Wire;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        RELAY_LEADERS.request.assert_bytes(&vec![NodeId(2)], "01000000 02000000");
        let entry = (NodeId(2), vec![(GroupId(7), Term(3), vec![NodeId(2), NodeId(4)])]);
        assert_eq!(entry_bytes(&entry.1), entry.to_bytes().len());
        RELAY_LEADERS.response.assert_bytes(
            &vec![entry],
            "01000000 02000000 01000000 0700000000000000 0300000000000000 02000000 \
             02000000 04000000",
        );
    }
}
