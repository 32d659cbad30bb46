//! The format level at the start of a node: a new cluster gets the highest one, and the file `node` follows
//! the metadata.
//!
//! That file is read before anything else. So a release that is too old refuses the directory before it changes
//! it, and a node refuses such releases before it has read its metadata. On shard 0.

use std::time::Duration;

use rt::Dir;
use shards::api::audit::Origin;
use shards::metadata::{MetaError, SubmitError};
use shards::Broker;

use crate::identity::Identity;

/// The first and the longest pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Between two looks at the members.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// Raises the level as soon as all members respond. Gives up if one of them is too old: then an operator decides.
pub(crate) async fn raise(broker: Broker, level: u16) {
    // A listed node that comes late may run an older release.
    let listed = broker.options().cluster.iter().flat_map(|cluster| &cluster.peers);
    for node in listed.map(|peer| peer.node) {
        while broker.image().member(node).is_none() {
            broker.shard().sleep(LOOK_INTERVAL).await;
        }
    }
    let mut pause = PAUSE_MIN;
    loop {
        match broker.raise_format_level(Origin::Start, level, false).await {
            Ok(()) | Err(SubmitError::Refused(MetaError::LevelFalls { .. })) => return,
            Err(SubmitError::Refused(error @ MetaError::TooOld { .. })) => {
                return tracing::info!("the format level stays as it is: {error}");
            }
            Err(error) => tracing::debug!("the format level is not raised yet: {error}"),
        }
        broker.shard().sleep(pause).await;
        pause = PAUSE_MAX.min(2 * pause);
    }
}

/// Records each new level in the file `node`, as long as the shard runs. Nobody else writes that file now.
pub(crate) async fn record(broker: Broker, data: Dir, mut identity: Identity) {
    loop {
        identity.format_level = broker.metadata().format_level_above(identity.format_level).await;
        tracing::info!("the cluster is at format level {}", identity.format_level);
        while let Err(error) = identity.store(&data).await {
            tracing::warn!("cannot record the format level in the data directory: {error}");
            broker.shard().sleep(PAUSE_MAX).await;
        }
    }
}
