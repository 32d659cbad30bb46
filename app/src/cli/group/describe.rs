//! `group describe`: the state, the members, the offsets and the lag of a group.
//!
//! Groups of all types are shown alike. The offset of a share group is its start offset, and the table names
//! only the first member of each of its partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::ops::Range;

use admin::groups::{self, coordinator, Committed, Coordinated, Group, Member};
use admin::offsets::{self, Outcomes};
use admin::share_groups;
use client::Leaders;
use serde_json::{json, Value};
use shards::coordinators::consumer_groups::share_protocol::SHARE;
use shards::coordinators::consumer_groups::streams_protocol::STREAMS;
use shards::coordinators::consumer_groups::types::lag;

use super::ages::{self, Unread};
use crate::cli::client::connect::Session;
use crate::cli::diagnose;
use crate::cli::output::{note, or_dash};
use crate::cli::topic::results::{table, Format};
use crate::failure::{Exit, Failure};

const COLUMNS: [(&str, &str); 9] = [
    ("TOPIC", "topic"),
    ("PARTITION", "partition"),
    ("OFFSET", "offset"),
    ("END", "end_offset"),
    ("LAG", "lag"),
    ("MEMBER", "member_id"),
    ("CLIENT", "client_id"),
    ("HOST", "host"),
    ("LAG-SECONDS", "lag_seconds"),
];

/// They follow if the records of a share group can wait.
const WAIT_COLUMNS: [(&str, &str); 3] = [
    ("WAITING", "waiting_records"),
    ("BLOCKING-OFFSET", "blocking_offset"),
    ("BLOCKED", "blocked_records"),
];

pub(crate) async fn describe(
    session: Session,
    group: String,
    format: Format,
) -> Result<(), Failure> {
    let node = coordinator(&session, Coordinated::Group, &group).await?;
    let dead = Group {
        kind: "classic",
        state: "Dead".into(),
        assignor: String::new(),
        members: Vec::new(),
    };
    let found = groups::describe(&session, node, &group).await?.unwrap_or(dead);
    let offsets = groups::committed(&session, node, &group).await?;
    if found.state == "Dead" && offsets.is_empty() {
        return Err(Failure::new(Exit::Failed, format!("there is no group `{group}`")).hint(
            format!("`chronik-server group list` shows the groups; {}", diagnose::pointer(&group)),
        ));
    }
    let mut partitions = partitions(&session, &found.members, &offsets).await?;
    let mut columns = COLUMNS.to_vec();
    if found.kind == SHARE {
        let details = share_groups::details(&session, node, &group).await?;
        for (partition, row) in &mut partitions {
            let (lag, waits) = details.get(partition).map_or((None, None), |it| (it.0.lag, it.1));
            row["lag"] = json!(lag);
            row["waiting_records"] = json!(waits.map(|it| it.records));
            row["blocking_offset"] = json!(waits.and_then(|it| it.blocking_offset));
            row["blocked_records"] = json!(waits.map(|it| it.blocked_records));
        }
        if details.values().any(|(_, waits)| waits.is_some()) {
            columns.extend(WAIT_COLUMNS);
        }
    }
    let partitions = Vec::from_iter(partitions.into_iter().map(|(_, row)| row));
    warn_of_uncommitted(&partitions);
    let assignor = Some(found.assignor.as_str()).filter(|name| !name.is_empty());
    let kind = match found.kind {
        SHARE | STREAMS => format!("  type         {}\n", found.kind),
        _ => String::new(),
    };
    let text = format!(
        "group {}\n{kind}  state        {}\n  coordinator  {node}\n  assignor     {}\n  members      {}\n{}",
        net::text::line(&group),
        found.state,
        or_dash(assignor),
        found.members.len(),
        table(columns, &partitions),
    );
    let document = json!({
        "name": group,
        "type": found.kind,
        "state": found.state,
        "coordinator": node,
        "assignor": assignor,
        "members": found.members.iter().map(|it| member(Some(it))).collect::<Vec<_>>(),
        "partitions": partitions,
    });
    format.show(&text, &document);
    let lags = partitions.iter().any(|row| row["lag"] != 0);
    // Lag is normal, so a script that watches it gets no advice.
    let is_interactive = format == Format::Text && std::io::stderr().is_terminal();
    if is_interactive && (lags || found.state != "Stable") {
        note(&format!("hint: {}", diagnose::pointer(&group)));
    }
    Ok(())
}

