//! Finds the frames of a log during a replay, and decides where the log ends.
//!
//! [`Scan`] gets the headers of all files, oldest first. Then it requests bytes and returns the
//! frames of the log in order. If it finds an invalid frame, it decides whether that is a torn
//! write at the end (normal: the write was never acknowledged) or corruption (a later frame or file
//! header shows that it was durable). After corruption it continues with the next intact frame and
//! reports the place of the lost ones, so that the caller can salvage their records (`salvage`).
//! Pure. The caller must report read errors, which never count as the end of the log.

use bytes::Bytes;

use crate::format::{
    blocks, check_frame, BadFrame, FileHeader, FrameCheck, FrameHeader, Laxness, Records,
    BLOCK_BYTES,
};
use crate::record::Corruption;
use crate::types::{FileSequence, FrameNumber, Location};

/// Files are read in chunks of this size; a longer frame is read whole.
const WINDOW_BYTES: u64 = 256 << 10;

/// A frame of the log, checked.
#[derive(Debug, Clone)]
pub struct ScannedFrame {
    pub header: FrameHeader,
    /// The frame header, the records and the inventory, without padding.
    pub bytes: Bytes,
}

impl ScannedFrame {
    pub fn records(&self) -> Records<'_> {
        Records::new(&self.bytes[..self.header.length as usize])
    }
}

/// Frames that were durable and are corrupt now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostFrames {
    /// The number of the first one; it may be unknown in the oldest file.
    pub first: Option<FrameNumber>,
    pub last: FrameNumber,
    /// The place where the first one was expected.
    pub place: Location,
    /// The parts of the existing files in which they were.
    pub stretches: Vec<Stretch>,
    pub corruption: Corruption,
}

/// A part of a file in the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stretch {
    pub file: usize,
    pub from: u64,
    pub to: u64,
}

/// What the caller of [`Scan::step`] must do next.
#[derive(Debug)]
pub enum Step {
    /// Read `length` bytes at `position` of this file in the list, and pass them to
    /// [`Scan::supply`]. There may be fewer only at the end of the file.
    Read {
        file: usize,
        position: u64,
        length: u64,
    },
    /// The next frame of the log.
    Frame(ScannedFrame),
    /// The frames between the last returned one and the next are lost.
    Lost(LostFrames),
    Finished(Verdict),
}

/// The end of the log, and corruption that was found.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Verdict {
    /// The last frame of the log; new frames are numbered from the next one.
    pub last: FrameNumber,
    /// The end of the log: the index of the file in the list, and the position in it.
    pub end: (usize, u64),
    /// Frames of each file, in the order of the list.
    pub frames: Vec<u64>,
    /// The first frame that was found in each file; 0 if none was.
    pub first: Vec<FrameNumber>,
    /// The incomplete write after the last frame, if there is one.
    pub torn: Option<BadFrame>,
    /// The log was stopped normally.
    pub stopped: bool,
    /// Lost frames that were durable.
    pub corruption: Vec<Corruption>,
    /// The indexes of the corrupt files in the list.
    pub corrupt_files: Vec<usize>,
    /// The oldest file that the last frame needs.
    pub oldest_file: FileSequence,
}

/// The state machine of a scan. Call [`Scan::step`] until it is finished, and [`Scan::supply`]
/// after each read.
pub struct Scan {
    files: Vec<FileHeader>,
    laxness: Laxness,
    window: Option<Window>,
    /// The length of the last requested read.
    asked: u64,
    state: State,
    file: usize,
    position: u64,
    /// The number that the next frame must have; `None` before the first frame of all.
    expected: Option<FrameNumber>,
    last_header: Option<FrameHeader>,
    verdict: Verdict,
}

struct Window {
    file: usize,
    start: u64,
    bytes: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Replay,
    /// This file has no further valid frame: check whether the next file continues with `expected`.
    NextFile {
        bad: Option<BadPlace>,
    },
    /// Search for any later frame at every block boundary.
    Search {
        bad: BadPlace,
    },
    Finished,
}

/// The place where the expected frame was not found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct BadPlace {
    file: usize,
    position: u64,
    reason: BadFrame,
}

enum Look {
    Read(Step),
    Check(FrameCheck),
    /// The rest of the file is too short for a frame.
    EndOfFile,
}

impl Scan {
    /// `files` are the headers of all files, by rising sequence.
    pub fn new(files: Vec<FileHeader>, laxness: Laxness) -> Scan {
        let ordered = files.windows(2).all(|pair| pair[0].sequence < pair[1].sequence);
        assert!(ordered, "files are scanned by rising sequence");
        let frames = vec![0; files.len()];
        let first = first_number(&files);
        Scan {
            state: if files.is_empty() { State::Finished } else { State::Replay },
            files,
            laxness,
            window: None,
            asked: 0,
            file: 0,
            position: BLOCK_BYTES,
            expected: first,
            last_header: None,
            verdict: Verdict {
                first: vec![FrameNumber(0); frames.len()],
                frames,
                end: (0, BLOCK_BYTES),
                ..Verdict::default()
            },
        }
    }

