//! What nodes tell and ask each other beside Raft: who leads which partition, and how their disks
//! are. `calls.rs` has the calls.
//!
//! ```text
//! notice 1  leaders   list of { group u64, term u64, list of in-sync node i32 }: groups that the sender leads
//! notice 2  health    u8: 1 if the sender's disk is full, so that it refuses records, else 0; its clock in ms u64;
//!                     the longest record batch that it accepts, in bytes u64; u8: 1 if one of its disks is slow;
//!                     their delay class u8 (`slow.rs`); once measured, its room u64 u64 u64 (`room.rs`)
//! notice 3  hangs     a shard of the sender does not run: groups that rest must see for themselves who leads
//! notice 4  offline   list of group u64: those of which the sender's replica cannot be used, all of them
//! notice 5  draining  the sender is about to stop; repeated until it has
//! notice 10 unplaced  see `room.rs`
//! notice 11 stale     see `stale_names.rs`
//! notice 12 overload  a shard of the sender may send its heartbeats late, so election timeouts are to be longer
//! ```
//! Numbers are little-endian. A node ignores notices and trailing fields that it does not know.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use metadata::{NodeId, META_GROUP};
use replication::{Handlers, LocalFuture, PeerChange, PeerEvent};
use wal::{FieldError, Fields, GroupId, ReplicaId};

use crate::shard::disks::room::{self, Room};
use crate::shard::feature::{Call, Responder};
use crate::shard::leaders::announcements::LEADERS;
use crate::shard::leaders::drain::DRAINING;
use crate::shard::leaders::failover;
use crate::shard::leaders::hearsay::{read_leaders, Led};
use crate::shard::leaders::pulse::{HANGS, OVERLOADED};
use crate::shard::nodes::{stale_names, RemoteLeader};
use crate::shard::{Broker, META_SHARD};

const HEALTH: u16 = 2;
const OFFLINE: u16 = 4;

/// How often a node looks whether its disks or the leader of `__meta` have changed.
const TELL_INTERVAL: Duration = Duration::from_millis(100);
/// Notices can be lost, so all of it is told anew: first after this time, and more and more rarely while
/// nothing changes.
const DIGEST_INTERVAL: Duration = Duration::from_secs(5);
const DIGEST_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The more groups a node leads, the fewer digests repeat them.
const REPEAT_PAUSE_PER_GROUP: Duration = Duration::from_millis(2);
/// Offline replicas in a notice. A node with more of them has to be replaced anyway.
const OFFLINE_MAX: usize = 8_000;
const _: () = assert!(8 * OFFLINE_MAX + 4 < replication::NOTICE_MAX_BYTES);

/// The broker as its peers see it; one per shard.
pub(super) struct NodeRequests {
    pub broker: Broker,
}

impl NodeRequests {
    fn respond(&self, call: Option<Call>, body: Bytes) -> LocalFuture<Option<Bytes>> {
        let is_here = |shard| shard == Responder::Any || self.broker.shard().id() == META_SHARD;
        match call.filter(|call| is_here(call.shard)) {
            Some(call) => (call.respond)(self.broker.clone(), body),
            None => Box::pin(std::future::ready(None)),
        }
    }

    fn note_health(&self, node: NodeId, body: &[u8]) {
        let mut fields = Fields::new(body);
        let health = fields.u8().and_then(|is_full| {
            Ok((is_full == 1, fields.u64()?, fields.u64()?, fields.u8()? == 1, fields.u8()?))
        });
        match health {
            Ok((is_full, wall_ms, batch_max_bytes, is_slow, delay)) => {
                let (nodes, shard) = (self.broker.nodes(), self.broker.shard());
                nodes.note_full(node, is_full);
                nodes.slow_disks().note(node, is_slow, delay);
                nodes.rooms().note(node, Room::read(&mut fields).ok());
                nodes.note_clock(shard, node, i64::try_from(wall_ms).unwrap_or(i64::MAX));
                nodes.batch_limits().note(node, batch_max_bytes);
                self.broker.limit_batches();
            }
            Err(error) => tracing::warn!("node {node} sent a malformed notice: {error}"),
        }
    }

    /// Some replicas of a node do not run, although it is up.
    fn suspect(&self, node: NodeId) {
        self.broker.groups().suspect_leaders();
        failover::node_changed(&self.broker, node, false);
    }

