//! The requests of streams groups.

use kafka_protocol::messages::streams_group_heartbeat_request::{
    KeyValue, Subtopology, TopicInfo, Topology,
};
use kafka_protocol::messages::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest};

use crate::text;

/// Joins with one subtopology that reads a topic, and has the changelog `GROUP-changelog`.
pub fn join(group: &str, member: &str, topic: &str) -> StreamsGroupHeartbeatRequest {
    let changelog = internal_topic(&format!("{group}-changelog"));
    let first = subtopology("0")
        .with_source_topics(vec![text(topic)])
        .with_state_changelog_topics(vec![changelog]);
    stay(group, member, 0)
        .with_rebalance_timeout_ms(60_000)
        .with_topology(Some(Topology::default().with_subtopologies(vec![first])))
        .with_active_tasks(Some(Vec::new()))
        .with_standby_tasks(Some(Vec::new()))
        .with_warmup_tasks(Some(Vec::new()))
        .with_process_id(Some(text(member)))
}

/// A heartbeat in which nothing has changed.
pub fn stay(group: &str, member: &str, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(text(group))
        .with_member_id(text(member))
        .with_member_epoch(member_epoch)
}

pub fn describe(groups: impl IntoIterator<Item = impl AsRef<str>>) -> StreamsGroupDescribeRequest {
    let group_ids = groups.into_iter().map(|it| text(it.as_ref()));
    StreamsGroupDescribeRequest::default().with_group_ids(group_ids.collect())
}

pub fn subtopology(id: &str) -> Subtopology {
    Subtopology::default().with_subtopology_id(text(id))
}

pub fn internal_topic(name: &str) -> TopicInfo {
    TopicInfo::default().with_name(text(name))
}

pub fn pair(key: &str, value: &str) -> KeyValue {
    KeyValue::default().with_key(text(key)).with_value(text(value))
}
