//! The age of a node's data folders, by which an older copy of one of them is recognised.
//!
//! A node with several folders counts in a file in each. It raises the count at its start, every
//! minute, and at its stop. One step is written to all folders before the next begins, so a crash
//! leaves a difference of one at most. Each raise has two steps, so a copy from before it differs by more.

use std::io;
use std::time::Duration;

use rt::{Dir, Semaphore};

use crate::folders::FolderError;
use crate::layout::LayoutError;

/// The file with the count. Without it, the count is 0.
pub const AGE_FILE: &str = "age";
/// How often a running node raises the count.
pub const RAISE_EVERY: Duration = Duration::from_secs(60);

/// The ages of all data folders of a node.
pub struct Ages {
    folders: Vec<Dir>,
    turn: Semaphore,
}

impl Ages {
    pub fn of(folders: Vec<Dir>) -> Ages {
        Ages { folders, turn: Semaphore::new(1) }
    }

    /// Raises the count. A failure is only logged: the folders still agree then, and a full disk must not stop the node.
    pub async fn raise(&self) {
        let _turn = self.turn.acquire(1).await;
        if let Err(error) = self.write_steps().await {
            tracing::warn!("cannot note the age of the data directories: {error}");
        }
    }

    async fn write_steps(&self) -> Result<(), LayoutError> {
        if self.folders.len() == 1 && !self.folders[0].exists(AGE_FILE).await? {
            return Ok(());
        }
        // The highest count is written again, because a killed process may not have made it durable.
        let newest = newest(&self.folders).await?;
        for age in newest..=newest.saturating_add(2) {
            for folder in &self.folders {
                write(folder, age).await?;
            }
        }
        Ok(())
    }
}

/// The highest count. Fails if a folder is older than a crash explains.
pub(crate) async fn newest(folders: &[Dir]) -> Result<u64, LayoutError> {
    let mut ages = Vec::new();
    for folder in folders {
        ages.push((read(folder).await?, folder.path()));
    }
    ages.sort();
    let [(oldest, old), .., (newest, new)] = ages[..] else {
        return Ok(ages.first().map_or(0, |(age, _)| *age));
    };
    match newest - oldest <= 1 {
        true => Ok(newest),
        false => Err(FolderError::Older(old.to_owned(), new.to_owned()).into()),
    }
}

pub(crate) async fn read(folder: &Dir) -> io::Result<u64> {
    if !folder.exists(AGE_FILE).await? {
        return Ok(0);
    }
    // A damaged file looks old, which is refused with a way out.
    Ok(String::from_utf8_lossy(&folder.read(AGE_FILE).await?).trim().parse().unwrap_or(0))
}

pub(crate) async fn write(folder: &Dir, age: u64) -> io::Result<()> {
    folder.replace(AGE_FILE, format!("{age}\n").as_bytes()).await
}
