//! The members of a group, in one form for both protocols.
//!
//! Each protocol has its own request, which does not find the groups of the other.

use kafka_protocol::messages::{ConsumerGroupDescribeRequest, DescribeGroupsRequest};
use net::{ApiKey, ErrorCode};
use serde::Serialize;
use serde_json::json;
use shards::coordinators::consumer_groups::subscription::assigned_partitions;
use shards::metadata::NodeId;

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::{checked, only, Result};
use crate::http::reply::Reply;
use crate::kafka::text;

#[derive(Serialize)]
pub struct Member {
    member_id: String,
    instance_id: Option<String>,
    pub client_id: String,
    host: String,
    pub assignment: Vec<Assigned>,
}

#[derive(Serialize)]
pub struct Assigned {
    pub topic: String,
    pub partitions: Vec<i32>,
}

pub async fn list(call: Call) -> Result<Reply> {
    let (paging, members) = (Paging::of(&call.query)?, of(&call).await?);
    let rows = Vec::from_iter(members.iter().map(|it| ((&it.client_id, &it.member_id), it)));
    Ok(page(rows.len(), paging.sorted(rows).map(|member| json!(member)), Vec::new()))
}

pub async fn of(call: &Call) -> Result<Vec<Member>> {
    let node = super::coordinator(call, ApiKey::DescribeGroups, &call.name)?;
    let mut members = match classic(call, node).await {
        Err(error) if error.is(ErrorCode::GroupIdNotFound) => consumers(call, node).await?,
        found => found?,
    };
    for member in &mut members {
        member.host = member.host.trim_start_matches('/').to_owned();
        member.assignment.retain(|it| call.sees_topic(&it.topic));
        member.assignment.iter_mut().for_each(|it| it.partitions.sort_unstable());
    }
    Ok(members)
}

async fn classic(call: &Call, node: NodeId) -> Result<Vec<Member>> {
    let request = DescribeGroupsRequest::default().with_groups(vec![text(&call.name)]);
    let group = only(call.send_to(node, request).await?.groups)?;
    checked(group.error_code, &None)?;
    let is_readable = group.protocol_type.as_str() == "consumer";
    let members = group.members.iter().map(|it| {
        let assigned = assigned_partitions(&it.member_assignment).ok().filter(|_| is_readable);
        let assigned = assigned.into_iter().flatten();
        Member {
            member_id: it.member_id.to_string(),
            instance_id: it.group_instance_id.as_deref().map(str::to_owned),
            client_id: it.client_id.to_string(),
            host: it.client_host.to_string(),
            assignment: assigned
                .map(|(topic, partitions)| Assigned { topic, partitions })
                .collect(),
        }
    });
    Ok(members.collect())
}

async fn consumers(call: &Call, node: NodeId) -> Result<Vec<Member>> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![text(&call.name)]);
    let group = only(call.send_to(node, request).await?.groups)?;
    checked(group.error_code, &None)?;
    let members = group.members.into_iter().map(|it| {
        let topics = it.assignment.topic_partitions.into_iter();
        let topics = topics
            .map(|it| Assigned { topic: it.topic_name.to_string(), partitions: it.partitions });
        Member {
            member_id: it.member_id.to_string(),
            instance_id: it.instance_id.as_deref().map(str::to_owned),
            client_id: it.client_id.to_string(),
            host: it.client_host.to_string(),
            assignment: topics.collect(),
        }
    });
    Ok(members.collect())
}
