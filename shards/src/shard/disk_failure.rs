//! Ends the process after a write or a sync has failed, and says what the operator can do.
//!
//! After such a failure the state of the disk is unknown, so nothing more may be acknowledged. The
//! stop is a panic, which the simulator catches and the broker's panic hook turns into an abort. Its
//! message carries a hint, by which the hook tells it from a bug. Pure, on any shard.

use std::fmt::Display;
use std::io::{Error, ErrorKind};
use std::path::{Path, PathBuf};

use wal::read_errors::DENIAL_HINT;
use wal::{Wal, WalError};

const HINT: &str = "\n  hint: ";
const EIO: i32 = 5;
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

/// Panics with `message` and the hint for this error.
pub fn stop(message: &dyn Display, error: &Error) -> ! {
    stop_for(message, error.kind(), rt::os_code(error))
}

fn stop_for(message: &dyn Display, kind: ErrorKind, code: Option<i32>) -> ! {
    // These two have no `ErrorKind`.
    let lacks_files = matches!(code, Some(ENFILE | EMFILE));
    panic!("{message}{HINT}{}", if lacks_files { FILES } else { hint(kind) });
}

/// Panics with `message`: as [`stop`] does if the log has failed on its disk, and else as for a bug.
pub(crate) fn stop_with_log(message: &dyn Display, wal: &Wal) -> ! {
    match wal.poisoned() {
        Some(WalError::Poisoned(error)) => stop_for(message, error.kind(), error.code()),
        _ => panic!("{message}"),
    }
}

/// The message and the hint, if this is the text of a panic of [`stop`].
pub fn explained(panic: &str) -> Option<(&str, &str)> {
    panic.rsplit_once(HINT).filter(|(_, found)| HINTS.contains(found))
}

/// The one of these data directories whose disk has failed, if this is the text of such a panic of [`stop`]. A lack
/// of space, of file descriptors or of permissions is no failure.
pub fn failed_directory<'a>(panic: &str, directories: &'a [PathBuf]) -> Option<&'a PathBuf> {
    let (message, _) = explained(panic).filter(|(_, hint)| [READ_ONLY, BROKEN].contains(hint))?;
    directories.iter().find(|directory| is_about(message, directory))
}

/// Errors of `rt` have the form `operation path: cause`.
fn is_about(message: &str, directory: &Path) -> bool {
    let (below, itself) = (directory.join(""), directory.display());
    message.contains(&format!(" {}", below.display())) || message.contains(&format!(" {itself}: "))
}

/// Panics as [`stop`] does if this error says that one of the directories has vanished, or that its device has failed.
pub(crate) fn stop_if_additional_directory_is_gone(directories: &[PathBuf], error: &Error) {
    let is_gone = error.kind() == ErrorKind::NotFound || rt::os_code(error) == Some(EIO);
    if is_gone && directories.iter().any(|directory| is_about(&error.to_string(), directory)) {
        stop(&format!("a data directory cannot be used: {error}"), error);
    }
}

/// Whether a write has failed because the device has, or because the file system has become read-only.
pub(crate) fn is_of_device(error: &Error) -> bool {
    error.kind() == ErrorKind::ReadOnlyFilesystem || rt::os_code(error) == Some(EIO)
}

/// What to do about an error of this kind in the data directory.
pub fn hint(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::StorageFull => FULL,
        ErrorKind::QuotaExceeded => QUOTA,
        ErrorKind::ReadOnlyFilesystem => READ_ONLY,
        ErrorKind::PermissionDenied => DENIAL_HINT,
        _ => BROKEN,
    }
}

const HINTS: [&str; 6] = [FILES, FULL, QUOTA, READ_ONLY, DENIAL_HINT, BROKEN];
const FILES: &str =
    "the broker may open no more files. Raise the limit (LimitNOFILE= in the systemd \
    unit, `ulimit -n` in a shell, `--ulimit nofile=` for Docker), and start the broker again";
const FULL: &str = "the disk of the data directory is full. The log's files are allocated in advance, but \
    btrfs, ZFS and thin volumes need free space even to overwrite them. Free some space (snapshots \
    hold it too) or enlarge the disk, and start the broker again. Delete nothing in the data directory. \
    A higher disk_reserve_bytes makes the broker refuse records before the disk is full";
const QUOTA: &str =
    "the disk quota of the data directory is used up. Raise the quota, or move other \
    files that count towards it elsewhere, and start the broker again. Delete nothing in the data directory";
const READ_ONLY: &str =
    "the file system of the data directory has become read-only, as it does after an \
    error of its device, and btrfs also when it is full. `dmesg` shows the reason. Correct that, \
    mount the file system for writing, and start the broker again";
const BROKEN: &str = "the disk or the file system of the data directory has failed. `dmesg` shows the \
    reason. Repair or replace it, check the directory with `chronik-server doctor`, and start the broker \
    again";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_failure_of_a_disk_is_told_from_a_bug_and_has_its_own_hint() {
        // ENOSPC, EDQUOT, EROFS and EIO.
        let of_disk = [(28, "is full"), (122, "quota"), (30, "read-only"), (5, "has failed")];
        for (code, says) in of_disk.into_iter().chain([(EMFILE, "LimitNOFILE"), (13, "chown")]) {
            let fail = || stop(&"cannot write", &Error::from_raw_os_error(code));
            let panic = std::panic::catch_unwind(fail).unwrap_err();
            let (message, hint) = explained(panic.downcast_ref::<String>().unwrap()).unwrap();
            assert_eq!(message, "cannot write");
            assert!(hint.contains(says), "{code}: {hint}");
        }
        assert_eq!(explained("index out of bounds"), None);
        assert_eq!(explained("no such option\n  hint: did you mean another one?"), None);
    }

    #[test]
    fn only_a_failure_below_a_directory_names_it() {
        let all = ["/a", "/ab/", "b"].map(PathBuf::from);
        let failed = |file, hint| failed_directory(&format!("write {file}: no{HINT}{hint}"), &all);
        assert_eq!(failed("/ab/wal/1", BROKEN), Some(&all[1]));
        assert_eq!(failed("/a/b/1", READ_ONLY), Some(&all[0]));
        assert_eq!(failed("b", BROKEN), Some(&all[2]));
        assert_eq!(failed("/data/a/b/1", BROKEN), None);
        assert_eq!(failed("/a/wal/1", FULL), None);
    }
}
