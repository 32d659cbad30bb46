//! The age of a node's data directories, by which an older copy of one of them is recognised.
//!
//! A node with several directories counts in a file in each. It raises the count at its start, every
//! minute, and at its stop. One step is written to all directories before the next begins, so a crash
//! leaves a difference of one at most. Each raise has two steps, so a copy from before it differs by more.

use std::io;
use std::time::Duration;

use rt::{Dir, Semaphore};

use crate::directories::DirectoryError;
use crate::layout::LayoutError;

/// The file with the count. Without it, the count is 0.
pub const AGE_FILE: &str = "age";
/// How often a running node raises the count.
pub const RAISE_EVERY: Duration = Duration::from_secs(60);

/// The ages of all data directories of a node.
pub struct Ages {
    directories: Vec<Dir>,
    turn: Semaphore,
}

impl Ages {
    pub fn of(directories: Vec<Dir>) -> Ages {
        Ages { directories, turn: Semaphore::new(1) }
    }

    /// Raises the count. A failure is only logged: the directories still agree then, and a full disk must not stop the node.
    pub async fn raise(&self) {
        let _turn = self.turn.acquire(1).await;
        if let Err(error) = self.write_steps().await {
            tracing::warn!("cannot note the age of the data directories: {error}");
        }
    }

    async fn write_steps(&self) -> Result<(), LayoutError> {
        if self.directories.len() == 1 && !self.directories[0].exists(AGE_FILE).await? {
            return Ok(());
        }
        // The highest count is written again, because a killed process may not have made it durable.
        let newest = newest(&self.directories).await?;
        for age in newest..=newest.saturating_add(2) {
            for directory in &self.directories {
                write(directory, age).await?;
            }
        }
        Ok(())
    }
}

/// The highest count. Fails if a directory is older than a crash explains.
pub(crate) async fn newest(directories: &[Dir]) -> Result<u64, LayoutError> {
    let mut ages = Vec::new();
    for directory in directories {
        ages.push((read(directory).await?, directory.path()));
    }
    ages.sort();
    let [(oldest, old), .., (newest, new)] = ages[..] else {
        return Ok(ages.first().map_or(0, |(age, _)| *age));
    };
    match newest - oldest <= 1 {
        true => Ok(newest),
        false => Err(DirectoryError::Older(old.to_owned(), new.to_owned()).into()),
    }
}

pub(crate) async fn read(directory: &Dir) -> io::Result<u64> {
    if !directory.exists(AGE_FILE).await? {
        return Ok(0);
    }
    // A corrupt file looks old, which is refused with a way out.
    Ok(String::from_utf8_lossy(&directory.read(AGE_FILE).await?).trim().parse().unwrap_or(0))
}

pub(crate) async fn write(directory: &Dir, age: u64) -> io::Result<()> {
    directory.replace(AGE_FILE, format!("{age}\n").as_bytes()).await
}
