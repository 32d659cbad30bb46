//! The screens of requests about topics. A name is denied whether its topic exists or not.

use kafka_protocol::messages::*;
use metadata::access::Operation;
use metadata::access::Resource::Topic;
use metadata::TopicId;
use uuid::Uuid;

use super::caller::TOPIC_DENIED;
use super::{take_denied, Caller, Verdict};
use crate::api::names::topic_name;
use crate::api::topics::describe_topic_partitions::PAGE_TOPICS_MAX;

const MESSAGE: Option<net::StrBytes> =
    Some(net::StrBytes::from_static_str("Authorization failed."));

pub(super) fn metadata(caller: Caller, request: &mut MetadataRequest) -> Verdict {
    use metadata_response::MetadataResponseTopic as Shown;
    let wants_all = request.topics.as_ref().is_none_or(|it| caller.version == 0 && it.is_empty());
    let wants_creation = caller.version < 4 || request.allow_auto_topic_creation;
    let creates = wants_creation && caller.broker.metadata().config().auto_create_topics;
    let creator = caller.asking(ApiKey::CreateTopics);
    let is_allowed = |asked: &metadata_request::MetadataRequestTopic| match &asked.name {
        Some(name) if asked.topic_id.is_nil() => {
            let is_new = creates && caller.image.topic(name).is_none();
            caller.may(Topic, name) && (!is_new || creator.may_use_cluster_or_topic(name))
        }
        // The response has the name.
        _ => true,
    };
    let denied = request.topics.as_mut().map(|it| take_denied(it, is_allowed)).unwrap_or_default();
    let is_none_left = !wants_all && request.topics.iter().all(Vec::is_empty);
    amend!(Metadata, |response| {
        let refused = || Shown::default().with_error_code(TOPIC_DENIED);
        response.topics.retain_mut(|topic| {
            let name = topic.name.clone().unwrap_or_default();
            // In version 0 an empty list asks for all topics.
            if is_none_left || (wants_all && !caller.sees(Topic, &name)) {
                return false;
            }
            caller.mask(&mut topic.topic_authorized_operations, Topic, &name);
            if topic.error_code == 0 && !caller.may(Topic, &name) {
                *topic = refused().with_name(None).with_topic_id(topic.topic_id);
            }
            true
        });
        response.topics.extend(denied.map(|asked| refused().with_name(asked.name)));
        caller.mask_cluster(&mut response.cluster_authorized_operations);
    })
}

pub(super) fn describe_partitions(
    caller: Caller,
    request: &mut DescribeTopicPartitionsRequest,
) -> Verdict {
    use describe_topic_partitions_request::TopicRequest;
    use describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic as Shown;
    let from = request.cursor.as_ref().map(|it| it.topic_name.clone()).unwrap_or_default();
    let wants_all = request.topics.is_empty();
    if wants_all {
        // Filtering the response would not do: its cursor names the next topic.
        let seen = caller.image.topics_from(&from).filter(|it| caller.sees(Topic, &it.name));
        request.topics = seen
            .take(PAGE_TOPICS_MAX)
            .map(|it| TopicRequest::default().with_name(topic_name(&it.name)))
            .collect();
    }
    let denied = take_denied(&mut request.topics, |topic| caller.may(Topic, &topic.name));
    let denied =
        denied.map(|it| Shown::default().with_name(Some(it.name)).with_error_code(TOPIC_DENIED));
    if request.topics.is_empty() {
        return Verdict::refuse(
            DescribeTopicPartitionsResponse::default().with_topics(denied.collect()),
        );
    }
    if wants_all && request.topics[0].name != from {
        request.cursor = None;
    }
    amend!(DescribeTopicPartitions, |response| {
        for topic in &mut response.topics {
            let name = topic.name.clone().unwrap_or_default();
            caller.mask(&mut topic.topic_authorized_operations, Topic, &name);
        }
        response.topics.extend(denied);
    })
}

