//! What nodes tell and ask each other beside Raft: who leads which partition, and changes of the
//! metadata, which the leader of `__meta` orders.
//!
//! ```text
//! notice 1  leaders   list of { group u64, term u64, list of in-sync node i32 }: groups that the sender leads
//! notice 2  health    u8: 1 if the sender's disk is full, so that it refuses records, else 0; its clock in ms u64;
//!                     the longest record batch that it accepts, in bytes u64; u8: 1 if one of its disks is slow
//! notice 3  hangs     a shard of the sender does not run: groups that rest must see for themselves who leads
//! notice 4  offline   list of group u64: those of which the sender's replica cannot be used, all of them
//! call 1    propose   a metadata command; the answer comes when the leader's shards serve the outcome
//!                     answer: 0, index u64, term u64 | 1 not the leader | 2 too large | 3, text | 4 not trusted, text
//! call 2    decided   how far the log of `__meta` is decided, with the consent of a majority
//!                     answer: index u64; none if this node does not lead `__meta`
//! call 3, 4     for leaders that are to move (`leader_moves.rs`)
//! call 5        for the leader of `__meta`, which is to reach the others (`reach.rs`)
//! call 6, 7     for transactions (`leader_calls.rs`)
//! call 8        how far a replica is, for the compaction of another one (`compaction.rs`)
//! call 9        which release a node runs (`levels.rs`)
//! call 10       what the replicas of a node have (`survey.rs`)
//! call 11       whether a replica can read all its records (`source.rs`)
//! call 12       how far the replicas of `__meta` are (`quorum.rs`)
//! call 13, 14 and 0x8003 to 0x8005  for the backup (`bucket/calls.rs`)
//! call 15       what the nodes lead that the asking one does not hear (`hearsay.rs`)
//! call 16 and 0x8006  for the console (`console.rs`)
//! call 40       the log start offset of a partition, for a follower with a full disk (`log_starts.rs`)
//! call 45       a snapshot for a corrupt replica of `__meta` (`rebuild.rs`)
//! call 50       the health problems that only the asked node can detect (`health/mod.rs`)
//! call 0x8000  piece  of the snapshot that the checkpoint of `__meta` at an index names: index u64, position u64
//!                     answer: bytes from there on; none if this node has another snapshot by now
//! call 0x8001, 0x8002  producers and compacted batches of a partition's replica on the node that is asked (`producer_calls.rs`)
//! ```
//! Numbers are little-endian. The outcome of a command is not sent: whoever asked applies the same
//! entry and gets the same result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use metadata::{NodeId, META_GROUP};
use replication::{Handlers, LocalFuture, PeerChange, PeerEvent};
use wal::{FieldError, Fields, GroupId, ReplicaId, Term};

use super::bucket;
use super::console;
use super::controller;
use super::controller::decided::DECIDED;
use super::controller::levels::{Release, RELEASE};
use super::controller::quorum;
use super::controller::rebuild;
use super::controller::submission::{encode_placed, propose_here, PROPOSE};
use super::coordination::leader_calls;
use super::disks::log_starts;
use super::healing::{source, survey};
use super::health;
use super::leaders::pulse::HANGS;
use super::leaders::{hearsay, leader_moves, leaderships, reach};
use super::nodes::RemoteLeader;
use super::replicas::{compaction, producer_calls};
use super::{Broker, META_SHARD};

const LEADERS: u16 = 1;
const HEALTH: u16 = 2;
const OFFLINE: u16 = 4;

/// How often a node looks whether it leads anything else than it has told.
const TELL_INTERVAL: Duration = Duration::from_millis(100);
/// Notices can be lost, so all of it is told anew: first after this time, and more and more rarely while
/// nothing changes.
const DIGEST_INTERVAL: Duration = Duration::from_secs(5);
const DIGEST_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Groups in one notice: with all the replicas that there can be, it is not too long.
const LEADERS_MAX: usize = 900;
const _: () = assert!(LEADERS_MAX * (20 + 4 * raft::REPLICAS_MAX) < replication::NOTICE_MAX_BYTES);
/// Offline replicas in a notice. A node with more of them has to be replaced anyway.
const OFFLINE_MAX: usize = 8_000;
const _: () = assert!(8 * OFFLINE_MAX + 4 < replication::NOTICE_MAX_BYTES);

/// The broker as its peers see it; one per shard.
pub(super) struct NodeRequests {
    pub broker: Broker,
}

