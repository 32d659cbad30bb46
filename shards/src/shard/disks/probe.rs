//! Gives each data directory of a cluster member a write now and then, so that an idle disk is judged too.
//!
//! `slow` sees how long the calls take, and treats a disk that fails them as slow. The
//! file has no name, so no release finds it after a stop. Its one block is overwritten, so a disk that
//! fills up is still probed. Runs on shard 0.

use std::io::{self, ErrorKind};
use std::time::Duration;

use rt::{Dir, File, FileOptions, Shard, BLOCK_BYTES};

use crate::shard::disk_failure;
use crate::shard::nodes::Nodes;

/// Each probe flushes the disk's cache. With more, a stop would rely on a hanging disk for longer.
const INTERVAL: Duration = Duration::from_secs(15);
/// No such file exists.
const ABSENT: &str = "absent";
/// The file has this name for a moment. If a crash leaves it, the next start takes it over.
const FILE: &str = "disk-probe.tmp";

/// Runs for as long as the shard lives.
pub(crate) async fn follow(shard: Shard, nodes: Nodes, directory: Dir) {
    let mut file = None;
    loop {
        // This waits for a frozen file system on a thread of that disk.
        let _ = directory.rename(ABSENT, ABSENT).await;
        let written = write(&shard, &directory, &mut file).await;
        let has_failed = written.as_ref().is_err_and(disk_failure::is_of_device);
        let is_news = nodes.slow_disks().note_failing(directory.path(), has_failed);
        if let Err(error) = written {
            if has_failed && is_news {
                tracing::error!("a disk rejects writes: {error}; `dmesg` shows the reason");
            }
            // Without space for the file, this reaches at least a device that has a cache.
            let _ = directory.sync().await;
        }
        shard.sleep(INTERVAL).await;
    }
}

async fn write(shard: &Shard, directory: &Dir, file: &mut Option<File>) -> io::Result<()> {
    let file = match file {
        Some(file) => file,
        None => file.insert(nameless_file(directory).await?),
    };
    let mut block = shard.buffer(BLOCK_BYTES);
    block.resize_zeroed(BLOCK_BYTES);
    file.write_at(block, 0).await?;
    file.sync().await
}

async fn nameless_file(directory: &Dir) -> io::Result<File> {
    let file = match directory.create_file(FILE, FileOptions::READ_WRITE_DIRECT).await {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            directory.open_file(FILE, FileOptions::READ_WRITE_DIRECT).await?
        }
        created => created?,
    };
    directory.unlink(FILE).await?;
    Ok(file)
}
