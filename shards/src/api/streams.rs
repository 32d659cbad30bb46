//! StreamsGroupHeartbeat (key 88) and StreamsGroupDescribe (key 89), versions 0 and 1 (KIP-1071).
//!
//! They ask the [`Caller`] themselves, because a topology names the topics. Departures: internal topics are created
//! before the response that reports them as missing, and a member of an unknown group receives UNKNOWN_MEMBER_ID, so
//! that it joins again. A group that is named twice is described once.

use coordinators::consumer_groups::streams_protocol::status::MISSING_INTERNAL_TOPICS;
use coordinators::consumer_groups::streams_protocol::{
    StreamsError, StreamsHeartbeat, TopicInfo, Topology,
};
use coordinators::consumer_groups::types::GroupError;
use indexmap::IndexSet;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::streams_group_describe_response::{DescribedGroup, Subtopology};
use kafka_protocol::messages::{
    CreateTopicsRequest, GroupId, StreamsGroupDescribeRequest, StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, TopicName,
};
use metadata::access::Resource::{Group, Topic};
use metadata::QUEUES_LEVEL;
use net::{ApiKey, ErrorCode, Request, Response, ResponseKind};

use super::errors::Refusal;
use super::groups::{
    client_host, code, home, home_of_members, owned, wire, Groups, GROUP_OPERATIONS,
};
use super::names::{check_topic_name, topic_name};
use super::topics::metadata::NO_OPERATIONS;
use super::Caller;
use crate::config::group_settings::GroupSettings;
use crate::shard::Broker;

/// Kafka's defaults. Only warm-up tasks depend on the lag, and none are assigned.
const ACCEPTABLE_RECOVERY_LAG: i64 = 10_000;
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
/// The maximum time that a heartbeat waits for its internal topics. A timeout does not cancel their creation.
const CREATION_TIMEOUT_MS: i32 = 5000;
const CREATION_VERSION: i16 = 7;
const DESCRIPTION_NOT_STORED: i8 = 1;

pub(crate) async fn heartbeat(
    broker: Broker,
    request: Request,
    body: StreamsGroupHeartbeatRequest,
) -> Response {
    let response = send_heartbeat(&broker, &request, body).await.unwrap_or_else(|refusal| {
        StreamsGroupHeartbeatResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(refusal.message.map(wire))
            .with_status(Some(Vec::new()))
    });
    Response::Message(response.into())
}

async fn send_heartbeat(
    broker: &Broker,
    request: &Request,
    mut body: StreamsGroupHeartbeatRequest,
) -> Result<StreamsGroupHeartbeatResponse, Refusal> {
    let (group, member_id) = (owned(&body.group_id), body.member_id.clone());
    let topology = body.topology.take().map(Topology::from);
    let caller = admit(broker, request, &group)?;
    for name in topology.iter().flat_map(|it| &it.subtopologies).flat_map(|it| it.topics()) {
        if check_topic_name(name).is_err() || metadata::is_internal(name) {
            let text = format!("A topology cannot use the topic name {name:.255}.");
            return Err(Refusal::new(ErrorCode::StreamsInvalidTopology, text));
        }
        if caller.as_ref().is_some_and(|it| !it.may(Topic, name)) {
            return Err(Refusal::bare(ErrorCode::TopicAuthorizationFailed));
        }
    }
    let image = broker.image();
    let settings = GroupSettings::of(&broker.options().settings, &image, &group);
    let beat = StreamsHeartbeat {
        request: body,
        topology,
        client_id: request.client_id.as_ref().map(owned).unwrap_or_default(),
        client_host: client_host(&request.context),
        session_timeout_ms: settings.number("streams.session.timeout.ms"),
        assignment_interval_ms: settings.number("streams.assignment.interval.ms"),
        initial_delay_ms: settings.number("streams.initial.rebalance.delay.ms"),
        standby_replicas: settings.number("streams.num.standby.replicas") as usize,
        max_size: settings.limit("group.streams.max.size"),
    };
    let (home, partition) = home(broker, &group).map_err(|it| refusal(&group, it))?;
    let user = broker.holder(&request.context);
    let outcome = broker.on_coordinator(home, async move |it| {
        it.for_user(partition, user, it.streams_heartbeat(partition, beat)).await
    });
    let outcome = outcome.await.map_err(|error| match error {
        StreamsError::Group(error) => refusal(&group, error),
        StreamsError::InvalidTopology(text) => {
            Refusal::new(ErrorCode::StreamsInvalidTopology, text)
        }
    })?;
    let mut response = outcome.response.with_member_id(member_id);
    if response.member_epoch > 0 {
        response.heartbeat_interval_ms = settings.number("streams.heartbeat.interval.ms");
        response.task_offset_interval_ms = TASK_OFFSET_INTERVAL_MS;
        response.acceptable_recovery_lag = ACCEPTABLE_RECOVERY_LAG;
    }
    if let Some(status) =
        response.status.iter_mut().flatten().find(|it| it.status_code == MISSING_INTERNAL_TOPICS)
    {
        let failure = create(broker, request, outcome.missing_topics).await.unwrap_or_default();
        status.status_detail = wire(format!("{}{failure}", status.status_detail));
    }
    Ok(response)
}

