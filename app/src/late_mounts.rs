//! Waits for data directories whose disks are mounted after systemd has started the broker.
//!
//! systemd cannot order the unit after those mounts, because only the configuration names them. Without the wait, the
//! broker would exit for good, leave a disk out, or begin as an empty node below the mount point. Changes nothing.

use std::io::{ErrorKind, IsTerminal};
use std::path::Path;
use std::time::{Duration, Instant};

use wal::folders::MARK_FILE;
use wal::layout::{Layout, LAYOUT_FILE};
use wal::offline::REPLACE_FILE;

use crate::config::data_dir::holds_data;
use crate::config::Config;
use crate::failure::{Exit, Failure};
use crate::host::{is_systemd_service, mounts::pending_mount};
use crate::offline_dirs;

const WAIT_MAX: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns when the directories are there, or when the usual checks are to report them. Says whether it has waited.
pub fn wait(config: &Config) -> Result<bool, Failure> {
    // Shells and CI jobs inherit the variables of a unit. Only systemd 248 and later names the process.
    let is_inherited = std::env::var("SYSTEMD_EXEC_PID")
        .is_ok_and(|it| it != std::process::id().to_string())
        || std::io::stderr().is_terminal();
    if !is_systemd_service() || is_inherited || offline_dirs::is_restart() {
        return Ok(false);
    }
    let (began, mut logged) = (Instant::now(), None);
    while let Some(path) = absent(config) {
        if began.elapsed() >= WAIT_MAX {
            return give_up(config, path).map(|()| true);
        }
        if logged.replace(path) != Some(path) {
            let denial = rt::explain_denial(path).filter(|_| !rt::is_writable(path));
            crate::complain(&format!(
                "warning: waiting up to {} s for the disk of the data directory {} to be mounted{}\n",
                WAIT_MAX.as_secs(),
                path.display(),
                denial.map(|it| format!("; {it}")).unwrap_or_default()
            ));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(logged.is_some())
}

/// A mount in `/etc/fstab` may still come, so the exit code is one after which the unit restarts.
fn give_up(config: &Config, path: &Path) -> Result<(), Failure> {
    let Some(point) = pending_mount(path).filter(|_| !offline_dirs::is_degraded(config)) else {
        return Ok(());
    };
    let (path, point) = (path.display(), point.display());
    let message = format!(
        "the data directory {path} is below {point}, which /etc/fstab lists but is not mounted"
    );
    Err(Failure::new(Exit::Failed, message).hint(
        "mount it, or remove it from /etc/fstab. If a disk of more_data_dirs has failed, name its \
         directory in offline_data_dirs",
    ))
}

/// The first data directory that looks as if its disk were not mounted.
fn absent(config: &Config) -> Option<&Path> {
    let (first, more) = (config.data_dir.as_path(), &config.more_data_dirs);
    let is_unusable = |path: &Path| !rt::is_writable(path) || pending_mount(path).is_some();
    if !holds_data(first).unwrap_or(false)
        && (is_unusable(first) || more.iter().any(|path| path.join(MARK_FILE).exists()))
    {
        return Some(first);
    }
    let layout = std::fs::read(first.join(LAYOUT_FILE)).ok().and_then(|it| Layout::parse(&it).ok());
    let offline = offline_dirs::offline_count(config).max(config.offline_data_dirs.len());
    let needed = layout.map_or(0, |it| usize::from(it.folders)).saturating_sub(1 + offline);
    let empty = Vec::from_iter(more.iter().map(|it| it.as_path()).filter(|it| lacks_data(it)));
    // While the node has all that it last ran with, the others are new or offline.
    let lacks_one = more.len() - empty.len() < needed;
    let is_degraded = offline_dirs::is_degraded(config);
    let unusable = empty.iter().find(|path| !path.is_dir() || is_unusable(path));
    unusable.filter(|_| lacks_one || !is_degraded).or(empty.first().filter(|_| lacks_one)).copied()
}

/// False for a faulty device, which is mounted.
fn lacks_data(path: &Path) -> bool {
    [MARK_FILE, REPLACE_FILE].iter().all(|name| {
        let kind = path.join(name).metadata().err().map(|error| error.kind());
        matches!(kind, Some(ErrorKind::NotFound | ErrorKind::PermissionDenied))
    })
}
