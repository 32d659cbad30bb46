//! `partition move`: gives partitions another list of replicas, or cancels that (AlterPartitionReassignments, KIP-455).
//!
//! The cluster carries the reassignments out, so they go on if this command ends. The command asks only if a partition would
//! have fewer replicas than before.

use std::collections::BTreeSet;

use admin::replicas::{self, Reassignment, Reassignments};
use clap::{Arg, ArgGroup, ArgMatches, Command};
use serde_json::{json, Value};

use super::reassignment_progress;
use crate::cli::client::connect::{in_session, Session};
use crate::cli::confirm;
use crate::cli::output::{list, note};
use crate::cli::topic::flags::{chosen, indexes, many, switch};
use crate::cli::topic::results::{table, Format};
use crate::failure::{Exit, Failure};

const COLUMNS: [(&str, &str); 3] = [("PARTITION", "partition"), ("FROM", "from"), ("TO", "to")];

pub(crate) fn command() -> Command {
    Command::new("move")
        .about("Reassign partition replicas to other nodes")
        .long_about(
            "Reassign partition replicas to other nodes. The partitions remain writable. The \
             command waits until the new replicas have caught up and the old ones are removed. \
             Reassignments continue if it is interrupted; run it again to resume waiting.",
        )
        .arg(Arg::new("topic").value_name("TOPIC").required(true).help("The topic name"))
        .arg(
            indexes("partition")
                .value_name("PARTITION")
                .required_unless_present_any(["all", "cancel"])
                .help("Comma-separated partitions to reassign"),
        )
        .arg(switch("all", "Reassign all partitions of the topic").conflicts_with("partition"))
        .arg(indexes("to").long("to").visible_alias("replicas").value_name("NODES").help(
            "The complete new replica list, as node IDs such as 2,3,4; the first is the preferred \
             leader",
        ))
        .arg(switch(
            "cancel",
            "Cancel reassignments in progress [default: for all partitions of the topic]",
        ))
        .group(ArgGroup::new("change").args(["to", "cancel"]).required(true))
        .arg(switch("no-wait", "Do not wait for reassignments to complete"))
        .arg(switch("dry-run", "Show the reassignment plan without executing it"))
        .arg(confirm::flag("Reduce the replication factor without confirmation"))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let job = Job {
        topic: matches.get_one::<String>("topic").expect("required").clone(),
        partitions: many(matches, "partition"),
        to: many(matches, "to"),
        cancels: matches.get_flag("cancel"),
        waits: !matches.get_flag("no-wait"),
        dry_run: matches.get_flag("dry-run"),
        yes: confirm::is_given(matches),
        format: Format::of(matches),
    };
    let mut seen = BTreeSet::new();
    if let Some(twice) = job.to.iter().find(|node| !seen.insert(**node)) {
        return Err(Failure::new(Exit::Usage, format!("--to names node {twice} twice"))
            .hint("a node has one replica of a partition at most"));
    }
    in_session(move |session| reassign(session, job))
}

struct Job {
    topic: String,
    partitions: Vec<i32>,
    /// Empty if the job cancels.
    to: Vec<i32>,
    cancels: bool,
    waits: bool,
    dry_run: bool,
    yes: bool,
    format: Format,
}

