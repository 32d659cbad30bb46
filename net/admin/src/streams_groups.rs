//! Describes a streams group. [`crate::groups`] falls back to it; its offsets are those of a consumer group.

use client::{text, Cluster};
use coordinators::consumer_groups::streams_protocol::{ASSIGNOR, STREAMS};
use kafka_protocol::messages::streams_group_describe_response::TaskIds;
use kafka_protocol::messages::StreamsGroupDescribeRequest;
use net::ApiKey;

use crate::groups::{Group, Member, Undescribed};
use crate::only;

/// A member is shown with the partitions that its active tasks read.
pub(crate) async fn describe<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Result<Group, Undescribed>, C::Error> {
    if !cluster.serves(broker, ApiKey::StreamsGroupDescribe).await? {
        return Ok(Err(Undescribed::Unknown));
    }
    let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![text(group)]);
    let response = cluster.request(Some(broker), request).await?;
    let what = format!("group `{group}`");
    let found = only(&what, response.groups)?;
    if let Some(why) = Undescribed::of(&what, found.error_code, found.error_message.as_ref())? {
        return Ok(Err(why));
    }
    let subtopologies = found.topology.and_then(|it| it.subtopologies).unwrap_or_default();
    let partitions = |tasks: &TaskIds| {
        let topics = subtopologies
            .iter()
            .filter(|it| it.subtopology_id == tasks.subtopology_id)
            .flat_map(|it| {
                it.source_topics
                    .iter()
                    .chain(it.repartition_source_topics.iter().map(|it| &it.name))
            });
        Vec::from_iter(topics.map(|topic| (topic.to_string(), tasks.partitions.clone())))
    };
    let members = found.members.into_iter().map(|it| Member {
        assignment: it.assignment.active_tasks.iter().flat_map(partitions).collect(),
        member_id: it.member_id.to_string(),
        instance_id: it.instance_id.map(|id| id.to_string()),
        client_id: it.client_id.to_string(),
        host: it.client_host.to_string(),
    });
    Ok(Ok(Group {
        kind: STREAMS,
        state: found.group_state.to_string(),
        assignor: ASSIGNOR.to_owned(),
        members: members.collect(),
    }))
}
