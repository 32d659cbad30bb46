//! OffsetCommit (key 8), versions 2 to 10. KIP-211 (no retention time from 5 on), KIP-320 (leader
//! epoch, 6), KIP-345 (static members, 7), KIP-848 (GROUP_ID_NOT_FOUND, 9; topic ids, 10).
//!
//! Partitions that do not exist are refused individually; the coordinator gets only the others.

use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::{Commit, CommittedOffset, GroupError};

use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use metadata::Topic;
use net::{ErrorCode, StrBytes};

use super::{code, code_of, home, owned, owned_option, Groups};
use crate::api::names::topic_in;

const TOPIC_IDS_SINCE: i16 = 10;

pub async fn handle<G: Groups>(
    groups: &G,
    version: i16,
    request: OffsetCommitRequest,
) -> OffsetCommitResponse {
    let (image, mut offsets) = (groups.image(), Offsets::default());
    let mut response = OffsetCommitResponse::default();
    for topic in request.topics.iter().filter(|topic| !topic.partitions.is_empty()) {
        let known =
            topic_in(&image, &topic.name, &topic.unknown_tagged_fields, version >= TOPIC_IDS_SINCE);
        let partitions = topic.partitions.iter().map(|it| {
            let error = offsets.add(
                known,
                it.partition_index,
                (it.committed_offset, it.committed_leader_epoch),
                &it.committed_metadata,
            );
            OffsetCommitResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(error.code())
        });
        let answer = OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_unknown_tagged_fields(topic.unknown_tagged_fields.clone());
        response.topics.push(answer.with_partitions(partitions.collect()));
    }
    let codes = response
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions)
        .map(|it| &mut it.error_code);
    offsets.commit(codes, |offsets| commit(groups, version, &request, offsets)).await;
    response
}

/// The outcome for each offset, or the code with which all are refused.
pub(crate) type Outcomes = Result<Vec<Result<(), GroupError>>, i16>;

/// The offsets of a request whose partitions exist, in order.
#[derive(Default)]
pub(crate) struct Offsets(Vec<CommittedOffset>);

impl Offsets {
    /// Takes an offset with its leader epoch, or returns why not.
    pub fn add(
        &mut self,
        topic: Result<&Topic, ErrorCode>,
        partition: i32,
        (offset, leader_epoch): (i64, i32),
        metadata: &Option<StrBytes>,
    ) -> ErrorCode {
        match topic {
            Err(error) => return error,
            Ok(topic) if topic.partition(partition).is_none() => {
                return ErrorCode::UnknownTopicOrPartition
            }
            Ok(topic) => self.0.push(CommittedOffset {
                topic: topic.name.to_string(),
                topic_id: Some(topic.id.0),
                partition,
                offset,
                leader_epoch,
                metadata: owned_option(metadata),
            }),
        }
        ErrorCode::None
    }

    /// Commits the offsets, and sets those of the answer's `codes` that are still 0.
    pub async fn commit(
        self,
        codes: impl Iterator<Item = &mut i16>,
        commit: impl AsyncFnOnce(Vec<CommittedOffset>) -> Outcomes,
    ) {
        if self.0.is_empty() {
            return;
        }
        let outcomes = commit(self.0).await;
        for (at, code) in codes.filter(|code| **code == 0).enumerate() {
            *code = outcomes.as_ref().map_or_else(|code| *code, |each| code_of(&each[at]));
        }
    }
}

async fn commit<G: Groups>(
    groups: &G,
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
        coordinators.commit(partition, commit).await
    };
    groups.on_coordinator(shard_group, call).await.map_err(code)
}
