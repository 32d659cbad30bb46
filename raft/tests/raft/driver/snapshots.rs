//! Replicas that take over another replica's data: they lack entries from before the log start, or
//! they were added later and have no data.

use super::harness::{owner, Net, GROUP};
use chronik_raft::decode_checkpoint;
use chronik_raft::driver::{DriverOptions, MembershipStep};
use wal::{Index, ReplicaId};

/// Lets the leader send heartbeats, and handles all messages that follow.
fn beat(net: &mut Net, rounds: usize) {
    for _ in 0..rounds {
        net.nodes.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| net.tick(id));
        net.settle();
    }
    assert_eq!(net.violations, Vec::<String>::new());
}

/// Node 1 leads nodes 2 and 3, and has committed entries 7 to 11 with node 2. Its log starts at
/// entry 11.
fn one_far_behind() -> Net {
    let mut net = one_isolated();
    forget(&mut net, 1, Index(11));
    net.isolated.clear();
    net.trace.clear();
    net
}

/// The same, but node 1 still has all entries, and node 3 cannot be reached.
fn one_isolated() -> Net {
    let mut net = Net::new(3, DriverOptions::default());
    net.create(&[1, 2, 3]);
    net.settle();
    net.node(1).driver.campaign(GROUP);
    net.settle();
    net.isolated = vec![3];
    for payload in ["a", "b", "c", "d", "e"] {
        net.propose(1, payload).expect("it leads");
        net.settle();
    }
    net
}

/// Writes a checkpoint at `index` and deletes all entries before it.
fn forget(net: &mut Net, id: u64, index: Index) {
    net.checkpoint(id, index);
    net.settle();
    net.forget_before(id, index);
    // The driver reads the log start during an iteration.
    net.tick(id);
    net.tick(id);
    net.settle();
}

/// Runs until node 1 has sent an offer to node 3, which has not received it yet.
fn until_offered(net: &mut Net) {
    for _ in 0..100 {
        net.tick(1);
        net.iterate(1);
        if has(net, "1->3 Snapshot") {
            return;
        }
        while net.deliver() {}
        net.iterate(3);
        net.sync(3);
    }
    panic!("no snapshot was offered: {:#?}", net.trace);
}

fn applied(net: &mut Net, id: u64) -> Index {
    net.node(id).driver.status(GROUP).expect("the group").applied
}

fn has(net: &Net, what: &str) -> bool {
    net.trace.iter().any(|line| line.starts_with(what))
}

#[test]
fn a_replica_that_lacks_deleted_entries_takes_over_a_snapshot() {
    let mut net = one_far_behind();
    until_offered(&mut net);
    let follower = net.node(1).driver.followers(GROUP)[1];
    assert!(follower.needs_snapshot, "{follower:?}");
    beat(&mut net, 6);
    assert!(has(&net, "3 installed 11/6"), "{:#?}", net.trace);
    net.propose(1, "f").expect("it leads");
    beat(&mut net, 4);
    assert_eq!(net.committed_texts(3), [(Index(12), "f".to_string())]);
    let follower = net.node(1).driver.followers(GROUP)[1];
    assert!(!follower.needs_snapshot && follower.matched == Index(12), "{follower:?}");

    // It has all data: it can lead, also after a power failure.
    net.node(1).driver.transfer_leader(GROUP, ReplicaId(3)).expect("it can");
    beat(&mut net, 4);
    assert_eq!(net.leader(), Some(3));
    net.crash(3);
    beat(&mut net, 40);
    assert!(applied(&mut net, 3) >= Index(13));
}

/// Retention deletes the entries that a follower lacks while they are being read for it. That is no
/// failure of the archive, and the follower need not wait for another heartbeat.
#[test]
fn a_read_that_retention_overtakes_becomes_an_offer() {
    let mut net = one_isolated();
    net.checkpoint(1, Index(11));
    net.settle();
    net.isolated.clear();
    while !net.is_asked(1) {
        net.tick(1);
        for id in [1, 3] {
            net.iterate(id);
            while net.sync(id) {}
            while net.deliver() {}
        }
    }
    net.forget_before(1, Index(11));
    // The driver reads the log start during an iteration.
    net.tick(1);
    net.iterate(1);
    assert!(!has(&net, "1->3 Snapshot"), "{:#?}", net.trace);
    assert!(net.respond(1));
    net.iterate(1);
    assert!(has(&net, "1->3 Snapshot"), "{:#?}", net.trace);
    beat(&mut net, 6);
    assert!(has(&net, "3 installed 11/6"), "{:#?}", net.trace);
}

