//! `/transactions`: those that are open or hang, and aborting one.
//!
//! Coordinators describe their transactions. The snapshot adds those that only a partition knows.

use std::cmp::Reverse;
use std::time::Duration;

use admin::transactions::{self, Described, ONGOING};
use net::audit::Event;
use net::{ApiKey, ErrorCode};
use serde_json::{json, Value};
use shards::coordinators::transactions::TRANSACTIONS_TOPIC;
use shards::metadata::access::{Operation, Resource};
use shards::metadata::{AddressedPartition, GroupId, NodeId};

use super::paging::{page, Paging};
use super::Call;
use crate::error::{Error, Result};
use crate::http::reply::Reply;
use crate::nodes::{self, abort::Abort};
use crate::observe::replicas::Held;
use crate::observe::snapshot::ClusterSnapshot;

/// Of one node. The oldest are preferred.
const DESCRIBED_MAX: usize = 2000;
/// Of one node, for the topics that a filter names.
const SEARCHED_MAX: usize = 20_000;
/// A coordinator needs a moment to end a transaction after its timeout.
const GRACE_MS: i64 = 15_000;
/// An abort is complete when its markers are written.
const ABORT_LOOKS: usize = 30;
const ABORT_PAUSE: Duration = Duration::from_millis(100);

enum Row<'a> {
    Known(NodeId, Described),
    Orphan(AddressedPartition<'a>, &'a Held),
}

pub(crate) fn is_overdue(age_ms: i64, timeout_ms: i32) -> bool {
    age_ms > i64::from(timeout_ms) + GRACE_MS
}

pub(crate) async fn list(call: Call) -> Result<Reply> {
    let (paging, snapshot) = (Paging::of(&call.query)?, ClusterSnapshot::of(&call.console).await);
    let ask = async |node| (node, open_at(&call, node, &paging, &snapshot).await);
    let responses = rt::join_all(snapshot.nodes.keys().map(|node| ask(*node))).await;
    let (now_ms, mut rows, mut notes) = (call.console.shard().wall_ms(), Vec::new(), Vec::new());
    for (node, response) in responses {
        let note =
            |it: &Error| format!("The transactions of node {node} are missing. {}", it.message);
        let (open, is_cut) = response.inspect_err(|it| notes.push(note(it))).unwrap_or_default();
        notes.extend(
            is_cut.then(|| format!("Node {node} has more transactions. Filter by their id.")),
        );
        for it in open {
            let age_ms = now_ms - it.transaction_start_time_ms;
            let urgency = Reverse((is_overdue(age_ms, it.transaction_timeout_ms), age_ms));
            rows.push(((urgency, rows.len()), Row::Known(node, it)));
        }
    }
    for held in &snapshot.orphans {
        let Some(at) = snapshot.image.partition_by_group(GroupId(held.group)) else { continue };
        // As in DescribeProducers.
        if paging.matches(&at.topic.name)
            && call.has(Operation::Read, Resource::Topic, &at.topic.name)
        {
            rows.push(((Reverse((true, held.age_ms)), rows.len()), Row::Orphan(at, held)));
        }
    }
    let shown = |row| match row {
        Row::Known(node, it) => known(node, &it, now_ms),
        Row::Orphan(at, held) => orphan(&at, held),
    };
    Ok(page(rows.len(), paging.sorted(rows).map(shown), notes))
}

