//! `chronik-server cluster remove`: moves everything from a node to the others, and removes it.
//!
//! The nodes do the work, also if this command ends: here one is asked for it (`POST /cluster/remove`), and the
//! progress is shown.

use std::time::Duration;

use clap::{value_parser, Arg, ArgAction, ArgMatches, Command};
use rt::Shard;
use serde_json::json;
use shards::http::documents::{ClusterStatus, DecommissionProgress, Replacement};

use super::progress::{self as reassignments, ReassignmentBar};
use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::client::http;
use crate::cli::output::plain;
use crate::cli::report::Format;
use crate::failure::{Exit, Failure};

/// Between two looks at the progress.
const INTERVAL: Duration = Duration::from_secs(1);
/// The progress is given up when no broker has shown it for so long.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub(crate) fn command() -> Command {
    let flag = |name: &'static str, help: &'static str| {
        Arg::new(name).long(name).action(ArgAction::SetTrue).help(help)
    };
    let ids = value_parser!(u32).range(..=255);
    Command::new("remove")
        .about("Decommission a node: reassign its replicas and remove it from the cluster")
        .long_about(
            "Decommission a node: reassign its replicas and remove it from the cluster. The node \
             can be running or down, and the operation is transparent to clients. The command \
             shows the remaining work and what blocks it. Decommissioning continues if the \
             command is interrupted; run it again to see the progress.",
        )
        .arg(
            Arg::new("node")
                .value_name("NODE")
                .required(true)
                .value_parser(ids)
                .help("The ID of the node to decommission"),
        )
        .arg(flag("cancel", "Cancel decommissioning; the node keeps its remaining replicas"))
        .arg(flag("no-wait", "Do not wait for decommissioning to complete"))
        .arg(
            flag(
                "replace",
                "Discard a dead node's data, and re-replicate to the next node that joins with \
                 its ID",
            )
            .conflicts_with_all(["cancel", "no-wait"]),
        )
        .arg(
            flag(
                "accept-loss",
                "Proceed even if partitions have no quorum without the node, which can lose \
                 records",
            )
            .requires("replace"),
        )
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let (node, bootstrap) = (*matches.get_one::<u32>("node").expect("required"), bootstrap());
    let is = |name| matches.get_flag(name);
    let (action, waits) = match (is("cancel"), is("replace")) {
        (true, _) => ("cancel", false),
        (_, true) => ("replace", false),
        _ => ("drain", !is("no-wait")),
    };
    let accepts = if is("accept-loss") { "&accept_loss=true" } else { "" };
    let format = Format::of(matches);
    on_shard(move |shard| async move {
        let witnesses = if waits { witnesses(&shard, &bootstrap, node).await } else { Vec::new() };
        let path = format!("/cluster/remove?node={node}&action={action}{accepts}");
        let response = http::of_any(&shard, &bootstrap, "POST", &path).await?;
        if response.status != 200 {
            return Err(Failure::new(Exit::Failed, response.body.trim()));
        }
        let response: Replacement = response.document().unwrap_or_default();
        let outcome = match action {
            "cancel" => Outcome::Stays,
            "replace" => Outcome::Replaced,
            _ if waits => follow(&shard, &witnesses, node, format).await,
            _ => Outcome::Decommissioning,
        };
        outcome.show(format, node, &response.losses)
    })
}

/// What has become of a node when `cluster remove` ends.
enum Outcome {
    Stays,
    Replaced,
    Decommissioning,
    Left,
    /// Somebody else has cancelled the removal.
    Cancelled,
    /// It is being decommissioned, and no broker shows how far it is.
    Unseen(Failure),
}

impl Outcome {
    fn show(self, format: Format, node: u32, losses: &[String]) -> Result<(), Failure> {
        let mut text: String = losses.iter().map(|loss| format!("{}\n", plain(loss))).collect();
        text += &match self {
            Outcome::Stays => format!("node {node} stays in the cluster\n"),
            Outcome::Replaced => format!(
                "node {node} is removed: start a node with this id and an empty data directory in its place\n"
            ),
            Outcome::Decommissioning => format!("node {node} is leaving: `cluster status` shows how far it is\n"),
            Outcome::Left => format!("node {node} has left the cluster: its process ends\n"),
            Outcome::Cancelled | Outcome::Unseen(_) => String::new(),
        };
        let leaving = matches!(self, Outcome::Decommissioning | Outcome::Unseen(_));
        let removed = matches!(self, Outcome::Replaced | Outcome::Left);
        let json =
            json!({ "node": node, "leaving": leaving, "removed": removed, "losses": losses });
        format.show(&text, &json);
        match self {
            Outcome::Cancelled => {
                Err(Failure::new(Exit::Failed, format!("the removal of node {node} was cancelled")))
            }
            Outcome::Unseen(failure) => Err(failure),
            _ => Ok(()),
        }
    }
}

