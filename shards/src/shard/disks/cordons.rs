//! Applies `cordoned.log.dirs` to this node's data directories.
//!
//! Any node places new partitions, so a node whose directories are all cordoned records that in the
//! metadata. The replicas that it has stay, and so does the write-ahead log.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::balancing::BalanceStep;
use metadata::{Image, LogCommand, BALANCING_LEVEL};

use crate::config::balancing::{includes, CORDONED};
use crate::config::broker::parsed;
use crate::shard::broker::absolute;
use crate::shard::Broker;

const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Broker {
    /// Their places among the data directories.
    pub(crate) fn cordoned_directories(&self, image: &Image) -> BTreeSet<usize> {
        let list: String = parsed(&self.options().settings, image, CORDONED).unwrap_or_default();
        let all = self.data_folders().enumerate().filter(|_| !list.is_empty());
        all.filter(|(_, data)| includes(&list, &absolute(data.path())))
            .map(|(place, _)| place)
            .collect()
    }

    /// Whether the metadata says correctly whether this node is cordoned, or cannot say it yet.
    pub(crate) fn is_cordon_recorded(&self) -> bool {
        let image = self.image();
        let is_cordoned = self.cordoned_directories(&image).len() == self.data_folders().count();
        image.balancing().cordoned.contains(&self.node_id()) == is_cordoned
            || image.format_level() < BALANCING_LEVEL
            || image.broker(self.node_id()).is_none()
    }
}

/// Runs on shard 0 for as long as it lives.
pub(crate) async fn follow(broker: Broker) {
    let node = broker.node_id();
    loop {
        while broker.is_cordon_recorded() {
            broker.inner.installed.notified().await;
        }
        let is_cordoned = !broker.image().balancing().cordoned.contains(&node);
        if let Err(error) =
            broker.submit_any(LogCommand::Balance(BalanceStep::Cordon { node, is_cordoned })).await
        {
            tracing::debug!("the cordon of this node is not recorded yet: {error}");
            broker.shard().sleep(RETRY_PAUSE).await;
        }
    }
}
