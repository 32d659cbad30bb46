//! OffsetFetch (key 9), versions 1 to 10. All topics of a group (2), KIP-320 (leader epoch, 5),
//! KIP-447 (`require_stable`, 7), KIP-709 (several groups, each with its error, 8).
//!
//! KIP-848 adds the member id and epoch (9), and topic ids (10).

use std::collections::{BTreeMap, BTreeSet};

use coordinators::consumer_groups::coordinator::check_offsets_group_id;
use coordinators::consumer_groups::records::OffsetValue;
use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::{FetchedTopic, GroupError};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use kafka_protocol::protocol::StrBytes;
use net::ErrorCode;

use super::{code, home, owned, wire, Groups};
use crate::api::names::{topic_in, topic_name};

/// From this version on, a request contains several groups.
const BATCHED: i16 = 8;
const TOPIC_IDS_SINCE: i16 = 10;
/// From this version on, the response has a top-level error.
const TOP_LEVEL_ERROR: i16 = 2;

type Asked = Option<Vec<(String, Vec<i32>)>>;

pub(crate) async fn handle<G: Groups>(
    groups: &G,
    version: i16,
    request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    if version >= BATCHED {
        let mut responses = Vec::new();
        // An offset may be far larger than its name, so a group that is named again gets only new partitions.
        let mut known: BTreeMap<_, Known> = BTreeMap::new();
        for group in request.groups {
            let known = known.entry(group.group_id.clone()).or_default();
            if group.topics.is_none() && std::mem::replace(&mut known.has_all, true) {
                continue;
            }
            responses
                .push(one_of_several(groups, version, request.require_stable, group, known).await);
        }
        return OffsetFetchResponse::default().with_groups(responses);
    }
    let asked = request.topics.map(|topics| {
        Known::default()
            .once(topics.iter().map(|topic| (owned(&topic.name.0), &topic.partition_indexes)))
    });
    match fetch(groups, owned(&request.group_id.0), None, asked.clone(), request.require_stable)
        .await
    {
        Ok(topics) => {
            let topics = topics.into_iter().map(|topic| old_topic(topic, 0)).collect();
            OffsetFetchResponse::default().with_topics(topics)
        }
        Err(error) if version < TOP_LEVEL_ERROR => {
            let none = |(topic, partitions): (String, Vec<i32>)| {
                let partitions = partitions.into_iter().map(|number| (number, None)).collect();
                old_topic(FetchedTopic { topic, partitions, unstable: Vec::new() }, code(error))
            };
            let topics = asked.unwrap_or_default().into_iter().map(none).collect();
            OffsetFetchResponse::default().with_topics(topics)
        }
        Err(error) => OffsetFetchResponse::default().with_error_code(code(error)),
    }
}

/// What a request has asked of one group so far.
#[derive(Default)]
struct Known {
    has_all: bool,
    partitions: BTreeMap<String, BTreeSet<i32>>,
}

impl Known {
    /// Each partition once, since the metadata of its offset may be far longer than its number.
    fn once<'a>(
        &mut self,
        topics: impl Iterator<Item = (String, &'a Vec<i32>)>,
    ) -> Vec<(String, Vec<i32>)> {
        let topics = topics.map(|(topic, numbers)| {
            let known = self.partitions.entry(topic.clone()).or_default();
            (topic, numbers.iter().copied().filter(|number| known.insert(*number)).collect())
        });
        topics.collect()
    }
}

