//! What nodes tell and ask each other beside Raft: who leads which partition, and how their disks
//! are. It passes each RPC to its handler, and receives the one-way messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use metadata::{NodeId, META_GROUP};
use replication::{Handlers, LocalFuture, PeerChange, PeerEvent};
use wal::{GroupId, ReplicaId};

use crate::shard::disks::headroom::{self, Headroom};
use crate::shard::leaders::announcements::LEADERS;
use crate::shard::leaders::drain::DRAINING;
use crate::shard::leaders::failover;
use crate::shard::leaders::watchdog::{HANGS, OVERLOADED};
use crate::shard::nodes::{stale_names, RemoteLeader};
use crate::shard::rpc::{
    Malformed, OneWay, OneWayId, Reader, Responder, RpcHandler, Trailing, Wire,
};
use crate::shard::{Broker, META_SHARD};

const HEALTH: OneWay<NodeHealth> = OneWay::new(OneWayId::Health);
/// All groups of which the sender cannot use its replica.
const OFFLINE: OneWay<Vec<GroupId>> = OneWay::new(OneWayId::OfflineReplicas);

/// How often a node looks whether its disks or the leader of `__meta` have changed.
const TELL_INTERVAL: Duration = Duration::from_millis(100);
/// One-way messages can be lost, so all of it is told anew: first after this time, and more and more rarely while
/// nothing changes.
const DIGEST_INTERVAL: Duration = Duration::from_secs(5);
const DIGEST_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The more groups a node leads, the fewer digests repeat them.
const REPEAT_PAUSE_PER_GROUP: Duration = Duration::from_millis(2);
/// Offline replicas in a one-way message. A node with more of them has to be replaced anyway.
const OFFLINE_MAX: usize = 8_000;
const _: () = assert!(8 * OFFLINE_MAX + 4 < replication::ONE_WAY_MAX_BYTES);

struct NodeHealth {
    /// Its disk is full, so it refuses records.
    is_full: bool,
    wall_ms: u64,
    /// The longest record batch that it accepts.
    batch_max_bytes: u64,
    /// One of its disks is slow.
    is_slow: bool,
    /// The delay class of its disks (`slow.rs`).
    delay: u8,
    /// None until it is measured.
    headroom: Option<Headroom>,
}

impl Wire for NodeHealth {
    fn encode(&self, out: &mut Vec<u8>) {
        self.is_full.encode(out);
        self.wall_ms.encode(out);
        self.batch_max_bytes.encode(out);
        self.is_slow.encode(out);
        self.delay.encode(out);
        Trailing(self.headroom).encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(NodeHealth {
            is_full: reader.read::<u8>()? == 1,
            wall_ms: reader.read()?,
            batch_max_bytes: reader.read()?,
            is_slow: reader.read::<u8>()? == 1,
            delay: reader.read()?,
            headroom: reader.read::<Trailing<Headroom>>()?.0,
        })
    }
}

/// The broker as its peers see it; one per shard.
pub(super) struct NodeRequests {
    pub broker: Broker,
}

impl NodeRequests {
    fn respond(&self, handler: Option<RpcHandler>, body: Bytes) -> LocalFuture<Option<Bytes>> {
        let is_here = |shard| shard == Responder::Any || self.broker.shard().id() == META_SHARD;
        match handler.filter(|handler| is_here(handler.shard)) {
            Some(handler) => (handler.respond)(self.broker.clone(), body),
            None => Box::pin(std::future::ready(None)),
        }
    }

    /// Handles a one-way message. The caller logs the error.
    fn receive(&self, node: NodeId, number: u16, body: &Bytes) -> Result<(), Malformed> {
        let broker = &self.broker;
        if let Some(led) = LEADERS.accept(number, body)? {
            for (group, term, in_sync) in led {
                broker.nodes().note_leader(group, RemoteLeader { node, term, in_sync });
            }
        } else if let Some(health) = HEALTH.accept(number, body)? {
            self.note_health(node, health);
        } else if let Some(groups) = OFFLINE.accept(number, body)? {
            self.note_offline(node, groups);
        } else if HANGS.accept(number, body)?.is_some() {
            self.suspect(node);
        } else if OVERLOADED.accept(number, body)?.is_some() {
            broker.groups().note_overload();
        } else if DRAINING.accept(number, body)?.is_some() {
            broker.nodes().departures().note_draining(node, broker.shard().now());
        } else if let Ok(Some(unplaced)) = headroom::UNPLACED.accept(number, body) {
            headroom::note_unplaced(broker, unplaced);
        } else if let Ok(Some(stale)) = stale_names::STALE_NAME.accept(number, body) {
            stale_names::note(broker, stale);
        }
        Ok(())
    }

