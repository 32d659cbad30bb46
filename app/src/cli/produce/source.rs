//! Standard input as blocks of lines, and the progress bar of a file.
//!
//! A thread reads the next chunk while the shard sends the last one. Nobody waits for that thread,
//! so a failure ends the command even while the input is silent.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Seek};
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::sync::mpsc;
use std::time::Duration;

use record_text::pack::Syntax;
use record_text::splitter::{Block, Kind, Splitter, Unreadable};
use rt::thread_channel::{channel, ThreadReceiver};
use rt::{Instant, Shard};

use super::job::Job;
use crate::cli::{output, progress};
use crate::failure::{Exit, Failure};

const CHUNK_BYTES: usize = 256 * 1024;
/// The command sends the lines that it has once a pipe is silent for this time.
const PAUSE: Duration = Duration::from_millis(5);
/// The maximum time for which it collects the lines of a pipe.
const LINGER: Duration = Duration::from_millis(250);
/// A pipe that has sent a CR and no LF for so long ends its lines with CR.
const LINE_FEED_WAIT: Duration = Duration::from_secs(1);
/// A pipe can be read only once and may never end, so a look ahead stops at a pause, a time or a size.
const AHEAD_PAUSE: Duration = Duration::from_secs(2);
const AHEAD_LIMIT: Duration = Duration::from_secs(5);
const AHEAD_MAX_BYTES: u64 = 128 << 20;

/// A buffer, and how much of it is filled.
type Chunk = io::Result<(Vec<u8>, usize)>;

pub(crate) struct Source {
    shard: Shard,
    kind: Kind,
    splitter: Splitter,
    /// The results of [`Source::next`] that were read ahead.
    ahead: VecDeque<Result<Option<Block>, Failure>>,
    chunks: ThreadReceiver<Chunk>,
    /// Returns buffers to the thread. It has two, which limits how far it reads ahead.
    spare: mpsc::Sender<Vec<u8>>,
    /// Only if the input is a file.
    size_bytes: Option<u64>,
    /// The position in the file at which the input begins.
    start_bytes: u64,
    read_bytes: u64,
    line_feed_deadline: Option<Instant>,
}

impl Source {
    pub(crate) fn open(shard: Shard, job: &Job) -> Result<Source, Failure> {
        let mut input = standard_input()?;
        let size_bytes = input.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
        let start_bytes = input.stream_position().unwrap_or_default();
        let kind = match job.syntax {
            _ if job.is_raw => Kind::Raw,
            // Only without keys is an empty line a record.
            Syntax::Text { separator: None, .. } if input.is_terminal() => Kind::Typed,
            _ => Kind::Saved,
        };
        Source::start(shard, kind, size_bytes, start_bytes, move |buffer| input.read(buffer))
    }

