//! Membership changes, and their failures.

use super::harness::{generator, Net, GROUP};
use chronik_raft::driver::{
    Broken, DriverOptions, MembershipError, MembershipStep, Opened, ProposeError,
};
use wal::{Index, ReplicaId};

use MembershipStep::{Learner, Remove, Voter};

/// Nodes with the group. `voters` vote, and node 1 leads.
fn led_by_one(nodes: u64, voters: &[u64]) -> Net {
    let mut net = Net::new(nodes, DriverOptions::default());
    (1..=nodes).for_each(|id| net.create_on(id, voters));
    net.elect_first();
    net.trace.clear();
    net
}

fn change(net: &mut Net, id: u64, steps: &[MembershipStep]) -> Result<Index, MembershipError> {
    net.node(id).driver.propose_membership(GROUP, steps).map(|(index, _)| index)
}

/// Lets enough time pass for heartbeats, and for an election if one is due.
fn wait(net: &mut Net) {
    for _ in 0..60 {
        net.nodes.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| net.tick(id));
        net.settle();
    }
    assert_eq!(net.violations, Vec::<String>::new());
}

/// The voters and learners as a node knows them. The configuration must not be joint.
fn members(net: &mut Net, id: u64) -> (Vec<u64>, Vec<u64>) {
    let membership = net.node(id).driver.membership(GROUP).expect("the group").clone();
    assert_eq!(membership.voters_outgoing, Vec::<u64>::new());
    let sorted = |mut ids: Vec<u64>| {
        ids.sort_unstable();
        ids
    };
    (sorted(membership.voters), sorted(membership.learners))
}

#[test]
fn a_replica_is_a_learner_before_it_is_a_voter() {
    let mut net = led_by_one(4, &[1, 2, 3]);
    let four = ReplicaId(4);
    let refused = change(&mut net, 1, &[Voter(four)]);
    assert_eq!(refused, Err(MembershipError::LagsBehind(four)));
    change(&mut net, 1, &[Learner(four)]).expect("a learner can always be added");
    assert_eq!(change(&mut net, 1, &[Remove(four)]), Err(MembershipError::UnderWay));
    net.isolated = vec![4];
    wait(&mut net);
    assert_eq!(change(&mut net, 1, &[Voter(four)]), Err(MembershipError::LagsBehind(four)));
    net.isolated.clear();
    wait(&mut net);
    change(&mut net, 1, &[Voter(four), Remove(ReplicaId(3))]).expect("it has caught up");
    wait(&mut net);
    for id in [1, 2, 4] {
        assert_eq!(members(&mut net, id), (vec![1, 2, 4], vec![]));
    }
}

/// Nothing is written after the connection to a learner has ended, so no acknowledgement shows that it is back.
#[test]
fn a_learner_of_an_idle_group_gets_its_vote_after_a_lost_connection() {
    let mut net = led_by_one(4, &[1, 2, 3]);
    let four = ReplicaId(4);
    change(&mut net, 1, &[Learner(four)]).expect("a learner can always be added");
    wait(&mut net);
    net.node(1).driver.report_unreachable(GROUP, four);
    wait(&mut net);
    change(&mut net, 1, &[Voter(four)]).expect("it has everything");
    wait(&mut net);
    assert_eq!(members(&mut net, 4), (vec![1, 2, 3, 4], vec![]));
}

#[test]
fn only_a_leader_changes_the_membership_and_it_cannot_remove_itself() {
    let mut net = led_by_one(3, &[1, 2, 3]);
    let not_leader = ProposeError::NotLeader { leader: Some(ReplicaId(1)) };
    let refused = change(&mut net, 2, &[Remove(ReplicaId(3))]);
    assert_eq!(refused, Err(MembershipError::Propose(not_leader)));
    for step in [Remove(ReplicaId(1)), Learner(ReplicaId(1))] {
        assert_eq!(change(&mut net, 1, &[step]), Err(MembershipError::LeaderLeaves));
    }
    let refused = change(&mut net, 1, &[]);
    assert!(matches!(refused, Err(MembershipError::Impossible(_))), "{refused:?}");
    net.node(1).driver.transfer_leader(GROUP, ReplicaId(2)).expect("it can");
    wait(&mut net);
    change(&mut net, 2, &[Remove(ReplicaId(1))]).expect("another replica leads now");
    wait(&mut net);
    assert_eq!(members(&mut net, 2), (vec![2, 3], vec![]));
}

