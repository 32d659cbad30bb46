//! Waits for the writes of a process that was killed.
//!
//! The kernel releases the file locks of a killed process at once, but does not wait for writes
//! that its io_uring has already submitted to the disk. They can complete after the next process
//! has started. The kernel counts such writes per file, and `fallocate` waits until a file has none
//! (on ext4 and XFS). Requests that had not reached the disk are harmless: kernel threads that
//! still execute one hold the process's lock, and all others are cancelled. docs/internals/storage.md, "The
//! data directory lock", has the measurement.

use std::fs::{self, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::path::Path;

/// Directories are nested less deeply than this. The limit ends the search if links form a cycle.
const DEPTH_MAX: u32 = 12;

/// Waits until no write of another process to the files below `directory` is in progress. The caller
/// has made sure that no process starts a new one.
///
/// Changes nothing except modification times. Skips files and directories that this user may not write
/// or search.
///
/// # Errors
/// If a directory cannot be read or a file cannot be opened.
pub fn wait_for_writes_below(directory: &Path) -> io::Result<()> {
    wait(directory, DEPTH_MAX)
}

fn wait(directory: &Path, depth: u32) -> io::Result<()> {
    let Some(entries) = unless_forbidden(fs::read_dir(directory))? else { return Ok(()) };
    for entry in entries {
        let path = entry?.path();
        // There can be very many hard links to a kept WAL file, and nothing writes through them.
        if path.extension().is_some_and(|it| it == "kept") {
            continue;
        }
        // Links are followed, because an operator may have moved a directory to another disk.
        let Some(kind) = unless_forbidden(fs::metadata(&path))? else { continue };
        if kind.is_dir() && depth > 0 {
            wait(&path, depth - 1)?;
        } else if kind.is_file() {
            let Some(file) = unless_forbidden(OpenOptions::new().write(true).open(&path))? else {
                continue;
            };
            // SAFETY: the descriptor is open, and the call takes no pointer.
            //
            // The first byte is allocated already or will be soon. The call returns an error only
            // after it has waited, or if the file system does not support it.
            unsafe { libc::fallocate(file.as_raw_fd(), libc::FALLOC_FL_KEEP_SIZE, 0, 1) };
        }
    }
    Ok(())
}

/// `None` for files of other users, such as `lost+found`, and for links without a target.
fn unless_forbidden<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::NotFound) => {
            Ok(None)
        }
        // A link to itself.
        Err(error) if error.raw_os_error() == Some(libc::ELOOP) => Ok(None),
        Err(error) => Err(error),
    }
}

// tests/broker/power.rs tests with a real disk that this function waits for delayed writes.
#[cfg(test)]
mod tests {
    use std::os::unix::fs::{symlink, MetadataExt};

    use super::*;

    #[test]
    fn files_keep_their_content_and_links_may_form_a_cycle() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        fs::create_dir_all(at("a/b")).unwrap();
        fs::write(at("a/b/full"), [7; 9000]).unwrap();
        fs::write(at("a/empty"), []).unwrap();
        symlink(at("a"), at("a/b/circle")).unwrap();
        symlink(at("nowhere"), at("a/lost")).unwrap();
        symlink(at("a/itself"), at("a/itself")).unwrap();
        let blocks = fs::metadata(at("a/b/full")).unwrap().blocks();
        wait_for_writes_below(directory.path()).unwrap();
        assert_eq!(fs::read(at("a/b/full")).unwrap(), [7; 9000]);
        assert_eq!(fs::metadata(at("a/b/full")).unwrap().blocks(), blocks);
        assert_eq!(fs::read(at("a/empty")).unwrap(), []);
    }
}