impl NodeRequests {
    fn note_health(&self, node: NodeId, body: &[u8]) {
        let mut fields = Fields::new(body);
        let health = fields.u8().and_then(|is_full| {
            let wall_ms = fields.u64()?;
            // A message without this field sets no limit.
            Ok((is_full == 1, wall_ms, fields.u64().unwrap_or(u64::MAX)))
        });
        match health {
            Ok((is_full, wall_ms, batch_max_bytes)) => {
                let (nodes, shard) = (self.broker.nodes(), self.broker.shard());
                nodes.note_full(node, is_full);
                nodes.slow_disks().note(node, fields.u8() == Ok(1));
                nodes.note_clock(shard, node, i64::try_from(wall_ms).unwrap_or(i64::MAX));
                nodes.batch_limits().note(node, batch_max_bytes);
                self.broker.limit_batches();
            }
            Err(error) => tracing::warn!("node {node} sent a malformed notice: {error}"),
        }
    }

    /// Wakes the groups that have a replica on a node, or may have one. Raft messages go only to the replicas
    /// in the image, so no group rests on any other.
    fn wake_groups_with(&self, node: NodeId) {
        let image = self.broker.image();
        self.broker.groups().wake_where(|group| {
            let found = image.partition_by_group(group);
            found.is_none_or(|it| it.partition.is_on(node) || it.partition.moving.is_some())
        });
    }

    /// Another node cannot use these replicas. Their leaders, which may rest, are to know it.
    fn note_offline(&self, node: NodeId, body: &[u8]) {
        let groups = Fields::new(body).list(|fields| fields.u64().map(GroupId));
        match groups {
            Ok(groups) => {
                if self.broker.nodes().note_offline(node, groups.into_iter().collect()) {
                    self.wake_groups_with(node);
                }
            }
            Err(error) => tracing::warn!("node {node} sent a malformed notice: {error}"),
        }
    }
}

impl Handlers for NodeRequests {
    fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        self.broker.node_of(group, replica)
    }

    fn heard_of(&self, node: NodeId, group: GroupId, replica: ReplicaId) {
        if group == META_GROUP {
            self.broker.nodes().note_metadata_replica(node, replica);
        }
    }

    fn call(&self, _: NodeId, kind: u16, body: Bytes) -> LocalFuture<Option<Bytes>> {
        let broker = self.broker.clone();
        Box::pin(async move {
            match kind {
                PROPOSE if broker.shard().id() == META_SHARD => {
                    Some(encode_placed(propose_here(&broker, body).await))
                }
                leader_moves::HAND_OVER => leader_moves::answer_hand_over(&broker, &body).await,
                leader_moves::KEEP => leader_moves::answer_keep(&broker, &body),
                reach::REACH if broker.shard().id() == META_SHARD => {
                    reach::answer(&broker, &body).await
                }
                producer_calls::PRODUCERS | producer_calls::BATCHES => {
                    producer_calls::answer(&broker, kind, &body).await
                }
                leader_calls::ADMIT | leader_calls::MARK => {
                    leader_calls::answer(&broker, kind, &body).await
                }
                _ if bucket::calls::KINDS.contains(&kind) => {
                    bucket::calls::answer(&broker, kind, &body).await
                }
                console::CALL | console::BULK_CALL if broker.shard().id() == META_SHARD => {
                    broker.console()?.call(broker, body).await
                }
                health::PROBLEMS => Some(health::respond(&broker).await),
                hearsay::HEARSAY => hearsay::answer(&broker, &body),
                survey::SURVEY => survey::answer(&broker, &body).await,
                source::VERIFY => source::answer(&broker, &body),
                log_starts::LOG_STARTS => log_starts::respond(&broker, &body),
                RELEASE => Some(Release::own().encode()),
                compaction::PROGRESS => compaction::answer(&broker, &body),
                controller::PIECE if broker.shard().id() == META_SHARD => {
                    broker.controller().snapshot_piece(&body)
                }
                rebuild::BARRIER if broker.shard().id() == META_SHARD => {
                    rebuild::answer(&broker, &body).await
                }
                quorum::QUORUM if broker.shard().id() == META_SHARD => quorum::answer(&broker),
                DECIDED if broker.shard().id() == META_SHARD => {
                    let index = broker.groups().read_index(META_GROUP).await.ok()?;
                    Some(Bytes::copy_from_slice(&index.0.to_le_bytes()))
                }
                _ => None,
            }
        })
    }

    fn notice(&self, node: NodeId, kind: u16, body: &Bytes) {
        match kind {
            LEADERS => {}
            HEALTH => return self.note_health(node, body),
            HANGS => return self.wake_groups_with(node),
            OFFLINE => return self.note_offline(node, body),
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
        // Groups rest only as long as the connections between their nodes last.
        self.wake_groups_with(event.node);
        let is_up = event.change == PeerChange::Up;
        let (nodes, now) = (self.broker.nodes(), self.broker.shard().now());
        nodes.departures().note(event.node, is_up, now);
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
            PeerChange::Refused => {
                self.broker.nodes().forget_leaders_on(event.node);
                leaderships::replace_leader(&self.broker, event.node);
                leaderships::leave_minorities(&self.broker);
            }
            // It may lead still, as others see it: they do not vote for another one then.
            PeerChange::Silent => {
                leaderships::replace_leader(&self.broker, event.node);
                leaderships::leave_minorities(&self.broker);
            }
            PeerChange::Closed => {}
        }
    }
}

