//! OffsetCommit (key 8), versions 2 to 10. KIP-211 (no retention time from 5 on), KIP-320 (leader
//! epoch, 6), KIP-345 (static members, 7), KIP-848 (GROUP_ID_NOT_FOUND, 9; topic ids, 10).
//!
//! Partitions that do not exist are refused individually; the coordinator gets only the others.
//! Commits of one connection overlap, so nothing may wait before the coordinator has the offsets.

use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::{Commit, CommittedOffset, GroupError};

use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use net::holders::Holder;
use net::ErrorCode;

use super::{code, code_of, home, owned, owned_option, Groups};
use crate::api::names::topic_in;

const TOPIC_IDS_SINCE: i16 = 10;

/// The outcome for each offset, or the code with which all are refused.
pub(crate) type Outcomes = Result<Vec<Result<(), GroupError>>, i16>;

/// Passes the offsets of existing partitions to `$commit`, and returns the topics of the response.
/// The messages of OffsetCommit and TxnOffsetCommit have the same fields, but no common trait.
macro_rules! commit_topics {
    ($image:expr, $request:expr, $has_ids:expr, $topic:ty, $partition:ty, $commit:expr) => {{
        let (image, mut offsets, mut topics) = ($image, Vec::new(), Vec::new());
        for topic in $request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let known = topic_in(&image, &topic.name, topic.topic_id, $has_ids);
            let mut response =
                <$topic>::default().with_name(topic.name.clone()).with_topic_id(topic.topic_id);
            for it in &topic.partitions {
                let error = match known {
                    Err(error) => error,
                    Ok(known) if known.partition(it.partition_index).is_none() => {
                        ErrorCode::UnknownTopicOrPartition
                    }
                    Ok(known) => {
                        offsets.push(CommittedOffset {
                            topic: known.name.to_string(),
                            topic_id: Some(known.id.0),
                            partition: it.partition_index,
                            offset: it.committed_offset,
                            leader_epoch: it.committed_leader_epoch,
                            metadata: owned_option(&it.committed_metadata),
                        });
                        ErrorCode::None
                    }
                };
                let partition = <$partition>::default().with_partition_index(it.partition_index);
                response.partitions.push(partition.with_error_code(error.code()));
            }
            topics.push(response);
        }
        if !offsets.is_empty() {
            let outcomes: Outcomes = $commit(offsets).await;
            let partitions = topics.iter_mut().flat_map(|topic| &mut topic.partitions);
            for (at, it) in partitions.filter(|it| it.error_code == 0).enumerate() {
                it.error_code =
                    outcomes.as_ref().map_or_else(|all| *all, |each| code_of(&each[at]));
            }
        }
        topics
    }};
}
pub(crate) use commit_topics;

pub(crate) async fn handle<G: Groups>(
    groups: &G,
    user: Option<Holder>,
    version: i16,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let topics = commit_topics!(
        groups.image(),
        request,
        version >= TOPIC_IDS_SINCE,
        OffsetCommitResponseTopic,
        OffsetCommitResponsePartition,
        |offsets| commit(groups, user, version, &request, offsets)
    );
    OffsetCommitResponse::default().with_topics(topics)
}

async fn commit<G: Groups>(
    groups: &G,
    user: Option<Holder>,
    version: i16,
    request: &OffsetCommitRequest,
    offsets: Vec<CommittedOffset>,
) -> Outcomes {
    let commit = Commit {
        group: owned(&request.group_id.0),
        generation: request.generation_id_or_member_epoch,
        member_id: owned(&request.member_id),
        instance_id: owned_option(&request.group_instance_id),
        retention_ms: Some(request.retention_time_ms).filter(|ms| version <= 4 && *ms >= 0),
        knows_group_id_not_found: version >= 9,
        offsets,
    };
    let (shard_group, partition) = home(groups, &commit.group).map_err(code)?;
    let call = move |coordinators: Coordinators| async move {
        coordinators.for_user(partition, user, coordinators.commit(partition, commit)).await
    };
    groups.on_coordinator(shard_group, call).await.map_err(code)
}
