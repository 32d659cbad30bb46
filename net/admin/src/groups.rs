//! Groups of all types, and their committed offsets. Those of a share group are its start offsets.
//!
//! Each function takes the broker that coordinates the group. Offsets are committed as by a consumer that is not a
//! member, which the coordinator allows while the group has none.

use std::collections::BTreeMap;

use client::{checked, text, with_retries, Cluster, Error};
use coordinators::consumer_groups::subscription::assigned_partitions;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest,
    FindCoordinatorRequest, ListGroupsRequest, OffsetCommitRequest, OffsetFetchRequest, TopicName,
};
use net::{ErrorCode, StrBytes};

use crate::offsets::Offsets;
use crate::{only, share_groups, streams_groups};

/// The key types of FindCoordinator.
#[derive(Clone, Copy)]
pub enum Coordinated {
    Group = 0,
    Transaction = 1,
}

/// By topic.
pub type Committed = BTreeMap<String, Offsets>;

pub struct Group {
    /// As in ListGroups: `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
    pub state: String,
    /// Empty if there is none.
    pub assignor: String,
    pub members: Vec<Member>,
}

pub struct Member {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// Topics and partitions. Other protocols than the consumer's, such as that of Connect, assign none.
    pub assignment: Vec<(String, Vec<i32>)>,
}

impl Member {
    /// A member without an instance id.
    pub(crate) fn new(
        member_id: &str,
        client_id: &str,
        host: &str,
        assignment: impl Iterator<Item = (TopicName, Vec<i32>)>,
    ) -> Member {
        Member {
            member_id: member_id.to_owned(),
            instance_id: None,
            client_id: client_id.to_owned(),
            host: host.to_owned(),
            assignment: assignment.map(|(topic, numbers)| (topic.to_string(), numbers)).collect(),
        }
    }
}

/// Why a group has no description.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Undescribed {
    Unknown,
    /// A member has a topic that the caller may not see.
    Hidden,
}

impl Undescribed {
    /// Reads the error fields of a consumer, share or streams group. None if the group is described.
    pub(crate) fn of(
        what: &str,
        code: i16,
        message: Option<&StrBytes>,
    ) -> Result<Option<Undescribed>, Error> {
        match ErrorCode::from_code(code) {
            _ if share_groups::is_absent(code) => Ok(Some(Undescribed::Unknown)),
            Some(ErrorCode::TopicAuthorizationFailed) => Ok(Some(Undescribed::Hidden)),
            _ => checked(what, code, message).map(|()| None),
        }
    }
}

/// The first call creates the topic of the coordinators.
pub async fn coordinator<C: Cluster>(
    cluster: &C,
    kind: Coordinated,
    key: &str,
) -> Result<i32, C::Error> {
    let what = match kind {
        Coordinated::Group => format!("coordinator of group `{key}`"),
        Coordinated::Transaction => format!("coordinator of transactional id `{key}`"),
    };
    let attempt = async || {
        let request =
            FindCoordinatorRequest::default().with_key(text(key)).with_key_type(kind as i8);
        let response = cluster.request(None, request).await?;
        checked(&what, response.error_code, response.error_message.as_ref())?;
        Ok(response.node_id.0)
    };
    with_retries(cluster, attempt).await
}

/// The groups that one broker coordinates.
pub async fn list<C: Cluster>(cluster: &C, broker: i32) -> Result<Vec<ListedGroup>, C::Error> {
    let response = cluster.request(Some(broker), ListGroupsRequest::default()).await?;
    checked(&format!("groups of broker {broker}"), response.error_code, None)?;
    Ok(response.groups)
}

/// Whether the user may not Describe it. Any broker knows that, also for a group that does not exist.
pub async fn is_denied<C: Cluster>(cluster: &C, group: &str) -> Result<bool, C::Error> {
    let request = DescribeGroupsRequest::default().with_groups(vec![text(group)]);
    let groups = cluster.request(None, request).await?.groups;
    Ok(groups.iter().any(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code()))
}