pub(super) fn create(caller: Caller, request: &mut CreateTopicsRequest) -> Verdict {
    use create_topics_response::CreatableTopicResult as Result;
    let denied = take_denied(&mut request.topics, |it| caller.may_use_cluster_or_topic(&it.name));
    let denied = denied.map(|it| {
        message!(Result { name: it.name, error_code: TOPIC_DENIED, error_message: MESSAGE })
    });
    amend!(CreateTopics, |response| {
        for topic in response.topics.iter_mut().filter(|topic| topic.error_code == 0) {
            if caller.version >= 5 && !caller.has(Operation::DescribeConfigs, Topic, &topic.name) {
                topic.topic_config_error_code = TOPIC_DENIED;
                (topic.num_partitions, topic.replication_factor) = (-1, -1);
                topic.configs = Some(Vec::new());
            }
        }
        response.topics.extend(denied);
    })
}

pub(super) fn delete(caller: Caller, request: &mut DeleteTopicsRequest) -> Verdict {
    use delete_topics_response::DeletableTopicResult as Result;
    let may = |name: &str| caller.may_use_cluster_or_topic(name);
    let by_name = take_denied(&mut request.topic_names, |name| may(name));
    let others = take_denied(&mut request.topics, |asked| {
        let known = caller.image.topic_by_id(TopicId(asked.topic_id));
        asked.name.iter().all(|name| may(name)) && known.is_none_or(|topic| may(&topic.name))
    });
    let denied = by_name
        .map(|name| (Some(name), Uuid::nil()))
        .chain(others.map(|it| (it.name, it.topic_id)));
    let denied = denied
        .map(|(name, id)| message!(Result { name: name, topic_id: id, error_code: TOPIC_DENIED }));
    amend!(DeleteTopics, |response| response.responses.extend(denied))
}

pub(super) fn create_partitions(caller: Caller, request: &mut CreatePartitionsRequest) -> Verdict {
    use create_partitions_response::CreatePartitionsTopicResult as Result;
    let denied = take_denied(&mut request.topics, |topic| caller.may(Topic, &topic.name));
    let denied = denied.map(|it| message!(Result { name: it.name, error_code: TOPIC_DENIED }));
    amend!(CreatePartitions, |response| response.results.extend(denied))
}

pub(super) fn list_offsets(caller: Caller, request: &mut ListOffsetsRequest) -> Verdict {
    use list_offsets_response::*;
    let denied = take_denied(&mut request.topics, |it| caller.may(Topic, &it.name)).map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            message!(ListOffsetsPartitionResponse {
                partition_index: it.partition_index,
                error_code: TOPIC_DENIED
            })
        });
        message!(ListOffsetsTopicResponse { name: topic.name, partitions: partitions.collect() })
    });
    amend!(ListOffsets, |response| response.topics.extend(denied))
}

pub(super) fn offset_for_epoch(
    caller: Caller,
    request: &mut OffsetForLeaderEpochRequest,
) -> Verdict {
    use offset_for_leader_epoch_response::*;
    let denied = take_denied(&mut request.topics, |it| caller.may(Topic, &it.topic)).map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            message!(EpochEndOffset { partition: it.partition, error_code: TOPIC_DENIED })
        });
        message!(OffsetForLeaderTopicResult {
            topic: topic.topic,
            partitions: partitions.collect()
        })
    });
    amend!(OffsetForLeaderEpoch, |response| response.topics.extend(denied))
}

pub(super) fn delete_records(caller: Caller, request: &mut DeleteRecordsRequest) -> Verdict {
    use delete_records_response::*;
    let denied = take_denied(&mut request.topics, |it| caller.may(Topic, &it.name)).map(|topic| {
        let partitions = topic.partitions.iter().map(|it| {
            message!(DeleteRecordsPartitionResult {
                partition_index: it.partition_index,
                low_watermark: -1,
                error_code: TOPIC_DENIED
            })
        });
        message!(DeleteRecordsTopicResult { name: topic.name, partitions: partitions.collect() })
    });
    amend!(DeleteRecords, |response| response.topics.extend(denied))
}

pub(super) fn describe_producers(
    caller: Caller,
    request: &mut DescribeProducersRequest,
) -> Verdict {
    use describe_producers_response::*;
    let denied = take_denied(&mut request.topics, |it| caller.may(Topic, &it.name)).map(|topic| {
        let partitions = topic.partition_indexes.iter().map(|index| {
            message!(PartitionResponse { partition_index: *index, error_code: TOPIC_DENIED })
        });
        message!(TopicResponse { name: topic.name, partitions: partitions.collect() })
    });
    amend!(DescribeProducers, |response| response.topics.extend(denied))
}
