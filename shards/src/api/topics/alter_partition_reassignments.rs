//! AlterPartitionReassignments (key 45), versions 0 and 1, and ListPartitionReassignments (key 46),
//! version 0. KIP-455. The leaders of the partitions carry the reassignments out (`cluster/membership/reassignments.rs`).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};
use metadata::{Command, Image, NodeId, Partition, Topic};
use net::ErrorCode;
use wal::GroupId;

use super::replica_assignment::{check_manual, mark_manual, placer};
use crate::api::admin::{Admin, SUBMIT_TIMEOUT};
use crate::api::audit::Origin;
use crate::api::errors::Refusal;
use crate::api::items;
use crate::api::names::{broker_ids, topic_name};
use crate::config::spare_replicas::{is_marked, is_wanted, shown, unmarking, SHOWN_REPLICAS};
use crate::config::{topic_rules, BrokerView};

/// The group of a partition and the nodes that it is to have; no nodes take a reassignment back.
type Asked = (GroupId, Vec<NodeId>);

pub(crate) async fn handle_alter<A: Admin>(
    admin: &A,
    version: i16,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let image = admin.image();
    let may_resize = version == 0 || request.allow_replication_factor_change;
    let asked = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|asked| check(&image, &topic.name, asked, may_resize))
    });
    let mut reassignments: Vec<Result<Asked, Refusal>> = asked.collect();
    let raised = reassignments.iter().flatten().filter(|(_, nodes)| nodes.len() > SHOWN_REPLICAS);
    let raised = BTreeSet::from_iter(raised.map(|(group, _)| *group));
    add_spares(admin, &image, &mut reassignments);
    let assigned = |(group, nodes): &Asked| {
        Some(image.partition_by_group(*group).filter(|_| !nodes.is_empty())?.topic.id)
    };
    mark_manual(admin, reassignments.iter_mut(), assigned).await;
    let command = |partitions| Command::ReassignPartitions { partitions };
    items::submit(admin, Origin::Request, reassignments.iter_mut(), SUBMIT_TIMEOUT, command).await;
    let raised = reassignments.iter().flatten().filter(|(group, _)| raised.contains(group));
    let topics = raised.filter_map(|(group, _)| Some(&**image.partition_by_group(*group)?.topic));
    if let Some(command) = unmarking(topics) {
        // If this fails, clients still see two replicas, and the same request can be repeated.
        let _ = admin.submit(Origin::Request, command, SUBMIT_TIMEOUT).await;
    }
    let mut results = reassignments.into_iter();
    let responses = request.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut results).map(|(asked, result)| {
            let reply = ReassignablePartitionResponse::default()
                .with_partition_index(asked.partition_index)
                .with_error_message(None);
            match result {
                Ok(_) => reply,
                Err(refusal) => {
                    reply.with_error_code(refusal.code.code()).with_error_message(refusal.text())
                }
            }
        });
        let partitions = partitions.collect();
        ReassignableTopicResponse::default().with_name(topic.name).with_partitions(partitions)
    });
    let response = AlterPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_responses(responses.collect());
    match version {
        0 => response,
        _ => response.with_allow_replication_factor_change(request.allow_replication_factor_change),
    }
}

/// A reassignment names the replicas that clients see, so one to two nodes keeps the partition's spare.
fn add_spares<A: Admin>(admin: &A, image: &Image, reassignments: &mut [Result<Asked, Refusal>]) {
    let view = BrokerView::new(admin.settings(), image);
    let mut placer = placer(image, admin);
    let named =
        BTreeSet::from_iter(reassignments.iter().flatten().flat_map(|(_, nodes)| nodes.clone()));
    let named = Vec::from_iter(named);
    for (group, nodes) in reassignments.iter_mut().flatten() {
        let found = image.partition_by_group(*group);
        let Some(found) = found.filter(|it| is_marked(&it.topic.configs)) else { continue };
        let present = found.partition.wanted_nodes();
        if present.len() > SHOWN_REPLICAS || is_wanted(&found.topic.configs, &view) {
            placer.add_spare(nodes, &present, &named);
        }
    }
}

fn check(
    image: &Image,
    topic: &TopicName,
    asked: &ReassignablePartition,
    may_resize: bool,
) -> Result<Asked, Refusal> {
    let found = image.topic(topic).and_then(|it| Some((it, it.partition(asked.partition_index)?)));
    let Some((topic, partition)) = found else {
        let message = "This server does not host this topic-partition.";
        return Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
    };
    let Some(replicas) = &asked.replicas else {
        return match &partition.reassignment {
            Some(_) => Ok((partition.group, Vec::new())),
            None => Err(Refusal::bare(ErrorCode::NoReassignmentInProgress)),
        };
    };
    let wanted: Vec<NodeId> = replicas.iter().map(|id| NodeId(id.0)).collect();
    check_manual(image, &wanted, Some(partition))?;
    let replicas = match partition.wanted().len() {
        3 if is_marked(&topic.configs) => SHOWN_REPLICAS,
        replicas => replicas,
    };
    if !may_resize && wanted.len() != replicas {
        let message = format!(
            "The partition has {replicas} replicas, and the request names {}.",
            wanted.len()
        );
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if wanted.len() < replicas && !topic.is_internal() {
        topic_rules::check_replicas(image, wanted.len()).map_err(Refusal::by_rule)?;
    }
    Ok((partition.group, wanted))
}

pub(crate) fn handle_list<A: Admin>(
    admin: &A,
    request: &ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let image = admin.image();
    let asked: Option<BTreeSet<(&str, i32)>> = request.topics.as_ref().map(|topics| {
        let named = topics.iter().map(|topic| (topic.name.0.as_str(), &topic.partition_indexes));
        named
            .flat_map(|(name, numbers)| numbers.iter().map(move |number| (name, *number)))
            .collect()
    });
    let is_asked = |topic: &Topic, number: i32| {
        asked.as_ref().is_none_or(|asked| asked.contains(&(&*topic.name, number)))
    };
    let reassigning =
        image.tally().reassigning.iter().filter_map(|group| image.partition_by_group(*group));
    let topics = BTreeMap::from_iter(reassigning.map(|found| (&found.topic.name, found.topic)));
    let topics = topics.into_values().filter_map(|topic| {
        let numbered = (0..).zip(&topic.partitions);
        let reassigning = numbered.filter(|(number, _)| is_asked(topic, *number));
        let reassigning: Vec<_> =
            reassigning.filter_map(|(number, one)| ongoing(topic, number, one)).collect();
        let response = OngoingTopicReassignment::default().with_name(topic_name(&topic.name));
        (!reassigning.is_empty()).then(|| response.with_partitions(reassigning))
    });
    ListPartitionReassignmentsResponse::default()
        .with_error_message(None)
        .with_topics(topics.collect())
}

fn ongoing(
    topic: &Topic,
    number: i32,
    partition: &Partition,
) -> Option<OngoingPartitionReassignment> {
    let (reassignment, shown) = (partition.reassignment.as_ref()?, shown(topic, partition, None));
    let all = || shown.iter().copied();
    let is_added = |node: &NodeId| !reassignment.from.contains(node) && shown.contains(node);
    let adding = reassignment.to.iter().copied().filter(is_added);
    let removing = all().filter(|node| !reassignment.to.contains(node));
    let response = OngoingPartitionReassignment::default()
        .with_partition_index(number)
        .with_replicas(broker_ids(all()))
        .with_adding_replicas(broker_ids(adding))
        .with_removing_replicas(broker_ids(removing));
    Some(response)
}
