//! Keeps a grant true for as long as it lasts. On the shard that leads a Raft group.
//!
//! The controller has judged a stop by the voters of that moment. So a leader makes no change of its
//! voters that would let the stop take a service. Everything else goes on, above all the replacement
//! of voters that are down.

use metadata::NodeId;
use raft::driver::MembershipStep;
use rt::AnyMutation;
use wal::{GroupId, ReplicaId};

use super::effects::{demands, needed};
use crate::config::spare_replicas::demandable;
use crate::shard::nodes::view::{NodeView, Reason, Service};
use crate::shard::Broker;

#[derive(Clone, Copy)]
struct Voter {
    replica: ReplicaId,
    /// That of a stopped node if the replica is lost or offline.
    view: NodeView,
    leads: bool,
    /// It responds to the leader, and has what was committed a moment ago.
    keeps_up: bool,
}

/// Whether the leader may propose these steps now.
pub(crate) fn permits(broker: &Broker, group: GroupId, steps: &[MembershipStep]) -> bool {
    let (image, groups) = (broker.image(), broker.groups());
    if image.stops().grants.is_empty() || broker.shard().is_mutated(AnyMutation::MoveIgnoresGrant) {
        return true;
    }
    let followers = groups.followers(group);
    let voter = |replica: ReplicaId| {
        let is_usable = |node: &NodeId| !broker.nodes().is_offline(*node, group);
        let node = broker.node_of(group, replica).filter(is_usable);
        let lost = NodeView::default().with(Reason::Stopped, true);
        let leads = node == Some(broker.node_id());
        let is_active = followers.iter().any(|it| it.replica == replica && it.is_active);
        let keeps_up = leads || is_active && groups.is_current(group, replica);
        Voter { replica, view: node.map_or(lost, |node| broker.view_of(node)), leads, keeps_up }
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
    let config = image.partition_by_group(group).and_then(|it| broker.topic_config(it.topic.id));
    let minimum = config.map_or(1, |config| config.min_insync_replicas as usize);
    keeps_services(&before, &after, demandable(&image, group, minimum))
}

fn keeps_services(before: &[Voter], after: &[Voter], minimum: usize) -> bool {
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
    // A leader knows only its own links, and not whether the others reach each other without it.
    if after.iter().any(|voter| voter.leads && stops(voter)) {
        return false;
    }
    demands(minimum).all(|(service, minimum)| {
        let possible = before.iter().filter(|voter| may_count(voter, service)).count();
        let counts = |it: &&Voter| !stops(it) && it.keeps_up && it.view.counts_for(service).is_ok();
        possible < needed(before.len(), minimum)
            || after.iter().filter(counts).count() >= needed(after.len(), minimum)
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
            Voter { replica: ReplicaId(id), view, leads: id == 0, keeps_up: "sg".contains(letter) }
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
            ("gsss", "g-ss", 2, false),
        ] {
            let found = keeps_services(&voters(before), &voters(after), minimum);
            assert_eq!(found, expected, "{before} to {after}, {minimum}");
        }
    }
}
