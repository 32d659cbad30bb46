//! Standard input as blocks of lines, and the progress bar of a file.
//!
//! A thread reads the next piece while the shard sends the last one. Nobody waits for that thread,
//! so a failure ends the command even while the input is silent.

use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek};
use std::os::fd::AsFd;
use std::sync::mpsc;
use std::time::Duration;

use lines::pack::Syntax;
use lines::splitter::{Block, Kind, Splitter, Unreadable};
use rt::thread_channel::{channel, ThreadReceiver};
use rt::{Instant, Shard};

use super::job::Job;
use crate::cli::{output, progress};
use crate::failure::{Exit, Failure};

const PIECE_BYTES: usize = 256 * 1024;
/// The command sends the lines that it has once a pipe is silent for this time.
const PAUSE: Duration = Duration::from_millis(5);
/// The maximum time for which it collects the lines of a pipe.
const LINGER: Duration = Duration::from_millis(250);
/// A pipe that has sent a CR and no LF for so long ends its lines with CR.
const LINE_FEED_WAIT: Duration = Duration::from_secs(1);

/// A buffer, and how much of it is filled.
type Piece = io::Result<(Vec<u8>, usize)>;

pub(crate) struct Source {
    shard: Shard,
    splitter: Splitter,
    pieces: ThreadReceiver<Piece>,
    /// Returns buffers to the thread. It has two, which limits how far it reads ahead.
    spare: mpsc::Sender<Vec<u8>>,
    /// Only if the input is a file.
    size_bytes: Option<u64>,
    read_bytes: u64,
    line_feed_deadline: Option<Instant>,
}

impl Source {
    pub(crate) fn open(shard: Shard, job: &Job) -> Result<Source, Failure> {
        let mut input = File::from(io::stdin().as_fd().try_clone_to_owned().map_err(unreadable)?);
        let size_bytes = input.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
        let read_bytes = input.stream_position().unwrap_or_default();
        let kind = match job.syntax {
            _ if job.is_raw => Kind::Raw,
            // Only without keys is an empty line a record.
            Syntax::Text { separator: None, .. } if input.is_terminal() => Kind::Typed,
            _ => Kind::Saved,
        };
        let ((filled, pieces), (spare, returned)) = (channel(), mpsc::channel());
        let read_all = move || {
            for buffer in [vec![0; PIECE_BYTES], vec![0; PIECE_BYTES]].into_iter().chain(returned) {
                let piece = read_piece(&mut input, buffer);
                let is_last = !matches!(piece, Ok((_, 1..)));
                if filled.send(piece).is_err() || is_last {
                    break;
                }
            }
        };
        std::thread::Builder::new().name("input".into()).spawn(read_all).map_err(unreadable)?;
        let splitter = Splitter::new(kind);
        Ok(Source {
            shard,
            splitter,
            pieces,
            spare,
            size_bytes,
            read_bytes,
            line_feed_deadline: None,
        })
    }

    /// The available lines, up to about `max_bytes`: at least one, or none at the end of the input.
    pub(crate) async fn next(&mut self, max_bytes: usize) -> Result<Option<Block>, Failure> {
        loop {
            let block = self.splitter.take(max_bytes).map_err(refusal)?;
            if let Some(doubt) = self.splitter.take_doubt() {
                output::note(&format!("warning: {doubt}"));
            }
            if !block.is_empty() {
                return Ok(Some(block));
            }
            if self.splitter.is_finished() {
                return Ok(None);
            }
            let wanted_bytes = self.read_bytes + max_bytes as u64;
            self.wait().await?;
            self.read_up_to(wanted_bytes).await?;
        }
    }

    pub(crate) fn show_progress(&self, records: u64) {
        if let Some(size_bytes) = self.size_bytes {
            let done = self.read_bytes.saturating_sub(self.splitter.backlog_bytes());
            progress::bytes(&format!("{records} records written"), done, size_bytes);
        }
    }

    async fn wait(&mut self) -> Result<(), Failure> {
        let piece = if self.splitter.is_undecided() && self.size_bytes.is_none() {
            let deadline =
                *self.line_feed_deadline.get_or_insert(self.shard.now() + LINE_FEED_WAIT);
            let Ok(piece) = self.shard.timeout_at(deadline, self.pieces.recv()).await else {
                self.splitter.end_lines_at_cr();
                return Ok(());
            };
            piece
        } else {
            self.pieces.recv().await
        };
        self.add(piece)
    }

    /// Reads on while input keeps coming, until another piece might pass this position.
    async fn read_up_to(&mut self, position: u64) -> Result<(), Failure> {
        let deadline = self.shard.now() + LINGER;
        while self.read_bytes + PIECE_BYTES as u64 <= position && !self.splitter.is_finished() {
            let piece = match self.size_bytes {
                Some(_) => Ok(self.pieces.recv().await),
                None if self.shard.now() < deadline => {
                    self.shard.timeout(PAUSE, self.pieces.recv()).await
                }
                None => break,
            };
            let Ok(piece) = piece else { break };
            self.add(piece)?;
        }
        Ok(())
    }

    fn add(&mut self, piece: Option<Piece>) -> Result<(), Failure> {
        let piece = piece.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
        let (buffer, length) = piece.map_err(unreadable)?;
        self.splitter.push(&buffer[..length]);
        self.read_bytes += length as u64;
        // The thread has ended if this was the last piece.
        let _ = self.spare.send(buffer);
        Ok(())
    }
}

fn read_piece(input: &mut File, mut buffer: Vec<u8>) -> Piece {
    loop {
        match input.read(&mut buffer) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            read => return read.map(|length| (buffer, length)),
        }
    }
}

fn unreadable(error: io::Error) -> Failure {
    Failure::new(Exit::Failed, format!("standard input: {error}"))
}

fn refusal(cause: Unreadable) -> Failure {
    Failure::new(Exit::Failed, format!("standard input: {cause}")).hint(match cause {
        Unreadable::TooLong(_) => "each line is one record; check that this is the right file",
        Unreadable::MixedEncodings(_) => {
            "save all files as UTF-8 before you join them, or produce them one at a time"
        }
        Unreadable::Utf16(_) | Unreadable::Utf32 => {
            "save the file as UTF-8, or pass its bytes as they are with --raw"
        }
    })
}
