//! Writes the events of [`net::audit`] as JSON lines, on a thread of its own.
//!
//! No request waits for the file. Each kind of event has its own rate and its own queue, and what
//! exceeds them or cannot be written is counted in a later line. The lines are ASCII.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{mpsc, Arc};
use std::time::{Duration, Instant};

use net::audit::{json, Kind, Sink, Value};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

use crate::failure::{Exit, Failure};

/// Of each kind. One request can make thousands of changes, and all clients log in after a restart.
const BURST: u64 = 20_000;
const PER_SECOND: u64 = 500;
const QUEUED_MAX_BYTES: u64 = 8 << 20;
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub struct AuditLog {
    messages: mpsc::Sender<Message>,
    counts: Arc<[Counts; Kind::ALL.len()]>,
}

#[derive(Default)]
struct Counts {
    /// Of the burst.
    used: AtomicU64,
    queued_bytes: AtomicU64,
    dropped: AtomicU64,
}

enum Message {
    Line(Kind, String),
    Reopen,
    Flush(mpsc::Sender<()>),
}

impl AuditLog {
    /// Without a file, the lines go to standard error.
    pub fn start(file: Option<PathBuf>) -> io::Result<AuditLog> {
        let (out, (messages, received)) = (open(file.as_deref())?, mpsc::channel());
        let log = AuditLog { messages, counts: Arc::default() };
        let writer = LineWriter { file, out, counts: log.counts.clone(), has_failed: false };
        std::thread::Builder::new().name("audit".into()).spawn(move || writer.run(&received))?;
        Ok(log)
    }

    /// For the rotation of the file.
    pub fn reopen(&self) {
        let _ = self.messages.send(Message::Reopen);
    }

    /// Waits up to a second for the lines that are queued.
    pub fn flush(&self) {
        let (done, waiting) = mpsc::channel();
        let _ = self.messages.send(Message::Flush(done));
        let _ = waiting.recv_timeout(SECOND);
    }
}

impl Sink for AuditLog {
    fn admits(&self, kind: Kind) -> bool {
        let Counts { used, queued_bytes, dropped } = &self.counts[kind as usize];
        let is_admitted = queued_bytes.load(Relaxed) < QUEUED_MAX_BYTES
            && used.fetch_update(Relaxed, Relaxed, |it| (it < BURST).then_some(it + 1)).is_ok();
        dropped.fetch_add((!is_admitted).into(), Relaxed);
        is_admitted
    }

    fn write(&self, kind: Kind, event: Value) {
        let line = line(kind.name(), event);
        self.counts[kind as usize].queued_bytes.fetch_add(line.len() as u64, Relaxed);
        let _ = self.messages.send(Message::Line(kind, line));
    }
}

struct LineWriter {
    file: Option<PathBuf>,
    out: Box<dyn Write + Send>,
    counts: Arc<[Counts; Kind::ALL.len()]>,
    /// The last write has failed, and may have left a part of its line.
    has_failed: bool,
}

impl LineWriter {
    fn run(mut self, messages: &mpsc::Receiver<Message>) {
        let mut due = Instant::now() + SECOND;
        loop {
            match messages.recv_timeout(due.saturating_duration_since(Instant::now())) {
                Ok(Message::Line(kind, line)) => {
                    let is_lost = !self.put(&line);
                    self.counts[kind as usize].queued_bytes.fetch_sub(line.len() as u64, Relaxed);
                    self.counts[kind as usize].dropped.fetch_add(is_lost.into(), Relaxed);
                }
                Ok(Message::Reopen) => match open(self.file.as_deref()) {
                    Ok(out) => self.out = out,
                    Err(error) => tracing::warn!("audit_log_file cannot be opened again: {error}"),
                },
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

    fn count_second(&mut self) {
        for (kind, counts) in Kind::ALL.into_iter().zip(self.counts.clone().iter()) {
            let _ = counts
                .used
                .fetch_update(Relaxed, Relaxed, |it| Some(it.saturating_sub(PER_SECOND)));
            let count = counts.dropped.load(Relaxed);
            if count > 0
                && self.put(&line(
                    "dropped",
                    json!({ "details": { "event": kind.name(), "count": count } }),
                ))
            {
                counts.dropped.fetch_sub(count, Relaxed);
            }
        }
    }

    fn put(&mut self, line: &str) -> bool {
        let start = if self.has_failed { self.out.write_all(b"\n") } else { Ok(()) };
        let written = start.and_then(|()| self.out.write_all(line.as_bytes()));
        if let (Err(error), false) = (&written, self.has_failed) {
            tracing::error!(
                "the audit log cannot be written, so its events are only counted: {error}"
            );
        }
        self.has_failed = written.is_err();
        written.is_ok()
    }
}

/// Fails if the file cannot be opened, or has no directory. It creates nothing.
pub fn check(path: &Path) -> Result<(), Failure> {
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

    #[test]
    fn a_flood_is_counted_and_displaces_no_other_kind() {
        let (file, name) = (tempfile::NamedTempFile::new().unwrap(), "a\n\u{9b}\u{202e}😀\"");
        let log = AuditLog::start(Some(file.path().into())).unwrap();
        let admitted = (0..3 * BURST).filter(|_| log.admits(Kind::Denial)).count() as u64;
        assert!((BURST..2 * BURST).contains(&admitted) && log.admits(Kind::Change));
        log.write(Kind::Change, json!({ "resource": name }));
        log.flush();
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert!(text.is_ascii());
        let lines =
            Vec::from_iter(text.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()));
        assert!(lines.iter().any(|it| it["event"] == "change" && it["resource"] == name));
        let dropped: u64 = lines.iter().filter_map(|it| it["details"]["count"].as_u64()).sum();
        assert_eq!(admitted + dropped, 3 * BURST);
    }
}
