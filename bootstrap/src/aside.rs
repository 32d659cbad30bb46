//! How a pod that was removed from its cluster joins again. On shard 0.
//!
//! Kubernetes starts it again with its old volume. The node notes its removal in the file `removed`, which names a
//! directory. The next start moves all its data there, and renames the file to `rejoins`. While that file exists, the
//! node forms no cluster, and asks to stand by. Every step can be repeated, and no data is deleted.

use std::io;

use rt::{Dir, Shard};
use wal::directories::{Directories, MARK_FILE};
use wal::layout::WAL_DIRECTORY;

use crate::{copies, duplicates, formation_driver, identity};

pub(crate) const REMOVED: &str = "removed";
const REJOINS: &str = "rejoins";
/// What makes up a node. An operator may keep other files beside it.
const DATA: [&str; 13] = [
    crate::last_start::FILE,
    copies::ADDRESS_FILE,
    duplicates::DUPLICATES_FILE,
    duplicates::REJECTED_FILE,
    wal::ages::AGE_FILE,
    identity::FILE,
    formation_driver::FILE,
    "layout",
    WAL_DIRECTORY,
    wal::offline::OFFLINE_DIRECTORY,
    shards::shard::controller::DIRECTORY,
    shards::storage::DIRECTORY,
    shards::repair::ASIDE_DIRECTORY,
];

pub(crate) async fn note_removal(shard: &Shard, data: &Dir) -> io::Result<()> {
    let directory = format!("{REMOVED}-{}", identity::random_uuid(shard));
    data.replace(REMOVED, directory.as_bytes()).await
}

/// Sets the data aside if the node was removed, also that in the additional data directories.
pub(crate) async fn set_aside(data: &Dir, more: &[Dir]) -> io::Result<()> {
    set_aside_returned(data, more).await?;
    if !data.exists(REMOVED).await? {
        return Ok(());
    }
    let name = String::from_utf8_lossy(&data.read(REMOVED).await?).into_owned();
    let (mut own, mut places) = (Vec::new(), Vec::new());
    for additional in more {
        let is_own = Directories::belongs_to(additional, data).await;
        own.extend(
            is_own.map_err(|error| io::Error::other(error.to_string()))?.then_some(additional),
        );
    }
    // The mark and the layout tell whose a directory is, so they go last.
    for data in own.into_iter().chain([data]) {
        places.push(move_data(data, &name).await?);
    }
    data.rename(REMOVED, REJOINS).await?;
    data.sync().await?;
    tracing::warn!(
        "this node was removed from its cluster, and joins it as a new one. Its old data is in {}; delete that \
         directory when you no longer need it",
        places.join(" and ")
    );
    Ok(())
}

/// An additional directory that was offline when the node rejoined still has the removed node's data.
async fn set_aside_returned(data: &Dir, more: &[Dir]) -> io::Result<()> {
    for additional in more {
        // An operator may have copied the old data back. Then it is in use.
        if !matches!(Directories::belongs_to(additional, data).await, Ok(false)) {
            continue;
        }
        for entry in data.list().await? {
            if !(entry.is_dir && entry.name.starts_with(REMOVED)) {
                continue;
            }
            let removed = data.open_subdir(&entry.name).await?;
            if matches!(Directories::belongs_to(additional, &removed).await, Ok(true)) {
                let place = move_data(additional, &entry.name).await?;
                tracing::warn!(
                    "a data directory was offline when this node rejoined its cluster. Its old data is \
                     in {place}; delete that directory when you no longer need it"
                );
            }
        }
    }
    Ok(())
}

/// Moves a node's files into a subdirectory, and returns the path of that.
async fn move_data(data: &Dir, subdirectory: &str) -> io::Result<String> {
    let aside = data.make_subdir(subdirectory).await?;
    for name in DATA {
        if data.exists(name).await? {
            data.rename_into(name, &aside, name).await?;
        }
    }
    aside.sync().await?;
    data.sync().await?;
    if data.exists(MARK_FILE).await? {
        data.rename_into(MARK_FILE, &aside, MARK_FILE).await?;
        aside.sync().await?;
        data.sync().await?;
    }
    Ok(aside.path().display().to_string())
}

pub(crate) async fn rejoins(data: &Dir) -> io::Result<bool> {
    data.exists(REJOINS).await
}

/// The node is a member again.
pub(crate) async fn note_joined(data: &Dir) -> io::Result<()> {
    if rejoins(data).await? {
        data.unlink(REJOINS).await?;
        data.sync().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use wal::layout::Layout;

    use super::*;

    #[test]
    fn a_directory_that_was_offline_at_the_rejoin_can_return() {
        rt::sim::run(1, |shard| async move {
            let data = shard.create_dir(Path::new("/data")).await.unwrap();
            let more = [shard.create_dir(Path::new("/second")).await.unwrap()];
            let start = async |more: &[Dir]| {
                set_aside(&data, more).await.unwrap();
                let paths = Vec::from_iter(more.iter().map(|dir| PathBuf::from(dir.path())));
                let directories =
                    Directories::open(&shard, &data, &paths, 1 - more.len()).await.unwrap();
                let layout = Layout::open(&shard, &directories, 1).await.unwrap();
                if !more.is_empty() {
                    let options = wal::WalOptions::for_shards(64 << 20, 1);
                    layout
                        .change(&shard, &directories, 1, options, |_| rt::ShardId(0))
                        .await
                        .unwrap();
                }
                layout.node
            };
            let old = start(&more).await;
            more[0].make_subdir(shards::storage::DIRECTORY).await.unwrap();
            note_removal(&shard, &data).await.unwrap();
            let new = start(&[]).await;
            assert_ne!(new, old);
            assert_eq!(start(&more).await, new);
            let mut left = more[0].list().await.unwrap();
            left.retain(|entry| entry.name.starts_with(REMOVED));
            let aside = more[0].open_subdir(&left[0].name).await.unwrap();
            assert!(aside.exists(shards::storage::DIRECTORY).await.unwrap(), "{left:?}");
        });
    }
}
