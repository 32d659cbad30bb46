//! Members that subscribe by regular expressions: what that costs, and topics that ACLs hide from them.

use std::sync::Arc;

use super::consumers::heartbeat;
use super::World;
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

impl World {
    /// Three members that may not see `u`, which may not exist yet.
    fn without_u(exists: bool) -> World {
        let mut world = World::new(GroupsConfig::default());
        if exists {
            world.topics.create("u");
        }
        for id in ["a", "b", "c"] {
            world.send(restricted(id, JOIN, "u")).unwrap();
        }
        world.rounds("u");
        world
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
    let mut world = World::new(GroupsConfig::default());
    for number in 0..10 {
        world.send(matching(&number.to_string(), JOIN, [".*", "u.*"][number % 2])).unwrap();
    }
    assert_eq!(world.topics.1.take(), 2);
    world.topics.create("u");
    world.send(matching("1", JOIN, "u.*")).unwrap();
    assert_eq!(world.topics.1.take(), 2, "once for each expression");
    let members = world.coordinator.describe_consumers("g").unwrap().members;
    assert_eq!(members.iter().map(|it| it.target.len()).sum::<usize>(), 14);
}

#[test]
fn a_group_has_a_limited_number_of_expressions() {
    let mut world = World::new(GroupsConfig::default());
    let mut join = |id: &str, regex: &str| world.send(matching(id, JOIN, regex)).map(drop);
    (0..32).for_each(|number| join(&number.to_string(), &number.to_string()).unwrap());
    assert!(matches!(join("new", "another"), Err(GroupError::InvalidRequest(_))));
    assert_eq!(join("new", "0"), Ok(()));
    assert_eq!(join("1", "another"), Ok(()), "it replaces its own");
}

#[test]
fn hidden_topics_begin_no_epoch_at_a_new_coordinator() {
    let mut world = World::without_u(true);
    let before = world.rounds("u");
    world.compact_and_take_over(100);
    assert_eq!(world.rounds("u"), before);
    assert_eq!(before, (4, 7), "each join begins one epoch");
}

#[test]
fn hidden_topics_begin_no_epoch_when_a_static_member_returns() {
    let mut world = World::without_u(true);
    let before = world.rounds("u");
    world.send(restricted("a", AWAY, "u")).unwrap();
    world.send(restricted("a2", JOIN, "u")).unwrap();
    assert_eq!(world.rounds("u"), before);
}

#[test]
fn a_new_hidden_topic_begins_one_epoch() {
    let mut world = World::without_u(false);
    let (epoch, _) = world.rounds("u");
    world.topics.create("u");
    assert_eq!(world.rounds("u"), (epoch + 1, 7));
}

#[test]
fn members_follow_their_permissions_also_at_a_new_coordinator() {
    for takes_over in [false, true] {
        let mut world = World::without_u(true);
        for (hidden, partitions) in [("nothing", 14), ("u", 7)] {
            if takes_over {
                world.compact_and_take_over(100);
            }
            assert_eq!(world.rounds(hidden).1, partitions);
        }
    }
}

#[test]
fn matches_and_hidden_topics_are_counted_also_at_a_new_coordinator() {
    let long: &str = "u".repeat(30_000).leak();
    let mut world = World::without_u(false);
    world.topics.create(long);
    world.rounds(long);
    let before = world.counted_bytes();
    assert!(before > 5 * 30_000, "the match, the topic, and a copy for each member: {before}");
    world.compact_and_take_over(100);
    world.counted_bytes();
    world.rounds(long);
    assert_eq!(world.counted_bytes(), before);
}
