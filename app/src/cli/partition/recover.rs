//! `chronik-server partition recover`: lets partitions go on that have lost their majority for good.
//!
//! A broker asks the replicas and chooses (`POST /admin/recover-partition`). Here the operator sees what it has found,
//! and agrees. Column names are an interface.

use std::fmt::Write as _;

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::{json, Value};
use shards::http::documents::{Recovery, StalledPartition, StalledReplica};

use crate::cli::client::http;
use crate::cli::confirm;
use crate::cli::output::{or_dash, plain, Table};
use crate::cli::topic::flags::{within, INDEXES};
use crate::cli::topic::results::Format;
use crate::failure::{Exit, Failure};

pub(crate) fn command() -> Command {
    let dry_run = Arg::new("dry-run").long("dry-run").action(ArgAction::SetTrue);
    Command::new("recover")
        .about("Recover partitions that have permanently lost quorum (unclean leader election)")
        .long_about(
            "Recover partitions that have permanently lost quorum (unclean leader election). The \
             command shows the state of each replica and the possible data loss, then prompts for \
             confirmation. Each partition keeps its most up-to-date live replica (preferring an \
             intact one), or restarts empty on live nodes. All its other replicas are deleted, \
             including those on nodes that are only temporarily down; restart those nodes instead \
             if you can.",
        )
        .arg(Arg::new("topic").value_name("TOPIC").required(true).help("The topic name"))
        .arg(
            Arg::new("partition").value_name("PARTITION").value_parser(within(INDEXES)).help(
                "The partition to recover [default: all partitions of the topic without quorum]",
            ),
        )
        .arg(dry_run.help("Show the replicas and the recovery plan without executing it"))
        .arg(confirm::flag("Accept the data loss without confirmation"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let topic = matches.get_one::<String>("topic").expect("required");
    if !topic.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
        return Err(Failure::new(Exit::Usage, format!("{topic:?} is not the name of a topic")));
    }
    let partition =
        matches.get_one::<i32>("partition").map(|number| format!("&partition={number}"));
    let path = format!("/admin/recover-partition?topic={topic}{}", partition.unwrap_or_default());
    let ask = |path| http::ask("POST", path)?.document::<Recovery>();
    let Recovery { partitions, confirm: token, .. } = &ask(path.clone())?;
    let (format, dry_run) = (Format::of(matches), matches.get_flag("dry-run"));
    let document = |recovered: bool| {
        let partitions: Vec<_> = partitions.iter().map(item).collect();
        json!({ "topic": topic, "dry_run": dry_run, "recovered": recovered, "partitions": partitions })
    };
    if partitions.is_empty() {
        format.show("nothing to recover: a majority of the replicas runs\n", &document(false));
        return Ok(());
    }
    if dry_run {
        format.show(&(describe(partitions) + "nothing has been changed\n"), &document(false));
        return Ok(());
    }
    format.tell(&describe(partitions));
    if !confirm::is_given(matches) {
        let refusal =
            Failure::new(Exit::Failed, "nothing has been changed").hint("--yes accepts this");
        confirm::ask("Recover now?", refusal)?;
    }
    ask(format!("{path}&confirm={}", plain(token)))?;
    let text = format!(
        "{} partition(s) recovered: `cluster status` shows how their replicas are filled\n",
        partitions.len()
    );
    format.show(&text, &document(true));
    Ok(())
}

/// Copies the fields one by one, so that they do not depend on the broker's release.
fn item(partition: &StalledPartition) -> Value {
    let replica = |replica: &StalledReplica| {
        json!({
            "node": replica.node,
            "state": replica.state,
            "end_offset": replica.high_watermark,
            "leader_epoch": replica.leader_epoch,
            "size_bytes": replica.bytes,
            "kept": Some(replica.node) == partition.keep,
            "trouble": replica.trouble,
        })
    };
    json!({
        "partition": partition.partition,
        "may_lose_records": partition.may_lose_records,
        "outcome": partition.outcome,
        "replicas": partition.replicas.iter().map(replica).collect::<Value>(),
    })
}

fn describe(partitions: &[StalledPartition]) -> String {
    let mut table =
        Table::new(&["PARTITION", "NODE", "STATE", "END-OFFSET", "EPOCH", "BYTES", "KEPT"]);
    let mut notes = String::new();
    for partition in partitions {
        let _ = writeln!(notes, "{}", plain(&partition.outcome));
        for replica in &partition.replicas {
            let (node, state) = (replica.node.to_string(), plain(&replica.state));
            let (end, epoch) = (or_dash(replica.high_watermark), or_dash(replica.leader_epoch));
            let _ = match state.as_str() {
                "silent" => writeln!(notes, "  node {node} does not respond: make sure that it has stopped. If it returns later, its replica is deleted"),
                "offline" => writeln!(
                    notes,
                    "  the replica on node {node} is deleted, and `chronik-server repair` there may save records of it: {}",
                    or_dash(replica.trouble.as_deref().map(plain))
                ),
                _ => Ok(()),
            };
            let kept = if Some(replica.node) == partition.keep { "yes" } else { "no" }.to_owned();
            let bytes = or_dash(replica.bytes);
            table.row([partition.partition.to_string(), node, state, end, epoch, bytes, kept]);
        }
    }
    format!("{table}\n{notes}\n")
}
