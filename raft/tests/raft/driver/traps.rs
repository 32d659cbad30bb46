//! One test for each situation in which raft-rs panics or behaves unexpectedly, and for promises of
//! the driver that a scenario does not show well. Logs and links are in memory.

use std::rc::Rc;

use super::harness::{owner, Net, Recorder, GROUP};
use bytes::Bytes;
use chronik_raft::driver::{
    Driver, DriverOptions, JournalError, MachineRef, MembershipError, MembershipStep, OpenError,
    Opened, ProposeError,
};
use chronik_raft::eraftpb::{Message, MessageType};
use chronik_raft::transport::Incoming;
use chronik_raft::{decode_checkpoint, Descriptor, EntryKind, Payload, Proposal, REPLICAS_MAX};
use wal::{GroupId, Index, Owner, ReplicaId, Term};

fn machine() -> MachineRef {
    Rc::<std::cell::RefCell<Recorder>>::default()
}

/// A group whose only voter leads. All its records are durable; entry 6 is its first.
fn one_voter(options: DriverOptions) -> Net {
    let mut net = Net::new(1, options);
    net.create(&[1]);
    net.settle();
    assert_eq!(net.leader(), Some(1));
    net
}

fn three_voters() -> Net {
    let mut net = Net::new(3, DriverOptions::default());
    net.create(&[1, 2, 3]);
    net.elect_first();
    net
}

/// The leader's heartbeat tells followers what is committed.
fn heartbeat(net: &mut Net) {
    net.tick(1);
    net.tick(1);
    net.settle();
}

fn data(payload: &[Bytes]) -> Proposal<'_> {
    Proposal { kind: EntryKind::Data, descriptor: Descriptor::default(), payload }
}

fn message(kind: MessageType, from: u64, to: u64) -> Message {
    Message { msg_type: kind as i32, from, to, term: 6, ..Message::default() }
}

fn receive(net: &mut Net, message: Message) {
    let payloads = vec![Bytes::new(); message.entries.len()];
    let to = message.to;
    net.node(to).driver.receive(Incoming { group: GROUP, message, payloads }, None);
}

#[test]
fn all_sole_voters_campaign_in_one_frame() {
    let mut net = Net::new(1, DriverOptions::default());
    let node = net.node(1);
    for group in 1..=100 {
        let owner = Owner { group: GroupId(group), replica: ReplicaId(1) };
        let start = (Index(5), Term(5));
        let replicas = [ReplicaId(1)];
        node.driver
            .create(&mut node.journal, owner, &replicas, start, machine())
            .expect("a new group");
    }
    net.iterate(1);
    assert!(net.sync(1));
    net.iterate(1);
    assert!(!net.sync(1), "one frame was enough");
    for group in 1..=100 {
        let status = net.node(1).driver.status(GroupId(group)).expect("the group");
        assert!(status.is_leader);
        assert_eq!((status.commit, status.applied), (Index(6), Index(6)));
    }
    assert!(!net.node(1).driver.is_ticking(), "a sole voter that leads needs no ticks");
}

#[test]
fn an_idle_group_causes_no_work() {
    let mut net = one_voter(DriverOptions::default());
    assert!(!net.node(1).driver.is_ready());
    for _ in 0..100 {
        net.tick(1);
    }
    assert!(!net.node(1).driver.is_ready());
    assert!(net.node(1).driver.take_effects().is_empty());
}

#[test]
fn the_payload_is_a_slice_of_the_durable_frame() {
    let mut net = one_voter(DriverOptions::default());
    net.propose(1, "a").expect("it leads");
    net.propose(1, "b").expect("it leads");
    net.settle();
    let machine = net.node(1).machine.clone();
    let machine = machine.borrow();
    let [.., a, b] = &machine.committed[..] else { panic!("two entries") };
    let (Payload::Bytes(a), Payload::Bytes(b)) = (&a.payload, &b.payload) else {
        panic!("in memory")
    };
    assert_eq!((&a[..], &b[..]), (&b"a"[..], &b"b"[..]));
    // Both are in one frame, with only a descriptor between them.
    assert_eq!(b.as_ptr() as usize - a.as_ptr() as usize, 33);
}

