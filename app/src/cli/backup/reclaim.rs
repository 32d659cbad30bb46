//! `chronik-server backup reclaim`: makes a cluster the owner of its prefix again.

use clap::{Arg, ArgAction, ArgMatches, Command};
use serde_json::json;
use shards::backup::documents::Reclaimed;

use super::{document, restore::post_request};
use crate::cli::client::connect::{bootstrap, on_shard};
use crate::cli::output::{note, plain};
use crate::cli::report::Format;
use crate::failure::Failure;

pub(crate) fn command() -> Command {
    let switch = |id: &'static str, help: &'static str| {
        Arg::new(id).long(id).action(ArgAction::SetTrue).help(help)
    };
    Command::new("reclaim")
        .about(
            "Resume this cluster's backup after another cluster took it over, or after it was lost",
        )
        .long_about(
            "Resume this cluster's backup after a restore or a copy of the cluster took over its \
             prefix, or after the prefix lost its restore points. The backup continues from this \
             cluster's last restore point, or begins anew if there is none. Nothing is deleted.",
        )
        .arg(switch(
            "take-over",
            "Reclaim even if the other cluster is still running, which stops its backup",
        ))
        .arg(switch(
            "accept-loss",
            "Reclaim even if the prefix lacks objects with tiered or restored records",
        ))
}

pub(crate) fn run(matches: &ArgMatches) -> Result<(), Failure> {
    let [takes_over, accepts_loss] = ["take-over", "accept-loss"].map(|id| matches.get_flag(id));
    let (bootstrap, path) =
        (bootstrap(), format!("/backup/reclaim?take_over={takes_over}&accept_loss={accepts_loss}"));
    let response = on_shard(async move |shard| post_request(&shard, &bootstrap, &path).await)?;
    let done = document::<Reclaimed>(response)?;
    let url = plain(&done.url);
    let text = match done.from_point {
        _ if done.was_owner => format!("this cluster owns {url} already\n"),
        Some(point) => format!("the backup in {url} continues from point {point}\n"),
        None => format!("a new backup begins in {url}\n"),
    };
    if let Some(point) = done.displaced_point {
        note(&format!(
            "warning: what the other writer has backed up, up to point {point}, is deleted after the history period. \
             Until then, `chronik-server backup restore --point {point} --topic NAME --as NAME` recovers it"
        ));
    }
    Format::of(matches).show(&text, &json!(done));
    Ok(())
}
