//! `dead.node.reassignment.delay.ms`: how long a node may be unreachable before its replicas are
//! reassigned. Pure; any shard.
//!
//! The default depends on the cluster: off, unless the cluster recorded another one when it was
//! created. That record is the configuration of a broker id that no node can have, so clients can
//! neither change nor delete it, and older releases ignore it.

use std::time::Duration;

use metadata::{AlteredResource, Command, ConfigChange, ConfigResource, Image, NodeId};

use super::broker::{self, Settings};

pub(crate) const KEY: &str = "dead.node.reassignment.delay.ms";
/// The resource that holds the defaults with which the cluster was created.
pub(super) const CLUSTER_DEFAULTS: ConfigResource = ConfigResource::Broker(NodeId(-1));
const NEW_CLUSTER_DELAY_MS: u64 = 15 * 60_000;

/// The command that gives a new cluster its default.
pub fn enable_by_default() -> Command {
    let change =
        ConfigChange { name: KEY.to_owned(), value: Some(NEW_CLUSTER_DELAY_MS.to_string()) };
    let defaults =
        AlteredResource { resource: CLUSTER_DEFAULTS, changes: vec![change], replace: false };
    Command::AlterConfigs { resources: vec![defaults] }
}

/// None if the replicas of dead nodes stay where they are.
pub(crate) fn delay(settings: &Settings, image: &Image) -> Option<Duration> {
    broker::parsed(settings, image, KEY).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use metadata::State;

    use super::*;

    #[test]
    fn only_a_new_cluster_reassigns_by_default() {
        let (mut state, settings) = (State::new(), Settings::new(NodeId(1)));
        assert_eq!(delay(&settings, &state.image()), None);
        state.apply(enable_by_default(), 0).unwrap();
        assert_eq!(delay(&settings, &state.image()), Some(Duration::from_secs(900)));
    }
}