/// raft-rs panics if a leader applies its own removal while later entries are not committed.
#[test]
fn a_leader_that_is_being_removed_steps_down() {
    let mut net = led_by_one(3, &[1, 2, 3]);
    change(&mut net, 1, &[Remove(ReplicaId(2))]).expect("it leads");
    net.iterate(1);
    while net.deliver() {}
    // Nodes 2 and 3 have the change; node 1 can no longer reach them.
    net.isolated = vec![1];
    (0..10).for_each(|_| net.tick(3));
    net.node(2).driver.campaign(GROUP);
    net.settle();
    let led = net.trace.iter().any(|line| line.starts_with("2 leads"));
    assert!(led, "{:#?}", net.trace);
    net.isolated.clear();
    wait(&mut net);
    assert!(matches!(net.leader(), Some(1 | 3)));
    assert_eq!(members(&mut net, 3), (vec![1, 3], vec![]));
}

/// The last remaining replica must become leader, whichever replica led before.
#[test]
fn the_last_replica_elects_itself() {
    for seed in 0..20 {
        let mut net = led_by_one(2, &[1, 2]);
        net.node(1).driver.transfer_leader(GROUP, ReplicaId(2)).expect("it can");
        wait(&mut net);
        change(&mut net, 2, &[Remove(ReplicaId(1))]).expect("it leads");
        if seed % 2 == 0 {
            // In this case node 1 leads when the change is committed.
            net.node(2).driver.transfer_leader(GROUP, ReplicaId(1)).expect("it can");
        }
        (0..seed).for_each(|step| {
            net.iterate(1 + step % 2);
            net.sync(1 + step % 2);
            net.deliver();
        });
        wait(&mut net);
        assert_eq!((net.leader(), members(&mut net, 2)), (Some(2), (vec![2], vec![])));
        assert!(net.propose(2, "alone").is_ok());
    }
}

/// A replica receives a membership change, a later entry, and the news that the change is
/// committed. The power fails when it has acknowledged both entries, and has not yet recorded that
/// the change is applied.
#[test]
fn a_change_is_not_forgotten_once_later_entries_are_acknowledged() {
    let mut net = led_by_one(4, &[1, 2, 3]);
    net.isolated = vec![2];
    let changed = change(&mut net, 1, &[Learner(ReplicaId(4))]).expect("it leads");
    net.settle();
    net.propose(1, "a").expect("it leads");
    net.settle();
    net.isolated.clear();
    let writes = |net: &Net, what: &str| net.trace.iter().any(|line| line.starts_with(what));
    while !writes(&net, "2 writes append 8") {
        net.sync(2);
        net.tick(1);
        net.iterate(1);
        while net.deliver() {}
        net.iterate(2);
    }
    net.sync(2);
    assert!(writes(&net, "2->1 AppendResponse term 6 index 8"), "{:#?}", net.trace);
    assert!(!writes(&net, "2 writes membership"), "{:#?}", net.trace);
    net.crash(2);
    let status = net.node(2).driver.status(GROUP).expect("the group");
    assert!(status.commit >= changed, "{status:?}");
    net.iterate(2);
    assert_eq!(members(&mut net, 2), (vec![1, 2, 3], vec![4]));
}

/// If a replica did not know that one of two changes in its log is committed, it could elect and
/// commit with a membership that shares no majority with the present one.
#[test]
fn a_change_is_known_to_be_committed_before_the_next_one_is_written() {
    let mut net = led_by_one(5, &[1, 2, 3]);
    net.isolated = vec![3];
    for id in [4, 5] {
        change(&mut net, 1, &[Learner(ReplicaId(id))]).expect("it leads");
        net.settle();
    }
    net.isolated.clear();
    net.trace.clear();
    wait(&mut net);
    let written = net.trace.iter().filter_map(|line| line.strip_prefix("3 writes "));
    let words: Vec<String> =
        written.take(4).map(|line| line.split(" \"").next().unwrap_or_default().into()).collect();
    let committed = |index: u64| format!("hard state term 6 vote 1 commit {index}");
    assert_eq!(words, [committed(6), "append 7/6".into(), committed(7), "append 8/6".into()]);
}

