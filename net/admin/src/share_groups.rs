//! The requests that only share groups take. [`crate::groups`] falls back to them.

use std::collections::BTreeMap;

use client::{checked, text, Cluster, Error};
use coordinators::consumer_groups::share_protocol::SHARE;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
};
use net::{ApiKey, ErrorCode};

use crate::groups::{Committed, Group, Member, Undescribed};
use crate::only;

pub struct Progress {
    /// The first unfinished record.
    pub start_offset: i64,
    /// The unfinished records. None if the partition's leader does not respond.
    pub lag: Option<i64>,
}

/// What waits in a partition of a group with key ordering, a back-off or a delay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Waits {
    /// The records that wait for a time, and those behind them. They are part of the lag.
    pub records: i64,
    /// The oldest record that holds up others of its key.
    pub blocking_offset: Option<i64>,
    pub blocked_records: i64,
}

/// By topic and partition.
pub type Details = BTreeMap<(String, i32), (Progress, Option<Waits>)>;

/// Whether a code says that there is no such group of this type, or can be none.
pub(crate) fn is_absent(code: i16) -> bool {
    use ErrorCode::{GroupIdNotFound, InvalidGroupId, UnsupportedVersion};
    matches!(
        ErrorCode::from_code(code),
        Some(GroupIdNotFound | InvalidGroupId | UnsupportedVersion)
    )
}

pub(crate) async fn describe<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Result<Group, Undescribed>, C::Error> {
    if !cluster.serves(broker, ApiKey::ShareGroupDescribe).await? {
        return Ok(Err(Undescribed::Unknown));
    }
    let what = format!("group `{group}`");
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![text(group)]);
    let found = only(&what, cluster.request(Some(broker), request).await?.groups)?;
    if let Some(why) = Undescribed::of(&what, found.error_code, found.error_message.as_ref())? {
        return Ok(Err(why));
    }
    let members = found.members.into_iter().map(|it| {
        let topics = it.assignment.topic_partitions.into_iter();
        let assignment = topics.map(|it| (it.topic_name, it.partitions));
        Member::new(&it.member_id, &it.client_id, &it.client_host, assignment)
    });
    let (state, assignor) = (found.group_state.to_string(), found.assignor_name.to_string());
    Ok(Ok(Group { kind: SHARE, state, assignor, members: members.collect() }))
}

/// By topic and partition. Empty for a group of another type.
pub async fn progress<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<BTreeMap<(String, i32), Progress>, C::Error> {
    let details = details(cluster, broker, group).await?;
    Ok(details.into_iter().map(|(partition, (progress, _))| (partition, progress)).collect())
}

pub async fn details<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
) -> Result<Details, C::Error> {
    let (what, mut all) = (format!("offsets of group `{group}`"), BTreeMap::new());
    if !cluster.serves(broker, ApiKey::DescribeShareGroupOffsets).await? {
        return Ok(all);
    }
    let asked = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group))
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![asked]);
    let found = only(&what, cluster.request(Some(broker), request).await?.groups)?;
    if !is_absent(found.error_code) {
        checked(&what, found.error_code, found.error_message.as_ref())?;
    }
    for topic in found.topics {
        for it in topic.partitions.iter().filter(|it| it.error_code == 0 && it.start_offset >= 0) {
            let number = |index: usize| {
                let waits = it.unknown_tagged_fields.get(&net::SHARE_WAITS_TAG)?;
                let bytes = waits.get(8 * index..)?.first_chunk()?;
                Some(i64::from_be_bytes(*bytes)).filter(|number| *number >= 0)
            };
            let progress =
                Progress { start_offset: it.start_offset, lag: (it.lag >= 0).then_some(it.lag) };
            let waits = number(0).map(|records| Waits {
                records,
                blocking_offset: number(1),
                blocked_records: number(2).unwrap_or(0),
            });
            all.insert((topic.topic_name.to_string(), it.partition_index), (progress, waits));
        }
    }
    Ok(all)
}

/// Sets start offsets, and creates the group if it is missing. Returns the outcome of each partition.
pub async fn reset<C: Cluster>(
    cluster: &C,
    broker: i32,
    group: &str,
    offsets: &Committed,
) -> Result<Vec<Result<(), Error>>, C::Error> {
    let partition = |(number, offset): (&i32, &i64)| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(*number)
            .with_start_offset(*offset)
    };
    let topics = offsets.iter().map(|(name, offsets)| {
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(text(name))
            .with_partitions(offsets.iter().map(partition).collect())
    });
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text(group))
        .with_topics(topics.collect());
    let (response, what) = (
        cluster.request(Some(broker), request).await?,
        format!("the offsets of group `{group}` were not set"),
    );
    checked(&what, response.error_code, response.error_message.as_ref())?;
    let outcomes = response.responses.iter().flat_map(|topic| {
        let what = crate::groups::not_set(group, &topic.topic_name);
        topic
            .partitions
            .iter()
            .map(move |it| checked(&what, it.error_code, it.error_message.as_ref()))
    });
    Ok(outcomes.collect())
}
