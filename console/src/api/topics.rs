//! `/topics`: the list, one topic with its settings, its partitions, and who violates its schemas.
//!
//! A user who may describe a topic sees its size and rates, which `/metrics` shows to everybody.

use std::cmp::Reverse;

use admin::configs::{self, Scope, Source};
use net::{ApiKey, ErrorCode};
use rt::Yielder;
use serde_json::{json, Value};
use shards::config::schema_rules::{SchemaRules, SubjectName};
use shards::config::Definition;
use shards::metadata::access::{Operation, Resource};
use shards::metadata::Topic;
use shards::metrics::violations::{self, Violations};

use super::paging::{page, Paging};
use super::Call;
use crate::error::Result;
use crate::http::reply::Reply;
use crate::observe::snapshot::{missing, standing, ClusterSnapshot, TopicRow};
use crate::observe::{positions, rounded};

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let paging = Paging::of(&call.query)?;
    let orders = ["name", "size", "partitions", "bytes_in", "bytes_out", "problems"];
    let weight: fn(&TopicRow) -> u64 = match call.query.choice("sort", &orders)? {
        "size" => |it| it.figures.disk_bytes,
        "partitions" => |it| it.partitions.all as u64,
        "bytes_in" => |it| it.figures.bytes_in_per_second as u64,
        "bytes_out" => |it| it.figures.bytes_out_per_second as u64,
        "problems" => |it| {
            ((it.partitions.without_leader as u64) << 32) + it.partitions.under_replicated as u64
        },
        _ => |_| 0,
    };
    let with_internal = call.query.choice("internal", &["false", "true"])? == "true";
    let snapshot = ClusterSnapshot::of(&call.console).await;
    let mut yielder = Yielder::in_background(call.console.shard());
    let mut rows = Vec::new();
    for row in &snapshot.topics {
        let is_wanted =
            (with_internal || !row.topic.is_internal()) && paging.matches(&row.topic.name);
        if is_wanted && call.sees_topic(&row.topic.name) {
            rows.push(((Reverse(weight(row)), rows.len()), row));
        }
        yielder.step().await;
    }
    Ok(page(rows.len(), paging.sorted(rows).map(summary), snapshot.reports.notes()))
}

fn summary(TopicRow { topic, link, figures, partitions }: &TopicRow) -> Value {
    json!({
        "name": &*topic.name,
        "internal": topic.is_internal(),
        "link": link.as_deref(),
        "partitions": partitions.all,
        "replication_factor": topic.replication_factor(),
        "without_leader": partitions.without_leader,
        "under_replicated": partitions.under_replicated,
        "size_bytes": figures.size_bytes,
        "disk_bytes": figures.disk_bytes,
        "records": figures.records,
        "bytes_in_per_second": figures.bytes_in_per_second.round(),
        "bytes_out_per_second": figures.bytes_out_per_second.round(),
        "records_in_per_second": rounded(figures.records_in_per_second),
    })
}