async fn one_of_several<G: Groups>(
    groups: &G,
    version: i16,
    stable: bool,
    request: OffsetFetchRequestGroup,
    known: &mut Known,
) -> OffsetFetchResponseGroup {
    let (image, by_id) = (groups.image(), version >= TOPIC_IDS_SINCE);
    let mut unknown = Vec::new();
    let asked = request.topics.map(|topics| {
        known.once(topics.iter().filter_map(|topic| {
            match topic_in(&image, &topic.name, topic.topic_id, by_id) {
                Err(error) if by_id => {
                    let refused = topic
                        .partition_indexes
                        .iter()
                        .map(|number| new_partition(*number, None, error.code()));
                    unknown.push(
                        OffsetFetchResponseTopics::default()
                            .with_partitions(refused.collect())
                            .with_topic_id(topic.topic_id),
                    );
                    None
                }
                known => Some((
                    known.map_or(owned(&topic.name), |it| it.name.to_string()),
                    &topic.partition_indexes,
                )),
            }
        }))
    });
    let is_member = request.member_id.is_some() || request.member_epoch >= 0;
    let member =
        is_member.then(|| (owned(&request.member_id.unwrap_or_default()), request.member_epoch));
    let outcome = fetch(groups, owned(&request.group_id.0), member, asked, stable).await;
    let response = OffsetFetchResponseGroup::default().with_group_id(request.group_id);
    let with_id = |topic: OffsetFetchResponseTopics| {
        if !by_id {
            return Some(topic);
        }
        let id = image.topic(&topic.name)?.id.0;
        Some(topic.with_topic_id(id))
    };
    match outcome {
        Ok(topics) => response.with_topics(
            topics.into_iter().map(new_topic).filter_map(with_id).chain(unknown).collect(),
        ),
        Err(error) => response.with_error_code(code(error)),
    }
}

async fn fetch<G: Groups>(
    groups: &G,
    group: String,
    member: Option<(String, i32)>,
    asked: Asked,
    stable: bool,
) -> Result<Vec<FetchedTopic>, GroupError> {
    check_offsets_group_id(&group)?;
    let (shard_group, partition) = home(groups, &group)?;
    let call = move |coordinators: Coordinators| async move {
        coordinators.fetch(partition, group, member, asked).await
    };
    let mut topics = groups.on_coordinator(shard_group, call).await?;
    if !stable {
        topics.iter_mut().for_each(|topic| topic.unstable.clear());
    }
    Ok(topics)
}

/// The partitions of a topic with their codes. An offset that a transaction may still replace is not shown.
fn partitions(
    topic: FetchedTopic,
    error_code: i16,
) -> impl Iterator<Item = (i32, Option<OffsetValue>, i16)> {
    topic.partitions.into_iter().map(move |(number, value)| {
        match topic.unstable.binary_search(&number) {
            Ok(_) => (number, None, ErrorCode::UnstableOffsetCommit.code()),
            Err(_) => (number, value, error_code),
        }
    })
}

/// Offset, leader epoch and metadata; of a partition without a commit -1, -1 and "".
fn shown(value: Option<OffsetValue>) -> (i64, i32, Option<StrBytes>) {
    match value {
        Some(value) => (value.offset, value.leader_epoch, Some(wire(value.metadata))),
        None => (-1, -1, Some(StrBytes::default())),
    }
}

fn old_topic(topic: FetchedTopic, error_code: i16) -> OffsetFetchResponseTopic {
    let response = OffsetFetchResponseTopic::default().with_name(topic_name(&topic.topic));
    let partitions = partitions(topic, error_code).map(|(number, value, error_code)| {
        let (offset, epoch, metadata) = shown(value);
        OffsetFetchResponsePartition::default()
            .with_partition_index(number)
            .with_committed_offset(offset)
            .with_committed_leader_epoch(epoch)
            .with_metadata(metadata)
            .with_error_code(error_code)
    });
    response.with_partitions(partitions.collect())
}

fn new_topic(topic: FetchedTopic) -> OffsetFetchResponseTopics {
    let response = OffsetFetchResponseTopics::default().with_name(topic_name(&topic.topic));
    response.with_partitions(
        partitions(topic, 0)
            .map(|(number, value, code)| new_partition(number, value, code))
            .collect(),
    )
}

fn new_partition(
    number: i32,
    value: Option<OffsetValue>,
    error_code: i16,
) -> OffsetFetchResponsePartitions {
    let (offset, epoch, metadata) = shown(value);
    OffsetFetchResponsePartitions::default()
        .with_partition_index(number)
        .with_committed_offset(offset)
        .with_committed_leader_epoch(epoch)
        .with_metadata(metadata)
        .with_error_code(error_code)
}
