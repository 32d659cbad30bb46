//! Applies `cordoned.log.dirs` to this node's data directories.
//!
//! Any node places new partitions, so a node whose directories are all cordoned records that in the
//! metadata. The replicas that it has stay, and so does the write-ahead log. A cordoned directory with
//! neither is *vacant*, and the state of its disk does not count against the node.

use std::collections::BTreeSet;
use std::time::Duration;

use metadata::balancing::BalanceStep;
use metadata::{Command, NodeId, BALANCING_LEVEL};

use super::directories::DataDirectories;
use crate::partition::PartitionRef;
use crate::shard::metadata_cache::MetadataCache;
use crate::shard::partition_table::SLOW_WALK;
use crate::shard::Broker;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// A disk that hangs is declared slow after 2.5 seconds, so a new cordon is usually known before that.
const VACANCY_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the metadata says correctly whether this node is cordoned, or cannot say it yet.
pub(crate) fn is_recorded(
    node: NodeId,
    metadata: &MetadataCache,
    directories: &DataDirectories,
) -> bool {
    let image = metadata.image();
    let is_cordoned = directories.cordoned(&image).len() == directories.count();
    image.balancing().cordoned.contains(&node) == is_cordoned
        || image.format_level() < BALANCING_LEVEL
        || image.broker(node).is_none()
}

/// Runs on shard 0 for as long as it lives.
pub(crate) async fn follow(broker: Broker) {
    let node = broker.node_id();
    loop {
        while is_recorded(node, broker.metadata(), broker.directories()) {
            broker.metadata().installed.notified().await;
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
        let mut vacant = broker.directories().cordoned(&broker.image());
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
                let own =
                    (0..).zip(broker.directories().iter()).filter(|(at, _)| vacant.contains(at));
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
    let with_wal =
        (0..).zip(broker.directories().iter()).filter(|(_, it)| wal.starts_with(it.path()));
    let mut used = BTreeSet::from_iter(with_wal.map(|(place, _)| place));
    let note = |partition: PartitionRef| {
        used.insert(table.storage().context().known_disk(partition.borrow().log().identity()));
        None::<()>
    };
    table.walk(SLOW_WALK, note).await;
    used
}
