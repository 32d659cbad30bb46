//! The nodes of the cluster as one shard knows them: how to reach them, and what they lead.
//!
//! A node that stands alone has the same type, with nobody in it. Who leads what comes from the nodes
//! themselves (`node::node_requests`); of two that claim a partition the higher term is right.

pub(crate) mod addresses;
pub(crate) mod batch_limits;
pub(crate) mod clocks;
pub(crate) mod departures;
pub(crate) mod distances;
mod flapping;
mod gaps;
mod last_leaders;
pub(crate) mod links;
pub mod operator_requests;
pub(crate) mod stale_names;
pub(crate) mod view;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use metadata::{Image, Member, NodeId, Replica, META_GROUP, META_OWNER, SCALING_LEVEL};
pub use replication::ClusterId;
use replication::{Network, NodeUuid, Peer};
use rt::{Instant, Notify, Shard};
use wal::{GroupId, Owner, ReplicaId, Term};

use super::disks::headroom::{Headroom, Headrooms, Margin};
use super::disks::slow::SlowDisks;
use super::leaders::announcements::Announcements;
use super::leaders::failover::Sweep;
use super::nodes::addresses::Addresses;
use super::nodes::batch_limits::BatchLimits;
use super::nodes::clocks::Clocks;
use super::nodes::departures::Departures;
use super::nodes::flapping::FlapDetector;
use super::nodes::gaps::Gaps;
use super::nodes::last_leaders::LastLeaders;
use super::nodes::operator_requests::OperatorRequestHandler;
use super::nodes::stale_names::StaleNames;

/// What makes a node a member of a cluster of several.
#[derive(Clone)]
pub struct Membership {
    /// This shard's connections; it does not serve yet.
    pub network: Network,
    pub cluster: ClusterId,
    /// The nodes whose addresses are configured; this one may be among them.
    pub peers: Vec<Peer>,
    /// The nodes that this one was told of when it joined. They count until it has the metadata.
    pub told: Vec<Peer>,
    /// The initial members, equal on every node: `__meta` began with their replicas as voters.
    pub initial_members: Vec<Member>,
    /// This node's replica of `__meta`.
    pub replica: ReplicaId,
    /// Who takes an operator's requests about the cluster. On shard 0 only.
    pub operator_handler: Option<Rc<dyn OperatorRequestHandler>>,
}

impl Membership {
    /// All nodes and where they are. A configured address beats one that was found, and that beats the one in the
    /// metadata, which the node itself has registered. They may be old: this node needs them before it can ask
    /// for newer ones.
    fn known_peers(&self, image: &Image, found: &[Peer]) -> Vec<Peer> {
        let registered = image.brokers().filter_map(|broker| {
            let endpoint = broker.raft_endpoint()?;
            let address = raft_address(&endpoint.host, endpoint.port);
            Some(Peer { node: broker.id, uuid: None, address })
        });
        // Another node may present itself with the id of a member.
        let is_member = |peer: &&Peer| match image.member(peer.node) {
            Some(member) => peer.uuid == Some(NodeUuid(member.uuid.into_bytes())),
            None => !image.is_formed(),
        };
        let found = found.iter().filter(is_member).map(|peer| Peer { uuid: None, ..peer.clone() });
        let told = self.told.iter().filter(|_| !image.is_formed()).cloned();
        // The strongest come last.
        let peers = told.chain(registered).chain(found).chain(self.peers.iter().cloned());
        let peers: BTreeMap<NodeId, Peer> = peers.map(|peer| (peer.node, peer)).collect();
        peers.into_values().collect()
    }
}

/// The Raft port of a node whose address names none.
pub const RAFT_PORT: u16 = 9093;

