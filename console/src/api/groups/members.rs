//! The members of a group, as far as the caller may see their topics.

use admin::groups::{self, Undescribed};
use net::{ApiKey, ErrorCode};
use serde::Serialize;
use serde_json::json;

use crate::api::paging::{page, Paging};
use crate::api::Call;
use crate::error::Result;
use crate::http::reply::Reply;

#[derive(Serialize)]
pub(crate) struct Member {
    member_id: String,
    instance_id: Option<String>,
    pub client_id: String,
    host: String,
    pub assignment: Vec<Assigned>,
}

#[derive(Serialize)]
pub(crate) struct Assigned {
    pub topic: String,
    pub partitions: Vec<i32>,
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let (paging, members) = (Paging::of(&call.query)?, of(&call).await?);
    let rows = Vec::from_iter(members.iter().map(|it| ((&it.client_id, &it.member_id), it)));
    Ok(page(rows.len(), paging.sorted(rows).map(|member| json!(member)), Vec::new()))
}

pub(crate) async fn of(call: &Call) -> Result<Vec<Member>> {
    let node = super::coordinator(call, ApiKey::DescribeGroups, &call.name)?;
    let group =
        groups::describe(&call.client, node.0, &call.name).await?.map_err(|why| match why {
            Undescribed::Unknown => ErrorCode::GroupIdNotFound,
            Undescribed::Hidden => ErrorCode::TopicAuthorizationFailed,
        })?;
    let assigned = |(topic, mut partitions): (String, Vec<i32>)| {
        partitions.sort_unstable();
        call.sees_topic(&topic).then_some(Assigned { topic, partitions })
    };
    let members = group.members.into_iter().map(|it| Member {
        member_id: it.member_id,
        instance_id: it.instance_id,
        client_id: it.client_id,
        host: it.host.trim_start_matches('/').to_owned(),
        assignment: it.assignment.into_iter().filter_map(assigned).collect(),
    });
    Ok(members.collect())
}
