//! Has `__meta` led by a node that reaches the others, and of those by one in the best of `leader.racks`.
//!
//! If only the link between two nodes is blocked, nobody replaces the leader of `__meta`, since a majority hears it.
//! But the node at the other end of that link gets no metadata and can change none. So a leader that does not
//! reach a node for a while asks the others whom they reach, and transfers leadership to one that reaches more.
//! A node is reached if it responds. A node in a better rack must reach as many.
//! So each move raises the number of reached nodes or improves the rack, and cannot go back and forth. On shard 0.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::{NodeId, META_GROUP};
use replication::Place;

use super::leaderships::transfer_leadership;
use super::settling::Settling;
use crate::config::LeaderRacks;
use crate::shard::nodes::links::Links;
use crate::shard::nodes::view::{NodeView, Reason};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Trailing, Wire};
use crate::shard::{Broker, META_SHARD};

pub(crate) const REACH: Rpc<Probe, Reached> = Rpc::binary(RpcId::Reach);

/// Between two looks at the followers. What two of them miss is not reached.
const INTERVAL: Duration = Duration::from_millis(1500);
/// For a response that needs no other node.
const TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
pub(crate) enum Probe {
    /// Any response proves that the node is reached.
    AreYouThere = 0,
    WhomDoYouReach = 1,
}

/// Only for [`Probe::WhomDoYouReach`]: the nodes that the responding one reaches, itself included.
type Reached = Trailing<Vec<NodeId>>;

/// Runs for as long as the shard lives.
pub(crate) async fn follow(broker: Broker) {
    let (mut missing, mut settling) = (BTreeSet::new(), Settling::default());
    loop {
        broker.shard().sleep(INTERVAL).await;
        let before = std::mem::replace(&mut missing, unheard(&broker));
        if missing.intersection(&before).next().is_some() {
            transfer_to_best_connected(&broker).await;
        }
        prefer_rack(&broker, &mut settling).await;
        if broker.cluster().view_of(broker.node_id()).has(Reason::SlowDisk) {
            leave_slow_disk(&broker);
        }
    }
}

/// Every change of the metadata waits for the controller's disk, so a voter with sound disks takes over.
fn leave_slow_disk(broker: &Broker) {
    let is_sound = |replica| {
        let node = broker.cluster().node_of(META_GROUP, replica);
        node.is_some_and(|node| broker.cluster().view_of(node).can_lead().is_ok())
    };
    let followers = broker.groups().followers(META_GROUP).into_iter();
    let able = followers.filter(|it| it.is_voter && it.is_active && is_sound(it.replica));
    if let Some(heir) = able.max_by_key(|it| it.matched) {
        transfer_leadership(broker, META_GROUP, heir.replica);
    }
}

/// Transfers leadership to a voter in a better rack that has kept up long enough and reaches as many nodes as this one.
/// If this node is to lead last, a voter in any rack takes over at once.
async fn prefer_rack(broker: &Broker, settling: &mut Settling) {
    let (image, nodes, now) = (broker.image(), broker.nodes(), broker.shard().now());
    let racks = LeaderRacks::of(&image, META_GROUP);
    let followers = broker.groups().followers(META_GROUP).into_iter();
    let voters =
        followers.filter(|it| it.is_voter && broker.groups().is_current(META_GROUP, it.replica));
    let voters = voters
        .filter_map(|it| Some((broker.cluster().node_of(META_GROUP, it.replica)?, it.replica)));
    let unwanted = broker.cluster().view_of(broker.node_id()).wants_clients().err();
    let leads_last = unwanted.is_some();
    let is_better = |(node, _): &(NodeId, _)| {
        let view = broker.cluster().view_of(*node);
        can_control(view)
            && view.wants_clients().is_ok()
            && (leads_last || racks.rank(*node) < racks.rank(broker.node_id()))
    };
    let mut better: Vec<_> = voters.filter(is_better).collect();
    better.sort_by_key(|(node, _)| racks.rank(*node));
    let probations = better
        .iter()
        .map(|(node, replica)| (*replica, nodes.flap_detector().probation(*node, now)));
    let settled = settling
        .settled(probations, now)
        .first()
        .copied()
        .filter(|_| !nodes.is_kept(META_GROUP, now));
    let Some((heir, replica)) = better.into_iter().find(|it| leads_last || Some(it.1) == settled)
    else {
        return;
    };
    let count = reached(broker).await.len();
    if reached_by(broker, heir).await.is_some_and(|theirs| theirs.len() >= count) {
        let reason = match unwanted {
            Some(reason) => format!("this node {reason}"),
            None => "leader.racks prefers its rack".to_owned(),
        };
        tracing::info!("node {heir} is to lead the metadata: {reason}");
        transfer_leadership(broker, META_GROUP, replica);
    }
}

