//! `chronik-server group`: list, describe, configure and delete groups, reset their offsets, and
//! replay their dead letters.
//!
//! Requests about a group go to its coordinator, which every command looks up again. Offsets are
//! written as by a consumer that is not a member, which the coordinator allows while the group has
//! no members.

mod ages;
mod config;
mod dead_letters;
mod describe;
mod reset;
mod target;

use std::collections::BTreeMap;

use admin::groups::{self, coordinator, Coordinated};
use clap::{Arg, ArgMatches, Command};
use serde_json::json;

use super::client::connect::{in_session, with_bootstrap, Session};
use super::output::format_flag;
use super::topic::flags::many;
use super::topic::results::{table, Format, Results};
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    with_bootstrap(Command::new("group"))
        .about("List, describe, configure and delete groups, reset their offsets, and replay dead letters")
        .arg(format_flag())
        .subcommand_required(true)
        .arg_required_else_help(true)
        .subcommand(
            Command::new("list").about("List consumer, share and streams groups, and their states"),
        )
        .subcommand(
            Command::new("describe")
                .about("Show a group's offsets, lag and members")
                .arg(one_group()),
        )
        .subcommand(
            Command::new("delete").about("Delete empty groups and their offsets").arg(
                Arg::new("group")
                    .value_name("GROUP")
                    .num_args(1..)
                    .required(true)
                    .help("The IDs of the groups to delete"),
            ),
        )
        .subcommand(reset::command())
        .subcommand(config::command())
        .subcommand(dead_letters::command())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (name, matches) = matches.subcommand().expect("clap requires one");
    let format = Format::of(matches);
    match name {
        "list" => in_session(move |session| list_groups(session, format)),
        "describe" => {
            let group = names(matches).remove(0);
            in_session(move |session| describe::describe(session, group, format))
        }
        "delete" => {
            let groups = names(matches);
            in_session(move |session| delete(session, groups, format))
        }
        "reset-offsets" => reset::run(matches),
        "config" => config::run(matches),
        "dead-letters" => dead_letters::run(matches),
        other => unreachable!("clap knows no such subcommand: {other}"),
    }
}

fn one_group() -> Arg {
    Arg::new("group").value_name("GROUP").required(true).help("The group ID")
}

fn names(matches: &ArgMatches) -> Vec<String> {
    many(matches, "group")
}

/// Asks every broker, because each one knows only the groups that it coordinates.
async fn list_groups(session: Session, format: Format) -> Result<(), Failure> {
    let mut rows = BTreeMap::new();
    for broker in admin::replicas::brokers(&session, false).await?.brokers {
        for group in groups::list(&session, broker.broker_id.0).await? {
            let row = json!({
                "name": group.group_id.as_str(),
                "state": group.group_state.as_str(),
                "type": group.group_type.as_str(),
                "protocol": Some(group.protocol_type.as_str()).filter(|it| !it.is_empty()),
            });
            rows.insert(group.group_id.to_string(), row);
        }
    }
    let rows: Vec<_> = rows.into_values().collect();
    let columns =
        [("GROUP", "name"), ("STATE", "state"), ("TYPE", "type"), ("PROTOCOL", "protocol")];
    format.show(&table(columns, &rows), &json!({ "groups": rows }));
    Ok(())
}

/// Stops at the first group that is refused.
async fn delete(session: Session, groups: Vec<String>, format: Format) -> Result<(), Failure> {
    let mut results = Results::new(format);
    for group in groups {
        if let Err(failure) = delete_one(&session, &group).await {
            results.fail(failure);
            break;
        }
        results.add(&format!("group {group} deleted\n"), json!({ "name": group, "deleted": true }));
    }
    results.end("groups")
}

async fn delete_one(session: &Session, group: &str) -> Result<(), Failure> {
    let node = coordinator(session, Coordinated::Group, group).await?;
    groups::delete(session, node, group).await
}
