//! The errors of the log. An I/O error is kept as code and text, because a poisoned log returns the
//! same error to every caller.

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

use crate::format::HeaderError;
use crate::types::{FrameNumber, Identity, Location, Owner};

/// An I/O error that can be cloned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskError {
    message: Rc<str>,
    kind: io::ErrorKind,
    code: Option<i32>,
}

impl DiskError {
    pub fn kind(&self) -> io::ErrorKind {
        self.kind
    }

    /// The operating system's code, if it was the source.
    pub fn code(&self) -> Option<i32> {
        self.code
    }

    /// The file system is full, or the user's quota is.
    pub fn is_no_space(&self) -> bool {
        matches!(self.kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }
}

impl From<io::Error> for DiskError {
    fn from(error: io::Error) -> DiskError {
        DiskError {
            kind: error.kind(),
            code: rt::os_code(&error),
            message: error.to_string().into(),
        }
    }
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for DiskError {}

/// Why an operation on the log did not succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WalError {
    /// A write or sync has failed. The state of the disk is unknown, so nothing may be written or
    /// acknowledged any more: the process must stop.
    #[error("the log has failed: {0}")]
    Poisoned(DiskError),
    /// [`crate::Wal::stop`] was called.
    #[error("the log is stopped")]
    Stopped,
    /// The budget has no space for data until older files are recycled: flush the owners of
    /// [`crate::Wal::oldest_live_owners`]. Votes, memberships and checkpoints still have space.
    #[error("the budget of the write-ahead log is used up")]
    Exhausted,
    /// The record cannot fit into a file of the log.
    #[error("a record of {bytes} bytes exceeds the limit of the log ({max} bytes)")]
    TooLarge { bytes: u64, max: u64 },
    /// The replica was removed; it takes no records.
    #[error("{0} was removed from this node")]
    Tombstoned(Owner),
    /// A replica that exists in the log cannot be created again: its votes and entries would be
    /// lost.
    #[error("{0} exists in the log already; it is not created again")]
    Known(Owner),
    /// The record was replaced, and its file was recycled.
    #[error("no live record at file {} position {}", .0.file, .0.position)]
    Gone(Location),
    /// A live record is corrupt on disk.
    #[error("the record at file {} position {} is damaged", .0.file, .0.position)]
    Corrupt(Location),
    /// A file could not be read, opened or listed. This never counts as the end of the log.
    #[error("{0}")]
    Disk(#[from] DiskError),
    /// A start needs a log file, but the disk has no space for one and there is no spare file.
    #[error("no room for a log file of {bytes} bytes: {error}")]
    NoSpace { bytes: u64, error: DiskError },
    /// A file that this program must not change.
    #[error("log file {name}: {reason}")]
    Header { name: String, reason: HeaderError },
    /// A file of another node, shard or generation.
    #[error("log file {name} belongs to another log ({found:?}, this is {expected:?})")]
    Foreign { name: String, found: Identity, expected: Identity },
    /// All log files are missing.
    #[error(
        "the log files (*.wal) are missing from {directory}, but the log had reached frame {reached}: \
         put them back, or restore the data directory from a backup"
    )]
    Lost { directory: PathBuf, reached: FrameNumber },
    /// All log files are missing, and nothing says how far the log had come.
    #[error(
        "the log files (*.wal) are missing from {directory}, and its file `reached` is damaged: put \
         them back, or restore the data directory from a backup"
    )]
    Emptied { directory: PathBuf },
    /// Two files have the same sequence number.
    #[error("log files {first} and {second} have the same sequence number")]
    Duplicate { first: String, second: String },
    /// Settings that contradict each other; the text says which.
    #[error("log options: {0}")]
    Options(String),
}

impl From<io::Error> for WalError {
    fn from(error: io::Error) -> WalError {
        WalError::Disk(error.into())
    }
}