pub(crate) async fn describe(call: Call) -> Result<Reply> {
    use Operation::*;
    let topic_now = call.topic(ApiKey::Metadata, &call.name)?;
    let snapshot = ClusterSnapshot::of(&call.console).await;
    let row = snapshot.topic(&call.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let operations = [Read, Write, Alter, AlterConfigs, Delete];
    let mut topic = summary(row);
    topic["id"] = row.topic.id.to_string().into();
    topic["operations"] = call.operations(&operations, Resource::Topic, &call.name).into();
    topic["notes"] = snapshot.reports.notes().into();
    topic["validated"] = validated(&topic_now);
    topic["settings"] = match call.has(DescribeConfigs, Resource::Topic, &call.name) {
        true => settings(&call).await?,
        false => Value::Null,
    };
    Ok(Reply::json(&topic))
}

/// For the key and the value, if they need a schema: its subject, unless the record's name decides that.
fn validated(topic: &Topic) -> Value {
    let [key, value] = SchemaRules::of(&topic.configs).map_or([None; 2], |it| it.strategies);
    let rule = |strategy: Option<SubjectName>, part: &str| {
        let is_fixed = strategy? == SubjectName::Topic;
        Some(json!({ "subject": is_fixed.then(|| format!("{}-{part}", topic.name)) }))
    };
    json!({ "key": rule(key, "key"), "value": rule(value, "value") })
}

/// Every setting that a topic accepts. DescribeConfigs omits those that Kafka lacks, unless they are set.
async fn settings(call: &Call) -> Result<Value> {
    let settings = configs::describe(&call.client, Scope::Topic(&call.name), true).await?;
    let (broker, image) = (&call.console.broker, call.console.broker.image());
    let view = shards::config::BrokerView::new(&broker.options().settings, &image);
    let defaults = shards::config::topic::describe(&Default::default(), &view);
    let setting = |Definition { name, default, documentation, .. }: &Definition| {
        let described = defaults.iter().find(|it| it.definition.name == *name);
        let default = described.map_or(*default, |it| it.value.as_deref());
        let found = settings.get(*name);
        json!({
            "name": name,
            "value": found.map_or(default, |it| it.value.as_deref()),
            "source": match found.map(|it| it.source) {
                Some(Source::Topic) => "topic",
                Some(Source::Default) | None => "default",
                Some(_) => "broker",
            },
            "default": default,
            "documentation": found.and_then(|it| it.documentation.as_deref()).unwrap_or(documentation),
        })
    };
    Ok(shards::config::topic::definitions().map(setting).collect())
}

pub(crate) async fn partitions(call: Call) -> Result<Reply> {
    let (paging, topic) = (Paging::of(&call.query)?, call.topic(ApiKey::Metadata, &call.name)?);
    let shown = Vec::from_iter(paging.cut(topic.partitions.iter().enumerate()));
    let asked = Vec::from_iter(shown.iter().map(|(_, partition)| partition.group.into()));
    let (found, failures) = positions::at_leaders(&call.console, &asked).await;
    let items = shown.into_iter().zip(found).map(|((number, partition), position)| {
        let (leader, in_sync) = standing(&call.console.broker, partition);
        json!({
            "partition": number,
            "leader": leader.map(|node| node.0),
            "replicas": partition.replicas.iter().map(|it| it.node.0).collect::<Value>(),
            "in_sync": in_sync.iter().map(|node| node.0).collect::<Value>(),
            "moving": partition.reassignment.is_some(),
            "start_offset": position.map(|it| it.start),
            "end_offset": position.map(|it| it.high_watermark),
            "size_bytes": position.map(|it| it.size_bytes),
        })
    });
    Ok(page(topic.partitions.len(), items, failures.iter().map(missing).collect()))
}

/// A reason can quote a record, so only a reader of the topic sees it.
pub(crate) async fn violations(call: Call) -> Result<Reply> {
    let topic = call.topic(ApiKey::Metadata, &call.name)?;
    let may_read = call.has(Operation::Read, Resource::Topic, &call.name);
    let (broker, name) = (&call.console.broker, &call.name);
    let Violations { clients, notes } = violations::of_cluster(broker, name).await;
    let (records, unchecked) = violations::totals_of_cluster(broker, name).await;
    let clients = clients.into_iter().map(|it| {
        json!({
            "user": it.user,
            "client_id": it.client_id,
            "invalid_records": it.invalid_records,
            "unchecked_records": it.unchecked_records,
            "last_ms": it.last_ms,
            "last_reason": may_read.then_some(it.last_reason),
        })
    });
    let mode = match SchemaRules::of(&topic.configs) {
        Some(rules) if rules.only_counts => "count",
        Some(_) => "enforce",
        None => "off",
    };
    Ok(Reply::json(&json!({
        "mode": mode,
        "records": records,
        "unchecked_share": unchecked as f64 / records.max(1) as f64,
        "clients": Value::from_iter(clients),
        "notes": notes,
    })))
}