/// Also says whether there are more.
async fn open_at(
    call: &Call,
    node: NodeId,
    paging: &Paging,
    snapshot: &ClusterSnapshot,
) -> Result<(Vec<Described>, bool)> {
    let states = [ONGOING, "PrepareCommit", "PrepareAbort"];
    let mut listed = transactions::list(&call.client, node.0, &states).await?;
    let ages = snapshot.reports.transaction_ages();
    listed.sort_by_cached_key(|it| {
        Reverse((paging.matches(&it.transactional_id), ages.get(&it.producer_id.0)))
    });
    // Only a description has the topics, which the filter searches too.
    let searched = listed.len().min(if paging.has_filter() { SEARCHED_MAX } else { DESCRIBED_MAX });
    let mut open = Vec::new();
    for some in listed[..searched].chunks(DESCRIBED_MAX) {
        let ids = Vec::from_iter(some.iter().map(|it| it.transactional_id.as_str()));
        let described = transactions::describe_all(&call.client, node.0, &ids).await?;
        open.extend(described.into_iter().filter(|it| {
            let state = it.transaction_state.as_str();
            (state == ONGOING || state.starts_with("Prepare"))
                && (paging.matches(&it.transactional_id)
                    || it.topics.iter().any(|it| paging.matches(&it.topic)))
        }));
    }
    let is_cut = listed.len() > searched || open.len() > DESCRIBED_MAX;
    open.truncate(DESCRIBED_MAX);
    Ok((open, is_cut))
}

fn known(node: NodeId, it: &Described, now_ms: i64) -> Value {
    let age_ms = (now_ms - it.transaction_start_time_ms).max(0);
    let hangs = is_overdue(age_ms, it.transaction_timeout_ms);
    let remedy = match it.transaction_state.as_str() {
        ONGOING => "Its coordinator has not ended it in time. Abort it, and read that node's log.",
        _ => "A partition cannot take its marker. Start the nodes that have its replicas.",
    };
    let topics = it
        .topics
        .iter()
        .map(|it| json!({ "topic": it.topic.as_str(), "partitions": it.partitions }));
    json!({
        "transactional_id": it.transactional_id.as_str(),
        "state": it.transaction_state.as_str(),
        "producer_id": it.producer_id.0,
        "coordinator": node.0,
        "started_ms": it.transaction_start_time_ms,
        "age_ms": age_ms,
        "timeout_ms": it.transaction_timeout_ms,
        "hangs": hangs,
        "remedy": hangs.then_some(remedy),
        "partitions": topics.collect::<Value>(),
    })
}

fn orphan(at: &AddressedPartition<'_>, held: &Held) -> Value {
    let (topic, partition, offset) = (&*at.topic.name, at.number, held.offset);
    let remedy = format!(
        "No coordinator knows it, so it never times out. Check with `kafka-transactions.sh \
         --bootstrap-server HOST:PORT find-hanging --max-transaction-timeout 0 --topic {topic}`, \
         and then run the same tool with \
         `abort --topic {topic} --partition {partition} --start-offset {offset}`."
    );
    json!({
        "transactional_id": null,
        "state": "Unknown",
        "producer_id": held.producer_id,
        "coordinator": null,
        "started_ms": null,
        "age_ms": held.age_ms,
        "timeout_ms": null,
        "hangs": true,
        "remedy": remedy,
        "partitions": [{ "topic": topic, "partitions": [partition] }],
    })
}

pub(crate) async fn abort(call: Call) -> Result<Reply> {
    call.confirm()?;
    let started_ms = call.query.number("started_ms", 0..=i64::MAX)?;
    call.require(ApiKey::InitProducerId, Resource::TransactionalId, &call.name)?;
    let node = call.coordinator(TRANSACTIONS_TOPIC, &call.name)?;
    let node = node.ok_or(ErrorCode::TransactionalIdNotFound)?;
    // No handler audits this. The line comes first, because the outcome may stay unknown.
    let (peer, principal) = (call.context.peer, call.context.principal());
    tracing::info!(target: "audit", %peer, principal, "the console asks to abort the transaction {:?}", call.name);
    call.note_change(Event::new("AbortTransaction").on("transactional_id", &call.name));
    nodes::ask(&call.console, node, Abort { id: call.name.clone(), started_ms }).await?;
    for _ in 0..ABORT_LOOKS {
        let found = transactions::describe(&call.client, node.0, &call.name).await?;
        if found.transaction_state.as_str() != "PrepareAbort" {
            return Ok(Reply::done());
        }
        call.console.shard().sleep(ABORT_PAUSE).await;
    }
    Err(Error::unavailable(
        "The transaction is aborted, but a partition has not taken its marker yet.",
    ))
}
