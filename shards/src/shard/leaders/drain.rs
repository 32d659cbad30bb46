//! Lets clients find the other nodes before this one closes their connections. Runs on every shard.
//!
//! After the leadership transfers, the node tells the others that it drains. Nobody sends clients or leaderships to it any
//! more, and a second later no node lists it in Metadata. It keeps responding, with leader hints, for another second.
//! Kafka has the same order, and KafkaJS depends on it: if a broker that closes its connection is still listed, the
//! producer sends empty requests from then on and reports success.

use std::time::Duration;

use bytes::Bytes;
use replication::Network;

use super::hand_over::{hand_over, transfer_all};
use crate::shard::nodes::departures::STOPPED_LISTED_FOR;
use crate::shard::{Broker, META_SHARD};

pub(crate) const DRAINING: u16 = 5;

/// The last Metadata responses that list this node have a second to arrive.
const DRAIN_TIME: Duration = STOPPED_LISTED_FOR.saturating_add(Duration::from_secs(1));
/// Between two notices, and two looks at the other nodes.
const INTERVAL: Duration = Duration::from_millis(100);

/// Transfers the leaderships, and returns when the connections of clients may be closed. It does not wait if clients have
/// no other node to go to.
pub(crate) async fn drain(broker: &Broker) {
    let Some(network) = broker.nodes().network() else { return };
    let shard = broker.shard();
    hand_over(broker).await;
    // Otherwise Metadata would show no leader for a moment.
    let successors = async {
        while broker.nodes().last_leaders().awaits_any_successor(shard.now()) {
            shard.sleep(INTERVAL / 10).await;
        }
    };
    let _ = shard.timeout(STOPPED_LISTED_FOR, successors).await;
    shard.spawn(announce(broker.clone(), network.clone())).detach();
    let stays = |node| network.is_up(node) && !broker.cluster().is_draining(node);
    let end = shard.now() + DRAIN_TIME;
    while shard.now() < end && network.peers().into_iter().any(stays) {
        // This node may have won an election since.
        let _ = shard.timeout_at(end, transfer_all(broker)).await;
        shard.sleep(INTERVAL).await;
    }
}

/// Runs until the shard ends, because the other nodes still reach this one while it flushes.
async fn announce(broker: Broker, network: Network) {
    loop {
        broker.nodes().departures().note_draining(broker.node_id(), broker.shard().now());
        if broker.shard().id() == META_SHARD {
            network
                .peers()
                .into_iter()
                .for_each(|node| network.notify(node, DRAINING, Bytes::new()));
        }
        broker.shard().sleep(INTERVAL).await;
    }
}
