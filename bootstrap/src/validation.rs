//! The rules by which a node's options must agree with its data directories.
//!
//! A start applies each rule when it has opened what the rule needs. [`check_data_dirs`] applies
//! them without a start. Nothing here writes, or reads a log, so the node may be running.

use std::io::ErrorKind;

use formation::{Cluster, Stored};
use replication::ClusterId;
use rt::{Dir, Shard};
use shards::config::Options;
use shards::metadata::SCALING_LEVEL;
use uuid::Uuid;
use wal::directories::{Directories, DirectoryError, MARK_FILE, TOPICS_DIRECTORY};
use wal::layout::{Layout, LayoutError, LAYOUT_FILE, WAL_DIRECTORY};
use wal::offline::REPLACE_FILE;

use crate::aside::REMOVED;
use crate::copies::COPY_FILE;
use crate::{check_peers, formation_driver, growth, FormationError, Identity, StartError};

/// Fails if a start would reject the directories. Returns whether they record a cluster's bootstrap.
pub async fn check_data_dirs(shard: &Shard, options: &Options) -> Result<bool, StartError> {
    let data = match shard.open_dir(&options.data_dir).await {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return check_new(shard, options).await.map(|()| false)
        }
        opened => opened?,
    };
    // A removed node moves its old data to a subdirectory, and starts as a new node.
    if options.cluster.is_some() && data.exists(REMOVED).await? {
        return Ok(false);
    }
    let directories = match Directories::find(shard, &data, &options.more_data_dirs).await {
        Err(LayoutError::Directory(error))
            if is_resolved(shard, &data, options, &error).await? =>
        {
            None
        }
        found => Some(found?),
    };
    let (layout, node) = (Layout::load(&data).await?, options.settings.node());
    let uuid = layout.map_or(Uuid::nil(), |it| Uuid::from_bytes(it.node));
    let identity = Identity::load_for(&data, node.0, uuid).await?;
    if let (Some(identity), Some(layout), Some(directories)) = (&identity, &layout, &directories) {
        check_layout(identity, layout, directories).await?;
    }
    let stored = formation_driver::stored(&data).await?;
    let known = stored.as_ref().and_then(Stored::cluster);
    check_membership(options, identity.as_ref(), known)?;
    if known.is_some() && data.exists(COPY_FILE).await? {
        let proof = String::from_utf8_lossy(&data.read(COPY_FILE).await?).trim().to_owned();
        return Err(FormationError::Copy { node, proof }.into());
    }
    Ok(stored.is_some())
}

/// Without a first directory, data in an additional one is that of another node.
async fn check_new(shard: &Shard, options: &Options) -> Result<(), StartError> {
    for path in &options.more_data_dirs {
        let additional = shard.open_dir(path).await?;
        for name in [MARK_FILE, LAYOUT_FILE, WAL_DIRECTORY, TOPICS_DIRECTORY] {
            if additional.exists(name).await? {
                return Err(LayoutError::from(DirectoryError::Foreign(path.clone())).into());
            }
        }
    }
    Ok(check_membership(options, None, None)?)
}

/// Whether a start gets past this error, by substituting a directory or setting its data aside.
async fn is_resolved(
    shard: &Shard,
    data: &Dir,
    options: &Options,
    error: &DirectoryError,
) -> Result<bool, StartError> {
    match error {
        DirectoryError::Offline | DirectoryError::Missing { .. } => {
            let mut explained = 1 + options.offline_data_dirs.len();
            for path in &options.more_data_dirs {
                let additional = shard.open_dir(path).await?;
                let is_own = Directories::belongs_to(&additional, data).await?;
                explained += usize::from(is_own || additional.exists(REPLACE_FILE).await?);
            }
            Ok(Layout::load(data).await?.is_some_and(|it| explained >= usize::from(it.directories)))
        }
        DirectoryError::Foreign(path) if options.cluster.is_some() => {
            let additional = shard.open_dir(path).await?;
            for entry in data.list().await? {
                if entry.is_dir && entry.name.starts_with(REMOVED) {
                    let removed = data.open_subdir(&entry.name).await?;
                    if matches!(Directories::belongs_to(&additional, &removed).await, Ok(true)) {
                        return Ok(true);
                    }
                }
            }
            Ok(false)
        }
        _ => Ok(false),
    }
}

/// Returns whether the start adds directories to the layout.
pub(crate) async fn check_layout(
    identity: &Identity,
    layout: &Layout,
    directories: &Directories,
) -> Result<bool, StartError> {
    if identity.founded {
        layout.require_logs(directories).await?;
    }
    let adds_directories = directories.all().len() > usize::from(layout.directories);
    if adds_directories && identity.founded && identity.format_level < SCALING_LEVEL {
        return Err(StartError::DirectoriesNeedLevel);
    }
    Ok(adds_directories)
}

/// Rejects cluster settings that contradict the directory, which is that of a member of `known`.
pub(crate) fn check_membership(
    options: &Options,
    identity: Option<&Identity>,
    known: Option<&Cluster>,
) -> Result<(), FormationError> {
    let formed_id = identity.filter(|it| it.founded).map(|it| it.cluster_id);
    let found = known.map(|it| it.id).or(formed_id).map(|id| ClusterId(id.into_bytes()));
    match (found, options.cluster_id) {
        (Some(found), Some(configured)) if found != configured => {
            return Err(FormationError::OtherCluster { found, configured })
        }
        (None, Some(configured)) if options.cluster.is_none() => {
            return Err(FormationError::NothingToJoin(configured))
        }
        _ => {}
    }
    let Some(cluster) = &options.cluster else {
        return known.map_or(Ok(()), |it| Err(FormationError::Member(it.nodes().to_string())));
    };
    if formed_id.is_some() && known.is_none() && !growth::is_wanted(cluster) {
        return Err(FormationError::Alone);
    }
    let checked = check_peers(options.settings.node(), &cluster.peers);
    checked.map_err(|error| FormationError::Start(error.into()))
}
