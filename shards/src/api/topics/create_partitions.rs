//! CreatePartitions (key 37), versions 0 to 3. KIP-195.
//!
//! Departure: a request for too many partitions is refused as a whole before anything is created
//! (Kafka fails in the middle).

use std::collections::BTreeSet;
use std::time::Duration;

use coordinators::consumer_groups::OFFSETS_TOPIC;
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsRequest, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use metadata::{Assignment, Configs, Image, MorePartitions, NodeId};
use net::ErrorCode;

use super::create_topics::{Plan, Whole};
use super::replica_assignment;
use crate::api::admin::Admin;
use crate::api::audit::Origin;
use crate::api::errors::Refusal;
use crate::api::items;
use crate::cluster::placement::{provisional, Placer};
use crate::config::spare_replicas::{is_marked, is_wanted, shown};
use crate::config::{topic_rules, BrokerView};

pub(crate) async fn handle<A: Admin>(
    admin: &A,
    request: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let image = admin.image();
    let mut planned = plan(admin, &image, &request);
    if !request.validate_only {
        let manual = request.topics.iter().filter(|topic| topic.assignments.is_some());
        let manual = BTreeSet::from_iter(manual.map(|topic| &topic.name));
        let items =
            planned.iter_mut().filter(|(name, _)| manual.contains(name)).map(|(_, item)| item);
        replica_assignment::mark_manual(admin, items, |more| Some(more.topic)).await;
        let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64);
        let topics = planned.iter_mut().map(|(_, more)| more);
        let command = |topics| provisional::more_partitions(&image, topics);
        items::submit(admin, Origin::Request, topics, timeout, command).await;
    }
    let results = planned.into_iter().map(|(name, planned)| {
        let result =
            CreatePartitionsTopicResult::default().with_name(name).with_error_message(None);
        match planned {
            Ok(_) => result,
            Err(refusal) => {
                result.with_error_code(refusal.code.code()).with_error_message(refusal.text())
            }
        }
    });
    CreatePartitionsResponse::default().with_results(results.collect())
}

fn plan<A: Admin>(
    admin: &A,
    image: &Image,
    request: &CreatePartitionsRequest,
) -> Plan<MorePartitions> {
    let whole = Whole {
        timeout_ms: request.timeout_ms,
        partitions: asked_partitions(image, &request.topics),
    };
    let mut placer = replica_assignment::placer(image, admin);
    let view = BrokerView::new(admin.settings(), image);
    let gets_spares = |configs: &Configs| is_marked(configs) && is_wanted(configs, &view);
    whole.plan(
        &request.topics,
        |topic| &topic.name,
        |topic| {
            let mut more = check(image, &mut placer, topic)?;
            if image.topic(&topic.name).is_some_and(|it| gets_spares(&it.configs)) {
                more.added.iter_mut().for_each(|nodes| _ = placer.add_spare(nodes, &[], &[]));
            }
            let Some(setting) = admin.setting_that_uses(&topic.name) else { return Ok(more) };
            Err(Refusal::new(
                ErrorCode::PolicyViolation,
                format!("{} needs one partition while {setting} is set.", *topic.name),
            ))
        },
    )
}

pub(crate) fn asked_partitions(image: &Image, topics: &[CreatePartitionsTopic]) -> usize {
    let asked = topics.iter().map(|topic| {
        let now = image.topic(&topic.name).map_or(0, |found| found.partitions.len());
        usize::try_from(topic.count).unwrap_or_default().saturating_sub(now)
    });
    asked.fold(0, usize::saturating_add)
}

fn check(
    image: &Image,
    placer: &mut Placer<'_>,
    asked: &CreatePartitionsTopic,
) -> Result<MorePartitions, Refusal> {
    let name = asked.name.as_str();
    let topic =
        image.topic(name).ok_or_else(|| Refusal::bare(ErrorCode::UnknownTopicOrPartition))?;
    let now = topic.partitions.len();
    let refuse = |message| Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    if name == OFFSETS_TOPIC {
        // A group's coordinator leads the partition that the hash of its name, modulo their number, selects.
        let message = "The number of partitions for the offsets topic cannot be changed.";
        return refuse(message.to_owned());
    }
    if topic.is_internal() {
        return refuse(format!("The number of partitions of {name} cannot be changed."));
    }
    if let Some(mirror) = image.mirror(topic.id) {
        let message =
            format!("{name} is a mirror of link {}: add partitions in its source.", mirror.link);
        return Err(Refusal::new(ErrorCode::PolicyViolation, message));
    }
    let count = asked.count;
    if count == now as i32 {
        return refuse(format!("Topic already has {now} partition(s)."));
    }
    if count < now as i32 {
        return refuse(format!(
            "The topic {name} currently has {now} partition(s); {count} would not be an increase."
        ));
    }
    topic_rules::check_partitions(image, count as usize).map_err(Refusal::by_rule)?;
    let more = count as usize - now;
    let added = match &asked.assignments {
        Some(_) => manual(image, asked, more)?,
        None => placer.place(&topic.partitions, more, topic.replication_factor())?,
    };
    // A topic that is older than the rule may grow with its own replication factor.
    let factor = topic.partitions.first().map_or(0, |it| shown(topic, it, None).len());
    for nodes in added.iter().filter(|nodes| nodes.len() < factor) {
        topic_rules::check_replicas(image, nodes.len()).map_err(Refusal::by_rule)?;
    }
    Ok(MorePartitions { topic: topic.id, expected: now as u32, added })
}

fn manual(
    image: &Image,
    asked: &CreatePartitionsTopic,
    more: usize,
) -> Result<Vec<Assignment>, Refusal> {
    let given = asked.assignments.iter().flatten();
    let added: Vec<Assignment> = given
        .map(|assignment| assignment.broker_ids.iter().map(|id| NodeId(id.0)).collect())
        .collect();
    if added.len() != more {
        let message = format!(
            "Attempted to add {more} additional partition(s), but only {} assignment(s) were \
             specified.",
            added.len()
        );
        return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    for nodes in &added {
        replica_assignment::check_manual(image, nodes, None)?;
    }
    Ok(added)
}