    pub fn supply(&mut self, file: usize, position: u64, bytes: Bytes) {
        if (bytes.len() as u64) < self.asked {
            // The file ends here, although its header names another size.
            self.files[file].file_bytes = position + bytes.len() as u64;
        }
        self.window = Some(Window { file, start: position, bytes });
    }

    pub fn step(&mut self) -> Step {
        loop {
            let next = match self.state {
                State::Replay => self.replay(),
                State::NextFile { bad } => self.next_file(bad),
                State::Search { bad } => self.search(bad),
                State::Finished => Some(Step::Finished(self.verdict.clone())),
            };
            if let Some(step) = next {
                if let Step::Read { length, .. } = step {
                    self.asked = length;
                }
                return step;
            }
        }
    }

    fn replay(&mut self) -> Option<Step> {
        match self.look(self.file, self.position) {
            Look::Read(step) => Some(step),
            Look::EndOfFile => self.go(State::NextFile { bad: None }),
            Look::Check(FrameCheck::Valid(header)) if self.is_void(self.file, &header) => {
                self.go(State::NextFile { bad: None })
            }
            Look::Check(FrameCheck::Valid(header)) if self.follows(&header) => {
                Some(self.accept(header))
            }
            Look::Check(FrameCheck::Valid(header)) => self.jump(header),
            Look::Check(FrameCheck::Bad(reason)) => {
                let bad = BadPlace { file: self.file, position: self.position, reason };
                self.go(State::NextFile { bad: Some(bad) })
            }
            Look::Check(FrameCheck::Short(_)) => unreachable!(
                "`look` requests bytes until it can \
                                                               decide"
            ),
        }
    }

    /// A valid frame, but not the next one: those between are lost.
    fn jump(&mut self, header: FrameHeader) -> Option<Step> {
        let bad = BadPlace { file: self.file, position: self.position, reason: BadFrame::Blank };
        if header.number < self.next_number() {
            let bad = BadPlace { reason: BadFrame::Stale, ..bad };
            return self.go(State::NextFile { bad: Some(bad) });
        }
        Some(self.lost(bad, header.number))
    }

    /// The file has no further frame, or an invalid one at `bad`. Usually the next file continues
    /// the log; only if it does not, every block is searched.
    fn next_file(&mut self, bad: Option<BadPlace>) -> Option<Step> {
        let next = self.file + 1;
        let end = BadPlace { file: self.file, position: self.position, reason: BadFrame::Blank };
        let place = bad.unwrap_or(end);
        if next == self.files.len() {
            return self.after_last_file(bad, place);
        }
        let Some(expected) = self.expected else {
            // No frame was found yet, and the first number is unknown.
            return self.begin_search(place);
        };
        if self.files[next].base == Some(expected.previous()) {
            return self.enter(next);
        }
        match self.look(next, BLOCK_BYTES) {
            Look::Read(step) => Some(step),
            Look::Check(FrameCheck::Valid(header)) if self.follows(&header) => self.enter(next),
            _ => self.begin_search(place),
        }
    }

    fn after_last_file(&mut self, bad: Option<BadPlace>, place: BadPlace) -> Option<Step> {
        match bad {
            Some(bad) => self.begin_search(bad),
            None => self.finish(Some(place)),
        }
    }

    fn enter(&mut self, file: usize) -> Option<Step> {
        self.file = file;
        self.position = BLOCK_BYTES;
        self.go(State::Replay)
    }

    fn begin_search(&mut self, bad: BadPlace) -> Option<Step> {
        self.verdict.end = (bad.file, bad.position);
        let stopped = self.last_header.is_some_and(|header| header.stop);
        if stopped && bad.file + 1 == self.files.len() {
            return self.finish(Some(bad));
        }
        self.file = bad.file;
        self.position = bad.position + BLOCK_BYTES;
        self.go(State::Search { bad })
    }

    fn search(&mut self, bad: BadPlace) -> Option<Step> {
        match self.look(self.file, self.position) {
            Look::Read(step) => Some(step),
            Look::EndOfFile => self.search_next_file(bad),
            Look::Check(FrameCheck::Valid(header)) if self.is_void(self.file, &header) => {
                self.search_next_file(bad)
            }
            Look::Check(FrameCheck::Valid(header)) if header.number >= self.next_number() => {
                if self.expected != Some(header.number) {
                    return Some(self.lost(bad, header.number));
                }
                self.state = State::Replay;
                Some(self.accept(header))
            }
            Look::Check(_) => {
                self.position += BLOCK_BYTES;
                None
            }
        }
    }

    fn search_next_file(&mut self, bad: BadPlace) -> Option<Step> {
        let next = self.file + 1;
        if next == self.files.len() {
            return self.finish(Some(bad));
        }
        self.file = next;
        self.position = BLOCK_BYTES;
        if let Some(base) = self.files[next].base {
            // Frames up to the base were durable when this header was written.
            if base >= self.next_number() {
                return Some(self.lost(bad, base.next()));
            }
            self.expected = Some(self.next_number());
            return self.go(State::Replay);
        }
        None
    }

