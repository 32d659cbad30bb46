//! A diagnosis as text, with a section for each kind of trouble. Pure.
//!
//! An empty section says how far the nodes know that, and never that all is well.

use net::text::{counted, line};
use shards::api::diagnosis::documents::{
    Cause, Denial, Diagnosis, Effect, Membership, OpenTransaction, Throttle, Who,
};

use crate::cli::output::{list, Table};

const HIDDEN: &str = "(hidden)";

pub(super) fn of(all: &Diagnosis) -> String {
    let now_ms = all.time_ms;
    let (none, none_lately) = match all.is_complete {
        true => ("none".to_owned(), format!("none in the last {}", span(now_ms - all.since_ms))),
        false => ["none found, but see the warnings"; 2].map(str::to_owned).into(),
    };
    let section = |title: &str, items: String, empty: &str| match items.is_empty() {
        true => format!("{title}: {empty}\n"),
        false => format!("{title}:\n{items}"),
    };
    let group = all
        .group
        .iter()
        .map(|it| format!("group: {}, with {}\n", line(&it.state), counted(it.members, "member")));
    let sections = [
        section("denials", all.denials.iter().map(|it| denial(it, now_ms)).collect(), &none_lately),
        section("quotas", all.throttles.iter().map(|it| quota(it, now_ms)).collect(), &none_lately),
        section("open transactions", all.transactions.iter().map(transaction).collect(), &none),
        section("clients", clients(all), &none_lately),
    ];
    Vec::from_iter(group.chain(sections)).join("\n")
}

fn denial(it: &Denial, now_ms: i64) -> String {
    let cause = match it.cause {
        Cause::MissingAllow => "no ACL allows it",
        Cause::MatchingDeny => "an ACL denies it",
        Cause::AllowedNow => "it is allowed by now",
        Cause::Unknown => "the cause is not known",
    };
    let name = it.resource_name.as_ref().map_or(HIDDEN.into(), |name| format!("{name:?}"));
    let heading = format!("{} on {} {name}: {cause}", it.operation, it.resource_type);
    let (count, last) = (counted(it.count, "time"), ago(now_ms, it.last_ms));
    let details = [format!("{}: {count}, last {last} in {}", who(&it.who), it.api)];
    let remedy = it.command.iter().map(|command| format!("to grant it: {command}"));
    item(
        &heading,
        details.into_iter().chain(it.acls.clone()).chain(remedy).chain(it.advice.clone()),
    )
}

fn quota(it: &Throttle, now_ms: i64) -> String {
    let limit = it.limit.map_or(HIDDEN.into(), |limit| limit.to_string());
    let state = if it.is_current { "throttles it now" } else { "has throttled it" };
    let heading = format!("{}={limit} of {} {state}", it.quota, it.entity);
    let what =
        it.delay_ms.map_or("rejected".into(), |ms| format!("delayed by {}", span(ms.into())));
    let (last, plural) = (ago(now_ms, it.last_ms), if it.nodes.len() == 1 { "" } else { "s" });
    item(
        &heading,
        [format!("{}: {what}, last {last} on node{plural} {}", who(&it.who), list(&it.nodes))],
    )
}

fn transaction(it: &OpenTransaction) -> String {
    let id =
        it.transactional_id.as_ref().map_or("(hidden or not known)".into(), |id| format!("{id:?}"));
    let place = match (&it.topic, it.partition, it.first_offset, it.held_offsets) {
        (Some(topic), Some(number), Some(first), Some(held)) => {
            format!(
                "{topic}-{number} at offset {first}, {} before its end",
                counted(held, "offset")
            )
        }
        _ => format!("a partition {HIDDEN}"),
    };
    let effect = match it.effect {
        Effect::Blocks => format!("blocks it in {place}"),
        Effect::Ahead => format!("lies ahead of it in {place}"),
        Effect::Possible => format!("holds back read_committed in {place}"),
        Effect::HoldsOffsets => "has offsets of the group, for which new members wait".into(),
    };
    let [age, timeout] = [it.age_ms, it.timeout_ms.map(i64::from)]
        .map(|ms| ms.map_or("an unknown time".into(), span));
    let details = format!("producer {}: open for {age}, times out after {timeout}", it.producer_id);
    let remedy = it.command.iter().map(|command| format!("to discard its records: {command}"));
    item(&format!("{id} {effect}"), [details].into_iter().chain(remedy))
}

/// A line for each client and each of its groups.
fn clients(all: &Diagnosis) -> String {
    if all.clients.is_empty() {
        return String::new();
    }
    let time = |ms: Option<i64>| ms.map_or("-".into(), |ms| ago(all.time_ms, ms));
    let mut table =
        Table::new(&["USER", "CLIENT", "HOST", "FETCH", "GROUP", "HEARTBEAT", "COMMIT", "LEFT"]);
    let of_group = |it: &Membership| {
        let reason = String::from_iter(it.leave_reason.iter().map(|text| format!(": {text}")));
        let group = it.group.clone().unwrap_or(HIDDEN.into());
        [group, time(it.last_heartbeat_ms), time(it.last_commit_ms), time(it.left_ms) + &reason]
    };
    for client in &all.clients {
        let Who { user, client_id, host } = client.who.clone();
        let own = [user, client_id, host.unwrap_or(HIDDEN.into()), time(client.last_fetch_ms)];
        let without = client.groups.is_empty().then(|| ["-"; 4].map(str::to_owned));
        for group in client.groups.iter().map(of_group).chain(without) {
            table.row(own.clone().into_iter().chain(group));
        }
    }
    table.to_string().lines().map(|row| format!("  {row}\n")).collect()
}

fn item(heading: &str, details: impl IntoIterator<Item = String>) -> String {
    let details = details.into_iter().map(|text| format!("    {}\n", line(&text)));
    format!("  {}\n{}", line(heading), String::from_iter(details))
}

fn who(Who { user, client_id, host }: &Who) -> String {
    let host = String::from_iter(host.iter().map(|host| format!(" from {host}")));
    format!("user {user:?}, client {client_id:?}{host}")
}

fn ago(now_ms: i64, ms: i64) -> String {
    format!("{} ago", span(now_ms - ms))
}

fn span(ms: i64) -> String {
    match ms {
        ..1000 => format!("{} ms", ms.max(0)),
        1000..600_000 => format!("{} s", ms / 1000),
        600_000..7_200_000 => format!("{} min", ms / 60_000),
        _ => format!("{} h", ms / 3_600_000),
    }
}
