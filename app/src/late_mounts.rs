//! Waits for data directories whose disks are mounted after the broker has started.
//!
//! No init system can order the broker after those mounts, because only the configuration names them. Without the wait,
//! the broker would exit for good, leave a disk out, or begin as an empty node below the mount point. Changes nothing.
//!
//! Every start waits for a mount that `/etc/fstab` lists. A systemd service also waits for a directory that merely looks
//! absent. Elsewhere that is more likely a mistake, which the usual checks report at once.

use std::io::{ErrorKind, IsTerminal};
use std::path::Path;
use std::time::{Duration, Instant};

use cloud::Backend;
use wal::directories::MARK_FILE;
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
pub(crate) fn wait(config: &Config) -> Result<bool, Failure> {
    if offline_dirs::is_restart() {
        return Ok(false);
    }
    let is_service = is_own_service();
    let (began, mut logged) = (Instant::now(), None);
    loop {
        let mut awaited = absent(config);
        awaited.retain(|path| is_service || pending_mount(path).is_some());
        awaited.extend(absent_bucket(config));
        let Some(&path) = awaited.first() else { return Ok(logged.is_some()) };
        if began.elapsed() >= WAIT_MAX {
            return give_up(config, &awaited).map(|()| true);
        }
        if logged.replace(path) != Some(path) {
            let denial = rt::explain_denial(path).filter(|_| !rt::is_writable(path));
            crate::complain(&format!(
                "warning: waiting up to {} s for the disk of {} to be mounted{}\n",
                WAIT_MAX.as_secs(),
                describe(config, path),
                denial.map(|it| format!("; {it}")).unwrap_or_default()
            ));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Shells and CI jobs inherit the variables of a unit. Only systemd 248 and later names the process.
fn is_own_service() -> bool {
    let is_inherited = std::env::var("SYSTEMD_EXEC_PID")
        .is_ok_and(|it| it != std::process::id().to_string())
        || std::io::stderr().is_terminal();
    is_systemd_service() && !is_inherited
}

fn describe(config: &Config, path: &Path) -> String {
    let kind = if config.data_dirs().any(|it| it == path) { "data" } else { "backup" };
    format!("the {kind} directory {}", path.display())
}

/// A mount in `/etc/fstab` may still come, so the exit code is one after which the unit restarts.
fn give_up(config: &Config, awaited: &[&Path]) -> Result<(), Failure> {
    let pending = awaited.iter().find_map(|path| Some((path, pending_mount(path)?)));
    let Some((path, point)) = pending.filter(|_| !offline_dirs::is_degraded(config)) else {
        return Ok(());
    };
    let message = format!(
        "{} is below {}, which /etc/fstab lists but is not mounted",
        describe(config, path),
        point.display()
    );
    Err(Failure::new(Exit::Failed, message).hint(
        "mount it, or remove it from /etc/fstab. If a disk of more_data_dirs has failed, name its \
         directory in offline_data_dirs",
    ))
}

/// The data directories that look as if their disks were not mounted.
fn absent(config: &Config) -> Vec<&Path> {
    let (first, more) = (config.broker.data_dir.as_path(), &config.broker.more_data_dirs);
    let is_unusable = |path: &Path| !rt::is_writable(path) || pending_mount(path).is_some();
    let mut absent = Vec::new();
    if !holds_data(first).unwrap_or(false)
        && (is_unusable(first) || more.iter().any(|path| path.join(MARK_FILE).exists()))
    {
        absent.push(first);
    }
    let layout = std::fs::read(first.join(LAYOUT_FILE)).ok().and_then(|it| Layout::parse(&it).ok());
    let offline = offline_dirs::offline_count(config).max(config.broker.offline_data_dirs.len());
    let needed = layout.map_or(0, |it| usize::from(it.directories)).saturating_sub(1 + offline);
    let empty = Vec::from_iter(more.iter().map(|it| it.as_path()).filter(|it| lacks_data(it)));
    // While the node has all that it last ran with, the others are new or offline.
    let lacks_one = more.len() - empty.len() < needed;
    if lacks_one || !offline_dirs::is_degraded(config) {
        let (unusable, usable): (Vec<&Path>, Vec<&Path>) =
            empty.into_iter().partition(|path| !path.is_dir() || is_unusable(path));
        absent.extend(unusable);
        absent.extend(usable.into_iter().filter(|_| lacks_one));
    }
    absent
}

/// A new node would take an empty mount point for a bucket without a backup, and serve clients instead of waiting for
/// a restore. A node with data knows where its restore points should be, and runs without them.
fn absent_bucket(config: &Config) -> Option<&Path> {
    let location = &config.object_store.location;
    let path = location.path.as_deref().filter(|_| location.backend == Backend::Local)?;
    let is_new = !holds_data(&config.broker.data_dir).unwrap_or(true);
    (is_new && pending_mount(path).is_some()).then_some(path)
}

/// False for a faulty device, which is mounted.
fn lacks_data(path: &Path) -> bool {
    [MARK_FILE, REPLACE_FILE].iter().all(|name| {
        let kind = path.join(name).metadata().err().map(|error| error.kind());
        matches!(kind, Some(ErrorKind::NotFound | ErrorKind::PermissionDenied))
    })
}
