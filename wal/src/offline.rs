//! What a node keeps in its first data directory while a further one is offline.
//!
//! Each offline directory has a *substitute*, which takes its place in the layout and holds the new logs of its
//! shards, but never segments. Nothing is written to the offline directory, so it can return with its replicas.
//! A change of the generation ends a substitute. Runs on one shard, before any log is open. FORMAT.md, "Offline
//! data directories".

use std::io;

use rt::Dir;

use crate::ages;
use crate::layout::{Layout, LayoutError, LAYOUT_FILE, WAL_DIRECTORY};

/// The directory of the substitutes, within the first data directory.
pub const OFFLINE_DIRECTORY: &str = "offline";
/// The file by which an operator lets an empty directory replace an offline one.
pub const REPLACE_FILE: &str = "replace";
/// Exists until every replica that may have been in an offline log is fenced.
const UNSETTLED_FILE: &str = "unsettled";

#[derive(Clone)]
pub(crate) struct Substitute {
    pub number: u16,
    pub dir: Dir,
    /// The layout with which the original was last used.
    pub left: Layout,
    /// What takes its place in the next generation.
    pub successor: Option<Successor>,
}

#[derive(Clone)]
pub(crate) enum Successor {
    Original(Dir),
    Replacement(Dir),
}

impl Substitute {
    /// The substitutes that have logs of the current generation. Others are incomplete or obsolete.
    pub(crate) async fn load_all(
        data: &Dir,
        layout: &Layout,
    ) -> Result<Vec<Substitute>, LayoutError> {
        let mut all = Vec::new();
        if !data.exists(OFFLINE_DIRECTORY).await? {
            return Ok(all);
        }
        let root = data.open_subdir(OFFLINE_DIRECTORY).await?;
        for entry in root.list().await? {
            let number = entry.name.parse().ok().filter(|it| (1..layout.directories).contains(it));
            let Some(number) = number else { continue };
            let dir = root.open_subdir(&entry.name).await?;
            if layout.is_in(&dir).await? {
                let left = Layout::load(&dir).await?.ok_or(LayoutError::Missing)?;
                all.push(Substitute { number, dir, left, successor: None });
            }
        }
        Ok(all)
    }

    /// The directory of the generation comes last, because it makes the substitute valid.
    pub(crate) async fn create(data: &Dir, layout: &Layout, number: u16) -> io::Result<Substitute> {
        let root = data.make_subdir(OFFLINE_DIRECTORY).await?;
        root.replace(UNSETTLED_FILE, b"").await?;
        let name = number.to_string();
        if root.exists(&name).await? {
            root.remove_subdir_all(&name).await?;
        }
        let dir = root.make_subdir(&name).await?;
        dir.replace(LAYOUT_FILE, layout.render().as_bytes()).await?;
        ages::write(&dir, ages::read(data).await?).await?;
        dir.make_subdir(WAL_DIRECTORY).await?.make_subdir(&layout.generation.to_string()).await?;
        Ok(Substitute { number, dir, left: *layout, successor: None })
    }

    /// Whether `original` is at least as recent as the directory that went offline.
    pub(crate) async fn is_current(&self, original: &Dir) -> io::Result<bool> {
        Ok(self.left.is_in(original).await?
            && ages::read(original).await?.saturating_add(1) >= ages::read(&self.dir).await?)
    }

    pub(crate) fn original(&self) -> Option<&Dir> {
        match &self.successor {
            Some(Successor::Original(dir)) => Some(dir),
            _ => None,
        }
    }
}

/// Removes all substitutes but those with these numbers. The layout that ends them must be durable.
pub(crate) async fn remove_obsolete(data: &Dir, current: &[Substitute]) -> io::Result<()> {
    if !data.exists(OFFLINE_DIRECTORY).await? {
        return Ok(());
    }
    data.sync().await?;
    let root = data.open_subdir(OFFLINE_DIRECTORY).await?;
    for entry in root.list().await?.into_iter().filter(|entry| entry.is_dir) {
        if current.iter().all(|it| it.number.to_string() != entry.name) {
            root.remove_subdir_all(&entry.name).await?;
        }
    }
    root.sync().await
}

/// Whether a replica that the logs lack may have been in an offline log, so that it must not be created anew.
pub async fn is_unsettled(data: &Dir) -> io::Result<bool> {
    Ok(data.exists(OFFLINE_DIRECTORY).await?
        && data.open_subdir(OFFLINE_DIRECTORY).await?.exists(UNSETTLED_FILE).await?)
}

/// Records that every such replica is fenced.
pub async fn settle(data: &Dir) -> io::Result<()> {
    let root = data.open_subdir(OFFLINE_DIRECTORY).await?;
    root.unlink(UNSETTLED_FILE).await?;
    root.sync().await
}
