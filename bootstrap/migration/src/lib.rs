//! Brings the data directory of release 444127c to the formats of today. No other code reads its formats.
//!
//! Everything new is made beside the old: the next generation of the write-ahead logs, a snapshot of the
//! metadata, and a directory for each replica with second names of its segments. The old release ignores
//! all of that. Replacing the file `layout` then switches to it, and the old files are removed. So at
//! every moment one of the two releases opens the directory whole. FORMAT.md has the steps and the old bytes.
//!
//! Runs on one shard, before any log is open. The caller holds the lock of the data directory.

mod checkpoint;
mod directories;
mod error;
mod logs;
mod map;
mod metadata;
mod old_log;
mod producers;

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;

use rt::{Dir, Shard, ShardId};
use shards::metadata::{Member, META_OWNER};
use wal::layout::Layout;
use wal::WalOptions;

pub use error::{Cause, MigrationError};
use old_log::{Format, OldLog};

/// The file in the data directory that says that a migration has begun and has not ended.
const MARK: &str = "migration";

/// The node whose directory is migrated.
#[derive(Clone, Copy, Debug)]
pub struct Node {
    /// As a member of its cluster of one.
    pub member: Member,
    /// Whether its metadata must exist.
    pub is_formed: bool,
    /// For one of the logs that the layout names.
    pub wal: WalOptions,
}

/// Whether the logs of a data directory are those of release 444127c. Changes nothing.
pub async fn is_needed(data: &Dir, layout: &Layout) -> std::io::Result<bool> {
    Ok(old_log::format_of(data, layout).await? == Some(Format::Old))
}

/// Migrates the directory if that is needed, or ends a migration that has switched. Returns the layout that
/// counts from now on.
pub fn run<'a>(
    shard: &'a Shard,
    data: &'a Dir,
    layout: Layout,
    node: Node,
) -> Pin<Box<dyn Future<Output = Result<Layout, MigrationError>> + 'a>> {
    Box::pin(async move {
        let format = old_log::format_of(data, &layout).await.map_err(Cause::from);
        let layout = match format.map_err(MigrationError::Unknown)? {
            Some(Format::Old) => migrate(shard, data, layout, node).await?,
            Some(Format::Later) => layout,
            // Without a readable log, the old files may be all that is left.
            None => return Ok(layout),
        };
        remove_old(shard, data).await.map_err(MigrationError::Switched)?;
        Ok(layout)
    })
}

async fn migrate(
    shard: &Shard,
    data: &Dir,
    layout: Layout,
    node: Node,
) -> Result<Layout, MigrationError> {
    tracing::info!("the data directory has the format of release 444127c; its migration begins");
    let began = shard.now();
    let next = match prepare(shard, data, layout, node).await {
        Ok(next) => next,
        Err(cause) => {
            if let Err(error) = undo(shard, data, layout).await {
                tracing::warn!("files of the failed migration remain until the next one: {error}");
            }
            return Err(MigrationError::Unchanged(cause));
        }
    };
    next.switch(&data.into()).await.map_err(|error| MigrationError::Unknown(error.into()))?;
    let took = shard.now().saturating_since(began);
    tracing::info!(
        "migration: done after {took:.1?}; release 444127c cannot open the directory any more"
    );
    Ok(next)
}

/// Makes everything that the next generation needs durable, and changes nothing that the old release uses.
async fn prepare(shard: &Shard, data: &Dir, layout: Layout, node: Node) -> Result<Layout, Cause> {
    undo(shard, data, layout).await?;
    directories::require_old(data).await?;
    let mut old = Vec::new();
    for number in (0..layout.shards).map(ShardId) {
        let log = OldLog::read(data, &layout, number).await?;
        let replicas = log.replicas.len();
        tracing::info!("migration: the log of shard {number} is read; it has {replicas} replicas");
        old.push(log);
    }
    let metadata = metadata::convert(data, &old, node).await?;
    let snapshot = metadata.as_ref().map(|it| it.file_name()).unwrap_or_default();
    data.replace(MARK, snapshot.as_bytes()).await?;
    let mut checkpoints = BTreeMap::new();
    if let Some(metadata) = &metadata {
        metadata.store(data).await?;
        checkpoints = directories::convert_all(shard, data, &old, metadata).await?;
        checkpoints.insert(META_OWNER, metadata.checkpoint());
    }
    let next = layout.begin_next(data, layout.shards).await?;
    for log in &old {
        logs::write(shard, data, &next, log, &checkpoints, node.wal).await?;
        tracing::info!("migration: the log of shard {} is written", log.shard);
    }
    Ok(next)
}

/// Removes what an attempt that has not switched has made. The old release may have run since.
async fn undo(shard: &Shard, data: &Dir, layout: Layout) -> Result<(), Cause> {
    if data.exists(MARK).await? {
        layout.begin_next(data, layout.shards).await?;
        directories::remove(shard, data, directories::Which::New).await?;
        remove_mark(data).await?;
    }
    Ok(())
}

/// Removes the files that only the old release has used, if a migration has left any.
async fn remove_old(shard: &Shard, data: &Dir) -> Result<(), Cause> {
    if data.exists(MARK).await? {
        let snapshot = data.read(MARK).await?;
        metadata::remove_before(data, &String::from_utf8_lossy(&snapshot)).await?;
        directories::remove(shard, data, directories::Which::Old).await?;
        remove_mark(data).await?;
    }
    Ok(())
}

async fn remove_mark(data: &Dir) -> std::io::Result<()> {
    data.unlink(MARK).await?;
    data.sync().await
}