/// Sends CreateTopics in the name of the client, so that its ACLs and its quota apply. Returns the first failure.
async fn create(broker: &Broker, request: &Request, topics: Vec<TopicInfo>) -> Option<String> {
    if topics.is_empty() {
        return None;
    }
    let topics = topics.into_iter().map(|topic| {
        let configs = topic.configs.into_iter();
        let configs = configs.map(|it| {
            CreatableTopicConfig::default().with_name(wire(it.key)).with_value(Some(wire(it.value)))
        });
        CreatableTopic::default()
            .with_name(topic_name(&topic.name))
            .with_num_partitions(topic.partitions)
            .with_replication_factor(if topic.replication_factor > 0 {
                topic.replication_factor
            } else {
                -1
            })
            .with_configs(configs.collect())
    });
    let creation = Request {
        api_key: ApiKey::CreateTopics,
        version: CREATION_VERSION,
        body: CreateTopicsRequest::default()
            .with_topics(topics.collect())
            .with_timeout_ms(CREATION_TIMEOUT_MS)
            .into(),
        client_id: request.client_id.clone(),
        context: request.context.clone(),
        ..*request
    };
    let Response::Message(ResponseKind::CreateTopics(created)) =
        super::respond(broker.clone(), creation).await
    else {
        return None;
    };
    let failed = created
        .topics
        .iter()
        .find(|it| ![0, ErrorCode::TopicAlreadyExists.code()].contains(&it.error_code))?;
    let (name, why) = (failed.name.as_str(), failed.error_message.as_deref().unwrap_or_default());
    Some(format!(
        "; Creation failed: {name} ({} {why:.1000})",
        ErrorCode::from_code(failed.error_code)?.name()
    ))
}

pub(crate) async fn describe(
    broker: Broker,
    request: Request,
    body: StreamsGroupDescribeRequest,
) -> Response {
    let mut response = StreamsGroupDescribeResponse::default();
    for group_id in IndexSet::<GroupId>::from_iter(body.group_ids) {
        let found = describe_one(&broker, &request, &group_id, body.include_authorized_operations);
        let described = match found.await {
            Ok(group) if body.include_topology_description => {
                group.with_topology_description_status(DESCRIPTION_NOT_STORED)
            }
            Ok(group) => group,
            Err(refusal) => DescribedGroup::default()
                .with_error_code(refusal.code.code())
                .with_error_message(refusal.message.map(wire)),
        };
        response.groups.push(described.with_group_id(group_id));
    }
    Response::Message(response.into())
}

async fn describe_one(
    broker: &Broker,
    request: &Request,
    name: &str,
    with_operations: bool,
) -> Result<DescribedGroup, Refusal> {
    let caller = admit(broker, request, name)?;
    let ((home, partition), id) =
        (home_of_members(broker, name).map_err(|it| refusal(name, it))?, name.to_owned());
    let group =
        broker.on_coordinator(home, async move |it| it.describe_streams_group(partition, id).await);
    let mut group = group.await.map_err(|it| refusal(name, it))?;
    group.authorized_operations = if with_operations { GROUP_OPERATIONS } else { NO_OPERATIONS };
    if let Some(caller) = caller {
        caller.mask(&mut group.authorized_operations, Group, name);
        let subtopologies = group.topology.iter().flat_map(|it| it.subtopologies.iter().flatten());
        if !subtopologies.flat_map(topics).all(|topic| caller.may(Topic, topic)) {
            return Err(Refusal::bare(ErrorCode::TopicAuthorizationFailed));
        }
    }
    Ok(group)
}

fn topics(subtopology: &Subtopology) -> impl Iterator<Item = &TopicName> {
    let internal =
        subtopology.state_changelog_topics.iter().chain(&subtopology.repartition_source_topics);
    let named = subtopology.source_topics.iter().chain(&subtopology.repartition_sink_topics);
    named.chain(internal.map(|it| &it.name))
}

/// Checks the format level and the permission on the group.
fn admit(broker: &Broker, request: &Request, group: &str) -> Result<Option<Caller>, Refusal> {
    broker.metadata().with_image(|image| image.require_level(QUEUES_LEVEL, "a streams group"))?;
    let caller = Caller::of(broker, request);
    match caller.as_ref().is_none_or(|it| it.may(Group, group)) {
        true => Ok(caller),
        false => Err(Refusal::bare(ErrorCode::GroupAuthorizationFailed)),
    }
}

fn refusal(group: &str, error: GroupError) -> Refusal {
    let message = match error {
        GroupError::GroupIdNotFound => format!("Group {group:.255} is not a streams group."),
        error => error.to_string(),
    };
    Refusal::new(
        ErrorCode::from_code(code(error)).unwrap_or(ErrorCode::UnknownServerError),
        message,
    )
}
