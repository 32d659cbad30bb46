//! DescribeShareGroupOffsets (key 90), versions 0 and 1, AlterShareGroupOffsets (91) and DeleteShareGroupOffsets (92),
//! version 0. KIP-932, KIP-1226 (the lag, 1).
//!
//! Departures: records that retention has deleted do not count as lag. A group that is named twice is described once.
//! If a group's records can wait, version 1 has a tagged field with the three numbers of [`bounds`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinators::by_topic;
use coordinators::consumer_groups::share_protocol::Window;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, TopicName,
};
use metadata::{Image, Topic, TopicId};
use net::ErrorCode;
use uuid::Uuid;

use super::{check_level, refusal};
use crate::api::errors::Refusal;
use crate::api::groups::{exists, home_of_members, owned, Groups};
use crate::api::names::{text, topic_name};
use crate::queues::rpcs::{bind_to_term, bounds};
use crate::shard::Broker;

/// The leaders that are asked at once for the ends of their partitions.
const ASKED_AT_ONCE: usize = 256;
const BOUND_AT_ONCE: usize = 64;
const BINDING_TIMEOUT: Duration = Duration::from_secs(2);
const UNKNOWN: i16 = ErrorCode::UnknownTopicOrPartition.code();

pub(crate) async fn describe(
    broker: &Broker,
    version: i16,
    request: DescribeShareGroupOffsetsRequest,
) -> DescribeShareGroupOffsetsResponse {
    let (mut response, mut known) = (DescribeShareGroupOffsetsResponse::default(), BTreeSet::new());
    for asked in request.groups.into_iter().filter(|it| known.insert(it.group_id.clone())) {
        let group = DescribedGroup::default().with_group_id(asked.group_id.clone());
        response.groups.push(match describe_group(broker, asked, version >= 1).await {
            Ok(topics) => group.with_topics(topics),
            Err(refusal) => {
                group.with_error_code(refusal.code.code()).with_error_message(refusal.text())
            }
        });
    }
    response
}

async fn describe_group(
    broker: &Broker,
    asked: DescribeShareGroupOffsetsRequestGroup,
    has_lag: bool,
) -> Result<Vec<DescribedTopic>, Refusal> {
    check_level(broker)?;
    let (group, id) = (asked.group_id.as_str(), owned(&asked.group_id));
    let (home, partition) = home_of_members(broker, group).map_err(|it| refusal(group, it))?;
    let stored = broker.on_coordinator(home, async move |it| it.windows(partition, id).await);
    let (stored, image) = (stored.await.map_err(|it| refusal(group, it))?, broker.image());
    let topics: Vec<(TopicName, Vec<i32>)> = match asked.topics {
        Some(topics) => topics.into_iter().map(|it| (it.topic_name, it.partitions)).collect(),
        None => by_topic(stored.iter().map(|(partition, _)| *partition))
            .into_iter()
            .filter_map(|(id, numbers)| {
                Some((topic_name(&image.topic_by_id(TopicId(id))?.name), numbers))
            })
            .collect(),
    };
    let mut windows = BTreeMap::new();
    windows.extend(stored);
    let mut described = Vec::new();
    for (name, numbers) in topics {
        let (topic, mut partitions) = (image.topic(&name).map(|it| &**it), Vec::new());
        let id = id_of(&image, &name);
        for some in numbers.chunks(ASKED_AT_ONCE) {
            let one = |number: &i32| {
                let window = windows.get(&(id, *number));
                describe_partition(broker, (group, topic, *number), window, has_lag)
            };
            partitions.extend(rt::join_all(some.iter().map(one)).await);
        }
        described.push(
            DescribedTopic::default()
                .with_topic_name(name)
                .with_topic_id(id)
                .with_partitions(partitions),
        );
    }
    Ok(described)
}

async fn describe_partition(
    broker: &Broker,
    (group, topic, number): (&str, Option<&Topic>, i32),
    window: Option<&Window>,
    has_lag: bool,
) -> DescribedPartition {
    let start = window.and_then(|it| it.start);
    let mut partition = DescribedPartition::default()
        .with_partition_index(number)
        .with_start_offset(start.unwrap_or(-1));
    let lag = async {
        start?;
        let (log, waits) = bounds(broker, topic?.partition(number)?.group, group).await?;
        Some(((log.end - window?.progress(log.start)?).max(0), waits))
    };
    if has_lag {
        let (lag, waits) = lag.await.unwrap_or((-1, None));
        partition.lag = lag;
        let waits = waits.map(|it| it.map(i64::to_be_bytes).concat().into());
        partition.unknown_tagged_fields.extend(waits.map(|it| (net::SHARE_WAITS_TAG, it)));
    }
    partition
}