#[test]
fn proposals_are_refused_where_raft_would_panic_or_forward() {
    let mut net = three_voters();
    let payload = [Bytes::from_static(b"x")];
    let refused = net.node(2).driver.propose(GROUP, &data(&payload));
    assert_eq!(refused, Err(ProposeError::NotLeader { leader: Some(ReplicaId(1)) }));
    let refused = net.node(2).driver.propose(GroupId(9), &data(&payload));
    assert_eq!(refused, Err(ProposeError::UnknownGroup));

    // The leader has just received a higher term, before any iteration.
    receive(&mut net, Message { term: 7, ..message(MessageType::MsgHeartbeat, 2, 1) });
    let refused = net.node(1).driver.propose(GROUP, &data(&payload));
    assert!(matches!(refused, Err(ProposeError::NotLeader { .. })), "{refused:?}");
}

#[test]
fn uncommitted_bytes_are_limited_but_one_entry_always_fits() {
    let options = DriverOptions { uncommitted_max_bytes: 10, ..DriverOptions::default() };
    let mut net = one_voter(options);
    net.propose(1, "larger than ten bytes").expect("the first entry is always accepted");
    let refused = Err(ProposeError::TooMuchUncommitted.to_string());
    assert_eq!(net.propose(1, "x"), refused, "the limit is reached");
    net.iterate(1);
    assert_eq!(net.propose(1, "x"), refused, "the entry is written and not committed");
    net.settle();
    net.propose(1, "12345").expect("committed");
    net.propose(1, "67890").expect("exactly at the limit");
    assert_eq!(net.propose(1, "x"), refused, "above the limit");
    net.settle();
    assert_eq!(net.node(1).driver.status(GROUP).expect("the group").uncommitted_bytes, 0);
}

#[test]
fn an_entry_that_no_record_can_hold_is_refused() {
    let options = DriverOptions { entry_max_bytes: 4, ..DriverOptions::default() };
    let mut net = one_voter(options);
    net.propose(1, "1234").expect("fits");
    assert_eq!(net.propose(1, "12345"), Err(ProposeError::TooLarge.to_string()));
    // The log of another replica has shorter records.
    net.node(1).driver.limit_proposals(3);
    assert_eq!(net.propose(1, "1234"), Err(ProposeError::TooLarge.to_string()));
    let steps: Vec<_> = (2..40).map(|id| MembershipStep::Learner(ReplicaId(id))).collect();
    let refused = net.node(1).driver.propose_membership(GROUP, &steps);
    assert_eq!(refused, Err(MembershipError::TooManySteps));
}

#[test]
fn a_membership_that_no_record_can_hold_is_refused() {
    let mut net = Net::new(1, DriverOptions::default());
    let many: Vec<ReplicaId> = (1..=REPLICAS_MAX as u64 + 1).map(ReplicaId).collect();
    let at = (Index(5), Term(5));
    let node = net.node(1);
    let created = node.driver.create(&mut node.journal, owner(1), &many, at, machine());
    assert_eq!(created, Err(OpenError::TooManyReplicas(many.len())));
    let created = node.driver.create(&mut node.journal, owner(1), &many[1..], at, machine());
    created.expect("the maximum number of voters is allowed");

    let mut net = one_voter(DriverOptions::default());
    let mut replicas = 1;
    loop {
        let learner = MembershipStep::Learner(ReplicaId(replicas + 1));
        match net.node(1).driver.propose_membership(GROUP, &[learner]) {
            Ok(_) => replicas += 1,
            Err(refused) => {
                assert_eq!(refused, MembershipError::TooManyReplicas);
                break;
            }
        }
        net.settle();
    }
    assert_eq!(replicas, REPLICAS_MAX as u64);
}

