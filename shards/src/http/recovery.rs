//! `POST /admin/recover-partition`: partitions without a majority go on with what is left of them.
//!
//! ```text
//! topic=NAME[&partition=N]     says what each replica has, and what a recovery would do; changes nothing
//! …&confirm=TOKEN              recovers them, if the outcome is still the one that had this token
//! ```
//! Without `partition`, all partitions of the topic that have no majority are meant. Any shard.

use metadata::{NodeId, REPLICA_RECOVERY_LEVEL};
use net::{HttpRequest, HttpResponse};
use serde_json::json;

use super::documents::{Recovery, StalledPartition, StalledReplica};
use super::{json, parameters};
use crate::cluster::replica_recovery::unclean_recovery::{self, Condition, Report, Stalled};
use crate::shard::Broker;

#[derive(Default)]
struct Asked {
    topic: String,
    partition: Option<i32>,
    confirm: Option<String>,
}

pub(crate) async fn recover(broker: &Broker, request: &HttpRequest) -> HttpResponse {
    let refuse =
        |status, reason: &dyn std::fmt::Display| HttpResponse::text(status, format!("{reason}\n"));
    let Asked { topic, partition, confirm } = match parse(request) {
        Ok(asked) => asked,
        Err(mistake) => return refuse(400, &mistake),
    };
    let image = broker.image();
    if broker.nodes().network().is_none() {
        return refuse(409, &"this broker stands alone: stop it, and run `chronik-server repair`");
    }
    if let Err(error) = image.require_level(REPLICA_RECOVERY_LEVEL, "the recovery of a partition") {
        return refuse(409, &error);
    }
    let numbered = image.topic(&topic).into_iter().flat_map(|topic| (0..).zip(&topic.partitions));
    let meant = numbered.filter(|(number, _)| partition.is_none_or(|meant| meant == *number));
    let groups: Vec<_> = meant.map(|(_, partition)| partition.group).collect();
    if groups.is_empty() {
        let number = partition.map(|it| format!("partition {it} of ")).unwrap_or_default();
        return refuse(404, &format!("there is no {number}topic {}", topic.escape_debug()));
    }
    let stalled = unclean_recovery::stalled(broker, groups, None, unclean_recovery::TIMEOUT).await;
    let token = token(&stalled);
    if confirm.as_ref().is_some_and(|confirmed| *confirmed != token) {
        return refuse(
            409,
            &"the replicas have changed meanwhile, and nothing is recovered: look at them again",
        );
    }
    if confirm.is_some()
        && let Err(error) = unclean_recovery::recover(broker, &stalled).await
    {
        return refuse(503, &error);
    }
    let partitions = stalled.iter().map(describe).collect();
    json(200, &json!(Recovery { partitions, confirm: token, recovered: confirm.is_some() }))
}

/// Stands for the partitions and the replicas that stay.
fn token(stalled: &[Stalled]) -> String {
    let choice = |it: &Stalled| format!("{} {:?} {};", it.group, it.keep, it.may_lose);
    format!(
        "{:08x}",
        rt::crc32c_append(0, stalled.iter().map(choice).collect::<String>().as_bytes())
    )
}

fn describe(stalled: &Stalled) -> StalledPartition {
    let replica = |(node, report): &(NodeId, Option<Report>)| {
        let running = report.as_ref().filter(|it| it.condition != Condition::Offline);
        let state = match report.as_ref().map(|report| report.condition) {
            None => "silent",
            Some(Condition::Intact) => "whole",
            Some(Condition::Unreadable) => "damaged",
            Some(Condition::Offline) => "offline",
        };
        StalledReplica {
            node: node.0,
            state: state.to_owned(),
            high_watermark: running.map(|it| it.high_watermark),
            leader_epoch: running.map(|it| it.last_entry.0 .0),
            bytes: running.map(|it| it.bytes),
            trouble: report.as_ref().map(|it| it.trouble.clone()).filter(|it| !it.is_empty()),
        }
    };
    StalledPartition {
        topic: stalled.topic.to_string(),
        partition: stalled.number,
        replicas: stalled.replicas.iter().map(replica).collect(),
        keep: stalled.keep.map(|node| node.0),
        may_lose_records: stalled.may_lose,
        outcome: stalled.outcome(),
    }
}

fn parse(request: &HttpRequest) -> Result<Asked, String> {
    let mut asked = Asked::default();
    for (name, value) in parameters::of(request)? {
        match name.as_str() {
            "topic" => asked.topic = value,
            "partition" => asked.partition = Some(parameters::number(&name, &value)?),
            "confirm" => asked.confirm = Some(value),
            _ => {
                return Err(format!(
                    "`{name}` is unknown: the parameters are topic, partition and confirm"
                ))
            }
        }
    }
    match asked.topic.is_empty() {
        true => Err("`topic` is missing".to_owned()),
        false => Ok(asked),
    }
}
