//! Writes the events of [`net::audit`] as JSON lines, on a thread of its own.
//!
//! No request waits for the file. Each kind of event has its own rate and its own queue, which
//! `shares.rs` divides among the sources. What exceeds them or cannot be written is counted in a later
//! line. The lines are ASCII. The lock of the state is never held during I/O.

mod shares;

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{mpsc, Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use net::audit::{self, json, Event, Kind, Sink, Status, Value};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use crate::failure::{Exit, Failure};
use shares::{Shares, Source};

const SECOND: Duration = Duration::from_secs(1);
/// Nothing is synced, so a write that takes this long is not merely waiting for a busy disk.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// The way to the thread of the process's audit log.
static INSTALLED: OnceLock<mpsc::Sender<Message>> = OnceLock::new();

#[derive(Clone)]
pub(crate) struct AuditLog {
    messages: mpsc::Sender<Message>,
    shared: Shared,
}

#[derive(Clone, Default)]
struct Shared(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    shares: [Shares; Kind::ALL.len()],
    /// When the present call to the file has begun.
    busy_since: Option<Instant>,
    /// Of the last write.
    write_error: Option<String>,
    /// Of the last rotation. The lines still go to the previous file, which may be deleted.
    open_error: Option<String>,
}

enum Message {
    Line(Kind, Source, String),
    Reopen,
    Flush(mpsc::Sender<()>),
}

impl AuditLog {
    /// Without a file, the lines go to standard error.
    pub(crate) fn start(file: Option<PathBuf>) -> io::Result<AuditLog> {
        let (out, (messages, received)) = (open(file.as_deref())?, mpsc::channel());
        let log = AuditLog { messages, shared: Shared::default() };
        let is_cut = ends_within_line(file.as_deref());
        let writer = LineWriter { file, out, is_cut, shared: log.shared.clone() };
        std::thread::Builder::new().name("audit".into()).spawn(move || writer.run(&received))?;
        Ok(log)
    }

    /// Makes this the audit log of the process.
    pub(crate) fn install(&self) {
        let _ = INSTALLED.set(self.messages.clone());
        audit::install(Box::new(self.clone()));
    }

    /// For the rotation of the file.
    pub(crate) fn reopen(&self) {
        let _ = self.messages.send(Message::Reopen);
    }

    /// Waits up to a second for the lines that are queued.
    pub(crate) fn flush(&self) {
        await_written(&self.messages);
        let lost: u64 = self.shared.lock().shares.iter().map(|it| it.unreported.count).sum();
        if lost > 0 {
            tracing::error!("the audit log lacks {lost} events, and no line in it says so");
        }
    }
}

/// Waits up to a second for the lines that the process's audit log has queued. It takes no lock, so the
/// panic hook can call it.
pub(crate) fn await_queued() {
    if let Some(messages) = INSTALLED.get() {
        await_written(messages);
    }
}

fn await_written(messages: &mpsc::Sender<Message>) {
    let (done, waiting) = mpsc::channel();
    let _ = messages.send(Message::Flush(done));
    let _ = waiting.recv_timeout(SECOND);
}

impl Sink for AuditLog {
    fn record(&self, kind: Kind, event: Event) {
        let source = Source::of(&event);
        if !self.shared.lock().shares[kind as usize].admit(&source) {
            return;
        }
        let line = line(kind.name(), audit::fields(event));
        if self.shared.lock().shares[kind as usize].enqueue(&source, line.len()) {
            let _ = self.messages.send(Message::Line(kind, source, line));
        }
    }

    fn status(&self) -> Status {
        let state = self.shared.lock();
        let hangs = state.busy_since.filter(|since| since.elapsed() >= HANGS_AFTER);
        let unopened = |error| format!("audit_log_file cannot be opened again: {error}");
        Status {
            failure: hangs
                .map(|_| "its file does not respond".to_owned())
                .or_else(|| state.write_error.clone())
                .or_else(|| state.open_error.as_ref().map(unopened)),
            dropped: state.shares.each_ref().map(|it| it.dropped_total),
        }
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no thread panics while it holds the state")
    }

    /// Lets [`Sink::status`] see a call that hangs.
    fn watch<T>(&self, call: impl FnOnce() -> T) -> T {
        self.lock().busy_since = Some(Instant::now());
        let result = call();
        self.lock().busy_since = None;
        result
    }
}

struct LineWriter {
    file: Option<PathBuf>,
    out: Box<dyn Write + Send>,
    /// A failed write, also of an earlier process, may have left a part of its line.
    is_cut: bool,
    shared: Shared,
}

impl LineWriter {
    fn run(mut self, messages: &mpsc::Receiver<Message>) {
        let mut due = Instant::now() + SECOND;
        loop {
            match messages.recv_timeout(due.saturating_duration_since(Instant::now())) {
                Ok(Message::Line(kind, source, line)) => {
                    let is_written = self.put(&line);
                    self.shared.lock().shares[kind as usize].dequeue(
                        &source,
                        line.len(),
                        is_written,
                    );
                }
                Ok(Message::Reopen) => self.reopen(),
                Ok(Message::Flush(_done)) => self.count_second(),
                Err(mpsc::RecvTimeoutError::Timeout) => {}
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if Instant::now() >= due {
                due = Instant::now() + SECOND;
                self.count_second();
            }
        }
    }

    /// A failed write leaves a count to report, so this also finds out when the file works again.
    fn count_second(&mut self) {
        if self.shared.lock().open_error.is_some() {
            self.reopen();
        }
        for kind in Kind::ALL {
            let dropped = {
                let shares = &mut self.shared.lock().shares[kind as usize];
                shares.pass_second();
                shares.unreported.clone()
            };
            let details = json!({ "event": kind.name(), "count": dropped.count, "sources": dropped.by_source });
            if dropped.count > 0 && self.put(&line("dropped", json!({ "details": details }))) {
                self.shared.lock().shares[kind as usize].note_reported(&dropped);
            }
        }
    }

    fn reopen(&mut self) {
        let opened = self.shared.watch(|| open(self.file.as_deref()).map(|out| self.out = out));
        let error = opened.err().map(|it| it.to_string());
        let before = std::mem::replace(&mut self.shared.lock().open_error, error.clone());
        if let (Some(error), None) = (error, before) {
            tracing::warn!("audit_log_file cannot be opened again: {error}");
        }
    }

    fn put(&mut self, line: &str) -> bool {
        let has_failed = self.shared.lock().write_error.is_some();
        let written = self.shared.watch(|| {
            let start = if self.is_cut { self.out.write_all(b"\n") } else { Ok(()) };
            start.and_then(|()| self.out.write_all(line.as_bytes()))
        });
        self.is_cut = written.is_err();
        self.shared.lock().write_error = written.as_ref().err().map(ToString::to_string);
        if let (Err(error), false) = (&written, has_failed) {
            tracing::error!(
                "the audit log cannot be written, so its events are only counted: {error}"
            );
        }
        written.is_ok()
    }
}

/// Fails if the file cannot be opened, or has no directory. It creates nothing.
pub(crate) fn check(path: &Path) -> Result<(), Failure> {
    match OpenOptions::new().append(true).open(path) {
        Err(error)
            if error.kind() != io::ErrorKind::NotFound || !path.with_file_name(".").is_dir() =>
        {
            let failure =
                Failure::new(Exit::Usage, format!("audit_log_file {}: {error}", path.display()));
            Err(failure.hint("name a file in a directory that this user can write to"))
        }
        _ => Ok(()),
    }
}

fn open(file: Option<&Path>) -> io::Result<Box<dyn Write + Send>> {
    Ok(match file {
        Some(path) => {
            Box::new(OpenOptions::new().append(true).create(true).mode(0o600).open(path)?)
        }
        None => Box::new(io::stderr()),
    })
}

fn ends_within_line(file: Option<&Path>) -> bool {
    let last = |path: &Path| {
        let (mut byte, end) = ([0], path.metadata().ok().filter(|it| it.is_file())?.len());
        std::fs::File::open(path).ok()?.read_exact_at(&mut byte, end.checked_sub(1)?).ok()?;
        Some(byte)
    };
    file.and_then(last).is_some_and(|byte| byte != *b"\n")
}

/// JSON itself would keep the characters that control a terminal, or reverse its text.
fn line(kind: &str, mut event: Value) -> String {
    let mut time = String::new();
    let _ = SystemTime.format_time(&mut Writer::new(&mut time));
    (event["time"], event["event"]) = (time.into(), kind.into());
    let mut line = String::new();
    for unit in event.to_string().encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => line.push(byte.into()),
            _ => line += &format!("\\u{unit:04x}"),
        }
    }
    line + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn by(user: &str) -> Event {
        Event { principal: Some(user.into()), ..Event::default() }
    }

    fn await_failure(log: &AuditLog, word: Option<&str>) {
        let until = Instant::now() + 10 * HANGS_AFTER;
        while log.status().failure.map(|it| word.is_some_and(|word| it.contains(word)))
            != word.map(|_| true)
        {
            assert!(Instant::now() < until, "expected {word:?}: {:?}", log.status());
            std::thread::sleep(SECOND / 50);
        }
    }

    #[test]
    fn a_flood_is_counted_and_displaces_no_other_kind_or_user() {
        let (file, name) = (tempfile::NamedTempFile::new().unwrap(), "a\n\u{9b}\u{202e}😀\"");
        let (log, flood) =
            (AuditLog::start(Some(file.path().into())).unwrap(), 2 * shares::BURST as u64);
        (0..flood).for_each(|_| log.record(Kind::Denial, by("tenant")));
        log.record(Kind::Change, by("tenant").on("topic", name));
        log.record(Kind::Denial, by("admin"));
        let (done, waiting) = mpsc::channel();
        log.messages.send(Message::Flush(done)).unwrap();
        waiting.recv().unwrap_err();
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert!(text.is_ascii());
        let lines =
            Vec::from_iter(text.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
        assert!(lines.iter().any(|it| it["event"] == "change" && it["resource"] == name));
        assert!(lines.iter().any(|it| it["principal"] == "admin"));
        let sum = |path| lines.iter().filter_map(|it| it.pointer(path)?.as_u64()).sum::<u64>();
        let (dropped, written) =
            (sum("/details/count"), lines.iter().filter(|it| it["principal"] == "tenant"));
        assert!(dropped > 0 && dropped == sum("/details/sources/tenant"));
        assert_eq!(written.count() as u64 + dropped, flood + 1);
        assert_eq!(log.status().dropped[Kind::Denial as usize], dropped);
    }

    #[test]
    fn a_file_that_is_full_or_missing_is_a_failure_until_it_works_again() {
        let directory = tempfile::tempdir().unwrap();
        let (logs, file) = (directory.path().join("logs"), directory.path().join("logs/audit"));
        std::fs::create_dir(&logs).unwrap();
        std::os::unix::fs::symlink("/dev/full", &file).unwrap();
        let log = AuditLog::start(Some(file.clone())).unwrap();
        log.record(Kind::Change, by("admin"));
        await_failure(&log, Some("No space"));
        std::fs::remove_file(&file).unwrap();
        log.reopen();
        await_failure(&log, None);
        std::fs::remove_dir_all(&logs).unwrap();
        log.reopen();
        await_failure(&log, Some("cannot be opened"));
        std::fs::create_dir(&logs).unwrap();
        await_failure(&log, None);
    }

    #[test]
    fn a_line_that_an_earlier_process_has_cut_swallows_no_event() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "{\"act").unwrap();
        let log = AuditLog::start(Some(file.path().into())).unwrap();
        log.record(Kind::Change, by("admin"));
        let (done, waiting) = mpsc::channel();
        log.messages.send(Message::Flush(done)).unwrap();
        waiting.recv().unwrap_err();
        let text = std::fs::read_to_string(&file).unwrap();
        let event: Value = serde_json::from_str(text.lines().nth(1).unwrap()).unwrap();
        assert_eq!(event["principal"], "admin");
    }

    #[test]
    fn a_write_that_hangs_is_a_failure() {
        let ((mut reader, pipe), (messages, received)) = (io::pipe().unwrap(), mpsc::channel());
        let log = AuditLog { messages, shared: Shared::default() };
        let writer = LineWriter {
            file: None,
            out: Box::new(pipe),
            is_cut: false,
            shared: log.shared.clone(),
        };
        std::thread::spawn(move || writer.run(&received));
        // That is more than a pipe holds.
        (0..3000).for_each(|_| log.record(Kind::Change, by(&"a".repeat(500))));
        await_failure(&log, Some("does not respond"));
        std::thread::spawn(move || io::copy(&mut reader, &mut io::sink()));
        await_failure(&log, None);
    }
}
