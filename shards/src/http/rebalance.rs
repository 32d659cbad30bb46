//! `POST /admin/rebalance`: partitions return to their preferred replicas, and nodes without a replica get their share.
//!
//! ```text
//! replicas=true          all nodes are balanced, by count and bytes
//! replication_factor=3   adds replicas until each partition has this number
//! rate=BYTES             all reassignments together copy at most so much in a second, until they are done; 0 for no limit
//! dry_run=true           only the plan
//! action=cancel          the reassignments under way are taken back, except those of a removal
//! ```
//! The response comes when the leaders have moved, and the reassignments of replicas have begun. `GET /cluster/moves` shows how
//! far they are. Any shard.

use std::collections::BTreeMap;

use metadata::balancing::BalanceStep;
use metadata::{
    Assignment, Command, GroupId, Image, Outcome, StandByStep, SubmitError, TopicId,
    REPLICA_RECOVERY_LEVEL,
};
use net::audit::Origin;
use net::{HttpRequest, HttpResponse};
use serde_json::json;

use super::documents::{Cancellation, Reassignment, Rebalance, Transfers};
use super::{json, leader_requests, parameters};
use crate::cluster::balancer::ExcludedTopics;
use crate::cluster::membership::budget::Reassignments;
use crate::cluster::membership::{reassignment_throttle, standing_by, REASSIGNED_PARTITIONS_MAX};
use crate::cluster::placement::planner::{self, Facts, Goal, Load, Mode};
use crate::cluster::placement::Budget;
use crate::config::spare_replicas::{unmarking, SHOWN_REPLICAS};
use crate::shard::nodes::view::{NodeView, Reason};
use crate::shard::replicas::replica_states::ReplicaStates;
use crate::shard::Broker;

#[derive(Debug, Default, PartialEq, Eq)]
struct Asked {
    all_nodes: bool,
    replicas: Option<usize>,
    rate: Option<u64>,
    is_dry: bool,
    cancels: bool,
}

pub(crate) async fn rebalance(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let result = match parse(request) {
        Err(mistake) => return HttpResponse::text(400, format!("{mistake}\n")),
        Ok(asked) if asked.cancels => cancel(broker).await,
        Ok(asked) => begin(broker, asked).await,
    };
    result.unwrap_or_else(|error| {
        let status = if matches!(error, SubmitError::Refused(_)) { 409 } else { 503 };
        HttpResponse::text(status, format!("{error}\n"))
    })
}

async fn begin(broker: &Broker, asked: Asked) -> Result<HttpResponse, SubmitError> {
    let image = broker.image();
    // A rebalance is what activates a standby.
    let able = broker.cluster().nodes_that(|view| view.with(Reason::Standby, false).may_receive());
    let mut full =
        broker.cluster().nodes_that(|view| view.with(Reason::FullDisk, false).may_receive());
    full.retain(|node| !able.contains(node));
    let waiting = Vec::from_iter(image.standing_by().filter(|node| able.contains(node)));
    // A cordoned node may have its replicas already.
    let nodes = broker.cluster().nodes_that(NodeView::may_store).len() + waiting.len();
    if let Some(replicas) = asked.replicas.filter(|replicas| *replicas > nodes) {
        let text = format!("{replicas} replicas need as many nodes that run and have space, and there are {nodes}\n");
        return Ok(HttpResponse::text(409, text));
    }
    if asked.rate.is_some() {
        image.require_level(REPLICA_RECOVERY_LEVEL, "a rate for moves")?;
    }
    let (loads, budget) = measure(broker, &image).await;
    let hint = if able.len() < nodes { " (cordoned nodes do not count)" } else { "" };
    let goals = Goal::of_rebalance(asked.all_nodes, asked.replicas);
    let (settings, seen) = (broker.options().settings.clone(), image.clone());
    let planning = broker.shard().blocking(move || {
        let (able, full) = (&able, &full);
        let facts = Facts { image: &seen, settings: &settings, loads: &loads, able, full, budget };
        (planner::plan(facts, &goals, Mode::AtOnce), loads)
    });
    let (planned, loads) =
        planning.await.map_err(|error| SubmitError::Unavailable(error.to_string()))?;
    let reassignments: Reassignments = match planned {
        Ok(planned) => planned.reassignments.into_iter().map(|it| (it.group, it.to)).collect(),
        Err(error) => return Ok(HttpResponse::text(409, format!("{error}{hint}\n"))),
    };
    let replicas =
        reassignments.iter().filter_map(|it| Some(describe(&image, &loads, it)?.into())).collect();
    let moved = reassignments.iter().filter_map(|(group, _)| image.partition_by_group(*group));
    let topics = BTreeMap::from_iter(moved.map(|it| (&it.topic.name, &**it.topic)));
    let excluded_from_balancer = ExcludedTopics::among(&image, topics.into_values());
    let mut leaders = Transfers::default();
    if !asked.is_dry {
        leaders = leader_requests::return_leaders(broker).await;
        for node in waiting {
            standing_by::take(broker, node, StandByStep::End).await?;
        }
        // The controller needs a few seconds to lift the limit of reassignments that have ended.
        if let Some(bytes_per_second) =
            asked.rate.or(reassignment_throttle::is_unused(&broker.image()).then_some(0))
        {
            broker.submit(Command::LimitReassignments { bytes_per_second }).await?;
        }
        if let Some(replicas) = asked.replicas {
            confirm_factor(broker, &image, &reassignments, replicas).await?;
        }
        submit(broker, &reassignments).await?;
        if asked.replicas > Some(SHOWN_REPLICAS) {
            while let Some(command) = unmarking(broker.image().topics().map(|topic| &**topic)) {
                broker.submit_for(Origin::Request, command).await?;
            }
        }
    }
    let status = if leaders.failed.is_empty() { 200 } else { 503 };
    Ok(json(status, &json!(Rebalance { leaders, replicas, excluded_from_balancer })))
}

