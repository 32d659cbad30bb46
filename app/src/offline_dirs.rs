//! Decides which of `more_data_dirs` a start leaves out, and restarts the broker without one that has failed.
//!
//! After a failed write, nothing that the process believes about that disk holds, so it is replaced by a new
//! one with the same process id, which recovers as after a crash. `wal::offline` keeps the data consistent.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{mpsc, OnceLock};

use wal::directories::MARK_FILE;
use wal::offline::{OFFLINE_DIRECTORY, REPLACE_FILE};

use crate::config::Config;
use crate::failure::{Exit, Failure};

/// Tells the next process which directories have failed. Commas separate them, as in the settings.
const FAILED_VARIABLE: &str = "_CHRONIK_FAILED_DATA_DIRS";
/// And which `data_dir` it must find.
const DATA_DIR_VARIABLE: &str = "_CHRONIK_RESTARTED_DATA_DIR";
const PROBE_FILE: &str = ".probe";
/// EIO, ENXIO, ENODEV and EUCLEAN.
const DEVICE_ERRORS: [i32; 4] = [5, 6, 19, 117];

/// The directories in use, and the way to the thread that restarts the broker.
static RESTARTER: OnceLock<(Vec<PathBuf>, mpsc::Sender<PathBuf>)> = OnceLock::new();

/// Whether this process has replaced one with a failed directory.
pub(crate) fn is_restart() -> bool {
    std::env::var_os(FAILED_VARIABLE).is_some()
}

/// A restart reads the configuration again, which may have changed or may have come from a pipe. With another
/// `data_dir`, the process would become a new node.
pub(crate) fn check_restart(config: &Config) -> Result<(), Failure> {
    match std::env::var_os(DATA_DIR_VARIABLE).map(PathBuf::from) {
        Some(before) if before != config.broker.data_dir => {
            let message = format!(
                "the broker cannot restart itself, because its configuration no longer names the data directory {}",
                before.display()
            );
            Err(Failure::new(Exit::Failed, message)
                .hint("start it again, with the failed directory in offline_data_dirs"))
        }
        _ => Ok(()),
    }
}

/// Whether the node has last run without one of its directories.
pub(crate) fn is_degraded(config: &Config) -> bool {
    offline_count(config) > 0
}

/// The number of those directories.
pub(crate) fn offline_count(config: &Config) -> usize {
    let substitutes =
        fs::read_dir(config.broker.data_dir.join(OFFLINE_DIRECTORY)).into_iter().flatten();
    substitutes.flatten().filter(|entry| entry.path().is_dir()).count()
}

/// How a directory is tested.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Probe {
    Read,
    Write,
}

/// Moves the directories that cannot be used from `more_data_dirs` to `offline_data_dirs`.
pub(crate) fn leave_out_unusable(config: &mut Config, how: Probe) {
    let failed = std::env::var(FAILED_VARIABLE).unwrap_or_default();
    let is_degraded = is_degraded(config);
    for path in &config.broker.offline_data_dirs {
        tracing::error!("{} is offline, because offline_data_dirs names it", path.display());
    }
    if !config.broker.data_dir.join(bootstrap::IDENTITY_FILE).exists() {
        return;
    }
    let has_failed = |path: &Path| failed.split(',').any(|it| Path::new(it) == path);
    let probed = std::mem::take(&mut config.broker.more_data_dirs).into_iter().map(|path| {
        let error = match has_failed(&path) {
            true => Some(io::Error::other("a write to it has failed")),
            false => probe(&path, how).err(),
        };
        (path, error)
    });
    let probed = Vec::from_iter(probed);
    let unusable = probed.iter().filter(|(_, error)| error.is_some()).count();
    let were_all_offline =
        unusable + config.broker.offline_data_dirs.len() <= offline_count(config);
    for (path, error) in probed {
        let error =
            error.filter(|it| has_failed(&path) || is_obstacle(it, is_degraded, were_all_offline));
        let reason = error.map(|error| crate::directory::explained(&error, &path.join(MARK_FILE)));
        match reason {
            Some(reason) => {
                tracing::error!("the data directory {} is offline: {reason}", path.display());
                config.broker.offline_data_dirs.push(path);
            }
            None => config.broker.more_data_dirs.push(path),
        }
    }
}

