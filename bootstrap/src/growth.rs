//! How a broker that has stood alone becomes the first member of a cluster, with all its data. On shard 0.
//!
//! It takes itself for the only initial member, and keeps its cluster id and its replica of `__meta`. The others
//! join it. They must not form a cluster of their own first, so nodes with a list look whether a listed one serves
//! clients without a Raft port.

use std::time::Duration;

use formation::{Config, Stored};
use replication::{AskError, ConnectError, Network, Refusal};
use rt::{Dir, Shard, ShardId};
use shards::config::{Bootstrap, ClusterOptions, PeerOptions};
use shards::metadata::{FORMAT_LEVEL, META_OWNER};
use shards::nodes::raft_address;
use wal::layout::Layout;

use crate::formation_driver::{self, FormationError};
use crate::identity::Identity;
use crate::StartError;

/// For how long another node is waited for. Those that wait for this one listen for a second before they vote.
const ASK_LIMIT: Duration = Duration::from_millis(700);

/// Whether these settings make a node the first of a cluster. With others it would have to give its data up.
pub(crate) fn is_wanted(cluster: &ClusterOptions) -> bool {
    let is_initial_member = cluster.join.is_empty() && cluster.bootstrap == Bootstrap::No;
    cluster.discovery.is_none() && (cluster.bootstrap == Bootstrap::Alone || is_initial_member)
}

/// Refuses the directory of a member that has only lost the file `founding`.
pub(crate) async fn check_directory(
    shard: &Shard,
    data: &Dir,
    layout: &Layout,
) -> Result<(), StartError> {
    let log = layout.wal_dir(data, ShardId(0)).await?;
    let read = shards::offline::metadata(shard, data, &log).await;
    let image =
        read.map_err(|error| FormationError::NotGrown(error.to_string()))?.map(|it| it.image);
    let mut brokers = image.iter().flat_map(|image| image.brokers());
    let mut members = image.iter().flat_map(|image| image.members());
    match brokers.all(|it| it.raft_endpoint().is_none())
        && members.all(|it| it.replica == META_OWNER.replica)
    {
        true => Ok(()),
        false => Err(FormationError::Corrupt("it is missing".to_owned()).into()),
    }
}

/// Makes the directory that of a member, unless a node of another cluster responds or calls. `network` presents this
/// node as a member already.
pub(crate) async fn begin(
    (shard, data, network): (&Shard, &Dir, &Network),
    (cluster, config): (&ClusterOptions, &Config),
    identity: &mut Identity,
) -> Result<(), StartError> {
    let others = cluster.peers.iter().filter(|peer| peer.node != config.node);
    let others = others
        .map(|peer| raft_address(&peer.host, peer.raft_port))
        .chain(cluster.join.iter().cloned());
    let ask = |address: String| {
        let network = network.clone();
        // The handshake tells all that matters.
        shard.spawn(
            async move { (network.ask(&address, Default::default(), ASK_LIMIT).await, address) },
        )
    };
    for asking in others.map(ask).collect::<Vec<_>>() {
        let (Err(AskError::Connect(error)), address) = asking.await else { continue };
        let reason = match error {
            ConnectError::Refused { refusal: Refusal::Cluster, .. } => format!(
                "the node at {address} belongs to another cluster. If that cluster has no records, stop its nodes, \
                 and start them with empty data directories after this one"
            ),
            ConnectError::Refused { ref peer, .. } if peer.cluster.is_none() => continue,
            ConnectError::Refused { .. } | ConnectError::Tls { .. } => {
                format!("the node at {address} may belong to another cluster: {error}")
            }
            _ => continue,
        };
        return Err(FormationError::NotGrown(reason).into());
    }
    // Without a list nobody can be asked. But the members of a cluster keep calling a node that they have lost.
    if cluster.peers.len() <= 1 {
        shard.sleep(formation_driver::LISTEN_TIME).await;
    }
    let refused = network.stats().handshakes_refused;
    if [Refusal::Cluster, Refusal::Version]
        .iter()
        .any(|why| refused.get(why.name()).is_some_and(|n| *n > 0))
    {
        let reason = "a node of another cluster calls it. If this node was a member of that cluster, mount its former \
                      disk, or move this data directory aside and start it with an empty data directory";
        return Err(FormationError::NotGrown(reason.to_owned()).into());
    }
    // Releases below this level would take the initial member's replica for another one.
    (identity.format_level, identity.metadata_replica) = (FORMAT_LEVEL, Some(META_OWNER.replica));
    identity.store(data).await?;
    data.replace(formation_driver::FILE, &Stored::grown(config).encode()).await?;
    tracing::info!(
        "This broker has stood alone, and is now the first member of a cluster: others can join it"
    );
    Ok(())
}

/// Whether a broker serves clients at the Kafka address of a listed node. A listener with TLS or SASL does not say.
pub(crate) async fn serves(shard: &Shard, peer: &PeerOptions) -> bool {
    if peer.kafka_port == 0 {
        return false;
    }
    let url = format!("http://{}/health/ready", raft_address(&peer.host, peer.kafka_port));
    let response = net::http_client::get(shard, &url, ASK_LIMIT).await;
    response.is_ok_and(|response| response.status == 200 && response.body.starts_with(b"ready"))
}
