//! Gives up log files whose bytes the layers above want to keep through hard links.
//!
//! A kept file stays in the log until it is retired as usual. Then the log deletes its own name
//! for it, and continues with a replacement. That is allocated first, so the log never depends on
//! free space. The file's name says that it is kept, so no later start overwrites it.

use std::io;
use std::time::Duration;

use rt::Dir;

use crate::core::Core;
use crate::files;
use crate::read_errors::retry_transient;
use crate::types::{FileSequence, Location};
use crate::Wal;

/// Longer than the time between two flush rounds under load.
const KEEPING_LASTS: Duration = Duration::from_secs(10);

/// A log file whose written bytes never change. It loses this name when it is retired.
#[derive(Clone)]
pub struct KeptFile {
    pub dir: Dir,
    pub name: String,
    /// When this process first kept it, in microseconds since 1970. It rises with each file.
    pub id: u64,
    pub bytes: u64,
}

impl Wal {
    /// Keeps the file of a record. `None` if the record is not durable there, or not any more.
    pub async fn keep(&self, location: Location) -> io::Result<Option<KeptFile>> {
        let core = &*self.core;
        let _turn = core.keeping.acquire(1).await;
        let is_durable = core.state().written_up_to > (location.file, location.position);
        let file = core.state().files.get(&location.file).cloned();
        let Some(file) = file.filter(|it| is_durable && !it.corrupt && core.running()) else {
            return Ok(None);
        };
        let Some(_not_retired) = file.readers.enter() else { return Ok(None) };
        if !files::is_kept(&file.name) {
            give_up(core, location.file, &file.name).await?;
        }
        core.keeps_until.set(core.shard.now() + KEEPING_LASTS);
        let mut state = core.state_mut();
        let last_id = state.files.values().filter_map(|it| it.kept_id).max().unwrap_or(0);
        let now_us = core.shard.wall_ms().max(0) as u64 * 1000;
        let file = state.files.get_mut(&location.file).expect("it has a reader");
        let id = *file.kept_id.get_or_insert(now_us.max(last_id + 1));
        let bytes = file.header.file_bytes;
        Ok(Some(KeptFile { dir: core.dir.clone(), name: file.name.clone(), id, bytes }))
    }

    /// Whether copying the batches to their segments would slow producers down.
    pub fn is_disk_saturated(&self) -> bool {
        self.core.disk.is_saturated()
    }

    /// The directory in which kept files have their first name.
    pub fn dir(&self) -> &Dir {
        &self.core.dir
    }
}

impl Core {
    pub(crate) fn is_keeping(&self) -> bool {
        self.shard.now() < self.keeps_until.get()
    }
}

async fn give_up(core: &Core, sequence: FileSequence, name: &str) -> io::Result<()> {
    let sync = async || {
        let synced = retry_transient(&core.shard, || core.dir.sync()).await;
        synced
            .inspect_err(|error| core.poison(io::Error::other(format!("sync of the log: {error}"))))
    };
    let replacement =
        files::allocate_spare(&core.shard, &core.dir, core.options.file_bytes).await?;
    sync().await?;
    let kept_name = files::kept_name(sequence);
    if let Err(error) = core.dir.rename(name, &kept_name).await {
        core.state_mut().spares.push_back(replacement);
        return Err(error);
    }
    sync().await?;
    let mut state = core.state_mut();
    let file = state.files.get_mut(&sequence).expect("it has a reader");
    (file.name, file.replacement) = (kept_name, Some(replacement));
    Ok(())
}