/// Unless a directory is offline already, only a faulty device counts. A directory that is merely missing or
/// read-only stops the start, because a mistake is the likelier cause. A denied access takes no additional directory offline.
fn is_obstacle(error: &io::Error, is_degraded: bool, were_all_offline: bool) -> bool {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => false,
        ErrorKind::PermissionDenied => were_all_offline,
        _ => is_degraded || error.raw_os_error().is_some_and(|it| DEVICE_ERRORS.contains(&it)),
    }
}

fn probe(path: &Path, how: Probe) -> io::Result<()> {
    path.metadata()?;
    match fs::read(path.join(MARK_FILE)) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Err(_) if !path.join(REPLACE_FILE).exists() => {
            return Err(io::Error::other(format!(
                "it lacks this node's data. Mount its disk; if this is a new disk, create the empty file \
                 `{REPLACE_FILE}` there"
            )));
        }
        _ => {}
    }
    if how == Probe::Read {
        return rt::is_writable(path).then_some(()).ok_or(ErrorKind::PermissionDenied.into());
    }
    let mut file = File::create(path.join(PROBE_FILE))?;
    let written = file.write_all(b"probe").and_then(|()| file.sync_all());
    written.and(fs::remove_file(path.join(PROBE_FILE)))
}

/// Starts the thread that restarts the broker. A shard cannot do that, because the new process would inherit its
/// single CPU. A broker that `is_stopping` aborts instead.
pub(crate) fn prepare_restart(
    config: &Config,
    is_stopping: impl Fn() -> bool + Send + 'static,
) -> io::Result<()> {
    if config.broker.more_data_dirs.is_empty() {
        return Ok(());
    }
    let (sender, receiver) = mpsc::channel::<PathBuf>();
    let (data_dir, offline) =
        (config.broker.data_dir.clone(), config.broker.offline_data_dirs.clone());
    std::thread::Builder::new().name("restarter".to_owned()).spawn(move || {
        let Ok(failed) = receiver.recv() else { return };
        crate::end_log(false);
        // The new process would not know of a signal that has come during that wait.
        if !is_stopping() {
            let error = restart(&data_dir, offline.iter().chain([&failed]));
            crate::complain(&format!("error: the broker cannot restart itself: {error}\n"));
        }
        crate::abort();
    })?;
    let _ = RESTARTER.set((config.broker.more_data_dirs.clone(), sender));
    Ok(())
}

/// Returns only if it fails.
fn restart<'a>(data_dir: &Path, offline: impl Iterator<Item = &'a PathBuf>) -> io::Error {
    let offline: Vec<String> = offline.map(|path| path.display().to_string()).collect();
    let mut arguments = std::env::args_os();
    // The path gives the process its name, but an upgrade may have replaced the file.
    let program = std::env::current_exe().ok().filter(|path| path.exists());
    let mut command = Command::new(program.unwrap_or_else(|| "/proc/self/exe".into()));
    command.arg0(arguments.next().unwrap_or_default()).args(arguments);
    command.env(DATA_DIR_VARIABLE, data_dir).env(FAILED_VARIABLE, offline.join(",")).exec()
}

/// Never returns if this panic reports the failure of a directory that the broker can do without.
pub(crate) fn restart_if_dispensable(panic: &str, message: &str) {
    let Some((in_use, restarter)) = RESTARTER.get() else { return };
    let Some(failed) = shards::disk_failure::failed_directory(panic, in_use) else { return };
    crate::complain(&format!(
        "error: {message}\n  the broker restarts without the data directory {}\n",
        failed.display()
    ));
    if restarter.send(failed.clone()).is_ok() {
        loop {
            std::thread::park();
        }
    }
}