/// `HOST:PORT` of a node's Raft port.
pub fn raft_address(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

/// What an operator does with a node of a cluster that has lost data. A directory from a backup would have
/// forgotten votes and acknowledged records, which the others count on.
pub fn replacement(node: NodeId) -> String {
    format!(
        "stop this node, move its data directory aside, and start it with an empty data directory. Keep the old directory until \
         all replicas are in sync. If the cluster refuses the node, run `chronik-server cluster remove {} --replace` first; never restore the directory of a cluster's node from a backup",
        node.0
    )
}

/// The replica of `__meta` that an initial member of a cluster has.
pub fn initial_replica(node: NodeId) -> ReplicaId {
    let number = u64::try_from(node.0).expect("node ids are not negative");
    ReplicaId(number + 1)
}

/// Who leads a partition on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RemoteLeader {
    pub node: NodeId,
    pub term: Term,
    /// The nodes with in-sync replicas, by id; the leader is one.
    pub in_sync: Vec<NodeId>,
}

/// Shared by everything on the shard.
#[derive(Clone)]
pub struct Nodes {
    inner: Rc<Inner>,
}

struct Inner {
    own: NodeId,
    membership: Option<Membership>,
    /// Of groups that another node leads.
    leaders: RefCell<BTreeMap<GroupId, RemoteLeader>>,
    last_leaders: LastLeaders,
    /// See [`Nodes::leader_changes`].
    leader_changes: Cell<u64>,
    /// The deleted groups that may still be in the maps here.
    deleted: Cell<usize>,
    announcements: Announcements,
    sweep: Sweep,
    /// Nodes that this one does not hear, but the leader of `__meta` does.
    heard_of: RefCell<BTreeSet<NodeId>>,
    /// Nodes whose disk is full.
    full: RefCell<BTreeSet<NodeId>>,
    /// Groups of which other nodes cannot use their replicas.
    offline: RefCell<BTreeMap<NodeId, BTreeSet<GroupId>>>,
    clocks: Clocks,
    departures: Departures,
    flap_detector: FlapDetector,
    stale_names: StaleNames,
    slow_disks: SlowDisks,
    headrooms: Headrooms,
    addresses: Addresses,
    /// When this shard was paused.
    pauses: Gaps,
    /// When it was paused or reached no majority of the voters.
    blind: Gaps,
    batch_limits: BatchLimits,
    /// The replica of `__meta` from which something has come last, for each node. This node may have to
    /// respond to one of which its metadata does not know yet.
    heard: RefCell<BTreeMap<NodeId, ReplicaId>>,
    /// Nodes with in-sync replicas, by id, of groups that this node leads and that have several.
    in_sync: RefCell<BTreeMap<GroupId, Vec<NodeId>>>,
    /// Until when this node keeps groups that an operator has had it lead.
    kept: RefCell<BTreeMap<GroupId, Instant>>,
    /// Where nodes have been found that are not listed, with their UUIDs. On shard 0.
    found: RefCell<Vec<Peer>>,
    /// Listed nodes that have replaced an initial member, and have said that they are elsewhere. On shard 0.
    moved: RefCell<BTreeMap<NodeId, String>>,
    /// A node is back that does not know what this one leads.
    unaware: Notify,
    /// Whether this node alone votes on the metadata.
    decides_alone: Cell<bool>,
    /// The nodes that vote on the metadata, by id. Empty until shard 0 has told them.
    voters: RefCell<Vec<NodeId>>,
    /// This node leads something new, or other replicas of it are in sync.
    news: Notify,
    has_news: Cell<bool>,
    /// Its replicas have been in sync since its start.
    has_synced: Cell<bool>,
    /// The format level that the cluster is known to have reached, even before the first image.
    format_level: Cell<u16>,
}

