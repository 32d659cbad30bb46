//! The threads that make blocking calls on files and directories, and the disk of a path.
//!
//! Each disk has threads of its own. So a hanging disk stops only its own calls, and neither those of
//! another disk nor [`crate::Shard::blocking`]. All shards share them.

use std::collections::BTreeMap;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::pool::{PerDisk, Pool};

/// More threads let more shards wait for one journal commit. Each costs a stack while its disk hangs.
const CALLS_MAX: usize = 16;
/// These calls are served from memory, unless the file system is remote.
const MEASUREMENTS_MAX: usize = 2;
/// Stands for the disk of a path below no directory that was opened before.
const UNKNOWN: u64 = 0;

pub(crate) struct DiskThreads {
    /// For calls that change the disk or read files.
    pub calls: PerDisk,
    /// For opening directories and looking up names. A partition is searched for on all disks, and a
    /// disk that takes no writes usually still serves that from memory.
    pub lookups: PerDisk,
    /// For the free space, which is asked of all disks in turn.
    pub measurements: PerDisk,
    /// The directories that were found on another device than the nearest of these above them.
    mounts: Mutex<BTreeMap<PathBuf, u64>>,
}

impl DiskThreads {
    pub(crate) fn new() -> DiskThreads {
        DiskThreads {
            calls: PerDisk::new(CALLS_MAX),
            lookups: PerDisk::new(CALLS_MAX),
            measurements: PerDisk::new(MEASUREMENTS_MAX),
            mounts: Mutex::default(),
        }
    }

    /// The device that a path is probably on. Asking the file system could block.
    pub(crate) fn guess(&self, path: &Path) -> u64 {
        let mounts = self.mounts();
        path.ancestors().find_map(|it| mounts.get(it).copied()).unwrap_or(UNKNOWN)
    }

    /// Corrects a wrong guess.
    pub(crate) fn note(&self, path: &Path, device: u64) {
        self.mounts().insert(path.to_owned(), device);
    }

    fn mounts(&self) -> MutexGuard<'_, BTreeMap<PathBuf, u64>> {
        self.mounts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An open file, and the threads of its disk.
pub(super) struct Descriptor {
    /// `None` only while it is dropped.
    fd: Option<OwnedFd>,
    pub device: u64,
    pub threads: Pool,
}

impl Descriptor {
    pub(crate) fn new(fd: OwnedFd, disks: &DiskThreads) -> Descriptor {
        let device = super::fs::status(fd.as_raw_fd()).map_or(UNKNOWN, |status| status.st_dev);
        Descriptor { fd: Some(fd), device, threads: disks.calls.of(device) }
    }

    pub(crate) fn fd(&self) -> &OwnedFd {
        self.fd.as_ref().expect("it is not being dropped")
    }
}

impl AsRawFd for Descriptor {
    fn as_raw_fd(&self) -> RawFd {
        self.fd().as_raw_fd()
    }
}

impl Drop for Descriptor {
    /// Closing a file without a name frees it, which waits for the disk.
    fn drop(&mut self) {
        if super::fs::status(self.as_raw_fd()).is_ok_and(|status| status.st_nlink == 0) {
            let fd = self.fd.take();
            // If no thread can be started, the job is dropped, and closes the file here.
            let _ = self.threads.start(Box::new(move || drop(fd)));
        }
    }
}
