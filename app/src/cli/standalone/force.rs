//! `standalone --force-bootstrap`: the last resort after the loss of all other nodes of a cluster.
//!
//! Refuses if any of them responds, says what is lost, and does nothing before an operator has typed the id of the
//! cluster. The work itself is in `bootstrap/src/alone.rs`; the start goes on afterwards.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::Duration;

use bootstrap::Remains;
use rt::Shard;
use shards::config::PeerOptions;
use wal::directories::Directories;
use wal::WalOptions;

use crate::cli::client::connect::{host_and_port, on_shard};
use crate::cli::output::print;
use crate::config::Config;
use crate::failure::{Exit, Failure};

/// A node that does not respond within this time is taken for dead.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// Lost partitions that are named.
const NAMED_MAX: usize = 20;

/// The caller has locked the data directory.
pub(crate) fn run(config: &Config) -> Result<(), Failure> {
    let own = own_peer(config)?;
    let listed = config.peers.iter().filter(|peer| peer.node != own.node);
    let listed = listed.map(|peer| (peer.node.0, raft_address(peer))).collect();
    let (directory, budget_bytes) =
        (config.broker.data_dir.clone(), config.broker.wal_budget_bytes);
    let (more, has_bucket) = (config.broker.more_data_dirs.clone(), config.object_store.is_set());
    on_shard(move |shard| async move {
        let failed =
            |error: &dyn std::fmt::Display| Failure::new(Exit::DataDirectory, error.to_string());
        let data = shard.open_dir(&directory).await.map_err(|error| failed(&error))?;
        let directories =
            Directories::find(&shard, &data, &more).await.map_err(|error| failed(&error))?;
        let remains = Remains::read(&shard, &directories).await.map_err(|error| failed(&error))?;
        if remains.inspection.others.is_empty() {
            tracing::warn!(
                "force_bootstrap has no effect: this node is the only one of its cluster"
            );
            return Ok(());
        }
        refuse_if_any_responds(&shard, &remains, listed).await?;
        confirm(&remains, has_bucket)?;
        let options = |shards| WalOptions::for_shards(budget_bytes, shards);
        let done = remains.stand_alone(&shard, &data, &own, options).await;
        done.map_err(|error| failed(&error).hint("start with --force-bootstrap once more"))?;
        tracing::warn!("this node is the only one of its cluster now; remove force_bootstrap");
        Ok(())
    })
}

pub(super) fn own_peer(config: &Config) -> Result<PeerOptions, Failure> {
    config.own_peer().ok_or_else(|| {
        Failure::new(
            Exit::Usage,
            "force_bootstrap is for a member of a cluster, and this node stands alone",
        )
        .hint("set [[peers]], join or bootstrap as at its last start")
    })
}

fn raft_address(peer: &PeerOptions) -> String {
    shards::nodes::raft_address(&peer.host, peer.raft_port)
}

async fn refuse_if_any_responds(
    shard: &Shard,
    remains: &Remains,
    listed: BTreeMap<i32, String>,
) -> Result<(), Failure> {
    let known = remains.inspection.others.iter().map(|(node, address)| (node.0, address.clone()));
    for (node, address) in known.chain(listed).filter(|(_, address)| !address.is_empty()) {
        let (host, port) = host_and_port(&address)?;
        // A name that does not resolve any more belongs to a machine that is gone.
        for at in shard.resolve(&host, port).await.unwrap_or_default() {
            let connected = shard.timeout(CONNECT_LIMIT, shard.connect(at)).await;
            if matches!(connected, Ok(Ok(_))) {
                let message =
                    format!("node {node} responds at {address}, so the cluster is not lost");
                return Err(Failure::new(Exit::Failed, message).hint(
                    "start without --force-bootstrap; `chronik-server cluster status` shows what is missing",
                ));
            }
        }
    }
    Ok(())
}

fn confirm(remains: &Remains, has_bucket: bool) -> Result<(), Failure> {
    let inspection = &remains.inspection;
    let nodes: Vec<String> = inspection.others.iter().map(|(node, _)| node.to_string()).collect();
    let id = &inspection.cluster_id;
    let mut text = format!(
        "This node goes on alone, without node {}. Never start them with their data again: what only they \
         have is lost, also records that were acknowledged.\n",
        nodes.join(", node ")
    );
    if !inspection.lost.is_empty() {
        let (lost, all) = (inspection.lost.len(), inspection.partitions);
        text +=
            &format!("This node has nothing of {lost} of {all} partitions, which begin anew:\n");
        let named = inspection.lost.iter().take(NAMED_MAX);
        text.extend(named.map(|(topic, number)| format!("  {topic} {number}\n")));
        if lost > NAMED_MAX {
            text += &format!("  and {} more\n", lost - NAMED_MAX);
        }
    }
    if !inspection.partial.is_empty() {
        text += "It may lack records of these, which it was still being sent:\n";
        let named = inspection.partial.iter().take(NAMED_MAX);
        text.extend(named.map(|(topic, number)| format!("  {topic} {number}\n")));
    }
    if has_bucket {
        text += "Restoring the bucket onto empty nodes may lose less. Otherwise it keeps the lost records, also tiered \
                 ones, only for object_store.history_ms: recover them with `backup restore --at TIME --topic NAME --as NAME`.\n";
    }
    // No line of the log is to follow the prompt.
    crate::logging::outlet::flush();
    print(&format!("{text}\nType the id of the cluster, {id}, to go on: "));
    let _ = std::io::stdout().flush();
    let mut typed = String::new();
    let read = std::io::stdin().read_line(&mut typed);
    match read.is_ok() && typed.trim() == id {
        true => Ok(()),
        false => Err(Failure::new(
            Exit::Failed,
            "that is not the id of the cluster: nothing has been changed",
        )),
    }
}
