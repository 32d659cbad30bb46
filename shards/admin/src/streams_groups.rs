//! Describes a streams group. [`crate::groups`] falls back to it; its offsets are those of a consumer group.

use client::{checked, text, Cluster};
use coordinators::consumer_groups::streams_protocol::{ASSIGNOR, STREAMS};
use net::streams::{DescribeRequest, TaskIds};
use net::ErrorCode;

use crate::groups::{Group, Member, Undescribed};
use crate::only;
use crate::share_groups::is_absent;

/// A member is shown with the partitions that its active tasks read.
pub(crate) async fn describe<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Result<Group, Undescribed>, C::Error> {
    let request =
        DescribeRequest { group_ids: vec![group.to_owned()], ..DescribeRequest::default() };
    let Some(response) = cluster.describe_streams(broker, request).await? else {
        return Ok(Err(Undescribed::Unknown));
    };
    let what = format!("group `{group}`");
    let found = only(&what, response.groups)?;
    match found.error_code {
        code if is_absent(code) => return Ok(Err(Undescribed::Unknown)),
        code if code == ErrorCode::TopicAuthorizationFailed.code() => {
            return Ok(Err(Undescribed::Hidden))
        }
        code => checked(&what, code, found.error_message.as_deref().map(text).as_ref())?,
    }
    let subtopologies = found.topology.and_then(|it| it.subtopologies).unwrap_or_default();
    let partitions = |tasks: &TaskIds| {
        let topics = subtopologies
            .iter()
            .filter(|it| it.id == tasks.subtopology_id)
            .flat_map(|it| it.inputs());
        Vec::from_iter(topics.map(|topic| (topic.clone(), tasks.partitions.clone())))
    };
    let members = found.members.into_iter().map(|it| Member {
        assignment: it.assignment.active_tasks.iter().flat_map(partitions).collect(),
        member_id: it.member_id,
        instance_id: it.instance_id,
        client_id: it.client_id,
        host: it.client_host,
    });
    Ok(Ok(Group {
        kind: STREAMS,
        state: found.group_state,
        assignor: ASSIGNOR.to_owned(),
        members: members.collect(),
    }))
}
