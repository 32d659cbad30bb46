//! What this node knows of another one, or of itself, and what follows from that.
//!
//! Leadership, placement, the balancer, stops and health all judge a node here, so that none of them
//! misses what another knows. A [`NodeView`] is a plain value: the set of [`Reason`]s that apply.
//! Each check lists the reasons that decide it, and returns the gravest of them. Any shard.

use std::time::Duration;

use metadata::NodeId;
use rt::Mutation;

use crate::shard::cluster_view::ClusterView;
use crate::shard::disks::headroom::Margin;
use Reason::*;

/// A node that is silent for this long counts as down. Stalls of a virtual machine or a disk last
/// seconds, and must not count; with much more, a dead machine would delay its own replacement.
pub(crate) const DOWN_AFTER: Duration = Duration::from_secs(30);

/// Why a node is unfit for something, the gravest first. The text follows "node 3".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum Reason {
    /// It refuses connections, or has announced its shutdown and is gone.
    #[error("is down")]
    Stopped,
    #[error("is shutting down")]
    ShuttingDown,
    #[error("has not responded for {} seconds", DOWN_AFTER.as_secs())]
    LongSilent,
    /// It may be stalled or isolated from this node, and still be running.
    #[error("cannot be reached")]
    Unreachable,
    #[error("has a disk that hangs")]
    HangingDisk,
    #[error("has a full disk")]
    FullDisk,
    #[error("has a slow disk")]
    SlowDisk,
    #[error("is being decommissioned")]
    Decommissioning,
    #[error("is in maintenance mode")]
    Maintenance,
    #[error("has a new address, which clients may not resolve yet")]
    NewAddress,
    #[error("has been allowed to stop")]
    Grant,
    #[error("has run out of room for a copy")]
    CopyCancelled,
    #[error("is a standby")]
    Standby,
    #[error("is cordoned")]
    Cordoned,
    #[error("is nearly full")]
    NearlyFull,
}

/// What clients get from a Raft group. Each needs a majority, and includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    /// A leader, and so reads.
    Reads,
    Writes,
    /// Writes that wait for no slow disk.
    PromptWrites,
}

/// The default is a node without any trouble.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeView(u16);

impl Service {
    pub(crate) const ALL: [Service; 3] = [Service::Reads, Service::Writes, Service::PromptWrites];

    /// The disks that cannot give this service, however long the others wait.
    fn excludes(self) -> &'static [Reason] {
        match self {
            Service::Reads => &[],
            Service::Writes => &[FullDisk],
            Service::PromptWrites => &[FullDisk, SlowDisk],
        }
    }
}

impl NodeView {
    /// Stands for the node of a replica that is lost or offline.
    pub(crate) const GONE: NodeView = NodeView(1 << Stopped as u16);

    #[must_use]
    pub(crate) fn with(self, reason: Reason, applies: bool) -> NodeView {
        let bit = 1 << reason as u16;
        NodeView(if applies { self.0 | bit } else { self.0 & !bit })
    }

    pub(crate) fn has(self, reason: Reason) -> bool {
        self.0 & 1 << reason as u16 != 0
    }

    /// Whether it is known not to run, or about to end. Brief silence does not show that.
    pub(crate) fn is_down(self) -> bool {
        self.without(&[Stopped, ShuttingDown, LongSilent]).is_err()
    }

    pub(crate) fn responds(self) -> Result<(), Reason> {
        self.without(&[Stopped, LongSilent, Unreachable])
    }

    /// Whether it responds, and will go on doing so.
    pub(crate) fn stays(self) -> Result<(), Reason> {
        self.without(&[Stopped, ShuttingDown, LongSilent, Unreachable])
    }

    pub(crate) fn has_sound_disks(self) -> bool {
        self.without(&[HangingDisk, FullDisk, SlowDisk]).is_ok()
    }

    /// Whether clients are sent to it by choice. Otherwise it leads only if no other replica can.
    pub(crate) fn wants_clients(self) -> Result<(), Reason> {
        self.without(&[Maintenance, NewAddress])
    }

    /// Whether it could lead well, once it responds to the other replicas too.
    pub(crate) fn can_lead(self) -> Result<(), Reason> {
        self.stays().and(self.without(&[HangingDisk, FullDisk, SlowDisk]))
    }

    /// Whether an operator may give it a leadership. A slow disk is the operator's choice.
    pub(crate) fn may_lead(self) -> Result<(), Reason> {
        self.responds().and(self.without(&[FullDisk])).and(self.wants_clients())
    }

    /// Whether it can keep replicas, and store their records.
    pub(crate) fn may_store(self) -> Result<(), Reason> {
        self.responds().and(self.without(&[FullDisk, Decommissioning, Standby]))
    }

