//! The checks of a heartbeat that do not depend on its group. Pure.

use std::collections::BTreeSet;

use net::StrBytes;

use super::{StreamsError, StreamsHeartbeat, Subtopology, Topology, SUBTOPOLOGIES_MAX, TOPICS_MAX};
use crate::consumer_groups::consumer_protocol::{AWAY, JOIN};
use crate::consumer_groups::types::GroupError;

/// Descriptions repeat the id of a subtopology for each task.
const ID_MAX_BYTES: usize = 64;

/// The messages are Kafka's.
pub(super) fn check(beat: &StreamsHeartbeat) -> Result<(), StreamsError> {
    let request = &beat.request;
    let is_blank = |text: &StrBytes| text.trim().is_empty();
    let (joins, topology) = (request.member_epoch == JOIN, beat.topology.as_ref());
    let lists = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let owns = |at: usize| joins && lists[at].as_ref().is_none_or(|it| !it.is_empty());
    let has_pattern = topology
        .iter()
        .flat_map(|it| &it.subtopologies)
        .any(|it| !it.source_topic_regex.is_empty());
    let faults = [
        (is_blank(&request.member_id), "MemberId can't be empty."),
        (is_blank(&request.group_id), "GroupId can't be empty."),
        (request.instance_id.as_ref().is_some_and(is_blank), "InstanceId can't be empty."),
        (request.rack_id.as_ref().is_some_and(is_blank), "RackId can't be empty."),
        (
            joins && request.rebalance_timeout_ms < 0,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (owns(0), "ActiveTasks must be empty when (re-)joining."),
        (owns(1), "StandbyTasks must be empty when (re-)joining."),
        (owns(2), "WarmupTasks must be empty when (re-)joining."),
        (joins && topology.is_none(), "Topology must be non-null when (re-)joining."),
        (
            request.member_epoch == AWAY && request.instance_id.is_none(),
            "InstanceId can't be null.",
        ),
        (request.member_epoch < AWAY, "MemberEpoch is invalid."),
        (
            lists.iter().any(|it| it.is_some() != lists[0].is_some()),
            "If one task-type is non-null, all must be non-null.",
        ),
        (!joins && topology.is_some(), "Topology can only be provided when (re-)joining."),
        (has_pattern, "Regular expressions for source topics are not supported yet."),
    ];
    if let Some((_, message)) = faults.into_iter().find(|(is_so, _)| *is_so) {
        return Err(GroupError::InvalidRequest(message).into());
    }
    topology.map_or(Ok(()), check_topology).map_err(StreamsError::InvalidTopology)
}

fn check_topology(topology: &Topology) -> Result<(), String> {
    let all = &topology.subtopologies;
    if all.len() > SUBTOPOLOGIES_MAX
        || all.iter().flat_map(Subtopology::topics).count() > TOPICS_MAX
    {
        return Err(format!(
            "A topology can have at most {SUBTOPOLOGIES_MAX} subtopologies and {TOPICS_MAX} topics. Split the application."
        ));
    }
    let (mut ids, mut inputs) = (BTreeSet::new(), BTreeSet::new());
    for it in all {
        let id = &it.id;
        if id.len() > ID_MAX_BYTES {
            return Err(format!("The id of a subtopology can have at most {ID_MAX_BYTES} bytes."));
        }
        if !ids.insert(id) || it.inputs().next().is_none() {
            return Err(format!("Subtopology {id:.255} is listed twice, or has no source topics."));
        }
        if let Some(name) = it.inputs().find(|name| !inputs.insert(*name)) {
            return Err(format!("Topic {name:.255} is read twice."));
        }
        if let Some(topic) = it.state_changelog_topics.iter().find(|it| it.partitions != 0) {
            return Err(format!(
                "Changelog topic {:.255} must have an undefined partition count.",
                topic.name
            ));
        }
        let are_within = |indexes: &[i16], count| {
            indexes.iter().all(|at| usize::try_from(*at).is_ok_and(|at| at < count))
        };
        let is_valid = it.copartition_groups.iter().all(|group| {
            are_within(&group.source_topics, it.source_topics.len())
                && are_within(&group.repartition_source_topics, it.repartition_source_topics.len())
                && group.source_topic_regex.is_empty()
        });
        if !is_valid {
            return Err(format!(
                "A copartition group of subtopology {id:.255} names a topic that it does not read."
            ));
        }
    }
    Ok(())
}