impl Nodes {
    pub(crate) fn new(own: NodeId, membership: Option<Membership>) -> Nodes {
        let inner = Inner {
            own,
            membership,
            leaders: RefCell::default(),
            last_leaders: LastLeaders::default(),
            leader_changes: Cell::new(0),
            deleted: Cell::new(0),
            announcements: Announcements::default(),
            sweep: Sweep::default(),
            heard_of: RefCell::default(),
            full: RefCell::default(),
            offline: RefCell::default(),
            clocks: Clocks::default(),
            departures: Departures::default(),
            flap_detector: FlapDetector::default(),
            stale_names: StaleNames::default(),
            slow_disks: SlowDisks::default(),
            headrooms: Headrooms::default(),
            addresses: Addresses::default(),
            pauses: Gaps::default(),
            blind: Gaps::default(),
            batch_limits: BatchLimits::default(),
            heard: RefCell::default(),
            in_sync: RefCell::default(),
            kept: RefCell::default(),
            found: RefCell::default(),
            moved: RefCell::default(),
            unaware: Notify::new(),
            decides_alone: Cell::new(false),
            voters: RefCell::default(),
            news: Notify::new(),
            has_news: Cell::new(false),
            has_synced: Cell::new(false),
            format_level: Cell::new(0),
        };
        Nodes { inner: Rc::new(inner) }
    }

    pub(crate) fn own(&self) -> NodeId {
        self.inner.own
    }

    /// The connections to other nodes; none if this one stands alone.
    pub fn network(&self) -> Option<&Network> {
        self.inner.membership.as_ref().map(|membership| &membership.network)
    }

    pub fn membership(&self) -> Option<&Membership> {
        self.inner.membership.as_ref()
    }

    /// Takes note of where nodes have been found, with their UUIDs.
    pub fn note_found(&self, found: Vec<Peer>) {
        self.inner.found.replace(found);
    }

    /// A member, named with its UUID, advertises this address. It counts until `image` has another registration.
    pub fn note_address(&self, image: &Image, peer: Peer) {
        self.inner.addresses.note(image, peer);
    }

    /// All nodes and where they are, as far as `image` and this node know.
    pub fn peers(&self, image: &Image) -> Vec<Peer> {
        let found =
            [self.inner.found.borrow().clone(), self.inner.addresses.current(image)].concat();
        let mut peers = self.membership().map_or(Vec::new(), |it| it.known_peers(image, &found));
        for peer in &mut peers {
            if let Some(address) = self.inner.moved.borrow().get(&peer.node) {
                peer.address.clone_from(address);
            }
        }
        peers
    }

    /// A listed node is at this Raft address, or where the list says.
    pub fn note_moved(&self, node: NodeId, address: Option<String>) {
        let mut moved = self.inner.moved.borrow_mut();
        match address {
            Some(address) => moved.insert(node, address),
            None => moved.remove(&node),
        };
    }

    pub fn has_moved(&self, node: NodeId) -> bool {
        self.inner.moved.borrow().contains_key(&node)
    }

    /// This node's replica of `__meta`, and the voters that the group begins with.
    pub(crate) fn metadata_replicas(&self) -> (Owner, Vec<ReplicaId>) {
        let Some(membership) = &self.inner.membership else {
            return (META_OWNER, vec![META_OWNER.replica]);
        };
        let voters = membership
            .initial_members
            .iter()
            .map(|initial_member| initial_member.replica)
            .collect();
        (Owner { group: META_GROUP, replica: membership.replica }, voters)
    }

    /// The node that has a replica, as far as `image` says.
    pub fn node_of(&self, image: &Image, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        if group == META_GROUP {
            let initial_members = self.inner.membership.iter().flat_map(|it| &it.initial_members);
            let mut members = initial_members.chain(image.members());
            let member = members.find(|member| member.replica == replica).map(|it| it.node);
            let heard = self.inner.heard.borrow();
            let heard =
                || heard.iter().find(|(_, heard)| **heard == replica).map(|(node, _)| *node);
            return member.or_else(heard);
        }
        let replicas = &image.partition_by_group(group)?.partition.replicas;
        replicas.iter().find(|placed| placed.id == replica).map(|placed| placed.node)
    }

