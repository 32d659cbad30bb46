//! ConsumerGroupHeartbeat (key 68), versions 0 and 1. KIP-848, KIP-1082 (the client makes its member
//! id, and may subscribe by a regular expression, 1).

use coordinators::by_topic;
use coordinators::consumer_groups::consumer_protocol::{ConsumerHeartbeat, ConsumerResponse, JOIN};
use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::GroupError;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use net::{ConnectionContext, StrBytes};

use super::{client_host, code, home, owned, owned_option, wire, Groups};

pub(crate) async fn handle<G: Groups>(
    groups: &G,
    context: &ConnectionContext,
    client_id: Option<&StrBytes>,
    version: i16,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let member_id = match (version, request.member_epoch, request.member_id.as_str()) {
        (0, JOIN, "") => uuid::Builder::from_random_bytes(groups.entropy()).into_uuid().to_string(),
        (.., id) => id.to_owned(),
    };
    let heartbeat = ConsumerHeartbeat {
        group: owned(&request.group_id),
        member_id: member_id.clone(),
        epoch: request.member_epoch,
        visible: groups.visible_topics(context),
        instance_id: owned_option(&request.instance_id),
        rack: owned_option(&request.rack_id),
        client_id: client_id.map(owned).unwrap_or_default(),
        client_host: client_host(context),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: request
            .subscribed_topic_names
            .map(|names| names.iter().map(|name| owned(name)).collect()),
        regex: owned_option(&request.subscribed_topic_regex),
        assignor: owned_option(&request.server_assignor),
        owned: request.topic_partitions.map(|topics| {
            topics
                .iter()
                .flat_map(|it| it.partitions.iter().map(|number| (it.topic_id, *number)))
                .collect()
        }),
    };
    match send(groups, groups.holder(context), heartbeat).await {
        Ok(response) => shown(response).with_member_id(Some(wire(member_id))),
        Err(error) => ConsumerGroupHeartbeatResponse::default()
            .with_error_code(code(error))
            .with_error_message(Some(wire(error.to_string()))),
    }
}

async fn send<G: Groups>(
    groups: &G,
    user: Option<net::holders::Holder>,
    heartbeat: ConsumerHeartbeat,
) -> Result<ConsumerResponse, GroupError> {
    let (shard_group, partition) = home(groups, &heartbeat.group)?;
    groups
        .on_coordinator(shard_group, async move |it: Coordinators| {
            it.for_user(partition, user, it.consumer_heartbeat(partition, heartbeat)).await
        })
        .await
}

fn shown(response: ConsumerResponse) -> ConsumerGroupHeartbeatResponse {
    let topic =
        |(id, numbers)| TopicPartitions::default().with_topic_id(id).with_partitions(numbers);
    let assignment = response.assignment.map(|it| {
        Assignment::default().with_topic_partitions(by_topic(it).into_iter().map(topic).collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_epoch(response.epoch)
        .with_heartbeat_interval_ms(response.heartbeat_interval_ms)
        .with_assignment(assignment)
}
