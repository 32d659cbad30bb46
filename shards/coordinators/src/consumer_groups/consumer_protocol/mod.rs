//! The consumer protocol (KIP-848): the coordinator assigns partitions, and each member moves
//! towards its target with its own heartbeats, while the others keep consuming.
//!
//! The *group epoch* rises when members, subscriptions or topics change. An assignor then computes the
//! *target* of every member, for that *assignment epoch*. A member first revokes what is not in its
//! target; then its *member epoch* becomes the assignment epoch, and it gets each partition of its
//! target as soon as no other member holds it. Part of the coordinator; pure.
//!
//! Departures from Kafka: a regular expression is resolved within the heartbeat, and the result is not
//! stored. If its group was deleted, a member must join again. The size of all subscriptions
//! of a group is limited, and a member that exceeds it is refused with GROUP_MAX_SIZE_REACHED. So is the
//! number of its regular expressions, with INVALID_REQUEST.

mod assignors;
mod classic_members;
mod expressions;
mod group;
mod heartbeat;
mod migration;
mod reconcile;
pub mod records;
mod totals;

use std::collections::BTreeSet;

use uuid::Uuid;

pub use assignors::Assignor;
pub(super) use group::ConsumerGroup;
use records::Subscriber;

/// A topic id and the number of a partition.
pub type PartitionId = (Uuid, i32);
pub type Partitions = BTreeSet<PartitionId>;

/// The member epochs with which a member joins, leaves, and leaves in order to return.
pub const JOIN: i32 = 0;
pub const LEAVE: i32 = -1;
pub(crate) const AWAY: i32 = -2;

/// The metadata, as groups need them.
pub trait Catalog {
    /// The id of a topic and its number of partitions.
    fn topic(&self, name: &str) -> Option<(Uuid, i32)>;

    /// The id of a topic, unless an earlier one may have had its name since offsets are stored with topic ids.
    fn first_topic(&self, name: &str) -> Option<Uuid> {
        self.topic(name).map(|(id, _)| id)
    }

    fn name(&self, id: Uuid) -> Option<String>;

    /// The names of all topics.
    fn names(&self) -> Vec<String>;

    /// The names of at least those topics that were created since `mark`, and the mark of the
    /// present. The first mark is 0.
    fn names_since(&self, _mark: u64) -> (Vec<String>, u64) {
        (self.names(), 0)
    }

    /// Whether all nodes read the packed windows of share groups.
    fn may_pack_windows(&self) -> bool {
        false
    }

    /// Whether all nodes know that one timer can stand for many releases, and that notes outlast a reset.
    fn keeps_all_waits(&self) -> bool {
        false
    }

    /// Whether a share group's dead letters for this topic have a suitable topic, or are about to get one.
    fn takes_dead_letters(&self, _group: &str, _source: &str) -> bool {
        true
    }

    /// Changes whenever a topic does.
    fn version(&self) -> u64;

    /// The value of a group configuration, such as `consumer.session.timeout.ms`, if it is set.
    fn setting(&self, group: &str, name: &str) -> Option<i32>;
}

/// The broker's settings `group.consumer.*`. A group configuration overrides each of the times.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerConfig {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub max_size: usize,
    /// The first is the default.
    pub assignors: Vec<Assignor>,
    /// `migration.policy`: whether a group with members may change to this protocol, and back.
    pub upgrades: bool,
    pub downgrades: bool,
}

impl Default for ConsumerConfig {
    fn default() -> ConsumerConfig {
        ConsumerConfig {
            session_timeout_ms: 45_000,
            heartbeat_interval_ms: 5_000,
            assignment_interval_ms: 0,
            max_size: usize::MAX,
            assignors: vec![Assignor::Uniform, Assignor::Range],
            upgrades: true,
            downgrades: true,
        }
    }
}

/// A ConsumerGroupHeartbeat. `None` means that the field has not changed since the last one.
#[derive(Clone, Default)]
pub struct ConsumerHeartbeat {
    pub group: String,
    pub member_id: String,
    pub epoch: i32,
    pub instance_id: Option<String>,
    pub rack: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rebalance_timeout_ms: Option<i32>,
    pub topics: Option<BTreeSet<String>>,
    pub regex: Option<String>,
    pub assignor: Option<String>,
    pub owned: Option<Partitions>,
    /// The topics that its regular expression may match; `None` for all.
    pub visible: Option<TopicFilter>,
}

pub type TopicFilter = std::sync::Arc<dyn Fn(&str) -> bool + Send + Sync>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerResponse {
    pub epoch: i32,
    pub heartbeat_interval_ms: i32,
    /// `None`: unchanged.
    pub assignment: Option<Partitions>,
}

/// A group as ConsumerGroupDescribe shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerDescription {
    pub state: &'static str,
    pub epoch: i32,
    pub assignment_epoch: i32,
    pub assignor: Assignor,
    pub members: Vec<DescribedConsumer>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedConsumer {
    pub member_id: String,
    pub epoch: i32,
    pub subscriber: Subscriber,
    pub assigned: Partitions,
    pub target: Partitions,
}
