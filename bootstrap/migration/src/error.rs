//! Why a migration has failed, and which release opens the directory then.
//!
//! Plain values.

use std::io;
use std::path::PathBuf;

use rt::ShardId;
use shards::META_SHARD;
use thiserror::Error;
use wal::layout::LayoutError;
use wal::{FieldError, WalError};

/// A migration has failed. The next start repeats or ends it.
#[derive(Debug, Error)]
pub enum MigrationError {
    #[error(
        "the data directory of release 444127c cannot be migrated: {0}. The directory is as that release has left it"
    )]
    Unchanged(Cause),
    #[error("the data directory is migrated, but its old files cannot be removed: {0}")]
    Switched(Cause),
    #[error("data directory: {0}")]
    Unknown(Cause),
}

impl Cause {
    pub(crate) fn log_corrupt(shard: ShardId, what: String) -> Cause {
        match shard {
            META_SHARD => {
                Cause::MetadataCorrupt(format!("in the write-ahead log of shard 0: {what}"))
            }
            _ => Cause::LogCorrupt { shard, what },
        }
    }
}

impl MigrationError {
    /// Whether more free space would help.
    pub fn is_no_space(&self) -> bool {
        let (Self::Unchanged(cause) | Self::Switched(cause) | Self::Unknown(cause)) = self;
        match cause {
            Cause::Io(error) => {
                matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            Cause::Layout(LayoutError::Disk(error))
            | Cause::Wal(WalError::Disk(error) | WalError::Poisoned(error)) => error.is_no_space(),
            Cause::Wal(error) => matches!(error, WalError::NoSpace { .. }),
            _ => false,
        }
    }
}

/// What has gone wrong.
#[derive(Debug, Error)]
pub enum Cause {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Layout(#[from] LayoutError),
    #[error("{0}")]
    Wal(#[from] WalError),
    /// The old release would take the replicas of this log offline, and record that.
    #[error(
        "the write-ahead log of shard {shard} is damaged ({what}); restore the directory from a backup, or \
         start the old release once, which takes the partitions of this shard offline, and then this one"
    )]
    LogCorrupt { shard: ShardId, what: String },
    /// The old release does not start either.
    #[error(
        "the metadata is damaged ({0}), so no release opens the directory; restore it from a backup"
    )]
    MetadataCorrupt(String),
    #[error("{0} is malformed: {1}; restore the directory from a backup")]
    Malformed(String, Malformed),
    #[error(
        "{0} belongs to another release or node than the other files; restore the whole directory from one \
         backup"
    )]
    Mixed(PathBuf),
    #[error(
        "{0} is left from an interrupted migration, and has the only segments of its partition. Delete it if \
         the old release has deleted these records since; otherwise restore the whole directory from one backup"
    )]
    OnlyCopy(PathBuf),
}

/// Why bytes do not have an old format.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Malformed {
    #[error(transparent)]
    Field(#[from] FieldError),
    #[error("{0}")]
    Other(&'static str),
}

/// The bytes after `start` and before the checksum, with which all of them end.
pub(crate) fn unseal<'a>(bytes: &'a [u8], start: &[u8]) -> Result<&'a [u8], Malformed> {
    let (sealed, crc) = bytes.split_last_chunk().ok_or(FieldError::Short)?;
    if crc32c::crc32c(sealed) != u32::from_le_bytes(*crc) {
        return Err(Malformed::Other("its checksum is wrong"));
    }
    sealed.strip_prefix(start).ok_or(Malformed::Other("it has another format"))
}
