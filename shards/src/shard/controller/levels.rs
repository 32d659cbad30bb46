//! Keeps commands out of the log of `__meta` that a member could not apply, and raises the format level.
//!
//! A committed command that a node does not know ends that node, at every start. So the node that is asked
//! checks a command, and the leader checks it again. A new format level needs the word of every member.
//!
//! On any shard.

use std::collections::BTreeMap;
use std::time::Duration;

use metadata::{
    Command, MetaError, NodeId, SubmitError, FEATURE_LEVEL, FORMAT_LEVEL, REPLICA_RECOVERY_LEVEL,
};
use net::audit::Origin;
use replication::Place;

use crate::config::{topic_rules, PeerOptions};
use crate::shard::rpc::{Malformed, Reader, Rpc, RpcId, Wire};
use crate::shard::{Broker, META_SHARD};

/// Release 26be897 rejects it, which means level 0.
pub(crate) const RELEASE: Rpc<(), Release> = Rpc::binary(RpcId::Release);
/// How long a raise waits for the response of a member.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The longest version that another node may name.
const VERSION_MAX_BYTES: usize = 64;

/// What a node runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    pub version: String,
    /// The highest format level that it supports. It supports all lower ones too.
    pub format_level_max: u16,
}

impl Release {
    pub fn own() -> Release {
        Release { version: env!("CARGO_PKG_VERSION").to_owned(), format_level_max: FORMAT_LEVEL }
    }
}

impl Wire for Release {
    fn encode(&self, out: &mut Vec<u8>) {
        self.format_level_max.encode(out);
        self.version.encode(out);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let format_level_max = reader.read()?;
        let version: String = reader.read()?;
        let is_plain = version.bytes().all(|byte| byte.is_ascii_graphic());
        (is_plain && version.len() <= VERSION_MAX_BYTES)
            .then_some(Release { version, format_level_max })
            .ok_or(Malformed::Value)
    }
}

impl Broker {
    /// The cluster has reached this format level: this shard uses its formats, and refuses nodes that lack them.
    pub fn use_format_level(&self, level: u16) {
        let Some(network) = self.nodes().network() else { return };
        network.demand_level(level);
        self.nodes().format_level().set(level.max(self.nodes().format_level().get()));
        if level >= REPLICA_RECOVERY_LEVEL {
            self.groups().enable_term_nonces();
            if self.options().replica_recovery.replace_nodes {
                network.hear_successors();
            }
        }
    }

    /// Whether a node with an empty data directory can take the place of a member without an operator.
    pub fn replaces_nodes(&self) -> bool {
        self.options().replica_recovery.replace_nodes
            && self.image().format_level() >= REPLICA_RECOVERY_LEVEL
    }

    /// Whether the corrupt replicas of this node are filled again without an operator.
    pub(crate) fn rereplicates(&self) -> bool {
        // Corruption is found and reported before the first image is in use.
        self.options().replica_recovery.refill_replicas
            && self.nodes().format_level().get() >= REPLICA_RECOVERY_LEVEL
    }

    /// What these nodes run, as far as they respond within `timeout`.
    pub(crate) async fn releases(
        &self,
        nodes: Vec<NodeId>,
        timeout: Duration,
    ) -> BTreeMap<NodeId, Release> {
        let ask = |node| (node, self.shard().spawn(release_of(self.clone(), node, timeout)));
        let mut releases = BTreeMap::new();
        for (node, asking) in nodes.into_iter().map(ask).collect::<Vec<_>>() {
            releases.extend(asking.await.map(|release| (node, release)));
        }
        releases
    }