/// Each protocol has its own request, which does not find the groups of the others.
pub async fn describe<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Result<Group, Undescribed>, C::Error> {
    let what = format!("group `{group}`");
    let request = DescribeGroupsRequest::default().with_groups(vec![text(group)]);
    let found = only(&what, cluster.request(Some(broker), request).await?.groups)?;
    // Before version 6, an unknown group is a dead one.
    if found.error_code == ErrorCode::GroupIdNotFound.code()
        || (found.error_code == 0 && found.group_state.as_str() == "Dead")
    {
        let mut found = describe_consumers(cluster, broker, group).await?;
        if matches!(found, Err(Undescribed::Unknown)) {
            found = share_groups::describe(cluster, broker, group).await?;
        }
        if matches!(found, Err(Undescribed::Unknown)) {
            found = streams_groups::describe(cluster, broker, group).await?;
        }
        return Ok(found);
    }
    checked(&what, found.error_code, found.error_message.as_ref())?;
    let is_readable = found.protocol_type.as_str() == "consumer";
    let members = found.members.iter().map(|it| Member {
        member_id: it.member_id.to_string(),
        instance_id: it.group_instance_id.as_deref().map(str::to_owned),
        client_id: it.client_id.to_string(),
        host: it.client_host.to_string(),
        assignment: assigned_partitions(&it.member_assignment)
            .into_iter()
            .flatten()
            .filter(|_| is_readable)
            .collect(),
    });
    let (state, assignor) = (found.group_state.to_string(), found.protocol_data.to_string());
    Ok(Ok(Group { kind: "classic", state, assignor, members: members.collect() }))
}

async fn describe_consumers<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Result<Group, Undescribed>, C::Error> {
    let what = format!("group `{group}`");
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![text(group)]);
    let found = only(&what, cluster.request(Some(broker), request).await?.groups)?;
    // No other type of group accepts an id that is invalid here.
    if found.error_code == ErrorCode::InvalidGroupId.code() {
        checked(&what, found.error_code, found.error_message.as_ref())?;
    }
    if let Some(why) = Undescribed::of(&what, found.error_code, found.error_message.as_ref())? {
        return Ok(Err(why));
    }
    let members = found.members.into_iter().map(|it| {
        let topics = it.assignment.topic_partitions.into_iter();
        let assignment = topics.map(|it| (it.topic_name, it.partitions));
        let instance_id = it.instance_id.as_deref().map(str::to_owned);
        Member {
            instance_id,
            ..Member::new(&it.member_id, &it.client_id, &it.client_host, assignment)
        }
    });
    let (state, assignor) = (found.group_state.to_string(), found.assignor_name.to_string());
    Ok(Ok(Group { kind: "consumer", state, assignor, members: members.collect() }))
}

pub async fn delete<C: Cluster>(cluster: &C, broker: i32, group: &str) -> Result<(), C::Error> {
    let what = format!("group `{group}` was not deleted");
    let request = DeleteGroupsRequest::default().with_groups_names(vec![text(group)]);
    let result = only(&what, cluster.request(Some(broker), request).await?.results)?;
    Ok(checked(&what, result.error_code, None)?)
}

pub async fn committed<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Committed, C::Error> {
    let what = format!("offsets of group `{group}`");
    let request = OffsetFetchRequest::default().with_group_id(text(group)).with_topics(None);
    let (response, mut all) = (cluster.request(Some(broker), request).await?, Committed::new());
    checked(&what, response.error_code, None)?;
    for topic in response.topics {
        topic.partitions.iter().try_for_each(|it| checked(&what, it.error_code, None))?;
        let offsets = topic.partitions.iter().map(|it| (it.partition_index, it.committed_offset));
        all.insert(topic.name.to_string(), offsets.filter(|(_, offset)| *offset >= 0).collect());
    }
    if all.is_empty() {
        for ((topic, number), progress) in share_groups::progress(cluster, broker, group).await? {
            all.entry(topic).or_default().insert(number, progress.start_offset);
        }
    }
    Ok(all)
}

/// Returns the outcome of each partition.
pub async fn commit<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
    offsets: &Committed,
) -> Result<Vec<Result<(), Error>>, C::Error> {
    let partition = |(number, offset): (&i32, &i64)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(*number)
            .with_committed_offset(*offset)
    };
    let topics = offsets.iter().map(|(name, offsets)| {
        OffsetCommitRequestTopic::default()
            .with_name(text(name))
            .with_partitions(offsets.iter().map(partition).collect())
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics.collect());
    let topics = cluster.request(Some(broker), request).await?.topics;
    if topics
        .iter()
        .flat_map(|it| &it.partitions)
        .any(|it| it.error_code == ErrorCode::GroupIdNotFound.code())
    {
        return share_groups::reset(cluster, broker, group, offsets).await;
    }
    let outcomes = topics.iter().flat_map(|topic| {
        let what = not_set(group, &topic.name);
        topic.partitions.iter().map(move |it| checked(&what, it.error_code, None))
    });
    Ok(outcomes.collect())
}

pub(crate) fn not_set(group: &str, topic: &str) -> String {
    format!("the offsets of group `{group}` were not set for topic `{topic}`")
}