/// All voters except node 1 are replaced, which takes two entries. Node 2 acknowledges both and
/// loses its power before it has recorded that the first one is applied. Returns whether nodes 2
/// and 3, which were a majority before, then elect one of them while node 1 leads the new voters.
fn elects_by_an_old_majority(broken: Broken) -> bool {
    let mut net = led_by_one(5, &[1, 2, 3]);
    let [two, three, four, five] = [2, 3, 4, 5].map(ReplicaId);
    change(&mut net, 1, &[Learner(four), Learner(five)]).expect("it leads");
    wait(&mut net);
    net.node(2).broken = broken;
    net.node(2).driver.set_broken(broken);
    net.node(2).journal.frame_records_max = 1;
    net.isolated = vec![3];
    let steps = [Voter(four), Voter(five), Remove(two), Remove(three)];
    let first = change(&mut net, 1, &steps).expect("the learners have caught up");
    let acknowledged = format!("2->1 AppendResponse term 6 index {}", first.next());
    for _ in 0..100 {
        if net.trace.contains(&acknowledged) {
            break;
        }
        for id in [1, 2, 4, 5] {
            net.iterate(id);
            net.sync(id);
        }
        while net.deliver() {}
    }
    assert!(net.trace.contains(&acknowledged), "{:#?}", net.trace);
    net.crash(2);
    net.trace.clear();
    net.isolated = vec![2, 3];
    wait(&mut net);
    assert_eq!(members(&mut net, 1), (vec![1, 4, 5], vec![]));
    net.trace.iter().any(|line| line.starts_with("2 leads") || line.starts_with("3 leads"))
}

#[test]
fn no_leader_is_elected_by_an_old_majority() {
    assert!(!elects_by_an_old_majority(Broken::default()));
    let forgetful = Broken { skip_commit_index: true, ..Broken::default() };
    assert!(elects_by_an_old_majority(forgetful), "the deliberate fault must be visible here");
}

/// The replica that has gone loses its data, the power fails everywhere, and the leader does not come back: the
/// other two must elect one of them, although one of them may not know yet that the change is committed.
#[test]
fn removed_replicas_are_needed_until_the_others_know_of_the_change() {
    for seed in 0..30 {
        let (mut net, mut random) = (led_by_one(4, &[1, 2, 3, 4]), generator(seed));
        change(&mut net, 1, &[Remove(ReplicaId(4))]).expect("it leads");
        let may_go = |net: &mut Net| {
            let status = net.node(1).driver.status(GROUP).expect("the group");
            status.needs_no_removed && members(net, 1).0 == [1, 2, 3]
        };
        while !may_go(&mut net) {
            let node = 1 + random() % 4;
            match random() % 16 {
                0 => net.tick(1),
                1..=5 => net.iterate(node),
                6..=10 => drop(net.sync(node)),
                _ => drop(net.deliver()),
            }
        }
        net.isolated = vec![1, 4];
        for id in [2, 3] {
            assert_eq!(net.crash(id), [Ok(Opened::Running)]);
        }
        wait(&mut net);
        assert!(matches!(net.leader(), Some(2 | 3)), "seed {seed}: {:#?}", net.trace);
    }
}

/// A reassignment that is cancelled must not count as finished while the removal that it has proposed can still be
/// committed.
#[test]
fn a_proposed_removal_keeps_a_reassignment_from_finishing() {
    let mut net = led_by_one(3, &[1, 2, 3]);
    wait(&mut net);
    let may_finish = |net: &mut Net| net.node(1).driver.status(GROUP).expect("it").needs_no_removed;
    assert!(may_finish(&mut net));
    change(&mut net, 1, &[Remove(ReplicaId(2))]).expect("it leads");
    assert!(!may_finish(&mut net));
}
