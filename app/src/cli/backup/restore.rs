//! `chronik-server backup restore`: requests a restore, and shows how far it is.
//!
//! The cluster does the work, so the command can be interrupted, and run again to go on watching.

use std::time::Duration;

use backup::time;
use clap::{Arg, ArgAction, ArgMatches, Command};
use net::text::counted;
use rt::Shard;
use serde_json::json;
use shards::backup::documents::{RestorePlan, RestoreProgress};
use shards::backup::STILL_LISTING;
use shards::http::documents::Verbatim;

use super::{document, moment, point_flag};
use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::client::http::{self, Response};
use crate::cli::cluster::progress::{bytes, Meter};
use crate::cli::output::{note, or_dash, plain, Table};
use crate::cli::progress;
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

const PAUSE: Duration = Duration::from_millis(500);
/// For how long nodes may start, be silent, or watch the old cluster.
const TIMEOUT: Duration = Duration::from_secs(90);
/// A restore that reports a problem for this long is left to the operator.
const PROBLEM_TIMEOUT: Duration = Duration::from_secs(15);
const TOPICS_SHOWN_MAX: usize = 50;

/// The flags that are switches, and their help.
const SWITCHES: [(&str, &str); 7] = [
    ("with-offsets", "With --topic, also restore the topic's committed consumer group offsets"),
    (
        "download",
        "Download all records to local disk. By default, older records are read from the object \
         store on demand",
    ),
    ("accept-loss", "Restore although records are missing from the object store, a later restore point has more, or retention will delete records that the original cluster kept"),
    ("take-over", "Restore even if the original cluster is still running, which stops its backup"),
    ("lower-security", "Restore although the nodes lack the ACLs or the authentication of the original cluster"),
    ("cancel", "Cancel a topic restore in progress, and delete the partially restored topic"),
    ("dry-run", "Show what would be restored without restoring it"),
];

pub(crate) fn command() -> Command {
    let name = |id: &'static str, help: &'static str| {
        Arg::new(id).long(id).value_name("NAME").value_parser(topic_name).help(help)
    };
    Command::new("restore")
        .about(
            "Restore a full backup into an empty cluster, or a single topic into an existing one",
        )
        .long_about(
            "Restore a full backup into an empty cluster, or a single topic into an existing one. \
             The default is the latest consistent restore point; for a deleted topic, the latest \
             that contains it. The restore continues if this command is interrupted; run it again \
             to see the progress.",
        )
        .arg(moment::flag_with_zone(
            "Use the latest consistent restore point at or before this time",
        ))
        .arg(point_flag("Use this restore point, even if it is inconsistent"))
        .arg(name("topic", "Restore only this topic"))
        .arg(name("as", "The name of the restored topic").requires("topic"))
        .args(
            SWITCHES.map(|(id, help)| Arg::new(id).long(id).action(ArgAction::SetTrue).help(help)),
        )
}

/// Nothing in a legal name must be escaped in a URL.
fn topic_name(text: &str) -> Result<String, &'static str> {
    let is_legal = |it: char| it.is_ascii_alphanumeric() || ['.', '_', '-'].contains(&it);
    match !text.is_empty() && text.chars().all(is_legal) {
        true => Ok(text.to_owned()),
        false => Err("the name of a topic has only ASCII letters, digits, '.', '_' and '-'"),
    }
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let switches = SWITCHES
        .iter()
        .filter(|(id, _)| matches.get_flag(id))
        .map(|(id, _)| format!("{}=true", id.replace('-', "_")));
    let names = ["topic", "as"]
        .into_iter()
        .filter_map(|id| Some(format!("{id}={}", matches.get_one::<String>(id)?)));
    let at = matches.get_one::<i64>("at").map(|at_ms| format!("at_ms={at_ms}"));
    let point = matches.get_one::<u64>("point").map(|point| format!("point={point}"));
    let query = switches.chain(names).chain(at).chain(point).collect::<Vec<_>>().join("&");
    let (bootstrap, is_dry_run, cancels) =
        (bootstrap(), matches.get_flag("dry-run"), matches.get_flag("cancel"));
    let format = Format::of(matches);
    on_shard(async move |shard| {
        let response =
            post_request(&shard, &bootstrap, &format!("/backup/restore?{query}")).await?;
        let plan = document::<RestorePlan>(response)?;
        let outcome = match (is_dry_run, cancels) {
            (false, true) => Outcome::Cancelled,
            (true, _) => {
                warn(&plan);
                Outcome::Planned
            }
            (false, false) => {
                format.preview(&describe(&plan));
                warn(&plan);
                watch(&shard, &bootstrap, &plan).await.unwrap_or_else(Outcome::Unfinished)
            }
        };
        outcome.show(format, plan)
    })
}

/// What has become of a restore when the command ends.
enum Outcome {
    Planned,
    Cancelled,
    Restored { took: Duration, notes: Vec<String> },
    Unfinished(Failure),
}

impl Outcome {
    fn show(self, format: Format, plan: Verbatim<RestorePlan>) -> Result<(), Failure> {
        let (mut took_ms, mut all_notes) = (None, Vec::new());
        let text = match &self {
            Outcome::Planned => format!("{}nothing has been changed\n", describe(&plan)),
            Outcome::Cancelled => {
                format!(
                    "the restore is cancelled, and topic {} is deleted\n",
                    or_dash(plan.topic.as_ref())
                )
            }
            Outcome::Restored { took, notes } => {
                (took_ms, all_notes) = (Some(took.as_millis() as u64), notes.clone());
                format!("restored in {:.1} s\n", took.as_secs_f64())
            }
            Outcome::Unfinished(_) => String::new(),
        };
        let mut plan = json!(plan);
        plan["dry_run"] = matches!(self, Outcome::Planned).into();
        plan["cancelled"] = matches!(self, Outcome::Cancelled).into();
        plan["restored"] = matches!(self, Outcome::Restored { .. }).into();
        plan["took_ms"] = took_ms.into();
        plan["notes"] = all_notes.into();
        format.show(&text, &plan);
        match self {
            Outcome::Unfinished(failure) => Err(failure),
            _ => Ok(()),
        }
    }
}