/// The user has now chosen the replication factor of the topics that move, so they are owed no higher one.
async fn confirm_factor(
    broker: &Broker,
    image: &Image,
    reassignments: &Reassignments,
    replicas: usize,
) -> Result<(), SubmitError> {
    let is_owed_more = |topic: &TopicId| {
        image.provisional().get(topic).is_some_and(|mark| usize::from(mark.replicas) > replicas)
    };
    let moved =
        reassignments.iter().filter_map(|(group, _)| Some(image.partition_by_group(*group)?.topic));
    let moved = moved.filter(|topic| is_owed_more(&topic.id));
    let topics = BTreeMap::from_iter(moved.map(|it| (it.id, it.partitions.len() as u32)));
    for some in Vec::from_iter(topics).chunks(REASSIGNED_PARTITIONS_MAX) {
        let step = BalanceStep::Confirm { topics: some.to_vec() };
        broker.submit(Command::Balance(step)).await?;
    }
    Ok(())
}

/// The bytes of the partitions that have a leader, and the space for them.
async fn measure(broker: &Broker, image: &Image) -> (BTreeMap<GroupId, Load>, Budget) {
    let groups: Vec<GroupId> =
        image.topics().flat_map(|it| &it.partitions).map(|it| it.group).collect();
    let states = ReplicaStates::of(broker, image, &groups).await;
    let size = |group| Some((group, states.leader(group)?.1.bytes));
    let budget = Budget::of(broker, &states, &groups);
    let load = |(group, bytes)| (group, Load { bytes, ..Load::default() });
    (groups.into_iter().filter_map(size).map(load).collect(), budget)
}

fn describe(
    image: &Image,
    loads: &BTreeMap<GroupId, Load>,
    (group, to): &(GroupId, Assignment),
) -> Option<Reassignment> {
    let found = image.partition_by_group(*group)?;
    let copies = to.iter().filter(|node| !found.partition.is_on(**node)).count() as u64;
    Some(Reassignment {
        topic: found.topic.name.to_string(),
        partition: found.number,
        from: found.partition.replicas.iter().map(|replica| replica.node.0).collect(),
        to: to.iter().map(|node| node.0).collect(),
        bytes: copies * loads.get(group)?.bytes,
    })
}

async fn cancel(broker: &Broker) -> Result<HttpResponse, SubmitError> {
    let image = broker.image();
    let partitions = image
        .topics()
        .flat_map(|topic| &topic.partitions)
        .filter(|it| reassignment_throttle::changes_nodes(it));
    let free = partitions
        .filter(|it| !it.replicas.iter().any(|replica| image.is_decommissioning(replica.node)));
    let reassignments: Reassignments =
        free.map(|partition| (partition.group, Vec::new())).collect();
    Ok(json(200, &json!(Cancellation { cancelled: submit(broker, &reassignments).await? })))
}

/// Returns how many of the reassignments the metadata have taken. A topic may have been deleted meanwhile.
async fn submit(broker: &Broker, reassignments: &Reassignments) -> Result<usize, SubmitError> {
    let mut taken = 0;
    for some in reassignments.chunks(REASSIGNED_PARTITIONS_MAX) {
        if let Outcome::Each(results) =
            broker.submit(Command::ReassignPartitions { partitions: some.to_vec() }).await?
        {
            taken += results.iter().flatten().count();
        }
    }
    Ok(taken)
}

fn parse(request: &HttpRequest) -> Result<Asked, String> {
    let mut asked = Asked::default();
    for (name, value) in parameters::of(request)? {
        match name.as_str() {
            "replicas" => asked.all_nodes = parameters::flag(&name, &value)?,
            "replication_factor" => {
                let count =
                    Some(parameters::number(&name, &value)? as usize).filter(|count| *count > 0);
                asked.replicas = Some(count.ok_or("`replication_factor` is at least 1")?);
            }
            "rate" => {
                asked.rate = Some(
                    value
                        .parse()
                        .map_err(|_| format!("`rate` is a number of bytes, not `{value}`"))?,
                );
            }
            "dry_run" => asked.is_dry = parameters::flag(&name, &value)?,
            "action" if value == "cancel" => asked.cancels = true,
            "action" => return Err("the only `action` is cancel".to_owned()),
            _ => {
                let known =
                    "the parameters are replicas, replication_factor, rate, dry_run and action";
                return Err(format!("`{name}` is unknown: {known}"));
            }
        }
    }
    match asked.cancels && asked != (Asked { cancels: true, ..Asked::default() }) {
        true => Err("`action=cancel` takes no other parameter".to_owned()),
        false => Ok(asked),
    }
}
