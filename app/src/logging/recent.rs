//! Writes the log to standard error, and keeps its last lines for a bug report.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

pub const LINES_MAX: usize = 2000;
pub const LINE_MAX_BYTES: usize = 1000;

static LINES: Mutex<VecDeque<Box<[u8]>>> = Mutex::new(VecDeque::new());

/// It gets each line in one call.
pub struct Writer;

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(line[..line.len().min(LINE_MAX_BYTES)].into());
        drop(lines);
        io::stderr().write_all(line).map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Without the colours of a terminal.
pub fn lines() -> Vec<String> {
    let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let plain = |line: &[u8]| {
        let line = String::from_utf8_lossy(line);
        let mut parts = line.trim_end().split('\x1b');
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |all, it| all + it.split_once('m').map_or("", |it| it.1))
    };
    lines.iter().map(|it| plain(it)).collect()
}
