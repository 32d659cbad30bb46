//! Keeps the last lines of a broker that does not stop cleanly, for the next bug report.
//!
//! The file is empty while the broker runs, and a clean stop removes it. A process that fails writes
//! its last lines there. So an empty file at the start means that the previous process was killed.
//! One that fails before it is ready also keeps the lines that it has found, since they may have the cause.
//! The broker never depends on the file: an error only costs the lines.

use std::fs::{self, File};
use std::io::{Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{mpsc, OnceLock};
use std::time::Duration;

use super::recent::{self, LINES_MAX, LINE_MAX_BYTES};

pub(crate) const FILE: &str = "last-run.log";
/// The disk may be the reason for the failure, and hang.
const SAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Between the lines of the first failure and those of the last start.
const SEPARATOR: &str = "A later start has failed too:";
const KILLED: &str =
    "The log from before the crash is missing: the process was killed, or could not save it.";

static WAS_READY: AtomicBool = AtomicBool::new(false);
static RUN: OnceLock<Run> = OnceLock::new();

struct Run {
    path: PathBuf,
    /// None if it could not be created.
    file: Option<File>,
    previous: Option<Vec<String>>,
}

/// Takes over the lines of the previous process. The data directory must be locked.
pub(crate) fn begin(data_dir: &Path) {
    let path = data_dir.join(FILE);
    let previous = read(&path);
    let _ = fs::remove_file(&path);
    let file = File::options().write(true).create_new(true).mode(0o600).open(&path).ok();
    RUN.get_or_init(|| Run { path, file, previous });
}

/// None if the previous process has stopped cleanly. No lines if it could not save them.
pub(crate) fn previous() -> Option<&'static [String]> {
    RUN.get()?.previous.as_deref()
}

pub(crate) fn read(path: &Path) -> Option<Vec<String>> {
    let mut bytes = Vec::new();
    let size_max = 2 * LINES_MAX * (LINE_MAX_BYTES + 1);
    File::open(path).ok()?.take(size_max as u64).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect())
}

pub(crate) fn note_ready() {
    WAS_READY.store(true, Relaxed);
}

fn text() -> String {
    let mut lines = Vec::new();
    if let Some(previous) = previous().filter(|_| !WAS_READY.load(Relaxed)) {
        lines.extend(previous.iter().take_while(|it| *it != SEPARATOR).cloned());
        lines.extend(previous.is_empty().then(|| KILLED.to_owned()));
        lines.push(SEPARATOR.to_owned());
    }
    lines.extend(recent::lines());
    lines.join("\n")
}

/// For a clean stop.
pub(crate) fn discard() {
    if let Some(run) = RUN.get() {
        let _ = fs::remove_file(&run.path);
    }
}

/// For a process that is about to fail. Only the first call writes, and each one waits for it.
pub(crate) fn save() {
    static SAVED: OnceLock<()> = OnceLock::new();
    let Some(mut file) = RUN.get().and_then(|run| run.file.as_ref()) else { return };
    let (done, waiting) = mpsc::channel();
    let write = move || {
        SAVED.get_or_init(|| _ = file.write_all(text().as_bytes()));
        let _ = done.send(());
    };
    if std::thread::Builder::new().name("last-run".into()).spawn(write).is_ok() {
        let _ = waiting.recv_timeout(SAVE_TIMEOUT);
    }
}