/// Repeats a request while the node says that it may succeed later.
pub(super) async fn post_request(
    shard: &Shard,
    bootstrap: &str,
    path: &str,
) -> Result<Response, Failure> {
    let (mut until, mut told) = (shard.now() + TIMEOUT, String::new());
    loop {
        let reason = match http::of_any(shard, bootstrap, "POST", path).await {
            Ok(response) if response.status == 503 && shard.now() < until => {
                plain(response.body.trim())
            }
            Err(failure)
                if failure.details.iter().any(|it| it.contains(http::WAITS))
                    && shard.now() < until =>
            {
                "the nodes are still founding their cluster".to_owned()
            }
            outcome => return outcome,
        };
        if reason.contains(STILL_LISTING) {
            until = shard.now() + TIMEOUT;
        }
        if reason != told {
            note(&format!("waiting: {reason}"));
            told = reason;
        }
        shard.sleep(PAUSE).await;
    }
}

fn warn(plan: &RestorePlan) {
    if !plan.point.consistent {
        note(&format!(
            "warning: this point is not consistent, so transactions may be half applied: {}",
            plain(&plan.point.reason)
        ));
    }
    plan.losses.iter().for_each(|it| note(&format!("loss: {}", plain(it))));
    plan.warnings.iter().for_each(|it| note(&format!("warning: {}", plain(it))));
    if let Some(earlier) = plan.earlier_point {
        note(&format!(
            "warning: an earlier topic of this name was deleted: to restore that one, add --point {earlier}"
        ));
    }
}

fn describe(plan: &RestorePlan) -> String {
    let (point, topics) = (&plan.point, &plan.topics);
    let state = if plan.was_running { "a restore is under way from " } else { "" };
    let mut table =
        Table::new(&["TOPIC", "PARTITIONS", "REPLICAS", "OFFSETS", "TO-DISK", "STAYS-IN-BUCKET"]);
    for topic in topics.iter().take(TOPICS_SHOWN_MAX) {
        table.row([
            plain(&topic.name),
            topic.partitions.to_string(),
            topic.replicas.to_string(),
            topic.offsets.to_string(),
            bytes(topic.local_bytes),
            bytes(topic.remote_bytes),
        ]);
    }
    let (number, time) = (point.number, time::format(point.time_ms));
    let cluster = plain(&point.cluster_id);
    let more = match topics.len().saturating_sub(TOPICS_SHOWN_MAX) {
        0 => String::new(),
        more => format!("and {more} more topics\n"),
    };
    let with = match (plan.topic.is_none(), plan.with_offsets) {
        (true, _) => format!(
            "settings, committed offsets, {} and {}",
            counted(plan.users, "user"),
            counted(plan.acls, "ACL")
        ),
        (false, true) => "its settings and committed offsets".to_owned(),
        (false, false) => "its settings, and without committed offsets".to_owned(),
    };
    format!("{state}point {number} of {time}, cluster {cluster}\n\n{table}{more}\nwith {with}\n")
}

async fn watch(shard: &Shard, bootstrap: &str, plan: &RestorePlan) -> Result<Outcome, Failure> {
    progress::waiting("restoring");
    let topic = plan.topic.as_ref().map(|name| format!("&topic={name}")).unwrap_or_default();
    let (path, began) = (format!("/backup/restore?id={}{topic}", plain(&plan.id)), shard.now());
    let (mut meter, mut responded_at, mut sound) = (Meter::default(), began, began);
    let again =
        "the restore goes on by itself: run `chronik-server backup restore` to see how far it is";
    let end = loop {
        let response = http::of_any(shard, bootstrap, "GET", &path).await;
        if response.as_ref().is_ok_and(|it| it.status == 401) {
            let why = "the restore has brought back the old users: sign in as one, or use the admin token";
            return Err(Failure::new(Exit::Failed, why).hint(again));
        }
        match response.and_then(document::<RestoreProgress>) {
            // Another node may not know of the restore yet.
            Ok(progress) if !progress.running && shard.now() > began + PAUSE => break progress,
            Ok(progress) => {
                responded_at = shard.now();
                match &progress.problem {
                    None => sound = responded_at,
                    Some(problem) if responded_at > sound + PROBLEM_TIMEOUT => {
                        let message = format!("the restore waits: {}", plain(problem));
                        return Err(Failure::new(Exit::Failed, message).hint(again));
                    }
                    Some(_) => {}
                }
                let left = progress.partitions.saturating_sub(progress.filled_partitions);
                let done = progress.filled_bytes.min(progress.bytes);
                meter.copied(done, progress.bytes, left, responded_at);
            }
            Err(failure) if shard.now() > responded_at + TIMEOUT => return Err(failure.hint(again)),
            Err(_) => {}
        }
        shard.sleep(PAUSE / 2).await;
    };
    let notes = end.notes.clone();
    notes.iter().for_each(|it| note(&format!("warning: {}", plain(it))));
    if end.has_topic == Some(false) {
        return Err(Failure::new(
            Exit::Failed,
            "the restore was cancelled, or its topic was deleted",
        ));
    }
    Ok(Outcome::Restored { took: shard.now() - began, notes })
}
