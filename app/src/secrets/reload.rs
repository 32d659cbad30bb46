//! Reloads security files while the broker runs, and collects what an operator should know about them.
//!
//! A file is parsed completely before it replaces the old one, and only new connections use it. If it
//! is invalid, the old one stays, and the file is tried again each time. `config check`, the start and
//! a reload all show the same [`Reloader::warnings`]. Filled on the main thread, then runs on its own.

use std::collections::BTreeSet;
use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use security::Reloadable;

use super::port::Port;
use crate::input::text;

const RELOAD_EVERY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Reloader {
    pub(super) ports: Vec<Port>,
    /// Each returns whether it has loaded a changed file.
    others: Vec<Box<dyn FnMut() -> bool + Send>>,
    reports: Vec<Box<dyn Fn() -> Vec<String> + Send>>,
}

impl Reloader {
    /// Looks at the files every minute, and whenever something is sent to the result.
    pub(crate) fn start(mut self) -> io::Result<mpsc::Sender<()>> {
        let (sender, asked) = mpsc::channel();
        if !(self.ports.is_empty() && self.others.is_empty() && self.warnings().is_empty()) {
            std::thread::Builder::new().name("reload".into()).spawn(move || loop {
                match asked.recv_timeout(RELOAD_EVERY) {
                    Err(RecvTimeoutError::Disconnected) => break,
                    received => self.reload(received.is_ok()),
                }
            })?;
        }
        Ok(sender)
    }

    fn reload(&mut self, is_asked: bool) {
        let mut has_changed = false;
        self.ports.iter_mut().for_each(|port| has_changed |= port.reload());
        self.others.iter_mut().for_each(|reload| has_changed |= reload());
        if is_asked || has_changed {
            self.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        }
    }

    /// What is in use, and stays unread, has no effect or expires soon.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let mut all = super::findings::of_ports(&self.ports);
        all.extend(self.reports.iter().flat_map(|report| report()));
        let mut seen = BTreeSet::new();
        all.retain(|warning| seen.insert(warning.clone()));
        all
    }

    /// Adds to the warnings.
    pub(crate) fn report(&mut self, report: impl Fn() -> Vec<String> + Send + 'static) {
        self.reports.push(Box::new(report));
    }

    pub(crate) fn add(&mut self, mut reload: impl FnMut() + Send + 'static) {
        self.others.push(Box::new(move || {
            reload();
            false
        }));
    }

    pub(super) fn watch<T: Clone + Send + Sync + 'static>(
        &mut self,
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T, String> + Send + 'static,
    ) -> Result<Reloadable<T>, String> {
        let mut watched = Watched::new(files);
        let value = Reloadable::new(make()?);
        let shared = value.clone();
        self.others
            .push(Box::new(move || watched.reload(|| make().map(|new| shared.replace(new)))));
        Ok(value)
    }
}

/// Files that make one value together. Create it before that value, so that no change is missed.
pub(super) struct Watched {
    files: Vec<PathBuf>,
    loaded: Vec<Option<Vec<u8>>>,
}

impl Watched {
    pub(crate) fn new(files: Vec<PathBuf>) -> Watched {
        Watched { loaded: contents(&files), files }
    }

    /// Calls `load` if the files have changed since it last succeeded. Returns whether it has now.
    pub(crate) fn reload(&mut self, load: impl FnOnce() -> Result<(), String>) -> bool {
        let (before, found) = (stamps(&self.files), contents(&self.files));
        if found == self.loaded {
            return false;
        }
        if let Err(reason) = load() {
            tracing::warn!("the previous file stays in use: {reason}");
            return false;
        }
        // `load` reads the files again, and may have met a writer that has since restored this content.
        self.loaded = if stamps(&self.files) == before { found } else { Vec::new() };
        let names = Vec::from_iter(self.files.iter().map(|it| it.display().to_string()));
        tracing::info!("reloaded {}", names.join(" and "));
        true
    }
}

fn stamps(files: &[PathBuf]) -> Vec<Option<(u64, i64, i64)>> {
    let stamp = |it: Metadata| (it.ino(), it.ctime(), it.ctime_nsec());
    files.iter().map(|path| path.metadata().ok().map(stamp)).collect()
}

fn contents(files: &[PathBuf]) -> Vec<Option<Vec<u8>>> {
    files.iter().map(|path| text::binary(path).ok()).collect()
}
