//! Groups that change their protocol. `tests/differential` compares the usual steps with Apache Kafka.

use bytes::Bytes;

use super::consumers::heartbeat;
use super::Harness;
use crate::consumer_groups::consumer_protocol::{JOIN, LEAVE};
use crate::consumer_groups::coordinator::GroupsConfig;
use crate::consumer_groups::subscription;
use crate::consumer_groups::types::*;
use crate::wire::Writer;

const ALL: [i32; 7] = [0, 1, 2, 3, 4, 5, 6];

/// The JoinGroup of a cooperative member of `g` that reads `t` and owns these partitions of it.
pub(super) fn join(member_id: &str, owned: &[i32]) -> Join {
    let mut out = Writer::new();
    out.i16(1);
    out.raw(&subscription::encode(&["t"])[2..]);
    out.count(1);
    out.string("t");
    out.count(owned.len());
    owned.iter().for_each(|number| out.i32(*number));
    Join {
        group: "g".to_owned(),
        member_id: member_id.to_owned(),
        instance_id: None,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("cooperative-sticky".to_owned(), out.finish())],
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        member_id_required: false,
        can_skip_assignment: true,
    }
}

fn assignment(numbers: &[i32]) -> Bytes {
    subscription::assignment(&[], &vec![("t".to_owned(), numbers.to_vec())])
}

impl Harness {
    /// Sends a JoinGroup that gets a response at once.
    pub(super) fn join(&mut self, request: Join) -> JoinResponse {
        self.coordinator.join(self.now(), Token(0), request);
        match self.settle().responses.pop() {
            Some(Response::Join(_, response)) => response,
            other => panic!("the join is answered with {other:?}"),
        }
    }

    /// Makes `g` a stable classic group of one member, and returns its id.
    fn classic(&mut self, owned: &[i32], assigned: &[i32]) -> String {
        let JoinResponse { member_id, generation, .. } = self.join(join("", owned));
        let request = Sync {
            group: "g".to_owned(),
            generation,
            member_id: member_id.clone(),
            instance_id: None,
            protocol_type: None,
            protocol: None,
            assignments: vec![(member_id.clone(), assignment(assigned))],
        };
        self.coordinator.sync(self.now(), Token(1), request);
        self.settle();
        member_id
    }

    /// The numbers of the partitions that each member holds, in the order of the member ids.
    fn held(&self) -> Vec<Vec<i32>> {
        let members = self.coordinator.describe_consumers("g").unwrap().members;
        members.iter().map(|it| it.assigned.iter().map(|(_, number)| *number).collect()).collect()
    }
}

#[test]
fn an_upgrade_waits_for_a_cooperative_member_that_is_revoking() {
    let mut harness = Harness::new(GroupsConfig::default());
    let old = harness.classic(&ALL, &ALL[..4]);
    let joined = harness.send(heartbeat("new", JOIN)).unwrap();
    assert_eq!(joined.assignment.unwrap().len(), 0, "two owners");
    assert_eq!(harness.join(join(&old, &ALL[..4])).error, None);
    harness.send(heartbeat("new", joined.epoch)).unwrap();
    assert_eq!(harness.held(), [&ALL[..4], &ALL[4..]]);
}

#[test]
fn partitions_that_are_revoked_during_an_upgrade_get_an_owner() {
    let mut harness = Harness::new(GroupsConfig::default());
    let old = harness.classic(&ALL, &ALL[..4]);
    let mut idle = heartbeat("new", JOIN);
    idle.topics = Some([].into());
    harness.send(idle).unwrap();
    harness.join(join(&old, &ALL[..4]));
    assert_eq!(harness.held(), [&ALL[..], &[]]);
}

#[test]
fn an_upgrade_ignores_a_claim_to_the_partitions_of_another_member() {
    let mut harness = Harness::new(GroupsConfig::default());
    harness.classic(&[], &ALL);
    harness.coordinator.join(harness.now(), Token(2), join("", &[6]));
    harness.send(heartbeat("new", JOIN)).unwrap();
    assert_eq!(harness.held(), [&ALL[..], &[], &[]]);
}

#[test]
fn the_members_of_both_protocols_count_towards_the_size_of_a_group() {
    let mut harness = Harness::new(GroupsConfig::default());
    harness.set_batch_max_bytes(10_000);
    let large = |number: usize| {
        let mut request = heartbeat(&number.to_string(), JOIN);
        request.topics = Some(["t".repeat(9_000)].into());
        request
    };
    (0..8).for_each(|number| drop(harness.send(large(number)).unwrap()));
    assert_eq!(harness.send(large(8)), Err(GroupError::GroupMaxSizeReached));
    let refused = harness.join(join("", &[0; 2_000]));
    assert_eq!(refused.error, Some(GroupError::GroupMaxSizeReached));
    assert_eq!(harness.join(join("", &[])).error, None);
    // A member may need less, also if the group is above the limit.
    harness.set_batch_max_bytes(1_000);
    harness.send(heartbeat("0", JOIN)).unwrap();
}

#[test]
fn a_refused_heartbeat_creates_and_converts_no_group() {
    let mut config = GroupsConfig::default();
    config.consumer.max_size = 1;
    let mut harness = Harness::new(config);
    harness.set_batch_max_bytes(1_000);
    let mut large = heartbeat("new", JOIN);
    large.rack = Some("r".repeat(1_000));
    assert_eq!(harness.send(large), Err(GroupError::GroupTooLarge));
    assert_eq!((harness.settle(), harness.coordinator.list()), (Output::default(), Vec::new()));
    harness.classic(&[], &ALL);
    assert_eq!(harness.send(heartbeat("new", JOIN)), Err(GroupError::GroupMaxSizeReached));
    assert_eq!(
        (harness.settle(), harness.coordinator.list()[0].kind),
        (Output::default(), "classic")
    );
}

#[test]
fn a_refused_join_leaves_an_empty_consumer_group_as_it_is() {
    let mut harness = Harness::new(GroupsConfig::default());
    harness.send(heartbeat("gone", JOIN)).unwrap();
    harness.send(heartbeat("gone", LEAVE)).unwrap();
    let before = harness.live();
    assert_eq!(harness.join(join("unknown", &[])).error, Some(GroupError::UnknownMemberId));
    let without_protocols = harness.join(Join { protocols: Vec::new(), ..join("", &[]) });
    assert_eq!(without_protocols.error, Some(GroupError::InconsistentGroupProtocol));
    assert_eq!(harness.live(), before);
}