    /// Something has come from a replica of `__meta` that no metadata here know.
    pub(crate) fn note_metadata_replica(&self, node: NodeId, replica: ReplicaId) {
        self.inner.heard.borrow_mut().insert(node, replica);
    }

    /// Whether a node can be reached; this one always can.
    pub fn is_alive(&self, node: NodeId) -> bool {
        node == self.inner.own || self.network().is_some_and(|net| net.is_up(node))
    }

    pub(crate) fn note_heard_of(&self, nodes: BTreeSet<NodeId>) {
        self.inner.heard_of.replace(nodes);
    }

    /// Whether a node runs, although its link to this one may be blocked.
    pub fn is_heard_of(&self, node: NodeId) -> bool {
        self.is_alive(node) || self.inner.heard_of.borrow().contains(&node)
    }

    /// For how long nothing has come from a member, not counting the time in which this shard was paused or
    /// reached no majority.
    pub(crate) fn silent_for(&self, node: NodeId, now: Instant) -> Duration {
        let heard = self.network().and_then(|network| network.last_heard(node));
        let since = self.inner.departures.known_since(node).filter(|_| !self.is_alive(node));
        since.map_or(Duration::ZERO, |since| self.observed(since.max(heard.unwrap_or(since)), now))
    }

    /// The shard is running. To be called several times a second.
    pub(crate) fn note_running(&self, image: &Image, now: Instant) {
        self.inner.pauses.look(now, false);
        self.inner.blind.look(now, !self.unreachable(image).1);
    }

    /// For how long this shard has run since then.
    pub(crate) fn awake(&self, since: Instant, now: Instant) -> Duration {
        self.inner.pauses.elapsed(since, now)
    }

    /// For how long this shard has run and reached a majority of the voters since then.
    pub(crate) fn observed(&self, since: Instant, now: Instant) -> Duration {
        self.inner.blind.elapsed(since, now)
    }

    pub(crate) fn format_level(&self) -> &Cell<u16> {
        &self.inner.format_level
    }

    pub(crate) fn note_synced(&self) {
        self.inner.has_synced.set(true);
    }

    /// Whether this node has caught up with the others since its start.
    pub(crate) fn has_synced(&self) -> bool {
        self.inner.has_synced.get() || self.inner.membership.is_none()
    }

    /// Whether no other node votes on the metadata: then this one needs none of them.
    pub(crate) fn note_decides_alone(&self, decides_alone: bool) {
        self.inner.decides_alone.set(decides_alone);
    }

    pub(crate) fn note_voters(&self, voters: Vec<NodeId>) {
        self.inner.voters.replace(voters);
    }

    /// The nodes that vote on the metadata, by id. Below format level 3, all members but those that stand by vote or are
    /// about to.
    pub(crate) fn voters(&self, image: &Image) -> Vec<NodeId> {
        let known = self.inner.voters.borrow();
        match image.format_level() >= SCALING_LEVEL && !known.is_empty() {
            true => known.clone(),
            false => {
                image.brokers().map(|it| it.id).filter(|node| !image.stands_by(*node)).collect()
            }
        }
    }

    /// The members of the cluster that cannot be reached, and whether a majority of the voters can.
    pub(crate) fn unreachable(&self, image: &Image) -> (Vec<NodeId>, bool) {
        let members = image.brokers().map(|broker| broker.id);
        let down: Vec<NodeId> = members.filter(|node| !self.is_alive(*node)).collect();
        let voters = self.voters(image);
        let has_majority =
            2 * voters.iter().filter(|node| !self.is_alive(**node)).count() < voters.len().max(1);
        (down, has_majority || self.inner.decides_alone.get())
    }

    /// Whether clients may be sent to a node. A node that is isolated reaches nobody, and clients that ask it
    /// must still find the others: then only those whose processes have ended count as dead.
    pub(crate) fn may_serve(&self, image: &Image, node: NodeId) -> bool {
        let is_stopped = || self.network().is_some_and(|network| network.is_stopped(node));
        let is_isolated = || !self.unreachable(image).1;
        self.is_heard_of(node) || (self.network().is_some() && !is_stopped() && is_isolated())
    }