/// The peer's log allows longer records than this one.
#[test]
fn an_entry_of_a_peer_that_no_record_can_hold_is_refused() {
    let mut net = three_voters();
    net.node(2).driver = Driver::new(
        DriverOptions { entry_max_bytes: 4, ..DriverOptions::default() },
        Box::new(|| 7),
    );
    let replica = net.node(2).journal.recovered(owner(2));
    net.node(2).driver.open(owner(2), &replica, machine()).expect("it is undamaged");
    net.propose(1, "longer than four").expect("it leads");
    net.settle();
    heartbeat(&mut net);
    let last_index =
        |net: &mut Net, node| net.node(node).driver.status(GROUP).expect("the group").last_index;
    assert_eq!(last_index(&mut net, 3), Index(7));
    assert_eq!(last_index(&mut net, 2), Index(6));
}

struct NoSpace;

impl chronik_raft::Staging for NoSpace {
    fn min_bytes(&self) -> u32 {
        4
    }

    fn would_place(&self, _: &chronik_raft::Appending<'_>) -> bool {
        false
    }

    fn place(&self, _: &chronik_raft::Appending<'_>, _: &[Bytes]) -> Option<chronik_raft::Staged> {
        None
    }

    fn truncated(&self, _: Index) {}

    fn read(&self, _: Index, _: wal::Location, _: wal::Pointer) -> chronik_raft::PayloadRead {
        unreachable!("nothing is staged")
    }
}

/// The records of node 2 hold payloads of four bytes.
fn with_short_records() -> Net {
    let mut net = three_voters();
    let options = DriverOptions { entry_max_bytes: 4, ..DriverOptions::default() };
    net.node(2).driver = Driver::new(options, Box::new(|| 7));
    let replica = net.node(2).journal.recovered(owner(2));
    net.node(2).driver.open(owner(2), &replica, machine()).expect("it is undamaged");
    net.node(2).driver.set_staging(GROUP, std::rc::Rc::new(NoSpace));
    net
}

/// Sends node 2 an entry that follows one of term 6.
fn append(
    net: &mut Net,
    (leader, term): (u64, u64),
    (index, entry_term): (u64, u64),
    payload: &'static [u8],
) {
    let descriptor = Descriptor { length: payload.len() as u32, ..Descriptor::default() };
    let body = chronik_raft::body_of(EntryKind::Data, &descriptor, payload);
    let data = body.slice(..chronik_raft::DESCRIPTOR_BYTES);
    let entry =
        chronik_raft::eraftpb::Entry { index, term: entry_term, data, ..Default::default() };
    let sent = message(MessageType::MsgAppend, leader, 2);
    let message = Message { term, index: index - 1, log_term: 6, entries: vec![entry], ..sent };
    let payloads = vec![Bytes::from_static(payload)];
    net.node(2).driver.receive(Incoming { group: GROUP, message, payloads }, None);
    net.iterate(2);
}

/// raft-rs learns only of the last entry of a write, which is gone here.
#[test]
fn a_follower_can_lead_after_a_truncation_within_an_unfinished_write() {
    let mut net = with_short_records();
    append(&mut net, (1, 6), (7, 6), b"a");
    append(&mut net, (1, 6), (8, 6), b"b");
    append(&mut net, (3, 7), (8, 7), b"longer than four");
    while net.sync(2) {}
    net.links.clear();
    receive(&mut net, Message { term: 7, ..message(MessageType::MsgTimeoutNow, 3, 2) });
    net.settle();
    assert_eq!(net.leader(), Some(2));
}

/// After a crash between the second and the third write, the log would have the other entry.
#[test]
fn an_entry_that_was_replaced_and_restored_is_durable_only_with_its_last_write() {
    let mut net = three_voters();
    for (leader, entry_term) in [((1, 6), 6), ((3, 7), 7), ((1, 8), 6)] {
        append(&mut net, leader, (7, entry_term), b"a");
        assert!(net.node(2).journal.seal());
    }
    receive(&mut net, Message { term: 8, commit: 7, ..message(MessageType::MsgHeartbeat, 1, 2) });
    let applied = [(); 3].map(|()| {
        assert!(net.sync(2));
        net.iterate(2);
        net.node(2).driver.status(GROUP).expect("the group").applied.0
    });
    assert_eq!(applied, [6, 6, 7]);
}

