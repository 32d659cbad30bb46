//! Passes the log on to standard error, and keeps its last lines for a bug report.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Mutex, PoisonError};

use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use super::outlet::{self, Kind};

pub(crate) const LINES_MAX: usize = 2000;
pub(crate) const LINE_MAX_BYTES: usize = 1000;

static LINES: Mutex<VecDeque<Box<[u8]>>> = Mutex::new(VecDeque::new());

/// Makes a [`Writer`] for each event.
pub(crate) struct Writers;

impl MakeWriter<'_> for Writers {
    type Writer = Writer;

    fn make_writer(&self) -> Writer {
        Writer(Kind::Log)
    }

    fn make_writer_for(&self, event: &Metadata<'_>) -> Writer {
        Writer(match event.target() {
            "audit" => Kind::Audit,
            net::request_log::TARGET => Kind::Requests,
            _ => Kind::Log,
        })
    }
}

/// It gets each line in one call.
pub(crate) struct Writer(Kind);

impl Write for Writer {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        // The request log would displace all other lines within a moment.
        if !matches!(self.0, Kind::Requests) {
            keep(line);
        }
        outlet::write(self.0, line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn keep(line: &[u8]) {
    let line = line[..kept_bytes(line)].into();
    let mut lines = LINES.lock().unwrap_or_else(PoisonError::into_inner);
    if lines.len() == LINES_MAX {
        lines.pop_front();
    }
    lines.push_back(line);
}

/// A long line ends between two words, since the password in half of a URL could not be told from a host.
pub(crate) fn kept_bytes(line: &[u8]) -> usize {
    if line.len() <= LINE_MAX_BYTES {
        return line.len();
    }
    line[..LINE_MAX_BYTES].iter().rposition(|it| *it == b' ').unwrap_or(0)
}

/// Without the colours of a terminal.
pub(crate) fn lines() -> Vec<String> {
    let lines = LINES.lock().unwrap_or_else(PoisonError::into_inner).clone();
    let plain = |line: &[u8]| {
        let line = String::from_utf8_lossy(line);
        let mut parts = line.trim_end().split('\x1b');
        let first = parts.next().unwrap_or_default().to_owned();
        parts.fold(first, |all, it| all + it.split_once('m').map_or("", |it| it.1))
    };
    lines.iter().map(|it| plain(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_line_does_not_end_within_a_url() {
        let words = "a".repeat(LINE_MAX_BYTES - 20);
        keep(format!("{words} https://user:password@host/\n").as_bytes());
        assert!(lines().contains(&words));
    }
}
