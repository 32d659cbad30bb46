//! `topic list` and `topic describe`: partitions, leaders, replicas, offsets and options.
//!
//! A partition whose offsets no broker tells is still shown, with the reason.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use admin::configs::{self, Scope, Settings, Source};
use admin::offsets::{self, Outcomes};
use admin::topics::TOPICS_AT_ONCE;
use clap::{ArgMatches, Command};
use client::spares::Spare;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::BrokerId;
use net::ErrorCode;
use serde_json::{json, Value};

use super::flags::switch;
use super::results::{table, Format, Results};
use super::{names, topics};
use crate::cli::client::connect::{checked, in_session, Session};
use crate::failure::Failure;

/// Only a topic with spare replicas has the last two.
const COLUMNS: [(&str, &str); 9] = [
    ("PARTITION", "partition"),
    ("LEADER", "leader"),
    ("EPOCH", "leader_epoch"),
    ("REPLICAS", "replicas"),
    ("ISR", "isr"),
    ("FIRST", "first_offset"),
    ("NEXT", "next_offset"),
    ("SPARE", "spare"),
    ("SPARE-IN-SYNC", "spare_in_sync"),
];

pub(crate) fn command() -> Command {
    Command::new("describe")
        .about("Show a topic's partitions, leaders, replicas, offsets and configuration overrides")
        .arg(topics().help("The topics to show [default: all]"))
        .arg(switch("all", "Show all topic configurations, including defaults"))
}

pub(crate) fn list(matches: &ArgMatches) -> Result<(), Failure> {
    let mut results = Results::new(Format::of(matches));
    for topic in in_session(|session| async move { sorted(&session, None).await })? {
        results.add(&format!("{}\n", name_of(&topic)), summary(&topic));
    }
    results.end("topics")
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (names, all, format) = (names(matches), matches.get_flag("all"), Format::of(matches));
    in_session(move |session| async move {
        let wanted = (!names.is_empty()).then_some(names.as_slice());
        let (mut results, mut gap) = (Results::new(format), "");
        let mut topics = sorted(&session, wanted).await?;
        topics.retain(|topic| {
            let known = checked(&format!("topic `{}`", name_of(topic)), topic.error_code, None);
            known.map_err(|failure| results.fail(failure)).is_ok()
        });
        for some in topics.chunks(TOPICS_AT_ONCE) {
            let names = Vec::from_iter(some.iter().map(name_of));
            let settings = configs::describe_topics(&session, &names, false).await?;
            let leaders = some.iter().map(|topic| (name_of(topic), client::leaders_of(topic)));
            let bounds = offsets::bounds(&session, &BTreeMap::from_iter(leaders)).await?;
            for ((topic, name), settings) in some.iter().zip(&names).zip(settings) {
                let bounds = bounds.each_ref().map(|it| &it[name]);
                let (text, item) = describe(topic, settings?, bounds, all);
                format.text(std::mem::replace(&mut gap, "\n"));
                results.add(&text, item);
            }
        }
        results.end("topics")
    })
}

pub(crate) async fn cleanup_policy(
    session: &Session,
    name: &str,
) -> Result<Option<String>, Failure> {
    let mut settings = configs::describe(session, Scope::Topic(name), false).await?;
    Ok(settings.remove("cleanup.policy").and_then(|it| it.value))
}

async fn sorted(
    session: &Session,
    names: Option<&[String]>,
) -> Result<Vec<MetadataResponseTopic>, Failure> {
    let mut topics = session.metadata_with_spares(names).await?.topics;
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(topics)
}

fn name_of(topic: &MetadataResponseTopic) -> String {
    topic.name.clone().unwrap_or_default().to_string()
}

fn summary(topic: &MetadataResponseTopic) -> Value {
    json!({
        "name": name_of(topic),
        "id": topic.topic_id.to_string(),
        "internal": topic.is_internal,
        "partition_count": topic.partitions.len(),
        "replication_factor": topic.partitions.first().map_or(0, |it| it.replica_nodes.len()),
    })
}

/// One topic as text and as JSON.
fn describe(
    topic: &MetadataResponseTopic,
    settings: Settings,
    bounds: [&Outcomes; 2],
    all: bool,
) -> (String, Value) {
    let (name, mut item) = (name_of(topic), summary(topic));
    let mut out = format!(
        "topic {name}\n  id           {}\n  partitions   {}\n  replication  {}\n",
        topic.topic_id, item["partition_count"], item["replication_factor"],
    );
    let mut configs = Vec::new();
    for (name, option) in settings {
        let (value, is_set) = (option.value.as_deref(), option.source == Source::Topic);
        if all || is_set {
            let _ = writeln!(out, "  {name} = {}", value.unwrap_or_default());
            configs.push(json!({ "name": name, "value": value, "set_on_topic": is_set }));
        }
    }
    let partitions = partitions(topic, bounds);
    let has_spares = topic.partitions.iter().any(|partition| Spare::of(partition).is_some());
    let columns = if has_spares { &COLUMNS[..] } else { &COLUMNS[..COLUMNS.len() - 2] };
    out += &table(columns, &partitions);
    for partition in &partitions {
        if let Some(error) = partition["error"].as_str() {
            let _ = writeln!(
                out,
                "partition {} is not available: {error}; /health on the broker's port says why",
                partition["partition"]
            );
        }
    }
    (item["configs"], item["partitions"]) = (configs.into(), partitions.into());
    (out, item)
}

fn partitions(topic: &MetadataResponseTopic, [first, next]: [&Outcomes; 2]) -> Vec<Value> {
    let nodes = |nodes: &[BrokerId]| nodes.iter().map(|node| node.0).collect::<Vec<_>>();
    let error = |code| ErrorCode::from_code(code).map_or("unknown error", ErrorCode::name);
    let mut partitions: Vec<_> = topic.partitions.iter().collect();
    partitions.sort_by_key(|partition| partition.partition_index);
    let rows = partitions.into_iter().map(|partition| {
        let number = partition.partition_index;
        json!({
            "partition": number,
            "leader": Some(partition.leader_id.0).filter(|leader| *leader >= 0),
            "leader_epoch": partition.leader_epoch,
            "replicas": nodes(&partition.replica_nodes),
            "isr": nodes(&partition.isr_nodes),
            "spare": Spare::of(partition).map(|spare| spare.node),
            "spare_in_sync": Spare::of(partition).map(|spare| spare.is_in_sync),
            "first_offset": first.get(&number).and_then(|offset| offset.ok()),
            "next_offset": next.get(&number).and_then(|offset| offset.ok()),
            "error": next.get(&number).and_then(|offset| offset.err()).map(error),
        })
    });
    rows.collect()
}