    /// Whether it may get a copy of a partition. Whether that fits is a matter of the plan's budget.
    pub(crate) fn may_receive(self) -> Result<(), Reason> {
        self.stays().and(self.may_store()).and(self.without(&[HangingDisk, Cordoned]))
    }

    /// Whether new partitions use it although there are enough other nodes.
    pub(crate) fn suits_new_partitions(self) -> bool {
        self.without(&[HangingDisk, FullDisk, Maintenance, NearlyFull]).is_ok()
    }

    /// Whether its replicas can be relied on now, for the majority that a service needs.
    pub(crate) fn counts_for(self, service: Service) -> Result<(), Reason> {
        self.stays().and(self.without(&[HangingDisk])).and(self.without(service.excludes()))
    }

    /// Whether they might again in a moment. A service is not given up because of such a node.
    pub(crate) fn may_count_for(self, service: Service) -> bool {
        !self.is_down() && self.without(service.excludes()).is_ok()
    }

    /// Whether it has no fault, and no operator is working on it.
    pub(crate) fn is_settled(self) -> Result<(), Reason> {
        self.can_lead()?;
        self.without(&[Decommissioning, Maintenance, NewAddress, Grant, CopyCancelled])
    }

    fn without(self, reasons: &[Reason]) -> Result<(), Reason> {
        reasons.iter().copied().filter(|reason| self.has(*reason)).min().map_or(Ok(()), Err)
    }
}

impl ClusterView {
    /// From memory alone. A node that is silent here may respond to others: see `links.rs`.
    pub(crate) fn view_of(&self, node: NodeId) -> NodeView {
        let (nodes, image, now) = (&self.nodes, self.metadata.image(), self.shard.now());
        let is_silent = !nodes.is_alive(node);
        let has_stopped = || {
            nodes.network().is_some_and(|network| network.is_stopped(node))
                || nodes.departures().has_shut_down(node, now)
        };
        // Without a majority, it may be this node that is isolated.
        let is_long_silent = || {
            let is_hasty = self.shard.is_mutated(Mutation::BriefSilenceCountsAsDown);
            !nodes.is_heard_of(node)
                && (nodes.silent_for(node, now) >= DOWN_AFTER || is_hasty)
                && nodes.unreachable(&image).1
        };
        NodeView::default()
            .with(Stopped, is_silent && has_stopped())
            .with(ShuttingDown, self.is_draining(node))
            .with(LongSilent, is_silent && is_long_silent())
            .with(Unreachable, is_silent)
            .with(HangingDisk, nodes.slow_disks().hangs(node))
            .with(FullDisk, nodes.is_full(node))
            .with(SlowDisk, nodes.slow_disks().includes(node))
            .with(Decommissioning, image.is_decommissioning(node))
            .with(Maintenance, image.stops().maintenance.contains(&node))
            .with(NewAddress, nodes.inner.stale_names.includes(node, now))
            .with(Grant, image.stops().grants.contains_key(&node))
            .with(CopyCancelled, nodes.headrooms().is_backing_off(node, now))
            .with(Standby, image.stands_by(node))
            .with(Cordoned, image.balancing().cordoned.contains(&node))
            .with(NearlyFull, !nodes.has_space(node, Margin::Preferred))
    }

    /// The registered nodes that pass a test, by id.
    pub(crate) fn nodes_that(&self, test: impl Fn(NodeView) -> Result<(), Reason>) -> Vec<NodeId> {
        let image = self.metadata.image();
        image.brokers().map(|it| it.id).filter(|node| test(self.view_of(*node)).is_ok()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(reasons: &[Reason]) -> NodeView {
        reasons.iter().fold(NodeView::default(), |view, reason| view.with(*reason, true))
    }

    #[test]
    fn a_check_names_the_gravest_reason_that_concerns_it() {
        let node = view(&[SlowDisk, HangingDisk, Maintenance, NearlyFull]);
        assert_eq!(node.is_settled(), Err(HangingDisk));
        assert_eq!(node.may_lead(), Err(Maintenance));
        assert_eq!(node.may_receive(), Err(HangingDisk));
        assert_eq!(node.may_store(), Ok(()));
        assert_eq!(view(&[Unreachable, Stopped]).responds(), Err(Stopped));
    }

    #[test]
    fn a_passing_fault_neither_counts_nor_lets_a_service_be_given_up() {
        for node in [view(&[Unreachable]), view(&[HangingDisk, SlowDisk])] {
            assert!(node.counts_for(Service::Reads).is_err() && !node.is_down());
            assert!(node.may_count_for(Service::Writes));
        }
        let full = view(&[FullDisk]);
        assert!(full.counts_for(Service::Reads).is_ok() && !full.may_count_for(Service::Writes));
    }
}