    /// Whether some of `nodes`, other than this one, may run and be a majority of them all. Then they
    /// may have elected a leader of which this node does not know.
    pub(crate) fn others_may_elect(&self, nodes: &[NodeId]) -> bool {
        self.running_others(nodes) > nodes.len() / 2
    }

    /// How many of `nodes`, other than this one, may run.
    fn running_others(&self, nodes: &[NodeId]) -> usize {
        let stopped = |node| self.network().is_some_and(|network| network.is_stopped(node));
        nodes.iter().filter(|node| **node != self.inner.own && !stopped(**node)).count()
    }

    /// The node that leads a group, if that is another one.
    pub(crate) fn leader_of(&self, group: GroupId) -> Option<RemoteLeader> {
        self.inner.leaders.borrow().get(&group).cloned()
    }

    /// The groups that another node leads.
    pub(crate) fn led_by(&self, node: NodeId) -> Vec<(GroupId, RemoteLeader)> {
        let leaders = self.inner.leaders.borrow();
        let led = leaders.iter().filter(|(_, leader)| leader.node == node);
        led.map(|(group, leader)| (*group, leader.clone())).collect()
    }

    /// Takes note of a leader on another node; an older one than is known changes nothing.
    pub(crate) fn note_leader(&self, group: GroupId, leader: RemoteLeader) {
        self.inner.last_leaders.note(group, leader.term);
        let mut leaders = self.inner.leaders.borrow_mut();
        if leaders.get(&group).is_none_or(|known| known.term <= leader.term && *known != leader) {
            self.count_leader_change();
            leaders.insert(group, leader);
        }
    }

    /// This node leads a group in `term`: whoever led it before will not be shown again when this node
    /// does not lead it any more.
    pub(crate) fn forget_leader(&self, group: GroupId, term: Term) {
        self.inner.last_leaders.note(group, term);
        let mut leaders = self.inner.leaders.borrow_mut();
        if leaders.get(&group).is_some_and(|known| known.term < term) {
            leaders.remove(&group);
        }
    }

    /// Rises whenever this shard learns of another leader, or of other in-sync replicas.
    pub(crate) fn leader_changes(&self) -> u64 {
        self.inner.leader_changes.get()
    }

    pub(crate) fn count_leader_change(&self) {
        self.inner.leader_changes.update(|count| count + 1);
    }

    pub(crate) fn announcements(&self) -> &Announcements {
        &self.inner.announcements
    }

    pub(crate) fn sweep(&self) -> &Sweep {
        &self.inner.sweep
    }

    pub(crate) fn last_leaders(&self) -> &LastLeaders {
        &self.inner.last_leaders
    }

    /// The process of a node has ended, so it leads nothing until it says so again.
    pub(crate) fn forget_leaders_on(&self, node: NodeId) {
        self.count_leader_change();
        self.inner.leaders.borrow_mut().retain(|_, leader| leader.node != node);
    }

    pub(crate) fn note_full(&self, node: NodeId, is_full: bool) {
        match is_full {
            true => self.inner.full.borrow_mut().insert(node),
            false => self.inner.full.borrow_mut().remove(&node),
        };
    }

    /// The clock of another node shows `wall_ms`.
    pub(crate) fn note_clock(&self, shard: &Shard, node: NodeId, wall_ms: i64) {
        self.inner.clocks.note(node, shard.now(), wall_ms);
    }

    pub(crate) fn departures(&self) -> &Departures {
        &self.inner.departures
    }

    pub(crate) fn flap_detector(&self) -> &FlapDetector {
        &self.inner.flap_detector
    }

    pub(crate) fn slow_disks(&self) -> &SlowDisks {
        &self.inner.slow_disks
    }