    /// Another node cannot use these replicas. Their leaders, which may rest, are to know it.
    fn note_offline(&self, node: NodeId, body: &[u8]) {
        let groups = Fields::new(body).list(|fields| fields.u64().map(GroupId));
        match groups {
            Ok(groups) => {
                if self.broker.nodes().note_offline(node, groups.into_iter().collect()) {
                    self.suspect(node);
                }
            }
            Err(error) => tracing::warn!("node {node} sent a malformed notice: {error}"),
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

    fn call(&self, from: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>> {
        let restricted = self.broker.features().distrusted_call(kind);
        match restricted.filter(|_| self.broker.options().security.distrusts_peers()) {
            Some(call) => self.respond(Some(call), body),
            None => self.call_over_tls(from, kind, body),
        }
    }

    fn call_over_tls(&self, _: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>> {
        self.respond(self.broker.features().call(kind), body)
    }

    fn notice(&self, node: NodeId, kind: u16, body: &Bytes) {
        match kind {
            LEADERS => {}
            HEALTH => return self.note_health(node, body),
            HANGS => return self.suspect(node),
            OVERLOADED => return self.broker.groups().note_overload(),
            OFFLINE => return self.note_offline(node, body),
            DRAINING => {
                let now = self.broker.shard().now();
                return self.broker.nodes().departures().note_draining(node, now);
            }
            room::UNPLACED => return room::note_unplaced(&self.broker, body),
            stale_names::STALE_NAME => return stale_names::note(&self.broker, body),
            _ => return,
        }
        match decode_leaders(body) {
            Ok(led) => led.into_iter().for_each(|(group, term, in_sync)| {
                self.broker.nodes().note_leader(group, RemoteLeader { node, term, in_sync });
            }),
            Err(error) => tracing::warn!("node {node} sent a malformed notice: {error}"),
        }
    }

    fn peer_changed(&self, event: PeerEvent) {
        let (nodes, now) = (self.broker.nodes(), self.broker.shard().now());
        nodes.departures().note(event.node, event.change, now);
        match event.change {
            PeerChange::Up => nodes.relapses().note_up(event.node, now),
            PeerChange::Refused | PeerChange::Silent => nodes.relapses().note_down(event.node, now),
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
        // Groups rest only as long as the connections between their nodes last. A silent node may
        // still lead, as others see it: they do not vote for another one then.
        failover::node_changed(&self.broker, event.node, event.change.is_dead());
    }
}

fn decode_leaders(bytes: &[u8]) -> Result<Vec<Led>, FieldError> {
    read_leaders(&mut Fields::new(bytes))
}

/// Sends this node's state to all others, for as long as the shard lives. On shard 0 only.
pub(super) async fn tell_leaders(broker: Broker) {
    let Some(membership) = broker.nodes().membership().cloned() else { return };
    let others = || membership.network.peers().into_iter();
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
        let measures = (nodes.slow_disks().delay_of(nodes.own()), nodes.rooms().of(nodes.own()));
        if due || disks != told_disks || measures != told_measures {
            (told_disks, told_measures) = (disks, measures);
            let body = encode_health(&broker, disks, measures);
            others().for_each(|node| membership.network.notify(node, HEALTH, body.clone()));
        }
        let offline = if due { offline(&broker).await } else { Vec::new() };
        if !offline.is_empty() || (due && told_offline) {
            told_offline = !offline.is_empty();
            let body = encode_offline(&offline);
            others().for_each(|node| membership.network.notify(node, OFFLINE, body.clone()));
        }
        if is_asked || due && now >= repeat_at {
            let led = broker.cluster().led();
            // A node that has just come may have missed this, so the next digest repeats it.
            repeat_at = now + REPEAT_PAUSE_PER_GROUP * if is_asked { 0 } else { led.len() as u32 };
            nodes.announcements().add(led.into_keys());
        }
    }
}

fn encode_health(
    broker: &Broker,
    [is_full, is_slow]: [bool; 2],
    (delay, room): (u8, Option<Room>),
) -> Bytes {
    let mut body = BytesMut::with_capacity(43);
    body.put_u8(is_full.into());
    body.put_u64_le(broker.shard().wall_ms().max(0) as u64);
    body.put_u64_le(broker.own_batch_max_bytes());
    body.put_u8(is_slow.into());
    body.put_u8(delay);
    room.into_iter().for_each(|room| room.write(&mut body));
    body.freeze()
}

/// The groups of which this node's replicas cannot be used.
async fn offline(broker: &Broker) -> Vec<GroupId> {
    let of_shard = |broker: Broker| async move { broker.partition_table().offline() };
    broker.call_all(of_shard).await.into_iter().flat_map(BTreeMap::into_keys).collect()
}

fn encode_offline(groups: &[GroupId]) -> Bytes {
    let groups = &groups[..groups.len().min(OFFLINE_MAX)];
    let mut body = BytesMut::with_capacity(4 + 8 * groups.len());
    body.put_u32_le(groups.len() as u32);
    groups.iter().for_each(|group| body.put_u64_le(group.0));
    body.freeze()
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

#[cfg(test)]
mod tests {
    use wal::Term;

    use super::*;
    use crate::shard::leaders::hearsay::encode_leaders;

    #[test]
    fn leaders_are_read_back() {
        let led = vec![
            (GroupId(1), Term(9), vec![NodeId(0), NodeId(7)]),
            (GroupId(u64::MAX), Term(7), vec![]),
        ];
        assert_eq!(decode_leaders(&encode_leaders(&led)), Ok(led.clone()));
        assert!(decode_leaders(&encode_leaders(&led)[..20]).is_err());
    }
}