    fn note_health(&self, node: NodeId, health: NodeHealth) {
        let nodes = self.broker.nodes();
        nodes.note_full(node, health.is_full);
        nodes.slow_disks().note(node, health.is_slow, health.delay);
        nodes.headrooms().note(node, health.headroom);
        nodes.note_clock(
            self.broker.shard(),
            node,
            i64::try_from(health.wall_ms).unwrap_or(i64::MAX),
        );
        nodes.batch_limits().note(node, health.batch_max_bytes);
        self.broker.limit_batches();
    }

    /// Some replicas of a node do not run, although it is up.
    fn suspect(&self, node: NodeId) {
        self.broker.groups().suspect_leaders();
        fail_over(&self.broker, node, false);
    }

    /// Another node cannot use these replicas. Their leaders, which may be quiesced, are to know it.
    fn note_offline(&self, node: NodeId, groups: Vec<GroupId>) {
        if self.broker.nodes().note_offline(node, groups.into_iter().collect()) {
            self.suspect(node);
        }
    }
}

impl Handlers for NodeRequests {
    fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        self.broker.cluster().node_of(group, replica)
    }

    fn heard_of(&self, node: NodeId, group: GroupId, replica: ReplicaId) {
        if group == META_GROUP {
            self.broker.nodes().note_metadata_replica(node, replica);
        }
    }

    fn handle_rpc(&self, from: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>> {
        let restricted = self.broker.features().distrusted_handler(kind);
        match restricted.filter(|_| self.broker.options().security.distrusts_peers()) {
            Some(handler) => self.respond(Some(handler), body),
            None => self.handle_rpc_over_tls(from, kind, body),
        }
    }

    fn handle_rpc_over_tls(&self, _: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>> {
        self.respond(self.broker.features().handler(kind), body)
    }

    fn handle_one_way(&self, node: NodeId, kind: u16, body: &Bytes) {
        if let Err(error) = self.receive(node, kind, body) {
            tracing::warn!("node {node} sent a malformed notice: {error}");
        }
    }

    fn peer_changed(&self, event: PeerEvent) {
        let (nodes, now) = (self.broker.nodes(), self.broker.shard().now());
        nodes.departures().note(event.node, event.change, now);
        match event.change {
            PeerChange::Up => nodes.flap_detector().note_up(event.node, now),
            PeerChange::Refused | PeerChange::Silent => {
                nodes.flap_detector().note_down(event.node, now)
            }
            PeerChange::Closed => {}
        }
        match event.change {
            PeerChange::Up => {
                // It may be another node with the same id, and tells what it cannot use.
                self.broker.nodes().note_offline(event.node, BTreeSet::new());
                self.broker.nodes().tell_again();
            }
            PeerChange::Refused => self.broker.nodes().forget_leaders_on(event.node),
            PeerChange::Silent | PeerChange::Closed => {}
        }
        // Groups stay quiesced only as long as the connections between their nodes last. A silent node may
        // still lead, as others see it: they do not vote for another one then.
        fail_over(&self.broker, event.node, event.change.is_dead());
    }
}

/// Sends this node's state to all others, for as long as the shard lives. On shard 0 only.
pub(super) async fn tell_leaders(broker: Broker) {
    let Some(membership) = broker.nodes().membership().cloned() else { return };
    let (mut told_disks, mut told_offline) = ([false; 2], false);
    let mut repeat_at = broker.shard().now();
    let mut told_measures = (0, None);
    let (mut digest_at, mut digest_after) = (broker.shard().now(), DIGEST_INTERVAL);
    loop {
        let nodes = broker.nodes();
        let pause = rt::either(broker.shard().sleep(TELL_INTERVAL), nodes.news());
        let asked = rt::either(pause, nodes.somebody_unaware()).await;
        note_metadata_leader(&broker).await;
        let now = broker.shard().now();
        let is_asked = matches!(asked, rt::Either::Right(()));
        let disks = [broker.directories().is_full(), nodes.slow_disks().includes(nodes.own())];
        let has_news = nodes.take_news();
        if has_news || is_asked || disks != told_disks {
            digest_after = DIGEST_INTERVAL;
            digest_at = digest_at.min(now + digest_after);
        }
        let due = now >= digest_at || is_asked;
        if due {
            digest_at = now + digest_after;
            digest_after = (2 * digest_after).min(DIGEST_INTERVAL_MAX);
        }
        let measures =
            (nodes.slow_disks().delay_of(nodes.own()), nodes.headrooms().of(nodes.own()));
        if due || disks != told_disks || measures != told_measures {
            (told_disks, told_measures) = (disks, measures);
            HEALTH.broadcast(&membership.network, &own_health(&broker, disks, measures));
        }
        let mut offline = if due { offline(&broker).await } else { Vec::new() };
        if !offline.is_empty() || (due && told_offline) {
            told_offline = !offline.is_empty();
            offline.truncate(OFFLINE_MAX);
            OFFLINE.broadcast(&membership.network, &offline);
        }
        if is_asked || due && now >= repeat_at {
            let led = broker.cluster().led();
            // A node that has just come may have missed this, so the next digest repeats it.
            repeat_at = now + REPEAT_PAUSE_PER_GROUP * if is_asked { 0 } else { led.len() as u32 };
            nodes.announcements().add(led.into_keys());
        }
    }
}

fn own_health(
    broker: &Broker,
    [is_full, is_slow]: [bool; 2],
    (delay, headroom): (u8, Option<Headroom>),
) -> NodeHealth {
    let wall_ms = broker.shard().wall_ms().max(0) as u64;
    let batch_max_bytes = broker.own_batch_max_bytes();
    NodeHealth { is_full, wall_ms, batch_max_bytes, is_slow, delay, headroom }
}

/// The groups of which this node's replicas cannot be used.
async fn offline(broker: &Broker) -> Vec<GroupId> {
    let of_shard = |broker: Broker| async move { broker.partition_table().offline() };
    broker.call_all(of_shard).await.into_iter().flat_map(BTreeMap::into_keys).collect()
}

/// Has every shard of this node know who leads `__meta`.
async fn note_metadata_leader(broker: &Broker) {
    let Some(status) = broker.groups().status(META_GROUP) else { return };
    let (term, own) = (status.term, broker.node_id());
    let leader = status.leader;
    let leader = leader.and_then(|id| broker.cluster().node_of(META_GROUP, id));
    let Some(node) = leader else { return };
    let leader = RemoteLeader { node, term, in_sync: vec![node] };
    let is_known = broker.nodes().leader_of(META_GROUP).as_ref() == Some(&leader);
    if is_known || (node == own && !status.is_leader) {
        return;
    }
    let note = move |broker: Broker| {
        broker.nodes().note_leader(META_GROUP, leader.clone());
        std::future::ready(())
    };
    broker.call_all(note).await;
}

fn fail_over(broker: &Broker, node: NodeId, is_down: bool) {
    failover::node_changed(
        broker.shard(),
        broker.groups(),
        broker.partition_table(),
        broker.cluster(),
        node,
        is_down,
    );
}

#[cfg(test)]
mod tests {
    use wal::Term;

    use super::*;

    #[test]
    fn leaders_are_read_back() {
        let led = vec![
            (GroupId(1), Term(9), vec![NodeId(0), NodeId(7)]),
            (GroupId(u64::MAX), Term(7), vec![]),
        ];
        assert_eq!(LEADERS.accept(1, &led.to_bytes()), Ok(Some(led.clone())));
        assert!(LEADERS.accept(1, &led.to_bytes().slice(..20)).is_err());
    }

    #[test]
    fn one_way_messages_keep_their_numbers_and_bytes() {
        LEADERS.assert_bytes(
            1,
            &vec![(GroupId(7), Term(3), vec![NodeId(2)])],
            "01000000 0700000000000000 0300000000000000 01000000 02000000",
        );
        let mut health = NodeHealth {
            is_full: true,
            wall_ms: 5,
            batch_max_bytes: 6,
            is_slow: false,
            delay: 3,
            headroom: None,
        };
        HEALTH.assert_bytes(2, &health, "01 0500000000000000 0600000000000000 00 03");
        health.headroom = Some(Headroom { spare_bytes: 9, least_spare_bytes: 8, held_bytes: 7 });
        HEALTH.assert_bytes(
            2,
            &health,
            "01 0500000000000000 0600000000000000 00 03 0900000000000000 \
             0800000000000000 0700000000000000",
        );
        HANGS.assert_bytes(3, &(), "");
        OFFLINE.assert_bytes(4, &vec![GroupId(7)], "01000000 0700000000000000");
        DRAINING.assert_bytes(5, &(), "");
        headroom::UNPLACED.assert_bytes(10, &NodeId(2), "02000000");
        stale_names::STALE_NAME.assert_bytes(11, &NodeId(2), "02000000");
        OVERLOADED.assert_bytes(12, &(), "");
    }
}
