//! `chronik-server acl explain`: asks a node why a user may or may not do something.

use clap::{Arg, ArgGroup, ArgMatches, Command};
use serde_json::json;
use shards::api::Explanation;

use super::flags::RESOURCE_FLAGS;
use crate::cli::access::security::{encoded, query};
use crate::cli::access::{report, switch};
use crate::cli::client::http;
use crate::cli::output::{list, plain};
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    let flag = |name: &'static str, value: &'static str, help: &'static str| {
        Arg::new(name).long(name).value_name(value).help(help)
    };
    let resources = RESOURCE_FLAGS.map(|(name, _)| match name {
        "cluster" => switch(name, "The cluster resource"),
        _ => flag(name, "NAME", "The resource, if it has this type"),
    });
    Command::new("explain")
        .about("Explain why a user may or may not perform an operation")
        .after_help("This command uses HTTP, as `cluster status` does.")
        .arg(flag("user", "USER", "The user").visible_alias("principal").required(true))
        .arg(flag("operation", "OPERATION", "The operation, such as read or write").required(true))
        .args(resources)
        .group(ArgGroup::new("resource").args(RESOURCE_FLAGS.map(|it| it.0)).required(true))
        .arg(flag(
            "host",
            "ADDRESS",
            "The client's IP address; without it, the verdict says whether the host matters",
        ))
        .arg(flag(
            "groups",
            "GROUPS",
            "The comma-separated groups that the user's OAuth token lists",
        ))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let named = RESOURCE_FLAGS.into_iter().filter(|(flag, _)| *flag != "cluster");
    let mut named = named.filter_map(|(flag, kind)| Some((kind, matches.get_one::<String>(flag)?)));
    let resource = named.next().map_or("Cluster".to_owned(), |(kind, name)| {
        format!("{kind:?}&resource_name={}", encoded(name))
    });
    let query = query(matches, &["user", "operation", "host", "groups"]);
    let path = format!("/security/explain?{query}resource_type={resource}");
    let found: Explanation = http::ask("GET", path)?.document()?;
    let reason = plain(&found.reason);
    let mut text = match (found.depends_on_host, found.allowed) {
        (true, _) => format!("depends on the host: {reason}; name one with --host\n"),
        (false, true) => format!("allowed: {reason}\n"),
        (false, false) => format!("denied: {reason}\n"),
    };
    text.extend(found.acls.iter().map(|acl| format!("  {}\n", plain(acl))));
    if !found.groups.is_empty() {
        text += &format!("groups of the user: {}\n", plain(&list(&found.groups)));
    }
    if !found.inactive_acls.is_empty() {
        text += "these apply only after `chronik-server security group-acls on`:\n";
        text.extend(found.inactive_acls.iter().map(|acl| format!("  {}\n", plain(acl))));
    }
    report(matches, &text, &json!(found));
    Ok(())
}
