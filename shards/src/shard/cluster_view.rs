//! [`ClusterView`]: which node leads each Raft group and holds each replica, as one shard knows it.
//!
//! It owns the list of the groups that this node leads, and combines it with the metadata and with what
//! the other nodes have reported ([`Nodes`]). `nodes/view.rs` adds the state of each node. Nothing here
//! waits or sends a message. There is one per shard.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use metadata::{Image, NodeId, META_GROUP};
use rt::Shard;
use wal::{GroupId, ReplicaId, Term};

use super::controller::Controller;
use super::metadata_cache::MetadataCache;
use super::nodes::{Nodes, RemoteLeader};
use super::META_SHARD;
use crate::partition::epoch_of;

/// This limit keeps the route cache at 16,384 buckets, or 400 KiB. A full cache is cleared, so a shard
/// with more busy replicas looks them up in the image again.
const ROUTES_MAX: usize = 14_000;

/// The leader of a group. For an unknown group: no leader, epoch -1, no in-sync replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    pub leader: Option<NodeId>,
    /// The Raft term of the leader, or of the last one that is known. It never decreases.
    pub epoch: i32,
    /// Sorted by id.
    pub in_sync: Vec<NodeId>,
}

pub(crate) struct ClusterView {
    pub(super) shard: Shard,
    pub nodes: Nodes,
    pub metadata: Rc<MetadataCache>,
    /// On shard 0 only.
    controller: Option<Controller>,
    /// Groups that this node leads, on all shards, with their terms.
    led: RefCell<BTreeMap<GroupId, Term>>,
    /// What [`ClusterView::node_of`] has found in the current image. Each Raft message needs it.
    routes: RefCell<rt::IdMap<(GroupId, ReplicaId), NodeId>>,
}

impl ClusterView {
    pub(super) fn new(
        shard: Shard,
        nodes: Nodes,
        metadata: Rc<MetadataCache>,
        controller: Option<Controller>,
    ) -> ClusterView {
        ClusterView {
            shard,
            nodes,
            metadata,
            controller,
            led: RefCell::default(),
            routes: RefCell::default(),
        }
    }

    /// The term in which this node leads a group, on any shard; none if it does not.
    pub(crate) fn led_in(&self, group: GroupId) -> Option<Term> {
        self.led.borrow().get(&group).copied()
    }

    /// All groups that this node leads, on all of its shards, with their terms.
    pub(crate) fn led(&self) -> BTreeMap<GroupId, Term> {
        self.led.borrow().clone()
    }

    /// The highest of those terms.
    pub(super) fn newest_led_term(&self) -> Option<Term> {
        self.led.borrow().values().max().copied()
    }

