//! Members that subscribe by regular expressions: what that costs, and topics that ACLs hide from them.

use std::sync::Arc;

use super::consumers::heartbeat;
use super::Harness;
use crate::consumer_groups::consumer_protocol::{ConsumerHeartbeat, AWAY, JOIN};
use crate::consumer_groups::coordinator::GroupsConfig;
use crate::consumer_groups::types::GroupError;

fn matching(member_id: &str, epoch: i32, regex: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat { topics: None, regex: Some(regex.to_owned()), ..heartbeat(member_id, epoch) }
}

/// The heartbeat of a static member that subscribes to all topics, and may not see `hidden`. Its instance
/// id is the first letter of its member id.
fn restricted(member_id: &str, epoch: i32, hidden: &'static str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        instance_id: Some(member_id[..1].to_owned()),
        visible: Some(Arc::new(move |name| name != hidden)),
        ..matching(member_id, epoch, ".*")
    }
}

impl Harness {
    /// Three members that may not see `u`, which may not exist yet.
    fn without_u(exists: bool) -> Harness {
        let mut harness = Harness::new(GroupsConfig::default());
        if exists {
            harness.topics.create("u");
        }
        for id in ["a", "b", "c"] {
            harness.send(restricted(id, JOIN, "u")).unwrap();
        }
        harness.rounds("u");
        harness
    }

    /// Lets all members send heartbeats until they are stable. Returns the group epoch, and how many
    /// partitions they hold.
    fn rounds(&mut self, hidden: &'static str) -> (i32, usize) {
        for _ in 0..3 {
            for member in self.coordinator.describe_consumers("g").unwrap().members {
                self.send(restricted(&member.member_id, member.epoch, hidden)).unwrap();
                self.settle();
            }
        }
        let group = self.coordinator.describe_consumers("g").unwrap();
        assert_eq!(group.state, "Stable");
        (group.epoch, group.members.iter().map(|it| it.assigned.len()).sum())
    }

    /// What the groups take of `groups_max_bytes`.
    fn counted_bytes(&mut self) -> u64 {
        self.settle();
        self.coordinator.state_limit.used()
    }
}

#[test]
fn expressions_are_matched_once_for_each_version_of_the_metadata() {
    let mut harness = Harness::new(GroupsConfig::default());
    for number in 0..10 {
        harness.send(matching(&number.to_string(), JOIN, [".*", "u.*"][number % 2])).unwrap();
    }
    assert_eq!(harness.topics.1.take(), 2);
    harness.topics.create("u");
    harness.send(matching("1", JOIN, "u.*")).unwrap();
    assert_eq!(harness.topics.1.take(), 2, "once for each expression");
    let members = harness.coordinator.describe_consumers("g").unwrap().members;
    assert_eq!(members.iter().map(|it| it.target.len()).sum::<usize>(), 14);
}

#[test]
fn a_group_has_a_limited_number_of_expressions() {
    let mut harness = Harness::new(GroupsConfig::default());
    let mut join = |id: &str, regex: &str| harness.send(matching(id, JOIN, regex)).map(drop);
    (0..32).for_each(|number| join(&number.to_string(), &number.to_string()).unwrap());
    assert!(matches!(join("new", "another"), Err(GroupError::InvalidRequest(_))));
    assert_eq!(join("new", "0"), Ok(()));
    assert_eq!(join("1", "another"), Ok(()), "it replaces its own");
}

#[test]
fn hidden_topics_begin_no_epoch_at_a_new_coordinator() {
    let mut harness = Harness::without_u(true);
    let before = harness.rounds("u");
    harness.compact_and_take_over(100);
    assert_eq!(harness.rounds("u"), before);
    assert_eq!(before, (4, 7), "each join begins one epoch");
}

#[test]
fn hidden_topics_begin_no_epoch_when_a_static_member_returns() {
    let mut harness = Harness::without_u(true);
    let before = harness.rounds("u");
    harness.send(restricted("a", AWAY, "u")).unwrap();
    harness.send(restricted("a2", JOIN, "u")).unwrap();
    assert_eq!(harness.rounds("u"), before);
}

#[test]
fn a_new_hidden_topic_begins_one_epoch() {
    let mut harness = Harness::without_u(false);
    let (epoch, _) = harness.rounds("u");
    harness.topics.create("u");
    assert_eq!(harness.rounds("u"), (epoch + 1, 7));
}

#[test]
fn members_follow_their_permissions_also_at_a_new_coordinator() {
    for takes_over in [false, true] {
        let mut harness = Harness::without_u(true);
        for (hidden, partitions) in [("nothing", 14), ("u", 7)] {
            if takes_over {
                harness.compact_and_take_over(100);
            }
            assert_eq!(harness.rounds(hidden).1, partitions);
        }
    }
}

#[test]
fn matches_and_hidden_topics_are_counted_also_at_a_new_coordinator() {
    let long: &str = "u".repeat(30_000).leak();
    let mut harness = Harness::without_u(false);
    harness.topics.create(long);
    harness.rounds(long);
    let before = harness.counted_bytes();
    assert!(before > 5 * 30_000, "the match, the topic, and a copy for each member: {before}");
    harness.compact_and_take_over(100);
    harness.counted_bytes();
    harness.rounds(long);
    assert_eq!(harness.counted_bytes(), before);
}
