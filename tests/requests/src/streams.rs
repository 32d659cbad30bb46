//! The requests of streams groups.

use net::streams::{HeartbeatRequest, Subtopology, TopicInfo, Topology};

/// Joins with one subtopology that reads a topic, and has the changelog `GROUP-changelog`.
pub fn join(group: &str, member: &str, topic: &str) -> HeartbeatRequest {
    let subtopology = Subtopology {
        id: "0".into(),
        source_topics: vec![topic.into()],
        state_changelog_topics: vec![TopicInfo {
            name: format!("{group}-changelog"),
            ..TopicInfo::default()
        }],
        ..Subtopology::default()
    };
    HeartbeatRequest {
        group_id: group.into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        topology: Some(Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(member.into()),
        ..HeartbeatRequest::default()
    }
}

/// A heartbeat in which nothing has changed.
pub fn stay(group: &str, member: &str, member_epoch: i32) -> HeartbeatRequest {
    let (group_id, member_id) = (group.into(), member.into());
    HeartbeatRequest {
        group_id,
        member_id,
        member_epoch,
        rebalance_timeout_ms: -1,
        ..HeartbeatRequest::default()
    }
}
