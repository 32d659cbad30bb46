//! `chronik-server link`: follows another cluster at the same offsets, and promotes the copies.
//!
//! All but `grant` and `copy-access` ask a node over HTTP, so they need no credentials of the source.

mod access;
mod create;
mod grant;
mod promote;
pub(crate) mod sources;
mod status;

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};
use links::documents::AllLinks;
use percent_encoding::{utf8_percent_encode, NON_ALPHANUMERIC};
use rt::Shard;
use serde::de::DeserializeOwned;
use serde_json::json;
use shards::http::documents::Verbatim;

use super::client::connect::{bootstrap, on_shard, with_bootstrap};
use super::client::http;
use super::output::{format_flag, note, plain};
use super::report::Format;
use crate::failure::Failure;

/// For the election of a controller.
const TIMEOUT: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(crate) fn command() -> Command {
    let named = |name: &'static str, about: &'static str| {
        Command::new(name).about(about).arg(name_argument())
    };
    let commands = [
        grant::command(),
        create::command(),
        status::command(),
        named("pause", "Stop all requests to the source until the link is resumed"),
        named("resume", "Resume a paused link, and retry its stopped mirrors"),
        named("acknowledge", "Accept the losses and conflicts that the status shows, so that it reports only new ones"),
        promote::command(),
        named("delete", "Delete a link that has no mirrors left; its promoted topics stay"),
        access::command(),
    ];
    Command::new("link")
        .about(
            "Copy topics and committed offsets from Kafka or another cluster, at the same offsets",
        )
        .subcommand_required(true)
        .arg_required_else_help(true)
        .arg(format_flag())
        .subcommands(commands.map(with_bootstrap))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    match matches.subcommand() {
        Some(("grant", matches)) => grant::run(matches),
        Some(("acknowledge", matches)) => {
            change(matches, "acknowledge", "reports only new losses and conflicts from now on")
        }
        Some(("create", matches)) => create::run(matches),
        Some(("status", matches)) => status::run(matches),
        Some(("pause", matches)) => change(matches, "pause", "is paused"),
        Some(("resume", matches)) => change(matches, "resume", "is running"),
        Some(("promote", matches)) => promote::run(matches),
        Some(("delete", matches)) => change(matches, "delete", "is deleted"),
        Some(("copy-access", matches)) => access::run(matches),
        other => unreachable!("clap knows no such subcommand: {other:?}"),
    }
}

fn name_argument() -> Arg {
    let parse = |name: &str| {
        let mistake = "a link's name has 1 to 64 of the characters a-z A-Z 0-9 _ -";
        links::is_link_name(name).then(|| name.to_owned()).ok_or(mistake)
    };
    let help =
        "The link's name; each node reads its source from NAME.properties in link_sources_dir";
    Arg::new("name").value_name("NAME").required(true).value_parser(parse).help(help)
}

fn name(matches: &ArgMatches) -> String {
    matches.get_one::<String>("name").cloned().expect("it is required")
}

fn switch(id: &'static str, help: &'static str) -> Arg {
    Arg::new(id).long(id).action(ArgAction::SetTrue).help(help)
}

/// The path of a route, with the parameters that have a value.
fn path(verb: &str, parameters: &[(&str, Option<String>)]) -> String {
    let pair = |(name, value): &(&str, Option<String>)| {
        Some(format!("{name}={}", utf8_percent_encode(value.as_ref()?, NON_ALPHANUMERIC)))
    };
    format!("/links/{verb}?{}", Vec::from_iter(parameters.iter().filter_map(pair)).join("&"))
}

/// Repeats a request while the cluster elects a controller.
async fn ask<T: DeserializeOwned>(
    shard: &Shard,
    method: &str,
    path: &str,
) -> Result<Verbatim<T>, Failure> {
    let until = shard.now() + TIMEOUT;
    loop {
        let response = http::of_any(shard, &bootstrap(), method, path).await?;
        match response.status {
            200 => return response.document(),
            503 if shard.now() < until => shard.sleep(RETRY_PAUSE).await,
            _ => return Err(response.refusal()),
        }
    }
}

fn change(matches: &ArgMatches, verb: &str, outcome: &str) -> Result<(), Failure> {
    let path = path(verb, &[("name", Some(name(matches)))]);
    let links = on_shard(async move |shard| ask::<AllLinks>(&shard, "POST", &path).await)?;
    Format::of(matches).show(&format!("link {} {outcome}\n", name(matches)), &json!(links));
    links.warnings.iter().for_each(|it| note(&plain(&format!("warning: {it}"))));
    Ok(())
}