async fn reassign(session: Session, job: Job) -> Result<(), Failure> {
    let mut reassignments = plan(&session, &job).await?;
    if reassignments.is_empty() {
        job.format.show(
            "nothing to cancel: no such partition is moving\n",
            &document(&job, &reassignments, true),
        );
        return Ok(());
    }
    if job.dry_run {
        warn_of_absent(&session, &job.to).await?;
        let text = table(COLUMNS, &rows(&reassignments)) + "dry run: nothing has been changed\n";
        job.format.show(&text, &document(&job, &reassignments, false));
        return Ok(());
    }
    confirm_fewer(&job, &reassignments)?;
    let begun = begin(&session, &job, &mut reassignments).await?;
    if reassignments.is_empty() {
        return begun;
    }
    job.format.text(&table(COLUMNS, &rows(&reassignments)));
    let waits = job.waits && begun.is_ok();
    let mut outcome = begun.and(warn_of_absent(&session, &job.to).await);
    if waits && outcome.is_ok() {
        outcome =
            reassignment_progress::wait(&session, &job.topic, &mut reassignments, !job.cancels)
                .await;
    }
    let is_finished = waits && outcome.is_ok();
    let count = reassignments.len();
    let text = match (job.cancels, is_finished) {
        (true, true) => format!("{count} move(s) taken back\n"),
        (true, false) => format!("{count} move(s) are being taken back\n"),
        (false, true) => format!("{count} partition(s) moved\n"),
        (false, false) => format!("{count} move(s) begun; `--cancel` takes them back\n"),
    };
    job.format.show(&text, &document(&job, &reassignments, is_finished));
    outcome
}

async fn plan(session: &Session, job: &Job) -> Result<Reassignments, Failure> {
    let topic = session.topic(&job.topic).await?;
    let wanted = chosen(&topic, &job.partitions)?;
    let under_way = replicas::under_way(session, &job.topic, wanted.iter().copied()).await?;
    if job.cancels {
        let back =
            |(number, it): (i32, Reassignment)| (number, Reassignment { from: it.to, to: it.from });
        return Ok(under_way.into_iter().map(back).collect());
    }
    let replicas = reassignment_progress::replicas(&topic)
        .into_iter()
        .filter(|(number, _)| wanted.contains(number));
    let planned = replicas.map(|(number, now)| {
        let from = under_way.get(&number).map_or(now, |earlier| earlier.from.clone());
        (number, Reassignment { from, to: job.to.clone() })
    });
    Ok(planned.collect())
}

/// `--to 4` is easily meant as one more replica, and would delete all others.
fn confirm_fewer(job: &Job, reassignments: &Reassignments) -> Result<(), Failure> {
    let most = reassignments.values().map(|it| it.from.len()).max().unwrap_or_default();
    if job.cancels || job.yes || most <= job.to.len() {
        return Ok(());
    }
    let loss = format!("the number of replicas would fall from {most} to {}", job.to.len());
    let refusal = Failure::new(Exit::Failed, format!("nothing has been changed: {loss}"))
        .hint("name all nodes with --to, also those that stay; `--yes` accepts fewer replicas");
    confirm::ask(&format!("Move to {}, although {loss}?", list(&job.to)), refusal)
}

/// Sends the request, and leaves the accepted reassignments in `reassignments`. The inner result is the first refusal.
async fn begin(
    session: &Session,
    job: &Job,
    reassignments: &mut Reassignments,
) -> Result<Result<(), Failure>, Failure> {
    let (to, mut outcome) = ((!job.cancels).then_some(&job.to[..]), Ok(()));
    for (number, begun) in
        replicas::reassign(session, &job.topic, reassignments.keys().copied(), to).await?
    {
        if let Err(error) = begun {
            reassignments.remove(&number);
            outcome = outcome.and(Err(error.into()));
        }
    }
    Ok(outcome)
}

/// Brokers accept a node that is down, and the reassignment then waits for it.
async fn warn_of_absent(session: &Session, nodes: &[i32]) -> Result<(), Failure> {
    let running = replicas::brokers(session, false).await?.brokers;
    for node in nodes.iter().filter(|node| running.iter().all(|it| it.broker_id.0 != **node)) {
        note(&format!(
            "warning: no node {node} is running, and a new replica there must wait for it"
        ));
    }
    Ok(())
}

fn document(job: &Job, reassignments: &Reassignments, is_finished: bool) -> Value {
    json!({
        "topic": job.topic,
        "dry_run": job.dry_run,
        "cancel": job.cancels,
        "finished": is_finished,
        "partitions": rows(reassignments),
    })
}

fn rows(reassignments: &Reassignments) -> Vec<Value> {
    let row = |(number, it): (&i32, &Reassignment)| json!({ "partition": number, "from": it.from, "to": it.to });
    reassignments.iter().map(row).collect()
}
