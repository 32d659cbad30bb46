//! `chronik-server diagnose`: why a user, a client id or a group is in trouble.
//!
//! Any node asks all others, and computes the diagnosis (`/security/diagnosis`). This command only shows it.

mod text;

use admin::names::{name, user_name};
use clap::{Arg, ArgGroup, ArgMatches, Command};
use percent_encoding::{utf8_percent_encode, NON_ALPHANUMERIC};
use serde_json::json;
use shards::api::diagnosis::commands::flag;
use shards::api::diagnosis::documents::Diagnosis;

use crate::cli::client::connect::with_bootstrap;
use crate::cli::client::http;
use crate::cli::output::{format_flag, note};
use crate::cli::report::Format;
use crate::failure::Failure;

const FLAGS: [&str; 3] = ["user", "client-id", "group"];

pub(crate) fn command() -> Command {
    let named = |flag, value, help| Arg::new(flag).long(flag).value_name(value).help(help);
    with_bootstrap(Command::new("diagnose"))
        .about("Show why a user, a client ID or a group is in trouble")
        .long_about(
            "Show why a user, a client ID or a group is in trouble: its denials with the missing \
             ACLs, the quotas that throttle it, its last fetches, and the open transactions that \
             block it. With several flags, a client must match all.",
        )
        .after_help("This command uses HTTP, as `cluster status` does.")
        .arg(named("user", "USER", "The user, with or without `User:`").value_parser(user_name))
        .arg(named("client-id", "ID", "The client ID").value_parser(name))
        .arg(named("group", "GROUP", "The group, which need not exist").value_parser(name))
        .group(ArgGroup::new("subject").args(FLAGS).multiple(true).required(true))
        .arg(format_flag())
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let parameters = FLAGS.into_iter().filter_map(|flag| {
        let value = utf8_percent_encode(matches.get_one::<String>(flag)?, NON_ALPHANUMERIC);
        Some(format!("{}={value}", flag.replace('-', "_")))
    });
    let path = format!("/security/diagnosis?{}", Vec::from_iter(parameters).join("&"));
    let response = http::ask("GET", path)?;
    let diagnosis: Diagnosis = response.document().map_err(|failure| match response.status {
        404 => Failure { message: "this node cannot diagnose clients".into(), ..failure }
            .hint("name a node of release 0.8.0 or later with --bootstrap-server"),
        _ => failure,
    })?;
    Format::of(matches).show(&text::of(&diagnosis), &json!(diagnosis));
    diagnosis.notes.iter().for_each(|text| note(&format!("warning: {text}")));
    Ok(())
}

/// A sentence that points to this command.
pub(crate) fn pointer(group: &str) -> String {
    let group = net::text::line(group);
    format!(
        "`chronik-server diagnose {}` shows denials, quotas and blocking transactions",
        flag("group", &group)
    )
}