pub(crate) async fn alter(
    broker: &Broker,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let (image, response) = (broker.image(), AlterShareGroupOffsetsResponse::default());
    if let Err(refusal) = reset(broker, &image, &request).await {
        return response.with_error_code(refusal.code.code()).with_error_message(refusal.text());
    }
    let topics = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            let code =
                if exists(&image, &topic.topic_name, it.partition_index) { 0 } else { UNKNOWN };
            AlteredPartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(code)
        });
        AlteredTopic::default()
            .with_topic_id(id_of(&image, &topic.topic_name))
            .with_partitions(partitions.collect())
            .with_topic_name(topic.topic_name.clone())
    });
    response.with_responses(topics.collect())
}

async fn reset(
    broker: &Broker,
    image: &Image,
    request: &AlterShareGroupOffsetsRequest,
) -> Result<(), Refusal> {
    check_level(broker)?;
    let (name, id) = (request.group_id.as_str(), owned(&request.group_id));
    let (home, partition) = home_of_members(broker, name).map_err(|it| refusal(name, it))?;
    // Of the offsets for one partition, the last one counts.
    let mut topics = BTreeMap::<String, BTreeMap<i32, Window>>::new();
    for topic in &request.topics {
        for it in topic
            .partitions
            .iter()
            .filter(|it| exists(image, &topic.topic_name, it.partition_index))
        {
            let window =
                Window { start: Some(it.start_offset).filter(|it| *it >= 0), runs: Vec::new() };
            topics.entry(owned(&topic.topic_name)).or_default().insert(it.partition_index, window);
        }
    }
    let starts = Vec::from_iter(topics.iter().flat_map(|(topic, windows)| {
        windows.iter().filter_map(|(number, it)| Some((image.topic(topic)?, (*number, it.start?))))
    }));
    let windows = topics.into_iter().map(|(name, it)| (name, Vec::from_iter(it))).collect();
    let reset =
        broker.on_coordinator(home, async move |it| it.reset_windows(partition, id, windows).await);
    reset.await.map_err(|it| refusal(name, it))?;
    let binding = async {
        for some in starts.chunks(BOUND_AT_ONCE) {
            rt::join_all(some.iter().map(|(topic, it)| bind_to_term(broker, name, topic, *it)))
                .await;
        }
    };
    // The reset counts even if a partition has no leader.
    let _ = broker.shard().timeout(BINDING_TIMEOUT, binding).await;
    Ok(())
}

pub(crate) async fn delete(
    broker: &Broker,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let (image, name, id) = (broker.image(), request.group_id.as_str(), owned(&request.group_id));
    let ids = Vec::from_iter(request.topics.iter().map(|it| id_of(&image, &it.topic_name)));
    let deleted = async {
        check_level(broker)?;
        let ((home, partition), ids) =
            (home_of_members(broker, name).map_err(|it| refusal(name, it))?, ids.clone());
        let deleted = broker
            .on_coordinator(home, async move |it| it.delete_windows(partition, id, ids).await);
        deleted.await.map_err(|it| refusal(name, it))
    };
    let response = DeleteShareGroupOffsetsResponse::default();
    let deleted = match deleted.await {
        Ok(deleted) => deleted,
        Err(refusal) => {
            return response.with_error_code(refusal.code.code()).with_error_message(refusal.text())
        }
    };
    let topics = request.topics.into_iter().zip(ids).zip(deleted).map(|((topic, id), had_any)| {
        let topic = DeletedTopic::default().with_topic_name(topic.topic_name);
        match had_any {
            true => topic.with_topic_id(id),
            false => topic
                .with_error_code(UNKNOWN)
                .with_error_message(Some(text("There is no offset information to delete."))),
        }
    });
    response.with_responses(topics.collect())
}

/// Nil for an unknown topic.
fn id_of(image: &Image, topic: &str) -> Uuid {
    image.topic(topic).map_or(Uuid::nil(), |topic| topic.id.0)
}