/// Nothing is staged before a truncation is durable, so the truncation must not wait for the entry.
#[test]
fn an_entry_in_the_place_of_an_oversized_one_is_truncated_first() {
    let mut net = with_short_records();
    // Gives the last index in memory, and the terms of the entries after index 6 on disk.
    let mut append = |leader: u64, term: u64, entry_term: u64, payload: &'static [u8]| {
        append(&mut net, (leader, term), (7, entry_term), payload);
        while net.sync(2) {}
        let stored = net.node(2).journal.recovered(owner(2)).entries;
        let terms = stored.iter().filter(|it| it.index > Index(6)).map(|it| it.term.0);
        (net.node(2).driver.status(GROUP).expect("the group").last_index.0, Vec::from_iter(terms))
    };
    assert_eq!(append(3, 8, 8, b"new"), (7, vec![8]));
    assert_eq!(append(1, 7, 6, b"of a leader that was replaced"), (7, vec![8]));
    assert_eq!(append(1, 9, 6, b"longer than four"), (6, vec![]));
    assert_eq!(append(1, 9, 6, b"longer than four"), (6, vec![]), "there is no room yet");
    assert_eq!(append(3, 10, 10, b"next"), (7, vec![10]));
}

/// raft-rs panics on these messages, and a peer must not be able to cause that.
#[test]
fn messages_with_an_index_beyond_the_log_are_refused() {
    let mut net = three_voters();
    receive(&mut net, Message { commit: 999, ..message(MessageType::MsgHeartbeat, 1, 2) });
    let append = Message { index: 6, log_term: 1, ..message(MessageType::MsgAppend, 1, 2) };
    receive(&mut net, append);
    receive(&mut net, Message { index: 999, ..message(MessageType::MsgAppendResponse, 2, 1) });
    net.settle();
    let status = net.node(2).driver.status(GROUP).expect("the group");
    assert_eq!((status.last_index, status.leader), (Index(6), Some(ReplicaId(1))));
    net.propose(1, "a").expect("it leads");
    net.settle();
    heartbeat(&mut net);
    assert_eq!(net.committed_texts(2), [(Index(7), "a".to_string())]);
}

#[test]
fn messages_for_another_replica_are_dropped() {
    let mut net = three_voters();
    let other = Message { term: 99, ..message(MessageType::MsgHeartbeat, 1, 77) };
    net.node(2).driver.receive(Incoming { group: GROUP, message: other, payloads: vec![] }, None);
    net.settle();
    assert_eq!(net.node(2).driver.status(GROUP).expect("the group").term, Term(6));
}

/// The entry was proposed, and a new leader's entry replaced it before any iteration. The proposer is
/// told.
#[test]
fn a_proposal_that_never_reached_the_log_is_truncated() {
    let mut net = three_voters();
    let (index, _) = net.propose(1, "lost").expect("it leads");
    let empty = chronik_raft::eraftpb::Entry { index: 7, term: 7, ..Default::default() };
    let append = Message {
        term: 7,
        index: 6,
        log_term: 6,
        entries: vec![empty],
        ..message(MessageType::MsgAppend, 2, 1)
    };
    receive(&mut net, append);
    net.iterate(1);
    assert_eq!(net.node(1).machine.borrow().truncations, [index]);
}

#[test]
fn a_fenced_replica_takes_no_part() {
    let mut net = three_voters();
    net.propose(1, "a").expect("it leads");
    net.settle();
    let node = net.node(2);
    let mut replica = node.journal.recovered(owner(2));
    replica.entries.pop();
    replica.hard_state.commit = Index(7);
    let mut fresh = Net::new(1, DriverOptions::default());
    let opened = fresh.node(1).driver.open(owner(2), &replica, machine());
    assert!(matches!(opened, Ok(Opened::Fenced(_))), "{opened:?}");
    fresh.node(1).driver.campaign(GROUP);
    let vote =
        Message { term: 9, index: 99, log_term: 9, ..message(MessageType::MsgRequestVote, 1, 2) };
    fresh.node(1).driver.receive(Incoming { group: GROUP, message: vote, payloads: vec![] }, None);
    fresh.settle();
    assert!(fresh.links.is_empty() && fresh.trace.is_empty(), "{:?}", fresh.trace);
    let payload = [Bytes::from_static(b"x")];
    let refused = fresh.node(1).driver.propose(GROUP, &data(&payload));
    assert_eq!(refused, Err(ProposeError::Fenced));
    assert!(fresh.node(1).driver.status(GROUP).is_some_and(|status| status.fence.is_some()));
}