    pub(crate) fn headrooms(&self) -> &Headrooms {
        &self.inner.headrooms
    }

    /// The headroom of a node for more replicas, if it is known. A quota can fill a disk that has free space.
    pub(crate) fn headroom_of(&self, node: NodeId) -> Option<Headroom> {
        self.is_full(node).then_some(Headroom::NONE).or_else(|| self.inner.headrooms.of(node))
    }

    /// Whether a node is not known to have less than this margin.
    pub(crate) fn has_space(&self, node: NodeId, margin: Margin) -> bool {
        self.headroom_of(node).is_none_or(|headroom| headroom.keeps(margin))
    }

    pub(crate) fn is_any_full(&self) -> bool {
        !self.inner.full.borrow().is_empty()
    }

    pub(crate) fn batch_limits(&self) -> &BatchLimits {
        &self.inner.batch_limits
    }

    /// The time on the slowest clock that this node knows, including its own.
    pub(crate) fn slowest_clock_ms(&self, shard: &Shard) -> i64 {
        self.inner.clocks.slowest_ms(shard.now(), shard.wall_ms())
    }

    /// By how much this node's clock is ahead of most others, if that is too much to be trusted.
    pub(crate) fn clock_ahead_ms(&self, shard: &Shard) -> Option<i64> {
        let is_alive = |node| self.is_alive(node);
        self.inner.clocks.ahead_ms(shard.now(), shard.wall_ms(), is_alive)
    }

    /// Another node cannot use its replicas of these groups, and of no others. Returns whether that is new.
    pub(crate) fn note_offline(&self, node: NodeId, groups: BTreeSet<GroupId>) -> bool {
        let mut offline = self.inner.offline.borrow_mut();
        let is_new = offline.get(&node).is_none_or(|known| *known != groups);
        offline.insert(node, groups);
        is_new
    }

    /// Whether another node has told that it cannot use its replica of a group.
    pub(crate) fn is_offline(&self, node: NodeId, group: GroupId) -> bool {
        self.inner.offline.borrow().get(&node).is_some_and(|groups| groups.contains(&group))
    }

    /// Whether the disk of a node, which may be this one, is full.
    pub(crate) fn is_full(&self, node: NodeId) -> bool {
        self.inner.full.borrow().contains(&node)
    }

    /// Whether disks are full, and the other nodes, this one included, are no majority of `nodes`.
    pub(crate) fn lack_space(&self, nodes: impl FnOnce() -> Vec<NodeId>) -> bool {
        self.is_any_full() && self.lack_space_among(&nodes(), None)
    }

    /// The same if only the nodes in `in_sync` count towards the majority.
    pub(crate) fn lack_space_among(&self, nodes: &[NodeId], in_sync: Option<&[NodeId]>) -> bool {
        let counts = |node: &&NodeId| in_sync.is_none_or(|in_sync| in_sync.contains(node));
        let able =
            nodes.iter().filter(counts).filter(|it| self.is_alive(**it) && !self.is_full(**it));
        nodes.iter().any(|node| self.is_full(*node)) && able.count() <= nodes.len() / 2
    }

    /// Whether a group has a leader on a live node to which this node's replica is not in sync.
    pub(crate) fn lags_behind(&self, group: GroupId) -> bool {
        let leader = self.leader_of(group).filter(|leader| self.is_alive(leader.node));
        leader.is_some_and(|leader| !leader.in_sync.contains(&self.inner.own))
    }

    /// Whether the leader of a group is out of reach while other nodes may go on without this one. What this
    /// node's replica knows may then be old, and it cannot say how old.
    pub(crate) fn may_be_outdated(&self, image: &Image, group: GroupId) -> bool {
        if self.leader_of(group).is_some_and(|leader| self.is_alive(leader.node)) {
            return false;
        }
        let located = image.partition_by_group(group);
        let replicas = located.map(|located| &located.partition.replicas);
        let nodes: Vec<NodeId> = replicas.into_iter().flatten().map(|it| it.node).collect();
        // One of the replicas may be new, without a vote.
        self.running_others(&nodes) >= nodes.len().div_ceil(2)
    }

