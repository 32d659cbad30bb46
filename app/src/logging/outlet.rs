//! The way from a broker's threads to its standard error and standard output. Any thread.
//!
//! A write to either stream blocks for as long as its reader does not read, so only the thread `log`
//! makes one. The others queue their lines and never wait. A line is dropped, and counted, only if
//! its buffer is full or the write fails. Whatever ends or replaces the process calls [`flush`] first.
//!
//! Nothing here takes a lock or logs, so the panic hook can use it. The other commands never call
//! [`start`], and write directly.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{mpsc, OnceLock};
use std::time::{Duration, Instant};

use shards::shard::process::DroppedLines;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};

/// Of each [`Kind`]. A buffer that is not full takes a line of any length.
const BUFFER_BYTES: usize = 4 << 20;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
/// Standard error continues after this time if standard output is not read.
const STDOUT_TIMEOUT: Duration = Duration::from_secs(1);
/// Between two lines that report drops, while the buffers never become empty.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Between two attempts to write to a full stream that the parent process has made non-blocking.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);

static MESSAGES: OnceLock<mpsc::Sender<Message>> = OnceLock::new();
static BUFFERS: [Buffer; 4] = [const { Buffer::new() }; 4];

/// Each kind has its own buffer, so that a flood of one displaces no other.
#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Log,
    /// The log's target `audit`.
    Audit,
    /// The request log.
    Requests,
    /// What the process says outside the log, above all why it exits.
    Notice,
}

struct Buffer {
    queued_bytes: AtomicUsize,
    dropped_lines: AtomicU64,
}

impl Buffer {
    const fn new() -> Buffer {
        Buffer { queued_bytes: AtomicUsize::new(0), dropped_lines: AtomicU64::new(0) }
    }
}

enum Message {
    Stderr(Kind, Box<[u8]>),
    Stdout(String),
    /// The sender is dropped when all earlier messages have been written.
    Flush(mpsc::Sender<()>),
}

/// Starts the thread. Call this once, with the signals blocked.
pub(crate) fn start() -> io::Result<()> {
    let (messages, received) = mpsc::channel();
    let writer = LineWriter { reported: DroppedLines::default(), reported_at: Instant::now() };
    std::thread::Builder::new().name("log".into()).spawn(move || writer.run(&received))?;
    assert!(MESSAGES.set(messages).is_ok(), "the outlet is started once");
    Ok(())
}

/// Writes whole lines to standard error. No other thread's line comes between them.
pub(crate) fn write(kind: Kind, lines: &[u8]) {
    let Some(messages) = MESSAGES.get() else {
        let _ = io::stderr().write_all(lines);
        return;
    };
    let buffer = &BUFFERS[kind as usize];
    let reserve = |queued| (queued < BUFFER_BYTES).then_some(queued + lines.len());
    if buffer.queued_bytes.try_update(Relaxed, Relaxed, reserve).is_ok() {
        let _ = messages.send(Message::Stderr(kind, lines.into()));
    } else {
        buffer.dropped_lines.fetch_add(1, Relaxed);
    }
}

/// Writes the summary of a start to standard output, in its place among the lines of the log.
pub(crate) fn write_summary(text: String) {
    let messages = MESSAGES.get().expect("a broker has started the outlet");
    let _ = messages.send(Message::Stdout(text));
}

/// Waits for what is queued here and in the audit log, but no longer than [`FLUSH_TIMEOUT`].
pub(crate) fn flush() {
    let Some(messages) = MESSAGES.get() else { return };
    let deadline = Instant::now() + FLUSH_TIMEOUT;
    crate::audit_log::await_queued();
    let (done, waiting) = mpsc::channel();
    let _ = messages.send(Message::Flush(done));
    let _ = waiting.recv_timeout(deadline.saturating_duration_since(Instant::now()));
}

pub(crate) fn dropped() -> DroppedLines {
    let of = |kind: Kind| BUFFERS[kind as usize].dropped_lines.load(Relaxed);
    DroppedLines {
        main: of(Kind::Log) + of(Kind::Requests) + of(Kind::Notice),
        audit: of(Kind::Audit),
    }
}

struct LineWriter {
    /// The drops of which the log itself has told.
    reported: DroppedLines,
    reported_at: Instant,
}

impl LineWriter {
    fn run(mut self, messages: &mpsc::Receiver<Message>) {
        while let Ok(first) = messages.recv() {
            for message in std::iter::once(first).chain(messages.try_iter()) {
                self.take(message);
                if self.reported_at.elapsed() >= REPORT_INTERVAL {
                    self.report_drops();
                }
            }
            self.report_drops();
        }
    }

    fn take(&mut self, message: Message) {
        match message {
            Message::Stderr(kind, lines) => {
                let buffer = &BUFFERS[kind as usize];
                if write_stderr(&lines).is_err() {
                    buffer.dropped_lines.fetch_add(1, Relaxed);
                }
                buffer.queued_bytes.fetch_sub(lines.len(), Relaxed);
            }
            // A broker may be started without a standard output.
            Message::Stdout(text) => _ = write_stdout(text),
            Message::Flush(_done) => self.report_drops(),
        }
    }

    /// The line bypasses the filter and the buffers, which could both hide it.
    fn report_drops(&mut self) {
        let dropped = dropped();
        if dropped == self.reported {
            return;
        }
        let mut time = String::new();
        let _ = SystemTime.format_time(&mut Writer::new(&mut time));
        let line = format!(
            "{time}  WARN chronik_server: dropped {} log lines and {} audit lines, because standard \
             error did not accept them; check its reader\n",
            dropped.main - self.reported.main,
            dropped.audit - self.reported.audit
        );
        self.reported_at = Instant::now();
        if write_stderr(line.as_bytes()).is_ok() {
            self.reported = dropped;
        }
    }
}

/// The lock keeps the JSON lines of the audit log, which has its own thread, out of these.
fn write_stderr(lines: &[u8]) -> io::Result<()> {
    Blocking(io::stderr().lock()).write_all(lines)
}

/// The stream may have another reader than standard error, so the write gets its own thread. It also
/// gets its own descriptor, because the main thread takes the lock of `io::stdout()` before it exits.
fn write_stdout(text: String) -> io::Result<()> {
    let out = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let (done, waiting) = mpsc::channel();
    let write = move || _ = done.send(Blocking(out).write_all(text.as_bytes()));
    std::thread::Builder::new().name("summary".into()).spawn(write)?;
    waiting.recv_timeout(STDOUT_TIMEOUT).map_err(io::Error::other)?
}

/// Waits for space in a stream even if it is non-blocking.
struct Blocking<W>(W);

impl<W: Write> Write for Blocking<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.0.write(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    std::thread::sleep(RETRY_INTERVAL);
                }
                result => return result,
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
