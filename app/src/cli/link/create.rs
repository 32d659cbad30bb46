//! `chronik-server link create`: creates a link or replaces its filters, and shows what it will copy.

use clap::{Arg, ArgMatches, Command};
use links::documents::Plan;
use net::text::counted;
use serde_json::json;

use super::{ask, name, name_argument, path, switch};
use crate::cli::client::connect::on_shard;
use crate::cli::cluster::progress::bytes;
use crate::cli::cluster::rebalance::rate;
use crate::cli::output::{note, plain};
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

/// The text names so many topics or groups, and the JSON all.
const NAMED_MAX: usize = 20;

pub(crate) fn command() -> Command {
    let filter =
        |id: &'static str, help: &'static str| Arg::new(id).long(id).value_name("REGEX").help(help);
    Command::new("create")
        .about("Create a link, or replace its filters and its rate")
        .long_about(
            "Create a link, or replace its filters and its rate. Each topic of the source that matches becomes a \
             read-only mirror here, with the same offsets; so does each one that is created later. A filter must \
             match the whole name, as in 'orders|shop\\..*'. Existing mirrors stay if a new filter leaves them out.",
        )
        .arg(name_argument())
        .arg(filter("topics", "The topics to copy [default: all whose names do not begin with __]"))
        .arg(filter("exclude-topics", "The topics to leave out"))
        .arg(filter("groups", "The groups whose committed offsets are copied [default: all]"))
        .arg(filter("exclude-groups", "The groups to leave out"))
        .arg(Arg::new("rate").long("rate").value_name("BYTES").value_parser(rate).help(
            "Throttle each node to this rate per second, such as 50MiB [default: unlimited]",
        ))
        .arg(switch(
            "adopt",
            "Turn existing topics into mirrors if the source continues their records, as for a failback; needs --topics",
        ))
        .arg(switch("sync-acls", "Until the first promotion, replace this cluster's ACLs on topics, groups and transactional ids with those of the source"))
        .arg(switch("dry-run", "Check the source and show what would be copied, without creating the link"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (text, is_dry) =
        (|id: &str| matches.get_one::<String>(id).cloned(), matches.get_flag("dry-run"));
    let parameters = [
        ("name", text("name")),
        ("topics", text("topics")),
        ("exclude_topics", text("exclude-topics")),
        ("groups", text("groups")),
        ("exclude_groups", text("exclude-groups")),
        ("bytes_per_second", matches.get_one::<u64>("rate").map(u64::to_string)),
        ("adopt", Some(matches.get_flag("adopt").to_string())),
        ("sync_acls", matches.get_flag("sync-acls").then(|| true.to_string())),
        ("dry_run", Some(is_dry.to_string())),
    ];
    let path = path("create", &parameters);
    let plan = on_shard(async move |shard| ask::<Plan>(&shard, "POST", &path).await)?;
    if matches.get_flag("sync-acls") && !plan.syncs_acls {
        let failure = Failure::new(Exit::Failed, "the controller has ignored --sync-acls");
        return Err(failure.hint("upgrade all nodes, and repeat the command"));
    }
    for skipped in &plan.skipped {
        note(&format!(
            "warning: topic {} is not copied: {}",
            plain(&skipped.topic),
            plain(&skipped.reason)
        ));
    }
    plan.warnings.iter().for_each(|warning| note(&format!("warning: {}", plain(warning))));
    let (name, follows) = (name(matches), if is_dry { "would follow" } else { "follows" });
    let mut out = format!("link {name} {follows} cluster {}\n", plain(&plan.source_cluster_id));
    out += &listed("new mirror", &plan.topics);
    if matches.get_flag("adopt") {
        out += &listed("existing topic", &plan.adopted);
    }
    out += &listed("group", &plan.groups);
    if let Some((needed, free)) = plan.needed_bytes.zip(plan.free_bytes) {
        out += &format!("  {} with all replicas; {} are free\n", bytes(needed), bytes(free));
    }
    for default in &plan.different_defaults {
        out += &format!("  another default: {}\n", plain(default));
    }
    if !is_dry {
        out += &format!("`chronik-server link status {name} --watch` shows the progress\n");
    }
    Format::of(matches).show(&out, &json!(plan));
    Ok(())
}

fn listed(noun: &str, names: &[String]) -> String {
    let named = Vec::from_iter(names.iter().take(NAMED_MAX).map(|name| plain(name))).join(", ");
    let (colon, more) = (
        if names.is_empty() { "" } else { ": " },
        if names.len() > NAMED_MAX { ", ..." } else { "" },
    );
    format!("  {}{colon}{named}{more}\n", counted(names.len(), noun))
}
