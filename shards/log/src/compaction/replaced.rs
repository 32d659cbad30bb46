//! Frees the space of replaced segments in steps, so that clients come first.
//!
//! A file system may discard the blocks of a removed file at once. For 32 MB that held up all writes
//! to the disk for 18 ms, and steps of 256 KiB did not. A file that is still open
//! keeps its blocks when its name is removed, and can then be shortened a little at a time.
//! Belongs to one shard.

use std::io;
use std::time::Duration;

use rt::File;

use super::Source;
use crate::context::LogContext;
use crate::partition::PartitionInner;

/// While records are committed, this much is freed between two pauses.
const STEP_BYTES: u64 = 256 << 10;
const PAUSE: Duration = Duration::from_millis(2);
/// The number of files that are kept open. If a swap replaces more, they are short ones.
const FILES_MAX: usize = 16;

/// The files that a swap is about to replace.
pub(super) struct Replaced(Vec<File>);

impl Replaced {
    /// A file that cannot be opened is freed at once by the swap.
    pub async fn hold(log: &PartitionInner, sources: &[Source]) -> Replaced {
        let mut files = Vec::new();
        for (part, _) in sources.iter().take(FILES_MAX) {
            files.extend(log.context.files.segment(&log.identity, part.base_offset).await);
        }
        Replaced(files)
    }

    /// Only after the swap is durable: before, a power cut could bring a shortened file back.
    pub async fn free(self, context: &LogContext) {
        for file in self.0 {
            if let Err(error) = shorten(context, &file).await {
                tracing::debug!(%error, "a replaced segment is freed at once");
            }
        }
    }
}

async fn shorten(context: &LogContext, file: &File) -> io::Result<()> {
    if file.is_named().await? {
        // An operator has made a hard link, for example as a backup.
        return Ok(());
    }
    let mut length = file.size().await?;
    while length > STEP_BYTES && context.activity.is_busy() && !context.closing.get() {
        length -= STEP_BYTES;
        file.set_len(length).await?;
        context.shard.sleep(PAUSE).await;
    }
    // Closing the file would free the rest on the shard's own thread.
    file.set_len(0).await
}
