//! The lock on the data directory: only one process can use it at a time.
//!
//! There are two locks (`flock`): one on the directory itself, which deleting its files does not release,
//! and one on the file `lock` in it, for file systems that cannot lock directories. The kernel releases both
//! when the process ends, even if its last writes are still on their way to the disk; so the next owner
//! waits for those before it does anything else.
//! The text of the file names the owner; it remains when the process ends and proves nothing.

use std::fmt;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rt::uring;

use crate::additional_directories;
use crate::failure::{Exit, Failure};

/// Log filters of users name this target.
const LOG_TARGET: &str = "chronik_server::folder";

/// The name of the lock file in the data directory.
const LOCK_FILE: &str = "lock";
/// The longest text that is read from it; the text that is written is far shorter.
const OWNER_MAX_BYTES: u64 = 1024;
/// How long a start waits for the locks of a process that it cannot see running: a killed process holds
/// them while one of its threads waits for the disk.
const LOCKED_LIMIT: Duration = Duration::from_secs(10);
/// A start that has waited this long logs the reason.
const SILENT_LIMIT: Duration = Duration::from_millis(500);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The directory belongs to this process until this is dropped and all shards have ended.
#[derive(Debug)]
pub(crate) struct DataDirectory {
    _directory: Option<File>,
    _file: File,
}

impl DataDirectory {
    /// Creates the directory if it is missing, and locks it. Call this before shards are started.
    fn claim(path: &Path) -> Result<DataDirectory, Failure> {
        DataDirectory::claim_within(path, LOCKED_LIMIT)
    }

    /// Claims the data directory and the additional ones.
    pub(crate) fn claim_all(first: &Path, more: &[PathBuf]) -> Result<Vec<DataDirectory>, Failure> {
        additional_directories::check_places(first, more)?;
        [first]
            .into_iter()
            .chain(more.iter().map(PathBuf::as_path))
            .map(DataDirectory::claim)
            .collect()
    }

    /// Fails if no claim could succeed, and changes nothing. For a missing directory it only
    /// returns a warning, because systemd may create that before the start.
    pub(crate) fn check(path: &Path) -> Result<Option<Failure>, Failure> {
        let denied = |what| unusable(path, what, &ErrorKind::PermissionDenied.into());
        match fs::read_dir(path) {
            Ok(_) if rt::is_writable(path) && rt::is_writable(&path.join(LOCK_FILE)) => Ok(None),
            Ok(_) => Err(denied("cannot be written")),
            Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => {
                Ok((!rt::is_writable(path)).then(|| denied("cannot be created")))
            }
            Err(error) => Err(unusable(path, "cannot be opened", &error)),
        }
    }