fn can_control(view: NodeView) -> bool {
    view.can_lead().is_ok() && !view.has(Reason::Decommissioning)
}

/// Asks those of these nodes that respond whom they reach.
pub(crate) async fn links_of(broker: &Broker, mut nodes: Vec<NodeId>) -> Links {
    nodes.retain(|node| broker.nodes().is_alive(*node));
    let ask = async |node| Some((node, reached_by(broker, node).await?));
    let reports = rt::join_all(Vec::from_iter(nodes.into_iter().map(ask))).await;
    Links(reports.into_iter().flatten().collect())
}

/// The members that a node reaches, itself included. None if it does not respond.
pub(crate) async fn reached_by(broker: &Broker, node: NodeId) -> Option<BTreeSet<NodeId>> {
    if node == broker.node_id() {
        return Some(reached(broker).await);
    }
    let Trailing(nodes) = ask(broker, node, Probe::WhomDoYouReach).await?;
    nodes.map(BTreeSet::from_iter)
}

/// The members that do not respond to this leader of `__meta` as its followers, unless their processes have ended.
fn unheard(broker: &Broker) -> BTreeSet<NodeId> {
    let followers = broker.groups().followers(META_GROUP).into_iter();
    let silent = followers.filter(|follower| !follower.is_active);
    let nodes =
        silent.filter_map(|follower| broker.cluster().node_of(META_GROUP, follower.replica));
    let is_stopped = |node| broker.nodes().network().is_some_and(|net| net.is_stopped(node));
    nodes.filter(|node| !is_stopped(*node)).collect()
}

/// Transfers leadership to the node that reaches most others, if this one reaches fewer.
async fn transfer_to_best_connected(broker: &Broker) {
    let own = reached(broker).await;
    let image = broker.image();
    if own.len() >= image.members().count() {
        return;
    }
    let voters = broker.nodes().voters(&image);
    let able =
        own.iter().copied().filter(|node| *node != broker.node_id() && voters.contains(node));
    let able = able.filter(|node| can_control(broker.cluster().view_of(*node)));
    let asked = able.map(|node| async move { Some((reached_by(broker, node).await?.len(), node)) });
    let found = rt::join_all(asked.collect::<Vec<_>>()).await.into_iter().flatten();
    let Some((count, heir)) = found.max().filter(|(count, _)| *count > own.len()) else { return };
    let Some(replica) = image.member(heir).map(|member| member.replica) else { return };
    tracing::info!(
        "node {heir} is to lead the metadata: it reaches {count} nodes, and this one only {}",
        own.len()
    );
    transfer_leadership(broker, META_GROUP, replica);
}

/// The members that respond to this node, and itself.
async fn reached(broker: &Broker) -> BTreeSet<NodeId> {
    let (image, own) = (broker.image(), broker.node_id());
    let others = image.members().map(|member| member.node).filter(|node| *node != own);
    let asked =
        others.map(|node| async move { ask(broker, node, Probe::AreYouThere).await.map(|_| node) });
    let found = rt::join_all(asked.collect::<Vec<_>>()).await.into_iter().flatten();
    found.chain([own]).collect()
}

async fn ask(broker: &Broker, node: NodeId, probe: Probe) -> Option<Reached> {
    let network = broker.nodes().network().expect("a member of a cluster");
    let timeout = match probe {
        Probe::AreYouThere => TIMEOUT,
        // It has to ask the others, too.
        Probe::WhomDoYouReach => 3 * TIMEOUT,
    };
    REACH.send(network, node, Place::Shard(META_SHARD), &probe, timeout).await.ok()
}

/// Responds to another node.
pub(crate) async fn respond(broker: &Broker, probe: Probe) -> Reached {
    Trailing(match probe {
        Probe::AreYouThere => None,
        Probe::WhomDoYouReach => Some(Vec::from_iter(reached(broker).await)),
    })
}

impl Wire for Probe {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(*self as u8);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match reader.read::<u8>()? {
            0 => Ok(Probe::AreYouThere),
            1 => Ok(Probe::WhomDoYouReach),
            _ => Err(Malformed::Value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_read_back() {
        let nodes = Trailing(Some(vec![NodeId(1), NodeId(7)]));
        REACH.response.assert_bytes(&nodes, "02000000 01000000 07000000");
        assert_eq!(REACH.response.read("02000000 01000000 07000000"), Ok(nodes));
        assert_eq!(REACH.response.read("02000000 01000000 07"), Ok(Trailing(None)));
    }

    #[test]
    fn probes_keep_their_bytes() {
        REACH.request.assert_bytes(&Probe::AreYouThere, "00");
        REACH.request.assert_bytes(&Probe::WhomDoYouReach, "01");
        REACH.response.assert_bytes(&Trailing(None), "");
        assert!(REACH.request.read("02").is_err());
    }
}