/// A group that a node leads, its term, and the nodes with in-sync replicas.
pub(super) type Led = (GroupId, Term, Vec<NodeId>);

pub(super) fn encode_leaders(led: &[Led]) -> Bytes {
    let mut out = BytesMut::with_capacity(4 + 32 * led.len());
    out.put_u32_le(led.len() as u32);
    for (group, term, in_sync) in led {
        out.put_u64_le(group.0);
        out.put_u64_le(term.0);
        out.put_u32_le(in_sync.len() as u32);
        in_sync.iter().for_each(|node| out.put_i32_le(node.0));
    }
    out.freeze()
}

fn decode_leaders(bytes: &[u8]) -> Result<Vec<Led>, FieldError> {
    read_leaders(&mut Fields::new(bytes))
}

pub(super) fn read_leaders(fields: &mut Fields<'_>) -> Result<Vec<Led>, FieldError> {
    fields.list(|fields| {
        let (group, term) = (GroupId(fields.u64()?), Term(fields.u64()?));
        Ok::<_, FieldError>((group, term, fields.list(|fields| fields.i32().map(NodeId))?))
    })
}

/// Tells all other nodes what this one leads, for as long as the shard lives. On shard 0 only.
pub(super) async fn tell_leaders(broker: Broker) {
    let Some(membership) = broker.nodes().membership().cloned() else { return };
    let others = || membership.network.peers().into_iter();
    let (mut told, mut told_disks, mut told_offline) = (BTreeMap::new(), [false; 2], false);
    let (mut digest_at, mut digest_after) = (broker.shard().now(), DIGEST_INTERVAL);
    loop {
        let nodes = broker.nodes();
        let pause = rt::either(broker.shard().sleep(TELL_INTERVAL), nodes.news());
        let asked = rt::either(pause, nodes.somebody_unaware()).await;
        note_metadata_leader(&broker).await;
        let now = broker.shard().now();
        let is_asked = matches!(asked, rt::Either::Right(()));
        let disks = [broker.is_disk_full(), nodes.slow_disks().includes(nodes.own())];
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
        if due || disks != told_disks {
            told_disks = disks;
            let ([is_full, is_slow], mut body) = (disks, BytesMut::with_capacity(18));
            body.put_u8(is_full.into());
            body.put_u64_le(broker.shard().wall_ms().max(0) as u64);
            body.put_u64_le(broker.own_batch_max_bytes());
            body.put_u8(is_slow.into());
            let body = body.freeze();
            others().for_each(|node| membership.network.notify(node, HEALTH, body.clone()));
        }
        let offline = if due { offline(&broker).await } else { Vec::new() };
        if !offline.is_empty() || (due && told_offline) {
            told_offline = !offline.is_empty();
            let body = encode_offline(&offline);
            others().for_each(|node| membership.network.notify(node, OFFLINE, body.clone()));
        }
        if !has_news && !due {
            continue;
        }
        let image = broker.image();
        let with_replicas = |(group, term)| (group, (term, nodes.in_sync(&image, group)));
        let led: BTreeMap<GroupId, (Term, Vec<NodeId>)> =
            broker.led().into_iter().map(with_replicas).collect();
        let news = led.iter().filter(|(group, state)| due || told.get(*group) != Some(*state));
        let news: Vec<Led> =
            news.map(|(group, (term, in_sync))| (*group, *term, in_sync.clone())).collect();
        for some in news.chunks(LEADERS_MAX) {
            let body = encode_leaders(some);
            others().for_each(|node| membership.network.notify(node, LEADERS, body.clone()));
        }
        told = led;
    }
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
    let leader = leader.and_then(|id| broker.node_of(META_GROUP, id));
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
    use super::*;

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
