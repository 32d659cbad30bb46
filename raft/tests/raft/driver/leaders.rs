//! Reads that must not be stale, and transfers of leadership: who gets which response, and when.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use super::harness::{Net, GROUP};
use chronik_raft::driver::{DriverOptions, ReadError, TransferError};
use rt::local::oneshot::Receiver;
use wal::{GroupId, Index, ReplicaId};

fn net_of(voters: &[u64]) -> Net {
    let mut net = Net::new(voters.len() as u64, DriverOptions::default());
    net.create(voters);
    net
}

impl Net {
    /// Lets the replica on node 1 campaign, and win.
    pub fn elect_first(&mut self) {
        self.settle();
        self.node(1).driver.campaign(GROUP);
        self.settle();
        assert_eq!(self.leader(), Some(1));
    }
}

fn led_by_one() -> Net {
    let mut net = net_of(&[1, 2, 3]);
    net.elect_first();
    net
}

/// The response, if there is one yet.
fn response<T>(receiver: &mut Receiver<T>) -> Option<T> {
    match pin!(receiver).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(response) => Some(response.expect("every request is answered")),
        Poll::Pending => None,
    }
}

fn read(net: &mut Net, id: u64) -> Receiver<Result<Index, ReadError>> {
    net.node(id).driver.read_index(GROUP)
}

#[test]
fn a_sole_voter_responds_to_reads_once_it_knows_the_commit_index() {
    let mut net = net_of(&[1]);
    let mut early = read(&mut net, 1);
    assert_eq!(response(&mut early), Some(Err(ReadError::NotLeader { leader: None })));
    net.settle();
    net.propose(1, "a").expect("it leads");
    net.settle();
    assert_eq!(response(&mut read(&mut net, 1)), Some(Ok(Index(7))));
}

#[test]
fn one_round_serves_all_reads_that_wait_for_it() {
    let mut net = led_by_one();
    net.trace.clear();
    let (mut first, mut second) = (read(&mut net, 1), read(&mut net, 1));
    net.iterate(1);
    let mut third = read(&mut net, 1);
    assert_eq!((response(&mut first), response(&mut second)), (None, None));
    let asked = |net: &Net| net.trace.iter().filter(|line| line.contains("1->2 Heart")).count();
    assert_eq!(asked(&net), 1);
    net.settle();
    assert_eq!(response(&mut first), Some(Ok(Index(6))));
    assert_eq!(response(&mut second), Some(Ok(Index(6))));
    assert_eq!(response(&mut third), Some(Ok(Index(6))));
    assert_eq!(asked(&net), 2, "a later read waits for the next round");
}

#[test]
fn a_read_reflects_all_entries_committed_before_it() {
    let mut net = led_by_one();
    net.propose(1, "a").expect("it leads");
    // The other replicas commit the entry while the leader's own frame is not durable yet.
    net.iterate(1);
    net.node(1).journal.seal();
    while net.deliver() {}
    for id in [2, 3] {
        net.iterate(id);
        net.sync(id);
    }
    while net.deliver() {}
    let mut read = read(&mut net, 1);
    for _ in 0..3 {
        (1..=3).for_each(|id| net.iterate(id));
        while net.deliver() {}
    }
    assert_eq!(response(&mut read), None, "the leader's machine has not received entry 7");
    net.settle();
    assert_eq!(response(&mut read), Some(Ok(Index(7))));
}

#[test]
fn lost_messages_are_repeated_and_a_lost_leadership_is_an_error() {
    let mut net = led_by_one();
    let mut lost = read(&mut net, 1);
    net.iterate(1);
    net.links.clear();
    net.tick(1);
    net.tick(1);
    net.settle();
    assert_eq!(response(&mut lost), Some(Ok(Index(6))));

    net.isolated = vec![1];
    let mut stale = read(&mut net, 1);
    net.settle();
    assert_eq!(response(&mut stale), None);
    for _ in 0..40 {
        (1..=3).for_each(|id| net.tick(id));
        net.settle();
    }
    assert_eq!(response(&mut stale), Some(Err(ReadError::NotLeader { leader: None })));
    net.isolated.clear();
    net.tick(2);
    for _ in 0..40 {
        (1..=3).for_each(|id| net.tick(id));
        net.settle();
    }
    let leader = net.leader().map(ReplicaId);
    assert!(leader.is_some_and(|leader| leader != ReplicaId(1)));
    assert_eq!(response(&mut read(&mut net, 1)), Some(Err(ReadError::NotLeader { leader })));
    let nowhere = net.node(1).driver.read_index(GroupId(9));
    assert_eq!(response(&mut { nowhere }), Some(Err(ReadError::UnknownGroup)));
}

