//! The requests of share groups.

use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsResponse, ShareFetchRequest,
    ShareGroupHeartbeatRequest,
};
use uuid::Uuid;

use crate::text;

pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;

pub fn heartbeat(group: &str, member: &str, epoch: i32, topic: &str) -> ShareGroupHeartbeatRequest {
    ShareGroupHeartbeatRequest::default()
        .with_group_id(text(group))
        .with_member_id(text(member))
        .with_member_epoch(epoch)
        .with_subscribed_topic_names(Some(vec![text(topic)]))
}

/// Each partition comes with the offsets that it acknowledges, and their types.
pub fn fetch(
    (group, member, epoch): (&str, &str, i32),
    topic: Uuid,
    partitions: &[(i32, &[(i64, i8)])],
) -> ShareFetchRequest {
    let batch = |&(offset, kind): &(i64, i8)| {
        AcknowledgementBatch::default()
            .with_first_offset(offset)
            .with_last_offset(offset)
            .with_acknowledge_types(vec![kind])
    };
    let partitions = partitions.iter().map(|(number, verdicts)| {
        FetchPartition::default()
            .with_partition_index(*number)
            .with_acknowledgement_batches(verdicts.iter().map(batch).collect())
    });
    ShareFetchRequest::default()
        .with_group_id(Some(text(group)))
        .with_member_id(Some(text(member)))
        .with_share_session_epoch(epoch)
        .with_max_wait_ms(500)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_records(500)
        .with_batch_size(500)
        .with_topics(vec![FetchTopic::default()
            .with_topic_id(topic)
            .with_partitions(partitions.collect())])
}

pub fn describe_offsets(group: &str) -> DescribeShareGroupOffsetsRequest {
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group))
        .with_topics(None);
    DescribeShareGroupOffsetsRequest::default().with_groups(vec![group])
}

/// The start offset and the lag of each partition in a response of version 1.
pub fn lags(response: &DescribeShareGroupOffsetsResponse) -> Vec<(i64, i64)> {
    let partitions = response.groups.iter().flat_map(|it| &it.topics).flat_map(|it| &it.partitions);
    partitions.map(|it| (it.start_offset, it.lag)).collect()
}
