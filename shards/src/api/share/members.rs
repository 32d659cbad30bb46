//! ShareGroupHeartbeat (key 76) and ShareGroupDescribe (key 77), version 1.
//!
//! Departures: the first response already has the member's partitions. A member of an unknown group receives
//! UNKNOWN_MEMBER_ID, so that it joins again. A group that is named twice is described once.

use coordinators::by_topic;
use coordinators::consumer_groups::consumer_protocol::LEAVE;
use coordinators::consumer_groups::share_protocol::{
    DescribedShareMember, ShareHeartbeat, ASSIGNOR,
};
use indexmap::IndexSet;
use kafka_protocol::messages::share_group_describe_response::{
    self as described, DescribedGroup, Member,
};
use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use metadata::{Image, TopicId};
use net::Request;

use super::{check_level, refusal};
use crate::api::errors::Refusal;
use crate::api::groups::{
    client_host, home, home_of_members, owned, owned_option, wire, wire_option, Groups,
    GROUP_OPERATIONS,
};
use crate::api::names::{text, topic_name};
use crate::config::group_settings::GroupSettings;
use crate::shard::Broker;

pub(crate) async fn heartbeat(
    broker: &Broker,
    request: &Request,
    body: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    send_heartbeat(broker, request, body).await.unwrap_or_else(|refusal| {
        ShareGroupHeartbeatResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(refusal.text())
    })
}

async fn send_heartbeat(
    broker: &Broker,
    request: &Request,
    body: ShareGroupHeartbeatRequest,
) -> Result<ShareGroupHeartbeatResponse, Refusal> {
    check_level(broker)?;
    let (image, group) = (broker.image(), body.group_id.as_str());
    let config = GroupSettings::of(&broker.options().settings, &image, group);
    let heartbeat = ShareHeartbeat {
        group: group.to_owned(),
        member_id: owned(&body.member_id),
        epoch: body.member_epoch,
        rack: owned_option(&body.rack_id),
        client_id: request.client_id.as_ref().map(owned).unwrap_or_default(),
        client_host: client_host(&request.context),
        topics: body.subscribed_topic_names.map(|names| names.iter().map(|it| owned(it)).collect()),
        session_timeout_ms: config.number("share.session.timeout.ms"),
        assignment_interval_ms: config.number("share.assignment.interval.ms"),
        max_size: config.limit("group.share.max.size"),
    };
    let (home, partition) = home(broker, group).map_err(|it| refusal(group, it))?;
    let user = broker.holder(&request.context);
    let outcome = broker.on_coordinator(home, async move |it| {
        it.for_user(partition, user, it.share_heartbeat(partition, heartbeat)).await
    });
    let (epoch, assigned) = outcome.await.map_err(|it| refusal(group, it))?;
    let topic =
        |(id, numbers)| TopicPartitions::default().with_topic_id(id).with_partitions(numbers);
    let assignment = assigned.map(|it| {
        Assignment::default().with_topic_partitions(by_topic(it).into_iter().map(topic).collect())
    });
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(body.member_id))
        .with_member_epoch(epoch)
        .with_heartbeat_interval_ms(if epoch == LEAVE {
            0
        } else {
            config.number("share.heartbeat.interval.ms")
        })
        .with_assignment(assignment))
}

pub(crate) async fn describe(
    broker: &Broker,
    request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    let mut response = ShareGroupDescribeResponse::default();
    for name in request.group_ids.into_iter().collect::<IndexSet<_>>() {
        let group = match describe_one(broker, &name).await {
            Ok(group) if request.include_authorized_operations => {
                group.with_authorized_operations(GROUP_OPERATIONS)
            }
            Ok(group) => group,
            Err(refusal) => DescribedGroup::default()
                .with_error_code(refusal.code.code())
                .with_error_message(refusal.text()),
        };
        response.groups.push(group.with_group_id(name));
    }
    response
}

async fn describe_one(broker: &Broker, name: &str) -> Result<DescribedGroup, Refusal> {
    check_level(broker)?;
    let ((home, partition), id) =
        (home_of_members(broker, name).map_err(|it| refusal(name, it))?, name.to_owned());
    let group =
        broker.on_coordinator(home, async move |it| it.describe_share_group(partition, id).await);
    let (group, image) = (group.await.map_err(|it| refusal(name, it))?, broker.image());
    Ok(DescribedGroup::default()
        .with_group_state(text(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.epoch)
        .with_assignor_name(text(ASSIGNOR))
        .with_members(group.members.into_iter().map(|it| member(&image, it)).collect()))
}

fn member(image: &Image, member: DescribedShareMember) -> Member {
    let DescribedShareMember { member_id, epoch, subscription, assigned } = member;
    let topics = by_topic(assigned).into_iter().filter_map(|(id, numbers)| {
        let name = topic_name(&image.topic_by_id(TopicId(id))?.name);
        Some(
            described::TopicPartitions::default()
                .with_topic_id(id)
                .with_topic_name(name)
                .with_partitions(numbers),
        )
    });
    Member::default()
        .with_member_id(wire(member_id))
        .with_rack_id(wire_option(subscription.rack))
        .with_member_epoch(epoch)
        .with_client_id(wire(subscription.client_id))
        .with_client_host(wire(subscription.client_host))
        .with_subscribed_topic_names(subscription.topics.iter().map(|it| topic_name(it)).collect())
        .with_assignment(described::Assignment::default().with_topic_partitions(topics.collect()))
}