/// The partitions that have an offset or an owner, and the others of their topics that have records.
async fn partitions(
    session: &Session,
    members: &[Member],
    offsets: &Committed,
) -> Result<Vec<((String, i32), Value)>, Failure> {
    let owners = owners(members);
    let committed = offsets.iter().flat_map(|(topic, it)| it.keys().map(|it| (topic.clone(), *it)));
    let mut partitions = BTreeSet::from_iter(committed.chain(owners.keys().cloned()));
    let leaders = leaders(session, &partitions).await?;
    partitions
        .extend(leaders.iter().flat_map(|(topic, it)| it.keys().map(|it| (topic.clone(), *it))));
    let [firsts, ends] = offsets::bounds(session, &leaders).await?;
    let (mut rows, mut unread) = (Vec::new(), Vec::new());
    for key @ (topic, number) in &partitions {
        let bound = |all: &BTreeMap<String, Outcomes>| all.get(topic)?.get(number)?.ok();
        let (first, end) = (bound(&firsts).unwrap_or(0), bound(&ends));
        let offset = offsets.get(topic).and_then(|offsets| offsets.get(number)).copied();
        let owners = owners.get(key).map_or(&[][..], Vec::as_slice);
        let uncommitted = end.filter(|_| offset.is_none()).map(|end| lag(first, first..end));
        if uncommitted == Some(0) && owners.is_empty() {
            continue;
        }
        let mut row = member(owners.first().copied());
        row["uncommitted_records"] = json!(uncommitted);
        row["member_ids"] = owners.iter().map(|it| it.member_id.as_str()).collect();
        row["topic"] = json!(topic);
        row["partition"] = json!(number);
        row["offset"] = json!(offset);
        row["end_offset"] = json!(end);
        row["lag"] = json!(offset.zip(end).map(|(offset, end)| lag(offset, first..end)));
        let offsets = offset.zip(end).map(|(offset, end)| offset.max(first)..end);
        row["lag_seconds"] = json!(offsets.as_ref().is_some_and(Range::is_empty).then_some(0.0));
        if let Some(Range { start, end }) = offsets.filter(|offsets| !offsets.is_empty())
            && let Some(&Some(leader)) = leaders[topic].get(number)
        {
            unread.push(Unread { session, leader, topic, number: *number, start, end });
        }
        rows.push((key.clone(), row));
    }
    let ages = ages::seconds(session, unread).await;
    for (partition, row) in &mut rows {
        ages.get(partition).inspect(|seconds| row["lag_seconds"] = json!(seconds));
    }
    Ok(rows)
}

/// Whether such records are lag depends on the consumers' `auto.offset.reset`, which no broker knows.
fn warn_of_uncommitted(rows: &[Value]) {
    let all = rows.iter().filter_map(|row| row["uncommitted_records"].as_i64());
    let records = all.fold(0, i64::saturating_add);
    if records > 0 {
        note(&format!(
            "warning: the lag may be higher, because partitions without a committed offset hold up to {}",
            net::text::counted(records as usize, "record")
        ));
    }
}

fn member(member: Option<&Member>) -> Value {
    json!({
        "member_id": member.map(|it| it.member_id.as_str()),
        "client_id": member.map(|it| it.client_id.as_str()),
        "host": member.map(|it| it.host.as_str()),
    })
}

/// By topic. One that was deleted since has none.
async fn leaders(
    session: &Session,
    partitions: &BTreeSet<(String, i32)>,
) -> Result<BTreeMap<String, Leaders>, Failure> {
    let mut names = Vec::from_iter(partitions.iter().map(|(topic, _)| topic.clone()));
    names.dedup();
    let topics = session.metadata(Some(&names), false).await?.topics;
    Ok(topics
        .iter()
        .filter_map(|it| Some((it.name.as_ref()?.to_string(), client::leaders_of(it))))
        .collect())
}

/// Who consumes which partition.
fn owners(members: &[Member]) -> BTreeMap<(String, i32), Vec<&Member>> {
    let mut owners = BTreeMap::<_, Vec<_>>::new();
    for member in members {
        for (topic, numbers) in &member.assignment {
            numbers
                .iter()
                .for_each(|it| owners.entry((topic.clone(), *it)).or_default().push(member));
        }
    }
    owners
}
