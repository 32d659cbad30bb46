//! Applies `cordoned.log.dirs` to this node's data directories.
//!
//! Any node places new partitions, so a node whose directories are all cordoned records that in the
//! metadata. The replicas that it has stay, and so does the write-ahead log. A cordoned directory with
//! neither is *vacant*, and the state of its disk does not count against the node.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::balancing::BalanceStep;
use metadata::{Command, Image, BALANCING_LEVEL};

use crate::config::balancing::{includes, CORDONED};
use crate::config::broker::parsed;
use crate::partition::PartitionRef;
use crate::shard::broker::absolute;
use crate::shard::partition_table::SLOW_WALK;
use crate::shard::Broker;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A disk that hangs is declared slow after 2.5 seconds, so a new cordon is usually known before that.
const VACANCY_INTERVAL: Duration = Duration::from_secs(1);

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
            broker.submit(Command::Balance(BalanceStep::Cordon { node, is_cordoned })).await
        {
            tracing::debug!("the cordon of this node is not recorded yet: {error}");
            broker.shard().sleep(RETRY_PAUSE).await;
        }
    }
}

/// Tells all shards which directories are vacant. Runs on shard 0 for as long as it lives.
pub(crate) async fn find_vacant(broker: Broker) {
    let mut known = BTreeSet::new();
    loop {
        broker.shard().sleep(VACANCY_INTERVAL).await;
        let mut vacant = broker.cordoned_directories(&broker.image());
        // The first directory has the node's own files.
        vacant.remove(&0);
        if !vacant.is_empty() {
            for used in broker.call_all(used_directories).await.into_iter().flatten() {
                vacant.remove(&used);
            }
        }
        if vacant != known {
            known.clone_from(&vacant);
            let note = move |broker: Broker| {
                let own = (0..).zip(broker.data_folders()).filter(|(at, _)| vacant.contains(at));
                let paths = own.map(|(_, data)| data.path().to_owned()).collect();
                broker.nodes().slow_disks().note_vacant(paths);
                std::future::ready(())
            };
            broker.call_all(note).await;
        }
    }
}

/// The places of the directories with this shard's write-ahead log and replicas.
async fn used_directories(broker: Broker) -> BTreeSet<usize> {
    let (table, wal) = (broker.partition_table(), broker.wal().dir().path());
    let with_wal = (0..).zip(broker.data_folders()).filter(|(_, it)| wal.starts_with(it.path()));
    let mut used = BTreeSet::from_iter(with_wal.map(|(place, _)| place));
    let note = |partition: PartitionRef| {
        used.insert(table.storage().context().known_disk(partition.borrow().log().identity()));
        None::<()>
    };
    table.walk(SLOW_WALK, note).await;
    used
}
