//! Limits in bytes, and leaders whose disks do not respond.

use super::harness::{Net, GROUP};
use chronik_raft::driver::{DriverOptions, MembershipStep, ProposeError};
use wal::{Index, ReplicaId};

fn led_by_one(options: DriverOptions) -> Net {
    let mut net = Net::new(3, options);
    net.create(&[1, 2, 3]);
    net.elect_first();
    net.trace.clear();
    net
}

/// The number of entries that were sent to a follower.
fn sent(net: &Net, to: u64) -> usize {
    let start = format!("1->{to} Append");
    let entries = |line: &String| {
        let (_, rest) = line.strip_prefix(&start)?.split_once('[')?;
        Some(rest.split_once(']')?.0.split_whitespace().count())
    };
    net.trace.iter().filter_map(entries).sum()
}

#[test]
fn the_proposals_of_an_iteration_count_as_one_message_in_flight() {
    let mut net = led_by_one(DriverOptions::default());
    for _ in 0..3 {
        for _ in 0..50 {
            net.propose(1, "a").expect("it leads");
        }
        net.iterate(1);
    }
    assert_eq!((sent(&net, 2), sent(&net, 3)), (150, 150));
}

#[test]
fn the_bytes_in_flight_to_a_follower_are_limited() {
    let options = DriverOptions {
        message_max_bytes: 10,
        in_flight_max_bytes: 40,
        ..DriverOptions::default()
    };
    let mut net = led_by_one(options);
    net.isolated = vec![3];
    for _ in 0..20 {
        net.propose(1, "0123456789").expect("it leads");
        net.settle();
    }
    let (to_two, to_three) = (sent(&net, 2), sent(&net, 3));
    assert!(to_two >= 20, "{to_two}");
    assert!((4..=6).contains(&to_three), "{to_three} entries of 10 bytes: {:#?}", net.trace);
    net.isolated.clear();
    for _ in 0..40 {
        net.tick(1);
        net.settle();
    }
    assert_eq!(net.committed_texts(3).len(), 20);
}

#[test]
fn a_shard_at_its_limit_sends_one_message_at_a_time() {
    let options = DriverOptions {
        message_max_bytes: 10,
        shard_in_flight_max_bytes: 0,
        ..DriverOptions::default()
    };
    let mut net = led_by_one(options);
    net.isolated = vec![3];
    for _ in 0..20 {
        net.propose(1, "0123456789").expect("it leads");
        net.settle();
    }
    assert!(sent(&net, 3) <= 2, "{:#?}", net.trace);
    net.checkpoint(1, Index(26));
    net.settle();
    net.isolated.clear();
    for _ in 0..60 {
        net.tick(1);
        net.settle();
    }
    assert_eq!(net.committed_texts(3).len(), 20);
}

#[test]
fn the_uncommitted_bytes_of_a_shard_are_limited() {
    let options = DriverOptions { shard_uncommitted_max_bytes: 10, ..DriverOptions::default() };
    let mut net = led_by_one(options);
    net.propose(1, "larger than ten bytes").expect("the first of a group always fits");
    let refused = net.propose(1, "x").expect_err("the shard has reached its limit");
    assert_eq!(refused, ProposeError::TooMuchUncommitted.to_string());
    net.settle();
    net.propose(1, "x").expect("all is committed");
}

#[test]
fn a_follower_takes_no_records_while_too_many_wait_for_its_disk() {
    let mut net = led_by_one(DriverOptions { memory_max_bytes: 20, ..DriverOptions::default() });
    net.propose(1, "more than ten bytes").expect("it leads");
    net.iterate(1);
    while net.deliver() {}
    net.iterate(2);
    assert!(!net.node(2).driver.has_space_to_follow(GROUP, 1));
    net.settle();
    assert!(net.node(2).driver.has_space_to_follow(GROUP, 1));
}

#[test]
fn payloads_are_released_when_all_replicas_have_them() {
    let mut net = Net::new(4, DriverOptions::default());
    (1..=4).for_each(|id| net.create_on(id, &[1, 2, 3]));
    net.settle();
    net.node(1).driver.campaign(GROUP);
    net.settle();
    for payload in ["a", "b"] {
        net.propose(1, payload).expect("it leads");
        net.settle();
    }
    assert_eq!(net.read_to_send, 0);
    let steps = [MembershipStep::Learner(ReplicaId(4))];
    net.node(1).driver.propose_membership(GROUP, &steps).expect("it leads");
    for _ in 0..8 {
        net.tick(1);
        net.settle();
    }
    assert_eq!((net.committed_texts(4).len(), net.read_to_send), (2, 2));
}

/// Each payload keeps a whole frame of the log in memory, and a replica may be away for days.
#[test]
fn payloads_are_not_kept_for_a_replica_that_is_away() {
    // With the second options the group quiesces before an election timeout has passed.
    let quiescing =
        DriverOptions { quiesce_ticks: 2, election_ticks: 100, ..DriverOptions::default() };
    for options in [DriverOptions::default(), quiescing] {
        let mut net = led_by_one(options);
        net.node(1).driver.note_absences(|_, other| other == ReplicaId(3));
        net.isolated = vec![3];
        net.propose(1, "a").expect("it leads");
        for _ in 0..20 {
            net.tick(1);
            net.settle();
        }
        assert_eq!(net.node(1).driver.is_quiesced(GROUP), options.quiesce_ticks > 0);
        assert_eq!(net.read_to_send, 0);
        net.isolated.clear();
        net.node(1).driver.wake_all();
        for _ in 0..20 {
            net.tick(1);
            net.settle();
        }
        assert_eq!((net.committed_texts(3).len(), net.read_to_send), (1, 1));
    }
}

#[test]
fn a_leader_whose_disk_hangs_transfers_its_leadership() {
    let mut net = led_by_one(DriverOptions::default());
    net.node(1).driver.set_stalled(true);
    assert_eq!(net.propose(1, "x"), Err(ProposeError::Stalled.to_string()));
    // From here on, no frame of node 1 becomes durable.
    for _ in 0..10 {
        net.iterate(1);
        while net.deliver() {}
        for id in [2, 3] {
            net.iterate(id);
            net.sync(id);
        }
    }
    assert!(matches!(net.leader(), Some(2 | 3)), "{:#?}", net.trace);
}

#[test]
fn a_leader_whose_disk_hangs_sends_no_heartbeats() {
    let mut net = led_by_one(DriverOptions::default());
    // There is no replica that could take over.
    net.isolated = vec![1];
    for _ in 0..10 {
        net.tick(1);
        net.settle();
    }
    net.node(1).driver.set_stalled(true);
    net.isolated.clear();
    net.trace.clear();
    for _ in 0..40 {
        (1..=3).for_each(|id| net.tick(id));
        (1..=3).for_each(|id| net.iterate(id));
        while net.deliver() {}
        for id in [2, 3] {
            net.sync(id);
        }
    }
    assert!(!net.trace.iter().any(|line| line.contains("1->") && line.contains("Heartbeat term")));
    let leader = net.leader().map(ReplicaId);
    assert!(leader.is_some_and(|leader| leader != ReplicaId(1)), "{:#?}", net.trace);
}

/// No other replica could accept its records.
#[test]
fn a_sole_voter_whose_disk_hangs_waits_for_it() {
    let mut net = Net::new(1, DriverOptions::default());
    net.create(&[1]);
    net.settle();
    net.node(1).driver.set_stalled(true);
    net.propose(1, "x").expect("it leads");
    net.settle();
    assert_eq!(net.committed_texts(1), [(Index(7), "x".to_string())]);
}