    fn claim_within(path: &Path, limit: Duration) -> Result<DataDirectory, Failure> {
        let unusable = |(what, error)| unusable(path, what, &error);
        uring::create_dir(path).map_err(|error| unusable(("cannot be created", error)))?;
        let begin = Instant::now();
        let mut logged = false;
        loop {
            if let Some(claim) = DataDirectory::try_claim(path).map_err(unusable)? {
                let waited = wait_for_last_writes(path);
                waited.map_err(|error| unusable(("cannot be searched", error)))?;
                return Ok(claim);
            }
            let owner = Owner::of(path);
            if owner.runs() {
                let message = format!("data directory {} is in use by {owner}", path.display());
                return Err(Failure::new(Exit::DataDirectory, message)
                    .hint("stop that process, or name another directory with --data-dir"));
            }
            if begin.elapsed() >= limit {
                return Err(still_locked(path, &owner));
            }
            if begin.elapsed() >= SILENT_LIMIT && !std::mem::replace(&mut logged, true) {
                tracing::warn!(target: LOG_TARGET,
                    "the data directory is still locked by {owner}; waiting for that process to end"
                );
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// `None` if another process holds one of the locks.
    fn try_claim(path: &Path) -> Result<Option<DataDirectory>, (&'static str, io::Error)> {
        let directory = File::open(path).map_err(|error| ("cannot be opened", error))?;
        let directory = match directory.try_lock() {
            Ok(()) => Some(directory),
            Err(TryLockError::WouldBlock) => return Ok(None),
            // NFS can only lock files that are open for writing.
            Err(TryLockError::Error(_)) => None,
        };
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(path.join(LOCK_FILE));
        let file = file.map_err(|error| ("the lock file cannot be opened", error))?;
        let mut text = file.try_clone().map_err(|error| ("the lock file cannot be used", error))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Ok(None),
            Err(TryLockError::Error(error)) => return Err(("cannot be locked", error)),
        };
        text.set_len(0)
            .and_then(|()| text.write_all(Owner::this().as_bytes()))
            .map_err(|error| ("the lock file cannot be written", error))?;
        Ok(Some(DataDirectory { _directory: directory, _file: file }))
    }
}

fn unusable(path: &Path, what: &str, error: &io::Error) -> Failure {
    let reason = explained(error, &path.join(LOCK_FILE));
    Failure::new(
        Exit::DataDirectory,
        format!("data directory {}: {what}: {reason}", path.display()),
    )
    .hint(remedy(path, error.kind(), crate::host::is_systemd_service()))
}

/// An error of the standard library, with the owner of `path` if it reports a denied access.
pub(crate) fn explained(error: &io::Error, path: &Path) -> String {
    match rt::explain_denial(path).filter(|_| error.kind() == ErrorKind::PermissionDenied) {
        Some(denial) => format!("{error}; {denial}"),
        None => error.to_string(),
    }
}

/// What to do about a directory that cannot be claimed after an error of this kind.
pub(crate) fn remedy(path: &Path, kind: ErrorKind, is_service: bool) -> String {
    let path = path.display();
    match kind {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => shards::disk_failure::hint(kind).into(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem if is_service => format!(
            "give the directory to the user of the service: `install -d -m 700 -o chronik -g chronik \
             {path}`. The unit also hides /home and protects /usr and /etc; for a directory there, run \
             `systemctl edit chronik` and add `ProtectHome=read-only` and `ReadWritePaths={path}` \
             below [Service]"
        ),
        _ => "--data-dir names the directory; it must be writable by this user".into(),
    }
}

/// Waits for the last writes of a killed process, for as long as the disk takes, and says so.
fn wait_for_last_writes(path: &Path) -> io::Result<()> {
    let (sender, receiver) = mpsc::channel();
    let directory = path.to_owned();
    thread::spawn(move || sender.send(uring::wait_for_writes_below(&directory)));
    let waited = receiver.recv_timeout(SILENT_LIMIT).or_else(|_| {
        tracing::warn!(target: LOG_TARGET,
            "waiting until the disk has finished the last writes of the process that used the data \
             directory before"
        );
        receiver.recv()
    });
    waited.unwrap_or_else(|_| Err(io::Error::other("the search for unfinished writes panicked")))
}

/// The host name of this machine or container.
pub(crate) fn host_name() -> String {
    let name = fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().to_owned()
}

/// The text of the lock file; empty if the file was deleted.
struct Owner(String);

impl Owner {
    /// The text that this process writes.
    fn this() -> String {
        let (process, host, version) = (std::process::id(), host_name(), env!("CARGO_PKG_VERSION"));
        format!("process {process} on {host}, chronik-server {version}\n")
    }

    fn of(directory: &Path) -> Owner {
        let mut text = String::new();
        // Unreadable or half written: the text is only used for messages and to decide about waiting.
        let _ = File::open(directory.join(LOCK_FILE))
            .and_then(|file| file.take(OWNER_MAX_BYTES).read_to_string(&mut text));
        Owner(text.trim().to_owned())
    }

    /// Whether this process can see the owner running. Process ids are reused, and every container has
    /// its own, so the process must also have the same name as this one.
    fn runs(&self) -> bool {
        let number = self.0.strip_prefix("process ").and_then(|rest| rest.split(' ').next());
        let number = number.and_then(|number| number.parse::<u32>().ok());
        let other = number.filter(|number| *number != std::process::id());
        let name = |process: &str| {
            let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
            let (name, rest) = stat.split_once('(')?.1.rsplit_once(") ")?;
            // Not a zombie.
            (!rest.starts_with(['Z', 'X'])).then(|| name.to_owned())
        };
        other.is_some_and(|number| {
            let found = name(&number.to_string());
            found.is_some() && found == name("self")
        })
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.as_str() {
            "" => f.write_str("another process"),
            owner => f.write_str(owner),
        }
    }
}

/// The exit code is not that of an unusable data directory, because a later start may succeed:
/// `deploy/chronik.service` does not restart after that code.
fn still_locked(path: &Path, owner: &Owner) -> Failure {
    let detail = match owner.0.as_str() {
        "" => "the file `lock`, which names the owner, was deleted or is empty",
        _ => {
            "this process does not run here: either it runs in another container, or it has ended and \
             the disk has not finished its last writes"
        }
    };
    let message = format!("data directory {} is locked by {owner}", path.display());
    Failure::new(Exit::Failed, message)
        .detail(detail)
        .hint("stop the process that uses the directory, or wait for the disk, and start again")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(path: &Path) -> Failure {
        DataDirectory::claim_within(path, Duration::ZERO).unwrap_err()
    }

    #[test]
    fn a_directory_is_claimed_once_and_free_again_when_its_owner_is_gone() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("new/data");
        let claim = DataDirectory::claim(&path).unwrap();
        let owner = format!("locked by process {} on", std::process::id());
        assert!(refused(&path).message.contains(&owner), "{}", refused(&path));
        drop(claim);
        DataDirectory::claim(&path).unwrap();
    }

    #[test]
    fn deleting_the_lock_file_does_not_release_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let _claim = DataDirectory::claim(directory.path()).unwrap();
        fs::remove_file(directory.path().join(LOCK_FILE)).unwrap();
        assert!(refused(directory.path()).message.contains("locked by another process"));
        assert!(!directory.path().join(LOCK_FILE).exists(), "a refused start changes nothing");
    }

    #[test]
    fn an_owner_runs_if_its_process_has_our_name() {
        let runs = |number: u32| Owner(format!("process {number} on here, chronik-server")).runs();
        assert!(!runs(std::process::id()), "the first process of every container has the same id");
        assert!(!runs(1), "another program");
        assert!(!runs(u32::MAX));
        assert!(!Owner(String::new()).runs());
    }

    #[test]
    fn a_directory_that_cannot_be_made_is_named() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let refused = DataDirectory::claim(&file.path().join("data")).unwrap_err();
        assert_eq!(refused.exit, Exit::DataDirectory);
        assert!(refused.message.contains("cannot be created"), "{refused}");
    }
}