/// The brokers that can show the progress of a removal: the bootstrap brokers, then all nodes that stay. The
/// bootstrap broker may be the one that leaves.
async fn witnesses(shard: &Shard, bootstrap: &str, node: u32) -> Vec<String> {
    let status: ClusterStatus =
        http::read(shard, bootstrap, "/cluster/status").await.unwrap_or_default();
    let others = status.nodes.into_iter().filter(|it| it.id != node as i32);
    [bootstrap.to_owned()].into_iter().chain(others.filter_map(|it| it.member?.address)).collect()
}

/// The progress as the first broker that responds shows it.
async fn ask(shard: &Shard, witnesses: &[String], node: u32) -> Result<Progress, Failure> {
    let until = shard.now() + SILENCE_MAX;
    while shard.now() < until {
        for broker in witnesses {
            let asked = http::read(shard, broker, "/cluster/status").await;
            if let Some(progress) = asked.and_then(|status| progress(status, node)) {
                return Ok(progress);
            }
        }
        shard.sleep(INTERVAL).await;
    }
    let silence = format!("no broker shows how far the removal of node {node} is");
    Err(Failure::new(Exit::Failed, silence)
        .hint("the removal continues: ask a node that stays with `cluster status -b HOST:PORT`"))
}

/// Shows the progress until the node has left or stays.
async fn follow(shard: &Shard, witnesses: &[String], node: u32, format: Format) -> Outcome {
    let (mut shown, mut bar) = (String::new(), ReassignmentBar::default());
    loop {
        match ask(shard, witnesses, node).await {
            Err(failure) => return Outcome::Unseen(failure),
            Ok(Progress::Left) => return Outcome::Left,
            Ok(Progress::Stays) => return Outcome::Cancelled,
            Ok(Progress::Decommissioning(text)) if text != shown => {
                format.preview(&text);
                shown = text;
            }
            Ok(Progress::Decommissioning(_)) => {}
        }
        let asked = reassignments::ask(shard, witnesses, &format!("?node={node}")).await;
        match asked.filter(|reassignments| reassignments.partitions != 0) {
            Some(reassignments) => bar.show(&reassignments, shard.now()),
            None => crate::cli::progress::waiting(&format!("node {node} is leaving")),
        }
        shard.sleep(INTERVAL).await;
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Progress {
    Decommissioning(String),
    Stays,
    Left,
}

/// None if the node that has responded does not serve yet.
fn progress(status: ClusterStatus, node: u32) -> Option<Progress> {
    status.nodes.first()?;
    let found = status.nodes.into_iter().find(|it| it.id == node as i32 && it.joined);
    Some(match found.map(|it| it.member?.leaving) {
        None => Progress::Left,
        Some(None) => Progress::Stays,
        Some(Some(leaving)) => Progress::Decommissioning(describe(&leaving)),
    })
}

/// What is left of a node that is being decommissioned, and what blocks it.
pub(crate) fn describe(
    DecommissionProgress { partitions, blocked_by, .. }: &DecommissionProgress,
) -> String {
    let reasons: String = blocked_by.iter().map(|it| format!("  blocked: {it}\n")).collect();
    format!("{partitions} partitions still have a replica on it\n{reasons}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_progress_of_a_removal_is_shown() {
        let progress = |node: u32| {
            let body = r#"{"nodes": [
                {"id": 1, "joined": true, "leaving": null},
                {"id": 2, "joined": true, "leaving": {"partitions": 7, "blocked_by": ["why"]}}]}"#;
            progress(serde_json::from_str(body).unwrap(), node)
        };
        assert_eq!(progress(1), Some(Progress::Stays));
        let text = "7 partitions still have a replica on it\n  blocked: why\n";
        assert_eq!(progress(2), Some(Progress::Decommissioning(text.to_owned())));
        assert_eq!(progress(3), Some(Progress::Left));
        let waiting = r#"{"status": "waiting", "node_id": 1, "problems": ["no majority"]}"#;
        assert_eq!(super::progress(serde_json::from_str(waiting).unwrap(), 3), None);
    }
}