    fn start(
        shard: Shard,
        kind: Kind,
        size_bytes: Option<u64>,
        start_bytes: u64,
        mut read: impl FnMut(&mut [u8]) -> io::Result<usize> + Send + 'static,
    ) -> Result<Source, Failure> {
        let ((filled, chunks), (spare, returned)) = (channel(), mpsc::channel());
        let read_all = move || {
            for buffer in [vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]].into_iter().chain(returned) {
                let chunk = read_chunk(&mut read, buffer);
                let is_last = !matches!(chunk, Ok((_, 1..)));
                if filled.send(chunk).is_err() || is_last {
                    break;
                }
            }
        };
        std::thread::Builder::new().name("input".into()).spawn(read_all).map_err(unreadable)?;
        let splitter = Splitter::new(kind);
        Ok(Source {
            shard,
            kind,
            splitter,
            ahead: VecDeque::new(),
            chunks,
            spare,
            size_bytes,
            start_bytes,
            read_bytes: start_bytes,
            line_feed_deadline: None,
        })
    }

    /// The available lines, up to about `max_bytes`: at least one, or none at the end of the input.
    pub(crate) async fn next(&mut self, max_bytes: usize) -> Result<Option<Block>, Failure> {
        let block = match self.ahead.pop_front() {
            Some(block) => block,
            None => self.read(max_bytes).await,
        };
        if let Some(doubt) = self.splitter.take_doubt() {
            output::note(&format!("warning: {doubt}"));
        }
        block
    }

    /// Waits until [`Source::next`] has a result.
    pub(crate) async fn wait_for_lines(&mut self, max_bytes: usize) {
        if self.ahead.is_empty() {
            let block = self.read(max_bytes).await;
            self.ahead.push_back(block);
        }
    }

    /// Whether all input is read, even if [`Source::next`] has not returned all of it.
    pub(crate) fn has_ended(&self) -> bool {
        self.splitter.is_finished()
    }

    /// Searches the blocks from the first on, before [`Source::next`] has returned any: all of a
    /// file, and those of a pipe within the limits. Unreadable input only ends the search.
    pub(crate) async fn look_ahead<T>(
        &mut self,
        max_bytes: usize,
        mut find: impl FnMut(&Block) -> Option<T>,
    ) -> Result<Option<T>, Failure> {
        if self.size_bytes.is_some() {
            let mut copy = self.second_reader()?;
            while let Ok(Some(block)) = copy.read(max_bytes).await {
                if let Some(found) = find(&block) {
                    return Ok(Some(found));
                }
            }
            return Ok(None);
        }
        let (shard, deadline) = (self.shard.clone(), self.shard.now() + AHEAD_LIMIT);
        self.wait_for_lines(max_bytes).await;
        while let Some(Ok(Some(block))) = self.ahead.back() {
            let found = find(block);
            if found.is_some() || self.read_bytes >= AHEAD_MAX_BYTES || shard.now() >= deadline {
                return Ok(found);
            }
            let Ok(next) = shard.timeout(AHEAD_PAUSE, self.read(max_bytes)).await else { break };
            self.ahead.push_back(next);
        }
        Ok(None)
    }

    /// Reads the same file from the same start, and leaves the file's own position alone.
    fn second_reader(&self) -> Result<Source, Failure> {
        let (file, mut position) = (standard_input()?, self.start_bytes);
        let read = move |buffer: &mut [u8]| {
            file.read_at(buffer, position).inspect(|length| position += *length as u64)
        };
        Source::start(self.shard.clone(), self.kind, self.size_bytes, self.start_bytes, read)
    }

    /// The call may be dropped.
    async fn read(&mut self, max_bytes: usize) -> Result<Option<Block>, Failure> {
        loop {
            let block = self.splitter.take(max_bytes).map_err(refusal)?;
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
        let chunk = if self.splitter.is_undecided() && self.size_bytes.is_none() {
            let deadline =
                *self.line_feed_deadline.get_or_insert(self.shard.now() + LINE_FEED_WAIT);
            let Ok(chunk) = self.shard.timeout_at(deadline, self.chunks.recv()).await else {
                self.splitter.end_lines_at_cr();
                return Ok(());
            };
            chunk
        } else {
            self.chunks.recv().await
        };
        self.add(chunk)
    }

    /// Reads on while input keeps coming, until another chunk might pass this position.
    async fn read_up_to(&mut self, position: u64) -> Result<(), Failure> {
        let deadline = self.shard.now() + LINGER;
        while self.read_bytes + CHUNK_BYTES as u64 <= position && !self.splitter.is_finished() {
            let chunk = match self.size_bytes {
                Some(_) => Ok(self.chunks.recv().await),
                None if self.shard.now() < deadline => {
                    self.shard.timeout(PAUSE, self.chunks.recv()).await
                }
                None => break,
            };
            let Ok(chunk) = chunk else { break };
            self.add(chunk)?;
        }
        Ok(())
    }

    fn add(&mut self, chunk: Option<Chunk>) -> Result<(), Failure> {
        let chunk = chunk.unwrap_or_else(|| Err(io::ErrorKind::UnexpectedEof.into()));
        let (buffer, length) = chunk.map_err(unreadable)?;
        self.splitter.push(&buffer[..length]);
        self.read_bytes += length as u64;
        // The thread has ended if this was the last chunk.
        let _ = self.spare.send(buffer);
        Ok(())
    }
}

fn standard_input() -> Result<File, Failure> {
    io::stdin().as_fd().try_clone_to_owned().map(File::from).map_err(unreadable)
}

fn read_chunk(read: &mut impl FnMut(&mut [u8]) -> io::Result<usize>, mut buffer: Vec<u8>) -> Chunk {
    loop {
        match read(&mut buffer) {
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