/// A replica that forgot its vote could vote twice in one term.
#[test]
fn a_replica_keeps_its_own_term_and_vote() {
    let mut net = one_far_behind();
    beat(&mut net, 6);
    let (index, _, body) = net.node(3).journal.recovered(owner(3)).checkpoint.expect("it has one");
    let (head, _) = decode_checkpoint(&body).expect("our own checkpoint");
    assert_eq!(index, Index(11));
    assert_eq!((head.hard_state.term.0, head.hard_state.vote), (6, ReplicaId(1)));
}

/// Whenever the power fails, the replica has either its old data or all of the new, and continues.
#[test]
fn the_power_may_fail_at_any_moment() {
    let mut installed_before_crash = 0;
    for steps in 0..60 {
        let mut net = one_far_behind();
        net.node(3).journal.frame_records_max = 1;
        [1, 1].into_iter().for_each(|id| net.tick(id));
        // Each step does one thing.
        for step in 0..steps {
            match step % 6 {
                0 => net.iterate(1),
                1 | 4 => _ = net.deliver(),
                2 => net.iterate(3),
                3 => _ = net.sync(3),
                _ => _ = net.respond(3),
            }
            if step % 12 == 0 {
                net.tick(1);
            }
        }
        installed_before_crash += usize::from(has(&net, "3 installed"));
        let opened = net.crash(3);
        assert!(opened.iter().all(Result::is_ok), "{opened:?}");
        beat(&mut net, 20);
        net.propose(1, "f").expect("it still leads");
        beat(&mut net, 4);
        assert_eq!(applied(&mut net, 3), Index(12), "after {steps} steps: {:#?}", net.trace);
    }
    assert!((5..55).contains(&installed_before_crash), "{installed_before_crash} of 60");
}

#[test]
fn another_leader_may_take_over_meanwhile() {
    let mut net = one_far_behind();
    forget(&mut net, 2, Index(11));
    until_offered(&mut net);
    while net.deliver() {}
    net.iterate(3);
    net.isolated = vec![1];
    beat(&mut net, 40);
    let leader = net.leader();
    assert!(leader.is_some_and(|leader| leader != 1), "{leader:?} leads: {:#?}", net.trace);
    assert!(has(&net, "3 installed 11/6"), "{:#?}", net.trace);
    net.isolated.clear();
    beat(&mut net, 10);
    assert_eq!(applied(&mut net, 3), applied(&mut net, 2));
}

#[test]
fn a_replica_that_is_added_later_begins_without_data() {
    let mut net = Net::new(5, DriverOptions::default());
    net.create(&[1, 2, 3]);
    [4, 5].into_iter().for_each(|id| net.create_on(id, &[]));
    net.settle();
    net.node(1).driver.campaign(GROUP);
    net.settle();
    net.propose(1, "a").expect("it leads");
    // They know no voters, so they elect no leader.
    net.node(4).driver.campaign(GROUP);
    beat(&mut net, 40);
    let status = net.node(4).driver.status(GROUP).expect("the group");
    assert_eq!((status.leader, status.last_index), (None, Index(0)));

    let change = |net: &mut Net, steps: &[MembershipStep]| {
        net.node(1).driver.propose_membership(GROUP, steps).expect("it leads");
        beat(net, 10);
    };
    change(&mut net, &[MembershipStep::Learner(ReplicaId(4))]);
    assert!(has(&net, "4 installed"), "{:#?}", net.trace);
    change(&mut net, &[MembershipStep::Voter(ReplicaId(4))]);
    net.crash(4);
    beat(&mut net, 4);
    net.node(1).driver.transfer_leader(GROUP, ReplicaId(4)).expect("it votes");
    beat(&mut net, 4);
    assert_eq!(net.leader(), Some(4));
    let mut voters = net.node(4).driver.membership(GROUP).expect("the group").voters.clone();
    voters.sort_unstable();
    assert_eq!(voters, [1, 2, 3, 4]);
}