    fn finish(&mut self, end: Option<BadPlace>) -> Option<Step> {
        if let Some(end) = end {
            self.verdict.end = (end.file, end.position);
            let torn = end.reason != BadFrame::Blank && end.reason != BadFrame::Stale;
            self.verdict.torn = torn.then_some(end.reason);
        }
        self.verdict.last = self.next_number().previous();
        self.verdict.stopped = self.last_header.is_some_and(|header| header.stop);
        self.verdict.oldest_file = self.oldest_file();
        self.go(State::Finished)
    }

    /// As the last frame states it. Without any frame, nothing can have been recycled yet.
    fn oldest_file(&self) -> FileSequence {
        self.last_header.map_or(FileSequence(1), |header| header.oldest_file)
    }

    fn go(&mut self, state: State) -> Option<Step> {
        self.state = state;
        None
    }

    /// Reports that the frames from the expected one up to `next` are lost, as noticed at `bad`.
    /// The scan continues with `next` at its current position.
    fn lost(&mut self, bad: BadPlace, next: FrameNumber) -> Step {
        let frame = self.next_number();
        let file = self.files[bad.file].sequence;
        let after = self.files[bad.file..=self.file].iter().map(|file| file.sequence);
        let missing = (file.0..).map(FileSequence).zip(after).find(|(due, there)| due != there);
        let corruption = match missing {
            Some((file, _)) => Corruption::MissingFile { file },
            None => Corruption::CorruptFrame { frame, file, position: bad.position },
        };
        self.verdict.corruption.push(corruption);
        self.verdict.corrupt_files.push(bad.file);
        let first = self.expected;
        let place = Location { file, position: bad.position, length: 0 };
        let stretches = self.stretches(bad, (self.file, self.position));
        self.expected = Some(next);
        self.state = State::Replay;
        Step::Lost(LostFrames { first, last: next.previous(), place, stretches, corruption })
    }

    /// The parts of the files between two places.
    fn stretches(&self, from: BadPlace, (last, end): (usize, u64)) -> Vec<Stretch> {
        let part = |file: usize| Stretch {
            file,
            from: if file == from.file { from.position } else { BLOCK_BYTES },
            to: if file == last { end } else { self.files[file].file_bytes },
        };
        (from.file..=last).map(part).filter(|part| part.from < part.to).collect()
    }

    fn accept(&mut self, header: FrameHeader) -> Step {
        if self.verdict.frames[self.file] == 0 {
            self.verdict.first[self.file] = header.number;
        }
        self.verdict.frames[self.file] += 1;
        self.expected = Some(header.number.next());
        self.last_header = Some(header);
        let bytes = self.slice(self.position, header.whole_bytes());
        self.position += blocks(header.whole_bytes());
        self.verdict.end = (self.file, self.position);
        Step::Frame(ScannedFrame { header, bytes })
    }

    fn next_number(&self) -> FrameNumber {
        self.expected.unwrap_or(FrameNumber(1))
    }

    fn follows(&self, header: &FrameHeader) -> bool {
        self.laxness.accept_stale || self.expected.is_none_or(|number| header.number == number)
    }

    /// Whether an earlier recovery decided that the log ends before this frame.
    fn is_void(&self, file: usize, header: &FrameHeader) -> bool {
        let ceiling = self.files[file + 1..].iter().find_map(|later| later.base);
        ceiling.is_some_and(|base| header.number > base) && !self.laxness.accept_stale
    }

    /// Checks a block boundary; requests bytes until it can decide.
    fn look(&self, file: usize, position: u64) -> Look {
        let header = &self.files[file];
        if position + BLOCK_BYTES > header.file_bytes {
            return Look::EndOfFile;
        }
        let available: &[u8] = match &self.window {
            Some(window) if window.file == file && window.start <= position => {
                let from = (position - window.start) as usize;
                window.bytes.get(from..).unwrap_or_default()
            }
            _ => &[],
        };
        match check_frame(header, position, available, self.laxness) {
            FrameCheck::Short(length) => {
                let length = blocks(length.max(WINDOW_BYTES));
                let length = length.min(header.file_bytes - position);
                Look::Read(Step::Read { file, position, length })
            }
            check => Look::Check(check),
        }
    }

    fn slice(&self, position: u64, length: u64) -> Bytes {
        let window = self.window.as_ref().expect("the frame was checked in this window");
        let from = (position - window.start) as usize;
        window.bytes.slice(from..from + length as usize)
    }
}

/// The first frame of the oldest file: by its own header, or by the next one's.
fn first_number(files: &[FileHeader]) -> Option<FrameNumber> {
    let first = files.first()?;
    let next = files.get(1).filter(|next| next.sequence == first.sequence.next());
    let by_next = || next?.before.map(|before| before.first);
    first.base.map(FrameNumber::next).or_else(by_next)
}

#[cfg(test)]
mod tests;
