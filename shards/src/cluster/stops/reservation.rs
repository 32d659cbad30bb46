//! Keeps a grant true for as long as it lasts. On the shard that leads a Raft group.
//!
//! The controller has judged a stop by the voters of that moment. So a leader makes no change of its
//! voters after which the stop would cause an outage. Other changes continue, such as the replacement
//! of voters that are down.

use std::time::Duration;

use metadata::{NodeId, Partition};
use raft::driver::MembershipStep;
use rt::{Instant, Mutation};
use wal::{GroupId, ReplicaId};

use super::effects::demands;
use super::risks::minimum_of;
use crate::shard::leaders::reach::links_of;
use crate::shard::nodes::links::Links;
use crate::shard::nodes::view::{NodeView, Reason, Service};
use crate::shard::Broker;

/// Each test of the links has every node send an RPC to every other one.
const LINKS_VALID_FOR: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
struct Voter {
    replica: ReplicaId,
    view: NodeView,
    leads: bool,
    /// Its node, if it responds to the leader and has what was committed a moment ago.
    keeps_up_on: Option<NodeId>,
}

/// One for each task that changes voters. It calls [`Reservation::prepare`] before each of its iterations.
#[derive(Default)]
pub(crate) struct Reservation {
    /// A leader that is to stop must know whether the others reach each other without it.
    links: Links,
    asked_at: Option<Instant>,
    needs_links: bool,
}

impl Reservation {
    /// Asks for the links, if a step has waited for them.
    pub(crate) async fn prepare(&mut self, broker: &Broker) {
        if self.asked_at.is_none_or(|at| broker.shard().now() >= at + LINKS_VALID_FOR) {
            (self.links, self.asked_at) = (Links::default(), None);
            if std::mem::take(&mut self.needs_links) {
                self.links =
                    links_of(broker, broker.cluster().nodes_that(NodeView::responds)).await;
                self.asked_at = Some(broker.shard().now());
            }
        }
    }

    /// Whether the leader may propose these steps now.
    pub(crate) fn permits(
        &mut self,
        broker: &Broker,
        group: GroupId,
        steps: &[MembershipStep],
    ) -> bool {
        let (image, groups) = (broker.image(), broker.groups());
        let grants = &image.stops().grants;
        if grants.is_empty() || broker.shard().is_mutated(Mutation::ReassignmentIgnoresGrant) {
            return true;
        }
        let followers = groups.followers(group);
        let voter = |replica: ReplicaId| {
            let is_usable = |node: &NodeId| !broker.nodes().is_offline(*node, group);
            let node = broker.cluster().node_of(group, replica).filter(is_usable);
            let leads = node == Some(broker.node_id());
            let is_active = followers.iter().any(|it| it.replica == replica && it.is_active);
            let keeps_up = leads || is_active && groups.is_current(group, replica);
            let view = node.map_or(NodeView::GONE, |node| broker.cluster().view_of(node));
            Voter { replica, view, leads, keeps_up_on: node.filter(|_| keeps_up) }
        };
        let voters = groups.membership(group).unwrap_or_default().voters;
        let before = Vec::from_iter(voters.into_iter().map(ReplicaId).map(voter));
        let mut after = before.clone();
        for step in steps {
            match *step {
                MembershipStep::Voter(replica) => after.push(voter(replica)),
                MembershipStep::Learner(replica) | MembershipStep::Remove(replica) => {
                    after.retain(|voter| voter.replica != replica);
                }
            }
        }
        let is_permitted =
            keeps_services(&before, &after, minimum_of(broker, &image, group), &self.links);
        self.needs_links |= !is_permitted && grants.contains_key(&broker.node_id());
        is_permitted
    }
}

fn keeps_services(before: &[Voter], after: &[Voter], minimum: usize, links: &Links) -> bool {
    let stops = |voter: &Voter| voter.view.has(Reason::Grant);
    let lacks = |all: &[Voter], voter: &Voter| all.iter().all(|it| it.replica != voter.replica);
    let may_count = |voter: &Voter, service| !stops(voter) && voter.view.may_count_for(service);
    // Another voter can raise the majority.
    let is_weak =
        |voter: &Voter| stops(voter) || voter.view.counts_for(Service::PromptWrites).is_err();
    let can_harm = after.iter().any(|voter| is_weak(voter) && lacks(before, voter))
        || before.iter().any(|voter| may_count(voter, Service::Reads) && lacks(after, voter));
    if !can_harm || !after.iter().any(stops) {
        return true;
    }
    let keeps_leader = after.iter().any(|voter| voter.leads && !stops(voter));
    demands(minimum).all(|(service, minimum)| {
        let possible = before.iter().filter(|voter| may_count(voter, service)).count();
        let counts = |it: &&Voter| !stops(it) && it.view.counts_for(service).is_ok();
        let left = Vec::from_iter(after.iter().filter(counts).filter_map(|it| it.keeps_up_on));
        let enough = Partition::needed_of(after.len(), minimum);
        possible < Partition::needed_of(before.len(), minimum)
            || left.len() >= enough && (keeps_leader || links.join(&left, None, enough).is_ok())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a voter: in `s`ync, `d`own, `u`nreachable, with a `g`rant, or `-` for none. The
    /// first one leads.
    fn voters(letters: &str) -> Vec<Voter> {
        let voter = |(id, letter)| {
            let view = NodeView::default()
                .with(Reason::Stopped, letter == 'd')
                .with(Reason::Unreachable, letter == 'u')
                .with(Reason::Grant, letter == 'g');
            Voter {
                replica: ReplicaId(id),
                view,
                leads: id == 0,
                keeps_up_on: "sg".contains(letter).then_some(NodeId(id as i32)),
            }
        };
        (0..).zip(letters.chars()).filter(|(_, letter)| *letter != '-').map(voter).collect()
    }

    #[test]
    fn only_changes_wait_that_the_stop_would_make_harmful() {
        for (before, after, minimum, expected) in [
            ("sss-", "sssg", 2, true),
            ("sssg", "s-sg", 2, true),
            ("sssg", "s-sg", 3, false),
            ("ssd-", "ssdg", 2, false),
            ("ssdg", "s-dg", 2, true),
            ("sssdg", "s-sdg", 2, false),
            ("sud-", "s-dg", 2, false),
            ("sgd-", "sg-s", 2, true),
            ("ssd-", "ssds", 2, true),
            ("sgs-", "sgsu", 2, false),
            ("s-", "sg", 1, false),
            ("g-", "gs", 1, true),
            ("sg", "s-", 1, true),
            ("gsss", "g-ss", 2, true),
        ] {
            let found =
                keeps_services(&voters(before), &voters(after), minimum, &Links::without(5, &[]));
            assert_eq!(found, expected, "{before} to {after}, {minimum}");
        }
        let partitioned = Links::without(4, &[(2, 3)]);
        assert!(!keeps_services(&voters("gsss"), &voters("g-ss"), 2, &partitioned));
    }
}