    /// The nodes with in-sync replicas of a group that this node leads. Until it knows how far the other
    /// replicas are, those on live nodes count as in sync, unless they are being filled.
    pub(crate) fn in_sync(&self, image: &Image, group: GroupId) -> Vec<NodeId> {
        if let Some(known) = self.known_in_sync(group) {
            return known;
        }
        let Some(located) = image.partition_by_group(group) else { return vec![self.inner.own] };
        let is_filled = |it: Replica| located.partition.is_new(it) || image.ruler(group).is_some();
        let is_whole = |it: &&Replica| it.node == self.inner.own || !is_filled(**it);
        let nodes = located.partition.replicas.iter().filter(is_whole).map(|replica| replica.node);
        let mut alive: Vec<NodeId> = nodes.filter(|node| self.is_alive(*node)).collect();
        alive.sort_unstable();
        alive
    }

    /// The same, if this node has compared the replicas since it leads the group.
    pub(crate) fn known_in_sync(&self, group: GroupId) -> Option<Vec<NodeId>> {
        self.inner.in_sync.borrow().get(&group).cloned()
    }

    /// This node begins to lead a group.
    pub(crate) fn forget_in_sync(&self, group: GroupId) {
        self.inner.in_sync.borrow_mut().remove(&group);
    }

    pub(crate) fn note_in_sync(&self, group: GroupId, nodes: Vec<NodeId>) {
        self.count_leader_change();
        self.inner.in_sync.borrow_mut().insert(group, nodes);
    }

    /// This node keeps a group until then, or returns it to its preferred replica.
    pub(crate) fn keep(&self, group: GroupId, until: Option<Instant>) {
        let mut kept = self.inner.kept.borrow_mut();
        match until {
            Some(until) => kept.insert(group, until),
            None => kept.remove(&group),
        };
    }

    pub(crate) fn is_kept(&self, group: GroupId, now: Instant) -> bool {
        self.inner.kept.borrow().get(&group).is_some_and(|until| *until > now)
    }

    /// Counts deleted partitions. They are forgotten when that is worth a look at all groups.
    pub(crate) fn note_deleted(&self, image: &Image, partitions: usize) {
        self.inner.deleted.update(|count| count + partitions);
        if self.inner.deleted.get() > self.inner.last_leaders.count() / 8 {
            self.inner.deleted.set(0);
            self.forget_deleted(image);
        }
    }

    /// Forgets the leaders of groups that `image` has no more.
    fn forget_deleted(&self, image: &Image) {
        let exists =
            |group: GroupId| group == META_GROUP || image.partition_by_group(group).is_some();
        // A group that is not known yet is about to be.
        let may_exist = |group: GroupId| exists(group) || !image.has_given(group);
        self.inner.leaders.borrow_mut().retain(|group, _| may_exist(*group));
        self.inner.last_leaders.retain(may_exist);
        self.inner.in_sync.borrow_mut().retain(|group, _| exists(*group));
        self.inner.kept.borrow_mut().retain(|group, _| exists(*group));
    }

    /// Has the others told anew what this node leads.
    pub(crate) fn tell_again(&self) {
        self.inner.unaware.notify_one();
    }

    /// This node's leaderships have changed, so they are to be repeated to the others soon.
    pub(crate) fn tell_news(&self) {
        self.inner.has_news.set(true);
        self.inner.news.notify_one();
    }

    /// Whether there are news since this was asked last.
    pub(crate) fn take_news(&self) -> bool {
        self.inner.has_news.take()
    }

    pub(crate) async fn news(&self) {
        self.inner.news.notified().await;
    }

    pub(crate) async fn somebody_unaware(&self) {
        self.inner.unaware.notified().await;
    }
}