    pub(crate) fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let own = self.led_in(group).map(|_| self.nodes.own());
        own.or_else(|| self.nodes.leader_of(group).map(|leader| leader.node))
    }

    /// The nodes with in-sync replicas, as the group's leader has last reported them. Any shard.
    pub(crate) fn in_sync(&self, image: &Image, group: GroupId) -> Vec<NodeId> {
        match self.led_in(group) {
            Some(_) => self.nodes.in_sync(image, group),
            None => self.nodes.leader_of(group).map_or(Vec::new(), |leader| leader.in_sync),
        }
    }

    /// The leader of a group as clients see it, `__meta` included.
    pub(crate) fn leadership(&self, group: GroupId) -> Leadership {
        let has_majority = || self.nodes.unreachable(&self.metadata.image()).1;
        if group == META_GROUP && self.nodes.network().is_some() && !has_majority() {
            // Whoever led it cannot change anything now, this node included.
            return Leadership { epoch: -1, ..Leadership::default() };
        }
        self.last_leadership(group)
    }

    /// The leader of the last term that this shard knows. Without one, the epoch stays: clients discard their own epoch
    /// when they see -1, and librdkafka then drops records that it has fetched.
    fn last_leadership(&self, group: GroupId) -> Leadership {
        let (image, nodes) = (self.metadata.image(), &self.nodes);
        let last = nodes.last_leaders().term(group);
        // A node that is isolated hears of no successor.
        let is_transferring = |_: &Term| {
            nodes.last_leaders().awaits_successor(group, self.shard.now())
                && nodes.unreachable(&image).1
        };
        let own = self.led_in(group).filter(|term| Some(*term) >= last);
        if let Some(term) = own.or_else(|| last.filter(is_transferring)) {
            debug_assert!(
                term <= image.epochs_max(),
                "epochs are reserved before clients see them"
            );
            let mut in_sync = nodes.in_sync(&image, group);
            in_sync.retain(|node| nodes.is_alive(*node));
            return Leadership { leader: Some(nodes.own()), epoch: epoch_of(term), in_sync };
        }
        // An epoch that is not reserved yet, as far as this node knows, is not shown yet.
        let shown = last.map(|term| term.min(image.epochs_max()));
        let is_shown = |it: &RemoteLeader| {
            group == META_GROUP || (Some(it.term) == last && Some(it.term) == shown)
        };
        if let Some(RemoteLeader { node, term, in_sync }) = nodes.leader_of(group).filter(is_shown)
        {
            return Leadership { leader: Some(node), epoch: epoch_of(term), in_sync };
        }
        let epoch =
            image.partition_by_group(group).map(|it| shown.unwrap_or(it.partition.first_term));
        Leadership { leader: None, epoch: epoch.map_or(-1, epoch_of), in_sync: Vec::new() }
    }

    /// The node that has a replica, as far as this shard knows.
    pub(crate) fn node_of(&self, group: GroupId, replica: ReplicaId) -> Option<NodeId> {
        // While this node starts, it has applied metadata that no shard serves yet.
        if group == META_GROUP {
            let controller = self.controller.as_ref();
            let image = controller.map_or_else(|| self.metadata.image(), Controller::image);
            return self.nodes.node_of(&image, group, replica);
        }
        let mut routes = self.routes.borrow_mut();
        if let Some(node) = routes.get(&(group, replica)) {
            return Some(*node);
        }
        let node = self.metadata.with_image(|image| self.nodes.node_of(image, group, replica))?;
        if routes.len() == ROUTES_MAX {
            routes.clear();
        }
        routes.insert((group, replica), node);
        Some(node)
    }

    /// Whether a node, which may be this one, has transferred its leaderships and is about to stop.
    pub(crate) fn is_draining(&self, node: NodeId) -> bool {
        self.nodes.departures().is_draining(node, self.shard.now())
    }

    /// Whether clients may be sent to a registered broker; to this node they may until it drains.
    pub(crate) fn accepts_clients(&self, node: NodeId) -> bool {
        self.nodes.may_serve(&self.metadata.image(), node) && !self.is_draining(node)
    }

    /// Announces those of the groups that this node leads. It has an effect only on shard 0.
    pub(crate) fn announce(&self, groups: impl Iterator<Item = GroupId>) {
        if self.shard.id() == META_SHARD && self.nodes.network().is_some() {
            self.nodes.announcements().add(groups);
            self.nodes.tell_news();
        }
    }

    /// Event: this node has become the leader of these groups, on any of its shards.
    pub(super) fn note_led(&self, led: &[(GroupId, Term)]) {
        let image = self.metadata.image();
        let exists = |(group, _): &(GroupId, Term)| {
            let is_known = *group != META_GROUP && image.has_given(*group);
            !is_known || image.partition_by_group(*group).is_some()
        };
        self.led.borrow_mut().extend(led.iter().copied().filter(exists));
        for (group, term) in led {
            self.nodes.forget_leader(*group, *term);
            self.nodes.forget_in_sync(*group);
        }
        self.nodes.count_leader_change();
        self.announce(led.iter().map(|(group, _)| *group));
    }

    /// Event: this node does not lead these groups any more.
    pub(super) fn note_lost(&self, lost: &[GroupId]) {
        self.nodes.count_leader_change();
        let mut led = self.led.borrow_mut();
        for (group, term) in lost.iter().filter_map(|group| led.remove_entry(group)) {
            self.nodes.last_leaders().note_resigned(group, term, self.shard.now());
        }
    }

    /// Event: the topic of this group has been deleted.
    pub(super) fn note_deleted(&self, group: GroupId) {
        self.led.borrow_mut().remove(&group);
    }

    /// Event: the shard serves a new image, in which replicas may be on other nodes.
    pub(super) fn note_new_image(&self) {
        self.routes.borrow_mut().clear();
    }
}
