//! ConsumerGroupDescribe (key 69), versions 0 and 1. KIP-848, KIP-1099 (the type of a member, 1).
//!
//! A classic group is not found, so that clients ask DescribeGroups. Departure: a group that is named
//! twice has one response.

use coordinators::by_topic;
use coordinators::consumer_groups::consumer_protocol::{
    ConsumerDescription, DescribedConsumer, Partitions,
};
use coordinators::consumer_groups::runtime::Coordinators;
use coordinators::consumer_groups::types::GroupError;
use indexmap::IndexSet;
use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse};
use metadata::{Image, TopicId};

use super::{code, home_of_members, owned, wire, wire_option, Groups, GROUP_OPERATIONS};
use crate::api::names::{text, topic_name};

pub(crate) async fn handle<G: Groups>(
    groups: &G,
    request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    let mut response = ConsumerGroupDescribeResponse::default();
    for name in request.group_ids.into_iter().collect::<IndexSet<_>>() {
        let group =
            match describe(groups, owned(&name)).await.map(|group| shown(&groups.image(), group)) {
                Ok(group) if request.include_authorized_operations => {
                    group.with_authorized_operations(GROUP_OPERATIONS)
                }
                Ok(group) => group,
                Err(error) => DescribedGroup::default()
                    .with_error_code(code(error))
                    .with_error_message(Some(wire(message(&name, error)))),
            };
        response.groups.push(group.with_group_id(name));
    }
    response
}

/// Kafka's tools print these.
fn message(group: &str, error: GroupError) -> String {
    match error {
        GroupError::GroupIdNotFound => format!("Group {group} not found."),
        GroupError::ClassicGroup(_) => format!("Group {group} is not a consumer group."),
        error => error.to_string(),
    }
}

async fn describe<G: Groups>(groups: &G, group: String) -> Result<ConsumerDescription, GroupError> {
    let (shard_group, partition) = home_of_members(groups, &group)?;
    groups
        .on_coordinator(shard_group, async move |it: Coordinators| {
            it.describe_consumers(partition, group).await
        })
        .await
}

fn shown(image: &Image, group: ConsumerDescription) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_state(text(group.state))
        .with_group_epoch(group.epoch)
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(text(group.assignor.name()))
        .with_members(group.members.into_iter().map(|it| member(image, it)).collect())
}

fn member(image: &Image, member: DescribedConsumer) -> Member {
    let DescribedConsumer { member_id, epoch, subscriber, assigned, target } = member;
    Member::default()
        .with_member_id(wire(member_id))
        .with_instance_id(wire_option(subscriber.instance_id))
        .with_rack_id(wire_option(subscriber.rack))
        .with_member_epoch(epoch)
        .with_client_id(wire(subscriber.client_id))
        .with_client_host(wire(subscriber.client_host))
        .with_subscribed_topic_names(
            subscriber.topics.iter().map(|name| topic_name(name)).collect(),
        )
        .with_subscribed_topic_regex(Some(wire(subscriber.regex)))
        .with_assignment(assignment(image, assigned))
        .with_target_assignment(assignment(image, target))
        .with_member_type(subscriber.classic.is_none().into())
}

fn assignment(image: &Image, partitions: Partitions) -> Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(id, numbers)| {
        let name = topic_name(&image.topic_by_id(TopicId(id))?.name);
        Some(
            TopicPartitions::default()
                .with_topic_id(id)
                .with_topic_name(name)
                .with_partitions(numbers),
        )
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
