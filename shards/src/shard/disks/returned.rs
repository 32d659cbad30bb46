//! Prepares the segments of a data directory that was offline. On shard 0, before any log is open.
//!
//! A replica that needed no record from that directory has continued without it, always in the first data
//! directory. That one is never offline, and no replica moves while another is. So a replica with files in both has
//! written those in the first one later. The others are set aside, never deleted here.

use std::io;

use log::PartitionIdentity;
use rt::Dir;
use wal::directories::{Directories, TOPICS_DIRECTORY};

use crate::shard::replicas::set_aside;

/// Can be repeated after a crash.
pub async fn set_aside_superseded(directories: &Directories) -> io::Result<()> {
    for data in directories.returning() {
        let Some(topics) = set_aside::open(data, &[TOPICS_DIRECTORY]).await? else { continue };
        for (topic, partitions) in subdirs(&topics).await? {
            for (partition, replicas) in subdirs(&partitions).await? {
                for (replica, _) in subdirs(&replicas).await? {
                    let names = [&*topic, &partition, &replica];
                    if has_replica(directories.first(), names).await? {
                        set_aside::move_away(data, &replicas, names).await?;
                    }
                }
            }
        }
    }
    Ok(())
}

async fn subdirs(dir: &Dir) -> io::Result<Vec<(String, Dir)>> {
    let mut all = Vec::new();
    for entry in dir.list().await?.into_iter().filter(|entry| entry.is_dir) {
        let subdir = dir.open_subdir(&entry.name).await?;
        all.push((entry.name, subdir));
    }
    Ok(all)
}

/// Whether a data directory has a directory of the same replica.
async fn has_replica(data: &Dir, [topic, partition, replica]: [&str; 3]) -> io::Result<bool> {
    let owner =
        |name: &str| PartitionIdentity::of_directories(topic, partition, name).map(|it| it.owner);
    let home = set_aside::open(data, &[TOPICS_DIRECTORY, topic, partition]).await?;
    let Some((home, wanted)) = home.zip(owner(replica)) else { return Ok(false) };
    Ok(home.list().await?.iter().any(|entry| owner(&entry.name) == Some(wanted)))
}
