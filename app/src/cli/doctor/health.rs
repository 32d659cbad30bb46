//! What the doctor says of partitions: those that are offline or corrupt, by name.
//!
//! A running broker is asked for its health over HTTP, as it holds the data directory. Of a stopped one
//! everything is opened as a start would, which changes nothing. Corruption in closed segments is found when
//! somebody reads them, or by `repair`.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use bootstrap::Identity;
use rt::Shard;
use shards::metadata::NodeId;
use shards::repair::{OfflinePartition, RepairError, Site};
use wal::directories::Directories;
use wal::layout::LayoutError;

use super::check::{Check, Verdict};
use super::ready;
use crate::cli::client::connect::on_shard;
use crate::cli::inspect::NODE_FILE;
use crate::cli::{old_directory, progress};
use crate::config::Config;
use crate::directory::DataDirectory;

const WHAT: &str = "partitions";
const REPAIR: &str =
    "stop the broker and run `chronik-server repair`, which lists what is lost before it \
                      changes anything";
/// The most that are named.
const SHOWN_MAX: usize = 5;

/// Checks an existing directory.
pub(crate) fn partitions(config: &Config, directory: &Path) -> Check {
    if !directory.join(NODE_FILE).exists() {
        return Check::ok(WHAT, "none yet");
    }
    progress::waiting("checking the partitions");
    let more = config.broker.more_data_dirs.clone();
    let claim = match DataDirectory::claim_all(directory, &more) {
        Ok(claim) => claim,
        Err(in_use) => return ask_broker(config, &in_use.message),
    };
    let path = directory.to_owned();
    let checked = on_shard(move |shard| async move {
        match shard.open_dir(&path).await {
            Ok(data) if old_directory::is_old(&data).await => {
                Ok(Check::ok(WHAT, format!("{}; the next start migrates it", old_directory::FOUND)))
            }
            _ => Ok(stopped(open_all(&shard, &path, &more).await)),
        }
    });
    drop(claim);
    checked.unwrap_or_else(|failure| Check::bad(WHAT, Verdict::Warn, failure.message, ""))
}

/// The partitions of a broker that does not run.
fn stopped(opened: Result<Option<Opened>, RepairError>) -> Check {
    match opened {
        Ok(None) => Check::ok(WHAT, "none yet"),
        Ok(Some(Opened { metadata: Some(fault), .. })) => {
            let found = format!("the metadata is damaged: {fault}");
            Check::bad(WHAT, Verdict::Fail, found, REPAIR)
        }
        Ok(Some(Opened { offline, .. })) => {
            judge(offline.iter().map(describe).collect(), "all can be opened; `repair` reads them")
        }
        Err(error @ RepairError::Metadata(_)) => {
            Check::bad(WHAT, Verdict::Fail, error.to_string(), crate::cli::repair::WITHOUT_METADATA)
        }
        Err(RepairError::Layout(LayoutError::Directory(error))) => Check::bad(
            WHAT,
            Verdict::Fail,
            "the data directories do not belong together",
            error.to_string(),
        ),
        Err(error) => Check::bad(WHAT, Verdict::Warn, error.to_string(), REPAIR),
    }
}

/// How a start would find the directory.
struct Opened {
    /// Why the metadata is corrupt: then no broker starts.
    metadata: Option<String>,
    offline: Vec<OfflinePartition>,
}

async fn open_all(
    shard: &Shard,
    directory: &Path,
    more: &[PathBuf],
) -> Result<Option<Opened>, RepairError> {
    let data = shard.open_dir(directory).await?;
    let Some(identity) = Identity::load(&data).await.map_err(std::io::Error::other)? else {
        return Ok(None);
    };
    let directories = Directories::find(shard, &data, more).await?;
    let Some(site) = Site::open(shard, directories, NodeId(identity.node_id)).await? else {
        return Ok(None);
    };
    let metadata = site.corrupt_metadata().map(|corrupt| corrupt.fault.clone());
    Ok(Some(Opened { metadata, offline: site.offline().await? }))
}

fn describe(offline: &OfflinePartition) -> String {
    let OfflinePartition { topic, partition, reason } = offline;
    format!("partition {partition} of topic {topic} is offline: {reason}")
}

fn judge(problems: Vec<String>, otherwise: &str) -> Check {
    if problems.is_empty() {
        return Check::ok(WHAT, otherwise);
    }
    let mut found = problems.iter().take(SHOWN_MAX).cloned().collect::<Vec<_>>().join("; ");
    if problems.len() > SHOWN_MAX {
        found += &format!("; and {} more", problems.len() - SHOWN_MAX);
    }
    let remedy = format!(
        "a running cluster re-replicates a damaged replica from intact ones; if there are none, {REPAIR}"
    );
    Check::bad(WHAT, Verdict::Warn, found, remedy)
}

/// The broker that uses the directory; `in_use` says that there is one.
fn ask_broker(config: &Config, in_use: &str) -> Check {
    let response = match ready::http_address(config) {
        Some(address) => health(config, address),
        None => Err("its port is not configured".to_owned()),
    };
    match response {
        Ok(problems) => judge(problems, "the running broker reports no damage"),
        Err(why) => {
            let found = format!("not checked: {in_use}, and {why}");
            Check::bad(WHAT, Verdict::Warn, found, "ask the broker: GET /health on its port")
        }
    }
}

/// The problems that a broker names.
fn health(config: &Config, address: SocketAddr) -> Result<Vec<String>, String> {
    let body = ready::ask(config, address).map_err(|failure| failure.message)?.body;
    if ready::problems(&body).any(|problem| problem.starts_with("sign in")) {
        let kinds = ready::ask_kinds(config, address).map_err(|failure| failure.message)?.body;
        return match kinds.contains("\"replica_damaged\"") {
            true => Err("it has damaged replicas, which it names only to a user".into()),
            false => Ok(Vec::new()),
        };
    }
    let problems = ready::problems(&body);
    // `repair` is no remedy for any other problem.
    let marks = [" is offline: ", " has records that cannot be read: ", " partitions are damaged"];
    let is_corruption = |problem: &&str| marks.iter().any(|mark| problem.contains(mark));
    Ok(problems.filter(is_corruption).map(str::to_owned).collect())
}
