//! Followers that lack entries which the leader's checkpoint has passed: the leader reads them from
//! its archive.

use super::harness::{Net, GROUP};
use chronik_raft::driver::DriverOptions;
use wal::{Index, ReplicaId};

/// Node 1 leads and has committed entries 7 to 9; node 3 has received none of them.
fn one_behind(options: DriverOptions) -> Net {
    let mut net = Net::new(3, options);
    net.create(&[1, 2, 3]);
    net.settle();
    net.node(1).driver.campaign(GROUP);
    net.settle();
    net.isolated = vec![3];
    for payload in ["a", "b", "c"] {
        net.propose(1, payload).expect("it leads");
        net.settle();
    }
    net.isolated.clear();
    net.trace.clear();
    net
}

fn has_all(net: &mut Net, id: u64) -> bool {
    let texts = net.committed_texts(id);
    let texts: Vec<(u64, &str)> = texts.iter().map(|(index, text)| (index.0, &text[..])).collect();
    texts == [(7, "a"), (8, "b"), (9, "c")]
}

/// Lets the leader send heartbeats, and handles all messages that follow.
fn beat(net: &mut Net) {
    for _ in 0..4 {
        net.tick(1);
        net.settle();
    }
}

#[test]
fn a_checkpoint_may_pass_entries_of_a_message_that_is_not_sent_yet() {
    let mut net = one_behind(DriverOptions::default());
    // Node 3 responds to a heartbeat and then rejects an append, so raft-rs creates one from entry 7
    // on.
    net.tick(1);
    net.tick(1);
    for _ in 0..2 {
        net.iterate(1);
        while net.deliver() {}
        net.iterate(3);
        while net.deliver() {}
    }
    net.checkpoint(1, Index(9));
    assert!(net.sync(1), "the checkpoint is durable before the append is sent");
    net.iterate(1);
    let sent = net.trace.iter().any(|line| line.contains("1->3 Append term 6 after 6/6 [7/6"));
    assert!(sent, "{:#?}", net.trace);
    assert_eq!(net.node(1).driver.status(GROUP).map(|status| status.entries_in_memory), Some(0));
    beat(&mut net);
    assert!(has_all(&mut net, 3));
}

#[test]
fn a_follower_is_sent_entries_below_the_checkpoint() {
    let mut net = one_behind(DriverOptions { message_max_bytes: 1, ..DriverOptions::default() });
    net.checkpoint(1, Index(8));
    net.settle();
    net.checkpoint(1, Index(9));
    net.settle();
    beat(&mut net);
    assert!(has_all(&mut net, 3));
    let read = net.trace.iter().filter(|line| line.starts_with("1 reads back")).count();
    assert_eq!(read, 3, "each message needs one read of the archive: {:#?}", net.trace);
}

#[test]
fn a_leader_knows_all_terms_after_a_restart() {
    let mut net = one_behind(DriverOptions::default());
    net.checkpoint(1, Index(9));
    net.settle();
    net.crash(1);
    for _ in 0..40 {
        [1, 2].into_iter().for_each(|id| net.tick(id));
        net.settle();
    }
    net.node(2).driver.transfer_leader(GROUP, ReplicaId(1)).expect("it can");
    net.settle();
    assert_eq!(net.leader(), Some(1));
    beat(&mut net);
    assert!(has_all(&mut net, 3));
}

/// Lets nodes 1 and 2 lead in turn, for so many terms.
fn change_leaders(net: &mut Net, times: usize) {
    for to in [2, 1].into_iter().cycle().take(times) {
        net.node(3 - to).driver.transfer_leader(GROUP, ReplicaId(to)).expect("it can");
        net.settle();
        assert_eq!(net.leader(), Some(to));
    }
}

#[test]
fn a_leader_finds_more_terms_in_its_archive_than_a_checkpoint_names() {
    let mut net = one_behind(DriverOptions::default());
    net.isolated = vec![3];
    change_leaders(&mut net, 300);
    beat(&mut net);
    let last = net.node(1).driver.status(GROUP).map(|status| status.last_index);
    [1, 2].into_iter().for_each(|id| net.checkpoint(id, last.expect("it runs")));
    net.settle();
    for id in [1, 2] {
        net.crash(id);
    }
    net.isolated.clear();
    for _ in 0..60 {
        [1, 2, 3].into_iter().for_each(|id| net.tick(id));
        net.settle();
    }
    assert!(has_all(&mut net, 3));
    let read = net.trace.iter().filter(|line| line.ends_with("reads terms")).count();
    assert_eq!(read, 1, "the list is complete from then on");
    assert!(!net.trace.iter().any(|line| line.contains("Snapshot")), "it lacks entries only");
}
