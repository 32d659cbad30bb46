//! How a member finds out that the cluster has removed it, while it was away or isolated. On shard 0.
//!
//! Its replica of `__meta` is no voter any more, so nobody tells it anything: it would wait for ever, or serve
//! old metadata. The others refuse its other connections, but respond to requests of non-members.

use std::time::Duration;

use formation::{Body, Message};
use rt::{Dir, Shard};
use shards::config::Options;
use shards::metadata::{META_GROUP, REPLICA_RECOVERY_LEVEL};
use shards::{Broker, End};

use crate::aside;
use crate::identity::Identity;

/// Between two looks, and between two rounds of requests.
const INTERVAL: Duration = Duration::from_secs(1);
/// For so long a member hears of no leader before it asks.
const TIMEOUT: Duration = Duration::from_secs(3);
const ASK_LIMIT: Duration = Duration::from_secs(1);

/// Returns when the node is known to be removed. `request` is [`Body::Admit`] in the name of this member.
pub(crate) async fn watch(broker: Broker, request: Message, identity: Identity) {
    let Some(membership) = broker.nodes().membership().cloned() else { return };
    let (shard, request) = (broker.shard(), request.encode());
    let mut led_at = shard.now();
    loop {
        shard.sleep(INTERVAL).await;
        let leader = broker.groups().status(META_GROUP).and_then(|status| status.leader);
        // A learner never campaigns, so it may still name a leader that has disconnected it.
        let image = broker.controller().image();
        let leader = leader.and_then(|it| broker.nodes().node_of(&image, META_GROUP, it));
        // It has lost its vote before it is removed, and is not told of anything after that.
        let is_decommissioning = image.is_decommissioning(broker.node_id());
        if !is_decommissioning && leader.is_some_and(|leader| broker.nodes().is_alive(leader)) {
            led_at = shard.now();
        }
        if shard.now().saturating_since(led_at) < TIMEOUT {
            continue;
        }
        let peers = broker.nodes().peers(&image).into_iter();
        for peer in peers.filter(|peer| peer.node != broker.node_id()) {
            let asked = membership.network.ask(&peer.address, request.clone(), ASK_LIMIT).await;
            let response = asked.ok().and_then(|reply| Message::decode(&reply.body).ok());
            if response.is_some_and(|response| response.body == Body::Removed) {
                if !lacks_standbys(&broker, &identity) {
                    prepare_rejoin(shard, broker.directories().first(), broker.options()).await;
                }
                return broker.controller().end(End::Removed);
            }
        }
    }
}

/// Prepares a pod for joining again.
pub(crate) async fn prepare_rejoin(shard: &Shard, data: &Dir, options: &Options) {
    if !options.replica_recovery.rejoins || !options.replica_recovery.replace_nodes {
        return;
    }
    match aside::note_removal(shard, data).await {
        Ok(()) => tracing::info!(
            "if this pod is started again, it sets its data aside and joins as a new node"
        ),
        Err(error) => tracing::warn!("the removal cannot be noted in the data directory: {error}"),
    }
}

/// Whether the cluster is known to be below the format level that has standby members. A node that was removed while
/// it joined has never learned the level.
fn lacks_standbys(broker: &Broker, identity: &Identity) -> bool {
    let controller = broker.controller();
    let level = identity.format_level.max(controller.image().format_level());
    (identity.founded || controller.is_current()) && level < REPLICA_RECOVERY_LEVEL
}