#[test]
fn a_checkpoint_carries_the_application_and_what_raft_needs() {
    let mut net = one_voter(DriverOptions::default());
    net.propose(1, "a").expect("it leads");
    net.settle();
    let node = net.node(1);
    let at = (Index(7), Term(6));
    node.driver.checkpoint(&mut node.journal, GROUP, at, b"application").expect("written");
    net.settle();
    assert_eq!(net.node(1).driver.status(GROUP).expect("the group").entries_in_memory, 0);
    let (index, _, body) = net.node(1).journal.recovered(owner(1)).checkpoint.expect("durable");
    let (head, application) = decode_checkpoint(&body).expect("our own");
    assert_eq!((index, &application[..]), (Index(7), &b"application"[..]));
    assert_eq!((head.hard_state.term, head.hard_state.vote), (Term(6), ReplicaId(1)));
    assert_eq!(head.membership.voters, [1]);
    // The replica recovers from the checkpoint alone.
    assert_eq!(net.crash(1), [Ok(Opened::Running)]);
    let early = ProposeError::NotLeader { leader: None }.to_string();
    assert_eq!(net.propose(1, "early"), Err(early), "not before its term is durable");
    net.settle();
    net.propose(1, "b").expect("it leads again");
    net.settle();
    assert_eq!(net.committed_texts(1), [(Index(9), "b".to_string())]);
}

#[test]
fn a_group_exists_once_and_a_removed_replica_stays_removed() {
    let mut net = one_voter(DriverOptions::default());
    let node = net.node(1);
    let start = (Index(5), Term(5));
    let again = node.driver.create(&mut node.journal, owner(1), &[ReplicaId(1)], start, machine());
    assert_eq!(again, Err(OpenError::Exists(owner(1))));
    let other = Owner { replica: ReplicaId(2), ..owner(1) };
    assert_eq!(node.driver.remove(&mut node.journal, other), Ok(None));
    assert!(matches!(node.driver.remove(&mut node.journal, owner(1)), Ok(Some(_))));
    assert_eq!(node.driver.status(GROUP), None);
    net.settle();
    assert_eq!(net.crash(1), [Err(OpenError::Removed(owner(1)).to_string())]);
}

#[test]
fn a_failed_journal_ends_the_iteration() {
    let mut net = one_voter(DriverOptions::default());
    net.propose(1, "a").expect("it leads");
    let node = net.node(1);
    node.journal.failed = true;
    let failed = JournalError::Failed("the test broke it".into());
    assert_eq!(node.driver.iterate(&mut node.journal), Err(failed));
}

/// Append messages are limited by the length of their payloads, which raft-rs does not know.
#[test]
fn large_payloads_are_spread_over_messages() {
    let options = DriverOptions { message_max_bytes: 1000, ..DriverOptions::default() };
    let mut net = Net::new(3, options);
    net.create(&[1, 2, 3]);
    net.settle();
    net.node(1).driver.campaign(GROUP);
    net.settle();
    let payloads = ["12345678", "9", "abcdefgh", "0123456789012"].map(|it| it.repeat(100));
    for payload in &payloads {
        net.propose(1, payload).expect("it leads");
    }
    net.trace.clear();
    net.iterate(1);
    let sent: Vec<&String> = net.trace.iter().filter(|line| line.starts_with("1->2")).collect();
    assert_eq!(
        sent,
        [
            "1->2 Append term 6 after 6/6 [7/6 8/6] commit 6",
            "1->2 Append term 6 after 8/6 [9/6] commit 6",
            "1->2 Append term 6 after 9/6 [10/6] commit 6",
        ]
    );
    net.settle();
    heartbeat(&mut net);
    let committed = (7..).map(Index).zip(payloads);
    assert_eq!(net.committed_texts(3), committed.collect::<Vec<_>>());
}
