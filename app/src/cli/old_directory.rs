//! Data directories of release 444127c, for the commands that read a directory without a broker.
//!
//! Only a start migrates such a directory. The other commands say so, and change nothing.

use rt::Dir;
use wal::layout::Layout;

use crate::failure::{Exit, Failure};

pub(crate) const FOUND: &str = "the data directory has the format of release 444127c";

/// False also if the directory cannot be read: the command finds that out itself.
pub(crate) async fn is_old(data: &Dir) -> bool {
    let Ok(Some(layout)) = Layout::load(data).await else { return false };
    bootstrap::needs_migration(data, &layout).await.unwrap_or(false)
}

pub(crate) async fn refuse(data: &Dir) -> Result<(), Failure> {
    let hint =
        "start the broker once, which migrates the directory for good, and repeat this command";
    match is_old(data).await {
        true => Err(Failure::new(Exit::DataDirectory, FOUND).hint(hint)),
        false => Ok(()),
    }
}
