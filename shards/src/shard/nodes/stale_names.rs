//! The nodes whose IP address has just changed, so that clients may still resolve the old one.
//!
//! A restarted node knows neither its own earlier address nor those of the others. So each node that
//! has seen a change tells all nodes, until `address.change.leader.delay.ms` has passed. Nothing is
//! stored. Every shard has a [`StaleNames`], and [`follow`] runs on shard 0.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use metadata::{Image, NodeId, RAFT_ENDPOINT};
use rt::Instant;

use crate::config::{broker, BrokerView};
use crate::shard::rpc::{OneWay, OneWayId};
use crate::shard::Broker;

pub(crate) const STALE_NAME: OneWay<NodeId> = OneWay::new(OneWayId::StaleName);
const INTERVAL: Duration = Duration::from_secs(1);
/// A one-way message counts for this long, so one may be lost or late.
const MESSAGE_VALID_FOR: Duration = Duration::from_secs(3);

/// Until when the name of each node counts as stale.
#[derive(Default)]
pub(super) struct StaleNames(RefCell<BTreeMap<NodeId, Instant>>);

impl StaleNames {
    pub(crate) fn includes(&self, node: NodeId, now: Instant) -> bool {
        self.0.borrow().get(&node).is_some_and(|until| now < *until)
    }
}

pub(crate) fn note(broker: &Broker, node: NodeId) {
    if broker.image().broker(node).is_some() {
        let until = broker.shard().now() + MESSAGE_VALID_FOR;
        broker.nodes().inner.stale_names.0.borrow_mut().insert(node, until);
    }
}

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let Some(network) = broker.nodes().network() else { return };
    let mut addresses = BTreeMap::new();
    let mut changed_at = BTreeMap::<NodeId, Instant>::new();
    loop {
        broker.shard().sleep(INTERVAL).await;
        let image = broker.image();
        let now = broker.shard().now();
        for node in network.peers() {
            let Some(new) = network.address_of(node) else { continue };
            // A node with both kinds of address may be reached at either.
            let old = addresses.insert((node, new.is_ipv4()), new).unwrap_or(new);
            if old != new && advertises_name(&image, node) {
                let seconds = delay(&broker, &image).as_secs();
                tracing::info!("node {node} has moved from {old} to {new}: for {seconds} s, it leads only if no other node can");
                changed_at.insert(node, now);
            }
        }
        changed_at.retain(|_, since| now < *since + delay(&broker, &image));
        for &node in changed_at.keys() {
            STALE_NAME.broadcast(network, &node);
            let note_here = move |broker: Broker| {
                note(&broker, node);
                std::future::ready(())
            };
            broker.call_all(note_here).await;
        }
    }
}

/// Clients learn an advertised IP address from Metadata, without delay.
fn advertises_name(image: &Image, node: NodeId) -> bool {
    let mut endpoints = image.broker(node).into_iter().flat_map(|broker| &broker.endpoints);
    endpoints
        .any(|endpoint| endpoint.name != RAFT_ENDPOINT && endpoint.host.parse::<IpAddr>().is_err())
}

fn delay(broker: &Broker, image: &Image) -> Duration {
    let definition =
        broker::definition("address.change.leader.delay.ms").expect("the table has it");
    let value = BrokerView::new(&broker.options().settings, image).value(definition);
    Duration::from_millis(value.and_then(|ms| ms.parse().ok()).unwrap_or_default())
}