    /// A new cluster waits at level 0 for its listed nodes, which may run an older release. Its first
    /// topic ends that wait: at level 0 it would get neither a backup nor its missing replicas.
    pub(crate) async fn raise_level_for_first_topic(&self) {
        let image = self.image();
        let is_awaited = |peer: &PeerOptions| image.broker(peer.node).is_none();
        let is_waiting = image.format_level() == 0
            && image.topics().len() == 0
            && self.options().cluster.as_ref().is_some_and(|it| it.peers.iter().any(is_awaited));
        if is_waiting
            && let Err(error) =
                Box::pin(self.raise_format_level(Origin::Start, FORMAT_LEVEL, false)).await
        {
            tracing::info!("the format level stays as it is: {error}");
        }
    }

    /// Raises the format level of the cluster, or only checks that it could. The level that the cluster has
    /// already is no error.
    pub async fn raise_format_level(
        &self,
        origin: Origin,
        level: u16,
        only_check: bool,
    ) -> Result<(), SubmitError> {
        let current = self.image().format_level();
        if level < current {
            return Err(MetaError::LevelFalls { current }.into());
        }
        if level == current {
            return Ok(());
        }
        require_support(self, level).await?;
        if !only_check {
            self.submit_for(origin, Command::SetFormatLevel { level }).await?;
        }
        Ok(())
    }
}

async fn release_of(broker: Broker, node: NodeId, timeout: Duration) -> Option<Release> {
    if node == broker.node_id() {
        return Some(Release::own());
    }
    let (network, place) = (broker.nodes().network()?, Place::Shard(META_SHARD));
    RELEASE.send(network, node, place, &(), timeout).await.ok()
}

async fn require_support(broker: &Broker, level: u16) -> Result<(), MetaError> {
    let members = || broker.image().members().map(|member| member.node).collect::<Vec<_>>();
    let asked = members().into_iter().chain([broker.node_id()]).collect();
    let releases = broker.releases(asked, TIMEOUT).await;
    if let Some((&node, release)) = releases.iter().find(|(_, it)| it.format_level_max < level) {
        let (version, known) = (release.version.clone(), release.format_level_max);
        return Err(MetaError::TooOld { node, version, known, level });
    }
    // One may have been admitted meanwhile.
    let silent = members().into_iter().find(|node| !releases.contains_key(node));
    silent.map_or(Ok(()), |node| Err(MetaError::NoResponse(node)))
}

/// Decodes a command, and checks that every member can apply it. On shard 0.
pub(super) async fn check(broker: &Broker, command: &[u8]) -> Result<Command, SubmitError> {
    let (_, command) = Command::decode(command).map_err(|error| {
        let (node, version) = (broker.node_id(), Release::own().version);
        SubmitError::Unavailable(format!(
            "node {node} (version {version}) cannot read the change: {error}; upgrade all nodes first"
        ))
    })?;
    let image = broker.controller().image();
    match command {
        Command::SetFormatLevel { level: 0 } => {
            return Err(MetaError::LevelFalls { current: image.format_level() }.into());
        }
        Command::SetFormatLevel { level } if level > image.format_level() => {
            Box::pin(require_support(broker, level)).await?;
        }
        Command::FormCluster { feature_level: asked, .. }
        | Command::SetFeatureLevel { level: asked }
            if asked > FEATURE_LEVEL =>
        {
            let current = image.feature_level();
            return Err(MetaError::FeatureLevel { asked, current, known: FEATURE_LEVEL }.into());
        }
        // The node that was asked may not know of a protection yet. It will when its client retries.
        Command::DeleteTopics { ref topics } => {
            for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
                topic_rules::check_deletion(&image, topic).map_err(SubmitError::Unavailable)?;
            }
        }
        _ => image.require_level(command.format_level(), "this change of the metadata")?,
    }
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rpc_keeps_its_bytes() {
        let release = Release { version: "0.7.0".to_owned(), format_level_max: 12 };
        RELEASE.response.assert_bytes(&release, "0c00 05000000 302e372e30");
        assert_eq!(RELEASE.response.read("0c00 05000000 302e372e30 09"), Ok(release));
        assert!(RELEASE.response.read("0c00 03000000 612062").is_err(), "the version has a space");
    }
}