/// A new leader does not know the commit index before it has committed an entry of its own term.
#[test]
fn a_new_leader_responds_when_it_has_committed_in_its_term() {
    let mut net = led_by_one();
    net.propose(1, "a").expect("it leads");
    net.iterate(1);
    while net.deliver() {}
    for id in [2, 3] {
        net.iterate(id);
        net.sync(id);
    }
    net.links.clear();
    net.isolated = vec![1];
    net.node(2).driver.campaign(GROUP);
    let leads = |net: &Net| net.trace.iter().any(|line| line.starts_with("2 leads"));
    for _ in 0..200 {
        if leads(&net) {
            break;
        }
        for id in [2, 3] {
            net.tick(id);
            net.iterate(id);
            net.sync(id);
        }
        net.deliver();
    }
    let mut read = read(&mut net, 2);
    net.iterate(2);
    assert_eq!(response(&mut read), None);
    net.settle();
    let index = response(&mut read).expect("it has committed").expect("it leads");
    assert!(index >= Index(8), "{index}");
    assert!(net.committed_texts(2).contains(&(Index(7), "a".to_string())));
}

#[test]
fn a_transfer_reports_its_outcome() {
    let mut net = led_by_one();
    let transfer =
        |net: &mut Net, id: u64, to: u64| net.node(id).driver.transfer_leader(GROUP, ReplicaId(to));
    let mut given = transfer(&mut net, 1, 2).expect("it leads");
    assert!(matches!(transfer(&mut net, 1, 3), Err(TransferError::UnderWay)));
    net.settle();
    assert_eq!((response(&mut given), net.leader()), (Some(Ok(())), Some(2)));
    assert!(matches!(transfer(&mut net, 1, 2), Err(TransferError::Refused(_))));
    assert!(matches!(transfer(&mut net, 2, 9), Err(TransferError::NoVoter(ReplicaId(9)))));
    let mut own = transfer(&mut net, 2, 2).expect("it leads");
    assert_eq!(response(&mut own), Some(Ok(())));

    net.isolated = vec![3];
    let mut in_vain = transfer(&mut net, 2, 3).expect("it is a voter");
    net.settle();
    assert_eq!(response(&mut in_vain), None);
    for _ in 0..10 {
        net.tick(2);
        net.settle();
    }
    assert_eq!(response(&mut in_vain), Some(Err(TransferError::TimedOut)));
    net.propose(2, "a").expect("it still leads");
}

/// The other replicas still hear such a leader, so their election timeouts do not expire.
#[test]
fn a_leader_that_hears_nobody_asks_another_one_to_campaign() {
    for is_known in [true, false] {
        let mut net = led_by_one();
        net.deaf = vec![1];
        if is_known {
            net.node(1).driver.step_down_for_successor(GROUP);
            net.settle();
        }
        for _ in 0..20 {
            net.tick(1);
            net.settle();
        }
        assert!(net.leader().is_some_and(|leader| leader != 1), "{:?}", net.leader());
    }
}

#[test]
fn only_a_follower_that_acknowledges_new_entries_gets_fewer_heartbeats() {
    let mut net = net_of(&[1, 2, 3]);
    net.elect_first();
    // Counts the heartbeats for each follower in ten intervals.
    let heartbeats = |net: &mut Net, is_busy: bool| {
        net.trace.clear();
        for _ in 0..20 {
            if is_busy {
                net.propose(1, "a").expect("it still leads");
                net.settle();
            }
            [1, 2].into_iter().for_each(|id| net.tick(id));
            net.settle();
        }
        let count = |start| net.trace.iter().filter(|line| line.starts_with(start)).count();
        (count("1->2 Heartbeat "), count("1->3 Heartbeat "))
    };
    assert_eq!(heartbeats(&mut net, false), (10, 10));
    // Each check of the quorum forgets who was active, so the heartbeat of that tick is sent.
    assert_eq!(heartbeats(&mut net, true), (2, 2));
    net.isolated = vec![3];
    assert_eq!(heartbeats(&mut net, true), (2, 10));
}

#[test]
fn a_fenced_replica_gets_no_call_from_an_earlier_iteration() {
    let calls = |is_fenced: bool| {
        let mut net = net_of(&[1, 2, 3]);
        net.elect_first();
        let node = net.node(1);
        node.driver.step_down_for_successor(GROUP);
        node.driver.iterate(&mut node.journal).expect("the journal works");
        if is_fenced {
            node.driver.fence(super::harness::owner(1), "a test".to_owned());
        }
        node.driver.take_effects().calls.len()
    };
    assert_eq!((calls(false), calls(true)), (1, 0));
}
